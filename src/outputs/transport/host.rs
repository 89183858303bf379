//! Parses `host`, `host:port` and `[IPv6]:port`, for URLs, discovery files and ZooKeeper.
//!
//! The result is a syntactically valid host name or address with a non-zero port. Nothing is
//! resolved.

use std::net::Ipv6Addr;

/// An error message quotes at most this many characters of a malformed host.
const SHOWN_MAX: usize = 64;

/// Why a host is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    #[error("a host is empty; expected host:port,host:port")]
    Empty,
    /// The host contains a percent escape. The error message omits the host, because text such as
    /// `user:password%40host` would reveal a password.
    #[error("percent escapes are not allowed in a host name")]
    Escape,
    #[error("`{0}` has no closing bracket")]
    NoBracket(String),
    #[error("`{0}` has no IPv6 address in its brackets")]
    NoAddress(String),
    #[error("`{0}` is not a host name or address")]
    NoName(String),
    #[error("`{0}` has no valid port (1 to 65535); put IPv6 addresses in brackets")]
    NoPort(String),
}

pub(crate) use crate::sys::os::host_name as own_name;

/// Parses one host. Names are converted to lower case, and the port defaults to `port_default`.
pub fn parse_host(text: &str, port_default: u16) -> Result<(String, u16), HostError> {
    if text.contains('%') {
        return Err(HostError::Escape);
    }
    if text.is_empty() || text.strip_prefix(':').is_some_and(|port| !port.contains(':')) {
        return Err(HostError::Empty);
    }

    let shown = || {
        // As in `user:password@host` or `host;password=secret`.
        if text.contains(['@', '=']) {
            return "(hidden)".to_owned();
        }
        let mut shown: String = text.chars().take(SHOWN_MAX).flat_map(char::escape_debug).collect();
        if text.chars().nth(SHOWN_MAX).is_some() {
            shown.push('…');
        }
        shown
    };

    let (host, port) = if let Some(bracketed) = text.strip_prefix('[') {
        let (address, port) =
            bracketed.split_once(']').ok_or_else(|| HostError::NoBracket(shown()))?;
        let address: Ipv6Addr = address.parse().map_err(|_| HostError::NoAddress(shown()))?;
        (address.to_string(), port)
    } else {
        let (host, port) = text.split_at(text.find(':').unwrap_or(text.len()));
        if !is_host_name(host) {
            return Err(HostError::NoName(shown()));
        }
        (host.to_ascii_lowercase(), port)
    };

    let number = match port.strip_prefix(':') {
        Some(digits) if digits.bytes().all(|byte| byte.is_ascii_digit()) => digits.parse().ok(),
        Some(_) => None,
        None if port.is_empty() => Some(port_default),
        None => None,
    };
    match number {
        Some(number) if number > 0 => Ok((host, number)),
        Some(_) | None => Err(HostError::NoPort(shown())),
    }
}

/// Formats `host:port`, with an IPv6 address in brackets.
pub fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Returns whether `host` consists of 1 to 253 bytes (the DNS limit) of letters, digits, `-`, `_`
/// and `.`.
fn is_host_name(host: &str) -> bool {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=253).contains(&host.len()) && host.bytes().all(legal)
}
