//! Reads one spool segment from a copy in memory.
//!
//! The file is copied because its owner may still be writing to it. The copy takes at most
//! [`SEGMENT_BYTES_MAX`] bytes. Frames are located and validated by the `spool` module's scanner.

use std::fs::{File, OpenOptions};
use std::io;
use std::io::Read;
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::primitives::ids::InstanceId;
use crate::storage::spool::format::{
    Address, COMMITTED, DATA_START, FRAME_SEND_STATES, FRAME_STATE, FRAME_TOPIC, FrameHeader,
    SEGMENT_HEADER_BYTES, SEND_STATE_BYTES, STATE_STORED, SegmentHeader, SegmentHeaderFault,
};
use crate::storage::spool::outcomes::Outcomes;
use crate::storage::spool::scan::{Item, Sections, Trust};
use crate::storage::spool::{BATCH_HEADER_BYTES, SEGMENT_BYTES_MAX, SendState, format, scan};
use crate::sys::fs::file;

/// The maximum number of attempts to copy a segment file. An attempt fails if the process that owns
/// the spool trims the file meanwhile, or reuses it for a new segment.
const READS_MAX: u32 = 3;

/// Why a segment file cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    #[error("is not a regular file")]
    NotAFile,
    #[error("invalid segment size of {0} bytes")]
    Length(u64),
    #[error("unsupported format version {0}; upgrade logdrive")]
    Version(u32),
    /// The header is damaged, and the segment number cannot be derived from the file name.
    #[error("invalid segment header")]
    Header,
    /// The segment's header names this instance, which is not the one that owns the spool.
    #[error("belongs to instance {0}")]
    OtherInstance(InstanceId),
}

/// A copy of a segment file.
pub(crate) struct Contents<'a> {
    address: Address,
    bytes: &'a [u8],
}

/// A batch in the spool with at least one record that is neither delivered nor counted as lost.
pub(crate) struct Stored<'a> {
    pub header: FrameHeader,
    pub topic: &'a str,
    /// The Kafka batch header, as the batcher wrote it to the spool.
    pub batch_header: &'a [u8],
    /// The batch's records, which may be compressed.
    pub body: &'a [u8],
    /// The producer ID and sequence most recently saved in the frame.
    pub send_state: Option<SendState>,
    /// The state of each record. At least one is unresolved.
    pub outcomes: Outcomes,
}

/// Copies the spool segment at `path` into `scratch`. Returns `None` if the process that owns the
/// spool has removed or renamed the file, or reused it for a new segment during every attempt.
pub(crate) fn read<'a>(
    path: &Path,
    instance: InstanceId,
    scratch: &'a mut Vec<u8>,
) -> Result<Option<Contents<'a>>, Problem> {
    let file = match file::open_private(path, OpenOptions::new().read(true)) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.into()),
    };

    for _ in 0..READS_MAX {
        if !copy(&file, length(&file)?, scratch)? {
            continue;
        }
        let address = address(path, instance, scratch)?;
        return Ok(Some(Contents { address, bytes: scratch }));
    }
    Ok(None)
}

/// Returns the current length of a segment file, which recovery may trim at any time.
fn length(file: &File) -> Result<u64, Problem> {
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Err(Problem::NotAFile);
    }

    let file_bytes = metadata.len();
    if !(DATA_START as u64..=SEGMENT_BYTES_MAX).contains(&file_bytes) {
        return Err(Problem::Length(file_bytes));
    }
    Ok(file_bytes)
}

/// Copies the file into `scratch`. Returns false if the copy is unusable, because the file was
/// truncated or its header changed meanwhile, as happens when it is reused for a new segment.
fn copy(file: &File, file_bytes: u64, scratch: &mut Vec<u8>) -> io::Result<bool> {
    let mut head = [0; SEGMENT_HEADER_BYTES];
    file.read_exact_at(&mut head, 0)?;

    scratch.clear();
    let mut rest = file;
    io::Seek::rewind(&mut rest)?;
    rest.take(file_bytes).read_to_end(scratch)?;

    let mut head_now = [0; SEGMENT_HEADER_BYTES];
    file.read_exact_at(&mut head_now, 0)?;
    Ok(head == head_now && scratch.len() as u64 == file_bytes)
}

/// Returns the instance and segment number of the segment in `bytes`. If its header is damaged, the
/// number is taken from the file name. Frame checksums cover the segment number, so that number is
/// accepted only if at least one checksum in the file matches.
fn address(path: &Path, instance: InstanceId, bytes: &[u8]) -> Result<Address, Problem> {
    match SegmentHeader::decode(&format::array_at(bytes, 0)) {
        Ok(header) if header.address.instance == instance => Ok(header.address),
        Ok(header) => Err(Problem::OtherInstance(header.address.instance)),
        Err(SegmentHeaderFault::Version(version)) => Err(Problem::Version(version)),
        Err(SegmentHeaderFault::Damaged) => {
            let stem = path.file_stem().and_then(|stem| stem.to_str());
            let segment = stem.and_then(|stem| stem.parse().ok()).ok_or(Problem::Header)?;
            let address = Address { instance, segment };
            let range = DATA_START..bytes.len();
            let found = scan::next_item(bytes, &address, range, Trust::Nothing);
            found.map(|_| address).ok_or(Problem::Header)
        }
    }
}

impl<'a> Contents<'a> {
    pub(crate) fn file_bytes(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// Returns the range of segment numbers whose records this file holds. The range has more than
    /// one number if compaction has merged several segments into this file.
    pub(crate) fn segments(&self) -> RangeInclusive<u64> {
        let header = SegmentHeader::decode(&format::array_at(self.bytes, 0)).ok();
        let last = header.and_then(|header| header.compacted).map(|it| it.last_segment);
        self.address.segment..=last.unwrap_or(self.address.segment)
    }

    /// Calls `visit` with each pending batch, and returns the number of unreadable bytes.
    pub(crate) fn visit(&self, mut visit: impl FnMut(Stored<'a>)) -> u64 {
        let Self { address, bytes } = self;
        let committed = format::committed_bytes(format::u64_at(bytes, COMMITTED));
        let sections = Sections::of(*bytes, address, committed);

        let mut damaged = 0;
        for section in sections.ranges {
            let mut offset = section.start;
            while let Some(found) =
                scan::next_item(*bytes, address, offset..section.end, Trust::Nothing)
            {
                damaged += found.offset - offset;
                if let Item::Frame(header) = found.item
                    && let Some(stored) = self.stored(found.offset, header)
                {
                    visit(stored);
                }
                offset = found.end().min(section.end);
            }

            // If the committed length in the header is invalid, the section spans the whole file,
            // and its unused tail is not damage.
            if sections.committed_fits {
                damaged += section.end - offset;
            }
        }
        damaged as u64
    }

    fn stored(&self, offset: usize, header: FrameHeader) -> Option<Stored<'a>> {
        let frame = &self.bytes[offset..offset + header.frame_bytes as usize];
        if format::state_number(format::u64_at(frame, FRAME_STATE)) != STATE_STORED {
            return None;
        }

        let words = FRAME_SEND_STATES.map(|start| {
            let slot = &frame[start..start + SEND_STATE_BYTES];
            std::array::from_fn(|index| format::u64_at(slot, 8 * index))
        });
        let send_state =
            scan::newest_send_state(&self.address, offset, &words).map(|it| it.send_state);

        let records = header.first_record..header.first_record + u64::from(header.record_count);
        let outcomes = match header.table_bytes() {
            0 => Outcomes::from_part(records, send_state.unwrap_or_default().part),
            bytes => Outcomes::from_table(records, &frame[frame.len() - bytes..]),
        };
        if outcomes.unresolved_count() == 0 {
            return None;
        }

        let batch_header = header.batch_header_start();
        Some(Stored {
            header,
            topic: std::str::from_utf8(&frame[FRAME_TOPIC..batch_header]).ok()?,
            batch_header: &frame[batch_header..batch_header + BATCH_HEADER_BYTES],
            body: frame.get(header.body_start()..header.body_end())?,
            send_state,
            outcomes,
        })
    }
}
