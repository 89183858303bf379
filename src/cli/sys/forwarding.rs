//! Signals in a process that stands in for its child.

use std::io;
use std::mem::MaybeUninit;

use libc::c_int;
use logdrive::internals::cli::sys::signals::SIGNAL_MAX;
use logdrive::internals::cli::sys::{os, signals};

use crate::sys::at_start;

/// These cannot be caught, or report a fault of this process.
const NOT_CAUGHT: [c_int; 8] = [
    libc::SIGKILL,
    libc::SIGSTOP,
    libc::SIGSEGV,
    libc::SIGBUS,
    libc::SIGFPE,
    libc::SIGILL,
    libc::SIGSYS,
    libc::SIGTRAP,
];

/// Lists the signals that may be meant for the child, and SIGCHLD.
pub(crate) fn catchable() -> impl Iterator<Item = c_int> {
    // The C library refuses the numbers that it reserves.
    let existing = (1..=SIGNAL_MAX).filter(|signal| signals::action_of(*signal).is_some());
    existing.filter(|signal| !NOT_CAUGHT.contains(signal))
}

/// The signal mask and dispositions that this process got from its parent.
pub(crate) struct Inherited {
    mask: libc::sigset_t,
    dispositions: Vec<(c_int, libc::sighandler_t)>,
}

impl Inherited {
    /// Must be called before the process blocks or handles a signal.
    pub(crate) fn capture() -> Self {
        let was_ignored = |signal| match signal {
            libc::SIGPIPE => at_start::was_sigpipe_ignored(),
            _ => is_ignored(signal),
        };
        let disposition = |signal| if was_ignored(signal) { libc::SIG_IGN } else { libc::SIG_DFL };

        let dispositions = catchable().map(|signal| (signal, disposition(signal))).collect();
        Self { mask: signals::current_mask(), dispositions }
    }

    /// Applies them to a forked child. Async-signal-safe.
    pub(super) fn restore(&self) {
        // This discards a pending Ctrl-Z. The parent waits for `exec`, and would not notice a stop.
        // SAFETY: the disposition is not a handler.
        unsafe { libc::signal(libc::SIGTSTP, libc::SIG_IGN) };

        for (signal, disposition) in &self.dispositions {
            // SAFETY: the disposition is not a handler.
            unsafe { libc::signal(*signal, *disposition) };
        }

        // SAFETY: the mask came from the kernel, and the old one is not wanted.
        unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &self.mask, std::ptr::null_mut()) };
    }
}

/// Returns the process that has sent a signal, or `None` for the kernel, as with Ctrl-C. A sender
/// outside this PID namespace is 0.
pub(crate) fn sender(info: &libc::siginfo_t) -> Option<libc::pid_t> {
    // SAFETY: the field is an integer, in a structure that the kernel has initialised.
    let pid = unsafe { info.si_pid() };

    // Darwin has no code for the kernel, and no namespaces.
    let is_kernel = os::is_fault(info.si_code) || (cfg!(target_vendor = "apple") && pid == 0);
    (!is_kernel).then_some(pid)
}

/// Lets the calling thread take all signals.
pub(crate) fn unblock_all() {
    let mut none = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: `sigemptyset` initialises the set before it is read.
    unsafe {
        libc::sigemptyset(none.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_SETMASK, none.as_ptr(), std::ptr::null_mut());
    }
}

/// Has the default action of `signal` stop or end this process. It returns once the process
/// continues, and at once in process 1.
pub(crate) fn raise_default(signal: c_int) {
    let mask = signals::current_mask();
    let action = signals::action_of(signal);
    let mut only = MaybeUninit::<libc::sigset_t>::uninit();

    // SAFETY: `sigemptyset` initialises the set before it is read, the new disposition is not a
    // handler, and the mask came from the kernel.
    unsafe {
        libc::sigemptyset(only.as_mut_ptr());
        libc::sigaddset(only.as_mut_ptr(), signal);
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
        libc::pthread_sigmask(libc::SIG_UNBLOCK, only.as_ptr(), std::ptr::null_mut());
        libc::pthread_sigmask(libc::SIG_SETMASK, &mask, std::ptr::null_mut());
    }

    if let Some(action) = action {
        // SAFETY: the action came from the kernel.
        unsafe { libc::sigaction(signal, &action, std::ptr::null_mut()) };
    }
}

/// Sends `signal` as kill(2) does.
pub(crate) fn send(pid: libc::pid_t, signal: c_int) -> io::Result<()> {
    // SAFETY: the call takes no pointers.
    if unsafe { libc::kill(pid, signal) } == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Like [`send`], but also to a process that has changed its user. Without `CAP_KILL`, not even
/// root may signal that, but it may become that user.
pub(crate) fn send_to_any_user(pid: libc::pid_t, signal: c_int) -> io::Result<()> {
    match send(pid, signal) {
        Err(refused) if refused.raw_os_error() == Some(libc::EPERM) => {
            let is_sent = user_of(pid).is_some_and(|user| send_as(user, pid, signal));
            if is_sent { Ok(()) } else { Err(refused) }
        }
        result => result,
    }
}

/// Returns the real user ID of a process.
fn user_of(pid: libc::pid_t) -> Option<libc::uid_t> {
    let status = std::fs::read(format!("/proc/{pid}/status")).ok()?;
    // The first line has the process's name, which need not be UTF-8.
    let status = String::from_utf8_lossy(&status);
    let users = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
    users.split_whitespace().next()?.parse().ok()
}

/// Sends `signal` from a child that becomes `user`. Returns whether that has worked.
fn send_as(user: libc::uid_t, pid: libc::pid_t, signal: c_int) -> bool {
    // SAFETY: the child makes only async-signal-safe calls, and never returns.
    let child = unsafe { libc::fork() };
    if child == 0 {
        // SAFETY: the calls take no pointers.
        unsafe {
            let is_sent = libc::setuid(user) == 0 && libc::kill(pid, signal) == 0;
            libc::_exit(c_int::from(!is_sent));
        }
    }

    let mut status = 0;
    // That user may stop the child, which must not hold up this process.
    let options = libc::WUNTRACED;
    // SAFETY: `status` is writable.
    let is_known = child > 0 && unsafe { libc::waitpid(child, &raw mut status, options) } == child;
    is_known && status == 0
}

pub(crate) fn is_ignored(signal: c_int) -> bool {
    signals::action_of(signal).is_some_and(|action| action.sa_sigaction == libc::SIG_IGN)
}
