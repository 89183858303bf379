//! Recovers a partition's append position after a restart.
//!
//! Only the last segment is scanned, because no other is written to. Bytes after the last valid
//! batch are a torn write and were never acknowledged as durable. They are saved to a `.torn` file
//! and truncated. Damage earlier in the file is left for `verify` to report.
//!
//! A segment that has not changed since a clean stop is neither scanned nor synced.

use std::fs::{File, OpenOptions};
use std::io;
use std::io::{Seek, SeekFrom};
use std::path::Path;

use crate::primitives::ids::Moment;
use crate::receiver::clean_stop::Summary;
use crate::receiver::dedupe::ProducerBatch;
use crate::receiver::error::StoreError;
use crate::receiver::partition;
use crate::receiver::partition::Partition;
use crate::storage::segments;
use crate::storage::segments::layout::SegmentFile;
use crate::storage::segments::{End, Segment, SegmentReader, layout};
use crate::sys::fs::file;

/// Opens the partition in `dir` after a restart. To rebuild the deduplication window, it calls
/// `remember` with each batch from an idempotent producer in the last segment, and its offset.
/// `summary` is what the latest clean stop saved for the partition.
pub(crate) fn recover(
    dir: &Path,
    summary: Option<Summary>,
    now: Moment,
    mut remember: impl FnMut(ProducerBatch, u64),
) -> Result<Partition, StoreError> {
    let incomplete = dir.join(layout::COMPRESSING_FILE);
    file::remove_if_exists(&incomplete).map_err(StoreError::io(&incomplete))?;

    let segments = layout::segments(dir).map_err(StoreError::io(dir))?;
    let Some(last) = segments.into_iter().next_back() else {
        return Ok(Partition::new(dir.to_owned(), 0));
    };
    let SegmentFile { base_offset, path } = last;

    // After a failed sync, readable data may not be on disk. Retries of it must be stored again,
    // and in a new segment.
    let is_in_doubt = layout::doubt_path(&path).try_exists().map_err(StoreError::io(&path))?;
    if let Some(summary) = summary
        && !is_in_doubt
        && summary.describes(&path, base_offset)
    {
        let end = summary.replay(remember);
        let segment = Segment::existing(path, base_offset, end.bytes);
        return Ok(Partition::in_segment(dir.to_owned(), end.next_offset, segment, now));
    }

    let end = End::find(&path, base_offset, |batch, offset| {
        if let Some(producer) = ProducerBatch::of(&batch.header)
            && !is_in_doubt
        {
            remember(producer, offset);
        }
    });
    let end = end.map_err(StoreError::io(&path))?;

    // A compressed segment is the last one if its successor was removed after a failed write.
    if SegmentReader::open(&path).map_err(StoreError::io(&path))?.is_compressed() {
        return Ok(Partition::new(dir.to_owned(), end.next_offset.max(base_offset + 1)));
    }

    let is_appendable = match truncate_and_sync(&path, end.bytes) {
        Ok(()) => !is_in_doubt,
        // The torn tail stays in the segment. Refusing to start would also stop retention.
        Err(error) if file::is_disk_full(&error) => false,
        Err(error) => return Err(StoreError::Io { path, error }),
    };
    partition::sync_directory(dir).map_err(StoreError::io(dir))?;

    if !is_appendable {
        let next_offset = end.next_offset.max(base_offset + 1);
        return Ok(Partition::new(dir.to_owned(), next_offset));
    }
    let segment = Segment::existing(path, base_offset, end.bytes);
    Ok(Partition::in_segment(dir.to_owned(), end.next_offset, segment, now))
}

/// Truncates the segment at `path` to `keep_bytes`, saves the removed bytes in its `.torn` file,
/// and syncs it. The sync is needed because the previous process may have left a batch unsynced,
/// and a retry of that batch will be acknowledged as a duplicate without being written again.
fn truncate_and_sync(path: &Path, keep_bytes: u64) -> io::Result<()> {
    let mut file = segments::open_private(path, OpenOptions::new().read(true).write(true))?;
    if file.metadata()?.len() > keep_bytes {
        // Saving the tail may fail on a full disk.
        file.sync_all()?;
        keep_torn_tail(&mut file, path, keep_bytes)?;
        file.set_len(keep_bytes)?;
    }
    file.sync_all()
}

fn keep_torn_tail(file: &mut File, path: &Path, from: u64) -> io::Result<()> {
    let options = &mut OpenOptions::new();
    let torn = layout::torn_path(path);
    let mut torn = segments::open_private(&torn, options.append(true).create(true))?;
    file.seek(SeekFrom::Start(from))?;
    io::copy(file, &mut torn)?;
    torn.sync_all()
}
