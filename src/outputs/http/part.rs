//! The records of one batch that go into a request.

use crate::batch::{Header, RecordIter, RecordView};
use crate::outputs::decoder::Decoder;
use crate::outputs::documents::Ids;
use crate::outputs::session::Portion;
use crate::record::Entry;

/// Yields consecutive records of a batch until they run out, or the next one is unlikely to fit.
#[derive(Clone)]
pub(crate) struct Part<'a> {
    records: RecordIter<'a>,
    /// Has seen the records before this part.
    pub(crate) ids: Ids,
    /// The number of records that may be taken.
    pub(super) records_max: u32,
    /// The number of records that are taken even if they do not fit.
    records_min: u32,
    room_bytes: usize,
    pub(super) taken: u32,
    pub(super) is_malformed: bool,
    /// The encoded size when the latest record was taken.
    encoded_bytes: usize,
}

impl<'a> Part<'a> {
    /// Selects `portion` of the decompressed `records`, for a request that has `used_bytes`. An
    /// empty request takes one record of any size.
    pub(crate) fn new(
        header: &Header,
        records: &'a [u8],
        portion: Portion,
        used_bytes: usize,
    ) -> Option<Self> {
        let mut records = RecordIter::new(header, records);
        let mut ids = Ids::default();
        for _ in 0..portion.skipped {
            ids.next(&records.next()?.ok()?);
        }

        Some(Self {
            records,
            ids,
            records_max: portion.records,
            records_min: u32::from(used_bytes == 0),
            room_bytes: portion.request_bytes_max.saturating_sub(used_bytes),
            taken: 0,
            is_malformed: false,
            encoded_bytes: 0,
        })
    }

    /// Returns a size to reserve for the encoded records.
    pub(crate) fn capacity(&self) -> usize {
        self.room_bytes.min(2 * self.records.rest().len())
    }

    /// Returns the next record, as it is stored and as `decoder` reads it. `encoded_bytes` is the
    /// size of those before it.
    #[inline(always)]
    pub(crate) fn next<'b>(
        &mut self,
        decoder: &'b mut Decoder,
        encoded_bytes: usize,
    ) -> Option<(RecordView<'a>, Entry<'b>)>
    where
        'a: 'b,
    {
        if self.taken == self.records_max {
            return None;
        }

        let rest_bytes = self.records.rest().len();
        let Some(record) = self.records.next_unvalidated() else {
            self.is_malformed = true;
            return None;
        };

        // A generous guess, because a record that does not fit makes the caller encode all again.
        // The second record has no margin: the sender raises its limit in proportion to the last
        // request, so a request of one record could otherwise never grow.
        let stored_bytes = rest_bytes - self.records.rest().len();
        let margin_bytes = if self.taken == 1 { 0 } else { stored_bytes };
        let expected_bytes = margin_bytes + encoded_bytes.saturating_sub(self.encoded_bytes);
        if self.taken >= self.records_min && encoded_bytes + expected_bytes > self.room_bytes {
            return None;
        }

        let Some(entry) = decoder.validate_and_decode(&record) else {
            self.is_malformed = true;
            return None;
        };
        self.encoded_bytes = encoded_bytes;
        self.taken += 1;
        Some((record, entry))
    }

    /// Whether the request may take the records that were taken, which have `encoded_bytes`.
    pub(super) fn fits(&self, encoded_bytes: usize) -> bool {
        encoded_bytes <= self.room_bytes || self.taken <= self.records_min
    }
}
