//! The thread that renders frames as lines and writes them (`logdrive-write`).

use std::io::{self, IsTerminal};
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::batch::{self, Codec, HEADER_BYTES, Header, RECORDS_BYTES_MAX_HARD, RecordIter};
use crate::config::Settings;
use crate::local::line::{Renderer, TextStyle};
use crate::local::{FileOptions, LocalTarget, OpenLog, Sink, count_records};
use crate::primitives::ids::InstanceId;
use crate::primitives::own_thread;
use crate::spool::Sync;
use crate::sys::mutex::{Condvar, Mutex};
use crate::sys::signals;
use crate::sys::standard_stream::PinnedStream;
use crate::sys::thread::Thread;
use crate::transport::Waker;

/// The number of bytes of rendered lines that are collected for one write.
const CHUNK_BYTES: usize = 512 << 10;
/// The capacity in bytes that each buffer retains between jobs. Reusing the memory avoids page
/// faults.
const RETAINED_BYTES_MAX: usize = 3 << 20;
/// How long stopping the writer waits for a blocked write or for compression to finish.
const STOP_TIMEOUT: Duration = Duration::from_millis(1500);

/// A request to write consecutive records of one spool frame.
pub(super) struct Job {
    pub(super) instance: InstanceId,
    pub(super) records: Range<u64>,
    /// The number of records at the start of the batch in `body` that this job does not write.
    pub(super) skipped: usize,
    pub(super) header: [u8; HEADER_BYTES],
    pub(super) body: Vec<u8>,
    /// Whether this client encoded the records, so that they are in the currently configured
    /// format. False for records from an adopted spool, or those that a relay has received.
    pub(super) is_own: bool,
    /// The file that an earlier run has logged the records for, if its name differs from ours.
    pub(super) former_file: Option<PathBuf>,
    /// The log file, if the application's thread has opened it since the previous job.
    pub(super) log: Option<OpenLog>,
    /// The settings of the earlier run, if its lines are to be rendered with those.
    pub(super) former_settings: Option<Arc<Settings>>,
}

/// How the writer thread's attempt to write one spool frame has ended. After a failure, the records
/// that `Progress::records` has already counted remain written.
pub(super) enum Outcome {
    Written,
    Unreadable,
    Failed(io::Error),
}

/// What the thread that writes to a file or standard stream has done since the sender last asked:
/// the records and bytes that it has written, and whether it has finished its spool frame.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) records: u64,
    pub(super) bytes: u64,
    pub(super) outcome: Option<Outcome>,
    /// The finished job's buffer, for the next job. Reusing the memory avoids page faults.
    pub(super) body: Vec<u8>,
}

#[derive(Default)]
struct WriterState {
    job: Mutex<Option<Job>>,
    changed: Condvar,
    progress: Mutex<Progress>,
    is_cancelled: AtomicBool,
}

impl WriterState {
    fn is_cancelled(&self) -> bool {
        // Relaxed: the flag guards no data.
        self.is_cancelled.load(Ordering::Relaxed)
    }
}

pub(super) struct Writer {
    shared: Arc<WriterState>,
    thread: Option<Thread<()>>,
    take_warnings: Box<dyn Fn() -> Vec<String> + Send>,
}

impl Writer {
    /// Starts a thread that writes records to `place`, a file or standard stream. For a standard
    /// stream, `pinned` is the handle that was taken when the client was opened. The thread wakes
    /// `sender` each time it has finished a spool frame.
    pub(super) fn start(
        place: LocalTarget,
        pinned: Option<Arc<PinnedStream>>,
        settings: &Settings,
        sender: Waker,
    ) -> io::Result<Self> {
        let variable = |name: &str| std::env::var_os(name).unwrap_or_default();
        let is_terminal =
            pinned.as_ref().is_some_and(|it| it.get().is_ok_and(|it| it.is_terminal()));
        let has_colour =
            is_terminal && variable("NO_COLOR").is_empty() && variable("TERM") != "dumb";
        let shared = Arc::<WriterState>::default();
        let local = &settings.local;
        let options = FileOptions {
            rotation: local.rotation(),
            mode: local.mode(),
            syncs: settings.spool.sync != Sync::None,
        };
        let sink = Sink::new(place, options.clone()).through(pinned);
        let take_warnings = Box::new(sink.warnings());
        let renderer_for = move |settings: &Settings| {
            let style = TextStyle {
                layout: settings.local.compiled_layout.clone(),
                zone: settings.local.zone.clone(),
                is_terminal,
                has_colour,
            };
            Renderer::new(settings.batch.json_style(), style)
        };
        let worker = Worker {
            shared: Arc::clone(&shared),
            raw: Vec::new(),
            lines: Vec::new(),
            renderer: renderer_for(settings),
            renderer_for: Box::new(renderer_for),
            sink,
            former_options: FileOptions { rotation: Default::default(), ..options },
        };
        // The thread inherits the mask, so SIGPIPE and SIGXFSZ become errors.
        let _blocked = signals::block_all();
        let thread = own_thread::start("logdrive-write", move || worker.run(&sender))?;
        Ok(Self { shared, thread: Some(thread), take_warnings })
    }

    /// Passes a job to the writer thread. The previous job must have finished.
    pub(super) fn submit(&self, job: Job) {
        *self.shared.job.lock() = Some(job);
        self.shared.changed.notify_all();
    }

    /// Takes the warnings of faults that do not stop the output.
    pub(super) fn take_warnings(&self) -> Vec<String> {
        (self.take_warnings)()
    }

    pub(super) fn take_progress(&self) -> Progress {
        std::mem::take(&mut self.shared.progress.lock())
    }

    /// Cancels the current job and stops the thread. If the thread is still blocked after
    /// `STOP_TIMEOUT`, it is detached and starts no further write.
    pub(super) fn stop(&mut self) {
        let job = self.shared.job.lock();
        // Relaxed: the flag guards no data.
        self.shared.is_cancelled.store(true, Ordering::Relaxed);
        drop(job);
        self.shared.changed.notify_all();
        self.thread.take().and_then(|thread| thread.join_within(STOP_TIMEOUT));
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop();
    }
}

struct Worker {
    shared: Arc<WriterState>,
    /// The decompressed records of the current job.
    raw: Vec<u8>,
    lines: Vec<u8>,
    renderer: Renderer,
    renderer_for: Box<dyn Fn(&Settings) -> Renderer + Send>,
    sink: Sink,
    /// The options for the file of an earlier run, which this one does not rotate.
    former_options: FileOptions,
}

impl Worker {
    fn run(mut self, sender: &Waker) {
        while let Some(mut job) = self.next_job() {
            if let Some(log) = job.log.take() {
                self.sink.keep(log);
            }
            // Unwind safety: the redo log makes a retry safe at any point.
            let outcome = catch_unwind(AssertUnwindSafe(|| self.write(&job)))
                .unwrap_or_else(|_| Err(io::Error::other("the writer has panicked")))
                .unwrap_or_else(Outcome::Failed);
            if self.shared.is_cancelled() {
                return;
            }
            for buffer in [&mut self.raw, &mut self.lines] {
                buffer.clear();
                buffer.shrink_to(RETAINED_BYTES_MAX);
            }
            let mut progress = self.shared.progress.lock();
            progress.outcome = Some(outcome);
            progress.body = job.body;
            drop(progress);
            sender.wake();
        }
    }

    fn next_job(&self) -> Option<Job> {
        let is_idle = |job: &mut Option<Job>| job.is_none() && !self.shared.is_cancelled();
        self.shared.changed.wait_while(self.shared.job.lock(), is_idle).take()
    }

    fn write(&mut self, job: &Job) -> io::Result<Outcome> {
        // If the earlier run's file cannot be written, ours is better than none.
        let former = job.former_file.clone().map(LocalTarget::File).filter(|it| it.check().is_ok());
        let mut former = former.map(|place| Sink::new(place, self.former_options.clone()));
        let sink = former.as_mut().unwrap_or(&mut self.sink);
        let mut former_renderer = job.former_settings.as_deref().map(&self.renderer_for);
        let renderer = former_renderer.as_mut().unwrap_or(&mut self.renderer);
        let Ok(header) = Header::decode(&job.header) else { return Ok(Outcome::Unreadable) };
        let mut raw = &job.body;
        if header.codec != Codec::None {
            if batch::decompress(header.codec, raw, RECORDS_BYTES_MAX_HARD, &mut self.raw).is_err()
            {
                return Ok(Outcome::Unreadable);
            }
            raw = &self.raw;
        }
        let count = (job.records.end - job.records.start) as usize;
        let records = RecordIter::new(&header, raw);
        let mut records = records.map_while(Result::ok).skip(job.skipped).take(count).peekable();
        let mut next = job.records.start;
        while next < job.records.end {
            self.lines.clear();
            let mut end = next;
            let end_ms = records.peek().and_then(|first| sink.begin_lines(first.timestamp_ms));
            while self.lines.len() < CHUNK_BYTES
                && let Some(record) =
                    records.next_if(|it| end_ms.is_none_or(|end_ms| it.timestamp_ms < end_ms))
            {
                renderer.append(&mut self.lines, &record, job.is_own);
                end += 1;
            }
            if self.lines.is_empty() {
                return Ok(Outcome::Unreadable);
            }
            let mut rest = &self.lines[..];
            while !rest.is_empty() {
                if self.shared.is_cancelled() {
                    return Err(io::ErrorKind::Interrupted.into());
                }
                let bytes = sink.write((job.instance, next), rest, &self.shared.is_cancelled)?;
                let written =
                    if bytes == rest.len() { end - next } else { count_records(&rest[..bytes]) };
                (next, rest) = (next + written, &rest[bytes..]);
                let mut progress = self.shared.progress.lock();
                progress.records += written;
                progress.bytes += bytes as u64;
            }
        }
        sink.finish_batch((job.instance, next));
        Ok(Outcome::Written)
    }
}
