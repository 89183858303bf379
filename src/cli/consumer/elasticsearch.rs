//! Reads the documents of Elasticsearch or OpenSearch indices, in pages.
//!
//! It uses the scroll API, because the two products' APIs for a point in time differ.

use std::io;
use std::time::Duration;

use logdrive::config::Codec;
use logdrive::internals::cli::config::Settings;
use logdrive::internals::cli::http;
use logdrive::internals::cli::http::{Head, body};
use logdrive::internals::cli::record::line;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::connection::{Connection, Probe, Result};
use crate::consumer::cluster::Cluster;
use crate::inspect::verification::Period;
use crate::inspect::verification::export::document::Document;
use crate::inspect::verification::export::{Documents, Kind, Visit};

/// The documents of a page. A response may have 64 MiB, so their messages may average 64 KiB.
const PAGE_DOCUMENTS: usize = 1_000;
/// How long the server keeps a search between two pages, and how long it may take for one.
const PAGE_TIME: Duration = Duration::from_secs(60);
/// The fields that [`Document`] reads, in both formats of the output.
const FIELDS: [&str; 5] = ["@timestamp", "message", "body", "service.name", "host.name"];
/// Documents are read for this long after the period, since they show that their run went on.
const LATER_MS: i64 = 600_000;
/// By default, a document can be searched at most a second after it was stored.
const REFRESH_TIME: Duration = Duration::from_millis(1_200);
/// The most characters of the server's response that an error quotes.
const QUOTED_CHARS_MAX: usize = 400;

pub(crate) struct Elasticsearch<'a> {
    urls: &'a [Settings],
    /// Whether the period reaches documents that may not be searchable yet.
    is_recent: bool,
    /// The times before which markers and records are unread.
    markers_before_ms: i64,
    records_before_ms: i64,
}

impl<'a> Elasticsearch<'a> {
    pub(crate) fn new(urls: &'a [Settings], period: Period, now_ms: i64) -> Self {
        let end_ms = period.until_ms.saturating_add(LATER_MS);
        Self {
            urls,
            is_recent: period.until_ms > now_ms - 2 * REFRESH_TIME.as_millis() as i64,
            // A run's next marker can be much later, after an outage.
            markers_before_ms: i64::MAX,
            records_before_ms: end_ms,
        }
    }

    /// Returns each index with documents of this `kind` once, with the URL that leads to it.
    fn indices(&self, kind: Kind) -> Vec<(&'a Settings, &'a str)> {
        let mut indices = Vec::<(&Settings, &str)>::new();
        for url in self.urls {
            let topic = match kind {
                Kind::Markers => url.watermarks_topic(),
                Kind::Records => Some(url.topic.as_str()),
            };
            if let Some(topic) = topic
                && !indices.iter().any(|it| it.0.target.hosts == url.target.hosts && it.1 == topic)
            {
                indices.push((url, topic));
            }
        }
        indices
    }
}

impl Documents for Elasticsearch<'_> {
    fn name(&self) -> String {
        "Elasticsearch".to_owned()
    }

    fn read(&mut self, kind: Kind, from_ms: i64, visit: Visit<'_>) -> io::Result<()> {
        let indices = self.indices(kind);
        let before_ms = match kind {
            Kind::Markers => &mut self.markers_before_ms,
            Kind::Records => &mut self.records_before_ms,
        };
        let from_ms = from_ms.clamp(0, *before_ms);
        let times = from_ms..std::mem::replace(before_ms, from_ms);
        if times.is_empty() || indices.is_empty() {
            return Ok(());
        }

        // The records that a marker counts must be searchable, and so must a finished job's end.
        if self.is_recent {
            std::thread::sleep(REFRESH_TIME);
            self.is_recent = kind == Kind::Markers;
        }

        let mut range = json!({"gte": times.start, "format": "epoch_millis"});
        if times.end < i64::MAX {
            range["lt"] = times.end.into();
        }
        let query = json!({
            "size": PAGE_DOCUMENTS,
            "sort": ["_doc"],
            "_source": FIELDS,
            "query": {"range": {"@timestamp": range}},
        });
        for (url, topic) in indices {
            let failed = |cause| io::Error::other(format!("index {topic}: {cause}"));
            scroll(url, &search_path(url, topic, kind), &query, visit).map_err(failed)?;
        }
        Ok(())
    }

    fn covers_from_ms(&self) -> Option<i64> {
        Some(self.records_before_ms)
    }

    fn has_earlier(&self) -> bool {
        self.records_before_ms > 0
    }

    fn topics(&self) -> Option<Vec<String>> {
        Some(self.urls.iter().map(|url| url.topic.clone()).collect())
    }
}

fn search_path(url: &Settings, topic: &str, kind: Kind) -> String {
    let name = topic.to_ascii_lowercase();
    // The first digit of the year keeps out other indices whose names begin alike.
    let indices = if url.is_dated() { format!("{name}-1*,{name}-2*") } else { name };
    // The first marker creates its index.
    let may_be_absent = kind == Kind::Markers;
    format!(
        "/{indices}/_search?scroll={}s&allow_partial_search_results=false&\
         ignore_unavailable={may_be_absent}",
        PAGE_TIME.as_secs()
    )
}

#[derive(Deserialize)]
struct Page<'a> {
    #[serde(rename = "_scroll_id")]
    scroll_id: Option<String>,
    #[serde(borrow)]
    hits: Hits<'a>,
}

#[derive(Deserialize)]
struct Hits<'a> {
    total: Total,
    #[serde(borrow)]
    hits: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
struct Total {
    value: u64,
}

/// Visits each document that `query` finds at `path`.
fn scroll(url: &Settings, path: &str, query: &Value, visit: Visit<'_>) -> Result<()> {
    let mut node = Node::new(url)?;
    let mut response = node.call("POST", path, query)?;
    let mut total = None;
    let mut read = 0;

    loop {
        let page: Page<'_> = serde_json::from_str(&response)
            .map_err(|_| format!("the response is no search result: {}", quoted(&response)))?;
        for hit in &page.hits.hits {
            let document = Document::parse(hit.get())?;
            visit(&document, hit.get().len()).map_err(|cause| format!("a document {cause}"))?;
        }

        read += page.hits.hits.len() as u64;
        let total = *total.get_or_insert(page.hits.total.value);
        if read >= total {
            // Otherwise the server keeps the search until it expires.
            if let Some(id) = page.scroll_id {
                let _ = node.call("DELETE", "/_search/scroll", &json!({"scroll_id": id}));
            }
            return Ok(());
        }
        if page.hits.hits.is_empty() {
            return Err(format!("the search has ended after {read} of {total} documents").into());
        }

        let time = format!("{}s", PAGE_TIME.as_secs());
        let next = json!({"scroll": time, "scroll_id": page.scroll_id});
        response = node.call("POST", "/_search/scroll", &next)?;
    }
}

/// Any node of a cluster.
struct Node<'a> {
    url: &'a Settings,
    cluster: Cluster,
    open: Option<(Connection, Head)>,
}

impl<'a> Node<'a> {
    fn new(url: &'a Settings) -> Result<Self> {
        Ok(Self { url, cluster: Cluster::new(url)?, open: None })
    }

    fn open(&mut self) -> Result<(Connection, Head)> {
        let token_kind = self.url.target.scheme.api.ok_or("not an HTTP output")?.token_kind;
        let open = |probe: &Probe<'_>| {
            let connection = probe.connect()?;
            let info = probe.connection_info(&connection)?;
            let head = Head::new(&probe.settings.http.request, token_kind, &info)?;
            Ok((connection, head))
        };

        let mut causes = Vec::new();
        for host in self.cluster.hosts() {
            match self.cluster.connect(&host, open) {
                Ok(opened) => return Ok(opened),
                Err(cause) => causes.push(format!("{host}: {cause}")),
            }
        }
        Err(format!("no node is available: {}", causes.join("; ")).into())
    }

    /// Returns the body of the response.
    fn call(&mut self, method: &'static str, path: &str, body: &Value) -> Result<String> {
        let (mut connection, head) = match self.open.take() {
            Some(open) => open,
            None => self.open()?,
        };

        // The URL's query is for bulk requests, and its path may lead through a proxy.
        let bulk_path = self.url.http.request.path.as_deref().unwrap_or_default();
        let index = format!("/{}", self.url.topic.to_ascii_lowercase());
        let base = bulk_path.trim_end_matches("/_bulk");
        let target = format!("{}{path}", base.strip_suffix(&index).unwrap_or(base));

        let start = Zeroizing::new(head.request(method, &target, "application/json"));
        let sign = head.signing(method, &target);
        let rest = body::framed(body.to_string().as_bytes(), Codec::None, sign);
        let request = Zeroizing::new([&start[..], &rest].concat());

        connection.set_timeout(PAGE_TIME);
        let response = http::exchange(&mut connection, &request)?;
        let text = String::from_utf8_lossy(&response.body).into_owned();
        if !response.is_success() {
            let is_denied = matches!(response.status, 401 | 403);
            let advice = if is_denied { "; the login needs the privilege `read`" } else { "" };
            let text = quoted(&head.redact(&text));
            return Err(format!("HTTP {} {text}{advice}", response.status).into());
        }

        if !response.is_last {
            self.open = Some((connection, head));
        }
        Ok(text)
    }
}

fn quoted(response: &str) -> String {
    format!("{:.QUOTED_CHARS_MAX$}", line::plain(response.as_bytes()))
}
