//! Checksums that identify a file's content under any name, inode or compression.
//!
//! The [`Head`] finds candidates cheaply. Files with equal headers share it, so a [`Mark`] further
//! into the content decides.

use crate::primitives::checksum::crc32c;
use crate::primitives::ids::{PartId, SourceId, SourcePosition};

/// The window of marks and heads in version 1 checkpoints.
pub(crate) const V1_BYTES: usize = 64;
const HALF_BITS: u32 = 16;

/// An offset with the checksum of the bytes before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) offset: u64,
    pub(crate) checksum: u32,
}

impl Mark {
    /// The size of the checksummed window.
    pub(crate) const BYTES: usize = 1024;

    /// Creates the mark for `offset`. `before` must end at `offset` and cover the window.
    pub(crate) fn new(offset: u64, before: &[u8]) -> Self {
        Self { offset, checksum: crc32c(suffix(before, Self::BYTES)) }
    }

    /// Whether `before`, which ends at the offset, has the marked bytes.
    pub(crate) fn matches(self, before: &[u8]) -> bool {
        [Self::BYTES, V1_BYTES].iter().any(|bytes| crc32c(suffix(before, *bytes)) == self.checksum)
    }

    /// Encodes the mark as two source positions for a spool group. The spool keeps the highest
    /// value of each position, so each has the offset (up to 256 TiB) in its high bits and half of
    /// the checksum in its low bits.
    pub(crate) fn to_positions(self, number: u32) -> [SourcePosition; 2] {
        let (low, high) = (self.checksum & 0xffff, self.checksum >> HALF_BITS);
        [(SourceId::FILES, low), (SourceId::FILE_MARKS, high)].map(|(source, half)| {
            SourcePosition {
                part: PartId { source, index: number },
                place: self.offset << HALF_BITS | u64::from(half),
            }
        })
    }

    /// Decodes the marks among `positions`, with their checkpoint numbers.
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
    /// Checksums of the first 32, 64, ... 8,192 bytes, to recognize a copy shorter than `length`.
    pub(crate) steps: [u32; 9],
}

impl Head {
    /// A head grows with its file up to this length.
    pub(crate) const BYTES: usize = 16 << 10;
    /// The length of the first step.
    pub(crate) const STEP_BYTES: usize = 32;

    pub(crate) fn of(prefix: &[u8]) -> Self {
        let prefix = &prefix[..prefix.len().min(Self::BYTES)];
        let step = |index: usize| prefix.get(..Self::STEP_BYTES << index).map_or(0, crc32c);
        Self {
            length: prefix.len() as u16,
            checksum: crc32c(prefix),
            steps: std::array::from_fn(step),
        }
    }

    /// Whether `prefix` starts with the whole head.
    pub(crate) fn matches(&self, prefix: &[u8]) -> bool {
        prefix.get(..self.length.into()).is_some_and(|start| crc32c(start) == self.checksum)
    }

    /// Returns whether `prefix` matches the head. A shorter prefix is compared up to the last step
    /// that it covers.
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
