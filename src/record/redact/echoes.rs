//! Removes the value of a redacted field from text into which it was formatted without its name.

use std::borrow::Cow;
use std::ops::Range;

use crate::record::redact::REDACTED;
use crate::record::redact::fields::{Unescaped, closing_quote};
use crate::record::value::FieldsBuf;

/// Shorter values would match by chance.
const ECHO_BYTES_MIN: usize = 4;

/// Replaces each occurrence of the sensitive `value` in `body`. In a JSON object, only string
/// values change, so that it stays valid.
pub fn remove_echoes(body: &mut Cow<'_, [u8]>, value: &[u8]) {
    if value.len() < ECHO_BYTES_MIN {
        return;
    }
    let (Ok(text), Ok(value)) = (str::from_utf8(body), str::from_utf8(value)) else { return };
    if !text.contains(value) && !text.contains('\\') {
        return;
    }

    let is_json = FieldsBuf::unbounded().push_json_members(body);
    let found = if is_json { find_in_json(body, value) } else { find(text, value) };
    if found.is_empty() {
        return;
    }

    let mut masked = Vec::with_capacity(body.len());
    let mut copied = 0;
    for range in found {
        masked.extend_from_slice(&body[copied..range.start]);
        masked.extend_from_slice(REDACTED.as_bytes());
        copied = range.end;
    }
    masked.extend_from_slice(&body[copied..]);
    *body = masked.into();
}

/// Earlier replacements are not searched again, which bounds the growth of the text.
fn find(text: &str, value: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut start = 0;
    for part in text.split(REDACTED) {
        for (at, _) in part.match_indices(value) {
            found.push(start + at..start + at + value.len());
        }
        start += part.len() + REDACTED.len();
    }
    found
}

fn find_in_json(json: &[u8], value: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(distance) = json[at..].iter().position(|byte| *byte == b'"')
        && let Some(end) = closing_quote(json, at + distance)
    {
        let start = at + distance + 1;
        at = end + 1;
        if json[at..].trim_ascii_start().starts_with(b":") {
            continue;
        }

        let string = Unescaped::new(json, start..end);
        let decoded = str::from_utf8(&string.bytes).unwrap_or_default();
        found.extend(find(decoded, value).into_iter().map(|range| string.locate(range)));
    }
    found
}
