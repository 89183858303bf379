//! Replaces `logging.Logger._log`, so that a call whose only reader is a `logdrive.Handler` creates
//! no `LogRecord`.
//!
//! Any code may add a reader at any time, and the stable ABI has no notification for that. Every
//! call therefore checks again, before it runs any of the application's code, and otherwise goes to
//! the original method. Native code has no frame, so that method finds the same caller as usual.

use logdrive_core::internals::sys::forced_unwind;
use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::sync::critical_section::with_critical_section;
use pyo3::types::{PyDict, PyString, PyTuple, PyType};

use crate::bypass::Bypass;
use crate::logger::severity_from_number;
use crate::records::{self, Content, Output, Problem};
use crate::statics::{self, intern};
use crate::{percent, trace, values};

/// The descriptor that takes the place of `logging.Logger._log`.
#[pyclass(frozen, dict, module = "logdrive._native")]
pub(crate) struct Accelerator {
    original: Py<PyAny>,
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
struct Call<'a, 'py> {
    level: i64,
    message: &'a Bound<'py, PyAny>,
    arguments: &'a Bound<'py, PyTuple>,
    extra: Entries<'py>,
}

type Entries<'py> = Vec<(Bound<'py, PyAny>, Bound<'py, PyAny>)>;

#[pymethods]
impl Accelerator {
    #[new]
    fn new(original: Py<PyAny>, bypass: &Bound<'_, PyAny>) -> PyResult<Self> {
        forced_unwind::park_instead();
        let mapping = bypass.py().import("collections.abc")?.getattr("Mapping")?.unbind();
        Ok(Self { original, bypass: bypass.extract()?, mapping })
    }

    fn __get__<'py>(
        slf: Bound<'py, Self>,
        logger: Option<Py<PyAny>>,
        _class: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        forced_unwind::park_instead();
        let py = slf.py();
        let Some(logger) = logger else { return Ok(slf.into_any()) };
        let bound = BoundAccelerator { accelerator: slf.unbind(), logger };
        Ok(Bound::new(py, bound)?.into_any())
    }

    /// Only a wrapper of `_log` calls the unbound method.
    #[pyo3(signature = (*positional, **keywords))]
    fn __call__<'py>(
        &self,
        positional: &Bound<'py, PyTuple>,
        keywords: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        forced_unwind::park_instead();
        self.original.bind(positional.py()).call(positional, keywords)
    }

    /// `inspect` and `unittest.mock` recognize a function by `isinstance`, which reads this.
    #[getter(__class__)]
    fn class<'py>(&self, py: Python<'py>) -> Bound<'py, PyType> {
        forced_unwind::park_instead();
        self.original.bind(py).get_type()
    }

    /// Gives it the attributes of a function, such as `__code__`.
    fn __getattr__<'py>(&self, name: &Bound<'py, PyString>) -> PyResult<Bound<'py, PyAny>> {
        forced_unwind::park_instead();
        self.original.bind(name.py()).getattr(name)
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
        forced_unwind::park_instead();
        let py = positional.py();
        let (accelerator, logger) = (self.accelerator.get(), self.logger.bind(py));
        if accelerator.log_directly(logger, positional, keywords)? {
            return Ok(py.None().into_bound(py));
        }
        accelerator.original_of(logger)?.call(positional, keywords)
    }

    /// Gives it the attributes of a method, such as `__name__` and `__self__`.
    fn __getattr__<'py>(&self, name: &Bound<'py, PyString>) -> PyResult<Bound<'py, PyAny>> {
        forced_unwind::park_instead();
        self.original(name.py())?.getattr(name)
    }

    #[getter(__class__)]
    fn class<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyType>> {
        forced_unwind::park_instead();
        Ok(self.original(py)?.get_type())
    }

    fn __eq__(&self, other: &Bound<'_, PyAny>) -> PyResult<bool> {
        forced_unwind::park_instead();
        self.original(other.py())?.eq(other)
    }

    fn __hash__(&self, py: Python<'_>) -> PyResult<isize> {
        forced_unwind::park_instead();
        self.original(py)?.hash()
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        forced_unwind::park_instead();
        self.original(py)?.call_method0(intern!(py, "__reduce__"))
    }
}

impl BoundAccelerator {
    fn original<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.accelerator.get().original_of(self.logger.bind(py))
    }
}

impl Accelerator {
    /// Returns the original `_log` as a method of `logger`.
    fn original_of<'py>(&self, logger: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let py = logger.py();
        self.original.bind(py).call_method1(intern!(py, "__get__"), (logger,))
    }

    /// Returns `false`, and has no effect, if the call needs a `LogRecord`.
    #[inline]
    fn log_directly<'py>(
        &self,
        logger: &Bound<'py, PyAny>,
        positional: &Bound<'py, PyTuple>,
        keywords: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<bool> {
        let py = logger.py();
        let Ok((level, message, arguments)) = positional.extract() else { return Ok(false) };
        let Some(call) = Call::parse(&level, &message, &arguments, keywords) else {
            return Ok(false);
        };
        let Some(handler) = self.bypass.only_reader(logger, call.level) else { return Ok(false) };
        let output = Output::of(&handler)?;
        if !output.can_omit_record(severity_from_number(call.level)) {
            return Ok(false);
        }
        let name = logger.getattr(intern!(py, "name"))?;
        let (method, arguments) = match self.send(&output, &name, &call) {
            Ok(None) => return Ok(true),
            Ok(Some(Problem { kind, error })) => ("_report", (kind, error).into_pyobject(py)?),
            Err(error) if error.is_instance_of::<PyException>(py) => {
                ("_fail", (error,).into_pyobject(py)?)
            }
            Err(other) => return Err(other),
        };
        // `handleError` takes a record.
        let collector = statics::import(py, "logdrive._accelerate")?
            .call_method1(intern!(py, "RecordCollector"), (logger,))?;
        self.original_of(&collector)?.call(positional, keywords)?;
        let record = collector.getattr(intern!(py, "record"))?;
        let arguments = Vec::from_iter(std::iter::once(record).chain(arguments));
        handler.call_method1(method, PyTuple::new(py, arguments)?)?;
        Ok(true)
    }

    /// Logs what `records::write` logs for the record of this call.
    #[inline]
    fn send<'py>(
        &self,
        output: &Output<'_, 'py>,
        name: &Bound<'py, PyAny>,
        call: &Call<'_, 'py>,
    ) -> PyResult<Option<Problem<'py>>> {
        let py = name.py();
        let time = self.bypass.now(py)?;
        output.send(call.level, time, None, |options, attributes| {
            if !name.is_none() {
                attributes.put(b"logger", name)?;
            }
            for (name, value) in &call.extra {
                records::put_extra(name, value, attributes)?;
            }
            if options.sends_templates
                && !call.arguments.is_empty()
                && call.message.is_instance_of::<PyString>()
            {
                attributes.put(b"template", call.message)?;
            }
            if options.sends_types
                && let Some(span) = trace::current(py)?
            {
                attributes.put_span(&span);
            }
            self.format(call)
        })
    }

    /// Like `LogRecord.getMessage`.
    #[inline]
    fn format<'py>(&self, call: &Call<'_, 'py>) -> PyResult<Content<'py>> {
        if call.arguments.is_empty() {
            return Ok(Content::Object(call.message.str()?.into_any()));
        }
        if let Some(text) = percent::format(call.message, call.arguments) {
            return Ok(Content::Utf8(text));
        }
        let template = call.message.str()?;
        let first = call.arguments.get_borrowed_item(0)?;
        let is_named = call.arguments.len() == 1
            && values::common_scalar(&first).is_none()
            && first.is_instance(self.mapping.bind(first.py()))?
            && first.is_truthy()?;
        let text = if is_named { template.rem(first) } else { template.rem(call.arguments) };
        text.map(Content::Object)
    }
}

impl<'a, 'py> Call<'a, 'py> {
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
        let mut call = Self { level, message, arguments, extra: Vec::new() };
        let Some(keywords) = keywords else { return Some(call) };
        for (name, value) in keywords {
            match name.cast::<PyString>().ok()?.to_str().ok()? {
                "extra" | "exc_info" if value.is_none() => {}
                "extra" => call.extra = ordinary_extra(&value)?,
                "exc_info" | "stack_info" if value.extract().ok() == Some(false) => {}
                "stacklevel" if value.extract::<i64>().is_ok() => {}
                _ => return None,
            }
        }
        Some(call)
    }
}

/// Returns the entries of `extra`, which other code may change meanwhile. Returns `None` if it is
/// not a plain dictionary, or if one of its names has a meaning in a `LogRecord`.
#[inline]
fn ordinary_extra<'py>(extra: &Bound<'py, PyAny>) -> Option<Entries<'py>> {
    let dictionary = extra.cast_exact::<PyDict>().ok()?;
    // PyO3's iterator panics if another thread resizes the dictionary.
    let entries: Entries<'py> = with_critical_section(extra, || dictionary.iter().collect());
    let standard = records::standard_fields(extra.py()).ok()?;
    let is_ordinary = |name: &Bound<'py, PyAny>| {
        name.is_exact_instance_of::<PyString>() && standard.contains(name).is_ok_and(|has| !has)
    };
    entries.iter().all(|(name, _)| is_ordinary(name)).then_some(entries)
}
