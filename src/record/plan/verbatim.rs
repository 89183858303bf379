//! Quick checks that a text needs no escape or quotes in its [`Framing`].

use crate::record::json::{self, last_word};
use crate::record::line;
use crate::record::plan::Framing;

const ONES: u64 = u64::from_le_bytes([1; 8]);
const HIGH_BITS: u64 = 0x80 * ONES;

/// Returns 0 if all bytes of `word` are ASCII that `framing` leaves as it is. Otherwise the lowest
/// bit of the result is in the first other byte.
#[inline(always)]
pub(super) fn special_bits(framing: Framing, word: u64) -> u64 {
    // Only a special byte borrows from the next one, or carries into it.
    let below = |byte: u8| word.wrapping_sub(u64::from(byte) * ONES);
    let equal = |byte: u8| (word ^ (u64::from(byte) * ONES)).wrapping_sub(ONES);
    let beyond_tilde = word | word.wrapping_add(ONES);

    let bits = match framing {
        Framing::None | Framing::Header => 0,
        Framing::Escaped | Framing::EscapedMessage => {
            beyond_tilde | below(b' ') | equal(b'"') | equal(b'\\')
        }
        Framing::Line => beyond_tilde | below(b' '),
        Framing::Word => beyond_tilde | below(b'!') | equal(b'"') | equal(b'='),
    };
    bits & HIGH_BITS
}

/// Returns whether `text` is ASCII that `framing` leaves as it is. This suits long texts.
#[inline(always)]
pub(super) fn is_ascii(framing: Framing, text: &[u8]) -> bool {
    match framing {
        Framing::None | Framing::Header => true,
        Framing::Escaped | Framing::EscapedMessage => {
            json::plain_prefix::<true>(text) == text.len()
        }
        Framing::Line => line::is_printable_ascii(text),
        Framing::Word => line::is_bare_ascii(text),
    }
}

/// Returns whether `text` is valid UTF-8 that `framing` leaves as it is.
#[inline(always)]
pub(super) fn is_verbatim(framing: Framing, text: &[u8]) -> bool {
    is_alphabetic(framing, text) || characters(framing, text, usize::MAX).is_some()
}

/// Returns whether `text` has only ASCII that `framing` leaves as it is, and characters from U+00C0
/// to U+07FF. Those include accented Latin, Greek and Cyrillic, and none is ever escaped.
#[inline(always)]
fn is_alphabetic(framing: Framing, text: &[u8]) -> bool {
    const LETTERS: u64 = b'a' as u64 * ONES;
    let (mut words, rest) = text.as_chunks();
    let mut wrong = 0;
    // The high bits of the bytes that must continue a character.
    let mut expected = 0;

    loop {
        let next = words.split_off_first();
        let word = match next {
            Some(word) => u64::from_le_bytes(*word),
            None => last_word(rest) | LETTERS << (8 * rest.len()),
        };

        // A character's first byte must be in range, and exactly one more byte must follow it.
        let high = word & HIGH_BITS;
        let leads = high & word << 1;
        let is_c3_to_df = ((word & (0x1f * ONES)) + 0x7d * ONES) & !(word << 2);
        wrong |= leads & !is_c3_to_df;
        wrong |= (high ^ leads) ^ (expected | leads << 8);
        expected = leads >> 56;

        // Those characters are replaced by a plain letter, which leaves the ASCII to check.
        let others = (high >> 7) * 0xff;
        wrong |= special_bits(framing, word & !others | LETTERS & others);

        if next.is_none() {
            return wrong == 0;
        }
    }
}

/// Returns the size in bytes and the number of the first `count_max` characters of `text`. Returns
/// `None` unless they are valid UTF-8 that `framing` leaves as it is.
#[inline(always)]
pub(super) fn characters(
    framing: Framing,
    text: &[u8],
    count_max: usize,
) -> Option<(usize, usize)> {
    let mut rest = text;
    let mut count = 0;
    while let Some(first) = rest.first()
        && count < count_max
    {
        if first.is_ascii() {
            // The zeros that pad a short text are special.
            let word =
                rest.first_chunk().map_or_else(|| last_word(rest), |it| u64::from_le_bytes(*it));
            let plain = special_bits(framing, word).trailing_zeros() as usize / 8;
            let plain = plain.min(count_max - count);
            if plain == 0 {
                return None;
            }
            rest = rest.get(plain..)?;
            count += plain;
        } else {
            let (character, after) = split_character(rest)?;
            if !is_kept(framing, character) {
                return None;
            }
            rest = after;
            count += 1;
        }
    }

    Some((text.len() - rest.len(), count))
}

/// Returns whether `framing` leaves `character`, which is not ASCII, as it is.
#[inline(always)]
fn is_kept(framing: Framing, character: char) -> bool {
    match framing {
        Framing::None | Framing::Header | Framing::Escaped | Framing::EscapedMessage => true,
        Framing::Line => !line::controls_terminal(character),
        Framing::Word => !line::controls_terminal(character) && !character.is_whitespace(),
    }
}

/// Decodes the character of two to four bytes at the start of `text`.
#[inline(always)]
fn split_character(text: &[u8]) -> Option<(char, &[u8])> {
    let bits = |byte: u8, shift: u32| u32::from(byte & 0x3f) << shift;
    let (number, number_min, rest) = match *text {
        [a @ 0xc2..=0xdf, b @ 0x80..=0xbf, ref rest @ ..] => (bits(a, 6) | bits(b, 0), 0, rest),
        [a @ 0xe0..=0xef, b @ 0x80..=0xbf, c @ 0x80..=0xbf, ref rest @ ..] => {
            (bits(a & 0xf, 12) | bits(b, 6) | bits(c, 0), 0x800, rest)
        }
        [a @ 0xf0..=0xf4, b @ 0x80..=0xbf, c @ 0x80..=0xbf, d @ 0x80..=0xbf, ref rest @ ..] => {
            (bits(a & 7, 18) | bits(b, 12) | bits(c, 6) | bits(d, 0), 0x1_0000, rest)
        }
        _ => return None,
    };

    let is_overlong = number < number_min;
    if is_overlong {
        return None;
    }
    Some((char::from_u32(number)?, rest))
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use super::*;

    /// Returns what the general encoders write for `text`.
    fn general(framing: Framing, text: &[u8]) -> Vec<u8> {
        let mut out = String::new();
        match framing {
            Framing::Line => line::append_plain(&mut out, text),
            Framing::Word => line::append_word(&mut out, text),
            _ => {
                let mut quoted = Vec::new();
                json::write_string(&mut quoted, text);
                return quoted[1..quoted.len() - 1].to_vec();
            }
        }
        out.into_bytes()
    }

    #[test]
    fn a_text_is_verbatim_exactly_if_the_general_encoders_leave_it() {
        let rng = &mut fastrand::Rng::with_seed(1);
        let edges = [0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xa8, 0xbf, 0xc1, 0xc2, 0xe0, 0xe2, 0xed, 0xf4];
        for _ in 0..20_000 {
            let mut text = vec![b'a'; rng.usize(..10)];
            for _ in 0..rng.usize(1..4) {
                let character = match rng.u8(..7) {
                    0 | 3 => rng.char(..='\u{ff}'),
                    4 => rng.char(..='\u{8ff}'),
                    1 => rng.char('\u{2000}'..='\u{206f}'),
                    2 => rng.char(..),
                    _ => {
                        text.push(
                            rng.choice([0xa9, 0xc1, 0xc3, 0xe0, 0xed, 0xf0, 0xf4, 0xf5]).unwrap(),
                        );
                        text.extend((0..rng.usize(..4)).map(|_| rng.choice(edges).unwrap()));
                        continue;
                    }
                };
                text.extend(character.to_string().bytes());
            }
            for framing in [Framing::Line, Framing::Word, Framing::Escaped] {
                let count = String::from_utf8_lossy(&text).chars().count();
                let expected = (general(framing, &text) == text).then_some((text.len(), count));
                let is_short = text.iter().all(|byte| *byte != 0xc2 && *byte < 0xe0);
                let is_expected = expected.is_some() && is_short;
                assert_eq!(is_alphabetic(framing, &text), is_expected, "{framing:?} {text:x?}");
                assert_eq!(
                    characters(framing, &text, usize::MAX),
                    expected,
                    "{framing:?} {text:x?}"
                );
            }
        }
    }
}
