//! What an instance's ends and watermarks say about a period. They may be added in any order, and
//! repeatedly.

use logdrive::internals::cli::accounting::{End, EndKind};

use crate::inspect::verification::grid::Grid;
use crate::inspect::verification::series::{Extremes, Series};
use crate::inspect::verification::{CLOCK_LEAD_MS_MAX, Period, TOLERANCE_MS, earliest};

/// The records below this number were accepted before this time, and the others after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Count {
    pub records: u64,
    pub time_ms: i64,
}

#[derive(Default)]
pub(super) struct InstanceEnds {
    /// The most definite kind of end.
    pub kind: Option<EndKind>,
    /// The highest count.
    pub records: u64,
    /// The instance has accepted no record before this time.
    pub first_ms: Option<i64>,
    /// When the instance itself last stated its count.
    pub heard_ms: Option<i64>,
    /// The time of its last watermark, and of the last end that is not open.
    watermark_ms: Option<i64>,
    ended_ms: Option<i64>,
    counts: Series<Extremes<Count>>,
    /// The counts with which it has ended.
    final_counts: Series<Extremes<u64>>,
    /// The ends and watermarks that leave open what it has logged since.
    doubts: Series<()>,
    /// The ends which say that its rings were damaged.
    damage: Series<()>,
}

/// Returns a time by which `end` was true. A client's clock that runs ahead proves nothing.
pub(super) fn time_of(end: &End) -> i64 {
    earliest(end.time_ms, end.received_ms).unwrap_or(i64::MAX)
}

/// Returns whether `end` counts all records and refused calls up to its time.
pub(super) fn is_count(end: &End) -> bool {
    end.time_ms.is_some() || end.kind == EndKind::Exact
}

impl InstanceEnds {
    pub(super) fn add(&mut self, end: &End, grid: &Grid) {
        let time_ms = time_of(end);
        self.kind = self.kind.max(Some(end.kind));
        self.records = self.records.max(end.records);
        let lead_ms = end.time_ms.map_or(0, |stated_ms| stated_ms - time_ms);
        self.first_ms = earliest(self.first_ms, end.first_ms.map(|first_ms| first_ms - lead_ms));
        if end.time_ms.is_some() {
            self.heard_ms = self.heard_ms.max(Some(time_ms));
        }

        if end.is_watermark() {
            self.watermark_ms = self.watermark_ms.max(Some(time_ms));
            // It is running, even if its clock is behind.
            if let Some(received_ms) = end.received_ms {
                self.doubts.add(received_ms, (), grid);
            }
        } else if end.kind != EndKind::Open {
            self.ended_ms = self.ended_ms.max(Some(time_ms));
        }

        match end.kind {
            EndKind::Exact | EndKind::Cut => {
                self.final_counts.add(time_ms, Extremes::of(end.records), grid);
            }
            EndKind::Damaged => self.damage.add(time_ms, (), grid),
            EndKind::Open => {}
        }
        if is_count(end) {
            self.counts.add(time_ms, Extremes::of(Count { records: end.records, time_ms }), grid);
        } else {
            self.doubts.add(time_ms, (), grid);
        }
    }

    pub(super) fn advance(&mut self, grid: &Grid) {
        self.counts.advance(grid);
        self.final_counts.advance(grid);
        self.doubts.advance(grid);
        self.damage.advance(grid);
    }

    /// Returns the last count that is known to precede the period's records.
    pub(super) fn start(&self, period: Period) -> Option<Count> {
        let before = self.counts.before(period).map(|counts| counts.highest);
        before.or(self.first_ms.map(|time_ms| Count { records: 0, time_ms }))
    }

    pub(super) fn last_within(&self, period: Period) -> Option<Count> {
        self.counts.within(period).map(|counts| counts.highest)
    }

    pub(super) fn first_after(&self, period: Period) -> Option<Count> {
        self.counts.after(period).map(|counts| counts.lowest)
    }

    pub(super) fn final_count(&self) -> Option<u64> {
        self.final_counts.iter().map(|counts| counts.highest).max()
    }

    pub(super) fn final_count_before(&self, period: Period) -> Option<u64> {
        self.final_counts.before(period).map(|counts| counts.highest)
    }

    pub(super) fn has_doubt(&self, period: Period) -> bool {
        self.doubts.within(period).is_some()
    }

    pub(super) fn has_damage(&self, period: Period) -> bool {
        self.damage.within(period).is_some()
    }

    /// Returns whether it has sent a watermark since `time_ms`, and no later end before `period`.
    pub(super) fn is_open_since(&self, time_ms: i64, period: Period) -> bool {
        let Some(watermark_ms) = self.watermark_ms else { return false };

        // An end from recovery is dated by another clock, and so may seem to precede the watermark.
        let following = watermark_ms.saturating_sub(CLOCK_LEAD_MS_MAX)..period.since_ms;
        let has_ended = self.ended_ms.is_some_and(|it| following.contains(&it));
        watermark_ms >= time_ms && !has_ended
    }

    /// Returns whether the records below `end` were accepted well before `time_ms`.
    pub(super) fn were_accepted_before(&self, end: u64, time_ms: i64) -> bool {
        let mut counts = self.counts.iter().flat_map(|counts| [counts.lowest, counts.highest]);
        counts.any(|it| end <= it.records && it.time_ms < time_ms.saturating_sub(TOLERANCE_MS))
    }
}
