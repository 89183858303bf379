//! The state machine of a producer's connection: correlation IDs, deadlines, throttling and the
//! order of requests.
//!
//! Sequence numbers and retries are the sender's job. Responses must arrive in request order,
//! except from a relay that has sent a [`notice`]. Any error ends the session, and no request
//! starts while the broker is throttling.

use std::collections::VecDeque;
use std::time::Duration;

use zeroize::Zeroize;

use crate::batch::HEADER_BYTES;
use crate::outputs::kafka::client::error::{CommandError, SessionError};
use crate::outputs::kafka::client::event::{Answer, ClusterView, Event, Outcome, Produced};
use crate::outputs::kafka::client::session::batches::Batches;
use crate::outputs::kafka::client::versions;
use crate::outputs::kafka::client::versions::Versions;
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::api_versions::ApiRange;
use crate::outputs::kafka::wire::frame::FrameBuffer;
use crate::outputs::kafka::wire::{
    ApiKey, EncodeError, Reader, RequestHeader, WireError, Writer, api_versions, ends, header,
    init_producer_id, metadata, notice, produce, sasl_authenticate, sasl_handshake,
};
use crate::outputs::sasl::{Exchange, Step};
use crate::outputs::transmit::Transmit;
use crate::primitives::ids::Moment;

mod batches;
mod sasl;
#[cfg(test)]
mod tests;

pub(crate) use sasl::Authentication;
use sasl::{Pending, Wait, printable};

/// Which acknowledgement a batch waits for.
///
/// ```
/// # use logdrive::{Client, config::Acks};
/// let builder = Client::builder().acks(Acks::Leader);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Acks {
    /// All in-sync replicas have the batch.
    All,
    /// The partition's leader has the batch.
    Leader,
    /// The broker sends no response.
    None,
}

/// The settings of a session.
#[derive(Clone, Debug)]
pub(crate) struct SessionOptions {
    /// Identifies the client in the broker's logs and quotas; at most 32,767 bytes.
    pub client_id: String,
    pub acks: Acks,
    /// How long the client waits for a response. It is also sent in Produce requests, as the time
    /// that the broker may wait for its replicas.
    pub request_timeout: Duration,
    /// The size limit of a response.
    pub frame_bytes_max: u32,
    /// The size limit of a Produce request in bytes. A single batch may exceed it.
    pub request_bytes_max: usize,
    /// The base limit on the number of Produce requests in flight. [`Session::has_room`] raises the
    /// limit as the total size of the requests in flight grows.
    pub small_requests_max: usize,
    /// Whether to send ApiVersions as version 0. Some services disconnect at an unknown version
    /// instead of returning an error.
    pub uses_api_versions_v0: bool,
    /// Whether to ask for a relay's [`notice`]s.
    pub accepts_notices: bool,
    /// The SASL parameters, or `None` if the connection does not authenticate.
    pub authentication: Option<Authentication>,
}

/// A batch to send.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProduceRequest<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// Identifies this attempt to send the batch among all attempts in flight.
    pub token: u64,
    /// The Kafka record batch header, including the producer ID, epoch and base sequence number.
    pub header: [u8; HEADER_BYTES],
    /// The length of the batch's body in bytes. The caller looks up the body by `token` when it
    /// writes the request.
    pub body_bytes: u32,
}

/// The range of SaslHandshake versions that the client supports. It excludes version 0, with which
/// the SASL messages that follow have no Kafka header.
const SASL_HANDSHAKE: (i16, i16) = (1, 1);
/// The lowest and highest SaslAuthenticate version that the client supports. With version 0, the
/// broker cannot say when the authentication expires.
const SASL_AUTHENTICATE: (i16, i16) = (0, 2);
/// A safety limit on the unanswered requests of one connection. The sender's own limits on requests
/// in flight are normally reached long before it.
const REQUESTS_MAX: usize = 1024;

/// The size limit of a batch, which keeps a request well within the protocol's 31-bit size prefix.
const BATCH_BYTES_MAX: usize = 1 << 30;

/// How long a broker may wait for the replicas of a batch of ends. It serves no later request of
/// the connection meanwhile.
const ENDS_TIMEOUT_MS: i32 = 1_000;

/// The longest pause that the session makes when a broker asks it to throttle.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// The maximum number of request buffers that a session holds for reuse, to avoid allocations.
const SPARE_HEADS_MAX: usize = 8;

/// The protocol state of one connection to a broker.
///
/// Its methods fall into three groups:
///
/// * `handle_*` methods report received bytes, timers and completed writes.
/// * Commands queue requests: [`request_metadata`](Self::request_metadata),
///   [`request_producer_id`](Self::request_producer_id),
///   [`request_heartbeat`](Self::request_heartbeat) and [`produce`](Self::produce). They fail
///   before [`Event::Ready`].
/// * `poll_*` methods return bytes to write, events and the next timer.
///
/// After any event or command, drain `poll_transmit` and `poll_event`, then call `poll_timeout`.
/// Transmits must be written in the order in which they are polled, and `now` must never decrease.
/// If a `handle_*` method returns an error, the session has ended: drain its events and close the
/// connection. It is then unknown whether the broker has stored the batches in flight.
#[derive(Debug)]
pub(crate) struct Session {
    options: SessionOptions,
    phase: Phase,
    frames: FrameBuffer,
    next_correlation_id: i32,
    /// Whether the server has sent a notice, and so may respond out of order.
    has_notice: bool,
    /// Requests that await a response, in order of correlation ID and deadline.
    unanswered: VecDeque<Request>,
    /// Produce requests with acks=0 that are not yet completely written to the socket, oldest
    /// first. They get no response, so they are complete once they are written.
    unwritten: VecDeque<Request>,
    /// The outgoing bytes that `poll_transmit` has not returned yet, with the correlation IDs of
    /// their requests.
    outbox: VecDeque<(i32, Transmit)>,
    /// The Produce request that still accepts batches, and the time when its first batch was added.
    open: Option<(Moment, Batches)>,
    /// The correlation ID of the request whose bytes `poll_transmit` returned last.
    transmitted: Option<i32>,
    events: VecDeque<Event>,
    throttled_until: Option<Moment>,
    /// Extra time that is added to the timeout of new requests. The sender sets it when it retries
    /// a batch on a link that may be too slow for the normal timeout.
    pub(crate) extra_timeout: Duration,
    /// When to emit [`Event::Expiring`], shortly before the SASL session expires. `None` if it does
    /// not expire, or if the event has been emitted.
    expires_at: Option<Moment>,
    spare_heads: Vec<Vec<u8>>,
}

#[derive(Debug)]
enum Phase {
    Negotiating,
    Authenticating(Box<Pending>),
    Ready(Versions),
    Ended(SessionError),
}

#[derive(Debug)]
struct Request {
    correlation_id: i32,
    version: i16,
    deadline: Moment,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    ApiVersions,
    /// It has the caller's token.
    Ends(u64),
    /// A Produce request with ends, likewise.
    EndsBatch(u64),
    Heartbeat,
    Metadata,
    Produce(Batches),
    ProducerId,
    SaslAuthenticate,
    SaslHandshake,
}

impl Session {
    /// Creates the session of a new connection, and queues its ApiVersions request. Fails if the
    /// client ID is too long.
    pub(crate) fn new(options: SessionOptions, now: Moment) -> Result<Self, EncodeError> {
        let mut session = Self {
            frames: FrameBuffer::new(options.frame_bytes_max),
            next_correlation_id: if options.accepts_notices {
                notice::FIRST_CORRELATION_ID
            } else {
                0
            },
            has_notice: false,
            options,
            phase: Phase::Negotiating,
            unanswered: VecDeque::new(),
            unwritten: VecDeque::new(),
            outbox: VecDeque::new(),
            open: None,
            transmitted: None,
            events: VecDeque::new(),
            throttled_until: None,
            extra_timeout: Duration::ZERO,
            expires_at: None,
            spare_heads: Vec::new(),
        };

        let version = if session.options.uses_api_versions_v0 { 0 } else { versions::API_VERSIONS };
        session.request_versions(now, version)?;
        Ok(session)
    }

    /// Processes received bytes, which need not be whole responses.
    pub(crate) fn handle_bytes(&mut self, now: Moment, bytes: &[u8]) -> Result<(), SessionError> {
        self.check_alive()?;
        self.unmute(now);
        self.close_request();

        let mut frames = std::mem::replace(&mut self.frames, FrameBuffer::new(0));
        frames.push(bytes);
        let outcome = self.handle_frames(now, &mut frames);
        self.frames = frames;
        outcome.map_err(|error| self.end(error))
    }

    /// Handles the timers that are due: ends an expired throttle, reports an expiring SASL session,
    /// continues a login, and fails if a response is overdue.
    pub(crate) fn handle_timeout(&mut self, now: Moment) -> Result<(), SessionError> {
        self.check_alive()?;
        self.unmute(now);

        let oldest = [self.unanswered.front(), self.unwritten.front()];
        let overdue = oldest.into_iter().flatten().find(|request| request.deadline <= now);
        if let Some(api) = overdue.map(|request| request.kind.api()) {
            let timeout = self.options.request_timeout;
            return Err(self.end(SessionError::RequestTimedOut { api, timeout }));
        }

        if self.exchange_poll_at().is_some() {
            self.poll_exchange(now).map_err(|error| self.end(error))?;
        }
        if self.expires_at.take_if(|at| *at <= now).is_some() {
            self.events.push_back(Event::Expiring);
        }
        Ok(())
    }

    /// Reports that the kernel has accepted the last byte of a batch. With acks=0 that is the
    /// batch's outcome; otherwise this does nothing.
    pub(crate) fn handle_written(&mut self, token: u64) {
        // A broker ignores a partial request, so only its last batch completes it.
        let is_last = |request: &mut Request| request.kind.tokens().next_back() == Some(token);
        let Some(request) = self.unwritten.pop_front_if(is_last) else { return };
        self.events.extend(request.kind.tokens().map(|token| {
            Event::Produced(Produced {
                token,
                outcome: Outcome::Unconfirmed,
                throttle: Duration::ZERO,
            })
        }));
    }

    /// Requests the brokers and `topics`, which may be empty. Brokers before Kafka 0.11 may create
    /// a topic regardless of `allow_auto_create`.
    pub(crate) fn request_metadata(
        &mut self,
        now: Moment,
        topics: &[&str],
        allow_auto_create: bool,
    ) -> Result<(), CommandError> {
        self.queue_metadata(now, topics, allow_auto_create, Kind::Metadata)
    }

    /// Sends a Metadata request without topics, to check that an idle connection is alive.
    pub(crate) fn request_heartbeat(&mut self, now: Moment) -> Result<(), CommandError> {
        self.queue_metadata(now, &[], false, Kind::Heartbeat)
    }

    /// Requests a producer ID.
    pub(crate) fn request_producer_id(&mut self, now: Moment) -> Result<(), CommandError> {
        let offered = self.accept_command(now)?.init_producer_id;
        let version = offered.ok_or(CommandError::NotOffered(ApiKey::InitProducerId))?;
        self.queue_request(now, version, Kind::ProducerId, |writer| {
            init_producer_id::Request::IDEMPOTENT.encode(version, writer);
        })?;
        Ok(())
    }

    /// Tells a receiver `ends`. The response carries `token`.
    pub(crate) fn tell_ends(
        &mut self,
        now: Moment,
        token: u64,
        ends: &[String],
    ) -> Result<(), CommandError> {
        let offered = self.accept_command(now)?.ends;
        let version = offered.ok_or(CommandError::NotOffered(ApiKey::Ends))?;
        let request = ends::Request { ends: ends.iter().map(String::as_str).collect() };
        self.queue_request(now, version, Kind::Ends(token), |writer| request.encode(writer))?;
        Ok(())
    }

    /// Sends a whole `batch` of ends in a Produce request of its own, which gets a response with
    /// `token` whatever the option `acks` says.
    pub(crate) fn produce_ends(
        &mut self,
        now: Moment,
        token: u64,
        topic: &str,
        partition: i32,
        batch: &[u8],
    ) -> Result<(), CommandError> {
        let version = self.accept_command(now)?.produce;
        self.close_request();

        let request = produce::RequestHead {
            correlation_id: self.next_correlation_id,
            client_id: &self.options.client_id,
            acks: Acks::All.number(),
            timeout_ms: ENDS_TIMEOUT_MS,
            batches: &[produce::BatchHead { topic, partition, batch_bytes: batch.len() as u32 }],
        };
        let mut head = Vec::new();
        request.encode(version, &mut head)?;
        head.extend_from_slice(batch);
        head.extend_from_slice(produce::request_tail(version));

        let transmit = Transmit { head, batch: None, tail: &[] };
        self.enqueue(now, version, Kind::EndsBatch(token), vec![transmit]);
        Ok(())
    }

    /// Whether the session can accept a batch of `bytes`, either in the Produce request that is
    /// being assembled or in a new one.
    ///
    /// The number of requests in flight is limited, so that small batches wait and are combined
    /// into larger requests. Large requests need not wait, so the limit rises with the bytes in
    /// flight. It starts at the `small_requests_max` option, and each half of a maximum-size
    /// request in flight allows one more request.
    pub(crate) fn has_room(&self, topic: &str, partition: i32, bytes: usize) -> bool {
        let SessionOptions { request_bytes_max, small_requests_max, .. } = self.options;
        let queued = self.unanswered.len() + self.unwritten.len();
        if queued + 1 < small_requests_max || self.fits(topic, partition, bytes) {
            return true;
        }

        let mut requests = 0;
        let mut bytes_in_flight = 0;
        for request in self.produce_requests() {
            requests += 1;
            bytes_in_flight += request.bytes();
        }
        let requests_max = small_requests_max + 2 * bytes_in_flight / request_bytes_max;
        requests < requests_max.min(REQUESTS_MAX / 2)
    }

    fn fits(&self, topic: &str, partition: i32, bytes: usize) -> bool {
        let bytes_max = self.options.request_bytes_max;
        self.open.as_ref().is_some_and(|(_, open)| open.fits(topic, partition, bytes, bytes_max))
    }

    fn produce_requests(&self) -> impl Iterator<Item = &Batches> {
        let queued = self.unanswered.iter().chain(&self.unwritten);
        let open = self.open.iter().map(|(_, batches)| batches);
        queued.filter_map(|request| request.kind.batches()).chain(open)
    }

    /// Adds a batch to the Produce request that is being assembled, or starts the next request with
    /// it.
    pub(crate) fn produce(
        &mut self,
        now: Moment,
        batch: ProduceRequest<'_>,
    ) -> Result<(), CommandError> {
        let bytes = HEADER_BYTES + batch.body_bytes as usize;
        if !self.fits(batch.topic, batch.partition, bytes) {
            self.close_request();
        }
        self.accept_command(now)?;

        // Checked now, so that one batch cannot fail a request that it shares.
        if i16::try_from(batch.topic.len()).is_err() {
            return Err(EncodeError::FieldTooLong(batch.topic.len()).into());
        }
        if bytes > BATCH_BYTES_MAX {
            return Err(EncodeError::FrameTooLong(bytes as u64).into());
        }

        let (_, batches) = self.open.get_or_insert_with(|| (now, Batches::default()));
        batches.push(&batch);
        Ok(())
    }

    /// Encodes and queues the Produce request that is being assembled, if there is one. Later
    /// batches go into a new request.
    pub(crate) fn close_request(&mut self) {
        let Some(Versions { produce: version, .. }) = self.versions() else { return };
        let Some((since, batches)) = self.open.take() else { return };
        let transmits = batches.encode(&self.options, version, self.next_correlation_id);
        let transmits = transmits.expect("`new` and `produce` have checked every length");
        self.enqueue(since, version, Kind::Produce(batches), transmits);
    }

    /// Returns the next bytes to write, or `None` if there are none or the broker is throttling.
    /// After writing them, the caller may pass the `Transmit::head` buffer to [`Session::recycle`]
    /// for reuse.
    pub(crate) fn poll_transmit(&mut self) -> Option<Transmit> {
        self.check_alive().ok()?;
        self.close_request();

        // A throttle does not interrupt a request.
        let may_go = |(id, _): &mut (i32, _)| {
            self.throttled_until.is_none() || self.transmitted == Some(*id)
        };
        let (id, transmit) = self.outbox.pop_front_if(may_go)?;
        self.transmitted = Some(id);
        Some(transmit)
    }

    /// Returns the oldest pending event.
    pub(crate) fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Returns when to call [`Session::handle_timeout`], if at all.
    pub(crate) fn poll_timeout(&self) -> Option<Moment> {
        self.check_alive().ok()?;
        // Even with nothing queued, the caller may be waiting for the throttle to end.
        let silence_ends = self.throttled_until;
        let due = |requests: &VecDeque<Request>| requests.front().map(|request| request.deadline);
        let due = [due(&self.unanswered), due(&self.unwritten)];
        due.into_iter()
            .chain([silence_ends, self.expires_at, self.exchange_poll_at()])
            .flatten()
            .min()
    }

    /// Takes back the `head` buffer of a `Transmit` that has been written, for reuse in a later
    /// request. The buffer is wiped, because it may have held a secret.
    pub(crate) fn recycle(&mut self, mut head: Vec<u8>) {
        head.zeroize();
        if self.spare_heads.len() < SPARE_HEADS_MAX {
            self.spare_heads.push(head);
        }
    }

    /// Returns the negotiated versions, or `None` before [`Event::Ready`] and after an error.
    pub(crate) fn versions(&self) -> Option<Versions> {
        match &self.phase {
            Phase::Ready(versions) => Some(*versions),
            Phase::Negotiating | Phase::Authenticating(_) | Phase::Ended(_) => None,
        }
    }

    /// Returns how many requests of `api` await their responses.
    pub(crate) fn unanswered_requests(&self, api: ApiKey) -> usize {
        self.unanswered.iter().filter(|request| request.kind.api() == api).count()
    }

    /// Whether the session is waiting for the ApiVersions response.
    pub(crate) fn is_negotiating(&self) -> bool {
        matches!(self.phase, Phase::Negotiating)
    }

    /// Returns when the broker's throttle (KIP-219) ends, if there is one.
    pub(crate) fn throttled_until(&self) -> Option<Moment> {
        self.throttled_until
    }

    /// How many batches are in flight.
    #[cfg(test)]
    fn in_flight(&self) -> usize {
        self.produce_requests().flat_map(Batches::tokens).count()
    }

    fn check_alive(&self) -> Result<(), SessionError> {
        match &self.phase {
            Phase::Ended(error) => Err(error.clone()),
            Phase::Negotiating | Phase::Authenticating(_) | Phase::Ready(_) => Ok(()),
        }
    }

    /// Ends the session because of `error`, and returns the same error for the caller to propagate.
    /// Queued requests are never transmitted.
    fn end(&mut self, error: SessionError) -> SessionError {
        self.close_request();
        self.phase = Phase::Ended(error.clone());
        error
    }
}

/// Encoding and queueing requests.
impl Session {
    fn request_versions(&mut self, now: Moment, version: i16) -> Result<(), EncodeError> {
        let request = api_versions::Request {
            software_name: env!("CARGO_PKG_NAME"),
            software_version: env!("CARGO_PKG_VERSION"),
        };
        self.queue_request(now, version, Kind::ApiVersions, |writer| {
            request.encode(version, writer)
        })
    }

    fn queue_metadata(
        &mut self,
        now: Moment,
        topics: &[&str],
        allow_auto_topic_creation: bool,
        kind: Kind,
    ) -> Result<(), CommandError> {
        let version = self.accept_command(now)?.metadata;
        let request =
            metadata::Request { topics: Some(topics.to_vec()), allow_auto_topic_creation };
        self.queue_request(now, version, kind, |writer| request.encode(version, writer))?;
        Ok(())
    }

    /// Checks that the session can queue another request now, and returns the API versions to use
    /// for it.
    fn accept_command(&mut self, now: Moment) -> Result<Versions, CommandError> {
        self.unmute(now);
        match &self.phase {
            Phase::Negotiating | Phase::Authenticating(_) => Err(CommandError::NotReady),
            Phase::Ended(_) => Err(CommandError::Ended),
            Phase::Ready(_) if self.unanswered.len() + self.unwritten.len() >= REQUESTS_MAX => {
                Err(CommandError::TooManyRequests(REQUESTS_MAX))
            }
            Phase::Ready(versions) => Ok(*versions),
        }
    }

    /// Encodes a request that carries no batch.
    fn queue_request(
        &mut self,
        now: Moment,
        version: i16,
        kind: Kind,
        body: impl FnOnce(&mut Writer<'_>),
    ) -> Result<(), EncodeError> {
        self.close_request();

        let mut head = self.spare_heads.pop().unwrap_or_default();
        let mut writer = Writer::frame(&mut head);
        RequestHeader {
            api_key: kind.api().number(),
            api_version: version,
            correlation_id: self.next_correlation_id,
            client_id: Some(&self.options.client_id),
        }
        .encode(&mut writer);
        body(&mut writer);
        writer.finish(0)?;

        self.enqueue(now, version, kind, vec![Transmit { head, batch: None, tail: &[] }]);
        Ok(())
    }

    /// Assigns the next correlation ID to an encoded request, and queues it for writing. If the
    /// broker is throttling the connection, the request's timeout starts only when that ends.
    fn enqueue(&mut self, now: Moment, version: i16, kind: Kind, transmits: Vec<Transmit>) {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1);
        let start = self.throttled_until.map_or(now, |until| until.max(now));
        let deadline = start.after(self.options.request_timeout + self.extra_timeout);

        let unconfirmed = kind.batches().is_some() && self.options.acks == Acks::None;
        let request = Request { correlation_id, version, deadline, kind };
        if unconfirmed {
            self.unwritten.push_back(request);
        } else {
            self.unanswered.push_back(request);
        }
        self.outbox.extend(transmits.into_iter().map(|transmit| (correlation_id, transmit)));
    }
}

/// Handling responses.
impl Session {
    fn handle_frames(&mut self, now: Moment, frames: &mut FrameBuffer) -> Result<(), SessionError> {
        while let Some(frame) = frames.next_frame()? {
            if frame.is_empty() && self.options.accepts_notices && self.versions().is_some() {
                self.has_notice = true;
                self.postpone_deadlines(now);
                self.events.push_back(Event::Held);
                continue;
            }

            let mut reader = Reader::new(frame);
            let request = self.match_request(&mut reader)?;
            if let Err(error) = self.handle_answer(now, &request, &mut reader) {
                // The response is unusable, so the request stays unanswered and the outcome of its
                // batches is unknown.
                self.unanswered.push_front(request);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Reads a response's correlation ID, and removes and returns the matching request. That must
    /// be fully sent, and the oldest unanswered request unless the server has sent a notice.
    fn match_request(&mut self, reader: &mut Reader<'_>) -> Result<Request, SessionError> {
        let received =
            header::decode_correlation_id(reader).map_err(|_| SessionError::NoCorrelationId)?;

        let is_sent = self.outbox.iter().all(|(id, _)| *id != received);
        let position = self.unanswered.iter().position(|it| it.correlation_id == received);
        let position = position.filter(|position| is_sent && (*position == 0 || self.has_notice));
        let due = position.and_then(|position| self.unanswered.remove(position));
        due.ok_or_else(|| SessionError::UnexpectedResponse {
            received,
            expected: self.unanswered.front().map(|request| request.correlation_id),
        })
    }

    fn handle_answer(
        &mut self,
        now: Moment,
        request: &Request,
        reader: &mut Reader<'_>,
    ) -> Result<(), SessionError> {
        let api = request.kind.api();
        let version = request.version;
        let malformed = malformed(api);
        header::skip_response_tags(reader, api, version).map_err(malformed)?;

        match &request.kind {
            Kind::ApiVersions => {
                let response =
                    api_versions::Response::decode(version, reader).map_err(malformed)?;
                self.mute(now, api, version, response.throttle_ms);
                self.negotiate(now, version, &response)
            }
            &Kind::Ends(token) => {
                let error = ends::decode_response(reader).map_err(malformed)?;
                let is_stored = error == ErrorCode::None;
                self.events.push_back(Event::EndsAnswered { token, is_stored });
                Ok(())
            }
            &Kind::EndsBatch(token) => self.handle_ends_produced(now, token, version, reader),
            Kind::Heartbeat => {
                let response = metadata::Response::decode(version, reader).map_err(malformed)?;
                self.mute(now, api, version, response.throttle_ms);
                self.events.push_back(Event::HeartbeatAnswered);
                Ok(())
            }
            Kind::Metadata => {
                let response = metadata::Response::decode(version, reader).map_err(malformed)?;
                self.mute(now, api, version, response.throttle_ms);
                if response.error != ErrorCode::None {
                    return Err(SessionError::MetadataRefused(response.error));
                }
                self.events.push_back(Event::Metadata(ClusterView::from_wire(&response)?));
                Ok(())
            }
            Kind::Produce(batches) => {
                let response = produce::Response::decode(version, reader).map_err(malformed)?;
                let mut throttle = self.mute(now, api, version, response.throttle_ms);
                for (token, outcome) in batches.answers(&response)? {
                    // The throttle time is reported once per response.
                    let throttle = std::mem::take(&mut throttle);
                    self.events.push_back(Event::Produced(Produced { token, outcome, throttle }));
                }
                Ok(())
            }
            Kind::ProducerId => {
                let response =
                    init_producer_id::Response::decode(version, reader).map_err(malformed)?;
                self.mute(now, api, version, response.throttle_ms);
                self.events.push_back(producer_id_event(&response)?);
                Ok(())
            }
            Kind::SaslHandshake => {
                let response = sasl_handshake::Response::decode(reader).map_err(malformed)?;
                self.handle_sasl_handshake(now, &response)
            }
            Kind::SaslAuthenticate => {
                let response =
                    sasl_authenticate::Response::decode(version, reader).map_err(malformed)?;
                self.handle_sasl_step(now, &response)
            }
        }
    }

    fn handle_ends_produced(
        &mut self,
        now: Moment,
        token: u64,
        version: i16,
        reader: &mut Reader<'_>,
    ) -> Result<(), SessionError> {
        let api = ApiKey::Produce;
        let response = produce::Response::decode(version, reader).map_err(malformed(api))?;
        self.mute(now, api, version, response.throttle_ms);

        if let Some(outcome) = response.topics.first().and_then(|topic| topic.partitions.first()) {
            let answer = Answer::from_wire(outcome, &response.node_endpoints)?;
            self.events.push_back(Event::EndsProduced { token, answer });
        }
        Ok(())
    }

    fn negotiate(
        &mut self,
        now: Moment,
        version: i16,
        response: &api_versions::Response,
    ) -> Result<(), SessionError> {
        match response.error {
            ErrorCode::None => {
                let versions = Versions::negotiate(&response.apis)?;
                self.authenticate(now, versions, &response.apis)?;
            }
            ErrorCode::UnsupportedVersion if version > 0 => {
                self.request_versions(now, 0)
                    .expect("the same request was expressible in a longer version");
            }
            refused => return Err(SessionError::Refused(refused)),
        }
        Ok(())
    }

    /// Handles the throttle time in a response, and returns it as a duration. If this API version
    /// leaves throttling to the client, pauses sending for that time (at most `THROTTLE_MAX`), and
    /// postpones the deadlines of the pending requests until a full timeout after the pause.
    fn mute(&mut self, now: Moment, api: ApiKey, version: i16, throttle_ms: i32) -> Duration {
        let throttle = Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0));
        if throttle.is_zero() || !versions::client_throttles(api, version) {
            return throttle;
        }

        let until = now.after(throttle.min(THROTTLE_MAX));
        let until = self.throttled_until.map_or(until, |earlier| earlier.max(until));
        self.throttled_until = Some(until);
        self.postpone_deadlines(until);
        throttle
    }

    /// Gives each pending request at least a full timeout from `start`.
    fn postpone_deadlines(&mut self, start: Moment) {
        let deadline = start.after(self.options.request_timeout);
        for request in self.unanswered.iter_mut().chain(&mut self.unwritten) {
            request.deadline = request.deadline.max(deadline);
        }
    }

    fn unmute(&mut self, now: Moment) {
        self.throttled_until = self.throttled_until.filter(|until| *until > now);
    }
}

fn producer_id_event(response: &init_producer_id::Response) -> Result<Event, SessionError> {
    let &init_producer_id::Response { error, producer_id, producer_epoch, .. } = response;
    if error != ErrorCode::None {
        return Ok(Event::ProducerIdFailed(error));
    }
    if producer_id < 0 || producer_epoch < 0 {
        let reason = "a negative producer id or epoch";
        return Err(SessionError::InvalidResponse { api: ApiKey::InitProducerId, reason });
    }
    Ok(Event::ProducerId { producer_id, producer_epoch })
}

fn malformed(api: ApiKey) -> impl Fn(WireError) -> SessionError + Copy {
    move |source| SessionError::Malformed { api, source }
}

/// The methods that authenticate the connection with SASL before the session becomes ready.
impl Session {
    /// Starts the SASL handshake, or makes the session ready if there are no credentials.
    fn authenticate(
        &mut self,
        now: Moment,
        versions: Versions,
        offered: &[ApiRange],
    ) -> Result<(), SessionError> {
        let Some(authentication) = &self.options.authentication else {
            self.phase = Phase::Ready(versions);
            self.events.push_back(Event::Ready);
            return Ok(());
        };

        let common =
            |api, ours| versions::highest_common(offered, api, ours).ok_or(SessionError::NoSasl);
        let handshake = common(ApiKey::SaslHandshake, SASL_HANDSHAKE)?;
        let authenticate = common(ApiKey::SaslAuthenticate, SASL_AUTHENTICATE)?;

        let Authentication { credentials, host, nonce, .. } = authentication;
        let mechanism = credentials.mechanism();
        let exchange = Exchange::start(credentials, nonce, host)?;
        let pending = Pending { versions, authenticate, exchange, wait: None };
        self.phase = Phase::Authenticating(Box::new(pending));

        let request = sasl_handshake::Request { mechanism };
        self.queue_request(now, handshake, Kind::SaslHandshake, |writer| request.encode(writer))?;
        Ok(())
    }

    /// Handles the SaslHandshake response.
    fn handle_sasl_handshake(
        &mut self,
        now: Moment,
        response: &sasl_handshake::Response<'_>,
    ) -> Result<(), SessionError> {
        if response.error != ErrorCode::None {
            return Err(SessionError::MechanismRefused {
                offered: printable(&response.mechanisms.join(", ")),
            });
        }
        self.poll_exchange(now)
    }

    /// Sends the exchange's next message if that is ready, and otherwise sets a timer.
    fn poll_exchange(&mut self, now: Moment) -> Result<(), SessionError> {
        let Phase::Authenticating(pending) = &mut self.phase else { return Ok(()) };
        let Some(message) = pending.exchange.poll()? else {
            pending.wait = Some(Wait::after(pending.wait, now));
            return Ok(());
        };

        pending.wait = None;
        self.send_sasl(now, &message)
    }

    /// Returns when the exchange is polled next, if it owes the broker a message.
    pub(crate) fn exchange_poll_at(&self) -> Option<Moment> {
        let Phase::Authenticating(pending) = &self.phase else { return None };
        pending.wait.map(|wait| wait.poll_at)
    }

    /// Handles a SaslAuthenticate response.
    fn handle_sasl_step(
        &mut self,
        now: Moment,
        response: &sasl_authenticate::Response<'_>,
    ) -> Result<(), SessionError> {
        if response.error != ErrorCode::None {
            let reason = response.error_message.unwrap_or("no reason given");
            return Err(SessionError::AuthenticationFailed { reason: printable(reason) });
        }

        let Phase::Authenticating(pending) = &mut self.phase else { return Ok(()) };
        match pending.exchange.answer(response.message)? {
            Step::Send(message) => self.send_sasl(now, &message),
            Step::Wait => self.poll_exchange(now),
            Step::Done => {
                self.phase = Phase::Ready(pending.versions);
                self.events.push_back(Event::Ready);
                let lifetime = u64::try_from(response.session_lifetime_ms).unwrap_or(0);
                if let Some(authentication) = &self.options.authentication
                    && lifetime > 0
                {
                    let percent = u64::from(authentication.renew_percent.min(100));
                    let renew = Duration::from_millis(lifetime / 100 * percent);
                    self.expires_at = Some(now.after(renew));
                }
                Ok(())
            }
        }
    }

    fn send_sasl(&mut self, now: Moment, message: &[u8]) -> Result<(), SessionError> {
        let Phase::Authenticating(pending) = &self.phase else { return Ok(()) };
        let version = pending.authenticate;
        let request = sasl_authenticate::Request { message };
        self.queue_request(now, version, Kind::SaslAuthenticate, |writer| {
            request.encode(version, writer)
        })?;
        Ok(())
    }
}

impl Kind {
    fn api(&self) -> ApiKey {
        match self {
            Kind::ApiVersions => ApiKey::ApiVersions,
            Kind::Ends(_) => ApiKey::Ends,
            Kind::Heartbeat | Kind::Metadata => ApiKey::Metadata,
            Kind::Produce { .. } | Kind::EndsBatch(_) => ApiKey::Produce,
            Kind::ProducerId => ApiKey::InitProducerId,
            Kind::SaslAuthenticate => ApiKey::SaslAuthenticate,
            Kind::SaslHandshake => ApiKey::SaslHandshake,
        }
    }

    fn tokens(&self) -> impl DoubleEndedIterator<Item = u64> {
        self.batches().into_iter().flat_map(Batches::tokens)
    }

    fn batches(&self) -> Option<&Batches> {
        match self {
            Kind::Produce(batches) => Some(batches),
            Kind::ApiVersions
            | Kind::Ends(_)
            | Kind::EndsBatch(_)
            | Kind::Heartbeat
            | Kind::Metadata
            | Kind::ProducerId
            | Kind::SaslAuthenticate
            | Kind::SaslHandshake => None,
        }
    }
}

impl Acks {
    fn number(self) -> i16 {
        match self {
            Acks::All => -1,
            Acks::Leader => 1,
            Acks::None => 0,
        }
    }
}
