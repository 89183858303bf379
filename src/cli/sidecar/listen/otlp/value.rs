//! OTLP's `AnyValue` as a typed value, or as text: bytes in hexadecimal, arrays and maps as JSON.

use std::borrow::Cow;

use logdrive::internals::cli::record;
use logdrive::internals::cli::record::{FieldsBuf, Kind};
use serde::ser::{Error as _, SerializeMap, SerializeSeq};
use serde::{Serialize, Serializer};

use super::wire;
use super::wire::{Field, Malformed};

/// Maximum nesting of arrays and maps.
const DEPTH_MAX: u8 = 50;
/// The deepest nesting of arrays and maps that keeps its types. Deeper ones become JSON strings. It
/// is one less than records allow, because logdrive may wrap the value in an attribute of its own.
const TYPED_DEPTH_MAX: usize = record::DEPTH_MAX - 1;

/// An `AnyValue`. Arrays and maps stay encoded.
#[derive(Clone, Copy)]
pub(super) enum Value<'a> {
    Empty,
    String(&'a [u8]),
    Boolean(bool),
    Integer(i64),
    Double(f64),
    Array(&'a [u8]),
    Map(&'a [u8]),
    Bytes(&'a [u8]),
}

impl<'a> Value<'a> {
    pub(crate) fn parse(message: &'a [u8]) -> Result<Self, Malformed> {
        wire::fields(message).try_fold(Self::Empty, |previous, field| {
            Ok(match field? {
                (1, Field::Bytes(text)) => Self::String(text),
                (2, Field::Number(flag)) => Self::Boolean(flag != 0),
                (3, Field::Number(bits)) => Self::Integer(bits.cast_signed()),
                (4, Field::Number(bits)) => Self::Double(f64::from_bits(bits)),
                (5, Field::Bytes(values)) => Self::Array(values),
                (6, Field::Bytes(pairs)) => Self::Map(pairs),
                (7, Field::Bytes(bytes)) => Self::Bytes(bytes),
                (1..=7, _) => return Err(Malformed),
                _ => previous,
            })
        })
    }

    /// Replaces the numbers that JSON has no literals for.
    fn finite(self) -> Self {
        match self {
            Self::Double(f64::INFINITY) => Self::String(b"Infinity"),
            Self::Double(f64::NEG_INFINITY) => Self::String(b"-Infinity"),
            Self::Double(number) if number.is_nan() => Self::String(b"NaN"),
            value => value,
        }
    }

    pub(crate) fn to_text(self) -> Result<Cow<'a, [u8]>, Malformed> {
        Ok(match self.finite() {
            Self::Empty => Cow::default(),
            Self::String(text) => text.into(),
            Self::Bytes(bytes) => hex(bytes).into_bytes().into(),
            value => serde_json::to_vec(&Nested { value, depth: 0 }).map_err(|_| Malformed)?.into(),
        })
    }

    /// Appends the value with its type. `depth` counts the arrays and maps around it.
    pub(crate) fn push(
        self,
        out: &mut FieldsBuf,
        name: &[u8],
        depth: usize,
    ) -> Result<(), Malformed> {
        match self {
            Self::Empty => out.push(name, record::Value::Null),
            Self::Boolean(flag) => out.push(name, record::Value::Bool(flag)),
            Self::Integer(number) => out.push(name, record::Value::Signed(number)),
            Self::Double(number) => out.push(name, record::Value::Double(number)),
            Self::Bytes(bytes) => out.push(name, record::Value::Bytes(bytes)),
            Self::Array(values) if depth < TYPED_DEPTH_MAX => {
                nest(out, name, Kind::Array, |out| {
                    for value in wire::repeated(values, 1) {
                        Self::parse(value?)?.push(out, b"", depth + 1)?;
                    }
                    Ok(())
                })?
            }
            Self::Map(pairs) if depth < TYPED_DEPTH_MAX => nest(out, name, Kind::Map, |out| {
                for pair in wire::repeated(pairs, 1) {
                    let key = wire::single(pair?, 1)?;
                    let value = wire::single(pair?, 2)?;
                    Self::parse(value)?.push(out, key, depth + 1)?;
                }
                Ok(())
            })?,
            _ => out.push(name, record::Value::String(&self.to_text()?)),
        }
        Ok(())
    }
}

/// Appends an array or map with the members that `write` appends.
pub(super) fn nest(
    out: &mut FieldsBuf,
    name: impl AsRef<[u8]>,
    kind: Kind,
    write: impl FnOnce(&mut FieldsBuf) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    if out.open(name, kind, 0) {
        write(out)?;
        out.close();
    }
    Ok(())
}

struct Nested<'a> {
    value: Value<'a>,
    depth: u8,
}

impl Serialize for Nested<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let child = |message: Result<_, Malformed>| match message.and_then(Value::parse) {
            Ok(value) if self.depth < DEPTH_MAX => Ok(Nested { value, depth: self.depth + 1 }),
            _ => Err(S::Error::custom(Malformed)),
        };

        match self.value.finite() {
            Value::Empty => serializer.serialize_none(),
            Value::String(text) => serializer.serialize_str(&String::from_utf8_lossy(text)),
            Value::Boolean(flag) => serializer.serialize_bool(flag),
            Value::Integer(number) => serializer.serialize_i64(number),
            Value::Double(number) => serializer.serialize_f64(number),
            Value::Bytes(bytes) => serializer.serialize_str(&hex(bytes)),
            Value::Array(values) => {
                let mut array = serializer.serialize_seq(None)?;
                for value in wire::repeated(values, 1) {
                    array.serialize_element(&child(value)?)?;
                }
                array.end()
            }
            Value::Map(pairs) => {
                let mut map = serializer.serialize_map(None)?;
                for pair in wire::repeated(pairs, 1) {
                    let field = |number| pair.and_then(|pair| wire::single(pair, number));
                    let key = String::from_utf8_lossy(field(1).map_err(S::Error::custom)?);
                    map.serialize_entry(&key, &child(field(2))?)?;
                }
                map.end()
            }
        }
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}
