//! An index of the stored batches (frames) that still have pending records, by queue.
//!
//! A queue is a list of buckets, each with up to [`BUCKET_FRAMES_MAX`] frames of one segment. The
//! entries of a long backlog are unloaded and read again from the segment when needed, so memory
//! grows per bucket and not per frame.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use crate::storage::spool::format::{array_at, table_bytes};
use crate::storage::spool::frame::Frame;
use crate::storage::spool::segment_state::FrameTotals;

const BUCKET_FRAMES_MAX: u64 = 256;
/// The number of index entries (about 56 bytes each) to keep in memory. Beyond it, the entries of
/// newer batches are evicted, and read again from their segments when needed.
const LOADED_MAX: usize = 1 << 14;
/// The number of the severity ERROR in a frame's header.
pub(crate) const ERROR_SEVERITY: u8 = 4;
const MILLIS_PER_DAY: i64 = 86_400_000;
/// The offset of the first record's timestamp in a Kafka batch header.
const BASE_TIMESTAMP: usize = 27;

/// How the spool's batches are divided into queues. If the destination cannot take the batches of
/// one queue at present, the other queues are still delivered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Queueing {
    #[default]
    ByTopic,
    /// One queue per topic and day, for outputs that write to daily indices.
    ByDay,
    /// Separate queues for a topic's batches with and without keys. This is for Kafka, where
    /// records without keys can avoid an unavailable partition.
    ByKey,
    /// Every batch is in its topic's queue for keys. This is for a spool that goes to Kafka but was
    /// written for another output, whose batches do not say whether they have keys.
    AllKeyed,
}

/// Distinguishes the queues of one topic, when its batches are divided by key or by day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum QueueClass {
    /// The batches without keys, or all batches if the topic has only one queue.
    Plain,
    Keyed,
    /// The batches whose latest timestamp falls on the given day, counted in days since 1970.
    Day(i64),
}

/// Identifies a queue of stored batches within a spool.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct QueueKey {
    pub(crate) topic: Arc<str>,
    pub(crate) class: QueueClass,
}

impl Queueing {
    pub(super) fn key_of(self, frame: &Frame) -> QueueKey {
        let class = match self {
            Self::ByDay => QueueClass::Day(frame.max_timestamp() / MILLIS_PER_DAY),
            Self::ByKey if frame.partition() != -1 => QueueClass::Keyed,
            Self::AllKeyed => QueueClass::Keyed,
            Self::ByKey | Self::ByTopic => QueueClass::Plain,
        };
        QueueKey { topic: frame.topic().into(), class }
    }
}

/// An index entry: the location and metadata of a stored batch that has pending records. Compaction
/// moves batches, so the location is valid only until the next compaction.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Entry {
    pub(crate) first_record: u64,
    pub(crate) record_count: u32,
    /// The size of the stored batch in bytes, including its headers and padding.
    pub(crate) bytes: u32,
    pub(crate) body_bytes: u32,
    pub(crate) batch_number: u64,
    /// The timestamp of the batch's first record, in milliseconds since 1970.
    pub(crate) first_ms: i64,
    pub(crate) max_ms: i64,
    /// Whether the batch has a record of severity ERROR or above.
    pub(crate) has_errors: bool,
    pub(super) segment: u64,
    pub(super) offset: u32,
    pub(super) has_table: bool,
    /// Whether some of the batch's records may already have an outcome.
    pub(super) is_partial: bool,
}

impl Entry {
    pub(super) fn of(frame: &Frame, segment: u64, is_partial: bool) -> Self {
        Self {
            first_record: frame.first_record(),
            record_count: frame.record_count(),
            bytes: frame.bytes() as u32,
            body_bytes: frame.body().len() as u32,
            batch_number: frame.batch_number(),
            first_ms: i64::from_be_bytes(array_at(&frame.header(), BASE_TIMESTAMP)),
            max_ms: frame.max_timestamp(),
            has_errors: frame.severity_max() >= ERROR_SEVERITY,
            segment,
            offset: frame.offset() as u32,
            has_table: frame.has_table(),
            is_partial,
        }
    }

    pub(crate) fn records(&self) -> Range<u64> {
        self.first_record..self.first_record + u64::from(self.record_count)
    }

    pub(super) fn is_within(&self, records: &Range<u64>) -> bool {
        records.start <= self.first_record && records.end >= self.records().end
    }

    /// Returns the byte range of the stored batch within its segment.
    pub(super) fn extent(&self) -> Range<usize> {
        self.offset as usize..self.offset as usize + self.bytes as usize
    }

    /// Returns the offset, within its segment, of the batch's outcome table.
    pub(super) fn table_offset(&self) -> usize {
        self.extent().end - table_bytes(self.record_count)
    }

    pub(super) fn totals(&self) -> FrameTotals {
        let bytes = self.bytes.into();
        let error_bytes = if self.has_errors { bytes } else { 0 };
        FrameTotals { batches: 1, records: self.record_count.into(), bytes, error_bytes }
    }
}

/// Consecutive pending batches of one queue in one segment. Other batches may lie between them in
/// the file.
#[derive(Clone, Debug)]
pub(super) struct Bucket {
    pub(super) first: Entry,
    pub(super) last: Entry,
    pub(super) totals: FrameTotals,
    /// The first record number of each batch in this bucket that is already resolved. These batches
    /// are skipped when the bucket's index entries are rebuilt from the segment file.
    ///
    /// The outcomes in the file cannot serve this purpose, because a corrupt outcome reads as
    /// pending.
    pub(super) resolved: Vec<u64>,
    /// The index entry of each batch from `first` to `last`. Empty if the entries were evicted to
    /// save memory, in which case they must be read again from the segment.
    entries: VecDeque<Entry>,
}

#[derive(Debug, Default)]
struct Queue {
    /// The queue's batches in record order, divided into buckets: consecutive batches from one
    /// segment. Each key is the number of the bucket's original first record, even after that
    /// record is resolved.
    buckets: BTreeMap<u64, Bucket>,
    totals: FrameTotals,
}

impl Queue {
    /// Finds the first bucket (consecutive batches from one segment) that contains the record
    /// number `record` or comes after it. Returns the bucket's map key and the bucket.
    fn bucket_from(&mut self, record: u64) -> Option<(u64, &mut Bucket)> {
        let at_or_before = self.buckets.range(..=record).next_back();
        let covering = at_or_before.filter(|(_, bucket)| bucket.last.records().end > record);
        let start = covering.map_or(record.saturating_add(1), |(start, _)| *start);
        self.buckets.range_mut(start..).next().map(|(start, bucket)| (*start, bucket))
    }
}

/// The queues that have at least one pending batch.
#[derive(Debug, Default)]
pub(super) struct Index {
    queues: BTreeMap<QueueKey, Queue>,
    loaded: usize,
}

impl Index {
    /// Appends a pending batch to the queue `key`. Batches must be inserted in record order within
    /// each queue and segment.
    pub(super) fn insert(&mut self, key: QueueKey, entry: Entry) {
        let queue = self.queues.entry(key).or_default();
        queue.totals.add(&entry.totals());

        if let Some((_, bucket)) = queue.buckets.range_mut(..entry.first_record).next_back() {
            let is_loaded = !bucket.entries.is_empty();
            if bucket.first.segment == entry.segment && bucket.totals.batches < BUCKET_FRAMES_MAX {
                bucket.last = entry;
                bucket.totals.add(&entry.totals());
                if is_loaded {
                    bucket.entries.push_back(entry);
                    self.loaded += 1;
                }
                return;
            }

            // The previous bucket is complete, and its entries can be read again when they are
            // needed.
            if self.loaded >= LOADED_MAX {
                self.loaded -= std::mem::take(&mut bucket.entries).len();
            }
        }

        let totals = entry.totals();
        let entries = [entry].into();
        let bucket = Bucket { first: entry, last: entry, totals, resolved: Vec::new(), entries };
        queue.buckets.insert(entry.first_record, bucket);
        self.loaded += 1;
    }

    /// Notes that all records of a recovered batch are already resolved. Call this instead of
    /// [`Index::insert`] for such a batch.
    ///
    /// Index entries can be evicted from memory and rebuilt from the segment file. This note keeps
    /// the batch from being queued then.
    pub(super) fn skip(&mut self, key: &QueueKey, entry: &Entry) {
        if let Some(queue) = self.queues.get_mut(key)
            && let Some((_, bucket)) = queue.buckets.range_mut(..entry.first_record).next_back()
            && bucket.first.segment == entry.segment
        {
            bucket.resolved.push(entry.first_record);
        }
    }

    /// Returns the queue's first pending batch that contains `record` or comes after it, or `None`
    /// if there is none. If its entry was evicted from memory, returns as the error the `Bucket`
    /// that the caller must load before it tries again.
    pub(super) fn find(
        &mut self,
        key: &QueueKey,
        record: u64,
    ) -> Result<Option<&mut Entry>, Box<Bucket>> {
        let Some((_, bucket)) =
            self.queues.get_mut(key).and_then(|queue| queue.bucket_from(record))
        else {
            return Ok(None);
        };
        if bucket.entries.is_empty() {
            return Err(Box::new(bucket.clone()));
        }

        let index = bucket.entries.partition_point(|entry| entry.records().end <= record);
        Ok(bucket.entries.get_mut(index))
    }

    /// Puts the evicted index entries of `bucket` back in memory. `entries` are those that were
    /// read again from its segment.
    pub(super) fn load(&mut self, key: &QueueKey, bucket: &Bucket, entries: Vec<Entry>) {
        if self.loaded >= 2 * LOADED_MAX {
            let buckets = self.queues.values_mut().flat_map(|queue| queue.buckets.values_mut());
            for bucket in buckets {
                bucket.entries = VecDeque::new();
            }
            self.loaded = 0;
        }

        let Some(queue) = self.queues.get_mut(key) else { return };
        let Some((start, _)) = queue.bucket_from(bucket.first.first_record) else { return };

        queue.buckets.remove(&start);
        queue.totals.subtract(&bucket.totals);
        if let Some((first, last)) = entries.first().copied().zip(entries.last().copied()) {
            let mut totals = FrameTotals::default();
            for entry in &entries {
                totals.add(&entry.totals());
            }
            queue.totals.add(&totals);
            self.loaded += entries.len();
            let resolved = bucket.resolved.clone();
            let entries = entries.into();
            queue.buckets.insert(start, Bucket { first, last, totals, resolved, entries });
        } else if queue.buckets.is_empty() {
            self.queues.remove(key);
        }
    }

    /// Removes a batch from its queue. `entry` must just have been returned by [`Index::find`],
    /// which ensures that it is in memory.
    pub(super) fn remove(&mut self, key: &QueueKey, entry: &Entry) {
        let Some(queue) = self.queues.get_mut(key) else { return };
        let Some((start, bucket)) = queue.bucket_from(entry.first_record) else { return };

        let index = bucket.entries.partition_point(|it| it.first_record < entry.first_record);
        bucket.entries.remove(index);
        if index > 0 {
            bucket.resolved.push(entry.first_record);
        }
        bucket.totals.subtract(&entry.totals());
        match bucket.entries.front().zip(bucket.entries.back()) {
            Some((first, last)) => {
                bucket.first = *first;
                bucket.last = *last;
            }
            None => {
                queue.buckets.remove(&start);
            }
        }

        self.loaded -= 1;
        queue.totals.subtract(&entry.totals());
        if queue.buckets.is_empty() {
            self.queues.remove(key);
        }
    }

    /// Removes all batches within `records` from every queue. The range must begin and end at
    /// segment boundaries.
    pub(super) fn remove_segments(&mut self, records: &Range<u64>) {
        self.queues.retain(|_, queue| {
            for (_, bucket) in queue.buckets.extract_if(records.clone(), |_, _| true) {
                queue.totals.subtract(&bucket.totals);
                self.loaded -= bucket.entries.len();
            }
            !queue.buckets.is_empty()
        });
    }

    /// Returns the key and summary of each queue that has pending batches.
    pub(super) fn queues(&self) -> impl Iterator<Item = (&QueueKey, QueueInfo)> {
        self.queues.iter().filter_map(|(key, queue)| Some((key, QueueInfo::of(queue)?)))
    }

    /// Returns the summary of a queue, or `None` if it has no pending batches.
    pub(super) fn queue(&self, key: &QueueKey) -> Option<QueueInfo> {
        QueueInfo::of(self.queues.get(key)?)
    }
}

/// The oldest and newest pending batch of a queue, and the queue's size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueInfo {
    pub(crate) oldest: Entry,
    pub(crate) newest: Entry,
    /// The total size of the queue's batches in the spool.
    pub(crate) bytes: u64,
    /// The part of `bytes` that is in batches with a record of severity ERROR or above.
    pub(crate) error_bytes: u64,
}

impl QueueInfo {
    fn of(queue: &Queue) -> Option<Self> {
        let (_, first) = queue.buckets.first_key_value()?;
        let (_, last) = queue.buckets.last_key_value()?;
        let FrameTotals { bytes, error_bytes, .. } = queue.totals;
        Some(Self { oldest: first.first, newest: last.last, bytes, error_bytes })
    }
}
