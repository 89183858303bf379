//! Syslog over TCP, TLS, RELP, UDP and Unix datagram sockets.
//!
//! `framing`, `relp` and `header` work on bytes and do no I/O. The [`Encoder`] here turns their
//! results into records. A message without a priority gets the level in its text.

mod datagram;
pub(crate) mod framing;
pub(crate) mod header;
pub(super) mod proxy;
mod relp;
mod stream;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(super) use datagram::Datagrams;
use framing::Frame;
use logdrive::Severity;
use logdrive::internals::cli::record::names::HOST_NAME;
pub(super) use stream::serve;

use super::listener::Listener;
use crate::parser::severity;
use crate::parser::time::PreviousTime;
use crate::sidecar::admission::{Attribute, Message, Records};

/// Turns the frames of one sender into records.
struct Encoder<'a> {
    listener: &'a Listener,
    /// The sender's IP address; `None` on a Unix socket.
    peer: Option<String>,
    /// Whether a message without a hostname gets the address, so that it is not attributed to the
    /// sidecar's own host.
    needs_host: bool,
    /// The severity of the current message. Like `wall_nanos`, it comes from the first fragment and
    /// is reused for the later ones.
    severity: Severity,
    wall_nanos: u64,
    previous: Option<PreviousTime>,
    /// The header of the current message, if the destination is a syslog server.
    relayed: Option<Attribute<'static>>,
    /// The `part` number for the next fragment of a long message. `None` if the message was
    /// filtered out or rejected, so that its remaining fragments are skipped.
    next_part: Option<u32>,
}

impl<'a> Encoder<'a> {
    fn new(listener: &'a Listener, peer: Option<IpAddr>) -> Self {
        let is_remote =
            peer.is_some_and(|ip| ip != Ipv4Addr::LOCALHOST && ip != Ipv6Addr::LOCALHOST);
        let attributes = &listener.source.policy.attributes;
        let has_static_host =
            attributes.iter().any(|(name, _)| name == "host" || name == HOST_NAME);
        Self {
            listener,
            peer: peer.map(|ip| ip.to_string()),
            needs_host: is_remote && !has_static_host,
            severity: Severity::Info,
            wall_nanos: 0,
            previous: None,
            relayed: None,
            next_part: None,
        }
    }

    /// Returns the time in the syslog header, in Unix nanoseconds. Returns `None` if there is none,
    /// it is unreliable, or `timestamp = "none"` is set. A timestamp that is not used is kept as
    /// the `header_time` attribute.
    fn time_of(&mut self, parsed: &mut header::Parsed<'_>) -> Option<u64> {
        let timestamp = parsed.timestamp?;
        let source = &self.listener.source;
        if let Some(zone) = &self.listener.zone {
            let time = timestamp.resolve(zone, &mut self.previous, source.clock.wall_nanos());
            if time.is_some() {
                return time;
            }

            source.unparsed_times.add(1);
            let text = String::from_utf8_lossy(timestamp.text);
            source.warn(
                "timestamp",
                format_args!(
                    "using the time of arrival instead of {text:?}; set `timezone` to the \
                     sender's zone, or `timestamp = \"none\"`"
                ),
            );
        }

        parsed.attributes.push(Attribute::new("header_time", timestamp.text));
        None
    }

    fn encode(&mut self, frame: Frame<'_>, records: &mut Records) {
        let source = &self.listener.source;
        let mut text = frame.bytes;
        while frame.is_last
            && let [rest @ .., b'\n' | b'\r' | 0] = text
        {
            text = rest;
        }

        let mut attributes = Vec::new();
        if frame.is_first {
            if text.is_empty() && frame.is_last {
                return;
            }

            let mut parsed = header::parse(text, self.peer.is_none());
            self.severity =
                parsed.priority.map_or_else(|| severity::of_message(text), severity::of_priority);
            self.wall_nanos =
                self.time_of(&mut parsed).unwrap_or_else(|| source.clock.wall_nanos());
            self.next_part = (!frame.is_last).then_some(1);

            if source.policy.limits.is_syslog {
                let host = if self.needs_host { self.peer.as_deref() } else { None };
                self.relayed = parsed.relay_attribute(host, self.wall_nanos);
            }

            attributes = parsed.attributes;
            if !self.listener.config.raw {
                text =
                    if parsed.is_header_only && self.relayed.is_some() { b"" } else { parsed.text };
            }
        } else if self.next_part.is_none() {
            return;
        }

        attributes.extend(self.relayed.clone());
        if let Some(peer) = &self.peer {
            if self.needs_host && attributes.iter().all(|one| one.name != "host") {
                attributes.push(Attribute::new("host", peer.as_bytes()));
            }
            attributes.push(Attribute::new("peer", peer.as_bytes()));
        }

        let message = Message {
            severity: self.severity,
            wall_nanos: self.wall_nanos,
            attributes: &attributes,
            fields: &[],
            text,
        };
        self.next_part = source.policy.encode_part(&message, self.next_part, records);
    }
}
