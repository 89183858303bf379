//! Maps queue positions to the record numbers by which the sender reports losses.
//!
//! The two differ because a spool group also holds records of other sources, and is numbered batch
//! by batch. The sidecar's records have no keys, so the records of one stream keep their order.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use crate::primitives::ids::StreamId;

/// The maximum number of runs kept. A request whose runs were evicted is not acknowledged.
const RUNS_MAX: usize = 1 << 16;

/// A range of queue positions that maps to consecutive values from `first`.
struct Run {
    positions: Range<u64>,
    first: u64,
}

#[derive(Default)]
pub(crate) struct RecordNumbers {
    is_enabled: bool,
    /// Runs that map to indices in the open slice.
    open: Vec<Run>,
    /// For each uncommitted slice: its runs, and the stream of each record.
    sealed: VecDeque<(Vec<Run>, Vec<StreamId>)>,
    /// Runs that map to record numbers.
    committed: VecDeque<Run>,
}

impl RecordNumbers {
    /// Starts tracking, which costs a pass over each slice.
    pub(crate) fn enable(&mut self) {
        self.is_enabled = true;
    }

    /// Records that `positions` were appended to the open slice at `index`.
    pub(super) fn drain(&mut self, positions: Range<u64>, index: u32) {
        self.open.extend(self.is_enabled.then_some(Run { positions, first: index.into() }));
    }

    pub(super) fn seal(&mut self, streams: impl Iterator<Item = StreamId>) {
        let streams = if self.open.is_empty() { Vec::new() } else { streams.collect() };
        self.sealed.push_back((std::mem::take(&mut self.open), streams));
    }

    /// Assigns record numbers to the oldest sealed slice, given the stream and numbers of each of
    /// its batches.
    pub(super) fn commit(&mut self, batches: impl Iterator<Item = (StreamId, Range<u64>)>) {
        let oldest = self.sealed.pop_front();
        let Some((runs, streams)) = oldest.filter(|(runs, _)| !runs.is_empty()) else { return };
        let mut unused = BTreeMap::<_, VecDeque<u64>>::new();
        batches.for_each(|(stream, numbers)| unused.entry(stream).or_default().extend(numbers));
        let numbers: Vec<_> =
            streams.iter().map_while(|stream| unused.get_mut(stream)?.pop_front()).collect();
        for run in runs {
            for (position, number) in run.positions.zip(numbers.iter().skip(run.first as usize)) {
                match self.committed.back_mut() {
                    Some(last)
                        if last.positions.end == position && last.at(position) == *number =>
                    {
                        last.positions.end += 1;
                    }
                    _ => self
                        .committed
                        .push_back(Run { positions: position..position + 1, first: *number }),
                }
            }
        }
        self.committed.drain(..self.committed.len().saturating_sub(RUNS_MAX));
    }

    /// Returns the record number of a committed position, unless it was evicted.
    pub(crate) fn get(&self, position: u64) -> Option<u64> {
        let index = self.committed.partition_point(|run| run.positions.end <= position);
        let run = self.committed.get(index).filter(|run| run.positions.contains(&position))?;
        Some(run.at(position))
    }
}

impl Run {
    fn at(&self, position: u64) -> u64 {
        self.first + (position - self.positions.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_follow_their_records_through_interleaved_streams_and_sources() {
        let mut numbers = RecordNumbers::default();
        numbers.seal([StreamId(0)].into_iter());
        numbers.enable();
        numbers.drain(5..8, 1);
        numbers.drain(8..9, 5);
        numbers.seal([0, 1, 1, 0, 1, 1].map(StreamId).into_iter());
        numbers.commit([(StreamId(0), 9..10)].into_iter());
        let batches = [(1, 10..12), (0, 12..14), (1, 14..16)];
        numbers.commit(batches.into_iter().map(|(stream, range)| (StreamId(stream), range)));
        let found: Vec<_> = (4..10).map(|position| numbers.get(position)).collect();
        assert_eq!(found, [None, Some(10), Some(11), Some(13), Some(15), None]);
    }
}
