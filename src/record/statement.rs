//! What log calls need to write a statement, and the statement encoding of older versions.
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

pub use crate::record::argument::Argument;
use crate::record::argument::Kind;
use crate::record::message::Writer;
use crate::record::site::{Descriptor, Dialect, Location};
pub(crate) use crate::record::text::POINT;
use crate::record::text::Text;

/// The maximum number of arguments of a statement in the encoding of older versions, which stored
/// the format string in each record.
const ARGUMENTS_MAX: usize = 16;
const HEAD_BYTES: usize = 8;
const WORD_BYTES: usize = 8;

/// The maximum encoded size of a statement record that is written on the fast path of a log call.
pub(crate) const RECORD_BYTES_MAX: usize = 4096;

const KINDS: [Kind; 4] = [Kind::Unsigned, Kind::Signed, Kind::Float, Kind::Text];
const KIND_BITS: usize = 2;

/// Formats a statement in the encoding of older versions, which stored the format string in each
/// record. Writes the message to `text` and returns the format string, or `None` if `body` is
/// malformed.
pub(super) fn read<'a>(body: &'a [u8], text: &mut Text) -> Option<&'a [u8]> {
    let (head, rest) = body.split_first_chunk::<HEAD_BYTES>()?;
    let [low, high, dialect, count, a, b, c, d] = *head;
    let count = usize::from(count);
    let kinds = u32::from_le_bytes([a, b, c, d]) as usize;
    let (words, rest) = rest.split_at_checked(count * WORD_BYTES)?;
    let (format, mut texts) = rest.split_at_checked(u16::from_le_bytes([low, high]).into())?;

    let mut arguments = [Argument::Null; ARGUMENTS_MAX];
    let arguments = arguments.get_mut(..count)?;
    for (at, word) in words.as_chunks().0.iter().enumerate() {
        let kind = KINDS[(kinds >> (at * KIND_BITS)) % 4];
        let word = u64::from_le_bytes(*word);
        arguments[at] = kind.argument(word, || texts.split_off(..usize::try_from(word).ok()?))?;
    }

    let dialect = *[Dialect::Rust, Dialect::Printf, Dialect::Holes].get(usize::from(dialect))?;
    let location = Location::NONE;
    let descriptor =
        Descriptor { dialect, format, arguments: count, names: &[], location, flags: 0 };
    descriptor.parse_format(&mut Writer::new(text, arguments, POINT)).ok()?;
    (texts.is_empty() && text.is_whole()).then_some(format)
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
            Argument::Float(number).write_precisely(&mut text, 99).unwrap();
            assert!(text.as_bytes().len() <= NUMBER_BYTES_MAX);
            text.clear();
            Argument::Float(number).write_text(&mut text).unwrap();
            assert!(text.as_bytes().len() <= NUMBER_BYTES_MAX);
        }
    }
}
