//! The thread that does an output's work that may take long (`logdrive-write`). It runs only while
//! there is such work.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::batch::HEADER_BYTES;
use crate::outputs::local::line::{LineStyle, Renderer};
use crate::outputs::local::lines::Excerpt;
use crate::outputs::local::output::Parts;
use crate::outputs::local::printer::StoredBatch;
use crate::outputs::local::sink::Sink;
use crate::outputs::local::warnings::FileWarnings;
use crate::outputs::local::{FileOptions, LocalTarget, Output, RecordId, Written};
use crate::primitives::ids::InstanceId;
use crate::primitives::own_thread;
use crate::sys::signal::signals;
use crate::sys::sync::mutex::{Condvar, Mutex};
use crate::sys::thread::Thread;

/// How long stopping the writer waits for a blocked write or for compression to finish.
const STOP_TIMEOUT: Duration = Duration::from_millis(1500);
/// The thread ends after this long without work.
const IDLE_TIME: Duration = Duration::from_secs(1);
/// The number of releases that can wait for a blocked writer. The receipts of further ones stay.
const RELEASES_MAX: usize = 1024;

/// What the writer needs of a spool frame. The spool keeps the bytes until this is dropped.
pub(crate) trait StoredFrame: Send {
    /// Returns whether the body matches its checksum.
    fn is_intact(&self) -> bool;
    /// Returns the number of the first record within its instance.
    fn first_record(&self) -> u64;
    /// Returns the Kafka record batch header.
    fn header(&self) -> [u8; HEADER_BYTES];
    /// Returns the compressed records.
    fn body(&self) -> &[u8];
}

/// A request to write consecutive records of one spool frame.
pub(crate) struct Job {
    pub(crate) instance: InstanceId,
    pub(crate) records: Range<u64>,
    /// The frame that holds the records. Its checksum has not been verified.
    pub(crate) frame: Box<dyn StoredFrame>,
    /// Whether this client encoded the records, so that they are in the currently configured
    /// format. False for records from an adopted spool, or those that a relay has received.
    pub(crate) is_own: bool,
    /// The file that an earlier run has logged the records for, if its name differs from ours.
    pub(crate) former_file: Option<PathBuf>,
    /// The style of the earlier run, if its lines are to be rendered in that.
    pub(crate) former_style: Option<LineStyle>,
}

/// A request to erase the receipts of a dead run whose spool is gone.
pub(crate) struct Release {
    pub(crate) instance: InstanceId,
    /// The file that the run has logged for, if its name differs from ours.
    pub(crate) former_file: Option<PathBuf>,
}

/// How the writer thread's attempt to write one spool frame has ended. After a failure, the records
/// that `Progress::written` has already counted remain written.
pub(crate) enum Outcome {
    Written,
    Unreadable,
    Failed(io::Error),
}

/// What the writer thread has done since the sender last asked.
#[derive(Default)]
pub(crate) struct Progress {
    pub(crate) written: Written,
    /// Set once it has finished its spool frame.
    pub(crate) outcome: Option<Outcome>,
}

enum Task {
    Release(Release),
    Write(Job),
    Maintain,
    /// The end of this client's records whose outcomes the spool has.
    Close(RecordId),
}

#[derive(Default)]
struct Queue {
    tasks: VecDeque<Task>,
    /// Whether a thread will see the next task.
    has_thread: bool,
}

pub(crate) struct Writer {
    worker: Arc<Worker>,
    thread: Option<Thread<()>>,
}

impl Writer {
    pub(crate) fn new(output: Arc<Output>) -> Self {
        let worker = Worker {
            output,
            queue: Mutex::default(),
            changed: Condvar::default(),
            progress: Mutex::default(),
            is_cancelled: AtomicBool::new(false),
        };
        Self { worker: Arc::new(worker), thread: None }
    }

    /// Has `job` done. The previous one must have finished.
    pub(crate) fn submit(&mut self, job: Job) {
        self.push(Task::Write(job));
    }

    pub(crate) fn release(&mut self, release: Release) {
        if self.worker.queue.lock().tasks.len() < RELEASES_MAX {
            self.push(Task::Release(release));
        }
    }

    /// Closes a log file that was deleted, and applies the retention options if that is due.
    pub(crate) fn maintain(&mut self) {
        let is_free = self.worker.queue.lock().tasks.is_empty();
        if is_free && !self.worker.output.maintain_at_once() {
            self.push(Task::Maintain);
        }
    }

    /// Cancels the current job and closes the output. The spool must have the outcomes of all
    /// records before `end`.
    pub(crate) fn close(&mut self, end: RecordId) {
        self.worker.cancel();
        let has_thread = self.worker.queue.lock().has_thread;
        if !has_thread && self.worker.output.leave_redo_log(end) {
            self.worker.output.abandon();
        } else {
            self.push(Task::Close(end));
        }
        self.stop();
    }

    pub(crate) fn take_progress(&self) -> Progress {
        std::mem::take(&mut self.worker.progress.lock())
    }

    /// Passes `task` to the thread. If that cannot be started, only a job is done, here.
    fn push(&mut self, task: Task) {
        let mut queue = self.worker.queue.lock();
        if !queue.has_thread {
            if let Some(previous) = self.thread.take() {
                // It has only to return.
                previous.join();
            }
            let worker = Arc::clone(&self.worker);
            // The thread inherits the mask, so SIGPIPE and SIGXFSZ become errors.
            let _blocked = signals::block_all();
            self.thread = own_thread::start("logdrive-write", move || worker.run()).ok();
            queue.has_thread = self.thread.is_some();
        }

        if queue.has_thread {
            queue.tasks.push_back(task);
            drop(queue);
            self.worker.changed.notify_all();
        } else if let Task::Write(job) = task {
            drop(queue);
            self.worker.finish(job);
        }
    }

    /// Cancels the current job and stops the thread. If the thread is still blocked after
    /// `STOP_TIMEOUT`, it is detached and starts no further write.
    fn stop(&mut self) {
        self.worker.cancel();
        if let Some(thread) = self.thread.take() {
            thread.join_within(STOP_TIMEOUT);
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop();
    }
}

struct Worker {
    output: Arc<Output>,
    queue: Mutex<Queue>,
    changed: Condvar,
    progress: Mutex<Progress>,
    is_cancelled: AtomicBool,
}

impl Worker {
    fn cancel(&self) {
        let queue = self.queue.lock();
        // Relaxed: the flag guards no data.
        self.is_cancelled.store(true, Ordering::Relaxed);
        if queue.has_thread {
            self.changed.notify_all();
        }
    }

    fn is_cancelled(&self) -> bool {
        // Relaxed: see `cancel`.
        self.is_cancelled.load(Ordering::Relaxed)
    }

    fn run(&self) {
        while let Some(task) = self.next_task() {
            match task {
                Task::Release(release) => self.release(release),
                Task::Write(job) => self.finish(job),
                Task::Maintain => self.with_sink(Sink::maintain),
                Task::Close(end) => self.output.close(end),
            }
        }
    }

    fn next_task(&self) -> Option<Task> {
        let is_idle = |queue: &mut Queue| queue.tasks.is_empty() && !self.is_cancelled();
        let mut queue = self.changed.wait_timeout_while(self.queue.lock(), IDLE_TIME, is_idle);
        let task = queue.tasks.pop_front();
        queue.has_thread = task.is_some();
        task
    }

    fn with_sink(&self, body: impl FnOnce(&mut Sink)) {
        if let Some(parts) = self.output.ready(&mut self.output.lock_parts()) {
            body(&mut parts.sink);
        }
    }

    fn release(&self, release: Release) {
        let end = (release.instance, u64::MAX);
        if let Some(sink) = release.former_file.and_then(|path| self.former_sink(path)) {
            sink.close(end);
        }
        self.with_sink(|sink| sink.release(end));
    }

    fn finish(&self, job: Job) {
        // Unwind safety: the redo log makes a retry safe at any point.
        let outcome = match catch_unwind(AssertUnwindSafe(|| self.write(job))) {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(error)) => Outcome::Failed(error),
            Err(_) => Outcome::Failed(io::Error::other("the writer has panicked")),
        };
        if !self.is_cancelled() {
            self.progress.lock().outcome = Some(outcome);
            self.output.on_finished();
        }
    }

    /// Returns a sink for the file of an earlier run, which this one does not rotate. If that file
    /// cannot be written, ours is better than none.
    fn former_sink(&self, path: PathBuf) -> Option<Sink> {
        let place = LocalTarget::File(path);
        place.check().ok()?;
        let own = self.output.options.file.clone();
        let options = FileOptions { rotation: Default::default(), ..own };
        Some(Sink::new(place, options, FileWarnings::default()))
    }

    fn write(&self, job: Job) -> io::Result<Outcome> {
        let Job { instance, records, frame, is_own, former_file, former_style } = job;
        let mut parts = self.output.lock_parts();
        let Parts { sink, renderer, printer } =
            self.output.ready(&mut parts).ok_or(io::ErrorKind::Interrupted)?;
        if !frame.is_intact() {
            return Ok(Outcome::Unreadable);
        }

        let display = self.output.display;
        let mut former_renderer = former_style.map(|style| Renderer::new(style, display));
        let renderer = former_renderer.as_mut().unwrap_or(renderer);
        let position = |number: u64| (number - frame.first_record()) as usize;
        let wanted = position(records.start)..position(records.end);
        let batch = StoredBatch { header: &frame.header(), body: frame.body() };
        let is_readable = printer.render(renderer, batch, wanted, is_own);
        // A blocked write must not keep the frame's segment from being reused.
        drop(frame);

        let mut former_sink = former_file.and_then(|path| self.former_sink(path));
        let sink = former_sink.as_mut().unwrap_or(sink);
        let write = &mut |done, excerpt: Excerpt<'_>| {
            if self.is_cancelled() {
                return Ok(0);
            }
            sink.write((instance, records.start + done), excerpt, &self.is_cancelled)
        };
        let on_written = &mut |records, bytes| self.progress.lock().written.add(records, bytes);
        if !printer.print(write, on_written)? {
            return Err(io::ErrorKind::Interrupted.into());
        }

        if !is_readable {
            return Ok(Outcome::Unreadable);
        }
        sink.finish_batch((instance, records.end));
        Ok(Outcome::Written)
    }
}
