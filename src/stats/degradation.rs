//! Finds the margins that a client has lost while its records still flow.

use std::time::Duration;

use crate::primitives::ids::Moment;
use crate::stats::delivery::{Condition, Delivery};
use crate::stats::onset::{GRACE, Onset};
use crate::stats::{OBSTACLES_MAX, ReceiverStats, SenderStats};

/// A shorter lag is not a problem, even if it grows.
const LAG_MIN: Duration = Duration::from_secs(10);
/// The lag is compared with its value one to two of these intervals ago.
const LAG_INTERVAL: Duration = Duration::from_secs(5);
/// The least increase that counts as growth. A constant lag varies by less.
const LAG_GROWTH_MIN: Duration = Duration::from_millis(500);

/// The state that tells lasting degradation from a brief failover or a burst.
#[derive(Debug, Default)]
pub(super) struct Degradation {
    failing: Onset,
    /// The lag at the start of the previous and of the current interval.
    lags: [Option<Duration>; 2],
    interval_started_at: Moment,
}

impl Degradation {
    /// Describes each lost margin. `is_delivering` is false while another problem says why records
    /// do not flow, which then covers failing servers and the lag.
    pub(super) fn assess(
        &mut self,
        sender: &SenderStats,
        delivery: &Delivery,
        is_delivering: bool,
        now: Moment,
    ) -> Vec<String> {
        let mut messages = Vec::new();
        let servers = failing_servers(sender, delivery);
        if self.failing.update(servers.is_some(), now) >= Some(GRACE) {
            messages.extend(servers);
        }

        messages.extend(self.growing_lag(delivery.lag.filter(|_| is_delivering), now));

        if !sender.discovery_failure.is_empty() {
            messages.push(format!("the known servers stay in use: {}", sender.discovery_failure));
        }
        if !sender.credentials_failure.is_empty() {
            let cause = &sender.credentials_failure;
            messages.push(format!("the previous credentials stay in use: {cause}"));
        }
        messages
    }

    fn growing_lag(&mut self, lag: Option<Duration>, now: Moment) -> Option<String> {
        let Some(lag) = lag else {
            self.lags = [None; 2];
            return None;
        };

        if now.since(self.interval_started_at) >= LAG_INTERVAL {
            self.lags = [self.lags[1], Some(lag)];
            self.interval_started_at = now;
        }

        let is_growing = lag >= LAG_MIN && lag >= self.lags[0]? + LAG_GROWTH_MIN;
        is_growing.then(|| {
            "the lag keeps growing: records arrive faster than the destination takes them"
                .to_owned()
        })
    }
}

/// Describes the servers that fail while others work.
fn failing_servers(sender: &SenderStats, delivery: &Delivery) -> Option<String> {
    let count = |wanted: &[Condition]| {
        delivery.servers.values().filter(|condition| wanted.contains(condition)).count()
    };
    let down = count(&[Condition::Down]);
    let working = count(&[Condition::Up, Condition::Idle, Condition::Degraded]);

    let summary = if working == 0 {
        return None;
    } else if delivery.is_on_standby {
        "the standby is in use".to_owned()
    } else if down > 0 {
        let verb = if down == 1 { "is" } else { "are" };
        format!("{down} of {} servers {verb} failing", down + working)
    } else if count(&[Condition::Degraded]) > 0 {
        "some connections are failing".to_owned()
    } else {
        return None;
    };

    let failing = sender.receivers.iter().filter(|server| {
        let condition = delivery.servers.get(&server.address);
        matches!(condition, Some(Condition::Down | Condition::Degraded))
    });
    let causes = Vec::from_iter(failing.take(OBSTACLES_MAX).map(ReceiverStats::failure));
    Some(if causes.is_empty() { summary } else { format!("{summary}: {}", causes.join(", ")) })
}
