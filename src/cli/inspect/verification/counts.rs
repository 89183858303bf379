//! The sums over some runs, from which their verdict follows.

use crate::inspect::account::InstanceAccount;
use crate::inspect::verification::Period;
use crate::inspect::verification::pauses::Pause;
use crate::inspect::verification::profile::{Profile, Tail};

#[derive(Default)]
pub(crate) struct Counts {
    pub runs: u64,
    pub live_runs: u64,
    /// The runs by their [`Tail`].
    pub newly_silent: u64,
    pub still_silent: u64,
    pub expired_tails: u64,
    pub unreported_tails: u64,
    pub pauses: u64,
    /// The records, as in [`InstanceAccount`] and [`Profile`].
    pub missing: u64,
    pub beyond: u64,
    pub lost: u64,
    pub refused: u64,
    pub lost_earlier: u64,
    pub unchecked: u64,
    /// As in [`Profile`].
    pub lost_file_bytes: u64,
    /// When any of the runs was last heard of.
    pub heard_ms: Option<i64>,
    /// The earliest time up to which a run is complete, or at which a pause begins.
    limit_ms: Option<i64>,
}

impl Counts {
    pub(crate) fn add_run(&mut self, of: &InstanceAccount, profile: &Profile) {
        self.runs += 1;
        self.live_runs += u64::from(profile.is_live);
        match profile.tail {
            Tail::Known => {}
            Tail::Silent => self.newly_silent += 1,
            Tail::StillSilent => self.still_silent += 1,
            Tail::Expired => self.expired_tails += 1,
            Tail::Unreported => self.unreported_tails += 1,
        }

        self.missing = self.missing.saturating_add(of.missing);
        self.beyond = self.beyond.saturating_add(of.beyond);
        self.lost = self.lost.saturating_add(of.lost);
        self.refused = self.refused.saturating_add(profile.refused_total());
        self.lost_earlier = self.lost_earlier.saturating_add(profile.lost_earlier);
        self.unchecked = self.unchecked.saturating_add(profile.unchecked);
        self.lost_file_bytes = self.lost_file_bytes.saturating_add(profile.lost_file_bytes);

        self.heard_ms = self.heard_ms.max(profile.heard_ms);
        self.limit_ms = super::earliest(self.limit_ms, Some(profile.complete_until_ms));
    }

    pub(crate) fn add_pause(&mut self, pause: &Pause) {
        self.pauses += 1;
        self.limit_ms = super::earliest(self.limit_ms, Some(pause.since_ms));
    }

    /// Returns false for a service that is known only by an earlier end.
    pub(crate) fn is_in_period(&self) -> bool {
        self.runs > 0 || self.pauses > 0
    }

    pub(crate) fn silent(&self) -> u64 {
        self.newly_silent + self.still_silent
    }

    pub(crate) fn unknown_tails(&self) -> u64 {
        self.expired_tails + self.unreported_tails
    }

    /// Returns the last end, if every run has ended by the end of the period.
    pub(crate) fn no_run_since_ms(&self) -> Option<i64> {
        let may_be_running = self.live_runs + self.silent() + self.unknown_tails();
        if may_be_running > 0 { None } else { self.heard_ms }
    }

    /// Returns the time up to which nothing is missing. It is no later than the last end, because a
    /// successor may have logged since without reaching a server.
    pub(crate) fn complete_until_ms(&self, period: Period) -> i64 {
        let limit_ms = self.limit_ms.unwrap_or(period.since_ms);
        limit_ms.min(self.heard_ms.unwrap_or(period.since_ms))
    }
}
