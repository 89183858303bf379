//! Requests from other threads to the event loop.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use mio::Waker;

use crate::primitives::ids::Moment;
use crate::sys::sync::mutex::Mutex;

/// Pending requests, and the waker that makes the event loop check them.
pub(crate) struct Control {
    stop_by: OnceLock<Moment>,
    reload_requested: AtomicBool,
    has_read: AtomicBool,
    /// The active segments that the loop must replace with new ones.
    rolls: Mutex<BTreeSet<PathBuf>>,
    /// Those that it has closed, but could not replace, for example on a full disk.
    closed: Mutex<BTreeSet<PathBuf>>,
    waker: Waker,
}

impl Control {
    pub(crate) fn new(waker: Waker) -> Self {
        Self {
            stop_by: OnceLock::new(),
            reload_requested: AtomicBool::new(false),
            has_read: AtomicBool::new(false),
            rolls: Mutex::default(),
            closed: Mutex::default(),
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

    /// Tells the loop that the read thread has finished a response.
    pub(crate) fn report_read(&self) -> io::Result<()> {
        // Release: pairs with `take_read_report`, after which the loop finds the response.
        self.has_read.store(true, Ordering::Release);
        self.waker.wake()
    }

    /// Returns whether the read thread has finished a response since the last call.
    pub(crate) fn take_read_report(&self) -> bool {
        // Acquire: pairs with `report_read`.
        self.has_read.swap(false, Ordering::Acquire)
    }

    /// Asks the loop to start a new segment after each of these active ones.
    pub(crate) fn request_rolls(&self, segments: Vec<PathBuf>) -> io::Result<()> {
        if segments.is_empty() {
            return Ok(());
        }
        self.rolls.lock().extend(segments);
        self.waker.wake()
    }

    /// Returns the segments for which a successor was requested since the last call.
    pub(crate) fn take_roll_requests(&self) -> BTreeSet<PathBuf> {
        std::mem::take(&mut self.rolls.lock())
    }

    /// Tells retention that `segment` gets no more batches, although it has no successor.
    pub(crate) fn report_closed(&self, segment: PathBuf) {
        self.closed.lock().insert(segment);
    }

    /// Returns the segments that were reported as closed since the last call.
    pub(crate) fn take_closed_segments(&self) -> BTreeSet<PathBuf> {
        std::mem::take(&mut self.closed.lock())
    }

    pub(crate) fn wake(&self) -> io::Result<()> {
        self.waker.wake()
    }

    /// Returns the shutdown deadline, if a stop was requested.
    pub(crate) fn stop_by(&self) -> Option<Moment> {
        self.stop_by.get().copied()
    }
}
