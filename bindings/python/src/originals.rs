//! Checks that the methods which the handler's fast path skips are still the original ones.
//!
//! An application can replace any of them at any time, typically to hide records or parts of them.
//! The stable ABI has no notification for that, so every record repeats the lookups.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::statics::intern;

/// The native form of `logdrive._originals.Originals`, which describes the fields.
#[derive(FromPyObject)]
pub(crate) struct Originals {
    of_handler: Vec<(Py<PyString>, Py<PyAny>)>,
    of_others: Vec<(Py<PyAny>, Py<PyString>, Py<PyAny>)>,
    formatter_attributes: Py<PyDict>,
    formatter_attribute_count: usize,
    pub(crate) record_class: Py<PyAny>,
}

impl Originals {
    /// Returns whether `handler` and the `logging` module have all the original methods.
    #[inline]
    pub(crate) fn are_in_place(&self, handler: &Bound<'_, PyAny>) -> PyResult<bool> {
        let py = handler.py();
        let class = handler.get_type();
        let attributes = handler.getattr(intern!(py, "__dict__"))?.cast_into::<PyDict>()?;
        for (name, original) in &self.of_handler {
            if attributes.contains(name)? || !has(&class, name, original) {
                return Ok(false);
            }
        }
        if self.formatter_attributes.bind(py).len() != self.formatter_attribute_count {
            return Ok(false);
        }
        Ok(self.of_others.iter().all(|(owner, name, original)| has(owner.bind(py), name, original)))
    }
}

#[inline]
fn has(owner: &Bound<'_, PyAny>, name: &Py<PyString>, original: &Py<PyAny>) -> bool {
    owner.getattr(name).is_ok_and(|current| current.is(original))
}
