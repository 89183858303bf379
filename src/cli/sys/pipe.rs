//! Waits for pipes, and reads what they hold without waiting.

use std::io::{PipeReader, Read};
use std::os::fd::{AsRawFd, RawFd};
use std::time::Duration;

use libc::{c_int, c_short};

/// Waits until a descriptor has its events, an error or a hang-up, and returns the events of each.
/// A negative number is skipped. `None` is no timeout.
pub(crate) fn poll<const N: usize>(
    wanted: [(RawFd, c_short); N],
    timeout: Option<Duration>,
) -> [c_short; N] {
    let mut entries = wanted.map(|(fd, events)| libc::pollfd { fd, events, revents: 0 });
    let timeout_ms = timeout.map_or(-1, |it| it.as_millis().try_into().unwrap_or(c_int::MAX));

    // SAFETY: `entries` has `N` valid entries. After a failure, they have no events.
    unsafe { libc::poll(entries.as_mut_ptr(), N as libc::nfds_t, timeout_ms) };
    entries.map(|entry| entry.revents)
}

/// Returns whether a process can still write to `pipe`.
pub(crate) fn has_writers(pipe: &PipeReader) -> bool {
    let [events] = poll([(pipe.as_raw_fd(), libc::POLLIN)], Some(Duration::ZERO));
    events & libc::POLLHUP == 0
}

/// Reads the bytes that `pipe` holds now, even if a writer keeps adding more. The caller is its
/// only reader.
pub(crate) fn read_available(pipe: &PipeReader) -> Vec<u8> {
    let mut available: c_int = 0;
    // SAFETY: the request stores one integer, and nothing after a failure.
    unsafe { libc::ioctl(pipe.as_raw_fd(), libc::FIONREAD, &raw mut available) };

    let mut bytes = Vec::new();
    // Reading a pipe that has bytes does not fail.
    let _count = pipe.take(available.unsigned_abs().into()).read_to_end(&mut bytes);
    bytes
}

/// Raises the capacity of `pipe` if the system allows that.
pub(crate) fn enlarge(pipe: &impl AsRawFd, bytes: c_int) {
    #[cfg(target_os = "linux")]
    // SAFETY: the requests take at most one integer.
    unsafe {
        if libc::fcntl(pipe.as_raw_fd(), libc::F_GETPIPE_SZ) < bytes {
            libc::fcntl(pipe.as_raw_fd(), libc::F_SETPIPE_SZ, bytes);
        }
    }
    #[cfg(not(target_os = "linux"))]
    let _fixed_there = (pipe, bytes);
}
