//! A partition's log, and the rules by which Kafka 4.1 appends to it.
//!
//! This file uses only `std`, because `tests/interop/kafka/model.rs` includes it to compare each
//! rule with a real broker.

use std::collections::{BTreeMap, VecDeque};

pub(super) const MESSAGE_TOO_LARGE: i16 = 10;
pub(super) const INVALID_TIMESTAMP: i16 = 32;
pub(super) const OUT_OF_ORDER_SEQUENCE: i16 = 45;
pub(super) const INVALID_PRODUCER_EPOCH: i16 = 47;
pub(super) const INVALID_RECORD: i16 = 87;

pub(super) const NO_TIMESTAMP: i64 = -1;

/// `ProducerStateEntry.NUM_BATCHES_TO_RETAIN`.
pub(super) const CACHED_BATCHES: usize = 5;

/// The topic settings that decide whether a batch is valid.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// `max.message.bytes`
    pub batch_bytes_max: usize,
    /// `message.timestamp.before.max.ms`
    pub before_ms_max: i64,
    /// `message.timestamp.after.max.ms`
    pub after_ms_max: i64,
    /// `cleanup.policy=compact`
    pub is_compacted: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            batch_bytes_max: 1_048_588,
            before_ms_max: i64::MAX,
            after_ms_max: 3_600_000,
            is_compacted: false,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Record {
    pub timestamp_ms: i64,
    pub key: Option<Vec<u8>>,
    pub value: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(super) struct Batch {
    /// Negative without idempotence.
    pub producer_id: i64,
    pub epoch: i16,
    pub base_sequence: i32,
    /// Size on the wire, with the header.
    pub bytes: usize,
    pub records: Vec<Record>,
}

/// A partition's part of a Produce response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    pub error: i16,
    pub base_offset: i64,
    pub log_start_offset: i64,
    /// Indexes of the records that failed validation.
    pub invalid_records: Vec<i32>,
}

impl Outcome {
    /// An error that is raised before the log is consulted.
    pub(super) fn error(error: i16) -> Self {
        Self { error, base_offset: -1, log_start_offset: -1, invalid_records: Vec::new() }
    }
}

/// An appended record, with the history that decides which exceptions apply to it.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub offset: i64,
    pub record: Record,
    pub producer_id: i64,
    /// When the broker expired the state by which it could have recognised a retry.
    pub forgotten_at_ms: Option<i64>,
    pub appended_at_ms: i64,
    /// The broker did not know the producer, and so could not check what precedes this record.
    pub is_unchecked: bool,
}

#[derive(Clone, Debug)]
struct CachedBatch {
    sequences: (i32, i32),
    base_offset: i64,
}

/// `ProducerStateEntry`.
#[derive(Clone, Debug)]
struct Producer {
    epoch: i16,
    /// Never empty; oldest first.
    batches: VecDeque<CachedBatch>,
    last_timestamp_ms: i64,
    /// Batches that may have been in flight when the state was created from a nonzero sequence.
    unchecked_batches: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// Retention does not remove entries, since consumers could have read them.
    pub entries: Vec<Entry>,
    pub start_offset: i64,
    pub end_offset: i64,
    producers: BTreeMap<i64, Producer>,
}

impl Log {
    /// `UnifiedLog.append` checks the size, then the records, and only then looks for a duplicate.
    /// So it can reject the retry of a batch that it has.
    pub(super) fn append(&mut self, batch: &Batch, limits: &Limits, now_ms: i64) -> Outcome {
        if batch.bytes > limits.batch_bytes_max {
            // `ReplicaManager.appendToLocalLog` reports no log start offset with this error.
            return Outcome::error(MESSAGE_TOO_LARGE);
        }
        let (error, invalid_records) = validate(&batch.records, limits, now_ms);
        let result = if error == 0 { self.append_valid(batch, now_ms) } else { Err(error) };
        Outcome {
            error: result.err().unwrap_or(0),
            base_offset: result.unwrap_or(-1),
            log_start_offset: self.start_offset,
            invalid_records,
        }
    }

    /// `ProducerStateManager.isProducerExpired` goes by the timestamp of the last batch, not by the
    /// time of its append. Old or omitted timestamps expire an active producer.
    pub(super) fn expire_producers(&mut self, now_ms: i64, expiration_ms: i64) {
        for (id, producer) in std::mem::take(&mut self.producers) {
            if now_ms - producer.last_timestamp_ms < expiration_ms {
                self.producers.insert(id, producer);
                continue;
            }
            for entry in self.entries.iter_mut().filter(|entry| entry.producer_id == id) {
                entry.forgotten_at_ms.get_or_insert(now_ms);
            }
        }
    }

    /// `ProducerStateManager.writeSnapshot` stores only the last batch of each producer.
    pub(super) fn reload_snapshot(&mut self) {
        for producer in self.producers.values_mut() {
            producer.batches.drain(..producer.batches.len() - 1);
        }
    }

    /// `UnifiedLog.maybeIncrementLogStartOffset` keeps the state of producers.
    pub(super) fn delete_records(&mut self) {
        self.start_offset = self.end_offset;
    }

    fn append_valid(&mut self, batch: &Batch, now_ms: i64) -> Result<i64, i16> {
        let base_offset = self.end_offset;
        let mut is_unchecked = false;
        if batch.producer_id >= 0 {
            let last_sequence = batch.base_sequence.wrapping_add(batch.records.len() as i32 - 1);
            let sequences = (batch.base_sequence, last_sequence & i32::MAX);
            // `ProducerAppendInfo.checkSequence` takes any sequence from an unknown producer.
            if let Some(producer) = self.producers.get(&batch.producer_id)
                && let Some(offset) = producer.check(batch.epoch, sequences)?
            {
                return Ok(offset);
            }
            let producer = self.producers.entry(batch.producer_id).or_insert_with(|| Producer {
                epoch: batch.epoch,
                batches: VecDeque::new(),
                last_timestamp_ms: NO_TIMESTAMP,
                unchecked_batches: if batch.base_sequence == 0 { 0 } else { CACHED_BATCHES - 1 },
            });
            is_unchecked = producer.add(batch, CachedBatch { sequences, base_offset });
        }
        for record in &batch.records {
            self.entries.push(Entry {
                offset: self.end_offset,
                record: record.clone(),
                producer_id: batch.producer_id,
                forgotten_at_ms: None,
                appended_at_ms: now_ms,
                is_unchecked,
            });
            self.end_offset += 1;
        }
        Ok(base_offset)
    }
}

impl Producer {
    /// Returns the offset of a duplicate, or `None` for the batch that comes next.
    fn check(&self, epoch: i16, sequences: (i32, i32)) -> Result<Option<i64>, i16> {
        // `ProducerStateEntry.findDuplicateBatch` needs the same epoch and the exact range.
        let duplicate = self.batches.iter().find(|cached| cached.sequences == sequences);
        if let Some(duplicate) = duplicate.filter(|_| epoch == self.epoch) {
            return Ok(Some(duplicate.base_offset));
        }
        // `ProducerAppendInfo.checkProducerEpoch`.
        if epoch < self.epoch {
            return Err(INVALID_PRODUCER_EPOCH);
        }
        // `ProducerAppendInfo.checkSequence`: a new epoch starts at 0, and sequences wrap to 0.
        let last = self.batches.back().filter(|_| epoch == self.epoch);
        let expected = last.map_or(0, |last| last.sequences.1.wrapping_add(1) & i32::MAX);
        if sequences.0 == expected { Ok(None) } else { Err(OUT_OF_ORDER_SEQUENCE) }
    }

    /// `ProducerStateEntry.addBatch`. Returns whether the batch may have overtaken another.
    fn add(&mut self, batch: &Batch, cached: CachedBatch) -> bool {
        if batch.epoch != self.epoch {
            self.epoch = batch.epoch;
            self.batches.clear();
            self.unchecked_batches = 0;
        }
        if self.batches.len() == CACHED_BATCHES {
            self.batches.pop_front();
        }
        self.batches.push_back(cached);
        let timestamps = batch.records.iter().map(|record| record.timestamp_ms);
        self.last_timestamp_ms = timestamps.max().unwrap_or(NO_TIMESTAMP);
        let is_unchecked = self.unchecked_batches > 0;
        self.unchecked_batches = self.unchecked_batches.saturating_sub(1);
        is_unchecked
    }
}

/// `LogValidator.validateRecord` checks the key, and then the timestamp unless it is omitted.
/// `processRecordErrors` lists all invalid records, and prefers the timestamp error.
fn validate(records: &[Record], limits: &Limits, now_ms: i64) -> (i16, Vec<i32>) {
    let (mut error, mut invalid) = (0, Vec::new());
    for (index, record) in (0..).zip(records) {
        let age_ms = now_ms - record.timestamp_ms;
        let is_in_range = (-limits.after_ms_max..=limits.before_ms_max).contains(&age_ms);
        if limits.is_compacted && record.key.is_none() {
            error = if error == 0 { INVALID_RECORD } else { error };
            invalid.push(index);
        } else if record.timestamp_ms != NO_TIMESTAMP && !is_in_range {
            error = INVALID_TIMESTAMP;
            invalid.push(index);
        }
    }
    (error, invalid)
}
