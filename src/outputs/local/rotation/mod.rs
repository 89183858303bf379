//! The `rotate.*` options, and the intervals into which they divide time.
//!
//! The principal type is [`Rotation`]. `schedule` says when a file is due, `names` and `pattern`
//! name it, `archive` rotates and deletes, and `copy` compresses.
//!
//! The rules for patterns are in the entry of the option `rotate.pattern`.
//!
//! # Edge cases
//!
//! * The clocks skip the time in `rotate.at`: the interval begins when they change.
//! * The clocks repeat that time: only its first occurrence counts.
//! * A line is logged just before the interval ends: it goes to that interval's file, if it is
//!   written within a minute and the file has not been rotated yet.
//! * A line is written later, as after a crash: it goes to the current file.
//! * A rotation fails: the client appends to the current file, and tries again after 10 seconds.
//! * A move or compression is interrupted: the next writer continues it.
//! * A name is taken: the existing file is never overwritten.
//!
//! A file's age follows from its modification time, which compression keeps.

pub(super) mod archive;
mod copy;
pub(crate) mod names;
mod pattern;
mod schedule;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::time::Duration;

pub(crate) use pattern::Pattern;
pub use schedule::RotationInterval;
pub(crate) use schedule::RotationStart;

use crate::primitives::zone::Zone;

const GZIP: &str = ".gz";

/// The `rotate.*` options, and the time zone to which intervals and names refer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rotation {
    pub(crate) bytes: Option<u64>,
    pub(crate) interval: Option<RotationInterval>,
    pub(crate) start: Option<RotationStart>,
    pub(crate) on_open: bool,
    pub(crate) names_periods: bool,
    pub(crate) pattern: Option<Pattern>,
    pub(crate) keep: Option<u32>,
    pub(crate) age: Option<Duration>,
    pub(crate) total_bytes: Option<u64>,
    pub(crate) compresses: bool,
    pub(crate) zone: Zone,
}

impl Rotation {
    /// Returns whether any option starts a new file.
    pub(crate) fn has_trigger(&self) -> bool {
        self.bytes.is_some() || self.interval.is_some() || self.on_open
    }

    /// Returns the start of the interval that contains a Unix time, as a local time in milliseconds
    /// since 1970. Returns `None` without `rotate.interval`.
    pub(super) fn period_of(&self, unix_ms: u64) -> Option<i64> {
        Some(self.period_around(unix_ms)?.start)
    }

    /// Returns the Unix time in milliseconds at which the interval that contains `unix_ms` ends.
    pub(super) fn end_of_period(&self, unix_ms: u64) -> Option<u64> {
        let period = self.period_around(unix_ms)?;
        let mut from_ms = unix_ms;
        loop {
            let end_ms = from_ms + u64::try_from(period.end - self.zone.local_ms(from_ms)).ok()?;
            match self.zone.next_change_ms(from_ms).filter(|change_ms| *change_ms <= end_ms) {
                None => return Some(end_ms),
                Some(change_ms) if self.period_of(change_ms) != Some(period.start) => {
                    return Some(change_ms);
                }
                Some(change_ms) => from_ms = change_ms,
            }
        }
    }

    fn period_around(&self, unix_ms: u64) -> Option<Range<i64>> {
        let interval = self.interval?;
        // When the clocks go back, only short intervals take place a second time.
        let local_ms = if interval.length() < Duration::from_secs(3600) {
            self.zone.local_ms(unix_ms)
        } else {
            self.zone.highest_local_ms(unix_ms)
        };

        let shows_period = self.names_periods || self.pattern.is_some();
        let start = self.start.or(shows_period.then_some(RotationStart::default()));
        Some(interval.around(local_ms, start))
    }
}
