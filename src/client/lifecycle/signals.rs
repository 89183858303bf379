//! What the clients do about a signal that usually ends the process.
//!
//! What runs in a signal handler allocates nothing, and all of its waits share [`WAIT_TIME_MAX`].
//!
//! By default, only SIGTERM and SIGHUP are handled, and only in place of their default action.
//!
//! With `flush_on_signal=true`, the records of the application's handler wait too. For that, all
//! calls take the slow path until the handler has returned, or is found to have left with
//! `siglongjmp`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::client::lifecycle::fork_chain::ForkChain;
use crate::client::lifecycle::process::ProcessState;
use crate::client::lifecycle::{clients, exit_flag, termination};
use crate::config::Settings;
use crate::primitives::ids::Moment;
use crate::primitives::{clock, own_thread};
use crate::sys::errno;
use crate::sys::process::per_process::PerProcess;
use crate::sys::signal::signal_handlers::{Handler, Hooks, Selection};
use crate::sys::signal::{signal_handlers, signal_stack, signals};
use crate::sys::sync::mutex::Mutex;

/// After this time, other threads stop expecting that the application's handler will return.
const HANDLER_TIME_MAX: Duration = Duration::from_secs(10);
/// The time for which one signal may wait, over all clients and destinations.
const WAIT_TIME_MAX: Duration = Duration::from_secs(2);

/// The monotonic time until which all calls take the slow path, or 0 if they do not.
static SLOW_UNTIL: AtomicU64 = AtomicU64::new(0);
/// How much of [`WAIT_TIME_MAX`] the present signal has used.
static WAITED_NANOS: AtomicU64 = AtomicU64::new(0);
/// Held while the stand-in is installed or removed.
static UPDATING: PerProcess<Mutex<()>> = PerProcess::new();

/// Installs the handlers that a client with these `settings` needs.
pub(super) fn install_handlers(settings: &Settings) {
    let client = &settings.client;
    termination::prepare();

    if client.flush_on_signal || settings.ring.recorder.is_some() {
        let hooks = Hooks {
            before: begin_handler,
            after: end_handler,
            crashed: note_crash,
            terminated: terminate,
        };
        let faults = client.behaviour.handles_faults;
        let selection = Selection { faults, stop_requests: client.flush_on_signal };
        signal_handlers::install_hooks(hooks, selection);
    }
    update_stand_in();
}

/// Handles SIGTERM and SIGHUP in place of their default action, for as long as an open client
/// needs that. A binding calls it when its program has restored that action.
pub fn update_stand_in() {
    let _blocked = signals::block_all();
    let _updating = UPDATING.get_or_init(Mutex::default).lock();

    let mut is_needed = false;
    clients::for_each(|client| {
        let chain = client.fork_chain();
        is_needed |= !chain.is_closed() && termination::flushes_at_termination(chain.settings());
    });

    if is_needed {
        signal_handlers::install_stand_in(terminate);
    } else {
        signal_handlers::remove_stand_in();
    }
}

/// Writes the records of all clients to their local outputs and spools, and returns whether it has
/// succeeded.
pub(crate) fn flush_all() -> bool {
    let _errno = errno::save();
    signal_stack::with_room(|| flush(|_| true, WAIT_TIME_MAX))
}

/// Flushes a record that the application's handler has logged to `chain`.
pub(crate) fn flush_record(chain: &ForkChain) {
    if let Some(flusher) = chain.running().and_then(ProcessState::flusher) {
        let _stays_stored = with_time_left(|rest| flusher.flush_for_signal(rest));
    }
}

/// Returns whether the calling thread is in the application's handler of a fatal signal.
pub(crate) fn is_in_handler() -> bool {
    // Relaxed: it only steers waits.
    let slow_until = SLOW_UNTIL.load(Ordering::Relaxed);
    if slow_until == 0 {
        return false;
    }

    let handler = signal_handlers::on_this_thread();
    let is_overdue = handler == Handler::None && clock::monotonic_nanos() > slow_until;
    if handler == Handler::Left || is_overdue {
        end_handler();
    }
    handler == Handler::Running
}

/// Waits up to `timeout` for the local outputs and spools of the clients that are wanted.
fn flush(is_wanted: fn(&Settings) -> bool, timeout: Duration) -> bool {
    let flush_until = |deadline: Moment| {
        let mut is_flushed = true;
        clients::for_each(|client| {
            let chain = client.fork_chain();
            let flusher = chain.running().and_then(ProcessState::flusher);
            if let Some(flusher) = flusher.filter(|_| is_wanted(chain.settings())) {
                is_flushed &= flusher.flush_for_signal(deadline.since(now()));
            }
        });
        is_flushed
    };

    // The first round sets all clients to work, so that a slow one takes no time from the others.
    let start = now();
    flush_until(start) || flush_until(start.after(timeout))
}

/// Calls `wait` with the time that the present signal has left, and counts what it takes.
fn with_time_left<T>(wait: impl FnOnce(Duration) -> T) -> T {
    let start = now();
    // Relaxed, both: the time only bounds waits.
    let waited = Duration::from_nanos(WAITED_NANOS.load(Ordering::Relaxed));
    let outcome = wait(WAIT_TIME_MAX.saturating_sub(waited));
    WAITED_NANOS.fetch_add(now().0 - start.0, Ordering::Relaxed);
    outcome
}

fn now() -> Moment {
    Moment(clock::monotonic_nanos())
}

fn begin_signal() {
    // A signal that the handler of another raises gets no time of its own.
    // Relaxed, both: they only bound waits.
    if now().0 > SLOW_UNTIL.load(Ordering::Relaxed) {
        WAITED_NANOS.store(0, Ordering::Relaxed);
    }

    clients::for_each(|client| {
        if let Some(process) = client.fork_chain().running() {
            process.registry().arena().recorder().resume_crash_report();
        }
    });
}

/// Delivers what it can before the signal kills the process.
fn terminate() {
    if !termination::begin() {
        return;
    }
    begin_signal();

    // This comes first because it works without `malloc`. It leaves time for the servers.
    let is_wanted = termination::flushes_at_termination;
    let is_flushed = with_time_left(|rest| flush(is_wanted, rest / 2));
    with_time_left(termination::end_runs);

    if !is_flushed {
        let _stay_stored = with_time_left(|rest| flush(is_wanted, rest));
    }
}

fn begin_handler() {
    // A fault in a background thread leaves nobody to do the writing.
    if own_thread::is_ours() {
        return;
    }
    begin_signal();

    clients::for_each(|client| {
        if client.fork_chain().settings().client.flush_on_signal {
            // Relaxed: see `is_in_handler`.
            SLOW_UNTIL.store(now().after(HANDLER_TIME_MAX).0, Ordering::Relaxed);
            client.begin_exit();
        }
    });
    let _stay_stored = with_time_left(|rest| flush(|it| it.client.flush_on_signal, rest));
}

/// Returns the clients to their fast path.
fn end_handler() {
    // Relaxed: see `is_in_handler`.
    if SLOW_UNTIL.swap(0, Ordering::Relaxed) == 0 {
        return;
    }

    clients::for_each(|client| {
        if client.fork_chain().settings().client.flush_on_signal {
            client.cancel_exit();
            if exit_flag::has_begun() {
                client.begin_exit();
            }
        }
    });
}

fn note_crash(signal: u8) {
    // It may hold the lock of the clients.
    if own_thread::is_ours() {
        return;
    }
    clients::for_each(|client| {
        if let Some(process) = client.fork_chain().running() {
            process.registry().arena().recorder().mark_crashed(signal);
        }
    });
}
