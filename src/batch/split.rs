//! Cuts parts out of a sealed batch of ours: one that a broker calls too large, or one of whose
//! records it calls poison.
//!
//! Owns the division of the identity: all parts keep instance and batch number, and share the
//! range of records between them, so that readers still find gaps and duplicates (I11). Keys,
//! values, order and all other headers stay as they are, and so do times unless a [`Rewrite`] says
//! otherwise. The same batch, records and rewrite give the same part.

use std::ops::Range;
use std::slice::from_ref;

use thiserror::Error;

use crate::batch::builder::{RecordHeader, SealError, Sealed};
use crate::batch::codec::{Compressor, DecompressError};
use crate::batch::format::{HEADER_BYTES, HeaderError};
use crate::batch::reader::RecordError;
use crate::batch::unpacked::Unpacked;
use crate::common::ids::BatchIdentity;

/// Header of a record whose time was changed: its first time, milliseconds since 1970, decimal.
pub const TIME_BEFORE_NAME: &[u8] = b"logdrive.time_ms";

/// A part of a batch: sealed, not bound to a producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SplitBatch {
    /// Header and checksums.
    pub sealed: Sealed,
    /// The body.
    pub body: Vec<u8>,
    /// The part's share of the records.
    pub identity: BatchIdentity,
}

/// What becomes of the records' times; one that changes is kept in [`TIME_BEFORE_NAME`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Times {
    /// They stay.
    #[default]
    Kept,
    /// Those after this one, in milliseconds since 1970, are set to it.
    AtMost(i64),
    /// All are set to this one.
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

/// How a part differs from the records that it is cut from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rewrite<'a> {
    /// Times.
    pub times: Times,
    /// A header that every record gets in addition.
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
    /// The first record carries no identity, or one of another number of records.
    #[error("the batch does not begin with the identity of its {record_count} records")]
    Identity {
        /// Records in the batch.
        record_count: u32,
    },
    /// There are not so many records.
    #[error("records {start} to {end} are no part of a batch of {record_count}")]
    Range {
        /// The first one wanted.
        start: u32,
        /// Behind the last one wanted.
        end: u32,
        /// Records in the batch.
        record_count: u32,
    },
    /// A part could not be sealed again.
    #[error(transparent)]
    Seal(#[from] SealError),
}

/// Splits a batch that `Builder::seal` made into two of half its records each; the first gets the
/// odd one. `None` if it has only one record.
///
/// The halves are compressed with `compressor`, whatever the codec of the batch. For rare cases:
/// decompresses, encodes anew and allocates.
pub fn split(
    header: &[u8; HEADER_BYTES],
    body: &[u8],
    compressor: &mut Compressor,
) -> Result<Option<[SplitBatch; 2]>, SplitError> {
    let whole = Unpacked::verified(header, body)?;
    let record_count = whole.record_count();
    if record_count == 1 {
        return Ok(None);
    }
    let middle = record_count.div_ceil(2);
    let first = whole.cut(from_ref(&(0..middle)), &Rewrite::default(), compressor)?;
    let second = whole.cut(from_ref(&(middle..record_count)), &Rewrite::default(), compressor)?;
    Ok(Some([first, second]))
}

/// The part of a batch that `Builder::seal` made which holds these records, at least one; they
/// are counted from 0.
///
/// Compressed with `compressor`, whatever the codec of the batch. For rare cases, as [`split`].
pub fn cut(
    header: &[u8; HEADER_BYTES],
    body: &[u8],
    records: Range<u32>,
    rewrite: &Rewrite<'_>,
    compressor: &mut Compressor,
) -> Result<SplitBatch, SplitError> {
    Unpacked::verified(header, body)?.cut(&[records], rewrite, compressor)
}

/// As [`cut`] for several parts, each of which becomes a batch of its own; the batch is read once.
pub fn cut_each(
    header: &[u8; HEADER_BYTES],
    body: &[u8],
    parts: &[Range<u32>],
    rewrite: &Rewrite<'_>,
    compressor: &mut Compressor,
) -> Result<Vec<SplitBatch>, SplitError> {
    let whole = Unpacked::verified(header, body)?;
    parts.iter().map(|records| whole.cut(from_ref(records), rewrite, compressor)).collect()
}
