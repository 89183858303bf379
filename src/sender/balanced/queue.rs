//! The balanced router's state for one queue: its waiting batches, their order and its failures.

use std::collections::BTreeMap;

use crate::primitives::ids::{LaneId, Moment};
use crate::sender::balanced::batch::BalancedBatch;
use crate::sender::selection::{OWN, Position};

/// The number of batches that a queue may have waiting. At this limit, the queue's further records
/// stay in the backlog. Each queue has its own limit, so that it cannot stop another.
const WAITING_MAX: usize = 4096;
/// With `spool.order=strict`, the most by which a batch's timestamps may be ahead of an older batch
/// that is still unacknowledged, in milliseconds. Loki refuses records that are more than an hour
/// older than the newest record of the same Loki stream.
const REORDER_MS_MAX: i64 = 10 * 60 * 1000;
/// The number of backoffs after which a batch stops holding back much newer ones, so that one bad
/// batch cannot stall its queue.
const HOLDING_BACKOFFS_MAX: u32 = 4;

#[derive(Default)]
pub(super) struct Queue {
    /// The batches that are sent before the queue's records in the backlog.
    ready: BTreeMap<Position, BalancedBatch>,
    /// The batches that are backing off, by the time of their retry.
    delayed: BTreeMap<(Moment, Position), BalancedBatch>,
    /// The batches whose backoff has ended.
    due: BTreeMap<Position, BalancedBatch>,
    pub(super) in_flight: usize,
    /// The unacknowledged batches that limit reordering.
    holding: BTreeMap<Position, Hold>,
    /// Whether the latest response made a batch wait.
    pub(super) has_failed: bool,
    /// When the queue became blocked, and the latest error.
    pub(super) failure: Option<(Moment, String)>,
    /// The token of the queue's latest attempt. The queue with the lowest is served first.
    pub(super) last_token: u64,
}

/// What a batch waits for.
#[derive(Clone, Copy)]
pub(super) enum Wait {
    /// Only for a connection.
    Ready,
    /// For the end of its backoff.
    Until(Moment),
    /// For a connection, after a backoff.
    Due,
}

struct Hold {
    first_ms: i64,
    /// The lane on which the batch is in flight.
    lane: Option<LaneId>,
}

/// Where a batch may be sent without overtaking a much older one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    Anywhere,
    /// Only in the request on this lane, which has all older batches.
    Joining(LaneId),
    Nowhere,
}

impl Queue {
    pub(super) fn is_full(&self) -> bool {
        self.ready.len() + self.delayed.len() + self.due.len() >= WAITING_MAX
    }

    pub(super) fn is_failing(&self) -> bool {
        self.has_failed || !self.delayed.is_empty() || !self.due.is_empty()
    }

    pub(super) fn push(&mut self, pending: BalancedBatch, wait: Wait) {
        let position = pending.position();
        match wait {
            Wait::Ready => self.ready.insert(position, pending),
            Wait::Until(at) => self.delayed.insert((at, position), pending),
            Wait::Due => self.due.insert(position, pending),
        };
    }

    pub(super) fn oldest_ready(&self) -> Option<Position> {
        self.ready.keys().next().copied()
    }

    pub(super) fn take_ready(&mut self, position: Position) -> Option<BalancedBatch> {
        self.ready.remove(&position)
    }

    /// Returns the ready batch of the oldest frame that is least likely to cause a failure.
    pub(super) fn oldest_probe(&self) -> Option<Position> {
        let (first, oldest) = self.ready.first_key_value()?;
        let frame = self.ready.range(..(first.0, oldest.entry.records().end));
        least_suspected(frame)
    }

    /// Returns the newest of the ready batches that are least likely to cause a failure.
    pub(super) fn newest_probe(&self) -> Option<Position> {
        least_suspected(self.ready.iter().rev())
    }

    /// Removes the oldest batch whose backoff has ended.
    pub(super) fn take_due(&mut self, now: Moment) -> Option<BalancedBatch> {
        while let Some(entry) = self.delayed.first_entry().filter(|it| it.key().0 <= now) {
            let ((_, position), pending) = entry.remove_entry();
            self.due.insert(position, pending);
        }
        let (_, pending) = self.due.pop_first()?;
        Some(pending)
    }

    /// Returns the first end of a backoff after `now`.
    pub(super) fn poll_timeout(&self, now: Moment) -> Option<Moment> {
        let ((at, _), _) = self.delayed.range((now, (OWN, u64::MAX))..).next()?;
        Some(*at)
    }

    /// Removes all waiting batches.
    pub(super) fn into_waiting(self) -> impl Iterator<Item = BalancedBatch> {
        self.ready.into_values().chain(self.delayed.into_values()).chain(self.due.into_values())
    }

    /// Keeps much newer batches from overtaking this one. `lane` is where it is in flight.
    pub(super) fn hold(&mut self, pending: &BalancedBatch, lane: Option<LaneId>) {
        if pending.backoffs < HOLDING_BACKOFFS_MAX {
            self.holding
                .insert(pending.position(), Hold { first_ms: pending.entry.first_ms, lane });
        }
    }

    pub(super) fn release(&mut self, position: Position) {
        self.holding.remove(&position);
    }

    pub(super) fn placement(&self, pending: &BalancedBatch) -> Placement {
        let mut older = self.holding.range(..pending.position()).map(|(_, hold)| hold);
        let Some(oldest) = older.next() else { return Placement::Anywhere };
        if pending.entry.max_ms.saturating_sub(oldest.first_ms) <= REORDER_MS_MAX {
            return Placement::Anywhere;
        }
        match oldest.lane {
            Some(lane) if older.all(|hold| hold.lane == Some(lane)) => Placement::Joining(lane),
            Some(_) | None => Placement::Nowhere,
        }
    }
}

/// Returns the first of the batches that have failed least often.
fn least_suspected<'a>(
    batches: impl Iterator<Item = (&'a Position, &'a BalancedBatch)>,
) -> Option<Position> {
    let (position, _) = batches.min_by_key(|(_, it)| it.batch.retry.suspicion.own_failures)?;
    Some(*position)
}
