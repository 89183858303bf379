//! Reads a segment file batch by batch, and distinguishes damage from a torn tail.
//!
//! A batch is valid if its header and CRC are; its records are not parsed. An invalid batch is
//! skipped by its length field if a valid batch follows there. Otherwise the next valid batch is
//! searched for byte by byte, so that damage never hides later data. Memory is bounded by
//! [`BATCH_BYTES_MAX`] and the file size, and a search by `SEARCH_BYTES_MAX`.

use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::io::{BufReader, Read, Seek, SeekFrom};
use std::path::Path;

use crate::batch;
use crate::batch::format::LENGTH_OVERHEAD_BYTES;
use crate::batch::{HEADER_BYTES, Header};
use crate::sys::file;

/// The size above which a batch is treated as damage. It exceeds what any receiver accepts.
pub const BATCH_BYTES_MAX: usize = 128 << 20;

/// The maximum number of bytes to checksum while searching for the next valid batch after damage.
/// Bytes that only look like a batch header are rare in real data, but a crafted file could have
/// them at every position.
const SEARCH_BYTES_MAX: u64 = 1 << 30;

/// How many bytes are read at a time while searching for the next valid batch after damage.
const SEARCH_PIECE_BYTES: u64 = 256 << 10;

/// The position of the length field in a batch header.
const LENGTH_START: usize = 8;
const LENGTH_END: usize = LENGTH_OVERHEAD_BYTES;

/// The position of the magic byte (the format version) in a batch header.
const MAGIC_AT: usize = 16;

/// A batch or an invalid byte range in a segment.
#[derive(Debug)]
pub enum Found<'a> {
    /// A valid batch.
    Batch(StoredBatch<'a>),
    /// Invalid bytes that are followed by a valid batch.
    Damaged {
        /// The byte position at which the range starts.
        position: u64,
        /// The length of the range.
        bytes: u64,
    },
    /// Invalid bytes at the end of the file, as a crash during a write leaves them.
    Torn {
        /// The byte position at which the range starts.
        position: u64,
        /// The length of the range.
        bytes: u64,
    },
}

impl Found<'_> {
    /// Returns the number of bytes that the item occupies in the file.
    pub fn bytes(&self) -> u64 {
        match self {
            Found::Batch(batch) => batch.end() - batch.position,
            Found::Damaged { bytes, .. } | Found::Torn { bytes, .. } => *bytes,
        }
    }
}

/// A valid batch in a segment file.
#[derive(Clone, Copy, Debug)]
pub struct StoredBatch<'a> {
    /// The byte position in the file.
    pub position: u64,
    /// The decoded header.
    pub header: Header,
    /// The records, still compressed.
    pub body: &'a [u8],
    /// The whole batch, as stored.
    pub bytes: &'a [u8],
}

impl StoredBatch<'_> {
    /// Returns the byte position after the batch.
    pub fn end(&self) -> u64 {
        self.position + (HEADER_BYTES + self.body.len()) as u64
    }
}

/// The append position of a segment: the end of its last valid batch. Anything after it is a torn
/// write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct End {
    /// The byte position after the last valid batch.
    pub bytes: u64,
    /// The Kafka offset that the next appended record gets.
    pub next_offset: u64,
}

impl End {
    /// Scans the segment at `path`, whose first record has `base_offset`. Calls `visit` with each
    /// valid batch and its offset.
    pub(crate) fn find(
        path: &Path,
        base_offset: u64,
        mut visit: impl FnMut(&StoredBatch<'_>, u64),
    ) -> io::Result<Self> {
        let mut reader = SegmentReader::open(path)?;
        let mut end = Self { bytes: 0, next_offset: base_offset };
        while let Some(found) = reader.next_found()? {
            let Found::Batch(batch) = found else { continue };
            let Ok(offset) = u64::try_from(batch.header.base_offset) else { continue };
            let records = u64::from(batch.header.record_count.cast_unsigned());
            end.bytes = batch.end();
            end.next_offset = end.next_offset.max(offset.saturating_add(records));
            visit(&batch, offset);
        }
        Ok(end)
    }
}

/// A sequential reader of one segment file.
pub struct SegmentReader {
    file: BufReader<File>,
    file_bytes: u64,
    position: u64,
    /// The Kafka offset after the last valid batch. The search for a valid batch after damage
    /// ignores batches with a lower offset.
    next_offset: i64,
    buffer: Vec<u8>,
}

impl SegmentReader {
    /// Opens a file read-only. Batches that start after its current end are not returned.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::open_with_metadata(path).map(|(reader, _)| reader)
    }

    pub(crate) fn open_with_metadata(path: &Path) -> io::Result<(Self, Metadata)> {
        let file = file::open_private(path, OpenOptions::new().read(true))?;
        let metadata = file.metadata()?;
        let (file, file_bytes) = (BufReader::with_capacity(256 << 10, file), metadata.len());
        Ok((Self { file, file_bytes, position: 0, next_offset: 0, buffer: Vec::new() }, metadata))
    }

    /// Ignores the batches that begin at `bytes` or later.
    pub(crate) fn stop_at(&mut self, bytes: u64) {
        self.file_bytes = self.file_bytes.min(bytes);
    }

    /// Returns whether byte `position` is at or beyond the point where this reader stops. That is
    /// the file's length when it was opened, or the limit given to `stop_at`.
    pub(crate) fn ends_before(&self, position: u64) -> bool {
        self.file_bytes <= position
    }

    /// Moves to `position`, which must be the beginning of a batch.
    ///
    /// # Errors
    /// When the file cannot be positioned.
    pub fn seek(&mut self, position: u64) -> io::Result<()> {
        if self.position == position {
            return Ok(());
        }
        self.next_offset = 0;
        self.go(position)
    }

    /// Returns the next batch or invalid range, or `None` at the end.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn next_found(&mut self) -> io::Result<Option<Found<'_>>> {
        let position = self.position;
        let left = self.file_bytes.saturating_sub(position);
        if left == 0 {
            return Ok(None);
        }
        let batch_bytes = self.read_batch(left)?;
        if let Some(header) = batch_bytes.and_then(|_| self.good_header()) {
            return Ok(Some(self.take_batch(header)));
        }
        let next = match batch_bytes {
            Some(bytes) if bytes < left && self.is_good_at(position + bytes)? => {
                Some(position + bytes)
            }
            Some(_) | None => self.search(position + 1)?,
        };
        // A receiver may have finished this batch meanwhile, or truncated it at a restart and
        // written others. It writes in order, so if the search found a later batch, this position
        // has its final contents by now. Read it again before reporting damage.
        self.go(position)?;
        let file_bytes = self.file.get_ref().metadata()?.len();
        let batch_bytes = self.read_batch(file_bytes.saturating_sub(position))?;
        if let Some(header) = batch_bytes.and_then(|_| self.good_header()) {
            return Ok(Some(self.take_batch(header)));
        }
        self.go(next.unwrap_or(self.file_bytes))?;
        Ok(Some(match next {
            Some(next) => Found::Damaged { position, bytes: next - position },
            None => Found::Torn { position, bytes: left },
        }))
    }

    /// Returns the valid batch in the buffer and advances past it.
    fn take_batch(&mut self, header: Header) -> Found<'_> {
        let position = self.position;
        self.position += self.buffer.len() as u64;
        self.next_offset = end_offset(&header);
        let (bytes, body) = (&self.buffer[..], &self.buffer[HEADER_BYTES..]);
        Found::Batch(StoredBatch { position, header, body, bytes })
    }

    fn go(&mut self, position: u64) -> io::Result<()> {
        self.position = position;
        self.file.seek(SeekFrom::Start(position)).map(|_| ())
    }

    /// Returns the header of the buffered batch if the batch is valid.
    fn good_header(&self) -> Option<Header> {
        let (head, body) = self.buffer.split_first_chunk::<HEADER_BYTES>()?;
        let header = Header::decode(head).ok()?;
        batch::verify_crc(head, body).ok()?;
        Some(header)
    }

    /// Returns whether a valid batch with an offset of at least `next_offset` starts at `position`.
    fn is_good_at(&mut self, position: u64) -> io::Result<bool> {
        self.file.seek(SeekFrom::Start(position))?;
        let batch_bytes = self.read_batch(self.file_bytes.saturating_sub(position))?;
        let header = batch_bytes.and_then(|_| self.good_header());
        Ok(header.is_some_and(|header| header.base_offset >= self.next_offset))
    }

    /// Returns the position of the first valid batch at or after `from`.
    fn search(&mut self, from: u64) -> io::Result<Option<u64>> {
        let mut budget = SEARCH_BYTES_MAX;
        let mut piece = Vec::new();
        let mut start = from;
        while start + HEADER_BYTES as u64 <= self.file_bytes {
            piece.clear();
            self.file.seek(SeekFrom::Start(start))?;
            // Ignore data that was appended after the file was opened.
            let piece_bytes = (self.file_bytes - start).min(SEARCH_PIECE_BYTES);
            (&mut self.file).take(piece_bytes).read_to_end(&mut piece)?;
            let count = (piece.len() + 1).saturating_sub(HEADER_BYTES);
            for (at, head) in (start..).zip(piece.windows(HEADER_BYTES)) {
                let Some(bytes) = self.candidate_bytes(head, self.file_bytes - at) else {
                    continue;
                };
                let Some(rest) = budget.checked_sub(bytes) else { return Ok(None) };
                budget = rest;
                if self.is_good_at(at)? {
                    return Ok(Some(at));
                }
            }
            if count == 0 {
                // The file shrank meanwhile.
                break;
            }
            start += count as u64;
        }
        Ok(None)
    }

    /// Returns the batch's length in bytes if `head` could be the header of the next valid batch,
    /// judging by its format version, length and offset. `left` is the number of bytes from `head`
    /// to the end of the file.
    fn candidate_bytes(&self, head: &[u8], left: u64) -> Option<u64> {
        if head[MAGIC_AT] != batch::MAGIC_V2 {
            return None;
        }
        let bytes = plausible_bytes(head, left)?;
        let base_offset = i64::from_be_bytes(head[..LENGTH_START].try_into().ok()?);
        (base_offset >= self.next_offset).then_some(bytes)
    }

    /// Reads the next batch into the buffer, without validating it, and returns its length. Returns
    /// `None` if the length is impossible or exceeds `left`, the bytes that remain in the file.
    fn read_batch(&mut self, left: u64) -> io::Result<Option<u64>> {
        if left < HEADER_BYTES as u64 {
            return Ok(None);
        }
        self.buffer.clear();
        (&mut self.file).take(HEADER_BYTES as u64).read_to_end(&mut self.buffer)?;
        let Some(batch_bytes) = plausible_bytes(&self.buffer, left) else { return Ok(None) };
        let body_bytes = batch_bytes - self.buffer.len() as u64;
        (&mut self.file).take(body_bytes).read_to_end(&mut self.buffer)?;
        // A file that shrank meanwhile is torn.
        Ok((self.buffer.len() as u64 == batch_bytes).then_some(batch_bytes))
    }
}

/// Returns the batch length that the header in `head` declares. Returns `None` if that is shorter
/// than a header, or longer than `BATCH_BYTES_MAX` or the `left` bytes that remain in the file.
fn plausible_bytes(head: &[u8], left: u64) -> Option<u64> {
    let length = head.get(LENGTH_START..LENGTH_END)?.try_into().ok()?;
    let batch_bytes = u64::from(u32::from_be_bytes(length)) + LENGTH_END as u64;
    let plausible = HEADER_BYTES as u64..=left.min(BATCH_BYTES_MAX as u64);
    plausible.contains(&batch_bytes).then_some(batch_bytes)
}

fn end_offset(header: &Header) -> i64 {
    header.base_offset.saturating_add(i64::from(header.last_offset_delta)).saturating_add(1)
}
