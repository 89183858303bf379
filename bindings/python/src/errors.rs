//! Converts the core's errors to the exceptions in `logdrive._errors`.

use logdrive_core::{Code, Error};
use pyo3::prelude::*;

use crate::statics;

const MODULE: &str = "logdrive._errors";

/// Converts a logdrive error to the Python exception class that corresponds to its code.
pub(crate) fn exception(py: Python<'_>, error: &Error) -> PyErr {
    let class = match error.code() {
        Code::Configuration => "ConfigurationError",
        Code::InvalidArgument => "InvalidArgumentError",
        Code::Io => "StorageError",
        Code::TooManyStreams => "TooManyStreamsError",
        Code::Ok
        | Code::RingFull
        | Code::RecordTooLarge
        | Code::Closed
        | Code::Reentrant
        | Code::DeadlineExceeded
        | Code::TooManyThreads
        | Code::Internal
        | Code::Damaged
        | Code::Starting
        | Code::SpoolFull => "Error",
    };
    let raised = statics::import(py, MODULE)
        .and_then(|module| module.getattr(class)?.call1((error.to_string(),)));
    raised.map_or_else(|failure| failure, PyErr::from_value)
}
