//! Writes the program's output to the standard stream for which it was meant.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::RawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};

use libc::{PIPE_BUF, POLLOUT};
use memchr::{memchr, memrchr};

use super::warn;
use crate::sys::fs::{pipe, stream};

pub(super) struct Console {
    pub(super) number: RawFd,
    /// The same number if the departure of its reader is final, and otherwise -1.
    pub(super) watched: RawFd,
    pub(super) has_reader: bool,
    is_pipe: bool,
    has_warned: bool,
}

impl Console {
    /// `sample` is any pipe without a name.
    pub(super) fn new(number: RawFd, sample: &File) -> io::Result<Self> {
        let metadata = stream::borrow(number).metadata()?;
        let is_pipe = metadata.file_type().is_fifo();

        // A named pipe, which is on another device, can get a new reader.
        let is_anonymous = is_pipe && metadata.dev() == sample.metadata()?.dev();
        let watched = if is_anonymous || metadata.file_type().is_socket() { number } else { -1 };
        Ok(Self { number, watched, has_reader: true, is_pipe, has_warned: false })
    }

    pub(super) fn write(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() && self.has_reader {
            let piece = if self.is_pipe { first_piece(bytes) } else { bytes };
            let error = match stream::borrow(self.number).write(piece) {
                Ok(count) => {
                    bytes = &bytes[count..];
                    continue;
                }
                Err(error) => error,
            };

            match error.kind() {
                io::ErrorKind::Interrupted => {}
                io::ErrorKind::WouldBlock => _ = pipe::poll([(self.number, POLLOUT)], None),
                io::ErrorKind::BrokenPipe => self.has_reader = false,
                // Only SIGPIPE could tell the program, which would survive a full disk without us.
                _ => return self.warn_once(&error),
            }
        }
    }

    fn warn_once(&mut self, error: &io::Error) {
        if !std::mem::replace(&mut self.has_warned, true) {
            warn(&format!("cannot write the program's output to the console: {error}"));
        }
    }
}

/// Returns the lines at the start of `bytes` that a pipe takes in one atomic write, so that another
/// writer cannot come between their parts. A longer line is a piece by itself.
fn first_piece(bytes: &[u8]) -> &[u8] {
    if bytes.len() <= PIPE_BUF {
        return bytes;
    }

    let end = memrchr(b'\n', &bytes[..PIPE_BUF]).or_else(|| memchr(b'\n', bytes));
    end.map_or(bytes, |end| &bytes[..=end])
}
