//! The configurable parts of an HTTP request.

use std::fmt;

use crate::outputs::sasl::Secret;

/// Where HTTP requests go on a server.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct HttpOptions {
    /// Replaces the protocol's default path. Percent-encoded.
    pub path: Option<String>,
    /// Added to the protocol's query. Percent-encoded.
    pub query: String,
    /// The credentials in `query`.
    pub secrets: Vec<Secret>,
    /// Whether connections use TLS.
    pub is_tls: bool,
}

impl fmt::Debug for HttpOptions {
    /// Prints no fields, because some services put a token in the path or query.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpOptions").finish_non_exhaustive()
    }
}

/// A custom request header with its current value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CustomHeader {
    /// A valid field name.
    pub name: String,
    /// The value, without control characters.
    pub value: Secret,
    /// The parts of `value` that must not appear in messages.
    pub secrets: Vec<Secret>,
}
