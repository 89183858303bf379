//! Decides whether the truncation of a live file may have destroyed lines that were never seen.
//!
//! Neither the file nor its copy can tell, and an event does not say whether it was a write or the
//! truncation. However, the watcher counts the modifications since the file's end was last seen.
//! One of them is the truncation, and new content explains a second. It explains more only if it
//! has exactly one line for each. Otherwise lines may be missing.
//!
//! The modifications of some files are not counted, and none are while the source is stopped. Such
//! a truncation is trusted only if a copy shows that the file had been idle until just before it.
//!
//! A loss goes unnoticed if:
//!
//! * the file was last seen empty, and has new lines;
//! * the truncation keeps the start of the file, as `truncate -s 1M` does;
//! * writes of several lines follow, and make up exactly for the number of lost writes;
//! * there are no events, and an idle file gets a line between its copy and its truncation.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::sys::FileId;

use crate::sidecar::files::SECOND;
use crate::sidecar::files::checkpoint::{Checkpoint, Stamp};
use crate::sidecar::files::contents::read_range;
use crate::sidecar::files::handles::Handles;
use crate::sidecar::files::table::{Generation, Table};
use crate::sidecar::files::watch::Watcher;
use crate::sys::truncation::wait_for_truncation;

/// How long a truncated file is observed, unless it grows. A write is visible shortly before its
/// event is queued, so the first count may be too low.
const SETTLE_TIME: Duration = Duration::from_millis(20);
/// The most new content whose lines are counted.
const COUNTED_BYTES_MAX: u64 = 64 << 10;
/// A file was idle if its copy is this many nanoseconds newer than its last write.
const IDLE_TIME_MIN: u64 = SECOND / 2;
/// That time must also be this many times as long as the time from the copy to the truncation, in
/// which a write would be lost.
const IDLE_FACTOR: u64 = 20;

/// The truncations that are being observed.
#[derive(Default)]
pub(super) struct Truncations(BTreeMap<FileId, Truncation>);

struct Truncation {
    /// What was known of the file before.
    before: Checkpoint,
    /// The file's modification time when it was found, which is not before the truncation.
    modified: Option<u64>,
    /// `None` if it cannot be opened.
    file: Option<Arc<File>>,
    found_at: Moment,
    /// The file's size when its modifications were first counted.
    first_size: Option<u64>,
    /// Whether there were more modifications than the truncation and one write explain.
    has_several_writes: bool,
}

enum Finding {
    Harmless,
    Harmful,
    Undecided,
}

impl Truncations {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, id: FileId) -> bool {
        self.0.contains_key(&id)
    }

    /// Notes that the file at `location`, which held `known`, was truncated or overwritten.
    pub(super) fn add(
        &mut self,
        known: &Generation,
        location: &Path,
        handles: &Handles,
        now: Moment,
    ) {
        let id = known.saved.id;
        if known.saved.is_excluded || self.contains(id) {
            return;
        }

        let file = handles.open(id, location).ok();
        if let Some(file) = &file {
            // A new file can reuse the inode of a deleted one, unless that is still open.
            if handles.get(id).is_none() && is_created_after(file, known) {
                return;
            }
            // The truncation's own event must be queued before the events are counted.
            wait_for_truncation(file);
        }

        let metadata = file.as_ref().and_then(|file| file.metadata().ok());
        let truncation = Truncation {
            before: known.saved.clone(),
            modified: metadata.map(|metadata| Stamp::of(&metadata).modified),
            file,
            found_at: now,
            first_size: None,
            has_several_writes: false,
        };
        self.0.insert(id, truncation);
    }

    /// Returns the paths of the logs that may have lost lines. `watch` must have taken its events
    /// since the last call of [`Truncations::add`].
    pub(super) fn judge(
        &mut self,
        watch: &mut Watcher,
        table: &Table,
        now: Moment,
    ) -> Vec<Arc<Path>> {
        let mut harmful = Vec::new();
        self.0.retain(|id, truncation| {
            let metadata = truncation.file.as_ref().and_then(|file| file.metadata().ok());
            let size = metadata.map(|metadata| metadata.len());
            let finding = match (size, watch.modifications(*id)) {
                (Some(size), Some(modifications)) => truncation.examine(size, modifications, now),
                (None, Some(_)) => Finding::Harmful,
                (_, None) => truncation.examine_copy(table),
            };
            match finding {
                Finding::Undecided => return true,
                Finding::Harmful => harmful.push(truncation.before.path.clone()),
                Finding::Harmless => {}
            }

            // New content stays in the count until it has a fingerprint.
            if size == Some(0) {
                watch.reset_modifications(*id);
            }
            false
        });
        harmful
    }
}

impl Truncation {
    /// `size` must have been read after `modifications` were counted.
    fn examine(&mut self, size: u64, modifications: u32, now: Moment) -> Finding {
        let first_size = *self.first_size.get_or_insert(size);
        if size > first_size && !self.has_several_writes {
            // Further events may belong to the new writes.
            return Finding::Harmless;
        }

        let Some(writes) = modifications.checked_sub(1) else { return Finding::Harmful };
        let is_settled = now.since(self.found_at) >= SETTLE_TIME;
        self.has_several_writes |= writes > u32::from(first_size > 0);
        if !self.has_several_writes {
            return if is_settled { Finding::Harmless } else { Finding::Undecided };
        }

        match self.count_lines(size).map(|lines| lines.cmp(&(writes as usize))) {
            None | Some(Ordering::Less) => Finding::Harmful,
            // A line whose event is still to come could hide a lost write.
            Some(_) if !is_settled => Finding::Undecided,
            Some(Ordering::Equal) => Finding::Harmless,
            // A program that writes several lines at once could have made fewer writes.
            Some(Ordering::Greater) => Finding::Harmful,
        }
    }

    /// Judges by the copy to which the first scan after the truncation has moved the content.
    fn examine_copy(&self, table: &Table) -> Finding {
        let known = table.get(self.before.number).filter(|known| known.location.is_some());
        let Some(copy) = known else { return Finding::Harmful };
        if copy.is_truncated {
            return Finding::Undecided;
        }

        let is_unchanged = copy.is_rotated && copy.saved.end.offset == self.before.end.offset;
        let copied = copy.saved.stamp.modified;
        let idle = copied.saturating_sub(self.before.stamp.modified);
        let gap = self.modified.and_then(|modified| modified.checked_sub(copied));
        let was_idle = idle >= IDLE_TIME_MIN && gap.is_some_and(|gap| gap <= idle / IDLE_FACTOR);

        if is_unchanged && was_idle { Finding::Harmless } else { Finding::Harmful }
    }

    /// Returns the number of complete lines in the file's first `size` bytes.
    fn count_lines(&self, size: u64) -> Option<usize> {
        let file = self.file.as_ref().filter(|_| size <= COUNTED_BYTES_MAX)?;
        let mut content = Vec::new();
        read_range(file, 0..size, &mut content).ok()?;
        Some(content.iter().filter(|byte| **byte == b'\n').count())
    }
}

fn is_created_after(file: &File, known: &Generation) -> bool {
    let existed_at = Duration::from_nanos(known.saved.since.max(known.saved.stamp.modified));
    let created = file.metadata().and_then(|metadata| metadata.created());
    created.is_ok_and(|created| created > UNIX_EPOCH + existed_at)
}
