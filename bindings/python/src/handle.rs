//! One Python client's use of a core client, which the handlers with equal options share.
//!
//! The core owns the lifecycle. This module adds what the interpreter needs around its calls:
//! releasing the GIL, running signal handlers, and issuing warnings on the application's threads.
//!
//! Clients start lazily. One may be opened in a process that only forks workers, and Python
//! warns at every fork of a process that has threads.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use logdrive_core::config::Control;
use logdrive_core::internals::bindings::client::{ClientExt, SharedHandle, Start};
use logdrive_core::internals::bindings::config::{set_sharing_key, settings_of};
use logdrive_core::{Client, Code, Config, Error};
use pyo3::exceptions::PyException;
use pyo3::prelude::*;

use crate::notices::Notices;
use crate::statics;

/// The state that a Python client and all its loggers share.
pub(crate) struct Handle {
    pub(crate) core: Client,
    /// The use of a shared client, until this handle is closed. The lock is held only briefly and
    /// with the GIL, so a forked child never inherits it locked.
    shared_handle: Mutex<Option<SharedHandle>>,
    pub(crate) close_deadline: Duration,
    /// The approximate size in bytes at which an array or map attribute is truncated.
    pub(crate) nested_bytes_max: usize,
    /// Whether the `logdrive level` command can change this client's levels at run time.
    pub(crate) follows_control: bool,
    /// Whether this handle is closed. A shared client can outlive it.
    is_closed: AtomicBool,
    /// The result of closing: whether every accepted record was delivered.
    is_fully_delivered: AtomicBool,
    /// Whether refused calls make a flush fail. That is so if they may be a framework's,
    /// whose caller gets no result.
    reports_refusals: AtomicBool,
    pub(crate) notices: Notices,
}

/// Releases the GIL while a log call waits in the core.
pub(crate) fn wait_detached(wait: &mut (dyn FnMut() + Send)) {
    if Python::try_attach(|py| py.detach(&mut *wait)).is_none() {
        wait();
    }
}

/// Runs `wait` with the GIL released. Its argument runs Python's signal handlers and then `poll`,
/// and returns `false` once either has raised. That exception replaces the result.
pub(crate) fn interruptibly<T: Send>(
    py: Python<'_>,
    poll: impl Fn(Python<'_>) -> PyResult<()> + Sync,
    wait: impl FnOnce(&mut dyn FnMut() -> bool) -> T + Send,
) -> PyResult<T> {
    let mut raised = Ok(());
    let outcome = py.detach(|| {
        wait(&mut || {
            if raised.is_ok() {
                // Attaching fails during finalization, which runs no signal handlers anyway.
                let polled = Python::try_attach(|py| py.check_signals().and_then(|()| poll(py)));
                raised = polled.unwrap_or(Ok(()));
            }
            raised.is_ok()
        })
    });
    raised.map(|()| outcome)
}

impl Handle {
    /// Checks the configuration and directories, without creating files or threads. With a
    /// `sharing_key`, the client is shared among the handles with that key and equal options.
    pub(crate) fn open(mut config: Config, sharing_key: Option<u64>) -> Result<Arc<Self>, Error> {
        let settings = settings_of(&config)?;
        let notices = Notices::subscribe(&mut config, settings.client.warnings);

        let is_eager = settings.client.control == Control::Eager;
        let start = if is_eager { Start::Now } else { Start::Lazy };
        let mut shared_handle = None;
        let core = match sharing_key {
            Some(key) => {
                set_sharing_key(&mut config, key);
                let lease = Client::lease(&config, start, None)?;
                shared_handle.insert(lease).client().clone()
            }
            None => Client::start_as(&config, start)?,
        };

        Ok(Arc::new(Self {
            core,
            shared_handle: Mutex::new(shared_handle),
            close_deadline: settings.client.close_deadline,
            nested_bytes_max: settings.ring.record_bytes_max as usize / 4 * 3,
            follows_control: settings.follows_control(),
            is_closed: AtomicBool::new(false),
            is_fully_delivered: AtomicBool::new(false),
            // Only handlers share a client, and the flush of one consumes the report of all.
            reports_refusals: AtomicBool::new(sharing_key.is_some()),
            notices,
        }))
    }

    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        // Relaxed: the flag guards no other data.
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Notes that a record of a logging framework was refused.
    #[cold]
    pub(crate) fn on_adapter_refusal(&self) {
        // Relaxed: the flag guards no other data.
        self.reports_refusals.store(true, Ordering::Relaxed);
    }

    /// Whether the application may not know of some of the `refused` calls.
    pub(crate) fn has_unseen(&self, refused: u64) -> bool {
        // Relaxed: see `on_adapter_refusal`.
        refused > 0 && self.reports_refusals.load(Ordering::Relaxed)
    }

    /// Waits until all accepted records are acknowledged. Returns `false` on timeout. A closed
    /// handle repeats the result of closing.
    pub(crate) fn flush(&self, py: Python<'_>, deadline: Duration) -> PyResult<bool> {
        if self.is_closed() {
            return Ok(self.is_fully_delivered());
        }
        self.wait(py, |go_on| self.core.flush_interruptibly(deadline, go_on).is_ok())
    }

    /// Waits for each destination while it makes progress. Returns `false` if records remain.
    pub(crate) fn flush_unless_stalled(&self, py: Python<'_>) -> PyResult<bool> {
        if self.is_closed() {
            return Ok(self.is_fully_delivered());
        }
        self.wait(py, |go_on| self.core.flush_unless_stalled(go_on))
    }

    /// Flushes, and closes the client unless another handle shares it. Returns whether every
    /// accepted record was delivered.
    pub(crate) fn close(&self, py: Python<'_>, deadline: Option<Duration>) -> PyResult<bool> {
        self.close_once(py, |shared_handle, go_on| match shared_handle {
            Some(shared_handle) => shared_handle.close(deadline, go_on).is_ok(),
            None => self.core.clone().close_interruptibly(deadline, go_on).is_ok(),
        })
    }

    /// Like [`Handle::close`] for a shared client, but does not wait during a stall or an outage.
    /// The client then keeps delivering in the background.
    pub(crate) fn release(&self, py: Python<'_>) -> PyResult<bool> {
        self.close_once(py, |shared_handle, go_on| {
            shared_handle.is_some_and(|shared_handle| shared_handle.release(go_on))
                && self.core.check_drops().is_ok()
        })
    }

    /// Runs `close` for the first caller, and repeats its result for later ones.
    fn close_once(
        &self,
        py: Python<'_>,
        close: impl FnOnce(Option<SharedHandle>, &mut dyn FnMut() -> bool) -> bool + Send,
    ) -> PyResult<bool> {
        // Relaxed: the swap only elects one caller.
        if self.is_closed.swap(true, Ordering::Relaxed) {
            return Ok(self.is_fully_delivered());
        }

        let shared_handle = self.take_shared_handle();
        self.wait(py, |go_on| {
            let is_fully_delivered = close(shared_handle, go_on);
            // Relaxed: the flag guards no other data.
            self.is_fully_delivered.store(is_fully_delivered, Ordering::Relaxed);
            is_fully_delivered
        })
    }

    fn take_shared_handle(&self) -> Option<SharedHandle> {
        self.shared_handle.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn is_fully_delivered(&self) -> bool {
        // Relaxed: see `close_once`.
        self.is_fully_delivered.load(Ordering::Relaxed)
    }

    /// Runs `wait` as [`interruptibly`] does, and issues warnings during and after it.
    fn wait<T: Send>(
        &self,
        py: Python<'_>,
        wait: impl FnOnce(&mut dyn FnMut() -> bool) -> T + Send,
    ) -> PyResult<T> {
        let outcome = interruptibly(py, |py| self.deliver_warnings(py), wait)?;
        self.deliver_warnings(py)?;
        Ok(outcome)
    }

    /// Converts the result of `Logger::write` to the value that a Python log method returns:
    /// whether the record was accepted. It also issues pending warnings, and warns the first time
    /// that a record is refused for each reason.
    #[inline]
    pub(crate) fn is_accepted(
        &self,
        py: Python<'_>,
        written: Result<bool, Code>,
    ) -> PyResult<bool> {
        if let Err(reason) = written {
            self.notices.refused(py, reason)?;
        }
        self.poll_warnings(py)?;
        Ok(written == Ok(true))
    }

    /// Passes any pending warnings to the application. Log calls poll for them, because logdrive's
    /// background threads never run Python code.
    #[inline]
    pub(crate) fn poll_warnings(&self, py: Python<'_>) -> PyResult<()> {
        if self.notices.is_pending() { self.deliver_all_warnings(py) } else { Ok(()) }
    }

    /// Also issues the warnings of clients that were closed with a backlog.
    #[cold]
    fn deliver_all_warnings(&self, py: Python<'_>) -> PyResult<()> {
        self.deliver_warnings(py)?;
        let warnings = statics::import(py, "logdrive._base._warnings");
        match warnings.and_then(|warnings| warnings.call_method0("deliver_for_closed")) {
            Err(raised) if !raised.is_instance_of::<PyException>(py) => Err(raised),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    pub(crate) fn deliver_warnings(&self, py: Python<'_>) -> PyResult<()> {
        self.notices.deliver(py, &self.core)
    }

    /// Turns an exception in a log call into a warning. `KeyboardInterrupt` and the like propagate.
    #[cold]
    pub(crate) fn tolerate(&self, py: Python<'_>, error: PyErr) -> PyResult<()> {
        if !error.is_instance_of::<PyException>(py) {
            return Err(error);
        }
        self.notices.invalid_arguments(py, &error)
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if self.is_closed() {
            return;
        }

        // A handle is dropped with the last of its Python objects, so the thread is attached.
        Python::attach(|py| {
            let shared_handle = self.take_shared_handle();
            py.detach(|| match shared_handle {
                Some(shared_handle) => {
                    let _is_delivered = shared_handle.release(|| true);
                }
                None => self.core.clone().close_as_garbage(),
            });

            // The exit handler prints later warnings, when `warnings` may be unusable.
            if !Client::is_exiting() {
                // The client may be deallocated while an exception propagates.
                let propagating = PyErr::take(py);
                self.deliver_warnings(py).unwrap_or_else(|error| error.write_unraisable(py, None));
                if let Some(error) = propagating {
                    error.restore(py);
                }
            }
        });
    }
}
