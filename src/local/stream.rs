//! Writes lines to a standard stream, a FIFO or a device.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::local::{first_records, records_within};
use crate::sys::descriptor::Descriptor;
use crate::sys::standard_stream::PinnedStream;
use crate::sys::stream;

/// How often to check for cancellation while waiting for a stream to become writable, in
/// milliseconds.
const POLL_MS: libc::c_int = 50;

#[derive(Default)]
pub(super) struct Stream {
    /// The FIFO or device, which stays open between writes. Otherwise a FIFO's reader would see the
    /// end of the file.
    kept: Option<Descriptor<File>>,
    /// Whether a failed or cancelled write has left a partial line, so that the next write must
    /// begin with a newline.
    is_torn: bool,
}

/// A closure that returns the file to write to, or an error if the application has closed or
/// redirected its descriptor. It is called again before each write.
type Access<'a> = &'a dyn Fn() -> io::Result<&'a File>;

impl Stream {
    /// Writes one or more whole lines from the start of `lines` to `stream`, which is standard
    /// output or standard error. Returns the number of bytes written, or 0 if cancelled.
    pub(super) fn write_pinned(
        &mut self,
        stream: &PinnedStream,
        lines: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        self.write(&|| stream.get(), lines, is_cancelled)
    }

    /// Writes one or more whole lines from the start of `lines` to the FIFO or device at `path`.
    /// Returns the number of bytes written, or 0 if cancelled.
    pub(super) fn write_special(
        &mut self,
        path: &Path,
        lines: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
        let open = || OpenOptions::new().append(true).custom_flags(flags).open(path);
        let stream = self.kept.take().map_or_else(|| open().map(Descriptor::new), Ok)?;
        let length = self.write(&|| stream.get(), lines, is_cancelled)?;
        self.kept = Some(stream);
        Ok(length)
    }

    /// Writes as many whole lines as fit into `PIPE_BUF` bytes, which a pipe takes atomically, or
    /// else one longer line. Returns the number of bytes written, or 0 if the call was cancelled.
    fn write(
        &mut self,
        stream: Access<'_>,
        lines: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        let length = records_within(lines, libc::PIPE_BUF).max(first_records(lines, 1));
        let is_written = (!self.is_torn || self.write_all(stream, b"\n", is_cancelled)?)
            && self.write_all(stream, &lines[..length], is_cancelled)?;
        Ok(if is_written { length } else { 0 })
    }

    /// Writes all of `rest`, and returns false if the call was cancelled. It waits in `poll` rather
    /// than in `write`, so that nothing is written after the client has closed.
    fn write_all(
        &mut self,
        stream: Access<'_>,
        mut rest: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<bool> {
        while !rest.is_empty() {
            let is_writable = stream::wait_writable(stream()?, rest.len(), POLL_MS);
            // Relaxed: the flag guards no data.
            if is_cancelled.load(Ordering::Relaxed) {
                return Ok(false);
            }
            // The descriptor is checked again, because the application may have redirected it
            // during the wait.
            let mut stream = stream()?;
            match is_writable.then(|| stream.write(rest)) {
                None => {}
                Some(Ok(0)) => return Err(ErrorKind::WriteZero.into()),
                Some(Ok(written)) => {
                    rest = &rest[written..];
                    self.is_torn = !rest.is_empty();
                }
                Some(Err(error)) => match error.kind() {
                    ErrorKind::WouldBlock | ErrorKind::Interrupted => {}
                    _ => return Err(error),
                },
            }
        }
        Ok(true)
    }
}
