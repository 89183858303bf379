//! Records as JSON documents, and the encoding of single values.
//!
//! docs/file-formats.md specifies the documents' field names and types. In `otel` and `ecs`, names
//! that an index would reject are changed:
//!
//! * A map named like a built-in object joins it, so `host={"ip": …}` becomes `host.ip`.
//! * A scalar named like one, or like a metadata field, gets a prefix: `_error`, `__id`.
//! * A path through a scalar is joined with `_`, so `message.id` becomes `message_id`.
//! * An empty segment becomes `_`, so `a..b` becomes `a._.b`.

mod document;
mod key_table;
mod keys;
pub(crate) mod schema;
pub(crate) mod string;
#[cfg(test)]
#[cfg(all(feature = "http", not(miri)))]
mod tests;
mod time;
pub(crate) mod unique_names;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

pub(crate) use document::{Encoder, Flat};
pub(crate) use schema::{Schema, Style};
pub(crate) use string::{
    hexadecimal_id, last_word, plain_prefix, read_escape, write_hexadecimal, write_string,
};
pub(crate) use time::TimeText;
pub(crate) use unique_names::UniqueNames;

use crate::record::value::{Fields, Value};

/// How the keys of maps are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    /// Keys are written as they are.
    Unchanged,
    /// Keys that Elasticsearch or a strict parser would reject are renamed. For example, a blank
    /// key becomes `_`, and a duplicate gets a numeric suffix.
    Indexable,
}

/// Appends `value` to `out` as JSON. Binary data becomes base64, and non-finite numbers become
/// strings. `keys` says whether the keys of maps are renamed to suit Elasticsearch.
#[inline]
pub fn write_value(out: &mut Vec<u8>, value: Value<'_>, keys: Keys) {
    match value {
        Value::String(text) => write_string(out, text),
        Value::Null => out.extend_from_slice(b"null"),
        Value::Bool(true) => out.extend_from_slice(b"true"),
        Value::Bool(false) => out.extend_from_slice(b"false"),
        Value::Signed(number) => write_integer(out, number),
        Value::Unsigned(number) => write_integer(out, number),
        Value::Double(number) if number.is_finite() => {
            out.extend_from_slice(zmij::Buffer::new().format_finite(number).as_bytes());
        }
        Value::Double(f64::INFINITY) => write_string(out, b"Infinity"),
        Value::Double(f64::NEG_INFINITY) => write_string(out, b"-Infinity"),
        Value::Double(_) => write_string(out, b"NaN"),
        Value::Bytes(bytes) => write_string(out, STANDARD.encode(bytes).as_bytes()),
        Value::Array(members) => write_array(out, members, keys),
        Value::Map(members) => write_map(out, members, keys),
    }
}

/// Returns whether parsing the JSON of `value` gives the same value.
pub fn is_lossless(value: Value<'_>) -> bool {
    match value {
        Value::String(text) => str::from_utf8(text).is_ok(),
        Value::Double(number) => number.is_finite(),
        Value::Bytes(_) => false,
        Value::Array(mut members) | Value::Map(mut members) => {
            members.all(|(name, value)| str::from_utf8(name).is_ok() && is_lossless(value))
        }
        Value::Null | Value::Bool(_) | Value::Signed(_) | Value::Unsigned(_) => true,
    }
}

#[inline]
pub(crate) fn write_integer(out: &mut Vec<u8>, number: impl itoa::Integer) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

fn write_array(out: &mut Vec<u8>, members: Fields<'_>, keys: Keys) {
    out.push(b'[');
    for (index, (_, value)) in members.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write_value(out, value, keys);
    }
    out.push(b']');
}

fn write_map(out: &mut Vec<u8>, members: Fields<'_>, keys: Keys) {
    let renamed = if keys == Keys::Indexable { keys::of_map(members) } else { None };

    out.push(b'{');
    for (index, (name, value)) in members.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write_string(out, renamed.as_ref().map_or(name, |names| names[index].name.as_bytes()));
        out.push(b':');
        write_value(out, value, keys);
    }
    out.push(b'}');
}
