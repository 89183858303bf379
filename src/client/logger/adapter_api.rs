//! The way into a logger for language bindings and framework adapters.
//!
//! Most calls have two steps, so that the caller builds only records that are wanted: a `route`
//! method applies the level directives and the rate limit, and a `write` method takes its result.
//! A `log` method does both.
//!
//! | The caller has | Methods |
//! |---|---|
//! | A message and encoded attributes | `route` or `route_fields`, then `write_message` |
//! | A registered call site and raw values | `route_site` or `route_event`, then `write_values` |
//! | A composed descriptor and raw values | `route`, then `write_composed` or `write_packed` |
//! | A message and a list of attributes | `log_borrowed` |
//! | A format that may be registered | `log_format` |
//! | A descriptor that cannot be registered | `log_described` |
//! | A formatter that writes in place | `claim`, then `finish_claim` |

use std::cell::Cell;

use crate::client::logger::Logger;
use crate::client::logger::borrowed::Borrowed;
use crate::client::logger::formatters::FormatterControl;
use crate::client::logger::handle::Handle;
use crate::client::logger::lent_console::{self, ConsoleLines};
use crate::client::logger::level_control::LevelControl;
use crate::client::logger::options::RecordOptions;
use crate::client::logger::route::Route;
use crate::client::logger::site_writer::{Envelope, Split};
use crate::client::logger::writer::{Message, has_reserved_name, label_of};
use crate::primitives::error::Code;
use crate::primitives::ids::StreamId;
use crate::record::directives::Origin;
use crate::record::site::label::Label;
use crate::record::site::{Descriptor, Dialect, Location, PackedBody, Raw, SiteId, Values};
use crate::record::statement::{Argument, POINT};
use crate::record::tag::{Tag, Tagged};
use crate::record::value::{Fields, Value};
use crate::record::{Severity, Structured};
use crate::ring::{Refusal, RingWriter};

/// The maximum number of arguments for which `AdapterApi::log_format` leaves formatting to the
/// batcher. A call with more is formatted on the calling thread.
const ARGUMENTS_MAX: usize = 16;

thread_local! {
    /// The severity and stream of the thread's latest `AdapterApi::claim`.
    static CLAIMED_ROUTE: Cell<Option<Route>> = const { Cell::new(None) };
}

/// Where a call comes from. Anything unknown is empty or 0.
#[derive(Clone, Copy, Default)]
pub struct Call<'a> {
    /// The logger name, module and source file.
    pub origin: Origin<'a>,
    /// The source line.
    pub line: u32,
    /// The message template.
    pub template: &'a [u8],
    /// Whether the application's levels in its framework would discard the event, which is passed
    /// on only for logdrive. It is logged if `logdrive level` has enabled it, and otherwise goes at
    /// most to the flight recorder.
    pub is_hidden: bool,
}

/// A logger as bindings and adapters use it. The caller first checks [`Logger::is_enabled`].
#[derive(Clone, Copy)]
pub struct AdapterApi<'l> {
    logger: &'l Logger,
}

impl<'l> AdapterApi<'l> {
    /// Returns the adapter API of `logger`.
    #[inline(always)]
    pub fn of(logger: &'l Logger) -> Self {
        Self { logger }
    }

    /// Returns `logger`, reachable on the fast path through `handle`. The number must never stand
    /// for another logger, and its top byte must not be 0x1f.
    #[must_use]
    pub fn with_handle(mut logger: Logger, handle: Handle) -> Logger {
        logger.writer.key = handle.0;
        logger
    }

    /// Returns the options that decide what a record contains.
    #[inline]
    pub fn options(self) -> &'l RecordOptions {
        &self.logger.writer.core.options
    }

    /// Returns the client's levels.
    #[inline]
    pub fn levels(self) -> LevelControl<'l> {
        LevelControl { writer: &self.logger.writer }
    }

    /// Returns the destinations of an adapter's formatter.
    pub fn formatter(self) -> FormatterControl<'l> {
        FormatterControl { writer: &self.logger.writer }
    }

    /// Runs `log`, which logs at most one record of this `severity`. Returns the lines that the
    /// caller must write, if it has borrowed the console with `lend_console`.
    pub fn with_lent_console(self, severity: Severity, log: &mut dyn FnMut()) -> ConsoleLines {
        let core = &self.logger.writer.core;
        lent_console::lend(core.fork_chain(), &core.levels, severity, log)
    }

    /// Returns the ID of the logger's stream, for code such as the sidecar that builds records
    /// itself instead of calling the logger.
    #[inline]
    pub fn stream_id(self) -> StreamId {
        self.logger.writer.stream
    }

    /// Returns whether the decision to log a call of this severity depends on its logger name or
    /// source location. If it does not, the caller can pass an empty [`Call`] to
    /// [`AdapterApi::route`].
    #[inline(always)]
    pub fn needs_origin(self, severity: Severity) -> bool {
        self.logger.call_filter().needs_origin(severity)
    }

    /// Applies the level directives and the rate limit to `call`. Returns `None` to discard it.
    #[inline]
    pub fn route(self, severity: Severity, call: Call<'_>) -> Option<Route> {
        let label = || Label::of_call(call.origin, call.line, call.template);
        self.route_labelled(severity, &label, call.is_hidden)
    }

    /// Like [`AdapterApi::route`]. If only a temporary level of its logger hides the call, this
    /// asks `is_exempt` whether the application has set that logger's level since, which wins.
    #[inline]
    pub fn route_exempting(
        self,
        severity: Severity,
        call: Call<'_>,
        is_exempt: &dyn Fn() -> bool,
    ) -> Option<Route> {
        if call.is_hidden || !self.needs_origin(severity) {
            return self.route(severity, call);
        }
        let label = Label::of_call(call.origin, call.line, call.template);
        self.logger.call_filter().route_exempting(severity, label, is_exempt)
    }

    /// Like [`AdapterApi::route`], for a call that only the flight recorder may keep, whatever
    /// `logdrive level` has enabled.
    pub fn route_to_recorder(self, severity: Severity, origin: Origin<'_>) -> Option<Route> {
        self.logger.call_filter().route_to_recorder(severity, origin)
    }

    /// Ships the flight recorder's records as an ERROR with this `tag` would, without logging one.
    pub fn ship_trail(self, tag: Tag) {
        let route = Route { severity: Severity::Error, stream: self.logger.writer.stream };
        self.logger.writer.ship_trail_if_error(route, tag, |_| {});
    }

    /// Like [`AdapterApi::route`], for a call whose origin is among its attributes.
    #[inline]
    pub fn route_fields(self, severity: Severity, fields: Fields<'_>) -> Option<Route> {
        if !self.logger.is_enabled(severity) {
            return None;
        }
        self.logger.call_filter().route(severity, &|| Label::of_attributes(fields))
    }

    /// Like [`AdapterApi::route`], for a call of the registered call site `id`.
    #[inline]
    pub fn route_site(self, severity: Severity, id: SiteId) -> Option<Route> {
        self.logger.call_filter().route_site(severity, id)
    }

    /// Like [`AdapterApi::route_site`], for an event of another framework, whose `values` name its
    /// logger. See [`Call::is_hidden`].
    pub fn route_event(
        self,
        severity: Severity,
        id: SiteId,
        values: impl Values,
        is_hidden: bool,
    ) -> Option<Route> {
        let label = || Label::of_event(id, |at| values.bytes(at));
        self.route_labelled(severity, &label, is_hidden)
    }

    /// Logs a message with typed attributes, for a call that this logger has routed. `key` is the
    /// partitioning key, and `tag` names the call site without sending it.
    #[inline]
    pub fn write_message(
        self,
        route: Route,
        key: Option<&[u8]>,
        body: Structured<'_>,
        tag: Tag,
    ) -> Result<(), Code> {
        self.logger.writer.push_fields(
            route,
            key,
            Tagged { body, tag },
            Message::with_time(body.time),
        )
    }

    /// Like [`AdapterApi::write_message`], for an adapter that has renamed its reserved attributes.
    #[cfg(any(feature = "log", feature = "tracing", feature = "slog"))]
    pub(crate) fn write_unreserved(
        self,
        route: Route,
        body: Structured<'_>,
        tag: Tag,
    ) -> Result<(), Code> {
        self.logger.writer.push_routed(route, None, &[], Tagged { body, tag }, Message::Text)
    }

    /// Logs the unformatted `values` of the registered call site `id`, for a call that this logger
    /// has routed.
    pub fn write_values(
        self,
        route: Route,
        id: SiteId,
        values: impl Values,
        envelope: Envelope<'_>,
    ) -> Result<(), Code> {
        self.logger.site_writer(envelope).push(route, id, values)
    }

    /// Logs an adapter's record as the `values` of the composed descriptor `id`, for a call that
    /// this logger has routed. `time` is the event's, in Unix nanoseconds. The other arguments are
    /// as for [`AdapterApi::write_message`].
    pub fn write_composed(
        self,
        route: Route,
        id: SiteId,
        values: &[Raw<'_>],
        key: Option<&[u8]>,
        time: u64,
        tag: Tag,
    ) -> Result<(), Code> {
        let envelope = Envelope { key, time: Some(time), ..Envelope::default() };
        self.logger.site_writer(envelope).push_composed(route, id, values, tag)
    }

    /// Like [`AdapterApi::write_composed`]. `packed` has one little-endian word per value, which is
    /// a number or a text's length, and then the texts.
    pub fn write_packed(
        self,
        route: Route,
        id: SiteId,
        packed: &[u8],
        key: Option<&[u8]>,
        time: u64,
        tag: Tag,
    ) -> Result<(), Code> {
        let Some(body) = PackedBody::new(id, packed, time) else { return self.refuse_as_invalid() };
        let envelope = Envelope { key, time: Some(time), ..Envelope::default() };
        self.logger.site_writer(envelope).push_packed(route, id, body, tag)
    }

    /// Logs a message, and copies `attributes` straight to the ring. It allocates only to truncate
    /// a record. Array and map values must come from a `FieldsBuf`, which limits their depth.
    ///
    /// `time` is an explicit timestamp in Unix nanoseconds, for a record that is forwarded from
    /// another logging framework.
    pub fn log_borrowed(
        self,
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
        let Some(route) = self.logger.call_filter().route(severity, &label) else { return Ok(()) };
        self.logger.writer.push_borrowed(route, key, body)
    }

    /// Logs a format string that is known only at run time, with its arguments `values`. `dialect`
    /// is the syntax of the format, and `decimal_point` the decimal separator for `printf` formats.
    /// Formatting is left to the batcher if possible.
    pub fn log_format(
        self,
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
                && Handle(self.logger.writer.key).log_registered(severity, id, split.raw())
            {
                return Ok(());
            }
            return self.logger.site_writer(envelope).log_registered(severity, id, split.raw());
        }

        self.log_described(severity, &descriptor, values, envelope)
    }

    /// Formats the message of `descriptor` with `values` on the calling thread, and logs it. The
    /// descriptor is not registered as a call site.
    pub fn log_described(
        self,
        severity: Severity,
        descriptor: &Descriptor<'_>,
        values: &[Argument<'_>],
        envelope: Envelope<'_>,
    ) -> Result<(), Code> {
        let label = || match envelope.time {
            Some(_) => Label::of_described_event(descriptor, values),
            None => Label::of_descriptor(descriptor, b""),
        };

        let route = self.route_labelled(severity, &label, envelope.is_hidden);
        let Some(route) = route else { return Ok(()) };
        self.logger.site_writer(envelope).expand(route, descriptor, values)
    }

    /// Reserves up to `bytes_max` bytes in the ring for a message, and returns their address. It is
    /// null if a level directive or the rate limit rejects the record.
    ///
    /// The caller writes through the pointer, and then calls [`AdapterApi::finish_claim`] on the
    /// same thread. Until then, the thread's other records are refused as `Reentrant`. The space
    /// stays valid even if the client is closed, but a forked child must not use it.
    ///
    /// # Errors
    ///
    /// As for [`Logger::log`]. `RecordTooLarge` is also returned if the record does not fit one 16
    /// KiB chunk of the ring, or if the thread shares its ring with others. That error is not
    /// counted as a refusal, because [`Logger::log_with`] may still accept the record.
    pub fn claim(
        self,
        severity: Severity,
        attributes: &[(&str, &[u8])],
        bytes_max: usize,
    ) -> Result<*mut u8, Code> {
        if has_reserved_name(attributes) {
            return self.refuse_as_invalid().map(|()| std::ptr::null_mut());
        }

        let route = if self.logger.is_enabled(severity) {
            self.logger.call_filter().route(severity, &|| label_of(attributes))
        } else {
            Some(Route { severity, stream: self.logger.writer.stream })
        };

        let Some(route) = route else { return Ok(std::ptr::null_mut()) };
        let room = self.logger.writer.claim(route, attributes, bytes_max)?;
        CLAIMED_ROUTE.set(Some(route));
        Ok(room)
    }

    /// Ends the reservation that [`AdapterApi::claim`] made at `room`. Logs its first `bytes` bytes
    /// as the message, or no record if that is `None`.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if `room` is not this thread's current reservation, if the arena that held
    /// it was lost, or if `bytes` exceeds the reserved size. `Closed` if the client is closed.
    pub fn finish_claim(self, room: *const u8, bytes: Option<usize>) -> Result<(), Code> {
        let core = &self.logger.writer.core;
        if core.finish_recorded(room, bytes) {
            return Ok(());
        }

        let mut is_finished = false;
        let finish = |ring_writer: &mut RingWriter| {
            is_finished = ring_writer.finish(room, bytes).is_ok();
            Ok(())
        };
        core.offer(finish).inspect_err(|code| core.forget_if_closed(*code, room))?;
        if !is_finished && !core.finish_in_earlier_run(room, bytes) {
            return self.refuse_as_invalid();
        }

        if bytes.is_some()
            && let Some(route) = CLAIMED_ROUTE.get()
        {
            core.finish_call(route);
        }
        Ok(())
    }

    /// Counts a call with invalid arguments as a refused record, and returns its error.
    #[cold]
    pub fn refuse_as_invalid(self) -> Result<(), Code> {
        self.logger.writer.refuse(Refusal::Invalid)
    }

    /// Counts a record that was logged from inside another log call.
    #[cfg(any(feature = "log", feature = "tracing", feature = "slog"))]
    #[cold]
    pub(crate) fn refuse_as_reentrant(self) {
        // There is no caller to return the error to.
        let _counted = self.logger.writer.refuse(Refusal::Reentrant);
    }

    #[inline(always)]
    fn route_labelled<'a>(
        self,
        severity: Severity,
        label: &dyn Fn() -> Label<'a>,
        is_hidden: bool,
    ) -> Option<Route> {
        if is_hidden {
            self.logger.call_filter().route_hidden(severity, label())
        } else {
            self.logger.call_filter().route(severity, label)
        }
    }
}
