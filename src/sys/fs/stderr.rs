//! Writes to the application's standard error.
//!
//! A daemon may close descriptor 2, and its next file or socket then gets that number. No call can
//! tell that from a redirection, so a descriptor that has changed since a client was opened must
//! look like a log.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::FileTypeExt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::sys::fs::stream;

/// A hash of the device and inode that standard error referred to when a client was last opened, or
/// 0 before that.
static AT_OPEN: AtomicU32 = AtomicU32::new(0);

/// Opens `/dev/null` in place of standard input, output or error if they are closed. Otherwise one
/// of our files would get that descriptor number, and the application would print into the file or
/// replace it with `dup2`.
pub(crate) fn occupy_closed_streams() {
    while let Ok(null) = File::open("/dev/null")
        && null.as_raw_fd() <= libc::STDERR_FILENO
    {
        std::mem::forget(null);
    }
}

/// Records which file standard error refers to, for `write` to check. A daemon's reload does not
/// make one of its data files pass for it.
pub(crate) fn note_at_open() {
    let current = stream::fingerprint(libc::STDERR_FILENO).unwrap_or(0);
    // Relaxed, both: publishes nothing else.
    let earlier = AT_OPEN.load(Ordering::Relaxed);
    if earlier == 0 || earlier != current && !is_input_reused() {
        AT_OPEN.store(current, Ordering::Relaxed);
    }
}

/// Writes `bytes` to standard error without taking the standard library's lock, which a forked
/// child could inherit in the locked state.
///
/// Fails with `EBADF` if descriptor 2 seems to have been closed and reused.
pub(crate) fn write(bytes: &[u8]) -> io::Result<()> {
    // Relaxed: publishes nothing else.
    let at_open = AT_OPEN.load(Ordering::Relaxed);
    let current = stream::fingerprint(libc::STDERR_FILENO);
    if at_open != 0 && current != Some(at_open) && !is_redirected() {
        return Err(io::Error::from_raw_os_error(libc::EBADF));
    }
    stream::borrow(libc::STDERR_FILENO).write_all(bytes)
}

/// Like `write`, but for an application's thread, which must neither hang nor get SIGPIPE.
/// Fails if standard error has no reader, or is not writable within `timeout`.
pub fn write_within(text: &str, timeout: Duration) -> io::Result<()> {
    stream::write_when_ready(libc::STDERR_FILENO, text.as_bytes(), timeout, write)
}

/// Returns whether descriptor 2 looks as if the application had redirected it to a log.
fn is_redirected() -> bool {
    let Ok(metadata) = stream::borrow(libc::STDERR_FILENO).metadata() else { return false };
    // `dup2` clears this flag.
    let was_opened_in_place = flags(libc::STDERR_FILENO, libc::F_GETFD) & libc::FD_CLOEXEC != 0;
    if was_opened_in_place || is_input_reused() {
        return false;
    }

    let kind = metadata.file_type();
    if !kind.is_file() {
        return kind.is_char_device() || kind.is_fifo();
    }

    let appends = flags(libc::STDERR_FILENO, libc::F_GETFL) & libc::O_APPEND != 0;
    appends || stream::fingerprint(libc::STDERR_FILENO) == stream::fingerprint(libc::STDOUT_FILENO)
}

/// Returns whether descriptor 0 is a file that is open for writing. A program that has closed its
/// standard streams gets that number first.
fn is_input_reused() -> bool {
    let is_file = stream::borrow(libc::STDIN_FILENO).metadata().is_ok_and(|it| it.is_file());
    is_file && flags(libc::STDIN_FILENO, libc::F_GETFL) & libc::O_ACCMODE != libc::O_RDONLY
}

/// Returns the descriptor's flags or its status flags, or all bits after a failure.
fn flags(number: RawFd, command: libc::c_int) -> libc::c_int {
    // SAFETY: both commands take no argument, and only read.
    unsafe { libc::fcntl(number, command) }
}
