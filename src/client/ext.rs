//! What the bindings, the adapters and the command need of a [`Client`], beyond its public API.

use std::sync::Arc;
use std::time::Duration;

use crate::client::flush::FlushReport;
use crate::client::lifecycle::fork_chain::ForkChain;
use crate::client::lifecycle::process::ProcessState;
use crate::client::lifecycle::{exit, failure};
use crate::client::shared_handle::SharedHandle;
use crate::client::{Client, Start, start_error};
use crate::config::Config;
use crate::pipeline;
use crate::pipeline::flush::Occasion;
use crate::pipeline::source::RecordSource;
use crate::pipeline::telemetry::Telemetry;
use crate::primitives::error::{Code, Error};
use crate::primitives::names;
use crate::primitives::warning::Warning;
use crate::ring::{Consumer, DumpCause};
use crate::stats::Health;
use crate::stats::health::records;
use crate::stats::monitor::Check;
use crate::sys::process::exit::is_finalizing;

/// The methods of [`Client`] that are no public API.
#[doc(hidden)]
pub trait ClientExt: Sized {
    /// Like [`Client::start`], and `start` says when the client creates its files. Its loggers do
    /// not keep it open.
    ///
    /// # Errors
    ///
    /// As for [`Client::start`].
    fn start_as(config: &Config, start: Start) -> Result<Self, Error>;

    /// For the adapters of logging frameworks: shares the client that has an equal configuration
    /// and room for `stream`, or else opens one. A `memory://` client is never shared.
    ///
    /// # Errors
    ///
    /// As for [`Client::start`] and [`Client::stream`].
    fn lease(config: &Config, start: Start, stream: Option<&str>) -> Result<SharedHandle, Error>;

    /// Creates the files of a client that was opened lazily, and starts recovering the records of
    /// earlier processes.
    ///
    /// # Errors
    ///
    /// `Io` as for [`Client::start`], or `Closed`.
    fn start_now(&self) -> Result<(), Error>;

    /// Checks that [`Client::stream`] would accept `name`.
    ///
    /// # Errors
    ///
    /// `InvalidArgument`, with a description of valid names.
    fn check_stream_name(name: &str) -> Result<(), Error>;

    /// Like [`Client::flush`], but calls `go_on` every few milliseconds and stops if it returns
    /// false. Bindings use it to handle signals during a long wait.
    ///
    /// # Errors
    ///
    /// As for [`Client::flush`], including when `go_on` stops the wait.
    fn flush_interruptibly(
        &self,
        deadline: Duration,
        go_on: impl FnMut() -> bool,
    ) -> Result<(), Error>;

    /// The flush of a logging framework: waits for each destination only while it makes progress.
    /// An outage delays at most one call. `go_on` is as for [`Client::flush_interruptibly`].
    ///
    /// Returns false if records remain in a spool.
    fn flush_unless_stalled(&self, go_on: impl FnMut() -> bool) -> bool;

    /// For a framework that may flush after each record: waits for the local outputs while they
    /// make progress, and never for the network. Returns whether they have all accepted records.
    fn flush_local(&self) -> bool;

    /// For a framework that may abort after a FATAL record: waits up to `timeout` for the network
    /// destinations, but at most once in ten seconds. `flush_on` covers the local outputs.
    ///
    /// Returns false if it timed out or did not wait.
    fn flush_before_abort(&self, timeout: Duration) -> bool;

    /// Flushes all clients of the process as a normal exit does, and issues their final warnings.
    /// This is for a runtime that must see those warnings, or that ends without exit handlers.
    /// Repeated calls share one time limit. `go_on` is as for [`Client::flush_interruptibly`].
    fn flush_all_at_exit(go_on: impl FnMut() -> bool);

    /// Returns whether the exit flush of this process has begun.
    fn is_exiting() -> bool;

    /// For language bindings that implement their own `flush_checked`: returns the total numbers of
    /// dropped and refused records that earlier flushes have reported. Read this before a flush.
    /// Afterwards, pass it to `report_losses_since` to get the number of new losses.
    fn reported_losses(&self) -> FlushReport;

    /// For language bindings: returns how many records were dropped or refused beyond the totals in
    /// `before`, which the caller got from `reported_losses` before flushing. It also marks all
    /// losses so far as reported, so that later flushes do not report them again.
    fn report_losses_since(&self, before: FlushReport) -> FlushReport;

    /// For bindings whose result has no statistics: like [`Client::close`], or without a `deadline`
    /// like [`Client::close_default`].
    ///
    /// # Errors
    ///
    /// As for [`Client::close`], or `Io` if any destination has dropped accepted records.
    fn close_checked(self, deadline: Option<Duration>) -> Result<(), Error>;

    /// Like [`Client::close_checked`]. `go_on` is as for [`Client::flush_interruptibly`].
    ///
    /// # Errors
    ///
    /// As for [`Client::close_checked`].
    fn close_interruptibly(
        self,
        deadline: Option<Duration>,
        go_on: impl FnMut() -> bool,
    ) -> Result<(), Error>;

    /// Closes a client for a garbage collector, without waiting for a destination that is failing.
    /// During exit the client stays open instead, so that its late records are flushed as all are.
    fn close_as_garbage(self);

    /// Checks that no destination has dropped an accepted record since the client was opened.
    ///
    /// # Errors
    ///
    /// `Io`, with the number of dropped records.
    fn check_drops(&self) -> Result<(), Error>;

    /// Returns whether a close has finished, so that no further warnings follow.
    fn has_stopped(&self) -> bool;

    /// Returns whether `other` is a clone of this client.
    fn is_same(&self, other: &Self) -> bool;

    /// For bindings: ships the flight recorders of all clients, because of an uncaught exception.
    fn dump_all_for_exception();

    /// For bindings that use `Config::poll_warnings`: removes and returns the pending warnings.
    fn take_warnings(&self) -> Vec<Warning>;

    /// Like [`Client::start`], but also delivers the records of `others`, the sidecar's inputs.
    ///
    /// The spool never falls back to memory here, because an input does not read its data again
    /// once that is committed to the spool.
    ///
    /// # Errors
    ///
    /// As for [`Client::start`], and if the disk is not writable.
    fn start_with(config: &Config, others: Vec<Box<dyn RecordSource>>) -> Result<Self, Error>;

    /// After a flush, returns how many of the records with the sequence numbers `numbers` the
    /// destination has rejected. Returns `None` unless the rest of them are known to be delivered.
    fn count_rejected(&self, numbers: &[u64]) -> Option<u64>;

    /// Disables loss reports for records refused for these `reasons`, for a caller that retries
    /// refused calls.
    fn never_report(&self, reasons: &[&str]);

    /// Returns the main destination's statistics and problems.
    fn main_health(&self) -> Health;

    /// Describes why the destinations have not acknowledged all records, if that is known.
    fn obstacles(&self) -> Option<String>;

    /// Returns the main destination's statistics, if the client has started.
    fn telemetry(&self) -> Option<Telemetry>;

    /// Returns the statistics of each destination.
    fn all_telemetry(&self) -> Vec<Telemetry>;
}

impl ClientExt for Client {
    fn start_as(config: &Config, start: Start) -> Result<Self, Error> {
        let mut settings = config.settings()?;
        if settings.client.is_in_memory {
            let (fork_chain, arena) =
                ForkChain::without_pipeline(Arc::new(settings)).map_err(start_error)?;
            return Ok(Self::over(fork_chain, Some(Consumer::new(arena))));
        }

        // A pipeline that starts later skips this check, because buffering in memory is better
        // than not logging at all.
        pipeline::check_dirs(&settings).map_err(start_error)?;
        let locks = pipeline::rotate_on_open(&mut settings);

        let settings = Arc::new(settings);
        if start != Start::Now {
            for destination in settings.each_destination() {
                pipeline::credentials::allow_late_secrets(destination);
            }
        }

        let fork_chain = match start {
            Start::Now | Start::NowAwaitingSecrets => ForkChain::start(settings, Vec::new()),
            Start::Lazy => ForkChain::lazy(settings),
        };
        let client = Self::over(fork_chain.map_err(start_error)?.holding(locks), None);

        if client.fork_chain().settings().client.behaviour.recovers_at_open {
            client.fork_chain().start_recovery();
        }
        Ok(client)
    }

    fn lease(config: &Config, start: Start, stream: Option<&str>) -> Result<SharedHandle, Error> {
        SharedHandle::take(config, start, stream)
    }

    fn start_now(&self) -> Result<(), Error> {
        self.fork_chain().start_now()
    }

    fn check_stream_name(name: &str) -> Result<(), Error> {
        if names::is_topic(name) {
            return Ok(());
        }
        let detail = format!(
            "stream name '{name}': use 1 to 249 of A-Z a-z 0-9 . _ -, and neither . nor .."
        );
        Err(Error::new(Code::InvalidArgument, detail))
    }

    fn flush_interruptibly(
        &self,
        deadline: Duration,
        mut go_on: impl FnMut() -> bool,
    ) -> Result<(), Error> {
        if self.fork_chain().flush(Occasion::Timeout(deadline), &mut go_on) {
            return Ok(());
        }
        Err(self.timeout_error())
    }

    fn flush_unless_stalled(&self, mut go_on: impl FnMut() -> bool) -> bool {
        self.request_flush().is_none_or(|request| request.wait(Occasion::Framework, &mut go_on))
    }

    fn flush_local(&self) -> bool {
        let flusher = self.fork_chain().running().and_then(ProcessState::flusher);
        // While libraries are finalized, the exit decides what may wait.
        flusher.is_none_or(|flusher| !is_finalizing() && flusher.flush_local(Occasion::Record))
    }

    fn flush_before_abort(&self, timeout: Duration) -> bool {
        let flusher = self.fork_chain().running().and_then(ProcessState::flusher);
        flusher.is_none_or(|flusher| flusher.flush_before_abort(timeout))
    }

    fn flush_all_at_exit(mut go_on: impl FnMut() -> bool) {
        exit::flush_all(&mut go_on);
    }

    fn is_exiting() -> bool {
        exit::has_begun()
    }

    fn reported_losses(&self) -> FlushReport {
        let first = self.fork_chain().processes().next();
        first.map(|process| process.flushes.reported()).unwrap_or_default()
    }

    fn report_losses_since(&self, before: FlushReport) -> FlushReport {
        let mut dropped = 0;
        let mut refused = self.fork_chain().refused_without_pipeline();
        for telemetry in self.fork_chain().processes().flat_map(ProcessState::all_telemetry) {
            let stats = telemetry.read();
            dropped += telemetry.lost_in_this_run(&stats);
            refused += stats.refused_total();
        }

        if let Some(process) = self.fork_chain().processes().next() {
            process.flushes.set_reported(FlushReport { dropped, refused });
        }
        FlushReport {
            dropped: dropped.saturating_sub(before.dropped),
            refused: refused.saturating_sub(before.refused),
        }
    }

    fn close_checked(self, deadline: Option<Duration>) -> Result<(), Error> {
        self.clone().close_within(deadline)?;
        self.check_drops()
    }

    fn close_interruptibly(
        self,
        deadline: Option<Duration>,
        mut go_on: impl FnMut() -> bool,
    ) -> Result<(), Error> {
        self.fork_chain().withdraw_offer();
        let occasion = deadline.map_or(Occasion::Close, Occasion::Timeout);
        let is_flushed = self.fork_chain().flush(occasion, &mut go_on);
        if is_flushed && self.process().is_none() {
            // The close may yet start a pipeline, for the records of earlier runs.
            return self.close_checked(deadline);
        }
        self.close_after_flush(is_flushed)
    }

    fn close_as_garbage(self) {
        if exit::has_begun() {
            return std::mem::forget(self);
        }
        let request = self.request_flush();
        let is_flushed = request.is_none_or(|it| it.wait(Occasion::Collection, &mut || true));
        let _reported_as_a_warning = self.close_after_flush(is_flushed);
    }

    fn check_drops(&self) -> Result<(), Error> {
        let destinations = self.fork_chain().processes().flat_map(ProcessState::all_telemetry);
        match destinations.map(|telemetry| telemetry.lost_in_this_run(&telemetry.read())).sum() {
            0 => Ok(()),
            count => Err(Error::new(Code::Io, format!("dropped {}", records(count)))),
        }
    }

    fn has_stopped(&self) -> bool {
        self.fork_chain().has_stopped()
    }

    fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    fn dump_all_for_exception() {
        failure::dump_all(DumpCause::Exception);
    }

    fn take_warnings(&self) -> Vec<Warning> {
        if self.process().is_some_and(|process| !process.registry().arena().is_closed()) {
            for destination in self.all_telemetry() {
                destination.warn(Check::Periodic);
            }
        }

        // The run before a change of user may still be delivering.
        let mut warnings = Vec::new();
        for pipeline in self.fork_chain().processes().filter_map(ProcessState::pipeline) {
            warnings.extend(pipeline.telemetry().warnings.take());
        }
        warnings
    }

    fn start_with(config: &Config, others: Vec<Box<dyn RecordSource>>) -> Result<Self, Error> {
        let mut settings = config.settings()?;
        settings.spool.memory_bytes_max = Some(0);
        pipeline::check_dirs(&settings).map_err(start_error)?;
        let locks = pipeline::rotate_on_open(&mut settings);
        let fork_chain = ForkChain::start(Arc::new(settings), others).map_err(start_error)?;
        Ok(Self::over(fork_chain.holding(locks), None))
    }

    fn count_rejected(&self, numbers: &[u64]) -> Option<u64> {
        let telemetry = self.process()?.pipeline()?.telemetry();
        telemetry.count_rejected(numbers)
    }

    fn never_report(&self, reasons: &[&str]) {
        let Some(process) = self.process() else { return };
        for reason in crate::ring::Refusal::ALL.iter().filter(|it| reasons.contains(&it.name())) {
            let destinations = process.registry().arena().all_progress();
            destinations.for_each(|progress| progress.store_reported_refusals(*reason, u64::MAX));
        }
    }

    fn main_health(&self) -> Health {
        self.telemetry().map(|telemetry| telemetry.health()).unwrap_or_default()
    }

    fn obstacles(&self) -> Option<String> {
        Client::obstacles(self)
    }

    fn telemetry(&self) -> Option<Telemetry> {
        Client::telemetry(self)
    }

    fn all_telemetry(&self) -> Vec<Telemetry> {
        Client::all_telemetry(self)
    }
}
