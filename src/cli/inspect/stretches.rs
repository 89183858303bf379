//! The record numbers of an instance that were found. Its size grows only with gaps.

use std::collections::BTreeMap;
use std::ops::Range;

/// Consecutive numbers, with the times of the first and of the last record in Unix milliseconds.
#[derive(Clone)]
pub(super) struct Stretch {
    pub records: Range<u64>,
    pub first_ms: i64,
    pub last_ms: i64,
}

#[derive(Default)]
pub(super) struct Stretches {
    /// No two of them touch.
    by_start: BTreeMap<u64, Stretch>,
}

impl Stretches {
    /// Adds `stretch`, and returns those of its numbers that were added before.
    pub(super) fn add(&mut self, mut stretch: Stretch) -> Vec<Range<u64>> {
        let Range { start, end } = stretch.records;
        let mut repeated = Vec::new();
        if start >= end {
            return repeated;
        }

        while let Some((&first, known)) = self.by_start.range(..=end).next_back()
            && known.records.end >= start
        {
            let overlap = first.max(start)..known.records.end.min(end);
            if !overlap.is_empty() {
                repeated.push(overlap);
            }
            if known.records.end > end {
                stretch.records.end = known.records.end;
                stretch.last_ms = known.last_ms;
            }
            if first <= start {
                stretch.records.start = first;
                stretch.first_ms = known.first_ms;
                break;
            }
            self.by_start.remove(&first);
        }
        self.by_start.insert(stretch.records.start, stretch);
        repeated
    }

    pub(super) fn len(&self) -> usize {
        self.by_start.len()
    }

    /// Forgets the stretches that lie wholly below `number`.
    pub(super) fn forget_below(&mut self, number: u64) {
        while let Some(first) = self.by_start.first_entry()
            && first.get().records.end <= number
        {
            first.remove();
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Stretch> {
        self.by_start.values()
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        let last = self.by_start.range(..=number).next_back();
        last.is_some_and(|(_, stretch)| number < stretch.records.end)
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.by_start.values().map(|stretch| stretch.records.clone())
    }

    /// Returns the number after the last record.
    pub(super) fn end(&self) -> u64 {
        self.by_start.last_key_value().map_or(0, |(_, stretch)| stretch.records.end)
    }

    /// Returns the first number from `number` on that was found.
    pub(super) fn first_from(&self, number: u64) -> Option<u64> {
        self.ranges().find(|range| range.end > number).map(|range| range.start.max(number))
    }

    /// Returns the time of the last record before the `absent` one.
    pub(super) fn time_before(&self, absent: u64) -> Option<i64> {
        self.by_start.range(..absent).next_back().map(|(_, stretch)| stretch.last_ms)
    }

    /// Returns the time of the first record after the `absent` one.
    pub(super) fn time_after(&self, absent: u64) -> Option<i64> {
        self.by_start.range(absent..).next().map(|(_, stretch)| stretch.first_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::ranges::{self, Ranges};

    proptest::proptest! {
        #[test]
        fn ranges_in_any_order_are_joined_and_their_overlaps_counted(
            added in proptest::collection::vec((0u64..200, 0u64..30), 0..30),
        ) {
            let mut stretches = Stretches::default();
            let mut all = Ranges::default();
            let mut repeated = Vec::new();
            for (first, count) in added {
                let records = first..first + count;
                let last_ms = records.end as i64;
                let stretch = Stretch { records, first_ms: first as i64, last_ms };
                repeated.extend(stretches.add(stretch));
                all.add(first, count);
            }
            let coverage = all.coverage();
            assert_eq!(Vec::from_iter(stretches.ranges()), coverage.covered);
            assert_eq!(ranges::count(&repeated), coverage.repeated);
            for range in coverage.covered {
                assert_eq!(stretches.time_after(range.start), Some(range.start as i64));
                assert_eq!(stretches.time_before(range.end), Some(range.end as i64));
            }
        }
    }
}
