//! Chooses the batch with which a paused queue tests a server.
//!
//! The oldest batch may itself be the cause of the failures, so some probes take a *witness*, a
//! newer batch. A store with a time window refuses the backlog once it has accepted a much newer
//! record, so a queue that keeps order limits its witnesses to their [`Reach`].

use crate::sender::backlog::Offer;
use crate::sender::balanced::queue::{Queue, REORDER_MS_MAX, Wait};
use crate::sender::balanced::{Candidate, Origin, acquire};
use crate::sender::context::SenderContext;
use crate::sender::retry::breakers::Reach;
use crate::sender::selection::Position;
use crate::spool::QueueKey;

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

/// Takes a witness, or returns `None` if there is none within `reach`.
pub(super) fn witness(
    cx: &mut SenderContext,
    queue: &mut Queue,
    key: &QueueKey,
    reach: Reach,
) -> Option<Candidate> {
    if reach == Reach::Oldest {
        return None;
    }
    let is_bounded = queue.keeps_order && reach != Reach::Newest;
    if !queue.is_full()
        && let Some(newest) = cx.backlog.peek_newest(key)
        && (!is_bounded || is_near_all(cx, &newest))
    {
        return Some(acquire(cx, &newest));
    }
    if !is_bounded {
        let position = queue.newest_probe(i64::MAX)?;
        return take(queue, position);
    }
    let next = next_offer(cx, queue, key);
    let next_ms = next.as_ref().map(|offer| offer.entry.first_ms);
    let end_ms = queue.oldest_ms().into_iter().chain(next_ms).min()?.saturating_add(REORDER_MS_MAX);
    if reach == Reach::Next
        && let Some(position) = queue.first_ready_after(end_ms)
        && !queue.is_ahead(&mut cx.backlog, key, position)
    {
        return take(queue, position);
    }
    if let Some(next) = next.filter(|it| reach == Reach::Next || it.entry.max_ms <= end_ms) {
        return Some(acquire(cx, &next));
    }
    let position = queue.newest_probe(end_ms)?;
    take(queue, position)
}

/// Whether `offer` is near the oldest record of its queue in every spool.
fn is_near_all(cx: &SenderContext, offer: &Offer) -> bool {
    let mut spools = cx.backlog.queues().filter(|(key, _)| **key == offer.selection.queue);
    cx.backlog.is_indexed()
        && spools
            .all(|(_, it)| offer.entry.max_ms.saturating_sub(it.oldest.first_ms) <= REORDER_MS_MAX)
}

fn next_offer(cx: &mut SenderContext, queue: &Queue, key: &QueueKey) -> Option<Offer> {
    if queue.is_full() { None } else { cx.backlog.peek(key) }
}

fn take(queue: &mut Queue, position: Position) -> Option<Candidate> {
    Some(Candidate { pending: queue.take_ready(position)?, origin: Origin::Queue(Wait::Ready) })
}
