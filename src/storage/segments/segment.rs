//! Appends batches to one segment file.
//!
//! The file holds whole batches up to the tracked length. The caller decides when to sync. A failed
//! write or sync leaves the end of the file unknown, so after an error the caller must
//! [`abandon`](Segment::abandon) the segment and never write to it again.

use std::fs::{File, OpenOptions, Permissions};
use std::io;
use std::io::{IoSlice, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::batch;
use crate::batch::HEADER_BYTES;
use crate::storage::segments::layout;
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::fs::file;

/// The error message for an append to a segment that was renamed or deleted.
const RENAMED_OR_DELETED: &str =
    "the active segment was renamed or deleted; exclude it from external log rotation";

/// How far a record's time may be ahead of its segment's modification time, unless the segment has
/// an `.ahead` file.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_secs(3600);

/// A writable segment. Its file can be closed to save descriptors, and is reopened on demand.
#[derive(Debug)]
pub(crate) struct Segment {
    path: PathBuf,
    #[cfg_attr(not(feature = "receiver"), expect(dead_code))]
    base_offset: u64,
    bytes: u64,
    file: Option<Descriptor<File>>,
    /// Offsets that were appended since the last sync.
    unsynced: Option<Range<u64>>,
    /// Records up to this time, in Unix milliseconds, need no new `.ahead` file.
    #[cfg_attr(not(feature = "receiver"), expect(dead_code))]
    covered_until_ms: i64,
}

impl Segment {
    /// Creates the segment whose first record has `base_offset`. Fails with `AlreadyExists` if the
    /// file exists.
    pub(crate) fn create(dir: &Path, base_offset: u64) -> io::Result<Self> {
        let path = dir.join(layout::segment_name(base_offset));
        let file = open_private(&path, OpenOptions::new().write(true).create_new(true))?;
        Ok(Self { file: Some(Descriptor::new(file)), ..Self::existing(path, base_offset, 0) })
    }

    /// Wraps an existing segment that holds `bytes` of whole batches. The file is opened on first
    /// use.
    pub(crate) fn existing(path: PathBuf, base_offset: u64, bytes: u64) -> Self {
        Self { path, base_offset, bytes, file: None, unsynced: None, covered_until_ms: 0 }
    }

    /// Truncates the file after the last whole batch.
    pub(crate) fn cut(&mut self) -> io::Result<()> {
        let bytes = self.bytes;
        self.open()?.set_len(bytes)
    }

    /// Appends a batch whose records get the offsets `records`. Also fails if the file was renamed
    /// or deleted.
    pub(crate) fn append(
        &mut self,
        mut header: [u8; HEADER_BYTES],
        body: &[u8],
        records: Range<u64>,
    ) -> io::Result<()> {
        batch::set_base_offset(&mut header, records.start);
        write_all(self.open()?, &header, body)?;
        if !self.is_in_place() {
            // Readers would not find the batch, so it must not be acknowledged.
            return Err(io::Error::other(RENAMED_OR_DELETED));
        }

        self.bytes += (HEADER_BYTES + body.len()) as u64;
        let from = self.unsynced.as_ref().map_or(records.start, |unsynced| unsynced.start);
        self.unsynced = Some(from..records.end);
        Ok(())
    }

    /// Syncs the appended data. Call [`Segment::mark_synced`] once the directory entry is durable
    /// too.
    pub(crate) fn sync_bytes(&mut self) -> io::Result<()> {
        if self.unsynced.is_some() {
            self.open()?.sync_data()?;
        }
        Ok(())
    }

    /// Records that all appended batches are durable.
    pub(crate) fn mark_synced(&mut self) {
        self.unsynced = None;
    }

    /// Returns whether the open file is still at its path, that is, not renamed or deleted.
    pub(crate) fn is_in_place(&self) -> bool {
        let Some(Ok(file)) = self.file.as_ref().map(Descriptor::get) else { return false };
        let Ok(ours) = file.metadata() else { return false };
        let Ok(found) = std::fs::symlink_metadata(&self.path) else { return false };
        ours.dev() == found.dev() && ours.ino() == found.ino()
    }

    fn open(&mut self) -> io::Result<&File> {
        let file = match self.file.take() {
            Some(file) => file,
            None => {
                let mut file = open_private(&self.path, OpenOptions::new().write(true))?;
                file.seek(SeekFrom::Start(self.bytes))?;
                Descriptor::new(file)
            }
        };
        self.file.insert(file).get()
    }
}

/// What only a receiver needs, and dead letters do not.
#[cfg(feature = "receiver")]
impl Segment {
    /// Creates an `.ahead` marker file next to the segment if `time_ms`, the latest time in the
    /// batch that was just appended, is too far in the future. Readers that look for a time skip
    /// older segments without one.
    pub(crate) fn mark_if_ahead(&mut self, time_ms: i64) {
        if time_ms <= self.covered_until_ms {
            return;
        }

        let Ok(metadata) = self.open().and_then(File::metadata) else { return };
        let seconds = metadata.mtime().saturating_add(CLOCK_SKEW_MAX.as_secs().cast_signed());
        self.covered_until_ms = seconds.saturating_mul(1000);
        if time_ms <= self.covered_until_ms {
            return;
        }

        // The batch is stored, so a failure must not reject it. The next such batch tries again.
        let options = &mut OpenOptions::new();
        if open_private(&layout::ahead_path(&self.path), options.write(true).create(true)).is_ok() {
            self.covered_until_ms = i64::MAX;
        }
    }

    /// Creates a `.doubt` marker file next to the segment after a failed sync. The kernel may now
    /// treat unwritten pages as clean, so after a restart the receiver must not assume that the
    /// data that it can read is on disk.
    pub(crate) fn mark_in_doubt(&self) {
        // This is best effort, since the disk has just failed. The marker need not be durable:
        // after a power loss, reads reflect what is on disk.
        let options = &mut OpenOptions::new();
        let _ = open_private(&layout::doubt_path(&self.path), options.write(true).create(true));
    }

    /// Closes the file. The next use reopens it.
    pub(crate) fn close(&mut self) {
        self.file = None;
    }

    /// Gives up the segment after an I/O error: truncates any partly written batch, or removes the
    /// file if it has no whole batch. Returns false if that failed or the file was not open. The
    /// file may then still exist, so its name must not be reused.
    pub(crate) fn abandon(self) -> bool {
        let Some(file) = &self.file else { return false };
        if self.bytes == 0 {
            return self.is_in_place() && std::fs::remove_file(&self.path).is_ok();
        }
        file.get().and_then(|file| file.set_len(self.bytes)).is_ok()
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn base_offset(&self) -> u64 {
        self.base_offset
    }

    /// Returns the total size of the segment's batches.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn is_open(&self) -> bool {
        self.file.is_some()
    }

    /// Returns the offsets that were appended since the last sync.
    pub(crate) fn unsynced(&self) -> Option<Range<u64>> {
        self.unsynced.clone()
    }
}

/// Opens a file and restricts its mode to 0600.
pub(crate) fn open_private(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    let file = file::open_private(path, options)?;
    file.set_permissions(Permissions::from_mode(0o600))?;
    Ok(file)
}

/// Writes `head` then `rest` at the file's position without joining them in memory.
fn write_all(mut file: &File, head: &[u8], rest: &[u8]) -> io::Result<()> {
    let mut slices = [IoSlice::new(head), IoSlice::new(rest)];
    let mut slices = slices.as_mut_slice();
    while !slices.is_empty() {
        match file.write_vectored(slices) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => IoSlice::advance_slices(&mut slices, written),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
