//! The log call: from a text to a record in the calling thread's ring.
//!
//! Owns the mapping from refusals to [`Code`]s, the level, and the policy of a full ring. Invariant
//! (I5): a call makes no system call, takes no lock and allocates nothing, except where
//! `ring.full=block` says wait, a formatted text does not fit its claim, or the thread has no ring
//! of its own.

use std::fmt;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::client::lineage::Lineage;
use crate::client::site::Shortcut;
use crate::common::error::Code;
use crate::common::ids::StreamId;
use crate::common::names::is_reserved;
use crate::config::RingFull;
use crate::config::Template;
use crate::record::Body;
use crate::record::Record;
use crate::record::Severity;
use crate::record::redact::Names;
use crate::record::value::{FieldsBuf, Value};
use crate::record::{self, Structured, truncate};
use crate::ring::Producer;
use crate::ring::Refusal;
use crate::ring::Registry;
use crate::sys::cancel;

/// Bytes that a formatted text may have to be written straight into the ring.
const FORMAT_BYTES_MAX: usize = 1024;
/// The largest oversized record that a call redacts before truncating it.
const REDACT_BYTES_MAX: usize = 4 << 20;
/// How long a call under `ring.full=block` sleeps between two tries.
const BLOCK_POLL: Duration = Duration::from_micros(200);

static CLIENTS: AtomicU64 = AtomicU64::new(0);

/// Writes records to one stream (Kafka topic) of a client. Thread-safe and cheap to clone.
#[derive(Clone)]
pub struct Logger {
    calls: Arc<Calls>,
    stream: StreamId,
}

/// What a log call needs, without a lock.
///
/// In this order: each statement of a program has the distance of the level in its code, and what
/// every call reads lies in one cache line.
#[repr(C, align(64))]
pub(crate) struct Calls {
    level: AtomicU8,
    /// Whether a text is to say what it was made of.
    sends_templates: bool,
    /// Whether the output keeps the types of attributes.
    sends_types: bool,
    /// See [`Shortcut::client`].
    number: u64,
    lineage: Lineage,
    /// How long a call may wait for room; none under `ring.full=refuse`.
    block: Option<Duration>,
    redacted: Option<Names>,
}

impl fmt::Debug for Logger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Logger").field("stream", &self.stream).finish_non_exhaustive()
    }
}

impl Logger {
    pub(crate) fn new(calls: Arc<Calls>, stream: StreamId) -> Self {
        Self { calls, stream }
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
        self.push::<false>(severity, None, attributes, text.as_ref())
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
        self.push::<false>(severity, Some(key.as_ref()), attributes, text.as_ref())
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
        let record = self.record(severity, None, &[], [].as_slice());
        let mut is_written = false;
        self.offer(|producer| {
            is_written = format_in_place(producer, &record, text)?;
            Ok(())
        })?;
        if is_written {
            return Ok(());
        }
        let mut formatted = String::new();
        // A value that cannot be formatted is the caller's defect, never a panic of ours.
        formatted.write_fmt(text).map_err(|_| Code::InvalidArgument)?;
        self.log_text(severity, formatted.as_bytes())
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

    /// Returns whether this severity is enabled.
    #[inline(always)]
    pub fn is_enabled(&self, severity: Severity) -> bool {
        // Relaxed: see `set_level`.
        severity as u8 >= self.calls.level.load(Ordering::Relaxed)
    }

    /// Whether a text that was made of a format is to have that as its attribute `template`.
    ///
    /// For bindings of languages that make the text themselves.
    #[doc(hidden)]
    pub fn sends_templates(&self) -> bool {
        self.calls.sends_templates
    }

    /// For bindings: whether the output keeps the types of attributes.
    #[doc(hidden)]
    pub fn sends_types(&self) -> bool {
        self.calls.sends_types
    }

    /// Claims room in the ring for a text of at most `bytes_max` bytes that the caller writes
    /// through the pointer, then [`Logger::commit`]s or [`Logger::discard`]s on the same thread.
    /// For bindings of languages that format text themselves; in Rust use [`Logger::write`].
    ///
    /// Until then, records of this thread are refused as `Reentrant`. The room stays valid even if
    /// the client is closed; a forked child has no part in it. Whether the severity is enabled is
    /// not looked at.
    ///
    /// # Errors
    ///
    /// As [`Logger::log`]. `RecordTooLarge`, which is not counted here, also where there is no such
    /// room though [`Logger::log_with`] would take the record: it does not fit one chunk of the
    /// ring, or there are too many threads for this one to have a ring.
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
        let record = self.record(severity, None, attributes, [].as_slice());
        let mut room = Err(Code::RecordTooLarge);
        self.offer(|producer| {
            match producer.begin(&record, bytes_max) {
                Ok(body) => room = Ok(body),
                // Nothing was offered yet; the caller logs it in another way.
                Err(Refusal::TooLarge) => {}
                Err(other) => return Err(other),
            }
            Ok(())
        })
        .inspect_err(|code| room.iter().for_each(|room| self.forget_if_closed(*code, *room)))?;
        room
    }

    /// Logs the first `bytes` bytes of what [`Logger::claim`] gave to this thread.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` where `room` is not this thread's claim (any more, if the rings were lost
    /// since) or has less room; `Closed`.
    #[doc(hidden)]
    pub fn commit(&self, room: *const u8, bytes: usize) -> Result<(), Code> {
        self.offer(|producer| producer.finish(room, Some(bytes)))
            .inspect_err(|code| self.forget_if_closed(*code, room))
    }

    /// Forgets a claim. Errors as [`Logger::commit`].
    #[doc(hidden)]
    pub fn discard(&self, room: *const u8) -> Result<(), Code> {
        self.offer(|producer| producer.finish(room, None))
            .inspect_err(|code| self.forget_if_closed(*code, room))
    }

    /// A closed client does not look at claims any more; this one is done with.
    fn forget_if_closed(&self, code: Code, room: *const u8) {
        if code == Code::Closed
            && let Some(node) = self.calls.lineage.node_for_record()
        {
            node.registry().forget_claim(room);
        }
    }

    /// Counts a record that would have fed on itself.
    #[cfg(any(feature = "log", feature = "tracing", feature = "slog"))]
    #[cold]
    pub(crate) fn refuse_as_reentrant(&self) {
        // Counted is all that there is to it.
        let _counted = self.offer(|_| Err(Refusal::Reentrant));
    }

    #[inline(always)]
    pub(super) fn shortcut(&self) -> Shortcut {
        Shortcut { client: self.calls.number, stream: self.stream.0 }
    }

    /// Makes `shortcut` work on this thread, which has logged before. A client has only one number.
    #[doc(hidden)]
    pub fn bind(&self, shortcut: Shortcut) {
        if let Some(node) = self.calls.lineage.node() {
            node.registry().bind(shortcut.client, self.stream, *self.calls.lineage.clock());
        }
    }

    /// Which stream its records go to, for sources that do not log by calls.
    #[doc(hidden)]
    pub fn stream_id(&self) -> StreamId {
        self.stream
    }

    #[inline]
    fn count(&self, severity: Severity, text: impl AsRef<[u8]>) {
        // A refusal is counted where it happens; the caller of this form does not want to know.
        let _counted = self.log(severity, text);
    }

    /// A function of its own: most records have neither key nor attributes.
    fn log_text(&self, severity: Severity, text: &[u8]) -> Result<(), Code> {
        self.push::<true>(severity, None, &[], text)
    }

    #[inline(always)]
    pub(super) fn record<'a, B>(
        &self,
        severity: Severity,
        key: Option<&'a [u8]>,
        attributes: &'a [(&'a str, &'a [u8])],
        body: B,
    ) -> Record<'a, B> {
        let ticks = self.calls.lineage.clock().ticks();
        Record { severity, stream: self.stream, ticks, key, attributes, body }
    }

    /// The way of nearly all records, and so a straight one: the thread has a ring with room in it.
    ///
    /// `IS_TEXT` says that there is neither key nor attribute, so that nothing looks for them.
    #[inline(always)]
    fn push<const IS_TEXT: bool>(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        attributes: &[(&str, &[u8])],
        body: &[u8],
    ) -> Result<(), Code> {
        let record = self.record(severity, key, attributes, body);
        if !has_reserved_name(attributes)
            && let Some(outcome) = self.push_at_once::<IS_TEXT, _>(&record)
        {
            return outcome;
        }
        self.push_slowly(severity, key, attributes, body)
    }

    /// None, and nothing is done, where the thread has no ring with room for the record.
    ///
    /// No closure: it would be a function that all calls share, with every case in it.
    #[inline(always)]
    fn push_at_once<const IS_TEXT: bool, B: Body>(
        &self,
        record: &Record<'_, B>,
    ) -> Option<Result<(), Code>> {
        let registry = self.calls.lineage.first_node()?.registry();
        Some(registry.push_at_once::<IS_TEXT, _>(record)?.map_err(code_of))
    }

    #[cold]
    fn push_slowly(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        attributes: &[(&str, &[u8])],
        body: &[u8],
    ) -> Result<(), Code> {
        let record = self.record(severity, key, attributes, body);
        if self.truncates() && self.is_oversized(&record) {
            return self.push_truncated(&record);
        }
        self.push_checked(&record)
    }

    fn push_checked(&self, record: &Record<'_, impl Body>) -> Result<(), Code> {
        self.offer(|producer| {
            if has_reserved_name(record.attributes) {
                return Err(Refusal::Invalid);
            }
            producer.push(record)
        })
    }

    /// For bindings: the names in the `redact` option.
    #[doc(hidden)]
    pub fn redacted_names(&self) -> Option<&Names> {
        self.calls.redacted.as_ref()
    }

    pub(super) fn truncates(&self) -> bool {
        self.calls.lineage.settings().ring.record_truncate
    }

    #[inline]
    fn encoded_bytes_max(&self) -> usize {
        self.calls.lineage.settings().ring.record_bytes_max as usize + record::HEAD_BYTES
    }

    #[inline]
    pub(super) fn is_oversized(&self, record: &Record<'_, impl Body>) -> bool {
        record.encoded_bytes() > self.encoded_bytes_max()
    }

    #[cold]
    fn push_truncated(&self, record: &Record<'_>) -> Result<(), Code> {
        let mut buffer = FieldsBuf::default();
        record.attributes.iter().for_each(|(name, value)| buffer.push(name, Value::String(value)));
        let body = Structured { fields: buffer.fields(), time: None, text: record.body };
        self.log_fields(record.severity, record.key, body, true)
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
        let record = self.record(severity, key, &[], body);
        self.push_at_once::<false, _>(&record)
            .unwrap_or_else(|| self.push_fields_slowly(&record, truncates))
    }

    #[cold]
    fn push_fields_slowly(
        &self,
        record: &Record<'_, Structured<'_>>,
        truncates: bool,
    ) -> Result<(), Code> {
        let Structured { fields, time, text } = record.body;
        let fixed_bytes = record.encoded_bytes() - fields.as_bytes().len() - text.len();
        let budget = self.encoded_bytes_max().saturating_sub(fixed_bytes);
        if !(truncates || self.truncates()) || !self.is_oversized(record) {
            return self.push_checked(record);
        }
        // The end of a value could hold a secret whose name is cut out, so redaction comes first.
        let names = self.redacted_names().filter(|_| record.encoded_bytes() <= REDACT_BYTES_MAX);
        let redacted = names.map(|names| names.redacted(fields, text));
        let (fields, text) = redacted.as_ref().map_or((fields, text), |it| (it.0.fields(), &it.1));
        let keeps_end = redacted.is_some() || self.calls.redacted.is_none();
        if let Some(short) = truncate::fit(text, fields, budget, keeps_end) {
            let body = Structured { fields: short.attributes.fields(), time, text: &short.body };
            return self.push_checked(&Record { body, ..*record });
        }
        self.push_checked(record)
    }

    /// Calls `write` with this thread's producer, again where the policy says to wait for room.
    #[inline(always)]
    pub(super) fn offer(
        &self,
        mut write: impl FnMut(&mut Producer) -> Result<(), Refusal>,
    ) -> Result<(), Code> {
        let calls = &*self.calls;
        let Some(node) = calls.lineage.node_for_record() else { return Err(Code::Starting) };
        let mut is_waiting = false;
        let outcome = node.registry().with(|producer| match write(producer) {
            // Not a refusal yet, so not counted as one.
            Err(Refusal::RingFull | Refusal::SpoolFull) if calls.block.is_some() => {
                is_waiting = true;
                Ok(())
            }
            outcome => outcome,
        });
        match outcome {
            Ok(()) if is_waiting => calls.write_when_there_is_room(node.registry(), &mut write),
            Ok(()) => Ok(()),
            Err(refusal) => Err(code_of(refusal)),
        }
    }
}

fn has_reserved_name(attributes: &[(&str, &[u8])]) -> bool {
    attributes.iter().any(|(name, _)| is_reserved(name.as_bytes()))
}

impl Calls {
    pub(crate) fn new(lineage: Lineage) -> Self {
        let settings = lineage.settings();
        let (ring, level) = (&settings.ring, settings.client.level);
        let block = (ring.full == RingFull::Block).then_some(ring.full_deadline);
        let sends_templates = settings.batch.template != Template::None;
        let (level, sends_types) = (AtomicU8::new(level as u8), settings.sends_types());
        let redacted = settings.batch.redact.as_deref().map(Names::new);
        // Relaxed: only uniqueness matters.
        let number = CLIENTS.fetch_add(1, Ordering::Relaxed) + 1;
        Self { number, lineage, level, block, redacted, sends_templates, sends_types }
    }

    pub(crate) fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    pub(crate) fn set_level(&self, level: Severity) {
        // Relaxed: a filter; threads may see it a moment later.
        self.level.store(level as u8, Ordering::Relaxed);
    }

    /// Tries again until there is room or the policy's deadline has passed.
    #[cold]
    fn write_when_there_is_room(
        &self,
        registry: &Registry,
        write: &mut dyn FnMut(&mut Producer) -> Result<(), Refusal>,
    ) -> Result<(), Code> {
        let _held = cancel::hold_off();
        let clock = self.lineage.clock();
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

/// False where the text does not fit a claim; nothing was logged: format it elsewhere.
fn format_in_place(
    producer: &mut Producer,
    record: &Record<'_>,
    text: fmt::Arguments<'_>,
) -> Result<bool, Refusal> {
    let bytes_max = record.encoded_bytes() + FORMAT_BYTES_MAX;
    let mut claim = match producer.claim_in_place(record.stream, record.severity, bytes_max) {
        Ok(claim) => claim,
        // No record may be as large as the claim; the text may still be small enough.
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
        let calls = Arc::new(Calls::new(Lineage::start(Arc::new(settings), Vec::new()).unwrap()));
        let logger = Logger::new(calls.clone(), StreamId(0));
        assert!(!logger.is_enabled(Severity::Info) && logger.is_enabled(Severity::Warn));
        assert_eq!(logger.log(Severity::Info, "x".repeat(1 << 20)), Ok(()));
        let pipeline = calls.lineage().node().unwrap().pipeline().unwrap();
        assert!(pipeline.snapshot().refused.is_empty());
        calls.set_level(Severity::Debug);
        assert!(logger.is_enabled(Severity::Info));
    }

    #[test]
    fn a_record_that_waited_for_room_in_vain_is_counted_by_what_its_caller_is_told() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().display();
        let options =
            "ring.full=block&ring.full_deadline=1m&ring.bytes_max=1MiB&spool.bytes_max=16MiB";
        let url = format!("receivers://127.0.0.1:9/topic?ring.dir={dir}&{options}");
        let settings = Config::from_url(&url).unwrap().settings().unwrap();
        let calls = Arc::new(Calls::new(Lineage::start(Arc::new(settings), Vec::new()).unwrap()));
        let logger = Logger::new(calls.clone(), StreamId(0));
        let mut answers = [Refusal::SpoolFull, Refusal::RingFull, Refusal::TooLarge].into_iter();
        let outcome = logger.offer(|_| answers.next().map_or(Ok(()), Err));
        assert_eq!(outcome, Err(Code::RecordTooLarge));
        let pipeline = calls.lineage().node().unwrap().pipeline().unwrap();
        assert_eq!(pipeline.snapshot().refused, [("record_too_large", 1)]);
    }
}
