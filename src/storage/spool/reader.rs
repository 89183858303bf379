//! The sender's half of a spool: indexes stored batches by queue and saves their outcomes.
//!
//! The sender identifies records by number and holds no file offsets, so stored batches (frames)
//! can move at any time. Every record below the indexing position is in the ledger, in a segment's
//! outcome counts or in the index. A record that is in no frame counts as damaged, so every
//! accepted record is counted in exactly one state.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::primitives::loss::{Cause, Loss};
use crate::primitives::sort;
use crate::storage::spool::compact::{CompactedFile, ThinnedFrame};
use crate::storage::spool::contents::Scan;
use crate::storage::spool::disk::{is_transient_error, retry_read};
use crate::storage::spool::format::{DATA_START, MIXED_KEYS, STATE_STORED};
use crate::storage::spool::frame::Frame;
use crate::storage::spool::index::{Entry, Index, QueueInfo, QueueKey, Queueing, Run};
use crate::storage::spool::ledger::Ledger;
use crate::storage::spool::log::{SegmentLog, Unavailable};
use crate::storage::spool::lost::LostRanges;
use crate::storage::spool::outcomes::Outcomes;
use crate::storage::spool::relocate::COPY_FILE;
use crate::storage::spool::scan::{Item, Trust};
use crate::storage::spool::segment::Segment;
use crate::storage::spool::segment_state::{Content, FrameTotals, LogPosition, SegmentState};
use crate::storage::spool::send_log::{EntryId, SavedBatch};
use crate::storage::spool::unreadable::ResolvedWatermark;
use crate::storage::spool::{Damage, Resolution, SendState, SpoolError, Totals, compact, format};
use crate::sys::faults::{Canary, Point, crash_point, is_broken};

/// The maximum number of per-record outcomes, of one byte each, to cache from segments. The cache
/// is cleared when it exceeds this.
const CACHED_OUTCOMES_MAX: u64 = 1 << 20;

/// The reading half of a spool, which loads stored batches and saves their outcomes. It is `Send`,
/// and used by one thread at a time.
#[derive(Debug)]
pub struct Reader {
    log: SegmentLog,
    /// The byte offset at which indexing continues, in the first segment that is not fully indexed.
    offset: usize,
    position: LogPosition,
    /// How many of the bytes that this process's writer has committed are indexed, across all
    /// segments.
    indexed: u64,
    /// The number of the newest batch that the reader has found in the segments so far.
    last_batch: Option<u64>,
    queueing: Queueing,
    index: Index,
    /// The outcome of each record, for batches of which only some records are resolved. The key is
    /// the batch's first record number.
    ///
    /// The `bool` is true if the segment has a table with the same outcomes, so that the entry can
    /// be evicted and read again. Otherwise they are only here.
    outcomes: BTreeMap<u64, (Outcomes, bool)>,
    cached_outcomes: u64,
    /// The record number from which [`Reader::next`] searches for the next pending batch: the
    /// number after the last batch that it returned.
    next_record: u64,
    /// The Kafka batches that an earlier process may have sent, until `take_saved_batches` returns
    /// them.
    saved: Vec<(EntryId, SavedBatch)>,
    /// The record range and send state of each pending batch, if an older logdrive version wrote
    /// the spool. Those versions had no send log, and saved Kafka sequence numbers in the send
    /// states.
    legacy_send_states: Vec<(Range<u64>, SendState)>,
    /// The changes to the set of pending batches since the last `take_batch_changes`: a batch
    /// number, and `true` if it was added or `false` if it was removed. `None` if changes are not
    /// tracked.
    batch_changes: Option<Vec<(u64, bool)>>,
    /// Whether the ledger was lost, so that it is unknown how many records the freed segments held.
    /// Records are numbered from 0, so the lowest record number in the remaining segments reveals
    /// it.
    account_unknown: bool,
    /// See [`Reader::take_unsaved_outcome`].
    has_unsaved_outcome: bool,
    /// The group, record and batch numbers at which the recovered data ends. It is `None` once the
    /// reader has scanned all recovered segments, or if there were none.
    recovered_end: Option<LogPosition>,
    /// The record number below which the spool's previous owner had resolved its records when it
    /// died. That process kept this value up to date in its arena file.
    resolved_at_crash: ResolvedWatermark,
    /// Losses that the spool's previous owner may not have reported before it died.
    adopted_losses: LostRanges,
}

impl Reader {
    /// Creates a reader that starts at the oldest segment of `log`. `end` is the position after the
    /// last record that recovery found, or the default position for a new spool.
    pub(super) fn new(mut log: SegmentLog, end: LogPosition) -> Self {
        let Ledger { next_group: group, records: record, batches, .. } = log.ledger;
        Self {
            recovered_end: (!log.tracked.is_empty()).then_some(end),
            offset: DATA_START,
            position: LogPosition { group, record, batches },
            indexed: 0,
            last_batch: None,
            queueing: Queueing::default(),
            index: Index::default(),
            outcomes: BTreeMap::new(),
            cached_outcomes: 0,
            next_record: 0,
            saved: log.read_send_log(end.record),
            legacy_send_states: Vec::new(),
            batch_changes: None,
            has_unsaved_outcome: false,
            account_unknown: log.ledger.account_unknown,
            resolved_at_crash: ResolvedWatermark::default(),
            adopted_losses: log.ledger.lost.clone(),
            log,
        }
    }

    /// Sets how batches are divided into queues. If `tracks_batches` is set, the reader also notes
    /// each batch that becomes pending or is resolved, for [`Reader::take_batch_changes`]. Call
    /// this before the reader scans any segment.
    pub(crate) fn configure(&mut self, queueing: Queueing, tracks_batches: bool) {
        self.queueing = queueing;
        self.batch_changes = tracks_batches.then(Vec::new);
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
        let unindexed_bytes = self.unindexed_bytes();
        let (records, batches) = self.log.shared.counts();
        Totals {
            // A dead process may have assigned numbers to more records than it published.
            records: records.max(self.position.record),
            batches,
            delivered: counts.delivered,
            unconfirmed: counts.unconfirmed,
            dropped: counts.dropped,
            damaged: counts.damaged,
            stored_records: unresolved.records + records.saturating_sub(self.position.record),
            stored_batches: unresolved.batches + batches.saturating_sub(self.position.batches),
            stored_bytes: unresolved.bytes + unindexed_bytes,
        }
    }

    /// Whether every record that the writer has made visible so far is resolved, and no record that
    /// could not be read back still waits to be reported as lost. The writer may add more records.
    pub fn is_drained(&self) -> bool {
        self.is_indexed() && self.index.queues().next().is_none() && self.log.unreadable.is_none()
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
        let pending = self.index.queues().map(|(_, queue)| queue.oldest.first_record);
        pending.fold(self.position.record, u64::min)
    }

    /// Returns the pair `(completed, indexed)` of batch numbers. Every batch up to and including
    /// `completed` has an outcome, and `indexed` is the newest batch that the reader has seen. Each
    /// is `None` if there is no such batch.
    pub(crate) fn batch_watermarks(&self) -> (Option<u64>, Option<u64>) {
        let oldest = self.index.queues().map(|(_, queue)| queue.oldest.batch_number).min();
        (oldest.map_or(self.last_batch, |oldest| oldest.checked_sub(1)), self.last_batch)
    }

    /// Returns the changes to the set of pending batches since the last call, as pairs of a batch
    /// number and `true` if the batch was added or `false` if it was removed.
    pub(crate) fn take_batch_changes(&mut self) -> Vec<(u64, bool)> {
        self.batch_changes.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Removes and returns the next report of corrupt data. The affected records are counted in
    /// [`Totals::damaged`].
    pub fn take_damage(&mut self) -> Option<Damage> {
        self.log.damages.pop_front()
    }

    /// Removes and returns the losses that the spool's previous owner may not have reported.
    /// Further indexing can find more.
    pub fn take_adopted_losses(&mut self) -> impl Iterator<Item = Loss> + use<> {
        std::mem::take(&mut self.adopted_losses).into_iter()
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
        let end = self.recovered_end.unwrap_or(self.position);
        let mut unstored = Vec::new();
        if record <= end.record {
            return unstored;
        }
        let mut ledger = self.log.ledger.clone();
        let (_, lost) = self.resolved_at_crash.split(end.record..record);
        for records in lost {
            let lost = Loss { instance: ledger.instance, records, cause: Cause::Damaged };
            // An earlier recovery may have stored this loss. Indexing will report the gap.
            self.adopted_losses.forget(&lost);
            unstored.push(lost.clone());
            ledger.lost.add(lost);
        }
        let stored = self.log.store_ledger(&ledger);
        unstored.retain(|_| stored.is_err());
        self.log.record_error("store the ledger in", stored);
        self.log.ledger = ledger;
        self.recovered_end = Some(LogPosition { record, ..end });
        if self.log.sealed() == self.log.tracked.len() {
            // Indexing detects a gap only when it finishes a segment, so add an empty one.
            let last = self.log.tracked.back().map(|tracked| tracked.last);
            let number = last.unwrap_or(self.log.ledger.released_through) + 1;
            self.log.tracked.push_back(SegmentState::new(number, Content::Gone));
        }
        unstored
    }

    /// Tells the reader which records the spool's previous owner had resolved before it died. Such
    /// a record is not counted as damaged if it is missing from the spool. It counts as
    /// unconfirmed, because its actual outcome is no longer known.
    pub fn set_resolved_watermark(&mut self, ended: ResolvedWatermark) {
        self.resolved_at_crash = ended;
    }

    /// Checks the invariants in debug builds.
    fn check(&self) {
        if cfg!(debug_assertions) {
            let all = self.log.tracked.iter().map(|it| it.counts.records() + it.unresolved.records);
            let records = self.log.ledger.records + all.sum::<u64>();
            assert_eq!(records, self.position.record, "the account does not add up");
            assert!(self.log.tracked.iter().is_sorted_by(|one, next| one.last < next.number));
            assert!(self.log.tracked.iter().is_sorted_by_key(|tracked| tracked.end.is_none()));
        }
    }
}

/// Indexing of recovered and newly published batches.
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
        let is_closed = self.log.shared.is_closed();
        let published = self.log.receive();
        let mut has_more = false;
        while let Some(tracked) = self.log.tracked.get(self.log.sealed()) {
            let at = self.log.sealed();
            let is_own = tracked.is_own;
            let is_sealed = if is_own {
                self.index_own(at, published, is_closed)
            } else {
                self.index_recovered(at)
            };
            if !is_sealed {
                break;
            }
            self.seal(at);
            if !is_own {
                has_more = at + 1 < self.log.tracked.len();
                break;
            }
        }
        self.release();
        self.log.relocate_next();
        self.check();
        has_more
    }

    /// Whether everything that was published is indexed.
    pub(crate) fn is_indexed(&self) -> bool {
        self.recovered_end.is_none() && self.indexed == self.log.shared.published()
    }

    fn unindexed_bytes(&self) -> u64 {
        let recovered = self.log.tracked.range(self.log.sealed()..).map(|it| match it.content {
            Content::Closed { committed_bytes, .. } => committed_bytes,
            Content::Open(_) | Content::Gone => 0,
        });
        recovered.sum::<u64>() + self.log.shared.published().saturating_sub(self.indexed)
    }

    /// Indexes the newly published part of the segment `log.tracked[at]`, which this process wrote.
    /// Returns true if the segment takes no more writes and is now fully indexed.
    fn index_own(&mut self, at: usize, published: u64, is_closed: bool) -> bool {
        let start_of = |at: usize| Some(self.log.tracked.get(at)?.segment()?.start);
        let Some(start) = start_of(at) else { return true };
        let next_start = start_of(at + 1);
        let end = published.min(next_start.unwrap_or(u64::MAX));
        let range = self.offset..DATA_START + end.saturating_sub(start) as usize;
        if !range.is_empty() {
            match self.log.scan(at, &range, Trust::Own) {
                Ok(scan) => self.position = self.account(at, scan, self.position),
                Err(source) => {
                    let is_transient = is_transient_error(&source);
                    self.log.record_error("read a segment in", Err(source));
                    if is_transient {
                        return false;
                    }
                    self.log.unreadable.record_failed_read(self.log.tracked[at].number);
                    self.log.report(self.log.tracked[at].number, range.clone(), 0..0);
                }
            }
            self.offset = range.end;
            self.indexed = end;
        }
        // An unreadable last segment is kept for the next process.
        next_start.map_or(is_closed && self.log.unreadable.is_none(), |start| start <= published)
    }

    /// Verifies and indexes the recovered segment `log.tracked[at]`. Returns false after a
    /// temporary error, in which case the caller must try again later.
    fn index_recovered(&mut self, at: usize) -> bool {
        let Ok(scan) = self.log.scan_file(at) else { return false };
        if let Some(scan) = scan {
            self.position = self.account(at, scan, self.position);
        }
        true
    }

    /// Notes that the segment at index `at` takes no more writes and that all its batches have been
    /// scanned. Scanning continues at the start of the next segment.
    fn seal(&mut self, at: usize) {
        let mut position = self.position;
        let is_last_recovered = self.log.tracked.get(at + 1).is_none_or(|next| next.is_own);
        // No later group reveals what is missing at the end of a closed spool.
        let (record, batches) = self.log.shared.counts();
        let is_last = self.log.tracked[at].is_own && at + 1 == self.log.tracked.len();
        let closed_end = is_last.then_some(LogPosition { record, batches, ..position });
        if let Some(end) = self.recovered_end.take_if(|_| is_last_recovered).or(closed_end) {
            // If nothing at all was found, `set_resolved_watermark` says what was released.
            self.account_unknown = false;
            self.account_gap(at, &mut position, end.record);
            position.group = position.group.max(end.group);
            position.batches = position.batches.max(end.batches);
        }
        self.log.tracked[at].end = Some(position);
        self.offset = DATA_START;
        self.position = position;
    }

    /// Queues and counts the batches that `scan` found in the segment at index `at`. Records in the
    /// gaps between their record numbers are counted as missing.
    ///
    /// `position` holds the group, record and batch numbers that are expected at the start of the
    /// scanned bytes. Returns those that are expected after them.
    fn account(&mut self, at: usize, scan: Scan, mut position: LogPosition) -> LogPosition {
        let Scan { bytes, items, corrupt, summary } = scan;
        self.log.quarantine_ranges(&bytes, corrupt);
        let summary = summary.filter(|summary| summary.first_record >= position.record);
        if let Some(summary) = &summary {
            self.account_gap(at, &mut position, summary.first_record);
        }
        let kept = summary.as_ref().map(|summary| &summary.kept[..]);
        for found in items {
            match found.item {
                Item::Group(header) if kept.is_none() => {
                    self.account_gap(at, &mut position, header.first_record);
                    position.group = header.number + 1;
                    position.batches = header.batches_before;
                }
                Item::Group(_) => {
                    self.log.quarantine_ranges(&bytes, Some(found.offset..found.end()))
                }
                Item::Frame(header) => {
                    let frame = Frame::new(bytes.clone(), found.offset, header);
                    let is_listed = |kept: &[Range<u64>]| {
                        let index = kept.partition_point(|it| it.start < header.first_record);
                        kept.get(index) == Some(&frame.records())
                    };
                    if header.first_record < position.record || !kept.is_none_or(is_listed) {
                        self.log.quarantine_ranges(&bytes, Some(found.offset..found.end()));
                        continue;
                    }
                    self.skip_to(at, &mut position, header.first_record, kept);
                    position.record = frame.records().end;
                    position.batches += 1;
                    self.account_frame(at, &bytes.segment, &frame);
                }
            }
        }
        if let Some(summary) = &summary {
            self.skip_to(at, &mut position, summary.end.record, kept);
            position = summary.end;
            let tracked = &mut self.log.tracked[at];
            tracked.counts.add(&summary.counts);
            tracked.lost.extend(&summary.lost);
            tracked.partial_at_compaction = tracked.partial.records();
            self.adopted_losses.extend(&summary.lost);
        }
        position
    }

    fn account_frame(&mut self, at: usize, segment: &Segment, frame: &Frame) {
        self.last_batch = self.last_batch.max(Some(frame.batch_number()));
        let key = self.queueing.key_of(frame);
        let tracked = &mut self.log.tracked[at];
        let mut entry = Entry::of(frame, tracked.number, false);
        if !tracked.is_own {
            let progress = segment.frame_state(frame.offset());
            let cached = self.outcomes.remove(&entry.first_record).map(|it| it.0);
            let mut outcomes = cached.unwrap_or_else(|| read_outcomes(segment, &entry));
            if progress.state != STATE_STORED {
                outcomes.resolve(&entry.records(), progress.state);
            }
            for (records, reason) in outcomes.dropped() {
                let cause = Cause::Dropped(reason);
                let loss = Loss { instance: self.log.ledger.instance, records, cause };
                tracked.lost.add(loss.clone());
                self.adopted_losses.add(loss);
            }
            if outcomes.unresolved_count() == 0 {
                self.index.skip(&key, &entry);
                return tracked.counts.add(&outcomes.counts());
            }
            tracked.partial.add(&outcomes.counts());
            entry.is_partial = outcomes.unresolved_count() < u64::from(entry.record_count);
            if entry.is_partial && !entry.has_table {
                self.outcomes.insert(entry.first_record, (outcomes, false));
            }
            if self.queueing == Queueing::ByKey && self.log.send_log.created_ms.is_none() {
                self.legacy_send_states
                    .extend(progress.send_state().map(|it| (entry.records(), it)));
            }
        }
        tracked.unresolved.add(&entry.totals());
        tracked.has_uncompressed_keys |= frame.has_uncompressed_keys();
        tracked.lacks_tables |= !entry.has_table && entry.record_count > 1;
        if let Some(changes) = &mut self.batch_changes {
            changes.push((entry.batch_number, true));
        }
        self.index.insert(key, entry);
    }

    /// Advances `position`, the reader's progress through the record numbers, to the record `next`.
    /// The skipped records should have been in the segment at index `at`, and count as missing.
    ///
    /// A compacted segment omits resolved records on purpose. For such a segment, `kept` lists the
    /// record ranges that it should contain, and only those can count as missing.
    fn skip_to(
        &mut self,
        at: usize,
        position: &mut LogPosition,
        next: u64,
        kept: Option<&[Range<u64>]>,
    ) {
        let Some(kept) = kept else { return self.account_gap(at, position, next) };
        let first = kept.partition_point(|records| records.start < position.record);
        for records in kept[first..].iter().take_while(|records| records.start < next) {
            self.account_missing(at, records.clone());
        }
        position.record = next;
    }

    /// Counts the records of a gap in the record numbers, in the segment at index `at`. The gap
    /// runs from `position` to the record `next`, and `position` is advanced past it.
    ///
    /// The records normally count as missing. Those that the ledger lists as dropped count as
    /// dropped, because older logdrive versions left such gaps when they deleted a segment to meet
    /// the quota.
    fn account_gap(&mut self, at: usize, position: &mut LogPosition, next: u64) {
        while position.record < next
            && let Some((dropped, reason)) =
                self.log.ledger.lost.first_dropped_in(position.record..next)
        {
            self.account_missing(at, position.record..dropped.start);
            self.log.tracked[at].counts.dropped[reason as usize] += dropped.end - dropped.start;
            position.record = dropped.end;
        }
        self.account_missing(at, position.record..next.max(position.record));
        position.record = position.record.max(next);
    }

    fn account_missing(&mut self, at: usize, records: Range<u64>) {
        let count = records.end - records.start;
        let tracked = &mut self.log.tracked[at];
        if std::mem::take(&mut self.account_unknown) {
            // These records were released, so they had an outcome, but only the lost ledger had it.
            tracked.counts.unconfirmed += count;
        } else if count > 0 {
            let (resolved, lost) = self.resolved_at_crash.split(records.clone());
            tracked.counts.unconfirmed += resolved;
            tracked.counts.damaged += count - resolved;
            let is_deferred = self.log.unreadable.take(&records);
            for records in lost {
                self.log.record_damage(at, records, is_deferred);
            }
        }
    }
}

/// Finding and loading stored batches.
impl Reader {
    /// Returns the key and summary of each queue that has pending batches.
    pub(crate) fn queues(&self) -> impl Iterator<Item = (&QueueKey, QueueInfo)> {
        self.index.queues()
    }

    fn keys(&self) -> Vec<QueueKey> {
        self.queues().map(|(key, _)| key.clone()).collect()
    }

    /// Returns the oldest and newest pending batch of the queue `key` and its size in bytes, or
    /// `None` if it has no pending batches.
    pub(crate) fn queue(&self, key: &QueueKey) -> Option<QueueInfo> {
        self.index.queue(key)
    }

    /// Returns the index entry of the queue's first pending batch that contains `record` or comes
    /// after it, or `None` if there is none.
    pub(crate) fn find(
        &mut self,
        key: &QueueKey,
        record: u64,
    ) -> Result<Option<Entry>, Unavailable> {
        loop {
            match self.index.find(key, record) {
                Ok(None) => return Ok(None),
                Ok(Some(&mut entry)) => {
                    // Without its outcome table, a frame's resolved records would be sent again.
                    let opened =
                        if entry.is_partial { self.open(&entry).map(drop) } else { Ok(()) };
                    if !opened.as_ref().is_err_and(is_transient_error) {
                        return Ok(Some(entry));
                    }
                    self.log.record_error("open a segment in", opened);
                    return Err(Unavailable);
                }
                Err(run) => self.load_run(key, &run)?,
            }
        }
    }

    /// Loads the stored batch for an entry that [`Reader::find`] has returned. Returns `None` if
    /// the batch is no longer in the queue. A corrupt batch is removed from the queue, and its
    /// records count as damaged.
    pub(crate) fn load(
        &mut self,
        key: &QueueKey,
        entry: &Entry,
    ) -> Result<Option<Frame>, Unavailable> {
        self.load_with(key, entry, Trust::Own)
    }

    fn load_with(
        &mut self,
        key: &QueueKey,
        entry: &Entry,
        trust: Trust,
    ) -> Result<Option<Frame>, Unavailable> {
        // The batch may have been moved, resolved or unloaded since the caller found it.
        let found = self.find(key, entry.first_record)?;
        let Some(entry) = &found.filter(|it| it.first_record < entry.records().end) else {
            return Ok(None);
        };
        let at = self.log.locate(entry.segment);
        let scan = self.log.rescan(at, &entry.extent(), trust)?;
        let frame = scan.iter().flat_map(Scan::frames).find(|it| it.records() == entry.records());
        if frame.is_none() {
            let outcomes = self.outcomes_of(entry).clone();
            let tracked = &mut self.log.tracked[at];
            tracked.partial.subtract(&outcomes.counts());
            tracked.counts.add(&outcomes.counts());
            tracked.counts.damaged += outcomes.unresolved_count();
            self.log.record_all_damage(at, outcomes.unresolved(&entry.records()), scan.is_none());
            self.remove(key, entry);
        }
        Ok(frame)
    }

    /// Returns the ranges of the batch's records that have no outcome yet. The batch must still be
    /// in its queue.
    pub(crate) fn unresolved(&mut self, entry: &Entry) -> Vec<Range<u64>> {
        if entry.is_partial || self.outcomes.contains_key(&entry.first_record) {
            return self.outcomes_of(entry).unresolved(&entry.records()).collect();
        }
        vec![entry.records()]
    }

    /// Returns the next pending batch in commit order, from any queue.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Option<Frame> {
        loop {
            let has_more = self.index();
            let mut heads = Vec::new();
            for key in self.keys() {
                heads.extend(self.find(&key, self.next_record).ok()?.map(|entry| (key, entry)));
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

    /// Rebuilds the index entries of `run`, a series of consecutive batches of the queue `key`, by
    /// reading their segment again. The entries had been evicted to save memory. Batches that can
    /// no longer be found count as damaged.
    fn load_run(&mut self, key: &QueueKey, run: &Run) -> Result<(), Unavailable> {
        let at = self.log.locate(run.first.segment);
        let extent = run.first.extent().start..run.last.extent().end;
        // Checksums are verified, so that a corrupt header is not mistaken for a frame of the run.
        let scan = self.log.rescan(at, &extent, Trust::Nothing)?;
        let mut entries = Vec::new();
        let mut gaps = Vec::new();
        let mut missing = run.totals;
        let mut rest = run.first.first_record..run.last.records().end;
        let has_partial = self.log.tracked[at].partial.records() > 0;
        for frame in scan.iter().flat_map(Scan::frames) {
            let records = frame.records();
            if records.start < rest.start || records.end > rest.end {
                continue;
            }
            gaps.push(rest.start..records.start);
            rest.start = records.end;
            let is_partial =
                has_partial && frame.has_table() || self.outcomes.contains_key(&records.start);
            let entry = Entry::of(&frame, run.first.segment, is_partial);
            if self.queueing.key_of(&frame) == *key
                && !run.resolved.contains(&records.start)
                && missing.covers(&entry.totals())
            {
                missing.subtract(&entry.totals());
                entries.push(entry);
            }
        }
        if missing != FrameTotals::default() {
            // The gaps may include resolved records, and those of other queues.
            self.log.record_all_damage(at, gaps.into_iter().chain([rest]), scan.is_none());
            self.log.tracked[at].counts.damaged += missing.records;
            self.log.tracked[at].remove(&missing);
        }
        self.index.load(key, run, entries);
        Ok(())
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
        let entry = self.find(&self.queueing.key_of(frame), frame.first_record()).ok().flatten();
        let entry = entry.filter(|entry| entry.records() == frame.records());
        let entry = entry.ok_or(io::ErrorKind::NotFound)?;
        if !is_broken(Canary::SaveSequenceBeforeSend) {
            let segment = self.open(&entry);
            let stored = segment.and_then(|it| it.set_send_state(entry.extent().start, send_state));
            self.log.record_error("save a batch's sequence number in", stored);
        }
        crash_point(Point::SequenceSaved);
        Ok(())
    }

    /// Stores `resolution` as the outcome of all records of the batch that are still pending.
    pub fn resolve(&mut self, frame: &Frame, resolution: Resolution) {
        self.release();
        self.resolve_records(&self.queueing.key_of(frame), frame.records(), resolution);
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
            let found = self.find(key, records.start);
            self.has_unsaved_outcome |= found.is_err();
            let Some(entry) = found.ok().flatten().filter(|it| it.first_record < records.end)
            else {
                break;
            };
            let at = self.log.locate(entry.segment);
            let state = resolution.state();
            if !entry.has_table && !entry.is_within(&records) && self.add_tables(at) {
                continue;
            }
            let first = resolved.len();
            let segment = self.open(&entry);
            if segment.as_ref().is_err_and(is_transient_error) {
                self.log.record_error("save a batch's outcome in", segment.map(drop));
                self.has_unsaved_outcome = true;
            } else {
                let found = self.resolve_in(key, &entry, segment, &records, state);
                if resolved.is_empty() {
                    resolved = found;
                } else {
                    resolved.extend(found);
                }
            }
            if let Resolution::Dropped(reason) = resolution {
                for records in resolved[first..].iter().cloned() {
                    if self.log.tracked[at].is_memory_only() {
                        self.log.record_lost(records.start);
                    }
                    let instance = self.log.ledger.instance;
                    let cause = Cause::Dropped(reason);
                    self.log.tracked[at].lost.add(Loss { instance, records, cause });
                }
            }
            records.start = entry.records().end;
        }
        crash_point(Point::Acknowledged);
        resolved
    }

    /// Returns whether [`Reader::resolve_records`] has left records pending since the last call.
    pub(crate) fn take_unsaved_outcome(&mut self) -> bool {
        std::mem::take(&mut self.has_unsaved_outcome)
    }

    fn resolve_in(
        &mut self,
        key: &QueueKey,
        entry: &Entry,
        segment: io::Result<Arc<Segment>>,
        records: &Range<u64>,
        state: u8,
    ) -> Vec<Range<u64>> {
        let at = self.log.locate(entry.segment);
        let offset = entry.extent().start;
        self.log.tracked[at].is_changing = true;
        if entry.is_within(records) && !entry.is_partial {
            let stored = segment.and_then(|segment| segment.set_state(offset, state));
            self.log.record_error("save a batch's outcome in", stored);
            self.log.tracked[at].counts.count(state, entry.record_count.into());
            self.remove(key, entry);
            return vec![entry.records()];
        }
        let outcomes = self.outcomes_of(entry);
        let resolved = outcomes.resolve(records, state);
        let total = (outcomes.unresolved_count() == 0).then(|| outcomes.counts());
        let stored = segment.and_then(|segment| {
            if outcomes.are_all(state) {
                segment.set_state(offset, state)
            } else if entry.has_table {
                // The state word stays unset, or it would override a table word that is later lost.
                let (first, words) = outcomes.table_words(records);
                segment.store_words(table_offset(entry) + 8 * first, &words)
            } else {
                // Unless one state tells the truth, the records are sent again after a crash.
                let state = outcomes.common_state_beyond(&read_outcomes(&segment, entry));
                segment.set_state(offset, state.unwrap_or(STATE_STORED))
            }
        });
        self.log.record_error("save a batch's outcome in", stored);
        let tracked = &mut self.log.tracked[at];
        tracked.partial.count(state, resolved.iter().map(|it| it.end - it.start).sum());
        if let Some(total) = total {
            tracked.partial.subtract(&total);
            tracked.counts.add(&total);
            self.remove(key, entry);
        } else if !entry.is_partial
            && let Ok(Some(entry)) = self.index.find(key, entry.first_record)
        {
            entry.is_partial = true;
        }
        resolved
    }

    /// Removes a batch from its queue and from its segment's pending totals. The caller must
    /// already have added the batch's records to the segment's outcome counts.
    fn remove(&mut self, key: &QueueKey, entry: &Entry) {
        let at = self.log.locate(entry.segment);
        self.log.tracked[at].remove(&entry.totals());
        self.index.remove(key, entry);
        if self.outcomes.remove(&entry.first_record).is_some_and(|(_, has_table)| has_table) {
            self.cached_outcomes -= u64::from(entry.record_count);
        }
        if let Some(changes) = &mut self.batch_changes {
            changes.push((entry.batch_number, false));
        }
    }

    fn outcomes_of(&mut self, entry: &Entry) -> &mut Outcomes {
        let mut read = None;
        if !self.outcomes.contains_key(&entry.first_record) {
            if self.cached_outcomes > CACHED_OUTCOMES_MAX {
                self.forget_tables();
            }
            self.cached_outcomes += if entry.has_table { entry.record_count.into() } else { 0 };
            let segment = entry.is_partial.then(|| self.open(entry));
            read = segment.and_then(Result::ok).map(|segment| read_outcomes(&segment, entry));
        }
        let new = || (read.unwrap_or_else(|| Outcomes::new(entry.records())), entry.has_table);
        &mut self.outcomes.entry(entry.first_record).or_insert_with(new).0
    }

    fn open(&mut self, entry: &Entry) -> io::Result<Arc<Segment>> {
        let at = self.log.locate(entry.segment);
        if self.log.tracked.get(at).is_none_or(|it| it.number != entry.segment) {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.log.open(at, entry.extent().end)
    }

    fn forget_tables(&mut self) {
        self.outcomes.retain(|_, (_, has_table)| !*has_table);
        self.cached_outcomes = 0;
    }

    /// Returns the number of each resolved record whose batch is still pending because of its other
    /// records.
    pub(crate) fn resolved_in_part(&mut self) -> Vec<u64> {
        let mut resolved = Vec::new();
        for key in self.keys() {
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

/// Access to the send log, which stores the sequence numbers of unacknowledged Kafka batches.
impl Reader {
    /// Returns when the spool was created, in milliseconds since 1970. The time is saved in the
    /// send log's header, so it is `None` for a spool without one, such as that of an older
    /// version.
    pub(crate) fn created_ms(&self) -> Option<i64> {
        self.log.send_log.created_ms
    }

    /// Stores the creation time of a new spool, in milliseconds since 1970. The sender uses it to
    /// order the spools that different processes have left behind.
    pub(crate) fn set_created_ms(&mut self, created_ms: i64) {
        self.log.set_created_ms(created_ms);
    }

    /// Saves a Kafka batch in the send log before it is sent, in a new entry or else in the
    /// existing entry `id`. Returns the entry's ID, with which it can be updated or removed. Call
    /// [`Reader::write_send_log`] before the batch is sent.
    ///
    /// A failed write is reported through `take_error`, and the batch can still be sent. After a
    /// crash, its records may then be resent under other sequence numbers.
    pub(crate) fn save_batch(&mut self, id: Option<EntryId>, batch: &SavedBatch) -> EntryId {
        self.log.save_batch(id, batch)
    }

    /// Removes the entry `id` from the send log. `is_delivered` says whether its Kafka batch was
    /// delivered.
    ///
    /// If so, the caller must call [`Reader::write_send_log`] and then resolve the batch's records,
    /// before it saves another batch. Until they are resolved, the removed entry is the only proof
    /// of delivery, and a new entry may overwrite it.
    pub(crate) fn remove_batch(&mut self, id: EntryId, is_delivered: bool) {
        self.log.remove_batch(id, is_delivered);
    }

    /// Writes the entries that were saved, or removed as delivered, since the last call. Those of
    /// different partitions usually share one system call.
    pub(crate) fn write_send_log(&mut self) {
        self.log.write_send_log();
    }

    /// Treats the Kafka batches that are now in the send log as if they had just been recovered.
    /// [`Reader::take_saved_batches`] then returns them, to be resent with the same sequence
    /// numbers.
    pub(crate) fn reload_saved_batches(&mut self) {
        self.saved = self.log.send_log.batches();
    }

    /// Takes the Kafka batches that an earlier process may have sent, so that they can be resent
    /// with the same sequence numbers. Each comes with its queue and the ID of its send log entry.
    /// The batches that need resending do not overlap.
    ///
    /// Returns `None` if the segments with their records have not been scanned yet, or cannot be
    /// read at present.
    pub(crate) fn take_saved_batches(&mut self) -> Option<Vec<(QueueKey, EntryId, SavedBatch)>> {
        let mut records = self.saved.iter().flat_map(|(_, batch)| &batch.records);
        let may_have_send_states = self.queueing == Queueing::ByKey && self.created_ms().is_none();
        if self.recovered_end.is_some()
            && (may_have_send_states || records.any(|it| it.end > self.position.record))
        {
            return None;
        }
        // A crash during a split can leave both a batch and its parts. Larger batches are sorted
        // first, so that the whole batch is used and its parts are discarded.
        sort::by_key(&mut self.saved, |(_, batch)| {
            (batch.outcome.is_none(), !batch.record_count())
        });
        let saved = self.saved.iter().map(|(id, batch)| (Some(*id), batch.clone()));
        let converted = SavedBatch::from_send_states(&self.legacy_send_states).into_iter();
        let all: Vec<_> = saved.chain(converted.map(|batch| (None, batch))).collect();
        let keys = all.iter().map(|(_, batch)| self.queue_of(&batch.records).ok());
        let keys: Vec<Option<QueueKey>> = keys.collect::<Option<_>>()?;
        self.saved = Vec::new();
        self.legacy_send_states = Vec::new();
        let mut taken = BTreeMap::new();
        let mut batches = Vec::new();
        for ((id, batch), key) in all.into_iter().zip(keys) {
            let is_taken = |it: &Range<u64>| {
                taken.range(..it.end).next_back().is_some_and(|(_, end)| *end > it.start)
            };
            match key.filter(|_| batch.outcome.is_some() || !batch.records.iter().any(is_taken)) {
                Some(key) => {
                    taken.extend(batch.records.iter().map(|it| (it.start, it.end)));
                    // A converted batch is saved now, because its send states become incomplete as
                    // soon as one of its frames is resolved.
                    batches.push((key, id.unwrap_or_else(|| self.save_batch(None, &batch)), batch));
                }
                None => {
                    if let Some(id) = id {
                        self.remove_batch(id, false);
                    }
                }
            }
        }
        self.write_send_log();
        Some(batches)
    }

    /// Finds the queue that holds the records whose numbers are in the ranges `all`. Returns `None`
    /// if none of those records is still pending.
    fn queue_of(&mut self, all: &[Range<u64>]) -> Result<Option<QueueKey>, Unavailable> {
        for key in self.keys() {
            for records in all {
                let overlaps = |it: &Range<u64>| it.start < records.end && records.start < it.end;
                let entry = self.find(&key, records.start)?.filter(|it| overlaps(&it.records()));
                if entry.is_some_and(|entry| self.unresolved(&entry).iter().any(overlaps)) {
                    return Ok(Some(key));
                }
            }
        }
        Ok(None)
    }
}

/// Compaction of segments.
impl Reader {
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

    /// Rewrites a few consecutive segments as one file without their resolved records. Returns
    /// whether that freed space. Blocks on the disk.
    ///
    /// [`compact::choose`] selects the segments. With `is_urgent`, it includes those that are in
    /// the middle of being delivered. `evicted` is the number of a segment whose records were just
    /// dropped to meet the quota, and which qualifies however full it is.
    ///
    /// `thin` is called for each partly resolved batch whose records go to different partitions,
    /// with the ranges of its pending records. It returns a smaller encoding without the other
    /// records' contents, or `None` to copy the batch unchanged.
    pub(crate) fn compact(
        &mut self,
        is_urgent: bool,
        evicted: Option<u64>,
        thin: impl FnMut(&Frame, &[Range<u64>]) -> Option<ThinnedFrame>,
    ) -> bool {
        self.release();
        let chosen = compact::choose(&self.log.tracked, self.log.segment_bytes, is_urgent, evicted);
        let Some(segments) = chosen.filter(|_| self.is_fully_on_disk()) else {
            for tracked in &mut self.log.tracked {
                tracked.is_changing = false;
            }
            return false;
        };
        self.rewrite(segments, thin)
    }

    /// Returns whether a compaction has replaced a segment of which a [`Frame`] was held, since the
    /// last call. Until that is dropped, the old file takes space that the quota does not count.
    pub(crate) fn take_replaced_in_use(&mut self) -> bool {
        std::mem::take(&mut self.log.has_replaced_in_use)
    }

    /// Rewrites the oldest segment that has uncompressed batches of keyed records and takes no more
    /// writes. Returns false if there is none. `thin` is as for [`Reader::compact`], and is called
    /// for each such batch too.
    pub(crate) fn compress_keys(
        &mut self,
        thin: impl FnMut(&Frame, &[Range<u64>]) -> Option<ThinnedFrame>,
    ) -> bool {
        self.release();
        let is_wanted = |it: &SegmentState| {
            it.end.is_some() && it.has_uncompressed_keys && it.unresolved.batches > 0
        };
        let found = self.log.tracked.iter().position(is_wanted);
        let Some(at) = found.filter(|_| self.is_fully_on_disk()) else { return false };
        self.rewrite(at..at + 1, thin);
        // Records that do not compress, or a disk without room, would fail again.
        self.log.tracked[at].has_uncompressed_keys = false;
        true
    }

    /// Rewrites the segment at index `at`, which an earlier version wrote, so that its batches have
    /// outcome tables. Returns false if that is not possible now, or was already tried.
    fn add_tables(&mut self, at: usize) -> bool {
        let tracked = &self.log.tracked[at];
        if !tracked.lacks_tables || tracked.end.is_none() || !self.is_fully_on_disk() {
            return false;
        }
        self.rewrite(at..at + 1, |_, _| None);
        // A disk without room would fail again.
        self.log.tracked[at].lacks_tables = false;
        true
    }

    /// Replaces `segments` with one file of their pending batches, and returns whether it is
    /// smaller.
    fn rewrite(
        &mut self,
        segments: Range<usize>,
        thin: impl FnMut(&Frame, &[Range<u64>]) -> Option<ThinnedFrame>,
    ) -> bool {
        let copy = self.log.directory.path.join(COPY_FILE);
        let at = segments.start;
        let records = self.log.records_of(segments.clone());
        let old_bytes =
            self.log.tracked.range(segments.clone()).map(SegmentState::file_bytes).sum();
        let written = self.write_copy(&segments, &copy, thin);
        let scan = match written.and_then(|()| self.log.replace(segments, &copy)) {
            Ok(scan) => scan,
            Err(source) => {
                // Best effort: the next attempt or recovery removes it.
                let _ = self.log.directory.disk.clear(&copy);
                self.log.record_error("compact segments in", Err(source));
                return false;
            }
        };
        self.index.remove_segments(&records);
        self.forget_tables();
        // The copy has no new losses or batches, so those that indexing finds are discarded.
        let losses = self.adopted_losses.clone();
        let changes = self.batch_changes.take();
        let legacy_send_states = self.legacy_send_states.len();
        let end =
            self.account(at, scan, LogPosition { record: records.start, ..LogPosition::default() });
        self.log.tracked[at].end = Some(end);
        self.adopted_losses = losses;
        self.batch_changes = changes;
        self.legacy_send_states.truncate(legacy_send_states);
        self.check();
        self.log.tracked[at].file_bytes() < old_bytes
    }

    /// Merges a few consecutive segments that are small, or at least half resolved, into one file
    /// with only their pending batches. Returns whether that freed space.
    pub fn compact_sparse(&mut self) -> bool {
        self.compact(true, None, |_, _| None)
    }

    fn write_copy(
        &mut self,
        segments: &Range<usize>,
        path: &Path,
        mut thin: impl FnMut(&Frame, &[Range<u64>]) -> Option<ThinnedFrame>,
    ) -> io::Result<()> {
        let unavailable = |_: Unavailable| io::Error::from(io::ErrorKind::WouldBlock);
        let records = self.log.records_of(segments.clone());
        let mut entries = Vec::new();
        for key in self.keys() {
            let mut next = records.start;
            while let Some(entry) = self.find(&key, next).map_err(unavailable)?
                && entry.first_record < records.end
            {
                entries.push((key.clone(), entry));
                next = entry.records().end;
            }
        }
        sort::by_key(&mut entries, |(_, entry)| entry.first_record);
        let file = self.log.directory.disk.create(path)?;
        let mut file = CompactedFile::new(file, self.log.address(segments.start), records.start);
        for (key, entry) in entries {
            // The copy gets new checksums, so the old ones are verified.
            let loaded = self.load_with(&key, &entry, Trust::Nothing).map_err(unavailable)?;
            let Some(frame) = loaded else { continue };
            let has_outcomes = entry.is_partial || frame.has_uncompressed_keys();
            let outcomes = has_outcomes.then(|| self.outcomes_of(&entry).clone());
            let may_thin = has_outcomes && frame.partition() == MIXED_KEYS;
            let thinned = may_thin.then(|| thin(&frame, &self.unresolved(&entry))).flatten();
            file.push(&frame, outcomes, thinned)?;
        }
        // Loading can find damage, so the counts are read afterwards.
        file.finish(self.log.tracked.range(segments.clone()), self.log.directory.is_durable)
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
        self.log.release_all(self.position)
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

    /// Switches the spool to `dir` because the old directory is no longer accessible. New segments
    /// are kept in memory until `dir` can be used.
    pub fn move_to(&mut self, dir: &Path) {
        self.log.move_to(dir);
    }

    /// Saves the spool to the disk before it is closed: copies each segment that is only in memory,
    /// or whose file has failed, to a new file. Pending records that still have no file are counted
    /// in `DiskStatus::lost_at_close`. Call this last, after dropping the writer.
    pub fn persist(&mut self) {
        self.log.relocate_all();
        if self.log.shared.disk_status().memory_bytes() > 0 || self.has_missing_files() {
            while self.index() {}
            let lost = self.log.tracked.iter();
            let lost = lost.filter(|it| it.is_memory_only() || self.log.is_file_missing(it));
            let lost = lost.map(|it| it.unresolved.records.saturating_sub(it.partial.records()));
            self.log.shared.disk_status().set_lost_at_close(lost.sum());
        }
    }
}

fn table_offset(entry: &Entry) -> usize {
    entry.extent().end - format::table_bytes(entry.record_count)
}

/// Reads from `segment` the outcomes that were saved for individual records of a batch. An outcome
/// that was saved for the batch as a whole is not included.
fn read_outcomes(segment: &Segment, entry: &Entry) -> Outcomes {
    if !entry.has_table {
        let send_state = segment.frame_state(entry.extent().start).send_state();
        return Outcomes::from_part(entry.records(), send_state.unwrap_or_default().part);
    }
    let mut table = vec![0; entry.extent().end - table_offset(entry)];
    // What cannot be read stays zero, which means unresolved.
    let _ = retry_read(|| segment.view.read_into(table_offset(entry), &mut table));
    Outcomes::from_table(entry.records(), &table)
}
