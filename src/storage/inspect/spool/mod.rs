//! Reports the backlog of a spool without locking or modifying it.
//!
//! The owning process may be rewriting and renaming segments meanwhile. Each file is therefore read
//! at a different instant, and one that is deleted or recycled during the read is skipped. Only
//! unresolved records are counted, validated by the same checksums as in recovery. Records that are
//! still in the arena's rings are not counted.

mod segment;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::batch::Header;
use crate::primitives::ids::InstanceId;
use crate::primitives::sort;
use crate::storage::inspect::source;
use crate::storage::inspect::source::SourceError;
use crate::storage::inspect::spool::segment::{Contents, Stored};
use crate::storage::spool;
use crate::storage::spool::ledger;
use crate::storage::spool::send_log::{SavedBatch, SendLog};
use crate::sys::fs::file;

/// A summary of the pending data in one spool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SpoolView {
    /// The number of segment files.
    pub segments: u64,
    /// The total size of the segment files, which are preallocated.
    pub segment_bytes: u64,
    /// The number of unacknowledged batches.
    pub batches: u64,
    /// The number of records in unacknowledged batches that are neither delivered nor counted as
    /// lost.
    pub records: u64,
    /// The bytes that the unacknowledged batches occupy in the spool, including their frame
    /// headers.
    pub bytes: u64,
    /// The timestamp of the oldest pending batch's first record, in Unix milliseconds.
    pub oldest_ms: Option<i64>,
    /// The pending batches that already have Kafka sequence numbers, and so may have reached the
    /// server. There is one item for each producer ID, epoch and partition.
    pub bound: Vec<Bound>,
    /// Each unreadable file, with a description of the problem.
    pub problems: Vec<(PathBuf, String)>,
    /// The number of unreadable files that an earlier recovery moved to the quarantine directory.
    pub quarantined: u64,
}

/// A summary of the pending batches that have Kafka sequence numbers for one producer ID, epoch and
/// partition. A retry uses the same numbers, so that the server can detect duplicates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bound {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Kafka's producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub epoch: i16,
    /// The lowest sequence number.
    pub first_sequence: i32,
    /// The sequence number of the last record of the last batch.
    pub last_sequence: i32,
    /// The number of batches.
    pub batches: u64,
}

/// Reads the spool of `instance` in `dir`.
///
/// # Errors
///
/// When the directory cannot be listed. Errors in single files are returned in
/// `SpoolView::problems`.
pub fn read(dir: &Path, instance: InstanceId) -> Result<SpoolView, SourceError> {
    let mut unlimited = u64::MAX;
    read_within(dir, instance, &mut unlimited).map(|(view, _is_whole)| view)
}

/// Like [`read`], but reads no further segment once it has used up `budget_bytes`. Also returns
/// whether the view has all records.
pub(crate) fn read_within(
    dir: &Path,
    instance: InstanceId,
    budget_bytes: &mut u64,
) -> Result<(SpoolView, bool), SourceError> {
    let mut reader = Reader::new(dir, instance);
    let mut paths = segment_paths(dir)?.into_iter();
    while reader.view.segment_bytes < *budget_bytes
        && let Some(path) = paths.next()
    {
        reader.add(path, instance, &mut |_| {});
    }
    *budget_bytes = budget_bytes.saturating_sub(reader.view.segment_bytes);

    let quarantine = fs::read_dir(dir.join(spool::QUARANTINE_DIR));
    reader.view.quarantined = quarantine.map_or(0, |entries| entries.count() as u64);
    reader.view.bound = reader.bound.into_values().collect();

    let is_whole = paths.len() == 0 && reader.view.problems.is_empty();
    Ok((reader.view, is_whole))
}

/// A batch with records that are neither delivered nor counted as lost.
pub struct PendingBatch<'a> {
    /// The batch's topic.
    pub topic: &'a str,
    /// The Kafka batch header.
    pub header: &'a [u8],
    /// The records, which may be compressed.
    pub body: &'a [u8],
    /// The number of the batch's first record in its spool.
    pub first_record: u64,
    /// The numbers of the pending records, in ascending order.
    pub pending: &'a [std::ops::Range<u64>],
}

/// Calls `visit` with each pending batch of `instance` in `dir`, oldest first, until that returns
/// an error. Returns whether the whole spool was readable. One that is gone is empty.
pub fn for_each_batch<E>(
    dir: &Path,
    instance: InstanceId,
    visit: &mut dyn FnMut(&PendingBatch<'_>) -> Result<(), E>,
) -> Result<bool, E> {
    let Ok(paths) = segment_paths(dir) else { return Ok(!dir.exists()) };
    let mut reader = Reader::new(dir, instance);

    for path in paths {
        let mut visited = Ok(());
        reader.add(path, instance, &mut |stored| {
            let Stored { topic, batch_header: header, body, outcomes, .. } = stored;
            let pending = Vec::from_iter(outcomes.unresolved(&outcomes.records()));
            let first_record = stored.header.first_record;
            if visited.is_ok() {
                visited =
                    visit(&PendingBatch { topic, header, body, first_record, pending: &pending });
            }
        });
        visited?;
    }
    Ok(reader.view.problems.is_empty())
}

/// Returns whether the spool in `dir` is gone or has no segment, although it has not released all
/// records below `end`.
pub(crate) fn lacks_segments(dir: &Path, end: u64) -> bool {
    let Ok(paths) = segment_paths(dir) else { return matches!(dir.try_exists(), Ok(false)) };
    if !paths.is_empty() {
        return false;
    }

    // The ledger is stored before a segment is removed, so it is read after the listing.
    let path = dir.join(ledger::LEDGER_FILE);
    let file = file::open_private(&path, fs::OpenOptions::new().read(true));
    match file.and_then(|file| ledger::read(&file)) {
        Ok(found) => found.is_none_or(|(_, ledger)| ledger.records < end),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Lists the segment files in `dir`, oldest first.
fn segment_paths(dir: &Path) -> Result<Vec<PathBuf>, SourceError> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir).map_err(source::error_at(dir))? {
        let path = entry.map_err(source::error_at(dir))?.path();
        if path.extension().is_some_and(|extension| extension == spool::SEGMENT_EXTENSION) {
            paths.push(path);
        }
    }
    sort::ascending(&mut paths);
    Ok(paths)
}

#[derive(Default)]
struct Reader {
    view: SpoolView,
    bound: BTreeMap<(String, i32, i64, i16), Bound>,
    scratch: Vec<u8>,
    /// Segment files up to this number are ignored. The spool has freed them or replaced them by
    /// compaction, but may not have removed them yet.
    obsolete_through: u64,
    /// The unacknowledged Kafka batches in the send log, keyed by the number of their first record.
    saved: BTreeMap<u64, SavedBatch>,
    /// Marks the spool frames whose sequence numbers were already counted from the send log, so
    /// that their own send state is not counted too. Holds a record number from each such frame.
    saved_frames: BTreeSet<u64>,
}

impl Reader {
    fn new(dir: &Path, instance: InstanceId) -> Self {
        let mut reader = Self::default();
        let path = dir.join(ledger::LEDGER_FILE);
        match reader.read_ledger(&path, instance) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                reader.view.problems.push((path, segment::Problem::Io(error).to_string()));
            }
            _read_or_absent => {}
        }
        reader
    }

    fn read_ledger(&mut self, path: &Path, instance: InstanceId) -> io::Result<()> {
        let file = file::open_private(path, fs::OpenOptions::new().read(true))?;
        let Some((_, ledger)) = ledger::read(&file)? else { return Ok(()) };
        if ledger.instance != instance {
            return Ok(());
        }
        self.obsolete_through = ledger.released_through;

        let (_, saved) = SendLog::read(&file)?;
        for (_, batch) in saved {
            if batch.outcome.is_none() {
                self.saved.insert(batch.records[0].start, batch);
            }
        }
        Ok(())
    }

    /// Adds the segment at `path` to the view, and calls `visit` with its pending batches.
    fn add(&mut self, path: PathBuf, instance: InstanceId, visit: &mut dyn FnMut(&Stored<'_>)) {
        let mut scratch = std::mem::take(&mut self.scratch);
        match segment::read(&path, instance, &mut scratch) {
            Ok(None) => {}
            Ok(Some(contents)) => {
                self.view.segments += 1;
                self.view.segment_bytes += contents.file_bytes();
                self.add_contents(&path, &contents, visit);
            }
            Err(problem) => self.view.problems.push((path, problem.to_string())),
        }
        self.scratch = scratch;
    }

    fn add_contents(
        &mut self,
        path: &Path,
        contents: &Contents<'_>,
        visit: &mut dyn FnMut(&Stored<'_>),
    ) {
        let segments = contents.segments();
        if *segments.start() <= self.obsolete_through {
            return;
        }

        if segments.end() > segments.start() {
            self.obsolete_through = *segments.end();
        }

        let damaged = contents.visit(|stored| {
            self.add_batch(&stored);
            visit(&stored);
        });
        if damaged > 0 {
            let problem = format!("{damaged} bytes among its batches are unreadable");
            self.view.problems.push((path.to_owned(), problem));
        }
    }

    fn add_batch(&mut self, stored: &Stored<'_>) {
        let view = &mut self.view;
        view.batches += 1;
        view.records += stored.outcomes.unresolved_count();
        view.bytes += u64::from(stored.header.frame_bytes);

        let sealed = Header::decode(stored.batch_header);
        let time = sealed.map_or(stored.header.max_timestamp, |sealed| sealed.base_timestamp);
        view.oldest_ms = Some(view.oldest_ms.map_or(time, |oldest| oldest.min(time)));

        let records = stored.outcomes.records();
        let saved = Vec::from_iter(self.saved.extract_if(records.clone(), |_, _| true));
        for (_, batch) in saved {
            self.add_bound(stored.topic, &batch);
            self.saved_frames.extend(batch.records.iter().map(|it| it.start));
        }

        // Earlier releases saved Kafka sequence numbers in the frame. Recovery copies them to the
        // send log, so use the frame's copy only if the send log has none.
        let is_progress = |it: &spool::SendState| {
            it.producer_id < 0 && it.part != spool::SplitProgress::default()
        };
        let is_saved = self.saved_frames.range(records.clone()).next().is_some();
        if let Some(send_state) = stored.send_state.filter(|it| !is_saved && !is_progress(it)) {
            let spool::SendState { partition, producer_id, epoch, base_sequence, .. } = send_state;
            let records = vec![records];
            let rest = SavedBatch::default();
            let batch =
                SavedBatch { records, partition, producer_id, epoch, base_sequence, ..rest };
            self.add_bound(stored.topic, &batch);
        }
    }

    fn add_bound(&mut self, topic: &str, batch: &SavedBatch) {
        let SavedBatch { partition, producer_id, epoch, base_sequence, .. } = *batch;
        let records = i32::try_from(batch.record_count()).unwrap_or(i32::MAX);
        let last_sequence = base_sequence.saturating_add(records - 1);

        let key = (topic.to_owned(), partition, producer_id, epoch);
        let bound = self.bound.entry(key).or_insert_with(|| Bound {
            topic: topic.to_owned(),
            partition,
            producer_id,
            epoch,
            first_sequence: base_sequence,
            last_sequence,
            batches: 0,
        });

        bound.first_sequence = bound.first_sequence.min(base_sequence);
        bound.last_sequence = bound.last_sequence.max(last_sequence);
        bound.batches += 1;
    }
}

#[cfg(test)]
mod tests;
