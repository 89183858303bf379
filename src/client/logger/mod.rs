//! The log calls: each checks its arguments, and chooses a path to the calling thread's ring.
//!
//! [`CallFilter`] applies the level directives and the rate limit. [`RecordWriter`] then writes a
//! formatted record, and [`SiteWriter`] one with a call-site descriptor. Both make one fast
//! attempt, through the thread's cursor, and leave the rest to the ring's ring writer. A macro call
//! makes that attempt before it is routed, since the cursor's binding knows which severities need
//! no routing.
//!
//! Invariant (I5): after a thread's first record, a call makes no system call, takes no lock and
//! allocates nothing, unless it waits for room or for its output, a formatted text exceeds its
//! buffer, or the thread has no ring of its own.

mod borrowed;
mod call_filter;
pub(crate) mod context;
pub(crate) mod frameworks;
pub(crate) mod handle;
pub(crate) mod levels;
mod limits;
mod macro_call;
pub(crate) mod route;
pub(super) mod shared;
pub(crate) mod site_writer;
mod trail;
mod values;
pub(crate) mod wait_hook;
mod writer;

use std::cell::Cell;
use std::fmt::{self, Display, Write as _};
use std::sync::Arc;

use crate::client::lifecycle::owner::Owner;
use crate::client::logger::borrowed::Borrowed;
use crate::client::logger::call_filter::CallFilter;
use crate::client::logger::context::Context;
use crate::client::logger::frameworks::Framework;
use crate::client::logger::handle::Handle;
use crate::client::logger::levels::Thresholds;
use crate::client::logger::route::Route;
use crate::client::logger::shared::{Caller, LoggerCore};
use crate::client::logger::site_writer::{Envelope, SiteWriter, Split};
use crate::client::logger::values::typed;
use crate::client::logger::writer::RecordWriter;
use crate::client::site::Site;
use crate::config::Config;
use crate::outputs::local::Layout;
use crate::pipeline::control::Overrides;
use crate::primitives::error::Code;
use crate::primitives::ids::StreamId;
use crate::primitives::names::{RESERVED_PREFIX, is_refused, is_reserved};
use crate::record::directives::{Directives, Origin, Threshold};
use crate::record::redact::Names;
use crate::record::site::label::{LOGGER_NAME, Label};
use crate::record::site::{Descriptor, Dialect, Location, Raw, SiteId, Values};
use crate::record::statement::{Argument, POINT};
use crate::record::tag::{Tag, Tagged};
use crate::record::text::Text;
use crate::record::value::{Fields, FieldsBuf, Value};
use crate::record::{Severity, Structured};
use crate::ring::Refusal;

/// The maximum number of arguments for which `Logger::log_format` leaves formatting to the batcher.
/// A call with more is formatted on the calling thread.
const ARGUMENTS_MAX: usize = 16;

thread_local! {
    /// The severity and stream of the thread's latest `Logger::claim`, for its `Logger::commit`.
    static CLAIMED_ROUTE: Cell<Option<Route>> = const { Cell::new(None) };
}

/// Writes records to one stream (Kafka topic) of a client. Thread-safe and cheap to clone.
#[derive(Clone)]
pub struct Logger {
    writer: RecordWriter,
}

impl fmt::Debug for Logger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Logger").field("stream", &self.writer.stream).finish_non_exhaustive()
    }
}

impl Logger {
    pub(crate) fn new(core: Arc<LoggerCore>, stream: StreamId) -> Self {
        Self { writer: RecordWriter::new(core, stream) }
    }

    /// Returns a logger that adds the fields of `context` to each record. See [`Context`].
    #[must_use]
    pub fn with(&self, context: &Context) -> Self {
        Self { writer: self.writer.with(context) }
    }

    /// Returns a logger with a name, which level directives such as `db=debug` select. Its records
    /// have the attribute `logger`. Names nest: `log.named("db").named("pool")` is `db.pool`.
    #[must_use]
    pub fn named(&self, name: &str) -> Self {
        let parent = String::from_utf8_lossy(self.writer.name());
        let separator = if parent.is_empty() || name.is_empty() { "" } else { "." };
        self.with(&Context::new().with(LOGGER_NAME, [&parent, separator, name].concat()))
    }

    /// Returns whether a record of this severity may be logged. If levels are set per logger or
    /// module, as in `db=debug`, it is `true` if any of them enables the severity. The log call may
    /// then still discard the record.
    #[inline(always)]
    pub fn is_enabled(&self, severity: Severity) -> bool {
        self.writer.passes_gate(severity)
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

    /// Like [`Logger::log_with`], with values of any type that implements [`Display`].
    ///
    /// ```
    /// # use logdrive::{Client, Severity};
    /// # let log = Client::for_tests()?;
    /// let (user, ms) = ("ada".to_owned(), 731);
    /// log.log_values(Severity::Warn, "slow request", &[("user", &user), ("ms", &ms)])?;
    /// # Ok::<(), logdrive::Error>(())
    /// ```
    ///
    /// Numbers and booleans keep their type; a value that looks like a number is formatted twice to
    /// tell it from a string. Allocates above 1,024 bytes of attributes. [`log!`](crate::log!) is
    /// faster, and supports all value types.
    pub fn log_values(
        &self,
        severity: Severity,
        text: impl AsRef<[u8]>,
        attributes: &[(&str, &dyn Display)],
    ) -> Result<(), Code> {
        if !self.is_enabled(severity) {
            return Ok(());
        }
        if attributes.iter().any(|(name, _)| name.starts_with(RESERVED_PREFIX)) {
            return self.refuse_as_invalid();
        }
        let mut fields = FieldsBuf::default();
        if self.sends_types() {
            let mut scratch = Text::default();
            for (name, value) in attributes {
                fields.push(name, typed(*value, &mut scratch));
            }
        } else {
            for (name, value) in attributes {
                fields.push_formatted(name, format_args!("{value}"));
            }
        }
        let body = Structured { fields: fields.fields(), time: None, text: text.as_ref() };
        self.log_fields(severity, None, body, false)
    }

    /// Formats a message and logs it: `logger.write(Severity::Info, format_args!("{x} of {y}"))`.
    ///
    /// A message over 1,024 bytes allocates. Argument names are not
    /// visible here, so use the macros for arguments that `redact` should hide.
    pub fn write(&self, severity: Severity, text: fmt::Arguments<'_>) -> Result<(), Code> {
        if !self.is_enabled(severity) {
            return Ok(());
        }
        if let Some(plain) = text.as_str() {
            return self.log_text(severity, plain.as_bytes());
        }
        let Some(route) = self.call_filter().route(severity, &Label::default) else {
            return Ok(());
        };
        let mut message = Text::default();
        if message.write_fmt(text).is_err() || !message.is_whole() {
            return self.refuse_as_invalid();
        }
        let body = Structured { text: message.as_bytes(), ..Structured::default() };
        self.log_routed(route, None, body, false)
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

    /// Returns the number of this client's records that `site.rate_max` has suppressed.
    pub fn suppressed_records(&self) -> u64 {
        let process = self.writer.core.fork_chain().process();
        process.map_or(0, |process| process.registry().suppressed().values().sum())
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
    fn push(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        attributes: &[(&str, &[u8])],
        text: &[u8],
    ) -> Result<(), Code> {
        if has_reserved_name(attributes) {
            return self.refuse_as_invalid();
        }
        let Some(route) = self.call_filter().route(severity, &|| label_of(attributes)) else {
            return Ok(());
        };
        let body = Tagged::untagged(Structured { text, ..Default::default() });
        self.writer.push_routed(route, key, attributes, body, Caller::Application)
    }

    #[inline(always)]
    fn call_filter(&self) -> CallFilter<'_> {
        CallFilter { writer: &self.writer }
    }

    #[inline(always)]
    fn site_writer<'a>(&'a self, envelope: Envelope<'a>) -> SiteWriter<'a> {
        SiteWriter { writer: &self.writer, envelope }
    }
}

/// Logging methods that take a format string and its arguments, for macros and bindings. The caller
/// must first check that the severity is enabled.
#[doc(hidden)]
impl Logger {
    /// As [`SiteWriter::log_site_formatted`], for a call without a key.
    #[inline]
    pub fn log_site_formatted<const N: usize>(
        &self,
        severity: Severity,
        site: &Site,
        message: fmt::Arguments<'_>,
        values: [Argument<'_>; N],
    ) -> Result<(), Code> {
        self.site_writer(Envelope::default()).log_site_formatted(severity, site, message, values)
    }

    /// Returns the writer for a macro call with the partitioning key `key`.
    #[inline]
    pub fn keyed<'a>(&'a self, key: &'a (impl AsRef<[u8]> + ?Sized)) -> SiteWriter<'a> {
        self.site_writer(Envelope { key: Some(key.as_ref()), ..Envelope::default() })
    }

    /// Formats `message` on the calling thread and logs it, without registering `site` as a call
    /// site. As in [`Logger::log_site_formatted`], `values[0]` is a dummy, and the remaining values
    /// are the call's named arguments and attributes.
    pub fn log_formatted<const N: usize>(
        &self,
        severity: Severity,
        site: &Descriptor<'_>,
        message: fmt::Arguments<'_>,
        values: [Argument<'_>; N],
    ) -> Result<(), Code> {
        let label = || Label::of_descriptor(site, b"");
        let Some(route) = self.call_filter().route(severity, &label) else { return Ok(()) };
        self.site_writer(Envelope::default()).expand_formatted(route, site, message, values)
    }

    /// For language bindings: logs a format string that is known only at run time, with its
    /// arguments `values`. `dialect` is the syntax of the format, and `decimal_point` the decimal
    /// separator for `printf` formats. Formatting is left to the batcher if possible.
    pub fn log_format(
        &self,
        severity: Severity,
        (dialect, format, decimal_point): (Dialect, &[u8], &[u8]),
        location: Location<'_>,
        values: &[Argument<'_>],
    ) -> Result<(), Code> {
        static UNNAMED: [&str; ARGUMENTS_MAX] = [""; _];
        let arguments = values.len();
        let names = match UNNAMED.get(..arguments) {
            Some(names) => names,
            None => &vec![""; arguments],
        };
        let descriptor = Descriptor { dialect, format, arguments, names, location, flags: 0 };
        let envelope = Envelope { decimal_point, ..Envelope::default() };
        let mut split = Split::<ARGUMENTS_MAX>::new();
        if split.fill(values).is_some()
            && let Some(id) = descriptor.register_dynamic(split.kinds())
        {
            if decimal_point == POINT
                && Handle(self.writer.key).log_registered(severity, id, split.raw())
            {
                return Ok(());
            }
            return self.site_writer(envelope).log_registered(severity, id, split.raw());
        }
        self.log_described(severity, &descriptor, values, envelope)
    }

    /// Logs a statement as the ID of its registered call site and its unformatted `values`.
    #[inline(never)]
    pub fn log_registered(
        &self,
        severity: Severity,
        id: SiteId,
        values: &[Raw<'_>],
    ) -> Result<(), Code> {
        self.site_writer(Envelope::default()).log_registered(severity, id, values)
    }

    /// Applies the level directives and the rate limit to a call of the registered call site `id`.
    /// Returns `None` if it is discarded. Otherwise, pass the result to [`Logger::log_enveloped`].
    #[inline]
    pub fn route_site(&self, severity: Severity, id: SiteId) -> Option<Route> {
        self.call_filter().route_site(severity, id)
    }

    /// Like [`Logger::route_site`], for an event of another framework, whose `values` name its
    /// logger. `is_hidden` selects [`Logger::route_hidden`].
    pub fn route_event(
        &self,
        severity: Severity,
        id: SiteId,
        values: impl Values,
        is_hidden: bool,
    ) -> Option<Route> {
        let label = || Label::of_event(id, |at| values.bytes(at));
        match is_hidden {
            true => self.call_filter().route_hidden(severity, label()),
            false => self.call_filter().route(severity, &label),
        }
    }

    /// Logs the unformatted `values` of the registered call site `id`, for a call that this logger
    /// has routed.
    pub fn log_enveloped(
        &self,
        route: Route,
        id: SiteId,
        values: impl Values,
        envelope: Envelope<'_>,
    ) -> Result<(), Code> {
        self.site_writer(envelope).push(route, id, values)
    }

    /// Formats the message of `descriptor` with `values` on the calling thread, and logs it. The
    /// descriptor is not registered as a call site.
    pub fn log_described(
        &self,
        severity: Severity,
        descriptor: &Descriptor<'_>,
        values: &[Argument<'_>],
        envelope: Envelope<'_>,
    ) -> Result<(), Code> {
        let label = || match envelope.time {
            Some(_) => Label::of_described_event(descriptor, values),
            None => Label::of_descriptor(descriptor, b""),
        };
        let route = match envelope.is_hidden {
            true => self.call_filter().route_hidden(severity, label()),
            false => self.call_filter().route(severity, &label),
        };
        let Some(route) = route else { return Ok(()) };
        self.site_writer(envelope).expand(route, descriptor, values)
    }
}

/// Logging methods that take an already formatted message, for bindings and framework adapters.
#[doc(hidden)]
impl Logger {
    /// For bindings: logs a message with typed attributes and an optional partitioning `key`.
    ///
    /// `is_adapter` says that the record comes from a logging framework, whose caller never sees an
    /// error. It is then truncated if it is oversized, and waits for room unless `ring.full` is
    /// set.
    pub fn log_fields(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        body: Structured<'_>,
        is_adapter: bool,
    ) -> Result<(), Code> {
        let Some(route) = self.route_fields(severity, body.fields) else { return Ok(()) };
        self.log_routed(route, key, body, is_adapter)
    }

    /// Like [`Logger::route_from`], for a call whose origin is among its attributes.
    #[inline]
    pub fn route_fields(&self, severity: Severity, fields: Fields<'_>) -> Option<Route> {
        if !self.is_enabled(severity) {
            return None;
        }
        self.call_filter().route(severity, &|| Label::of_attributes(fields))
    }

    /// For language bindings: like [`Logger::log_fields`], but copies `attributes` straight to the
    /// ring, and allocates only to truncate a record. The caller must check the level. Array and
    /// map values must come from a `FieldsBuf`, which limits their depth.
    ///
    /// `time` is an explicit timestamp in Unix nanoseconds, for a record that is forwarded from
    /// another logging framework. Such a record is treated as with `is_adapter`.
    pub fn log_borrowed(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        time: Option<u64>,
        text: &[u8],
        attributes: &[(&str, Value<'_>)],
    ) -> Result<(), Code> {
        let Some(body) = Borrowed::new(attributes, time, text) else {
            return self.refuse_as_invalid();
        };
        let label = || Label::of_attributes(attributes.iter().map(|it| (it.0.as_bytes(), it.1)));
        let Some(route) = self.call_filter().route(severity, &label) else { return Ok(()) };
        self.writer.push_borrowed(route, key, body)
    }

    /// Applies the level directives and the rate limit to a call from `origin` (logger name, module
    /// and source file), with the given source line and message template. Pass an empty string or 0
    /// for anything unknown.
    ///
    /// Returns `None` if the call is discarded. Otherwise, pass the result to
    /// [`Logger::log_routed`].
    pub fn route_from(
        &self,
        severity: Severity,
        origin: Origin<'_>,
        (line, template): (u32, &[u8]),
    ) -> Option<Route> {
        self.call_filter().route(severity, &|| Label::of_call(origin, line, template))
    }

    /// Like [`Logger::route_from`], for a *hidden* event: one that the application's levels in its
    /// framework would discard, and that the framework passes on only for logdrive. It is logged if
    /// `logdrive level` has enabled it, and otherwise goes at most to the flight recorder.
    pub fn route_hidden(
        &self,
        severity: Severity,
        origin: Origin<'_>,
        (line, template): (u32, &[u8]),
    ) -> Option<Route> {
        self.call_filter().route_hidden(severity, Label::of_call(origin, line, template))
    }

    /// Logs a message with typed attributes that has already passed the per-logger levels and the
    /// rate limit. `route` must be the result of that check, from this logger's `route_from`.
    ///
    /// As in [`Logger::log_fields`], `key` is the partitioning key, and `is_adapter` says that the
    /// record comes from a logging framework.
    pub fn log_routed(
        &self,
        route: Route,
        key: Option<&[u8]>,
        body: Structured<'_>,
        is_adapter: bool,
    ) -> Result<(), Code> {
        self.log_tagged(route, key, body, is_adapter, Tag::default())
    }

    /// Like [`Logger::log_routed`], with a `tag` that names the call site without sending it.
    pub fn log_tagged(
        &self,
        route: Route,
        key: Option<&[u8]>,
        body: Structured<'_>,
        is_adapter: bool,
        tag: Tag,
    ) -> Result<(), Code> {
        if body.fields.pairs().any(|(name, _)| is_refused(name)) {
            return self.refuse_as_invalid();
        }
        self.writer.push_routed(route, key, &[], Tagged { body, tag }, caller(is_adapter))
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
            true => self.call_filter().route(severity, &|| label_of(attributes)),
            false => Some(Route { severity, stream: self.writer.stream }),
        };
        let Some(route) = route else { return Ok(std::ptr::null_mut()) };
        let room = self.writer.claim(route, attributes, bytes_max)?;
        CLAIMED_ROUTE.set(Some(route));
        Ok(room)
    }

    /// Logs a message that the caller has written directly into the ring. `room` is the address
    /// that [`Logger::claim`] returned when it reserved the space, and `bytes` is the message
    /// length.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if `room` is not this thread's current reservation, if the arena that held
    /// it was lost, or if `bytes` exceeds the reserved size. `Closed` if the client is closed.
    pub fn commit(&self, room: *const u8, bytes: usize) -> Result<(), Code> {
        let core = &self.writer.core;
        if core.finish_recorded(room, Some(bytes)) {
            return Ok(());
        }
        core.offer(Caller::Application, |ring_writer| ring_writer.finish(room, Some(bytes)))
            .inspect_err(|code| core.forget_if_closed(*code, room))?;
        if let Some(route) = CLAIMED_ROUTE.get() {
            core.finish_call(route);
        }
        Ok(())
    }

    /// Releases the ring space that `claim` reserved at the address `room`, without logging a
    /// record. As with [`Logger::commit`], the error is `InvalidArgument` if `room` is not this
    /// thread's current reservation, and `Closed` if the client is closed.
    pub fn discard(&self, room: *const u8) -> Result<(), Code> {
        let core = &self.writer.core;
        if core.finish_recorded(room, None) {
            return Ok(());
        }
        core.offer(Caller::Application, |ring_writer| ring_writer.finish(room, None))
            .inspect_err(|code| core.forget_if_closed(*code, room))
    }

    /// Counts a call with invalid arguments as a refused record, and returns its error.
    #[cold]
    pub fn refuse_as_invalid(&self) -> Result<(), Code> {
        self.writer.refuse(Refusal::Invalid)
    }

    /// Counts a record that was logged from inside another log call.
    #[cfg(any(feature = "log", feature = "tracing", feature = "slog"))]
    #[cold]
    pub(crate) fn refuse_as_reentrant(&self) {
        // There is no caller to return the error to.
        let _counted = self.writer.refuse(Refusal::Reentrant);
    }
}

/// The client's levels and options, for bindings and framework adapters.
#[doc(hidden)]
impl Logger {
    /// Returns whether a call of this severity from `origin` (logger name, module and source file)
    /// is enabled by the level directives, by a destination with its own level, or by the flight
    /// recorder.
    pub fn is_enabled_for(&self, severity: Severity, origin: Origin<'_>) -> bool {
        let levels = &self.writer.core.levels;
        levels.floor.min(levels.recorder).allows(severity)
            || self.call_filter().directives_enable(severity, origin)
    }

    /// Returns whether any record may include a span with this `severity` from `origin`.
    #[cfg(feature = "tracing")]
    pub(crate) fn keeps_span(&self, severity: Severity, origin: Origin<'_>) -> bool {
        self.is_enabled(severity)
            && (self.is_enabled_for(severity, origin)
                || self.writer.core.levels.enables_without_override(severity, origin))
    }

    /// Returns whether the record of a call that takes `route` may include the name and fields of a
    /// span with this `severity` from `origin`.
    #[cfg(feature = "tracing")]
    pub(crate) fn shows_span(&self, route: Route, severity: Severity, origin: Origin<'_>) -> bool {
        self.call_filter().shows_span(route, severity, origin)
    }

    /// Returns whether the decision to log a call of this severity depends on its logger name or
    /// source location. If it does not, the caller can pass empty values for them to
    /// [`Logger::route_from`].
    #[inline(always)]
    pub fn needs_origin(&self, severity: Severity) -> bool {
        self.call_filter().needs_origin(severity)
    }

    /// Returns the application's directives, without the override of `logdrive level`.
    pub fn directives(&self) -> Directives {
        self.writer.core.levels.directives()
    }

    /// Replaces the client's per-logger level rules, and its default level if `directives` has one.
    /// Returns `false` without any change if the rules are new and the client has already used
    /// 1,024 different sets of rules.
    #[must_use]
    pub fn set_directives(&self, directives: &Directives) -> bool {
        self.writer.core.levels.set_directives(directives)
    }

    /// Calls `notify` with the client's level thresholds, once now and again whenever they change.
    /// The callback runs on the thread that made the change.
    pub fn watch_levels(&self, notify: Box<dyn Fn(Thresholds) + Send + Sync>) {
        self.writer.core.levels.watch(notify);
    }

    /// Returns the level directives that the `logdrive level` command has set, which are empty if
    /// there are none. Background threads normally track the command's control file. If they are
    /// not running, this reads the file itself, and starts them if it has a change.
    pub fn level_override(&self) -> Directives {
        self.writer.core.poll_control();
        self.known_override()
    }

    /// Like [`Logger::level_override`], but never starts a thread.
    pub fn read_level_override(&self) -> Directives {
        if !self.writer.core.fork_chain().has_threads() {
            self.writer.core.read_control();
        }
        self.known_override()
    }

    fn known_override(&self) -> Directives {
        self.writer.core.levels.override_directives()
    }

    /// Returns the lowest severity that the flight recorder keeps.
    pub fn recorder_threshold(&self) -> Threshold {
        self.writer.core.levels.recorder
    }

    /// Makes `framework` follow `logdrive level` for as long as it exists. Its runtime must call
    /// [`Logger::level_override`] periodically.
    pub fn add_polled_framework(&self, framework: &Arc<dyn Framework>) {
        self.writer.core.levels.gate.mark_framework();
        self.writer.core.frameworks.add(framework, &self.known_override());
    }

    /// Makes `framework` follow `logdrive level` for as long as it exists. This starts a thread if
    /// the client has none.
    pub fn add_framework(&self, framework: &Arc<dyn Framework>) {
        self.add_polled_framework(framework);
        self.writer.core.fork_chain().start_control_watch();
    }

    /// Notes that a framework has a logger or call site with this `origin`. `logdrive level`
    /// reports the rules that match none.
    pub fn note_origin(&self, origin: Origin<'_>) {
        self.writer.core.note_label(&Label::of_origin(origin));
    }

    /// For the C library: makes `logdrive level` lower this entry of the level table together with
    /// the client's gate.
    pub fn link_gate(&self, table_index: u16) {
        self.writer.core.levels.gate.link(table_index);
    }

    /// Returns the levels that the `logdrive level` command has set for the application that
    /// `config` describes, or an empty set. Unlike [`Logger::level_override`], this needs no
    /// running client.
    pub fn level_override_for(config: &Config) -> Directives {
        config.settings().ok().and_then(|it| Overrides::current(&it).level).unwrap_or_default()
    }

    /// Returns the rules and the default level of the `logdrive level` override, if there is one.
    /// This does not allocate.
    #[cfg(any(feature = "log", feature = "tracing"))]
    pub(super) fn override_parts(&self) -> Option<(&Directives, Option<Threshold>)> {
        self.writer.core.levels.override_parts()
    }

    /// Returns whether the `logdrive level` command has enabled `severity` for `origin`.
    #[cfg(feature = "tracing")]
    pub(super) fn override_enables(&self, severity: Severity, origin: Origin<'_>) -> bool {
        self.writer.core.levels.override_enables(severity, origin)
    }

    /// Returns the lowest severity that a temporary level or the flight recorder wants.
    #[cfg(feature = "tracing")]
    pub(super) fn lowest_hidden(&self) -> Threshold {
        let recorder = self.recorder_threshold();
        let Some((rules, default)) = self.override_parts() else { return recorder };
        [rules.lowest(), default].into_iter().flatten().fold(recorder, Threshold::min)
    }

    /// Starts the background threads, which otherwise start with the first record. They are needed
    /// to notice changes that the `logdrive level` command makes.
    pub fn start_threads(&self) {
        self.writer.core.start_threads();
    }

    /// For each call site that has exceeded the rate limit `site.rate_max`, logs a record now with
    /// the number of suppressed calls. This is for a binding whose process exits without closing
    /// the client.
    pub fn summarize_suppressed(&self) {
        if let Some(process) = self.writer.core.fork_chain().process() {
            process.registry().summarize_suppressed(true);
        }
    }

    /// For bindings that format messages themselves: whether to add the format as the attribute
    /// `template`.
    pub fn sends_templates(&self) -> bool {
        self.writer.core.sends_templates
    }

    /// For bindings: whether the output keeps the types of attributes.
    pub fn sends_types(&self) -> bool {
        self.writer.core.sends_types
    }

    /// For adapters: whether a `layout` shows the source location, so that records need it.
    pub fn shows_location(&self) -> bool {
        self.writer.core.fork_chain().settings().has_layout(Layout::shows_location)
    }

    /// For adapters: whether a `layout` shows the thread, so that records need its name.
    pub fn shows_thread(&self) -> bool {
        self.writer.core.fork_chain().settings().has_layout(Layout::shows_thread)
    }

    /// For adapters: whether a destination writes the line of a framework's formatter as it is.
    /// Such a record then needs the attribute `logdrive.line`.
    pub fn writes_lines(&self) -> bool {
        self.writer.core.writes_lines
    }

    /// For bindings: the names in the `redact` option.
    pub fn redacted_names(&self) -> Option<&Names> {
        self.writer.core.redacted.as_ref()
    }

    /// Returns the ID of the logger's stream, for code such as the sidecar that builds records
    /// itself instead of calling the logger.
    pub fn stream_id(&self) -> StreamId {
        self.writer.stream
    }

    /// For language bindings: returns this logger, reachable on the fast path through `handle`. The
    /// number must never stand for another logger, and its top byte must not be 0x1f.
    #[must_use]
    pub fn with_handle(mut self, handle: Handle) -> Self {
        self.writer.key = handle.0;
        self
    }
}

fn caller(is_adapter: bool) -> Caller {
    if is_adapter { Caller::Adapter } else { Caller::Application }
}

fn label_of<'a>(attributes: &[(&'a str, &'a [u8])]) -> Label<'a> {
    Label::of_attributes(writer::as_values(attributes))
}

fn has_reserved_name(attributes: &[(&str, &[u8])]) -> bool {
    attributes.iter().any(|(name, _)| is_reserved(name.as_bytes()))
}

#[cfg(test)]
impl Logger {
    /// Returns the number of chunks that the client's rings hold.
    pub(crate) fn used_chunks(&self) -> u32 {
        let process = self.writer.core.fork_chain().process();
        process.map_or(0, |process| process.registry().arena().used_chunks())
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::client::lifecycle::fork_chain::ForkChain;

    #[test]
    fn a_record_below_the_configured_level_is_neither_logged_nor_refused() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!(
            "receivers://127.0.0.1:9/topic?warnings=false&ring.dir={}",
            dir.path().display()
        );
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
}
