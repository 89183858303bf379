//! The worker threads of a destination, and the work that the batcher and the sender give them.
//!
//! The batcher queues jobs and collects their results later. The sender instead *shares* a list of
//! items, works on it too, and continues when all are done. Without threads, each does its own
//! work, so the number of threads may change at any time.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use crate::pipeline::shared::supervise;
use crate::primitives::clock::Clock;
use crate::stats::Counters;
use crate::sys::sync::mutex::{Condvar, Mutex};
use crate::sys::thread::Thread;

pub(crate) type Job = Box<dyn FnOnce() + Send>;

/// The time that has gone into work which more workers could take over, since the client opened.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Effort {
    /// On the worker threads and the batcher thread, summed.
    pub encoding: Duration,
    /// On the sender thread, to build batches of keyed records.
    pub sender: Duration,
}

#[derive(Default)]
pub(crate) struct WorkQueue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// A thread ends when this is not above its index.
    threads: usize,
    /// Whoever submits them limits their number.
    jobs: VecDeque<Job>,
    /// At most one for each thread. They go first, because the sender waits for them.
    shares: Vec<Job>,
    effort: Effort,
}

/// A list of items that several threads work on.
struct SharedList<T, R> {
    progress: Mutex<Progress<T, R>>,
    finished: Condvar,
    work: Box<dyn Fn(T) -> Option<R> + Send + Sync>,
}

struct Progress<T, R> {
    items: std::iter::Enumerate<std::vec::IntoIter<T>>,
    results: Vec<Option<R>>,
    unfinished: usize,
}

impl WorkQueue {
    pub(crate) fn threads(&self) -> usize {
        self.state.lock().threads
    }

    pub(crate) fn effort(&self) -> Effort {
        self.state.lock().effort
    }

    pub(crate) fn add_sender_effort(&self, time: Duration) {
        self.state.lock().effort.sender += time;
    }

    /// Applies `work` to each item, on the calling thread and on the workers that are free. Returns
    /// the results in the order of the items. A panic gives `None`. Only the sender may call this.
    pub(crate) fn share<T: Send + 'static, R: Send + 'static>(
        &self,
        items: Vec<T>,
        work: impl Fn(T) -> Option<R> + Send + Sync + 'static,
    ) -> Vec<Option<R>> {
        let unfinished = items.len();
        let results = items.iter().map(|_| None).collect();
        let progress =
            Mutex::new(Progress { items: items.into_iter().enumerate(), results, unfinished });
        let list =
            Arc::new(SharedList { progress, finished: Condvar::default(), work: Box::new(work) });

        // The calling thread takes one item itself.
        let mut state = self.state.lock();
        for _ in 0..state.threads.min(unfinished.saturating_sub(1)) {
            let list = Arc::clone(&list);
            state.shares.push(Box::new(move || list.work_off()));
        }
        drop(state);
        self.changed.notify_all();

        list.work_off();
        self.state.lock().shares.clear();
        let mut progress = list.finished.wait_while(list.progress.lock(), |it| it.unfinished > 0);
        std::mem::take(&mut progress.results)
    }

    /// Waits for a job for thread `index`. Returns `None` if that thread must end.
    fn next_job(&self, index: usize) -> Option<Job> {
        let is_idle =
            |it: &mut State| index < it.threads && it.shares.is_empty() && it.jobs.is_empty();
        let mut state = self.changed.wait_while(self.state.lock(), is_idle);
        if index >= state.threads {
            return None;
        }
        state.shares.pop().or_else(|| state.jobs.pop_front())
    }

    fn run(&self, job: Job, clock: Option<Clock>) {
        let Some(clock) = clock else { return job() };
        let start = clock.moment();
        job();
        let time = clock.moment().since(start);
        self.state.lock().effort.encoding += time;
    }
}

impl<T, R> SharedList<T, R> {
    fn work_off(&self) {
        while let Some((index, item)) = self.next_item() {
            // Unwind safety: an item owns everything that its work modifies.
            let result = catch_unwind(AssertUnwindSafe(|| (self.work)(item)));
            let mut progress = self.progress.lock();
            progress.results[index] = result.ok().flatten();
            progress.unfinished -= 1;
            if progress.unfinished == 0 {
                self.finished.notify_all();
            }
        }
    }

    fn next_item(&self) -> Option<(usize, T)> {
        self.progress.lock().items.next()
    }
}

/// Owns the threads of a [`WorkQueue`]. They are kept apart from it, because a forked child may
/// drop a queue but must not touch a thread's handle.
pub(crate) struct WorkerThreads {
    /// Each thread is named after this and its index.
    name: &'static str,
    queue: Arc<WorkQueue>,
    threads: Vec<Thread<()>>,
    counters: Arc<Counters>,
    /// Measures the [`Effort`], if anything depends on it.
    clock: Option<Clock>,
}

impl WorkerThreads {
    pub(crate) fn new(queue: Arc<WorkQueue>, counters: Arc<Counters>, clock: Clock) -> Self {
        Self { name: "logdrive-work", queue, threads: Vec::new(), counters, clock: Some(clock) }
    }

    /// Creates a pool with a queue of its own, for jobs that handle their own panics.
    pub(crate) fn with_own_queue(name: &'static str) -> Self {
        let queue = Arc::default();
        Self { name, queue, threads: Vec::new(), counters: Arc::default(), clock: None }
    }

    pub(crate) fn count(&self) -> usize {
        self.threads.len()
    }

    pub(crate) fn effort(&self) -> Effort {
        self.queue.effort()
    }

    /// Queues `job`, or runs it at once if there are no threads.
    pub(crate) fn submit(&self, job: Job) {
        if self.threads.is_empty() {
            return self.queue.run(job, self.clock);
        }
        self.queue.state.lock().jobs.push_back(job);
        self.queue.changed.notify_one();
    }

    /// Starts or ends threads until there are `count`, or until the system refuses one. A thread
    /// finishes its job before it ends. If none is left, the caller runs the queued jobs.
    pub(crate) fn resize(&mut self, count: usize) {
        if count == self.threads.len() {
            return;
        }

        self.queue.state.lock().threads = count;
        self.queue.changed.notify_all();
        for thread in self.threads.drain(count.min(self.threads.len())..) {
            thread.join();
        }

        while self.threads.len() < count
            && let Ok(thread) = self.start()
        {
            self.threads.push(thread);
        }

        let mut state = self.queue.state.lock();
        state.threads = self.threads.len();
        if self.threads.is_empty() {
            let jobs = std::mem::take(&mut state.jobs);
            drop(state);
            for job in jobs {
                self.queue.run(job, self.clock);
            }
        }
    }

    fn start(&self) -> std::io::Result<Thread<()>> {
        let index = self.threads.len();
        let queue = Arc::clone(&self.queue);
        let clock = self.clock;
        let body = move |(): &mut ()| {
            while let Some(job) = queue.next_job(index) {
                queue.run(job, clock);
            }
        };
        let name = format!("{}-{index}", self.name);
        supervise::start(&name, self.counters.clone(), Arc::new(Mutex::new(Some(()))), body)
    }
}

impl Drop for WorkerThreads {
    fn drop(&mut self) {
        self.queue.state.lock().jobs.clear();
        self.resize(0);
    }
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    fn threads() -> WorkerThreads {
        WorkerThreads::new(Arc::default(), Arc::default(), Clock::start())
    }

    #[test]
    fn every_job_runs_once_while_threads_start_and_end() {
        let mut threads = threads();
        let mut random = fastrand::Rng::with_seed(1);
        let (ran, has_run) = mpsc::channel();
        for number in 0..2_000 {
            let ran = ran.clone();
            threads.submit(Box::new(move || ran.send(number).unwrap()));
            if random.u8(..20) == 0 {
                threads.resize(random.usize(..4));
            }
        }
        threads.resize(0);
        let mut numbers = Vec::from_iter(has_run.try_iter());
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..2_000));
    }

    #[test]
    fn shared_items_run_in_parallel_and_keep_their_order() {
        let mut threads = threads();
        threads.resize(2);
        let all_three = Barrier::new(3);
        let results = threads.queue.share(vec![1, 2, 3], move |item| {
            all_three.wait();
            if item == 2 {
                std::panic::resume_unwind(Box::new("on purpose"));
            }
            Some(10 * item)
        });
        assert_eq!(results, [Some(10), None, Some(30)]);
    }

    #[test]
    fn sharing_does_not_wait_for_a_busy_worker() {
        let mut threads = threads();
        threads.resize(1);
        let (release, released) = mpsc::channel();
        let (start, started) = mpsc::channel();
        threads.submit(Box::new(move || {
            start.send(()).unwrap();
            released.recv().unwrap()
        }));
        started.recv().unwrap();
        assert_eq!(threads.queue.share(vec![1, 2], Some), [Some(1), Some(2)]);
        release.send(()).unwrap();
    }
}
