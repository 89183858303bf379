//! Destinations on this host, which take newline-terminated lines: files and standard streams.
//!
//! A record is one line, and any lines after it that begin with a tab.
//!
//! These calls block, so they belong on a thread of their own that has all signals blocked.

mod file;
pub(crate) mod line;
mod open_log;
mod redo_log;
mod rotation;
pub(crate) mod schemes;
mod stream;
#[cfg(test)]
mod tests;
mod warnings;

use std::os::fd::RawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::{fmt, fs, io};

use file::LogFile;
pub(crate) use open_log::OpenLog;
pub(crate) use rotation::Rotation;
use stream::Stream;
use warnings::FileWarnings;

use crate::primitives::ids::InstanceId;
use crate::sys::file::create_parents;
use crate::sys::file_id::FileId;
use crate::sys::standard_stream::PinnedStream;

const SYMBOLIC_LINKS_MAX: usize = 16;
/// The mode of a log file's new directory, before the umask is applied.
const DIRECTORY_MODE: u32 = 0o777;
/// The widest permissions that a redo log or lock file may have. Other users get none, because
/// anyone who can read such a file could lock it and block the log file's writers.
const LOCK_MODE_MAX: u32 = 0o660;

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

/// A record's instance and number.
pub(crate) type RecordId = (InstanceId, u64);

/// The options of a log file.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileOptions {
    pub(crate) rotation: Rotation,
    /// The permissions of a new file.
    pub(crate) mode: Option<u32>,
    /// Whether lines count as written only once they are synced to disk.
    pub(crate) syncs: bool,
}

/// A hidden file beside a log file.
#[derive(Clone, Copy)]
enum Companion {
    RedoLog,
    GzipLock,
    /// The compressed file while it is being written.
    Partial,
}

impl Companion {
    /// Returns the path of this companion of the log at `log`. The name has no dot but the first,
    /// so that a collector's pattern such as `*.log*` does not match it.
    ///
    /// A log that has a redo log of release 0.1 keeps that release's names. Its writers may still
    /// be running, or have left a write to complete.
    fn path(self, log: &Path) -> PathBuf {
        let name = log.file_name().unwrap_or_default().to_string_lossy();
        let (prefix, former_suffix) = match self {
            Self::RedoLog => ("redo", ""),
            Self::GzipLock => ("gzip", "-gzip"),
            Self::Partial => ("partial", "-partial"),
        };
        if log.with_file_name(format!(".{name}.logdrive")).exists() {
            return log.with_file_name(format!(".{name}.logdrive{former_suffix}"));
        }
        log.with_file_name(format!(".{prefix}-{}", name.replace('%', "%25").replace('.', "%2E")))
    }
}

/// Writes lines to a [`LocalTarget`].
pub(crate) struct Sink {
    place: LocalTarget,
    pinned: Option<Arc<PinnedStream>>,
    file: LogFile,
    stream: Stream,
    warnings: FileWarnings,
}

impl Sink {
    /// Creates a sink without opening anything.
    pub(crate) fn new(place: LocalTarget, options: FileOptions) -> Self {
        let warnings = FileWarnings::default();
        let file = LogFile::new(options, warnings.clone());
        Self { place, pinned: None, file, stream: Stream::default(), warnings }
    }

    /// Sets the handle through which the sink writes to standard output or standard error.
    pub(crate) fn through(self, pinned: Option<Arc<PinnedStream>>) -> Self {
        Self { pinned, ..self }
    }

    /// Sets the log file to continue with if its path cannot be opened.
    pub(crate) fn keep(&mut self, log: OpenLog) {
        self.file.keep(log);
    }

    /// Sets the Unix time in milliseconds of the next write's first line. If its rotation interval
    /// has ended, returns the time from which on lines belong to a later write.
    pub(crate) fn begin_lines(&mut self, first_ms: i64) -> Option<i64> {
        self.file.begin_lines(first_ms)
    }

    /// Writes one or more whole records from the start of `lines`. The records are numbered
    /// consecutively, and `first` is the ID of the first one.
    ///
    /// Returns the number of bytes of `lines` that are now written, or 0 if the call is cancelled.
    pub(crate) fn write(
        &mut self,
        first: RecordId,
        lines: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        match (&self.place, &self.pinned) {
            (LocalTarget::File(path), _) if is_special(path) => {
                self.stream.write_special(path, lines, is_cancelled)
            }
            (LocalTarget::File(path), _) => self.file.write(path, first, lines, is_cancelled),
            (_, Some(pinned)) => self.stream.write_pinned(pinned, lines, is_cancelled),
            (_, None) => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Tells the sink that a batch is completely written. `end` is the record ID just past the
    /// batch's last record.
    ///
    /// The spool must mark the batch as delivered before the next call to `write`. That call may
    /// erase the batch's entry in the log file's redo log, and until the spool is updated, only
    /// that entry keeps the batch from being written twice after a crash.
    pub(crate) fn finish_batch(&mut self, end: RecordId) {
        self.file.finish_batch(end);
    }

    /// Returns a function that takes the pending warnings of faults that do not stop the output.
    /// Any thread may call it.
    pub(crate) fn warnings(&self) -> impl Fn() -> Vec<String> + Send + use<> {
        let warnings = self.warnings.clone();
        move || warnings.take()
    }
}

impl LocalTarget {
    /// Returns the file descriptor number of a standard stream, or `None` for a file.
    pub(crate) fn number(&self) -> Option<RawFd> {
        match self {
            Self::File(_) => None,
            Self::Stdout => Some(libc::STDOUT_FILENO),
            Self::Stderr => Some(libc::STDERR_FILENO),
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
                dir == Path::new(other) || real.is_some() && real == fs::canonicalize(other).ok()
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
                OpenLog::create(&file::follow_links(path), mode, None).ok()
            }
            Self::File(_) | Self::Stdout | Self::Stderr => None,
        }
    }

    /// Fails if the target can never be written.
    pub(crate) fn check(&self) -> io::Result<()> {
        match self {
            Self::File(path) if !is_special(path) => file::check(path),
            Self::File(_) | Self::Stdout | Self::Stderr => Ok(()),
        }
    }

    /// Checks that the target can be written now, without leaving any file behind.
    #[cfg(feature = "cli")]
    pub(crate) fn probe(&self) -> io::Result<()> {
        match self {
            Self::File(path) if !is_special(path) => file::probe(path),
            // Opening and closing a FIFO would end its reader.
            Self::File(_) => Ok(()),
            _ if self.number().is_some_and(crate::sys::stream::at_start::was_closed) => {
                Err(io::Error::other(format!("{self} is closed")))
            }
            Self::Stdout | Self::Stderr => Ok(()),
        }
    }
}

/// Yields `path` and then each path that its chain of symbolic links leads to. The last one need
/// not exist.
fn links(path: &Path) -> impl Iterator<Item = PathBuf> {
    let follow = |path: &PathBuf| Some(path.parent()?.join(fs::read_link(path).ok()?));
    std::iter::successors(Some(path.to_owned()), follow).take(SYMBOLIC_LINKS_MAX + 1)
}

/// Copies the owner, group and permissions of `model` to `file`, which was opened at `path`. The
/// permissions are masked with `mode_max`.
///
/// This keeps a file that root has created accessible to the service's own user. Failures are
/// ignored: only root may change a file's owner, and not every file system has permissions.
fn copy_access(file: &fs::File, path: &Path, model: &fs::Metadata, mode_max: u32) {
    // The directory's owner could have linked the name to another user's file.
    let is_plain = |it: &fs::Metadata| it.nlink() == 1 && FileId::at(path) == Some(FileId::of(it));
    let mode = model.mode() & mode_max;
    let differs = |it: &fs::Metadata| {
        (it.uid(), it.gid(), it.mode() & 0o777) != (model.uid(), model.gid(), mode)
    };
    let Some(own) = file.metadata().ok().filter(differs).filter(is_plain) else { return };
    let has_group = own.gid() == model.gid() || fchown(file, None, Some(model.gid())).is_ok();
    // The permissions of the model's group are not meant for another group.
    let mode = if has_group { mode } else { mode & (own.mode() | !0o070) };
    let _not_permitted = file.set_permissions(fs::Permissions::from_mode(mode));
    let _not_permitted = fchown(file, Some(model.uid()), None);
}

/// Returns whether `path` is a device or FIFO, which can be neither read back nor rotated.
fn is_special(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| !it.is_file() && !it.is_dir())
}

/// Returns whether a record ends at the byte `at` of `lines`.
fn ends_record(lines: &[u8], at: usize) -> bool {
    lines[at] == b'\n' && lines.get(at + 1) != Some(&b'\t')
}

/// Returns the length in bytes of the leading whole records that fit into `bytes_max`.
fn records_within(lines: &[u8], bytes_max: usize) -> usize {
    (0..lines.len().min(bytes_max)).rfind(|at| ends_record(lines, *at)).map_or(0, |at| at + 1)
}

/// Returns the length in bytes of the first `count` records, or of all if there are fewer.
fn first_records(lines: &[u8], count: usize) -> usize {
    let Some(last) = count.checked_sub(1) else { return 0 };
    let mut ends = (0..lines.len()).filter(|at| ends_record(lines, *at));
    ends.nth(last).map_or(lines.len(), |at| at + 1)
}

/// Returns the number of records in `lines`, which must end with a whole one.
pub(crate) fn count_records(lines: &[u8]) -> u64 {
    let Some(following) = lines.get(1..) else { return 0 };
    // Sums of bytes vectorize well.
    let count = |(bytes, next): (&[u8], &[u8])| {
        let ends = bytes.iter().zip(next).map(|(byte, next)| (*byte == b'\n') & (*next != b'\t'));
        u64::from(ends.map(u8::from).sum::<u8>())
    };
    1 + lines.chunks(128).zip(following.chunks(128)).map(count).sum::<u64>()
}

fn directory(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn create_directory_of(path: &Path) -> io::Result<()> {
    let dir = directory(path);
    create_parents(dir, DIRECTORY_MODE).map_err(|error| failed("create the directory", dir, &error))
}

/// Returns `error` with the failed `operation` and its `path` added to the message.
fn failed(operation: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot {operation} {}: {error}", path.display()))
}
