//! What an HTTP output tells the configuration, the HTTP client and `doctor` about its API.

#[cfg(feature = "http")]
use crate::outputs::{http::status::Reply, session::Answer};

/// The path of OTLP's logs below a base URL.
pub(crate) const OTLP_PATH: &str = "/v1/logs";
/// The usual limit on the uncompressed body of a request. CloudWatch takes 1 MiB, and Loki 4 MiB
/// after it has copied the resource into each record.
pub(crate) const REQUEST_BYTES_DEFAULT: u64 = 1_000_000;

/// The constant properties of an HTTP output.
pub struct HttpApi {
    /// Where requests go.
    pub paths: Paths,
    /// The topic if neither the URL nor an option sets one.
    pub(crate) default_topic: Option<&'static str>,
    /// The default of `http.request_bytes_max`.
    pub(crate) request_bytes_max: u64,
    /// The media type of a request's body.
    pub content_type: &'static str,
    /// The word that precedes a token in the `Authorization` header.
    pub token_kind: &'static str,
    /// The AWS service that usually has this API.
    #[cfg(all(feature = "http", feature = "tls"))]
    pub(crate) aws_service: Option<&'static str>,
    /// Whether the `OTEL_*` variables apply, and records have a `service.instance.id`.
    pub(crate) is_open_telemetry: bool,
    /// Whether a record that does not fit the server's schema is sent again flattened.
    pub(crate) may_flatten: bool,
    /// A request without records, for `logdrive doctor`.
    #[cfg(feature = "http")]
    pub probe: EmptyRequest,
}

impl HttpApi {
    /// Returns the request path for `topic`, unless one is configured.
    #[cfg(feature = "http")]
    pub fn path(&self, topic: &str) -> String {
        self.paths.fixed().map_or_else(|| format!("/{topic}"), str::to_owned)
    }
}

/// How an API's request path follows from the path of a URL.
#[derive(Clone, Copy)]
pub enum Paths {
    /// The URL has the whole path. By default, each topic has its own.
    Whole,
    /// The URL has a base, to which this is appended.
    Base(&'static str),
    /// Like `Base`, but the URL's last segment names an index.
    BaseAndIndex(&'static str),
}

impl Paths {
    /// Returns the default path, if it is the same for all topics.
    pub(crate) fn fixed(self) -> Option<&'static str> {
        match self {
            Self::Whole => None,
            Self::Base(path) | Self::BaseAndIndex(path) => Some(path),
        }
    }
}

/// The request without records with which `doctor` checks a server.
#[cfg(feature = "http")]
pub struct EmptyRequest {
    /// Describes what the real requests for a topic carry.
    pub describe: fn(&str) -> String,
    pub body: &'static [u8],
    pub classify: fn(&Reply<'_>) -> Vec<Answer>,
}
