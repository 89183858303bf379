//! The contents of a block: the headers of its batches in columns, and then their bodies.
//!
//! The contents start with the number of batches. A column has one number per batch, and all
//! numbers are Kafka's zig-zag varints. The columns are:
//!
//! ```text
//!  0  batch length in the original      6  highest timestamp - first timestamp
//!  1  length of the body here           7  producer ID
//!  2  base offset - previous end        8  producer epoch
//!  3  record count                      9  base sequence - that producer's previous end
//!  4  attributes, with the codec here  10  partition leader epoch
//!  5  first timestamp - previous one   11  CRC of the original, or 0
//! ```
//!
//! Differences wrap, and refer to 0 where the block has no previous value. The CRC is 0 if one
//! `logdrive.id` covers the batch.
//!
//! A block has up to [`BATCHES_MAX`] batches, or about [`BODIES_BYTES`] of records. A body is
//! uncompressed, unless it is invalid or would exceed [`RECORDS_BYTES_MAX`].

use std::collections::HashMap;
use std::ops::Range;

use crate::batch;
use crate::batch::{Codec, HEADER_BYTES, Header, RecordIter, varint};
use crate::storage::segments::found::{BATCH_BYTES_MAX, StoredBatch};

const COLUMNS: usize = 12;
/// A block is full once its bodies have this size. To read one batch, a reader decompresses all of
/// them, which takes about a millisecond.
const BODIES_BYTES: usize = 1 << 20;
/// The maximum number of batches in a block.
const BATCHES_MAX: usize = 4096;
/// A body that decompresses to more than this is stored as it is, since consumers get it whole.
const RECORDS_BYTES_MAX: usize = 4 << 20;
pub(super) const CONTENTS_BYTES_MAX: usize =
    BODIES_BYTES + BATCH_BYTES_MAX + (1 + BATCHES_MAX * COLUMNS) * varint::VARINT_BYTES_MAX;

/// The values from which the next batch's header most likely differs little.
#[derive(Default)]
struct Previous {
    next_offset: i64,
    base_timestamp: i64,
    next_sequences: HashMap<i64, i64>,
}

impl Previous {
    fn next_sequence(&self, producer_id: i64) -> i64 {
        self.next_sequences.get(&producer_id).copied().unwrap_or(0)
    }

    fn advance(&mut self, header: &Header) {
        let count = i64::from(header.record_count);
        self.next_offset = header.base_offset.wrapping_add(count);
        self.base_timestamp = header.base_timestamp;
        self.next_sequences.insert(header.producer_id, i64::from(header.base_sequence) + count);
    }

    fn encode(&self, header: &Header, body_bytes: usize) -> [i64; COLUMNS] {
        let attributes = header.attributes & !0b111 | u16::from(header.codec.number());
        [
            header.batch_length.into(),
            body_bytes as i64,
            header.base_offset.wrapping_sub(self.next_offset),
            header.record_count.into(),
            attributes.into(),
            header.base_timestamp.wrapping_sub(self.base_timestamp),
            header.max_timestamp.wrapping_sub(header.base_timestamp),
            header.producer_id,
            header.producer_epoch.into(),
            i64::from(header.base_sequence) - self.next_sequence(header.producer_id),
            header.partition_leader_epoch.into(),
            header.crc.into(),
        ]
    }

    /// Returns the header and the length of the body, or `None` if `row` is invalid.
    fn decode(&self, row: &[i64; COLUMNS]) -> Option<(Header, usize)> {
        let record_count = i32::try_from(row[3]).ok()?;
        let attributes = u16::try_from(row[4]).ok()?;
        let base_timestamp = self.base_timestamp.wrapping_add(row[5]);
        let header = Header {
            batch_length: row[0].try_into().ok()?,
            base_offset: self.next_offset.wrapping_add(row[2]),
            record_count,
            last_offset_delta: record_count.checked_sub(1)?,
            attributes,
            codec: Codec::from_number((attributes & 0b111) as u8)?,
            base_timestamp,
            max_timestamp: base_timestamp.wrapping_add(row[6]),
            producer_id: row[7],
            producer_epoch: row[8].try_into().ok()?,
            base_sequence: self.next_sequence(row[7]).wrapping_add(row[9]).try_into().ok()?,
            partition_leader_epoch: row[10].try_into().ok()?,
            crc: row[11].try_into().ok()?,
        };

        header.check().ok()?;
        Some((header, row[1].try_into().ok()?))
    }
}

/// Collects consecutive batches of a segment for one block.
#[derive(Default)]
pub(crate) struct BatchesBuilder {
    columns: [Vec<u8>; COLUMNS],
    bodies: Vec<u8>,
    previous: Previous,
    positions: Range<u64>,
    first_timestamps: Vec<i64>,
    latest_ms: Option<i64>,
    scratch: Vec<u8>,
}

impl BatchesBuilder {
    pub(crate) fn is_empty(&self) -> bool {
        self.first_timestamps.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bodies.len() >= BODIES_BYTES || self.first_timestamps.len() >= BATCHES_MAX
    }

    /// Adds the batch that follows the previous one in the segment. The builder must not be full.
    pub(crate) fn push(&mut self, batch: &StoredBatch<'_>) {
        let mut header = batch.header;
        let mut body = batch.body;
        if batch::decompress(header.codec, body, RECORDS_BYTES_MAX, &mut self.scratch).is_ok() {
            body = &self.scratch;
            header.codec = Codec::None;
            // A CRC does not compress. Readers need it only to detect other producers' duplicates.
            if is_identified(&header, body) {
                header.crc = 0;
            }
        }

        let row = self.previous.encode(&header, body.len());
        for (column, number) in self.columns.iter_mut().zip(row) {
            varint::append(column, varint::zigzag(number));
        }
        self.bodies.extend_from_slice(body);
        self.previous.advance(&header);

        if self.is_empty() {
            self.positions.start = batch.position;
        }
        self.positions.end = batch.end();
        self.first_timestamps.push(header.base_timestamp);
        self.latest_ms = self.latest_ms.max(Some(header.max_timestamp));
    }

    pub(super) fn contents(&self) -> Vec<u8> {
        let mut contents = Vec::new();
        varint::append(&mut contents, varint::zigzag_length(self.first_timestamps.len()));
        contents.extend_from_slice(&self.columns.concat());
        contents.extend_from_slice(&self.bodies);
        contents
    }

    pub(super) fn positions(&self) -> Range<u64> {
        self.positions.clone()
    }

    pub(super) fn next_offset(&self) -> u64 {
        self.previous.next_offset.cast_unsigned()
    }

    pub(super) fn median_ms(&self) -> i64 {
        let mut times = self.first_timestamps.clone();
        let middle = times.len() / 2;
        *times.select_nth_unstable(middle).1
    }

    pub(super) fn latest_ms(&self) -> i64 {
        self.latest_ms.unwrap_or(i64::MIN)
    }
}

/// Returns whether one identity header covers all of the uncompressed `records`.
fn is_identified(header: &Header, records: &[u8]) -> bool {
    let first = RecordIter::new(header, records).next().and_then(Result::ok);
    let identity = first.and_then(|record| batch::identity(&record));
    identity.is_some_and(|identity| identity.record_count == header.record_count.cast_unsigned())
}

/// The batches of a decompressed block.
pub struct Batches {
    contents: Vec<u8>,
    entries: Vec<Entry>,
}

struct Entry {
    position: u64,
    header: Header,
    /// The place of the body in `Batches::contents`.
    body: Range<usize>,
}

impl Batches {
    /// Decodes the contents of a block that holds the `positions` of the original segment. Returns
    /// `None` if they are invalid.
    pub(super) fn decode(contents: Vec<u8>, positions: Range<u64>) -> Option<Self> {
        let mut rest = &contents[..];
        let count = usize::try_from(varint::read_i32(&mut rest).ok()?).ok()?;
        if count > BATCHES_MAX {
            return None;
        }

        let mut rows = vec![[0; COLUMNS]; count];
        for column in 0..COLUMNS {
            for row in &mut rows {
                row[column] = varint::read_i64(&mut rest).ok()?;
            }
        }

        let mut previous = Previous::default();
        let mut entries = Vec::with_capacity(count);
        let mut position = positions.start;
        for row in &rows {
            let (header, body_bytes) = previous.decode(row)?;
            let start = contents.len() - rest.len();
            rest = rest.get(body_bytes..)?;
            entries.push(Entry { position, header, body: start..start + body_bytes });
            position += (HEADER_BYTES + header.body_bytes()) as u64;
            previous.advance(&header);
        }

        (rest.is_empty() && position == positions.end).then_some(Self { contents, entries })
    }

    /// Returns the position, header and body of each batch that starts within `positions`.
    pub fn within(&self, positions: Range<u64>) -> impl Iterator<Item = (u64, &Header, &[u8])> {
        let first = self.entries.partition_point(|entry| entry.position < positions.start);
        self.entries[first..]
            .iter()
            .take_while(move |entry| entry.position < positions.end)
            .map(|entry| (entry.position, &entry.header, &self.contents[entry.body.clone()]))
    }
}
