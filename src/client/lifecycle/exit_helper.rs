//! Runs a stage of the exit on a thread of its own (`logdrive-exit`), for an exiting thread that
//! may be in a signal handler.
//!
//! The interrupted code may hold any lock, including that of `malloc`, and never releases it. So
//! the exiting thread only waits, and gives up if the helper thread or the batcher gets stuck
//! ([`STALL_TIME`]).

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::primitives::clock;
use crate::primitives::ids::Moment;
use crate::sys::memory::reserve;
use crate::sys::sync::event_count::EventCount;

/// The helper thread is stuck if it has given no sign of life for this long.
const STALL_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How a wait for the helper thread has ended.
pub(super) enum Outcome {
    NotStarted,
    Finished,
    Stuck,
}

/// The progress of the helper threads, of which one runs at a time.
#[derive(Default)]
pub(super) struct ExitHelper {
    steps: AtomicU64,
    finished: AtomicU64,
    changed: EventCount,
}

impl ExitHelper {
    /// Calls `start`, which returns whether it has requested a helper thread, and waits for that.
    /// After `timeout`, the helper counts as stuck.
    pub(super) fn run(&self, timeout: Duration, start: impl FnOnce() -> bool) -> Outcome {
        // Acquire: pairs with `finish`.
        let finished = || self.finished.load(Ordering::Acquire);
        // Relaxed: it only bounds the wait.
        let steps = || self.steps.load(Ordering::Relaxed);
        let now = || Moment(clock::monotonic_nanos());

        let earlier = finished();
        if !start() {
            return Outcome::NotStarted;
        }

        let mut seen = steps();
        let started_at = now();
        let mut moved_at = started_at;
        while finished() == earlier {
            if steps() != seen {
                seen = steps();
                moved_at = now();
            }
            if now().since(moved_at) >= STALL_TIME || now().since(started_at) >= timeout {
                return Outcome::Stuck;
            }

            reserve::avoid_malloc();
            self.changed.wait_unless(POLL_INTERVAL, || finished() != earlier);
        }
        Outcome::Finished
    }

    /// Gives a sign of life.
    pub(super) fn step(&self) {
        // Relaxed: see `run`.
        self.steps.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn finish(&self) {
        // Release: pairs with `run`.
        self.finished.fetch_add(1, Ordering::Release);
        self.changed.notify_all();
    }
}
