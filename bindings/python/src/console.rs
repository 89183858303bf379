//! Writes a handler's lines to its Python stream, as `logging.StreamHandler` does.

use logdrive_core::internals::bindings::client::ConsoleLines;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};

use crate::statics::intern;

/// Writes and counts `lines`. Raises what the stream raises.
#[inline]
pub(crate) fn print(handler: &Bound<'_, PyAny>, lines: ConsoleLines) -> PyResult<()> {
    if lines.bytes().is_empty() {
        lines.count(true);
        return Ok(());
    }

    let printed = decode(handler, lines.bytes()).and_then(|text| write_locked(handler, &text));
    lines.count(printed.is_ok());
    printed
}

/// A formatter's line has the handler's `encoding`, which is meant for its files.
#[inline]
fn decode<'py>(handler: &Bound<'py, PyAny>, bytes: &[u8]) -> PyResult<Bound<'py, PyAny>> {
    let py = handler.py();
    if let Ok(text) = str::from_utf8(bytes)
        && handler.getattr(intern!(py, "_encoding"))?.is_none()
    {
        return Ok(PyString::new(py, text).into_any());
    }
    handler.call_method1(intern!(py, "_decoded"), (PyBytes::new(py, bytes),))
}

#[inline]
fn write_locked(handler: &Bound<'_, PyAny>, text: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = handler.py();
    let lock = handler.getattr(intern!(py, "lock"))?;
    if lock.is_none() {
        return write(handler, text);
    }

    lock.call_method0(intern!(py, "acquire"))?;
    let written = write(handler, text);
    lock.call_method0(intern!(py, "release"))?;
    written
}

#[inline]
fn write(handler: &Bound<'_, PyAny>, text: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = handler.py();
    let write_to_pipe = handler.getattr(intern!(py, "_write_to_pipe"))?;
    let written = if write_to_pipe.is_none() {
        let stream = handler.getattr(intern!(py, "_stream"))?;
        stream.call_method1(intern!(py, "write"), (text,)).and_then(|_| flush(&stream))
    } else {
        write_to_pipe.call1((text,)).map(drop)
    };

    match written {
        Err(error) if error.is_instance_of::<PyRuntimeError>(py) => {
            handler.call_method1(intern!(py, "_print_past_buffer"), (text, error)).map(drop)
        }
        written => written,
    }
}

#[inline]
fn flush(stream: &Bound<'_, PyAny>) -> PyResult<()> {
    if let Some(flush) = stream.getattr_opt(intern!(stream.py(), "flush"))? {
        flush.call0()?;
    }
    Ok(())
}
