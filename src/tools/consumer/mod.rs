//! Reads Kafka topics for `logdrive cat` and `verify`. Its principal type is [`Consumer`].
//!
//! It joins no group, commits nothing and creates no topic. It lists the end of every partition
//! first, and then either reads up to those ends or fails. Like Kafka's consumer by default, it
//! also returns the records of aborted transactions.
//!
//! * `verifier` passes the batches of a period to the tally.
//! * `topic` finds leaders and offsets, fetches, and retries.
//! * `partition` splits responses into batches, and notices what Kafka has removed.
//! * `cluster` has the connections, each of which is a `broker`.
//! * `wire` has the messages that a producer lacks.

mod broker;
mod cluster;
mod failure;
mod partition;
mod topic;
pub(crate) mod verifier;
pub(crate) mod wire;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::config::Settings;
use crate::storage::inspect::source::SourceError;
use crate::tools::consumer::partition::Partition;
use crate::tools::consumer::topic::Topic;
use crate::tools::inspect::scanner::Turn;
use crate::tools::inspect::timeline::{Location, Source};

/// How far the order of records in a partition, or of a run's record numbers, may differ from the
/// order of their times.
const DISORDER_MS_MAX: i64 = 5_000;
/// How long before the requested time reading starts. With `LogAppendTime`, Kafka searches by the
/// broker's clock, which may be behind the client's.
const CLOCK_SKEW_MS_MAX: i64 = 60_000;

/// Reads the partitions of several topics, which advance together in time.
pub(crate) struct Consumer {
    topics: Vec<Topic>,
    /// Every partition, in the order in which they were found. `Turn::file` is an index into it.
    positions: Vec<Position>,
    /// The time that each unfinished partition has reached, and its index in `positions`.
    turns: BinaryHeap<Reverse<(i64, usize)>>,
    since_ms: i64,
}

/// The index of a topic, and of one of its partitions.
#[derive(Clone, Copy)]
struct Position {
    topic: usize,
    partition: usize,
}

impl Consumer {
    /// Prepares to read at least the records from `since_ms` on, in Unix milliseconds.
    ///
    /// # Errors
    /// When a topic is missing or forbidden, or one of its partitions cannot be reached.
    pub(crate) fn open(all: &[Settings], since_ms: i64) -> Result<Self, SourceError> {
        let mut topics: Vec<Topic> = Vec::new();
        for settings in all {
            let topic = Topic::open(settings, since_ms.saturating_sub(CLOCK_SKEW_MS_MAX))?;
            topics.push(topic);
        }
        let mut consumer =
            Self { topics, positions: Vec::new(), turns: BinaryHeap::new(), since_ms };
        consumer.rescan()?;
        Ok(consumer)
    }

    /// From now on, waits for unavailable brokers without a limit, and says so on standard error.
    pub(crate) fn wait_out_outages(&mut self) {
        for topic in &mut self.topics {
            topic.waits_out_outages = true;
        }
    }

    /// Returns the time before which Kafka may have removed records, in Unix milliseconds.
    fn removed_before_ms(&self) -> Option<i64> {
        let until_ms = self.partitions().filter_map(Partition::removed_until_ms).max()?;
        Some(until_ms.saturating_add(DISORDER_MS_MAX))
    }

    fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics.iter().flat_map(|topic| &topic.partitions)
    }
}

impl Source for Consumer {
    fn read(&mut self) -> Result<Option<Turn>, SourceError> {
        while let Some(Reverse((time, index))) = self.turns.pop() {
            let position = self.positions[index];
            let topic = &mut self.topics[position.topic];
            let pieces = topic.read(position.partition)?;
            let partition = &topic.partitions[position.partition];
            if partition.needs_fetch() {
                self.turns.push(Reverse((partition.reached_ms().max(time), index)));
            }
            if !pieces.is_empty() {
                return Ok(Some(Turn { file: index, position: 0, pieces, time }));
            }
        }
        Ok(None)
    }

    fn rescan(&mut self) -> Result<(), SourceError> {
        for (index, topic) in self.topics.iter_mut().enumerate() {
            let known = topic.partitions.len();
            topic.list()?;
            let added = known..topic.partitions.len();
            self.positions.extend(added.map(|partition| Position { topic: index, partition }));
        }
        self.turns = (0..self.positions.len()).map(|index| Reverse((i64::MIN, index))).collect();
        Ok(())
    }

    fn location(&self, index: usize) -> Location<'_> {
        let Position { topic, partition } = self.positions[index];
        Location {
            source: &self.topics[topic].partitions[partition].source,
            listed: None,
            partition: index,
            order: topic,
            keyed_order: self.topics.len() + index,
        }
    }

    fn absent_before_ms(&self) -> Option<i64> {
        let unread = (self.since_ms > 0).then(|| self.since_ms.saturating_add(DISORDER_MS_MAX));
        self.removed_before_ms().max(unread)
    }

    fn take_skipped(&mut self) -> bool {
        let mut has_skipped = false;
        for topic in &mut self.topics {
            has_skipped |= std::mem::take(&mut topic.has_skipped);
        }
        has_skipped
    }

    /// The total is an estimate, because Kafka states only offsets.
    fn progress(&self) -> (u64, u64) {
        let read = self.partitions().map(Partition::read_bytes).sum();
        (read, self.partitions().map(Partition::unread_bytes).fold(read, u64::saturating_add))
    }
}
