//! Renders the format strings of {fmt} and `std::format`, for deferred formatting of C++ calls.
//!
//! C++17 cannot check a format at compile time, so a record with an invalid format must still be
//! logged. bindings/c/tests/cpp/dialect.cpp compares the output with both libraries.

mod float;
mod spec;

use std::fmt::{self, Write as _};

pub(crate) use spec::Spec;

use crate::record::braces::spec::Operands;
use crate::record::message::{Conversion, Writer};
use crate::record::statement::Argument;
use crate::record::text::Text;

/// Rendering stops once the message exceeds this size, which is above the largest record.
const TEXT_BYTES_MAX: usize = 2 << 20;

/// The C++ formatting library whose output is reproduced. The libraries differ in details of
/// floating-point output, such as when `{}` uses an exponent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    /// The {fmt} library, whose `{}` writes the double 100000.0 as `100000`.
    Fmt,
    /// The C++ standard library's `std::format`, whose `{}` writes the double 100000.0 as `1e+05`.
    Standard,
}

/// Writes the message for a C++ format string to `out`. If the format is invalid, `write_invalid`
/// writes a fallback message that still includes every argument.
pub(super) fn write(out: &mut Writer<'_>, format: &[u8], style: Style) -> fmt::Result {
    if write_valid(out, format, style).is_some() {
        return Ok(());
    }
    out.restart();
    write_invalid(out, format, Conversion::PlainBraces(style))
}

/// Returns whether the C++ `format` cannot produce a message that is much larger than its
/// arguments. That holds if no argument is used twice or escaped with `{:?}`, and each width and
/// precision is a literal below 100.
pub(crate) fn is_bounded(mut format: &[u8]) -> bool {
    let mut used = 0_u64;
    while let Some(at) = format.iter().position(|byte| *byte == b'{') {
        format = &format[at + 1..];
        if let [b'{', rest @ ..] = format {
            format = rest;
            continue;
        }
        let bit = spec::number(&mut format).map_or(0, |index| 1 << (index % 64));
        let field = format.split(|byte| *byte == b'}').next().unwrap_or_default();
        let is_large =
            field.windows(3).any(|it| matches!(it, [b'1'..=b'9', b'0'..=b'9', b'0'..=b'9']));
        if used & bit != 0 || is_large || field.contains(&b'{') || field.contains(&b'?') {
            return false;
        }
        used |= bit;
    }
    true
}

fn write_valid(out: &mut Writer<'_>, mut format: &[u8], style: Style) -> Option<()> {
    let mut operands = Operands::new(out.arguments());
    while let Some(at) = format.iter().position(|byte| matches!(byte, b'{' | b'}')) {
        out.constant(&format[..at]);
        format = match &format[at..] {
            [b'{', b'}', rest @ ..] => {
                out.argument(operands.automatic()?, Conversion::PlainBraces(style)).ok()?;
                rest
            }
            [brace, next, rest @ ..] if brace == next => {
                out.constant(&[*brace]);
                rest
            }
            [b'{', rest @ ..] if out.written_bytes() <= TEXT_BYTES_MAX => {
                let mut rest = rest;
                let position = operands.select(&mut rest)?;
                let spec = Spec::parse(&mut rest, &mut operands)?;
                out.argument(position, Conversion::Braces(spec, style)).ok()?;
                rest
            }
            _ => return None,
        };
    }
    out.constant(format);
    Some(())
}

/// Writes the message for an invalid format. If the format has one `{}` per argument, those are
/// filled in and other braces are plain text, as in `{"id": {}}`. Otherwise the format is written
/// unchanged, followed by the arguments.
fn write_invalid(out: &mut Writer<'_>, format: &[u8], plain: Conversion) -> fmt::Result {
    let holes = (0..format.len()).filter(|at| format[*at..].starts_with(b"{}"));
    if holes.clone().count() == out.arguments().len() {
        let mut copied = 0;
        for (position, at) in holes.enumerate() {
            out.constant(&format[copied..at]);
            out.argument(position, plain)?;
            copied = at + 2;
        }
        out.constant(&format[copied..]);
        return Ok(());
    }
    out.constant(format);
    out.constant(b" [invalid format; arguments:");
    for position in 0..out.arguments().len() {
        out.constant(b" ");
        out.argument(position, plain)?;
    }
    out.constant(b"]");
    Ok(())
}

pub(super) fn write_plain(text: &mut Text, argument: Argument<'_>, style: Style) -> fmt::Result {
    match argument {
        Argument::Float(number) => float::write(text, number, &Spec::default(), style),
        Argument::Float32(number) => float::write(text, number, &Spec::default(), style),
        other => text.push_argument(other).ok(),
    }
    .ok_or(fmt::Error)
}

pub(super) fn write_field(
    text: &mut Text,
    argument: Argument<'_>,
    spec: &Spec,
    style: Style,
) -> Option<()> {
    match (argument, spec.presentation) {
        (Argument::Text(string), None | Some(b's')) => write_string(text, string, spec),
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
    let (start, magnitude) = (text.as_bytes().len(), number.unsigned_abs() as u64);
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
    let characters = string.utf8_chunks().flat_map(|chunk| {
        let valid = chunk.valid().chars().map(|it| (it.len_utf8(), 1 + usize::from(is_wide(it))));
        valid.chain(chunk.invalid().iter().map(|_| (1, 1)))
    });
    let (start, mut bytes, mut columns) = (text.as_bytes().len(), 0, 0);
    for (length, width) in characters {
        if spec.precision.is_some_and(|limit| columns + width > limit) {
            break;
        }
        (bytes, columns) = (bytes + length, columns + width);
    }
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn rendered(format: &str, arguments: &[Argument<'_>]) -> String {
        let mut text = Text::default();
        write(&mut Writer::new(&mut text, arguments, b"."), format.as_bytes(), Style::Fmt).unwrap();
        String::from_utf8_lossy(text.as_bytes()).into_owned()
    }

    #[test]
    fn invalid_format_keeps_every_argument() {
        let arguments = [Argument::Signed(-1), Argument::Text(b"ada")];
        for format in ["{} {} {}", "{2}", "{0} {}", "{:.2} {}", "{} {:d}", "{1:{0}}", "{:9999999}"]
        {
            let expected = format!("{format} [invalid format; arguments: -1 ada]");
            assert_eq!(rendered(format, &arguments), expected);
        }
        assert_eq!(rendered(r#"{"a":{"{}":{}}}"#, &arguments), r#"{"a":{"-1":ada}}"#);
    }

    #[test]
    fn formats_that_can_grow_without_bound_are_not_deferred() {
        assert!(is_bounded(b"{{1000}} {1:016x} {0:99.99f}?"));
        for format in ["{0} {00}", "{:100}", "{:.100}", "{:{}}", "{:?}"] {
            assert!(!is_bounded(format.as_bytes()), "{format}");
        }
    }

    proptest! {
        #[test]
        fn any_specifier_renders_without_panic(
            spec in "[é<>^+ #0-9.{}LaAbcdeEfgGosx?]{0,6}",
            bits: u64,
        ) {
            let (bytes, double) = (bits.to_le_bytes(), f64::from_bits(bits));
            let all = [Argument::Float(double), Argument::Unsigned(bits), Argument::Text(&bytes)];
            for argument in all {
                let text = rendered(&format!("a{{:{spec}}}"), &[argument, Argument::Signed(3)]);
                prop_assert!(text.starts_with('a'));
            }
        }
    }
}
