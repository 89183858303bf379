//! Decides when a running client tells receivers how many records it has accepted.
//!
//! A watermark is taken at a drain that leaves the sources empty, so that it covers every record
//! accepted before its time. It is released once the spool has them all.

use std::time::Duration;

use crate::primitives::end::{End, WATERMARK_INTERVAL};
use crate::primitives::ids::Moment;

/// A client is idle after this long without a record.
const IDLE_TIME: Duration = Duration::from_secs(1);
/// The least time between two watermarks, so that sparse records do not get one each.
const INTERVAL_MIN: Duration = Duration::from_secs(5);

/// A number of records at some moment.
#[derive(Clone, Copy)]
struct Count {
    records: u64,
    at: Moment,
}

#[derive(Default)]
pub(super) struct Watermarks {
    /// Whether they begin before the first record.
    starts_at_once: bool,
    /// The latest count, and when it was first seen.
    seen: Option<Count>,
    taken: Option<Count>,
    /// When the first count was seen.
    first_at: Option<Moment>,
    is_due: bool,
    uncommitted: Option<End>,
}

impl Watermarks {
    pub(super) fn new(starts_at_once: bool) -> Self {
        Self { starts_at_once, ..Self::default() }
    }

    /// Notes that the client has numbered `records` by `now`.
    pub(super) fn observe(&mut self, records: u64, now: Moment) {
        // A client without records tells no end either.
        if records == 0 && !self.starts_at_once {
            return;
        }

        // The first records get their watermark as soon as in any other client.
        if records > 0 && self.taken.is_some_and(|taken| taken.records == 0) {
            self.taken = None;
            self.first_at = None;
        }

        let seen = match self.seen {
            Some(seen) if seen.records == records => seen,
            Some(_) | None => Count { records, at: now },
        };
        self.seen = Some(seen);
        let first_at = *self.first_at.get_or_insert(now);

        let is_due = match self.taken {
            None => now.since(first_at) >= IDLE_TIME,
            Some(taken) if taken.records != records && now.since(seen.at) >= IDLE_TIME => {
                now.since(taken.at) >= INTERVAL_MIN
            }
            Some(taken) => now.since(taken.at) >= WATERMARK_INTERVAL,
        };
        self.is_due = is_due && self.uncommitted.is_none();
    }

    pub(super) fn is_due(&self) -> bool {
        self.is_due
    }

    /// Keeps `watermark` until its records are committed.
    pub(super) fn hold(&mut self, watermark: End, now: Moment) {
        self.taken = Some(Count { records: watermark.records, at: now });
        self.is_due = false;
        self.uncommitted = Some(watermark);
    }

    /// Returns the held watermark once the spool has the records below `committed`.
    pub(super) fn release(&mut self, committed: u64) -> Option<End> {
        self.uncommitted.take_if(|watermark| watermark.records <= committed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::end::EndKind;
    use crate::primitives::ids::InstanceId;

    /// Returns the seconds of the watermarks, given the number of records at each second.
    fn seconds(records_at: fn(u64) -> u64) -> Vec<u64> {
        let mut watermarks = Watermarks::default();
        let mut seconds = Vec::new();
        for second in 0..40 {
            let now = Moment(0).after(Duration::from_secs(second));
            let records = records_at(second);
            watermarks.observe(records, now);
            if watermarks.is_due() {
                let end = End::new(InstanceId([1; 16]), EndKind::Open, "");
                watermarks.hold(End { records, ..end }, now);
                assert!(watermarks.release(records - 1).is_none());
                assert!(watermarks.release(records).is_some());
                seconds.push(second);
            }
        }
        seconds
    }

    #[test]
    fn a_watermark_is_due_when_the_client_becomes_idle_and_regularly() {
        assert_eq!(seconds(|_| 0), [0; 0]);
        assert_eq!(seconds(|second| second + 1), [1, 16, 31]);
        assert_eq!(seconds(|second| second.min(8) + 1), [1, 9, 24, 39]);
        assert_eq!(seconds(|second| second / 2 + 1), [1, 7, 13, 19, 25, 31, 37]);
    }
}
