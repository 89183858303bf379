//! Runs the sender of a client's local output, which has no thread of its own.
//!
//! The batcher's thread runs it. So does the writer thread after each job, which then gets the next
//! one without waiting for the batcher.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::pipeline::sender::Sender;
use crate::pipeline::shared::context::DestinationContext;
use crate::primitives::ids::Moment;
use crate::sys::sync::mutex::Mutex;

pub(super) struct LocalSender {
    sender: Arc<Mutex<Option<Sender>>>,
    shared: DestinationContext,
    /// When the sender's next timer expires, as a [`Moment`].
    due_at: AtomicU64,
    /// Whether the sender must begin before its next step, for the first time or after a panic.
    must_begin: AtomicBool,
}

impl LocalSender {
    pub(super) fn new(sender: Arc<Mutex<Option<Sender>>>, shared: DestinationContext) -> Self {
        Self { sender, shared, due_at: AtomicU64::new(0), must_begin: AtomicBool::new(true) }
    }

    /// Runs the sender on the batcher's thread if it has something to do. Returns how long that
    /// thread may then sleep.
    pub(super) fn poll(&self) -> Duration {
        let flags = &self.shared.mailbox.threads;
        if flags.is_sender_woken() || self.until_due().is_zero() {
            flags.set_sender_woken(true);
            // The holder wakes this thread again.
            let Some(mut sender) = self.sender.try_lock() else { return Duration::MAX };
            let Some(sender) = sender.as_mut() else { return Duration::MAX };

            // Relaxed: the lock orders it.
            if self.must_begin.swap(false, Ordering::Relaxed) {
                sender.begin();
            }
            if let Err(panic) = self.step(sender) {
                resume_unwind(panic);
            }
        }
        self.until_due()
    }

    /// Runs the sender on the writer thread, which has finished a job.
    pub(super) fn on_finished(&self) {
        let mailbox = &self.shared.mailbox;
        // Relaxed, both: see `step`.
        let due_at = self.due_at.load(Ordering::Relaxed);
        mailbox.threads.set_sender_woken(true);
        if let Some(mut sender) = self.sender.try_lock()
            && let Some(sender) = sender.as_mut()
            // Relaxed: see `poll`.
            && !self.must_begin.load(Ordering::Relaxed)
            && self.step(sender).is_err()
        {
            self.shared.counters.batch.panics.add(1);
        }

        // Relaxed: as above.
        let is_due_sooner = self.due_at.load(Ordering::Relaxed) < due_at;
        if mailbox.threads.is_sender_woken() || is_due_sooner || self.until_due().is_zero() {
            mailbox.wake_batcher();
        }
    }

    /// Writes what it can without a wait, and closes the output.
    pub(super) fn finish(&self) {
        self.poll();
        if let Some(sender) = self.sender.lock().as_mut() {
            sender.finish();
        }
    }

    fn step(&self, sender: &mut Sender) -> std::thread::Result<()> {
        self.shared.mailbox.threads.set_sender_woken(false);
        // Unwind safety: the sender recovers from its spools when it begins again.
        let timeout = catch_unwind(AssertUnwindSafe(|| sender.send()));

        let due_at = match timeout {
            Ok(Some(timeout)) => self.shared.clock.moment().after(timeout),
            Ok(None) => Moment(u64::MAX),
            Err(_) => Moment(0),
        };
        // Relaxed, both: see `poll`. The time only bounds a sleep.
        self.must_begin.store(timeout.is_err(), Ordering::Relaxed);
        self.due_at.store(due_at.0, Ordering::Relaxed);
        timeout.map(drop)
    }

    fn until_due(&self) -> Duration {
        // Relaxed: see `step`.
        Moment(self.due_at.load(Ordering::Relaxed)).since(self.shared.clock.moment())
    }
}
