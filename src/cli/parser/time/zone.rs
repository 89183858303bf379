//! The `timezone` option.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::strtime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use logdrive::internals::cli::time::zone;

use super::{ParsedTime, RawTimestamp, SECOND, SKEW_MAX, ZoneSuffix};

const DAY: u64 = 86_400 * SECOND;

/// The configured time zone. It applies to timestamps that state no zone, and only its own
/// abbreviations, such as `CET`, are accepted in timestamps.
#[derive(Clone, Debug)]
pub(crate) struct Zone(TimeZone);

impl Zone {
    /// `name` is `local`, an IANA name or an offset. The default is `local`.
    pub(crate) fn new(name: Option<&str>) -> Result<Self, String> {
        let Some(name) = name.filter(|name| !name.eq_ignore_ascii_case("local")) else {
            return Ok(Self(zone::local()));
        };

        let offset = || {
            let parsed = strtime::parse("%:z", name).or_else(|_| strtime::parse("%z", name));
            parsed.ok()?.offset().map(TimeZone::fixed)
        };
        offset().or_else(|| TimeZone::get(name).ok()).map(Self).ok_or_else(|| {
            format!(
                "invalid timezone `{name}`: use `local`, `utc`, an IANA name such as \
                 `Europe/Paris`, or an offset such as `+02:00`"
            )
        })
    }

    /// Converts a timestamp to an instant. Returns `None` if the time does not exist or is
    /// uncertain.
    ///
    /// A line cannot be read before it is written, so a local time after `now` must be from another
    /// zone.
    #[inline(always)]
    pub(crate) fn read(&self, written: &RawTimestamp<'_>, now: u64) -> Option<ParsedTime> {
        let time = match written.year {
            Some(year) => written.in_year(year)?,
            None => latest(written, now)?,
        };

        let reading = match written.zone {
            ZoneSuffix::Offset(offset) => ParsedTime::Explicit(instant(time, offset)?),
            ZoneSuffix::Number(offset) => {
                let nanos = instant(time, offset)?;
                let at = Timestamp::from_second((nanos / SECOND).cast_signed()).ok()?;
                if self.0.to_offset(at) != offset {
                    return None;
                }
                ParsedTime::Explicit(nanos)
            }
            ZoneSuffix::None => local(&self.0, time)?,
            ZoneSuffix::Name(name) => named(name, time)?,
            ZoneSuffix::Abbreviation(name) => self.abbreviated(time, name)?,
            ZoneSuffix::Unknown => return None,
        };

        match reading {
            ParsedTime::Local(time) | ParsedTime::Repeated { first: time, .. } => {
                (time.saturating_sub(now) <= SKEW_MAX).then_some(reading)
            }
            ParsedTime::Explicit(_) => Some(reading),
        }
    }

    /// Resolves an abbreviation only if the configured zone uses it, because abbreviations are not
    /// unique: `IST` is Indian, Irish and Israeli time.
    // Out of line, because `read` is always inlined.
    #[inline(never)]
    fn abbreviated(&self, time: DateTime, name: &str) -> Option<ParsedTime> {
        let is_named = |nanos: u64| {
            Timestamp::from_second((nanos / SECOND).cast_signed())
                .is_ok_and(|at| self.0.to_offset_info(at).abbreviation() == name)
        };

        match local(&self.0, time)? {
            ParsedTime::Explicit(time) | ParsedTime::Local(time) => {
                is_named(time).then_some(ParsedTime::Explicit(time))
            }
            ParsedTime::Repeated { first, second } => match (is_named(first), is_named(second)) {
                (true, true) => Some(ParsedTime::Repeated { first, second }),
                (true, false) => Some(ParsedTime::Explicit(first)),
                (false, true) => Some(ParsedTime::Explicit(second)),
                (false, false) => None,
            },
        }
    }
}

/// Completes a timestamp that has no year. It picks the latest year in which the date is not after
/// tomorrow in UTC, which allows for any time zone.
// Out of line, because `Zone::read` is always inlined.
#[inline(never)]
fn latest(written: &RawTimestamp<'_>, now: u64) -> Option<DateTime> {
    let tomorrow = Timestamp::from_second((now.saturating_add(DAY) / SECOND).cast_signed()).ok()?;
    let tomorrow = Offset::UTC.to_datetime(tomorrow).date();
    let this_year = written.in_year(tomorrow.year()).filter(|time| time.date() <= tomorrow);
    this_year.or_else(|| written.in_year(tomorrow.year() - 1))
}

// Out of line, because `Zone::read` is always inlined.
#[inline(never)]
fn named(name: &str, time: DateTime) -> Option<ParsedTime> {
    match local(&TimeZone::get(name).ok()?, time)? {
        ParsedTime::Local(time) => Some(ParsedTime::Explicit(time)),
        repeated => Some(repeated),
    }
}

fn local(zone: &TimeZone, time: DateTime) -> Option<ParsedTime> {
    match zone.to_ambiguous_timestamp(time).offset() {
        AmbiguousOffset::Unambiguous { offset } => instant(time, offset).map(ParsedTime::Local),
        AmbiguousOffset::Fold { before, after } => Some(ParsedTime::Repeated {
            first: instant(time, before)?,
            second: instant(time, after)?,
        }),
        AmbiguousOffset::Gap { .. } => None,
    }
}

/// Converts to Unix nanoseconds. Returns `None` outside the years 1970 to 2262, which records
/// support.
#[inline(always)]
fn instant(time: DateTime, offset: Offset) -> Option<u64> {
    let instant = offset.to_timestamp(time).ok()?;
    let nanos = instant.as_second().checked_mul(SECOND.cast_signed())?;
    u64::try_from(nanos.checked_add(instant.subsec_nanosecond().into())?).ok()
}
