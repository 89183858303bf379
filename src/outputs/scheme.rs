//! What an output tells the configuration and the sender about its URL scheme.

use std::fmt;
use std::time::Duration;

use crate::outputs::api::HttpApi;
use crate::outputs::session::{Connect, Options, Routing};

/// The suffix of a URL's topic, as in `logs-{date}`, that selects one index per day. The date comes
/// from each record's timestamp.
pub(crate) const DATED: &str = "-{date}";

/// A URL scheme and the properties of its protocol.
pub struct Scheme {
    /// The text before `://`, without the optional `+tls`.
    pub name: &'static str,
    /// The protocol's name in error messages.
    pub protocol: &'static str,
    /// The default ports without and with TLS.
    pub ports: [u16; 2],
    /// The rule for choosing a server for a batch: any server, or only its partition's leader.
    pub routing: Routing,
    /// Whether batches carry a producer ID and sequence numbers, which let the server detect
    /// duplicates.
    pub is_numbered: bool,
    /// The default of the `acknowledgement.deadline` option.
    pub acknowledgement_deadline: Duration,
    /// Whether a connection carries one request at a time, as in HTTP/1.1. Concurrent requests then
    /// need more connections.
    pub is_serial: bool,
    /// Whether records are sent as structured documents with typed values.
    pub makes_documents: bool,
    /// The option that a topic ending in `-{date}` ([`DATED`]) is shorthand for, as a name and a
    /// value. For Elasticsearch, such a topic in the URL sets `elasticsearch.index` to `daily`.
    /// `None` if the scheme does not support that suffix.
    pub dated: Option<(&'static str, &'static str)>,
    /// The server's API, if this is an HTTP output.
    pub api: Option<&'static HttpApi>,
    /// Takes a client's options, and returns the factory that creates a session (the protocol
    /// state) for each of the client's connections.
    pub connect: fn(Options) -> Connect,
}

impl Scheme {
    /// Returns the default port.
    pub fn port(&self, tls: bool) -> u16 {
        self.ports[usize::from(tls)]
    }

    /// Returns whether the output follows OpenTelemetry's conventions.
    pub(crate) fn is_open_telemetry(&self) -> bool {
        self.api.is_some_and(|api| api.is_open_telemetry)
    }

    /// Returns whether `record.bytes_max` also limits the line of JSON that a record becomes.
    pub(crate) fn limits_lines(&self) -> bool {
        self.api.is_some_and(|api| !api.is_open_telemetry)
    }

    /// Returns whether the output may move a record's attributes into one string field.
    pub(crate) fn may_flatten(&self) -> bool {
        self.api.is_some_and(|api| api.may_flatten)
    }

    /// Returns whether its servers may be logdrive's receivers, which take the ends of instances.
    pub(crate) fn may_take_ends(&self) -> bool {
        self.is_numbered
    }
}

impl fmt::Debug for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for Scheme {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Scheme {}
