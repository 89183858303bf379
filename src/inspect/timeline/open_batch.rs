//! A decompressed batch whose records are emitted in time order.

use crate::batch::{Codec, Header, RecordIter, RecordView};
use crate::inspect::catalogue::Entry;
use crate::inspect::records::{CataloguedRecord, ReadError, Readers};
use crate::inspect::scanner::ScannedFile;
use crate::inspect::survey;

pub(crate) const NANOS_PER_MILLI: i64 = 1_000_000;
/// The name of the record header that has the time to the nanosecond.
pub(crate) const TIME_NAME: &[u8] = b"time_ns";
/// How many of a record's headers are searched for `time_ns`. logdrive writes at most two before
/// it: the identity header and the severity.
const TIME_HEADERS_MAX: usize = 3;

/// A decompressed batch whose records are emitted one at a time, in time order.
pub(crate) struct OpenBatch {
    header: Header,
    records: Vec<u8>,
    entries: Vec<Entry>,
    /// The records not yet emitted, with the next one last. Records with equal timestamps are
    /// emitted in logging order.
    remaining: Vec<RecordLocation>,
}

/// The timestamp and location of a record in the batch.
struct RecordLocation {
    time: i64,
    /// The byte position in the decompressed records.
    start: usize,
    /// The index in `OpenBatch::entries` of the entry that covers the record. `number` is the
    /// record's index within that entry.
    entry: usize,
    number: u32,
}

impl OpenBatch {
    /// Reads and decompresses a queued batch. Returns `None` if its file was deleted.
    pub(crate) fn read(
        readers: &mut Readers,
        files: &[ScannedFile],
        file: usize,
        position: u64,
        entries: Vec<Entry>,
    ) -> Result<Option<Self>, ReadError> {
        let Some(batch) = readers.listed_batch(file, &files[file].listed, position)? else {
            return Ok(None);
        };
        let header = batch.header;
        let mut records = Vec::new();
        survey::uncompressed(&header, batch.body, &mut records)?;
        if header.codec == Codec::None {
            records.extend_from_slice(batch.body);
        }
        let remaining = locate_records(&header, &records, &entries)?;
        Ok(Some(Self { header, records, entries, remaining }))
    }

    /// Returns the decompressed size.
    pub(crate) fn bytes(&self) -> usize {
        self.records.len()
    }

    /// Returns the time of the next record in Unix nanoseconds, or `None` if no record remains.
    pub(crate) fn next_time(&self) -> Option<i64> {
        self.remaining.last().map(|location| location.time)
    }

    /// Calls `visit` with the next record, if there is one.
    pub(crate) fn visit_next<E: From<ReadError>>(
        &mut self,
        files: &[ScannedFile],
        visit: &mut impl FnMut(&CataloguedRecord<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let Some(RecordLocation { start, entry, number, .. }) = self.remaining.pop() else {
            return Ok(());
        };
        let Some(view) = RecordIter::new(&self.header, &self.records[start..]).next() else {
            return Ok(());
        };
        let view = view.map_err(ReadError::from)?;
        let offset = self.header.base_offset.saturating_add(view.offset_delta.into());
        let (entry, file) = (&self.entries[entry], &files[self.entries[entry].file].listed.source);
        visit(&CataloguedRecord { file, entry, number, offset, view })
    }
}

fn locate_records(
    header: &Header,
    records: &[u8],
    entries: &[Entry],
) -> Result<Vec<RecordLocation>, ReadError> {
    let mut remaining = Vec::new();
    let is_one_process =
        entries.windows(2).all(|pair| pair[0].owner.instance() == pair[1].owner.instance());
    let mut views = RecordIter::new(header, records);
    let (mut entries, mut index) = (entries.iter().enumerate().peekable(), 0u32);
    loop {
        let start = records.len() - views.rest().len();
        let Some(view) = views.next() else { break };
        let time = time(&view?);
        while entries.next_if(|(_, entry)| entry.index + entry.count <= index).is_some() {}
        if let Some((entry, Entry { index: first, .. })) = entries.peek()
            && let Some(number) = index.checked_sub(*first)
        {
            remaining.push(RecordLocation { time, start, entry: *entry, number });
        }
        index += 1;
    }
    // If a relay merged batches of one instance, keep them in order, even if the clock was set back
    // between them.
    remaining.sort_by_key(|location| (is_one_process.then_some(location.entry), location.time));
    remaining.reverse();
    Ok(remaining)
}

/// Returns the record's time in Unix nanoseconds, at the best available precision.
fn time(record: &RecordView<'_>) -> i64 {
    let exact = record.headers().take(TIME_HEADERS_MAX).find(|(name, _)| *name == TIME_NAME);
    let exact = exact.and_then(|(_, value)| std::str::from_utf8(value?).ok()?.parse().ok());
    // An application attribute may have the same name, so check it against the timestamp.
    let is_right = |exact: &i64| exact.div_euclid(NANOS_PER_MILLI) == record.timestamp_ms;
    exact.filter(is_right).unwrap_or(record.timestamp_ms.saturating_mul(NANOS_PER_MILLI))
}
