//! Reads the records that a catalogue lists.
//!
//! Memory is bounded by `OPEN_FILES_MAX` open files and one decompressed batch.

use std::collections::{HashMap, hash_map};
use std::path::PathBuf;

use logdrive::internals::cli::batch;
use logdrive::internals::cli::batch::{
    DecompressError, Origin, RecordError, RecordIter, RecordView,
};
use logdrive::internals::cli::segments::snapshot::ListedFile;
use logdrive::internals::cli::segments::source::{SourceError, SourceFile};
use logdrive::internals::cli::segments::survey::Owner;
use logdrive::internals::cli::segments::{Found, SegmentReader, StoredBatch, source, survey};

use crate::inspect::catalogue::{Catalogue, Entry};

/// The maximum number of segment files open at once.
const OPEN_FILES_MAX: usize = 64;

/// Why the records could not be read to the end.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// A file cannot be read.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// A batch is no longer at its indexed position.
    #[error("{0} changed while it was read")]
    Changed(PathBuf),
    /// A batch that was valid when indexed can no longer be decompressed.
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    /// A record that was valid when indexed can no longer be parsed.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// A record and where it was found.
pub struct CataloguedRecord<'a> {
    /// The segment file that contains the record.
    pub file: &'a SourceFile,
    /// The catalogue entry that covers this record and its neighbours from the same producer.
    pub entry: &'a Entry,
    /// The index of the record among those that `entry` covers, from 0.
    pub number: u32,
    /// The record's Kafka offset in its partition.
    pub offset: i64,
    /// The record.
    pub view: RecordView<'a>,
}

/// Calls `visit` with every record of `catalogue`, in its order, until that returns an error.
///
/// # Errors
///
/// The error of `visit`, or a [`ReadError`].
pub fn for_each<E: From<ReadError>>(
    catalogue: &Catalogue,
    mut visit: impl FnMut(&CataloguedRecord<'_>) -> Result<(), E>,
) -> Result<(), E> {
    for_each_with_origin(catalogue, |record, _origin| visit(record))
}

/// Like [`for_each`], and also passes the client and host that logged each record, if known.
pub(crate) fn for_each_with_origin<E: From<ReadError>>(
    catalogue: &Catalogue,
    visit: impl FnMut(&CataloguedRecord<'_>, Option<Origin<'_>>) -> Result<(), E>,
) -> Result<(), E> {
    for_each_stored(catalogue, |index| open(&catalogue.files[index]), visit).map(drop)
}

/// Like [`for_each_with_origin`], but tolerates deleted files. `open` opens the file with the given
/// index in the catalogue, or returns `None` to skip it. Returns whether any file was skipped.
pub(crate) fn for_each_stored<E: From<ReadError>>(
    catalogue: &Catalogue,
    open: impl Fn(usize) -> Result<Option<SegmentReader>, SourceError>,
    mut visit: impl FnMut(&CataloguedRecord<'_>, Option<Origin<'_>>) -> Result<(), E>,
) -> Result<bool, E> {
    let mut readers = Readers::default();
    let mut has_skipped = false;
    let mut scratch = Vec::new();

    // Read a batch once for all its consecutive entries, because a crafted batch can have one entry
    // per record.
    let same_batch = |a: &Entry, b: &Entry| (a.file, a.position) == (b.file, b.position);
    for entries in catalogue.entries.chunk_by(same_batch) {
        let Entry { file: index, position, .. } = entries[0];
        let file = &catalogue.files[index];
        let Some(batch) = readers.read(index, file, position, || open(index))? else {
            has_skipped = true;
            continue;
        };

        let records = survey::uncompressed(&batch.header, batch.body, &mut scratch);
        let records = RecordIter::new(&batch.header, records.map_err(ReadError::from)?);
        let mut views = records.clone();
        let mut next = 0;
        let mut origin = None;
        for entry in entries {
            if entry.index < next {
                views = records.clone();
                next = 0;
            }

            let end = entry.index.saturating_add(entry.count);
            for (index, view) in (next..end).zip(views.by_ref()) {
                let view = view.map_err(ReadError::from)?;
                // The record with the origin may be a duplicate, which no entry covers.
                if batch::identity(&view).is_some() {
                    origin = Origin::of(&view);
                }

                let Some(number) = index.checked_sub(entry.index) else { continue };
                let origin = origin.filter(|_| entry.owner != Owner::Foreign);
                let offset = batch.header.base_offset.saturating_add(view.offset_delta.into());
                visit(&CataloguedRecord { file, entry, number, offset, view }, origin)?;
            }
            next = end;
        }
    }
    Ok(has_skipped)
}

fn open(file: &SourceFile) -> Result<Option<SegmentReader>, SourceError> {
    SegmentReader::open(&file.path).map(Some).map_err(source::error_at(&file.path))
}

/// A cache of open segment readers, keyed by file index.
#[derive(Default)]
pub(crate) struct Readers(HashMap<usize, SegmentReader>);

impl Readers {
    /// Reads the batch at byte `position` of `file`, which is cached under `index`. Returns `None`
    /// if the file was deleted after it was listed.
    pub(crate) fn listed_batch(
        &mut self,
        index: usize,
        file: &ListedFile,
        position: u64,
    ) -> Result<Option<StoredBatch<'_>>, ReadError> {
        self.read(index, &file.source, position, || file.open())
    }

    /// Returns whether the batch at `position` of the file with this `index` is in a block of a
    /// compressed segment that is already decompressed.
    pub(crate) fn has_decompressed(&self, index: usize, position: u64) -> bool {
        self.0.get(&index).is_some_and(|reader| reader.has_decompressed(position))
    }

    fn read(
        &mut self,
        index: usize,
        file: &SourceFile,
        position: u64,
        open: impl FnOnce() -> Result<Option<SegmentReader>, SourceError>,
    ) -> Result<Option<StoredBatch<'_>>, ReadError> {
        // The file has grown since the cached reader opened it, so open it again.
        if self.0.get(&index).is_some_and(|reader| reader.ends_before(position)) {
            self.0.remove(&index);
        }
        if self.0.len() >= OPEN_FILES_MAX && !self.0.contains_key(&index) {
            self.0.clear();
        }

        let reader = match self.0.entry(index) {
            hash_map::Entry::Occupied(open) => open.into_mut(),
            hash_map::Entry::Vacant(closed) => match open()? {
                Some(reader) => closed.insert(reader),
                None => return Ok(None),
            },
        };

        reader.seek(position).map_err(source::error_at(&file.path))?;
        match reader.next_found().map_err(source::error_at(&file.path))? {
            Some(Found::Batch(batch)) => Ok(Some(batch)),
            _changed => Err(ReadError::Changed(file.path.clone())),
        }
    }
}
