//! Keeps the records of different days in separate batches, for outputs with daily indices.
//!
//! The sender queues a batch under one day. If a late record shared a batch with current ones, a
//! read-only index of its day would block the current day's queue.

use crate::pipeline::encode::mapping::wall_nanos;
use crate::primitives::clock::Calibration;
use crate::primitives::vec_map::VecMap;
use crate::record;
use crate::ring::slice::Encoded;

const NANOS_PER_DAY: u64 = 86_400_000_000_000;
/// The number of other days that get their own batches in one group, which must fit in a segment.
const DAYS_MAX: usize = 4;

/// The records of one slice that are not from the current day.
pub(crate) struct OtherDays<'a> {
    calibration: Calibration,
    by_day: VecMap<u64, Vec<Encoded<'a>>>,
}

impl<'a> OtherDays<'a> {
    pub(crate) fn new(calibration: Calibration) -> Self {
        Self { calibration, by_day: VecMap::new() }
    }

    /// Keeps an encoded record if it is from another day, and returns whether it did.
    // Not inlined, so that the encoder's loop stays small for outputs without daily indices.
    #[inline(never)]
    pub(crate) fn try_keep(&mut self, encoded: Encoded<'a>) -> bool {
        let Some(time) = record::time_of(encoded.record) else { return false };
        let day = wall_nanos(time, &self.calibration) / NANOS_PER_DAY;
        let has_room = self.by_day.len() < DAYS_MAX || self.by_day.contains_key(&day);
        if day == self.calibration.wall_nanos / NANOS_PER_DAY || !has_room {
            return false;
        }

        self.by_day.get_or_insert_default(day).push(encoded);
        true
    }

    /// Returns the records of each day, oldest day first.
    pub(crate) fn into_days(self) -> impl Iterator<Item = Vec<Encoded<'a>>> {
        self.by_day.into_values()
    }
}
