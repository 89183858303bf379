//! Remembers why the client's own records were lost, for a relay or a command that must tell its
//! caller the outcome of particular records.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::primitives::loss::{Cause, Loss};

/// The maximum number of ranges for which the cause is remembered. That many take about 1 MiB.
///
/// The limit is high because a relay may ask for the outcome of a batch long after many others were
/// rejected. If the outcome is forgotten by then, the relay's client must send the batch again,
/// although it may have been delivered.
const RANGES_MAX: usize = 1 << 14;

#[derive(Debug, Default)]
pub(crate) struct Causes {
    /// Maps the start of a range of record numbers to its end and cause. The ranges do not overlap.
    ranges: BTreeMap<u64, (u64, Cause)>,
    /// The record number below which the history is incomplete, because the oldest ranges were
    /// discarded.
    forgotten_end: u64,
    /// The end of each batch that was [tied](Causes::tie), by its first record.
    tied: BTreeMap<u64, u64>,
}

impl Causes {
    /// Notes that the parts of a relayed batch get separate outcomes. The loss of any of its
    /// `records` then counts for the first one, which stands for the batch.
    pub(crate) fn tie(&mut self, records: Range<u64>) {
        self.tied.insert(records.start, records.end);
        if self.tied.len() > RANGES_MAX
            && let Some((_, oldest_end)) = self.tied.pop_first()
        {
            self.forgotten_end = self.forgotten_end.max(oldest_end);
        }
    }

    pub(super) fn add(&mut self, loss: &Loss) {
        // The ranges that start within the new one become part of it.
        let Range { start: first, mut end } = loss.records;
        while let Some((&within, &(its_end, _))) = self.ranges.range(first..end).next() {
            self.ranges.remove(&within);
            end = end.max(its_end);
        }

        // The preceding range is extended if it has the same cause, or may already cover it.
        match self.ranges.range_mut(..first).next_back() {
            Some((_, (before, cause))) if *cause == loss.cause && *before >= first => {
                *before = end.max(*before);
            }
            Some((_, (before, _))) if *before >= end => {}
            Some(_) | None => {
                self.ranges.insert(first, (end, loss.cause));
            }
        }

        if self.ranges.len() > RANGES_MAX
            && let Some((_, (oldest_end, _))) = self.ranges.pop_first()
        {
            self.forgotten_end = self.forgotten_end.max(oldest_end);
        }
    }

    /// Returns why record `number` was lost, if that is remembered.
    pub(crate) fn cause_of(&self, number: u64) -> Option<Cause> {
        let last = self.tied.get(&number).map_or(number, |end| end - 1);
        let (_, (end, cause)) = self.ranges.range(..=last).next_back()?;
        (number < *end).then_some(*cause)
    }

    /// Returns whether the history still covers record `number`. If it does not, `None` from
    /// [`Causes::cause_of`] does not prove that the record was not lost.
    pub(crate) fn remembers(&self, number: u64) -> bool {
        number >= self.forgotten_end
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::ids::InstanceId;
    use crate::primitives::loss::DropReason;

    fn loss(first_record: u64, count: u64) -> Loss {
        let cause = Cause::Dropped(DropReason::Quota);
        Loss { instance: InstanceId([1; 16]), records: first_record..first_record + count, cause }
    }

    #[test]
    fn the_history_is_bounded_and_knows_which_records_it_covers() {
        let mut causes = Causes::default();
        let count = RANGES_MAX as u64 + 1_000;
        for number in 0..count {
            causes.add(&loss(number * 2, 1));
        }
        let first_remembered = 2 * (count - RANGES_MAX as u64);
        assert!(!causes.remembers(first_remembered - 2) && causes.remembers(first_remembered));
        assert_eq!(causes.cause_of(first_remembered - 2), None);
        assert_eq!(causes.cause_of(first_remembered), Some(Cause::Dropped(DropReason::Quota)));
        assert_eq!(causes.cause_of(first_remembered + 1), None);
    }

    #[test]
    fn a_tied_batch_is_lost_with_any_of_its_records() {
        for (lost, is_lost) in [(9, false), (10, true), (19, true), (20, false)] {
            let mut causes = Causes::default();
            causes.tie(10..20);
            causes.add(&loss(lost, 1));
            assert_eq!(causes.cause_of(10).is_some(), is_lost, "{lost}");
        }
    }

    #[test]
    fn causes_are_found_in_adjacent_and_overlapping_ranges() {
        let mut causes = Causes::default();
        for (first, count) in [(10, 5), (15, 5), (30, 2), (40, 2), (28, 20), (12, 3)] {
            causes.add(&loss(first, count));
        }
        causes.add(&Loss { cause: Cause::Damaged, ..loss(60, 1) });
        let known = Vec::from_iter((0..100).filter(|number| causes.cause_of(*number).is_some()));
        let expected = Vec::from_iter((10..20).chain(28..48).chain(60..61));
        assert_eq!(known, expected);
        assert_eq!(causes.cause_of(60), Some(Cause::Damaged));
    }
}
