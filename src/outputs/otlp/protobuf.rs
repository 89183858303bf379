//! Writes protobuf fields and OTLP's `AnyValue` straight into the output.
//!
//! ```text
//! KeyValue  1 key   2 value
//! AnyValue  1 string   2 bool   3 int   4 double   5 array   6 map   7 bytes      empty: null
//! ```

use std::borrow::Cow;

use crate::record::json::UniqueNames;
use crate::record::value::{Fields, Value};

/// Maps up to this size are checked for duplicate keys pairwise, without allocation.
const PAIRWISE_MAX: usize = 16;
/// Precedes the name of an attribute that has no ASCII letter or digit. Loki rejects a whole
/// request for such a name. It uses this prefix itself, for a name that starts with a digit.
const KEY_PREFIX: &[u8] = b"key_";

/// A protobuf field number. It must be below 16, so that its tag is one byte.
pub(super) type Number = u8;

/// A nested protobuf message that is being written. `close` fills in its actual length.
pub(super) struct Open {
    start: usize,
    length_bytes: usize,
}

impl Open {
    /// Starts a nested message with the field number `field`. `expected` is an estimate of the
    /// message's length in bytes, and is written as a provisional length prefix. If the actual
    /// length needs a varint of a different size, `close` has to move the contents.
    #[inline(always)]
    pub(super) fn new(out: &mut Vec<u8>, field: Number, expected: usize) -> Self {
        put_length(out, field, expected);
        Self { start: out.len(), length_bytes: varint_bytes(expected) }
    }

    #[inline(always)]
    pub(super) fn close(self, out: &mut Vec<u8>) {
        let length = out.len() - self.start;
        match (&mut out[self.start - self.length_bytes..self.start], length) {
            ([only], ..0x80) => *only = length as u8,
            ([low, high], 0x80..0x4000) => {
                *low = length as u8 | 0x80;
                *high = (length >> 7) as u8;
            }
            _ => self.close_any(out),
        }
    }

    fn close_any(self, out: &mut Vec<u8>) {
        let head = self.start - self.length_bytes;
        let mut length = out.len() - self.start;
        let start = head + varint_bytes(length);
        if start != self.start {
            out.resize(start.max(self.start) + length, 0);
            out.copy_within(self.start..self.start + length, start);
            out.truncate(start + length);
        }

        for byte in &mut out[head..start] {
            *byte = length as u8 | (u8::from(length > 0x7f) << 7);
            length >>= 7;
        }
    }
}

#[inline]
pub(super) fn put_message(out: &mut Vec<u8>, field: Number, write: impl FnOnce(&mut Vec<u8>)) {
    let message = Open::new(out, field, 0);
    write(out);
    message.close(out);
}

#[inline]
pub(super) fn put_varint(out: &mut Vec<u8>, field: Number, number: u64) {
    put_tagged(out, field << 3, number);
}

#[inline]
pub(super) fn put_fixed64(out: &mut Vec<u8>, field: Number, number: u64) {
    let mut bytes = [(field << 3) | 1; 9];
    bytes[1..].copy_from_slice(&number.to_le_bytes());
    out.extend_from_slice(&bytes);
}

pub(super) fn put_fixed32(out: &mut Vec<u8>, field: Number, number: u32) {
    out.push((field << 3) | 5);
    out.extend_from_slice(&number.to_le_bytes());
}

#[inline(always)]
pub(super) fn put_bytes(out: &mut Vec<u8>, field: Number, bytes: &[u8]) {
    put_length(out, field, bytes.len());
    out.extend_from_slice(bytes);
}

/// Replaces invalid UTF-8 with U+FFFD: a strict server would reject the whole request.
#[inline(always)]
pub(super) fn utf8(text: &[u8]) -> Cow<'_, [u8]> {
    if is_ascii(text) || str::from_utf8(text).is_ok() {
        text.into()
    } else {
        String::from_utf8_lossy(text).into_owned().into_bytes().into()
    }
}

/// The standard function checks dozens of bytes at the end one by one.
#[inline(always)]
fn is_ascii(text: &[u8]) -> bool {
    let Some(last) = text.last_chunk() else { return text.is_ascii() };
    let mut bits = u64::from_ne_bytes(*last);
    for word in text.as_chunks().0 {
        bits |= u64::from_ne_bytes(*word);
    }
    bits & u64::from_ne_bytes([0x80; 8]) == 0
}

/// Appends an `AnyValue` with `text`, which must be UTF-8.
#[inline(always)]
pub(super) fn put_string(out: &mut Vec<u8>, field: Number, text: &[u8]) {
    put_length(out, field, field_bytes(text.len()));
    put_bytes(out, 1, text);
}

/// Appends an `AnyValue`. OTLP has no unsigned integers, so one above `i64::MAX` is a string.
pub(super) fn put_value(out: &mut Vec<u8>, field: Number, value: Value<'_>) {
    let message = Open::new(out, field, expected_bytes(value));
    match value {
        Value::String(text) => put_bytes(out, 1, &utf8(text)),
        Value::Null => {}
        Value::Bool(flag) => put_varint(out, 2, flag.into()),
        Value::Signed(number) => put_varint(out, 3, number.cast_unsigned()),
        Value::Unsigned(number) if i64::try_from(number).is_ok() => put_varint(out, 3, number),
        Value::Unsigned(number) => put_bytes(out, 1, itoa::Buffer::new().format(number).as_bytes()),
        Value::Double(number) => put_fixed64(out, 4, number.to_bits()),
        Value::Array(members) => put_message(out, 5, |out| {
            for (_, value) in members {
                put_value(out, 1, value);
            }
        }),
        Value::Map(members) => put_message(out, 6, |out| put_map(out, 1, members)),
        Value::Bytes(bytes) => put_bytes(out, 7, bytes),
    }
    message.close(out);
}

/// Appends a `KeyValue`. The key must be UTF-8.
#[inline]
pub(super) fn put_pair(out: &mut Vec<u8>, field: Number, key: &[u8], value: Value<'_>) {
    if let Value::String(text) = value {
        let text = utf8(text);
        put_length(out, field, field_bytes(key.len()) + field_bytes(field_bytes(text.len())));
        put_bytes(out, 1, key);
        return put_string(out, 2, &text);
    }

    let pair = Open::new(out, field, 4 + key.len() + expected_bytes(value));
    put_bytes(out, 1, key);
    put_value(out, 2, value);
    pair.close(out);
}

/// Appends each name and value in `members` as an OTLP `KeyValue`, under the protobuf field number
/// `field`. A repeated name gets a suffix such as `_2`, so that the keys are unique.
fn put_map(out: &mut Vec<u8>, field: Number, members: Fields<'_>) {
    let is_plain = has_plain_names(members);

    let mut names = (!is_plain).then(UniqueNames::default);
    for (name, value) in members {
        let key = names.as_mut().map_or(name.into(), |names| unique_key(names, name));
        put_pair(out, field, &key, value);
    }
}

/// Whether `members` are few, and their names are ASCII and differ.
#[inline]
fn has_plain_names(members: Fields<'_>) -> bool {
    let mut seen = [b"".as_slice(); PAIRWISE_MAX];
    for (index, (name, _)) in members.pairs().enumerate() {
        if index >= PAIRWISE_MAX || !name.is_ascii() || seen[..index].contains(&name) {
            return false;
        }
        seen[index] = name;
    }
    true
}

/// Like [`unique_key`] for an attribute, which may also need the [`KEY_PREFIX`]. The members of a
/// map need none, because Loki joins their names to that of the attribute.
pub(super) fn attribute_key<'a>(names: &mut UniqueNames, name: &'a [u8]) -> Cow<'a, [u8]> {
    if name.iter().any(u8::is_ascii_alphanumeric) {
        return unique_key(names, name);
    }
    unique_key(names, &[KEY_PREFIX, name].concat()).into_owned().into()
}

/// Returns `name` as UTF-8, with a suffix such as `_2` if `names` already has it.
pub(super) fn unique_key<'a>(names: &mut UniqueNames, name: &'a [u8]) -> Cow<'a, [u8]> {
    let mut key = utf8(name);
    if let Some(number) = names.number(&key) {
        key.to_mut().extend_from_slice(format!("_{number}").as_bytes());
    }
    key
}

#[inline]
fn expected_bytes(value: Value<'_>) -> usize {
    2 + value.with_encoded(<[u8]>::len)
}

/// Returns the size of a field with `length` bytes of content.
#[inline(always)]
fn field_bytes(length: usize) -> usize {
    1 + varint_bytes(length) + length
}

#[inline(always)]
fn put_length(out: &mut Vec<u8>, field: Number, length: usize) {
    put_tagged(out, (field << 3) | 2, length as u64);
}

#[inline(always)]
fn put_tagged(out: &mut Vec<u8>, tag: u8, number: u64) {
    match number {
        ..0x80 => out.extend_from_slice(&[tag, number as u8]),
        0x80..0x4000 => out.extend_from_slice(&[tag, number as u8 | 0x80, (number >> 7) as u8]),
        _ => put_long(out, tag, number),
    }
}

fn put_long(out: &mut Vec<u8>, tag: u8, mut number: u64) {
    out.push(tag);
    while number > 0x7f {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
fn varint_bytes(number: usize) -> usize {
    if number <= 0x7f { 1 } else { number.ilog2() as usize / 7 + 1 }
}
