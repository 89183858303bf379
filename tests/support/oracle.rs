//! Compares the records that applications had accepted with those that readers find.
//!
//! | letter | what must hold | field that must be 0 |
//! |---|---|---|
//! | C | accepted = delivered + reported as lost | `missing` beyond `named` |
//! | P | all delivered records were accepted, except one per thread and kill | `phantoms` |
//! | G | every payload is exactly the one that its ID determines | `garbage` |
//! | U | after the readers' de-duplication no record is there twice | `duplicates` |
//! | O | a thread's records come in their order, by record numbers | `disorder` |
//!
//! The fault tests themselves check L (a probe logged after the fault arrives) and H (the host is
//! unharmed).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;

use crate::support::payload::{Id, Texts};

/// The number of records that each thread of one run had accepted.
#[derive(Clone, Debug)]
pub struct Accepted {
    pub run: u32,
    pub by_thread: Vec<u64>,
    /// Set after a kill, which can come between publishing a record and updating the witness.
    pub may_be_one_more: bool,
}

/// The result of the comparison, in records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub accepted: u64,
    /// Distinct records found.
    pub delivered: u64,
    /// Records that were accepted but not found.
    pub missing: u64,
    /// Records reported as lost, by loss reports or, in some tests, by counters.
    pub named: u64,
    pub phantoms: u64,
    pub garbage: u64,
    pub duplicates: u64,
    pub disorder: u64,
}

impl Tally {
    /// Returns the total number of violations, which must be 0.
    pub fn difference(&self) -> u64 {
        let unexplained = self.missing.abs_diff(self.named);
        unexplained + self.phantoms + self.garbage + self.duplicates + self.disorder
    }

    /// Asserts that there are no violations.
    pub fn assert_clean(&self, what: &str) {
        assert_eq!(self.difference(), 0, "{what}: {self:?}");
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.accepted += other.accepted;
        self.delivered += other.delivered;
        self.missing += other.missing;
        self.named += other.named;
        self.phantoms += other.phantoms;
        self.garbage += other.garbage;
        self.duplicates += other.duplicates;
        self.disorder += other.disorder;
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
    tally: Tally,
    texts: Option<Texts>,
}

impl Oracle {
    /// Checks the next record.
    pub fn see(&mut self, payload: &[u8]) {
        let Some(id) = Id::of(payload, &mut self.texts) else {
            self.tally.garbage += u64::from(!is_refusal_report(payload));
            return;
        };
        let thread = self.threads.entry((id.run, id.thread)).or_default();
        if id.sequence >= thread.next {
            thread.holes.extend(thread.next..id.sequence);
            thread.next = id.sequence + 1;
        } else if thread.holes.remove(&id.sequence) {
            self.tally.disorder += 1;
        } else {
            self.tally.duplicates += 1;
            return;
        }
        thread.delivered += 1;
    }

    /// Returns the result for `runs`, given that `named` records were reported as lost.
    pub fn judge(mut self, runs: &[Accepted], named: u64) -> Tally {
        let mut tally = self.tally;
        tally.named = named;
        for accepted in runs {
            let allowed = u64::from(accepted.may_be_one_more);
            for (thread, accepted_records) in (0u16..).zip(&accepted.by_thread) {
                let found = self.threads.remove(&(accepted.run, thread)).unwrap_or_default();
                let beyond = found.next.saturating_sub(*accepted_records);
                // The one uncounted record counts as accepted, because it was published.
                let promised = accepted_records + beyond.min(allowed);
                let holes = found.holes.range(..promised).count() as u64;
                tally.phantoms += beyond.saturating_sub(allowed);
                tally.accepted += promised;
                tally.delivered += found.delivered;
                tally.missing += holes + promised.saturating_sub(found.next);
            }
        }
        // The remaining records are from unknown runs or threads.
        tally.phantoms += self.threads.values().map(|thread| thread.delivered).sum::<u64>();
        tally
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
pub fn judge_lines(runs: &[Accepted], lines: &[Vec<u8>]) -> Tally {
    let mut oracle = Oracle::default();
    lines.iter().for_each(|line| oracle.see(line));
    oracle.judge(runs, 0)
}
