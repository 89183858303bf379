//! The `logdrive.id` record header, also called the identity header. It holds a batch's instance,
//! batch number and range of record numbers. These stay the same when the batch gets new producer
//! sequence numbers or passes through relays and Kafka (I11).
//!
//! It is the first header of the batch's first record. Its value has a fixed 36 bytes, so the
//! builder can reserve it with that record and fill it in when sealing.
//!
//! ```text
//!  0  16  instance         16  8  batch number
//! 24   8  first record     32  4  record count          big-endian
//! ```

use crate::batch::reader::RecordView;
use crate::primitives::ids::{BatchIdentity, InstanceId};

/// The name of the Kafka record header that holds a `BatchIdentity`: the instance, batch number and
/// record numbers by which readers detect gaps and duplicates. Applications should not use
/// attribute names that begin with `logdrive.`.
pub const IDENTITY_NAME: &[u8] = b"logdrive.id";
/// The size in bytes of the value of the `logdrive.id` record header, which holds a
/// `BatchIdentity`.
pub const IDENTITY_BYTES: usize = RECORD_COUNT + 4;

const INSTANCE: usize = 0;
const BATCH: usize = INSTANCE + 16;
const FIRST_RECORD: usize = BATCH + 8;
const RECORD_COUNT: usize = FIRST_RECORD + 8;

/// Returns the instance, batch number and record numbers in the record's `logdrive.id` header, or
/// `None` if its first header is not a valid `logdrive.id`.
///
/// Usually only a batch's first record has one. A batch that was merged from others has several, so
/// readers must check every record.
#[inline(always)]
pub fn identity(record: &RecordView<'_>) -> Option<BatchIdentity> {
    let (name, value) = record.headers().next()?;
    if name != IDENTITY_NAME {
        return None;
    }
    value?.try_into().ok().map(decode)
}

/// Encodes `identity` as the value of the `logdrive.id` record header.
pub(super) fn encode(identity: &BatchIdentity) -> [u8; IDENTITY_BYTES] {
    let mut bytes = [0; IDENTITY_BYTES];
    bytes[INSTANCE..BATCH].copy_from_slice(&identity.instance.0);
    bytes[BATCH..FIRST_RECORD].copy_from_slice(&identity.batch.to_be_bytes());
    bytes[FIRST_RECORD..RECORD_COUNT].copy_from_slice(&identity.first_record.to_be_bytes());
    bytes[RECORD_COUNT..].copy_from_slice(&identity.record_count.to_be_bytes());
    bytes
}

fn decode(bytes: &[u8; IDENTITY_BYTES]) -> BatchIdentity {
    BatchIdentity {
        instance: InstanceId(take(bytes, INSTANCE)),
        batch: u64::from_be_bytes(take(bytes, BATCH)),
        first_record: u64::from_be_bytes(take(bytes, FIRST_RECORD)),
        record_count: u32::from_be_bytes(take(bytes, RECORD_COUNT)),
    }
}

fn take<const N: usize>(bytes: &[u8; IDENTITY_BYTES], at: usize) -> [u8; N] {
    let mut field = [0; N];
    field.copy_from_slice(&bytes[at..at + N]);
    field
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let identity = BatchIdentity {
            instance: InstanceId(*b"0123456789abcdef"),
            batch: 0x0102_0304_0506_0708,
            first_record: 0x1112_1314_1516_1718,
            record_count: 0x2122_2324,
        };
        let bytes = encode(&identity);
        assert_eq!(
            bytes,
            *b"0123456789abcdef\x01\x02\x03\x04\x05\x06\x07\x08\
               \x11\x12\x13\x14\x15\x16\x17\x18\x21\x22\x23\x24"
        );
        assert_eq!(decode(&bytes), identity);
    }
}
