//! A flag that a process shares with the children that it forks.

use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicBool, Ordering};

const BYTES: usize = size_of::<AtomicBool>();

/// Owns an anonymous shared mapping. The flag starts unset, and publishes no other data.
pub(crate) struct SharedFlag(NonNull<AtomicBool>);

// SAFETY: the mapping belongs to no thread, and is accessed only as an atomic.
unsafe impl Send for SharedFlag {}
// SAFETY: as above.
unsafe impl Sync for SharedFlag {}

impl SharedFlag {
    /// Returns `None` if the system refuses the mapping.
    pub(crate) fn new() -> Option<Self> {
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_SHARED | libc::MAP_ANONYMOUS;
        // SAFETY: the system chooses the address, so no existing mapping is replaced.
        let start = unsafe { libc::mmap(ptr::null_mut(), BYTES, protection, flags, -1, 0) };
        NonNull::new(start.cast()).filter(|_| start != libc::MAP_FAILED).map(Self)
    }

    pub(crate) fn set(&self) {
        // Relaxed: see `SharedFlag`.
        self.flag().store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_set(&self) -> bool {
        // Relaxed: see `SharedFlag`.
        self.flag().load(Ordering::Relaxed)
    }

    fn flag(&self) -> &AtomicBool {
        // SAFETY: the byte stays mapped until the drop, starts as zero, and holds only booleans.
        unsafe { self.0.as_ref() }
    }
}

impl Drop for SharedFlag {
    fn drop(&mut self) {
        // SAFETY: this is the mapping that `new` has made, and no reference to it is left.
        unsafe { libc::munmap(self.0.as_ptr().cast(), BYTES) };
    }
}
