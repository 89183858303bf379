//! The keyed records that wait in the window for one partition.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use crate::pipeline::sender::backlog::selection::{Position, SpoolId};
use crate::pipeline::sender::payload::UnpackedFrame;

/// A queue keeps room for this many runs however few it has.
const CAPACITY_MIN: usize = 8;
/// The heap memory of one run: its entry in a queue, which may have twice the capacity that it
/// needs, and its range among the backlog's acquired records.
pub(super) const RUN_BYTES: usize = 2 * size_of::<KeyedRun>() + 3 * size_of::<Range<u64>>();

/// Consecutive keyed records of one spool frame that belong to the same partition, and are not in a
/// batch yet.
pub(super) struct KeyedRun {
    pub(super) spool: SpoolId,
    pub(super) records: Range<u64>,
    /// The estimated compressed size of the records in bytes: that of their spool frame, scaled by
    /// the fraction of its records that they make up.
    pub(super) bytes: usize,
    pub(super) frame: Option<Arc<UnpackedFrame>>,
}

#[derive(Default)]
pub(super) struct RunQueue {
    runs: VecDeque<KeyedRun>,
    bytes: usize,
}

impl RunQueue {
    pub(super) fn len(&self) -> usize {
        self.runs.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Returns the estimated compressed size of all runs.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the position of the oldest record.
    pub(super) fn position(&self) -> Option<Position> {
        self.runs.front().map(|run| (run.spool, run.records.start))
    }

    /// Returns the frame of the oldest record, if that is in the window.
    pub(super) fn oldest_frame(&self) -> Option<&UnpackedFrame> {
        self.runs.front()?.frame.as_deref()
    }

    pub(super) fn push(&mut self, run: KeyedRun) {
        self.bytes += run.bytes;
        self.runs.push_back(run);
    }

    /// Removes the first runs, for as long as `fits` accepts them, and frees the room that is no
    /// longer needed.
    pub(super) fn take_while(&mut self, mut fits: impl FnMut(&KeyedRun) -> bool) -> Vec<KeyedRun> {
        let count = self.runs.iter().take_while(|run| fits(run)).count();
        let taken = Vec::from_iter(self.runs.drain(..count));
        self.bytes -= taken.iter().map(|run| run.bytes).sum::<usize>();
        self.runs.shrink_to(CAPACITY_MIN.max(2 * self.runs.len()));
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::sender::backlog::selection::OWN;

    #[test]
    fn a_queue_counts_its_bytes_and_returns_its_memory() {
        let mut queue = RunQueue::default();
        for first in 0..10_000 {
            queue.push(KeyedRun { spool: OWN, records: first..first + 1, bytes: 3, frame: None });
        }
        assert_eq!(queue.take_while(|run| run.records.start < 9_900).len(), 9_900);
        assert_eq!(queue.bytes(), 300);
        assert!(queue.runs.capacity() <= 200);
    }
}
