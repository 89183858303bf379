//! A circuit breaker per server and queue, and the evidence that a server accepts records.
//!
//! A paused queue sends that server one test batch (a *probe*) at a time, with exponential backoff,
//! until a request succeeds. Each attempt gets an increasing number, because only the success of an
//! attempt that started after a failure shows that the server was working then.
//!
//! The breakers decide nothing about records. They observe each answer, and the retry policy reads
//! their [`Observations`].

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use fastrand::Rng;

use crate::config::Settings;
use crate::outputs::session::{Retriable, RetryAfter};
use crate::pipeline::backoff::Limits;
use crate::pipeline::sender::connections::load_balancer::Target;
use crate::pipeline::sender::routers::retry::finality::Finality;
use crate::primitives::ids::Moment;
use crate::primitives::vec_map::VecMap;
use crate::storage::spool::QueueKey;

/// The number of consecutive failures that a circuit breaker tolerates if an invalid record may be
/// their cause. It does not pause the queue at once, because finding that record takes several
/// failed attempts.
const SUSPECT_FAILURES_FREE: u32 = 2;
/// The initial backoff of a queue that is paused because it may contain an invalid record. Random
/// jitter can shorten the actual pause.
const SUSPECT_BACKOFF_MIN: Duration = Duration::from_millis(10);

/// The longest `Retry-After` that is honoured.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// A circuit breaker that has not been used for this long is removed, so that breakers for old
/// topics and servers do not accumulate.
const IDLE_MAX: Duration = Duration::from_secs(600);
/// The number of consecutive failures for which only the oldest batch tests an unavailable server.
/// Even then a record may be the cause, such as one above the server's size limit.
const OLDEST_PROBES_MAX: u32 = 8;
/// The first failure that is followed by a probe beyond [`Reach::Near`]. The next such probes come
/// after twice as many failures each, so that few outages end just before one.
const FIRST_FAR_PROBE: u32 = 16;

/// A server counts as working if it has accepted a batch within this time.
const IN_USE_FOR: Duration = Duration::from_secs(30);
/// The number of consecutive failures from which the statistics show a server as down. Fewer are
/// usual for a server that throttles.
const REFUSALS_MIN: u32 = 4;

/// The number of successful attempts that it takes to trust the servers again after a transient
/// failure, meaning one that went away on a retry. Meanwhile, more failures are needed before a
/// record is dropped as invalid.
const TRANSIENT_PENALTY: u32 = 8;
/// The upper limit of `Breakers::transient_penalty`.
const TRANSIENT_PENALTY_MAX: u32 = 64;

/// The number of accepted batches that raises a queue's limit on batches per request by one.
///
/// A non-retriable rejection drops all records of its request, so it resets that limit to one
/// batch. Growing slowly bounds the share of valid records that another such rejection can cost.
const ACCEPTED_PER_EXTRA_BATCH: usize = 16;

/// One attempt to send a batch to a server. `number` comes from a counter that all queues share,
/// and shows the order in which attempts started.
#[derive(Clone, Copy)]
pub(crate) struct Attempt {
    pub(crate) server: Target,
    number: u64,
    started_at: Moment,
}

/// What the answer to an attempt shows about its server and queue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Observation {
    Nothing,
    Accepted,
    /// The server has accepted a batch that it had failed before, so that error was transient.
    Recovered,
    /// The server has rejected each of this many records, and stored none.
    Rejected {
        records: usize,
    },
    /// The server has rejected the request and forbids a retry, although it accepts others.
    FinalRejection,
    Failed(FailureKind),
}

/// What the breakers have observed of one queue on one server.
#[derive(Clone, Copy, Default)]
pub(crate) struct Observations {
    /// The number of the latest attempt that the server has accepted, or 0.
    pub(crate) accepted: u64,
    /// The number of the latest attempt that has started, of any queue.
    pub(crate) latest: u64,
    /// Consecutive failures.
    pub(crate) failures: u32,
    /// The number of records that the server has rejected since it last accepted one.
    pub(crate) rejected: usize,
    pub(crate) is_paused: bool,
    /// Whether errors have recently gone away on a retry. A failure is then weak evidence that a
    /// record is invalid.
    pub(crate) is_erratic: bool,
}

/// The kind of a failed attempt. It determines how soon the circuit breaker stops sending the
/// batch's queue to the server that has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The server has refused the request regardless of its records. The queue pauses at once.
    Unavailable,
    /// The server has refused individual records for a reason that is not their fault, such as a
    /// closed index. The queue pauses at once.
    ItemsUnavailable,
    /// An invalid record may have caused the failure. The circuit breaker stops sending the queue
    /// only after a few consecutive failures.
    Suspect,
    /// The server has rejected the request and forbids a retry, but may be rejecting every request.
    /// The queue pauses at once, and tests that with [`Reach::Synthetic`].
    Unretriable,
}

#[derive(Default)]
struct Breaker {
    /// Consecutive failures. Requests that were in flight together count once.
    failures: u32,
    /// The number of the sender's latest send attempt at the time of the last counted failure.
    /// Attempts up to this number were already in flight then, so their failures are not counted
    /// again.
    failed_after: u64,
    /// The number of the latest send attempt of this queue that this server has accepted, or 0 if
    /// it has accepted none. Attempts are numbered in the order in which they start.
    accepted: u64,
    accepted_at: Option<Moment>,
    /// When the queue may send its next test batch (probe) to this server. `None` if the queue is
    /// not paused.
    probe_at: Option<Moment>,
    /// When the server's latest `Retry-After` for this queue ends.
    retry_after: Moment,
    /// The token (attempt ID) of the test batch that is in flight, if there is one.
    probe: Option<u64>,
    /// Whether one of the consecutive failures was of the kind `FailureKind::Unretriable`.
    is_unretriable: bool,
    finality: Finality,
    /// Whether the last failure was of the kind `FailureKind::Unavailable`, which does not depend
    /// on the records that were sent.
    is_unavailable: bool,
    /// The number of records that the server has rejected individually since it last accepted a
    /// record.
    rejected: usize,
    used_at: Moment,
}

impl Breaker {
    /// Returns which batch the next probe takes. The oldest alternates with a newer one, because
    /// either may be the cause of the failures.
    fn reach(&self, is_ordered: bool) -> Reach {
        let failures = self.failures;
        if self.is_unretriable {
            // A server can refuse the synthetic record alone, as Loki does at its limit of streams.
            return match failures % 4 {
                0 => Reach::Next,
                2 => Reach::Near,
                _ => Reach::Synthetic,
            };
        }

        let awaits_oldest = is_ordered && self.is_unavailable && failures < OLDEST_PROBES_MAX;
        if awaits_oldest || !failures.is_multiple_of(2) {
            return Reach::Oldest;
        }
        if failures < FIRST_FAR_PROBE || !failures.is_power_of_two() {
            return Reach::Near;
        }
        Reach::Next
    }
}

/// How far a probe may be from the oldest batch of a queue that keeps order. In other queues,
/// `Near` and `Next` take the newest batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    Oldest,
    /// A batch that may overtake the oldest one anyway.
    Near,
    /// The next record after those.
    Next,
    /// The newest batch, after a long streak of records that the server rejects.
    Newest,
    /// No batch of the queue, but a record that is made for the probe.
    Synthetic,
}

/// Limits the size of a queue's requests after a non-retriable rejection, which drops all records
/// of a request. Requests restart at one batch each, and grow as batches are accepted.
struct SlowStart {
    /// The number of the sender's latest send attempt at the time of the non-retriable rejection.
    /// Only the success of a later attempt lets requests grow.
    rejected_after: u64,
    accepted_batches: usize,
}

/// A test batch that a paused queue may now send, to find out whether a server accepts it again.
pub(crate) struct Probe {
    pub(crate) queue: QueueKey,
    pub(crate) server: Target,
    pub(crate) reach: Reach,
}

pub(crate) struct Breakers {
    breakers: BTreeMap<QueueKey, VecMap<Target, Breaker>>,
    /// The queues whose requests are limited to a few batches, because a non-retriable rejection
    /// has dropped one of their requests. An entry is removed once its queue has been unused for at
    /// least `IDLE_MAX`.
    slow_starts: HashMap<QueueKey, SlowStart>,
    /// When each server's `Retry-After` ends.
    throttled: VecMap<Target, Moment>,
    /// Whether any breaker may be paused. If this is false, the breakers need not be searched.
    may_be_paused: bool,
    attempts: u64,
    /// How many more attempts must succeed before the servers are trusted again. It is raised
    /// whenever a failure goes away on a retry. While it is above zero, more failures are needed
    /// before a record is dropped as invalid.
    transient_penalty: u32,
    swept_at: Moment,
    backoff: Limits,
    /// Whether records should arrive in order (`spool.order=strict`). If so, a newer batch tests a
    /// server only just after the oldest one has failed.
    is_ordered: bool,
    random: Rng,
}

impl Breakers {
    pub(crate) fn new(settings: &Settings, is_ordered: bool, seed: u64) -> Self {
        Self {
            breakers: BTreeMap::new(),
            slow_starts: HashMap::new(),
            throttled: VecMap::new(),
            may_be_paused: false,
            attempts: 0,
            transient_penalty: 0,
            swept_at: Moment(0),
            backoff: Limits {
                shortest: settings.fleet.backoff_min,
                longest: settings.fleet.backoff_max,
            },
            is_ordered,
            random: Rng::with_seed(seed),
        }
    }

    pub(crate) fn start_attempt(&mut self, now: Moment, server: Target) -> Attempt {
        self.attempts += 1;
        Attempt { server, number: self.attempts, started_at: now }
    }

    /// Whether a rejection of `attempt` that forbids a retry is final.
    pub(crate) fn is_final(&self, queue: &QueueKey, attempt: Attempt) -> bool {
        self.get(queue, attempt.server).is_some_and(|it| it.finality.covers(attempt.started_at))
    }

    pub(crate) fn observations(&self, queue: &QueueKey, server: Target) -> Observations {
        let unused = Breaker::default();
        let breaker = self.get(queue, server).unwrap_or(&unused);
        Observations {
            accepted: breaker.accepted,
            latest: self.attempts,
            failures: breaker.failures,
            rejected: breaker.rejected,
            is_paused: breaker.probe_at.is_some(),
            is_erratic: self.transient_penalty > 0,
        }
    }

    pub(crate) fn backoff_limits(&self) -> Limits {
        self.backoff
    }

    pub(crate) fn is_paused(&self, queue: &QueueKey, server: Target) -> bool {
        self.may_be_paused && self.get(queue, server).is_some_and(|it| it.probe_at.is_some())
    }

    /// Whether circuit breakers keep the queue from sending anywhere. That is the case if the queue
    /// is paused on at least one server, and none of the `connected` servers is open to it.
    pub(crate) fn is_blocked(
        &self,
        queue: &QueueKey,
        mut connected: impl Iterator<Item = Target>,
    ) -> bool {
        let is_paused = |breaker: &Breaker| breaker.probe_at.is_some();
        self.may_be_paused
            && self.breakers.get(queue).is_some_and(|all| all.values().any(is_paused))
            && connected.all(|server| self.is_paused(queue, server))
    }

    pub(crate) fn is_throttled(&self, server: Target) -> bool {
        self.throttled.contains_key(&server)
    }

    /// Whether `server` is working for some queue: it has accepted a batch of that queue within
    /// `IN_USE_FOR`, and the queue is not paused on it.
    pub(crate) fn is_in_use(&self, now: Moment, server: Target) -> bool {
        self.breakers.values().filter_map(|all| all.get(&server)).any(|breaker| {
            breaker.probe_at.is_none()
                && breaker.accepted_at.is_some_and(|at| now.since(at) < IN_USE_FOR)
        })
    }

    /// Whether `server` keeps failing some queue, and is working for no other.
    pub(crate) fn refuses_all(&self, now: Moment, server: Target) -> bool {
        let mut breakers = self.breakers.values().filter_map(|all| all.get(&server));
        self.may_be_paused
            && breakers.any(|it| it.probe_at.is_some() && it.failures >= REFUSALS_MIN)
            && !self.is_in_use(now, server)
    }

    /// Whether the queue is working on some server: that server has accepted one of its batches,
    /// and the queue is not paused on it.
    pub(crate) fn is_flowing(&self, queue: &QueueKey) -> bool {
        let mut all = self.breakers.get(queue).into_iter().flat_map(VecMap::values);
        all.any(|breaker| breaker.probe_at.is_none() && breaker.accepted > 0)
    }

    /// Returns the maximum number of batches in a request that includes a batch of `queue`. A limit
    /// applies after the server has permanently rejected a request, so that fewer records are
    /// dropped if it rejects the next request too.
    pub(crate) fn batches_max(&self, queue: &QueueKey) -> usize {
        let start = self.slow_starts.get(queue);
        start.map_or(usize::MAX, |it| 1 + it.accepted_batches / ACCEPTED_PER_EXTRA_BATCH)
    }

    pub(crate) fn observe(
        &mut self,
        now: Moment,
        queue: &QueueKey,
        attempt: Attempt,
        observation: Observation,
    ) {
        match observation {
            Observation::Nothing => {}
            Observation::Accepted => self.record_success(now, queue, attempt),
            Observation::Recovered => {
                self.record_success(now, queue, attempt);
                self.transient_penalty =
                    TRANSIENT_PENALTY_MAX.min(self.transient_penalty + TRANSIENT_PENALTY);
            }
            Observation::Rejected { records } => {
                let breaker = self.touch(now, queue, attempt.server);
                breaker.rejected = breaker.rejected.saturating_add(records);
            }
            Observation::FinalRejection => {
                self.touch(now, queue, attempt.server).finality.handle_final_rejection();
                self.start_slowly(queue);
            }
            Observation::Failed(kind) => {
                // The failed probe of one server does not limit the requests to another.
                let is_aside = self.is_paused(queue, attempt.server) && self.is_flowing(queue);
                if kind == FailureKind::Unretriable && !is_aside {
                    self.start_slowly(queue);
                }
                self.record_failure(now, queue, attempt, kind);
            }
        }
    }

    fn start_slowly(&mut self, queue: &QueueKey) {
        let start = SlowStart { rejected_after: self.attempts, accepted_batches: 0 };
        self.slow_starts.insert(queue.clone(), start);
    }

    /// Applies the `Retry-After` of an error, if it has one, for at most `RETRY_AFTER_MAX`. Returns
    /// the additional waiting time.
    pub(crate) fn observe_retry_after(
        &mut self,
        now: Moment,
        queue: &QueueKey,
        server: Target,
        error: &Retriable,
        wall_ms: i64,
    ) -> Duration {
        let delay = match error.retry_after {
            None => return Duration::ZERO,
            Some(RetryAfter::Delay(delay)) => delay,
            Some(RetryAfter::UnixTime(time)) => {
                time.saturating_sub(Duration::from_millis(wall_ms.unsigned_abs()))
            }
        };
        let delay = delay.min(RETRY_AFTER_MAX);

        let takes_others = self.is_in_use(now, server);
        let breaker = self.touch(now, queue, server);
        // A blocked queue must not keep the whole server paused, whatever its status.
        let pauses_queue_only = takes_others || breaker.failures > 1;
        if pauses_queue_only && let Some(probe_at) = &mut breaker.probe_at {
            *probe_at = now.after(delay).max(*probe_at);
            breaker.retry_after = now.after(delay);
            return delay;
        }

        let until = self.throttled.get_or_insert(server, now);
        let added = now.after(delay).since(*until);
        *until = until.after(added);
        added
    }

    fn record_success(&mut self, now: Moment, queue: &QueueKey, attempt: Attempt) {
        self.transient_penalty = self.transient_penalty.saturating_sub(1);
        if let Some(start) = self.slow_starts.get_mut(queue)
            && attempt.number > start.rejected_after
        {
            start.accepted_batches = start.accepted_batches.saturating_add(1);
        }

        let breaker = self.touch(now, queue, attempt.server);
        breaker.accepted = breaker.accepted.max(attempt.number);
        breaker.accepted_at = Some(now);
        breaker.rejected = 0;

        if !breaker.is_unretriable || attempt.number > breaker.failed_after {
            breaker.failures = 0;
            breaker.probe_at = None;
            breaker.probe = None;
            if std::mem::take(&mut breaker.is_unretriable) {
                breaker.finality.handle_accepted_probe(now);
            }
        }
    }

    fn record_failure(
        &mut self,
        now: Moment,
        queue: &QueueKey,
        attempt: Attempt,
        kind: FailureKind,
    ) {
        let breaker = self.touch(now, queue, attempt.server);
        let is_first_refusal = kind == FailureKind::Unretriable && !breaker.is_unretriable;
        breaker.is_unretriable |= is_first_refusal;
        let was_in_flight_at_failure =
            breaker.failures > 0 && attempt.number <= breaker.failed_after;
        if was_in_flight_at_failure && !is_first_refusal {
            return;
        }

        if !is_first_refusal {
            breaker.finality = Finality::default();
        }

        // The server responds again, so the backoff of an outage before the rejection is over.
        let failures = if is_first_refusal { 1 } else { breaker.failures.saturating_add(1) };
        let pause = match kind {
            FailureKind::Suspect
                if breaker.probe_at.is_none() && failures <= SUSPECT_FAILURES_FREE =>
            {
                None
            }
            // A newer batch is probed at once after the oldest has failed, so that an outage is
            // unlikely to end between the two.
            FailureKind::Unavailable
                if self.is_ordered
                    && failures.is_multiple_of(2)
                    && failures >= OLDEST_PROBES_MAX =>
            {
                Some(Duration::ZERO)
            }
            FailureKind::Suspect if self.is_ordered && failures.is_multiple_of(2) => {
                Some(Duration::ZERO)
            }
            FailureKind::Suspect => {
                let limits = Limits { shortest: SUSPECT_BACKOFF_MIN, ..self.backoff };
                let earlier = failures.saturating_sub(SUSPECT_FAILURES_FREE + 1);
                Some(limits.half_jitter(earlier, &mut self.random))
            }
            FailureKind::Unretriable if is_first_refusal => Some(Duration::ZERO),
            FailureKind::Unretriable | FailureKind::Unavailable | FailureKind::ItemsUnavailable => {
                Some(self.backoff.half_jitter(failures - 1, &mut self.random))
            }
        };

        self.may_be_paused |= pause.is_some();
        let attempts = self.attempts;
        let breaker = self.touch(now, queue, attempt.server);
        breaker.failures = failures;
        breaker.failed_after = attempts;
        breaker.is_unavailable = kind == FailureKind::Unavailable;
        breaker.probe_at = pause.map(|pause| now.after(pause));
    }

    /// Returns the tests (probes) that are due. A queue that its circuit breaker has paused sends
    /// one batch from time to time, to test whether the server has recovered.
    ///
    /// A queue has at most one test in flight per server. `is_in_flight` takes the ID of a send
    /// attempt, and returns whether it is still unanswered.
    ///
    /// This also removes expired `Retry-After` delays and unused breakers.
    pub(crate) fn poll_probes(
        &mut self,
        now: Moment,
        is_in_flight: impl Fn(u64) -> bool,
    ) -> Vec<Probe> {
        self.throttled.retain(|_, until| *until > now);
        if now.since(self.swept_at) >= IDLE_MAX {
            self.remove_idle(now);
        }

        let mut due = Vec::new();
        if !std::mem::take(&mut self.may_be_paused) {
            return due;
        }
        for (queue, all) in &mut self.breakers {
            for (server, breaker) in all.iter_mut() {
                let Some(at) = breaker.probe_at else { continue };
                self.may_be_paused = true;

                breaker.probe.take_if(|token| !is_in_flight(*token));
                if at <= now && breaker.probe.is_none() && !self.throttled.contains_key(server) {
                    let server = *server;
                    let reach = breaker.reach(self.is_ordered);
                    due.push(Probe { queue: queue.clone(), server, reach });
                }
            }
        }
        due
    }

    fn remove_idle(&mut self, now: Moment) {
        self.swept_at = now;
        self.breakers.retain(|_, all| {
            all.retain(|_, breaker| now.since(breaker.used_at) < IDLE_MAX);
            !all.is_empty()
        });
        self.slow_starts.retain(|queue, _| self.breakers.contains_key(queue));
    }

    /// Makes each paused queue's next probe due, as far as its `Retry-After` allows.
    pub(crate) fn end_backoff(&mut self, now: Moment) {
        for breaker in self.breakers.values_mut().flat_map(VecMap::values_mut) {
            let earliest = now.max(breaker.retry_after);
            breaker.probe_at = breaker.probe_at.map(|at| at.min(earliest));
        }
    }

    pub(crate) fn record_probe(&mut self, now: Moment, probe: &Probe, token: u64) {
        self.touch(now, &probe.queue, probe.server).probe = Some(token);
    }

    /// Returns the first time later than `after` at which a probe is due or a server's
    /// `Retry-After` ends.
    pub(crate) fn poll_timeout(&self, after: Moment) -> Option<Moment> {
        let breakers = self.breakers.values().take_while(|_| self.may_be_paused);
        let probes = breakers.flat_map(VecMap::values).filter_map(|breaker| breaker.probe_at);
        probes.chain(self.throttled.values().copied()).filter(|at| *at > after).min()
    }

    fn get(&self, queue: &QueueKey, server: Target) -> Option<&Breaker> {
        self.breakers.get(queue)?.get(&server)
    }

    fn touch(&mut self, now: Moment, queue: &QueueKey, server: Target) -> &mut Breaker {
        let breaker = self.breakers.entry(queue.clone()).or_default().get_or_insert_default(server);
        breaker.used_at = now;
        breaker
    }
}
