//! Reads an uncompressed segment batch by batch, and distinguishes damage from a torn tail.
//!
//! A batch is valid if its header and CRC are; its records are not parsed. An invalid batch is
//! skipped by its length field if a valid batch follows there. Otherwise the next valid batch is
//! searched for byte by byte, so that damage never hides later data. Memory is bounded by
//! [`BATCH_BYTES_MAX`] and the file size, and a search by `SEARCH_BYTES_MAX`.

use std::fs::File;
use std::io;
use std::io::{BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;

use crate::batch;
use crate::batch::format::LENGTH_OVERHEAD_BYTES;
use crate::batch::{HEADER_BYTES, Header};
use crate::storage::segments::found::{BATCH_BYTES_MAX, Found, StoredBatch};
use crate::storage::segments::piece::Outline;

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

pub(super) struct PlainReader {
    file: BufReader<File>,
    file_bytes: u64,
    position: u64,
    /// The Kafka offset after the last valid batch. The search for a valid batch after damage
    /// ignores batches with a lower offset.
    next_offset: i64,
    buffer: Vec<u8>,
}

impl PlainReader {
    /// Creates a reader of the batches that start in the first `file_bytes` of `file`.
    pub(super) fn new(file: File, file_bytes: u64) -> Self {
        let file = BufReader::with_capacity(256 << 10, file);
        Self { file, file_bytes, position: 0, next_offset: 0, buffer: Vec::new() }
    }

    pub(super) fn stop_at(&mut self, bytes: u64) {
        self.file_bytes = self.file_bytes.min(bytes);
    }

    pub(super) fn end(&self) -> u64 {
        self.file_bytes
    }

    /// Moves the bytes of the batch that was found last out of the reader.
    pub(super) fn take_bytes(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.buffer)
    }

    pub(super) fn seek(&mut self, position: u64) -> io::Result<()> {
        if self.position == position {
            return Ok(());
        }
        self.next_offset = 0;
        self.go(position)
    }

    pub(super) fn outline_at(&self, position: u64) -> io::Result<Option<Outline>> {
        let mut head = [0; HEADER_BYTES];
        let count = self.file.get_ref().read_at(&mut head, position)?;
        let Ok(header) = Header::decode(&head[..count]) else { return Ok(None) };

        let bytes = plausible_bytes(&head, self.file_bytes.saturating_sub(position));
        Ok(bytes.map(|bytes| Outline {
            end: position + bytes,
            next_offset: end_offset(&header).cast_unsigned(),
            latest_ms: header.max_timestamp,
        }))
    }

    pub(super) fn next_found(&mut self) -> io::Result<Option<Found<'_>>> {
        let position = self.position;
        let left = self.file_bytes.saturating_sub(position);
        if left == 0 {
            return Ok(None);
        }

        let batch_bytes = self.read_batch(left)?;
        if let Some(header) = batch_bytes.and_then(|_| self.good_header()) {
            return Ok(Some(self.take_batch(header)));
        }

        // The length field may be intact, which saves a search.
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
        let bytes = &self.buffer[..];
        let body = &self.buffer[HEADER_BYTES..];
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
        self.buffer.reserve(body_bytes as usize);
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
