//! Restores the identity of batches that a mirror has cut differently than their client did.
//!
//! An identity header covers the records that follow it in the partition, which may then be in the
//! mirror's next batch. That batch gets a header of its own here, so that readers can treat each
//! batch alone.

use std::collections::HashMap;

use logdrive::config::Codec;
use logdrive::internals::cli::accounting::BatchIdentity;
use logdrive::internals::cli::batch;
use logdrive::internals::cli::batch::{Builder, Compressor, Header, Record, RecordIter};
use logdrive::internals::cli::segments::survey;

/// The most producers whose next batch is awaited in one partition.
const PRODUCERS_MAX: usize = 256;

/// The records that an identity header covers beyond its batch.
#[derive(Clone, Copy)]
struct Rest {
    identity: BatchIdentity,
    /// The sequence number of the producer's next batch, if it is idempotent.
    sequence: i32,
}

/// Which records of a batch are wanted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    All,
    /// Those that an earlier batch covers.
    Continued,
}

/// The state of one partition, by producer ID. Several mirrors may write to it.
#[derive(Default)]
pub(super) struct Mirrors(HashMap<i64, Rest>);

impl Mirrors {
    /// Takes the next batch. Returns a replacement if an earlier one covers its first records.
    pub(super) fn restore(
        &mut self,
        header: &Header,
        body: &[u8],
        part: Part,
    ) -> Option<(Header, Vec<u8>)> {
        let rest = self.0.remove(&header.producer_id);
        let rest = rest.filter(|it| header.producer_id < 0 || it.sequence == header.base_sequence);
        let mut scratch = Vec::new();
        let records = survey::uncompressed(header, body, &mut scratch).ok()?;

        let mut current = rest.map(|rest| rest.identity);
        let mut continued = 0;
        let mut has_own = false;
        for (index, record) in RecordIter::new(header, records).enumerate() {
            if let Some(own) = batch::identity(&record.ok()?) {
                if index == 0 && own.record_count == header.record_count.cast_unsigned() {
                    return None;
                }
                has_own = true;
                current = Some(own);
            }
            if let Some(current) = current.as_mut().filter(|it| it.record_count > 0) {
                current.first_record = current.first_record.saturating_add(1);
                current.record_count -= 1;
                if !has_own {
                    continued += 1;
                }
            }
        }

        if let Some(identity) = current.filter(|it| it.record_count > 0)
            && (part == Part::All || !has_own)
        {
            self.expect(header, identity);
        }
        if continued == 0 {
            return None;
        }
        let identity = BatchIdentity { record_count: continued, ..rest?.identity };
        rebuild(header, records, &identity, part)
    }

    fn expect(&mut self, after: &Header, identity: BatchIdentity) {
        if self.0.len() >= PRODUCERS_MAX {
            self.0.clear();
        }
        let sequence = after.base_sequence.wrapping_add(after.record_count) & i32::MAX;
        self.0.insert(after.producer_id, Rest { identity, sequence });
    }
}

fn rebuild(
    header: &Header,
    records: &[u8],
    identity: &BatchIdentity,
    part: Part,
) -> Option<(Header, Vec<u8>)> {
    let count = match part {
        Part::All => usize::MAX,
        Part::Continued => identity.record_count as usize,
    };
    let mut builder = Builder::with_capacity(records.len());
    for view in RecordIter::new(header, records).flatten().take(count) {
        let headers = view.headers();
        builder.push(&Record {
            timestamp_ms: view.timestamp_ms,
            key: view.key,
            value: view.value,
            headers,
        });
    }

    // It waits in memory, and so should stay about as small.
    let codec = if header.codec == Codec::None { Codec::None } else { Codec::Lz4 };
    let mut body = Vec::new();
    let sealed = builder.seal(identity, &mut Compressor::new(codec, None).ok()?, &mut body).ok()?;
    let bytes = [&sealed.header[..], &body].concat();
    let rebuilt =
        Header { base_offset: header.base_offset, ..Header::decode_unchecked(&bytes).ok()? };
    Some((rebuilt, bytes))
}
