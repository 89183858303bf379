//! A client in this process and in its forked children: each has a pipeline of its own.
//!
//! A forked child has copies of everything the parent has, but none of its threads. It must not
//! touch its rings, sockets or locks. It finds out with one load per call (`sys::fork`). At its
//! first record it takes a fresh slot and instance, and starts threads of its own.
//!
//! A process that renews its identity appends a node in the same way, and retires its previous one.
//!
//! Owns the chain of these pipelines. Invariants: nothing of another process is freed, sent or
//! unlocked; a node is used only in the process that made it.

use std::sync::Arc;
use std::sync::MutexGuard;
use std::sync::Weak;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::client::flush::Flushes;
use crate::common::clock::Clock;
use crate::common::error::Code;
use crate::common::ids::StreamId;
use crate::config::Settings;
use crate::pipeline;
use crate::pipeline::Pipeline;
use crate::pipeline::StartError;
use crate::pipeline::control::Controlled;
use crate::pipeline::exit;
use crate::pipeline::intake::Intake;
use crate::ring::Arena;
use crate::ring::Refusal;
use crate::ring::Registry;
use crate::sys::cancel;
use crate::sys::fork;
use crate::sys::mutex::Mutex;
use crate::sys::set_once::SetOnce;

/// Pause before a child tries again to start a pipeline that could not be started.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long after one thread of a child begins to start its pipeline the others wait for it. The
/// wait must end, because the caller may be a signal handler that has interrupted that thread.
const START_PATIENCE: Duration = Duration::from_millis(500);
const START_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// The generation of a node that its process has replaced. No process has it.
const RETIRED: u64 = 0;

/// The pipeline of one process; first what every call reads.
#[repr(C)]
pub(crate) struct Node {
    generation: AtomicU64,
    registry: Arc<Registry>,
    /// None behind a client for tests.
    pipeline: Option<Arc<Mutex<Pipeline>>>,
    child: Child,
    pub(super) flushes: Flushes,
}

/// The node of the child that was forked from a node's process, once it has logged.
#[derive(Default)]
struct Child {
    node: SetOnce<Node>,
    /// The process in which a thread is starting the node now. One that is gone means nobody.
    started_by: AtomicU64,
    /// Other threads wait for that one until this moment.
    awaited_until: AtomicU64,
    /// No further try before this moment.
    retry_at: AtomicU64,
    /// Records refused while there was no node, until they move to its arena.
    refused: AtomicU64,
}

/// The pipelines of a client in this process and its ancestors. Hot fields come first.
#[repr(C)]
pub(crate) struct Lineage {
    clock: Clock,
    first: Node,
    settings: Arc<Settings>,
    is_closed: AtomicBool,
    controlled: Option<Weak<dyn Controlled>>,
}

impl Node {
    fn start(
        settings: &Arc<Settings>,
        clock: Clock,
        topics: &[String],
        others: Vec<Box<dyn Intake>>,
    ) -> Result<Self, StartError> {
        let pipeline = Pipeline::start(settings.clone(), clock, others)?;
        let registry = pipeline.registry().clone();
        for topic in topics {
            // A fresh directory has room for as many streams as the parent's had.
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
        // Acquire: pairs with the store in `Lineage::renew`, so a retired node has its successor.
        self.generation.load(Ordering::Acquire)
    }

    /// Stops the pipeline. Returns whether everything that it accepted was acknowledged.
    fn stop(&self, deadline: Duration) -> bool {
        self.registry.close();
        self.skip_exit_flush();
        // The lock is given back before the waiting begins.
        let stopping = self.pipeline().and_then(|mut pipeline| {
            // Children may have ended since the last scan. `finish` waits for their records.
            let _awaited = (!deadline.is_zero()).then(|| pipeline.request_recovery());
            pipeline.begin_stop()
        });
        stopping.is_none_or(|stopping| stopping.finish(deadline))
    }

    /// The calling thread's rings.
    #[inline(always)]
    pub(crate) fn registry(&self) -> &Registry {
        &self.registry
    }

    /// The stream of topic `name`, added where it is new; none where there are too many.
    pub(crate) fn stream(&self, name: &str) -> Option<StreamId> {
        self.registry.arena().add_stream(name)
    }

    /// The client is closing, or a binding has given up its own exit flush.
    pub(super) fn skip_exit_flush(&self) {
        self.registry.arena().recorder().note_end();
        self.pipeline.iter().for_each(exit::unregister);
    }

    /// A binding has completed the exit flush, so only closing is left.
    pub(super) fn note_exit_flushed(&self) {
        self.registry.arena().recorder().note_end();
        self.pipeline.iter().for_each(exit::note_flushed);
    }

    /// The pipeline, if there is one; to be held for a moment only.
    pub(crate) fn pipeline(&self) -> Option<MutexGuard<'_, Pipeline>> {
        Some(self.pipeline.as_ref()?.lock())
    }
}

impl Lineage {
    /// Refuses directories that the user chose and that we can never have. Not asked of a forked
    /// child: better it delivers from memory than not at all.
    pub(crate) fn check_places(settings: &Settings) -> Result<(), StartError> {
        pipeline::check_places(settings)
    }

    /// Starts the pipeline of this process, with the topic of the URL as its first stream, and with
    /// sources of records beside its rings.
    pub(crate) fn start(
        settings: Arc<Settings>,
        others: Vec<Box<dyn Intake>>,
    ) -> Result<Self, StartError> {
        crate::sys::stderr::occupy_closed_streams();
        let clock = Clock::start();
        let first = Node::start(&settings, clock, std::slice::from_ref(&settings.topic), others)?;
        Ok(Self { first, clock, settings, is_closed: AtomicBool::new(false), controlled: None })
    }

    /// Rings in private memory and nothing behind them; also the arena, for who reads them.
    pub(crate) fn without_pipeline(
        settings: Arc<Settings>,
    ) -> Result<(Self, Arc<Arena>), StartError> {
        let arena = Arc::new(pipeline::private_arena(&settings)?);
        let _first = arena.add_stream(&settings.topic);
        let first = Node::over(Arc::new(Registry::new(arena.clone())), None);
        let is_closed = AtomicBool::new(false);
        Ok((Self { first, clock: Clock::start(), settings, is_closed, controlled: None }, arena))
    }

    /// Makes every pipeline apply the control file to `client`.
    pub(crate) fn controlling(mut self, client: Weak<dyn Controlled>) -> Self {
        self.controlled = Some(client);
        self.hand_control_to(&self.first);
        self
    }

    fn hand_control_to(&self, node: &Node) {
        if let (Some(client), Some(pipeline)) = (&self.controlled, node.pipeline()) {
            pipeline.control(client.clone());
        }
    }

    /// Whether a pipeline would find a place for its files; starts nothing.
    pub(crate) fn probe(settings: &Settings) -> Result<(), StartError> {
        pipeline::probe(settings)
    }

    /// The checked configuration.
    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The clock that stamps records.
    #[inline(always)]
    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// This process's node, if it was not forked since the client was opened.
    #[inline(always)]
    pub(crate) fn first_node(&self) -> Option<&Node> {
        (self.first.generation() == fork::generation()).then_some(&self.first)
    }

    /// This process's node, for a record: a forked child starts its own at its first one.
    ///
    /// `None` if another thread of the child takes too long to start it, or that fails: the
    /// record is refused, and counted.
    #[inline(always)]
    pub(crate) fn node_for_record(&self) -> Option<&Node> {
        self.first_node().or_else(|| self.node_of_child(fork::generation()))
    }

    /// This process's node; `None` in a forked child that has not logged.
    pub(crate) fn node(&self) -> Option<&Node> {
        self.last_of(fork::generation()).ok()
    }

    /// Stops this process's pipeline; true where everything it accepted was acknowledged.
    pub(crate) fn stop(&self, deadline: Duration) -> bool {
        // Release: partner is the load in `start_child`; a child forked later starts nothing.
        self.is_closed.store(true, Ordering::Release);
        self.node().is_none_or(|node| node.stop(deadline))
    }

    /// Replaces this process's pipeline with one that has a new instance ID.
    pub(crate) fn renew(&self) -> Result<(), Code> {
        // Acquire: partner is `stop`.
        let is_closed = || self.is_closed.load(Ordering::Acquire);
        if is_closed() {
            return Err(Code::Closed);
        }
        // A forked child that has not logged has no identity yet.
        let Some(old) = self.node().filter(|node| node.pipeline.is_some()) else { return Ok(()) };
        let _held = cancel::hold_off();
        let new = self.start_child(old, fork::generation()).ok_or(Code::Starting)?;
        // Streams that were added meanwhile keep their IDs.
        old.registry.arena().streams().iter().for_each(|topic| _ = new.stream(topic));
        // Release: partner is `Node::generation`.
        old.generation.store(RETIRED, Ordering::Release);
        let deadline = self.settings.client.close_deadline;
        let _rest_is_recovered = old.stop(deadline);
        if is_closed() {
            let _rest_is_recovered = new.stop(deadline);
            return Err(Code::Closed);
        }
        Ok(())
    }

    /// Records refused in this process, if it has no node.
    pub(crate) fn refused_without_node(&self) -> u64 {
        let parent = self.last_of(fork::generation()).err();
        // Relaxed: a statistic.
        parent.map_or(0, |parent| parent.child.refused.load(Ordering::Relaxed))
    }

    /// The node of process `generation`, or the last node there is.
    fn last_of(&self, generation: u64) -> Result<&Node, &Node> {
        let mut node = &self.first;
        while node.generation() != generation {
            node = node.child.node.get().ok_or(node)?;
        }
        Ok(node)
    }

    #[cold]
    fn node_of_child(&self, generation: u64) -> Option<&Node> {
        let parent = match self.last_of(generation) {
            Ok(node) => return Some(node),
            Err(parent) => parent,
        };
        let _held = cancel::hold_off();
        let child = &parent.child;
        let node =
            self.start_child(parent, generation).or_else(|| self.await_child(child, generation));
        // AcqRel: of this addition and the starting thread's swap, the later one sees the other's
        // effects, so no count stays behind.
        child.refused.fetch_add(node.is_none().into(), Ordering::AcqRel);
        if let Some(started) = child.node.get() {
            // AcqRel: as above.
            let refused = child.refused.swap(0, Ordering::AcqRel);
            let arena = started.registry.arena();
            (0..refused).for_each(|_| arena.count_refused_without_ring(Refusal::Starting));
        }
        node
    }

    /// Waits for the node that another thread is starting.
    fn await_child<'a>(&self, child: &'a Child, generation: u64) -> Option<&'a Node> {
        // Acquire: pairs with the writes in `start_child`. Relaxed: published by them.
        while child.started_by.load(Ordering::Acquire) == generation
            && self.clock.moment().0 < child.awaited_until.load(Ordering::Relaxed)
        {
            std::thread::sleep(START_POLL_INTERVAL);
        }
        child.node.get()
    }

    fn start_child<'a>(&self, parent: &'a Node, generation: u64) -> Option<&'a Node> {
        let child = &parent.child;
        let now = self.clock.moment();
        // Relaxed: only this process's threads compete, and the node itself is published by `set`.
        let retry_at = child.retry_at.load(Ordering::Relaxed);
        let busy_with = child.started_by.load(Ordering::Relaxed);
        // Acquire: partner is `stop`.
        let is_closed = self.is_closed.load(Ordering::Acquire);
        if is_closed || busy_with == generation || now.0 < retry_at || parent.pipeline.is_none() {
            return None;
        }
        // Relaxed: published by the exchange.
        child.awaited_until.store(now.after(START_PATIENCE).0, Ordering::Relaxed);
        // AcqRel/Relaxed: partner is the release below; one thread at a time starts the node.
        child
            .started_by
            .compare_exchange(busy_with, generation, Ordering::AcqRel, Ordering::Relaxed)
            .ok()?;
        // Another thread may have finished between the two looks.
        if let Some(node) = child.node.get() {
            child.started_by.store(0, Ordering::Release);
            return Some(node);
        }
        // Read without a lock, from our copy of the parent's memory.
        let topics = parent.registry.arena().streams();
        let started =
            match Node::start(&self.settings.for_successor(), self.clock, &topics, Vec::new()) {
                Ok(node) => {
                    self.hand_control_to(&node);
                    child.node.set(Box::new(node)).ok()
                }
                Err(_refused) => {
                    // Relaxed: a hint.
                    child.retry_at.store(now.after(RETRY_AFTER).0, Ordering::Relaxed);
                    None
                }
            };
        // Release: partner is the exchange above.
        child.started_by.store(0, Ordering::Release);
        started
    }
}
