//! A value that a log call passes, and its conversions to a raw value and to an attribute.

use std::fmt::Display;

use crate::record::site::{Kind, Raw, is_c_text};
use crate::record::value::{Fields, FieldsBuf, Value};

/// The value of a format argument or attribute.
///
/// The discriminant is one byte (`repr(u8)`), so that a log call needs fewer instructions to build
/// the value.
#[derive(Clone, Copy)]
#[repr(u8)]
pub enum Argument<'a> {
    /// An unsigned integer.
    Unsigned(u64),
    /// A signed integer.
    Signed(i64),
    /// A double-precision number.
    Float(f64),
    /// A string.
    Text(&'a [u8]),
    /// No value.
    Null,
    /// A boolean.
    Bool(bool),
    /// A single-precision number.
    Float32(f32),
    /// A C `char`.
    Char(u8),
    /// Binary data.
    Bytes(&'a [u8]),
    /// A sequence of values.
    Array(Fields<'a>),
    /// Named values.
    Map(Fields<'a>),
    /// Any other displayable value. It must be formatted in the log call.
    Other(&'a dyn Display),
}

impl<'a> Argument<'a> {
    /// The inverse of [`Kind::argument`]. Returns `None` for `Argument::Other`, which must be
    /// formatted in the log call.
    #[inline(always)]
    pub(crate) fn to_raw(self) -> Option<(Kind, Raw<'a>)> {
        Some(match self {
            Argument::Null => (Kind::Null, Raw::Word(0)),
            Argument::Bool(flag) => (Kind::Bool, Raw::Word(flag.into())),
            Argument::Signed(number) => (Kind::Signed, Raw::Word(number.cast_unsigned())),
            Argument::Unsigned(number) => (Kind::Unsigned, Raw::Word(number)),
            Argument::Float(number) => (Kind::Float, Raw::Word(number.to_bits())),
            Argument::Float32(number) => (Kind::Float32, Raw::Word(f64::from(number).to_bits())),
            Argument::Char(byte) => (Kind::Char, Raw::Word(byte.into())),
            Argument::Text(bytes) => (Kind::Text, Raw::Bytes(bytes)),
            Argument::Bytes(bytes) => (Kind::Bytes, Raw::Bytes(bytes)),
            Argument::Array(fields) => (Kind::Array, Raw::Bytes(fields.as_bytes())),
            Argument::Map(fields) => (Kind::Map, Raw::Bytes(fields.as_bytes())),
            Argument::Other(_) => return None,
        })
    }

    /// Appends this value to `out` as the attribute `name`. Unless `sends_types` is set, which
    /// means that the output supports typed attributes, numbers and booleans become strings.
    /// `flags` are the flags of the call's `Descriptor`, which select the text form of
    /// floating-point numbers.
    #[doc(hidden)]
    #[inline]
    pub fn write_field(self, name: &str, sends_types: bool, flags: u8, out: &mut FieldsBuf) {
        if let Argument::Other(value) = self {
            return out.push_formatted(name, format_args!("{value}"));
        }
        self.with_value(is_c_text(sends_types, flags), |value| match value {
            Value::Signed(_) | Value::Unsigned(_) | Value::Double(_) | Value::Bool(_)
                if !sends_types =>
            {
                // Saves the output a second pass over the fields.
                out.push_as_string(name.as_bytes(), value);
            }
            _ => out.push(name, value),
        });
    }

    /// Converts this argument to an attribute value and calls `take` with it. If `is_c_text` is
    /// set, a floating-point number becomes a string such as `1.0`. Returns `None` for
    /// `Argument::Other`, which must be formatted in the log call.
    #[inline]
    pub(in crate::record) fn with_value<T>(
        self,
        is_c_text: bool,
        take: impl FnOnce(Value<'_>) -> T,
    ) -> Option<T> {
        let (mut digits, character);
        let value = match self {
            Argument::Float(number) if is_c_text => {
                digits = ryu::Buffer::new();
                Value::String(digits.format(number).as_bytes())
            }
            Argument::Float32(number) if is_c_text => {
                digits = ryu::Buffer::new();
                Value::String(digits.format(f64::from(number)).as_bytes())
            }
            // Converting through the shortest decimal form keeps 0.1 from becoming 0.10000000149.
            Argument::Float32(number) => {
                Value::Double(ryu::Buffer::new().format(number).parse().unwrap_or(number.into()))
            }
            Argument::Char(byte) => {
                character = [byte];
                Value::String(&character)
            }
            Argument::Null => Value::Null,
            Argument::Bool(flag) => Value::Bool(flag),
            Argument::Signed(number) => Value::Signed(number),
            Argument::Unsigned(number) => Value::Unsigned(number),
            Argument::Float(number) => Value::Double(number),
            Argument::Text(bytes) => Value::String(bytes),
            Argument::Bytes(bytes) => Value::Bytes(bytes),
            Argument::Array(fields) => Value::Array(fields),
            Argument::Map(fields) => Value::Map(fields),
            Argument::Other(_) => return None,
        };
        Some(take(value))
    }
}
