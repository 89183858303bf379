//! The arena's file format, as constants. A change here must update [`VERSION`], the
//! golden test and docs/file-formats.md together.
//!
//! ```text
//! header (4096) | streams (64 x 256) | rings (count x 256) | chunks (count x 16384), page-aligned
//! | call-site descriptors | a section per destination, if there are several
//! | the flight recorder's buffers, if it is on
//! ```

pub(crate) use crate::primitives::ids::STREAMS_MAX;
use crate::primitives::ids::{DESTINATIONS_MAX, InstanceId, RingId};
use crate::primitives::names::TOPIC_BYTES_MAX;
use crate::record::site::TABLE_BYTES_MAX;
use crate::sys::file_id::FileId;

/// First eight bytes of an arena. A version that does not know them sets the arena aside unchanged.
pub(crate) const MAGIC: u64 = u64::from_le_bytes(*b"LDRING04");
/// The previous format, whose records have no context sections.
pub(crate) const PREVIOUS_MAGIC: u64 = u64::from_le_bytes(*b"LDRING03");
/// Earlier formats, which have neither descriptors nor typed attributes and are read the same way.
pub(crate) const OLDER_MAGICS: [u64; 2] =
    [u64::from_le_bytes(*b"LDRING01"), u64::from_le_bytes(*b"LDRING02")];
/// Version of this layout.
pub(crate) const VERSION: u32 = 2;

/// Bytes of the arena header.
pub(crate) const HEADER_BYTES: usize = 4096;
/// Offset of the magic; written last when an arena is made.
pub(crate) const MAGIC_AT: usize = 0;
/// Offset of the description (version, instance, sizes), see [`Description`].
pub(crate) const DESCRIPTION_AT: usize = 64;
/// Bytes of the description, its checksum first.
pub(crate) const DESCRIPTION_BYTES: usize = 48;
/// Two calibration slots of [`CALIBRATION_WORDS`] words each; written by the consumer.
pub(crate) const CALIBRATION_AT: usize = 128;
/// Words of a calibration slot: generation (0 = being written), ticks, wall nanoseconds,
/// nanoseconds per tick.
pub(crate) const CALIBRATION_WORDS: usize = 4;
/// Counters of refusals by threads without a ring, by reason. Any thread adds to them atomically.
pub(crate) const REFUSED_WITHOUT_RING_AT: usize = 256;
/// How many of the refused records need no further report, by reason. Zeros in earlier versions.
pub(crate) const REPORTED_REFUSALS_AT: usize = 320;
/// The number of streams. It is stored with release ordering after the new stream's name.
pub(crate) const STREAM_COUNT_AT: usize = 384;
/// The next record number to be assigned, or 0 before the first commit. The consumer writes it.
pub(crate) const NUMBERED_AT: usize = 448;
/// 1 once recovery has committed the record that reports the owner's crash.
pub(crate) const CRASH_REPORTED_AT: usize = 456;
/// All records below this number are resolved. The sender writes it, on its own cache line.
pub(crate) const ENDED_AT: usize = 512;
/// The start and end of the record range that the sender could not read from disk, or two zeros.
pub(crate) const DOUBTFUL_AT: usize = 520;
/// Bytes at the start of the ring directory that are allocated, or 0 if all are. Reading a hole
/// through a mapping allocates it, so recovery on a full tmpfs must not read further.
pub(crate) const RINGS_ALLOCATED_AT: usize = 1984;
/// Like [`RINGS_ALLOCATED_AT`], for the descriptor table.
pub(crate) const SITES_ALLOCATED_AT: usize = 1992;
/// The owner's `redact` option, padded with zeros, so that recovery can apply it. All zeros if it
/// is unset. Written before the first record.
pub(crate) const REDACT_AT: usize = 2048;
const _: () = assert!(REDACT_AT + crate::record::redact::LIST_BYTES_MAX <= HEADER_BYTES);

/// A destination's section starts with a page like the header, of which it uses
/// [`REPORTED_REFUSALS_AT`], [`NUMBERED_AT`] to [`DOUBTFUL_AT`], and [`REDACT_AT`].
/// This is the offset of its instance ID.
pub(crate) const SECTION_INSTANCE_AT: usize = 0;
/// One byte: the destination's level plus 1, or 0 if it follows the client's.
pub(crate) const SECTION_LEVEL_AT: usize = 16;
/// The name of its slots, padded with zeros.
pub(crate) const SECTION_NAME_AT: usize = 1024;
/// The topic of its first stream, padded with zeros.
pub(crate) const SECTION_TOPIC_AT: usize = 1280;
/// The size of the name field and of the topic field.
pub(crate) const SECTION_TEXT_BYTES: usize = 256;
/// One word per ring: the position below which the destination has committed it.
pub(crate) const SECTION_COMMITTED_AT: usize = HEADER_BYTES;

/// Bytes of a stream's entry: u64 length, name.
pub(crate) const STREAM_BYTES: usize = 256;
/// Longest name of a stream.
pub(crate) const STREAM_NAME_BYTES_MAX: usize = TOPIC_BYTES_MAX;
const _: () =
    assert!(8 + STREAM_NAME_BYTES_MAX <= STREAM_BYTES + 1 && STREAM_NAME_BYTES_MAX < STREAM_BYTES);

/// Bytes of a ring's entry in the directory.
pub(crate) const RING_BYTES: usize = 256;
/// The position up to which records are published. The producer's words start here, on their own
/// cache lines.
pub(crate) const RING_TAIL_AT: usize = 0;
/// Index + 1 of the first chunk since the ring was claimed. The producer writes it.
pub(crate) const RING_FIRST_CHUNK_AT: usize = 8;
/// Counters of refusals, by reason. The producer writes them.
pub(crate) const RING_REFUSED_AT: usize = 16;
/// The number of refusal counters that the format has room for.
pub(crate) const REFUSAL_REASONS_MAX: usize = 8;
const _: () = assert!(RING_REFUSED_AT + REFUSAL_REASONS_MAX * 8 <= RING_RELEASED_AT);
/// The position below which records are committed. The consumer's words start here, two cache lines
/// after the producer's, because adjacent lines are prefetched in pairs.
pub(crate) const RING_RELEASED_AT: usize = 128;
/// Index + 1 of the chunk that holds `released`. The consumer writes it.
pub(crate) const RING_HEAD_CHUNK_AT: usize = 136;
/// The entry's [`state`]. A thread moves it from free to live to closed, and the consumer back to
/// free.
pub(crate) const RING_STATE_AT: usize = 192;

/// States of a ring's entry.
pub(crate) mod state {
    /// The entry is unused and has no chunks.
    pub(crate) const FREE: u64 = 0;
    /// A running thread owns the ring.
    pub(crate) const LIVE: u64 = 1;
    /// The thread has exited. The consumer drains the ring and frees it.
    pub(crate) const CLOSED: u64 = 2;
}

/// The flight recorder. A buffer is an entry like a ring's, then blocks of [`CHUNK_PAYLOAD_BYTES`],
/// padded to the size of as many chunks.
pub(crate) mod recorder {
    /// In the header: the number of buffers, or 0 without a recorder.
    pub(crate) const BUFFERS_AT: usize = 640;
    /// In the header: the blocks of each buffer.
    pub(crate) const BLOCKS_AT: usize = 648;
    /// In the header: the number of buffers that have memory.
    pub(crate) const USED_AT: usize = 656;
    /// In the header: the lowest position of any buffer, which is not 0 in a replacement.
    pub(crate) const START_AT: usize = 664;
    /// In the header: the owner's process ID, from its first record until it ends normally.
    pub(crate) const PID_AT: usize = 672;
    /// In the header: when a batcher last ran, in ticks.
    pub(crate) const ALIVE_AT: usize = 680;

    /// In an entry: the position below which frames may be overwritten.
    pub(crate) const FLOOR_AT: usize = 8;
    /// In an entry: for each destination, the position below which it has committed the frames.
    pub(crate) const COMMITTED_AT: usize = 128;
    /// The state of a buffer that its thread has left for shipping, besides free and live.
    pub(crate) const HANDED_OVER: u64 = 2;

    /// The fewest blocks per buffer. With fewer, the padding would be too small for the entry.
    pub(crate) const BLOCKS_MIN: usize = super::RING_BYTES / super::CHUNK_HEADER_BYTES;
}

/// Bytes of a chunk.
pub(crate) const CHUNK_BYTES: usize = 16 * 1024;
/// The chunk limit, which caps an arena at 4 GiB.
pub(crate) const CHUNKS_MAX: u32 = ((4 << 30) / CHUNK_BYTES) as u32;
/// The descriptor table has this many bytes per chunk: 512 KiB for the default arena.
const SITE_BYTES_PER_CHUNK: usize = 512;
/// Bytes of a chunk's header: u64 ring, u64 ordinal, u64 next (index + 1).
pub(crate) const CHUNK_HEADER_BYTES: usize = 64;
/// Offset of the owning ring's index in a chunk.
pub(crate) const CHUNK_RING_AT: usize = 0;
/// Offset of the ordinal within the ring.
pub(crate) const CHUNK_ORDINAL_AT: usize = 8;
/// Offset of the next chunk's index + 1.
pub(crate) const CHUNK_NEXT_AT: usize = 16;
/// Bytes of frames in a chunk.
pub(crate) const CHUNK_PAYLOAD_BYTES: usize = CHUNK_BYTES - CHUNK_HEADER_BYTES;

/// A frame is a u64 head (kind in the high half, payload length in the low half), the payload, and
/// padding to a multiple of 8 bytes.
pub(crate) const FRAME_HEAD_BYTES: usize = 8;
/// Frames start at multiples of this.
pub(crate) const FRAME_ALIGN: usize = 8;

/// Kinds of frames.
pub(crate) mod kind {
    /// One whole record.
    pub(crate) const WHOLE: u32 = 1;
    /// First part of a record that spans chunks.
    pub(crate) const FIRST: u32 = 2;
    /// Middle part.
    pub(crate) const MIDDLE: u32 = 3;
    /// Last part.
    pub(crate) const LAST: u32 = 4;
    /// Fills the rest of a chunk.
    pub(crate) const PAD: u32 = 5;
}

/// Rounds up to the frame alignment.
#[inline(always)]
pub(crate) const fn aligned(bytes: usize) -> usize {
    (bytes + FRAME_ALIGN - 1) & !(FRAME_ALIGN - 1)
}

/// A frame's head.
#[inline(always)]
pub(crate) const fn frame_head(kind: u32, payload_bytes: usize) -> u64 {
    (kind as u64) << 32 | payload_bytes as u64
}

/// The parts of a frame's head: kind and payload bytes.
#[inline(always)]
pub(crate) const fn frame_parts(head: u64) -> (u32, usize) {
    ((head >> 32) as u32, (head & 0xffff_ffff) as usize)
}

/// The immutable part of an arena's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Description {
    /// The instance that created the arena.
    pub instance: InstanceId,
    /// Entries of the ring directory.
    pub ring_count: u32,
    /// The number of chunks.
    pub chunk_count: u32,
    /// The identity of the original file, which reveals whether a file is a copy.
    pub file: FileId,
    /// The number of destinations, or 0 if there is only one. Stored in the upper half of the
    /// version, so that a release without sections sets the arena aside.
    pub sections: u16,
}

impl Description {
    /// Encodes the checksum, version, instance, counts and file ID.
    pub(crate) fn encode(&self) -> [u8; DESCRIPTION_BYTES] {
        let mut bytes = [0; DESCRIPTION_BYTES];
        bytes[4..8].copy_from_slice(&VERSION.to_le_bytes());
        bytes[6..8].copy_from_slice(&self.sections.to_le_bytes());
        bytes[8..24].copy_from_slice(&self.instance.0);
        bytes[24..28].copy_from_slice(&self.ring_count.to_le_bytes());
        bytes[28..32].copy_from_slice(&self.chunk_count.to_le_bytes());
        bytes[32..48].copy_from_slice(&self.file.0);
        let sum = fold(&bytes[4..]);
        bytes[..4].copy_from_slice(&sum.to_le_bytes());
        bytes
    }

    /// Returns `None` if the checksum or version is wrong, or if a count exceeds its limit.
    pub(crate) fn decode(bytes: &[u8; DESCRIPTION_BYTES]) -> Option<Self> {
        let word = |at: usize| {
            u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
        };
        let (version, sections) = (word(4) & 0xffff, (word(4) >> 16) as u16);
        let is_bounded = word(28) <= CHUNKS_MAX && usize::from(sections) <= DESTINATIONS_MAX;
        if word(0) != fold(&bytes[4..]) || version != VERSION || !is_bounded {
            return None;
        }
        let (mut instance, mut file) = ([0; 16], [0; 16]);
        instance.copy_from_slice(&bytes[8..24]);
        file.copy_from_slice(&bytes[32..48]);
        let (instance, file) = (InstanceId(instance), FileId(file));
        Some(Self { instance, ring_count: word(24), chunk_count: word(28), file, sections })
    }

    /// Offset of a ring's entry.
    #[inline(always)]
    pub(crate) const fn ring_at(&self, ring: RingId) -> usize {
        HEADER_BYTES + STREAMS_MAX * STREAM_BYTES + ring.0 as usize * RING_BYTES
    }

    /// Offset of a chunk.
    #[inline(always)]
    pub(crate) const fn chunk_at(&self, chunk: u32) -> usize {
        self.chunks_at() + chunk as usize * CHUNK_BYTES
    }

    /// Offset of the first chunk.
    #[inline(always)]
    pub(crate) const fn chunks_at(&self) -> usize {
        let rings_end =
            HEADER_BYTES + STREAMS_MAX * STREAM_BYTES + self.ring_count as usize * RING_BYTES;
        (rings_end + 4095) & !4095
    }

    /// Offset of the descriptor table, which is where older formats end.
    pub(crate) const fn sites_at(&self) -> usize {
        self.chunk_at(self.chunk_count)
    }

    /// Bytes of the descriptor table.
    pub(crate) fn sites_bytes(&self) -> usize {
        let bytes = self.chunk_count as usize * SITE_BYTES_PER_CHUNK;
        bytes.next_multiple_of(4096).min(TABLE_BYTES_MAX)
    }

    /// Offset of a destination's section, or of the header if there are no sections.
    pub(crate) fn section_at(&self, destination: usize) -> usize {
        if self.sections == 0 { 0 } else { self.end_of_sections(destination) }
    }

    fn end_of_sections(&self, count: usize) -> usize {
        let bytes = (SECTION_COMMITTED_AT + self.ring_count as usize * 8).next_multiple_of(4096);
        self.sites_at() + self.sites_bytes() + count * bytes
    }

    /// Bytes of the arena without the flight recorder.
    pub(crate) fn arena_bytes(&self) -> usize {
        self.end_of_sections(self.sections.into())
    }
}

/// Computes 32-bit FNV-1a, which is enough to detect a half-written description. It is part of the
/// stored format.
fn fold(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |sum, byte| (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_description() {
        let (instance, file) = (InstanceId([0x11; 16]), FileId([0x22; 16]));
        let description =
            Description { instance, ring_count: 2, chunk_count: 3, file, sections: 0 };
        let bytes = description.encode();
        assert_eq!(Description::decode(&bytes), Some(description));
        let mut expected = [0u8; DESCRIPTION_BYTES];
        expected[..4].copy_from_slice(&bytes[..4]);
        expected[4] = 2;
        expected[8..24].fill(0x11);
        expected[24] = 2;
        expected[28] = 3;
        expected[32..].fill(0x22);
        assert_eq!(bytes, expected);
        assert_eq!(description.chunks_at(), 24_576);
        assert_eq!(description.arena_bytes(), 24_576 + 3 * 16_384 + 4096);
        let shared = Description { sections: 3, ..description };
        assert_eq!(shared.encode()[4..8], [2, 0, 3, 0]);
        assert_eq!(Description::decode(&shared.encode()), Some(shared));
        assert_eq!(shared.section_at(1), description.arena_bytes() + 8192);
        assert_eq!(shared.arena_bytes(), description.arena_bytes() + 3 * 8192);
        for at in 0..DESCRIPTION_BYTES {
            let mut damaged = bytes;
            damaged[at] ^= 1;
            assert_eq!(Description::decode(&damaged), None, "byte {at}");
        }
    }

    #[test]
    fn frame_heads_round_trip() {
        assert_eq!(frame_parts(frame_head(kind::LAST, 16_312)), (kind::LAST, 16_312));
        assert_eq!(aligned(0), 0);
        assert_eq!(aligned(1), 8);
        assert_eq!(aligned(8), 8);
    }
}
