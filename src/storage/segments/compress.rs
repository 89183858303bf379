//! Replaces a closed segment with its compressed form.
//!
//! The blocks go to a temporary file, which is synced and then renamed over the segment. A crash at
//! any point therefore leaves one whole form under the segment's name.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use zstd::bulk::Compressor;

use crate::storage::segments::compressed::{BatchesBuilder, Block, Original};
use crate::storage::segments::found::Found;
use crate::storage::segments::reader::SegmentReader;
use crate::storage::segments::{layout, open_private};
use crate::sys::fs::file;

/// The Zstandard level. Higher ones are much slower for a few percent.
const LEVEL: i32 = 9;

/// How an attempt to compress a segment ended. Except with `Compressed`, it has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The segment is compressed or empty, now or since an earlier attempt.
    Compressed,
    /// The segment has invalid bytes, which compression would discard.
    Damaged,
    /// The caller gave up, or the segment was deleted or changed meanwhile.
    Abandoned,
}

/// Compresses the segment at `path`, which must not get further batches. It keeps its modification
/// time, by which retention and readers judge its age. `go_on` is asked before each write.
pub fn compress(path: &Path, mut go_on: impl FnMut() -> bool) -> io::Result<Outcome> {
    let Some((reader, original)) = layout::unless_deleted(SegmentReader::open_with_metadata(path))?
    else {
        return Ok(Outcome::Abandoned);
    };
    if reader.is_compressed() || original.len() == 0 {
        return Ok(Outcome::Compressed);
    }

    // An open file keeps its blocks after retention has deleted it, so that must end the attempt.
    let mut go_on = || go_on() && is_at(path, &original);
    if !go_on() {
        return Ok(Outcome::Abandoned);
    }

    let dir = path.parent().unwrap_or(path);
    let temporary = dir.join(layout::COMPRESSING_FILE);
    file::remove_if_exists(&temporary)?;
    let mut out = open_private(&temporary, OpenOptions::new().write(true).create_new(true))?;

    let replace = || {
        let outcome = write_blocks(reader, Original::of(&original), &mut out, &mut go_on)?;
        if outcome != Outcome::Compressed {
            return Ok(outcome);
        }

        out.set_modified(original.modified()?)?;
        out.sync_all()?;
        // Recovery removes the temporary file, and another receiver may then create one.
        if !go_on() || !is_at(&temporary, &out.metadata()?) {
            return Ok(Outcome::Abandoned);
        }
        fs::rename(&temporary, path)?;
        Ok(Outcome::Compressed)
    };

    let outcome = replace();
    file::remove_if_exists(&temporary)?;
    outcome
}

fn write_blocks(
    mut reader: SegmentReader,
    original: Original,
    out: &mut File,
    go_on: &mut impl FnMut() -> bool,
) -> io::Result<Outcome> {
    let mut compressor = Compressor::new(LEVEL)?;
    loop {
        let mut batches = BatchesBuilder::default();
        while !batches.is_full()
            && let Some(found) = reader.next_found()?
        {
            let Found::Batch(batch) = found else { return Ok(Outcome::Damaged) };
            batches.push(&batch);
        }
        if batches.is_empty() {
            return Ok(Outcome::Compressed);
        }

        let block = Block::encode(&batches, original, &mut compressor)?;
        if !go_on() {
            return Ok(Outcome::Abandoned);
        }
        out.write_all(&block)?;
    }
}

/// Returns whether the file that `metadata` describes is at `path` and has the same length.
fn is_at(path: &Path, metadata: &Metadata) -> bool {
    let found = fs::symlink_metadata(path);
    found.is_ok_and(|found| found.ino() == metadata.ino() && found.len() == metadata.len())
}
