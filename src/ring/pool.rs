//! The free chunks of an arena, in two lock-free stacks (Treiber's, with a tag).
//!
//! *Warm* chunks have memory, and *cold* chunks may have none yet. Warm ones are taken first, last
//! in first out, so that a chunk is reused while it is in the cache.
//!
//! The pool is in private memory, because recovery never allocates chunks.
//!
//! With pages of 16 or 64 KiB, adjacent chunks share a page, which can be freed only while no ring
//! can get any of them. [`ChunkPool::cool`] therefore locks a chunk's cold neighbours. A log call
//! never waits for such a lock: it takes another chunk.

use std::ops::Range;

use crate::primitives::sync::{AtomicU8, AtomicU32, AtomicU64, Ordering};
use crate::ring::layout;
use crate::sys::memory::link::Link;
use crate::sys::memory::prefetch;

/// The number of bits for a chunk index or a number of chunks. Each stack of free chunks packs one
/// of each into its 64-bit head, `Top`.
const COUNT_BITS: u32 = 19;
const COUNT_MASK: u64 = (1 << COUNT_BITS) - 1;
const _: () = assert!(layout::CHUNKS_MAX as u64 <= COUNT_MASK);

/// The state of a chunk that is in the cold stack, or about to enter or leave it.
const COLD: u8 = 0;
/// The state of a cold chunk whose pages are being freed.
const LOCKED: u8 = 1;
/// The state of a chunk that was taken from the cold stack, until it returns there.
const TAKEN: u8 = 2;

/// The number of withheld chunks while no memory can be allocated at all.
const EXHAUSTED: u32 = u32::MAX;

/// The free chunks of an arena. Each is in exactly one of two stacks: `warm` if its memory is
/// allocated, and otherwise `cold`. The fields share a cache line.
#[repr(C, align(64))]
pub(crate) struct ChunkPool {
    /// The head ([`Top`]) of the stack of free chunks that are backed by memory.
    warm: AtomicU64,
    /// The head ([`Top`]) of the stack of free chunks that need memory allocated before use.
    cold: AtomicU64,
    /// The number of cold chunks that can get no memory for now, and so do not count as free.
    withheld: AtomicU32,
    /// The number of chunks that have memory. The stacks cannot tell, because a chunk is in neither
    /// during its allocation, which may fail.
    backed: AtomicU32,
    /// The links of the `warm` and `cold` stacks, indexed by chunk. For a free chunk, the element
    /// is the [`Link`] to the next chunk down in its stack.
    below: Box<[AtomicU32]>,
    /// [`COLD`], [`LOCKED`] or [`TAKEN`], indexed by chunk.
    states: Box<[AtomicU8]>,
}

/// The head of a stack. From the lowest bit, it holds the [`Link`] to the top chunk, the stack's
/// length, and a tag. The tag changes with every update, which prevents the ABA problem.
#[derive(Clone, Copy)]
struct Top(u64);

impl Top {
    #[inline]
    fn chunk(self) -> Option<u32> {
        Link((self.0 & COUNT_MASK) as u32).index()
    }

    fn free(self) -> u32 {
        (self.0 >> COUNT_BITS & COUNT_MASK) as u32
    }

    /// Returns the stack's new head after a push or pop, with the ABA tag incremented. `free` is
    /// the new length of the stack. `link` leads to its top chunk, if it has any.
    fn followed_by(self, link: Link<u32>, free: u32) -> Self {
        let tag = (self.0 >> (2 * COUNT_BITS)).wrapping_add(1);
        Self(tag << (2 * COUNT_BITS) | u64::from(free) << COUNT_BITS | u64::from(link.0))
    }
}

impl ChunkPool {
    /// Creates a pool in which the chunks `0..count` are all free and not yet backed by memory.
    /// Chunk 0 is handed out first. `count` must not exceed [`layout::CHUNKS_MAX`].
    pub(crate) fn new(count: u32) -> Self {
        let link_to = |chunk: u32| if chunk < count { Link::to(chunk) } else { Link::NONE };
        Self {
            warm: AtomicU64::new(0),
            cold: AtomicU64::new(Top(0).followed_by(link_to(0), count).0),
            withheld: AtomicU32::new(0),
            backed: AtomicU32::new(0),
            below: (0..count).map(|chunk| AtomicU32::new(link_to(chunk + 1).0)).collect(),
            states: (0..count).map(|_| AtomicU8::new(COLD)).collect(),
        }
    }

    /// Returns the number of usable chunks, in use or free.
    pub(crate) fn count(&self) -> u32 {
        self.below.len() as u32 - self.withheld().min(len(&self.cold))
    }

    /// Returns the number of chunks that can be taken. Like all counts here, it may be stale.
    pub(crate) fn free(&self) -> u32 {
        self.warm() + self.usable_cold()
    }

    /// Returns the number of chunks that rings hold.
    pub(crate) fn used(&self) -> u32 {
        (self.below.len() as u32).saturating_sub(self.warm() + len(&self.cold))
    }

    /// Returns whether at least `chunks` chunks have memory, or all of them.
    pub(crate) fn has_backed(&self, chunks: u32) -> bool {
        // Relaxed: a count.
        self.backed.load(Ordering::Relaxed) >= chunks.min(self.below.len() as u32)
    }

    /// Returns the number of free chunks that are already backed by memory.
    pub(crate) fn warm(&self) -> u32 {
        len(&self.warm)
    }

    /// Returns the number of chunks that have no memory.
    pub(crate) fn cold(&self) -> u32 {
        len(&self.cold)
    }

    #[inline]
    fn usable_cold(&self) -> u32 {
        len(&self.cold).saturating_sub(self.withheld())
    }

    #[inline]
    fn withheld(&self) -> u32 {
        // Relaxed: a hint. A stale value costs one refusal or one failed allocation.
        self.withheld.load(Ordering::Relaxed)
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.withheld() == EXHAUSTED
    }

    /// Lets `more` further chunks get memory, or as many as make `total_min` in all. The reserves
    /// for WARN and for quiet rings then apply to that smaller pool.
    pub(crate) fn limit_growth(&self, more: u32, total_min: u32) {
        let withheld_max = (self.below.len() as u32).saturating_sub(total_min);
        let withheld = len(&self.cold).saturating_sub(more).min(withheld_max);
        // Relaxed: see `withheld`.
        self.withheld.store(withheld, Ordering::Relaxed);
    }

    /// Sets whether memory is exhausted. While `is_exhausted` is true, the pool hands out only
    /// chunks that are already backed by memory.
    pub(crate) fn set_exhausted(&self, is_exhausted: bool) {
        // Relaxed: see `withheld`.
        self.withheld.store(if is_exhausted { EXHAUSTED } else { 0 }, Ordering::Relaxed);
    }

    /// Takes a chunk unless that would leave fewer than `floor` free. An unallocated chunk is first
    /// passed to `allocate`, which returns whether it succeeded.
    #[inline]
    pub(crate) fn take(&self, floor: u32, allocate: impl FnOnce(u32) -> bool) -> Option<u32> {
        self.take_warm(floor)
            .or_else(|| self.take_cold(floor.saturating_sub(self.warm()), allocate))
            // A chunk may have been returned while another thread took the last cold one.
            .or_else(|| self.take_warm(floor))
    }

    /// Takes a free chunk that is already backed by memory. Returns `None` if there is none, or if
    /// fewer than `floor` chunks would remain free.
    #[inline(always)]
    pub(crate) fn take_warm(&self, floor: u32) -> Option<u32> {
        self.pop(&self.warm, floor.saturating_sub(self.usable_cold()))
    }

    /// Returns the chunk that [`ChunkPool::take_warm`] would take now, and prefetches its link.
    #[inline(always)]
    pub(crate) fn peek_warm(&self) -> Option<u32> {
        // Relaxed: a hint.
        let chunk = Top(self.warm.load(Ordering::Relaxed)).chunk()?;
        prefetch::for_read(self.below.get(chunk as usize)?);
        Some(chunk)
    }

    /// Takes a free chunk that needs memory, and calls `allocate` with its index to provide that
    /// memory. Returns `None` if fewer than `floor` such chunks would remain, or if memory is
    /// exhausted.
    ///
    /// If `allocate` returns `false`, the chunk is put back and memory counts as exhausted until
    /// the caller resets that with `set_exhausted(false)`.
    #[cold]
    pub(crate) fn take_cold(&self, floor: u32, allocate: impl FnOnce(u32) -> bool) -> Option<u32> {
        let chunk = self.pop_cold(floor.saturating_add(self.withheld()))?;
        if allocate(chunk) {
            // Relaxed: a count.
            self.backed.fetch_add(1, Ordering::Relaxed);
            return Some(chunk);
        }

        self.set_exhausted(true);
        self.push_cold(chunk);
        None
    }

    /// Puts an allocated chunk back into the pool.
    pub(crate) fn give(&self, chunk: u32) {
        self.push(&self.warm, chunk);
    }

    /// Gives up the memory of one free chunk, if any has memory. `deallocate` gets that chunk and
    /// the cold ones that adjoin it, up to `neighbours_max` on each side. They all stay in the
    /// pool, but no ring can take them while `deallocate` runs.
    pub(crate) fn cool(&self, neighbours_max: u32, deallocate: impl FnOnce(Range<u32>)) {
        let Some(chunk) = self.pop(&self.warm, 0) else { return };
        // Relaxed: a count.
        self.backed.fetch_sub(1, Ordering::Relaxed);

        let lowest = chunk.saturating_sub(neighbours_max);
        let highest = (chunk + neighbours_max).min(self.states.len() as u32 - 1);
        let (mut first, mut last) = (chunk, chunk);
        while first > lowest && self.lock_if_cold(first - 1) {
            first -= 1;
        }
        while last < highest && self.lock_if_cold(last + 1) {
            last += 1;
        }

        deallocate(first..last + 1);

        for neighbour in (first..chunk).chain(chunk + 1..=last) {
            self.unlock(neighbour);
        }
        self.push_cold(chunk);
    }

    fn lock_if_cold(&self, chunk: u32) -> bool {
        let state = &self.states[chunk as usize];
        // Acquire: pairs with the release in `push_cold`, so the chunk's last use has ended.
        state.compare_exchange(COLD, LOCKED, Ordering::Acquire, Ordering::Relaxed).is_ok()
    }

    fn unlock(&self, chunk: u32) {
        // AcqRel: pairs with the swap in `pop_cold`, whichever comes first.
        let was_popped = self.states[chunk as usize].swap(COLD, Ordering::AcqRel) == TAKEN;
        if was_popped {
            self.push(&self.cold, chunk);
        }
    }

    /// Pops cold chunks until one is not locked. [`ChunkPool::unlock`] pushes the others back.
    fn pop_cold(&self, floor: u32) -> Option<u32> {
        loop {
            let chunk = self.pop(&self.cold, floor)?;
            // AcqRel: pairs with the swap in `unlock`, so pages are allocated after they are freed.
            if self.states[chunk as usize].swap(TAKEN, Ordering::AcqRel) == COLD {
                return Some(chunk);
            }
        }
    }

    fn push_cold(&self, chunk: u32) {
        // Release: pairs with the acquire in `lock_if_cold`.
        self.states[chunk as usize].store(COLD, Ordering::Release);
        self.push(&self.cold, chunk);
    }

    #[inline(always)]
    fn pop(&self, stack: &AtomicU64, floor: u32) -> Option<u32> {
        // Acquire: pairs with the release in `push`, so the consumer's reads of the chunk are
        // finished.
        let mut top = Top(stack.load(Ordering::Acquire));
        loop {
            let chunk = top.chunk()?;
            if top.free() <= floor {
                return None;
            }

            // Relaxed: published by the `push` whose `top` was acquired; a stale one fails below.
            let below = Link(self.below[chunk as usize].load(Ordering::Relaxed));
            let next = top.followed_by(below, top.free() - 1);
            // AcqRel/Acquire: as above, and publishes the rest of the stack to the next taker.
            match stack.compare_exchange_weak(top.0, next.0, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return Some(chunk),
                Err(changed) => top = Top(changed),
            }
        }
    }

    fn push(&self, stack: &AtomicU64, chunk: u32) {
        // Relaxed: the exchange below publishes or retries.
        let mut top = Top(stack.load(Ordering::Relaxed));
        loop {
            let link = top.chunk().map_or(Link::NONE, Link::to);
            // Relaxed: published by the release of the exchange below.
            self.below[chunk as usize].store(link.0, Ordering::Relaxed);
            let next = top.followed_by(Link::to(chunk), top.free() + 1);
            // Release: pairs with the acquire in `pop`. AcqRel keeps the release sequence.
            match stack.compare_exchange_weak(top.0, next.0, Ordering::AcqRel, Ordering::Relaxed) {
                Ok(_) => return,
                Err(changed) => top = Top(changed),
            }
        }
    }
}

#[inline]
fn len(stack: &AtomicU64) -> u32 {
    // Relaxed: a hint; taking a chunk decides by its own read-modify-write.
    Top(stack.load(Ordering::Relaxed)).free()
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::collections::HashSet;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn every_chunk_is_handed_out_once_and_the_reserve_is_kept() {
        let pool = ChunkPool::new(10);
        let taken: HashSet<u32> = std::iter::from_fn(|| pool.take(3, |_| true)).collect();
        assert_eq!(taken.len(), 7);
        assert_eq!(pool.free(), 3);
        let rest: HashSet<u32> = std::iter::from_fn(|| pool.take(0, |_| true)).collect();
        assert_eq!(rest.len(), 3);
        assert!(taken.is_disjoint(&rest));
        pool.give(4);
        assert_eq!(pool.take(0, |_| true), Some(4), "last in, first out");
    }

    #[test]
    fn only_cold_chunks_are_allocated_and_a_failure_is_not_repeated() {
        let pool = ChunkPool::new(6);
        let unexpected = |_| panic!("an allocation");
        pool.give(pool.take_cold(0, |_| true).unwrap());
        assert_eq!(pool.take(5, unexpected), Some(0), "cold chunks count towards the floor");
        assert_eq!(pool.take(0, |_| false), None);
        assert_eq!((pool.count(), pool.free(), pool.used()), (1, 0, 1));
        assert_eq!(pool.take(0, unexpected), None);
        pool.give(0);
        pool.cool(0, |chunks| assert_eq!((chunks, pool.warm()), (0..1, 0)));
        pool.set_exhausted(false);
        assert_eq!((pool.count(), pool.free(), pool.warm()), (6, 6, 0));
    }

    #[test]
    fn a_chunk_is_deallocated_with_its_cold_neighbours_only() {
        let pool = ChunkPool::new(8);
        while pool.take(0, |_| true).is_some() {}
        pool.give(6);

        for (chunk, expected) in [(1, 1..2), (3, 3..4), (2, 1..4), (0, 0..3), (4, 2..5), (7, 7..8)]
        {
            let mut deallocated = None;
            pool.give(chunk);
            pool.cool(2, |chunks| deallocated = Some(chunks));
            assert_eq!(deallocated, Some(expected));
        }
    }

    #[test]
    fn a_taker_passes_over_locked_chunks_which_are_free_afterwards() {
        let pool = ChunkPool::new(4);
        pool.give(pool.take(0, |_| true).unwrap());

        pool.cool(2, |chunks| assert_eq!((chunks, pool.take(0, |_| true)), (0..3, Some(3))));

        let mut free = Vec::from_iter(std::iter::from_fn(|| pool.take(0, |_| true)));
        free.sort_unstable();
        assert_eq!(free, [0, 1, 2]);
    }

    #[test]
    fn threads_never_share_a_chunk() {
        let pool = Arc::new(ChunkPool::new(8));
        let owners: Arc<Vec<std::sync::atomic::AtomicU32>> =
            Arc::new((0..8).map(|_| std::sync::atomic::AtomicU32::new(0)).collect());
        let threads: Vec<_> = (1..=4)
            .map(|me| {
                let (pool, owners) = (pool.clone(), owners.clone());
                std::thread::Builder::new()
                    .spawn(move || {
                        let rounds = if cfg!(miri) { 100 } else { 20_000 };
                        for _ in 0..rounds {
                            if let Some(chunk) = pool.take(0, |_| true) {
                                let owner = &owners[chunk as usize];
                                assert_eq!(owner.swap(me, Ordering::Relaxed), 0);
                                assert_eq!(owner.swap(0, Ordering::Relaxed), me);
                                pool.give(chunk);
                            }
                        }
                    })
                    .unwrap()
            })
            .collect();
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        assert_eq!(pool.free(), 8);
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use loom::sync::Arc;

    #[test]
    fn loom_two_takers_and_a_giver_never_share_a_chunk() {
        loom::model(|| {
            let pool = Arc::new(ChunkPool::new(2));
            let held = pool.take(0, |_| true).unwrap();
            let taker = {
                let pool = pool.clone();
                loom::thread::spawn(move || pool.take(0, |_| true))
            };
            pool.give(held);
            let mine = pool.take(0, |_| true);
            let theirs = taker.join().unwrap();
            assert!(mine.is_some() && theirs.is_some());
            assert_ne!(mine, theirs);
            assert_eq!(pool.free(), 0);
        });
    }

    #[test]
    fn loom_a_taken_chunk_keeps_its_memory_while_a_neighbour_is_cooled() {
        loom::model(|| {
            let pool = Arc::new(ChunkPool::new(3));
            let contents = Arc::new([0; 3].map(AtomicU32::new));
            pool.give(pool.take(0, |_| true).unwrap());

            let taker = {
                let (pool, contents) = (pool.clone(), contents.clone());
                loom::thread::spawn(move || {
                    let chunk = pool.take_cold(0, |_| true).unwrap();
                    contents[chunk as usize].store(7, Ordering::Relaxed);
                    chunk
                })
            };
            pool.cool(1, |chunks| {
                chunks.for_each(|chunk| contents[chunk as usize].store(0, Ordering::Relaxed));
            });

            let taken = taker.join().unwrap();
            assert_eq!(contents[taken as usize].load(Ordering::Relaxed), 7);
            assert_eq!(pool.free(), 2);
        });
    }
}
