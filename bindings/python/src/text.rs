//! Converts Python values to the bytes of a message, attribute name or attribute value.

use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyString};

use crate::statics::intern;

/// The text of a Python value as bytes. It is borrowed from the object if that needs no conversion.
pub(crate) enum Text<'a, 'py> {
    Borrowed(&'a [u8]),
    Owned(Bound<'py, PyBytes>),
}

impl<'a, 'py> Text<'a, 'py> {
    /// Converts `str` to UTF-8 with lone surrogates escaped, and `bool` to `true` or `false`.
    /// `bytes` are unchanged, and anything else goes through `str()`.
    ///
    /// An exception from `__str__` propagates.
    #[inline]
    pub(crate) fn of(value: &'a Bound<'py, PyAny>) -> PyResult<Self> {
        if let Ok(text) = value.cast::<PyString>() {
            return match text.to_str() {
                Ok(utf8) => Ok(Self::Borrowed(utf8.as_bytes())),
                Err(_surrogates) => escaped(text).map(Self::Owned),
            };
        }
        if let Ok(bytes) = value.cast::<PyBytes>() {
            return Ok(Self::Borrowed(bytes.as_bytes()));
        }
        if let Ok(flag) = value.cast::<PyBool>() {
            return Ok(Self::Borrowed(if flag.is_true() { b"true" } else { b"false" }));
        }
        let text = value.str()?;
        match text.to_str() {
            Ok(utf8) => Ok(Self::Owned(PyBytes::new(value.py(), utf8.as_bytes()))),
            Err(_surrogates) => escaped(&text).map(Self::Owned),
        }
    }

    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Owned(bytes) => bytes.as_bytes(),
        }
    }
}

/// The errors that occurred while converting one record's values and attribute names. They do not
/// prevent the record from being logged. Only the first error of each kind is kept.
#[derive(Default)]
pub(crate) struct Defects {
    /// The first exception raised while converting a value, for example by its `__str__`.
    pub(crate) value: Option<Box<PyErr>>,
    /// The error for the first attribute that was renamed because its name was reserved or too
    /// long.
    pub(crate) name: Option<Box<PyErr>>,
}

impl Defects {
    /// Saves `error` to be reported later, unless an earlier one is already saved. An error that is
    /// not an `Exception`, such as `KeyboardInterrupt`, is returned instead.
    #[cold]
    pub(crate) fn keep(&mut self, py: Python<'_>, error: PyErr) -> PyResult<()> {
        if !error.is_instance_of::<PyException>(py) {
            return Err(error);
        }
        self.value.get_or_insert(Box::new(error));
        Ok(())
    }

    /// Converts `value` to text like [`Text::of`]. If its `__str__` raises, saves the exception and
    /// returns a placeholder that names the type.
    #[inline(always)]
    pub(crate) fn text<'a, 'py>(
        &mut self,
        value: &'a Bound<'py, PyAny>,
    ) -> PyResult<Text<'a, 'py>> {
        match value.cast_exact::<PyString>().ok().and_then(|text| text.to_str().ok()) {
            Some(text) => Ok(Text::Borrowed(text.as_bytes())),
            None => self.text_of_object(value),
        }
    }

    fn text_of_object<'a, 'py>(&mut self, value: &'a Bound<'py, PyAny>) -> PyResult<Text<'a, 'py>> {
        Text::of(value).or_else(|error| {
            self.keep(value.py(), error)?;
            let placeholder = format!("<{} without a text>", value.get_type().name()?);
            Ok(Text::Owned(PyBytes::new(value.py(), placeholder.as_bytes())))
        })
    }
}

#[cold]
fn escaped<'py>(text: &Bound<'py, PyString>) -> PyResult<Bound<'py, PyBytes>> {
    let py = text.py();
    let arguments = (intern!(py, "utf-8"), intern!(py, "backslashreplace"));
    Ok(text.call_method1(intern!(py, "encode"), arguments)?.cast_into::<PyBytes>()?)
}
