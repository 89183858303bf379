//! Tracks a client's refusal reports through its spool, to keep them out of its statistics.
//!
//! Applications compare `accepted` and `delivered` with their own successful calls, so a refused
//! call must change neither. A report that is lost counts as an accepted and dropped loss report,
//! since the spool and `verify` count it as lost.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::stats::{Counters, SenderStats};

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

impl Counters {
    /// Records the outcome of records in the client's own spool. Only the first outcome counts.
    pub(crate) fn resolve_refusal_reports(&self, records: Range<u64>, fate: Fate) {
        let mut reports = self.refusal_reports.lock();
        while let Some((&number, &reason)) = reports.pending.range(records.clone()).next() {
            reports.pending.remove(&number);
            match fate {
                Fate::Delivered => reports.delivered += 1,
                Fate::Unconfirmed => reports.unconfirmed += 1,
                Fate::Rejected | Fate::Lost => {
                    self.batch.record_reports(1);
                    self.batch.committed.add(1);
                }
            }
            let is_latest = || reports.pending.range(number..).all(|(_, later)| *later != reason);
            if fate == Fate::Lost && is_latest() && !reports.to_repeat.contains(&reason) {
                reports.to_repeat.push(reason);
            }
        }
    }

    /// Subtracts the reports from `stats`, which cover the records below `end` in the client's own
    /// spool.
    pub(crate) fn exclude_refusal_reports(&self, stats: &mut SenderStats, end: u64) {
        let reports = self.refusal_reports.lock();
        stats.stored = stats.stored.saturating_sub(reports.pending.range(..end).count() as u64);
        stats.delivered = stats.delivered.saturating_sub(reports.delivered);
        stats.unconfirmed = stats.unconfirmed.saturating_sub(reports.unconfirmed);
    }
}
