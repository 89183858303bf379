//! Finds the clock calibration that converts the ticks in an orphan's records to wall-clock time.
//!
//! An arena has such a *time anchor* from its creation. Up to 0.1.0, only the batcher stored it, so
//! a process that died right after its first record left none.

use std::sync::Arc;

use crate::pipeline::encode::RAW_BATCH_BYTES_MAX;
use crate::primitives::clock::{Calibration, Clock};
use crate::primitives::ids::SourcePosition;
use crate::ring::consumer::Limits;
use crate::ring::{Arena, Consumer, Slice, slice};
use crate::storage::slots::Slot;
use crate::sys::time::uptime;

/// The rings of an orphan, as one of their destinations reads them.
pub(super) struct Unread<'a> {
    pub(super) arena: &'a Arc<Arena>,
    pub(super) destination: usize,
    pub(super) committed: &'a [SourcePosition],
}

impl Unread<'_> {
    /// Returns the arena's time anchor. If it has none, estimates one and stores it, because the
    /// arena may move to a new slot, whose creation time says nothing about its records.
    pub(super) fn time_anchor(&self, slot: &Slot, clock: &Clock) -> Calibration {
        if let Some(anchor) = self.arena.time_anchor() {
            return anchor;
        }
        let anchor = self.estimate(slot, clock);
        self.arena.store_time_anchor(anchor);
        anchor
    }

    /// Uses `clock` if its ticks are those of the dead process. Otherwise the oldest record gets
    /// the slot's creation time.
    fn estimate(&self, slot: &Slot, clock: &Clock) -> Calibration {
        let now = clock.calibrate();
        let Some(created) = slot.created_nanos() else { return now };

        // A copy may come from another machine.
        let is_from_this_boot = !self.arena.is_copy() && created >= uptime::boot_time();
        if is_from_this_boot && clock.counts_from_boot() {
            return now;
        }

        let ticks = self.oldest_ticks().unwrap_or(now.ticks);
        Calibration { ticks, wall_nanos: created, ..now }
    }

    fn oldest_ticks(&self) -> Option<u64> {
        let mut consumer =
            Consumer::adopt_for(self.arena.clone(), self.destination, self.committed);
        let limits = Limits { bytes: RAW_BATCH_BYTES_MAX / 2, records: super::SLICE_RECORDS_MAX };
        let mut first = Slice::default();
        // A slice may be empty because its records were for other destinations.
        while consumer.drain(&mut first, limits) && first.is_empty() {}
        first.encoded_records().filter_map(slice::ticks_of).min()
    }
}
