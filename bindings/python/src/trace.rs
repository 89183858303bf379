//! Finds the OpenTelemetry span of a record, as the string `TRACE-SPAN`. Without OpenTelemetry,
//! this costs a dictionary lookup and runs no Python code.

use logdrive_core::internals::sys::set_once::SetOnce;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::statics::{self, intern};

/// The `LogRecord` attribute in which `logdrive._trace` saves the IDs of the OpenTelemetry span
/// that was active when the record was created.
pub(crate) const RECORD_FIELD: &str = "_logdrive_trace";

static MODULES: SetOnce<Py<PyDict>> = SetOnce::new();

/// Returns the IDs of the active OpenTelemetry span as the string `TRACE-SPAN`, if there is one.
#[inline]
pub(crate) fn current(py: Python<'_>) -> PyResult<Option<Bound<'_, PyAny>>> {
    call(intern!(py, "current"))
}

/// Returns the IDs of the OpenTelemetry span in which a `LogRecord` was created, as the string
/// `TRACE-SPAN`. `fields` is the record's `__dict__`.
pub(crate) fn of_record<'py>(fields: &Bound<'py, PyDict>) -> PyResult<Option<Bound<'py, PyAny>>> {
    let py = fields.py();
    match fields.get_item(intern!(py, RECORD_FIELD))? {
        None => call(intern!(py, "of_unmarked_record")),
        stored => Ok(stored),
    }
}

#[inline]
fn call<'py>(function: &Bound<'py, PyString>) -> PyResult<Option<Bound<'py, PyAny>>> {
    let py = function.py();
    let helpers = loaded_module(intern!(py, "opentelemetry.trace"))
        .and_then(|_| loaded_module(intern!(py, "logdrive._trace")));
    let ids = helpers.map(|helpers| helpers.call_method0(function)).transpose()?;
    Ok(ids.filter(|ids| !ids.is_none()))
}

/// Looks up a module without importing it. Interpreter shutdown replaces modules with `None`.
#[inline]
pub(crate) fn loaded_module<'py>(name: &Bound<'py, PyString>) -> Option<Bound<'py, PyAny>> {
    let py = name.py();
    let find = || Ok(py.import("sys")?.getattr("modules")?.cast_into::<PyDict>()?.unbind());
    let modules = statics::get_or_create(&MODULES, find).ok()?;
    modules.bind(py).get_item(name).ok()?.filter(|module| !module.is_none())
}
