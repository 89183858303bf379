//! Decides how many free chunks of a sparse arena stay allocated: the recent peak plus a margin.

use std::time::Duration;

use crate::primitives::ids::Moment;

/// The period over which the peak number of used arena chunks is measured. A chunk's memory is
/// released after it has been unused for one to two such periods.
const WINDOW: Duration = Duration::from_secs(10);
/// The minimum number of extra arena chunks that stay allocated, on top of the most that were
/// recently in use. This value applies in the batcher's first seconds (one `WINDOW`), and is small
/// because the process may be short-lived.
const FIRST_MARGIN_CHUNKS: u32 = 2;
/// The minimum number of extra arena chunks that stay allocated, on top of the most that were
/// recently in use. This value applies after the batcher's first seconds (one [`WINDOW`]). The
/// chunks have room for a record of the default `record.bytes_max`, even if tmpfs fills up.
const MARGIN_CHUNKS_MIN: u32 = 20;
/// The maximum number of 16 KiB arena chunks that stay allocated beyond the recent peak usage,
/// which amounts to 1 MiB.
pub(super) const MARGIN_CHUNKS_MAX: u32 = 64;

/// Tracks the highest number of arena chunks that were in use recently, that is, in the current and
/// the previous period of length `WINDOW`.
#[derive(Default)]
pub(super) struct RecentPeak {
    current: u32,
    previous: Option<u32>,
    window_start: Option<Moment>,
}

impl RecentPeak {
    /// Records the number of used chunks. Call it before chunks are freed, when the number peaks.
    pub(super) fn record(&mut self, used: u32) {
        self.current = self.current.max(used);
    }

    /// Gives up the memory of earlier peaks.
    pub(super) fn forget(&mut self) {
        self.current = 0;
        self.previous = self.previous.and(Some(0));
    }

    /// Returns how many free arena chunks should stay backed by memory, given that `used` chunks
    /// are in use now. That is enough to reach the recent peak again, plus a margin.
    pub(super) fn spare_chunks(&mut self, now: Moment, used: u32) -> u32 {
        let window_start = *self.window_start.get_or_insert(now);
        if now.since(window_start) >= WINDOW {
            *self = Self { current: 0, previous: Some(self.current), window_start: Some(now) };
        }
        self.record(used);

        let peak = self.current.max(self.previous.unwrap_or(0));
        let least = if self.previous.is_some() { MARGIN_CHUNKS_MIN } else { FIRST_MARGIN_CHUNKS };
        peak - used + peak.clamp(least, MARGIN_CHUNKS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_of_a_burst_is_kept_for_one_whole_window() {
        let mut peak = RecentPeak::default();
        let at = |windows| Moment(0).after(WINDOW * windows);
        assert_eq!(peak.spare_chunks(at(0), 1), FIRST_MARGIN_CHUNKS);
        peak.record(1000);
        assert_eq!(peak.spare_chunks(at(0), 1), 999 + MARGIN_CHUNKS_MAX);
        assert_eq!(peak.spare_chunks(at(1), 1), 999 + MARGIN_CHUNKS_MAX);
        assert_eq!(peak.spare_chunks(at(2), 1), MARGIN_CHUNKS_MIN);
    }
}
