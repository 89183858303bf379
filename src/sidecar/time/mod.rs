//! Turns a date and time that another program wrote into an instant, if that is certain.
//!
//! A wrong event time is worse than the read time: it selects the daily index, and stores refuse
//! entries that are far ahead or behind. Instants are nanoseconds since the Unix epoch.

mod suffix;
mod written;
mod zone;

pub(crate) use suffix::{Stated, fraction, split_digits};
pub(crate) use written::{Written, skip_spaces};
pub(crate) use zone::Zone;

pub(crate) const SECOND: u64 = 1_000_000_000;
/// How far two clocks may differ. Less than the 15 minutes between the closest time zones.
pub(crate) const SKEW_MAX: u64 = 600 * SECOND;
/// How far concurrent writers may put a record behind the one before it.
const DISORDER_MAX: u64 = 60 * SECOND;

/// What a timestamp means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    /// It states its zone.
    Stated(u64),
    /// It was read in the configured zone.
    Local(u64),
    /// It is in the hour that repeats at the end of summer time.
    Repeated { first: u64, second: u64 },
}

/// The last record of the same file or connection that had a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Previous {
    time: u64,
    read_at: u64,
}

impl Reading {
    /// The instant of a record that is read `now`. Updates `previous`.
    ///
    /// The previous record decides the repeated hour. Without one, the readings of the `following`
    /// records do, or else the read time.
    #[inline]
    pub(crate) fn resolve(
        self,
        previous: &mut Option<Previous>,
        following: impl Iterator<Item = Self>,
        now: u64,
    ) -> Option<u64> {
        let time = match self {
            Self::Stated(time) | Self::Local(time) => time,
            Self::Repeated { first, second } => {
                let is_recent = second.abs_diff(now) <= SKEW_MAX;
                let is_second = match *previous {
                    _ if second > now.saturating_add(SKEW_MAX) => false,
                    Some(Previous { time, read_at }) => {
                        let is_live = time.abs_diff(read_at) <= SKEW_MAX;
                        goes_back(time, first) || is_live && is_recent
                    }
                    None => is_second_pass(first, following).or(is_recent.then_some(true))?,
                };
                if is_second { second } else { first }
            }
        };
        *previous = Some(Previous { time, read_at: now });
        Some(time)
    }
}

fn goes_back(from: u64, to: u64) -> bool {
    from.saturating_sub(to) > DISORDER_MAX
}

/// After the first pass the clock goes back; after the second it leaves the repeated hour.
fn is_second_pass(mut last: u64, following: impl Iterator<Item = Reading>) -> Option<bool> {
    for reading in following {
        match reading {
            Reading::Repeated { first, .. } if goes_back(last, first) => return Some(false),
            Reading::Repeated { first, .. } => last = first,
            Reading::Local(time) if time > last => return Some(true),
            Reading::Local(_) | Reading::Stated(_) => {}
        }
    }
    None
}
