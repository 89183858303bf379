//! Writes lines to a standard stream, a FIFO or a device.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::sys::descriptor::Descriptor;
use crate::sys::stream;
use crate::transport::local::{Place, first_lines, lines_within};

/// How often a wait for the reader checks for cancellation.
const POLL_MS: libc::c_int = 50;

#[derive(Default)]
pub(super) struct Stream {
    /// A FIFO stays open, or its reader would see the end of the file. A standard stream does not,
    /// because the host may redirect or close it.
    kept: Option<Descriptor<File>>,
    /// Whether a failure has left a line unterminated.
    is_torn: bool,
}

impl Stream {
    /// Writes whole lines of at most `PIPE_BUF` bytes, which a pipe takes atomically, or else one
    /// longer line. Returns their length, or 0 if it was cancelled.
    pub(super) fn write(
        &mut self,
        place: &Place,
        lines: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        let stream = self.kept.take().map_or_else(|| open(place).map(Descriptor::new), Ok)?;
        let length = lines_within(lines, libc::PIPE_BUF).max(first_lines(lines, 1));
        let is_written = (!self.is_torn || self.write_all(&stream, b"\n", is_cancelled)?)
            && self.write_all(&stream, &lines[..length], is_cancelled)?;
        self.kept = matches!(place, Place::File(_)).then_some(stream);
        Ok(if is_written { length } else { 0 })
    }

    /// Returns false if it was cancelled. It waits in `poll` rather than in `write`, so that
    /// nothing is written after the client has closed.
    fn write_all(
        &mut self,
        stream: &Descriptor<File>,
        mut rest: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<bool> {
        while !rest.is_empty() {
            let mut stream = stream.get()?;
            let is_writable = stream::wait_writable(stream, POLL_MS);
            // Relaxed: the flag guards no data.
            if is_cancelled.load(Ordering::Relaxed) {
                return Ok(false);
            }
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

pub(super) fn open(place: &Place) -> io::Result<File> {
    match place {
        Place::Stdout => stream::standard(libc::STDOUT_FILENO),
        Place::Stderr => stream::standard(libc::STDERR_FILENO),
        Place::File(path) => {
            let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
            OpenOptions::new().append(true).custom_flags(flags).open(path)
        }
    }
}
