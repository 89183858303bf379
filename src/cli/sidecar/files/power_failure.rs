//! Recognizes a log that a power failure has cut, and finds where to resume it.
//!
//! The unsynced end of such a file is missing, or reads as NULs: a *hole*. ext4 usually leaves some
//! of each. A program that starts before the sidecar appends to that, so neither the file's size
//! nor the old read position says where its new lines begin. The hole does.
//!
//! A hole needs no boot of this machine: the volume may have moved here from the one that failed.
//!
//! If there is no hole and the program has written, nothing does. The file then counts as
//! truncated, or is resumed at the hole of an earlier failure. Both repeat lines, but skip none.

use crate::sidecar::files::checkpoint::Checkpoint;
use crate::sidecar::files::fingerprint::Mark;
use crate::sidecar::files::holes;
use crate::sidecar::files::listing::ListedFile;
use crate::sidecar::files::reconcile::{Contents, QueryResult};
use crate::sidecar::files::table::Generation;

/// How far from the read position a hole is searched. Linux writes data back within about 35 s.
const UNSYNCED_BYTES_MAX: u64 = 16 << 20;

pub(super) struct Cut {
    /// The length of the content that has survived.
    pub(super) offset: u64,
    /// The new read position.
    pub(super) cursor: Mark,
}

/// Returns how `file`, which has the inode of `known`, was cut since the previous run, if it was.
/// `prefix` and `end` are those of its present content.
pub(super) fn find_cut(
    known: &Generation,
    file: &ListedFile,
    prefix: &[u8],
    end: Mark,
    contents: &mut dyn Contents,
    booted_at: u64,
) -> QueryResult<Option<Cut>> {
    let saved = &known.saved;
    let is_first_check = known.location.is_none() && !known.is_truncated;
    if !is_first_check || saved.head.length == 0 {
        return Ok(None);
    }

    // Without a boot, NULs show a cut only if the program writes none itself.
    let has_booted = saved.since.max(saved.stamp.modified) < booted_at;
    if !has_booted && (saved.ends_with_nuls() || holes::is_padded(prefix)) {
        return Ok(None);
    }

    let read = known.cursor.offset;
    let ends_with_hole = ends_with_hole(saved, file, end);
    let is_unwritten = ends_with_hole || (has_booted && file.stamp.modified <= booted_at);
    let cut = if contents.contains(file, known.cursor)? {
        // The reader finds a hole among the unread lines too, if the file still counts as the same.
        let unread = read..end.offset.min(read + UNSYNCED_BYTES_MAX);
        let is_suspect = has_booted || !saved.head.matches(prefix);
        let hole = if is_suspect { contents.last_hole(file, unread)? } else { None };

        let is_end_cut = ends_with_hole || (has_booted && end.offset < saved.end.offset);
        let start = hole.or(is_end_cut.then_some(end));
        start.map(|mark| Cut { offset: mark.offset, cursor: known.cursor })
    } else if end.offset < read && is_unwritten {
        Some(Cut { offset: end.offset, cursor: end })
    } else {
        let limit = read.min(end.offset);
        let start = limit.saturating_sub(UNSYNCED_BYTES_MAX);
        // NULs that no text precedes are the sparse start that a truncation leaves.
        let hole = contents.last_hole(file, start..limit)?.filter(|mark| mark.offset > start + 1);
        hole.map(|mark| Cut { offset: mark.offset, cursor: mark })
    };

    // A file with another start was truncated.
    let intact = |cut: &Cut| &prefix[..cut.offset.min(prefix.len() as u64) as usize];
    Ok(cut.filter(|cut| saved.head.overlaps(intact(cut))))
}

/// Returns whether NULs follow the `end` of `file` that are not preallocated space.
fn ends_with_hole(saved: &Checkpoint, file: &ListedFile, end: Mark) -> bool {
    let nuls = file.stamp.size.saturating_sub(end.offset);
    (1..=UNSYNCED_BYTES_MAX).contains(&nuls) && !saved.ends_with_nuls()
}
