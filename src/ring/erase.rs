//! Erases the records that an arena's file still holds after they are committed.
//!
//! The file outlives a client that closes with a backlog, because it shows how the run has ended.
//! Its records are not redacted, and in a container it is on the disk, or even in an image.

use crate::primitives::ids::RingId;
use crate::ring::arena::Arena;
use crate::ring::chain::{Chain, Chunk};
use crate::ring::layout::{self, CHUNK_PAYLOAD_BYTES};
use crate::ring::position::SingleWriterAtomic;

static ZEROS: [u8; CHUNK_PAYLOAD_BYTES] = [0; _];

/// Erases the chunks of `arena`, unless a ring has a record that is not committed. No thread may
/// write to it any more. Where the file system cannot free blocks, unused chunks keep their bytes.
pub(crate) fn committed_records(arena: &Arena) {
    let rings = || (0..arena.rings_used()).map(RingId);
    let is_committed = |ring| {
        let position = |at| arena.ring_word(ring, at).load_acquire();
        position(layout::RING_RELEASED_AT) >= position(layout::RING_TAIL_AT)
    };
    if !rings().all(is_committed) {
        return;
    }

    // Recovery follows the headers of the chunks that are still in a ring.
    let description = arena.description();
    let mut is_linked = vec![false; description.chunk_count as usize];
    for chunk in rings().flat_map(|ring| chunks_of(Chain { arena, ring })) {
        arena.memory().write(chunk.payload_at(arena), &ZEROS);
        is_linked[chunk.index as usize] = true;
    }

    let mut at = description.chunks_at();
    for run in is_linked.chunk_by(|one, next| one == next) {
        let bytes = run.len() * layout::CHUNK_BYTES;
        if !run[0] {
            arena.memory().deallocate(at, bytes);
        }
        at += bytes;
    }
}

fn chunks_of(chain: Chain<'_>) -> impl Iterator<Item = Chunk> {
    std::iter::successors(chain.first().ok(), move |chunk| chain.after(*chunk).ok())
}
