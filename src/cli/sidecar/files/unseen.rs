//! Decides whether a file may have come and gone while the directories were unobserved.
//!
//! An unchanged directory proves that none has. However, every restart of a pod changes the pods'
//! directory. After a short time, a change therefore counts only if it removed something unknown.
//!
//! A path without wildcards needs no such guess while it has the same file as before. Only a
//! fingerprint or an old change time shows that: an empty file may have been filled and truncated.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use crate::sidecar::files::checkpoint::Stamp;
use crate::sidecar::files::listing::Listing;
use crate::sidecar::files::rules::Rule;
use crate::sidecar::files::table::{Generation, Table};
use crate::sidecar::files::{SECOND, globs};

/// The longest ordinary restart, which may include the download of an image.
const RESTART_MAX: u64 = 60 * SECOND;
/// How long the kubelet may take to remove a pod's directory after its logs.
const CLEANUP_DELAY_MAX: u64 = 120 * SECOND;
/// How much older than its directory's modification a new entry can be.
const CREATION_SLACK: u64 = SECOND / 50;

/// The generations that had a fingerprint at some time.
pub(super) struct Fingerprinted {
    /// The first checkpoint number that was unused.
    first_new: u32,
    /// The checkpoint numbers of the files that were empty.
    empty: BTreeSet<u32>,
}

impl Fingerprinted {
    pub(super) fn of(table: &Table) -> Self {
        let empty = table.iter().filter(|known| known.saved.head.length == 0);
        let empty = empty.map(|known| known.saved.number).collect();
        Self { first_new: table.next_number(), empty }
    }
}

/// Returns a directory that may have held an unknown file in the time `unobserved`. `before` was
/// taken at the start of that time.
pub(super) fn find(
    listing: &Listing,
    rules: &[Arc<Rule>],
    table: &Table,
    unobserved: Range<u64>,
    before: &Fingerprinted,
) -> Option<PathBuf> {
    let mut doubtful = rules.to_vec();
    doubtful.retain(|rule| !has_same_file(rule, table, before, unobserved.start));
    if doubtful.len() == rules.len() {
        return changed_directory(listing, rules, table, unobserved).cloned();
    }

    // A listing does not say which rule has reached a directory.
    let listing = Listing::scan(&doubtful, table, false);
    changed_directory(&listing, &doubtful, table, unobserved).cloned()
}

/// Returns whether `rule` names one path, which still has the file that it had at `time`.
fn has_same_file(rule: &Rule, table: &Table, before: &Fingerprinted, time: u64) -> bool {
    let path = rule.pattern.as_str();
    if globs::has_wildcard(path) {
        return false;
    }

    let touched_at = |file: Metadata| changed_at(&file).max(Stamp::of(&file).modified);
    let is_untouched = fs::metadata(path).is_ok_and(|it| touched_at(it) + CREATION_SLACK < time);
    let is_same = |known: &&Generation| {
        let number = known.saved.number;
        number < before.first_new && (is_untouched || !before.empty.contains(&number))
    };
    let mut older = table.at(Path::new(path)).filter(is_same);
    older.any(|known| known.location.is_some() && !known.is_rotated)
}

fn changed_directory<'a>(
    listing: &'a Listing,
    rules: &[Arc<Rule>],
    table: &Table,
    unobserved: Range<u64>,
) -> Option<&'a PathBuf> {
    let is_long = unobserved.end.saturating_sub(unobserved.start) > RESTART_MAX;
    listing.directories.iter().find(|dir| {
        let Ok(metadata) = fs::metadata(dir) else { return false };
        let modified = Stamp::of(&metadata).modified;
        if modified <= unobserved.start || rules.iter().all(|rule| rule.excludes_directory(dir)) {
            return false;
        }
        is_long
            || (ends_with_removal(dir, &metadata) && !had_known_file(dir, table, unobserved.start))
    })
}

/// Returns whether the last change of `dir` created neither it nor one of its entries.
fn ends_with_removal(dir: &Path, metadata: &Metadata) -> bool {
    let since = Stamp::of(metadata).modified.saturating_sub(CREATION_SLACK);
    let created = metadata.created().ok().and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    if created >= Some(Duration::from_nanos(since)) {
        return false;
    }

    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.metadata().ok()).all(|entry| changed_at(&entry) < since)
}

fn changed_at(metadata: &Metadata) -> u64 {
    let seconds = u64::try_from(metadata.ctime()).unwrap_or(0);
    seconds.saturating_mul(SECOND).saturating_add(metadata.ctime_nsec() as u64)
}

/// Returns whether a known file below `dir` has gone since about `time`.
fn had_known_file(dir: &Path, table: &Table, time: u64) -> bool {
    let earliest = time.saturating_sub(CLEANUP_DELAY_MAX);
    let gone = table.iter().filter(|known| known.location.is_none() || known.is_deleted);
    let mut recent = gone.filter(|known| known.is_followed() || known.saved.since >= earliest);
    recent.any(|known| known.saved.path.starts_with(dir))
}
