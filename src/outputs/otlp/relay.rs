//! The reserved attributes that carry OTLP's own fields from the sidecar's input to the output.
//!
//! They are ordinary typed values, so `redact` applies to them. The names are part of the spool
//! format. Each map has one member for every field in its `Table` that the OTLP client has set.

use crate::outputs::otlp::protobuf::{self, Number};
use crate::record::value::{Fields, Value};

/// The name of a map attribute that the sidecar adds to a record received over OTLP. The map holds
/// the original timestamps, severity, trace ID and other fields listed in [`LOG_RECORD`].
///
/// The OTLP output sends these saved fields instead of generating a time, severity and default
/// scope. It also does not rename the attributes of such a record.
pub const RECORD_NAME: &str = "logdrive.otlp";
/// The name of the map attribute in which the sidecar saves a received OTLP resource's count of
/// dropped attributes ([`RESOURCE`]) and schema URL ([`RESOURCE_LOGS`]). The OTLP output restores
/// these fields.
pub const RESOURCE_NAME: &str = "logdrive.otlp.resource";
/// The name of the map attribute in which the sidecar saves a received OTLP scope's name, version
/// and count of dropped attributes ([`SCOPE`]), and its schema URL ([`SCOPE_LOGS`]). The OTLP
/// output restores these fields.
pub const SCOPE_NAME: &str = "logdrive.otlp.scope";
/// The name of the attribute that holds a map of the instrumentation scope's attributes.
pub const SCOPE_ATTRIBUTES_NAME: &str = "logdrive.scope";
/// The name of the attribute in which the sidecar saves the body of a received OTLP record, if the
/// record's message cannot represent it. The value is an array with the body as its only element,
/// or an empty array if the record had no body.
pub const BODY_NAME: &str = "logdrive.body";
/// The name of the attribute with a record's unique ID, by which duplicates can be detected.
pub const ID_NAME: &str = "log.record.uid";

/// How a field is written in protobuf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wire {
    /// A variable-length integer.
    Varint,
    /// Four bytes, little-endian.
    Fixed32,
    /// Eight bytes, little-endian.
    Fixed64,
    /// A length, and that much UTF-8.
    String,
    /// A trace or span ID of this many bytes. The spool stores it as a hexadecimal string.
    Id(usize),
}

/// Lists the scalar fields of one OTLP message type. The sidecar saves these fields in a map-valued
/// attribute of the record, so that the OTLP output can restore them. Each entry has a field's key
/// in that map, its protobuf field number and its wire type.
pub type Table = [(&'static str, Number, Wire)];

/// The key of the time at which a record was observed.
pub const OBSERVED_TIME: &str = "observed_time_unix_nano";
const DROPPED: &str = "dropped_attributes_count";

/// The fields of `ResourceLogs`.
pub const RESOURCE_LOGS: &Table = &[("schema_url", 3, Wire::String)];
/// The fields of `Resource`.
pub const RESOURCE: &Table = &[(DROPPED, 2, Wire::Varint)];
/// The fields of `ScopeLogs`.
pub const SCOPE_LOGS: &Table = RESOURCE_LOGS;
/// The fields of `InstrumentationScope`.
pub const SCOPE: &Table = &[
    ("scope_name", 1, Wire::String),
    ("scope_version", 2, Wire::String),
    (DROPPED, 4, Wire::Varint),
];
/// The fields of `LogRecord`.
pub const LOG_RECORD: &Table = &[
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

/// Appends the map entries `members` to `out` as protobuf fields, with the field numbers and types
/// that `table` gives for their names. Unlisted names are skipped. So is a trace or span ID of the
/// wrong length, because an OpenTelemetry Collector would reject the whole request.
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
    digits.iter().try_fold(0, |id: u128, digit| Some((id << 4) | u128::from(hex_digit(*digit)?)))
}

#[inline(always)]
fn hex_digit(byte: u8) -> Option<u8> {
    // A table saves the branch between digits and letters, which random IDs make unpredictable.
    static VALUES: [Option<u8>; 256] = {
        let mut values = [None; 256];
        let mut value = 0;
        while value < 16 {
            let digit = b"0123456789abcdef"[value as usize];
            values[digit as usize] = Some(value);
            values[digit.to_ascii_uppercase() as usize] = Some(value);
            value += 1;
        }
        values
    };
    VALUES[usize::from(byte)]
}
