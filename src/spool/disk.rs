//! The disk of a spool: an argument, so that a test can end a process at any write.
//!
//! Owns what a spool asks of a file system, and what errors mean that come instead of bytes. Knows
//! nothing of what the files hold.

use std::fmt::Debug;
use std::fs;
use std::fs::File;
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use crate::spool::store::StoreKind;
use crate::spool::types::Options;
use crate::spool::types::Sync;
use crate::sys::file;
use crate::sys::file::FileSystem;
use crate::sys::mapping::Mapping;
use crate::sys::reopen::ReopeningFile;

/// A file system.
pub(crate) trait Disk: Debug + Send + std::marker::Sync {
    /// Makes the directory `path` for us alone, or accepts the one there.
    fn make_directory(&self, path: &Path) -> io::Result<()>;
    /// Whether `path` is a directory for us alone.
    fn check_directory(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in the directory `path` durable.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;
    /// Makes the names of all directories on the way to `path` durable.
    fn sync_parents(&self, path: &Path) -> io::Result<()>;
    /// What is in the directory `path`.
    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>>;
    /// Bytes that may still be allocated in the directory `path`.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;
    /// Whether there is anything at `path`.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Gives what is at `from` the name `to`, in place of what was there.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes the name of a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// The same where there may be none.
    fn clear(&self, path: &Path) -> io::Result<()> {
        match self.remove(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _removed_or_absent => Ok(()),
        }
    }
    /// An empty file, in place of what was there.
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// A new file of allocated zeros; on an error there is none.
    fn allocate(&self, path: &Path, bytes: u64) -> io::Result<Box<dyn DiskFile>>;
    /// A file that is there.
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// A file that is there, as memory.
    fn map(&self, path: &Path) -> io::Result<Mapping>;
}

/// A file that is open, whatever becomes of its name.
pub(crate) trait DiskFile: FileExt + Debug + Send + std::marker::Sync {
    /// Its length.
    fn bytes_len(&self) -> io::Result<u64>;
    /// Shortens it to `bytes`.
    fn truncate(&self, bytes: u64) -> io::Result<()>;
    /// Makes what was written durable.
    fn sync(&self) -> io::Result<()>;
}

/// What the system has mounted.
#[derive(Debug)]
pub(crate) struct SystemDisk;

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
        Ok(Box::new(ReopeningFile::new(file::open_own_file(path)?, path)))
    }

    fn map(&self, path: &Path) -> io::Result<Mapping> {
        Mapping::open(path)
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
}

/// The directory of a spool, and how the files in it are written.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    /// Where it is mounted.
    pub disk: Arc<dyn Disk>,
    /// Its name.
    pub path: PathBuf,
    /// How segments are written.
    pub store: StoreKind,
    /// Whether what is in it is to survive a power cut.
    pub is_durable: bool,
}

impl Directory {
    /// For a spool with `options`.
    pub(crate) fn new(disk: Arc<dyn Disk>, path: &Path, options: &Options) -> Self {
        Self {
            disk,
            path: path.to_owned(),
            store: options.store.unwrap_or_else(|| StoreKind::suited_to(path)),
            is_durable: options.sync != Sync::None,
        }
    }

    /// Whether it has a file of this name, as far as anybody can tell.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.disk.exists(&self.path.join(name)).unwrap_or(false)
    }

    /// Whether it is there, as far as anybody can tell.
    pub(crate) fn is_there(&self) -> bool {
        self.disk.exists(&self.path).unwrap_or(false)
    }

    /// Makes the names in it durable, where they are to be.
    pub(crate) fn sync(&self) -> io::Result<()> {
        if self.is_durable { self.disk.sync_directory(&self.path) } else { Ok(()) }
    }
}

/// A disk is believed only when it says the same thrice: what cannot be read is given up for lost.
pub(crate) fn insist<T>(mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    read().or_else(|_| read()).or_else(|_| read())
}

/// Whether the system may well say yes the next time.
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::ENOMEM | libc::EMFILE | libc::ENFILE | libc::EAGAIN | libc::EINTR)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_that_passes_costs_nothing_and_one_that_stays_is_told() {
        let mut tries = 0;
        let mut read = |failures: u32| {
            tries = 0;
            let outcome = insist(|| {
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
