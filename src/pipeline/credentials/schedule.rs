//! Decides when credentials are fetched again.
//!
//! * Those with a lifetime are renewed by [`RENEWAL_SHARE`] of it, which is before a Kafka session
//!   that depends on them is replaced. An explicit `credentials.reload_interval` can only shorten
//!   that.
//! * The others are fetched at each `credentials.reload_interval`.
//! * A failure, or a server's refusal, brings the next attempt forward, with a backoff.
//!
//! All times count from the start of the latest attempt. A lifetime is measured on both clocks,
//! because the monotonic one stops during a suspend, and the wall clock can be set back.

use std::time::Duration;

use fastrand::Rng;

use crate::pipeline::backoff::{Backoff, Limits};
use crate::primitives::ids::Moment;

const LIFETIME_MIN: Duration = Duration::from_secs(1);
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);
/// The share of a lifetime after which the renewal is due at the latest.
const RENEWAL_SHARE: f64 = 0.8;
/// The share of a lifetime by which the renewal may be earlier.
const JITTER_SHARE: f64 = 0.05;
const RETRY: Limits = Limits { shortest: Duration::from_secs(1), longest: Duration::from_secs(30) };
/// The longest pause while a server refuses credentials that have not expired. The cause is usually
/// a missing permission, and some issuers charge for each token.
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(300);
/// A pause is at most the lifetime divided by this, so that several attempts precede the expiry.
const PAUSES_PER_LIFETIME: u32 = 10;
/// After this many refusals in quick succession, accepted records no longer end the backoff. The
/// server then refuses something other than the credentials, such as one topic.
const QUICK_REFUSALS_MAX: u32 = 10;

pub(super) struct Schedule {
    interval: Duration,
    is_interval_set: bool,
    /// The lifetime of the current credentials, if they have one.
    lifetime: Option<Duration>,
    started_at: Moment,
    started_wall_ms: i64,
    /// When the next attempt is due. The first check sets it.
    due_at: Option<Moment>,
    /// Whether a failure or a refusal has brought the next attempt forward.
    is_early: bool,
    failures: Backoff,
    refusals: Backoff,
    quick_refusals: u32,
    random: Rng,
}

impl Schedule {
    pub(super) fn new(interval: Duration, is_interval_set: bool) -> Self {
        Self {
            interval,
            is_interval_set,
            lifetime: None,
            started_at: Moment(0),
            started_wall_ms: 0,
            due_at: None,
            is_early: false,
            failures: Backoff::default(),
            refusals: Backoff::default(),
            quick_refusals: 0,
            random: Rng::with_seed(getrandom::u64().unwrap_or_default()),
        }
    }

    pub(super) fn due_at_once(self) -> Self {
        Self { due_at: Some(Moment(0)), ..self }
    }

    pub(super) fn due_at(&self) -> Option<Moment> {
        self.due_at
    }

    /// Whether only the credentials' lifetime determines their renewal.
    pub(super) fn follows_lifetime(&self) -> bool {
        self.lifetime.is_some() && !self.is_interval_set
    }

    /// `wall_ms` reads the wall clock, which only credentials with a lifetime need.
    pub(super) fn is_due(&mut self, now: Moment, wall_ms: impl FnOnce() -> i64) -> bool {
        let due_at = *self.due_at.get_or_insert(now.after(self.interval));
        if due_at <= now || self.lifetime.is_none() {
            return due_at <= now;
        }

        let elapsed_ms = u64::try_from(wall_ms() - self.started_wall_ms).unwrap_or(0);
        Duration::from_millis(elapsed_ms) >= due_at.since(self.started_at)
    }

    pub(super) fn handle_started(&mut self, now: Moment, wall_ms: i64) {
        if !self.is_early || now.since(self.started_at) > 2 * REFUSED_PAUSE_MAX {
            self.refusals.reset();
            self.quick_refusals = 0;
        }
        self.started_at = now;
        self.started_wall_ms = wall_ms;
        // Refusals during the attempt concern the credentials that it replaces.
        self.is_early = true;
    }

    pub(super) fn handle_fetched(&mut self, lifetime: Option<Duration>) {
        self.lifetime = lifetime.map(|lifetime| lifetime.clamp(LIFETIME_MIN, LIFETIME_MAX));
        self.is_early = false;
        self.failures.reset();

        let share = RENEWAL_SHARE - JITTER_SHARE * self.random.f64();
        self.wait(self.lifetime.map_or(self.interval, |lifetime| lifetime.mul_f64(share)));
    }

    pub(super) fn handle_failed(&mut self) {
        let ceiling = self.failures.next_ceiling(self.limits(RETRY.longest));
        let pause = self.jittered(ceiling);
        self.wait(pause);
    }

    pub(super) fn handle_refused(&mut self) {
        if self.is_early {
            return;
        }
        self.is_early = true;
        self.quick_refusals = self.quick_refusals.saturating_add(1);

        let ceiling = self.refusals.next_ceiling(self.limits(REFUSED_PAUSE_MAX));
        let pause = self.jittered(ceiling);
        let early = self.started_at.after(pause);
        self.due_at = Some(self.due_at.map_or(early, |planned| planned.min(early)));
    }

    pub(super) fn handle_accepted(&mut self) {
        if self.lifetime.is_none() || self.quick_refusals < QUICK_REFUSALS_MAX {
            self.refusals.reset();
        }
    }

    fn wait(&mut self, pause: Duration) {
        let pause = if self.is_interval_set { pause.min(self.interval) } else { pause };
        self.due_at = Some(self.started_at.after(pause));
    }

    fn limits(&self, longest: Duration) -> Limits {
        let Some(lifetime) = self.lifetime else { return RETRY };
        Limits { longest: (lifetime / PAUSES_PER_LIFETIME).clamp(RETRY.shortest, longest), ..RETRY }
    }

    /// Spreads the attempts of processes whose credentials expire or are revoked together.
    fn jittered(&mut self, ceiling: Duration) -> Duration {
        match self.lifetime {
            Some(_) => ceiling.mul_f64(1.0 - self.random.f64() / 4.0),
            None => ceiling,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn second(seconds: u64) -> Moment {
        Moment(0).after(Duration::from_secs(seconds))
    }

    fn schedule(interval_s: Option<u64>) -> Schedule {
        let interval = Duration::from_secs(interval_s.unwrap_or(30));
        let schedule = Schedule::new(interval, interval_s.is_some()).due_at_once();
        Schedule { random: Rng::with_seed(1), ..schedule }
    }

    /// Returns the seconds of a day at which one-hour tokens are requested.
    fn attempts(
        mut schedule: Schedule,
        is_up: fn(u64) -> bool,
        each_second: fn(&mut Schedule, u64),
    ) -> Vec<u64> {
        let mut attempts = Vec::new();
        for now in 0..86_400 {
            if schedule.is_due(second(now), || 0) {
                attempts.push(now);
                schedule.handle_started(second(now), 0);
                match is_up(now) {
                    true => schedule.handle_fetched(Some(HOUR)),
                    false => schedule.handle_failed(),
                }
            }
            each_second(&mut schedule, now);
        }
        attempts
    }

    fn pauses(attempts: &[u64]) -> Vec<u64> {
        attempts.windows(2).map(|pair| pair[1] - pair[0]).collect()
    }

    #[test]
    fn renewal_precedes_the_expiry_and_obeys_a_shorter_explicit_interval() {
        for interval in [None, Some(86_400)] {
            let pauses = pauses(&attempts(schedule(interval), |_| true, |_, _| {}));
            assert!(pauses.iter().all(|pause| (2_700..=2_880).contains(pause)), "{pauses:?}");
            assert!(pauses.iter().any(|pause| *pause != pauses[0]), "there is no jitter");
        }
        assert_eq!(attempts(schedule(Some(30)), |_| true, |_, _| {}).len(), 2_880);
    }

    #[test]
    fn a_failing_issuer_is_asked_with_a_backoff_despite_refusals() {
        let attempts = attempts(schedule(None), |now| now == 0, |it, _| it.handle_refused());
        let pauses = pauses(&attempts);
        assert_eq!(pauses[..3], [1, 1, 2]);
        assert!(pauses[6..].iter().all(|pause| (22..=30).contains(pause)), "{pauses:?}");
    }

    #[test]
    fn a_revoked_token_is_replaced_at_once() {
        let revoke = |schedule: &mut Schedule, now| match now % 100 {
            99 if now < 1_000 => schedule.handle_refused(),
            _ => schedule.handle_accepted(),
        };
        assert_eq!(pauses(&attempts(schedule(None), |_| true, revoke))[..10], [100; 10]);
    }

    #[test]
    fn a_forbidden_topic_does_not_flood_the_issuer() {
        let mixed = |schedule: &mut Schedule, _| {
            schedule.handle_accepted();
            schedule.handle_refused();
        };
        let count = attempts(schedule(None), |_| true, mixed).len();
        assert!((288..400).contains(&count), "{count}");
    }

    #[test]
    fn either_clock_makes_a_renewal_due() {
        let mut schedule = schedule(None);
        schedule.handle_started(second(5), 1_000_000);
        schedule.handle_fetched(Some(HOUR));

        assert!(!schedule.is_due(second(6), || 1_001_000));
        assert!(schedule.is_due(second(6), || 4_000_000), "after a suspend");
        assert!(!schedule.is_due(second(6), || 0), "the clock was set back");
        assert!(schedule.is_due(second(3_000), || 0));
    }

    #[test]
    fn extreme_lifetimes_are_bounded() {
        for lifetime in [Duration::ZERO, Duration::MAX] {
            let mut schedule = schedule(None);
            schedule.handle_fetched(Some(lifetime));
            let pause = schedule.due_at().unwrap().since(Moment(0));
            assert!((LIFETIME_MIN / 2..LIFETIME_MAX).contains(&pause), "{pause:?}");
        }
    }
}
