//! Delivers the records of a process that SIGTERM, SIGHUP or SIGINT is about to kill, and ends its
//! runs.
//!
//! A flush alone proves no end, because other threads keep logging. So the pipelines are stopped as
//! at an exit, by a helper thread. A log call that comes too late waits for the death of the
//! process, and is thus neither accepted nor refused. If the helper gets stuck, the end stays
//! unknown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::client::lifecycle::clients::{self, OpenClient};
use crate::client::lifecycle::exit_flag;
use crate::client::lifecycle::exit_helper::ExitHelper;
use crate::config::Settings;
use crate::pipeline::flush::{Flusher, Occasion};
use crate::primitives::ids::Moment;
use crate::primitives::{clock, own_thread};
use crate::sys::memory::reserve;
use crate::sys::process::per_process::PerProcess;

/// The time that a flushed pipeline gets to tell its end.
const STOP_TIMEOUT: Duration = Duration::from_millis(400);
/// The time that the helper gets after the waits for delivery, to tell or save the ends.
const GRACE: Duration = Duration::from_millis(600);
/// How long other threads wait for the death of the process, which is longer than a handler takes.
const DEATH_TIMEOUT: Duration = Duration::from_secs(4);

static STATE: PerProcess<State> = PerProcess::new();

#[derive(Default)]
struct State {
    has_begun: AtomicBool,
    /// The monotonic time at which the waits for delivery end.
    deadline: AtomicU64,
    helper: ExitHelper,
}

/// Creates the state, which a signal handler could not allocate.
pub(super) fn prepare() {
    STATE.get_or_init(State::default);
}

/// Returns whether a client with these `settings` delivers its records before such a signal.
pub(super) fn flushes_at_termination(settings: &Settings) -> bool {
    let client = &settings.client;
    if client.is_flush_on_signal_set.0 {
        return client.flush_on_signal;
    }

    // The next run completes a file, but a container's console and servers may get no next run.
    let is_file = |it: &Settings| it.local.place.is_some() && it.local.stream.is_none();
    !settings.all_destinations().all(is_file)
}

/// Notes that a signal will kill the process. Returns false if the process has no clients, or once
/// the handler of an earlier signal has had its time.
pub(super) fn begin() -> bool {
    let Some(state) = STATE.get() else { return false };
    // Relaxed: the swap only elects one thread.
    let is_first = !state.has_begun.swap(true, Ordering::Relaxed);
    if !is_first {
        await_death();
    }
    is_first
}

/// Waits if a signal is about to kill the process, so that the caller does not change its status.
pub(super) fn await_death() {
    // Relaxed: the flag guards no data.
    if STATE.get().is_some_and(|state| state.has_begun.load(Ordering::Relaxed)) {
        std::thread::sleep(DEATH_TIMEOUT);
    }
}

/// Gives the servers up to `timeout`, and ends the runs. Called in the signal handler.
pub(super) fn end_runs(timeout: Duration) {
    let Some(state) = STATE.get() else { return };
    if own_thread::is_ours() || exit_flag::has_begun() {
        return;
    }

    let deadline = Moment(clock::monotonic_nanos()).after(timeout);
    // Relaxed: see `run_as_helper`.
    state.deadline.store(deadline.0, Ordering::Relaxed);

    reserve::avoid_malloc();
    state.helper.run(timeout + GRACE, || {
        let mut is_started = false;
        clients::for_each(|client| {
            if !is_started && let Some(flusher) = flusher_to_end(client) {
                is_started = flusher.start_thread("logdrive-exit", run_as_helper);
            }
        });
        is_started
    });
}

/// Returns the flusher of `client`, if its servers are to be awaited.
fn flusher_to_end(client: &dyn OpenClient) -> Option<&Arc<Flusher>> {
    let chain = client.fork_chain();
    let flusher = chain.running()?.flusher()?;
    let is_wanted = flushes_at_termination(chain.settings()) && !chain.is_closed();
    (is_wanted && flusher.has_network_destination()).then_some(flusher)
}

fn run_as_helper() {
    own_thread::mark(true);
    let Some(State { helper, deadline, .. }) = STATE.get() else { return };
    helper.step();

    // Relaxed: the request for this thread has published it.
    let deadline = Moment(deadline.load(Ordering::Relaxed));
    let occasion = Occasion::Termination(deadline.since(Moment(clock::monotonic_nanos())));

    let clients = clients::all();
    let mut flushes = Vec::new();
    for client in &clients {
        let chain = client.fork_chain();
        let Some(flusher) = flusher_to_end(client.as_ref()) else { continue };

        // Recovery ships the flight recorder of a run that has not ended. Only a verifier's need
        // for the end outweighs that.
        let must_end = flusher.may_tell_end() || chain.settings().ring.recorder.is_none();
        let process = if must_end { chain.close_rings_before_death() } else { chain.running() };
        let Some(process) = process else { continue };

        process.registry().arena().withdraw_offer();
        if let Some(pipeline) = process.pipeline() {
            pipeline.telemetry().warnings.use_stderr();
        }
        flushes.push((process, flusher.request(), must_end));
    }

    for (process, request, must_end) in flushes {
        let outcome = request.wait_at_exit(occasion, &mut || {
            helper.step();
            true
        });
        if must_end {
            process.stop_at_exit(if outcome.is_flushed { STOP_TIMEOUT } else { Duration::ZERO });
        }
        helper.step();
    }
    helper.finish();
}
