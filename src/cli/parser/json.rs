//! Splits a JSON object into its top-level members without allocating.
//!
//! serde_json allocates for every line with an escape or a nested value. Nested values are only
//! delimited here; they are parsed if the destination keeps types.

use logdrive::internals::cli::record;
use logdrive::internals::cli::record::FieldsBuf;
use logdrive::internals::cli::record::json::read_escape;
use memchr::{memchr, memchr2};

/// A line with a longer field name is shipped as text.
pub(super) const NAME_BYTES_MAX: usize = 1024;

/// A member's value, as written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    /// A string without its quotes that has no escapes.
    Plain(&'a [u8]),
    /// A string that contains backslash escapes, without its quotes and not yet unescaped.
    Escaped(&'a [u8]),
    /// A number, boolean, null, array or object.
    Other(&'a [u8]),
}

impl<'a> Value<'a> {
    pub(crate) fn raw(self) -> &'a [u8] {
        let (Self::Plain(raw) | Self::Escaped(raw) | Self::Other(raw)) = self;
        raw
    }

    pub(crate) fn is_object(self) -> bool {
        matches!(self, Self::Other([b'{', ..]))
    }

    /// Appends the unescaped string, or the JSON text of any other value.
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        match self {
            Self::Escaped(raw) => unescape(raw, out),
            Self::Plain(raw) | Self::Other(raw) => out.extend_from_slice(raw),
        }
    }

    /// Returns the unescaped string, or the JSON text of any other value. `buffer` is overwritten
    /// to hold the result only if there are escapes.
    #[inline]
    pub(crate) fn text(self, buffer: &'a mut Vec<u8>) -> &'a [u8] {
        let Self::Escaped(raw) = self else { return self.raw() };
        buffer.clear();
        unescape(raw, buffer);
        buffer
    }
}

/// The value of one member of a JSON object, with the member's index in the object.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) index: usize,
    pub(crate) value: Value<'a>,
}

/// Appends a [`Value::Other`] with its type, or as a string if it is invalid or nested too deeply.
pub(crate) fn push_typed(out: &mut FieldsBuf, name: &[u8], raw: &[u8]) {
    if out.push_json(name, raw) {
        return;
    }

    let value = match raw {
        b"NaN" => record::Value::Double(f64::NAN),
        b"Infinity" => record::Value::Double(f64::INFINITY),
        b"-Infinity" => record::Value::Double(f64::NEG_INFINITY),
        _ => record::Value::String(raw),
    };
    out.push(name, value);
}

/// Returns whether `name` is one of `fields`, in upper or lower case.
pub(super) fn is_among(name: &[u8], fields: &[&str]) -> bool {
    fields.iter().any(|field| field.as_bytes().eq_ignore_ascii_case(name))
}

/// A short member name with its quotes and colon, to be recognized with one comparison.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    word: u128,
    mask: u128,
    length: usize,
}

impl Key {
    pub(crate) fn new(escaped: &[u8]) -> Option<Self> {
        let mut bytes = [0; size_of::<u128>()];
        let length = escaped.len() + 3;
        let [open, name @ .., close, colon] = bytes.get_mut(..length)? else { return None };
        name.copy_from_slice(escaped);
        [*open, *close, *colon] = *b"\"\":";
        let mask = u128::MAX >> (8 * (bytes.len() - length));
        Some(Self { word: u128::from_le_bytes(bytes), mask, length })
    }
}

/// Reads the names and values of a structured line in turn.
pub(crate) trait MemberReader<'a> {
    /// Whether a string can be told from a number or null.
    const HAS_TYPES: bool;

    /// May consume the next name if it equals `key`. Returns whether it did.
    fn skip_key(&mut self, key: &Key) -> bool;

    /// Consumes a name, which is still escaped.
    fn next_name(&mut self) -> Option<&'a [u8]>;

    /// Consumes the value after a name, and the separator after it.
    fn next_value(&mut self) -> Option<Value<'a>>;

    /// Returns whether the members that were read are the whole line.
    fn is_complete(&self) -> bool;
}

/// Iterates over the members of a JSON object. It yields each name, still escaped, with its value,
/// and stops at the first syntax error.
pub(crate) struct Members<'a> {
    rest: &'a [u8],
    is_complete: bool,
}

impl<'a> Members<'a> {
    /// Returns `None` unless `text` starts like an object with at least one member.
    pub(crate) fn of(text: &'a [u8]) -> Option<Self> {
        let rest = text.trim_ascii_start().strip_prefix(b"{")?.trim_ascii_start();
        rest.starts_with(b"\"").then_some(Self { rest, is_complete: false })
    }
}

impl<'a> MemberReader<'a> for Members<'a> {
    const HAS_TYPES: bool = true;

    fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// It compares 16 bytes at once, so it always returns false if fewer remain.
    #[inline(always)]
    fn skip_key(&mut self, key: &Key) -> bool {
        let word = self.rest.first_chunk().map(|bytes| u128::from_le_bytes(*bytes));
        let is_next = word.is_some_and(|word| word & key.mask == key.word);
        if is_next {
            self.rest = &self.rest[key.length..];
        }
        is_next
    }

    #[inline(always)]
    fn next_name(&mut self) -> Option<&'a [u8]> {
        let (name, rest) = string(std::mem::take(&mut self.rest))?;
        self.rest = trimmed(rest).strip_prefix(b":")?;
        Some(name.raw())
    }

    #[inline(always)]
    fn next_value(&mut self) -> Option<Value<'a>> {
        let (value, rest) = value(trimmed(std::mem::take(&mut self.rest)))?;
        match trimmed(rest).split_first()? {
            (b',', rest) => self.rest = trimmed(rest),
            (b'}', rest) => self.is_complete = trimmed(rest).is_empty(),
            _ => return None,
        }
        Some(value)
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a [u8], Value<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        Some((self.next_name()?, self.next_value()?))
    }
}

#[inline(always)]
fn trimmed(text: &[u8]) -> &[u8] {
    if let [b'!'..=u8::MAX, ..] = text { text } else { text.trim_ascii_start() }
}

/// Parses the JSON string at the start of `text`. Returns it and the bytes after its closing quote.
#[inline(always)]
pub(super) fn string(text: &[u8]) -> Option<(Value<'_>, &[u8])> {
    let text = text.strip_prefix(b"\"")?;
    let mut at = 0;
    let mut has_escape = false;
    loop {
        at += find_quote_or_backslash(text.get(at..)?)?;
        match text.split_at(at) {
            (raw, [b'"', rest @ ..]) if has_escape => return Some((Value::Escaped(raw), rest)),
            (raw, [b'"', rest @ ..]) => return Some((Value::Plain(raw), rest)),
            _ => {
                at += 2;
                has_escape = true;
            }
        }
    }
}

/// Most strings end within a few words, for which a call of `memchr2` would not pay.
#[inline(always)]
fn find_quote_or_backslash(text: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    for (index, word) in text.as_chunks().0.iter().take(4).enumerate() {
        let word = u64::from_le_bytes(*word);
        let equal = |byte: u8| (word ^ (u64::from(byte) * ONES)).wrapping_sub(ONES);
        // Only a match borrows from the next byte, so the lowest bit is exact.
        let found = (equal(b'"') | equal(b'\\')) & !word & (0x80 * ONES);
        if found != 0 {
            return Some(8 * index + found.trailing_zeros() as usize / 8);
        }
    }
    memchr2(b'"', b'\\', text)
}

#[inline(always)]
fn value(text: &[u8]) -> Option<(Value<'_>, &[u8])> {
    let length = match text.first()? {
        b'"' => return string(text),
        b'{' | b'[' => nested_length(text)?,
        b'-' | b'0'..=b'9' if !text.starts_with(b"-I") => {
            let is_numeric =
                |byte: &u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
            text.iter().position(|byte| !is_numeric(byte))?
        }
        _ if text.starts_with(b"true") || text.starts_with(b"null") => 4,
        _ if text.starts_with(b"false") => 5,
        // Python's `json` module writes these non-standard literals.
        _ => ["NaN", "Infinity", "-Infinity"]
            .iter()
            .find(|it| text.starts_with(it.as_bytes()))?
            .len(),
    };
    Some((Value::Other(&text[..length]), &text[length..]))
}

fn nested_length(text: &[u8]) -> Option<usize> {
    let mut rest = text;
    let mut depth = 0_usize;
    loop {
        match rest.first()? {
            b'"' => {
                rest = string(rest)?.1;
                continue;
            }
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        rest = &rest[1..];
        if depth == 0 {
            return Some(text.len() - rest.len());
        }
    }
}

/// Appends the text of an escaped string. An invalid escape is kept as written.
pub(crate) fn unescape(mut raw: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = memchr(b'\\', raw) {
        out.extend_from_slice(&raw[..at]);
        let (character, length) = read_escape(&raw[at..]).unwrap_or(('\\', 1));
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        raw = &raw[at + length..];
    }
    out.extend_from_slice(raw);
}

/// Unescapes as much of `raw` as fits into `buffer`.
pub(crate) fn unescape_prefix<'a>(mut raw: &[u8], buffer: &'a mut [u8]) -> &'a [u8] {
    let mut length = 0;
    while let (Some(byte), Some(room)) = (raw.first(), buffer[length..].first_chunk_mut::<4>()) {
        room[0] = *byte;
        let escape = if *byte == b'\\' { read_escape(raw) } else { None };
        let (written, read) = match escape {
            Some((character, read)) => (character.encode_utf8(room).len(), read),
            None => (1, 1),
        };
        length += written;
        raw = &raw[read..];
    }
    &buffer[..length]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn parse(text: &str) -> Option<serde_json::Value> {
        let mut members = Members::of(text.as_bytes())?;
        let string = |raw| {
            let mut out = Vec::new();
            unescape(raw, &mut out);
            String::from_utf8(out).unwrap()
        };
        let object = members.by_ref().map(|(name, value)| match value {
            Value::Plain(raw) => (string(name), str::from_utf8(raw).unwrap().into()),
            Value::Escaped(raw) => (string(name), string(raw).into()),
            Value::Other(raw) => (string(name), serde_json::from_slice(raw).unwrap()),
        });
        let object = serde_json::Value::Object(object.collect());
        members.is_complete().then_some(object)
    }

    proptest! {
        #[test]
        fn agrees_with_serde_json(name in "(?s).{0,8}", text in "[\"\\\\{}\\]\n\x01é😀a]{0,12}", number: i64) {
            let object = json!({name: text, "n": number, "nested": {"a": [text, {}]}, "z": null});
            prop_assert_eq!(parse(&format!("{object:#}")), Some(object.clone()));
            let line = object.to_string();
            prop_assert_eq!(parse(&line), Some(object));
            for (end, _) in line.char_indices() {
                prop_assert_eq!(parse(&line[..end]), None);
            }
        }
    }

    proptest! {
        /// The other bytes differ from the two in one bit, or would borrow in a subtraction.
        #[test]
        fn the_first_quote_or_backslash_is_found_at_any_position(
            mut text in prop::collection::vec(prop::sample::select(&b"\0\x01#]\xa2\xdc\xff"[..]), 0..50),
            ends in prop::collection::vec((0..50_usize, prop::sample::select(&b"\"\\"[..])), 0..3),
        ) {
            for (at, end) in ends {
                text.insert(at.min(text.len()), end);
            }
            prop_assert_eq!(find_quote_or_backslash(&text), memchr2(b'"', b'\\', &text));
        }
    }

    #[test]
    fn a_key_matches_only_its_own_name() {
        let names = ["", "a", "ab", "b", "thirteen_long", "thirteen_longer"];
        for name in names {
            let line = format!(r#"{{"{name}": 1, "some_padding":2}}"#);
            for expected in &names[..5] {
                let mut members = Members::of(line.as_bytes()).unwrap();
                let is_skipped = members.skip_key(&Key::new(expected.as_bytes()).unwrap());
                assert_eq!(is_skipped, name == *expected);
                assert!(is_skipped || members.next_name() == Some(name.as_bytes()));
                assert_eq!(members.next_value(), Some(Value::Other(b"1")));
            }
        }
    }

    #[test]
    fn decodes_surrogates_and_keeps_invalid_escapes() {
        let parsed = parse(r#"{"a":"\ud83d\ude00 \ud83d C:\users"}"#);
        assert_eq!(parsed, Some(json!({"a": "😀 \u{fffd} C:\\users"})));
        assert_eq!(parse(r#"{"a":1} trailing"#), None);
    }
}
