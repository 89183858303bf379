//! Reads stored batches for the outputs that re-encode them.

use crate::batch;
use crate::batch::{Header, RecordView};
use crate::outputs::transmit::TransmitBatch;
use crate::primitives::names::{SEVERITY_HEADER, TIME_HEADER, is_reserved};

/// The limit on the decompressed size of a batch's records.
const RECORDS_BYTES_MAX: usize = 256 << 20;

/// Returns a batch's header and decompressed records, or `None` if it is corrupt.
pub(crate) fn unpack(batch: &TransmitBatch, body: &[u8]) -> Option<(Header, Vec<u8>)> {
    let header = Header::decode(&batch.header).ok()?;
    let mut records = Vec::new();
    batch::decompress(header.codec, body, RECORDS_BYTES_MAX, &mut records).ok()?;
    Some((header, records))
}

/// Returns the style of a batch of replayed dead letters, or `None` for any other batch.
#[cfg(feature = "http")]
pub(crate) fn stored_style(batch: &Header, records: &[u8]) -> Option<crate::record::json::Style> {
    let first = batch::RecordIter::new(batch, records).next()?.ok()?;
    crate::record::json::Style::from_header(header(&first, crate::primitives::names::STYLE_HEADER)?)
}

/// Returns the value of the record's first header called `name`.
pub(crate) fn header<'a>(record: &RecordView<'a>, name: &[u8]) -> Option<&'a [u8]> {
    record.headers().find(|(own, _)| *own == name).and_then(|(_, value)| value)
}

/// Returns a record's attributes as pairs of name and value. The record's key, if any, comes first
/// under the name `key`. The headers for severity, time and logdrive's metadata are omitted.
pub(crate) fn attributes<'a>(
    record: &RecordView<'a>,
) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone {
    let is_ours = |name: &[u8]| name == SEVERITY_HEADER || name == TIME_HEADER || is_reserved(name);
    let key = record.key.map(|key| (&b"key"[..], key));
    let headers = record.headers().filter(move |(name, _)| !is_ours(name));
    key.into_iter().chain(headers.map(|(name, value)| (name, value.unwrap_or_default())))
}
