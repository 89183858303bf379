//! Follows a log file that another program, such as logrotate, has moved away.
//!
//! If the log was just moved away, a write waits up to [`REPLACEMENT_TIMEOUT`] for that program to
//! create the new one.
//!
//! If the log was deleted, a process that has logged closes it within seconds, even if it stays
//! idle.

use std::collections::VecDeque;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::outputs::local::directory;
use crate::primitives::clock;
use crate::primitives::ids::Moment;
use crate::sys::fs::file::check_access;
use crate::sys::fs::file_id::FileId;

/// How long the program that has moved the log gets to create the next one. logrotate reports an
/// error and sets the file aside if we create it first.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_millis(250);
const REPLACEMENT_POLL: Duration = Duration::from_millis(1);
/// How many levels of subdirectories a search enters, and how many entries it examines in all.
const SEARCH_DEPTH_MAX: u32 = 4;
const SEARCH_ENTRIES_MAX: usize = 250_000;

/// Waits until `path` can be opened again, if its directory has just changed.
///
/// The lines must not go to the moved file meanwhile, which may already be being compressed.
pub(super) fn await_replacement(path: &Path) {
    // A new file gets its owner and mode a moment after its name.
    let is_ready = || check_access(path, libc::R_OK | libc::W_OK).is_ok() && path.exists();
    let Ok(changed) = fs::metadata(directory(path)).and_then(|it| it.modified()) else { return };
    let timeout = REPLACEMENT_TIMEOUT.saturating_sub(changed.elapsed().unwrap_or_default());

    let now = || Moment(clock::monotonic_nanos());
    let deadline = now().after(timeout);
    while now() < deadline && !is_ready() {
        std::thread::sleep(REPLACEMENT_POLL);
    }
}

/// Returns the path of the file `id`, which was the log at `path`. It searches the log's directory
/// and `archive` with their subdirectories, and the directories next to the log's.
pub(super) fn find(path: &Path, archive: Option<&Path>, id: FileId) -> Option<PathBuf> {
    let home = directory(path);
    let device = fs::metadata(home).ok()?.dev();
    let mut queue = VecDeque::from([(home.to_owned(), SEARCH_DEPTH_MAX)]);
    queue.extend(archive.map(|dir| (dir.to_owned(), SEARCH_DEPTH_MAX)));
    queue.extend(home.parent().map(|dir| (dir.to_owned(), 1)));

    let mut entries_left = SEARCH_ENTRIES_MAX;
    while let Some((dir, depth)) = queue.pop_front() {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            entries_left = entries_left.checked_sub(1)?;
            let Ok(metadata) = entry.metadata() else { continue };
            if metadata.is_file() && FileId::of(&metadata) == id {
                return Some(entry.path());
            }
            // A file keeps its identity only within its file system.
            if metadata.is_dir() && metadata.dev() == device && depth > 0 {
                queue.push_back((entry.path(), depth - 1));
            }
        }
    }
    None
}
