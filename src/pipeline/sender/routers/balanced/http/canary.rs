//! Chooses the canary batch of a queue that keeps order.
//!
//! A store with a time window refuses the backlog once it has accepted a much newer record, so such
//! a queue limits its canary batches to their [`Reach`].
//!
//! An outage looks like a bad record at the head of the queue, and only the success of a newer
//! record tells them apart. So probes alternate between the oldest batch and one that may overtake
//! it anyway. At ever longer intervals, a probe takes the next record after those, at once after
//! the oldest has failed. Without this, a bad record before a quiet hour would block its topic.

use crate::pipeline::sender::backlog::Offer;
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::routers::balanced::batch::{BalancedBatch, REORDER_MS_MAX};
use crate::pipeline::sender::routers::balanced::http::window::TimeWindow;
use crate::pipeline::sender::routers::balanced::probes::{acquire, next_offer, take};
use crate::pipeline::sender::routers::balanced::queue::{Candidate, Queue};
use crate::pipeline::sender::routers::retry::breakers::Reach;
use crate::storage::spool::QueueKey;

/// How far a probe may go beyond the reordering limit without making any record late for Loki.
const HARMLESS_MS_MAX: i64 = 40 * 60 * 1000;

/// Takes a canary batch, or returns `None` if there is none within `reach`. Lowers `reach` to
/// [`Reach::Near`] if the canary batch is a near one after all.
pub(super) fn choose(
    cx: &mut SenderContext,
    queue: &mut Queue,
    window: &TimeWindow,
    key: &QueueKey,
    reach: &mut Reach,
) -> Option<Candidate> {
    if !queue.is_full()
        && let Some(newest) = cx.backlog.peek_newest(key)
        && is_near_all(cx, &newest)
    {
        *reach = Reach::Near;
        return Some(acquire(cx, &newest));
    }

    let next = next_offer(cx, queue, key);
    let next_ms = next.as_ref().map(|offer| offer.entry.first_ms);
    let oldest_ms = window.oldest_ms().into_iter().chain(next_ms).min()?;
    let end_ms = oldest_ms.saturating_add(REORDER_MS_MAX);

    if *reach == Reach::Next
        && let Some(far) = next_record(cx, queue, key, next.as_ref(), end_ms)
    {
        return Some(far);
    }

    *reach = Reach::Near;
    if let Some(next) = next.filter(|it| it.entry.max_ms <= end_ms) {
        // What an earlier probe has left of a newer batch is more likely to follow a bad streak.
        let is_left = |it: &BalancedBatch| {
            it.position() > next.selection.position()
                && it.batch.attempts == 0
                && it.span.max_ms <= end_ms
        };
        return match queue.find_ready(is_left).map(BalancedBatch::position) {
            Some(position) => take(queue, position),
            None => Some(acquire(cx, &next)),
        };
    }

    let position = queue.newest_probe(end_ms)?;
    take(queue, position)
}

/// Takes the batch with the next record after the time `end_ms`. One that could make the older
/// records late is the last resort, once each of those has failed alone.
fn next_record(
    cx: &mut SenderContext,
    queue: &mut Queue,
    key: &QueueKey,
    next: Option<&Offer>,
    end_ms: i64,
) -> Option<Candidate> {
    let is_allowed = |position, first_ms: i64| {
        first_ms.saturating_sub(end_ms) <= HARMLESS_MS_MAX || queue.has_tested_all_before(position)
    };

    if let Some(ready) = queue.first_ready_after(end_ms)
        && !queue.is_ahead(&mut cx.backlog, key, ready.position())
    {
        let position = ready.position();
        if !is_allowed(position, ready.span.first_ms) {
            return None;
        }
        return take(queue, position);
    }

    let next = next.filter(|it| is_allowed(it.selection.position(), it.entry.first_ms))?;
    Some(acquire(cx, next))
}

/// Whether `offer` is near the oldest record of its queue in every spool.
fn is_near_all(cx: &SenderContext, offer: &Offer) -> bool {
    let mut spools = cx.backlog.queues().filter(|(key, _)| **key == offer.selection.queue);
    let is_near = |time_ms| offer.entry.max_ms.saturating_sub(time_ms) <= REORDER_MS_MAX;
    cx.backlog.is_indexed() && spools.all(|(_, it)| is_near(it.oldest.first_ms))
}
