//! Tracks a client's refusal reports through its spool, to keep them out of its statistics. A
//! refusal report is a generated record that states how many log calls were refused for one reason.
//!
//! Applications compare `accepted` and `delivered` with their own successful calls, so a refused
//! call must change neither. A report that is lost counts as an accepted and dropped loss report,
//! since the spool and `verify` count it as lost.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::stats::SenderStats;

/// The final outcome of spooled records. It decides how the reports of refused log calls among them
/// are counted, and whether they are sent again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Delivered,
    Unconfirmed,
    /// The destination rejected the records permanently. A report among them is not sent again,
    /// since it would be rejected too.
    Rejected,
    Lost,
}

#[derive(Debug, Default)]
pub(crate) struct RefusalReports {
    /// The reports that are neither delivered nor lost yet. Maps each report's record number to the
    /// refusal reason that it counts, as an index into `Refusal::ALL`. The batcher limits the
    /// number of entries.
    pub pending: BTreeMap<u64, usize>,
    /// The refusal reasons, as indexes into `Refusal::ALL`, whose latest report was lost. The
    /// batcher generates a new report for each.
    pub to_repeat: Vec<usize>,
    delivered: u64,
    unconfirmed: u64,
}

impl RefusalReports {
    /// Records `fate` as the outcome of each pending report whose record number is in `records`.
    /// Returns how many of those reports were rejected or lost.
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

    /// Subtracts the reports from the record counts in `stats`, so that those count only the
    /// application's records. `stats` covers the records of the client's own spool whose number is
    /// below `end`.
    pub(crate) fn exclude_from(&self, stats: &mut SenderStats, end: u64) {
        stats.stored = stats.stored.saturating_sub(self.pending.range(..end).count() as u64);
        stats.delivered = stats.delivered.saturating_sub(self.delivered);
        stats.unconfirmed = stats.unconfirmed.saturating_sub(self.unconfirmed);
    }
}
