//! Timestamps in a format that the user gave.

use chrono::format::{Fixed, Item, Parsed, StrftimeItems, parse_and_remainder};
use chrono::{Datelike, Timelike};
use jiff::tz::Offset;

use crate::sidecar::time::{ParsedTime, RawTimestamp, Zone, ZoneSuffix, fraction};

/// A compiled format.
#[derive(Clone, Debug)]
pub(super) struct Strftime {
    /// The items of the format before `%Z`, or all of them if it has none. chrono would ignore the
    /// zone name, so `%Z` is parsed separately.
    items: Vec<Item<'static>>,
    /// The items after `%Z`, if the format has one.
    after_zone: Option<Vec<Item<'static>>>,
    /// Whether `Z`, `UTC` or `GMT` is a literal of the format.
    is_utc: bool,
}

impl Strftime {
    pub(super) fn new(format: &str) -> Result<Self, String> {
        // Python and C write fractions as `.%f`; chrono would read that as nanoseconds.
        let items = StrftimeItems::new(&format.replace(".%f", "%.f").replace(",%f", ",%3f"))
            .parse_to_owned();
        let mut items =
            items.ok().filter(|_| format.contains('%')).ok_or_else(|| invalid(format))?;
        let is_utc = items.iter().any(|item| match item {
            Item::OwnedLiteral(text) => text
                .split(|it: char| !it.is_alphabetic())
                .any(|it| ["Z", "UTC", "GMT"].contains(&it)),
            _ => false,
        });
        let zone = items.iter().position(|item| *item == Item::Fixed(Fixed::TimezoneName));
        let after_zone = zone.map(|at| items.drain(at..).skip(1).collect());
        Ok(Self { items, after_zone, is_utc })
    }

    /// Parses a timestamp in this format at the start of `text`. Returns `None` if the text does
    /// not match. Returns `Some(None)` if it matches but gives no reliable time, for example
    /// because its zone is unknown.
    pub(super) fn read(&self, text: &str, zone: &Zone, now: u64) -> Option<Option<ParsedTime>> {
        let (mut parsed, mut named) = (Parsed::new(), None);
        let mut rest = parse_and_remainder(&mut parsed, text, self.items.iter()).ok()?;
        if let Some(items) = &self.after_zone {
            let (stated, length) = match ZoneSuffix::parse(rest.as_bytes()) {
                (ZoneSuffix::None, _) => {
                    (ZoneSuffix::Unknown, rest.find(|it: char| !it.is_alphanumeric()))
                }
                (ZoneSuffix::Number(offset), after) => {
                    (ZoneSuffix::Offset(offset), Some(rest.len() - after.len()))
                }
                (stated, after) => (stated, Some(rest.len() - after.len())),
            };
            let after = rest.get(length.unwrap_or(rest.len())..)?;
            (named, rest) =
                (Some(stated), parse_and_remainder(&mut parsed, after, items.iter()).ok()?);
        }
        if parsed.timestamp().is_some() {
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
