//! The thread that answers the requests of readers, which take turns.
//!
//! A connection has one job at a time and owns it, so closing the connection cancels the job.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Weak};
use std::task::{Poll, ready};
use std::thread::JoinHandle;

use crate::outputs::kafka::broker;
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::server::Request;
use crate::outputs::kafka::wire::fetch::{PartitionFound, PartitionWanted};
use crate::receiver::control::Control;
use crate::receiver::reading::consumers::Consumers;
use crate::receiver::reading::evidence::Evidence;
use crate::receiver::reading::job::{Job, ReadError};
use crate::receiver::stats;
use crate::receiver::stats::Counters;

enum Task {
    Answer(Weak<Job>),
    ForgetPositions,
    Stop,
}

/// Dropping it stops the thread.
pub(crate) struct ReadThread {
    tasks: Sender<Task>,
    thread: Option<JoinHandle<()>>,
}

impl ReadThread {
    pub(crate) fn start(
        dir: &Path,
        control: Arc<Control>,
        counters: Arc<Counters>,
    ) -> io::Result<Self> {
        let (tasks, queued) = mpsc::channel();
        let evidence = Evidence::new(dir);
        let worker = Worker { consumers: Consumers::default(), evidence, control, counters };

        let builder = std::thread::Builder::new().name("logdrive-read".to_owned());
        let thread = builder.spawn(move || worker.run(&queued))?;
        Ok(Self { tasks, thread: Some(thread) })
    }

    /// Has the thread set the response of `job`, and then wake the event loop.
    pub(crate) fn answer(&self, job: &Arc<Job>) {
        self.send(Task::Answer(Arc::downgrade(job)));
    }

    /// Drops the cached file positions of offsets and times.
    pub(crate) fn forget_positions(&self) {
        self.send(Task::ForgetPositions);
    }

    fn send(&self, task: Task) {
        // The thread catches its panics, and so runs until it is stopped.
        let _sent = self.tasks.send(task);
    }
}

impl Drop for ReadThread {
    fn drop(&mut self) {
        self.send(Task::Stop);
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

struct Worker {
    consumers: Consumers,
    evidence: Evidence,
    control: Arc<Control>,
    counters: Arc<Counters>,
}

impl Worker {
    fn run(mut self, queued: &Receiver<Task>) {
        let mut tasks = VecDeque::new();
        while let Some(task) = tasks.pop_front().or_else(|| queued.recv().ok()) {
            match task {
                Task::Answer(job) => {
                    if self.advance(&job).is_pending() {
                        tasks.extend(queued.try_iter());
                        tasks.push_back(Task::Answer(job));
                    }
                }
                Task::ForgetPositions => self.consumers.forget_positions(),
                Task::Stop => return,
            }
        }
    }

    /// Does a bounded amount of work for `job`.
    fn advance(&mut self, job: &Weak<Job>) -> Poll<()> {
        let Some(job) = job.upgrade() else { return Poll::Ready(()) };

        // Unwind safety: the caches are dropped after a panic.
        let response = match catch_unwind(AssertUnwindSafe(|| self.respond(&job))) {
            Ok(response) => ready!(response),
            Err(_panic) => {
                stats::add(&self.counters.panics, 1);
                self.consumers.forget_positions();
                Err(ReadError::Defect)
            }
        };

        job.response.get_or_init(|| response);
        // Waking cannot fail while `control` keeps the descriptor open.
        let _woken = self.control.report_read();
        Poll::Ready(())
    }

    fn respond(&mut self, job: &Job) -> Poll<Result<Vec<u8>, ReadError>> {
        let missing = ErrorCode::UnknownServerError;
        let mut out = Vec::new();
        match Request::decode(&job.frame) {
            Ok((_, Request::Fetch(request))) => {
                let mut found = ready!(self.consumers.fetch(job, &request)).into_iter();
                let next = |_: &str, wanted: &PartitionWanted| {
                    found.next().unwrap_or(PartitionFound::failed(wanted.index, missing))
                };
                broker::encode_fetch_response(job.reply_to, &request, next, &mut out)?;
            }
            Ok((_, Request::ListOffsets(request))) => {
                let mut found = ready!(self.consumers.offsets(job, &request)).into_iter();
                let next = |_: &str, _, _| found.next().unwrap_or(Err(missing));
                broker::encode_offsets_response(job.reply_to, &request, next, &mut out)?;
            }
            Ok((_, Request::Evidence(request))) => {
                let response = self.evidence.respond(&request, self.consumers.damage());
                broker::encode_evidence_response(job.reply_to, &response, &mut out)?;
            }
            Ok(_) | Err(_) => return Poll::Ready(Err(ReadError::Defect)),
        }
        Poll::Ready(Ok(out))
    }
}
