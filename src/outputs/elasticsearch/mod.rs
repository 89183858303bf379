//! The Elasticsearch and OpenSearch output, which uses the bulk API.
//!
//! Each document's ID is its record's instance and number, so a resent batch conflicts with its own
//! documents instead of duplicating them. That only works within one index, so a daily index is
//! named after the record's timestamp, not the time of sending.
//!
//! A data stream with a failure store diverts a document there for almost any error, including an
//! unavailable shard, and its response does not say which. Such a record is retried with
//! [`Flattening::AsNeeded`], and the response's duration tells whether a shard may be unavailable.
//!
//! A failure store keeps a copy of each failed attempt. A record that went there can be stored
//! twice if a pipeline chooses its index or ID by its attributes.
//!
//! A flattened document has the record's own attributes in the string `attributes_json`. Those that
//! the `attributes` option or the sidecar has added stay fields, unless the index rejects that too.
//! A relay cannot tell the two kinds apart, and flattens both.

mod response;

use std::time::Duration;

use crate::outputs::api::{EmptyRequest, HttpApi, Paths};
use crate::outputs::decoder::Decoder;
use crate::outputs::documents::random_id;
use crate::outputs::http::{self, Form, Part, Reply, Service};
use crate::outputs::line_limit::write_line;
use crate::outputs::lines::HTTP;
use crate::outputs::options::IndexName;
use crate::outputs::scheme::Scheme;
use crate::outputs::session::{Answer, Connect, Flattening, Options};
use crate::primitives::clock::UtcNanos;
use crate::record::json::{Encoder, Style};

/// The scheme of the Elasticsearch output. The hosts are nodes of one cluster, and any of them
/// accepts any batch.
pub(crate) const ELASTICSEARCH: Scheme = Scheme {
    name: "elasticsearch",
    protocol: "the Elasticsearch bulk API",
    ports: [9200, 9200],
    dated: Some(("elasticsearch.index", "daily")),
    api: Some(&API),
    connect,
    ..HTTP
};

const API: HttpApi = HttpApi {
    paths: Paths::BaseAndIndex("/_bulk"),
    // The user must name the index.
    default_topic: None,
    // Elasticsearch indexes large requests faster, and its hosted services take at least 10 MiB.
    request_bytes_max: 4 << 20,
    content_type: "application/x-ndjson",
    token_kind: "ApiKey",
    #[cfg(feature = "tls")]
    aws_service: Some("es"),
    is_open_telemetry: false,
    may_flatten: true,
    probe: EmptyRequest {
        describe: |topic| format!("bulk requests for index {topic}"),
        body: b"",
        classify: |reply| {
            let text = String::from_utf8_lossy(&reply.response.body);
            if reply.response.is_success() && !text.contains("\"errors\"") {
                reply.foreign("a bulk response")
            } else {
                reply.by_status()
            }
        },
    },
};

/// The request target of the bulk API. `filter_path` limits the response to the fields that we
/// read.
const PATH: &str = "/_bulk?filter_path=took,errors,items.*.status,items.*.error.type,\
     items.*.error.reason,items.*.error.caused_by.reason,items.*.failure_store";
/// How long the server may wait for an unavailable shard. The response, and so every other index in
/// the request, waits as long. The server's default is a minute.
const SHARD_TIMEOUT: Duration = Duration::from_secs(1);
/// The length of the date in a daily index name, such as `2026.12.23`. A monthly name uses only
/// `2026.12`.
const DAY_CHARS: usize = 10;
const MONTH_CHARS: usize = 7;
const NANOS_PER_DAY: u64 = 86_400_000_000_000;

/// Encodes bulk requests and classifies their responses.
struct Bulk {
    target: String,
    /// The time for which the server waits for an unavailable shard, or less.
    shard_timeout: Duration,
    /// The number of characters of the record's date that are appended to the index name: 10 for
    /// daily indices, 7 for monthly ones, and 0 for no date.
    date_chars: usize,
    omits_ids: bool,
    line_bytes_max: usize,
}

fn connect(options: Options) -> Connect {
    let date_chars = match options.bulk.index {
        IndexName::Daily => DAY_CHARS,
        IndexName::Monthly => MONTH_CHARS,
        IndexName::Topic => 0,
    };
    let (target, shard_timeout) = target(&options);
    let omits_ids = options.bulk.omits_ids;
    let line_bytes_max = options.line_bytes_max;
    http::connect(&options, Bulk { target, shard_timeout, date_chars, omits_ids, line_bytes_max })
}

/// Returns the request target, with a `timeout` unless the URL has one, and a lower bound for that
/// timeout.
fn target(options: &Options) -> (String, Duration) {
    let given = options.http.query.rsplit('&').find_map(|it| it.strip_prefix("timeout="));
    if let Some(given) = given {
        // The other usual units are seconds and minutes.
        let millis = given.strip_suffix("ms").and_then(|number| number.parse().ok());
        return (PATH.to_owned(), millis.map_or(SHARD_TIMEOUT, Duration::from_millis));
    }

    let timeout = SHARD_TIMEOUT.min(options.acknowledgement_deadline / 2);
    (format!("{PATH}&timeout={}ms", timeout.as_millis()), timeout)
}

impl Service for Bulk {
    fn path(&self, _topic: &str) -> String {
        self.target.clone()
    }

    fn api(&self) -> &'static HttpApi {
        &API
    }

    fn classify(&self, reply: &Reply<'_>) -> Vec<Answer> {
        if self.omits_ids {
            response::classify_without_ids(reply, self.shard_timeout)
        } else {
            response::classify(reply, self.shard_timeout)
        }
    }

    fn encode(&self, form: Form<'_>, part: &mut Part<'_>) -> Vec<u8> {
        let style = Style { needs_timestamp: true, ..form.style };
        let mut out = Vec::with_capacity(part.capacity());
        let mut decoder = Decoder::default();
        let mut encoder = Encoder::new(style);
        let index = form.topic.to_ascii_lowercase();
        let mut day = None;
        let mut suffix = String::new();

        while let Some((record, entry)) = part.next(&mut decoder, out.len()) {
            if self.date_chars > 0 && day != Some(entry.nanos / NANOS_PER_DAY) {
                let date = UtcNanos(entry.nanos).to_string().replace('-', ".");
                suffix = format!("-{date:.0$}", self.date_chars);
                day = Some(entry.nanos / NANOS_PER_DAY);
            }

            let mut id = if self.omits_ids { None } else { part.ids.next(&record) };
            if form.flattening == Flattening::AsNeeded {
                // Only a shared ID keeps the server from storing each of the documents.
                id.get_or_insert_with(random_id);
            }

            for flat in form.flattening.documents() {
                out.extend_from_slice(b"{\"create\":{\"_index\":\"");
                out.extend_from_slice(index.as_bytes());
                out.extend_from_slice(suffix.as_bytes());
                if let Some(id) = &id {
                    out.extend_from_slice(b"\",\"_id\":\"");
                    out.extend_from_slice(id);
                }
                out.extend_from_slice(b"\"}}\n");

                write_line(&mut out, &entry, self.line_bytes_max, |out, entry| match *flat {
                    Some(flat) => encoder.write_flat(out, entry, flat),
                    None => encoder.write(out, entry),
                });
            }
        }
        out
    }
}
