//! Passes warnings to the `warnings` module or the client's callback, on the application's threads.
//!
//! An `Exception` from a warning filter or the callback never reaches the log call.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};

use logdrive_core::internals::bindings::client::{ClientExt, take_resumptions};
use logdrive_core::internals::bindings::config::poll_warnings;
use logdrive_core::{Client, Code, Config, WarningKind};
use pyo3::exceptions::PyException;
use pyo3::prelude::*;

use crate::statics;

/// Changes whenever any client has warnings. A shared client notifies only the handle that opened
/// it, so there cannot be one for each handle.
static NOTIFICATIONS: AtomicU32 = AtomicU32::new(0);

#[derive(Default)]
pub(crate) struct Notices {
    /// The option `warnings`.
    pub(crate) is_enabled: bool,
    /// A bit set, indexed by `Code` number, of the refusal reasons that have already occurred. Only
    /// the first refusal for each reason causes an immediate warning.
    reported: AtomicU32,
    /// Whether the client has already produced a warning about refused records. Its first one may
    /// repeat what the refused log call has reported, and is then skipped.
    has_refusals: AtomicBool,
    /// The value of `NOTIFICATIONS` when the warnings were last taken.
    seen: AtomicU32,
    /// The application's warning callback, if any. The lock is held only to clone or replace it,
    /// and only with the GIL held.
    callback: Mutex<Option<Py<PyAny>>>,
}

impl Notices {
    /// Subscribes to the warnings of the client that `config` will start.
    pub(crate) fn subscribe(config: &mut Config, is_enabled: bool) -> Self {
        // Relaxed: a hint; the warnings themselves are behind a lock.
        poll_warnings(config, || {
            NOTIFICATIONS.fetch_add(1, Ordering::Relaxed);
        });
        // Relaxed: as above.
        Self { is_enabled, seen: NOTIFICATIONS.load(Ordering::Relaxed).into(), ..Self::default() }
    }

    pub(crate) fn callback(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        let callback = self.callback.lock().unwrap_or_else(PoisonError::into_inner);
        callback.as_ref().map(|callback| callback.clone_ref(py))
    }

    pub(crate) fn set_callback(&self, callback: Option<Py<PyAny>>) {
        *self.callback.lock().unwrap_or_else(PoisonError::into_inner) = callback;
    }

    #[inline]
    pub(crate) fn is_pending(&self) -> bool {
        // Relaxed: see `subscribe`.
        self.seen.load(Ordering::Relaxed) != NOTIFICATIONS.load(Ordering::Relaxed)
    }

    /// Returns whether issuing a warning would block, because no callback is set and standard error
    /// is full, like a pipe that nobody reads.
    fn would_block(&self, py: Python<'_>) -> PyResult<bool> {
        if self.callback(py).is_some() {
            return Ok(false);
        }
        match statics::import(py, "logdrive._base._warnings")
            .and_then(|it| it.call_method0("would_block"))
        {
            Err(raised) if raised.is_instance_of::<PyException>(py) => Ok(false),
            would_block => would_block?.is_truthy(),
        }
    }

    /// Passes the client's pending warnings to the callback, or else to Python's `warnings` module.
    #[cold]
    pub(crate) fn deliver(&self, py: Python<'_>, client: &Client) -> PyResult<()> {
        // A flush with nothing to report runs no Python code.
        let is_postponed = self.is_pending() && self.would_block(py)?;
        let warnings = if is_postponed { Vec::new() } else { client.take_warnings() };
        // Relaxed: see `subscribe`. The core notifies again every second while any are pending.
        self.seen.store(NOTIFICATIONS.load(Ordering::Relaxed), Ordering::Relaxed);

        for warning in warnings {
            // Without a callback, the log call or the handler has reported the first refusal.
            let is_reported = warning.kind == WarningKind::Refused
                // Relaxed: only the flag itself matters.
                && !self.has_refusals.swap(true, Ordering::Relaxed)
                && warning.count == 1;
            if !is_reported || self.callback(py).is_some() {
                self.warn(py, &warning.message, warning.kind.name(), warning.count)?;
            }
        }

        let resumptions = if is_postponed { Vec::new() } else { take_resumptions(client) };
        for message in resumptions.iter().filter(|_| self.callback(py).is_none()) {
            let module = statics::import(py, "logdrive._base._warnings");
            let text = format!("logdrive: {message}");
            report_exception(py, module.and_then(|it| it.call_method1("announce", (text,))))?;
        }
        Ok(())
    }

    /// Warns about a refused record, if it is the first for this `reason`. If a callback is set and
    /// the client is running, this does nothing, because the client sends its own warning there.
    #[cold]
    pub(crate) fn refused(&self, py: Python<'_>, reason: Code) -> PyResult<()> {
        if !self.is_enabled {
            return Ok(());
        }

        let is_running = !matches!(reason, Code::Closed | Code::Starting);
        let client_warns = || is_running && self.callback(py).is_some();
        if self.is_first(reason) && !client_warns() {
            let message = format!("refused a record: {reason} (stats() counts all of them)");
            self.warn(py, &message, WarningKind::Refused.name(), 1)?;
        }
        Ok(())
    }

    /// Warns that the arguments of a log call could not be converted. Only a client's first such
    /// error is reported.
    #[cold]
    pub(crate) fn invalid_arguments(&self, py: Python<'_>, error: &PyErr) -> PyResult<()> {
        // No refusal uses this code's bit.
        if self.is_first(Code::Ok) {
            let message = format!("cannot convert the arguments of a log call: {error}");
            self.warn(py, &message, "arguments", 0)?;
        }
        Ok(())
    }

    /// Warns of a set-up that loses data.
    #[cold]
    pub(crate) fn configuration(&self, py: Python<'_>, message: &str) -> PyResult<()> {
        if !self.is_enabled {
            return Ok(());
        }
        self.warn(py, message, WarningKind::Configuration.name(), 0)
    }

    fn is_first(&self, code: Code) -> bool {
        let bit = 1 << code.number();
        // Relaxed: only the bit itself matters.
        self.reported.fetch_or(bit, Ordering::Relaxed) & bit == 0
    }

    fn warn(&self, py: Python<'_>, message: &str, kind: &str, count: u64) -> PyResult<()> {
        if self.would_block(py)? {
            return Ok(());
        }

        let issue = || {
            let class = statics::import(py, "logdrive._types")?.getattr("DeliveryWarning")?;
            let warning = class.call1((format!("logdrive: {message}"), kind, count))?;
            match self.callback(py) {
                Some(callback) => callback.bind(py).call1((warning,)),
                None => statics::import(py, "logdrive._base._warnings")?
                    .call_method1("issue", (warning,)),
            }
        };

        report_exception(py, issue())
    }
}

/// Reports an `Exception` instead of raising it. Others, such as `KeyboardInterrupt`, are returned.
fn report_exception<T>(py: Python<'_>, outcome: PyResult<T>) -> PyResult<()> {
    match outcome {
        Err(raised) if raised.is_instance_of::<PyException>(py) => {
            raised.write_unraisable(py, None);
            Ok(())
        }
        outcome => outcome.map(drop),
    }
}
