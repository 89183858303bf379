//! The log call: from a text to a record in the calling thread's ring.
//!
//! A call first tries the fast path ([`Shortcut`]), which writes a record without context
//! attributes to a ring that has room. Every other call takes the slow path: `route` applies the
//! level directives and the rate limit, and the record gets the attributes of its logger and
//! thread.
//!
//! Invariant (I5): after a thread's first record, a call makes no system call, takes no lock and
//! allocates nothing, unless it waits under `ring.full=block`, a formatted text exceeds its buffer,
//! or the thread has no ring of its own.

pub(crate) mod context;
mod control;
pub(crate) mod levels;
pub(crate) mod route;

use std::fmt;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

pub(super) use route::Route;

use crate::client::fork_chain::ForkChain;
use crate::client::logger::context::Context;
use crate::client::logger::levels::Levels;
use crate::client::site::{Shortcut, outcome_of};
use crate::config::{RingFull, Template};
use crate::primitives::error::Code;
use crate::primitives::ids::StreamId;
use crate::primitives::names::is_reserved;
use crate::record::context::{InContext, Section};
use crate::record::directives::Directives;
use crate::record::redact::Names;
use crate::record::site::label::{self, LOGGER_NAME, Label};
use crate::record::value::{Fields, FieldsBuf, Value};
use crate::record::volume::parse_rate;
use crate::record::{self, Body, Record, Severity, Structured, truncate};
use crate::ring::registry::{self, scope};
use crate::ring::{Producer, Refusal, Registry};
use crate::sys::cancel;

/// The longest formatted message that is written directly into the ring.
const FORMAT_BYTES_MAX: usize = 1024;
/// If `redact` is set, an oversized record of up to this many bytes is redacted in the log call
/// before it is truncated. Truncation could otherwise separate a secret from the name that
/// identifies it. A larger record is instead truncated without keeping the ends of its values.
const REDACT_BYTES_MAX: usize = 4 << 20;
/// The polling interval of a call that waits under `ring.full=block`.
const BLOCK_POLL: Duration = Duration::from_micros(200);

/// Writes records to one stream (Kafka topic) of a client. Thread-safe and cheap to clone.
#[derive(Clone)]
pub struct Logger {
    core: Arc<LoggerCore>,
    stream: StreamId,
    bound: Option<Arc<Bound>>,
}

/// The fields that a logger adds to its records, including its name.
struct Bound {
    context: Context,
    name_hash: u64,
}

/// The state that all loggers of a client share. Log calls read it without a lock.
///
/// `levels` is the first field, because the level check is inlined into every call site with its
/// offset, and the fast path reads only its first cache line.
#[repr(C, align(64))]
pub(crate) struct LoggerCore {
    levels: Levels,
    /// Whether every record gets the thread's ID and name (the option `record.thread`).
    sends_thread: bool,
    /// Whether records have the attribute `template`.
    sends_templates: bool,
    /// Whether the output keeps the types of attributes.
    sends_types: bool,
    fork_chain: ForkChain,
    /// How long a call may wait for room. `None` under `ring.full=refuse`.
    block: Option<Duration>,
    redacted: Option<Names>,
}

impl fmt::Debug for Logger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Logger").field("stream", &self.stream).finish_non_exhaustive()
    }
}

impl Logger {
    pub(crate) fn new(core: Arc<LoggerCore>, stream: StreamId) -> Self {
        Self { core, stream, bound: None }
    }

    /// Returns a logger that adds the fields of `context` to each record. See [`Context`].
    #[must_use]
    pub fn with(&self, context: &Context) -> Self {
        let context = match &self.bound {
            Some(bound) => bound.context.with_fields(context.fields()),
            None => context.clone(),
        };
        let name_hash = label::hash(0, name_in(context.fields()));
        Self { bound: Some(Arc::new(Bound { context, name_hash })), ..self.clone() }
    }

    /// Returns a logger with a name, which level directives such as `db=debug` select. Its records
    /// have the attribute `logger`. Names nest: `log.named("db").named("pool")` is `db.pool`.
    #[must_use]
    pub fn named(&self, name: &str) -> Self {
        let parent = String::from_utf8_lossy(self.name());
        let separator = if parent.is_empty() || name.is_empty() { "" } else { "." };
        self.with(&Context::new().with(LOGGER_NAME, [&parent, separator, name].concat()))
    }

    fn name(&self) -> &[u8] {
        name_in(self.bound_fields())
    }

    #[inline(always)]
    fn bound_fields(&self) -> Fields<'_> {
        self.bound.as_ref().map(|bound| bound.context.fields()).unwrap_or_default()
    }

    /// Copies a message to the calling thread's ring buffer. Waits for space only with
    /// `ring.full=block`. A disabled severity returns `Ok`.
    ///
    /// # Errors
    ///
    /// The reason why the record was refused, which is also counted: `RingFull`, `SpoolFull`,
    /// `RecordTooLarge`, `Closed`, `Reentrant`, `TooManyThreads`, `InvalidArgument` or `Starting`.
    #[inline]
    pub fn log(&self, severity: Severity, text: impl AsRef<[u8]>) -> Result<(), Code> {
        if !self.is_enabled(severity) {
            return Ok(());
        }
        self.log_text(severity, text.as_ref())
    }

    /// Like [`Logger::log`], with attributes, which become record headers or JSON fields.
    ///
    /// A name that starts with the reserved `logdrive.` is an `InvalidArgument`.
    pub fn log_with(
        &self,
        severity: Severity,
        text: impl AsRef<[u8]>,
        attributes: &[(&str, &[u8])],
    ) -> Result<(), Code> {
        if !self.is_enabled(severity) {
            return Ok(());
        }
        self.push(severity, None, attributes, text.as_ref())
    }

    /// Like [`Logger::log_with`], with a record key. Records with the same key go to the same Kafka
    /// partition, in order.
    pub fn log_keyed(
        &self,
        severity: Severity,
        key: impl AsRef<[u8]>,
        text: impl AsRef<[u8]>,
        attributes: &[(&str, &[u8])],
    ) -> Result<(), Code> {
        if !self.is_enabled(severity) {
            return Ok(());
        }
        self.push(severity, Some(key.as_ref()), attributes, text.as_ref())
    }

    /// Formats directly into the ring: `logger.write(Severity::Info, format_args!("{x} of {y}"))`.
    ///
    /// A message over 1,024 bytes is formatted a second time, on the heap. Argument names are not
    /// visible here, so use the macros for arguments that `redact` should hide.
    pub fn write(&self, severity: Severity, text: fmt::Arguments<'_>) -> Result<(), Code> {
        if !self.is_enabled(severity) {
            return Ok(());
        }
        if let Some(plain) = text.as_str() {
            return self.log_text(severity, plain.as_bytes());
        }
        let (route, mut fits) = (Route { severity, stream: self.stream }, true);
        let pushed = self.shortcut(severity).and_then(|Shortcut { client, .. }| {
            registry::with_bound::<false>(client, self.stream, |producer, ticks| {
                let head = empty_record(route, ticks, &[], Section::EMPTY);
                format_in_place(producer, &head, text).is_ok_and(|is_written| {
                    fits = is_written;
                    is_written
                })
            })
        });
        pushed.map_or_else(|| self.write_slowly(severity, text, fits), outcome_of)
    }

    #[cold]
    fn write_slowly(
        &self,
        severity: Severity,
        text: fmt::Arguments<'_>,
        may_fit: bool,
    ) -> Result<(), Code> {
        let Some(route) = self.route(severity, &Label::default) else { return Ok(()) };
        let mut is_written = false;
        if may_fit {
            self.in_context(|context| {
                let head = empty_record(route, self.core.fork_chain.clock().ticks(), &[], context);
                self.offer_to(route.stream, false, |producer| {
                    is_written = format_in_place(producer, &head, text)?;
                    Ok(())
                })
            })?;
        }
        if is_written {
            self.bind_for_fast_path(route);
            return Ok(());
        }
        let mut formatted = String::new();
        // A failing formatter is reported as an error instead of causing a panic.
        formatted.write_fmt(text).map_err(|_| Code::InvalidArgument)?;
        let body = Structured { text: formatted.as_bytes(), ..Structured::default() };
        self.push_routed(route, None, &[], body, false)
    }

    /// Logs at TRACE. Refused records are counted in [`Client::stats`](crate::Client::stats).
    pub fn trace(&self, text: impl AsRef<[u8]>) {
        self.count(Severity::Trace, text);
    }

    /// Logs at DEBUG. Refused records are counted in [`Client::stats`](crate::Client::stats).
    pub fn debug(&self, text: impl AsRef<[u8]>) {
        self.count(Severity::Debug, text);
    }

    /// Logs at INFO. Refused records are counted in [`Client::stats`](crate::Client::stats).
    pub fn info(&self, text: impl AsRef<[u8]>) {
        self.count(Severity::Info, text);
    }

    /// Logs at WARN. Refused records are counted in [`Client::stats`](crate::Client::stats).
    pub fn warn(&self, text: impl AsRef<[u8]>) {
        self.count(Severity::Warn, text);
    }

    /// Logs at ERROR. Refused records are counted in [`Client::stats`](crate::Client::stats).
    pub fn error(&self, text: impl AsRef<[u8]>) {
        self.count(Severity::Error, text);
    }

    /// Logs at FATAL. Does not terminate the program.
    ///
    /// Refused records are counted in [`Client::stats`](crate::Client::stats).
    pub fn fatal(&self, text: impl AsRef<[u8]>) {
        self.count(Severity::Fatal, text);
    }

    /// Returns whether this severity is enabled. With level directives, it returns whether any of
    /// them enables it, and the log call decides.
    #[inline(always)]
    pub fn is_enabled(&self, severity: Severity) -> bool {
        self.core.levels.may_enable(severity)
    }

    /// For bindings that format messages themselves: whether to add the format as the attribute
    /// `template`.
    #[doc(hidden)]
    pub fn sends_templates(&self) -> bool {
        self.core.sends_templates
    }

    /// For bindings: whether the output keeps the types of attributes.
    #[doc(hidden)]
    pub fn sends_types(&self) -> bool {
        self.core.sends_types
    }

    /// For language bindings that format in place: reserves up to `bytes_max` bytes in the ring for
    /// a message, and returns their address. Rust code should use [`Logger::write`].
    ///
    /// The caller checks [`Logger::is_enabled`], writes through the pointer, and then calls
    /// [`Logger::commit`] or [`Logger::discard`] on the same thread. Until then, the thread's other
    /// records are refused as `Reentrant`. The space stays valid even if the client is closed, but
    /// a forked child must not use it. The pointer is null if a level directive or the rate limit
    /// rejects the record.
    ///
    /// # Errors
    ///
    /// As for [`Logger::log`]. `RecordTooLarge` is also returned if the record does not fit one 16
    /// KiB chunk of the ring, or if the thread shares its ring with others. That error is not
    /// counted as a refusal, because [`Logger::log_with`] may still accept the record.
    #[doc(hidden)]
    pub fn claim(
        &self,
        severity: Severity,
        attributes: &[(&str, &[u8])],
        bytes_max: usize,
    ) -> Result<*mut u8, Code> {
        if has_reserved_name(attributes) {
            return self.refuse_as_invalid().map(|()| std::ptr::null_mut());
        }
        let route = match self.is_enabled(severity) {
            true => self.route(severity, &|| label_of(attributes)),
            false => Some(Route { severity, stream: self.stream }),
        };
        let Some(route) = route else { return Ok(std::ptr::null_mut()) };
        let mut room = Err(Code::RecordTooLarge);
        self.in_context(|context| {
            let head =
                empty_record(route, self.core.fork_chain.clock().ticks(), attributes, context);
            self.offer_to(route.stream, false, |producer| {
                match producer.begin(&head, bytes_max) {
                    Ok(body) => room = Ok(body),
                    // This is not counted as a refusal, since the caller can log the record another
                    // way.
                    Err(Refusal::TooLarge) => {}
                    Err(other) => return Err(other),
                }
                Ok(())
            })
        })
        .inspect_err(|code| room.iter().for_each(|room| self.forget_if_closed(*code, *room)))?;
        room
    }

    /// Logs the first `bytes` bytes of the space from [`Logger::claim`].
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if `room` is not this thread's open claim, was lost with its arena, or is
    /// smaller than `bytes`. `Closed` if the client is closed.
    #[doc(hidden)]
    pub fn commit(&self, room: *const u8, bytes: usize) -> Result<(), Code> {
        if self.finish_recorded(room, Some(bytes)) {
            return Ok(());
        }
        self.offer(|producer| producer.finish(room, Some(bytes)))
            .inspect_err(|code| self.forget_if_closed(*code, room))
    }

    /// Discards a claim. It fails like [`Logger::commit`].
    #[doc(hidden)]
    pub fn discard(&self, room: *const u8) -> Result<(), Code> {
        if self.finish_recorded(room, None) {
            return Ok(());
        }
        self.offer(|producer| producer.finish(room, None))
            .inspect_err(|code| self.forget_if_closed(*code, room))
    }

    #[inline]
    fn finish_recorded(&self, room: *const u8, bytes: Option<usize>) -> bool {
        self.core.levels.has_recorder()
            && self
                .core
                .fork_chain
                .process()
                .is_some_and(|it| it.registry().finish_recorded(room, bytes))
    }

    /// If `code` is `Closed`, discards the ring space that [`Logger::claim`] reserved at `room`. A
    /// closed client refuses `commit` and `discard` before they reach the ring, so the reservation
    /// would otherwise keep the arena mapped.
    fn forget_if_closed(&self, code: Code, room: *const u8) {
        if code == Code::Closed
            && let Some(process) = self.core.fork_chain.process_for_record()
        {
            process.registry().forget_claim(room);
        }
    }

    /// Counts a record that was logged from inside another log call.
    #[cfg(any(feature = "log", feature = "tracing", feature = "slog"))]
    #[cold]
    pub(crate) fn refuse_as_reentrant(&self) {
        // There is no caller to return the error to.
        let _counted = self.refuse(Refusal::Reentrant);
    }

    /// Returns the handle for the fast path. Returns `None` if this logger adds its own attributes
    /// or name to each record, because that path cannot write them.
    #[inline(always)]
    pub(super) fn shortcut(&self, severity: Severity) -> Option<Shortcut> {
        let client = self.core.levels.direct_key(severity);
        self.bound.is_none().then_some(Shortcut { client, stream: self.stream.0 })
    }

    /// For language bindings: replaces the key that identifies this logger's client in
    /// [`Shortcut::client`]. `key` must be unique in the process and at least 2^48, because the
    /// library assigns the lower keys.
    #[doc(hidden)]
    pub fn set_shortcut_key(&self, key: u64) {
        self.core.levels.set_key(key);
    }

    #[inline(always)]
    pub(super) fn shortcut_key(&self) -> u64 {
        self.core.levels.key()
    }

    /// Enables the fast path for this thread's later calls to `stream`. Call this after the thread
    /// has logged, so that it has a ring.
    pub(super) fn bind(&self, stream: StreamId) {
        if let Some(process) = self.core.fork_chain.process() {
            process.registry().bind(self.shortcut_key(), stream, *self.core.fork_chain.clock());
        }
    }

    /// Lets this thread's later calls to the stream take the fast path. Does nothing if this
    /// logger's calls at this severity could not take it anyway.
    fn bind_for_fast_path(&self, Route { severity, stream }: Route) {
        if self.shortcut(severity).is_some_and(|shortcut| shortcut.client != 0) {
            self.bind(stream);
        }
    }

    /// Returns the number of this client's records that `site.rate_max` has suppressed.
    pub fn suppressed_records(&self) -> u64 {
        self.core.fork_chain.process().map_or(0, |process| process.registry().suppressed())
    }

    /// Logs the summary records of `site.rate_max` now, for a binding whose process exits without
    /// closing the client.
    #[doc(hidden)]
    pub fn summarize_suppressed(&self) {
        if let Some(process) = self.core.fork_chain.process() {
            process.registry().summarize_suppressed(true);
        }
    }

    /// Returns the ID of the logger's stream, for code such as the sidecar that builds records
    /// itself instead of calling the logger.
    #[doc(hidden)]
    pub fn stream_id(&self) -> StreamId {
        self.stream
    }

    #[inline]
    fn count(&self, severity: Severity, text: impl AsRef<[u8]>) {
        // The refusal is already counted, and this method has no result.
        let _counted = self.log(severity, text);
    }

    /// Logs a message without key or attributes. It is a separate function so that the compiler can
    /// specialize `push` for this common case.
    fn log_text(&self, severity: Severity, text: &[u8]) -> Result<(), Code> {
        self.push(severity, None, &[], text)
    }

    #[inline(always)]
    pub(super) fn record<'a, B>(
        &self,
        Route { severity, stream }: Route,
        key: Option<&'a [u8]>,
        attributes: &'a [(&'a str, &'a [u8])],
        body: B,
    ) -> Record<'a, B> {
        let ticks = self.core.fork_chain.clock().ticks();
        Record { severity, stream, ticks, key, attributes, body }
    }

    #[inline(always)]
    fn push(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        attributes: &[(&str, &[u8])],
        body: &[u8],
    ) -> Result<(), Code> {
        if !has_reserved_name(attributes)
            && let Some(outcome) = self.push_at_once(severity, key, attributes, body)
        {
            return outcome;
        }
        self.push_slowly(severity, key, attributes, body)
    }

    /// Logs a formatted record on the fast path. Returns `None` without logging if the record needs
    /// the slow path.
    #[inline(always)]
    pub(super) fn push_at_once(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        attributes: &[(&str, &[u8])],
        body: impl Body,
    ) -> Option<Result<(), Code>> {
        let record = Record { severity, stream: self.stream, ticks: 0, key, attributes, body };
        registry::push_record(self.shortcut(severity)?.client, record).map(outcome_of)
    }

    #[cold]
    fn push_slowly(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        attributes: &[(&str, &[u8])],
        text: &[u8],
    ) -> Result<(), Code> {
        if has_reserved_name(attributes) {
            return self.refuse_as_invalid();
        }
        let Some(route) = self.route(severity, &|| label_of(attributes)) else { return Ok(()) };
        self.push_routed(route, key, attributes, Structured { text, ..Default::default() }, false)
    }

    /// Calls `then` with the context attributes to add to a record: this logger's own, those of the
    /// thread's open scopes, and the thread's ID and name if `record.thread` is set. Returns `None`
    /// if the call has interrupted an update of the thread's scopes.
    #[inline(always)]
    pub(super) fn with_context<T>(&self, then: impl FnOnce(Section<'_>) -> Option<T>) -> Option<T> {
        scope::with_context(self.bound_fields(), self.core.sends_thread, then)
    }

    /// Like [`Logger::with_context`], but refuses the record as reentrant if this call has
    /// interrupted an update of the thread's context.
    #[inline(always)]
    pub(super) fn in_context(
        &self,
        then: impl FnOnce(Section<'_>) -> Result<(), Code>,
    ) -> Result<(), Code> {
        self.with_context(|context| Some(then(context)))
            .unwrap_or_else(|| self.refuse(Refusal::Reentrant))
    }

    /// Counts a refused record, and returns its error.
    #[cold]
    pub(super) fn refuse(&self, reason: Refusal) -> Result<(), Code> {
        self.offer(|_| Err(reason))
    }

    /// Writes a record to the thread's ring on the slow path, which also handles records that span
    /// chunks. The caller must have checked that no attribute name starts with the reserved
    /// `logdrive.`.
    #[inline(always)]
    pub(super) fn push_checked<B: Body>(
        &self,
        record: &Record<'_, InContext<'_, B>>,
    ) -> Result<(), Code> {
        self.offer_to(record.stream, true, |producer| producer.push(record))?;
        if record.body.context.is_empty() {
            self.bind_for_fast_path(Route { severity: record.severity, stream: record.stream });
        }
        Ok(())
    }

    /// For bindings: the names in the `redact` option.
    #[doc(hidden)]
    pub fn redacted_names(&self) -> Option<&Names> {
        self.core.redacted.as_ref()
    }

    pub(super) fn truncates(&self) -> bool {
        self.core.fork_chain.settings().ring.record_truncate
    }

    #[inline]
    fn encoded_bytes_max(&self) -> usize {
        self.core.fork_chain.settings().ring.record_bytes_max as usize + record::HEAD_BYTES
    }

    #[inline]
    pub(super) fn is_oversized(&self, record: &Record<'_, impl Body>) -> bool {
        record.encoded_bytes() > self.encoded_bytes_max()
    }

    /// For bindings: logs a message with typed attributes. With `truncates`, an oversized record is
    /// truncated regardless of `record.truncate`.
    #[doc(hidden)]
    pub fn log_fields(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        body: Structured<'_>,
        truncates: bool,
    ) -> Result<(), Code> {
        if !self.is_enabled(severity) {
            return Ok(());
        }
        if body.fields.pairs().any(|(name, _)| is_reserved(name)) {
            return self.refuse_as_invalid();
        }
        self.push_at_once(severity, key, &[], body).unwrap_or_else(|| {
            let route = self.route(severity, &|| Label::of_attributes(body.fields));
            route.map_or(Ok(()), |route| self.push_routed(route, key, &[], body, truncates))
        })
    }

    /// Logs a formatted record that has passed the level directives and the rate limit. This adds
    /// the context, and truncates the record if necessary.
    #[inline(never)]
    pub(super) fn push_routed(
        &self,
        route: Route,
        key: Option<&[u8]>,
        attributes: &[(&str, &[u8])],
        body: Structured<'_>,
        truncates: bool,
    ) -> Result<(), Code> {
        self.in_context(|context| {
            let record = self.record(route, key, attributes, InContext { context, body });
            match (truncates || self.truncates()) && self.is_oversized(&record) {
                true => self.push_truncated(&record),
                false => self.push_structured(&record),
            }
        })
    }

    #[inline(never)]
    fn push_structured(&self, record: &Record<'_, Formatted<'_>>) -> Result<(), Code> {
        self.push_checked(record)
    }

    /// Logs an oversized record after shortening its message and its own attributes. The context is
    /// not shortened.
    #[cold]
    fn push_truncated(&self, record: &Record<'_, Formatted<'_>>) -> Result<(), Code> {
        let InContext { context, body: Structured { mut fields, time, text } } = record.body;
        let mut strings = FieldsBuf::default();
        if !record.attributes.is_empty() {
            record.attributes.iter().for_each(|it| strings.push(it.0, Value::String(it.1)));
            fields = strings.fields();
        }
        let with = |fields, text| {
            let body = InContext { context, body: Structured { fields, time, text } };
            Record { attributes: &[], body, ..*record }
        };
        let fixed_bytes = with(Fields::default(), &[]).encoded_bytes();
        let budget = self.encoded_bytes_max().saturating_sub(fixed_bytes);
        // The end of a value could hold a secret whose name is cut out, so redaction comes first.
        let names = self.redacted_names().filter(|_| record.encoded_bytes() <= REDACT_BYTES_MAX);
        let redacted = names.map(|names| names.redacted(fields, text));
        let (fields, text) = redacted.as_ref().map_or((fields, text), |it| (it.0.fields(), &it.1));
        let keeps_end = redacted.is_some() || self.core.redacted.is_none();
        let short = truncate::fit(text, fields, budget, keeps_end);
        match &short {
            Some(short) => self.push_structured(&with(short.attributes.fields(), &short.body)),
            None => self.push_structured(record),
        }
    }

    /// Like [`Logger::offer`], but calls `write` with the thread's flight recorder buffer if
    /// `stream` has the flag `StreamId::RECORDED`.
    ///
    /// A record that the recorder cannot take is not an error. It is counted as skipped if
    /// `is_last_try` is set, which means that the caller will not try to write it another way.
    #[inline(always)]
    pub(super) fn offer_to(
        &self,
        stream: StreamId,
        is_last_try: bool,
        mut write: impl FnMut(&mut Producer) -> Result<(), Refusal>,
    ) -> Result<(), Code> {
        if !stream.is_recorded() {
            return self.offer(write);
        }
        // The call is below the client's level and goes only to the flight recorder, so it counts
        // as neither accepted nor refused.
        if let Some(registry) =
            self.core.fork_chain.process_for_record().map(|process| process.registry())
            && !registry.record(&mut write)
            && is_last_try
            && !registry.arena().is_closed()
        {
            registry.arena().recorder().count_skipped();
        }
        Ok(())
    }

    /// Calls `write` with the producer of this thread's ring, and counts the refusal if it fails.
    /// With `ring.full=block`, a write that finds no space is retried until `ring.full_deadline`.
    #[inline(always)]
    pub(super) fn offer(
        &self,
        mut write: impl FnMut(&mut Producer) -> Result<(), Refusal>,
    ) -> Result<(), Code> {
        let core = &*self.core;
        let Some(process) = core.fork_chain.process_for_record() else {
            return Err(Code::Starting);
        };
        let mut is_waiting = false;
        let outcome = process.registry().with(|producer| match write(producer) {
            // The call will be retried, so it is not counted as refused yet.
            Err(Refusal::RingFull | Refusal::SpoolFull) if core.block.is_some() => {
                is_waiting = true;
                Ok(())
            }
            outcome => outcome,
        });
        match outcome {
            Ok(()) if is_waiting => core.write_when_there_is_room(process.registry(), &mut write),
            Ok(()) => Ok(()),
            Err(refusal) => Err(code_of(refusal)),
        }
    }
}

/// The body of an already formatted record, together with its context.
type Formatted<'a> = InContext<'a, Structured<'a>>;

/// Returns a record without a body, for a message that is then written in place.
fn empty_record<'a>(
    Route { severity, stream }: Route,
    ticks: u64,
    attributes: &'a [(&'a str, &'a [u8])],
    context: Section<'a>,
) -> Record<'a, InContext<'a, &'a [u8]>> {
    let body = InContext { context, body: [].as_slice() };
    Record { severity, stream, ticks, key: None, attributes, body }
}

fn name_in(fields: Fields<'_>) -> &[u8] {
    match fields.get(LOGGER_NAME) {
        Some(Value::String(name)) => name,
        _ => &[],
    }
}

fn label_of<'a>(attributes: &[(&'a str, &'a [u8])]) -> Label<'a> {
    Label::of_attributes(attributes.iter().map(|it| (it.0.as_bytes(), Value::String(it.1))))
}

fn has_reserved_name(attributes: &[(&str, &[u8])]) -> bool {
    attributes.iter().any(|(name, _)| is_reserved(name.as_bytes()))
}

impl LoggerCore {
    pub(crate) fn new(fork_chain: ForkChain) -> Self {
        let settings = fork_chain.settings();
        let ring = &settings.ring;
        let block = (ring.full == RingFull::Block).then_some(ring.full_deadline);
        let sends_templates = settings.batch.template != Template::None;
        let (sends_types, sends_thread) = (settings.sends_types(), ring.record_thread);
        let redacted = settings.batch.redact.as_deref().map(Names::new);
        let levels = Levels::new(
            &settings.client.directives,
            [settings.level_floor(), ring.recorder],
            sends_thread,
        );
        levels.set_rate_max(parse_rate(&settings.client.site_rate_max).unwrap_or(0));
        Self { levels, sends_thread, sends_templates, sends_types, fork_chain, block, redacted }
    }

    pub(crate) fn fork_chain(&self) -> &ForkChain {
        &self.fork_chain
    }

    /// Replaces the default level, and keeps the rules of the directives.
    pub(crate) fn set_level(&self, level: Severity) {
        self.levels.set_default(level);
    }

    /// Replaces the client's level directives. See [`Logger::set_directives`].
    pub(crate) fn set_directives(&self, directives: &Directives) -> bool {
        self.levels.set_directives(directives)
    }

    /// Retries `write` until it no longer fails for lack of space, or until `ring.full_deadline`
    /// has passed. This implements `ring.full=block`.
    #[cold]
    fn write_when_there_is_room(
        &self,
        registry: &Registry,
        write: &mut dyn FnMut(&mut Producer) -> Result<(), Refusal>,
    ) -> Result<(), Code> {
        let _held = cancel::hold_off();
        let clock = self.fork_chain.clock();
        let start = clock.moment();
        let patience = self.block.unwrap_or_default();
        loop {
            registry.arena().wake_consumer();
            std::thread::sleep(BLOCK_POLL);
            let mut outcome = Ok(());
            let is_last_try = clock.moment().since(start) >= patience;
            let called = registry.with(|producer| {
                outcome = write(producer);
                match outcome {
                    // Only the refusal that the caller gets is counted.
                    Err(Refusal::RingFull | Refusal::SpoolFull) if !is_last_try => Ok(()),
                    outcome => outcome,
                }
            });
            match called.and(outcome) {
                Err(Refusal::RingFull | Refusal::SpoolFull) if !is_last_try => {}
                other => return other.map_err(code_of),
            }
        }
    }
}

/// Writes `record` to the ring, and formats `text` directly behind it as its message. Returns
/// `Ok(false)` without logging if that fails, as when the text exceeds `FORMAT_BYTES_MAX`. The
/// caller then formats into a separate buffer.
fn format_in_place(
    producer: &mut Producer,
    record: &Record<'_, InContext<'_, &[u8]>>,
    text: fmt::Arguments<'_>,
) -> Result<bool, Refusal> {
    let bytes_max = record.encoded_bytes() + FORMAT_BYTES_MAX;
    let mut claim = match producer.claim_in_place(record.stream, record.severity, bytes_max) {
        Ok(claim) => claim,
        // The claim exceeds the record limit, but the actual text may still fit.
        Err(Refusal::TooLarge) => return Ok(false),
        Err(refusal) => return Err(refusal),
    };
    let mut is_full = false;
    record.encode(|piece| is_full |= claim.put(piece).is_err());
    if is_full || claim.write_fmt(text).is_err() {
        return Ok(false);
    }
    claim.commit();
    Ok(true)
}

fn code_of(refusal: Refusal) -> Code {
    match refusal {
        Refusal::RingFull => Code::RingFull,
        Refusal::TooLarge => Code::RecordTooLarge,
        Refusal::Closed => Code::Closed,
        Refusal::Reentrant => Code::Reentrant,
        Refusal::TooManyThreads => Code::TooManyThreads,
        Refusal::Invalid => Code::InvalidArgument,
        Refusal::SpoolFull => Code::SpoolFull,
        Refusal::Starting => Code::Starting,
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn a_record_below_the_configured_level_is_neither_logged_nor_refused() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("receivers://127.0.0.1:9/topic?ring.dir={}", dir.path().display());
        let settings = Config::from_url(&format!("{url}&level=Warn")).unwrap().settings().unwrap();
        let core =
            Arc::new(LoggerCore::new(ForkChain::start(Arc::new(settings), Vec::new()).unwrap()));
        let logger = Logger::new(core.clone(), StreamId(0));
        assert!(!logger.is_enabled(Severity::Info) && logger.is_enabled(Severity::Warn));
        assert_eq!(logger.log(Severity::Info, "x".repeat(1 << 20)), Ok(()));
        let pipeline = core.fork_chain().process().unwrap().pipeline().unwrap();
        assert!(pipeline.snapshot().refused.is_empty());
        core.set_level(Severity::Debug);
        assert!(logger.is_enabled(Severity::Info));
    }

    #[test]
    fn a_blocked_call_counts_only_the_refusal_that_it_returns() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().display();
        let options =
            "ring.full=block&ring.full_deadline=1m&ring.bytes_max=1MiB&spool.bytes_max=16MiB";
        let url = format!("receivers://127.0.0.1:9/topic?ring.dir={dir}&{options}");
        let settings = Config::from_url(&url).unwrap().settings().unwrap();
        let core =
            Arc::new(LoggerCore::new(ForkChain::start(Arc::new(settings), Vec::new()).unwrap()));
        let logger = Logger::new(core.clone(), StreamId(0));
        let mut answers = [Refusal::SpoolFull, Refusal::RingFull, Refusal::TooLarge].into_iter();
        let outcome = logger.offer(|_| answers.next().map_or(Ok(()), Err));
        assert_eq!(outcome, Err(Code::RecordTooLarge));
        let pipeline = core.fork_chain().process().unwrap().pipeline().unwrap();
        assert_eq!(pipeline.snapshot().refused, [("record_too_large", 1)]);
    }
}
