//! Checks that every record that was logged is stored, over all time or for a period.
//!
//! An instance numbers its records consecutively from 0, so a gap that neither a loss report nor
//! retention explains is a loss. An end or a watermark shows whether the last records are there.
//!
//! ```text
//! source --batches, ends--> verifier and its tally --Judgement--> findings --> summary
//! ```
//!
//! # An example
//!
//! A run logs every 10 seconds. Record 3 never arrives, and the run is killed at second 58.
//!
//! ```text
//! second        0   10   12   20   27   30   40   42   50   57
//! record        0    1         2        (3)   4         5
//! watermark               2         3              5         6
//! ```
//!
//! The period from second 15 to 45 is judged in three steps, which `instance` implements:
//!
//! 1. **Which numbers belong to it?** An absent record has no time, so the period is converted to
//!    numbers. The last watermark before it counts 2 records, and the first one after it 6, which
//!    gives `2..6`. Record 5 is dated after the period, which narrows that to `2..5`.
//! 2. **What became of them?** Records 2 and 4 are stored. Neither a loss report nor retention
//!    explains record 3, so it is *missing*. The run is complete up to second 20.
//! 3. **Can there be more?** No, because the run was heard of after the period.
//!
//! The period from second 45 to 70 has the numbers `5..6`, and no gap. But nothing was heard after
//! it, so the run may have logged more. It is *silent*, and complete only up to second 57.
//! [`profile::Tail`] lists all answers to the third question.
//!
//! # Consequences
//!
//! * A loss can count in two adjacent periods, but never in neither.
//! * Timestamps narrow the numbers only where they agree with the watermarks, because a sidecar
//!   takes its timestamps from other programs' lines.
//! * A silent run stays so in later periods, until it is heard of, its end arrives, or a time limit
//!   passes. That limit is needed because a process that is cut off looks like one that was killed.
//! * A run that never reached a server leaves no evidence. So a service without a live run is
//!   complete only up to its last end, and `outages` names the times in which that was likely.
//! * All this follows from stored data, so a restart of the verifier changes nothing.
//!
//! # Limits
//!
//! * An outage is listed only if receivers hang for 5 seconds, or a Kafka broker for up to 35. If
//!   the only running client hangs, that time is listed too.
//! * Only a verifier that has read a receiver before notices that it has restarted empty. It does
//!   not notice damage to a file that it has already read.
//! * Without a period, the records of a retired receiver seem missing if their run has never sent a
//!   watermark or an end.
//! * In Kafka, the time of deleted records is estimated from the next batch of their partition, so
//!   those of a late backlog can seem missing. So do a killed run's records, if its spool is reused
//!   with other topics. What compaction leaves of a batch can count as another producer's.
//! * A client without watermarks has its refused calls counted in every period since its previous
//!   report.

mod collisions;
pub(crate) mod counts;
pub(crate) mod directories;
mod downtime;
mod ends;
pub(crate) mod export;
pub(crate) mod findings;
pub(crate) mod grid;
pub(crate) mod histories;
mod instance;
mod losses;
pub(crate) mod outages;
pub(crate) mod pauses;
pub(crate) mod profile;
mod refusals;
mod segment_check;
mod series;
#[cfg(test)]
mod simulation;
pub(crate) mod source;
mod span;
pub(crate) mod summary;
pub(crate) mod tally;
mod totals;
pub(crate) mod verifier;

use std::collections::BTreeMap;

use logdrive::internals::cli::accounting::WATERMARK_INTERVAL;
use outages::Outage;
use pauses::Pause;
use profile::Profile;
use source::{Server, Store};

use crate::inspect::account::{Account, InstanceAccount};
use crate::inspect::expired::Expired;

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
    /// Checks whole instances. One that is running is checked as far as it was heard of.
    pub(crate) const ALL_TIME: Self = Self { since_ms: i64::MIN, until_ms: i64::MAX };

    pub(crate) fn is_all_time(self) -> bool {
        self == Self::ALL_TIME
    }

    pub(crate) fn contains(self, time_ms: i64) -> bool {
        (self.since_ms..=self.until_ms).contains(&time_ms)
    }
}

/// What the result for an instance depends on, besides its own records, ends and watermarks.
struct Scope<'a> {
    period: Period,
    /// Without a period, an instance that was heard of after this time is running.
    running_ms: i64,
    /// An instance without an end that was heard of since this time may have run in the period.
    alive_ms: i64,
    /// So may one that has sent a watermark since this time.
    remembered_ms: i64,
    expired: &'a Expired,
    /// The time before which Kafka's records may have been removed, or were not read.
    removed_before_ms: Option<i64>,
    /// Whether a receiver could not be read.
    is_partial: bool,
    store: Store,
    /// The time before which Kafka may have removed ends and watermarks.
    ends_removed_before_ms: Option<i64>,
}

/// The result for the instances of a period.
pub(crate) struct Judgement {
    pub store: Store,
    pub servers: Vec<Server>,
    pub period: Period,
    /// The time that retention has reached, unless it precedes the period.
    pub expired_ms: Option<i64>,
    /// The time before which retention may hide a silent run that would otherwise count.
    pub watermarks_expired_ms: Option<i64>,
    /// Whether the period has a test record of `doctor`.
    pub has_test_record: bool,
    /// They are in order, and do not overlap.
    pub outages: Vec<Outage>,
    /// The receivers whose directories are younger than the period.
    pub new_receivers: Vec<String>,
    /// When each name was last heard of, of the runs that have recently ended before the period.
    pub earlier_ends: BTreeMap<String, i64>,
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

/// Returns whether `time_ms` is known, and not before `start_ms`.
fn is_since(time_ms: Option<i64>, start_ms: i64) -> bool {
    time_ms.is_some_and(|time_ms| time_ms >= start_ms)
}

/// Returns whether `time_ms` is known, and follows `period`.
fn is_after(time_ms: Option<i64>, period: Period) -> bool {
    time_ms.is_some_and(|time_ms| time_ms > period.until_ms)
}
