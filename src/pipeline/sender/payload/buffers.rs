//! Memory for decompressed spool frames.
//!
//! A backlog of keyed records takes tens of megabytes for a short time. An allocator would keep
//! them afterwards, so large buffers are mappings of their own. They are reused while the backlog
//! lasts, which saves page faults, and are unmapped once they have been idle.

use std::sync::Arc;

use memmap2::MmapMut;

use crate::batch::RawRecords;
use crate::pipeline::sender::payload::window::Footprint;
use crate::sys::sync::mutex::Mutex;

/// The sizes of mappings are multiples of this. Smaller buffers come from the heap.
const STEP_BYTES: usize = 64 << 10;

/// The mappings that are not in use. Together with those in use, they never take much more memory
/// than was in use at one time.
#[derive(Default)]
pub(crate) struct BufferPool {
    spares: Arc<Mutex<Vec<Spare>>>,
}

struct Spare {
    pages: MmapMut,
    /// Whether the mapping was spare at the last [`BufferPool::trim`] too.
    is_idle: bool,
}

/// A mapping that returns to its pool when it is dropped.
struct Buffer {
    /// `None` only during the drop.
    pages: Option<MmapMut>,
    length: usize,
    spares: Arc<Mutex<Vec<Spare>>>,
}

/// Returns the memory that a buffer of `length` bytes takes. A reused mapping can be up to an
/// eighth larger.
pub(crate) fn footprint(length: usize) -> Footprint {
    if length < STEP_BYTES {
        Footprint { mapped_bytes: 0, heap_bytes: length }
    } else {
        Footprint { mapped_bytes: length.next_multiple_of(STEP_BYTES), heap_bytes: 0 }
    }
}

impl BufferPool {
    pub(crate) fn copy_of(&self, bytes: &[u8]) -> RawRecords {
        let Some(mut pages) = self.take(bytes.len()) else { return Box::new(bytes.to_vec()) };
        pages[..bytes.len()].copy_from_slice(bytes);
        let spares = Arc::clone(&self.spares);
        Box::new(Buffer { pages: Some(pages), length: bytes.len(), spares })
    }

    /// Returns a mapping of at least `length` bytes, unless the heap is to be used.
    fn take(&self, length: usize) -> Option<MmapMut> {
        if length < STEP_BYTES {
            return None;
        }

        let length = length.next_multiple_of(STEP_BYTES);
        let mut spares = self.spares.lock();
        let fitting = length..=length + length / 8;
        if let Some(index) = spares.iter().rposition(|it| fitting.contains(&it.pages.len())) {
            return Some(spares.remove(index).pages);
        }

        // The new mapping replaces spares of other sizes.
        let mut freed = 0;
        while freed < length && !spares.is_empty() {
            freed += spares.remove(0).pages.len();
        }
        MmapMut::map_anon(length).ok()
    }

    /// Unmaps the buffers that have not been used since the last call.
    pub(crate) fn trim(&self) {
        let mut spares = self.spares.lock();
        spares.retain(|spare| !spare.is_idle);
        for spare in spares.iter_mut() {
            spare.is_idle = true;
        }
    }

    pub(crate) fn has_spares(&self) -> bool {
        !self.spares.lock().is_empty()
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self.pages.as_ref().map_or(&[], |pages| &pages[..self.length])
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(pages) = self.pages.take() {
            self.spares.lock().push(Spare { pages, is_idle: false });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_buffer_is_reused_and_is_unmapped_once_idle() {
        let pool = BufferPool::default();
        let first = pool.copy_of(&vec![1; 3 * STEP_BYTES]);
        let address = (*first).as_ref().as_ptr();
        drop(first);
        pool.trim();
        let bytes = vec![2; 3 * STEP_BYTES - 7];
        let second = pool.copy_of(&bytes);
        assert_eq!((*second).as_ref().as_ptr(), address);
        assert!((*second).as_ref() == bytes);
        drop(second);
        pool.trim();
        assert!(pool.has_spares());
        pool.trim();
        assert!(!pool.has_spares());
    }

    #[test]
    fn buffers_of_changing_sizes_do_not_accumulate() {
        let pool = BufferPool::default();
        for steps in 1..8 {
            drop(pool.copy_of(&vec![0; steps * STEP_BYTES]));
            assert_eq!(pool.spares.lock().len(), 1);
        }
    }
}
