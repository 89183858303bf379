//! The limit on the memory in which keyed records wait for their Kafka partitions.
//!
//! The spool stores the records of different partitions together, so they are decompressed into the
//! *window* and wait there until their partition sends a batch. During a backlog, a typical batch
//! is therefore the window's size divided by the number of partitions.
//!
//! An allocator rarely returns freed memory to the system, so the part of the window that is on the
//! heap has a lower limit. Small frames, and frames whose records are not sorted by partition,
//! reach that first.
//!
//! The window grows with the number of partitions, from [`BYTES_MIN`] up to
//! `batch.window_bytes_max`. Retries can take the same amount again. Its memory is returned after
//! two idle seconds, except for the part on the heap ([`HEAP_DIVISOR`]).
//!
//! The window borrows uncompressed frames from the spool's mapping. Their checksum is verified when
//! they enter it, and again after a merge if the mapping has lost pages. Another program that
//! overwrites the file in between is not detected. After a compaction the window is read anew, so
//! that it keeps no replaced file mapped.

use std::sync::Arc;

use crate::config::Settings;
use crate::sys::memory;
use crate::sys::sync::mutex::Mutex;

/// The size of the window with few partitions.
pub(crate) const BYTES_MIN: usize = 8 << 20;
/// The default of `batch.window_bytes_max`.
const BYTES_MAX_DEFAULT: u64 = 64 << 20;
/// By default, the window takes at most the process's memory limit divided by this.
const MEMORY_DIVISOR: u64 = 16;
/// Each partition adds `batch.bytes` times this, which usual records need to fill a batch.
const BYTES_PER_BATCH_BYTE: usize = 4;
/// Only the largest window divided by this, or `BYTES_MIN`, may be on the heap.
const HEAP_DIVISOR: usize = 8;

/// An amount of memory, by where it comes from.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Footprint {
    /// In mappings, which go back to the system.
    pub(crate) mapped_bytes: usize,
    /// In small buffers and bookkeeping, which the allocator may keep after they are freed.
    pub(crate) heap_bytes: usize,
}

impl Footprint {
    pub(crate) fn add(&mut self, other: Self) {
        self.mapped_bytes += other.mapped_bytes;
        self.heap_bytes += other.heap_bytes;
    }

    pub(crate) fn subtract(&mut self, other: Self) {
        self.mapped_bytes -= other.mapped_bytes;
        self.heap_bytes -= other.heap_bytes;
    }

    fn bytes(self) -> usize {
        self.mapped_bytes + self.heap_bytes
    }
}

pub(crate) struct Window {
    used: Arc<Mutex<Footprint>>,
    /// The size for the current number of partitions.
    bytes: usize,
    bytes_max: usize,
    heap_bytes_max: usize,
    partition_bytes: usize,
    entered_bytes: u64,
}

/// Memory that counts as part of the window until this is dropped.
pub(crate) struct Charge {
    used: Arc<Mutex<Footprint>>,
    footprint: Footprint,
    /// [`Window::entered_bytes`] before this charge.
    pub(crate) earlier_bytes: u64,
}

impl Window {
    pub(crate) fn new(settings: &Settings) -> Self {
        let configured = settings.batch.window_bytes_max;
        let bytes_max = configured.unwrap_or_else(|| default_bytes_max(memory::limit_bytes()));
        let bytes_max = bytes_max as usize;
        Self {
            used: Arc::default(),
            bytes: BYTES_MIN.min(bytes_max),
            bytes_max,
            heap_bytes_max: BYTES_MIN.max(bytes_max / HEAP_DIVISOR),
            partition_bytes: BYTES_PER_BATCH_BYTE * settings.batch.bytes as usize,
            entered_bytes: 0,
        }
    }

    /// Sizes the window for the `partitions` of the topics that have keyed records.
    pub(crate) fn resize(&mut self, partitions: usize) {
        let wanted = partitions.saturating_mul(self.partition_bytes);
        self.bytes = wanted.max(BYTES_MIN).min(self.bytes_max);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.used.lock().bytes()
    }

    /// Whether no more records may be read. The last frame may have exceeded the size.
    pub(crate) fn is_full(&self) -> bool {
        let used = *self.used.lock();
        used.bytes() >= self.bytes || used.heap_bytes >= self.heap_bytes_max
    }

    /// Returns the size of all frames that have ever entered the window.
    pub(crate) fn entered_bytes(&self) -> u64 {
        self.entered_bytes
    }

    /// Whether frames of this footprint could all have been in the window at once. A quarter is
    /// allowed for the last frame.
    pub(crate) fn could_hold(&self, frames: Footprint) -> bool {
        frames.bytes() <= self.bytes_max / 4 * 5 && frames.heap_bytes <= self.heap_bytes_max / 4 * 5
    }

    pub(crate) fn charge(&mut self, footprint: Footprint) -> Charge {
        self.used.lock().add(footprint);
        let earlier_bytes = self.entered_bytes;
        self.entered_bytes += footprint.bytes() as u64;
        Charge { used: Arc::clone(&self.used), footprint, earlier_bytes }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.used.lock().subtract(self.footprint);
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
        let charge = window.charge(Footprint { mapped_bytes: 8 << 20, heap_bytes: 0 });
        assert!(window.is_full());
        drop(charge);
        assert_eq!(window.used_bytes(), 0);
    }

    #[test]
    fn the_heap_holds_only_a_small_part_of_the_window() {
        let config = Config::from_url("kafka://broker/logs?batch.window_bytes_max=64MiB").unwrap();
        let mut window = Window::new(&config.settings().unwrap());
        window.resize(64);
        let _large = window.charge(Footprint { mapped_bytes: 32 << 20, heap_bytes: 7 << 20 });
        assert!(!window.is_full());
        let _small = window.charge(Footprint { mapped_bytes: 0, heap_bytes: 1 << 20 });
        assert!(window.is_full());
    }

    #[test]
    fn the_default_limit_is_lower_under_a_small_memory_limit() {
        let limits = [None, Some(512 << 20), Some(64 << 20)];
        assert_eq!(limits.map(default_bytes_max), [64 << 20, 32 << 20, 8 << 20]);
    }
}
