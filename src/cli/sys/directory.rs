//! Changes a directory that may belong to another user, without following that user's links.
//!
//! Every operation is relative to an open descriptor, so the path cannot be swapped meanwhile.

use std::ffi::CString;
use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::fd::{AsRawFd, FromRawFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use logdrive::internals::cli::sys::file::effective_user;

const FLAGS: libc::c_int = libc::O_NOFOLLOW | libc::O_CLOEXEC;

/// An open directory. If this process runs as root, the files and subdirectories that it creates
/// here are given to the directory's owner.
pub(crate) struct Directory(File);

impl Directory {
    /// Opens the directory `path`. Fails if its last component is a symbolic link.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        OpenOptions::new().read(true).custom_flags(FLAGS | libc::O_DIRECTORY).open(path).map(Self)
    }

    pub(crate) fn owner(&self) -> io::Result<u32> {
        Ok(self.0.metadata()?.uid())
    }

    /// Locks the directory until it is dropped. Returns `false` if another process has the lock.
    pub(crate) fn try_lock(&self) -> bool {
        !matches!(self.0.try_lock(), Err(std::fs::TryLockError::WouldBlock))
    }

    /// Opens a subdirectory, which is created with mode 0700 if it is missing.
    pub(crate) fn subdirectory(&self, name: &str) -> io::Result<Self> {
        let name = CString::new(name)?;
        // SAFETY: the descriptor is open and the name ends with a zero.
        let created = check(unsafe { libc::mkdirat(self.0.as_raw_fd(), name.as_ptr(), 0o700) });
        let directory = self.open_at(&name, libc::O_RDONLY | libc::O_DIRECTORY);

        match created {
            Ok(_) => {
                let directory = directory?;
                self.give_to_owner(&directory)?;
                Ok(Self(directory))
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => directory.map(Self),
            Err(error) => Err(error),
        }
    }

    /// Atomically replaces the file `name`, or a link in its place, with a world-readable file.
    pub(crate) fn replace(&self, name: &str, contents: &[u8]) -> io::Result<()> {
        let temporary = format!("{name}.{:016x}", getrandom::u64().map_err(io::Error::other)?);
        let from = CString::new(temporary.as_str())?;
        let to = CString::new(name)?;
        let mut file = self.open_at(&from, libc::O_WRONLY | libc::O_CREAT | libc::O_EXCL)?;

        let mut finish = || {
            file.write_all(contents)?;
            file.set_permissions(Permissions::from_mode(0o644))?;
            self.give_to_owner(&file)?;
            let directory = self.0.as_raw_fd();
            // SAFETY: the descriptor is open and both names end with a zero.
            check(unsafe { libc::renameat(directory, from.as_ptr(), directory, to.as_ptr()) })
        };
        if let Err(error) = finish() {
            let _best_effort = self.remove(&temporary);
            return Err(error);
        }
        Ok(())
    }

    /// Removes a file or a link, if there is one.
    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        let name = CString::new(name)?;
        // SAFETY: the descriptor is open and the name ends with a zero.
        match check(unsafe { libc::unlinkat(self.0.as_raw_fd(), name.as_ptr(), 0) }) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _removed_or_absent => Ok(()),
        }
    }

    fn open_at(&self, name: &CString, flags: libc::c_int) -> io::Result<File> {
        let directory = self.0.as_raw_fd();
        let mode: libc::c_uint = 0o600;
        // SAFETY: the descriptor is open and the name ends with a zero.
        let opened = check(unsafe { libc::openat(directory, name.as_ptr(), flags | FLAGS, mode) })?;
        // SAFETY: the descriptor is new and has no other owner.
        Ok(unsafe { File::from_raw_fd(opened) })
    }

    /// If this process runs as root, makes the directory's owner the owner of `file`. Inside a
    /// container's user namespace, a file owned by the real root would appear to belong to
    /// `nobody`.
    fn give_to_owner(&self, file: &File) -> io::Result<()> {
        let owner = self.0.metadata()?;
        match effective_user() {
            0 if owner.uid() != 0 => fchown(file, Some(owner.uid()), Some(owner.gid())),
            _ => Ok(()),
        }
    }
}

fn check(result: libc::c_int) -> io::Result<libc::c_int> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
