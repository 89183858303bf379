//! The search for invalid records in a batch without sequence numbers.
//!
//! Each attempt sends a *selection* of the batch's records. The selection narrows after each
//! failure and widens after each success. A record that fails when sent alone becomes a *suspect*,
//! and waits until the others are resolved.

use crate::primitives::sort::Sort;

/// The factor by which the number of records per attempt grows after a success.
const GROWTH: usize = 4;

/// The failure history of one record, which is used to decide whether the record is invalid.
#[derive(Clone, Copy, Default)]
pub(super) struct Suspicion {
    /// How often the record has failed when it was sent alone.
    pub(super) failures: u16,
    /// How often the record has failed alone while the server was known to accept other records.
    /// After enough of these failures, the record is dropped as invalid.
    pub(super) strikes: u8,
    /// A value of the counter that numbers all send attempts, normally from when this record first
    /// failed alone. Further failures count in `strikes` only once the server has accepted an
    /// attempt with a higher number, which shows that the server itself works.
    pub(super) since: u64,
}

#[derive(Clone, Copy, Default)]
struct Record {
    number: u64,
    is_resolved: bool,
    flattens: bool,
    suspicion: Suspicion,
}

pub(super) struct Bisection {
    records: Vec<Record>,
    /// Whether the batch's records may be sent separately. If not, they are always sent together,
    /// and are all dropped if the batch is found to be invalid.
    pub(super) is_divisible: bool,
    /// The records that the current attempt sends, as ascending indices into `records`.
    pub(super) selected: Vec<u32>,
    /// The index in `records` from which the records of the next attempt are chosen.
    cursor: usize,
    /// The maximum number of records in the next attempt.
    width: usize,
    /// How many records of the last failed attempt have not been accepted since. If all of them are
    /// accepted in smaller attempts, the failure was transient.
    failed_span: usize,
    /// The total number of send attempts, of all batches, that had started when this batch last
    /// failed. `None` until it fails.
    failed_after: Option<u64>,
}

impl Bisection {
    /// Starts with all `records` selected.
    pub(super) fn new(records: impl Iterator<Item = u64>, is_divisible: bool) -> Self {
        let records: Vec<Record> =
            records.map(|number| Record { number, ..Record::default() }).collect();
        Self {
            selected: (0..records.len() as u32).collect(),
            records,
            is_divisible,
            cursor: 0,
            width: usize::MAX,
            failed_span: 0,
            failed_after: None,
        }
    }

    /// Returns the record numbers of the current attempt's records.
    pub(super) fn selected_records(&self) -> Vec<u64> {
        self.selected.iter().map(|index| self.records[*index as usize].number).collect()
    }

    /// Chooses the records that the next attempt sends, preferring those that have failed least
    /// often. If `is_sample` is set and the batch may be split, only the newest chosen record is
    /// sent.
    pub(super) fn select(&mut self, is_sample: bool) {
        let rank = |record: &Record| (record.suspicion.failures, !record.flattens);
        let order = (self.cursor..self.records.len()).chain(0..self.cursor);
        let open = order.filter(|index| !self.records[*index].is_resolved);
        let first = open.clone().map(|index| rank(&self.records[index])).min();
        let width = match first {
            _ if !self.is_divisible => usize::MAX,
            Some((0, _)) => self.width,
            _suspects => 1,
        };
        let equal = open.filter(|it| !self.is_divisible || Some(rank(&self.records[*it])) == first);
        self.selected = equal.take(width).map(|index| index as u32).collect();
        self.selected.order();
        if is_sample && self.is_divisible {
            self.selected = Vec::from_iter(self.selected.pop());
        }
    }

    /// Whether the records of the current attempt are sent with all their attributes in one string
    /// field. This is the fallback after an index has rejected the attributes' names or types.
    pub(super) fn flattens(&self) -> bool {
        self.records[self.selected[0] as usize].flattens
    }

    pub(super) fn flatten(&mut self, index: u32) {
        self.records[index as usize].flattens = true;
    }

    /// Marks the record at `index` as delivered or dropped, so that it is not sent again. Returns
    /// its record number.
    pub(super) fn resolve(&mut self, index: u32) -> u64 {
        self.records[index as usize].is_resolved = true;
        self.records[index as usize].number
    }

    /// Limits later attempts to 1/`parts` as many records as the current attempt has. Returns false
    /// if no smaller attempt is possible, because it has one record or the batch may not be split.
    pub(super) fn narrow(&mut self, parts: usize) -> bool {
        (self.width, self.failed_span) = (self.selected.len().div_ceil(parts), 0);
        self.is_divisible && self.selected.len() > 1
    }

    /// Records that the server has processed the current attempt, and allows larger attempts again.
    /// Returns true if records that failed earlier have now all been accepted, which shows that the
    /// failure was transient.
    pub(super) fn record_success(&mut self) -> bool {
        let was_suspect = self.suspicion().failures > 0;
        if was_suspect {
            self.records.iter_mut().for_each(|record| record.suspicion = Suspicion::default());
        }
        let clears_span = (1..=self.selected.len()).contains(&self.failed_span);
        self.failed_span = self.failed_span.saturating_sub(self.selected.len());
        self.width = match self.failed_span {
            0 => self.width.saturating_mul(GROWTH),
            span => self.width.min(span),
        };
        was_suspect || clears_span
    }

    /// Records that the current attempt has failed. If it had several records, later attempts are
    /// 1/`parts` of its size. If it had one, the failure is counted against that record.
    ///
    /// Returns true if that record has failed alone before. `attempts` is the total number of send
    /// attempts so far, of all batches.
    pub(super) fn record_failure(&mut self, parts: usize, attempts: u64) -> bool {
        let previous = self.failed_after.replace(attempts);
        let is_repeated = self.width == 1 && self.failed_span == 0;
        if self.narrow(parts) {
            self.failed_span = self.selected.len();
            return false;
        }
        let failures = self.suspicion().failures;
        self.suspicion().failures = failures.saturating_add(1);
        if failures == 0 {
            // No other record is left to test the server, so successes since the previous failure
            // count.
            let is_last = self.open().all(|record| record.suspicion.failures > 0);
            self.suspicion().since = previous.filter(|_| is_last).unwrap_or(attempts);
        }
        if failures == 0 && is_repeated {
            // Bad records come in runs: try the end, then sample evenly in golden-ratio steps.
            let (count, cursor) = (self.records.len(), self.cursor);
            self.cursor =
                if cursor == 0 { count - 1 } else { (cursor + count * 618 / 1000) % count };
        }
        failures > 0
    }

    /// Returns the failure history of the first record of the current attempt.
    pub(super) fn suspicion(&mut self) -> &mut Suspicion {
        &mut self.records[self.selected[0] as usize].suspicion
    }

    /// Whether every remaining record has now failed alone at least as often as the record of the
    /// current attempt. Records that fail alone are retried in turn, so this marks the end of a
    /// round.
    pub(super) fn ends_round(&mut self) -> bool {
        let failures = self.suspicion().failures;
        !self.is_divisible || self.open().all(|record| record.suspicion.failures >= failures)
    }

    fn open(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(|record| !record.is_resolved)
    }
}
