//! Releases what finished generations hold: descriptors, disk space and checkpoints.

use std::collections::{BTreeSet, HashMap};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use logdrive::internals::cli::sys::FileId;

use crate::sidecar::files::checkpoint::{Checkpoint, Stamp, State};
use crate::sidecar::files::handles::Handles;
use crate::sidecar::files::reader::ROTATED_QUIET;
use crate::sidecar::files::table::{Generation, Table};
use crate::sidecar::files::{Now, SECOND, pod};

/// A deleted file is kept open until it has not changed for this long, because a process that still
/// has it open may write more.
const DELETED_QUIET: Duration = Duration::from_secs(30);
/// How long the fingerprint of a deleted file is kept, and how many are kept.
const RETENTION: u64 = 30 * 86_400 * SECOND;
const RETAINED_MAX: usize = 10_000;
/// The maximum number of checkpoints of vanished files that are kept for one log path. It is small
/// because each new archive is compared with all of them.
const RETAINED_PER_PATH_MAX: usize = 16;

/// Deleted files that are still open.
#[derive(Debug, Default)]
pub(crate) struct Deleted {
    pub(crate) bytes: u64,
    /// Whether a deleted file was closed before it was fully read. A directory scan must then look
    /// for a compressed copy with the rest.
    pub(crate) has_abandoned: bool,
}

/// Marks rotated files as `Drained` once they are fully read, and are quiet or deleted.
///
/// Also closes deleted files, to free their disk space: those that are read and idle, and those
/// that exceed `deleted_bytes_max`. That room goes to the unread ones, newest first.
pub(crate) fn rotated_files(table: &mut Table, handles: &mut Handles, now: Now) -> Deleted {
    let rotated = table
        .iter()
        .rev()
        .filter(|known| known.is_rotated && known.is_followed() && known.location.is_some());
    // A drained file needs no attention until a scan fails to find it.
    let rotated = rotated.filter(|known| known.saved.state == State::Active || known.is_deleted);
    let mut rotated: Vec<Generation> = rotated.cloned().collect();
    rotated.sort_by_key(|known| known.unread_bytes() == 0);

    let limits = limits(&rotated, handles);
    let mut deleted = Deleted::default();
    let mut by_glob = HashMap::<&str, u64>::new();
    for known in &rotated {
        let Some(rule) = &known.rule else { continue };
        let Checkpoint { number, id, .. } = known.saved;
        let metadata = handles.get(id).and_then(|file| file.metadata().ok());
        let is_unchanged =
            metadata.as_ref().is_none_or(|metadata| Stamp::of(metadata) == known.saved.stamp);
        let is_read = is_unchanged && known.unread_bytes() == 0;
        let quiet = now.moment.since(known.changed_at);
        let has_ended = metadata.as_ref().is_some_and(|it| ended_by_deletion(known, it));
        if is_read && (has_ended || quiet >= ROTATED_QUIET) {
            table.update(number, |known| known.saved.state = State::Drained);
        }

        let Some(metadata) = metadata.filter(|metadata| metadata.nlink() == 0) else { continue };
        let held = by_glob.entry(rule.pattern.as_str()).or_default();
        let limit = limits.get(rule.pattern.as_str());
        let is_within_limit = limit.is_none_or(|max| *held + metadata.len() <= *max);
        let is_finished = is_read && quiet >= DELETED_QUIET;
        if is_within_limit && !is_finished {
            *held += metadata.len();
            deleted.bytes += metadata.len();
            continue;
        }

        handles.close(id);
        deleted.has_abandoned |= !is_read;
        table.update(number, |known| {
            known.location = None;
            known.is_given_up = !is_read;
            known.saved.id = FileId::default();
            if is_read {
                known.complete(now.wall);
            }
        });
    }
    deleted
}

/// Returns the present limit of each glob that has `deleted_bytes_max` and a deleted file.
fn limits<'a>(rotated: &'a [Generation], handles: &Handles) -> HashMap<&'a str, u64> {
    let mut by_glob = HashMap::new();
    for known in rotated {
        let Some(rule) = &known.rule else { continue };
        let Some(limit) = rule.deleted_bytes_max else { continue };
        let Some(file) = handles.get(known.saved.id) else { continue };
        let Some(metadata) = file.metadata().ok().filter(|it| it.nlink() == 0) else { continue };

        let (_, _, held) = by_glob.entry(rule.pattern.as_str()).or_insert((limit, file, 0));
        *held += metadata.len();
    }

    by_glob.into_iter().map(|(glob, (limit, file, held))| (glob, limit.bytes(file, held))).collect()
}

/// Returns whether the file is deleted, with no sign of a writer. A container's log is deleted only
/// after its writer has closed it.
fn ended_by_deletion(known: &Generation, metadata: &Metadata) -> bool {
    // A deletion sets only the change time, and a write sets both.
    let changed = (metadata.ctime(), metadata.ctime_nsec());
    let modified = (metadata.mtime(), metadata.mtime_nsec());
    metadata.nlink() == 0 && (changed > modified || pod::is_container_path(&known.saved.path))
}

/// Closes the longest-idle files while descriptors are scarce.
pub(crate) fn idle_files(table: &Table, handles: &mut Handles) {
    if !handles.is_scarce() {
        return;
    }

    let idle = table.iter().filter(|known| {
        let may_close = !known.is_rotated || known.saved.state == State::Drained;
        may_close && known.unread_bytes() == 0 && handles.get(known.saved.id).is_some()
    });
    let mut idle: BTreeSet<_> =
        idle.map(|known| (known.saved.stamp.modified, known.saved.id)).collect();

    while handles.is_scarce()
        && let Some((_, id)) = idle.pop_first()
    {
        handles.close(id);
    }
}

/// Removes the checkpoints of files that no longer exist, once they are older than `RETENTION` or
/// too many are kept.
pub(crate) fn fingerprints(table: &mut Table, now: Now) {
    let gone = table
        .iter()
        .filter(|known| known.location.is_none() && !known.is_followed() && known.is_committed());
    let since = |known: &Generation| known.saved.since.max(known.saved.stamp.modified);
    let mut gone: Vec<&Generation> = gone.collect();
    // The checkpoints of globs that were removed from the configuration go last.
    gone.sort_unstable_by_key(|known| (known.rule.is_none(), since(known)));

    let mut by_path = HashMap::<&Path, usize>::new();
    let mut expired = Vec::new();
    for (index, known) in gone.into_iter().rev().enumerate() {
        let count = by_path.entry(&known.saved.path).or_default();
        *count += 1;
        let is_surplus = *count > RETAINED_PER_PATH_MAX
            && known.rule.is_some()
            && since(known) < table.last_scan();
        let is_old = now.wall.saturating_sub(since(known)) >= RETENTION;
        if is_surplus || is_old || index >= RETAINED_MAX {
            expired.push(known.saved.number);
        }
    }

    for number in expired {
        table.remove(number);
    }
}
