//! Keeps the sparse arenas of all processes on a tmpfs within one budget.
//!
//! The processes share no counter, which one that is killed would leave wrong. Each of them works
//! out how much of the tmpfs would be free if the rings used up their budget. That level does not
//! change when any ring grows, so a growing arena only has to compare it with the free space.

use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::sys::errno;
use crate::sys::fs::file::FileSystem;

/// What was known of a tmpfs when its arenas were last added up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Measurement {
    pub(crate) free_bytes: u64,
    /// The free space at which the budget is used up, or 0 if it is enough for all arenas.
    pub(crate) free_bytes_min: u64,
}

/// How far an arena may grow however little is left of the budget.
#[derive(Clone, Copy)]
pub(crate) struct Guarantee {
    /// The size that it may always have.
    pub(crate) bytes_min: u64,
    /// The size that it may have while the tmpfs has more than `others_bytes` free.
    pub(crate) share_bytes: u64,
    pub(crate) others_bytes: u64,
}

impl Guarantee {
    /// Returns the guaranteed size of an arena with `own_bytes`, while the tmpfs has `free_bytes`.
    pub(super) fn at(self, own_bytes: u64, free_bytes: u64) -> u64 {
        let room_bytes = free_bytes.saturating_sub(self.others_bytes);
        self.share_bytes.min(own_bytes.saturating_add(room_bytes)).max(self.bytes_min)
    }
}

/// One arena's view of the budget. Its fields are hints, and publish no other data.
pub(crate) struct Budget {
    /// A directory on the tmpfs.
    dir: CString,
    pub(super) guarantee: Guarantee,
    free_bytes: AtomicU64,
    free_bytes_min: AtomicU64,
}

impl Budget {
    pub(crate) fn new(dir: &Path, guarantee: Guarantee, measurement: Measurement) -> Self {
        Self {
            dir: CString::new(dir.as_os_str().as_bytes()).unwrap_or_default(),
            guarantee,
            free_bytes: measurement.free_bytes.into(),
            free_bytes_min: measurement.free_bytes_min.into(),
        }
    }

    pub(crate) fn measurement(&self) -> Measurement {
        // Relaxed, both: see `Budget`.
        let free_bytes = self.free_bytes.load(Ordering::Relaxed);
        Measurement { free_bytes, free_bytes_min: self.free_bytes_min.load(Ordering::Relaxed) }
    }

    pub(super) fn update(&self, measurement: Measurement) {
        // Relaxed, both: see `Budget`.
        self.free_bytes.store(measurement.free_bytes, Ordering::Relaxed);
        self.free_bytes_min.store(measurement.free_bytes_min, Ordering::Relaxed);
    }

    /// Returns what is left of the budget while the tmpfs has `free_bytes`.
    pub(super) fn room_at(&self, free_bytes: u64) -> u64 {
        free_bytes.saturating_sub(self.measurement().free_bytes_min)
    }

    /// Returns the free space now, or `None` if the budget is ample or the tmpfs is out of sight,
    /// as after `chroot`. Async-signal-safe.
    pub(super) fn measure_free(&self) -> Option<u64> {
        if self.measurement().free_bytes_min == 0 {
            return None;
        }

        let _errno = errno::save();
        Some(FileSystem::at(&self.dir).ok()?.free_bytes)
    }
}
