//! Descriptors for formats that have no call site to cache their ID, as in `logdrive_logf`.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crate::record::site::label::mix;
use crate::record::site::{REGISTERED, SiteId};
use crate::sys::intern::UNIT_BYTES;

/// The number of bytes in the process-wide descriptor table that may be used for format strings
/// passed to a function such as `logdrive_logf`, instead of to a macro. Such strings can be built
/// at run time, so there may be any number of them.
const TABLE_BYTES_MAX: usize = 64 << 10;
/// The maximum encoded size of the descriptor for a format string that is passed to a function such
/// as `logdrive_logf`, instead of to a macro.
pub(super) const DESCRIPTOR_BYTES_MAX: usize = 512;
const CACHE_ENTRIES: usize = 2048;

/// Registers descriptors for format strings that are passed to a function such as `logdrive_logf`,
/// whose caller cannot keep the ID. It caches their IDs, and limits the space that they take in the
/// process-wide descriptor table.
pub(super) struct DynamicSites {
    /// Recently registered descriptor IDs, indexed by a hash of the format string's address and the
    /// line number.
    cache: [AtomicU64; CACHE_ENTRIES],
    used_bytes: AtomicUsize,
}

impl DynamicSites {
    pub(super) const fn new() -> Self {
        Self { cache: [const { AtomicU64::new(0) }; _], used_bytes: AtomicUsize::new(0) }
    }

    /// Looks up a descriptor ID in the cache by the memory address of `format` and by `line`. On a
    /// miss, calls `register` and caches its result.
    ///
    /// `is_match` must check that a cached ID really describes the current log call. Hashes can
    /// collide, and the same memory may since have been reused for another format string.
    #[inline(always)]
    pub(super) fn get_or_register(
        &self,
        format: &[u8],
        line: u32,
        is_match: impl FnOnce(SiteId) -> bool,
        register: impl FnOnce() -> Option<SiteId>,
    ) -> Option<SiteId> {
        let key = mix(line.into(), format.as_ptr().addr() as u64);
        let entry = &self.cache[key as usize % CACHE_ENTRIES];
        // Relaxed: `SiteId::encoded` acquires the descriptor, or finds none.
        let cached = SiteId::from_bits(entry.load(Ordering::Relaxed));
        cached.filter(|id| is_match(*id)).or_else(|| {
            // Relaxed: as above.
            register().inspect(|id| entry.store(id.to_bits(), Ordering::Relaxed))
        })
    }

    /// Returns the index of the encoded descriptor `bytes` in the process-wide table, adding it if
    /// it is new. Returns `None` if the table is full, or if the descriptors added through this
    /// method would exceed their limit of 64 KiB.
    pub(super) fn intern(&self, bytes: &[u8]) -> Option<u16> {
        REGISTERED.find(bytes).or_else(|| {
            let size = bytes.len().next_multiple_of(UNIT_BYTES);
            let add = |used: usize| Some(used + size).filter(|sum| *sum <= TABLE_BYTES_MAX);
            // Relaxed: a counter that publishes nothing.
            self.used_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
            REGISTERED.intern(bytes)
        })
    }
}
