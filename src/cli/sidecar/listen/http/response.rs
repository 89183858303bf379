//! Responses in the form that each kind of client expects.

use std::convert::Infallible;
use std::fmt::Display;

use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full};
use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::{HeaderMap, HeaderValue};
use serde_json::json;

use crate::sidecar::admission::Refusal;
use crate::sidecar::listen::otlp::{Malformed, wire};

const OVERSIZED: &str =
    "the attributes of some records are too large or too many, or a record exceeds 4 MiB";
const REJECTED: &str = "rejected by the destination; see `logdrive spool --dead-letters`";

pub(super) type Response = hyper::Response<BoxBody<Bytes, Infallible>>;

/// What a request carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Payload {
    Text,
    Lines,
    Json,
    OtlpJson,
    OtlpProtobuf,
    Grpc,
}

impl Payload {
    pub(super) fn is_otlp(self) -> bool {
        matches!(self, Self::OtlpJson | Self::OtlpProtobuf | Self::Grpc)
    }
}

/// Why a request was not acknowledged.
#[derive(Debug)]
pub(super) struct Failure {
    status: StatusCode,
    pub text: String,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, text: impl Display) -> Self {
        Self { status, text: text.to_string() }
    }

    pub(crate) fn malformed(cause: impl Display) -> Self {
        // The precision bounds parser errors that quote their input.
        Self::new(
            StatusCode::BAD_REQUEST,
            format_args!("invalid request: {:.300}", cause.to_string()),
        )
    }

    pub(crate) fn too_large(cause: impl Display) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, format_args!("{cause}; send smaller batches"))
    }

    pub(crate) fn unavailable(text: impl Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }

    /// Returns the reason under which the failure is counted, or `None` for requests that carry no
    /// logs.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        Some(match self.status {
            StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => return None,
            StatusCode::UNAUTHORIZED => Refusal::Unauthenticated,
            StatusCode::REQUEST_TIMEOUT => Refusal::Timeout,
            StatusCode::PAYLOAD_TOO_LARGE => Refusal::TooLarge,
            StatusCode::SERVICE_UNAVAILABLE => Refusal::Backpressure,
            _ => Refusal::Malformed,
        })
    }

    /// The `google.rpc.Code`. OTLP clients retry only `DEADLINE_EXCEEDED` and `UNAVAILABLE`.
    fn rpc_code(&self) -> u16 {
        match self.status {
            StatusCode::BAD_REQUEST => 3,          // INVALID_ARGUMENT
            StatusCode::REQUEST_TIMEOUT => 4,      // DEADLINE_EXCEEDED
            StatusCode::PAYLOAD_TOO_LARGE => 8,    // RESOURCE_EXHAUSTED
            StatusCode::SERVICE_UNAVAILABLE => 14, // UNAVAILABLE
            StatusCode::UNAUTHORIZED => 16,        // UNAUTHENTICATED
            _ => 12,                               // UNIMPLEMENTED
        }
    }

    pub(crate) fn response(&self, payload: Payload) -> Response {
        let body = match payload {
            Payload::Grpc => return self.grpc_response(),
            Payload::OtlpJson => {
                json!({ "code": self.rpc_code(), "message": self.text }).to_string().into_bytes()
            }
            Payload::OtlpProtobuf => number_and_text(self.rpc_code().into(), &self.text),
            Payload::Text | Payload::Lines | Payload::Json => {
                format!("{}\n", self.text).into_bytes()
            }
        };
        let mut response = build(self.status, payload, body);

        let (name, value) = match self.status {
            StatusCode::SERVICE_UNAVAILABLE => ("retry-after", "1"),
            StatusCode::UNAUTHORIZED => ("www-authenticate", "Bearer"),
            StatusCode::METHOD_NOT_ALLOWED => ("allow", "POST"),
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }

    /// Builds a gRPC error response in the "Trailers-Only" form: the status is in the headers, and
    /// there is no body.
    fn grpc_response(&self) -> Response {
        let mut response = build(StatusCode::OK, Payload::Grpc, Vec::new());
        let headers = response.headers_mut();
        headers.insert("grpc-status", self.rpc_code().into());
        headers.insert("grpc-accept-encoding", HeaderValue::from_static("gzip"));
        if let Ok(text) = HeaderValue::from_str(&self.text.replace('%', "%25")) {
            headers.insert("grpc-message", text);
        }
        response
    }
}

impl From<Malformed> for Failure {
    fn from(error: Malformed) -> Self {
        Self::malformed(error)
    }
}

/// The records of an accepted request that will not arrive.
pub(super) struct Rejected {
    pub oversized: u64,
    /// The number of records that the destination rejected. It is always 0 unless the listener
    /// waits for delivery (`ack = "delivered"`).
    pub by_destination: u64,
}

/// The final response. Rejected records make it a partial success for OTLP, and otherwise a 422.
pub(super) fn acknowledge(payload: Payload, rejected: Rejected) -> Response {
    let cause = if rejected.by_destination > 0 { REJECTED } else { OVERSIZED };
    let rejected = rejected.oversized + rejected.by_destination;
    let mut json = json!({});
    let mut protobuf = Vec::new();
    if rejected > 0 {
        json["partialSuccess"] =
            json!({ "rejectedLogRecords": rejected.to_string(), "errorMessage": cause });
        wire::put_bytes(&mut protobuf, 1, &number_and_text(rejected, cause));
    }

    match payload {
        Payload::Text | Payload::Lines | Payload::Json if rejected > 0 => {
            let text = format!("{rejected} records were not delivered: {cause}\n");
            build(StatusCode::UNPROCESSABLE_ENTITY, payload, text.into_bytes())
        }
        Payload::Text | Payload::Lines | Payload::Json => {
            build(StatusCode::NO_CONTENT, payload, Vec::new())
        }
        Payload::OtlpJson => build(StatusCode::OK, payload, json.to_string().into_bytes()),
        Payload::OtlpProtobuf => build(StatusCode::OK, payload, protobuf),
        Payload::Grpc => {
            let message = [&[0][..], &(protobuf.len() as u32).to_be_bytes(), &protobuf].concat();
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", 0.into());
            build(StatusCode::OK, payload, message)
                .map(|body| body.with_trailers(std::future::ready(Some(Ok(trailers)))).boxed())
        }
    }
}

/// Encodes a `google.rpc.Status` or an `ExportLogsPartialSuccess`, which have the same layout.
fn number_and_text(number: u64, text: &str) -> Vec<u8> {
    let mut message = Vec::new();
    wire::put_varint(&mut message, 1, number);
    wire::put_bytes(&mut message, 2, text.as_bytes());
    message
}

fn build(status: StatusCode, payload: Payload, body: Vec<u8>) -> Response {
    let content_type = match payload {
        Payload::Text | Payload::Lines | Payload::Json => "text/plain",
        Payload::OtlpJson => "application/json",
        Payload::OtlpProtobuf => "application/x-protobuf",
        Payload::Grpc => "application/grpc",
    };
    let mut response = Response::new(Full::from(body).boxed());
    *response.status_mut() = status;
    response.headers_mut().insert("content-type", HeaderValue::from_static(content_type));
    response
}
