//! Tracks flush requests from the caller through the batcher to the sender.
//!
//! A caller makes a request. The batcher commits everything accepted before it and records the last
//! batch. The request completes once the sender has resolved that batch and all earlier ones, that
//! is, once each is acknowledged or counted as lost.
//!
//! Callers take no lock, so that they can wait in a signal handler.
//!
//! A relay instead waits for individual batches, so that one blocked batch does not delay the
//! responses to other producers. It registers a watcher, which is called only on progress. The
//! number of a relay's batch is that of its first record, so its backlog is usually one range.

use std::collections::VecDeque;
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use crate::primitives::clock;
use crate::primitives::ids::Moment;
use crate::primitives::range_set::RangeSet;
use crate::storage::spool::BatchChange;
use crate::sys::sync::event_count::EventCount;
use crate::sys::sync::mutex::Mutex;

/// The maximum number of pending flush requests that are tracked individually. At this limit, a new
/// request replaces the newest entry. The replaced request then completes only when the new one
/// does.
const SERVED_MAX: usize = 1024;

/// The maximum number of ranges of a relay's pending records, which take about 2 MiB. It is reached
/// if one topic is blocked while others are not. The resolved batches between the oldest ranges
/// then count as pending again, until all earlier ones are resolved.
const UNRESOLVED_RANGES_MAX: usize = 1 << 16;

/// A callback that the sender calls whenever more batches may have been acknowledged or counted as
/// lost.
pub(crate) type Watcher = Box<dyn Fn() + Send + Sync>;

/// Whether a destination takes records, as far as its sender knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutputState {
    Working,
    /// A write to a local output has been blocked for seconds.
    Blocked,
    /// Writes to a local output fail, or all servers are unreachable.
    Failing,
}

/// What a flush waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// The spool and the statistics have the outcome of each record.
    Resolved,
    /// The records are in the spool.
    Stored,
}

/// The progress of flush requests and batches, shared by callers, the batcher and the sender.
#[derive(Default)]
pub(crate) struct FlushTracker {
    requested: AtomicU64,
    /// The ID of the latest flush request whose records are all acknowledged or counted as lost.
    completed: AtomicU64,
    /// The ID of the latest request with [`Goal::Resolved`].
    requested_resolved: AtomicU64,
    /// The ID of the latest request whose records are in the spool.
    stored: AtomicU64,
    /// The ID of the latest request with [`Goal::Stored`].
    requested_stored: AtomicU64,
    /// Whether the background threads have stopped, so that waiting is pointless.
    is_closed: AtomicBool,
    /// The number of records delivered so far, including those of adopted spools.
    progress: AtomicU64,
    /// The monotonic time at which that number last changed, or 0.
    progressed_at: AtomicU64,
    /// The moment until which the destination counts as acknowledging.
    delivery_due: AtomicU64,
    output_state: AtomicU8,
    /// Whether a server has answered with a retriable error, and no request is in flight.
    is_refused: AtomicBool,
    state: Mutex<State>,
    /// Notified when a flush completes or the tracker closes. Any other notification would cost
    /// each call with `flush_on` two context switches.
    changed: EventCount,
    /// Notified when more batches are resolved.
    resolved: EventCount,
    watcher: Option<Watcher>,
}

#[derive(Debug, Default)]
struct State {
    /// The flush requests that are waiting for delivery, oldest first. Their records are already in
    /// the spool. Each entry is a request ID and the number of the last batch to wait for, or
    /// `None` if there is no such batch.
    served: VecDeque<(u64, Option<u64>)>,
    /// The batch number up to which every batch is acknowledged or counted as lost.
    resolved_through: Option<u64>,
    /// The number of the last batch that the sender has read from the spool. A batch up to this
    /// number is either still pending, and then listed in the `unresolved` field, or it is
    /// acknowledged or counted as lost. This is tracked only for a relay.
    taken: Option<u64>,
    /// The records of the pending batches.
    unresolved: RangeSet,
}

impl FlushTracker {
    /// Creates a tracker that also tracks individual batches. It calls `watcher` on the sender
    /// thread whenever more batches may have been acknowledged or counted as lost.
    #[cfg(feature = "receiver")]
    pub(crate) fn watched_by(watcher: Watcher) -> Self {
        Self { watcher: Some(watcher), ..Self::default() }
    }

    /// Asks the batcher to commit everything accepted so far. Returns the ID for
    /// [`FlushTracker::wait`].
    pub(crate) fn request(&self) -> u64 {
        self.request_for(Goal::Resolved)
    }

    /// Like [`FlushTracker::request`], for any goal. The caller must then wake the batcher.
    pub(crate) fn request_for(&self, goal: Goal) -> u64 {
        // AcqRel: pairs with `requested`, so the batcher sees the caller's earlier records.
        let request = self.requested.fetch_add(1, Ordering::AcqRel) + 1;

        let latest = match goal {
            Goal::Resolved => &self.requested_resolved,
            Goal::Stored => &self.requested_stored,
        };
        // Relaxed: waking the batcher publishes it.
        latest.fetch_max(request, Ordering::Relaxed);
        request
    }

    /// Returns whether a flush waits for the sender to store outcomes.
    pub(crate) fn awaits_outcomes(&self) -> bool {
        !self.is_complete(self.requested_outcomes())
    }

    /// Returns the ID of the latest request with [`Goal::Resolved`], or 0.
    pub(crate) fn requested_outcomes(&self) -> u64 {
        // Relaxed: see `request_for`.
        self.requested_resolved.load(Ordering::Relaxed)
    }

    /// Records that every record that was accepted before the flush `request` is in the spool.
    pub(crate) fn on_stored(&self, request: u64) {
        // Release: pairs with `has_reached`.
        let earlier = self.stored.swap(request, Ordering::Release);
        // Relaxed: see `request_for`. A waiter that is missed looks again after a moment.
        if self.requested_stored.load(Ordering::Relaxed) > earlier {
            self.changed.notify_all();
        }
    }

    /// Returns whether the flush `request` has reached `goal`.
    pub(crate) fn has_reached(&self, request: u64, goal: Goal) -> bool {
        let latest = match goal {
            Goal::Resolved => &self.completed,
            Goal::Stored => &self.stored,
        };
        // Acquire: pairs with `on_stored`.
        latest.load(Ordering::Acquire) >= request || self.is_complete(request)
    }

    /// Returns the ID of the newest flush request. The batcher must call this before it drains the
    /// rings, so that it sees every record that was logged before the request.
    pub(crate) fn requested(&self) -> u64 {
        // Acquire: pairs with `request`.
        self.requested.load(Ordering::Acquire)
    }

    /// Records that the batcher has committed to the spool every record that was accepted before
    /// the flush with the ID `request`.
    ///
    /// The flush completes once all batches up to the number `last_batch` are acknowledged or
    /// counted as lost. `last_batch` is `None` if there is no batch to wait for.
    pub(crate) fn serve(&self, request: u64, last_batch: Option<u64>) {
        let mut state = self.state.lock();
        state.served.truncate(SERVED_MAX - 1);
        state.served.push_back((request, last_batch));
        self.complete(state);
    }

    /// Ends all current and future waits for flush requests, because the background threads have
    /// stopped. Pending flushes succeed only if `is_resolved` is true, which means that all records
    /// were acknowledged or counted as lost.
    pub(crate) fn close(&self, is_resolved: bool) {
        if is_resolved {
            // Release: pairs with `is_complete`.
            self.completed.store(u64::MAX, Ordering::Release);
        }
        // Release: pairs with `is_closed`, and publishes `completed`.
        self.is_closed.store(true, Ordering::Release);
        self.changed.notify_all();
    }

    pub(crate) fn is_closed(&self) -> bool {
        // Acquire: pairs with `close`.
        self.is_closed.load(Ordering::Acquire)
    }

    /// Returns whether the background threads have stopped and left undelivered records.
    pub(crate) fn has_left_records(&self) -> bool {
        self.is_closed() && !self.is_complete(u64::MAX)
    }

    /// Returns whether every record accepted before the flush `request` is acknowledged or counted
    /// as lost.
    pub(crate) fn is_complete(&self, request: u64) -> bool {
        // Acquire: pairs with `complete`, so the statistics include the flush's records.
        self.completed.load(Ordering::Acquire) >= request
    }

    /// Completes the flushes whose batches are resolved, and wakes their callers.
    fn complete(&self, mut state: MutexGuard<'_, State>) {
        let resolved = state.resolved_through;
        let mut has_completed = false;
        while let Some((request, _)) = state.served.pop_front_if(|(_, last)| *last <= resolved) {
            // Release: pairs with `is_complete`.
            self.completed.fetch_max(request, Ordering::Release);
            has_completed = true;
        }

        drop(state);
        if has_completed {
            self.changed.notify_all();
        }
    }

    /// Publishes what a waiting caller needs to tell a slow destination from a stalled one.
    /// `delivered` is the number of records delivered so far.
    pub(crate) fn set_progress(&self, delivered: u64, state: OutputState) {
        // Relaxed, all: they only bound waits.
        if self.progress.swap(delivered, Ordering::Relaxed) != delivered {
            self.progressed_at.store(clock::monotonic_nanos(), Ordering::Relaxed);
        }
        // Relaxed: as above.
        self.output_state.store(state as u8, Ordering::Relaxed);
    }

    pub(crate) fn set_refused(&self, is_refused: bool) {
        // Relaxed: it only bounds waits.
        self.is_refused.store(is_refused, Ordering::Relaxed);
    }

    pub(crate) fn is_refused(&self) -> bool {
        // Relaxed: see `set_refused`.
        self.is_refused.load(Ordering::Relaxed)
    }

    /// Publishes when the destination's next delivery will be overdue.
    pub(crate) fn expect_delivery_by(&self, due: Moment) {
        // Relaxed: it only bounds waits.
        self.delivery_due.store(due.0, Ordering::Relaxed);
    }

    /// Returns whether the destination keeps delivering, so that its spool will have room again.
    pub(crate) fn expects_delivery(&self, now: Moment) -> bool {
        // Relaxed: see `expect_delivery_by`.
        now < Moment(self.delivery_due.load(Ordering::Relaxed))
    }

    pub(crate) fn progress(&self) -> u64 {
        // Relaxed: see `set_progress`.
        self.progress.load(Ordering::Relaxed)
    }

    /// Returns the time since the latest delivery, if there has been any.
    pub(crate) fn silent_for(&self) -> Option<Duration> {
        // Relaxed: see `set_progress`.
        let progressed_at = Moment(self.progressed_at.load(Ordering::Relaxed));
        (progressed_at.0 > 0).then(|| Moment(clock::monotonic_nanos()).since(progressed_at))
    }

    pub(crate) fn output_state(&self) -> OutputState {
        let states = [OutputState::Working, OutputState::Blocked, OutputState::Failing];
        // Relaxed: see `set_progress`.
        states[usize::from(self.output_state.load(Ordering::Relaxed))]
    }

    /// Publishes the sender's progress, and completes the flushes that were waiting for it.
    ///
    /// `through` is the batch number up to which every batch is resolved, that is, acknowledged or
    /// counted as lost. `taken` is the number of the last batch that the sender has read from the
    /// spool. Each is `None` if there is no such batch yet.
    ///
    /// `changes` lists the batches that were read or resolved since the last call.
    pub(crate) fn resolve(
        &self,
        through: Option<u64>,
        taken: Option<u64>,
        changes: &[BatchChange],
    ) {
        let mut state = self.state.lock();
        if state.resolved_through < through {
            state.resolved_through = through;
            self.complete(state);
            self.resolved.notify_all();
            state = self.state.lock();
        }

        let Some(watcher) = &self.watcher else {
            // Without a watcher, individual batches are not tracked.
            return;
        };

        // A batch lost to spool damage is never read. It counts as resolved once `taken` passes it,
        // so that also wakes the watcher.
        let mut has_progress = state.taken < taken;
        state.taken = state.taken.max(taken);
        for change in changes {
            match change {
                BatchChange::Added(records) => state.unresolved.insert(records.clone()),
                BatchChange::Removed(records) => {
                    state.unresolved.remove(records);
                    has_progress = true;
                }
            }
        }

        if let Some(through) = through {
            has_progress |= state.unresolved.remove(&(0..through + 1)) > 0;
        }
        if state.unresolved.range_count() > UNRESOLVED_RANGES_MAX {
            state.unresolved.join_first(UNRESOLVED_RANGES_MAX);
        }

        drop(state);
        if has_progress {
            watcher();
        }
    }

    /// Calls the watcher, if there is one, for progress that concerns no batch.
    pub(crate) fn wake_watcher(&self) {
        if let Some(watcher) = &self.watcher {
            watcher();
        }
    }

    /// Returns the batch number up to which every batch is acknowledged or counted as lost.
    pub(crate) fn resolved(&self) -> Option<u64> {
        self.state.lock().resolved_through
    }

    /// Returns whether `batch` is acknowledged or counted as lost. The result is valid only for a
    /// tracker created with `watched_by`, since others do not track individual batches.
    #[cfg(feature = "receiver")]
    pub(crate) fn is_resolved(&self, batch: u64) -> bool {
        let state = self.state.lock();
        state.taken >= Some(batch) && !state.unresolved.contains(batch)
    }

    /// Returns whether this tracker follows the outcome of individual batches and reports progress
    /// to a callback. A relay uses such a tracker.
    pub(crate) fn is_watched(&self) -> bool {
        self.watcher.is_some()
    }

    /// Waits until every batch up to the number `batch` is acknowledged or counted as lost. Returns
    /// false on timeout.
    #[cfg(feature = "receiver")]
    pub(crate) fn wait_through(&self, batch: u64, deadline: Duration) -> bool {
        let is_resolved = || self.resolved() >= Some(batch);
        wait_until(&self.resolved, deadline, is_resolved);
        is_resolved()
    }

    /// Waits until every record accepted before the flush `request` is acknowledged or counted as
    /// lost. Returns false if `deadline` passes or the background threads stop before that.
    pub(crate) fn wait(&self, request: u64, deadline: Duration) -> bool {
        wait_until(&self.changed, deadline, || self.is_over(request, Goal::Resolved));
        self.is_complete(request)
    }

    /// Like [`FlushTracker::wait`], but may return early.
    pub(crate) fn wait_for_change(&self, request: u64, goal: Goal, timeout: Duration) {
        self.changed.wait_unless(timeout, || self.is_over(request, goal));
    }

    fn is_over(&self, request: u64, goal: Goal) -> bool {
        self.has_reached(request, goal) || self.is_closed()
    }
}

fn wait_until(event: &EventCount, deadline: Duration, is_done: impl Fn() -> bool) {
    let start = Moment(clock::monotonic_nanos());
    while !is_done() {
        let rest = deadline.saturating_sub(Moment(clock::monotonic_nanos()).since(start));
        if rest.is_zero() {
            return;
        }
        event.wait_unless(rest, &is_done);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::spool::BatchChange::{Added, Removed};

    fn resolve(flush_tracker: &FlushTracker, batch: u64) {
        flush_tracker.resolve(Some(batch), Some(batch), &[Removed(batch..batch + 1)]);
    }

    #[test]
    fn a_flush_completes_once_its_batches_are_committed_and_resolved() {
        let flush_tracker = FlushTracker::default();
        let request = flush_tracker.request();
        assert!(!flush_tracker.wait(request, Duration::ZERO), "not served");
        flush_tracker.serve(request, Some(7));
        assert!(!flush_tracker.wait(request, Duration::ZERO), "not resolved");
        resolve(&flush_tracker, 6);
        assert!(!flush_tracker.wait(request, Duration::ZERO), "batch 7 is not resolved");
        resolve(&flush_tracker, 7);
        assert!(flush_tracker.wait(request, Duration::ZERO));
        let nothing_new = flush_tracker.request();
        flush_tracker.serve(nothing_new, Some(7));
        assert!(flush_tracker.wait(nothing_new, Duration::ZERO));
    }

    #[test]
    fn a_watcher_sees_each_batch_resolve_independently_of_earlier_ones() {
        let calls = std::sync::Arc::new(AtomicU64::new(0));
        let seen = calls.clone();
        let flush_tracker = FlushTracker::watched_by(Box::new(move || {
            seen.fetch_add(1, Ordering::Relaxed);
        }));
        let resolved =
            || (0..10).filter(|batch| flush_tracker.is_resolved(*batch)).collect::<Vec<_>>();
        assert!(!flush_tracker.wait_through(0, Duration::ZERO), "the first batch has number 0");
        flush_tracker.resolve(None, Some(0), &[Added(0..1)]);
        assert_eq!((resolved(), calls.load(Ordering::Relaxed)), (vec![], 1));
        // 2 was lost on our disk, so it was never read.
        flush_tracker.resolve(None, Some(4), &[Added(1..2), Added(3..4), Removed(4..5)]);
        assert_eq!((resolved(), calls.load(Ordering::Relaxed)), (vec![2, 4], 2));
        flush_tracker.resolve(None, Some(4), &[Removed(1..2)]);
        assert_eq!((resolved(), calls.load(Ordering::Relaxed)), (vec![1, 2, 4], 3));
        flush_tracker.resolve(None, Some(4), &[]);
        assert_eq!(calls.load(Ordering::Relaxed), 3, "no news");
        assert!(!flush_tracker.wait_through(0, Duration::ZERO), "0 is where it was");
        flush_tracker.resolve(Some(4), Some(4), &[Removed(0..1), Removed(3..4)]);
        assert!(
            flush_tracker.wait_through(4, Duration::ZERO)
                && !flush_tracker.wait_through(5, Duration::ZERO)
        );
        assert_eq!(resolved(), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn a_backlog_takes_one_range_and_a_blocked_topic_a_limited_number() {
        const BATCHES: u64 = 3 * UNRESOLVED_RANGES_MAX as u64;
        let flush_tracker = FlushTracker::watched_by(Box::new(|| ()));
        let range_count = || flush_tracker.state.lock().unresolved.range_count();
        let records = |batch: u64| 10 * batch..10 * (batch + 1);
        let is_resolved = |batch| flush_tracker.is_resolved(records(batch).start);
        let taken = Some(records(BATCHES - 1).start);

        flush_tracker.resolve(None, taken, &Vec::from_iter((0..BATCHES).map(records).map(Added)));
        assert_eq!(range_count(), 1);

        // The even batches are of a blocked topic.
        let odd = (1..BATCHES).step_by(2).map(records).map(Removed);
        flush_tracker.resolve(None, taken, &Vec::from_iter(odd));
        assert_eq!(range_count(), UNRESOLVED_RANGES_MAX);
        assert!(!(0..BATCHES).step_by(2).any(is_resolved));
        assert!((BATCHES / 2 + 1..BATCHES).step_by(2).all(is_resolved));

        let even = (0..BATCHES).step_by(2).map(records).map(Removed);
        flush_tracker.resolve(taken, taken, &Vec::from_iter(even));
        assert_eq!(range_count(), 0);
        assert!((0..BATCHES).all(is_resolved));
    }

    #[test]
    fn a_flush_waits_neither_for_later_requests_nor_after_close() {
        let flush_tracker = FlushTracker::default();
        let (first, second) = (flush_tracker.request(), flush_tracker.request());
        flush_tracker.serve(first, Some(1));
        flush_tracker.serve(second, Some(2));
        resolve(&flush_tracker, 1);
        assert!(flush_tracker.wait(first, Duration::ZERO));
        flush_tracker.close(false);
        assert!(!flush_tracker.wait(second, Duration::MAX));
    }

    #[test]
    fn a_flush_before_the_first_record_needs_no_batch() {
        let flush_tracker = FlushTracker::default();
        let request = flush_tracker.request();
        flush_tracker.serve(request, None);
        assert!(flush_tracker.wait(request, Duration::ZERO));
    }
}
