//! Finds the times in which no client was heard. A run within such a time may have left no trace.
//!
//! Receivers record their own downtime. A failure of Kafka, a load balancer or the network shows
//! only as a time in which no watermark arrived, although some run was due to send one.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{End, EndKind};
use logdrive::internals::cli::util::sort;

use crate::inspect::verification::{
    CLOCK_LEAD_MS_MAX, SILENCE_MS_MAX, Scope, TOLERANCE_MS, earliest, ends,
};

/// The most intervals with arrivals that are kept. They cover at least 30 days.
const INTERVALS_MAX: usize = 1 << 17;

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OutageKind {
    ReceiversDown,
    WatermarksMissed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Outage {
    pub kind: OutageKind,
    /// Unix milliseconds. They end at `i64::MAX` while the outage lasts.
    pub times: Range<i64>,
}

impl Outage {
    pub(crate) fn is_ongoing(&self) -> bool {
        self.times.end == i64::MAX
    }
}

/// The time in which a run is known to have been running.
#[derive(Default)]
struct Lifetime {
    /// `None` unless it sends watermarks.
    first_ms: Option<i64>,
    last_ms: i64,
    /// When its last end or watermark arrived.
    received_ms: i64,
    has_ended: bool,
    /// Whether one of its watermarks had to wait for a server.
    has_waited: bool,
}

impl Lifetime {
    /// Returns whether a watermark was overdue within `gap`, which begins after the run did.
    fn has_missed(&self, gap: &Range<i64>, scope: &Scope<'_>) -> bool {
        // A lone client that cannot keep up with its input sends no watermarks either. That is
        // usual for a bulk load, whose whole run is verified afterwards.
        if scope.period.is_all_time() && !self.has_waited {
            return false;
        }

        // A run without an end may still be cut off.
        let is_remembered = self.last_ms >= scope.remembered_ms.min(scope.alive_ms);
        let running_ms = if !self.has_ended && is_remembered { i64::MAX } else { self.last_ms };
        running_ms.min(gap.end).saturating_sub(gap.start) > SILENCE_MS_MAX
    }
}

/// When ends and watermarks have arrived. They may be added in any order, and repeatedly.
#[derive(Default)]
pub(super) struct Arrivals {
    /// The first and last arrival in each interval of [`SILENCE_MS_MAX`], which no outage fits in.
    intervals: BTreeMap<i64, Range<i64>>,
    /// The arrivals up to this time are forgotten.
    forgotten_ms: i64,
    runs: HashMap<InstanceId, Lifetime>,
}

impl Arrivals {
    pub(super) fn add(&mut self, end: &End) {
        let Some(received_ms) = end.received_ms else { return };
        let interval = self.intervals.entry(received_ms / SILENCE_MS_MAX);
        let times = interval.or_insert(received_ms..received_ms);
        *times = times.start.min(received_ms)..times.end.max(received_ms);
        if self.intervals.len() > INTERVALS_MAX {
            self.forget_oldest();
        }

        let run = self.runs.entry(end.instance).or_default();
        let time_ms = ends::time_of(end);
        run.received_ms = run.received_ms.max(received_ms);
        run.has_ended |= end.kind != EndKind::Open;
        if end.is_watermark() {
            // A clock that is behind must not make a first watermark look late.
            let first_ms = received_ms.min(time_ms.saturating_add(CLOCK_LEAD_MS_MAX));
            run.first_ms = earliest(run.first_ms, Some(first_ms));
            run.last_ms = run.last_ms.max(received_ms);
            run.has_waited |= received_ms - time_ms > TOLERANCE_MS;
        } else if end.time_ms.is_some() {
            // A successor may deliver the end, so its arrival says nothing about the run.
            run.last_ms = run.last_ms.max(time_ms);
        }
    }

    /// Notes that the user has stated the end of `instance`.
    pub(super) fn add_expected(&mut self, instance: InstanceId) {
        let run = Lifetime { has_ended: true, received_ms: i64::MAX, ..Lifetime::default() };
        self.runs.insert(instance, run);
    }

    pub(super) fn forget_before(&mut self, time_ms: i64) {
        while self.intervals.first_key_value().is_some_and(|(_, times)| times.end < time_ms) {
            self.forget_oldest();
        }

        // The runs that were heard last may have been in an outage ever since.
        let kept_ms = self.forgotten_ms - SILENCE_MS_MAX;
        self.runs.retain(|_, run| run.received_ms >= kept_ms);
    }

    fn forget_oldest(&mut self) {
        if let Some((_, times)) = self.intervals.pop_first() {
            self.forgotten_ms = self.forgotten_ms.max(times.end);
        }
    }

    /// Returns the receivers' `downtimes` and the other outages, in order. Watermarks from before
    /// `kept_ms` may have expired.
    pub(super) fn outages(
        &self,
        downtimes: &[Range<i64>],
        kept_ms: i64,
        now_ms: i64,
        scope: &Scope<'_>,
    ) -> Vec<Outage> {
        let mut outages = Vec::new();
        for times in downtimes {
            outages.push(Outage { kind: OutageKind::ReceiversDown, times: times.clone() });
        }

        // A receiver that could not be read may have the watermarks.
        if !scope.is_partial {
            for (end_ms, start_ms) in self.missed(&self.gaps(downtimes, kept_ms, now_ms), scope) {
                let times = start_ms..end_ms;
                outages.push(Outage { kind: OutageKind::WatermarksMissed, times });
            }
        }

        outages.sort_unstable_by_key(|outage| outage.times.start);
        outages
    }

    /// Returns the long times without an arrival that `downtimes` do not explain, in order.
    fn gaps(&self, downtimes: &[Range<i64>], kept_ms: i64, now_ms: i64) -> Vec<Range<i64>> {
        let mut explained = Vec::from_iter(self.intervals.values().chain(downtimes));
        sort::by_key(&mut explained, |times| times.start);

        let mut gaps = Vec::new();
        let mut start_ms = kept_ms.max(self.forgotten_ms);
        for times in explained {
            if times.start.saturating_sub(start_ms) > SILENCE_MS_MAX {
                gaps.push(start_ms..times.start);
            }
            start_ms = start_ms.max(times.end);
        }

        if now_ms.saturating_sub(start_ms) > SILENCE_MS_MAX {
            gaps.push(start_ms..i64::MAX);
        }
        gaps
    }

    /// Finds the `gaps` in which a run has missed a watermark. Returns the end of each, and from
    /// when in it some run was running.
    fn missed(&self, gaps: &[Range<i64>], scope: &Scope<'_>) -> BTreeMap<i64, i64> {
        let mut missed = BTreeMap::new();
        for run in self.runs.values() {
            let Some(first_ms) = run.first_ms else { continue };
            let earlier = gaps.partition_point(|gap| gap.end <= first_ms);

            // A run that was overdue while others were heard is silent, and proves no later outage.
            let overdue_ms = run.last_ms.saturating_add(SILENCE_MS_MAX);
            for gap in gaps[earlier..].iter().take_while(|gap| gap.start <= overdue_ms) {
                let gap = gap.start.max(first_ms)..gap.end;
                if run.has_missed(&gap, scope) {
                    let start_ms = missed.entry(gap.end).or_insert(gap.start);
                    *start_ms = gap.start.min(*start_ms);
                }
            }
        }
        missed
    }
}
