//! Maps queue positions to the record numbers by which the sender reports losses.
//!
//! The two differ because a spool group also holds records of other sources, and is numbered batch
//! by batch. The sidecar's records have no keys, so the records of one stream keep their order.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use logdrive::internals::cli::accounting::StreamId;

/// The maximum number of position ranges whose record numbers are remembered. The oldest are
/// evicted first. An HTTP request whose range was evicted fails, because its delivery cannot be
/// checked.
const INTERVALS_MAX: usize = 1 << 16;

/// Consecutive positions in the input queue, whose records have consecutive values from `first` on.
/// The values are indices in a slice until it is committed, and record numbers after that.
struct Interval {
    positions: Range<u64>,
    first: u64,
}

/// A slice that is sealed but not yet committed.
struct Sealed {
    /// Maps positions in the input queue to record indices in the slice.
    intervals: Vec<Interval>,
    /// The stream of each record.
    streams: Vec<StreamId>,
}

#[derive(Default)]
pub(crate) struct RecordNumbers {
    is_enabled: bool,
    /// Maps positions in the input queue to record indices in the slice that the batcher is
    /// filling.
    open: Vec<Interval>,
    /// Oldest first.
    sealed: VecDeque<Sealed>,
    /// Maps the input queue positions of committed records to their record numbers, oldest first.
    committed: VecDeque<Interval>,
}

impl RecordNumbers {
    /// Starts to track which record number each queued record gets. This is off by default, because
    /// it costs a pass over each slice.
    pub(crate) fn enable(&mut self) {
        self.is_enabled = true;
    }

    /// Notes that the records at `positions` in the input queue were appended to the batcher's
    /// current slice, starting at record `index` of the slice.
    pub(super) fn drain(&mut self, positions: Range<u64>, index: u32) {
        if self.is_enabled {
            self.open.push(Interval { positions, first: index.into() });
        }
    }

    pub(super) fn seal(&mut self, streams: impl Iterator<Item = StreamId>) {
        let streams = if self.open.is_empty() { Vec::new() } else { streams.collect() };
        self.sealed.push_back(Sealed { intervals: std::mem::take(&mut self.open), streams });
    }

    /// Stores the record numbers that the records of the oldest sealed slice were given. `batches`
    /// yields the stream and the record numbers of each batch that was made from the slice.
    pub(super) fn commit(&mut self, batches: impl Iterator<Item = (StreamId, Range<u64>)>) {
        let Some(Sealed { intervals, streams }) = self.sealed.pop_front() else { return };
        if intervals.is_empty() {
            return;
        }

        // Each record of the slice has the next unused number of its stream.
        let mut unused = BTreeMap::<_, VecDeque<u64>>::new();
        for (stream, numbers) in batches {
            unused.entry(stream).or_default().extend(numbers);
        }
        let numbers: Vec<_> =
            streams.iter().map_while(|stream| unused.get_mut(stream)?.pop_front()).collect();

        for interval in intervals {
            for (position, number) in
                interval.positions.zip(numbers.iter().skip(interval.first as usize))
            {
                match self.committed.back_mut() {
                    Some(last)
                        if last.positions.end == position && last.at(position) == *number =>
                    {
                        last.positions.end += 1;
                    }
                    _ => self
                        .committed
                        .push_back(Interval { positions: position..position + 1, first: *number }),
                }
            }
        }

        self.committed.drain(..self.committed.len().saturating_sub(INTERVALS_MAX));
    }

    /// Returns the record number of the record at `position` in the input queue. Returns `None` if
    /// the record is not committed yet, or is too old to be remembered.
    pub(crate) fn get(&self, position: u64) -> Option<u64> {
        let index = self.committed.partition_point(|interval| interval.positions.end <= position);
        let interval =
            self.committed.get(index).filter(|interval| interval.positions.contains(&position))?;
        Some(interval.at(position))
    }
}

impl Interval {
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
