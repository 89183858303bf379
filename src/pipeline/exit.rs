//! Flushes the open pipelines when the process exits normally, and removes their files.
//!
//! The flush runs in an exit handler, but later handlers and destructors may still log. So
//! pipelines are closed in a second step, after those. A pipeline whose flush has timed out stays
//! open: its files are needed anyway, and keep late records for the next process.

use std::panic::catch_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

use crate::pipeline::Pipeline;
use crate::pipeline::context::DestinationContext;
use crate::stats::monitor::Check;
use crate::sys::mutex::Mutex;
use crate::sys::per_process::PerProcess;
use crate::sys::{cancel, exit};

/// The maximum total time for which flushing and then closing all pipelines may delay the exit of
/// the process.
const TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

static OPEN: PerProcess<Mutex<Open>> = PerProcess::new();
/// Whether the exit handler is registered. This is not a `Once`, because a child that was forked
/// during registration would block on it.
static HAS_HANDLER: AtomicBool = AtomicBool::new(false);

#[derive(Default)]
struct Open {
    unflushed: Vec<Weak<Mutex<Pipeline>>>,
    /// Pipelines that need no further flush at exit, but still have to be closed. Either their
    /// flush at exit has succeeded, or a language binding has flushed them itself.
    flushed: Vec<Weak<Mutex<Pipeline>>>,
    /// How long flushing has delayed the exit of the process so far. It counts against the total
    /// limit, [`TIMEOUT`].
    waited: Duration,
}

fn open() -> MutexGuard<'static, Open> {
    OPEN.get_or_init(Mutex::default).lock()
}

/// Registers `pipeline` to be flushed and closed when the process exits.
pub(crate) fn register(pipeline: &Arc<Mutex<Pipeline>>) {
    open().unflushed.push(Arc::downgrade(pipeline));
    // Relaxed: the swap only elects the thread that registers the handler.
    if !HAS_HANDLER.swap(true, Ordering::Relaxed) {
        exit::register(at_exit, after_destructors);
    }
}

pub(crate) fn unregister(pipeline: &Arc<Mutex<Pipeline>>) {
    let is_other = |other: &Weak<Mutex<Pipeline>>| other.as_ptr() != Arc::as_ptr(pipeline);
    let mut open = open();
    open.unflushed.retain(is_other);
    open.flushed.retain(is_other);
}

/// Skips the exit flush of `pipeline`, because a language binding has already flushed it. The
/// pipeline is still closed at exit.
pub(crate) fn mark_flushed(pipeline: &Arc<Mutex<Pipeline>>) {
    unregister(pipeline);
    open().flushed.push(Arc::downgrade(pipeline));
}

extern "C" fn at_exit() {
    let _held = cancel::hold_off();
    let _reported_by_the_panic_hook = catch_unwind(flush_all);
}

fn after_destructors() {
    let _held = cancel::hold_off();
    let _reported_by_the_panic_hook = catch_unwind(|| {
        // A later exit handler may have opened a client.
        flush_all();
        close_all();
    });
}

fn flush_all() {
    let unflushed = std::mem::take(&mut open().unflushed);
    let timeout = TIMEOUT.saturating_sub(open().waited);
    // Request all flushes first, so that they run in parallel.
    let mut flushes = Vec::new();
    for weak in unflushed {
        let Some(pipeline) = weak.upgrade() else { continue };
        let pipeline = pipeline.lock();
        let DestinationContext { clock, settings, .. } = pipeline.telemetry().shared;
        let timeouts = [settings.client.close_deadline.min(timeout), timeout];
        let ends = timeouts.map(|timeout| clock.moment().after(timeout));
        pipeline.telemetry().warnings.use_stderr();
        pipeline.registry().arena().recorder().mark_ended();
        let requests = (pipeline.request_recovery(), pipeline.request_flush());
        flushes.push((weak, requests, pipeline.all_telemetry(), clock, ends));
    }
    for (pipeline, (recovery, flush), all_telemetry, clock, [end, latest_end]) in flushes {
        let start = clock.moment();
        let mut is_flushed = flush.wait(end.since(start));
        // Records can be counted in a warning only after the batcher has seen them.
        let is_uncounted =
            || all_telemetry.iter().all(|telemetry| telemetry.read().sender.stored == 0);
        while !is_flushed && is_uncounted() && clock.moment() < latest_end {
            is_flushed = flush.wait(POLL_INTERVAL);
        }
        let is_recovered = is_flushed && recovery.wait(end.since(clock.moment()));
        all_telemetry.iter().for_each(|it| it.warn(Check::Final { has_backlog: !is_recovered }));
        let mut open = open();
        open.waited += clock.moment().since(start);
        open.flushed.extend(is_flushed.then_some(pipeline));
    }
}

fn close_all() {
    let flushed = std::mem::take(&mut open().flushed);
    let mut timeout = TIMEOUT.saturating_sub(open().waited);
    for pipeline in flushed.iter().filter_map(Weak::upgrade) {
        let Some(stopping) = pipeline.lock().begin_stop() else { continue };
        let DestinationContext { clock, settings, .. } = stopping.main.shared.clone();
        let start = clock.moment();
        stopping.finish_at_exit(settings.client.close_deadline.min(timeout));
        timeout = timeout.saturating_sub(clock.moment().since(start));
        if settings.client.warnings {
            exit::warn_of_late_records();
        }
    }
}
