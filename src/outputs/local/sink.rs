//! Writes lines to whatever a [`LocalTarget`] leads to: a log file, a stream or a device.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::outputs::local::file::LogFile;
use crate::outputs::local::lines::Excerpt;
use crate::outputs::local::stream::Stream;
use crate::outputs::local::target::is_special;
use crate::outputs::local::warnings::FileWarnings;
use crate::outputs::local::{Deadline, Diversion, FileOptions, LocalTarget, OpenLog, RecordId};
use crate::sys::fs::standard_stream::PinnedStream;

pub(super) struct Sink {
    place: LocalTarget,
    pinned: Option<Arc<PinnedStream>>,
    diversion: Arc<Diversion>,
    file: LogFile,
    stream: Stream,
}

impl Sink {
    /// Creates a sink without opening anything. Faults that do not stop it go to `warnings`.
    pub(super) fn new(place: LocalTarget, options: FileOptions, warnings: FileWarnings) -> Self {
        let file = LogFile::new(options, warnings);
        Self { place, pinned: None, diversion: Arc::default(), file, stream: Stream::default() }
    }

    /// Sets the handle through which the sink writes to standard output or standard error.
    pub(super) fn through(
        self,
        pinned: Option<Arc<PinnedStream>>,
        diversion: Arc<Diversion>,
    ) -> Self {
        Self { pinned, diversion, ..self }
    }

    /// Follows a standard stream that the application has reopened to another log file.
    fn follow_reopened_stream(&mut self) {
        if let Some(successor) = self.pinned.as_ref().and_then(|it| it.successor()) {
            self.pinned = Some(Arc::new(successor));
            self.stream = Stream::default();
        }
    }

    /// Sets the log file to continue with if its path cannot be opened.
    pub(super) fn keep(&mut self, log: OpenLog) {
        self.file.keep(log);
    }

    /// Opens the log file that `path` leads to now.
    pub(super) fn reopen_file(&mut self, path: &Path) -> io::Result<()> {
        self.file.reopen(path)
    }

    /// Closes the log file if it was deleted.
    pub(super) fn close_if_deleted(&mut self) {
        self.file.close_if_deleted();
    }

    /// Returns whether [`Sink::maintain`] is due, and may take long.
    pub(super) fn needs_maintenance(&mut self) -> bool {
        self.file.needs_maintenance()
    }

    pub(super) fn maintain(&mut self) {
        self.file.maintain();
    }

    /// Waits until the rotated files are compressed. Dropping the sink waits only briefly.
    #[cfg(test)]
    pub(super) fn wait_for_archive(&mut self) {
        self.file.wait_for_archive();
    }

    /// Tells a log file that the spool has the outcomes of an instance's records before `end`.
    pub(super) fn release(&mut self, end: RecordId) {
        if let LocalTarget::File(path) = &self.place {
            // A receipt that stays only keeps the redo log from being deleted.
            let _kept = self.file.release(path, end);
        }
    }

    /// Like [`Sink::release`], but also deletes a redo log that nobody needs any longer.
    pub(super) fn close(mut self, end: RecordId) {
        if let LocalTarget::File(path) = &self.place {
            // The next writer uses a redo log that stays.
            let _kept = self.file.close(path, end);
        }
    }

    /// Like [`Sink::close`], but returns false instead of waiting for anything.
    pub(super) fn close_at_once(&mut self, end: RecordId) -> bool {
        match &self.place {
            LocalTarget::File(path) => self.file.close_at_once(path, end),
            LocalTarget::Stdout | LocalTarget::Stderr => true,
        }
    }

    /// Writes one or more records from the start of `excerpt`, the first of which has the ID
    /// `first`. Returns how many are now written, or 0 if the call is cancelled.
    pub(super) fn write(
        &mut self,
        first: RecordId,
        excerpt: Excerpt<'_>,
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        self.follow_reopened_stream();
        match (&self.place, &self.pinned) {
            (LocalTarget::File(path), _) => match self.file.write_at_once(path, first, excerpt)? {
                0 if is_special(path) => self.stream.write_special(path, excerpt, is_cancelled),
                0 => self.file.write(path, first, excerpt, is_cancelled),
                written => Ok(written),
            },
            (_, Some(pinned)) => {
                let is_diverted = self.diversion.try_divert(excerpt);
                if is_diverted {
                    return Ok(excerpt.count());
                }
                self.stream.write_pinned(pinned, excerpt, is_cancelled)
            }
            (_, None) => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Like [`Sink::write`], but returns 0 instead of waiting for a reader or another writer, and
    /// instead of creating, rotating or repairing a file.
    pub(super) fn write_at_once(
        &mut self,
        first: RecordId,
        excerpt: Excerpt<'_>,
    ) -> io::Result<usize> {
        self.follow_reopened_stream();
        match (&self.place, &self.pinned) {
            (LocalTarget::File(path), _) => self.file.write_at_once(path, first, excerpt),
            (_, Some(pinned)) => {
                let is_diverted = self.diversion.try_divert(excerpt);
                if is_diverted {
                    return Ok(excerpt.count());
                }
                self.stream.write_at_once(pinned, excerpt)
            }
            (_, None) => Ok(0),
        }
    }

    /// Like [`Sink::write_at_once`], for one record that is in no spool. It waits for another
    /// writer until `deadline`.
    pub(super) fn write_directly(
        &mut self,
        excerpt: Excerpt<'_>,
        deadline: Deadline,
    ) -> io::Result<usize> {
        self.follow_reopened_stream();
        match (&self.place, &self.pinned) {
            (LocalTarget::File(path), _) => self.file.write_directly(path, excerpt, deadline),
            (_, Some(pinned)) => self.stream.write_directly(pinned, excerpt),
            (_, None) => Ok(0),
        }
    }

    /// Tells the sink that a batch is completely written. `end` is the record ID just past the
    /// batch's last record.
    ///
    /// The spool must mark the batch as delivered before the next write. That may erase the batch's
    /// entry in the log file's redo log, and until the spool is updated, only that entry keeps the
    /// batch from being written twice after a crash.
    pub(super) fn finish_batch(&mut self, end: RecordId) {
        self.file.finish_batch(end);
    }
}
