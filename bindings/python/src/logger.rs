//! `logdrive.Logger`, which logs to one stream and is the base class of `logdrive.Client`.

use std::sync::Arc;
use std::time::Duration;

use logdrive_core::internals::record::Structured;
use logdrive_core::internals::record::value::{Fields, FieldsBuf};
use logdrive_core::internals::sys::forced_unwind;
use logdrive_core::internals::sys::set_once::SetOnce;
use logdrive_core::{Code, Severity};
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyString, PyTuple};
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::attributes::Attributes;
use crate::bound::BoundFields;
use crate::lazy::LazyClient;
use crate::text::{Defects, Text};
use crate::{origin, shapes, stats, trace};

/// The longest timeout in seconds, about thirty years.
const TIMEOUT_MAX: f64 = 1e9;

/// Writes records to one stream (Kafka topic) of a client. Thread-safe.
///
/// Positional arguments are formatted into the message: `info("%s of %s", done, total)`. Keyword
/// arguments and `extra=` become attributes. `exc_info=`, `stack_info=` and `stacklevel=` work as
/// in `logging`. Log calls do not raise: invalid arguments cause a warning.
#[pyclass(subclass, frozen, weakref, module = "logdrive")]
pub(crate) struct Logger {
    client: Arc<LazyClient>,
    /// The name of the stream, or `None` for the topic in the client's URL.
    stream: Option<String>,
    /// The Python `Client` that this logger came from, or `None` if this object is the `Client`.
    /// Pickling and the flush at exit need the reference.
    owner: Option<Py<PyAny>>,
    /// Whether oversized records are always truncated instead of refused. This is set for loggers
    /// that serve a logging framework, such as that of `logdrive.Handler`.
    truncates: bool,
    bound: BoundFields,
    native: SetOnce<logdrive_core::Logger>,
}

impl Logger {
    pub(crate) fn new(client: Arc<LazyClient>, stream: Option<String>) -> Self {
        let (bound, native) = (BoundFields::default(), SetOnce::new());
        Self { client, stream, owner: None, truncates: false, bound, native }
    }

    pub(crate) fn owned_by(mut self, owner: Py<PyAny>) -> Self {
        self.owner = Some(owner);
        self
    }

    pub(crate) fn client(&self) -> &Arc<LazyClient> {
        &self.client
    }

    /// Logs `record` with the attributes from `bind`, starting the client if necessary.
    ///
    /// Returns `Ok(false)` if a per-logger level or the rate limit filters the record out. An error
    /// means that the record was refused, and has already been counted in the statistics. `fields`
    /// is the `__dict__` of the `logging.LogRecord`, if the record came from one.
    #[inline]
    pub(crate) fn write(
        &self,
        py: Python<'_>,
        severity: Severity,
        key: Option<&[u8]>,
        (record, fields): (Structured<'_>, Option<&Bound<'_, PyDict>>),
    ) -> Result<bool, Code> {
        let Some(native) = self.native.get().or_else(|| self.resolve()) else {
            return Err(self.client.count_refused());
        };
        let merged;
        let mut record = record;
        if !self.bound.is_empty() {
            merged = self.bound.merged(record.fields);
            record.fields = merged.fields();
        }
        let route = match native.needs_origin(severity) {
            true => match origin::route(native, severity, record.fields, fields) {
                None => return Ok(false),
                route => route,
            },
            false => None,
        };
        let is_plain =
            key.is_none() && record.fields.is_empty() && record.time.is_none() && !self.truncates;
        let call = || match route {
            Some(route) => native.log_routed(route, key, record, self.truncates),
            None if is_plain => native.log(severity, record.text),
            None => native.log_fields(severity, key, record, self.truncates),
        };
        if self.client.waits_for_room() { py.detach(call) } else { call() }.map(|()| true)
    }

    /// The fast path of `write` for a call with keyword arguments, which reuses a descriptor for
    /// their names and types. Returns `None` without logging if the call must use `write`.
    #[inline(never)]
    fn write_registered(
        &self,
        severity: Severity,
        text: &[u8],
        keywords: &Bound<'_, PyDict>,
    ) -> Option<Result<(), Code>> {
        let native = self.native.get().filter(|_| !self.truncates && self.bound.is_empty())?;
        if native.needs_origin(severity) {
            return None;
        }
        shapes::with_values(text, keywords, self.client.sends_types(), |id, values| {
            let call = || native.log_registered(severity, id, values);
            if self.client.waits_for_room() { keywords.py().detach(call) } else { call() }
        })
    }

    /// Starts the client if necessary, and then creates and caches the Rust logger for this stream.
    /// Returns `None` if either step fails.
    #[cold]
    fn resolve(&self) -> Option<&logdrive_core::Logger> {
        let client = self.client.for_record()?;
        let native = match &self.stream {
            Some(name) => client.stream(name).ok()?,
            None => (**client).clone(),
        };
        // If another thread stored its logger first, that one is equivalent.
        let _same = self.native.set(Box::new(native));
        self.native.get()
    }

    /// Returns a logger for `stream` that adds `fields`, and the attributes that `slf` already
    /// adds, to every record.
    fn derive(slf: &Bound<'_, Self>, stream: Option<String>, fields: Fields<'_>) -> Self {
        let parent = slf.get();
        let owner = parent.owner.as_ref().map_or(slf.as_any(), |owner| owner.bind(slf.py()));
        let mut logger = Self::new(parent.client.clone(), stream);
        logger.truncates = parent.truncates;
        logger.bound = parent.bound.with(fields);
        logger.owned_by(owner.clone().unbind())
    }

    /// Logs `positional[message_at]`, formatted with the arguments that follow it.
    fn log_call(
        &self,
        severity: Severity,
        key: Option<&Bound<'_, PyAny>>,
        (positional, message_at): (&Bound<'_, PyTuple>, usize),
        keywords: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        forced_unwind::park_instead();
        let message = required(positional, message_at, "message")?;
        if !self.client.is_enabled(severity) {
            return Ok(false);
        }
        let (py, count) = (positional.py(), positional.len());
        let message = match count > message_at + 1 {
            true => &self.format(&message, &positional.get_slice(message_at + 1, count))?,
            false => &*message,
        };
        let mut defects = Defects::default();
        let text = defects.text(message)?;
        let key = key.map(|key| defects.text(key)).transpose()?;
        let key = key.as_ref().map(Text::bytes);
        let sends_types = self.client.sends_types();
        let span = if sends_types { trace::current(py) } else { Ok(None) };
        let span = span.or_else(|error| defects.keep(py, error).map(|()| None))?;
        let record = Structured { fields: Fields::default(), time: None, text: text.bytes() };
        let written = if keywords.is_none() && span.is_none() {
            self.write(py, severity, key, (record, None))
        } else if let (Some(keywords), None, None) = (keywords, key, &span)
            && let Some(written) = self.write_registered(severity, record.text, keywords)
        {
            written.map(|()| true)
        } else {
            let mut buffer = FieldsBuf::with_budget(self.client.nested_bytes_max);
            let mut attributes = Attributes::new(&mut buffer, &mut defects, sends_types);
            if let Some(keywords) = keywords {
                attributes.put_keywords(keywords)?;
            }
            if let Some(span) = &span {
                attributes.put_span(span);
            }
            self.write(
                py,
                severity,
                key,
                (Structured { fields: attributes.fields(), ..record }, None),
            )
        };
        if let Some(error) = defects.value {
            self.client.tolerate(py, *error)?;
        }
        self.client.is_accepted(py, written)
    }

    /// Computes `message % arguments`, as the `logging` module does. If that raises, warns and
    /// returns a text with the unformatted message and the arguments, so that they are still
    /// logged.
    fn format<'py>(
        &self,
        message: &Bound<'py, PyAny>,
        arguments: &Bound<'py, PyTuple>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = message.py();
        let first = arguments.get_item(0)?;
        let is_named =
            arguments.len() == 1 && first.cast::<PyDict>().is_ok_and(|names| !names.is_empty());
        let helpers = || py.import(intern!(py, "logdrive._formatting"));
        let formatted = message.str().and_then(|template| match (is_named, self._redacts()) {
            (false, _) => template.rem(arguments),
            (true, false) => template.rem(&first),
            (true, true) => {
                let logger = Bound::new(py, Self::new(self.client.clone(), None))?;
                let is_redacted = logger.getattr("_is_redacted")?;
                helpers()?.call_method1("redact_template", (template, is_redacted))?.rem(&first)
            }
        });
        formatted.or_else(|error| {
            self.client.tolerate(py, error)?;
            let unformatted =
                helpers().and_then(|it| it.call_method1("unformatted", (message, arguments)));
            unformatted.or_else(|error| self.client.tolerate(py, error).map(|()| message.clone()))
        })
    }

    /// Converts the `level` argument of a log call. An invalid level causes a warning instead of an
    /// exception, and yields ERROR.
    fn severity_of_call(&self, level: &Bound<'_, PyAny>) -> PyResult<Severity> {
        severity(level)
            .or_else(|error| self.client.tolerate(level.py(), error).map(|()| Severity::Error))
    }
}

impl Drop for Logger {
    /// Deallocation goes on to run weakref callbacks and finalizers.
    fn drop(&mut self) {
        forced_unwind::park_instead();
    }
}

/// Returns a positional argument.
///
/// Log methods declare only `*arguments, **attributes`: for any other signature, PyO3 copies the
/// keywords into a second dictionary.
#[inline(always)]
fn required<'a, 'py>(
    positional: &'a Bound<'py, PyTuple>,
    index: usize,
    name: &str,
) -> PyResult<Borrowed<'a, 'py, PyAny>> {
    let missing =
        |_| PyTypeError::new_err(format!("missing required positional argument: '{name}'"));
    positional.get_borrowed_item(index).map_err(missing)
}

/// Converts a `logging` level number or a case-insensitive level name.
pub(crate) fn severity(level: &Bound<'_, PyAny>) -> PyResult<Severity> {
    forced_unwind::park_instead();
    if let Ok(name) = level.cast::<PyString>() {
        let known = name.to_str().ok().and_then(named);
        return known.ok_or_else(|| {
            PyValueError::new_err(format!(
                "level {name:?}: use trace, debug, info, warn, error or fatal"
            ))
        });
    }
    match level.extract::<i64>() {
        Ok(number) => Ok(severity_from_number(number)),
        Err(_) => Err(PyTypeError::new_err("a level is a number of the logging module or a name")),
    }
}

fn named(name: &str) -> Option<Severity> {
    match name.to_ascii_lowercase().as_str() {
        "warning" => Some(Severity::Warn),
        "critical" => Some(Severity::Fatal),
        name => name.parse().ok(),
    }
}

/// Converts a level number of Python's `logging` module. A number between two standard levels is
/// rounded down, and anything below DEBUG is TRACE.
pub(crate) fn severity_from_number(level: i64) -> Severity {
    match level {
        ..10 => Severity::Trace,
        10..20 => Severity::Debug,
        20..30 => Severity::Info,
        30..40 => Severity::Warn,
        40..50 => Severity::Error,
        50.. => Severity::Fatal,
    }
}

/// Converts a timeout in seconds. `None` selects `close.deadline`.
pub(crate) fn deadline(client: &LazyClient, timeout: Option<f64>) -> PyResult<Duration> {
    match timeout {
        None => Ok(client.close_deadline()),
        Some(seconds) if (0.0..=TIMEOUT_MAX).contains(&seconds) => {
            Ok(Duration::from_secs_f64(seconds))
        }
        Some(seconds) => Err(PyValueError::new_err(format!(
            "timeout {seconds}: use seconds from 0 to {TIMEOUT_MAX}, or None"
        ))),
    }
}

#[pymethods]
impl Logger {
    /// Logs at TRACE, below DEBUG. Returns whether the record was accepted.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, message, /, *arguments, **attributes)")]
    fn trace(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        self.log_call(Severity::Trace, None, (arguments, 0), attributes)
    }

    /// Logs at DEBUG. Returns whether the record was accepted.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, message, /, *arguments, **attributes)")]
    fn debug(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        self.log_call(Severity::Debug, None, (arguments, 0), attributes)
    }

    /// Logs at INFO. Returns whether the record was accepted.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, message, /, *arguments, **attributes)")]
    fn info(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        self.log_call(Severity::Info, None, (arguments, 0), attributes)
    }

    /// Logs at WARN. Returns whether the record was accepted.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, message, /, *arguments, **attributes)")]
    fn warn(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        self.log_call(Severity::Warn, None, (arguments, 0), attributes)
    }

    /// Logs at ERROR. Returns whether the record was accepted.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, message, /, *arguments, **attributes)")]
    fn error(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        self.log_call(Severity::Error, None, (arguments, 0), attributes)
    }

    /// Logs at FATAL, without terminating the program. Returns whether the record was accepted.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, message, /, *arguments, **attributes)")]
    fn fatal(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        self.log_call(Severity::Fatal, None, (arguments, 0), attributes)
    }

    /// An alias of `warn`.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, message, /, *arguments, **attributes)")]
    fn warning(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        self.log_call(Severity::Warn, None, (arguments, 0), attributes)
    }

    /// An alias of `fatal`.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, message, /, *arguments, **attributes)")]
    fn critical(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        self.log_call(Severity::Fatal, None, (arguments, 0), attributes)
    }

    /// Logs at ERROR, with the exception that is being handled.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, message, /, *arguments, **attributes)")]
    fn exception(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        forced_unwind::park_instead();
        let py = arguments.py();
        let attributes = attributes.map_or_else(|| Ok(PyDict::new(py)), |given| given.copy())?;
        if !attributes.contains(intern!(py, "exc_info"))? {
            attributes.set_item(intern!(py, "exc_info"), true)?;
        }
        self.log_call(Severity::Error, None, (arguments, 0), Some(&attributes))
    }

    /// Logs at a `logging` level number or a level name. Returns whether the record was accepted.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, level, message, /, *arguments, **attributes)")]
    fn log(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        let severity = self.severity_of_call(&*required(arguments, 0, "level")?)?;
        self.log_call(severity, None, (arguments, 1), attributes)
    }

    /// Logs with a record key. Records with the same key go to the same Kafka partition, in order.
    #[pyo3(signature = (*arguments, **attributes))]
    #[pyo3(text_signature = "($self, level, key, message, /, *arguments, **attributes)")]
    fn log_keyed(
        &self,
        arguments: &Bound<'_, PyTuple>,
        attributes: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<bool> {
        let severity = self.severity_of_call(&*required(arguments, 0, "level")?)?;
        self.log_call(severity, Some(&*required(arguments, 1, "key")?), (arguments, 2), attributes)
    }

    /// Returns a logger that adds these attributes to every record.
    ///
    /// The values are converted now. A call's own attribute, or a later `bind`, replaces one of the
    /// same name.
    #[pyo3(signature = (**attributes))]
    fn bind(slf: &Bound<'_, Self>, attributes: Option<&Bound<'_, PyDict>>) -> PyResult<Self> {
        forced_unwind::park_instead();
        let Self { client, stream, .. } = slf.get();
        let mut buffer = FieldsBuf::with_budget(client.nested_bytes_max);
        let mut defects = Defects::default();
        if let Some(keywords) = attributes {
            Attributes::new(&mut buffer, &mut defects, client.sends_types())
                .put_keywords(keywords)?;
        }
        if let Some(error) = defects.value {
            client.tolerate(slf.py(), *error)?;
        }
        Ok(Self::derive(slf, stream.clone(), buffer.fields()))
    }

    /// Unpickles a bound logger.
    fn _bind_encoded(
        slf: &Bound<'_, Self>,
        stream: Option<String>,
        fields: &[u8],
    ) -> PyResult<Self> {
        forced_unwind::park_instead();
        let malformed = || PyValueError::new_err("the pickled attributes are malformed");
        Ok(Self::derive(slf, stream, Fields::parse(fields).ok_or_else(malformed)?))
    }

    /// Waits up to `timeout` seconds (default: `close.deadline`) for acknowledgements.
    ///
    /// Returns False on timeout, or if accepted records were dropped since the previous flush.
    /// `stats()` distinguishes the two, as `stored` and `dropped`.
    #[pyo3(signature = (timeout = None))]
    fn flush(slf: &Bound<'_, Self>, timeout: Option<f64>) -> PyResult<bool> {
        forced_unwind::park_instead();
        let py = slf.py();
        let seconds = deadline(&slf.get().client, timeout)?.as_secs_f64();
        if seconds == 0.0 || trace::loaded_module(intern!(py, "gevent.monkey")).is_none() {
            return slf.get()._flush_blocking(py, seconds);
        }
        let flush = slf.getattr("_flush_blocking")?;
        py.import("logdrive._gevent")?.call_method1("wait", (flush, seconds))?.extract()
    }

    fn _flush_blocking(&self, py: Python<'_>, timeout: f64) -> PyResult<bool> {
        forced_unwind::park_instead();
        let deadline = deadline(&self.client, Some(timeout))?;
        self.client.detached(py, || self.client.flush(deadline))
    }

    /// Returns a snapshot of the client's metrics.
    fn stats<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        forced_unwind::park_instead();
        stats::dictionary(py, &self.client.snapshot().figures())
    }

    /// Returns a logger for the same stream that truncates oversized records.
    pub(crate) fn _truncating(&self) -> Self {
        forced_unwind::park_instead();
        let mut logger = Self::new(self.client.clone(), self.stream.clone());
        logger.truncates = true;
        logger.bound = self.bound.clone();
        logger
    }

    /// Pickles a logger as its client, stream and bound attributes.
    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<(Py<PyAny>, Bound<'py, PyTuple>)> {
        forced_unwind::park_instead();
        let unowned = || PyTypeError::new_err("only clients and their loggers can be pickled");
        let (owner, stream) = (self.owner.as_ref().ok_or_else(unowned)?, self.stream.as_deref());
        if self.bound.is_empty() {
            return Ok((owner.getattr(py, "stream")?, (stream,).into_pyobject(py)?));
        }
        let fields = PyBytes::new(py, self.bound.fields().as_bytes());
        Ok((owner.getattr(py, "_bind_encoded")?, (stream, fields).into_pyobject(py)?))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.owner)
    }

    fn _level_override(&self) -> Option<String> {
        self.client.level_override().map(|directives| directives.to_string())
    }

    #[getter]
    fn _is_eager(&self) -> bool {
        self.client.is_eager
    }

    /// The default level as an index, without rules and overrides.
    #[getter]
    fn _level(&self) -> u8 {
        self.client.level() as u8
    }

    #[getter]
    fn _sends_types(&self) -> bool {
        self.client.sends_types()
    }

    #[getter]
    fn _redacts(&self) -> bool {
        self.client.redacted.is_some()
    }

    fn _is_redacted(&self, name: &Bound<'_, PyString>) -> bool {
        self.client
            .redacted
            .as_ref()
            .is_some_and(|it| it.contains(name.to_string_lossy().as_bytes()))
    }

    /// Returns whether the client's level, or any rule in it, enables this level.
    fn is_enabled(&self, level: &Bound<'_, PyAny>) -> PyResult<bool> {
        Ok(self.client.is_enabled(severity(level)?))
    }
}
