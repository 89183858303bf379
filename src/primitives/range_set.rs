//! A set of record numbers, stored as disjoint ranges.

use std::collections::BTreeMap;
use std::ops::Range;

/// Maps the start of each range to its end. No two ranges touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeSet(BTreeMap<u64, u64>);

impl RangeSet {
    /// Adds the numbers in `range`.
    pub fn insert(&mut self, mut range: Range<u64>) {
        if range.is_empty() {
            return;
        }

        while let Some((&start, &end)) = self.0.range(..=range.end).next_back()
            && end >= range.start
        {
            self.0.remove(&start);
            range = range.start.min(start)..range.end.max(end);
        }
        self.0.insert(range.start, range.end);
    }

    /// Returns how many numbers were removed.
    pub(crate) fn remove(&mut self, range: &Range<u64>) -> u64 {
        let mut removed = 0;
        while let Some((&start, stored_end)) = self.0.range_mut(..range.end).next_back()
            && *stored_end > range.start
        {
            let end = *stored_end;
            removed += end.min(range.end) - start.max(range.start);

            if start < range.start {
                *stored_end = range.start;
            } else {
                self.0.remove(&start);
            }
            if end > range.end {
                self.0.insert(range.end, end);
            }
            if start <= range.start {
                break;
            }
        }
        removed
    }

    pub(crate) fn insert_all(&mut self, ranges: &[Range<u64>]) {
        for adjacent in ranges.chunk_by(|range, next| range.end == next.start) {
            self.insert(adjacent[0].start..adjacent[adjacent.len() - 1].end);
        }
    }

    pub(crate) fn remove_all(&mut self, ranges: &[Range<u64>]) {
        for range in ranges {
            self.remove(range);
        }
    }

    /// Returns the parts of `ranges` that are not in the set.
    pub fn outside(&self, ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
        if self.is_empty() {
            return ranges;
        }

        let mut free = Vec::with_capacity(ranges.len());
        for mut rest in ranges {
            let before = self.0.range(..rest.start).next_back();
            for (start, end) in before.into_iter().chain(self.0.range(rest.clone())) {
                if rest.start < *start {
                    free.push(rest.start..*start);
                }
                rest.start = rest.start.max(*end);
            }
            if !rest.is_empty() {
                free.push(rest);
            }
        }
        free
    }

    #[cfg(feature = "receiver")]
    pub(crate) fn contains(&self, number: u64) -> bool {
        self.0.range(..=number).next_back().is_some_and(|(_, end)| number < *end)
    }

    /// Adds the numbers between the lowest ranges, until at most `count_max` ranges remain, or one.
    pub(crate) fn join_first(&mut self, count_max: usize) {
        let Some(last) = self.iter().nth(self.range_count().saturating_sub(count_max)) else {
            return;
        };

        let start = self.iter().next().map_or(last.start, |first| first.start);
        self.insert(start..last.end);
    }

    /// Removes the lowest `count` ranges.
    pub(crate) fn remove_first(&mut self, count: usize) {
        for _ in 0..count {
            self.0.pop_first();
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().map(|(start, end)| *start..*end)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of separate ranges.
    pub fn range_count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn record_count(&self) -> u64 {
        self.iter().map(|range| range.end - range.start).sum()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn it_behaves_like_a_set_of_numbers() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut set = RangeSet::default();
        let mut model = BTreeSet::new();
        for _ in 0..2_000 {
            let start = rng.u64(..100);
            let range = start..start + rng.u64(1..9);
            if rng.bool() {
                let next = range.end + rng.u64(..2);
                let ranges = [range, next..next + rng.u64(..3)];
                set.insert_all(&ranges);
                model.extend(ranges.into_iter().flatten());
            } else {
                let removed = range.clone().filter(|number| model.remove(number)).count();
                assert_eq!(set.remove(&range), removed as u64);
            }
            assert!(set.iter().flatten().eq(model.iter().copied()));
            assert!(set.iter().zip(set.iter().skip(1)).all(|(one, next)| one.end < next.start));
            let missing = (start..2 * start).filter(|number| !model.contains(number));
            let outside = set.outside(vec![start..start + start / 2, start + start / 2..2 * start]);
            assert!(outside.into_iter().flatten().eq(missing));
        }
    }
}
