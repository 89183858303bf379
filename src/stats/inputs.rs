//! Counts of input that a sidecar refused or dropped before it reached the batcher.

use std::collections::BTreeMap;

use super::{Snapshot, add_count};
use crate::sys::sync::mutex::Mutex;

/// The numbers of records that a sidecar's sources refused or dropped, by reason.
#[derive(Debug, Default)]
pub struct InputCounters {
    refused: Mutex<BTreeMap<&'static str, u64>>,
    dropped: Mutex<BTreeMap<&'static str, u64>>,
}

impl InputCounters {
    pub fn add_refused(&self, reason: &'static str) {
        *self.refused.lock().entry(reason).or_default() += 1;
    }

    pub fn add_dropped(&self, reason: &'static str, count: u64) {
        *self.dropped.lock().entry(reason).or_default() += count;
    }

    /// Adds the counts to `snapshot`. Dropped input is added to `accepted` too, because every
    /// dropped record must also count as accepted for the totals to add up.
    pub(crate) fn add_to(&self, mut snapshot: Snapshot) -> Snapshot {
        snapshot.refused.extend(self.refused.lock().clone());
        for (&reason, &count) in self.dropped.lock().iter() {
            snapshot.accepted += count;
            add_count(&mut snapshot.sender.dropped, reason, count);
        }
        snapshot
    }
}
