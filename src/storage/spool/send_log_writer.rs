//! Applies changes to the send log and to the file that holds it.
//!
//! A failed write is reported through [`Reader::take_error`](super::Reader::take_error), and never
//! keeps a batch from being sent. After a crash, its records may then be resent under other
//! sequence numbers.

use std::io;
use std::path::Path;

use crate::storage::spool::SpoolError;
use crate::storage::spool::disk::{DiskFile, retry_read};
use crate::storage::spool::send_log::{EntryId, SavedBatch, SendLog};
use crate::sys::faults::{Canary, Point, crash_point, is_broken};

/// Write access to a spool's send log. It borrows the file, which also holds the ledger.
pub(crate) struct SendLogWriter<'a> {
    pub(super) send_log: &'a mut SendLog,
    /// `None` if the file could not be created yet.
    pub(super) file: Option<&'a dyn DiskFile>,
    pub(super) dir: &'a Path,
    /// The spool's latest I/O error.
    pub(super) error: &'a mut Option<SpoolError>,
}

impl SendLogWriter<'_> {
    /// Reads the send log and returns the Kafka batches in it. `next_record` is the number after
    /// the last recovered record; entries that refer to records from there on are stale and are
    /// erased.
    ///
    /// If the send log is unreadable, the result is empty, so all pending records are sent under
    /// new sequence numbers.
    pub(super) fn recover(&mut self, next_record: u64) -> Vec<(EntryId, SavedBatch)> {
        let Some(file) = self.file else { return Vec::new() };
        let (send_log, mut saved) = match retry_read(|| SendLog::read(file)) {
            Ok(read) => read,
            Err(source) => {
                self.record_error("recover the send log in", Err(source));
                return Vec::new();
            }
        };
        *self.send_log = send_log;

        // After a power loss, the numbers of missing records are reused for new records, which must
        // not inherit an outcome.
        let is_stale = |batch: &SavedBatch| batch.records.iter().any(|it| it.end > next_record);
        let stale = saved.extract_if(.., |(_, batch)| is_stale(batch));
        let stale: Vec<EntryId> = stale.map(|(id, _)| id).collect();
        if !stale.is_empty() {
            let erased = self.erase_durably(file, &stale);
            self.record_error("recover the send log in", erased);
        }

        saved
    }

    fn erase_durably(&mut self, file: &dyn DiskFile, ids: &[EntryId]) -> io::Result<()> {
        for id in ids {
            self.send_log.remove(Some(file), *id, false)?;
        }
        file.sync()
    }

    /// Stores the creation time of a new spool, in milliseconds since 1970. The sender uses it to
    /// order the spools that different processes have left behind.
    pub(crate) fn set_created_ms(&mut self, created_ms: i64) {
        self.send_log.created_ms = Some(created_ms);
        if let Some(file) = self.file {
            let stored = self.send_log.write_all(file);
            self.record_error("store the ledger in", stored);
        }
    }

    /// Saves a Kafka batch, in a new entry or else in the existing entry `id`. Returns the entry's
    /// ID, with which it can be updated or removed. Call [`SendLogWriter::write`] before the batch
    /// is sent.
    pub(crate) fn save(&mut self, id: Option<EntryId>, batch: &SavedBatch) -> EntryId {
        let id = match id {
            Some(id) => id,
            None => self.send_log.allocate(batch),
        };

        let file = self.file.filter(|_| !is_broken(Canary::SaveSequenceBeforeSend));
        let stored = self.send_log.store(file, id, batch);
        self.record_error("save a batch's sequence number in", stored);
        id
    }

    /// Removes the entry of a Kafka batch that was delivered.
    ///
    /// The caller must call [`SendLogWriter::write`] and then resolve the batch's records, before
    /// it saves another batch. Until they are resolved, the removed entry is the only proof of
    /// delivery, and a new entry may overwrite it.
    pub(crate) fn mark_delivered(&mut self, id: EntryId) {
        let stored = self.send_log.remove(self.file, id, true);
        self.record_error("save a batch's outcome in", stored);
    }

    /// Removes an entry at once, and leaves no trace of it.
    pub(crate) fn erase(&mut self, id: EntryId) {
        let stored = self.send_log.remove(self.file, id, false);
        self.record_error("save a batch's outcome in", stored);
    }

    /// Writes the entries that were saved, or marked as delivered, since the last call. Those of
    /// different partitions usually share one system call.
    pub(crate) fn write(&mut self) {
        if !self.send_log.has_unwritten() {
            return;
        }

        let file = self.file.filter(|_| !is_broken(Canary::SaveSequenceBeforeSend));
        let stored = self.send_log.write(file);
        self.record_error("update the send log in", stored);
        crash_point(Point::SequenceSaved);
    }

    fn record_error(&mut self, action: &'static str, outcome: io::Result<()>) {
        if let Err(source) = outcome {
            *self.error = Some(SpoolError::io(action, self.dir)(source));
        }
    }
}
