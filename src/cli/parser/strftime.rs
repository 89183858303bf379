//! Timestamps in a format that the user gave.

use std::ops::RangeInclusive;

use chrono::format::{Fixed, Item, Numeric, Parsed, StrftimeItems, parse_and_remainder};
use chrono::{Datelike, Timelike};
use jiff::tz::Offset;

use crate::parser::time::{ParsedTime, RawTimestamp, Zone, ZoneSuffix, fraction, split_digits};

/// The numbers that `%s` takes for a time: those with ten digits, as in JSON. Others are counts,
/// IDs or durations.
const UNIX_SECONDS: RangeInclusive<i64> = 1_000_000_000..=9_999_999_999;
const NANOS_DIGITS: usize = 9;

/// A compiled format.
#[derive(Clone, Debug)]
pub(super) struct Strftime {
    items: Vec<Item<'static>>,
    /// Whether `Z`, `UTC` or `GMT` is a literal of the format.
    is_utc: bool,
}

impl Strftime {
    pub(super) fn new(format: &str) -> Result<Self, String> {
        // With `%.f`, a time may omit its fraction, as Python's `isoformat` does.
        let items = StrftimeItems::new(&format.replace(".%f", "%.f")).parse_to_owned();
        let items = match items {
            Ok(items) if format.contains('%') => items,
            _ => return Err(invalid(format)),
        };

        let is_utc = items.iter().any(|item| match item {
            Item::OwnedLiteral(text) => text
                .split(|it: char| !it.is_alphabetic())
                .any(|it| ["Z", "UTC", "GMT"].contains(&it)),
            _ => false,
        });
        Ok(Self { items, is_utc })
    }

    /// Parses a timestamp in this format at the start of `text`. Returns `None` if the text does
    /// not match. Returns `Some(None)` if it matches but gives no reliable time, for example
    /// because its zone is unknown.
    pub(super) fn read(&self, text: &str, zone: &Zone, now: u64) -> Option<Option<ParsedTime>> {
        let mut parsed = Parsed::new();
        let mut named = None;
        let mut rest = text;
        for item in &self.items {
            rest = match item {
                // chrono would ignore the name.
                Item::Fixed(Fixed::TimezoneName) => {
                    let (stated, after) = split_zone(rest)?;
                    named = Some(stated);
                    after
                }
                // chrono would read `%f` as a count of nanoseconds, unlike Python and C.
                Item::Numeric(Numeric::Nanosecond, _) => read_fraction(&mut parsed, rest)?,
                _ => parse_and_remainder(&mut parsed, rest, std::iter::once(item)).ok()?,
            };
        }

        if let Some(seconds) = parsed.timestamp() {
            if !UNIX_SECONDS.contains(&seconds) {
                return None;
            }
            let nanos = parsed.to_datetime().ok()?.timestamp_nanos_opt()?;
            return Some(u64::try_from(nanos).ok().map(ParsedTime::Explicit));
        }

        let mut written = fields(&parsed)?;
        // The line may state more than the format asks for.
        written.take_suffix(fraction(rest.as_bytes()).1);
        written.zone = match (parsed.offset(), named) {
            (Some(seconds), _) => ZoneSuffix::Offset(Offset::from_seconds(seconds).ok()?),
            (None, Some(named)) => named,
            (None, None) if self.is_utc && written.zone == ZoneSuffix::None => ZoneSuffix::UTC,
            (None, None) => written.zone,
        };
        Some(zone.read(&written, now))
    }
}

/// Splits the zone that `%Z` stands for off the start of `text`.
fn split_zone(text: &str) -> Option<(ZoneSuffix<'_>, &str)> {
    let (stated, after) = ZoneSuffix::parse(text.as_bytes());
    let rest = text.get(text.len() - after.len()..)?;
    Some(match stated {
        ZoneSuffix::None => (ZoneSuffix::Unknown, text.trim_start_matches(char::is_alphanumeric)),
        ZoneSuffix::Number(offset) => (ZoneSuffix::Offset(offset), rest),
        stated => (stated, rest),
    })
}

/// Reads the digits at the start of `text` as a fraction of a second, and returns the rest.
fn read_fraction<'a>(parsed: &mut Parsed, text: &'a str) -> Option<&'a str> {
    let count = split_digits(text.as_bytes()).0.len();
    let used = count.min(NANOS_DIGITS);
    let value: i64 = text[..used].parse().ok()?;
    parsed.set_nanosecond(value * 10_i64.pow((NANOS_DIGITS - used) as u32)).ok()?;
    Some(&text[count..])
}

fn fields<'a>(parsed: &Parsed) -> Option<RawTimestamp<'a>> {
    let (year, month, day) = match parsed.year().or(parsed.year_mod_100()).or(parsed.isoyear()) {
        Some(_) => {
            let date = parsed.to_naive_date().ok()?;
            (Some(i16::try_from(date.year()).ok()?), date.month(), date.day())
        }
        None => (None, parsed.month()?, parsed.day()?),
    };

    let time = parsed.to_naive_time().ok()?;
    let [month, day, hour, minute, second] =
        [month, day, time.hour(), time.minute(), time.second()].map(|field| field as i8);
    let nanos = time.nanosecond().cast_signed();
    Some(RawTimestamp { year, month, day, hour, minute, second, nanos, zone: ZoneSuffix::None })
}

/// Describes an invalid format, naming its first unknown specifier.
fn invalid(format: &str) -> String {
    let unescaped = format.replace("%%", "");
    let mut specifiers = unescaped.match_indices('%').map(|(at, _)| &unescaped[at..]);
    let unknown = specifiers.find(|rest| StrftimeItems::new(rest).next() == Some(Item::Error));
    let unknown = unknown.and_then(|rest| rest.split_inclusive(char::is_alphabetic).next());

    let fix = match unknown {
        Some(name) if name.ends_with(['L', 'N']) => "use `%S%.f` for seconds with a fraction",
        _ => "use `auto` or a strftime format such as `%d.%m.%Y %H:%M:%S`",
    };
    let cause = unknown.map(|name| format!("unknown specifier {name}; ")).unwrap_or_default();
    format!("invalid timestamp format `{format}`: {cause}{fix}")
}
