//! Writes one argument as its replacement field specifies.

use std::fmt::{self, Write as _};

use crate::record::argument::Argument;
use crate::record::braces::float;
use crate::record::braces::spec::{Spec, Style};
use crate::record::text::Text;

pub(in crate::record) fn write_plain(
    text: &mut Text,
    argument: Argument<'_>,
    style: Style,
) -> fmt::Result {
    let written = match argument {
        Argument::Float(number) => float::write(text, number, &Spec::default(), style),
        Argument::Float32(number) => float::write(text, number, &Spec::default(), style),
        other => other.write_text(text).ok(),
    };
    written.ok_or(fmt::Error)
}

pub(in crate::record) fn write_field(
    text: &mut Text,
    argument: Argument<'_>,
    spec: &Spec,
    style: Style,
) -> Option<()> {
    match (argument, spec.presentation) {
        // A pointer arrives as its text.
        (Argument::Text(string), None | Some(b's' | b'p')) => write_string(text, string, spec),
        (Argument::Text(string), Some(b'?')) => write_string(text, &quoted(string, '"'), spec),
        (Argument::Float(number), _) => float::write(text, number, spec, style),
        (Argument::Float32(number), _) => float::write(text, number, spec, style),
        _ if spec.precision.is_some() => None,
        (Argument::Bool(true), None | Some(b's')) => write_string(text, b"true", spec),
        (Argument::Bool(false), None | Some(b's')) => write_string(text, b"false", spec),
        (Argument::Char(byte), None) => write_string(text, &[byte], spec),
        (Argument::Char(byte), Some(b'?')) => write_string(text, &quoted(&[byte], '\''), spec),
        (Argument::Bool(flag), _) => write_integer(text, flag.into(), spec),
        (Argument::Char(byte), _) => write_integer(text, byte.into(), spec),
        (Argument::Signed(number), _) => write_integer(text, number.into(), spec),
        (Argument::Unsigned(number), _) => write_integer(text, number.into(), spec),
        _ => None,
    }
}

fn write_integer(text: &mut Text, number: i128, spec: &Spec) -> Option<()> {
    let start = text.as_bytes().len();
    let magnitude = number.unsigned_abs() as u64;
    let presentation = spec.presentation.unwrap_or(b'd');

    spec.write_sign(text, number < 0 && presentation != b'c');
    match presentation {
        b'b' | b'B' | b'x' | b'X' if spec.is_alternate => text.push(&[b'0', presentation]),
        b'o' if spec.is_alternate && magnitude > 0 => text.push(b"0"),
        _ => {}
    }

    let digits_start = text.as_bytes().len();
    match presentation {
        b'c' => return write_string(text, &[number as u8], spec),
        b'd' => text.push(itoa::Buffer::new().format(magnitude).as_bytes()),
        b'b' | b'B' => write!(text, "{magnitude:b}").ok()?,
        b'o' => write!(text, "{magnitude:o}").ok()?,
        b'x' => write!(text, "{magnitude:x}").ok()?,
        b'X' => write!(text, "{magnitude:X}").ok()?,
        _ => return None,
    }

    spec.pad_number(text, start, digits_start);
    Some(())
}

fn write_string(text: &mut Text, string: &[u8], spec: &Spec) -> Option<()> {
    if spec.sign.is_some() || spec.is_alternate || spec.pads_with_zeros {
        return None;
    }

    // The length in bytes and the width in columns of each character or invalid byte.
    let characters = string.utf8_chunks().flat_map(|chunk| {
        let valid = chunk.valid().chars().map(|it| (it.len_utf8(), 1 + usize::from(is_wide(it))));
        valid.chain(chunk.invalid().iter().map(|_| (1, 1)))
    });
    let mut bytes = 0;
    let mut columns = 0;
    for (length, width) in characters {
        if spec.precision.is_some_and(|limit| columns + width > limit) {
            break;
        }
        bytes += length;
        columns += width;
    }

    let start = text.as_bytes().len();
    text.push(&string[..bytes]);
    spec.pad(text, start, columns, b'<');
    Some(())
}

/// Whether a character is two columns wide, as listed in C++20's `format.string.std`.
fn is_wide(character: char) -> bool {
    matches!(u32::from(character),
        0x1100..=0x115f | 0x2329..=0x232a | 0x2e80..=0x303e | 0x3040..=0xa4cf | 0xac00..=0xd7a3
        | 0xf900..=0xfaff | 0xfe10..=0xfe19 | 0xfe30..=0xfe6f | 0xff00..=0xff60 | 0xffe0..=0xffe6
        | 0x1f300..=0x1f64f | 0x1f900..=0x1f9ff | 0x20000..=0x2fffd | 0x30000..=0x3fffd)
}

/// Quotes and escapes `string`, as the `{:?}` presentation does.
fn quoted(string: &[u8], quote: char) -> Vec<u8> {
    let mut quoted = String::from(quote);
    for chunk in string.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character == quote || matches!(character, '\\' | '\n' | '\r' | '\t') {
                quoted.extend(character.escape_default());
            } else if character.is_control() {
                quoted += &format!("\\x{:02x}", u32::from(character));
            } else {
                quoted.push(character);
            }
        }
        quoted += &chunk.invalid().escape_ascii().to_string();
    }
    quoted.push(quote);
    quoted.into_bytes()
}
