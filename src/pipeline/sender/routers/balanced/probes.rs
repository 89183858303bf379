//! Chooses the batch with which a paused queue tests a server.
//!
//! The oldest batch may itself be the cause of the failures, so some probes take a *canary batch*,
//! a newer batch.

use crate::pipeline::sender::backlog::Offer;
use crate::pipeline::sender::backlog::selection::Position;
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::routers::balanced::batch::BalancedBatch;
use crate::pipeline::sender::routers::balanced::queue::{Candidate, Origin, Queue, Wait};
use crate::storage::spool::QueueKey;

/// Takes the oldest batch, or a less suspected neighbour of it.
pub(super) fn oldest(
    cx: &mut SenderContext,
    queue: &mut Queue,
    key: &QueueKey,
) -> Option<Candidate> {
    let ready = queue.oldest_probe();
    if let Some(offer) = next_offer(cx, queue, key)
        && ready.is_none_or(|ready| offer.selection.position() < ready)
    {
        return Some(acquire(cx, &offer));
    }

    let position = ready.or_else(|| queue.oldest_ready())?;
    if queue.is_ahead(&mut cx.backlog, key, position) {
        return None;
    }
    take(queue, position)
}

/// Takes a canary batch of a queue that keeps no order.
pub(super) fn newest(
    cx: &mut SenderContext,
    queue: &mut Queue,
    key: &QueueKey,
) -> Option<Candidate> {
    if !queue.is_full()
        && let Some(newest) = cx.backlog.peek_newest(key)
    {
        return Some(acquire(cx, &newest));
    }

    let position = queue.newest_probe(i64::MAX)?;
    take(queue, position)
}

pub(super) fn acquire(cx: &mut SenderContext, offer: &Offer) -> Candidate {
    Candidate { pending: BalancedBatch::acquire(&mut cx.backlog, offer), origin: Origin::Backlog }
}

pub(super) fn next_offer(cx: &mut SenderContext, queue: &Queue, key: &QueueKey) -> Option<Offer> {
    if queue.is_full() { None } else { cx.backlog.peek(key) }
}

pub(super) fn take(queue: &mut Queue, position: Position) -> Option<Candidate> {
    Some(Candidate { pending: queue.take_ready(position)?, origin: Origin::Queue(Wait::Ready) })
}
