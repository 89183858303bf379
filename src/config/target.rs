//! The servers of a destination, and the syntax of host lists.

use crate::config::error::{ConfigError, excerpt};
use crate::outputs::Scheme;
use crate::outputs::session::Routing;
use crate::outputs::transport::host::parse_host;

pub(super) const HOSTS_MAX: usize = 256;
/// The prefixes that mark a discovery source in a list of hosts, as in `srv=NAME`. They are
/// unambiguous, because a host name cannot contain `=`.
const SOURCES: &[&str] = &["file=", "srv=", "zookeeper="];

/// The protocol and servers of a destination.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The output's protocol and routing.
    pub scheme: &'static Scheme,
    /// How batches are assigned to servers. It follows from `scheme`.
    pub mode: TargetMode,
    /// Whether connections are encrypted: the scheme ends in `+tls`.
    pub tls: bool,
    /// Distinct host names or addresses, with their ports. IPv6 addresses have no brackets. A local
    /// output has no hosts.
    pub hosts: Vec<(String, u16)>,
}

/// How batches are assigned to servers.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetMode {
    /// The hosts are the bootstrap servers of one cluster, in which each partition has a leader.
    Kafka,
    /// The hosts are independent servers, any of which accepts any batch.
    Receivers,
}

impl Target {
    /// Creates a target for `hosts` that use `scheme`.
    pub fn new(scheme: &'static Scheme, tls: bool, hosts: Vec<(String, u16)>) -> Self {
        let mode = match scheme.routing {
            Routing::Partitions => TargetMode::Kafka,
            Routing::AnyServer => TargetMode::Receivers,
        };
        Self { scheme, mode, tls, hosts }
    }

    /// Returns the scheme's default port.
    pub fn port(&self) -> u16 {
        self.scheme.port(self.tls)
    }

    /// Parses a value of the `standby` option, whose default port is that of the first host.
    pub(super) fn standby(&self, list: Option<&str>) -> Vec<(String, u16)> {
        let port = self.hosts.first().map_or(self.port(), |(_, port)| *port);
        let hosts = list.iter().flat_map(|text| text.split(','));
        hosts.filter_map(|text| parse_host(text.trim(), port).ok()).collect()
    }
}

pub(super) fn parse_hosts(authority: &str, port: u16) -> Result<Vec<(String, u16)>, ConfigError> {
    let mut hosts = Vec::new();
    for text in authority.split(',').map(str::trim) {
        let host = parse_host(text, port).map_err(|error| ConfigError::Url(error.to_string()))?;
        if hosts.contains(&host) {
            return Err(ConfigError::Url(format!("the host `{}` is given twice", excerpt(text))));
        }

        hosts.push(host);
        if hosts.len() > HOSTS_MAX {
            return Err(ConfigError::Url(format!("more than {HOSTS_MAX} hosts")));
        }
    }
    Ok(hosts)
}

/// Reads `http://host:port`.
pub(super) fn parse_proxy(url: &str) -> Option<(String, u16)> {
    parse_host(url.trim().strip_prefix("http://")?.trim_end_matches('/'), 80).ok()
}

/// Returns whether `text` is a valid host, or a discovery source such as `srv=NAME` or `file=PATH`.
pub(super) fn is_place(text: &str) -> bool {
    let is_source = SOURCES.iter().any(|source| text.starts_with(source));
    (is_source && !text.contains(char::is_control)) || parse_host(text, 1).is_ok()
}
