//! How much of the spools each topic holds. The sender publishes it, and the batcher decides from
//! it which streams are admitted near the quota.

use std::collections::BTreeMap;
use std::sync::Arc;

/// A topic's unresolved frames in all spools.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TopicLoad {
    pub bytes: u64,
    /// Whether the topic, or one of its partitions, cannot be delivered.
    pub is_blocked: bool,
}

#[derive(Debug, Default)]
pub(crate) struct TopicLoads {
    /// The topics that have unresolved records.
    pub topics: BTreeMap<Arc<str>, TopicLoad>,
    /// Whether any connection is open.
    pub is_online: bool,
}

impl TopicLoads {
    /// Adds up `queues`, each given by its topic and its bytes.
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

    /// Whether a topic is blocked although the destination is reachable.
    pub(crate) fn has_blocked(&self) -> bool {
        self.is_online && self.topics.values().any(|load| load.is_blocked)
    }
}
