//! Macros that run a log statement once, every n-th time, or at most once per interval.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::primitives::clock;

/// Runs a log statement only the first time that it is reached.
///
/// All threads share one counter. Reaching the statement counts even if its severity is disabled.
/// The same holds for [`every_n!`](crate::every_n!) and [`every!`](crate::every!).
///
/// ```
/// # let log = logdrive::Client::for_tests()?;
/// use logdrive::{every, every_n, info, once, warn};
/// use std::time::Duration;
///
/// for row in 0..5 {
///     once!(warn!(log, "slow path at row {row}"));
///     every_n!(3, info!(log, "row {row}"));
///     every!(Duration::from_secs(3600), info!(log, "still busy at row {row}"));
/// }
/// let texts: Vec<_> = log.logged().into_iter().map(|record| record.text).collect();
/// assert_eq!(texts, ["slow path at row 0", "row 0", "still busy at row 0", "row 3"]);
/// # Ok::<(), logdrive::Error>(())
/// ```
#[macro_export]
macro_rules! once {
    ($statement:expr $(,)?) => {
        $crate::every_n!(0, $statement)
    };
}

/// Runs a log statement the first time and then every `n`-th time, or only once if `n` is 0.
///
/// ```
/// # let log = logdrive::Client::for_tests()?;
/// for row in 0..250 {
///     logdrive::every_n!(100, logdrive::info!(log, "at row {row}"));
/// }
/// assert_eq!(log.logged().len(), 3);
/// # Ok::<(), logdrive::Error>(())
/// ```
#[macro_export]
macro_rules! every_n {
    ($n:expr, $statement:expr $(,)?) => {
        if $crate::throttle_state!().every_n($n) {
            $statement;
        }
    };
}

/// Runs a log statement at most once per [`Duration`].
///
/// ```
/// # let log = logdrive::Client::for_tests()?;
/// let hour = std::time::Duration::from_secs(3600);
/// for row in 0..250 {
///     logdrive::every!(hour, logdrive::info!(log, "at row {row}"));
/// }
/// assert_eq!(log.logged().len(), 1);
/// # Ok::<(), logdrive::Error>(())
/// ```
#[macro_export]
macro_rules! every {
    ($interval:expr, $statement:expr $(,)?) => {
        if $crate::throttle_state!().every($interval) {
            $statement;
        }
    };
}

/// Declares the static counter or timer with which one use of `once!`, `every_n!` or `every!`
/// decides whether to run its statement. Evaluates to a reference to that `Throttle`.
#[doc(hidden)]
#[macro_export]
macro_rules! throttle_state {
    () => {{
        static STATE: $crate::statement::Throttle = $crate::statement::Throttle::new();
        &STATE
    }};
}

/// The state of one `once!`, `every_n!` or `every!` invocation. For the first two it counts how
/// often the invocation was reached. For `every!` it holds the earliest time of the next run, in
/// nanoseconds of the monotonic clock.
#[derive(Debug, Default)]
#[repr(transparent)]
pub struct Throttle(AtomicU64);

impl Throttle {
    /// Creates the state of a throttled log statement that has not run yet.
    pub const fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    /// Returns `true` for the first call and every `n`-th after it, or only the first if `n` is 0.
    #[inline]
    pub fn every_n(&self, n: u64) -> bool {
        // Relaxed: a counter. The load keeps its cache line shared once nothing can change.
        if n == 0 && self.0.load(Ordering::Relaxed) > 0 {
            return false;
        }
        // Relaxed: as above.
        self.0.fetch_add(1, Ordering::Relaxed).is_multiple_of(n)
    }

    /// Returns `true` for the first call, and then whenever `interval` has passed since the last
    /// call that returned `true`.
    pub fn every(&self, interval: Duration) -> bool {
        self.is_due(clock::monotonic_nanos(), interval)
    }

    fn is_due(&self, now: u64, interval: Duration) -> bool {
        let next = now.saturating_add(interval.as_nanos().try_into().unwrap_or(u64::MAX));
        let advance = |due: u64| (now >= due).then_some(next);
        // Relaxed: it only elects one thread.
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, advance).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_starts_when_the_statement_runs() {
        let throttle = Throttle::new();
        let runs = |now: &u64| throttle.is_due(*now, Duration::from_nanos(10));
        let times = [0, 9, 10, 19, 35, 40, 44, 45];
        assert_eq!(Vec::from_iter(times.into_iter().filter(runs)), [0, 10, 35, 45]);
        assert!(
            throttle.is_due(55, Duration::MAX) && !throttle.is_due(u64::MAX - 1, Duration::MAX)
        );
    }
}
