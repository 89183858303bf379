//! The interface between the sender and a protocol. It passes bytes in and out, without doing I/O.
//!
//! An output implements [`Session`], and has a `Scheme` in [`SCHEMES`](crate::outputs::SCHEMES).
//! The sender uses only that and the types in this module, and knows no protocol by name.
//!
//! After any call that may change a session's state, drain [`Session::poll_transmit`] and
//! [`Session::poll_event`], then call [`Session::poll_timeout`].

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use zeroize::Zeroize;

use crate::batch::HEADER_BYTES;
pub(crate) use crate::outputs::kafka::client::Acks;
use crate::outputs::options::{BulkOptions, SyslogOptions};
use crate::outputs::request::{CustomHeader, HttpOptions};
use crate::outputs::sasl::{Credentials, NONCE_BYTES};
use crate::outputs::transmit::{Included, Job, Transmit, TransmitBatch};
use crate::primitives::ids::Moment;
use crate::record::json::{Flat, Style};

/// Creates the session of a newly established connection.
pub(crate) type Connect =
    Box<dyn FnMut(ConnectionInfo<'_>) -> Result<Box<dyn Session>, Broken> + Send>;

/// Which of a destination's servers can accept a given batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routing {
    /// Any server accepts any batch, so a batch can use any connection.
    AnyServer,
    /// Only the leader of a partition accepts that partition's batches.
    Partitions,
}

/// The client's settings that sessions need.
#[derive(Clone, Debug)]
pub struct Options {
    /// The name under which the client identifies itself; at most 255 bytes.
    pub client_id: String,
    /// Which replicas must have a batch before it is acknowledged.
    pub acks: Acks,
    /// How long to wait for the response to a request.
    pub request_timeout: Duration,
    /// How long the sender waits for the outcome of a batch.
    pub acknowledgement_deadline: Duration,
    /// The limit on the total size of the batches in one Kafka request, counted in bytes as they
    /// are stored in the spool. A single batch may exceed it.
    pub request_bytes_max: usize,
    /// This machine's host name, if it has one.
    pub host: Option<String>,
    pub syslog: SyslogOptions,
    pub bulk: BulkOptions,
    /// The field in which the `http` output sends each record's ID.
    pub id_field: Option<String>,
    /// The limit on a line of the `http` and `elasticsearch` outputs, with its newline.
    pub line_bytes_max: usize,
    /// The request path and query of HTTP outputs.
    pub http: HttpOptions,
}

/// The details of a newly established connection that are needed to create its `Session`.
#[derive(Clone, Copy)]
pub struct ConnectionInfo<'a> {
    /// When it was established.
    pub now: Moment,
    /// The server's host name, from the URL, discovery or metadata.
    pub host: &'a str,
    /// The server's port.
    pub port: u16,
    /// The SASL or HTTP credentials, if any are configured.
    pub credentials: Option<&'a Arc<Credentials>>,
    /// Custom headers of HTTP outputs.
    pub headers: &'a [CustomHeader],
    /// Fresh random bytes for SCRAM. Zeros if there are no credentials.
    pub nonce: [u8; NONCE_BYTES],
}

/// A batch to send.
#[derive(Clone, Copy, Debug)]
pub struct Outgoing<'a> {
    pub topic: &'a str,
    /// The destination partition, or 0 if the output has no partitions.
    pub partition: i32,
    /// Identifies this attempt to send the batch among all attempts in flight.
    pub token: u64,
    /// The Kafka record batch header, including the producer ID, epoch and base sequence number.
    pub header: [u8; HEADER_BYTES],
    /// The length of the batch's compressed records in bytes.
    pub body_bytes: u32,
    /// The maximum number of batches, including this one, in the request that carries this batch.
    /// If a protocol has only one status per request, the sender lowers this limit to find out
    /// which batch the server rejects. See also [`BatchInfo::batches_max`].
    pub batches_max: usize,
    #[cfg_attr(not(feature = "http"), expect(dead_code))]
    pub(crate) flattening: Flattening,
    /// The style of the records, for an output that builds documents.
    #[cfg_attr(not(feature = "http"), expect(dead_code))]
    pub(crate) style: Style,
    #[cfg_attr(not(feature = "http"), expect(dead_code))]
    pub(crate) portion: Portion,
    #[cfg_attr(not(feature = "http"), expect(dead_code))]
    pub(crate) source: Source,
}

/// Which attributes of each record are sent inside one string field, because its fields may not fit
/// the Elasticsearch index mapping.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Flattening {
    #[default]
    None,
    Fixed(Flat),
    /// The server chooses. It gets the record whole and then flattened in each way, all under one
    /// ID, and so stores only the first document that fits. Since they share a shard and a request,
    /// an outage fails them all, and a flattened one is stored only if the whole one is at fault.
    AsNeeded,
}

impl Flattening {
    /// Returns how each of the documents that are sent for one record is flattened.
    pub(crate) fn documents(self) -> &'static [Option<Flat>] {
        match self {
            Self::None => &[None],
            Self::Fixed(Flat::Own) => &[Some(Flat::Own)],
            Self::Fixed(Flat::All) => &[Some(Flat::All)],
            Self::AsNeeded => &[None, Some(Flat::Own), Some(Flat::All)],
        }
    }

    /// Whether nothing is left to flatten if the record is rejected.
    pub(crate) fn is_last_resort(self) -> bool {
        self.documents().contains(&Some(Flat::All))
    }
}

/// The records of a batch that an HTTP request should take.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(not(feature = "http"), expect(dead_code))]
pub(crate) struct Portion {
    /// The number of records before them.
    pub(crate) skipped: u32,
    pub(crate) records: u32,
    /// The limit on the request's uncompressed body. A single record may exceed it.
    pub(crate) request_bytes_max: usize,
}

/// Tells apart the series of a host's records that are sent independently, each in order.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(not(feature = "http"), expect(dead_code))]
pub(crate) struct Source {
    /// The worker number of the process that logged the records.
    pub(crate) worker: u32,
    /// Whether their topic is not the client's default.
    pub(crate) is_other_topic: bool,
}

/// The request of [`Session::post_ends`].
#[cfg_attr(not(feature = "http"), expect(dead_code))]
pub struct PostedEnds<'a> {
    pub(crate) token: u64,
    pub(crate) topic: &'a str,
    /// A whole uncompressed batch.
    pub(crate) batch: &'a [u8],
    pub(crate) style: Style,
    /// When the connection fails without a response.
    pub(crate) deadline: Moment,
}

/// Describes a batch that is ready to send, so that a session can say whether it has room for it.
#[derive(Clone, Copy, Debug)]
pub struct BatchInfo<'a> {
    pub topic: &'a str,
    /// The destination partition, or 0 if the output has no partitions.
    pub partition: i32,
    /// The stored size of the batch in bytes, including its header.
    pub bytes: usize,
    /// The maximum number of batches, including this one, in the request that carries this batch.
    /// If a protocol has only one status per request, the sender lowers this limit to find out
    /// which batch the server rejects.
    pub batches_max: usize,
}

/// Whether a session can accept the batch that a [`BatchInfo`] describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// The batch fits in a request that is about to be sent, so this session should be preferred.
    Joins,
    /// The session can accept the batch.
    Free,
    /// The session cannot accept this batch, but could accept one of another topic.
    OtherTopic,
    /// The session cannot accept the batch now.
    Full,
}

/// The protocol state of one connection.
///
/// After a `handle_*` method returns an error, the connection is closed, and it is unknown whether
/// the server has stored the unanswered batches.
pub trait Session: Send {
    /// Returns whether [`Session::send`] can accept the batch that `_batch` describes now.
    ///
    /// A session may combine the batches that are queued between two calls to
    /// [`Session::poll_transmit`] into one request.
    fn room(&self, _batch: &BatchInfo<'_>) -> Room {
        Room::Free
    }

    /// Queues a batch, whose outcome arrives as [`Event::Answered`]. Returns false if the session
    /// has ended.
    fn send(&mut self, now: Moment, batch: Outgoing<'_>) -> bool;

    /// Adds `_extra` to the protocol's request timeout, if it has one, so that a batch can get
    /// through a slow link. It applies to later requests, and replaces the previous `_extra`.
    fn extend_timeout(&mut self, _extra: Duration) {}

    /// Uses the credentials of `_info` for later requests. Returns false if the protocol can only
    /// log in on a new connection.
    fn update_credentials(&mut self, _info: ConnectionInfo<'_>) -> bool {
        false
    }

    /// Queues a heartbeat, whose response arrives as [`Event::Alive`]. Returns false if the session
    /// has ended.
    fn heartbeat(&mut self, now: Moment) -> bool;

    /// Processes received bytes, which need not be whole messages.
    fn handle_bytes(&mut self, now: Moment, bytes: &[u8]) -> Result<(), Broken>;

    /// Reports that the kernel has accepted the last byte of a batch.
    fn handle_written(&mut self, token: u64);

    /// Handles the timers that are due. Extra calls are harmless.
    fn handle_timeout(&mut self, now: Moment) -> Result<(), Broken>;

    /// Reports that the connection has closed or failed. `_is_clean_close` is true if the peer
    /// closed it after receiving every byte that we sent.
    ///
    /// Returns true if this end is normal for the protocol, as when an HTTP server closes an idle
    /// connection. Returns false if it is a connection failure.
    fn handle_end(&mut self, _now: Moment, _is_clean_close: bool) -> bool {
        false
    }

    /// Reports that no more batches will be sent on this connection. Returns true if the caller
    /// must now shut down the socket's write half. Syslog needs that, because its only
    /// acknowledgement is that the server then closes the connection too.
    fn finish(&mut self, _now: Moment) -> bool {
        false
    }

    /// Returns the next bytes to write, or `None` if there are none or the server is throttling.
    fn poll_transmit(&mut self) -> Option<Transmit>;

    /// Converts a batch to the protocol's wire format just before it is written. `_body` holds the
    /// batch's compressed records. Returns `None` if the batch is to be sent as it is stored.
    fn encode(&mut self, _batch: &TransmitBatch, _body: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// Returns the encoding work that the last [`Session::encode`] call deferred because the
    /// request is large, so that it can run on another thread. The job produces the remaining bytes
    /// of that request, and nothing should be written to the connection until it has finished.
    fn poll_job(&mut self) -> Option<Job> {
        None
    }

    /// Tells the session that a request body has been encoded by the job that `poll_job` returned.
    ///
    /// `_batches` is `Encoded::batches`.
    fn handle_encoded(&mut self, _batches: &[Option<Included>]) {}

    /// Returns the oldest pending event.
    fn poll_event(&mut self) -> Option<Event>;

    /// Returns when to call [`Session::handle_timeout`], if at all.
    fn poll_timeout(&self) -> Option<Moment>;

    /// Takes back a written `Transmit::head` and wipes it, since it may hold a secret.
    fn recycle(&mut self, mut head: Vec<u8>) {
        head.zeroize();
    }

    /// Whether the handshake is complete, so that the session accepts batches.
    fn is_ready(&self) -> bool;

    /// Whether the session accepts no more batches, so that the connection must be drained and
    /// closed.
    fn is_full(&self) -> bool {
        false
    }

    /// Names whom the handshake is waiting for, if that is not the server. Only
    /// [`Session::handle_timeout`] can then advance it.
    fn awaited_party(&self) -> Option<&'static str> {
        None
    }

    /// Returns when the server's throttle ends, if there is one.
    fn throttled_until(&self) -> Option<Moment> {
        None
    }

    /// Returns whether this is an HTTP session that can take [`Session::post_ends`] now.
    fn can_post_ends(&self) -> bool {
        false
    }

    /// Returns whether such a request is unanswered.
    fn is_posting_ends(&self) -> bool {
        false
    }

    /// Sends ends as documents. The response arrives as [`Event::EndsProduced`]. Returns false if
    /// the request cannot be sent.
    fn post_ends(&mut self, _ends: PostedEnds<'_>) -> bool {
        false
    }

    /// Returns the interface for metadata and producer IDs, if the protocol has them.
    fn cluster(&mut self) -> Option<&mut dyn ClusterSession> {
        None
    }
}

/// The requests for cluster metadata, producer IDs and ends. Each request method returns false if
/// the request cannot be sent.
pub trait ClusterSession {
    /// Requests the list of brokers and the metadata of `topics`. If `may_create` is set, the
    /// broker may create missing topics. The response arrives as [`Event::Metadata`]. Returns false
    /// if the request cannot be sent.
    fn request_metadata(&mut self, now: Moment, topics: &[&str], may_create: bool) -> bool;

    /// Requests a producer ID. The response arrives as [`Event::Producer`]. Returns false if the
    /// request cannot be sent.
    fn request_producer_id(&mut self, now: Moment) -> bool;

    /// Returns whether the server is a receiver that takes the ends of instances.
    fn takes_ends(&self) -> bool;

    /// Returns whether those may be watermarks.
    fn takes_watermarks(&self) -> bool;

    /// Sends the text of some ends. The response arrives as [`Event::EndsAnswered`] with `token`.
    fn tell_ends(&mut self, now: Moment, token: u64, ends: &[String]) -> bool;

    /// Sends a whole `batch` of ends to a broker. The response arrives as [`Event::EndsProduced`]
    /// with `token`. Returns false if the request cannot be sent.
    fn produce_ends(
        &mut self,
        now: Moment,
        token: u64,
        topic: &str,
        partition: i32,
        batch: &[u8],
    ) -> bool;

    /// Returns an error message if the server does not support producer IDs. Returns `None` if it
    /// does, or if the handshake is not complete.
    fn lacks_producers(&self) -> Option<String>;
}

/// A fatal protocol error, after which the connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct Broken(pub String);

/// An event that a session reports to the sender.
#[derive(Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Event {
    /// The handshake is complete.
    Ready,
    /// The server has answered a heartbeat.
    Alive,
    /// The server is a relay that has the unanswered batches, and waits for its next hop.
    Held,
    /// The sender should drain this connection and open another, for example because its SASL
    /// session expires or the HTTP server is closing it.
    Expiring,
    /// An HTTP request has taken the first records of a batch. Its answer applies only to those.
    Included { token: u64, part: Included },
    /// The server has stored this many records with attributes inside one string field.
    Flattened(u32),
    /// An attempt to send a batch has an outcome.
    Answered {
        /// The ID that the sender gave this attempt when it queued the batch (`Outgoing::token`).
        token: u64,
        answer: Answer,
        /// The throttle time in the server's response, or zero. The session pauses its own output
        /// if the protocol requires that, so the sender need not.
        throttle: Duration,
    },
    /// The response to `ClusterSession::tell_ends`.
    EndsAnswered { token: u64, is_stored: bool },
    /// The response to `ClusterSession::produce_ends` or [`Session::post_ends`].
    EndsProduced { token: u64, answer: Answer },
    /// The response to a metadata request.
    Metadata(Cluster),
    /// The response to a request for a producer ID: the new ID, or the error message if the server
    /// denies this client one.
    Producer(Result<Producer, String>),
    /// A request for a producer ID has failed with this error, which may be temporary.
    ProducerFailed(String),
    /// The server has refused the connection's credentials, which may have expired.
    Unauthenticated,
}

/// A producer ID and its first epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

/// The protocol-independent outcome of an attempt to send a batch.
#[derive(Debug)]
pub enum Answer {
    /// The server has stored the batch, at the given offset if it reports one.
    Delivered(Option<i64>),
    /// The batch was written to a connection on which the server sends no acknowledgements.
    Written,
    /// The server has stored every record of the batch except the listed ones, which are in
    /// ascending order of index.
    Itemized(Vec<ItemError>),
    /// The server has accepted the request, but reports that it has rejected some records without
    /// saying which, as in an OTLP partial success. The batch must not be retried.
    Partial {
        /// This batch's share of the records that the server rejected. The server reports only one
        /// total per request, so that total is divided among the request's batches. 0 if the server
        /// only sent a warning.
        rejected: u32,
        /// The server's reason.
        reason: String,
    },
    /// The server has answered with a success status and a web page. The batch counts as delivered.
    WebPage,
    /// A temporary error: the same bytes are sent again.
    Retriable(Retriable),
    /// The server does not accept the batch in this form. It is rewritten, split or dropped.
    Rejected(Rejected),
    /// The server has refused the batch's producer ID or sequence numbers. Depending on the error,
    /// the sender may have to assign new ones or remove them before it retries.
    Renumber(SequenceError),
    /// The batch was not stored, for a reason that may lie in the request as a whole, such as its
    /// size. Retry the batch at once, in a request with at most the given number of batches.
    Regroup(usize),
}

impl Answer {
    /// Returns the server's reason for an error, or the first of several.
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Retriable(Retriable { reason, .. })
            | Self::Rejected(Rejected { reason, .. })
            | Self::Partial { reason, .. } => Some(reason),
            Self::WebPage => Some(
                "the response is a web page, so records that count as delivered may not be \
                 stored; check the URL and credentials",
            ),
            Self::Itemized(errors) => errors.first().map(|error| error.reason.as_str()),
            Self::Delivered(_) | Self::Written | Self::Renumber(_) | Self::Regroup(_) => None,
        }
    }
}

/// Why the server has not stored one record.
#[derive(Debug)]
pub struct ItemError {
    /// The record's position in the batch as it was sent.
    pub index: u32,
    /// The cause of the failure, such as a conflict with the index mapping or an overloaded server.
    pub fault: ItemFault,
    /// The server's reason.
    pub reason: String,
}

/// Why Elasticsearch has not stored a record. The variants are ordered by the scope of the cause,
/// from the record itself to the whole server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ItemFault {
    /// The record's fields conflict with the index mapping. The record may be accepted if its
    /// attributes are sent as one string field.
    Mapping,
    /// The index has reached its limit on the number of fields, so it rejects any record that would
    /// add one.
    FieldLimit,
    /// A data stream has put the record into its failure store, without saying why. The response
    /// came too soon for an unavailable shard, so the cause is the record or a block.
    Diverted,
    /// Like `Diverted`, but the server may have waited for an unavailable shard.
    DivertedLate,
    /// The error does not show whether the record or the index is the cause.
    Unknown,
    /// The index currently accepts no records at all, for example because it is closed or blocked.
    Unavailable,
    /// The server is overloaded, and asks the client to slow down.
    Overloaded,
}

/// What a temporary error applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The error applies to the topic, index or path. The connection remains usable.
    Topic,
    /// The error applies to the server. Another server may accept the batch.
    Server,
}

/// When a server asks the client to retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryAfter {
    /// Retry after this delay.
    Delay(Duration),
    /// Retry at this time, measured from the Unix epoch.
    UnixTime(Duration),
}

/// The details of a temporary error, after which the batch is sent again unchanged.
#[derive(Debug)]
pub struct Retriable {
    /// How to retry.
    pub hint: RetryHint,
    /// Whether the server may have stored the batch despite the error.
    pub may_be_stored: bool,
    /// The error message for statistics and events.
    pub reason: String,
    /// The partition's current leader, if the response names one.
    pub leader: Option<Leader>,
    /// Whether the error affects one topic or the whole server.
    pub scope: Scope,
    /// The pause that the server asks for.
    pub retry_after: Option<RetryAfter>,
}

impl Retriable {
    /// Creates a temporary error, assuming that the server may have stored the batch. `hint` says
    /// how to retry, and `scope` whether one topic or the whole server is affected. The optional
    /// `leader` and `retry_after` fields are `None`.
    pub fn new(hint: RetryHint, scope: Scope, reason: String) -> Self {
        Self { hint, may_be_stored: true, reason, leader: None, scope, retry_after: None }
    }
}

/// How to retry after a temporary error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryHint {
    /// Retry after a short backoff.
    Backoff,
    /// Refresh the metadata first, because the leader may have changed.
    RefreshMetadata,
    /// The server is overloaded: retry indefinitely, with a longer backoff.
    Throttled,
    /// The error does not show whether the server or the batch is the cause. Retry after a backoff,
    /// and suspect the batch if other batches succeed meanwhile.
    Unknown,
    /// Retry on a new connection.
    Reconnect,
    /// The error lasts until the configuration or permissions change. Keep the batch, and retry
    /// occasionally to find out whether they have.
    Denied,
}

/// The details of a server's refusal to accept a batch in its current form.
#[derive(Debug)]
pub struct Rejected {
    pub fault: Fault,
    /// The indices of the records that the server names as invalid, each with its reason.
    pub records: Vec<(u32, String)>,
    /// The error message for statistics, events and dead letters.
    pub reason: String,
}

/// Why a batch was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Some of the batch's records are invalid.
    Records,
    /// The server has rejected the whole request that carried the batch, and the protocol forbids
    /// sending it again, as OTLP does after HTTP status 400.
    Unretriable,
    /// The batch is too large.
    Size,
    /// The batch's timestamps are out of range.
    Times,
    /// The server does not support the batch's compression codec.
    Codec,
    /// The batch is corrupt.
    Checksum,
}

/// Why a batch's sequence numbers were refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceError {
    /// The batch's sequence number is not the one that the server expects next, and is not that of
    /// a recent batch either.
    OutOfOrder,
    /// The server does not know the producer ID, for example because its state has expired.
    Forgotten,
    /// The producer ID or its epoch is no longer valid, so the client needs a new ID.
    Producer,
    /// The client is not authorized to use idempotence.
    Forbidden,
    /// The topic uses an old Kafka message format, which has no sequence numbers.
    Topic,
}

impl SequenceError {
    /// Returns the error message for statistics and warnings.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::OutOfOrder => "OUT_OF_ORDER_SEQUENCE_NUMBER (45)",
            Self::Forgotten => "UNKNOWN_PRODUCER_ID (59)",
            Self::Producer => "the broker has revoked the producer id",
            Self::Forbidden => "CLUSTER_AUTHORIZATION_FAILED (31) for a batch with a producer id",
            Self::Topic => "UNSUPPORTED_FOR_MESSAGE_FORMAT (43) for a batch with a producer id",
        }
    }
}

/// The brokers and the requested topics from a metadata response.
#[derive(Debug)]
pub struct Cluster {
    /// The cluster ID, if the broker reports one.
    pub id: Option<String>,
    /// All live brokers.
    pub brokers: Vec<Broker>,
    pub topics: Vec<Topic>,
}

/// A broker's ID and advertised address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    /// A host name or address, which is not validated.
    pub host: String,
    pub port: u16,
}

/// The metadata of a topic.
#[derive(Debug)]
pub struct Topic {
    /// The topic's name.
    pub name: String,
    /// The topic ID, if the cluster reports one. It changes when the topic is recreated.
    pub id: Option<[u8; 16]>,
    /// Whether it can be written.
    pub state: TopicState,
    /// Its partitions.
    pub partitions: Vec<Partition>,
}

/// Whether a topic can be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicState {
    /// The topic takes records.
    Open,
    /// The topic is being created.
    Creating,
    /// The topic does not exist. The string is the error message.
    Missing(String),
    /// The topic cannot be written until its configuration or permissions change. The string is the
    /// error message.
    Refused(String),
}

/// The metadata of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partition {
    pub index: i32,
    /// The leader's broker ID, or `None` if the partition cannot be written at present.
    pub leader: Option<i32>,
    /// The epoch of the partition's leader, or -1 if unknown.
    pub leader_epoch: i32,
}

/// A partition's new leader, as named in a Produce response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub id: i32,
    pub epoch: i32,
    /// The leader's address, if the response includes it.
    pub broker: Option<Broker>,
}
