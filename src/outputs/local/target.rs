//! The place that a local output writes to, and the checks of a path.
//!
//! The rules for owners and modes are in the entry of the option `file.mode`.
//!
//! The result depends on the path:
//!
//! * It is relative: it is resolved when the URL is set.
//! * It can never work, such as a directory: the client does not open.
//! * It leads to an existing file: the client opens the file when it starts.
//! * It leads to no file: the first record creates the file. Root creates it at once, so that it
//!   can drop its privileges afterwards.
//! * It leads to a device or FIFO: it is written like a standard stream, but adapters wait for a
//!   slow one as for any file.
//! * It leads to `/dev/stdout` or `/dev/stderr` when the client opens: it means `stdout://` or
//!   `stderr://`.
//! * It differs from a killed run's only in numbers, such as a date or a process ID: the recovered
//!   lines go to the killed run's file.

use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use crate::outputs::local::{OpenLog, file};
use crate::sys::fs::stream;

const SYMBOLIC_LINKS_MAX: usize = 16;

/// Where a local output writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalTarget {
    /// A file, by its absolute path.
    File(PathBuf),
    /// The process's standard output.
    Stdout,
    /// The process's standard error.
    Stderr,
}

impl fmt::Display for LocalTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Stdout => f.write_str("stdout"),
            Self::Stderr => f.write_str("stderr"),
        }
    }
}

impl LocalTarget {
    /// Returns the file descriptor number of a standard stream, or `None` for a file.
    pub fn number(&self) -> Option<RawFd> {
        match self {
            Self::File(_) => None,
            Self::Stdout => Some(stream::standard(libc::STDOUT_FILENO)),
            Self::Stderr => Some(stream::standard(libc::STDERR_FILENO)),
        }
    }

    /// Turns a path that leads to standard output or standard error, such as `/dev/stdout`, into
    /// `Stdout` or `Stderr`. Other targets are unchanged.
    ///
    /// If the stream is redirected to a regular file, opening the path would create a second file
    /// offset, and the application's output would overwrite ours.
    pub(crate) fn resolved(self) -> Self {
        let Self::File(path) = &self else { return self };
        let stream = links(path).find_map(|hop| {
            let dir = hop.parent()?;
            let is_dir = |other: &str| {
                let real = fs::canonicalize(dir).ok();
                dir == Path::new(other) || (real.is_some() && real == fs::canonicalize(other).ok())
            };
            match hop.file_name()?.to_str()? {
                "stdout" if is_dir("/dev") => Some(Self::Stdout),
                "stderr" if is_dir("/dev") => Some(Self::Stderr),
                "1" if is_dir("/dev/fd") || is_dir("/proc/self/fd") => Some(Self::Stdout),
                "2" if is_dir("/dev/fd") || is_dir("/proc/self/fd") => Some(Self::Stderr),
                _ => None,
            }
        });
        stream.unwrap_or(self)
    }

    /// Opens the log file, if the target is a regular file that exists.
    pub(crate) fn open_log(&self) -> Option<OpenLog> {
        match self {
            Self::File(path) if !is_special(path) => OpenLog::open_or_inherit(path),
            Self::File(_) | Self::Stdout | Self::Stderr => None,
        }
    }

    /// Like [`LocalTarget::open_log`], but creates a missing file.
    pub(crate) fn create_log(&self, mode: Option<u32>) -> Option<OpenLog> {
        match self {
            Self::File(path) if !is_special(path) => {
                let log = OpenLog::create(&file::follow_links(path), mode, None).ok()?;
                // A process in another root directory cannot follow the links.
                Some(log.known_as(path))
            }
            Self::File(_) | Self::Stdout | Self::Stderr => None,
        }
    }

    /// Fails if the target can never be written.
    pub fn check(&self) -> io::Result<()> {
        match self {
            Self::File(path) if !is_special(path) => file::check(path),
            Self::File(_) | Self::Stdout | Self::Stderr => Ok(()),
        }
    }

    /// Checks that the target can be written now, without leaving any file behind.
    pub fn probe(&self) -> io::Result<()> {
        match self {
            Self::File(path) if !is_special(path) => file::probe(path),
            // Opening and closing a FIFO would end its reader.
            Self::File(_) | Self::Stdout | Self::Stderr => Ok(()),
        }
    }
}

/// Yields `path` and then each path that its chain of symbolic links leads to. The last one need
/// not exist.
pub(super) fn links(path: &Path) -> impl Iterator<Item = PathBuf> {
    let follow = |path: &PathBuf| Some(path.parent()?.join(fs::read_link(path).ok()?));
    std::iter::successors(Some(path.to_owned()), follow).take(SYMBOLIC_LINKS_MAX + 1)
}

/// Returns whether `path` is a device or FIFO, which can be neither read back nor rotated.
pub(super) fn is_special(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| !it.is_file() && !it.is_dir())
}
