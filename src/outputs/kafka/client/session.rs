//! The state machine of a producer's connection: correlation IDs, deadlines, throttling and the
//! order of requests.
//!
//! Sequence numbers and retries are the sender's job. Responses must arrive in request order, any
//! error ends the session, and no request starts while the broker is throttling.

use std::collections::VecDeque;
use std::time::Duration;

use zeroize::Zeroize;

use crate::batch::HEADER_BYTES;
use crate::common::ids::Moment;
use crate::outputs::kafka::client::error::CommandError;
use crate::outputs::kafka::client::error::SessionError;
use crate::outputs::kafka::client::event::Event;
use crate::outputs::kafka::client::event::Outcome;
use crate::outputs::kafka::client::event::Produced;
use crate::outputs::kafka::client::session::batches::Batches;
use crate::outputs::kafka::client::versions;
use crate::outputs::kafka::client::versions::Versions;
use crate::outputs::kafka::wire::ApiKey;
use crate::outputs::kafka::wire::EncodeError;
use crate::outputs::kafka::wire::RequestHeader;
use crate::outputs::kafka::wire::Writer;
use crate::outputs::kafka::wire::api_versions;
use crate::outputs::kafka::wire::frame::FrameBuffer;
use crate::outputs::kafka::wire::init_producer_id;
use crate::outputs::kafka::wire::metadata;
use crate::outputs::transmit::Transmit;

mod answers;
mod batches;
mod sasl;
#[cfg(test)]
mod tests;

pub(crate) use sasl::Authentication;

/// Which acknowledgement a batch waits for.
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
    /// How long a response may take; also how long the broker may wait for replicas.
    pub request_timeout: Duration,
    /// The size limit of a response.
    pub frame_bytes_max: u32,
    /// A Produce request takes no further batch once it has this many bytes.
    pub request_bytes_max: usize,
    /// Produce requests that may be in flight however small they are; see [`Session::has_room`].
    pub small_requests_max: usize,
    /// Whether to send ApiVersions as version 0. Some services disconnect at an unknown version
    /// instead of returning an error.
    pub uses_api_versions_v0: bool,
    /// `None` without SASL.
    pub authentication: Option<Authentication>,
}

/// A batch to send.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProduceRequest<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// Identifies this attempt among those in flight.
    pub token: u64,
    /// The batch's header, including its producer fields.
    pub header: [u8; HEADER_BYTES],
    /// The length of its body, which the driver supplies by `token`.
    pub body_bytes: u32,
}

/// A safety limit on unanswered requests, far above what the sender's windows allow.
const REQUESTS_MAX: usize = 1024;

/// Keeps a request well within the protocol's 31-bit frame size.
const BATCH_BYTES_MAX: usize = 1 << 30;

/// The longest throttle that is honoured.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// The limit on request buffers that are kept for reuse.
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
/// connection. The batches in flight are then in doubt.
#[derive(Debug)]
pub(crate) struct Session {
    options: SessionOptions,
    phase: Phase,
    frames: FrameBuffer,
    next_correlation_id: i32,
    /// Requests that await a response, in order of correlation ID and deadline.
    unanswered: VecDeque<Request>,
    /// Produce requests with acks=0 that are not completely written, in the same order.
    unwritten: VecDeque<Request>,
    /// The transmits that the driver has not polled yet, with their correlation IDs.
    outbox: VecDeque<(i32, Transmit)>,
    /// The Produce request that still takes batches, and when it got its first one.
    open: Option<(Moment, Batches)>,
    /// Correlation id of the last transmit.
    transmitted: Option<i32>,
    events: VecDeque<Event>,
    muted_until: Option<Moment>,
    /// Added to the timeout of new requests.
    pub(crate) extra_timeout: Duration,
    /// When to emit [`Event::Expiring`].
    expires_at: Option<Moment>,
    spare_heads: Vec<Vec<u8>>,
}

#[derive(Debug)]
enum Phase {
    Negotiating,
    Authenticating(Box<sasl::Pending>),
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
            options,
            phase: Phase::Negotiating,
            next_correlation_id: 0,
            unanswered: VecDeque::new(),
            unwritten: VecDeque::new(),
            outbox: VecDeque::new(),
            open: None,
            transmitted: None,
            events: VecDeque::new(),
            muted_until: None,
            extra_timeout: Duration::ZERO,
            expires_at: None,
            spare_heads: Vec::new(),
        };
        let version = if session.options.uses_api_versions_v0 { 0 } else { versions::API_VERSIONS };
        session.request_versions(now, version)?;
        Ok(session)
    }

    /// Processes received bytes, which need not be whole frames.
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

    /// Ends an expired throttle, and fails if a response is overdue.
    pub(crate) fn handle_timeout(&mut self, now: Moment) -> Result<(), SessionError> {
        self.check_alive()?;
        self.unmute(now);
        let oldest = [self.unanswered.front(), self.unwritten.front()];
        let overdue = oldest.into_iter().flatten().find(|request| request.deadline <= now);
        if let Some(api) = overdue.map(|request| request.kind.api()) {
            let timeout = self.options.request_timeout;
            return Err(self.end(SessionError::RequestTimedOut { api, timeout }));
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

    /// Whether a batch of `bytes` fits in the open request, or another request may be started.
    ///
    /// Beyond `small_requests_max`, requests must be half full on average. So the bytes in flight
    /// are not limited here.
    pub(crate) fn has_room(&self, topic: &str, partition: i32, bytes: usize) -> bool {
        let SessionOptions { request_bytes_max, small_requests_max, .. } = self.options;
        let queued = self.unanswered.len() + self.unwritten.len();
        if queued + 1 < small_requests_max || self.fits(topic, partition, bytes) {
            return true;
        }
        let (count, bytes) = self
            .produce_requests()
            .fold((0, 0), |(count, bytes), it| (count + 1, bytes + it.bytes()));
        count < (small_requests_max + 2 * bytes / request_bytes_max).min(REQUESTS_MAX / 2)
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

    /// Adds a batch to the open Produce request, or starts the next request with it.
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
        i16::try_from(batch.topic.len())
            .map_err(|_| EncodeError::FieldTooLong(batch.topic.len()))?;
        if bytes > BATCH_BYTES_MAX {
            return Err(EncodeError::FrameTooLong(bytes as u64).into());
        }
        self.open.get_or_insert_with(|| (now, Batches::default())).1.push(&batch);
        Ok(())
    }

    /// Encodes the open Produce request into the outbox.
    pub(crate) fn close_request(&mut self) {
        let Some(Versions { produce: version, .. }) = self.versions() else { return };
        let Some((since, batches)) = self.open.take() else { return };
        let transmits = batches.encode(&self.options, version, self.next_correlation_id);
        let transmits = transmits.expect("`new` and `produce` have checked every length");
        self.enqueue(since, version, Kind::Produce(batches), transmits);
    }

    /// Returns the next bytes to write, or `None` if there are none or the broker is throttling.
    /// The driver may return a written `head` with [`Session::recycle`].
    pub(crate) fn poll_transmit(&mut self) -> Option<Transmit> {
        self.check_alive().ok()?;
        self.close_request();
        // A throttle does not interrupt a request.
        let may_go =
            |(id, _): &mut (i32, _)| self.muted_until.is_none() || self.transmitted == Some(*id);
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
        // Even with nothing queued, the driver may be waiting for the throttle to end.
        let silence_ends = self.muted_until;
        let due = |requests: &VecDeque<Request>| requests.front().map(|request| request.deadline);
        let due = [due(&self.unanswered), due(&self.unwritten)];
        due.into_iter().chain([silence_ends, self.expires_at]).flatten().min()
    }

    /// Takes a buffer back for reuse, and wipes it because it may have held a secret.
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

    /// Whether it is waiting for the ApiVersions response.
    pub(crate) fn is_negotiating(&self) -> bool {
        matches!(self.phase, Phase::Negotiating)
    }

    /// Returns when the broker's throttle (KIP-219) ends, if there is one.
    pub(crate) fn muted_until(&self) -> Option<Moment> {
        self.muted_until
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

    /// Ends the session. Queued requests are never transmitted.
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

    /// Returns the negotiated versions, or why the session cannot take a command.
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

    /// Queues an encoded request. During a throttle, its timeout starts when the throttle ends.
    fn enqueue(&mut self, now: Moment, version: i16, kind: Kind, transmits: Vec<Transmit>) {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1);
        let start = self.muted_until.map_or(now, |until| until.max(now));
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

impl Kind {
    fn api(&self) -> ApiKey {
        match self {
            Kind::ApiVersions => ApiKey::ApiVersions,
            Kind::Heartbeat | Kind::Metadata => ApiKey::Metadata,
            Kind::Produce { .. } => ApiKey::Produce,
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
