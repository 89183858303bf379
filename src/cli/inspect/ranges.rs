//! Sets of record numbers, stored as ranges, with their gaps and overlaps.

use std::ops::Range;

/// A collection of record number ranges, in the order in which they were added. They may overlap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ranges(Vec<Range<u64>>);

/// The union of a set of ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// The numbers in the union, as disjoint ranges in ascending order.
    pub covered: Vec<Range<u64>>,
    /// How many distinct numbers the union contains.
    pub unique: u64,
    /// The number of duplicates: occurrences of a number after its first.
    pub repeated: u64,
}

impl Ranges {
    pub(crate) fn of(ranges: impl Iterator<Item = Range<u64>>) -> Self {
        Self(ranges.collect())
    }

    /// Adds `count` numbers starting at `first`, saturating at `u64::MAX`.
    pub(crate) fn add(&mut self, first: u64, count: u64) {
        let range = first..first.saturating_add(count);
        // Batches nearly always arrive in order, so merging here avoids millions of ranges.
        match self.0.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            Some(_) | None => self.0.push(range),
        }
    }

    /// Returns the union of all ranges added.
    pub(crate) fn coverage(&self) -> Coverage {
        let mut sorted: Vec<_> = self.0.iter().filter(|range| !range.is_empty()).cloned().collect();
        sorted.sort_by_key(|range| (range.start, range.end));

        let mut coverage = Coverage::default();
        for range in sorted {
            let end_before = coverage.covered.last().map_or(0, |last: &Range<u64>| last.end);
            let fresh_from = range.start.max(end_before);
            let fresh = range.end.saturating_sub(fresh_from);
            coverage.unique += fresh;
            coverage.repeated += range.end - range.start - fresh;

            match coverage.covered.last_mut() {
                Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
                Some(_) | None => coverage.covered.push(range),
            }
        }
        coverage
    }
}

/// Returns how many numbers `ranges` have, counting each occurrence.
pub(crate) fn count(ranges: &[Range<u64>]) -> u64 {
    count_within(ranges, &(0..u64::MAX))
}

/// Like [`count`], for the numbers within `limits`.
pub(crate) fn count_within(ranges: &[Range<u64>], limits: &Range<u64>) -> u64 {
    let length =
        |it: &Range<u64>| it.end.min(limits.end).saturating_sub(it.start.max(limits.start));
    ranges.iter().map(length).fold(0, u64::saturating_add)
}

/// Returns the numbers of `ranges` that `removed` lacks. Each list is disjoint and ascending.
pub(crate) fn without(
    ranges: &[Range<u64>],
    removed: impl IntoIterator<Item = Range<u64>>,
) -> Vec<Range<u64>> {
    let mut rest = Vec::new();
    let mut removed = removed.into_iter().peekable();
    for range in ranges {
        let mut start = range.start;
        while let Some(next) = removed.peek().filter(|next| next.start < range.end) {
            rest.push(start..next.start);
            start = start.max(next.end);
            if next.end > range.end {
                break;
            }
            removed.next();
        }
        rest.push(start..range.end);
    }

    rest.retain(|range| !range.is_empty());
    rest
}

/// Like [`without`], but in place. Returns how many numbers it has removed.
pub(crate) fn take(ranges: &mut Vec<Range<u64>>, removed: &[Range<u64>]) -> u64 {
    let before = count(ranges);
    *ranges = without(ranges, removed.iter().cloned());
    before - count(ranges)
}

/// Removes up to `count` of the lowest numbers below `end` from the ascending `ranges`. Returns how
/// many it has removed.
pub(crate) fn take_oldest(ranges: &mut Vec<Range<u64>>, count: u64, end: u64) -> u64 {
    let mut taken = 0;
    for range in ranges.iter_mut() {
        let part = range.end.min(end).saturating_sub(range.start).min(count - taken);
        range.start += part;
        taken += part;
    }
    ranges.retain(|range| !range.is_empty());
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlaps_and_gaps_agree_with_counting_one_by_one() {
        use proptest::prelude::*;
        proptest!(|(ranges in proptest::collection::vec((0u64..200, 0u64..20), 0..30))| {
            let mut counts = [0u64; 256];
            let mut set = Ranges::default();
            for (first, count) in &ranges {
                set.add(*first, *count);
                for number in *first..first + count {
                    counts[number as usize] += 1;
                }
            }
            let coverage = set.coverage();
            let present = counts.iter().filter(|count| **count > 0).count();
            prop_assert_eq!(coverage.unique, present as u64);
            prop_assert_eq!(coverage.unique + coverage.repeated, counts.iter().sum::<u64>());
            let asked = [3..40, 41..42, 90..250];
            let rest = without(&asked, coverage.covered).into_iter().flatten();
            prop_assert!(rest.eq(asked.into_iter().flatten().filter(|n| counts[*n as usize] == 0)));
        });
    }

    #[test]
    fn ranges_saturate_at_u64_max() {
        let mut set = Ranges::default();
        set.add(u64::MAX - 1, 10);
        set.add(0, 1);
        assert_eq!(set.coverage().unique, 2);
    }
}
