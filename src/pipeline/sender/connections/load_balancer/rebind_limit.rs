//! The limits after which a lane rebinds.

use std::time::Duration;

use fastrand::Rng;

use crate::pipeline::sender::connections::load_balancer::Options;
use crate::primitives::ids::Moment;

/// The bytes, records and time that a connection may use before its lane rebinds. The limits
/// are randomized for each connection.
#[derive(Clone, Debug, Default)]
pub(super) struct RebindLimit {
    bytes: Option<u64>,
    records: Option<u64>,
    spent_bytes: u64,
    spent_records: u64,
    until: Option<Moment>,
    /// Replaces `until` once the connection has carried a batch.
    until_if_used: Option<Moment>,
}

impl RebindLimit {
    pub(super) fn draw(now: Moment, options: &Options, random: &mut Rng) -> Self {
        let mut limit = Self {
            bytes: options.rebind_bytes.map(|bytes| jittered(bytes, random)),
            records: options.rebind_records.map(|records| jittered(records, random)),
            ..Self::default()
        };

        if let Some(interval) = options.rebind_interval {
            let nanoseconds = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX);
            let lifetime = Duration::from_nanos(jittered(nanoseconds, random));
            limit.until = Some(now.after(lifetime));

            if let Some(shorter) = options.rebind_interval_if_used.filter(|it| *it < interval) {
                let share = shorter.div_duration_f64(interval);
                limit.until_if_used = Some(now.after(lifetime.mul_f64(share)));
            }
        }
        limit
    }

    pub(super) fn spend(&mut self, bytes: u32, records: u32) {
        self.spent_bytes += u64::from(bytes);
        self.spent_records += u64::from(records);
        if let Some(until) = self.until_if_used.take() {
            self.until = self.until.min(Some(until));
        }
    }

    /// Takes back an estimate that was passed to `spend`.
    pub(super) fn refund(&mut self, bytes: u32, records: u32) {
        self.spent_bytes = self.spent_bytes.saturating_sub(u64::from(bytes));
        self.spent_records = self.spent_records.saturating_sub(u64::from(records));
    }

    /// Ends the connection's allowed lifetime at `now`, so that its lane is due to rebind.
    pub(super) fn exhaust(&mut self, now: Moment) {
        self.until = Some(now);
    }

    pub(super) fn until(&self) -> Option<Moment> {
        self.until
    }

    pub(super) fn is_spent(&self, now: Moment) -> bool {
        self.bytes.is_some_and(|limit| self.spent_bytes >= limit)
            || self.records.is_some_and(|limit| self.spent_records >= limit)
            || self.until.is_some_and(|until| now >= until)
    }
}

/// Returns `value` times a random factor between 0.85 and 1.15, but at least 1.
fn jittered(value: u64, random: &mut Rng) -> u64 {
    ((value as f64 * (0.85 + 0.3 * random.f64())) as u64).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_connection_that_has_carried_a_batch_has_the_shorter_interval() {
        let options = Options {
            rebind_interval: Some(Duration::from_secs(300)),
            rebind_interval_if_used: Some(Duration::from_secs(60)),
            ..Options::default()
        };
        let at = |seconds| Moment(0).after(Duration::from_secs(seconds));
        let mut limit = RebindLimit::draw(at(0), &options, &mut Rng::with_seed(1));
        assert!(!limit.is_spent(at(250)) && limit.is_spent(at(350)));
        limit.spend(1, 1);
        assert!(!limit.is_spent(at(50)) && limit.is_spent(at(70)));
    }

    #[test]
    fn the_first_limit_that_is_reached_makes_a_rebind_due() {
        let options = Options {
            rebind_bytes: Some(1000),
            rebind_records: Some(100),
            rebind_interval: Some(Duration::from_secs(10)),
            ..Options::default()
        };
        let fresh = RebindLimit::draw(Moment(0), &options, &mut Rng::with_seed(1));
        assert!(!fresh.is_spent(Moment(0)));
        let spent = |bytes, records| {
            let mut rebind_limit = fresh.clone();
            rebind_limit.spend(bytes, records);
            rebind_limit.is_spent(Moment(0))
        };
        assert!(!spent(849, 84));
        assert!(spent(1150, 0));
        assert!(spent(0, 115));
        assert!(!fresh.is_spent(Moment(8_400_000_000)));
        assert!(fresh.is_spent(Moment(11_600_000_000)));
    }

    #[test]
    fn jitter_spreads_by_fifteen_per_cent_each_way() {
        let mut random = Rng::with_seed(9);
        let drawn: Vec<u64> = (0..1000).map(|_| jittered(1000, &mut random)).collect();
        assert!(drawn.iter().all(|value| (850..=1150).contains(value)));
        assert!(drawn.iter().any(|value| *value < 870) && drawn.iter().any(|value| *value > 1130));
        assert_eq!(jittered(0, &mut random), 1);
    }
}
