//! Counts an instance's refused log calls in a period, from cumulative totals at various times.

use std::collections::BTreeMap;

use crate::primitives::end::End;
use crate::tools::inspect::verification::{Period, statements};

/// The totals of one reason.
#[derive(Default)]
struct Totals {
    /// The highest before the period.
    before: u64,
    /// The highest that an end or a watermark has stated in the period.
    stated: u64,
    /// The highest that a record has reported in the period. Only a new refusal causes a report.
    reported: u64,
    /// The lowest that a record has reported after the period. An outage delays a report, which
    /// does not say when the calls were refused.
    reported_after: Option<u64>,
}

/// The totals of all reasons at one time.
struct Snapshot {
    time_ms: i64,
    totals: Vec<(String, u64)>,
}

impl Snapshot {
    fn keep_earliest(known: &mut Option<Self>, end: &End) {
        let time_ms = statements::time_of(end);
        if known.as_ref().is_none_or(|known| time_ms < known.time_ms) {
            *known = Some(Self { time_ms, totals: end.refused.clone() });
        }
    }

    fn total(&self, reason: &str) -> u64 {
        self.totals.iter().find(|(known, _)| known == reason).map_or(0, |(_, total)| *total)
    }
}

#[derive(Default)]
pub(super) struct Refusals {
    by_reason: BTreeMap<String, Totals>,
    /// The first count after the period.
    after: Option<Snapshot>,
    /// The first watermark of an instance that is older than the period. Earlier ones may be gone.
    baseline: Option<Snapshot>,
}

impl Refusals {
    pub(super) fn add_end(&mut self, end: &End, period: Period) {
        let time_ms = statements::time_of(end);
        for (reason, total) in &end.refused {
            let totals = self.by_reason.entry(reason.clone()).or_default();
            if time_ms < period.since_ms {
                totals.before = totals.before.max(*total);
            } else if time_ms <= period.until_ms {
                totals.stated = totals.stated.max(*total);
            }
        }
        if time_ms > period.until_ms && statements::is_count(end) {
            Snapshot::keep_earliest(&mut self.after, end);
        }
        if end.is_watermark() && end.first_ms.is_some_and(|first_ms| first_ms < period.since_ms) {
            Snapshot::keep_earliest(&mut self.baseline, end);
        }
    }

    pub(super) fn add_report(&mut self, reason: String, total: u64, time_ms: i64, period: Period) {
        let totals = self.by_reason.entry(reason).or_default();
        if time_ms < period.since_ms {
            totals.before = totals.before.max(total);
        } else if time_ms <= period.until_ms {
            totals.reported = totals.reported.max(total);
        } else if totals.reported_after.is_none_or(|lowest| total < lowest) {
            totals.reported_after = Some(total);
        }
    }

    /// Returns the calls that may have been refused in the period, ordered by reason.
    pub(super) fn counts(&self) -> Vec<(String, u64)> {
        let mut counts = Vec::new();
        for (reason, totals) in &self.by_reason {
            let counted_after = self.after.as_ref().map(|after| after.total(reason));
            let after = counted_after.or(totals.reported_after).unwrap_or(0);
            let baseline = self.baseline.as_ref().map_or(0, |baseline| baseline.total(reason));
            let stated = totals.stated.max(after).saturating_sub(totals.before.max(baseline));
            let count = stated.max(totals.reported.saturating_sub(totals.before));
            if count > 0 {
                counts.push((reason.clone(), count));
            }
        }
        counts
    }
}
