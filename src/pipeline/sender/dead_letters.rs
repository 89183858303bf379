//! Saves permanently rejected records as files of Kafka record batches, for inspection and replay.
//!
//! ```text
//! <spool root>/<name>/dead-letters/<instance>/<topic>-<partition>/<20 digits>.log
//! ```
//!
//! An instance's directory has the layout of a receiver's, so `logdrive cat` and `verify` can read
//! it. The files outlive the client's slot, and all instances of an application share one quota.
//!
//! Invariants:
//!
//! * When [`DeadLetters::keep`] succeeds, the records and the file's name are synced.
//! * A file holds whole batches. A torn batch at its end is truncated when the file is next opened.
//! * A replay claims the active segment by renaming it, without a lock. An append counts only if
//!   the file still has its name afterwards, and is otherwise repeated in a new file.
//!
//! A crash after `keep` but before the spool stores the outcome can save a record twice. Readers
//! detect the duplicate by its instance ID and record number.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use thiserror::Error;

use crate::batch;
use crate::pipeline::sender::payload::Payload;
use crate::primitives::ids::{InstanceId, Moment};
use crate::primitives::names;
use crate::storage::segments::layout::TopicPartition;
use crate::storage::segments::{End, Segment, layout};
use crate::sys::fs::file;

/// The name of the dead letter directory, which is next to an application's slot directories.
pub const DEAD_LETTERS_DIR: &str = "dead-letters";
/// The record header that holds the error's name and code, and the server's message.
pub const REJECTED_HEADER: &[u8] = b"logdrive.rejected";
/// The number in the name of the dead letter file that a client appends to. A replay takes the file
/// over by renaming it to a higher number. Number 0 is left to older versions of logdrive, which
/// lose records if their open file is renamed.
pub const ACTIVE_SEGMENT: u64 = 1;
/// How often appending dead letters is tried. A concurrent replay can make two attempts fail: one
/// by renaming the file, and one by removing its directory.
const ATTEMPTS: usize = 3;
/// After a scan of the dead letter directory has found its quota exhausted, the directory is
/// normally not scanned again for this long.
const RESCAN_INTERVAL: Duration = Duration::from_secs(1);

/// Why a dead letter could not be saved.
#[derive(Debug, Error)]
pub(crate) enum KeepError {
    #[error(
        "the dead letter quota is exhausted ({used} of {bytes_max} bytes); replay them or raise \
         dead_letters.bytes_max"
    )]
    Full { used: u64, bytes_max: u64 },
    #[error("cannot write {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// The open dead letter file of one partition, and the offset of the next record in it.
#[derive(Debug)]
struct DeadLetterFile {
    segment: Segment,
    next_offset: u64,
}

/// The result of a directory scan that found the dead letter quota exhausted. It is cached, so that
/// not every rejected batch causes another scan.
#[derive(Debug)]
struct FullScan {
    at: Moment,
    /// The largest dead letter file at the time of the directory scan. Replaying dead letters
    /// deletes their files, so if this one is gone, the quota may have room again. Checking that
    /// takes one system call instead of another scan.
    largest_file: Option<PathBuf>,
}

impl FullScan {
    fn is_valid(&self, now: Moment) -> bool {
        now.since(self.at) < RESCAN_INTERVAL
            && self.largest_file.as_deref().is_none_or(Path::exists)
    }
}

/// Writes the dead letters of one client.
#[derive(Debug)]
pub(crate) struct DeadLetters {
    dir: PathBuf,
    bytes_max: u64,
    /// The size of all files under `dir`; `None` until the first dead letter causes a scan.
    used: Option<u64>,
    full_scan: Option<FullScan>,
    open: HashMap<PathBuf, DeadLetterFile>,
}

/// The maximum number of open dead letter files. All are closed when it is reached.
const OPEN_MAX: usize = 16;

impl DeadLetters {
    /// Creates a writer below `application_dir`, which is `<spool root>/<name>`. No file is
    /// accessed until the first dead letter.
    pub(crate) fn new(application_dir: &Path, bytes_max: u64) -> Self {
        let dir = application_dir.join(DEAD_LETTERS_DIR);
        Self { dir, bytes_max, used: None, full_scan: None, open: HashMap::new() }
    }

    /// Saves a rejected batch, or parts of one. Blocks until they are synced.
    pub(crate) fn keep(
        &mut self,
        now: Moment,
        instance: InstanceId,
        topic: &str,
        partition: i32,
        mut parts: &[Payload],
    ) -> Result<(), KeepError> {
        self.reserve(now, parts.iter().map(|part| part.bytes() as u64).sum())?;

        // Only a corrupt spool can hold an invalid topic name.
        let topic = if names::is_topic(topic) { topic } else { "unnamed" };
        let partition = partition.max(0).cast_unsigned();
        let partition = TopicPartition { topic: topic.to_owned(), partition };
        let dir = self.dir.join(instance.to_string()).join(partition.directory_name());

        let mut attempt = 1;
        while let Err(source) = self.append(&dir, &mut parts) {
            // Reopening cuts off a partly written batch.
            self.open.remove(&dir);
            let path = dir.join(layout::segment_name(ACTIVE_SEGMENT));
            if attempt == ATTEMPTS || path.exists() {
                return Err(KeepError::Io { path, source });
            }
            attempt += 1;
        }
        Ok(())
    }

    /// Counts `bytes` against the quota, if they fit.
    fn reserve(&mut self, now: Moment, bytes: u64) -> Result<(), KeepError> {
        let fits = |used: u64| used + bytes <= self.bytes_max;
        let is_known_full = || self.full_scan.as_ref().is_some_and(|scan| scan.is_valid(now));

        // A replay may have freed space.
        self.used.take_if(|used| !fits(*used) && !is_known_full());
        let used = self.used.get_or_insert_with(|| {
            let (used, largest_file) = scan(&self.dir);
            self.full_scan = (!fits(used)).then_some(FullScan { at: now, largest_file });
            used
        });

        if !fits(*used) {
            return Err(KeepError::Full { used: *used, bytes_max: self.bytes_max });
        }
        *used += bytes;
        Ok(())
    }

    /// Appends and syncs `parts`. After an error, `parts` holds those that are not saved.
    fn append(&mut self, dir: &Path, parts: &mut &[Payload]) -> io::Result<()> {
        if !self.open.get(dir).is_some_and(|letters| letters.segment.is_in_place()) {
            if self.open.len() >= OPEN_MAX {
                self.open.clear();
            }
            self.open.insert(dir.to_owned(), DeadLetterFile::open(dir)?);
        }

        let Some(letters) = self.open.get_mut(dir) else { return Ok(()) };
        let mut written = 0;
        let mut result = Ok(());
        for part in parts.iter() {
            result = letters.append(part);
            if result.is_err() {
                break;
            }
            written += 1;
        }

        letters.segment.sync_bytes()?;
        letters.segment.mark_synced();
        *parts = &parts[written..];
        result
    }
}

impl DeadLetterFile {
    fn open(partition_dir: &Path) -> io::Result<Self> {
        let dirs: Vec<&Path> = partition_dir.ancestors().take(3).collect();
        for dir in dirs.iter().rev() {
            file::create_private_directory(dir)?;
        }

        let path = partition_dir.join(layout::segment_name(ACTIVE_SEGMENT));
        let letters = if path.try_exists()? {
            Self::reopen(path)?
        } else {
            Self {
                segment: Segment::create(partition_dir, ACTIVE_SEGMENT)?,
                next_offset: ACTIVE_SEGMENT,
            }
        };

        for dir in dirs.iter().chain(&partition_dir.ancestors().nth(3)) {
            file::sync_directory(dir)?;
        }
        Ok(letters)
    }

    fn reopen(path: PathBuf) -> io::Result<Self> {
        let End { bytes, next_offset } = End::find(&path, ACTIVE_SEGMENT, |_batch, _offset| {})?;
        let mut segment = Segment::existing(path, ACTIVE_SEGMENT, bytes);
        segment.cut()?;
        Ok(Self { segment, next_offset })
    }

    fn append(&mut self, batch: &Payload) -> io::Result<()> {
        let mut header = batch.header();
        let body_bytes = batch.body().len() as u32;
        batch::bind(&mut header, batch.body_crc(), body_bytes, -1, -1, -1);
        let end = self.next_offset + u64::from(batch.record_count());
        self.segment.append(header, batch.body(), self.next_offset..end)?;
        self.next_offset = end;
        Ok(())
    }
}

/// Returns the total size of the dead letter files, which are at
/// `dir/<instance>/<topic>-<partition>/`, and the path of the largest one. Unreadable entries are
/// skipped.
fn scan(dir: &Path) -> (u64, Option<PathBuf>) {
    let list = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
    let mut total = 0;
    let mut largest = None;
    for instance in list(dir) {
        for partition in Vec::from_iter(list(&instance.path())) {
            for file in Vec::from_iter(list(&partition.path())) {
                let Ok(metadata) = file.metadata() else { continue };
                total += metadata.len();
                largest = largest.max(Some((metadata.len(), file.path())));
            }
        }
    }
    (total, largest.map(|(_, path)| path))
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use super::*;

    #[test]
    fn a_full_directory_is_rescanned_after_an_interval_or_once_its_largest_file_is_gone() {
        let root = tempfile::tempdir().unwrap();
        let mut letters = DeadLetters::new(root.path(), 100);
        let dir = letters.dir.join("instance/topic-0");
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("small"), [0; 30]).unwrap();
        fs::write(dir.join("large"), [0; 70]).unwrap();
        let start = Moment(1);
        let later = Moment(1).after(RESCAN_INTERVAL);
        assert!(letters.reserve(start, 30).is_err());
        fs::remove_file(dir.join("small")).unwrap();
        assert!(letters.reserve(start, 30).is_err());
        assert!(letters.reserve(later, 30).is_ok());

        assert!(letters.reserve(later, 50).is_err());
        fs::remove_file(dir.join("large")).unwrap();
        assert!(letters.reserve(later, 50).is_ok());
    }
}
