//! Checksums that identify a file's content under any name, inode or compression.
//!
//! A [`Head`] has checksums of a file's first bytes, and finds candidates cheaply. Different files
//! may start alike, so a [`Mark`], the checksum of the bytes before a later offset, decides.

use logdrive::internals::cli::accounting::{PartId, SourceId, SourcePosition};
use logdrive::internals::cli::batch::crc32c;

/// The number of bytes that each content checksum covered in version 1 of the checkpoint file.
pub(crate) const V1_BYTES: usize = 64;
const HALF_BITS: u32 = 16;
/// The assumed length of a line in a file whose start is unknown.
const TYPICAL_LINE_BYTES: u64 = 200;

/// An offset in a file, with a checksum of the bytes just before it. The checksum shows whether a
/// file still has the content that was read up to that offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) offset: u64,
    pub(crate) checksum: u32,
}

impl Mark {
    /// The number of bytes before the offset that the checksum covers.
    pub(crate) const BYTES: usize = 1024;

    /// Creates a mark at `offset`. `before` is the file's content up to `offset`: at least the last
    /// `Mark::BYTES` bytes, or all of it if there are fewer.
    pub(crate) fn new(offset: u64, before: &[u8]) -> Self {
        Self { offset, checksum: crc32c(suffix(before, Self::BYTES)) }
    }

    /// Returns whether `before`, a file's content up to this mark's offset, matches the checksum.
    pub(crate) fn matches(self, before: &[u8]) -> bool {
        [Self::BYTES, V1_BYTES].iter().any(|bytes| crc32c(suffix(before, *bytes)) == self.checksum)
    }

    /// Encodes this offset and checksum as two read positions of checkpoint `number`, to be
    /// committed to the spool with the records.
    ///
    /// The spool keeps only the highest value of each position, so the values must grow with the
    /// offset. Each therefore has the offset (up to 256 TiB) in its high bits, and half of the
    /// checksum in its low 16 bits.
    pub(crate) fn to_positions(self, number: u32) -> [SourcePosition; 2] {
        let low = self.checksum & 0xffff;
        let high = self.checksum >> HALF_BITS;
        [(SourceId::FILES, low), (SourceId::FILE_MARKS, high)].map(|(source, half)| {
            SourcePosition {
                part: PartId { source, index: number },
                place: self.offset << HALF_BITS | u64::from(half),
            }
        })
    }

    /// The inverse of `to_positions`: yields the checkpoint number and the mark of each file in
    /// `positions`. The positions of other sources are skipped.
    pub(crate) fn from_positions(
        positions: &[SourcePosition],
    ) -> impl Iterator<Item = (u32, Self)> {
        let highs: std::collections::HashMap<u32, u64> =
            SourcePosition::of_source(positions, SourceId::FILE_MARKS).collect();
        SourcePosition::of_source(positions, SourceId::FILES).filter_map(move |(number, low)| {
            let checksum = (*highs.get(&number)? as u32) << HALF_BITS | low as u32 & 0xffff;
            Some((number, Self { offset: low >> HALF_BITS, checksum }))
        })
    }
}

/// The last `bytes_max` bytes.
pub(crate) fn suffix(bytes: &[u8], bytes_max: usize) -> &[u8] {
    &bytes[bytes.len().saturating_sub(bytes_max)..]
}

/// Checksums of the start of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) length: u16,
    /// The checksum of the first `length` bytes.
    pub(crate) checksum: u32,
    /// Checksums of the first 32, 64, 128 and so on up to 8,192 bytes of the file. They identify a
    /// copy that is shorter than `length`, to which `checksum` cannot be applied.
    pub(crate) steps: [u32; 9],
    /// The number of lines in the first `length` bytes, but at least 1. It is 0 if unknown.
    pub(crate) lines: u16,
}

impl Head {
    /// The maximum number of bytes at the start of a file that are checksummed. Until a file has
    /// this size, the checksums are extended as it grows.
    pub(crate) const BYTES: usize = 16 << 10;
    /// The length of the shortest prefix that has a checksum in `steps`. Each further one is twice
    /// as long.
    pub(crate) const STEP_BYTES: usize = 32;

    pub(crate) fn of(prefix: &[u8]) -> Self {
        let prefix = &prefix[..prefix.len().min(Self::BYTES)];
        let step = |index: usize| prefix.get(..Self::STEP_BYTES << index).map_or(0, crc32c);
        Self {
            length: prefix.len() as u16,
            checksum: crc32c(prefix),
            steps: std::array::from_fn(step),
            lines: memchr::memchr_iter(b'\n', prefix).count().max(1) as u16,
        }
    }

    /// Estimates the number of lines in `bytes` of the file from those at its start.
    pub(crate) fn estimate_lines(&self, bytes: u64) -> u64 {
        if self.length == 0 || self.lines == 0 {
            return bytes / TYPICAL_LINE_BYTES;
        }
        bytes.saturating_mul(self.lines.into()) / u64::from(self.length)
    }

    /// Whether `prefix` starts with the whole head.
    pub(crate) fn matches(&self, prefix: &[u8]) -> bool {
        prefix.get(..self.length.into()).is_some_and(|start| crc32c(start) == self.checksum)
    }

    /// Returns whether `prefix`, the start of some file, agrees with these checksums as far as it
    /// reaches. If it is shorter than `length`, the longest checksum in `steps` that it covers
    /// decides.
    pub(crate) fn overlaps(&self, prefix: &[u8]) -> bool {
        if prefix.len() >= self.length.into() {
            return self.matches(prefix);
        }
        (prefix.len() / Self::STEP_BYTES).checked_ilog2().is_some_and(|index| {
            self.steps.get(index as usize) == Some(&crc32c(&prefix[..Self::STEP_BYTES << index]))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_round_trip_and_rise_with_the_offset() {
        let earlier = Mark { offset: 100, checksum: u32::MAX }.to_positions(7);
        let mark = Mark { offset: 101, checksum: 0x0001_0002 };
        let later = mark.to_positions(7);
        assert!(earlier.iter().zip(&later).all(|(earlier, later)| earlier.place < later.place));
        assert_eq!(Mark::from_positions(&later).collect::<Vec<_>>(), [(7, mark)]);
    }
}
