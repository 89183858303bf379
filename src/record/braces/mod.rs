//! Renders the format strings of {fmt} and `std::format`, for deferred formatting of C++ calls.
//!
//! C++17 cannot check a format at compile time, so a record with an invalid format must still be
//! logged. bindings/c/tests/cpp/dialect.cpp compares the output with both libraries.

mod field;
mod float;
mod spec;

use std::fmt;

pub(super) use field::{write_field, write_plain};
pub(crate) use spec::{Spec, Style};

use crate::record::braces::spec::Operands;
use crate::record::message::{Conversion, Writer};

/// Rendering stops once the message exceeds this size, which is above the largest record.
const TEXT_BYTES_MAX: usize = 2 << 20;

/// Formats a message from the C++ format string `format`. `out` holds the call's arguments and
/// receives the text. If the format is invalid, a fallback message is written that still shows
/// every argument.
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
        let is_repeated = used & bit != 0;
        let is_large =
            field.windows(3).any(|it| matches!(it, [b'1'..=b'9', b'0'..=b'9', b'0'..=b'9']));
        let is_nested = field.contains(&b'{');
        let is_escaped = field.contains(&b'?');
        if is_repeated || is_large || is_nested || is_escaped {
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

/// Writes the message for an invalid format string. If the format has one `{}` per argument, those
/// are filled in and other braces are plain text, as in `{"id": {}}`. Otherwise the format is
/// written unchanged, followed by the arguments. `plain` is the conversion that turns each argument
/// into text, as a bare `{}` does.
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::record::argument::Argument;
    use crate::record::text::Text;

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
