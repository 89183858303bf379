//! Takes the place of `logging.Handler.handle` for `logdrive.follow`.
//!
//! A wrapper in Python would add a frame. Handlers that search the stack for the log call, such as
//! loguru's `InterceptHandler`, would then print that frame's location.

use logdrive_core::internals::sys::forced_unwind;
use pyo3::prelude::*;
use pyo3::types::{PyString, PyType};

/// Calls `begin(handler, record)` before the original method.
///
/// If that returns None, the handler is skipped. Otherwise it returns a function, which is called
/// after the method with the same arguments and its result, or with `False` if it has raised.
#[pyclass(frozen, module = "logdrive._native")]
pub(crate) struct Observer {
    original: Py<PyAny>,
    begin: Py<PyAny>,
    /// `types.MethodType`.
    method_class: Py<PyAny>,
}

#[pymethods]
impl Observer {
    #[new]
    fn new(py: Python<'_>, original: Py<PyAny>, begin: Py<PyAny>) -> PyResult<Self> {
        forced_unwind::park_instead();
        let method_class = py.import("types")?.getattr("MethodType")?.unbind();
        Ok(Self { original, begin, method_class })
    }

    fn __get__<'py>(
        slf: &Bound<'py, Self>,
        handler: Option<&Bound<'py, PyAny>>,
        _class: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        forced_unwind::park_instead();
        let Some(handler) = handler else { return Ok(slf.clone().into_any()) };
        slf.get().method_class.bind(slf.py()).call1((slf, handler))
    }

    fn __call__<'py>(
        &self,
        handler: &Bound<'py, PyAny>,
        record: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        forced_unwind::park_instead();
        let py = handler.py();
        let finish = self.begin.bind(py).call1((handler, record))?;
        if finish.is_none() {
            return Ok(record.clone());
        }

        let result = self.original.bind(py).call1((handler, record));
        match &result {
            Ok(accepted) => finish.call1((handler, record, accepted))?,
            Err(_) => finish.call1((handler, record, false))?,
        };
        result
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
