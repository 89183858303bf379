//! What the sender learns about topics and the encoder uses: partition counts, size limits, and
//! whether keyed records need compression in the spool.
//!
//! All are hints. The sender partitions keyed records itself and can split any batch, but that is
//! cheaper if the encoder has sorted the records by partition and kept to the limit.

use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

#[cfg(feature = "receiver")]
use crate::outputs::kafka::murmur2::murmur2;
use crate::outputs::kafka::murmur2::partition_of;
use crate::primitives::ids::{STREAMS_MAX, StreamId};
use crate::primitives::vec_map::VecMap;
use crate::sys::sync::mutex::Mutex;

/// The partition value of a batch that may go to any partition.
pub(crate) const ANY: i32 = -1;

/// The maximum number of topics whose metadata is kept. A client has far fewer streams, so only the
/// topics of adopted spools can reach this limit.
const TOPICS_MAX: usize = 1024;

/// The partition count and batch size limit of each topic.
#[derive(Debug)]
pub(crate) struct TopicMetadata {
    /// Whether records are partitioned by key, which is the case for Kafka.
    partitions_by_key: bool,
    by_topic: Mutex<VecMap<String, TopicEntry>>,
    /// The partition count of each stream, or 0 if unknown.
    by_stream: [AtomicU32; STREAMS_MAX],
    /// The batch size limit of each stream.
    bytes_by_stream: [AtomicU32; STREAMS_MAX],
    /// Whether `by_topic` has changed since its values were last copied to `by_stream` and
    /// `bytes_by_stream`.
    has_changed: AtomicBool,
    /// Whether the sender keeps up, so that keyed records may be stored uncompressed.
    defers_compression: AtomicBool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TopicEntry {
    /// The topic's number of partitions, or 0 if it is unknown.
    partition_count: u32,
    batch_bytes_max: u32,
}

impl TopicMetadata {
    /// Creates empty metadata. `partitions_by_key` says whether the output partitions records by
    /// key.
    pub(crate) fn new(partitions_by_key: bool) -> Self {
        Self {
            partitions_by_key,
            by_topic: Mutex::new(VecMap::new()),
            by_stream: [const { AtomicU32::new(0) }; STREAMS_MAX],
            bytes_by_stream: [const { AtomicU32::new(u32::MAX) }; STREAMS_MAX],
            has_changed: AtomicBool::new(false),
            defers_compression: AtomicBool::new(false),
        }
    }

    /// Returns whether the metadata has changed since the last call. If so, the caller must call
    /// [`TopicMetadata::update_streams`].
    pub(crate) fn take_changed(&self) -> bool {
        // AcqRel: pairs with `learn`. The lock orders the values themselves.
        self.has_changed.swap(false, Ordering::AcqRel)
    }

    /// Returns whether records are partitioned by key.
    pub(crate) fn partitions_by_key(&self) -> bool {
        self.partitions_by_key
    }

    /// Sets the topic's partition count.
    pub(crate) fn publish(&self, topic: &str, partition_count: u32) {
        self.learn(topic, |known| known.partition_count = partition_count);
    }

    /// Sets whether keyed records may be stored uncompressed.
    pub(crate) fn set_defers_compression(&self, defers: bool) {
        // Relaxed: only a hint. The sender handles frames of either kind.
        self.defers_compression.store(defers, Ordering::Relaxed);
    }

    /// Returns whether the keyed records of `stream` may be stored uncompressed. Those of a topic
    /// with one partition are sent as they are stored, so they are compressed only once anyway.
    pub(crate) fn defers_compression(&self, stream: StreamId) -> bool {
        // Relaxed: only hints, as in `set_defers_compression`.
        let is_divided = |count: &AtomicU32| count.load(Ordering::Relaxed) > 1;
        self.defers_compression.load(Ordering::Relaxed)
            && self.by_stream.get(usize::from(stream.0)).is_some_and(is_divided)
    }

    /// Lowers the topic's size limit to half of `bytes`, the size of a batch that was rejected as
    /// too large. The learned limit is thus never below half of the real one.
    pub(crate) fn learn_refused_bytes(&self, topic: &str, bytes: usize) {
        let half = u32::try_from(bytes / 2).unwrap_or(u32::MAX);
        self.learn(topic, |known| known.batch_bytes_max = known.batch_bytes_max.min(half));
    }

    /// Returns the size of the largest batch that the topic is expected to accept.
    pub(crate) fn batch_bytes_max(&self, topic: &str) -> usize {
        self.by_topic.lock().get(topic).map_or(u32::MAX, |known| known.batch_bytes_max) as usize
    }

    /// Like [`TopicMetadata::batch_bytes_max`], but by stream and without a lock, for the encoder.
    pub(crate) fn stream_bytes_max(&self, stream: StreamId) -> usize {
        // Relaxed: only a hint. An oversized batch is split when it is rejected.
        let bytes = self.bytes_by_stream.get(usize::from(stream.0));
        bytes.map_or(u32::MAX, |bytes| bytes.load(Ordering::Relaxed)) as usize
    }

    /// Forgets the learned batch size limits, since the topics may accept larger batches by now.
    pub(crate) fn forget_limits(&self) {
        for known in self.by_topic.lock().values_mut() {
            known.batch_bytes_max = u32::MAX;
        }
        // Release: pairs with `take_changed`.
        self.has_changed.store(true, Ordering::Release);
    }

    /// Copies the metadata to the per-stream arrays that the encoder reads without a lock. `topics`
    /// holds each stream's topic, indexed by stream ID.
    pub(crate) fn update_streams(&self, topics: &[String]) {
        let by_topic = self.by_topic.lock();
        for (stream, topic) in topics.iter().enumerate().take(STREAMS_MAX) {
            let Some(known) = by_topic.get(topic) else { continue };
            // Relaxed: only hints. A stale value makes the sender repartition or split batches.
            self.by_stream[stream].store(known.partition_count, Ordering::Relaxed);
            self.bytes_by_stream[stream].store(known.batch_bytes_max, Ordering::Relaxed);
        }
    }

    fn learn(&self, topic: &str, update: impl FnOnce(&mut TopicEntry)) {
        let mut by_topic = self.by_topic.lock();
        let unknown = TopicEntry { partition_count: 0, batch_bytes_max: u32::MAX };
        let before = by_topic.get(topic).copied();
        if before.is_none() && by_topic.len() >= TOPICS_MAX {
            return;
        }

        let mut known = before.unwrap_or(unknown);
        update(&mut known);
        if before != Some(known) {
            by_topic.insert(topic.to_owned(), known);
            // Release: pairs with `take_changed`.
            self.has_changed.store(true, Ordering::Release);
        }
    }

    /// Returns the partition count of each stream's topic, indexed by stream ID, or `None` where it
    /// is unknown. The encoder calls this once per slice, so that a concurrent update cannot sort
    /// records with the same key into different partitions.
    pub(crate) fn partition_counts(&self) -> [Option<NonZeroU32>; STREAMS_MAX] {
        // Relaxed: only hints. A stale count makes the sender repartition batches.
        self.by_stream.each_ref().map(|count| NonZeroU32::new(count.load(Ordering::Relaxed)))
    }
}

/// Returns the partition of the records that have `key`.
#[inline(always)]
pub(crate) fn partition_of_key(key: &[u8], partition_count: NonZeroU32) -> i32 {
    partition_of(key, partition_count).cast_signed()
}

/// Encodes the hash of `key` as a stand-in for a partition number, for a batch whose records all
/// have that key. `partition_for` turns it into a real partition once the partition count is known.
///
/// The result is below [`ANY`] (-1), so it cannot be mistaken for a partition. The exception is a
/// hash of 0, which directly yields partition 0.
#[cfg(feature = "receiver")]
pub(crate) fn encode_key_hash(key: &[u8]) -> i32 {
    match (murmur2(key) & POSITIVE).cast_signed() {
        // Hash 0 would be encoded as `ANY`. It maps to partition 0 for every partition count.
        0 => 0,
        hash => ANY - hash,
    }
}

/// Returns the partition to which a batch goes. `mark` is the value stored with the batch: a
/// partition number, which is returned as it is, or a negative value from `encode_key_hash` that
/// encodes the hash of the batch's key.
pub(crate) fn partition_for(mark: i32, partition_count: NonZeroU32) -> i32 {
    if mark >= 0 { mark } else { (mark.abs_diff(ANY) % partition_count).cast_signed() }
}

/// The mask that makes a hash non-negative, as `toPositive` does in Kafka's Java client.
#[cfg(feature = "receiver")]
const POSITIVE: u32 = 0x7fff_ffff;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encoded_key_hash_maps_to_the_partition_of_the_key() {
        let count = NonZeroU32::new(7).unwrap();
        for number in 0..1_000 {
            let key = format!("key {number}");
            let expected = partition_of(key.as_bytes(), count).cast_signed();
            assert!(encode_key_hash(key.as_bytes()) < ANY);
            assert_eq!(partition_for(encode_key_hash(key.as_bytes()), count), expected);
            assert_eq!(partition_for(expected, count), expected, "placed already");
        }
        assert_eq!(partition_for(i32::MIN, count), (i32::MAX.cast_unsigned() % 7) as i32);
    }

    #[test]
    fn a_learned_limit_reaches_the_encoder_and_is_never_below_half_of_the_true_one() {
        let topics = ["other".to_owned(), "topic".to_owned()];
        let topic_metadata = TopicMetadata::new(false);
        topic_metadata.learn_refused_bytes("topic", 100_001);
        topic_metadata.learn_refused_bytes("topic", 300_000);
        assert!(topic_metadata.take_changed());
        topic_metadata.update_streams(&topics);
        assert_eq!(topic_metadata.batch_bytes_max("topic"), 50_000);
        assert_eq!(topic_metadata.stream_bytes_max(StreamId(1)), 50_000);
        assert_eq!(topic_metadata.stream_bytes_max(StreamId(0)), u32::MAX as usize);
        topic_metadata.forget_limits();
        topic_metadata.update_streams(&topics);
        assert_eq!(topic_metadata.stream_bytes_max(StreamId(1)), u32::MAX as usize);
    }
}
