//! Removes known values from a text: those of redacted fields from a message, and credentials from
//! a server's error.
//!
//! All values are found before any is replaced, because one may contain or overlap another.

use std::borrow::Cow;
use std::ops::Range;

use crate::primitives::sort;
use crate::record::redact::REDACTED;
use crate::record::redact::detect::{ends_with_escape, is_generated};
use crate::record::redact::fields::{Unescaped, closing_quote};
use crate::record::value::FieldsBuf;

/// Shorter values would match by chance.
const ECHO_BYTES_MIN: usize = 4;
/// Alphanumeric parts of a credential of this length are removed too, because a server that quotes
/// it may escape its punctuation.
const PART_BYTES_MIN: usize = 6;

/// Replaces the sensitive `values` where `body` has them as whole words. A generated value cannot
/// be inside a word by chance, and is replaced there too. In a JSON object, only string values
/// change, so that it stays valid.
pub fn remove_echoes<'a>(body: &mut Cow<'_, [u8]>, values: impl IntoIterator<Item = &'a [u8]>) {
    remove_echoes_if(body, &mut values.into_iter(), |_| true);
}

/// Like [`remove_echoes`], but `is_wanted` chooses among the pieces of text that would be replaced.
pub(super) fn remove_echoes_if(
    body: &mut Cow<'_, [u8]>,
    values: &mut dyn Iterator<Item = &[u8]>,
    is_wanted: fn(&[u8]) -> bool,
) {
    let Ok(text) = str::from_utf8(body) else { return };
    let values = values.filter(|value| value.len() >= ECHO_BYTES_MIN);
    let values = values.filter_map(|value| str::from_utf8(value).ok());
    // Most messages repeat no value, and then nothing is allocated.
    let values = Vec::from_iter(values.filter(|value| text.contains(value) || text.contains('\\')));
    if values.is_empty() {
        return;
    }

    let find = |text: &str| {
        let mut found = find_union(text, &values, is_echo);
        found.retain(|range| is_wanted(&text.as_bytes()[range.clone()]));
        found
    };
    let is_json = FieldsBuf::unbounded().push_json_members(body);
    let found = if is_json { find_in_json(body, find) } else { find(text) };
    replace(body, found);
}

/// Returns a server's `text` without the `credentials` that it may quote.
pub(crate) fn without_credentials(text: &str, credentials: &[&[u8]]) -> String {
    let whole = Vec::from_iter(credentials.iter().map(|bytes| String::from_utf8_lossy(bytes)));
    let mut values: Vec<&str> = Vec::new();
    for credential in &whole {
        let parts = credential.split(|it: char| !it.is_ascii_alphanumeric());
        values.extend(parts.filter(|part| part.len() >= PART_BYTES_MIN));
        values.push(credential);
    }

    let mut masked = Cow::from(text.as_bytes());
    replace(&mut masked, find_union(text, &values, |_, _| true));
    String::from_utf8_lossy(&masked).into_owned()
}

fn replace(body: &mut Cow<'_, [u8]>, found: Vec<Range<usize>>) {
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

/// Returns whether the occurrence of a value at `range` is more than a coincidence.
fn is_echo(text: &[u8], range: Range<usize>) -> bool {
    let (before, value, after) = (&text[..range.start], &text[range.clone()], &text[range.end..]);
    let joins = |left: &[u8], right: &[u8]| {
        left.last().is_some_and(u8::is_ascii_alphanumeric)
            && right.first().is_some_and(u8::is_ascii_alphanumeric)
    };

    let is_in_word = joins(before, value) && !ends_with_escape(before) || joins(value, after);
    !is_in_word || is_generated(value)
}

/// Returns the union of the occurrences of `values` for which `counts` holds, as ordered ranges
/// that do not overlap.
fn find_union(
    text: &str,
    values: &[&str],
    counts: fn(&[u8], Range<usize>) -> bool,
) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    for value in values.iter().filter(|value| value.len() >= ECHO_BYTES_MIN) {
        // Earlier replacements are not searched again, which bounds the growth of the text.
        let mut start = 0;
        for part in text.split(REDACTED) {
            let mut from = 0;
            while let Some(range) = find_next(part, from, value) {
                from = range.end;
                if counts(part.as_bytes(), range.clone()) {
                    found.push(start + range.start..start + range.end);
                }
            }
            start += part.len() + REDACTED.len();
        }

        // Merging after each value bounds the number of ranges by the length of the text.
        merge_overlapping(&mut found);
    }
    found
}

/// Returns the next occurrence of `value`, with those that overlap it, as `abab` does in `ababab`.
fn find_next(text: &str, from: usize, value: &str) -> Option<Range<usize>> {
    let first = from + text[from..].find(value)?;
    let mut last = first;
    loop {
        // Skipping to the last overlapping occurrence keeps the time linear.
        let reach = text.floor_char_boundary(last + 2 * value.len() - 1);
        match text[last..reach].rfind(value) {
            Some(0) | None => return Some(first..last + value.len()),
            Some(distance) => last += distance,
        }
    }
}

fn merge_overlapping(ranges: &mut Vec<Range<usize>>) {
    sort::by_key(ranges, |range| range.start);
    ranges.dedup_by(|next, kept| {
        let overlaps = next.start < kept.end;
        if overlaps {
            kept.end = kept.end.max(next.end);
        }
        overlaps
    });
}

/// Applies `find` to each decoded string value, and returns its results as offsets into `json`.
fn find_in_json(json: &[u8], find: impl Fn(&str) -> Vec<Range<usize>>) -> Vec<Range<usize>> {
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
        found.extend(find(decoded).into_iter().map(|range| string.locate(range)));
    }
    found
}
