//! Raw access to an arena's bytes. The rings' `unsafe` code is here and in `cursor`.
//!
//! This module never creates a `&[u8]` over bytes that another thread or process may write, and it
//! checks every offset against the mapping. Its callers must guarantee the rest: only a chunk's
//! owner writes to it, only above the ring's published tail, and readers stay below that tail.

#![allow(unsafe_code)]

use std::sync::atomic::AtomicU64;
use std::{io, ptr};

use crate::sys::memory::mapping::Mapping;

/// An arena's mapping. The fields that log calls read come first.
#[repr(C)]
pub(super) struct Memory {
    base: *mut u8,
    bytes: usize,
    mapping: Mapping,
}

// SAFETY: `base` points into `mapping`, which lives as long as `self`; all access through it is
// bounded, and which thread may touch which bytes is the position protocol of `ring::position`.
unsafe impl Send for Memory {}
// SAFETY: as above; shared access hands out atomics, or copies under the position protocol.
unsafe impl Sync for Memory {}

impl Memory {
    pub(super) fn new(mapping: Mapping) -> Self {
        let base = mapping.as_ptr();
        let bytes = mapping.len();
        Self { mapping, base, bytes }
    }

    pub(super) fn detach(&self) {
        self.mapping.detach();
    }

    pub(super) fn len(&self) -> usize {
        self.bytes
    }

    /// Returns whether the file was truncated, so that parts of the mapping now read as zeros.
    pub(super) fn is_dead(&self) -> bool {
        self.mapping.is_dead()
    }

    pub(super) fn is_sparse(&self) -> bool {
        self.mapping.is_sparse()
    }

    pub(super) fn allocate(&self, at: usize, bytes: usize) -> io::Result<()> {
        self.mapping.allocate(at..at + bytes)
    }

    pub(super) fn deallocate(&self, at: usize, bytes: usize) {
        self.mapping.deallocate(at..at + bytes);
    }

    /// Returns the address of the offset `at`, for a prefetch.
    #[inline(always)]
    pub(super) fn address(&self, at: usize) -> *const u8 {
        self.base.wrapping_add(at)
    }

    /// The atomic word at `at`, a multiple of 8.
    #[inline(always)]
    pub(super) fn word(&self, at: usize) -> &AtomicU64 {
        assert!(at.is_multiple_of(8) && at <= self.bytes - 8, "word outside of the arena");
        // SAFETY: in bounds and aligned by the assertion (the mapping is page-aligned); the word is
        // only ever accessed as an atomic; it lives as long as the mapping, which `self` owns.
        unsafe { AtomicU64::from_ptr(self.base.add(at).cast()) }
    }

    /// Returns the `bytes` bytes at offset `at` as atomic words. The range is checked against the
    /// mapping once here, instead of in every log call.
    pub(super) fn words(&self, at: usize, bytes: usize) -> Words {
        assert!(at.is_multiple_of(8), "words are misaligned");
        Words(ptr::slice_from_raw_parts(self.room(at, bytes).next.cast(), bytes / 8))
    }

    /// Copies `bytes` to offset `at`. The caller must have exclusive access to that range.
    pub(super) fn write(&self, at: usize, bytes: &[u8]) {
        assert!(at <= self.bytes && bytes.len() <= self.bytes - at, "write outside of the arena");
        // SAFETY: in bounds by the assertion; source and target cannot overlap, since the only
        // slices over the mapping are those that a record is encoded into.
        unsafe { ptr::copy_nonoverlapping(bytes.as_ptr(), self.base.add(at), bytes.len()) }
    }

    /// Appends a copy of the arena's byte range `at..at + bytes` to `target`. The writer must
    /// already have made that range visible to this thread, for example by a release store of its
    /// ring's write position.
    #[inline]
    pub(super) fn read(&self, at: usize, bytes: usize, target: &mut Vec<u8>) {
        assert!(at <= self.bytes && bytes <= self.bytes - at, "read outside of the arena");
        target.reserve(bytes);
        let length = target.len();
        // SAFETY: the source is in bounds by the assertion, the target has `bytes` of spare
        // capacity by `reserve` and is initialised by the copy before its length grows.
        unsafe {
            ptr::copy_nonoverlapping(self.base.add(at), target.as_mut_ptr().add(length), bytes);
            target.set_len(length + bytes);
        }
    }

    /// Returns the `bytes` bytes from `at`, which the caller owns until it publishes them.
    #[inline(always)]
    pub(super) fn room(&self, at: usize, bytes: usize) -> Room {
        assert!(at <= self.bytes && bytes <= self.bytes - at, "room outside of the arena");
        // SAFETY: in bounds by the assertion.
        let next = unsafe { self.base.add(at) };
        // SAFETY: one past the last byte of a range that is in bounds by the assertion.
        let end = unsafe { next.add(bytes) };
        Room { next, end }
    }
}

/// A pointer to a range of atomic `u64` values in the arena. It has no lifetime, like a [`Room`].
/// It stays valid because the `RingWriter` that stores it also owns an `Arc` of the arena, which
/// keeps the memory mapped.
pub(super) struct Words(*const [AtomicU64]);

// SAFETY: it gives access only to atomics, in memory that is mapped for all threads.
unsafe impl Send for Words {}

impl Words {
    #[inline(always)]
    pub(super) fn as_slice(&self) -> &[AtomicU64] {
        // SAFETY: in bounds and aligned by `Memory::words`, and mapped while its writer exists.
        unsafe { &*self.0 }
    }
}

/// Write access to the unpublished rest of one chunk. The type is not `Copy`, because that access
/// is exclusive to the chunk's ring.
///
/// The ring's writer holds the arena, and so the mapping, as long as it holds this.
pub(super) struct Room {
    next: *mut u8,
    end: *mut u8,
}

// SAFETY: it writes only through `&mut self`, to memory that is mapped for all threads. The shared
// ring is behind a lock, which orders the writes of different threads.
unsafe impl Send for Room {}

impl Room {
    /// No room, for a ring that has no chunk yet.
    pub(super) const fn empty() -> Self {
        Self { next: ptr::dangling_mut(), end: ptr::dangling_mut() }
    }

    /// Returns the number of bytes left in the chunk.
    #[inline(always)]
    pub(super) fn remaining(&self) -> usize {
        self.end.addr() - self.next.addr()
    }

    /// Splits off the next `bytes` bytes as a local value, which the compiler can keep in
    /// registers.
    #[inline(always)]
    pub(super) fn split(&mut self, bytes: usize) -> Room {
        let next = self.next;
        self.skip(bytes);
        Room { next, end: self.next }
    }

    /// Writes `bytes` and advances.
    #[inline(always)]
    pub(super) fn put(&mut self, bytes: &[u8]) {
        assert!(bytes.len() <= self.remaining(), "a record outgrew its claim");
        // SAFETY: the range is inside the chunk by the assertion. The chunk is this ring's alone
        // and the bytes are not published yet, so no other thread reads them. The source is not
        // part of the mapping.
        unsafe {
            ptr::copy_nonoverlapping(bytes.as_ptr(), self.next, bytes.len());
            self.next = self.next.add(bytes.len());
        }
    }

    /// Advances over `bytes` without writing them (padding).
    #[inline(always)]
    pub(super) fn skip(&mut self, bytes: usize) {
        assert!(bytes <= self.remaining(), "padding past the chunk");
        // SAFETY: stays inside the chunk by the assertion.
        self.next = unsafe { self.next.add(bytes) };
    }

    /// Returns the write position. The caller may write up to [`Room::remaining`] bytes there
    /// before they are published.
    #[inline(always)]
    pub(super) fn as_ptr(&self) -> *mut u8 {
        self.next
    }

    /// Returns the current write position, for a later [`Room::rewind`].
    #[inline(always)]
    pub(super) fn mark(&self) -> Mark {
        Mark(self.next)
    }

    /// Moves back to `mark`, a write position that [`Room::mark`] has returned in the
    /// same chunk. What was written since then is discarded.
    #[inline(always)]
    pub(super) fn rewind(&mut self, mark: Mark) {
        debug_assert!(mark.0.addr() <= self.next.addr(), "a mark lies behind the position");
        self.next = mark.0;
    }
}

/// A place in a chunk that a [`Room`] has passed.
pub(super) struct Mark(*mut u8);

// SAFETY: it is only an address, and only the `Room` that created it writes through it.
unsafe impl Send for Mark {}

#[cfg(test)]
mod tests {
    use super::*;

    /// The planted fault of `.ci/asan`: reads [`Words`] that have outlived their memory. The read
    /// is a plain load, which the sanitizer sees only in instrumented code.
    #[test]
    fn child_process() {
        if std::env::var_os("PLANT_USE_AFTER_FREE").is_none() {
            return;
        }

        let memory = vec![AtomicU64::new(0)];
        let words = Words(memory.as_slice());
        drop(memory);

        // Relaxed: no other thread has these words.
        std::hint::black_box(words.as_slice()[0].load(std::sync::atomic::Ordering::Relaxed));
    }
}
