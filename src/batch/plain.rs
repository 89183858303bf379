//! Encodes uncompressed batches that have no identity, because they hold no log records.

use crate::batch::builder::append_nullable;
use crate::batch::format::LENGTH_OVERHEAD_BYTES;
use crate::batch::{Codec, HEADER_BYTES, Header, RecordHeader, bind, varint};
use crate::primitives::checksum::crc32c;

/// A batch whose records all have one time.
#[derive(Default)]
pub(crate) struct PlainBatch {
    body: Vec<u8>,
    record_count: usize,
}

impl PlainBatch {
    pub(crate) fn push(&mut self, key: &[u8], value: &[u8], headers: &[RecordHeader<'_>]) {
        let attributes = 0;
        let timestamp_delta = 0;
        let mut record = vec![attributes, timestamp_delta];
        varint::append(&mut record, varint::zigzag_length(self.record_count));
        append_nullable(&mut record, Some(key));
        append_nullable(&mut record, Some(value));
        varint::append(&mut record, varint::zigzag_length(headers.len()));
        for (name, value) in headers {
            append_nullable(&mut record, Some(name));
            append_nullable(&mut record, *value);
        }

        append_nullable(&mut self.body, Some(&record));
        self.record_count += 1;
    }

    /// Returns the whole batch, which takes `offset_count` offsets from `base_offset` on. As after
    /// Kafka's compaction, those may be more than it has records.
    pub(crate) fn finish(self, base_offset: i64, offset_count: i32, time_ms: i64) -> Vec<u8> {
        let header = Header {
            base_offset,
            batch_length: (HEADER_BYTES - LENGTH_OVERHEAD_BYTES + self.body.len()) as i32,
            partition_leader_epoch: -1,
            crc: 0,
            codec: Codec::None,
            attributes: 0,
            last_offset_delta: offset_count - 1,
            base_timestamp: time_ms,
            max_timestamp: time_ms,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            record_count: self.record_count as i32,
        };

        let mut header = header.encode();
        bind(&mut header, crc32c(&self.body), self.body.len() as u32, -1, -1, -1);
        [&header[..], &self.body].concat()
    }
}
