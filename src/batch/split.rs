//! Splits a sealed batch that a broker has rejected as too large or for an invalid record.
//!
//! All parts keep the instance and batch number and divide the record range, so readers can still
//! detect gaps and duplicates (I11). Keys, values, order and other headers are unchanged, and so
//! are timestamps unless a [`Rewrite`] changes them. The same inputs always give the same part.

use std::ops::Range;
use std::slice::from_ref;

use crate::batch::codec::Compressor;
use crate::batch::decompressed::DecompressedBatch;
use crate::batch::format::HEADER_BYTES;
pub use crate::batch::part::{Rewrite, SplitBatch, SplitError, TIME_BEFORE_NAME, Times};

/// Splits a finished batch into two halves by record count. If the count is odd, the first half is
/// the larger. Returns `None` if the batch has only one record.
///
/// The halves are compressed with `compressor`, whatever the batch's codec. This decompresses,
/// re-encodes and allocates, so it is meant for rare cases.
pub fn split(
    header: &[u8; HEADER_BYTES],
    body: &[u8],
    compressor: &mut Compressor,
) -> Result<Option<[SplitBatch; 2]>, SplitError> {
    let whole = DecompressedBatch::verified(header, body)?;
    let record_count = whole.record_count();
    if record_count == 1 {
        return Ok(None);
    }

    let middle = record_count.div_ceil(2);
    let first = whole.cut(from_ref(&(0..middle)), &Rewrite::default(), compressor)?;
    let second = whole.cut(from_ref(&(middle..record_count)), &Rewrite::default(), compressor)?;
    Ok(Some([first, second]))
}

/// Builds a new batch from the records of a finished batch whose indices are in `records`, changed
/// as `rewrite` says. The range must not be empty.
///
/// Like [`split`], it decompresses the batch and compresses the result with `compressor`, so it is
/// meant for rare cases.
pub fn cut(
    header: &[u8; HEADER_BYTES],
    body: &[u8],
    records: Range<u32>,
    rewrite: &Rewrite<'_>,
    compressor: &mut Compressor,
) -> Result<SplitBatch, SplitError> {
    DecompressedBatch::verified(header, body)?.cut(&[records], rewrite, compressor)
}

/// Builds one new batch for each range of record indices in `parts`, with the records changed as
/// `rewrite` says. Unlike repeated calls of [`cut`], it decompresses the original batch only once.
pub fn cut_each(
    header: &[u8; HEADER_BYTES],
    body: &[u8],
    parts: &[Range<u32>],
    rewrite: &Rewrite<'_>,
    compressor: &mut Compressor,
) -> Result<Vec<SplitBatch>, SplitError> {
    let whole = DecompressedBatch::verified(header, body)?;
    parts.iter().map(|records| whole.cut(from_ref(records), rewrite, compressor)).collect()
}
