//! What may follow the seconds of a timestamp: a fraction and a zone.

use jiff::tz::Offset;

use super::lex::{ends_word, number, skip_spaces, split_digits};

/// The zone abbreviations in the IANA database since 2000, and common ones that only Java still
/// writes.
#[rustfmt::skip]
const ABBREVIATIONS: [&str; 74] = [
    "ACDT", "ACST", "ADT", "AEDT", "AEST", "AKDT", "AKST", "AMT", "ART", "AST", "AWST", "BDT",
    "BOT", "BRST", "BRT", "BST", "CAT", "CDT", "CEST", "CET", "CLST", "CLT", "COT", "CST", "ChST",
    "EAT", "ECT", "EDT", "EEST", "EET", "EST", "GST", "HDT", "HKT", "HST", "ICT", "IDT", "IRST",
    "IST", "JST", "KST", "MDT", "MEST", "MET", "MMT", "MSD", "MSK", "MST", "MYT", "NDT", "NPT",
    "NST", "NZDT", "NZST", "PDT", "PET", "PHT", "PKT", "PST", "PYT", "SAST", "SGT", "SST", "TRT",
    "UYT", "UZT", "VET", "WAT", "WEST", "WET", "WIB", "WIT", "WITA", "YEKT",
];
/// The areas with which IANA time zone names start, such as the `Europe` in `Europe/Paris`.
#[rustfmt::skip]
const AREAS: [&str; 16] = [
    "Africa", "America", "Antarctica", "Arctic", "Asia", "Atlantic", "Australia", "Brazil",
    "Canada", "Chile", "Etc", "Europe", "Indian", "Mexico", "Pacific", "US",
];
const LEVELS: [&str; 8] = ["TRACE", "DEBUG", "INFO", "WARN", "WARNING", "ERROR", "FATAL", "LOG"];
const NAME_BYTES_MAX: usize = 40;
/// How spelled-out names such as `Pacific Standard Time` end.
const NAME_ENDINGS: [&str; 5] =
    [" Standard Time", " Daylight Time", " Summer Time", " Mean Time", " Universal Time"];

/// The zone that a timestamp states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ZoneSuffix<'a> {
    #[default]
    None,
    Offset(Offset),
    /// An offset that could also be a number in the message, as in `-10 credits`.
    Number(Offset),
    /// An IANA name.
    Name(&'a str),
    Abbreviation(&'a str),
    /// A zone whose offset is not known.
    Unknown,
}

impl<'a> ZoneSuffix<'a> {
    pub(crate) const UTC: Self = Self::Offset(Offset::UTC);

    /// Splits a zone, which may be in brackets, off the `text` after a time of day.
    #[inline]
    pub(crate) fn parse(text: &'a [u8]) -> (Self, &'a [u8]) {
        let found = match (text, skip_spaces(text)) {
            ([b'Z' | b'z', rest @ ..], _) => Some((Self::UTC, rest)),
            (_, [open @ (b'[' | b'('), rest @ ..]) => Self::bare(rest).and_then(|(zone, rest)| {
                Some((zone, rest.strip_prefix(if *open == b'[' { b"]" } else { b")" })?))
            }),
            (_, bare) => Self::bare(bare).map(|(zone, rest)| match zone {
                Self::Offset(offset) if may_be_number(text, rest) => (Self::Number(offset), rest),
                _ => (zone, rest),
            }),
        };
        found.unwrap_or((Self::None, text))
    }

    #[inline]
    fn bare(text: &'a [u8]) -> Option<(Self, &'a [u8])> {
        match text.first()? {
            b'A'..=b'Z' | b'u' | b'g' => Self::named(text),
            _ => Self::offset(text, 2),
        }
    }

    fn named(text: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (word, rest) =
            text.split_at(text.iter().take_while(|it| it.is_ascii_alphabetic()).count());
        let find = |names: &[&'static str]| names.iter().copied().find(|it| it.as_bytes() == word);

        match (word, rest) {
            (b"UTC" | b"GMT" | b"UT" | b"Z" | b"utc" | b"gmt", _) => {
                let offset = Self::offset(rest, 1).or_else(|| Self::offset(skip_spaces(rest), 4));
                offset.or(ends_word(rest).then_some((Self::UTC, rest)))
            }
            (_, [b'/', b'A'..=b'Z', ..]) => {
                find(&AREAS)?;
                let is_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"/_+-".contains(byte);
                let (name, rest) = text.split_at(text.iter().take_while(is_name).count());
                Some((Self::Name(str::from_utf8(name).ok()?), rest))
            }
            // Checking the last letter rules out most level names without a search.
            ([_, _, .., b'T' | b'D' | b'K' | b'B' | b'A'], _) => {
                let name = find(&ABBREVIATIONS)?;
                // POSIX and RFC 822 give such an offset opposite signs.
                let offset = Self::offset(rest, 1).map(|(_, rest)| (Self::Unknown, rest));
                offset.or(ends_word(rest).then_some((Self::Abbreviation(name), rest)))
            }
            ([_, b'a'..=b'z', ..], [b' ', b'A'..=b'Z', ..]) => {
                let letters = text.iter().take_while(|it| it.is_ascii_alphabetic() || **it == b' ');
                let words = str::from_utf8(&text[..letters.take(NAME_BYTES_MAX).count()]).ok()?;
                let (name, _) = words.split_once(" Time")?;
                let (name, rest) = text.split_at(name.len() + " Time".len());
                let is_zone = NAME_ENDINGS.iter().any(|ending| name.ends_with(ending.as_bytes()));
                is_zone.then_some((Self::Unknown, rest))
            }
            _ => None,
        }
    }

    /// `+01`, `+0100` or `+01:00`. Without a colon, it must have `digits_min` digits and be an
    /// offset that some zone has, since it could be any number.
    fn offset(text: &'a [u8], digits_min: usize) -> Option<(Self, &'a [u8])> {
        let (sign, rest) = match text {
            [b'+', rest @ ..] => (1, rest),
            [b'-', rest @ ..] | [0xe2, 0x88, 0x92, rest @ ..] => (-1, rest),
            _ => return None,
        };

        let (digits, rest) = split_digits(rest);
        let (hours, minutes, rest) = match (digits.len(), rest) {
            (1 | 2, [b':', tens @ b'0'..=b'9', ones @ b'0'..=b'9', rest @ ..]) => {
                (number(digits)?, number(&[*tens, *ones])?, rest)
            }
            (length @ 1..=4, _) if length >= digits_min && length != 3 => {
                let (hours, minutes) = digits.split_at(length.min(2));
                let hours = number(hours)?;
                let minutes = number(minutes)?;
                let is_offset = hours <= 14 && minutes.is_multiple_of(15) && minutes < 60;
                let is_quantity =
                    matches!(rest, [b'.', b'0'..=b'9', ..] | [b'%' | b'a'..=b'z', ..]);
                if !is_offset || is_quantity {
                    return None;
                }
                (hours, minutes, rest)
            }
            _ => return None,
        };

        if hours >= 24 || minutes >= 60 {
            return Some((Self::Unknown, rest));
        }

        let offset = Offset::from_seconds(sign * (hours * 3600 + minutes * 60) as i32).ok();
        Some((offset.map_or(Self::Unknown, Self::Offset), rest))
    }
}

/// Returns whether an apparent UTC offset could instead be a number in the message, as in
/// `10:00:00 -10 credits`. The offset is the part of `text` before `rest`.
///
/// It is a real offset if it has a colon or a leading zero, ends a field, or is followed by more of
/// the header, such as a level or a year.
#[inline]
fn may_be_number(text: &[u8], rest: &[u8]) -> bool {
    let written = &text[..text.len() - rest.len()];
    let is_plain = matches!(
        skip_spaces(written),
        [b'+' | b'-', b'1', _] | [b'+' | b'-', b'1', _, b'0'..=b'9', _]
    );
    if !is_plain {
        return false;
    }

    match (written, rest) {
        ([b'+', ..], _) | (_, [] | [b'"', ..]) => false,
        // In `10:00:00,123-11-INFO`, the dash separates a line number.
        ([b'-', ..], _) => true,
        (_, [b']' | b')' | b'\t' | b'|', ..] | [b' ', b'[' | b'|', ..]) => false,
        // PostgreSQL's `csvlog` and its prefix with colons.
        (_, [b',' | b':', next, ..]) => *next == b' ' || (rest[0] == b',' && next.is_ascii_digit()),
        (_, [b' ', next @ ..]) => {
            let word = next.split(|byte| matches!(byte, b' ' | b':' | b']')).next().unwrap_or(next);
            let is_year = matches!(word, [b'2', b'0', b'0'..=b'9', b'0'..=b'9']);
            let is_name = LEVELS.iter().chain(&ABBREVIATIONS).any(|name| name.as_bytes() == word);
            // Go repeats the offset of a zone without an abbreviation.
            let is_repeated = word.len() >= 3 && skip_spaces(written).starts_with(word);
            !(is_year || is_name || is_repeated)
        }
        _ => true,
    }
}

/// Splits an optional fraction off `text`, in billionths. A colon may precede milliseconds.
#[inline]
pub(crate) fn fraction(text: &[u8]) -> (i32, &[u8]) {
    let [mark @ (b'.' | b',' | b':'), digits @ ..] = text else { return (0, text) };

    let mut nanos = 0_u32;
    let mut unit = 1_000_000_000;
    let mut rest = digits;
    while let [digit @ b'0'..=b'9', after @ ..] = rest {
        unit /= 10_u32;
        nanos += u32::from(digit - b'0') * unit;
        rest = after;
    }

    match (mark, text.len() - rest.len() - 1) {
        (b':', 3) | (b'.' | b',', 1..) => (nanos.cast_signed(), rest),
        _ => (0, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_current_name_and_abbreviation_is_recognized() {
        let names: Vec<_> = jiff::tz::db().available().map(|name| name.to_string()).collect();
        let names = names.iter().filter(|name| name.contains('/') && name.as_bytes()[0] <= b'Z');
        assert!(names.clone().count() > 400);
        for name in names {
            assert_eq!(ZoneSuffix::parse(name.as_bytes()), (ZoneSuffix::Name(name), &b""[..]));
            let zone = jiff::tz::TimeZone::get(name).unwrap();
            for at in ["2026-01-15T00:00Z", "2026-07-15T00:00Z"] {
                let info = zone.to_offset_info(at.parse().unwrap());
                let known = [
                    ZoneSuffix::Offset(info.offset()),
                    ZoneSuffix::Abbreviation(info.abbreviation()),
                ];
                let (stated, _) = ZoneSuffix::parse(info.abbreviation().as_bytes());
                assert!(known.contains(&stated), "{name}: {info:?}");
            }
        }
    }
}
