//! Producers that write to a buffer of the flight recorder. They differ from the producer of a ring
//! only in where they continue when a block is full.

use std::sync::Arc;

use crate::primitives::ids::{RingId, StreamId};
use crate::record::Severity;
use crate::ring::arena::Arena;
use crate::ring::layout;
use crate::ring::producer::Producer;

#[derive(Clone, Copy)]
pub(super) struct Recording {
    buffer: usize,
    /// Whether the buffer's records are to be delivered when the producer is dropped.
    is_dumped: bool,
}

impl Recording {
    pub(super) fn end(self, arena: &Arena) {
        arena.recorder().buffer(self.buffer).leave(self.is_dumped);
        arena.on_buffer_freed();
    }
}

impl Producer {
    /// Claims a buffer of the flight recorder for the calling thread, if one is free.
    pub(in crate::ring) fn claim_buffer(arena: Arc<Arena>) -> Option<Self> {
        let buffer = arena.recorder().claim()?;
        let entry = arena.recorder().buffer(buffer).entry();
        let mut producer = Self::with_entry(arena, RingId(0), entry, true);
        producer.recording = Some(Recording { buffer, is_dumped: false });
        Some(producer)
    }

    /// Arranges for the records in this producer's flight recorder buffer to be delivered when the
    /// producer is dropped. `cause` is the severity of the record that triggers this.
    ///
    /// Returns `false` and does nothing if the buffer is empty, a record is still being written, or
    /// such deliveries have reached their rate limit. FATAL is exempt from the limit, because it
    /// may be the process's last record.
    pub(in crate::ring) fn dump_on_drop(&mut self, cause: Severity) -> bool {
        let (recorder, is_open) = (self.arena.recorder(), self.open.is_some());
        let Some(recording) = &mut self.recording else { return false };
        recording.is_dumped = !is_open
            && recorder.buffer(recording.buffer).has_records()
            && (cause == Severity::Fatal || recorder.take_dump());
        recording.is_dumped
    }

    /// Continues writing in the oldest block of the flight recorder buffer, overwriting its
    /// records. Returns `false` if this producer writes to a ring instead.
    #[inline(never)]
    pub(super) fn enter_next_block(&mut self) -> bool {
        let Some(Recording { buffer, .. }) = self.recording else { return false };
        self.pad();
        self.cursor = self.arena.recorder().buffer(buffer).enter_block(self.position);
        true
    }

    /// Returns whether a record of this stream and severity is admitted. The flight recorder admits
    /// every record, since it uses no spool space.
    pub(super) fn admits(&self, stream: StreamId, severity: Severity) -> bool {
        self.recording.is_some() || self.arena.admits(stream, severity)
    }

    /// Returns the size limit for a record. In the flight recorder, a record must fit one block.
    pub(super) fn record_bytes_max(&self) -> usize {
        let block_bytes = layout::CHUNK_PAYLOAD_BYTES - layout::FRAME_HEAD_BYTES;
        self.arena.record_bytes_max().min(self.recording.map_or(usize::MAX, |_| block_bytes))
    }
}
