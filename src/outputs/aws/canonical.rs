//! The canonical forms of a path and a query, which a signature covers.

use percent_encoding::percent_decode_str;

use crate::outputs::http::percent::escape;
use crate::primitives::sort;

/// Removes empty and dot segments, and encodes the others a second time.
pub(super) fn path(encoded: &str) -> String {
    let mut segments = Vec::new();
    for segment in encoded.split('/') {
        match segment {
            "" | "." => {}
            ".." => {
                segments.pop();
            }
            _ => segments.push(escape(segment.as_bytes())),
        }
    }

    let end = if encoded.ends_with('/') && !segments.is_empty() { "/" } else { "" };
    format!("/{}{end}", segments.join("/"))
}

/// Sorts the parameters of a query, and gives each its canonical spelling.
pub(super) fn query(encoded: &str) -> String {
    let mut pairs = parameters(encoded);
    sort::ascending(&mut pairs);
    join(&pairs)
}

/// Like [`query`], but keeps the order, on which the meaning of a repeated parameter depends.
pub(super) fn unsorted_query(encoded: &str) -> String {
    join(&parameters(encoded))
}

fn parameters(query: &str) -> Vec<(String, String)> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(name, value)| (escape(&unescape(name)), escape(&unescape(value)))).collect()
}

fn join(pairs: &[(String, String)]) -> String {
    Vec::from_iter(pairs.iter().map(|(name, value)| format!("{name}={value}"))).join("&")
}

/// Decodes part of a query as servers do, for which `+` is a space.
fn unescape(text: &str) -> Vec<u8> {
    percent_decode_str(&text.replace('+', " ")).collect()
}
