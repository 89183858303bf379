//! A destination's losses, from their occurrence to the acknowledgement of their reports.
//!
//! [`LossTracker`] holds them, and `ends` has the ends of instances that receivers have yet to
//! learn. This is the lowest folder of the pipeline, and may use no other part of it.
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
//! the spool and `verify` count it as lost. A withdrawn report is not lost, because the journal has
//! its content, so it counts as unconfirmed.
//!
//! # The journal and its reports
//!
//! The sender saves the journal in its own slot, so the file has one writer and needs no lock. An
//! adopted orphan's journal is added to it, and a drained orphan is removed as soon as that is
//! saved. If the disk is full, the orphan stays until its reports are acknowledged.
//!
//! The journal's size is limited, including what it has of adopted orphans. Beyond
//! [`journal::RANGES_MAX`], the oldest ranges are merged, and their report states only how many
//! records below some number were lost. Beyond [`journal::ENTRIES_MAX`], the totals of further
//! processes are added up under a new instance ID, and `verify` then shows their gaps as missing.
//!
//! The batcher paces the rounds, and writes one at a flush. An entry is cleared when the whole
//! round is acknowledged. The slot then keeps the reported totals, so that its adopter does not
//! repeat them.
//!
//! An entry goes to the first topic that applies. If none does, it stays in the journal, and no
//! flush waits for it.
//!
//! 1. Each topic that has lost its records, if it has taken or rejected one and is not stuck. The
//!    first gets the ranges, and the others only the total. These topics are not saved in the
//!    journal.
//! 2. A topic that has taken a record, preferably the URL's.
//! 3. The URL's topic, untested, if it has no backlog.
//!
//! A round is repeated elsewhere if its topic gets stuck or rejects it, and given up if all topics
//! reject it. The sender may also withdraw reports that wait for a blocked topic. They then return
//! to the journal, and have no dead letter.
//!
//! A report that every topic rejects remains only as a dead letter, and counts as `rejected`. In
//! Kafka, each report has a key of its own, so that a compacted topic keeps it.
//!
//! A report can overstate the loss if its process has crashed while the disk failed, or if a
//! blocked topic has delayed an earlier report. The number of records in corrupt or erased rings is
//! unknown, so `lost_total` omits them. A client that still cannot start at the exit only warns of
//! its refused calls.

mod causes;
pub(crate) mod ends;
pub(crate) mod file;
mod journal;
mod reports;
mod topics;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::primitives::ids::{InstanceId, Moment, StreamId};
use crate::primitives::loss::{Cause, DropReason, Loss};
use crate::primitives::vec_map::VecSet;
use crate::ring::Slice;
use crate::stats::SenderStats;
use crate::storage::spool::Resolution;
use causes::Causes;
pub(crate) use journal::Journal;
use journal::{Key, LossCount, Subject};
pub(crate) use reports::Reported;
use reports::{ReportWriter, Target};
pub(crate) use topics::Observation;
use topics::Topics;

/// The maximum number of pairs of a journal entry and a topic that it concerns.
const AFFECTED_MAX: usize = 1024;
/// A round is repeated after this long if the topic of a report flows, but has a blocked partition.
const PARTITION_PATIENCE: Duration = Duration::from_secs(10);

/// The reports that were written together, until each has an outcome.
#[derive(Debug)]
struct Round {
    contents: Vec<(Key, LossCount)>,
    affected: VecSet<(Key, Arc<str>)>,
    records: Range<u64>,
    /// The target of each stream of the reports, until they are numbered.
    unnumbered: Vec<Target>,
    written_at: Moment,
    has_lost_report: bool,
}

/// What [`LossTracker::write_reports`] has written.
#[derive(Debug, Default)]
pub(crate) struct Written {
    /// The number of reports of lost records.
    pub losses: u32,
    /// The number of reports of refused calls.
    pub refusals: u32,
    /// The topic of each stream. Reports have their own streams, since the topic of an adopted
    /// spool need not be one of this client's.
    pub topics: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct LossTracker {
    own: InstanceId,
    pub journal: Journal,
    pub causes: Causes,
    /// The version of the journal that its file has.
    saved_version: u64,
    topics: Topics,
    /// The topics that the journal's entries concern, as far as no round covers them.
    affected: VecSet<(Key, Arc<str>)>,
    round: Option<Round>,
    /// The reports that have no outcome yet, also of earlier rounds, by their record numbers.
    pending: BTreeMap<u64, Target>,
    observed_at: Moment,
    delivered_refusals: u64,
    unconfirmed_refusals: u64,
    lost_refusals: u64,
    /// The withdrawn reports of both kinds, which the spool counts as rejected.
    withdrawn: u64,
}

/// Methods that collect losses and keep them safe.
impl LossTracker {
    /// `own` is the ID of the client's own instance.
    pub(crate) fn new(own: InstanceId) -> Self {
        Self {
            own,
            journal: Journal::default(),
            causes: Causes::default(),
            saved_version: 0,
            topics: Topics::default(),
            affected: VecSet::new(),
            round: None,
            pending: BTreeMap::new(),
            observed_at: Moment(0),
            delivered_refusals: 0,
            unconfirmed_refusals: 0,
            lost_refusals: 0,
            withdrawn: 0,
        }
    }

    /// Adds a range of records that this process has dropped or found damaged.
    pub(crate) fn add(&mut self, loss: &Loss) {
        if loss.instance == self.own {
            self.causes.add(loss);
        }
        self.journal.add(loss);
    }

    /// Notes that some of the records that `instance` has just lost for `reason` were of `topic`.
    pub(crate) fn add_affected(
        &mut self,
        instance: InstanceId,
        reason: DropReason,
        topic: Arc<str>,
    ) {
        if self.affected.len() < AFFECTED_MAX {
            self.affected.insert(((instance, Subject::Lost(Cause::Dropped(reason))), topic));
        }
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
}

/// Methods that decide when reports are written, and to which topics.
impl LossTracker {
    pub(crate) fn set_default_topic(&mut self, topic: &str) {
        self.topics.set_default(topic);
    }

    /// Notes that the destination has taken a record of `topic`.
    pub(crate) fn on_delivered(&mut self, topic: &Arc<str>) {
        self.topics.on_delivered(topic);
    }

    /// Notes the state of the destination, and gives up a round that another topic can take.
    pub(crate) fn observe(&mut self, observation: &Observation<'_>) {
        self.observed_at = observation.now;
        self.topics.observe(observation);

        let Some(round) = &mut self.round else { return };
        let is_old = observation.now.since(round.written_at) >= PARTITION_PATIENCE;
        let is_held = |Target { topic, .. }: &Target| {
            self.topics.is_stuck(topic) || (is_old && self.topics.is_blocked(topic))
        };
        let mut targets = self.pending.range(round.records.clone()).map(|(_, target)| target);
        if targets.any(is_held) && self.topics.has_working() {
            round.has_lost_report = true;
            self.end_round();
        }
    }

    /// Returns whether there is something to report, and a topic can be expected to take it.
    pub(crate) fn can_report(&self) -> bool {
        self.journal.has_unreported()
            && self.round.is_none()
            && !self.affected.iter().any(|(_, topic)| self.topics.is_undecided(topic))
            && self.general_topic().is_some()
    }

    /// Returns whether there is something to report, and the destination refuses every topic that
    /// is worth a try.
    pub(crate) fn has_no_taker(&self) -> bool {
        self.journal.has_unreported()
            && self.round.is_none()
            && self.general_topic().is_none()
            && self.topics.are_exhausted()
    }

    /// Returns whether a report that waits for `topic` would fare better in another one.
    pub(crate) fn has_better_topic(&self, topic: &str) -> bool {
        self.topics.is_stuck(topic) && self.topics.has_working()
    }

    /// Returns the topic for the entries that concern no topic that can take them.
    fn general_topic(&self) -> Option<&Arc<str>> {
        self.topics.fallback().or_else(|| self.takers().next().map(|(_, topic)| topic))
    }

    /// Returns the entries with those of their topics that can take a report.
    fn takers(&self) -> impl Iterator<Item = &(Key, Arc<str>)> {
        self.affected.iter().filter(|((_, subject), topic)| {
            let rejections = [DropReason::Rejected, DropReason::TooLarge];
            let has_answered =
                rejections.map(|it| Subject::Lost(Cause::Dropped(it))).contains(subject);
            self.topics.takes_own_report(topic, has_answered)
        })
    }

    /// Writes a round of reports to the empty `slice`, whose first record will get the number
    /// `first_record`. [`LossTracker::can_report`] must hold. With `has_keys`, each report gets a
    /// key.
    pub(crate) fn write_reports(
        &mut self,
        slice: &mut Slice,
        first_record: u64,
        ticks: u64,
        has_keys: bool,
    ) -> Written {
        let Some(general) = self.general_topic() else { return Written::default() };
        let contents = self.journal.next_reports();
        let takers = Vec::from_iter(self.takers());

        let mut writer = ReportWriter::new(slice, self.own, first_record, ticks, has_keys);
        for (key, loss_count) in &contents {
            let mut topics = takers.iter().filter(|it| it.0 == *key).map(|(_, topic)| topic);
            writer.write(topics.next().unwrap_or(general), *key, loss_count);

            // One list of the records is enough, and it can be long.
            let total =
                LossCount { total: loss_count.total, end: loss_count.end, ..LossCount::default() };
            for topic in topics {
                writer.write(topic, *key, &total);
            }
        }

        let (written, targets) = writer.finish();
        self.round = Some(Round {
            contents,
            affected: std::mem::take(&mut self.affected),
            records: first_record..first_record + u64::from(slice.records()),
            unnumbered: targets,
            written_at: self.observed_at,
            has_lost_report: false,
        });
        written
    }

    /// Notes the stream and the record numbers of each batch that the encoder has made of the
    /// round. It must be called before they are committed.
    pub(crate) fn on_numbered(&mut self, batches: impl Iterator<Item = (StreamId, Range<u64>)>) {
        let Some(round) = &mut self.round else { return };
        let targets = std::mem::take(&mut round.unnumbered);
        for (stream, records) in batches {
            if let Some(target) = targets.get(usize::from(stream.0)) {
                self.pending.extend(records.map(|number| (number, target.clone())));
            }
        }
    }
}

/// Methods that follow the outcomes of reports.
impl LossTracker {
    /// Notes that reports are about to be withdrawn from `topic`, which is blocked.
    pub(crate) fn on_withdrawal(&mut self, topic: &Arc<str>) {
        self.topics.on_report_withdrawn(topic);
    }

    /// Takes back `reports` that `topic` has rejected, or that are withdrawn from it. `own_record`
    /// is the number of the first, if they are in this client's spool.
    ///
    /// Returns whether they will be repeated. If not, their own loss must not be reported either,
    /// because that report would be rejected too.
    pub(crate) fn take_back(
        &mut self,
        topic: &Arc<str>,
        own_record: Option<u64>,
        reports: &[Reported],
    ) -> bool {
        let Some(number) = own_record.filter(|number| self.pending.contains_key(number)) else {
            // An earlier process or a sidecar's source has written them.
            for Reported { key, loss_count } in reports {
                self.journal.add_loss_count(*key, loss_count);
            }
            return true;
        };

        if !self.topics.has_withdrawal(topic) {
            self.topics.on_report_rejected(topic);
            if !self.topics.has_willing() {
                return false;
            }
        }

        if let Some(round) = &mut self.round {
            round.has_lost_report |= round.records.contains(&number);
        }
        true
    }

    /// Notes the outcome of the client's own `records`, some of which may be reports. `None` means
    /// that they were damaged.
    pub(crate) fn resolve(&mut self, records: Range<u64>, outcome: Option<Resolution>) {
        for (number, Target { topic, is_refusal }) in self.pending.extract_if(records, |_, _| true)
        {
            let refusals = u64::from(is_refusal);
            match outcome {
                Some(Resolution::Delivered) => {
                    self.delivered_refusals += refusals;
                    self.topics.on_report_delivered(&topic);
                }
                Some(Resolution::Dropped(DropReason::Rejected))
                    if self.topics.has_withdrawal(&topic) =>
                {
                    self.withdrawn += 1;
                    self.unconfirmed_refusals += refusals;
                }
                Some(Resolution::Unconfirmed) => self.unconfirmed_refusals += refusals,
                // `take_back` has decided whether it is repeated.
                Some(Resolution::Dropped(DropReason::Rejected | DropReason::TooLarge)) => {
                    self.lost_refusals += refusals;
                }
                Some(Resolution::Dropped(_)) | None => {
                    self.lost_refusals += refusals;
                    self.topics.on_report_lost(&topic);
                    if let Some(round) = &mut self.round {
                        round.has_lost_report |= round.records.contains(&number);
                    }
                }
            }
        }

        let is_over = |round: &Round| {
            round.unnumbered.is_empty()
                && self.pending.range(round.records.clone()).next().is_none()
        };
        if self.round.as_ref().is_some_and(is_over) {
            self.end_round();
        }
    }

    fn end_round(&mut self) {
        let Some(round) = self.round.take() else { return };
        if !round.has_lost_report {
            return self.journal.acknowledge(&round.contents);
        }

        for pair in round.affected.into_iter().take(AFFECTED_MAX - self.affected.len()) {
            self.affected.insert(pair);
        }
    }

    /// Returns the number of refusal reports that were dropped or damaged.
    pub(crate) fn lost_refusal_reports(&self) -> u64 {
        self.lost_refusals
    }

    /// Moves the withdrawn reports in `stats` from the rejected records to the unconfirmed ones.
    pub(crate) fn recount_withdrawn_reports(&self, stats: &mut SenderStats) {
        let rejected = stats.dropped.iter_mut().find(|it| it.0 == DropReason::Rejected.name());
        let Some((_, count)) = rejected else { return };
        let withdrawn = self.withdrawn.min(*count);
        *count -= withdrawn;
        stats.unconfirmed += withdrawn;
        stats.dropped.retain(|(_, count)| *count > 0);
    }

    /// Subtracts the refusal reports from the record counts in `stats`, which covers the client's
    /// own records below the number `end`. Returns how many records it covers then.
    pub(crate) fn exclude_refusal_reports(&self, stats: &mut SenderStats, end: u64) -> u64 {
        let stored = self.pending.range(..end).filter(|(_, it)| it.is_refusal).count() as u64;
        stats.stored = stats.stored.saturating_sub(stored);
        stats.delivered = stats.delivered.saturating_sub(self.delivered_refusals);
        stats.unconfirmed = stats.unconfirmed.saturating_sub(self.unconfirmed_refusals);
        end.saturating_sub(stored + self.delivered_refusals + self.unconfirmed_refusals)
    }
}

#[cfg(test)]
mod tests;
