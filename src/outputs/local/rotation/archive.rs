//! Rotates a log file, deletes old rotated files, and runs the thread that compresses the others
//! or moves them to another file system.
//!
//! A rotation is one rename. All later steps derive from the directory's contents, so any writer
//! continues them after a crash.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use crate::outputs::local::rotation::copy::Copier;
use crate::outputs::local::rotation::names::{Names, Rotated};
use crate::outputs::local::rotation::{Rotation, names};
use crate::outputs::local::warnings::{Fault, FileWarnings};
use crate::outputs::local::{create_directory_of, failed};
use crate::primitives::clock::{self, Clock};
use crate::primitives::ids::Moment;
use crate::primitives::own_thread;
use crate::sys::fs::file::rename_to_unused;
use crate::sys::fs::file_id::FileId;
use crate::sys::sync::mutex::Mutex;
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
    /// compress or move.
    has_work: bool,
    is_running: bool,
    is_cancelled: bool,
}

pub(in crate::outputs::local) struct Archive {
    rotation: Rotation,
    warnings: FileWarnings,
    /// The earliest times for the next rotation and the next maintenance.
    rotate_at: Moment,
    maintain_at: Moment,
    state: Arc<Mutex<State>>,
    thread: Option<Thread<()>>,
}

impl Archive {
    pub(in crate::outputs::local) fn new(rotation: Rotation, warnings: FileWarnings) -> Self {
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
    pub(in crate::outputs::local) fn maintain_if_due(&mut self, path: &Path, now_ms: u64) {
        if self.is_maintenance_due() {
            self.maintain(path, now_ms);
        }
    }

    pub(in crate::outputs::local) fn is_maintenance_due(&self) -> bool {
        let Rotation { keep, age, total_bytes, compresses, pattern, .. } = &self.rotation;
        let has_retention = keep.is_some() || age.is_some() || total_bytes.is_some();
        (has_retention || *compresses || pattern.is_some()) && now() >= self.maintain_at
    }

    /// Renames the log file `id` at `path`, whose last line was written at `written_ms`. Returns
    /// false if that fails, or has failed recently.
    ///
    /// The caller must hold the lock on the file's `RedoLog`, which excludes all other writers.
    pub(in crate::outputs::local) fn rotate(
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

        if let Err(error) = self.rename(path, written_ms, now_ms) {
            self.warnings.add(Fault::NotRotated, &failed("rotate", path, &error));
            self.rotate_at = now().after(RETRY_AFTER);
            return false;
        }
        self.maintain(path, now_ms);
        true
    }

    /// Returns the directory of `rotate.pattern` for the log at `path`.
    pub(in crate::outputs::local) fn directory(&self, path: &Path) -> Option<PathBuf> {
        self.rotation.pattern.as_ref().map(|pattern| names::base_of(path, pattern))
    }

    /// Waits until the background work is done.
    #[cfg(test)]
    pub(in crate::outputs::local) fn wait(&mut self) {
        self.thread.take().map(Thread::join);
    }

    /// Like [`Archive::rotate`], but leaves retention and compression to the next maintenance.
    pub(in crate::outputs::local) fn rename(
        &self,
        path: &Path,
        written_ms: u64,
        now_ms: u64,
    ) -> io::Result<()> {
        if let Some(pattern) = &self.rotation.pattern
            && let Err(error) = names::claim(path, pattern)
        {
            self.warnings.add(Fault::PatternTaken, &error);
        }

        let names = Names::new(path, &self.rotation);
        let target = names.next(written_ms, now_ms)?;
        create_directory_of(&target)?;
        match rename_to_unused(path, &target) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                rename_to_unused(path, &names.next_waiting(written_ms, now_ms)?)
            }
            renamed => renamed.map_err(|error| failed("create", &target, &error)),
        }
    }

    /// Applies the retention options, and starts compressing and moving in the background. A
    /// failure is reported, and does not stop logging.
    fn maintain(&mut self, path: &Path, now_ms: u64) {
        self.maintain_at = now().after(MAINTENANCE_INTERVAL);
        prune(path, &self.rotation, &self.warnings, now_ms);

        let waiting = Names::new(path, &self.rotation).waiting();
        let mut state = self.state.lock();
        state.has_work = self.rotation.compresses || waiting.is_ok_and(|it| !it.is_empty());
        if !state.has_work || state.is_running {
            return;
        }

        let path = path.to_owned();
        let rotation = self.rotation.clone();
        let shared = self.state.clone();
        let warnings = self.warnings.clone();
        let run = move || copy_while_there_is_work(&path, &rotation, &shared, &warnings);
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

fn wall_ms() -> u64 {
    Clock::start().wall_nanos() / 1_000_000
}

/// Deletes the rotated files beyond `rotate.keep`, `rotate.age` or `rotate.total_bytes`.
fn prune(path: &Path, rotation: &Rotation, warnings: &FileWarnings, now_ms: u64) {
    if rotation.keep.is_none() && rotation.age.is_none() && rotation.total_bytes.is_none() {
        return;
    }

    let names = Names::new(path, rotation);
    // Waiting files are counted apart, because one of them may have its copy already.
    for files in [names.list(now_ms), names.waiting()] {
        if let Err(error) = files.and_then(|it| remove_surplus(&names, &it, rotation, now_ms)) {
            warnings.add(Fault::NotDeleted, &failed("delete old files of", path, &error));
        }
    }
}

fn remove_surplus(
    names: &Names<'_>,
    files: &[Rotated],
    rotation: &Rotation,
    now_ms: u64,
) -> io::Result<()> {
    let mut total_bytes = 0;
    let mut outcome = Ok(());
    for (newer, file) in files.iter().rev().enumerate() {
        let Some(metadata) = file.metadata().max_by_key(MetadataExt::mtime) else { continue };
        let modified = Duration::from_secs(u64::try_from(metadata.mtime()).unwrap_or(0));
        let age = Duration::from_millis(now_ms).saturating_sub(modified);
        total_bytes += metadata.len();

        let is_beyond_count = rotation.keep.is_some_and(|keep| newer >= keep as usize);
        let is_too_old = rotation.age.is_some_and(|max| age > max);
        // A program that tails the log may still be reading the newest.
        let is_beyond_size = newer > 0 && rotation.total_bytes.is_some_and(|max| total_bytes > max);
        if is_beyond_count || is_too_old || is_beyond_size {
            // A file that cannot be deleted does not keep the others.
            let removed = names.remove(file);
            outcome = outcome.and(removed);
        }
    }
    outcome
}

fn copy_while_there_is_work(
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
        match copy_all(path, rotation, warnings, &|| state.lock().is_cancelled) {
            Err(error) if error.kind() != ErrorKind::Interrupted => {
                let error = failed("compress or move old files of", path, &error);
                warnings.add(Fault::NotCompressed, &error);
            }
            _done_or_cancelled => {}
        }
    }
}

/// Moves the waiting files. Then compresses all rotated files except the newest, whose end a
/// program that tails the log may not have read yet.
fn copy_all(
    path: &Path,
    rotation: &Rotation,
    warnings: &FileWarnings,
    is_cancelled: &dyn Fn() -> bool,
) -> io::Result<()> {
    let names = Names::new(path, rotation);
    // During a rotation the log is missing for a moment, and then has yet to get its owner.
    let of_newest = || names.list(wall_ms()).ok()?.last()?.metadata().next();
    let model = of_newest().or_else(|| fs::metadata(path).ok());
    let copier = Copier::lock(path, model, &names, is_cancelled)?;

    // A failure ends the moves, so that the indexes stay in order.
    let mut outcome = Ok(());
    for file in &names.waiting()? {
        outcome = unless_gone(file, copier.relocate(file));
        if outcome.is_err() {
            break;
        }
        prune(path, rotation, warnings, wall_ms());
    }

    let mut files = if rotation.compresses { names.list(wall_ms())? } else { Vec::new() };
    files.pop();
    // The oldest comes first, so that an interrupted file is the next one again.
    for file in files {
        if is_cancelled() {
            break;
        }
        outcome = outcome.and(unless_gone(&file, copier.compress(&file)));
    }

    if is_cancelled() {
        return Err(ErrorKind::Interrupted.into());
    }
    outcome.and(names.remove_partials())?;
    copier.finish()
}

/// Ignores the failure to copy a `file` that is compressed already, or was deleted meanwhile.
fn unless_gone(file: &Rotated, outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if FileId::at(&file.plain).is_some() { Err(error) } else { Ok(()) })
}
