//! Finds card numbers: 15 or 16 digits with an issuer's prefix and a valid check digit.

use std::ops::Range;

use crate::record::redact::detect::Mask;
use crate::record::redact::detect::quotes::Strings;
use crate::record::redact::detect::words::{is_boundary, is_token, skip_back};
use crate::record::redact::prefilter::{ByteSet, Pattern};

/// How many digits of a number the patterns cover.
const PATTERN_DIGITS: usize = 3;

pub(super) fn patterns() -> [Pattern; 2] {
    let digit = ByteSet::of(b"0123456789");
    // An escape such as `%20` ends with a digit, but most numbers must not match at each digit.
    let before = ByteSet::ANY.without(ByteSet::of(b"123456789.-_"));

    // One pattern for both would match each year.
    [
        Pattern([before, ByteSet::of(b"3456"), digit, digit]),
        Pattern([before, ByteSet::of(b"2"), ByteSet::of(b"234567"), digit]),
    ]
}

pub(super) fn is_card(number: u64) -> bool {
    let mut buffer = itoa::Buffer::new();
    number_end(buffer.format(number).as_bytes(), 0).is_some()
}

/// Returns the card number whose first digits end at offset `end`.
pub(super) fn check<'a>(text: &'a [u8], end: usize, strings: &mut Strings) -> Option<Mask<'a>> {
    let start = end.checked_sub(PATTERN_DIGITS)?;
    let value = start..number_end(text, start)?;

    // The digits of a fraction or an exponent.
    let before = &text[..start];
    if !is_boundary(before) || matches!(before, [.., b'.'] | [.., b'e' | b'E', b'+']) {
        return None;
    }

    let quote = quote_of_number(text, &value, strings);
    Some(Mask { value, quote })
}

/// Returns the end of a card number at `start`, which is in one piece or in the usual groups.
fn number_end(text: &[u8], start: usize) -> Option<usize> {
    let groups: &[usize] = match text[start..] {
        // American Express.
        [b'3', b'4' | b'7', ..] => &[4, 6, 5],
        // Visa, Mastercard and Discover.
        [b'4', ..]
        | [b'5', b'1'..=b'5', ..]
        | [b'2', b'2'..=b'7', ..]
        | [b'6', b'5', ..]
        | [b'6', b'0', b'1', b'1', ..] => &[4, 4, 4, 4],
        _ => return None,
    };
    let gap = text.get(start + groups[0]).filter(|byte| matches!(byte, b' ' | b'-'));

    let mut end = start;
    for group in groups {
        if end > start && gap.is_some() {
            end += (text.get(end) == gap).then_some(1)?;
        }
        if !text.get(end..end + group)?.iter().all(u8::is_ascii_digit) {
            return None;
        }
        end += group;
    }

    let continues = match text[end..] {
        [b'.', next, ..] => next.is_ascii_digit(),
        [next, ..] => is_token(next),
        [] => false,
    };
    (!continues && has_check_digit(&text[start..end])).then_some(end)
}

/// Luhn's test.
fn has_check_digit(number: &[u8]) -> bool {
    let digits = number.iter().rev().filter_map(|byte| char::from(*byte).to_digit(10));
    let products = digits.zip([1, 2].into_iter().cycle()).map(|(digit, weight)| digit * weight);
    products.map(|product| product / 10 + product % 10).sum::<u32>().is_multiple_of(10)
}

/// Returns the quote that the mask of `number` needs if that is a number of JSON.
fn quote_of_number<'a>(text: &'a [u8], number: &Range<usize>, strings: &mut Strings) -> &'a [u8] {
    if !matches!(text[number.end..].trim_ascii_start(), [b',' | b'}' | b']', ..]) {
        return b"";
    }

    let is_in_string = strings.encloses(text, number.start);
    let before = text[..number.start].trim_ascii_end();
    match before {
        // A member of JSON that is embedded in a string.
        [name @ .., b'\\', b'"', b':'] if is_in_string => {
            let quote_start = skip_back(name, name.len(), |byte| byte == b'\\');
            &before[quote_start..before.len() - 1]
        }
        _ if is_in_string => b"",
        [name @ .., b':'] if name.trim_ascii_end().ends_with(b"\"") => b"\"",
        [.., b'[' | b','] => b"\"",
        _ => b"",
    }
}
