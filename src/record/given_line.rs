//! The line that a framework's formatter has made, as attributes of a ring record.
//!
//! | `logdrive.line` | `logdrive.end` | The bytes for a file or stream |
//! |---|---|---|
//! | | `END` | The message, then `END` |
//! | `LINE` | `END` | `LINE`, then `END` |
//! | `LINE` | | `LINE`, or the message if that is empty, and a newline unless it ends in one |

use std::borrow::Cow;

use crate::primitives::names::{LINE_END_NAME, LINE_NAME};
use crate::record::line::without_line_ending;
use crate::record::utf16::Utf16;
use crate::record::value::{Fields, FieldsBuf, Value};

/// The longest terminator that is passed apart from its line.
const END_BYTES_MAX: usize = 8;

/// A formatter's output, in two consecutive parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GivenLine<'a> {
    pub(crate) text: &'a [u8],
    pub(crate) end: &'a [u8],
    /// Whether `text` is the record's message.
    pub(crate) is_message: bool,
}

impl<'a> GivenLine<'a> {
    /// Returns the line of a record, if an adapter has passed one.
    #[inline]
    pub(crate) fn of(fields: Fields<'a>, message: &'a [u8]) -> Option<Self> {
        let mut line = None;
        let mut end = None;
        for (name, value) in fields {
            let Value::String(value) = value else { continue };
            if name == LINE_NAME.as_bytes() {
                line = Some(value);
            } else if name == LINE_END_NAME.as_bytes() {
                end = Some(value);
            }
        }

        let own = match (line, end) {
            (None, None) => return None,
            (Some([]), None) => None,
            _ => line,
        };
        let text = own.unwrap_or(message);
        let end = end.unwrap_or(if text.ends_with(b"\n") { b"" } else { b"\n" });
        Some(Self { text, end, is_message: own.is_none() })
    }
}

/// Returns whether `end` may be passed apart from its line. Redaction and truncation skip a
/// terminator, so it must not hold any text.
pub(super) fn is_end(end: &[u8]) -> bool {
    end.len() <= END_BYTES_MAX && end.iter().all(u8::is_ascii_control)
}

/// Adds the attributes that give a file or stream exactly `line`, for a record with this `message`.
pub fn push_line(fields: &mut FieldsBuf, message: &[u8], line: &[u8]) {
    let end = line.strip_prefix(message).filter(|end| is_end(end));
    if end.is_none() {
        fields.push(LINE_NAME, Value::String(line));
    }
    fields.push(LINE_END_NAME, Value::String(end.unwrap_or_default()));
}

/// Returns a formatter's output as a message: without its line ending, and not in UTF-16.
pub(crate) fn message_of(line: &[u8]) -> Cow<'_, [u8]> {
    let Some(order) = Utf16::of(line) else { return without_line_ending(line).into() };
    let text = order.decode(line);
    without_line_ending(text.trim_start_matches('\u{feff}').as_bytes()).to_vec().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(fields: &FieldsBuf, message: &[u8]) -> Option<Vec<u8>> {
        GivenLine::of(fields.fields(), message).map(|line| [line.text, line.end].concat())
    }

    #[test]
    fn any_line_arrives_with_any_message() {
        let texts = [&b""[..], b"\n", b"a", b"a\n", b"a\r\n", b"a\n\n", b"ab", b"\xff\0"];
        for (message, line) in texts.iter().flat_map(|a| texts.map(|b| (a, b))) {
            let mut fields = FieldsBuf::default();
            push_line(&mut fields, message, line);
            assert_eq!(bytes(&fields, message).unwrap(), line);
        }
    }

    #[test]
    fn a_line_without_a_stated_end_gets_one_newline() {
        for (line, message, expected) in [("", "a", "a\n"), ("", "a\n", "a\n"), ("b", "a", "b\n")] {
            let mut fields = FieldsBuf::default();
            assert_eq!(bytes(&fields, message.as_bytes()), None);
            fields.push(LINE_NAME, Value::String(line.as_bytes()));
            assert_eq!(bytes(&fields, message.as_bytes()).unwrap(), expected.as_bytes());
        }
    }
}
