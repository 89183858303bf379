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

/// The maximum number of bytes that formatting adds to a statement, not counting arguments that
/// appear twice. It allows for the text in the largest descriptor, and for each value being the
/// longest possible number, both in the message and as an attribute.
const GROWTH_BYTES_MAX: usize = 24 << 10;

/// Returns an upper bound on the size after formatting of a statement that takes `bytes` in the
/// ring. The size is doubled because a named argument appears both in the message and as an
/// attribute.
pub(crate) const fn expanded_bytes_max(bytes: usize) -> usize {
    2 * bytes + GROWTH_BYTES_MAX
}

impl<'a> Descriptor<'a> {
    /// Returns the message for a log call with these `values`. It is formatted into `text`, which
    /// must be empty, unless the format string or the first argument already is the whole message.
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

    /// Parses the format string in the syntax of its dialect, and passes its constant text and
    /// placeholders to `out`.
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

    /// Returns the format string for the `template` option, which sends it, and the `redact`
    /// option, which looks for argument names in it. Returns `None` if the call site has a plain
    /// message without a format string.
    pub(crate) fn template(&self) -> Option<&'a [u8]> {
        let is_plain =
            matches!((self.dialect, self.format), (Dialect::Literal, _) | (Dialect::Message, []));
        (!is_plain).then_some(self.format)
    }

    /// Appends the source location to `out` as attributes. `sends_types` says whether the output
    /// supports typed attributes. If it does not, nothing is appended for a descriptor with the
    /// `TYPED_LOCATION` flag.
    pub(crate) fn write_location(&self, sends_types: bool, out: &mut FieldsBuf) {
        if sends_types || self.flags & TYPED_LOCATION == 0 {
            for (name, value) in self.location.pairs(&mut itoa::Buffer::new()) {
                out.push(name, Value::String(value));
            }
        }
    }

    /// Returns the index and name of each of the call's values that becomes an attribute. That
    /// includes a named format argument only if the output supports typed attributes
    /// (`sends_types`), and no attribute or earlier argument has the same name.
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
    /// Appends this value to `out` as the attribute `name`. Unless `sends_types` is set, which
    /// means that the output supports typed attributes, numbers and booleans become strings.
    /// `flags` are the flags of the call's [`Descriptor`], which select the text form of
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

/// Returns whether floating-point attributes become strings such as `1.0` or `1e300`. They do if
/// the output does not support typed attributes and the descriptor's `flags` include [`C_DOUBLES`].
pub(super) fn is_c_text(sends_types: bool, flags: u8) -> bool {
    !sends_types && flags & C_DOUBLES != 0
}
