//! The sender's half of a spool: returns the pending batches and takes their outcomes.
//!
//! The sender identifies records by number and holds no file offsets, so stored batches (frames)
//! can move at any time.

use std::ops::Range;
use std::{io, mem};

use crate::primitives::loss::Loss;
use crate::storage::spool::compactor::SegmentCompactor;
use crate::storage::spool::frame::Frame;
use crate::storage::spool::index::{Entry, QueueInfo, QueueKey, Queueing};
use crate::storage::spool::indexer::Indexer;
use crate::storage::spool::log::{SegmentLog, Unavailable};
use crate::storage::spool::pending::{BatchChange, PendingBatches};
use crate::storage::spool::saved_batches::SavedBatches;
use crate::storage::spool::scan::Trust;
use crate::storage::spool::segment_state::{FrameTotals, LogPosition};
use crate::storage::spool::send_log::{EntryId, SavedBatch};
use crate::storage::spool::send_log_writer::SendLogWriter;
use crate::storage::spool::unreadable::ResolvedWatermark;
use crate::storage::spool::{Damage, Resolution, SendState, SpoolError, Totals};
use crate::sys::faults::{Canary, Point, crash_point, is_broken};

/// The reader's progress, in batch numbers. Each is `None` if there is no such batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchWatermarks {
    /// Every batch up to and including this one has an outcome.
    pub(crate) resolved: Option<u64>,
    /// The newest batch that the reader has seen.
    pub(crate) indexed: Option<u64>,
}

/// The reading half of a spool, which loads stored batches and saves their outcomes. It is `Send`,
/// and used by one thread at a time.
#[derive(Debug)]
pub struct Reader {
    log: SegmentLog,
    indexer: Indexer,
    pending: PendingBatches,
    saved: SavedBatches,
    /// The record number from which [`Reader::next`] searches for the next pending batch: the
    /// number after the last batch that it returned.
    next_record: u64,
    /// See [`Reader::take_unsaved_outcome`].
    has_unsaved_outcome: bool,
}

impl Reader {
    /// Creates a reader that starts at the oldest segment of `log`. `end` is the position after the
    /// last record that recovery found, or the default position for a new spool.
    pub(super) fn new(mut log: SegmentLog, end: LogPosition) -> Self {
        let saved = log.send_log_writer().recover(end.record);
        Self {
            indexer: Indexer::new(&log, end),
            pending: PendingBatches::default(),
            saved: SavedBatches::new(saved),
            next_record: 0,
            has_unsaved_outcome: false,
            log,
        }
    }

    /// Sets how batches are divided into queues. If `tracks_batches` is set, the reader also notes
    /// each batch that becomes pending or is resolved, for [`Reader::take_batch_changes`]. Call
    /// this before the reader scans any segment.
    pub(crate) fn configure(&mut self, queueing: Queueing, tracks_batches: bool) {
        self.pending.queueing = queueing;
        self.pending.changes = tracks_batches.then(Vec::new);
    }

    /// Returns access to the send log, which stores the sequence numbers of unacknowledged Kafka
    /// batches.
    pub(crate) fn send_log(&mut self) -> SendLogWriter<'_> {
        self.log.send_log_writer()
    }

    /// Returns the compactor of this spool's segments.
    pub(crate) fn compactor(&mut self) -> SegmentCompactor<'_> {
        let Self { log, indexer, pending, .. } = self;
        SegmentCompactor { log, indexer, pending }
    }

    /// Merges a few consecutive segments that are small, or at least half resolved, into one file
    /// with only their pending batches. Returns whether that freed space.
    pub fn compact_sparse(&mut self) -> bool {
        self.compactor().compact(true, None, |_, _| None)
    }

    /// Returns how many records were committed to the spool since its creation, and how many of
    /// them are pending, delivered, unconfirmed, dropped or damaged.
    pub fn totals(&self) -> Totals {
        let mut counts = self.log.ledger.counts;
        let mut unresolved = FrameTotals::default();
        for tracked in &self.log.tracked {
            counts.add(&tracked.counts);
            unresolved.add(&tracked.unresolved);
            // Corrupt outcomes can overstate the partial counts.
            if tracked.partial.records() < tracked.unresolved.records {
                counts.add(&tracked.partial);
                unresolved.records -= tracked.partial.records();
            }
        }

        // The published position is loaded first, so that the counts are at least as new.
        let unindexed_bytes = self.indexer.unindexed_bytes(&self.log);
        let (records, batches) = self.log.shared.counts();
        let indexed = self.indexer.position();

        Totals {
            // A dead process may have assigned numbers to more records than it published.
            records: records.max(indexed.record),
            batches,
            delivered: counts.delivered,
            unconfirmed: counts.unconfirmed,
            dropped: counts.dropped,
            damaged: counts.damaged,
            stored_records: unresolved.records + records.saturating_sub(indexed.record),
            stored_batches: unresolved.batches + batches.saturating_sub(indexed.batches),
            stored_bytes: unresolved.bytes + unindexed_bytes,
        }
    }

    /// Whether every record that the writer has made visible so far is resolved, and no record that
    /// could not be read back still waits to be reported as lost. The writer may add more records.
    pub fn is_drained(&self) -> bool {
        self.is_indexed() && self.queues().next().is_none() && self.log.unreadable.is_none()
    }

    /// Whether this process wrote records to the spool that it could not read back, and has not yet
    /// reported them as lost.
    ///
    /// The statistics already count them as damaged. The loss report waits until their segment is
    /// freed, because after a crash the next process may still be able to read them.
    pub fn has_unreadable_records(&self) -> bool {
        !self.log.unreadable.is_none()
    }

    /// Returns which records have a final outcome so far. The caller saves this in the arena, so
    /// that recovery does not report those records as lost if their segments were only in memory.
    pub fn resolved_watermark(&self) -> ResolvedWatermark {
        let before = self.resolved_end().min(self.log.first_lost.unwrap_or(u64::MAX));
        ResolvedWatermark { before, doubtful: self.log.unreadable.envelope.clone() }
    }

    /// Returns the record number below which no record is pending.
    pub(crate) fn resolved_end(&self) -> u64 {
        let pending = self.queues().map(|(_, queue)| queue.oldest.first_record);
        pending.fold(self.indexer.position().record, u64::min)
    }

    pub(crate) fn batch_watermarks(&self) -> BatchWatermarks {
        let indexed = self.indexer.last_batch();
        let oldest_pending = self.queues().map(|(_, queue)| queue.oldest.batch_number).min();
        let resolved = oldest_pending.map_or(indexed, |oldest| oldest.checked_sub(1));
        BatchWatermarks { resolved, indexed }
    }

    /// Returns the changes to the set of pending batches since the last call.
    pub(crate) fn take_batch_changes(&mut self) -> Vec<BatchChange> {
        self.pending.changes.as_mut().map(mem::take).unwrap_or_default()
    }

    /// Removes and returns the next report of corrupt data. The affected records are counted in
    /// [`Totals::damaged`].
    pub fn take_damage(&mut self) -> Option<Damage> {
        self.log.damages.pop_front()
    }

    /// Removes and returns the losses that the spool's previous owner may not have reported.
    /// Further indexing can find more.
    pub fn take_adopted_losses(&mut self) -> impl Iterator<Item = Loss> + use<> {
        mem::take(&mut self.indexer.adopted_losses).into_iter()
    }

    /// Returns the latest I/O error since the last call, if any.
    pub fn take_error(&mut self) -> Option<SpoolError> {
        self.log.error.take()
    }

    /// Tells the reader that the crashed process had used all record numbers below `record`.
    /// Records that are missing from the spool count as damaged, unless they were already resolved.
    /// If any are missing, nothing more may be committed to this spool.
    ///
    /// The ranges of lost records are saved in the ledger. Returns the ranges that could not be
    /// saved, which the caller must save elsewhere.
    pub fn expect_records_through(&mut self, record: u64) -> Vec<Loss> {
        self.indexer.expect_records_through(&mut self.log, record)
    }

    /// Tells the reader which records the spool's previous owner had resolved before it died. Such
    /// a record is not counted as damaged if it is missing from the spool. It counts as
    /// unconfirmed, because its actual outcome is no longer known.
    pub fn set_resolved_watermark(&mut self, ended: ResolvedWatermark) {
        self.indexer.resolved_at_crash = ended;
    }
}

/// Finding and loading stored batches.
impl Reader {
    /// Scans segments for batches that the reader has not seen yet, and adds them to the queues.
    /// Also frees segments that are no longer needed. Blocks on the disk.
    ///
    /// One call scans at most one segment of a dead process, but everything that this process's
    /// writer has made visible. Returns true if another call can scan more immediately.
    ///
    /// Corrupt data is skipped, counted and reported by [`Reader::take_damage`]. If memory or file
    /// descriptors run out, indexing stops and continues at the next call.
    pub fn index(&mut self) -> bool {
        let has_more = self.indexer.advance(&mut self.log, &mut self.pending);
        self.release();
        self.log.relocate_next();
        self.indexer.check(&self.log);
        has_more
    }

    /// Whether everything that was published is indexed.
    pub(crate) fn is_indexed(&self) -> bool {
        self.indexer.has_indexed_all(&self.log)
    }

    /// Returns the key and summary of each queue that has pending batches.
    pub(crate) fn queues(&self) -> impl Iterator<Item = (&QueueKey, QueueInfo)> {
        self.pending.queues()
    }

    /// Returns the oldest and newest pending batch of the queue `key` and its size in bytes, or
    /// `None` if it has no pending batches.
    pub(crate) fn queue(&self, key: &QueueKey) -> Option<QueueInfo> {
        self.pending.queue(key)
    }

    /// Returns the index entry of the queue's first pending batch that contains `record` or comes
    /// after it, or `None` if there is none.
    pub(crate) fn find(
        &mut self,
        key: &QueueKey,
        record: u64,
    ) -> Result<Option<Entry>, Unavailable> {
        self.pending.find(&mut self.log, key, record)
    }

    /// Loads the stored batch for an entry that [`Reader::find`] has returned. Returns `None` if
    /// the batch is no longer in the queue. A corrupt batch is removed from the queue, and its
    /// records count as damaged.
    pub(crate) fn load(
        &mut self,
        key: &QueueKey,
        entry: &Entry,
    ) -> Result<Option<Frame>, Unavailable> {
        self.pending.load(&mut self.log, key, entry, Trust::Own)
    }

    /// Returns the ranges of the batch's records that have no outcome yet. The batch must still be
    /// in its queue.
    pub(crate) fn unresolved(&mut self, entry: &Entry) -> Vec<Range<u64>> {
        self.pending.unresolved(&mut self.log, entry)
    }

    /// Returns the next pending batch in commit order, from any queue.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Option<Frame> {
        loop {
            let has_more = self.index();

            let mut heads = Vec::new();
            for key in self.pending.keys() {
                if let Some(entry) = self.find(&key, self.next_record).ok()? {
                    heads.push((key, entry));
                }
            }

            match heads.into_iter().min_by_key(|(_, entry)| entry.first_record) {
                Some((key, entry)) => {
                    if let Some(frame) = self.load(&key, &entry).ok()? {
                        self.next_record = entry.records().end;
                        return Some(frame);
                    }
                }
                None if has_more => {}
                None => return None,
            }
        }
    }

    /// Takes the Kafka batches that an earlier process may have sent, so that they can be resent
    /// with the same sequence numbers. Each comes with its queue and the ID of its send log entry.
    /// The batches that need resending do not overlap.
    ///
    /// Returns `None` if the segments with their records have not been scanned yet, or cannot be
    /// read at present.
    pub(crate) fn take_saved_batches(&mut self) -> Option<Vec<(QueueKey, EntryId, SavedBatch)>> {
        self.saved.take(&mut self.log, &mut self.indexer, &mut self.pending)
    }

    /// Treats the Kafka batches that are now in the send log as if they had just been recovered.
    /// [`Reader::take_saved_batches`] then returns them.
    pub(crate) fn reload_saved_batches(&mut self) {
        self.saved = SavedBatches::new(self.log.send_log.batches());
    }
}

/// Saving sequence numbers and outcomes with the stored batches.
impl Reader {
    /// Saves the producer ID and sequence number under which a stored batch is about to be sent
    /// whole to logdrive receivers, so that a resend after a crash is recognized as a duplicate.
    ///
    /// Once this returns, the saved state survives a crash, unless the write failed or the batch is
    /// only in memory. Fails if the batch is no longer pending.
    pub(crate) fn save_send_state(
        &mut self,
        frame: &Frame,
        send_state: &SendState,
    ) -> io::Result<()> {
        let key = self.pending.queueing.key_of(frame);
        let entry = match self.find(&key, frame.first_record()) {
            Ok(Some(entry)) if entry.records() == frame.records() => entry,
            Ok(_) | Err(Unavailable) => return Err(io::ErrorKind::NotFound.into()),
        };

        if !is_broken(Canary::SaveSequenceBeforeSend) {
            let segment = self.log.open_segment_of(&entry);
            let stored = segment.and_then(|it| it.set_send_state(entry.extent().start, send_state));
            self.log.record_error("save a batch's sequence number in", stored);
        }

        crash_point(Point::SequenceSaved);
        Ok(())
    }

    /// Stores `resolution` as the outcome of all records of the batch that are still pending.
    pub fn resolve(&mut self, frame: &Frame, resolution: Resolution) {
        self.release();
        self.resolve_records(&self.pending.queueing.key_of(frame), frame.records(), resolution);
    }

    /// Stores `resolution` as the outcome of the queue's pending records within `records`, and
    /// returns their ranges. Records whose segment is temporarily unavailable stay pending.
    pub(crate) fn resolve_records(
        &mut self,
        key: &QueueKey,
        mut records: Range<u64>,
        resolution: Resolution,
    ) -> Vec<Range<u64>> {
        let mut resolved = Vec::new();
        while !records.is_empty() {
            let entry = match self.find(key, records.start) {
                Ok(Some(entry)) if entry.first_record < records.end => entry,
                Ok(_) => break,
                Err(Unavailable) => {
                    self.has_unsaved_outcome = true;
                    break;
                }
            };

            let at = self.log.locate(entry.segment);
            let needs_table = !entry.has_table && !entry.is_within(&records);
            if needs_table && self.compactor().add_tables(at) {
                // The batch may have moved, so it must be found again.
                continue;
            }

            match self.pending.resolve(&mut self.log, key, &entry, &records, resolution.state()) {
                Ok(ranges) => {
                    if let Resolution::Dropped(reason) = resolution {
                        self.log.record_dropped(at, &ranges, reason);
                    }
                    // The first batch's vector is reused, which saves an allocation.
                    if resolved.is_empty() {
                        resolved = ranges;
                    } else {
                        resolved.extend(ranges);
                    }
                }
                Err(Unavailable) => self.has_unsaved_outcome = true,
            }
            records.start = entry.records().end;
        }

        crash_point(Point::Acknowledged);
        resolved
    }

    /// Returns whether [`Reader::resolve_records`] has left records pending since the last call.
    pub(crate) fn take_unsaved_outcome(&mut self) -> bool {
        mem::take(&mut self.has_unsaved_outcome)
    }

    /// Returns the number of each resolved record whose batch is still pending because of its other
    /// records.
    #[cfg(feature = "receiver")]
    pub(crate) fn resolved_in_part(&mut self) -> Vec<u64> {
        let mut resolved = Vec::new();
        for key in self.pending.keys() {
            let mut next = 0;
            while let Ok(Some(entry)) = self.find(&key, next) {
                next = entry.first_record;
                for unresolved in self.unresolved(&entry) {
                    resolved.extend(next..unresolved.start);
                    next = unresolved.end;
                }
                resolved.extend(next..entry.records().end);
                next = entry.records().end;
            }
        }
        resolved
    }
}

/// The spool's age and size.
impl Reader {
    /// Returns when the spool was created, in milliseconds since 1970. The time is saved in the
    /// send log's header, so it is `None` for a spool without one, such as that of an older
    /// version.
    pub(crate) fn created_ms(&self) -> Option<i64> {
        self.log.send_log.created_ms
    }

    /// Whether the application's spools together use more than half of their quota.
    pub(crate) fn is_crowded(&self) -> bool {
        self.log.shared.is_crowded()
    }

    /// Returns the size at which this spool becomes crowded.
    pub(crate) fn crowded_above_bytes(&self) -> u64 {
        self.log.shared.crowded_above_bytes()
    }

    pub(crate) fn segment_bytes(&self) -> u64 {
        self.log.segment_bytes
    }

    /// Returns the total size of the spool's segments in bytes.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.log.shared.used_bytes()
    }

    /// Returns the number and record range of each segment that takes no more writes and still has
    /// pending batches.
    pub(crate) fn sealed_segments(&self) -> Vec<(u64, Range<u64>)> {
        let used = (0..self.log.sealed()).filter(|at| self.log.tracked[*at].unresolved.batches > 0);
        used.map(|at| (self.log.tracked[at].number, self.log.records_of(at..at + 1))).collect()
    }
}

/// Freeing the segments whose records are all resolved, and copying segments to new files after a
/// disk failure. Most of these methods delegate to [`SegmentLog`].
impl Reader {
    /// Adds finished segments to the ledger and frees their files, oldest first. A segment is
    /// finished once it takes no more writes and all its records have an outcome.
    pub fn release(&mut self) {
        self.log.release();
    }

    /// Whether resolving all records up to the end of the segment numbered `segment` would free its
    /// space. It would not while the ledger cannot be written, unless the segment is only in
    /// memory.
    pub fn would_release(&mut self, segment: u64) -> bool {
        self.log.would_release(segment)
    }

    /// Stores the final record counts of all remaining segments in the ledger, before a fully
    /// drained spool is removed.
    pub(crate) fn release_all(&mut self) -> Result<(), SpoolError> {
        self.log.release_all(self.indexer.position())
    }

    /// Whether new segments are in memory, because the disk refuses them.
    pub fn is_memory_mode(&self) -> bool {
        self.log.shared.disk_status().is_memory_mode()
    }

    /// Whether every segment is safely on the disk, rather than only in memory or in a file that
    /// has failed. If not, call [`Reader::index`] periodically, which copies such segments to new
    /// files.
    pub fn is_fully_on_disk(&self) -> bool {
        self.log.is_fully_on_disk()
    }

    /// Handles the removal of the spool's files by another program. Switches the spool to memory
    /// mode, and marks each open segment whose file is gone, so that it is later copied to a new
    /// file.
    pub fn handle_removed_files(&mut self) {
        self.log.handle_removed_files();
    }

    /// Whether another program has deleted a segment file that is still needed, and the spool has
    /// not yet copied that segment to a new file.
    pub(crate) fn has_missing_files(&mut self) -> bool {
        self.log.receive();
        self.log.tracked.iter().any(|tracked| self.log.is_file_missing(tracked))
    }

    /// Saves the spool to the disk before it is closed: copies each segment that is only in memory,
    /// or whose file has failed, to a new file. Pending records that still have no file are counted
    /// in `DiskStatus::lost_at_close`. Call this last, after dropping the writer.
    pub fn persist(&mut self) {
        self.log.relocate_all();
        let is_all_saved =
            self.log.shared.disk_status().memory_bytes() == 0 && !self.has_missing_files();
        if is_all_saved {
            return;
        }

        // Only indexed records are counted.
        while self.index() {}

        let mut lost = 0;
        for tracked in &self.log.tracked {
            if tracked.is_memory_only() || self.log.is_file_missing(tracked) {
                lost += tracked.unresolved.records.saturating_sub(tracked.partial.records());
            }
        }
        self.log.shared.disk_status().set_lost_at_close(lost);
    }
}
