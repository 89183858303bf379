//! A pipeline's two threads: parked until they are started, once, and ended once.
//!
//! A client that nobody logs to has no thread. So a server may open it, fork its workers, and close
//! it again. Where the system refuses a thread, what it was to own stays here, and the next record
//! tries again. No record that was accepted meanwhile is touched.
//!
//! Invariant: what a forked child inherits of this is never used or freed.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::common::clock::Clock;
use crate::links::notifier::Notifier;
use crate::links::supervise;
use crate::pipeline::account::Notice;
use crate::pipeline::adoption::Adoption;
use crate::pipeline::assembly::Shared;
use crate::pipeline::batcher::Batcher;
use crate::sender::Sender;
use crate::stats::Counters;
use crate::sys::fork;
use crate::sys::mutex::Mutex;
use crate::sys::thread::Thread;

/// Pause before threads that the system refused are tried again.
const RETRY_AFTER: Duration = Duration::from_secs(1);

const PARKED: u8 = 0;
const STARTING: u8 = 1;
const RUNNING: u8 = 2;
const STOPPED: u8 = 3;

/// What the batcher's thread owns: the loop, and between its rounds the adoption of left slots.
pub(crate) struct BatcherThread {
    /// With what others are told of it. None in a relay: it only adopts.
    pub batcher: Option<(Batcher, Notice)>,
    adoption: Adoption,
}

/// The batcher and sender threads of one destination.
pub(crate) struct Threads {
    state: AtomicU8,
    retry_at: AtomicU64,
    sender: Parked<Sender>,
    batcher: Parked<BatcherThread>,
    batcher_name: &'static str,
    notifier: Notifier,
    counters: Arc<Counters>,
    clock: Clock,
    generation: u64,
}

/// What a thread owns, before and while it runs.
struct Parked<T> {
    parts: Arc<Mutex<Option<T>>>,
    handle: Mutex<Option<Thread<T>>>,
}

/// What a thread owns, to be had back.
pub(crate) enum Ended<T> {
    /// It never ran.
    Never(T),
    /// It ends when it is told to.
    Running(Thread<T>),
}

impl<T> Ended<T> {
    /// Ends a sleep of the thread.
    pub(crate) fn wake(&self) {
        if let Ended::Running(thread) = self {
            thread.unpark();
        }
    }

    /// Waits for the thread's end, however long that takes.
    pub(crate) fn join(self) -> Option<T> {
        match self {
            Ended::Never(parts) => Some(parts),
            Ended::Running(thread) => thread.join(),
        }
    }

    /// Waits for the thread's end; none where it has not come after `patience`: it hangs in a call.
    pub(crate) fn join_within(self, patience: Duration) -> Option<T> {
        match self {
            Ended::Never(parts) => Some(parts),
            // Caught panics never end our threads, so there is always a result.
            Ended::Running(thread) => thread.join_within(patience),
        }
    }
}

impl Threads {
    /// Nothing runs yet.
    pub(crate) fn new(
        shared: &Shared,
        batcher: Option<(Batcher, Notice)>,
        adoption: Adoption,
        sender: Sender,
    ) -> Self {
        Self {
            batcher_name: if batcher.is_some() { "logdrive-batch" } else { "logdrive-adopt" },
            state: AtomicU8::new(PARKED),
            retry_at: AtomicU64::new(0),
            sender: Parked::new(sender),
            batcher: Parked::new(BatcherThread { batcher, adoption }),
            notifier: shared.notifier.clone(),
            counters: shared.counters.clone(),
            clock: shared.clock,
            generation: fork::generation(),
        }
    }

    /// Starts the threads unless they run, or are being started by another caller.
    ///
    /// That one is not waited for, since the rings are there already. Fails where the system
    /// refuses them, and for a second thereafter.
    pub(crate) fn start(&self) -> io::Result<()> {
        // Acquire: partner is the release below.
        if self.state.load(Ordering::Acquire) != PARKED {
            return Ok(());
        }
        // Relaxed: a hint.
        if self.clock.moment().0 < self.retry_at.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        // Acquire: as above. Relaxed: who comes second only learns that it did.
        let won =
            self.state.compare_exchange(PARKED, STARTING, Ordering::Acquire, Ordering::Relaxed);
        if won.is_err() {
            return Ok(());
        }
        let started = self.start_both();
        if started.is_err() {
            let retry_at = self.clock.moment().after(RETRY_AFTER);
            // Relaxed: as above.
            self.retry_at.store(retry_at.0, Ordering::Relaxed);
        }
        // Release: partner is the load above, and the exchange in `stop`.
        self.state.store(if started.is_ok() { RUNNING } else { PARKED }, Ordering::Release);
        started
    }

    /// Ends a sleep of the batcher: for a flush, never for a record.
    pub(crate) fn wake_batcher(&self) {
        if let Some(thread) = &*self.batcher.handle.lock() {
            thread.unpark();
        }
    }

    /// Whether no thread was ever started.
    pub(crate) fn are_parked(&self) -> bool {
        // Acquire: as in `start`.
        self.state.load(Ordering::Acquire) == PARKED
    }

    /// What the threads own, the batcher's and the sender's; they still have to be told to end.
    /// Waits while another caller starts them. None where it was called before.
    pub(crate) fn stop(&self) -> Option<(Ended<BatcherThread>, Ended<Sender>)> {
        loop {
            // Acquire: as in `start`.
            let state = self.state.load(Ordering::Acquire);
            match state {
                STOPPED => return None,
                STARTING => std::thread::yield_now(),
                parked_or_running => {
                    let before = parked_or_running;
                    // Acquire: as in `start`. Relaxed: then it is looked at again.
                    let (seen, other) = (Ordering::Acquire, Ordering::Relaxed);
                    if self.state.compare_exchange(before, STOPPED, seen, other).is_ok() {
                        return Some((self.batcher.end()?, self.sender.end()?));
                    }
                }
            }
        }
    }

    fn start_both(&self) -> io::Result<()> {
        self.sender.start("logdrive-send", &self.counters, Sender::run)?;
        self.batcher.start(self.batcher_name, &self.counters, BatcherThread::run)?;
        self.notifier.start()
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if self.generation == fork::generation() {
            return;
        }
        // A forked child's copy. What is in it is the parent's: mappings, descriptors, locks; and
        // the handles are of threads whose stacks belong to threads of the child by now.
        std::mem::forget(self.sender.parts.clone());
        std::mem::forget(self.batcher.parts.clone());
        std::mem::forget(self.sender.handle.lock().take());
        std::mem::forget(self.batcher.handle.lock().take());
    }
}

impl BatcherThread {
    fn run(&mut self) {
        let Some((batcher, notice)) = &mut self.batcher else { return self.adoption.run() };
        batcher.begin();
        loop {
            if let Some(moved) = batcher.take_moved() {
                self.adoption.move_to(moved.roots.clone());
                notice.move_to(&moved.roots);
                batcher.move_to(moved);
            }
            notice.tend(|| batcher.unread());
            let is_busy = self.adoption.step();
            if batcher.step(is_busy) {
                return;
            }
        }
    }
}

impl<T: Send + 'static> Parked<T> {
    fn new(parts: T) -> Self {
        Self { parts: Arc::new(Mutex::new(Some(parts))), handle: Mutex::new(None) }
    }

    fn start(
        &self,
        name: &str,
        counters: &Arc<Counters>,
        body: impl FnMut(&mut T) + Send + 'static,
    ) -> io::Result<()> {
        let mut handle = self.handle.lock();
        if handle.is_none() {
            *handle = Some(supervise::start(name, counters.clone(), self.parts.clone(), body)?);
        }
        Ok(())
    }

    fn end(&self) -> Option<Ended<T>> {
        if let Some(thread) = self.handle.lock().take() {
            return Some(Ended::Running(thread));
        }
        self.parts.lock().take().map(Ended::Never)
    }
}
