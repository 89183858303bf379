//! Duplicate detection for readers that stream records.
//!
//! A batch whose acknowledgement was lost is stored twice, often by different receivers. Records
//! from logdrive are tracked as ranges of record numbers, and batches from other producers by
//! producer ID and sequence number. Two generations bound the memory: when the newer one exceeds
//! `REMEMBERED_MAX` entries, the older one is discarded.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use logdrive::InstanceId;
use logdrive::internals::cli::batch::Header;
use logdrive::internals::cli::util::RangeSet;

/// The number of entries above which `SeenRecords` starts a new set and discards its oldest one. An
/// entry is a range of record numbers, or a batch from a producer other than logdrive.
const REMEMBERED_MAX: usize = 1 << 16;

/// The key that detects duplicates from an idempotent Kafka producer other than logdrive. It
/// identifies consecutive records within one batch, usually all of them.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct ForeignBatchId {
    producer_id: i64,
    epoch: i16,
    base_sequence: i32,
    record_count: i32,
    /// The batch's CRC. Sequence numbers wrap around, so different batches can have the same ones.
    crc: u32,
    /// The index, within the batch, of the first record that this key identifies.
    index: u32,
    /// The ID of the topic and partition. Each partition has its own sequence numbers.
    partition: usize,
}

impl ForeignBatchId {
    /// Returns the key for the records that start at `index` in the batch with `header`, or `None`
    /// if the batch's producer is not idempotent.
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
    /// The record numbers seen from each logdrive instance.
    ours: HashMap<InstanceId, RangeSet>,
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
        let mut fresh = newer.outside(vec![records.clone()]);
        if let Some(older) = self.older.ours.get(&instance) {
            fresh = older.outside(fresh);
        }

        let before = newer.range_count();
        newer.insert(records);
        self.newer.count = (self.newer.count + newer.range_count()).saturating_sub(before);
        self.forget();
        fresh
    }

    /// Marks `batch` as seen, and returns whether it is new.
    pub(crate) fn is_fresh(&mut self, batch: ForeignBatchId) -> bool {
        let is_fresh = !self.older.foreign.contains(&batch) && self.newer.foreign.insert(batch);
        if is_fresh {
            self.newer.count += 1;
        }
        self.forget();
        is_fresh
    }

    fn forget(&mut self) {
        if self.newer.count > REMEMBERED_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fresh_returns_only_unseen_ranges() {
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
        assert_eq!(
            repeats.newer.ours[&InstanceId([1; 16])].range_count(),
            2,
            "what touches is joined"
        );
    }

    #[test]
    fn seen_records_start_a_new_generation_at_the_limit() {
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
