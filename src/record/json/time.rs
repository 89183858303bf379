//! Timestamps as JSON strings.

use crate::primitives::clock::UtcNanos;
use crate::record::json::write_integer;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Formats RFC 3339 timestamps, caching the part that changes only once per second.
#[derive(Debug, Default)]
pub(crate) struct TimeText {
    second: Option<u64>,
    /// The opening quote and the time up to its seconds, such as `"2026-12-23T10:00:00`.
    start: [u8; 20],
}

impl TimeText {
    /// Returns the start of the JSON timestamp for the Unix time `nanos`: the opening quote, the
    /// date and the time in whole seconds, such as `"2026-12-23T10:00:00`.
    #[inline(always)]
    pub(crate) fn start(&mut self, nanos: u64) -> [u8; 20] {
        if self.second != Some(nanos / NANOS_PER_SECOND) {
            self.advance(nanos);
        }
        self.start
    }

    #[cold]
    fn advance(&mut self, nanos: u64) {
        let text = format!("\"{}", UtcNanos(nanos));
        self.start = text.as_bytes().first_chunk().copied().unwrap_or_default();
        self.second = Some(nanos / NANOS_PER_SECOND);
    }

    #[inline]
    pub(super) fn write(&mut self, out: &mut Vec<u8>, nanos: u64) {
        out.extend_from_slice(&self.start(nanos));

        // Adding 10^9 preserves the fraction's leading zeros. The extra 1 becomes the decimal
        // point.
        let point = out.len();
        write_integer(out, (NANOS_PER_SECOND + nanos % NANOS_PER_SECOND) as u32);
        out[point] = b'.';
        out.extend_from_slice(b"Z\"");
    }
}
