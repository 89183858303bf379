//! Streams the records of several receiver directories in time order, without duplicates.
//!
//! It works in two stages. The scanner reads ahead and queues the position and earliest timestamp
//! of each batch (see `queue`). When a batch reaches the front of the queue it is decompressed (see
//! `open_batch`), and its records are merged by time with those of other decompressed batches.
//!
//! The batches of one instance and topic are emitted in record number order, and the records within
//! a batch by time, so each thread's records keep their order. A batch stored later than the
//! read-ahead window covers is emitted out of order. Memory is bounded by the limits in `queue`.

mod open_batch;
mod queue;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use crate::inspect::records::{CataloguedRecord, ReadError, Readers};
use crate::inspect::scanner::Scanner;
use crate::inspect::source::SourceError;
use crate::inspect::timeline::open_batch::{NANOS_PER_MILLI, OpenBatch};
use crate::inspect::timeline::queue::{BatchChain, Head, MergeQueue, QueuedBatch};
use crate::log_files::Found;

pub(crate) use crate::inspect::timeline::open_batch::TIME_NAME;

/// How far a producer's clock may be ahead of the receiver's. A file is skipped as too old only if
/// it was last modified more than this long before the requested time range.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(3600);

/// A time-ordered cursor over the records of several directories.
pub(crate) struct Timeline {
    scanner: Scanner,
    queue: MergeQueue,
    readers: Readers,
    damaged: u64,
    /// Whether the file of a queued batch was deleted before the batch's records could be read.
    has_skipped: bool,
    /// The requested time range, in Unix milliseconds. Batches that lie wholly before or after it
    /// are skipped.
    times: RangeInclusive<i64>,
}

impl Timeline {
    /// Opens a timeline over the receiver directories `dirs`. If `topic` is given, other topics are
    /// skipped.
    ///
    /// # Errors
    ///
    /// When a directory cannot be listed.
    pub(crate) fn of(dirs: &[PathBuf], topic: Option<&str>) -> Result<Self, SourceError> {
        let scanner = Scanner::of(dirs, topic)?;
        let (queue, readers) = (MergeQueue::default(), Readers::default());
        Ok(Self {
            scanner,
            queue,
            readers,
            damaged: 0,
            has_skipped: false,
            times: i64::MIN..=i64::MAX,
        })
    }

    /// Skips the files and batches that lie wholly before or after `times`, in Unix milliseconds.
    /// All records of the other batches are returned, even those outside the range.
    pub(crate) fn restrict_to(&mut self, times: RangeInclusive<i64>) {
        if let Ok(since_ms) = u64::try_from(*times.start()) {
            let since = Duration::from_millis(since_ms).saturating_sub(CLOCK_SKEW_MAX);
            self.scanner.skip_older(SystemTime::UNIX_EPOCH + since);
        }
        self.times = times;
    }

    /// Returns the number of unreadable batches and damaged byte ranges found so far. An incomplete
    /// batch at the end of a partition's last segment does not count.
    pub(crate) fn damaged(&self) -> u64 {
        self.damaged
    }

    /// Returns whether records were deleted before they were read, since the last call.
    pub(crate) fn take_skipped(&mut self) -> bool {
        self.scanner.take_skipped() | std::mem::take(&mut self.has_skipped)
    }

    /// Returns the number of bytes scanned so far and the total size of the listed files.
    pub(crate) fn progress(&self) -> (u64, u64) {
        self.scanner.progress()
    }

    /// Checks for new data. Call it after [`Timeline::read`] has returned false.
    ///
    /// # Errors
    ///
    /// When a directory or file cannot be read.
    pub(crate) fn rescan(&mut self) -> Result<(), SourceError> {
        // The cached readers are stale: files have grown, and their indices change.
        self.readers = Readers::default();
        self.scanner.rescan()
    }

    /// Advances by one step: either decompresses the next batch, or calls `visit` with one or more
    /// records in time order. Returns false if no records remain.
    ///
    /// # Errors
    ///
    /// The error of `visit`, or a [`ReadError`].
    pub(crate) fn read<E: From<ReadError>>(
        &mut self,
        visit: impl FnMut(&CataloguedRecord<'_>) -> Result<(), E>,
    ) -> Result<bool, E> {
        self.read_ahead().map_err(ReadError::from)?;
        match self.queue.take_head() {
            None => return Ok(false),
            Some((chain, Head::Queued)) => self.open(chain)?,
            Some((chain, Head::Open(batch))) => self.emit(chain, batch, visit)?,
        }
        Ok(true)
    }

    /// Scans further batches into the merge queue until it is full. If a partition has not yet been
    /// scanned up to the time of the next record to emit, scanning continues even then, because
    /// that partition may hold an earlier record.
    fn read_ahead(&mut self) -> Result<(), SourceError> {
        while let Some(time) = self.scanner.time() {
            let has_come = |next| next <= time.saturating_mul(NANOS_PER_MILLI);
            if self.queue.is_full() && self.queue.next_time().is_some_and(has_come) {
                break;
            }
            let Self { scanner, queue, damaged, times, .. } = self;
            scanner.read(|index, file, found| {
                let is_good = match found {
                    Found::Batch(batch) if batch.header.max_timestamp < *times.start() => true,
                    Found::Batch(batch) => queue.add(index, file, batch, *times.end()).is_ok(),
                    Found::Damaged { .. } | Found::Torn { .. } => false,
                };
                *damaged += u64::from(!is_good);
            })?;
        }
        Ok(())
    }

    fn open(&mut self, chain: BatchChain) -> Result<(), ReadError> {
        let Some(QueuedBatch { file, position, entries, .. }) = self.queue.take_queued(chain)
        else {
            return Ok(());
        };
        match OpenBatch::read(&mut self.readers, self.scanner.files(), file, position, entries) {
            Ok(Some(batch)) => {
                self.queue.put(chain, batch);
                return Ok(());
            }
            Ok(None) => self.has_skipped = true,
            Err(error @ ReadError::Source(_)) => return Err(error),
            // The batch was valid when it was queued, so another program changed the file.
            Err(ReadError::Changed(_) | ReadError::Decompress(_) | ReadError::Record(_)) => {
                self.damaged += 1;
            }
        }
        self.queue.advance(chain);
        Ok(())
    }

    /// Calls `visit` with the next record of `batch`, and continues with the following ones until
    /// another batch in the merge queue has an earlier record. The rest goes back into the queue.
    fn emit<E: From<ReadError>>(
        &mut self,
        chain: BatchChain,
        mut batch: OpenBatch,
        mut visit: impl FnMut(&CataloguedRecord<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let turn_ends = self.queue.next_turn();
        loop {
            batch.visit_next(self.scanner.files(), &mut visit)?;
            let next = batch.next_time();
            if next.is_none_or(|next| turn_ends.is_some_and(|end| (next, chain) > end)) {
                self.queue.put(chain, batch);
                return Ok(());
            }
        }
    }
}
