//! Delivers the records of a process that SIGTERM or SIGINT is about to kill, with
//! `flush_on_signal`, and ends its runs.
//!
//! A flush alone proves no end, because other threads keep logging. So the pipelines are stopped as
//! at an exit, by a helper thread. A log call that comes too late waits for the death of the
//! process, and is thus neither accepted nor refused. If the helper gets stuck, the end stays
//! unknown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::client::lifecycle::clients::{self, OpenClient};
use crate::client::lifecycle::exit_flag;
use crate::client::lifecycle::exit_helper::ExitHelper;
use crate::pipeline::flush::{Flusher, Occasion};
use crate::primitives::own_thread;
use crate::sys::memory::reserve;
use crate::sys::process::per_process::PerProcess;

/// The time that a flushed pipeline gets to tell its end. It must then still be able to save the
/// end before the helper counts as stuck.
const STOP_TIMEOUT: Duration = Duration::from_millis(600);

static STATE: PerProcess<State> = PerProcess::new();

#[derive(Default)]
struct State {
    has_begun: AtomicBool,
    helper: ExitHelper,
}

/// Creates the state, which a signal handler could not allocate.
pub(super) fn prepare() {
    STATE.get_or_init(State::default);
}

/// Called in the signal handler.
pub(super) fn end_runs() {
    let Some(state) = STATE.get() else { return };
    if own_thread::is_ours() || exit_flag::has_begun() {
        return;
    }

    reserve::avoid_malloc();
    state.helper.run(|| {
        // A second signal waits for the same helper. Relaxed: the swap only elects one thread.
        let mut is_started = state.has_begun.swap(true, Ordering::Relaxed);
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
    let is_wanted = chain.settings().client.flush_on_signal && !chain.is_closed();
    (is_wanted && flusher.has_network_destination()).then_some(flusher)
}

fn run_as_helper() {
    own_thread::mark(true);
    let Some(State { helper, .. }) = STATE.get() else { return };
    helper.step();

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
        let outcome = request.wait_at_exit(Occasion::Termination, &mut || {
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
