//! The stored batches that have pending records: finds them, loads them and saves their outcomes.
//!
//! A batch enters and leaves its queue together with its segment's totals of pending batches, so
//! the two always agree.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::storage::spool::contents::Scan;
use crate::storage::spool::disk::is_transient_error;
use crate::storage::spool::format::STATE_STORED;
use crate::storage::spool::frame::Frame;
use crate::storage::spool::index::{Bucket, Entry, Index, QueueInfo, QueueKey, Queueing};
use crate::storage::spool::log::{SegmentLog, Unavailable};
use crate::storage::spool::outcome_cache::{OutcomeCache, read_outcomes};
use crate::storage::spool::outcomes::Outcomes;
use crate::storage::spool::scan::Trust;
use crate::storage::spool::segment::Segment;
use crate::storage::spool::segment_state::{FrameTotals, SegmentState};

/// A change to the set of pending batches, with the numbers of the batch's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BatchChange {
    Added(Range<u64>),
    Removed(Range<u64>),
}

/// The batches of a spool that have pending records, by queue.
#[derive(Debug, Default)]
pub(super) struct PendingBatches {
    pub(super) queueing: Queueing,
    index: Index,
    pub(super) outcomes: OutcomeCache,
    /// The changes that have not been taken yet. `None` if changes are not tracked.
    pub(super) changes: Option<Vec<BatchChange>>,
}

impl PendingBatches {
    pub(super) fn queues(&self) -> impl Iterator<Item = (&QueueKey, QueueInfo)> {
        self.index.queues()
    }

    pub(super) fn queue(&self, key: &QueueKey) -> Option<QueueInfo> {
        self.index.queue(key)
    }

    pub(super) fn keys(&self) -> Vec<QueueKey> {
        self.queues().map(|(key, _)| key.clone()).collect()
    }

    /// Adds a batch to its queue and to the pending totals of its segment, `tracked`.
    pub(super) fn insert(&mut self, tracked: &mut SegmentState, key: QueueKey, entry: Entry) {
        tracked.unresolved.add(&entry.totals());
        if let Some(changes) = &mut self.changes {
            changes.push(BatchChange::Added(entry.records()));
        }
        self.index.insert(key, entry);
    }

    /// As for [`Index::skip`].
    pub(super) fn skip(&mut self, key: &QueueKey, entry: &Entry) {
        self.index.skip(key, entry);
    }

    /// Removes a batch from its queue and from its segment's pending totals. The caller must
    /// already have added the batch's records to the segment's outcome counts.
    fn remove(&mut self, log: &mut SegmentLog, key: &QueueKey, entry: &Entry) {
        let at = log.locate(entry.segment);
        log.tracked[at].remove(&entry.totals());
        self.index.remove(key, entry);
        self.outcomes.remove(entry);

        if let Some(changes) = &mut self.changes {
            changes.push(BatchChange::Removed(entry.records()));
        }
    }

    /// Forgets the batches within `records`, whose segments a compaction has replaced.
    pub(super) fn remove_segments(&mut self, records: &Range<u64>) {
        self.index.remove_segments(records);
        self.outcomes.evict_tables();
    }

    /// Returns the queue's first pending batch that contains `record` or comes after it.
    pub(super) fn find(
        &mut self,
        log: &mut SegmentLog,
        key: &QueueKey,
        record: u64,
    ) -> Result<Option<Entry>, Unavailable> {
        let entry = loop {
            match self.index.find(key, record) {
                Ok(None) => return Ok(None),
                Ok(Some(entry)) => break *entry,
                Err(bucket) => self.load_bucket(log, key, &bucket)?,
            }
        };

        // Without its outcome table, a frame's resolved records would be sent again.
        if entry.is_partial
            && let Err(error) = log.open_segment_of(&entry)
            && is_transient_error(&error)
        {
            log.record_error("open a segment in", Err(error));
            return Err(Unavailable);
        }

        Ok(Some(entry))
    }

    /// Loads the batch of `entry`, or returns `None` if it is no longer in the queue. A corrupt
    /// batch is removed from the queue, and its records count as damaged.
    pub(super) fn load(
        &mut self,
        log: &mut SegmentLog,
        key: &QueueKey,
        entry: &Entry,
        trust: Trust,
    ) -> Result<Option<Frame>, Unavailable> {
        // The batch may have been moved, resolved or unloaded since the caller found it.
        let found = self.find(log, key, entry.first_record)?;
        let Some(entry) = &found.filter(|it| it.first_record < entry.records().end) else {
            return Ok(None);
        };

        let at = log.locate(entry.segment);
        let scan = log.rescan(at, &entry.extent(), trust)?;
        let frame = scan.iter().flat_map(Scan::frames).find(|it| it.records() == entry.records());
        if frame.is_some() {
            return Ok(frame);
        }

        // The batch is lost. Those of its records that have an outcome keep it.
        let outcomes = self.outcomes.load(log, entry).clone();
        let tracked = &mut log.tracked[at];
        tracked.partial.subtract(&outcomes.counts());
        tracked.counts.add(&outcomes.counts());
        tracked.counts.damaged += outcomes.unresolved_count();
        log.record_all_damage(at, outcomes.unresolved(&entry.records()), scan.is_none());
        self.remove(log, key, entry);
        Ok(None)
    }

    /// Returns the ranges of the batch's records that have no outcome yet. The batch must still be
    /// in its queue.
    pub(super) fn unresolved(&mut self, log: &mut SegmentLog, entry: &Entry) -> Vec<Range<u64>> {
        if entry.is_partial || self.outcomes.contains(entry.first_record) {
            return self.outcomes.load(log, entry).unresolved(&entry.records()).collect();
        }
        vec![entry.records()]
    }

    /// Rebuilds the index entries of `bucket`, a series of consecutive batches of the queue `key`,
    /// by reading their segment again. The entries had been evicted to save memory. Batches that
    /// can no longer be found count as damaged.
    fn load_bucket(
        &mut self,
        log: &mut SegmentLog,
        key: &QueueKey,
        bucket: &Bucket,
    ) -> Result<(), Unavailable> {
        let at = log.locate(bucket.first.segment);
        let extent = bucket.first.extent().start..bucket.last.extent().end;
        // Checksums are verified, so that a corrupt header is not mistaken for a frame of the
        // bucket.
        let scan = log.rescan(at, &extent, Trust::Nothing)?;

        let mut entries = Vec::new();
        let mut gaps = Vec::new();
        let mut missing = bucket.totals;
        let mut rest = bucket.first.first_record..bucket.last.records().end;
        let has_partial = log.tracked[at].partial.records() > 0;
        for frame in scan.iter().flat_map(Scan::frames) {
            let records = frame.records();
            if records.start < rest.start || records.end > rest.end {
                continue;
            }
            gaps.push(rest.start..records.start);
            rest.start = records.end;

            let is_partial =
                (has_partial && frame.has_table()) || self.outcomes.contains(records.start);
            let entry = Entry::of(&frame, bucket.first.segment, is_partial);
            let is_pending_in_queue =
                self.queueing.key_of(&frame) == *key && !bucket.resolved.contains(&records.start);
            if is_pending_in_queue && missing.covers(&entry.totals()) {
                missing.subtract(&entry.totals());
                entries.push(entry);
            }
        }

        if missing != FrameTotals::default() {
            // The gaps may include resolved records, and those of other queues.
            log.record_all_damage(at, gaps.into_iter().chain([rest]), scan.is_none());
            log.tracked[at].counts.damaged += missing.records;
            log.tracked[at].remove(&missing);
        }

        self.index.load(key, bucket, entries);
        Ok(())
    }

    /// Stores `state` as the outcome of the batch's pending records within `records`, and returns
    /// their ranges. Returns `Unavailable`, and leaves them pending, if the segment cannot be
    /// opened at present. After any other error they are resolved in memory.
    pub(super) fn resolve(
        &mut self,
        log: &mut SegmentLog,
        key: &QueueKey,
        entry: &Entry,
        records: &Range<u64>,
        state: u8,
    ) -> Result<Vec<Range<u64>>, Unavailable> {
        let segment = log.open_segment_of(entry);
        if segment.as_ref().is_err_and(is_transient_error) {
            log.record_error("save a batch's outcome in", segment.map(drop));
            return Err(Unavailable);
        }

        let at = log.locate(entry.segment);
        log.tracked[at].is_changing = true;
        if entry.is_partial || !entry.is_within(records) {
            return Ok(self.resolve_part(log, key, entry, segment, records, state));
        }

        let stored = segment.and_then(|segment| segment.set_state(entry.extent().start, state));
        log.record_error("save a batch's outcome in", stored);

        log.tracked[at].counts.count(state, entry.record_count.into());
        self.remove(log, key, entry);
        Ok(vec![entry.records()])
    }

    /// Does the work of [`PendingBatches::resolve`] for a batch whose records do not all get their
    /// outcome at once.
    fn resolve_part(
        &mut self,
        log: &mut SegmentLog,
        key: &QueueKey,
        entry: &Entry,
        segment: io::Result<Arc<Segment>>,
        records: &Range<u64>,
        state: u8,
    ) -> Vec<Range<u64>> {
        let outcomes = self.outcomes.load(log, entry);
        let resolved = outcomes.resolve(records, state);

        let stored = segment.and_then(|it| save_outcomes(&it, entry, outcomes, records, state));
        log.record_error("save a batch's outcome in", stored);

        let at = log.locate(entry.segment);
        let tracked = &mut log.tracked[at];
        tracked.partial.count(state, resolved.iter().map(|it| it.end - it.start).sum());

        if outcomes.unresolved_count() == 0 {
            let counts = outcomes.counts();
            tracked.partial.subtract(&counts);
            tracked.counts.add(&counts);
            self.remove(log, key, entry);
        } else if !entry.is_partial
            && let Ok(Some(indexed)) = self.index.find(key, entry.first_record)
        {
            indexed.is_partial = true;
        }

        resolved
    }
}

/// Saves the `outcomes` of a batch, in which `records` have just been resolved with `state`.
fn save_outcomes(
    segment: &Segment,
    entry: &Entry,
    outcomes: &Outcomes,
    records: &Range<u64>,
    state: u8,
) -> io::Result<()> {
    let offset = entry.extent().start;
    if outcomes.are_all(state) {
        segment.set_state(offset, state)
    } else if entry.has_table {
        // The state word stays unset, or it would override a table word that is later lost.
        let (first, words) = outcomes.table_words(records);
        segment.store_words(entry.table_offset() + 8 * first, &words)
    } else {
        // Unless one state tells the truth, the records are sent again after a crash.
        let state = outcomes.common_state_beyond(&read_outcomes(segment, entry));
        segment.set_state(offset, state.unwrap_or(STATE_STORED))
    }
}
