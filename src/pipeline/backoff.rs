//! Exponential backoff with jitter.
//!
//! See Marc Brooker, "Exponential Backoff And Jitter" (AWS Architecture Blog, 2015).

use std::time::Duration;

use fastrand::Rng;

/// The bounds of a backoff delay.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The upper bound of the first delay.
    pub(super) shortest: Duration,
    /// The upper bound of all delays.
    pub(super) longest: Duration,
}

impl Limits {
    /// Returns the upper bound of the delay after `failures` consecutive failures.
    pub(super) fn ceiling(self, failures: u32) -> Duration {
        let factor = 1u32.checked_shl(failures).unwrap_or(u32::MAX);
        self.shortest.saturating_mul(factor).min(self.longest)
    }

    /// Returns a random delay between half of `ceiling(failures)` and all of it. Use this where an
    /// immediate retry would fail.
    pub(super) fn half_jitter(self, failures: u32, random: &mut Rng) -> Duration {
        self.ceiling(failures).mul_f64(0.5 + random.f64() / 2.0)
    }
}

/// The backoff between retries of a request. The values are the defaults of `retry.backoff.ms` and
/// `retry.backoff.max.ms` in Kafka's Java producer.
pub(super) const RETRY: Limits =
    Limits { shortest: Duration::from_millis(100), longest: Duration::from_secs(1) };

/// The state of an exponential backoff: the number of consecutive failures.
#[derive(Clone, Debug, Default)]
pub(super) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// Returns the upper bound of the next delay, and doubles it for the following one.
    pub(super) fn next_ceiling(&mut self, limits: Limits) -> Duration {
        let ceiling = limits.ceiling(self.failures);
        self.failures = self.failures.saturating_add(1);
        ceiling
    }

    /// Returns a random delay between zero and the next upper bound. This "full jitter" spreads the
    /// reconnects of many clients evenly.
    pub(super) fn next_delay(&mut self, limits: Limits, random: &mut Rng) -> Duration {
        self.next_ceiling(limits).mul_f64(random.f64())
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failures > 0
    }

    pub(super) fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits =
        Limits { shortest: Duration::from_millis(100), longest: Duration::from_secs(10) };

    #[test]
    fn the_ceiling_doubles_up_to_the_longest_and_the_jitter_is_full() {
        let mut random = Rng::with_seed(3);
        for step in 0..64u32 {
            let ceiling = 0.1 * 2f64.powi(step.min(7) as i32);
            let ceiling = ceiling.min(10.0);
            let delays: Vec<f64> = (0..200)
                .map(|_| Backoff { failures: step }.next_delay(LIMITS, &mut random).as_secs_f64())
                .collect();
            let longest = delays.iter().copied().fold(0.0, f64::max);
            let shortest = delays.iter().copied().fold(f64::MAX, f64::min);
            assert!(longest <= ceiling && longest > 0.9 * ceiling, "step {step}: {longest}");
            assert!(shortest < 0.1 * ceiling, "step {step}: {shortest} is no full jitter");
        }
    }

    #[test]
    fn a_reset_restores_the_shortest_delay() {
        let mut random = Rng::with_seed(4);
        let mut backoff = Backoff { failures: 20 };
        backoff.reset();
        assert!(backoff.next_delay(LIMITS, &mut random) <= LIMITS.shortest);
    }
}
