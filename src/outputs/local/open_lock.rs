//! `rotate.on_open`: only a client that finds a log file unused rotates it.
//!
//! Each client holds a shared `flock` on the empty file `.open-NAME` beside the log. Forked
//! children inherit it, and the kernel releases it after a crash. The workers of a service
//! therefore rotate once, however they are started. The file stays, since a process cannot tell
//! whether its relatives still hold the lock.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use crate::outputs::local::file::{LogFile, follow_links};
use crate::outputs::local::target::is_special;
use crate::outputs::local::warnings::FileWarnings;
use crate::outputs::local::{Companion, Deadline, FileOptions, create_directory_of, failed};
use crate::sys::fs::descriptor::Descriptor;

/// How long opening waits for other clients' rotations and writes.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps clients that open a log file later from rotating it.
pub(crate) struct OpenLock {
    _file: Descriptor<File>,
}

impl OpenLock {
    /// Takes the lock of the log at `path`, and rotates the log if nobody else holds that lock.
    /// Returns `None` for a device or FIFO.
    pub(crate) fn take(path: &Path, options: FileOptions) -> io::Result<Option<Self>> {
        if is_special(path) {
            return Ok(None);
        }

        let lock_path = Companion::OpenLock.path(&follow_links(path));
        create_directory_of(&lock_path)?;
        let file = open(&lock_path).map_err(|error| failed("open", &lock_path, &error))?;

        let deadline = Deadline::after(LOCK_TIMEOUT);
        match file.try_lock() {
            Ok(()) => LogFile::new(options, FileWarnings::default()).rotate_now(path, deadline)?,
            Err(TryLockError::WouldBlock) => {}
            Err(TryLockError::Error(error)) => return Err(failed("lock", &lock_path, &error)),
        }

        // Another client may get the exclusive lock during the conversion, and finds the log empty.
        match deadline.retry(|| file.try_lock_shared().ok()) {
            Some(()) => Ok(Some(Self { _file: Descriptor::new(file) })),
            None => Err(failed("lock", &lock_path, &io::ErrorKind::TimedOut.into())),
        }
    }
}

/// Another user's file is opened for reading, which suffices for a lock except on NFS.
fn open(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    let writable = options.clone().write(true).create(true).open(path);
    writable.or_else(|error| options.open(path).map_err(|_| error))
}
