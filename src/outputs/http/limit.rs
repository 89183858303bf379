//! The size of requests, adapted to what the servers accept.
//!
//! A timeout, 413, 429 or 5xx may or may not be caused by size. So a failure halves the limit, but
//! not below the size that has recently succeeded, and quick successes raise it again.

/// The number of requests that must succeed quickly after a failure before the request size limit
/// may grow again.
const COOLDOWN: u32 = 8;

/// An adaptive limit on the total compressed size of the batches in one HTTP request. All
/// connections of a client share it.
pub(super) struct Limit {
    pub(super) bytes: usize,
    bytes_max: usize,
    /// The size of the largest recent request that succeeded well within its deadline. It is the
    /// floor for `bytes` when a request fails. Each failure then lowers this floor by at least a
    /// quarter.
    proven_bytes: usize,
    /// How many more requests must succeed well within their deadline before the request size limit
    /// may grow again after a failure.
    cooldown: u32,
}

impl Limit {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes: bytes_max, bytes_max, proven_bytes: 0, cooldown: 0 }
    }

    /// Lowers the limit after a request of `bytes` with several batches has failed, in case its
    /// size was the cause.
    pub(super) fn record_failure(&mut self, bytes: usize) {
        self.bytes = self.bytes.min(self.proven_bytes.max(bytes / 2));
        self.proven_bytes = self.proven_bytes.min(bytes) * 3 / 4;
        self.cooldown = COOLDOWN;
    }

    /// Records a successful request of `bytes`, which may raise the limit. `is_quick` means that
    /// the response arrived well within the deadline.
    pub(super) fn record_success(&mut self, bytes: usize, is_quick: bool) {
        if is_quick {
            self.proven_bytes = self.proven_bytes.max(bytes);
            self.cooldown = self.cooldown.saturating_sub(1);
            if self.cooldown == 0 && 2 * bytes >= self.bytes {
                self.bytes = self.bytes_max.min(self.bytes.max(bytes) * 5 / 4);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends 200 full requests. Returns the last limit and the number of failures.
    fn run(fails: impl Fn(usize, usize) -> bool) -> (usize, usize) {
        let (mut limit, mut failures) = (Limit::new(1_000_000), 0);
        for request in 0..200 {
            if fails(request, limit.bytes) {
                failures += 1;
                limit.record_failure(limit.bytes);
            } else {
                limit.record_success(limit.bytes, true);
            }
        }
        (limit.bytes, failures)
    }

    #[test]
    fn the_limit_converges_on_the_size_that_the_server_accepts() {
        let (bytes, failures) = run(|_, bytes| bytes > 10_000);
        assert!((5_000..13_000).contains(&bytes) && failures < 30, "{bytes} {failures}");
    }

    #[test]
    fn failures_unrelated_to_size_leave_the_limit_high() {
        assert_eq!(run(|request, _| request % 3 == 2).0, 1_000_000);
        assert_eq!(run(|request, _| request < 10).0, 1_000_000);
    }
}
