//! Finds the OpenTelemetry span of a record, as the string `TRACE-SPAN`. Without OpenTelemetry,
//! this costs a dictionary lookup and runs no Python code.

use once_cell::race::OnceBox;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::statics::{self, intern};

static MODULES: OnceBox<Py<PyDict>> = OnceBox::new();

/// Returns the IDs of the active OpenTelemetry span as the string `TRACE-SPAN`, if there is one.
#[inline]
pub(crate) fn current(py: Python<'_>) -> PyResult<Option<Bound<'_, PyAny>>> {
    let ids = helpers(py).map(|it| it.call_method0(intern!(py, "current"))).transpose()?;
    Ok(ids.filter(|ids| !ids.is_none()))
}

/// Returns the IDs of the OpenTelemetry span in which a `LogRecord` was created, as the string
/// `TRACE-SPAN`. `fields` is the record's `__dict__`.
pub(crate) fn of_record<'py>(fields: &Bound<'py, PyDict>) -> PyResult<Option<Bound<'py, PyAny>>> {
    let py = fields.py();
    let ids = helpers(py).map(|it| it.call_method1(intern!(py, "of_record"), (fields,)));
    Ok(ids.transpose()?.filter(|ids| !ids.is_none()))
}

/// Returns `logdrive._base._trace` if the application uses OpenTelemetry.
#[inline]
fn helpers(py: Python<'_>) -> Option<Bound<'_, PyAny>> {
    loaded_module(intern!(py, "opentelemetry.trace"))?;
    loaded_module(intern!(py, "logdrive._base._trace"))
}

/// Looks up a module without importing it. Interpreter shutdown replaces modules with `None`.
#[inline]
pub(crate) fn loaded_module<'py>(name: &Bound<'py, PyString>) -> Option<Bound<'py, PyAny>> {
    let py = name.py();
    let find = || Ok(py.import("sys")?.getattr("modules")?.cast_into::<PyDict>()?.unbind());
    let modules = statics::get_or_create(&MODULES, find).ok()?;
    modules.bind(py).get_item(name).ok()?.filter(|module| !module.is_none())
}
