//! The counters that a client's threads share.

use std::sync::MutexGuard;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::primitives::ids::Moment;
use crate::primitives::vec_map::VecMap;
use crate::stats::blocked::{BlockedQueue, BlockedQueues, SenderSnapshot};
use crate::stats::delivery::Delivery;
use crate::stats::health::{HealthCheck, Observation};
use crate::stats::losses::Losses;
use crate::stats::records::RecordCounts;
use crate::stats::storage::StorageErrors;
use crate::stats::{Health, Notice, SenderStats, Snapshot, inputs};
use crate::sys::sync::mutex::Mutex;

/// A counter that any thread may update.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `count`.
    pub fn add(&self, count: u64) {
        // Relaxed: a statistic that publishes no other data.
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Replaces the value. Use it for gauges that a single thread updates.
    pub fn set(&self, count: u64) {
        // Relaxed: as in `add`.
        self.0.store(count, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn value(&self) -> u64 {
        // Relaxed: as in `add`.
        self.0.load(Ordering::Relaxed)
    }
}

/// Counters of batching, spooling and recovery.
#[derive(Debug, Default)]
pub struct BatchCounters {
    /// Commits to the spool. Each commit writes one or more batches atomically.
    pub groups: Counter,
    /// Uncompressed message bytes.
    pub bytes_in: Counter,
    /// Bytes of batches after compression, headers included.
    pub bytes_out: Counter,
    /// Records replaced by a placeholder because they could not be encoded.
    pub malformed: Counter,
    /// Records that redaction has changed.
    pub redacted: Counter,
    /// Spool writes delayed by a full spool.
    pub spool_full: Counter,
    /// Spool writes that failed with an I/O error.
    pub spool_errors: Counter,
    /// Log calls that dead processes had refused, according to their adopted arenas.
    pub adopted_refused: Counter,
    /// The part of `adopted_refused` that the dead processes had not yet reported when they ended.
    pub adopted_unreported: Counter,
    /// Records of orphans that were evicted while the client opened.
    pub(crate) evicted_at_open: Mutex<Losses>,
    /// Attempts to recover an orphan that failed and are repeated later.
    pub recovery_failures: Counter,
    /// Why the latest of them has failed.
    pub(crate) recovery_failure: Mutex<String>,
    /// Orphaned spools that the last scan skipped because they were written for another
    /// destination.
    pub slots_elsewhere: Counter,
    /// Orphans that the last scan found to belong to another user.
    pub(crate) slots_of_other_users: Counter,
    /// Orphans whose arena this version cannot read.
    pub slots_unreadable: Counter,
    /// Corrupt byte ranges found in spools, which are saved in `quarantine/`, plus corrupt arenas
    /// of adopted spools.
    pub spool_damages: Counter,
    /// Panics caught in background threads.
    pub panics: Counter,
    /// 1 while this destination's slot lacks its hard link to the arena, which all destinations of
    /// a client share, and otherwise 0. Without the link, recovery after a crash would not find the
    /// records in the rings.
    pub arena_unlinked: Counter,
}

/// A reason in [`Snapshot::slots_left`]: the orphan belongs to another destination.
pub const OTHER_DESTINATION: &str = "other_destination";

/// A reason in [`Snapshot::slots_left`]: this version cannot read the orphan's arena header.
pub(crate) const UNREADABLE_RINGS: &str = "unreadable_rings";

impl BatchCounters {
    /// Returns the number of orphans that cannot be recovered, by reason.
    pub fn slots_left(&self) -> Vec<(&'static str, u64)> {
        let reasons = [
            (OTHER_DESTINATION, self.slots_elsewhere.value()),
            (UNREADABLE_RINGS, self.slots_unreadable.value()),
        ];
        reasons.into_iter().filter(|(_, count)| *count > 0).collect()
    }
}

/// Counters of failed event deliveries.
#[derive(Debug, Default)]
pub struct EventCounters {
    /// Events that were dropped before they reached the callback.
    pub lost: Counter,
    /// Panics of the callback.
    pub panics: Counter,
}

/// Counters of one client, shared by its threads.
#[derive(Debug, Default)]
pub struct Counters {
    /// Counters of batching, spooling and recovery.
    pub batch: BatchCounters,
    /// Counters of the event callback.
    pub events: EventCounters,
    sender: Mutex<SenderStats>,
    /// A thread that needs both locks takes that of `sender` first.
    records: Mutex<RecordCounts>,
    blocked: Mutex<BlockedQueues>,
    /// The sender's latest view of its servers and its lag, and when it was taken.
    delivery: Mutex<(Delivery, Moment)>,
    health_check: Mutex<HealthCheck>,
    notices: Mutex<VecMap<Notice, String>>,
    pub(crate) storage_errors: Mutex<StorageErrors>,
    /// A sidecar's sources that cannot work, each with its cause.
    pub(crate) failed_sources: Mutex<Vec<String>>,
    /// Input that a sidecar refused or dropped.
    pub inputs: inputs::InputCounters,
}

impl Counters {
    /// Locks the sender's latest statistics. Hold the lock only to copy or replace them.
    pub fn sender(&self) -> MutexGuard<'_, SenderStats> {
        self.sender.lock()
    }

    /// Locks the record counts. The batcher does so per round, and a log call never.
    pub(crate) fn records(&self) -> MutexGuard<'_, RecordCounts> {
        self.records.lock()
    }

    /// Returns the statistics, without those that come from the arena or the spool's disk status.
    pub fn snapshot(&self) -> Snapshot {
        let published = self.sender();
        let records = *self.records();
        let snapshot = records.snapshot(published.clone());
        drop(published);

        // These are read last, so that they include the records that the sender has seen.
        let batch = &self.batch;
        Snapshot {
            adopted_refused: batch.adopted_refused.value(),
            slots_left: batch.slots_left(),
            bytes_in: batch.bytes_in.value(),
            bytes_sealed: batch.bytes_out.value(),
            malformed: batch.malformed.value(),
            redacted: batch.redacted.value(),
            panics: batch.panics.value(),
            events_lost: self.events.lost.value(),
            callback_panics: self.events.panics.value(),
            spool_full: batch.spool_full.value(),
            spool_errors: batch.spool_errors.value(),
            spool_damages: batch.spool_damages.value(),
            ..snapshot
        }
    }

    /// Replaces the sender's statistics and blocked queues.
    pub fn publish(&self, snapshot: SenderSnapshot) {
        let SenderSnapshot { stats, counts, blocked, delivery, taken_at } = snapshot;
        *self.delivery.lock() = (delivery, taken_at);
        *self.blocked.lock() = BlockedQueues::new(blocked, taken_at);

        let mut published = self.sender();
        *published = stats;
        self.records().sender = counts;
    }

    /// Returns the queues that the sender cannot send from.
    pub(crate) fn blocked(&self, now: Moment) -> Vec<BlockedQueue> {
        self.blocked.lock().at(now)
    }

    /// Whether the sender has no connection, and all of its servers are failing.
    #[cfg(feature = "receiver")]
    pub(crate) fn is_offline(&self) -> bool {
        use crate::stats::delivery::Condition::{Down, Removed};
        let is_connected = self.sender().receivers.iter().any(|server| server.is_connected);
        let (Delivery { servers, .. }, _) = &*self.delivery.lock();
        let mut conditions = servers.values().filter(|it| **it != Removed).peekable();
        !is_connected && conditions.peek().is_some() && conditions.all(|it| *it == Down)
    }

    pub(crate) fn record_notice(&self, notice: Notice, message: String) {
        self.notices.lock().insert(notice, message);
    }

    /// Runs the client's health check on `stats`. `room_bytes` is how much more the spool can take,
    /// if that is known.
    pub fn assess(&self, stats: Snapshot, room_bytes: Option<u64>, now: Moment) -> Health {
        let blocked = self.blocked(now);
        let failed_sources = self.failed_sources.lock().clone();
        let storage_errors = self.storage_errors.lock().clone();
        let (mut delivery, taken_at) = self.delivery.lock().clone();
        delivery.lag = delivery.lag.map(|lag| lag.saturating_add(now.since(taken_at)));
        // The sender publishes `delivery` first, so it has a reason for each loss in `stats`.
        let losses = Losses::with_reasons(&stats, &delivery.earlier_losses);

        let observed = Observation {
            stats: &stats,
            losses: &losses,
            room_bytes,
            blocked: &blocked,
            delivery: &delivery,
            failed_sources: &failed_sources,
            storage_errors: &storage_errors,
        };
        let problems = self.health_check.lock().assess(&observed, now);

        let notices = self.notices.lock().clone();
        let adopted_unreported = self.batch.adopted_unreported.value();
        let recovery_failures = self.batch.recovery_failures.value();
        Health {
            stats,
            losses,
            blocked,
            delivery,
            problems,
            notices,
            storage_errors,
            adopted_unreported,
            recovery_failures,
            recovery_failure: self.batch.recovery_failure.lock().clone(),
            unrecorded: 0,
            has_heir: false,
            has_deferred_orphans: false,
            is_child: false,
            is_wait_fixed: false,
        }
    }
}

/// Adds `count` to the entry for `reason` in a list that omits zero counts.
pub fn add_count(counts: &mut Vec<(&'static str, u64)>, reason: &'static str, count: u64) {
    match counts.iter_mut().find(|(known, _)| *known == reason) {
        Some((_, known)) => *known += count,
        None if count > 0 => counts.push((reason, count)),
        None => {}
    }
}
