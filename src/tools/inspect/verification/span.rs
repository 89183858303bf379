//! Consecutive records of one instance in one batch, and where their timestamps lie in a period.

use std::ops::Range;

use crate::primitives::ids::InstanceId;
use crate::tools::inspect::verification::Period;

pub(super) struct Span {
    pub instance: InstanceId,
    pub records: Range<u64>,
    /// The highest timestamp, in Unix milliseconds.
    pub newest_ms: i64,
    /// The number of the first record that is not dated before the period.
    pub first_since: Option<u64>,
    /// The timestamp of the last record before that one.
    pub before_ms: Option<i64>,
    /// The number after the last record that is not dated after the period, or 0.
    pub end_until: u64,
}

impl Span {
    pub(super) fn new(instance: InstanceId, first: u64) -> Self {
        Self {
            instance,
            records: first..first,
            newest_ms: i64::MIN,
            first_since: None,
            before_ms: None,
            end_until: 0,
        }
    }

    /// Adds the next record.
    pub(super) fn push(&mut self, time_ms: i64, period: Period) {
        if time_ms >= period.since_ms {
            self.first_since.get_or_insert(self.records.end);
        } else if self.first_since.is_none() {
            self.before_ms = Some(time_ms);
        }
        self.records.end = self.records.end.saturating_add(1);
        self.newest_ms = self.newest_ms.max(time_ms);
        if time_ms <= period.until_ms {
            self.end_until = self.records.end;
        }
    }
}
