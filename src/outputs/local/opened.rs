//! Remembers which file each log path has led to, and passes that file on to forked children.
//!
//! A daemon may lose its way to the file, by `chroot` or by dropping its privileges. Yet a child
//! must not keep its parent's descriptor: without a thread, it could never close a deleted log. It
//! gets a [`SharedFile`] instead, which follows each rotation by any of those processes.

use std::fs::File;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::sys::errno;
use crate::sys::fs::file_id::FileId;
use crate::sys::fs::shared_file::SharedFile;
use crate::sys::fs::{close_on_fork, descriptor};
use crate::sys::memory::sanitizers;
use crate::sys::process::fork;
use crate::sys::process::per_process::PerProcess;
use crate::sys::sync::mutex::Mutex;
use crate::sys::thread::cancel;

/// The number of paths that are remembered. Further ones are only opened by name.
const PATHS_MAX: usize = 256;

/// The table is outside the lock, so that a child can read it whenever it was forked.
static ENTRIES: [Entry; PATHS_MAX] = [const { Entry::new() }; _];
/// Excludes other threads from changing the entries and from using their shared files.
static LOCK: PerProcess<Mutex<()>> = PerProcess::new();
/// This is not a `Once`, because a child that was forked during registration would block on it.
static HAS_HANDLER: AtomicBool = AtomicBool::new(false);

/// A torn entry names no existing file, so its words need no order.
struct Entry {
    /// The hash of the path, or 0 in an unused entry.
    path: AtomicU64,
    file: [AtomicU64; 2],
    /// The hash of the identity of the root directory at that time.
    root: AtomicU64,
    /// The number of references, including those of ancestors.
    ref_count: AtomicU64,
    shared: SharedFile,
}

impl Entry {
    const fn new() -> Self {
        Self {
            path: AtomicU64::new(0),
            file: [AtomicU64::new(0), AtomicU64::new(0)],
            root: AtomicU64::new(0),
            ref_count: AtomicU64::new(0),
            shared: SharedFile::new(),
        }
    }

    fn of(path: &Path) -> Option<&'static Self> {
        Self::with_hash(hash(path))
    }

    fn with_hash(wanted: u64) -> Option<&'static Self> {
        // Relaxed: see `Entry`.
        ENTRIES.iter().find(|entry| entry.path.load(Ordering::Relaxed) == wanted)
    }

    fn file(&self) -> FileId {
        let mut file = FileId::default();
        for (word, bytes) in self.file.iter().zip(file.0.as_chunks_mut().0) {
            // Relaxed: see `Entry`.
            *bytes = word.load(Ordering::Relaxed).to_ne_bytes();
        }
        file
    }

    /// Returns whether a child would have no way to a file that is in use.
    fn needs_sharing(&self) -> bool {
        // Relaxed: guarded by `LOCK`.
        self.ref_count.load(Ordering::Relaxed) > 0 && !self.shared.is_open()
    }

    fn new_ref(&'static self) -> FileRef {
        // Relaxed: guarded by `LOCK`.
        self.ref_count.fetch_add(1, Ordering::Relaxed);
        FileRef(self)
    }
}

/// Shows that this process uses the file of a path. The last reference closes the shared file.
pub(super) struct FileRef(&'static Entry);

impl FileRef {
    /// Shares `file` without waiting for a fork. Returns whether that has worked.
    pub(super) fn share(&self, file: &File, id: FileId) -> bool {
        let _locked = lock();
        self.0.shared.is_open() || self.0.shared.open(file.as_fd(), id).is_ok()
    }

    /// Stops sharing the file `id`, which was deleted.
    pub(super) fn withdraw(&self, id: FileId) {
        let _locked = lock();
        self.0.shared.remove(id);
    }
}

impl Drop for FileRef {
    fn drop(&mut self) {
        let _locked = lock();
        // Relaxed: guarded by `LOCK`.
        if self.0.ref_count.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.shared.close();
        }
    }
}

/// Notes that `path` has just been opened as `file`, whose identity is `id`. Returns `None` if the
/// table is full.
pub(super) fn note(path: &Path, file: &File, id: FileId) -> Option<FileRef> {
    // Relaxed: only elects one thread.
    if !HAS_HANDLER.swap(true, Ordering::Relaxed) {
        fork::call_before_each(before_fork);
    }

    let root = root();
    let _locked = lock();
    let entry = Entry::of(path).or_else(|| Entry::with_hash(0))?;

    // Relaxed, both: see `Entry`.
    entry.path.store(hash(path), Ordering::Relaxed);
    entry.root.store(root, Ordering::Relaxed);
    for (word, bytes) in entry.file.iter().zip(id.0.as_chunks().0) {
        // Relaxed: see `Entry`.
        word.store(u64::from_ne_bytes(*bytes), Ordering::Relaxed);
    }

    entry.shared.replace(file.as_fd(), id);
    Some(entry.new_ref())
}

/// Returns a new descriptor of the file that this process or a relative has last opened as `path`.
pub(super) fn inherit(path: &Path) -> Option<(File, Option<FileRef>)> {
    let current = FileId::at(path);
    let entry = Entry::of(path);
    let _locked = lock();
    let shared = entry.and_then(|entry| entry.shared.get());
    // The file is not shared before the first fork, nor by one that runs no handlers.
    let mut known = current.into_iter().chain(entry.map(Entry::file));
    let file = shared.or_else(|| known.find_map(descriptor::duplicate_appending))?;
    Some((file, entry.map(Entry::new_ref)))
}

/// Returns a new descriptor of the file that a relative has opened as `path`, unless that is
/// `known`.
pub(super) fn replacement(path: &Path, known: Option<FileId>) -> Option<(File, FileRef)> {
    let entry = Entry::of(path)?;
    let _locked = lock();
    if entry.shared.id() == known {
        return None;
    }
    Some((entry.shared.get()?, entry.new_ref()))
}

/// Returns whether `path` does not exist, and the root directory has changed since it was opened.
pub(super) fn is_outside_root(path: &Path) -> bool {
    // Relaxed: see `Entry`.
    let has_other_root = |entry: &Entry| entry.root.load(Ordering::Relaxed) != root();
    FileId::at(path).is_none() && Entry::of(path).is_some_and(has_other_root)
}

/// Shares the open log files. A child keeps the descriptor of one that cannot be shared.
extern "C" fn before_fork() {
    let _errno = errno::save();
    let _held = cancel::hold_off();
    let _exempt = sanitizers::exempt();
    let _locked = lock();
    if ENTRIES.iter().any(Entry::needs_sharing) {
        close_on_fork::retain(share);
    }
}

/// Shares `file` for each path that leads to it. Returns false if that fails.
fn share(file: BorrowedFd<'_>, id: FileId) -> bool {
    for entry in ENTRIES.iter().filter(|entry| entry.file() == id) {
        if entry.needs_sharing() && entry.shared.open(file, id).is_err() {
            return false;
        }
    }
    true
}

fn lock() -> MutexGuard<'static, ()> {
    LOCK.get_or_init(Mutex::default).lock()
}

fn root() -> u64 {
    hash(FileId::at(Path::new("/")))
}

/// The result is never 0.
fn hash(value: impl std::hash::Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value) | 1
}
