//! A window of recently stored batches, used to acknowledge duplicates without storing them.
//!
//! A duplicate has the same producer ID, epoch and sequences, as in Kafka's `ProducerStateEntry`,
//! and also the same CRC. Kafka needs no CRC because it rejects sequence gaps. Receivers must allow
//! gaps, since each sees only part of a producer's sequences, and a producer may reuse the
//! sequences of a rejected batch. A duplicate older than the window is stored again and dropped by
//! readers.
//!
//! The window holds at most `producers_max` producers of `batches_max` batches, at 24 bytes each,
//! and at most [`BATCHES_TOTAL_MAX`] batches in all.

use std::collections::{HashMap, VecDeque};

use crate::batch::Header;

/// The most batches that are remembered for all producers together, which take 48 MiB.
const BATCHES_TOTAL_MAX: usize = 1 << 21;
/// At the limit on producers, one in this many is forgotten, so that the search for them is rare.
const EVICTED_SHARE: usize = 16;

/// Identifies a batch from an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ProducerBatch {
    /// The Kafka producer ID. It is never negative.
    pub producer_id: i64,
    pub epoch: i16,
    /// Sequence of the first record.
    pub base_sequence: i32,
    /// Sequence of the last record.
    pub last_sequence: i32,
    /// CRC-32C of the batch, which covers all but its offset and the leader's epoch.
    pub crc: u32,
}

impl ProducerBatch {
    /// Returns the identity of the batch with `header`, or `None` if its producer is not
    /// idempotent.
    pub(crate) fn of(header: &Header) -> Option<Self> {
        (header.producer_id >= 0).then(|| Self {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            last_sequence: last_sequence(header.base_sequence, header.last_offset_delta),
            crc: header.crc,
        })
    }
}

/// Returns the sequence number of a batch's last record. Sequence numbers wrap from 2^31 - 1 to 0.
fn last_sequence(base_sequence: i32, last_offset_delta: i32) -> i32 {
    base_sequence.wrapping_add(last_offset_delta) & i32::MAX
}

#[derive(Clone, Copy)]
struct Stored {
    base_offset: u64,
    base_sequence: i32,
    last_sequence: i32,
    crc: u32,
    epoch: i16,
}

#[derive(Default)]
struct Producer {
    last_used: u64,
    /// The producer epoch of the most recently stored batch. A batch in this epoch whose first
    /// sequence number is above `highest_base_sequence` cannot be a duplicate, so batches that
    /// arrive in order need no search.
    epoch: i16,
    highest_base_sequence: i32,
    batches: VecDeque<Stored>,
}

/// The recently stored batches of all partitions of a receiver.
pub(crate) struct DedupeWindow {
    producers: HashMap<(usize, i64), Producer>,
    producers_max: usize,
    batches_max: usize,
    /// The number of batches of all producers.
    batches: usize,
    uses: u64,
}

impl DedupeWindow {
    /// Returns an empty window. It tracks up to `producers_max` combinations of producer ID and
    /// partition, and remembers the last `batches_max` batches of each.
    pub(crate) fn new(producers_max: usize, batches_max: usize) -> Self {
        Self { producers: HashMap::new(), producers_max, batches_max, batches: 0, uses: 0 }
    }

    /// The offset under which `batch` was stored in `partition`, if it is in the window.
    pub(crate) fn find(&self, partition: usize, batch: &ProducerBatch) -> Option<u64> {
        let producer = self.producers.get(&(partition, batch.producer_id))?;
        if batch.epoch == producer.epoch && batch.base_sequence > producer.highest_base_sequence {
            return None;
        }

        producer
            .batches
            .iter()
            .rev()
            .find(|stored| stored.is(batch))
            .map(|stored| stored.base_offset)
    }

    /// Remembers that `batch` was stored in `partition` at `base_offset`.
    pub(crate) fn insert(&mut self, partition: usize, batch: &ProducerBatch, base_offset: u64) {
        self.uses += 1;
        let key = (partition, batch.producer_id);
        if !self.producers.contains_key(&key) && self.producers.len() >= self.producers_max {
            self.evict_oldest_producers();
        }

        let producer = self.producers.entry(key).or_default();
        producer.last_used = self.uses;
        if producer.batches.is_empty() || producer.epoch != batch.epoch {
            producer.epoch = batch.epoch;
            producer.highest_base_sequence = producer.highest_of(batch.epoch);
        }
        producer.highest_base_sequence = producer.highest_base_sequence.max(batch.base_sequence);

        if producer.batches.len() == self.batches_max {
            producer.batches.pop_front();
        } else {
            self.batches += 1;
        }
        producer.batches.push_back(Stored {
            base_offset,
            base_sequence: batch.base_sequence,
            last_sequence: batch.last_sequence,
            crc: batch.crc,
            epoch: batch.epoch,
        });

        if self.batches > BATCHES_TOTAL_MAX {
            self.shorten_longest_histories();
        }
    }

    /// Forgets the batches of `partition` at or above `base_offset`, so that a retry is stored
    /// again.
    pub(crate) fn forget_from(&mut self, partition: usize, base_offset: u64) {
        for ((of, _), producer) in &mut self.producers {
            if *of == partition {
                producer.batches.retain(|stored| stored.base_offset < base_offset);
            }
        }
        self.batches = self.batches_within(usize::MAX);
    }

    /// Calls `visit` with each batch's partition, identity and offset. The batches of a producer in
    /// a partition come oldest first.
    pub(crate) fn visit(&self, mut visit: impl FnMut(usize, &ProducerBatch, u64)) {
        for (&(partition, producer_id), producer) in &self.producers {
            for stored in &producer.batches {
                let Stored { base_offset, base_sequence, last_sequence, crc, epoch } = *stored;
                let batch = ProducerBatch { producer_id, epoch, base_sequence, last_sequence, crc };
                visit(partition, &batch, base_offset);
            }
        }
    }

    fn evict_oldest_producers(&mut self) {
        let mut uses = Vec::from_iter(self.producers.values().map(|producer| producer.last_used));
        let evicted_rank = self.producers.len() / EVICTED_SHARE;
        let (_, &mut newest_evicted, _) = uses.select_nth_unstable(evicted_rank);

        self.producers.retain(|_, producer| producer.last_used > newest_evicted);
        self.batches = self.batches_within(usize::MAX);
    }

    /// Frees at least a quarter of [`BATCHES_TOTAL_MAX`].
    fn shorten_longest_histories(&mut self) {
        let mut length_max = self.batches_max;
        while self.batches > BATCHES_TOTAL_MAX / 4 * 3 {
            length_max /= 2;
            self.batches = self.batches_within(length_max);
        }

        for Producer { batches, .. } in self.producers.values_mut() {
            batches.drain(..batches.len().saturating_sub(length_max));
            batches.shrink_to(length_max);
        }
    }

    /// Returns the number of batches that are among the last `length_max` of their producers.
    fn batches_within(&self, length_max: usize) -> usize {
        self.producers.values().map(|producer| producer.batches.len().min(length_max)).sum()
    }
}

impl Producer {
    fn highest_of(&self, epoch: i16) -> i32 {
        let of_epoch = self.batches.iter().filter(|stored| stored.epoch == epoch);
        of_epoch.map(|stored| stored.base_sequence).max().unwrap_or(-1)
    }
}

impl Stored {
    fn is(&self, batch: &ProducerBatch) -> bool {
        self.epoch == batch.epoch
            && self.base_sequence == batch.base_sequence
            && self.last_sequence == batch.last_sequence
            && self.crc == batch.crc
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(producer_id: i64, epoch: i16, base_sequence: i32) -> ProducerBatch {
        let last_sequence = base_sequence + 9;
        ProducerBatch { producer_id, epoch, base_sequence, last_sequence, crc: 1 }
    }

    #[test]
    fn only_an_identical_batch_is_a_duplicate() {
        let mut window = DedupeWindow::new(4, 8);
        window.insert(0, &batch(7, 0, 100), 5);
        assert_eq!(window.find(0, &batch(7, 0, 100)), Some(5));
        assert_eq!(window.find(1, &batch(7, 0, 100)), None, "another partition");
        assert_eq!(window.find(0, &batch(8, 0, 100)), None, "another producer");
        assert_eq!(window.find(0, &batch(7, 1, 100)), None, "another epoch");
        assert_eq!(window.find(0, &batch(7, 0, 90)), None, "another sequence");
        let longer = ProducerBatch { last_sequence: 110, ..batch(7, 0, 100) };
        assert_eq!(window.find(0, &longer), None, "another last sequence");
        let other = ProducerBatch { crc: 2, ..batch(7, 0, 100) };
        assert_eq!(window.find(0, &other), None, "other bytes");
        window.insert(0, &other, 15);
        let both = [batch(7, 0, 100), other].map(|batch| window.find(0, &batch));
        assert_eq!(both, [Some(5), Some(15)], "each of them is known from now on");
    }

    #[test]
    fn duplicates_are_found_despite_unordered_sequences_and_epochs() {
        let mut window = DedupeWindow::new(4, 8);
        for (offset, (epoch, base)) in
            [(0, 500), (0, 20), (1, 0), (0, 40), (1, 30)].into_iter().enumerate()
        {
            window.insert(0, &batch(7, epoch, base), offset as u64);
        }
        for (offset, (epoch, base)) in
            [(0, 500), (0, 20), (1, 0), (0, 40), (1, 30)].into_iter().enumerate()
        {
            assert_eq!(window.find(0, &batch(7, epoch, base)), Some(offset as u64));
        }
    }

    #[test]
    fn oldest_batches_and_producers_are_evicted_at_the_limits() {
        let mut window = DedupeWindow::new(2, 3);
        for n in 0..5 {
            window.insert(0, &batch(1, 0, n * 10), n as u64);
        }
        assert_eq!(window.find(0, &batch(1, 0, 10)), None);
        assert_eq!(window.find(0, &batch(1, 0, 20)), Some(2));
        window.insert(0, &batch(2, 0, 0), 9);
        window.insert(0, &batch(3, 0, 0), 9);
        assert_eq!(window.producers.len(), 2);
        assert_eq!(window.find(0, &batch(1, 0, 40)), None, "the longest unused producer went");
    }

    #[test]
    fn forget_from_removes_only_later_batches_of_that_partition() {
        let mut window = DedupeWindow::new(2, 3);
        window.insert(0, &batch(1, 0, 0), 0);
        window.insert(0, &batch(1, 0, 10), 10);
        window.insert(1, &batch(1, 0, 10), 10);
        window.forget_from(0, 10);
        assert_eq!(window.find(0, &batch(1, 0, 0)), Some(0));
        assert_eq!(window.find(0, &batch(1, 0, 10)), None);
        assert_eq!(window.find(1, &batch(1, 0, 10)), Some(10));
    }

    #[test]
    fn a_large_fleet_shares_a_bounded_window_and_quiet_producers_keep_theirs() {
        let mut window = DedupeWindow::new(1 << 16, 1024);
        let batch = |producer_id, base_sequence| ProducerBatch {
            producer_id,
            epoch: 0,
            base_sequence,
            last_sequence: base_sequence,
            crc: 0,
        };
        window.insert(0, &batch(0, 0), 7);
        for sequence in 0..220 {
            (1..=10_000).for_each(|producer| window.insert(0, &batch(producer, sequence), 8));
        }
        assert_eq!(window.batches, window.batches_within(usize::MAX));
        assert!(window.batches <= BATCHES_TOTAL_MAX);
        let found = [batch(0, 0), batch(1, 0), batch(1, 100)].map(|it| window.find(0, &it));
        assert_eq!(found, [Some(7), None, Some(8)]);
    }
}
