//! The byte format of the checkpoint file. Integers are little-endian.
//!
//! The changing fields of an entry fill one aligned unit, so they never cross a sector boundary,
//! and a power failure leaves either the old entry or the new one.
//!
//! `@sources/files` holds the file offsets. `@sources/<instance>` holds the newest positions from a
//! recovered slot until the next sidecar starts.
//!
//! `@sources/drops` holds the `logdrive.loss` values of dropped input that is not yet reported.
//! They use their own instance IDs, and cause 5 for `overflow`. For those with lost files,
//! `@sources/drops.bytes` has the instance ID (16 bytes) and the unread bytes (8).
//! `journal::checkpoint` has the format of `@sources/journal/last`.
//!
//! The 512-byte header of `@sources/files` has the magic `LDFILES2`, the writing instance (16
//! bytes), the next entry number (4) and a CRC-32C of these (4). Then come the fields of
//! [`ReadTime`] (8, 8 and 16) and their CRC-32C (4), which are zero before 0.2.3. Entries follow,
//! padded to multiples of 128 bytes. Zeroed space is free.
//! Log content is checksummed after decompression; times are nanoseconds since the epoch.
//!
//! ```text
//!   0     4  CRC-32C from offset 4 to the end of the path
//!   4     4  Entry number
//!   8    16  Inode, and birth time or device
//!  24 8 + 4  Committed offset; checksum of the 1,024 bytes before it (64 if migrated)
//!  36     4  Checksum of the head, the first bytes of the file
//!  40     8  When the head last grew or the file ended; for a glob, its last scan
//!  48     2  Path length
//!  50     1  1 active, 2 glob, 3 rotated and read, 4 complete, 5 lost, 6 ignored
//!  51     1  1 if its pod has opted out
//!  52     4  Read order among the entries of this path
//!  56 8 + 8  File size and modification time when last verified
//!  72 8 + 4  Known content length; in states 4 and 6, checksum of the last 1,024 bytes
//!  84 9 × 4  Checksums of the first 32, 64, … 8,192 bytes
//! 120     2  Head length, at most 16,384
//! 122     2  Lines in the head; zero before 0.2.6
//! 128    ..  Path or glob
//! ```
//!
//! Version 1 (`LDFILES1`) has 512-byte entries with the fields up to offset 50, times in seconds, a
//! 64-byte head and the path at offset 64.

use std::ffi::OsStr;
use std::fs::Metadata;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use logdrive::InstanceId;
use logdrive::internals::cli::batch::crc32c;
use logdrive::internals::cli::sys::FileId;

use crate::sidecar::files::SECOND;
use crate::sidecar::files::fingerprint::{Head, Mark, V1_BYTES};

pub(crate) const HEADER_BYTES: usize = 512;
const READ_TIME_START: usize = 32;
const UNIT_BYTES: usize = 128;
const V1_ENTRY_BYTES: usize = 512;
const V1_PATH_START: usize = 64;
const MAGIC: &[u8; 8] = b"LDFILES2";
const V1_MAGIC: &[u8; 8] = b"LDFILES1";

/// A file's size and modification time. An unchanged stamp means unchanged content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) size: u64,
    /// Nanoseconds since the epoch.
    pub(crate) modified: u64,
}

impl Stamp {
    pub(crate) fn of(metadata: &Metadata) -> Self {
        let seconds = u64::try_from(metadata.mtime()).unwrap_or(0);
        let modified = seconds.saturating_mul(SECOND).saturating_add(metadata.mtime_nsec() as u64);
        Self { size: metadata.len(), modified }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The file's content is being read. If the file disappears, a loss is reported.
    Active = 1,
    /// The checkpoint is for a configured glob instead of a file. It stores the glob in `path` and
    /// the time of its last scan in `since`.
    Glob = 2,
    /// The file has been read to its end, and is deleted, or rotated and quiet. It is still
    /// checked for new lines, but no loss is reported if it disappears.
    Drained = 3,
    /// The content has been read to its end and cannot grow. The checkpoint is kept so that a
    /// compressed copy is recognized and not shipped again.
    Complete = 4,
    /// Reported as lost. Reading resumes if its content turns up.
    Lost = 5,
    /// The file is named like a rotated log but must not be shipped, for example because it is
    /// older than the first scan. The checkpoint is kept so that a compressed copy is skipped too.
    Ignored = 6,
}

/// The saved identity and read position of one generation, which is the content of a log file
/// between two rotations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// The unique ID of this checkpoint. The read positions stored in the spool refer to it.
    pub(crate) number: u32,
    pub(crate) state: State,
    /// The original path of the log, which matched a glob. It stays the same when rotation renames
    /// the file.
    pub(crate) path: Arc<Path>,
    /// The identity of the file that last held the content. `stamp` has that file's size and
    /// modification time from when its content was last checked.
    pub(crate) id: FileId,
    pub(crate) stamp: Stamp,
    pub(crate) head: Head,
    /// The committed read position: all records before it are in the spool.
    pub(crate) committed: Mark,
    /// The end of the content, as far as it is known. The offset is always valid, but the checksum
    /// only in the states `Complete` and `Ignored`.
    pub(crate) end: Mark,
    /// The read order among the checkpoints with the same `path`. The lowest, which has the oldest
    /// content, is read first.
    pub(crate) rank: u32,
    /// When the checkpoint was created, `head` was last extended, or the state became `Complete` or
    /// `Lost`, in Unix nanoseconds. For a glob, it is the time of the last scan.
    pub(crate) since: u64,
    /// Whether its pod had opted out when the API server last reported it.
    pub(crate) is_excluded: bool,
}

/// What the next run needs to know of the time that this one has covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReadTime {
    /// The lines written before this time are in the spool.
    pub(crate) read_until: u64,
    /// When all directories were last listed.
    pub(crate) listed_at: u64,
    /// The pause that was stated from `read_until` on, and can still be withdrawn.
    pub(crate) pause: Option<InstanceId>,
}

impl ReadTime {
    pub(crate) fn encode_into(&self, header: &mut [u8]) {
        let mut bytes = Vec::from(self.read_until.to_le_bytes());
        bytes.extend(self.listed_at.to_le_bytes());
        bytes.extend(self.pause.map_or([0; 16], |id| id.0));
        bytes.extend(crc32c(&bytes).to_le_bytes());
        header[READ_TIME_START..][..bytes.len()].copy_from_slice(&bytes);
    }

    fn decode(header: &[u8]) -> Option<Self> {
        let bytes = header.get(READ_TIME_START..)?;
        if u32_at(bytes, 32)? != crc32c(&bytes[..32]) {
            return None;
        }
        let pause = field(bytes, 16).filter(|id| *id != [0; 16]).map(InstanceId);
        Some(Self { read_until: u64_at(bytes, 0)?, listed_at: u64_at(bytes, 8)?, pause })
    }
}

/// The content of a checkpoint file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Decoded {
    /// The instance that wrote the file, and the next unused checkpoint number. `None` if the
    /// header is damaged.
    pub(crate) header: Option<(InstanceId, u32)>,
    pub(crate) read_time: Option<ReadTime>,
    pub(crate) checkpoints: Vec<Checkpoint>,
    pub(crate) is_damaged: bool,
}

impl Checkpoint {
    pub(crate) fn new(state: State, path: Arc<Path>, since: u64) -> Self {
        Self {
            number: 0,
            state,
            path,
            id: FileId::default(),
            stamp: Stamp::default(),
            head: Head::default(),
            committed: Mark::default(),
            end: Mark::default(),
            rank: 0,
            since,
            is_excluded: false,
        }
    }

    /// Returns whether NULs followed the content, as they do in a preallocated file.
    pub(crate) fn ends_with_nuls(&self) -> bool {
        self.end.offset < self.stamp.size
    }

    /// Encodes this checkpoint as an entry of the checkpoint file, padded to a multiple of
    /// `UNIT_BYTES`.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let path = self.path.as_os_str().as_bytes();
        let mut bytes = Vec::with_capacity(2 * UNIT_BYTES + path.len());
        bytes.extend([0; 4]);
        bytes.extend(self.number.to_le_bytes());
        bytes.extend(self.id.0);
        bytes.extend(self.committed.offset.to_le_bytes());
        bytes.extend(self.committed.checksum.to_le_bytes());
        bytes.extend(self.head.checksum.to_le_bytes());
        bytes.extend(self.since.to_le_bytes());
        bytes.extend((path.len() as u16).to_le_bytes());
        bytes.extend([self.state as u8, u8::from(self.is_excluded)]);
        bytes.extend(self.rank.to_le_bytes());
        bytes.extend(self.stamp.size.to_le_bytes());
        bytes.extend(self.stamp.modified.to_le_bytes());
        bytes.extend(self.end.offset.to_le_bytes());
        bytes.extend(self.end.checksum.to_le_bytes());
        bytes.extend(self.head.steps.iter().flat_map(|step| step.to_le_bytes()));
        bytes.extend(self.head.length.to_le_bytes());
        bytes.extend(self.head.lines.to_le_bytes());
        bytes.resize(UNIT_BYTES, 0);
        bytes.extend(path);

        let checksum = crc32c(&bytes[4..]);
        bytes[..4].copy_from_slice(&checksum.to_le_bytes());
        bytes.resize(bytes.len().next_multiple_of(UNIT_BYTES), 0);
        bytes
    }
}

pub(crate) fn encode_header(instance: InstanceId, next_number: u32) -> Vec<u8> {
    let mut bytes = [&MAGIC[..], &instance.0, &next_number.to_le_bytes()].concat();
    bytes.extend(crc32c(&bytes).to_le_bytes());
    bytes.resize(HEADER_BYTES, 0);
    bytes
}

/// Decodes a checkpoint file of version 1 or 2, skipping damaged entries.
///
/// # Errors
///
/// If a later version wrote it.
pub(crate) fn decode(bytes: &[u8]) -> io::Result<Decoded> {
    let header = decode_header(bytes);
    if header.is_some() && !bytes.starts_with(MAGIC) && !bytes.starts_with(V1_MAGIC) {
        return Err(io::Error::other("a newer version of logdrive wrote them; upgrade logdrive"));
    }

    let is_damaged = header.is_none() && !bytes.is_empty();
    let read_time = ReadTime::decode(bytes);
    let mut decoded = Decoded { header, read_time, checkpoints: Vec::new(), is_damaged };

    // The checksum distinguishes the versions, so entries survive a damaged header.
    let mut at = HEADER_BYTES;
    while let Some(rest @ [_, ..]) = bytes.get(at..) {
        if let Some((checkpoint, length)) = decode_v2(rest).or_else(|| decode_v1(rest)) {
            decoded.checkpoints.push(checkpoint);
            at += length;
        } else {
            decoded.is_damaged |= rest.iter().take(UNIT_BYTES).any(|byte| *byte != 0);
            at += UNIT_BYTES;
        }
    }
    Ok(decoded)
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    field(bytes, at).map(u32::from_le_bytes)
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    field(bytes, at).map(u64::from_le_bytes)
}

fn mark_at(bytes: &[u8], at: usize) -> Option<Mark> {
    Some(Mark { offset: u64_at(bytes, at)?, checksum: u32_at(bytes, at + 8)? })
}

fn decode_header(bytes: &[u8]) -> Option<(InstanceId, u32)> {
    let header = (InstanceId(field(bytes, 8)?), u32_at(bytes, 24)?);
    (u32_at(bytes, 28)? == crc32c(&bytes[..28])).then_some(header)
}

/// Decodes the fields of an entry that format versions 1 and 2 store at the same offsets, and the
/// path at `path_start`. Returns `None` if the entry is invalid or its checksum is wrong.
fn decode_common(bytes: &[u8], path_start: usize) -> Option<Checkpoint> {
    let states =
        [State::Active, State::Glob, State::Drained, State::Complete, State::Lost, State::Ignored];
    let state = states.into_iter().find(|state| bytes.get(50) == Some(&(*state as u8)))?;

    let entry = bytes.get(..path_start + usize::from(u16::from_le_bytes(field(bytes, 48)?)))?;
    if u32_at(entry, 0)? != crc32c(&entry[4..]) {
        return None;
    }

    let path = Path::new(OsStr::from_bytes(&entry[path_start..]));
    Some(Checkpoint {
        number: u32_at(entry, 4)?,
        id: FileId(field(entry, 8)?),
        committed: mark_at(entry, 24)?,
        head: Head { checksum: u32_at(entry, 36)?, ..Head::default() },
        ..Checkpoint::new(state, path.into(), u64_at(entry, 40)?)
    })
}

fn decode_v2(bytes: &[u8]) -> Option<(Checkpoint, usize)> {
    let mut checkpoint = decode_common(bytes, UNIT_BYTES)?;
    checkpoint.is_excluded = bytes.get(51) == Some(&1);
    checkpoint.rank = u32_at(bytes, 52)?;
    checkpoint.stamp = Stamp { size: u64_at(bytes, 56)?, modified: u64_at(bytes, 64)? };
    checkpoint.end = mark_at(bytes, 72)?;
    for (index, step) in checkpoint.head.steps.iter_mut().enumerate() {
        *step = u32_at(bytes, 84 + 4 * index)?;
    }
    checkpoint.head.length = u16::from_le_bytes(field(bytes, 120)?);
    checkpoint.head.lines = u16::from_le_bytes(field(bytes, 122)?);

    let length = UNIT_BYTES + checkpoint.path.as_os_str().len().next_multiple_of(UNIT_BYTES);
    Some((checkpoint, length))
}

fn decode_v1(bytes: &[u8]) -> Option<(Checkpoint, usize)> {
    let mut checkpoint = decode_common(bytes, V1_PATH_START)?;
    checkpoint.since = checkpoint.since.saturating_mul(SECOND);
    checkpoint.rank = checkpoint.number;
    checkpoint.end = checkpoint.committed;
    // Zero meant that the first bytes were unknown.
    if checkpoint.head.checksum != 0 {
        checkpoint.head.length = checkpoint.committed.offset.min(V1_BYTES as u64) as u16;
    }
    Some((checkpoint, V1_ENTRY_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(number: u32, path: &str) -> Checkpoint {
        Checkpoint {
            number,
            id: FileId([3; 16]),
            stamp: Stamp { size: 4, modified: 5 },
            head: Head::of(&[6; 9000]),
            committed: Mark { offset: 7, checksum: 8 },
            end: Mark { offset: 9, checksum: 10 },
            rank: 11,
            ..Checkpoint::new(State::Drained, Path::new(path).into(), 12)
        }
    }

    #[test]
    fn a_damaged_byte_costs_at_most_one_entry_and_is_reported() {
        let entries = [sample(1, "/a"), sample(2, &"/long".repeat(120)), sample(3, "/c")];
        let mut bytes = encode_header(InstanceId([1; 16]), 4);
        bytes.extend(entries.iter().flat_map(Checkpoint::encode));
        let intact = decode(&bytes).unwrap();
        assert_eq!((&intact.checkpoints[..], intact.is_damaged), (&entries[..], false));
        for at in 0..bytes.len() {
            bytes[at] ^= 0x10;
            let decoded = decode(&bytes).unwrap();
            assert!(decoded.checkpoints.iter().all(|entry| entries.contains(entry)), "{at}");
            assert!(
                decoded == intact || decoded.is_damaged && decoded.checkpoints.len() >= 2,
                "{at}"
            );
            bytes[at] ^= 0x10;
        }
    }

    #[test]
    fn a_later_version_is_refused() {
        let mut bytes = [&b"LDFILES3"[..], &[0; 20]].concat();
        bytes.extend(crc32c(&bytes).to_le_bytes());
        assert!(decode(&bytes).unwrap_err().to_string().contains("newer version"));
    }
}
