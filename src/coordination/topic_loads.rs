//! The spool usage of each topic. The sender publishes it, and the batcher uses it to decide which
//! streams to admit when the spool is near its quota.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The space that a topic's undelivered batches take in all spools, and whether their delivery is
/// currently failing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TopicLoad {
    pub bytes: u64,
    /// Whether the topic, or one of its partitions, cannot be delivered.
    pub is_blocked: bool,
}

#[derive(Debug, Default)]
pub(crate) struct TopicLoads {
    /// The load of each topic that has undelivered records.
    pub topics: BTreeMap<Arc<str>, TopicLoad>,
    /// Whether any connection is open.
    pub is_online: bool,
}

impl TopicLoads {
    /// Sums the stored bytes per topic. `queues` yields the topic and the stored bytes of each of
    /// the sender's queues.
    pub(crate) fn new<'a>(
        queues: impl Iterator<Item = (&'a Arc<str>, u64)>,
        is_blocked: impl Fn(&str) -> bool,
        is_online: bool,
    ) -> Self {
        let mut topics = BTreeMap::new();
        for (topic, bytes) in queues {
            let empty = || TopicLoad { bytes: 0, is_blocked: is_blocked(topic) };
            topics.entry(Arc::clone(topic)).or_insert_with(empty).bytes += bytes;
        }
        Self { topics, is_online }
    }

    pub(crate) fn of(&self, topic: &str) -> TopicLoad {
        self.topics.get(topic).copied().unwrap_or_default()
    }

    /// Returns whether any topic is blocked although the destination is reachable.
    pub(crate) fn has_blocked(&self) -> bool {
        self.is_online && self.topics.values().any(|load| load.is_blocked)
    }
}
