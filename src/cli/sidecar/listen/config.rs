//! The `[[http]]`, `[[otlp]]` and `[[syslog]]` sections.

use std::error::Error;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use logdrive::Client;
use logdrive::internals::cli::config::{parse_bytes, quoting};
use logdrive::internals::cli::connection::tls::Files;
use serde::Deserialize;

use super::security::{Tls, Tokens};
use crate::parser::time::Zone;
use crate::sidecar::admission::{Policy, RecordLimits};
use crate::sidecar::settings;
use crate::sidecar::settings::Attributes;

/// Default connection limit for plain syslog, where an idle connection needs no buffer.
const SYSLOG_CONNECTIONS: u32 = 8_192;
/// Default connection limit for HTTP and for TLS, which keep buffers per connection.
const BUFFERED_CONNECTIONS: u32 = 1_024;
/// The default size limit of a request, which the OTLP specification recommends.
const REQUEST_BYTES: usize = 64 << 20;
/// The values of `request_bytes_max`. A large request reserves that much address space.
const REQUEST_BYTES_RANGE: RangeInclusive<u64> = 1 << 10..=1 << 30;
/// Like `/dev/log`, a socket is writable for all users by default.
const SOCKET_MODE: u32 = 0o666;

/// The kind of a listener.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Protocol {
    #[default]
    Http,
    /// Serves the same routes as `Http`, but expects OpenTelemetry clients.
    Otlp,
    Syslog,
}

/// What an acknowledgement guarantees.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(super) enum Acknowledge {
    /// The records are in the spool.
    #[default]
    Stored,
    /// The destination has responded to them.
    Delivered,
}

/// Whether a syslog record gets the time in its header.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
enum Timestamp {
    Auto,
    /// It gets the time of arrival.
    None,
}

#[derive(PartialEq)]
pub(super) enum Address {
    Network(SocketAddr),
    Unix { path: PathBuf, mode: u32 },
}

/// The configuration of one listener.
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Listen {
    /// Set from the section's name.
    #[serde(skip)]
    pub protocol: Protocol,
    /// The address, as `IP:PORT`, or for syslog also `unix:PATH`. If it is in use at the start, the
    /// listener retries every second.
    pub listen: String,
    /// Empty for the default destination.
    pub destination: String,
    topic: Option<String>,
    attributes: Attributes,
    severity_min: Option<String>,
    leave_out: Vec<String>,
    drop: Vec<String>,
    drop_where: Vec<String>,
    /// When records are acknowledged: `stored` once they are in the spool, or `delivered` once the
    /// destination has also answered. Default: `stored`.
    pub(super) ack: Acknowledge,
    /// Connections beyond this number are closed. Default: 8,192 for syslog without TLS, otherwise
    /// 1,024.
    connections_max: Option<NonZeroU32>,
    /// Not for syslog. The size limit of a request, as sent and decompressed, from `1KiB` to
    /// `1GiB`. Requests other than OTLP can have at most 4 MiB. A destination needs up to about
    /// twice this size plus 80 MiB of memory for its requests. Default: `64MiB`.
    request_bytes_max: Option<String>,
    /// Require TLS, with the certificate chain in this PEM file. A syslog listener then does not
    /// open UDP. Certificate and token files are reloaded every 10 seconds.
    pub(super) tls_certificate: Option<PathBuf>,
    /// The PEM file with the certificate's private key.
    tls_key: Option<PathBuf>,
    /// Require client certificates (mTLS) that are signed by a CA in this PEM file.
    tls_client_ca: Option<PathBuf>,
    /// Not for syslog. Require `Authorization: Bearer TOKEN`, with one of the lines of this file.
    pub(super) token_file: Option<PathBuf>,
    /// Only for syslog. Keep the header in the message.
    pub(super) raw: bool,
    /// Only for syslog. Take `peer` from the PROXY protocol header of a load balancer, with which
    /// each TCP connection must then start. Let only that balancer reach the port.
    pub(super) proxy_protocol: bool,
    /// The permissions of a Unix socket, such as `"0660"`. Default: writable for all users.
    socket_mode: Option<String>,
    /// Only for syslog. `auto` uses the time in the header, and `none` the time of arrival.
    /// Default: `auto`.
    timestamp: Option<Timestamp>,
    /// Only for syslog. The senders' time zone, since RFC 3164 times have none. Default: `local`.
    timezone: Option<String>,
}

impl Listen {
    /// A listener with default settings.
    pub(crate) fn at(address: &str) -> Self {
        Self { listen: address.to_owned(), ..Self::default() }
    }

    /// Returns the listener's name in logs and metrics.
    pub(crate) fn name(&self) -> String {
        let kind = match self.protocol {
            Protocol::Http => "http",
            Protocol::Otlp => "otlp",
            Protocol::Syslog => "syslog",
        };
        match self.address() {
            Ok(_) => format!("{kind} {}", self.listen),
            Err(_) => format!("{kind} {}", quoting::value(&self.listen)),
        }
    }

    /// Describes the listener's name, transports and authentication.
    pub(crate) fn describe(&self) -> String {
        let has_tls = self.tls_certificate.is_some();
        let mut features = vec![match (self.protocol, self.address()) {
            (_, Ok(Address::Unix { .. })) => "datagrams",
            (Protocol::Syslog, _) if has_tls => "TCP, RELP",
            (Protocol::Syslog, _) => "TCP, RELP, UDP",
            (Protocol::Otlp, _) => "HTTP, gRPC",
            (Protocol::Http, _) => "HTTP",
        }];

        if self.proxy_protocol {
            features.push("PROXY protocol");
        }
        if has_tls {
            features.push("TLS");
        }
        if self.tls_client_ca.is_some() {
            features.push("client certificate required");
        }
        if self.token_file.is_some() {
            features.push("token required");
        }
        format!("{} ({})", self.name(), features.join(", "))
    }

    /// Validates the section and registers its topic.
    pub(crate) fn check(
        &self,
        client: &Client,
        limits: RecordLimits,
    ) -> Result<(), Box<dyn Error>> {
        self.check_conflicts()?;
        self.zone()?;
        self.request_bytes_max()?;
        self.policy(client, limits)?;
        Ok(())
    }

    /// Checks the address, and that the other keys suit it and each other.
    fn check_conflicts(&self) -> Result<(), &'static str> {
        let is_unix = matches!(self.address()?, Address::Unix { .. });
        let is_syslog = self.protocol == Protocol::Syslog;
        let has_tls = self.tls_certificate.is_some();

        if has_tls != self.tls_key.is_some() {
            return Err("set both `tls_certificate` and `tls_key`");
        }
        if !has_tls && self.tls_client_ca.is_some() {
            return Err("`tls_client_ca` requires `tls_certificate`");
        }
        if has_tls && is_unix {
            return Err("a Unix socket cannot use TLS; restrict it with `socket_mode`");
        }
        if is_syslog && self.token_file.is_some() {
            return Err("syslog has no tokens; use `tls_client_ca`");
        }
        if is_syslog && self.request_bytes_max.is_some() {
            return Err("`request_bytes_max` applies only to [[otlp]] and [[http]]");
        }

        if !is_syslog && self.raw {
            return Err("`raw` applies only to [[syslog]]");
        }
        if !is_syslog && (self.timestamp.is_some() || self.timezone.is_some()) {
            return Err("`timestamp` and `timezone` apply only to [[syslog]]");
        }
        if self.proxy_protocol && (!is_syslog || is_unix) {
            return Err("`proxy_protocol` applies only to [[syslog]] on IP:PORT");
        }
        if !is_unix && self.socket_mode.is_some() {
            return Err("`socket_mode` applies only to unix:PATH");
        }
        Ok(())
    }

    /// Validates the certificate and token files.
    pub(crate) fn check_credentials(&self) -> Result<(), Box<dyn Error>> {
        self.tls()?;
        self.tokens().map(drop)
    }

    /// Reads the certificate files. Returns `None` if the listener has no TLS.
    pub(super) fn tls(&self) -> Result<Option<Tls>, Box<dyn Error>> {
        let identity = self.tls_certificate.clone().zip(self.tls_key.clone());
        if identity.is_none() {
            return Ok(None);
        }

        let files = Files { authorities: self.tls_client_ca.clone(), identity };
        Tls::read(&files, self.protocol != Protocol::Syslog).map(Some)
    }

    pub(super) fn tokens(&self) -> Result<Tokens, Box<dyn Error>> {
        Tokens::read(self.token_file.as_deref())
    }

    /// The zone of syslog timestamps that state none. `None` if timestamps are not used.
    pub(super) fn zone(&self) -> Result<Option<Zone>, String> {
        let zone = Zone::new(self.timezone.as_deref())?;
        Ok((self.timestamp != Some(Timestamp::None)).then_some(zone))
    }

    /// The size limit of a request's body, both as sent and decompressed.
    pub(super) fn request_bytes_max(&self) -> Result<usize, &'static str> {
        let Some(text) = &self.request_bytes_max else { return Ok(REQUEST_BYTES) };
        match parse_bytes(text) {
            Some(bytes) if REQUEST_BYTES_RANGE.contains(&bytes) => Ok(bytes as usize),
            Some(_) | None => Err("invalid `request_bytes_max`: use a size from 1KiB to 1GiB"),
        }
    }

    pub(super) fn policy(
        &self,
        client: &Client,
        limits: RecordLimits,
    ) -> Result<Policy, Box<dyn Error>> {
        Ok(Policy {
            stream: settings::stream(Some(client), self.topic.as_deref())?,
            attributes: settings::leading_attributes(client, &self.attributes)?,
            filter: settings::filter(
                self.severity_min.as_deref(),
                &self.leave_out,
                &self.drop,
                &self.drop_where,
            )?,
            limits,
        })
    }

    pub(super) fn address(&self) -> Result<Address, &'static str> {
        match self.listen.strip_prefix("unix:") {
            Some(path) if self.protocol == Protocol::Syslog && !path.is_empty() => {
                let parse =
                    |text: &str| u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777);
                let mode = self.socket_mode.as_deref().map_or(Some(SOCKET_MODE), parse);
                let mode =
                    mode.ok_or("invalid `socket_mode`: use octal digits, such as \"0660\"")?;
                Ok(Address::Unix { path: path.into(), mode })
            }
            _ => self
                .listen
                .parse()
                .map(Address::Network)
                .map_err(|_| "invalid `listen` address: use IP:PORT, such as 127.0.0.1:4318"),
        }
    }

    /// Returns whether both use the same port, so that one may block the other.
    pub(crate) fn shares_port(&self, other: &Self) -> bool {
        match (self.address(), other.address()) {
            (Ok(Address::Network(own)), Ok(Address::Network(other))) => own.port() == other.port(),
            _ => false,
        }
    }

    pub(super) fn connections_max(&self) -> u32 {
        match (self.connections_max, self.protocol, &self.tls_certificate) {
            (Some(limit), ..) => limit.get(),
            (None, Protocol::Syslog, None) => SYSLOG_CONNECTIONS,
            (None, ..) => BUFFERED_CONNECTIONS,
        }
    }
}
