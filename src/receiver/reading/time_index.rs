//! Finds the first offset at or after a timestamp, for consumers that seek by time.
//!
//! A sparse index per segment is built in memory by the searches themselves. One call reads a
//! bounded amount, so a long search never stalls other readers.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::{Duration, SystemTime};

use crate::batch::RecordIter;
use crate::storage::inspect::survey;
use crate::storage::segments::{Found, SegmentReader, StoredBatch, layout};

/// The minimum distance between two index entries, in bytes of the segment. An entry takes 16 bytes
/// of memory.
const ENTRY_BYTES: u64 = 1 << 20;
/// The maximum number of index entries that one call of `offset_at` adds. This bounds how much it
/// reads, and so how long it delays other readers.
const STEP_ENTRIES: usize = 8;
/// How far a record's timestamp may be ahead of its segment's modification time. A search skips
/// segments that were last modified more than this long before the requested time.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct Entry {
    position: u64,
    /// The highest timestamp of any batch before byte `position` of the segment, in Unix
    /// milliseconds.
    latest_ms: i64,
}

/// A sparse index from timestamps to file positions. It has one list of entries per segment, keyed
/// by partition directory and then by the segment's base offset.
#[derive(Default)]
pub(crate) struct TimeIndex(HashMap<PathBuf, HashMap<u64, Vec<Entry>>>);

impl TimeIndex {
    /// Returns the offset of the first record in the partition `dir` with a timestamp at or after
    /// `time_ms`, but at most `end`. Returns `Pending` if the search is unfinished; call again to
    /// continue it.
    pub(crate) fn offset_at(
        &mut self,
        dir: &Path,
        time_ms: u64,
        end: u64,
    ) -> io::Result<Poll<u64>> {
        let segments = layout::live_segments(dir)?;
        let indexes = self.0.entry(dir.to_owned()).or_default();
        indexes.retain(|base, _| segments.first().is_some_and(|first| first.base_offset <= *base));

        let time = SystemTime::UNIX_EPOCH + Duration::from_millis(time_ms);
        let mut budget = STEP_ENTRIES;
        for segment in segments {
            if segment.path.metadata()?.modified()? + CLOCK_TOLERANCE < time {
                continue;
            }

            let entries = indexes.entry(segment.base_offset).or_default();
            if let Some(offset) =
                search(&segment.path, entries, time_ms.cast_signed(), &mut budget)?
            {
                return Ok(Poll::Ready(offset.min(end)));
            }
            if budget == 0 {
                return Ok(Poll::Pending);
            }
        }
        Ok(Poll::Ready(end))
    }
}

/// Returns the offset of the first record at or after `time_ms` in the segment at `path`. The scan
/// starts at the last index entry before that time. Each entry that it adds to `entries` costs one
/// unit of `budget`. Returns `None` if the segment or the budget ends first.
fn search(
    path: &Path,
    entries: &mut Vec<Entry>,
    time_ms: i64,
    budget: &mut usize,
) -> io::Result<Option<u64>> {
    let earlier = &entries[..entries.partition_point(|entry| entry.latest_ms < time_ms)];
    let mut at = earlier.last().copied().unwrap_or(Entry { position: 0, latest_ms: i64::MIN });
    let mut reader = SegmentReader::open(path)?;
    reader.seek(at.position)?;

    while *budget > 0
        && let Some(found) = reader.next_found()?
    {
        let Found::Batch(batch) = found else { continue };
        if batch.header.max_timestamp >= time_ms {
            let delta = first_record_at(&batch, time_ms).unwrap_or(0);
            return Ok(Some(batch.header.base_offset.cast_unsigned() + delta as u64));
        }

        at = Entry {
            position: batch.end(),
            latest_ms: at.latest_ms.max(batch.header.max_timestamp),
        };
        if at.position >= entries.last().map_or(0, |last| last.position) + ENTRY_BYTES {
            entries.push(at);
            *budget -= 1;
        }
    }
    Ok(None)
}

fn first_record_at(batch: &StoredBatch<'_>, time_ms: i64) -> Option<usize> {
    let mut scratch = Vec::new();
    let records = survey::uncompressed(&batch.header, batch.body, &mut scratch).ok()?;
    RecordIter::new(&batch.header, records)
        .map_while(Result::ok)
        .position(|record| record.timestamp_ms >= time_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Builder, Compressor, Record, bind};
    use crate::primitives::ids::{BatchIdentity, InstanceId, Moment};
    use crate::receiver::partition::{Partition, RollPolicy};

    #[test]
    fn search_that_takes_several_calls_finds_the_exact_offset() {
        let dir = tempfile::tempdir().unwrap();
        let policy =
            RollPolicy { segment_bytes: 10 << 20, segment_age: Duration::MAX, durable: false };
        let (mut partition, value) = (Partition::new(dir.path().to_owned(), 0), vec![0; 100_000]);
        for first_record in (0..150).step_by(5) {
            let (mut builder, mut body) = (Builder::default(), Vec::new());
            for offset in first_record..first_record + 5 {
                builder.push(&Record {
                    timestamp_ms: 10 * offset as i64,
                    key: None,
                    value: Some(&value),
                    headers: std::iter::empty(),
                });
            }
            let identity = BatchIdentity {
                instance: InstanceId([1; 16]),
                batch: 0,
                first_record,
                record_count: 5,
            };
            let mut sealed = builder.seal(&identity, &mut Compressor::none(), &mut body).unwrap();
            bind(&mut sealed.header, sealed.body_crc, sealed.body_bytes, 1, 0, 0);
            partition.append(&[&sealed.header[..], &body].concat(), 5, &policy, Moment(0)).unwrap();
        }
        let mut index = TimeIndex::default();
        assert_eq!(index.offset_at(dir.path(), 1_480, 150).unwrap(), Poll::Pending);
        for (time_ms, offset) in [(1_480, 148), (0, 0), (921, 93), (9_999, 150)] {
            assert_eq!(index.offset_at(dir.path(), time_ms, 150).unwrap(), Poll::Ready(offset));
        }
    }
}
