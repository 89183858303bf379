//! The limit on the memory in which keyed records wait for their Kafka partitions.
//!
//! The spool stores the records of different partitions together, so they are decompressed into the
//! *window* and wait there until their partition sends a batch. During a backlog, a typical batch
//! is therefore the window's size divided by the number of partitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::config::Settings;
use crate::sys::memory;

/// The size of the window with few partitions.
pub(super) const BYTES_MIN: usize = 8 << 20;
/// The default of `batch.window_bytes_max`.
const BYTES_MAX_DEFAULT: u64 = 64 << 20;
/// By default, the window takes at most the process's memory limit divided by this.
const MEMORY_DIVISOR: u64 = 16;
/// Each partition adds `batch.bytes` times this, which usual records need to fill a batch.
const BYTES_PER_BATCH_BYTE: usize = 4;

pub(super) struct Window {
    used_bytes: Arc<AtomicUsize>,
    /// The size for the current number of partitions.
    bytes: usize,
    bytes_max: usize,
    partition_bytes: usize,
}

/// Memory that counts as part of the window until this is dropped.
pub(super) struct Charge {
    used_bytes: Arc<AtomicUsize>,
    bytes: usize,
}

impl Window {
    pub(super) fn new(settings: &Settings) -> Self {
        let configured = settings.batch.window_bytes_max;
        let bytes_max = configured.unwrap_or_else(|| default_bytes_max(memory::limit_bytes()));
        let bytes_max = bytes_max as usize;
        Self {
            used_bytes: Arc::default(),
            bytes: BYTES_MIN.min(bytes_max),
            bytes_max,
            partition_bytes: BYTES_PER_BATCH_BYTE * settings.batch.bytes as usize,
        }
    }

    /// Sizes the window for the `partitions` of the topics that have keyed records.
    pub(super) fn resize(&mut self, partitions: usize) {
        let wanted = partitions.saturating_mul(self.partition_bytes);
        self.bytes = wanted.max(BYTES_MIN).min(self.bytes_max);
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    pub(super) fn used_bytes(&self) -> usize {
        // Relaxed: only the sender thread uses the counter.
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Whether no more records may be read. The last frame may have exceeded the size.
    pub(super) fn is_full(&self) -> bool {
        self.used_bytes() >= self.bytes
    }

    pub(super) fn charge(&self, bytes: usize) -> Charge {
        // Relaxed: as in `used_bytes`.
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        Charge { used_bytes: Arc::clone(&self.used_bytes), bytes }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        // Relaxed: as in `Window::used_bytes`.
        self.used_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

fn default_bytes_max(memory_limit_bytes: Option<u64>) -> u64 {
    let share = memory_limit_bytes.unwrap_or(u64::MAX) / MEMORY_DIVISOR;
    share.clamp(BYTES_MIN as u64, BYTES_MAX_DEFAULT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn the_window_grows_with_the_partitions_up_to_its_limit() {
        let config = Config::from_url("kafka://broker/logs?batch.window_bytes_max=40MiB").unwrap();
        let mut window = Window::new(&config.settings().unwrap());
        for (partitions, mebibytes) in [(1, 8), (24, 24), (1_000, 40), (6, 8)] {
            window.resize(partitions);
            assert_eq!(window.bytes(), mebibytes << 20);
        }
        let charge = window.charge(8 << 20);
        assert!(window.is_full());
        drop(charge);
        assert_eq!(window.used_bytes(), 0);
    }

    #[test]
    fn the_default_limit_is_lower_under_a_small_memory_limit() {
        let limits = [None, Some(512 << 20), Some(64 << 20)];
        assert_eq!(limits.map(default_bytes_max), [64 << 20, 32 << 20, 8 << 20]);
    }
}
