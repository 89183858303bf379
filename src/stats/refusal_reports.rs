//! Tracks a client's refusal reports through its spool, to keep them out of its statistics.
//!
//! Applications compare `accepted` and `delivered` with their own successful calls, so a refused
//! call must change neither. A report that is lost counts as an accepted and dropped loss report,
//! since the spool and `verify` count it as lost.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::stats::SenderStats;

/// The outcome of a range of records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Delivered,
    Unconfirmed,
    /// The destination would reject a repeated report too.
    Rejected,
    Lost,
}

#[derive(Debug, Default)]
pub(crate) struct RefusalReports {
    /// The index of each unresolved report's reason, by record number. The batcher bounds it.
    pub pending: BTreeMap<u64, usize>,
    /// The reasons whose latest report was lost.
    pub to_repeat: Vec<usize>,
    delivered: u64,
    unconfirmed: u64,
}

impl RefusalReports {
    /// Records the outcome of the pending reports among `records`. Returns how many of them were
    /// rejected or lost.
    pub(super) fn resolve(&mut self, records: Range<u64>, fate: Fate) -> u32 {
        let mut dropped = 0;
        while let Some((&number, &reason)) = self.pending.range(records.clone()).next() {
            self.pending.remove(&number);
            match fate {
                Fate::Delivered => self.delivered += 1,
                Fate::Unconfirmed => self.unconfirmed += 1,
                Fate::Rejected | Fate::Lost => dropped += 1,
            }
            let is_latest = || self.pending.range(number..).all(|(_, later)| *later != reason);
            if fate == Fate::Lost && is_latest() && !self.to_repeat.contains(&reason) {
                self.to_repeat.push(reason);
            }
        }
        dropped
    }

    /// Subtracts the reports from `stats`, which cover the records below `end` in the client's own
    /// spool.
    pub(crate) fn exclude_from(&self, stats: &mut SenderStats, end: u64) {
        stats.stored = stats.stored.saturating_sub(self.pending.range(..end).count() as u64);
        stats.delivered = stats.delivered.saturating_sub(self.delivered);
        stats.unconfirmed = stats.unconfirmed.saturating_sub(self.unconfirmed);
    }
}
