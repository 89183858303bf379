//! Flushes the open clients when the process exits.
//!
//! The application keeps logging after our exit handler: in later handlers, in destructors and in
//! threads that still run. But the longer the exit takes once libraries have destroyed their static
//! data, the likelier it is that one of those threads crashes. So each record is awaited at
//! the stage of the exit at which it is logged:
//!
//! * The exit handler flushes what was accepted before it.
//! * After that, a *late record* waits for the local outputs in its log call, within
//!   [`LATE_WAIT_TIME_MAX`] for each thread. Threads other than the exiting one also share
//!   [`LATE_WAITS_MAX`].
//! * A late record of the exiting thread registers the exit handler again, which then runs directly
//!   after the code that logged, and flushes all destinations. Any other thread does so when it
//!   ends, as a framework's backend thread does after emptying its queue.
//!
//! Invariants:
//!
//! * Once libraries are being finalized, the exit waits only if the application has no other
//!   thread. Pipelines are ended then, or else right after their flush, and their files are
//!   removed.
//! * The number of flushes depends on the application's exit handlers, and not on how many threads
//!   end meanwhile.
//! * An exiting thread leaves the work to the `exit_helper` thread if the signal mask or actions
//!   show that it may be in a signal handler.
//!
//! # Order
//!
//! Where possible, the exit handler runs before all of the application's handlers and static
//! destructors. It is called from a thread-local destructor of the main thread, which glibc runs
//! before all others. If another thread exits, or without glibc, it is an ordinary exit handler,
//! which the C++ sinks register after their framework's statics. The Quill sink always uses an
//! ordinary handler: during an earlier wait, Quill would free the queue that exit handlers still
//! log to.

use std::cell::Cell;
use std::panic::catch_unwind;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::client::lifecycle::clients::OpenClient;
pub(crate) use crate::client::lifecycle::exit_flag::has_begun;
use crate::client::lifecycle::exit_helper::{ExitHelper, Outcome};
use crate::client::lifecycle::process::ProcessState;
use crate::client::lifecycle::{
    self, clients, closers, control_watch, daemon, exit_flag, failure, increment_up_to, termination,
};
use crate::pipeline::flush::{ExitOutcome, FlushRequest, Occasion};
use crate::primitives::{clock, own_thread};
use crate::sys::fs::stderr;
use crate::sys::memory::reserve;
use crate::sys::process::exit;
use crate::sys::process::per_process::PerProcess;
use crate::sys::signal::signals;
use crate::sys::signal::signals::InHandler;
use crate::sys::thread;
use crate::sys::thread::thread_end::Purpose;
use crate::sys::thread::{cancel, thread_end};

/// The number of late records for which threads other than the exiting one wait. More would slow
/// down a framework that empties its queue at exit, whose records are flushed together when its
/// thread ends.
const LATE_WAITS_MAX: u32 = 1_000;
/// The total time after which a thread stops waiting for its late records. The exit may be waiting
/// for that thread, and on a busy machine each wait is long.
const LATE_WAIT_TIME_MAX: Duration = Duration::from_secs(1);
/// How often the exit handler is repeated for threads that have ended while it ran. The application
/// does not wait for those, and may start new ones for ever.
const REPEATS_MAX: u32 = 4;
/// The time that a flushed pipeline gets to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
const LATE_RECORDS_WARNING: &str = "logdrive: records that were logged during exit may remain in \
    the spool; `logdrive spool` shows them, and how to deliver them\n";
const STUCK_WARNING: &str = "logdrive: records may remain in the spool, because the exit could not \
    wait for them; `logdrive spool` shows them, and how to deliver them\n";

static STATE: PerProcess<State> = PerProcess::new();
/// Whether the exit handler is registered. This is not a `Once`, because a child that was forked
/// during registration would block on it.
static HAS_HANDLER: AtomicBool = AtomicBool::new(false);
/// Whether the flush must wait until the application's static destructors have run.
static IS_DEFERRED: AtomicBool = AtomicBool::new(false);

/// The exit state of this process. Its flags only steer waits, and publish no other data.
#[derive(Default)]
struct State {
    /// The number of exit flushes in progress.
    flushes: AtomicU32,
    /// Whether a record was logged since the latest exit flush began.
    has_late_records: AtomicBool,
    /// Whether such a record has not waited for the local outputs.
    has_unawaited_records: AtomicBool,
    late_waits: AtomicU32,
    /// The number of threads, besides the exiting one, that have logged late and are still running.
    late_threads: AtomicU32,
    /// Whether such a thread has ended and registered the exit handler, which has yet to run.
    is_handler_queued: AtomicBool,
    is_handler_running: AtomicBool,
    repeats: AtomicU32,
    /// Set when the exit handler first runs.
    in_handler: OnceLock<InHandler>,
    helper: ExitHelper,
    /// Whether the application had other threads at the latest stage of the exit.
    had_other_threads: AtomicBool,
    /// Whether a helper thread has got stuck, after which the exit handler does nothing.
    is_stuck: AtomicBool,
}

impl State {
    /// Returns whether another late record may wait, and counts it.
    fn take_late_wait(&self) -> bool {
        increment_up_to(&self.late_waits, LATE_WAITS_MAX)
    }

    /// Has the exit handler run again for the late records of a thread that ends. One run serves
    /// all threads that have ended before it.
    fn queue_handler(&self) {
        // Relaxed, here and below: see `State`.
        if self.is_handler_queued.load(Ordering::Relaxed) {
            return;
        }

        // Relaxed: as above.
        let is_repeat = self.is_handler_running.load(Ordering::Relaxed);
        if is_repeat && !increment_up_to(&self.repeats, REPEATS_MAX) {
            return;
        }

        // Relaxed: as above.
        if !self.is_handler_queued.swap(true, Ordering::Relaxed) {
            exit::register(at_exit);
        }
    }
}

/// The calling thread's part in the exit.
#[derive(Clone, Copy)]
enum Role {
    Other,
    /// It has logged late, and counts in [`State::late_threads`].
    Late,
    /// It runs the exit handlers.
    Exiting,
    /// It runs the exit handlers, and has registered ours again.
    Registered,
}

thread_local! {
    static ROLE: Cell<Role> = const { Cell::new(Role::Other) };
    /// The time for which this thread has waited for its late records.
    static WAITED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

fn end_late_thread() {
    ROLE.set(Role::Other);
    // Relaxed: see `State`.
    state().late_threads.fetch_sub(1, Ordering::Relaxed);
    state().queue_handler();
}

fn state() -> &'static State {
    STATE.get_or_init(State::default)
}

/// Registers a client to be flushed when this process exits.
pub(crate) fn register(client: Arc<dyn OpenClient>) {
    // The exit may run in a signal handler, which must not allocate.
    state();
    exit_flag::prepare();
    clock::monotonic_nanos();

    clients::add(&client);
    // Relaxed: the swap only elects the thread that registers the handler.
    if !HAS_HANDLER.swap(true, Ordering::Relaxed) {
        crate::sys::process::gate::register_handlers();
        exit::register(at_exit);
        exit::register_last(at_exit);
    }
    exit::register_first(at_start_of_exit);
    daemon::register();

    let settings = client.fork_chain().settings();
    if settings.ring.recorder.is_some() {
        failure::install_hooks();
    }
    lifecycle::signals::install_handlers(settings);
    if has_begun() {
        client.begin_exit();
    }
}

/// Arranges the flush of a record that was just logged, if the process is exiting. Calls `wait` if
/// the log call must wait for the local outputs, and returns whether it has.
pub(crate) fn on_record(wait: impl FnOnce()) -> bool {
    if !has_begun() || own_thread::is_ours() {
        return false;
    }

    let state = state();
    // Relaxed, here and below: see `State`.
    state.has_late_records.store(true, Ordering::Relaxed);

    let role = ROLE.get();
    match role {
        Role::Exiting => {
            ROLE.set(Role::Registered);
            exit::register(at_exit);
        }
        Role::Registered | Role::Late => {}
        Role::Other => {
            ROLE.set(Role::Late);
            // Relaxed: as above.
            state.late_threads.fetch_add(1, Ordering::Relaxed);
            thread_end::call_at_end(Purpose::Exit, end_late_thread);
        }
    }

    // During a flush there is no limit, so that no thread builds up a backlog behind it.
    // Relaxed: as above.
    if state.flushes.load(Ordering::Relaxed) > 0 {
        wait();
        return true;
    }

    let is_other = matches!(role, Role::Other | Role::Late);
    let may_wait = WAITED.get() < LATE_WAIT_TIME_MAX && (!is_other || state.take_late_wait());
    if !may_wait {
        // Relaxed: as above.
        state.has_unawaited_records.store(true, Ordering::Relaxed);
        return false;
    }

    let start = clock::monotonic_nanos();
    wait();
    WAITED.set(WAITED.get() + Duration::from_nanos(clock::monotonic_nanos() - start));
    true
}

/// Flushes all clients for an exit, and issues their final warnings. `go_on` is called during long
/// waits, and ends them by returning false.
pub(crate) fn flush_all(go_on: &mut dyn FnMut() -> bool) {
    flush(&clients::all(), go_on);
}

/// Flushes `clients` concurrently, including the pipelines that another thread is replacing.
/// Returns the outcome of each client's running pipeline, or `None` if it has none.
fn flush(
    clients: &[Arc<dyn OpenClient>],
    go_on: &mut dyn FnMut() -> bool,
) -> Vec<Option<ExitOutcome>> {
    let state = state();
    if !exit_flag::set() {
        for client in clients {
            client.warn_of_recorder();
        }
    }

    closers::stop();
    control_watch::stop(None);
    // Relaxed, here and below: see `State`.
    state.flushes.fetch_add(1, Ordering::Relaxed);
    state.has_late_records.store(false, Ordering::Relaxed);
    state.has_unawaited_records.store(false, Ordering::Relaxed);

    let requests = Vec::from_iter(clients.iter().map(|client| request_flush(client.as_ref())));
    let retiring = clients.iter().flat_map(|client| client.fork_chain().retiring());
    let retiring_requests = Vec::from_iter(retiring.filter_map(|it| Some(it.flusher()?.request())));

    let mut outcomes = Vec::new();
    for (client, request) in clients.iter().zip(requests) {
        let occasion = Occasion::Exit { is_child: client.fork_chain().is_opener_parent() };
        outcomes.push(request.map(|request| request.wait_at_exit(occasion, go_on)));
    }
    for request in retiring_requests {
        request.wait_at_exit(Occasion::Exit { is_child: false }, go_on);
    }

    // Relaxed: as above.
    state.flushes.fetch_sub(1, Ordering::Relaxed);
    outcomes
}

fn request_flush(client: &dyn OpenClient) -> Option<FlushRequest> {
    client.begin_exit();
    client.fork_chain().start_for_orphans();
    client.fork_chain().start_for_refusals();
    client.fork_chain().leave_redo_logs();

    let process = client.fork_chain().running()?;
    let flusher = process.flusher().filter(|flusher| !flusher.is_stopped())?;

    process.mark_normal_end();
    process.registry().summarize_suppressed(true);
    if !exit::is_finalizing() {
        // Children may have ended since the last scan.
        process.pipeline()?.request_recovery();
    }
    Some(flusher.request())
}

/// Leaves the first flush to the ordinary exit handler.
pub fn defer() {
    // Relaxed: the flag guards no data.
    IS_DEFERRED.store(true, Ordering::Relaxed);
}

extern "C" fn at_start_of_exit() {
    // Relaxed: the flag guards no data.
    if IS_DEFERRED.load(Ordering::Relaxed) {
        return;
    }
    // The flight recorders need the exit status first.
    if !failure::run_next_with(at_exit) {
        at_exit();
    }
}

extern "C" fn at_exit() {
    // A forked child has no state until it logs.
    let Some(state) = STATE.get() else { return ROLE.set(Role::Exiting) };
    let _held = cancel::hold_off();
    termination::await_death();

    let has_logged = matches!(ROLE.replace(Role::Exiting), Role::Registered);
    // Relaxed, here and below: see `State`.
    state.is_handler_running.store(true, Ordering::Relaxed);
    let is_queued = state.is_handler_queued.swap(false, Ordering::Relaxed);
    let is_first = state.in_handler.get().is_none();
    let in_handler = *state.in_handler.get_or_init(signals::in_handler);
    // Any other run would wait after the application's static data is destroyed.
    let is_due = is_first || has_logged || is_queued || exit::is_finalizing();
    // Relaxed: as above.
    if is_due && !state.is_stuck.load(Ordering::Relaxed) {
        let _reported_by_the_panic_hook = catch_unwind(|| match in_handler {
            InHandler::No => flush_and_end(&mut || true),
            InHandler::Possibly | InHandler::Probably => leave_to_helper(in_handler),
        });
    }
    // Relaxed: as above.
    state.is_handler_running.store(false, Ordering::Relaxed);
}

fn leave_to_helper(in_handler: InHandler) {
    reserve::avoid_malloc();
    let clients = clients::all();

    // Relaxed: see `State`.
    if exit::is_finalizing() && state().had_other_threads.load(Ordering::Relaxed) {
        warn_of_late_records(&clients);
        return;
    }

    let pipelines = || clients.iter().filter_map(|client| client.fork_chain().running());
    let flushers = || pipelines().filter_map(ProcessState::flusher);
    let start = || flushers().any(|flusher| flusher.start_thread("logdrive-exit", run_as_helper));
    match state().helper.run(Duration::MAX, start) {
        Outcome::Finished => {}
        // Without background threads there are no records, and recovery removes the files.
        Outcome::NotStarted if in_handler == InHandler::Probably => {
            exit_flag::set();
            for client in &clients {
                client.begin_exit();
            }
        }
        Outcome::NotStarted => flush_and_end(&mut || true),
        Outcome::Stuck => {
            // Relaxed: see `State`.
            state().is_stuck.store(true, Ordering::Relaxed);
            for process in pipelines() {
                process.mark_normal_end();
            }

            let unflushed = flushers().filter(|flusher| !flusher.flush_without_helper()).count();
            let has_warnings = clients.iter().any(|it| it.fork_chain().settings().client.warnings);
            if unflushed > 0 && has_warnings {
                let _no_other_channel = stderr::write_within(STUCK_WARNING, Duration::ZERO);
            }
        }
    }
}

fn run_as_helper() {
    own_thread::mark(true);
    let helper = &state().helper;
    helper.step();
    flush_and_end(&mut || {
        helper.step();
        true
    });
    helper.finish();
}

/// Runs one stage of the exit. `go_on` is called during long waits.
fn flush_and_end(go_on: &mut dyn FnMut() -> bool) {
    let is_finalizing = exit::is_finalizing();
    let clients = clients::all();
    let has_pipelines = clients.iter().any(|client| client.fork_chain().running().is_some());
    // The last condition costs system calls. Relaxed: see `State`.
    let is_alone = has_pipelines
        && state().late_threads.load(Ordering::Relaxed) == 0
        && thread::has_no_foreign_threads();
    // Relaxed: as above.
    state().had_other_threads.store(has_pipelines && !is_alone, Ordering::Relaxed);

    // The first flush comes this late only if a library's constructor has opened the first client.
    if is_finalizing && !is_alone && has_begun() {
        warn_of_late_records(&clients);
        return;
    }

    for chain in clients.iter().map(|client| client.fork_chain()) {
        let processes = chain.retiring().chain(chain.processes());
        for pipeline in processes.filter_map(ProcessState::pipeline) {
            pipeline.telemetry().warnings.use_stderr();
        }
    }

    let outcomes = flush(&clients, go_on);
    if is_alone && !is_finalizing {
        // The pipelines keep their connections for the records of later exit handlers.
        return;
    }
    if is_alone || !is_still_logging() {
        end(&clients, outcomes, go_on);
    }
}

/// Flushes all clients and ends their pipelines, in a process that will run no exit handler.
pub fn end_all(go_on: &mut dyn FnMut() -> bool) {
    let clients = clients::all();
    let outcomes = flush(&clients, go_on);
    if !is_still_logging() {
        end(&clients, outcomes, go_on);
    }
}

/// Returns whether a thread has logged during the flush. It would only start another pipeline.
fn is_still_logging() -> bool {
    // Relaxed: see `State`.
    state().has_late_records.load(Ordering::Relaxed)
}

/// Ends the pipelines of `clients` as far as the `outcomes` of their flush allow.
fn end(
    clients: &[Arc<dyn OpenClient>],
    outcomes: Vec<Option<ExitOutcome>>,
    go_on: &mut dyn FnMut() -> bool,
) {
    for (client, outcome) in clients.iter().zip(outcomes) {
        let timeout = match outcome {
            Some(outcome) if outcome.is_flushed => STOP_TIMEOUT,
            // The files stay, and must say that the rings are empty and where the records end.
            Some(outcome) if outcome.are_local_outputs_flushed => Duration::ZERO,
            Some(_) | None => continue,
        };

        if client.fork_chain().settings().client.warnings {
            exit::warn_of_late_records();
        }
        client.fork_chain().end_at_exit(timeout);
        go_on();
    }
}

/// Warns, without waiting, if late records may not have reached a destination.
fn warn_of_late_records(clients: &[Arc<dyn OpenClient>]) {
    // Relaxed: see `State`.
    if !state().has_late_records.swap(false, Ordering::Relaxed) {
        return;
    }

    // Relaxed: as above.
    let have_all_waited = !state().has_unawaited_records.load(Ordering::Relaxed);
    let may_have_backlog = |client: &Arc<dyn OpenClient>| {
        let chain = client.fork_chain();
        let Some(flusher) = chain.running().and_then(ProcessState::flusher) else { return false };
        let may_be_behind = flusher.has_network_destination() || !have_all_waited;
        chain.settings().client.warnings && !flusher.is_stopped() && may_be_behind
    };
    if clients.iter().any(may_have_backlog) {
        let _no_other_channel = stderr::write_within(LATE_RECORDS_WARNING, Duration::ZERO);
    }
}
