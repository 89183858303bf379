//! Duplicate detection for readers that stream records.
//!
//! A batch whose acknowledgement was lost is stored twice, often by different receivers. Records
//! from logdrive are tracked as ranges of record numbers, and foreign batches by producer ID and
//! sequence. Two generations bound the memory: when the newer one exceeds `REMEMBERED_MAX` entries,
//! the older one is discarded.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use crate::batch::Header;
use crate::primitives::ids::InstanceId;

/// The maximum number of ranges and foreign batches in one generation.
const REMEMBERED_MAX: usize = 1 << 16;

/// Identifies a run of records from an idempotent producer other than logdrive.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct ForeignBatchId {
    producer_id: i64,
    epoch: i16,
    base_sequence: i32,
    record_count: i32,
    /// Distinguishes batches whose sequences have wrapped within one epoch.
    crc: u32,
    /// The index of the run's first record in the batch.
    index: u32,
    /// Sequences are per partition.
    partition: usize,
}

impl ForeignBatchId {
    /// Identifies the run that starts at `index`. Returns `None` if the producer is not idempotent.
    pub(crate) fn of(header: &Header, index: u32, partition: usize) -> Option<Self> {
        (header.producer_id >= 0).then_some(Self {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            record_count: header.record_count,
            crc: header.crc,
            index,
            partition,
        })
    }
}

/// A bounded set of the records that were read recently.
#[derive(Default)]
pub(crate) struct SeenRecords {
    newer: Generation,
    older: Generation,
}

#[derive(Default)]
struct Generation {
    /// Disjoint record number ranges per instance, as a map from start to end.
    ours: HashMap<InstanceId, BTreeMap<u64, u64>>,
    foreign: HashSet<ForeignBatchId>,
    count: usize,
}

impl SeenRecords {
    /// Marks `records` as seen, and returns the subranges that are new.
    pub(crate) fn fresh(&mut self, instance: InstanceId, records: Range<u64>) -> Vec<Range<u64>> {
        if records.is_empty() {
            return Vec::new();
        }
        let newer = self.newer.ours.entry(instance).or_default();
        let mut fresh = uncovered(newer, records.clone());
        if let Some(older) = self.older.ours.get(&instance) {
            fresh = fresh.into_iter().flat_map(|range| uncovered(older, range)).collect();
        }
        let before = newer.len();
        cover(newer, records);
        self.newer.count = (self.newer.count + newer.len()).saturating_sub(before);
        self.forget();
        fresh
    }

    /// Marks `batch` as seen, and returns whether it is new.
    pub(crate) fn is_fresh(&mut self, batch: ForeignBatchId) -> bool {
        let is_fresh = !self.older.foreign.contains(&batch) && self.newer.foreign.insert(batch);
        self.newer.count += usize::from(is_fresh);
        self.forget();
        is_fresh
    }

    fn forget(&mut self) {
        if self.newer.count > REMEMBERED_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
    }
}

fn uncovered(covered: &BTreeMap<u64, u64>, range: Range<u64>) -> Vec<Range<u64>> {
    let (mut free, mut at) = (Vec::new(), range.start);
    let before = covered.range(..=range.start).next_back();
    for (start, end) in before.into_iter().chain(covered.range(range.start + 1..range.end)) {
        if *start > at {
            free.push(at..*start);
        }
        at = at.max(*end);
    }
    if at < range.end {
        free.push(at..range.end);
    }
    free
}

/// Inserts a range, merging it with overlapping and adjacent ones.
fn cover(covered: &mut BTreeMap<u64, u64>, mut range: Range<u64>) {
    while let Some((&start, &end)) = covered.range(..=range.end).next_back()
        && end >= range.start
    {
        covered.remove(&start);
        range = range.start.min(start)..range.end.max(end);
    }
    covered.insert(range.start, range.end);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_not_met_before_is_fresh() {
        let mut repeats = SeenRecords::default();
        let mut fresh = |id, records: Range<u64>| -> Vec<(u64, u64)> {
            let fresh = repeats.fresh(InstanceId([id; 16]), records);
            fresh.into_iter().map(|range| (range.start, range.end)).collect()
        };
        assert_eq!(fresh(1, 10..20), [(10, 20)]);
        assert_eq!(fresh(1, 30..40), [(30, 40)]);
        assert_eq!(fresh(2, 10..20), [(10, 20)]);
        assert_eq!(fresh(1, 5..45), [(5, 10), (20, 30), (40, 45)]);
        assert_eq!(fresh(1, 5..45), []);
        assert_eq!(fresh(1, 45..45), []);
        assert_eq!(fresh(1, u64::MAX - 1..u64::MAX), [(u64::MAX - 1, u64::MAX)]);
        assert_eq!(repeats.newer.ours[&InstanceId([1; 16])].len(), 2, "what touches is joined");
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut repeats = SeenRecords::default();
        let instance = InstanceId([1; 16]);
        let single = |number: u64| 2 * number..2 * number + 1;
        let many = REMEMBERED_MAX as u64 + 10;
        for number in 0..many {
            assert_eq!(repeats.fresh(instance, single(number)).len(), 1);
        }
        assert!(repeats.newer.count < 10, "the others are of the older generation");
        assert_eq!(repeats.fresh(instance, single(many - REMEMBERED_MAX as u64)), []);
    }
}
