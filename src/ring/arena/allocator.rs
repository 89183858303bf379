//! Allocates a sparse arena's memory on demand, and returns idle memory to the system.
//!
//! Invariant: no byte is read or written before it is allocated, because touching a hole on a full
//! tmpfs raises SIGBUS. The ring directory and the descriptor table grow as prefixes, whose lengths
//! are in the header. Chunks are allocated one by one (see `pool`).

use std::io;
use std::sync::atomic::{AtomicU32, Ordering};

use once_cell::race::OnceBox;

use crate::primitives::ids::RingId;
use crate::ring::arena::budget::Budget;
use crate::ring::layout::{self, Description};
use crate::ring::pool::ChunkPool;
use crate::ring::position::SingleWriterAtomic;
use crate::ring::raw::Memory;
use crate::sys::memory::page_bytes;

/// The arena's table of rings and its table of call-site descriptors get their memory in steps of
/// this many bytes.
const PREFIX_STEP_BYTES: usize = 4096;
/// The number of chunks that are backed by memory in addition to one chunk per thread, in an arena
/// that allocates on demand.
///
/// The first is for the ring that threads share if they cannot get their own. The second lets a
/// ring continue when its chunk is full. The third makes up for rounding when the number of chunks
/// reserved for WARN and above is computed.
const EXTRA_CHUNKS: u32 = 3;
/// The maximum number of free chunks whose memory is returned to the operating system at a time.
/// This limits the resulting pause of the batcher to about 1 ms.
const RETURNED_CHUNKS_MAX: u32 = 128;
/// A growing arena checks the shared budget after this many chunks, and can exceed it by as many.
const UNCHECKED_CHUNKS_MAX: u32 = 8;

/// A table in the arena that is allocated incrementally from its start: the ring directory or the
/// call-site descriptors.
#[derive(Clone, Copy)]
pub(super) enum Prefix {
    Rings,
    Sites,
}

/// Where a [`Prefix`] lies in the arena.
struct Place {
    /// The offset of the header field that counts the table's allocated bytes.
    length_at: usize,
    table_at: usize,
    /// The table's full size.
    table_bytes: usize,
}

/// Allocates memory for the parts of an arena's sparse file before they are written, and frees the
/// memory of unused chunks. It borrows its state from the `Arena`.
#[derive(Clone, Copy)]
pub(crate) struct Allocator<'a> {
    pub(super) memory: &'a Memory,
    pub(super) description: &'a Description,
    pub(super) pool: &'a ChunkPool,
    pub(super) budget: &'a OnceBox<Budget>,
    /// The number of rings that are not free.
    pub(super) rings_held: &'a AtomicU32,
    /// The percentage of chunks that is reserved for severity WARN and above.
    pub(super) reserve_percent: u32,
}

impl<'a> Allocator<'a> {
    /// Allocates the initial memory of an arena whose file is sparse. This covers the header, the
    /// topic names, the first page of the ring and descriptor tables, the state of each
    /// destination, and enough chunks for one thread to log.
    pub(super) fn allocate_start(&self) -> io::Result<()> {
        self.memory.allocate(0, self.description.ring_at(RingId(0)))?;
        for prefix in [Prefix::Rings, Prefix::Sites] {
            let Place { length_at, table_at, .. } = self.locate(prefix);
            self.memory.allocate(table_at, PREFIX_STEP_BYTES)?;
            self.memory.word(length_at).store_release(PREFIX_STEP_BYTES as u64);
        }

        if self.description.sections > 0 {
            let at = self.description.section_at(0);
            self.memory.allocate(at, self.description.arena_bytes() - at)?;
        }

        if !self.allocate_for_rings(1) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    /// Backs enough chunks with memory that `rings` threads, each with its own ring, can keep
    /// logging even if no more memory can be allocated later. Returns `false` if tmpfs has no room.
    pub(super) fn allocate_for_rings(&self, rings: u32) -> bool {
        let chunks = self.chunks_for_rings(rings);
        while self.memory.is_sparse() && !self.pool.has_backed(chunks) {
            let Some(chunk) = self.pool.take_cold(0, |it| self.allocate_chunk(it)) else {
                return self.pool.has_backed(chunks);
            };
            self.pool.give(chunk);
        }
        true
    }

    /// Returns how many chunks must be backed by memory so that each of `rings` rings can hold one.
    /// The result includes a margin, because records below WARN must leave some chunks free for
    /// more severe ones.
    fn chunks_for_rings(&self, rings: u32) -> u32 {
        (rings + EXTRA_CHUNKS) * 200 / (200 - self.reserve_percent)
    }

    /// Locates the table of rings or of call-site descriptors, as chosen by `prefix`.
    fn locate(&self, prefix: Prefix) -> Place {
        let description = &self.description;
        match prefix {
            Prefix::Rings => Place {
                length_at: layout::RINGS_ALLOCATED_AT,
                table_at: description.ring_at(RingId(0)),
                table_bytes: description.ring_count as usize * layout::RING_BYTES,
            },
            Prefix::Sites => {
                // Older formats end before the table.
                let table_at = description.sites_at();
                let table_bytes = description.sites_bytes().min(self.memory.len() - table_at);
                Place { length_at: layout::SITES_ALLOCATED_AT, table_at, table_bytes }
            }
        }
    }

    /// Returns how many leading bytes of one of the arena's tables are backed by memory. Only those
    /// bytes may be accessed. `prefix` chooses the table of rings or of call-site descriptors.
    pub(super) fn allocated(&self, prefix: Prefix) -> usize {
        let Place { length_at, table_bytes, .. } = self.locate(prefix);
        match self.memory.word(length_at).load_acquire() {
            0 => table_bytes,
            allocated => allocated.min(table_bytes as u64) as usize,
        }
    }

    /// Backs at least the first `bytes` bytes of one of the arena's tables with memory. `prefix`
    /// chooses the table of rings or of call-site descriptors. Fails if the table is smaller than
    /// `bytes`, the arena may not grow, or tmpfs is full.
    pub(super) fn extend(&self, prefix: Prefix, bytes: usize) -> io::Result<()> {
        let Place { length_at, table_at, table_bytes } = self.locate(prefix);
        let allocated = self.allocated(prefix);
        if bytes <= allocated {
            return Ok(());
        }
        if bytes > table_bytes || self.pool.is_exhausted() {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let end = bytes.next_multiple_of(PREFIX_STEP_BYTES).min(table_bytes);
        if let Err(error) = self.memory.allocate(table_at + allocated, end - allocated) {
            self.pool.set_exhausted(true);
            return Err(error);
        }

        // Release: pairs with the load in `allocated`.
        self.memory.word(length_at).fetch_max(end as u64, Ordering::Release);
        Ok(())
    }

    /// Backs the arena's byte range `at..at + bytes` with memory, for example for a flight recorder
    /// buffer. Fails if the arena may not grow or tmpfs is full.
    pub(in crate::ring) fn allocate_more(&self, at: usize, bytes: usize) -> io::Result<()> {
        if !self.memory.is_sparse() {
            return Ok(());
        }
        if self.pool.is_exhausted() {
            return Err(io::ErrorKind::StorageFull.into());
        }

        self.memory.allocate(at, bytes)
    }

    /// Backs the arena's whole table of rings with memory. This is needed before the arena replaces
    /// one whose file was truncated or deleted, because each old ring's position is then written to
    /// the table.
    pub(crate) fn allocate_directory(&self) -> io::Result<()> {
        self.extend(Prefix::Rings, self.locate(Prefix::Rings).table_bytes)
    }

    /// Backs `chunk` with memory. Returns `false` if tmpfs has no room.
    pub(super) fn allocate_chunk(&self, chunk: u32) -> bool {
        if self.memory.allocate(self.description.chunk_at(chunk), layout::CHUNK_BYTES).is_err() {
            return false;
        }

        // Other processes may be growing too. The checks begin below the guaranteed size, so that
        // the reserve for WARN lies within it.
        if let Some(budget) = self.budget()
            && self.pool.has_backed(chunks_in(budget.guaranteed_bytes) / 2)
            && self.pool.cold().is_multiple_of(UNCHECKED_CHUNKS_MAX)
            && let Some(room_bytes) = budget.measure_room()
        {
            self.limit_growth(room_bytes);
        }
        true
    }

    pub(crate) fn budget(&self) -> Option<&'a Budget> {
        self.budget.get()
    }

    /// Subjects the arena to `budget`, or gives the one that it has the same measurement.
    pub(crate) fn set_budget(&self, budget: Budget) {
        let measurement = budget.measurement();
        let budget = self.budget.get_or_init(|| Box::new(budget));
        budget.update(measurement);
        self.limit_growth(budget.room_at(measurement.free_bytes));
    }

    /// Returns whether the arena has more than half of the memory that it could have now.
    pub(crate) fn holds_more_than_is_left(&self) -> bool {
        self.pool.has_backed(self.pool.count() / 2)
    }

    /// Lets the arena grow by `room_bytes`, or to its guaranteed size. That also resumes growth
    /// after a failed allocation.
    pub(crate) fn limit_growth(&self, room_bytes: u64) {
        let guaranteed_bytes = self.budget().map_or(0, |budget| budget.guaranteed_bytes);
        self.pool.limit_growth(chunks_in(room_bytes), chunks_in(guaranteed_bytes));
    }

    /// Returns whether the shared budget has room for `bytes`.
    pub(in crate::ring) fn has_budget_for(&self, bytes: usize) -> bool {
        self.budget().and_then(Budget::measure_room).is_none_or(|room| room >= bytes as u64)
    }

    /// Allocates memory for free chunks until `chunks` of them are ready for log calls, or until no
    /// more can be allocated.
    pub(crate) fn warm_up(&self, chunks: u32) {
        for _ in self.pool.warm()..chunks {
            let Some(chunk) = self.pool.take_cold(0, |it| self.allocate_chunk(it)) else { return };
            self.pool.give(chunk);
        }
    }

    /// Returns the memory of surplus free chunks to the operating system, a limited amount per
    /// call. At least `chunks` free chunks keep their memory, or more if the existing rings need
    /// them.
    pub(crate) fn cool_down(&self, chunks: u32) {
        // Relaxed: a ring that is obtained meanwhile allocates for itself.
        let for_rings = self.chunks_for_rings(self.rings_held.load(Ordering::Relaxed));
        let kept = chunks.max(for_rings.saturating_sub(self.pool.used()));

        for _ in 0..self.pool.warm().saturating_sub(kept).min(RETURNED_CHUNKS_MAX) {
            // Chunks are aligned to 4 KiB. A larger page reaches into this many on either side.
            let neighbours_max = (page_bytes() / layout::CHUNK_BYTES) as u32;
            self.pool.cool(neighbours_max, |chunks| {
                let at = self.description.chunk_at(chunks.start);
                self.memory.deallocate(at, chunks.len() * layout::CHUNK_BYTES);
            });
        }
    }

    /// Like [`Allocator::cool_down`], but all at once, because another process needs the memory.
    pub(crate) fn return_surplus(&self, chunks: u32) {
        for _ in 0..self.pool.warm().div_ceil(RETURNED_CHUNKS_MAX) {
            self.cool_down(chunks);
        }
    }

    /// Forbids or allows further allocation. Allowing it also resumes growth after a failed
    /// allocation.
    pub(crate) fn allow_growth(&self, is_allowed: bool) {
        self.pool.set_exhausted(!is_allowed);
    }
}

fn chunks_in(bytes: u64) -> u32 {
    u32::try_from(bytes / layout::CHUNK_BYTES as u64).unwrap_or(u32::MAX)
}

#[cfg(all(test, not(loom), not(miri), not(logdrive_posix), target_os = "linux"))]
#[allow(clippy::unwrap_used, reason = "helpers of tests are tests")]
mod tests {
    use std::os::unix::fs::MetadataExt;
    use std::sync::Arc;

    use crate::primitives::ids::InstanceId;
    use crate::ring::position::SingleWriterAtomic;
    use crate::ring::tests::{drain_all, info};
    use crate::ring::{Arena, Consumer, Options, Refusal, RingWriter};
    use crate::sys::memory::mapping::Mapping;
    use crate::sys::memory::page_bytes;

    /// Several tests share `/dev/shm`, which has 64 MiB in a container.
    const OPTIONS: Options = Options {
        bytes: 8 << 20,
        threads_max: 4096,
        reserve_percent: 10,
        record_bytes_max: 1 << 18,
    };

    struct Sparse {
        arena: Arc<Arena>,
        dir: tempfile::TempDir,
    }

    impl Sparse {
        fn new() -> Self {
            let dir = tempfile::tempdir_in("/dev/shm").unwrap();
            let map = |bytes| Mapping::create_sparse(&dir.path().join("arena"), bytes);
            Self { arena: Arena::create(InstanceId([7; 16]), &OPTIONS, map).unwrap().into(), dir }
        }

        fn kib(&self) -> u64 {
            self.dir.path().join("arena").metadata().unwrap().blocks() / 2
        }

        fn thread(&self) -> RingWriter {
            let mut writer = RingWriter::obtain(self.arena.clone()).unwrap();
            writer.push(&info(b"first")).unwrap();
            writer
        }
    }

    fn burst(writer: &mut RingWriter) -> usize {
        std::iter::from_fn(|| writer.push(&info(&[b'x'; 200])).ok()).count()
    }

    /// The most that an idle arena holds. Each of its parts is rounded to whole pages.
    fn idle_kib_max() -> u64 {
        208 + 12 * page_bytes() as u64 / 1024
    }

    #[test]
    fn memory_follows_a_burst_and_is_returned() {
        let sparse = Sparse::new();
        let mut writer = sparse.thread();
        assert!(sparse.kib() <= idle_kib_max(), "{} KiB", sparse.kib());
        let accepted = burst(&mut writer);
        assert!(accepted >= 30_000, "{accepted}");
        let mut consumer = Consumer::new(sparse.arena.clone());
        let (records, positions) = drain_all(&mut consumer);
        assert_eq!(records.len(), accepted + 1);
        consumer.release(&positions);
        (0..100).for_each(|_| sparse.arena.allocator().cool_down(2));
        assert!(sparse.kib() <= idle_kib_max(), "{} KiB", sparse.kib());
        writer.push(&info(&[b'y'; 100_000])).unwrap();
        assert_eq!(drain_all(&mut consumer).0, [vec![b'y'; 100_000]]);
    }

    #[test]
    fn memory_is_returned_in_any_order_and_chunks_in_use_keep_their_bytes() {
        for seed in 0..10 {
            let sparse = Sparse::new();
            let allocator = sparse.arena.allocator();
            let take = || allocator.pool.take(0, |chunk| allocator.allocate_chunk(chunk));
            let mut chunks = Vec::from_iter(std::iter::from_fn(take));
            fastrand::Rng::with_seed(seed).shuffle(&mut chunks);
            let outer_words = |chunk| {
                let [start, end] = [chunk, chunk + 1].map(|it| allocator.description.chunk_at(it));
                [start, end - 8].map(|at| allocator.memory.word(at))
            };
            for word in chunks.iter().copied().flat_map(outer_words) {
                word.store_release(7);
            }

            for chunk in chunks {
                let found = outer_words(chunk).map(|word| word.load_acquire());
                assert_eq!(found, [7, 7], "seed {seed}, chunk {chunk}");
                allocator.pool.give(chunk);
                allocator.cool_down(0);
            }
            assert!(sparse.kib() <= idle_kib_max(), "seed {seed}: {} KiB", sparse.kib());
        }
    }

    #[test]
    fn a_burst_fits_beside_any_number_of_idle_threads() {
        let sparse = Sparse::new();
        let mut busy = sparse.thread();
        let mut idle =
            Vec::from_iter(std::iter::from_fn(|| RingWriter::obtain(sparse.arena.clone())));
        idle.iter_mut().for_each(|thread| thread.push(&info(b"once")).unwrap());
        assert!(idle.len() > 187 && burst(&mut busy) > 12_500);
    }

    #[test]
    fn recovery_reads_every_ring_and_allocates_nothing() {
        let sparse = Sparse::new();
        let threads = Vec::from_iter((0..40).map(|_| sparse.thread()));
        let before = sparse.kib();
        let mapping = Mapping::open(&sparse.dir.path().join("arena")).unwrap();
        let orphan = Arc::new(Arena::open(mapping, &OPTIONS).unwrap());
        orphan.sites().snapshot();
        orphan.refused(Refusal::RingFull);
        assert_eq!(drain_all(&mut Consumer::adopt(orphan, &[])).0.len(), threads.len());
        assert_eq!(sparse.kib(), before);
    }

    #[test]
    fn another_threads_failing_allocation_makes_no_room_for_a_ring() {
        let sparse = Sparse::new();
        let _first = sparse.thread();
        let failing_allocation = |_| {
            sparse.arena.allocator().allow_growth(false);
            assert!(RingWriter::obtain(sparse.arena.clone()).is_none());
            false
        };
        assert_eq!(sparse.arena.pool().take_cold(0, failing_allocation), None);
    }

    #[test]
    fn an_arena_that_may_not_grow_refuses_and_reuses_what_it_has() {
        let sparse = Sparse::new();
        let mut writer = sparse.thread();
        let mut consumer = Consumer::new(sparse.arena.clone());
        sparse.arena.allocator().allow_growth(false);
        let before = sparse.kib();
        for _round in 0..3 {
            assert!((200..300).contains(&burst(&mut writer)));
            let positions = drain_all(&mut consumer).1;
            consumer.release(&positions);
        }
        assert_eq!(sparse.kib(), before);
        sparse.arena.allocator().allow_growth(true);
        writer.push(&info(&[b'y'; 100_000])).unwrap();
    }
}
