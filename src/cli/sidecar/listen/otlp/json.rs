//! Transcodes OTLP/JSON to protobuf in one pass, so that both encodings share a decoder.
//!
//! Follows the proto3 JSON mapping: `null` means absent, numbers may be strings, field names may
//! be in snake case, and unknown fields are ignored. IDs are hexadecimal, as OTLP specifies. All
//! numbers are written as varints, which the decoder also accepts for fixed-width fields.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::{RECORD_BYTES_MAX, wire};

/// Describes one OTLP message type: the JSON name, protobuf field number and type of each field
/// that the decoder uses.
type Schema = [(&'static str, u32, Type)];

#[derive(Clone, Copy)]
enum Type {
    Message(&'static Schema),
    Repeated(&'static Schema),
    String,
    Boolean,
    Integer,
    Unsigned,
    Double,
    Severity,
    Hex,
    Base64,
}

/// The maximum message nesting. One level of a map takes three messages, so the decoder's own
/// limits are reached first.
const DEPTH_MAX: usize = 256;
/// Longer strings are cut, which saves memory. Even in hexadecimal, what is left is too large for a
/// record, so the decoder skips the record in any case.
const STRING_BYTES_MAX: usize = 2 * RECORD_BYTES_MAX;
/// How much larger than the JSON its protobuf may be. Only the replacement of invalid UTF-8 makes
/// it larger at all, by two bytes for each.
const GROWTH_BYTES_MAX: usize = 2 * RECORD_BYTES_MAX;
const DOUBLE_VALUE: u32 = 4;
const REQUEST: &Schema = &[("resourceLogs", 1, Type::Repeated(RESOURCE_LOGS))];
const RESOURCE_LOGS: &Schema = &[
    (
        "resource",
        1,
        Type::Message(&[
            ("attributes", 1, Type::Repeated(&KEY_VALUE)),
            ("droppedAttributesCount", 2, Type::Unsigned),
        ]),
    ),
    ("scopeLogs", 2, Type::Repeated(SCOPE_LOGS)),
    ("schemaUrl", 3, Type::String),
];
const SCOPE_LOGS: &Schema = &[
    ("scope", 1, Type::Message(SCOPE)),
    ("logRecords", 2, Type::Repeated(LOG_RECORD)),
    ("schemaUrl", 3, Type::String),
];
const SCOPE: &Schema = &[
    ("name", 1, Type::String),
    ("version", 2, Type::String),
    ("attributes", 3, Type::Repeated(&KEY_VALUE)),
    ("droppedAttributesCount", 4, Type::Unsigned),
];
const LOG_RECORD: &Schema = &[
    ("timeUnixNano", 1, Type::Unsigned),
    ("severityNumber", 2, Type::Severity),
    ("severityText", 3, Type::String),
    ("body", 5, Type::Message(&ANY_VALUE)),
    ("attributes", 6, Type::Repeated(&KEY_VALUE)),
    ("droppedAttributesCount", 7, Type::Unsigned),
    ("flags", 8, Type::Unsigned),
    ("traceId", 9, Type::Hex),
    ("spanId", 10, Type::Hex),
    ("observedTimeUnixNano", 11, Type::Unsigned),
    ("eventName", 12, Type::String),
];
static KEY_VALUE: [(&str, u32, Type); 2] =
    [("key", 1, Type::String), ("value", 2, Type::Message(&ANY_VALUE))];
static ANY_VALUE: [(&str, u32, Type); 7] = [
    ("stringValue", 1, Type::String),
    ("boolValue", 2, Type::Boolean),
    ("intValue", 3, Type::Integer),
    ("doubleValue", DOUBLE_VALUE, Type::Double),
    ("arrayValue", 5, Type::Message(&[("values", 1, Type::Repeated(&ANY_VALUE))])),
    ("kvlistValue", 6, Type::Message(&[("values", 1, Type::Repeated(&KEY_VALUE))])),
    ("bytesValue", 7, Type::Base64),
];

/// Transcodes an `ExportLogsServiceRequest`.
pub(crate) fn from_json(json: &[u8]) -> serde_json::Result<Vec<u8>> {
    // serde_json's error would quote the whole string, with escapes.
    if json.trim_ascii_start().starts_with(b"\"") {
        return Err(Error::custom("expected an OTLP request, but found a string"));
    }

    let mut input = serde_json::Deserializer::from_slice(json);
    // serde_json's own limit would allow only 30 levels of a map.
    input.disable_recursion_limit();

    // All messages are written in place, and the buffer never moves.
    let mut out = Vec::with_capacity(json.len());
    input.deserialize_map(Field {
        name: "request",
        number: 1,
        kind: Type::Message(REQUEST),
        depth: 0,
        out_bytes_max: json.len() + GROWTH_BYTES_MAX,
        out: &mut out,
    })?;
    input.end()?;

    // The request was written as a field. Remove that field's key and length.
    let length = wire::single(&out, 1).map_err(Error::custom)?.len();
    out.drain(..out.len() - length);
    Ok(out)
}

/// Appends one JSON value to `out` as the protobuf field `number`.
struct Field<'a> {
    name: &'static str,
    number: u32,
    kind: Type,
    /// The number of enclosing messages.
    depth: usize,
    out_bytes_max: usize,
    out: &'a mut Vec<u8>,
}

impl Field<'_> {
    fn invalid<E: Error>(&self) -> E {
        E::custom(format_args!("invalid value for `{}`", self.name))
    }

    fn put_number<E: Error>(self, value: Option<u64>) -> Result<(), E> {
        let value = value.ok_or_else(|| self.invalid())?;
        wire::put_varint(self.out, self.number, value);
        Ok(())
    }

    /// Writes a double. An `intValue` beyond 64 bits, which JavaScript exporters send, becomes one
    /// too.
    fn put_double<E: Error>(self, value: f64) -> Result<(), E> {
        Self { number: DOUBLE_VALUE, ..self }.put_number(Some(value.to_bits()))
    }

    fn put_bytes<E: Error>(self, value: Option<&[u8]>) -> Result<(), E> {
        let value = value.ok_or_else(|| self.invalid())?;
        if self.out.len() + value.len() > self.out_bytes_max {
            return Err(E::custom("too much of the text is not UTF-8"));
        }

        wire::put_bytes(self.out, self.number, value);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Field<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        match self.kind {
            Type::String => input.deserialize_option(self),
            _ => input.deserialize_any(self),
        }
    }
}

impl<'de> Visitor<'de> for Field<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an OTLP {}", self.name)
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_none<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    /// Strings are read as bytes, so that one truncated emoji does not fail a whole batch.
    fn visit_some<D: Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        input.deserialize_bytes(self)
    }

    fn visit_bytes<E: Error>(self, text: &[u8]) -> Result<(), E> {
        let text = text.get(..STRING_BYTES_MAX).unwrap_or(text);
        self.put_bytes(Some(String::from_utf8_lossy(text).as_bytes()))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        let value = matches!(self.kind, Type::Boolean).then_some(u64::from(value));
        self.put_number(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.visit_i128(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.visit_i128(value.into())
    }

    fn visit_i128<E: Error>(self, value: i128) -> Result<(), E> {
        match (self.kind, i64::try_from(value)) {
            (Type::Unsigned | Type::Severity, _) => {
                self.put_number(Some(value.try_into().unwrap_or(0)))
            }
            (Type::Integer, Ok(value)) => self.put_number(Some(value.cast_unsigned())),
            (Type::Integer | Type::Double, _) => self.put_double(value as f64),
            _ => Err(self.invalid()),
        }
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        match self.kind {
            Type::Double => self.put_double(value),
            Type::Integer if value.abs() >= i64::MAX as f64 => self.put_double(value),
            _ if value.fract() == 0.0 => self.visit_i128(value as i128),
            _ => Err(self.invalid()),
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        let text = text.get(..STRING_BYTES_MAX).unwrap_or(text);
        match (self.kind, text.strip_prefix("SEVERITY_NUMBER_")) {
            (Type::Hex, _) => self.put_bytes(hex::decode(text).ok().as_deref()),
            (Type::Base64, _) => {
                let text = text.trim_end_matches('=');
                let bytes = STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text));
                self.put_bytes(bytes.ok().as_deref())
            }
            (Type::Severity, Some(name)) => {
                let severity = super::severity(0, name.as_bytes());
                let step = match name.as_bytes() {
                    [.., digit @ b'2'..=b'4'] => digit - b'1',
                    _ => 0,
                };
                self.visit_u64(severity.map_or(0, |severity| severity.otel_number() + step).into())
            }
            _ => match (text.parse(), text.parse()) {
                (Ok(integer), _) => self.visit_i128(integer),
                (_, Ok(double)) => self.visit_f64(double),
                _ => Err(self.invalid()),
            },
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        let Type::Repeated(schema) = self.kind else { return Err(self.invalid()) };
        let kind = Type::Message(schema);
        while array.next_element_seed(Field { kind, out: self.out, ..self })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let Type::Message(schema) = self.kind else { return Err(self.invalid()) };
        if self.depth == DEPTH_MAX {
            return Err(Error::custom("a value is nested too deeply"));
        }

        let start = self.out.len();
        let depth = self.depth + 1;
        while let Some(known) = object.next_key_seed(Key(schema))? {
            match known {
                Some(&(name, number, kind)) => {
                    let field = Field { name, number, kind, depth, out: self.out, ..self };
                    object.next_value_seed(field)?
                }
                None => {
                    object.next_value::<IgnoredAny>()?;
                }
            }
        }

        wire::enclose(self.out, start, self.number);
        Ok(())
    }
}

/// Finds a JSON key in a schema, without a copy of the key.
struct Key(&'static Schema);

impl<'de> DeserializeSeed<'de> for Key {
    type Value = Option<&'static (&'static str, u32, Type)>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Self::Value, D::Error> {
        input.deserialize_str(self)
    }
}

impl Visitor<'_> for Key {
    type Value = Option<&'static (&'static str, u32, Type)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<Self::Value, E> {
        let is_key = |name: &str| {
            let letters = key.bytes().filter(|byte| *byte != b'_');
            let name = name.bytes().map(|byte| byte.to_ascii_lowercase());
            letters.map(|byte| byte.to_ascii_lowercase()).eq(name)
        };
        Ok(self.0.iter().find(|(name, ..)| is_key(name)))
    }
}
