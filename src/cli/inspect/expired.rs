//! Finds the records that retention has passed, and whose absence is therefore no loss.
//!
//! Those are the records that a receiver lists as deleted. A retired receiver has taken its list
//! with it, so they are also those that are as old, and precede all that remains of their run.

use std::collections::HashMap;
use std::ops::Range;
use std::path::PathBuf;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{End, WATERMARK_INTERVAL};
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::segments::{Deleted, EndFiles, RecordRanges, source};

use crate::inspect::ranges::Ranges;

/// A running client has sent a watermark within this time.
const WATERMARK_AGE_MS: i64 = 2 * WATERMARK_INTERVAL.as_millis() as i64;

#[derive(Default)]
pub(crate) struct Expired {
    /// The latest time that retention has reached in any directory, in Unix milliseconds.
    pub before_ms: Option<i64>,
    /// The deleted records, by an ID of their receiver.
    lists: HashMap<usize, RecordRanges>,
    /// The runs that had begun by `before_ms`, with the count that they had stated by then.
    counts: HashMap<InstanceId, u64>,
}

impl Expired {
    /// Reads `dirs`, ignoring the ends that were told before `from_ms`. Call it after reading the
    /// segments, because retention updates its list before it deletes one.
    pub(crate) fn read(dirs: &[PathBuf], from_ms: i64) -> Result<Self, SourceError> {
        let mut expired = Self::default();
        for (index, dir) in dirs.iter().enumerate() {
            expired.set_list(index, Deleted::read(dir).map_err(source::error_at(dir))?);
        }

        let Some(before_ms) = expired.before_ms else { return Ok(expired) };
        let mut add = |end: End| expired.add_end(&end);
        let recent_ms = from_ms.max(before_ms.saturating_sub(WATERMARK_AGE_MS));
        for dir in dirs {
            let ends = EndFiles::ends(dir).read(from_ms..=before_ms, &mut add);
            ends.map_err(source::error_at(dir))?;
            let watermarks = EndFiles::watermarks(dir).read(recent_ms..=before_ms, &mut add);
            watermarks.map_err(source::error_at(dir))?;
        }
        Ok(expired)
    }

    /// Replaces the list of one receiver.
    pub(crate) fn set_list(&mut self, receiver: usize, deleted: Deleted) {
        self.before_ms = self.before_ms.max(deleted.before_ms);
        self.lists.insert(receiver, deleted.into_records());
    }

    /// Notes what `end` says about the time that retention has passed.
    pub(super) fn add_end(&mut self, end: &End) {
        if self.before_ms.is_none() || end.first_ms.min(end.received_ms) > self.before_ms {
            return;
        }

        let count = self.counts.entry(end.instance).or_default();
        if end.received_ms <= self.before_ms {
            *count = end.records.max(*count);
        }
    }

    fn listed(&self, instance: InstanceId) -> impl Iterator<Item = &Range<u64>> {
        self.lists.values().filter_map(move |list| list.get(&instance)).flatten()
    }

    /// Returns the number after the last record of `instance` that may have expired.
    pub(super) fn end_of(&self, instance: InstanceId) -> u64 {
        let count = self.counts.get(&instance).copied().unwrap_or(0);
        self.listed(instance).map(|records| records.end).fold(count, u64::max)
    }

    /// Returns the expired records of an instance that is stored from the number `first_kept` on.
    /// If retention has not reached `since_ms`, they include all before the last deleted one.
    pub(super) fn records_of(
        &self,
        instance: InstanceId,
        first_kept: u64,
        since_ms: i64,
    ) -> Vec<Range<u64>> {
        let mut expired = Ranges::of(self.listed(instance).cloned());
        if self.before_ms.is_some_and(|before_ms| before_ms <= since_ms) {
            expired.add(0, self.end_of(instance));
        } else if self.counts.contains_key(&instance) {
            expired.add(0, self.end_of(instance).min(first_kept));
        }
        expired.coverage().covered
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lists.values().all(RecordRanges::is_empty)
    }
}
