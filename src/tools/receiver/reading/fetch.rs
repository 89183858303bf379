//! Reads whole batches from a partition's segments for consumers.
//!
//! File positions of offsets are cached, so a sequential consumer needs no search. A search reads a
//! bounded amount per call, so that it does not stall other readers.
//!
//! Damage is skipped and noted. Consumers tolerate the gap in offsets.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};

use crate::batch::plain::PlainBatch;
use crate::storage::segments::{Found, SegmentReader, layout};
use crate::tools::receiver::reading::damage::KnownDamage;

/// The maximum number of bytes that one call scans in search of an offset.
const SEARCH_BYTES_MAX: u64 = 8 << 20;
/// The maximum number of cached file positions. When the cache is full, it is cleared.
const POSITIONS_MAX: usize = 10_000;
const NO_TIME: i64 = -1;

/// The result of reading a partition from an offset.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Fetched {
    /// Whole batches. The first one may begin before the offset.
    pub records: Vec<u8>,
    /// The partition's earliest retained offset.
    pub start: u64,
    /// Whether the read stopped at its scan limit before it reached the requested offset. If so,
    /// `records` is empty, and the next read continues the search.
    pub is_searching: bool,
}

/// Where a batch starts.
#[derive(Clone, Copy, Debug)]
struct Place {
    /// The base offset of its segment.
    segment: u64,
    position: u64,
}

/// A cache from offsets to file positions.
#[derive(Debug, Default)]
pub(crate) struct PositionIndex {
    /// The places of batches, by partition directory and base offset.
    known: HashMap<PathBuf, BTreeMap<u64, Place>>,
    count: usize,
    pub(super) damage: KnownDamage,
}

impl PositionIndex {
    /// Reads the batches that contain the offsets from `offset` up to `end`. The first batch is
    /// returned even if it exceeds `bytes_max`.
    ///
    /// # Errors
    ///
    /// Any I/O error, including `NotFound` if a segment was deleted meanwhile.
    pub(crate) fn read(
        &mut self,
        dir: &Path,
        offset: u64,
        end: u64,
        bytes_max: usize,
    ) -> io::Result<Fetched> {
        let segments = layout::live_segments(dir)?;
        let start = segments.first().map_or(end, |segment| segment.base_offset);
        let mut fetched = Fetched { start, ..Fetched::default() };
        if !(start..end).contains(&offset) {
            return Ok(fetched);
        }

        let first = segments.partition_point(|segment| segment.base_offset <= offset) - 1;
        for segment in &segments[first..] {
            let mut reader = SegmentReader::open(&segment.path)?;
            let known = self.known.get(dir).and_then(|known| known.range(..=offset).next_back());
            let known = known.filter(|(_, place)| place.segment == segment.base_offset);
            let mut position = known.map_or(0, |(_, place)| place.position);
            let mut next = known.map_or(segment.base_offset, |(offset, _)| *offset);
            let search_end = position + SEARCH_BYTES_MAX;
            reader.seek(position)?;

            // What follows `end` may be incomplete, because the event loop is writing it.
            while next < end
                && !fetched.is_searching
                && let Some(found) = reader.next_found()?
            {
                let is_last = Some(segment) == segments.last();
                self.damage.observe(&segment.path, &found, is_last)?;
                let Found::Batch(batch) = found else { continue };

                let begin = batch.header.base_offset.cast_unsigned();
                let after = begin.saturating_add(batch.header.record_count.cast_unsigned().into());
                let fits = fetched.records.len() + batch.bytes.len() <= bytes_max;
                if after <= offset {
                    fetched.is_searching = batch.end() >= search_end;
                } else if begin < end && (fits || fetched.records.is_empty()) {
                    fetched.records.extend_from_slice(batch.bytes);
                } else {
                    break;
                }
                position = batch.end();
                next = after;
            }

            self.remember(dir, next, Place { segment: segment.base_offset, position });
            if fetched.is_searching || !fetched.records.is_empty() {
                return Ok(fetched);
            }
        }

        // Nothing readable is left. A batch without records takes the consumer to the end.
        let offset_count = i32::try_from(end - offset).unwrap_or(i32::MAX);
        fetched.records = PlainBatch::default().finish(offset.cast_signed(), offset_count, NO_TIME);
        Ok(fetched)
    }

    pub(super) fn forget_positions(&mut self) {
        self.known.clear();
        self.count = 0;
    }

    fn remember(&mut self, dir: &Path, offset: u64, place: Place) {
        if self.count >= POSITIONS_MAX {
            self.forget_positions();
        }

        let known = self.known.entry(dir.to_owned()).or_default();
        if known.insert(offset, place).is_none() {
            self.count += 1;
        }
    }
}

/// Returns the earliest retained offset, or `end` if there are no segments.
pub(crate) fn start_of(dir: &Path, end: u64) -> io::Result<u64> {
    Ok(layout::live_segments(dir)?.first().map_or(end, |segment| segment.base_offset))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Codec;
    use crate::primitives::ids::Moment;
    use crate::storage::segments::compress::compress;
    use crate::tools::receiver::partition::{Partition, RollPolicy};
    use crate::tools::receiver::tests::batch_of;

    /// Returns the base offset of each fetched batch.
    fn offsets(fetched: &Fetched) -> Vec<u64> {
        let (mut offsets, mut rest) = (Vec::new(), fetched.records.as_slice());
        while let Some((head, _)) = rest.split_first_chunk::<12>() {
            offsets.push(u64::from_be_bytes(head[..8].try_into().unwrap()));
            let length = u32::from_be_bytes(head[8..].try_into().unwrap()) as usize;
            rest = &rest[12 + length..];
        }
        offsets
    }

    #[test]
    fn fetch_finds_every_offset_in_every_segment() {
        let dir = tempfile::tempdir().unwrap();
        let batch = batch_of(1, 0, 3, Codec::None);
        // Two batches fill a file.
        let segment_bytes = 2 * batch.len() as u64;
        let segment_age = std::time::Duration::MAX;
        let policy = RollPolicy { segment_bytes, segment_age, durable: false };
        let mut partition = Partition::new(dir.path().to_owned(), 0);
        for _ in 0..5 {
            partition.append(&batch, 3, &policy, Moment(0)).unwrap();
        }
        let mut index = PositionIndex::default();
        for (step, offset) in (0..15).chain((0..15).rev()).enumerate() {
            // The cached positions stay valid.
            if step == 15 {
                for base_offset in [0, 6] {
                    compress(&dir.path().join(layout::segment_name(base_offset)), || true).unwrap();
                }
            }
            let fetched = index.read(dir.path(), offset, 15, 1).unwrap();
            assert_eq!(offsets(&fetched), [offset / 3 * 3]);
            let fetched = index.read(dir.path(), offset, 15, usize::MAX).unwrap();
            let file_end = (offset / 6 * 6 + 6).min(15);
            assert!(offsets(&fetched).into_iter().eq((offset / 3 * 3..file_end).step_by(3)));
        }
        // Unsynced and deleted batches are not returned.
        assert_eq!(offsets(&index.read(dir.path(), 6, 9, usize::MAX).unwrap()), [6]);
        std::fs::remove_file(dir.path().join(layout::segment_name(0))).unwrap();
        let gone = index.read(dir.path(), 2, 15, 1).unwrap();
        assert_eq!((gone.start, gone.records.len()), (6, 0));
        assert_eq!(start_of(dir.path(), 15).unwrap(), 6);
    }
}
