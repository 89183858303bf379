//! One partition: its batches and its sequence numbers.
//!
//! A broker appends a batch only if it has the producer's next sequence number, and recognizes an
//! exact repeat of a recent one. A batch is *in doubt* if an attempt may have been appended without
//! an acknowledgement. These rules keep a retry from duplicating or losing it (invariant I4 in
//! docs/design.md):
//!
//! 1. A batch is saved with its sequence numbers before it is sent. Within an epoch, a sequence
//!    number always belongs to the same record. When numbers are abandoned, the next batch starts a
//!    new epoch. If saving fails, the batch is still sent, and a crash can then duplicate it.
//! 2. A broker that does not know the producer accepts any sequence, so a refused batch could be
//!    overtaken. Batches are therefore pipelined only on one connection, shortly after it has
//!    acknowledged recent records. Otherwise, and for every retry, only one batch is in flight.
//!    Pipelined batches are all from one spool, so a process that recovers one has the others too.
//! 3. A batch that has sequence numbers is split, rewritten, renumbered or dropped only after it
//!    has failed as the only batch in flight.
//! 4. A batch counts as delivered only if the broker acknowledges it or its responses prove that it
//!    is stored; see [`Evidence`]. Otherwise its records are sent again under new numbers, which
//!    duplicates them if the batch was stored after all.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::outputs::session::Producer;
use crate::primitives::ids::{EndpointId, LaneId, Moment};
use crate::sender::backlog::{Backlog, Position, SpoolId};
use crate::sender::batch::{Batch, Encoding, Selection};
use crate::sender::context::Context;
use crate::sender::payload::UnpackedFrame;
use crate::sender::producer::{Idempotence, Sequence};
use crate::spool::send_log::{EntryId, Evidence, SavedBatch};
use crate::spool::{Origin, QueueClass, QueueKey, Resolution};

/// For this long after an acknowledgement, the broker is assumed to still know the producer. It
/// then enforces the order of sequence numbers, so several batches may be in flight.
const KNOWN_FOR: Duration = Duration::from_secs(1);
/// The maximum age of the last acknowledged record that still allows several batches in flight. A
/// broker forgets a producer based on the timestamp of its last record.
const RECORD_AGE_MS_MAX: i64 = 10 * 60 * 1000;

/// Consecutive keyed records of one spool frame that belong to the same partition, and are not in a
/// batch yet.
pub(super) struct KeyedRun {
    pub(super) spool: SpoolId,
    pub(super) records: Range<u64>,
    /// These records' share of the frame's compressed size, in bytes.
    pub(super) bytes: usize,
    pub(super) frame: Option<Arc<UnpackedFrame>>,
}

/// The sequence numbers of a batch and the other state in its send log entry.
#[derive(Clone, Copy)]
struct SavedSequence {
    sequence: Sequence,
    origin: Origin,
    entry: Option<EntryId>,
    offset_min: i64,
    evidence: Evidence,
}

pub(super) struct PartitionBatch {
    pub(super) batch: Batch,
    numbers: Option<SavedSequence>,
    /// The lane and the token of the attempt in flight.
    flight: Option<(LaneId, u64)>,
    /// Set if the broker may have appended an attempt without acknowledging it. The value is the
    /// end sequence of the smallest such attempt that covers this batch, which is beyond the
    /// batch's own end if the batch was split off a larger one.
    in_doubt_end: Option<i32>,
    /// Whether the broker has answered OUT_OF_ORDER_SEQUENCE, so that the responses to later
    /// batches must show whether this one is stored.
    is_out_of_order: bool,
    /// Whether the broker's last response to this batch was that it is not the leader.
    was_not_leader: bool,
}

impl PartitionBatch {
    fn new(batch: Batch) -> Self {
        Self {
            batch,
            numbers: None,
            flight: None,
            in_doubt_end: None,
            is_out_of_order: false,
            was_not_leader: false,
        }
    }

    pub(super) fn sequence(&self) -> Option<Sequence> {
        self.numbers.map(|numbers| numbers.sequence)
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.in_doubt_end.is_some()
    }

    fn end_sequence(&self) -> Option<i32> {
        Some(self.sequence()?.next.saturating_add_unsigned(self.batch.selection.record_count()))
    }

    fn has_producer_of(&self, sequence: Sequence) -> bool {
        self.sequence().is_some_and(|own| own.has_same_producer(sequence))
    }

    fn evidence(&self) -> Option<Evidence> {
        self.numbers.filter(|_| self.is_in_doubt()).map(|numbers| numbers.evidence)
    }

    /// Writes the batch to the spool's send log, if it has sequence numbers.
    fn save(&mut self, partition: i32, backlog: &mut Backlog) {
        let Some(numbers) = &mut self.numbers else { return };
        let Sequence { producer_id, epoch, next } = numbers.sequence;
        let (rewrite, time_ms) = self.batch.encoding.to_stored();
        let saved = SavedBatch {
            records: self.batch.selection.ranges.clone(),
            partition,
            producer_id,
            epoch,
            base_sequence: next,
            origin: numbers.origin,
            rewrite,
            time_ms,
            offset_min: numbers.offset_min,
            evidence: numbers.evidence,
            outcome: None,
        };
        let reader = backlog.reader(self.batch.selection.spool);
        numbers.entry = reader.map(|reader| reader.save_batch(numbers.entry, &saved));
    }

    fn erase(&self, entry: Option<EntryId>, backlog: &mut Backlog) {
        if let Some((entry, reader)) = entry.zip(backlog.reader(self.batch.selection.spool)) {
            reader.remove_batch(entry, false);
        }
    }
}

/// What a partition can send now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NextBatch {
    /// The existing batch with this index.
    Waiting(usize),
    New,
}

#[derive(Default)]
pub(super) struct Partition {
    pub(super) index: i32,
    pub(super) leader: Option<EndpointId>,
    pub(super) leader_epoch: i32,
    /// When the metadata first listed the topic without this partition.
    pub(super) absent_since: Option<Moment>,
    /// The unresolved batches, in send order. Those with the same producer ID and epoch have
    /// consecutive sequence numbers.
    batches: VecDeque<PartitionBatch>,
    /// The keyed records that are not in a batch yet. They are sent after `batches`.
    pub(super) queued: VecDeque<KeyedRun>,
    /// Whether more records may be added to `queued` at present.
    pub(super) is_accepting: bool,
    /// The first keyed record that was skipped while the partition was not accepting records.
    pub(super) behind: Option<Position>,
    /// The sequence of the next new batch.
    next: Option<Sequence>,
    /// Whether sequence numbers were abandoned, so that the next batch must start a new epoch.
    has_gap: bool,
    /// The lane and the time of the last acknowledgement, if it shows that the broker knows the
    /// producer. Several batches may then be in flight on that lane for `KNOWN_FOR`.
    known: Option<(LaneId, Moment)>,
    /// The offset after the highest acknowledged one.
    next_offset: i64,
    pub(super) retry_at: Moment,
    /// The number of consecutive "not the leader" responses.
    pub(super) not_leader_count: u32,
    /// When the partition began to fail, and the latest error.
    pub(super) failure: Option<(Moment, String)>,
    /// A value that increases whenever the partition sends a batch. Batches without keys prefer the
    /// partition with the lowest value.
    pub(super) used_at: u64,
}

/// Sending.
impl Partition {
    pub(super) fn new(index: i32, used_at: u64) -> Self {
        Self { index, leader_epoch: -1, used_at, ..Self::default() }
    }

    pub(super) fn set_leader(&mut self, leader: Option<EndpointId>, epoch: i32) {
        if (leader, epoch) != (self.leader, self.leader_epoch) {
            (self.leader, self.leader_epoch, self.known) = (leader, epoch, None);
            self.not_leader_count = 0;
        }
    }

    pub(super) fn has_records(&self) -> bool {
        !self.batches.is_empty() || !self.queued.is_empty() || self.behind.is_some()
    }

    /// Returns the lane on which the partition has batches in flight, if any.
    pub(super) fn lane(&self) -> Option<LaneId> {
        self.batches.iter().find_map(|it| Some(it.flight?.0))
    }

    /// Whether a batch is waiting to be sent, or a batch with sequence numbers is being retried.
    pub(super) fn is_retrying(&self) -> bool {
        self.batches
            .iter()
            .any(|it| it.flight.is_none() || it.batch.attempts > 1 && it.numbers.is_some())
    }

    pub(super) fn in_flight(&self) -> usize {
        self.batches.iter().filter(|it| it.flight.is_some()).count()
    }

    pub(super) fn bytes_in_flight(&self) -> usize {
        self.batches.iter().map(|it| it.batch.sent.bytes).sum()
    }

    pub(super) fn batch(&mut self, index: usize) -> &mut PartitionBatch {
        &mut self.batches[index]
    }

    /// Returns the batch that may be sent on `lane` now, or `None` if the partition must wait.
    /// `window` is the maximum number of batches in flight.
    pub(super) fn next_to_send(
        &self,
        now: Moment,
        lane: LaneId,
        state: Idempotence,
        window: usize,
    ) -> Option<NextBatch> {
        let index = self.batches.iter().position(|it| it.flight.is_none() && !it.is_out_of_order);
        let turn = index.map_or(NextBatch::New, NextBatch::Waiting);
        let has_numbers = index.is_some_and(|index| self.batches[index].numbers.is_some());
        let earlier = index.unwrap_or(self.batches.len());
        let may_send = match (self.lane(), state) {
            (None, Idempotence::Pending) => has_numbers,
            (None, _) => true,
            _ if index.is_some_and(|index| self.follows_other_spool(index)) => false,
            _ if has_numbers || earlier >= window || self.in_flight() != earlier => false,
            (Some(used), Idempotence::Disabled) => {
                used == lane && self.batches.iter().all(|it| it.numbers.is_none())
            }
            (Some(used), Idempotence::Enabled(producer)) => {
                let next = self.next.filter(|it| it.producer_id == producer.id && !self.has_gap);
                let is_known =
                    |(known, at): (LaneId, Moment)| known == lane && now.since(at) < KNOWN_FOR;
                // Nothing is pipelined after a batch in doubt, because the broker remembers only
                // the last five batches.
                let is_first_try = |it: &PartitionBatch| {
                    next.is_some_and(|next| it.has_producer_of(next)) && !it.is_in_doubt()
                };
                used == lane
                    && self.known.is_some_and(is_known)
                    && self.batches.range(..earlier).all(is_first_try)
            }
            (Some(_), Idempotence::Pending) => false,
        };
        (may_send && now >= self.retry_at).then_some(turn)
    }

    /// Whether the batch at `index` must wait because a batch from another spool is in flight.
    pub(super) fn follows_other_spool(&self, index: usize) -> bool {
        let spool = self.batches[index].batch.selection.spool;
        self.batches.iter().any(|it| it.flight.is_some() && it.batch.selection.spool != spool)
    }

    /// Adds a batch after all others, and returns its index.
    pub(super) fn push(&mut self, batch: Batch) -> usize {
        self.batches.push_back(PartitionBatch::new(batch));
        self.batches.len() - 1
    }

    /// Assigns the next sequence numbers to the batch at `index`, and saves it in the send log.
    /// Returns false if the batch must wait for the batches in flight or, if there are none, for a
    /// new producer ID.
    pub(super) fn assign(
        &mut self,
        index: usize,
        producer: Producer,
        origin: Origin,
        backlog: &mut Backlog,
    ) -> bool {
        let count = self.batches[index].batch.selection.record_count();
        let sequence = match self.next.filter(|it| it.producer_id == producer.id) {
            None => Some(Sequence::first(producer)),
            Some(next) if !self.has_gap && next.after(count).is_some() => Some(next),
            Some(next) => next.next_epoch().filter(|_| self.lane().is_none()),
        };
        let Some(sequence) = sequence else { return false };
        if sequence.next == 0 {
            self.known = None;
        }
        (self.next, self.has_gap) = (sequence.after(count), false);
        let earlier = self.batches.range(..index).map(|it| it.batch.selection.record_count());
        let offset_min = self.next_offset.saturating_add(earlier.map(i64::from).sum());
        let evidence = Evidence::Whole;
        self.batches[index].numbers =
            Some(SavedSequence { sequence, origin, entry: None, offset_min, evidence });
        self.batches[index].save(self.index, backlog);
        true
    }

    pub(super) fn set_in_flight(&mut self, index: usize, lane: LaneId, token: u64) {
        (self.batches[index].flight, self.batches[index].was_not_leader) =
            (Some((lane, token)), false);
    }

    /// Adds a batch that an earlier process may have sent, in the order of its sequence.
    pub(super) fn restore(&mut self, selection: Selection, entry: EntryId, saved: &SavedBatch) {
        let SavedBatch { producer_id, epoch, base_sequence, origin, offset_min, evidence, .. } =
            *saved;
        let sequence = Sequence { producer_id, epoch, next: base_sequence };
        let is_same = |it: &PartitionBatch| it.has_producer_of(sequence);
        let is_earlier =
            |it: &PartitionBatch| is_same(it) && it.end_sequence() <= Some(base_sequence);
        let is_newer = |it: &PartitionBatch| {
            it.batch.attempts == 0 && it.batch.selection.position() > selection.position()
        };
        let index = (self.batches.iter().rposition(is_earlier).map(|index| index + 1))
            .or_else(|| self.batches.iter().position(is_same))
            .or_else(|| self.batches.iter().position(is_newer).filter(|_| self.lane().is_none()));
        let encoding = Encoding::from_stored(saved.rewrite, saved.time_ms);
        let mut batch = PartitionBatch::new(Batch { encoding, ..Batch::new(selection) });
        batch.numbers =
            Some(SavedSequence { sequence, origin, entry: Some(entry), offset_min, evidence });
        batch.in_doubt_end = batch.end_sequence();
        self.batches.insert(index.unwrap_or(self.batches.len()), batch);
    }

    /// Whether any batch got its sequence numbers for another cluster, or for a deleted topic of
    /// the same name.
    pub(super) fn has_foreign_numbers(&self, origin: Origin) -> bool {
        self.batches.iter().filter_map(|it| it.numbers).any(|it| it.origin.differs_from(origin))
    }

    /// Forgets sequences and offsets, because the topic was recreated or the cluster replaced.
    pub(super) fn forget_log(&mut self) {
        (self.has_gap, self.known, self.next_offset) = (true, None, 0);
        self.set_leader(None, -1);
    }
}

/// Responses.
impl Partition {
    /// Marks the attempt with `token` as no longer in flight, and returns the index of its batch.
    pub(super) fn finish_attempt(&mut self, token: u64) -> Option<usize> {
        let index = self.batches.iter().position(|it| it.flight.is_some_and(|it| it.1 == token))?;
        self.batches[index].flight = None;
        Some(index)
    }

    /// Whether the batch at `index`, whose attempt has just finished, was next in sequence and the
    /// only batch in flight.
    pub(super) fn was_alone(&self, index: usize) -> bool {
        self.lane().is_none() && self.batches.range(..index).all(|it| it.is_out_of_order)
    }

    /// Prepares a batch for a retry. `may_be_stored` means that the broker may have appended the
    /// failed attempt, which puts the batch in doubt.
    pub(super) fn handle_failure(
        &mut self,
        index: usize,
        may_be_stored: bool,
        is_not_leader: bool,
    ) {
        let batch = &mut self.batches[index];
        batch.in_doubt_end = if may_be_stored { batch.end_sequence() } else { batch.in_doubt_end };
        batch.was_not_leader = is_not_leader;
        self.known = None;
    }

    /// Removes a batch that the broker has stored at `offset`, and reports its outcome. Returns
    /// true if that offset was already acknowledged for another batch.
    pub(super) fn handle_stored(
        &mut self,
        cx: &mut Context,
        (index, lane): (usize, LaneId),
        offset: Option<i64>,
        resolution: Resolution,
    ) -> bool {
        let Some(stored) = self.batches.remove(index) else { return false };
        let is_regression = stored.batch.attempts == 1
            && !stored.is_in_doubt()
            && offset.is_some_and(|offset| offset < self.next_offset);
        if let Some(offset) = offset {
            let end = offset.saturating_add(stored.batch.selection.record_count().into());
            self.next_offset = if is_regression { end } else { end.max(self.next_offset) };
        }
        let is_own = self.next.is_some_and(|next| stored.has_producer_of(next));
        let is_recent =
            cx.pool.wall_ms().saturating_sub(stored.batch.sent.max_ms) < RECORD_AGE_MS_MAX;
        self.known = (is_own && is_recent).then_some((lane, cx.now));
        (self.failure, self.not_leader_count) = (None, 0);
        if let Some(numbers) = stored.numbers {
            let is_contiguous = offset.is_none_or(|offset| offset >= numbers.offset_min);
            self.infer_earlier_stored(cx, index, numbers.sequence, is_contiguous);
        }
        cx.settle(stored.batch.selection, stored.numbers.and_then(|it| it.entry), resolution);
        is_regression
    }

    /// Updates the first `count` batches after a later batch was stored with the sequence `stored`.
    ///
    /// A broker that knows the producer appends without gaps, so the earlier batches of that
    /// producer are stored too. That does not hold if the offsets leave no room for them, or if the
    /// broker has just refused them because it was not the leader.
    fn infer_earlier_stored(
        &mut self,
        cx: &mut Context,
        count: usize,
        stored: Sequence,
        is_contiguous: bool,
    ) {
        let mut is_proven = is_contiguous;
        for it in self.batches.range(..count).filter(|it| it.has_producer_of(stored)) {
            is_proven &=
                it.evidence().is_some_and(|it| it != Evidence::Overtaken) && !it.was_not_leader;
        }
        let mut proven = 0;
        for earlier in self.batches.range_mut(..count).filter(|it| it.has_producer_of(stored)) {
            // The evidence is saved, because the batch that proves it is about to be removed.
            let evidence = if is_proven { Evidence::Passed } else { Evidence::Overtaken };
            earlier.numbers.iter_mut().for_each(|numbers| numbers.evidence = evidence);
            earlier.save(self.index, &mut cx.backlog);
            earlier.is_out_of_order &= is_proven;
            proven += usize::from(earlier.is_out_of_order);
        }
        self.mark_first_delivered(cx, proven);
    }

    fn mark_first_delivered(&mut self, cx: &mut Context, count: usize) {
        for PartitionBatch { batch, numbers, .. } in self.batches.drain(..count) {
            cx.settle(batch.selection, numbers.and_then(|it| it.entry), Resolution::Delivered);
        }
    }

    /// Handles OUT_OF_ORDER_SEQUENCE for a batch that was the only one in flight.
    ///
    /// A broker recognizes only exact repeats of a producer's last five batches, and after a
    /// restart only of the last one. So a batch in doubt gets this error if a later or a larger one
    /// is stored, and the following batches in doubt are sent to find out which.
    pub(super) fn handle_out_of_order(&mut self, cx: &mut Context, index: usize) {
        let batch = &self.batches[index];
        let Some((sequence, in_doubt_end)) = batch.sequence().zip(batch.in_doubt_end) else {
            return self.abandon_sequences(cx);
        };
        if batch.evidence() == Some(Evidence::Passed) {
            return self.mark_first_delivered(cx, index + 1);
        }
        let is_covered = |it: &&mut PartitionBatch| {
            it.has_producer_of(sequence) && it.end_sequence() <= Some(in_doubt_end)
        };
        let covered = self.batches.range_mut(index..).take_while(is_covered);
        let next = index + covered.map(|it| it.is_out_of_order = true).count();
        let may_tell = |it: &PartitionBatch| it.has_producer_of(sequence) && it.is_in_doubt();
        if !self.batches.get(next).is_some_and(may_tell) && !self.mark_delivered_if_split(cx) {
            self.abandon_sequences(cx);
        }
    }

    /// Marks the batches that got OUT_OF_ORDER_SEQUENCE as delivered, if the last of them is part
    /// of a batch that was split. Returns whether it did.
    ///
    /// The broker would have appended the first batch that it lacks. So its log extends into the
    /// last batch, and any attempt that covered the start of that batch covered all of it.
    fn mark_delivered_if_split(&mut self, cx: &mut Context) -> bool {
        let count = self.batches.iter().take_while(|it| it.is_out_of_order).count();
        let mut evidence = self.batches.range(..count).map(PartitionBatch::evidence);
        let is_proven = evidence.next_back() == Some(Some(Evidence::Part))
            && evidence.all(|it| it.is_some_and(|it| it != Evidence::Overtaken));
        self.mark_first_delivered(cx, if is_proven { count } else { 0 });
        is_proven
    }

    /// Marks the batch at `index` and those before it as delivered, if the acknowledgement of a
    /// later batch has proven that it is stored. Returns whether it did. Called when the broker
    /// refuses the batch.
    pub(super) fn mark_delivered_if_passed(&mut self, cx: &mut Context, index: usize) -> bool {
        let is_passed = self.batches[index].evidence() == Some(Evidence::Passed);
        self.mark_first_delivered(cx, if is_passed { index + 1 } else { 0 });
        is_passed
    }

    /// Removes the sequence numbers from the first batch that has any, and from all other batches
    /// with the same producer ID and epoch. Their records will be sent under new numbers. No batch
    /// may be in flight.
    pub(super) fn abandon_sequences(&mut self, cx: &mut Context) {
        let Some(sequence) = self.batches.iter().find_map(PartitionBatch::sequence) else { return };
        self.has_gap |= self.next.is_some_and(|next| next.has_same_producer(sequence));
        // Newest first, so that the saved batches are always the oldest.
        for it in self.batches.iter_mut().rev().filter(|it| it.has_producer_of(sequence)) {
            let entry = it.numbers.take().and_then(|numbers| numbers.entry);
            it.erase(entry, &mut cx.backlog);
            (it.in_doubt_end, it.is_out_of_order) = (None, false);
        }
    }

    /// Removes the sequence numbers of a batch that failed as the only one in flight, so that its
    /// records can change. Returns the batch's new index, which is lower if earlier batches prove
    /// to be stored.
    pub(super) fn clear_sequence(&mut self, cx: &mut Context, index: usize) -> usize {
        let count = self.batches.len();
        if self.batches[index].numbers.is_some() {
            self.mark_delivered_if_split(cx);
            self.abandon_sequences(cx);
        }
        index - (count - self.batches.len())
    }

    /// Splits the batch at `index` after `count` records. If the broker may already have stored the
    /// batch, the parts keep its sequence numbers, so that the response to the first part shows
    /// whether it has.
    pub(super) fn split(&mut self, cx: &mut Context, mut index: usize, count: u32) {
        if !self.batches[index].is_in_doubt() {
            index = self.clear_sequence(cx, index);
        }
        let head = &mut self.batches[index];
        let mut tail = PartitionBatch {
            in_doubt_end: head.in_doubt_end,
            ..PartitionBatch::new(head.batch.split_off(count))
        };
        if let Some(numbers) = &mut head.numbers {
            let whole = numbers.entry.take();
            if numbers.evidence == Evidence::Whole {
                numbers.evidence = Evidence::Part;
            }
            let offset_min = numbers.offset_min.saturating_add(count.into());
            tail.numbers = numbers.sequence.after(count).map(|sequence| SavedSequence {
                sequence,
                offset_min,
                ..*numbers
            });
            head.save(self.index, &mut cx.backlog);
            tail.save(self.index, &mut cx.backlog);
            head.erase(whole, &mut cx.backlog);
        }
        self.batches.insert(index + 1, tail);
    }

    /// Changes the encoding of a batch. The broker still recognizes it by its sequence range.
    pub(super) fn rewrite(&mut self, cx: &mut Context, index: usize, encoding: Encoding) {
        self.batches[index].batch.encoding = encoding;
        self.batches[index].save(self.index, &mut cx.backlog);
    }

    /// Removes and returns the matching records of a batch that has no sequence numbers.
    pub(super) fn extract(&mut self, index: usize, matches: impl Fn(u64) -> bool) -> Selection {
        let taken = self.batches[index].batch.selection.extract(matches);
        self.batches.retain(|it| !it.batch.selection.ranges.is_empty());
        taken
    }

    /// Whether all batches can return to the backlog without the risk of a duplicate. That requires
    /// that none is in flight or may have been stored without an acknowledgement.
    pub(super) fn can_release_all(&self) -> bool {
        self.batches.iter().all(|it| it.flight.is_none() && !it.is_in_doubt())
    }

    /// Returns all records to the backlog. Nothing may be in flight.
    pub(super) fn release_all(&mut self, cx: &mut Context, keyed: &QueueKey) {
        while self.batches.iter().any(|it| it.numbers.is_some()) {
            self.abandon_sequences(cx);
        }
        for PartitionBatch { batch, .. } in std::mem::take(&mut self.batches) {
            match batch.selection.queue.class {
                QueueClass::Keyed => self.leave_behind(&mut cx.backlog, &batch.selection),
                QueueClass::Plain | QueueClass::Day(_) => cx.backlog.release(&batch.selection),
            }
        }
        self.release_queued(&mut cx.backlog, keyed);
    }

    /// Returns the keyed records that are not in a batch yet to the backlog. This frees their share
    /// of the memory for decompressed frames (`WINDOW_BYTES_MAX`).
    pub(super) fn release_queued(&mut self, backlog: &mut Backlog, keyed: &QueueKey) {
        for KeyedRun { spool, records, .. } in std::mem::take(&mut self.queued) {
            self.leave_behind(
                backlog,
                &Selection { spool, queue: keyed.clone(), ranges: vec![records] },
            );
        }
    }

    fn leave_behind(&mut self, backlog: &mut Backlog, selection: &Selection) {
        backlog.unclaim(selection);
        self.fall_behind(selection.position());
    }

    pub(super) fn fall_behind(&mut self, position: Position) {
        self.behind = Some(self.behind.map_or(position, |behind| behind.min(position)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sender::backlog::{ADOPTED, OWN};

    #[test]
    fn batches_of_two_spools_are_never_in_flight_together() {
        let (queue, lane) =
            (QueueKey { topic: "lines".into(), class: QueueClass::Plain }, LaneId(0));
        for (second, expected) in [(ADOPTED, true), (OWN, false)] {
            let mut partition = Partition::new(0, 0);
            for (spool, records) in [(ADOPTED, 0..1), (second, 1..2)] {
                let selection = Selection { spool, queue: queue.clone(), ranges: vec![records] };
                partition.push(Batch::new(selection));
            }
            partition.set_in_flight(0, lane, 1);
            let turn = partition.next_to_send(Moment(0), lane, Idempotence::Disabled, 5);
            assert_eq!(turn == Some(NextBatch::Waiting(1)), expected);
        }
    }
}
