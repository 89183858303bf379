//! The keyed records that wait in the window for one partition.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use crate::pipeline::sender::backlog::selection::{Position, SpoolId};
use crate::pipeline::sender::payload::UnpackedFrame;

/// A queue keeps room for this many ranges however few it has.
const CAPACITY_MIN: usize = 8;
/// The heap memory of one range: its entry in a queue, which may have twice the capacity that it
/// needs, and its entry among the backlog's acquired records.
pub(super) const RANGE_BYTES: usize = 2 * size_of::<KeyedRange>() + 3 * size_of::<Range<u64>>();

/// Consecutive keyed records of one spool frame that belong to the same partition, and are not in a
/// batch yet.
pub(super) struct KeyedRange {
    pub(super) spool: SpoolId,
    pub(super) records: Range<u64>,
    /// The estimated compressed size of the records in bytes: that of their spool frame, scaled by
    /// the fraction of its records that they make up.
    pub(super) bytes: usize,
    pub(super) frame: Option<Arc<UnpackedFrame>>,
}

#[derive(Default)]
pub(super) struct RangeQueue {
    ranges: VecDeque<KeyedRange>,
    bytes: usize,
}

impl RangeQueue {
    pub(super) fn len(&self) -> usize {
        self.ranges.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns the estimated compressed size of all ranges.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the position of the oldest record.
    pub(super) fn position(&self) -> Option<Position> {
        self.ranges.front().map(|range| (range.spool, range.records.start))
    }

    /// Returns the frame of the oldest record, if that is in the window.
    pub(super) fn oldest_frame(&self) -> Option<&UnpackedFrame> {
        self.ranges.front()?.frame.as_deref()
    }

    pub(super) fn push(&mut self, range: KeyedRange) {
        self.bytes += range.bytes;
        self.ranges.push_back(range);
    }

    /// Removes the first ranges, for as long as `fits` accepts them, and frees the room that is no
    /// longer needed.
    pub(super) fn take_while(
        &mut self,
        mut fits: impl FnMut(&KeyedRange) -> bool,
    ) -> Vec<KeyedRange> {
        let count = self.ranges.iter().take_while(|range| fits(range)).count();
        let taken = Vec::from_iter(self.ranges.drain(..count));
        self.bytes -= taken.iter().map(|range| range.bytes).sum::<usize>();
        self.ranges.shrink_to(CAPACITY_MIN.max(2 * self.ranges.len()));
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::sender::backlog::selection::OWN;

    #[test]
    fn a_queue_counts_its_bytes_and_returns_its_memory() {
        let mut queue = RangeQueue::default();
        for first in 0..10_000 {
            queue.push(KeyedRange { spool: OWN, records: first..first + 1, bytes: 3, frame: None });
        }
        assert_eq!(queue.take_while(|range| range.records.start < 9_900).len(), 9_900);
        assert_eq!(queue.bytes(), 300);
        assert!(queue.ranges.capacity() <= 200);
    }
}
