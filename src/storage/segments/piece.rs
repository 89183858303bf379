//! The unit in which a segment is read when other threads decompress it.

use std::ops::Range;

use crate::batch::Header;
use crate::storage::segments::compressed::Block;

/// A part of a segment that has been read, but not decompressed.
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Piece {
    /// A valid batch of an uncompressed segment.
    Batch { position: u64, header: Header, bytes: Vec<u8> },
    /// The batches of a compressed segment's block that start at `positions`.
    Block { block: Block, positions: Range<u64> },
    /// As `Found::Damaged`, with the position at which the range ends.
    Damaged(u64),
    /// As `Found::Torn`, with the position at which the range ends.
    Torn(u64),
}

/// What the header of a batch or block says. A batch's checksum is not verified for it.
pub struct Outline {
    /// The position at which the next piece starts.
    pub end: u64,
    /// The Kafka offset after the last record.
    pub next_offset: u64,
    /// The highest timestamp of any record, in Unix milliseconds.
    pub latest_ms: i64,
}

impl Piece {
    /// Returns the position at which the next piece starts.
    pub fn end(&self) -> u64 {
        match self {
            Piece::Batch { position, bytes, .. } => position + bytes.len() as u64,
            Piece::Block { positions, .. } => positions.end,
            Piece::Damaged(end) | Piece::Torn(end) => *end,
        }
    }
}
