//! The configurable parts of an HTTP request.

use std::fmt;
use std::net::IpAddr;

use crate::outputs::sasl::Secret;

/// The request path and query of an HTTP output, and whether it uses TLS.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct HttpOptions {
    /// A percent-encoded path that replaces the protocol's default path.
    pub path: Option<String>,
    /// Percent-encoded parameters that are added to the protocol's own query.
    pub query: String,
    /// The credentials in `query`, which are redacted from error messages.
    pub secrets: Vec<Secret>,
    /// Whether connections use TLS.
    pub is_tls: bool,
    /// Whether the token comes from an OAuth server, and so is not an API key.
    pub has_oauth_token: bool,
    /// Whether requests to a loopback address are sent without gzip.
    pub is_plain_on_loopback: bool,
}

impl fmt::Debug for HttpOptions {
    /// Prints no fields, because some services put a token in the path or query.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpOptions").finish_non_exhaustive()
    }
}

/// Returns whether `host` is this host by its spelling alone.
pub(crate) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}

/// An HTTP request header that the user has configured, with its current value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomHeader {
    /// The header's name, which must be a valid HTTP field name.
    pub name: String,
    /// The value, without control characters.
    pub value: Secret,
    /// The confidential parts of `value`, which are redacted from error messages.
    pub secrets: Vec<Secret>,
}
