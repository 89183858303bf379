//! Collects the attributes of one record.

use logdrive_core::internals::bindings::record::value::{Fields, FieldsBuf, Value};
use logdrive_core::internals::bindings::record::{is_span_id, is_trace_id, push_line};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict, PyInt, PyString};

use crate::text::{Defects, Text};
use crate::{statics, values};

const NAME_BYTES_MAX: usize = u16::MAX as usize;
/// How much of an invalid name an error message shows.
const NAME_SHOWN_CHARS: usize = 60;
const RESERVED_PREFIX: &[u8] = b"logdrive.";

/// A builder for the attributes of one record. It validates names and converts Python values as
/// they are added.
pub(crate) struct Attributes<'a> {
    fields: &'a mut FieldsBuf,
    defects: &'a mut Defects,
    sends_types: bool,
    /// The attributes of the logger, which the record gets too.
    bound: Fields<'a>,
}

impl<'a> Attributes<'a> {
    #[inline]
    pub(crate) fn new(
        fields: &'a mut FieldsBuf,
        defects: &'a mut Defects,
        sends_types: bool,
    ) -> Self {
        Self { fields, defects, sends_types, bound: Fields::default() }
    }

    #[inline]
    pub(crate) fn with_bound(self, bound: Fields<'a>) -> Self {
        Self { bound, ..self }
    }

    #[inline]
    pub(crate) fn fields(&self) -> Fields<'_> {
        self.fields.fields()
    }

    /// Adds keyword arguments. `extra`, `exc_info`, `stack_info` and `stacklevel` work as in
    /// `logging`.
    #[inline]
    pub(crate) fn put_keywords(&mut self, keywords: &Bound<'_, PyDict>) -> PyResult<()> {
        let py = keywords.py();
        let mut extra = None;
        let mut exc_info = None;
        let mut stack_info = false;
        let mut stacklevel = None;
        for (name, value) in keywords {
            match self.defects.text(&name)?.bytes() {
                b"extra" if value.is_instance_of::<PyDict>() => extra = Some(value),
                b"exc_info" => exc_info = Some(value),
                b"stack_info" if value.is_instance_of::<PyBool>() => {
                    stack_info = value.is_truthy()?;
                }
                b"stacklevel" if value.is_instance_of::<PyInt>() => stacklevel = Some(value),
                name => self.put(name, &value)?,
            }
        }

        if let Some(extra) = extra {
            self.extend(extra.cast()?)?;
        }

        let exceptions = || statics::import(py, "logdrive._base._exceptions");
        if let Some(argument) = exc_info {
            match exceptions().and_then(|it| it.call_method1("of_argument", (argument,))) {
                Ok(described) => self.extend(described.cast()?)?,
                Err(error) => self.defects.keep(py, error)?,
            }
        }
        if stack_info {
            match exceptions().and_then(|it| it.call_method1("stack", (stacklevel,))) {
                Ok(stack) => self.put(b"code.stacktrace", &stack)?,
                Err(error) => self.defects.keep(py, error)?,
            }
        }
        Ok(())
    }

    /// Adds the source location of a direct call with `keywords`, or of an adapter's `origin`.
    #[cold]
    pub(crate) fn put_location(
        &mut self,
        py: Python<'_>,
        keywords: Option<&Bound<'_, PyDict>>,
        origin: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<()> {
        let helpers = statics::import(py, "logdrive._base._location");
        match helpers.and_then(|it| it.call_method1("of_call", (keywords, origin))) {
            Ok(location) => self.extend(location.cast()?),
            Err(error) => self.defects.keep(py, error),
        }
    }

    /// Adds all entries. Iterates over a copy, because another thread may resize the dictionary.
    pub(crate) fn extend(&mut self, entries: &Bound<'_, PyDict>) -> PyResult<()> {
        for (name, value) in entries.copy()? {
            self.put_entry(&name, &value)?;
        }
        Ok(())
    }

    /// Adds an attribute whose name may be any object.
    pub(crate) fn put_entry(
        &mut self,
        name: &Bound<'_, PyAny>,
        value: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        if let Some(Value::String(utf8)) = values::common_scalar(name) {
            return self.put(utf8, value);
        }
        let name = self.defects.text(name)?;
        self.put(str::from_utf8(name.bytes()).unwrap_or("\u{fffd}").as_bytes(), value)
    }

    /// Adds an attribute with a UTF-8 name.
    #[inline(always)]
    pub(crate) fn put(&mut self, name: &[u8], value: &Bound<'_, PyAny>) -> PyResult<()> {
        if name.starts_with(RESERVED_PREFIX) || name.len() > NAME_BYTES_MAX {
            return self.put_renamed(name, value);
        }
        // OpenTelemetry's `LoggingInstrumentor` sets "0" outside a span.
        if matches!(name, b"otelTraceID" | b"otelSpanID")
            && value.cast::<PyString>().is_ok_and(|id| id == "0")
        {
            return Ok(());
        }

        if self.sends_types {
            values::push_typed(self.fields, self.defects, name, value)
        } else {
            values::push_untyped(self.fields, self.defects, name, value)
        }
    }

    /// Gives files and streams exactly `line` for the record with this `message`.
    pub(crate) fn put_line(&mut self, message: &[u8], line: &[u8]) {
        push_line(self.fields, message, line);
    }

    /// Adds `trace_id` and `span_id` from `ids`, a `TRACE-SPAN` string from [`crate::trace`]. Does
    /// nothing if the application has already supplied a trace ID.
    pub(crate) fn put_span(&mut self, ids: &Bound<'_, PyAny>) {
        let has = |is_id: fn(&[u8]) -> bool| self.fields().chain(self.bound).any(|it| is_id(it.0));
        if has(is_trace_id) {
            return;
        }
        let names: &[_] = if has(is_span_id) { &["trace_id"] } else { &["trace_id", "span_id"] };

        let Ok(ids) = Text::of(ids) else { return };
        let ids = ids.bytes().split(|byte| *byte == b'-');
        for (name, id) in names.iter().zip(ids) {
            self.fields.push(name, Value::String(id));
        }
    }

    /// Adds an attribute whose name is not allowed, under a corrected name, and records the error.
    /// A name that starts with "logdrive." gets a leading underscore, and an overlong one is
    /// truncated.
    #[cold]
    fn put_renamed(&mut self, name: &[u8], value: &Bound<'_, PyAny>) -> PyResult<()> {
        let prefix = if name.starts_with(RESERVED_PREFIX) { "_" } else { "" };
        let name = String::from_utf8_lossy(name);
        let end = name.floor_char_boundary(NAME_BYTES_MAX - prefix.len());
        let name = [prefix, &name[..end]].concat();

        let start: String = name.chars().take(NAME_SHOWN_CHARS).collect();
        self.defects.name.get_or_insert(Box::new(PyValueError::new_err(format!(
            "an attribute name starts with the reserved \"logdrive.\" or exceeds \
             {NAME_BYTES_MAX} bytes; it was renamed to {start:?}"
        ))));

        self.put(name.as_bytes(), value)
    }
}

/// Returns whether a keyword argument with this name and a scalar value always becomes a plain
/// attribute. It does not if logdrive interprets the name, as it does `exc_info`.
pub(crate) fn is_ordinary(name: &str) -> bool {
    !matches!(name, "exc_info" | "stack_info" | "stacklevel" | "otelTraceID" | "otelSpanID")
}
