//! The batches that a relay has read in one turn of its event loop. They are committed together, so
//! that they share a sync.
//!
//! A staged batch is in no counter and not in the deduplication window, so a failed commit leaves
//! nothing to undo.

use std::mem;
use std::ops::Range;

use crate::batch::{HEADER_BYTES, Header};
use crate::pipeline::relay;
use crate::pipeline::relay::{IngestError, Relay};
use crate::receiver::dedupe::ProducerBatch;
use crate::receiver::store::Incoming;

/// A spool group ends after about this many bytes. It cannot span segments, so a larger one would
/// leave more of each unused.
const GROUP_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(super) struct Staged {
    batches: Vec<StagedBatch>,
    bytes: Vec<u8>,
}

pub(super) struct StagedBatch {
    pub topic: String,
    /// The number that the batch gets if it and all earlier ones are committed.
    pub number: u64,
    pub header: Header,
    /// How often its producer has sent it again since it was staged.
    pub duplicates: u64,
    /// Its place in [`Staged::bytes`], with the header.
    extent: Range<usize>,
}

/// The result of [`Staged::commit`].
pub(super) struct Commit {
    pub batches: Vec<StagedBatch>,
    /// How many of the first batches are in the spool.
    pub stored: usize,
    /// Why the next one is not.
    pub error: Option<IngestError>,
}

impl StagedBatch {
    pub(super) fn len(&self) -> usize {
        self.extent.len()
    }

    fn next_number(&self) -> u64 {
        self.number + u64::from(self.header.record_count.cast_unsigned())
    }

    /// Batches with the same result share a group. A large one has a group of its own, so that it
    /// alone is refused if the spool cannot hold it.
    fn group(&self) -> (usize, bool) {
        (self.extent.start / GROUP_BYTES, self.len() >= GROUP_BYTES)
    }
}

impl Staged {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Whether more batches would not share a sync with these.
    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() >= GROUP_BYTES
    }

    pub(super) fn has_topic(&self, topic: &str) -> bool {
        self.batches.iter().any(|batch| batch.topic == topic)
    }

    /// Copies `batch`, and returns the number that `relay` will give it.
    pub(super) fn push(&mut self, topic: &str, batch: &Incoming<'_>, relay: &Relay) -> u64 {
        let number = self.batches.last().map_or(relay.next_number(), StagedBatch::next_number);
        let start = self.bytes.len();
        self.bytes.extend_from_slice(batch.bytes);

        self.batches.push(StagedBatch {
            topic: topic.to_owned(),
            number,
            header: batch.header,
            duplicates: 0,
            extent: start..self.bytes.len(),
        });
        number
    }

    /// If `producer` identifies a staged batch of `topic`, counts the duplicate and returns that
    /// batch's number.
    pub(super) fn add_duplicate(&mut self, topic: &str, producer: &ProducerBatch) -> Option<u64> {
        let original = self.batches.iter_mut().find(|batch| {
            batch.header.crc == producer.crc
                && ProducerBatch::of(&batch.header).as_ref() == Some(producer)
                && batch.topic == topic
        })?;

        original.duplicates += 1;
        Some(original.number)
    }

    /// Commits the batches in order, up to the first group that fails, and removes all of them.
    pub(super) fn commit(&mut self, relay: &mut Relay) -> Commit {
        let batches = mem::take(&mut self.batches);
        let mut stored = 0;
        let mut error = None;
        for group in batches.chunk_by(|batch, next| batch.group() == next.group()) {
            let incoming = Vec::from_iter(group.iter().map(|batch| self.incoming(batch)));
            error = relay.ingest(&incoming).err();
            if error.is_some() {
                break;
            }
            stored += group.len();
        }

        self.bytes.clear();
        self.bytes.shrink_to(4 * GROUP_BYTES);
        Commit { batches, stored, error }
    }

    fn incoming<'a>(&'a self, batch: &'a StagedBatch) -> relay::Incoming<'a> {
        let body = &self.bytes[batch.extent.clone()][HEADER_BYTES..];
        relay::Incoming { topic: &batch.topic, key: None, header: &batch.header, body }
    }
}
