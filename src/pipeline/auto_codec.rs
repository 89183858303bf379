//! Decides for `codec=auto` whether to compress the next slice.
//!
//! Compression trades CPU time for bandwidth. It is skipped while the batcher is behind and the
//! sender is nearly idle. If both are behind, a mix of compressed and uncompressed batches keeps
//! both busy.

use crate::config::Compression;

/// The batcher counts as unable to keep up after it has filled this many slices in a row, each time
/// with more records still waiting. A short burst of logging does not reach this number.
const FULL_SLICES_MIN: u32 = 8;
/// A spool backlog above this size shows that the network is the bottleneck. A smaller backlog may
/// just be in flight.
const STORED_BYTES_MAX: u64 = 4 << 20;

/// Tracks whether the batcher or the network limits throughput.
#[derive(Debug)]
pub(crate) struct AutoCodec {
    compression: Compression,
    /// The number of consecutive drains that filled the slice and left records in the sources.
    full_slices: u32,
}

impl AutoCodec {
    pub(crate) fn new(compression: Compression) -> Self {
        Self { compression, full_slices: 0 }
    }

    /// Records the result of draining the sources. `more` is true if records remain in them.
    pub(crate) fn on_drained(&mut self, more: bool) {
        self.full_slices = if more { self.full_slices.saturating_add(1) } else { 0 };
    }

    /// Returns whether to compress the next slice of records. `stored_bytes` returns the size of
    /// the undelivered batches in the spool, and is only called if needed.
    pub(crate) fn wants_compression(&self, stored_bytes: impl FnOnce() -> u64) -> bool {
        self.compression != Compression::Auto
            || self.full_slices < FULL_SLICES_MIN
            || stored_bytes() > STORED_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Codec;

    fn behind(compression: Compression) -> AutoCodec {
        let mut auto_codec = AutoCodec::new(compression);
        (0..FULL_SLICES_MIN).for_each(|_| auto_codec.on_drained(true));
        auto_codec
    }

    #[test]
    fn compression_is_skipped_if_only_the_batcher_is_behind() {
        let mut auto_codec = behind(Compression::Auto);
        assert!(!auto_codec.wants_compression(|| 0));
        assert!(auto_codec.wants_compression(|| STORED_BYTES_MAX + 1), "the network is behind too");
        auto_codec.on_drained(false);
        assert!(auto_codec.wants_compression(|| 0), "nothing waits");
    }

    #[test]
    fn an_explicit_codec_always_compresses() {
        let auto_codec = behind(Compression::Always(Codec::Zstd));
        assert!(auto_codec.wants_compression(|| unreachable!("nobody needs to know")));
    }
}
