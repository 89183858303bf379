//! The placeholders (slots) of a plan, and the general conversion that can write any of their
//! values.

use crate::record::alias;
use crate::record::json::{self, Keys};
use crate::record::message::Conversion;
use crate::record::plan::Shortcut;
use crate::record::site::Kind;
use crate::record::statement::{Argument, POINT};
use crate::record::text::Text;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Slot {
    /// The time in nanoseconds since 1970.
    Nanos,
    /// The time as a JSON string in RFC 3339 format.
    Timestamp,
    /// A message that is already formatted.
    Message,
    Value(Variable, Form),
}

/// A reference to one of a record's values, by index and type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Variable {
    pub(in crate::record) at: u8,
    pub(in crate::record) kind: Kind,
    /// Whether a floating-point value is written as a string. That applies to the attributes of C
    /// and C++ call sites if the output does not keep types.
    pub(in crate::record) is_c_text: bool,
}

/// How a value is written.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Form {
    /// An argument of the message.
    Argument(Conversion),
    /// An attribute as text.
    Text,
    /// An attribute as a JSON value.
    Json,
    /// An attribute that must be an integer, or the digits of one.
    Integer,
    /// The bytes of an attribute in hexadecimal.
    Hexadecimal,
}

impl Slot {
    pub(super) fn position(&self) -> u8 {
        match self {
            Slot::Value(variable, _) => variable.at,
            Slot::Nanos | Slot::Timestamp | Slot::Message => 0,
        }
    }

    pub(super) fn shortcut(&self) -> Shortcut {
        let (Variable { kind, is_c_text, .. }, form) = match self {
            Slot::Nanos => return Shortcut::Nanos,
            Slot::Timestamp => return Shortcut::Timestamp,
            Slot::Message => return Shortcut::Message,
            Slot::Value(variable, form) => (*variable, form),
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
    /// Formats `argument` into `text` or `json`, which must both be empty, and returns the result.
    /// Returns `None` if the argument cannot be written in this form.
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
