//! Writes to a pipe, terminal or other stream whose flags belong to the host.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, RawFd};

/// Returns a duplicate of a standard stream.
///
/// After a daemon closes the stream, a spool file or socket can get its number. Those are all
/// close-on-exec and a real standard stream is not, so such a descriptor counts as closed.
pub(crate) fn standard(number: RawFd) -> io::Result<File> {
    // SAFETY: only reads the descriptor's flags. A failure returns -1, which has the flag set.
    if unsafe { libc::fcntl(number, libc::F_GETFD) } & libc::FD_CLOEXEC != 0 {
        return Err(io::Error::from_raw_os_error(libc::EBADF));
    }
    // SAFETY: touches no memory.
    match unsafe { libc::fcntl(number, libc::F_DUPFD_CLOEXEC, libc::STDERR_FILENO + 1) } {
        -1 => Err(io::Error::last_os_error()),
        // SAFETY: the descriptor is new and has no other owner.
        duplicate => Ok(unsafe { File::from_raw_fd(duplicate) }),
    }
}

/// Returns whether a write would make progress or fail, after waiting up to `timeout_ms` for that.
pub(crate) fn wait_writable(stream: &File, timeout_ms: libc::c_int) -> bool {
    let mut entry = libc::pollfd { fd: stream.as_raw_fd(), events: libc::POLLOUT, revents: 0 };
    // SAFETY: `entry` is one valid entry.
    unsafe { libc::poll(&raw mut entry, 1, timeout_ms) != 0 }
}
