//! The allocator of the C library: the system's, and the [reserve](super::reserve) where a signal
//! handler may have interrupted that.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

use crate::sys::memory::{reserve, sanitizers, valgrind};

/// The number of the system's blocks that can wait to be freed. Further ones are freed at once.
const POSTPONED_MAX: usize = 1024;

/// The blocks that were released while `malloc` was avoided. Freeing takes the lock of the thread
/// that has allocated a block.
static POSTPONED: [AtomicPtr<u8>; POSTPONED_MAX] = [const { AtomicPtr::new(ptr::null_mut()) }; _];
static POSTPONED_COUNT: AtomicUsize = AtomicUsize::new(0);

/// The global allocator for a host that is not written in Rust.
pub struct Allocator;

// SAFETY: each block comes from the reserve or from `System`, and is returned to where it came
// from.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if let Some(block) = from_reserve(layout) {
            return block;
        }

        // SAFETY: promised by the caller.
        let block = unsafe { System.alloc(layout) };
        valgrind::keep_reachable(block);
        block
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if let Some(block) = from_reserve(layout) {
            // SAFETY: the block has at least this size.
            unsafe { block.write_bytes(0, layout.size()) };
            return block;
        }

        // SAFETY: promised by the caller.
        let block = unsafe { System.alloc_zeroed(layout) };
        valgrind::keep_reachable(block);
        block
    }

    unsafe fn realloc(&self, old: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        if reserve::contains(old) || reserve::is_wanted() {
            // SAFETY: promised by the caller.
            return unsafe { move_block(old, layout, bytes) };
        }

        valgrind::forget(old);
        // SAFETY: promised by the caller.
        let block = unsafe { System.realloc(old, layout, bytes) };
        valgrind::keep_reachable(if block.is_null() { old } else { block });
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if reserve::contains(block) {
            // SAFETY: promised by the caller.
            return unsafe { reserve::free(block, layout) };
        }

        // Relaxed: a hint.
        let has_postponed = POSTPONED_COUNT.load(Ordering::Relaxed) > 0;
        if reserve::is_malloc_avoided() {
            // SAFETY: promised by the caller.
            return unsafe { postpone(block) };
        }

        if has_postponed {
            free_postponed();
        }
        // SAFETY: promised by the caller.
        unsafe { free(block) };
    }
}

fn from_reserve(layout: Layout) -> Option<*mut u8> {
    if !reserve::is_wanted() {
        return None;
    }

    // A memory checker must see every block.
    if sanitizers::has_sanitizer() || valgrind::is_running() {
        reserve::forgo();
        return None;
    }
    reserve::allocate(layout)
}

/// # Safety
/// As for [`GlobalAlloc::realloc`].
#[cold]
unsafe fn move_block(old: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
    // SAFETY: the caller vouches for the sizes, and the two blocks are distinct.
    unsafe {
        let block = Allocator.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
        if !block.is_null() {
            block.copy_from_nonoverlapping(old, bytes.min(layout.size()));
            Allocator.dealloc(old, layout);
        }
        block
    }
}

/// # Safety
/// `block` is from `System`, and is not used again.
#[cold]
unsafe fn postpone(block: *mut u8) {
    // Relaxed: it only divides the entries among the threads.
    let index = POSTPONED_COUNT.fetch_add(1, Ordering::Relaxed);
    // AcqRel: passes the ownership of both blocks.
    let due = POSTPONED.get(index).map_or(block, |entry| entry.swap(block, Ordering::AcqRel));
    if !due.is_null() {
        // SAFETY: it is the caller's block, or one that this thread has taken out of the table.
        unsafe { free(due) };
    }
}

#[cold]
fn free_postponed() {
    // Relaxed: see `postpone`.
    for entry in POSTPONED.iter().take(POSTPONED_COUNT.swap(0, Ordering::Relaxed)) {
        // Acquire: pairs with `postpone`.
        let block = entry.swap(ptr::null_mut(), Ordering::Acquire);
        if !block.is_null() {
            // SAFETY: this thread has taken it out of the table.
            unsafe { free(block) };
        }
    }
}

/// # Safety
/// `block` is from `System`, which uses the C library on Unix, and is not used again.
unsafe fn free(block: *mut u8) {
    valgrind::forget(block);
    // SAFETY: promised by the caller.
    unsafe { libc::free(block.cast()) };
}
