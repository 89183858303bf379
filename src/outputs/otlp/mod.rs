//! The OTLP/HTTP output, in protobuf.

mod attributes;
mod placements;
mod protobuf;
pub(crate) mod relay;
mod request;
pub(crate) mod response;
#[cfg(test)]
#[cfg(not(miri))]
mod tests;

use crate::batch::{Header, RecordIter};
use crate::outputs::decoder::Decoder;
use crate::outputs::documents::Ids;
use crate::outputs::http;
use crate::outputs::http::{Form, Reply, Service};
use crate::outputs::lines::HTTP;
use crate::outputs::otlp::request::Request;
use crate::outputs::session::{Answer, Scheme};

/// The `otlp://` scheme. A batch can go to any of the URL's hosts. The URL's path is the topic,
/// which is sent as `service.name` for records that have none.
pub(crate) const OTLP: Scheme = Scheme {
    name: "otlp",
    protocol: "OTLP/HTTP",
    ports: [4318, 4318],
    connect: |options| http::connect(&options, Logs),
    ..HTTP
};

struct Logs;

impl Service for Logs {
    fn path(&self, _topic: &str) -> String {
        "/v1/logs".to_owned()
    }

    fn content_type(&self) -> &'static str {
        "application/x-protobuf"
    }

    fn encode(&self, form: Form<'_>, header: &Header, records: &[u8]) -> Option<Vec<u8>> {
        let mut request = Request::new(form.topic, form.style.aliases, records.len() * 3 / 2);
        let (mut decoder, mut ids) = (Decoder::default(), Ids::default());
        for record in RecordIter::new(header, records) {
            let record = record.ok()?;
            request.push(&decoder.decode(&record), ids.next(&record).as_ref());
        }
        Some(request.finish())
    }

    fn classify(&self, reply: &Reply<'_>) -> Vec<Answer> {
        response::classify(reply)
    }
}
