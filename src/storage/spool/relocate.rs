//! Copies a segment to a new file, if it exists only in memory or its file has failed.
//!
//! The address and offsets do not change, so all checksums stay valid. A crash leaves the original
//! segment and `copy.new`, which recovery removes.
//!
//! A failed sync is never retried in place, because the kernel may have marked the pages clean.

use std::io;
use std::path::Path;

use crate::storage::spool::disk::Directory;
use crate::storage::spool::segment::{Segment, segment_name};
use crate::sys::faults::{Point, crash_point};

/// The temporary file name of a segment's copy while it is being written.
pub(crate) const COPY_FILE: &str = "copy.new";

const PIECE_BYTES: usize = 256 << 10;

/// Copies a segment to a new file in `directory`, and opens the copy. The writer must have finished
/// with the segment. After an error, the original is still usable.
pub(crate) fn copy_to_new_file(segment: &Segment, directory: &Directory) -> io::Result<Segment> {
    let copy = directory.path.join(COPY_FILE);
    if let Err(error) = write_copy(segment, directory, &copy) {
        // Best effort: recovery or the next attempt removes it.
        let _ = directory.disk.remove(&copy);
        return Err(error);
    }

    let path = directory.path.join(segment_name(segment.address.segment));
    directory.disk.rename(&copy, &path)?;
    directory.sync()?;
    crash_point(Point::SegmentCopied);

    let moved = Segment::open(directory, path, segment.address)?;
    Ok(moved.with_start(segment.start))
}

fn write_copy(segment: &Segment, directory: &Directory, copy: &Path) -> io::Result<()> {
    let bytes = segment.view.len();
    // An interrupted attempt may have left the file.
    directory.disk.clear(copy)?;
    // `pwrite` reports failures as errors, and a single pass gains nothing from a mapping.
    let file = directory.disk.allocate(copy, bytes as u64)?;

    let mut piece = vec![0; PIECE_BYTES];
    for at in (0..bytes).step_by(PIECE_BYTES) {
        let piece = &mut piece[..PIECE_BYTES.min(bytes - at)];
        segment.view.read_into(at, piece)?;
        file.write_all_at(piece, at as u64)?;
    }

    if directory.is_durable { file.sync() } else { Ok(()) }
}
