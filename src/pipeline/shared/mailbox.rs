//! Requests and state that the batcher, the sender and orphan adoption exchange outside the spool.
//!
//! Everything here is an atomic or is behind a briefly held lock. Threads poll it in their loops.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use crate::pipeline::losses::LossTracker;
use crate::pipeline::losses::ends::Ends;
use crate::pipeline::shared::adoption_state::AdoptionState;
use crate::pipeline::shared::local_output::LocalOutput;
use crate::pipeline::shared::space::{Inventory, Occasion};
use crate::pipeline::shared::thread_flags::ThreadFlags;
use crate::pipeline::shared::work_queue::WorkQueue;
use crate::primitives::ids::InstanceId;
use crate::primitives::warning::{Warning, WarningKind};
use crate::sys::process;
use crate::sys::sync::mutex::Mutex;

/// The maximum number of warnings that wait for the next health check.
const WARNINGS_MAX: usize = 16;

/// A thread that the batcher is to start for a caller that must not allocate.
pub(crate) struct ThreadRequest {
    pub(crate) name: &'static str,
    pub(crate) body: fn(),
}

/// The messages that the background threads of one destination leave for each other.
pub(crate) struct Mailbox {
    pub(crate) adoption: AdoptionState,
    pub(crate) threads: ThreadFlags,
    local_output: Option<Arc<LocalOutput>>,
    losses: Mutex<LossTracker>,
    ends: Mutex<Ends>,
    inventory: Mutex<Inventory>,
    /// Why the sender should next consider an eviction.
    occasion: Mutex<Occasion>,
    slot_repair_requested: AtomicBool,
    thread_request: Mutex<Option<ThreadRequest>>,
    is_spool_blocking: AtomicBool,
    /// The sender's warnings for the application, at most [`WARNINGS_MAX`].
    warnings: Mutex<Vec<Warning>>,
    /// The arrival of the oldest record that waits in the sender, in milliseconds since the Unix
    /// epoch, or 0 if there is none. Topics that have been undeliverable for a while are ignored,
    /// unless the whole destination is unreachable.
    oldest_flowing_ms: AtomicU64,
    work_queue: Arc<WorkQueue>,
    /// The token of the ancestor to which the latest wait has left the records.
    heir: Mutex<Option<String>>,
}

impl Mailbox {
    /// Creates an empty mailbox. `own` is the ID of the client's own instance, whose losses are
    /// tracked separately.
    pub(crate) fn new(own: InstanceId, local_output: Option<Arc<LocalOutput>>) -> Self {
        Self {
            adoption: AdoptionState::default(),
            threads: ThreadFlags::default(),
            local_output,
            losses: Mutex::new(LossTracker::new(own)),
            ends: Mutex::default(),
            inventory: Mutex::default(),
            occasion: Mutex::new(Occasion::Routine),
            slot_repair_requested: AtomicBool::new(false),
            thread_request: Mutex::default(),
            is_spool_blocking: AtomicBool::new(false),
            warnings: Mutex::default(),
            oldest_flowing_ms: AtomicU64::new(0),
            work_queue: Arc::default(),
            heir: Mutex::default(),
        }
    }

    pub(crate) fn work_queue(&self) -> &Arc<WorkQueue> {
        &self.work_queue
    }

    /// Returns the destination's file or standard stream, or `None` for a network destination.
    pub(crate) fn local_output(&self) -> Option<&Arc<LocalOutput>> {
        self.local_output.as_ref()
    }

    /// Returns the arrival of the oldest record that waits in the sender, in milliseconds since
    /// the Unix epoch, or 0 if there is none. Topics that have been undeliverable for a while are
    /// ignored, unless the whole destination is unreachable.
    pub(crate) fn oldest_flowing_ms(&self) -> u64 {
        // Relaxed: a hint for the linger.
        self.oldest_flowing_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn set_oldest_flowing_ms(&self, oldest_ms: u64) {
        // Relaxed: a hint for the linger.
        self.oldest_flowing_ms.store(oldest_ms, Ordering::Relaxed);
    }

    pub(crate) fn inventory(&self) -> MutexGuard<'_, Inventory> {
        self.inventory.lock()
    }

    /// Wakes the batcher, which runs on the thread that adopts orphans. Async-signal-safe.
    pub(crate) fn wake_batcher(&self) {
        self.adoption.wake_adopter();
    }

    pub(crate) fn request_thread(&self, request: ThreadRequest) {
        *self.thread_request.lock() = Some(request);
        self.wake_batcher();
    }

    pub(crate) fn take_thread_request(&self) -> Option<ThreadRequest> {
        self.thread_request.lock().take()
    }

    /// Queues a warning for the application about its configuration.
    pub(crate) fn add_warning(&self, message: String) {
        self.warn(Warning { kind: WarningKind::Configuration, count: 0, message });
    }

    pub(crate) fn warn(&self, warning: Warning) {
        let mut warnings = self.warnings.lock();
        if warnings.len() < WARNINGS_MAX {
            warnings.push(warning);
        }
    }

    pub(crate) fn take_warnings(&self) -> Vec<Warning> {
        std::mem::take(&mut self.warnings.lock())
    }

    /// Notes whether the spool is so full that only delivery can make room in it.
    pub(crate) fn set_spool_blocking(&self, is_blocking: bool) {
        // Relaxed: the flag only bounds a wait.
        self.is_spool_blocking.store(is_blocking, Ordering::Relaxed);
    }

    pub(crate) fn is_spool_blocking(&self) -> bool {
        // Relaxed: see `set_spool_blocking`.
        self.is_spool_blocking.load(Ordering::Relaxed)
    }

    /// Asks the sender to evict batches, because the spool is full.
    pub(crate) fn request_eviction(&self) {
        *self.occasion.lock() = Occasion::Full;
    }

    /// Tells the sender that the inventory has a new measurement of the other spools.
    pub(crate) fn on_measured(&self) {
        let mut occasion = self.occasion.lock();
        if *occasion == Occasion::Routine {
            *occasion = Occasion::Measured;
        }
    }

    pub(crate) fn take_occasion(&self) -> Occasion {
        std::mem::replace(&mut self.occasion.lock(), Occasion::Routine)
    }

    /// Asks the sender to recreate the slot's directories, which were deleted or moved.
    pub(crate) fn request_slot_repair(&self) {
        // Release: pairs with `take_slot_repair_request`.
        self.slot_repair_requested.store(true, Ordering::Release);
    }

    /// Returns and clears the request to recreate the slot's directories.
    pub(crate) fn take_slot_repair_request(&self) -> bool {
        // AcqRel: pairs with `request_slot_repair`.
        self.slot_repair_requested.swap(false, Ordering::AcqRel)
    }

    /// Returns whether this process has left its records to an ancestor that still runs.
    pub(crate) fn has_heir(&self) -> bool {
        let token = self.heir.lock().clone();
        token.is_some_and(|token| process::runs(&token))
    }

    pub(crate) fn set_heir(&self, token: Option<String>) {
        *self.heir.lock() = token;
    }

    pub(crate) fn losses(&self) -> MutexGuard<'_, LossTracker> {
        self.losses.lock()
    }

    pub(crate) fn ends(&self) -> MutexGuard<'_, Ends> {
        self.ends.lock()
    }
}
