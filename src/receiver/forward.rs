//! The store of a receiver that keeps nothing: batches go on to the next hop.
//!
//! Owns the window of repeats and which answers the next hop's word is waited for. A repeat gets
//! the answer of the batch that it repeats, unless that was given up: then it is a new one. Must
//! not know sockets or the protocol.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::batch::HEADER_BYTES;
use crate::common::ids::Moment;
use crate::config::Config;
use crate::outputs::kafka::errors::ErrorCode;
use crate::pipeline::relay;
use crate::pipeline::relay::GivenUp;
use crate::pipeline::relay::IngestError;
use crate::pipeline::relay::Relay;
use crate::receiver::dedupe::DedupeWindow;
use crate::receiver::options::Options;
use crate::receiver::store::AppendError;
use crate::receiver::store::Incoming;
use crate::receiver::store::Placed;
use crate::stats::Counters;

/// For so long a next hop may take nothing before that is a trouble.
const PATIENCE: Duration = Duration::from_secs(1);

/// Relay settings: the next hop and when to acknowledge.
#[derive(Clone, Debug)]
pub struct Forward {
    /// Client configuration for the next hop. Its topic is ignored: batches keep their own.
    pub config: Config,
    /// When a batch is acknowledged.
    pub acknowledge: Acknowledge,
}

/// When a relay acknowledges a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Acknowledge {
    /// After the next hop acknowledges it. Permanent rejections are returned to the producer.
    #[default]
    Delivered,
    /// When it is in the relay's own spool, as durable as `spool.sync` says. What the next hop
    /// refuses for good then is counted by the relay only.
    Stored,
}

/// See the module's head.
pub(crate) struct Forwarder {
    relay: Relay,
    acknowledge: Acknowledge,
    window: DedupeWindow,
    topics: HashMap<String, Topic>,
    topics_max: usize,
    counters: Arc<Counters>,
    /// Since when nothing has ended, and how many records had by then.
    still_since: (Moment, u64),
}

struct Topic {
    /// Its partition number in the window of repeats.
    index: usize,
    /// The relay's number of its latest batch.
    last_batch: Option<u64>,
}

impl Forwarder {
    pub(crate) fn new(relay: Relay, acknowledge: Acknowledge, options: &Options) -> Self {
        Self {
            counters: relay.counters(),
            still_since: (Moment(0), 0),
            relay,
            acknowledge,
            window: DedupeWindow::new(options.dedupe_producers_max, options.dedupe_batches_max),
            topics: HashMap::new(),
            topics_max: options.topics_max,
        }
    }

    /// Whether acknowledgements wait for the next hop.
    pub(crate) fn holds(&self) -> bool {
        self.acknowledge == Acknowledge::Delivered
    }

    /// Takes a batch for `topic`, a checked name; or finds that it is a repeat.
    pub(crate) fn append(
        &mut self,
        topic: &str,
        batch: &Incoming<'_>,
    ) -> Result<Placed, AppendError> {
        let index = self.index_of(topic)?;
        if let Some(producer) = &batch.producer
            && let Some(base_offset) = self.window.find(index, producer)
            && !self.is_given_up(base_offset)
        {
            return Ok(Placed { partition: index, base_offset, repeat: true });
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
        Ok(Placed { partition: index, base_offset, repeat: false })
    }

    /// Blocks on the disk now, so that batches need not.
    pub(crate) fn maintain(&mut self, now: Moment) {
        self.relay.maintain(now);
    }

    /// Why nothing gets through, where records have waited for [`PATIENCE`] since the first
    /// question and none has ended.
    pub(crate) fn obstacle(&mut self, now: Moment) -> Option<String> {
        let stats = self.counters.sender();
        let dropped: u64 = stats.dropped.iter().map(|(_, count)| count).sum();
        let ended = stats.delivered + stats.adopted_delivered + dropped + stats.adopted_dropped;
        let (since, ended_then) = self.still_since;
        if stats.stored == 0 || ended != ended_then || since == Moment(0) {
            self.still_since = (now, ended);
            return None;
        }
        (now.since(since) >= PATIENCE).then(|| {
            let (stored, obstacles) = (stats.stored, stats.obstacles());
            format!("cannot forward to the next hop, {stored} records pending: {obstacles}")
        })
    }

    /// What the next hop said of what was placed there; nothing yet, or good, or the code for the
    /// producer.
    pub(crate) fn answer_for(&self, placed: &Placed) -> Option<Result<(), ErrorCode>> {
        let outcome = self.relay.progress().of(placed.base_offset)?;
        Some(outcome.map_err(|reason| match reason {
            GivenUp::TooLarge => ErrorCode::MessageTooLarge,
            GivenUp::Rejected => ErrorCode::InvalidRecord,
            GivenUp::NoRoom | GivenUp::Damaged | GivenUp::Forgotten => ErrorCode::KafkaStorageError,
        }))
    }

    /// Ends it; what is not delivered by `deadline` is left to the next relay of the name.
    pub(crate) fn stop(self, deadline: Duration) -> bool {
        self.relay.stop(deadline)
    }

    /// Whether a batch was given up: what comes under its sequences then is a new one. A batch that
    /// our disk spoiled is sent again; behind a record that was refused for good, its producer goes
    /// on with the same sequences.
    fn is_given_up(&self, number: u64) -> bool {
        match self.relay.progress().of(number) {
            Some(Err(GivenUp::Damaged)) => true,
            // Where the producer was not told of it, what comes is a repeat.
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

    /// Forgets the longest unused topic whose latest batch is resolved, and returns its index.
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
