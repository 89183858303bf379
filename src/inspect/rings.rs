//! Counts the records that a dead process has left in its arena.

use std::path::Path;
use std::sync::Arc;

use crate::primitives::ids::InstanceId;
use crate::ring::consumer::Limits;
use crate::ring::{Arena, Consumer, Options, Slice};
use crate::sys::mapping::Mapping;

/// An arena has its own dimensions, and nothing is written to it.
const OPTIONS: Options =
    Options { bytes: 0, threads_max: 0, reserve_percent: 0, record_bytes_max: 0 };
const LIMITS: Limits = Limits { bytes: 1 << 20, records: u32::MAX };

/// Returns the number of records that recovery would take from the rings and the flight recorder in
/// the arena at `path`, for the slot of `instance`. Returns `None` if the arena is unreadable.
///
/// If the process died during a commit, the records of that commit are counted here and in the
/// spool.
pub(crate) fn waiting_records(path: &Path, instance: InstanceId) -> Option<u64> {
    let arena = Arena::open(Mapping::open_of_any_user(path).ok()?, &OPTIONS).ok()?;
    let destination = arena.destination_infos().iter().position(|it| it.instance == instance);
    let mut consumer = Consumer::adopt_for(Arc::new(arena), destination.unwrap_or(0), &[]);
    let mut slice = Slice::default();
    let mut records = 0;
    loop {
        let has_more = consumer.drain(&mut slice, LIMITS);
        records += u64::from(slice.records());
        if !has_more {
            return Some(records);
        }
        slice.clear();
    }
}
