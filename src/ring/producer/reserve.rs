//! A ring's use of the chunks that are reserved for WARN and above.

use crate::record::Severity;
use crate::ring::arena::Arena;
use crate::ring::raw::Cursor;

/// Tracks which of a ring's chunks came from the reserve, the share of the arena (`ring.reserve`)
/// that is set aside for WARN and above.
///
/// Invariant: a record below WARN cannot use these chunks until as many chunks are free as
/// `Arena::floor` requires for such a record. The reserve is then full again, and they become
/// ordinary chunks.
#[derive(Default)]
pub(super) struct Reserve {
    /// The sequence number, within the ring, of the first chunk that was taken from the reserve, or
    /// `None` if there is none.
    ///
    /// All later chunks of the ring are from the reserve too, because taking an ordinary chunk
    /// resets this field.
    pub(super) from: Option<u64>,
    /// Holds the producer's write cursor while its current chunk is reserved for WARN and above.
    /// The producer has an empty cursor meanwhile, so every record takes the slow path, which
    /// checks its severity.
    pub(super) cursor: Option<Cursor>,
}

impl Reserve {
    /// Takes a free chunk, which gets the sequence number `ordinal` in the ring, and returns its
    /// index. The chunks reserved for WARN and above are used only for such records, and only as a
    /// last resort. `backlog` is the ring's number of uncommitted chunks.
    pub(super) fn take_chunk(
        &mut self,
        arena: &Arena,
        backlog: u32,
        ordinal: u64,
        severity: Severity,
    ) -> Option<u32> {
        if let Some(chunk) = arena.take_chunk(arena.floor(Severity::Info, backlog)) {
            self.from = None;
            return Some(chunk);
        }
        if severity < Severity::Warn {
            return None;
        }
        let chunk = arena.take_chunk(arena.floor(severity, backlog))?;
        self.from.get_or_insert(ordinal);
        Some(chunk)
    }

    /// Returns whether a record of `severity` may be written to the ring's chunk with the sequence
    /// number `ordinal`. A record below WARN may use a chunk from the reserve only once enough
    /// chunks are free again. `backlog` is the ring's number of uncommitted chunks.
    pub(super) fn admits(
        &mut self,
        arena: &Arena,
        backlog: u32,
        ordinal: u64,
        severity: Severity,
    ) -> bool {
        if arena.pool().free() >= arena.floor(Severity::Info, backlog) {
            self.from = None;
        }
        severity >= Severity::Warn || !self.has(ordinal)
    }

    pub(super) fn has(&self, ordinal: u64) -> bool {
        self.from.is_some_and(|from| ordinal >= from)
    }
}
