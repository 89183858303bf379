//! One topic: its partitions, and the distribution of its keyed records to them.
//!
//! Keyed records are stored in spool frames of mixed keys. The topic reads these in order into the
//! bounded *window*, where the records wait uncompressed for their partitions. A partition that
//! accepts nothing is skipped and remembers its position. Once it accepts records again, the
//! skipped frames are read a second time for it.

use std::num::NonZeroU32;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::batch::Times;
use crate::outputs::session::{self, TopicState};
use crate::pipeline::sender::backlog::Offer;
use crate::pipeline::sender::connections::hosts::broker_endpoint;
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::payload::UnpackedFrame;
use crate::pipeline::sender::routers::partitioned::obstacle::Obstacle;
use crate::pipeline::sender::routers::partitioned::partition::Partition;
use crate::pipeline::sender::routers::partitioned::partitions::Partitions;
use crate::pipeline::sender::routers::partitioned::range_queue::{KeyedRange, RANGE_BYTES};
use crate::pipeline::sender::routers::retry::NO_TIME;
use crate::pipeline::shared::topic_metadata::{ANY, partition_for, partition_of_key};
use crate::primitives::ids::Moment;
use crate::storage::spool::{
    ClusterTopicId, DropReason, MIXED_KEYS, QueueClass, QueueKey, Resolution,
};

/// How long a partition must be missing from the metadata before it counts as deleted. Until then,
/// the broker that answered may just have stale metadata.
const GONE_AFTER: Duration = Duration::from_secs(10);
/// The maximum number of single-partition spool frames that wait in a partition's in-memory queue.
///
/// Relays and earlier versions of logdrive write frames whose records all belong to one partition.
/// These are queued without being decompressed, so the window does not bound their number.
const WHOLE_FRAMES_MAX: usize = 1024;

/// Remembers that the broker has rejected this topic's timestamps, so that the timestamps of later
/// batches can be replaced before they are first sent.
#[derive(Clone, Copy)]
pub(super) struct TimeRule {
    pub(super) learned_at: Moment,
    /// The age in milliseconds of the oldest record of the batch that was last rejected. Batches
    /// that are at least this old are sent with the current time instead.
    pub(super) age_ms: i64,
    /// Whether batches are sent without timestamps. That is the last resort, after the broker has
    /// also rejected a batch whose timestamps were replaced with the current time.
    pub(super) omits: bool,
}

pub(super) struct Topic {
    pub(super) name: Arc<str>,
    /// The topic ID from the metadata.
    id: Option<[u8; 16]>,
    /// The topic ID before the topic was recreated, which a lagging broker may still report.
    previous_id: Option<[u8; 16]>,
    pub(super) cluster_topic: ClusterTopicId,
    /// The metadata error that prevents writing, and when it was first seen.
    pub(super) refusal: Option<(TopicState, Moment)>,
    /// The partition count that is used to map keys to partitions. `None` until it is known.
    pub(super) count: Option<NonZeroU32>,
    /// The partitions by index. Entries are never removed, because a partition that reappears must
    /// not reuse its sequence numbers.
    pub(super) partitions: Partitions,
    /// Where the search for the partition of a batch without keys starts.
    pub(super) next_unkeyed: usize,
    /// Whether the backlog has records for this topic.
    pub(super) has_records: bool,
    /// When the backlog last had records for this topic.
    pub(super) used_at: Moment,
    /// While the broker denies writes, the time at which one batch is sent as a probe.
    pub(super) probe_at: Option<Moment>,
    /// When the whole topic became unwritable, and the latest error.
    pub(super) failure: Option<Obstacle>,
    /// Whether the topic's message format is too old for sequence numbers.
    pub(super) is_unnumbered: bool,
    pub(super) time_rule: Option<TimeRule>,
    /// The compressed size of the keyed records that the last burst of reads found in the spool. If
    /// it is large, the topic is *busy*: a partition may delay a small batch, since more records
    /// will soon follow.
    pub(super) burst_bytes: usize,
    /// Whether reading has reached the end of the spool, so that the next read starts a new burst.
    pub(super) is_burst_over: bool,
    /// Whether the spool has more keyed records for this topic, which are not in the window yet.
    pub(super) has_unread: bool,
    /// Whether the last read from the spool went back for records that were skipped while their
    /// partition could not take them. Such reads alternate with reads of new records.
    was_catching_up: bool,
    /// Randomizes the order in which partitions are first used, so that many processes do not all
    /// start with the same one.
    random: fastrand::Rng,
}

/// Methods that apply the topic's metadata.
impl Topic {
    pub(super) fn new(name: Arc<str>, seed: u64) -> Self {
        Self {
            name,
            id: None,
            previous_id: None,
            cluster_topic: ClusterTopicId::default(),
            refusal: None,
            count: None,
            partitions: Partitions::default(),
            next_unkeyed: seed as u32 as usize,
            has_records: false,
            used_at: Moment(0),
            probe_at: None,
            failure: None,
            is_unnumbered: false,
            time_rule: None,
            burst_bytes: 0,
            is_burst_over: true,
            has_unread: false,
            was_catching_up: false,
            random: fastrand::Rng::with_seed(seed),
        }
    }

    pub(super) fn queue(&self, class: QueueClass) -> QueueKey {
        QueueKey { topic: Arc::clone(&self.name), class }
    }

    pub(super) fn partition(&mut self, index: i32) -> &mut Partition {
        // The initial `used_at` is random but below all later ones, so unused partitions go first.
        self.partitions.get_or_insert(index, || Partition::new(index, self.random.u16(..).into()))
    }

    pub(super) fn is_missing(&self) -> bool {
        matches!(self.refusal, Some((TopicState::Missing(_), _)))
    }

    /// Forgets the partitions' leaders and offsets, and makes their sequence numbers start afresh,
    /// because the topic was recreated or its cluster replaced.
    pub(super) fn forget(&mut self) {
        self.id = None;
        self.count = None;
        self.probe_at = None;
        self.is_unnumbered = false;
        self.time_rule = None;
        for partition in self.partitions.values_mut() {
            partition.forget_log();
        }
    }

    /// Applies the topic's metadata from the cluster whose ID is `cluster`. Returns true if the
    /// topic was recreated.
    pub(super) fn update(
        &mut self,
        cx: &mut SenderContext,
        cluster: Option<&str>,
        new: &session::Topic,
    ) -> bool {
        let is_recreated = self.id.zip(new.id).is_some_and(|(known, new)| known != new);
        // A lagging broker may still report the deleted topic. That is ignored once.
        if is_recreated && self.previous_id.take_if(|id| Some(*id) == new.id).is_some() {
            return false;
        }
        if is_recreated {
            self.previous_id = self.id;
            self.forget();
        }

        self.id = new.id.or(self.id);
        self.cluster_topic = ClusterTopicId::new(cluster, self.id.as_ref());
        self.refusal = match (&new.state, self.refusal.take()) {
            (TopicState::Open | TopicState::Creating, _) => None,
            (state, Some((before, since))) if *state == before => Some((before, since)),
            (state, _) => Some((state.clone(), cx.now)),
        };

        let Some(count) = NonZeroU32::new(new.partitions.len() as u32) else {
            for it in self.partitions.values_mut() {
                it.set_leader(None, it.leader_epoch);
            }
            return is_recreated;
        };
        for listed in new.partitions.iter().filter(|it| it.index.cast_unsigned() < count.get()) {
            // Without a topic ID, a lower epoch may also mean that the topic was recreated.
            let has_id = self.id.is_some();
            let partition = self.partition(listed.index);
            partition.absent_since = None;
            let is_stale = partition.observe_epoch(listed.leader_epoch);
            if !(has_id && is_stale) {
                partition.set_leader(listed.leader.map(broker_endpoint), listed.leader_epoch);
            }
        }

        if new.state == TopicState::Open {
            self.update_count(cx, count);
        }
        is_recreated
    }

    /// Updates the partition count from the metadata. A lower count takes effect only once the
    /// extra partitions have been missing for [`GONE_AFTER`], so that stale metadata does not move
    /// keys to other partitions.
    fn update_count(&mut self, cx: &mut SenderContext, count: NonZeroU32) {
        let keyed = self.queue(QueueClass::Keyed);
        let mut is_changed = false;
        let mut is_certain = true;
        let extra = self.partitions.values_mut().filter(|it| it.index >= count.get().cast_signed());
        for partition in extra {
            partition.set_leader(None, -1);
            let since = *partition.absent_since.get_or_insert(cx.now);
            let is_gone = cx.now.since(since) >= GONE_AFTER && partition.lane().is_none();
            if is_gone && partition.has_records() {
                partition.requeue_all(cx, &keyed);
                is_changed = true;
            }
            is_certain &= is_gone;
        }

        if self.count != Some(count) && (is_certain || self.count < Some(count)) {
            self.count = Some(count);
            is_changed = true;
            cx.topic_metadata.publish(&self.name, count.get());
        }
        if is_changed {
            self.redistribute(cx);
        }
    }

    /// Discards the buffered keyed records that are not in a batch yet, and restarts reading from
    /// the oldest pending record. Called when keys may map to different partitions than before.
    fn redistribute(&mut self, cx: &mut SenderContext) {
        let keyed = self.queue(QueueClass::Keyed);
        for partition in self.partitions.values_mut() {
            partition.requeue_buffered(&mut cx.backlog, &keyed);
            partition.behind = None;
        }
        cx.backlog.rewind(&keyed);
    }

    /// Whether any partition has sequence numbers from another cluster or a deleted topic.
    pub(super) fn has_foreign_numbers(&self) -> bool {
        self.partitions.values().any(|it| it.has_foreign_numbers(self.cluster_topic))
    }

    /// Returns all records of a partition to the backlog if it has sequence numbers from another
    /// cluster, or from a deleted topic of the same name. The records are read from the spool again
    /// and get new numbers. Partitions with batches in flight are left for a later call.
    pub(super) fn requeue_foreign(&mut self, cx: &mut SenderContext) {
        let keyed = self.queue(QueueClass::Keyed);
        let mut is_changed = false;
        for partition in self.partitions.values_mut() {
            if partition.has_foreign_numbers(self.cluster_topic) && partition.lane().is_none() {
                partition.requeue_all(cx, &keyed);
                is_changed = true;
            }
        }

        if is_changed {
            self.redistribute(cx);
        }
    }

    /// Returns whether and how to replace the timestamps of a new batch, based on the timestamps
    /// that the broker has rejected before. `first_ms` is the batch's first timestamp.
    pub(super) fn times_for(&self, first_ms: i64, now_ms: i64) -> Times {
        match self.time_rule {
            Some(rule) if rule.omits => Times::All(NO_TIME),
            Some(rule) if now_ms.saturating_sub(first_ms) >= rule.age_ms => Times::All(now_ms),
            Some(_) | None => Times::Kept,
        }
    }
}

/// Methods that distribute records with keys to their partitions.
impl Topic {
    /// Reads one spool frame of keyed records, and queues each record at its partition. Returns the
    /// frame's size in bytes, or `None` if nothing can be read now.
    ///
    /// The records of a partition that cannot take them now are skipped. Set `may_be_behind` if a
    /// partition is ready for records that were skipped earlier. Calls then alternate between going
    /// back for those and reading new ones.
    pub(super) fn read_keyed(
        &mut self,
        cx: &mut SenderContext,
        may_be_behind: bool,
    ) -> Option<usize> {
        let keyed = self.queue(QueueClass::Keyed);
        let count = self.count?;

        let first_catches_up = !self.was_catching_up;
        for is_catching_up in [first_catches_up, !first_catches_up] {
            let offer = if !is_catching_up {
                cx.backlog.peek(&keyed)
            } else if may_be_behind {
                self.peek_behind(cx, &keyed)
            } else {
                None
            };
            let Some(offer) = offer else { continue };

            self.was_catching_up = is_catching_up;
            if std::mem::take(&mut self.is_burst_over) {
                self.burst_bytes = 0;
            }
            return self.distribute(cx, &offer, count, is_catching_up);
        }
        None
    }

    /// Returns the oldest spool frame that must be read again, because a partition missed records
    /// in it and can take them now. `keyed` identifies the topic's spool queue for records with
    /// keys.
    fn peek_behind(&mut self, cx: &mut SenderContext, keyed: &QueueKey) -> Option<Offer> {
        let accepting = self.partitions.values().filter(|it| it.is_accepting);
        let oldest = accepting.filter_map(|it| it.behind).min()?;
        let offer = cx.backlog.peek_passed(keyed, oldest).ok()?;

        if offer.is_none() {
            for partition in self.partitions.values_mut().filter(|it| it.is_accepting) {
                partition.behind = None;
            }
        }
        offer
    }

    fn distribute(
        &mut self,
        cx: &mut SenderContext,
        offer: &Offer,
        count: NonZeroU32,
        is_catching_up: bool,
    ) -> Option<usize> {
        let Offer { entry, selection, .. } = offer;
        let spool = selection.spool;
        let end = (selection.spool, entry.records().end);
        let frame = cx.backlog.load(selection, &selection.ranges[0]).ok()?;

        // A frame for any partition is in this queue only if it may hold keys.
        let mark = frame.as_ref().map(|it| it.partition());
        let mark = mark.map(|mark| if mark == ANY { MIXED_KEYS } else { mark });
        let mut frame_bytes = 0;
        let mut unpacked = None;
        if let Some(frame) = &frame {
            let codec = cx.payloads.codec_of(&mut cx.backlog, spool, frame);
            frame_bytes = cx.payloads.compressed_bytes(frame, codec);
            if mark == Some(MIXED_KEYS) {
                unpacked = cx.payloads.unpack_for_window(spool, frame, codec);
            }
        }
        self.burst_bytes = self.burst_bytes.saturating_add(frame_bytes);

        let ranges = match (&unpacked, mark) {
            (Some(frame), _) => ranges_by_key(frame, &selection.ranges, count),
            (None, Some(mark)) if mark != MIXED_KEYS => {
                let partition = self.place_whole(mark, count, cx.now);
                if self.partition(partition).queued.len() >= WHOLE_FRAMES_MAX {
                    return None;
                }
                selection.ranges.iter().map(|records| (partition, records.clone())).collect()
            }
            (None, _) => {
                cx.backlog.acquire(selection);
                cx.settle(selection.clone(), None, Resolution::Dropped(DropReason::Unreadable));
                Vec::new()
            }
        };

        let unpacked =
            unpacked.map(|it| it.into_window(&mut cx.payloads.window, ranges.len() * RANGE_BYTES));
        let mut taken = selection.with(Vec::with_capacity(ranges.len()));
        for (index, records) in ranges {
            let partition = self.partition(index);
            let is_its_turn = match partition.behind {
                Some(behind) => is_catching_up && behind < end,
                None => !is_catching_up,
            };
            if partition.is_accepting && is_its_turn {
                let share = (records.end - records.start) * frame_bytes as u64;
                let bytes = (share / u64::from(entry.record_count)) as usize;
                taken.ranges.push(records.clone());
                let frame = unpacked.clone();
                partition.queued.push(KeyedRange { spool, records, bytes, frame });
            } else if !is_catching_up {
                partition.fall_behind((spool, records.start));
            }
        }
        cx.backlog.acquire(&taken);

        if is_catching_up {
            let served = self.partitions.values_mut().filter(|it| it.is_accepting);
            for it in served {
                it.behind = it.behind.map(|behind| behind.max(end));
            }
        } else {
            cx.backlog.advance(offer);
        }
        Some(entry.bytes as usize)
    }

    /// Returns the partition for a spool frame whose records all go to one partition. `mark` is the
    /// frame's partition field, which holds either a partition index or an encoded key hash.
    /// `count` is the topic's partition count.
    ///
    /// If the frame names a partition that has been deleted, the result is `index % count`. Hashing
    /// the keys anew would give the same result if the old count is a multiple of the new one.
    fn place_whole(&mut self, mark: i32, count: NonZeroU32, now: Moment) -> i32 {
        let index = partition_for(mark, count);
        let is_gone =
            |it: &Partition| it.absent_since.is_some_and(|at| now.since(at) >= GONE_AFTER);
        let is_gone = index.cast_unsigned() >= count.get() && is_gone(self.partition(index));
        if is_gone { (index.cast_unsigned() % count).cast_signed() } else { index }
    }
}

/// Hashes the key of each record in `ranges` to one of `count` partitions. Returns the ranges of
/// consecutive records that have the same partition, each with its partition index.
fn ranges_by_key(
    frame: &UnpackedFrame,
    ranges: &[Range<u64>],
    count: NonZeroU32,
) -> Vec<(i32, Range<u64>)> {
    let mut assigned: Vec<(i32, Range<u64>)> = Vec::new();
    // Records without a key stay together, in a partition that changes with the frame.
    let frame_key = frame.records.start.to_le_bytes();

    for records in ranges {
        let mut start = records.start;
        let mut current = 0;
        for (key, record) in frame.unpacked.keys(frame.indices(records)).zip(records.start..) {
            let partition = partition_of_key(key.unwrap_or(&frame_key), count);
            if partition != current && record > start {
                assigned.push((current, start..record));
                start = record;
            }
            current = partition;
        }
        assigned.push((current, start..records.end));
    }
    assigned
}
