//! The state of a spool's disk, shared by the writer, the reader and the statistics.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use crate::sys::fs::file;
use crate::sys::sync::mutex::Mutex;

/// Whether the spool keeps new segments in memory because its disk is failing, and how much data
/// that has affected. Several threads update it, so two reads need not be consistent.
#[derive(Debug, Default)]
pub struct DiskStatus {
    /// Whether new segments are allocated in memory because the disk is failing. The writer or the
    /// reader sets this flag, and only the writer clears it.
    is_memory_mode: AtomicBool,
    /// Whether memory mode has a cause other than a change of user, which ends the run.
    is_failing: AtomicBool,
    /// The user for whom the spool's directory was chosen.
    user: AtomicU32,
    /// The number of times that the spool entered memory mode, for any cause.
    interruptions: AtomicU64,
    /// The number of times that a failure made the spool fall back from the disk to memory.
    memory_entries: AtomicU64,
    /// The total size in bytes of all segments that were created in memory.
    memory_created: AtomicU64,
    /// The total size in bytes of all in-memory segments that were freed or copied to the disk.
    /// Subtracting it from `memory_created` gives the size of those that exist only in memory.
    memory_ended: AtomicU64,
    segments_relocated: AtomicU64,
    lost_at_close: AtomicU64,
    /// The error that last made the spool fall back from the disk to memory.
    why: Mutex<String>,
}

impl DiskStatus {
    pub(super) fn new() -> Self {
        Self { user: file::effective_user().into(), ..Self::default() }
    }

    /// Whether the disk is failing. Memory mode after a change of user is no failure.
    pub fn is_failing(&self) -> bool {
        // Relaxed: a statistic.
        self.is_failing.load(Ordering::Relaxed)
    }

    pub(super) fn interruptions(&self) -> u64 {
        // Relaxed: published with `is_memory_mode`.
        self.interruptions.load(Ordering::Relaxed)
    }

    /// Notes that the run continues as the present user, so that errors count as failures again.
    pub(crate) fn accept_user(&self) {
        // Relaxed: it only decides what the statistics count.
        self.user.store(file::effective_user(), Ordering::Relaxed);
    }

    /// Whether new segments are in memory, because the disk refuses them.
    pub fn is_memory_mode(&self) -> bool {
        // Acquire: pairs with the store in `enter_memory_mode`.
        self.is_memory_mode.load(Ordering::Acquire)
    }

    /// Returns the error that last made the spool fall back from the disk to memory, or an empty
    /// string if that never happened.
    pub fn why_memory_mode(&self) -> String {
        self.why.lock().clone()
    }

    /// Replaces that error with the one that has caused it.
    pub(crate) fn set_why_memory_mode(&self, why: &dyn Display) {
        *self.why.lock() = why.to_string();
    }

    /// Number of times the spool fell back to memory.
    pub fn memory_entries(&self) -> u64 {
        // Relaxed: a statistic.
        self.memory_entries.load(Ordering::Relaxed)
    }

    /// Returns the size of the segments that exist only in memory, which a crash would lose.
    pub fn memory_bytes(&self) -> u64 {
        // Relaxed: used for statistics and for the writer's limit, which tolerates a stale value.
        let ended = self.memory_ended.load(Ordering::Relaxed);
        self.memory_created.load(Ordering::Relaxed).saturating_sub(ended)
    }

    /// Returns the number of segments that were copied to a new file, from memory or after a disk
    /// error.
    pub fn segments_relocated(&self) -> u64 {
        // Relaxed: a statistic.
        self.segments_relocated.load(Ordering::Relaxed)
    }

    /// Returns the number of pending records that were lost when the spool was closed, because
    /// their segments were only in memory or their segment files had been removed.
    pub fn lost_at_close(&self) -> u64 {
        // Relaxed: a statistic.
        self.lost_at_close.load(Ordering::Relaxed)
    }

    pub(super) fn set_lost_at_close(&self, records: u64) {
        // Relaxed: a statistic.
        self.lost_at_close.store(records, Ordering::Relaxed);
    }

    /// Enters memory mode because of a failure, unless the process has just changed users.
    pub(super) fn enter_memory_mode(&self, why: &dyn Display) {
        // Relaxed: both only decide what the statistics count.
        let is_move = self.user.load(Ordering::Relaxed) != file::effective_user();
        if !is_move && !self.is_failing.swap(true, Ordering::Relaxed) {
            *self.why.lock() = why.to_string();
            // Relaxed: a statistic.
            self.memory_entries.fetch_add(1, Ordering::Relaxed);
        }
        self.interrupt();
    }

    /// Enters memory mode without a failure, so that the writer and the reader renew their files.
    pub(super) fn interrupt(&self) {
        if !self.is_memory_mode() {
            // Relaxed: published by the store below.
            self.interruptions.fetch_add(1, Ordering::Relaxed);
        }
        // Release: pairs with the load in `is_memory_mode`.
        self.is_memory_mode.store(true, Ordering::Release);
    }

    pub(super) fn leave_memory_mode(&self) {
        // Relaxed: a statistic.
        self.is_failing.store(false, Ordering::Relaxed);
        // Release: pairs with the load in `is_memory_mode`.
        self.is_memory_mode.store(false, Ordering::Release);
    }

    pub(super) fn count_memory_created(&self, bytes: u64) {
        // Relaxed: a statistic.
        self.memory_created.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn count_memory_ended(&self, bytes: u64) {
        // Relaxed: a statistic.
        self.memory_ended.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn count_relocated(&self) {
        // Relaxed: a statistic.
        self.segments_relocated.fetch_add(1, Ordering::Relaxed);
    }
}
