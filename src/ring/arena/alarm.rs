//! Lets the consumers of a quiet client sleep: a log call wakes them if its record cannot wait.
//!
//! The fast path has no check for this. A change of the alarm advances the epoch, and new permits
//! do not serve the calls that must wake the consumers. The first such call lowers the alarm, so
//! that the following ones make no system call.
//!
//! Invariant: a consumer relies only on an alarm that was set before its latest drain. That drain
//! has found the records of the calls that missed the alarm. The fast path has no fence, so for its
//! records this assumes that a store becomes visible between two polls. One that does not is found
//! at the consumer's next timeout.

use crate::primitives::sync::{AtomicU32, Ordering, fence};
use crate::record::Severity;

/// Which records wake the consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Alarm {
    Off,
    /// None, but the permits stay as for `Errors`, so that an ERROR does not invalidate them.
    Muted,
    /// Those of severity ERROR and above.
    Errors,
    All,
}

impl Alarm {
    fn from_number(number: u32) -> Self {
        match number {
            0 => Self::Off,
            1 => Self::Muted,
            2 => Self::Errors,
            _ => Self::All,
        }
    }

    /// Returns a bit for each severity whose calls need not look at the alarm.
    pub(in crate::ring) fn exempt_severities(self) -> u8 {
        match self {
            Self::Off => u8::MAX,
            Self::Muted | Self::Errors => (1 << Severity::Error as u8) - 1,
            Self::All => 0,
        }
    }
}

/// What the thread that has changed the alarm must do next.
#[derive(Default)]
#[must_use]
pub(super) struct AlarmChange {
    pub(super) invalidates_permits: bool,
    pub(super) wakes_consumers: bool,
}

impl AlarmChange {
    fn between(old: Alarm, new: Alarm) -> Self {
        Self {
            invalidates_permits: old.exempt_severities() != new.exempt_severities(),
            wakes_consumers: old > new && old >= Alarm::Errors,
        }
    }
}

/// The alarm of one arena. Consumers set it, and log calls only lower it.
pub(super) struct AtomicAlarm(AtomicU32);

impl AtomicAlarm {
    pub(super) fn new() -> Self {
        Self(AtomicU32::new(Alarm::Off as u32))
    }

    pub(super) fn get(&self) -> Alarm {
        // Relaxed: the epoch or a fence orders it.
        Alarm::from_number(self.0.load(Ordering::Relaxed))
    }

    pub(super) fn set(&self, new: Alarm) -> AlarmChange {
        // A redundant store would take the cache line from the log calls.
        if self.get() == new {
            return AlarmChange::default();
        }

        // Relaxed: ordered by the fence.
        let old = Alarm::from_number(self.0.swap(new as u32, Ordering::Relaxed));
        // SeqCst: pairs with the fence in `lower_for`. Either the next drain finds a call's record,
        // or that call sees the alarm.
        fence(Ordering::SeqCst);
        AlarmChange::between(old, new)
    }

    /// Sets the alarm for a consumer that has read `before_drain` and then drained the rings.
    /// Returns the alarm on which that consumer may rely.
    pub(super) fn renew(&self, wanted: Alarm, before_drain: Alarm) -> (Alarm, AlarmChange) {
        // Since the drain, a call may have lowered the alarm, or the arena may have been replaced.
        let in_effect = before_drain.min(self.get());
        (wanted.min(in_effect), self.set(wanted))
    }

    /// Lowers the alarm if it is set for a record of `severity`, which the caller has published.
    pub(super) fn lower_for(&self, severity: Severity) -> AlarmChange {
        let highest = if severity >= Severity::Error { Alarm::Muted } else { Alarm::Errors };
        // SeqCst: pairs with the fence in `set`.
        fence(Ordering::SeqCst);
        if self.get() <= highest {
            return AlarmChange::default();
        }

        // Relaxed: it only elects the call that wakes the consumers.
        let old = Alarm::from_number(self.0.fetch_min(highest as u32, Ordering::Relaxed));
        AlarmChange::between(old, old.min(highest))
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use loom::sync::Arc;
    use loom::sync::atomic::AtomicBool;
    use loom::thread;

    use super::*;

    /// An arena with one ring for each of two threads, and its consumer's wake-up token.
    struct Model {
        alarm: AtomicAlarm,
        epoch: AtomicU32,
        tails: [AtomicU32; 2],
        is_woken: AtomicBool,
    }

    /// What a consumer knows when it goes to sleep.
    struct Poll {
        tails: [u32; 2],
        relies_on: Alarm,
    }

    impl Model {
        fn new() -> Arc<Self> {
            Arc::new(Self {
                alarm: AtomicAlarm::new(),
                epoch: AtomicU32::new(0),
                tails: [AtomicU32::new(0), AtomicU32::new(0)],
                is_woken: AtomicBool::new(false),
            })
        }

        fn apply(&self, change: AlarmChange) {
            if change.invalidates_permits {
                self.epoch.fetch_add(1, Ordering::SeqCst);
            }
            if change.wakes_consumers {
                self.is_woken.swap(true, Ordering::Release);
            }
        }

        fn log_slowly(&self, ring: usize, severity: Severity) {
            self.tails[ring].store(1, Ordering::Release);
            self.apply(self.alarm.lower_for(severity));
        }

        fn poll(&self, wanted: Alarm) -> Poll {
            self.is_woken.swap(false, Ordering::Acquire);
            let before = self.alarm.get();
            let tails = self.tails.each_ref().map(|tail| tail.load(Ordering::Acquire));

            let (relies_on, change) = self.alarm.renew(wanted, before);
            self.apply(change);
            Poll { tails, relies_on }
        }

        /// Returns whether the consumer sleeps on `alarm` while the record of `ring` waits.
        fn oversleeps(&self, poll: &Poll, alarm: Alarm, ring: usize) -> bool {
            let is_woken = self.is_woken.swap(false, Ordering::Acquire);
            poll.relies_on >= alarm && poll.tails[ring] == 0 && !is_woken
        }
    }

    fn spawn_call(model: &Arc<Model>, ring: usize, severity: Severity) -> thread::JoinHandle<()> {
        let model = model.clone();
        thread::spawn(move || model.log_slowly(ring, severity))
    }

    #[test]
    fn loom_a_record_is_drained_or_wakes_the_consumer() {
        for (alarm, severity) in [(Alarm::All, Severity::Info), (Alarm::Errors, Severity::Error)] {
            loom::model(move || {
                let model = Model::new();
                let call = spawn_call(&model, 0, severity);

                model.poll(alarm);
                let poll = model.poll(alarm);
                call.join().unwrap();

                assert!(!model.oversleeps(&poll, alarm, 0));
            });
        }
    }

    #[test]
    fn loom_another_record_does_not_hide_an_error() {
        let mut builder = loom::model::Builder::new();
        builder.preemption_bound = Some(3);
        builder.check(|| {
            let model = Model::new();
            model.poll(Alarm::All);
            let info = spawn_call(&model, 0, Severity::Info);
            let error = spawn_call(&model, 1, Severity::Error);

            let poll = model.poll(Alarm::Errors);
            info.join().unwrap();
            error.join().unwrap();

            assert!(!model.oversleeps(&poll, Alarm::Errors, 1));
        });
    }

    #[test]
    fn loom_no_valid_permit_serves_a_call_that_must_wake_the_consumer() {
        loom::model(|| {
            let model = Model::new();
            let consumer = thread::spawn({
                let model = model.clone();
                move || model.poll(Alarm::Errors)
            });

            let stamp = model.epoch.load(Ordering::Acquire);
            let severities = model.alarm.get().exempt_severities();
            consumer.join().unwrap();

            let serves_errors = severities & 1 << Severity::Error as u8 != 0;
            assert!(!serves_errors || model.epoch.load(Ordering::Relaxed) != stamp);
        });
    }
}
