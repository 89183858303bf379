//! A block of a compressed segment: a header and one Zstandard frame.
//!
//! ```text
//!  0  8  magic "LDZBLK01"
//!  8  8  length of the original segment
//! 16  8  creation time of the original file in ns, or 0 if unknown
//! 24 16  position in the original of the first batch, and of the end of the last
//! 40  8  Kafka offset after the last record
//! 48 16  median of the batches' first timestamps, and highest timestamp, in ms
//! 64  8  u32 length of the frame, u32 length of its contents
//! 72  8  u32 checksum of the frame, u32 checksum of bytes 0..76          little-endian
//! ```
//!
//! Each block describes itself and the segment, so damage costs only the blocks that it touches.

use std::fs::Metadata;
use std::io;
use std::ops::Range;
use std::time::SystemTime;

use zstd::bulk::Compressor;

use crate::primitives::checksum::crc32c;
use crate::storage::segments::compressed::batches;
use crate::storage::segments::compressed::batches::{Batches, BatchesBuilder};

const MAGIC: [u8; 8] = *b"LDZBLK01";
pub(super) const BLOCK_HEADER_BYTES: usize = 80;
/// Zstandard expands its input by less than one percent.
const FRAME_BYTES_MAX: usize = batches::CONTENTS_BYTES_MAX + batches::CONTENTS_BYTES_MAX / 100;

/// The uncompressed segment that a compressed one has replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Original {
    pub(super) bytes: u64,
    created_nanos: u64,
}

impl Original {
    pub(crate) fn of(metadata: &Metadata) -> Self {
        Self { bytes: metadata.len(), created_nanos: nanos(metadata.created().ok()) }
    }

    pub(crate) fn was_created_at(self, created: Option<SystemTime>) -> bool {
        self.created_nanos == nanos(created)
    }
}

fn nanos(time: Option<SystemTime>) -> u64 {
    let since = time.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
    since.map_or(0, |since| since.as_nanos() as u64)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockHeader {
    pub(super) original: Original,
    /// The bytes of the original segment that the block holds.
    pub(super) positions: Range<u64>,
    /// The Kafka offset after the last record.
    pub next_offset: u64,
    /// The median of the batches' first timestamps, in Unix milliseconds.
    pub median_ms: i64,
    /// The highest timestamp of any record, in Unix milliseconds.
    pub latest_ms: i64,
    pub(super) frame_bytes: u32,
    contents_bytes: u32,
    frame_crc: u32,
}

impl BlockHeader {
    fn encode(&self) -> Vec<u8> {
        let words = [
            self.original.bytes,
            self.original.created_nanos,
            self.positions.start,
            self.positions.end,
            self.next_offset,
            self.median_ms.cast_unsigned(),
            self.latest_ms.cast_unsigned(),
        ];
        let halves = [self.frame_bytes, self.contents_bytes, self.frame_crc];

        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(words.map(u64::to_le_bytes).as_flattened());
        bytes.extend_from_slice(halves.map(u32::to_le_bytes).as_flattened());
        let crc = crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the header at the start of `bytes`, if there is a valid one.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.first_chunk::<BLOCK_HEADER_BYTES>()?;
        let word = |at: usize| u64::from_le_bytes(bytes.as_chunks().0[at / 8]);
        let half = |at: usize| u32::from_le_bytes(bytes.as_chunks().0[at / 4]);
        if !bytes.starts_with(&MAGIC) || half(76) != crc32c(&bytes[..76]) {
            return None;
        }

        let header = Self {
            original: Original { bytes: word(8), created_nanos: word(16) },
            positions: word(24)..word(32),
            next_offset: word(40),
            median_ms: word(48).cast_signed(),
            latest_ms: word(56).cast_signed(),
            frame_bytes: half(64),
            contents_bytes: half(68),
            frame_crc: half(72),
        };

        let has_valid_positions = !header.positions.is_empty()
            && header.positions.end <= header.original.bytes
            && i64::try_from(header.original.bytes).is_ok();
        let has_valid_sizes = header.frame_bytes as usize <= FRAME_BYTES_MAX
            && header.contents_bytes as usize <= batches::CONTENTS_BYTES_MAX;
        (has_valid_positions && has_valid_sizes).then_some(header)
    }
}

/// A block as it is stored.
pub struct Block {
    pub header: BlockHeader,
    pub(super) frame: Vec<u8>,
}

impl Block {
    /// Compresses `batches`, which must not be empty, and returns the bytes of the block.
    pub(crate) fn encode(
        batches: &BatchesBuilder,
        original: Original,
        compressor: &mut Compressor<'_>,
    ) -> io::Result<Vec<u8>> {
        let contents = batches.contents();
        let frame = compressor.compress(&contents)?;
        let header = BlockHeader {
            original,
            positions: batches.positions(),
            next_offset: batches.next_offset(),
            median_ms: batches.median_ms(),
            latest_ms: batches.latest_ms(),
            frame_bytes: frame.len() as u32,
            contents_bytes: contents.len() as u32,
            frame_crc: crc32c(&frame),
        };

        Ok([header.encode(), frame].concat())
    }

    /// Decompresses the block. Returns `None` if it is damaged.
    pub fn decompress(&self) -> Option<Batches> {
        if crc32c(&self.frame) != self.header.frame_crc {
            return None;
        }
        let contents = zstd::bulk::decompress(&self.frame, self.header.contents_bytes as usize);
        Batches::decode(contents.ok()?, self.header.positions.clone())
    }
}
