//! Reads the topics of Kafka or of remote receivers for `logdrive cat` and `verify`.
//! Its principal type is [`Consumer`].
//!
//! It joins no group, commits nothing and creates no topic. It lists the end of every partition
//! first, and then either reads up to those ends or fails. Like Kafka's consumer by default, it
//! also returns the records of aborted transactions.
//!
//! * `kafka` and `receivers` are sources for the verifier. `counting` passes it their batches.
//! * `elasticsearch` reads the documents of indices for the verifier, and shares only `cluster`.
//! * `remote` asks one receiver for its topics, ends and damage.
//! * `topic` finds leaders and offsets, fetches, and retries.
//! * `partition` splits responses into batches, and notices what Kafka has removed.
//! * `mirror` numbers the records of batches that a mirror has cut.
//! * `cluster` has the connections, each of which is a `broker`.
//! * `wire` has the messages that a producer lacks.

mod broker;
mod cluster;
mod counting;
pub(crate) mod elasticsearch;
mod failure;
pub(crate) mod kafka;
mod mirror;
mod partition;
pub(crate) mod receivers;
mod remote;
mod topic;
pub(crate) mod wire;

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::RangeInclusive;

use logdrive::internals::cli::config::Settings;
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::time::Clock;

use crate::consumer::cluster::Endpoint;
use crate::consumer::partition::Partition;
use crate::consumer::topic::Topic;
use crate::inspect::scanner::Turn;
use crate::inspect::timeline::{Location, Source};

/// How far the order of records in a partition, or of a run's record numbers, may differ from the
/// order of their times.
const DISORDER_MS_MAX: i64 = 5_000;
/// How far beyond the requested times batches are read. With `LogAppendTime`, Kafka searches by the
/// broker's clock, which may be behind the client's.
const CLOCK_SKEW_MS_MAX: i64 = 60_000;

/// Reads the partitions of several topics, which advance together in time.
pub(crate) struct Consumer {
    topics: Vec<Topic>,
    /// Every partition of the last listing. `Turn::file` is an index into it.
    positions: Vec<Position>,
    /// The time that each unfinished partition has reached, and its index in `positions`.
    turns: BinaryHeap<Reverse<(i64, usize)>>,
    since_ms: i64,
    until_ms: i64,
    /// When the last listing was finished.
    listed_ms: i64,
    /// The receivers that have failed and are left out, with the cause.
    failures: HashMap<Endpoint, String>,
}

/// The index of a topic, and of one of its partitions.
#[derive(Clone, Copy)]
struct Position {
    topic: usize,
    partition: usize,
}

/// Adds `settings` unless `all` has the same topic on the same hosts.
pub(crate) fn add_distinct(all: &mut Vec<Settings>, settings: Settings) {
    let is_same =
        |it: &Settings| it.topic == settings.topic && it.target.hosts == settings.target.hosts;
    if !all.iter().any(is_same) {
        all.push(settings);
    }
}

impl Consumer {
    fn new(times: RangeInclusive<i64>) -> Self {
        Self {
            topics: Vec::new(),
            positions: Vec::new(),
            turns: BinaryHeap::new(),
            since_ms: *times.start(),
            until_ms: *times.end(),
            listed_ms: 0,
            failures: HashMap::new(),
        }
    }

    /// Prepares to read Kafka's records within `times`, in Unix milliseconds. It stops soon after
    /// their end, and so omits those that were stored much later.
    ///
    /// # Errors
    /// When a topic is missing or forbidden, or one of its partitions cannot be reached.
    pub(crate) fn open(all: &[Settings], times: RangeInclusive<i64>) -> Result<Self, SourceError> {
        let mut consumer = Self::new(times);
        for settings in all {
            consumer.topics.push(Topic::open(settings)?);
        }
        consumer.rescan()?;
        Ok(consumer)
    }

    /// From now on, waits for unavailable brokers without a limit, and says so on standard error.
    pub(crate) fn wait_out_outages(&mut self) {
        for topic in &mut self.topics {
            topic.waits_out_outages = true;
        }
    }

    /// Makes the next listing include the records from `since_ms` on.
    fn reach_back(&mut self, since_ms: i64) {
        self.since_ms = self.since_ms.min(since_ms);
    }

    /// Applies `action` to a topic. Returns `None` if its receiver has failed, now or earlier.
    fn attempt<T>(
        &mut self,
        index: usize,
        action: impl FnOnce(&mut Topic) -> Result<T, SourceError>,
    ) -> Result<Option<T>, SourceError> {
        let topic = &mut self.topics[index];
        let Some(receiver) = topic.receiver.clone() else { return action(topic).map(Some) };
        if self.failures.contains_key(&receiver) {
            return Ok(None);
        }

        let outcome = action(topic);
        if let Err(error) = &outcome {
            self.failures.insert(receiver, error.to_string());
        }
        Ok(outcome.ok())
    }

    /// Returns the topic of a `Turn::file`.
    fn topic_of(&self, index: usize) -> &Topic {
        &self.topics[self.positions[index].topic]
    }

    fn unread_bytes(&self) -> u64 {
        self.partitions().map(Partition::unread_bytes).fold(0, u64::saturating_add)
    }

    /// Returns the time before which Kafka may have removed records from the selected partitions.
    fn removed_before_ms(&self, is_selected: fn(&Partition) -> bool) -> Option<i64> {
        let selected = self.partitions().filter(|partition| is_selected(partition));
        let until_ms = selected.filter_map(Partition::removed_until_ms).max()?;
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
            let read = self.attempt(position.topic, |topic| topic.read(position.partition))?;
            let Some(pieces) = read else { continue };

            let partition = &self.topics[position.topic].partitions[position.partition];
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
        let since_ms = self.since_ms.saturating_sub(CLOCK_SKEW_MS_MAX);
        let times = since_ms..=self.until_ms.saturating_add(CLOCK_SKEW_MS_MAX);
        let mut positions = Vec::new();
        for topic in 0..self.topics.len() {
            self.attempt(topic, |topic| topic.list(&times))?;
            let partitions = 0..self.topics[topic].partitions.len();
            positions.extend(partitions.map(|partition| Position { topic, partition }));
        }

        self.positions = positions;
        self.listed_ms = Clock::start().wall_ms();
        self.turns = (0..self.positions.len()).map(|index| Reverse((i64::MIN, index))).collect();
        Ok(())
    }

    fn location(&self, index: usize) -> Location<'_> {
        let Position { topic, partition } = self.positions[index];
        let source = &self.topics[topic].partitions[partition].source;
        // They are the same for all receivers, and in each listing.
        let order = id_of(&source.partition.topic);
        let partition = match self.topics[topic].receiver {
            Some(_) => order,
            None => id_of(&(topic, partition)),
        };
        Location { source, listed: None, partition, order, keyed_order: partition }
    }

    fn absent_before_ms(&self) -> Option<i64> {
        let unread = (self.since_ms > 0).then(|| self.since_ms.saturating_add(DISORDER_MS_MAX));
        self.removed_before_ms(|_| true).max(unread)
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
        let read: u64 = self.partitions().map(Partition::read_bytes).sum();
        (read, read.saturating_add(self.unread_bytes()))
    }

    fn has_stopped_early(&self) -> bool {
        self.partitions().any(Partition::has_stopped_early)
    }
}

fn id_of(value: &impl Hash) -> usize {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish() as usize
}
