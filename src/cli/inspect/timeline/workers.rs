//! Searches the scanner's turns on all cores, and returns the findings in the order of the turns.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};

use logdrive::internals::cli::segments::Piece;
use logdrive::internals::cli::sys::Mutex;

use crate::inspect::scanner::Turn;
use crate::inspect::timeline::selection::{Findings, Searcher};

/// The maximum number of threads. One thread reads the files, and cannot keep more of them busy.
const THREADS_MAX: usize = 16;
/// How many turns per thread may be submitted and not yet taken.
const TURNS_PER_THREAD: usize = 2;

struct Job {
    pieces: Vec<Piece>,
    times: RangeInclusive<i64>,
    reply: Sender<Findings>,
}

/// A submitted turn.
struct Pending {
    file: usize,
    time: i64,
    findings: Receiver<Findings>,
}

/// A pool of threads, which end when it is dropped.
pub(super) struct Workers {
    jobs: Sender<Job>,
    threads: usize,
    /// Does the work if no thread could be started.
    fallback: Searcher,
    pending: VecDeque<Pending>,
}

impl Workers {
    pub(super) fn start(searcher: &Searcher) -> Self {
        let (jobs, queue) = mpsc::channel();
        let queue = Arc::new(Mutex::new(queue));

        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mut threads = 0;
        while threads < cores.min(THREADS_MAX) {
            let queue = Arc::clone(&queue);
            let searcher = searcher.duplicate();
            let thread = std::thread::Builder::new().name("search".to_owned());
            if thread.spawn(move || work(&queue, searcher)).is_err() {
                break;
            }
            threads += 1;
        }

        Self { jobs, threads, fallback: searcher.duplicate(), pending: VecDeque::new() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.pending.len() > TURNS_PER_THREAD * self.threads
    }

    /// Starts searching `turn` for batches within `times`.
    pub(super) fn submit(&mut self, turn: Turn, times: RangeInclusive<i64>) {
        let (reply, findings) = mpsc::channel();
        self.pending.push_back(Pending { file: turn.file, time: turn.time, findings });

        let job = Job { pieces: turn.pieces, times, reply };
        if let Err(mpsc::SendError(job)) = self.jobs.send(job) {
            job.run(&mut self.fallback);
        }
    }

    /// Returns the `Turn::time` of the oldest turn that was not taken, or `None` if there is none.
    pub(super) fn next_time(&self) -> Option<i64> {
        self.pending.front().map(|pending| pending.time)
    }

    /// Waits for the oldest turn, and returns the index of its file and its findings.
    pub(super) fn take(&mut self) -> Option<(usize, Findings)> {
        let pending = self.pending.pop_front()?;
        Some((pending.file, pending.findings.recv().expect("a worker replies unless it panics")))
    }
}

impl Job {
    fn run(self, searcher: &mut Searcher) {
        // The timeline may have been dropped meanwhile.
        let _unwanted = self.reply.send(searcher.search(self.pieces, &self.times));
    }
}

fn work(queue: &Mutex<Receiver<Job>>, mut searcher: Searcher) {
    loop {
        let job = queue.lock().recv();
        let Ok(job) = job else { return };
        job.run(&mut searcher);
    }
}
