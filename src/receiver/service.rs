//! Handles one request: metadata, a fetch, or batches or ends for the store or the next hop.
//!
//! Each batch is validated, appended and counted. A rejected batch is never written. The event loop
//! decides when responses are sent.

use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::batch::Header;
use crate::outputs::kafka::broker;
use crate::outputs::kafka::broker::{
    Append, Broker, BrokerError, Handled, PartitionReply, Read, ReplyTo,
};
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::EncodeError;
use crate::outputs::kafka::wire::produce::TopicData;
use crate::primitives::end::{End, UNTOLD_MAX};
use crate::primitives::ids::Moment;
use crate::primitives::names;
use crate::receiver::error::StoreError;
use crate::receiver::forward::Forwarder;
use crate::receiver::options::{Options, Sync};
use crate::receiver::reading::{Job, ReadError, ReadThread};
use crate::receiver::replies::{ProduceReply, Replies, TopicReply};
use crate::receiver::sink::Sink;
use crate::receiver::stats::{Counters, Newest, Refusal};
use crate::receiver::storage_check::StorageCheck;
use crate::receiver::store::{AppendError, Appended, InDoubt, Store};
use crate::receiver::validate::Validator;
use crate::receiver::{producer_ids, reading, stats};
use crate::sys::fs::file;

/// Why a connection must be closed after a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    #[error(transparent)]
    Broker(#[from] BrokerError),
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error(transparent)]
    Read(#[from] ReadError),
    /// With `acks=0` there is no response, so closing is the only way to signal the error.
    #[error("rejected a batch sent with acks=0")]
    RefusedWithoutAnswer,
}

/// What the event loop must do with the connection after a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Served {
    Continue,
    /// Authentication failed. Send the response, then close.
    AuthenticationFailed,
    /// A read has no response yet, or a relay has not passed on some ends. Serve the same request
    /// again after progress, or at this time at the latest.
    Waits(Moment),
}

/// The rate-limiting key for the warning that a consumer tried to read without the right to.
const CONSUMERS: &str = "consumers";
const NO_CONSUMERS: &str = "a consumer was refused: start the receiver with --consumers to allow \
    reading, or name its user in --readers or --sasl-readers";
const NO_GROUPS: &str = "refused a consumer that tried to join a group: consumer groups are not \
    supported; use assign() with an explicit offset instead of subscribe()";

/// Kafka has no retriable code for the topic limit, so producers get a storage error with this
/// text.
const TOPIC_LIMIT: &str = "the receiver has reached its topic limit; raise its --topics-max";

/// The text of the storage error with which a relay defers a batch.
const NEXT_HOP: &str = "the relay's next hop takes no records; see the relay's log";

/// Why a batch was not stored.
enum Unplaced {
    Refused(Refusal),
    /// A relay leaves the batch with its producer for now.
    Deferred,
}

impl From<Refusal> for Unplaced {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// In tests, a batch for this topic makes validation panic. `PANICS_IN_STORE` does the same for
/// storing.
#[cfg(test)]
pub(crate) const PANICS_IN_VALIDATION: &str = "panics-judged";
#[cfg(test)]
pub(crate) const PANICS_IN_STORE: &str = "panics-stored";

/// Handles Kafka requests. It validates produced batches, stores or forwards them, and serves
/// consumers.
pub(crate) struct Service {
    sink: Sink,
    validator: Validator,
    /// `None` if nobody may read.
    read_thread: Option<ReadThread>,
    storage_check: StorageCheck,
    /// Whether the client of the current request accepts a relay's notices.
    may_defer: bool,
    counters: Arc<Counters>,
    /// Whether Produce responses wait until their batches are synced to disk or, in a relay,
    /// acknowledged by the downstream server.
    hold: bool,
    /// Whether waiting consumers may have new records to read.
    has_new_records: bool,
    topics_max: usize,
    answer: Vec<u8>,
}

impl Service {
    pub(crate) fn new(sink: Sink, options: &Options, counters: Arc<Counters>) -> Self {
        let hold = match &sink {
            Sink::Store(_) => options.sync != Sync::None,
            Sink::Forward(forwarder) => forwarder.delays_responses(),
        };
        Self {
            sink,
            validator: Validator::new(options),
            read_thread: None,
            storage_check: StorageCheck::new(options),
            may_defer: false,
            counters,
            hold,
            has_new_records: false,
            topics_max: options.topics_max,
            answer: Vec::new(),
        }
    }

    pub(crate) fn counters(&self) -> &Arc<Counters> {
        &self.counters
    }

    pub(crate) fn set_read_thread(&mut self, read_thread: ReadThread) {
        self.read_thread = Some(read_thread);
    }

    /// Handles the Kafka request in `frame` and queues its response in `replies`. If an earlier
    /// call returned [`Served::Waits`] for the same request, `waits_until` is the time that it
    /// gave.
    pub(crate) fn serve(
        &mut self,
        frame: &[u8],
        broker: &mut Broker,
        replies: &mut Replies,
        waits_until: Option<Moment>,
        now: Moment,
    ) -> Result<Served, ServeError> {
        if let Some(job) = replies.reading.take() {
            return finish_read(job, replies, now);
        }

        self.answer.clear();
        match broker.handle(frame, producer_ids::random, &mut self.answer)? {
            Handled::Answered => replies.push_encoded(&self.answer),
            Handled::Rejected => {
                replies.push_encoded(&self.answer);
                self.counters.refuse(Refusal::AuthenticationFailed);
                return Ok(Served::AuthenticationFailed);
            }
            Handled::GroupRefused => {
                self.counters.warnings.record(now, "groups", || NO_GROUPS.to_owned());
                replies.push_encoded(&self.answer);
            }
            Handled::ListTopics(reply_to) => {
                let topics = readable(&self.sink, broker).into_iter().flat_map(Store::topics);
                broker.encode_topics(reply_to, topics, &mut self.answer)?;
                replies.push_encoded(&self.answer);
            }
            Handled::Read(reply_to, read) => {
                let (Some(store), Some(thread)) = (readable(&self.sink, broker), &self.read_thread)
                else {
                    return self.refuse_read(reply_to, &read, replies, now);
                };
                let wait = reading::wait_of(&read, store);
                let until = waits_until.unwrap_or(now.after(wait));
                if !wait.is_zero() && now < until {
                    return Ok(Served::Waits(until));
                }

                let job = Arc::new(Job::new(frame, reply_to, &read, store));
                thread.answer(&job);
                return finish_read(job, replies, now);
            }
            Handled::Ends(reply_to, request) => {
                let error = match self.append_ends(&request.ends, waits_until, now) {
                    Ok(error) => error,
                    Err(until) => return Ok(Served::Waits(until)),
                };
                broker::encode_ends_response(reply_to, error, &mut self.answer)?;
                replies.push_encoded(&self.answer);
            }
            Handled::Append(request) => {
                self.may_defer = broker.accepts_notices();
                let reply = self.append(&request, now);
                if request.answered {
                    replies.push(reply, self.hold)?;
                } else if !reply.is_all_stored() {
                    return Err(ServeError::RefusedWithoutAnswer);
                }
            }
        }
        Ok(Served::Continue)
    }

    /// Rebuilds the state after a panic. Recovery also syncs any unsynced batches.
    pub(crate) fn reset_after_panic(
        &mut self,
        options: &Options,
        now: Moment,
    ) -> Result<(), StoreError> {
        self.validator = Validator::new(options);
        match &mut self.sink {
            Sink::Store(store) => store.reopen(options, now),
            // A batch is spooled in one step, so the spool is consistent.
            Sink::Forward(forwarder) => {
                forwarder.discard_staged();
                Ok(())
            }
        }
    }

    /// Closes the active segment in the partition of `segment`, and starts a new one. The old one
    /// is closed even if that fails.
    pub(crate) fn start_segment_after(&mut self, segment: &Path, now: Moment) -> io::Result<()> {
        let (Sink::Store(store), Some(dir)) = (&mut self.sink, segment.parent()) else {
            return Ok(());
        };

        let started = store.start_new_segment(dir);
        if let Err(error) = &started {
            let text =
                format!("cannot create a segment in {}: {}", dir.display(), with_remedy(error));
            if file::is_disk_full(error) {
                self.storage_check.record_failure(Some(dir), 0);
                self.report_storage(now, &text);
            } else {
                // No batch waits for this segment, and the other topics may work.
                self.counters.warnings.record(now, "rolling", || text);
            }
        }
        started
    }

    /// Syncs all appended batches, and returns the offsets for which that failed.
    pub(crate) fn sync(&mut self, now: Moment) -> Vec<InDoubt> {
        let Sink::Store(store) = &mut self.sink else { return Vec::new() };
        let in_doubt = store.sync();
        self.has_new_records = true;
        stats::add(&self.counters.storage_errors, in_doubt.len() as u64);

        if let Some(error) = store.take_sync_error() {
            self.storage_check.record_failure(None, 0);
            self.report_storage(now, &format!("cannot sync: {}", with_remedy(&error)));
        }
        in_doubt
    }

    /// Commits and counts a relay's staged batches. Returns the error code for each that was
    /// refused, by its number.
    pub(crate) fn commit_staged(&mut self, now: Moment) -> BTreeMap<u64, ErrorCode> {
        let mut refused = BTreeMap::new();
        let Some(forwarder) = self.forwarder() else { return refused };

        for (batch, outcome) in forwarder.commit_staged(now) {
            let Err(error) = outcome else {
                self.count_stored(&batch.topic, &batch.header, batch.len(), now);
                stats::add(&self.counters.duplicates, batch.duplicates);
                continue;
            };

            let refusal = self.report_unplaced(&batch.topic, batch.len(), error, now);
            for _ in 0..=batch.duplicates {
                self.counters.refuse(refusal);
            }
            refused.insert(batch.number, error_code(refusal));
        }
        refused
    }

    /// Updates the published cause for which the receiver takes no batches.
    pub(crate) fn check_readiness(&mut self, now: Moment) {
        let cause = match &mut self.sink {
            Sink::Forward(forwarder) => forwarder.unready_cause(now),
            Sink::Store(store) => {
                let Some(checked) = self.storage_check.poll(now) else { return };
                if checked.is_ok() {
                    store.note_uptime();
                }
                checked.err().map(|error| format!("cannot store records: {}", with_remedy(&error)))
            }
        };
        self.counters.set_unready_cause(cause);
    }

    /// Returns when a store needs the next call of [`Service::check_readiness`].
    pub(crate) fn poll_timeout(&self) -> Option<Moment> {
        match &self.sink {
            Sink::Store(_) => Some(self.storage_check.poll_timeout()),
            Sink::Forward(_) => None,
        }
    }

    /// Returns whether a request that waits may be answered now: since the last call, records were
    /// appended or synced, or a relay has passed on ends.
    pub(crate) fn take_progress(&mut self) -> bool {
        let has_passed_ends = self.forwarder().is_some_and(Forwarder::take_ends_progress);
        std::mem::take(&mut self.has_new_records) || has_passed_ends
    }

    /// Whether [`Service::sync`] has anything to do or to report.
    pub(crate) fn needs_sync(&self) -> bool {
        match &self.sink {
            Sink::Store(store) => store.needs_sync(),
            Sink::Forward(_) => false,
        }
    }

    /// Returns the forwarder if the receiver is a relay.
    pub(crate) fn forwarder(&mut self) -> Option<&mut Forwarder> {
        match &mut self.sink {
            Sink::Store(_) => None,
            Sink::Forward(forwarder) => Some(forwarder),
        }
    }

    /// Syncs and closes the store, or stops forwarding if this is a relay. Batches that a relay has
    /// not delivered within `deadline` stay in its spool.
    pub(crate) fn stop(mut self, now: Moment, deadline: Duration) {
        // No response is pending any more, and `sync` counts its failures.
        let _in_doubt = self.sync(now);
        match self.sink {
            Sink::Store(store) => {
                if let Err(error) = store.close() {
                    let why = with_remedy(&error);
                    let text =
                        || format!("cannot record the stop, so the next start is slower: {why}");
                    self.counters.warnings.record(now, "stopping", text);
                }
            }
            Sink::Forward(forwarder) => {
                let _left_to_the_next = forwarder.stop(deadline);
            }
        }
    }

    /// Stores or forwards the ends of instances. Returns the code of the response, or until when to
    /// wait for it.
    fn append_ends(
        &mut self,
        texts: &[&str],
        waits_until: Option<Moment>,
        now: Moment,
    ) -> Result<ErrorCode, Moment> {
        let ends: Option<Vec<End>> = texts.iter().copied().map(End::parse).collect();
        let Some(ends) = ends.filter(|ends| ends.len() <= UNTOLD_MAX) else {
            self.counters.refuse(Refusal::InvalidRecord);
            return Ok(ErrorCode::InvalidRecord);
        };

        let is_stored = match &mut self.sink {
            Sink::Forward(forwarder) => forwarder.append_ends(&ends, waits_until, now)?,
            Sink::Store(store) => {
                let appended = store.append_ends(&ends, now);
                if let Err(error) = &appended {
                    stats::add(&self.counters.storage_errors, 1);
                    let why = with_remedy(error);
                    self.report_storage(now, &format!("cannot store the end of a client: {why}"));
                }
                appended.is_ok()
            }
        };
        Ok(if is_stored { ErrorCode::None } else { ErrorCode::KafkaStorageError })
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
                match self.place(topic.name, index, records, now) {
                    Ok(placed) => Ok(placed),
                    Err(Unplaced::Deferred) => {
                        self.counters.deferred.add(1);
                        reply.message = Some(NEXT_HOP);
                        Err(ErrorCode::KafkaStorageError)
                    }
                    Err(Unplaced::Refused(refusal)) => {
                        self.counters.refuse(refusal);
                        if refusal == Refusal::TooManyTopics {
                            reply.message = Some(TOPIC_LIMIT);
                        }
                        Err(error_code(refusal))
                    }
                }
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
    ) -> Result<Appended, Unplaced> {
        if !names::is_topic(topic) {
            return Err(Refusal::InvalidTopic.into());
        }
        if partition != 0 {
            return Err(Refusal::UnknownPartition.into());
        }

        // Unwind safety: the validator keeps only a buffer that the next batch overwrites.
        let validated = catch_unwind(AssertUnwindSafe(|| {
            #[cfg(test)]
            assert_ne!(topic, PANICS_IN_VALIDATION, "a defect, for the test of what follows");
            self.validator.validate(records)
        }));
        let Ok(validated) = validated else {
            // Reject the batch as invalid, so that the producer bisects it and isolates the bad
            // record instead of retrying forever.
            stats::add(&self.counters.panics, 1);
            return Err(Refusal::InvalidRecord.into());
        };
        let batch = validated?;

        #[cfg(test)]
        assert_ne!(topic, PANICS_IN_STORE, "a defect, for the test of what follows");
        let appended = match &mut self.sink {
            Sink::Store(store) => store.append(topic, &batch, now),
            Sink::Forward(forwarder) => forwarder.append(topic, &batch, self.may_defer, now),
        };

        if let Sink::Store(store) = &mut self.sink
            && let Some(forgotten) = store.take_forgotten()
        {
            // The removed topic's offsets restart at 0 if it returns, so drop cached positions.
            if let Some(thread) = &self.read_thread {
                thread.forget_positions();
            }
            self.counters.forget_topic(&forgotten);
        }

        let placed = match appended {
            Ok(placed) => placed,
            Err(AppendError::NextHop) => return Err(Unplaced::Deferred),
            Err(error) => {
                return Err(self.report_unplaced(topic, records.len(), error, now).into());
            }
        };

        // A staged batch is counted when it is committed.
        if self.forwarder().is_some_and(|forwarder| forwarder.is_staged(&placed)) {
            return Ok(placed);
        }

        if placed.is_duplicate {
            stats::add(&self.counters.duplicates, 1);
        } else {
            self.count_stored(topic, &batch.header, records.len(), now);
        }
        Ok(placed)
    }

    fn count_stored(&mut self, topic: &str, header: &Header, bytes: usize, now: Moment) {
        self.has_new_records = true;
        stats::add(&self.counters.batches, 1);
        stats::add(&self.counters.records, header.record_count.cast_unsigned().into());
        stats::add(&self.counters.bytes, bytes as u64);

        let newest = Newest { time_ms: header.max_timestamp, arrived_at: now };
        self.counters.record_newest(topic, newest, self.topics_max);
    }

    /// Counts and reports the failure to append a batch of `bytes`.
    fn report_unplaced(
        &mut self,
        topic: &str,
        bytes: usize,
        error: AppendError,
        now: Moment,
    ) -> Refusal {
        match error {
            AppendError::TooLarge => Refusal::TooLarge,
            AppendError::NextHop => Refusal::Storage,
            AppendError::TooManyTopics(_) => {
                let text = || format!("cannot store topic {topic}: {error}; producers will retry");
                self.counters.warnings.record(now, Refusal::TooManyTopics.name(), text);
                Refusal::TooManyTopics
            }
            AppendError::Storage(error) => {
                stats::add(&self.counters.storage_errors, 1);
                if let Sink::Store(store) = &self.sink {
                    let partition = store.files_of(topic).map(|(dir, _)| dir);
                    self.storage_check.record_failure(partition, bytes);
                }
                let why = with_remedy(&error);
                self.report_storage(now, &format!("cannot store topic {topic}: {why}"));
                Refusal::Storage
            }
        }
    }

    fn refuse_read(
        &mut self,
        reply_to: ReplyTo,
        read: &Read<'_>,
        replies: &mut Replies,
        now: Moment,
    ) -> Result<Served, ServeError> {
        self.counters.warnings.record(now, CONSUMERS, || NO_CONSUMERS.to_owned());
        reading::encode_refusal(reply_to, read, &mut self.answer)?;
        replies.push_encoded(&self.answer);
        Ok(Served::Continue)
    }

    fn report_storage(&self, now: Moment, trouble: &str) {
        self.counters
            .warnings
            .record(now, Refusal::Storage.name(), || format!("{trouble}; producers will retry"));
    }
}

/// Returns the store, if there is one and the client of `broker` may read it.
fn readable<'a>(sink: &'a Sink, broker: &Broker) -> Option<&'a Store> {
    match sink {
        Sink::Store(store) if broker.may_read() => Some(store),
        Sink::Store(_) | Sink::Forward(_) => None,
    }
}

/// Queues the response of `job`, or keeps waiting for it.
fn finish_read(job: Arc<Job>, replies: &mut Replies, now: Moment) -> Result<Served, ServeError> {
    match job.response.get() {
        Some(Ok(response)) => {
            replies.push_encoded(response);
            Ok(Served::Continue)
        }
        Some(Err(error)) => Err(error.clone().into()),
        None => {
            replies.reading = Some(job);
            Ok(Served::Waits(now.after(reading::WAIT_MAX)))
        }
    }
}

/// Formats a disk error with a suggested remedy.
fn with_remedy(error: &io::Error) -> String {
    let remedy = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "; free disk space",
        io::ErrorKind::NotFound => "; recreate the data directory",
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            "; make the data directory writable"
        }
        _ => "",
    };
    format!("{error}{remedy}")
}

/// Returns the Kafka error code for a rejected batch. It is never called with a reason that closes
/// the connection.
fn error_code(refusal: Refusal) -> ErrorCode {
    match refusal {
        Refusal::OldFormat => ErrorCode::UnsupportedForMessageFormat,
        Refusal::Corrupt => ErrorCode::CorruptMessage,
        Refusal::InvalidRecord => ErrorCode::InvalidRecord,
        Refusal::TooLarge => ErrorCode::MessageTooLarge,
        Refusal::InvalidTopic => ErrorCode::InvalidTopic,
        Refusal::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        // The error must be retriable, because another receiver may have room.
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
    use crate::primitives::end::EndKind;
    use crate::primitives::ids::InstanceId;
    use crate::receiver::tests::{batch_of, produce_request};

    fn frame(acks: i16, topic: &str, batch: &[u8]) -> Vec<u8> {
        produce_request(acks, topic, batch).split_off(4)
    }

    #[test]
    fn a_request_with_an_invalid_end_stores_none() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new("127.0.0.1:0".parse().unwrap(), dir.path().join("r"));
        let store = Store::open(&options, Moment(0)).unwrap();
        let mut service = Service::new(Sink::Store(Box::new(store)), &options, Arc::default());
        let end = End::new(InstanceId([1; 16]), EndKind::Exact, "shop web1").to_string();
        for texts in [vec![end.as_str(), "no end"], vec![end.as_str(); UNTOLD_MAX + 1]] {
            let answer = service.append_ends(&texts, None, Moment(0));
            assert_eq!(answer, Ok(ErrorCode::InvalidRecord));
        }
        assert!(!options.dir.join("ends").exists());
        assert_eq!(service.append_ends(&[&end], None, Moment(0)), Ok(ErrorCode::None));
        assert!(options.dir.join("ends").exists() && service.needs_sync());
    }

    #[test]
    fn acknowledgements_wait_for_the_configured_sync() {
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
            // A duplicate must wait too, because the original may not be durable yet.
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
