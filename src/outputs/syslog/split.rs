//! Splits a record that does not fit one message. Nothing is left out or repeated.
//!
//! Each part has the full header, and a marker such as `[split@32473 id="5e1f09c2" part="1"
//! parts="3"]`. To restore the record, concatenate the texts, and the values of each attribute.

use std::collections::VecDeque;

use super::parameters::{self, Parameter};
use crate::primitives::sort;

/// The maximum number of structured data parameters in a message. syslog-ng reads only the first
/// 255 parameters. The other 15 are left for the parameters that number the parts of a split
/// record, and for those that the server adds.
const PARAMETERS_MAX: usize = 240;
/// The number of bytes that each control character counts as towards the message size limit.
/// rsyslog expands such a character to a sequence like `#012` before it applies its own limit.
const CONTROL_BYTES: usize = 4;
/// The characters around an element ID, parameter name and value in `[id name="value"]`. Only their
/// count is used, to estimate the encoded size of a parameter.
const PUNCTUATION: &str = "[ =\"\"]";

/// The structured data and text of one syslog message: a whole record, or one part of a split
/// record.
pub(super) struct Part<'a> {
    pub parameters: Vec<Parameter<'a>>,
    pub text: &'a [u8],
}

/// Whether the encoded `message`, which has `parameters` structured data parameters, can be sent
/// without splitting. It can if a server with the size limit `bytes_max` would neither truncate it
/// nor ignore any parameters.
pub(super) fn fits(message: &[u8], parameters: usize, bytes_max: usize) -> bool {
    parameters <= PARAMETERS_MAX
        && (message.len() * CONTROL_BYTES <= bytes_max || size(message, text_size) <= bytes_max)
}

/// Splits a record's text and attributes into parts, one per syslog message, that each encode to at
/// most `room` bytes. The text and the short attributes go first, so that the first part is useful
/// on its own.
///
/// The text may take half of each part. The other half must be able to hold any attribute's name
/// and framing with one character of its value, or the split cannot make progress.
pub(super) fn split<'a>(whole: &'a Part<'_>, room: usize) -> Vec<Part<'a>> {
    let is_long =
        |one: &Parameter<'_>| overhead(one) + size(one.value.as_bytes(), value_size) > room / 2;
    let mut pending: VecDeque<_> =
        whole.parameters.iter().map(|one| (one, &*one.value, is_long(one))).collect();
    sort::by_key(pending.make_contiguous(), |(.., is_long)| *is_long);

    let mut parts = Vec::new();
    let mut rest = whole.text;
    while !(pending.is_empty() && rest.is_empty()) {
        let reserved = size(&rest[..rest.len().min(room)], text_size).min(room / 2);
        let mut parameters = Vec::new();
        let mut free = room - reserved;
        while parameters.len() < PARAMETERS_MAX
            && let Some((parameter, value, is_long)) = pending.front_mut()
            && let Some(space) = free.checked_sub(overhead(parameter))
        {
            let length = value.floor_char_boundary(prefix(value.as_bytes(), space, value_size));
            if length < value.len() && (length == 0 || !*is_long) {
                break;
            }

            let piece;
            (piece, *value) = value.split_at(length);
            free = space - size(piece.as_bytes(), value_size);
            let name = parameter.name.clone();
            parameters.push(Parameter { element: parameter.element, name, value: piece.into() });
            if !value.is_empty() {
                break;
            }
            pending.pop_front();
        }

        parameters::group(&mut parameters);
        let text;
        (text, rest) = rest.split_at(text_prefix(rest, free + reserved));
        parts.push(Part { parameters, text });
    }
    parts
}

/// Returns the length of a prefix of `text` that fits in `room`. Where possible, the cut is between
/// characters and not after whitespace, which servers may trim.
fn text_prefix(text: &[u8], room: usize) -> usize {
    let length = prefix(text, room, text_size);
    let starts_character = |at: &usize| text.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    let mut cuts = (length / 2 + 1..=length).rev().filter(starts_character);
    let safe = cuts.clone().find(|at| *at == text.len() || text[at - 1] > b' ');
    safe.or_else(|| cuts.next()).unwrap_or(length)
}

/// Returns the number of leading bytes that fit in `room`, if each byte counts as `size_of` says.
fn prefix(bytes: &[u8], room: usize, size_of: impl Fn(u8) -> usize) -> usize {
    let fitting = bytes.iter().scan(room, |room, byte| {
        *room = room.checked_sub(size_of(*byte))?;
        Some(())
    });
    fitting.count()
}

fn size(bytes: &[u8], size_of: impl Fn(u8) -> usize) -> usize {
    bytes.iter().copied().map(size_of).sum()
}

fn overhead(parameter: &Parameter<'_>) -> usize {
    parameter.element.len() + parameter.name.len() + PUNCTUATION.len()
}

fn text_size(byte: u8) -> usize {
    if byte.is_ascii_control() { CONTROL_BYTES } else { 1 }
}

fn value_size(byte: u8) -> usize {
    text_size(byte) + usize::from(needs_backslash(byte))
}

/// Whether a byte is escaped in a parameter value.
pub(super) fn needs_backslash(byte: u8) -> bool {
    matches!(byte, b'"' | b'\\' | b']')
}
