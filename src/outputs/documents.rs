//! The IDs under which records are stored as documents.

use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::batch;
use crate::batch::RecordView;
use crate::primitives::ids::InstanceId;

/// The unique ID of a record: its instance ID and record number, in URL-safe base64.
pub(crate) type Id = [u8; 32];

const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// More records than a run can log: ten million a second for 300 days.
const NUMBERS_MAX: u64 = 1 << 48;

/// Derives a unique ID for each record of a batch, as the records are read in order.
///
/// A batch consists of sub-batches of consecutively numbered records. Only the first record of a
/// sub-batch has an identity header, which gives the instance ID, the first record number and the
/// sub-batch's length.
#[derive(Clone, Default)]
pub(crate) struct Ids {
    instance: [u8; 16],
    /// The numbers of the sub-batch's records after the previous one.
    numbers: Range<u64>,
    /// The ID that was last encoded in full.
    previous: Id,
}

impl Ids {
    /// Returns the ID of `record`, which must be the next record of the batch. Returns `None` if
    /// the record is outside every range that a `logdrive.id` header describes, as when another
    /// Kafka producer wrote it.
    #[inline(always)]
    pub(crate) fn next(&mut self, record: &RecordView<'_>) -> Option<Id> {
        if let Some(sub_batch) = batch::identity(record) {
            let end = sub_batch.first_record.saturating_add(sub_batch.record_count.into());
            self.instance = sub_batch.instance.0;
            self.numbers = sub_batch.first_record.saturating_add(1)..end;
            return self.encode(sub_batch.first_record);
        }

        // Without a carry, only the last digit differs from that of the previous ID.
        let number = self.numbers.next()?;
        let digit = (number % 64) as usize;
        if digit == 0 {
            return self.encode(number);
        }
        let mut id = self.previous;
        *id.last_mut()? = DIGITS[digit];
        Some(id)
    }

    fn encode(&mut self, number: u64) -> Option<Id> {
        let mut bytes = [0; 24];
        bytes[..16].copy_from_slice(&self.instance);
        bytes[16..].copy_from_slice(&number.to_be_bytes());
        URL_SAFE_NO_PAD.encode_slice(bytes, &mut self.previous).ok()?;
        Some(self.previous)
    }
}

/// Returns an ID for a record that has none of its own. Each attempt to send it gets another.
pub(crate) fn random_id() -> Id {
    let state = RandomState::new();
    let mut id: Id =
        std::array::from_fn(|index| DIGITS[state.hash_one(index) as usize % DIGITS.len()]);
    // This digit is part of the number's highest byte, so `parse_id` refuses the ID.
    id[22] = b'_';
    id
}

/// Returns the instance and the record number in `text`, unless it is the ID of another producer.
pub fn parse_id(text: &str) -> Option<(InstanceId, u64)> {
    let mut bytes = [0; 24];
    URL_SAFE_NO_PAD.decode_slice(Id::try_from(text.as_bytes()).ok()?, &mut bytes).ok()?;

    let (instance, number) = bytes.split_first_chunk()?;
    let number = u64::from_be_bytes(number.try_into().ok()?);
    (number < NUMBERS_MAX).then_some((InstanceId(*instance), number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Builder, Compressor, Header, Record, RecordIter};
    use crate::primitives::ids::BatchIdentity;
    use crate::primitives::names::SEVERITY_HEADER;
    use std::collections::BTreeSet;

    /// Builds a batch of `records` records, numbered from 41. Returns its header and body.
    fn sealed(records: u32) -> (Header, Vec<u8>) {
        let mut builder = Builder::default();
        for _ in 0..records {
            let headers = [(SEVERITY_HEADER, Some(&b"WARN"[..])), (b"message", Some(b"x"))];
            let (key, value) = (None, Some(&b"a \"b\""[..]));
            let headers = headers.into_iter();
            builder.push(&Record { timestamp_ms: 1_797_960_635_123, key, value, headers });
        }
        let instance = InstanceId([7; 16]);
        let identity =
            BatchIdentity { instance, batch: 1, first_record: 41, record_count: records };
        let mut out = Vec::new();
        let sealed = builder.seal(&identity, &mut Compressor::none(), &mut out).unwrap();
        (Header::decode(&sealed.header).unwrap(), out)
    }

    #[test]
    fn ids_carry_into_their_higher_digits() {
        let (header, bytes) = sealed(200);
        let mut ids = Ids::default();
        for (number, record) in (41_u64..).zip(RecordIter::new(&header, &bytes)) {
            let id = URL_SAFE_NO_PAD.decode(ids.next(&record.unwrap()).unwrap()).unwrap();
            assert_eq!(id, [&[7; 16][..], &number.to_be_bytes()].concat());
        }
    }

    #[test]
    fn each_record_has_its_number_in_its_id() {
        let ((header, bytes), mut ids) = (sealed(3), Ids::default());
        let records: Vec<_> = RecordIter::new(&header, &bytes).map(Result::unwrap).collect();
        let found: BTreeSet<String> = records
            .iter()
            .map(|one| String::from_utf8(ids.next(one).unwrap().into()).unwrap())
            .collect();
        let expected = [41_u64, 42, 43]
            .map(|number| URL_SAFE_NO_PAD.encode([&[7; 16][..], &number.to_be_bytes()].concat()));
        assert_eq!(found, BTreeSet::from(expected));
        // A record beyond the range has no ID. In a merged batch, it comes from another producer.
        assert_eq!(ids.next(&records[1]), None);
    }
}
