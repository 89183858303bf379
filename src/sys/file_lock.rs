//! An exclusive lock on a file, between threads and between processes.
//!
//! It is a POSIX record lock, because a forked child would keep an `flock` alive after its parent
//! has died. Record locks do not exclude threads, and closing any descriptor of the file releases
//! them, so a process-wide list admits one thread at a time to each file.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use crate::sys::descriptor::Descriptor;
use crate::sys::file_id::FileId;
use crate::sys::lock::whole_file;
use crate::sys::mutex::{Condvar, Mutex};
use crate::sys::per_process::PerProcess;

/// The pause before retrying a lock after `EDEADLK` or `EINTR`. The kernel tracks lock waiters by
/// process rather than by thread, so it can report a deadlock where there is none.
const DEADLOCK_PAUSE: Duration = Duration::from_millis(1);

/// Identifies a lock file by its parent directory and its file name.
type Key = (FileId, OsString);

static ADMITTED: PerProcess<(Mutex<Vec<Key>>, Condvar)> = PerProcess::new();

/// An exclusive lock on a file, which excludes other threads as well as other processes. Dropping
/// it releases the lock.
pub(crate) struct FileLock {
    /// The locked file. Fields are dropped in order, so it is closed before `_admission` lets the
    /// next thread open it. Closing it later would release that thread's lock.
    file: Descriptor<File>,
    _admission: Admission,
}

impl FileLock {
    /// Opens or creates the file at the absolute `path`, and waits for its lock.
    pub(crate) fn acquire(path: &Path) -> io::Result<Self> {
        let dir = FileId::of(&fs::metadata(path.parent().unwrap_or(path))?);
        let admission = Admission::wait((dir, path.file_name().unwrap_or_default().to_owned()));
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).mode(0o660).custom_flags(libc::O_NOFOLLOW);
        loop {
            let file = Descriptor::new(options.open(path)?);
            wait_for_lock(file.get()?)?;
            // If the file was deleted meanwhile, its lock excludes no other process.
            if FileId::at(path) == file.id() {
                return Ok(Self { file, _admission: admission });
            }
        }
    }

    /// Returns the locked file for immediate use.
    pub(crate) fn file(&self) -> io::Result<&File> {
        self.file.get()
    }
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
    fn wait(key: Key) -> Self {
        let (keys, released) = ADMITTED.get_or_init(Default::default);
        released.wait_while(keys.lock(), |keys| keys.contains(&key)).push(key.clone());
        Self(key)
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let (keys, released) = ADMITTED.get_or_init(Default::default);
        keys.lock().retain(|key| *key != self.0);
        released.notify_all();
    }
}
