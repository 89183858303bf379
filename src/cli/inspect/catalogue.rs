//! An index of the records in several directories, in logging order and without duplicates.
//!
//! Each entry covers consecutive records of one batch, so the index takes about 64 bytes per batch.
//! Instances are ordered by their oldest record, and their records by number, so a producer's order
//! holds across directories. Records from producers other than logdrive follow, by directory,
//! partition and offset.

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;

use logdrive::InstanceId;
use logdrive::internals::cli::segments::layout::TopicPartition;
use logdrive::internals::cli::segments::snapshot::ListedFile;
use logdrive::internals::cli::segments::source::{SourceError, SourceFile};
use logdrive::internals::cli::segments::survey::{Owner, Run};
use logdrive::internals::cli::segments::{Found, StoredBatch, snapshot, source, survey};

use crate::inspect::duplicates::ForeignBatchId;

/// The location of consecutive records that are in the same batch and have the same producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Index of the file in [`Catalogue::files`].
    pub file: usize,
    /// The byte position of the batch in the file.
    pub position: u64,
    /// The index, within the batch, of this entry's first record.
    pub index: u32,
    /// The number of records.
    pub count: u32,
    /// The producer of the records.
    pub owner: Owner,
}

/// An index of the records in a set of segment files, in logging order and without duplicates.
#[derive(Debug, Default)]
pub struct Catalogue {
    /// The segment files.
    pub files: Vec<SourceFile>,
    /// The locations of the records, ordered by instance and then by record number. Records from
    /// producers other than logdrive come last.
    pub entries: Vec<Entry>,
    /// The number of unreadable batches and damaged byte ranges. An incomplete batch at the end of
    /// a partition's last segment does not count.
    pub damaged: u64,
}

impl Catalogue {
    /// Indexes the records in the receiver directories `dirs`. If `topic` is given, other topics
    /// are skipped.
    ///
    /// # Errors
    /// When a directory or file cannot be read.
    pub fn of(dirs: &[PathBuf], topic: Option<&str>) -> Result<Self, SourceError> {
        Self::of_files(source::files(dirs, topic)?)
    }

    pub(crate) fn of_files(files: Vec<SourceFile>) -> Result<Self, SourceError> {
        Self::of_snapshot(&snapshot::measure(files)?).map(|(catalogue, _)| catalogue)
    }

    /// Builds the catalogue, and also returns whether a file was deleted before it was read.
    pub(crate) fn of_snapshot(files: &[ListedFile]) -> Result<(Self, bool), SourceError> {
        let mut builder = Builder::default();
        let mut partitions = PartitionNumbers::default();
        let mut has_skipped = false;
        for (number, file) in files.iter().enumerate() {
            let partition = partitions.of(file);
            let exists = file.walk(0, |found| match found {
                Found::Batch(batch) => builder.add(number, partition, batch),
                Found::Torn { .. } if file.source.is_last => {}
                Found::Damaged { .. } | Found::Torn { .. } => builder.damaged += 1,
            })?;
            has_skipped |= !exists && file.bytes > 0;
        }

        let files = files.iter().map(|it| it.source.clone()).collect();
        let damaged = builder.damaged;
        Ok((Self { files, entries: builder.finish(), damaged }, has_skipped))
    }
}

#[derive(Default)]
struct Builder {
    entries: Vec<Entry>,
    oldest: HashMap<InstanceId, i64>,
    foreign: HashSet<ForeignBatchId>,
    damaged: u64,
    scratch: Vec<u8>,
}

impl Builder {
    fn add(&mut self, file: usize, partition: usize, batch: &StoredBatch<'_>) {
        let header = &batch.header;
        let Ok(survey) = survey::survey(header, batch.body, &mut self.scratch) else {
            self.damaged += 1;
            return;
        };

        for run in survey.runs {
            let is_new = match run.owner {
                Owner::Ours { instance, .. } => {
                    let oldest = self.oldest.entry(instance).or_insert(header.base_timestamp);
                    *oldest = header.base_timestamp.min(*oldest);
                    true
                }
                Owner::Foreign => match ForeignBatchId::of(header, run.index, partition) {
                    Some(id) => self.foreign.insert(id),
                    None => true,
                },
            };
            if is_new {
                let Run { index, count, owner } = run;
                self.entries.push(Entry { file, position: batch.position, index, count, owner });
            }
        }
    }

    fn finish(mut self) -> Vec<Entry> {
        let oldest = &self.oldest;
        // The sort is stable, so foreign entries stay in file order.
        self.entries.sort_by_key(|entry| match entry.owner {
            Owner::Ours { instance, first_record } => {
                let age = oldest.get(&instance).copied().unwrap_or(i64::MAX);
                (0, age, instance, first_record)
            }
            Owner::Foreign => (1, 0, InstanceId([0; 16]), 0),
        });
        remove_duplicates(&mut self.entries);
        self.entries
    }
}

/// Trims from the sorted entries those records that an earlier entry already covers.
fn remove_duplicates(entries: &mut Vec<Entry>) {
    let mut current: Option<InstanceId> = None;
    let mut next = 0u64;
    entries.retain_mut(|entry| {
        let Owner::Ours { instance, first_record } = entry.owner else { return true };
        if current != Some(instance) {
            current = Some(instance);
            next = 0;
        }

        let repeated = next.saturating_sub(first_record);
        let end = first_record.saturating_add(entry.count.into());
        next = next.max(end);
        let Some(skip) = u32::try_from(repeated).ok().filter(|skip| *skip < entry.count) else {
            return false;
        };

        entry.index += skip;
        entry.count -= skip;
        entry.owner = Owner::Ours { instance, first_record: first_record + u64::from(skip) };
        true
    });
}

/// Assigns numbers to partitions by name, so that a partition has the same number in every
/// directory.
#[derive(Default)]
struct PartitionNumbers(HashMap<TopicPartition, usize>);

impl PartitionNumbers {
    fn of(&mut self, file: &ListedFile) -> usize {
        let next = self.0.len();
        *self.0.entry(file.source.partition.clone()).or_insert(next)
    }
}
