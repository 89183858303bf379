//! The value model that bindings, sidecar inputs and outputs share, and its binary encoding.
//!
//! ```text
//! field   0  2  name length     2  4  value length (28 bits) and `Kind` (top 4 bits)
//!         6 ..  name, value                                              little-endian
//! value   null: empty   boolean: 1 byte   numbers: 8 bytes   string, bytes: as they are
//!         map: fields   array: fields with empty names
//! ```

pub(crate) mod buffer;
mod parse;
#[cfg(test)]
#[cfg(not(miri))]
pub(crate) mod tests;

use std::fmt;

pub use buffer::FieldsBuf;

use crate::record::json;
use crate::record::text::Text;

/// The size of the header that starts each encoded field. The header holds the field's type and the
/// lengths of its name and value.
pub const FIELD_HEAD_BYTES: usize = 6;
/// The deepest nesting of arrays and maps.
pub const DEPTH_MAX: usize = 32;
const KIND_SHIFT: u32 = 28;
/// The longest value that the encoding can hold. Far above the limit of a record.
pub(super) const VALUE_BYTES_MAX: usize = (1 << KIND_SHIFT) - 1;
/// For each [`Kind`], one more than the size of its values, or 0 if that varies.
const FIXED_BYTES: [u8; 16] = [0, 1, 2, 9, 9, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// The type of a [`Value`]. The numbers are part of the ring format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Kind {
    /// Text.
    String = 0,
    /// No value.
    Null = 1,
    /// A boolean.
    Bool = 2,
    /// An `i64`.
    Signed = 3,
    /// A `u64`.
    Unsigned = 4,
    /// An `f64`.
    Double = 5,
    /// Binary data.
    Bytes = 6,
    /// A sequence of values.
    Array = 7,
    /// Named values.
    Map = 8,
}

impl Kind {
    /// Returns whether this is an array or a map.
    pub fn is_nested(self) -> bool {
        matches!(self, Kind::Array | Kind::Map)
    }

    /// Encodes the fixed-size header of a field of this type, which holds the type and the lengths
    /// of the field's name and value. `name_bytes` must fit in 16 bits and `value_bytes` in 28.
    #[inline(always)]
    pub fn head(self, name_bytes: usize, value_bytes: usize) -> [u8; FIELD_HEAD_BYTES] {
        let [a, b] = (name_bytes as u16).to_le_bytes();
        let [c, d, e, f] = (value_bytes as u32 | (self as u32) << KIND_SHIFT).to_le_bytes();
        [a, b, c, d, e, f]
    }
}

/// The value of an attribute.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    /// Text. Outputs that need UTF-8 replace invalid bytes with U+FFFD.
    String(&'a [u8]),
    /// No value.
    Null,
    /// A boolean.
    Bool(bool),
    /// A signed integer.
    Signed(i64),
    /// An unsigned integer.
    Unsigned(u64),
    /// A floating-point number.
    Double(f64),
    /// Binary data. JSON formats that keep attribute types, such as ECS, write it as base64.
    Bytes(&'a [u8]),
    /// A sequence of values. The names of the fields are ignored.
    Array(Fields<'a>),
    /// Named values.
    Map(Fields<'a>),
}

impl<'a> Value<'a> {
    /// Returns the type.
    #[inline]
    pub fn kind(&self) -> Kind {
        match self {
            Value::String(_) => Kind::String,
            Value::Null => Kind::Null,
            Value::Bool(_) => Kind::Bool,
            Value::Signed(_) => Kind::Signed,
            Value::Unsigned(_) => Kind::Unsigned,
            Value::Double(_) => Kind::Double,
            Value::Bytes(_) => Kind::Bytes,
            Value::Array(_) => Kind::Array,
            Value::Map(_) => Kind::Map,
        }
    }

    /// Calls `take` with the encoded value.
    #[inline(always)]
    pub fn with_encoded<R>(&self, take: impl FnOnce(&[u8]) -> R) -> R {
        let mut word = None;
        take(match self {
            Value::String(bytes) | Value::Bytes(bytes) => bytes,
            Value::Null => &[],
            Value::Bool(false) => &[0],
            Value::Bool(true) => &[1],
            Value::Signed(number) => word.insert(number.to_le_bytes()),
            Value::Unsigned(number) => word.insert(number.to_le_bytes()),
            Value::Double(number) => word.insert(number.to_le_bytes()),
            Value::Array(fields) | Value::Map(fields) => fields.0,
        })
    }

    #[inline(always)]
    fn decode(kind: u8, bytes: &'a [u8]) -> Option<Self> {
        Some(match (kind, bytes) {
            (0, _) => Value::String(bytes),
            (1, []) => Value::Null,
            (2, [flag]) => Value::Bool(*flag != 0),
            (3, _) => Value::Signed(i64::from_le_bytes(bytes.try_into().ok()?)),
            (4, _) => Value::Unsigned(u64::from_le_bytes(bytes.try_into().ok()?)),
            (5, _) => Value::Double(f64::from_le_bytes(bytes.try_into().ok()?)),
            (6, _) => Value::Bytes(bytes),
            (7, _) => Value::Array(Fields(bytes)),
            (8, _) => Value::Map(Fields(bytes)),
            _ => return None,
        })
    }

    /// Appends the value as text, for outputs without typed attributes. Scalars are written as Rust
    /// displays them, and arrays and maps as JSON.
    #[inline]
    pub fn write_text(&self, out: &mut Text) {
        match *self {
            Value::String(bytes) | Value::Bytes(bytes) => out.push(bytes),
            Value::Null => out.push(b"null"),
            Value::Bool(flag) => out.push(if flag { b"true" } else { b"false" }),
            Value::Signed(number) => out.push(itoa::Buffer::new().format(number).as_bytes()),
            Value::Unsigned(number) => out.push(itoa::Buffer::new().format(number).as_bytes()),
            Value::Double(number) => {
                let _infallible = out.push_float(number);
            }
            Value::Array(_) | Value::Map(_) => {
                let mut text = Vec::new();
                json::write_value(&mut text, *self, json::Keys::Unchanged);
                out.push(&text);
            }
        }
    }
}

/// Where a field lies within [`Fields`], according to its header.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    /// The discriminant of its [`Kind`].
    pub(super) kind: u8,
    pub(super) name_bytes: usize,
    pub(super) value_at: usize,
    pub(super) value_bytes: usize,
}

impl Extent {
    #[inline(always)]
    pub(super) fn end(self) -> usize {
        self.value_at + self.value_bytes
    }
}

/// Encoded fields: an iterator over names and values. Names may repeat.
///
/// The bytes are well-formed and nested at most [`DEPTH_MAX`] deep, so readers may recurse.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    /// Validates encoded fields.
    #[inline]
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        Self(bytes).is_valid(DEPTH_MAX).then_some(Self(bytes))
    }

    fn is_valid(self, depth: usize) -> bool {
        let mut at = 0;
        while let Some(field) = self.extent_at(at) {
            let is_scalar = field.kind == Kind::String as u8
                || usize::from(FIXED_BYTES[usize::from(field.kind)]) == field.value_bytes + 1;
            if !is_scalar && !self.has_valid_value(at, depth) {
                return false;
            }
            at = field.end();
        }
        at == self.0.len()
    }

    // Not inlined, so that the loop over scalars in `is_valid` stays small.
    #[inline(never)]
    fn has_valid_value(self, at: usize, depth: usize) -> bool {
        match Self(&self.0[at..]).next() {
            Some((_, Value::Array(inner) | Value::Map(inner))) => {
                depth > 0 && inner.is_valid(depth - 1)
            }
            Some(_) => true,
            None => false,
        }
    }

    /// Reads the header of the field at the offset `at`. A loop over offsets needs fewer bounds
    /// checks than one that splits off each name and value.
    #[inline(always)]
    pub(super) fn extent_at(self, at: usize) -> Option<Extent> {
        let head = self.0.get(at..)?.first_chunk::<FIELD_HEAD_BYTES>()?;
        let name_bytes = usize::from(u16::from_le_bytes(*head.first_chunk()?));
        let word = u32::from_le_bytes(*head.last_chunk()?);
        Some(Extent {
            kind: (word >> KIND_SHIFT) as u8,
            name_bytes,
            value_at: at + FIELD_HEAD_BYTES + name_bytes,
            value_bytes: word as usize & VALUE_BYTES_MAX,
        })
    }

    /// Returns the encoding of the remaining fields.
    pub fn as_bytes(&self) -> &'a [u8] {
        self.0
    }

    /// Returns whether no field remains.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the first value with this name.
    #[inline(always)]
    pub fn get(self, name: impl AsRef<[u8]>) -> Option<Value<'a>> {
        // Many records have no attributes, and save the call.
        if self.0.is_empty() { None } else { self.search(name.as_ref()) }
    }

    #[inline]
    fn search(mut self, name: &[u8]) -> Option<Value<'a>> {
        self.find(|(own, _)| *own == name).map(|(_, value)| value)
    }

    /// Iterates over the name and the binary encoding of each value. For a string, that encoding is
    /// just its bytes.
    #[inline]
    pub fn pairs(mut self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone {
        std::iter::from_fn(move || self.next_encoded().map(|(name, _, value)| (name, value)))
    }

    /// Returns the fields with every value converted to a string. The result is built in `buffer`,
    /// unless all values already are strings.
    pub fn to_strings(self, buffer: &'a mut FieldsBuf) -> Self {
        if self.into_iter().all(|(_, value)| value.kind() == Kind::String) {
            return self;
        }

        buffer.clear();
        for (name, value) in self {
            buffer.push_as_string(name, value);
        }
        buffer.fields()
    }

    /// Consumes the next field without decoding its value. Returns its name, its type as a `Kind`
    /// discriminant, and the bytes of its value.
    #[inline(always)]
    pub(super) fn next_encoded(&mut self) -> Option<(&'a [u8], u8, &'a [u8])> {
        let (&[a, b, c, d, e, f], rest) = self.0.split_first_chunk()?;
        let word = u32::from_le_bytes([c, d, e, f]);
        let (name, rest) = rest.split_at_checked(u16::from_le_bytes([a, b]).into())?;
        let (value, rest) = rest.split_at_checked(word as usize & VALUE_BYTES_MAX)?;
        self.0 = rest;
        Some((name, (word >> KIND_SHIFT) as u8, value))
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = (&'a [u8], Value<'a>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let (name, kind, bytes) = self.next_encoded()?;
        Some((name, Value::decode(kind, bytes)?))
    }
}

/// A copy of [`Fields`], which can be read without another validation.
#[cfg(feature = "tracing")]
#[derive(Default)]
pub(crate) struct OwnedFields(Box<[u8]>);

#[cfg(feature = "tracing")]
impl OwnedFields {
    pub(crate) fn new(fields: Fields<'_>) -> Self {
        Self(fields.0.into())
    }

    #[inline]
    pub(crate) fn fields(&self) -> Fields<'_> {
        Fields(&self.0)
    }
}

impl fmt::Debug for Fields<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = Vec::new();
        json::write_value(&mut text, Value::Map(*self), json::Keys::Unchanged);
        f.write_str(&String::from_utf8_lossy(&text))
    }
}
