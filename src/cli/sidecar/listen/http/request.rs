//! Handles one request: routes, authenticates, queues its records and waits for their confirmation.
//!
//! A request that is malformed or too large queues no records.

use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use tokio::sync::MutexGuard;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::body::Upload;
use super::response::{Failure, Payload, Rejected, Response};
use super::{decode, response};
use crate::sidecar::admission::{InputKind, Records, Refusal, Source};
use crate::sidecar::listen::listener::Listener;
use crate::sidecar::listen::{Protocol, otlp};

const OTLP_PATH: &str = "/v1/logs";
const GRPC_PATH: &str = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";
const OTHER_SIGNALS: [&str; 3] = ["/v1/traces", "/v1/metrics", "/v1development/profiles"];
/// How long a request waits for room in the input queue before it fails as unavailable (HTTP 503).
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a queued request waits for its commit or delivery.
const ACK_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn handle(
    request: Request<Incoming>,
    peer: IpAddr,
    listener: &Listener,
) -> Response {
    let (head, body) = request.into_parts();
    let payload = payload_of(&head, listener.config.protocol);
    let failure = match admit(&head, body, payload, listener).await {
        Ok(rejected) => return response::acknowledge(payload, rejected),
        Err(failure) => failure,
    };

    let path = head.uri.path();
    let text = &failure.text;
    match failure.refusal() {
        Some(refusal) => listener.source.refuse(refusal, peer, text),
        None if head.method == Method::POST => {
            listener.source.warn("route", format_args!("refused {path:.100} from {peer}: {text}"))
        }
        None => {}
    }

    // OTLP forbids the client to send it again.
    if payload.is_otlp() && failure.refusal() == Some(Refusal::TooLarge) {
        listener.context.queue.note_lost_request(listener.source.clock.wall_nanos());
    }
    failure.response(payload)
}

fn header<'a>(head: &'a Parts, name: &str) -> &'a str {
    head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn media_type(head: &Parts) -> String {
    header(head, "content-type").split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// Returns whether the request's path ends with `path`, ignoring trailing slashes. OpenTelemetry
/// exporters append a path such as `/v1/logs` to a base URL that may have a path of its own.
fn has_path(head: &Parts, path: &str) -> bool {
    head.uri.path().trim_end_matches('/').ends_with(path)
}

fn splits_lines(head: &Parts) -> bool {
    head.uri.query().is_some_and(|query| query.split('&').any(|one| one == "split=lines"))
}

fn payload_of(head: &Parts, protocol: Protocol) -> Payload {
    let is_otlp = head.uri.path().trim_matches('/') == &OTLP_PATH[1..]
        || (protocol == Protocol::Otlp && has_path(head, OTLP_PATH));
    match media_type(head).as_str() {
        "application/grpc" | "application/grpc+proto" => Payload::Grpc,
        "application/json" if is_otlp => Payload::OtlpJson,
        "application/x-protobuf" if has_path(head, OTLP_PATH) => Payload::OtlpProtobuf,
        _ if is_otlp => Payload::OtlpProtobuf,
        "application/json" => Payload::Json,
        "application/x-ndjson" => Payload::Lines,
        _ if splits_lines(head) => Payload::Lines,
        _ => Payload::Text,
    }
}

/// Runs the checks that do not need the body.
fn check(head: &Parts, payload: Payload, listener: &Listener) -> Result<(), Failure> {
    if head.method != Method::POST {
        return Err(Failure::new(StatusCode::METHOD_NOT_ALLOWED, "send logs with POST"));
    }
    if !listener.tokens.lock().allows(header(head, "authorization")) {
        return Err(Failure::new(
            StatusCode::UNAUTHORIZED,
            "missing or invalid token; send `Authorization: Bearer TOKEN`",
        ));
    }

    let is_protobuf = media_type(head) == "application/x-protobuf";
    let is_other_signal = OTHER_SIGNALS.iter().any(|path| has_path(head, path));
    let is_misrouted = match payload {
        Payload::Grpc => head.uri.path() != GRPC_PATH,
        Payload::OtlpJson | Payload::OtlpProtobuf => false,
        _ if listener.config.protocol == Protocol::Otlp => is_other_signal || is_protobuf,
        _ => is_other_signal && (is_protobuf || payload == Payload::Json),
    };
    if is_misrouted {
        let text =
            "only logs are accepted, at /v1/logs or over gRPC; export traces and metrics elsewhere";
        return Err(Failure::new(StatusCode::NOT_FOUND, text));
    }

    if listener.context.queue.is_spool_full() || listener.source.is_paused() {
        return Err(Failure::unavailable("the spool is full; retry later"));
    }
    Ok(())
}

/// Receives a request, queues its records, and waits until they are in the spool, or delivered if
/// `ack = "delivered"`. Returns how many of them were rejected.
async fn admit(
    head: &Parts,
    body: Incoming,
    payload: Payload,
    listener: &Listener,
) -> Result<Rejected, Failure> {
    check(head, payload, listener)?;

    let queued = {
        let mut upload = Upload::new(listener, payload);
        let body = match payload {
            Payload::Grpc => upload.read_grpc(body, header(head, "grpc-encoding")).await?,
            _ => upload.read(body, header(head, "content-encoding")).await?,
        };

        match payload {
            Payload::OtlpJson => queue_otlp_json(body, listener).await?,
            Payload::OtlpProtobuf | Payload::Grpc => queue_otlp(&body, listener).await?,
            Payload::Text | Payload::Lines | Payload::Json => {
                queue_plain(head, &body, payload, listener).await?
            }
        }
    };
    confirm(queued, listener).await
}

/// What a request has put into the input queue.
#[derive(Default)]
struct Queued {
    /// The positions of the records of each push. Those of other sources may lie between them.
    positions: Vec<Range<u64>>,
    oversized: u64,
    filtered: u64,
}

impl Queued {
    fn push(&mut self, records: Records, source: &Source) {
        self.oversized += records.oversized;
        self.filtered += records.filtered;

        let count = records.count();
        let last = source.push(records, InputKind::Request);
        self.positions.push(last - count..last);
    }

    /// Returns whether the request had no records at all.
    fn is_empty(&self) -> bool {
        self.oversized == 0 && self.filtered == 0 && self.positions.iter().all(Range::is_empty)
    }
}

/// To bound memory, one request at a time is decoded, and only when the queue has room.
async fn first_turn(listener: &Listener) -> Result<MutexGuard<'_, Vec<u8>>, Failure> {
    let turn = timeout(QUEUE_TIMEOUT, listener.context.take_turn()).await;
    turn.map_err(|_| Failure::unavailable("the input queue is full; retry later"))
}

/// Waits longer than [`first_turn`], because a retry would repeat the sections that are queued.
async fn further_turn(listener: &Listener) -> Result<MutexGuard<'_, Vec<u8>>, Failure> {
    let Listener { context, source, .. } = listener;
    let turn = async {
        context.queue.resumption_of(source.policy.stream).await;
        context.take_turn().await
    };
    timeout(ACK_TIMEOUT, turn).await.map_err(|_| {
        Failure::unavailable("the spool is full; a retry may duplicate the first records")
    })
}

async fn queue_plain(
    head: &Parts,
    body: &[u8],
    payload: Payload,
    listener: &Listener,
) -> Result<Queued, Failure> {
    let source = &listener.source;
    let _turn = first_turn(listener).await?;
    let records = match payload {
        Payload::Lines => decode::lines(body, source)?,
        // Many clients send JSON lines as application/json.
        Payload::Json if splits_lines(head) && !decode::is_json(body) => {
            decode::lines(body, source)?
        }
        Payload::Json => decode::json(body, source)?,
        _ => decode::text(body, source)?,
    };

    let mut queued = Queued::default();
    queued.push(records, source);
    Ok(queued)
}

async fn queue_otlp_json(json: Vec<u8>, listener: &Listener) -> Result<Queued, Failure> {
    let has_members = json.contains(&b':');
    let request = otlp::from_json(&json).map_err(Failure::malformed)?;
    drop(json);

    let queued = queue_otlp(&request, listener).await?;
    if queued.is_empty() && has_members {
        let text = "a request to /v1/logs had no OTLP log records; post other JSON to /";
        listener.source.warn("empty", format_args!("{text}"));
    }
    Ok(queued)
}

/// Queues the sections of `request` one by one, as the queue has room for them.
async fn queue_otlp(request: &[u8], listener: &Listener) -> Result<Queued, Failure> {
    let source = &listener.source;
    let now = source.clock.wall_nanos();
    let context = otlp::RequestContext { now, model: source.policy.limits.model };

    // A fault in a later section must not leave the earlier ones in the queue.
    if request.len() > otlp::SECTION_BYTES {
        let mut decoder = otlp::Decoder::new(request, context);
        while !decoder.is_done() {
            decode::otlp_section(&mut decoder, source)?;
            yield_now().await;
        }
    }

    let mut decoder = otlp::Decoder::new(request, context);
    let mut queued = Queued::default();
    let mut turn = first_turn(listener).await?;
    loop {
        queued.push(decode::otlp_section(&mut decoder, source)?, source);
        drop(turn);
        if decoder.is_done() {
            return Ok(queued);
        }

        yield_now().await;
        turn = further_turn(listener).await?;
    }
}

async fn confirm(queued: Queued, listener: &Listener) -> Result<Rejected, Failure> {
    let last = queued.positions.last().map_or(0, |positions| positions.end);
    timeout(ACK_TIMEOUT, listener.confirmation_of(last)).await.map_err(|_| {
        let is_spooled = listener.context.queue.committed() >= last;
        Failure::unavailable(unconfirmed(is_spooled))
    })?;

    let counts = queued.positions.into_iter().map(|positions| listener.count_rejected(positions));
    let by_destination = counts.sum::<Option<u64>>().ok_or_else(|| {
        Failure::unavailable("some records may have been dropped; a retry may duplicate the others")
    })?;
    Ok(Rejected { oversized: queued.oversized, by_destination })
}

/// Explains why a request was not confirmed within [`ACK_TIMEOUT`].
fn unconfirmed(is_spooled: bool) -> String {
    let state = if is_spooled {
        "waiting: the destination has not acknowledged them"
    } else {
        "queued, but could not be written to the spool"
    };
    let seconds = ACK_TIMEOUT.as_secs();
    format!("the records are {state} within {seconds} s; a retry may duplicate them")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unconfirmed_request_says_where_its_records_are() {
        assert!(unconfirmed(true).starts_with("the records are waiting: the destination"));
        assert!(unconfirmed(false).starts_with("the records are queued, but"));
    }
}
