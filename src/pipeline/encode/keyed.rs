//! Sorts the keyed records of a slice by partition, so that the sender copies them in ranges.

use std::num::NonZeroU32;

use crate::outputs::kafka::murmur2::partition_of;
use crate::pipeline::shared::topic_metadata::TopicMetadata;
use crate::primitives::ids::STREAMS_MAX;
use crate::record;
use crate::ring::slice::Encoded;
use crate::sys::memory::prefetch;

/// The records of one slice whose partitions are known.
#[derive(Default)]
pub(crate) struct Keyed<'a> {
    /// The partition count of each stream. It is read once, at the first record with a key.
    counts: Option<[Option<NonZeroU32>; STREAMS_MAX]>,
    partitions_max: u32,
    records: Vec<Encoded<'a>>,
    /// Each record's partition in the high half, and its index in `records` in the low half.
    order: Vec<u64>,
}

/// How many records before its turn a record is prefetched.
const PREFETCH_DISTANCE: usize = 6;
/// The cache lines of a usual record.
const PREFETCH_LINES: usize = 5;
/// A counting sort pays off up to this many partitions per record.
const PARTITIONS_PER_RECORD_MAX: usize = 16;

impl<'a> Keyed<'a> {
    /// Keeps a record if its partition is known, and returns whether it did.
    #[inline(always)]
    pub(crate) fn try_keep(&mut self, encoded: Encoded<'a>, metadata: &TopicMetadata) -> bool {
        let Some((stream, key)) = record::stream_and_key(encoded.record) else { return false };
        let counts = self.counts.get_or_insert_with(|| metadata.partition_counts());
        let Some(Some(count)) = counts.get(usize::from(stream.0)) else { return false };

        self.partitions_max = self.partitions_max.max(count.get());
        self.order.push(u64::from(partition_of(key, *count)) << 32 | self.records.len() as u64);
        self.records.push(encoded);
        true
    }

    /// Returns the highest partition count among the streams of the records.
    pub(crate) fn partitions_max(&self) -> usize {
        self.partitions_max as usize
    }

    /// Returns the records by partition. Those of one partition keep their order.
    pub(crate) fn into_sorted(mut self) -> impl Iterator<Item = Encoded<'a>> {
        if self.partitions_max() > PARTITIONS_PER_RECORD_MAX * self.order.len() {
            self.order.sort_unstable();
        } else {
            self.order = counting_sort(&self.order, self.partitions_max());
        }
        (0..self.order.len()).map(move |position| self.fetch(position))
    }

    /// Returns the record at `position` of the order, and prefetches later ones. A slice is larger
    /// than the cache, and the order jumps through it.
    #[inline(always)]
    fn fetch(&self, position: usize) -> Encoded<'a> {
        let at = |position: usize| self.records.get(*self.order.get(position)? as u32 as usize);
        if let Some(later) = at(position + 2 * PREFETCH_DISTANCE) {
            prefetch::for_read(later);
        }
        if let Some(next) = at(position + PREFETCH_DISTANCE) {
            prefetch::lines(next.record.as_ptr(), PREFETCH_LINES);
        }
        self.records[self.order[position] as u32 as usize]
    }
}

/// Sorts `entries` by their high halves, which are below `partitions`. Equal ones keep their order.
fn counting_sort(entries: &[u64], partitions: usize) -> Vec<u64> {
    let mut positions = vec![0_u32; partitions];
    for entry in entries {
        positions[(entry >> 32) as usize] += 1;
    }

    let mut start = 0;
    for position in &mut positions {
        let count = *position;
        *position = start;
        start += count;
    }

    let mut sorted = vec![0; entries.len()];
    for entry in entries {
        let position = &mut positions[(entry >> 32) as usize];
        sorted[*position as usize] = *entry;
        *position += 1;
    }
    sorted
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_counting_sort_keeps_each_partition_in_order(partitions in vec(0..7_u64, 0..60)) {
            let entries = partitions.iter().zip(0..).map(|(partition, at)| partition << 32 | at);
            let mut entries = Vec::from_iter(entries);
            let sorted = counting_sort(&entries, 7);
            entries.sort_unstable();
            prop_assert_eq!(sorted, entries);
        }
    }
}
