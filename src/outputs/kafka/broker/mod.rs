//! The receiver's side of a connection. It acts as the only broker of a cluster in which every
//! topic exists and has one partition.
//!
//! It answers most requests itself, and returns those that need the store to the caller. It does no
//! I/O, and takes random values as arguments. A response has at most [`ENTRIES_MAX`] entries, and
//! is written completely or not at all.

mod logins;

use std::sync::Arc;

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::server;
use crate::outputs::kafka::server::{Request, RequestError};
use crate::outputs::kafka::wire::fetch::{PartitionFound, PartitionWanted};
use crate::outputs::kafka::wire::{
    ApiKey, EncodeError, RequestHeader, Writer, api_versions, ends, evidence, fetch,
    find_coordinator, header, init_producer_id, join_group, list_offsets, metadata, notice,
    produce, sasl_authenticate, sasl_handshake,
};
use crate::outputs::sasl;
use crate::outputs::sasl::Users;
pub(crate) use logins::Logins;
use logins::Rights;

/// The limit on topics or partitions in a request. It bounds the size of the response, which can be
/// 20 times as long as the request.
pub(crate) const ENTRIES_MAX: usize = 4096;

/// The node id under which the receiver presents itself.
const NODE_ID: i32 = 1;

/// Why a request cannot be answered. The connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokerError {
    /// The request is malformed or unsupported.
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("a request names {0} topics or partitions; the limit is {ENTRIES_MAX}")]
    TooManyEntries(usize),
    /// SASL is not enabled, or its requests came in the wrong order.
    #[error("unexpected SASL request")]
    UnexpectedSasl,
    #[error("SASL authentication is required; set sasl.mechanism on the client")]
    Unauthenticated,
    #[error("this user may only read; writers belong in the file of --sasl-users")]
    ReadOnly,
    /// The response exceeds the protocol's size limits.
    #[error(transparent)]
    Encode(#[from] EncodeError),
}

/// The result of handling a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handled<'a> {
    /// The response was written.
    Answered,
    /// The client has sent wrong credentials. The error response was written; close the connection
    /// once it is sent.
    Rejected,
    /// A consumer asked to join a consumer group (JoinGroup). A response that refuses this was
    /// written to the output buffer.
    GroupRefused,
    /// A Produce request. Respond with [`encode_produce_response`].
    Append(Append<'a>),
    /// A request for all topics. Respond with [`Broker::encode_topics`].
    ListTopics(ReplyTo),
    /// A request that only a client with the right to read may get answered.
    Read(ReplyTo, Read<'a>),
    /// An Ends request. Respond with `encode_ends_response`.
    Ends(ReplyTo, ends::Request<'a>),
}

/// A request for stored data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read<'a> {
    /// Respond with `encode_fetch_response`.
    Fetch(fetch::Request<'a>),
    /// Respond with `encode_offsets_response`.
    ListOffsets(list_offsets::Request<'a>),
    /// Respond with `encode_evidence_response`.
    Evidence(evidence::Request),
}

/// A decoded Kafka Produce request, which asks the server to append batches to topic partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append<'a> {
    /// The request's correlation ID and API version, which are needed to encode the response.
    pub reply_to: ReplyTo,
    /// Whether the client expects a response (`acks` is not 0).
    pub answered: bool,
    /// Whether `acks` is -1, 0 or 1. If not, respond with INVALID_REQUIRED_ACKS.
    pub acks_valid: bool,
    /// The batches by topic, borrowed from the request's bytes and not validated.
    pub topics: Vec<produce::TopicData<'a>>,
}

/// The fields of a request that its response must echo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyTo {
    correlation_id: i32,
    version: i16,
}

impl ReplyTo {
    fn of(header: &RequestHeader<'_>) -> Self {
        Self { correlation_id: header.correlation_id, version: header.api_version }
    }

    fn encode(
        self,
        api: ApiKey,
        out: &mut Vec<u8>,
        body: impl FnOnce(i16, &mut Writer<'_>),
    ) -> Result<(), EncodeError> {
        let mut writer = Writer::frame(out);
        header::encode_response_header(&mut writer, api, self.version, self.correlation_id);
        body(self.version, &mut writer);
        writer.finish(0)
    }
}

/// The outcome of one partition's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionReply {
    /// The partition index from the request.
    pub index: i32,
    /// The offset of the batch's first record, or the reason why the batch was not stored.
    pub outcome: Result<u64, ErrorCode>,
}

/// The broker's state for one client connection.
#[derive(Clone, Debug)]
pub struct Broker {
    host: String,
    port: u16,
    check_topic: fn(&str) -> bool,
    logins: Arc<Logins>,
    rights: Rights,
    /// The SASL PLAIN message that has given the `rights`, to be checked again if the users change.
    login: Option<sasl::Secret>,
    /// Whether the SASL handshake has selected PLAIN, and the password is yet to come.
    is_mechanism_chosen: bool,
    accepts_notices: bool,
    takes_ends: bool,
    serves_evidence: bool,
}

impl Broker {
    /// Creates a broker that advertises `host` and `port`, and validates topic names with
    /// `check_topic`.
    pub fn new(host: String, port: u16, check_topic: fn(&str) -> bool) -> Self {
        let logins = Arc::<Logins>::default();
        Self {
            host,
            port,
            check_topic,
            rights: logins.anonymous(),
            logins,
            login: None,
            is_mechanism_chosen: false,
            accepts_notices: false,
            takes_ends: false,
            serves_evidence: false,
        }
    }

    /// Advertises the Ends request, for a caller that answers [`Handled::Ends`].
    pub(crate) fn taking_ends(self) -> Self {
        Self { takes_ends: true, ..self }
    }

    /// Sets whether the Evidence request is advertised.
    pub(crate) fn serving_evidence(self, serves_evidence: bool) -> Self {
        Self { serves_evidence, ..self }
    }

    /// Requires clients to authenticate as one of `users`, with SASL PLAIN.
    pub fn with_users(self, users: Arc<Users>) -> Self {
        self.with_logins(Arc::new(Logins { writers: Some(users), ..Logins::default() }))
    }

    pub(crate) fn with_logins(self, logins: Arc<Logins>) -> Self {
        Self { rights: logins.anonymous(), logins, ..self }
    }

    /// Applies changed users. Returns false if the client has lost a right, and must be
    /// disconnected.
    pub(crate) fn update_logins(&mut self, logins: Arc<Logins>) -> bool {
        let before = self.rights;
        if let Some(login) = &self.login {
            self.rights = logins.check_plain(login.expose());
        }
        self.logins = logins;
        self.rights.includes(before)
    }

    pub(crate) fn may_read(&self) -> bool {
        self.rights.may_read
    }

    /// Whether the client has authenticated, or does not need to.
    pub fn is_authenticated(&self) -> bool {
        self.rights.may_write || self.rights.may_read
    }

    /// Whether the client has asked for a relay's notices; see `wire::notice`.
    pub fn accepts_notices(&self) -> bool {
        self.accepts_notices
    }

    /// Handles one request frame, without its size prefix, and appends any immediate response to
    /// `out`. `producer_id` must return a new ID of 63 random bits.
    ///
    /// # Errors
    ///
    /// After an error, the connection must be closed. Nothing has been appended to `out`.
    pub fn handle<'a>(
        &mut self,
        frame: &'a [u8],
        producer_id: impl FnOnce() -> i64,
        out: &mut Vec<u8>,
    ) -> Result<Handled<'a>, BrokerError> {
        let (header, request) = Request::decode(frame)?;
        let asks_for_notices = header.api_key == ApiKey::ApiVersions.number()
            && header.correlation_id == notice::FIRST_CORRELATION_ID;
        self.accepts_notices |= asks_for_notices;

        let version = header.api_version;
        let reply_to = ReplyTo::of(&header);
        let answer = |api, out: &mut Vec<u8>, body: &mut dyn FnMut(&mut Writer<'_>)| {
            reply_to.encode(api, out, |_version, writer| body(writer))
        };

        match request {
            Request::SaslHandshake(request) => {
                let response = self.handle_handshake(version, &request)?;
                answer(ApiKey::SaslHandshake, out, &mut |writer| response.encode(writer))?;
            }
            Request::SaslAuthenticate(request) => {
                let is_authenticated = self.authenticate(&request)?;
                let response = verdict(is_authenticated);
                answer(ApiKey::SaslAuthenticate, out, &mut |writer| {
                    response.encode(version, writer);
                })?;
                return Ok(if is_authenticated { Handled::Answered } else { Handled::Rejected });
            }
            Request::ApiVersions => {
                let response = self.api_versions();
                answer(ApiKey::ApiVersions, out, &mut |writer| response.encode(version, writer))?;
            }
            Request::ApiVersionsUnsupported => {
                let response = server::api_versions_unsupported();
                answer(ApiKey::ApiVersions, out, &mut |writer| response.encode(version, writer))?;
            }
            _ if !self.is_authenticated() => return Err(BrokerError::Unauthenticated),
            Request::Metadata(metadata::Request { topics: None, .. }) => {
                return Ok(Handled::ListTopics(reply_to));
            }
            Request::Metadata(request) => {
                let topics = request.topics.unwrap_or_default();
                check_entries(topics.len())?;
                let response = self.metadata(topics.into_iter());
                answer(ApiKey::Metadata, out, &mut |writer| response.encode(version, writer))?;
            }
            Request::InitProducerId(request) => {
                let response = init_producer_id(&request, producer_id);
                answer(ApiKey::InitProducerId, out, &mut |writer| {
                    response.encode(version, writer);
                })?;
            }
            Request::FindCoordinator(request) => self.name_coordinator(reply_to, &request, out)?,
            Request::JoinGroup => {
                reply_to.encode(ApiKey::JoinGroup, out, join_group::encode_refusal)?;
                return Ok(Handled::GroupRefused);
            }
            Request::Fetch(request) => return read(reply_to, Read::Fetch(request)),
            Request::ListOffsets(request) => return read(reply_to, Read::ListOffsets(request)),
            Request::Evidence(request) => return read(reply_to, Read::Evidence(request)),
            _ if !self.rights.may_write => return Err(BrokerError::ReadOnly),
            Request::Ends(request) => return Ok(Handled::Ends(reply_to, request)),
            Request::Produce(request) => return append(&header, request).map(Handled::Append),
        }
        Ok(Handled::Answered)
    }

    fn api_versions(&self) -> api_versions::Response {
        let mut response = server::api_versions_response(self.logins.has_users());
        if self.takes_ends {
            response.apis.push(server::ENDS);
        }
        if self.serves_evidence {
            response.apis.push(server::EVIDENCE);
        }
        response
    }

    /// Answers FindCoordinator by naming this receiver as the coordinator of any group. Consumers
    /// that assign their own partitions also make this lookup, so it succeeds and only joining a
    /// group fails. A lookup for a transaction is refused.
    fn name_coordinator(
        &self,
        reply_to: ReplyTo,
        request: &find_coordinator::Request<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), EncodeError> {
        let node = (NODE_ID, self.host.as_str(), self.port.into());
        reply_to.encode(ApiKey::FindCoordinator, out, |version, writer| match request.key_type {
            0 => find_coordinator::encode_response(version, ErrorCode::None, node, writer),
            _transaction => find_coordinator::encode_refusal(version, NO_TRANSACTIONS, writer),
        })
    }

    /// Handles SaslHandshake. Only PLAIN is supported, and not with version 0, whose later messages
    /// have no Kafka header.
    fn handle_handshake(
        &mut self,
        version: i16,
        request: &sasl_handshake::Request<'_>,
    ) -> Result<sasl_handshake::Response<'static>, BrokerError> {
        if !self.logins.has_users() {
            return Err(BrokerError::UnexpectedSasl);
        }

        let is_known = request.mechanism == sasl::PLAIN && version > 0;
        if is_known {
            self.is_mechanism_chosen = true;
            self.rights = Rights::default();
            self.login = None;
        }
        let error = if is_known { ErrorCode::None } else { UNSUPPORTED_SASL_MECHANISM };
        Ok(sasl_handshake::Response { error, mechanisms: vec![sasl::PLAIN] })
    }

    fn authenticate(
        &mut self,
        request: &sasl_authenticate::Request<'_>,
    ) -> Result<bool, BrokerError> {
        if !std::mem::take(&mut self.is_mechanism_chosen) {
            return Err(BrokerError::UnexpectedSasl);
        }
        self.rights = self.logins.check_plain(request.message);
        self.login = self.is_authenticated().then(|| sasl::Secret::copy_of(request.message));
        Ok(self.is_authenticated())
    }

    /// Appends a Metadata response that lists `topics` to `out`.
    ///
    /// # Errors
    /// As [`encode_produce_response`].
    pub fn encode_topics<'a>(
        &'a self,
        reply_to: ReplyTo,
        topics: impl Iterator<Item = &'a str>,
        out: &mut Vec<u8>,
    ) -> Result<(), EncodeError> {
        let response = self.metadata(topics);
        reply_to.encode(ApiKey::Metadata, out, |version, writer| response.encode(version, writer))
    }

    fn metadata<'a>(&'a self, topics: impl Iterator<Item = &'a str>) -> metadata::Response<'a> {
        let topics = topics.map(|name| self.topic(name)).collect();
        metadata::Response {
            error: ErrorCode::None,
            throttle_ms: 0,
            brokers: vec![metadata::Broker {
                node_id: NODE_ID,
                host: &self.host,
                port: self.port.into(),
                rack: None,
            }],
            cluster_id: None,
            controller_id: NODE_ID,
            topics,
        }
    }

    fn topic<'a>(&self, name: &'a str) -> metadata::Topic<'a> {
        let legal = (self.check_topic)(name);
        let partition = metadata::Partition {
            error: ErrorCode::None,
            index: 0,
            leader_id: NODE_ID,
            leader_epoch: 0,
            replicas: vec![NODE_ID],
            in_sync_replicas: vec![NODE_ID],
            offline_replicas: Vec::new(),
        };
        metadata::Topic {
            error: if legal { ErrorCode::None } else { ErrorCode::InvalidTopic },
            name,
            id: metadata::NO_TOPIC_ID,
            is_internal: false,
            partitions: if legal { vec![partition] } else { Vec::new() },
        }
    }
}

/// Appends a Produce response to `out`.
///
/// # Errors
///
/// Fails if the response exceeds the protocol's size limits. Nothing has then been appended.
pub fn encode_produce_response<'a>(
    reply_to: ReplyTo,
    topics: impl Iterator<Item = (&'a str, &'a [PartitionReply])>,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let topics = topics.map(|(name, partitions)| (name, partitions, None));
    encode_explained_produce_response(reply_to, topics, out)
}

/// Like [`encode_produce_response`], but each topic comes with an optional error message, which is
/// sent for each of its partitions that has failed.
pub(crate) fn encode_explained_produce_response<'a>(
    reply_to: ReplyTo,
    topics: impl Iterator<Item = (&'a str, &'a [PartitionReply], Option<&'a str>)>,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let topics = topics.map(|(name, partitions, message)| produce::TopicOutcome {
        name,
        partitions: partitions.iter().map(|reply| partition_outcome(reply, message)).collect(),
    });
    let response =
        produce::Response { topics: topics.collect(), throttle_ms: 0, node_endpoints: Vec::new() };
    reply_to.encode(ApiKey::Produce, out, |version, writer| response.encode(version, writer))
}

/// Appends a Fetch response to `out`. `find` supplies the data of each partition.
///
/// # Errors
/// As [`encode_produce_response`].
pub(crate) fn encode_fetch_response(
    reply_to: ReplyTo,
    request: &fetch::Request<'_>,
    find: impl FnMut(&str, &PartitionWanted) -> PartitionFound,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let body = |version, writer: &mut Writer<'_>| request.encode_answer(version, writer, find);
    reply_to.encode(ApiKey::Fetch, out, body)
}

/// Appends a ListOffsets response to `out`. `find` supplies the offset for each partition and time.
///
/// # Errors
/// As [`encode_produce_response`].
pub(crate) fn encode_offsets_response(
    reply_to: ReplyTo,
    request: &list_offsets::Request<'_>,
    find: impl FnMut(&str, i32, i64) -> Result<i64, ErrorCode>,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let body = |version, writer: &mut Writer<'_>| request.encode_answer(version, writer, find);
    reply_to.encode(ApiKey::ListOffsets, out, body)
}

/// Appends an Ends response to `out`.
///
/// # Errors
/// As [`encode_produce_response`].
pub(crate) fn encode_ends_response(
    reply_to: ReplyTo,
    error: ErrorCode,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    reply_to.encode(ApiKey::Ends, out, |_version, writer| ends::encode_response(error, writer))
}

/// Appends an Evidence response to `out`.
///
/// # Errors
/// As [`encode_produce_response`].
pub(crate) fn encode_evidence_response(
    reply_to: ReplyTo,
    response: &evidence::Response,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    reply_to.encode(ApiKey::Evidence, out, |_version, writer| response.encode(writer))
}

fn partition_outcome<'a>(
    reply: &PartitionReply,
    error_message: Option<&'a str>,
) -> produce::PartitionOutcome<'a> {
    match reply.outcome {
        Ok(base_offset) => produce::PartitionOutcome {
            base_offset: i64::try_from(base_offset).unwrap_or(-1),
            log_start_offset: 0,
            ..produce::PartitionOutcome::failed(reply.index, ErrorCode::None)
        },
        Err(error) => produce::PartitionOutcome {
            error_message,
            ..produce::PartitionOutcome::failed(reply.index, error)
        },
    }
}

fn read(reply_to: ReplyTo, read: Read<'_>) -> Result<Handled<'_>, BrokerError> {
    match &read {
        Read::Fetch(it) => check_topics(it.topics.iter().map(|topic| topic.partitions.len()))?,
        Read::ListOffsets(it) => {
            check_topics(it.topics.iter().map(|topic| topic.partitions.len()))?
        }
        Read::Evidence(_) => {}
    }
    Ok(Handled::Read(reply_to, read))
}

fn append<'a>(
    header: &RequestHeader<'_>,
    request: produce::Request<'a>,
) -> Result<Append<'a>, BrokerError> {
    let partitions: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    check_entries(request.topics.len().max(partitions))?;
    Ok(Append {
        reply_to: ReplyTo::of(header),
        answered: request.acks != 0,
        acks_valid: (-1..=1).contains(&request.acks),
        topics: request.topics,
    })
}

fn init_producer_id(
    request: &init_producer_id::Request<'_>,
    producer_id: impl FnOnce() -> i64,
) -> init_producer_id::Response {
    let transactional = request.transactional_id.is_some();
    init_producer_id::Response {
        throttle_ms: 0,
        error: if transactional { NO_TRANSACTIONS } else { ErrorCode::None },
        producer_id: if transactional { -1 } else { producer_id() },
        producer_epoch: if transactional { -1 } else { 0 },
    }
}

const UNSUPPORTED_SASL_MECHANISM: ErrorCode = ErrorCode::Other(33);
const SASL_AUTHENTICATION_FAILED: ErrorCode = ErrorCode::Other(58);

fn verdict(is_authenticated: bool) -> sasl_authenticate::Response<'static> {
    let error = if is_authenticated { ErrorCode::None } else { SASL_AUTHENTICATION_FAILED };
    let error_message = (!is_authenticated).then_some("wrong user or password");
    sasl_authenticate::Response { error, error_message, message: b"", session_lifetime_ms: 0 }
}

/// The error code with which the receiver refuses transactions:
/// TRANSACTIONAL_ID_AUTHORIZATION_FAILED. Clients treat it as fatal instead of retrying.
const NO_TRANSACTIONS: ErrorCode = ErrorCode::Other(53);

/// Fails if a request's topics and partitions together number more than `ENTRIES_MAX`. `partitions`
/// yields the partition count of each topic.
fn check_topics(partitions: impl Iterator<Item = usize>) -> Result<(), BrokerError> {
    check_entries(partitions.map(|partitions| partitions + 1).sum())
}

fn check_entries(count: usize) -> Result<(), BrokerError> {
    if count > ENTRIES_MAX { Err(BrokerError::TooManyEntries(count)) } else { Ok(()) }
}

#[cfg(test)]
mod tests;
