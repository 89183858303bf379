//! The `timezone` option.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

use super::{Reading, SECOND, SKEW_MAX, Stated, Written};

const DAY: u64 = 86_400 * SECOND;

/// The zone of timestamps that state none, and whose abbreviations are understood.
#[derive(Clone, Debug)]
pub(crate) struct Zone(TimeZone);

impl Zone {
    /// `name` is `local`, an IANA name or an offset. The default is `local`.
    pub(crate) fn new(name: Option<&str>) -> Result<Self, String> {
        let Some(name) = name.filter(|name| !name.eq_ignore_ascii_case("local")) else {
            // Like the C library, which the writers use.
            return Ok(Self(TimeZone::try_system().unwrap_or(TimeZone::UTC)));
        };
        let offset = || {
            let seconds = name.parse::<chrono::FixedOffset>().ok()?.local_minus_utc();
            Offset::from_seconds(seconds).ok().map(TimeZone::fixed)
        };
        offset().or_else(|| TimeZone::get(name).ok()).map(Self).ok_or_else(|| {
            format!(
                "invalid timezone `{name}`: use `local`, `utc`, an IANA name such as \
                 `Europe/Paris`, or an offset such as `+02:00`"
            )
        })
    }

    /// Returns `None` if the time does not exist or is uncertain.
    ///
    /// Nothing is read before it is written, so a local time after `now` is of another zone.
    #[inline(always)]
    pub(crate) fn read(&self, written: &Written<'_>, now: u64) -> Option<Reading> {
        let time = match written.year {
            Some(year) => written.in_year(year)?,
            None => latest(written, now)?,
        };
        let reading = match written.zone {
            Stated::Offset(offset) => Reading::Stated(instant(time, offset)?),
            Stated::Number(offset) => {
                let nanos = instant(time, offset)?;
                let at = Timestamp::from_second((nanos / SECOND).cast_signed()).ok()?;
                (self.0.to_offset(at) == offset).then_some(Reading::Stated(nanos))?
            }
            Stated::None => local(&self.0, time)?,
            Stated::Name(name) => named(name, time)?,
            Stated::Abbreviation(name) => self.abbreviated(time, name)?,
            Stated::Unknown => return None,
        };
        match reading {
            Reading::Local(time) | Reading::Repeated { first: time, .. } => {
                (time.saturating_sub(now) <= SKEW_MAX).then_some(reading)
            }
            Reading::Stated(_) => Some(reading),
        }
    }

    /// Abbreviations are not unique: `IST` is Indian, Irish and Israeli time.
    #[inline(never)]
    fn abbreviated(&self, time: DateTime, name: &str) -> Option<Reading> {
        let is_named = |nanos: u64| {
            Timestamp::from_second((nanos / SECOND).cast_signed())
                .is_ok_and(|at| self.0.to_offset_info(at).abbreviation() == name)
        };
        match local(&self.0, time)? {
            Reading::Stated(time) | Reading::Local(time) => {
                is_named(time).then_some(Reading::Stated(time))
            }
            Reading::Repeated { first, second } => match (is_named(first), is_named(second)) {
                (true, true) => Some(Reading::Repeated { first, second }),
                (true, false) => Some(Reading::Stated(first)),
                (false, true) => Some(Reading::Stated(second)),
                (false, false) => None,
            },
        }
    }
}

/// Supplies the latest year that does not put the date in the future, in any zone.
#[inline(never)]
fn latest(written: &Written<'_>, now: u64) -> Option<DateTime> {
    let tomorrow = Timestamp::from_second((now.saturating_add(DAY) / SECOND).cast_signed()).ok()?;
    let tomorrow = Offset::UTC.to_datetime(tomorrow).date();
    let this_year = written.in_year(tomorrow.year()).filter(|time| time.date() <= tomorrow);
    this_year.or_else(|| written.in_year(tomorrow.year() - 1))
}

#[inline(never)]
fn named(name: &str, time: DateTime) -> Option<Reading> {
    match local(&TimeZone::get(name).ok()?, time)? {
        Reading::Local(time) => Some(Reading::Stated(time)),
        repeated => Some(repeated),
    }
}

fn local(zone: &TimeZone, time: DateTime) -> Option<Reading> {
    match zone.to_ambiguous_timestamp(time).offset() {
        AmbiguousOffset::Unambiguous { offset } => instant(time, offset).map(Reading::Local),
        AmbiguousOffset::Fold { before, after } => {
            Some(Reading::Repeated { first: instant(time, before)?, second: instant(time, after)? })
        }
        AmbiguousOffset::Gap { .. } => None,
    }
}

/// Records hold times from 1970 to 2262.
#[inline(always)]
fn instant(time: DateTime, offset: Offset) -> Option<u64> {
    let instant = offset.to_timestamp(time).ok()?;
    let nanos = instant.as_second().checked_mul(SECOND.cast_signed())?;
    u64::try_from(nanos.checked_add(instant.subsec_nanosecond().into())?).ok()
}
