//! Runs a source of credentials whenever its schedule says so.
//!
//! Each run has a short-lived thread that nobody joins. A hanging file server, command or issuer
//! therefore delays neither delivery, nor a fork, nor the exit.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use super::error::CredentialsError;
use super::schedule::Schedule;
use crate::outputs::transport::Waker;
use crate::primitives::ids::Moment;
use crate::primitives::{clock, own_thread};
use crate::sys::sync::mutex::Mutex;

/// A source that takes longer is reported, although it may still succeed.
const SILENCE_MAX: Duration = Duration::from_secs(12);

/// Where credentials come from.
pub(super) trait Source<T>: Send {
    /// Returns the current credentials. It may block.
    fn fetch(&mut self) -> Result<Fetched<T>, CredentialsError>;

    /// Returns what messages call the source.
    fn name(&self) -> &'static str {
        "the source of the credentials"
    }
}

pub(super) struct Fetched<T> {
    pub value: T,
    /// How much longer the value is valid, if that is known.
    pub lifetime: Option<Duration>,
}

struct Shared<T> {
    /// `None` while the thread is using it.
    source: Option<Box<dyn Source<T>>>,
    /// The outcome of the latest run, until it is polled.
    outcome: Option<Result<Fetched<T>, CredentialsError>>,
}

/// Renews one kind of credentials.
pub(super) struct Renewer<T> {
    shared: Arc<Mutex<Shared<T>>>,
    name: &'static str,
    waker: Waker,
    running_since: Option<Moment>,
    pub schedule: Schedule,
    pub failures: u64,
    /// Why the latest run has failed.
    pub failure: Option<CredentialsError>,
}

impl<T: Send + 'static> Renewer<T> {
    /// Creates a renewer that wakes `waker` after each run.
    pub(super) fn new(source: Box<dyn Source<T>>, schedule: Schedule, waker: Waker) -> Self {
        Self {
            name: source.name(),
            shared: Arc::new(Mutex::new(Shared { source: Some(source), outcome: None })),
            waker,
            running_since: None,
            schedule,
            failures: 0,
            failure: None,
        }
    }

    /// Returns the value of a run that has succeeded, and starts the next run if it is due.
    pub(super) fn poll(&mut self, now: Moment) -> Option<T> {
        let value = self.finish(now);
        if self.running_since.is_none() && self.schedule.is_due(now, clock::wall_ms) {
            self.start(now);
        }
        value
    }

    /// Returns when [`Renewer::poll`] must be called next.
    pub(super) fn poll_timeout(&self) -> Option<Moment> {
        match self.running_since {
            Some(since) => self.failure.is_none().then(|| since.after(SILENCE_MAX)),
            None => self.schedule.due_at(),
        }
    }

    /// Reports that the source has not answered, unless a more precise cause is known.
    pub(super) fn report_silence(&mut self) {
        self.failure.get_or_insert(CredentialsError::Silent(self.name));
    }

    fn finish(&mut self, now: Moment) -> Option<T> {
        let since = self.running_since?;
        let outcome = self.shared.lock().outcome.take();
        let Some(outcome) = outcome else {
            if now.since(since) >= SILENCE_MAX {
                self.report_silence();
            }
            return None;
        };

        self.running_since = None;
        match outcome {
            Ok(fetched) => {
                self.failure = None;
                self.schedule.handle_fetched(fetched.lifetime);
                Some(fetched.value)
            }
            Err(failure) => {
                self.fail(failure);
                None
            }
        }
    }

    fn start(&mut self, now: Moment) {
        self.schedule.handle_started(now, clock::wall_ms());

        let shared = self.shared.clone();
        let waker = self.waker.clone();
        let run = move || {
            // The thread takes the source itself, so that it is not lost if the spawn fails.
            let Some(mut source) = shared.lock().source.take() else { return };
            // Unwind safety: a source only remembers the result of a step that it has completed.
            let outcome = catch_unwind(AssertUnwindSafe(|| source.fetch()));
            let outcome = outcome.unwrap_or(Err(CredentialsError::Panicked));
            *shared.lock() = Shared { source: Some(source), outcome: Some(outcome) };
            waker.wake();
        };

        match own_thread::start("logdrive-secrets", run) {
            Ok(_detached) => self.running_since = Some(now),
            Err(error) => self.fail(CredentialsError::NoThread(error)),
        }
    }

    pub(super) fn fail(&mut self, failure: CredentialsError) {
        self.failures += 1;
        self.failure = Some(failure);
        self.schedule.handle_failed();
    }
}
