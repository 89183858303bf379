//! Delivers events to the application's callback on a dedicated thread, `logdrive-event`.
//!
//! The thread and its bounded queue exist only if a callback is registered. The other threads only
//! append to the queue, so a slow callback cannot block them.
//!
//! The callback is called in bursts, [`BURST_INTERVAL`] apart, and adjacent losses are merged while
//! they wait. A callback that logs its events therefore cannot cause an unbounded feedback loop.
//!
//! Invariants:
//!
//! * Events are delivered in the order in which they were queued.
//! * Events that do not fit in the queue are counted.
//! * No call begins after [`Notifier::stop`] has returned.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use crate::pipeline::shared::supervise;
use crate::primitives::event::{Event, EventCallback};
use crate::primitives::loss::Loss;
use crate::primitives::own_thread;
use crate::stats::Counters;
use crate::sys::sync::mutex::{Condvar, Mutex};
use crate::sys::thread;

/// The queue's capacity. Further events are dropped and counted in `Snapshot::events_lost`.
const QUEUE_EVENTS_MAX: usize = 1024;
/// The pause after each burst of callback calls, which limits the bursts to ten per second.
const BURST_INTERVAL: Duration = Duration::from_millis(100);
/// How long closing waits for a running callback, even after the deadline has passed.
const CALLBACK_WAIT_MIN: Duration = Duration::from_secs(1);

/// A cheaply cloned handle to the event queue. It does nothing if no callback is registered.
#[derive(Clone)]
pub(crate) struct Notifier {
    shared: Option<Arc<EventQueue>>,
}

struct EventQueue {
    state: Mutex<State>,
    changed: Condvar,
    callback: EventCallback,
    counters: Arc<Counters>,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Queued>,
    /// The thread that is currently running the callback, if any.
    calling: Option<u64>,
    /// Whether the event thread must deliver the remaining events without pauses and then exit.
    ends: bool,
    /// Whether the notifier has stopped, after which no further event may be delivered.
    is_stopped: bool,
    /// True from [`Notifier::start`] until the thread has delivered its last event.
    is_running: bool,
}

/// An entry of the event queue. A queued loss can be merged with adjacent losses while it waits.
enum Queued {
    Event(Event),
    Loss(Loss),
}

impl Queued {
    /// Merges `other` into this event, and returns whether it did. That is possible only for two
    /// losses with the same instance and cause whose ranges of record numbers touch or overlap.
    fn merge(&mut self, other: &Queued) -> bool {
        let (Queued::Loss(loss), Queued::Loss(other)) = (self, other) else { return false };
        loss.merge(other)
    }

    fn into_event(self) -> Event {
        match self {
            Queued::Event(event) => event,
            Queued::Loss(loss) => Event::Loss {
                instance: loss.instance,
                first_record: loss.records.start,
                count: loss.count(),
                cause: loss.cause.name(),
            },
        }
    }
}

impl Notifier {
    /// Creates the queue. Events wait in it until [`Notifier::start`] is called.
    pub(crate) fn new(callback: Option<EventCallback>, counters: Arc<Counters>) -> Self {
        let shared = callback.map(|callback| {
            let state = Mutex::default();
            let changed = Condvar::default();
            Arc::new(EventQueue { state, changed, callback, counters })
        });
        Self { shared }
    }

    /// Starts the event thread if there is a callback and the thread is not running yet. The thread
    /// is never joined, because a callback may block.
    pub(crate) fn start(&self) -> io::Result<()> {
        let Some(shared) = &self.shared else { return Ok(()) };
        let was_running = std::mem::replace(&mut shared.state.lock().is_running, true);
        if was_running {
            return Ok(());
        }

        let parts = Arc::new(Mutex::new(Some(shared.clone())));
        let counters = shared.counters.clone();
        let started = supervise::start("logdrive-event", counters, parts, |shared| shared.run());
        if started.is_err() {
            shared.state.lock().is_running = false;
        }
        started.map(drop)
    }

    /// Returns whether a callback is registered.
    pub(crate) fn has_callback(&self) -> bool {
        self.shared.is_some()
    }

    /// Queues an event, or counts it as lost if the queue is full.
    pub(crate) fn notify(&self, event: Event) {
        self.queue(Queued::Event(event));
    }

    /// Queues an event for a range of lost records. If a queued loss has the same instance and
    /// cause, and its record numbers touch or overlap this range, that event is extended instead.
    pub(crate) fn notify_loss(&self, loss: Loss) {
        self.queue(Queued::Loss(loss));
    }

    fn queue(&self, item: Queued) {
        let Some(shared) = &self.shared else { return };
        let mut state = shared.state.lock();
        for queued in &mut state.queue {
            if queued.merge(&item) {
                return;
            }
        }

        if state.is_stopped || state.queue.len() == QUEUE_EVENTS_MAX {
            shared.counters.events.lost.add(1);
            return;
        }

        state.queue.push_back(item);
        drop(state);
        shared.changed.notify_all();
    }

    /// Delivers queued events until `deadline` and discards the rest.
    ///
    /// The call then waits up to [`CALLBACK_WAIT_MIN`] for a running callback to return. If the
    /// callback itself is the caller, the call does not wait.
    pub(crate) fn stop(&self, deadline: Duration) {
        let Some(shared) = &self.shared else { return };
        let mut state = shared.state.lock();
        state.ends = true;
        shared.changed.notify_all();

        if state.calling != Some(thread::current_id()) {
            state = shared.wait(state, deadline, |state| state.is_running);
        }

        state.is_stopped = true;
        shared.counters.events.lost.add(state.queue.len() as u64);
        state.queue.clear();

        if state.calling.is_some_and(|caller| caller != thread::current_id()) {
            drop(shared.wait(state, CALLBACK_WAIT_MIN, |state| state.calling.is_some()));
        }
    }
}

impl EventQueue {
    fn run(&self) {
        // Records that the callback logs must be treated as the application's, not as logdrive's.
        own_thread::mark(false);

        while let Some(burst) = self.next_burst() {
            for _ in 0..burst {
                let Some(event) = self.begin_call() else { break };
                // Unwind safety: the callback is shared by reference and guards its own state.
                let outcome = catch_unwind(AssertUnwindSafe(|| self.callback.call(&event)));
                if let Err(payload) = outcome {
                    self.counters.events.panics.add(1);
                    // The payload is leaked, because dropping it could panic again.
                    std::mem::forget(payload);
                }
                self.end_call();
            }

            drop(self.wait(self.state.lock(), BURST_INTERVAL, |state| !state.ends));
        }
    }

    /// Waits for events and returns how many are queued. Returns `None` if the notifier is stopping
    /// and the queue is empty, which tells the `logdrive-event` thread to exit.
    fn next_burst(&self) -> Option<usize> {
        let is_idle = |state: &mut State| state.queue.is_empty() && !state.ends;
        let mut state = self.changed.wait_while(self.state.lock(), is_idle);
        if state.queue.is_empty() {
            state.is_running = false;
            self.changed.notify_all();
            return None;
        }
        Some(state.queue.len())
    }

    fn begin_call(&self) -> Option<Event> {
        let mut state = self.state.lock();
        let item = state.queue.pop_front()?;
        state.calling = Some(thread::current_id());
        Some(item.into_event())
    }

    fn end_call(&self) {
        self.state.lock().calling = None;
        self.changed.notify_all();
    }

    fn wait<'a>(
        &self,
        state: MutexGuard<'a, State>,
        deadline: Duration,
        condition: impl FnMut(&mut State) -> bool,
    ) -> MutexGuard<'a, State> {
        self.changed.wait_timeout_while(state, deadline, condition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::ids::InstanceId;
    use crate::primitives::loss::{Cause, DropReason};
    use std::sync::mpsc;

    const PATIENCE: Duration = Duration::from_secs(60);

    const INSTANCE: InstanceId = InstanceId([1; 16]);

    fn notifier(callback: impl Fn(&Event) + Send + Sync + 'static) -> (Notifier, Arc<Counters>) {
        let counters = Arc::<Counters>::default();
        (Notifier::new(Some(EventCallback::new(callback)), counters.clone()), counters)
    }

    #[test]
    fn events_arrive_in_order_before_stop_returns_with_adjacent_losses_merged() {
        let (sender, received) = mpsc::channel();
        let (notifier, counters) = notifier(move |event| sender.send(event.clone()).unwrap());
        let lose = |records, reason| {
            let cause = Cause::Dropped(reason);
            notifier.notify_loss(Loss { instance: INSTANCE, records, cause });
        };
        lose(10..15, DropReason::Quota);
        notifier.notify(Event::SpoolFull);
        lose(15..20, DropReason::Quota);
        lose(20..21, DropReason::Rejected);
        lose(5..10, DropReason::Quota);
        notifier.start().unwrap();
        notifier.stop(PATIENCE);
        let received: Vec<_> = received.try_iter().collect();
        let loss = |first_record, count, cause| Event::Loss {
            instance: INSTANCE,
            first_record,
            count,
            cause,
        };
        assert_eq!(received, [loss(5, 15, "quota"), Event::SpoolFull, loss(20, 1, "rejected")]);
        assert_eq!(counters.events.lost.value(), 0);
    }

    #[test]
    fn stop_does_not_wait_if_the_thread_never_started() {
        let (notifier, counters) = notifier(|_| ());
        notifier.notify(Event::SpoolFull);
        let (sender, stopped) = mpsc::channel();
        let stop = move || {
            notifier.stop(2 * PATIENCE);
            sender.send(()).unwrap();
        };
        let _thread = own_thread::start("stops", stop).unwrap();
        stopped.recv_timeout(PATIENCE).unwrap();
        assert_eq!(counters.events.lost.value(), 1);
    }

    #[test]
    fn a_blocked_callback_blocks_no_caller_and_dropped_events_are_counted() {
        let (release, blocked) = mpsc::channel::<()>();
        let (entered, inside) = mpsc::channel();
        let blocked = Mutex::new(blocked);
        let (notifier, counters) = notifier(move |_| {
            entered.send(()).unwrap();
            let _released = blocked.lock().recv();
        });
        notifier.start().unwrap();
        notifier.notify(Event::SpoolFull);
        inside.recv_timeout(PATIENCE).unwrap();
        for _ in 0..QUEUE_EVENTS_MAX + 7 {
            notifier.notify(Event::SpoolHasRoom);
        }
        assert_eq!(counters.events.lost.value(), 7);
        notifier.stop(Duration::ZERO);
        assert_eq!(counters.events.lost.value(), 7 + QUEUE_EVENTS_MAX as u64);
        drop(release);
        let shared = notifier.shared.as_ref().unwrap();
        drop(shared.wait(shared.state.lock(), PATIENCE, |state| state.is_running));
        assert_eq!(inside.try_iter().count(), 0, "called after stop");
    }

    #[test]
    fn a_callback_that_panics_is_counted_and_called_again() {
        let (sender, received) = mpsc::channel();
        let (notifier, counters) = notifier(move |event| {
            sender.send(()).unwrap();
            if *event == Event::SpoolFull {
                std::panic::resume_unwind(Box::new("on purpose"));
            }
        });
        notifier.start().unwrap();
        notifier.notify(Event::SpoolFull);
        notifier.notify(Event::SpoolHasRoom);
        notifier.stop(PATIENCE);
        assert_eq!(received.try_iter().count(), 2);
        assert_eq!((counters.events.panics.value(), counters.batch.panics.value()), (1, 0));
    }

    #[test]
    fn a_callback_may_stop_its_own_notifier() {
        let (sender, stopped) = mpsc::channel();
        let handle: Arc<Mutex<Option<Notifier>>> = Arc::default();
        let own = handle.clone();
        let (notifier, _) = notifier(move |_| {
            let notifier = own.lock().take().unwrap();
            notifier.stop(PATIENCE);
            sender.send(()).unwrap();
        });
        *handle.lock() = Some(notifier.clone());
        notifier.notify(Event::SpoolFull);
        notifier.notify(Event::SpoolFull);
        notifier.start().unwrap();
        stopped.recv_timeout(PATIENCE).unwrap();
    }
}
