//! What the thread that adopts orphans and the sender know of each other's work.

use std::collections::HashSet;
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering, fence};

use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::primitives::ids::InstanceId;
use crate::sys::sync::mutex::Mutex;
use crate::sys::sync::sleeper::Sleeper;

/// How many of the orphans that existed at startup the sender has been given. It only advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Scanning,
    /// The sender has the orphans whose records precede this process's own. The others are left to
    /// their successors for a while.
    HasPredecessors,
    Done,
}

#[derive(Default)]
pub(crate) struct AdoptionState {
    phase: AtomicU8,
    /// Whether a later scan has found several orphans, and has not handed all of them over yet.
    is_adopting_several: AtomicBool,
    /// Whether the latest scan has left orphans unread, because the sender has no use for them yet.
    is_deferring: AtomicBool,
    /// Whether the sender has had a connection, or has had to evict records.
    needs_all_orphans: AtomicBool,
    /// The spools that wait for the sender to take them.
    adopted: Mutex<Vec<SpoolHandle>>,
    /// Whether the sender has yet to find out if some adopted spool is drained, and to remove it.
    /// It changes only under the lock of `adopted`.
    has_unexamined: AtomicBool,
    /// The number of adopted spools that were handed to the sender and are still open.
    open_spools: AtomicUsize,
    parking: Mutex<Parking>,
    /// The number of times that a scan for orphans has been requested.
    scans_requested: AtomicU64,
    /// The number of these requests that have been completed.
    scans_finished: AtomicU64,
    adopter: Sleeper,
}

/// Tracks the adopted spools that are temporarily closed, so that at most `adoption.slots_max` are
/// open at a time. Such a spool is called *parked*. The sender closes spools, and the background
/// thread that adopts orphans reopens them when the sender asks for it.
///
/// The sender remembers which of its queues have records in a parked spool, and holds back newer
/// records of those queues, so that records with the same key stay in order.
#[derive(Default)]
pub(crate) struct Parking {
    /// The adopted spools that the sender has closed to stay within `adoption.slots_max`. They must
    /// not be reopened until the sender asks for that, by adding them to the `recalled` field.
    pub(crate) parked: HashSet<InstanceId>,
    /// Adopted spools that the sender has closed and now needs reopened, most urgent first.
    pub(crate) recalled: Vec<InstanceId>,
    /// The temporarily closed spools that could not be reopened when the sender needed them again.
    /// This tells the sender to stop waiting for them.
    pub(crate) gone: Vec<InstanceId>,
    /// Whether an orphan is waiting to be adopted while the number of open adopted spools is at its
    /// limit, `adoption.slots_max`. This asks the sender to close one.
    pub(crate) wants_slot: bool,
}

impl AdoptionState {
    pub(crate) fn phase(&self) -> Phase {
        // Acquire: pairs with `advance_to`, so the caller sees the spools of that phase.
        match self.phase.load(Ordering::Acquire) {
            0 => Phase::Scanning,
            1 => Phase::HasPredecessors,
            _ => Phase::Done,
        }
    }

    /// Enters `phase`, and returns whether that is new.
    pub(crate) fn advance_to(&self, phase: Phase) -> bool {
        // Release: pairs with `phase`.
        self.phase.fetch_max(phase as u8, Ordering::Release) < phase as u8
    }

    /// Notes whether several orphans are being handed over. Returns the previous value.
    pub(crate) fn set_adopting_several(&self, is_adopting: bool) -> bool {
        // Release: pairs with `expects_orphans`, whose caller then sees the adopted spools.
        self.is_adopting_several.swap(is_adopting, Ordering::Release)
    }

    /// Whether the spools that the sender has taken may lack an older one of the same scan.
    pub(crate) fn expects_orphans(&self) -> bool {
        // Acquire: pairs with `set_adopting_several`.
        self.is_adopting_several.load(Ordering::Acquire) || self.has_adopted()
    }

    pub(crate) fn set_deferring(&self, is_deferring: bool) {
        // Relaxed: see `is_deferring`.
        self.is_deferring.store(is_deferring, Ordering::Relaxed);
    }

    pub(crate) fn is_deferring(&self) -> bool {
        // Relaxed: other threads only bound a wait or word a warning by it.
        self.is_deferring.load(Ordering::Relaxed)
    }

    /// Asks for the orphans that adoption has deferred, and that it defer no others.
    pub(crate) fn request_all_orphans(&self) {
        // Relaxed: see `needs_all_orphans`.
        if !self.needs_all_orphans.swap(true, Ordering::Relaxed) {
            self.wake_adopter();
        }
    }

    pub(crate) fn needs_all_orphans(&self) -> bool {
        // Relaxed: the flag publishes no other data.
        self.needs_all_orphans.load(Ordering::Relaxed)
    }

    /// Hands an adopted spool to the sender.
    pub(crate) fn give(&self, source: SpoolHandle) {
        // Relaxed: the count only enforces a limit. The lock publishes the spool.
        self.open_spools.fetch_add(1, Ordering::Relaxed);

        let mut adopted = self.adopted.lock();
        adopted.push(source);
        // Relaxed: see `has_unexamined`.
        self.has_unexamined.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_unexamined(&self) -> bool {
        // Relaxed: the flag only bounds a wait.
        self.has_unexamined.load(Ordering::Relaxed)
    }

    /// Notes that the sender has indexed the spools that it has taken, and removed the drained
    /// ones.
    pub(crate) fn on_examined(&self) {
        let adopted = self.adopted.lock();
        // Relaxed: see `has_unexamined`.
        self.has_unexamined.store(!adopted.is_empty(), Ordering::Relaxed);
    }

    /// Returns whether any spool waits for [`AdoptionState::take`].
    pub(crate) fn has_adopted(&self) -> bool {
        !self.adopted.lock().is_empty()
    }

    /// Takes the spools that were adopted since the last call.
    pub(crate) fn take(&self) -> Vec<SpoolHandle> {
        std::mem::take(&mut self.adopted.lock())
    }

    /// Returns the number of adopted spools that are open.
    pub(crate) fn adopted_slots(&self) -> usize {
        // Relaxed: the count only enforces a limit and publishes no data.
        self.open_spools.load(Ordering::Relaxed)
    }

    /// Records that an adopted spool was removed or closed, which makes room to adopt another.
    pub(crate) fn on_adopted_closed(&self) {
        // Relaxed: the count only enforces a limit and publishes no data.
        self.open_spools.fetch_sub(1, Ordering::Relaxed);
        self.wake_adopter();
    }

    pub(crate) fn parking(&self) -> MutexGuard<'_, Parking> {
        self.parking.lock()
    }

    /// Requests an immediate scan for orphans, even if another process has just scanned.
    pub(crate) fn request_scan(&self) {
        // Relaxed: a counter that publishes nothing.
        self.scans_requested.fetch_add(1, Ordering::Relaxed);
        self.wake_adopter();
    }

    pub(crate) fn scans_requested(&self) -> u64 {
        // Relaxed: the counter publishes no other data.
        self.scans_requested.load(Ordering::Relaxed)
    }

    /// Marks the first `requests` requests to scan for orphans as complete. Pass the count that
    /// `scans_requested` returned before the scan. The orphans that were found must already have
    /// been handed to the sender.
    pub(crate) fn finish_scans(&self, requests: u64) {
        // Release: pairs with `is_scan_pending`, whose caller then sees the adopted spools.
        self.scans_finished.store(requests, Ordering::Release);
    }

    pub(crate) fn is_scan_pending(&self) -> bool {
        // Acquire: pairs with `finish_scans`.
        self.scans_finished.load(Ordering::Acquire) < self.scans_requested()
    }

    /// Registers the calling thread as the one that adopts orphans.
    pub(crate) fn set_adopter(&self) {
        self.adopter.set_current();
        // SeqCst: see `wake_adopter`.
        fence(Ordering::SeqCst);
    }

    /// Async-signal-safe.
    pub(crate) fn wake_adopter(&self) {
        // SeqCst: pairs with the fence in `set_adopter`. Either the thread is registered, or it
        // will see the caller's earlier stores.
        fence(Ordering::SeqCst);
        self.adopter.wake();
    }
}
