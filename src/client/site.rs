//! A call site of the logging macros, with its cached descriptor ID.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::record::site::{Descriptor, Kind, SiteId, VALUES_MAX, captions};

const KINDS_PER_WORD: usize = 16;

/// The static state of one logging macro call: its descriptor (format string, argument names and
/// source location), and the cached ID under which that is registered.
///
/// An ID also fixes the argument types, so the cache serves only calls with the same types as the
/// first. Types can differ, because all instances of a generic function share its statics.
#[derive(Debug)]
#[repr(C)]
pub struct Site {
    id: AtomicU64,
    /// The argument types for which the cached ID is valid, packed at four bits per argument. An
    /// element of the array never changes once it is nonzero.
    kinds: [AtomicU64; VALUES_MAX.div_ceil(KINDS_PER_WORD)],
    pub(super) descriptor: Descriptor<'static>,
    pub(super) module: &'static str,
}

impl Site {
    /// Creates a call site, which registers itself on first use.
    pub const fn new(descriptor: Descriptor<'static>) -> Self {
        Self::in_module(descriptor, "")
    }

    /// Like [`Site::new`], with the module path that level directives match.
    pub const fn in_module(descriptor: Descriptor<'static>, module: &'static str) -> Self {
        Self { id: AtomicU64::new(0), kinds: [const { AtomicU64::new(0) }; _], descriptor, module }
    }

    #[inline(always)]
    pub(super) fn cached(&self, kinds: &[Kind]) -> Option<SiteId> {
        // Acquire: pairs with `register`.
        let id = SiteId::from_bits(self.id.load(Ordering::Acquire))?;
        let mut words = self.kinds.iter().zip(kinds.chunks(KINDS_PER_WORD));
        // Relaxed: published by the ID.
        words.all(|(word, kinds)| word.load(Ordering::Relaxed) == pack(kinds)).then_some(id)
    }

    /// Registers `descriptor` for arguments of the types `kinds`, and returns its ID, or `None` if
    /// it cannot be registered.
    ///
    /// The call site caches one ID, which is the one for the argument types of its first call.
    /// Later calls reuse that ID if their types match, without comparing descriptors. For the same
    /// `kinds`, the caller must therefore always pass the same `descriptor`.
    pub(super) fn register(&self, descriptor: &Descriptor<'_>, kinds: &[Kind]) -> Option<SiteId> {
        let id = descriptor.register_in_module(kinds, self.module.as_bytes())?;
        captions::mark_constant(id.index());
        let is_first = self.kinds.iter().zip(kinds.chunks(KINDS_PER_WORD)).all(|(word, kinds)| {
            let set = |old| (old == 0 || old == pack(kinds)).then(|| pack(kinds));
            // Relaxed: published by the ID.
            word.fetch_update(Ordering::Relaxed, Ordering::Relaxed, set).is_ok()
        });
        if is_first {
            // Release: pairs with `cached`.
            self.id.store(id.to_bits(), Ordering::Release);
        }
        Some(id)
    }
}

#[inline(always)]
fn pack(kinds: &[Kind]) -> u64 {
    kinds.iter().fold(0, |word, kind| word << 4 | *kind as u64)
}
