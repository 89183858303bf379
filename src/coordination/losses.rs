//! Collects lost record ranges and turns them into loss reports.
//!
//! A dropped batch leaves a gap in the record numbers. The next commit includes a generated record
//! with the range and the cause, so that `verify` and other readers can explain the gap.
//!
//! * Adjacent ranges with the same cause are merged. A range that grew is reported again in full.
//! * A report is an ordinary record. If it may have been lost, its ranges are reported again.
//! * Losses in adopted spools are reported under the instance that logged the records.
//! * Beyond [`RANGES_MAX`] or [`ORPHAN_RANGES_MAX`], the oldest range is forgotten.
//!
//! A relay also looks up why a record was lost, in a longer history of [`CAUSES_MAX`] ranges.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use crate::primitives::ids::{InstanceId, StreamId};
use crate::primitives::loss;
use crate::primitives::loss::{Cause, Loss};
use crate::record::{Record, Severity};
use crate::ring::Slice;

/// The maximum number of ranges of the client's own lost records that are tracked for loss reports.
/// They take about 80 KiB. A range stays after it is reported, so that later losses can extend it.
const RANGES_MAX: usize = 1 << 10;
/// The maximum number of lost record ranges that are tracked for adopted spools. They take up to
/// 1.3 MiB. The limit is high because a crash loop leaves one range per process.
const ORPHAN_RANGES_MAX: usize = 1 << 14;

/// The maximum number of ranges of this client's lost records for which the cause is remembered.
/// That many take about 1 MiB.
///
/// The limit is high because a relay may ask for the outcome of a batch long after many others were
/// rejected. If the outcome is forgotten by then, the relay's client must send the batch again,
/// although it may have been delivered.
const CAUSES_MAX: usize = 1 << 14;

/// Whether a loss report has been generated for a range of lost records.
#[derive(Debug, PartialEq, Eq)]
enum ReportState {
    Pending,
    /// A loss report was generated. That report is a record too, and its record number is somewhere
    /// in `by`. If any record with a number in `by` is lost, a new report is generated.
    Reported {
        by: Range<u64>,
        /// The number of the last batch in the spool commit that contained the loss report, or
        /// `None` before that commit. The report counts as delivered when the sender has finished
        /// all batches up to this one.
        batch: Option<u64>,
    },
}

/// The ranges of records that a client has lost, including those in adopted spools, and whether
/// each range has been reported. Adjacent ranges with the same cause are merged.
#[derive(Debug)]
pub(crate) struct Losses {
    own: InstanceId,
    ranges: Vec<(Loss, ReportState)>,
    /// Why records were lost, as a map from the start of a range of record numbers to its end and
    /// cause. The ranges do not overlap. Losses in adopted spools are not included.
    causes: BTreeMap<u64, (u64, Cause)>,
    /// The record number below which the history of losses is incomplete, because the oldest
    /// entries were discarded to limit memory use.
    forgotten_end: u64,
}

impl Losses {
    /// Creates an empty set of losses. `own` is the ID of the client's own instance.
    pub(crate) fn new(own: InstanceId) -> Self {
        Self { own, ranges: Vec::new(), causes: BTreeMap::new(), forgotten_end: 0 }
    }

    /// Adds a range of lost records, to be included in the next loss report. Returns false, and
    /// does nothing, if the range belongs to an adopted spool and was added before.
    pub(crate) fn add(&mut self, mut loss: Loss) -> bool {
        let is_own = loss.instance == self.own;
        let covers = |known: &Loss| {
            let mut merged = known.clone();
            merged.merge(&loss) && merged == *known
        };
        if !is_own && self.ranges.iter().any(|(known, _)| covers(known)) {
            return false;
        }
        if is_own {
            self.record_cause(&loss);
            let lost = &loss.records;
            let is_lost = |report_numbers: &Range<u64>| {
                report_numbers.start < lost.end && lost.start < report_numbers.end
            };
            for (_, report) in &mut self.ranges {
                if matches!(report, ReportState::Reported { by, .. } if is_lost(by)) {
                    *report = ReportState::Pending;
                }
            }
        }
        self.ranges.retain(|(known, _)| !loss.merge(known));
        let is_alike = |(known, _): &(Loss, ReportState)| (known.instance == self.own) == is_own;
        let ranges_max = if is_own { RANGES_MAX } else { ORPHAN_RANGES_MAX };
        if self.ranges.iter().filter(|it| is_alike(it)).count() == ranges_max
            && let Some(oldest) = self.ranges.iter().position(is_alike)
        {
            self.ranges.remove(oldest);
        }
        self.ranges.push((loss, ReportState::Pending));
        true
    }

    fn record_cause(&mut self, loss: &Loss) {
        let Range { start: first, mut end } = loss.records;
        while let Some((&within, &(its_end, _))) = self.causes.range(first..end).next() {
            self.causes.remove(&within);
            end = end.max(its_end);
        }
        match self.causes.range_mut(..first).next_back() {
            Some((_, (before, cause))) if *cause == loss.cause && *before >= first => {
                *before = end.max(*before);
            }
            Some((_, (before, _))) if *before >= end => {}
            Some(_) | None => {
                self.causes.insert(first, (end, loss.cause));
            }
        }
        if self.causes.len() > CAUSES_MAX
            && let Some((_, (oldest_end, _))) = self.causes.pop_first()
        {
            self.forgotten_end = self.forgotten_end.max(oldest_end);
        }
    }

    /// Returns why the client's own record `number` was lost, if that is remembered.
    pub(crate) fn cause_of(&self, number: u64) -> Option<Cause> {
        let (_, (end, cause)) = self.causes.range(..=number).next_back()?;
        (number < *end).then_some(*cause)
    }

    /// Returns whether the history of losses still covers record `number`. If it does not, `None`
    /// from [`Losses::cause_of`] does not prove that the record was not lost.
    pub(crate) fn remembers(&self, number: u64) -> bool {
        number >= self.forgotten_end
    }

    /// Returns whether any range still has to be reported.
    pub(crate) fn has_unreported(&self) -> bool {
        self.ranges.iter().any(|(_, report)| *report == ReportState::Pending)
    }

    /// Returns whether the unreported ranges of lost records have reached half of `RANGES_MAX`.
    /// They should then be reported soon, because at the limit the oldest range is forgotten even
    /// if it is unreported.
    pub(crate) fn is_crowded(&self) -> bool {
        let report = self.ranges.iter().filter(|(_, report)| *report == ReportState::Pending);
        report.count() >= RANGES_MAX / 2
    }

    /// Returns whether any loss in an adopted spool still has to be reported, or has a report that
    /// is not yet delivered.
    ///
    /// `resolved` is the batch number up to which every batch is acknowledged or counted as lost.
    /// The caller must already have passed the losses among these batches to `add`. A report in a
    /// lost batch would otherwise count as delivered.
    pub(crate) fn has_pending_orphans(&self, resolved: Option<u64>) -> bool {
        let is_safe = |report: &ReportState| match report {
            ReportState::Reported { batch, .. } => batch.is_some() && *batch <= resolved,
            ReportState::Pending => false,
        };
        self.ranges.iter().any(|(loss, report)| loss.instance != self.own && !is_safe(report))
    }

    /// Records that all loss reports generated so far are in the spool, in batches with numbers up
    /// to `last_batch`.
    pub(crate) fn on_reports_stored(&mut self, last_batch: Option<u64>) {
        for (_, report) in &mut self.ranges {
            if let ReportState::Reported { batch, .. } = report {
                *batch = batch.or(last_batch);
            }
        }
    }

    /// Appends loss reports for up to [`RANGES_MAX`] unreported ranges to `slice`, one report per
    /// instance and cause, with the timestamp `ticks`. Returns the number of reports.
    ///
    /// A report is a record too, and must be repeated if it is lost. To detect that, the caller
    /// passes in `first_number` the lowest and highest record number that the first report may get.
    /// A wide range is safe, since at worst a report is repeated needlessly.
    pub(crate) fn report(
        &mut self,
        slice: &mut Slice,
        ticks: u64,
        first_number: RangeInclusive<u64>,
    ) -> u32 {
        let report_numbers = *first_number.start()..first_number.end() + RANGES_MAX as u64;
        let mut reports = BTreeMap::<_, (u64, u64, Vec<u8>)>::new();
        let pending = self.ranges.iter_mut().filter(|(_, report)| *report == ReportState::Pending);
        for (loss, report) in pending.take(RANGES_MAX) {
            *report = ReportState::Reported { by: report_numbers.clone(), batch: None };
            let (first, count, value) =
                reports.entry((loss.instance, loss.cause)).or_insert((u64::MAX, 0, Vec::new()));
            *first = loss.records.start.min(*first);
            *count = count.saturating_add(loss.count());
            loss.append_to_header(value);
        }
        for ((instance, cause), (first, count, value)) in &reports {
            let cause = cause.name();
            let body = format!(
                "logdrive: {count} records from number {first} of {instance} were lost ({cause})"
            );
            slice.push(&Record {
                severity: Severity::Error,
                stream: StreamId(0),
                ticks,
                key: None,
                attributes: &[(loss::HEADER_NAME, value)],
                body: body.as_bytes(),
            });
        }
        reports.len() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::loss::DropReason;
    use crate::record::RecordView;

    fn loss(first_record: u64, count: u64) -> Loss {
        let cause = Cause::Dropped(DropReason::Quota);
        Loss { instance: InstanceId([1; 16]), records: first_record..first_record + count, cause }
    }

    fn reported(losses: &mut Losses) -> Vec<(u64, u64)> {
        let mut slice = Slice::default();
        let reports = losses.report(&mut slice, 1, 1_000..=1_100);
        assert_eq!(slice.records(), reports);
        let values = slice.encoded_records().flat_map(|bytes| {
            let record = RecordView::parse(bytes).unwrap();
            let (name, value) = record.attribute_pairs().next().unwrap();
            assert_eq!(name, loss::HEADER_NAME.as_bytes());
            Loss::all_from_header(value, InstanceId([0; 16]))
        });
        values.map(|loss| (loss.records.start, loss.count())).collect()
    }

    #[test]
    fn scattered_ranges_share_one_report_per_cause() {
        let mut losses = Losses::new(InstanceId([1; 16]));
        (0..100).for_each(|number| _ = losses.add(loss(number * 2, 1)));
        losses.add(Loss { cause: Cause::Damaged, ..loss(1, 1) });
        assert_eq!(losses.report(&mut Slice::default(), 1, 1_000..=1_000), 2);
    }

    #[test]
    fn neighbours_are_merged_and_reported_again_as_a_whole() {
        let mut losses = Losses::new(InstanceId([1; 16]));
        losses.add(loss(0, 10));
        losses.add(loss(20, 5));
        assert_eq!(reported(&mut losses), [(0, 10), (20, 5)]);
        assert!(!losses.has_unreported());
        assert_eq!(reported(&mut losses), []);
        losses.add(loss(10, 10));
        assert_eq!(reported(&mut losses), [(0, 25)]);
        losses.add(Loss { cause: Cause::Damaged, ..loss(25, 1) });
        losses.add(Loss { instance: InstanceId([2; 16]), ..loss(25, 1) });
        assert_eq!(reported(&mut losses), [(25, 1), (25, 1)], "other causes, other instances");
    }

    #[test]
    fn a_loss_is_pending_until_its_report_is_resolved() {
        let mut losses = Losses::new(InstanceId([1; 16]));
        let dead = InstanceId([2; 16]);
        losses.add(Loss { instance: dead, ..loss(7, 1) });
        assert!(losses.has_pending_orphans(Some(5)));
        assert_eq!(reported(&mut losses), [(7, 1)]);
        assert!(losses.has_pending_orphans(Some(5)), "in a group that a crash would take");
        losses.on_reports_stored(Some(5));
        assert!(losses.has_pending_orphans(Some(4)), "still in the spool");
        assert!(!losses.has_pending_orphans(Some(5)));
        assert!(!losses.add(Loss { instance: dead, ..loss(7, 1) }), "it is known");
        assert!(!losses.has_pending_orphans(Some(5)));
        losses.add(Loss { instance: dead, ..loss(8, 1) });
        assert!(losses.has_pending_orphans(Some(5)), "it grew");
    }

    #[test]
    fn ranges_are_reported_again_if_their_report_is_lost() {
        let mut losses = Losses::new(InstanceId([1; 16]));
        let other = Loss { instance: InstanceId([2; 16]), ..loss(7, 1) };
        let damage =
            |first_record, count| Loss { cause: Cause::Damaged, ..loss(first_record, count) };
        losses.add(loss(0, 10));
        losses.add(other);
        assert_eq!(reported(&mut losses), [(0, 10), (7, 1)]);
        losses.add(damage(900, 100));
        assert_eq!(reported(&mut losses), [(900, 100)], "before the report");
        let behind = 1_100 + RANGES_MAX as u64;
        losses.add(damage(behind, 5));
        assert_eq!(reported(&mut losses), [(behind, 5)], "behind it");
        losses.add(Loss { instance: InstanceId([2; 16]), ..damage(1_050, 1) });
        assert_eq!(reported(&mut losses), [(1_050, 1)], "numbers of another instance");
        losses.add(damage(behind - 1, 1));
        let report_numbers = reported(&mut losses);
        assert!(
            report_numbers.contains(&(0, 10)) && report_numbers.contains(&(7, 1)),
            "{report_numbers:?}"
        );
    }

    #[test]
    fn many_disjoint_ranges_trigger_an_early_report_of_all() {
        let mut losses = Losses::new(InstanceId([1; 16]));
        let scattered: Vec<_> = (0..RANGES_MAX as u64 / 2).map(|number| (number * 2, 1)).collect();
        for (first_record, count) in &scattered {
            assert!(!losses.is_crowded());
            losses.add(loss(*first_record, *count));
        }
        assert!(losses.is_crowded());
        assert_eq!(reported(&mut losses), scattered);
        assert!(!losses.is_crowded());
    }

    #[test]
    fn thousands_of_orphans_are_reported_in_parts() {
        let mut losses = Losses::new(InstanceId([1; 16]));
        for number in 0..2_500 {
            losses.add(Loss { instance: InstanceId([2; 16]), ..loss(number * 2, 1) });
        }
        assert_eq!([(); 4].map(|()| reported(&mut losses).len()), [1_024, 1_024, 452, 0]);
    }

    #[test]
    fn the_history_is_bounded_and_knows_which_records_it_covers() {
        let mut losses = Losses::new(InstanceId([1; 16]));
        let count = CAUSES_MAX as u64 + 1_000;
        (0..count).for_each(|number| _ = losses.add(loss(number * 2, 1)));
        assert_eq!(reported(&mut losses).len(), RANGES_MAX);
        let first_remembered = 2 * (count - CAUSES_MAX as u64);
        assert!(!losses.remembers(first_remembered - 2) && losses.remembers(first_remembered));
        assert_eq!(losses.cause_of(first_remembered - 2), None);
        assert_eq!(losses.cause_of(first_remembered), Some(Cause::Dropped(DropReason::Quota)));
        assert_eq!(losses.cause_of(first_remembered + 1), None);
    }

    #[test]
    fn causes_are_found_in_adjacent_and_overlapping_ranges() {
        let mut losses = Losses::new(InstanceId([1; 16]));
        for (first, count) in [(10, 5), (15, 5), (30, 2), (40, 2), (28, 20), (12, 3)] {
            losses.add(loss(first, count));
        }
        losses.add(Loss { cause: Cause::Damaged, ..loss(60, 1) });
        let known: Vec<u64> =
            (0..100).filter(|number| losses.cause_of(*number).is_some()).collect();
        let expected: Vec<u64> = (10..20).chain(28..48).chain(60..61).collect();
        assert_eq!(known, expected);
        assert_eq!(losses.cause_of(60), Some(Cause::Damaged));
    }

    #[test]
    fn adopted_losses_do_not_affect_the_history_of_own_records() {
        let mut losses = Losses::new(InstanceId([1; 16]));
        for number in 0..=RANGES_MAX as u64 {
            losses.add(Loss { instance: InstanceId([2; 16]), ..loss(number * 2, 1) });
        }
        assert!((0..1000).all(|number| losses.cause_of(number).is_none()));
        assert!(losses.remembers(0));
    }
}
