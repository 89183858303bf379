//! Recognizes records that are dated in the future, by the batches that their process sent next.
//!
//! A process's batches are emitted in order, so such a record would hold back all later ones. It is
//! merged at the time to which those return instead. A record from the past needs no such help, and
//! must not make the records before it look like outliers.

use crate::inspect::timeline::selection::NANOS_PER_MILLI;

/// How many of the next batches are searched for the time to which they return.
const SEARCHED_BATCHES_MAX: usize = 32;
/// How many of the next batches decide by majority whether a record is an outlier.
const VOTING_BATCHES_MAX: usize = 5;
/// How far back in time a process can step merely because several threads log, in nanoseconds.
const DISORDER_MAX: i64 = 5_000 * NANOS_PER_MILLI;

/// The rule for the records that precede certain batches. Times are in Unix nanoseconds.
#[derive(Clone, Copy)]
pub(super) struct Outliers {
    /// Records after this time are outliers.
    limit: i64,
    /// The time at which they are merged.
    returns: i64,
}

impl Outliers {
    /// The rule if no batch follows.
    pub(super) const NONE: Self = Self { limit: i64::MAX, returns: i64::MAX };

    /// `starts` are the earliest times of the next batches, the first of which was stored by
    /// `stored`. The merge has come as far as `reached`.
    pub(super) fn before(
        starts: impl Iterator<Item = i64> + Clone,
        stored: i64,
        reached: i64,
    ) -> Self {
        // A batch that is already overdue cannot be helped.
        let passed = reached.saturating_sub(DISORDER_MAX);
        let returns =
            starts.clone().take(SEARCHED_BATCHES_MAX).filter(|time| *time >= passed).min();
        let Some(returns) = returns else { return Self::NONE };

        let mut votes: Vec<i64> = starts.take(VOTING_BATCHES_MAX).collect();
        votes.sort_unstable();
        // One batch alone may as well be from the past.
        let median = if votes.len() > 1 { votes[votes.len() / 2] } else { i64::MAX };
        Self { limit: median.min(stored).max(returns).saturating_add(DISORDER_MAX), returns }
    }

    /// Returns the time at which a record with this `time` is merged.
    pub(super) fn merge_time(self, time: i64) -> i64 {
        if time > self.limit { self.returns } else { time }
    }
}
