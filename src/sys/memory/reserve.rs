//! Memory that can be allocated and freed without a lock.
//!
//! A signal handler may have interrupted `malloc`, which then keeps its lock. The C library's
//! [allocator](super::allocator) therefore uses this reserve for each thread's first
//! [`THREAD_BYTES`], because a crash handler cannot choose its thread. While a handler waits for
//! the background threads, they use it too, and postpone their calls of `free` ([`avoid_malloc`]).
//!
//! Nothing else in a thread's first record calls `malloc`: it registers no thread-local destructor,
//! and the table of handles has no thread-local state. Only in a module that was loaded by `dlopen`
//! does glibc itself allocate for a thread's first access to thread-local storage.
//!
//! A block's size is a power of two, and a freed block is only reused for that size.

use std::alloc::Layout;
use std::cell::{Cell, UnsafeCell};
use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use crate::sys::memory::link::Link;
use crate::sys::time::uptime;

/// The smallest block. It is a cache line, so that the blocks of two threads share none.
const UNIT_BYTES: usize = 64;
const UNITS: u32 = 1 << 16;
/// The number of block sizes, of which the largest is 64 KiB.
const SIZES: usize = 11;
/// How much each thread may take while `malloc` is not being avoided.
const THREAD_BYTES: usize = 16 << 10;
/// The units that the other allocations may use, so that the rest stays for new threads.
const SHARED_UNITS: u32 = UNITS / 2;
/// How long [`avoid_malloc`] lasts. It has no end of its own, because a handler may log again.
const AVOIDANCE_TIME: Duration = Duration::from_secs(2);

/// Its pages stay untouched until they are used.
#[repr(align(64))]
struct Region(UnsafeCell<MaybeUninit<[u8; UNITS as usize * UNIT_BYTES]>>);

// SAFETY: each block has one owner at a time, and the free lists order its owners.
unsafe impl Sync for Region {}

static REGION: Region = Region(UnsafeCell::new(MaybeUninit::uninit()));
/// The number of units that have ever been used.
static USED: AtomicU32 = AtomicU32::new(0);
/// For each size, the [`Link`] to the first free block in the lower half, and a count of changes in
/// the upper. A block's index is the number of its first unit.
static FREE: [AtomicU64; SIZES] = [const { AtomicU64::new(0) }; _];
/// For the first unit of a free block, the link to the next one.
static NEXT: [AtomicU32; UNITS as usize] = [const { AtomicU32::new(0) }; _];
/// The uptime in milliseconds until which `malloc` is avoided, or 0.
static AVOIDED_UNTIL: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static BYTES_LEFT: Cell<usize> = const { Cell::new(THREAD_BYTES) };
}

/// Keeps all threads away from `malloc` for a short time, because the caller may be a signal
/// handler that waits for them. Async-signal-safe.
pub(crate) fn avoid_malloc() {
    // Relaxed: it only selects an allocator.
    AVOIDED_UNTIL.store((uptime::now() + AVOIDANCE_TIME).as_millis() as u64, Ordering::Relaxed);
}

pub(in crate::sys) fn is_malloc_avoided() -> bool {
    // Relaxed, all: see `avoid_malloc`.
    let until = AVOIDED_UNTIL.load(Ordering::Relaxed);
    if until == 0 {
        return false;
    }

    let is_over = uptime::now().as_millis() as u64 >= until;
    // Relaxed, both: as above.
    !is_over
        || AVOIDED_UNTIL.compare_exchange(until, 0, Ordering::Relaxed, Ordering::Relaxed).is_err()
}

/// Gives up the calling thread's share, because it runs no signal handlers.
pub(in crate::sys) fn forgo() {
    BYTES_LEFT.set(0);
}

/// Returns whether the calling thread's next allocation should come from the reserve.
pub(in crate::sys) fn is_wanted() -> bool {
    BYTES_LEFT.get() > 0 || is_malloc_avoided()
}

/// Returns a block for `layout`, unless that is too large or the reserve is used up.
pub(in crate::sys) fn allocate(layout: Layout) -> Option<*mut u8> {
    let size = size_of_block(layout)?;
    let left = BYTES_LEFT.get();
    BYTES_LEFT.set(left.saturating_sub(UNIT_BYTES << size));

    let units_max = if left > 0 { UNITS } else { SHARED_UNITS };
    let extend = |used: u32| Some(used + (1 << size)).filter(|end| *end <= units_max);
    // Relaxed, both: new units have no earlier owner.
    let take_new = || USED.try_update(Ordering::Relaxed, Ordering::Relaxed, extend).ok();
    let unit = take_free(size).or_else(take_new)?;
    Some(start().wrapping_add(unit as usize * UNIT_BYTES))
}

pub(in crate::sys) fn contains(block: *mut u8) -> bool {
    block.addr().wrapping_sub(start().addr()) < size_of::<Region>()
}

/// # Safety
/// [`allocate`] has returned `block` for this `layout`, and it is not used again.
pub(in crate::sys) unsafe fn free(block: *mut u8, layout: Layout) {
    let Some(size) = size_of_block(layout) else { return };
    let unit = (block.addr() - start().addr()) / UNIT_BYTES;

    let push = |head: u64| {
        // Relaxed: the exchange publishes it.
        NEXT[unit].store(head as u32, Ordering::Relaxed);
        Some(with_link(head, Link::to(unit as u32)))
    };
    // Release: pairs with `take_free`. Relaxed: a failure reads nothing.
    let _always = FREE[size].try_update(Ordering::Release, Ordering::Relaxed, push);
}

fn take_free(size: usize) -> Option<u32> {
    let pop = |head: u64| {
        let unit = Link(head as u32).index()?;
        // Relaxed: if another thread has taken the block meanwhile, the exchange fails.
        Some(with_link(head, Link(NEXT[unit as usize].load(Ordering::Relaxed))))
    };
    // Acquire, both: pairs with `free`.
    let head = FREE[size].try_update(Ordering::Acquire, Ordering::Acquire, pop).ok()?;
    Link(head as u32).index()
}

/// Returns the successor of a list's `head`. Its count tells it from an earlier one with that link.
fn with_link(head: u64, link: Link<u32>) -> u64 {
    (head >> 32).wrapping_add(1) << 32 | u64::from(link.0)
}

fn start() -> *mut u8 {
    REGION.0.get().cast()
}

/// Returns the index of the block size for `layout`.
fn size_of_block(layout: Layout) -> Option<usize> {
    let size = layout.size().div_ceil(UNIT_BYTES).next_power_of_two().ilog2() as usize;
    (size < SIZES && layout.align() <= UNIT_BYTES).then_some(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_have_one_owner_and_are_reused() {
        let use_blocks = |owner: u8| {
            // Without reuse, this would take many times the reserve.
            for round in 0..if cfg!(miri) { 20 } else { 20_000 } {
                let layout = Layout::array::<u8>(1 + round % 700).unwrap();
                let blocks = [(); 3].map(|()| allocate(layout).unwrap());
                for block in blocks {
                    assert!(contains(block));
                    // SAFETY: the block has this size.
                    unsafe { block.write_bytes(owner, layout.size()) };
                }
                for block in blocks {
                    // SAFETY: it was filled above.
                    let bytes = unsafe { std::slice::from_raw_parts(block, layout.size()) };
                    assert!(bytes.iter().all(|byte| *byte == owner));
                    // SAFETY: it is not used again.
                    unsafe { free(block, layout) };
                }
            }
        };
        std::thread::scope(|scope| {
            for owner in 0..4 {
                scope.spawn(move || use_blocks(owner));
            }
        });
    }

    #[test]
    fn large_and_overaligned_blocks_are_left_to_malloc() {
        assert_eq!(allocate(Layout::new::<[u8; (64 << 10) + 1]>()), None);
        assert_eq!(allocate(Layout::from_size_align(8, 128).unwrap()), None);
    }
}
