//! The `clean-stop` file, with which a start need not scan or sync a partition's last segment.
//!
//! For each such segment that is synced, a receiver that stops saves what a scan would find. A
//! [`Summary`] applies only while its file has the same [`Stamp`]. It therefore needs no
//! invalidation, whether this version, an earlier one or a user changes the segment. The file is
//! not synced: a summary that is missing or fails its checksum only costs the scan.
//!
//! The file has [`MAGIC`], and then an entry for each partition whose newest segment is
//! uncompressed and synced:
//!
//! ```text
//!  0  8  u32 length and u32 checksum of the rest of the entry
//!  8 16  length and inode number of the segment's file
//! 24 16  its change time (ctime): seconds and nanoseconds
//! 40 16  its base offset, and the offset after its last record
//! 56  1  length of the name of the partition's directory
//! 57 ..  that name, then 30 bytes for each of the segment's batches in the deduplication window:
//!        u64 offset, i64 producer ID, i16 epoch, i32 first and last sequence, u32 CRC
//! ```
//!
//! An entry does not apply to a segment that is no longer the newest, or that has a `.doubt` file.
//! The file stays until the next stop, and is read up to the first invalid entry or
//! [`FILE_BYTES_MAX`]. Earlier releases ignore it.

use std::collections::HashMap;
use std::fs::{self, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::primitives::checksum;
use crate::receiver::dedupe::ProducerBatch;
use crate::storage::segments;
use crate::storage::segments::layout::CLEAN_STOP_FILE;
use crate::storage::segments::{End, Segment};
use crate::sys::fs::file;

const MAGIC: [u8; 8] = *b"LDSTOP01";
/// The most that is read of the file. A full deduplication window takes 60 MiB of it.
const FILE_BYTES_MAX: u64 = 128 << 20;

/// Identifies a file and its contents. Every write and truncation sets the change time, and unlike
/// the modification time, no program can set it back or copy it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    bytes: u64,
    inode: u64,
    changed_seconds: i64,
    changed_nanos: i64,
}

impl Stamp {
    fn of(path: &Path) -> Option<Self> {
        let metadata = fs::symlink_metadata(path).ok()?;
        Some(Self {
            bytes: metadata.len(),
            inode: metadata.ino(),
            changed_seconds: metadata.ctime(),
            changed_nanos: metadata.ctime_nsec(),
        })
    }
}

/// What a scan finds in a segment that is synced and ends with a whole batch.
pub(crate) struct Summary {
    stamp: Stamp,
    base_offset: u64,
    next_offset: u64,
    /// The segment's batches in the deduplication window, encoded as in the file.
    batches: Vec<u8>,
}

impl Summary {
    /// Returns a summary without batches. Returns `None` if `segment` is not synced, or its file
    /// does not have the length that was written.
    pub(crate) fn of(segment: &Segment, next_offset: u64) -> Option<Self> {
        let stamp = Stamp::of(segment.path())?;
        if segment.unsynced().is_some() || stamp.bytes != segment.bytes() {
            return None;
        }
        Some(Self { stamp, base_offset: segment.base_offset(), next_offset, batches: Vec::new() })
    }

    /// Adds the batch that is stored at `offset`, unless it is in an earlier segment. That one may
    /// be unsynced, or gone by the next start, so a retry of its batches must be stored again.
    pub(crate) fn add(&mut self, batch: &ProducerBatch, offset: u64) {
        if offset < self.base_offset {
            return;
        }

        self.batches.extend(offset.to_le_bytes());
        self.batches.extend(batch.producer_id.to_le_bytes());
        self.batches.extend(batch.epoch.to_le_bytes());
        self.batches.extend(batch.base_sequence.to_le_bytes());
        self.batches.extend(batch.last_sequence.to_le_bytes());
        self.batches.extend(batch.crc.to_le_bytes());
    }

    /// Returns whether this is the summary of the segment at `path` as it is now.
    pub(crate) fn describes(&self, path: &Path, base_offset: u64) -> bool {
        self.base_offset == base_offset && Stamp::of(path) == Some(self.stamp)
    }

    /// Calls `visit` with each batch and its offset, and returns the segment's end.
    pub(crate) fn replay(&self, mut visit: impl FnMut(ProducerBatch, u64)) -> End {
        let mut rest = self.batches.as_slice();
        while let Some(offset) = take(&mut rest).map(u64::from_le_bytes)
            && let Some(batch) = take_batch(&mut rest)
        {
            visit(batch, offset);
        }
        End { bytes: self.stamp.bytes, next_offset: self.next_offset }
    }
}

/// Summaries by the name of their partition's directory.
pub(crate) type Summaries = HashMap<String, Summary>;

/// Reads the file in `root` up to its first invalid entry.
pub(crate) fn read(root: &Path) -> Summaries {
    let mut summaries = Summaries::new();
    let opened = file::open_private(&root.join(CLEAN_STOP_FILE), OpenOptions::new().read(true));
    let Ok(file) = opened else { return summaries };

    let mut input = BufReader::new(file.take(FILE_BYTES_MAX));
    if take(&mut input) != Some(MAGIC) {
        return summaries;
    }

    while let Some((name, summary)) = take_entry(&mut input) {
        summaries.insert(name, summary);
    }
    summaries
}

/// Replaces the file in `root`. After a failure it is removed, since the disk may be full.
pub(crate) fn write(root: &Path, summaries: &Summaries) -> io::Result<()> {
    let path = root.join(CLEAN_STOP_FILE);
    let written = write_entries(&path, summaries);
    if written.is_err() {
        // What remains of it is harmless.
        let _removed = fs::remove_file(&path);
    }
    written
}

fn write_entries(path: &Path, summaries: &Summaries) -> io::Result<()> {
    let options = &mut OpenOptions::new();
    let file = segments::open_private(path, options.write(true).create(true).truncate(true))?;
    let mut out = BufWriter::new(file);
    out.write_all(&MAGIC)?;
    for (name, summary) in summaries {
        write_entry(&mut out, name, summary)?;
    }
    out.flush()
}

fn write_entry(out: &mut impl Write, name: &str, summary: &Summary) -> io::Result<()> {
    let mut head = Vec::new();
    head.extend(summary.stamp.bytes.to_le_bytes());
    head.extend(summary.stamp.inode.to_le_bytes());
    head.extend(summary.stamp.changed_seconds.to_le_bytes());
    head.extend(summary.stamp.changed_nanos.to_le_bytes());
    head.extend(summary.base_offset.to_le_bytes());
    head.extend(summary.next_offset.to_le_bytes());
    head.push(u8::try_from(name.len()).map_err(io::Error::other)?);
    head.extend(name.as_bytes());

    let length = u32::try_from(head.len() + summary.batches.len()).map_err(io::Error::other)?;
    let crc = checksum::extend(checksum::crc32c(&head), &summary.batches);

    out.write_all(&length.to_le_bytes())?;
    out.write_all(&crc.to_le_bytes())?;
    out.write_all(&head)?;
    out.write_all(&summary.batches)
}

fn take_entry(input: &mut impl Read) -> Option<(String, Summary)> {
    let length = u32::from_le_bytes(take(input)?);
    let crc = u32::from_le_bytes(take(input)?);
    let mut body = Vec::new();
    input.take(length.into()).read_to_end(&mut body).ok()?;
    if body.len() != length as usize || checksum::crc32c(&body) != crc {
        return None;
    }

    let mut rest = body.as_slice();
    let stamp = Stamp {
        bytes: u64::from_le_bytes(take(&mut rest)?),
        inode: u64::from_le_bytes(take(&mut rest)?),
        changed_seconds: i64::from_le_bytes(take(&mut rest)?),
        changed_nanos: i64::from_le_bytes(take(&mut rest)?),
    };
    let base_offset = u64::from_le_bytes(take(&mut rest)?);
    let next_offset = u64::from_le_bytes(take(&mut rest)?);
    let name_bytes = u8::from_le_bytes(take(&mut rest)?);
    let (name, batches) = rest.split_at_checked(name_bytes.into())?;

    let summary = Summary { stamp, base_offset, next_offset, batches: batches.to_vec() };
    Some((str::from_utf8(name).ok()?.to_owned(), summary))
}

fn take_batch(input: &mut impl Read) -> Option<ProducerBatch> {
    Some(ProducerBatch {
        producer_id: i64::from_le_bytes(take(input)?),
        epoch: i16::from_le_bytes(take(input)?),
        base_sequence: i32::from_le_bytes(take(input)?),
        last_sequence: i32::from_le_bytes(take(input)?),
        crc: u32::from_le_bytes(take(input)?),
    })
}

fn take<const BYTES: usize>(input: &mut impl Read) -> Option<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    input.read_exact(&mut bytes).ok()?;
    Some(bytes)
}
