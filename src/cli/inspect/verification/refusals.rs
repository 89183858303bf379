//! Counts an instance's refused log calls in a period, from cumulative totals at various times.

use std::collections::BTreeMap;

use logdrive::internals::cli::accounting::End;

use crate::inspect::verification::grid::Grid;
use crate::inspect::verification::series::{Extremes, Series};
use crate::inspect::verification::{Period, ends};

/// The totals of one reason.
#[derive(Default)]
struct Totals {
    /// Those of ends and watermarks.
    stated: Series<Extremes<u64>>,
    /// The time and the total of those that count all calls up to their time.
    counted: Series<Extremes<(i64, u64)>>,
    /// Those of records. Only a new refusal causes a report. An outage delays it, and it does not
    /// say when the calls were refused.
    reported: Series<Extremes<u64>>,
}

/// The first watermark that was read. Earlier ones may be gone.
struct Baseline {
    time_ms: i64,
    /// When the instance began.
    first_ms: i64,
    totals: Vec<(String, u64)>,
}

#[derive(Default)]
pub(super) struct Refusals {
    by_reason: BTreeMap<String, Totals>,
    baseline: Option<Baseline>,
}

impl Refusals {
    pub(super) fn add_end(&mut self, end: &End, grid: &Grid) {
        let time_ms = ends::time_of(end);
        for (reason, total) in &end.refused {
            let totals = self.by_reason.entry(reason.clone()).or_default();
            totals.stated.add(time_ms, Extremes::of(*total), grid);
            if ends::is_count(end) {
                totals.counted.add(time_ms, Extremes::of((time_ms, *total)), grid);
            }
        }

        if end.is_watermark()
            && let Some(first_ms) = end.first_ms
            && self.baseline.as_ref().is_none_or(|known| time_ms < known.time_ms)
        {
            self.baseline = Some(Baseline { time_ms, first_ms, totals: end.refused.clone() });
        }
    }

    pub(super) fn add_report(&mut self, reason: String, total: u64, time_ms: i64, grid: &Grid) {
        self.by_reason.entry(reason).or_default().reported.add(time_ms, Extremes::of(total), grid);
    }

    pub(super) fn advance(&mut self, grid: &Grid) {
        for totals in self.by_reason.values_mut() {
            totals.stated.advance(grid);
            totals.counted.advance(grid);
            totals.reported.advance(grid);
        }
    }

    /// Returns the calls that may have been refused in `period`, ordered by reason. `after_ms` is
    /// the time of the first count after it.
    pub(super) fn counts(&self, period: Period, after_ms: Option<i64>) -> Vec<(String, u64)> {
        let highest = |totals: Option<Extremes<u64>>| totals.map_or(0, |it| it.highest);
        let mut counts = Vec::new();
        for (reason, Totals { stated, counted, reported }) in &self.by_reason {
            let before = highest(stated.before(period)).max(highest(reported.before(period)));
            let after = match (after_ms, counted.after(period).map(|it| it.lowest)) {
                (Some(after_ms), Some((time_ms, total))) if time_ms <= after_ms => total,
                // A count omits the reasons without refusals.
                (Some(_), _) => 0,
                (None, _) => reported.after(period).map_or(0, |it| it.lowest),
            };

            let start = before.max(self.baseline_of(reason, period).unwrap_or(0));
            let by_markers = highest(stated.within(period)).max(after).saturating_sub(start);
            let count = by_markers.max(highest(reported.within(period)).saturating_sub(before));
            if count > 0 {
                counts.push((reason.clone(), count));
            }
        }
        counts
    }

    fn baseline_of(&self, reason: &str, period: Period) -> Option<u64> {
        let baseline = self.baseline.as_ref().filter(|it| it.first_ms < period.since_ms)?;
        baseline.totals.iter().find(|(known, _)| known == reason).map(|(_, total)| *total)
    }
}
