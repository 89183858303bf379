//! Decides which file holds which generation. Does no I/O: it works on a [`Listing`] and asks
//! [`Contents`] about bytes. A generation's fingerprint is the checksums of its start and of the
//! bytes before its read position.
//!
//! 1. A generation stays with its inode while its fingerprint matches.
//! 2. Otherwise it moves to a related file with that fingerprint: a copy or an archive.
//! 3. A remaining file that matches a glob is a new generation, unless it is a copy.
//! 4. A remaining file outside the globs is one only if it was rotated away between two scans.
//! 5. A generation that no file holds is reported as lost.
//!
//! The fingerprint covers the first 16 KiB, and the 1 KiB before the read position. These rules
//! have the following results for a file:
//!
//! * Renamed: the sidecar finishes it, starts the new file, and watches for late lines.
//! * Copied and truncated: the sidecar reads the rest from the copy.
//! * Compressed with gzip, zstd or zip: the sidecar reads the rest from the archive; other formats
//!   get a warning.
//! * Rotated several times: the sidecar reads the missed files, oldest first.
//! * Replaced by a longer copy, as by rsync: the sidecar resumes, if at least 256 bytes match.
//! * Overwritten or shortened: the sidecar starts again, unless the content is the same as before.
//! * Cut by a power failure: the sidecar resumes at the cut.
//! * Deleted: the sidecar reads it until it has been quiet for 30 s; once it is read to its end, a
//!   restart reports no loss.
//! * Not found: the sidecar logs the path, the offset and the known unread bytes, and counts a
//!   loss; resumes if the file turns up.
//!
//! A missed rotation is a newly written file with the followed file's name plus a number or date.
//! One that matches the glob is read in parallel, under its own name. If unpacking one takes over
//! 10 seconds, its lines can arrive after newer ones.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use logdrive::internals::cli::sys::FileId;

use crate::sidecar::files::checkpoint::{Checkpoint, Stamp, State};
use crate::sidecar::files::fingerprint::{Head, Mark};
use crate::sidecar::files::listing::{ListedFile, Listing, Target};
use crate::sidecar::files::names::Style;
use crate::sidecar::files::notice::{FileLoss, Notice};
use crate::sidecar::files::power_failure::{self, Cut};
use crate::sidecar::files::rules::Rule;
use crate::sidecar::files::table::{Generation, Table};
use crate::sidecar::files::{Now, SECOND, names, pod};

/// How far a modification time may lag: some tools round it down to seconds.
pub(crate) const TIME_SLACK: u64 = 2 * SECOND;
/// The longest expected delay between the rotation of a file and its compression, in nanoseconds.
const COMPRESSION_DELAY_MAX: u64 = 600 * SECOND;
/// The longest expected delay between the rotation of an uncompressed file and its last
/// modification, in nanoseconds.
const LAST_WRITE_DELAY_MAX: u64 = SECOND;
/// The longest expected delay between the copy and the truncation in logrotate's `copytruncate`
/// mode, in nanoseconds.
const TRUNCATION_DELAY_MAX: u64 = 8 * SECOND;
/// How long a followed file must be missing before it is reported as lost. A directory listing may
/// miss a file that is being renamed.
const MISSING_GRACE: Duration = Duration::from_millis(500);
/// How long a followed file must be missing before it is reported as lost, if its directory changed
/// during the scan. Otherwise [`MISSING_GRACE`] applies.
const TORN_GRACE: Duration = Duration::from_secs(5);
/// If the saved checksums match a file up to at least this offset, it counts as a copy of the known
/// content, whatever its name and modification time.
const DISTINCTIVE_BYTES: u64 = 4096;
/// A new file at a followed path is resumed at the checkpoint only if the saved checksums reach at
/// least this offset. A shorter match may be just a startup banner that every run writes.
const REPLACEMENT_BYTES: u64 = 256;
const MAGIC_BYTES: u64 = 4;

/// Why a query about a file's content has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unavailable {
    /// The file is being renamed, written or decompressed. Ask again soon.
    Pending,
    /// The file cannot be read, which has been reported.
    Failed,
}

pub(crate) type QueryResult<T> = Result<T, Unavailable>;

/// The decompressed content of files.
pub(crate) trait Contents {
    fn is_compressed(&mut self, file: &ListedFile) -> QueryResult<bool>;
    /// Returns the first [`Head::BYTES`] bytes of the file's content, or all of it if it is
    /// shorter.
    fn prefix(&mut self, file: &ListedFile) -> QueryResult<Vec<u8>>;
    fn end(&mut self, file: &ListedFile) -> QueryResult<Mark>;
    fn contains(&mut self, file: &ListedFile, mark: Mark) -> QueryResult<bool>;
    /// The end of the last complete line of an uncompressed file.
    fn last_line_end(&mut self, file: &ListedFile, rule: &Rule) -> QueryResult<Mark>;
    /// The start of the last run of NULs within `range` of an uncompressed file.
    fn last_hole(&mut self, file: &ListedFile, range: Range<u64>) -> QueryResult<Option<Mark>>;
}

#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Whether a decision is outstanding, so that another scan has to follow soon.
    pub(crate) is_pending: bool,
    /// The checkpoint numbers of the generations that should not be read yet, because the next scan
    /// may find an older rotation of the same log, which has to be shipped first.
    pub(crate) held: BTreeSet<u32>,
    /// The files that match a glob but were skipped as copies of a followed file, with their size
    /// and modification time. If one changes, another scan is needed.
    pub(crate) copies: Vec<(Arc<Path>, Stamp)>,
    /// The unreadable files that seem to have been written and rotated between two scans.
    pub(crate) unread_rotations: BTreeSet<FileId>,
    /// The generations that this scan was the first to miss in the file at their log's path, as
    /// they were before, each with the location of that file.
    pub(crate) overwritten: Vec<(Generation, Arc<Path>)>,
    pub(crate) notices: Vec<(Arc<Path>, Notice)>,
}

/// Updates `table` to the files of `listing`. `booted_at` is in nanoseconds since the epoch.
pub(crate) fn reconcile(
    table: &mut Table,
    listing: &Listing,
    contents: &mut dyn Contents,
    now: Now,
    booted_at: u64,
) -> Outcome {
    let files = listing.files.as_slice();
    let mut pass = Pass {
        table,
        listing,
        files,
        contents,
        now,
        booted_at,
        taken: vec![false; files.len()],
        undecided: BTreeSet::new(),
        unsettled: BTreeSet::new(),
        relatives: OnceCell::new(),
        outcome: Outcome::default(),
    };

    let numbers: Vec<u32> = pass.table.iter().rev().map(|known| known.saved.number).collect();
    for number in &numbers {
        pass.locate(*number);
    }
    for (taken, file) in pass.taken.iter_mut().zip(files) {
        *taken = *taken || is_stub(file);
    }
    pass.relocate_all();
    pass.admit_all();

    // A missing generation may be in a file that is reserved by another generation's pending query.
    let waiting = pass.unsettled.iter().flat_map(|path| pass.table.at(path));
    pass.undecided.extend(waiting.map(|known| known.saved.number));
    for number in numbers {
        pass.report_if_lost(number);
    }

    let held = pass.unsettled.iter().flat_map(|path| pass.table.at(path));
    pass.outcome.held.extend(held.map(|known| known.saved.number));
    pass.outcome.is_pending |= !pass.outcome.held.is_empty();
    pass.outcome
}

/// How much of a generation's known content a copy must have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Whole,
    /// The copy lacks the end, as after `copytruncate`.
    Shorter,
}

/// When a file that is named like a rotation was modified, relative to the scans of its log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recency {
    /// Before the time up to which scans have seen all rotations. If the log was never scanned,
    /// more than [`TIME_SLACK`] ago.
    Old,
    /// Recently, but the log was never scanned. Rotations from before the first scan are skipped.
    JustBeforeFirstScan,
    /// Since the time up to which scans have seen all rotations, so it may be a missed rotation.
    New,
}

/// The state of one call of [`reconcile`]. In its methods, `index` identifies a file by its
/// position in `files`, and `number` identifies a generation in `table` by its checkpoint number.
struct Pass<'a> {
    table: &'a mut Table,
    listing: &'a Listing,
    files: &'a [ListedFile],
    contents: &'a mut dyn Contents,
    now: Now,
    booted_at: u64,
    /// For each of `files`, whether it is unavailable for further matching in this scan: it belongs
    /// to a generation already, or may do so once its content can be checked.
    taken: Vec<bool>,
    /// The checkpoint numbers of the generations whose file could not be checked in this scan,
    /// because it is unreadable or still being written or decompressed. They are not reported as
    /// lost.
    undecided: BTreeSet<u32>,
    /// The log paths for which this scan could not identify every rotated file. Their unread
    /// generations wait for a later scan, so that they are read in order.
    unsettled: BTreeSet<Arc<Path>>,
    /// An index, built on demand, of the generations whose own path looks like a rotation, such as
    /// `app.log.1`. It maps the path before rotation, `app.log`, to their checkpoint numbers.
    relatives: OnceCell<HashMap<PathBuf, Vec<u32>>>,
    outcome: Outcome,
}

impl<'a> Pass<'a> {
    /// Returns the listed file that holds the content of `known`, if it has been located.
    fn holder(&self, known: &Generation) -> Option<&'a ListedFile> {
        let index = *self.listing.by_id.get(&known.saved.id)?;
        if known.location.is_some() { Some(&self.files[index]) } else { None }
    }

    fn notify(&mut self, path: &Arc<Path>, notice: Notice) {
        self.outcome.notices.push((path.clone(), notice));
    }

    fn postpone(&mut self, known: &Generation, reason: Unavailable) {
        self.undecided.insert(known.saved.number);
        if reason == Unavailable::Pending {
            self.outcome.is_pending = true;
            if known.is_followed() {
                self.unsettled.insert(known.saved.path.clone());
            }
        }
    }

    /// Checks whether the file with the saved inode of generation `number` still has that content,
    /// and updates the generation's location. This is the first step of a scan.
    fn locate(&mut self, number: u32) {
        let Some(known) = self.table.get(number).cloned() else { return };
        let Some(&index) = self.listing.by_id.get(&known.saved.id) else {
            self.table.update(number, |known| known.location = None);
            return;
        };
        let file = &self.files[index];
        let is_empty = known.saved.head.length == 0;

        // Version 1 kept two checkpoints of a file that two globs matched.
        let is_duplicate = self.taken[index] && self.holds(file, &known) == Ok(true);
        let is_now_matched = known.saved.state == State::Ignored && file.target.is_some();
        if is_duplicate || (is_now_matched && !is_empty) {
            self.table.remove(number);
            return;
        }

        if let Some(target) = &file.target {
            let is_other_log =
                is_empty && file.origins.is_empty() && target.path != known.saved.path;
            if known.rule.is_none() || is_other_log {
                self.table.set_path(number, target.path.clone());
                self.table.update(number, |known| known.rule = Some(target.rule.clone()));
            }
        }

        match self.assign_if_same(&known, index) {
            Ok(true) => {}
            Ok(false) => {
                self.table.update(number, |known| {
                    known.is_truncated |= known.location.take().is_some();
                    known.saved.id = FileId::default();
                });

                let was_live = known.saved.state == State::Active && replaces(file, &known);
                if was_live && !known.is_truncated && !self.taken[index] {
                    self.outcome.overwritten.push((known, file.path.clone()));
                }
            }
            Err(reason) => {
                self.taken[index] = true;
                self.table.update(number, |known| known.location = None);
                self.postpone(&known, reason);
            }
        }
    }

    /// Makes `files[index]`, which has the saved inode of `known`, its location if it is still the
    /// same log. Returns whether it did.
    ///
    /// It is the same if it matches the checksums, or if a power failure has cut off its end. The
    /// cursor is then moved back, if it is beyond the cut.
    fn assign_if_same(&mut self, known: &Generation, index: usize) -> QueryResult<bool> {
        let file = &self.files[index];
        let saved = &known.saved;
        if self.taken[index] {
            return Ok(false);
        }
        if file.stamp == saved.stamp && !known.is_truncated {
            self.assign(saved.number, index);
            return Ok(true);
        }

        // Sampled before the check, so that a truncation in between cannot go unnoticed.
        let end = self.contents.end(file)?;
        let prefix = self.contents.prefix(file)?;
        let cut =
            power_failure::find_cut(known, file, &prefix, end, self.contents, self.booted_at)?;
        if let Some(cut) = cut {
            self.resume_at_cut(known, &prefix, &cut);
            self.table.update(saved.number, |known| known.holes_known_until = end.offset);
        } else if !saved.head.matches(&prefix)
            || !self.contents.contains(file, required_mark(known))?
        {
            return Ok(false);
        }

        self.assign_sampled(saved.number, index, &prefix, end);
        Ok(true)
    }

    /// Reports `cut`, and limits the head and the cursor of `known` to what is left of its file.
    fn resume_at_cut(&mut self, known: &Generation, prefix: &[u8], cut: &Cut) {
        let saved = &known.saved;
        if known.is_followed() && !saved.is_excluded {
            let bytes = saved.end.offset.saturating_sub(cut.offset.max(known.cursor.offset));
            let loss = FileLoss::new(bytes, &saved.head);
            self.notify(&saved.path, Notice::Cut { offset: cut.offset, loss });
        }

        self.table.update(saved.number, |known| {
            known.saved.head = Head::of(prefix);
            known.cursor = cut.cursor;
        });
    }

    fn holds(&mut self, file: &ListedFile, known: &Generation) -> QueryResult<bool> {
        Ok(known.saved.head.matches(&self.contents.prefix(file)?)
            && self.contents.contains(file, required_mark(known))?)
    }

    fn assign(&mut self, number: u32, index: usize) {
        let file = &self.files[index];
        let (now, booted_at) = (self.now.moment, self.booted_at);
        self.taken[index] = true;
        self.table.update(number, |known| {
            let path = &known.saved.path;
            let is_rotated = file.target.as_ref().is_none_or(|target| {
                target.path != *path && file.origins.iter().any(|(origin, _)| origin.path == *path)
            });
            let has_changed = known.location.is_none()
                || known.saved.stamp != file.stamp
                || known.is_rotated != is_rotated;
            if has_changed {
                known.changed_at = now;
            }

            let is_live_again = known.saved.state == State::Drained && !is_rotated;
            if known.saved.state == State::Lost || is_live_again {
                known.saved.state = State::Active;
            }

            // Only a file that an earlier run has seen, or that is older than the boot, was cut.
            let is_new = known.saved.stamp == Stamp::default() && file.stamp.modified > booted_at;
            known.holes_until.get_or_insert(if is_new { 0 } else { file.stamp.size });

            known.saved.id = file.id;
            known.saved.stamp = file.stamp;
            known.location = Some(file.path.clone());
            known.is_deleted = file.is_deleted;
            known.is_rotated = is_rotated;
            known.is_truncated = false;
            known.is_given_up = false;
            known.missing_since = None;
        });
    }

    /// Records `files[index]` as the location of generation `number`, and updates the saved
    /// checksums from the file's first bytes, `prefix`, and its `end`.
    fn assign_sampled(&mut self, number: u32, index: usize, prefix: &[u8], end: Mark) {
        self.assign(number, index);
        self.table.update(number, |known| {
            known.extend_head(prefix, self.now.wall);
            known.set_end(end);
            if known.saved.state != State::Ignored && known.unread_bytes() > 0 {
                known.saved.state = State::Active;
            }
        });
    }

    /// Searches for a copy or archive of each generation that is no longer in its file. This is the
    /// second step of a scan. Generations whose checksums cover more content choose first, because
    /// a short start, such as a header line, matches many files.
    fn relocate_all(&mut self) {
        let mut by_path: HashMap<&Path, Vec<usize>> = HashMap::new();
        for (index, file) in self.files.iter().enumerate().filter(|(index, _)| !self.taken[*index])
        {
            let targets = file.origins.iter().map(|(origin, _)| origin).chain(&file.target);
            let is_unnamed = file.origins.is_empty() && file.target.is_none();
            let directory = is_unnamed.then(|| names::directory(&file.path));
            for path in targets.map(|target| &*target.path).chain(directory) {
                by_path.entry(path).or_default().push(index);
            }
        }

        let unlocated = self.table.iter().filter(|known| {
            let needs_file = self.holder(known).is_none_or(|file| file.is_deleted);
            needs_file && known.rule.is_some() && !self.undecided.contains(&known.saved.number)
        });
        let mut unlocated: Vec<_> = unlocated
            .map(|known| (Reverse(verified_bytes(known)), known.saved.rank, known.saved.number))
            .collect();
        unlocated.sort_unstable();
        if by_path.is_empty() {
            return;
        }

        for extent in [Extent::Whole, Extent::Shorter] {
            for (.., number) in &unlocated {
                let Some(known) = self.table.get(*number).cloned() else { continue };
                let is_open = known.location.is_none()
                    && known.is_followed()
                    && !self.unsettled.contains(&known.saved.path);
                if extent == Extent::Whole || is_open {
                    self.relocate(&known, &self.candidates(&known, &by_path), extent);
                }
            }
        }
    }

    /// Returns the indices of the listed files that may be a copy or archive of `known`, judging by
    /// name, size and time. The most likely comes first.
    fn candidates(&self, known: &Generation, by_path: &HashMap<&Path, Vec<usize>>) -> Vec<usize> {
        let saved = &known.saved;
        let at = |path: &Path| by_path.get(path).into_iter().flatten().copied();
        let searched =
            self.listing.searched.get(&saved.number).into_iter().flat_map(|dirs| dirs.iter());
        let originals = names::original_paths(&saved.path);
        let others = originals.iter().chain(searched).flat_map(|path| at(path));
        let mut found: Vec<usize> = at(&saved.path)
            .chain(others.filter(|index| self.files[*index].target.is_none()))
            .collect();

        found.retain(|index| {
            let file = &self.files[*index];
            if replaces(file, known) {
                self.may_be_replacement(file, known)
            } else {
                may_be_rotation(file, known)
            }
        });
        found.retain(|index| !self.taken[*index]);
        found.sort_by_cached_key(|index| {
            let file = &self.files[*index];
            (
                replaces(file, known),
                file.origins.is_empty(),
                age(file, &saved.path),
                file.path.clone(),
            )
        });
        found.dedup();
        found
    }

    /// Returns whether `file`, which is at the log path of `known`, may continue its content.
    fn may_be_replacement(&self, file: &ListedFile, known: &Generation) -> bool {
        let saved = &known.saved;
        // A path that was seen empty was not replaced: its program ran again.
        let was_absent = known.is_deleted && known.changed_at < self.now.moment;
        let extends =
            verified_bytes(known) >= REPLACEMENT_BYTES && file.stamp.size > saved.end.offset;
        let is_conclusive = (extends && !was_absent) || file.stamp == saved.stamp;
        is_conclusive && !matches!(saved.state, State::Complete | State::Ignored)
    }

    fn relocate(&mut self, known: &Generation, candidates: &[usize], extent: Extent) {
        for (position, index) in candidates.iter().enumerate() {
            let moved = match extent {
                Extent::Whole => self.move_to(known, *index),
                Extent::Shorter => self.move_to_shorter(known, *index),
            };
            match moved {
                Ok(true) => return,
                Ok(false) | Err(Unavailable::Failed) => {}
                Err(Unavailable::Pending) => {
                    // Reserve the remaining candidates, unless their start rules them out.
                    for index in &candidates[position..] {
                        let prefix = self.contents.prefix(&self.files[*index]);
                        self.taken[*index] = match prefix {
                            Ok(prefix) => known.saved.head.overlaps(&prefix),
                            Err(_) => true,
                        };
                    }
                    self.unsettled.insert(known.saved.path.clone());
                    self.postpone(known, Unavailable::Pending);
                    return;
                }
            }
        }
    }

    /// Makes `files[index]` the location of `known`, if that file has all the content that is known
    /// of the generation. Returns whether it did.
    fn move_to(&mut self, known: &Generation, index: usize) -> QueryResult<bool> {
        let file = &self.files[index];
        let saved = &known.saved;
        let prefix = self.contents.prefix(file)?;
        if !saved.head.matches(&prefix) || !self.contents.contains(file, required_mark(known))? {
            return Ok(false);
        }

        let end = self.contents.end(file)?;
        if end.offset < saved.end.offset {
            return Ok(false);
        }

        if end.offset > saved.end.offset {
            if !self.may_have_grown(known) {
                return Ok(false);
            }
            // The additional bytes would be shipped twice if another generation has them too.
            if self.is_copy(file, &prefix)? {
                return Ok(false);
            }
        }

        if replaces(file, known) {
            self.notify(&saved.path, Notice::Replaced);
        }
        self.assign_sampled(saved.number, index, &prefix, end);
        Ok(true)
    }

    /// Returns whether a file that matches the checksums of `known`, but is longer, may be the same
    /// generation. One that is not expected to grow needs more evidence, because a short start,
    /// such as a header line, matches many files.
    fn may_have_grown(&self, known: &Generation) -> bool {
        let is_distinctive = verified_bytes(known) >= DISTINCTIVE_BYTES;
        match known.saved.state {
            State::Active | State::Lost => true,
            State::Drained => is_distinctive || self.is_unique(known),
            State::Complete | State::Ignored | State::Glob => is_distinctive,
        }
    }

    /// Returns whether the first 32 bytes of `known` differ from those of every other generation of
    /// the same log, so that they identify it.
    fn is_unique(&self, known: &Generation) -> bool {
        let start = |known: &Generation| known.saved.head.steps[0];
        let alike = self.table.at(&known.saved.path).filter(|other| start(other) == start(known));
        verified_bytes(known) > 0 && alike.count() == 1
    }

    /// Makes `files[index]` the location of `known`, if that file is a copy that lacks the end of
    /// the content. Returns whether it did. Such a copy results from `copytruncate`, which drops
    /// the lines written between the copy and the truncation. Some of them may already have been
    /// read.
    fn move_to_shorter(&mut self, known: &Generation, index: usize) -> QueryResult<bool> {
        let file = &self.files[index];
        let saved = &known.saved;
        let prefix = self.contents.prefix(file)?;
        if replaces(file, known) || saved.head.length == 0 || !saved.head.overlaps(&prefix) {
            return Ok(false);
        }

        let end = self.contents.end(file)?;
        let is_read = end.offset < known.cursor.offset;
        if end.offset >= saved.end.offset {
            return Ok(false);
        }
        let agrees = is_read || self.contents.contains(file, known.cursor)?;
        if !agrees || self.is_copy(file, &prefix)? {
            return Ok(false);
        }

        let bytes = saved.end.offset.saturating_sub(end.offset.max(known.cursor.offset));
        if bytes > 0 {
            let loss = FileLoss::new(bytes, &saved.head);
            self.notify(&saved.path, Notice::Lost { offset: saved.end.offset - bytes, loss });
        }

        self.table.update(saved.number, |known| {
            known.saved.head = Head::of(&prefix);
            known.saved.state = if is_read { State::Complete } else { State::Active };
        });
        self.assign_sampled(saved.number, index, &prefix, end);
        Ok(true)
    }

    /// Returns the known generations that `file` may be a copy of, judging by its name and by
    /// `prefix`, its first bytes.
    fn possible_originals(&self, file: &ListedFile, prefix: &[u8]) -> Vec<Generation> {
        let index = || {
            let mut index: HashMap<PathBuf, Vec<u32>> = HashMap::new();
            for known in self.table.iter() {
                for path in names::original_paths(&known.saved.path) {
                    index.entry(path).or_default().push(known.saved.number);
                }
            }
            index
        };

        let searched: &[(Target, Style)] = if file.target.is_none() { &file.origins } else { &[] };
        let relatives = searched
            .iter()
            .filter_map(|(origin, _)| self.relatives.get_or_init(index).get(&*origin.path));
        let relatives = relatives.flatten().filter_map(|number| self.table.get(*number));

        let origins = file.origins.iter().map(|(origin, _)| &*origin.path);
        let all = origins.flat_map(|path| self.table.at(path)).chain(relatives);
        all.filter(|known| prefix.len() < Head::STEP_BYTES || known.saved.head.overlaps(prefix))
            .cloned()
            .collect()
    }

    /// Returns whether `file` only repeats content that is also in the file of a known generation,
    /// so that it must not be shipped. `prefix` is the start of `file`.
    fn is_copy(&mut self, file: &ListedFile, prefix: &[u8]) -> QueryResult<bool> {
        for known in self.possible_originals(file, prefix) {
            let Some(original) = self.holder(&known) else {
                if self.undecided.contains(&known.saved.number)
                    && self.unsettled.contains(&known.saved.path)
                {
                    return Err(Unavailable::Pending);
                }
                continue;
            };

            let start = match self.contents.prefix(original) {
                Err(Unavailable::Failed) => continue,
                start => start?,
            };
            if start.starts_with(prefix) {
                let end = self.contents.end(file)?;
                if self.contents.contains(original, end)? {
                    return Ok(true);
                }
            }
            // The original may have been truncated since step 1.
            if !self.holds(original, &known)? {
                return Err(Unavailable::Pending);
            }
        }
        Ok(false)
    }

    /// Creates generations for the listed files that match no known content. Files that match a
    /// glob and those with shorter paths go first, so that an original is known before its copies
    /// and archives are examined.
    fn admit_all(&mut self) {
        let files = self.files;
        let mut unknown: Vec<usize> =
            (0..files.len()).filter(|index| !self.taken[*index]).collect();
        unknown.sort_by_key(|index| {
            (files[*index].target.is_none(), files[*index].path.as_os_str().len())
        });

        for index in unknown {
            let file = &files[index];
            let admitted = match &file.target {
                Some(target) => self.admit_match(index, target),
                None => self.admit_rotation(index),
            };

            if admitted == Err(Unavailable::Failed) && self.may_be_new_rotation(file) {
                self.outcome.unread_rotations.insert(file.id);
            }
            if admitted == Err(Unavailable::Pending) {
                self.outcome.is_pending = true;
                // The usual case, an archive of the previous generation, need not delay the next.
                let prefix = self.contents.prefix(file).unwrap_or_default();
                let is_known =
                    |known: &Generation| known.is_rotated && known.saved.head == Head::of(&prefix);
                if !self.possible_originals(file, &prefix).iter().any(is_known) {
                    self.unsettled
                        .extend(file.origins.iter().map(|(origin, _)| origin.path.clone()));
                }
            }
        }
    }

    /// Judges an unreadable file by its name and time. An archive usually repeats known content.
    fn may_be_new_rotation(&self, file: &ListedFile) -> bool {
        if file.target.is_some() || names::is_compressed(&names::of(&file.path)) {
            return false;
        }

        let modified = file.stamp.modified;
        let written = modified.saturating_sub(LAST_WRITE_DELAY_MAX);
        file.origins.iter().any(|(origin, style)| {
            *style != Style::Ambiguous
                && self.table.scanned_at(&origin.path).is_some_and(|time| time <= modified)
                && self.was_rotated(&origin.path, *style, written, &[])
        })
    }

    /// Creates a generation for `files[index]`, which matches a glob, unless it is a copy. An
    /// archive is read only as a rotation.
    fn admit_match(&mut self, index: usize, target: &Target) -> QueryResult<()> {
        let file = &self.files[index];
        if self.contents.is_compressed(file)? {
            if file.origins.is_empty() {
                self.notify(&file.path, Notice::Compressed);
            }
            return self.admit_rotation(index);
        }

        let end = self.contents.end(file)?;
        let prefix = self.contents.prefix(file)?;
        // A symlink may point to a file that is named like a rotation of the link.
        let is_live = file.origins.iter().any(|(origin, _)| origin.path == target.path);
        // `app-2.log` is a separate log, unless `app.log` is truncated soon after it appears.
        let is_own_log = file.origins.iter().all(|(origin, style)| {
            let is_stale = self.now.wall.abs_diff(file.stamp.modified) >= TRUNCATION_DELAY_MAX;
            *style == Style::Ambiguous
                && (is_stale || self.table.scanned_at(&origin.path).is_none())
        });
        if !is_live && !is_own_log && self.is_copy(file, &prefix)? {
            self.outcome.copies.push((file.path.clone(), file.stamp));
            return Ok(());
        }

        let is_first_scan = self.table.scanned_at(&target.path).is_none();
        let skips = target.rule.starts_at_end && is_first_scan;
        let start =
            if skips { self.contents.last_line_end(file, &target.rule)? } else { Mark::default() };
        if let Some(number) = self.add(target, State::Active, start) {
            if is_first_scan {
                self.table.update(number, |known| known.holes_known_until = end.offset);
            }
            self.assign_sampled(number, index, &prefix, end);
        }
        self.relatives.take();
        Ok(())
    }

    /// Examines `files[index]`, which holds no known generation and is either compressed or outside
    /// the globs. A missed rotation becomes an active generation. Other content under a rotation's
    /// name becomes an ignored one, so that a later archive of it is skipped too. Copies and old
    /// archives need no generation.
    fn admit_rotation(&mut self, index: usize) -> QueryResult<()> {
        let file = &self.files[index];
        let name = names::of(&file.path);
        let Some((closest, _)) = file.origins.first() else { return Ok(()) };
        if names::is_temporary(&name) || file.stamp.size == 0 {
            return Ok(());
        }

        let recency = self.recency(file, &closest.path);
        let is_compressed = names::is_compressed(&name) || self.contents.is_compressed(file)?;
        if is_compressed && recency != Recency::New {
            // Later scans skip the archive by its age or its inode, without decompressing it.
            if recency == Recency::JustBeforeFirstScan
                && let Some(number) = self.add(closest, State::Ignored, Mark::default())
            {
                self.assign(number, index);
            }
            return Ok(());
        }

        let prefix = self.contents.prefix(file)?;
        if prefix.is_empty() || self.is_copy(file, &prefix)? {
            return Ok(());
        }

        let end = self.contents.end(file)?;
        let rotated_from = match recency {
            Recency::New => self.rotated_from(file, is_compressed, &prefix),
            Recency::Old | Recency::JustBeforeFirstScan => None,
        };
        if recency == Recency::New && rotated_from.is_none() {
            if self.listing.is_torn_at(&file.path) {
                // The rotation may have happened after the live file was listed.
                return Err(Unavailable::Pending);
            }
            self.notify(&file.path, Notice::NoRotation(closest.path.clone()));
        }

        let (origin, state) = match rotated_from {
            Some(origin) => (origin, State::Active),
            None => (closest, State::Ignored),
        };
        if let Some(number) = self.add(origin, state, Mark::default()) {
            self.assign_sampled(number, index, &prefix, end);
            self.order_before_newer(file, &origin.path);
        }
        Ok(())
    }

    fn recency(&self, file: &ListedFile, log_path: &Path) -> Recency {
        let modified = file.stamp.modified;
        match self.table.scanned_at(log_path) {
            Some(scanned_at) if modified < scanned_at => Recency::Old,
            Some(_) => Recency::New,
            None if modified < self.now.wall.saturating_sub(TIME_SLACK) => Recency::Old,
            None => Recency::JustBeforeFirstScan,
        }
    }

    /// Returns the log that may have been rotated into `file`, which starts with `prefix`, since
    /// the last scan. If there are several, returns the one with the most similar name.
    fn rotated_from(
        &self,
        file: &'a ListedFile,
        is_compressed: bool,
        prefix: &[u8],
    ) -> Option<&'a Target> {
        let delay = if is_compressed { COMPRESSION_DELAY_MAX } else { LAST_WRITE_DELAY_MAX };
        let written = file.stamp.modified.saturating_sub(delay);

        for (origin, style) in &file.origins {
            if self.was_rotated(&origin.path, *style, written, prefix) {
                return Some(origin);
            }
        }
        None
    }

    /// Returns whether the log at `path` may have been rotated since the last scan into a newly
    /// found file. That file starts with `prefix`, was last written at about `written` (Unix
    /// nanoseconds), and has a name of the given `style`.
    fn was_rotated(&self, path: &Path, style: Style, written: u64, prefix: &[u8]) -> bool {
        let known = self.table.at(path).filter(|known| known.saved.state != State::Ignored);
        let (current, earlier): (Vec<_>, Vec<_>) =
            known.partition(|known| known.location.is_some() && !known.is_rotated);
        let is_newer = |known: &&Generation| written <= known.saved.since;
        match style {
            Style::Ambiguous => {
                !earlier.is_empty()
                    && current.iter().all(|known| is_newer(known) && known.cursor.offset == 0)
            }
            // Truncating a file that is empty or a bare header leaves no trace.
            _ => {
                current.is_empty()
                    || current
                        .iter()
                        .any(|known| is_newer(known) || known.saved.head.matches(prefix))
            }
        }
    }

    fn order_before_newer(&mut self, file: &ListedFile, path: &Path) {
        let newer = self.table.at(path).filter(|known| {
            let is_newer =
                |other: &ListedFile| !known.is_rotated || age(other, path) > age(file, path);
            // A generation has no file while it is being renamed or its archive is inspected.
            let was_newer = known.saved.stamp.modified > file.stamp.modified;
            known.cursor.offset == 0
                && known.is_followed()
                && self.holder(known).map_or(was_newer, is_newer)
        });
        let newer: BTreeSet<_> =
            newer.map(|known| (known.saved.rank, known.saved.number)).collect();

        for (_, number) in newer {
            self.table.move_last(number);
        }
    }

    fn add(&mut self, target: &Target, state: State, committed: Mark) -> Option<u32> {
        let saved =
            Checkpoint { committed, ..Checkpoint::new(state, target.path.clone(), self.now.wall) };
        let follows_rotation =
            state == State::Active && self.table.at(&target.path).next().is_some();
        let generation = Generation { rule: Some(target.rule.clone()), ..Generation::new(saved) };
        let Some(number) = self.table.add(generation) else {
            self.notify(&Path::new(target.rule.pattern.as_str()).into(), Notice::TooManyFiles);
            return None;
        };

        if follows_rotation {
            // The rotation may still be under way: confirm the order with another scan.
            self.outcome.held.insert(number);
        }
        Some(number)
    }

    /// Reports generation `number` as lost if no file has held its content for a grace period. This
    /// is the last step of a scan.
    fn report_if_lost(&mut self, number: u32) {
        let Some(known) = self.table.get(number) else { return };
        let is_missing = known.is_followed() && known.location.is_none();
        if !is_missing || self.undecided.contains(&number) {
            return;
        }
        let known = known.clone();

        let since = known.missing_since.unwrap_or(self.now.moment);
        let grace =
            if self.listing.is_torn_at(&known.saved.path) { TORN_GRACE } else { MISSING_GRACE };
        if self.now.moment.since(since) < grace {
            self.table.update(number, |known| known.missing_since = Some(since));
            self.postpone(&known, Unavailable::Pending);
            return;
        }

        if known.saved.state == State::Drained {
            self.table.update(number, |known| known.complete(self.now.wall));
            return;
        }

        if let Some(notice) = loss_notice(&known) {
            self.notify(&known.saved.path, notice);
        }
        self.table.update(number, |known| {
            known.saved.state = State::Lost;
            known.saved.since = self.now.wall;
        });
    }
}

/// Returns what to report, if anything, about a generation that no file holds.
fn loss_notice(known: &Generation) -> Option<Notice> {
    if known.saved.is_excluded {
        return None;
    }

    let bytes = known.unread_bytes();
    if bytes == 0 {
        // Only the events tell whether it had more lines; see the module `truncation`.
        if known.is_truncated {
            return None;
        }
        // Every upgrade deletes the previous sidecar's log while no sidecar runs.
        if pod::is_of_logdrive(&known.saved.path) {
            return None;
        }
        if pod::is_container_path(&known.saved.path) {
            return Some(Notice::Vanished);
        }
    }
    let loss = FileLoss::new(bytes, &known.saved.head);
    let offset = known.cursor.offset;
    Some(if known.is_given_up {
        Notice::GivenUp { offset, loss }
    } else {
        Notice::Lost { offset, loss }
    })
}

/// Whether a file is an archive that does not have its magic bytes yet.
fn is_stub(file: &ListedFile) -> bool {
    let name = names::of(&file.path);
    let is_temporary_rotation = names::is_temporary(&name) && !file.origins.is_empty();
    file.stamp.size < MAGIC_BYTES && (names::is_compressed(&name) || is_temporary_rotation)
}

/// Returns the offset and checksum that a file must match to count as holding the content of
/// `known`: the end if the generation is complete or ignored, and otherwise the read position.
fn required_mark(known: &Generation) -> Mark {
    match known.saved.state {
        State::Complete | State::Ignored => known.saved.end,
        _ => known.cursor,
    }
}

/// Returns the offset up to which the saved checksums of `known` reach. The higher it is, the less
/// likely another file matches them by chance.
fn verified_bytes(known: &Generation) -> u64 {
    required_mark(known).offset.max(known.saved.head.length.into())
}

/// Returns whether a glob matches `file` under the original log path of `known`, as opposed to a
/// rotated name.
fn replaces(file: &ListedFile, known: &Generation) -> bool {
    file.target.as_ref().is_some_and(|target| target.path == known.saved.path)
}

/// Returns whether `file`, which is not at the log path of `known`, may be its copy or archive.
fn may_be_rotation(file: &ListedFile, known: &Generation) -> bool {
    let saved = &known.saved;
    let is_distinctive = verified_bytes(known) >= DISTINCTIVE_BYTES && known.is_followed();
    let is_named = match verified_bytes(known) {
        0 => {
            known.is_followed()
                && file.target.is_none()
                && file.origins.iter().any(|(origin, _)| origin.path == saved.path)
        }
        _ => {
            !file.origins.is_empty() || names::of(&file.path).starts_with(&*names::of(&saved.path))
        }
    };
    let is_recent = file.stamp.modified.saturating_add(TIME_SLACK) >= saved.stamp.modified;
    let is_likely = is_distinctive || (is_named && is_recent);

    let is_allowed = known.rule.as_ref().is_some_and(|rule| !rule.excludes(&file.path));
    known.location.is_none() && is_allowed && is_likely
}

fn age(file: &ListedFile, original: &Path) -> impl Ord + use<> {
    names::age_key(&names::of(&file.path), &names::of(original), file.stamp.modified)
}
