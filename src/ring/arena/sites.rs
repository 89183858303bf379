//! The arena's copy of the call-site descriptors that its records refer to.
//!
//! A descriptor has the same offset as in the process-wide table. Threads that copy it concurrently
//! therefore store identical words, and need no lock. Its first word, the ID, is stored last.
//!
//! Descriptors are copied in order, so that one comparison tells a log call whether its own is
//! here.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use crate::record::site::SiteId;
use crate::record::site::composed::Program;
use crate::ring::arena::allocator::{Allocator, Prefix};
use crate::ring::position::SingleWriterAtomic;
use crate::ring::raw::Memory;

/// A view of an arena's descriptor table.
#[derive(Clone, Copy)]
pub(crate) struct SiteTable<'a> {
    pub(super) memory: &'a Memory,
    /// The table's offset in `memory`.
    pub(super) at: usize,
    pub(super) allocator: Allocator<'a>,
    pub(super) stored: &'a AtomicU16,
}

impl SiteTable<'_> {
    /// Returns the index below which the arena has every descriptor.
    pub(in crate::ring) fn stored(&self) -> u16 {
        // Acquire: pairs with `add`.
        self.stored.load(Ordering::Acquire)
    }

    /// Copies the descriptors up to that of `id` into the arena. Returns `false` if they do not
    /// fit.
    pub(in crate::ring) fn add(&self, id: SiteId) -> bool {
        while let stored = self.stored()
            && stored <= id.index()
        {
            // Another thread is still registering that descriptor, or was when this process forked.
            let Some(next) = SiteId::at(stored) else { return self.copy_with_texts(id) };
            if !self.copy(next) {
                return false;
            }
            // Release: pairs with `stored`.
            self.stored.fetch_max(next.end_index(), Ordering::Release);
        }
        true
    }

    /// Copies a descriptor out of order, after the recurring texts that it refers to.
    #[cold]
    fn copy_with_texts(&self, id: SiteId) -> bool {
        if let Some(program) = Program::of(id) {
            for text in program.texts() {
                if !self.copy(text) {
                    return false;
                }
            }
        }
        self.copy(id)
    }

    fn copy(&self, id: SiteId) -> bool {
        let Some(bytes) = id.encoded() else { return false };
        if self.allocator.extend(Prefix::Sites, id.offset() + bytes.len()).is_err() {
            return false;
        }

        let at = self.at + id.offset();
        for (index, piece) in bytes.chunks(8).enumerate().skip(1) {
            let mut word = [0; 8];
            word[..piece.len()].copy_from_slice(piece);
            self.memory.word(at + 8 * index).store_release(u64::from_le_bytes(word));
        }
        self.memory.word(at).store_release(id.to_bits());
        true
    }

    /// Returns a copy of the descriptor table of an arena whose process has terminated. The table
    /// is empty in older arena formats.
    pub(crate) fn snapshot(&self) -> Arc<[u8]> {
        let mut table = Vec::new();
        self.memory.read(self.at, self.allocator.allocated(Prefix::Sites), &mut table);
        table.into()
    }
}
