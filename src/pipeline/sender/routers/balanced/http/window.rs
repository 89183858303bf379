//! Keeps the batches of one queue within a store's time window.
//!
//! A batch waits while it is over [`REORDER_MS_MAX`] ahead of an unacknowledged one. A batch that
//! keeps failing on its own lets the others get further ahead, and finally holds back none.
//!
//! The distance is that between the timestamps of the records. A batch that spans more than the
//! limit is cut.

use std::collections::{BTreeMap, BTreeSet};

use crate::pipeline::sender::backlog::selection::{OWN, Position};
use crate::pipeline::sender::routers::balanced::batch::{BalancedBatch, REORDER_MS_MAX, Span};
use crate::pipeline::sender::routers::balanced::queue::HOLDING_BACKOFFS_MAX;
use crate::primitives::ids::LaneId;

/// The number of its own backoffs after which a batch lets others get [`REORDER_MS_MAX`] further
/// ahead, since only their success shows that it is at fault.
const BACKOFFS_PER_EXTENSION: u32 = HOLDING_BACKOFFS_MAX / 4;

struct Hold {
    span: Span,
    /// The lane on which the batch is in flight.
    lane: Option<LaneId>,
}

/// Where a batch may be sent without overtaking a much older one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Placement {
    Anywhere,
    /// Only in the request on this lane, which has all older batches.
    Joining(LaneId),
    Nowhere,
}

#[derive(Default)]
pub(super) struct TimeWindow {
    /// The unacknowledged batches that limit reordering.
    holding: BTreeMap<Position, Hold>,
    /// The same by their oldest record. Workers and a sidecar's files cover the same hours, so
    /// that is not the order of their positions.
    by_time: BTreeSet<(i64, Position)>,
}

impl TimeWindow {
    /// Keeps much newer batches from overtaking this one. `lane` is where it is in flight.
    pub(super) fn hold(&mut self, pending: &BalancedBatch, lane: Option<LaneId>) {
        if pending.backoffs < HOLDING_BACKOFFS_MAX {
            let extension_ms =
                i64::from(pending.backoffs / BACKOFFS_PER_EXTENSION) * REORDER_MS_MAX;
            let first_ms = pending.span.first_ms.saturating_add(extension_ms);
            let span = Span { first_ms, ..pending.span };
            self.release(pending.position());
            self.holding.insert(pending.position(), Hold { span, lane });
            self.by_time.insert((first_ms, pending.position()));
        }
    }

    pub(super) fn release(&mut self, position: Position) {
        if let Some(hold) = self.holding.remove(&position) {
            self.by_time.remove(&(hold.span.first_ms, position));
        }
    }

    /// Returns the time of the oldest batch that holds back others.
    pub(super) fn oldest_ms(&self) -> Option<i64> {
        Some(self.oldest_hold((OWN, u64::MAX))?.span.first_ms)
    }

    /// Returns the hold before `end` with the oldest records.
    fn oldest_hold(&self, end: Position) -> Option<&Hold> {
        self.holding.first_key_value().filter(|(first, _)| **first < end)?;
        let (_, position) = self.by_time.iter().find(|(_, position)| *position < end)?;
        self.holding.get(position)
    }

    pub(super) fn placement(&self, pending: &BalancedBatch) -> Placement {
        let Some(oldest) = self.oldest_hold(pending.position()) else { return Placement::Anywhere };
        let is_near = |time_ms| pending.span.max_ms.saturating_sub(time_ms) <= REORDER_MS_MAX;
        if is_near(oldest.span.first_ms) {
            return Placement::Anywhere;
        }

        // If a request spanned hours and its response were lost, the retry would come too late.
        if !is_near(oldest.span.max_ms) {
            return Placement::Nowhere;
        }
        let Some(lane) = oldest.lane else { return Placement::Nowhere };

        let mut older = self.holding.range(..pending.position());
        let has_all = older.all(|(_, hold)| hold.lane == Some(lane));
        if has_all { Placement::Joining(lane) } else { Placement::Nowhere }
    }
}
