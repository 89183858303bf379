//! Checks that every record that was logged is stored, over all time or for a period.
//!
//! An instance numbers its records consecutively from 0, so a gap that neither a loss report nor
//! retention explains is a loss. An end or a watermark shows whether the last records are there.
//!
//! ```text
//! source --batches, ends--> verifier and its tally --Judgement--> findings --> summary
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
//! receiver was up. A run that has sent watermarks also stays silent in later periods, until it is
//! heard of, its end is told, or a time limit passes. That limit is needed because nobody can tell
//! a process that is cut off from one that was killed. All this follows from stored statements, so
//! a restart of the verifier changes nothing.

mod collisions;
pub(crate) mod directories;
pub(crate) mod downtime;
pub(crate) mod findings;
pub(crate) mod grid;
pub(crate) mod histories;
mod instance;
mod losses;
pub(crate) mod pauses;
pub(crate) mod profile;
mod refusals;
mod segment_check;
mod series;
#[cfg(test)]
mod simulation;
pub(crate) mod source;
mod span;
mod statements;
pub(crate) mod summary;
pub(crate) mod tally;
mod totals;
pub(crate) mod verifier;

use std::ops::Range;

use crate::primitives::end::WATERMARK_INTERVAL;
use crate::tools::inspect::account::{Account, InstanceAccount};
use crate::tools::inspect::expired::Expired;
use pauses::Pause;
use profile::Profile;
use source::{Server, Store};

/// A running client is heard of again within this time, in milliseconds.
pub(crate) const SILENCE_MS_MAX: i64 = WATERMARK_INTERVAL.as_millis() as i64 + 5_000;
/// How far two times may disagree, in milliseconds. Some file systems keep only seconds.
const TOLERANCE_MS: i64 = 2_000;
/// How far a client's clock may be ahead of a server's or the verifier's.
pub(crate) const CLOCK_LEAD_MS_MAX: i64 = 30_000;
/// How far beyond the period batches are read at first.
pub(crate) const MARGIN_MS: i64 = 60_000;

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

/// What the result for an instance depends on, besides its own records and statements.
struct Scope<'a> {
    period: Period,
    /// An instance without an end that was heard of since this time may have run in the period.
    alive_ms: i64,
    /// So may one that has sent a watermark since this time.
    remembered_ms: i64,
    expired: &'a Expired,
    /// The time before which Kafka's records may have been removed, or were not read.
    removed_before_ms: Option<i64>,
    /// Whether a receiver could not be read.
    is_partial: bool,
    /// Whether the source has ends and watermarks.
    has_watermarks: bool,
}

/// The result for the instances of a period.
pub(crate) struct Judgement {
    pub store: Store,
    pub servers: Vec<Server>,
    pub period: Period,
    /// The time that retention has reached, unless it precedes the period.
    pub expired_ms: Option<i64>,
    /// When all receivers were down, as [`downtime::of`] returns it.
    pub downtimes: Vec<Range<i64>>,
    pub pauses: Vec<Pause>,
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
