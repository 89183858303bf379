//! Claims, which let a record be written directly into the ring, within one call or between two.
//!
//! Invariants: a ring has at most one open claim, and nothing else is written to it meanwhile. A
//! claim that is dropped or leaked publishes nothing.

use std::{fmt, mem};

use crate::primitives::ids::StreamId;
use crate::record::{Body, Record, Severity};
use crate::ring::layout;
use crate::ring::layout::kind;
use crate::ring::producer::{Producer, Refusal};
use crate::ring::raw::{Cursor, Mark};

/// Ring space reserved for one record between [`Producer::begin`] and [`Producer::finish`].
///
/// The producer's own cursor is empty meanwhile, so the fast path needs no extra check. Other
/// records take the slow path and are refused there.
pub(super) struct OpenClaim {
    /// The start of the reserved space, where `finish` writes the ring frame's header.
    start: Mark,
    /// The write cursor, positioned where the application writes the record's message.
    cursor: Cursor,
    head_bytes: usize,
    body_bytes_max: usize,
}

impl Producer {
    /// Claims room for a record of at most `bytes_max` encoded bytes, to be filled in place.
    ///
    /// Fails with `TooLarge` if the record may not fit one chunk or the thread has no private ring.
    /// The caller then formats into a separate buffer.
    pub fn claim_in_place(
        &mut self,
        stream: StreamId,
        severity: Severity,
        bytes_max: usize,
    ) -> Result<Claim<'_>, Refusal> {
        self.make_room_for_claim(stream, severity, bytes_max)?;
        Ok(Claim { producer: self, bytes_max, frame: None })
    }

    fn make_room_for_claim(
        &mut self,
        stream: StreamId,
        severity: Severity,
        bytes_max: usize,
    ) -> Result<(), Refusal> {
        if self.open.is_some() {
            return Err(Refusal::Reentrant);
        }
        if !self.admits(stream, severity) {
            return Err(Refusal::SpoolFull);
        }
        let frame_bytes = layout::FRAME_HEAD_BYTES + layout::aligned(bytes_max);
        let is_too_large =
            bytes_max > self.arena.record_bytes_max() || frame_bytes > layout::CHUNK_PAYLOAD_BYTES;
        // Application code fills a claim, and could deadlock while holding the shared ring's lock.
        if is_too_large || !self.is_private_ring {
            return Err(Refusal::TooLarge);
        }
        if frame_bytes > self.cursor.remaining() {
            self.make_room(severity, frame_bytes).inspect_err(|_| self.close_reserve())?;
        }
        Ok(())
    }

    /// Reserves ring space for `record` plus a message of up to `body_bytes_max` bytes, and returns
    /// the address at which the caller writes the message. Until [`Producer::finish`] is called,
    /// the thread's other records are refused as reentrant.
    pub fn begin(
        &mut self,
        record: &Record<'_, impl Body>,
        body_bytes_max: usize,
    ) -> Result<*mut u8, Refusal> {
        if !record.fits_its_fields() {
            return Err(Refusal::Invalid);
        }
        let head_bytes = record.encoded_bytes();
        let bytes_max = head_bytes.saturating_add(body_bytes_max).min(u32::MAX as usize);
        self.make_room_for_claim(record.stream, record.severity, bytes_max)?;
        let mut cursor = mem::replace(&mut self.cursor, Cursor::empty());
        let start = cursor.mark();
        cursor.skip(layout::FRAME_HEAD_BYTES);
        record.encode(|piece| cursor.put(piece));
        let body = cursor.as_ptr();
        self.open = Some(OpenClaim { start, cursor, head_bytes, body_bytes_max });
        Ok(body)
    }

    /// Completes the record that [`Producer::begin`] has reserved space for. Publishes it with a
    /// message of `body_bytes` bytes, or discards it if that is `None`.
    ///
    /// Fails with `Invalid` if `body` is not the pointer that `begin` returned, or if `body_bytes`
    /// exceeds the reserved space.
    pub fn finish(&mut self, body: *const u8, body_bytes: Option<usize>) -> Result<(), Refusal> {
        let is_valid = |open: &OpenClaim| {
            open.cursor.as_ptr().addr() == body.addr()
                && body_bytes.is_none_or(|bytes| bytes <= open.body_bytes_max)
        };
        let Some(open) = self.open.take_if(|open| is_valid(open)) else {
            return Err(Refusal::Invalid);
        };
        self.cursor = open.cursor;
        self.cursor.rewind(open.start);
        if let Some(body_bytes) = body_bytes {
            let bytes = open.head_bytes + body_bytes;
            self.publish_in_place(bytes);
        }
        self.close_reserve();
        Ok(())
    }

    /// Returns whether the application holds a pointer from `begin` and has not yet called
    /// `finish`.
    pub fn has_open_claim(&self) -> bool {
        self.open.is_some()
    }

    /// Writes the head of a ring frame whose payload of `bytes` is already in place, and publishes
    /// the frame.
    fn publish_in_place(&mut self, bytes: usize) {
        self.cursor.put(&layout::frame_head(kind::WHOLE, bytes).to_le_bytes());
        self.cursor.skip(layout::aligned(bytes));
        self.publish(layout::FRAME_HEAD_BYTES + layout::aligned(bytes));
    }
}

/// Reserved ring space into which one record is written directly. Dropping it without
/// [`Claim::commit`] logs nothing.
#[must_use = "a claim that is not committed logs nothing"]
pub struct Claim<'a> {
    producer: &'a mut Producer,
    bytes_max: usize,
    /// The start of the ring frame and the number of record bytes written, or `None` before the
    /// first `put`.
    frame: Option<(Mark, usize)>,
}

/// The error that `Claim::put` returns if the bytes do not fit the claimed space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimFull;

impl Claim<'_> {
    /// Appends a piece of the encoded record.
    pub fn put(&mut self, piece: &[u8]) -> Result<(), ClaimFull> {
        let cursor = &mut self.producer.cursor;
        let (_, bytes) = self.frame.get_or_insert_with(|| {
            let mark = cursor.mark();
            cursor.skip(layout::FRAME_HEAD_BYTES);
            (mark, 0)
        });
        if piece.len() > self.bytes_max - *bytes {
            return Err(ClaimFull);
        }
        cursor.put(piece);
        *bytes += piece.len();
        Ok(())
    }

    /// Publishes the appended pieces as one record.
    pub fn commit(mut self) {
        if let Some((mark, bytes)) = self.frame.take() {
            self.producer.cursor.rewind(mark);
            self.producer.publish_in_place(bytes);
        }
    }
}

impl fmt::Write for Claim<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.put(text.as_bytes()).map_err(|_| fmt::Error)
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        if let Some((mark, _)) = self.frame.take() {
            self.producer.cursor.rewind(mark);
        }
        self.producer.close_reserve();
    }
}
