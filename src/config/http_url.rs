//! The URL of an HTTP server other than the destination, such as an issuer of tokens.

use std::fmt;

use crate::outputs::request::is_loopback;
use crate::outputs::transport::host::{authority, parse_host};

const URL_BYTES_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpUrl {
    pub is_tls: bool,
    /// A name or an address, without brackets.
    pub host: String,
    pub port: u16,
    /// The path and the query.
    pub target: String,
}

impl HttpUrl {
    /// Returns `None` unless `text` is an `http` or `https` URL without a user or a fragment.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.trim().split_once("://")?;
        let is_tls = scheme.eq_ignore_ascii_case("https");
        let is_http = is_tls || scheme.eq_ignore_ascii_case("http");
        let is_legal = rest.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#');
        if !is_http || !is_legal || text.len() > URL_BYTES_MAX {
            return None;
        }

        let (server, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = parse_host(server, if is_tls { 443 } else { 80 }).ok()?;
        let slash = if target.starts_with('/') { "" } else { "/" };
        Some(Self { is_tls, host, port, target: format!("{slash}{target}") })
    }

    pub fn is_loopback(&self) -> bool {
        is_loopback(&self.host)
    }

    /// Returns the host, with its port unless that is the default. Some issuers copy it from the
    /// request into the token, where servers compare it literally.
    pub(crate) fn authority(&self) -> String {
        let default = if self.is_tls { ":443" } else { ":80" };
        authority(&self.host, self.port).trim_end_matches(default).to_owned()
    }
}

impl fmt::Display for HttpUrl {
    /// Omits the query.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "https" } else { "http" };
        let path = self.target.split('?').next().unwrap_or_default();
        write!(f, "{scheme}://{}{path}", self.authority())
    }
}
