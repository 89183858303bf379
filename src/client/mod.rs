//! The application-facing API. [`Client`] opens, flushes and closes a pipeline.
//!
//! Log calls are in `logger`, the macros in `statement`, and start, fork and exit in `lifecycle`.
//! `shared_handle` shares a client among the adapters of logging frameworks.
//!
//! A log call writes to the calling thread's ring; this module never handles batches, spools or
//! protocols. It may use every folder except `receiver`.

mod async_close;
mod capture;
pub(crate) mod ext;
#[cfg(any(feature = "log", feature = "tracing", feature = "slog"))]
pub mod facade;
pub(crate) mod flush;
pub(crate) mod health;
pub(crate) mod level_filters;
pub(crate) mod lifecycle;
pub(crate) mod logger;
mod macros;
pub(crate) mod shared_handle;
pub(crate) mod site;
pub mod statement;
pub(crate) mod to_value;

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

pub use capture::LoggedRecord;

use crate::client::capture::Capture;
use crate::client::ext::ClientExt;
use crate::client::flush::FlushReport;
use crate::client::health::DestinationHealth;
use crate::client::lifecycle::fork_chain::ForkChain;
use crate::client::lifecycle::process::ProcessState;
use crate::client::lifecycle::signals;
use crate::client::logger::Logger;
use crate::client::logger::adapter_api::AdapterApi;
use crate::client::logger::closer::Closer;
use crate::client::logger::shared::LoggerCore;
use crate::config::{Builder, Config, Control, DirectivesError, MAIN_DESTINATION};
use crate::pipeline::StartError;
use crate::pipeline::flush::{FlushRequest, Occasion};
use crate::pipeline::telemetry::Telemetry;
use crate::primitives::error::{Code, Error};
use crate::primitives::ids::StreamId;
use crate::record::Severity;
use crate::ring::{Consumer, DumpCause};
use crate::stats::{Snapshot, losses};

/// The stream of the URL's topic.
const FIRST_STREAM: StreamId = StreamId(0);

/// A handle to a running client. Thread-safe and cheap to clone.
///
/// It dereferences to the [`Logger`] for the topic in its URL. Dropping the last clone flushes it,
/// and it closes once its loggers are gone too. A client that is still open at a normal exit, such
/// as one in a `static`, is flushed then. The close and the exit wait as `close.deadline` says, and
/// the next process with the same `name` delivers any remaining records.
///
/// A forked child can keep using the client. Its first record creates its own files and threads.
/// After `setuid`, the client continues in a new run of that user, and its statistics restart.
///
/// ```no_run
/// let log = logdrive::Client::open("file:///var/log/shop/app.log?name=shop")?;
/// logdrive::info!(log, user = "ada", "order {} placed", 4711);
/// let stats = log.close(std::time::Duration::from_secs(5))?;
/// assert_eq!(stats.lost_total(), 0);
/// # Ok::<(), logdrive::Error>(())
/// ```
///
/// # Waiting
///
/// The limits depend on the kind of destination. A *local output* is a file or a standard stream,
/// and any other destination is a *server*. Each destination has its own limit, and all are awaited
/// at the same time.
///
/// | Operation | Waits for a local output | Waits for a server |
/// |---|---|---|
/// | A log call with `direct_writes` | For its own write, and 5 ms for another writer | No |
/// | A log call at or above `flush_on` | While it makes progress | No |
/// | `flush` or `close` with a timeout | Up to that timeout | Up to that timeout |
/// | Dropping, or `close` without a timeout | While it makes progress | 5 s, extended |
/// | A normal exit | While it makes progress | 2 s, extended |
/// | A signal that `flush_on_signal` covers | Up to 2 s in all | Within the same 2 s |
/// | A framework's flush, reload or stop | While it makes progress | The same, up to 5 s |
/// | A process's first eight forks | Up to 1 s for all of them | The same, but only as root |
/// | Opening a client | Up to 1 s, for a crashed run's last lines | No |
///
/// An *extended* wait goes on until the server has acknowledged nothing for 2 s, and for at most
/// 30 s in all. Setting `close.deadline` replaces both extended waits with that fixed limit, which
/// then applies to local outputs too. After a drop has waited in vain, further drops and the exit
/// wait for that destination only while it makes progress.
///
/// A local output *makes progress* until it has written nothing for 5 s, and a server until it has
/// acknowledged nothing for 0.5 s. For a destination that reports errors, both times are 0.1 s.
/// Once such a wait has given up on a destination, later ones skip it until it has recovered. If
/// the program runs on a terminal, a close or exit waits for a pipe as long as it has a reader,
/// which may be a pager.
///
/// During an outage, a flush, close or exit makes one attempt to reconnect without waiting for the
/// backoff, at most once a second. It respects a server's `Retry-After`, and does not interrupt an
/// attempt that still waits for an answer.
///
/// A close or exit also tells receivers how many records the client has logged, which takes at most
/// 2 s, and at most 50 ms once its deadline has passed. An exit also delivers what dead processes
/// of the same `name` have left.
///
/// * A child process leaves its records to a running ancestor if the server is failing. That
///   ancestor must have logged, with the same `name` and destination, and its exit must wait at
///   least as long as the child's would.
/// * Unless `close.deadline` is set, the exit of a forked child does not wait for an unreachable
///   server if its parent opened the client and is still running.
/// * If a process has several copies of the library, as with Java's class loaders, each copy waits
///   separately.
///
/// # Full rings
///
/// A call can find its ring full during a burst, or when a full spool takes no more records.
/// `ring.full` decides what happens then:
///
/// * If it is not set, a call waits as long as the rings are being drained. It is refused if space
///   depends on a server, or on a file that has stopped making progress.
/// * With `refuse`, every such call is refused.
/// * With `block`, which `spool.full=block` implies, a call waits while the destination keeps
///   acknowledging. It is refused after a second if a topic is blocked, or once the next
///   acknowledgement is overdue: after a second, or five times the latency of a slow link. If you
///   set `ring.full_deadline`, it bounds each call.
///
/// # Plugins
///
/// A plugin (`cdylib`) that has used a client stays loaded after `dlclose`, because threads and a
/// signal handler refer to its code. To reload it, use a new file name.
#[derive(Clone)]
pub struct Client {
    shared: Arc<ClientInner>,
    logger: Logger,
}

struct ClientInner {
    core: Arc<LoggerCore>,
    /// What the loggers share, if they keep the client open.
    closer: OnceLock<Weak<Closer>>,
    /// The logged records that a test has not read yet. Only a `memory://` client has this.
    capture: Option<Capture>,
    /// Whether a callback is registered that makes `tracing` re-evaluate its cached callsite
    /// filters when the client's level changes. It is registered only once.
    #[cfg(feature = "tracing")]
    is_watched: std::sync::atomic::AtomicBool,
    /// Whether the flight recorder has taken a call that the application has disabled.
    #[cfg(any(feature = "log", feature = "tracing"))]
    has_warned_of_recorder: std::sync::atomic::AtomicBool,
}

/// When a client creates its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// When it is opened.
    Now,
    /// Like `Now`, for an adapter that cannot return an error to the program. Records wait for a
    /// secret that cannot be read, as they do with `Lazy`.
    NowAwaitingSecrets,
    /// At its first record. A server that opens a client and then only forks workers thus has no
    /// files or threads itself. Opening still checks the options and directories.
    Lazy,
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
    /// Opens a client for a URL such as `receivers://host1:9092,host2:9092/app-logs?name=shop`.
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
    /// Each log call also prints its line, which `cargo test` shows if that test fails. To print
    /// nothing, open the URL `memory://` instead.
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
        Ok(TestClient { client: Client::start(&Config::from_url("memory://?console=stderr")?)? })
    }

    /// Like [`Client::open`], with an explicit configuration. Does not read the environment.
    pub fn start(config: &Config) -> Result<Self, Error> {
        let mut client = Self::start_as(config, Start::Now)?;
        let closer = Arc::new(Closer(client.shared.core.clone()));
        client.shared.closer.get_or_init(|| Arc::downgrade(&closer));
        client.logger.closer = Some(closer);
        Ok(client)
    }

    fn over(fork_chain: ForkChain, capture: Option<Consumer>) -> Self {
        let core = Arc::new_cyclic(|core: &Weak<LoggerCore>| {
            LoggerCore::new(fork_chain.belonging_to(core.clone()))
        });
        if capture.is_none() {
            core.fork_chain().register_for_exit();
        }

        let logger = Logger::new(core.clone(), FIRST_STREAM);
        // A `logdrive level` override that is already in force applies from the first call.
        core.read_control();
        if core.fork_chain().settings().client.control == Control::Eager {
            AdapterApi::of(&logger).levels().start_threads();
        }

        let shared = ClientInner {
            core,
            closer: OnceLock::new(),
            capture: capture.map(Capture::new),
            #[cfg(feature = "tracing")]
            is_watched: false.into(),
            #[cfg(any(feature = "log", feature = "tracing"))]
            has_warned_of_recorder: false.into(),
        };
        Self { shared: Arc::new(shared), logger }
    }

    /// Returns the logger for another stream (Kafka topic). Takes a lock, so keep the result.
    /// A file or the console gets the lines of all streams.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an invalid topic name, or `TooManyStreams` beyond 64.
    pub fn stream(&self, name: &str) -> Result<Logger, Error> {
        Self::check_stream_name(name)?;
        let stream = self.fork_chain().stream(name).ok_or(Error::from(Code::TooManyStreams))?;
        let mut logger = Logger::new(self.shared.core.clone(), stream);
        logger.closer = self.logger.closer.clone();
        Ok(logger)
    }

    /// Blocks until every destination has acknowledged or dropped each record accepted so far. Use
    /// [`Client::flush_checked`] to distinguish the two. Other threads can keep logging.
    ///
    /// It also waits for the records that child processes which have ended have left for a server.
    ///
    /// # Errors
    ///
    /// `DeadlineExceeded` on timeout, with the connection errors. The records remain in the spool.
    pub fn flush(&self, deadline: Duration) -> Result<(), Error> {
        self.flush_interruptibly(deadline, || true)
    }

    /// Writes the accepted records of all clients to their files, standard streams and spools.
    ///
    /// It is async-signal-safe, for a handler that then ends the process. It never waits for the
    /// network.
    ///
    /// # Errors
    ///
    /// [`Code::DeadlineExceeded`] if an output has stalled, or after 2 s.
    pub fn flush_in_signal_handler() -> Result<(), Code> {
        if signals::flush_all() { Ok(()) } else { Err(Code::DeadlineExceeded) }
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
        let clock = *self.fork_chain().clock();
        let start = clock.moment();
        if let (Some(process), Some(request)) = (self.process(), self.request_flush())
            && !process.flushes.watch(request, clock, deadline)?.await
        {
            return Err(self.timeout_error());
        }

        if self.fork_chain().has_inherited_records() {
            let core = self.shared.core.clone();
            let occasion = Occasion::Timeout(deadline);
            let wait = move || core.fork_chain().flush_inherited(occasion, start, &mut || true);
            if !async_close::run(wait).await {
                return Err(self.timeout_error());
            }
        }
        Ok(self.report_losses_since(before))
    }

    /// Returns a snapshot of the metrics for the destination in the client's URL. Takes a lock and
    /// allocates. Its record counts [add up](Snapshot), even while other threads log.
    pub fn stats(&self) -> Snapshot {
        self.fork_chain().stats()
    }

    /// Returns the statistics and problems of each destination, the one in the client's URL first.
    /// Takes a lock and allocates.
    ///
    /// ```
    /// # let log = logdrive::Client::for_tests()?;
    /// for destination in log.health() {
    ///     for problem in &destination.problems {
    ///         eprintln!("{}: {}", destination.name, problem.message);
    ///     }
    /// }
    /// # Ok::<(), logdrive::Error>(())
    /// ```
    pub fn health(&self) -> Vec<DestinationHealth> {
        let roles = self.fork_chain().settings().destinations.iter().flat_map(|it| &it.role);
        let additional = roles.skip(1).map(|role| role.name.as_str());
        let mut telemetry = self.all_telemetry().into_iter();
        let mut all = Vec::new();
        for name in std::iter::once(MAIN_DESTINATION).chain(additional) {
            let health = telemetry.next().map(|telemetry| telemetry.health());
            all.push(DestinationHealth::new(name, health.unwrap_or_default()));
        }
        all[0].stats = self.stats();
        all
    }

    /// Like [`Client::stats`], for an additional destination. `name` is the `NAME` in the option
    /// `destination.NAME` that configured it. Refused calls are counted only in [`Client::stats`].
    /// Returns `None` for an unknown name.
    pub fn destination_stats(&self, name: &str) -> Option<Snapshot> {
        let destinations = &self.fork_chain().settings().destinations;
        let mut additional = destinations.iter().skip(1).filter_map(|it| it.role.as_ref());
        let index = additional.find(|role| role.name == name)?.index;
        Some(self.fork_chain().stats_of(index))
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
        let options = AdapterApi::of(self).options();
        capture.take(options.sensitive.as_ref(), options.sends_types)
    }

    /// Stops accepting records on all clones, flushes, and releases threads and shared memory.
    ///
    /// Returns the final statistics of the main destination. Their [`Snapshot::lost_total`] and its
    /// parts cover all destinations, so check that to learn whether anything was lost. For the
    /// counts of each destination by itself, call [`Client::health`] on a clone.
    ///
    /// A thread that is stuck on an unresponsive disk is abandoned about ten seconds after the
    /// deadline. Its spool then stays locked until the process exits.
    ///
    /// # Errors
    ///
    /// `DeadlineExceeded` if records remain, of this process or of child processes that have ended.
    /// The next process with the same `name` delivers them.
    pub fn close(self, deadline: Duration) -> Result<Snapshot, Error> {
        self.close_within(Some(deadline))
    }

    /// Like [`Client::close`], without blocking the thread. Works on any async runtime.
    ///
    /// Once the future has been polled, the close continues even if the future is dropped. It
    /// blocks only if no thread can be started.
    ///
    /// ```
    /// async fn shut_down(log: logdrive::Client) -> Result<(), logdrive::Error> {
    ///     let stats = log.close_async(std::time::Duration::from_secs(5)).await?;
    ///     println!("{} records were lost", stats.lost_total());
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// As for [`Client::close`].
    pub async fn close_async(self, deadline: Duration) -> Result<Snapshot, Error> {
        async_close::run(move || self.close(deadline)).await
    }

    /// Like [`Client::close`], and [waits](Client#waiting) as dropping the client does.
    ///
    /// # Errors
    ///
    /// As for [`Client::close`].
    pub fn close_default(self) -> Result<Snapshot, Error> {
        self.close_within(None)
    }

    fn close_after_flush(self, is_flushed: bool) -> Result<(), Error> {
        // After a timeout, records that other threads have logged meanwhile get no extra time.
        self.close_checked(if is_flushed { None } else { Some(Duration::ZERO) })
    }

    fn close_within(self, deadline: Option<Duration>) -> Result<Snapshot, Error> {
        if !self.fork_chain().stop(deadline) {
            return Err(self.timeout_error());
        }

        let telemetry = self.fork_chain().processes().flat_map(ProcessState::all_telemetry);
        let destinations = Vec::from_iter(telemetry.map(|telemetry| telemetry.read()));
        let mut stats = self.stats();
        losses::sum_destinations(&mut stats, &destinations);
        Ok(stats)
    }

    /// Returns whether this client or a clone of it has been closed.
    pub fn is_closed(&self) -> bool {
        self.fork_chain().is_closed()
    }

    /// Starts the client in this process now, and reopens its log files.
    ///
    /// Call it in a worker once that has dropped its privileges. The worker then delivers what
    /// crashed workers have left, even if it never logs, and its first record needs no new file or
    /// thread. Call it in a privileged master after a log rotation: it creates the missing files,
    /// and its workers follow even if they may not open them.
    ///
    /// It waits up to a second for the last lines of crashed processes, but never for a server. It
    /// is not async-signal-safe.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let path = dir.path().join("app.log");
    /// # let url = format!("file://{}?ring.dir={}/rings", path.display(), dir.path().display());
    /// let log = logdrive::Client::open(&url)?;
    /// log.reopen()?;
    /// assert!(path.exists());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// `Io` if the client cannot start, a log file cannot be opened, or this process cannot use the
    /// directories that make its records durable. `Starting` if no thread can be created, or
    /// `Closed`.
    pub fn reopen(&self) -> Result<(), Error> {
        self.fork_chain().reopen()
    }

    /// Continues under a new instance ID, as a forked child does.
    ///
    /// Call this in each copy of a process that was restored from a snapshot (CRaC, Lambda
    /// SnapStart, a cloned virtual machine), before that copy logs. Otherwise the copies give their
    /// records the same numbers, and readers discard all but one as duplicates.
    ///
    /// Loggers stay valid and the statistics restart. Earlier records are flushed for up to
    /// `close.deadline`, and the rest are recovered as after a crash. A log call that overlaps the
    /// change may be delivered under both IDs.
    ///
    /// # Errors
    ///
    /// `Closed`, or `Starting` if the new files cannot be created. The ID is then unchanged.
    pub fn renew_identity(&self) -> Result<(), Error> {
        self.fork_chain().renew().map_err(Error::from)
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

    /// Sets the minimum severity for all loggers that no rule of the option `level` matches.
    pub fn set_level(&self, level: Severity) {
        self.shared.core.set_level(level);
    }

    /// Replaces the rules of the option `level`, and its default level if `directives` has one.
    ///
    /// ```
    /// # let log = logdrive::Client::for_tests()?;
    /// log.set_levels("warn,db=debug")?;
    /// log.named("db").debug("query");
    /// log.named("web").info("request");
    /// assert_eq!(log.logged().len(), 1);
    /// # Ok::<(), logdrive::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the text is invalid, or if the client has already used 1,024 other sets
    /// of rules. Nothing changes then.
    pub fn set_levels(&self, directives: &str) -> Result<(), Error> {
        let invalid = |reason: &dyn fmt::Display| {
            Error::new(Code::InvalidArgument, format!("cannot set the levels: {reason}"))
        };
        let directives = directives.parse().map_err(|error: DirectivesError| invalid(&error))?;
        if !AdapterApi::of(self).levels().set_directives(&directives) {
            return Err(invalid(&"the client has used too many different rules"));
        }
        Ok(())
    }

    /// Ships the records that are in the flight recorder now, from the buffers of all threads. It
    /// does not wait for them, but a later flush does. Without the option `recorder`, it has no
    /// effect.
    ///
    /// ```
    /// let log = logdrive::Client::open("memory://?level=info&recorder=debug")?;
    /// log.debug("cache miss");
    /// log.dump();
    /// assert_eq!(log.take_records()[0].attribute("flight_recorder"), Some("dump"));
    /// # Ok::<(), logdrive::Error>(())
    /// ```
    pub fn dump(&self) {
        self.shared.core.fork_chain().dump_recorder(DumpCause::Request);
    }

    /// Warns the application of a setting that is ignored.
    #[cfg(any(feature = "log", feature = "tracing", feature = "slog"))]
    fn warn_of_configuration(&self, message: String) {
        if let Some(telemetry) = self.telemetry() {
            telemetry.warnings.add(crate::WarningKind::Configuration, message);
        }
    }

    pub(crate) fn telemetry(&self) -> Option<Telemetry> {
        Some(self.process()?.pipeline()?.telemetry())
    }

    /// Returns a handle to the statistics and warnings of each destination. The destination in the
    /// client's URL comes first.
    pub(crate) fn all_telemetry(&self) -> Vec<Telemetry> {
        self.process().map(ProcessState::all_telemetry).unwrap_or_default()
    }

    fn request_flush(&self) -> Option<FlushRequest> {
        Some(self.process()?.flusher()?.request())
    }

    /// Returns this process's state, or `None` if the client has not started in it.
    fn process(&self) -> Option<&ProcessState> {
        self.fork_chain().process()
    }

    fn fork_chain(&self) -> &ForkChain {
        self.shared.core.fork_chain()
    }
}

/// Removes and returns the lines which say that delivery has resumed. A binding calls it after
/// [`Client::take_warnings`], and shows them unless its application has set a callback.
pub fn take_resumptions(client: &Client) -> Vec<String> {
    let pipelines = client.fork_chain().processes().filter_map(ProcessState::pipeline);
    pipelines.flat_map(|it| it.telemetry().warnings.take_resumptions()).collect()
}

impl std::ops::Deref for Client {
    type Target = Logger;

    /// The logger of the URL's topic.
    #[inline]
    fn deref(&self) -> &Logger {
        &self.logger
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("topic", &self.fork_chain().settings().topic).finish()
    }
}

impl Drop for ClientInner {
    fn drop(&mut self) {
        // The application may have replaced the panic hook.
        if std::thread::panicking() {
            self.core.fork_chain().dump_recorder(DumpCause::Panic);
        }

        let fork_chain = self.core.fork_chain();
        // One owner is the logger in the last `Client`, which is dropped after this.
        let has_loggers = self.closer.get().is_some_and(|closer| closer.strong_count() > 1);
        if !has_loggers || fork_chain.is_closed() {
            fork_chain.stop_at_drop();
        } else {
            fork_chain.flush_at_drop();
        }
    }
}

/// A client that captures records for a test. See [`Client::for_tests`].
///
/// It dereferences to [`Client`]. It holds 16 MiB of unread records, and then returns `RingFull`.
///
/// ```
/// fn check_out(log: &logdrive::Logger) {
///     log.warn("the cart is empty");
/// }
///
/// let log = logdrive::Client::for_tests()?;
/// check_out(&log);
/// assert_eq!(log.logged()[0].text, "the cart is empty");
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Debug)]
pub struct TestClient {
    client: Client,
}

impl TestClient {
    /// Removes and returns the records logged by all threads, in call order.
    pub fn logged(&self) -> Vec<LoggedRecord> {
        self.take_records()
    }

    /// Opens a test client that prints nothing, so that its calls take the fast path.
    #[cfg(test)]
    pub(crate) fn silent() -> Result<Self, Error> {
        Ok(Self { client: Client::start(&Config::from_url("memory://")?)? })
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

    #[inline]
    fn deref(&self) -> &Client {
        &self.client
    }
}
