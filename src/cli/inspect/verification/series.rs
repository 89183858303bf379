//! A summary for each interval of a [`Grid`] in which something has happened.

use crate::inspect::verification::Period;
use crate::inspect::verification::grid::Grid;

/// Merging gives the same result in any order.
pub(super) trait Summary: Clone {
    fn merge(&mut self, other: &Self);
}

/// The summaries with the starts of their intervals, in ascending order.
pub(super) struct Series<T>(Vec<(i64, T)>);

impl<T> Default for Series<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Summary> Series<T> {
    pub(super) fn add(&mut self, time_ms: i64, summary: T, grid: &Grid) {
        let start_ms = grid.interval_of(time_ms);
        match self.0.binary_search_by_key(&start_ms, |(start_ms, _)| *start_ms) {
            Ok(index) => self.0[index].1.merge(&summary),
            Err(index) => {
                // Each instance has several series, so spare capacity would add up.
                self.0.reserve_exact(1);
                self.0.insert(index, (start_ms, summary));
            }
        }
    }

    /// Merges the intervals that `grid` no longer separates.
    pub(super) fn advance(&mut self, grid: &Grid) {
        for (start_ms, summary) in std::mem::take(&mut self.0) {
            self.add(start_ms, summary, grid);
        }
    }

    /// Removes the summaries before `period`, and returns them in order.
    pub(super) fn take_before(&mut self, period: Period) -> Vec<T> {
        let count = self.0.partition_point(|(start_ms, _)| *start_ms < period.since_ms);
        self.0.drain(..count).map(|(_, summary)| summary).collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, summary)| summary)
    }

    pub(super) fn before(&self, period: Period) -> Option<T> {
        merged(self.0.iter().take_while(|(start_ms, _)| *start_ms < period.since_ms))
    }

    pub(super) fn within(&self, period: Period) -> Option<T> {
        self.sum(|start_ms| period.contains(start_ms))
    }

    pub(super) fn after(&self, period: Period) -> Option<T> {
        self.sum(|start_ms| start_ms > period.until_ms)
    }

    /// Merges the summaries of the intervals whose start is selected.
    pub(super) fn sum(&self, is_selected: impl Fn(i64) -> bool) -> Option<T> {
        merged(self.0.iter().filter(|(start_ms, _)| is_selected(*start_ms)))
    }
}

fn merged<'a, T: Summary + 'a>(mut items: impl Iterator<Item = &'a (i64, T)>) -> Option<T> {
    let mut sum = items.next()?.1.clone();
    for (_, summary) in items {
        sum.merge(summary);
    }
    Some(sum)
}

/// The lowest and the highest of some values.
#[derive(Clone, Copy)]
pub(super) struct Extremes<T> {
    pub lowest: T,
    pub highest: T,
}

impl<T: Copy> Extremes<T> {
    pub(super) fn of(value: T) -> Self {
        Self { lowest: value, highest: value }
    }
}

impl<T: Copy + Ord> Summary for Extremes<T> {
    fn merge(&mut self, other: &Self) {
        self.lowest = self.lowest.min(other.lowest);
        self.highest = self.highest.max(other.highest);
    }
}

/// For a series that only says when something has happened.
impl Summary for () {
    fn merge(&mut self, _other: &Self) {}
}
