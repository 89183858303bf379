//! The time at which lines are read, which stands in for a record's own.

use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::time::Clock;

use crate::parser::time::SECOND;

/// The monotonic time for timeouts, and the wall time to compare with modification times.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) moment: Moment,
    pub(crate) wall: u64,
}

impl Now {
    pub(crate) fn of(clock: Clock) -> Self {
        Self { moment: clock.moment(), wall: clock.wall_nanos() }
    }
}

/// Generates timestamps for records without one. They increase strictly, because stores sort by
/// time and some deduplicate equal lines with equal timestamps.
#[derive(Clone, Default)]
pub(crate) struct ReadTimes {
    last: u64,
}

impl ReadTimes {
    /// Moves the next timestamp forward to `wall`, the wall clock in nanoseconds. It moves backward
    /// only if it is more than a second ahead, as after the clock was set back.
    pub(crate) fn advance(&mut self, wall: u64) {
        if self.last.saturating_sub(wall) > SECOND || wall > self.last {
            self.last = wall;
        }
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.last += 1;
        self.last
    }
}
