//! Checks that the methods which a fast path skips are still the original ones.
//!
//! An application can replace any of them at any time, typically to hide records or parts of them.
//! The stable ABI has no notification for that, so every record repeats the lookups.

use once_cell::race::OnceBox;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString, PyType};

use crate::obstacle::Obstacle;
use crate::statics::intern;

/// The class `Accelerator`, whose objects behave as the methods that they replace. The module sets
/// it when it is imported.
pub(crate) static ACCELERATOR_CLASS: OnceBox<Py<PyType>> = OnceBox::new();

/// An object with its `__dict__`.
#[derive(Clone)]
pub(crate) struct Object<'py> {
    pub(crate) object: Bound<'py, PyAny>,
    pub(crate) attributes: Bound<'py, PyDict>,
    /// Whether it is known to have only the attributes that it was created with, and so no methods
    /// of its own.
    pub(crate) is_bare: bool,
}

impl<'py> Object<'py> {
    #[inline]
    pub(crate) fn of(object: Bound<'py, PyAny>) -> Result<Self, Obstacle<'py>> {
        let attributes = attributes_of(&object).ok_or(Obstacle::Unusual)?;
        Ok(Self { object, attributes, is_bare: false })
    }

    #[inline]
    pub(crate) fn py(&self) -> Python<'py> {
        self.object.py()
    }

    /// Returns `true` also if the filters of a logger or handler cannot be read.
    #[inline]
    pub(crate) fn has_filters(&self) -> bool {
        let filters = self.get(intern!(self.py(), "filters"));
        !filters.is_ok_and(|it| it.cast_exact::<PyList>().is_ok_and(|list| list.is_empty()))
    }

    /// Returns an attribute of the object itself, and not of its class.
    #[inline]
    pub(crate) fn get(
        &self,
        name: &Bound<'py, PyString>,
    ) -> Result<Bound<'py, PyAny>, Obstacle<'py>> {
        self.attributes.get_item(name).ok().flatten().ok_or(Obstacle::Unusual)
    }
}

/// The name and original function of some methods of a class.
#[derive(FromPyObject)]
pub(crate) struct Methods(Vec<(Py<PyString>, Py<PyAny>)>);

impl Methods {
    /// Fails with the name of a method that `object` or its class has replaced.
    #[inline]
    pub(crate) fn check<'py>(&self, object: &Object<'py>) -> Result<(), Bound<'py, PyString>> {
        let class = object.object.get_type();
        for (name, original) in &self.0 {
            let is_own = !object.is_bare && object.attributes.contains(name).unwrap_or(true);
            if is_own || !has(&class, name, original) {
                return Err(name.bind(object.py()).clone());
            }
        }
        Ok(())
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

/// The native form of `logdrive._frameworks._originals.Originals`, which describes the fields.
#[derive(FromPyObject)]
pub(crate) struct Originals {
    pub(crate) handler_attribute_count: usize,
    of_handler: Methods,
    of_locking: Methods,
    base_handle: Attribute,
    of_messages: Vec<Attribute>,
    of_traces: Vec<Attribute>,
    default_formatter: Attribute,
    formatter_attributes: Py<PyDict>,
    formatter_attribute_count: usize,
    formatter_class: Py<PyAny>,
    pub(crate) record_class: Py<PyAny>,
}

impl Originals {
    #[inline]
    pub(crate) fn has_original_lock(&self, handler: &Object<'_>) -> bool {
        self.of_locking.check(handler).is_ok()
    }

    /// Returns whether `logging` has the original methods for tracebacks and stacks.
    pub(crate) fn has_original_traces(&self, py: Python<'_>) -> bool {
        self.of_traces.iter().all(|attribute| attribute.is_in_place(py))
    }

    /// Returns whether `handler` has the original methods, whatever its formatter does.
    #[inline]
    pub(crate) fn has_original_handling(&self, handler: &Object<'_>) -> bool {
        self.of_handler.check(handler).is_ok() && self.base_handle.is_in_place(handler.py())
    }

    /// Checks the methods that see a record without a traceback.
    #[inline]
    pub(crate) fn check_messages<'py>(&self, handler: &Object<'py>) -> Result<(), Obstacle<'py>> {
        let py = handler.py();
        self.of_handler.check(handler).map_err(Obstacle::HandlerMethod)?;
        let are_in_place = self.base_handle.is_in_place(py)
            && self.default_formatter.is_in_place(py)
            && self.formatter_attributes.bind(py).len() == self.formatter_attribute_count
            && self.of_messages.iter().all(|attribute| attribute.is_in_place(py));
        if are_in_place { Ok(()) } else { Err(Obstacle::Formatting) }
    }

    /// Returns whether the class of `formatter` is `logging.Formatter` itself.
    #[inline]
    pub(crate) fn is_formatter_class(&self, formatter: &Bound<'_, PyAny>) -> bool {
        formatter.get_type().is(&self.formatter_class)
    }
}

#[inline]
fn attributes_of<'py>(object: &Bound<'py, PyAny>) -> Option<Bound<'py, PyDict>> {
    object.getattr(intern!(object.py(), "__dict__")).ok()?.cast_into().ok()
}

#[inline]
fn has(owner: &Bound<'_, PyAny>, name: &Py<PyString>, original: &Py<PyAny>) -> bool {
    let is_accelerator = |method: &Bound<'_, PyAny>| {
        ACCELERATOR_CLASS.get().is_some_and(|class| method.get_type_ptr().cast() == class.as_ptr())
    };
    owner.getattr(name).is_ok_and(|it| it.is(original) || is_accelerator(&it))
}
