//! Turns a date and time that another program wrote into an instant, if that is certain.
//!
//! A wrong event time is worse than the read time: it selects the daily index, and stores refuse
//! entries that are far ahead or behind. Instants are nanoseconds since the Unix epoch.
//!
//! `raw` has the formats.
//!
//! How a timestamp is read depends on what it has:
//!
//! * `Z`, `UTC`, `GMT`, an offset or an IANA name: in that zone, even if the format omits it.
//! * An offset that could be a number in the message, as in `-10 credits` or `,123-11-INFO`: only
//!   if `timezone` has that offset at that time.
//! * An abbreviation, such as `CET`: only if `timezone` uses it at that time, because abbreviations
//!   are not unique.
//! * No zone: in `timezone`, unless that puts it more than 10 minutes ahead, or in the hour that
//!   daylight saving time skips.
//! * No year: in the latest year in which its date is not after tomorrow in UTC.
//! * A time in the hour that repeats when daylight saving time ends: as the occurrence that fits
//!   the previous record. If that does not decide, the following records or the time of reading do.
//!
//! Zone names come from the system's database, or else from a bundled one.

mod lex;
mod raw;
mod suffix;
mod zone;

pub(crate) use lex::{after_iso_time, skip_spaces, split_digits};
pub(crate) use raw::RawTimestamp;
pub(crate) use suffix::{ZoneSuffix, fraction};
pub(crate) use zone::Zone;

pub(crate) const SECOND: u64 = 1_000_000_000;
/// How far two clocks may differ. Less than the 15 minutes between the closest time zones.
pub(crate) const SKEW_MAX: u64 = 600 * SECOND;
/// How far timestamps may step back from one record to the next merely because several threads
/// write the log, in nanoseconds. A larger step means that the clock was set back.
const DISORDER_MAX: u64 = 60 * SECOND;

/// A timestamp converted to an instant, or to two if it is ambiguous.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParsedTime {
    /// The timestamp states its zone.
    Explicit(u64),
    /// The timestamp was interpreted in the configured zone.
    Local(u64),
    /// The timestamp is in the hour that repeats when daylight saving time ends.
    Repeated { first: u64, second: u64 },
}

/// The timestamp of the latest record in a file or connection that had one, and when that record
/// was read. It is used to resolve local times in the hour that repeats when daylight saving time
/// ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PreviousTime {
    time: u64,
    read_at: u64,
}

impl ParsedTime {
    /// Returns the time in Unix nanoseconds for a record that is read at `now`, and stores it in
    /// `previous`.
    ///
    /// In the hour that repeats when daylight saving time ends, the `previous` record decides which
    /// occurrence is meant. Without one, the `following` records decide, or else `now`. Returns
    /// `None` if none of them does.
    #[inline]
    pub(crate) fn resolve(
        self,
        previous: &mut Option<PreviousTime>,
        following: impl Iterator<Item = Self>,
        now: u64,
    ) -> Option<u64> {
        let time = match self {
            Self::Explicit(time) | Self::Local(time) => time,
            Self::Repeated { first, second } => {
                let is_recent = second.abs_diff(now) <= SKEW_MAX;
                let is_second = match *previous {
                    _ if second > now.saturating_add(SKEW_MAX) => false,
                    Some(PreviousTime { time, read_at }) => {
                        let is_live = time.abs_diff(read_at) <= SKEW_MAX;
                        goes_back(time, first) || (is_live && is_recent)
                    }
                    None => is_second_occurrence(first, following).or(is_recent.then_some(true))?,
                };
                if is_second { second } else { first }
            }
        };

        *previous = Some(PreviousTime { time, read_at: now });
        Some(time)
    }
}

fn goes_back(from: u64, to: u64) -> bool {
    from.saturating_sub(to) > DISORDER_MAX
}

/// Returns whether a local time is in the second occurrence of the hour that repeats when daylight
/// saving time ends. `last` is that time, read as the first occurrence.
///
/// If the `following` timestamps jump back, it was the first. If they leave the hour without a
/// jump, it was the second. Returns `None` if they do neither.
fn is_second_occurrence(
    mut last: u64,
    following: impl Iterator<Item = ParsedTime>,
) -> Option<bool> {
    for reading in following {
        match reading {
            ParsedTime::Repeated { first, .. } if goes_back(last, first) => return Some(false),
            ParsedTime::Repeated { first, .. } => last = first,
            ParsedTime::Local(time) if time > last => return Some(true),
            ParsedTime::Local(_) | ParsedTime::Explicit(_) => {}
        }
    }
    None
}
