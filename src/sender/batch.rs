//! A batch that is pending at a router: which records it has, and how they are encoded.

use std::ops::Range;

use crate::batch::{Codec, Times};
use crate::sender::backlog::{Position, SpoolId};
use crate::sender::backoff::Backoff;
use crate::spool::QueueKey;

/// A set of records from one queue of one spool, identified by their record numbers.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    pub(super) spool: SpoolId,
    pub(super) queue: QueueKey,
    /// The record numbers, in ascending order. Each range is non-empty and lies within one spool
    /// frame (one stored batch).
    pub(super) ranges: Vec<Range<u64>>,
}

impl Selection {
    pub(super) fn record_count(&self) -> u32 {
        self.ranges.iter().map(|range| range.end - range.start).sum::<u64>() as u32
    }

    /// Returns the record numbers in ascending order.
    pub(super) fn records(&self) -> impl Iterator<Item = u64> {
        self.ranges.iter().cloned().flatten()
    }

    /// Returns the backlog position of the first record.
    pub(super) fn position(&self) -> Position {
        (self.spool, self.ranges.first().map_or(0, |range| range.start))
    }

    /// Returns a selection of other records in the same spool and queue.
    pub(super) fn with(&self, ranges: Vec<Range<u64>>) -> Self {
        Self { spool: self.spool, queue: self.queue.clone(), ranges }
    }

    /// Returns the number of records in the first `ranges` ranges.
    pub(super) fn count_in(&self, ranges: usize) -> u32 {
        self.ranges[..ranges].iter().map(|range| (range.end - range.start) as u32).sum()
    }

    /// Keeps the first `count` records, and returns the others.
    pub(super) fn split_off(&mut self, count: u32) -> Self {
        let first = self.records().nth(count as usize).unwrap_or(u64::MAX);
        self.extract(|record| record >= first)
    }

    /// Removes and returns all records.
    pub(super) fn take(&mut self) -> Self {
        let ranges = std::mem::take(&mut self.ranges);
        self.with(ranges)
    }

    /// Removes and returns the records that match.
    pub(super) fn extract(&mut self, matches: impl Fn(u64) -> bool) -> Self {
        let mut parts = [Vec::new(), Vec::new()];
        for range in &self.ranges {
            let mut start = range.start;
            while start < range.end {
                let is_match = matches(start);
                let end =
                    (start..range.end).find(|it| matches(*it) != is_match).unwrap_or(range.end);
                parts[usize::from(is_match)].push(start..end);
                start = end;
            }
        }
        let [kept, taken] = parts;
        self.ranges = kept;
        self.with(taken)
    }
}

/// How a batch is re-encoded after the destination has refused its stored codec or timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Encoding {
    /// The codec to use. `None` selects the codec with which the records are stored in the spool.
    pub(super) codec: Option<Codec>,
    pub(super) times: Times,
}

impl Encoding {
    /// Packs the encoding into the `rewrite` and `time_ms` fields of a `SavedBatch`, so that a
    /// retry after a crash is encoded in the same way.
    ///
    /// Bits 0 to 3 of `rewrite` hold the codec's number plus 1, or 0 for the stored codec. Bits 4
    /// and 5 hold the [`Times`] variant.
    pub(super) fn to_stored(self) -> (u16, i64) {
        let (kind, time_ms) = match self.times {
            Times::Kept => (0, 0),
            Times::AtMost(time_ms) => (1, time_ms),
            Times::All(time_ms) => (2, time_ms),
        };
        (self.codec.map_or(0, |codec| 1 + u16::from(codec.number())) | kind << 4, time_ms)
    }

    pub(super) fn from_stored(rewrite: u16, time_ms: i64) -> Self {
        let times = match rewrite >> 4 & 3 {
            1 => Times::AtMost(time_ms),
            2 => Times::All(time_ms),
            _ => Times::Kept,
        };
        Self { codec: (rewrite as u8 & 0xf).checked_sub(1).and_then(Codec::from_number), times }
    }
}

/// The size, codec and timestamps of a batch's latest attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sent {
    pub(super) bytes: usize,
    pub(super) codec: Option<Codec>,
    /// The timestamp of the first record, in milliseconds since 1970.
    pub(super) first_ms: i64,
    /// The highest timestamp of any record, in milliseconds since 1970.
    pub(super) max_ms: i64,
}

/// Records that are sent together. The backlog does not offer them again until the router gives
/// them back, and forgets them once their final outcome is stored.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) selection: Selection,
    pub(super) encoding: Encoding,
    pub(super) attempts: u32,
    /// The number of attempts whose connection closed without a response.
    pub(super) losses: u32,
    pub(super) sent: Sent,
    pub(super) retry: RetryState,
}

/// The retry policy's state for a batch with sequence numbers.
#[derive(Clone, Debug, Default)]
pub(super) struct RetryState {
    pub(super) backoff: Backoff,
    /// Whether the server has reported a checksum error.
    pub(super) was_corrupt: bool,
    /// How often this batch has failed with an unclassified error although the server had accepted
    /// other batches since the previous one. Enough of these mark the batch as invalid.
    pub(super) suspicions: u32,
    /// The server's total of accepted batches when this batch last failed with an unclassified
    /// error. A higher total at the next failure shows that the server works for other batches.
    pub(super) accepted: Option<u64>,
}

impl Batch {
    pub(super) fn new(selection: Selection) -> Self {
        Self {
            selection,
            encoding: Encoding::default(),
            attempts: 0,
            losses: 0,
            sent: Sent::default(),
            retry: RetryState::default(),
        }
    }

    /// Keeps the first `count` records, and returns the others as a batch with the same history.
    pub(super) fn split_off(&mut self, count: u32) -> Self {
        Self { selection: self.selection.split_off(count), retry: self.retry.clone(), ..*self }
    }
}
