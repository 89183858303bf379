//! Reports input that was dropped before it got a record number.
//!
//! Each reason gets a random instance ID, under which its drops are numbered from 0. A normal loss
//! record then reports the whole range, so `verify` shows it and a repeated report is harmless.
//! With each report, the instance gets an exact end, which has the sidecar's name and host.
//!
//! Drops mostly happen while the spool is full, so uncommitted reports are also kept in a file (a
//! sequence of loss headers) for the next run.

use std::path::PathBuf;
use std::{fs, io};

use crate::pipeline::source::EndReporter;
use crate::primitives::ids::{InstanceId, StreamId};
use crate::primitives::loss;
use crate::primitives::loss::{Cause, DropReason, Loss};
use crate::primitives::lost_total::{self, LostTotal};
use crate::record::{Record, Severity};
use crate::ring::Slice;
use crate::sys::fs::file::remove_if_exists;

/// Maximum number of reports taken over from earlier runs.
const INHERITED_MAX: usize = 1_024;

struct Entry {
    loss: Loss,
    is_inherited: bool,
    /// The number of dropped records that the newest loss report states.
    reported: u64,
    /// The number of dropped records stated by the newest loss report that has reached the spool.
    committed: u64,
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
        let headers = self.saved.chunks_exact(loss::HEADER_BYTES).take(INHERITED_MAX);
        let losses = headers.filter_map(|header| Loss::from_header(header, InstanceId([0; 16])));
        self.entries.extend(losses.map(|loss| Entry {
            loss,
            is_inherited: true,
            reported: 0,
            committed: 0,
        }));
        self.path = Some(path);
    }

    pub(crate) fn add(&mut self, reason: DropReason, count: u64) {
        let cause = Cause::Dropped(reason);
        match self.entries.iter_mut().find(|one| !one.is_inherited && one.loss.cause == cause) {
            Some(entry) => entry.loss.records.end += count,
            None => {
                let mut id = [reason as u8; 16];
                // The pipeline got its own ID the same way, so this does not fail.
                let _ = getrandom::fill(&mut id);
                let loss = Loss { instance: InstanceId(id), records: 0..count, cause };
                self.entries.push(Entry { loss, is_inherited: false, reported: 0, committed: 0 });
            }
        }
    }

    /// Returns a loss record for each count that has grown since its last report.
    pub(crate) fn report(&mut self, ticks: u64, ends: &EndReporter) -> Slice {
        let mut slice = Slice::default();
        for entry in self.entries.iter_mut().filter(|one| one.reported < one.loss.count()) {
            entry.reported = entry.loss.count();
            let count = entry.reported;
            let cause = entry.loss.cause.name();
            let body =
                format!("logdrive: the sidecar dropped {count} input records in total ({cause})");
            let Loss { instance, cause, .. } = entry.loss;
            let total = LostTotal { instance, cause, total: count, end: 0 }.to_string();

            ends.report(&entry.loss);
            slice.push(&Record {
                severity: Severity::Error,
                stream: StreamId(0),
                ticks,
                key: None,
                attributes: &[
                    (loss::HEADER_NAME, &entry.loss.to_header()),
                    (lost_total::HEADER_NAME, total.as_bytes()),
                ],
                body: body.as_bytes(),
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
        let bytes: Vec<u8> = pending.flat_map(|entry| entry.loss.to_header()).collect();
        let Some(path) = &self.path else { return Ok(()) };
        if bytes == self.saved {
            return Ok(());
        }

        if bytes.is_empty() {
            remove_if_exists(path)?;
        } else {
            let temporary = path.with_extension("new");
            fs::write(&temporary, &bytes)?;
            fs::rename(&temporary, path)?;
        }
        self.saved = bytes;
        Ok(())
    }
}
