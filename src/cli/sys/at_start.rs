//! Records what the Rust runtime changes before `main`: it opens `/dev/null` in place of closed
//! standard streams, and ignores SIGPIPE.

use std::os::fd::RawFd;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use crate::sys::forwarding;

/// Bit `n` is set if descriptor `n` was closed when the program started.
static CLOSED: AtomicU8 = AtomicU8::new(0);
static IGNORED_SIGPIPE: AtomicBool = AtomicBool::new(false);

// SAFETY: the section holds pointers to functions, and this one cannot unwind.
#[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
#[used]
static CONSTRUCTOR: extern "C" fn() = record;

extern "C" fn record() {
    for number in libc::STDIN_FILENO..=libc::STDERR_FILENO {
        // SAFETY: only reads the descriptor's flags.
        let is_closed = unsafe { libc::fcntl(number, libc::F_GETFD) } == -1;
        // Relaxed: no other thread exists yet.
        CLOSED.fetch_or(u8::from(is_closed) << number, Ordering::Relaxed);
    }

    // Relaxed: as above.
    IGNORED_SIGPIPE.store(forwarding::is_ignored(libc::SIGPIPE), Ordering::Relaxed);
}

pub(super) fn was_sigpipe_ignored() -> bool {
    // Relaxed: written before `main`.
    IGNORED_SIGPIPE.load(Ordering::Relaxed)
}

pub(crate) fn was_closed(number: RawFd) -> bool {
    // A linker takes only the referenced objects from a library.
    std::hint::black_box(&CONSTRUCTOR);
    // Relaxed: written before `main`.
    number <= libc::STDERR_FILENO && CLOSED.load(Ordering::Relaxed) & (1 << number) != 0
}
