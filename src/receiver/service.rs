//! What a receiver does with one request: the broker's own answers, and batches into the store or
//! on to the next hop.
//!
//! Each batch is judged, placed and counted. Knows neither sockets nor when answers leave.
//! Invariant: what is refused was not written.

use std::io;
use std::panic::AssertUnwindSafe;
use std::panic::catch_unwind;
use std::path::PathBuf;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::common::ids::Moment;
use crate::common::names;
use crate::outputs::kafka::broker;
use crate::outputs::kafka::broker::Append;
use crate::outputs::kafka::broker::Broker;
use crate::outputs::kafka::broker::BrokerError;
use crate::outputs::kafka::broker::Handled;
use crate::outputs::kafka::broker::PartitionReply;
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::EncodeError;
use crate::outputs::kafka::wire::fetch::PartitionFound;
use crate::outputs::kafka::wire::fetch::PartitionWanted;
use crate::outputs::kafka::wire::produce::TopicData;
use crate::receiver::consumers::Consumers;
use crate::receiver::forward::Forwarder;
use crate::receiver::judge::Judge;
use crate::receiver::options::Options;
use crate::receiver::options::Sync;
use crate::receiver::producer_ids;
use crate::receiver::replies::ProduceReply;
use crate::receiver::replies::Replies;
use crate::receiver::replies::TopicReply;
use crate::receiver::stats;
use crate::receiver::stats::Counters;
use crate::receiver::stats::Refusal;
use crate::receiver::store::AppendError;
use crate::receiver::store::InDoubt;
use crate::receiver::store::Placed;
use crate::receiver::store::Store;
use crate::receiver::store::StoreError;

/// Why a connection must be closed after a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    #[error(transparent)]
    Broker(#[from] BrokerError),
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The client does not wait for answers, so this is the only way to tell it.
    #[error("rejected a batch sent with acks=0")]
    RefusedWithoutAnswer,
}

/// What becomes of the connection after a request that was answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Served {
    GoesOn,
    /// The client is not who it says: it gets its answer, and nothing more.
    TurnedAway,
    /// There is nothing to read yet: the same request is to be served again when something was
    /// stored, and at this time at the latest.
    Waits(Moment),
}

/// What consumers that are refused are reported as, and with which words.
const CONSUMERS: &str = "consumers";
const NO_CONSUMERS: &str =
    "a consumer was refused: start the receiver with --consumers to allow reading";
const NO_GROUPS: &str = "refused a consumer that tried to join a group: consumer groups are not \
    supported; use assign() with an explicit offset instead of subscribe()";

/// Kafka has no retriable code for the topic limit, so producers get a storage error and this.
const TOPIC_LIMIT: &str = "the receiver has reached its topic limit; raise its --topics-max";

/// Topics whose batches meet a defect, in tests of this crate: when they are judged, and when they
/// are stored.
#[cfg(test)]
pub(crate) const PANICS_JUDGED: &str = "panics-judged";
#[cfg(test)]
pub(crate) const PANICS_STORED: &str = "panics-stored";

/// Where batches end up.
pub(crate) enum Sink {
    /// In files.
    Store(Box<Store>),
    /// At the next hop.
    Forward(Box<Forwarder>),
}

/// The sink with all that stands before it.
pub(crate) struct Service {
    sink: Sink,
    judge: Judge,
    consumers: Consumers,
    counters: Arc<Counters>,
    /// Whether acknowledgements wait for a sync, or the next hop.
    hold: bool,
    /// Whether consumers may find something new.
    has_news: bool,
    topics_max: usize,
    answer: Vec<u8>,
}

impl Service {
    pub(crate) fn new(sink: Sink, options: &Options, counters: Arc<Counters>) -> Self {
        let hold = match &sink {
            Sink::Store(_) => options.sync != Sync::None,
            Sink::Forward(forwarder) => forwarder.holds(),
        };
        let consumers = Consumers::new(options.consumers);
        Self {
            sink,
            judge: Judge::new(options),
            consumers,
            counters,
            hold,
            has_news: false,
            topics_max: options.topics_max,
            answer: Vec::new(),
        }
    }

    /// Carries out the request in `frame` and adds its answer to `replies`. `waits_until` is what
    /// the same request was told before.
    pub(crate) fn serve(
        &mut self,
        frame: &[u8],
        broker: &mut Broker,
        replies: &mut Replies,
        waits_until: Option<Moment>,
        now: Moment,
    ) -> Result<Served, ServeError> {
        self.answer.clear();
        match broker.handle(frame, producer_ids::random, &mut self.answer)? {
            Handled::Answered => replies.push_encoded(&self.answer),
            Handled::Rejected => {
                replies.push_encoded(&self.answer);
                self.counters.refuse(Refusal::AuthenticationFailed);
                return Ok(Served::TurnedAway);
            }
            Handled::GroupRefused => {
                self.counters.reports.note(now, "groups", || NO_GROUPS.to_owned());
                replies.push_encoded(&self.answer);
            }
            Handled::ListTopics(reply_to) => {
                let topics = self.consumers.topics(&self.sink);
                broker.encode_topics(reply_to, topics, &mut self.answer)?;
                replies.push_encoded(&self.answer);
            }
            Handled::Fetch(reply_to, request) => {
                self.report_consumer(now);
                let found = match self.consumers.fetch(&self.sink, &request, waits_until, now) {
                    Ok(found) => found,
                    Err(until) => return Ok(Served::Waits(until)),
                };
                let mut found = found.into_iter();
                let next = |_topic: &str, wanted: &PartitionWanted| {
                    let missing = ErrorCode::UnknownServerError;
                    found.next().unwrap_or(PartitionFound::failed(wanted.index, missing))
                };
                broker::encode_fetch_response(reply_to, &request, next, &mut self.answer)?;
                replies.push_encoded(&self.answer);
            }
            Handled::ListOffsets(reply_to, request) => {
                self.report_consumer(now);
                let Poll::Ready(found) = self.consumers.offsets(&self.sink, &request) else {
                    return Ok(Served::Waits(now));
                };
                let mut found = found.into_iter();
                let find =
                    |_: &str, _, _| found.next().unwrap_or(Err(ErrorCode::UnknownServerError));
                broker::encode_offsets_response(reply_to, &request, find, &mut self.answer)?;
                replies.push_encoded(&self.answer);
            }
            Handled::Append(request) => {
                let reply = self.append(&request, now);
                if request.answered {
                    replies.push(reply, self.hold)?;
                } else if !reply.is_all_stored() {
                    return Err(ServeError::RefusedWithoutAnswer);
                }
            }
        }
        Ok(Served::GoesOn)
    }

    /// Finds out anew what is stored, after a panic; what was appended and not synced is.
    pub(crate) fn start_over(&mut self, options: &Options, now: Moment) -> Result<(), StoreError> {
        self.judge = Judge::new(options);
        match &mut self.sink {
            Sink::Store(store) => store.read_again(options, now),
            // A batch is taken in one step; what is in the spool is whole.
            Sink::Forward(_) => Ok(()),
        }
    }

    /// Goes on in another file for each of these partitions, by their directories.
    pub(crate) fn renew(&mut self, partitions: &[PathBuf], now: Moment) {
        let Sink::Store(store) = &mut self.sink else { return };
        for dir in partitions {
            if let Err(error) = store.renew(dir) {
                let why = explained(&error);
                self.report_storage(
                    now,
                    &format!("cannot create a segment in {}: {why}", dir.display()),
                );
                return;
            }
        }
    }

    /// Makes everything that was appended durable; what could not be made so is returned.
    pub(crate) fn sync(&mut self, now: Moment) -> Vec<InDoubt> {
        let Sink::Store(store) = &mut self.sink else { return Vec::new() };
        let in_doubt = store.sync();
        self.has_news = true;
        stats::add(&self.counters.storage_errors, in_doubt.len() as u64);
        if let Some(error) = store.take_sync_error() {
            self.report_storage(now, &format!("cannot sync: {}", explained(&error)));
        }
        in_doubt
    }

    /// Whether something was stored since the last call.
    pub(crate) fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    /// Whether [`Service::sync`] has anything to do or to report.
    pub(crate) fn needs_sync(&self) -> bool {
        match &self.sink {
            Sink::Store(store) => store.needs_sync(),
            Sink::Forward(_) => false,
        }
    }

    /// Where batches go on to a next hop: its answers, and what is to be done now and then.
    pub(crate) fn forwarder(&mut self) -> Option<&mut Forwarder> {
        match &mut self.sink {
            Sink::Store(_) => None,
            Sink::Forward(forwarder) => Some(forwarder),
        }
    }

    /// Ends the sink; whatever is not done by `deadline` is left to who comes next.
    pub(crate) fn stop(mut self, now: Moment, deadline: Duration) {
        // Nobody waits for an answer any more; what failed is counted.
        let _in_doubt = self.sync(now);
        if let Sink::Forward(forwarder) = self.sink {
            let _left_to_the_next = forwarder.stop(deadline);
        }
    }

    fn append(&mut self, request: &Append<'_>, now: Moment) -> ProduceReply {
        let acks_valid = request.acks_valid;
        let topics = request.topics.iter().map(|topic| self.append_topic(topic, acks_valid, now));
        ProduceReply { reply_to: request.reply_to, topics: topics.collect() }
    }

    fn append_topic(&mut self, topic: &TopicData<'_>, acks_valid: bool, now: Moment) -> TopicReply {
        let mut reply = TopicReply {
            name: topic.name.to_owned(),
            partitions: Vec::with_capacity(topic.partitions.len()),
            placed: Vec::with_capacity(topic.partitions.len()),
            message: None,
        };
        for partition in &topic.partitions {
            let index = partition.index;
            let placed = if acks_valid {
                let records = partition.records.unwrap_or_default();
                self.place(topic.name, index, records, now).map_err(|refusal| {
                    self.counters.refuse(refusal);
                    if refusal == Refusal::TooManyTopics {
                        reply.message = Some(TOPIC_LIMIT);
                    }
                    error_code(refusal)
                })
            } else {
                Err(ErrorCode::InvalidRequiredAcks)
            };
            let outcome = placed.map(|placed| placed.base_offset);
            reply.partitions.push(PartitionReply { index, outcome });
            reply.placed.push(placed.ok());
        }
        reply
    }

    fn place(
        &mut self,
        topic: &str,
        partition: i32,
        records: &[u8],
        now: Moment,
    ) -> Result<Placed, Refusal> {
        if !names::is_topic(topic) {
            return Err(Refusal::InvalidTopic);
        }
        if partition != 0 {
            return Err(Refusal::UnknownPartition);
        }
        // Unwind safety: all that a judge keeps is memory that the next batch writes over.
        let judged = catch_unwind(AssertUnwindSafe(|| {
            #[cfg(test)]
            assert_ne!(topic, PANICS_JUDGED, "a defect, for the test of what follows");
            self.judge.judge(records)
        }));
        let Ok(judged) = judged else {
            // Refused like any that cannot be read: its producer divides it and sets the guilty
            // record aside, instead of sending the same bytes for ever.
            stats::add(&self.counters.panics, 1);
            return Err(Refusal::InvalidRecord);
        };
        let batch = judged?;
        #[cfg(test)]
        assert_ne!(topic, PANICS_STORED, "a defect, for the test of what follows");
        let appended = match &mut self.sink {
            Sink::Store(store) => store.append(topic, &batch, now),
            Sink::Forward(forwarder) => forwarder.append(topic, &batch),
        };
        if let Sink::Store(store) = &mut self.sink
            && let Some(forgotten) = store.take_forgotten()
        {
            // Its offsets start again at 0 if it returns.
            self.consumers = Consumers::new(self.consumers.is_allowed());
            self.counters.forget_topic(&forgotten);
        }
        let placed = match appended {
            Ok(placed) => placed,
            Err(AppendError::TooLarge) => return Err(Refusal::TooLarge),
            Err(error @ AppendError::TooManyTopics(_)) => {
                let text = || format!("cannot store topic {topic}: {error}; producers will retry");
                self.counters.reports.note(now, Refusal::TooManyTopics.name(), text);
                return Err(Refusal::TooManyTopics);
            }
            Err(AppendError::Storage(error)) => {
                stats::add(&self.counters.storage_errors, 1);
                let why = explained(&error);
                self.report_storage(now, &format!("cannot store topic {topic}: {why}"));
                return Err(Refusal::Storage);
            }
        };
        if placed.repeat {
            stats::add(&self.counters.duplicates, 1);
        } else {
            self.has_news = true;
            stats::add(&self.counters.batches, 1);
            stats::add(&self.counters.records, batch.record_count.into());
            stats::add(&self.counters.bytes, records.len() as u64);
            self.counters.note_newest(topic, batch.header.max_timestamp, self.topics_max);
        }
        Ok(placed)
    }

    fn report_consumer(&self, now: Moment) {
        if !self.consumers.is_allowed() {
            self.counters.reports.note(now, CONSUMERS, || NO_CONSUMERS.to_owned());
        }
    }

    fn report_storage(&self, now: Moment, trouble: &str) {
        self.counters
            .reports
            .note(now, Refusal::Storage.name(), || format!("{trouble}; producers will retry"));
    }
}

/// What the system said of a disk, with what helps.
fn explained(error: &io::Error) -> String {
    let cure = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "; free disk space",
        io::ErrorKind::NotFound => "; recreate the data directory",
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            "; make the data directory writable"
        }
        _ => "",
    };
    format!("{error}{cure}")
}

/// What a refused batch's producer is told; for reasons that close connections it is not used.
fn error_code(refusal: Refusal) -> ErrorCode {
    match refusal {
        Refusal::OldFormat => ErrorCode::UnsupportedForMessageFormat,
        Refusal::Corrupt => ErrorCode::CorruptMessage,
        Refusal::InvalidRecord => ErrorCode::InvalidRecord,
        Refusal::TooLarge => ErrorCode::MessageTooLarge,
        Refusal::InvalidTopic => ErrorCode::InvalidTopic,
        Refusal::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        // This receiver has no room; another one may: to be sent again, not given up.
        Refusal::TooManyTopics | Refusal::Storage => ErrorCode::KafkaStorageError,
        Refusal::Malformed
        | Refusal::FrameTooLarge
        | Refusal::FirstFrameTimeout
        | Refusal::TooSlow
        | Refusal::Idle
        | Refusal::TlsHandshake
        | Refusal::AuthenticationFailed
        | Refusal::Unauthenticated
        | Refusal::TooManyFromAddress
        | Refusal::TooManyConnections => ErrorCode::UnknownServerError,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::receiver::tests::batch_of;
    use crate::receiver::tests::produce_request;

    fn frame(acks: i16, topic: &str, batch: &[u8]) -> Vec<u8> {
        produce_request(acks, topic, batch).split_off(4)
    }

    #[test]
    fn acknowledgements_wait_for_the_sync_that_was_promised() {
        let interval = Sync::Interval(std::time::Duration::from_millis(100));
        for (sync, waits) in [(Sync::None, false), (Sync::Batch, true), (interval, true)] {
            let dir = tempfile::tempdir().unwrap();
            let mut options = Options::new("127.0.0.1:0".parse().unwrap(), dir.path().join("r"));
            options.sync = sync;
            let store = Store::open(&options, Moment(0)).unwrap();
            let mut service = Service::new(Sink::Store(Box::new(store)), &options, Arc::default());
            let mut broker = Broker::new("127.0.0.1".to_owned(), 1, |_| true);
            let mut replies = Replies::default();
            let batch = batch_of(1, 0, 3, crate::batch::Codec::None);
            // A repeat has to wait as well: what it repeats may not be durable yet.
            for _ in 0..2 {
                let frame = frame(1, "t", &batch);
                service.serve(&frame, &mut broker, &mut replies, None, Moment(0)).unwrap();
                assert_eq!(replies.sendable().is_empty(), waits);
                assert_eq!(replies.is_holding(), waits);
            }
            assert!(service.needs_sync());
            assert!(service.sync(Moment(0)).is_empty());
            assert!(!service.needs_sync());
            replies.release(&[]).unwrap();
            assert!(!replies.sendable().is_empty());
            let refused = frame(0, "bad/topic", &batch);
            let refused = service.serve(&refused, &mut broker, &mut replies, None, Moment(0));
            assert!(matches!(refused, Err(ServeError::RefusedWithoutAnswer)));
        }
    }
}
