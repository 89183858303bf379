//! The switch to the next chunk while the arena has plenty of room.
//!
//! A thread switches once in a few hundred calls. By then the code and data for it have left the
//! caches and the TLB, and each miss costs more than a whole call. So the switch is one short
//! function, and the last calls in a chunk prefetch what it needs.
//!
//! Invariant: `switch_chunk` takes a chunk only if the slow path, `pad_and_advance`, would take it
//! for a record of any severity without checking the ring's backlog or waking the consumer. No
//! chunk is taken before it is needed.

use crate::ring::layout;
use crate::ring::position::SingleWriterAtomic;
use crate::ring::producer::Producer;
use crate::sys::prefetch;
use crate::sys::prefetch::LINE_BYTES;

/// A log call that leaves less room than this in its chunk prefetches what `switch_chunk` needs.
pub(super) const NEAR_END_BYTES: usize = 1024;
/// How far ahead of the cursor a log call prefetches, unless the chunk is nearly full. This hides
/// the TLB miss of the next page.
const AHEAD_BYTES: usize = 512;
/// About the size of [`Producer::switch_chunk`]'s machine code, in cache lines.
const CODE_LINES: usize = 12;
/// The cache lines of a new chunk that are prefetched: its header and the first records.
const CHUNK_LINES: usize = 4;

impl Producer {
    /// Moves to a new chunk in the common case, when plenty are free and no admission check is
    /// needed. Otherwise returns `false` without any change, and the caller must use
    /// `pad_and_advance`.
    #[inline(never)]
    pub(super) fn switch_chunk(&mut self) -> bool {
        let is_plain = self.open.is_none() && self.reserve.from.is_none();
        let Some(chunk) = self.chunk.filter(|_| is_plain) else {
            return is_plain && self.enter_next_block();
        };
        let link = self.arena.chunk_word(chunk, layout::CHUNK_NEXT_AT);
        if link.load_own() != 0 {
            return false;
        }
        let Some(next) = self.arena.take_plentiful_chunk() else { return false };
        let ordinal = self.arena.chunk_word(chunk, layout::CHUNK_ORDINAL_AT).load_own() + 1;
        self.link_chunk(link, next, ordinal);
        self.pad_and_enter(next);
        true
    }

    /// Prefetches the memory that the next log calls will write and, near the end of a chunk, the
    /// code and data of `switch_chunk`.
    #[inline(always)]
    pub(super) fn prefetch(&self) {
        let (next, remaining) = (self.cursor.as_ptr(), self.cursor.remaining());
        if remaining >= NEAR_END_BYTES {
            return prefetch::for_write(next.wrapping_add(AHEAD_BYTES));
        }
        // Two steps, because the second reads what the first has fetched.
        if remaining < NEAR_END_BYTES / 2
            && let Some(chunk) = self.arena.next_free_chunk()
        {
            (0..CHUNK_LINES)
                .for_each(|at| prefetch::for_write(chunk.wrapping_add(at * LINE_BYTES)));
        }
        let code = Self::switch_chunk as *const u8;
        (0..CODE_LINES).for_each(|at| prefetch::for_read(code.wrapping_add(at * LINE_BYTES)));
        // This address is the header of the current chunk.
        prefetch::for_write(next.wrapping_add(remaining).wrapping_sub(layout::CHUNK_BYTES));
        prefetch::for_write(self.arena.pool());
        prefetch::for_read(&self.arena.description().ring_count);
        prefetch::for_read(&self.open);
        prefetch::for_read(&self.reserve.from);
    }
}
