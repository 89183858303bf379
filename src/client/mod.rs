//! The application-facing API. [`Client`] opens, flushes and closes a pipeline.
//!
//! Log calls are in `logger`, the macros in `statement`, and fork handling in `fork_chain`. A log
//! call writes to the calling thread's ring; this module never handles batches, spools or
//! protocols.

mod capture;
#[cfg(any(feature = "log", feature = "tracing", feature = "slog"))]
pub mod facade;
pub(crate) mod flush;
mod fork_chain;
pub(crate) mod logger;
mod macros;
pub(crate) mod site;
pub mod statement;
pub(crate) mod to_value;

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

pub use capture::LoggedRecord;

use crate::client::capture::Capture;
use crate::client::flush::FlushReport;
use crate::client::fork_chain::{ForkChain, ProcessState};
use crate::client::logger::Logger;
use crate::client::logger::shared::LoggerCore;
use crate::config::{Builder, Config, Control};
use crate::pipeline::StartError;
use crate::pipeline::source::RecordSource;
use crate::pipeline::stop::FlushRequest;
use crate::pipeline::telemetry::Telemetry;
use crate::primitives::error::{Code, Error};
use crate::primitives::ids::StreamId;
use crate::primitives::names;
use crate::primitives::warning::Warning;
use crate::record::Severity;
use crate::ring::Consumer;
use crate::stats::health::records;
use crate::stats::monitor::Check;
use crate::stats::{Health, Snapshot};

/// The stream of the URL's topic.
const FIRST_STREAM: StreamId = StreamId(0);

/// A handle to a running client. Thread-safe and cheap to clone.
///
/// It dereferences to the [`Logger`] for the topic in its URL. Dropping the last clone closes it,
/// waiting up to `close.deadline`. A client that is still open at a normal exit, such as one in a
/// `static`, is flushed for up to two seconds. The next process with the same `name` delivers any
/// remaining records.
///
/// A forked child can keep using the client. Its first record creates its own files and threads.
#[derive(Clone)]
pub struct Client {
    shared: Arc<ClientInner>,
    logger: Logger,
}

struct ClientInner {
    core: Arc<LoggerCore>,
    /// The logged records that a test has not read yet. Only a `memory://` client has this.
    capture: Option<Capture>,
    /// Whether a callback is registered that makes `tracing` re-evaluate its cached callsite
    /// filters when the client's level changes. It is registered only once.
    #[cfg(feature = "tracing")]
    is_watched: std::sync::atomic::AtomicBool,
}

fn start_error(error: StartError) -> Error {
    Error::caused_by(Code::Io, error)
}

// This method is not in `config`, because that layer cannot name `Client`.
impl Builder {
    /// Reads the environment and opens a client.
    ///
    /// # Errors
    ///
    /// See [`Client::open`].
    pub fn open(self) -> Result<Client, Error> {
        Client::start(&self.build()?)
    }
}

impl Client {
    /// Opens a client for a URL such as `receivers://host1:9092,host2:9092/app-logs?linger=5ms`.
    /// Options in the URL override `LOGDRIVE_*` environment variables; see
    /// [`config`](crate::config).
    ///
    /// It does not connect, so it succeeds during an outage.
    ///
    /// # Errors
    ///
    /// `Configuration` for an invalid URL or option. `Io` if `spool.dir` or `ring.dir` is unusable,
    /// for example without permission. A full or read-only disk is not an error.
    pub fn open(url: &str) -> Result<Self, Error> {
        Self::builder().url(url).open()
    }

    /// Opens a client configured by `LOGDRIVE_URL` and the other environment variables.
    ///
    /// # Errors
    ///
    /// See [`Client::open`].
    pub fn from_env() -> Result<Self, Error> {
        Self::builder().open()
    }

    /// Returns a builder with a typed method for each option.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Opens a client that captures records in memory, without files, threads or connections.
    ///
    /// ```
    /// let log = logdrive::Client::for_tests()?;
    /// log.warn("slow request");
    /// assert_eq!(log.logged()[0].text, "slow request");
    /// # Ok::<(), logdrive::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// `Io` if memory cannot be mapped.
    pub fn for_tests() -> Result<TestClient, Error> {
        Ok(TestClient { client: Client::start(&Config::from_url("memory://")?)? })
    }

    /// Like [`Client::open`], with an explicit configuration. Does not read the environment.
    pub fn start(config: &Config) -> Result<Self, Error> {
        let settings = config.settings()?;
        if !settings.client.is_in_memory {
            ForkChain::check_dirs(&settings).map_err(start_error)?;
        }
        Self::start_probed(config)
    }

    /// Like [`Client::start`], for a configuration that has passed [`Client::probe`]. It does not
    /// check the directories again, so it succeeds even if the process has since dropped its
    /// privileges and lost access to one.
    ///
    /// # Errors
    ///
    /// As for [`Client::start`].
    #[doc(hidden)]
    pub fn start_probed(config: &Config) -> Result<Self, Error> {
        let settings = Arc::new(config.settings()?);
        if settings.client.is_in_memory {
            let (fork_chain, arena) = ForkChain::without_pipeline(settings).map_err(start_error)?;
            return Ok(Self::over(fork_chain, Some(Consumer::new(arena))));
        }
        let fork_chain = ForkChain::start(settings, Vec::new()).map_err(start_error)?;
        Ok(Self::over(fork_chain, None))
    }

    /// Like [`Client::start`], but also delivers the records of `others`, the sidecar's inputs.
    ///
    /// The spool never falls back to memory here, because an input does not read its data again
    /// once that is committed to the spool. Starting therefore fails if the disk is not writable.
    pub(crate) fn start_with(
        config: &Config,
        others: Vec<Box<dyn RecordSource>>,
    ) -> Result<Self, Error> {
        let mut settings = config.settings()?;
        settings.spool.memory_bytes_max = Some(0);
        let started = ForkChain::check_dirs(&settings)
            .and_then(|()| ForkChain::start(Arc::new(settings), others));
        Ok(Self::over(started.map_err(start_error)?, None))
    }

    fn over(fork_chain: ForkChain, capture: Option<Consumer>) -> Self {
        let core = Arc::new_cyclic(|core: &Weak<LoggerCore>| {
            LoggerCore::new(fork_chain.controlling(core.clone()))
        });
        let logger = Logger::new(core.clone(), FIRST_STREAM);
        // A `logdrive level` override that is already in force applies from the first call.
        logger.level_override();
        if core.fork_chain().settings().client.control == Control::Eager {
            logger.start_threads();
        }
        let shared = ClientInner {
            core,
            capture: capture.map(Capture::new),
            #[cfg(feature = "tracing")]
            is_watched: false.into(),
        };
        Self { shared: Arc::new(shared), logger }
    }

    /// For bindings that start a client lazily: checks that [`Client::start`] would succeed. It
    /// creates and removes an empty slot directory, and starts no thread.
    ///
    /// # Errors
    ///
    /// As for [`Client::start`].
    #[doc(hidden)]
    pub fn probe(config: &Config) -> Result<(), Error> {
        let settings = config.settings()?;
        if settings.client.is_in_memory {
            return Ok(());
        }
        ForkChain::probe(&settings).map_err(start_error)
    }

    /// Returns the logger for another stream (Kafka topic). Takes a lock, so keep the result.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an invalid topic name, or `TooManyStreams` beyond 64.
    pub fn stream(&self, name: &str) -> Result<Logger, Error> {
        Self::check_stream_name(name)?;
        let core = &self.shared.core;
        let process = core.fork_chain().process_for_record().ok_or(Error::from(Code::Starting))?;
        let stream = process.stream(name).ok_or(Error::from(Code::TooManyStreams))?;
        Ok(Logger::new(core.clone(), stream))
    }

    /// For bindings that start a client lazily: checks that [`Client::stream`] would accept `name`.
    ///
    /// # Errors
    ///
    /// `InvalidArgument`, with a description of valid names.
    #[doc(hidden)]
    pub fn check_stream_name(name: &str) -> Result<(), Error> {
        if names::is_topic(name) {
            return Ok(());
        }
        let detail = format!(
            "stream name '{name}': use 1 to 249 of A-Z a-z 0-9 . _ -, and neither . nor .."
        );
        Err(Error::new(Code::InvalidArgument, detail))
    }

    /// Blocks until every destination has acknowledged or dropped each record accepted so far. Use
    /// [`Client::flush_checked`] to distinguish the two. Other threads can keep logging.
    ///
    /// # Errors
    ///
    /// `DeadlineExceeded` on timeout, with the connection errors. The records remain in the spool.
    pub fn flush(&self, deadline: Duration) -> Result<(), Error> {
        self.flush_in_steps(deadline, deadline, || true)
    }

    /// Like [`Client::flush`], and also reports whether records were dropped or refused.
    ///
    /// # Errors
    ///
    /// `DeadlineExceeded` on timeout. The next successful call then reports any losses.
    pub fn flush_checked(&self, deadline: Duration) -> Result<FlushReport, Error> {
        let before = self.reported_losses();
        self.flush(deadline)?;
        Ok(self.report_losses_since(before))
    }

    /// Like [`Client::flush_checked`], without blocking the thread. Works on any async runtime, and
    /// is cancel safe.
    ///
    /// # Errors
    ///
    /// `DeadlineExceeded` on timeout, or `Io` if the helper thread cannot be started.
    pub async fn flush_async(&self, deadline: Duration) -> Result<FlushReport, Error> {
        let before = self.reported_losses();
        if let (Some(process), Some(request)) = (self.process(), self.request_flush()) {
            let clock = *self.shared.core.fork_chain().clock();
            if !process.flushes.watch(request, clock, deadline)?.await {
                return Err(self.timeout_error());
            }
        }
        Ok(self.report_losses_since(before))
    }

    /// Like [`Client::flush`], but calls `go_on` after every `step` and stops if it returns false.
    /// Bindings use it to handle signals during a long wait.
    ///
    /// # Errors
    ///
    /// As for [`Client::flush`], including when `go_on` stops the wait.
    #[doc(hidden)]
    pub fn flush_in_steps(
        &self,
        deadline: Duration,
        step: Duration,
        mut go_on: impl FnMut() -> bool,
    ) -> Result<(), Error> {
        let Some(request) = self.request_flush() else { return Ok(()) };
        let mut rest = deadline;
        loop {
            let patience = rest.min(step);
            if request.wait(patience) {
                return Ok(());
            }
            rest -= patience;
            if rest.is_zero() || request.is_final() || !go_on() {
                return Err(self.timeout_error());
            }
        }
    }

    /// For language bindings that implement their own `flush_checked`: returns the total numbers of
    /// dropped and refused records that earlier flushes have reported. Read this before a flush.
    /// Afterwards, pass it to `report_losses_since` to get the number of new losses.
    #[doc(hidden)]
    pub fn reported_losses(&self) -> FlushReport {
        self.process().map(|process| process.flushes.reported()).unwrap_or_default()
    }

    /// For language bindings: returns how many records were dropped or refused beyond the totals in
    /// `before`, which the caller got from `reported_losses` before flushing. It also marks all
    /// losses so far as reported, so that later flushes do not report them again.
    #[doc(hidden)]
    pub fn report_losses_since(&self, before: FlushReport) -> FlushReport {
        let stats = self.stats();
        let additional =
            self.all_telemetry().iter().skip(1).map(|it| flush::dropped(&it.read())).sum::<u64>();
        let dropped = flush::dropped(&stats) + additional;
        let refused = stats.refused_total();
        if let Some(process) = self.process() {
            process.flushes.set_reported(FlushReport { dropped, refused });
        }
        FlushReport {
            dropped: dropped.saturating_sub(before.dropped),
            refused: refused.saturating_sub(before.refused),
        }
    }

    /// After a flush, returns how many of the records with the sequence numbers `numbers` the
    /// destination has rejected. Returns `None` unless the rest of them are known to be delivered.
    #[cfg(feature = "cli")]
    pub(crate) fn count_rejected(&self, numbers: &[u64]) -> Option<u64> {
        let telemetry = self.process()?.pipeline()?.telemetry();
        telemetry.count_rejected(numbers)
    }

    /// Returns a snapshot of the metrics for the destination in the client's URL. Takes a lock and
    /// allocates.
    pub fn stats(&self) -> Snapshot {
        let snapshot = self.process().and_then(|process| Some(process.pipeline()?.snapshot()));
        let mut snapshot = snapshot.unwrap_or_default();
        let refused = self.shared.core.fork_chain().refused_without_process();
        if refused > 0 {
            snapshot.refused.push(("starting", refused));
        }
        snapshot
    }

    /// Like [`Client::stats`], for an additional destination. `name` is the `NAME` in the option
    /// `destination.NAME` that configured it. Refused calls are counted only in [`Client::stats`].
    /// Returns `None` for an unknown name.
    pub fn destination_stats(&self, name: &str) -> Option<Snapshot> {
        let destinations = &self.shared.core.fork_chain().settings().destinations;
        let mut additional = destinations.iter().skip(1).filter_map(|it| it.role.as_ref());
        let index = additional.find(|role| role.name == name)?.index;
        let snapshot =
            self.process().and_then(|process| Some(process.pipeline()?.snapshot_of(index)));
        Some(snapshot.unwrap_or_default())
    }

    /// Returns whether the search for orphaned spools has finished, so that `stored` in
    /// [`Client::stats`] includes their records.
    pub fn adoption_done(&self) -> bool {
        let is_done = self.process().and_then(|process| Some(process.pipeline()?.adoption_done()));
        is_done.unwrap_or(true)
    }

    /// Removes and returns the records of a `memory://` client, in call order. Returns nothing for
    /// other clients.
    pub fn take_records(&self) -> Vec<LoggedRecord> {
        let Some(capture) = &self.shared.capture else { return Vec::new() };
        // A `memory://` client has no background thread to do this.
        self.process().inspect(|process| process.registry().maintain_rate_limit());
        let redact = self.shared.core.fork_chain().settings().batch.redact.as_deref();
        capture.take(redact, self.sends_types())
    }

    /// Stops accepting records on all clones, flushes, and releases threads and shared memory.
    ///
    /// A thread that is stuck on an unresponsive disk is abandoned about ten seconds after the
    /// deadline. Its spool then stays locked until the process exits.
    ///
    /// # Errors
    ///
    /// `DeadlineExceeded` if records remain. The next process with the same `name` delivers them.
    /// `Io` if the client has several destinations and any of them has dropped records. With one,
    /// the returned statistics show the losses.
    pub fn close(self, deadline: Duration) -> Result<Snapshot, Error> {
        if !self.shared.core.fork_chain().stop(deadline) {
            return Err(self.timeout_error());
        }
        let destinations = self.all_telemetry();
        for telemetry in destinations.iter().filter(|_| destinations.len() > 1) {
            let count = flush::dropped(&telemetry.read());
            if count > 0 {
                let loss = format!("dropped {}", records(count));
                return Err(Error::new(Code::Io, telemetry.settings().labelled(&loss)));
            }
        }
        Ok(self.stats())
    }

    /// Continues under a new instance ID, as a forked child does.
    ///
    /// Call this in each copy of a process that was restored from a snapshot (CRaC, Lambda
    /// SnapStart, a cloned virtual machine), before that copy logs. Otherwise the copies give their
    /// records the same numbers, and readers discard all but one as duplicates.
    ///
    /// Loggers stay valid and the statistics restart. Earlier records are flushed for up to
    /// `close.deadline`, and the rest are recovered as after a crash. A log call that overlaps the
    /// change may be refused as `Closed`.
    ///
    /// # Errors
    ///
    /// `Closed`, or `Starting` if the new files cannot be created. The ID is then unchanged.
    pub fn renew_identity(&self) -> Result<(), Error> {
        self.shared.core.fork_chain().renew().map_err(Error::from)
    }

    /// Returns the `DeadlineExceeded` error for a flush or close that has timed out. Its message
    /// says what is holding up delivery, if that is known.
    fn timeout_error(&self) -> Error {
        let code = Code::DeadlineExceeded;
        match self.obstacles() {
            None => code.into(),
            Some(obstacles) => Error::new(code, format!("{code}: {obstacles}")),
        }
    }

    /// Describes what currently holds up delivery, such as connection errors, for the error message
    /// of a flush that has timed out. Returns `None` if no cause is known.
    pub(crate) fn obstacles(&self) -> Option<String> {
        let of_destination = |telemetry: Telemetry| {
            let (health, settings) = (telemetry.health(), telemetry.settings());
            if settings.role.is_none() {
                return health.obstacles();
            }
            let cause = health.obstacles().unwrap_or_else(|| "no acknowledgement".to_owned());
            (health.stats.sender.stored > 0).then(|| settings.labelled(&cause))
        };
        let all = self.all_telemetry().into_iter().filter_map(of_destination);
        all.reduce(|all, next| format!("{all}; {next}"))
    }

    /// Returns the main destination's statistics and problems.
    pub(crate) fn health(&self) -> Health {
        self.telemetry().map(|telemetry| telemetry.health()).unwrap_or_default()
    }

    /// Returns the `close.deadline` option.
    #[cfg(any(feature = "log", feature = "tracing", feature = "slog"))]
    pub(crate) fn close_deadline(&self) -> Duration {
        self.shared.core.fork_chain().settings().client.close_deadline
    }

    /// Sets the minimum severity for all loggers that no rule of the option `level` matches.
    pub fn set_level(&self, level: Severity) {
        self.shared.core.set_level(level);
    }

    /// For bindings that use `Config::poll_warnings`: removes and returns the pending warnings.
    #[doc(hidden)]
    pub fn take_warnings(&self) -> Vec<Warning> {
        let Some(telemetry) = self.telemetry() else { return Vec::new() };
        if self.process().is_some_and(|process| !process.registry().arena().is_closed()) {
            self.warn(Check::Periodic);
        }
        telemetry.warnings.take()
    }

    /// For language bindings that flush the client when their runtime shuts down. Issues the final
    /// warnings, and keeps the library's exit handler from waiting a second time. `is_flushed` says
    /// whether the binding's flush succeeded.
    #[doc(hidden)]
    pub fn finish_exit_flush(&self, is_flushed: bool) {
        if let Some(process) = self.process() {
            if is_flushed {
                process.mark_exit_flushed()
            } else {
                process.skip_exit_flush()
            }
            self.warn(Check::Final { has_backlog: !is_flushed });
        }
    }

    /// Disables loss reports for records refused for these `reasons`, for a caller that retries
    /// refused calls.
    #[cfg(feature = "cli")]
    pub(crate) fn never_report(&self, reasons: &[&str]) {
        let Some(process) = self.process() else { return };
        for reason in crate::ring::Refusal::ALL.iter().filter(|it| reasons.contains(&it.name())) {
            let destinations = process.registry().arena().all_progress();
            destinations.for_each(|progress| progress.store_reported_refusals(*reason, u64::MAX));
        }
    }

    /// For language bindings to call at exit, after they have flushed the client successfully.
    /// Waits up to `deadline` for orphaned spools to be delivered, and warns if records remain.
    #[doc(hidden)]
    pub fn recover_at_exit(&self, deadline: Duration) {
        let recovery =
            self.process().and_then(|process| Some(process.pipeline()?.request_recovery()));
        if let Some(recovery) = recovery {
            self.warn(Check::Final { has_backlog: !recovery.wait(deadline) });
        }
    }

    pub(crate) fn telemetry(&self) -> Option<Telemetry> {
        Some(self.process()?.pipeline()?.telemetry())
    }

    /// Returns a handle to the statistics and warnings of each destination. The destination in the
    /// client's URL comes first.
    pub(crate) fn all_telemetry(&self) -> Vec<Telemetry> {
        self.process()
            .and_then(|process| Some(process.pipeline()?.all_telemetry()))
            .unwrap_or_default()
    }

    fn warn(&self, check: Check) {
        self.all_telemetry().iter().for_each(|telemetry| telemetry.warn(check));
    }

    fn request_flush(&self) -> Option<FlushRequest> {
        Some(self.process()?.pipeline()?.request_flush())
    }

    /// Returns this process's state, or `None` in a forked child that has not logged.
    fn process(&self) -> Option<&ProcessState> {
        self.shared.core.fork_chain().process()
    }
}

impl std::ops::Deref for Client {
    type Target = Logger;

    /// The logger of the URL's topic.
    fn deref(&self) -> &Logger {
        &self.logger
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("topic", &self.shared.core.fork_chain().settings().topic)
            .finish()
    }
}

impl Drop for ClientInner {
    fn drop(&mut self) {
        let fork_chain = self.core.fork_chain();
        // Undelivered records stay in the spool, and a warning says so.
        let _stored = fork_chain.stop(fork_chain.settings().client.close_deadline);
    }
}

/// A client that captures records for a test. See [`Client::for_tests`].
///
/// It dereferences to [`Client`]. It holds 16 MiB of unread records, and then returns `RingFull`.
#[derive(Debug)]
pub struct TestClient {
    client: Client,
}

impl TestClient {
    /// Removes and returns the records logged by all threads, in call order.
    pub fn logged(&self) -> Vec<LoggedRecord> {
        self.take_records()
    }

    /// Opens a test client that formats every message in the log call. A call defers formatting
    /// only if the result is certain to fit `record.bytes_max`. This client sets that limit too low
    /// for any call to be certain.
    #[cfg(test)]
    pub(crate) fn without_statements() -> Result<Self, Error> {
        Ok(Self { client: Client::start(&Config::from_url("memory://?record.bytes_max=16KiB")?)? })
    }
}

impl std::ops::Deref for TestClient {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}
