//! Starts the core's client at the first record.
//!
//! A client may be opened in a process that only forks workers (gunicorn --preload, uWSGI,
//! multiprocessing). That process should have no files, and no threads, about which Python 3.12 and
//! later warn at every fork. Opening therefore only checks the configuration and directories. The
//! core handles a fork after the start.
//!
//! Invariant: this module has no lock that a forked child could inherit in its locked state.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use logdrive_core::clock::Clock;
use logdrive_core::config::{Control, Directives, RingFull, Template};
use logdrive_core::internals::record::directives::Threshold;
use logdrive_core::internals::record::redact::Names;
use logdrive_core::internals::sys::fork;
use logdrive_core::internals::sys::set_once::SetOnce;
use logdrive_core::stats::ReceiverStats;
use logdrive_core::{Client, Code, Config, Error, FlushReport, Logger, Severity, Snapshot};
use pyo3::exceptions::PyException;
use pyo3::prelude::*;

use crate::notices::Notices;

/// The polling interval of a thread that waits for another to start the client.
const START_POLL: Duration = Duration::from_micros(100);
/// The delay before a failed start is retried.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How often a blocking call checks for Python signals.
const SIGNAL_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often a client that is being garbage-collected checks whether its servers are unreachable.
const REACHABILITY_INTERVAL: Duration = Duration::from_millis(20);

/// Whether the interpreter is shutting down.
static IS_END: AtomicBool = AtomicBool::new(false);

/// Marks the interpreter as shutting down, after which dropping a client does not wait.
pub(crate) fn set_end(is_end: bool) {
    // Relaxed: the flag guards no other data.
    IS_END.store(is_end, Ordering::Relaxed);
}

/// A configuration, and the client that is started from it on demand.
pub(crate) struct LazyClient {
    config: Config,
    close_deadline: Duration,
    sends_templates: bool,
    sends_types: bool,
    waits_for_room: bool,
    /// The approximate size in bytes at which an array or map attribute is truncated.
    pub(crate) nested_bytes_max: usize,
    /// The default level as a `Severity` number. It is passed on to the client when that starts.
    level: AtomicU8,
    /// The lowest severity number that a per-logger rule, a destination's own level or the flight
    /// recorder enables. Until the client starts, `is_enabled` checks it in addition to `level`.
    configured_floor: u8,
    /// Like `configured_floor`, for the levels that were set with the `logdrive level` command.
    override_floor: AtomicU8,
    /// Whether the `logdrive level` command can change this client's levels at run time.
    pub(crate) follows_control: bool,
    pub(crate) is_eager: bool,
    is_closed: AtomicBool,
    /// The result of `close`: whether every accepted record was delivered.
    is_fully_delivered: AtomicBool,
    /// A lock that is held while a thread starts the client: 0 if free, and otherwise the
    /// `fork::generation` of the holder's process. That number differs in a forked child, which can
    /// therefore take over a lock that it has inherited.
    started_by: AtomicU64,
    clock: Clock,
    /// After a failed start, the earliest time for another attempt, in nanoseconds on `clock`.
    retry_at: AtomicU64,
    /// The number of records that were refused because the client could not be started.
    refused_as_starting: AtomicU64,
    refused_as_closed: AtomicU64,
    client: SetOnce<Client>,
    pub(crate) notices: Notices,
    pub(crate) redacted: Option<Names>,
}

impl LazyClient {
    /// Checks the configuration and directories without starting the client.
    pub(crate) fn open(mut config: Config) -> Result<Arc<Self>, Error> {
        let notices = Notices::subscribe(&mut config);
        let settings = config.settings()?;
        Client::probe(&config)?;
        let rules = settings.client.directives.rules().map(|(_, threshold)| threshold);
        let others = [settings.level_floor(), settings.ring.recorder].into_iter().flatten();
        let floor = rules.chain(others.map(Threshold::from)).min();
        let client = Arc::new(Self {
            configured_floor: floor.unwrap_or(Threshold::OFF).number(),
            override_floor: AtomicU8::new(Threshold::OFF.number()),
            follows_control: settings.follows_control(),
            is_eager: settings.client.control == Control::Eager,
            config,
            close_deadline: settings.client.close_deadline,
            sends_templates: settings.batch.template != Template::None,
            sends_types: settings.sends_types(),
            waits_for_room: settings.ring.full == RingFull::Block,
            nested_bytes_max: settings.ring.record_bytes_max as usize / 4 * 3,
            level: AtomicU8::new(settings.client.level as u8),
            is_closed: AtomicBool::new(false),
            is_fully_delivered: AtomicBool::new(false),
            started_by: AtomicU64::new(0),
            clock: Clock::start(),
            retry_at: AtomicU64::new(0),
            refused_as_starting: AtomicU64::new(0),
            refused_as_closed: AtomicU64::new(0),
            client: SetOnce::new(),
            notices,
            redacted: settings.batch.redact.as_deref().map(Names::new),
        });
        client.level_override();
        if client.is_eager {
            client.start()?;
        }
        Ok(client)
    }

    /// Returns the client, starting it if necessary. Returns `None` if it cannot be started, or was
    /// closed before it ever started.
    #[inline]
    pub(crate) fn for_record(&self) -> Option<&Client> {
        match self.client.get() {
            Some(client) => Some(client),
            None => self.start_for_record(),
        }
    }

    /// The client, if it was started.
    pub(crate) fn started(&self) -> Option<&Client> {
        self.client.get()
    }

    /// Returns whether a log call may block, in which case it must release the GIL.
    #[inline]
    pub(crate) fn waits_for_room(&self) -> bool {
        self.waits_for_room
    }

    /// Returns whether this severity is enabled for at least one logger name or source file.
    #[inline]
    pub(crate) fn is_enabled(&self, severity: Severity) -> bool {
        if let Some(client) = self.client.get() {
            return client.is_enabled(severity);
        }
        // Relaxed: a filter; threads may see a change a moment later.
        let floor = self.configured_floor.min(self.override_floor.load(Ordering::Relaxed));
        severity >= self.level() || severity as u8 >= floor
    }

    /// The application's default level.
    pub(crate) fn level(&self) -> Severity {
        // SeqCst: a concurrent `set_level` and `start` must not both miss the other.
        Severity::from_number(self.level.load(Ordering::SeqCst)).unwrap_or(Severity::Trace)
    }

    pub(crate) fn set_level(&self, severity: Severity) {
        // SeqCst: see `level`.
        self.level.store(severity as u8, Ordering::SeqCst);
        self.client.get().inspect(|client| client.set_level(severity));
    }

    /// Returns the level overrides that were set with the `logdrive level` command, without
    /// starting the client. Returns `None` if the client is closed or ignores that command.
    pub(crate) fn level_override(&self) -> Option<Directives> {
        if !self.follows_control || self.is_closed() {
            return None;
        }
        let directives = match self.client.get() {
            Some(client) => client.level_override(),
            None => Logger::level_override_for(&self.config),
        };
        let floor = directives.lowest().unwrap_or(Threshold::OFF).number();
        // Relaxed: see `is_enabled`.
        self.override_floor.store(floor, Ordering::Relaxed);
        Some(directives)
    }

    /// Gives the client a new instance ID, and returns whether that succeeded. If the client has
    /// not started, there is nothing to do, because it gets a fresh ID when it starts.
    pub(crate) fn renew_identity(&self) -> bool {
        !self.is_closed() && self.client.get().is_none_or(|client| client.renew_identity().is_ok())
    }

    /// Whether the output format preserves the types of values.
    pub(crate) fn sends_types(&self) -> bool {
        self.sends_types
    }

    /// Returns whether records carry their format string as the attribute `template`.
    pub(crate) fn sends_templates(&self) -> bool {
        self.sends_templates
    }

    pub(crate) fn close_deadline(&self) -> Duration {
        self.close_deadline
    }

    pub(crate) fn is_closed(&self) -> bool {
        // Acquire: pairs with the store in `close`.
        self.is_closed.load(Ordering::Acquire)
    }

    /// Counts a record that was refused because there is no client, and returns the reason.
    #[cold]
    pub(crate) fn count_refused(&self) -> Code {
        let (counter, reason) = if self.is_closed() {
            (&self.refused_as_closed, Code::Closed)
        } else {
            (&self.refused_as_starting, Code::Starting)
        };
        // Relaxed: a statistic.
        counter.fetch_add(1, Ordering::Relaxed);
        reason
    }

    /// Starts the client now, and returns any error.
    pub(crate) fn start(&self) -> Result<&Client, Error> {
        let process = fork::generation();
        loop {
            if let Some(client) = self.client.get() {
                return Ok(client);
            }
            if self.is_closed() {
                return Err(Code::Closed.into());
            }
            // Relaxed: only a hint, the exchange decides.
            let busy_with = self.started_by.load(Ordering::Relaxed);
            if busy_with == process {
                // Another thread of this process is starting it, so the wait will end.
                std::thread::sleep(START_POLL);
                continue;
            }
            // Acquire/Relaxed: pairs with the release below. A value inherited from a parent is
            // replaced.
            let (success, failure) = (Ordering::Acquire, Ordering::Relaxed);
            let taken = self.started_by.compare_exchange(busy_with, process, success, failure);
            if taken.is_err() {
                continue;
            }
            // Another thread may have finished starting it since the check above.
            let started = match self.client.get() {
                Some(_) => Ok(()),
                None => Client::start_probed(&self.config).map(|client| {
                    client.set_level(self.level());
                    let _nobody_else_sets_it = self.client.set(Box::new(client));
                    // Another thread may have changed it in between.
                    self.client.get().inspect(|client| client.set_level(self.level()));
                }),
            };
            // Release: pairs with the exchange above.
            self.started_by.store(0, Ordering::Release);
            started?;
        }
    }

    #[cold]
    fn start_for_record(&self) -> Option<&Client> {
        // Relaxed: a hint; threads may see it a moment later.
        if self.clock.moment().0 < self.retry_at.load(Ordering::Relaxed) {
            return None;
        }
        let outcome = self.start();
        if outcome.is_err() {
            // Relaxed: as above.
            self.retry_at.store(self.clock.moment().after(RETRY_AFTER).0, Ordering::Relaxed);
        }
        outcome.ok()
    }

    /// Waits until all accepted records are acknowledged, and returns `false` on timeout. If the
    /// client is closed, returns the result of `close`. Call it with the GIL released.
    ///
    /// An exception from a signal handler propagates.
    fn wait_for_delivery(&self, deadline: Duration) -> PyResult<bool> {
        match self.client.get() {
            // Acquire: pairs with the store in `close`.
            _ if self.is_closed() => Ok(self.is_fully_delivered.load(Ordering::Acquire)),
            Some(client) => self.wait(client, deadline),
            None => Ok(true),
        }
    }

    /// Waits until all accepted records are acknowledged. Returns `false` on timeout, or if records
    /// were dropped since the previous flush. Call it with the GIL released.
    pub(crate) fn flush(&self, deadline: Duration) -> PyResult<bool> {
        let Some(client) = self.client.get() else { return Ok(true) };
        let before = client.reported_losses();
        Ok(self.wait_for_delivery(deadline)? && client.report_losses_since(before).dropped == 0)
    }

    /// Flushes at interpreter shutdown, and issues the final warnings. Call it with the GIL
    /// released.
    pub(crate) fn flush_at_exit(&self, deadline: Duration) -> PyResult<()> {
        let Some(client) = self.client.get().filter(|_| !self.is_closed()) else { return Ok(()) };
        let end = self.clock.moment().after(deadline);
        client.summarize_suppressed();
        let flushed = self.wait(client, deadline);
        if matches!(flushed, Ok(true)) {
            client.recover_at_exit(end.since(self.clock.moment()).min(self.close_deadline));
        }
        client.finish_exit_flush(matches!(flushed, Ok(true)));
        flushed.map(drop)
    }

    /// Flushes for up to `deadline` and closes the client. Returns whether every record was
    /// delivered, and repeats that result on later calls. Call it with the GIL released.
    pub(crate) fn close(&self, deadline: Duration) -> PyResult<bool> {
        // AcqRel: pairs with the load in `is_closed`.
        if self.is_closed.swap(true, Ordering::AcqRel) {
            // Acquire: pairs with the store below.
            return Ok(self.is_fully_delivered.load(Ordering::Acquire));
        }
        let Some(client) = self.client.get() else {
            // Release: pairs with the loads above and in `wait_for_delivery`.
            self.is_fully_delivered.store(true, Ordering::Release);
            return Ok(true);
        };
        let waited = self.wait(client, deadline);
        // If the flush timed out, records that other threads logged meanwhile get no extra time.
        let rest = if matches!(waited, Ok(true)) { self.close_deadline } else { Duration::ZERO };
        let is_fully_delivered = client.clone().close(rest).is_ok()
            && client.report_losses_since(FlushReport::default()).dropped == 0;
        // Release: as above.
        self.is_fully_delivered.store(is_fully_delivered, Ordering::Release);
        waited.map(|_| is_fully_delivered)
    }

    /// Flushes for up to `deadline`, and returns whether the flush completed. While waiting, it
    /// periodically runs Python's signal handlers, so that Ctrl-C can interrupt it.
    fn wait(&self, client: &Client, deadline: Duration) -> PyResult<bool> {
        let mut raised = Ok(());
        let check_signals = || {
            raised = Python::attach(|py| {
                py.check_signals()?;
                self.notices.deliver(py, client)
            });
            raised.is_ok()
        };
        let outcome = client.flush_in_steps(deadline, SIGNAL_CHECK_INTERVAL, check_signals);
        raised.map(|()| outcome.is_ok())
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
        written.map(drop).or_else(|reason| self.notices.refused(py, reason))?;
        self.poll_warnings(py)?;
        Ok(written == Ok(true))
    }

    /// Passes any pending warnings to the application. Log calls poll for them, because logdrive's
    /// background threads never run Python code.
    #[inline]
    pub(crate) fn poll_warnings(&self, py: Python<'_>) -> PyResult<()> {
        if self.notices.is_pending() { self.deliver_warnings(py) } else { Ok(()) }
    }

    /// Runs `wait` with the GIL released, and then passes any pending warnings to the application.
    pub(crate) fn detached<T: Send>(
        &self,
        py: Python<'_>,
        wait: impl FnOnce() -> PyResult<T> + Send,
    ) -> PyResult<T> {
        let outcome = py.detach(wait)?;
        self.deliver_warnings(py).map(|()| outcome)
    }

    fn deliver_warnings(&self, py: Python<'_>) -> PyResult<()> {
        self.client.get().map_or(Ok(()), |client| self.notices.deliver(py, client))
    }

    /// Turns an exception in a log call into a warning. `KeyboardInterrupt` and the like propagate.
    #[cold]
    pub(crate) fn tolerate(&self, py: Python<'_>, error: PyErr) -> PyResult<()> {
        if !error.is_instance_of::<PyException>(py) {
            return Err(error);
        }
        self.notices.invalid_arguments(py, &error)
    }

    /// Returns the client's statistics, including the records that were refused while it had not
    /// started.
    pub(crate) fn snapshot(&self) -> Snapshot {
        let mut snapshot = self.client.get().map(Client::stats).unwrap_or_default();
        for (reason, counter) in
            [("closed", &self.refused_as_closed), ("starting", &self.refused_as_starting)]
        {
            // Relaxed: a statistic.
            let count = counter.load(Ordering::Relaxed);
            match snapshot.refused.iter_mut().find(|(known, _)| *known == reason) {
                Some((_, known)) => *known += count,
                None if count > 0 => snapshot.refused.push((reason, count)),
                None => {}
            }
        }
        snapshot
    }
}

/// Returns whether there are known servers and all of them are unreachable.
fn are_unreachable(receivers: &[ReceiverStats]) -> bool {
    let is_lost = |receiver: &ReceiverStats| !receiver.is_connected && receiver.failures > 0;
    !receivers.is_empty() && receivers.iter().all(is_lost)
}

impl Drop for LazyClient {
    /// Closes the client, waiting up to `close.deadline` with the GIL released.
    ///
    /// It does not wait at interpreter shutdown, which has already flushed. Nor does it wait for
    /// unreachable servers, since garbage collection can happen in the middle of a request.
    fn drop(&mut self) {
        let Some(client) = self.client.get().filter(|_| !self.is_closed()) else { return };
        // Relaxed: set by this thread, or by the one that ends the interpreter.
        let is_end = IS_END.load(Ordering::Relaxed);
        let deadline = if is_end { Duration::ZERO } else { self.close_deadline };
        Python::attach(|py| {
            let _reported_as_a_warning = py.detach(|| {
                let flushed = client.flush_in_steps(deadline, REACHABILITY_INTERVAL, || {
                    !are_unreachable(&client.stats().sender.receivers)
                });
                client.clone().close(if flushed.is_ok() { deadline } else { Duration::ZERO })
            });
            if !is_end {
                // The client may be deallocated while an exception propagates.
                let propagating = PyErr::take(py);
                self.deliver_warnings(py).unwrap_or_else(|error| error.write_unraisable(py, None));
                propagating.into_iter().for_each(|error| error.restore(py));
            }
        });
    }
}
