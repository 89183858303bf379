//! Reports input that was dropped before it got a record number.
//!
//! Each reason gets a random instance ID, under which its drops are numbered from 0. A normal loss
//! record then reports the whole range, so `verify` shows it and a repeated report is harmless.
//! With each report, the instance gets an exact end, which has the sidecar's name and host.
//!
//! Drops mostly happen while the spool is full, so uncommitted reports are also kept in a file (a
//! sequence of loss headers) for the next run. The bytes of lost files are in a second one, because
//! earlier releases take all of the first for loss headers.

use std::path::{Path, PathBuf};
use std::{fs, io};

use logdrive::internals::cli::accounting::{
    Cause, DropReason, Loss, LostTotal, StreamId, loss, lost_total,
};
use logdrive::internals::cli::record::Record;
use logdrive::internals::cli::source::{EndReporter, Slice};
use logdrive::internals::cli::sys::file::remove_if_exists;
use logdrive::{InstanceId, Severity};

use crate::inspect::lost_bytes;

/// The name of the first file in `@sources`.
pub(super) const DROPS_FILE: &str = "drops";
/// Maximum number of reports taken over from earlier runs.
const INHERITED_MAX: usize = 1_024;
/// The extension of the second file, and the length of its entries: an instance ID and a count.
const BYTES_EXTENSION: &str = "bytes";
const BYTES_ENTRY_LENGTH: usize = 24;

struct Entry {
    loss: Loss,
    /// The unread bytes of lost files. If there are any, the number of records is an estimate.
    file_bytes: u64,
    is_inherited: bool,
    /// The number of dropped records that the newest loss report states.
    reported: u64,
    /// The number of dropped records stated by the newest loss report that has reached the spool.
    committed: u64,
}

impl Entry {
    fn new(loss: Loss, file_bytes: u64) -> Self {
        Self { loss, file_bytes, is_inherited: false, reported: 0, committed: 0 }
    }

    fn describe(&self) -> String {
        let count = self.loss.count();
        let cause = self.loss.cause.name();
        let instance = self.loss.instance;
        let text = format!(
            "logdrive: the sidecar dropped {count} input records in total ({cause}) as {instance}"
        );
        match self.file_bytes {
            0 => text,
            bytes => format!("{text}; that is an estimate for {bytes} unread bytes of files"),
        }
    }
}

/// The drop counts of one pipeline, and their loss reports.
#[derive(Default)]
pub(super) struct DropReports {
    entries: Vec<Entry>,
    path: Option<PathBuf>,
    /// What the file at `path` contains now, so that identical content is not written again.
    saved: Vec<u8>,
}

impl DropReports {
    /// Takes over the reports that an earlier run left at `path`.
    pub(crate) fn load(&mut self, path: PathBuf) {
        self.saved = fs::read(&path).unwrap_or_default();
        let headers = self.saved.as_chunks::<{ loss::HEADER_BYTES }>().0.iter().take(INHERITED_MAX);
        let losses = headers.filter_map(|header| Loss::from_header(header, InstanceId([0; 16])));

        let sizes = fs::read(path.with_extension(BYTES_EXTENSION)).unwrap_or_default();
        for loss in losses {
            let mut entries = sizes.as_chunks::<BYTES_ENTRY_LENGTH>().0.iter();
            let size = entries.find_map(|it| it.strip_prefix(&loss.instance.0)?.first_chunk());
            let file_bytes = size.map_or(0, |size| u64::from_le_bytes(*size));
            self.entries.push(Entry { is_inherited: true, ..Entry::new(loss, file_bytes) });
        }
        self.path = Some(path);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn add(&mut self, reason: DropReason, count: u64, file_bytes: u64) {
        let cause = Cause::Dropped(reason);
        match self.entries.iter_mut().find(|one| !one.is_inherited && one.loss.cause == cause) {
            Some(entry) => {
                entry.loss.records.end += count;
                entry.file_bytes += file_bytes;
            }
            None => {
                let mut id = [reason as u8; 16];
                // The pipeline got its own ID the same way, so this does not fail.
                let _ = getrandom::fill(&mut id);
                let loss = Loss { instance: InstanceId(id), records: 0..count, cause };
                self.entries.push(Entry::new(loss, file_bytes));
            }
        }
    }

    /// Returns a loss record for each count that has grown since its last report.
    pub(crate) fn report(&mut self, ticks: u64, ends: &EndReporter) -> Slice {
        let mut slice = Slice::default();
        for entry in self.entries.iter_mut().filter(|one| one.reported < one.loss.count()) {
            entry.reported = entry.loss.count();
            let count = entry.reported;
            let Loss { instance, cause, .. } = entry.loss;
            let total = LostTotal { instance, cause, total: count, end: 0 }.to_string();
            let header = entry.loss.to_header();
            let file_bytes = entry.file_bytes.to_string();

            let mut attributes =
                vec![(loss::HEADER_NAME, &header[..]), (lost_total::HEADER_NAME, total.as_bytes())];
            if entry.file_bytes > 0 {
                attributes.push((lost_bytes::HEADER_NAME, file_bytes.as_bytes()));
            }

            ends.report(&entry.loss);
            slice.push(&Record {
                severity: Severity::Error,
                stream: StreamId(0),
                ticks,
                key: None,
                attributes: &attributes,
                body: entry.describe().as_bytes(),
            });
        }
        slice
    }

    /// Records that all reports so far are in the spool.
    pub(crate) fn commit(&mut self) {
        for entry in &mut self.entries {
            entry.committed = entry.reported;
        }
    }

    /// Writes the uncommitted reports to the file, if they have changed.
    pub(crate) fn save(&mut self) -> io::Result<()> {
        let pending = self.entries.iter().filter(|one| one.committed < one.loss.count());
        let bytes: Vec<u8> = pending.clone().flat_map(|entry| entry.loss.to_header()).collect();
        let Some(path) = &self.path else { return Ok(()) };
        if bytes == self.saved {
            return Ok(());
        }

        let mut sizes = Vec::new();
        for entry in pending.filter(|entry| entry.file_bytes > 0) {
            sizes.extend(entry.loss.instance.0);
            sizes.extend(entry.file_bytes.to_le_bytes());
        }

        replace(&path.with_extension(BYTES_EXTENSION), &sizes)?;
        replace(path, &bytes)?;
        self.saved = bytes;
        Ok(())
    }
}

/// Gives the file at `path` this content, or removes it if there is none.
fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    if content.is_empty() {
        return remove_if_exists(path);
    }

    let temporary = path.with_extension("new");
    fs::write(&temporary, content)?;
    fs::rename(&temporary, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_lost_files_outlast_restarts_until_they_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        let start = || {
            let mut reports = DropReports::default();
            reports.load(dir.path().join("drops"));
            reports
        };
        for (records, bytes) in [(3, 700), (1, 0), (50, 9000)] {
            let mut reports = start();
            reports.add(DropReason::Unreadable, records, bytes);
            reports.save().unwrap();
        }

        let mut reports = start();
        let found =
            Vec::from_iter(reports.entries.iter().map(|it| (it.loss.count(), it.file_bytes)));
        assert_eq!(found, [(3, 700), (1, 0), (50, 9000)]);
        let golden = [&reports.entries[0].loss.instance.0[..], &[0xbc, 2, 0, 0, 0, 0, 0, 0]];
        assert!(fs::read(dir.path().join("drops.bytes")).unwrap().starts_with(&golden.concat()));

        for entry in &mut reports.entries {
            entry.committed = entry.loss.count();
        }
        reports.save().unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
