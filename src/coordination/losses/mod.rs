//! A destination's losses, from their occurrence to the acknowledgement of their reports.
//!
//! ```text
//! sender: lost records ----.                 .--> file in the slot, for the next process
//! batcher: refused calls ---+--> Journal ---+
//! adoption: older journals -'       ^        '--> reports --> spool --> destination
//!                                   '------------- acknowledgement ---------'
//! ```
//!
//! A report is an ordinary record and can be lost like one, so the journal keeps an entry until its
//! report is acknowledged. Reports are written only while the destination accepts records, and one
//! *round* at a time, so they do not compete with records for a full spool.
//!
//! Applications compare `accepted` and `delivered` with their own successful calls, so a refusal
//! report changes neither. One that is lost counts as an accepted and dropped loss report, since
//! the spool and `verify` count it as lost.

mod causes;
pub(crate) mod file;
mod journal;
mod range_set;
mod reports;

use std::collections::BTreeMap;
use std::ops::Range;

use crate::primitives::ids::InstanceId;
use crate::primitives::loss::{DropReason, Loss};
use crate::ring::Slice;
use crate::spool::Resolution;
use crate::stats::SenderStats;
use causes::Causes;
pub(crate) use journal::Journal;
use journal::{Key, Subject, Tally};
use reports::ReportWriter;

/// The reports that were written together, until each has an outcome.
#[derive(Debug)]
struct Round {
    contents: Vec<(Key, Tally)>,
    /// The subject of each report that has no outcome yet, by its record number.
    pending: BTreeMap<u64, Subject>,
    has_lost_report: bool,
}

/// How many reports of each kind [`Losses::write_reports`] has written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Written {
    pub losses: u32,
    pub refusals: u32,
}

#[derive(Debug)]
pub(crate) struct Losses {
    own: InstanceId,
    pub journal: Journal,
    pub causes: Causes,
    /// The version of the journal that its file has.
    saved_version: u64,
    round: Option<Round>,
    /// Whether the destination has taken a record of the reports' topic since it was last
    /// unreachable or a report was lost.
    has_delivered: bool,
    /// Whether the reports' topic has no backlog, so that only a report can tell if it works.
    is_idle: bool,
    delivered_refusals: u64,
    unconfirmed_refusals: u64,
    lost_refusals: u64,
}

impl Losses {
    /// `own` is the ID of the client's own instance.
    pub(crate) fn new(own: InstanceId) -> Self {
        Self {
            own,
            journal: Journal::default(),
            causes: Causes::default(),
            saved_version: 0,
            round: None,
            has_delivered: false,
            is_idle: false,
            delivered_refusals: 0,
            unconfirmed_refusals: 0,
            lost_refusals: 0,
        }
    }

    /// Adds a range of records that this process has dropped or found damaged.
    pub(crate) fn add(&mut self, loss: &Loss) {
        if loss.instance == self.own {
            self.causes.add(loss);
        }
        self.journal.add(loss);
    }

    /// Returns the journal's version if its file is outdated.
    pub(crate) fn unsaved_version(&self) -> Option<u64> {
        Some(self.journal.version()).filter(|version| *version != self.saved_version)
    }

    pub(crate) fn on_saved(&mut self, version: u64) {
        self.saved_version = version;
    }

    /// Notes that the slot's files were removed, or that the slot has moved.
    pub(crate) fn on_file_lost(&mut self) {
        self.saved_version = 0;
    }

    /// Returns whether every loss is acknowledged or saved, so that a crash would forget none.
    pub(crate) fn is_safe(&self) -> bool {
        !self.journal.has_unreported() || self.unsaved_version().is_none()
    }

    /// Notes that the destination has taken a record of the reports' topic.
    pub(crate) fn on_delivered(&mut self) {
        self.has_delivered = true;
    }

    /// Notes whether the destination is reachable, and whether the reports' topic has no backlog.
    pub(crate) fn observe(&mut self, is_online: bool, is_idle: bool) {
        self.has_delivered &= is_online;
        self.is_idle = is_idle;
    }

    /// Returns whether there is something to report, and the destination can be expected to take
    /// it.
    pub(crate) fn can_report(&self) -> bool {
        self.journal.has_unreported()
            && self.round.is_none()
            && (self.has_delivered || self.is_idle)
    }

    /// Writes a round of reports to the empty `slice`, whose first record will get the number
    /// `first_record`.
    pub(crate) fn write_reports(
        &mut self,
        slice: &mut Slice,
        first_record: u64,
        ticks: u64,
    ) -> Written {
        let contents = self.journal.next_reports();
        let mut writer = ReportWriter { slice, reporter: self.own, ticks };
        let mut pending = BTreeMap::new();
        for (key, tally) in &contents {
            let before = writer.slice.records();
            writer.write(*key, tally);
            for index in before..writer.slice.records() {
                pending.insert(first_record + u64::from(index), key.1);
            }
        }
        let refusals = pending.values().filter(|it| is_refusal(it)).count() as u32;
        self.round = Some(Round { contents, pending, has_lost_report: false });
        Written { losses: slice.records() - refusals, refusals }
    }

    /// Notes the outcome of the client's own `records`, some of which may be reports. `None` means
    /// that they were damaged.
    pub(crate) fn resolve(&mut self, records: Range<u64>, outcome: Option<Resolution>) {
        let Some(round) = &mut self.round else { return };
        let resolved = Vec::from_iter(round.pending.extract_if(records, |_, _| true));
        let refusals = resolved.iter().filter(|(_, subject)| is_refusal(subject)).count() as u64;
        match outcome {
            Some(Resolution::Delivered) => self.delivered_refusals += refusals,
            Some(Resolution::Unconfirmed) => self.unconfirmed_refusals += refusals,
            // A rejected report is not repeated, since it would be rejected again.
            Some(Resolution::Dropped(DropReason::Rejected | DropReason::TooLarge)) => {
                self.lost_refusals += refusals;
            }
            Some(Resolution::Dropped(_)) | None => {
                self.lost_refusals += refusals;
                round.has_lost_report |= !resolved.is_empty();
            }
        }
        if let Some(round) = self.round.take_if(|round| round.pending.is_empty()) {
            if round.has_lost_report {
                self.has_delivered = false;
            } else {
                self.journal.acknowledge(&round.contents);
            }
        }
    }

    /// Returns the number of refusal reports that were dropped or damaged.
    pub(crate) fn lost_refusal_reports(&self) -> u64 {
        self.lost_refusals
    }

    /// Subtracts the refusal reports from the record counts in `stats`, which covers the client's
    /// own records below the number `end`. Returns how many records it covers then.
    pub(crate) fn exclude_refusal_reports(&self, stats: &mut SenderStats, end: u64) -> u64 {
        let pending = self.round.iter().flat_map(|round| round.pending.range(..end));
        let stored = pending.filter(|(_, subject)| is_refusal(subject)).count() as u64;
        stats.stored = stats.stored.saturating_sub(stored);
        stats.delivered = stats.delivered.saturating_sub(self.delivered_refusals);
        stats.unconfirmed = stats.unconfirmed.saturating_sub(self.unconfirmed_refusals);
        end.saturating_sub(stored + self.delivered_refusals + self.unconfirmed_refusals)
    }
}

fn is_refusal(subject: &Subject) -> bool {
    matches!(subject, Subject::Refused(_))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::loss::Cause;
    use crate::record::RecordView;
    use crate::ring::Refusal;

    const OWN: InstanceId = InstanceId([1; 16]);
    const EVICTED: Option<Resolution> = Some(Resolution::Dropped(DropReason::Quota));

    /// Returns losses of 300 separate records and 5 refused calls.
    fn losses() -> Losses {
        let mut losses = Losses::new(OWN);
        for number in 0..300 {
            let records = 2 * number..2 * number + 1;
            losses.add(&Loss { instance: OWN, records, cause: Cause::Damaged });
        }
        losses.journal.set_refused(OWN, Refusal::TooLarge, 5);
        losses
    }

    /// Writes a round from record number 1,000, and returns the messages.
    fn write(losses: &mut Losses) -> Vec<String> {
        let mut slice = Slice::default();
        let written = losses.write_reports(&mut slice, 1_000, 1);
        assert_eq!(written, Written { losses: 2, refusals: 1 });
        let bodies = slice.encoded_records().map(|it| RecordView::parse(it).unwrap().body);
        bodies.map(|it| String::from_utf8_lossy(it).replace(&OWN.to_string(), "ID")).collect()
    }

    #[test]
    fn reports_wait_for_the_destination_and_for_the_previous_round() {
        let mut losses = losses();
        assert!(!losses.can_report());
        losses.on_delivered();
        assert!(losses.can_report());
        losses.observe(false, false);
        assert!(!losses.can_report(), "an outage");
        losses.observe(true, true);
        assert!(losses.can_report(), "nothing else is there to try");
        let expected = [
            "logdrive: 256 records from number 0 of ID were lost (damaged), 300 in total",
            "logdrive: 44 records from number 512 of ID were lost (damaged), 300 in total",
            "logdrive: ID has refused 5 records in total (record_too_large)",
        ];
        assert_eq!(write(&mut losses), expected);
        assert!(!losses.can_report());
    }

    #[test]
    fn a_round_is_repeated_if_a_report_is_lost_but_not_if_it_is_rejected() {
        let mut losses = losses();
        let first = write(&mut losses);
        losses.resolve(0..1_000, EVICTED);
        losses.resolve(1_000..1_002, Some(Resolution::Delivered));
        assert_eq!(losses.lost_refusal_reports(), 0);
        losses.resolve(1_002..1_003, EVICTED);
        assert_eq!(losses.lost_refusal_reports(), 1);
        assert_eq!(write(&mut losses), first);
        losses.resolve(0..2_000, Some(Resolution::Dropped(DropReason::Rejected)));
        assert_eq!(losses.lost_refusal_reports(), 2);
        assert!(!losses.journal.has_unreported());
    }
}
