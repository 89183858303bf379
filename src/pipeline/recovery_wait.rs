//! Waits for the delivery of orphaned spools, at close and at exit.
//!
//! The recovery itself is elsewhere: `adoption` finds orphans, `orphan` commits their ring records,
//! and `spool::recovery` checks their files.

use std::time::Duration;

use crate::pipeline::context::DestinationContext;

/// Closing or exiting stops waiting for the delivery of orphaned spools after this long without
/// progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A handle with which an exiting process waits until the records in orphaned spools are delivered.
pub(crate) struct RecoveryWaiter {
    /// The destinations to wait for. A destination is left out if its background threads are not
    /// running, since only they deliver orphaned spools.
    pub(super) destinations: Vec<DestinationContext>,
}

impl RecoveryWaiter {
    /// Waits for the orphans to be delivered, as long as recovery makes progress and at most for
    /// `deadline`. Without this wait, a short-lived program would never deliver orphans. Returns
    /// whether no orphan remains.
    pub(crate) fn wait(&self, deadline: Duration) -> bool {
        let Some(clock) = self.destinations.first().map(|shared| shared.clock) else { return true };
        let start = clock.moment();
        let wait = |shared: &DestinationContext| {
            Self::wait_for(shared, deadline.saturating_sub(clock.moment().since(start)))
        };
        self.destinations.iter().filter(|shared| !wait(shared)).count() == 0
    }

    /// Waits until one destination has delivered its orphaned spools, and returns true if none
    /// remains. Like [`RecoveryWaiter::wait`], it returns false after `deadline` or if progress
    /// stalls.
    pub(super) fn wait_for(shared: &DestinationContext, deadline: Duration) -> bool {
        let DestinationContext { counters, clock, mailbox, .. } = shared;
        let start = clock.moment();
        let (mut last, mut moved_at) = (None, start);
        loop {
            // The order matters: a scan hands over its spools before it counts as finished.
            let is_handed_over = !mailbox.is_scan_pending() && mailbox.adopted_slots() == 0;
            let stats = counters.sender().clone();
            if is_handed_over && stats.adoption_done && stats.adopted_slots == 0 {
                return true;
            }
            let now = clock.moment();
            let progress = (stats.adopted_delivered, stats.adopted_dropped, stats.adopted_slots);
            if last.replace(progress) != Some(progress) {
                moved_at = now;
            }
            if now.since(start) >= deadline || now.since(moved_at) >= STALL_TIMEOUT {
                return false;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
