//! What the batcher checks once a second: the spool's files, and whether it is idle.

use std::time::Duration;

use crate::pipeline::batcher::durability::DurabilityWarnings;
use crate::pipeline::shared::context::DestinationContext;
use crate::primitives::ids::Moment;
use crate::storage::spool;

const INTERVAL: Duration = Duration::from_secs(1);
/// A local output is idle after this long without a record.
const IDLE_TIME: Duration = Duration::from_secs(3);

pub(super) struct Checks {
    pub(super) durability: DurabilityWarnings,
    checked_at: Option<Moment>,
    /// When a check has last found that records had arrived.
    active_at: Moment,
    /// The next record number at the last check.
    next_record: u64,
}

impl Checks {
    pub(super) fn new(durability: DurabilityWarnings, now: Moment) -> Self {
        Self { durability, checked_at: None, active_at: now, next_record: 0 }
    }

    pub(super) fn is_due(&self, now: Moment) -> bool {
        self.checked_at.is_none_or(|at| now.since(at) >= INTERVAL)
    }

    /// Asks the sender to recreate the spool's files if they were deleted.
    pub(super) fn run(
        &mut self,
        shared: &DestinationContext,
        writer: &mut spool::Writer,
        next_record: u64,
        now: Moment,
    ) {
        self.checked_at = Some(now);
        self.durability.poll();

        if writer.has_removed_files() {
            shared.mailbox.request_slot_repair();
            shared.sender.wake();
        }

        if self.next_record != next_record {
            self.next_record = next_record;
            self.active_at = now;
        }
    }

    /// Returns whether `next_record` has been the next record number for a while.
    pub(super) fn is_unused(&self, next_record: u64, now: Moment) -> bool {
        now.since(self.active_at) >= IDLE_TIME && self.next_record == next_record
    }
}
