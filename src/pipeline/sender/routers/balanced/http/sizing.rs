//! Decides what the answer to an HTTP request means for the size of the next ones.
//!
//! Each queue has a [`SizeLimit`]. The batches of a failed request may also get a lower bound of
//! their own, which the successes of others do not raise, so that the search for its cause ends.

use std::time::Duration;

use crate::config::Settings;
use crate::outputs::session::{Answer, Fault, ItemFault, Rejected, Retriable, RetryHint};
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::routers::balanced::batch::BalancedBatch;
use crate::pipeline::sender::routers::balanced::http::requests::{Body, Demand};
use crate::pipeline::sender::routers::balanced::http::size_limit::{
    Outcome, SHRINK_DIVISOR, SizeLimit,
};
use crate::pipeline::sender::routers::retry::RetryState;
use crate::primitives::ids::Moment;
use crate::primitives::vec_map::VecMap;
use crate::storage::spool::QueueKey;

/// A rejected request is not dropped if its records span more than this, which CloudWatch refuses.
const FINAL_SPAN_MS_MAX: i64 = 24 * 60 * 60 * 1000;
/// The number of backoffs after which a batch is cut if the server throttles it but takes others.
const THROTTLED_BACKOFFS_MAX: u32 = 5;
/// The limit of a queue that has sent nothing for this long is forgotten.
const IDLE_MAX: Duration = Duration::from_secs(600);

pub(super) struct Sizing {
    limits: VecMap<QueueKey, SizeLimit>,
    unused: SizeLimit,
    /// A request is accepted slowly if that takes longer.
    slow_after: Duration,
}

impl Sizing {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            limits: VecMap::new(),
            unused: SizeLimit::new(settings.http_request_bytes_max()),
            slow_after: settings.acknowledgement_deadline() / 2,
        }
    }

    pub(super) fn forget_idle(&mut self, now: Moment) {
        self.limits.retain(|_, limit| now.since(limit.used_at) < IDLE_MAX);
    }

    pub(super) fn demand(&self, pending: &BalancedBatch) -> Demand {
        let limit = self.limits.get(pending.queue()).unwrap_or(&self.unused);
        let request_bytes_max = limit.bytes.min(pending.bytes_max);
        Demand { bytes: limit.estimate(pending.bytes()), request_bytes_max }
    }

    pub(super) fn record_encoding(&mut self, now: Moment, pending: &BalancedBatch, bytes: usize) {
        self.limit(now, pending.queue()).record_encoding(pending.bytes(), bytes);
    }

    /// Learns from the answer to `pending`, which was part of `body`. Returns whether its records
    /// should be sent in smaller requests instead of being judged.
    ///
    /// `is_final` says whether a rejection that forbids a retry would be final.
    pub(super) fn record_answer(
        &mut self,
        cx: &SenderContext,
        pending: &mut BalancedBatch,
        body: &Body,
        answer: &Answer,
        is_final: bool,
    ) -> bool {
        // A synthetic probe says nothing about the queue's requests.
        if pending.is_empty() {
            return false;
        }

        let is_slow = cx.now.since(body.sent_at) >= self.slow_after;
        let limit = self.limit(cx.now, pending.queue());
        let is_large = body.records > 1
            && (body.bytes > limit.final_bytes || body.span.length_ms() > FINAL_SPAN_MS_MAX);
        let outcome = match answer {
            Answer::Rejected(it) if it.fault == Fault::Unretriable && is_final && !is_large => {
                Some(Outcome::Dropped)
            }
            _ => outcome(answer, pending, is_slow),
        };
        let Some(outcome) = outcome else { return false };
        limit.record(cx.now, body, outcome, cx.last_token);

        if body.records <= 1 {
            return false;
        }

        match answer {
            Answer::Rejected(Rejected { fault: Fault::Size, .. }) => {}
            Answer::Rejected(Rejected { fault: Fault::Unretriable, .. }) if is_large => {
                // Loki keeps the valid records of such a request.
                pending.is_in_doubt = true;
            }
            Answer::Retriable(Retriable { hint: RetryHint::Throttled, .. })
                if pending.backoffs >= THROTTLED_BACKOFFS_MAX =>
            {
                pending.bytes_max = body.bytes / SHRINK_DIVISOR;
                // If the parts fail too, that pauses the queue instead of cutting them all again.
                pending.backoffs = 0;
                pending.batch.retry = RetryState::default();
                return false;
            }
            _ => return false,
        }

        pending.bytes_max = body.bytes / SHRINK_DIVISOR;
        true
    }

    fn limit(&mut self, now: Moment, queue: &QueueKey) -> &mut SizeLimit {
        let limit = self.limits.get_or_insert_with(queue.clone(), || self.unused.clone());
        limit.used_at = now;
        limit
    }
}

/// Returns `None` for a batch that was not in the request after all.
fn outcome(answer: &Answer, pending: &BalancedBatch, is_slow: bool) -> Option<Outcome> {
    let outcome = match answer {
        Answer::Regroup(_) | Answer::Rejected(Rejected { fault: Fault::Checksum, .. }) => {
            return None;
        }
        Answer::Rejected(Rejected { fault: Fault::Size, .. })
        | Answer::Retriable(Retriable { hint: RetryHint::Reconnect, .. }) => {
            Outcome::LikelyTooLarge
        }
        Answer::Rejected(_) | Answer::Retriable(_) | Answer::Renumber(_) => Outcome::Failed,
        Answer::Itemized(errors)
            if errors.len() == pending.batch.selection.record_count() as usize
                && errors.iter().any(|error| error.fault == ItemFault::Overloaded) =>
        {
            Outcome::Failed
        }
        Answer::Delivered(_)
        | Answer::Written
        | Answer::Itemized(_)
        | Answer::Partial { .. }
        | Answer::WebPage => {
            if is_slow {
                Outcome::AcceptedSlowly
            } else {
                Outcome::Accepted
            }
        }
    };
    Some(outcome)
}
