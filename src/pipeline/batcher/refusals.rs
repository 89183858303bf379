//! Copies the arena's counts of refused log calls to the loss journal.
//!
//! The arena also stores how many of them are safe in the journal or reported. After a crash, the
//! process that recovers the arena adds the rest.

use std::sync::Arc;
use std::time::Duration;

use crate::pipeline::losses::Journal;
use crate::pipeline::shared::context::DestinationContext;
use crate::primitives::end::End;
use crate::primitives::ids::Moment;
use crate::ring::{Arena, Refusal};

/// The interval between reads of the refusal counters. A flush reads them too.
const INTERVAL: Duration = Duration::from_secs(1);

/// Returns the reasons that are reported. Calls after `close` cannot be.
fn reasons() -> impl Iterator<Item = Refusal> {
    Refusal::ALL.into_iter().filter(|reason| *reason != Refusal::Closed)
}

/// Adds to `journal` the refusals that the dead owner of `arena` had not recorded for
/// `destination`. Returns their number.
pub(in crate::pipeline) fn recover(
    arena: &Arena,
    destination: usize,
    journal: &mut Journal,
) -> u64 {
    let instance = arena.destination_infos()[destination].instance;
    let mut count = 0u64;
    for reason in reasons() {
        let total = arena.refused(reason);
        let new = total.saturating_sub(arena.progress(destination).reported_refusals(reason));
        if new > 0 {
            journal.set_refused(instance, reason, total);
            count = count.saturating_add(new);
        }
    }
    count
}

/// Adds to `end` the calls that `arena` has refused, whether or not a report has them. Calls that
/// their caller retries are left out.
pub(in crate::pipeline) fn add_to_end(arena: &Arena, destination: usize, end: &mut End) {
    for reason in reasons() {
        if arena.progress(destination).reported_refusals(reason) != u64::MAX {
            end.set_refused(reason.name(), arena.refused(reason));
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Count {
    /// The counter of the current arena when it was last read.
    seen: u64,
    /// What previous arenas have counted. The counter restarts at 0 when the arena is replaced
    /// because its file was truncated.
    before: u64,
}

/// Follows the refusal counters of this process for one destination.
pub(in crate::pipeline) struct Refusals {
    /// The original arena. Use [`Arena::current`], since it may have been replaced.
    arena: Arc<Arena>,
    shared: DestinationContext,
    counts: [Count; Refusal::ALL.len()],
    checked_at: Option<Moment>,
    /// Whether the journal has counts that the arena does not know to be safe.
    has_unmarked: bool,
}

impl Refusals {
    pub(in crate::pipeline) fn new(arena: Arc<Arena>, shared: DestinationContext) -> Self {
        Self { arena, shared, counts: Default::default(), checked_at: None, has_unmarked: false }
    }

    /// Reads the counters if [`INTERVAL`] has passed.
    ///
    /// This stops once the client is closing. Closing only waits for the records up to its last
    /// flush, so a report made after that might stay undelivered.
    pub(in crate::pipeline) fn poll(&mut self, now: Moment) {
        if self.has_unmarked && self.shared.mailbox.losses().is_safe() {
            self.mark_safe();
        }

        let is_due = self.checked_at.is_none_or(|at| now.since(at) >= INTERVAL);
        if is_due && !self.arena.current().is_closed() {
            self.read(now);
        }
    }

    pub(in crate::pipeline) fn read(&mut self, now: Moment) {
        self.checked_at = Some(now);
        for reason in reasons() {
            self.read_counter(reason);
        }
    }

    /// Adds the refusals of this process to its `end`.
    pub(in crate::pipeline) fn add_to_end(&self, end: &mut End) {
        add_to_end(self.arena.current(), self.shared.destination, end);
    }

    fn read_counter(&mut self, reason: Refusal) {
        let arena = self.arena.current();
        let count = &mut self.counts[reason as usize];
        let seen = arena.refused(reason);
        if seen < count.seen {
            // The arena was replaced, and its counter has restarted.
            count.before = count.before.saturating_add(count.seen);
            count.seen = 0;
        }

        let reported = arena.progress(self.shared.destination).reported_refusals(reason);
        if seen > count.seen.max(reported) {
            let total = count.before.saturating_add(seen);
            let mut losses = self.shared.mailbox.losses();
            losses.journal.set_refused(self.shared.instance, reason, total);
            self.has_unmarked = true;
            // The sender saves the journal.
            self.shared.sender.wake();
        }
        count.seen = seen;
    }

    fn mark_safe(&mut self) {
        self.has_unmarked = false;
        let progress = self.arena.current().progress(self.shared.destination);
        for reason in reasons() {
            let seen = self.counts[reason as usize].seen;
            if seen > progress.reported_refusals(reason) {
                progress.store_reported_refusals(reason, seen);
            }
        }
    }
}
