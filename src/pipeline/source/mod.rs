//! The [`RecordSource`] trait for sources of records, and its implementation for the rings.
//!
//! The batcher always drains, commits and releases in that order (I3). A group may hold records of
//! several sources, and stores the read position of each. After a crash, a source resumes from the
//! position in the spool, so no record is lost or duplicated.
//!
//! Sources know nothing about batches or the spool.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use crate::coordination::mailbox::SlotLocation;
use crate::primitives::clock::Clock;
use crate::primitives::ids::{Moment, SourcePosition, StreamId};
use crate::record::Severity;
use crate::ring::consumer::Limits;
use crate::ring::{Slice, StreamSet};
use crate::slots::Slot;
use crate::stats::Counters;

#[cfg(feature = "cli")]
mod empty;
mod rings;
mod spare;

#[cfg(feature = "cli")]
pub(crate) use empty::EmptySource;
pub(crate) use rings::Rings;

/// Returns the sources of a process: its rings, followed by those of a sidecar.
///
/// Stored positions identify a source by its `ids::SourceId`, so those IDs must never be reused.
pub(crate) fn with_rings(
    rings: Rings,
    others: Vec<Box<dyn RecordSource>>,
) -> Vec<Box<dyn RecordSource>> {
    std::iter::once(Box::new(rings) as Box<dyn RecordSource>).chain(others).collect()
}

/// Input that a source has not read yet and that stays available outside the process, such as the
/// rest of a followed file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unread {
    /// The number of followed files.
    pub files: u64,
    /// The total unread bytes in those files.
    pub bytes: u64,
    /// The files with the most unread bytes, each with its number of unread bytes.
    pub largest: Vec<(PathBuf, u64)>,
}

/// A source of records, polled by the batcher thread.
///
/// Only `drain`, `seal` and `release` are required. Most other methods serve sources that buffer
/// accepted records, which can fill up and which a flush must wait for.
pub(crate) trait RecordSource: Send {
    /// Gives the source the destination's slot and clock. Called once, before the source is first
    /// drained.
    fn begin(&mut self, _slot: &Slot, _clock: Clock) {}

    /// Gives the source the counters in which it counts the input that it refuses or drops.
    fn count_in(&mut self, _counters: &Arc<Counters>) {}

    /// Appends records to `slice` up to `limits`. Returns true if more are waiting.
    fn drain(&mut self, slice: &mut Slice, limits: Limits) -> bool;

    /// Adds to `slice` the read positions that have changed since the last call. They are committed
    /// atomically with its records.
    fn seal(&mut self, slice: &mut Slice);

    /// Tells the source the stream and the record numbers of each batch of a committed group.
    /// Called before `release` for that group.
    fn on_numbers_assigned(&mut self, _batches: &mut dyn Iterator<Item = (StreamId, Range<u64>)>) {}

    /// Frees the records of a committed group.
    ///
    /// `positions` includes those of other sources. All record numbers below `next_record` are now
    /// assigned.
    fn release(&mut self, positions: &[SourcePosition], next_record: u64);

    /// Remembers which records have been accepted so far, so that `has_reached_mark` can tell a
    /// flush when they are all drained.
    fn mark(&mut self) {}

    /// Returns whether all records before the last mark have been drained.
    fn has_reached_mark(&self) -> bool {
        true
    }

    /// Returns the number of accepted records that have not been drained.
    fn waiting_records(&mut self) -> u64 {
        0
    }

    /// Returns the usage of the source's buffer, from 0 to 1.
    fn used_share(&self) -> f64 {
        0.0
    }

    /// Does periodic work. Called once per batcher round.
    ///
    /// While the spool is nearly full, the `_limited` streams must accept only severity `_from` and
    /// above.
    fn maintain(&mut self, _now: Moment, _limited: StreamSet, _from: Severity) {}

    /// Returns the external input that is still unread, or `None` for in-memory sources.
    fn unread(&self) -> Option<Unread> {
        None
    }

    /// Called before the batcher sleeps. Returns false to prevent the sleep.
    ///
    /// After this call, the source may unpark the thread if its buffer fills.
    fn may_sleep(&mut self) -> bool {
        true
    }

    /// Called after the slot has moved to other directories.
    fn move_to(&mut self, _moved: &SlotLocation) {}
}
