//! The generic HTTP output, which posts newline-delimited JSON.

use std::time::Duration;

use crate::outputs::api::{EmptyRequest, HttpApi, Paths, REQUEST_BYTES_DEFAULT};
use crate::outputs::decoder::Decoder;
use crate::outputs::documents::random_id;
use crate::outputs::http::{self, Form, Part, Reply, Service};
use crate::outputs::id_field;
use crate::outputs::line_limit::write_line;
use crate::outputs::scheme::Scheme;
use crate::outputs::session::{Answer, Routing};
use crate::record::json::Encoder;

/// A response body counts as a web page if it has one of these tags within its first
/// [`PAGE_START_BYTES`].
const PAGE_TAGS: [&str; 6] = ["<!doctype html", "<html", "<head>", "<form ", "<meta ", "<script"];
const PAGE_START_BYTES: usize = 1024;

/// The `http://` scheme, which posts newline-delimited JSON. A batch can go to any of the URL's
/// hosts. The URL's path serves as the topic.
pub(crate) const HTTP: Scheme = Scheme {
    name: "http",
    protocol: "HTTP",
    ports: [80, 443],
    routing: Routing::AnyServer,
    is_numbered: false,
    acknowledgement_deadline: Duration::from_secs(30),
    is_serial: true,
    makes_documents: true,
    dated: None,
    api: Some(&API),
    connect: |options| {
        let id_field = options.id_field.clone();
        http::connect(&options, Lines { id_field, line_bytes_max: options.line_bytes_max })
    },
};

pub(super) const API: HttpApi = HttpApi {
    paths: Paths::Whole,
    default_topic: Some("logs"),
    request_bytes_max: REQUEST_BYTES_DEFAULT,
    content_type: "application/x-ndjson",
    token_kind: "Bearer",
    #[cfg(feature = "tls")]
    aws_service: None,
    is_open_telemetry: false,
    may_flatten: false,
    probe: EmptyRequest {
        describe: |_| "JSON lines".to_owned(),
        body: b"",
        classify: |reply| {
            if reply.response.is_success() && is_page(&reply.response.body) {
                reply.foreign("an API response")
            } else {
                reply.by_status()
            }
        },
    },
};

/// Encodes each record as one line of JSON.
struct Lines {
    id_field: Option<String>,
    line_bytes_max: usize,
}

impl Service for Lines {
    fn api(&self) -> &'static HttpApi {
        &API
    }

    fn encode(&self, form: Form<'_>, part: &mut Part<'_>) -> Vec<u8> {
        let mut out = Vec::with_capacity(part.capacity());
        let mut decoder = Decoder::default();
        let mut encoder = Encoder::new(form.style);
        while let Some((record, entry)) = part.next(&mut decoder, out.len()) {
            // The server may refuse a document without that field.
            let next_id = |field| (field, part.ids.next(&record).unwrap_or_else(random_id));
            let id = self.id_field.as_deref().map(next_id);

            write_line(&mut out, &entry, self.line_bytes_max, |out, entry| {
                let start = out.len();
                encoder.write(out, entry);
                if let Some((field, id)) = &id {
                    id_field::add(out, start, field, id);
                }
            });
        }
        out
    }

    /// Returns each batch's outcome according to the HTTP status, with two exceptions for a 2xx
    /// response that is a web page. A page with a password field is a sign-in form, and counts as a
    /// failure. Any other page counts as success with a warning: some servers store the records and
    /// respond with a page, so retries would duplicate those records without end.
    fn classify(&self, reply: &Reply<'_>) -> Vec<Answer> {
        let mut answers = reply.by_status();
        if reply.response.is_success() && is_page(&reply.response.body) {
            if has_password_field(&reply.response.body) {
                return reply.foreign("an API response but a sign-in form");
            }
            if let Some(first) = answers.first_mut() {
                *first = Answer::WebPage;
            }
        }
        answers
    }
}

/// Whether a response body is a web page. The content type is not used, because web frameworks
/// label even a plain `ok` as HTML.
fn is_page(body: &[u8]) -> bool {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii_start();
    if !body.starts_with(b"<") {
        return false;
    }
    let start = String::from_utf8_lossy(&body[..body.len().min(PAGE_START_BYTES)]).to_lowercase();
    PAGE_TAGS.iter().any(|tag| start.contains(tag))
}

fn has_password_field(page: &[u8]) -> bool {
    let page = String::from_utf8_lossy(page).to_ascii_lowercase().replace(['"', '\''], "");
    let mut inputs = page.split("<input").skip(1).filter_map(|rest| rest.split('>').next());
    inputs.any(|attributes| attributes.contains("type=password"))
}
