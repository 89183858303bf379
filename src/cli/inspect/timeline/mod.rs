//! Streams the records of receiver directories or Kafka topics in time order, without duplicates.
//!
//! It works in three stages. A `source` reads ahead. `workers` decompress what it has read, and
//! find the batches with records that the search selects (see `selection`). Their positions and
//! earliest timestamps are queued (see `queue`). When a batch reaches the front of the queue, its
//! records are read again unless they are still in memory (see `open_batch`), and merged by time
//! with those of other such batches.
//!
//! The batches of one instance and topic are emitted in record number order, and the records within
//! a batch by time, so each thread's records keep their order. A batch stored later than the
//! read-ahead window covers is emitted out of order. Memory is bounded by the limits in `queue`.

mod open_batch;
mod outliers;
mod queue;
mod selection;
mod source;
pub(crate) mod tail;
mod workers;

use std::ops::RangeInclusive;
use std::path::PathBuf;

use logdrive::internals::cli::batch::{HEADER_BYTES, Origin};
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::time::Clock;

use crate::inspect::gaps::Numbers;
use crate::inspect::records::{CataloguedRecord, ReadError, Readers};
use crate::inspect::timeline::open_batch::OpenBatch;
use crate::inspect::timeline::queue::{BatchChain, Head, KeptBatch, MergeQueue, QueuedBatch};
use crate::inspect::timeline::selection::{NANOS_PER_MILLI, Searcher, Selection};
pub(crate) use crate::inspect::timeline::selection::{Places, Selector, TIME_NAME};
use crate::inspect::timeline::source::Files;
pub(crate) use crate::inspect::timeline::source::{Location, Source};
use crate::inspect::timeline::workers::Workers;

/// How much of a chain is kept from a decompressed block. Other chains may displace the block
/// before the chain's next batch is due.
const KEPT_BYTES_MAX: usize = 32 << 10;

/// A time-ordered cursor over the records of a [`Source`].
pub(crate) struct Timeline {
    source: Box<dyn Source>,
    workers: Workers,
    queue: MergeQueue,
    readers: Readers,
    searcher: Searcher,
    damaged: u64,
    records_read: u64,
    listed_ms: i64,
    numbers: Numbers,
    /// Whether the file of a queued batch was deleted before the batch's records could be read.
    has_skipped: bool,
    /// The requested time range, in Unix milliseconds. Batches that lie wholly before or after it
    /// are skipped.
    times: RangeInclusive<i64>,
}

impl Timeline {
    /// Opens a timeline over the receiver directories `dirs`. If `topic` is given, other topics are
    /// skipped, and so are the files that have no records from `since_ms` on. If `selector` is
    /// given, only the records that it selects are returned.
    ///
    /// # Errors
    ///
    /// When a directory cannot be listed.
    pub(crate) fn of(
        dirs: &[PathBuf],
        topic: Option<&str>,
        since_ms: i64,
        selector: Option<Box<dyn Selector>>,
    ) -> Result<Self, SourceError> {
        let numbers = Numbers::with_ends(dirs)?;
        let files = Files::since(dirs, topic, since_ms)?;
        Ok(Self { numbers, ..Self::new(Box::new(files), selector) })
    }

    /// Like [`Timeline::of`], but also leaves the older batches at the start of each file unread.
    ///
    /// # Errors
    ///
    /// When a directory or file cannot be read.
    pub(crate) fn of_tail(
        dirs: &[PathBuf],
        topic: Option<&str>,
        since_ms: i64,
        selector: Option<Box<dyn Selector>>,
    ) -> Result<Self, SourceError> {
        let numbers = Numbers::with_ends(dirs)?;
        let mut files = Files::since(dirs, topic, since_ms)?;
        files.scanner.skip_leading(since_ms)?;
        files.skipped_before_ms = Some(since_ms);
        Ok(Self { numbers, ..Self::new(Box::new(files), selector) })
    }

    /// Like [`Timeline::of`], for any source.
    pub(crate) fn new(source: Box<dyn Source>, selector: Option<Box<dyn Selector>>) -> Self {
        let searcher = Searcher::new(selector);
        Self {
            source,
            workers: Workers::start(&searcher),
            queue: MergeQueue::default(),
            readers: Readers::default(),
            searcher,
            damaged: 0,
            records_read: 0,
            listed_ms: now_ms(),
            numbers: Numbers::default(),
            has_skipped: false,
            times: i64::MIN..=i64::MAX,
        }
    }

    /// Skips the batches that lie wholly before or after `times`, in Unix milliseconds.
    /// All records of the other batches are returned, even those outside the range.
    pub(crate) fn restrict_to(&mut self, times: RangeInclusive<i64>) {
        self.times = times;
    }

    pub(crate) fn source(&self) -> &dyn Source {
        &*self.source
    }

    /// Returns when the data was last listed, in Unix milliseconds.
    pub(crate) fn listed_ms(&self) -> i64 {
        self.listed_ms
    }

    /// Returns the range that was given to [`Timeline::restrict_to`].
    pub(crate) fn times(&self) -> &RangeInclusive<i64> {
        &self.times
    }

    /// Returns the record numbers of the batches that were read so far.
    pub(crate) fn numbers(&mut self) -> &mut Numbers {
        if let Some(time_ms) = self.source.absent_before_ms() {
            self.numbers.omit_before(time_ms);
        }
        &mut self.numbers
    }

    /// Returns the number of unreadable batches and damaged byte ranges found so far. An incomplete
    /// batch at the end of a partition's last segment does not count.
    pub(crate) fn damaged(&self) -> u64 {
        self.damaged
    }

    /// Returns the number of records that were searched so far, including duplicates.
    pub(crate) fn records_read(&self) -> u64 {
        self.records_read
    }

    /// Returns whether records were deleted before they were read, since the last call.
    pub(crate) fn take_skipped(&mut self) -> bool {
        let has_source_skipped = self.source.take_skipped();
        std::mem::take(&mut self.has_skipped) || has_source_skipped
    }

    /// Returns the number of bytes scanned so far and the total size of the listed files.
    pub(crate) fn progress(&self) -> (u64, u64) {
        self.source.progress()
    }

    /// Checks for new data. Call it after [`Timeline::read`] has returned false.
    ///
    /// # Errors
    ///
    /// When a directory or file cannot be read.
    pub(crate) fn rescan(&mut self) -> Result<(), SourceError> {
        // The cached readers are stale: files have grown, and their indices change.
        self.readers = Readers::default();
        self.queue.restart();
        self.listed_ms = now_ms();
        self.source.rescan()
    }

    /// Advances by one step: either decompresses the next batch, or calls `visit` with one or more
    /// records in time order. Returns false if no records remain.
    ///
    /// # Errors
    ///
    /// The error of `visit`, or a [`ReadError`].
    pub(crate) fn read<E: From<ReadError>>(
        &mut self,
        visit: impl FnMut(&CataloguedRecord<'_>, Option<Origin<'_>>) -> Result<(), E>,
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
        loop {
            while !self.workers.is_full()
                && let Some(turn) = self.source.read()?
            {
                self.workers.submit(turn, self.times.clone());
            }

            let Some(time) = self.workers.next_time() else { return Ok(()) };
            let has_come = |next| next <= time.saturating_mul(NANOS_PER_MILLI);
            let is_due = self.queue.is_full() && self.queue.next_time().is_some_and(has_come);
            if is_due || self.queue.is_over_budget() {
                return Ok(());
            }

            let Some((file, findings)) = self.workers.take() else { return Ok(()) };
            self.damaged += findings.damaged;
            self.records_read += findings.records;
            if findings.has_omitted {
                self.numbers.omit_before(*self.times.start());
            }
            for span in findings.spans {
                self.numbers.add(span);
            }
            for candidate in findings.candidates {
                self.queue.add(file, &self.source.location(file), candidate);
            }
        }
    }

    fn open(&mut self, chain: BatchChain) -> Result<(), ReadError> {
        let Some(QueuedBatch { file, position, entries, selection, kept, .. }) =
            self.queue.take_queued(chain)
        else {
            return Ok(());
        };

        let selection = match (selection, kept) {
            (Some(selection), _) => Ok(Some(selection)),
            (None, Some(kept)) => self.select(file, &kept).map(Some),
            (None, None) => self.read_again(chain, file, position),
        };

        match selection {
            Ok(Some(selection)) => {
                self.queue.put(chain, OpenBatch::new(selection, entries));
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

    fn select(&mut self, file: usize, batch: &KeptBatch) -> Result<Box<Selection>, ReadError> {
        let selection = self.searcher.select(&batch.header, &batch.encoded[HEADER_BYTES..]);
        let path = &self.source.location(file).source.path;
        selection.map(Box::new).map_err(|_| ReadError::Changed(path.clone()))
    }

    /// Reads the selected records of a queued batch. Returns `None` if its file was deleted.
    fn read_again(
        &mut self,
        chain: BatchChain,
        file: usize,
        position: u64,
    ) -> Result<Option<Box<Selection>>, ReadError> {
        let Self { source, queue, readers, searcher, .. } = self;
        let selection = load(readers, searcher, &**source, file, position)?;

        if readers.has_decompressed(file, position) {
            // An error occurs again, and is reported, when that batch is due.
            queue.hold_next(chain, KEPT_BYTES_MAX, |file, position| {
                if !readers.has_decompressed(file, position) {
                    return None;
                }
                load(readers, searcher, &**source, file, position).ok()?
            });
        }
        Ok(selection)
    }

    /// Calls `visit` with the next record of `batch`, and continues with the following ones until
    /// another batch in the merge queue has an earlier record. The rest goes back into the queue.
    fn emit<E: From<ReadError>>(
        &mut self,
        chain: BatchChain,
        mut batch: OpenBatch,
        mut visit: impl FnMut(&CataloguedRecord<'_>, Option<Origin<'_>>) -> Result<(), E>,
    ) -> Result<(), E> {
        let turn_ends = self.queue.next_turn();
        let outliers = self.queue.outliers(chain);
        loop {
            batch.visit_next(&*self.source, &mut visit)?;

            let is_turn_over = match batch.next_time() {
                Some(time) => turn_ends.is_some_and(|end| (outliers.merge_time(time), chain) > end),
                None => true,
            };
            if is_turn_over {
                self.queue.put(chain, batch);
                return Ok(());
            }
        }
    }
}

fn now_ms() -> i64 {
    Clock::start().wall_nanos().cast_signed() / NANOS_PER_MILLI
}

fn load(
    readers: &mut Readers,
    searcher: &mut Searcher,
    source: &dyn Source,
    file: usize,
    position: u64,
) -> Result<Option<Box<Selection>>, ReadError> {
    let Some(listed) = source.location(file).listed else { return Ok(None) };
    let Some(batch) = readers.listed_batch(file, listed, position)? else {
        return Ok(None);
    };
    match searcher.select(&batch.header, batch.body) {
        Ok(selection) => Ok(Some(Box::new(selection))),
        Err(_) => Err(ReadError::Changed(listed.source.path.clone())),
    }
}
