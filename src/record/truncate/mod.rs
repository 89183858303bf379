//! Shrinks an oversized record by shortening its longest values. JSON in a value stays valid.
//!
//! All values are cut to the same length: the largest at which the record fits, but at least
//! [`VALUE_BYTES_MIN`]. Each cut gets a [`MARKER`], and the record gets the [`FLAG`].
//!
//! The cut depends on the value:
//!
//! * Text: it keeps its start and its end, with `...[truncated]...` between them.
//! * Text in a record above 4 MiB, with `redact`: it keeps only its start.
//! * JSON: it stays valid. Its longest strings are cut first, and then its last members are left
//!   out.
//! * An array or map: it keeps its first members.
//! * An attribute that does not fit although all values are cut to 64 bytes: it is left out.
//! * A formatter's line: if all destinations write that line, only it counts towards the limit.

mod json;

use std::borrow::Cow;

use crate::primitives::names::{LINE_NAME, is_of_line};
use crate::record::given_line::GivenLine;
use crate::record::line::without_line_ending;
use crate::record::utf16::Utf16;
use crate::record::value::{FIELD_HEAD_BYTES, Fields, FieldsBuf, Value};

/// The attribute that is added to a truncated record.
const FLAG: (&[u8], Value<'_>) = (b"truncated", Value::String(b"true"));
/// The text that replaces the bytes removed from a value.
const MARKER: &[u8] = b"...[truncated]...";
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// Values are not shortened below this length. Attributes that still do not fit are omitted.
const VALUE_BYTES_MIN: usize = 64;

/// The message and attributes of a truncated record.
pub(crate) struct Truncated<'a> {
    pub(crate) body: Cow<'a, [u8]>,
    pub(crate) attributes: FieldsBuf,
}

/// Fits a message and its attributes into `budget` bytes, or returns `None` if that is too few.
///
/// If `keeps_end` is set, a shortened value keeps its end as well as its start, because the end of
/// a stack trace has the root cause.
pub(crate) fn fit<'a>(
    body: &'a [u8],
    attributes: Fields<'_>,
    budget: usize,
    keeps_end: bool,
) -> Option<Truncated<'a>> {
    let budget = budget.checked_sub(size(&FLAG, usize::MAX))?;
    let mut spare = budget.checked_sub(body.len().min(VALUE_BYTES_MIN))?;

    // A formatter's line comes first, so that it is never omitted.
    let mut kept = Vec::from_iter(attributes.filter(|(name, _)| is_of_line(name)));
    kept.extend(attributes.filter(|(name, _)| !is_of_line(name)));
    kept.retain(|pair| {
        let Some(rest) = spare.checked_sub(size(pair, VALUE_BYTES_MIN)) else { return false };
        spare = rest;
        true
    });

    let limit = largest_limit(budget, |limit| {
        body.len().min(limit) + kept.iter().map(|it| size(it, limit)).sum::<usize>() <= budget
    });

    kept.push(FLAG);
    let mut attributes = FieldsBuf::unbounded();
    for field in kept {
        copy(&mut attributes, field, limit, keeps_end);
    }
    Some(Truncated { body: shorten(body, limit, keeps_end), attributes })
}

/// Returns the largest length limit of a value, up to `limit_max`, at which everything `fits`. It
/// is at least [`VALUE_BYTES_MIN`].
fn largest_limit(limit_max: usize, fits: impl Fn(usize) -> bool) -> usize {
    let mut limit = VALUE_BYTES_MIN;
    let mut too_large = limit_max + 1;
    while limit + 1 < too_large {
        let middle = limit.midpoint(too_large);
        if fits(middle) {
            limit = middle;
        } else {
            too_large = middle;
        }
    }
    limit
}

/// Returns a record without what a file or stream does not show beside a formatter's line, or
/// `None` if it has no such line.
pub(crate) fn to_line<'a>(body: &'a [u8], attributes: Fields<'_>) -> Option<Truncated<'a>> {
    let is_shown = GivenLine::of(attributes, body)?.is_message;

    let mut kept = FieldsBuf::unbounded();
    for (name, value) in attributes.filter(|(name, _)| is_of_line(name)) {
        kept.push(name, value);
    }

    let body = if is_shown { body } else { MARKER }.into();
    Some(Truncated { body, attributes: kept })
}

fn size((name, value): &(&[u8], Value<'_>), limit: usize) -> usize {
    FIELD_HEAD_BYTES + name.len() + value.with_encoded(<[u8]>::len).min(limit)
}

/// Appends a field to `out`, with its value shortened to at most `limit` bytes. An array or map
/// keeps its first members. If `keeps_end` is set, a string loses its middle instead of its end.
fn copy(out: &mut FieldsBuf, (name, value): (&[u8], Value<'_>), limit: usize, keeps_end: bool) {
    match value {
        Value::String(line) if name == LINE_NAME.as_bytes() && line.len() > limit => {
            out.push(name, Value::String(&shorten_line(line, limit, keeps_end)));
        }
        Value::String(text) => out.push(name, Value::String(&shorten(text, limit, keeps_end))),
        Value::Bytes(bytes) => out.push(name, Value::Bytes(&shorten(bytes, limit, keeps_end))),
        Value::Array(members) | Value::Map(members) => {
            if out.open(name, value.kind(), 0) {
                let mut room = limit;
                for member in members {
                    if size(&member, VALUE_BYTES_MIN) > room {
                        break;
                    }
                    let limit = room - size(&member, 0);
                    copy(out, member, limit, keeps_end);
                    room -= size(&member, limit);
                }
                out.close();
            }
        }
        _ => out.push(name, value),
    }
}

/// Like [`shorten`], but keeps the charset and line ending of a formatter's `line`.
fn shorten_line(line: &[u8], limit: usize, keeps_end: bool) -> Vec<u8> {
    let shorten_text = |line: &[u8], limit: usize| {
        let start = if line.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK } else { b"" };
        let (text, end) = line.split_at(without_line_ending(line).len());
        let room = limit - start.len() - end.len();
        [start, &shorten(&text[start.len()..], room, keeps_end), end].concat()
    };

    match Utf16::of(line) {
        Some(order) => order.encode(&shorten_text(order.decode(line).as_bytes(), limit / 2)),
        None => shorten_text(line, limit),
    }
}

fn shorten(value: &[u8], limit: usize, keeps_end: bool) -> Cow<'_, [u8]> {
    if value.len() <= limit {
        return value.into();
    }

    // A formatter may put a separator before or after each document.
    let before = value.strip_prefix(b", ").or_else(|| value.strip_prefix(b","));
    let (before, document) = value.split_at(value.len() - before.unwrap_or(value).len());
    let after = document.strip_suffix(b"\0").or_else(|| document.strip_suffix(b","));
    let (document, after) = document.split_at(after.unwrap_or(document).len());
    if let Some(document) = json::shorten(document, limit - before.len() - after.len(), keeps_end) {
        return [before, &document, after].concat().into();
    }

    let room = limit - MARKER.len();
    let tail_bytes = if keeps_end { room / 4 } else { 0 };
    let head = room - tail_bytes;
    let tail = value.len() - tail_bytes;

    // Neither cut may split a UTF-8 character.
    let is_boundary = |at: &usize| value.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    let head = (head - 3..=head).rfind(is_boundary).unwrap_or(head);
    let tail = (tail..=tail + 3).find(is_boundary).unwrap_or(tail);
    [&value[..head], MARKER, &value[tail..]].concat().into()
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_result_fits_and_stays_utf8(
            lengths in prop::collection::vec(0..400_usize, 1..40),
            budget in 100..4000_usize,
            keeps_end: bool,
        ) {
            let values: Vec<_> = lengths.iter().map(|length| "a€😀".repeat(*length)).collect();
            let mut given = FieldsBuf::unbounded();
            for (index, value) in values[1..].iter().enumerate() {
                match index % 3 {
                    0 => assert!(given.push_json("map", format!(r#"{{"a":[1,"{value}"],"b":2}}"#).as_bytes())),
                    _ => given.push("name", Value::String(value.as_bytes())),
                }
            }
            let Truncated { body, attributes } =
                fit(values[0].as_bytes(), given.fields(), budget, keeps_end).unwrap();
            let bytes = str::from_utf8(&body).unwrap().len() + attributes.fields().as_bytes().len();
            prop_assert!(bytes <= budget);
            for (name, value) in attributes.fields() {
                prop_assert!(crate::record::json::is_lossless(value));
                prop_assert_eq!(name == b"map", value.kind().is_nested());
            }
        }
    }

    #[test]
    fn a_line_keeps_its_charset_and_ending() {
        let line = format!("\u{feff}{{\"message\":\"{}\"}}\r\n", "é".repeat(900));
        for order in [Utf16::Little, Utf16::Big] {
            let short = order.decode(&shorten_line(&order.encode(line.as_bytes()), 100, false));
            assert_eq!(short, "\u{feff}{\"truncated\":\"true\"}\r\n");
        }
        assert!(shorten_line(&[&[0xe9; 900][..], b"\r\n"].concat(), 64, false).ends_with(b".\r\n"));
    }

    #[test]
    fn a_document_keeps_the_separators_around_it() {
        for (before, after) in [(", ", "\r\n"), ("", "\0"), ("", ",")] {
            let line = format!(r#"{before}{{"a":"{}","b":"{0}"}}{after}"#, "x\\n".repeat(900));
            let short = String::from_utf8(shorten_line(line.as_bytes(), 300, false)).unwrap();
            let document = short.strip_prefix(before).unwrap().strip_suffix(after).unwrap();
            assert!(serde_json::from_str::<serde_json::Value>(document).is_ok(), "{short}");
        }
    }

    #[test]
    fn only_the_longest_values_are_shortened() {
        let trace = format!("start{}root cause", "x".repeat(5000));
        let mut given = FieldsBuf::default();
        given.push("trace", Value::String(trace.as_bytes()));
        given.push("id", Value::Signed(7));
        let record = fit(b"failed", given.fields(), 1024, true).unwrap();
        let attributes = Vec::from_iter(record.attributes.fields());
        let Value::String(trace) = attributes[0].1 else { panic!("{attributes:?}") };
        assert!(trace.starts_with(b"start") && trace.ends_with(b"root cause") && trace.len() > 950);
        assert_eq!(&*record.body, b"failed");
        assert_eq!(attributes[1..], [(&b"id"[..], Value::Signed(7)), FLAG]);
    }
}
