//! An exclusive lock on a file, between threads and between processes.
//!
//! It is a POSIX record lock, because a forked child would keep an `flock` alive after its parent
//! has died. Record locks do not exclude threads, and closing any descriptor of the file releases
//! them, so a process-wide list admits one thread at a time to open, lock or close each file.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::sys::fs::descriptor::Descriptor;
use crate::sys::fs::file_id::FileId;
use crate::sys::fs::lock::whole_file;
use crate::sys::process::per_process::PerProcess;
use crate::sys::sync::mutex::{Condvar, Mutex};

/// The pause before retrying a lock after `EDEADLK` or `EINTR`. The kernel tracks lock waiters by
/// process rather than by thread, so it can report a deadlock where there is none.
const DEADLOCK_PAUSE: Duration = Duration::from_millis(1);

/// Identifies a lock file by its parent directory and its file name.
type Key = (FileId, OsString);

static ADMITTED: PerProcess<(Mutex<Admitted>, Condvar)> = PerProcess::new();

#[derive(Default)]
struct Admitted {
    keys: Vec<Key>,
    /// The number of threads that wait. Notifying none would still cost a system call.
    waiters: usize,
}

/// An open file whose lock excludes other threads as well as other processes.
///
/// It stays open between uses, so that it still works after the process has lost the permission or
/// the descriptors to open it.
pub(crate) struct LockFile {
    path: PathBuf,
    key: Key,
    /// The file. Fields are dropped in order, so it is closed before `admission` lets the next
    /// thread lock it. Closing it later would release that thread's lock.
    file: Descriptor<File>,
    /// Set while this thread holds the lock.
    admission: Option<Admission>,
}

impl LockFile {
    /// Opens or creates the file at the absolute `path`.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let key = key_of(path)?;
        let _admission = Admission::wait(&key);
        Ok(Self { path: path.to_owned(), key, file: open_file(path)?, admission: None })
    }

    /// Like [`LockFile::open`], but returns `None` instead of waiting for another thread.
    pub(crate) fn try_open(path: &Path) -> Option<Self> {
        let key = key_of(path).ok()?;
        let _admission = Admission::try_take(&key)?;
        Some(Self { path: path.to_owned(), key, file: open_file(path).ok()?, admission: None })
    }

    /// Opens the path again, unless that fails or another thread uses the file. Returns whether it
    /// has done so. The lock must not be held.
    pub(crate) fn try_reopen(&mut self) -> bool {
        let is_same_place = key_of(&self.path).is_ok_and(|key| key == self.key);
        let Some(_admission) = Admission::try_take(&self.key) else { return false };
        if !is_same_place {
            return false;
        }

        let Ok(file) = open_file(&self.path) else { return false };
        self.file = file;
        true
    }

    /// Waits for the lock. If the path leads to another file by now, this locks that one instead,
    /// provided that it can be opened.
    pub(crate) fn lock(&mut self) -> io::Result<()> {
        loop {
            let locked = self.lock_open_file();
            // The lock of a deleted file excludes no process that has opened the path since.
            if locked.is_ok() && FileId::at(&self.path) == self.file.id() {
                return Ok(());
            }

            self.unlock();
            match Self::open(&self.path) {
                Ok(reopened) if locked.is_ok() || self.file.is_lost() => *self = reopened,
                Ok(_same_failure) => return locked,
                Err(_cannot_reopen) => return self.lock_open_file(),
            }
        }
    }

    /// Takes the lock if it is free, on the terms of [`Descriptor::as_last_checked`].
    pub(crate) fn try_lock(&mut self) -> bool {
        let Some(admission) = Admission::try_take(&self.key) else { return false };
        let is_locked = self.set_lock(&whole_file());
        if is_locked {
            self.admission = Some(admission);
        }
        is_locked
    }

    /// Returns whether the file is still open and not deleted.
    pub(crate) fn exists(&self) -> bool {
        self.file.metadata().is_ok_and(|metadata| metadata.nlink() > 0)
    }

    /// Deletes the file, which must be locked. Those who wait for its lock then create another.
    pub(crate) fn remove(self) -> io::Result<()> {
        if FileId::at(&self.path) != self.file.id() {
            return Ok(());
        }
        fs::remove_file(&self.path)
    }

    /// Releases the lock, if it is held.
    pub(crate) fn unlock(&mut self) {
        if self.admission.is_some() && self.file.is_lost() {
            self.admission = None;
        }
        self.unlock_as_last_checked();
    }

    /// Like [`LockFile::unlock`], on the terms of [`Descriptor::as_last_checked`].
    pub(crate) fn unlock_as_last_checked(&mut self) {
        let Some(_admission) = self.admission.take() else { return };
        self.set_lock(&libc::flock { l_type: libc::F_UNLCK as libc::c_short, ..whole_file() });
    }

    fn set_lock(&self, request: &libc::flock) -> bool {
        let Ok(file) = self.file.as_last_checked() else { return false };
        // SAFETY: the descriptor is open, and `request` is a valid structure that is only read.
        unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETLK, std::ptr::from_ref(request)) == 0 }
    }

    /// Returns the file on the terms of [`Descriptor::as_last_checked`]. Locking is a check.
    pub(crate) fn file_as_last_checked(&self) -> io::Result<&File> {
        self.file.as_last_checked()
    }

    /// Returns the file for immediate use.
    pub(crate) fn file(&self) -> io::Result<&File> {
        self.file.get()
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    fn lock_open_file(&mut self) -> io::Result<()> {
        self.unlock();
        let admission = Admission::wait(&self.key);
        wait_for_lock(self.file.get()?)?;
        self.admission = Some(admission);

        // The wait may have been long.
        self.file.get()?;
        Ok(())
    }
}

impl Drop for LockFile {
    fn drop(&mut self) {
        if self.admission.is_none() {
            self.admission = Some(Admission::wait(&self.key));
        }
    }
}

fn key_of(path: &Path) -> io::Result<Key> {
    let dir = FileId::of(&fs::metadata(path.parent().unwrap_or(path))?);
    Ok((dir, path.file_name().unwrap_or_default().to_owned()))
}

fn open_file(path: &Path) -> io::Result<Descriptor<File>> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).mode(0o660).custom_flags(libc::O_NOFOLLOW);
    let mut file = Descriptor::new(options.open(path)?);
    file.close_on_fork();
    Ok(file)
}

fn wait_for_lock(file: &File) -> io::Result<()> {
    let request = whole_file();
    // SAFETY: the descriptor is open and `request` is a valid flock structure that is only read.
    while unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETLKW, &raw const request) } != 0 {
        let error = io::Error::last_os_error();
        match error.raw_os_error() {
            Some(libc::EDEADLK | libc::EINTR) => std::thread::sleep(DEADLOCK_PAUSE),
            _ => return Err(error),
        }
    }
    Ok(())
}

struct Admission(Key);

impl Admission {
    fn wait(key: &Key) -> Self {
        let (admitted, released) = ADMITTED.get_or_init(Default::default);
        let mut admitted = admitted.lock();
        admitted.waiters += 1;
        admitted = released.wait_while(admitted, |it| it.keys.contains(key));
        admitted.waiters -= 1;
        admitted.keys.push(key.clone());
        Self(key.clone())
    }

    fn try_take(key: &Key) -> Option<Self> {
        let mut admitted = ADMITTED.get_or_init(Default::default).0.lock();
        if admitted.keys.contains(key) {
            return None;
        }
        admitted.keys.push(key.clone());
        Some(Self(key.clone()))
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let (admitted, released) = ADMITTED.get_or_init(Default::default);
        let mut admitted = admitted.lock();
        admitted.keys.retain(|key| *key != self.0);
        if admitted.waiters > 0 {
            released.notify_all();
        }
    }
}
