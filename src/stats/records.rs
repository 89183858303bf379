//! The counts of a destination's own records, from which a [`Snapshot`] that adds up is built.
//!
//! The batcher counts a record before the sender can see it. The sender publishes the spool's
//! counts later, together with the number of records that they cover. Accepted records beyond that
//! number are still on their way to the sender, and are added to `stored`.
//!
//! `stored` is deliberately not computed as accepted minus resolved records. The sum would then
//! hold by definition, and would no longer reveal a record that the spool has miscounted.

use super::{SenderStats, Snapshot};

/// What the sender publishes with its [`SenderStats`], so that they fit the batcher's counts.
#[derive(Clone, Copy, Debug, Default)]
pub struct SenderCounts {
    /// The number of the client's own records that the statistics cover, in any state.
    pub covered: u64,
    /// Refusal reports that were dropped or damaged. They are included in `covered`, although the
    /// batcher counts no refusal report.
    pub lost_refusal_reports: u64,
    /// Rejected records not saved as dead letters, because of the quota or a write error.
    pub dead_letters_lost: u64,
}

/// Record counts that must change and be read together. They leave out refusal reports.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecordCounts {
    /// Records drained from the sources, and loss reports.
    drained: u64,
    /// Records that were seen in the sources and are not drained yet.
    waiting: u64,
    /// Records that were seen waiting, and then disappeared because the arena was damaged.
    vanished: u64,
    committed: u64,
    loss_reports: u64,
    is_batcher_stopped: bool,
    pub(super) sender: SenderCounts,
}

impl RecordCounts {
    /// Counts `records` that were taken from the sources. `is_exhaustive` says that every source
    /// was read to its end.
    pub(crate) fn on_drained(&mut self, records: u64, is_exhaustive: bool) {
        self.drained += records;
        self.waiting = self.waiting.saturating_sub(records);
        if is_exhaustive {
            self.vanished += self.waiting;
            self.waiting = 0;
        }
    }

    /// Notes that at least `records` wait in the sources.
    pub(crate) fn on_waiting(&mut self, records: u64) {
        self.waiting = self.waiting.max(records);
    }

    pub(crate) fn on_loss_reports(&mut self, reports: u64) {
        self.drained += reports;
        self.loss_reports += reports;
    }

    pub(crate) fn on_committed(&mut self, records: u64) {
        self.committed += records;
    }

    pub(crate) fn on_batcher_stopped(&mut self) {
        self.is_batcher_stopped = true;
    }

    /// Returns the number of accepted records that this process will never commit.
    pub(crate) fn left_in_rings(&self) -> u64 {
        let uncommitted = (self.drained + self.waiting).saturating_sub(self.committed);
        if self.is_batcher_stopped { uncommitted } else { 0 }
    }

    /// Returns a snapshot with the record counts. `sender` was published with `self.sender`.
    pub(super) fn snapshot(&self, mut sender: SenderStats) -> Snapshot {
        let SenderCounts { covered, lost_refusal_reports, dead_letters_lost } = self.sender;
        let intact = self.drained + self.waiting + lost_refusal_reports;
        sender.stored += intact.saturating_sub(covered);
        sender.damaged += self.vanished;

        Snapshot {
            accepted: intact + self.vanished,
            loss_reports: self.loss_reports + lost_refusal_reports,
            dead_letters_lost,
            sender,
            ..Snapshot::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `accepted`, `stored` and `damaged`, given the spool's counts.
    fn read(counts: &RecordCounts, delivered: u64, stored: u64) -> [u64; 3] {
        let stats = counts.snapshot(SenderStats { delivered, stored, ..SenderStats::default() });
        [stats.accepted, stats.sender.stored, stats.sender.damaged]
    }

    #[test]
    fn a_record_is_stored_once_at_every_step_to_the_sender() {
        let mut counts = RecordCounts::default();
        counts.on_waiting(10);
        assert_eq!(read(&counts, 0, 0), [10, 10, 0]);
        counts.on_drained(4, false);
        assert_eq!(read(&counts, 0, 0), [10, 10, 0]);
        counts.on_committed(4);
        assert_eq!(read(&counts, 0, 0), [10, 10, 0]);
        counts.sender.covered = 4;
        assert_eq!(read(&counts, 1, 3), [10, 9, 0]);
        assert_eq!(counts.left_in_rings(), 0);
        counts.on_batcher_stopped();
        assert_eq!(counts.left_in_rings(), 6);
    }

    #[test]
    fn waiting_records_that_disappear_are_damaged() {
        let mut counts = RecordCounts::default();
        counts.on_waiting(10);
        counts.on_waiting(0);
        counts.on_drained(3, true);
        assert_eq!(read(&counts, 0, 0), [10, 3, 7]);
    }

    #[test]
    fn a_record_that_the_spool_forgets_is_missing_from_the_sum() {
        let mut counts = RecordCounts::default();
        counts.on_drained(10, true);
        counts.sender.covered = 10;
        assert_eq!(read(&counts, 9, 0), [10, 0, 0]);
    }
}
