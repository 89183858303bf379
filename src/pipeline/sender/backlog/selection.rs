//! Identifies records in the backlog by their spool, queue and record numbers.

use std::ops::Range;

use crate::primitives::ids::InstanceId;
use crate::storage::spool::QueueKey;

/// Identifies a spool. Older spools have lower IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SpoolId {
    created_ms: i64,
    instance: InstanceId,
}

impl SpoolId {
    /// Returns the ID of an adopted spool. IDs sort by creation time, so that older spools are sent
    /// first. An adopted spool always sorts before this process's spool ([`OWN`]), even if the
    /// clock has gone backwards.
    pub(crate) fn adopted(created_ms: i64, instance: InstanceId) -> Self {
        Self { created_ms: created_ms.min(i64::MAX - 1), instance }
    }
}

/// The spool of this process, which is the newest.
pub(crate) const OWN: SpoolId = SpoolId { created_ms: i64::MAX, instance: InstanceId([0xff; 16]) };

#[cfg(test)]
pub(crate) const ADOPTED: SpoolId = SpoolId { created_ms: 0, ..OWN };

/// A record's position in the backlog: its spool and its record number.
pub(crate) type Position = (SpoolId, u64);

/// A set of records from one queue of one spool, identified by their record numbers.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    pub(crate) spool: SpoolId,
    pub(crate) queue: QueueKey,
    /// The record numbers, in ascending order. Each range is non-empty and lies within one spool
    /// frame (one stored batch).
    pub(crate) ranges: Vec<Range<u64>>,
}

impl Selection {
    pub(crate) fn record_count(&self) -> u32 {
        self.ranges.iter().map(|range| range.end - range.start).sum::<u64>() as u32
    }

    /// Returns the record numbers in ascending order.
    pub(crate) fn records(&self) -> impl Iterator<Item = u64> {
        self.ranges.iter().cloned().flatten()
    }

    /// Returns the spool and the record number of the first record in this set. Batches are ordered
    /// by this pair.
    pub(crate) fn position(&self) -> Position {
        (self.spool, self.ranges.first().map_or(0, |range| range.start))
    }

    /// Returns a selection of other records in the same spool and queue.
    pub(crate) fn with(&self, ranges: Vec<Range<u64>>) -> Self {
        Self { spool: self.spool, queue: self.queue.clone(), ranges }
    }

    /// Returns the number of records in `self.ranges[..ranges]`.
    pub(crate) fn count_in(&self, ranges: usize) -> u32 {
        self.ranges[..ranges].iter().map(|range| (range.end - range.start) as u32).sum()
    }

    /// Keeps the first `count` records, and returns the others.
    pub(crate) fn split_off(&mut self, count: u32) -> Self {
        let first = self.records().nth(count as usize).unwrap_or(u64::MAX);
        self.extract(|record| record >= first)
    }

    /// Removes and returns all records.
    pub(crate) fn take(&mut self) -> Self {
        let ranges = std::mem::take(&mut self.ranges);
        self.with(ranges)
    }

    /// Removes and returns the records whose record numbers satisfy `matches`.
    pub(crate) fn extract(&mut self, matches: impl Fn(u64) -> bool) -> Self {
        let mut kept = Vec::new();
        let mut taken = Vec::new();
        for range in &self.ranges {
            let mut start = range.start;
            while start < range.end {
                let is_match = matches(start);
                let end =
                    (start..range.end).find(|it| matches(*it) != is_match).unwrap_or(range.end);
                let part = if is_match { &mut taken } else { &mut kept };
                part.push(start..end);
                start = end;
            }
        }

        self.ranges = kept;
        self.with(taken)
    }
}
