//! The generations that the source knows, in memory.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;

use glob::Pattern;
use logdrive::internals::cli::accounting::Moment;

use crate::parser::time::PreviousTime;
use crate::sidecar::files::checkpoint::{Checkpoint, Decoded, ReadTime, State};
use crate::sidecar::files::fingerprint::{Head, Mark};
use crate::sidecar::files::globs;
use crate::sidecar::files::rules::Rule;

pub(crate) const GENERATIONS_MAX: usize = 100_000;

#[derive(Clone, Debug)]
pub(crate) struct Generation {
    pub(crate) saved: Checkpoint,
    /// The read position. It is ahead of `saved.committed` while records that were read are not yet
    /// in the spool.
    pub(crate) cursor: Mark,
    /// The file offset after the last read that produced a record. Once it is committed, everything
    /// up to `cursor` is either in the spool or was filtered out.
    pub(crate) emitted: u64,
    /// `None` if no glob matches its path any more.
    pub(crate) rule: Option<Arc<Rule>>,
    /// The path of the file that currently holds this content. It changes with each rotation, and
    /// is `None` if no such file is known.
    pub(crate) location: Option<Arc<Path>>,
    /// Whether the content is no longer in the live log file, because it was renamed, copied away
    /// or deleted.
    pub(crate) is_rotated: bool,
    /// Whether the file is deleted and reachable only through an open descriptor.
    pub(crate) is_deleted: bool,
    /// Whether the file that held this content was truncated or overwritten while it was followed.
    pub(crate) is_truncated: bool,
    /// Whether its deleted file was closed with unread lines, because of `deleted_bytes_max`.
    pub(crate) is_given_up: bool,
    /// The size up to which a power failure may have left a hole. NULs that are written later are
    /// text. It is `None` until this run has found the file.
    pub(crate) holes_until: Option<u64>,
    /// A hole that begins before this offset gets no warning: it has had one, is preallocated
    /// space, or is older than the first scan.
    pub(crate) holes_known_until: u64,
    pub(crate) missing_since: Option<Moment>,
    /// When it was last found, written to or rotated.
    pub(crate) changed_at: Moment,
    /// The time of its last record that had a timestamp.
    pub(crate) previous: Option<PreviousTime>,
}

impl Generation {
    pub(crate) fn new(saved: Checkpoint) -> Self {
        Self {
            cursor: saved.committed,
            emitted: 0,
            holes_until: None,
            holes_known_until: if saved.ends_with_nuls() { saved.stamp.size } else { 0 },
            saved,
            rule: None,
            location: None,
            is_rotated: false,
            is_deleted: false,
            is_truncated: false,
            is_given_up: false,
            missing_since: None,
            changed_at: Moment(0),
            previous: None,
        }
    }

    /// Returns whether this generation is still being read: a rule matches it, and it is not
    /// complete, lost or ignored.
    pub(crate) fn is_followed(&self) -> bool {
        self.rule.is_some() && matches!(self.saved.state, State::Active | State::Drained)
    }

    /// Returns whether this generation is followed, and is in the file that its log is written to.
    pub(crate) fn is_live(&self) -> bool {
        self.is_followed() && self.location.is_some() && !self.is_rotated
    }

    pub(crate) fn unread_bytes(&self) -> u64 {
        self.saved.end.offset.saturating_sub(self.cursor.offset)
    }

    pub(crate) fn is_committed(&self) -> bool {
        self.saved.committed.offset >= self.emitted
    }

    /// Records that the cursor is at the final end of the content.
    pub(crate) fn complete(&mut self, now: u64) {
        self.saved.state = State::Complete;
        self.saved.end = self.cursor;
        self.saved.since = now;
    }

    /// Sets the end of the content, for the file that `saved.stamp` describes.
    pub(crate) fn set_end(&mut self, end: Mark) {
        self.saved.end = end;
        if self.saved.ends_with_nuls() {
            self.holes_known_until = self.saved.stamp.size;
        }
    }

    /// Recomputes the checksums of the file's start if `prefix`, its first bytes, is longer than
    /// what they cover. `now` is in Unix nanoseconds.
    pub(crate) fn extend_head(&mut self, prefix: &[u8], now: u64) {
        if prefix.len() > self.saved.head.length.into() {
            self.saved.head = Head::of(prefix);
            self.saved.since = now.max(self.saved.stamp.modified);
        }
    }

    fn checkpoint(&self) -> Checkpoint {
        if self.is_committed() {
            return self.saved.clone();
        }

        // After a crash, uncommitted records have to be read again. If their file is lost, the next
        // run reports only them, because the rest has been reported.
        let end = if self.saved.state == State::Lost { self.cursor } else { self.saved.end };
        Checkpoint { state: State::Active, end, ..self.saved.clone() }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(crate) read_time: ReadTime,
    generations: BTreeMap<u32, Box<Generation>>,
    by_path: HashMap<Arc<Path>, Vec<u32>>,
    /// Every glob that was ever scanned, with a checkpoint that stores the time of its last scan.
    globs: Vec<(Pattern, Checkpoint)>,
    next_number: u32,
    /// The numbers of the entries that differ from the checkpoint file.
    changed: BTreeSet<u32>,
}

impl Table {
    pub(crate) fn new(decoded: Decoded) -> Self {
        let numbers = decoded.checkpoints.iter().map(|saved| saved.number.saturating_add(1));
        let next_number = numbers.chain(decoded.header.map(|(_, next)| next)).fold(1, u32::max);
        let mut table = Self { next_number, ..Self::default() };
        for saved in decoded.checkpoints {
            if saved.state != State::Glob {
                table.insert(Generation::new(saved));
            } else if let Ok(pattern) = Pattern::new(&saved.path.to_string_lossy()) {
                table.set_scanned(&pattern, saved.since);
            }
        }

        let scanned_at = table.last_scan();
        let estimate = ReadTime { read_until: scanned_at, listed_at: scanned_at, pause: None };
        table.read_time = decoded.read_time.unwrap_or(estimate);
        table
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Generation> {
        self.generations.values().map(|generation| &**generation)
    }

    pub(crate) fn get(&self, number: u32) -> Option<&Generation> {
        self.generations.get(&number).map(|generation| &**generation)
    }

    /// Returns the generations of the log at `path`: its current content and its known rotations.
    pub(crate) fn at(&self, path: &Path) -> impl Iterator<Item = &Generation> + use<'_> {
        self.by_path.get(path).into_iter().flatten().filter_map(|number| self.get(*number))
    }

    /// Returns the table's own `Arc` for `path`, to avoid another allocation. Returns `None` if the
    /// table has no entry for that path.
    pub(crate) fn known_path(&self, path: &Path) -> Option<Arc<Path>> {
        self.by_path.get_key_value(path).map(|(path, _)| path.clone())
    }

    /// Applies `change` to generation `number`, and marks its checkpoint for saving if that
    /// changed. `change` must not alter the path, by which the table is indexed.
    pub(crate) fn update(&mut self, number: u32, change: impl FnOnce(&mut Generation)) {
        let Some(generation) = self.generations.get_mut(&number) else { return };
        let before = generation.checkpoint();
        change(generation);

        if generation.is_committed() {
            // Filtered lines are in no spool group, so nothing else commits them.
            generation.saved.committed = generation.cursor;
        }
        if generation.checkpoint() != before {
            self.changed.insert(number);
        }
    }

    /// Records that everything before `mark` is in the spool.
    pub(crate) fn commit(&mut self, number: u32, mark: Mark) {
        self.update(number, |generation| {
            if mark.offset > generation.saved.committed.offset {
                generation.saved.committed = mark;
            }
            if mark.offset > generation.cursor.offset {
                generation.cursor = mark;
                generation.saved.state = State::Active;
                // The file has changed since its stamp was saved.
                generation.saved.stamp.size = 0;
            }
        });
    }

    /// Adds a generation, to be read after all others of the same log. Returns its new checkpoint
    /// number, or `None` if the table is full.
    pub(crate) fn add(&mut self, mut generation: Generation) -> Option<u32> {
        if self.generations.len() >= GENERATIONS_MAX {
            return None;
        }
        let number = self.take_number();
        generation.saved.number = number;
        generation.saved.rank = number;
        self.insert(generation);
        Some(number)
    }

    /// Changes the read order so that generation `number` comes after all others of the same log.
    pub(crate) fn move_last(&mut self, number: u32) {
        let rank = self.take_number();
        self.update(number, |generation| generation.saved.rank = rank);
    }

    pub(crate) fn set_path(&mut self, number: u32, path: Arc<Path>) {
        if let Some(mut generation) = self.remove(number) {
            generation.saved.path = path;
            self.insert(generation);
        }
    }

    pub(crate) fn remove(&mut self, number: u32) -> Option<Generation> {
        let generation = self.generations.remove(&number)?;
        self.changed.insert(number);

        let numbers = self.by_path.get_mut(&generation.saved.path)?;
        numbers.retain(|other| *other != number);
        if numbers.is_empty() {
            self.by_path.remove(&generation.saved.path);
        }
        Some(*generation)
    }

    /// Returns the time, in Unix nanoseconds, up to which scans have seen all rotations of the log
    /// at `path`. Returns `None` if no glob that was ever scanned matches `path`.
    pub(crate) fn scanned_at(&self, path: &Path) -> Option<u64> {
        let matching = self.globs.iter().filter(|(pattern, _)| globs::matches(pattern, path));
        matching.map(|(_, saved)| saved.since).max()
    }

    /// Returns the time of the most recent scan of any glob.
    pub(crate) fn last_scan(&self) -> u64 {
        self.globs.iter().map(|(_, saved)| saved.since).max().unwrap_or(0)
    }

    pub(crate) fn knows_glob(&self, pattern: &Pattern) -> bool {
        self.globs.iter().any(|(known, _)| known == pattern)
    }

    pub(crate) fn set_scanned(&mut self, pattern: &Pattern, time: u64) {
        if !self.knows_glob(pattern) {
            let saved = Checkpoint::new(State::Glob, Path::new(pattern.as_str()).into(), time);
            let number = self.take_number();
            self.globs.push((pattern.clone(), Checkpoint { number, ..saved }));
        }

        for (_, saved) in self.globs.iter_mut().filter(|(known, _)| known == pattern) {
            saved.since = time;
            self.changed.insert(saved.number);
        }
    }

    pub(crate) fn next_number(&self) -> u32 {
        self.next_number
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<u32> {
        std::mem::take(&mut self.changed)
    }

    pub(crate) fn checkpoint(&self, number: u32) -> Option<Checkpoint> {
        let glob =
            || self.globs.iter().map(|(_, saved)| saved).find(|saved| saved.number == number);
        self.get(number).map(Generation::checkpoint).or_else(|| glob().cloned())
    }

    pub(crate) fn checkpoints(&self) -> impl Iterator<Item = Checkpoint> {
        let globs = self.globs.iter().map(|(_, saved)| saved.clone());
        self.iter().map(Generation::checkpoint).chain(globs)
    }

    fn take_number(&mut self) -> u32 {
        let number = self.next_number;
        self.next_number = number.wrapping_add(1);
        number
    }

    fn insert(&mut self, generation: Generation) {
        let number = generation.saved.number;
        self.remove(number);
        self.by_path.entry(generation.saved.path.clone()).or_default().push(number);
        self.generations.insert(number, Box::new(generation));
        self.changed.insert(number);
    }
}
