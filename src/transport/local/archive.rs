//! The rotated files of a log: their names, their deletion and their compression.
//!
//! A rotation is one rename, to `NAME.TIME`. All later steps derive from the directory's contents,
//! so any writer continues them after a crash.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::primitives::clock::{UtcMillis, parse_rfc3339};
use crate::primitives::own_thread;
use crate::sys::descriptor::Descriptor;
use crate::sys::file::{remove_if_exists, sync_directory};
use crate::sys::file_lock::FileLock;
use crate::sys::mutex::Mutex;
use crate::sys::thread::Thread;
use crate::transport::local::{LOCK_MODE_MAX, companion, copy_access, failed};

const GZIP: &str = ".gz";
/// The gzip level for rotated files. It is the fastest, because compression must keep up with the
/// writer.
const LEVEL: Compression = Compression::fast();
const COPY_BYTES: usize = 64 << 10;
/// How long closing waits for compression to finish. The next writer compresses an unfinished file
/// again from the start.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The `rotate.*` options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rotation {
    pub(crate) bytes: Option<u64>,
    pub(crate) interval: Option<Duration>,
    pub(crate) keep: Option<u32>,
    pub(crate) compresses: bool,
}

/// The state that the log's writer shares with its compression thread.
#[derive(Default)]
struct State {
    /// Whether the compression thread must scan the log file's directory again for rotated files to
    /// compress.
    has_work: bool,
    is_running: bool,
    is_cancelled: bool,
    error: Option<String>,
}

pub(super) struct Archive {
    rotation: Rotation,
    is_started: bool,
    state: Arc<Mutex<State>>,
    thread: Option<Thread<()>>,
}

impl Archive {
    pub(super) fn new(rotation: Rotation) -> Self {
        Self { rotation, is_started: false, state: Arc::default(), thread: None }
    }

    /// On the first call, resumes the deletion and compression of rotated files that earlier
    /// processes have left unfinished.
    pub(super) fn start(&mut self, path: &Path) {
        if !std::mem::replace(&mut self.is_started, true) {
            self.maintain(path);
        }
    }

    /// Rotates the log file at `path` by appending a timestamp to its name. The caller must hold
    /// the lock on the file's `RedoLog`, which excludes all other writers.
    pub(super) fn rotate(&mut self, path: &Path, now_ms: u64) -> io::Result<()> {
        // Names ascend even if the clock does not.
        let renamed = list(path).and_then(|times| {
            let time_ms = times.last().map_or(now_ms, |newest| now_ms.max(newest + 1));
            fs::rename(path, name(path, time_ms, ""))
        });
        renamed.map_err(|error| failed("rotate", path, &error))?;
        self.maintain(path);
        Ok(())
    }

    pub(super) fn take_error(&mut self) -> Option<String> {
        self.state.lock().error.take()
    }

    /// Deletes rotated files beyond `rotate.keep`, and starts compression in the background if it
    /// is enabled. A failure is reported, and does not stop logging.
    fn maintain(&mut self, path: &Path) {
        if let Some(Err(error)) = self.rotation.keep.map(|keep| prune(path, keep as usize)) {
            record_error(&self.state, &failed("delete old files of", path, &error));
        }
        let mut state = self.state.lock();
        state.has_work = self.rotation.compresses;
        if state.has_work && !state.is_running {
            let (path, shared) = (path.to_owned(), Arc::clone(&self.state));
            match own_thread::start("logdrive-gzip", move || run(&path, &shared)) {
                Ok(thread) => (self.thread, state.is_running) = (Some(thread), true),
                Err(error) => state.error = Some(format!("cannot start compression: {error}")),
            }
        }
    }
}

impl Drop for Archive {
    fn drop(&mut self) {
        self.thread.take().and_then(|thread| thread.join_within(CLOSE_TIMEOUT));
        self.state.lock().is_cancelled = true;
    }
}

fn record_error(state: &Mutex<State>, error: &io::Error) {
    state.lock().error = Some(error.to_string());
}

fn name(path: &Path, time_ms: u64, suffix: &str) -> PathBuf {
    let time = UtcMillis(time_ms.cast_signed()).to_string().replace(':', "-");
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{time}{suffix}"));
    name.into()
}

/// Returns the timestamps in the names of the rotated files of the log at `path`, in milliseconds
/// since the Unix epoch. Ignores files that are not named exactly as a rotation would name them.
fn list(path: &Path) -> io::Result<BTreeSet<u64>> {
    let prefix = format!("{}.", path.file_name().unwrap_or_default().display());
    let time_of = |found: &Path| {
        let rest = found.file_name()?.to_str()?.strip_prefix(&prefix)?;
        let time = rest.strip_suffix(GZIP).unwrap_or(rest);
        let (day, hour) = time.split_once('T')?;
        let nanos = parse_rfc3339(format!("{day}T{}", hour.replace('-', ":")).as_bytes())?;
        Some(nanos / 1_000_000).filter(|ms| name(path, *ms, &rest[time.len()..]) == found)
    };
    let mut times = BTreeSet::new();
    for entry in fs::read_dir(path.parent().unwrap_or(path))? {
        times.extend(time_of(&entry?.path()));
    }
    Ok(times)
}

fn prune(path: &Path, keep: usize) -> io::Result<()> {
    for time_ms in list(path)?.into_iter().rev().skip(keep) {
        remove_if_exists(&name(path, time_ms, ""))?;
        remove_if_exists(&name(path, time_ms, GZIP))?;
    }
    Ok(())
}

fn run(path: &Path, state: &Mutex<State>) {
    let take_work = || {
        let mut state = state.lock();
        state.is_running = std::mem::take(&mut state.has_work) && !state.is_cancelled;
        state.is_running
    };
    while take_work() {
        if let Err(error) = compress_all(path, state) {
            record_error(state, &failed("compress old files of", path, &error));
        }
    }
}

/// Compresses all rotated files except the newest, whose end a program that tails the log may not
/// have read yet.
fn compress_all(path: &Path, state: &Mutex<State>) -> io::Result<()> {
    let lock_path = companion(path, "logdrive-gzip");
    let lock = FileLock::acquire(&lock_path)?;
    // During a rotation the log is missing for a moment.
    let newest = list(path)?.last().map(|time_ms| name(path, *time_ms, ""));
    if let Some(model) = fs::metadata(path).ok().or_else(|| fs::metadata(newest?).ok()) {
        copy_access(lock.file()?, &lock_path, &model, LOCK_MODE_MAX);
    }
    let partial = companion(path, "logdrive-partial");
    remove_if_exists(&partial)?;
    for time_ms in list(path)?.into_iter().rev().skip(1) {
        let plain = name(path, time_ms, "");
        let result = compress(&plain, &partial, state).and_then(|()| {
            // Fails if the file was pruned meanwhile.
            fs::symlink_metadata(&plain)?;
            fs::rename(&partial, name(path, time_ms, GZIP))?;
            sync_directory(&path.with_file_name("."))?;
            fs::remove_file(&plain)
        });
        remove_if_exists(&partial)?;
        match result {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _compressed_or_gone => {}
        }
    }
    Ok(())
}

fn compress(plain: &Path, partial: &Path, state: &Mutex<State>) -> io::Result<()> {
    let source = OpenOptions::new().read(true).custom_flags(libc::O_NOFOLLOW).open(plain)?;
    let source = Descriptor::new(source);
    let target = Descriptor::new(File::create_new(partial)?);
    copy_access(target.get()?, partial, &source.get()?.metadata()?, 0o777);
    let (mut encoder, mut buffer) = (GzEncoder::new(Vec::new(), LEVEL), vec![0; COPY_BYTES]);
    while let length @ 1.. = source.get()?.read(&mut buffer)? {
        if state.lock().is_cancelled {
            return Err(io::ErrorKind::Interrupted.into());
        }
        encoder.write_all(&buffer[..length])?;
        target.get()?.write_all(encoder.get_ref())?;
        encoder.get_mut().clear();
    }
    target.get()?.write_all(&encoder.finish()?)?;
    target.get()?.sync_all()
}
