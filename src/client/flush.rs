//! Flushes that report losses, blocking or as a future.
//!
//! Futures need no particular runtime: one thread per client (`logdrive-flush`) completes them,
//! and exists only while some are pending.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::client::Client;
use crate::pipeline::stop::FlushRequest;
use crate::primitives::clock::Clock;
use crate::primitives::error::{Code, Error};
use crate::primitives::ids::Moment;
use crate::stats::Snapshot;
use crate::sys::mutex::Mutex;
use crate::sys::{signals, thread};

/// How often the `logdrive-flush` thread checks the timeouts of pending futures.
const TIMER_RESOLUTION: Duration = Duration::from_millis(10);

/// The losses since the previous successful [`Client::flush_checked`] or [`Client::flush_async`].
/// If several flushes overlap, each of them reports the same loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FlushReport {
    /// Accepted records that were rejected by the destination, evicted or corrupted. A record
    /// counts once for each destination that has dropped it.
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

/// Returns the number of accepted records that a destination has dropped or lost to corruption.
pub(super) fn dropped(stats: &Snapshot) -> u64 {
    stats.dropped_total() + stats.sender.damaged
}

/// The flush state of one process.
#[derive(Default)]
pub(super) struct Flushes {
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
        self.request.wait(Duration::ZERO)
            || self.request.is_final()
            || self.clock.moment().since(self.start) >= self.timeout
    }
}

/// A future that waits for a flush. It resolves to `true` if the flush finished, and to `false` if
/// it timed out or can no longer finish.
struct Completion(Arc<Pending>);

impl Future for Completion {
    type Output = bool;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<bool> {
        *self.0.waker.lock() = Some(context.waker().clone());
        if self.0.is_over() {
            Poll::Ready(self.0.request.wait(Duration::ZERO))
        } else {
            Poll::Pending
        }
    }
}

impl Flushes {
    fn watch(&self, flush: Pending) -> Result<Completion, Error> {
        let mut pending = self.pending.lock();
        if pending.is_empty() {
            let (pending, _blocked) = (self.pending.clone(), signals::block_all());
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
        over.iter().filter_map(|flush| flush.waker.lock().take()).for_each(Waker::wake);
        // Requests complete in order.
        let Some(oldest) = waiting.first() else { return };
        oldest.request.wait(TIMER_RESOLUTION);
    }
}

impl Client {
    /// Like [`Client::flush`], and also reports whether records were dropped or refused.
    ///
    /// # Errors
    ///
    /// `DeadlineExceeded` on timeout. The next successful call then reports any losses.
    pub fn flush_checked(&self, deadline: Duration) -> Result<FlushReport, Error> {
        let before = self.reported_losses();
        self.flush(deadline)?;
        Ok(self.report_losses_since(before))
    }

    /// Like [`Client::flush_checked`], without blocking the thread. Works on any async runtime, and
    /// is cancel safe.
    ///
    /// # Errors
    ///
    /// `DeadlineExceeded` on timeout, or `Io` if the helper thread cannot be started.
    pub async fn flush_async(&self, deadline: Duration) -> Result<FlushReport, Error> {
        let before = self.reported_losses();
        if let (Some(process), Some(request)) = (self.process(), self.request_flush()) {
            let clock = *self.shared.core.fork_chain().clock();
            let (start, waker) = (clock.moment(), Mutex::default());
            let flush = Pending { request, clock, start, timeout: deadline, waker };
            if !process.flushes.watch(flush)?.await {
                return Err(self.timeout_error());
            }
        }
        Ok(self.report_losses_since(before))
    }

    /// After a flush, returns how many of the records with the sequence numbers `numbers` the
    /// destination has rejected. Returns `None` unless the rest of them are known to be delivered.
    #[cfg(feature = "cli")]
    pub(crate) fn count_rejected(&self, numbers: &[u64]) -> Option<u64> {
        let telemetry = self.process()?.pipeline()?.telemetry();
        telemetry.count_rejected(numbers)
    }

    /// For language bindings: returns the running totals of dropped and refused records as of the
    /// last checked flush. Read this before a flush, and pass it to `report_losses_since`
    /// afterwards.
    #[doc(hidden)]
    pub fn reported_losses(&self) -> FlushReport {
        self.process().map(|process| *process.flushes.reported.lock()).unwrap_or_default()
    }

    /// For language bindings: returns how many records were dropped or refused since `before`, an
    /// earlier result of `reported_losses`. The current totals become the baseline of the next
    /// report.
    #[doc(hidden)]
    pub fn report_losses_since(&self, before: FlushReport) -> FlushReport {
        let stats = self.stats();
        let additional =
            self.all_telemetry().iter().skip(1).map(|it| dropped(&it.read())).sum::<u64>();
        let dropped = dropped(&stats) + additional;
        let refused = stats.refused_total();
        if let Some(process) = self.process() {
            *process.flushes.reported.lock() = FlushReport { dropped, refused };
        }
        FlushReport {
            dropped: dropped.saturating_sub(before.dropped),
            refused: refused.saturating_sub(before.refused),
        }
    }
}
