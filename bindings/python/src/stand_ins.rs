//! Copies the arguments of a disabled call without running any of the application's code.
//!
//! A value whose type is exactly a scalar one stays as it is. The name of its type, as in
//! `<QuerySet>`, stands in for any other.

use logdrive_core::internals::bindings::record::redact::Names;
use once_cell::race::OnceBox;
use pyo3::exceptions::PyBaseException;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDict, PyFloat, PyInt, PyString, PyTuple, PyType};

use crate::percent::{self, Piece};
use crate::statics::{self, intern};
use crate::text::Text;
use crate::{extras, trace};

const REDACTED: &[u8] = b"[REDACTED]";

/// The getters of `type.__name__` and `type.__module__`, which a metaclass cannot intercept.
static GETTERS: OnceBox<Getters> = OnceBox::new();

struct Getters {
    name: Py<PyAny>,
    module: Py<PyAny>,
}

/// Returns `template % arguments`. A placeholder without an argument stays as it is, and an
/// argument without a placeholder is appended. Named arguments obey `redacted`.
pub(crate) fn message<'py>(
    template: &Bound<'py, PyAny>,
    arguments: &[Bound<'py, PyAny>],
    redacted: Option<&Names>,
) -> PyResult<Vec<u8>> {
    let mut out = Vec::with_capacity(percent::MESSAGE_BYTES);
    let mut rest = arguments.iter();
    if arguments.is_empty() || !template.is_exact_instance_of::<PyString>() {
        push(&mut out, b"%s", template)?;
    } else {
        let template = Text::of(template)?;
        for piece in percent::pieces(template.bytes()) {
            match piece {
                Piece::Text(text) => out.extend_from_slice(text),
                Piece::Positional(format) => match rest.next() {
                    Some(argument) => push(&mut out, format, argument)?,
                    None => out.extend_from_slice(format),
                },
                Piece::Named { name, .. } if redacted.is_some_and(|it| it.contains(name)) => {
                    rest = [].iter();
                    out.extend_from_slice(REDACTED);
                }
                Piece::Named { name, format } => {
                    rest = [].iter();
                    push(&mut out, &[b"%", format].concat(), &member(&arguments[0], name)?)?;
                }
            }
        }
    }

    for argument in rest {
        out.push(b' ');
        push(&mut out, b"%s", argument)?;
    }
    Ok(out)
}

/// Adds the `entries` of `extra=` to `out`, if they are a plain dictionary.
pub(crate) fn put_extra<'py>(
    out: &Bound<'py, PyDict>,
    entries: &Bound<'py, PyAny>,
) -> PyResult<()> {
    let standard = extras::standard_fields(out.py())?;
    let Ok(entries) = entries.cast_exact::<PyDict>() else {
        return if entries.is_none() { Ok(()) } else { out.set_item("extra", stand_in(entries)?) };
    };

    for (name, value) in pairs(entries) {
        if name.is_exact_instance_of::<PyString>() && !standard.contains(&name)? {
            out.set_item(name, if is_scalar(&value) { value } else { stand_in(&value)? })?;
        }
    }
    Ok(())
}

/// Adds the type of the exception that `exc_info=` stands for to `out`.
pub(crate) fn put_exception<'py>(
    out: &Bound<'py, PyDict>,
    exc_info: Bound<'py, PyAny>,
) -> PyResult<()> {
    let py = out.py();
    let exc_info = if exc_info.cast::<PyBool>().is_ok_and(|flag| flag.is_true()) {
        statics::import(py, "sys")?.call_method0(intern!(py, "exc_info"))?
    } else {
        exc_info
    };
    let error = match exc_info.cast_exact::<PyTuple>() {
        Ok(triple) => triple.get_item(1)?,
        Err(_) => exc_info,
    };
    if !error.is_instance_of::<PyBaseException>() {
        return Ok(());
    }

    let Getters { name, module } = getters(py)?;
    let class = error.get_type();
    let parts = [module.bind(py).call1((&class,))?, name.bind(py).call1((&class,))?];
    out.set_item("exception.type", intern!(py, ".").call_method1(intern!(py, "join"), (parts,))?)
}

/// Returns the value of `name` in a plain dictionary. A lookup could call the `__eq__` of a key.
pub(crate) fn find<'py>(entries: &Bound<'py, PyDict>, name: &[u8]) -> Option<Bound<'py, PyAny>> {
    let is_name = |key: &Bound<'py, PyAny>| {
        key.cast_exact::<PyString>()
            .is_ok_and(|it| it.to_str().is_ok_and(|it| it.as_bytes() == name))
    };
    pairs(entries).find(|(key, _)| is_name(key)).map(|(_, value)| value)
}

/// Iterates over a snapshot. Unlike `copy`, it compares no keys.
fn pairs<'py>(
    entries: &Bound<'py, PyDict>,
) -> impl Iterator<Item = (Bound<'py, PyAny>, Bound<'py, PyAny>)> {
    entries.items().into_iter().filter_map(|pair| pair.extract().ok())
}

/// Returns a named argument, or the `mapping` itself if only its own code could find that.
fn member<'py>(mapping: &Bound<'py, PyAny>, name: &[u8]) -> PyResult<Bound<'py, PyAny>> {
    let found = mapping.cast_exact::<PyDict>().ok().and_then(|entries| find(entries, name));
    Ok(found.unwrap_or_else(|| mapping.clone()))
}

/// Appends `format % value`. A scalar that does not suit the format is appended as by `%s`.
fn push(out: &mut Vec<u8>, format: &[u8], value: &Bound<'_, PyAny>) -> PyResult<()> {
    if percent::push(out, format, value) {
        return Ok(());
    }

    let py = value.py();
    let formatted = if is_scalar(value) {
        PyString::new(py, &String::from_utf8_lossy(format))
            .rem((value,))
            .or_else(|_| value.str().map(Bound::into_any))
            .or_else(|_| stand_in(value))?
    } else {
        stand_in(value)?
    };
    out.extend_from_slice(Text::of(&formatted)?.bytes());
    Ok(())
}

/// A `UUID` counts, because it often identifies the request.
#[inline]
pub(crate) fn is_scalar(value: &Bound<'_, PyAny>) -> bool {
    let py = value.py();
    let is_uuid = || {
        let class = trace::loaded_module(intern!(py, "uuid"))?.getattr(intern!(py, "UUID")).ok()?;
        Some(value.get_type().is(class))
    };
    value.is_exact_instance_of::<PyString>()
        || value.is_exact_instance_of::<PyInt>()
        || value.is_exact_instance_of::<PyFloat>()
        || value.is_exact_instance_of::<PyBool>()
        || value.is_exact_instance_of::<PyBytes>()
        || value.is_none()
        || is_uuid() == Some(true)
}

fn stand_in<'py>(value: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    let py = value.py();
    let name = getters(py)?.name.bind(py).call1((value.get_type(),))?.cast_into::<PyString>()?;
    Ok(PyString::new(py, &["<", name.to_str()?, ">"].concat()).into_any())
}

fn getters(py: Python<'_>) -> PyResult<&'static Getters> {
    statics::get_or_create(&GETTERS, || {
        let attributes = py.get_type::<PyType>().getattr("__dict__")?;
        let getter = |name| PyResult::Ok(attributes.get_item(name)?.getattr("__get__")?.unbind());
        Ok(Getters { name: getter("__name__")?, module: getter("__module__")? })
    })
}
