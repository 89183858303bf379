//! Takes dead letter files over from their writers, and removes what was replayed.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::path::Path;

use logdrive::internals::cli::batch;
use logdrive::internals::cli::batch::{Compressor, DecompressedBatch, Rewrite};
use logdrive::internals::cli::relay::ACTIVE_SEGMENT;
use logdrive::internals::cli::segments::source::SourceFile;
use logdrive::internals::cli::segments::{Found, SegmentReader, StoredBatch, layout, source};
use logdrive::internals::cli::sys::file;

use super::Letters;
use crate::inspect::catalogue::Catalogue;

/// The records to keep in a dead letter file. Maps the byte offset of each batch to the ascending
/// index ranges of the records to keep in it.
pub(super) type Remaining = BTreeMap<u64, Vec<Range<u32>>>;

/// Locks the directory `root`, so that no other replay can run until the returned file is dropped.
/// On a file system without locks, it succeeds without locking.
pub(super) fn lock(root: &Path) -> Result<File, Box<dyn Error>> {
    let dir = File::open(root).map_err(source::error_at(root))?;
    if let Err(TryLockError::WouldBlock) = dir.try_lock() {
        return Err(format!("{}: another replay is running", root.display()).into());
    }
    Ok(dir)
}

/// Takes the dead letter files over for a replay, and returns an index of their batches. Files that
/// a process may still append to are renamed first, which makes that process start new ones.
pub(super) fn claim(letters: &Letters) -> Result<Catalogue, Box<dyn Error>> {
    let mut files = Vec::new();
    for partition in layout::partitions(&letters.dir)? {
        let dir = letters.dir.join(partition.directory_name());
        let segments = layout::segments(&dir)?;
        let mut last = segments.iter().map(|one| one.base_offset).fold(ACTIVE_SEGMENT, u64::max);
        for layout::SegmentFile { base_offset, mut path } in segments {
            if base_offset <= ACTIVE_SEGMENT {
                last += 1;
                let claimed = dir.join(layout::segment_name(last));
                fs::rename(&path, &claimed)?;
                path = claimed;
            }
            // Each was once the active segment, so each may have a torn tail.
            files.push(SourceFile { path, partition: partition.clone(), is_last: true });
        }
    }

    let catalogue = Catalogue::of_files(files)?;
    match catalogue.damaged {
        0 => Ok(catalogue),
        count => {
            Err(format!("{count} ranges are damaged; read the intact records with `logdrive cat`")
                .into())
        }
    }
}

/// Atomically rewrites the dead letter file at `path` so that it holds only the `remaining`
/// records. Deletes the file if none remain.
pub(super) fn retain(path: &Path, remaining: &Remaining) -> io::Result<()> {
    if remaining.is_empty() {
        fs::remove_file(path)?;
        for dir in path.ancestors().skip(1).take(2) {
            // Fails if it has other files.
            let _ = fs::remove_dir(dir);
        }
        return Ok(());
    }

    let temporary = path.with_file_name("remaining.new");
    let result = copy(path, &temporary, remaining).and_then(|()| fs::rename(&temporary, path));
    result.and(file::remove_if_exists(&temporary))
}

fn copy(from: &Path, to: &Path, remaining: &Remaining) -> io::Result<()> {
    let to = file::open_private(to, File::options().write(true).create(true).truncate(true))?;
    let mut reader = SegmentReader::open(from)?;
    let mut writer = BufWriter::new(to);

    while let Some(found) = reader.next_found()? {
        if let Found::Batch(batch) = found
            && let Some(records) = remaining.get(&batch.position)
        {
            let whole = || [&batch.header.encode(), batch.body].concat();
            writer.write_all(&cut(&batch, records).unwrap_or_else(whole))?;
        }
    }
    writer.into_inner()?.sync_data()
}

/// Re-encodes `stored` with only the records in the index ranges `records`. Returns `None` if the
/// batch cannot be split, for example because logdrive did not produce it.
fn cut(stored: &StoredBatch<'_>, records: &[Range<u32>]) -> Option<Vec<u8>> {
    let unpacked = DecompressedBatch::verified(&stored.header.encode(), stored.body).ok()?;
    let part = unpacked.cut(records, &Rewrite::default(), &mut Compressor::none()).ok()?;

    let mut header = part.sealed.header;
    batch::bind(&mut header, part.sealed.body_crc, part.body.len() as u32, -1, -1, -1);
    batch::set_base_offset(&mut header, stored.header.base_offset.cast_unsigned());
    Some([&header[..], &part.body].concat())
}
