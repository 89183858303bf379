//! Parses the usual ways to write a date and a time of day.

use jiff::civil::DateTime;

use super::lex::{ends_word, number, skip_spaces, split_digits};
use super::suffix::{ZoneSuffix, fraction};

/// The fields of a timestamp, not yet validated.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RawTimestamp<'a> {
    pub(crate) year: Option<i16>,
    pub(crate) month: i8,
    pub(crate) day: i8,
    pub(crate) hour: i8,
    pub(crate) minute: i8,
    pub(crate) second: i8,
    pub(crate) nanos: i32,
    pub(crate) zone: ZoneSuffix<'a>,
}

impl<'a> RawTimestamp<'a> {
    /// Parses a timestamp at the start of `text`, and returns it with the rest of the text. It may
    /// start with the year, the day or the month's name, or be in glog's format.
    pub(crate) fn parse(text: &'a [u8]) -> Option<(Self, &'a [u8])> {
        match text.first()? {
            b'0'..=b'9' => Self::year_first(text).or_else(|| Self::day_first(text)),
            _ => Self::month_first(text).or_else(|| Self::glog(text)),
        }
    }

    /// ISO 8601 and its variants, such as nginx's `2026/12/23 10:00:00`.
    #[inline(always)]
    pub(crate) fn year_first(text: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (date, rest) = text.split_first_chunk::<10>()?;
        if !matches!([date[4], date[7]], [b'-' | b'/', b'-' | b'/']) {
            return None;
        }

        let rest = if let [b'T', rest @ ..] = rest { rest } else { after_spaces(rest)? };
        let year = number(&date[..4])? as i16;
        Self::on(Some(year), pair(&date[5..7])?, pair(&date[8..])?, rest)
    }

    /// `23/Dec/2026:10:00:00`, `23-Dec-2026 10:00:00` and `23 Dec 2026 10:00:00`.
    fn day_first(text: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let separated = |text: &'a [u8]| match text {
            [b'-' | b'/' | b':', rest @ ..] => Some(rest),
            _ => after_spaces(text),
        };

        let (day, rest) = short_number(text)?;
        let (month, rest) = month(separated(rest)?)?;
        let (year, rest) = year(separated(rest)?)?;
        Self::on(Some(year), month, day, separated(rest)?)
    }

    /// `Dec 23 10:00:00`, with an optional year before the time, or before or after the zone.
    pub(crate) fn month_first(text: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (month, rest) = month(text)?;
        let (day, rest) = short_number(after_spaces(rest)?)?;
        let rest = after_spaces(rest.strip_prefix(b",").unwrap_or(rest))?;
        if let Some((year, rest)) = year(rest) {
            let rest = rest.strip_prefix(b",").unwrap_or(rest);
            return Self::on(Some(year), month, day, after_spaces(rest)?);
        }

        let (mut written, mut rest) = Self::on(None, month, day, rest)?;
        // The range distinguishes a year from most process IDs.
        if let Some((year @ 1970..2100, after)) = after_spaces(rest).and_then(year)
            && ends_word(after)
        {
            written.year = Some(year);
            rest = after;
            if written.zone == ZoneSuffix::None {
                (written.zone, rest) = ZoneSuffix::parse(rest);
            }
        }
        Some((written, rest))
    }

    /// Parses a glog timestamp with its leading level letter: `E1223 10:00:00` or
    /// `E20261223 10:00:00`.
    fn glog(text: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let [b'I' | b'W' | b'E' | b'F', rest @ ..] = text else { return None };
        let (digits, rest) = split_digits(rest);
        let (year, date) = digits.split_last_chunk::<4>()?;
        let year = if year.is_empty() { None } else { Some(self::year(year)?.0) };
        Self::on(year, pair(&date[..2])?, pair(&date[2..])?, after_spaces(rest)?)
    }

    /// Adds the time of day at the start of `text` to a date.
    #[inline(always)]
    fn on(year: Option<i16>, month: i8, day: i8, text: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (hour, rest) = short_number(text)?;
        let (time @ [b':', _, _, b':', _, _], rest) = rest.split_first_chunk()? else {
            return None;
        };
        let minute = pair(&time[1..3])?;
        let second = pair(&time[4..])?;
        let (nanos, rest) = fraction(rest);

        let mut written =
            Self { year, month, day, hour, minute, second, nanos, zone: ZoneSuffix::None };
        let rest = written.take_suffix(rest);
        Some((written, rest))
    }

    /// Applies the `AM`, `PM` and zone at the start of `text`, and returns the rest.
    #[inline(always)]
    pub(crate) fn take_suffix(&mut self, text: &'a [u8]) -> &'a [u8] {
        match text {
            [b'Z', rest @ ..] => {
                self.zone = ZoneSuffix::UTC;
                rest
            }
            // Fast path for the most common continuations, none of which starts a zone.
            [] | [b' ', b'I', b'N', ..] | [b' ', b'D', ..] | [b' ', b'-', b' ', ..] => text,
            _ => self.take_other_suffix(text),
        }
    }

    // Out of line, because `take_suffix` is always inlined.
    #[inline(never)]
    fn take_other_suffix(&mut self, mut text: &'a [u8]) -> &'a [u8] {
        if let [half @ (b'A' | b'P' | b'a' | b'p'), b'M' | b'm', rest @ ..] = skip_spaces(text)
            && ends_word(rest)
        {
            if (1..=12).contains(&self.hour) {
                self.hour = self.hour % 12 + if matches!(half, b'P' | b'p') { 12 } else { 0 };
            }
            text = rest;
        }
        (self.zone, text) = ZoneSuffix::parse(text);
        text
    }

    #[inline]
    pub(super) fn in_year(&self, year: i16) -> Option<DateTime> {
        let Self { month, day, hour, minute, second, nanos, .. } = *self;
        DateTime::new(year, month, day, hour, minute, second, nanos).ok()
    }
}

/// Skips at least one space.
#[inline]
fn after_spaces(text: &[u8]) -> Option<&[u8]> {
    Some(skip_spaces(text)).filter(|rest| rest.len() < text.len())
}

#[inline(always)]
fn pair(digits: &[u8]) -> Option<i8> {
    number(digits).map(|value| value as i8)
}

/// Splits off one or two digits.
#[inline]
fn short_number(text: &[u8]) -> Option<(i8, &[u8])> {
    match text {
        [_, b'0'..=b'9', rest @ ..] => Some((pair(&text[..2])?, rest)),
        _ => Some((pair(text.get(..1)?)?, &text[1..])),
    }
}

fn year(text: &[u8]) -> Option<(i16, &[u8])> {
    let (digits @ [_, _, _, _], rest) = split_digits(text) else { return None };
    Some((number(digits)? as i16, rest))
}

/// Splits off an English month's name or its first three letters.
fn month(text: &[u8]) -> Option<(i8, &[u8])> {
    let (name, rest) = text.split_first_chunk::<3>()?;
    let month = match &name.map(|letter| letter.to_ascii_lowercase()) {
        b"jan" => 1,
        b"feb" => 2,
        b"mar" => 3,
        b"apr" => 4,
        b"may" => 5,
        b"jun" => 6,
        b"jul" => 7,
        b"aug" => 8,
        b"sep" => 9,
        b"oct" => 10,
        b"nov" => 11,
        b"dec" => 12,
        _ => return None,
    };

    let more = rest.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
    let is_month = |name| str::from_utf8(name).is_ok_and(|it| it.parse::<chrono::Month>().is_ok());
    (more == 0 || is_month(&text[..3 + more])).then_some((month, &rest[more..]))
}
