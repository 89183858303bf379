//! Reads whole batches from a partition's segments for consumers.
//!
//! File positions of offsets are cached, so a sequential consumer needs no search. A search reads a
//! bounded amount per call, so that it does not stall other readers.
//!
//! Such a consumer needs no listing of the directory either, because a segment is named after its
//! first offset. The directory is listed if that finds no records, or if its first file is gone.
//!
//! Damage is skipped and noted. Consumers tolerate the gap in offsets.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::batch::plain::PlainBatch;
use crate::receiver::reading::damage::KnownDamage;
use crate::storage::segments::layout::SegmentFile;
use crate::storage::segments::{Found, SegmentReader, layout};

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
    /// The first segment of each partition directory, when that was last listed.
    first: HashMap<PathBuf, SegmentFile>,
    #[cfg(test)]
    listings: usize,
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
        if let Some((start, segment)) = self.guess_segment(dir, offset)
            && (start..end).contains(&offset)
            && let Ok(Some(fetched)) = self.read_segment(dir, &segment, offset..end, bytes_max)
        {
            return Ok(Fetched { start, ..fetched });
        }

        let segments = self.list(dir)?;
        let start = segments.first().map_or(end, |segment| segment.base_offset);
        if !(start..end).contains(&offset) {
            return Ok(Fetched { start, ..Fetched::default() });
        }

        let first = segments.partition_point(|segment| segment.base_offset <= offset) - 1;
        for segment in &segments[first..] {
            if let Some(fetched) = self.read_segment(dir, segment, offset..end, bytes_max)? {
                return Ok(Fetched { start, ..fetched });
            }
        }

        // Nothing readable is left. A batch without records takes the consumer to the end.
        let offset_count = i32::try_from(end - offset).unwrap_or(i32::MAX);
        let records = PlainBatch::default().finish(offset.cast_signed(), offset_count, NO_TIME);
        Ok(Fetched { records, start, is_searching: false })
    }

    /// Returns the earliest retained offset and the segment that probably has `offset`, if they are
    /// known without a listing.
    fn guess_segment(&self, dir: &Path, offset: u64) -> Option<(u64, SegmentFile)> {
        let start = self.first.get(dir).filter(|first| first.path.is_file())?.base_offset;

        let named = |base_offset| {
            let path = dir.join(layout::segment_name(base_offset));
            path.is_file().then_some(SegmentFile { base_offset, path })
        };
        let segment =
            named(offset).or_else(|| named(self.known.get(dir)?.get(&offset)?.segment))?;
        Some((start, segment))
    }

    fn list(&mut self, dir: &Path) -> io::Result<Vec<SegmentFile>> {
        #[cfg(test)]
        {
            self.listings += 1;
        }

        let segments = layout::live_segments(dir)?;
        if let Some(first) = segments.first() {
            self.first.insert(dir.to_owned(), first.clone());
        }
        Ok(segments)
    }

    /// Reads the batches with `offsets` from one segment, or returns `None` if it has none. The
    /// caller sets `Fetched::start`.
    fn read_segment(
        &mut self,
        dir: &Path,
        segment: &SegmentFile,
        offsets: Range<u64>,
        bytes_max: usize,
    ) -> io::Result<Option<Fetched>> {
        let Range { start: offset, end } = offsets;
        let mut reader = SegmentReader::open(&segment.path)?;
        let known = self.known.get(dir).and_then(|known| known.range(..=offset).next_back());
        let known = known.filter(|(_, place)| place.segment == segment.base_offset);
        let mut position = known.map_or(0, |(_, place)| place.position);
        let mut next = known.map_or(segment.base_offset, |(offset, _)| *offset);
        let search_end = position + SEARCH_BYTES_MAX;
        reader.seek(position)?;

        let mut fetched = Fetched::default();
        // What follows `end` may be incomplete, because the event loop is writing it.
        while next < end
            && !fetched.is_searching
            && let Some(found) = reader.next_found()?
        {
            // Only the kind of a torn end depends on it.
            let is_torn = matches!(found, Found::Torn { .. });
            let is_last = is_torn && self.list(dir)?.last() == Some(segment);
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
        Ok((fetched.is_searching || !fetched.records.is_empty()).then_some(fetched))
    }

    pub(super) fn forget_positions(&mut self) {
        self.known.clear();
        self.first.clear();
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
    use crate::receiver::partition::{Partition, RollPolicy};
    use crate::receiver::tests::batch_of;
    use crate::storage::segments::compress::compress;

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

    /// Appends `count` batches of three records. Two batches fill a file.
    fn append(partition: &mut Partition, count: usize) {
        let batch = batch_of(1, 0, 3, Codec::None);
        let segment_bytes = 2 * batch.len() as u64;
        let segment_age = std::time::Duration::MAX;
        let policy = RollPolicy { segment_bytes, segment_age, durable: false };
        for _ in 0..count {
            partition.append(&batch, 3, &policy, Moment(0)).unwrap();
        }
    }

    #[test]
    fn a_consumer_causes_one_listing_however_many_files_are_added_or_compressed() {
        let dir = tempfile::tempdir().unwrap();
        let mut partition = Partition::new(dir.path().to_owned(), 0);
        let mut index = PositionIndex::default();
        for offset in (0..120).step_by(3) {
            append(&mut partition, 1);
            if offset % 12 == 6 {
                compress(&dir.path().join(layout::segment_name(offset - 6)), || true).unwrap();
            }
            assert_eq!(offsets(&index.read(dir.path(), offset, offset + 3, 1).unwrap()), [offset]);
        }
        for offset in (0..120).step_by(3) {
            assert_eq!(offsets(&index.read(dir.path(), offset, 120, 1).unwrap()), [offset]);
        }
        assert_eq!(index.listings, 1);
    }

    #[test]
    fn what_is_cached_changes_no_answer_when_any_files_are_deleted() {
        // Each bit stands for one of four files.
        for deleted in 0..16 {
            let dir = tempfile::tempdir().unwrap();
            append(&mut Partition::new(dir.path().to_owned(), 0), 8);
            let mut index = PositionIndex::default();
            for offset in 0..24 {
                index.read(dir.path(), offset, 24, 1).unwrap();
            }

            for file in (0..4).filter(|file| deleted >> file & 1 == 1) {
                std::fs::remove_file(dir.path().join(layout::segment_name(6 * file))).unwrap();
            }
            for offset in (0..24).rev() {
                let uncached = PositionIndex::default().read(dir.path(), offset, 24, 1).unwrap();
                assert_eq!(index.read(dir.path(), offset, 24, 1).unwrap(), uncached, "{deleted}");
            }
        }
    }

    #[test]
    fn fetch_finds_every_offset_in_every_segment() {
        let dir = tempfile::tempdir().unwrap();
        append(&mut Partition::new(dir.path().to_owned(), 0), 5);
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
