//! Everything that a receiver's metrics, status page and readiness check show.

use std::time::Duration;

use crate::receiver::Observer;
use crate::receiver::stats::Stats;
use crate::stats::Health;
use crate::stats::problem::{Problem, ProblemKind};

/// A receiver's statistics and health.
pub struct Status {
    /// The counters since the start.
    pub stats: Stats,
    /// The current problems, including those of a relay's next hop.
    pub problems: Vec<Problem>,
    /// Why the receiver cannot take batches, if it cannot.
    pub unready_cause: Option<String>,
    /// The time since each topic's latest batch arrived.
    pub silences: Vec<(String, Duration)>,
    /// Batches that a relay has left with their producers because its next hop took no records.
    pub deferred: u64,
    /// The health of a relay's sender.
    pub sender: Option<Health>,
}

impl Status {
    /// Returns the current status of the receiver that `observer` reads.
    pub fn of(observer: &Observer) -> Self {
        let (stats, now) = (observer.stats(), observer.clock.moment());
        let Observer { counters, forwarding, .. } = observer;

        let unready_cause = counters.unready_cause(now);
        let sender = forwarding.as_ref().map(|relay| relay.health(now));

        let mut problems = counters.problems(now);
        if let Some(health) = &sender {
            problems.extend(health.problems.iter().cloned());
        } else if let Some(cause) = &unready_cause {
            problems.push(Problem::new(ProblemKind::Errors, cause));
        }

        let deferred = counters.deferred.value();
        Self { stats, problems, unready_cause, silences: counters.silences(now), deferred, sender }
    }
}
