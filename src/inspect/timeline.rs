//! The records of several receivers' directories by time, each once, from the first one on at once.
//!
//! Two steps. What stands next in the files is looked at ahead, see `queue`: whose batch it is,
//! where, and from when. Of that the batches whose time has come are read, see `open_batch`, and
//! their records given out by time, so that batches which cover the same time are merged.
//!
//! Invariants: records of one process and topic come batch by batch in the order of their numbers,
//! and by time within a batch, where one clock was read; so each thread's records keep their order.
//! What arrived later than is looked ahead comes where it stands. Memory is bounded by named
//! constants.

mod open_batch;
mod queue;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;
use std::time::SystemTime;

use crate::inspect::records::CataloguedRecord;
use crate::inspect::records::ReadError;
use crate::inspect::records::Readers;
use crate::inspect::source::SourceError;
use crate::inspect::timeline::open_batch::OpenBatch;
use crate::inspect::timeline::queue::Head;
use crate::inspect::timeline::queue::Origin;
use crate::inspect::timeline::queue::Queue;
use crate::inspect::unread::Unread;
use crate::log_files::Found;

pub(crate) use crate::inspect::timeline::open_batch::TIME_NAME;

const NANOS_PER_MILLI: i64 = 1_000_000;
/// So far ahead of a receiver's clock may those be that stamped its records.
const CLOCKS_DIFFER: Duration = Duration::from_secs(3600);

/// See the module's head.
pub(crate) struct Timeline {
    unread: Unread,
    queue: Queue,
    readers: Readers,
    damaged: u64,
    /// Whether a batch was deleted after it was looked at.
    has_skipped: bool,
    /// Batches without a record of these times are not opened, in milliseconds since 1970.
    times: RangeInclusive<i64>,
}

impl Timeline {
    /// Of all records in `dirs`, or of those of `topic`.
    ///
    /// # Errors
    ///
    /// When a directory cannot be listed.
    pub(crate) fn of(dirs: &[PathBuf], topic: Option<&str>) -> Result<Self, SourceError> {
        let unread = Unread::of(dirs, topic)?;
        let (queue, readers) = (Queue::default(), Readers::default());
        Ok(Self {
            unread,
            queue,
            readers,
            damaged: 0,
            has_skipped: false,
            times: i64::MIN..=i64::MAX,
        })
    }

    /// Passes over files and batches that have nothing of these times, in milliseconds since 1970.
    /// Other batches come whole.
    pub(crate) fn keep_to(&mut self, times: RangeInclusive<i64>) {
        if let Ok(since_ms) = u64::try_from(*times.start()) {
            let since = Duration::from_millis(since_ms).saturating_sub(CLOCKS_DIFFER);
            self.unread.pass_over_older(SystemTime::UNIX_EPOCH + since);
        }
        self.times = times;
    }

    /// Batches that cannot be read and bytes that are no batch, beyond torn ends, so far.
    pub(crate) fn damaged(&self) -> u64 {
        self.damaged
    }

    /// Returns whether records were deleted before they were read, since the last call.
    pub(crate) fn take_skipped(&mut self) -> bool {
        self.unread.take_skipped() | std::mem::take(&mut self.has_skipped)
    }

    /// How many bytes were read, of how many.
    pub(crate) fn progress(&self) -> (u64, u64) {
        self.unread.progress()
    }

    /// Looks for what has come since all records were given out.
    ///
    /// # Errors
    ///
    /// When a directory or file cannot be read.
    pub(crate) fn look_again(&mut self) -> Result<(), SourceError> {
        // Files have grown, and other numbers.
        self.readers = Readers::default();
        self.unread.look_again()
    }

    /// Calls `visit` with the next records; false where none is left.
    ///
    /// # Errors
    ///
    /// What `visit` returned, or why a file cannot be read.
    pub(crate) fn read<E: From<ReadError>>(
        &mut self,
        visit: impl FnMut(&CataloguedRecord<'_>) -> Result<(), E>,
    ) -> Result<bool, E> {
        self.look_ahead().map_err(ReadError::from)?;
        match self.queue.take_head() {
            None => return Ok(false),
            Some((origin, Head::Ahead)) => self.open(origin)?,
            Some((origin, Head::Open(batch))) => self.give_out(origin, batch, visit)?,
        }
        Ok(true)
    }

    /// No partition stays behind what is given out, however much of the others was looked at.
    fn look_ahead(&mut self) -> Result<(), SourceError> {
        while let Some(time) = self.unread.time() {
            let has_come = |next| next <= time.saturating_mul(NANOS_PER_MILLI);
            if self.queue.is_full() && self.queue.next_time().is_some_and(has_come) {
                break;
            }
            let Self { unread, queue, damaged, times, .. } = self;
            unread.read(|index, file, found| {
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

    fn open(&mut self, origin: Origin) -> Result<(), ReadError> {
        let Some(ahead) = self.queue.take_ahead(origin) else { return Ok(()) };
        match OpenBatch::read(&mut self.readers, self.unread.files(), ahead) {
            Ok(Some(batch)) => {
                self.queue.put(origin, batch);
                return Ok(());
            }
            Ok(None) => self.has_skipped = true,
            Err(error @ ReadError::Source(_)) => return Err(error),
            // It was good when it was looked at, so another program has changed the file.
            Err(ReadError::Changed(_) | ReadError::Decompress(_) | ReadError::Record(_)) => {
                self.damaged += 1;
            }
        }
        self.queue.go_on(origin);
        Ok(())
    }

    /// The records of a batch until another origin's turn comes; one at least.
    fn give_out<E: From<ReadError>>(
        &mut self,
        origin: Origin,
        mut batch: OpenBatch,
        mut visit: impl FnMut(&CataloguedRecord<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let turn_ends = self.queue.next_turn();
        loop {
            batch.visit_next(self.unread.files(), &mut visit)?;
            let next = batch.next_time();
            if next.is_none_or(|next| turn_ends.is_some_and(|end| (next, origin) > end)) {
                self.queue.put(origin, batch);
                return Ok(());
            }
        }
    }
}
