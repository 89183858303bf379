//! One partition: its batches and its sequence numbers.
//!
//! A broker appends a batch only if it has the producer's next sequence number, and recognizes an
//! exact repeat of a recent one. A batch is *in doubt* if an attempt may have been appended without
//! an acknowledgement. These rules keep a retry from duplicating or losing it (invariant I4 in
//! docs/dev/design.md):
//!
//! 1. A batch is saved with its sequence numbers before it is sent. Within an epoch, a sequence
//!    number always belongs to the same record. When numbers are abandoned, the next batch starts a
//!    new epoch. If saving fails, the batch is still sent, and a crash can then duplicate it.
//! 2. A broker that does not know the producer accepts any sequence, so a refused batch could be
//!    overtaken. Batches are therefore pipelined only on one connection, shortly after it has
//!    acknowledged recent records. Otherwise, and for every retry, only one batch is in flight.
//!    Pipelined batches are all from one spool, so a process that recovers one has the others too.
//! 3. A batch that has sequence numbers is split, rewritten, renumbered or dropped only while no
//!    other is in flight, and after it has failed or no longer fits in a request. It also loses its
//!    numbers if it can no longer be read from the spool, or if its partition, topic or cluster is
//!    gone.
//! 4. A batch counts as delivered only if the broker acknowledges it, or a later batch that can
//!    only follow it; see [`Evidence`]. An error proves nothing, because a leader answers from its
//!    own log, without waiting for its replicas. If no acknowledgement can be had, the records are
//!    sent again under new numbers, which duplicates them if the batch was appended after all.
//! 5. Without sequence numbers nothing keeps a batch from overtaking a refused one, so only one
//!    batch of keyed records is in flight. Retries are sent alone, as with numbers.
//!
//! `outputs::kafka::errors` lists the cases in which a record can still be stored twice.

use std::collections::VecDeque;
use std::time::Duration;

use crate::outputs::session::Producer;
use crate::pipeline::backoff::RETRY;
use crate::pipeline::sender::backlog::Backlog;
use crate::pipeline::sender::backlog::selection::{OWN, Position, Selection, SpoolId};
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::routers::batch::{Encoding, PendingBatch, SendAttempt};
use crate::pipeline::sender::routers::partitioned::obstacle::Obstacle;
use crate::pipeline::sender::routers::partitioned::range_queue::{KeyedRange, RangeQueue};
use crate::pipeline::sender::routers::producer::{Idempotence, Sequence};
use crate::primitives::ids::{EndpointId, LaneId, Moment};
use crate::storage::spool::send_log::{EntryId, Evidence, SavedBatch};
use crate::storage::spool::{ClusterTopicId, QueueClass, QueueKey, Resolution};

/// For this long after an acknowledgement, the broker is assumed to still remember this producer
/// ID. Several batches may be in flight only during that time, because a broker that has forgotten
/// the ID accepts batches out of order.
const PIPELINING_TIME_MAX: Duration = Duration::from_secs(1);
/// A broker expires a producer ID based on the timestamp of the last record written with it. So if
/// the last acknowledged record is older than this, the broker may have forgotten the ID, and only
/// one batch may be in flight.
const RECORD_AGE_MS_MAX: i64 = 10 * 60 * 1000;
/// After the peer has closed the connection during this many attempts in a row, the batch's size is
/// suspected: a service does that when a request exceeds its limit. Timeouts do not count, because
/// the broker may well have the batch then, and recognizes only an exact repeat.
const CUTS_MAX: u32 = 3;
/// A lower leader epoch is normally stale metadata. After this many in a row, the cluster's epochs
/// have gone back, as when it is restored. franz-go has the same limit.
const EPOCH_REWINDS_MAX: u32 = 5;

/// The sequence numbers of a batch, the cluster and topic for which they are valid, and what is
/// known about whether the broker has appended the batch. This is saved in the spool's send log, so
/// that the batch can be resent after a crash.
#[derive(Clone, Copy)]
struct SavedSequence {
    sequence: Sequence,
    cluster_topic: ClusterTopicId,
    entry: Option<EntryId>,
    offset_min: i64,
    evidence: Evidence,
}

/// Whether a batch in doubt was split. The broker does not recognize the parts of a batch that it
/// has, so the whole batch gets one more chance of an acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Division {
    None,
    /// It is a part of the batch that began with this sequence number, which is unknown after a
    /// crash.
    Part(Option<i32>),
    /// Its parts were out of order, and it is whole again.
    Rejoined,
    /// It is a part of a rejoined batch that was refused.
    Final,
}

pub(super) struct PartitionBatch {
    pub(super) batch: PendingBatch,
    numbers: Option<SavedSequence>,
    /// The attempt that is in flight, if any.
    flight: Option<SendAttempt>,
    /// Set if the broker may have appended an attempt of this batch without acknowledging it.
    ///
    /// The value is the sequence number that follows the last record of that attempt. If the batch
    /// was split after the attempt, this can be beyond the batch's own last record.
    in_doubt_end: Option<i32>,
    /// Whether a retry of this batch got OUT_OF_ORDER_SEQUENCE. That error does not say whether the
    /// broker has appended an earlier attempt. The responses to later batches can show it, so this
    /// batch is not sent again until they arrive.
    is_out_of_order: bool,
    /// Whether the broker's last response to this batch was that it is not the leader.
    was_not_leader: bool,
    /// The number of consecutive attempts during which the peer closed the connection.
    pub(super) cuts: u32,
    division: Division,
}

impl PartitionBatch {
    fn new(batch: PendingBatch) -> Self {
        Self {
            batch,
            numbers: None,
            flight: None,
            in_doubt_end: None,
            is_out_of_order: false,
            was_not_leader: false,
            cuts: 0,
            division: Division::None,
        }
    }

    pub(super) fn sequence(&self) -> Option<Sequence> {
        self.numbers.map(|numbers| numbers.sequence)
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.in_doubt_end.is_some()
    }

    /// Whether the peer keeps closing the connection while this batch is in flight.
    pub(super) fn is_always_cut(&self) -> bool {
        self.cuts >= CUTS_MAX
    }

    pub(super) fn is_rejoined(&self) -> bool {
        self.division == Division::Rejoined
    }

    /// Whether this part of a split batch can be joined with `next`.
    fn is_continued_by(&self, next: &Self) -> bool {
        let own = &self.batch.selection;
        let other = &next.batch.selection;
        let (spool, first_record) = other.position();
        self.division == next.division
            && self.sequence().and_then(|it| it.after(own.record_count())) == next.sequence()
            && (own.spool, &own.queue) == (spool, &other.queue)
            && own.ranges.last().is_some_and(|last| last.end <= first_record)
    }

    fn is_keyed(&self) -> bool {
        self.batch.selection.queue.class == QueueClass::Keyed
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

    /// Saves the batch's record ranges and sequence numbers in the spool's send log, so that it can
    /// be resent unchanged after a crash. Does nothing if the batch has no sequence numbers.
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
            cluster_topic: numbers.cluster_topic,
            rewrite,
            time_ms,
            offset_min: numbers.offset_min,
            evidence: numbers.evidence,
            outcome: None,
        };

        let reader = backlog.reader(self.batch.selection.spool);
        numbers.entry = reader.map(|reader| reader.send_log().save(numbers.entry, &saved));
    }

    fn erase(&self, entry: Option<EntryId>, backlog: &mut Backlog) {
        if let Some((entry, reader)) = entry.zip(backlog.reader(self.batch.selection.spool)) {
            reader.send_log().erase(entry);
        }
    }
}

/// The batch that a partition sends next: an existing one, or a new one that is yet to be built.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NextBatch {
    /// An existing batch that waits to be sent or retried. The value is its index in the
    /// partition's list of batches.
    Waiting(usize),
    New,
}

#[derive(Default)]
pub(super) struct Partition {
    pub(super) index: i32,
    pub(super) leader: Option<EndpointId>,
    pub(super) leader_epoch: i32,
    /// The number of consecutive metadata responses with a lower leader epoch.
    epoch_rewinds: u32,
    /// When the metadata first listed the topic without this partition.
    pub(super) absent_since: Option<Moment>,
    /// The batches that have no final outcome yet, in the order in which they are sent. Those with
    /// the same producer ID and epoch have consecutive sequence numbers.
    batches: VecDeque<PartitionBatch>,
    /// Records whose keys map to this partition, and that are not in a batch yet. They are sent
    /// after `batches`.
    pub(super) queued: RangeQueue,
    /// Whether the partition takes more keyed records from the spool into memory. It does not while
    /// it is retrying a batch, while its leader is unreachable or slow, or while writes are denied.
    pub(super) is_accepting: bool,
    /// The position of the first record for this partition that was left in the spool because the
    /// partition could not take it. Reading resumes there later. `None` if no record was skipped.
    pub(super) behind: Option<Position>,
    /// The producer ID, epoch and sequence number for the next new batch. `None` until a batch has
    /// been given sequence numbers.
    next: Option<Sequence>,
    /// Whether the broker may never see some sequence numbers that were assigned, because their
    /// batches are being renumbered. It would reject the numbers after such a gap, so the next
    /// batch must start a new producer epoch.
    has_gap: bool,
    /// The connection and time of the last acknowledgement, if that shows that the broker knows the
    /// current producer ID. Several batches may be in flight only on that connection, and only for
    /// `PIPELINING_TIME_MAX` afterwards. While this is `None`, batches are sent one at a time.
    known: Option<(LaneId, Moment)>,
    /// The offset after the highest acknowledged one.
    next_offset: i64,
    pub(super) retry_at: Moment,
    /// The number of consecutive "not the leader" responses.
    pub(super) not_leader_count: u32,
    /// How often such responses have had the connection replaced since the last acknowledgement.
    pub(super) reconnects: u32,
    /// When the partition began to fail, and the latest error.
    pub(super) failure: Option<Obstacle>,
    /// The ID of this partition's latest send attempt, plus a constant. IDs increase, so the lowest
    /// value marks the least recently used partition, which is preferred for batches without keys.
    pub(super) used_at: u64,
}

/// Methods that queue batches and assign their sequence numbers.
impl Partition {
    pub(super) fn new(index: i32, used_at: u64) -> Self {
        Self { index, leader_epoch: -1, used_at, ..Self::default() }
    }

    pub(super) fn set_leader(&mut self, leader: Option<EndpointId>, epoch: i32) {
        if (leader, epoch) != (self.leader, self.leader_epoch) {
            self.leader = leader;
            self.leader_epoch = epoch;
            self.known = None;
            self.not_leader_count = 0;
            self.forget_out_of_order();
        }
    }

    /// Makes the retries start from the first batch again, because the leader may have changed. A
    /// new leader may lack the batches that were out of order, and their producer too. It would
    /// then accept a later batch despite the gap.
    fn forget_out_of_order(&mut self) {
        for batch in &mut self.batches {
            batch.is_out_of_order = false;
        }
    }

    /// Notes the leader epoch of a metadata response, and returns whether the response is stale.
    pub(super) fn observe_epoch(&mut self, epoch: i32) -> bool {
        let is_lower = (0..self.leader_epoch).contains(&epoch);
        self.epoch_rewinds = if is_lower { self.epoch_rewinds + 1 } else { 0 };
        is_lower && self.epoch_rewinds < EPOCH_REWINDS_MAX
    }

    pub(super) fn has_records(&self) -> bool {
        !self.batches.is_empty() || !self.queued.is_empty() || self.behind.is_some()
    }

    /// Whether nothing is to be done until a record or a response arrives.
    pub(super) fn is_idle(&self) -> bool {
        self.is_accepting
            && self.queued.is_empty()
            && self.behind.is_none()
            && self.failure.is_none()
    }

    /// Returns the lane on which the partition has batches in flight, if any.
    pub(super) fn lane(&self) -> Option<LaneId> {
        self.batches.iter().find_map(|it| Some(it.flight?.lane))
    }

    /// Whether the partition has a batch that waits to be sent, or is resending a batch that has
    /// sequence numbers. It takes no new keyed records meanwhile.
    pub(super) fn is_retrying(&self) -> bool {
        let is_resent = |it: &PartitionBatch| it.batch.attempts > 1 && it.numbers.is_some();
        self.batches.iter().any(|it| it.flight.is_none() || is_resent(it))
    }

    pub(super) fn in_flight(&self) -> usize {
        self.batches.iter().filter(|it| it.flight.is_some()).count()
    }

    /// Returns the total size of the partition's batches as they were last sent. This includes
    /// batches that wait for a retry, while a batch that was never sent counts as zero.
    pub(super) fn unacknowledged_bytes(&self) -> usize {
        self.batches.iter().map(|it| it.batch.sent.bytes).sum()
    }

    pub(super) fn batch(&mut self, index: usize) -> &mut PartitionBatch {
        &mut self.batches[index]
    }

    /// Returns which batch the partition may send on `lane` now, or `None` if it must wait. `state`
    /// says whether new batches get sequence numbers, and `in_flight_max` is the limit on batches
    /// in flight. `class` is the kind of records that a new batch would have.
    pub(super) fn next_to_send(
        &self,
        now: Moment,
        lane: LaneId,
        state: Idempotence,
        in_flight_max: usize,
        class: QueueClass,
    ) -> Option<NextBatch> {
        let index = self.batches.iter().position(|it| it.flight.is_none() && !it.is_out_of_order);
        let next_batch = index.map_or(NextBatch::New, NextBatch::Waiting);
        let has_numbers = index.is_some_and(|index| self.batches[index].numbers.is_some());
        let earlier = index.unwrap_or(self.batches.len());

        // The partition has a lane only while batches are in flight.
        let may_send = match (self.lane(), state) {
            (None, Idempotence::Pending) => has_numbers,
            (None, _) => true,
            _ if index.is_some_and(|index| self.follows_other_spool(index)) => false,
            _ if has_numbers || earlier >= in_flight_max || self.in_flight() != earlier => false,
            (Some(used), Idempotence::Disabled) => {
                let is_keyed =
                    index.map_or(class == QueueClass::Keyed, |it| self.batches[it].is_keyed());
                used == lane && self.may_pipeline_unnumbered(earlier, is_keyed)
            }
            (Some(used), Idempotence::Enabled(producer)) => {
                used == lane && self.may_pipeline_numbered(now, lane, earlier, producer)
            }
            (Some(_), Idempotence::Pending) => false,
        };

        (may_send && now >= self.retry_at).then_some(next_batch)
    }

    /// Whether a batch without sequence numbers may follow the `earlier` batches in flight.
    fn may_pipeline_unnumbered(&self, earlier: usize, is_keyed: bool) -> bool {
        let has_numbered = self.batches.iter().any(|it| it.numbers.is_some());
        let follows_keyed = self.batches.range(..earlier).any(PartitionBatch::is_keyed);
        let may_reorder_keys = is_keyed && follows_keyed;
        // A retry is sent alone, or its error would never be acted on.
        let follows_retry = self.batches.range(..earlier).any(|it| it.batch.attempts > 1);
        !has_numbered && !follows_retry && !may_reorder_keys
    }

    /// Whether a batch of `producer` may follow the `earlier` batches in flight on `lane`.
    fn may_pipeline_numbered(
        &self,
        now: Moment,
        lane: LaneId,
        earlier: usize,
        producer: Producer,
    ) -> bool {
        let is_producer_known = self
            .known
            .is_some_and(|(known, at)| known == lane && now.since(at) < PIPELINING_TIME_MAX);

        let next = self.next.filter(|it| it.producer_id == producer.id && !self.has_gap);
        // Nothing is pipelined after a batch in doubt, because the broker remembers only the last
        // five batches.
        let is_first_try = |it: &PartitionBatch| {
            next.is_some_and(|next| it.has_producer_of(next)) && !it.is_in_doubt()
        };
        is_producer_known && self.batches.range(..earlier).all(is_first_try)
    }

    /// Whether the batch at `index` must wait because a batch from another spool is in flight.
    pub(super) fn follows_other_spool(&self, index: usize) -> bool {
        self.in_flight_outside(self.batches[index].batch.selection.spool).next().is_some()
    }

    /// Whether a batch without keys that is not from `spool` is in flight.
    pub(super) fn awaits_unkeyed_outside(&self, spool: SpoolId) -> bool {
        self.in_flight_outside(spool).any(|it| !it.is_keyed())
    }

    fn in_flight_outside(&self, spool: SpoolId) -> impl Iterator<Item = &PartitionBatch> {
        let in_flight = self.batches.iter().filter(|it| it.flight.is_some());
        in_flight.filter(move |it| it.batch.selection.spool != spool)
    }

    /// Adds a batch after all others, and returns its index.
    pub(super) fn push(&mut self, batch: PendingBatch) -> usize {
        self.batches.push_back(PartitionBatch::new(batch));
        self.batches.len() - 1
    }

    /// Gives the batch at `index` the partition's next sequence numbers, and saves them in the
    /// spool for crash recovery. `cluster_topic` identifies the cluster and topic for which they
    /// are valid.
    ///
    /// Returns false if a new epoch is needed and cannot start: either batches are still in flight,
    /// or the epochs are exhausted and a new producer ID is needed.
    pub(super) fn assign(
        &mut self,
        index: usize,
        producer: Producer,
        cluster_topic: ClusterTopicId,
        backlog: &mut Backlog,
    ) -> bool {
        let count = self.batches[index].batch.selection.record_count();
        let sequence = match self.next.filter(|it| it.producer_id == producer.id) {
            None => Some(Sequence::first(producer)),
            Some(next) if !self.has_gap && next.after(count).is_some() => Some(next),
            // A new epoch must wait for the batches in flight.
            Some(_) if self.lane().is_some() => None,
            Some(next) => next.next_epoch(),
        };
        let Some(sequence) = sequence else { return false };

        if sequence.next == 0 {
            self.known = None;
        }
        self.next = sequence.after(count);
        self.has_gap = false;

        let earlier = self.batches.range(..index).map(|it| it.batch.selection.record_count());
        let offset_min = self.next_offset.saturating_add(earlier.map(i64::from).sum());
        let evidence = Evidence::Inconclusive;
        self.batches[index].numbers =
            Some(SavedSequence { sequence, cluster_topic, entry: None, offset_min, evidence });
        self.batches[index].save(self.index, backlog);
        true
    }

    pub(super) fn set_in_flight(&mut self, index: usize, attempt: SendAttempt) {
        self.batches[index].flight = Some(attempt);
        self.batches[index].was_not_leader = false;
    }

    /// Adds a batch that an earlier process saved in the spool and may have sent. It keeps its
    /// sequence numbers, which determine its place among the other batches.
    pub(super) fn restore(&mut self, selection: Selection, entry: EntryId, saved: &SavedBatch) {
        let SavedBatch {
            producer_id,
            epoch,
            base_sequence,
            cluster_topic,
            offset_min,
            evidence,
            ..
        } = *saved;
        let sequence = Sequence { producer_id, epoch, next: base_sequence };
        let index = self.place_of_restored(sequence, &selection);

        let encoding = Encoding::from_stored(saved.rewrite, saved.time_ms);
        let mut batch =
            PartitionBatch::new(PendingBatch { encoding, ..PendingBatch::new(selection) });
        batch.numbers = Some(SavedSequence {
            sequence,
            cluster_topic,
            entry: Some(entry),
            offset_min,
            evidence,
        });
        batch.in_doubt_end = batch.end_sequence();
        if evidence == Evidence::SplitPart {
            batch.division = Division::Part(None);
        }
        self.batches.insert(index, batch);
    }

    /// Returns the index for a restored batch: among the batches of its producer in order of
    /// sequence, or otherwise before the unsent batches with newer records.
    fn place_of_restored(&self, sequence: Sequence, selection: &Selection) -> usize {
        let is_same = |it: &PartitionBatch| it.has_producer_of(sequence);
        let is_earlier =
            |it: &PartitionBatch| is_same(it) && it.end_sequence() <= Some(sequence.next);
        if let Some(earlier) = self.batches.iter().rposition(is_earlier) {
            return earlier + 1;
        }
        if let Some(later) = self.batches.iter().position(is_same) {
            return later;
        }

        let is_newer = |it: &PartitionBatch| {
            it.batch.attempts == 0 && it.batch.selection.position() > selection.position()
        };
        match self.batches.iter().position(is_newer) {
            Some(newer) if self.lane().is_none() => newer,
            Some(_) | None => self.batches.len(),
        }
    }

    /// Whether any batch has sequence numbers that are invalid for the current cluster and topic,
    /// which `cluster_topic` identifies. That happens if the cluster was replaced or the topic
    /// recreated.
    pub(super) fn has_foreign_numbers(&self, cluster_topic: ClusterTopicId) -> bool {
        self.batches
            .iter()
            .filter_map(|it| it.numbers)
            .any(|it| it.cluster_topic.differs_from(cluster_topic))
    }

    /// Forgets sequences and offsets, because the topic was recreated or the cluster replaced.
    pub(super) fn forget_log(&mut self) {
        self.has_gap = true;
        self.known = None;
        self.next_offset = 0;
        self.set_leader(None, -1);
    }
}

/// Methods that handle the broker's responses.
impl Partition {
    /// Marks the attempt with `token` as no longer in flight, and returns the index of its batch.
    /// `was_cut` means that the peer has closed the connection instead of responding.
    pub(super) fn finish_attempt(&mut self, token: u64, was_cut: bool) -> Option<usize> {
        let has_token = |it: &PartitionBatch| it.flight.is_some_and(|flight| flight.token == token);
        let index = self.batches.iter().position(has_token)?;
        let batch = &mut self.batches[index];
        batch.flight = None;
        batch.cuts = if was_cut { batch.cuts.saturating_add(1) } else { 0 };
        Some(index)
    }

    /// Whether the batch at `index`, which has just been answered, was the only one in flight, with
    /// no earlier batch waiting for a retry. Otherwise its error may only be a consequence: when
    /// one batch fails, the broker rejects the following ones as out of order.
    pub(super) fn was_alone(&self, index: usize) -> bool {
        self.lane().is_none() && self.batches.range(..index).all(|it| it.is_out_of_order)
    }

    /// Records that an attempt of the batch at `index` has failed. `may_be_appended` means that the
    /// broker may have appended the batch anyway, as after a timeout. `is_not_leader` means that
    /// the broker has answered that it does not lead the partition.
    pub(super) fn handle_failure(
        &mut self,
        index: usize,
        may_be_appended: bool,
        is_not_leader: bool,
    ) {
        let batch = &mut self.batches[index];
        if may_be_appended {
            batch.in_doubt_end = batch.end_sequence();
        }
        batch.was_not_leader = is_not_leader;

        self.known = None;
        if may_be_appended || is_not_leader {
            self.forget_out_of_order();
        }
    }

    /// Removes the acknowledged batch at `index`, and reports `resolution` as its final outcome:
    /// delivered, or unconfirmed with `acks=none`. `offset` is where the broker has appended it.
    ///
    /// Returns true if the broker had already given that offset to an earlier batch, which is a
    /// sign that it has lost data.
    pub(super) fn handle_acknowledged(
        &mut self,
        cx: &mut SenderContext,
        index: usize,
        lane: LaneId,
        offset: Option<i64>,
        resolution: Resolution,
    ) -> bool {
        let Some(acknowledged) = self.batches.remove(index) else { return false };

        let is_regression = acknowledged.batch.attempts == 1
            && !acknowledged.is_in_doubt()
            && offset.is_some_and(|offset| offset < self.next_offset);
        if let Some(offset) = offset {
            let end = offset.saturating_add(acknowledged.batch.selection.record_count().into());
            self.next_offset = if is_regression { end } else { end.max(self.next_offset) };
        }

        let is_own = self.next.is_some_and(|next| acknowledged.has_producer_of(next));
        let is_recent =
            cx.pool.wall_ms().saturating_sub(acknowledged.batch.sent.max_ms) < RECORD_AGE_MS_MAX;
        self.known = (is_own && is_recent).then_some((lane, cx.now));
        self.failure = None;
        self.not_leader_count = 0;
        self.reconnects = 0;

        if let Some(numbers) = acknowledged.numbers {
            let is_contiguous = offset.is_none_or(|offset| offset >= numbers.offset_min);
            self.infer_earlier_appended(cx, index, numbers.sequence, is_contiguous);
        }
        cx.settle(
            acknowledged.batch.selection,
            acknowledged.numbers.and_then(|it| it.entry),
            resolution,
        );
        is_regression
    }

    /// Works out whether the broker has appended the first `count` batches, given that it has
    /// acknowledged a later batch whose sequence is `acknowledged`.
    ///
    /// A broker that remembers a producer ID accepts no gaps in its sequence numbers. So it has
    /// normally appended the earlier batches with that ID and epoch too. There are two exceptions.
    /// If `is_contiguous` is false, the later batch's offset shows that records are missing before
    /// it. Or the broker has just refused one of the earlier batches because it was not the leader.
    fn infer_earlier_appended(
        &mut self,
        cx: &mut SenderContext,
        count: usize,
        acknowledged: Sequence,
        is_contiguous: bool,
    ) {
        let mut is_proven = is_contiguous;
        for it in self.batches.range(..count).filter(|it| it.has_producer_of(acknowledged)) {
            is_proven &=
                it.evidence().is_some_and(|it| it != Evidence::Overtaken) && !it.was_not_leader;
        }

        let mut proven = 0;
        for earlier in self.batches.range_mut(..count).filter(|it| it.has_producer_of(acknowledged))
        {
            // The evidence is saved, because the batch that proves it is about to be removed.
            let evidence = if is_proven { Evidence::Appended } else { Evidence::Overtaken };
            if let Some(numbers) = &mut earlier.numbers {
                numbers.evidence = evidence;
            }
            earlier.save(self.index, &mut cx.backlog);
            earlier.is_out_of_order &= is_proven;
            proven += usize::from(earlier.is_out_of_order);
        }
        self.mark_first_delivered(cx, proven);
    }

    fn mark_first_delivered(&mut self, cx: &mut SenderContext, count: usize) {
        for PartitionBatch { batch, numbers, .. } in self.batches.drain(..count) {
            cx.settle(batch.selection, numbers.and_then(|it| it.entry), Resolution::Delivered);
        }
    }

    /// Handles OUT_OF_ORDER_SEQUENCE for a batch that was the only one in flight.
    ///
    /// If no earlier attempt can have been appended, the batch simply gets new sequence numbers.
    /// Otherwise the broker may have the batch without recognizing the retry. It only recognizes
    /// exact repeats of a producer's last five batches, or of the last one after a restart.
    ///
    /// In that case the batch waits, and the following batches of its producer are resent. The
    /// broker accepts no gaps and replicates in order, so if it acknowledges one of those, its
    /// replicas normally have this batch too.
    pub(super) fn handle_out_of_order(&mut self, cx: &mut SenderContext, index: usize) {
        let batch = &self.batches[index];
        let Some((sequence, in_doubt_end)) = batch.sequence().zip(batch.in_doubt_end) else {
            return self.renumber_later(cx);
        };
        if batch.evidence() == Some(Evidence::Appended) {
            return self.mark_first_delivered(cx, index + 1);
        }

        // The attempt in doubt may have had the records of several batches, which were split since.
        let mut next = index;
        for covered in self.batches.range_mut(index..) {
            if !covered.has_producer_of(sequence) || covered.end_sequence() > Some(in_doubt_end) {
                break;
            }
            covered.is_out_of_order = true;
            next += 1;
        }

        if self.rejoin(cx, next.max(index + 1) - 1) {
            return;
        }
        if !self.batches.get(next).is_some_and(|it| it.has_producer_of(sequence)) {
            self.renumber_later(cx);
        }
    }

    /// Abandons numbers that the broker has refused, and pauses, since it may refuse new ones too.
    pub(super) fn renumber_later(&mut self, cx: &mut SenderContext) {
        self.abandon_sequences(cx);
        self.retry_at = cx.now.after(RETRY.shortest);
    }

    /// Undoes a split, if the batch at `last` is its last part. Returns whether it did. All parts
    /// got OUT_OF_ORDER_SEQUENCE.
    ///
    /// Kafka answers so if the leader has the whole batch, and some services if they have forgotten
    /// the producer. A leader that has the batch acknowledges its repeat once it is replicated,
    /// unless the topic's limits now forbid it.
    fn rejoin(&mut self, cx: &mut SenderContext, last: usize) -> bool {
        let is_continued = |index: usize| {
            let next = self.batches.get(index + 1);
            next.is_some_and(|next| self.batches[index].is_continued_by(next))
        };
        if !matches!(self.batches[last].division, Division::Part(_)) || is_continued(last) {
            return false;
        }

        let first = last - (0..last).rev().take_while(|index| is_continued(*index)).count();
        let entries = Vec::from_iter(self.batches.range(first..=last).map(|it| it.numbers?.entry));
        let others = Vec::from_iter(self.batches.drain(first + 1..=last));
        let whole = &mut self.batches[first];
        for part in others {
            whole.batch.selection.ranges.extend(part.batch.selection.ranges);
        }

        if let Some(numbers) = &mut whole.numbers {
            numbers.entry = None;
            if numbers.evidence == Evidence::SplitPart {
                numbers.evidence = Evidence::Inconclusive;
            }
        }
        whole.in_doubt_end = whole.end_sequence();
        whole.is_out_of_order = false;
        whole.division = Division::Rejoined;

        // Recovery prefers a batch to its parts, so it is saved before they are erased.
        whole.save(self.index, &mut cx.backlog);
        for entry in entries {
            whole.erase(entry, &mut cx.backlog);
        }
        true
    }

    /// Called when the broker refuses a retry of the batch at `index`. If the acknowledgement of a
    /// later batch has already proven that an earlier attempt was appended, marks this batch and
    /// all before it as delivered, and returns true.
    pub(super) fn mark_delivered_if_appended(
        &mut self,
        cx: &mut SenderContext,
        index: usize,
    ) -> bool {
        let is_appended = self.batches[index].evidence() == Some(Evidence::Appended);
        if is_appended {
            self.mark_first_delivered(cx, index + 1);
        }
        is_appended
    }

    /// Removes the sequence numbers from all batches of one producer ID and epoch, so that their
    /// records are sent under new numbers. If batches of several epochs are waiting, this applies
    /// to the epoch that is first in line.
    ///
    /// Call this only while the partition has no batch in flight.
    pub(super) fn abandon_sequences(&mut self, cx: &mut SenderContext) {
        let Some(sequence) = self.batches.iter().find_map(PartitionBatch::sequence) else { return };
        self.has_gap |= self.next.is_some_and(|next| next.has_same_producer(sequence));

        // Newest first, so that the saved batches are always the oldest.
        for it in self.batches.iter_mut().rev().filter(|it| it.has_producer_of(sequence)) {
            let entry = it.numbers.take().and_then(|numbers| numbers.entry);
            it.erase(entry, &mut cx.backlog);
            it.in_doubt_end = None;
            it.is_out_of_order = false;
            it.division = Division::None;
        }
    }

    /// Removes the sequence numbers from the batch at `index`, and from the other batches of its
    /// producer epoch, so that it can be split or have records removed. No batch may be in flight.
    pub(super) fn clear_sequence(&mut self, cx: &mut SenderContext, index: usize) {
        if self.batches[index].numbers.is_some() {
            self.abandon_sequences(cx);
        }
    }

    /// Splits the batch at `index` in two after `count` records.
    ///
    /// If the broker may have appended the batch without acknowledging it, each record keeps its
    /// sequence number, so that the broker does not append it twice. Otherwise both parts get new
    /// numbers when they are sent.
    pub(super) fn split(&mut self, cx: &mut SenderContext, index: usize, count: u32) {
        let whole = &self.batches[index];
        let never_arrives = whole.is_rejoined() && whole.is_always_cut();
        if !whole.is_in_doubt() || never_arrives {
            self.clear_sequence(cx, index);
        }

        let head = &mut self.batches[index];
        head.division = match (head.division, head.sequence()) {
            (_, None) => Division::None,
            (Division::None, Some(sequence)) => Division::Part(Some(sequence.next)),
            (Division::Part(first), Some(_)) => Division::Part(first),
            (Division::Rejoined | Division::Final, Some(_)) => Division::Final,
        };

        // Each part gets one attempt before it is split again.
        head.cuts = head.cuts.min(CUTS_MAX - 1);
        let mut tail = PartitionBatch {
            in_doubt_end: head.in_doubt_end,
            cuts: head.cuts,
            division: head.division,
            ..PartitionBatch::new(head.batch.split_off(count))
        };

        if let Some(numbers) = &mut head.numbers {
            let whole = numbers.entry.take();
            if numbers.evidence == Evidence::Inconclusive {
                numbers.evidence = Evidence::SplitPart;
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

    /// Changes the codec or timestamps with which the batch at `index` is sent. This cannot cause a
    /// duplicate, because the broker detects those by sequence numbers, which stay the same.
    pub(super) fn rewrite(&mut self, cx: &mut SenderContext, index: usize, encoding: Encoding) {
        self.batches[index].batch.encoding = encoding;
        self.batches[index].save(self.index, &mut cx.backlog);
    }

    /// Removes and returns the records of the batch at `index` whose record numbers satisfy
    /// `matches`. The batch must have no sequence numbers.
    pub(super) fn extract(&mut self, index: usize, matches: impl Fn(u64) -> bool) -> Selection {
        let taken = self.batches[index].batch.selection.extract(matches);
        self.batches.retain(|it| !it.batch.selection.ranges.is_empty());
        taken
    }

    /// Whether all batches can return to the backlog without the risk of a duplicate. That requires
    /// that none is in flight or may have been appended without an acknowledgement.
    pub(super) fn can_requeue_all(&self) -> bool {
        self.batches.iter().all(|it| it.flight.is_none() && !it.is_in_doubt())
    }

    /// Whether the partition is failing and keeps adopted spools open, with batches that can return
    /// to the backlog.
    pub(super) fn can_release_spools(&self) -> bool {
        self.failure.is_some()
            && self.batches.iter().any(|it| it.batch.selection.spool != OWN)
            && self.can_requeue_all()
    }

    /// Returns all of the partition's records to the backlog. `keyed` identifies the topic's spool
    /// queue for records with keys. Call this only while no batch is in flight.
    pub(super) fn requeue_all(&mut self, cx: &mut SenderContext, keyed: &QueueKey) {
        while self.batches.iter().any(|it| it.numbers.is_some()) {
            self.abandon_sequences(cx);
        }

        for PartitionBatch { batch, .. } in std::mem::take(&mut self.batches) {
            match batch.selection.queue.class {
                QueueClass::Keyed => self.leave_behind(&mut cx.backlog, &batch.selection),
                QueueClass::Plain | QueueClass::Day(_) => cx.backlog.requeue(&batch.selection),
            }
        }
        self.requeue_buffered(&mut cx.backlog, keyed);
    }

    /// Discards the buffered keyed records that are not in a batch yet, to free their memory. They
    /// stay in the spool, and are read again when the partition can take them.
    pub(super) fn requeue_buffered(&mut self, backlog: &mut Backlog, keyed: &QueueKey) {
        for KeyedRange { spool, records, .. } in self.queued.take_while(|_| true) {
            let selection = Selection { spool, queue: keyed.clone(), ranges: vec![records] };
            self.leave_behind(backlog, &selection);
        }
    }

    fn leave_behind(&mut self, backlog: &mut Backlog, selection: &Selection) {
        backlog.give_back(selection);
        self.fall_behind(selection.position());
    }

    pub(super) fn fall_behind(&mut self, position: Position) {
        self.behind = Some(self.behind.map_or(position, |behind| behind.min(position)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::sender::backlog::selection::ADOPTED;

    #[test]
    fn a_lower_leader_epoch_counts_once_it_persists() {
        let mut partition = Partition::new(0, 0);
        partition.set_leader(None, 7);
        let stale = [3, 3, 7, 3, 3, 3, 3, 3].map(|epoch| partition.observe_epoch(epoch));
        assert_eq!(stale, [true, true, false, true, true, true, true, false]);
    }

    #[test]
    fn batches_of_two_spools_are_never_in_flight_together() {
        let (queue, lane) =
            (QueueKey { topic: "lines".into(), class: QueueClass::Plain }, LaneId(0));
        for (second, expected) in [(ADOPTED, true), (OWN, false)] {
            let mut partition = Partition::new(0, 0);
            for (spool, records) in [(ADOPTED, 0..1), (second, 1..2)] {
                let selection = Selection { spool, queue: queue.clone(), ranges: vec![records] };
                partition.push(PendingBatch::new(selection));
            }
            partition.set_in_flight(0, SendAttempt { lane, token: 1 });
            let next_batch =
                partition.next_to_send(Moment(0), lane, Idempotence::Disabled, 5, queue.class);
            assert_eq!(next_batch == Some(NextBatch::Waiting(1)), expected);
        }
    }
}
