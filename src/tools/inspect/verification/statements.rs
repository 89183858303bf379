//! What an instance's ends and watermarks say about a period. They may be added in any order, and
//! repeatedly.

use crate::primitives::end::{End, EndKind};
use crate::tools::inspect::verification::{Period, TOLERANCE_MS, earliest};

/// The records below this number were accepted before this time, and the others after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Count {
    pub records: u64,
    pub time_ms: i64,
}

#[derive(Default)]
pub(super) struct Statements {
    /// The most definite kind of end.
    pub kind: Option<EndKind>,
    /// The highest count.
    pub records: u64,
    /// The instance has accepted no record before this time.
    pub first_ms: Option<i64>,
    /// The last count before the period, the last one in it, and the first one after it.
    pub before: Option<Count>,
    pub within: Option<Count>,
    pub after: Option<Count>,
    /// When the instance itself last stated its count.
    pub heard_ms: Option<i64>,
    /// Whether a statement that arrived in the period leaves open what it has logged since.
    pub has_doubt: bool,
    /// Whether its rings were found damaged in the period.
    pub has_damage: bool,
    /// The count with which it had ended before the period.
    pub ended_before: Option<u64>,
}

/// Returns a time by which `end` was true. A client's clock that runs ahead proves nothing.
pub(super) fn time_of(end: &End) -> i64 {
    earliest(end.time_ms, end.received_ms).unwrap_or(i64::MAX)
}

/// Returns whether `end` counts all records and refused calls up to its time.
pub(super) fn is_count(end: &End) -> bool {
    end.time_ms.is_some() || end.kind == EndKind::Exact
}

impl Statements {
    pub(super) fn add(&mut self, end: &End, period: Period) {
        let time_ms = time_of(end);
        self.kind = self.kind.max(Some(end.kind));
        self.records = self.records.max(end.records);
        let lead_ms = end.time_ms.map_or(0, |stated_ms| stated_ms - time_ms);
        self.first_ms = earliest(self.first_ms, end.first_ms.map(|first_ms| first_ms - lead_ms));
        if end.time_ms.is_some() {
            self.heard_ms = self.heard_ms.max(Some(time_ms));
        }
        if period.contains(time_ms) {
            self.has_doubt |= !is_count(end);
            self.has_damage |= end.kind == EndKind::Damaged;
        }
        // It is running, even if its clock is behind.
        self.has_doubt |=
            end.is_watermark() && end.received_ms.is_some_and(|it| period.contains(it));
        let is_before = time_ms < period.since_ms;
        if is_before && matches!(end.kind, EndKind::Exact | EndKind::Cut) {
            self.ended_before = self.ended_before.max(Some(end.records));
        }
        if !is_count(end) {
            return;
        }
        let count = Count { records: end.records, time_ms };
        if is_before {
            self.before = self.before.max(Some(count));
        } else if time_ms <= period.until_ms {
            self.within = self.within.max(Some(count));
        } else {
            self.after = Some(self.after.map_or(count, |after| after.min(count)));
        }
    }

    /// Returns the last count that is known to precede the period's records.
    pub(super) fn start(&self) -> Option<Count> {
        self.before.or(self.first_ms.map(|time_ms| Count { records: 0, time_ms }))
    }

    /// Returns whether the records below `end` were accepted well before `time_ms`.
    pub(super) fn were_accepted_before(&self, end: u64, time_ms: i64) -> bool {
        let mut counts = [self.before, self.within, self.after].into_iter().flatten();
        counts.any(|it| end <= it.records && it.time_ms < time_ms.saturating_sub(TOLERANCE_MS))
    }
}
