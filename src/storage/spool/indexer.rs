//! Scans recovered and newly published segments, queues their batches and counts what is missing.
//!
//! Every record below the indexing position is in the ledger, in a segment's outcome counts or in a
//! pending batch. A record that is in no frame counts as damaged, so every accepted record is
//! counted in exactly one state.

use std::mem;
use std::ops::Range;

use crate::primitives::loss::{Cause, Loss};
use crate::storage::spool::SendState;
use crate::storage::spool::contents::Scan;
use crate::storage::spool::disk::is_transient_error;
use crate::storage::spool::format::{DATA_START, STATE_STORED};
use crate::storage::spool::frame::Frame;
use crate::storage::spool::index::{Entry, Queueing};
use crate::storage::spool::ledger::Ledger;
use crate::storage::spool::log::SegmentLog;
use crate::storage::spool::lost::LostRanges;
use crate::storage::spool::outcome_cache::read_outcomes;
use crate::storage::spool::outcomes::Outcomes;
use crate::storage::spool::pending::PendingBatches;
use crate::storage::spool::scan::{Item, Trust};
use crate::storage::spool::segment::Segment;
use crate::storage::spool::segment_state::{Content, LogPosition, SegmentState};
use crate::storage::spool::unreadable::ResolvedWatermark;

/// How far the segments of a spool are indexed, and what is known about its previous owner.
///
/// In its methods, `at` is the index of a segment in [`SegmentLog::tracked`].
#[derive(Debug)]
pub(super) struct Indexer {
    /// The byte offset at which indexing continues, in the first segment that is not fully indexed.
    offset: usize,
    position: LogPosition,
    /// How many of the bytes that this process's writer has committed are indexed, across all
    /// segments.
    indexed: u64,
    last_batch: Option<u64>,
    /// Whether the ledger was lost, so that it is unknown how many records the freed segments held.
    /// Records are numbered from 0, so the lowest record number in the remaining segments reveals
    /// it.
    account_unknown: bool,
    /// The group, record and batch numbers at which the recovered data ends. It is `None` once all
    /// recovered segments are scanned, or if there were none.
    recovered_end: Option<LogPosition>,
    /// The record number below which the spool's previous owner had resolved its records when it
    /// died. That process kept this value up to date in its arena file.
    pub(super) resolved_at_crash: ResolvedWatermark,
    /// Losses that the spool's previous owner may not have reported before it died.
    pub(super) adopted_losses: LostRanges,
    /// The record range and send state of each pending batch, if an older logdrive version wrote
    /// the spool. Those versions had no send log, and saved Kafka sequence numbers in the send
    /// states.
    pub(super) legacy_send_states: Vec<(Range<u64>, SendState)>,
}

impl Indexer {
    /// Starts at the oldest segment of `log`. `end` is the position after the last record that
    /// recovery found.
    pub(super) fn new(log: &SegmentLog, end: LogPosition) -> Self {
        let Ledger { next_group: group, records: record, batches, .. } = log.ledger;
        Self {
            offset: DATA_START,
            position: LogPosition { group, record, batches },
            indexed: 0,
            last_batch: None,
            account_unknown: log.ledger.account_unknown,
            recovered_end: (!log.tracked.is_empty()).then_some(end),
            resolved_at_crash: ResolvedWatermark::default(),
            adopted_losses: log.ledger.lost.clone(),
            legacy_send_states: Vec::new(),
        }
    }

    /// Returns the position after the last indexed record.
    pub(super) fn position(&self) -> LogPosition {
        self.position
    }

    /// Returns the number of the newest batch that was found in the segments so far.
    pub(super) fn last_batch(&self) -> Option<u64> {
        self.last_batch
    }

    pub(super) fn has_indexed_recovered(&self) -> bool {
        self.recovered_end.is_none()
    }

    /// Whether everything that was recovered or published is indexed.
    pub(super) fn has_indexed_all(&self, log: &SegmentLog) -> bool {
        self.has_indexed_recovered() && self.indexed == log.shared.published()
    }

    pub(super) fn unindexed_bytes(&self, log: &SegmentLog) -> u64 {
        let recovered = log.tracked.range(log.sealed()..).map(|it| match it.content {
            Content::Closed { committed_bytes, .. } => committed_bytes,
            Content::Open(_) | Content::Gone => 0,
        });
        recovered.sum::<u64>() + log.shared.published().saturating_sub(self.indexed)
    }

    /// Checks the invariants in debug builds.
    pub(super) fn check(&self, log: &SegmentLog) {
        if cfg!(debug_assertions) {
            let all = log.tracked.iter().map(|it| it.counts.records() + it.unresolved.records);
            let records = log.ledger.records + all.sum::<u64>();
            assert_eq!(records, self.position.record, "the account does not add up");
            assert!(log.tracked.iter().is_sorted_by(|one, next| one.last < next.number));
            assert!(log.tracked.iter().is_sorted_by_key(|tracked| tracked.end.is_none()));
        }
    }

    /// See [`Reader::expect_records_through`](super::Reader::expect_records_through).
    pub(super) fn expect_records_through(
        &mut self,
        log: &mut SegmentLog,
        record: u64,
    ) -> Vec<Loss> {
        let end = self.recovered_end.unwrap_or(self.position);
        if record <= end.record {
            return Vec::new();
        }

        let mut ledger = log.ledger.clone();
        let mut losses = Vec::new();
        let (_, lost) = self.resolved_at_crash.split(end.record..record);
        for records in lost {
            let loss = Loss { instance: ledger.instance, records, cause: Cause::Damaged };
            // An earlier recovery may have stored this loss. Indexing will report the gap.
            self.adopted_losses.forget(&loss);
            losses.push(loss.clone());
            ledger.lost.add(loss);
        }

        let stored = log.store_ledger(&ledger);
        let unstored = if stored.is_ok() { Vec::new() } else { losses };
        log.record_error("store the ledger in", stored);
        log.ledger = ledger;

        self.recovered_end = Some(LogPosition { record, ..end });
        if log.sealed() == log.tracked.len() {
            // Indexing detects a gap only when it finishes a segment, so add an empty one.
            let last = log.tracked.back().map(|tracked| tracked.last);
            let number = last.unwrap_or(log.ledger.released_through) + 1;
            log.tracked.push_back(SegmentState::new(number, Content::Gone));
        }

        unstored
    }

    /// Indexes one recovered segment, or else everything that this process's writer has published.
    /// Returns true if another call can index more immediately.
    pub(super) fn advance(&mut self, log: &mut SegmentLog, pending: &mut PendingBatches) -> bool {
        // Loaded before the published position, which then includes the last commit.
        let is_closed = log.shared.is_closed();
        let published = log.receive();

        loop {
            let at = log.sealed();
            let Some(tracked) = log.tracked.get(at) else { return false };
            let is_own = tracked.is_own;

            let is_complete = if is_own {
                self.index_own(log, pending, at, published, is_closed)
            } else {
                self.index_recovered(log, pending, at)
            };
            if !is_complete {
                return false;
            }

            self.seal(log, at);
            if !is_own {
                return at + 1 < log.tracked.len();
            }
        }
    }

    /// Indexes the newly published part of a segment that this process wrote. Returns true if the
    /// segment takes no more writes and is now fully indexed.
    fn index_own(
        &mut self,
        log: &mut SegmentLog,
        pending: &mut PendingBatches,
        at: usize,
        published: u64,
        is_closed: bool,
    ) -> bool {
        let start_of = |at: usize| Some(log.tracked.get(at)?.segment()?.start);
        let Some(start) = start_of(at) else { return true };
        let next_start = start_of(at + 1);
        let end = published.min(next_start.unwrap_or(u64::MAX));

        let range = self.offset..DATA_START + end.saturating_sub(start) as usize;
        if !range.is_empty() {
            match log.scan(at, &range, Trust::Own) {
                Ok(scan) => self.position = self.account(log, pending, at, scan, self.position),
                Err(source) => {
                    let is_transient = is_transient_error(&source);
                    log.record_error("read a segment in", Err(source));
                    if is_transient {
                        return false;
                    }

                    let number = log.tracked[at].number;
                    log.unreadable.record_failed_read(number);
                    log.report(number, range.clone(), 0..0);
                }
            }
            self.offset = range.end;
            self.indexed = end;
        }

        match next_start {
            Some(next_start) => next_start <= published,
            // An unreadable last segment is kept for the next process.
            None => is_closed && log.unreadable.is_none(),
        }
    }

    /// Verifies and indexes a recovered segment. Returns false after a temporary error, in which
    /// case the caller must try again later.
    fn index_recovered(
        &mut self,
        log: &mut SegmentLog,
        pending: &mut PendingBatches,
        at: usize,
    ) -> bool {
        let Ok(scan) = log.scan_file(at) else { return false };
        if let Some(scan) = scan {
            self.position = self.account(log, pending, at, scan, self.position);
        }
        true
    }

    /// Indexes `scan`, of the compacted segment that has replaced the segments with `records`.
    pub(super) fn index_compacted(
        &mut self,
        log: &mut SegmentLog,
        pending: &mut PendingBatches,
        at: usize,
        scan: Scan,
        records: &Range<u64>,
    ) {
        pending.remove_segments(records);

        // The copy has no new losses or batches, so those that indexing finds are discarded.
        let losses = self.adopted_losses.clone();
        let changes = pending.changes.take();
        let legacy_send_states = self.legacy_send_states.len();

        let start = LogPosition { record: records.start, ..LogPosition::default() };
        let end = self.account(log, pending, at, scan, start);
        log.tracked[at].end = Some(end);

        self.adopted_losses = losses;
        pending.changes = changes;
        self.legacy_send_states.truncate(legacy_send_states);
        self.check(log);
    }

    /// Notes that a segment takes no more writes and that all its batches have been scanned.
    /// Scanning continues at the start of the next segment.
    fn seal(&mut self, log: &mut SegmentLog, at: usize) {
        let mut position = self.position;

        // No later group reveals what is missing at the end of the recovered data, or at the end of
        // a closed spool.
        let is_last_recovered = log.tracked.get(at + 1).is_none_or(|next| next.is_own);
        let recovered_end = if is_last_recovered { self.recovered_end.take() } else { None };
        let (record, batches) = log.shared.counts();
        let is_last_own = log.tracked[at].is_own && at + 1 == log.tracked.len();
        let closed_end = is_last_own.then_some(LogPosition { record, batches, ..position });

        if let Some(end) = recovered_end.or(closed_end) {
            // If nothing at all was found, `resolved_at_crash` says what was released.
            self.account_unknown = false;
            self.account_gap(log, at, &mut position, end.record);
            position.group = position.group.max(end.group);
            position.batches = position.batches.max(end.batches);
        }

        log.tracked[at].end = Some(position);
        self.offset = DATA_START;
        self.position = position;
    }

    /// Queues and counts the batches that `scan` found in a segment. Records in the gaps between
    /// their record numbers are counted as missing.
    ///
    /// `position` holds the group, record and batch numbers that are expected at the start of the
    /// scanned bytes. Returns those that are expected after them.
    fn account(
        &mut self,
        log: &mut SegmentLog,
        pending: &mut PendingBatches,
        at: usize,
        scan: Scan,
        mut position: LogPosition,
    ) -> LogPosition {
        let Scan { bytes, items, corrupt, summary } = scan;
        log.quarantine_ranges(&bytes, corrupt);

        // Only a compacted segment has a summary.
        let summary = summary.filter(|summary| summary.first_record >= position.record);
        if let Some(summary) = &summary {
            self.account_gap(log, at, &mut position, summary.first_record);
        }
        let kept = summary.as_ref().map(|summary| &summary.kept[..]);

        for found in items {
            match found.item {
                Item::Group(header) if kept.is_none() => {
                    self.account_gap(log, at, &mut position, header.first_record);
                    position.group = header.number + 1;
                    position.batches = header.batches_before;
                }
                // Compaction writes no group headers.
                Item::Group(_) => log.quarantine_ranges(&bytes, Some(found.offset..found.end())),
                Item::Frame(header) => {
                    let frame = Frame::new(bytes.clone(), found.offset, header);
                    let is_expected = header.first_record >= position.record
                        && kept.is_none_or(|kept| is_listed(kept, &frame.records()));
                    if !is_expected {
                        log.quarantine_ranges(&bytes, Some(found.offset..found.end()));
                        continue;
                    }

                    self.skip_to(log, at, &mut position, header.first_record, kept);
                    position.record = frame.records().end;
                    position.batches += 1;
                    self.account_frame(log, pending, at, &bytes.segment, &frame);
                }
            }
        }

        if let Some(summary) = &summary {
            self.skip_to(log, at, &mut position, summary.end.record, kept);
            position = summary.end;

            let tracked = &mut log.tracked[at];
            tracked.counts.add(&summary.counts);
            tracked.lost.extend(&summary.lost);
            tracked.partial_at_compaction = tracked.partial.records();
            self.adopted_losses.extend(&summary.lost);
        }

        position
    }

    /// Counts the outcomes that are saved with `frame`, and queues it if it has pending records.
    fn account_frame(
        &mut self,
        log: &mut SegmentLog,
        pending: &mut PendingBatches,
        at: usize,
        segment: &Segment,
        frame: &Frame,
    ) {
        self.last_batch = self.last_batch.max(Some(frame.batch_number()));
        let key = pending.queueing.key_of(frame);
        let mut entry = Entry::of(frame, log.tracked[at].number, false);

        // A frame that this process has just committed has no outcomes yet.
        if !log.tracked[at].is_own {
            let progress = segment.frame_state(frame.offset());
            let cached = pending.outcomes.remove(&entry);
            let mut outcomes = cached.unwrap_or_else(|| read_outcomes(segment, &entry));
            if progress.state != STATE_STORED {
                outcomes.resolve(&entry.records(), progress.state);
            }
            self.adopt_drops(log, at, &outcomes);

            if outcomes.unresolved_count() == 0 {
                pending.skip(&key, &entry);
                log.tracked[at].counts.add(&outcomes.counts());
                return;
            }

            log.tracked[at].partial.add(&outcomes.counts());
            entry.is_partial = outcomes.unresolved_count() < u64::from(entry.record_count);
            if entry.is_partial && !entry.has_table {
                pending.outcomes.keep(&entry, outcomes);
            }

            if has_legacy_send_states(log, pending)
                && let Some(send_state) = progress.send_state()
            {
                self.legacy_send_states.push((entry.records(), send_state));
            }
        }

        let tracked = &mut log.tracked[at];
        tracked.has_uncompressed_keys |= frame.has_uncompressed_keys();
        tracked.lacks_tables |= !entry.has_table && entry.record_count > 1;
        pending.insert(tracked, key, entry);
    }

    /// Notes the dropped records among the `outcomes` that were saved in a segment.
    fn adopt_drops(&mut self, log: &mut SegmentLog, at: usize, outcomes: &Outcomes) {
        let instance = log.ledger.instance;
        for (records, reason) in outcomes.dropped() {
            let loss = Loss { instance, records, cause: Cause::Dropped(reason) };
            log.tracked[at].lost.add(loss.clone());
            self.adopted_losses.add(loss);
        }
    }

    /// Advances `position` to the record `next`. The skipped records should have been in the
    /// segment, and count as missing.
    ///
    /// A compacted segment omits resolved records on purpose. For such a segment, `kept` lists the
    /// record ranges that it should contain, and only those can count as missing.
    fn skip_to(
        &mut self,
        log: &mut SegmentLog,
        at: usize,
        position: &mut LogPosition,
        next: u64,
        kept: Option<&[Range<u64>]>,
    ) {
        let Some(kept) = kept else { return self.account_gap(log, at, position, next) };

        let first = kept.partition_point(|records| records.start < position.record);
        for records in kept[first..].iter().take_while(|records| records.start < next) {
            self.account_missing(log, at, records.clone());
        }
        position.record = next;
    }

    /// Counts the records of a gap in a segment's record numbers. The gap runs from `position` to
    /// the record `next`, and `position` is advanced past it.
    ///
    /// The records normally count as missing. Those that the ledger lists as dropped count as
    /// dropped, because older logdrive versions left such gaps when they deleted a segment to meet
    /// the quota.
    fn account_gap(
        &mut self,
        log: &mut SegmentLog,
        at: usize,
        position: &mut LogPosition,
        next: u64,
    ) {
        while position.record < next
            && let Some((dropped, reason)) = log.ledger.lost.first_dropped_in(position.record..next)
        {
            self.account_missing(log, at, position.record..dropped.start);
            log.tracked[at].counts.dropped[reason as usize] += dropped.end - dropped.start;
            position.record = dropped.end;
        }

        self.account_missing(log, at, position.record..next.max(position.record));
        position.record = position.record.max(next);
    }

    fn account_missing(&mut self, log: &mut SegmentLog, at: usize, records: Range<u64>) {
        let count = records.end - records.start;
        let tracked = &mut log.tracked[at];

        if mem::take(&mut self.account_unknown) {
            // These records were released, so they had an outcome, but only the lost ledger had it.
            tracked.counts.unconfirmed += count;
        } else if count > 0 {
            let (resolved, lost) = self.resolved_at_crash.split(records.clone());
            tracked.counts.unconfirmed += resolved;
            tracked.counts.damaged += count - resolved;

            let is_deferred = log.unreadable.try_attribute(&records);
            for records in lost {
                log.record_damage(at, records, is_deferred);
            }
        }
    }
}

/// Whether the frames' send states may hold Kafka sequence numbers: the spool goes to Kafka, and
/// has no send log.
pub(super) fn has_legacy_send_states(log: &SegmentLog, pending: &PendingBatches) -> bool {
    pending.queueing == Queueing::ByKey && log.send_log.created_ms.is_none()
}

/// Whether `records` is one of the ordered ranges in `kept`.
fn is_listed(kept: &[Range<u64>], records: &Range<u64>) -> bool {
    let index = kept.partition_point(|it| it.start < records.start);
    kept.get(index) == Some(records)
}
