//! The state behind checked flushes: the losses that were already reported, and pending futures.
//!
//! Futures need no particular runtime: one thread per client (`logdrive-flush`) completes them,
//! and exists only while some are pending.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::pipeline::flush::FlushRequest;
use crate::primitives::clock::Clock;
use crate::primitives::error::{Code, Error};
use crate::primitives::ids::Moment;
use crate::sys::sync::mutex::Mutex;
use crate::sys::thread;

/// How often the `logdrive-flush` thread checks the timeouts of pending futures.
const TIMER_RESOLUTION: Duration = Duration::from_millis(10);

/// The losses since the previous successful [`Client::flush_checked`] or [`Client::flush_async`].
/// If several flushes overlap, each of them reports the same loss.
///
/// [`Client::flush_checked`]: crate::Client::flush_checked
/// [`Client::flush_async`]: crate::Client::flush_async
///
/// ```
/// # let log = logdrive::Client::for_tests()?;
/// let report = log.flush_checked(std::time::Duration::from_secs(5))?;
/// if !report.is_complete() {
///     eprintln!("{} records were dropped, {} refused", report.dropped, report.refused);
/// }
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FlushReport {
    /// Accepted records that were rejected by the destination, evicted or corrupted. A record
    /// counts once for each destination that has dropped it. The unknown content of a truncated
    /// ring file counts as one record.
    pub dropped: u64,
    /// Records that log calls refused.
    pub refused: u64,
}

impl FlushReport {
    /// Returns whether no record was dropped or refused.
    pub fn is_complete(&self) -> bool {
        self.dropped == 0 && self.refused == 0
    }
}

/// The losses that a client's flushes have already reported in this process, and the asynchronous
/// flushes that are still pending.
#[derive(Default)]
pub(crate) struct Flushes {
    /// The running totals of dropped and refused records as of the last flush that returned a
    /// report. The next report contains only the increase.
    reported: Mutex<FlushReport>,
    /// One entry per pending flush future. The `logdrive-flush` thread runs while this is not
    /// empty.
    pending: Arc<Mutex<Vec<Weak<Pending>>>>,
}

struct Pending {
    request: FlushRequest,
    clock: Clock,
    start: Moment,
    timeout: Duration,
    waker: Mutex<Option<Waker>>,
}

impl Pending {
    fn is_over(&self) -> bool {
        self.request.is_complete()
            || self.request.is_final()
            || self.clock.moment().since(self.start) >= self.timeout
    }
}

/// A future that waits for a flush. It resolves to `true` if the flush finished, and to `false` if
/// it timed out or can no longer finish.
pub(super) struct Completion(Arc<Pending>);

impl Future for Completion {
    type Output = bool;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<bool> {
        *self.0.waker.lock() = Some(context.waker().clone());
        if self.0.is_over() { Poll::Ready(self.0.request.is_complete()) } else { Poll::Pending }
    }
}

impl Flushes {
    /// Returns the total numbers of dropped and refused records at the time when a flush last
    /// returned a `FlushReport`.
    pub(super) fn reported(&self) -> FlushReport {
        *self.reported.lock()
    }

    /// Saves the current total numbers of dropped and refused records, so that the `FlushReport` of
    /// the next flush counts only later ones.
    pub(super) fn set_reported(&self, totals: FlushReport) {
        *self.reported.lock() = totals;
    }

    /// Returns a future that waits up to `timeout` for `request`.
    pub(super) fn watch(
        &self,
        request: FlushRequest,
        clock: Clock,
        timeout: Duration,
    ) -> Result<Completion, Error> {
        let start = clock.moment();
        let flush = Pending { request, clock, start, timeout, waker: Mutex::default() };

        let mut pending = self.pending.lock();
        if pending.is_empty() {
            let pending = self.pending.clone();
            thread::start("logdrive-flush", move || complete(&pending))
                .map_err(|error| Error::caused_by(Code::Io, error))?;
        }

        let flush = Arc::new(flush);
        pending.push(Arc::downgrade(&flush));
        Ok(Completion(flush))
    }
}

fn complete(pending: &Mutex<Vec<Weak<Pending>>>) {
    loop {
        let mut list = pending.lock();
        let live = list.drain(..).filter_map(|flush| flush.upgrade());
        let (over, waiting): (Vec<_>, Vec<_>) = live.partition(|flush| flush.is_over());
        list.extend(waiting.iter().map(Arc::downgrade));
        drop(list);

        for flush in &over {
            let waker = flush.waker.lock().take();
            if let Some(waker) = waker {
                waker.wake();
            }
        }

        // Requests complete in order.
        let Some(oldest) = waiting.first() else { return };
        oldest.request.wait_for_change(TIMER_RESOLUTION);
    }
}
