//! Compresses closed segments in the background, and has those of idle topics closed.
//!
//! It has its own thread, so it never delays retention. It gives a segment up, and frees the space
//! that it has used, as soon as retention deletes that segment or the disk is nearly full.
//!
//! A segment is replaced only when its compressed form is on disk, so a crash loses nothing. It
//! keeps its name, age and offsets. The byte positions of the batches stay too, so running readers
//! and the consumers' indexes continue across the replacement.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, TryRecvError};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use crate::primitives::clock::Clock;
use crate::receiver::control::Control;
use crate::receiver::options::Options;
use crate::receiver::stats::Counters;
use crate::storage::inspect::snapshot;
use crate::storage::inspect::snapshot::ListedFile;
use crate::storage::segments::compress::{Outcome, compress};
use crate::sys::fs::file::FileSystem;

/// The interval between searches for closed segments.
const INTERVAL: Duration = Duration::from_secs(5);
/// The interval after a failure, which may have wasted the work on most of a segment.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The free space beyond `reserve_bytes` that compression leaves to incoming batches.
const HEADROOM_BYTES: u64 = 16 << 20;
/// The rate-limiting key for warnings.
const WARNING_KIND: &str = "compressing";

/// The compression thread. Dropping this handle stops it.
pub(crate) struct CompressionThread {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl CompressionThread {
    pub(crate) fn start(
        options: &Options,
        control: Arc<Control>,
        counters: Arc<Counters>,
    ) -> io::Result<Self> {
        let (stop, stops) = mpsc::channel();
        let compression = Compression {
            dir: options.dir.clone(),
            free_bytes_min: options.reserve_bytes.saturating_add(HEADROOM_BYTES),
            finished: HashSet::new(),
            segment_age: options.effective_segment_age(),
            stops,
            control,
            counters,
            clock: Clock::start(),
        };

        let thread = std::thread::Builder::new().name("logdrive-zstd".to_owned());
        let thread = thread.spawn(move || compression.run())?;
        Ok(Self { stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for CompressionThread {
    fn drop(&mut self) {
        drop(self.stop.take());
        // A panic in the thread is harmless: it only leaves segments uncompressed.
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

struct Compression {
    dir: PathBuf,
    free_bytes_min: u64,
    /// The path and size of each listed segment that is known to be compressed or damaged.
    finished: HashSet<(PathBuf, u64)>,
    segment_age: Duration,
    stops: Receiver<()>,
    control: Arc<Control>,
    counters: Arc<Counters>,
    clock: Clock,
}

impl Compression {
    fn run(mut self) {
        let mut pause = Duration::ZERO;
        while let Err(RecvTimeoutError::Timeout) = self.stops.recv_timeout(pause) {
            pause = match self.compress_all() {
                Ok(()) => INTERVAL,
                Err(problem) => {
                    self.warn(problem);
                    RETRY_INTERVAL
                }
            };
        }
    }

    /// Tries each closed segment once, and returns the last problem that may be temporary.
    fn compress_all(&mut self) -> Result<(), String> {
        let skip = |error| self.warn(format!("cannot compress the segments in {error}"));
        let files = snapshot::take_readable(&self.dir, skip);
        self.close_idle(&files);

        let known = std::mem::take(&mut self.finished);
        let mut result = Ok(());
        for file in files.into_iter().filter(|file| !file.source.is_last) {
            if self.is_stopping() {
                break;
            }

            let path = file.source.path.as_path();
            let segment = (path.to_owned(), file.bytes);
            let attempt = if known.contains(&segment) { Ok(true) } else { self.compress(path) };
            match attempt {
                Ok(true) => {
                    self.finished.insert(segment);
                }
                Ok(false) => {}
                Err(error) => result = Err(format!("cannot compress {}: {error}", path.display())),
            }
        }
        result
    }

    /// Has the active segments closed that are too old to take another batch.
    fn close_idle(&self, files: &[ListedFile]) {
        let now = SystemTime::UNIX_EPOCH + Duration::from_nanos(self.clock.wall_nanos());
        let is_old = |at| now.duration_since(at).is_ok_and(|age| age >= self.segment_age);
        let active = files.iter().filter(|file| file.source.is_last && file.bytes > 0);
        let idle = active.filter(|file| file.modified.is_some_and(is_old));

        // Waking cannot fail while `control` keeps the descriptor open.
        let _woken = self.control.request_rolls(idle.map(|it| it.source.path.clone()).collect());
    }

    /// Compresses the segment at `path`. Returns whether it needs no further attempt.
    fn compress(&self, path: &Path) -> io::Result<bool> {
        let dir = path.parent().unwrap_or(path);
        let mut has_room = true;
        let go_on = || {
            has_room = !FileSystem::of(dir).is_ok_and(|it| it.free_bytes < self.free_bytes_min);
            has_room && !self.is_stopping()
        };

        match compress(path, go_on)? {
            Outcome::Compressed => Ok(true),
            Outcome::Damaged => {
                let path = path.display();
                self.warn(format!(
                    "{path} is damaged and stays uncompressed; run `logdrive verify`"
                ));
                Ok(true)
            }
            Outcome::Abandoned if has_room => Ok(false),
            Outcome::Abandoned => Err(io::Error::other("the disk is nearly full")),
        }
    }

    fn is_stopping(&self) -> bool {
        self.stops.try_recv() != Err(TryRecvError::Empty)
    }

    fn warn(&self, text: String) {
        self.counters.warnings.record(self.clock.moment(), WARNING_KIND, || text);
    }
}
