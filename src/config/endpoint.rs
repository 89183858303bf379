//! The meaning of a URL's path and query for the HTTP outputs.
//!
//! A path that is a valid topic name is the topic, as for every other output. Any other path is
//! the server's endpoint.
//!
//! The forms of URL are listed in `docs/configuration.md`.

use percent_encoding::percent_encode_byte;

use crate::config::percent::starts_with_byte;

use crate::config::percent::decode;
use crate::outputs::api::{OTLP_PATH, Paths};
use crate::primitives::names::is_topic;

/// The usual limit of a server's request line.
const TARGET_BYTES_MAX: usize = 8 << 10;

/// Splits the path of a URL, given without its leading slash, into the HTTP request path
/// (`None` for the default) and the topic (empty if there is none).
///
/// `is_prefixed` is true for schemes such as `otlp+https`. Their URL is an ordinary HTTP URL,
/// so its path is interpreted as an endpoint even if it would be a valid topic name.
pub(super) fn split(paths: Paths, path: &str, is_prefixed: bool) -> (Option<String>, &str) {
    let names_topic = decode(path).is_ok_and(|topic| is_topic(&topic));
    if names_topic && !is_prefixed {
        return (None, path);
    }

    let trimmed = path.trim_end_matches('/');
    match paths {
        Paths::Whole => (Some(format!("/{path}")), ""),
        Paths::Base(suffix) => (path_below(trimmed, suffix), ""),
        Paths::BaseAndIndex(suffix) => {
            let (base, last) = trimmed.rsplit_once('/').unwrap_or(("", trimmed));
            let has_suffix = suffix.strip_prefix('/') == Some(last);
            let index = if has_suffix { base.rsplit('/').next().unwrap_or("") } else { last };
            (path_below(base, suffix), index)
        }
    }
}

/// Returns `/base` with `suffix` at its end once, or `None` for an empty base.
fn path_below(base: &str, suffix: &str) -> Option<String> {
    if base.is_empty() {
        return None;
    }

    let path = format!("/{base}");
    Some(if path.ends_with(suffix) { path } else { path + suffix })
}

/// Whether a path, without its first slash, is a well-known OTLP endpoint.
pub(super) fn is_otlp(path: &str) -> bool {
    let path = path.trim_end_matches('/');
    let base = path.strip_suffix(OTLP_PATH).and_then(|base| base.rsplit('/').next());
    path == &OTLP_PATH[1..] || matches!(base, Some("otlp" | "opentelemetry"))
}

/// Whether `text` is an absolute path by RFC 3986, without escaped control characters.
pub(super) fn is_path(text: &str) -> bool {
    text.starts_with('/')
        && text.len() <= TARGET_BYTES_MAX
        && text.bytes().all(is_path_byte)
        && decode(text).is_ok_and(|path| !path.contains(char::is_control))
}

pub(super) fn is_query(text: &str) -> bool {
    text.len() <= TARGET_BYTES_MAX && !text.contains(char::is_control)
}

fn is_path_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/%".contains(&byte)
}

/// Percent-encodes what a query may not contain. Existing escapes are kept.
pub(super) fn escape_query(query: &str) -> String {
    let escape = |(at, byte)| match byte {
        b'%' if !starts_with_byte(&query[at + 1..]) => "%25",
        _ if is_path_byte(byte) || byte == b'?' => &query[at..=at],
        _ => percent_encode_byte(byte),
    };
    query.bytes().enumerate().map(escape).collect()
}
