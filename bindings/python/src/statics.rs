//! Python objects in statics, which stay usable after a fork and during finalization.
//!
//! PyO3's `intern!` and `PyOnceLock` take the GIL again while they hold a lock. A daemon thread
//! that finalization stops there, or a thread that a fork leaves behind, would block all later
//! users.

use once_cell::race::OnceBox;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::trace;

/// The modules that log calls need. Imports fail once finalization has emptied `sys.modules`.
const HELPERS: [&str; 9] = [
    "logging",
    "logdrive._base._collector",
    "logdrive._errors",
    "logdrive._base._exceptions",
    "logdrive._base._formatting",
    "logdrive._base._requests",
    "logdrive._types",
    "logdrive._base._values",
    "logdrive._base._warnings",
];

static KEPT_HELPERS: OnceBox<Py<PyDict>> = OnceBox::new();

/// Returns the interned Python string for a literal, as `pyo3::intern!` does.
macro_rules! intern {
    ($py:expr, $text:expr) => {{
        use once_cell::race::OnceBox;
        static STRING: OnceBox<pyo3::Py<pyo3::types::PyString>> = OnceBox::new();
        $crate::statics::interned(&STRING, $py, $text)
    }};
}
pub(crate) use intern;

/// The body of [`intern`].
#[inline]
pub(crate) fn interned<'py>(
    cell: &'static OnceBox<Py<PyString>>,
    py: Python<'py>,
    text: &str,
) -> &'py Bound<'py, PyString> {
    cell.get_or_init(|| Box::new(PyString::intern(py, text).unbind())).bind(py)
}

/// Returns the value in `cell`, which `create` provides at first. Several threads may call it.
#[inline]
pub(crate) fn get_or_create<T>(
    cell: &OnceBox<T>,
    create: impl FnOnce() -> PyResult<T>,
) -> PyResult<&T> {
    cell.get_or_try_init(|| create().map(Box::new))
}

/// Imports a module. After [`keep_helpers`], that also works during finalization.
pub(crate) fn import<'py>(py: Python<'py>, name: &str) -> PyResult<Bound<'py, PyAny>> {
    if let Some(kept) = KEPT_HELPERS.get()
        && let Some(module) = kept.bind(py).get_item(name)?
    {
        return Ok(module);
    }
    Ok(py.import(name)?.into_any())
}

/// Keeps the modules that log calls need, for finalizers that log.
pub(crate) fn keep_helpers(py: Python<'_>) -> PyResult<()> {
    let kept = PyDict::new(py);
    for name in HELPERS {
        // A program that has not loaded a module by now does not use it.
        if let Some(module) = trace::loaded_module(&PyString::new(py, name)) {
            kept.set_item(name, module)?;
        }
    }
    let _kept_by_an_earlier_call = KEPT_HELPERS.set(Box::new(kept.unbind()));
    Ok(())
}
