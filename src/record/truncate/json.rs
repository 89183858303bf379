//! Shortens a JSON document so that it stays valid.
//!
//! The longest strings are cut first. If that is not enough, the last members are left out. All
//! other bytes stay as they are. A binding may already have cut off the end of a huge document, so
//! that is accepted too.

use crate::record::json::read_escape;
use crate::record::truncate::{MARKER, VALUE_BYTES_MIN, largest_limit};

/// The member that replaces the last members of an object.
const OBJECT_MARKER: &[u8] = br#""truncated":"true""#;
/// Deeper documents are cut like any text.
const DEPTH_MAX: usize = 256;

#[derive(Clone, Copy)]
enum Token<'a> {
    /// The text between two quotation marks.
    String(&'a [u8]),
    Byte(u8),
}

/// Returns `text` in at most `bytes_max` bytes, or `None` unless it is a JSON object or array.
pub(super) fn shorten(text: &[u8], bytes_max: usize, keeps_end: bool) -> Option<Vec<u8>> {
    let is_whole = check(text)?;

    // Only long strings matter, which bounds the memory and the search.
    let long = Vec::from_iter(tokens(text).filter_map(|token| match token {
        Token::String(string) if string.len() > VALUE_BYTES_MIN => Some(string.len()),
        Token::String(_) | Token::Byte(_) => None,
    }));
    let room = bytes_max.saturating_sub(if is_whole { 0 } else { DEPTH_MAX + 2 * MARKER.len() });
    let saved = |limit| long.iter().map(|bytes| bytes.saturating_sub(limit)).sum::<usize>();
    let limit = largest_limit(room, |limit| text.len() - saved(limit) <= room);

    let mut out = Vec::new();
    for token in tokens(text) {
        match token {
            Token::String(string) => append_string(&mut out, string, limit, keeps_end),
            Token::Byte(byte) => out.push(byte),
        }
    }

    if is_whole && out.len() <= bytes_max { Some(out) } else { first_members(&out, bytes_max) }
}

fn tokens(mut rest: &[u8]) -> impl Iterator<Item = Token<'_>> {
    std::iter::from_fn(move || {
        let (&byte, after) = rest.split_first()?;
        if byte != b'"' {
            rest = after;
            return Some(Token::Byte(byte));
        }

        let mut end = 0;
        while after.get(end).is_some_and(|byte| *byte != b'"') {
            end += if after[end] == b'\\' { 2 } else { 1 };
        }
        rest = after.get(end + 1..).unwrap_or_default();
        Some(Token::String(after.get(..end).unwrap_or(after)))
    })
}

/// Returns whether the document is complete, or `None` if `text` does not have the form of JSON.
fn check(text: &[u8]) -> Option<bool> {
    let start = text.trim_ascii_start();
    let is_object = start.strip_prefix(b"{").is_some_and(|it| it.trim_ascii().starts_with(b"\""));
    let is_array = start.starts_with(b"[") && start.trim_ascii_end().ends_with(b"]");
    if !is_object && !is_array {
        return None;
    }

    let mut depth = 0;
    let mut is_whole = false;
    for token in tokens(start) {
        match token {
            Token::Byte(byte) if byte.is_ascii_whitespace() => {}
            _ if is_whole => return None,
            Token::Byte(b'{' | b'[') if depth < DEPTH_MAX => depth += 1,
            Token::Byte(b'}' | b']') => {
                depth -= 1;
                is_whole = depth == 0;
            }
            Token::String(_) | Token::Byte(b',' | b':' | b'.' | b'+' | b'-') => {}
            Token::Byte(byte) if byte.is_ascii_alphanumeric() => {}
            Token::Byte(_) => return None,
        }
    }
    Some(is_whole)
}

/// Appends `string` in quotes, and cuts it to `limit` bytes between two characters.
fn append_string(out: &mut Vec<u8>, string: &[u8], limit: usize, keeps_end: bool) {
    out.push(b'"');
    if string.len() <= limit {
        out.extend_from_slice(string);
    } else {
        let room = limit - MARKER.len();
        let tail_bytes = if keeps_end { room / 4 } else { 0 };
        let head = boundaries(string).take_while(|at| *at <= room - tail_bytes).last();
        let tail = boundaries(string).find(|at| *at >= string.len() - tail_bytes);

        out.extend_from_slice(&string[..head.unwrap_or(0)]);
        out.extend_from_slice(MARKER);
        out.extend_from_slice(&string[tail.unwrap_or(string.len())..]);
    }
    out.push(b'"');
}

/// Yields the offsets at which a character or an escape sequence begins.
fn boundaries(string: &[u8]) -> impl Iterator<Item = usize> {
    let next = |&at: &usize| match string.get(at..)? {
        [] => None,
        escape @ [b'\\', ..] => Some(at + read_escape(escape).map_or(2, |(_, bytes)| bytes)),
        [_, rest @ ..] => Some(at + 1 + rest.iter().take_while(|it| *it & 0xc0 == 0x80).count()),
    };
    std::iter::successors(Some(0), next).filter(|at| *at <= string.len())
}

/// Keeps the members of `document` that fit, and closes the objects and arrays around them.
fn first_members(document: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let line_ending = &document[document.trim_ascii_end().len()..];
    let room = bytes_max.checked_sub(line_ending.len() + MARKER.len() + 2)?;

    // A member can begin after an opening bracket or a comma.
    let mut at = 0;
    let mut open = Vec::new();
    let mut cut = 0;
    let mut open_at_cut = Vec::new();
    for token in tokens(document) {
        at += match token {
            Token::String(string) => string.len() + 2,
            Token::Byte(_) => 1,
        };
        match token {
            Token::Byte(b'{') => open.push(b'}'),
            Token::Byte(b'[') => open.push(b']'),
            Token::Byte(b'}' | b']') => {
                open.pop();
            }
            Token::String(_) | Token::Byte(_) => {}
        }

        if at + open.len() > room {
            break;
        }
        if matches!(token, Token::Byte(b'{' | b'[' | b',')) {
            cut = at;
            open_at_cut.clone_from(&open);
        }
    }

    let mut out = document[..cut].to_vec();
    match open_at_cut.last()? {
        b'}' => out.extend_from_slice(OBJECT_MARKER),
        _ => out.extend_from_slice(&[b"\"", MARKER, b"\""].concat()),
    }
    out.extend(open_at_cut.iter().rev());
    out.extend_from_slice(line_ending);
    Some(out)
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use fastrand::Rng;

    use super::*;

    fn value(rng: &mut Rng, depth: u32) -> String {
        let pieces = ["a", "é", "😀", r"\\", r#"\""#, r"\n", r"\u00e9", r"\ud83d\ude00", "},["];
        let count = rng.usize(..12);
        match if depth == 0 { 0 } else { rng.u32(..4 + 60 * (depth / 3)) } {
            0 => {
                let members =
                    (0..=count).map(|at| format!(r#""k{at}": {}"#, value(rng, depth + 1)));
                format!("{{{}}}", Vec::from_iter(members).join(", "))
            }
            1 => {
                format!("[{}]", Vec::from_iter((0..count).map(|_| value(rng, depth + 1))).join(","))
            }
            kind if kind % 2 == 0 => ["null", "-1.5e+3", "true"][count % 3].to_owned(),
            _ => {
                let text = (0..count * count).map(|_| pieces[rng.usize(..pieces.len())]);
                format!("\"{}\"", String::from_iter(text))
            }
        }
    }

    #[test]
    fn a_document_stays_valid_at_any_limit_even_if_its_end_is_missing() {
        let rng = &mut Rng::with_seed(66);
        for _ in 0..300 {
            let whole = value(rng, 0) + "\r\n";
            let length = if rng.bool() { whole.len() } else { rng.usize(2..whole.len()) };
            if length <= VALUE_BYTES_MIN {
                continue;
            }
            let limit = rng.usize(VALUE_BYTES_MIN..length);
            let short = shorten(&whole.as_bytes()[..length], limit, rng.bool()).unwrap();
            let text = String::from_utf8(short).unwrap();
            assert!(serde_json::from_str::<serde_json::Value>(&text).is_ok(), "{text}");
            assert!(text.len() <= limit && (length < whole.len() || text.ends_with("}\r\n")));
        }
    }

    #[test]
    fn only_the_longest_string_changes() {
        let document = format!(r#"{{"a": "start{}end", "b": 1.50}}"#, "x".repeat(5000));
        let short = String::from_utf8(shorten(document.as_bytes(), 200, true).unwrap()).unwrap();
        assert!(short.starts_with(r#"{"a": "startx"#) && short.ends_with(r#"xend", "b": 1.50}"#));
        assert_eq!(short.len(), 200);
    }

    #[test]
    fn other_text_is_declined() {
        for text in ["[INFO] [main]", "{user=ada}", r#"{"a":1} and more"#, "[a/b]", "plain"] {
            assert_eq!(shorten(text.as_bytes(), 64, true), None, "{text}");
        }
    }
}
