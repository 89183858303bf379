//! The values of `--since` and `--until`.

use std::ops::RangeInclusive;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;

use crate::config;

/// The accepted formats of a date with a time.
const DAY_TIMES: [&str; 4] =
    ["%Y-%m-%d %H:%M", "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M", "%Y-%m-%dT%H:%M:%S"];
const DAY: &str = "%Y-%m-%d";
const TIMES: [&str; 2] = ["%H:%M", "%H:%M:%S"];

/// A value of `--since` or `--until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    /// A local time of day without a date.
    Clock(Time),
    /// A local date and time.
    Day(DateTime),
    /// An instant in Unix milliseconds.
    At(i64),
    /// A duration before now.
    Ago(Duration),
}

impl When {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if let Ok(at) = text.parse::<Timestamp>() {
            return Ok(Self::At(at.as_millisecond()));
        }
        if let Some(ago) = config::parse_duration(text) {
            return Ok(Self::Ago(ago));
        }
        if let Some(local) = DAY_TIMES.iter().find_map(|form| DateTime::strptime(form, text).ok()) {
            return Ok(Self::Day(local));
        }
        if let Ok(day) = Date::strptime(DAY, text) {
            return Ok(Self::Day(day.into()));
        }

        let time = TIMES.iter().find_map(|form| Time::strptime(form, text).ok());
        time.map(Self::Clock).ok_or_else(|| {
            format!(
                "`{text}`: expected 02:00, \"2026-12-23 02:00\", 2026-12-23T02:00:00Z, 10m or 2d"
            )
        })
    }

    /// Converts to Unix milliseconds. A time without a date means its first occurrence from
    /// `from_ms` on or, without that, its last one before `now_ms`.
    fn resolve(self, now_ms: i64, from_ms: Option<i64>, zone: &TimeZone) -> i64 {
        let millis = |local| zone.to_timestamp(local).map_or(now_ms, |at| at.as_millisecond());
        match self {
            Self::At(at) => at,
            Self::Ago(ago) => now_ms - i64::try_from(ago.as_millis()).unwrap_or(now_ms),
            Self::Day(local) => millis(local),
            Self::Clock(time) => {
                let Ok(anchor) = Timestamp::from_millisecond(from_ms.unwrap_or(now_ms)) else {
                    return now_ms;
                };
                let day = zone.to_datetime(anchor).date();
                let at = millis(day.to_datetime(time));

                let moved = match from_ms {
                    Some(from) if at < from => day.tomorrow().ok(),
                    None if at > now_ms => day.yesterday().ok(),
                    _fits => None,
                };
                moved.map_or(at, |day| millis(day.to_datetime(time)))
            }
        }
    }
}

/// Returns the range from `since` to `until` in Unix milliseconds.
pub(crate) fn times(
    since: Option<When>,
    until: Option<When>,
    now_ms: i64,
    zone: &TimeZone,
) -> RangeInclusive<i64> {
    let since = since.map(|since| since.resolve(now_ms, None, zone));
    let until = until.map(|until| until.resolve(now_ms, since, zone));
    since.unwrap_or(i64::MIN)..=until.unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_and_until_resolve_to_the_expected_time_range() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let utc = |text: &str| text.parse::<Timestamp>().unwrap().as_millisecond();
        // This is 02:30 in the test's time zone.
        let now = utc("2026-12-23T01:30:00Z");
        let resolved = |since: &str, until: &str| {
            let when = |text: &str| (!text.is_empty()).then(|| When::parse(text).unwrap());
            times(when(since), when(until), now, &zone)
        };
        for (since, until, from, to) in [
            ("02:00", "03:00", "2026-12-23T01:00:00Z", "2026-12-23T02:00:00Z"),
            ("23:00", "01:00", "2026-12-22T22:00:00Z", "2026-12-23T00:00:00Z"),
            ("2026-12-20", "2026-12-20 06:30", "2026-12-19T23:00:00Z", "2026-12-20T05:30:00Z"),
            ("2026-12-20 6:30:01", "7:05", "2026-12-20T05:30:01Z", "2026-12-20T06:05:00Z"),
            // A skipped time moves forward, and a repeated one means its first occurrence.
            (
                "2026-03-29T02:30",
                "2026-10-25 02:30",
                "2026-03-29T01:30:00Z",
                "2026-10-25T00:30:00Z",
            ),
            ("2d", "1d", "2026-12-21T01:30:00Z", "2026-12-22T01:30:00Z"),
            ("30m", "2026-12-23T01:15:00Z", "2026-12-23T01:00:00Z", "2026-12-23T01:15:00Z"),
        ] {
            assert_eq!(resolved(since, until), utc(from)..=utc(to), "{since} {until}");
        }
        assert_eq!(resolved("", "03:00"), i64::MIN..=utc("2026-12-22T02:00:00Z"));
        assert_eq!(resolved("", ""), i64::MIN..=i64::MAX);
        assert!(When::parse("yesterday").unwrap_err().contains("02:00"));
    }
}
