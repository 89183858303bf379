//! A partition's batches, as Kafka stores, compacts and deletes them.

use std::ops::Range;

use logdrive::internals::bindings::checksum::crc32c;
use logdrive::internals::testing::batch;
use logdrive::internals::testing::batch::{
    Builder, Codec, HEADER_BYTES, Header, Record, RecordIter,
};
use logdrive::internals::testing::clock::UtcMillis;

use crate::support::BatchSpec;

pub const LOG_APPEND_TIME: u16 = 1 << 3;
pub const TRANSACTIONAL: u16 = 1 << 4;
pub const CONTROL: u16 = 1 << 5;

/// Runs log one record a minute.
pub fn time_ms(number: u64) -> i64 {
    1_700_000_000_000 + 60_000 * number.cast_signed()
}

pub fn time(number: u64) -> String {
    UtcMillis(time_ms(number)).to_string()
}

#[derive(Clone)]
pub struct Batch {
    pub header: Header,
    pub body: Vec<u8>,
}

impl Batch {
    /// Records of run 1, whose values are their numbers.
    pub fn of(numbers: Range<u64>) -> Self {
        let spec = BatchSpec::of(numbers.start, (numbers.end - numbers.start) as u32);
        Self::new(BatchSpec { codec: Codec::Zstd, ..spec }, None, numbers)
    }

    /// Records whose values are the `minutes` at which they were logged.
    pub fn new(
        spec: BatchSpec,
        key: Option<&[u8]>,
        minutes: impl IntoIterator<Item = u64>,
    ) -> Self {
        let mut builder = Builder::with_capacity(0);
        for minute in minutes {
            builder.push(&Record {
                timestamp_ms: time_ms(minute),
                key,
                value: Some(minute.to_string().as_bytes()),
                headers: std::iter::empty(),
            });
        }
        Self::decode(&spec.seal(builder))
    }

    /// Record `number` of run 1, which reports at `minute` that `total` calls were refused.
    pub fn refusal_report(number: u64, minute: u64, total: u64) -> Self {
        let no_range = [&[0; 19][..], &[17], &[1; 16]].concat();
        let refused = format!("{} spool_full {total}", "01".repeat(16));
        let headers = [("logdrive.loss", &no_range[..]), ("logdrive.refused", refused.as_bytes())];
        let mut builder = Builder::with_capacity(0);
        builder.push(&Record {
            timestamp_ms: time_ms(minute),
            key: None,
            value: Some(b"calls were refused"),
            headers: headers.map(|(name, value)| (name.as_bytes(), Some(value))).into_iter(),
        });
        Self::decode(&BatchSpec::of(number, 1).seal(builder))
    }

    /// Says that run 1, which logs to `topics`, has logged `records` by `minute`.
    pub fn watermark(records: u64, minute: u64, topics: &str) -> Self {
        Self::watermark_of(1, records, minute, topics)
    }

    pub fn watermark_of(run: u8, records: u64, minute: u64, topics: &str) -> Self {
        let [first_ms, timestamp_ms] = [0, minute].map(time_ms);
        let run = format!("{run:02x}").repeat(16);
        let text = format!("{run} open {records} - shop web1 {first_ms} {timestamp_ms} -");
        let line = format!("{:08x} {text}", crc32c(text.as_bytes()));
        let headers = std::iter::once((&b"topics"[..], Some(topics.as_bytes())));
        let mut builder = Builder::with_capacity(0);
        builder.push(&Record { timestamp_ms, key: None, value: Some(line.as_bytes()), headers });
        Self::decode(&BatchSpec::of(0, 1).seal(builder))
    }

    /// The batch in which a mirror has put a `part` of the batch with `numbers`.
    pub fn mirrored(numbers: Range<u64>, part: Range<u64>) -> Self {
        let mut batch = Self::compacted(numbers, &Vec::from_iter(part.clone()));
        batch.header.last_offset_delta = batch.header.record_count - 1;
        batch.header.base_sequence = part.start as i32;
        batch.header.max_timestamp = time_ms(part.end - 1);
        batch.sealed()
    }

    pub fn decode(bytes: &[u8]) -> Self {
        Self { header: Header::decode(bytes).unwrap(), body: bytes[HEADER_BYTES..].to_vec() }
    }

    /// One record of another producer, with the value `x`.
    pub fn foreign(minute: u64, attributes: u16) -> Self {
        let header =
            Header { attributes, codec: Codec::None, ..Self::of(minute..minute + 1).header };
        Self { header, body: vec![14, 0, 0, 0, 1, 2, b'x', 0] }.sealed()
    }

    /// Like [`Batch::of`], after compaction has left only the records `kept`.
    pub fn compacted(numbers: Range<u64>, kept: &[u64]) -> Self {
        let spec = BatchSpec::of(numbers.start, (numbers.end - numbers.start) as u32);
        let whole = Self::new(spec, Some(b"key"), numbers.clone());
        let mut records = RecordIter::new(&whole.header, &whole.body);
        let mut body = Vec::new();
        for number in numbers {
            let rest = records.rest();
            records.next();
            if kept.contains(&number) {
                body.extend_from_slice(&rest[..rest.len() - records.rest().len()]);
            }
        }
        Self { header: Header { record_count: kept.len() as i32, ..whole.header }, body }.sealed()
    }

    pub fn appended_at(mut self, minute: u64) -> Self {
        self.header.attributes |= LOG_APPEND_TIME;
        self.header.max_timestamp = time_ms(minute);
        self.sealed()
    }

    fn sealed(mut self) -> Self {
        let Header { producer_id, base_sequence, .. } = self.header;
        let bytes = self.body.len() as u32;
        self.header.batch_length = 49 + bytes.cast_signed();
        let mut head = self.header.encode();
        self.header.crc =
            batch::bind(&mut head, crc32c(&self.body), bytes, producer_id, 0, base_sequence);
        self
    }

    fn encode(&self) -> Vec<u8> {
        [&self.header.encode()[..], &self.body].concat()
    }
}

#[derive(Default)]
pub struct Log {
    pub leader: i32,
    pub start: i64,
    pub end: i64,
    pub batches: Vec<Batch>,
}

impl Log {
    pub fn append(&mut self, mut batch: Batch) {
        batch.header.base_offset = self.end;
        self.end += i64::from(batch.header.last_offset_delta) + 1;
        self.batches.push(batch);
    }

    fn batches_from(&self, offset: i64) -> impl Iterator<Item = &Batch> {
        let last = |header: &Header| header.base_offset + i64::from(header.last_offset_delta);
        self.batches.iter().filter(move |batch| last(&batch.header) >= offset)
    }

    pub fn offset_at(&self, time_ms: i64) -> i64 {
        let found = self.batches_from(self.start).find(|it| it.header.max_timestamp >= time_ms);
        found.map_or(-1, |batch| batch.header.base_offset)
    }

    /// Returns one batch and a part of the next, as if the size limit were reached there.
    pub fn read(&self, offset: i64) -> Vec<u8> {
        let mut batches = self.batches_from(offset).map(Batch::encode);
        let mut bytes = batches.next().unwrap_or_default();
        bytes.extend(batches.flatten().take(HEADER_BYTES - 1));
        bytes
    }
}
