//! The durations that the record at a span's end reports.

use crate::client::facade::scratch::Scratch;

/// All times are in nanoseconds of the monotonic clock.
#[derive(Clone, Copy)]
pub(super) struct Timing {
    created: u64,
    /// A span can be entered several times at once, and each layer reports each entry.
    entries: usize,
    busy_since: u64,
    busy: u64,
}

impl Timing {
    pub(super) fn new(now: u64) -> Self {
        Self { created: now, entries: 0, busy_since: now, busy: 0 }
    }

    pub(super) fn enter(&mut self, now: u64) {
        if self.entries == 0 {
            self.busy_since = now;
        }
        self.entries += 1;
    }

    pub(super) fn exit(&mut self, now: u64) {
        if self.entries == 1 {
            self.busy += now.saturating_sub(self.busy_since);
        }
        self.entries = self.entries.saturating_sub(1);
    }

    pub(super) fn add_to(&self, record: &mut Scratch, now: u64) {
        let millis = |nanos: u64| (nanos / 1000) as f64 / 1000.0;
        record.add("duration_ms", millis(now.saturating_sub(self.created)));
        record.add("busy_ms", millis(self.busy));
    }
}
