//! Starts and stops a client's pipelines: one in each process that the client is forked into.
//!
//! A forked child has a copy of its parent's memory but none of its threads, and must not touch the
//! parent's rings, sockets or locks. Each log call detects a fork with one load
//! (`sys::process::fork`). The child's first record creates a new slot, instance ID and threads,
//! unless the call can write its line itself. They then wait until it has logged for a second.
//!
//! Each pipeline is a node in a chain. A record that finds no running node of its process appends
//! one. That covers a client that was opened lazily, a forked child, and a record that is logged
//! after the exit handler has ended the pipeline. Renewing the identity also appends a node,
//! and so does a change of user, because a run has only one.
//!
//! Invariants: a node is used only in the process that created it, and nothing that belongs to
//! another process is freed, sent or unlocked.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::sync::{Arc, Weak};
use std::time::Duration;

use once_cell::race::OnceBox;

use crate::client::lifecycle::direct_writers::DirectWriters;
use crate::client::lifecycle::owner::Owner;
use crate::client::lifecycle::process::ProcessState;
use crate::client::lifecycle::topics::Topics;
use crate::client::lifecycle::{self, control_watch, exit_flag, fork_count};
use crate::config::Settings;
use crate::outputs::local::OpenLock;
use crate::pipeline;
use crate::pipeline::flush::{Occasion, has_inherited_records};
use crate::pipeline::source::RecordSource;
use crate::pipeline::{
    Descriptors, DirectWriter, HeldLogFiles, Pipeline, StartError, StartOptions, survey,
};
use crate::primitives::clock::Clock;
use crate::primitives::error::{Code, Error};
use crate::primitives::ids::{Moment, StreamId};
use crate::primitives::warning::WarningSink;
use crate::ring::{Arena, DumpCause, Refusal};
use crate::stats::health::records;
use crate::stats::{Snapshot, add_count};
use crate::storage::slots;
use crate::sys::errno;
use crate::sys::fs::file_id::FileId;
use crate::sys::fs::{file, stderr};
use crate::sys::process::fork;
use crate::sys::signal::signals;
use crate::sys::sync::mutex::Mutex;
use crate::sys::thread::cancel;

/// The delay before a record retries after a pipeline has failed to start.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long other threads wait while one thread starts a pipeline. The wait must be bounded,
/// because the caller may be the handler of a fault in that thread.
const START_TIMEOUT: Duration = Duration::from_secs(2);
const START_POLL_INTERVAL: Duration = Duration::from_micros(200);
/// How long a forked child may write its lines without a pipeline. Most jobs end sooner.
const START_DELAY: Duration = Duration::from_secs(1);
/// How often a process without threads looks for what its children have left.
const CHILDREN_INTERVAL: Duration = Duration::from_secs(1);
/// How often a client replaces its run by itself. Each run keeps some memory, and a program may
/// switch its effective user for every request.
const REPLACEMENTS_MAX: usize = 16;
/// The least time that a close gets after its flush has used up `close.deadline`.
const STOP_TIME_MIN: Duration = Duration::from_secs(1);

/// How long log calls wait for the death of the process. A signal mask can postpone it.
const DEATH_TIMEOUT: Duration = Duration::from_secs(10);

/// A flag in the owner of a node that was replaced when the client took a new instance ID.
const RETIRED: u64 = 1 << 62;
/// A flag in the owner of a node that the exit handler has ended, or that another run has replaced.
/// Such a node takes no records, but its losses still count.
const ENDED: u64 = 1 << 63;

struct Node {
    /// The fork generation of the process that uses this node, and possibly the flag [`RETIRED`] or
    /// [`ENDED`].
    owner: AtomicU64,
    /// Whether a log call has used the node.
    is_used: AtomicBool,
    process: ProcessState,
    next: Link,
}

/// The place for the next node, and the state of the threads that wait for it.
#[derive(Default)]
struct Link {
    node: OnceBox<Node>,
    direct_writers: DirectWriters,
    /// A lock that a thread holds while it creates the node: 0 when free, and otherwise the fork
    /// generation of that thread's process. A child can thus ignore a lock that it has inherited.
    started_by: AtomicU64,
    /// The deadline for threads that wait meanwhile, in nanoseconds of the monotonic clock.
    awaited_until: AtomicU64,
    /// After a failed start, the earliest time for another attempt, on the same clock.
    retry_at: AtomicU64,
    /// The number of calls that were refused because the node could not be created. Once it exists,
    /// they are added to the refusal counters in its arena.
    refused_as_starting: AtomicU64,
    /// How many of those calls a thread has begun to add to the arena.
    moved_refusals: AtomicU64,
    /// How many of them a close or exit has tried to report.
    reported_refusals: AtomicU64,
    /// The number of calls that were refused because the client was closed before it had a node.
    refused_as_closed: AtomicU64,
}

impl Link {
    /// Counts `refused` calls. If the node exists, moves them and all earlier ones to its arena.
    fn count_as_starting(&self, refused: u64) {
        // AcqRel: whichever comes later of this addition and the starting thread's sees the other's
        // effects, so every refusal is moved to the arena.
        let earlier = self.refused_as_starting.fetch_add(refused, Ordering::AcqRel);
        if let Some(node) = self.node.get() {
            let total = earlier + refused;
            // Relaxed: it only divides the refusals among the threads.
            let moved = self.moved_refusals.fetch_max(total, Ordering::Relaxed);
            for _ in moved..total {
                node.process.registry().arena().count_refused_without_ring(Refusal::Starting);
            }
        }
    }

    /// Returns how many calls were refused as starting since the last call.
    fn take_unreported_refusals(&self) -> u64 {
        // Relaxed, both: statistics.
        let total = self.refused_as_starting.load(Ordering::Relaxed);
        total.saturating_sub(self.reported_refusals.swap(total, Ordering::Relaxed))
    }

    /// Returns the numbers of calls that were refused while this link had no node, by reason.
    fn refusals(&self) -> [(Refusal, u64); 2] {
        // Relaxed, both: statistics.
        let starting = self.refused_as_starting.load(Ordering::Relaxed);
        let closed = self.refused_as_closed.load(Ordering::Relaxed);
        [(Refusal::Starting, starting), (Refusal::Closed, closed)]
    }
}

/// What decides which files a process can find.
#[derive(PartialEq, Eq)]
struct FileView {
    user: u32,
    root: Option<FileId>,
}

impl FileView {
    fn current() -> Self {
        Self { user: file::effective_user(), root: FileId::at(Path::new("/")) }
    }
}

/// A client's pipelines in this process and in the ancestors that it was forked from.
pub(crate) struct ForkChain {
    clock: Clock,
    first: Link,
    settings: Arc<Settings>,
    /// The `spool.dir` of each earlier run, as found at opening.
    former_roots: Vec<PathBuf>,
    is_closed: AtomicBool,
    /// Whether a close has returned.
    has_stopped: AtomicBool,
    /// The fork generation of the process that opened the client.
    opener: u64,
    opener_pid: u32,
    opener_view: FileView,
    /// Only the opener locks this, so a fork cannot leave it locked for anyone who waits.
    held_log_files: Mutex<HeldLogFiles>,
    /// Nobody waits for this mutex, because a fork can leave it locked.
    open_locks: Mutex<Vec<OpenLock>>,
    topics: Topics,
    /// When [`ForkChain::poll_children`] is next due, in nanoseconds of `clock`.
    children_due_at: AtomicU64,
    /// The fork generation of the process that a signal is about to kill, or 0.
    dying: AtomicU64,
    /// The client that this chain belongs to, once [`ForkChain::belonging_to`] has set it.
    client: Option<Weak<dyn Owner>>,
}

impl Node {
    fn new(process: ProcessState) -> Box<Self> {
        let owner = AtomicU64::new(fork::generation());
        Box::new(Self { owner, is_used: AtomicBool::new(false), process, next: Link::default() })
    }

    #[inline(always)]
    fn owner(&self) -> u64 {
        // Acquire: pairs with `set_owner`, so a retired node has its successor.
        self.owner.load(Ordering::Acquire)
    }

    fn set_owner(&self, owner: u64) {
        // Release: pairs with `owner`.
        self.owner.store(owner, Ordering::Release);
    }
}

impl ForkChain {
    /// Creates a chain without a slot or threads. The first record starts a pipeline, with the
    /// URL's topic as its first stream.
    pub(crate) fn lazy(settings: Arc<Settings>) -> Result<Self, StartError> {
        pipeline::probe(&settings)?;

        let held_log_files = Mutex::new(HeldLogFiles::open(&settings));
        Ok(Self { held_log_files, ..Self::unstarted(settings) })
    }

    fn unstarted(settings: Arc<Settings>) -> Self {
        stderr::note_at_open();
        Self {
            clock: Clock::start(),
            first: Link::default(),
            topics: Topics::new(&settings.topic),
            former_roots: survey::at_open(&settings),
            settings,
            is_closed: AtomicBool::new(false),
            has_stopped: AtomicBool::new(false),
            opener: fork::generation(),
            opener_pid: std::process::id(),
            opener_view: FileView::current(),
            held_log_files: Mutex::new(HeldLogFiles::default()),
            open_locks: Mutex::default(),
            children_due_at: AtomicU64::new(0),
            dying: AtomicU64::new(0),
            client: None,
        }
    }

    /// Starts this process's pipeline. `others` are record sources to read in addition to the
    /// rings, such as the sidecar's files.
    pub(crate) fn start(
        settings: Arc<Settings>,
        others: Vec<Box<dyn RecordSource>>,
    ) -> Result<Self, StartError> {
        let chain = Self::unstarted(settings);
        stderr::occupy_closed_streams();

        let create = || DirectWriter::new(chain.settings.clone(), chain.clock);
        let direct = chain.first.direct_writers.get_or_create(create);

        let options = StartOptions { others, ..StartOptions::new(Descriptors::Required) };
        let pipeline = Pipeline::start(direct, chain.clock, &chain.former_roots, options)?;
        chain.append(&chain.first, ProcessState::new(pipeline, direct.clone()));
        Ok(chain)
    }

    /// Creates rings in private memory without a pipeline. Also returns their arena, for the caller
    /// to read.
    pub(crate) fn without_pipeline(
        settings: Arc<Settings>,
    ) -> Result<(Self, Arc<Arena>), StartError> {
        let arena = Arc::new(pipeline::private_arena(&settings)?);
        let chain = Self::unstarted(settings);
        chain.append(&chain.first, ProcessState::without_pipeline(arena.clone()));
        Ok((chain, arena))
    }

    /// Keeps the locks of `rotate.on_open` until the client is closed.
    pub(crate) fn holding(self, locks: Vec<OpenLock>) -> Self {
        Self { open_locks: Mutex::new(locks), ..self }
    }

    /// Sets the client that the chain belongs to. Its pipelines pass it the overrides of the
    /// `logdrive level` command.
    pub(crate) fn belonging_to(mut self, client: Weak<dyn Owner>) -> Self {
        self.client = Some(client);
        if let Some(process) = self.process() {
            self.register_for_overrides(process);
        }
        self
    }

    /// Has the client flushed when this process exits.
    pub(crate) fn register_for_exit(&self) {
        if let Some(client) = self.client.as_ref().and_then(Weak::upgrade) {
            client.register_for_exit();
        }
    }

    fn register_for_overrides(&self, process: &ProcessState) {
        if let Some(client) = &self.client
            && let Some(pipeline) = process.pipeline()
        {
            pipeline.control(client.clone());
            if let Some(direct) = process.direct_writer() {
                direct.set_switch(client.clone());
            }
        }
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

    pub(crate) fn is_closed(&self) -> bool {
        // SeqCst: see `stop`.
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Has the frameworks that may block visited by a thread of their own.
    pub(crate) fn wake_control_watch(&self) {
        if let Some(client) = &self.client
            && !self.is_closed()
        {
            control_watch::wake(client.clone());
        }
    }

    /// Has a thread read the control file, unless the client's threads do that or it is ignored.
    pub(crate) fn start_control_watch(&self) {
        if self.settings.follows_control() && !self.has_threads() {
            self.wake_control_watch();
        }
    }

    /// Returns whether this process's pipeline has started its background threads.
    pub(crate) fn has_threads(&self) -> bool {
        let pipeline = self.process().and_then(ProcessState::pipeline);
        pipeline.is_some_and(|pipeline| pipeline.has_threads())
    }

    /// Requests the delivery of the flight recorder's records.
    pub(crate) fn dump_recorder(&self, cause: DumpCause) {
        if let Some(process) = self.running() {
            process.registry().arena().recorder().request_dump(cause);
        }
    }

    /// Returns whether the process that opened the client is this one's parent, and still runs.
    pub(super) fn is_opener_parent(&self) -> bool {
        self.opener != fork::generation() && std::os::unix::process::parent_id() == self.opener_pid
    }

    pub(crate) fn has_stopped(&self) -> bool {
        // Acquire: pairs with `stop`.
        self.has_stopped.load(Ordering::Acquire)
    }

    /// Returns this process's running pipeline for logging a record, and starts one if there is
    /// none.
    ///
    /// Fails and counts a refusal if the client was closed before it started, if the pipeline
    /// cannot be started, or if another thread takes too long to start it.
    #[inline(always)]
    pub(crate) fn process_for_record(&self) -> Result<&ProcessState, Code> {
        match self.find_running() {
            // Relaxed: the flag only saves checks.
            Ok(node) if node.is_used.load(Ordering::Relaxed) => Ok(&node.process),
            Ok(node) => self.process_for_first_record(node),
            Err(end) => self.start_for_record(end),
        }
    }

    /// The process may have changed users since `node` was created, with no batcher to notice it.
    #[cold]
    fn process_for_first_record(&self, node: &Node) -> Result<&ProcessState, Code> {
        let _errno = errno::save();
        let _held = cancel::hold_off();
        if let Some(flusher) = self.replace_if_outdated(node).and_then(ProcessState::flusher) {
            flusher.wait_for_orphans();
        }

        // Relaxed: see `process_for_record`.
        node.is_used.store(true, Ordering::Relaxed);
        self.process_for_record()
    }

    /// Returns the local outputs of this process's running pipeline, or those that it has opened
    /// without one.
    pub(crate) fn direct_writer(&self) -> Option<&Arc<DirectWriter>> {
        match self.find_running() {
            Ok(node) => node.process.direct_writer(),
            Err(end) => end.direct_writers.get(),
        }
    }

    /// Like [`ForkChain::direct_writer`], for a call that is about to write. It starts the pipeline
    /// and its threads, unless a forked child can do without them. The caller has blocked signals.
    pub(crate) fn start_direct_writer(&self) -> Result<Option<&Arc<DirectWriter>>, Code> {
        if let Err(end) = self.find_running()
            && self.may_delay_start(end)
        {
            if end.direct_writers.get().is_none() {
                self.register_for_exit();
            }
            return Ok(Some(self.direct_writer_at(end)));
        }

        let process = self.process_for_record()?;
        let Some(writer) = process.direct_writer() else { return Ok(None) };
        writer.start_threads(|| process.registry().start());
        Ok(Some(writer))
    }

    fn may_delay_start(&self, end: &Link) -> bool {
        if let Some(writer) = end.direct_writers.get() {
            return writer.age() < START_DELAY && !exit_flag::has_begun();
        }

        let mut destinations = self.settings.each_destination().iter();
        let is_new_child = self.opener != fork::generation() && self.process().is_none();
        let writes_all_lines =
            self.settings.client.direct_writes && destinations.all(|it| it.local.place.is_some());
        if !is_new_child || !writes_all_lines || exit_flag::has_begun() {
            return false;
        }

        // A daemon has first to write the lines that its last run has left.
        FileView::current() == self.opener_view
    }

    fn direct_writer_at<'a>(&self, end: &'a Link) -> &'a Arc<DirectWriter> {
        end.direct_writers.get_or_create(|| {
            let settings = slots::with_usable_spool_dir(self.settings.with_current_streams());
            DirectWriter::new(settings, self.clock)
        })
    }

    /// Returns the outputs to which this process writes without a pipeline.
    fn writer_without_pipeline(&self) -> Option<&Arc<DirectWriter>> {
        self.find_running().err()?.direct_writers.get()
    }

    /// Returns whether a forked child has written its lines without a pipeline for long enough.
    pub(crate) fn is_start_overdue(&self) -> bool {
        self.writer_without_pipeline().is_some_and(|writer| writer.age() >= START_DELAY)
    }

    /// Deletes the redo logs of the direct writes of this process and its children, if it has no
    /// pipeline to do that.
    pub(super) fn leave_redo_logs(&self) {
        let Err(end) = self.find_running() else { return };
        let has_children = self.process().is_none() && fork_count::has_forked();
        let may_children_have_written = self.settings.client.direct_writes && has_children;
        let has_written = end.direct_writers.get().is_some();
        if may_children_have_written || has_written {
            self.direct_writer_at(end).leave_redo_logs();
        }
    }

    /// Starts the threads of a process that has forked, if ended children have left records. A
    /// server's parent may never log.
    pub(crate) fn poll_children(&self) {
        let now = self.clock.moment();
        // Relaxed, both: a hint.
        if !fork_count::has_forked() || now.0 < self.children_due_at.load(Ordering::Relaxed) {
            return;
        }

        // Relaxed: as above.
        self.children_due_at.store(now.after(CHILDREN_INTERVAL).0, Ordering::Relaxed);

        match self.running().and_then(ProcessState::pipeline) {
            Some(pipeline) => pipeline.request_recovery(),
            None if !self.is_closed() && self.has_orphans() => {
                let _stay_stored = self.start_now();
            }
            None => {}
        }
    }

    fn has_orphans(&self) -> bool {
        let mut destinations = self.settings.each_destination().iter();
        destinations.any(|settings| slots::has_orphans(settings))
    }

    /// Returns the statistics of an additional destination.
    pub(crate) fn stats_of(&self, destination: usize) -> Snapshot {
        match self.process().and_then(ProcessState::pipeline) {
            Some(pipeline) => pipeline.snapshot_of(destination),
            None => self.stats_without_pipeline(destination),
        }
    }

    fn stats_without_pipeline(&self, destination: usize) -> Snapshot {
        self.writer_without_pipeline().map(|it| it.snapshot(destination)).unwrap_or_default()
    }

    /// Returns this process's latest pipeline, which may have ended. Returns `None` if it has
    /// started none.
    pub(crate) fn process(&self) -> Option<&ProcessState> {
        self.processes().last()
    }

    /// Returns the pipelines whose records this process's statistics and flushes cover. There is
    /// more than one only after a change of user, and during exit.
    pub(crate) fn processes(&self) -> impl Iterator<Item = &ProcessState> {
        let generation = fork::generation();
        let nodes = self.nodes().filter(move |node| node.owner() & !ENDED == generation);
        nodes.map(|node| &node.process)
    }

    /// Returns the pipelines that [`ForkChain::renew`] has replaced here, but not yet stopped.
    pub(super) fn retiring(&self) -> impl Iterator<Item = &ProcessState> {
        let owner = fork::generation() | RETIRED;
        let retired = self.nodes().filter(move |node| node.owner() == owner);
        retired
            .map(|node| &node.process)
            .filter(|it| it.flusher().is_some_and(|it| !it.is_stopped()))
    }

    /// Returns the place for the next node.
    fn end(&self) -> &Link {
        self.nodes().last().map_or(&self.first, |node| &node.next)
    }

    fn nodes(&self) -> impl Iterator<Item = &Node> {
        std::iter::successors(self.first.node.get(), |node| node.next.node.get())
    }

    /// Returns this process's pipeline, unless it has none or the exit handler has ended it.
    pub(crate) fn running(&self) -> Option<&ProcessState> {
        Some(&self.find_running().ok()?.process)
    }

    /// Starts this process's pipeline, unless it has one.
    pub(crate) fn start_now(&self) -> Result<(), Error> {
        let Err(end) = self.find_running() else { return Ok(()) };
        let _held = cancel::hold_off();
        self.start_at(end, StartOptions::new(Descriptors::Required))?;
        end.count_as_starting(0);
        Ok(())
    }

    /// Starts this process's pipeline and its threads as the present user, and opens the files that
    /// the paths of its local outputs lead to now.
    pub(crate) fn reopen(&self) -> Result<(), Error> {
        if self.is_closed() {
            return Err(Code::Closed.into());
        }

        let _held = cancel::hold_off();
        self.start_now()?;
        if let Ok(node) = self.find_running() {
            self.replace_if_outdated(node);
        }

        let process = self.running().ok_or(Code::Closed)?;
        process.reopen()?;

        // The client works without its directories, but a daemon's warnings often go nowhere.
        if !self.settings.client.is_in_memory {
            for destination in self.settings.each_destination() {
                slots::check_usable(destination).map_err(|it| Error::caused_by(Code::Io, it))?;
            }
        }
        Ok(())
    }

    /// Called by the batcher of the running pipeline. Replaces that if it is outdated, and
    /// otherwise ends its predecessor once that is drained.
    pub(crate) fn maintain_runs(&self) {
        let Ok(node) = self.find_running() else { return };
        if self.replace_if_outdated(node).is_none() {
            node.process.stop_drained_predecessor();
        }
    }

    /// Begins another run if that of `old` has lost access to its files, or never had it. Returns
    /// the new run.
    fn replace_if_outdated<'a>(&self, old: &'a Node) -> Option<&'a ProcessState> {
        if !old.process.is_outdated() || exit_flag::has_begun() {
            return None;
        }

        // A signal handler that exits would wait for the pipeline's lock.
        let _blocked = signals::block_all();
        let predecessor = old.process.pipeline()?.as_predecessor()?;

        // In a jail, the old rings are safer than new ones in private memory.
        let is_possible =
            self.processes().count() <= REPLACEMENTS_MAX && slots::may_create_rings(&self.settings);
        if is_possible {
            let mut options = StartOptions::new(Descriptors::Awaited);
            options.predecessor = Some(predecessor);
            if let Ok(new) = self.start_at(&old.next, options) {
                return Some(new);
            }
        }

        old.process.continue_without_successor();
        None
    }

    /// Starts what is needed to report the calls that were refused because the pipeline or its
    /// threads could not start. If that is still impossible, it only warns.
    pub(super) fn start_for_refusals(&self) {
        let refused = match self.find_running() {
            Ok(node) => node.process.registry().arena().refused(Refusal::Starting),
            Err(end) => end.take_unreported_refusals(),
        };
        if refused == 0 || self.is_closed() {
            return;
        }

        match self.start_now().map(|()| self.running()) {
            Ok(Some(process)) => {
                let _blocked = signals::block_all();
                let _warned_of_without_threads = process.registry().start();
            }
            Ok(None) => {}
            Err(error) => self.warn(&format!("refused {} (starting): {error}", records(refused))),
        }
    }

    /// Warns while there is no pipeline to do so. A callback is bypassed, because the caller may
    /// hold a lock that it takes.
    fn warn(&self, message: &str) {
        let settings = &self.settings.client;
        // A binding that polls for warnings also reports the results of its calls.
        let is_polled = matches!(settings.warning_sink, WarningSink::Polled(_));
        if settings.warnings && !settings.is_in_memory && !is_polled {
            let line = format!("logdrive: {message}\n");
            let _no_other_channel = stderr::write_within(&line, Duration::ZERO);
        }
    }

    /// Has the descendants of this process wait for their own records, because its end has begun.
    pub(crate) fn withdraw_offer(&self) {
        if let Some(process) = self.running() {
            process.registry().arena().withdraw_offer();
        }
    }

    /// Starts a pipeline if the process that opened the client has none, but other processes have
    /// left records. A server that only forks workers is the last one who can deliver them, or warn
    /// that nobody will. A forked child does so only for its own descendants.
    pub(super) fn start_for_orphans(&self) {
        if self.is_closed() || self.process().is_some() {
            return;
        }

        let must_warn = || {
            self.settings.client.warnings
                && !survey::warnings(&self.settings, &self.former_roots).is_empty()
        };
        let is_needed = if self.opener == fork::generation() {
            self.has_orphans() || must_warn()
        } else {
            has_inherited_records(&self.settings)
        };
        if is_needed {
            let _stay_stored = self.start_now();
        }
    }

    /// Starts the delivery of what dead processes have left, because this one may never log.
    ///
    /// It waits briefly for the local outputs. A program that crashes at each start would never
    /// live long enough otherwise, and a daemon would not be root for long enough to open its
    /// other orphans.
    pub(crate) fn start_recovery(&self) {
        let mut destinations = self.settings.each_destination().iter();
        if self.process().is_none() && destinations.any(|it| slots::needs_recovery(it)) {
            let _stay_stored = self.start_now();
        }
        if let Some(flusher) = self.running().and_then(ProcessState::flusher) {
            flusher.wait_for_orphans();
        }
    }

    /// Returns the stream for `topic`, adding it if it is new. Returns `None` if there are too
    /// many.
    pub(crate) fn stream(&self, topic: &str) -> Option<StreamId> {
        let stream = self.topics.add(topic)?;

        // SeqCst: pairs with the exchange in `start_at`. Either the starting thread sees the topic,
        // or this thread sees its lock.
        fence(Ordering::SeqCst);
        self.await_start(self.end());

        if let Some(process) = self.running()
            && !self.is_closed()
        {
            process.add_streams(&self.topics);
        }
        Some(stream)
    }

    /// Waits for the accepted records, and for those that ended descendants have left. Returns
    /// whether all are acknowledged or counted as lost. `go_on` ends the wait by returning false.
    pub(crate) fn flush(&self, occasion: Occasion, go_on: &mut dyn FnMut() -> bool) -> bool {
        let start = self.clock.moment();
        let flusher = self.process().and_then(ProcessState::flusher);
        let is_flushed = flusher.is_none_or(|flusher| flusher.request().wait(occasion, go_on));
        is_flushed && (self.is_in_signal_handler() || self.flush_inherited(occasion, start, go_on))
    }

    /// Returns whether the caller may have interrupted `malloc`, which a search for slots needs.
    fn is_in_signal_handler(&self) -> bool {
        self.settings.client.behaviour.expects_calls_from_signal_handlers
            && crate::sys::signal::signals::is_probably_in_handler()
    }

    /// The second half of a [`ForkChain::flush`] that began at `start`.
    pub(crate) fn flush_inherited(
        &self,
        occasion: Occasion,
        start: Moment,
        go_on: &mut dyn FnMut() -> bool,
    ) -> bool {
        if !self.has_inherited_records() {
            return true;
        }

        // A parent may never have logged.
        let _stay_stored = self.start_now();
        let Some(process) = self.running() else { return false };
        if let Some(pipeline) = process.pipeline() {
            pipeline.request_recovery();
        }
        process.flusher().is_some_and(|it| it.wait_for_inherited(occasion, start, go_on))
    }

    /// Returns whether descendants that have ended have left undelivered records.
    pub(crate) fn has_inherited_records(&self) -> bool {
        !self.settings.client.is_in_memory && has_inherited_records(&self.settings)
    }

    /// Closes the client, and waits up to `deadline` for delivery. Without a deadline, the options
    /// decide. Returns what [`ForkChain::flush`] does.
    pub(crate) fn stop(&self, deadline: Option<Duration>) -> bool {
        self.end_control();
        self.withdraw_offer();
        let configured = self.settings.client.close_deadline;
        if !deadline.unwrap_or(configured).is_zero() {
            self.start_for_orphans();
        }
        self.start_for_refusals();

        // A descendant that ends after the wait for its siblings must not fail the close.
        let start = self.clock.moment();
        let flush = |time: Duration| self.flush(Occasion::Timeout(time), &mut || true);
        let mut is_inherited_sent =
            !self.has_inherited_records() || deadline.filter(|it| !it.is_zero()).is_some_and(flush);
        let deadline = deadline.map(|it| it.saturating_sub(self.clock.moment().since(start)));

        // SeqCst: pairs with the exchange in `start_at`. Either the starting thread sees the flag,
        // or this thread sees its lock.
        self.is_closed.store(true, Ordering::SeqCst);
        self.await_start(self.end());

        let mut is_drained = true;
        if let Some(process) = self.process() {
            process.registry().close();
            let rest = deadline.or_else(|| self.flush_for_close(process));
            is_inherited_sent |= deadline.is_none() && rest.is_some();
            is_drained = process.stop(rest.unwrap_or_default());
        }

        self.leave_redo_logs();
        if let Some(writer) = self.writer_without_pipeline() {
            writer.close();
        }
        if let Some(mut locks) = self.open_locks.try_lock() {
            locks.clear();
        }
        lifecycle::signals::update_stand_in();

        // Release: publishes the final statistics and warnings.
        self.has_stopped.store(true, Ordering::Release);
        is_drained && (is_inherited_sent || !self.has_inherited_records())
    }

    /// Waits for delivery as long as a close does, but leaves the client open.
    pub(crate) fn flush_at_drop(&self) {
        if let Some(flusher) = self.running().and_then(ProcessState::flusher) {
            // Undelivered records stay stored, and the client warns of them when it ends.
            let _stored = flusher.flush_at_drop();
        }
    }

    /// Closes the client without repeating a wait of [`ForkChain::flush_at_drop`] that has failed.
    pub(crate) fn stop_at_drop(&self) {
        let mut deadline = None;
        if let Some(flusher) = self.running().and_then(ProcessState::flusher)
            && flusher.is_stalled_since_drop()
            && !flusher.flush_at_drop()
        {
            deadline = Some(Duration::ZERO);
        }

        // Undelivered records stay in the spool, and a warning says so.
        let _stored = self.stop(deadline);
    }

    fn end_control(&self) {
        let Some(client) = &self.client else { return };
        control_watch::stop(Some(client));
        if let Some(client) = client.upgrade() {
            client.warn_of_recorder();
            client.end_control();
        }
    }

    /// Waits for the destinations while they make progress, which may take longer than
    /// `close.deadline`. Returns the time that remains for the rest of the close, or `None` if
    /// records for a server remain.
    fn flush_for_close(&self, process: &ProcessState) -> Option<Duration> {
        let deadline = self.settings.client.close_deadline;
        let start = self.clock.moment();
        let Some(flusher) = process.flusher() else {
            return (!self.has_inherited_records()).then_some(deadline);
        };

        // Children may have ended since the last scan.
        if let Some(pipeline) = process.pipeline() {
            pipeline.request_recovery();
        }

        let sending = flusher.request_of_network();
        let is_flushed = flusher.flush_local(Occasion::Close);
        let is_sent = sending.wait(Occasion::Close, &mut || true)
            && self.flush_inherited(Occasion::Close, start, &mut || true);
        if !is_sent {
            return None;
        }

        let rest = deadline.saturating_sub(self.clock.moment().since(start));
        Some(if is_flushed { rest.max(STOP_TIME_MIN.min(deadline)) } else { rest })
    }

    /// Stops this process's pipeline and removes its files, but leaves the client open. A later
    /// record starts another pipeline.
    pub(crate) fn end_at_exit(&self, deadline: Duration) {
        if let Ok(node) = self.find_running() {
            node.set_owner(fork::generation() | ENDED);
            node.process.stop_at_exit(deadline);
        }
    }

    /// Closes the rings of this process's pipeline, which the caller must then stop. Later log
    /// calls wait instead of starting another, whose records would die with the process unnoticed.
    pub(super) fn close_rings_before_death(&self) -> Option<&ProcessState> {
        let node = self.find_running().ok()?;
        // Relaxed: `set_owner` publishes it.
        self.dying.store(fork::generation(), Ordering::Relaxed);
        node.set_owner(fork::generation() | ENDED);

        node.process.registry().close();
        node.process.mark_normal_end();
        Some(&node.process)
    }

    /// Replaces this process's pipeline with one that has a new instance ID.
    pub(crate) fn renew(&self) -> Result<(), Code> {
        if self.is_closed() {
            return Err(Code::Closed);
        }

        // A client that has not started has no identity yet.
        let Some(old) = self.find_running().ok().filter(|it| it.process.flusher().is_some()) else {
            return Ok(());
        };

        let _held = cancel::hold_off();
        let options = StartOptions::new(Descriptors::Required);
        let new = self.start_at(&old.next, options).map_err(|_| Code::Starting)?;
        old.set_owner(fork::generation() | RETIRED);

        // Streams may have been added to the old pipeline meanwhile.
        new.add_streams(&self.topics);

        let deadline = self.settings.client.close_deadline;
        let _rest_is_recovered = old.process.stop(deadline);
        if self.is_closed() {
            let _rest_is_recovered = new.stop(deadline);
            return Err(Code::Closed);
        }
        Ok(())
    }

    /// Returns the main destination's statistics, with the calls that no pipeline has counted.
    pub(crate) fn stats(&self) -> Snapshot {
        // The chain is walked once, so that a pipeline that starts meanwhile changes no count.
        let generation = fork::generation();
        let mut latest = None;
        let mut end = &self.first;
        while let Some(node) = end.node.get() {
            if node.owner() & !ENDED == generation {
                latest = Some((end, node));
            }
            end = &node.next;
        }

        let snapshot = latest.and_then(|(_, node)| Some(node.process.pipeline()?.snapshot()));
        let mut snapshot = snapshot.unwrap_or_else(|| self.stats_without_pipeline(0));
        if let Some((link, _)) = latest {
            // The refusals from before the start may not have reached the arena yet.
            let [(reason, count), _] = link.refusals();
            let known = snapshot.refused.iter().find(|(name, _)| *name == reason.name());
            let missing = count.saturating_sub(known.map_or(0, |(_, count)| *count));
            add_count(&mut snapshot.refused, reason.name(), missing);
        }

        for (reason, count) in end.refusals() {
            add_count(&mut snapshot.refused, reason.name(), count);
        }
        snapshot
    }

    /// Returns the number of records that were refused because no pipeline was running.
    pub(crate) fn refused_without_pipeline(&self) -> u64 {
        let Err(end) = self.find_running() else { return 0 };
        end.refusals().iter().map(|(_, count)| count).sum()
    }

    /// Finds the running node of this process. If there is none, returns the end of the chain.
    #[inline(always)]
    fn find_running(&self) -> Result<&Node, &Link> {
        let generation = fork::generation();
        let mut link = &self.first;
        loop {
            let node = link.node.get().ok_or(link)?;
            if node.owner() == generation {
                return Ok(node);
            }
            link = &node.next;
        }
    }

    #[cold]
    fn start_for_record<'a>(&self, end: &'a Link) -> Result<&'a ProcessState, Code> {
        let _held = cancel::hold_off();
        // Relaxed, both: see `close_rings_before_death`.
        if self.dying.load(Ordering::Relaxed) == fork::generation() {
            std::thread::sleep(DEATH_TIMEOUT);
            self.dying.store(0, Ordering::Relaxed);
        }

        // Relaxed: a hint.
        let is_due = self.clock.moment().0 >= end.retry_at.load(Ordering::Relaxed);
        let started = if is_due {
            self.start_at(end, StartOptions::new(Descriptors::Awaited))
        } else {
            Err(Code::Starting.into())
        };
        let process = started.map_err(|error| self.refuse(end, &error))?;
        end.count_as_starting(0);

        // A daemon's last lines are where the opening could not see them, and root may be about to
        // lose access to its own.
        let view = FileView::current();
        let has_moved = view != self.opener_view;
        let may_drop_root = view.user == 0 && !exit_flag::has_begun();
        if let Some(flusher) = process.flusher()
            && self.has_threads()
            && (has_moved || may_drop_root)
        {
            flusher.wait_for_orphans();
        }
        Ok(process)
    }

    /// Counts a call for which no pipeline could start at `end`, and returns its result.
    fn refuse(&self, end: &Link, error: &Error) -> Code {
        if self.is_closed() {
            // Relaxed: a statistic.
            end.refused_as_closed.fetch_add(1, Ordering::Relaxed);
            return Code::Closed;
        }

        // The process may neither log again nor exit normally. Relaxed: a statistic.
        let is_first = end.refused_as_starting.load(Ordering::Relaxed) == 0;
        end.count_as_starting(1);
        if is_first && error.code() == Code::Io {
            self.warn(&format!("refusing records until the client can start: {error}"));
            self.register_for_exit();
        }
        Code::Starting
    }

    /// Waits up to [`START_TIMEOUT`] while another thread of this process creates the node at
    /// `end`.
    fn await_start(&self, end: &Link) {
        let generation = fork::generation();
        // SeqCst: pairs with the writes in `start_at`. Relaxed: published by them.
        while end.started_by.load(Ordering::SeqCst) == generation
            && self.clock.moment().0 < end.awaited_until.load(Ordering::Relaxed)
        {
            std::thread::sleep(START_POLL_INTERVAL);
        }
    }

    /// Appends a node with a new pipeline at `end`, or waits for the thread that is doing so.
    fn start_at<'a>(
        &self,
        end: &'a Link,
        options: StartOptions,
    ) -> Result<&'a ProcessState, Error> {
        // A signal handler that logs or exits would wait for the start that it has interrupted.
        let _blocked = signals::block_all();
        let generation = fork::generation();
        // Relaxed: only this process's threads compete, and the exchange decides.
        let holder = end.started_by.load(Ordering::Relaxed);
        let mut has_lock = false;
        if holder != generation {
            // Relaxed: published by the exchange.
            end.awaited_until.store(self.clock.moment().after(START_TIMEOUT).0, Ordering::Relaxed);
            // SeqCst: see `stop` and `stream`. Relaxed on failure: `await_start` loads it again.
            has_lock = end
                .started_by
                .compare_exchange(holder, generation, Ordering::SeqCst, Ordering::Relaxed)
                .is_ok();
        }

        if !has_lock {
            self.await_start(end);
            return end.node.get().map(|node| &node.process).ok_or(Code::Starting.into());
        }

        // Another thread may have appended the node since the caller checked.
        let started = match end.node.get() {
            Some(node) => Ok(&node.process),
            None => self.start_pipeline(end, options),
        };

        // Release: pairs with the exchange above, and with `await_start`.
        end.started_by.store(0, Ordering::Release);
        started
    }

    fn start_pipeline<'a>(
        &self,
        end: &'a Link,
        options: StartOptions,
    ) -> Result<&'a ProcessState, Error> {
        if self.is_closed() {
            return Err(Code::Closed.into());
        }
        if self.settings.client.is_in_memory {
            // Only the process that opened the client can read its records.
            return Err(Code::Starting.into());
        }
        if self.first.node.get().is_none() {
            stderr::occupy_closed_streams();
        }

        let replaced = self.find_running().ok().filter(|_| options.predecessor.is_some());
        let direct = self.direct_writer_at(end);
        let started = Pipeline::start(direct, self.clock, &self.former_roots, options);
        let pipeline = started.map_err(|error| {
            // Relaxed: a hint.
            end.retry_at.store(self.clock.moment().after(RETRY_AFTER).0, Ordering::Relaxed);
            Error::caused_by(Code::Io, error)
        })?;
        if self.opener == fork::generation() {
            *self.held_log_files.lock() = HeldLogFiles::default();
        } else {
            pipeline.set_opener(self.opener_pid);
        }

        let process = ProcessState::new(pipeline, direct.clone());
        self.register_for_overrides(&process);
        if exit_flag::has_begun() {
            process.mark_normal_end();
            let ended = self.process().and_then(ProcessState::flusher);
            if let (Some(flusher), Some(ended)) = (process.flusher(), ended) {
                flusher.continue_exit_of(ended);
            }
        }
        self.register_for_exit();

        let process = self.append(end, process);
        if let Some(old) = replaced {
            old.set_owner(fork::generation() | ENDED);
            old.process.make_way();
        }
        Ok(process)
    }

    /// Stores `process` at `end`. The caller must have exclusive access to that empty link.
    fn append<'a>(&self, end: &'a Link, process: ProcessState) -> &'a ProcessState {
        process.add_streams(&self.topics);
        let node = end.node.get_or_init(|| Node::new(process));
        &node.process
    }
}
