//! Starts a child in the place of this process, reaps it, and ends as it did.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{self, CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};

use libc::{c_int, pid_t};
use logdrive::internals::cli::sys::stream;

use crate::sys::forwarding::Inherited;
use crate::sys::{at_start, forwarding};

/// The unit of `ru_maxrss`.
const RSS_UNIT_BYTES: u64 = if cfg!(target_vendor = "apple") { 1 } else { 1024 };
/// The client's threads wait for children of their own, such as a token command.
#[cfg(target_os = "linux")]
const OF_THIS_THREAD: c_int = libc::__WNOTHREAD;
#[cfg(not(target_os = "linux"))]
const OF_THIS_THREAD: c_int = 0;
/// As a PID: every child for [`reap`], and every process for a signal.
pub(crate) const ALL: pid_t = -1;

/// Starts `command` with the signal state and the closed standard streams that this process got.
/// On Linux, the child is killed if the calling thread ends.
///
/// With a `gate`, the child writes a byte to it, and waits for one before it runs the program.
pub(crate) fn spawn(
    mut command: Command,
    signals: Inherited,
    gate: Option<UnixStream>,
) -> io::Result<pid_t> {
    let parent = std::process::id();
    let prepare = move || {
        #[cfg(target_os = "linux")]
        // SAFETY: the request takes one integer.
        unsafe {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong)
        };
        if process::parent_id() != parent {
            exit(1);
        }

        if let Some(mut gate) = gate.as_ref() {
            let _timed_out = gate.write_all(&[0]).and_then(|()| gate.read_exact(&mut [0]));
        }

        for number in (0..=libc::STDERR_FILENO).filter(|it| at_start::was_closed(*it)) {
            // SAFETY: nothing owns the `/dev/null` that the Rust runtime has opened there.
            unsafe { libc::close(number) };
        }
        signals.restore();
        Ok(())
    };

    // SAFETY: `prepare` makes only async-signal-safe calls, and allocates nothing.
    unsafe { command.pre_exec(prepare) };
    Ok(command.spawn()?.id().cast_signed())
}

/// Gives up standard input and the other inherited descriptors, except standard output and error.
/// Their peers then notice when the child closes them.
pub(crate) fn release_inherited_descriptors() {
    if let Ok(null) = File::open("/dev/null") {
        // SAFETY: both are open, and standard input has no owner.
        unsafe { libc::dup2(null.as_raw_fd(), libc::STDIN_FILENO) };
    }

    let entries = fs::read_dir("/dev/fd").into_iter().flatten().flatten();
    let numbers = entries.filter_map(|it| it.file_name().to_str()?.parse::<RawFd>().ok());
    for number in numbers.filter(|it| *it > libc::STDERR_FILENO) {
        if !stream::was_opened_in_place(number) {
            // SAFETY: this process opens all of its own with close-on-exec, so this has no owner.
            unsafe { libc::close(number) };
        }
    }
}

/// A child that has ended, stopped or continued.
pub(crate) struct Change {
    pub(crate) pid: pid_t,
    pub(crate) status: ExitStatus,
    /// The largest resident size of the child, or of a descendant that it has waited for.
    pub(crate) memory_peak_bytes: u64,
}

/// Takes a change of the child `pid` of the calling thread, without waiting. The main thread of
/// process 1 is also the parent of all orphaned processes. Fails if there is no such child.
pub(crate) fn reap(pid: pid_t) -> io::Result<Option<Change>> {
    let options = libc::WNOHANG | libc::WUNTRACED | libc::WCONTINUED | OF_THIS_THREAD;
    let mut status = 0;
    // SAFETY: the structure consists of integers.
    let mut usage = unsafe { std::mem::zeroed::<libc::rusage>() };

    // SAFETY: both results are writable.
    let pid = unsafe { libc::wait4(pid, &raw mut status, options, &raw mut usage) };
    if pid < 0 {
        return Err(io::Error::last_os_error());
    }

    let status = ExitStatus::from_raw(status);
    let memory_peak_bytes = u64::try_from(usage.ru_maxrss).unwrap_or(0) * RSS_UNIT_BYTES;
    Ok((pid > 0).then_some(Change { pid, status, memory_peak_bytes }))
}

/// Returns whether `pid` is in the process group of this process.
pub(crate) fn shares_group(pid: pid_t) -> bool {
    // SAFETY: the calls take no pointers.
    unsafe { libc::getpgid(pid) == libc::getpgrp() }
}

pub(crate) fn is_session_leader() -> bool {
    // SAFETY: the calls take no pointers.
    unsafe { libc::getsid(0) == libc::getpid() }
}

/// Moves this process to a process group of its own. It has no effect on the leader of a group.
pub(crate) fn leave_group() {
    // SAFETY: the call takes no pointers.
    unsafe { libc::setpgid(0, 0) };
}

/// Ends this process without running exit handlers.
pub(crate) fn exit(code: c_int) -> ! {
    // SAFETY: the call has no preconditions.
    unsafe { libc::_exit(code) }
}

/// Ends this process by `signal`. Process 1 is immune to that, and exits as shells report it.
pub(crate) fn die_by(signal: c_int) -> ! {
    // A core file of this process would replace the child's. Linux ignores the limit if it passes
    // core dumps to a program.
    let _best_effort = rlimit::setrlimit(rlimit::Resource::CORE, 0, 0);
    #[cfg(target_os = "linux")]
    // SAFETY: the request takes one integer.
    unsafe {
        libc::prctl(libc::PR_SET_DUMPABLE, 0 as libc::c_ulong)
    };

    forwarding::raise_default(signal);
    exit(128 + signal)
}

/// Closes what [`stream::displace`] has put in the places of standard output and error.
pub(crate) fn remove_stand_ins() {
    for number in [libc::STDOUT_FILENO, libc::STDERR_FILENO] {
        // SAFETY: both are open, and a standard stream has no owner. It has no effect if
        // the two numbers are equal.
        unsafe { libc::dup2(stream::standard(number), number) };
    }
}
