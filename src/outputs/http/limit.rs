//! The size of requests, adapted to what the servers accept.
//!
//! A timeout, 413, 429 or 5xx may or may not be caused by size. So a failure halves the limit, but
//! not below the size that has recently succeeded, and quick successes raise it again.

/// The number of quick successes that must follow a failure before the size limit grows again.
const COOLDOWN: u32 = 8;

/// The adaptive limit on the stored bytes in one request, shared by all connections of a client.
pub(super) struct Limit {
    pub(super) bytes: usize,
    bytes_max: usize,
    /// The size of the largest request that succeeded quickly, reduced by each failure since.
    proven_bytes: usize,
    /// Successes to wait for before the limit grows again.
    cooldown: u32,
}

impl Limit {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes: bytes_max, bytes_max, proven_bytes: 0, cooldown: 0 }
    }

    /// Lowers the limit after a request with several batches has failed.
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
    fn it_settles_below_the_servers_limit() {
        let (bytes, failures) = run(|_, bytes| bytes > 10_000);
        assert!((5_000..13_000).contains(&bytes) && failures < 30, "{bytes} {failures}");
    }

    #[test]
    fn failures_that_size_does_not_cause_leave_it_high() {
        assert_eq!(run(|request, _| request % 3 == 2).0, 1_000_000);
        assert_eq!(run(|request, _| request < 10).0, 1_000_000);
    }
}
