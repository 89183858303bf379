//! Checks that the methods which a fast path skips are still the original ones.
//!
//! An application can replace any of them at any time, typically to hide records or parts of them.
//! The stable ABI has no notification for that, so every record repeats the lookups.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::statics::intern;

/// The name and original function of some methods of a class.
#[derive(FromPyObject)]
pub(crate) struct Methods(Vec<(Py<PyString>, Py<PyAny>)>);

impl Methods {
    /// Returns whether neither `object` nor its class has replaced any of the methods.
    #[inline]
    pub(crate) fn are_in_place(&self, object: &Bound<'_, PyAny>) -> bool {
        let class = object.get_type();
        let Some(attributes) = attributes_of(object) else { return false };
        self.0.iter().all(|(name, original)| {
            attributes.contains(name).is_ok_and(|has| !has) && has(&class, name, original)
        })
    }
}

/// The dictionary, name and original value of an attribute of a class or module.
#[derive(FromPyObject)]
pub(crate) struct Attribute(Py<PyDict>, Py<PyString>, Py<PyAny>);

impl Attribute {
    #[inline]
    pub(crate) fn is_in_place(&self, py: Python<'_>) -> bool {
        let Self(namespace, name, original) = self;
        matches!(namespace.bind(py).get_item(name), Ok(Some(current)) if current.is(original))
    }

    /// Returns whether the same class or module has no attribute called `name`.
    #[inline]
    pub(crate) fn owner_lacks(&self, name: &Bound<'_, PyString>) -> bool {
        let Self(namespace, ..) = self;
        namespace.bind(name.py()).contains(name).is_ok_and(|has| !has)
    }
}

/// The native form of `logdrive._originals.Originals`, which describes the fields.
#[derive(FromPyObject)]
pub(crate) struct Originals {
    of_handler: Methods,
    of_locking: Methods,
    of_messages: Vec<Attribute>,
    of_traces: Vec<Attribute>,
    default_formatter: Attribute,
    formatter_attributes: Py<PyDict>,
    formatter_attribute_count: usize,
    style_class: Py<PyAny>,
    pub(crate) record_class: Py<PyAny>,
}

impl Originals {
    /// Returns whether `handler` and the `logging` module have all the original methods.
    #[inline]
    pub(crate) fn are_in_place(&self, handler: &Bound<'_, PyAny>) -> bool {
        let py = handler.py();
        self.keep_messages(handler)
            && self.of_locking.are_in_place(handler)
            && self.of_traces.iter().all(|attribute| attribute.is_in_place(py))
    }

    /// Like [`Originals::are_in_place`], for the methods that see a record without a traceback.
    #[inline]
    pub(crate) fn keep_messages(&self, handler: &Bound<'_, PyAny>) -> bool {
        let py = handler.py();
        self.of_handler.are_in_place(handler)
            && self.default_formatter.is_in_place(py)
            && self.formatter_attributes.bind(py).len() == self.formatter_attribute_count
            && self.of_messages.iter().all(|attribute| attribute.is_in_place(py))
    }

    /// Returns whether `formatter` is an unmodified `logging.Formatter("%(message)s")`.
    pub(crate) fn is_plain(&self, formatter: &Bound<'_, PyAny>) -> Option<bool> {
        let py = formatter.py();
        let Attribute(_, _, default) = &self.default_formatter;
        let attributes = attributes_of(formatter)?;
        let style = attributes.get_item(intern!(py, "_style")).ok()??;
        let of_style = attributes_of(&style)?;
        let format = of_style.get_item(intern!(py, "_fmt")).ok()??;
        let is_plain = formatter.get_type().is(default.bind(py).get_type())
            && attributes.len() == self.formatter_attribute_count
            && style.get_type().is(&self.style_class)
            && of_style.len() == STYLE_ATTRIBUTES
            && format.cast_exact::<PyString>().ok()? == "%(message)s";
        Some(is_plain)
    }
}

/// A `PercentStyle` has `_fmt` and `_defaults`. A patched method would be a third attribute.
const STYLE_ATTRIBUTES: usize = 2;

#[inline]
fn attributes_of<'py>(object: &Bound<'py, PyAny>) -> Option<Bound<'py, PyDict>> {
    object.getattr(intern!(object.py(), "__dict__")).ok()?.cast_into().ok()
}

#[inline]
fn has(owner: &Bound<'_, PyAny>, name: &Py<PyString>, original: &Py<PyAny>) -> bool {
    owner.getattr(name).is_ok_and(|current| current.is(original))
}
