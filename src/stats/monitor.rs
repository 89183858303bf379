//! Turns a client's health into rate-limited warnings.
//!
//! Losses come from cumulative counters, so the counts in the warnings add up to the totals.

use std::time::Duration;

use crate::primitives::ids::Moment;
use crate::primitives::vec_map::VecMap;
use crate::primitives::warning::{Warning, WarningKind};
use crate::stats::advice::{self, LossAdvice};
use crate::stats::blocked::{BLOCKED_QUEUES_MAX, BlockedQueue};
use crate::stats::health::{self, records};
use crate::stats::losses::{LossKind, LossReason, Scope};
use crate::stats::onset::Onset;
use crate::stats::problem::{Problem, ProblemKind};
use crate::stats::{Health, Notice};

/// The minimum time between two warnings with the same cause.
const INTERVAL: Duration = Duration::from_secs(60);
/// How long delivery must be delayed before a warning is issued. It does not apply if no server is
/// reachable.
const DELAY_MIN: Duration = Duration::from_secs(10);

/// The reason for running a check.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Check {
    Periodic,
    /// The last check, when the client closes or the process exits. It ignores the rate limit, so
    /// that every loss is reported.
    Final {
        has_backlog: bool,
    },
}

/// What a warning is about. Each subject has its own rate limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Loss(LossKind),
    Refusal(&'static str),
    Hazard(&'static str),
    EarlierRefusals,
    WebPage,
    Unrecorded,
    Recovery,
    Undelivered,
    Outage,
    Degraded,
}

/// Turns a client's health into warnings, and remembers which it has issued.
#[derive(Default)]
pub struct Monitor {
    /// What follows the number of waiting records in a warning.
    risk: &'static str,
    /// For each subject: when the last warning was issued, and the value of its counter then.
    reported: VecMap<Subject, (Moment, u64)>,
    /// The topics for which a warning about blocked delivery was issued, at most
    /// [`BLOCKED_QUEUES_MAX`].
    topics: VecMap<String, WarnedTopic>,
    /// The message of the last warning about each notice, kept so that it is not repeated.
    notices: VecMap<Notice, String>,
    degraded: Onset,
}

struct WarnedTopic {
    warned_at: Moment,
    has_resumed: bool,
}

impl Monitor {
    /// `risk` says what would erase the waiting records, and may be empty.
    pub fn new(risk: &'static str) -> Self {
        Self { risk, ..Self::default() }
    }

    /// Returns the warnings that are due.
    pub(crate) fn check(&mut self, health: &Health, now: Moment, check: Check) -> Vec<Warning> {
        let mut warnings = match check {
            // An heir warns of the outage itself.
            Check::Periodic if !health.has_heir => self.check_delivery(health, now),
            Check::Periodic | Check::Final { .. } => Vec::new(),
        };
        let mut warn = |kind, count, message| warnings.push(Warning { kind, count, message });

        if let Some(message) = health.delivery.web_page_warning()
            && self.reported.insert(Subject::WebPage, (now, 0)).is_none()
        {
            warn(WarningKind::Configuration, 0, message);
        }
        for (notice, message) in health.notices.iter() {
            if self.notices.get(notice) != Some(message) {
                self.notices.insert(*notice, message.clone());
                warn(WarningKind::Configuration, 0, message.clone());
            }
        }

        for hazard in health::hazards(&health.stats, &health.storage_errors) {
            if self.take_unreported(Subject::Hazard(hazard.name), hazard.total, now, check) > 0 {
                warn(WarningKind::CrashSafety, 0, hazard.message);
            }
        }
        self.check_losses(health, now, check, &mut warn);

        let count = self.take_unreported(Subject::Unrecorded, health.unrecorded, now, check);
        if count > 0 {
            let message = format!(
                "the flight recorder skipped {}: they exceed 16 KB, or their threads have no \
                 buffer; for more buffers, raise ring.bytes_max or lower recorder.bytes",
                records(count)
            );
            warn(WarningKind::Configuration, count, message);
        }

        if self.take_unreported(Subject::Recovery, health.recovery_failures, now, check) > 0 {
            warn(WarningKind::Undelivered, 0, health.recovery_warning());
        }

        if check == (Check::Final { has_backlog: true }) {
            warnings.extend(self.check_backlog(health, now));
        }
        warnings
    }

    /// Returns the warning of the records that a client leaves undelivered, once.
    fn check_backlog(&mut self, health: &Health, now: Moment) -> Option<Warning> {
        let sender = &health.stats.sender;
        let own = sender.stored.saturating_sub(sender.adopted_stored);
        // Each child adopts the records of the earlier ones, which have warned of them already.
        let count = if health.is_child && own > 0 { own } else { sender.stored };
        let is_due = count > 0 && !health.has_heir;
        if !is_due || self.reported.insert(Subject::Undelivered, (now, 0)).is_some() {
            return None;
        }

        let cause = cause_of_backlog(health);
        let lost = if health.stats.spool_memory_mode {
            "; those that are only in memory are lost"
        } else {
            self.risk
        };
        let bound = if health.has_deferred_orphans { "at least " } else { "" };
        let message = format!("left {bound}{} in the spool: {cause}{lost}", records(count));
        Some(Warning { kind: WarningKind::Undelivered, count, message })
    }

    /// Passes the due warnings about lost and refused records to `warn`.
    fn check_losses(
        &mut self,
        health: &Health,
        now: Moment,
        check: Check,
        mut warn: impl FnMut(WarningKind, u64, String),
    ) {
        let Health { stats, losses, delivery, .. } = health;
        let advice = LossAdvice { stats, losses, delivery };
        for (kind, total) in losses.iter().filter(|(kind, _)| !has_own_warning(*kind)) {
            let count = self.take_unreported(Subject::Loss(kind), total, now, check);
            if count > 0 {
                warn(WarningKind::Dropped, count, advice.describe(kind, count));
            }
        }

        for &(reason, total) in &stats.refused {
            let count = self.take_unreported(Subject::Refusal(reason), total, now, check);
            if count > 0 {
                warn(WarningKind::Refused, count, advice::describe_refusals(reason, count));
            }
        }

        let total = health.adopted_unreported;
        let count = self.take_unreported(Subject::EarlierRefusals, total, now, check);
        if count > 0 {
            let message = format!(
                "an earlier process refused {} just before it ended; `logdrive verify` or the loss \
                 reports in the log stream show the reasons",
                records(count)
            );
            warn(WarningKind::Refused, count, message);
        }
    }

    /// Returns the due warnings about delayed or degraded delivery, and about topics that have
    /// resumed.
    pub fn check_delivery(&mut self, health: &Health, now: Moment) -> Vec<Warning> {
        let stored = health.stats.sender.stored;
        let is_lasting = |problem: &&Problem| {
            stored > 0 && (problem.kind == ProblemKind::Offline || problem.delay >= Some(DELAY_MIN))
        };
        let lasting = || health.problems.iter().filter(is_lasting);

        let mut warnings = self.check_resumed(health, now);
        let queues: Vec<_> = lasting().filter_map(|problem| problem.queue.as_ref()).collect();
        let mut messages = self.check_blocked(&queues, now);

        // A full spool is the consequence if there is another problem.
        let general = lasting().min_by_key(|problem| problem.kind == ProblemKind::Full);
        if let Some(Problem { kind, message, queue: None, .. }) = general
            && self.is_due(Subject::Outage, now)
        {
            self.reported.insert(Subject::Outage, (now, 0));
            let verdict = if *kind == ProblemKind::Full { "keep up" } else { "deliver" };
            let full = health.problems.iter().find(|it| it.kind == ProblemKind::Full);
            messages.push(match full {
                Some(full) if full.kind != *kind => {
                    format!("cannot {verdict}: {message}; {}", full.message)
                }
                _ => format!("cannot {verdict}: {message}"),
            });
        }

        let risk = self.risk;
        warnings.extend(messages.into_iter().map(|message| Warning {
            kind: WarningKind::Outage,
            count: stored,
            message: format!("{message}; retrying, with {} in the spool{risk}", records(stored)),
        }));
        warnings.extend(self.check_degraded(health, now));
        warnings
    }

    fn check_degraded(&mut self, health: &Health, now: Moment) -> Option<Warning> {
        let degraded = health.problems.iter().filter(|it| it.kind == ProblemKind::Degraded);
        let causes = Vec::from_iter(degraded.map(|problem| problem.message.as_str()));
        let lasted = self.degraded.update(!causes.is_empty(), now)?;
        if lasted < DELAY_MIN || !self.is_due(Subject::Degraded, now) {
            return None;
        }

        self.reported.insert(Subject::Degraded, (now, 0));
        let message = format!("delivery is degraded: {}", causes.join("; "));
        Some(Warning { kind: WarningKind::Degraded, count: 0, message })
    }

    /// Returns the warning messages that are due for the blocked `queues`. There is at most one per
    /// topic, since a failed broker blocks many partitions at once.
    fn check_blocked(&mut self, queues: &[&BlockedQueue], now: Moment) -> Vec<String> {
        let mut messages = Vec::new();
        for queue in queues {
            let is_due = match self.topics.get(&queue.topic) {
                Some(topic) => now.since(topic.warned_at) >= INTERVAL,
                None => self.topics.len() < BLOCKED_QUEUES_MAX,
            };
            if !is_due {
                continue;
            }

            let warned = WarnedTopic { warned_at: now, has_resumed: false };
            self.topics.insert(queue.topic.clone(), warned);

            let of_topic = queues.iter().filter(|other| other.topic == queue.topic).count();
            let others = if of_topic > 1 { " and other partitions" } else { "" };
            let seconds = queue.blocked_for.as_secs();
            let cause = &queue.cause;
            messages.push(format!("cannot deliver to {queue}{others} for {seconds} s: {cause}"));
        }
        messages
    }

    fn check_resumed(&mut self, health: &Health, now: Moment) -> Vec<Warning> {
        self.topics.retain(|_, topic| !topic.has_resumed || now.since(topic.warned_at) < INTERVAL);

        // A topic is also missing from the list if the list is full, or if nothing is delivered.
        let is_stopped =
            |problem: &Problem| matches!(problem.kind, ProblemKind::Offline | ProblemKind::Stalled);
        if health.blocked.len() >= BLOCKED_QUEUES_MAX || health.problems.iter().any(is_stopped) {
            return Vec::new();
        }

        let mut warnings = Vec::new();
        for (name, topic) in self.topics.iter_mut() {
            if !topic.has_resumed && health.blocked.iter().all(|queue| queue.topic != *name) {
                topic.has_resumed = true;
                let message = format!("topic {name} is no longer blocked");
                warnings.push(Warning { kind: WarningKind::Resumed, count: 0, message });
            }
        }
        warnings
    }

    /// Returns how much the counter `total` has increased since the last warning about `subject`,
    /// and marks that amount as reported. In a periodic check, returns 0 if that warning is less
    /// than `INTERVAL` old.
    fn take_unreported(&mut self, subject: Subject, total: u64, now: Moment, at: Check) -> u64 {
        let count = total.saturating_sub(self.reported.get(&subject).map_or(0, |it| it.1));
        if count == 0 || (at == Check::Periodic && !self.is_due(subject, now)) {
            return 0;
        }
        self.reported.insert(subject, (now, total));
        count
    }

    fn is_due(&self, subject: Subject, now: Moment) -> bool {
        self.reported.get(&subject).is_none_or(|(at, _)| now.since(*at) >= INTERVAL)
    }
}

/// Says why a close or exit has left records, and whether more time could have helped.
fn cause_of_backlog(health: &Health) -> String {
    let advice = if health.is_wait_fixed { "" } else { "; to wait longer, raise close.deadline" };
    let is_connected = health.stats.sender.receivers.iter().any(|server| server.is_connected);
    match health.obstacles() {
        None => format!("{} in time{advice}", health::NO_ACKNOWLEDGEMENT),
        // A store that limits its rate responds with errors too.
        Some(errors) if is_connected && health.stats.sender.delivered > 0 => errors + advice,
        Some(errors) => errors,
    }
}

/// A truncated ring file is a hazard. Recovery warns of a damaged backlog itself, because it can
/// tell a reboot from corruption.
fn has_own_warning(kind: LossKind) -> bool {
    match kind.reason {
        LossReason::RingTruncated => true,
        LossReason::Damaged | LossReason::AtClose => kind.scope == Scope::EarlierRun,
        LossReason::Dropped(_) | LossReason::Unknown => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stats::blocked::SenderSnapshot;
    use crate::stats::{Counters, Snapshot};

    /// A client whose sender publishes `stats` and `blocked` before each check.
    #[derive(Default)]
    struct Client {
        counters: Counters,
        monitor: Monitor,
        stats: Snapshot,
        blocked: Vec<BlockedQueue>,
    }

    impl Client {
        fn warnings(&mut self, second: u64, check: Check) -> Vec<Warning> {
            let now = Moment(0).after(Duration::from_secs(second));
            let (stats, blocked) = (self.stats.sender.clone(), self.blocked.clone());
            self.counters.publish(SenderSnapshot {
                stats,
                counts: Default::default(),
                blocked,
                delivery: Default::default(),
                taken_at: now,
            });
            self.monitor.check(&self.counters.assess(self.stats.clone(), None, now), now, check)
        }

        fn kinds(&mut self, second: u64, check: Check) -> Vec<(&'static str, u64)> {
            let warnings = self.warnings(second, check);
            warnings.iter().map(|warning| (warning.kind.name(), warning.count)).collect()
        }

        /// The warnings of 200 seconds in which healthy topics flow without retries.
        fn run(mut self, blocked: impl Fn(u64) -> Vec<BlockedQueue>) -> Vec<(u64, String)> {
            let mut seen = Vec::new();
            for second in 0..200 {
                (self.stats.sender.stored, self.stats.sender.delivered) = (1, second);
                self.blocked = blocked(second);
                let warnings = self.warnings(second, Check::Periodic);
                seen.extend(warnings.into_iter().map(|warning| (second, warning.message)));
            }
            seen
        }
    }

    fn queue(topic: &str, partition: Option<i32>, seconds: u64) -> BlockedQueue {
        let (topic, cause) = (topic.to_owned(), "no leader".to_owned());
        BlockedQueue {
            topic,
            partition,
            cause,
            blocked_for: Duration::from_secs(seconds),
            is_slow_leader: false,
        }
    }

    #[test]
    fn a_failed_recovery_is_reported_at_close() {
        let mut client = Client::default();
        client.counters.batch.recovery_failures.add(1);
        assert_eq!(client.kinds(0, Check::Final { has_backlog: false }), [("undelivered", 0)]);
    }

    #[test]
    fn lasting_degradation_is_reported_once_a_minute() {
        let mut client = Client::default();
        (client.stats.sender.receivers)
            .push(crate::stats::ReceiverStats { is_connected: true, ..Default::default() });
        client.stats.sender.discovery_failure = "no such file".to_owned();
        let warned = (0..100).filter(|it| client.kinds(*it, Check::Periodic) == [("degraded", 0)]);
        assert_eq!(Vec::from_iter(warned), [10, 70]);
    }

    #[test]
    fn the_warning_of_an_outage_says_that_the_spool_is_full() {
        let mut client = Client::default();
        client.stats.sender.discovery_failure = "no such file".to_owned();
        client.stats.sender.stored = 1;
        client.stats.sender.stored_bytes = 95;
        client.stats.spool_bytes_max = 100;

        let warnings = client.warnings(0, Check::Periodic);

        assert!(
            warnings[0].message.contains("no such file; the spool is 95 % full"),
            "{warnings:?}"
        );
    }

    #[test]
    fn records_in_memory_are_called_lost_at_exit() {
        let mut client = Client::default();
        (client.stats.sender.stored, client.stats.spool_memory_mode) = (3, true);
        let warnings = client.warnings(0, Check::Final { has_backlog: true });
        assert!(warnings.iter().any(|it| it.message.contains("only in memory are lost")));
    }

    #[test]
    fn losses_are_rate_limited_and_add_up() {
        let (mut client, mut seen) = (Client::default(), vec![]);
        client.stats.arena_is_private = true;
        for second in 1..=100 {
            client.stats.sender.dropped = vec![("quota", second)];
            seen.extend(client.kinds(second, Check::Periodic));
        }
        seen.extend(client.kinds(100, Check::Final { has_backlog: false }));
        assert_eq!(seen, [("crash_safety", 0), ("dropped", 1), ("dropped", 60), ("dropped", 39)]);
    }

    #[test]
    fn only_a_backlog_that_stops_moving_is_an_outage() {
        let mut client = Client::default();
        let warned = (0..300).filter(|&second| {
            client.stats.sender.stored = u64::from(second >= 100);
            client.stats.sender.delivered = second.clamp(100, 200);
            client.kinds(second, Check::Periodic) == [("outage", 1)]
        });
        assert_eq!(warned.collect::<Vec<_>>(), [215, 275]);
    }

    #[test]
    fn a_blocked_topic_is_named_while_others_flow_and_when_it_resumes() {
        let seen = Client::default()
            .run(|second| Vec::from_iter((second < 90).then(|| queue("audit", None, second))));
        let blocked = |seconds: u64| {
            let cause = "no leader; retrying, with 1 record in the spool";
            (seconds, format!("cannot deliver to topic audit for {seconds} s: {cause}"))
        };
        let resumed = (90, "topic audit is no longer blocked".to_owned());
        assert_eq!(seen, [blocked(10), blocked(70), resumed]);
    }

    #[test]
    fn short_blocks_are_silent_and_repeated_ones_are_rate_limited() {
        let every = |period: u64| {
            let queue = move |age| (age < period - 1).then(|| queue("audit", None, age));
            let seen = Client::default().run(|second| Vec::from_iter(queue(second % period)));
            seen.into_iter().map(|(second, _)| second).collect::<Vec<_>>()
        };
        assert_eq!(every(10), [0; 0]);
        assert_eq!(every(20), [10, 19, 70, 79, 130, 139, 190, 199]);
    }

    #[test]
    fn many_blocked_partitions_cause_one_warning_and_no_false_all_clear() {
        let seen = Client::default().run(|second| {
            // From second 20, they push the other topic out of the list.
            let partitions = (0..1_000).filter(|_| second >= 20);
            let partitions = partitions.map(|number| queue("orders", Some(number), second + 1));
            partitions.chain([queue("audit", None, second)]).collect()
        });
        assert_eq!(seen.iter().map(|(second, _)| *second).collect::<Vec<_>>(), [10, 20, 80, 140]);
        assert!(seen[1].1.contains("topic orders partition 0 and other partitions"), "{seen:?}");
    }
}
