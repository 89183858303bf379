//! The arena's copy of the call-site descriptors that its records refer to.
//!
//! A descriptor has the same offset as in the process-wide table. Threads that copy it concurrently
//! therefore store identical words, and need no lock. Its first word, the ID, is stored last.

use std::sync::Arc;

use crate::record::site::SiteId;
use crate::ring::arena::Arena;
use crate::ring::arena::growth::Prefix;
use crate::ring::position::SingleWriterAtomic;
use crate::ring::raw::Words;

impl Arena {
    /// Returns the currently allocated part of the descriptor table as atomic words.
    pub(in crate::ring) fn site_words(&self) -> Words {
        self.memory.words(self.description.sites_at(), self.allocated(Prefix::Sites))
    }

    /// Copies the descriptor of call site `id` into the arena. Returns `false` if it does not fit.
    pub(in crate::ring) fn add_site(&self, id: SiteId) -> bool {
        let at = self.description.sites_at() + id.offset();
        let fits = |bytes: &&[u8]| self.extend(Prefix::Sites, id.offset() + bytes.len()).is_ok();
        let Some(bytes) = id.encoded().filter(fits) else { return false };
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
    pub(crate) fn stored_sites(&self) -> Arc<[u8]> {
        let mut table = Vec::new();
        self.memory.read(self.description.sites_at(), self.allocated(Prefix::Sites), &mut table);
        table.into()
    }
}
