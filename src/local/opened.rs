//! Remembers which file each log path has led to.
//!
//! A daemon may lose its way to that file, by `chroot` or by dropping its privileges. A forked
//! child then finds its parent's descriptor by the file's identity. The table has no lock, which
//! the child could inherit.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::sys::file_id::FileId;

/// The number of paths that are remembered. Further ones are only opened by name.
const PATHS_MAX: usize = 256;

static ENTRIES: [Entry; PATHS_MAX] = [const { Entry::new() }; _];

/// A torn entry names no existing file, so its words need no order.
struct Entry {
    /// The hash of the path, or 0 in an unused entry.
    path: AtomicU64,
    file: [AtomicU64; 2],
    /// The hash of the identity of the root directory at that time.
    root: AtomicU64,
}

impl Entry {
    const fn new() -> Self {
        let file = [AtomicU64::new(0), AtomicU64::new(0)];
        Self { path: AtomicU64::new(0), file, root: AtomicU64::new(0) }
    }

    fn of(path: &Path) -> Option<&'static Self> {
        let wanted = hash(path);
        // Relaxed: see `Entry`.
        ENTRIES.iter().find(|entry| entry.path.load(Ordering::Relaxed) == wanted)
    }
}

/// Notes that `path` has just been opened, and leads to `file`.
pub(super) fn note(path: &Path, file: FileId) {
    let wanted = hash(path);
    let claim = |entry: &&Entry| {
        // Relaxed, both: see `Entry`.
        let found = entry.path.compare_exchange(0, wanted, Ordering::Relaxed, Ordering::Relaxed);
        found.is_ok() || found == Err(wanted)
    };
    let Some(entry) = ENTRIES.iter().find(claim) else { return };
    for (word, bytes) in entry.file.iter().zip(file.0.as_chunks().0) {
        // Relaxed: see `Entry`.
        word.store(u64::from_ne_bytes(*bytes), Ordering::Relaxed);
    }
    // Relaxed: see `Entry`.
    entry.root.store(root(), Ordering::Relaxed);
}

/// Returns the file that this process or an ancestor has last opened as `path`.
pub(super) fn last_file(path: &Path) -> Option<FileId> {
    let mut file = FileId::default();
    for (word, bytes) in Entry::of(path)?.file.iter().zip(file.0.as_chunks_mut().0) {
        // Relaxed: see `Entry`.
        *bytes = word.load(Ordering::Relaxed).to_ne_bytes();
    }
    Some(file)
}

/// Returns whether `path` does not exist, and the root directory has changed since it was opened.
pub(super) fn is_outside_root(path: &Path) -> bool {
    // Relaxed: see `Entry`.
    let has_other_root = |entry: &Entry| entry.root.load(Ordering::Relaxed) != root();
    FileId::at(path).is_none() && Entry::of(path).is_some_and(has_other_root)
}

fn root() -> u64 {
    hash(FileId::at(Path::new("/")))
}

/// The result is never 0.
fn hash(value: impl std::hash::Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value) | 1
}
