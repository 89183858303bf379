//! Handles one request: routes, authenticates, decodes, and queues all of its records or none.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use serde::Deserializer as _;
use serde::de::{SeqAccess, Visitor};
use serde_json::value::RawValue;
use tokio::time::timeout;

use super::response::{Failure, Payload, Rejected, Response};
use super::{body, response};
use crate::tools::sidecar::admission::{InputKind, Message, Records, Source};
use crate::tools::sidecar::files::severity_of;
use crate::tools::sidecar::listen::listener::Listener;
use crate::tools::sidecar::listen::{Protocol, otlp};

const OTLP_PATH: &str = "/v1/logs";
const GRPC_PATH: &str = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";
const OTHER_SIGNALS: [&str; 3] = ["/v1/traces", "/v1/metrics", "/v1development/profiles"];
const RECORDS_MAX: usize = 100_000;
/// The largest request once every record has its copy of the shared attributes.
const EXPANDED_BYTES_MAX: usize = 24 << 20;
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

    let context = &listener.context;
    let (last, count, oversized) = {
        let mut memory = context.bodies.reservation();
        let blocks = body::receive(body, &mut memory).await?;
        // To bound memory, one request at a time is decompressed and decoded, and only when the
        // queue has room.
        let turn = timeout(QUEUE_TIMEOUT, context.take_turn()).await;
        let _turn =
            turn.map_err(|_| Failure::unavailable("the input queue is full; retry later"))?;

        let body = match payload {
            Payload::Grpc => body::grpc_message(blocks.concat(), header(head, "grpc-encoding"))?,
            _ => body::decompress(blocks.concat(), header(head, "content-encoding"))?,
        };
        drop(blocks);

        // Many clients send JSON lines as application/json.
        let is_json_lines =
            payload == Payload::Json && splits_lines(head) && json_elements(&body).is_err();
        let payload = if is_json_lines { Payload::Lines } else { payload };
        let records = decode(&body, payload, &listener.source)?;
        let count = records.count();
        let oversized = records.oversized;
        (listener.source.push(records, InputKind::Request), count, oversized)
    };

    timeout(ACK_TIMEOUT, listener.confirmation_of(last)).await.map_err(|_| {
        let is_spooled = context.queue.committed() >= last;
        Failure::unavailable(unconfirmed(is_spooled))
    })?;
    let by_destination = listener.count_rejected(last - count..last).ok_or_else(|| {
        Failure::unavailable("some records may have been dropped; a retry may duplicate the others")
    })?;
    Ok(Rejected { oversized, by_destination })
}

fn decode(body: &[u8], payload: Payload, source: &Source) -> Result<Records, Failure> {
    let mut records = Records::default();
    let mut count = 0;
    let mut add = |message: &Message<'_>| {
        source.policy.encode(message, &mut records);
        count += 1;
        if count > RECORDS_MAX {
            return Err(Failure::too_large(format_args!(
                "the request has more than {RECORDS_MAX} records"
            )));
        }
        if records.bytes > EXPANDED_BYTES_MAX {
            return Err(Failure::too_large(format_args!(
                "the records and their attributes exceed {} MiB",
                EXPANDED_BYTES_MAX >> 20
            )));
        }
        Ok(())
    };

    let now = source.clock.wall_nanos();
    let mut add_text = |text: &[u8]| {
        add(&Message {
            severity: severity_of(text),
            wall_nanos: now,
            attributes: &[],
            fields: &[],
            text,
        })
    };
    let context = otlp::RequestContext { now, model: source.policy.limits.model };

    match payload {
        Payload::Text => add_text(body)?,
        Payload::Lines => {
            for line in body.strip_suffix(b"\n").unwrap_or(body).split(|byte| *byte == b'\n') {
                add_text(line.strip_suffix(b"\r").unwrap_or(line))?;
            }
        }
        Payload::Json => {
            for element in json_elements(body).map_err(Failure::malformed)? {
                add_text(element.get().as_bytes())?;
            }
        }
        Payload::OtlpJson => {
            otlp::decode(&otlp::from_json(body).map_err(Failure::malformed)?, context, add)?
        }
        Payload::OtlpProtobuf | Payload::Grpc => otlp::decode(body, context, add)?,
    }

    if payload == Payload::OtlpJson && count == 0 && body.contains(&b':') {
        let text = "a request to /v1/logs had no OTLP log records; post other JSON to /";
        source.warn("empty", format_args!("{text}"));
    }
    Ok(records)
}

/// The elements of a JSON array as they were written, or any other value as a whole.
fn json_elements(body: &[u8]) -> serde_json::Result<Vec<&RawValue>> {
    let whole: &RawValue =
        serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body))?;
    if whole.get().starts_with('[') { whole.deserialize_seq(Elements) } else { Ok(vec![whole]) }
}

/// A serde visitor that collects the elements of a JSON array. It keeps at most `RECORDS_MAX + 1`,
/// which bounds memory and still lets the caller detect that there are too many.
struct Elements;

impl<'de> Visitor<'de> for Elements {
    type Value = Vec<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let mut elements = Vec::new();
        while let Some(element) = array.next_element()? {
            if elements.len() <= RECORDS_MAX {
                elements.push(element);
            }
        }
        Ok(elements)
    }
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
