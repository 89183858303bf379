//! The records that `logdrive run` has begun to read but not logged, because more lines may join
//! them. Only recovery reads this copy, so a record survives a kill while it waits.
//!
//! The copy takes chunks that belong to no ring, and keeps them. One thread writes it.
//!
//! Invariant: the copy is cleared before one of its records is logged, so none is sent twice.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::ring::arena::Arena;
use crate::ring::layout::unfinished::{
    BUSY_SINCE_AT, BYTES_AT, CHUNKS_AT, CHUNKS_MAX, ENDED, INPUT_AT, OPEN,
};
use crate::ring::layout::{CHUNK_HEADER_BYTES, CHUNK_PAYLOAD_BYTES};
use crate::ring::position::SingleWriterAtomic;
use crate::ring::slice::Slice;
use crate::sys::memory::link::Link;

/// What an arena says about the pipes of its `logdrive run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// It has none, the writer's version does not note them, or the arena's pages may be stale.
    Unknown,
    /// Lines may have been on their way to the rings.
    Open,
    /// The rings have got all lines, and the record of the program's end.
    Ended,
}

/// A handle to an arena's unfinished records.
#[derive(Clone, Copy)]
pub(crate) struct Unfinished<'a> {
    pub(super) arena: &'a Arena,
}

impl Unfinished<'_> {
    /// The most bytes that are kept, as [`Slice::bytes`] counts them.
    pub(crate) const BYTES_MAX: usize = CHUNKS_MAX * CHUNK_PAYLOAD_BYTES;

    /// Replaces the copy with as many of `records` as it has room for, and notes that the input is
    /// open and all of it is parsed. The records must have no shared context.
    pub(crate) fn store(self, records: &Slice) {
        self.clear();
        self.word(INPUT_AT).store_release(OPEN);

        let mut bytes = 0;
        for (index, piece) in records.bytes.chunks(CHUNK_PAYLOAD_BYTES).enumerate() {
            let Some(at) = self.payload_at(index).or_else(|| self.add_chunk(index)) else { break };
            self.arena.memory.write(at, piece);
            bytes += piece.len();
        }
        self.word(BYTES_AT).store_release(bytes as u64);
        self.word(BUSY_SINCE_AT).store_release(0);
    }

    pub(crate) fn set_busy_since(self, wall_nanos: u64) {
        self.word(BUSY_SINCE_AT).store_release(wall_nanos);
    }

    pub(crate) fn clear(self) {
        // AcqRel: no later write may overtake this one.
        self.word(BYTES_AT).swap(0, Ordering::AcqRel);
    }

    pub(crate) fn end_input(self) {
        self.word(INPUT_AT).store_release(ENDED);
    }

    /// Takes the chunk with this `index` in the copy, and returns the offset of its payload.
    fn add_chunk(self, index: usize) -> Option<usize> {
        let link = self.link(index)?;
        // Records that are complete come first.
        let chunk = self.arena.take_chunk(self.arena.pool.count() / 2)?;

        link.store_release(Link::to(u64::from(chunk)).0);
        self.payload_at(index)
    }
}

impl<'a> Unfinished<'a> {
    pub(crate) fn input(self) -> Input {
        match self.word(INPUT_AT).load_acquire() {
            OPEN if !self.arena.is_of_another_boot() => Input::Open,
            ENDED => Input::Ended,
            _ => Input::Unknown,
        }
    }

    /// Returns when the lines were read that the owner was parsing, in Unix nanoseconds.
    pub(crate) fn busy_since(self) -> Option<u64> {
        Some(self.word(BUSY_SINCE_AT).load_acquire()).filter(|wall_nanos| *wall_nanos != 0)
    }

    /// Appends the records that a dead process has left to `slice`, as far as the destination with
    /// this index wants them. Recovery commits them together with its report of the crash.
    pub(crate) fn copy_to(self, slice: &mut Slice, destination: usize) {
        if self.input() != Input::Open || self.arena.progress(destination).is_crash_reported() {
            return;
        }

        let bytes = self.word(BYTES_AT).load_acquire() as usize;
        let mut frames = Vec::new();
        for at in (0..CHUNKS_MAX).map_while(|index| self.payload_at(index)) {
            let count = (bytes - frames.len()).min(CHUNK_PAYLOAD_BYTES);
            self.arena.memory.read(at, count, &mut frames);
        }

        let filter = self.arena.destination_filter(destination);
        slice.push_frames(&frames, |head| filter.is_none_or(|it| it.admit(head)));
    }

    /// Returns the offset of the payload of the chunk with this `index` in the copy, if it exists.
    fn payload_at(self, index: usize) -> Option<usize> {
        let description = &self.arena.description;
        let chunk = Link(self.link(index)?.load_acquire() as u32).index()?;

        (chunk < description.chunk_count).then(|| description.chunk_at(chunk) + CHUNK_HEADER_BYTES)
    }

    fn link(self, index: usize) -> Option<&'a AtomicU64> {
        (index < CHUNKS_MAX).then(|| self.word(CHUNKS_AT + index * 8))
    }

    fn word(self, at: usize) -> &'a AtomicU64 {
        self.arena.memory.word(at)
    }
}
