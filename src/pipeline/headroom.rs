//! Keeps part of the spool free of the topics that fill it, so that other topics are still accepted
//! under `spool.full=drop_newest` and `block`.
//!
//! The headroom is in addition to the reserve for WARN and above. Nothing is evicted under these
//! policies, so any headroom that a blocked topic takes is unavailable until that topic is
//! delivered.

use crate::coordination::topic_loads::TopicLoads;
use crate::ring::StreamSet;

/// The size of the *headroom*, in segments. The headroom is spool space that an undeliverable topic
/// may not fill, so that the other topics keep working. Those need three segments: the one being
/// written, one that awaits compaction, and the next one.
const HEADROOM_SEGMENTS: u64 = 3;
/// In a large spool, the space that an undeliverable topic must leave to the others is raised to
/// `quota / HEADROOM_DIVISOR`. The extra space absorbs the records that are already in the rings
/// when the topic is restricted.
const HEADROOM_DIVISOR: u64 = 10;
/// A topic with a small backlog is never restricted in favor of other topics, even if it cannot be
/// delivered. A backlog is small if it is below `Headroom::bytes / SMALL_DIVISOR`.
const SMALL_DIVISOR: u64 = 8;
/// In a nearly full spool, the topic with the largest backlog is treated as undeliverable if that
/// backlog is at least `quota / LARGE_DIVISOR`. Its records below WARN are then refused.
///
/// Waiting for a delivery error is not enough, because the topic's server may hang, or the spool
/// may fill before the first response.
const LARGE_DIVISOR: u64 = 4;

/// Keeps part of the spool free for topics that can be delivered, so that a blocked topic cannot
/// fill it. It tracks the size of that part and the streams that may not use it.
pub(super) struct Headroom {
    pub(super) bytes: u64,
    large_bytes: u64,
    limited: StreamSet,
}

impl Headroom {
    pub(super) fn new(bytes_max: u64, segment_bytes: u64) -> Self {
        let bytes = (HEADROOM_SEGMENTS * segment_bytes).max(bytes_max / HEADROOM_DIVISOR);
        Self {
            bytes: bytes.min(bytes_max / 2),
            large_bytes: bytes_max / LARGE_DIVISOR,
            limited: StreamSet::NONE,
        }
    }

    pub(super) fn limited(&self) -> StreamSet {
        self.limited
    }

    /// Lifts the restrictions that `limit` has put on streams, so that none has to refuse records
    /// to leave spool space for other topics.
    pub(super) fn clear(&mut self) {
        self.limited = StreamSet::NONE;
    }

    /// Returns the streams that must refuse records below WARN, so that the rest of a nearly full
    /// spool is left to other topics. `loads` has each topic's backlog and delivery state, and
    /// `topics` holds each stream's topic, indexed by stream ID.
    ///
    /// A stream is restricted if its topic cannot be delivered, or if its backlog is large and the
    /// largest of all. A stream with a small backlog is never restricted.
    ///
    /// If no other topic can be delivered, as in an outage, a new restriction would help nobody, so
    /// none is added. Existing ones stay, or their streams would fill the space kept for the
    /// others.
    pub(super) fn limit(&mut self, loads: &TopicLoads, topics: &[String]) -> StreamSet {
        let largest = loads.topics.values().map(|load| load.bytes).max().unwrap_or(0);
        let flows = |topic: &String| loads.is_online && !loads.of(topic).is_blocked;
        let flowing = topics.iter().filter(|topic| flows(topic)).count();
        self.limited = StreamSet::matching(topics.len(), |stream| {
            let topic = &topics[usize::from(stream.0)];
            let load = loads.of(topic);
            let is_heavy = load.is_blocked || load.bytes >= largest.max(self.large_bytes);
            let do_others_flow = flowing > usize::from(flows(topic));
            load.bytes >= self.bytes / SMALL_DIVISOR
                && if do_others_flow { is_heavy } else { self.limited.contains(stream) }
        });
        self.limited
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::ids::StreamId;
    use std::sync::Arc;

    const MIB: u64 = 1 << 20;

    fn headroom() -> Headroom {
        Headroom::new(64 * MIB, 4 * MIB)
    }

    /// Returns the IDs of the restricted streams. `streams` gives each stream's backlog in MiB, and
    /// whether its topic is blocked.
    fn limited(headroom: &mut Headroom, streams: &[(u64, bool)], is_online: bool) -> Vec<u16> {
        let topics = Vec::from_iter((0..streams.len()).map(|index| index.to_string()));
        let names = Vec::from_iter(topics.iter().map(|topic| Arc::from(topic.as_str())));
        let queues = names.iter().zip(streams.iter().map(|stream| stream.0 * MIB));
        let is_blocked = |topic: &str| streams[topic.parse::<usize>().unwrap()].1;
        let set = headroom.limit(&TopicLoads::new(queues, is_blocked, is_online), &topics);
        (0..64).filter(|id| set.contains(StreamId(*id))).collect()
    }

    #[test]
    fn blocked_topics_and_the_largest_are_limited_unless_they_are_small() {
        let streams = [(4, false), (30, true), (2, true), (1, true)];
        assert_eq!(limited(&mut headroom(), &streams, true), [1, 2]);
        assert_eq!(limited(&mut headroom(), &[(20, false), (30, false)], true), [1]);
        assert_eq!(limited(&mut headroom(), &[(0, false), (10, false)], true), [0; 0]);
    }

    #[test]
    fn nothing_is_limited_if_no_other_topic_would_gain() {
        assert_eq!(limited(&mut headroom(), &[(50, true)], true), [0; 0]);
        assert_eq!(limited(&mut headroom(), &[(50, false)], true), [0; 0]);
        assert_eq!(limited(&mut headroom(), &[(50, true), (2, true)], true), [0; 0]);
        assert_eq!(limited(&mut headroom(), &[(50, false), (1, true)], true), [0; 0]);
        assert_eq!(limited(&mut headroom(), &[(50, false), (0, false)], false), [0; 0]);
    }

    #[test]
    fn a_limit_lasts_through_an_outage_and_ends_with_the_backlog() {
        let mut headroom = headroom();
        assert_eq!(limited(&mut headroom, &[(0, false), (45, true)], true), [1]);
        assert_eq!(limited(&mut headroom, &[(3, false), (45, false)], false), [1]);
        assert_eq!(limited(&mut headroom, &[(3, true), (45, true)], true), [1]);
        assert_eq!(limited(&mut headroom, &[(3, false), (5, false)], true), [0; 0]);
    }
}
