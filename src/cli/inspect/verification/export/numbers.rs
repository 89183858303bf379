//! A set of record numbers that arrive one at a time, in any order.
//!
//! Ranges alone would need an entry for every few records of a shuffled export. Here a group of
//! 64 numbers is a bitmap until it is complete, and then joins the ranges.

use std::collections::BTreeMap;

use crate::inspect::stretches::{Stretch, Stretches};

const GROUP_NUMBERS: u64 = u64::BITS as u64;

/// The numbers of one group that were found, and the extremes of their times.
struct Group {
    bits: u64,
    oldest_ms: i64,
    newest_ms: i64,
}

#[derive(Default)]
pub(super) struct Numbers {
    complete: Stretches,
    /// The incomplete groups by their first number.
    groups: BTreeMap<u64, Group>,
    /// The time of each number in the lowest group, where a gap can be near the export's start.
    first_times: BTreeMap<u64, i64>,
    pub newest_ms: i64,
    pub duplicates: u64,
}

impl Numbers {
    pub(super) fn add(&mut self, number: u64, time_ms: i64) {
        self.newest_ms = self.newest_ms.max(time_ms);
        if self.complete.contains(number) {
            self.duplicates += 1;
            return;
        }

        let first = number - number % GROUP_NUMBERS;
        self.keep_time(number, first, time_ms);

        let empty = Group { bits: 0, oldest_ms: time_ms, newest_ms: time_ms };
        let group = self.groups.entry(first).or_insert(empty);
        let bit = 1 << (number - first);
        self.duplicates += u64::from(group.bits & bit != 0);
        group.bits |= bit;
        group.oldest_ms = group.oldest_ms.min(time_ms);
        group.newest_ms = group.newest_ms.max(time_ms);

        if group.bits == u64::MAX {
            group.add_to(&mut self.complete, first, &self.first_times);
            self.groups.remove(&first);
        }
    }

    /// Keeps the time of `number` if its group, which begins at `first`, is the lowest.
    fn keep_time(&mut self, number: u64, first: u64, time_ms: i64) {
        let lowest = self.first_times.first_key_value().map_or(number, |(lowest, _)| *lowest);
        if lowest >= first + GROUP_NUMBERS {
            self.first_times.clear();
        }
        if lowest >= first {
            self.first_times.insert(number, time_ms);
        }
    }

    pub(super) fn into_stretches(mut self) -> Stretches {
        for (first, group) in &self.groups {
            group.add_to(&mut self.complete, *first, &self.first_times);
        }
        self.complete
    }
}

impl Group {
    fn add_to(&self, stretches: &mut Stretches, first: u64, times: &BTreeMap<u64, i64>) {
        let mut bits = self.bits;
        while bits != 0 {
            let start = bits.trailing_zeros();
            let end = start + (bits >> start).trailing_ones();
            bits &= u64::MAX.unbounded_shl(end);

            // Of the two extremes, only the oldest is sure to precede a gap within the group.
            let bound_ms = if bits == 0 { self.newest_ms } else { self.oldest_ms };
            let records = first + u64::from(start)..first + u64::from(end);
            let last_ms = times.get(&(records.end - 1)).copied().unwrap_or(bound_ms);
            stretches.add(Stretch { records, first_ms: self.oldest_ms, last_ms });
        }
    }
}
