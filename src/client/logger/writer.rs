//! Writes formatted records to the calling thread's ring, with the attributes of their logger and
//! thread. An oversized record is truncated here.

use std::fmt::{self, Write as _};
use std::sync::Arc;

use crate::client::logger::borrowed::Borrowed;
use crate::client::logger::context::Context;
use crate::client::logger::route::Route;
use crate::client::logger::shared::{Caller, LoggerCore};
use crate::client::site::{Shortcut, outcome_of};
use crate::primitives::error::Code;
use crate::primitives::ids::StreamId;
use crate::record::context::{self, InContext, Section};
use crate::record::site::label::{self, LOGGER_NAME};
use crate::record::value::{Fields, FieldsBuf, Value};
use crate::record::{self, Body, Record, Severity, Structured, truncate};
use crate::ring::registry::{self, scope};
use crate::ring::{Producer, Refusal};

/// The longest formatted message that is written directly into the ring.
const FORMAT_BYTES_MAX: usize = 1024;
/// The size in bytes of the largest record that a log call redacts before truncating it, if
/// `redact` is set. Redaction comes first because truncation cuts out the middle of a value, and
/// could remove the name that identifies a secret near the end. For a larger record, truncation
/// instead keeps only the start of each value that it shortens.
const REDACT_BYTES_MAX: usize = 4 << 20;

/// Writes the records of one logger to the calling thread's ring.
///
/// The methods that end in `_at_once` are the fast path, which a log call tries first. If that
/// fails, the caller checks the levels and the rate limit, and passes the resulting severity and
/// stream to one of the other methods as a [`Route`].
#[derive(Clone)]
pub(super) struct RecordWriter {
    pub(super) core: Arc<LoggerCore>,
    pub(super) stream: StreamId,
    bound: Option<Arc<Bound>>,
}

/// The fields that a logger adds to its records, including its name.
struct Bound {
    context: Context,
    name_hash: u64,
}

/// The body of an already formatted record, together with its context.
type Formatted<'a> = InContext<'a, Structured<'a>>;

impl RecordWriter {
    pub(super) fn new(core: Arc<LoggerCore>, stream: StreamId) -> Self {
        Self { core, stream, bound: None }
    }

    /// Returns a writer that also adds the fields of `context` to each record.
    pub(super) fn with(&self, context: &Context) -> Self {
        let context = match &self.bound {
            Some(bound) => bound.context.with_fields(context.fields()),
            None => context.clone(),
        };
        let name_hash = label::hash(0, name_in(context.fields()));
        Self { bound: Some(Arc::new(Bound { context, name_hash })), ..self.clone() }
    }

    pub(super) fn name(&self) -> &[u8] {
        name_in(self.bound_fields())
    }

    #[inline(always)]
    pub(super) fn name_hash(&self) -> u64 {
        self.bound.as_ref().map_or(0, |bound| bound.name_hash)
    }

    #[inline(always)]
    fn bound_fields(&self) -> Fields<'_> {
        self.bound.as_ref().map(|bound| bound.context.fields()).unwrap_or_default()
    }

    /// Returns a `Shortcut`, through which a call of this `severity` can write directly to the
    /// thread's buffer on the fast path. Returns `None` if this logger adds its own attributes or
    /// name to each record, because the fast path cannot write them.
    #[inline(always)]
    pub(super) fn shortcut(&self, severity: Severity) -> Option<Shortcut> {
        let client = self.core.levels.direct_key(severity);
        self.bound.is_none().then_some(Shortcut { client, stream: self.stream.0 })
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

    /// Formats a message directly into the ring on the fast path. Returns `None` without logging if
    /// the record needs the slow path.
    ///
    /// Sets `fits` to `false` if the attempt to format into the ring has failed, for example
    /// because the message is too long. The slow path then need not repeat that attempt.
    #[inline(always)]
    pub(super) fn format_at_once(
        &self,
        severity: Severity,
        text: fmt::Arguments<'_>,
        fits: &mut bool,
    ) -> Option<Result<(), Code>> {
        let route = Route { severity, stream: self.stream };
        let pushed = self.shortcut(severity).and_then(|Shortcut { client, .. }| {
            registry::with_bound::<false>(client, self.stream, |producer, ticks| {
                let head = empty_record(route, ticks, &[], Section::EMPTY);
                format_in_place(producer, &head, text).is_ok_and(|is_written| {
                    *fits = is_written;
                    is_written
                })
            })
        });
        pushed.map(outcome_of)
    }

    /// Enables the fast path for the calling thread's later log calls to `stream`. This is skipped
    /// if the logger has its own attributes or if `severity` requires the slow path.
    fn bind_for_fast_path(&self, Route { severity, stream }: Route) {
        if self.shortcut(severity).is_some_and(|shortcut| shortcut.client != 0) {
            self.core.bind(stream);
        }
    }

    /// Logs a formatted record that has passed the levels and the rate limit, and adds the context
    /// attributes. `key` is the partitioning key. An oversized record is truncated if it comes from
    /// an adapter, or if the option `record.truncate` is set.
    #[inline(never)]
    pub(super) fn push_routed(
        &self,
        route: Route,
        key: Option<&[u8]>,
        attributes: &[(&str, &[u8])],
        body: Structured<'_>,
        caller: Caller,
    ) -> Result<(), Code> {
        self.in_context(|context| {
            let record = self.record(route, key, attributes, InContext { context, body });
            match self.must_truncate(&record, caller) {
                true => self.push_truncated(&record, caller),
                false => self.push_structured(&record, caller),
            }
        })
    }

    /// Logs a formatted record that has passed the levels and the rate limit, and copies its
    /// attributes straight from the caller to the ring. Only a record that must be truncated is
    /// first copied to a temporary buffer, and then logged with [`Self::push_routed`].
    #[inline(always)]
    pub(super) fn push_borrowed(
        &self,
        route: Route,
        key: Option<&[u8]>,
        body: Borrowed<'_>,
    ) -> Result<(), Code> {
        let Borrowed { attributes, time, text, .. } = body;
        let caller = if time.is_some() { Caller::Adapter } else { Caller::Application };
        self.in_context(|context| {
            let record = self.record(route, key, &[], InContext { context, body });
            if !self.must_truncate(&record, caller) {
                return self.push_checked(&record, caller);
            }
            let mut buffer = FieldsBuf::default();
            attributes.iter().for_each(|(name, value)| buffer.push(name, *value));
            let body = Structured { fields: buffer.fields(), time, text };
            self.push_routed(route, key, &[], body, caller)
        })
    }

    /// Formats a message and logs it with the severity and stream in `route`. It is formatted
    /// directly into the ring if possible, and otherwise on the heap. Pass `false` for `may_fit` to
    /// skip the first attempt, if the message is known to be too long for it.
    #[inline(always)]
    pub(super) fn format(
        &self,
        route: Route,
        text: fmt::Arguments<'_>,
        may_fit: bool,
    ) -> Result<(), Code> {
        let mut is_written = false;
        if may_fit {
            self.in_context(|context| {
                let head =
                    empty_record(route, self.core.fork_chain().clock().ticks(), &[], context);
                self.core.offer_to(route.stream, Caller::Application, false, |producer| {
                    is_written = format_in_place(producer, &head, text)?;
                    Ok(())
                })
            })?;
        }
        if is_written {
            self.bind_for_fast_path(route);
            self.core.finish_call(route);
            return Ok(());
        }
        let mut formatted = String::new();
        // A failing formatter is reported as an error instead of causing a panic.
        formatted.write_fmt(text).map_err(|_| Code::InvalidArgument)?;
        let body = Structured { text: formatted.as_bytes(), ..Structured::default() };
        self.push_routed(route, None, &[], body, Caller::Application)
    }

    /// Begins a record with the severity and stream in `route`, and reserves `bytes_max` bytes in
    /// the ring for its message. Returns the address of that space. The caller writes the message
    /// there and then calls `Logger::commit` or `Logger::discard`.
    #[inline(always)]
    pub(super) fn claim(
        &self,
        route: Route,
        attributes: &[(&str, &[u8])],
        bytes_max: usize,
    ) -> Result<*mut u8, Code> {
        let mut room = Err(Code::RecordTooLarge);
        self.in_context(|context| {
            let head =
                empty_record(route, self.core.fork_chain().clock().ticks(), attributes, context);
            self.core.offer_to(route.stream, Caller::Application, false, |producer| {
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
        .inspect_err(|code| {
            room.iter().for_each(|room| self.core.forget_if_closed(*code, *room))
        })?;
        room
    }

    /// Logs a record that exceeds `record.bytes_max`, after shortening its message and its own
    /// attributes. The context attributes are shortened too only if less than a quarter of
    /// `record.bytes_max` would otherwise remain for the rest.
    #[cold]
    fn push_truncated(
        &self,
        record: &Record<'_, Formatted<'_>>,
        caller: Caller,
    ) -> Result<(), Code> {
        let InContext { mut context, body: Structured { mut fields, time, text } } = record.body;
        let mut strings = FieldsBuf::default();
        if !record.attributes.is_empty() {
            record.attributes.iter().for_each(|it| strings.push(it.0, Value::String(it.1)));
            fields = strings.fields();
        }
        let with = |context, fields, text| {
            let body = InContext { context, body: Structured { fields, time, text } };
            Record { attributes: &[], body, ..*record }
        };
        let budget = |context| {
            let fixed_bytes = with(context, Fields::default(), &[]).encoded_bytes();
            self.encoded_bytes_max().saturating_sub(fixed_bytes)
        };
        let inherited = context.0.concat();
        let inherited = Fields::parse(&inherited).unwrap_or_default();
        let mut merged = FieldsBuf::unbounded();
        if budget(context) < self.encoded_bytes_max() / 4 {
            // The context becomes part of the record's own attributes, as it would in the reader.
            (fields, context) = (context::merge(fields, inherited, &mut merged), Section::EMPTY);
        }
        // The end of a value could hold a secret whose name is cut out, so redaction comes first.
        let names =
            self.core.redacted.as_ref().filter(|_| record.encoded_bytes() <= REDACT_BYTES_MAX);
        let redacted = names.map(|names| names.redacted(fields, inherited, text));
        let (fields, text) = redacted.as_ref().map_or((fields, text), |it| (it.0.fields(), &it.1));
        let keeps_end = redacted.is_some() || self.core.redacted.is_none();
        let short = truncate::fit(text, fields, budget(context), keeps_end);
        match &short {
            Some(short) => {
                self.push_structured(&with(context, short.attributes.fields(), &short.body), caller)
            }
            None => self.push_structured(record, caller),
        }
    }

    #[inline(never)]
    fn push_structured(
        &self,
        record: &Record<'_, Formatted<'_>>,
        caller: Caller,
    ) -> Result<(), Code> {
        self.push_checked(record, caller)
    }

    /// Writes a record to the thread's ring on the slow path, which also handles records that span
    /// chunks. The caller must have checked that no attribute name starts with the reserved
    /// `logdrive.`.
    #[inline(always)]
    fn push_checked<B: Body>(
        &self,
        record: &Record<'_, InContext<'_, B>>,
        caller: Caller,
    ) -> Result<(), Code> {
        self.core.offer_to(record.stream, caller, true, |producer| producer.push(record))?;
        let route = Route { severity: record.severity, stream: record.stream };
        if record.body.context.is_empty() {
            self.bind_for_fast_path(route);
        }
        self.core.finish_call(route);
        Ok(())
    }

    #[inline(always)]
    pub(super) fn record<'a, B>(
        &self,
        Route { severity, stream }: Route,
        key: Option<&'a [u8]>,
        attributes: &'a [(&'a str, &'a [u8])],
        body: B,
    ) -> Record<'a, B> {
        let ticks = self.core.fork_chain().clock().ticks();
        Record { severity, stream, ticks, key, attributes, body }
    }

    /// Calls `then` with the context attributes to add to a record, and returns its result. They
    /// are this logger's own, those of the thread's open scopes, and the thread's ID and name if
    /// `record.thread` is set.
    ///
    /// Returns `None` without calling `then` in a signal handler that has interrupted an update of
    /// the thread's scopes.
    #[inline(always)]
    pub(super) fn with_context<T>(&self, then: impl FnOnce(Section<'_>) -> Option<T>) -> Option<T> {
        scope::with_context(self.bound_fields(), self.core.sends_thread, then)
    }

    /// Calls `then`, which writes a record, with the context attributes of this logger and thread
    /// (see [`RecordWriter::with_context`]). If this runs in a signal handler that has interrupted
    /// an update of these attributes, the record is instead refused as `Reentrant`.
    #[inline(always)]
    pub(super) fn in_context(
        &self,
        then: impl FnOnce(Section<'_>) -> Result<(), Code>,
    ) -> Result<(), Code> {
        self.with_context(|context| Some(then(context)))
            .unwrap_or_else(|| self.refuse(Refusal::Reentrant))
    }

    pub(super) fn truncates(&self) -> bool {
        self.core.fork_chain().settings().ring.record_truncate
    }

    #[inline]
    fn must_truncate(&self, record: &Record<'_, impl Body>, caller: Caller) -> bool {
        let may_refuse = caller == Caller::Application
            || self.core.fork_chain().settings().client.adapters_refuse_large_records;
        (!may_refuse || self.truncates()) && record.encoded_bytes() > self.encoded_bytes_max()
    }

    #[inline]
    fn encoded_bytes_max(&self) -> usize {
        self.core.fork_chain().settings().ring.record_bytes_max as usize + record::HEAD_BYTES
    }

    /// Counts a refused record, and returns its error.
    #[cold]
    pub(super) fn refuse(&self, reason: Refusal) -> Result<(), Code> {
        self.core.offer(Caller::Application, |_| Err(reason))
    }
}

/// Returns a record with an empty message. The caller writes it to the ring, and the message text
/// is then written into the ring directly after it.
fn empty_record<'a>(
    Route { severity, stream }: Route,
    ticks: u64,
    attributes: &'a [(&'a str, &'a [u8])],
    context: Section<'a>,
) -> Record<'a, InContext<'a, &'a [u8]>> {
    let body = InContext { context, body: [].as_slice() };
    Record { severity, stream, ticks, key: None, attributes, body }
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

fn name_in(fields: Fields<'_>) -> &[u8] {
    match fields.get(LOGGER_NAME) {
        Some(Value::String(name)) => name,
        _ => &[],
    }
}
