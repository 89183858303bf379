//! Keeps the sparse arenas of all processes on a tmpfs within one budget.
//!
//! The processes share no counter, which one that is killed would leave wrong. Each of them works
//! out how much of the tmpfs would be free if the rings used up their budget. That level does not
//! change when any ring grows, so a growing arena only has to compare it with the free space.

use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::sys::errno;
use crate::sys::fs::file::FileSystem;

/// What was known of a tmpfs when its arenas were last added up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Measurement {
    pub(crate) free_bytes: u64,
    /// The free space at which the budget is used up, or 0 if it is enough for all arenas.
    pub(crate) free_bytes_min: u64,
    /// Whether the death of a process could lower that level. The free space would not show it.
    pub(crate) is_provisional: bool,
}

/// One arena's view of the budget. Its fields are hints, and publish no other data.
pub(crate) struct Budget {
    /// A directory on the tmpfs.
    dir: CString,
    /// The size to which the arena may grow however little is left.
    pub(super) guaranteed_bytes: u64,
    free_bytes: AtomicU64,
    free_bytes_min: AtomicU64,
    is_provisional: AtomicBool,
}

impl Budget {
    pub(crate) fn new(dir: &Path, guaranteed_bytes: u64, measurement: Measurement) -> Self {
        Self {
            dir: CString::new(dir.as_os_str().as_bytes()).unwrap_or_default(),
            guaranteed_bytes,
            free_bytes: measurement.free_bytes.into(),
            free_bytes_min: measurement.free_bytes_min.into(),
            is_provisional: measurement.is_provisional.into(),
        }
    }

    pub(crate) fn measurement(&self) -> Measurement {
        // Relaxed, all: see `Budget`.
        let free_bytes = self.free_bytes.load(Ordering::Relaxed);
        let free_bytes_min = self.free_bytes_min.load(Ordering::Relaxed);
        let is_provisional = self.is_provisional.load(Ordering::Relaxed);
        Measurement { free_bytes, free_bytes_min, is_provisional }
    }

    pub(super) fn update(&self, measurement: Measurement) {
        // Relaxed, all: see `Budget`.
        self.free_bytes.store(measurement.free_bytes, Ordering::Relaxed);
        self.free_bytes_min.store(measurement.free_bytes_min, Ordering::Relaxed);
        self.is_provisional.store(measurement.is_provisional, Ordering::Relaxed);
    }

    /// Returns what is left of the budget while the tmpfs has `free_bytes`.
    pub(crate) fn room_at(&self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(self.measurement().free_bytes_min)
    }

    /// Returns what is left now, or `None` if the budget is ample or the tmpfs is out of sight, as
    /// after `chroot`. Async-signal-safe.
    pub(super) fn measure_room(&self) -> Option<u64> {
        if self.measurement().free_bytes_min == 0 {
            return None;
        }

        let _errno = errno::save();
        Some(self.room_at(FileSystem::at(&self.dir).ok()?.free_bytes))
    }
}
