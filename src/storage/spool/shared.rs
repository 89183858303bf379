//! The state that the writer and the reader of a spool share.
//!
//! Only the writer stores to the atomics, except for the two counters of file sizes.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crossbeam_queue::{ArrayQueue, SegQueue};

use crate::storage::spool::disk_status::DiskStatus;
use crate::storage::spool::segment::{FreeSegment, Segment};
use crate::storage::spool::store::CopiedRange;
use crate::sys::sync::mutex::Mutex;

/// The most released segments that are kept for reuse. The rest are removed, so that a spool
/// shrinks after an outage.
const FREE_SEGMENTS_MAX: usize = 4;

/// The channel between [`Writer`](super::Writer) and [`Reader`](super::Reader).
#[derive(Debug)]
pub(crate) struct SharedState {
    /// The total number of bytes, across all segments, that the writer has made visible to the
    /// reader.
    published: AtomicU64,
    /// The total number of records that the writer has made visible to the reader.
    records: AtomicU64,
    /// The total number of batches that the writer has made visible to the reader.
    batches: AtomicU64,
    /// The size of this spool, in bytes, at which the application's spools together fill half of
    /// their quota. It tells the sender when to compact segments.
    crowded_above_bytes: AtomicU64,
    /// Set when the writer will commit nothing more.
    is_closed: AtomicBool,
    /// The total size of all segments that were created or recovered.
    created_bytes: AtomicU64,
    /// The total size of all segments that were removed.
    removed_bytes: AtomicU64,
    /// New segments for the reader, in order. Each one counts towards the quota, which therefore
    /// bounds this queue.
    new_segments: SegQueue<Arc<Segment>>,
    /// Released segments for the writer to reuse.
    free: ArrayQueue<FreeSegment>,
    disk_status: Arc<DiskStatus>,
    /// The segment number and bytes of the latest commit, cached so that the reader need not read
    /// them back. It is used only for segments that are not mapped.
    newest: Mutex<Option<(u64, CopiedRange)>>,
}

impl SharedState {
    /// Creates the shared state from the record count, batch count and total segment size that the
    /// spool starts with.
    pub(crate) fn new(records: u64, batches: u64, segment_bytes: u64) -> Self {
        Self {
            published: AtomicU64::new(0),
            records: AtomicU64::new(records),
            batches: AtomicU64::new(batches),
            crowded_above_bytes: AtomicU64::new(u64::MAX),
            is_closed: AtomicBool::new(false),
            created_bytes: AtomicU64::new(segment_bytes),
            removed_bytes: AtomicU64::new(0),
            new_segments: SegQueue::new(),
            free: ArrayQueue::new(FREE_SEGMENTS_MAX),
            disk_status: Arc::new(DiskStatus::new()),
            newest: Mutex::default(),
        }
    }

    /// Caches the bytes that the writer has just written to an unmapped `segment`, so that the
    /// reader need not read them back from the file. Does nothing if `copied` is `None`.
    pub(crate) fn set_newest(&self, segment: u64, copied: Option<CopiedRange>) {
        if let Some(copied) = copied {
            *self.newest.lock() = Some((segment, copied));
        }
    }

    /// Takes the cached copy of the bytes that the writer committed last, if it includes the byte
    /// `range` of `segment`. This saves the reader from reading them back from the file.
    pub(crate) fn take_newest(&self, segment: u64, range: &Range<usize>) -> Option<CopiedRange> {
        let mut newest = self.newest.lock();
        let is_wanted = |(number, copied): &mut (u64, CopiedRange)| {
            *number == segment && copied.contains(range)
        };
        newest.take_if(is_wanted).map(|(_, copied)| copied)
    }

    pub(crate) fn disk_status(&self) -> &Arc<DiskStatus> {
        &self.disk_status
    }

    /// Makes the committed data visible to the reader. `position` is the total number of bytes that
    /// this process has committed, and `records` and `batches` are the spool's new totals. Called
    /// by the writer.
    pub(crate) fn publish(&self, position: u64, records: u64, batches: u64) {
        self.records.store(records, Ordering::Relaxed);
        self.batches.store(batches, Ordering::Relaxed);
        // Release: pairs with `published`, which then sees these counts, the new segments and their
        // bytes.
        self.published.store(position, Ordering::Release);
    }

    /// Returns the total number of bytes, across all segments, that the writer has made visible to
    /// the reader. Every segment that holds those bytes has already been pushed to `new_segments`.
    pub(crate) fn published(&self) -> u64 {
        // Acquire: pairs with the store in `publish`.
        self.published.load(Ordering::Acquire)
    }

    /// Returns the total numbers of records and batches that the writer has made visible to the
    /// reader. If the caller has just called [`SharedState::published`], the counts cover at least
    /// the bytes that it returned.
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.records.load(Ordering::Relaxed), self.batches.load(Ordering::Relaxed))
    }

    /// Passes a new segment from the writer to the reader.
    pub(crate) fn push_new_segment(&self, segment: Arc<Segment>) {
        self.new_segments.push(segment);
    }

    /// Takes the next segment that the writer has started. Called by the reader.
    pub(crate) fn pop_new_segment(&self) -> Option<Arc<Segment>> {
        self.new_segments.pop()
    }

    /// Offers a released segment to the writer for reuse. Gives the segment back as the error if
    /// `FREE_SEGMENTS_MAX` segments are already waiting.
    pub(crate) fn offer_free(&self, segment: FreeSegment) -> Result<(), FreeSegment> {
        self.free.push(segment)
    }

    /// Takes a released segment for reuse. Called by the writer.
    pub(crate) fn take_free(&self) -> Option<FreeSegment> {
        self.free.pop()
    }

    /// Returns the number of freed segments that wait for reuse. The reader adds segments and the
    /// writer takes them, on different threads, so the result may be outdated at once.
    pub(crate) fn free_count(&self) -> usize {
        self.free.len()
    }

    /// Returns the total size of the spool's segments in bytes.
    pub(crate) fn used_bytes(&self) -> u64 {
        // Relaxed: a file is removed before it is counted as removed, and the kernel orders that.
        let removed = self.removed_bytes.load(Ordering::Relaxed);
        self.created_bytes.load(Ordering::Relaxed).saturating_sub(removed)
    }

    /// Sets the size of this spool, in bytes, above which the application's spools together use
    /// more than half of their quota. Called by the writer.
    pub(crate) fn set_crowded_above(&self, bytes: u64) {
        // Relaxed: a hint for when to compact.
        self.crowded_above_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Whether the application's spools together use more than half of their quota.
    pub(crate) fn is_crowded(&self) -> bool {
        self.used_bytes() > self.crowded_above_bytes()
    }

    pub(crate) fn crowded_above_bytes(&self) -> u64 {
        // Relaxed: as in `set_crowded_above`.
        self.crowded_above_bytes.load(Ordering::Relaxed)
    }

    /// Tells the reader that the writer will publish nothing more.
    pub(crate) fn close(&self) {
        // Release: pairs with `is_closed`, which then sees the last `publish`.
        self.is_closed.store(true, Ordering::Release);
    }

    /// Whether the writer has closed the spool, and will make no more data visible to the reader.
    ///
    /// The reader must call this before it loads the amount of visible data with
    /// [`SharedState::published`]. In the other order, it could miss the last commit.
    pub(crate) fn is_closed(&self) -> bool {
        // Acquire: pairs with `close`.
        self.is_closed.load(Ordering::Acquire)
    }

    pub(crate) fn count_created(&self, bytes: u64) {
        // Relaxed: as in `used_bytes`.
        self.created_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn count_removed(&self, bytes: u64) {
        // Relaxed: as in `used_bytes`.
        self.removed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}
