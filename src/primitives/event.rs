//! Events for the application's callback: connection changes, losses and spool state.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use crate::primitives::ids::InstanceId;

/// A notification from the client's background threads.
///
/// Events are informational: [`Client::stats`](crate::Client::stats) is accurate even if some are
/// dropped.
///
/// ```
/// let builder = logdrive::Client::builder().on_event(|event| {
///     if let logdrive::Event::ReceiverDown { address, .. } = event {
///         eprintln!("{address} is down");
///     }
/// });
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A connection to this server is ready, for the first time or after a failure.
    ReceiverUp {
        /// The resolved `host:port`.
        address: String,
    },
    /// This server is unreachable or its name no longer resolves to it. Planned reconnects do not
    /// count. `last_failure` in the statistics has the cause.
    ReceiverDown {
        /// The resolved `host:port`.
        address: String,
    },
    /// A server responded with an error. The records are retried unless an [`Event::Loss`] follows.
    /// Each topic reports at most five different errors per minute.
    ServerError {
        /// The resolved `host:port`.
        address: String,
        /// The topic of the records.
        topic: String,
        /// The status or error code, and the server's message.
        reason: String,
    },
    /// Accepted records of this client or of a recovered spool were lost. Adjacent ranges are
    /// merged, and no record is reported twice.
    Loss {
        /// The client instance that logged the records.
        instance: InstanceId,
        /// Number of the first lost record, as `logdrive verify` prints it.
        first_record: u64,
        /// Number of lost records.
        count: u64,
        /// A reason from `dropped` in the statistics, or `damaged`.
        cause: &'static str,
    },
    /// The spool reached its quota, so the `spool.full` policy applies.
    SpoolFull,
    /// The spool has had free space for one second after [`Event::SpoolFull`].
    SpoolHasRoom,
    /// Crash safety is reduced, for example because the spool fell back to memory.
    CrashSafetyReduced {
        /// The effect, the cause and a suggested fix.
        text: String,
    },
    /// The client started recovering the spool of a dead process with the same `name`.
    SlotAdopted {
        /// The client instance that wrote the spool.
        instance: InstanceId,
        /// Number of undelivered records in the spool.
        stored: u64,
    },
    /// This client cannot recover an orphaned spool with the same `name`. Reported once.
    OrphanSkipped {
        /// The client instance that wrote the spool.
        instance: InstanceId,
        /// Why the spool cannot be recovered: one of the reasons that the statistics list under
        /// `slots_left`.
        reason: &'static str,
    },
}

pub(crate) type EventCallback = Callback<Event>;

/// An application callback, compared by identity.
#[derive(Clone)]
pub struct Callback<T>(Arc<dyn Fn(&T) + Send + Sync>);

// Callers catch the callback's panics and never inspect its state, so a client is safe to use
// across `catch_unwind` whatever the callback captures.
impl<T> UnwindSafe for Callback<T> {}
impl<T> RefUnwindSafe for Callback<T> {}

impl<T> Callback<T> {
    pub fn new(callback: impl Fn(&T) + Send + Sync + 'static) -> Self {
        Self(Arc::new(callback))
    }

    /// Calls the function, without catching its panics.
    pub fn call(&self, event: &T) {
        (self.0)(event);
    }
}

impl<T> fmt::Debug for Callback<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Callback")
    }
}

impl<T> PartialEq for Callback<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}
