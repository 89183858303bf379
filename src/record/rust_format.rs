//! The parsers for Rust format strings and for plain `{}` placeholders.

use std::fmt;

use crate::record::message::{Conversion, Writer};

/// The maximum number of digits in a precision such as `{:.2}`. More would let a record expand
/// without bound.
const PRECISION_DIGITS_MAX: usize = 2;

/// Writes a message to `out` by replacing each `{}` in `format` with the next of the arguments that
/// `out` holds. All other text is copied unchanged.
pub(super) fn write_holes(out: &mut Writer<'_>, mut format: &[u8]) -> fmt::Result {
    for position in 0..out.arguments().len() {
        let Some(at) = format.windows(2).position(|pair| pair == b"{}") else { break };
        out.constant(&format[..at]);
        out.argument(position, Conversion::Display)?;
        format = &format[at + 2..];
    }
    out.constant(format);
    Ok(())
}

/// Writes the message for a Rust format string to `out`. Only `{}` and a precision such as `{:.2}`
/// are supported. Names and indexes in placeholders are ignored, because the arguments are already
/// in the order of their placeholders.
pub(super) fn write(out: &mut Writer<'_>, mut format: &str) -> fmt::Result {
    let mut position = 0;
    while let Some(at) = format.bytes().position(|byte| matches!(byte, b'{' | b'}')) {
        let (before, rest) = format.split_at(at);
        out.constant(before.as_bytes());
        if rest.starts_with("{{") || rest.starts_with("}}") {
            out.constant(&rest.as_bytes()[..1]);
            format = &rest[2..];
            continue;
        }
        let place = rest.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let (place, behind) = place.ok_or(fmt::Error)?;
        let conversion = match place.split_once(':') {
            None => Conversion::Display,
            Some((_name, precision)) => Conversion::Precise(read_precision(precision)?),
        };
        out.argument(position, conversion)?;
        (format, position) = (behind, position + 1);
    }
    out.constant(format.as_bytes());
    Ok(())
}

/// Parses a precision such as `.2`.
fn read_precision(text: &str) -> Result<usize, fmt::Error> {
    let digits = text.strip_prefix('.').filter(|digits| digits.len() <= PRECISION_DIGITS_MAX);
    digits.and_then(|digits| digits.parse().ok()).ok_or(fmt::Error)
}
