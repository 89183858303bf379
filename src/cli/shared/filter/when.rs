//! The values of `--since` and `--until`.

use std::ops::RangeInclusive;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;
use logdrive::internals::cli::config;

/// The accepted formats of a date with a time. The fraction of a second is optional.
const DAY_TIMES: [&str; 4] =
    ["%Y-%m-%d %H:%M", "%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%dT%H:%M", "%Y-%m-%dT%H:%M:%S%.f"];
const DAY: &str = "%Y-%m-%d";
const TIMES: [&str; 2] = ["%H:%M", "%H:%M:%S%.f"];
/// How records and the status page mark a time as UTC.
const UTC_SUFFIXES: [&str; 2] = ["Z", " UTC"];

/// A value of `--since` or `--until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    /// A time of day without a date.
    Clock(Time, Reference),
    /// A date and time.
    Day(DateTime, Reference),
    /// An instant in Unix milliseconds.
    At(i64),
    /// A duration before now.
    Ago(Duration),
}

/// The time zone in which a date or a time of day is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reference {
    Local,
    Utc,
}

impl When {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if let Ok(at) = text.parse::<Timestamp>() {
            return Ok(Self::At(at.as_millisecond()));
        }
        if let Some(ago) = config::parse_duration(text) {
            return Ok(Self::Ago(ago));
        }

        let in_utc = UTC_SUFFIXES.iter().find_map(|suffix| text.strip_suffix(suffix));
        let reference = if in_utc.is_some() { Reference::Utc } else { Reference::Local };
        // Python's `logging` and Log4j write a comma before the milliseconds.
        let civil = &in_utc.unwrap_or(text).replace(',', ".");

        if let Some(at) = DAY_TIMES.iter().find_map(|form| DateTime::strptime(form, civil).ok()) {
            return Ok(Self::Day(at, reference));
        }
        if let Ok(day) = Date::strptime(DAY, civil) {
            return Ok(Self::Day(day.into(), reference));
        }

        let time = TIMES.iter().find_map(|form| Time::strptime(form, civil).ok());
        time.map(|time| Self::Clock(time, reference)).ok_or_else(|| {
            format!(
                "`{text}`: expected 02:00, \"2026-12-23 02:00\", 2026-12-23T02:00:00Z, 10m or 2d"
            )
        })
    }

    /// Converts to Unix milliseconds. A time without a date means its first occurrence from
    /// `from_ms` on or, without that, its last one before `now_ms`.
    fn resolve(self, now_ms: i64, from_ms: Option<i64>, local: &TimeZone) -> i64 {
        let zone = match self {
            Self::Clock(_, Reference::Utc) | Self::Day(_, Reference::Utc) => TimeZone::UTC,
            Self::Clock(..) | Self::Day(..) | Self::At(_) | Self::Ago(_) => local.clone(),
        };

        let millis = |civil| zone.to_timestamp(civil).map_or(now_ms, |at| at.as_millisecond());
        match self {
            Self::At(at) => at,
            Self::Ago(ago) => now_ms - i64::try_from(ago.as_millis()).unwrap_or(now_ms),
            Self::Day(civil, _) => millis(civil),
            Self::Clock(time, _) => {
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

    #[test]
    fn a_time_can_be_copied_from_our_output_and_from_python() {
        let zone = TimeZone::posix("CET-1").unwrap();
        // It is already the next day in that zone.
        let now = "2026-12-22T23:45:00Z".parse::<Timestamp>().unwrap().as_millisecond();
        for (given, expected) in [
            ("2026-12-22T23:30:45.807Z", "23:30:45.807"),
            ("2026-12-22T23:30:45.807000001Z", "23:30:45.807"),
            ("2026-12-23T05:00:45.807+05:30", "23:30:45.807"),
            ("2026-12-22 23:30:45 UTC", "23:30:45"),
            ("23:30:45.807Z", "23:30:45.807"),
            ("23:30Z", "23:30:00"),
            ("2026-12-23 00:30:45,807", "23:30:45.807"),
            ("2026-12-23T00:30:45.807", "23:30:45.807"),
            ("00:30:45,807", "23:30:45.807"),
        ] {
            let since = When::parse(given).unwrap();
            let expected: Timestamp = format!("2026-12-22T{expected}Z").parse().unwrap();
            assert_eq!(since.resolve(now, None, &zone), expected.as_millisecond(), "{given}");
        }
    }
}
