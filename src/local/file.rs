//! Appends lines to a log file exactly once. A lock serializes the writes of all processes.
//!
//! Each write checks that the name still leads to the open file, so a rotation by any program takes
//! effect at once. The file is never truncated, which would make programs that tail it start over.
//! A partly written line is completed instead.
//!
//! Invariant: a file that can be appended to gets its lines. If rotation, reopening or the redo log
//! is not possible, the write goes ahead without it, and a warning says so.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::local::open_log::OpenLog;
use crate::local::redo_log::{Intent, RedoLog};
use crate::local::rotation::archive::Archive;
use crate::local::warnings::{Fault, FileWarnings};
use crate::local::{
    Companion, FileOptions, RecordId, count_records, create_directory_of, failed, first_records,
    links, records_within,
};
use crate::primitives::clock::Clock;
use crate::sys::file::{check_appendable, sync_parents};
use crate::sys::file_id::FileId;

/// How long after the end of an interval its lines can still reach its file. Without a limit,
/// records with old timestamps would prevent rotation.
const LATE_MS_MAX: u64 = 60_000;

pub(super) struct LogFile {
    options: FileOptions,
    archive: Archive,
    warnings: FileWarnings,
    clock: Clock,
    /// The path with its symbolic links resolved, as of the latest write.
    path: PathBuf,
    /// The log file and the redo log between writes.
    log: Option<OpenLog>,
    redo_log: Option<RedoLog>,
    /// Identifies the last completely written batch by the ID that follows its last record. The
    /// redo log no longer needs that batch's entry to prevent duplicates, so the next write may
    /// reuse the entry.
    obsolete: Option<RecordId>,
    /// The last millisecond of the next lines' interval, if that has already ended.
    late_ms: Option<u64>,
}

impl LogFile {
    pub(super) fn new(options: FileOptions, warnings: FileWarnings) -> Self {
        Self {
            archive: Archive::new(options.rotation.clone(), warnings.clone()),
            options,
            warnings,
            clock: Clock::start(),
            path: PathBuf::new(),
            log: None,
            redo_log: None,
            obsolete: None,
            late_ms: None,
        }
    }

    /// Sets the file to continue with if the path cannot be opened.
    pub(super) fn keep(&mut self, log: OpenLog) {
        self.log = Some(log);
    }

    /// See [`Sink::begin_lines`](super::Sink::begin_lines).
    pub(super) fn begin_lines(&mut self, first_ms: i64) -> Option<i64> {
        let now_ms = self.clock.wall_nanos() / 1_000_000;
        let earliest_ms = now_ms.saturating_sub(LATE_MS_MAX);
        let first_ms = u64::try_from(first_ms).unwrap_or(0).clamp(earliest_ms, now_ms);
        let end_ms = self.options.rotation.end_of_period(first_ms).filter(|end| *end <= now_ms);
        self.late_ms = end_ms.map(|end_ms| end_ms - 1);
        end_ms.map(u64::cast_signed)
    }

    pub(super) fn finish_batch(&mut self, end: RecordId) {
        self.obsolete = Some(end);
    }

    /// Appends as many of the records in `lines` to the log file as fit before the next rotation,
    /// but at least one. The records are consecutive, and `first` is the ID of the first one.
    /// Returns the number of bytes consumed from `lines`, or 0 if the call is cancelled.
    ///
    /// If the redo log shows that an earlier attempt already wrote the first records, this writes
    /// nothing new and returns their length.
    pub(super) fn write(
        &mut self,
        path: &Path,
        first: RecordId,
        lines: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        let path = follow_links(path);
        if path != self.path {
            self.path = path;
            self.redo_log = None;
        }
        let mut redo_log = self.lock_redo_log()?;
        // Another process may own the spool by now. Relaxed: the flag guards no data.
        let written = match &mut redo_log {
            _ if is_cancelled.load(Ordering::Relaxed) => Ok(0),
            Some(redo_log) => self.write_exactly_once(redo_log, first, lines),
            None => self.write_at_least_once(lines),
        };
        if let Some(redo_log) = &mut redo_log {
            redo_log.unlock();
        }
        self.redo_log = redo_log;
        written
    }

    /// Returns the locked redo log, or `None` if this process cannot have one.
    fn lock_redo_log(&mut self) -> io::Result<Option<RedoLog>> {
        if let Some(mut redo_log) = self.redo_log.take()
            && redo_log.lock().is_ok()
        {
            return Ok(Some(redo_log));
        }
        match self.open_redo_log() {
            Ok(redo_log) => Ok(Some(redo_log)),
            Err(error) => {
                self.current_log()?;
                self.warnings.add(Fault::NoRedoLog, &error);
                Ok(None)
            }
        }
    }

    fn open_redo_log(&self) -> io::Result<RedoLog> {
        create_directory_of(&self.path)?;
        let path = Companion::RedoLog.path(&self.path);
        let opened = RedoLog::open(&path).and_then(|mut it| it.lock().map(|()| it));
        opened.map_err(|error| failed("open the redo log", &path, &error))
    }

    /// Without the lock, another writer could rotate at the same time, so this does not.
    fn write_at_least_once(&mut self, lines: &[u8]) -> io::Result<usize> {
        let path = self.path.clone();
        let syncs = self.options.syncs;
        let log = self.current_log()?;
        log.reserve(lines.len())?;
        log.end_line()?;
        log.append(lines)?;
        if syncs {
            log.file()?.sync_data().map_err(|error| failed("sync", &path, &error))?;
        }
        Ok(lines.len())
    }

    fn write_exactly_once(
        &mut self,
        redo_log: &mut RedoLog,
        first: RecordId,
        lines: &[u8],
    ) -> io::Result<usize> {
        let path = self.path.clone();
        let now_ms = self.clock.wall_nanos() / 1_000_000;
        self.archive.maintain_if_due(&path, now_ms);
        self.recover(redo_log)?;
        let (index, mut receipt) = redo_log.receipt(first, self.obsolete.take());
        if receipt.records.end > first.1 {
            return Ok(first_records(lines, (receipt.records.end - first.1) as usize));
        }
        let written_ms = self.last_write_ms(redo_log)?;
        // A late line does not take a file back to an interval that it has left.
        let earliest_ms = written_ms.min(now_ms);
        receipt.time_ms = self.late_ms.map_or(now_ms, |late_ms| late_ms.max(earliest_ms));
        let first_bytes = first_records(lines, 1);
        let room = self.rotate_if_due(first_bytes as u64, written_ms, receipt.time_ms)?;
        let lines = &lines[..records_within(lines, room).max(first_bytes)];
        receipt.records.end += count_records(lines);
        let writer = self.writer();
        let log = self.log.as_mut().expect("the log was opened for the rotation");
        log.reserve(lines.len())?;
        let intent = match redo_log.stage(lines, index, receipt) {
            // The process's limit on file sizes may be below the size of the redo log.
            Err(error) if error.kind() == ErrorKind::FileTooLarge => {
                self.warnings
                    .add(Fault::NoRedoLog, &failed("write the redo log of", &path, &error));
                return self.write_at_least_once(lines);
            }
            staged => staged?,
        };
        writer.begin(redo_log, intent, log, lines)?;
        Ok(lines.len())
    }

    /// Opens the log file, and returns the time that decided the interval of its last write.
    fn last_write_ms(&mut self, redo_log: &mut RedoLog) -> io::Result<u64> {
        let log = self.current_log()?;
        redo_log.copy_access(&log.metadata)?;
        // The modification time may already lie in the next interval.
        let last = redo_log.intent().filter(|intent| intent.file == log.id);
        Ok(last.map_or(log.modified_ms(), |intent| intent.receipt.time_ms))
    }

    /// Rotates the open log file if it is old or has no room for `bytes` more. Returns the number
    /// of bytes that may be written before the next rotation.
    fn rotate_if_due(&mut self, bytes: u64, written_ms: u64, now_ms: u64) -> io::Result<usize> {
        let rotation = self.options.rotation.clone();
        let log = self.log.as_ref().expect("the log was opened for the time of its last write");
        let is_old = rotation.period_of(written_ms) < rotation.period_of(now_ms);
        let is_full = rotation.bytes.is_some_and(|max| log.size + bytes > max);
        let (mut size, id) = (log.size, log.id);
        if size > 0 && (is_old || is_full) {
            if !self.archive.rotate(&self.path, id, written_ms, now_ms) {
                return Ok(usize::MAX);
            }
            size = self.current_log()?.size;
        }
        let room = rotation.bytes.map_or(u64::MAX, |max| max.saturating_sub(size));
        Ok(usize::try_from(room).unwrap_or(usize::MAX))
    }

    /// Returns the file that the path leads to now, or else the one that it led to before.
    fn current_log(&mut self) -> io::Result<&mut OpenLog> {
        let mut kept = self.log.take();
        kept.take_if(|log| log.refresh().is_err());
        if let Some(log) = kept.take_if(|log| FileId::at(&self.path) == Some(log.id)) {
            return Ok(self.log.insert(log));
        }
        let predecessor = kept.as_ref().map(|log| &log.metadata);
        let log = match (OpenLog::create(&self.path, self.options.mode, predecessor), kept) {
            (Ok(log), _) => log,
            (Err(error), Some(log)) if !log.is_deleted() => {
                self.warnings.add(Fault::NotReopened, &error);
                log
            }
            // Nobody could read a deleted file, so its records must stay in the spool.
            (Err(error), _) => return Err(error),
        };
        Ok(self.log.insert(log))
    }

    /// Completes the write that a crash or an error has interrupted, if there is one.
    fn recover(&mut self, redo_log: &mut RedoLog) -> io::Result<()> {
        let Some(mut intent) = redo_log.intent().filter(|it| it.is_pending) else { return Ok(()) };
        let Some(lines) = redo_log.lines(&intent)? else {
            return redo_log.save(&Intent { is_pending: false, ..intent });
        };
        let writer = self.writer();
        let rest = &lines[intent.skipped as usize..];
        let mut renamed = None;
        if self.current_log()?.id != intent.file {
            renamed = OpenLog::find(&writer.path, intent.file).transpose()?;
        }
        // Without the original, the current file is used, since it may be a copy of that.
        let log = match &mut renamed {
            Some(log) => log,
            None => self.current_log()?,
        };
        let present = log.common_prefix(intent.offset, rest)?;
        if present == rest.len() || log.size.checked_sub(intent.offset) == Some(present as u64) {
            return writer.finish(redo_log, intent, log, &rest[present..]);
        }
        // Another program has appended to the file, truncated it or removed it.
        intent.skipped += records_within(rest, present) as u64;
        let rest = &lines[intent.skipped as usize..];
        writer.begin(redo_log, intent, self.current_log()?, rest)
    }

    fn writer(&self) -> Appender {
        Appender { path: self.path.clone(), syncs: self.options.syncs }
    }
}

/// The steps of one write, in the order that lets the next writer complete it.
struct Appender {
    path: PathBuf,
    syncs: bool,
}

impl Appender {
    /// Appends `lines` to `log`, after adding a newline if the file ends in a partial line.
    /// `intent` describes this write. It is first saved in the redo log with the file's ID and the
    /// write offset, so that the write can be completed after a crash.
    fn begin(
        &self,
        redo_log: &mut RedoLog,
        intent: Intent,
        log: &mut OpenLog,
        lines: &[u8],
    ) -> io::Result<()> {
        log.end_line()?;
        let intent = Intent { file: log.id, offset: log.size, ..intent };
        redo_log.save(&intent)?;
        self.finish(redo_log, intent, log, lines)
    }

    fn finish(
        &self,
        redo_log: &mut RedoLog,
        intent: Intent,
        log: &mut OpenLog,
        rest: &[u8],
    ) -> io::Result<()> {
        log.append(rest)?;
        if self.syncs {
            if let Err(error) = log.file()?.sync_data() {
                // The kernel may have marked the pages clean, so they must be written again.
                redo_log.save(&Intent { offset: u64::MAX, ..intent })?;
                return Err(failed("sync", &self.path, &error));
            }
            if intent.offset == 0 {
                sync_parents(&self.path)?;
            }
        }
        redo_log.commit(intent)
    }
}

/// Returns the path that `path` leads to through symbolic links, which need not exist. Resolving
/// the links makes all writers of a file share its redo log.
pub(super) fn follow_links(path: &Path) -> PathBuf {
    links(path).last().unwrap_or_else(|| path.to_owned())
}

/// Fails if the log file at `path` can never be written. It creates and opens nothing.
pub(super) fn check(path: &Path) -> io::Result<()> {
    let path = follow_links(path);
    if fs::metadata(&path).is_ok_and(|metadata| metadata.is_dir()) {
        return Err(failed("write to", &path, &ErrorKind::IsADirectory.into()));
    }
    check_appendable(&path).map_err(|error| failed("write to", &path, &error))
}

/// Checks that the log file at `path` can be written now. If it does not exist, this tries to
/// create a temporary file in the nearest existing ancestor directory.
#[cfg(feature = "cli")]
pub(super) fn probe(path: &Path) -> io::Result<()> {
    use std::io::Write;

    let path = follow_links(path);
    if path.exists() {
        return OpenLog::open(&path).map(drop);
    }
    let dir = path.ancestors().find(|dir| dir.exists()).unwrap_or(&path);
    let trial = dir.join(format!(".logdrive-doctor-{}", std::process::id()));
    let written = fs::File::create_new(&trial).and_then(|mut file| {
        fs::remove_file(&trial)?;
        file.write_all(b"\n")
    });
    written.map_err(|error| failed("create files in", dir, &error))
}
