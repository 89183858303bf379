//! Writes to the application's standard error.
//!
//! A daemon may close descriptor 2, and its next file or socket then gets that number. No call can
//! tell that from a redirection, so a descriptor that has changed since the library was loaded must
//! look like a log. The test is stricter for a change after the last client was opened.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::FileTypeExt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::sys::fs::stream;

/// A hash of the device and inode of the file that is known to be standard error, or 0 if none is
/// known.
static KNOWN: AtomicU32 = AtomicU32::new(0);
/// Stands for the hash of a closed descriptor.
const CLOSED: u32 = u32::MAX;

// SAFETY: the loader calls each pointer in this section before `main`, and the function needs no
// runtime: it makes one system call and one atomic store.
#[cfg(all(target_os = "linux", not(miri)))]
#[unsafe(link_section = ".init_array")]
#[used]
static AT_LOAD: extern "C" fn() = {
    extern "C" fn note_at_load() {
        // Relaxed: publishes nothing else.
        KNOWN.store(fingerprint(), Ordering::Relaxed);
    }
    note_at_load
};

fn number() -> RawFd {
    stream::standard(libc::STDERR_FILENO)
}

fn fingerprint() -> u32 {
    stream::fingerprint(number()).unwrap_or(CLOSED)
}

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

/// Records which file standard error refers to, for `write` to check. Opening a client does not
/// make a data file or a socket pass for it.
pub(crate) fn note_at_open() {
    let current = fingerprint();
    // Relaxed, both: publishes nothing else.
    let known = KNOWN.load(Ordering::Relaxed);
    if known == 0 || known != current && is_redirected_at_open() {
        KNOWN.store(current, Ordering::Relaxed);
    }
}

/// Writes `bytes` to standard error without taking the standard library's lock, which a forked
/// child could inherit in the locked state.
///
/// Fails with `EBADF` if descriptor 2 seems to have been closed and reused.
pub(crate) fn write(bytes: &[u8]) -> io::Result<()> {
    // Relaxed: publishes nothing else.
    let known = KNOWN.load(Ordering::Relaxed);
    if known != 0 && known != fingerprint() && !is_redirected() {
        return Err(io::Error::from_raw_os_error(libc::EBADF));
    }
    stream::borrow(number()).write_all(bytes)
}

/// Like `write`, but for an application's thread, which must neither hang nor get SIGPIPE.
/// Fails if standard error has no reader, or is not writable within `timeout`.
pub fn write_within(text: &str, timeout: Duration) -> io::Result<()> {
    stream::write_when_ready(number(), text.as_bytes(), timeout, write)
}

/// Returns whether descriptor 2 looks as if the application had redirected it to a log, as with
/// `dup2` or `freopen`.
fn is_redirected() -> bool {
    let is_write_only = stream::access_mode(number()) == libc::O_WRONLY;
    let is_reused = stream::was_opened_in_place(number()) || is_input_reused();
    !is_reused && (is_write_only || looks_like_log())
}

/// Like [`is_redirected`], but some programs mark their streams as close-on-exec at their start.
fn is_redirected_at_open() -> bool {
    is_redirected() || !is_input_reused() && looks_like_log()
}

fn looks_like_log() -> bool {
    let Ok(metadata) = stream::borrow(number()).metadata() else { return false };
    let kind = metadata.file_type();
    if !kind.is_file() {
        return kind.is_char_device() || kind.is_fifo();
    }

    stream::appends(number()) || stream::fingerprint(libc::STDOUT_FILENO) == Some(fingerprint())
}

/// Returns whether descriptor 0 is a file that is open for writing. A program that has closed its
/// standard streams gets that number first.
fn is_input_reused() -> bool {
    let is_file = stream::borrow(libc::STDIN_FILENO).metadata().is_ok_and(|it| it.is_file());
    is_file && stream::access_mode(libc::STDIN_FILENO) != libc::O_RDONLY
}
