//! Writes the program's output to the standard stream for which it was meant.

use std::fmt;
use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::os::fd::RawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::time::Duration;

use libc::{PIPE_BUF, POLLOUT, STDERR_FILENO, STDOUT_FILENO};
use logdrive::internals::cli::sys::stream;
use memchr::{memchr, memrchr};

use super::events::{Event, Notifier};
use super::warn;
use crate::sys::pipe;

/// Why output has not reached the console, from the least to the most serious cause.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ConsoleLoss {
    ReaderLeft,
    /// The console was still blocked after a request to stop.
    Stopped,
    /// A write has failed with this error number.
    WriteFailed(i32),
    /// The same, on a regular file or for lack of space. The caller may take that file for whole.
    FileCut(i32),
}

impl fmt::Display for ConsoleLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReaderLeft => f.write_str("its reader has left"),
            Self::Stopped => f.write_str("it was blocked at the stop"),
            Self::WriteFailed(number) | Self::FileCut(number) => {
                io::Error::from_raw_os_error(*number).fmt(f)
            }
        }
    }
}

/// Returns whether a write to standard output or error would have to wait for its reader.
pub(super) fn is_blocked() -> bool {
    let streams = [STDOUT_FILENO, STDERR_FILENO].map(|number| (stream::standard(number), POLLOUT));
    pipe::poll(streams, Some(Duration::ZERO)).contains(&0)
}

/// Returns whether the standard stream `number` is a regular file or a terminal.
pub(super) fn is_file_or_terminal(number: RawFd) -> bool {
    let file = stream::borrow(stream::standard(number));
    file.is_terminal() || file.metadata().is_ok_and(|it| it.is_file())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Pipe,
    File,
    Terminal,
    Other,
}

pub(super) struct Console {
    pub(super) number: RawFd,
    /// The same number if the departure of its reader is final, and otherwise -1.
    pub(super) watched: RawFd,
    pub(super) has_reader: bool,
    kind: Kind,
    /// The most serious one so far, which the main thread knows too.
    loss: Option<ConsoleLoss>,
    main_thread: Notifier,
}

impl Console {
    /// `sample` is any pipe without a name.
    pub(super) fn new(number: RawFd, sample: &File, main_thread: Notifier) -> io::Result<Self> {
        let file = stream::borrow(number);
        let metadata = file.metadata()?;
        let kind = match metadata.file_type() {
            kind if kind.is_fifo() => Kind::Pipe,
            kind if kind.is_file() => Kind::File,
            _ if file.is_terminal() => Kind::Terminal,
            _ => Kind::Other,
        };

        // A named pipe, which is on another device, can get a new reader.
        let is_anonymous = kind == Kind::Pipe && metadata.dev() == sample.metadata()?.dev();
        let watched = if is_anonymous || metadata.file_type().is_socket() { number } else { -1 };
        Ok(Self { number, watched, has_reader: true, kind, loss: None, main_thread })
    }

    pub(super) fn write(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if !self.has_reader {
                return self.report(ConsoleLoss::ReaderLeft);
            }

            let piece = if self.kind == Kind::Pipe { first_piece(bytes) } else { bytes };
            let error = match stream::borrow(self.number).write(piece) {
                Ok(count) => {
                    bytes = &bytes[count..];
                    continue;
                }
                Err(error) => error,
            };

            match error.kind() {
                ErrorKind::Interrupted => {}
                ErrorKind::WouldBlock => _ = pipe::poll([(self.number, POLLOUT)], None),
                ErrorKind::BrokenPipe => self.has_reader = false,
                // Only SIGPIPE could tell the program, which would survive a full disk without us.
                _ => return self.report_failure(&error),
            }
        }
    }

    fn report_failure(&mut self, error: &io::Error) {
        let is_first = self.loss.is_none();
        let number = error.raw_os_error().unwrap_or(libc::EIO);
        self.report(match (self.kind, number) {
            (Kind::File, _) | (_, libc::ENOSPC | libc::EDQUOT) => ConsoleLoss::FileCut(number),
            // The terminal has hung up, or the socket's peer has closed it.
            (Kind::Terminal, libc::EIO) | (_, libc::ECONNRESET) => ConsoleLoss::ReaderLeft,
            _ => ConsoleLoss::WriteFailed(number),
        });

        if is_first {
            warn(&format!("cannot write the program's output to the console: {error}"));
        }
    }

    fn report(&mut self, loss: ConsoleLoss) {
        if Some(loss) > self.loss {
            self.loss = Some(loss);
            self.main_thread.send(Event::ConsoleLost(loss));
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
