//! Destinations on this host, which take newline-terminated lines: files and standard streams.
//!
//! These calls block, so they belong on a thread of their own that has all signals blocked.

mod archive;
mod file;
mod journal;
mod stream;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::{fmt, fs, io};

pub(crate) use archive::Rotation;
use file::LogFile;
use stream::Stream;

use crate::common::ids::InstanceId;

/// Where a local output writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A file, by its absolute path.
    File(PathBuf),
    /// The process's standard output.
    Stdout,
    /// The process's standard error.
    Stderr,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Stdout => f.write_str("stdout"),
            Self::Stderr => f.write_str("stderr"),
        }
    }
}

/// A record's instance and number.
pub(crate) type RecordId = (InstanceId, u64);

/// Writes lines to a [`Place`].
pub(crate) struct Sink {
    place: Place,
    file: LogFile,
    stream: Stream,
}

impl Sink {
    /// Opens nothing. With `syncs`, lines in a file count as written once they are on the disk.
    pub(crate) fn new(place: Place, rotation: Rotation, syncs: bool) -> Self {
        Self { place, file: LogFile::new(rotation, syncs), stream: Stream::default() }
    }

    /// Writes some of `lines`, which hold consecutive records from `first` on. Returns the length
    /// of the whole lines that are done, which is 0 if the reader is slow or the call is cancelled.
    pub(crate) fn write(
        &mut self,
        first: RecordId,
        lines: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        match &self.place {
            Place::File(path) if !is_special(path) => {
                self.file.write(path, first, lines, is_cancelled)
            }
            place => self.stream.write(place, lines, is_cancelled),
        }
    }

    /// Notes that the spool will know the outcome of the records before `end` by the next write.
    pub(crate) fn finish_batch(&mut self, end: RecordId) {
        self.file.finish_batch(end);
    }

    /// Takes the latest failure to delete or compress a rotated file.
    pub(crate) fn take_archive_error(&mut self) -> Option<String> {
        self.file.take_archive_error()
    }
}

impl Place {
    /// Whether it is a standard stream that leads to a terminal.
    pub(crate) fn is_terminal(&self) -> bool {
        use io::IsTerminal;
        !matches!(self, Self::File(_)) && stream::open(self).is_ok_and(|it| it.is_terminal())
    }

    /// Checks that it could be written, and leaves nothing behind.
    #[cfg(feature = "cli")]
    pub(crate) fn probe(&self) -> io::Result<()> {
        match self {
            Self::File(path) if !is_special(path) => file::probe(path),
            // Opening and closing a FIFO would end its reader.
            Self::File(_) => Ok(()),
            Self::Stdout | Self::Stderr => stream::open(self).map(drop),
        }
    }
}

/// Whether `path` is a device or FIFO, which can be neither read back nor rotated.
fn is_special(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| !it.is_file() && !it.is_dir())
}

/// The length of the whole lines that fit into `bytes_max`.
fn lines_within(lines: &[u8], bytes_max: usize) -> usize {
    lines[..lines.len().min(bytes_max)].iter().rposition(is_newline).map_or(0, |at| at + 1)
}

/// The length of the first `count` lines, or of all if there are fewer.
fn first_lines(lines: &[u8], count: usize) -> usize {
    lines.split_inclusive(is_newline).take(count).map(<[u8]>::len).sum()
}

pub(crate) fn count_lines(lines: &[u8]) -> u64 {
    // Sums of bytes vectorize well.
    let count = |part: &[u8]| part.iter().map(|byte| u8::from(is_newline(byte))).sum::<u8>();
    lines.chunks(128).map(|part| u64::from(count(part))).sum()
}

fn is_newline(byte: &u8) -> bool {
    *byte == b'\n'
}

/// The hidden file `.NAME.SUFFIX` beside `path`, which patterns for log files do not match.
fn companion(path: &Path, suffix: &str) -> PathBuf {
    path.with_file_name(format!(".{}.{suffix}", path.file_name().unwrap_or_default().display()))
}

/// Adds the operation and its object to an error.
fn failed(operation: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot {operation} {}: {error}", path.display()))
}
