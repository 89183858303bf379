//! What the loss reports say about one instance.

use std::collections::BTreeMap;
use std::ops::Range;

use logdrive::internals::cli::accounting::{Cause, LostTotal};

use crate::inspect::ranges::{self, Ranges};
use crate::inspect::verification::Period;
use crate::inspect::verification::grid::Grid;
use crate::inspect::verification::series::{Extremes, Series, Summary};

#[derive(Default)]
pub(super) struct ReportedLosses {
    listed: BTreeMap<Cause, Ranges>,
    /// The highest total and the highest end that the reports state for each cause.
    totals: BTreeMap<Cause, LostTotal>,
    /// The listed records by the time of their report.
    reported: Series<Vec<Range<u64>>>,
    /// The number after the last lost record, by the time of the report.
    ends: Series<Extremes<u64>>,
    /// The total of unread bytes in a sidecar's lost files, by the time of the report.
    file_bytes: Series<Extremes<u64>>,
}

impl Summary for Vec<Range<u64>> {
    fn merge(&mut self, other: &Self) {
        self.extend_from_slice(other);
    }
}

impl ReportedLosses {
    pub(super) fn add(&mut self, cause: Cause, records: Range<u64>, time_ms: i64, grid: &Grid) {
        self.listed.entry(cause).or_default().add(records.start, records.end - records.start);
        self.ends.add(time_ms, Extremes::of(records.end), grid);
        self.reported.add(time_ms, vec![records], grid);
    }

    pub(super) fn add_total(&mut self, lost: LostTotal, time_ms: i64, grid: &Grid) {
        let known = self.totals.entry(lost.cause).or_insert(lost);
        known.total = known.total.max(lost.total);
        known.end = known.end.max(lost.end);
        self.ends.add(time_ms, Extremes::of(lost.end), grid);
    }

    pub(super) fn add_file_bytes(&mut self, total: u64, time_ms: i64, grid: &Grid) {
        self.file_bytes.add(time_ms, Extremes::of(total), grid);
    }

    /// Returns the bytes of files whose loss was reported in `period`.
    pub(super) fn file_bytes(&self, period: Period) -> u64 {
        let before = self.file_bytes.before(period).map_or(0, |totals| totals.highest);
        self.file_bytes.within(period).map_or(0, |totals| totals.highest.saturating_sub(before))
    }

    /// Forgets the reports before the period, and the records below its `first` number.
    pub(super) fn advance(&mut self, grid: &Grid, first: u64) {
        self.reported.take_before(grid.period);
        self.reported.advance(grid);
        self.ends.advance(grid);
        self.file_bytes.advance(grid);
        for listed in self.listed.values_mut() {
            *listed = Ranges::of(listed.coverage().covered.into_iter().filter(|it| it.end > first));
        }
    }

    /// Returns the number after the last lost record.
    pub(super) fn end(&self) -> u64 {
        self.ends.iter().map(|ends| ends.highest).max().unwrap_or(0)
    }

    /// Like [`ReportedLosses::end`], for the reports before `period`.
    pub(super) fn end_before(&self, period: Period) -> Option<u64> {
        self.ends.before(period).map(|ends| ends.highest)
    }

    pub(super) fn listed(&self) -> Vec<Range<u64>> {
        self.listed.values().flat_map(|listed| listed.coverage().covered).collect()
    }

    /// Returns how many records below `first` were reported in `period`.
    pub(super) fn earlier(&self, first: u64, period: Period) -> u64 {
        let reported = Ranges::of(self.reported.within(period).into_iter().flatten());
        ranges::count_within(&reported.coverage().covered, &(0..first))
    }

    /// Removes the listed records from `gaps`, and returns their number by cause.
    pub(super) fn take_listed(&self, gaps: &mut Vec<Range<u64>>) -> BTreeMap<Cause, u64> {
        let mut causes = BTreeMap::new();
        for (cause, listed) in &self.listed {
            causes.insert(*cause, ranges::take(gaps, &listed.coverage().covered));
        }
        causes
    }

    /// Does the same for records of which only the count is known. They are taken to be the oldest.
    pub(super) fn take_unlisted(
        &self,
        gaps: &mut Vec<Range<u64>>,
        causes: &mut BTreeMap<Cause, u64>,
    ) {
        let mut totals = Vec::from_iter(self.totals.values());
        totals.sort_by_key(|total| total.end);

        for LostTotal { cause, total, end, .. } in totals {
            let listed = self.listed.get(cause).map_or(0, |listed| listed.coverage().unique);
            let unlisted = ranges::take_oldest(gaps, total.saturating_sub(listed), *end);
            *causes.entry(*cause).or_default() += unlisted;
        }
    }
}
