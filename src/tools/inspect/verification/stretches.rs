//! The record numbers of an instance that were found. Its size grows only with gaps and duplicates.

use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Clone, Copy)]
struct Stretch {
    end: u64,
    /// The time of its last record, in Unix milliseconds.
    last_ms: i64,
}

#[derive(Default)]
pub(super) struct Stretches {
    /// Consecutive numbers, by the first one. No two stretches touch.
    by_start: BTreeMap<u64, Stretch>,
    /// The numbers that were added again, once for each time.
    repeated: Vec<Range<u64>>,
}

impl Stretches {
    pub(super) fn add(&mut self, records: Range<u64>, last_ms: i64) {
        if records.is_empty() {
            return;
        }
        let mut start = records.start;
        let mut joined = Stretch { end: records.end, last_ms };
        while let Some((&first, &known)) = self.by_start.range(..=records.end).next_back()
            && known.end >= records.start
        {
            self.add_repeated(first.max(records.start)..known.end.min(records.end));
            if known.end > joined.end {
                joined = known;
            }
            if first <= start {
                start = first;
                break;
            }
            self.by_start.remove(&first);
        }
        self.by_start.insert(start, joined);
    }

    fn add_repeated(&mut self, records: Range<u64>) {
        match self.repeated.last_mut() {
            _ if records.is_empty() => {}
            Some(last) if last.end == records.start => last.end = records.end,
            Some(_) | None => self.repeated.push(records),
        }
    }

    /// Forgets the stretches that lie wholly below `number`.
    pub(super) fn forget_below(&mut self, number: u64) {
        while let Some(first) = self.by_start.first_entry().filter(|it| it.get().end <= number) {
            first.remove();
        }
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.by_start.iter().map(|(start, stretch)| *start..stretch.end)
    }

    pub(super) fn repeated(&self) -> &[Range<u64>] {
        &self.repeated
    }

    /// Returns the number after the last record.
    pub(super) fn end(&self) -> u64 {
        self.by_start.last_key_value().map_or(0, |(_, stretch)| stretch.end)
    }

    /// Returns the first number from `number` on that was found.
    pub(super) fn first_from(&self, number: u64) -> Option<u64> {
        self.ranges().find(|range| range.end > number).map(|range| range.start.max(number))
    }

    /// Returns the time of the last record before the `absent` one.
    pub(super) fn time_before(&self, absent: u64) -> Option<i64> {
        self.by_start.range(..absent).next_back().map(|(_, stretch)| stretch.last_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::inspect::ranges::{self, Ranges};

    proptest::proptest! {
        #[test]
        fn ranges_in_any_order_are_joined_and_their_overlaps_counted(
            added in proptest::collection::vec((0u64..200, 0u64..30), 0..30),
        ) {
            let mut stretches = Stretches::default();
            let mut all = Ranges::default();
            for (first, count) in added {
                stretches.add(first..first + count, (first + count) as i64);
                all.add(first, count);
            }
            let coverage = all.coverage();
            assert_eq!(Vec::from_iter(stretches.ranges()), coverage.covered);
            assert_eq!(ranges::count(stretches.repeated()), coverage.repeated);
            for range in coverage.covered {
                assert_eq!(stretches.time_before(range.end), Some(range.end as i64));
            }
        }
    }
}
