//! A decompressed batch whose records are emitted in time order.

use logdrive::internals::cli::batch::{Origin, RecordIter};

use crate::inspect::catalogue::Entry;
use crate::inspect::records::{CataloguedRecord, ReadError};
use crate::inspect::timeline::selection::Selection;
use crate::inspect::timeline::source::Source;

/// A decompressed batch whose records are emitted one at a time, in time order.
pub(super) struct OpenBatch {
    /// Its `locations` are the records not yet emitted, with the next one last. Records with equal
    /// timestamps are emitted in logging order.
    selection: Box<Selection>,
    /// The parts of the batch to emit, in order.
    entries: Vec<Entry>,
    bytes: usize,
}

impl OpenBatch {
    /// Prepares those records of `selection` that `entries` cover.
    pub(super) fn new(mut selection: Box<Selection>, entries: Vec<Entry>) -> Self {
        let bytes = selection.bytes();
        let is_one_process =
            entries.windows(2).all(|pair| pair[0].owner.instance() == pair[1].owner.instance());
        selection.locations.retain(|location| entry_of(&entries, location.index).is_some());

        // If a relay merged batches of one instance, keep them in order, even if the clock was set
        // back between them.
        selection.locations.sort_by_key(|location| {
            let entry = entry_of(&entries, location.index).filter(|_| is_one_process);
            (entry.map(|entry| entry.index), location.time)
        });
        selection.locations.reverse();
        Self { selection, entries, bytes }
    }

    /// Returns the approximate size in memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the time of the next record in Unix nanoseconds, or `None` if no record remains.
    pub(super) fn next_time(&self) -> Option<i64> {
        self.selection.locations.last().map(|location| location.time)
    }

    /// Calls `visit` with the next record, if there is one.
    pub(super) fn visit_next<E: From<ReadError>>(
        &mut self,
        source: &dyn Source,
        visit: &mut impl FnMut(&CataloguedRecord<'_>, Option<Origin<'_>>) -> Result<(), E>,
    ) -> Result<(), E> {
        let Some(location) = self.selection.locations.pop() else { return Ok(()) };
        let Selection { header, records, origins, .. } = &*self.selection;
        let view = RecordIter::new(header, &records[location.start as usize..]).next();
        let Some((view, entry)) = view.zip(entry_of(&self.entries, location.index)) else {
            return Ok(());
        };
        let view = view.map_err(ReadError::from)?;

        let offset = header.base_offset.saturating_add(view.offset_delta.into());
        let file = source.location(entry.file).source;
        let number = location.index - entry.index;
        let origin = location.origin.map(|index| Origin(&origins[index as usize]));
        visit(&CataloguedRecord { file, entry, number, offset, view }, origin)
    }
}

/// Returns the entry that covers the record at `index` of the batch.
fn entry_of(entries: &[Entry], index: u32) -> Option<&Entry> {
    let next = entries.partition_point(|entry| entry.index + entry.count <= index);
    entries.get(next).filter(|entry| entry.index <= index)
}
