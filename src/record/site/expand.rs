//! Turns a descriptor and its values into a message and attributes.
//!
//! Plans, the ring reader and log calls that format immediately all use this code, so their results
//! agree.

use std::fmt;

use crate::record::braces::{self, Style};
use crate::record::message::Writer;
use crate::record::printf;
use crate::record::site::{C_DOUBLES, Descriptor, Dialect, Location, TYPED_LOCATION};
use crate::record::statement::{self, Argument};
use crate::record::text::Text;
use crate::record::value::{FieldsBuf, Value};

/// The most that a record grows when it is expanded, apart from repeated arguments. This covers the
/// descriptor, and the text and field of the longest number for each of its values.
const GROWTH_BYTES_MAX: usize = 24 << 10;

/// Returns an upper bound on the size of a deferred record of `bytes` after formatting. The factor
/// 2 is for named arguments, which appear both in the message and as attributes.
pub(crate) const fn expanded_bytes_max(bytes: usize) -> usize {
    2 * bytes + GROWTH_BYTES_MAX
}

impl<'a> Descriptor<'a> {
    /// Returns the message, which is formatted into the empty `text` if necessary.
    #[inline]
    pub(crate) fn write_message(
        &self,
        values: &[Argument<'a>],
        decimal_point: &[u8],
        text: &'a mut Text,
    ) -> Result<&'a [u8], fmt::Error> {
        let arguments = &values[..self.arguments];
        match (self.dialect, arguments) {
            (Dialect::Literal, _) => return Ok(self.format),
            (Dialect::Message, [Argument::Text(message), ..]) => return Ok(message),
            _ => self.parse_format(&mut Writer::new(text, arguments, decimal_point))?,
        }
        if text.is_whole() { Ok(text.as_bytes()) } else { Err(fmt::Error) }
    }

    /// Passes the parts of the message to `out`.
    pub(in crate::record) fn parse_format(&self, out: &mut Writer<'_>) -> fmt::Result {
        let format = self.format;
        match self.dialect {
            Dialect::Literal => {
                out.constant(format);
                Ok(())
            }
            Dialect::Message => statement::write_holes(out, b"{}"),
            Dialect::Holes => statement::write_holes(out, format),
            Dialect::Rust => {
                statement::write_rust(out, str::from_utf8(format).or(Err(fmt::Error))?)
            }
            Dialect::Printf => printf::write(out, format),
            Dialect::Fmt => braces::write(out, format, Style::Fmt),
            Dialect::StdFormat => braces::write(out, format, Style::Standard),
        }
    }

    /// Returns the format that the `template` and `redact` options apply to.
    pub(crate) fn template(&self) -> Option<&'a [u8]> {
        let is_plain =
            matches!((self.dialect, self.format), (Dialect::Literal, _) | (Dialect::Message, []));
        (!is_plain).then_some(self.format)
    }

    /// Appends the source location to `out` as attributes, unless it is only for typed outputs and
    /// `sends_types` is false.
    pub(crate) fn write_location(&self, sends_types: bool, out: &mut FieldsBuf) {
        if sends_types || self.flags & TYPED_LOCATION == 0 {
            for (name, value) in self.location.pairs(&mut itoa::Buffer::new()) {
                out.push(name, Value::String(value));
            }
        }
    }

    /// Returns the index and name of each value that becomes an attribute. A named format argument
    /// becomes one only if `sends_types` is set and no attribute or earlier argument has its name.
    pub(crate) fn attributes(&self, sends_types: bool) -> impl Iterator<Item = (usize, &'a str)> {
        let (arguments, attributes) = self.names.split_at(self.arguments);
        self.names.iter().copied().enumerate().filter(move |(at, name)| {
            let is_taken = || arguments[..*at].contains(name) || attributes.contains(name);
            *at >= arguments.len() || (sends_types && !name.is_empty() && !is_taken())
        })
    }
}

impl<'a> Location<'a> {
    /// Returns the location as attributes, named as in OpenTelemetry's semantic conventions.
    /// Unknown parts are omitted.
    #[inline]
    pub fn pairs(
        self,
        digits: &'a mut itoa::Buffer,
    ) -> impl Iterator<Item = (&'static str, &'a [u8])> {
        let line = if self.line > 0 { digits.format(self.line) } else { "" };
        let pairs = [
            ("code.file.path", self.file),
            ("code.line.number", line.as_bytes()),
            ("code.function.name", self.function),
        ];
        pairs.into_iter().filter(|(_, value)| !value.is_empty())
    }
}

impl Argument<'_> {
    /// Appends the value as an attribute. `flags` are those of a [`Descriptor`].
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

    /// Calls `take` with this argument as an attribute value. Returns `None` for `Argument::Other`,
    /// which must be formatted in the log call.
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

/// Returns whether floating-point attributes become text in the style of [`C_DOUBLES`].
pub(super) fn is_c_text(sends_types: bool, flags: u8) -> bool {
    !sends_types && flags & C_DOUBLES != 0
}
