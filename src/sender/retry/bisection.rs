//! The search for invalid records in a batch without sequence numbers.
//!
//! Each attempt sends a *selection* of the batch's records. The selection narrows after each
//! failure and widens after each success. A record that fails when sent alone becomes a *suspect*,
//! and waits until the others are resolved.

/// The factor by which the number of records per attempt grows after a success.
const GROWTH: usize = 4;

/// The failure history of one record, which is used to decide whether the record is invalid.
#[derive(Clone, Copy, Default)]
pub(super) struct Suspicion {
    /// How often the record has failed when it was sent alone.
    pub(super) failures: u16,
    /// How often a request with only this record has failed while the server was known to accept
    /// other records. After enough such failures, the record is dropped as invalid.
    pub(super) strikes: u8,
    /// The send attempt after which the server must accept some request before this record is
    /// blamed for its failures. Such a success shows that the server itself works. Attempts are
    /// numbered across all batches, and this is first set when a request with only this record
    /// fails.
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
    /// The records that the current attempt sends, as ascending indices within the batch.
    pub(super) selected: Vec<u32>,
    /// The index within the batch at which to start looking for records for the next attempt.
    cursor: usize,
    /// The maximum number of records in the next attempt.
    width: usize,
    /// How many more records must be accepted to clear the last failure. It starts at the number of
    /// records in the failed request, which are then resent in smaller requests. If it reaches
    /// zero, none of them was invalid.
    failed_span: usize,
    /// The number of the sender's latest send attempt at the time when this batch last failed, or
    /// `None` if it has not failed. The success of a later attempt shows that the server works.
    failed_after: Option<u64>,
}

impl Bisection {
    /// Starts a search for invalid records among the record numbers `records`. The current attempt
    /// is taken to contain all of them. `is_divisible` says whether they may be sent separately.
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
    /// often.
    ///
    /// Set `is_sample` to test a server whose rejection would drop the records. If the batch may be
    /// split, the choice is then reduced to its last record, so that at most one is lost.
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
        self.selected.sort();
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

    /// Divides the number of records per attempt by `parts`. Returns false if attempts cannot get
    /// smaller, because the current one has a single record or the batch may not be split.
    pub(super) fn narrow(&mut self, parts: usize) -> bool {
        (self.width, self.failed_span) = (self.selected.len().div_ceil(parts), 0);
        self.is_divisible && self.selected.len() > 1
    }

    /// Notes that the server has accepted the current attempt. Once all records of the last failed
    /// attempt have been accepted, later attempts may carry more records.
    ///
    /// Returns true if this success shows that an earlier failure was transient, and not caused by
    /// the records.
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

    /// Notes that the current attempt has failed. If it had several records, the number of records
    /// per attempt is divided by `parts`. If it had one, the failure is counted against that
    /// record.
    ///
    /// `attempts` is the number of the sender's latest send attempt. It is saved in order to tell
    /// later whether the server has accepted anything since. Returns true if the attempt had a
    /// single record, and that record has failed on its own before.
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

    /// Returns the failure counts of the record that was just sent. If several records were sent
    /// together, the first one stands for all.
    pub(super) fn suspicion(&mut self) -> &mut Suspicion {
        &mut self.records[self.selected[0] as usize].suspicion
    }

    /// Whether all remaining records have had their turn in this round of retries. Records that
    /// fail on their own are retried one after another. A round ends when none has fewer failures
    /// than the record that was just sent.
    pub(super) fn ends_round(&mut self) -> bool {
        let failures = self.suspicion().failures;
        !self.is_divisible || self.open().all(|record| record.suspicion.failures >= failures)
    }

    fn open(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(|record| !record.is_resolved)
    }
}
