//! Checks that every record that was logged is stored, over all time or for a period.
//!
//! An instance numbers its records consecutively from 0, so a gap that neither a loss report nor
//! retention explains is a loss. An end or a watermark shows whether the last records are there.
//!
//! ```text
//! directories --batches, ends--> tally of each instance --Judgement--> findings --> summary
//! ```
//!
//! # Periods
//!
//! An absent record has no time, so a period is converted to a range of each instance's numbers:
//! from the last one that is known to precede it, to the first that is known to follow it. A loss
//! can therefore count in two adjacent periods, but never in neither. Watermarks set the limits.
//! Timestamps narrow them only where they agree with the watermarks, because a sidecar takes its
//! timestamps from other programs' lines.
//!
//! An instance is *silent* if it may have run in the period, but has no final end, and no record or
//! watermark after the period. It may have run until its next watermark was overdue while some
//! receiver was up. After that it is left out: receivers cannot tell a process that is cut off from
//! one that was killed.

mod collisions;
pub(crate) mod directories;
pub(crate) mod downtime;
pub(crate) mod findings;
mod instance;
pub(crate) mod profile;
mod refusals;
mod segment_check;
#[cfg(test)]
mod simulation;
mod span;
mod statements;
mod stretches;
pub(crate) mod summary;
pub(crate) mod tally;

use crate::primitives::end::WATERMARK_INTERVAL;
use crate::tools::inspect::account::{Account, InstanceAccount};
use profile::Profile;

/// A running client is heard of again within this time, in milliseconds.
pub(crate) const SILENCE_MS_MAX: i64 = WATERMARK_INTERVAL.as_millis() as i64 + 5_000;
/// How far two times may disagree, in milliseconds. Some file systems keep only seconds.
const TOLERANCE_MS: i64 = 2_000;

/// The times at which the records to check were logged, in Unix milliseconds. Both are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Period {
    pub since_ms: i64,
    pub until_ms: i64,
}

impl Period {
    /// Checks whole instances. Only one that has ended can be complete.
    pub(crate) const ALL_TIME: Self = Self { since_ms: i64::MIN, until_ms: i64::MAX };

    pub(crate) fn is_all_time(self) -> bool {
        self == Self::ALL_TIME
    }

    pub(crate) fn contains(self, time_ms: i64) -> bool {
        (self.since_ms..=self.until_ms).contains(&time_ms)
    }
}

/// The result for the instances of a period.
pub(crate) struct Judgement {
    pub period: Period,
    /// The time that retention has reached, unless it precedes the period.
    pub expired_ms: Option<i64>,
    pub account: Account,
    /// The profile of each of the account's instances, in the same order.
    pub profiles: Vec<Profile>,
}

impl Judgement {
    pub(crate) fn instances(&self) -> impl Iterator<Item = (&InstanceAccount, &Profile)> {
        self.account.instances.iter().zip(&self.profiles)
    }

    /// Returns the instances that have `name`, or may have it.
    pub(crate) fn named(
        &self,
        name: Option<&str>,
    ) -> impl Iterator<Item = (&InstanceAccount, &Profile)> {
        self.instances().filter(move |(_, profile)| profile.may_be_named(name))
    }
}

fn earliest(one: Option<i64>, other: Option<i64>) -> Option<i64> {
    one.into_iter().chain(other).min()
}
