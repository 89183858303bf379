//! Compares the records that applications had accepted with those that readers find.
//!
//! | letter | what must hold | field that must be 0 |
//! |---|---|---|
//! | C | accepted = delivered + reported as lost | `missing` beyond `reported_lost` |
//! | P | all delivered records were accepted, except one per thread and kill | `phantoms` |
//! | G | every payload is exactly the one that its ID determines | `corrupted` |
//! | U | after the readers' de-duplication no record is there twice | `duplicates` |
//! | O | a thread's records come in their order, by record numbers | `reordered` |
//!
//! The fault tests themselves check L (a probe logged after the fault arrives) and H (the host is
//! unharmed).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;

use crate::support::payload::{Id, Payloads};

/// The number of records that each thread of one run had accepted.
#[derive(Clone, Debug)]
pub struct Accepted {
    pub run: u32,
    pub by_thread: Vec<u64>,
    /// Set after a kill, which can come between publishing a record and updating the counter.
    pub may_have_uncounted: bool,
}

/// The result of the comparison, in records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutcomeCounts {
    pub accepted: u64,
    /// Distinct records found.
    pub delivered: u64,
    /// Records that were accepted but not found.
    pub missing: u64,
    /// Records reported as lost, by loss reports or, in some tests, by counters.
    pub reported_lost: u64,
    pub phantoms: u64,
    pub corrupted: u64,
    pub duplicates: u64,
    pub reordered: u64,
}

impl OutcomeCounts {
    /// Returns the total number of violations, which must be 0.
    pub fn difference(&self) -> u64 {
        let unexplained = self.missing.abs_diff(self.reported_lost);
        unexplained + self.phantoms + self.corrupted + self.duplicates + self.reordered
    }

    /// Asserts that there are no violations.
    pub fn assert_clean(&self, what: &str) {
        assert_eq!(self.difference(), 0, "{what}: {self:?}");
    }
}

impl AddAssign for OutcomeCounts {
    fn add_assign(&mut self, other: Self) {
        self.accepted += other.accepted;
        self.delivered += other.delivered;
        self.missing += other.missing;
        self.reported_lost += other.reported_lost;
        self.phantoms += other.phantoms;
        self.corrupted += other.corrupted;
        self.duplicates += other.duplicates;
        self.reordered += other.reordered;
    }
}

/// The records found so far for one thread.
#[derive(Default)]
struct Thread {
    next: u64,
    holes: BTreeSet<u64>,
    delivered: u64,
}

/// Checks the records that readers find. They must be passed in record number order.
#[derive(Default)]
pub struct Oracle {
    threads: BTreeMap<(u32, u16), Thread>,
    counts: OutcomeCounts,
    texts: Option<Payloads>,
}

impl Oracle {
    /// Checks the next record.
    pub fn observe(&mut self, payload: &[u8]) {
        let Some(id) = Id::of(payload, &mut self.texts) else {
            self.counts.corrupted += u64::from(!is_refusal_report(payload));
            return;
        };
        let thread = self.threads.entry((id.run, id.thread)).or_default();
        if id.sequence >= thread.next {
            thread.holes.extend(thread.next..id.sequence);
            thread.next = id.sequence + 1;
        } else if thread.holes.remove(&id.sequence) {
            self.counts.reordered += 1;
        } else {
            self.counts.duplicates += 1;
            return;
        }
        thread.delivered += 1;
    }

    /// Returns the result for `runs`, given that `reported_lost` records were reported as lost.
    pub fn check(mut self, runs: &[Accepted], reported_lost: u64) -> OutcomeCounts {
        let mut counts = self.counts;
        counts.reported_lost = reported_lost;
        for accepted in runs {
            let allowed = u64::from(accepted.may_have_uncounted);
            for (thread, accepted_records) in (0u16..).zip(&accepted.by_thread) {
                let found = self.threads.remove(&(accepted.run, thread)).unwrap_or_default();
                let beyond = found.next.saturating_sub(*accepted_records);
                // The one uncounted record counts as accepted, because it was published.
                let expected_records = accepted_records + beyond.min(allowed);
                let holes = found.holes.range(..expected_records).count() as u64;
                counts.phantoms += beyond.saturating_sub(allowed);
                counts.accepted += expected_records;
                counts.delivered += found.delivered;
                counts.missing += holes + expected_records.saturating_sub(found.next);
            }
        }
        // The remaining records are from unknown runs or threads.
        counts.phantoms += self.threads.values().map(|thread| thread.delivered).sum::<u64>();
        counts
    }
}

/// Recognizes a report of refused calls. Applications that retry cause these without losing a
/// record.
fn is_refusal_report(payload: &[u8]) -> bool {
    let text = String::from_utf8_lossy(payload);
    let is_ours = text.starts_with(crate::support::LOSS_REPORT) || text.starts_with("logdrive: ");
    is_ours && text.contains(" has refused ")
}

/// Checks the lines that `logdrive cat` printed.
pub fn check_lines(runs: &[Accepted], lines: &[Vec<u8>]) -> OutcomeCounts {
    let mut oracle = Oracle::default();
    lines.iter().for_each(|line| oracle.observe(line));
    oracle.check(runs, 0)
}
