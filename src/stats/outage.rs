//! Notices the end of an outage that the application was warned of.

use std::time::Duration;

use crate::primitives::ids::Moment;
use crate::primitives::plural::counted;
use crate::stats::Health;

/// An outage of one destination.
pub(crate) struct Outage {
    /// When the first warning was issued, and how long the outage had lasted by then.
    warned_at: Moment,
    delay: Duration,
    /// The number of records that had been sent by then.
    sent: u64,
}

impl Outage {
    pub(crate) fn new(health: &Health, now: Moment) -> Self {
        let delay = health.problems.iter().filter_map(|problem| problem.delay).max();
        Self { warned_at: now, delay: delay.unwrap_or_default(), sent: sent(health) }
    }

    /// A connection alone proves nothing, and neither does a backlog that was dropped.
    pub(crate) fn is_over(&self, health: &Health) -> bool {
        let is_delayed = health.problems.iter().any(|problem| problem.delay.is_some());
        !is_delayed && sent(health) > self.sent
    }

    /// Says that it is over. The counts are the client's totals, because losses can begin before
    /// an outage is noticed. `refused` is the number of refused log calls.
    pub(crate) fn describe_end(&self, health: &Health, refused: u64, now: Moment) -> String {
        let seconds = now.since(self.warned_at).saturating_add(self.delay).as_secs();
        // Scripts search standard error for "lost" and "refused", so only a loss has these words.
        let losses = match (health.losses.total(), refused) {
            (0, 0) if health.stats.sender.unconfirmed > 0 => "with no known loss".to_owned(),
            (0, 0) => "with no loss".to_owned(),
            (lost, refused) => format!(
                "but this client has lost {} and refused {} so far",
                counted(lost, "record"),
                counted(refused, "call")
            ),
        };
        format!("delivery has resumed after {seconds} s, {losses}")
    }
}

fn sent(health: &Health) -> u64 {
    let sender = &health.stats.sender;
    sender.delivered + sender.unconfirmed + sender.adopted_delivered
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stats::problem::{Problem, ProblemKind};
    use crate::stats::{Counters, Snapshot};

    fn health(change: impl FnOnce(&mut Snapshot)) -> Health {
        let mut stats = Snapshot::default();
        change(&mut stats);
        Counters::default().assess(stats, None, Moment(0))
    }

    fn stalled(delivered: u64) -> Health {
        let delay = Duration::from_secs(15);
        let problems = vec![Problem::delaying(ProblemKind::Stalled, String::new(), delay)];
        Health { problems, ..health(|stats| stats.sender.delivered = delivered) }
    }

    #[test]
    fn an_outage_is_over_once_records_flow_without_a_delay() {
        let outage = Outage::new(&stalled(5), Moment(0));
        assert!(!outage.is_over(&stalled(6)));
        assert!(!outage.is_over(&health(|stats| stats.sender.delivered = 5)));
        assert!(outage.is_over(&health(|stats| stats.sender.delivered = 6)));
    }

    #[test]
    fn the_end_of_an_outage_never_hides_a_loss() {
        let outage = Outage::new(&stalled(0), Moment(0));
        let later = Moment(0).after(Duration::from_secs(45));
        let dropped = health(|stats| stats.sender.dropped = vec![("quota", 7)]);
        for (health, refused, expected) in [
            (health(|_| {}), 0, "with no loss"),
            (health(|stats| stats.sender.unconfirmed = 1), 0, "with no known loss"),
            (health(|_| {}), 1, "but this client has lost 0 records and refused 1 call so far"),
            (dropped, 0, "but this client has lost 7 records and refused 0 calls so far"),
        ] {
            let expected = format!("delivery has resumed after 60 s, {expected}");
            assert_eq!(outage.describe_end(&health, refused, later), expected);
        }
    }
}
