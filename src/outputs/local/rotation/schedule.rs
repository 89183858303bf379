//! The calendar of rotation by time: `rotate.interval` and `rotate.at`.
//!
//! All times here are *local*: what a clock shows, in milliseconds since 1970.

use std::ops::Range;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::Offset;

pub(super) const DAY_MS: i64 = 86_400_000;
const WEEK_MS: i64 = 7 * DAY_MS;
/// The first Monday of 1970.
const MONDAY_MS: i64 = 4 * DAY_MS;
const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// How often a log file is rotated (`rotate.interval`).
///
/// ```
/// # use logdrive::{Client, config::RotationInterval};
/// let builder = Client::builder().rotate_interval(RotationInterval::Months(1));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RotationInterval {
    /// A fixed time span.
    Every(Duration),
    /// Calendar months, counted from January: 1, 2, 3, 4, 6 or 12.
    Months(u8),
}

impl RotationInterval {
    pub(crate) fn is_whole_weeks(self) -> bool {
        matches!(self, Self::Every(span) if span.as_millis() as i64 % WEEK_MS == 0)
    }

    /// Returns the interval that contains `local_ms`. Without a `start`, intervals are counted
    /// from the beginning of 1970.
    pub(super) fn around(self, local_ms: i64, start: Option<RotationStart>) -> Range<i64> {
        let mut origin_ms = start.map_or(0, |start| start.time_of_day_ms);
        if let Some(start) = start
            && self.is_whole_weeks()
        {
            origin_ms += MONDAY_MS + start.weekday.unwrap_or(0) * DAY_MS;
        }

        match self {
            Self::Every(span) => {
                let span_ms = span.as_millis() as i64;
                let first_ms = local_ms - (local_ms - origin_ms).rem_euclid(span_ms);
                first_ms..first_ms + span_ms
            }
            Self::Months(count) => {
                let count = i32::from(count);
                let first = month_of(local_ms - origin_ms) / count * count;
                start_of_month(first) + origin_ms..start_of_month(first + count) + origin_ms
            }
        }
    }

    /// Returns the length, taking a month as its shortest.
    pub(super) fn length(self) -> Duration {
        match self {
            Self::Every(span) => span,
            Self::Months(count) => Duration::from_secs(28 * 24 * 3600) * count.into(),
        }
    }
}

/// When an interval begins (`rotate.at`). The default is midnight, and Monday for weeks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RotationStart {
    /// Days since Monday.
    weekday: Option<i64>,
    time_of_day_ms: i64,
}

impl RotationStart {
    /// Parses `02:30`, `02:30:15`, `sunday` or `sun 02:30`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_lowercase();
        let time = text.trim_start_matches(char::is_alphabetic);
        let day = &text[..text.len() - time.len()];
        if day.is_empty() {
            return Some(Self { weekday: None, time_of_day_ms: parse_time_of_day(time)? });
        }

        let weekday = (0..).zip(WEEKDAYS).find(|(_, name)| day == *name || day == &name[..3])?.0;
        // Some URL encoders write a space as a plus sign.
        let time_of_day_ms = match time.trim_start_matches([' ', '+']) {
            "" => 0,
            time => parse_time_of_day(time)?,
        };
        Some(Self { weekday: Some(weekday), time_of_day_ms })
    }

    pub(crate) fn has_weekday(self) -> bool {
        self.weekday.is_some()
    }

    /// Returns the interval after which this time comes again.
    pub(crate) fn recurrence(self) -> RotationInterval {
        let days = if self.has_weekday() { 7 } else { 1 };
        RotationInterval::Every(Duration::from_secs(24 * days * 3600))
    }
}

fn parse_time_of_day(text: &str) -> Option<i64> {
    let number = |digits: &str, end: i64| {
        let is_plain = digits.len() <= 2 && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse::<i64>().ok().filter(|number| is_plain && *number < end)
    };
    let (hours, rest) = text.split_once(':')?;
    let (minutes, seconds) = rest.split_once(':').unwrap_or((rest, "0"));
    Some((number(hours, 24)? * 3600 + number(minutes, 60)? * 60 + number(seconds, 60)?) * 1000)
}

/// Returns the number of months since the year 0.
fn month_of(local_ms: i64) -> i32 {
    let time = Timestamp::from_millisecond(local_ms).unwrap_or(Timestamp::UNIX_EPOCH);
    let time = Offset::UTC.to_datetime(time);
    i32::from(time.year()) * 12 + i32::from(time.month()) - 1
}

fn start_of_month(month: i32) -> i64 {
    let date = Date::new((month / 12) as i16, (month % 12 + 1) as i8, 1).unwrap_or(Date::MAX);
    Offset::UTC.to_timestamp(date.into()).unwrap_or(Timestamp::MAX).as_millisecond()
}
