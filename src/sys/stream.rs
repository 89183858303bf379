//! Writes to a pipe, terminal or other stream whose flags belong to the host.

use std::fs::File;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::time::Duration;

/// The default capacity of a pipe.
const PIPE_BYTES: usize = 64 << 10;
/// No event reports that a pipe has a given amount of room.
const ROOM_PAUSE: Duration = Duration::from_millis(1);

/// The descriptor `number` itself. Closing a duplicate would release the host's record locks.
pub(super) fn borrow(number: RawFd) -> ManuallyDrop<File> {
    // SAFETY: the file is never dropped, and calls on a closed number fail with `EBADF`.
    ManuallyDrop::new(unsafe { File::from_raw_fd(number) })
}

/// A digest of the device and inode behind `number`, which fits into an atomic. Async-signal-safe.
pub(super) fn fingerprint(number: RawFd) -> Option<u32> {
    let metadata = borrow(number).metadata().ok()?;
    let mixed = metadata.ino() ^ metadata.dev().rotate_left(48);
    Some((mixed ^ (mixed >> 32)) as u32)
}

/// Returns whether a write of `bytes` would make progress or fail, after waiting up to `timeout_ms`
/// for that. A pipe must have room for all of them or be empty, so that the write neither blocks
/// nor tears a line.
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

/// Which standard streams were closed before the Rust runtime opened `/dev/null` in their place.
#[cfg(feature = "cli")]
pub(crate) mod at_start {
    use std::os::fd::RawFd;
    use std::sync::atomic::{AtomicU8, Ordering};

    /// One bit for each descriptor.
    static CLOSED: AtomicU8 = AtomicU8::new(0);

    // SAFETY: the section holds pointers to functions, and this one cannot unwind.
    #[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
    #[used]
    static CONSTRUCTOR: extern "C" fn() = record_closed;

    extern "C" fn record_closed() {
        for number in [libc::STDOUT_FILENO, libc::STDERR_FILENO] {
            // SAFETY: only reads the descriptor's flags.
            let is_closed = unsafe { libc::fcntl(number, libc::F_GETFD) } == -1;
            // Relaxed: no other thread exists yet.
            CLOSED.fetch_or(u8::from(is_closed) << number, Ordering::Relaxed);
        }
    }

    pub(crate) fn was_closed(number: RawFd) -> bool {
        // A linker takes only the referenced objects from a library.
        std::hint::black_box(&CONSTRUCTOR);
        // Relaxed: written before `main`.
        CLOSED.load(Ordering::Relaxed) & (1 << number) != 0
    }
}
