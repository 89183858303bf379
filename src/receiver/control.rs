//! Requests from other threads to the event loop.

use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use mio::Waker;

use crate::primitives::ids::Moment;
use crate::sys::mutex::Mutex;

/// Pending requests, and the waker that makes the event loop check them.
pub(crate) struct Control {
    stop_by: OnceLock<Moment>,
    reload_requested: AtomicBool,
    /// The directories of the partitions that must start a new segment.
    rolls: Mutex<Vec<PathBuf>>,
    waker: Waker,
}

impl Control {
    pub(crate) fn new(waker: Waker) -> Self {
        Self {
            stop_by: OnceLock::new(),
            reload_requested: AtomicBool::new(false),
            rolls: Mutex::default(),
            waker,
        }
    }

    /// Asks the loop to stop by `deadline`. Only the first deadline is used.
    pub(crate) fn stop(&self, deadline: Moment) -> io::Result<()> {
        self.stop_by.get_or_init(|| deadline);
        self.waker.wake()
    }

    /// Asks the loop to reload certificates and users.
    pub(crate) fn request_reload(&self) -> io::Result<()> {
        // Relaxed: the flag publishes no other data.
        self.reload_requested.store(true, Ordering::Relaxed);
        self.waker.wake()
    }

    /// Returns whether a reload was requested since the last call.
    pub(crate) fn take_reload_request(&self) -> bool {
        // Relaxed: the flag publishes no other data.
        self.reload_requested.swap(false, Ordering::Relaxed)
    }

    /// Asks the loop to start a new segment in each of these partition directories.
    pub(crate) fn request_rolls(&self, partitions: Vec<PathBuf>) -> io::Result<()> {
        if partitions.is_empty() {
            return Ok(());
        }
        *self.rolls.lock() = partitions;
        self.waker.wake()
    }

    /// Returns the partition directories for which a new segment was requested since the last call.
    pub(crate) fn take_roll_requests(&self) -> Vec<PathBuf> {
        std::mem::take(&mut self.rolls.lock())
    }

    pub(crate) fn wake(&self) -> io::Result<()> {
        self.waker.wake()
    }

    /// Returns the shutdown deadline, if a stop was requested.
    pub(crate) fn stop_by(&self) -> Option<Moment> {
        self.stop_by.get().copied()
    }
}
