//! Sorts the keyed records of a slice by partition, so that the sender copies them in runs.

use std::num::NonZeroU32;

use crate::coordination::topic_metadata::TopicMetadata;
use crate::outputs::kafka::murmur2::partition_of;
use crate::primitives::ids::STREAMS_MAX;
use crate::record;
use crate::ring::slice::Encoded;

/// The records of one slice whose partitions are known.
#[derive(Default)]
pub(super) struct Keyed<'a> {
    /// The partition count of each stream. It is read once, at the first record with a key.
    counts: Option<[Option<NonZeroU32>; STREAMS_MAX]>,
    partitions_max: u32,
    records: Vec<Encoded<'a>>,
    /// Each record's partition in the high half, and its index in `records` in the low half.
    order: Vec<u64>,
}

impl<'a> Keyed<'a> {
    /// Keeps a record if its partition is known, and returns whether it did.
    #[inline(always)]
    pub(super) fn take(&mut self, encoded: Encoded<'a>, metadata: &TopicMetadata) -> bool {
        let Some((stream, key)) = record::stream_and_key(encoded.record) else { return false };
        let counts = self.counts.get_or_insert_with(|| metadata.partition_counts());
        let Some(Some(count)) = counts.get(usize::from(stream.0)) else { return false };
        self.partitions_max = self.partitions_max.max(count.get());
        self.order.push(u64::from(partition_of(key, *count)) << 32 | self.records.len() as u64);
        self.records.push(encoded);
        true
    }

    /// Returns the highest partition count among the streams of the records.
    pub(super) fn partitions_max(&self) -> usize {
        self.partitions_max as usize
    }

    /// Returns the records by partition. Those of one partition keep their order.
    pub(super) fn into_sorted(mut self) -> impl Iterator<Item = Encoded<'a>> {
        self.order.sort_unstable();
        self.order.into_iter().map(move |entry| self.records[entry as u32 as usize])
    }
}
