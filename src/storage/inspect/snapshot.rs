//! Snapshots of the segment files in directories that receivers are writing to.
//!
//! Receivers append, rotate and delete while a reader runs. A reader therefore lists the files with
//! their lengths first, and reads no further. It then sees every batch stored before it started,
//! terminates however fast the receivers write, and can distinguish deletion from damage.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
#[cfg(feature = "receiver")]
use std::path::Path;
use std::path::PathBuf;
use std::time::SystemTime;

use crate::storage::inspect::source;
use crate::storage::inspect::source::{SourceError, SourceFile};
use crate::storage::segments::{Found, Outline, SegmentReader, layout};

/// A segment file with the length and modification time that it had when its directory was listed.
#[derive(Debug)]
pub struct ListedFile {
    /// The file.
    pub source: SourceFile,
    /// Its length.
    pub bytes: u64,
    /// When it was last written, if the file system says.
    pub modified: Option<SystemTime>,
    id: FileId,
}

/// Distinguishes a file from a later one with the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileId {
    device: u64,
    inode: u64,
    created: Option<SystemTime>,
}

/// Lists the segment files in `dirs` with their current lengths, ordered by directory, partition
/// and offset. If `topic` is given, other topics are skipped.
pub fn take(dirs: &[PathBuf], topic: Option<&str>) -> Result<Vec<ListedFile>, SourceError> {
    measure(source::files(dirs, topic)?)
}

/// Like [`take`] for one directory, but goes on after a partition that cannot be listed, and passes
/// its error to `skip`.
#[cfg(feature = "receiver")]
pub(crate) fn take_readable(dir: &Path, mut skip: impl FnMut(SourceError)) -> Vec<ListedFile> {
    let partitions = layout::partitions(dir).unwrap_or_else(|error| {
        skip(source::error_at(dir)(error));
        Vec::new()
    });

    let mut files = Vec::new();
    for partition in partitions {
        match source::partition_files(dir, &partition).and_then(measure) {
            Ok(listed) => files.extend(listed),
            Err(error) => skip(error),
        }
    }
    files
}

/// Records the current length of each file, and omits those that were deleted.
pub fn measure(files: Vec<SourceFile>) -> Result<Vec<ListedFile>, SourceError> {
    let mut listed = Vec::with_capacity(files.len());
    for source in files {
        let metadata = layout::unless_deleted(std::fs::metadata(&source.path));
        if let Some(metadata) = metadata.map_err(source::error_at(&source.path))? {
            let bytes = metadata.len();
            let modified = metadata.modified().ok();
            listed.push(ListedFile { source, bytes, modified, id: FileId::of(&metadata) });
        }
    }
    Ok(listed)
}

impl FileId {
    fn of(metadata: &Metadata) -> Self {
        Self { device: metadata.dev(), inode: metadata.ino(), created: metadata.created().ok() }
    }
}

impl ListedFile {
    /// Opens a reader that ignores the batches appended since the file was listed. Returns `None`
    /// if the file has been deleted, or replaced by another than its compressed form.
    pub fn open(&self) -> Result<Option<SegmentReader>, SourceError> {
        let open = || -> io::Result<_> {
            let (mut reader, metadata) = SegmentReader::open_with_metadata(&self.source.path)?;
            // `bytes` is a position in the segment unless it is the size of its compressed form.
            if !reader.is_compressed() || metadata.len() != self.bytes {
                reader.stop_at(self.bytes);
            }

            // Inodes are not compared, because some FUSE file systems renumber files at any time.
            let is_same = FileId::of(&metadata).created == self.id.created;
            Ok((is_same || reader.replaces(self.id.created)).then_some(reader))
        };

        let reader = layout::unless_deleted(open()).map_err(source::error_at(&self.source.path))?;
        Ok(reader.flatten())
    }

    /// Calls `visit` with the outline of each piece, until it returns false or damage is reached.
    pub fn walk_outlines(
        &self,
        mut visit: impl FnMut(&Outline) -> bool,
    ) -> Result<(), SourceError> {
        let Some(mut reader) = self.open()? else { return Ok(()) };
        let mut outline_at =
            |at| reader.outline_at(at).map_err(source::error_at(&self.source.path));

        let mut next = outline_at(0)?;
        while let Some(outline) = next {
            next = outline_at(outline.end)?;
            // A damaged length leads to no further header.
            let is_confirmed = next.is_some() || outline.end >= self.bytes;
            if !is_confirmed || !visit(&outline) {
                break;
            }
        }
        Ok(())
    }

    /// Calls `visit` with each batch or damaged range from `position` on. Returns false if the file
    /// is gone.
    pub fn walk(
        &self,
        position: u64,
        mut visit: impl FnMut(&Found<'_>),
    ) -> Result<bool, SourceError> {
        let Some(mut reader) = self.open()? else { return Ok(false) };
        let path = &self.source.path;
        reader.seek(position).map_err(source::error_at(path))?;
        while let Some(found) = reader.next_found().map_err(source::error_at(path))? {
            visit(&found);
        }
        Ok(true)
    }

    /// Returns whether this is the same file as `earlier`, with the same length.
    pub fn is_unchanged(&self, earlier: &Self) -> bool {
        self.id == earlier.id && self.bytes == earlier.bytes
    }

    /// Returns whether a reader that has read `earlier` up to `position` can continue there: this
    /// is the same file and was not truncated, or it is its compressed form.
    pub fn continues(&self, earlier: &Self, position: u64) -> bool {
        if self.id == earlier.id {
            return self.bytes == earlier.bytes || position <= self.bytes;
        }
        let reader = SegmentReader::open(&self.source.path);
        reader.is_ok_and(|reader| reader.replaces(earlier.id.created))
    }

    /// The offset of the file's first record.
    pub fn base_offset(&self) -> Option<u64> {
        layout::parse_segment_name(self.source.path.file_name()?.to_str()?)
    }
}
