//! The placeholders of a plan, and the general conversion that can write any of their values.

use crate::record::alias;
use crate::record::argument::{Argument, Kind};
use crate::record::column::Column;
use crate::record::json::{self, Keys};
use crate::record::message::Conversion;
use crate::record::shortcut::Shortcut;
use crate::record::text::{POINT, Text};

/// A part of a plan's output that differs between records.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Placeholder {
    /// The time in nanoseconds since 1970.
    Nanos,
    /// The time as a JSON string in RFC 3339 format.
    Timestamp,
    /// The record's whole message, if the log call passed finished text instead of a format string
    /// and arguments.
    Message,
    Value(Variable, Form),
    /// The time in the renderer's format with this index.
    Time(usize),
    /// An attribute as text in a column of a line.
    Column(Variable, Column),
    /// The padding after a message in a column of a line.
    MessageEnd(Column),
}

/// Identifies a format argument or attribute whose value differs between records, by its index
/// among a record's values and its type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Variable {
    pub(in crate::record) at: u8,
    pub(in crate::record) kind: Kind,
    /// Whether a floating-point value becomes a string such as `1.0` or `1e300`. That applies to
    /// the attributes of C, C++ and Python log calls if the output does not support typed
    /// attributes.
    pub(in crate::record) is_c_text: bool,
}

/// How a plan converts a format argument or attribute value to bytes: as text, as JSON, or in
/// hexadecimal.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Form {
    /// A format argument in the log message, converted as its placeholder in the format string
    /// specifies.
    Argument(Conversion),
    /// Writes an attribute's value as unquoted text, such as `abc`, `42` or `true`.
    Text,
    /// Writes an attribute's value as JSON, such as `"abc"`, `42` or `null`.
    Json,
    /// Writes an attribute's value as a JSON integer. A string is accepted if it parses as one. For
    /// any other value, the record is encoded without the plan, which is slower.
    Integer,
    /// The bytes of an attribute in hexadecimal.
    Hexadecimal,
}

impl Placeholder {
    pub(super) fn position(&self) -> u8 {
        match self {
            Placeholder::Value(variable, _) | Placeholder::Column(variable, _) => variable.at,
            Placeholder::Nanos
            | Placeholder::Timestamp
            | Placeholder::Time(_)
            | Placeholder::Message
            | Placeholder::MessageEnd(_) => 0,
        }
    }

    pub(super) fn shortcut(&self) -> Shortcut {
        let (Variable { kind, is_c_text, .. }, form) = match self {
            Placeholder::Nanos => return Shortcut::Nanos,
            Placeholder::Timestamp => return Shortcut::Timestamp,
            Placeholder::Message => return Shortcut::Message,
            Placeholder::MessageEnd(column) => return Shortcut::MessageEnd(*column),
            Placeholder::Time(index) => {
                return u8::try_from(*index).map_or(Shortcut::None, Shortcut::Time);
            }
            Placeholder::Column(variable, column) => {
                return match variable.kind {
                    Kind::Text | Kind::Bytes => Shortcut::TextColumn(*column),
                    Kind::Signed | Kind::Unsigned => Shortcut::DecimalColumn(*column),
                    _ => Shortcut::None,
                };
            }
            Placeholder::Value(variable, form) => (*variable, form),
        };

        match (form, kind) {
            (Form::Argument(conversion), _) => conversion.shortcut(kind),
            (Form::Text, Kind::Float) if is_c_text => Shortcut::ShortestWithPoint,
            (Form::Json, Kind::Float) if !is_c_text => Shortcut::ShortestWithPoint,
            (Form::Text, _) | (Form::Json, Kind::Signed | Kind::Unsigned | Kind::Bool) => {
                Shortcut::display(kind)
            }
            (Form::Integer, Kind::Signed | Kind::Unsigned) => Shortcut::display(Kind::Unsigned),
            (Form::Integer, Kind::Text) => Shortcut::Digits,
            (Form::Json | Form::Integer | Form::Hexadecimal, _) => Shortcut::None,
        }
    }
}

impl Form {
    /// Converts `argument` to text, JSON or hexadecimal, as `self` specifies, and returns the
    /// bytes. Returns `None` if that conversion does not apply to the argument.
    ///
    /// `text` and `json` are scratch buffers, which must be empty. `is_c_text` first turns a
    /// floating-point attribute into a string such as `1.0`, as C, C++ and Python log calls need
    /// for outputs without typed attributes.
    pub(super) fn write<'a>(
        &self,
        argument: Argument<'_>,
        is_c_text: bool,
        text: &'a mut Text,
        json: &'a mut Vec<u8>,
    ) -> Option<&'a [u8]> {
        if let Form::Argument(conversion) = self {
            conversion.write(text, argument, POINT).ok()?;
        } else {
            argument.with_value(is_c_text, |value| {
                match self {
                    Form::Argument(_) | Form::Text => value.write_text(text),
                    Form::Json => json::write_value(json, value, Keys::Unchanged),
                    Form::Integer => json::write_integer(json, alias::integer(value)?),
                    Form::Hexadecimal => value.with_encoded(|it| json::write_hexadecimal(json, it)),
                }
                Some(())
            })??;
        }

        text.is_whole().then_some(if json.is_empty() { text.as_bytes() } else { json })
    }
}
