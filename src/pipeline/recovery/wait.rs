//! Waits for the delivery of orphaned spools, at opening, at close and at exit.

use std::time::Duration;

use crate::pipeline::recovery::heir::Decider;
use crate::pipeline::shared::adoption_state::Phase;
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::flush_tracker::OutputState;
use crate::pipeline::shared::wait_rules::{Decision, Limits, Progress};

/// Closing or exiting stops waiting for the delivery of orphaned spools after this long without
/// progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// That time while none of their records has reached the sender yet. A process that is short of
/// CPU time can take long to read them.
const READING_TIMEOUT: Duration = Duration::from_secs(30);
/// The opening does not wait for the index of a larger backlog.
const EXAMINED_BYTES_MAX: u64 = 1 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Waits until a destination with running threads has delivered its orphaned spools, as long as it
/// makes progress and at most for `deadline`. Returns whether no orphan remains. `go_on` ends the
/// wait by returning false.
///
/// Without this wait, a short-lived program would never deliver orphans.
pub(in crate::pipeline) fn for_orphans(
    shared: &DestinationContext,
    deadline: Duration,
    go_on: &mut dyn FnMut() -> bool,
) -> bool {
    within(shared, Limits { total: Some(deadline), ..Limits::default() }, go_on)
}

/// Like [`for_orphans`], with the rules for the end of a client, and the total time of `limits`.
pub(in crate::pipeline) fn for_orphans_at_end(
    shared: &DestinationContext,
    limits: &Limits,
    go_on: &mut dyn FnMut() -> bool,
) -> bool {
    let Limits { total, extended, .. } = *limits;
    let at_end =
        Limits { total, extended, heir_wait_min: total, is_end: true, ..Limits::default() };
    within(shared, at_end, go_on)
}

fn within(
    shared: &DestinationContext,
    mut limits: Limits,
    go_on: &mut dyn FnMut() -> bool,
) -> bool {
    let DestinationContext { counters, clock, .. } = shared;
    let mut decider = Decider::new(shared, &limits);
    let start = clock.moment();
    let mut last = None;
    let mut moved_at = start;

    loop {
        if are_orphans_delivered(shared) {
            return true;
        }

        let stats = counters.sender().clone();
        let now = clock.moment();
        let progress = (
            stats.adopted_delivered,
            stats.adopted_dropped,
            stats.adopted_slots,
            stats.stored == 0,
        );
        if last != Some(progress) {
            last = Some(progress);
            moved_at = now;
        }

        let is_reading = stats.stored == 0 && is_reading(shared);
        limits.stall = Some(if is_reading { READING_TIMEOUT } else { STALL_TIMEOUT });
        let state = Progress {
            waited: now.since(start),
            stalled_for: now.since(moved_at),
            is_failing: shared.flush_tracker.output_state() == OutputState::Failing,
            is_refused: shared.flush_tracker.is_refused(),
            is_in_private_memory: false,
        };
        if decider.decide(&limits, state) != Decision::Wait || !go_on() {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns whether orphans are still being listed, recovered or indexed.
fn is_reading(shared: &DestinationContext) -> bool {
    let adoption = &shared.mailbox.adoption;
    let is_opening = adoption.phase() == Phase::Scanning || adoption.is_scan_pending();
    (is_opening && !adoption.parking().wants_slot) || adoption.has_unexamined()
}

/// Returns whether a destination with running threads has found and delivered all orphans.
pub(in crate::pipeline) fn are_orphans_delivered(shared: &DestinationContext) -> bool {
    let adoption = &shared.mailbox.adoption;
    // The order matters: a scan hands over its spools before it counts as finished.
    let is_handed_over = !adoption.is_scan_pending() && adoption.adopted_slots() == 0;
    let stats = shared.counters.sender();
    is_handed_over && stats.adoption_done && stats.adopted_slots == 0
}

/// Waits up to `deadline` until a destination with running threads has opened as many orphans as it
/// will for now, and has removed the empty ones. That needs only the disk.
pub(in crate::pipeline) fn for_adoption(shared: &DestinationContext, deadline: Duration) {
    let adoption = &shared.mailbox.adoption;
    let is_opening = || {
        let is_paused = adoption.is_deferring() || adoption.parking().wants_slot;
        adoption.phase() == Phase::Scanning && !is_paused
    };
    let is_removing =
        || adoption.has_unexamined() && shared.counters.sender().stored_bytes <= EXAMINED_BYTES_MAX;

    let until = shared.clock.moment().after(deadline);
    while (is_opening() || is_removing()) && shared.clock.moment() < until {
        std::thread::sleep(POLL_INTERVAL);
    }
}
