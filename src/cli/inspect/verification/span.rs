//! Consecutive records of one instance in one batch, whose timestamps are in one interval.

use std::ops::Range;

use logdrive::InstanceId;

pub(super) struct Span {
    pub instance: InstanceId,
    pub records: Range<u64>,
    /// The start of the interval, in Unix milliseconds.
    pub interval_ms: i64,
    /// The timestamps of the first and of the last record, and the highest one.
    pub first_ms: i64,
    pub last_ms: i64,
    pub newest_ms: i64,
    /// Whether the batch goes on in another interval.
    pub is_continued: bool,
}

impl Span {
    pub(super) fn new(instance: InstanceId, first: u64, time_ms: i64, interval_ms: i64) -> Self {
        Self {
            instance,
            records: first..first,
            interval_ms,
            first_ms: time_ms,
            last_ms: time_ms,
            newest_ms: time_ms,
            is_continued: false,
        }
    }

    /// Adds the next record.
    pub(super) fn push(&mut self, time_ms: i64) {
        self.records.end = self.records.end.saturating_add(1);
        self.last_ms = time_ms;
        self.newest_ms = self.newest_ms.max(time_ms);
    }
}
