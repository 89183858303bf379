//! Replaces `logging.Logger._log`, so that a call whose only readers are logdrive's handlers
//! creates no `LogRecord`.
//!
//! Any code may add a reader at any time, and the stable ABI has no notification for that. Every
//! call therefore checks again, before it runs any of the application's code, and otherwise goes to
//! the original method. Native code has no frame, so that method finds the same caller as usual.

use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString, PyTuple, PyType};

use crate::bypass::Bypass;
use crate::event::{Call, Content};
use crate::obstacle::Obstacle;
use crate::origin::Location;
use crate::originals::Object;
use crate::records::{self, Output, Problem, RecordHandler};
use crate::replacement::Replacement;
use crate::statics::{self, intern};
use crate::style::Style;
use crate::watch::Scrutiny;
use crate::{calls, extras, percent, values};

/// The descriptor that takes the place of `logging.Logger._log`.
#[pyclass(extends = Replacement, frozen, module = "logdrive._native")]
pub(crate) struct Accelerator {
    bypass: Bypass,
    /// `collections.abc.Mapping`.
    mapping: Py<PyAny>,
}

/// `_log` of one logger. Unlike a method object, it passes a call's arguments on without a copy.
#[pyclass(frozen, module = "logdrive._native")]
struct BoundAccelerator {
    accelerator: Py<Accelerator>,
    logger: Py<PyAny>,
}

/// The arguments of a call of `_log` that needs neither a traceback nor a level name.
struct Arguments<'a, 'py> {
    level: i64,
    message: &'a Bound<'py, PyAny>,
    arguments: &'a Bound<'py, PyTuple>,
    extra: Option<Bound<'py, PyDict>>,
    /// Whether the call's location is that of an outer frame.
    has_stacklevel: bool,
}

/// The handlers of a call that needs no `LogRecord`.
struct Readers<'py> {
    handlers: Vec<(Bound<'py, RecordHandler>, Style<'py>)>,
    needs_location: bool,
    redacts: bool,
}

#[pymethods]
impl Accelerator {
    #[new]
    fn new(
        original: Bound<'_, PyAny>,
        bypass: &Bound<'_, PyAny>,
    ) -> PyResult<PyClassInitializer<Self>> {
        let mapping = bypass.py().import("collections.abc")?.getattr("Mapping")?.unbind();
        Ok(Replacement::of(original)?.add_subclass(Self { bypass: bypass.extract()?, mapping }))
    }

    fn __get__<'py>(
        slf: Bound<'py, Self>,
        logger: Option<Py<PyAny>>,
        _class: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = slf.py();
        let Some(logger) = logger else { return Ok(slf.into_any()) };
        let bound = BoundAccelerator { accelerator: slf.unbind(), logger };
        Ok(Bound::new(py, bound)?.into_any())
    }

    /// Returns why the calls of `logger` at this level take the usual path, or None.
    fn _obstacle(&self, logger: Bound<'_, PyAny>, level: i64) -> Option<String> {
        let checked = Object::of(logger).and_then(|logger| {
            self.bypass.check_log_method(&logger)?;
            self.readers(&logger, level)
        });
        checked.err().map(|obstacle| obstacle.to_string())
    }

    /// Only a wrapper of `_log` calls the unbound method.
    #[pyo3(signature = (*positional, **keywords))]
    fn __call__<'py>(
        slf: &Bound<'py, Self>,
        positional: &Bound<'py, PyTuple>,
        keywords: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        Replacement::original(slf.as_super()).call(positional, keywords)
    }
}

#[pymethods]
impl BoundAccelerator {
    #[pyo3(signature = (*positional, **keywords))]
    fn __call__<'py>(
        &self,
        positional: &Bound<'py, PyTuple>,
        keywords: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = positional.py();
        let accelerator = self.accelerator.bind(py);
        let logger = self.logger.bind(py);

        if Accelerator::log_directly(accelerator, logger, positional, keywords)? {
            return Ok(py.None().into_bound(py));
        }
        Accelerator::original_of(accelerator, logger)?.call(positional, keywords)
    }

    /// Gives it the attributes of a method, such as `__name__` and `__self__`.
    fn __getattr__<'py>(&self, name: &Bound<'py, PyString>) -> PyResult<Bound<'py, PyAny>> {
        self.original(name.py())?.getattr(name)
    }

    #[getter(__class__)]
    fn class<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyType>> {
        Ok(self.original(py)?.get_type())
    }

    fn __eq__(&self, other: &Bound<'_, PyAny>) -> PyResult<bool> {
        self.original(other.py())?.eq(other)
    }

    fn __hash__(&self, py: Python<'_>) -> PyResult<isize> {
        self.original(py)?.hash()
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.original(py)?.call_method0(intern!(py, "__reduce__"))
    }
}

impl BoundAccelerator {
    fn original<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        Accelerator::original_of(self.accelerator.bind(py), self.logger.bind(py))
    }
}

impl Accelerator {
    /// Returns the original `_log` as a method of `logger`.
    fn original_of<'py>(
        slf: &Bound<'py, Self>,
        logger: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = logger.py();
        Replacement::original(slf.as_super()).call_method1(intern!(py, "__get__"), (logger,))
    }

    /// Returns `false`, and has no effect, if the call needs a `LogRecord`.
    #[inline]
    fn log_directly<'py>(
        slf: &Bound<'py, Self>,
        logger: &Bound<'py, PyAny>,
        positional: &Bound<'py, PyTuple>,
        keywords: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<bool> {
        let py = logger.py();
        let accelerator = slf.get();
        let Ok((level, message, arguments)) = positional.extract() else { return Ok(false) };
        let Some(given) = Arguments::parse(&level, &message, &arguments, keywords) else {
            return Ok(false);
        };

        let Ok(mut logger) = Object::of(logger.clone()) else { return Ok(false) };
        accelerator.bypass.examine(&mut logger);
        let Ok(readers) = accelerator.readers(&logger, given.level) else { return Ok(false) };
        let Ok(logger_name) = &logger.get(intern!(py, "name")) else { return Ok(false) };

        let needs_outer_frame = readers.needs_location && given.has_stacklevel;
        // `emit` hides named arguments.
        if needs_outer_frame || readers.redacts && accelerator.may_be_named(given.arguments) {
            return Ok(false);
        }
        let mut formats = readers.handlers.iter().filter_map(|(_, style)| style.format());
        if !formats.all(|format| format.has_extras(given.extra.as_ref())) {
            return Ok(false);
        }

        let Some(moment) = accelerator.bypass.now(py)? else { return Ok(false) };
        let location = if readers.needs_location {
            Some(Location::of(&accelerator.bypass.caller(py, 1, None)?)?)
        } else {
            None
        };
        let call = Call {
            level: given.level,
            logger_name,
            template: (!given.arguments.is_empty()).then_some(given.message),
            extra: given.extra.as_ref(),
            location: location.as_ref(),
            moment,
            is_disabled: false,
        };

        for (handler, style) in &readers.handlers {
            let output = Output::of(handler)?;
            let sent = calls::send(&call, &output, style.format(), || accelerator.format(&given));
            if !matches!(sent, Ok(None)) {
                let record = || Self::record_of(slf, &logger.object, positional, keywords);
                report(handler, sent, record)?;
            }
        }
        Ok(true)
    }

    /// Returns the handlers of a call of this `level`, unless its record is needed.
    #[inline]
    fn readers<'py>(
        &self,
        logger: &Object<'py>,
        level: i64,
    ) -> Result<Readers<'py>, Obstacle<'py>> {
        let handlers = self.bypass.readers(logger, level)?;
        self.bypass.check_dispatch(logger)?;
        self.bypass.check_making(logger)?;

        let mut readers = Readers { handlers: Vec::new(), needs_location: false, redacts: false };
        for reader in handlers {
            let style = match reader.style(Scrutiny::Bytes)? {
                Style::Emit(obstacle) => return Err(obstacle),
                style => style,
            };
            if let Some(format) = style.format() {
                if let Some(name) = format.field_of_records(logger.py()) {
                    return Err(Obstacle::Field(name));
                }
                readers.needs_location |= format.shows_location();
            }

            let handler = reader.handler;
            let output = Output::of(&handler).map_err(|_| Obstacle::Unusual)?;
            if output.client().is_closed() {
                return Err(Obstacle::HandlerClosed);
            }
            readers.needs_location |= calls::needs_location(&output, handler.get().wanted(), level);
            readers.redacts |= output.options().redacted.is_some();
            readers.handlers.push((handler, style));
        }

        if readers.needs_location {
            self.bypass.check_find_caller(logger)?;
        }
        Ok(readers)
    }

    /// Returns the record that the original method makes of a call.
    #[cold]
    fn record_of<'py>(
        slf: &Bound<'py, Self>,
        logger: &Bound<'py, PyAny>,
        positional: &Bound<'py, PyTuple>,
        keywords: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = logger.py();
        let collector = statics::import(py, "logdrive._base._collector")?
            .call_method1(intern!(py, "RecordCollector"), (logger,))?;
        Self::original_of(slf, &collector)?.call(positional, keywords)?;
        collector.getattr(intern!(py, "record"))
    }

    #[inline]
    fn may_be_named(&self, arguments: &Bound<'_, PyTuple>) -> bool {
        let Ok(first) = arguments.get_borrowed_item(0) else { return false };
        arguments.len() == 1
            && values::common_scalar(&first).is_none()
            && first.is_instance(self.mapping.bind(first.py())).unwrap_or(true)
    }

    /// Like `LogRecord.getMessage`.
    #[inline]
    fn format<'py>(&self, call: &Arguments<'_, 'py>) -> PyResult<Content<'py>> {
        if call.arguments.is_empty() {
            return Ok(Content::Object(call.message.str()?.into_any()));
        }
        if let Some(text) = percent::format(call.message, call.arguments) {
            return Ok(Content::Utf8(text));
        }

        let template = call.message.str()?;
        let first = call.arguments.get_borrowed_item(0)?;
        let is_named = self.may_be_named(call.arguments) && first.is_truthy()?;
        let text = if is_named { template.rem(first) } else { template.rem(call.arguments) };
        text.map(Content::Object)
    }
}

/// Passes the failure of a call to the handler, whose `handleError` takes a record.
#[cold]
fn report<'py>(
    handler: &Bound<'py, RecordHandler>,
    sent: PyResult<Option<Problem<'py>>>,
    record: impl FnOnce() -> PyResult<Bound<'py, PyAny>>,
) -> PyResult<()> {
    match sent {
        Ok(None) => return Ok(()),
        Ok(Some(Problem { kind, error })) => {
            handler.call_method1("_report", (record()?, kind, error))?
        }
        Err(error) if error.is_instance_of::<PyException>(handler.py()) => {
            handler.call_method1("_fail", (record()?, error))?
        }
        Err(other) => return Err(other),
    };
    Ok(())
}

impl<'a, 'py> Arguments<'a, 'py> {
    /// Returns `None` for any other call, including one that the original method refuses.
    #[inline]
    fn parse(
        level: &Bound<'py, PyAny>,
        message: &'a Bound<'py, PyAny>,
        arguments: &'a Bound<'py, PyAny>,
        keywords: Option<&Bound<'py, PyDict>>,
    ) -> Option<Self> {
        let level = level.extract().ok().filter(|level| records::is_standard_level(*level))?;
        let arguments = arguments.cast_exact().ok()?;
        let mut call = Self { level, message, arguments, extra: None, has_stacklevel: false };
        let Some(keywords) = keywords else { return Some(call) };

        for (name, value) in keywords {
            match name.cast::<PyString>().ok()?.to_str().ok()? {
                "extra" | "exc_info" if value.is_none() => {}
                "extra" => call.extra = Some(ordinary_extra(&value)?),
                "exc_info" | "stack_info" if value.extract().ok() == Some(false) => {}
                "stacklevel" => call.has_stacklevel = value.extract::<i64>().ok()? != 1,
                _ => return None,
            }
        }
        Some(call)
    }
}

/// Returns a copy of `extra`, which other code may change meanwhile. Returns `None` if it is not a
/// plain dictionary, or if one of its names has a meaning in a `LogRecord`.
#[inline]
fn ordinary_extra<'py>(extra: &Bound<'py, PyAny>) -> Option<Bound<'py, PyDict>> {
    let entries = extra.cast_exact::<PyDict>().ok()?.copy().ok()?;
    let standard = extras::standard_fields(extra.py()).ok()?;
    let is_ordinary = |name: &Bound<'py, PyAny>| {
        name.is_exact_instance_of::<PyString>() && standard.contains(name).is_ok_and(|has| !has)
    };
    entries.iter().all(|(name, _)| is_ordinary(&name)).then_some(entries)
}
