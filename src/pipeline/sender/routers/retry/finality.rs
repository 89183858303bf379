//! Decides whether a rejection that forbids a retry is final, so that its records are dropped.
//!
//! A server that is set up wrongly rejects every request. So a rejection is final only if the
//! server has just accepted a probe. Each such probe covers twice as many rejections as the one
//! before it. A long streak of invalid records then needs few probes, and a server that breaks
//! during a streak costs no more batches than the streak has.

use std::ops::Range;
use std::time::Duration;

use crate::primitives::ids::Moment;

/// An accepted probe covers the attempts that start within this time.
const VALID_FOR: Duration = Duration::from_secs(10);
/// The most rejected batches that one probe covers.
const COVERED_MAX: u32 = 1024;

#[derive(Default)]
pub(super) struct Finality {
    period: Range<Moment>,
    /// The number of rejected batches that the latest probe covers.
    covered: u32,
    used: u32,
}

impl Finality {
    pub(super) fn handle_accepted_probe(&mut self, now: Moment) {
        let is_streak = now < self.period.end;
        let covered = if is_streak { COVERED_MAX.min(2 * self.covered) } else { 1 };
        *self = Self { period: now..now.after(VALID_FOR), covered, used: 0 };
    }

    /// Whether the rejection of an attempt that has started at `started_at` is final.
    pub(super) fn covers(&self, started_at: Moment) -> bool {
        self.used < self.covered && self.period.contains(&started_at)
    }

    pub(super) fn handle_final_rejection(&mut self) {
        self.used += 1;
    }
}
