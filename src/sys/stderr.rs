//! Writes to the host's standard error.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::sys::stream;

/// The fingerprint of standard error when a client was last opened.
static AT_OPEN: AtomicU32 = AtomicU32::new(0);

/// Opens `/dev/null` in the place of each closed standard stream. Otherwise one of our files would
/// get its descriptor, and the host would print into that file or replace it with `dup2`.
/// Also notes which file standard error is.
pub(crate) fn occupy_closed_streams() {
    while let Ok(null) = File::open("/dev/null")
        && null.as_raw_fd() <= libc::STDERR_FILENO
    {
        std::mem::forget(null);
    }
    // Relaxed: publishes nothing else.
    AT_OPEN.store(stream::fingerprint(libc::STDERR_FILENO).unwrap_or(0), Ordering::Relaxed);
}

/// Bypasses the standard library's lock, which a forked child could inherit locked.
///
/// After a daemon closes the stream, a spool file or socket can get its number. Those are all
/// close-on-exec. So is the real stream in Node.js, which its fingerprint tells apart.
pub(crate) fn write(bytes: &[u8]) -> io::Result<()> {
    // SAFETY: only reads the descriptor's flags. A failure returns -1, which has the flag set.
    let flags = unsafe { libc::fcntl(libc::STDERR_FILENO, libc::F_GETFD) };
    // Relaxed: publishes nothing else.
    let at_open = Some(AT_OPEN.load(Ordering::Relaxed));
    if flags & libc::FD_CLOEXEC != 0 && stream::fingerprint(libc::STDERR_FILENO) != at_open {
        return Err(io::Error::from_raw_os_error(libc::EBADF));
    }
    stream::borrow(libc::STDERR_FILENO).write_all(bytes)
}
