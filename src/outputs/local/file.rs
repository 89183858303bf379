//! Appends lines to a log file exactly once. A lock serializes the writes of all processes.
//!
//! Each write checks that the name still leads to the open file, so a rotation by any program takes
//! effect at once. The file is never truncated, which would make programs that tail it start over.
//! A partly written line is completed instead.
//!
//! Invariant: a file that can be appended to gets its lines. If rotation, reopening or the redo log
//! is not possible, the write goes ahead without it, and a warning says so.
//!
//! A process that is stopped in the middle of a write holds up the file's other writers. After
//! `chroot`, the file is rotated only if its path also exists in the new root.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use crate::outputs::local::lines::Excerpt;
use crate::outputs::local::open_log::OpenLog;
use crate::outputs::local::redo_log::{Intent, Receipt, RedoLog};
use crate::outputs::local::rotation::archive::Archive;
use crate::outputs::local::target::links;
use crate::outputs::local::warnings::{Fault, FileWarnings};
use crate::outputs::local::{
    Companion, Deadline, FileOptions, LocalTarget, RecordId, create_directory_of, failed, moved,
    opened,
};
use crate::primitives::clock::Clock;
use crate::sys::fs::file::{check_appendable, sync_parents};
use crate::sys::fs::file_id::FileId;

/// How long after the end of an interval its lines can still reach its file. Without a limit,
/// records with old timestamps would prevent rotation.
const LATE_MS_MAX: u64 = 60_000;
/// The smallest page size. The kernel abandons the write of a killed process only between pages.
const PAGE_BYTES: u64 = 4096;

pub(super) struct LogFile {
    options: FileOptions,
    archive: Archive,
    warnings: FileWarnings,
    clock: Clock,
    /// The path in the URL, which stays the same after a `chroot`.
    configured_path: PathBuf,
    /// The path with its symbolic links resolved, as of the latest write.
    path: PathBuf,
    /// The log file and the redo log between writes.
    log: Option<OpenLog>,
    redo_log: Option<RedoLog>,
    /// The metadata of a deleted log that was closed, from which the next one gets its permissions.
    deleted: Option<fs::Metadata>,
    /// Whether the path could not be opened last time, so that waiting for a new file is in vain.
    is_displaced: bool,
    /// Identifies the last completely written batch by the ID that follows its last record. The
    /// redo log no longer needs that batch's entry to prevent duplicates, so the next write may
    /// reuse the entry.
    obsolete: Option<RecordId>,
    /// Whether a write has ever gone ahead without a receipt, because the redo log could not grow.
    is_redo_log_full: bool,
}

/// The next write, as far as the clock and the redo log decide it.
struct Plan<'a> {
    /// The records that belong to one rotation interval.
    excerpt: Excerpt<'a>,
    /// The index of `receipt` in the redo log.
    index: usize,
    /// The receipt to extend, with the time that decides the records' interval.
    receipt: Receipt,
    /// The time that decided the interval of the file's last write.
    written_ms: u64,
}

impl LogFile {
    pub(super) fn new(options: FileOptions, warnings: FileWarnings) -> Self {
        Self {
            archive: Archive::new(options.rotation.clone(), warnings.clone()),
            options,
            warnings,
            clock: Clock::start(),
            configured_path: PathBuf::new(),
            path: PathBuf::new(),
            log: None,
            redo_log: None,
            deleted: None,
            is_displaced: false,
            obsolete: None,
            is_redo_log_full: false,
        }
    }

    /// Sets the file to continue with if the path cannot be opened.
    pub(super) fn keep(&mut self, log: OpenLog) {
        self.log = Some(log);
    }

    /// Opens or creates the file at `path`, unless that is the open one.
    pub(super) fn reopen(&mut self, path: &Path) -> io::Result<()> {
        self.follow(path);
        if !self.is_current() && !self.is_outside_root() {
            self.reopen_log()?;
        }
        Ok(())
    }

    /// Returns whether the path still leads to the open file.
    fn is_current(&mut self) -> bool {
        self.log.take_if(|log| log.refresh().is_err());
        self.log.as_ref().is_some_and(|log| FileId::at(&self.path) == Some(log.id))
    }

    /// Closes the log and the redo log if they were deleted, which frees their space.
    pub(super) fn close_if_deleted(&mut self) {
        if let Some(log) = self.log.take_if(|log| log.refresh().is_ok() && log.is_deleted()) {
            self.deleted = Some(log.metadata.clone());
        }
        self.redo_log.take_if(|redo_log| !redo_log.exists());
    }

    /// Erases the receipts of an instance's records before `end`, whose outcomes the spool has.
    pub(super) fn release(&mut self, path: &Path, end: RecordId) -> io::Result<()> {
        let Some(mut redo_log) = self.lock_existing_redo_log(path)? else { return Ok(()) };
        redo_log.erase_receipts(end)?;
        redo_log.unlock();
        self.redo_log = Some(redo_log);
        Ok(())
    }

    /// Like [`LogFile::release`], after the last write. Deletes the redo log, unless another writer
    /// or a dead run needs it.
    pub(super) fn close(&mut self, path: &Path, end: RecordId) -> io::Result<()> {
        let Some(redo_log) = self.lock_existing_redo_log(path)? else { return Ok(()) };
        self.close_locked(redo_log, end)
    }

    /// Like [`LogFile::close`], but returns false instead of waiting for anything.
    pub(super) fn close_at_once(&mut self, path: &Path, end: RecordId) -> bool {
        if self.needs_maintenance() {
            return false;
        }

        if self.redo_log.is_none() {
            self.follow(path);
            let path = Companion::RedoLog.path(&self.path);
            if FileId::at(&path).is_none() {
                return true;
            }
            self.redo_log = RedoLog::try_open(&path);
        }

        let is_locked = |it: &mut RedoLog| it.exists() && it.try_lock(Deadline::NOW);
        let Some(mut redo_log) = self.redo_log.take_if(is_locked) else { return false };
        // The next writer uses a redo log that stays.
        let _kept = redo_log.read_head().and_then(|()| self.close_locked(redo_log, end));
        true
    }

    fn close_locked(&mut self, mut redo_log: RedoLog, end: RecordId) -> io::Result<()> {
        redo_log.erase_receipts(end)?;
        if redo_log.is_needed() {
            return redo_log.discard_lines();
        }

        if let Some(intent) = redo_log.intent() {
            // Only the file's owner may set the time.
            let _not_permitted = self.keep_interval(&intent);
        }
        redo_log.remove()
    }

    fn lock_existing_redo_log(&mut self, path: &Path) -> io::Result<Option<RedoLog>> {
        let mut redo_log = match self.redo_log.take() {
            Some(redo_log) => redo_log,
            None => {
                self.follow(path);
                let path = Companion::RedoLog.path(&self.path);
                if FileId::at(&path).is_none() {
                    return Ok(None);
                }
                RedoLog::open(&path)?
            }
        };

        redo_log.lock_and_reload()?;
        Ok(Some(redo_log))
    }

    /// Moves the log's modification time into the interval of its `last` write. Without a redo log,
    /// that time decides when the file is rotated, and a late line has put it into the next one.
    fn keep_interval(&mut self, last: &Intent) -> io::Result<()> {
        let rotation = &self.options.rotation;
        let Some(period) = rotation.period_of(last.receipt.time_ms) else { return Ok(()) };
        let Some(log) = self.log.as_mut().filter(|log| log.id == last.file) else { return Ok(()) };

        log.refresh()?;
        if rotation.period_of(log.modified_ms()) == Some(period) {
            return Ok(());
        }
        let written = SystemTime::UNIX_EPOCH + Duration::from_millis(last.receipt.time_ms);
        log.file()?.set_modified(written)
    }

    #[cfg(test)]
    pub(super) fn wait_for_archive(&mut self) {
        self.archive.wait();
    }

    pub(super) fn finish_batch(&mut self, end: RecordId) {
        self.obsolete = Some(end);
    }

    /// Like [`LogFile::write`], for the usual case. Returns 0 unless the file is on a local disk,
    /// the lock is free, and nothing has to be rotated, repaired or synced.
    pub(super) fn write_at_once(
        &mut self,
        path: &Path,
        first: RecordId,
        excerpt: Excerpt<'_>,
    ) -> io::Result<usize> {
        if self.archive.is_maintenance_due() {
            return Ok(0);
        }
        self.with_free_lock(path, Deadline::NOW, |file, redo_log| {
            if redo_log.read_changes().is_err() || !redo_log.is_in_use() || redo_log.is_pending() {
                return Ok(0);
            }

            let plan = file.plan(redo_log, Some(first), excerpt)?;
            if plan.receipt.records.end > first.1 || file.is_rotation_due(&plan) {
                return Ok(0);
            }

            file.write_header()?;
            file.append(redo_log, &plan, file.room())
        })
    }

    /// Like [`LogFile::write_at_once`], for one record that is in no spool. It creates the file for
    /// the first record, and waits for the lock until `deadline`.
    pub(super) fn write_directly(
        &mut self,
        path: &Path,
        excerpt: Excerpt<'_>,
        deadline: Deadline,
    ) -> io::Result<usize> {
        if self.log.is_none() && self.deleted.is_none() && self.path.as_os_str().is_empty() {
            let place = LocalTarget::File(path.to_owned());
            self.log = place.open_log().or_else(|| place.create_log(self.options.mode));
        }
        if self.is_redo_log_denied(path) {
            return self.write_directly_without_lock(excerpt);
        }

        self.with_free_lock(path, deadline, |file, redo_log| {
            if !file.open_log().ends_with_own_line() || redo_log.intent().is_none() {
                redo_log.read_intent()?;
            }
            if !redo_log.is_in_use() || redo_log.is_pending() {
                return Ok(0);
            }

            let plan = file.plan(redo_log, None, excerpt)?;
            if file.is_rotation_due(&plan) {
                return Ok(0);
            }

            file.write_header()?;
            file.append_unnumbered(redo_log, &plan)?;
            Ok(excerpt.count())
        })
    }

    /// Returns whether the process has dropped the privileges that the redo log needs.
    fn is_redo_log_denied(&mut self, path: &Path) -> bool {
        if !self.options.has_changed_user || self.redo_log.is_some() {
            return false;
        }

        self.follow(path);
        let checked = check_appendable(&Companion::RedoLog.path(&self.path));
        checked.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    }

    /// Appends one record without the redo log, unless that may have to wait.
    fn write_directly_without_lock(&mut self, excerpt: Excerpt<'_>) -> io::Result<usize> {
        let may_await_replacement =
            !self.is_displaced && !self.is_current() && !self.is_outside_root();
        let is_local = self.log.as_mut().is_some_and(|log| !log.is_remote());
        if self.options.syncs || may_await_replacement || !is_local {
            return Ok(0);
        }

        if self.options.rotation.has_trigger() {
            let redo_path = Companion::RedoLog.path(&self.path);
            let error =
                failed("open the redo log", &redo_path, &ErrorKind::PermissionDenied.into());
            self.warn_of_missing_redo_log(&error);
        }
        self.write_at_least_once(excerpt)
    }

    /// A daemon whose log directory belongs to root can do nothing about it, and needs the warning
    /// only if it has asked for rotation.
    fn warn_of_missing_redo_log(&self, error: &io::Error) {
        let is_usual = self.options.has_changed_user && error.kind() == ErrorKind::PermissionDenied;
        if !is_usual || self.options.rotation.has_trigger() {
            self.warnings.add(Fault::NoRedoLog, error);
        }
    }

    /// Calls `write` with the lock held and the current file open, if that needs no wait beyond
    /// `deadline`. Otherwise it returns 0.
    fn with_free_lock(
        &mut self,
        path: &Path,
        deadline: Deadline,
        write: impl FnOnce(&mut Self, &mut RedoLog) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if self.options.syncs || self.is_redo_log_full || !self.is_ready(path) {
            return Ok(0);
        }

        let Some(mut redo_log) = self.redo_log.take_if(|it| it.try_lock(deadline)) else {
            return Ok(0);
        };
        let written = if self.find_current() { write(self, &mut redo_log) } else { Ok(0) };
        redo_log.unlock_as_last_checked();
        self.redo_log = Some(redo_log);
        written
    }

    /// Returns whether the log is on a local disk, and opens the redo log if so.
    fn is_ready(&mut self, path: &Path) -> bool {
        if self.path.as_os_str().is_empty() {
            self.follow(path);
        } else if path != self.path && follow_links(path) != self.path {
            return false;
        }

        if self.log.as_mut().is_some_and(OpenLog::is_remote) {
            return false;
        }
        self.log.take_if(|log| log.refresh().is_err());
        if self.log.is_none() && self.deleted.is_none() {
            return false;
        }

        if self.redo_log.is_none() && self.find_current() {
            self.redo_log = RedoLog::try_open(&Companion::RedoLog.path(&self.path));
        }
        true
    }

    /// Makes the log the file that the path leads to. Returns false if that is missing or remote.
    fn find_current(&mut self) -> bool {
        let Ok(metadata) = fs::metadata(&self.path) else { return false };
        if self.log.as_mut().is_some_and(|log| log.update(&metadata)) {
            return true;
        }
        if !metadata.is_file() {
            return false;
        }

        let Ok(log) = OpenLog::open(&self.path) else { return false };
        self.deleted = None;
        self.is_displaced = false;
        !self.log.insert(log.known_as(&self.configured_path)).is_remote()
    }

    /// Appends the records of `plan`, which need no receipt. After an error the caller keeps them,
    /// so no other writer may complete this write.
    fn append_unnumbered(&mut self, redo_log: &mut RedoLog, plan: &Plan<'_>) -> io::Result<()> {
        let rotation = &self.options.rotation;
        let lines = plan.excerpt.bytes();
        let log = self.log.as_mut().expect("a plan is made for an open log");
        log.reserve(lines.len())?;

        if !plan.excerpt.has_verbatim() {
            log.end_line()?;
        }

        // The latest intent tells all writers which interval the file belongs to.
        let has_interval = redo_log.intent().is_some_and(|intent| intent.file == log.id)
            && rotation.period_of(plan.written_ms) == rotation.period_of(plan.receipt.time_ms);
        if has_interval && log.size % PAGE_BYTES + lines.len() as u64 <= PAGE_BYTES {
            return log.append(lines);
        }

        let intent = redo_log.stage(lines, plan.index, plan.receipt.clone())?;
        let intent = Intent { file: log.id, offset: log.size, ..intent };
        redo_log.save(&intent)?;
        let appended = log.append(lines);
        // An intent that stays pending finds its lines in the file, or repeats them.
        let _stays_pending = redo_log.save(&Intent { is_pending: false, ..intent });
        appended
    }

    /// Returns whether [`LogFile::maintain`] has more to do than [`LogFile::close_if_deleted`], or
    /// may take long.
    pub(super) fn needs_maintenance(&mut self) -> bool {
        let has_archive_work = self.redo_log.is_some() && self.archive.is_maintenance_due();
        has_archive_work || self.log.as_mut().is_some_and(OpenLog::is_remote)
    }

    /// Applies the retention options to a file that gets only direct writes.
    pub(super) fn maintain(&mut self) {
        self.close_if_deleted();
        if !self.archive.is_maintenance_due() {
            return;
        }

        let Some(redo_log) = &mut self.redo_log else { return };
        if redo_log.lock().is_ok() {
            self.archive.maintain_if_due(&self.path, self.clock.wall_nanos() / 1_000_000);
        }
        redo_log.unlock();
    }

    /// Appends as many records of `excerpt` to the log file as fit before the next rotation, but at
    /// least one. `first` is the ID of the first one. Returns their number, or 0 if the call is
    /// cancelled.
    ///
    /// If the redo log shows that an earlier attempt already wrote the first records, this writes
    /// nothing new and returns their number.
    pub(super) fn write(
        &mut self,
        path: &Path,
        first: RecordId,
        excerpt: Excerpt<'_>,
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        self.follow(path);
        let mut redo_log = if self.is_outside_root() { None } else { self.lock_redo_log()? };
        // Another process may own the spool by now. Relaxed: the flag guards no data.
        let written = match &mut redo_log {
            _ if is_cancelled.load(Ordering::Relaxed) => Ok(0),
            Some(redo_log) => self.write_exactly_once(redo_log, first, excerpt),
            None => self.write_at_least_once(excerpt),
        };

        if let Some(redo_log) = &mut redo_log {
            redo_log.unlock();
        }
        self.redo_log = redo_log;
        written
    }

    /// Rotates the log unless it is missing or empty. It waits for another writer until `deadline`.
    pub(super) fn rotate_now(mut self, path: &Path, deadline: Deadline) -> io::Result<()> {
        self.follow(path);
        if !fs::metadata(&self.path).is_ok_and(|metadata| metadata.len() > 0) {
            return Ok(());
        }

        let redo_path = Companion::RedoLog.path(&self.path);
        let mut redo_log =
            RedoLog::open(&redo_path).map_err(|error| failed("open", &redo_path, &error))?;
        if !redo_log.try_lock(deadline) {
            return Err(failed("lock", &redo_path, &ErrorKind::TimedOut.into()));
        }

        redo_log.read_head()?;
        self.recover(&mut redo_log)?;
        let log = self.current_log()?;
        redo_log.copy_access(&log.metadata)?;
        let written_ms = last_write_ms(log, &redo_log);

        self.archive.rename(&self.path, written_ms, self.now_ms())?;
        // The new file gets the permissions of the old one.
        self.reopen_log()?;
        if redo_log.is_needed() { Ok(()) } else { redo_log.remove() }
    }

    /// Resolves the links of `path` again.
    fn follow(&mut self, path: &Path) {
        path.clone_into(&mut self.configured_path);
        let path = follow_links(path);
        if path != self.path {
            self.path = path;
            self.redo_log = None;
        }
    }

    /// Returns whether the open file was left behind by a `chroot`. Its path then means another
    /// place, where nobody expects the lines.
    fn is_outside_root(&mut self) -> bool {
        let is_open = |log: &mut OpenLog| log.refresh().is_ok() && !log.is_deleted();
        if !opened::is_outside_root(&self.configured_path)
            || !self.log.as_mut().is_some_and(is_open)
        {
            return false;
        }

        let error =
            io::Error::other(format!("{} is outside the root directory", self.path.display()));
        self.warnings.add(Fault::NoRedoLog, &error);
        true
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
                self.warn_of_missing_redo_log(&error);
                Ok(None)
            }
        }
    }

    fn open_redo_log(&self) -> io::Result<RedoLog> {
        create_directory_of(&self.path)?;
        let path = Companion::RedoLog.path(&self.path);
        let opened = RedoLog::open(&path).and_then(|mut redo_log| {
            redo_log.lock()?;
            Ok(redo_log)
        });
        opened.map_err(|error| failed("open the redo log", &path, &error))
    }

    /// Without the lock, another writer could rotate at the same time, so this does not.
    fn write_at_least_once(&mut self, excerpt: Excerpt<'_>) -> io::Result<usize> {
        let path = self.path.clone();
        let syncs = self.options.syncs;
        self.current_log()?;
        self.write_header()?;
        let log = self.current_log()?;

        log.reserve(excerpt.bytes().len())?;
        if !excerpt.has_verbatim() {
            log.end_line()?;
        }
        log.append(excerpt.bytes())?;

        if syncs {
            log.file()?.sync_data().map_err(|error| failed("sync", &path, &error))?;
        }
        Ok(excerpt.count())
    }

    fn write_exactly_once(
        &mut self,
        redo_log: &mut RedoLog,
        first: RecordId,
        excerpt: Excerpt<'_>,
    ) -> io::Result<usize> {
        self.archive.maintain_if_due(&self.path, self.now_ms());
        redo_log.check()?;
        self.recover(redo_log)?;
        self.current_log()?;

        let plan = self.plan(redo_log, Some(first), excerpt)?;
        if plan.receipt.records.end > first.1 {
            return Ok(excerpt.count().min((plan.receipt.records.end - first.1) as usize));
        }

        let mut is_overdue = false;
        if self.is_rotation_due(&plan) {
            let id = self.open_log().id;
            let is_rotated =
                self.archive.rotate(&self.path, id, plan.written_ms, plan.receipt.time_ms);
            if is_rotated {
                self.write_footer()?;
                self.reopen_log()?;
            } else {
                self.current_log()?;
            }
            redo_log.check()?;
            is_overdue = !is_rotated;
        }

        self.write_header()?;
        // A file that could not be rotated takes the lines regardless of its size.
        let room = if is_overdue { usize::MAX } else { self.room() };
        self.append(redo_log, &plan, room)
    }

    /// Starts an empty file with the header of the adapter's formatter.
    fn write_header(&mut self) -> io::Result<()> {
        let Some(log) = &mut self.log else { return Ok(()) };
        self.options.formatting.start_file(log)
    }

    /// Ends the file that has just been rotated with the footer of the adapter's formatter.
    fn write_footer(&mut self) -> io::Result<()> {
        let footer = self.options.formatting.margins().footer;
        let Some(log) = &mut self.log else { return Ok(()) };
        log.append(&footer)
    }

    fn plan<'a>(
        &mut self,
        redo_log: &mut RedoLog,
        first: Option<RecordId>,
        mut excerpt: Excerpt<'a>,
    ) -> io::Result<Plan<'a>> {
        let log = self.open_log();
        redo_log.copy_access(&log.metadata)?;
        let written_ms = last_write_ms(log, redo_log);
        let (index, mut receipt) = match first {
            Some(first) => redo_log.receipt(first, self.obsolete),
            None => Receipt::unnumbered(),
        };

        let now_ms = self.now_ms();
        receipt.time_ms = now_ms;

        // Records of an interval that has just ended are written by themselves, to its file.
        let first_ms = excerpt.first_ms().and_then(|it| u64::try_from(it).ok()).unwrap_or(0);
        let first_ms = first_ms.clamp(now_ms.saturating_sub(LATE_MS_MAX), now_ms);
        let end_ms = self.options.rotation.end_of_period(first_ms);
        if let Some(end_ms) = end_ms.filter(|end_ms| *end_ms <= now_ms) {
            excerpt = excerpt.before(end_ms.cast_signed());
            // A late line does not take a file back to an interval that it has left.
            receipt.time_ms = (end_ms - 1).max(written_ms.min(now_ms));
        }
        Ok(Plan { excerpt, index, receipt, written_ms })
    }

    /// Returns whether the open log file is old, or has no room for the first record of `plan`.
    fn is_rotation_due(&self, plan: &Plan<'_>) -> bool {
        let rotation = &self.options.rotation;
        let is_old = rotation.period_of(plan.written_ms) < rotation.period_of(plan.receipt.time_ms);
        let is_full = plan.excerpt.take(1).bytes().len() > self.room();
        self.open_log().size > 0 && (is_old || is_full)
    }

    /// Returns the number of bytes that the open log file may take before it is rotated.
    fn room(&self) -> usize {
        let size = self.open_log().size;
        let room = self.options.rotation.bytes.map_or(u64::MAX, |max| max.saturating_sub(size));
        usize::try_from(room).unwrap_or(usize::MAX)
    }

    /// Appends the records of `plan` that fit into `room` bytes, and returns their number.
    fn append(
        &mut self,
        redo_log: &mut RedoLog,
        plan: &Plan<'_>,
        room: usize,
    ) -> io::Result<usize> {
        let excerpt = plan.excerpt.within(room);
        let mut receipt = plan.receipt.clone();
        receipt.records.end += excerpt.count() as u64;

        let writer = self.writer();
        let log = self.log.as_mut().expect("a plan is made for an open log");
        log.reserve(excerpt.bytes().len())?;

        let intent = match redo_log.stage(excerpt.bytes(), plan.index, receipt) {
            // The process's limit on file sizes may be below the size of the redo log.
            Err(error) if error.kind() == ErrorKind::FileTooLarge => {
                let error = failed("write the redo log of", &self.path, &error);
                self.warnings.add(Fault::NoRedoLog, &error);
                self.is_redo_log_full = true;
                return self.write_at_least_once(excerpt);
            }
            staged => staged?,
        };

        self.obsolete = None;
        // A formatter's records need not end in a newline, so a file of them has no partial lines.
        if !excerpt.has_verbatim() {
            log.end_line()?;
        }
        writer.begin(redo_log, intent, log, excerpt.bytes())?;
        Ok(excerpt.count())
    }

    fn open_log(&self) -> &OpenLog {
        self.log.as_ref().expect("a plan is made for an open log")
    }

    fn now_ms(&self) -> u64 {
        self.clock.wall_nanos() / 1_000_000
    }

    /// Returns the file that the path leads to now, or else the one that it led to before.
    fn current_log(&mut self) -> io::Result<&mut OpenLog> {
        self.log.take_if(|log| log.refresh().is_err());
        if let Some(log) = self.log.take_if(|log| FileId::at(&self.path) == Some(log.id)) {
            return Ok(self.log.insert(log));
        }
        if self.is_outside_root() {
            if let Some(log) =
                OpenLog::inherit_replacement(&self.configured_path, self.log.as_ref())
            {
                self.log = Some(log);
            }
            return Ok(self.log.as_mut().expect("only an open file can be outside the root"));
        }

        if !self.is_displaced && (self.log.is_some() || self.deleted.is_some()) {
            moved::await_replacement(&self.path);
            self.log.take_if(|log| log.refresh().is_err());
        }
        self.reopen_log()
    }

    /// Like [`LogFile::current_log`], once the path is known to lead elsewhere.
    fn reopen_log(&mut self) -> io::Result<&mut OpenLog> {
        let kept = self.log.take();
        let predecessor = kept.as_ref().map(|log| &log.metadata).or(self.deleted.as_ref());
        let opened = OpenLog::create(&self.path, self.options.mode, predecessor);
        if opened.is_err()
            && let Some(log) = OpenLog::inherit_replacement(&self.configured_path, kept.as_ref())
        {
            self.is_displaced = false;
            self.deleted = None;
            return Ok(self.log.insert(log));
        }

        self.is_displaced = opened.is_err();

        let log = match (opened, kept) {
            (Ok(log), _replaced) => log.known_as(&self.configured_path),
            (Err(error), Some(log)) if !log.is_deleted() => {
                self.warnings.add(Fault::NotReopened, &error);
                log
            }
            // Nobody could read a deleted file, so its records must stay in the spool.
            (Err(error), _) => return Err(error),
        };
        self.deleted = None;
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
            let archive = self.archive.directory(&self.path);
            let found = moved::find(&self.path, archive.as_deref(), intent.file);
            renamed = found.as_deref().map(OpenLog::open).transpose()?;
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
        intent.skipped += whole_lines(rest, present) as u64;
        let rest = &lines[intent.skipped as usize..];
        let log = self.current_log()?;
        log.end_line()?;
        writer.begin(redo_log, intent, log, rest)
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
    /// Appends `lines` to `log`. `intent` describes this write. It is first saved in the redo log
    /// with the file's ID and the write offset, so that the write can be completed after a crash.
    fn begin(
        &self,
        redo_log: &mut RedoLog,
        intent: Intent,
        log: &mut OpenLog,
        lines: &[u8],
    ) -> io::Result<()> {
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
                redo_log.check()?;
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

/// Returns the time that decided the interval of the last write to `log`.
fn last_write_ms(log: &OpenLog, redo_log: &RedoLog) -> u64 {
    // The modification time may already lie in the next interval.
    let last = redo_log.intent().filter(|intent| intent.file == log.id);
    last.map_or(log.modified_ms(), |intent| intent.receipt.time_ms)
}

/// Returns the length of the leading lines that fit into `bytes_max`, without separating a line
/// from an indented one that follows it.
fn whole_lines(lines: &[u8], bytes_max: usize) -> usize {
    let is_end = |at: &usize| lines[*at] == b'\n' && lines.get(at + 1) != Some(&b'\t');
    (0..lines.len().min(bytes_max)).rfind(is_end).map_or(0, |at| at + 1)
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
