//! Records as JSON documents, and the encoding of single values.
//!
//! # Field names
//!
//! | Field | `json` | `otel` | `ecs` |
//! |---|---|---|---|
//! | Time | `time_ns` (integer) | `timestamp` | `@timestamp` |
//! | Severity | `severity` | `severity_text`, `severity_number` | `log.level`, `event.severity` |
//! | Message | `message` | `body` | `message` |
//! | `logger`, `target` | unchanged | `otel.scope.name` | `log.logger` |
//! | `thread` | unchanged | `thread.name` | `process.thread.name` |
//! | `service`, `host` | unchanged | `service.name`, `host.name` | as `otel` |
//! | `trace_id`, `span_id` | unchanged | unchanged | `trace.id`, `span.id` |
//! | `exception.*` | unchanged | `exception` object | `error` object |
//! | Origin | only with `json.types` | `host.name`, `process.pid` | as `otel` |
//!
//! * Add static fields with `attributes=service:shop`.
//! * `traceId`, `spanId`, `otelTraceID` and `otelSpanID` are aliases of the trace fields, also in
//!   OTLP.
//! * `host`, `service` and `target` are aliases only as strings, and if no other attribute sets the
//!   field. Set `aliases=false` if they mean something else in your records.
//! * An attribute named like a built-in field gets a `_` prefix. A duplicate name gets a `_2`
//!   suffix. The prefix `logdrive.` is reserved.
//! * Invalid UTF-8 is replaced with U+FFFD.
//! * Sidecar records and records recovered from rings have no `process.pid`.
//!
//! # Types
//!
//! | Type | `otel`, `ecs`, `json.types` | OTLP |
//! |---|---|---|
//! | Null, boolean, string | The JSON type | The OTLP type |
//! | Signed or unsigned 64-bit integer | Number | Integer; string from 2^63 |
//! | Double | Number such as `2.0`; `"NaN"`, `"Infinity"`, `"-Infinity"` | Double |
//! | Bytes | Base64 string | Bytes |
//! | Array, map | Array, object | Array, key-value list |
//!
//! A container that contains itself becomes `[circular]`. Members beyond 32 levels or 192 KiB per
//! attribute (Python and Java: 75% of `record.bytes_max`) become `[truncated]`. Other members and
//! attributes are unaffected.
//!
//! # Index mappings
//!
//! In `otel` and `ecs`, no attribute can change the type of a built-in field, and names that
//! Elasticsearch would reject are changed:
//!
//! | Attribute | Field |
//! |---|---|
//! | `host={"ip": …}`, a map named like a built-in object | `host.ip` |
//! | `error="x"`, a scalar named like one | `_error` |
//! | `message.id`, or `user.id` beside a scalar `user` | `message_id`, `user_id` |
//! | `_id` and other metadata fields | `__id` |
//! | An empty name, `a..b` | `_`, `a._.b` |
//!
//! The `elasticsearch` output adds `@timestamp` to `otel` documents, for data streams.
//!
//! # Passthrough
//!
//! With `passthrough=true`, a message that is a JSON object becomes the document and is not encoded
//! twice. Use it with logstash-logback-encoder or structlog's `JSONRenderer`. Its members are not
//! renamed. logdrive appends a missing `@timestamp` (for `ecs` and Elasticsearch) and the
//! attributes that the object lacks. Other messages are encoded as usual. `format=text` and OTLP
//! always send the message unchanged. A relay to an HTTP output needs the option too.

mod document;
mod key_table;
mod keys;
mod schema;
mod string;
#[cfg(test)]
#[cfg(all(feature = "http", not(miri)))]
mod tests;
mod time;
mod unique_names;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

pub(crate) use document::Encoder;
pub(crate) use schema::{Schema, Style};
pub(crate) use string::{last_word, plain_prefix, read_escape, write_hexadecimal, write_string};
pub(crate) use time::TimeText;
pub(crate) use unique_names::UniqueNames;

use crate::record::value::{Fields, Value};

/// How the keys of maps are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keys {
    Unchanged,
    /// Keys that Elasticsearch or a strict parser would reject are renamed. For example, a blank
    /// key becomes `_`, and a duplicate gets a numeric suffix.
    Indexable,
}

/// Appends `value` to `out` as JSON. Binary data becomes base64, and non-finite numbers become
/// strings. `keys` says whether the keys of maps are renamed to suit Elasticsearch.
#[inline]
pub(crate) fn write_value(out: &mut Vec<u8>, value: Value<'_>, keys: Keys) {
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
pub(crate) fn is_lossless(value: Value<'_>) -> bool {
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
