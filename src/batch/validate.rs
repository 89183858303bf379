//! Validates an untrusted batch before a receiver stores and acknowledges it.
//!
//! The cheap checks come first. Validation rejects what a Kafka broker rejects
//! (`ProduceRequest.validateRecords`, `UnifiedLog.analyzeAndValidateRecords`, `LogValidator`). It
//! also rejects uncompressed batches whose offset deltas are not 0 to n-1, which no client sends.

use thiserror::Error;

use crate::batch::codec::{Codec, DecompressError, decompress};
use crate::batch::format::{CrcMismatch, HEADER_BYTES, Header, HeaderError, verify_crc};
use crate::batch::reader::{RecordError, RecordIter};

/// How thoroughly a batch is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validation {
    /// Checks the header, the length and the CRC.
    Header,
    /// Makes the checks of `Header`, and also decompresses the body and parses every record.
    Records,
}

/// Why a batch is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BatchError {
    /// The header is invalid.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The length field does not match the size of the body.
    #[error("the batch length states a body of {stated} bytes, {actual} came")]
    Length {
        /// The size in bytes that the body should have, according to the batch's header.
        stated: usize,
        /// The size of the body.
        actual: usize,
    },
    /// The base offset is not 0. Only the receiver assigns offsets.
    #[error("the base offset is {base_offset}: a producer must send 0")]
    BaseOffset {
        /// The base offset field.
        base_offset: i64,
    },
    /// The checksum does not match.
    #[error(transparent)]
    Crc(#[from] CrcMismatch),
    /// The body cannot be decompressed within the limit.
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    /// A record is malformed, or the number of records differs from the header's count.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The records' offset deltas are not consecutive from 0.
    #[error("record {index} has the offset delta {offset_delta}")]
    OffsetDelta {
        /// The record's index in the batch.
        index: u32,
        /// The record's offset delta.
        offset_delta: i32,
    },
}

/// Checks that a batch is valid as a producer's input.
///
/// With [`Validation::Records`], a compressed body is decompressed into the reusable `scratch`, up
/// to `decompressed_limit` bytes. Like a broker, it checks neither the maximum timestamp nor unused
/// attribute bits.
pub fn validate(
    header: &[u8; HEADER_BYTES],
    body: &[u8],
    validation: Validation,
    decompressed_limit: usize,
    scratch: &mut Vec<u8>,
) -> Result<Header, BatchError> {
    let decoded = Header::decode(header)?;
    let stated = decoded.body_bytes();
    let actual = body.len();
    if stated != actual {
        return Err(BatchError::Length { stated, actual });
    }
    let base_offset = decoded.base_offset;
    if base_offset != 0 {
        return Err(BatchError::BaseOffset { base_offset });
    }
    verify_crc(header, body)?;

    match validation {
        Validation::Header => {}
        Validation::Records if decoded.codec == Codec::None => {
            if actual > decompressed_limit {
                return Err(DecompressError::LimitExceeded { limit: decompressed_limit }.into());
            }
            check_records(&decoded, body)?;
        }
        Validation::Records => {
            decompress(decoded.codec, body, decompressed_limit, scratch)?;
            check_records(&decoded, scratch)?;
        }
    }
    Ok(decoded)
}

fn check_records(header: &Header, records: &[u8]) -> Result<(), BatchError> {
    for (index, record) in (0..).zip(RecordIter::new(header, records)) {
        let offset_delta = record?.offset_delta;
        if offset_delta.cast_unsigned() != index {
            return Err(BatchError::OffsetDelta { index, offset_delta });
        }
    }
    Ok(())
}
