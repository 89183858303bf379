//! Gives a client a separate pipeline in each process that it is forked into.
//!
//! A forked child has a copy of its parent's memory but none of its threads, and must not touch the
//! parent's rings, sockets or locks. Each log call detects a fork with one load (`sys::fork`). The
//! child's first record creates a new slot, instance ID and threads.
//!
//! Each process's state is a node in a chain that starts with the process that opened the client.
//! Renewing the identity also appends a node, and retires the previous one.
//!
//! Invariants: a node is used only in the process that created it, and nothing that belongs to
//! another process is freed, sent or unlocked.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

use crate::client::flush::Flushes;
use crate::config::Settings;
use crate::pipeline;
use crate::pipeline::control::Controlled;
use crate::pipeline::source::RecordSource;
use crate::pipeline::{Pipeline, StartError, exit};
use crate::primitives::clock::Clock;
use crate::primitives::error::Code;
use crate::primitives::ids::StreamId;
use crate::ring::{Arena, Refusal, Registry};
use crate::sys::mutex::Mutex;
use crate::sys::set_once::SetOnce;
use crate::sys::{cancel, fork};

/// The delay before a forked child retries after failing to start its pipeline.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long a forked child's other threads wait while one thread starts the pipeline. The wait must
/// be bounded, because the caller may be a signal handler that has interrupted that thread.
const START_TIMEOUT: Duration = Duration::from_millis(500);
const START_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// The value of `ProcessState::generation` for a state that was replaced when the client took a new
/// instance ID (see [`ForkChain::renew`]). That field normally holds a nonzero number that changes
/// with each fork, so this value matches no process and lookups skip the state.
const RETIRED: u64 = 0;

/// A client's state in one process. The fields that every log call reads come first.
#[repr(C)]
pub(crate) struct ProcessState {
    generation: AtomicU64,
    registry: Arc<Registry>,
    /// `None` for a `memory://` client.
    pipeline: Option<Arc<Mutex<Pipeline>>>,
    child: Child,
    pub(super) flushes: Flushes,
}

/// The link from one process's `ProcessState` to that of its forked child. The child creates its
/// state when it logs its first record, and the other fields coordinate its threads meanwhile.
#[derive(Default)]
struct Child {
    process: SetOnce<ProcessState>,
    /// A lock that a thread holds while it creates the child's state. It is 0 when free. Otherwise
    /// it holds the fork generation of that thread's process, a number that changes with each fork.
    /// A child can thus ignore a lock that it has inherited from its parent.
    started_by: AtomicU64,
    /// The deadline for threads that wait while another thread creates the child's state, in
    /// nanoseconds of the monotonic clock.
    awaited_until: AtomicU64,
    /// After starting the child's pipeline has failed, the earliest time for another attempt, in
    /// nanoseconds of the monotonic clock.
    retry_at: AtomicU64,
    /// The number of calls that the forked child refused because `process` did not exist yet. Once
    /// it does, they are added to the refusal counters in its arena.
    refused: AtomicU64,
}

/// A client's state in this process and in the ancestors that it was forked from. The fields that
/// every log call reads come first.
#[repr(C)]
pub(crate) struct ForkChain {
    clock: Clock,
    first: ProcessState,
    settings: Arc<Settings>,
    is_closed: AtomicBool,
    controlled: Option<Weak<dyn Controlled>>,
}

impl ProcessState {
    fn start(
        settings: &Arc<Settings>,
        clock: Clock,
        topics: &[String],
        others: Vec<Box<dyn RecordSource>>,
    ) -> Result<Self, StartError> {
        let pipeline = Pipeline::start(settings.clone(), clock, others)?;
        let registry = pipeline.registry().clone();
        for topic in topics {
            // This cannot fail, since the new arena has the same stream limit as the parent's.
            let _added = registry.arena().add_stream(topic);
        }
        let pipeline = Arc::new(Mutex::new(pipeline));
        exit::register(&pipeline);
        Ok(Self::over(registry, Some(pipeline)))
    }

    fn over(registry: Arc<Registry>, pipeline: Option<Arc<Mutex<Pipeline>>>) -> Self {
        Self {
            generation: AtomicU64::new(fork::generation()),
            registry,
            pipeline,
            child: Child::default(),
            flushes: Flushes::default(),
        }
    }

    #[inline(always)]
    fn generation(&self) -> u64 {
        // Acquire: pairs with the store in `ForkChain::renew`, so a retired node has its successor.
        self.generation.load(Ordering::Acquire)
    }

    /// Refuses further records, waits up to `deadline` for delivery, and stops the background
    /// threads. Returns whether all accepted records were acknowledged.
    fn stop(&self, deadline: Duration) -> bool {
        self.registry.close();
        self.skip_exit_flush();
        // The lock is released before waiting.
        let stopping = self.pipeline().and_then(|mut pipeline| {
            // Children may have ended since the last scan. `finish` waits for their records.
            let _awaited = (!deadline.is_zero()).then(|| pipeline.request_recovery());
            pipeline.begin_stop()
        });
        stopping.is_none_or(|stopping| stopping.finish(deadline))
    }

    /// Returns the registry of this process's rings.
    #[inline(always)]
    pub(crate) fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns the stream for topic `name`, adding it if it is new. Returns `None` if there are too
    /// many.
    pub(crate) fn stream(&self, name: &str) -> Option<StreamId> {
        self.registry.arena().add_stream(name)
    }

    /// Cancels the flush that the library would perform at process exit. This is called when the
    /// client closes, or when a language binding has already tried to flush at exit and failed.
    pub(super) fn skip_exit_flush(&self) {
        self.registry.arena().recorder().mark_ended();
        self.pipeline.iter().for_each(exit::unregister);
    }

    /// Notes that a language binding has already flushed the client at exit, so that the library's
    /// own exit handler closes the pipeline without flushing again.
    pub(super) fn mark_exit_flushed(&self) {
        self.registry.arena().recorder().mark_ended();
        self.pipeline.iter().for_each(exit::mark_flushed);
    }

    /// Locks the pipeline, if there is one. Do not block while holding the lock.
    pub(crate) fn pipeline(&self) -> Option<MutexGuard<'_, Pipeline>> {
        Some(self.pipeline.as_ref()?.lock())
    }
}

impl ForkChain {
    /// Fails if a configured ring or spool directory is permanently unusable, for example for lack
    /// of permission. A forked child skips this check, because buffering in memory is better than
    /// not logging at all.
    pub(crate) fn check_dirs(settings: &Settings) -> Result<(), StartError> {
        pipeline::check_dirs(settings)
    }

    /// Starts this process's pipeline, with the URL's topic as the first stream. `others` are
    /// record sources to read in addition to the rings, such as the sidecar's files.
    pub(crate) fn start(
        settings: Arc<Settings>,
        others: Vec<Box<dyn RecordSource>>,
    ) -> Result<Self, StartError> {
        crate::sys::stderr::occupy_closed_streams();
        let clock = Clock::start();
        let first =
            ProcessState::start(&settings, clock, std::slice::from_ref(&settings.topic), others)?;
        Ok(Self { first, clock, settings, is_closed: AtomicBool::new(false), controlled: None })
    }

    /// Creates rings in private memory without a pipeline. Also returns their arena, for the caller
    /// to read.
    pub(crate) fn without_pipeline(
        settings: Arc<Settings>,
    ) -> Result<(Self, Arc<Arena>), StartError> {
        let arena = Arc::new(pipeline::private_arena(&settings)?);
        let _first = arena.add_stream(&settings.topic);
        let first = ProcessState::over(Arc::new(Registry::new(arena.clone())), None);
        let is_closed = AtomicBool::new(false);
        Ok((Self { first, clock: Clock::start(), settings, is_closed, controlled: None }, arena))
    }

    /// Registers `client` to receive the overrides that the `logdrive level` command writes to the
    /// control file. This also applies to the pipelines that forked children start later.
    pub(crate) fn controlling(mut self, client: Weak<dyn Controlled>) -> Self {
        self.controlled = Some(client);
        self.register_for_overrides(&self.first);
        self
    }

    fn register_for_overrides(&self, process: &ProcessState) {
        if let (Some(client), Some(pipeline)) = (&self.controlled, process.pipeline()) {
            pipeline.control(client.clone());
        }
    }

    /// Checks that a client with these settings could create its slot, by creating and removing an
    /// empty one. No thread is started.
    pub(crate) fn probe(settings: &Settings) -> Result<(), StartError> {
        pipeline::probe(settings)
    }

    /// Returns the client's validated configuration.
    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The clock that stamps records.
    #[inline(always)]
    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Returns the client's original `ProcessState`, which was created when it was opened. Returns
    /// `None` if that is no longer in use: in a forked child, or after the client has taken a new
    /// instance ID.
    #[inline(always)]
    pub(crate) fn first_process(&self) -> Option<&ProcessState> {
        (self.first.generation() == fork::generation()).then_some(&self.first)
    }

    /// Returns this process's state for logging a record. In a forked child, the first call starts
    /// a new pipeline.
    ///
    /// Returns `None` and counts a refusal if the pipeline cannot be started, or if another thread
    /// takes too long to start it.
    #[inline(always)]
    pub(crate) fn process_for_record(&self) -> Option<&ProcessState> {
        self.first_process().or_else(|| self.child_process(fork::generation()))
    }

    /// Returns this process's state, or `None` in a forked child that has not logged.
    pub(crate) fn process(&self) -> Option<&ProcessState> {
        self.find_process(fork::generation()).ok()
    }

    /// Stops this process's pipeline. Returns whether all accepted records were acknowledged.
    pub(crate) fn stop(&self, deadline: Duration) -> bool {
        // Release: pairs with the load in `start_child`, so a child forked later starts nothing.
        self.is_closed.store(true, Ordering::Release);
        self.process().is_none_or(|process| process.stop(deadline))
    }

    /// Replaces this process's pipeline with one that has a new instance ID.
    pub(crate) fn renew(&self) -> Result<(), Code> {
        // Acquire: pairs with `stop`.
        let is_closed = || self.is_closed.load(Ordering::Acquire);
        if is_closed() {
            return Err(Code::Closed);
        }
        // A forked child that has not logged has no identity yet.
        let Some(old) = self.process().filter(|process| process.pipeline.is_some()) else {
            return Ok(());
        };
        let _held = cancel::hold_off();
        let new = self.start_child(old, fork::generation()).ok_or(Code::Starting)?;
        // Streams that were added meanwhile keep their IDs.
        old.registry.arena().streams().iter().for_each(|topic| _ = new.stream(topic));
        // Release: pairs with `ProcessState::generation`.
        old.generation.store(RETIRED, Ordering::Release);
        let deadline = self.settings.client.close_deadline;
        let _rest_is_recovered = old.stop(deadline);
        if is_closed() {
            let _rest_is_recovered = new.stop(deadline);
            return Err(Code::Closed);
        }
        Ok(())
    }

    /// Returns the number of records refused in a forked child whose pipeline has not started.
    pub(crate) fn refused_without_process(&self) -> u64 {
        let parent = self.find_process(fork::generation()).err();
        // Relaxed: a statistic.
        parent.map_or(0, |parent| parent.child.refused.load(Ordering::Relaxed))
    }

    /// Finds the state of the process with the given fork generation, a number that changes with
    /// each fork. The states form a linked list from parent to child. If none matches, this returns
    /// the last one as `Err`, so that the caller can append to the list.
    fn find_process(&self, generation: u64) -> Result<&ProcessState, &ProcessState> {
        let mut process = &self.first;
        while process.generation() != generation {
            process = process.child.process.get().ok_or(process)?;
        }
        Ok(process)
    }

    #[cold]
    fn child_process(&self, generation: u64) -> Option<&ProcessState> {
        let parent = match self.find_process(generation) {
            Ok(process) => return Some(process),
            Err(parent) => parent,
        };
        let _held = cancel::hold_off();
        let child = &parent.child;
        let process =
            self.start_child(parent, generation).or_else(|| self.await_child(child, generation));
        // AcqRel: whichever comes later of this addition and the starting thread's swap sees the
        // other's effects, so every refusal is moved to the arena.
        child.refused.fetch_add(process.is_none().into(), Ordering::AcqRel);
        if let Some(started) = child.process.get() {
            // AcqRel: as above.
            let refused = child.refused.swap(0, Ordering::AcqRel);
            let arena = started.registry.arena();
            (0..refused).for_each(|_| arena.count_refused_without_ring(Refusal::Starting));
        }
        process
    }

    /// Waits up to `START_TIMEOUT` while another thread of this forked process creates the client's
    /// state in `child`. `generation` is this process's `fork::generation()`. Returns the new
    /// state, or `None` if it still does not exist.
    fn await_child<'a>(&self, child: &'a Child, generation: u64) -> Option<&'a ProcessState> {
        // Acquire: pairs with the writes in `start_child`. Relaxed: published by them.
        while child.started_by.load(Ordering::Acquire) == generation
            && self.clock.moment().0 < child.awaited_until.load(Ordering::Relaxed)
        {
            std::thread::sleep(START_POLL_INTERVAL);
        }
        child.process.get()
    }

    fn start_child<'a>(
        &self,
        parent: &'a ProcessState,
        generation: u64,
    ) -> Option<&'a ProcessState> {
        let child = &parent.child;
        let now = self.clock.moment();
        // Relaxed: only this process's threads compete, and the node itself is published by `set`.
        let retry_at = child.retry_at.load(Ordering::Relaxed);
        let busy_with = child.started_by.load(Ordering::Relaxed);
        // Acquire: pairs with `stop`.
        let is_closed = self.is_closed.load(Ordering::Acquire);
        if is_closed || busy_with == generation || now.0 < retry_at || parent.pipeline.is_none() {
            return None;
        }
        // Relaxed: published by the exchange.
        child.awaited_until.store(now.after(START_TIMEOUT).0, Ordering::Relaxed);
        // AcqRel/Relaxed: pairs with the release below; one thread at a time starts the node.
        child
            .started_by
            .compare_exchange(busy_with, generation, Ordering::AcqRel, Ordering::Relaxed)
            .ok()?;
        // Another thread may have finished starting the node since the caller checked.
        if let Some(process) = child.process.get() {
            child.started_by.store(0, Ordering::Release);
            return Some(process);
        }
        // Read without a lock, from our copy of the parent's memory.
        let topics = parent.registry.arena().streams();
        let started = match ProcessState::start(
            &self.settings.for_forked_child(),
            self.clock,
            &topics,
            Vec::new(),
        ) {
            Ok(process) => {
                self.register_for_overrides(&process);
                child.process.set(Box::new(process)).ok()
            }
            Err(_refused) => {
                // Relaxed: a hint.
                child.retry_at.store(now.after(RETRY_AFTER).0, Ordering::Relaxed);
                None
            }
        };
        // Release: pairs with the exchange above.
        child.started_by.store(0, Ordering::Release);
        started
    }
}
