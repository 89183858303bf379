//! The OTLP/HTTP output, in protobuf.
//!
//! The source of each field is listed in `docs/file-formats.md`. A duplicate key gets the suffix
//! `_2`. A name without an ASCII letter or digit gets the prefix `key_`, because Loki would reject
//! its request.

mod attributes;
mod instance;
mod placements;
mod protobuf;
pub(crate) mod relay;
mod request;
mod response;
#[cfg(test)]
#[cfg(not(miri))]
mod tests;

use crate::outputs::api::{EmptyRequest, HttpApi, OTLP_PATH, Paths, REQUEST_BYTES_DEFAULT};
use crate::outputs::decoder::Decoder;
use crate::outputs::http::{Form, Part, Reply, Service};
use crate::outputs::lines::HTTP;
use crate::outputs::otlp::request::Request;
use crate::outputs::scheme::Scheme;
use crate::outputs::session::Answer;
use crate::outputs::{http, records};
use crate::primitives::loss;

/// The `otlp://` scheme. A batch can go to any of the URL's hosts. The URL's path is the topic,
/// which is sent as `service.name` for records that have none.
pub const OTLP: Scheme = Scheme {
    name: "otlp",
    protocol: "OTLP/HTTP",
    ports: [4318, 4318],
    api: Some(&API),
    connect: |options| http::connect(&options, Logs),
    ..HTTP
};

const API: HttpApi = HttpApi {
    paths: Paths::Base(OTLP_PATH),
    default_topic: Some("unknown_service"),
    request_bytes_max: REQUEST_BYTES_DEFAULT,
    content_type: "application/x-protobuf",
    token_kind: "Bearer",
    #[cfg(feature = "tls")]
    aws_service: Some("logs"),
    is_open_telemetry: true,
    may_flatten: false,
    probe: EmptyRequest {
        describe: |_| "OTLP".to_owned(),
        // One empty `ResourceLogs`.
        body: b"\x0a\x00",
        classify: response::classify,
    },
};

struct Logs;

impl Service for Logs {
    fn api(&self) -> &'static HttpApi {
        &API
    }

    fn encode(&self, form: Form<'_>, part: &mut Part<'_>) -> Vec<u8> {
        let mut request = Request::new(form.topic, form.style.aliases, part.capacity());
        request.set_source(form.source);
        let mut decoder = Decoder::default();
        while let Some((record, entry)) = part.next(&mut decoder, request.bytes()) {
            // The text rules out other records more cheaply than the header does.
            let is_report = entry.text.starts_with(b"logdrive: ")
                && records::header(&record, loss::HEADER_NAME.as_bytes()).is_some();
            request.set_reporting(is_report);
            request.push(&entry, part.ids.next(&record).as_ref());
        }
        request.finish()
    }

    fn classify(&self, reply: &Reply<'_>) -> Vec<Answer> {
        response::classify(reply)
    }
}
