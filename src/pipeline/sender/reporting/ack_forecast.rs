//! Estimates until when the next acknowledgement is due, for log calls that wait for room.
//!
//! On a slow link, one request can take longer than `ring.full_deadline`. The destination still
//! counts as acknowledging then, while one that falls silent on a fast link soon does not.

use std::time::Duration;

use crate::config::Settings;
use crate::pipeline::sender::connections::load_balancer::AckHistogram;
use crate::primitives::ids::Moment;

/// The next acknowledgement may take this many times as long as the latest. A new connection's
/// second batch is four times as large as its first.
const LATENCY_FACTOR: u32 = 5;

#[derive(Default)]
pub(crate) struct AckForecast {
    delivered: u64,
    latencies: AckHistogram,
}

impl AckForecast {
    /// Returns when the next acknowledgement is overdue, or `None` if nothing was delivered since
    /// the last call. `delivered` and `latencies` are the totals so far.
    pub(crate) fn update(
        &mut self,
        settings: &Settings,
        now: Moment,
        delivered: u64,
        latencies: AckHistogram,
    ) -> Option<Moment> {
        if delivered == self.delivered {
            return None;
        }

        let count = |it: &AckHistogram| it.batches.iter().sum::<u64>();
        // The totals start again if the sender is restarted.
        let batches = count(&latencies).saturating_sub(count(&self.latencies));
        let time = latencies.time.saturating_sub(self.latencies.time);
        let latency = time.checked_div(batches as u32).unwrap_or(Duration::ZERO);

        self.delivered = delivered;
        self.latencies = latencies;
        let longest = (latency * LATENCY_FACTOR).min(settings.acknowledgement_deadline());
        Some(now.after(longest.max(settings.ring.full_deadline)))
    }
}
