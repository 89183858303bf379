//! A batch that is built from records of another one, and the changes that may be made to them.

use thiserror::Error;

use crate::batch::RecordHeader;
use crate::batch::builder::{SealError, Sealed};
use crate::batch::codec::DecompressError;
use crate::batch::format::HeaderError;
use crate::batch::reader::RecordError;
use crate::primitives::ids::BatchIdentity;

/// The name of the header that keeps a record's original timestamp when logdrive changes that
/// timestamp while copying the record to a new batch. Its value is in decimal milliseconds since
/// the Unix epoch.
pub const TIME_BEFORE_NAME: &[u8] = b"logdrive.time_ms";

/// A complete batch that was built from some records of another batch. Its producer fields are not
/// set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SplitBatch {
    /// The batch's header and the checksum of its body.
    pub sealed: Sealed,
    /// The compressed records.
    pub body: Vec<u8>,
    /// The instance, batch number and record numbers in the `logdrive.id` header of the new batch's
    /// first record.
    pub identity: BatchIdentity,
}

/// How the timestamps of copied records are rewritten. A changed record keeps its original
/// timestamp in the header [`TIME_BEFORE_NAME`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Times {
    /// Timestamps are unchanged.
    #[default]
    Kept,
    /// Timestamps later than this time, in milliseconds since the Unix epoch, are set to it.
    AtMost(i64),
    /// All timestamps are set to this time, in milliseconds since the Unix epoch.
    All(i64),
}

impl Times {
    pub(super) fn of(self, timestamp_ms: i64) -> i64 {
        match self {
            Times::Kept => timestamp_ms,
            Times::AtMost(latest) => timestamp_ms.min(latest),
            Times::All(time) => time,
        }
    }
}

/// The changes to make to records while they are copied from one batch into a new one: different
/// timestamps, an extra header, or both. The default changes nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rewrite<'a> {
    /// How to rewrite the records' timestamps.
    pub times: Times,
    /// A header to add to every record.
    pub note: Option<RecordHeader<'a>>,
}

/// Why a batch was not split.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SplitError {
    /// The header is damaged.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The body is damaged.
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    /// A record is damaged.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The `logdrive.id` headers, which give the records their numbers, are missing or do not
    /// account for every record of the batch.
    #[error("the batch does not begin with the identity of its {record_count} records")]
    Identity {
        /// The number of records in the batch.
        record_count: u32,
    },
    /// The requested range is empty or exceeds the batch.
    #[error("records {start} to {end} are no part of a batch of {record_count}")]
    Range {
        /// The index of the first record that was requested.
        start: u32,
        /// The index after the last record that was requested.
        end: u32,
        /// The number of records in the batch.
        record_count: u32,
    },
    /// The selected records could not be encoded as a new batch.
    #[error(transparent)]
    Seal(#[from] SealError),
}
