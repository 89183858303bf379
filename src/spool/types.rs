//! The options, values and errors of the spool's interface.

use std::ops::Range;
use std::path::PathBuf;
use std::{fmt, io};

use crate::spool::format::{DATA_START, STATE_DELIVERED, STATE_DROPPED, STATE_UNCONFIRMED};
use crate::spool::recovery::SEGMENT_BYTES_MAX;

pub(crate) use crate::primitives::ids::BATCH_HEADER_BYTES;
use crate::primitives::ids::{InstanceId, SourcePosition};
pub(crate) use crate::primitives::loss::{DROP_REASONS_MAX, DropReason};
use crate::spool::origin::Origin;
use crate::spool::store::StoreKind;
pub use crate::sys::file::Sync;

/// The size limit of a group.
///
/// A group that exceeds [`Options::segment_bytes`] gets a segment of its own size. The limit covers
/// a slice of 2 MiB plus one record, even if JSON escaping expands each byte to six.
pub(crate) const GROUP_BYTES_MAX: u64 = 32 << 20;

/// The size limits and durability of a spool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Full size of a segment file: a multiple of 4096 from 64 KiB to 1 GiB. Default 4 MiB.
    pub segment_bytes: u64,
    /// Bound on the sum of all segment files of this spool, at least two segments.
    pub bytes_max: u64,
    /// When data is synced. A process crash loses nothing with any setting; a power loss can.
    pub sync: Sync,
    /// How files are written. `None` chooses by file system.
    pub store: Option<StoreKind>,
    /// The limit on in-memory segments while the disk is failing. With 0, commits fail instead.
    pub memory_bytes_max: u64,
    /// The space to leave free on the file system.
    pub headroom: Headroom,
    /// For an orphaned spool, which keeps no room for later groups: recovery truncates the newest
    /// segment to its contents, and a new segment just fits its group.
    pub is_trimmed: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 4 << 20,
            bytes_max: 64 << 20,
            sync: Sync::None,
            store: None,
            memory_bytes_max: 16 << 20,
            headroom: Headroom::default(),
            is_trimmed: false,
        }
    }
}

impl Options {
    pub(super) fn check(&self) -> Result<(), SpoolError> {
        let refuse = |name, value, allowed| Err(SpoolError::Options { name, value, allowed });
        let segment_bytes = self.segment_bytes;
        if !(64 << 10..=SEGMENT_BYTES_MAX).contains(&segment_bytes)
            || !segment_bytes.is_multiple_of(DATA_START as u64)
        {
            let allowed = "a multiple of 4096 from 65536 to 1073741824";
            return refuse("segment_bytes", segment_bytes, allowed);
        }
        // One segment is written while the previous one is read.
        if self.bytes_max / segment_bytes < 2 {
            return refuse("bytes_max", self.bytes_max, "at least two segments");
        }
        Ok(())
    }
}

/// The space that a spool leaves free for other users of its file system. The default is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Headroom {
    /// The spool counts as full if a new segment would leave less than this. The two segments that
    /// every spool needs are exempt.
    pub free_bytes_min: u64,
    /// Removes that exemption, so that the spool falls back to memory.
    pub is_strict: bool,
}

/// One sealed batch, borrowed for the time of a commit.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    /// The topic, at most 65,535 bytes.
    pub topic: &'a str,
    /// -1 for any partition, a key hash below that, or `MIXED_KEYS`.
    pub partition: i32,
    /// The highest severity of its records.
    pub severity_max: u8,
    /// Number of the batch within its instance, see
    /// [`BatchIdentity`](crate::primitives::ids::BatchIdentity).
    pub batch_number: u64,
    /// Number of its first record within the instance.
    pub first_record: u64,
    /// How many records it holds, at least one.
    pub record_count: u32,
    /// The latest timestamp in milliseconds since 1970.
    pub max_timestamp: i64,
    /// The batch header as sealed: producer fields -1, CRC 0.
    pub header: &'a [u8; BATCH_HEADER_BYTES],
    /// The compressed records.
    pub body: &'a [u8],
    /// CRC-32C of `body`, taken when it was sealed.
    pub body_crc: u32,
}

/// The batches that were encoded from one slice, which are committed atomically.
#[derive(Clone, Copy, Debug)]
pub struct Group<'a> {
    /// The number of the first record, which must directly follow the previous group's records.
    pub first_record: u64,
    /// The positions of the sources after this group's records.
    pub positions: &'a [SourcePosition],
    /// At least one batch. Their record ranges must be consecutive.
    pub batches: &'a [Batch<'a>],
}

/// The location of a committed group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The segment's number.
    pub segment: u64,
    /// The offset after the group in the segment file.
    pub end_offset: u64,
    /// The group's number within the instance, from 0.
    pub group: u64,
}

/// The sequence number under which a whole frame is sent to logdrive receivers (I4), or the
/// progress of a frame without an outcome table. Releases without a send log also kept their Kafka
/// batches here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SendState {
    /// Kafka's producer id.
    pub producer_id: i64,
    /// Its epoch.
    pub epoch: i16,
    /// Sequence number of the batch's first record.
    pub base_sequence: i32,
    /// The partition the batch goes to.
    pub partition: i32,
    /// A field of the file format for the CRC of the batch as sent. The sender leaves it 0.
    pub batch_crc: u32,
    /// The cluster and topic in which the producer ID is valid.
    pub origin: Origin,
    /// Which of the frame's records it covers.
    pub part: SplitProgress,
}

/// The records of a frame that a send state covers, and the outcomes of those before them.
///
/// A frame that a server does not accept whole is sent in consecutive parts. The frame and this
/// struct determine a part's bytes, so recovery can resend the same part. The default value stands
/// for the whole, unchanged frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SplitProgress {
    /// The number of records before this part, which are all delivered or rejected.
    pub first: u32,
    /// The number of records in the part; 0 means the whole frame.
    pub count: u32,
    /// How many of the records before this part were rejected.
    pub rejected: u32,
    /// The codec and timestamp changes (see `sender::batch::Encoding`); 0 means none.
    /// `spool::outcomes` also stores a flag here, which turns `time_ms` into a bitmap of unresolved
    /// records.
    pub rewrite: u16,
    /// The time for rewritten timestamps, in milliseconds since 1970.
    pub time_ms: i64,
}

/// The final outcome of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// The destination acknowledged it.
    Delivered,
    /// It was sent, and whether it arrived cannot be known.
    Unconfirmed,
    /// It was discarded for this reason.
    Dropped(DropReason),
}

impl Resolution {
    /// The number of the frame state.
    pub(super) fn state(self) -> u8 {
        match self {
            Self::Delivered => STATE_DELIVERED,
            Self::Unconfirmed => STATE_UNCONFIRMED,
            Self::Dropped(reason) => STATE_DROPPED + reason as u8,
        }
    }
}

/// The record counts of a spool over the whole life of its instance.
///
/// `records = delivered + unconfirmed + dropped + damaged + stored_records`. Resolved records in
/// recovered segments count as stored until those segments are indexed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Records of all published groups.
    pub records: u64,
    /// Batches of all published groups.
    pub batches: u64,
    /// Acknowledged records.
    pub delivered: u64,
    /// Records that were sent with an unknown outcome.
    pub unconfirmed: u64,
    /// Dropped records, by [`DropReason`] number.
    pub dropped: [u64; DROP_REASONS_MAX],
    /// Records that were lost to corruption.
    pub damaged: u64,
    /// Unresolved records.
    pub stored_records: u64,
    /// Unresolved batches.
    pub stored_batches: u64,
    /// The size of the unresolved frames and of everything not yet indexed.
    pub stored_bytes: u64,
}

/// Corrupt or missing data that the reader has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The segment in which it was noticed.
    pub segment: u64,
    /// The unreadable bytes, copied to the quarantine; empty when a whole segment is missing.
    pub bytes: Range<u64>,
    /// The missing records, inferred from the adjacent valid frames; empty if none are known.
    pub records: Range<u64>,
}

/// Why a file was moved to the quarantine instead of being read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetAsideReason {
    /// It has this unknown format version.
    OtherVersion(u32),
    /// It belongs to another instance.
    OtherInstance(InstanceId),
    /// Another file holds the segment with this number.
    Duplicate(u64),
    /// Its length in bytes is invalid for a segment.
    Length(u64),
    /// Its name or segment number is invalid.
    Name,
    /// It cannot be read, or has no valid group.
    Unreadable,
}

impl fmt::Display for SetAsideReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherVersion(version) => write!(f, "its format version {version} is unknown"),
            Self::OtherInstance(instance) => write!(f, "it belongs to instance {instance}"),
            Self::Duplicate(number) => write!(f, "it is a duplicate of segment {number}"),
            Self::Length(bytes) => write!(f, "invalid segment size of {bytes} bytes"),
            Self::Name => f.write_str("invalid segment file name"),
            Self::Unreadable => f.write_str("it holds nothing readable"),
        }
    }
}

/// A file that recovery moved to the quarantine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAside {
    /// Its path in the quarantine.
    pub path: PathBuf,
    /// Why it was moved.
    pub reason: SetAsideReason,
}

/// What recovery found. Damage inside segments is reported during indexing, by
/// [`Reader::take_damage`](super::Reader::take_damage).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Segments that may still hold unresolved frames.
    pub segments: usize,
    /// The number of segments that were scanned to find the end of the log.
    pub segments_scanned: usize,
    /// Files moved to the quarantine.
    pub set_aside: Vec<SetAside>,
    /// The ledger was unreadable, so the records of released segments count as unconfirmed.
    pub ledger_lost: bool,
    /// The end of the log is corrupt, so record numbers from `next_record` on may have been used.
    /// Further records must be committed under a new instance.
    pub tail_unknown: bool,
}

/// Why a spool could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum SpoolError {
    /// An option is out of its range.
    #[error("spool option {name} is {value}: it must be {allowed}")]
    Options {
        /// Its name.
        name: &'static str,
        /// Its value.
        value: u64,
        /// A description of the valid values.
        allowed: &'static str,
    },
    /// A file operation failed.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// Nothing in the directory identifies an instance.
    #[error("{} is not a spool: it has no ledger, segment or instance ID", path.display())]
    NotASpool {
        /// The directory.
        path: PathBuf,
    },
}

impl SpoolError {
    /// Returns a function for `map_err` that builds a [`SpoolError::Io`].
    pub(super) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source }
    }
}

/// Why a group was not committed. No part of it is in the spool.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The quota leaves no room for another segment until the reader releases one.
    #[error("the spool is full: {used_bytes} of {bytes_max} bytes of segments are in use")]
    Full {
        /// Bytes of all segment files.
        used_bytes: u64,
        /// The quota.
        bytes_max: u64,
    },
    /// The group exceeds [`GROUP_BYTES_MAX`].
    #[error("the group needs {bytes} bytes, and may have {bytes_max}: seal less at once")]
    TooLarge {
        /// The size of the group.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The group has no batch, an empty batch, or record numbers that are not consecutive.
    #[error("record {found} was expected to be {expected}: record numbers must have no holes")]
    Misnumbered {
        /// The number that comes next.
        expected: u64,
        /// The number found.
        found: u64,
    },
    /// A segment could not be allocated, written or synced.
    #[error("cannot {action}: {source}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The underlying error.
        source: io::Error,
    },
}
