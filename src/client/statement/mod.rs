//! The functions that the logging macros expand to.

mod throttle;

use std::fmt::{Debug, Display};
use std::sync::Arc;

pub use logdrive_macros::{arrange, attribute_name, normalize};

pub use crate::client::site::Site;
pub use crate::client::statement::throttle::Throttle;
use crate::client::to_value::{ToValue, ValueWriter};
use crate::primitives::error::Code;
use crate::record::site::{Descriptor, Dialect, Location, TYPED_LOCATION};
pub use crate::record::statement::Argument;
use crate::record::value::{FieldsBuf, Value};
use crate::sys::downcast::Erased;
pub use std::hint::cold_path;

/// Builds the call-site descriptor of a logging macro call. `arguments` has one entry per format
/// argument, and only its length is used. `names` holds the names of those arguments, followed by
/// the names of the call's attributes.
pub const fn descriptor(
    format: &'static str,
    arguments: &[&str],
    names: &'static [&'static str],
    (file, line): (&'static str, u32),
) -> Descriptor<'static> {
    // A message without attributes is treated as a format string even if it has no placeholders, so
    // that the `template` option sends it.
    let mut dialect = if names.is_empty() { Dialect::Rust } else { Dialect::Literal };
    let format = format.as_bytes();
    let mut at = 0;
    while at < format.len() {
        if matches!(format[at], b'{' | b'}') {
            dialect = Dialect::Rust;
        }
        at += 1;
    }

    let location = Location { file: file.as_bytes(), line, function: b"" };
    Descriptor {
        dialect,
        format,
        arguments: arguments.len(),
        names,
        location,
        flags: TYPED_LOCATION,
    }
}

/// Discards the result of a log call, whose refusal is already counted in the statistics.
#[inline(always)]
pub fn ignore_counted(_result: Result<(), Code>) {}

/// Wraps the value for a `{}` placeholder in an `Argument`. A number, boolean or string keeps its
/// type, so that the batcher can format it later. Any other value is kept as a `dyn Display`.
#[inline]
pub fn displayed<'a, T: Display + ?Sized>(value: &'a &T) -> Argument<'a> {
    scalar(Erased::new(value)).unwrap_or(Argument::Other(value))
}

/// Wraps a named format argument in an `Argument`, so that it can also be logged as an attribute.
/// Anything but a number, boolean or string becomes null. There is no `Display` bound, because the
/// format string may use the value only as `{name:?}`.
#[inline]
pub fn scalar_or_null<'a, T: ?Sized>(value: &&'a T) -> Argument<'a> {
    scalar(Erased::new(value)).unwrap_or(Argument::Null)
}

/// Returns whether the batcher can apply a width and an alignment to `value`.
#[inline]
pub fn is_scalar<T: ?Sized>(value: &&T) -> bool {
    !matches!(scalar_or_null(value), Argument::Null | Argument::Other(_))
}

/// Returns whether the batcher can format `value` in hexadecimal. The digits of a negative number
/// depend on the size of its type, which a record does not have.
#[inline]
pub fn is_unsigned<T: ?Sized>(value: &&T) -> bool {
    matches!(scalar_or_null(value), Argument::Unsigned(_))
}

#[cfg_attr(not(debug_assertions), inline(always))]
fn scalar<'a>(value: Erased<'_, 'a>) -> Option<Argument<'a>> {
    macro_rules! return_if_one_of {
        ($($type:ty)+) => {$(
            if let Some(value) = value.get::<$type>() {
                return value.as_argument();
            }
        )+};
    }
    return_if_one_of!(str String i32 u64 usize u32 i64 f64 bool u16 u8 f32);
    return_if_one_of!(i16 i8 isize u128 i128 Box<str> Arc<str>);
    None
}

/// Temporary storage for the encoding of one macro attribute whose value is not a scalar.
#[derive(Debug)]
pub struct Buffer(Option<FieldsBuf>);

impl Buffer {
    /// Creates an empty buffer for one attribute value. Its storage is initialized only if a value
    /// has to be encoded.
    #[inline(always)]
    pub fn empty() -> Self {
        Self(None)
    }

    /// Converts the value of a macro attribute written as `name = value` to an `Argument`. A value
    /// that is not a scalar is encoded into this buffer.
    #[inline(always)]
    pub fn value<'a, T: ToValue + ?Sized>(&'a mut self, value: &'a T) -> Argument<'a> {
        match value.as_argument() {
            Some(scalar) => scalar,
            None => self.encode(&|writer| value.write_value(writer)),
        }
    }

    /// Formats the value of a macro attribute written as `name = %value` with `Display`. Returns
    /// the text, which is stored in this buffer, as an `Argument`.
    pub fn display<T: Display + ?Sized>(&mut self, value: &T) -> Argument<'_> {
        self.encode(&|writer| writer.display(value))
    }

    /// Formats the value of a macro attribute written as `name = ?value` with `Debug`. Returns the
    /// text, which is stored in this buffer, as an `Argument`.
    pub fn debug<T: Debug + ?Sized>(&mut self, value: &T) -> Argument<'_> {
        self.encode(&|writer| writer.display(format_args!("{value:?}")))
    }

    fn encode(&mut self, write: &dyn Fn(ValueWriter<'_>)) -> Argument<'_> {
        let out = self.0.get_or_insert_default();
        write(ValueWriter { name: "", out });
        match out.fields().get("").unwrap_or(Value::Null) {
            Value::String(text) => Argument::Text(text),
            Value::Null => Argument::Null,
            Value::Bool(flag) => Argument::Bool(flag),
            Value::Signed(number) => Argument::Signed(number),
            Value::Unsigned(number) => Argument::Unsigned(number),
            Value::Double(number) => Argument::Float(number),
            Value::Bytes(bytes) => Argument::Bytes(bytes),
            Value::Array(items) => Argument::Array(items),
            Value::Map(entries) => Argument::Map(entries),
        }
    }
}
