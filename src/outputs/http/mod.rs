//! The HTTP/1.1 client: one POST carries all batches that are ready, and each gets its own outcome.
//!
//! The [`Service`] encodes records and classifies responses. Requests are not pipelined,
//! because a client cannot tell which of them a proxy has forwarded.

pub(crate) mod body;
mod flattening;
pub(crate) mod gzip;
pub(crate) mod head;
mod part;
pub(crate) mod percent;
pub(crate) mod response;
pub(crate) mod status;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use zeroize::Zeroizing;

use crate::batch::Header;
use crate::outputs::api::HttpApi;
use crate::outputs::http::head::Head;
pub(crate) use crate::outputs::http::part::Part;
use crate::outputs::http::response::RESPONSE_BYTES_MAX;
pub(crate) use crate::outputs::http::response::Response;
pub(crate) use crate::outputs::http::status::Reply;
use crate::outputs::session::{
    Answer, BatchInfo, Broken, Connect, ConnectionInfo, Event, Fault, Flattening, Options,
    Outgoing, Portion, PostedEnds, Rejected, Room, Session, Source,
};
use crate::outputs::transmit::{Included, Job, Transmit, TransmitBatch};
use crate::primitives::ids::Moment;
use crate::record::json::Style;

/// A request whose batches take at most this many bytes in the spool is encoded on the calling
/// thread, which avoids the latency of a handover. A larger request is encoded by a `Job`.
const INLINE_BYTES_MAX: usize = 16 << 10;

/// The time that a new connection must stay open before the server may close it as idle. If the
/// server closes it earlier, without ever having responded, that counts as a connection failure.
const IDLE_MIN: Duration = Duration::from_secs(1);

/// What decides how the records of a batch are encoded.
#[derive(Clone, Copy)]
pub(crate) struct Form<'a> {
    pub(crate) topic: &'a str,
    pub(crate) style: Style,
    pub(crate) flattening: Flattening,
    pub(crate) source: Source,
}

/// The parts of an HTTP output that depend on the server's API.
pub(crate) trait Service: Send + Sync {
    fn api(&self) -> &'static HttpApi;

    /// Returns the default request target for a topic's records.
    fn path(&self, topic: &str) -> String {
        self.api().path(topic)
    }

    /// Encodes the records that `part` yields. The body of a request is the concatenation of its
    /// encoded parts.
    fn encode(&self, form: Form<'_>, part: &mut Part<'_>) -> Vec<u8>;

    /// Returns one answer for each batch of the request.
    fn classify(&self, reply: &Reply<'_>) -> Vec<Answer> {
        reply.by_status()
    }
}

/// Returns the factory that creates an HTTP session for each connection of a client.
pub(crate) fn connect(options: &Options, service: impl Service + 'static) -> Connect {
    let service: Arc<dyn Service> = Arc::new(service);
    let http = options.http.clone();
    Box::new(move |info| {
        Ok(Box::new(HttpSession {
            head: Head::new(&http, service.api().token_kind, &info)?,
            next_head: None,
            service: service.clone(),
            request: None,
            is_closing: false,
            has_responded: false,
            received: Vec::new(),
            opened_at: info.now,
            events: VecDeque::from([Event::Ready]),
        }))
    })
}

/// The session of one HTTP connection.
struct HttpSession {
    service: Arc<dyn Service>,
    head: Head,
    /// Replaces `head` at the next request. Until then, a response may quote the old credentials.
    next_head: Option<Head>,
    request: Option<Request>,
    /// Whether the server has closed the connection or announced that it will.
    is_closing: bool,
    has_responded: bool,
    /// The response bytes received so far.
    received: Vec<u8>,
    opened_at: Moment,
    events: VecDeque<Event>,
}

/// The state of a connection's current request, from its first batch to its response.
#[derive(Default)]
struct Request {
    path: String,
    batches_max: usize,
    /// The total size of the compressed records of the request's batches, in bytes.
    bytes: usize,
    /// The request's batches that are waiting to be encoded into its body.
    pending: Vec<body::Batch>,
    /// Whether `poll_transmit` has returned the request line and headers. No batch can be added
    /// after that.
    has_started: bool,
    /// How many of the request's batches have had their compressed records supplied by the sender
    /// so far. The body is encoded once all of them have.
    loaded: usize,
    /// The batches that the sender has passed to `encode`, each with its compressed records. They
    /// are collected here until the last one arrives, and are then encoded together. The records
    /// are copied, because the spool may evict the originals meanwhile.
    stored: Vec<(body::Batch, Vec<u8>)>,
    job: Option<Job>,
    /// The batches in the encoded request body.
    encoded: Vec<EncodedBatch>,
    /// The deadline of a request with ends. The sender watches that of other requests.
    ends_deadline: Option<Moment>,
    /// The whole request with ends, until it is written.
    unwritten: Option<Transmit>,
}

struct EncodedBatch {
    /// The sender's ID for the attempt.
    token: u64,
    records: u32,
    flattening: Flattening,
}

impl EncodedBatch {
    fn documents(&self) -> u32 {
        self.records * self.flattening.documents().len() as u32
    }
}

impl HttpSession {
    fn answer(&mut self, token: u64, answer: Answer) {
        self.events.push_back(Event::Answered { token, answer, throttle: Duration::ZERO });
    }

    /// Handles the responses that have arrived completely.
    fn read_responses(&mut self, now: Moment, is_closed: bool) -> Result<(), Broken> {
        while !self.is_closing
            && let Some((response, length)) = Response::parse(&self.received, is_closed)?
        {
            self.received.drain(..length);
            if (100..200).contains(&response.status) {
                continue;
            }

            match self.request.take_if(|request| request.pending.is_empty()) {
                Some(request) => self.handle_response(request, &response),
                // Some servers announce the end of an idle connection.
                None if response.status == 408 && self.is_idle(now) => self.expire(),
                None => {
                    return Err(Broken(format!("unsolicited HTTP {} response", response.status)));
                }
            }
        }
        Ok(())
    }

    fn handle_response(&mut self, request: Request, response: &Response) {
        let records: Vec<u32> = request.encoded.iter().map(EncodedBatch::documents).collect();
        let redact = &|text: &str| self.head.redact(text);
        let reply = Reply { response, records: &records, redact };
        let refusal = self.head.refusal(&reply);
        let is_denied = refusal.is_some() || matches!(response.status, 401 | 403);
        // A valid login may lack the right to write ends.
        if is_denied && request.ends_deadline.is_none() {
            self.events.push_back(Event::Unauthenticated);
        }

        let answers = refusal.unwrap_or_else(|| self.service.classify(&reply));
        for (answer, batch) in answers.into_iter().zip(request.encoded) {
            if request.ends_deadline.is_some() {
                self.events.push_back(Event::EndsProduced { token: batch.token, answer });
                continue;
            }

            let (answer, flattened) =
                flattening::per_record(answer, batch.flattening, batch.records);
            if flattened > 0 {
                self.events.push_back(Event::Flattened(flattened));
            }
            self.answer(batch.token, answer);
        }

        self.has_responded = true;
        if response.is_last {
            self.expire();
        }
    }

    /// Whether the server may close the connection now without that being a failure.
    fn is_idle(&self, now: Moment) -> bool {
        self.request.is_none() && (self.has_responded || now.since(self.opened_at) >= IDLE_MIN)
    }

    /// Asks the sender to replace the connection, without a backoff.
    fn expire(&mut self) {
        self.is_closing = true;
        self.events.push_back(Event::Expiring);
    }
}

impl Session for HttpSession {
    fn room(&self, batch: &BatchInfo<'_>) -> Room {
        let Some(request) = &self.request else {
            return if self.is_closing { Room::Full } else { Room::Free };
        };
        if request.has_started
            || request.pending.len() >= request.batches_max.min(batch.batches_max)
        {
            Room::Full
        } else if request.path == self.head.target(&self.service.path(batch.topic)) {
            Room::Joins
        } else {
            Room::OtherTopic
        }
    }

    fn send(&mut self, _now: Moment, batch: Outgoing<'_>) -> bool {
        let Outgoing { topic, token, header, body_bytes, batches_max, .. } = batch;
        if let Some(head) = self.next_head.take_if(|_| self.request.is_none()) {
            self.head = head;
        }

        let request = self.request.get_or_insert_with(|| Request {
            path: self.head.target(&self.service.path(topic)),
            batches_max,
            ..Request::default()
        });
        debug_assert!(!request.has_started, "the sender asks for room first");

        request.batches_max = request.batches_max.min(batches_max);
        request.bytes += body_bytes as usize;
        let transmit = TransmitBatch { token, header, body_bytes };
        request.pending.push(body::Batch {
            transmit,
            topic: topic.to_owned(),
            flattening: batch.flattening,
            style: batch.style,
            portion: batch.portion,
            source: batch.source,
            may_compress: self.head.may_compress,
        });
        true
    }

    fn can_post_ends(&self) -> bool {
        self.request.is_none() && !self.is_closing
    }

    fn is_posting_ends(&self) -> bool {
        self.poll_timeout().is_some()
    }

    fn post_ends(&mut self, ends: PostedEnds<'_>) -> bool {
        let PostedEnds { token, topic, style, deadline, .. } = ends;
        let Some((header, stored)) = ends.batch.split_first_chunk() else { return false };
        let Ok(decoded) = Header::decode(header) else { return false };
        if let Some(head) = self.next_head.take() {
            self.head = head;
        }

        let records = decoded.record_count.cast_unsigned();
        let flattening = Flattening::None;
        let batch = body::Batch {
            transmit: TransmitBatch { token, header: *header, body_bytes: stored.len() as u32 },
            topic: topic.to_owned(),
            flattening,
            style,
            portion: Portion { skipped: 0, records, request_bytes_max: usize::MAX },
            source: Source::default(),
            may_compress: false,
        };
        let path = self.head.target(&self.service.path(topic));
        let sign = self.head.signing("POST", &path);
        let body = body::encode(&*self.service, vec![(batch, stored.to_vec())], sign);
        let head = Zeroizing::new(self.head.post(&path, self.service.api().content_type));

        let head = [&head[..], &body.bytes].concat();
        self.request = Some(Request {
            has_started: true,
            encoded: vec![EncodedBatch { token, records, flattening }],
            ends_deadline: Some(deadline),
            unwritten: Some(Transmit { head, batch: None, tail: &[] }),
            ..Request::default()
        });
        true
    }

    fn update_credentials(&mut self, info: ConnectionInfo<'_>) -> bool {
        self.next_head = Head::new(&self.head.options, self.service.api().token_kind, &info).ok();
        self.next_head.is_some()
    }

    fn heartbeat(&mut self, _now: Moment) -> bool {
        // HTTP has no heartbeat request. TCP keepalive monitors an idle connection.
        self.events.push_back(Event::Alive);
        true
    }

    fn handle_bytes(&mut self, now: Moment, bytes: &[u8]) -> Result<(), Broken> {
        self.received.extend_from_slice(bytes);
        self.read_responses(now, false)?;
        if self.received.len() > RESPONSE_BYTES_MAX {
            return Err(Broken(format!("the HTTP response exceeds {RESPONSE_BYTES_MAX} bytes")));
        }
        Ok(())
    }

    fn handle_written(&mut self, _token: u64) {}

    fn handle_timeout(&mut self, now: Moment) -> Result<(), Broken> {
        if self.poll_timeout().is_some_and(|deadline| now >= deadline) {
            return Err(Broken("the server has not responded to a watermark".to_owned()));
        }
        Ok(())
    }

    fn handle_end(&mut self, now: Moment, _is_clean_close: bool) -> bool {
        let is_clean = self.read_responses(now, true).is_ok() && self.is_idle(now);
        if is_clean && self.has_responded {
            self.expire();
        }
        is_clean
    }

    fn poll_transmit(&mut self) -> Option<Transmit> {
        let request = self.request.as_mut()?;
        if request.unwritten.is_some() {
            return request.unwritten.take();
        }

        let batch = Some(request.pending.get(request.loaded)?.transmit);
        let head = if request.has_started {
            Vec::new()
        } else {
            self.head.post(&request.path, self.service.api().content_type)
        };
        request.has_started = true;
        Some(Transmit { head, batch, tail: &[] })
    }

    /// Copies one batch's compressed records (`stored`) into the current request. The body is
    /// encoded only once the request has all its batches, because its length must be sent first.
    ///
    /// When the final batch of a small request arrives, returns the remaining HTTP headers and the
    /// body. Otherwise returns an empty vector; a large request is encoded by the job that
    /// `poll_job` then returns. Returns `None` if no request is waiting for a batch.
    fn encode(&mut self, _batch: &TransmitBatch, stored: &[u8]) -> Option<Vec<u8>> {
        let request = self.request.as_mut()?;
        request.stored.push((request.pending.get(request.loaded)?.clone(), stored.to_vec()));
        request.loaded += 1;
        if request.loaded != request.pending.len() {
            return Some(Vec::new());
        }

        let service = self.service.clone();
        let batches = std::mem::take(&mut request.stored);
        let sign = self.head.signing("POST", &request.path);
        let job = move || body::encode(&*service, batches, sign);
        if request.bytes <= INLINE_BYTES_MAX {
            let encoded = job();
            self.handle_encoded(&encoded.batches);
            return Some(encoded.bytes);
        }

        request.job = Some(Box::new(job));
        Some(Vec::new())
    }

    fn poll_job(&mut self) -> Option<Job> {
        self.request.as_mut()?.job.take()
    }

    fn handle_encoded(&mut self, batches: &[Option<Included>]) {
        let Some(mut request) = self.request.take() else { return };

        let mut included = Vec::new();
        for (index, batch) in request.pending.drain(..).enumerate() {
            let token = batch.transmit.token;
            match batches.get(index) {
                Some(&Some(part)) => {
                    let flattening = batch.flattening;
                    request.encoded.push(EncodedBatch { token, records: part.records, flattening });
                    included.push(Event::Included { token, part });
                }
                Some(None) => {
                    let reason = "the stored records cannot be read".to_owned();
                    let rejected = Rejected { fault: Fault::Checksum, records: Vec::new(), reason };
                    self.answer(token, Answer::Rejected(rejected));
                }
                None => self.answer(token, Answer::Regroup(usize::MAX)),
            }
        }

        // These come last, so that a batch that was cut is then the newest one in flight.
        self.events.extend(included);
        self.request = Some(request);
    }

    fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn poll_timeout(&self) -> Option<Moment> {
        self.request.as_ref()?.ends_deadline
    }

    fn is_ready(&self) -> bool {
        true
    }

    fn is_full(&self) -> bool {
        self.is_closing
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Builder, Compressor, Record};
    use crate::outputs::sasl::{Credentials, Secret};
    use crate::outputs::session::{Acks, ConnectionInfo};
    use crate::primitives::ids::{BatchIdentity, InstanceId};

    struct Echo;

    impl Service for Echo {
        fn api(&self) -> &'static HttpApi {
            &crate::outputs::lines::API
        }

        /// Writes each record's value, with each `!` 50 times.
        fn encode(&self, _form: Form<'_>, part: &mut Part<'_>) -> Vec<u8> {
            let mut out = Vec::new();
            while let Some((record, _)) = part.next(&mut Default::default(), out.len()) {
                let text = str::from_utf8(record.value.unwrap()).unwrap();
                out.extend(text.replace('!', &"!".repeat(50)).bytes());
            }
            out
        }
    }

    fn session(credentials: Option<Credentials>) -> Result<Box<dyn Session>, Broken> {
        let credentials = credentials.map(Arc::new);
        let (now, nonce) = (Moment(1), Default::default());
        let credentials = credentials.as_ref();
        connector()(ConnectionInfo {
            now,
            host: "es1",
            port: 9200,
            credentials,
            headers: &[],
            nonce,
        })
    }

    fn connector() -> Connect {
        let options = Options {
            client_id: String::new(),
            acks: Acks::All,
            request_timeout: Duration::ZERO,
            acknowledgement_deadline: Duration::ZERO,
            request_bytes_max: 100,
            host: None,
            syslog: Default::default(),
            bulk: Default::default(),
            id_field: None,
            line_bytes_max: usize::MAX,
            http: Default::default(),
        };
        connect(&options, Echo)
    }

    const BATCH: BatchInfo<'_> =
        BatchInfo { topic: "shop", partition: 0, bytes: 10, batches_max: usize::MAX };

    /// Queues `portion` of a batch with these records, and returns the batch's body.
    fn send_portion(
        session: &mut dyn Session,
        token: u64,
        texts: &[String],
        portion: Portion,
    ) -> Vec<u8> {
        let (mut builder, mut body) = (Builder::default(), Vec::new());
        for text in texts {
            let (value, headers) = (Some(text.as_bytes()), std::iter::empty());
            builder.push(&Record { timestamp_ms: 0, key: None, value, headers });
        }
        let (instance, record_count) = (InstanceId([0; 16]), builder.record_count());
        let identity = BatchIdentity { instance, batch: 0, first_record: 0, record_count };
        let sealed = builder.seal(&identity, &mut Compressor::none(), &mut body).unwrap();
        let BatchInfo { topic, partition, batches_max, .. } = BATCH;
        session.send(
            Moment(1),
            Outgoing {
                topic,
                partition,
                token,
                header: sealed.header,
                body_bytes: sealed.body_bytes,
                batches_max,
                flattening: Flattening::None,
                style: Default::default(),
                portion,
                source: Default::default(),
            },
        );
        body
    }

    fn send(session: &mut dyn Session, token: u64) -> Vec<u8> {
        let portion = Portion { skipped: 0, records: 1, request_bytes_max: usize::MAX };
        send_portion(session, token, &["x".to_owned()], portion)
    }

    /// Returns the request that the session writes, with `body` as the content of every batch.
    fn write(session: &mut dyn Session, body: &[u8]) -> String {
        let mut bytes = Vec::new();
        while let Some(transmit) = session.poll_transmit() {
            bytes.extend_from_slice(&transmit.head);
            bytes.extend(session.encode(&transmit.batch.unwrap(), body).unwrap());
        }
        String::from_utf8(bytes).unwrap()
    }

    fn post(session: &mut dyn Session, token: u64) {
        let body = send(session, token);
        write(session, &body);
    }

    #[test]
    fn batches_share_a_request_and_its_status() {
        let mut session = session(None).unwrap();
        let [body, ..] = [0, 1, 2, 3].map(|token| send(&mut *session, token));
        assert_eq!(session.room(&BATCH), Room::Joins);
        assert_eq!(session.room(&BatchInfo { topic: "other", ..BATCH }), Room::OtherTopic);
        assert_eq!(session.room(&BatchInfo { batches_max: 4, ..BATCH }), Room::Full);
        assert!(write(&mut *session, &body).ends_with("Content-Length: 4\r\n\r\nxxxx"));
        session.handle_bytes(Moment(1), b"HTTP/1.1 413 x\r\nContent-Length: 0\r\n\r\n").unwrap();
        assert_eq!(answers(&mut *session), [0, 1, 2, 3].map(|it| (it, "Size".to_owned())));
    }

    #[test]
    fn only_a_single_record_exceeds_the_limit_and_the_sender_learns_what_was_left_out() {
        let texts = ["skipped", "a", "bb", "!!!", "cccc", "!", "d", "beyond"].map(str::to_owned);
        let encoded = texts.clone().map(|it| it.replace('!', &"!".repeat(50)));
        for request_bytes_max in 0..600 {
            let mut session = session(None).unwrap();
            let portion = Portion { skipped: 1, records: 6, request_bytes_max };
            let [body, _] = [0, 1].map(|token| send_portion(&mut *session, token, &texts, portion));
            let request = write(&mut *session, &body);
            let (mut expected, mut counts) = (String::new(), Vec::new());
            while let Some(event) = session.poll_event() {
                if let Event::Included { part, .. } = event {
                    expected += &encoded[1..=part.records as usize].concat();
                    counts.push(part.records);
                }
            }
            assert!(request.ends_with(&format!("\r\n\r\n{expected}")), "{request}");
            assert!(expected.len() <= request_bytes_max || counts == [1], "{request_bytes_max}");
            assert!(matches!(counts[..], [_] | [6, _]), "{counts:?}");
            assert!(request_bytes_max < 599 || counts == [6, 6]);
        }
    }

    /// The sender raises its limit in this way after an outage.
    #[test]
    fn a_request_grows_if_its_limit_is_two_and_a_half_times_the_previous_one() {
        let texts = vec!["~".repeat(200); 30];
        for previous in 1..10 {
            let mut session = session(None).unwrap();
            let portion = Portion { skipped: 0, records: 30, request_bytes_max: previous * 500 };
            let body = send_portion(&mut *session, 0, &texts, portion);
            let records = write(&mut *session, &body).matches(texts[0].as_str()).count();
            assert!(records > previous, "{records} after {previous}");
        }
    }

    fn answers(session: &mut dyn Session) -> Vec<(u64, String)> {
        let mut found = Vec::new();
        while let Some(event) = session.poll_event() {
            if let Event::Answered { token, answer, .. } = event {
                let reason = match answer {
                    Answer::Delivered(_) => "delivered".to_owned(),
                    Answer::Retriable(retriable) => format!("{:?}", retriable.hint),
                    Answer::Rejected(rejected) => format!("{:?}", rejected.fault),
                    other => format!("{other:?}"),
                };
                found.push((token, reason));
            }
        }
        found
    }

    #[test]
    fn one_request_is_in_flight_and_its_response_may_be_split_anywhere() {
        let plain = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
        let chunked = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n\
                       Transfer-Encoding: chunked\r\n\r\n1;a=b\r\no\r\n1\r\nk\r\n0\r\nA: b\r\n\r\n";
        let empty = "HTTP/1.1 204 No Content\r\n\r\n";
        for answer in [plain, chunked, empty] {
            for at in 0..answer.len() {
                let mut session = session(None).unwrap();
                post(&mut *session, 1);
                assert_eq!(session.room(&BATCH), Room::Full);
                for piece in [&answer[..at], &answer[at..]] {
                    session.handle_bytes(Moment(1), piece.as_bytes()).unwrap();
                }
                assert_eq!(answers(&mut *session), [(1, "delivered".to_owned())], "{at}: {answer}");
                assert_eq!(session.room(&BATCH), Room::Free);
            }
        }
    }

    #[test]
    fn status_codes_map_to_batch_outcomes() {
        for (code, expected) in [
            (201, "delivered"),
            (400, "Records"),
            (401, "Denied"),
            (404, "Denied"),
            (413, "Size"),
            (429, "Throttled"),
            (500, "Unknown"),
            (503, "Throttled"),
        ] {
            let mut session = session(None).unwrap();
            post(&mut *session, 7);
            let answer = format!("HTTP/1.1 {code} x\r\nContent-Length: 0\r\n\r\n");
            session.handle_bytes(Moment(1), answer.as_bytes()).unwrap();
            assert_eq!(answers(&mut *session), [(7, expected.to_owned())], "{code}");
        }
    }

    #[test]
    fn malformed_or_unsolicited_responses_deliver_nothing() {
        for bytes in [
            "SSH-2.0-OpenSSH\r\n",
            "HTTP/1.1 200 OK\r\n\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\nx",
        ] {
            let mut session = session(None).unwrap();
            post(&mut *session, 1);
            let ended = session.handle_bytes(Moment(1), bytes.as_bytes());
            assert!(ended.is_err() || answers(&mut *session).is_empty(), "{bytes}");
        }
        let mut idle = session(None).unwrap();
        assert!(idle.handle_bytes(Moment(1), b"HTTP/1.1 204 x\r\n\r\n").is_err(), "unasked");
    }

    #[test]
    fn a_request_has_the_host_and_authorization_headers() {
        let (username, password) =
            ("elastic".to_owned(), Secret::new(Zeroizing::new(b"changeme".to_vec())));
        for (credentials, expected) in [
            (Credentials::Plain { username, password }, "Basic ZWxhc3RpYzpjaGFuZ2VtZQ=="),
            (
                Credentials::OauthBearer {
                    token: Secret::new(Zeroizing::new(b"abc".to_vec())),
                    extensions: Vec::new(),
                },
                "Bearer abc",
            ),
        ] {
            let mut session = session(Some(credentials)).unwrap();
            send(&mut *session, 1);
            let request = session.poll_transmit().unwrap();
            let head = String::from_utf8(request.head.clone()).unwrap();
            assert!(head.starts_with("POST /shop HTTP/1.1\r\nHost: es1:9200\r\n"), "{head}");
            assert!(head.contains(&format!("Authorization: {expected}\r\n")), "{head}");
        }
    }
}
