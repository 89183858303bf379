//! Appends lines to a log file exactly once. A lock serializes the writes of all processes.
//!
//! The file is opened by name for each write, so a rotation by any program takes effect at once. It
//! is never truncated, which would make programs that tail it start over. A partly written line is
//! completed instead.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::primitives::clock::Clock;
use crate::sys::descriptor::Descriptor;
use crate::sys::file::{FileSystem, sync_parents};
use crate::sys::file_id::FileId;
use crate::sys::os;
use crate::transport::local::archive::{Archive, Rotation};
use crate::transport::local::redo_log::{self, Intent, RedoLog};
use crate::transport::local::{
    RecordId, companion, copy_access, count_lines, failed, first_lines, lines_within, links,
};

/// If the file system has less free space than this, blocks are reserved before each write, so that
/// a full disk does not leave a partial line.
const SCARCE_BYTES: u64 = 64 << 20;

pub(super) struct LogFile {
    rotation: Rotation,
    syncs: bool,
    archive: Archive,
    clock: Clock,
    /// Identifies the last completely written batch by the ID that follows its last record. The
    /// redo log no longer needs that batch's entry to prevent duplicates, so the next write may
    /// reuse the entry.
    obsolete: Option<RecordId>,
}

impl LogFile {
    pub(super) fn new(rotation: Rotation, syncs: bool) -> Self {
        let (archive, clock) = (Archive::new(rotation), Clock::start());
        Self { rotation, syncs, archive, clock, obsolete: None }
    }

    pub(super) fn finish_batch(&mut self, end: RecordId) {
        self.obsolete = Some(end);
    }

    pub(super) fn take_archive_error(&mut self) -> Option<String> {
        self.archive.take_error()
    }

    /// Appends as many of `lines` to the log file as fit before the next rotation, but at least
    /// one. The lines are consecutive records, and `first` is the ID of the first one. Returns the
    /// number of bytes consumed from `lines`, or 0 if the call is cancelled.
    ///
    /// If the redo log shows that an earlier attempt already wrote the first lines, this writes
    /// nothing new and returns the length of those lines.
    pub(super) fn write(
        &mut self,
        path: &Path,
        first: RecordId,
        lines: &[u8],
        is_cancelled: &AtomicBool,
    ) -> io::Result<usize> {
        let (path, obsolete) = (&follow_links(path), self.obsolete.take());
        let mut redo_log = lock(path)?;
        // Another process may own the spool by now. Relaxed: the flag guards no data.
        if is_cancelled.load(Ordering::Relaxed) {
            return Ok(0);
        }
        self.archive.start(path);
        self.recover(path, &mut redo_log)?;
        let (index, mut receipt) = redo_log.receipt(first, obsolete);
        if receipt.records.end > first.1 {
            return Ok(first_lines(lines, (receipt.records.end - first.1) as usize));
        }
        receipt.time_ms = self.clock.wall_nanos() / 1_000_000;
        let mut log = Opened::create(path)?;
        let model = log.file.get()?.metadata()?;
        redo_log.copy_access(&companion(path, redo_log::SUFFIX), &model)?;
        if self.is_due(&log, &redo_log, first_lines(lines, 1), receipt.time_ms) {
            self.archive.rotate(path, receipt.time_ms)?;
            log = Opened::create(path)?;
            copy_access(log.file.get()?, path, &model, 0o777);
        }
        let room = self.rotation.bytes.map_or(u64::MAX, |bytes| bytes.saturating_sub(log.size));
        let room = usize::try_from(room).unwrap_or(usize::MAX);
        let lines = &lines[..lines_within(lines, room).max(first_lines(lines, 1))];
        receipt.records.end += count_lines(lines);
        log.reserve(path, lines.len())?;
        let intent = redo_log.stage(lines, index, receipt)?;
        self.begin(path, &mut redo_log, intent, log, lines)?;
        Ok(lines.len())
    }

    fn is_due(&self, log: &Opened, redo_log: &RedoLog, line_bytes: usize, now_ms: u64) -> bool {
        // The redo log has the time that decided the last write's interval. The modification time
        // may already lie in the next one.
        let last = redo_log.intent().filter(|intent| intent.file == log.id);
        let written_ms = last.map_or(log.modified_ms, |intent| intent.receipt.time_ms);
        let interval_ms = self.rotation.interval.map(|interval| interval.as_millis() as u64);
        let is_old = interval_ms.is_some_and(|ms| written_ms / ms < now_ms / ms);
        let is_full = self.rotation.bytes.is_some_and(|max| log.size + line_bytes as u64 > max);
        log.size > 0 && (is_old || is_full)
    }

    /// Completes the write that a crash or an error has interrupted, if there is one.
    fn recover(&self, path: &Path, redo_log: &mut RedoLog) -> io::Result<()> {
        let Some(mut intent) = redo_log.intent().filter(|it| it.is_pending) else { return Ok(()) };
        let Some(lines) = redo_log.lines(&intent)? else {
            return redo_log.save(&Intent { is_pending: false, ..intent });
        };
        let (log, rest) = (Opened::find(path, intent.file)?, &lines[intent.skipped as usize..]);
        let present = log.common_prefix(intent.offset, rest)?;
        if present == rest.len() || log.size.checked_sub(intent.offset) == Some(present as u64) {
            return self.finish(path, redo_log, intent, log, &rest[present..]);
        }
        // Another program has appended to the file, truncated it or removed it.
        intent.skipped += lines_within(rest, present) as u64;
        let rest = &lines[intent.skipped as usize..];
        self.begin(path, redo_log, intent, Opened::create(path)?, rest)
    }

    /// Appends `lines` to `log`, after adding a newline if the file ends in a partial line.
    /// `intent` describes this write. It is first saved in the redo log with the file's ID and the
    /// write offset, so that the write can be completed after a crash.
    fn begin(
        &self,
        path: &Path,
        redo_log: &mut RedoLog,
        intent: Intent,
        mut log: Opened,
        lines: &[u8],
    ) -> io::Result<()> {
        if log.size > 0 && log.common_prefix(log.size - 1, b"\n")? == 0 {
            log.append(b"\n")?;
        }
        let intent = Intent { file: log.id, offset: log.size, ..intent };
        redo_log.save(&intent)?;
        self.finish(path, redo_log, intent, log, lines)
    }

    fn finish(
        &self,
        path: &Path,
        redo_log: &mut RedoLog,
        intent: Intent,
        mut log: Opened,
        rest: &[u8],
    ) -> io::Result<()> {
        log.append(rest)?;
        if self.syncs {
            if let Err(error) = log.file.get()?.sync_data() {
                // The kernel may have marked the pages clean, so they must be written again.
                redo_log.save(&Intent { offset: u64::MAX, ..intent })?;
                return Err(failed("sync", path, &error));
            }
            if intent.offset == 0 {
                sync_parents(path)?;
            }
        }
        redo_log.commit(intent)
    }
}

/// The open log file and its metadata, for the duration of one write.
struct Opened {
    file: Descriptor<File>,
    id: FileId,
    size: u64,
    modified_ms: u64,
}

impl Opened {
    fn open(path: &Path, creates: bool) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).append(true).create(creates).open(path);
        let file = Descriptor::new(file.map_err(|error| failed("open", path, &error))?);
        let metadata = file.get()?.metadata()?;
        let modified_ms = u64::try_from(metadata.mtime()).unwrap_or(0).saturating_mul(1000);
        Ok(Self { file, id: FileId::of(&metadata), size: metadata.len(), modified_ms })
    }

    fn create(path: &Path) -> io::Result<Self> {
        Self::open(path, true)
    }

    /// Searches the directory of `path` for the file with the identity `id`, which may have been
    /// renamed, and opens it. If there is no such file, opens or creates `path` instead, since the
    /// original may have been replaced by a copy.
    fn find(path: &Path, id: FileId) -> io::Result<Self> {
        let siblings = fs::read_dir(directory(path)).into_iter().flatten().flatten();
        let found = siblings.map(|it| it.path()).find(|path| FileId::at(path) == Some(id));
        found.map_or_else(|| Self::create(path), |found| Self::open(&found, false))
    }

    /// Returns the length of the common prefix of `expected` and the file's contents at `offset`.
    fn common_prefix(&self, offset: u64, expected: &[u8]) -> io::Result<usize> {
        let length = self.size.saturating_sub(offset).min(expected.len() as u64);
        let mut found = vec![0; length as usize];
        self.file.get()?.read_exact_at(&mut found, offset)?;
        Ok(found.iter().zip(expected).take_while(|(found, expected)| found == expected).count())
    }

    /// Reserves disk space for `bytes` more bytes if free space is scarce. Fails only if the disk
    /// is known to have no room for them.
    fn reserve(&self, path: &Path, bytes: usize) -> io::Result<()> {
        if FileSystem::of(directory(path)).is_ok_and(|it| it.free_bytes >= SCARCE_BYTES) {
            return Ok(());
        }
        let reserved =
            os::reserve(self.file.get()?, self.size as libc::off_t, bytes as libc::off_t);
        reserved.or_else(|error| match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Err(error),
            _ => Ok(()),
        })
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.size += bytes.len() as u64;
        self.file.get()?.write_all(bytes)
    }
}

/// Opens and locks the redo log that belongs to the log file at `path`. Creates the log file's
/// directory if it is missing.
fn lock(path: &Path) -> io::Result<RedoLog> {
    let (dir, redo_log) = (directory(path), companion(path, redo_log::SUFFIX));
    if !dir.is_dir() {
        fs::create_dir_all(dir).map_err(|error| failed("create the directory", dir, &error))?;
    }
    RedoLog::lock(&redo_log).map_err(|error| failed("open the redo log", &redo_log, &error))
}

fn directory(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Returns the path that `path` leads to through symbolic links, which need not exist. Resolving
/// the links makes all writers of a file share its redo log.
fn follow_links(path: &Path) -> PathBuf {
    links(path).last().unwrap_or_else(|| path.to_owned())
}

/// Checks that the log file at `path` can be written. Opens that file and its redo log if they
/// exist, and tries to create a temporary file in the nearest existing ancestor directory.
#[cfg(feature = "cli")]
pub(super) fn probe(path: &Path) -> io::Result<()> {
    let path = follow_links(path);
    let files = [companion(&path, redo_log::SUFFIX), path.clone()];
    for file in files.iter().filter(|file| file.exists()) {
        Opened::open(file, false)?;
    }
    let dir = directory(&path).ancestors().find(|dir| dir.exists()).unwrap_or(&path);
    let trial = dir.join(format!(".logdrive-doctor-{}", std::process::id()));
    let written = File::create_new(&trial).and_then(|mut file| {
        fs::remove_file(&trial)?;
        file.write_all(b"\n")
    });
    written.map_err(|error| failed("create files in", dir, &error))
}
