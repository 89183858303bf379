//! The priority queue that merges batches by time.
//!
//! A *chain* is a sequence of batches that must keep their order. A batch is *open* once it has
//! been decompressed for output. The queue holds one *head* per chain, keyed by time: either the
//! chain's next unopened batch or the rest of its open batch.

use std::collections::{BTreeMap, HashMap};

use crate::inspect::catalogue::Entry;
use crate::inspect::duplicates::{ForeignBatchId, SeenRecords};
use crate::inspect::scanner::ScannedFile;
use crate::inspect::survey;
use crate::inspect::survey::{Owner, Run, SurveyError};
use crate::inspect::timeline::open_batch::{NANOS_PER_MILLI, OpenBatch};
use crate::log_files::StoredBatch;
use crate::primitives::ids::InstanceId;

/// The total size on disk of the queued batches at which the queue counts as full.
const AHEAD_BYTES_MAX: u64 = 128 << 20;
/// The number of queued batches at which the queue counts as full.
const AHEAD_MAX: usize = 1 << 16;
/// The memory budget for decompressed batches, in bytes. Once it is reached, their records are
/// emitted before another batch is decompressed, even if that one has earlier records.
const OPEN_BYTES_MAX: usize = 64 << 20;

/// Identifies a sequence of batches that must be emitted in order, whatever their timestamps.
/// Different sequences are merged by time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum BatchChain {
    /// The batches of one instance in one topic. The second field is the topic's ID.
    Process(InstanceId, usize),
    /// A batch that is ordered by time alone, because not all of its records come from the same
    /// logdrive instance. The field is a serial number that makes the key unique.
    Batch(u64),
}

/// The location of a batch that the scanner has found and whose records are yet to be emitted.
pub(crate) struct QueuedBatch {
    /// The index of the batch's file in `Scanner::files`.
    pub file: usize,
    /// The byte position of the batch in its file.
    pub position: u64,
    /// The parts of the batch to emit. Records that were seen before are left out.
    pub entries: Vec<Entry>,
    bytes: u64,
    /// The timestamp of the batch's oldest record, in Unix nanoseconds.
    starts: i64,
}

/// The batch that comes next in a `BatchChain`, a sequence of batches with a fixed order.
pub(crate) enum Head {
    /// The batch is still on disk, and must be read and decompressed first.
    Queued,
    /// The batch is decompressed and has records left to emit.
    Open(OpenBatch),
}

#[derive(Default)]
pub(crate) struct MergeQueue {
    /// The batches that are still on disk. The key gives their order: the `BatchChain`, the number
    /// of the first record, and a serial number that breaks ties.
    ahead: BTreeMap<(BatchChain, u64, u64), QueuedBatch>,
    ahead_bytes: u64,
    arrivals: u64,
    /// The next batch of each `BatchChain`, keyed by its next timestamp in Unix nanoseconds.
    heads: BTreeMap<(i64, BatchChain), Head>,
    /// The timestamp in the key of each `BatchChain` in `heads`, so that its entry can be found.
    times: HashMap<BatchChain, i64>,
    open_bytes: usize,
    seen: SeenRecords,
    scratch: Vec<u8>,
}

impl MergeQueue {
    /// Returns whether the queued batches have reached their maximum number or total size.
    pub(crate) fn is_full(&self) -> bool {
        self.ahead_bytes >= AHEAD_BYTES_MAX || self.ahead.len() >= AHEAD_MAX
    }

    /// Returns the earliest timestamp among the batches that can be emitted next, in Unix
    /// nanoseconds, or `None` if there are none.
    pub(crate) fn next_time(&self) -> Option<i64> {
        self.heads.first_key_value().map(|((time, _), _)| *time)
    }

    /// Queues `batch` without the records that were seen before. `index` is the index of `file` in
    /// `Scanner::files`. The batch is skipped if all its records are later than `until_ms`.
    pub(crate) fn add(
        &mut self,
        index: usize,
        file: &ScannedFile,
        batch: &StoredBatch<'_>,
        until_ms: i64,
    ) -> Result<(), SurveyError> {
        let survey = survey::survey(&batch.header, batch.body, &mut self.scratch)?;
        // The header has only the first timestamp, which need not be the oldest.
        if survey.oldest_ms > Some(until_ms) {
            return Ok(());
        }
        let mut entries = Vec::new();
        for run in &survey.runs {
            let fresh = self.fresh(run, file, batch);
            entries.extend(fresh.into_iter().map(|Run { index: first, count, owner }| Entry {
                file: index,
                position: batch.position,
                index: first,
                count,
                owner,
            }));
        }
        self.arrivals += 1;
        let (chain, first_record) = match (survey.runs.as_slice(), entries.first()) {
            (_, None) => return Ok(()),
            ([Run { owner: Owner::Ours { instance, first_record }, .. }, rest @ ..], _)
                if rest.iter().all(|run| run.owner.instance() == Some(*instance)) =>
            {
                (BatchChain::Process(*instance, file.topic), *first_record)
            }
            _ => (BatchChain::Batch(self.arrivals), 0),
        };
        let (position, bytes) = (batch.position, batch.end() - batch.position);
        let starts = survey.oldest_ms.unwrap_or_default().saturating_mul(NANOS_PER_MILLI);
        self.ahead_bytes += bytes;
        let ahead = QueuedBatch { file: index, position, entries, bytes, starts };
        self.ahead.insert((chain, first_record, self.arrivals), ahead);
        // The new batch may precede the chain's current head.
        let time = self.times.get(&chain).copied();
        if let Some(Head::Open(_)) = time.and_then(|time| self.heads.get(&(time, chain))) {
            return Ok(());
        }
        if let Some(time) = time {
            self.heads.remove(&(time, chain));
        }
        self.advance(chain);
        Ok(())
    }

    fn fresh(&mut self, run: &Run, file: &ScannedFile, batch: &StoredBatch<'_>) -> Vec<Run> {
        let Owner::Ours { instance, first_record } = run.owner else {
            let name = ForeignBatchId::of(&batch.header, run.index, file.partition);
            let is_fresh = name.is_none_or(|name| self.seen.is_fresh(name));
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
    pub(crate) fn take_head(&mut self) -> Option<(BatchChain, Head)> {
        let turn = self.next_turn()?;
        let head = self.heads.remove(&turn)?;
        self.times.remove(&turn.1);
        if let Head::Open(batch) = &head {
            self.open_bytes -= batch.bytes();
        }
        Some((turn.1, head))
    }

    /// Returns the key in `heads` of the batch to process next, normally the one with the earliest
    /// timestamp. If the decompressed batches have reached [`OPEN_BYTES_MAX`], the earliest of
    /// those is chosen instead, to free memory.
    pub(crate) fn next_turn(&self) -> Option<(i64, BatchChain)> {
        let mut heads = self.heads.iter();
        let is_open = |(_, head): &(_, &Head)| matches!(head, Head::Open(_));
        let open = (self.open_bytes >= OPEN_BYTES_MAX).then(|| heads.find(is_open)).flatten();
        open.or_else(|| self.heads.iter().next()).map(|(turn, _)| *turn)
    }

    /// Removes and returns the first queued batch of `chain`.
    pub(crate) fn take_queued(&mut self, chain: BatchChain) -> Option<QueuedBatch> {
        let key = *self.first_of(chain)?.0;
        let ahead = self.ahead.remove(&key)?;
        self.ahead_bytes -= ahead.bytes;
        Some(ahead)
    }

    /// Puts a decompressed batch back into the queue. If it has no records left, the next batch of
    /// `chain` takes its place.
    pub(crate) fn put(&mut self, chain: BatchChain, batch: OpenBatch) {
        match batch.next_time() {
            Some(time) => {
                self.open_bytes += batch.bytes();
                self.set_head(time, chain, Head::Open(batch));
            }
            None => self.advance(chain),
        }
    }

    /// Enters the first queued batch of `chain`, if there is one, into the merge by time.
    pub(crate) fn advance(&mut self, chain: BatchChain) {
        if let Some(time) = self.first_of(chain).map(|(_, ahead)| ahead.starts) {
            self.set_head(time, chain, Head::Queued);
        }
    }

    fn set_head(&mut self, time: i64, chain: BatchChain, head: Head) {
        self.times.insert(chain, time);
        self.heads.insert((time, chain), head);
    }

    fn first_of(&self, chain: BatchChain) -> Option<(&(BatchChain, u64, u64), &QueuedBatch)> {
        let first = self.ahead.range((chain, 0, 0)..).next();
        first.filter(|((of, ..), _)| *of == chain)
    }
}
