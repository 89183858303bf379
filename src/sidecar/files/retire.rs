//! Releases what finished generations hold: descriptors, disk space and checkpoints.

use std::collections::{BTreeSet, HashMap};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use crate::sidecar::files::checkpoint::{Stamp, State};
use crate::sidecar::files::handles::Handles;
use crate::sidecar::files::reader::ROTATED_QUIET;
use crate::sidecar::files::table::{Generation, Table};
use crate::sidecar::files::{Now, SECOND};
use crate::sys::file_id::FileId;

/// A deleted file stays open for this long after its last write, since its writer may go on.
const DELETED_QUIET: Duration = Duration::from_secs(30);
/// How long the fingerprint of a deleted file is kept, and how many are kept.
const RETENTION: u64 = 30 * 86_400 * SECOND;
const RETAINED_MAX: usize = 10_000;
/// A small limit, because each new archive is compared with all fingerprints of its path.
const RETAINED_PER_PATH_MAX: usize = 16;

/// Deleted files that are still open.
#[derive(Debug, Default)]
pub(crate) struct Deleted {
    pub(crate) bytes: u64,
    /// Whether one was closed before it was fully read, so that a scan must look for its archive.
    pub(crate) has_abandoned: bool,
}

/// Marks quiet rotated files as drained, and closes deleted ones when they are read or exceed
/// `deleted_bytes_max`. The oldest are given up first.
pub(crate) fn rotated_files(table: &mut Table, handles: &mut Handles, now: Now) -> Deleted {
    let rotated = table
        .iter()
        .rev()
        .filter(|known| known.is_rotated && known.is_followed() && known.location.is_some());
    // A drained file needs no attention until a scan fails to find it.
    let rotated = rotated.filter(|known| known.saved.state == State::Active || known.is_deleted);
    let rotated: Vec<Generation> = rotated.cloned().collect();
    let (mut deleted, mut by_glob) = (Deleted::default(), HashMap::<&str, u64>::new());
    for known in &rotated {
        let (number, id, Some(rule)) = (known.saved.number, known.saved.id, &known.rule) else {
            continue;
        };
        let metadata = handles.get(id).and_then(|file| file.metadata().ok());
        let is_unchanged =
            metadata.as_ref().is_none_or(|metadata| Stamp::of(metadata) == known.saved.stamp);
        let (is_read, quiet) =
            (is_unchanged && known.unread_bytes() == 0, now.moment.since(known.changed_at));
        if is_read && quiet >= ROTATED_QUIET {
            table.update(number, |known| known.saved.state = State::Drained);
        }
        let Some(metadata) = metadata.filter(|metadata| metadata.nlink() == 0) else { continue };
        let held = by_glob.entry(rule.pattern.as_str()).or_default();
        *held += metadata.len();
        if rule.deleted_bytes_max.is_none_or(|max| *held <= max)
            && !(is_read && quiet >= DELETED_QUIET)
        {
            deleted.bytes += metadata.len();
            continue;
        }
        handles.close(id);
        deleted.has_abandoned |= !is_read;
        table.update(number, |known| {
            (known.location, known.saved.id) = (None, FileId::default());
            if is_read {
                known.complete(now.wall);
            }
        });
    }
    deleted
}

/// Closes the longest-idle files while descriptors are scarce.
pub(crate) fn idle_files(table: &Table, handles: &mut Handles) {
    if !handles.is_scarce() {
        return;
    }
    let idle = table.iter().filter(|known| {
        let is_fully_on_disk = !known.is_rotated || known.saved.state == State::Drained;
        is_fully_on_disk && known.unread_bytes() == 0 && handles.get(known.saved.id).is_some()
    });
    let mut idle: BTreeSet<_> =
        idle.map(|known| (known.saved.stamp.modified, known.saved.id)).collect();
    while handles.is_scarce()
        && let Some((_, id)) = idle.pop_first()
    {
        handles.close(id);
    }
}

/// Forgets the fingerprints of files that have long been gone.
pub(crate) fn fingerprints(table: &mut Table, now: Now) {
    let gone = table
        .iter()
        .filter(|known| known.location.is_none() && !known.is_followed() && known.is_committed());
    let since = |known: &Generation| known.saved.since.max(known.saved.stamp.modified);
    let mut gone: Vec<&Generation> = gone.collect();
    // The checkpoints of globs that were removed from the configuration go last.
    gone.sort_unstable_by_key(|known| (known.rule.is_none(), since(known)));
    let (mut by_path, mut expired) = (HashMap::<&Path, usize>::new(), Vec::new());
    for (index, known) in gone.into_iter().rev().enumerate() {
        let count = by_path.entry(&known.saved.path).or_default();
        *count += 1;
        let is_surplus = *count > RETAINED_PER_PATH_MAX
            && known.rule.is_some()
            && since(known) < table.last_scan();
        if is_surplus || index >= RETAINED_MAX || now.wall.saturating_sub(since(known)) >= RETENTION
        {
            expired.push(known.saved.number);
        }
    }
    for number in expired {
        table.remove(number);
    }
}
