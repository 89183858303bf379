//! The state that every listener and the journal have: queue access, health and counters.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use logdrive::internals::cli::accounting::{DropReason, Moment};
use logdrive::internals::cli::stats::Counter;
use logdrive::internals::cli::sys::Mutex;
use logdrive::internals::cli::time::Clock;

use super::{InputKind, Policy, Queue, Records};
use crate::service;

/// Minimum time between two warnings of one kind.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Why a request or connection was refused. The sender sees the failure and keeps its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    TooLarge,
    Malformed,
    Unauthenticated,
    Backpressure,
    Timeout,
    ConnectionLimit,
}

impl Refusal {
    pub(crate) const ALL: [Self; 6] = [
        Self::TooLarge,
        Self::Malformed,
        Self::Unauthenticated,
        Self::Backpressure,
        Self::Timeout,
        Self::ConnectionLimit,
    ];

    /// The `reason` label in the metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::TooLarge => "request_too_large",
            Self::Malformed => "request_malformed",
            Self::Unauthenticated => "unauthenticated",
            Self::Backpressure => "backpressure",
            Self::Timeout => "request_timeout",
            Self::ConnectionLimit => "connection_limit",
        }
    }
}

/// A running source.
pub(crate) struct Source {
    /// The name in logs and metrics, such as `syslog 127.0.0.1:5140`.
    pub name: String,
    pub policy: Policy,
    pub queue: Arc<Queue>,
    pub clock: Clock,
    pub filtered: Counter,
    /// Syslog messages that got the time of arrival because their own was uncertain.
    pub unparsed_times: Counter,
    problem: Mutex<Option<String>>,
    /// By the kind of warning.
    warnings: Mutex<BTreeMap<&'static str, RateLimit>>,
}

struct RateLimit {
    /// The earliest time of the next warning.
    next: Moment,
    /// The number of warnings suppressed since the last one.
    suppressed: u64,
}

impl Source {
    pub(crate) fn new(name: String, policy: Policy, queue: Arc<Queue>) -> Arc<Self> {
        Arc::new(Self {
            name,
            policy,
            queue,
            clock: Clock::start(),
            filtered: Counter::default(),
            unparsed_times: Counter::default(),
            problem: Mutex::default(),
            warnings: Mutex::default(),
        })
    }

    /// Returns whether this source's topic has filled its part of the spool.
    pub(crate) fn is_paused(&self) -> bool {
        self.queue.is_paused(self.policy.stream)
    }

    /// Queues `records`, and counts the messages that were filtered out or too large. Returns the
    /// number to pass to [`Queue::commit_of`] to wait until they are in the spool, or 0 if a
    /// datagram was dropped for lack of room.
    ///
    /// Except for datagrams, the caller must have waited for [`Queue::has_room`], and while the
    /// source is paused.
    pub(crate) fn push(&self, records: Records, kind: InputKind) -> u64 {
        self.filtered.add(records.filtered);
        let cause = "the attributes exceed batch.bytes_max or number more than 1024, or an OTLP \
                     record exceeds 4 MiB";
        self.drop_records(DropReason::TooLarge, records.oversized, cause);

        let count = records.count();
        if matches!(kind, InputKind::Datagram(_)) && self.is_paused() {
            let cause = "their topic has filled its part of the spool";
            self.drop_records(DropReason::Overflow, count, cause);
            return 0;
        }
        self.queue.push(records, kind).unwrap_or_else(|| {
            let cause = "the datagram buffer is full; use TCP or RELP for backpressure";
            self.drop_records(DropReason::Overflow, count, cause);
            0
        })
    }

    /// Counts and logs lost input.
    pub(crate) fn drop_records(&self, reason: DropReason, count: u64, cause: &str) {
        if count > 0 {
            self.queue.count_dropped(reason, count);
            self.warn(reason.name(), format_args!("dropping records: {cause}"));
        }
    }

    /// Counts and logs a refused request or connection.
    pub(crate) fn refuse(
        &self,
        refusal: Refusal,
        peer: impl fmt::Display,
        cause: impl fmt::Display,
    ) {
        self.queue.count_refused(refusal.name());
        self.warn(refusal.name(), format_args!("refused input from {peer}: {cause}"));
    }

    /// Logs a warning, rate-limited by `kind`.
    pub(crate) fn warn(&self, kind: &'static str, text: fmt::Arguments<'_>) {
        let now = self.clock.moment();
        let name = &self.name;
        let mut warnings = self.warnings.lock();
        let RateLimit { next, suppressed } =
            warnings.entry(kind).or_insert(RateLimit { next: now, suppressed: 0 });
        if now < *next {
            *suppressed += 1;
            return;
        }

        *next = now.after(WARNING_INTERVAL);
        service::warn(&match std::mem::take(suppressed) {
            0 => format!("{name}: {text}"),
            count => format!("{name}: {text} ({count} similar messages suppressed)"),
        });
    }

    /// Why the source cannot work, if it cannot.
    pub(crate) fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    /// Updates the source's health and logs a change.
    pub(crate) fn set_problem(&self, problem: Option<String>) {
        let previous = std::mem::replace(&mut *self.problem.lock(), problem.clone());
        if previous != problem {
            match problem {
                Some(problem) => service::error(&format!("{}: {problem}", self.name)),
                None => service::info(&format!("{}: recovered", self.name)),
            }
        }
    }
}
