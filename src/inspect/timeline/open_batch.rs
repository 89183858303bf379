//! A batch that was read, and which of its records are still to be given out.

use crate::batch::Codec;
use crate::batch::Header;
use crate::batch::RecordIter;
use crate::batch::RecordView;
use crate::inspect::catalogue::Entry;
use crate::inspect::records::CataloguedRecord;
use crate::inspect::records::ReadError;
use crate::inspect::records::Readers;
use crate::inspect::survey;
use crate::inspect::timeline::NANOS_PER_MILLI;
use crate::inspect::timeline::queue::Ahead;
use crate::inspect::unread::UnreadFile;

/// The name of the record header that has the time to the nanosecond.
pub(crate) const TIME_NAME: &[u8] = b"time_ns";
/// It stands behind the identity and the severity, so no record is searched to its end.
const TIME_PLACES: usize = 3;

/// See the module's head.
pub(crate) struct OpenBatch {
    header: Header,
    records: Vec<u8>,
    entries: Vec<Entry>,
    /// By falling time, so that the next one is the last; those of one time as they were logged.
    left: Vec<Place>,
}

/// Where a record is.
struct Place {
    time: i64,
    /// Where it begins in the batch's records.
    start: usize,
    /// The entry that it belongs to, and its place there.
    entry: usize,
    number: u32,
}

impl OpenBatch {
    /// Reads what was looked at; `None` if its file has been deleted.
    pub(crate) fn read(
        readers: &mut Readers,
        files: &[UnreadFile],
        ahead: Ahead,
    ) -> Result<Option<Self>, ReadError> {
        let Ahead { file, position, entries, .. } = ahead;
        let Some(batch) = readers.listed_batch(file, &files[file].listed, position)? else {
            return Ok(None);
        };
        let header = batch.header;
        let mut records = Vec::new();
        survey::uncompressed(&header, batch.body, &mut records)?;
        if header.codec == Codec::None {
            records.extend_from_slice(batch.body);
        }
        let left = places(&header, &records, &entries)?;
        Ok(Some(Self { header, records, entries, left }))
    }

    /// What it takes of the memory.
    pub(crate) fn bytes(&self) -> usize {
        self.records.len()
    }

    /// The time of the next record; none behind the last one.
    pub(crate) fn next_time(&self) -> Option<i64> {
        self.left.last().map(|place| place.time)
    }

    /// Gives out the next record, if there is one.
    pub(crate) fn visit_next<E: From<ReadError>>(
        &mut self,
        files: &[UnreadFile],
        visit: &mut impl FnMut(&CataloguedRecord<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let Some(Place { start, entry, number, .. }) = self.left.pop() else { return Ok(()) };
        let Some(view) = RecordIter::new(&self.header, &self.records[start..]).next() else {
            return Ok(());
        };
        let view = view.map_err(ReadError::from)?;
        let offset = self.header.base_offset.saturating_add(view.offset_delta.into());
        let (entry, file) = (&self.entries[entry], &files[self.entries[entry].file].listed.source);
        visit(&CataloguedRecord { file, entry, number, offset, view })
    }
}

fn places(header: &Header, records: &[u8], entries: &[Entry]) -> Result<Vec<Place>, ReadError> {
    let mut left = Vec::new();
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
            left.push(Place { time, start, entry: *entry, number });
        }
        index += 1;
    }
    // The runs of a merged batch keep their order, even if the clock stepped between them.
    left.sort_by_key(|place| (is_one_process.then_some(place.entry), place.time));
    left.reverse();
    Ok(left)
}

/// In nanoseconds since 1970, as exactly as it is known.
fn time(record: &RecordView<'_>) -> i64 {
    let exact = record.headers().take(TIME_PLACES).find(|(name, _)| *name == TIME_NAME);
    let exact = exact.and_then(|(_, value)| std::str::from_utf8(value?).ok()?.parse().ok());
    // An attribute of an application may have that name, too.
    let is_right = |exact: &i64| exact.div_euclid(NANOS_PER_MILLI) == record.timestamp_ms;
    exact.filter(is_right).unwrap_or(record.timestamp_ms.saturating_mul(NANOS_PER_MILLI))
}
