//! Writes to the host's standard error.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;

use crate::sys::stream;

/// Opens `/dev/null` in the place of each closed standard stream. Otherwise one of our files would
/// get its descriptor, and the host would print into that file or replace it with `dup2`.
pub(crate) fn occupy_closed_streams() {
    while let Ok(null) = File::open("/dev/null")
        && null.as_raw_fd() <= libc::STDERR_FILENO
    {
        std::mem::forget(null);
    }
}

/// Bypasses the standard library's lock, which a forked child could inherit locked.
pub(crate) fn write(bytes: &[u8]) -> io::Result<()> {
    stream::standard(libc::STDERR_FILENO)?.write_all(bytes)
}
