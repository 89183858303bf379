//! Decides what is wrong with a client.
//!
//! [`HealthCheck::assess`] is the only place that does. Warnings, `top`, the status page, `doctor`
//! and the metrics present its result, so they cannot disagree.
//!
//! docs/monitoring.md lists the problems for users. Most have a threshold, and cause a warning:
//!
//! | Problem | Threshold | Warning |
//! |---|---|---|
//! | `exited` | An orphan, or a sidecar's spool for a former URL | `undelivered`, at exit |
//! | `silent` | Outdated statistics, which only the tools can notice | |
//! | `offline` | Since the start, or for [`GRACE`] | `outage`, if records wait |
//! | `full` | [`FULL_PERCENT`] of the shared quota | `outage`* |
//! | `no_disk`, `unsafe` | | `crash_safety` |
//! | `blocked` | [`GRACE`] | `outage`*, then `resumed` |
//! | `errors` | Error responses to the oldest record for [`GRACE`] | `outage`* |
//! | `errors` | A rejection within [`LOSS_WINDOW`] | `dropped` |
//! | `errors` | A web page as the response | `configuration` |
//! | `stalled` | [`STALL`], without an error response | `outage` |
//! | `losing` | A refusal or loss within [`LOSS_WINDOW`] | `refused`, `dropped` |
//! | `source` | | In the sidecar's log |
//! | `degraded` | Failing servers for [`GRACE`]; see `degradation` for the lag | `degraded`* |
//!
//! \* Only once the problem has lasted for `monitor::DELAY_MIN`.

use std::time::Duration;

use crate::primitives::ids::Moment;
use crate::primitives::sort;
use crate::primitives::vec_map::VecMap;
use crate::stats::advice::{self, LossAdvice};
use crate::stats::blocked::BlockedQueue;
use crate::stats::degradation::Degradation;
use crate::stats::delivery::Delivery;
use crate::stats::losses::{LossKind, LossReason, Losses};
use crate::stats::onset::{GRACE, Onset};
use crate::stats::problem::{Problem, ProblemKind};
use crate::stats::storage::StorageErrors;
use crate::stats::{OBSTACLES_MAX, ReceiverStats, SenderStats, Snapshot};
use crate::sys::fs::descriptor;

/// A backlog that does not move for this long is a problem, even without an error.
const STALL: Duration = Duration::from_secs(15);
/// How long a loss remains a problem.
const LOSS_WINDOW: Duration = Duration::from_secs(300);
/// The percentage of its quota at which a spool is reported as full. From there on, the policies
/// that never drop accepted records admit only WARN and above.
pub const FULL_PERCENT: u128 = 90;

/// The input of a health check.
pub(crate) struct Observation<'a> {
    pub stats: &'a Snapshot,
    pub losses: &'a Losses,
    /// How much more the spool can take beside the others of its quota, if that is known.
    pub room_bytes: Option<u64>,
    pub blocked: &'a [BlockedQueue],
    pub delivery: &'a Delivery,
    /// A sidecar's sources that cannot work, each with its cause.
    pub failed_sources: &'a [String],
    pub storage_errors: &'a StorageErrors,
}

/// Derives a client's problems from its statistics. It keeps state between checks, to tell lasting
/// problems from brief interruptions.
#[derive(Debug, Default)]
pub(crate) struct HealthCheck {
    /// The number of records sent at the previous check.
    sent: u64,
    /// The number of retries at the previous check.
    retries: u64,
    /// Whether a server has ever been reached.
    has_connected: bool,
    /// When the client last became disconnected and stopped sending.
    disconnected: Onset,
    /// When the backlog stopped moving.
    stalled: Onset,
    full: Onset,
    oldest: Oldest,
    losses: RecentCounts<LossKind>,
    refusals: RecentCounts,
    degradation: Degradation,
}

/// Tracks how long the same record has been the oldest in the backlog. The record's timestamp
/// serves only to recognize it: it is the time of the logged event, which may be long before the
/// record was spooled.
#[derive(Debug, Default)]
struct Oldest {
    timestamp_ms: u64,
    since: Moment,
    /// The retry count at the time when this record became the oldest.
    retries: u64,
}

/// Tracks when each counter last increased, to tell whether that was within [`LOSS_WINDOW`].
#[derive(Debug)]
pub(crate) struct RecentCounts<K = &'static str>(VecMap<K, (u64, Moment)>);

impl<K> Default for RecentCounts<K> {
    fn default() -> Self {
        Self(VecMap::new())
    }
}

impl<K: Ord> RecentCounts<K> {
    pub(crate) fn has_risen(&mut self, key: K, total: u64, now: Moment) -> bool {
        let (known, risen_at) = self.0.get_or_insert(key, (0, now));
        if total > *known {
            *known = total;
            *risen_at = now;
        }
        total > 0 && now.since(*risen_at) < LOSS_WINDOW
    }
}

impl HealthCheck {
    /// Returns the current problems, most serious first. Call it about once a second.
    pub(crate) fn assess(&mut self, observed: &Observation<'_>, now: Moment) -> Vec<Problem> {
        let stats = observed.stats;
        let mut problems = self.delivery(observed, now);
        let degraded =
            self.degradation.assess(&stats.sender, observed.delivery, problems.is_empty(), now);
        if problems.iter().all(|problem| problem.kind != ProblemKind::Offline) {
            problems.extend(degraded.into_iter().map(|it| Problem::new(ProblemKind::Degraded, it)));
        }

        problems.extend(self.spool_usage(observed, now));
        problems.extend(self.recent_losses(observed, now));
        let hazards =
            hazards(stats, observed.storage_errors).into_iter().filter(|hazard| hazard.is_current);
        problems.extend(hazards.map(|hazard| Problem::new(hazard.kind, hazard.message)));
        let web_page = observed.delivery.web_page_warning();
        problems.extend(web_page.map(|message| Problem::new(ProblemKind::Errors, message)));
        let sources = observed.failed_sources.iter();
        problems.extend(sources.map(|message| Problem::new(ProblemKind::Source, message)));

        sort::by_key(&mut problems, |problem| problem.kind);
        problems
    }

    /// Why records are not being delivered. Only the most specific explanation is returned.
    fn delivery(&mut self, observed: &Observation<'_>, now: Moment) -> Vec<Problem> {
        let sender = &observed.stats.sender;
        let sent = sender.delivered + sender.unconfirmed + sender.adopted_delivered;
        if sent != self.sent {
            self.sent = sent;
            self.has_connected = true;
            self.disconnected = Onset::default();
            self.stalled = Onset::default();
        }

        let is_connected = sender.receivers.iter().any(|server| server.is_connected);
        self.has_connected |= is_connected;
        let disconnected_for = self.disconnected.update(!is_connected, now);
        let stalled_for = self.stalled.update(sender.stored > 0, now);
        let retried_for = self.retried_for(sender, now);
        let cause = cause(sender);

        let has_never_worked =
            !self.has_connected && sender.receivers.iter().all(|server| server.failures > 0);
        if let (Some(delay), Some(cause)) = (disconnected_for, &cause)
            && (delay >= GRACE || has_never_worked)
        {
            return vec![Problem::delaying(ProblemKind::Offline, cause.clone(), delay)];
        }

        let blocked = observed.blocked.iter().filter(|queue| queue.blocked_for >= GRACE);
        let blocked: Vec<Problem> = blocked.map(Problem::blocked).collect();
        if !blocked.is_empty() {
            return blocked;
        }

        let errors = observed.delivery.error_responses();
        let problem = match (retried_for, errors, retried_for.max(stalled_for)) {
            (Some(delay), Some(errors), _) if delay >= GRACE => {
                Problem::delaying(ProblemKind::Errors, errors, delay)
            }
            (_, _, Some(delay)) if delay >= STALL => {
                let cause = cause.unwrap_or_else(|| NO_ACKNOWLEDGEMENT.to_owned());
                Problem::delaying(ProblemKind::Stalled, cause, delay)
            }
            _ => return Vec::new(),
        };
        vec![problem]
    }

    /// Returns how long the same record has been the oldest in the backlog, or `None` if nothing
    /// was retried in that time. This detects a record that keeps failing while newer ones are
    /// delivered.
    fn retried_for(&mut self, sender: &SenderStats, now: Moment) -> Option<Duration> {
        let retries = std::mem::replace(&mut self.retries, sender.retries);
        if sender.oldest_ms != self.oldest.timestamp_ms {
            self.oldest = Oldest { timestamp_ms: sender.oldest_ms, since: now, retries };
        }

        let is_waiting = sender.stored > 0 && sender.oldest_ms != 0;
        (is_waiting && sender.retries > self.oldest.retries).then(|| now.since(self.oldest.since))
    }

    fn recent_losses(&mut self, observed: &Observation<'_>, now: Moment) -> Vec<Problem> {
        let Observation { stats, losses, delivery, .. } = *observed;
        let advice = LossAdvice { stats, losses, delivery };

        let mut problems = Vec::new();
        for (kind, total) in losses.iter() {
            let is_hazard = kind.reason == LossReason::RingTruncated;
            if !is_hazard && self.losses.has_risen(kind, total, now) {
                problems.push(advice.problem(kind, total));
            }
        }
        for &(reason, total) in &stats.refused {
            if self.refusals.has_risen(reason, total, now) {
                let message = advice::describe_refusals(reason, total);
                problems.push(Problem::new(ProblemKind::Losing, message));
            }
        }
        problems
    }

    fn spool_usage(&mut self, observed: &Observation<'_>, now: Moment) -> Option<Problem> {
        let quota_bytes = observed.stats.spool_bytes_max;
        let backlog_bytes = observed.stats.sender.stored_bytes;
        // The empty segments of healthy workers can take up a small quota too. So the other spools
        // count only once this backlog has used half of the room that they leave.
        let used_bytes = match observed.room_bytes {
            Some(room) if backlog_bytes > room => {
                backlog_bytes.max(quota_bytes.saturating_sub(room))
            }
            _ => backlog_bytes,
        };

        let percent = (u128::from(used_bytes) * 100).checked_div(quota_bytes.into()).unwrap_or(0);
        let delay = self.full.update(percent >= FULL_PERCENT, now)?;
        let message = format!(
            "the spool is {percent} % full; check the destination or raise spool.bytes_max"
        );
        Some(Problem::delaying(ProblemKind::Full, message, delay))
    }
}

pub(super) const NO_ACKNOWLEDGEMENT: &str = "no acknowledgement from the destination";

/// The known errors of discovery, credentials and servers.
pub(super) fn cause(sender: &SenderStats) -> Option<String> {
    let errors = sender
        .global_failures()
        .cloned()
        .chain(sender.failing_servers().map(ReceiverStats::failure));
    errors.take(OBSTACLES_MAX).reduce(|all, next| format!("{all}, {next}"))
}

/// A condition under which a crash or restart can lose records, such as a spool that is only in
/// memory.
pub(super) struct Hazard {
    kind: ProblemKind,
    /// Tells the conditions apart, since the message of one can change.
    pub name: &'static str,
    pub message: String,
    /// How many times the condition has arisen. It is 1 for a permanent condition.
    pub total: u64,
    is_current: bool,
}

impl Hazard {
    fn lasting(name: &'static str, message: &str) -> Self {
        let message = message.to_owned();
        Self { kind: ProblemKind::Unsafe, name, message, total: 1, is_current: true }
    }
}

/// Returns the conditions that have arisen.
pub(super) fn hazards(stats: &Snapshot, errors: &StorageErrors) -> Vec<Hazard> {
    let mut hazards = Vec::new();
    if stats.spool_memory_mode || stats.spool_memory_entries > 0 {
        let root = errors.spool_root.to_string_lossy();
        let place = if root.is_empty() { String::new() } else { format!(" in {root}") };
        let risk = format!("cannot write the spool{place}, so a crash would lose records");
        hazards.push(Hazard {
            kind: ProblemKind::NoDisk,
            name: "spool",
            message: with_error(&risk, &errors.spool),
            total: stats.spool_memory_entries,
            is_current: stats.spool_memory_mode,
        });
    }

    if stats.arena_is_private {
        let risk = "cannot create the ring file, so a crash would lose recent records";
        hazards.push(Hazard::lasting("private", &with_error(risk, &errors.rings)));
    }
    if let Some(message) = &errors.fallback {
        hazards.push(Hazard::lasting("fallback", message));
    }
    if stats.arena_is_lost {
        // On a copy-on-write file system, even a write to allocated space needs a new block.
        let message = "the ring file was truncated or its disk was full, and an unknown number of \
                       recent records was lost";
        hazards.push(Hazard::lasting("truncated", message));
    }
    if stats.spool_is_ephemeral {
        let message = "systemd deletes the spool of a dynamic user when the service stops; set \
                       StateDirectory= in the unit";
        hazards.push(Hazard::lasting("ephemeral", message));
    }
    hazards
}

fn with_error(risk: &str, error: &str) -> String {
    if error.is_empty() {
        return risk.to_owned();
    }
    if descriptor::is_exhaustion(error) {
        return format!(
            "{risk}; the process has too many open files, so raise its limit (ulimit -n) or open \
             fewer clients"
        );
    }
    format!("{risk}: {error}")
}

/// Returns `1 record` or `2 records`.
pub fn records(count: u64) -> String {
    format!("{count} record{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stats::delivery::{Condition, FailureCause, ServerFailure};

    fn error_response() -> ServerFailure {
        let message = "HTTP 429".to_owned();
        ServerFailure { address: String::new(), cause: FailureCause::ErrorResponse, message }
    }

    fn states(mut change: impl FnMut(u64, &mut Snapshot)) -> Vec<(u64, &'static str)> {
        states_with(|second, stats, _| change(second, stats))
    }

    /// Runs a check in each of 400 seconds. Returns when the most serious problem changed, and to
    /// what.
    fn states_with(
        mut change: impl FnMut(u64, &mut Snapshot, &mut Delivery),
    ) -> Vec<(u64, &'static str)> {
        let (mut check, mut stats) = (HealthCheck::default(), Snapshot::default());
        let mut delivery = Delivery::default();
        let server = ReceiverStats { is_connected: true, ..ReceiverStats::default() };
        stats.sender.receivers.push(server);
        let mut states = vec![(0, "ok")];
        for second in 0..400 {
            change(second, &mut stats, &mut delivery);
            let observed = Observation {
                stats: &stats,
                losses: &Losses::of(&stats),
                room_bytes: None,
                blocked: &[],
                delivery: &delivery,
                failed_sources: &[],
                storage_errors: &StorageErrors::default(),
            };
            let problems = check.assess(&observed, Moment(0).after(Duration::from_secs(second)));
            let state = problems.first().map_or("ok", |problem| problem.kind.name());
            if states.last().unwrap().1 != state {
                states.push((second, state));
            }
        }
        states.split_off(1)
    }

    #[test]
    fn a_moving_backlog_is_healthy_despite_old_errors_and_reconnects() {
        let states = states_with(|second, Snapshot { sender, .. }, delivery| {
            (sender.stored, sender.delivered, sender.retries) = (9, second + 1, second);
            sender.oldest_ms = second + 1;
            let server = &mut sender.receivers[0];
            (server.is_connected, server.failures) = (false, 1);
            server.last_failure = error_response().message;
            delivery.failures = vec![error_response()];
        });
        assert_eq!(states, []);
    }

    #[test]
    fn error_responses_are_a_problem_until_the_backlog_moves() {
        let states = states_with(|second, Snapshot { sender, .. }, delivery| {
            let is_waiting = (10..50).contains(&second);
            (sender.stored, sender.oldest_ms) = (is_waiting.into(), is_waiting.into());
            // A single retry, as with a long Retry-After.
            sender.retries = (second >= 10).into();
            delivery.failures = vec![error_response()];
        });
        assert_eq!(states, [(12, "errors"), (50, "ok")]);
    }

    #[test]
    fn a_silent_server_stalls_and_a_dead_one_is_offline() {
        let states = states(|second, Snapshot { sender, .. }| {
            sender.stored = (second >= 10).into();
            let server = &mut sender.receivers[0];
            if second >= 100 {
                (server.is_connected, server.last_failure) = (false, "refused".to_owned());
            }
        });
        assert_eq!(states, [(25, "stalled"), (102, "offline")]);
    }

    #[test]
    fn a_retried_record_is_a_stall_even_while_others_are_delivered() {
        let states = states(|second, Snapshot { sender, .. }| {
            (sender.stored, sender.oldest_ms) = (1, 1);
            (sender.delivered, sender.retries) = (second, second);
        });
        assert_eq!(states, [(15, "stalled")]);
    }

    #[test]
    fn a_failing_server_degrades_after_the_grace_period_and_an_unused_one_does_not() {
        let states = states_with(|second, _, delivery| {
            let other = match second {
                10 | 20..30 => Condition::Down,
                40..50 => Condition::Degraded,
                50..60 => Condition::Removed,
                _ => Condition::Idle,
            };
            delivery.servers = [("a".to_owned(), Condition::Up), ("b".to_owned(), other)].into();
            delivery.is_on_standby = (70..80).contains(&second);
        });
        let expected = [20, 40, 70].map(|start| [(start + 2, "degraded"), (start + 10, "ok")]);
        assert_eq!(states, expected.concat());
    }

    #[test]
    fn a_lag_degrades_only_while_it_grows() {
        let states = states_with(|second, Snapshot { sender, .. }, delivery| {
            (sender.stored, sender.delivered) = (1, second + 1);
            // A fifth of the input gets through for 100 s, then all of it, then more.
            let lag_ms = 800 * second.min(100) - 400 * second.saturating_sub(200);
            delivery.lag = Some(Duration::from_millis(lag_ms));
        });
        assert_eq!(states, [(13, "degraded"), (105, "ok")]);
    }

    #[test]
    fn broken_discovery_and_credentials_degrade_until_they_are_repaired() {
        let states = states(|second, Snapshot { sender, .. }| {
            let error = |from| "gone".repeat((from..from + 10).contains(&second).into());
            (sender.discovery_failure, sender.credentials_failure) = (error(10), error(30));
        });
        assert_eq!(states, [(10, "degraded"), (20, "ok"), (30, "degraded"), (40, "ok")]);
    }

    #[test]
    fn a_loss_is_a_problem_for_five_minutes() {
        let states =
            states(|second, stats| stats.refused = vec![("ring_full", second.min(20) / 10)]);
        assert_eq!(states, [(10, "losing"), (320, "ok")]);
    }

    #[test]
    fn a_shared_quota_is_full_only_for_a_process_with_a_backlog() {
        let is_full = |backlog_bytes, room_bytes| {
            let mut stats = Snapshot { spool_bytes_max: 1_000, ..Snapshot::default() };
            stats.sender.stored_bytes = backlog_bytes;
            let counters = crate::stats::Counters::default();
            let health = counters.assess(stats, Some(room_bytes), Moment(0));
            health.problems.iter().any(|problem| problem.kind == ProblemKind::Full)
        };
        assert!(is_full(200, 100));
        assert!(!is_full(200, 101));
        assert!(!is_full(5, 50));
    }

    #[test]
    fn the_most_serious_problem_comes_first() {
        let states = states(|second, stats| {
            stats.arena_is_private = second >= 1;
            stats.spool_memory_mode = second >= 2;
            (stats.spool_bytes_max, stats.sender.stored_bytes) = (100, second);
        });
        assert_eq!(states, [(1, "unsafe"), (2, "no_disk"), (90, "full")]);
    }
}
