//! The limit on the uncompressed size of a queue's HTTP requests.
//!
//! Stores answer a request that is too large with any status, so only its repeated failure shows
//! that. The limit then shrinks, and successes raise it again.
//!
//! The size of a request is known only once it is encoded. So the session encodes records until the
//! limit is reached, and tells the router, which queues the rest of that batch. Each queue has its
//! own limit. It changes as follows:
//!
//! * From [`FAILURES_TO_SHRINK`] failures on, it falls to the failed request's size divided by
//!   [`SHRINK_DIVISOR`]. Until [`FAILURES_TO_FORGET`], it does not fall below a size that has
//!   succeeded. [`Outcome::LikelyTooLarge`] makes it fall at once.
//! * A success raises it to 2.5 times that request's size. If the previous increase has failed, the
//!   next one waits for [`GROWTH_PAUSE`].
//!
//! OTLP forbids a retry after status 400, but stores also answer a large request with it. So only a
//! small request is dropped, and the records of a larger one are sent in smaller ones. That size
//! grows during a streak of rejections, so that the streak does not hold up the records after it.

use std::time::Duration;

use crate::pipeline::backoff::{Backoff, Limits};
use crate::pipeline::sender::routers::balanced::http::requests::Body;
use crate::primitives::ids::Moment;

/// The next attempt has this fraction of a size that has failed.
pub(super) const SHRINK_DIVISOR: usize = 4;
/// The number of failures after which requests shrink, but not below a size that has succeeded.
const FAILURES_TO_SHRINK: u32 = 3;
/// The number of failures after which earlier successes no longer count.
const FAILURES_TO_FORGET: u32 = 6;
/// The pause before the limit grows again, after it had to return to a size that has succeeded.
const GROWTH_PAUSE: Limits =
    Limits { shortest: Duration::from_secs(1), longest: Duration::from_secs(60) };
/// The ratio of encoded to stored bytes that is assumed before the first request.
const EXPANSION_AT_START: f64 = 2.0;
/// The size up to which a rejected request is dropped, outside a streak.
const FINAL_BYTES_MIN: usize = 4 << 10;
/// The same in a long streak. It is far below the stores' limits on a request.
const FINAL_BYTES_MAX: usize = 64 << 10;
/// That size grows by this fraction of each dropped request, which bounds the share of valid
/// records that the end of a streak can cost.
const FINAL_GROWTH_DIVISOR: usize = 8;

/// What the outcome of a request suggests about its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Accepted,
    /// The response came so late that a larger request might time out.
    AcceptedSlowly,
    Failed,
    /// The server has rejected the request for its records, which are dropped.
    Dropped,
    /// The server has called the request too large, or has not answered it.
    LikelyTooLarge,
}

#[derive(Clone)]
pub(super) struct SizeLimit {
    pub(super) bytes: usize,
    bytes_max: usize,
    /// The size up to which a rejected request is dropped.
    pub(super) final_bytes: usize,
    /// The size of the largest request that has succeeded.
    proven_bytes: usize,
    /// The failures since the last success that shows that their size was not the cause.
    failures: u32,
    failed_bytes: usize,
    /// The latest token at the last counted failure. Requests in flight together count once.
    failed_after: u64,
    grows_at: Moment,
    growth_pause: Backoff,
    /// The ratio of encoded to stored bytes in the latest batch.
    expansion: f64,
    pub(super) used_at: Moment,
}

impl SizeLimit {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes: bytes_max,
            bytes_max,
            final_bytes: FINAL_BYTES_MIN,
            proven_bytes: 0,
            failures: 0,
            failed_bytes: 0,
            failed_after: 0,
            grows_at: Moment(0),
            growth_pause: Backoff::default(),
            expansion: EXPANSION_AT_START,
            used_at: Moment(0),
        }
    }

    /// Estimates the encoded size of a batch.
    pub(super) fn estimate(&self, stored_bytes: usize) -> usize {
        (stored_bytes as f64 * self.expansion) as usize
    }

    pub(super) fn record_encoding(&mut self, stored_bytes: usize, encoded_bytes: usize) {
        self.expansion = encoded_bytes as f64 / stored_bytes as f64;
    }

    /// Adapts the limit to the outcome of a request. It is called for each of its batches.
    pub(super) fn record(&mut self, now: Moment, body: &Body, outcome: Outcome, last_token: u64) {
        if matches!(outcome, Outcome::Accepted | Outcome::AcceptedSlowly) {
            self.final_bytes = FINAL_BYTES_MIN;
        }

        let weight = match outcome {
            Outcome::Accepted => return self.record_success(now, body.bytes),
            Outcome::AcceptedSlowly => return self.forgive(body.bytes),
            Outcome::Dropped => return self.record_drop(now, body.bytes),
            Outcome::Failed => 1,
            Outcome::LikelyTooLarge => FAILURES_TO_SHRINK,
        };

        let was_sent_after_last_failure = body.first_token > self.failed_after;
        if body.records > 1 && was_sent_after_last_failure {
            self.failed_after = last_token;
            self.failures = self.failures.saturating_add(weight);
            self.record_failure(now, body.bytes);
        }
    }

    fn record_failure(&mut self, now: Moment, bytes: usize) {
        self.failed_bytes = bytes;
        if self.failures >= FAILURES_TO_FORGET {
            self.proven_bytes = 0;
            self.grows_at = now;
            self.growth_pause = Backoff::default();
        }

        if self.failures < FAILURES_TO_SHRINK || bytes <= self.proven_bytes {
            return;
        }

        let smaller = bytes / SHRINK_DIVISOR;
        if smaller < self.proven_bytes {
            self.grows_at = now.after(self.growth_pause.next_ceiling(GROWTH_PAUSE));
        }
        self.bytes = self.bytes.min(smaller.max(self.proven_bytes));
    }

    fn record_drop(&mut self, now: Moment, bytes: usize) {
        self.final_bytes = FINAL_BYTES_MAX.min(self.final_bytes + bytes / FINAL_GROWTH_DIVISOR);
        // Its size was not the cause.
        self.record_success(now, bytes);
    }

    fn record_success(&mut self, now: Moment, bytes: usize) {
        self.forgive(bytes);

        if bytes > self.proven_bytes + self.proven_bytes / 4 {
            self.growth_pause = Backoff::default();
        }
        self.proven_bytes = self.proven_bytes.max(bytes);

        if now >= self.grows_at {
            // More than twice the size, so that a request of one batch makes room for a second.
            self.bytes = self.bytes.max(bytes * 5 / 2).min(self.bytes_max);
        }
    }

    /// Forgets the failures after a success of `bytes`, unless only small requests get through.
    fn forgive(&mut self, bytes: usize) {
        if bytes >= self.failed_bytes || self.bytes < self.failed_bytes {
            self.failures = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_MAX: usize = 1_000_000;

    /// Sends a full request every 100 ms. Returns the size of each, and whether it has failed.
    fn run(requests: u64, fails: impl Fn(u64, usize) -> bool) -> Vec<(usize, bool)> {
        let mut limit = SizeLimit::new(BYTES_MAX);
        let mut history = Vec::new();
        for token in 1..=requests {
            let now = Moment(token * 100_000_000);
            let bytes = limit.bytes.max(100);
            let body = Body { bytes, records: bytes as u32 / 100, ..Body::new(now, token) };
            let has_failed = fails(token, bytes);
            let outcome = if has_failed { Outcome::Failed } else { Outcome::Accepted };
            limit.record(now, &body, outcome, token);
            history.push((bytes, has_failed));
        }
        history
    }

    #[test]
    fn requests_settle_near_the_limit_of_the_store_and_rarely_exceed_it() {
        for store_bytes in [1_000, 30_000, 300_000, 999_000] {
            let history = run(2_000, |_, bytes| bytes > store_bytes);
            let failures = history.iter().filter(|(_, has_failed)| *has_failed).count();
            assert!(failures < 40, "{store_bytes}: {failures}");
            assert!(history[20..].iter().all(|(bytes, _)| *bytes > store_bytes / 3));
        }
    }

    #[test]
    fn the_limit_is_back_a_dozen_requests_after_any_outage() {
        for start in [0, 5] {
            for length in 1..40 {
                let end = start + length;
                let history = run(end + 13, |token, _| token > start && token <= end);
                assert_eq!(history.last(), Some(&(BYTES_MAX, false)), "{start} {length}");
            }
        }
    }

    #[test]
    fn failures_that_end_on_a_retry_change_nothing() {
        assert!(run(100, |token, _| token % 3 != 0).iter().all(|(bytes, _)| *bytes == BYTES_MAX));
    }
}
