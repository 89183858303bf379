//! Rotates a log file, deletes old rotated files, and runs the thread that compresses the others.
//!
//! A rotation is one rename. All later steps derive from the directory's contents, so any writer
//! continues them after a crash.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use crate::local::failed;
use crate::local::rotation::gzip::Compressor;
use crate::local::rotation::{Rotated, Rotation};
use crate::local::warnings::{Fault, FileWarnings};
use crate::primitives::clock::{self, Clock};
use crate::primitives::ids::Moment;
use crate::primitives::own_thread;
use crate::sys::file::remove_if_exists;
use crate::sys::file_id::FileId;
use crate::sys::mutex::Mutex;
use crate::sys::thread::Thread;

/// How long closing waits for compression to finish. The next writer continues it.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long closing then waits for the compression to save its progress.
const CANCEL_TIMEOUT: Duration = Duration::from_millis(300);
const CLOSE_POLL: Duration = Duration::from_millis(1);
/// The delay before a failed rotation is retried.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// How often a log that is written but not rotated has its old files deleted and compressed.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(3600);

/// The state that the log's writer shares with its compression thread.
#[derive(Default)]
struct State {
    /// Whether the compression thread must scan the log file's directory again for rotated files to
    /// compress.
    has_work: bool,
    is_running: bool,
    is_cancelled: bool,
}

pub(in crate::local) struct Archive {
    rotation: Rotation,
    warnings: FileWarnings,
    /// The earliest times for the next rotation and the next maintenance.
    rotate_at: Moment,
    maintain_at: Moment,
    state: Arc<Mutex<State>>,
    thread: Option<Thread<()>>,
}

impl Archive {
    pub(in crate::local) fn new(rotation: Rotation, warnings: FileWarnings) -> Self {
        Self {
            rotation,
            warnings,
            rotate_at: Moment(0),
            maintain_at: Moment(0),
            state: Arc::default(),
            thread: None,
        }
    }

    /// Deletes and compresses rotated files on the first call, and then at intervals.
    pub(in crate::local) fn maintain_if_due(&mut self, path: &Path, now_ms: u64) {
        if self.is_maintenance_due() {
            self.maintain(path, now_ms);
        }
    }

    pub(in crate::local) fn is_maintenance_due(&self) -> bool {
        now() >= self.maintain_at
    }

    /// Renames the log file `id` at `path`, whose last line was written at `written_ms`. Returns
    /// false if that fails, or has failed recently.
    ///
    /// The caller must hold the lock on the file's `RedoLog`, which excludes all other writers.
    pub(in crate::local) fn rotate(
        &mut self,
        path: &Path,
        id: FileId,
        written_ms: u64,
        now_ms: u64,
    ) -> bool {
        // The writer may be using an older file, because it cannot open the current one.
        if now() < self.rotate_at || FileId::at(path) != Some(id) {
            return false;
        }
        let renamed = self.rotation.list(path, now_ms).and_then(|files| {
            fs::rename(path, self.rotation.next_name(path, &files, written_ms, now_ms))
        });
        if let Err(error) = renamed {
            self.warnings.add(Fault::NotRotated, &failed("rotate", path, &error));
            self.rotate_at = now().after(RETRY_AFTER);
            return false;
        }
        self.maintain(path, now_ms);
        true
    }

    /// Applies the retention options, and starts compression in the background if it is enabled. A
    /// failure is reported, and does not stop logging.
    fn maintain(&mut self, path: &Path, now_ms: u64) {
        self.maintain_at = now().after(MAINTENANCE_INTERVAL);
        if let Err(error) = prune(path, &self.rotation, now_ms) {
            self.warnings.add(Fault::NotDeleted, &failed("delete old files of", path, &error));
        }
        let mut state = self.state.lock();
        state.has_work = self.rotation.compresses;
        if !state.has_work || state.is_running {
            return;
        }
        let (path, rotation) = (path.to_owned(), self.rotation.clone());
        let (shared, warnings) = (self.state.clone(), self.warnings.clone());
        let run = move || compress_while_there_is_work(&path, &rotation, &shared, &warnings);
        match own_thread::start("logdrive-gzip", run) {
            Ok(thread) => {
                self.thread = Some(thread);
                state.is_running = true;
            }
            Err(error) => {
                let error = io::Error::other(format!("cannot start compression: {error}"));
                self.warnings.add(Fault::NotCompressed, &error);
            }
        }
    }
}

impl Drop for Archive {
    fn drop(&mut self) {
        let Some(thread) = self.thread.take() else { return };
        let deadline = now().after(CLOSE_TIMEOUT);
        while !thread.is_finished() && now() < deadline {
            std::thread::sleep(CLOSE_POLL);
        }
        self.state.lock().is_cancelled = true;
        thread.join_within(CANCEL_TIMEOUT);
    }
}

fn now() -> Moment {
    Moment(clock::monotonic_nanos())
}

/// Deletes the rotated files beyond `rotate.keep`, `rotate.age` or `rotate.total_bytes`.
fn prune(path: &Path, rotation: &Rotation, now_ms: u64) -> io::Result<()> {
    if rotation.keep.is_none() && rotation.age.is_none() && rotation.total_bytes.is_none() {
        return Ok(());
    }
    let mut total_bytes = 0;
    let mut outcome = Ok(());
    for (newer, file) in rotation.list(path, now_ms)?.iter().rev().enumerate() {
        let Some(metadata) = metadata_of(file) else { continue };
        let modified = Duration::from_secs(u64::try_from(metadata.mtime()).unwrap_or(0));
        let age = Duration::from_millis(now_ms).saturating_sub(modified);
        total_bytes += metadata.len();
        let is_surplus = rotation.keep.is_some_and(|keep| newer >= keep as usize)
            || rotation.age.is_some_and(|max| age > max)
            // A program that tails the log may still be reading the newest.
            || rotation.total_bytes.is_some_and(|max| total_bytes > max && newer > 0);
        if is_surplus {
            // A file that cannot be deleted does not keep the others.
            for path in [&file.plain, &file.compressed()] {
                let removed = remove_if_exists(path);
                outcome = outcome.and(removed);
            }
        }
    }
    outcome
}

fn metadata_of(file: &Rotated) -> Option<fs::Metadata> {
    fs::symlink_metadata(&file.plain).or_else(|_| fs::symlink_metadata(file.compressed())).ok()
}

fn compress_while_there_is_work(
    path: &Path,
    rotation: &Rotation,
    state: &Mutex<State>,
    warnings: &FileWarnings,
) {
    let take_work = || {
        let mut state = state.lock();
        state.is_running = std::mem::take(&mut state.has_work) && !state.is_cancelled;
        state.is_running
    };
    while take_work() {
        match compress_all(path, rotation, &|| state.lock().is_cancelled) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                warnings.add(Fault::NotCompressed, &failed("compress old files of", path, &error));
            }
            _done_or_cancelled => {}
        }
    }
}

/// Compresses all rotated files except the newest, whose end a program that tails the log may not
/// have read yet.
fn compress_all(
    path: &Path,
    rotation: &Rotation,
    is_cancelled: &dyn Fn() -> bool,
) -> io::Result<()> {
    let now_ms = Clock::start().wall_nanos() / 1_000_000;
    // During a rotation the log is missing for a moment.
    let of_newest = || metadata_of(rotation.list(path, now_ms).ok()?.last()?);
    let compressor = Compressor::lock(path, fs::metadata(path).ok().or_else(of_newest))?;
    let mut files = rotation.list(path, now_ms)?;
    files.pop();
    // The oldest comes first, so that an interrupted file is the next one again.
    let mut outcome = Ok(());
    for file in files {
        match compressor.compress(&file, is_cancelled) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Err(error),
            Err(error) if error.kind() != io::ErrorKind::NotFound => outcome = Err(error),
            _compressed_or_gone => {}
        }
    }
    compressor.remove_partial()?;
    outcome
}
