//! Reads a compressed segment at the positions of the original.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use crate::batch::format::LENGTH_OVERHEAD_BYTES;
use crate::batch::{HEADER_BYTES, Header};
use crate::primitives::checksum;
use crate::storage::segments::compressed::batches::Batches;
use crate::storage::segments::compressed::block::{
    BLOCK_HEADER_BYTES, Block, BlockHeader, Original,
};
use crate::storage::segments::found::{Found, StoredBatch};
use crate::storage::segments::piece::{Outline, Piece};

/// How many bytes are read at a time while searching for the next block after damage.
const SEARCH_PIECE_BYTES: usize = 256 << 10;
/// If a file starts with neither a batch nor a block, this many bytes are searched for a block.
const RECOGNIZE_BYTES_MAX: u64 = 8 << 20;
/// The number of decompressed blocks that are kept. A merge by time alternates between two where
/// one ends.
const CACHED_BLOCKS_MAX: usize = 2;

/// A block's header, and the offset of its frame in the file.
#[derive(Clone)]
struct Location {
    header: BlockHeader,
    frame_at: u64,
}

impl Location {
    fn end(&self) -> u64 {
        self.frame_at + u64::from(self.header.frame_bytes)
    }
}

/// What a compressed segment has at some position of the original.
enum Place {
    Block(Location),
    /// No valid block covers the bytes up to this position.
    Gap(u64),
}

pub(crate) struct CompressedReader {
    file: File,
    original: Original,
    position: u64,
    end: u64,
    /// The blocks that were found so far, in order.
    blocks: Vec<Location>,
    /// The blocks that were decompressed last, with the positions that they cover.
    cached: VecDeque<(Range<u64>, Batches)>,
    /// The batch that was found last.
    buffer: Vec<u8>,
}

impl CompressedReader {
    /// Returns the segment that `file` has replaced, or `None` if it is not compressed.
    pub(crate) fn recognize(file: &File) -> io::Result<Option<Original>> {
        let head = read_at(file, 0, BLOCK_HEADER_BYTES)?;
        // A record could imitate a block, so a file that starts with a batch is not searched.
        if head.len() < BLOCK_HEADER_BYTES || Header::decode(&head).is_ok() {
            return Ok(None);
        }
        let first = find_block(file, 0..RECOGNIZE_BYTES_MAX, |_| true)?;
        Ok(first.map(|block| block.header.original))
    }

    pub(crate) fn new(file: File, original: Original) -> Self {
        Self {
            file,
            original,
            position: 0,
            end: original.bytes,
            blocks: Vec::new(),
            cached: VecDeque::new(),
            buffer: Vec::new(),
        }
    }

    pub(crate) fn original(&self) -> Original {
        self.original
    }

    pub(crate) fn stop_at(&mut self, position: u64) {
        self.end = self.end.min(position);
    }

    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    pub(crate) fn seek(&mut self, position: u64) {
        self.position = position;
    }

    pub(crate) fn has_decompressed(&self, position: u64) -> bool {
        self.cached.iter().any(|(positions, _)| positions.contains(&position))
    }

    pub(crate) fn next_found(&mut self) -> io::Result<Option<Found<'_>>> {
        let position = self.position;
        if position >= self.end {
            return Ok(None);
        }

        let damage_end = match self.locate(position)? {
            Place::Block(location) => {
                if !self.has_decompressed(position) {
                    self.decompress(&location)?;
                }
                location.header.positions.end
            }
            Place::Gap(end) => end,
        };

        let mut batches = self.cached.iter().flat_map(|(_, it)| it.within(position..position + 1));
        let Some((_, header, body)) = batches.next() else {
            self.position = damage_end;
            return Ok(Some(Found::Damaged { position, bytes: damage_end - position }));
        };

        rebuild(header, body, &mut self.buffer);
        let batch = StoredBatch { position, header: *header, body, bytes: &self.buffer };
        self.position = batch.end();
        Ok(Some(Found::Batch(batch)))
    }

    pub(crate) fn next_piece(&mut self) -> io::Result<Option<Piece>> {
        if self.position >= self.end {
            return Ok(None);
        }

        let piece = match self.locate(self.position)? {
            Place::Block(location) => {
                let block = self.read_block(&location)?;
                let mut positions = self.position..block.header.positions.end;
                if self.end < positions.end {
                    positions.end = end_of_batch_before(&block, self.end);
                }
                Piece::Block { block, positions }
            }
            Place::Gap(end) => Piece::Damaged(end),
        };

        self.position = piece.end();
        Ok(Some(piece))
    }

    pub(crate) fn outline_at(&mut self, position: u64) -> io::Result<Option<Outline>> {
        let Place::Block(Location { header, .. }) = self.locate(position)? else { return Ok(None) };
        let BlockHeader { positions, next_offset, latest_ms, .. } = header;
        let outline = Outline { end: positions.end, next_offset, latest_ms };
        Ok((outline.end <= self.end).then_some(outline))
    }

    /// Finds the block that covers `position`.
    fn locate(&mut self, position: u64) -> io::Result<Place> {
        loop {
            let last = self.blocks.last();
            let covered = last.map_or(0, |last| last.header.positions.end);
            if covered > position {
                break;
            }

            let follows = |next: &BlockHeader| {
                next.original == self.original && next.positions.start >= covered
            };
            match find_block(&self.file, last.map_or(0, Location::end)..u64::MAX, follows)? {
                Some(next) => self.blocks.push(next),
                None => return Ok(Place::Gap(self.original.bytes)),
            }
        }

        let index = self.blocks.partition_point(|it| it.header.positions.end <= position);
        let block = &self.blocks[index];
        if block.header.positions.start > position {
            return Ok(Place::Gap(block.header.positions.start));
        }
        Ok(Place::Block(block.clone()))
    }

    fn read_block(&self, location: &Location) -> io::Result<Block> {
        let frame = read_at(&self.file, location.frame_at, location.header.frame_bytes as usize)?;
        Ok(Block { header: location.header.clone(), frame })
    }

    /// Adds a block to the cache, unless it is damaged.
    fn decompress(&mut self, location: &Location) -> io::Result<()> {
        if let Some(batches) = self.read_block(location)?.decompress() {
            self.cached.truncate(CACHED_BLOCKS_MAX - 1);
            self.cached.push_front((location.header.positions.clone(), batches));
        }
        Ok(())
    }
}

/// Returns the end of the last batch in `block` that starts before `limit`. A limit that was taken
/// from the length of a growing file can lie within a batch.
fn end_of_batch_before(block: &Block, limit: u64) -> u64 {
    let batches = block.decompress();
    let next = batches.and_then(|batches| Some(batches.within(limit..u64::MAX).next()?.0));
    next.unwrap_or(block.header.positions.end)
}

/// Writes a valid Kafka batch with this `body` to `out`.
fn rebuild(header: &Header, body: &[u8], out: &mut Vec<u8>) {
    let batch_length = (HEADER_BYTES - LENGTH_OVERHEAD_BYTES + body.len()) as i32;
    let mut bytes = Header { batch_length, ..*header }.encode();
    let Header { producer_id, producer_epoch, base_sequence, .. } = *header;
    let body_crc = checksum::crc32c(body);
    let body_bytes = body.len() as u32;
    crate::batch::bind(
        &mut bytes,
        body_crc,
        body_bytes,
        producer_id,
        producer_epoch,
        base_sequence,
    );

    out.clear();
    out.extend_from_slice(&bytes);
    out.extend_from_slice(body);
}

/// Returns the first block that starts at one of the file's `offsets` and is accepted by `is_next`.
fn find_block(
    file: &File,
    mut offsets: Range<u64>,
    is_next: impl Fn(&BlockHeader) -> bool,
) -> io::Result<Option<Location>> {
    // Without damage, the block is at the first offset.
    let mut piece_bytes = BLOCK_HEADER_BYTES;
    while !offsets.is_empty() {
        let piece = read_at(file, offsets.start, piece_bytes)?;
        if piece.len() < BLOCK_HEADER_BYTES {
            break;
        }

        for bytes in piece.windows(BLOCK_HEADER_BYTES) {
            if let Some(header) = BlockHeader::decode(bytes).filter(&is_next) {
                let frame_at = offsets.start + BLOCK_HEADER_BYTES as u64;
                return Ok(Some(Location { header, frame_at }));
            }
            offsets.start += 1;
        }
        piece_bytes = SEARCH_PIECE_BYTES;
    }
    Ok(None)
}

/// Reads `count` bytes at `offset`, or fewer at the end of the file.
fn read_at(file: &File, offset: u64, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; count];
    let mut filled = 0;
    while filled < count {
        match file.read_at(&mut bytes[filled..], offset + filled as u64) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    bytes.truncate(filled);
    Ok(bytes)
}
