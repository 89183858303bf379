//! The `Intake` trait that every source of records implements, and the rings as a source.
//!
//! The batcher drains, commits, releases: in this order, always (I3). One group may hold records of
//! several sources, and then names how far it read each of them. So after a crash a source goes on
//! behind what the spool has: no record is missing, none comes twice.
//!
//! A source knows nothing of batches and of the spool.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use crate::common::clock::Clock;
use crate::common::ids::Moment;
use crate::common::ids::SourcePosition;
use crate::common::ids::StreamId;
use crate::links::handover::Moved;
use crate::record::Severity;
use crate::ring::Slice;
use crate::ring::StreamSet;
use crate::ring::consumer::Limits;
use crate::slots::Slot;
use crate::stats::Counters;

mod rings;
#[cfg(feature = "cli")]
mod silence;
mod spare;

pub(crate) use rings::Rings;
#[cfg(feature = "cli")]
pub(crate) use silence::Silence;

/// The sources of a process: its rings, and the others that a sidecar has.
///
/// Positions on disk name a source by its number, so none ever gets another's (`ids::SourceId`).
pub(crate) fn sources(rings: Rings, others: Vec<Box<dyn Intake>>) -> Vec<Box<dyn Intake>> {
    std::iter::once(Box::new(rings) as Box<dyn Intake>).chain(others).collect()
}

/// What a source has to read, which stays where it is until then.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unread {
    /// Files that are followed.
    pub files: u64,
    /// Bytes of them that are in no record yet.
    pub bytes: u64,
    /// Those with the most of it, and how much that is.
    pub largest: Vec<(PathBuf, u64)>,
}

/// A source of records, as the batcher's thread sees it.
///
/// Three methods make a source. The others are for one that accepts records before they are
/// drained: its memory may fill, and a flush waits for what is in it.
pub(crate) trait Intake: Send {
    /// Called first, with the slot that its records go to and the clock that stamps them.
    fn begin(&mut self, _slot: &Slot, _clock: Clock) {}

    /// Provides the counters for input that the source refuses or drops.
    fn count_in(&mut self, _counters: &Arc<Counters>) {}

    /// Appends records to `slice` until that is full or nothing waits; true where more is waiting.
    fn drain(&mut self, slice: &mut Slice, limits: Limits) -> bool;

    /// Notes in `slice` how far each part was read, where that has changed since the last call.
    ///
    /// The group that is made of the slice names these positions.
    fn seal(&mut self, slice: &mut Slice);

    /// Provides the stream and record numbers of each batch of a group, before its release.
    fn note_numbers(&mut self, _batches: &mut dyn Iterator<Item = (StreamId, Range<u64>)>) {}

    /// Forgets what a committed group holds.
    ///
    /// The group names `positions`, of all sources. Records below `next_record` have their numbers.
    fn release(&mut self, positions: &[SourcePosition], next_record: u64);

    /// Remembers what was accepted so far, for a flush.
    fn mark(&mut self) {}

    /// Whether all of that was drained.
    fn has_reached_mark(&self) -> bool {
        true
    }

    /// How many accepted records were not drained.
    fn waiting_records(&mut self) -> u64 {
        0
    }

    /// How full its memory is, from 0 to 1.
    fn used_share(&self) -> f64 {
        0.0
    }

    /// Called once in each of the batcher's rounds, for whatever is not urgent.
    ///
    /// While the spool is nearly full, the `limited` streams are to accept only `from` and above.
    fn tend(&mut self, _now: Moment, _limited: StreamSet, _from: Severity) {}

    /// What it has to read; none where that is memory of ours.
    fn unread(&self) -> Option<Unread> {
        None
    }

    /// Called before the batcher's thread sleeps; false where it should not.
    ///
    /// From then on the source may unpark the thread, if its memory fills.
    fn may_sleep(&mut self) -> bool {
        true
    }

    /// The files of the process's slot are in another place now.
    fn move_to(&mut self, _moved: &Moved) {}
}
