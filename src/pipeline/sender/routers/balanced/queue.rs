//! The balanced router's state for one queue: its waiting batches, their order and its failures.

use std::collections::BTreeMap;

use crate::pipeline::sender::backlog::Backlog;
use crate::pipeline::sender::backlog::selection::{OWN, Position};
use crate::pipeline::sender::routers::balanced::batch::{BalancedBatch, REORDER_MS_MAX};
use crate::primitives::ids::Moment;
use crate::storage::spool::QueueKey;

/// The number of batches that a queue may have waiting. At this limit, the queue's further records
/// stay in the backlog. Each queue has its own limit, so that it cannot stop another.
const WAITING_MAX: usize = 4096;
/// The number of its own backoffs after which a batch stops holding back newer ones for good, so
/// that a bad record cannot stall its queue.
pub(super) const HOLDING_BACKOFFS_MAX: u32 = 16;

#[derive(Default)]
pub(super) struct Queue {
    /// Whether a batch must wait if its timestamps are far ahead of an unacknowledged batch.
    pub(super) keeps_order: bool,
    /// The batches that are sent before the queue's records in the backlog.
    ready: BTreeMap<Position, BalancedBatch>,
    /// The batches that are backing off, by the time of their retry.
    delayed: BTreeMap<(Moment, Position), BalancedBatch>,
    /// The batches whose backoff has ended.
    due: BTreeMap<Position, BalancedBatch>,
    pub(super) in_flight: usize,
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

/// A batch that is about to be sent, and where it returns if it cannot be.
pub(super) struct Candidate {
    pub(super) pending: BalancedBatch,
    pub(super) origin: Origin,
}

#[derive(Clone, Copy)]
pub(super) enum Origin {
    Backlog,
    Queue(Wait),
}

impl Queue {
    pub(super) fn new(keeps_order: bool) -> Self {
        Self { keeps_order, ..Self::default() }
    }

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

    /// Whether the waiting batch at `position` must let older records in the backlog go first. A
    /// probe may have taken it out of turn.
    pub(super) fn is_ahead(
        &self,
        backlog: &mut Backlog,
        key: &QueueKey,
        position: Position,
    ) -> bool {
        self.keeps_order && !self.is_full() && backlog.has_unsent_before(key, position)
    }

    /// Returns the ready batch of the oldest frame that is least likely to cause a failure. Batches
    /// that have long failed on their own are passed over.
    pub(super) fn oldest_probe(&self) -> Option<Position> {
        let is_candidate = |it: &BalancedBatch| it.backoffs < HOLDING_BACKOFFS_MAX;
        let (first, oldest) = self.ready.iter().find(|(_, it)| is_candidate(it))?;

        let end_ms = oldest.span.first_ms.saturating_add(REORDER_MS_MAX);
        let is_near = |it: &BalancedBatch| !self.keeps_order || it.span.max_ms <= end_ms;
        let (spool, _) = *first;
        let frame = self.ready.range(*first..(spool, oldest.entry.records().end));
        least_suspected(frame.filter(|(at, it)| *at == first || (is_candidate(it) && is_near(it))))
    }

    /// Returns the newest of the ready batches up to the time `end_ms` that are least likely to
    /// cause a failure.
    pub(super) fn newest_probe(&self, end_ms: i64) -> Option<Position> {
        least_suspected(self.ready.iter().rev().filter(|(_, it)| it.span.max_ms <= end_ms))
    }

    /// Returns the first ready batch with a record after the time `end_ms`, other than the oldest
    /// and those that were tried for that reason before.
    pub(super) fn first_ready_after(&self, end_ms: i64) -> Option<&BalancedBatch> {
        self.ready.values().skip(1).find(|it| !it.was_far_probe && it.span.max_ms > end_ms)
    }

    /// Returns the first ready batch for which `is_wanted` holds.
    pub(super) fn find_ready(
        &self,
        is_wanted: impl Fn(&BalancedBatch) -> bool,
    ) -> Option<&BalancedBatch> {
        self.ready.values().find(|it| is_wanted(it))
    }

    /// Whether each ready batch before `position` has failed alone.
    pub(super) fn has_tested_all_before(&self, position: Position) -> bool {
        self.ready.range(..position).all(|(_, it)| it.has_failed_alone())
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
}

/// Returns the first of the batches that have failed least often.
fn least_suspected<'a>(
    batches: impl Iterator<Item = (&'a Position, &'a BalancedBatch)>,
) -> Option<Position> {
    let (position, _) = batches.min_by_key(|(_, it)| it.batch.retry.suspicion.own_failures)?;
    Some(*position)
}
