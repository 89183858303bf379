//! Writes to a pipe, terminal or other stream whose file status flags belong to the application, so
//! that we cannot make it non-blocking.

use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

/// The default capacity of a pipe.
const PIPE_BYTES: usize = 64 << 10;
/// How long to sleep before checking again whether a pipe has room for a whole write. `poll` cannot
/// wait for a given amount of room.
const ROOM_PAUSE: Duration = Duration::from_millis(1);

/// The descriptors of standard input, output and error.
static STANDARD: [AtomicI32; 3] = [AtomicI32::new(0), AtomicI32::new(1), AtomicI32::new(2)];

/// Returns the descriptor of the standard stream `number`. Only the command ever moves one.
pub fn standard(number: RawFd) -> RawFd {
    // Relaxed: it changes only before the threads that use the stream start.
    STANDARD[number as usize].load(Ordering::Relaxed)
}

/// Moves the standard stream `number` to another descriptor for good, and puts `stand_in` in its
/// place.
pub fn displace(number: RawFd, stand_in: &File) -> io::Result<()> {
    let moved = std::os::fd::IntoRawFd::into_raw_fd(borrow(number).try_clone()?);
    // Relaxed: see `standard`.
    STANDARD[number as usize].store(moved, Ordering::Relaxed);

    // SAFETY: both are open, and a standard stream has no owner.
    unsafe { libc::dup2(stand_in.as_raw_fd(), number) };
    Ok(())
}

/// Wraps descriptor `number` in a `File` that is never closed. It is not duplicated, because
/// closing the duplicate would release the application's `fcntl` locks on the file.
pub fn borrow(number: RawFd) -> ManuallyDrop<File> {
    // SAFETY: the file is never dropped, and calls on a closed number fail with `EBADF`.
    ManuallyDrop::new(unsafe { File::from_raw_fd(number) })
}

/// Returns a 32-bit hash of the device and inode of descriptor `number`, or `None` if `stat` fails.
/// Async-signal-safe.
pub(in crate::sys) fn fingerprint(number: RawFd) -> Option<u32> {
    let metadata = borrow(number).metadata().ok()?;
    let mixed = metadata.ino() ^ metadata.dev().rotate_left(48);
    Some((mixed ^ (mixed >> 32)) as u32)
}

/// Returns whether descriptor `number` was not redirected with `dup2`, which clears close-on-exec.
pub fn was_opened_in_place(number: RawFd) -> bool {
    flags(number, libc::F_GETFD) & libc::FD_CLOEXEC != 0
}

pub(in crate::sys) fn appends(number: RawFd) -> bool {
    flags(number, libc::F_GETFL) & libc::O_APPEND != 0
}

pub(in crate::sys) fn access_mode(number: RawFd) -> libc::c_int {
    flags(number, libc::F_GETFL) & libc::O_ACCMODE
}

/// Returns the descriptor's flags or its status flags, or all bits after a failure.
fn flags(number: RawFd, command: libc::c_int) -> libc::c_int {
    // SAFETY: both commands take no argument, and only read.
    unsafe { libc::fcntl(number, command) }
}

/// Waits up to `timeout_ms` for `stream` to become writable. Returns true if a write of `bytes`
/// bytes would now make progress or fail at once.
///
/// A pipe counts as writable only if it is empty or has room for all the bytes, so that the write
/// does not block in the middle of a line.
pub(crate) fn wait_writable(stream: &File, bytes: usize, timeout_ms: libc::c_int) -> bool {
    let mut entry = libc::pollfd { fd: stream.as_raw_fd(), events: libc::POLLOUT, revents: 0 };
    // SAFETY: `entry` is one valid entry.
    if unsafe { libc::poll(&raw mut entry, 1, timeout_ms) } <= 0 {
        return false;
    }

    let is_ready = entry.revents != libc::POLLOUT || bytes <= libc::PIPE_BUF || fits(stream, bytes);
    if !is_ready {
        std::thread::sleep(ROOM_PAUSE);
    }
    is_ready
}

/// Passes `bytes` to `write` in pieces that the descriptor `number` takes without blocking. Fails
/// if it has no reader, or is not writable within `timeout`.
pub(crate) fn write_when_ready(
    number: RawFd,
    bytes: &[u8],
    timeout: Duration,
    write: impl Fn(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let timeout_ms = libc::c_int::try_from(timeout.as_millis()).unwrap_or(libc::c_int::MAX);
    // A writable pipe has room for this many bytes.
    for piece in bytes.chunks(libc::PIPE_BUF) {
        let mut entry = libc::pollfd { fd: number, events: libc::POLLOUT, revents: 0 };
        // SAFETY: `entry` is one valid entry.
        unsafe { libc::poll(&raw mut entry, 1, timeout_ms) };
        if entry.revents != libc::POLLOUT {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        write(piece)?;
    }
    Ok(())
}

fn fits(stream: &File, bytes: usize) -> bool {
    let mut queued: libc::c_int = 0;
    if stream.metadata().is_ok_and(|it| it.file_type().is_fifo()) {
        // SAFETY: the request stores one integer, and nothing after a failure.
        unsafe { libc::ioctl(stream.as_raw_fd(), libc::FIONREAD, &raw mut queued) };
    }

    // A pipe's capacity is counted in pages, which are on average at least half full, apart from
    // the first and last.
    queued == 0 || 2 * queued as usize + bytes + 3 * libc::PIPE_BUF <= PIPE_BYTES
}
