//! The file system operations of a spool. They are behind traits, so that tests can fail or stop at
//! any write.

use std::fmt::Debug;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::{fs, io};

use crate::primitives::sort;
use crate::storage::spool::ledger::LEDGER_FILE;
use crate::storage::spool::options::{Options, StoreKind};
use crate::storage::spool::types::Sync;
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::fs::file;
use crate::sys::fs::file::FileSystem;
use crate::sys::fs::reopen::ReopeningFile;
use crate::sys::memory::mapping::Mapping;

/// The number of an orphan's segments that root keeps open. A daemon logs little before it drops
/// its privileges.
const KEPT_SEGMENTS_MAX: usize = 4;

/// A file system.
pub(crate) trait Disk: Debug + Send + std::marker::Sync {
    /// Creates a private directory, or checks that the existing one is private.
    fn make_directory(&self, path: &Path) -> io::Result<()>;
    /// Fails unless `path` is a private directory of this user.
    fn check_directory(&self, path: &Path) -> io::Result<()>;
    /// Syncs the entries of a directory.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;
    /// Syncs all ancestors of `path`, so that its own entry survives a power loss.
    fn sync_parents(&self, path: &Path) -> io::Result<()>;
    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>>;
    /// Returns the available space on the file system of `path`.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Whether `path` is known not to exist. Other errors, such as a failing disk, prove nothing.
    fn is_missing(&self, path: &Path) -> bool {
        match self.exists(path) {
            Ok(exists) => !exists,
            Err(error) => error.kind() == io::ErrorKind::NotADirectory,
        }
    }
    /// Renames `from`, replacing any file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes a file if it exists.
    fn clear(&self, path: &Path) -> io::Result<()> {
        match self.remove(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _removed_or_absent => Ok(()),
        }
    }
    /// Creates an empty file, truncating any existing one.
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// Creates a zero-filled file with all its blocks allocated. An error leaves no file.
    fn allocate(&self, path: &Path, bytes: u64) -> io::Result<Box<dyn DiskFile>>;
    /// Opens an existing file.
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// Maps an existing file.
    fn map(&self, path: &Path) -> io::Result<Mapping>;
}

/// An open file, which stays usable if it is renamed or removed.
pub(crate) trait DiskFile: FileExt + Debug + Send + std::marker::Sync {
    fn bytes_len(&self) -> io::Result<u64>;
    fn truncate(&self, bytes: u64) -> io::Result<()>;
    /// Syncs the file's data to the disk.
    fn sync(&self) -> io::Result<()>;
    /// Maps the first `bytes` of a file from [`Disk::allocate`].
    fn map(&self, _bytes: u64) -> io::Result<Mapping> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// The real file system.
#[derive(Debug, Default)]
pub(crate) struct SystemDisk {
    /// Files that stay within reach after `setuid` or `chroot`.
    kept: OnceLock<Vec<(PathBuf, Descriptor<File>)>>,
}

impl SystemDisk {
    /// Keeps the oldest of `segments` open. Only the first call has an effect.
    pub(super) fn keep(&self, mut segments: Vec<PathBuf>) {
        sort::ascending(&mut segments);
        segments.truncate(KEPT_SEGMENTS_MAX);

        let mut kept = Vec::new();
        for path in segments {
            if let Ok(file) = file::open_own_file(&path) {
                kept.push((path, Descriptor::new(file)));
            }
        }
        let _only_the_first = self.kept.set(kept);
    }

    fn open_file(&self, path: &Path) -> io::Result<ReopeningFile> {
        let file =
            file::open_own_file(path).or_else(|error| self.duplicate_kept(path).ok_or(error))?;
        Ok(ReopeningFile::new(file, path))
    }

    fn duplicate_kept(&self, path: &Path) -> Option<File> {
        let (_, file) = self.kept.get()?.iter().find(|(kept, _)| kept == path)?;
        let is_deleted = file.metadata().ok()?.nlink() == 0;
        if is_deleted {
            return None;
        }
        file.as_last_checked().ok()?.try_clone().ok()
    }
}

impl Disk for SystemDisk {
    fn make_directory(&self, path: &Path) -> io::Result<()> {
        file::create_private_directory(path)
    }

    fn check_directory(&self, path: &Path) -> io::Result<()> {
        file::check_private_directory(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        file::sync_directory(path)
    }

    fn sync_parents(&self, path: &Path) -> io::Result<()> {
        file::sync_parents(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect()
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        FileSystem::of(path).map(|system| system.free_bytes)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true).mode(0o600);
        let file = options.custom_flags(libc::O_NOFOLLOW | libc::O_CLOEXEC).open(path)?;
        Ok(Box::new(ReopeningFile::new(file, path)))
    }

    fn allocate(&self, path: &Path, bytes: u64) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(ReopeningFile::create_allocated(path, bytes)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(self.open_file(path)?))
    }

    fn map(&self, path: &Path) -> io::Result<Mapping> {
        self.open_file(path)?.with(|file| Mapping::of_file(file, file.metadata()?.len()))
    }
}

impl DiskFile for File {
    fn bytes_len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        self.set_len(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

impl DiskFile for ReopeningFile {
    fn bytes_len(&self) -> io::Result<u64> {
        self.with(File::bytes_len)
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        self.with(|file| file.set_len(bytes))
    }

    fn sync(&self) -> io::Result<()> {
        self.with(File::sync)
    }

    fn map(&self, bytes: u64) -> io::Result<Mapping> {
        self.with(|file| Mapping::of_file(file, bytes))
    }
}

/// The directory of a spool, and the settings for writing its files.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    pub disk: Arc<dyn Disk>,
    pub path: PathBuf,
    pub store: StoreKind,
    /// Whether files and names are synced, so that they survive a power loss.
    pub is_durable: bool,
}

impl Directory {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: &Path, options: &Options) -> Self {
        Self {
            disk,
            path: path.to_owned(),
            store: options.store.unwrap_or_else(|| StoreKind::suited_to(path)),
            is_durable: options.sync != Sync::None,
        }
    }

    /// Whether the directory contains a file called `name`. An I/O error counts as false.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.disk.exists(&self.path.join(name)).unwrap_or(false)
    }

    /// Whether the directory exists. An error counts as false.
    pub(crate) fn exists(&self) -> bool {
        self.disk.exists(&self.path).unwrap_or(false)
    }

    /// Whether this process may no longer use the directory, as after `setuid`.
    pub(crate) fn is_denied(&self) -> bool {
        let found = self.disk.exists(&self.path.join(LEDGER_FILE));
        found.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
    }

    /// Syncs the directory's entries if the spool is durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        if self.is_durable { self.disk.sync_directory(&self.path) } else { Ok(()) }
    }
}

/// Tries a read up to three times, because data that cannot be read is counted as lost.
pub(crate) fn retry_read<T>(mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    read().or_else(|_| read()).or_else(|_| read())
}

/// Whether the error is temporary, such as a lack of memory or descriptors.
pub(crate) fn is_transient_error(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::ENOMEM | libc::EMFILE | libc::ENFILE | libc::EAGAIN | libc::EINTR)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_is_tried_three_times_before_its_error_is_returned() {
        let mut tries = 0;
        let mut read = |failures: u32| {
            tries = 0;
            let outcome = retry_read(|| {
                tries += 1;
                if tries > failures { Ok(()) } else { Err(io::Error::from_raw_os_error(libc::EIO)) }
            });
            (outcome.map_err(|error| error.raw_os_error()), tries)
        };
        assert_eq!(read(0), (Ok(()), 1));
        assert_eq!(read(2), (Ok(()), 3));
        assert_eq!(read(3), (Err(Some(libc::EIO)), 3));
    }
}
