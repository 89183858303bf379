//! The reserved attributes that carry OTLP's own fields from the sidecar's input to the output.
//!
//! They are ordinary typed values, so `redact` applies to them. The names are part of the spool
//! format. Each map has one member for every field in its `Table` that the OTLP client has set.

use crate::outputs::otlp::protobuf::{self, Number};
use crate::record::value::{Fields, Value};

/// The name of the attribute that holds a map of the [`LOG_RECORD`] fields. It marks a record as
/// relayed, so that no alias or default applies to the record.
pub(crate) const RECORD_NAME: &str = "logdrive.otlp";
/// The name of the attribute that holds a map of the [`RESOURCE`] and [`RESOURCE_LOGS`] fields.
pub(crate) const RESOURCE_NAME: &str = "logdrive.otlp.resource";
/// The name of the attribute that holds a map of the [`SCOPE`] and [`SCOPE_LOGS`] fields.
pub(crate) const SCOPE_NAME: &str = "logdrive.otlp.scope";
/// The name of the attribute that holds a map of the instrumentation scope's attributes.
pub(crate) const SCOPE_ATTRIBUTES_NAME: &str = "logdrive.scope";
/// The name of the attribute that holds the OTLP body as a one-element array, or an empty array if
/// there is no body. The attribute is absent if the record's message is the body.
pub(crate) const BODY_NAME: &str = "logdrive.body";
/// The name of the attribute with a record's unique ID, by which duplicates can be detected.
pub(crate) const ID_NAME: &str = "log.record.uid";

/// How a field is written in protobuf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wire {
    Varint,
    Fixed32,
    Fixed64,
    String,
    /// An ID of this many bytes, which the spool stores as a hexadecimal string.
    Id(usize),
}

/// The scalar fields of one OTLP message: member name, field number and type.
pub(crate) type Table = [(&'static str, Number, Wire)];

pub(crate) const OBSERVED_TIME: &str = "observed_time_unix_nano";
const DROPPED: &str = "dropped_attributes_count";

pub(crate) const RESOURCE_LOGS: &Table = &[("schema_url", 3, Wire::String)];
pub(crate) const RESOURCE: &Table = &[(DROPPED, 2, Wire::Varint)];
pub(crate) const SCOPE_LOGS: &Table = RESOURCE_LOGS;
pub(crate) const SCOPE: &Table = &[
    ("scope_name", 1, Wire::String),
    ("scope_version", 2, Wire::String),
    (DROPPED, 4, Wire::Varint),
];
pub(crate) const LOG_RECORD: &Table = &[
    ("time_unix_nano", 1, Wire::Fixed64),
    ("severity_number", 2, Wire::Varint),
    ("severity_text", 3, Wire::String),
    (DROPPED, 7, Wire::Varint),
    ("trace_flags", 8, Wire::Fixed32),
    ("trace_id", 9, Wire::Id(16)),
    ("span_id", 10, Wire::Id(8)),
    (OBSERVED_TIME, 11, Wire::Fixed64),
    ("event_name", 12, Wire::String),
];

/// Appends each of `members` that `table` lists as a protobuf field. An ID of the wrong length is
/// omitted, because an OpenTelemetry Collector would reject the whole request.
pub(super) fn put_fields(out: &mut Vec<u8>, table: &Table, members: Fields<'_>) {
    for (name, value) in members {
        let found = table.iter().find(|(known, ..)| known.as_bytes() == name);
        let Some(&(_, field, wire)) = found else { continue };
        match (wire, value) {
            (Wire::Varint, Value::Signed(bits)) => protobuf::put_varint(out, field, bits as u64),
            (Wire::Fixed32, Value::Signed(bits)) => protobuf::put_fixed32(out, field, bits as u32),
            (Wire::Fixed64, Value::Signed(bits)) => protobuf::put_fixed64(out, field, bits as u64),
            (Wire::String, Value::String(text)) => {
                protobuf::put_bytes(out, field, &protobuf::utf8(text));
            }
            (Wire::Id(bytes), Value::String(digits)) if digits.len() == 2 * bytes => {
                if let Some(id) = parse_hex(digits) {
                    protobuf::put_bytes(out, field, &id.to_be_bytes()[16 - bytes..]);
                }
            }
            _ => {}
        }
    }
}

/// Parses up to 32 hexadecimal digits.
pub(super) fn parse_hex(digits: &[u8]) -> Option<u128> {
    let add = |id: u128, digit: &u8| Some(id << 4 | u128::from(char::from(*digit).to_digit(16)?));
    digits.iter().try_fold(0, add)
}
