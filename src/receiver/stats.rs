//! Receiver statistics, which any thread may read at any time.
//!
//! Counters never decrease, and are exact once the event loop is idle.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::primitives::ids::Moment;
use crate::receiver::warnings::Warnings;
use crate::stats::Snapshot;
use crate::stats::counters::Counter;
use crate::stats::health::RecentCounts;
use crate::stats::problem::{Problem, ProblemKind};
use crate::sys::sync::mutex::Mutex;

macro_rules! refusals {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal;)+) => {
        /// Why a batch was not stored or a connection was closed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Refusal {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Refusal {
            /// Every reason.
            pub const ALL: &'static [Refusal] = &[$(Refusal::$variant,)+];

            /// Returns a short, stable name for this reason, such as `too_large`.
            pub const fn name(self) -> &'static str {
                match self { $(Refusal::$variant => $name,)+ }
            }
        }
    };
}

refusals! {
    /// Connection closed: a malformed request, or an unsupported API or version.
    Malformed = "malformed";
    /// Connection closed: the size prefix of a request exceeded `frame_bytes_max`.
    FrameTooLarge = "frame_too_large";
    /// Connection closed: the TLS handshake failed or was aborted.
    TlsHandshake = "tls_handshake";
    /// Connection closed: wrong user or password.
    AuthenticationFailed = "authentication_failed";
    /// Connection closed: a request came before the client was authenticated.
    Unauthenticated = "unauthenticated";
    /// Connection closed: its address had `connections_per_address_max` already.
    TooManyFromAddress = "too_many_from_address";
    /// Connection closed: no complete request within `first_frame_timeout`.
    FirstFrameTimeout = "first_frame_timeout";
    /// Connection closed: the client sent a request or read a response too slowly.
    TooSlow = "too_slow";
    /// Connection closed: idle for `idle_timeout`.
    Idle = "idle";
    /// Connection closed to make room for a new one, because `connections_max` was reached or
    /// `accept` failed.
    TooManyConnections = "too_many_connections";
    /// Batch refused: its format is not Kafka's record batch v2 (magic byte 2).
    OldFormat = "old_format";
    /// Batch refused: its CRC or length is wrong.
    Corrupt = "corrupt";
    /// Batch refused: inconsistent counts, offsets or compressed data, or too large when
    /// decompressed.
    InvalidRecord = "invalid_record";
    /// Batch refused: larger than `batch_bytes_max`.
    TooLarge = "too_large";
    /// Batch refused: invalid topic name.
    InvalidTopic = "invalid_topic";
    /// Batch refused: a partition other than 0.
    UnknownPartition = "unknown_partition";
    /// Batch refused: `topics_max` was reached.
    TooManyTopics = "too_many_topics";
    /// Batch refused: a storage error.
    Storage = "storage";
}

/// An event loop whose iteration takes this long is blocked on the disk.
const BUSY_MAX: Duration = Duration::from_secs(5);

/// The latest activity of a topic.
#[derive(Clone, Copy)]
pub(crate) struct Newest {
    /// The highest timestamp of its records, in Unix milliseconds.
    pub time_ms: i64,
    pub arrived_at: Moment,
}

/// What the event loop publishes about its ability to take batches.
#[derive(Default)]
struct Readiness {
    cause: Option<String>,
    busy_since: Option<Moment>,
}

/// The live counters and the warning channel.
#[derive(Default)]
pub(crate) struct Counters {
    pub warnings: Warnings,
    pub connections: AtomicU64,
    pub connections_open: AtomicU64,
    pub batches: AtomicU64,
    pub records: AtomicU64,
    pub bytes: AtomicU64,
    pub duplicates: AtomicU64,
    pub storage_errors: AtomicU64,
    pub deleted_bytes: AtomicU64,
    newest: Mutex<BTreeMap<String, Newest>>,
    /// Batches that a relay has left with their producers because its next hop took no records.
    pub deferred: Counter,
    readiness: Mutex<Readiness>,
    /// What the latest retention check had to skip.
    retention_failure: Mutex<Option<String>>,
    pub panics: AtomicU64,
    pub credentials_failures: AtomicU64,
    refused: [AtomicU64; Refusal::ALL.len()],
    recent: Mutex<RecentCounts>,
}

impl Counters {
    pub(crate) fn new(warnings: Warnings) -> Self {
        Self { warnings, ..Self::default() }
    }

    /// Counts one refusal.
    pub(crate) fn refuse(&self, reason: Refusal) {
        add(&self.refused[reason as usize], 1);
    }

    /// Records the arrival of a topic's latest batch. Beyond `topics_max` topics, the one that has
    /// been silent for longest is evicted.
    pub(crate) fn record_newest(&self, topic: &str, batch: Newest, topics_max: usize) {
        let mut newest = self.newest.lock();
        if let Some(known) = newest.get_mut(topic) {
            *known = Newest { time_ms: batch.time_ms.max(known.time_ms), ..batch };
            return;
        }

        if newest.len() >= topics_max
            && let Some((oldest, _)) = newest.iter().min_by_key(|(_, known)| known.arrived_at)
        {
            let oldest = oldest.clone();
            newest.remove(&oldest);
        }
        newest.insert(topic.to_owned(), batch);
    }

    /// Returns the time since each topic's latest batch arrived.
    pub(crate) fn silences(&self, now: Moment) -> Vec<(String, Duration)> {
        let newest = self.newest.lock();
        newest.iter().map(|(topic, it)| (topic.clone(), now.since(it.arrived_at))).collect()
    }

    pub(crate) fn set_retention_failure(&self, failure: Option<String>) {
        *self.retention_failure.lock() = failure;
    }

    pub(crate) fn set_unready_cause(&self, cause: Option<String>) {
        self.readiness.lock().cause = cause;
    }

    /// Records when the event loop began its current iteration, or that it waits for events.
    pub(crate) fn set_busy_since(&self, since: Option<Moment>) {
        self.readiness.lock().busy_since = since;
    }

    /// Returns why the receiver cannot take batches, if it cannot.
    pub(crate) fn unready_cause(&self, now: Moment) -> Option<String> {
        let readiness = self.readiness.lock();
        if readiness.busy_since.is_some_and(|since| now.since(since) >= BUSY_MAX) {
            return Some("cannot store records: the disk does not respond".to_owned());
        }
        readiness.cause.clone()
    }

    pub(crate) fn forget_topic(&self, topic: &str) {
        self.newest.lock().remove(topic);
    }

    pub(crate) fn set_connections_open(&self, count: u64) {
        // Relaxed: the counters are independent and publish no other data.
        self.connections_open.store(count, Ordering::Relaxed);
    }

    /// Returns one health problem for each reason for which batches were recently refused, for
    /// each connection limit that was reached, for a failed reload and for failing retention. Other
    /// refused connections are left out, because port scans and health probes cause them too.
    pub(crate) fn problems(&self, now: Moment) -> Vec<Problem> {
        let stats = self.snapshot();
        let mut recent = self.recent.lock();
        let mut problems = Vec::new();

        for reason in [
            Refusal::OldFormat,
            Refusal::Corrupt,
            Refusal::InvalidRecord,
            Refusal::TooLarge,
            Refusal::InvalidTopic,
            Refusal::UnknownPartition,
            Refusal::TooManyTopics,
            Refusal::Storage,
        ] {
            let name = reason.name();
            let total = stats.refused_for(reason);
            if recent.has_risen(name, total, now) {
                let message = format!("batches refused ({name}): {total}; see the receiver's log");
                problems.push(Problem::new(ProblemKind::Errors, message));
            }
        }

        for (reason, flag) in [
            (Refusal::TooManyConnections, "--connections-max and the limit on open files"),
            (Refusal::TooManyFromAddress, "--connections-per-address-max"),
        ] {
            let total = stats.refused_for(reason);
            if recent.has_risen(reason.name(), total, now) {
                let message = format!("connections closed at the limit: {total}; raise {flag}");
                problems.push(Problem::new(ProblemKind::Degraded, message));
            }
        }

        if recent.has_risen("credentials", stats.credentials_failures, now) {
            let message = "a certificate or user file was not reloaded, so removed clients may \
                           still have access; see the receiver's log";
            problems.push(Problem::new(ProblemKind::Degraded, message.to_owned()));
        }

        let retention = self.retention_failure.lock().clone();
        problems.extend(retention.map(|failure| Problem::new(ProblemKind::Degraded, failure)));
        problems
    }

    /// Returns the current values.
    pub(crate) fn snapshot(&self) -> Stats {
        // Relaxed: the counters are independent and publish no other data.
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Stats {
            connections: load(&self.connections),
            connections_open: load(&self.connections_open),
            batches: load(&self.batches),
            records: load(&self.records),
            bytes: load(&self.bytes),
            duplicates: load(&self.duplicates),
            storage_errors: load(&self.storage_errors),
            deleted_bytes: load(&self.deleted_bytes),
            newest_ms: self
                .newest
                .lock()
                .iter()
                .map(|(topic, it)| (topic.clone(), it.time_ms))
                .collect(),
            panics: load(&self.panics),
            forwarded: None,
            credentials_failures: load(&self.credentials_failures),
            refused: Refusal::ALL
                .iter()
                .map(|reason| (*reason, load(&self.refused[*reason as usize])))
                .filter(|(_, count)| *count > 0)
                .collect(),
        }
    }
}

pub(crate) fn add(counter: &AtomicU64, amount: u64) {
    // Relaxed: the counters are independent and publish no other data.
    counter.fetch_add(amount, Ordering::Relaxed);
}

/// A snapshot of a receiver's statistics since startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Connections accepted.
    pub connections: u64,
    /// Connections open now.
    pub connections_open: u64,
    /// Batches stored, excluding duplicates.
    pub batches: u64,
    /// Records stored.
    pub records: u64,
    /// Bytes stored.
    pub bytes: u64,
    /// Duplicate batches, acknowledged but not stored again.
    pub duplicates: u64,
    /// Failed writes and syncs.
    pub storage_errors: u64,
    /// Bytes deleted by retention.
    pub deleted_bytes: u64,
    /// Timestamp of the newest received record per topic, in Unix milliseconds.
    pub newest_ms: Vec<(String, i64)>,
    /// Caught panics. Each is a logdrive bug. A panic during validation rejects that batch, and any
    /// other closes all connections.
    pub panics: u64,
    /// Forwarding statistics, for a relay.
    pub forwarded: Option<Forwarded>,
    /// Failed reloads of certificates or users. The previous ones stay in use.
    pub credentials_failures: u64,
    /// Rejections by reason. Zero counts are omitted.
    pub refused: Vec<(Refusal, u64)>,
}

/// A relay's delivery statistics, including records recovered from earlier runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Forwarded {
    /// Records that the next hop acknowledged.
    pub delivered: u64,
    /// Records that the relay has lost, for example because the next hop rejected them permanently.
    pub dropped: u64,
    /// Records awaiting delivery.
    pub stored: u64,
}

impl Forwarded {
    pub(crate) fn of(stats: &Snapshot) -> Self {
        let sender = &stats.sender;
        Self {
            delivered: sender.delivered + sender.adopted_delivered,
            dropped: stats.lost_total(),
            stored: sender.stored,
        }
    }
}

impl Stats {
    /// Returns the number of rejections for `reason`.
    pub fn refused_for(&self, reason: Refusal) -> u64 {
        self.refused.iter().find(|(of, _)| *of == reason).map_or(0, |(_, count)| *count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_reload_is_a_problem() {
        let counters = Counters::default();
        assert!(counters.problems(Moment::default()).is_empty());

        add(&counters.credentials_failures, 1);
        let problems = counters.problems(Moment::default());
        assert_eq!(problems.iter().map(|it| it.kind).collect::<Vec<_>>(), [ProblemKind::Degraded]);
    }

    #[test]
    fn a_relay_counts_every_kind_of_loss_as_dropped() {
        let mut stats = Snapshot::default();
        stats.sender.dropped = vec![("evicted", 1)];
        stats.sender.damaged = 10;
        stats.sender.adopted_dropped = 100;
        stats.lost_at_close = 1000;

        assert_eq!(Forwarded::of(&stats).dropped, 1111);
    }
}
