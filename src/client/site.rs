//! A call site of the logging macros, with its cached descriptor ID.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::record::site::{Descriptor, Kind, SiteId, VALUES_MAX, captions};

const KINDS_PER_WORD: usize = 16;
const KIND_WORDS: usize = VALUES_MAX.div_ceil(KINDS_PER_WORD);

/// The types of a call's values, at four bits each.
#[derive(Clone, Copy)]
pub(super) struct PackedKinds([u64; KIND_WORDS]);

impl PackedKinds {
    pub(super) const EMPTY: Self = Self([0; _]);

    /// Appends the type of the value with the index `at`, which is below `VALUES_MAX`.
    #[inline(always)]
    pub(super) fn push(&mut self, at: usize, kind: Kind) {
        let word = &mut self.0[at / KINDS_PER_WORD];
        *word = *word << 4 | kind as u64;
    }

    #[inline]
    fn of(kinds: &[Kind]) -> Self {
        let mut packed = Self::EMPTY;
        for (at, kind) in kinds.iter().enumerate().take(VALUES_MAX) {
            packed.push(at, *kind);
        }
        packed
    }
}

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
    kinds: [AtomicU64; KIND_WORDS],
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
        self.cached_for(PackedKinds::of(kinds), kinds.len())
    }

    /// Like `cached`, for `count` values. It has no loop, which the optimizer might not unroll.
    #[inline(always)]
    pub(super) fn cached_for(&self, kinds: PackedKinds, count: usize) -> Option<SiteId> {
        // Acquire: pairs with `register`.
        let id = SiteId::from_bits(self.id.load(Ordering::Acquire))?;
        let [first, second, third] = kinds.0;
        let is_same = self.has_word(0, first, count)
            && self.has_word(1, second, count)
            && self.has_word(2, third, count);
        is_same.then_some(id)
    }

    #[inline(always)]
    fn has_word(&self, at: usize, word: u64, count: usize) -> bool {
        // Relaxed: published by the ID.
        count <= at * KINDS_PER_WORD || self.kinds[at].load(Ordering::Relaxed) == word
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

        let is_first = self.kinds.iter().zip(PackedKinds::of(kinds).0).all(|(word, packed)| {
            let set = |old| (old == 0 || old == packed).then_some(packed);
            // Relaxed: published by the ID.
            word.try_update(Ordering::Relaxed, Ordering::Relaxed, set).is_ok()
        });

        if is_first {
            // Release: pairs with `cached`.
            self.id.store(id.to_bits(), Ordering::Release);
        }
        Some(id)
    }
}
