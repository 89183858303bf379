//! Limits the bytes in flight to one server.
//!
//! A new or failed server gets one batch. After its first acknowledgement the window doubles per
//! round trip while it is used, as in TCP's slow start. It stops growing, then shrinks, as
//! acknowledgements approach their deadline, so a slow link is not mistaken for a dead one.

use std::time::Duration;

/// The limit on the bytes in flight to a new server, after its first acknowledgement.
const INITIAL_BYTES: u64 = 1 << 20;

/// The lowest limit on the bytes in flight to a server. A server restarts from it after a failure.
const BYTES_MIN: u64 = 64 << 10;

#[derive(Clone, Debug)]
pub(super) struct Window {
    is_probing: bool,
    bytes: u64,
    /// The highest number of bytes that have been in flight at the same time.
    peak_bytes: u64,
}

impl Window {
    pub(super) const INITIAL: Self = Self { is_probing: true, bytes: INITIAL_BYTES, peak_bytes: 0 };
    pub(super) const AFTER_FAILURE: Self = Self { bytes: BYTES_MIN, ..Self::INITIAL };

    /// Whether another batch fits, given the batches and bytes in flight.
    pub(super) fn has_room(&self, batches: usize, bytes: u64) -> bool {
        batches == 0 || (!self.is_probing && bytes < self.bytes)
    }

    pub(super) fn record_in_flight(&mut self, bytes: u64) {
        self.peak_bytes = self.peak_bytes.max(bytes);
    }

    pub(super) fn acknowledge(&mut self, bytes: u64, latency: Duration, deadline: Duration) {
        self.is_probing = false;

        let is_near_deadline = latency > deadline * 2 / 3;
        let is_prompt = latency < deadline / 4;
        if is_near_deadline {
            self.bytes = self.bytes.saturating_sub(bytes / 2).max(BYTES_MIN);
        } else if is_prompt && self.bytes < 2 * self.peak_bytes {
            self.bytes += bytes;
        }
    }
}
