//! A ring's use of the chunks that are reserved for WARN and above.

use crate::record::Severity;
use crate::ring::arena::Arena;
use crate::ring::raw::Room;

/// Tracks which of a ring's chunks came from the reserve, the share of the arena (`ring.reserve`)
/// that is set aside for WARN and above.
///
/// Invariant: records below WARN stay out of these chunks while the arena is too full to give them
/// a new chunk. Once enough chunks are free again, these become ordinary chunks.
#[derive(Default)]
pub(super) struct Reserve {
    /// The sequence number, within the ring, of the first chunk that was taken from those reserved
    /// for WARN and above. It is `None` if the ring has no such chunk.
    ///
    /// All later chunks of the ring are reserved ones too, because taking an ordinary chunk resets
    /// this field.
    pub(super) from: Option<u64>,
    /// The rest of the writer's chunk, set aside here while that chunk is reserved for
    /// WARN and above. The writer is left with no room. Every record therefore
    /// takes the slow path, which checks its severity.
    pub(super) room: Option<Room>,
}

impl Reserve {
    /// Takes a free chunk for a record of `severity` and returns its index, or `None` if none is
    /// available. A record of WARN or above gets a reserved chunk if no ordinary one is left.
    ///
    /// `ordinal` is the number that the new chunk will have in the ring's sequence of chunks.
    /// `uncommitted_chunks` is how many chunks the ring has filled with records not yet in the
    /// spool.
    pub(super) fn take_chunk(
        &mut self,
        arena: &Arena,
        uncommitted_chunks: u32,
        ordinal: u64,
        severity: Severity,
    ) -> Option<u32> {
        if let Some(chunk) = arena.take_chunk(arena.floor(Severity::Info, uncommitted_chunks)) {
            self.from = None;
            return Some(chunk);
        }

        if severity < Severity::Warn {
            return None;
        }
        let chunk = arena.take_chunk(arena.floor(severity, uncommitted_chunks))?;
        self.from.get_or_insert(ordinal);
        Some(chunk)
    }

    /// Returns whether a record of `severity` may be written to the ring's chunk with the sequence
    /// number `ordinal`. A chunk reserved for WARN and above refuses less severe records, until the
    /// arena has room to give this ring an ordinary chunk again.
    ///
    /// `uncommitted_chunks` is how many chunks the ring has filled with records not yet in the
    /// spool.
    pub(super) fn admits(
        &mut self,
        arena: &Arena,
        uncommitted_chunks: u32,
        ordinal: u64,
        severity: Severity,
    ) -> bool {
        if arena.pool().free() >= arena.floor(Severity::Info, uncommitted_chunks) {
            self.from = None;
        }
        severity >= Severity::Warn || !self.has(ordinal)
    }

    pub(super) fn has(&self, ordinal: u64) -> bool {
        self.from.is_some_and(|from| ordinal >= from)
    }
}
