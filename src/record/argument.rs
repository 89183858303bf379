//! A value that a log call passes, and its conversions to a raw value, text and an attribute.

use std::fmt::{self, Display, Write as _};

use crate::record::text::Text;
use crate::record::value::{self, Fields, FieldsBuf, Value};

/// A bit in a call-site descriptor's `flags`. If the output has no typed attributes, it makes
/// floating-point attributes read `1.0` and `1e300`. Without it, they read `1` and a number of 301
/// digits, as with Rust's `{}`.
pub const C_DOUBLES: u8 = 2;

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
    /// Splits the argument into its type and the data that a ring stores for it: a 64-bit word or a
    /// byte string. [`Kind::argument`] reverses this. Returns `None` for `Argument::Other`, which
    /// must be formatted in the log call.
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

    /// Appends this value as `{}` would format it. Fails if the application's formatter fails.
    #[inline]
    pub(super) fn write_text(self, out: &mut Text) -> fmt::Result {
        match self {
            Argument::Text(text) | Argument::Bytes(text) => out.push(text),
            Argument::Char(byte) => out.push(&[byte]),
            Argument::Null => out.push(b"null"),
            Argument::Bool(flag) => out.push(if flag { b"true" } else { b"false" }),
            Argument::Array(fields) => Value::Array(fields).write_text(out),
            Argument::Map(fields) => Value::Map(fields).write_text(out),
            Argument::Float32(number) => return write!(out, "{number}"),
            Argument::Unsigned(number) => out.push(itoa::Buffer::new().format(number).as_bytes()),
            Argument::Signed(number) => out.push(itoa::Buffer::new().format(number).as_bytes()),
            Argument::Float(number) => return out.push_float(number),
            Argument::Other(value) => return write!(out, "{value}"),
        }
        Ok(())
    }

    /// Like [`Argument::write_text`], with a precision as in `{:.2}`.
    pub(super) fn write_precisely(self, out: &mut Text, precision: usize) -> fmt::Result {
        match self {
            Argument::Float(number) => out.push_fixed(number, precision),
            Argument::Float32(number) => out.push_fixed(number.into(), precision),
            Argument::Bool(flag) => write!(out, "{flag:.precision$}"),
            Argument::Text(text) => write!(out, "{:.precision$}", String::from_utf8_lossy(text)),
            Argument::Other(value) => write!(out, "{value:.precision$}"),
            _ => self.write_text(out),
        }
    }

    /// Appends this value to `out` as the attribute `name`.
    ///
    /// `sends_types` says whether the output supports typed attributes. If it does not, numbers and
    /// booleans become strings. The `C_DOUBLES` bit in `flags` then selects `1.0` instead of `1`
    /// for a floating-point number.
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

    /// Converts this argument to an attribute value and calls `take` with it. Returns `None` for
    /// `Argument::Other`, which must be formatted in the log call.
    ///
    /// `is_c_text` turns a floating-point number into a string such as `1.0`. It is set for C, C++
    /// and Python log calls if the output does not support typed attributes.
    #[inline]
    pub(super) fn with_value<T>(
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

/// The type of an [`Argument`]. The numbers are part of the ring format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// No value. The 64-bit word that encodes it is ignored.
    Null = 1,
    /// A boolean, which is true unless its 64-bit word is 0.
    Bool,
    /// An `i64`.
    Signed,
    /// A `u64`.
    Unsigned,
    /// The bits of an `f64`.
    Float,
    /// The bits of an `f32` that was widened to `f64`.
    Float32,
    /// One byte of text.
    Char,
    /// A string.
    Text,
    /// Binary data.
    Bytes,
    /// An array. Its elements are encoded as [`Fields`] with empty names.
    Array,
    /// Encoded [`Fields`].
    Map,
}

impl Kind {
    pub(super) fn from_number(number: u8) -> Option<Self> {
        use Kind::*;
        let all = [Null, Bool, Signed, Unsigned, Float, Float32, Char, Text, Bytes, Array, Map];
        all.get(usize::from(number.checked_sub(1)?)).copied()
    }

    /// Returns the argument type that corresponds to the attribute type `kind`.
    pub(super) fn of_value(kind: value::Kind) -> Self {
        match kind {
            value::Kind::String => Kind::Text,
            value::Kind::Null => Kind::Null,
            value::Kind::Bool => Kind::Bool,
            value::Kind::Signed => Kind::Signed,
            value::Kind::Unsigned => Kind::Unsigned,
            value::Kind::Double => Kind::Float,
            value::Kind::Bytes => Kind::Bytes,
            value::Kind::Array => Kind::Array,
            value::Kind::Map => Kind::Map,
        }
    }

    /// Returns whether values of this type have a variable length. Their 64-bit word is then the
    /// length, and their bytes are stored separately.
    #[inline(always)]
    pub fn is_variable(self) -> bool {
        matches!(self, Kind::Text | Kind::Bytes | Kind::Array | Kind::Map)
    }

    /// Decodes a value of this type. A fixed-size value is read from the bits of `word`, and a
    /// variable-length value is obtained by calling `bytes`. Returns `None` if `bytes` does, or if
    /// an array or map is malformed.
    #[inline(always)]
    pub fn argument<'a>(
        self,
        word: u64,
        bytes: impl FnOnce() -> Option<&'a [u8]>,
    ) -> Option<Argument<'a>> {
        Some(match self {
            Kind::Null => Argument::Null,
            Kind::Bool => Argument::Bool(word != 0),
            Kind::Signed => Argument::Signed(word.cast_signed()),
            Kind::Unsigned => Argument::Unsigned(word),
            Kind::Float => Argument::Float(f64::from_bits(word)),
            Kind::Float32 => Argument::Float32(f64::from_bits(word) as f32),
            Kind::Char => Argument::Char(word as u8),
            Kind::Text => Argument::Text(bytes()?),
            Kind::Bytes => Argument::Bytes(bytes()?),
            Kind::Array => Argument::Array(Fields::parse(bytes()?)?),
            Kind::Map => Argument::Map(Fields::parse(bytes()?)?),
        })
    }
}

/// The data of a format argument or attribute, as a log call copies it into the ring. Its type is
/// stored separately, in the call site's descriptor.
#[derive(Clone, Copy, Debug)]
pub enum Raw<'a> {
    /// A fixed-size value.
    Word(u64),
    /// A variable-length value.
    Bytes(&'a [u8]),
}

/// Returns whether a call site's floating-point attributes are written in the text form of the C
/// and Python bindings, such as `1.0` or `1e300`. This requires an output without typed attributes
/// (`sends_types` is `false`), and a descriptor whose `flags` request it with [`C_DOUBLES`].
pub(super) fn is_c_text(sends_types: bool, flags: u8) -> bool {
    !sends_types && flags & C_DOUBLES != 0
}
