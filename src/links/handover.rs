//! What the batcher's and the sender's threads tell each other beside the spool: a few flags and
//! the spools of dead processes. Plain state behind atomics and one lock; nobody waits here.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::MutexGuard;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::thread::{self, Thread};

use thiserror::Error;

use crate::common::ids::InstanceId;
use crate::common::loss::{Cause, Loss};
use crate::links::losses::Losses;
use crate::links::topic_loads::TopicLoads;
use crate::slots::Roots;
use crate::slots::Slot;
use crate::spool;
use crate::sys::mutex::Mutex;

/// A spool whose batches are to be sent, with the slot that it lies in.
pub(crate) struct Source {
    /// Reads it.
    pub reader: spool::Reader,
    /// Its other half, needed to remove it; our own is the batcher's while that runs.
    pub writer: Option<spool::Writer>,
    /// Removed when the reader is drained, unless it is our own.
    pub slot: Slot,
}

impl Source {
    /// Takes the losses that indexing has found, and the number of damaged places among them.
    pub(crate) fn take_losses(&mut self) -> (Vec<Loss>, u64) {
        let (mut losses, mut damages) = (Vec::from_iter(self.reader.take_adopted_losses()), 0);
        while let Some(damage) = self.reader.take_damage() {
            let instance = self.slot.instance();
            losses.push(Loss { instance, records: damage.records, cause: Cause::Damaged });
            damages += 1;
        }
        losses.retain(|loss| !loss.records.is_empty());
        (losses, damages)
    }

    /// Removes spool and slot where everything in them has ended; otherwise leaves them for the
    /// next process of this name. True where they are gone.
    pub(crate) fn remove_drained(self) -> Result<bool, RemoveError> {
        let Source { mut reader, writer, slot } = self;
        let Some(writer) = writer else {
            reader.take_home();
            return Ok(false);
        };
        if !spool::remove_drained(writer, reader)? {
            return Ok(false);
        }
        slot.remove()?;
        Ok(true)
    }
}

/// Why a drained slot could not be removed; it is adopted and removed later.
#[derive(Debug, Error)]
pub(crate) enum RemoveError {
    /// The spool's files.
    #[error(transparent)]
    Spool(#[from] spool::SpoolError),
    /// The slot's own files.
    #[error("cannot remove the slot: {0}")]
    Slot(#[from] io::Error),
}

/// A slot that lies elsewhere now, since the process became another user.
pub(crate) struct Moved {
    /// Where its neighbours are.
    pub roots: Roots,
    /// Where its rings are to be.
    pub arena_path: PathBuf,
}

/// See the module's head.
pub(crate) struct Handover {
    adopted: Mutex<Vec<Source>>,
    losses: Mutex<Losses>,
    space_wanted: AtomicBool,
    place_wanted: AtomicBool,
    /// Where the slot is now, after it was moved.
    moved: Mutex<Option<Moved>>,
    batcher_stops: AtomicBool,
    sender_stops: AtomicBool,
    adoption_done: AtomicBool,
    /// The number of requests to scan for orphans, and how many of them are finished.
    scans_requested: AtomicU64,
    scans_finished: AtomicU64,
    /// The thread that adopts orphans.
    adopter: OnceLock<Thread>,
    /// The bytes that adopted spools should give up to keep the quota.
    overdraft_bytes: AtomicU64,
    /// Adopted sources that were given and are not removed yet.
    adopted_slots: AtomicUsize,
    parking: Mutex<Parking>,
    /// The timestamp of the oldest record of a queue that is not blocked, or 0.
    oldest_flowing_ms: AtomicU64,
    topic_loads: Mutex<TopicLoads>,
    compaction_wanted: AtomicBool,
}

/// Adopted spools that the sender has closed to stay within `adoption.slots_max`.
///
/// It remembers their queues and holds back newer records of those, so that keys stay in order.
#[derive(Default)]
pub(crate) struct Parking {
    /// They are adopted again only once they are recalled.
    pub(crate) parked: BTreeSet<InstanceId>,
    /// Those that the sender needs now, most urgent first.
    pub(crate) recalled: Vec<InstanceId>,
    /// Recalled ones that could not be adopted again.
    pub(crate) gone: Vec<InstanceId>,
    /// Whether an orphan waits for the sender to close a spool.
    pub(crate) wants_slot: bool,
}

impl Handover {
    /// Nothing to tell yet, for the process whose slot has this instance.
    pub(crate) fn new(own: InstanceId) -> Self {
        Self {
            adopted: Mutex::default(),
            losses: Mutex::new(Losses::new(own)),
            space_wanted: AtomicBool::new(false),
            place_wanted: AtomicBool::new(false),
            moved: Mutex::default(),
            batcher_stops: AtomicBool::new(false),
            sender_stops: AtomicBool::new(false),
            adoption_done: AtomicBool::new(false),
            scans_requested: AtomicU64::new(0),
            scans_finished: AtomicU64::new(0),
            adopter: OnceLock::new(),
            overdraft_bytes: AtomicU64::new(0),
            adopted_slots: AtomicUsize::new(0),
            parking: Mutex::default(),
            oldest_flowing_ms: AtomicU64::new(0),
            topic_loads: Mutex::default(),
            compaction_wanted: AtomicBool::new(false),
        }
    }

    pub(crate) fn parking(&self) -> MutexGuard<'_, Parking> {
        self.parking.lock()
    }

    /// The timestamp of the oldest record of a queue that is not blocked, or 0.
    pub(crate) fn oldest_flowing_ms(&self) -> u64 {
        // Relaxed: a hint for the linger.
        self.oldest_flowing_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn set_oldest_flowing_ms(&self, oldest_ms: u64) {
        // Relaxed: as above.
        self.oldest_flowing_ms.store(oldest_ms, Ordering::Relaxed);
    }

    /// What each topic holds of the spools, as of the sender's last round.
    pub(crate) fn topic_loads(&self) -> MutexGuard<'_, TopicLoads> {
        self.topic_loads.lock()
    }

    /// Whether delivered records must be compacted without delay, lest a log call be refused.
    pub(crate) fn is_compaction_wanted(&self) -> bool {
        // Relaxed: a hint for when to compact.
        self.compaction_wanted.load(Ordering::Relaxed)
    }

    pub(crate) fn set_compaction_wanted(&self, is_wanted: bool) {
        // Relaxed: as above.
        self.compaction_wanted.store(is_wanted, Ordering::Relaxed);
    }

    /// Gives the spool of a dead process to the sender.
    pub(crate) fn give(&self, source: Source) {
        // Relaxed: a bound on how many are open; the lock hands the source over.
        self.adopted_slots.fetch_add(1, Ordering::Relaxed);
        self.adopted.lock().push(source);
    }

    /// Adopted slots that are open.
    pub(crate) fn adopted_slots(&self) -> usize {
        // Relaxed: as in `give`.
        self.adopted_slots.load(Ordering::Relaxed)
    }

    /// An adopted slot was removed, or left for another try.
    pub(crate) fn note_adopted_removed(&self) {
        // Relaxed: as in `give`.
        self.adopted_slots.fetch_sub(1, Ordering::Relaxed);
        self.wake_adopter();
    }

    /// Names the calling thread as the one that adopts orphans.
    pub(crate) fn set_adopter(&self) {
        self.adopter.get_or_init(thread::current);
    }

    pub(crate) fn wake_adopter(&self) {
        self.adopter.get().into_iter().for_each(Thread::unpark);
    }

    /// Asks for a scan for orphans now, whoever's turn it is.
    pub(crate) fn request_scan(&self) {
        // Relaxed: a counter that publishes nothing.
        self.scans_requested.fetch_add(1, Ordering::Relaxed);
        self.wake_adopter();
    }

    pub(crate) fn scans_requested(&self) -> u64 {
        // Relaxed: as in `request_scan`.
        self.scans_requested.load(Ordering::Relaxed)
    }

    /// The orphans that were found for the first `requests` are handed over.
    pub(crate) fn finish_scans(&self, requests: u64) {
        // Release: pairs with `is_scan_pending`, which then sees what was given.
        self.scans_finished.store(requests, Ordering::Release);
    }

    pub(crate) fn is_scan_pending(&self) -> bool {
        // Acquire: pairs with `finish_scans`.
        self.scans_finished.load(Ordering::Acquire) < self.scans_requested()
    }

    pub(crate) fn set_overdraft_bytes(&self, bytes: u64) {
        // Relaxed: a figure that publishes nothing.
        self.overdraft_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Takes the bytes that adopted spools should give up to keep the quota.
    pub(crate) fn take_overdraft_bytes(&self) -> u64 {
        // Relaxed: as above.
        self.overdraft_bytes.swap(0, Ordering::Relaxed)
    }

    /// Whether [`Handover::take`] would return a spool.
    pub(crate) fn has_adopted(&self) -> bool {
        !self.adopted.lock().is_empty()
    }

    /// The spools given since the last call.
    pub(crate) fn take(&self) -> Vec<Source> {
        std::mem::take(&mut self.adopted.lock())
    }

    /// The spool is full and its oldest batches are to give way.
    pub(crate) fn want_space(&self) {
        // Release: partner is `take_space_wanted`.
        self.space_wanted.store(true, Ordering::Release);
    }

    /// Whether space is wanted; forgets it.
    pub(crate) fn take_space_wanted(&self) -> bool {
        // AcqRel: partner is `want_space`.
        self.space_wanted.swap(false, Ordering::AcqRel)
    }

    /// The slot's files were removed or moved away, and are to be made anew.
    pub(crate) fn want_place(&self) {
        // Release: partner is `take_place_wanted`.
        self.place_wanted.store(true, Ordering::Release);
    }

    /// Whether a place is wanted; forgets it.
    pub(crate) fn take_place_wanted(&self) -> bool {
        // AcqRel: partner is `want_place`.
        self.place_wanted.swap(false, Ordering::AcqRel)
    }

    /// The slot was moved.
    pub(crate) fn set_moved(&self, moved: Moved) {
        *self.moved.lock() = Some(moved);
    }

    /// Where the slot is, if it was moved since the last call.
    pub(crate) fn take_moved(&self) -> Option<Moved> {
        self.moved.lock().take()
    }

    /// Records were lost; the next group says so.
    pub(crate) fn add_loss(&self, loss: Loss) -> bool {
        self.losses().add(loss)
    }

    /// The losses, for the group that reports them.
    pub(crate) fn losses(&self) -> MutexGuard<'_, Losses> {
        self.losses.lock()
    }

    /// The batcher seals what is there and ends.
    pub(crate) fn stop_batcher(&self) {
        // Release: partner is `batcher_stops`; records accepted before are visible to the last
        // drain.
        self.batcher_stops.store(true, Ordering::Release);
    }

    /// Whether the batcher is to end.
    pub(crate) fn batcher_stops(&self) -> bool {
        // Acquire: partner is `stop_batcher`.
        self.batcher_stops.load(Ordering::Acquire)
    }

    /// The sender closes its connections and ends; what is not acknowledged stays stored.
    pub(crate) fn stop_sender(&self) {
        // Release: partner is `sender_stops`.
        self.sender_stops.store(true, Ordering::Release);
    }

    /// Whether the sender is to end.
    pub(crate) fn sender_stops(&self) -> bool {
        // Acquire: partner is `stop_sender`.
        self.sender_stops.load(Ordering::Acquire)
    }

    /// All slots of dead processes were looked at.
    pub(crate) fn finish_adoption(&self) {
        // Release: partner is `adoption_done`; what was given before is visible.
        self.adoption_done.store(true, Ordering::Release);
    }

    /// Whether all slots of dead processes were looked at.
    pub(crate) fn adoption_done(&self) -> bool {
        // Acquire: partner is `finish_adoption`.
        self.adoption_done.load(Ordering::Acquire)
    }
}
