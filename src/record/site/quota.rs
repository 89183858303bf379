//! A share of the process-wide descriptor table, for entries that a program can make without end.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::record::site::REGISTERED;
use crate::sys::memory::intern::UNIT_BYTES;

/// Limits the space that one kind of entry takes, so that it cannot displace the others.
pub(super) struct Quota {
    bytes_max: usize,
    used_bytes: AtomicUsize,
}

impl Quota {
    pub(super) const fn new(bytes_max: usize) -> Self {
        Self { bytes_max, used_bytes: AtomicUsize::new(0) }
    }

    /// Returns the index of the entry `bytes` in the process-wide table, adding it if it is new.
    /// Returns `None` if the table or this quota is full.
    pub(super) fn intern(&self, bytes: &[u8]) -> Option<u16> {
        if let Some(index) = REGISTERED.find(bytes) {
            return Some(index);
        }

        let size = bytes.len().next_multiple_of(UNIT_BYTES);
        let add = |used: usize| Some(used + size).filter(|sum| *sum <= self.bytes_max);
        // Relaxed: a counter that publishes nothing.
        self.used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        REGISTERED.intern(bytes)
    }
}
