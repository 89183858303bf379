//! The loss journal: the lost records and refused calls that no acknowledged report covers yet.
//!
//! An entry has a cumulative total, which is copied from the spool's or the arena's own counts, and
//! the ranges of the lost records. Totals only rise and ranges are sets, so adding a loss or a
//! whole journal twice changes nothing. A full journal gives up detail, but never a count.

use std::collections::BTreeMap;

use crate::primitives::ids::InstanceId;
use crate::primitives::loss::{Cause, Loss};
use crate::primitives::lost_total::LostTotal;
use crate::primitives::range_set::RangeSet;
use crate::primitives::sort;
use crate::ring::Refusal;

/// The maximum number of ranges, which take 512 KiB in the file. Beyond it, the oldest ranges of an
/// entry are merged: only their count and their upper bound remain.
pub(super) const RANGES_MAX: usize = 1 << 15;
/// The maximum number of entries, which take 704 KiB in the file. It is high because a crash loop
/// adds one per process. Beyond it, entries of different instances are added up.
pub(super) const ENTRIES_MAX: usize = 1 << 14;
/// How many ranges or entries a full journal frees at once, so that it need not for every loss.
const FREED_AT_ONCE: usize = 256;

/// What an entry counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Lost(Cause),
    Refused(Refusal),
}

pub(super) type Key = (InstanceId, Subject);

/// The part of an entry that is saved and reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LossCount {
    pub(super) total: u64,
    /// All lost records have numbers below this one.
    pub(super) end: u64,
    /// The lost records that no acknowledged report lists.
    pub(super) ranges: RangeSet,
    /// Whether this is the sum of several instances, under an ID of its own.
    pub(super) is_sum: bool,
}

#[derive(Clone, Debug, Default)]
struct Entry {
    loss_count: LossCount,
    /// The highest total that an acknowledged report has stated.
    reported_total: u64,
    /// How many records the acknowledged reports have listed.
    listed: u64,
    /// The highest total that this process has read from the instance's spool.
    spool_total: u64,
}

impl Entry {
    fn is_unreported(&self) -> bool {
        self.loss_count.total > self.reported_total || !self.loss_count.ranges.is_empty()
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Journal {
    entries: BTreeMap<Key, Entry>,
    range_count: usize,
    unreported_count: usize,
    /// The number of changes so far, by which its owner knows when to save it.
    version: u64,
}

impl Journal {
    /// Adds a range of lost records. [`Journal::set_total`] must follow.
    pub(crate) fn add(&mut self, loss: &Loss) {
        self.update((loss.instance, Subject::Lost(loss.cause)), |entry| {
            entry.loss_count.ranges.insert(loss.records.clone());
            entry.loss_count.end = entry.loss_count.end.max(loss.records.end);
        });
    }

    /// Adds the losses that were `found` in the files of an orphan, whose spool counts `totals`.
    /// Returns those that are new: a spool lists its losses again whenever it is reopened, even if
    /// they are reported.
    pub(crate) fn add_recovered(&mut self, found: Vec<Loss>, totals: &[LostTotal]) -> Vec<Loss> {
        let mut new = Vec::new();
        for lost in totals {
            let of_cause = found.iter().filter(|loss| loss.cause == lost.cause);
            // Records that were lost with the memory of a dead process are in no count.
            let mut ranges = RangeSet::default();
            for loss in of_cause.clone() {
                ranges.insert(loss.records.clone());
            }
            let total = lost.total.max(ranges.record_count());

            let known = self.entries.get(&(lost.instance, Subject::Lost(lost.cause)));
            // A spool counts fewer than were reported only if it has lost counts with its memory.
            let is_reported = known.is_some_and(|entry| entry.reported_total == total);
            let has_grown = total > known.map_or(0, |entry| entry.spool_total);
            if is_reported || !has_grown {
                continue;
            }

            for loss in of_cause {
                self.add(loss);
                new.push(loss.clone());
            }
            self.set_total(&LostTotal { total, ..*lost });
        }
        new
    }

    /// Raises a total to the count that the instance's spool has.
    pub(crate) fn set_total(&mut self, lost: &LostTotal) {
        self.update((lost.instance, Subject::Lost(lost.cause)), |entry| {
            entry.spool_total = entry.spool_total.max(lost.total);
            entry.loss_count.total = entry.loss_count.total.max(lost.total);
            entry.loss_count.end = entry.loss_count.end.max(lost.end);
        });
    }

    /// Raises the number of log calls that `instance` has refused for `reason`.
    pub(crate) fn set_refused(&mut self, instance: InstanceId, reason: Refusal, total: u64) {
        self.add_loss_count(
            (instance, Subject::Refused(reason)),
            &LossCount { total, ..LossCount::default() },
        );
    }

    /// Adds everything that `other` has not reported, and the totals that it has.
    pub(crate) fn absorb(&mut self, other: &Journal) {
        for (key, loss_count) in other.unreported_loss_counts() {
            self.add_loss_count(*key, loss_count);
        }
        for (instance, cause, total) in other.reported_totals() {
            self.set_reported(instance, cause, total);
        }
    }

    /// Notes that an acknowledged report has stated `total`.
    pub(super) fn set_reported(&mut self, instance: InstanceId, cause: Cause, total: u64) {
        self.update((instance, Subject::Lost(cause)), |entry| {
            entry.reported_total = entry.reported_total.max(total);
        });
    }

    /// Returns the totals of lost records that acknowledged reports have stated.
    pub(super) fn reported_totals(&self) -> impl Iterator<Item = (InstanceId, Cause, u64)> {
        self.entries.iter().filter_map(|((instance, subject), entry)| match subject {
            Subject::Lost(cause) if entry.reported_total > 0 => {
                Some((*instance, *cause, entry.reported_total))
            }
            Subject::Lost(_) | Subject::Refused(_) => None,
        })
    }

    pub(super) fn add_loss_count(&mut self, key: Key, loss_count: &LossCount) {
        let total = loss_count.total.max(loss_count.ranges.record_count());
        if self.entries.get(&key).is_some_and(|entry| entry.reported_total >= total) {
            return;
        }

        self.update(key, |entry| {
            entry.loss_count.total = entry.loss_count.total.max(total);
            entry.loss_count.end = entry.loss_count.end.max(loss_count.end);
            entry.loss_count.is_sum |= loss_count.is_sum;
            for range in loss_count.ranges.iter() {
                entry.loss_count.ranges.insert(range);
            }
        });
    }

    pub(crate) fn has_unreported(&self) -> bool {
        self.unreported_count > 0
    }

    pub(crate) fn has_unreported_of(&self, instance: InstanceId) -> bool {
        let first = (instance, Subject::Lost(Cause::from_number(0)));
        let mut entries = self.entries.range(first..).take_while(|(key, _)| key.0 == instance);
        entries.any(|(_, entry)| entry.is_unreported())
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn unreported_loss_counts(&self) -> impl Iterator<Item = (&Key, &LossCount)> {
        let unreported = self.entries.iter().filter(|(_, entry)| entry.is_unreported());
        unreported.map(|(key, entry)| (key, &entry.loss_count))
    }

    /// Returns what the next reports must say. `end` is 0 where they complete the list of records.
    pub(super) fn next_reports(&self) -> Vec<(Key, LossCount)> {
        let mut reports = Vec::new();
        for (key, entry) in self.entries.iter().filter(|(_, entry)| entry.is_unreported()) {
            let mut loss_count = entry.loss_count.clone();
            let unlisted = loss_count.ranges.record_count();
            loss_count.total = loss_count.total.max(unlisted);
            if entry.listed.saturating_add(unlisted) >= loss_count.total {
                loss_count.end = 0;
            }
            reports.push((*key, loss_count));
        }
        reports
    }

    /// Removes what the destination has acknowledged.
    pub(super) fn acknowledge(&mut self, reports: &[(Key, LossCount)]) {
        for (key, loss_count) in reports {
            self.update(*key, |entry| {
                entry.reported_total = entry.reported_total.max(loss_count.total);
                for range in loss_count.ranges.iter() {
                    entry.listed += entry.loss_count.ranges.remove(&range);
                }
            });
        }
    }

    /// Changes an entry, and then enforces the journal's limits.
    fn update(&mut self, key: Key, change: impl FnOnce(&mut Entry)) {
        if self.entries.len() >= ENTRIES_MAX && !self.entries.contains_key(&key) {
            self.free_entries();
        }
        self.change(key, change);
        while self.range_count > RANGES_MAX {
            self.merge_ranges();
        }
    }

    fn change(&mut self, key: Key, change: impl FnOnce(&mut Entry)) {
        let entry = self.entries.entry(key).or_default();
        self.range_count -= entry.loss_count.ranges.range_count();
        self.unreported_count -= usize::from(entry.is_unreported());
        change(entry);
        self.range_count += entry.loss_count.ranges.range_count();
        self.unreported_count += usize::from(entry.is_unreported());
        self.version += 1;
    }

    /// Merges the oldest ranges of the entry that has the most. Its total and end cover them.
    fn merge_ranges(&mut self) {
        let largest = self.entries.iter().max_by_key(|(_, it)| it.loss_count.ranges.range_count());
        let Some((&key, _)) = largest else { return };
        self.change(key, |entry| {
            entry.loss_count.total =
                entry.loss_count.total.max(entry.loss_count.ranges.record_count());
            entry.loss_count.ranges.remove_first(FREED_AT_ONCE);
        });
    }

    /// Removes the reported entries. If those are few, adds up the smallest of the others. Entries
    /// whose total may still grow in this process go last, since they would be counted twice.
    fn free_entries(&mut self) {
        self.entries.retain(|_, entry| entry.is_unreported());

        let excess = (self.entries.len() + FREED_AT_ONCE).saturating_sub(ENTRIES_MAX);
        let single = self.entries.iter().filter(|(_, entry)| !entry.loss_count.is_sum);
        let mut smallest = Vec::new();
        for (key, entry) in single {
            let may_grow = entry.spool_total > 0;
            smallest.push((may_grow, entry.loss_count.total, *key));
        }
        sort::ascending(&mut smallest);

        for (_, _, key) in smallest.into_iter().take(excess) {
            self.add_to_sum(key);
        }
    }

    /// Moves the unreported count of an entry to the sum of its subject. The sum's records are
    /// numbered from 0, under the inverted ID of the first instance that went into it.
    fn add_to_sum(&mut self, key: Key) {
        let Some(removed) = self.entries.remove(&key) else { return };
        self.range_count -= removed.loss_count.ranges.range_count();
        self.unreported_count -= 1;

        let (instance, subject) = key;
        let sum =
            self.entries.iter().find(|(key, entry)| key.1 == subject && entry.loss_count.is_sum);
        let sum = sum.map_or(InstanceId(instance.0.map(|byte| !byte)), |(key, _)| key.0);

        let total = removed.loss_count.total.max(removed.loss_count.ranges.record_count());
        self.change((sum, subject), |entry| {
            let loss_count = &mut entry.loss_count;
            loss_count.is_sum = true;
            loss_count.total =
                loss_count.total.saturating_add(total.saturating_sub(removed.reported_total));
            loss_count.end = loss_count.total;
        });
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::primitives::loss::DropReason;

    const QUOTA: Cause = Cause::Dropped(DropReason::Quota);
    const INSTANCE: InstanceId = InstanceId([1; 16]);

    fn loss(records: Range<u64>) -> Loss {
        Loss { instance: INSTANCE, records, cause: QUOTA }
    }

    fn total(total: u64, end: u64) -> LostTotal {
        LostTotal { instance: INSTANCE, cause: QUOTA, total, end }
    }

    /// Returns the total, the end and the ranges of the only report.
    fn report(journal: &Journal) -> (u64, u64, Vec<(u64, u64)>) {
        let [(_, loss_count)] = &journal.next_reports()[..] else { panic!("{journal:?}") };
        (
            loss_count.total,
            loss_count.end,
            loss_count.ranges.iter().map(|it| (it.start, it.end)).collect(),
        )
    }

    #[test]
    fn only_what_was_acknowledged_leaves_the_journal() {
        let mut journal = Journal::default();
        journal.add(&loss(0..10));
        journal.set_total(&total(10, 0));
        let written = journal.next_reports();
        journal.add(&loss(10..15));
        journal.set_total(&total(15, 0));
        assert_eq!(report(&journal), (15, 0, vec![(0, 15)]));
        journal.acknowledge(&written);
        assert_eq!(report(&journal), (15, 0, vec![(10, 15)]));
        journal.acknowledge(&journal.next_reports());
        assert!(!journal.has_unreported() && !journal.has_unreported_of(INSTANCE));
    }

    #[test]
    fn a_full_journal_merges_ranges_and_keeps_the_total() {
        let mut journal = Journal::default();
        let count = 2 * RANGES_MAX as u64;
        for number in 0..count {
            journal.add(&loss(2 * number..2 * number + 1));
        }
        journal.set_total(&total(count, 0));
        let (total, end, ranges) = report(&journal);
        assert_eq!((total, end), (count, 2 * count - 1));
        assert!((RANGES_MAX - FREED_AT_ONCE..=RANGES_MAX).contains(&ranges.len()));
        assert_eq!(ranges.last(), Some(&(2 * count - 2, 2 * count - 1)));
    }

    #[test]
    fn too_many_instances_are_added_up() {
        let mut journal = Journal::default();
        let count = ENTRIES_MAX as u128 + 300;
        for id in 0..count {
            let instance = InstanceId((id << 64 | 1 << 127).to_be_bytes());
            journal.add(&Loss { instance, ..loss(0..3) });
            journal.set_total(&LostTotal { instance, ..total(3, 0) });
        }
        let reports = journal.next_reports();
        assert!(reports.len() <= ENTRIES_MAX);
        assert_eq!(
            reports.iter().map(|(_, loss_count)| loss_count.total).sum::<u64>(),
            3 * count as u64
        );
    }

    #[test]
    fn the_total_of_a_spool_covers_ranges_that_it_has_forgotten() {
        let mut journal = Journal::default();
        assert_eq!(journal.add_recovered(vec![loss(50..60)], &[total(40, 70)]), [loss(50..60)]);
        assert_eq!(report(&journal), (40, 70, vec![(50, 60)]));

        let mut saved = Journal::default();
        saved.add(&loss(0..30));
        journal.absorb(&saved);
        journal.absorb(&saved);
        assert_eq!(report(&journal), (40, 0, vec![(0, 30), (50, 60)]));
    }

    #[test]
    fn a_reopened_spool_is_not_reported_again() {
        let mut journal = Journal::default();
        journal.add_recovered(vec![loss(0..10)], &[total(10, 20)]);
        let saved = journal.clone();
        journal.acknowledge(&journal.next_reports());
        journal.absorb(&saved);
        assert_eq!(journal.add_recovered(vec![loss(0..10)], &[total(10, 20)]), []);
        assert!(!journal.has_unreported());
    }
}
