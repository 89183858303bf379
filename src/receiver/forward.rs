//! The part of a relay that spools batches for the *next hop*, the server that it forwards to.
//!
//! A duplicate gets the same response as the original batch. If the original was dropped, the
//! duplicate is forwarded as a new batch.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::batch::HEADER_BYTES;
use crate::outputs::kafka::errors::ErrorCode;
use crate::pipeline::relay;
use crate::pipeline::relay::{DropCause, IngestError, Relay};
use crate::primitives::ids::Moment;
use crate::receiver::dedupe::DedupeWindow;
use crate::receiver::options::{Acknowledge, Options};
use crate::receiver::store::{AppendError, Appended, Incoming};
use crate::stats::Counters;

/// How long a relay's pending records may make no progress before it warns.
const STALL_WARNING_AFTER: Duration = Duration::from_secs(1);

/// Deduplicates incoming batches and passes them to the relay's spool.
pub(crate) struct Forwarder {
    relay: Relay,
    acknowledge: Acknowledge,
    window: DedupeWindow,
    topics: HashMap<String, Topic>,
    topics_max: usize,
    counters: Arc<Counters>,
    /// When progress was last observed, and the number of resolved records at that time.
    last_progress: (Moment, u64),
}

struct Topic {
    /// The number that identifies this topic in the deduplication window, where it takes the place
    /// of a partition index.
    index: usize,
    /// The number that `Relay::ingest` gave to this topic's latest batch, or `None` before the
    /// first.
    last_batch: Option<u64>,
}

impl Forwarder {
    pub(crate) fn new(relay: Relay, acknowledge: Acknowledge, options: &Options) -> Self {
        Self {
            counters: relay.counters(),
            last_progress: (Moment(0), 0),
            relay,
            acknowledge,
            window: DedupeWindow::new(options.dedupe_producers_max, options.dedupe_batches_max),
            topics: HashMap::new(),
            topics_max: options.topics_max,
        }
    }

    /// Returns whether a batch is acknowledged to its producer only after the downstream server has
    /// acknowledged it.
    pub(crate) fn holds(&self) -> bool {
        self.acknowledge == Acknowledge::Delivered
    }

    /// Spools a batch unless it is a duplicate. `topic` must already be validated.
    pub(crate) fn append(
        &mut self,
        topic: &str,
        batch: &Incoming<'_>,
    ) -> Result<Appended, AppendError> {
        let index = self.index_of(topic)?;
        if let Some(producer) = &batch.producer
            && let Some(base_offset) = self.window.find(index, producer)
            && !self.was_dropped(base_offset)
        {
            return Ok(Appended { partition: index, base_offset, is_duplicate: true });
        }
        let body = &batch.bytes[HEADER_BYTES..];
        let number =
            self.relay.ingest(&relay::Incoming { topic, key: None, header: &batch.header, body });
        let base_offset = number.map_err(|error| match error {
            IngestError::TooLarge => AppendError::TooLarge,
            IngestError::Unavailable(error) => AppendError::Storage(io::Error::other(error)),
        })?;
        if let Some(known) = self.topics.get_mut(topic) {
            known.last_batch = Some(base_offset);
        }
        if let Some(producer) = &batch.producer {
            self.window.insert(index, producer, base_offset);
        }
        Ok(Appended { partition: index, base_offset, is_duplicate: false })
    }

    /// Preallocates and syncs spool segments, so that `append` rarely has to wait for the disk.
    pub(crate) fn maintain(&mut self, now: Moment) {
        self.relay.maintain(now);
    }

    /// Describes why forwarding is stalled, if pending records made no progress for
    /// [`STALL_WARNING_AFTER`].
    pub(crate) fn obstacle(&mut self, now: Moment) -> Option<String> {
        let stats = self.counters.sender();
        let dropped: u64 = stats.dropped.iter().map(|(_, count)| count).sum();
        let ended = stats.delivered + stats.adopted_delivered + dropped + stats.adopted_dropped;
        let (since, ended_then) = self.last_progress;
        if stats.stored == 0 || ended != ended_then || since == Moment(0) {
            self.last_progress = (now, ended);
            return None;
        }
        (now.since(since) >= STALL_WARNING_AFTER).then(|| {
            let (stored, obstacles) = (stats.stored, stats.obstacles());
            format!("cannot forward to the next hop, {stored} records pending: {obstacles}")
        })
    }

    /// Returns the outcome of forwarding the batch `placed`: `Ok` if it was delivered, or the Kafka
    /// error code for its producer if it was dropped. Returns `None` while it is pending.
    pub(crate) fn answer_for(&self, placed: &Appended) -> Option<Result<(), ErrorCode>> {
        let outcome = self.relay.progress().of(placed.base_offset)?;
        Some(outcome.map_err(|reason| match reason {
            DropCause::TooLarge => ErrorCode::MessageTooLarge,
            DropCause::Rejected => ErrorCode::InvalidRecord,
            DropCause::NoRoom | DropCause::Damaged | DropCause::Forgotten => {
                ErrorCode::KafkaStorageError
            }
        }))
    }

    /// Stops the relay, and returns true if no batch remains undelivered. Batches that are not
    /// delivered within `deadline` stay in the spool for the next relay with the same `name`.
    pub(crate) fn stop(self, deadline: Duration) -> bool {
        self.relay.stop(deadline)
    }

    /// Returns whether the relay dropped the batch with this `number`, and its producer may know
    /// that. A later batch with the same sequence numbers must then be forwarded, not treated as a
    /// duplicate: a producer resends a batch that was damaged in the relay's spool, and reuses the
    /// sequence numbers of one that was rejected.
    fn was_dropped(&self, number: u64) -> bool {
        match self.relay.progress().of(number) {
            Some(Err(DropCause::Damaged)) => true,
            // Unless the producer saw the rejection, the same sequences mean a duplicate.
            Some(Err(_)) => self.holds(),
            Some(Ok(())) | None => false,
        }
    }

    fn index_of(&mut self, topic: &str) -> Result<usize, AppendError> {
        if let Some(known) = self.topics.get(topic) {
            return Ok(known.index);
        }
        let index = match self.topics.len() {
            count if count < self.topics_max => count,
            _ => self.forget_idle_topic().ok_or(AppendError::TooManyTopics(self.topics_max))?,
        };
        self.topics.insert(topic.to_owned(), Topic { index, last_batch: None });
        Ok(index)
    }

    /// Makes room for a new topic by forgetting the least recently used one whose latest batch is
    /// delivered or dropped. Returns its index for reuse, or `None` if there is no such topic.
    fn forget_idle_topic(&mut self) -> Option<usize> {
        let is_idle = |topic: &Topic| {
            topic.last_batch.is_none_or(|number| self.relay.progress().of(number).is_some())
        };
        let idle = self.topics.iter().filter(|(_, topic)| is_idle(topic));
        let name = idle.min_by_key(|(_, topic)| topic.last_batch)?.0.clone();
        let index = self.topics.remove(&name)?.index;
        self.window.forget_from(index, 0);
        Some(index)
    }
}
