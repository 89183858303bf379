//! The argument type of log calls, the parsers for Rust format strings and for plain `{}`
//! placeholders, and the statement encoding of older versions.
//!
//! Versions before call-site descriptors stored the format in each record. Recovery still reads
//! that encoding:
//!
//! ```text
//! 0   2  bytes of the format     2  1  dialect of the format     3  1  arguments
//! 4   4  kinds of the arguments, 2 bits each: unsigned, signed, float, text
//! 8  ..  a word for each argument: the number, or the bytes of the text
//!        format, texts
//! ```

mod argument;

use std::fmt;

pub use argument::Argument;

use crate::record::message::{Conversion, Writer};
use crate::record::site::{Descriptor, Dialect, Kind, Location};
use crate::record::text::Text;

/// The maximum number of arguments of a statement in the encoding of older versions, which stored
/// the format string in each record.
const ARGUMENTS_MAX: usize = 16;
/// The maximum number of digits in a precision such as `{:.2}`. More would let a record expand
/// without bound.
const PRECISION_DIGITS_MAX: usize = 2;
const HEAD_BYTES: usize = 8;
const WORD_BYTES: usize = 8;

/// The maximum encoded size of a statement record that is written on the fast path of a log call.
pub(crate) const RECORD_BYTES_MAX: usize = 4096;

/// The default decimal point.
pub(crate) const POINT: &[u8] = b".";

const KINDS: [Kind; 4] = [Kind::Unsigned, Kind::Signed, Kind::Float, Kind::Text];
const KIND_BITS: usize = 2;

/// Formats a statement in the encoding of older versions, which stored the format string in each
/// record. Writes the message to `text` and returns the format string, or `None` if `body` is
/// malformed.
pub(super) fn read<'a>(body: &'a [u8], text: &mut Text) -> Option<&'a [u8]> {
    let (head, rest) = body.split_first_chunk::<HEAD_BYTES>()?;
    let [low, high, dialect, count, a, b, c, d] = *head;
    let (count, kinds) = (usize::from(count), u32::from_le_bytes([a, b, c, d]) as usize);
    let (words, rest) = rest.split_at_checked(count * WORD_BYTES)?;
    let (format, mut texts) = rest.split_at_checked(u16::from_le_bytes([low, high]).into())?;
    let mut arguments = [Argument::Null; ARGUMENTS_MAX];
    let arguments = arguments.get_mut(..count)?;
    for (at, word) in words.as_chunks().0.iter().enumerate() {
        let (kind, word) = (KINDS[(kinds >> (at * KIND_BITS)) % 4], u64::from_le_bytes(*word));
        arguments[at] = kind.argument(word, || texts.split_off(..usize::try_from(word).ok()?))?;
    }
    let dialect = *[Dialect::Rust, Dialect::Printf, Dialect::Holes].get(usize::from(dialect))?;
    let location = Location::NONE;
    let descriptor =
        Descriptor { dialect, format, arguments: count, names: &[], location, flags: 0 };
    descriptor.parse_format(&mut Writer::new(text, arguments, POINT)).ok()?;
    (texts.is_empty() && text.is_whole()).then_some(format)
}

/// Writes a format in which each `{}` is an argument, and nothing else is special.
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
pub(super) fn write_rust(out: &mut Writer<'_>, mut format: &str) -> fmt::Result {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{ParseError, Reader, RecordView};

    /// A record as version 4eb6ba4 wrote it, with the arguments "ada", -2 and 0.5.
    fn encoded(dialect: Dialect, format: &str) -> Vec<u8> {
        let head = b"\x02\x04\x03\0\0\0\0\0\x05\0\0\0\0\0\0\0";
        let sizes = [format.len() as u8, 0, dialect as u8, 3, 0x27, 0, 0, 0];
        let words = [3, -2_i64 as u64, 0.5_f64.to_bits()].map(u64::to_le_bytes);
        [head, &sizes[..], words.as_flattened(), format.as_bytes(), b"ada"].concat()
    }

    #[test]
    fn statements_of_older_arenas_are_read_in_each_dialect() {
        for (dialect, format, expected) in [
            (Dialect::Rust, "{{}} {} {} {:.2} %%", "{} ada -2 0.50 %%"),
            (Dialect::Printf, "{} %s %05d %%", "{} ada -0002 %"),
            (Dialect::Printf, "%s of %p %s", "ada of %p %s"),
            (Dialect::Printf, "none", "none"),
            (Dialect::Holes, "{{ {} %s {:.2} {} }}", "{{ ada %s {:.2} -2 }}"),
        ] {
            let bytes = encoded(dialect, format);
            assert_eq!(Reader::default().read(&bytes).unwrap().body, expected.as_bytes());
            assert_eq!(RecordView::parse(&bytes), Err(ParseError::Statement));
        }
    }

    #[test]
    fn truncated_or_corrupt_statements_are_rejected() {
        let whole = encoded(Dialect::Rust, "{} of {}");
        let mut reader = Reader::default();
        for end in 0..whole.len() {
            assert!(reader.read(&whole[..end]).is_err(), "cut to {end} bytes");
        }
        let body = crate::record::HEAD_BYTES;
        let damages = [(body, 9), (body + 2, 3), (body + 3, 1), (body + 4, 0), (body + 8, 255)];
        for (at, value) in damages {
            let mut damaged = whole.clone();
            damaged[at] = value;
            assert!(reader.read(&damaged).is_err(), "byte {at} is {value}");
        }
        assert_eq!(reader.read(&whole).unwrap().body, b"ada of -2");
    }

    #[test]
    fn formatted_floats_take_at_most_512_bytes() {
        const NUMBER_BYTES_MAX: usize = 512;
        let numbers = [f64::MAX, f64::MIN, f64::MIN_POSITIVE, -2.225_073_858_507_201e-308, 5e-324];
        for number in numbers {
            let mut text = Text::default();
            text.push_precisely(Argument::Float(number), 99).unwrap();
            assert!(text.as_bytes().len() <= NUMBER_BYTES_MAX);
            text.clear();
            text.push_argument(Argument::Float(number)).unwrap();
            assert!(text.as_bytes().len() <= NUMBER_BYTES_MAX);
        }
    }
}
