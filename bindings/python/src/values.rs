//! Converts Python objects to the core's values. `FieldsBuf` bounds their size and depth, and
//! detects cycles.

use logdrive_core::internals::bindings::record::value::{FieldsBuf, Kind, Value};
use once_cell::race::OnceBox;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDict, PyFloat, PyInt, PyList, PyString, PyTuple};

use crate::statics::{self, intern};
use crate::text::Defects;

/// The largest value that the `record.bytes_max` option allows.
const RECORD_BYTES_MAX: usize = 1 << 20;
/// The largest dictionary, in entries, that is copied before it is converted. A larger one is
/// iterated in place, because only a small part of it fits in a record.
const COPIED_ENTRIES_MAX: usize = 4096;

static TO_BUILTIN: OnceBox<Py<PyAny>> = OnceBox::new();

/// Appends an attribute for an output that sends every value as a string, such as `format=text`.
/// The value will appear as [`crate::text::Text::of`] would render it.
#[inline(always)]
pub(crate) fn push_untyped(
    out: &mut FieldsBuf,
    defects: &mut Defects,
    name: &[u8],
    value: &Bound<'_, PyAny>,
) -> PyResult<()> {
    let mut digits;
    let text;
    let value = match common_scalar(value) {
        Some(Value::Double(number)) if prints_without_exponent(number) => {
            digits = ryu::Buffer::new();
            Value::String(digits.format_finite(number).as_bytes())
        }
        Some(Value::Double(_) | Value::Null) | None => {
            text = defects.text(value)?;
            Value::String(text.bytes())
        }
        Some(scalar) => scalar,
    };
    push_clipped(out, name, value);
    Ok(())
}

/// Appends an attribute for an output that preserves types, so that numbers, booleans, lists and
/// dictionaries are not converted to strings.
#[inline(always)]
pub(crate) fn push_typed(
    out: &mut FieldsBuf,
    defects: &mut Defects,
    name: &[u8],
    value: &Bound<'_, PyAny>,
) -> PyResult<()> {
    let Some(scalar) = common_scalar(value) else {
        return Converter { out, defects }.object(name, value);
    };
    push_clipped(out, name, scalar);
    Ok(())
}

/// Returns whether Python's `str(number)` uses plain decimal notation, without an exponent. Only
/// then does the `ryu` crate produce the same text.
#[inline(always)]
pub(crate) fn prints_without_exponent(number: f64) -> bool {
    (1e-4..1e16).contains(&number.abs()) || number == 0.0
}

/// Converts a `str`, `int`, `float`, `bool` or `None` without running Python code. Returns `None`
/// for any other type, including subclasses, and for a string that is not valid Unicode or an
/// integer that does not fit in an `i64`.
#[inline(always)]
pub(crate) fn common_scalar<'a>(value: &'a Bound<'_, PyAny>) -> Option<Value<'a>> {
    if let Ok(text) = value.cast_exact::<PyString>() {
        text.to_str().ok().map(|text| Value::String(text.as_bytes()))
    } else if value.is_exact_instance_of::<PyInt>() {
        value.extract().ok().map(Value::Signed)
    } else if let Ok(number) = value.cast_exact::<PyFloat>() {
        Some(Value::Double(number.value()))
    } else if let Ok(flag) = value.cast_exact::<PyBool>() {
        Some(Value::Bool(flag.is_true()))
    } else {
        value.is_none().then_some(Value::Null)
    }
}

/// Appends an attribute, but copies at most twice the largest record size of a huge value: the
/// start and end of a string, or the start of binary data. The result still exceeds
/// `record.bytes_max`, so the record is refused or truncated as usual.
#[inline(always)]
fn push_clipped(out: &mut FieldsBuf, name: &[u8], value: Value<'_>) {
    match value {
        Value::String(text) if text.len() > 2 * RECORD_BYTES_MAX => push_ends(out, name, text),
        Value::Bytes(bytes) => {
            out.push(name, Value::Bytes(&bytes[..bytes.len().min(2 * RECORD_BYTES_MAX)]));
        }
        _ => out.push(name, value),
    }
}

#[cold]
fn push_ends(out: &mut FieldsBuf, name: &[u8], text: &[u8]) {
    let ends = [&text[..RECORD_BYTES_MAX], &text[text.len() - RECORD_BYTES_MAX..]];
    out.push(name, Value::String(&ends.concat()));
}

/// Converts the Python values that `common_scalar` does not handle, such as containers, subclasses
/// and application objects, and appends them to `out`.
struct Converter<'a> {
    out: &'a mut FieldsBuf,
    defects: &'a mut Defects,
}

impl Converter<'_> {
    fn object(&mut self, name: &[u8], value: &Bound<'_, PyAny>) -> PyResult<()> {
        let py = value.py();
        let identity = value.as_ptr().addr();
        if !is_container_subclass(value) && self.builtin(name, value, identity)? {
            return Ok(());
        }

        let to_builtin = statics::get_or_create(&TO_BUILTIN, || {
            Ok(statics::import(py, "logdrive._base._values")?.getattr("to_builtin")?.unbind())
        });
        match to_builtin.and_then(|convert| convert.bind(py).call1((value,))) {
            Ok(converted) if self.builtin(name, &converted, identity)? => return Ok(()),
            Ok(_unchanged) => {}
            Err(error) => self.defects.keep(py, error)?,
        }
        push_untyped(self.out, self.defects, name, value)
    }

    /// Appends `value` if it is a dictionary, list, tuple or scalar, or of a subclass of one, and
    /// returns whether it did. `identity` is the original object's address, for detecting cycles.
    fn builtin(
        &mut self,
        name: &[u8],
        value: &Bound<'_, PyAny>,
        identity: usize,
    ) -> PyResult<bool> {
        if let Ok(entries) = value.cast::<PyDict>() {
            self.nested(name, Kind::Map, identity, |this| this.entries(entries))?;
        } else if let Ok(list) = value.cast::<PyList>() {
            self.nested(name, Kind::Array, identity, |this| this.elements(list.iter()))?;
        } else if let Ok(tuple) = value.cast::<PyTuple>() {
            self.nested(name, Kind::Array, identity, |this| this.elements(tuple.iter()))?;
        } else if value.is_instance_of::<PyString>() {
            push_untyped(self.out, self.defects, name, value)?;
        } else if let Some(scalar) = common_scalar(value).or_else(|| other_scalar(value)) {
            push_clipped(self.out, name, scalar);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn nested(
        &mut self,
        name: &[u8],
        kind: Kind,
        identity: usize,
        push_members: impl FnOnce(&mut Self) -> PyResult<()>,
    ) -> PyResult<()> {
        if self.out.open(name, kind, identity) {
            push_members(self)?;
            self.out.close();
        }
        Ok(())
    }

    fn elements<'py>(&mut self, mut rest: impl Iterator<Item = Bound<'py, PyAny>>) -> PyResult<()> {
        while let Some(element) = rest.next().filter(|_| !self.out.is_full()) {
            push_typed(self.out, self.defects, b"", &element)?;
        }
        Ok(())
    }

    /// Appends the entries of a dictionary to the map that is being written.
    ///
    /// PyO3's iterator panics if the dictionary is resized, so it is used only on a copy. Large
    /// dictionaries and subclasses are read through Python's `items()` instead.
    fn entries(&mut self, entries: &Bound<'_, PyDict>) -> PyResult<()> {
        let py = entries.py();
        let is_copied =
            entries.is_exact_instance_of::<PyDict>() && entries.len() <= COPIED_ENTRIES_MAX;
        let outcome = if is_copied {
            entries.copy().and_then(|copy| self.pairs(copy.into_iter().map(Ok)))
        } else {
            let items = entries.call_method0(intern!(py, "items"));
            items.and_then(|items| self.pairs(items.try_iter()?.map(|item| item?.extract())))
        };

        outcome.or_else(|error| {
            self.out.push("_truncated", Value::String(b"[truncated]"));
            self.defects.keep(py, error)
        })
    }

    fn pairs<'py>(
        &mut self,
        mut rest: impl Iterator<Item = PyResult<(Bound<'py, PyAny>, Bound<'py, PyAny>)>>,
    ) -> PyResult<()> {
        while let Some((key, value)) = rest.next().filter(|_| !self.out.is_full()).transpose()? {
            let text = self.defects.text(&key)?;
            let name = if key.is_none() { b"null" } else { text.bytes() };
            push_typed(self.out, self.defects, name, &value)?;
        }
        Ok(())
    }
}

/// Such a class can name its members, or hide some of them in its text.
fn is_container_subclass(value: &Bound<'_, PyAny>) -> bool {
    (value.is_instance_of::<PyDict>() && !value.is_exact_instance_of::<PyDict>())
        || (value.is_instance_of::<PyList>() && !value.is_exact_instance_of::<PyList>())
        || (value.is_instance_of::<PyTuple>() && !value.is_exact_instance_of::<PyTuple>())
}

/// Converts an `int`, `float` or `bytes`, or an instance of a subclass. Returns `None` for other
/// types, and for an integer that does not fit in 64 bits, which must be logged as a string.
fn other_scalar<'a>(value: &'a Bound<'_, PyAny>) -> Option<Value<'a>> {
    if value.is_instance_of::<PyInt>() {
        value.extract().map(Value::Signed).or_else(|_| value.extract().map(Value::Unsigned)).ok()
    } else if let Ok(number) = value.cast::<PyFloat>() {
        Some(Value::Double(number.value()))
    } else {
        value.cast::<PyBytes>().ok().map(|bytes| Value::Bytes(bytes.as_bytes()))
    }
}
