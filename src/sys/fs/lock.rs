//! Ownership of a slot, as a POSIX record lock that ends with its process.
//!
//! The kernel releases *all* of a process's record locks on a file when *any* descriptor of that
//! file is closed. A process-wide list therefore ensures that each lock file is open at most once.
//! A forked child does not inherit the lock, and cannot release it by closing its copy of the
//! descriptor. With `flock` or OFD locks, the child would keep the lock alive.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;
use std::{fs, io};

use crate::sys::fs::descriptor::Descriptor;
use crate::sys::fs::file::{check_own_file, open_private};
use crate::sys::fs::file_id::FileId;
use crate::sys::fs::reopen;
use crate::sys::process::per_process::PerProcess;
use crate::sys::sync::mutex::Mutex;

/// The name of the lock file in a slot's directory.
pub(crate) const LOCK_FILE: &str = "lock";

/// Device and inode of a slot's directory.
type DirectoryId = (u64, u64);

/// A slot lock that this process holds. The directory's path and identity serve to find the lock
/// file again, even after a rename, if the application closes its descriptor.
struct Held {
    dir: PathBuf,
    dir_id: FileId,
    file: Descriptor<File>,
}

/// The slot locks that this process holds. A forked child starts with an empty map, because it
/// inherits no `fcntl` locks, and another thread may have held the parent's mutex during the fork.
static HELD: PerProcess<Mutex<BTreeMap<DirectoryId, Held>>> = PerProcess::new();

/// The ownership of one slot directory, held until dropped or until the process ends.
#[derive(Debug)]
pub struct SlotLock {
    directory: DirectoryId,
}

impl SlotLock {
    /// Takes the lock of the existing directory `dir`, creating the lock file where missing.
    ///
    /// Returns `None` if a live process, including this one, holds it, or if its last owner has
    /// removed the directory meanwhile. Never waits for the lock.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the lock file is not a regular file of this user, or any I/O error.
    pub fn acquire(dir: &Path) -> io::Result<Option<SlotLock>> {
        let metadata = fs::metadata(dir)?;
        let directory = (metadata.dev(), metadata.ino());

        let mut held = held();
        if held.contains_key(&directory) {
            return Ok(None);
        }

        let Some(file) = lock_file(dir, OpenOptions::new().create(true))? else { return Ok(None) };
        held.insert(directory, Held { dir: dir.to_owned(), dir_id: FileId::of(&metadata), file });
        Ok(Some(SlotLock { directory }))
    }

    /// Returns whether this process holds the lock of `dir`.
    pub(crate) fn is_ours(dir: &Path) -> bool {
        directory_id(dir).is_ok_and(|directory| held().contains_key(&directory))
    }

    /// Returns whether a live process, including this one, holds the lock of `dir`, without taking
    /// it. A missing lock file counts as unlocked.
    pub fn probe(dir: &Path) -> io::Result<bool> {
        let directory = directory_id(dir)?;
        // The mutex is held until the file is closed, or closing it could release a lock that
        // another thread has just taken.
        let held = held();
        if held.contains_key(&directory) {
            return Ok(true);
        }

        match open_private(&dir.join(LOCK_FILE), OpenOptions::new().read(true)) {
            Ok(file) => is_locked_by_another(&file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}

impl Drop for SlotLock {
    fn drop(&mut self) {
        let mut held = held();
        // Closed under the mutex, or it could release a lock that another thread has just taken.
        drop(held.remove(&self.directory));
    }
}

/// Takes any slot lock again that was lost because the application closed its file descriptor.
pub(crate) fn restore() {
    for lock in held().values_mut().filter(|lock| lock.file.is_lost()) {
        let dir = reopen::find(&lock.dir, lock.dir_id);
        // The next call tries again after a failure.
        if let Ok(Some(file)) = dir.and_then(|dir| lock_file(&dir, &mut OpenOptions::new())) {
            lock.file = file;
        }
    }
}

/// Opens and locks the lock file of `dir`. `None` if another process holds it or has removed it.
fn lock_file(dir: &Path, options: &mut OpenOptions) -> io::Result<Option<Descriptor<File>>> {
    let path = dir.join(LOCK_FILE);
    let descriptor = Descriptor::new(open_private(&path, options.read(true).write(true))?);
    let metadata = descriptor.metadata()?;
    check_own_file(&metadata, &path)?;

    let is_locked = try_lock(descriptor.as_last_checked()?)?;
    Ok((is_locked && is_still_at(&metadata, &path)?).then_some(descriptor))
}

/// Returns the locks that this process holds. The mutex also serialises opening lock files.
fn held() -> MutexGuard<'static, BTreeMap<DirectoryId, Held>> {
    HELD.get_or_init(Mutex::default).lock()
}

fn directory_id(dir: &Path) -> io::Result<DirectoryId> {
    let metadata = fs::metadata(dir)?;
    Ok((metadata.dev(), metadata.ino()))
}

/// Whether `path` still names the locked file. The slot's previous owner may have removed the
/// file after we opened it and before we locked it, and a lock on a removed file protects nothing.
fn is_still_at(ours: &fs::Metadata, path: &Path) -> io::Result<bool> {
    match fs::symlink_metadata(path) {
        Ok(there) => Ok((there.dev(), there.ino()) == (ours.dev(), ours.ino())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the `fcntl` request for an exclusive lock on a whole file.
pub(in crate::sys) fn whole_file() -> libc::flock {
    libc::flock {
        l_type: libc::F_WRLCK as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    }
}

fn try_lock(file: &File) -> io::Result<bool> {
    let request = whole_file();
    // SAFETY: the descriptor is open and `request` is a valid flock structure that is only read.
    if unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETLK, &raw const request) } == 0 {
        return Ok(true);
    }

    let error = io::Error::last_os_error();
    match error.raw_os_error() {
        Some(libc::EACCES | libc::EAGAIN) => Ok(false),
        _ => Err(error),
    }
}

fn is_locked_by_another(file: &File) -> io::Result<bool> {
    let mut answer = whole_file();
    // SAFETY: the descriptor is open and `answer` is a valid flock structure, ours alone.
    if unsafe { libc::fcntl(file.as_raw_fd(), libc::F_GETLK, &raw mut answer) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(answer.l_type != libc::F_UNLCK as libc::c_short)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::env;
    use std::io::{Read, Write};
    use std::process::{Command, Stdio};

    const CHILD_DIR: &str = "LOGDRIVE_TEST_LOCK_DIR";

    #[test]
    fn a_process_cannot_lock_twice_and_probing_keeps_its_lock() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!SlotLock::probe(dir.path()).unwrap(), "no lock file yet");
        let lock = SlotLock::acquire(dir.path()).unwrap().unwrap();
        assert!(SlotLock::acquire(dir.path()).unwrap().is_none());
        assert!(SlotLock::probe(dir.path()).unwrap());
        assert!(!child_can_lock(dir.path()), "the kernel still holds it after probe and acquire");
        drop(lock);
        assert!(!SlotLock::probe(dir.path()).unwrap());
        assert!(child_can_lock(dir.path()));
        assert!(SlotLock::acquire(dir.path()).unwrap().is_some());
    }

    #[test]
    fn a_lock_that_the_host_has_closed_is_restored_after_a_rename() {
        let root = tempfile::tempdir().unwrap();
        let [fresh, dir] = ["fresh", "slot"].map(|name| root.path().join(name));
        fs::create_dir(&fresh).unwrap();
        let lock = SlotLock::acquire(&fresh).unwrap().unwrap();
        fs::rename(&fresh, &dir).unwrap();
        // Keeps the senders of parallel tests from restoring it yet.
        let list = held();
        let _hosts =
            crate::sys::fs::descriptor::tests::take_over(list[&lock.directory].file.number());
        assert!(child_can_lock(&dir));
        drop(list);
        restore();
        assert!(!child_can_lock(&dir));
        drop(lock);
        assert!(child_can_lock(&dir));
    }

    #[test]
    fn the_lock_is_released_when_its_process_dies() {
        let dir = tempfile::tempdir().unwrap();
        let mut child = child(dir.path()).stdin(Stdio::piped()).spawn().unwrap();
        wait_for_line(&mut child, b"yes");
        assert!(SlotLock::probe(dir.path()).unwrap());
        assert!(SlotLock::acquire(dir.path()).unwrap().is_none());
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(!SlotLock::probe(dir.path()).unwrap());
        assert!(SlotLock::acquire(dir.path()).unwrap().is_some());
    }

    #[test]
    fn a_link_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let elsewhere = dir.path().join("elsewhere");
        fs::write(&elsewhere, b"").unwrap();
        std::os::unix::fs::symlink(&elsewhere, dir.path().join(LOCK_FILE)).unwrap();
        assert!(SlotLock::acquire(dir.path()).is_err());
    }

    /// Runs only as a child process of the tests above. Takes the lock, reports the result, and
    /// waits for its standard input to close.
    #[test]
    fn child_process() {
        let Some(dir) = env::var_os(CHILD_DIR) else { return };
        let lock = SlotLock::acquire(Path::new(&dir)).unwrap();
        let answer: &[u8] = if lock.is_some() { b"<yes>" } else { b"<no>" };
        io::stderr().write_all(answer).unwrap();
        let mut rest = Vec::new();
        io::stdin().read_to_end(&mut rest).unwrap();
    }

    fn child(dir: &Path) -> Command {
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .args(["--exact", "sys::fs::lock::tests::child_process", "--nocapture"])
            .env(CHILD_DIR, dir)
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        command
    }

    fn child_can_lock(dir: &Path) -> bool {
        let output = child(dir).stdin(Stdio::null()).output().unwrap();
        assert!(output.status.success());
        String::from_utf8_lossy(&output.stderr).contains("<yes>")
    }

    fn wait_for_line(child: &mut std::process::Child, expected: &[u8]) {
        let mut seen = Vec::new();
        let mut byte = [0];
        let stderr = child.stderr.as_mut().unwrap();
        while !seen.ends_with(b">") {
            assert_eq!(stderr.read(&mut byte).unwrap(), 1, "{}", String::from_utf8_lossy(&seen));
            seen.push(byte[0]);
        }
        assert!(seen.windows(expected.len()).any(|window| window == expected));
    }
}
