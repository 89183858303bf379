//! Finds the end of a long streak of records that the server rejects.
//!
//! A probe with the newest record would find it at once, but a store with a time window would then
//! refuse the valid records in between. So probes *walk* forward in steps that are shorter than
//! that window. Only rejections move them, because an outage says nothing about the records.
//!
//! An outage looks like a bad record at the head of the queue, and only the success of a newer
//! record tells them apart. So probes alternate between the oldest batch and one that may overtake
//! it anyway. They go further in two cases, with a single record and at once after the oldest has
//! failed:
//!
//! * At ever longer intervals, a probe takes the next record ([`Reach::Next`]). Without this, a bad
//!   record before a quiet hour would block its topic.
//! * After [`REJECTIONS_MIN`] rejected probes in a row, probes walk forward by [`STEP_MS`] until
//!   one is accepted.

use crate::outputs::session::Answer;
use crate::pipeline::sender::backlog::selection::Position;
use crate::pipeline::sender::routers::balanced::batch::BalancedBatch;
use crate::pipeline::sender::routers::retry::breakers::{Probe, Reach};

/// The number of probes in a row that must be rejected before a walk starts.
const REJECTIONS_MIN: u32 = 12;
/// The event time that a walk skips after a rejected probe.
const STEP_MS: i64 = 30 * 60 * 1000;

#[derive(Default)]
pub(super) struct Walk {
    /// The number of probes in a row that the server has rejected.
    rejections: u32,
    /// Where the latest step has ended.
    pub(super) mark: Option<Mark>,
    /// Whether the server keeps rejecting old records, and has last accepted a step.
    pub(super) has_bad_streak: bool,
}

/// The records that a walk has passed: those up to `position`, and its spool's up to `end_ms`.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub(super) position: Position,
    pub(super) end_ms: i64,
}

impl Mark {
    /// Whether a batch at `position`, with records up to the time `max_ms`, lies beyond the mark.
    pub(super) fn precedes(self, position: Position, max_ms: i64) -> bool {
        let (spool, _) = position;
        let (marked_spool, _) = self.position;
        // The spools of workers cover the same hours.
        spool > marked_spool || (position > self.position && max_ms > self.end_ms)
    }
}

impl Walk {
    /// Whether `probe` should take a step. Until a step is accepted, it must follow the rejection
    /// of the oldest batch at once, so that the server is unlikely to recover in between.
    pub(super) fn is_due(&self, probe: &Probe) -> bool {
        let follows_oldest = probe.reach == Reach::Next || !probe.is_sample;
        let may_start = follows_oldest && self.rejections >= REJECTIONS_MIN;
        probe.reach != Reach::Oldest && (self.has_bad_streak || may_start)
    }

    /// Notes the answer to `pending`, which was a probe if it has a `reach`.
    pub(super) fn observe(
        &mut self,
        pending: &BalancedBatch,
        reach: Option<Reach>,
        answer: &Answer,
    ) {
        match answer {
            Answer::Rejected(_) if reach.is_some() => {
                self.rejections = self.rejections.saturating_add(1);
                if reach == Some(Reach::Walk) {
                    let end_ms = pending.span.first_ms.saturating_add(STEP_MS);
                    self.mark = Some(Mark { position: pending.position(), end_ms });
                }
            }
            Answer::Retriable(_) => self.rejections = 0,
            _ => {}
        }
    }

    /// Notes that the server has accepted `pending`. After a step, the next ones skip nothing.
    pub(super) fn handle_accepted(&mut self, pending: &BalancedBatch, reach: Option<Reach>) {
        let has_bad_streak = reach == Some(Reach::Walk);
        let mark = Mark { position: pending.position(), end_ms: i64::MIN };
        *self = Self { rejections: 0, mark: has_bad_streak.then_some(mark), has_bad_streak };
    }
}
