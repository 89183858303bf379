//! Follows the links between the chunks of one ring. The links are untrusted.

use crate::primitives::ids::RingId;
use crate::ring::arena::Arena;
use crate::ring::layout;
use crate::ring::position::SingleWriterAtomic;
use crate::ring::slice::Damaged;
use crate::sys::memory::link::Link;

/// The number of a ring's positions in each chunk.
pub(super) const PAYLOAD: u64 = layout::CHUNK_PAYLOAD_BYTES as u64;

/// A chunk of a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Chunk {
    /// Its index in the arena.
    pub(super) index: u32,
    /// Its sequence number within the ring.
    pub(super) ordinal: u64,
}

impl Chunk {
    /// Returns the offset of the chunk's payload in `arena`.
    pub(super) fn payload_at(self, arena: &Arena) -> usize {
        arena.description().chunk_at(self.index) + layout::CHUNK_HEADER_BYTES
    }
}

/// The chunks of `ring`.
#[derive(Clone, Copy)]
pub(super) struct Chain<'a> {
    pub(super) arena: &'a Arena,
    pub(super) ring: RingId,
}

impl Chain<'_> {
    /// Finds the chunk that holds `position`. The search starts at `known`, which must not be a
    /// later chunk, or else at the oldest one.
    pub(super) fn find(self, known: Option<Chunk>, position: u64) -> Result<Chunk, Damaged> {
        if !position.is_multiple_of(layout::FRAME_ALIGN as u64) {
            return Err(Damaged);
        }

        let mut found = match known {
            Some(found) => found,
            None => self.first()?,
        };
        // Bounded: each step needs the next ordinal, and there are `chunk_count` chunks at most.
        for _ in 0..=self.arena.description().chunk_count {
            if found.ordinal == position / PAYLOAD {
                return Ok(found);
            }
            found = self.after(found)?;
        }
        Err(Damaged)
    }

    /// Finds the oldest chunk that has not been freed.
    pub(super) fn first(self) -> Result<Chunk, Damaged> {
        let head = self.arena.ring_word(self.ring, layout::RING_HEAD_CHUNK_AT).load_own();
        let first = self.arena.ring_word(self.ring, layout::RING_FIRST_CHUNK_AT);
        self.checked(Link(if head == Link::<u64>::NONE.0 { first.load_acquire() } else { head }))
    }

    /// Returns the chunk that follows `chunk`. It must have the next ordinal, which rules out
    /// cycles in a corrupt arena.
    pub(super) fn after(self, chunk: Chunk) -> Result<Chunk, Damaged> {
        let link = self.arena.chunk_word(chunk.index, layout::CHUNK_NEXT_AT).load_acquire();
        let next = self.checked(Link(link))?;
        if chunk.ordinal.checked_add(1) == Some(next.ordinal) { Ok(next) } else { Err(Damaged) }
    }

    /// Checks that `link` refers to a chunk that the ring owns.
    fn checked(self, link: Link<u64>) -> Result<Chunk, Damaged> {
        let index = link.index().and_then(|index| u32::try_from(index).ok()).ok_or(Damaged)?;
        if index >= self.arena.description().chunk_count {
            return Err(Damaged);
        }

        let owner = self.arena.chunk_word(index, layout::CHUNK_RING_AT).load_acquire();
        let ordinal = self.arena.chunk_word(index, layout::CHUNK_ORDINAL_AT).load_acquire();
        if owner == u64::from(self.ring.0) { Ok(Chunk { index, ordinal }) } else { Err(Damaged) }
    }
}
