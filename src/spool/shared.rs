//! What the writer and the reader of one spool share.
//!
//! Invariant: each word here has one writer, named beside it, but for the sizes of the files.

use std::ops::Range;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;

use crossbeam_queue::ArrayQueue;
use crossbeam_queue::SegQueue;

use crate::spool::condition::Condition;
use crate::spool::segment::FreeSegment;
use crate::spool::segment::Segment;
use crate::spool::store::Copied;
use crate::sys::mutex::Mutex;

/// Released segments kept for another use; more are removed, so that a spool shrinks after an
/// outage.
const FREE_SEGMENTS_MAX: usize = 4;

/// The meeting place of [`Writer`](super::Writer) and [`Reader`](super::Reader).
#[derive(Debug)]
pub(crate) struct Shared {
    /// The writer's: how much of the stream of committed bytes is published.
    published: AtomicU64,
    /// The writer's: records published.
    records: AtomicU64,
    /// The writer's: batches published.
    batches: AtomicU64,
    /// The writer's: what is left of half the quota after the other spools of the same name.
    ample_bytes: AtomicU64,
    /// The writer's: it commits nothing more.
    is_closed: AtomicBool,
    /// Either's: bytes of segment files created, those found by recovery included.
    created_bytes: AtomicU64,
    /// Either's: bytes of segment files removed.
    removed_bytes: AtomicU64,
    /// From the writer to the reader: segments in the order of their numbers. The quota bounds it:
    /// each entry is a file.
    arrivals: SegQueue<Arc<Segment>>,
    /// From the reader to the writer: released segments.
    free: ArrayQueue<FreeSegment>,
    /// How the disk does.
    condition: Arc<Condition>,
    /// From the reader to the writer: the directory to go on in.
    home: Mutex<Option<PathBuf>>,
    /// From the writer to the reader: the newest group, with its segment's number, where it is
    /// behind `pread`.
    newest: Mutex<Option<(u64, Copied)>>,
}

impl Shared {
    /// For a spool that holds `records` in `batches` already, in `segment_bytes` of files.
    pub(crate) fn new(records: u64, batches: u64, segment_bytes: u64) -> Self {
        Self {
            published: AtomicU64::new(0),
            records: AtomicU64::new(records),
            batches: AtomicU64::new(batches),
            ample_bytes: AtomicU64::new(u64::MAX),
            is_closed: AtomicBool::new(false),
            created_bytes: AtomicU64::new(segment_bytes),
            removed_bytes: AtomicU64::new(0),
            arrivals: SegQueue::new(),
            free: ArrayQueue::new(FREE_SEGMENTS_MAX),
            condition: Arc::default(),
            home: Mutex::default(),
            newest: Mutex::default(),
        }
    }

    /// The writer is to go on in `dir`.
    pub(crate) fn set_home(&self, dir: &Path) {
        *self.home.lock() = Some(dir.to_owned());
    }

    /// The directory to go on in, where that is another one.
    pub(crate) fn take_home(&self) -> Option<PathBuf> {
        self.home.lock().take()
    }

    /// Writer: what it wrote last to `segment`, so that a reader who keeps up need not read it.
    pub(crate) fn set_newest(&self, segment: u64, copied: Option<Copied>) {
        if let Some(copied) = copied {
            *self.newest.lock() = Some((segment, copied));
        }
    }

    /// Reader: what was written last, where that is `range` of `segment`.
    pub(crate) fn take_newest(&self, segment: u64, range: &Range<usize>) -> Option<Copied> {
        let mut newest = self.newest.lock();
        let is_wanted =
            |(number, copied): &mut (u64, Copied)| *number == segment && copied.shows(range);
        newest.take_if(is_wanted).map(|(_, copied)| copied)
    }

    /// How the disk does.
    pub(crate) fn condition(&self) -> &Arc<Condition> {
        &self.condition
    }

    /// Writer: everything committed up to `position` may be read.
    pub(crate) fn publish(&self, position: u64, records: u64, batches: u64) {
        self.records.store(records, Ordering::Relaxed);
        self.batches.store(batches, Ordering::Relaxed);
        // Release: shows the counts above, the arrivals pushed and the bytes frozen before to the
        // load in `published`.
        self.published.store(position, Ordering::Release);
    }

    /// Reader: how far it may read. All segments up to there have arrived.
    pub(crate) fn published(&self) -> u64 {
        // Acquire: with the store in `publish`.
        self.published.load(Ordering::Acquire)
    }

    /// Records and batches published, at least up to the last [`Shared::published`].
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.records.load(Ordering::Relaxed), self.batches.load(Ordering::Relaxed))
    }

    /// Writer: hands a new segment over.
    pub(crate) fn arrive(&self, segment: Arc<Segment>) {
        self.arrivals.push(segment);
    }

    /// Reader: the next segment.
    pub(crate) fn next_arrival(&self) -> Option<Arc<Segment>> {
        self.arrivals.pop()
    }

    /// Reader: offers a released segment; back where enough are free.
    pub(crate) fn offer_free(&self, segment: FreeSegment) -> Result<(), FreeSegment> {
        self.free.push(segment)
    }

    /// Writer: a released segment.
    pub(crate) fn take_free(&self) -> Option<FreeSegment> {
        self.free.pop()
    }

    /// How many released segments wait for another use; the other side may change it at once.
    pub(crate) fn free_count(&self) -> usize {
        self.free.len()
    }

    /// Bytes of all segment files.
    pub(crate) fn used_bytes(&self) -> u64 {
        // Relaxed: the file is gone before the reader counts it; the kernel orders that.
        let removed = self.removed_bytes.load(Ordering::Relaxed);
        self.created_bytes.load(Ordering::Relaxed).saturating_sub(removed)
    }

    /// Writer: the spool counts as crowded if it uses more than `bytes`.
    pub(crate) fn set_ample_bytes(&self, bytes: u64) {
        // Relaxed: a hint for when to compact.
        self.ample_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Whether the spools of this name use more than half of their quota.
    pub(crate) fn is_crowded(&self) -> bool {
        // Relaxed: as in `set_ample_bytes`.
        self.used_bytes() > self.ample_bytes.load(Ordering::Relaxed)
    }

    /// Writer: the published position is final.
    pub(crate) fn close(&self) {
        // Release: pairs with `is_closed`, which then sees the last `publish`.
        self.is_closed.store(true, Ordering::Release);
    }

    /// Reader: whether the writer has closed. Call it before [`Shared::published`].
    pub(crate) fn is_closed(&self) -> bool {
        // Acquire: pairs with `close`.
        self.is_closed.load(Ordering::Acquire)
    }

    /// A file was created.
    pub(crate) fn count_created(&self, bytes: u64) {
        // Relaxed: as in `used_bytes`.
        self.created_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// A file was removed.
    pub(crate) fn count_removed(&self, bytes: u64) {
        // Relaxed: as in `used_bytes`.
        self.removed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}
