//! Descriptors for formats that have no call site to cache their ID, as in `logdrive_logf`.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::record::site::SiteId;
use crate::record::site::label::mix;
use crate::record::site::quota::Quota;

/// The number of bytes in the process-wide descriptor table that may be used for format strings
/// passed to a function such as `logdrive_logf`, instead of to a macro. Such strings can be built
/// at run time, so there may be any number of them.
const TABLE_BYTES_MAX: usize = 64 << 10;
/// The maximum encoded size of the descriptor for a format string that is passed to a function such
/// as `logdrive_logf`, instead of to a macro.
pub(super) const DESCRIPTOR_BYTES_MAX: usize = 512;
const CACHE_ENTRIES: usize = 2048;

pub(super) static QUOTA: Quota = Quota::new(TABLE_BYTES_MAX);

/// Caches the descriptor IDs of format strings that are passed to a function such as
/// `logdrive_logf`, whose caller cannot keep the ID.
pub(super) struct DynamicSites {
    /// Recently registered descriptor IDs, indexed by a hash of the format string's address and the
    /// line number.
    cache: [AtomicU64; CACHE_ENTRIES],
}

impl DynamicSites {
    pub(super) const fn new() -> Self {
        Self { cache: [const { AtomicU64::new(0) }; _] }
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
        if let Some(id) = cached
            && is_match(id)
        {
            return Some(id);
        }

        let id = register()?;
        // Relaxed: as above.
        entry.store(id.to_bits(), Ordering::Relaxed);
        Some(id)
    }
}
