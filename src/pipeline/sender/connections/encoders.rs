//! Threads that encode and compress request bodies while the sender serves its sockets.
//!
//! A connection has at most one job, which bounds the queue. Threads start on demand, so a client
//! that sends only small requests has none.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use crate::outputs::transmit::{Encoded, Job};
use crate::outputs::transport::Waker;
use crate::pipeline::shared::work_queue::WorkerThreads;
use crate::sys::sync::mutex::Mutex;

/// A handle to the result of an encoding job. Dropping the handle cancels the job and frees its
/// memory, unless the job has already started.
pub(crate) struct JobHandle(Arc<Task>);

struct Task {
    job: Mutex<Option<Job>>,
    result: Mutex<Option<std::thread::Result<Encoded>>>,
}

impl JobHandle {
    /// Returns the job's result if it is ready. If the job has panicked, the panic resumes on the
    /// sender thread, which then restarts its event loop.
    pub(crate) fn poll(&self) -> Option<Encoded> {
        let result = self.0.result.lock().take()?;
        Some(result.unwrap_or_else(|panic| resume_unwind(panic)))
    }
}

impl Task {
    fn run(&self) {
        let Some(job) = self.job.lock().take() else { return };
        // Unwind safety: a job owns everything that it modifies.
        let result = catch_unwind(AssertUnwindSafe(job));
        *self.result.lock() = Some(result);
    }
}

/// The threads that encode and compress request bodies for one sender.
pub(crate) struct Encoders {
    threads: WorkerThreads,
    threads_max: usize,
    sender: Waker,
}

impl Encoders {
    /// Starts no thread yet. `sender` is woken after each job.
    pub(crate) fn new(threads_max: usize, sender: Waker) -> Self {
        Self { threads: WorkerThreads::with_own_queue("logdrive-enc"), threads_max, sender }
    }

    /// Queues a job, or runs it on this thread if no encoder thread can be started.
    pub(crate) fn submit(&mut self, job: Job) -> JobHandle {
        self.threads.resize(self.threads_max.min(self.threads.count() + 1));
        let task = Arc::new(Task { job: Mutex::new(Some(job)), result: Mutex::default() });
        if self.threads.count() == 0 {
            task.run();
            return JobHandle(task);
        }

        let queued = Arc::downgrade(&task);
        let sender = self.sender.clone();
        self.threads.submit(Box::new(move || {
            if let Some(task) = queued.upgrade() {
                task.run();
                sender.wake();
            }
        }));
        JobHandle(task)
    }
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::outputs::transport::Poller;

    fn job(work: impl FnOnce() + Send + 'static) -> Job {
        Box::new(|| {
            work();
            Encoded { bytes: Vec::new(), batches: Vec::new() }
        })
    }

    #[test]
    fn a_worker_skips_cancelled_jobs_survives_a_panic_and_wakes_the_sender() {
        let mut poller = Poller::new().unwrap();
        let mut encoders = Encoders::new(1, poller.waker());
        let (release, released) = mpsc::channel();
        let (ran, has_run) = mpsc::channel();
        let first = encoders.submit(job(move || released.recv().unwrap()));
        let cancelled = encoders.submit(job(move || ran.send(()).unwrap()));
        let failing = encoders.submit(job(|| std::panic::resume_unwind(Box::new("on purpose"))));
        let last = encoders.submit(job(|| {}));
        assert!(first.poll().is_none());
        drop(cancelled);
        release.send(()).unwrap();
        while last.poll().is_none() {
            poller.wait(None, |_| {}).unwrap();
        }
        assert!(first.poll().is_some() && has_run.recv().is_err());
        assert!(catch_unwind(AssertUnwindSafe(|| failing.poll())).is_err());
    }

    #[test]
    fn without_threads_the_caller_runs_the_job() {
        let poller = Poller::new().unwrap();
        assert!(Encoders::new(0, poller.waker()).submit(job(|| {})).poll().is_some());
    }
}
