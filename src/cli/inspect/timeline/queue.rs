//! The priority queue that merges batches by time.
//!
//! A *chain* is a sequence of batches that must keep their order. A batch is *open* once it has
//! been decompressed for output. The queue holds one *head* per chain, keyed by time: either the
//! chain's next unopened batch or the rest of its open batch.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::time::UNIX_EPOCH;

use logdrive::InstanceId;
use logdrive::internals::cli::batch::Header;
use logdrive::internals::cli::segments::survey::{Owner, Run};

use crate::inspect::catalogue::Entry;
use crate::inspect::duplicates::{ForeignBatchId, SeenRecords};
use crate::inspect::timeline::open_batch::OpenBatch;
use crate::inspect::timeline::outliers::Outliers;
use crate::inspect::timeline::selection::{Candidate, NANOS_PER_MILLI, Selection};
use crate::inspect::timeline::source::Location;

/// The total size on disk of the queued batches at which the queue counts as full.
const AHEAD_BYTES_MAX: u64 = 128 << 20;
/// The number of queued batches at which the queue counts as full.
const AHEAD_MAX: usize = 1 << 16;
/// The memory budget for decompressed batches, in bytes. Once it is reached, their records are
/// emitted before another batch is decompressed, even if that one has earlier records.
const OPEN_BYTES_MAX: usize = 64 << 20;
/// The memory budget for the records of queued batches. Without them, a batch is read again.
const HELD_BYTES_MAX: usize = 32 << 20;
/// The memory budget for queued batches that cannot be read again.
const KEPT_BYTES_MAX: usize = 128 << 20;
/// How many queued batches of a chain `hold_next` considers.
const HELD_BATCHES_MAX: usize = 128;

/// Identifies a sequence of batches that must be emitted in order, whatever their timestamps.
/// Different sequences are merged by time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum BatchChain {
    /// The batches of one instance in one topic. The second field is a `Location::order`.
    Process(InstanceId, usize),
    /// A batch that is ordered by time alone, because not all of its records come from the same
    /// logdrive instance. The field is a serial number that makes the key unique.
    Batch(u64),
}

/// The location of a batch that the scanner has found and whose records are yet to be emitted.
pub(super) struct QueuedBatch {
    /// The batch's `Turn::file`.
    pub file: usize,
    /// The byte position of the batch in its file.
    pub position: u64,
    /// The parts of the batch to emit. Records that were seen before are left out.
    pub entries: Vec<Entry>,
    /// The selected records, if they are held in memory.
    pub selection: Option<Box<Selection>>,
    /// The batch itself, if it cannot be read again.
    pub kept: Option<Box<KeptBatch>>,
    bytes: u64,
    /// The timestamp of the batch's oldest record, in Unix nanoseconds.
    starts: i64,
    /// The modification time of its file, in Unix nanoseconds.
    stored: i64,
}

pub(super) struct KeptBatch {
    pub header: Header,
    pub encoded: Vec<u8>,
}

/// The batch that comes next in a `BatchChain`, a sequence of batches with a fixed order.
pub(super) enum Head {
    /// The batch is still on disk, and must be read and decompressed first.
    Queued,
    /// The batch is decompressed and has records left to emit.
    Open(OpenBatch),
}

/// Orders the queued batches.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueueKey {
    chain: BatchChain,
    first_record: u64,
    /// A serial number that breaks ties.
    arrival: u64,
}

#[derive(Default)]
pub(super) struct MergeQueue {
    /// The batches that are still on disk.
    ahead: BTreeMap<QueueKey, QueuedBatch>,
    ahead_bytes: u64,
    arrivals: u64,
    /// The next batch of each `BatchChain`, keyed by its next timestamp in Unix nanoseconds.
    heads: BTreeMap<(i64, BatchChain), Head>,
    /// The timestamp in the key of each `BatchChain` in `heads`, so that its entry can be found.
    times: HashMap<BatchChain, i64>,
    /// The rule for the head of each `BatchChain` that has queued batches.
    outliers: HashMap<BatchChain, Outliers>,
    /// The latest time at which a head was taken, in Unix nanoseconds.
    reached: Option<i64>,
    open_bytes: usize,
    held_bytes: usize,
    kept_bytes: usize,
    seen: SeenRecords,
}

impl MergeQueue {
    /// Returns whether the queued batches have reached their maximum number or total size.
    pub(super) fn is_full(&self) -> bool {
        self.ahead_bytes >= AHEAD_BYTES_MAX || self.ahead.len() >= AHEAD_MAX
    }

    /// Returns whether records must be emitted now, even if a partition may have earlier ones.
    pub(super) fn is_over_budget(&self) -> bool {
        self.kept_bytes >= KEPT_BYTES_MAX
    }

    /// Returns the earliest timestamp among the batches that can be emitted next, in Unix
    /// nanoseconds, or `None` if there are none.
    pub(super) fn next_time(&self) -> Option<i64> {
        self.heads.first_key_value().map(|((time, _), _)| *time)
    }

    /// Queues `batch` without the records that were seen before. `index` is the `Turn::file`.
    pub(super) fn add(&mut self, index: usize, file: &Location<'_>, batch: Candidate) {
        let Candidate { position, bytes, header, runs, oldest_ms, selection, encoded, has_key } =
            batch;

        let mut entries = Vec::new();
        for run in &runs {
            for Run { index: first, count, owner } in self.fresh(run, file, &header) {
                entries.push(Entry { file: index, position, index: first, count, owner });
            }
        }

        self.arrivals += 1;
        if entries.is_empty() {
            return;
        }

        let order = if has_key { file.keyed_order } else { file.order };
        let (chain, first_record) = match runs.as_slice() {
            [Run { owner: Owner::Ours { instance, first_record }, .. }, rest @ ..]
                if rest.iter().all(|run| run.owner.instance() == Some(*instance)) =>
            {
                (BatchChain::Process(*instance, order), *first_record)
            }
            _ => (BatchChain::Batch(self.arrivals), 0),
        };

        let starts = oldest_ms.saturating_mul(NANOS_PER_MILLI);
        let modified = file.listed.and_then(|it| it.modified?.duration_since(UNIX_EPOCH).ok());
        let stored = modified.and_then(|it| it.as_nanos().try_into().ok()).unwrap_or(i64::MAX);

        let selection = selection.filter(|it| self.held_bytes + it.bytes() <= HELD_BYTES_MAX);
        self.held_bytes += selection.as_ref().map_or(0, |it| it.bytes());
        // The batch itself is needed only if its records can be had in no other way.
        let encoded = encoded.filter(|_| file.listed.is_none() && selection.is_none());
        let kept = encoded.map(|encoded| Box::new(KeptBatch { header, encoded }));
        self.kept_bytes += kept.as_ref().map_or(0, |it| it.encoded.len());

        self.ahead_bytes += bytes;
        let ahead =
            QueuedBatch { file: index, position, entries, selection, kept, bytes, starts, stored };
        self.ahead.insert(QueueKey { chain, first_record, arrival: self.arrivals }, ahead);
        self.update_outliers(chain);

        // The new batch may precede the chain's current head, or show that it is an outlier.
        let time = self.times.remove(&chain);
        match time.and_then(|time| self.heads.remove(&(time, chain))) {
            Some(Head::Open(batch)) => {
                self.open_bytes -= batch.bytes();
                self.put(chain, batch);
            }
            Some(Head::Queued) | None => self.advance(chain),
        }
    }

    /// Judges the head of `chain` anew, after its queued batches have changed.
    fn update_outliers(&mut self, chain: BatchChain) {
        let Some((_, first)) = self.first_of(chain) else {
            self.outliers.remove(&chain);
            return;
        };

        let starts = self.ahead.range(keys_of(chain)).map(|(_, batch)| batch.starts);
        let outliers = Outliers::before(starts, first.stored, self.reached.unwrap_or(i64::MIN));
        self.outliers.insert(chain, outliers);
    }

    /// Returns which records of the head of `chain` are merged before their time.
    pub(super) fn outliers(&self, chain: BatchChain) -> Outliers {
        self.outliers.get(&chain).copied().unwrap_or(Outliers::NONE)
    }

    /// Forgets how far the merge has come. Call it when the queue is empty.
    pub(super) fn restart(&mut self) {
        self.reached = None;
    }

    /// Calls `load` with the file index and position of the next queued batches of `chain`, and
    /// holds the records that it returns, until they take `bytes_max`.
    pub(super) fn hold_next(
        &mut self,
        chain: BatchChain,
        bytes_max: usize,
        mut load: impl FnMut(usize, u64) -> Option<Box<Selection>>,
    ) {
        let held_max = HELD_BYTES_MAX.min(self.held_bytes + bytes_max);
        for (_, batch) in self.ahead.range_mut(keys_of(chain)).take(HELD_BATCHES_MAX) {
            if self.held_bytes >= held_max {
                break;
            }
            if batch.selection.is_none() {
                batch.selection = load(batch.file, batch.position);
                self.held_bytes += batch.selection.as_ref().map_or(0, |it| it.bytes());
            }
        }
    }

    fn fresh(&mut self, run: &Run, file: &Location<'_>, header: &Header) -> Vec<Run> {
        let Owner::Ours { instance, first_record } = run.owner else {
            let is_fresh = match ForeignBatchId::of(header, run.index, file.partition) {
                Some(id) => self.seen.is_fresh(id),
                None => true,
            };
            return if is_fresh { vec![*run] } else { Vec::new() };
        };

        let records = first_record..first_record.saturating_add(run.count.into());
        let fresh = self.seen.fresh(instance, records);
        let place = |number: u64| u32::try_from(number - first_record).unwrap_or(run.count);
        let as_run = |part: std::ops::Range<u64>| Run {
            index: run.index + place(part.start),
            count: place(part.end) - place(part.start),
            owner: Owner::Ours { instance, first_record: part.start },
        };
        fresh.into_iter().map(as_run).collect()
    }

    /// Removes and returns the batch to process next, as `next_turn` chooses it, and the sequence
    /// of batches that it belongs to.
    pub(super) fn take_head(&mut self) -> Option<(BatchChain, Head)> {
        let (time, chain) = self.next_turn()?;
        let head = self.heads.remove(&(time, chain))?;

        self.times.remove(&chain);
        self.reached = self.reached.max(Some(time));
        if let Head::Open(batch) = &head {
            self.open_bytes -= batch.bytes();
        }
        Some((chain, head))
    }

    /// Returns the key in `heads` of the batch to process next, normally the one with the earliest
    /// timestamp. If the decompressed batches have reached [`OPEN_BYTES_MAX`], the earliest of
    /// those is chosen instead, to free memory.
    pub(super) fn next_turn(&self) -> Option<(i64, BatchChain)> {
        if self.open_bytes >= OPEN_BYTES_MAX
            && let Some((turn, _)) =
                self.heads.iter().find(|(_, head)| matches!(head, Head::Open(_)))
        {
            return Some(*turn);
        }
        self.heads.keys().next().copied()
    }

    /// Removes and returns the first queued batch of `chain`.
    pub(super) fn take_queued(&mut self, chain: BatchChain) -> Option<QueuedBatch> {
        let (&key, _) = self.first_of(chain)?;
        let ahead = self.ahead.remove(&key)?;

        self.ahead_bytes -= ahead.bytes;
        self.kept_bytes -= ahead.kept.as_ref().map_or(0, |it| it.encoded.len());
        self.held_bytes -= ahead.selection.as_ref().map_or(0, |it| it.bytes());
        self.update_outliers(chain);
        Some(ahead)
    }

    /// Puts a decompressed batch back into the queue. If it has no records left, the next batch of
    /// `chain` takes its place.
    pub(super) fn put(&mut self, chain: BatchChain, batch: OpenBatch) {
        match batch.next_time() {
            Some(time) => {
                self.open_bytes += batch.bytes();
                self.set_head(time, chain, Head::Open(batch));
            }
            None => self.advance(chain),
        }
    }

    /// Enters the first queued batch of `chain`, if there is one, into the merge by time.
    pub(super) fn advance(&mut self, chain: BatchChain) {
        if let Some(time) = self.first_of(chain).map(|(_, ahead)| ahead.starts) {
            self.set_head(time, chain, Head::Queued);
        }
    }

    fn set_head(&mut self, time: i64, chain: BatchChain, head: Head) {
        let time = self.outliers(chain).merge_time(time);
        self.times.insert(chain, time);
        self.heads.insert((time, chain), head);
    }

    fn first_of(&self, chain: BatchChain) -> Option<(&QueueKey, &QueuedBatch)> {
        self.ahead.range(keys_of(chain)).next()
    }
}

/// Returns the keys that the batches of `chain` have in `MergeQueue::ahead`.
fn keys_of(chain: BatchChain) -> RangeInclusive<QueueKey> {
    let first = QueueKey { chain, first_record: 0, arrival: 0 };
    let last = QueueKey { chain, first_record: u64::MAX, arrival: u64::MAX };
    first..=last
}
