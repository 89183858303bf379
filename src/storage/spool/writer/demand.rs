//! Chooses the size of the next segment from recent traffic and the backlog, so that a quiet spool
//! stays small.

use std::time::Duration;

use crate::primitives::ids::Moment;

/// The size of a spool's first segment, which is also the smallest size that is preallocated.
pub(crate) const FIRST_SEGMENT_BYTES: u64 = 64 << 10;
/// The length of the intervals in which committed bytes are counted. A new segment is sized to hold
/// at least twice the bytes of the current and the previous interval, up to the configured size.
const INTERVAL: Duration = Duration::from_secs(5);
/// A new segment is at least `1 / BACKLOG_DIVISOR` of the size of the segments in use, up to the
/// configured segment size. This keeps the number of files low as a backlog grows.
const BACKLOG_DIVISOR: u64 = 4;

/// Counts the bytes that were committed recently, to choose the size of the next segment.
#[derive(Debug, Default)]
pub(super) struct Demand {
    current_bytes: u64,
    /// The bytes that were committed in the previous [`INTERVAL`], or `None` until the first one
    /// has ended.
    previous_bytes: Option<u64>,
    started_at: Option<Moment>,
}

impl Demand {
    pub(super) fn add(&mut self, bytes: u64) {
        self.current_bytes += bytes;
    }

    pub(super) fn advance(&mut self, now: Moment) {
        let started_at = *self.started_at.get_or_insert(now);
        if now.since(started_at) >= INTERVAL {
            self.previous_bytes = Some(std::mem::take(&mut self.current_bytes));
            self.started_at = Some(now);
        }
    }

    /// Whether nothing was committed in the current or the previous [`INTERVAL`].
    pub(super) fn is_idle(&self) -> bool {
        self.previous_bytes == Some(0) && self.current_bytes == 0
    }

    /// Returns the desired length of the next segment in bytes, before the configured limit is
    /// applied.
    pub(super) fn segment_bytes(&self, backlog_bytes: u64) -> u64 {
        let recent_bytes = self.current_bytes + self.previous_bytes.unwrap_or(0);
        let bytes = (2 * recent_bytes).max(backlog_bytes / BACKLOG_DIVISOR);
        bytes.next_power_of_two().max(FIRST_SEGMENT_BYTES)
    }
}
