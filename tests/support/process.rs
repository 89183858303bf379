//! Child processes: signals, forks and pseudo-terminals.

#![allow(unsafe_code, reason = "the standard library has no kill, fork or openpty")]

use std::process::{Child, Command};

/// Sends a signal to a child. `name` is written as for kill(1): `TERM` or `-TERM`.
///
/// After `STOP`, waits until all of its threads have stopped.
pub fn signal(pid: u32, name: &str) {
    let number = match name.trim_start_matches('-') {
        "CONT" => libc::SIGCONT,
        "HUP" => libc::SIGHUP,
        "INT" => libc::SIGINT,
        "KILL" => libc::SIGKILL,
        "STOP" => libc::SIGSTOP,
        "TERM" => libc::SIGTERM,
        "USR1" => libc::SIGUSR1,
        other => panic!("unknown signal {other}"),
    };
    // SAFETY: kill takes two integers and accesses no memory.
    let result = unsafe { libc::kill(pid.try_into().unwrap(), number) };
    assert_eq!(result, 0, "kill {name} {pid}: {}", std::io::Error::last_os_error());
    if number == libc::SIGSTOP {
        let mut info = std::mem::MaybeUninit::uninit();
        let options = libc::WSTOPPED | libc::WEXITED | libc::WNOWAIT;
        // SAFETY: `info` has room for the result.
        let result = unsafe { libc::waitid(libc::P_PID, pid, info.as_mut_ptr(), options) };
        assert_eq!(result, 0, "waitid {pid}: {}", std::io::Error::last_os_error());
    }
}

/// Sends SIGTERM to a child once it has installed a handler for it.
pub fn terminate(pid: u32) {
    super::wait::until("the process handles SIGTERM", || {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap();
        u64::from_str_radix(mask.trim(), 16).unwrap() & (1 << (libc::SIGTERM - 1)) != 0
    });
    signal(pid, "TERM");
}

/// A program that runs until it is dropped.
pub struct Running(Child);

impl Running {
    pub fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    /// Ends the program with SIGKILL.
    pub fn kill(self) {
        signal(self.0.id(), "KILL");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // SIGKILL would leave its children running.
        signal(self.0.id(), "TERM");
        let _ended = self.0.wait();
    }
}

/// Opens a pseudo-terminal, and returns its master and the terminal itself.
#[cfg(target_os = "linux")]
pub fn open_terminal() -> (std::fs::File, std::fs::File) {
    use std::fs::File;
    use std::os::fd::{AsRawFd, FromRawFd};
    use std::os::unix::fs::OpenOptionsExt;

    let mut options = File::options();
    options.read(true).write(true).custom_flags(libc::O_NOCTTY);
    let master = options.open("/dev/ptmx").unwrap();
    let flags = libc::O_RDWR | libc::O_NOCTTY | libc::O_CLOEXEC;
    let size = libc::winsize { ws_row: 40, ws_col: 160, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: `master` is open, `size` outlives the call, and nothing else owns the new descriptor.
    let terminal = unsafe {
        assert_eq!(libc::unlockpt(master.as_raw_fd()), 0);
        assert_eq!(libc::ioctl(master.as_raw_fd(), libc::TIOCSWINSZ, &raw const size), 0);
        let descriptor = libc::ioctl(master.as_raw_fd(), libc::TIOCGPTPEER, flags);
        assert!(descriptor >= 0);
        File::from_raw_fd(descriptor)
    };
    (master, terminal)
}

/// Runs `logdrive` on a pseudo-terminal and types `keys`. Returns its status and its output.
#[cfg(target_os = "linux")]
pub fn logdrive_on_terminal(arguments: &[&str], keys: &str) -> (std::process::ExitStatus, String) {
    use std::io::{Read, Write};

    let (mut master, terminal) = open_terminal();
    let mut child = Command::new(env!("CARGO_BIN_EXE_logdrive"))
        .args(arguments)
        .env("TERM", "xterm")
        .stdin(terminal.try_clone().unwrap())
        .stdout(terminal.try_clone().unwrap())
        .stderr(terminal)
        .spawn()
        .unwrap();
    master.write_all(keys.as_bytes()).unwrap();
    let mut output = Vec::new();
    // Linux reports the end of a terminal's output as EIO.
    let _closed = master.read_to_end(&mut output);
    (child.wait().unwrap(), String::from_utf8(output).unwrap())
}

/// Forks. The child runs `body` and calls `_exit`, with 0 if `body` returned true.
pub fn fork(body: impl FnOnce() -> bool) -> libc::pid_t {
    // SAFETY: the child only runs `body` and exits. With glibc, malloc and threads work in a forked
    // child.
    let child = unsafe { libc::fork() };
    assert!(child >= 0);
    if child == 0 {
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(body));
        if let Err(panic) = &outcome {
            report_panic(panic.as_ref());
        }
        // SAFETY: `_exit` has no preconditions and does not return.
        unsafe { libc::_exit(i32::from(!outcome.unwrap_or(false))) };
    }
    child
}

/// Writes a forked child's panic to its standard error. The test harness has captured the usual
/// message in the child's memory, where nobody reads it.
fn report_panic(panic: &dyn std::any::Any) {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
    let line = format!("a forked child panicked: {text}\n");
    // SAFETY: `line` is valid for its length. Another thread may have held the lock of
    // `std::io::stderr` at the fork.
    unsafe { libc::write(2, line.as_ptr().cast(), line.len()) };
}

pub fn wait_for(child: libc::pid_t) {
    let status = status_of(child);
    assert!(status == 0, "status {status:#x}");
}

/// Waits for the child and returns its wait status, which is 0 on success.
pub fn status_of(child: libc::pid_t) -> libc::c_int {
    let mut status = 0;
    // SAFETY: `status` is valid for writing.
    unsafe { libc::waitpid(child, &raw mut status, 0) };
    status
}
