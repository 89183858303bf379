//! The guard through which a record is formatted directly into the ring.

use std::fmt;

use crate::ring::layout;
use crate::ring::producer::Producer;
use crate::ring::raw::Mark;

/// Reserved ring space into which one record is written directly. Dropping it without
/// [`Claim::commit`] logs nothing.
#[must_use = "a claim that is not committed logs nothing"]
pub struct Claim<'a> {
    producer: &'a mut Producer,
    bytes_max: usize,
    /// Where the record's ring frame starts in the chunk, and how many bytes of the record have
    /// been written so far. It is `None` until writing begins.
    frame: Option<(Mark, usize)>,
}

/// The error that `Claim::put` returns if the bytes do not fit the claimed space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimFull;

impl<'a> Claim<'a> {
    /// Starts a record that is written directly into the ring of `producer`. The current chunk must
    /// have room for a record of `bytes_max` encoded bytes.
    #[inline(always)]
    pub(super) fn new(producer: &'a mut Producer, bytes_max: usize) -> Self {
        Self { producer, bytes_max, frame: None }
    }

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
