//! The byte layout of a segment file.
//!
//! A change here needs a new [`VERSION`], and updates to the golden test and
//! the layouts below. Numbers are little-endian.
//!
//! Decoded data is untrusted until its checksum is verified, so every length is checked before use.
//!
//! Only a few words change after a commit: the writer updates `committed`, and the reader a frame's
//! state, send state and outcome table. Each has its own check bits and takes effect with one
//! aligned 64-bit store, so a crash leaves either the old or the new value.
//!
//! # Segment
//!
//! Offsets and sizes are in bytes, and checksums are CRC-32C.
//!
//! Files are preallocated and named by a 20-digit number, starting at 1. Unlisted bytes are zero.
//!
//! ```text
//!    0   8  magic "LDSEG001"
//!    8   4  checksum of bytes 12..64
//!   12   4  version = 2
//!   16  16  instance
//!   32   8  segment number
//!   40   8  segment size
//!   64   8  committed, stored atomically: u32 n, u32 !n; groups end at 4096 + 64 n
//! 4096  ..  groups, 64-byte aligned
//! ```
//!
//! Group, frame and send state checksums start with an *address*: the instance and u64 segment
//! number ([`Address`]), and the u64 file offset. Stale bytes in a reused segment, or bytes that a
//! faulty disk has misplaced, are therefore invalid.
//!
//! # Group
//!
//! A group never spans segments. An oversized one gets its own segment of up to 32 MiB.
//!
//! ```text
//!  0  4  magic "LDG1"
//!  4  4  checksum of address, bytes 8..64 and the padded positions
//!  8  4  group size, a multiple of 64
//! 12  2  batch count
//! 16  4  position count
//! 24  8  group number, consecutive from 0
//! 32  8  first record number
//! 40  8  record count
//! 48  8  batches in all earlier groups
//! 64 ..  positions: u32 part, u32 source, u64 position; padded to 64
//! .. ..  one frame per batch, 64-byte aligned
//! ```
//!
//! A group repeats the positions of earlier unpublished groups, so recovery needs only the newest.
//! Each source has its own kind of position:
//!
//! | Source | Position |
//! |---|---|
//! | 0, rings | The ring position |
//! | 1 and 2, files | The file offset shifted left by 16, each with half of a checksum |
//! | 3, sidecar listeners | The count of messages |
//! | 4, journal | From index 1, the cursor: a 40-bit generation above three cursor bytes |
//! | 5, flight recorder | The position in the buffer that is the part |
//! | 6, crash record | Always 1 |
//!
//! A file's checksum covers the 1,024 bytes before the offset (64 with `LDFILES1`). For the
//! journal, 4eb6ba4 wrote the entry number at index 0.
//!
//! # Frame
//!
//! ```text
//!   0   4  magic "LDF1"
//!   4   4  checksum of address, bytes 8..64, topic, batch header and body
//!   8   4  frame size, a multiple of 64
//!  12   4  body size
//!  16   4  body checksum
//!  20   2  topic length
//!  22   1  highest severity
//!  23   1  flags: 1 if the partition is at offset 56
//!  24   8  batch number
//!  32   8  first record number
//!  40   4  record count, from 1 to 2^24
//!  44   4  partition: -1 for any, a key hash below -1, or 0x7fffffff for mixed keys
//!  48   8  highest timestamp in ms
//!  56   4  with flag 1, the partition; offset 44 then has 0x7fffffff
//!  64   8  state, repeated in each byte
//!  80  56  send state 0
//! 136  56  send state 1
//! 192  ..  topic, 61-byte Kafka batch header (producer fields -1, CRC 0), body
//!  ..  ..  outcome table, 64-byte aligned, if offset 44 has 0x7fffffff
//! ```
//!
//! Every new frame of several records has a table. Releases before 0.2.1 wrote one only for mixed
//! keys. Since 0d75ea9d they ignore the flag, and deliver any frame with a table as one of mixed
//! keys.
//!
//! Only bytes 64..192 and the table change after the commit. States are 0 stored, 1 delivered, 2
//! unconfirmed, and 16 + reason for dropped. An invalid state reads as stored, preferring a
//! duplicate to a loss. Drop reasons are 0 rejected, 1 too large, 2 quota, 3 quota with an unknown
//! outcome, 4 unreadable, and 6 discarded.
//!
//! A state other than stored applies to the records that the table or send state leaves unresolved.
//!
//! # Outcome table
//!
//! The records of a frame can have different outcomes. The table has one u64 per 12 records, each
//! stored atomically, and is zero-padded to 64 bytes.
//!
//! ```text
//! bits  0-47  4 bits per record, the first one lowest:
//!             0 stored, 1 delivered, 2 unconfirmed, 3 + reason for dropped
//! bits 48-63  the upper 16 bits of the checksum of two u64: the number of the word's
//!             first record, and bits 0-47
//! ```
//!
//! A word with a wrong checksum or an unknown code reads as stored. The frame's state is set only
//! if all records have the same outcome.
//!
//! # Send state
//!
//! A send state holds the numbers under which a whole frame is sent to receivers, written before it
//! is sent. For a frame without a table that was resolved in parts, releases before 0.2.1 saved the
//! progress there instead. That is still read, and the segment is compacted to add tables before
//! another part is resolved.
//!
//! ```text
//! u32 generation, u32 checksum of frame address, generation and the next 48 bytes
//! i64 producer ID, i16 epoch, u16 rewrite, i32 base sequence, i32 partition
//! u32 CRC as sent, u32 first, u32 count, u32 origin, u32 rejected, i64 time in ms
//! ```
//!
//! The two copies are written alternately, the first word last. The valid copy with the higher
//! generation applies, using serial number arithmetic.
//!
//! * Of the records before `first`, `rejected` were dropped and the rest delivered. After a crash,
//!   those drops count as rejected whatever their reason was.
//! * `rewrite` bit 7 means that the records after the `count` from `first` on are delivered. The
//!   time field then has one bit per `ceil(count / 64)` of those records, clear if they are all
//!   delivered. The delivered ones in a slice whose bit is set are sent again after a crash.
//!
//! The producer ID and base sequence are -1 with progress, and for HTTP outputs. Releases up to
//! 28f7b5b also kept Kafka batches in send states, which recovery copies to the send log:
//!
//! * `first` and `count` select part of a split batch; count 0 means all of it.
//! * `rewrite` bits 0–5, `time` and `origin` are as in the send log.
//! * `rewrite` bit 6 means that a later batch was acknowledged while this one's outcome was
//!   unknown.
//! * `rewrite` bits 8–11 mark a frame of a merged batch: 1 follower, 2 head, 3 head after the
//!   acknowledgement, 4 head after a drop. Bits 12–15 are then the codec number, `rejected` is the
//!   number of frames, and the CRC is 0. `time` is a frame's first record number: the last frame's
//!   in the head, the head's in a follower. Followers were bound and resolved before the head, so
//!   recovery treats an incomplete batch as unsent.
//!
//! # Compacted segment
//!
//! Compaction replaces consecutive segments by one file with their unresolved frames and no groups.
//! It is synced unless `spool.sync` is `none`, and renamed over the first of them. The header
//! differs as follows:
//!
//! ```text
//!   12   4  version = 3
//!   40   8  file size
//!   48   8  number of the last segment that it replaces
//!   56   8  offset of the summary, where the frames end
//! ```
//!
//! A frame of mixed keys may be rewritten without the contents of its resolved records. The summary
//! accounts for the records that are in no frame, and extends to the end of the file:
//!
//! ```text
//!    0    4  checksum of the rest
//!    4 1768  one copy of a ledger. Its generation is the first record of the replaced segments,
//!            and its last released segment the file's own number. Next group, records and
//!            batches are those at their end. Outcomes and lost ranges cover only these segments.
//! 1772   ..  per frame: u64 first record, u64 end
//! ```
//!
//! A listed frame that is missing counts as damaged. If the summary is corrupt, the frames are
//! still delivered, and the omitted records count as damaged.

use crate::primitives::checksum;
use crate::primitives::ids::{InstanceId, PartId, SourceId, SourcePosition};
use crate::storage::spool::cluster_topic_id::ClusterTopicId;
use crate::storage::spool::types::{
    BATCH_HEADER_BYTES, Batch, DropReason, SendState, SplitProgress,
};

/// The version of all layouts in this file.
pub(crate) const VERSION: u32 = 2;
/// The format version of a compacted segment. It differs from `VERSION` so that older logdrive
/// versions refuse the file, instead of reporting the records that it omits as damaged.
const COMPACTED_VERSION: u32 = 3;
/// A marker that is used in place of a partition index, for a batch whose records have keys that
/// may belong to different partitions.
pub(crate) const MIXED_KEYS: i32 = i32::MAX;
/// The flag of a frame that has an outcome table, but not mixed keys. Earlier versions expect a
/// table only with [`MIXED_KEYS`], so the frame states that partition to them, and its own in
/// another field. They ignore flags, and deliver it like a frame of mixed keys.
const HAS_OTHER_PARTITION: u8 = 1;
/// The number of records whose outcomes fit in one 64-bit word of an outcome table.
pub(crate) const OUTCOMES_PER_WORD: usize = 12;
// Four bits hold a record's state.
const _: () = assert!(3 + DropReason::ALL.len() <= 16);
/// The maximum number of records in a stored batch, which bounds the memory for their outcomes.
const FRAME_RECORDS_MAX: u32 = 1 << 24;

/// Groups and stored batches start at segment offsets that are multiples of this.
pub(crate) const ALIGNMENT: usize = 64;

/// The offset of the first group in a segment file.
pub const DATA_START: usize = 4096;
/// The largest segment that is read; [`Options`](crate::storage::spool::Options) allow no larger
/// one.
pub(crate) const SEGMENT_BYTES_MAX: u64 = 1 << 30;

pub(crate) const SEGMENT_HEADER_BYTES: usize = 64;

/// The length of the fixed part of a group's header, which the inputs' read positions follow.
pub(crate) const GROUP_HEADER_BYTES: usize = 64;

/// The encoded length of one input read position (`SourcePosition`) in a group's header.
pub(crate) const RING_POSITION_BYTES: usize = 16;

/// The length of the immutable header at the start of each stored batch.
pub(crate) const FRAME_HEADER_BYTES: usize = 64;

/// The offset of the topic name from the start of a stored batch. The batch's header, outcome and
/// send state come before it.
pub(crate) const FRAME_TOPIC: usize = FRAME_HEADER_BYTES + FRAME_WORDS_BYTES;

/// The length of the part of a stored batch that can change after the commit: its outcome and two
/// copies of its send state.
pub const FRAME_WORDS_BYTES: usize = 128;

const SEGMENT_MAGIC: [u8; 8] = *b"LDSEG001";
const GROUP_MAGIC: [u8; 4] = *b"LDG1";
const FRAME_MAGIC: [u8; 4] = *b"LDF1";

/// Identifies a segment. It is part of every checksum in that segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    /// The instance that wrote the segment.
    pub instance: InstanceId,
    /// The segment's number.
    pub segment: u64,
}

impl Address {
    /// Returns the checksum of the instance ID, the segment number and `offset`. The checksum of
    /// the data at `offset` continues from this value, so that the data is valid only in that
    /// place.
    fn crc(&self, offset: usize) -> u32 {
        let crc = checksum::crc32c(&self.instance.0);
        let crc = checksum::extend(crc, &self.segment.to_le_bytes());
        checksum::extend(crc, &(offset as u64).to_le_bytes())
    }
}

/// The first 64 bytes of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub address: Address,
    /// Length of the file.
    pub segment_bytes: u64,
    /// Set if compaction produced this segment file, by merging one or more older segments.
    pub compacted: Option<Compacted>,
}

/// The additional header fields of a compacted segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Compacted {
    /// The number of the last segment that this file replaces. The file's own segment number is
    /// that of the first.
    pub last_segment: u64,
    /// The file offset of the trailer that counts the records that compaction left out. The trailer
    /// extends to the end of the file.
    pub summary_offset: u64,
}

/// Why a segment header is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentHeaderFault {
    /// The magic bytes or the checksum are wrong.
    Damaged,
    /// The header is intact, but has an unknown version.
    Version(u32),
}

impl SegmentHeader {
    pub(crate) fn encode(&self) -> [u8; SEGMENT_HEADER_BYTES] {
        let mut bytes = [0; SEGMENT_HEADER_BYTES];
        bytes[0..8].copy_from_slice(&SEGMENT_MAGIC);
        let version = if self.compacted.is_some() { COMPACTED_VERSION } else { VERSION };
        bytes[12..16].copy_from_slice(&version.to_le_bytes());
        if let Some(Compacted { last_segment, summary_offset }) = self.compacted {
            bytes[48..56].copy_from_slice(&last_segment.to_le_bytes());
            bytes[56..64].copy_from_slice(&summary_offset.to_le_bytes());
        }
        bytes[16..32].copy_from_slice(&self.address.instance.0);
        bytes[32..40].copy_from_slice(&self.address.segment.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.segment_bytes.to_le_bytes());

        let crc = checksum::crc32c(&bytes[12..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8; SEGMENT_HEADER_BYTES]) -> Result<Self, SegmentHeaderFault> {
        if bytes[0..8] != SEGMENT_MAGIC || u32_at(bytes, 8) != checksum::crc32c(&bytes[12..]) {
            return Err(SegmentHeaderFault::Damaged);
        }

        let last_segment = u64_at(bytes, 48);
        let summary_offset = u64_at(bytes, 56);
        let compacted = match u32_at(bytes, 12) {
            VERSION => None,
            COMPACTED_VERSION if (u64_at(bytes, 32)..COUNT_MAX).contains(&last_segment) => {
                Some(Compacted { last_segment, summary_offset })
            }
            version => return Err(SegmentHeaderFault::Version(version)),
        };

        let instance = InstanceId(array_at(bytes, 16));
        let address = Address { instance, segment: u64_at(bytes, 32) };
        Ok(Self { address, segment_bytes: u64_at(bytes, 40), compacted })
    }
}

/// The header that precedes a group, which is the set of batches in one commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupHeader {
    /// The length of the group in bytes, including all its batches.
    pub group_bytes: u32,
    /// The number of batches in the group.
    pub batch_count: u16,
    /// The number of source read positions that follow the fixed part of the header. There is one
    /// for each ring, or sidecar input, whose progress is committed with the group.
    pub ring_count: u32,
    /// Number of the group within the instance.
    pub number: u64,
    /// The number of the group's first record within the instance.
    pub first_record: u64,
    /// The number of records in all batches of the group.
    pub record_count: u64,
    /// The number of batches in all earlier groups of the instance.
    pub batches_before: u64,
}

impl GroupHeader {
    /// Returns the length of the header in bytes, including the source positions and padding.
    pub fn header_bytes(&self) -> usize {
        group_header_bytes(self.ring_count as usize)
    }

    /// Encodes the header, followed by the inputs' read `positions`. The checksum also covers
    /// `address` and `offset`, which say where the header will be written.
    pub fn encode(
        &self,
        address: &Address,
        offset: usize,
        positions: &[SourcePosition],
    ) -> Vec<u8> {
        let mut bytes = vec![0; self.header_bytes()];
        bytes[0..4].copy_from_slice(&GROUP_MAGIC);
        bytes[8..12].copy_from_slice(&self.group_bytes.to_le_bytes());
        bytes[12..14].copy_from_slice(&self.batch_count.to_le_bytes());
        bytes[16..20].copy_from_slice(&self.ring_count.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.number.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.first_record.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.record_count.to_le_bytes());
        bytes[48..56].copy_from_slice(&self.batches_before.to_le_bytes());

        let slots = bytes[GROUP_HEADER_BYTES..].as_chunks_mut::<RING_POSITION_BYTES>().0.iter_mut();
        for (slot, position) in slots.zip(positions) {
            slot[0..4].copy_from_slice(&position.part.index.to_le_bytes());
            slot[4..8].copy_from_slice(&position.part.source.0.to_le_bytes());
            slot[8..16].copy_from_slice(&position.place.to_le_bytes());
        }

        let crc = checksum::extend(address.crc(offset), &bytes[8..]);
        bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the fixed part of a group header. Returns `None` if it is malformed, or if the
    /// header with its read positions is longer than `room` bytes. The batches need not fit in
    /// `room`.
    ///
    /// The checksum is not verified; [`GroupHeader::is_intact`] does that.
    pub fn decode(bytes: &[u8; GROUP_HEADER_BYTES], room: usize) -> Option<Self> {
        let header = Self {
            group_bytes: u32_at(bytes, 8),
            batch_count: u16::from_le_bytes(array_at(bytes, 12)),
            ring_count: u32_at(bytes, 16),
            number: u64_at(bytes, 24),
            first_record: u64_at(bytes, 32),
            record_count: u64_at(bytes, 40),
            batches_before: u64_at(bytes, 48),
        };

        let group_bytes = header.group_bytes as usize;
        if bytes[0..4] != GROUP_MAGIC || !group_bytes.is_multiple_of(ALIGNMENT) {
            return None;
        }

        let fits = header.ring_count as usize <= room / RING_POSITION_BYTES
            && header.header_bytes() <= room.min(group_bytes);
        let has_valid_numbers = header.number < COUNT_MAX
            && is_countable(header.first_record, header.record_count)
            && is_countable(header.batches_before, u64::from(header.batch_count));
        (fits && has_valid_numbers).then_some(header)
    }

    /// Whether the checksum of the encoded group header `bytes` is valid for a header at `offset`
    /// of the segment `address`.
    pub fn is_intact(address: &Address, offset: usize, bytes: &[u8]) -> bool {
        u32_at(bytes, 4) == checksum::extend(address.crc(offset), &bytes[8..])
    }

    /// Decodes the read positions of the inputs (such as rings) that were committed with this
    /// group. `bytes` is the whole encoded header.
    pub fn positions<'a>(&self, bytes: &'a [u8]) -> impl Iterator<Item = SourcePosition> + 'a {
        bytes[GROUP_HEADER_BYTES..]
            .as_chunks::<RING_POSITION_BYTES>()
            .0
            .iter()
            .take(self.ring_count as usize)
            .map(|slot| SourcePosition {
                part: PartId { source: SourceId(u32_at(slot, 4)), index: u32_at(slot, 0) },
                place: u64_at(slot, 8),
            })
    }
}

/// Returns the length in bytes, including padding, of a group header that holds `ring_count` input
/// read positions.
pub fn group_header_bytes(ring_count: usize) -> usize {
    (GROUP_HEADER_BYTES + ring_count * RING_POSITION_BYTES).next_multiple_of(ALIGNMENT)
}

/// The immutable first 64 bytes of a frame, which is one batch as stored in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    /// The length of the stored batch in bytes, including headers, padding and any outcome table.
    pub frame_bytes: u32,
    /// The length of the compressed records in bytes.
    pub body_bytes: u32,
    /// The CRC-32C of the compressed records.
    pub body_crc: u32,
    /// The length of the topic name in bytes.
    pub topic_bytes: u16,
    /// The highest severity of the batch's records.
    pub severity_max: u8,
    /// The number of the batch within its instance.
    pub batch_number: u64,
    /// The number of the batch's first record within the instance.
    pub first_record: u64,
    /// The number of records in the batch.
    pub record_count: u32,
    /// The index of the partition that the batch must go to, or one of these special values:
    ///
    /// * -1: any partition will do.
    /// * Below -1: the value encodes the hash of the records' key, which selects the partition.
    /// * `MIXED_KEYS`: the records have keys that may belong to different partitions.
    pub partition: i32,
    /// The latest record timestamp, in milliseconds since 1970.
    pub max_timestamp: i64,
    /// Whether a table with the outcome of each record follows the batch.
    pub(crate) has_table: bool,
}

impl FrameHeader {
    /// Returns the header for a batch, or `None` if a length exceeds its field.
    pub fn of(batch: &Batch<'_>) -> Option<Self> {
        if batch.record_count > FRAME_RECORDS_MAX {
            return None;
        }

        Some(Self {
            frame_bytes: u32::try_from(frame_bytes(batch)).ok()?,
            body_bytes: u32::try_from(batch.body.len()).ok()?,
            body_crc: batch.body_crc,
            topic_bytes: u16::try_from(batch.topic.len()).ok()?,
            severity_max: batch.severity_max,
            batch_number: batch.batch_number,
            first_record: batch.first_record,
            record_count: batch.record_count,
            partition: batch.partition,
            max_timestamp: batch.max_timestamp,
            has_table: needs_table(batch),
        })
    }

    /// Returns the header of the same batch without an outcome table. It must not have mixed keys.
    pub(super) fn without_table(self) -> Self {
        let frame_bytes = self.frame_bytes - self.table_bytes() as u32;
        Self { frame_bytes, has_table: false, ..self }
    }

    /// Returns the length of the outcome table at the end of the frame.
    pub(crate) fn table_bytes(&self) -> usize {
        if self.has_table { table_bytes(self.record_count) } else { 0 }
    }

    /// Encodes the header of `batch`, which will be written at `offset` of the segment `address`.
    ///
    /// The header's checksum also covers the compressed records. They are not read again: the CRC
    /// that the batcher computed for them is used, so that any corruption since then is detected.
    pub fn encode(
        &self,
        address: &Address,
        offset: usize,
        batch: &Batch<'_>,
    ) -> [u8; FRAME_HEADER_BYTES] {
        let mut bytes = [0; FRAME_HEADER_BYTES];
        bytes[0..4].copy_from_slice(&FRAME_MAGIC);
        bytes[8..12].copy_from_slice(&self.frame_bytes.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.body_bytes.to_le_bytes());
        bytes[16..20].copy_from_slice(&self.body_crc.to_le_bytes());
        bytes[20..22].copy_from_slice(&self.topic_bytes.to_le_bytes());
        bytes[22] = self.severity_max;
        bytes[24..32].copy_from_slice(&self.batch_number.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.first_record.to_le_bytes());
        bytes[40..44].copy_from_slice(&self.record_count.to_le_bytes());

        if self.has_table && self.partition != MIXED_KEYS {
            bytes[23] = HAS_OTHER_PARTITION;
            bytes[44..48].copy_from_slice(&MIXED_KEYS.to_le_bytes());
            bytes[56..60].copy_from_slice(&self.partition.to_le_bytes());
        } else {
            bytes[44..48].copy_from_slice(&self.partition.to_le_bytes());
        }
        bytes[48..56].copy_from_slice(&self.max_timestamp.to_le_bytes());

        let crc = checksum::extend(address.crc(offset), &bytes[8..]);
        let crc = checksum::extend(crc, batch.topic.as_bytes());
        let crc = checksum::extend(crc, batch.header);
        let crc = checksum::combine(crc, self.body_crc, self.body_bytes);
        bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the header of a stored batch. Returns `None` if it is malformed, or if the batch is
    /// longer than `room` bytes.
    ///
    /// The checksum is not verified; [`FrameHeader::is_intact`] does that.
    pub fn decode(bytes: &[u8; FRAME_HEADER_BYTES], room: usize) -> Option<Self> {
        let partition_at = if bytes[23] & HAS_OTHER_PARTITION == 0 { 44 } else { 56 };
        let header = Self {
            frame_bytes: u32_at(bytes, 8),
            body_bytes: u32_at(bytes, 12),
            body_crc: u32_at(bytes, 16),
            topic_bytes: u16::from_le_bytes(array_at(bytes, 20)),
            severity_max: bytes[22],
            batch_number: u64_at(bytes, 24),
            first_record: u64_at(bytes, 32),
            record_count: u32_at(bytes, 40),
            partition: i32::from_le_bytes(array_at(bytes, partition_at)),
            max_timestamp: i64::from_le_bytes(array_at(bytes, 48)),
            has_table: i32::from_le_bytes(array_at(bytes, 44)) == MIXED_KEYS,
        };

        let bytes_expected = header.body_end().next_multiple_of(ALIGNMENT) + header.table_bytes();
        let fits = header.frame_bytes as usize == bytes_expected && bytes_expected <= room;
        let has_valid_numbers = (1..=FRAME_RECORDS_MAX).contains(&header.record_count)
            && is_countable(header.first_record, u64::from(header.record_count));
        (bytes[0..4] == FRAME_MAGIC && fits && has_valid_numbers).then_some(header)
    }

    /// Whether the checksum in `header` is valid for a batch at `offset` of the segment `address`.
    /// `rest` holds the batch's topic name, Kafka batch header and compressed records.
    pub fn is_intact(
        address: &Address,
        offset: usize,
        header: &[u8; FRAME_HEADER_BYTES],
        rest: &[u8],
    ) -> bool {
        let crc = checksum::extend(address.crc(offset), &header[8..]);
        u32_at(header, 4) == checksum::extend(crc, rest)
    }

    /// Returns the offset of the Kafka record batch header from the start of the stored batch.
    pub fn batch_header_start(&self) -> usize {
        FRAME_TOPIC + usize::from(self.topic_bytes)
    }

    /// Returns the offset of the compressed records from the start of the stored batch.
    pub fn body_start(&self) -> usize {
        self.batch_header_start() + BATCH_HEADER_BYTES
    }

    /// Returns the offset of the end of the compressed records, from the start of the stored batch.
    pub fn body_end(&self) -> usize {
        self.body_start() + self.body_bytes as usize
    }
}

/// Returns how many bytes `batch` takes in a segment, including headers, padding and any table
/// with the outcome of each record.
pub(crate) fn frame_bytes(batch: &Batch<'_>) -> usize {
    let body_end = FRAME_TOPIC + batch.topic.len() + BATCH_HEADER_BYTES + batch.body.len();
    let table_bytes = if needs_table(batch) { table_bytes(batch.record_count) } else { 0 };
    body_end.next_multiple_of(ALIGNMENT) + table_bytes
}

/// Returns whether `batch` is stored with an outcome table. The state of a frame is exact for a
/// single record. Earlier versions wrote a table only for mixed keys, and always expect one then.
fn needs_table(batch: &Batch<'_>) -> bool {
    batch.record_count > 1 || batch.partition == MIXED_KEYS
}

/// Returns the length in bytes of the table that follows a batch in a segment and holds the outcome
/// of each record.
pub(crate) fn table_bytes(record_count: u32) -> usize {
    let words = (record_count as usize).div_ceil(OUTCOMES_PER_WORD);
    (8 * words).next_multiple_of(ALIGNMENT)
}

/// Packs the outcomes of up to 12 consecutive records into 64 bits, as they are saved after a
/// batch. `states` has one `STATE_*` constant per record, and `first_record` is the number of the
/// first.
///
/// Each outcome takes four bits. The top 16 bits are a checksum, so that corrupt or stale data
/// reads as pending.
pub(crate) fn outcome_word(first_record: u64, states: &[u8]) -> u64 {
    let code = |state: u8| state.checked_sub(STATE_DROPPED).map_or(state, |reason| 3 + reason);
    let codes = states.iter().rev().fold(0, |codes, state| codes << 4 | u64::from(code(*state)));
    codes | outcome_checksum(first_record, codes) << 48
}

/// Unpacks the saved outcomes of 12 consecutive records from `word`, and returns one `STATE_*`
/// constant per record. `first_record` is the number of the first. If the checksum in `word` is
/// wrong, all 12 read as pending.
pub(crate) fn outcome_states(first_record: u64, word: u64) -> [u8; OUTCOMES_PER_WORD] {
    if word == 0 {
        // Most tables are never written, and need no checksum.
        return [STATE_STORED; OUTCOMES_PER_WORD];
    }

    let states = std::array::from_fn(|index| match (word >> (4 * index) & 0xf) as u8 {
        code @ ..3 => code,
        code => STATE_DROPPED + code - 3,
    });

    // One random word in 65,536 has a valid checksum, but hardly any of those has only known codes.
    let is_valid = word >> 48 == outcome_checksum(first_record, word << 16 >> 16)
        && states.iter().all(|it| *it < STATE_DROPPED + DropReason::ALL.len() as u8);
    if is_valid { states } else { [STATE_STORED; OUTCOMES_PER_WORD] }
}

fn outcome_checksum(first_record: u64, codes: u64) -> u64 {
    let bytes = [first_record, codes].map(u64::to_le_bytes);
    u64::from(checksum::crc32c(bytes.as_flattened()) >> 16)
}

/// The limit on decoded counts, so that their sums cannot overflow. It allows 10 million records
/// per second for 14,000 years.
pub(crate) const COUNT_MAX: u64 = 1 << 62;

fn is_countable(first: u64, count: u64) -> bool {
    first.checked_add(count).is_some_and(|end| end <= COUNT_MAX)
}

/// The offset in a segment file of the word that holds the length of its committed data, as encoded
/// by [`committed_word`].
pub(crate) const COMMITTED: usize = 64;

/// The offset of the 8 bytes that hold a batch's outcome, from the start of the stored batch.
pub(crate) const FRAME_STATE: usize = FRAME_HEADER_BYTES;

/// The offsets of the two copies of the send state, from the start of a stored batch.
pub(crate) const FRAME_SEND_STATES: [usize; 2] =
    [FRAME_STATE + 16, FRAME_STATE + 16 + SEND_STATE_BYTES];

/// The length of an encoded send state in 64-bit words. Each batch has room for two, which are
/// written alternately so that a torn write leaves the previous one intact.
pub(crate) const SEND_STATE_WORDS: usize = 7;

pub(crate) const SEND_STATE_BYTES: usize = 8 * SEND_STATE_WORDS;

/// Encodes `bytes`, the length of a segment's committed data without the header page, in 64 bits so
/// that one atomic store can update it.
///
/// The low half is the length in [`ALIGNMENT`] units. The high half is its complement, which
/// reveals a flipped bit.
pub(crate) fn committed_word(bytes: usize) -> u64 {
    let units = u32::try_from(bytes / ALIGNMENT).expect("a segment is at most 1 GiB");
    u64::from(units) | u64::from(!units) << 32
}

/// Decodes the result of `committed_word` into the length of a segment's committed data in bytes,
/// or returns `None` if the word is corrupt.
#[allow(clippy::cast_possible_truncation)]
pub fn committed_bytes(word: u64) -> Option<usize> {
    let units = word as u32;
    ((word >> 32) as u32 == !units).then_some(units as usize * ALIGNMENT)
}

/// Encodes `send_state` for the batch at `offset` of the segment `address`.
///
/// A batch has two places for its send state, which are written alternately. `generation` counts
/// the writes, to show which place is newer. The first word of the result holds this counter and
/// the checksum. The caller must write that word last, so that a partial write is invalid.
pub(crate) fn encode_send_state(
    address: &Address,
    offset: usize,
    generation: u32,
    send_state: &SendState,
) -> [u64; SEND_STATE_WORDS] {
    let epoch = u64::from(send_state.epoch.cast_unsigned());
    let part = send_state.part;
    let rewrite = u64::from(part.rewrite) << 16;
    let mut words = [
        0,
        send_state.producer_id.cast_unsigned(),
        epoch | rewrite | u64::from(send_state.base_sequence.cast_unsigned()) << 32,
        u64::from(send_state.partition.cast_unsigned()) | u64::from(send_state.batch_crc) << 32,
        u64::from(part.first) | u64::from(part.count) << 32,
        u64::from(send_state.cluster_topic.word()) | u64::from(part.rejected) << 32,
        part.time_ms.cast_unsigned(),
    ];

    let crc = send_state_crc(address, offset, generation, &words);
    words[0] = u64::from(generation) | u64::from(crc) << 32;
    words
}

/// Decodes a send state that was saved for the batch at `offset` of the segment `address`. Returns
/// it with its write counter, which is higher for later writes. Returns `None` if `words` were
/// never written or fail their checksum.
#[allow(clippy::cast_possible_truncation)]
pub(crate) fn decode_send_state(
    address: &Address,
    offset: usize,
    words: &[u64; SEND_STATE_WORDS],
) -> Option<(u32, SendState)> {
    let generation = words[0] as u32;
    if (words[0] >> 32) as u32 != send_state_crc(address, offset, generation, words) {
        return None;
    }

    let send_state = SendState {
        producer_id: words[1].cast_signed(),
        epoch: (words[2] as u16).cast_signed(),
        base_sequence: ((words[2] >> 32) as u32).cast_signed(),
        partition: (words[3] as u32).cast_signed(),
        batch_crc: (words[3] >> 32) as u32,
        cluster_topic: ClusterTopicId::from_word(words[5] as u32),
        part: SplitProgress {
            first: words[4] as u32,
            count: (words[4] >> 32) as u32,
            rejected: (words[5] >> 32) as u32,
            rewrite: (words[2] >> 16) as u16,
            time_ms: words[6].cast_signed(),
        },
    };
    Some((generation, send_state))
}

fn send_state_crc(address: &Address, offset: usize, generation: u32, words: &[u64]) -> u32 {
    let crc = checksum::extend(address.crc(offset), &generation.to_le_bytes());
    words[1..].iter().fold(crc, |crc, word| checksum::extend(crc, &word.to_le_bytes()))
}

/// Encodes a batch's outcome for saving in its segment. `number` is a `STATE_*` constant, and is
/// repeated in all eight bytes to reveal corruption. A corrupt value reads as [`STATE_STORED`]
/// (pending), so the batch is sent twice rather than lost.
pub(crate) fn state_word(number: u8) -> u64 {
    u64::from(number) * 0x0101_0101_0101_0101
}

/// Decodes a batch's saved outcome, which is one `STATE_*` constant repeated in all eight bytes of
/// `word`. A corrupt value gives [`STATE_STORED`], which means pending.
pub(crate) fn state_number(word: u64) -> u8 {
    let number = word.to_le_bytes()[0];
    let known = matches!(number, STATE_DELIVERED | STATE_UNCONFIRMED | STATE_DROPPED..=STATE_MAX);
    if known && word == state_word(number) { number } else { STATE_STORED }
}

/// The state of a batch or record that has no outcome yet.
pub(crate) const STATE_STORED: u8 = 0;
pub(crate) const STATE_DELIVERED: u8 = 1;
/// The state of a batch or record that was sent, but whose outcome cannot be known.
pub(crate) const STATE_UNCONFIRMED: u8 = 2;
/// The base of the outcome codes that segment files use for dropped batches and records. The code
/// is this value plus the number of the [`DropReason`].
pub(crate) const STATE_DROPPED: u8 = 16;
const STATE_MAX: u8 = STATE_DROPPED + 15;

/// Reads a little-endian number at offset `at`.
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(array_at(bytes, at))
}

/// Reads a little-endian number at offset `at`.
pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(array_at(bytes, at))
}

pub(crate) fn array_at<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("a range of N bytes has N bytes")
}

#[cfg(test)]
mod tests;
