//! One segment file that is being appended to.
//!
//! Owns the file's length as we know it: bytes below it are whole batches. Knows neither topics nor
//! when to sync. Invariant: after an error the segment is never written again
//! ([`Segment::abandon`]), because a failed write or sync leaves its end in doubt.

use std::fs::File;
use std::fs::Metadata;
use std::fs::OpenOptions;
use std::fs::Permissions;
use std::io;
use std::io::IoSlice;
use std::io::Seek;
use std::io::SeekFrom;
use std::io::Write;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::path::PathBuf;

use crate::batch;
use crate::batch::HEADER_BYTES;
use crate::log_files::layout;
use crate::sys::descriptor::Descriptor;
use crate::sys::file;

/// Why a batch is refused whose segment has lost its name.
const TAKEN_AWAY: &str =
    "the active segment was renamed or deleted; exclude it from external log rotation";

/// A segment file, open or closed for the time being.
#[derive(Debug)]
pub(crate) struct Segment {
    path: PathBuf,
    base_offset: u64,
    bytes: u64,
    file: Option<Descriptor<File>>,
    /// Offsets that were appended since the last sync.
    unsynced: Option<Range<u64>>,
}

impl Segment {
    /// Creates the segment whose first record has `base_offset`.
    ///
    /// # Errors
    /// What the system says; `AlreadyExists` where there is one.
    pub(crate) fn create(dir: &Path, base_offset: u64) -> io::Result<Self> {
        let path = dir.join(layout::segment_name(base_offset));
        let file = open_private(&path, OpenOptions::new().write(true).create_new(true))?;
        Ok(Self { path, base_offset, bytes: 0, file: Some(Descriptor::new(file)), unsynced: None })
    }

    /// A segment of an earlier run that holds `bytes` of whole batches; it stays closed until used.
    pub(crate) fn existing(path: PathBuf, base_offset: u64, bytes: u64) -> Self {
        Self { path, base_offset, bytes, file: None, unsynced: None }
    }

    /// Cuts off what follows the last whole batch.
    ///
    /// # Errors
    /// What the system says.
    pub(crate) fn cut(&mut self) -> io::Result<()> {
        let bytes = self.bytes;
        self.open()?.set_len(bytes)
    }

    /// Appends a record batch, whose records get the offsets `records`.
    ///
    /// # Errors
    /// What the system says, or that the file has lost its name.
    pub(crate) fn append(
        &mut self,
        mut header: [u8; HEADER_BYTES],
        body: &[u8],
        records: Range<u64>,
    ) -> io::Result<()> {
        batch::set_base_offset(&mut header, records.start);
        write_all(self.open()?, &header, body)?;
        if !self.is_in_place() {
            // Nobody will find the batch there: it must not be acknowledged.
            return Err(io::Error::other(TAKEN_AWAY));
        }
        self.bytes += (HEADER_BYTES + body.len()) as u64;
        let from = self.unsynced.as_ref().map_or(records.start, |unsynced| unsynced.start);
        self.unsynced = Some(from..records.end);
        Ok(())
    }

    /// Makes the bytes that were appended durable. They count as synced once the file's name is
    /// durable, too: [`Segment::note_synced`].
    ///
    /// # Errors
    /// What the system says.
    pub(crate) fn sync_bytes(&mut self) -> io::Result<()> {
        if self.unsynced.is_some() {
            self.open()?.sync_data()?;
        }
        Ok(())
    }

    /// A power cut takes nothing of what was appended any more.
    pub(crate) fn note_synced(&mut self) {
        self.unsynced = None;
    }

    /// Its sync failed, and the kernel may call lost pages clean now: tells the next run not to
    /// trust what it reads.
    pub(crate) fn mark_in_doubt(&self) {
        // Best effort, on a disk that has just failed. It need not be durable: after a power cut
        // what is read is what is on the disk.
        let options = &mut OpenOptions::new();
        let _ = open_private(&layout::doubt_path(&self.path), options.write(true).create(true));
    }

    /// Gives the file handle back; the next use opens it again.
    pub(crate) fn close(&mut self) {
        self.file = None;
    }

    /// Ends the segment's use after an error: cuts off what may be half a batch and removes the
    /// file if nothing is in it. Whether that worked; if not, the file's name must not be used
    /// again.
    pub(crate) fn abandon(self) -> bool {
        let Some(file) = &self.file else { return false };
        if self.bytes == 0 {
            return self.is_in_place() && std::fs::remove_file(&self.path).is_ok();
        }
        file.get().and_then(|file| file.set_len(self.bytes)).is_ok()
    }

    /// Offset of its first record.
    pub(crate) fn base_offset(&self) -> u64 {
        self.base_offset
    }

    /// Bytes of its batches.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether it holds a file handle.
    pub(crate) fn is_open(&self) -> bool {
        self.file.is_some()
    }

    /// Offsets that a power cut would take.
    pub(crate) fn unsynced(&self) -> Option<Range<u64>> {
        self.unsynced.clone()
    }

    /// Whether the file that is open has its name still: somebody may have deleted or renamed it.
    pub(crate) fn is_in_place(&self) -> bool {
        let identity = |file: Metadata| (file.dev(), file.ino());
        let ours =
            self.file.as_ref().and_then(|file| file.get().ok()?.metadata().ok()).map(identity);
        ours.is_some() && ours == std::fs::symlink_metadata(&self.path).ok().map(identity)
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

/// Opens a file beside the segments. One that was open to others is closed to them.
///
/// # Errors
/// What the system says.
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
