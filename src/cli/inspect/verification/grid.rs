//! Divides time at every limit that a period has now, or can have later.
//!
//! What is summed up for each of the resulting intervals thus suffices to judge all later periods.
//! A period that does not move needs three intervals: before, within and after it.

use crate::inspect::verification::Period;

/// A moving start takes this many steps to cross the period.
const SINCE_STEPS: i64 = 30;
/// A moving end takes this many steps to reach what is now the present.
const UNTIL_STEPS: i64 = 12;
const STEP_MS_MIN: i64 = 1_000;
/// Times that are further ahead of the present share an interval, which bounds their number.
const AHEAD_MS_MAX: i64 = 30_000;

/// Which limits of a period follow the clock.
#[derive(Clone, Copy, Default)]
pub(crate) struct Motion {
    pub moves_since: bool,
    pub moves_until: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Grid {
    pub period: Period,
    pub now_ms: i64,
    since_step_ms: Option<i64>,
    until_step_ms: Option<i64>,
}

impl Grid {
    pub(super) fn new(period: Period, motion: Motion, now_ms: i64) -> Self {
        let since_step_ms = now_ms.saturating_sub(period.since_ms) / SINCE_STEPS;
        let until_step_ms = now_ms.saturating_sub(period.until_ms) / UNTIL_STEPS;
        Self {
            period,
            now_ms,
            since_step_ms: motion.moves_since.then_some(since_step_ms.max(STEP_MS_MIN)),
            until_step_ms: motion.moves_until.then_some(until_step_ms.max(STEP_MS_MIN)),
        }
    }

    pub(super) fn moves_until(&self) -> bool {
        self.until_step_ms.is_some()
    }

    /// Moves each limit forward by whole steps, but not beyond that of `wanted`.
    pub(super) fn advance(&mut self, wanted: Period) {
        let Period { since_ms, until_ms } = self.period;
        self.period.until_ms = last_step(until_ms, self.until_step_ms, wanted.until_ms);

        // A step may be longer than the period, which must not shrink.
        let limit_ms = wanted.since_ms - (wanted.until_ms - self.period.until_ms);
        self.period.since_ms = last_step(since_ms, self.since_step_ms, limit_ms);
    }

    /// Returns the start of the interval that has `time_ms`.
    pub(super) fn interval_of(&self, time_ms: i64) -> i64 {
        let Period { since_ms, until_ms } = self.period;
        if time_ms < since_ms {
            return i64::MIN;
        }

        let bounded_ms = time_ms.min(self.now_ms.saturating_add(AHEAD_MS_MAX));
        let start_ms = last_step(since_ms, self.since_step_ms, bounded_ms);
        if time_ms <= until_ms {
            return start_ms;
        }
        start_ms.max(last_step(until_ms + 1, self.until_step_ms, bounded_ms))
    }
}

fn last_step(from_ms: i64, step_ms: Option<i64>, limit_ms: i64) -> i64 {
    match step_ms {
        Some(step_ms) if limit_ms > from_ms => limit_ms - (limit_ms - from_ms) % step_ms,
        Some(_) | None => from_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::verification::series::Series;

    #[test]
    fn a_moving_period_keeps_its_length_and_a_bounded_number_of_intervals() {
        for (length_ms, lag_ms) in [(3_540_000, 60_000), (60_000, 3_600_000)] {
            let at = |now_ms| Period {
                since_ms: now_ms - lag_ms - length_ms,
                until_ms: now_ms - lag_ms,
            };
            let mut grid = Grid::new(at(0), Motion { moves_since: true, moves_until: true }, 0);
            let mut series = Series::default();
            for now_ms in (0..10_000_000).step_by(7_000) {
                grid.now_ms = now_ms;
                grid.advance(at(now_ms));
                series.advance(&grid);
                series.add(now_ms, (), &grid);
                series.add(now_ms * 1_000, (), &grid);
                assert!(grid.period.until_ms - grid.period.since_ms >= length_ms);
                assert!(series.iter().count() < 60);
            }
        }
    }
}
