//! Chooses the size of the next segment from recent traffic and the backlog, so that a quiet or
//! steady spool stays small.

use std::time::Duration;

use crate::primitives::ids::Moment;

/// The size of a spool's first segment, which is also the smallest size that is preallocated.
pub(crate) const FIRST_SEGMENT_BYTES: u64 = 64 << 10;
/// Traffic is *recent* in the current and the previous interval of this length. A new segment has
/// room for twice the recent bytes.
const INTERVAL: Duration = Duration::from_secs(5);
/// Beyond this size, a segment has room only for twice the largest recent burst. A steady client
/// would otherwise keep two full segments in memory for records that it has long delivered.
const STEADY_SEGMENT_BYTES: u64 = 512 << 10;
/// The commits within this time count as one burst.
const BURST_TIME: Duration = Duration::from_millis(250);
/// A new segment is at least `1 / BACKLOG_DIVISOR` of the size of the segments in use, up to the
/// configured segment size. This keeps the number of files low as a backlog grows.
const BACKLOG_DIVISOR: u64 = 4;

/// What was committed in one [`INTERVAL`].
#[derive(Clone, Copy, Debug, Default)]
struct Traffic {
    bytes: u64,
    burst_bytes_max: u64,
}

/// Counts the bytes that were committed recently, to choose the size of the next segment.
#[derive(Debug, Default)]
pub(super) struct Demand {
    current: Traffic,
    /// `None` until the first interval has ended.
    previous: Option<Traffic>,
    started_at: Option<Moment>,
    burst_bytes: u64,
    burst_started_at: Option<Moment>,
}

impl Demand {
    pub(super) fn add(&mut self, bytes: u64) {
        self.burst_bytes += bytes;
        self.current.bytes += bytes;
        self.current.burst_bytes_max = self.current.burst_bytes_max.max(self.burst_bytes);
    }

    pub(super) fn advance(&mut self, now: Moment) {
        let burst_started_at = *self.burst_started_at.get_or_insert(now);
        if now.since(burst_started_at) >= BURST_TIME {
            self.burst_bytes = 0;
            self.burst_started_at = Some(now);
        }

        let started_at = *self.started_at.get_or_insert(now);
        if now.since(started_at) >= INTERVAL {
            self.previous = Some(std::mem::take(&mut self.current));
            self.started_at = Some(now);
        }
    }

    /// Whether nothing was committed in the current or the previous [`INTERVAL`].
    pub(super) fn is_idle(&self) -> bool {
        self.previous.is_some_and(|it| it.bytes == 0) && self.current.bytes == 0
    }

    /// Returns the desired length of the next segment in bytes, before the configured limit is
    /// applied.
    pub(super) fn segment_bytes(&self, backlog_bytes: u64) -> u64 {
        let previous = self.previous.unwrap_or_default();
        let recent_bytes = self.current.bytes + previous.bytes;
        let burst_bytes = self.current.burst_bytes_max.max(previous.burst_bytes_max);

        let steady_bytes = (2 * recent_bytes).min(STEADY_SEGMENT_BYTES);
        let bytes = steady_bytes.max(2 * burst_bytes).max(backlog_bytes / BACKLOG_DIVISOR);
        bytes.next_power_of_two().max(FIRST_SEGMENT_BYTES)
    }
}
