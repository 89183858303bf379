//! The base class of the objects that take the place of a method of `logging`.
//!
//! A wrapper in Python would add a frame. `logging` and the handlers that search the stack for the
//! log call, such as loguru's `InterceptHandler`, would then report that frame's location.

use pyo3::prelude::*;
use pyo3::types::{PyString, PyType};

use crate::statics::intern;

/// Imitates the function that it replaces. A subclass adds `__call__`.
#[pyclass(frozen, subclass, dict, module = "logdrive._native")]
pub(crate) struct Replacement {
    original: Py<PyAny>,
    /// `types.MethodType`.
    method_class: Py<PyAny>,
}

impl Replacement {
    pub(crate) fn of(original: Bound<'_, PyAny>) -> PyResult<PyClassInitializer<Self>> {
        let method_class = original.py().import("types")?.getattr("MethodType")?.unbind();
        Ok(Self { original: original.unbind(), method_class }.into())
    }

    /// Returns the function that an object has replaced.
    #[inline]
    pub(crate) fn original<'a, 'py>(object: &'a Bound<'py, Self>) -> &'a Bound<'py, PyAny> {
        object.get().original.bind(object.py())
    }
}

#[pymethods]
impl Replacement {
    fn __get__<'py>(
        slf: Bound<'py, Self>,
        target: Option<&Bound<'py, PyAny>>,
        _class: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let Some(target) = target else { return Ok(slf.into_any()) };
        slf.get().method_class.bind(slf.py()).call1((&slf, target))
    }

    /// `inspect` and `unittest.mock` recognize a function by `isinstance`, which reads this.
    #[getter(__class__)]
    fn class<'py>(&self, py: Python<'py>) -> Bound<'py, PyType> {
        self.original.bind(py).get_type()
    }

    /// Gives it the attributes of a function, such as `__code__`.
    fn __getattr__<'py>(&self, name: &Bound<'py, PyString>) -> PyResult<Bound<'py, PyAny>> {
        self.original.bind(name.py()).getattr(name)
    }

    /// Pickles it by name, like a function.
    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.original.bind(py).getattr(intern!(py, "__qualname__"))
    }
}
