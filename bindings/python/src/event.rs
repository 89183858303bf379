//! The parts of a call of `logging` that handlers and formats share.

use std::time::SystemTime;

use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::origin::Location;

/// A record's message.
pub(crate) enum Content<'py> {
    Object(Bound<'py, PyAny>),
    Utf8(Vec<u8>),
}

/// What the handlers of a call have in common.
pub(crate) struct Call<'a, 'py> {
    pub(crate) level: i64,
    pub(crate) logger_name: &'a Bound<'py, PyAny>,
    /// The format string, if the call has arguments.
    pub(crate) template: Option<&'a Bound<'py, PyAny>>,
    /// The entries of `extra=`, in a dictionary that no other code has.
    pub(crate) extra: Option<&'a Bound<'py, PyDict>>,
    pub(crate) location: Option<&'a Location<'py>>,
    pub(crate) moment: Moment,
    /// Whether the application has disabled the call.
    pub(crate) is_disabled: bool,
}

/// A time, as the fields `created` and `msecs` of a `LogRecord`.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) seconds: f64,
    pub(crate) milliseconds: f64,
}

impl Moment {
    /// Reads a clock that no test replaces.
    pub(crate) fn now() -> Self {
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Self::of_nanos(since_epoch.as_nanos() as u64)
    }

    /// Converts a Unix time as `LogRecord` does, whose seconds may be rounded up.
    pub(crate) fn of_nanos(nanos: u64) -> Self {
        let seconds = nanos as f64 / 1e9;
        let milliseconds = nanos % 1_000_000_000 / 1_000_000;
        let is_rounded_up = milliseconds == 999 && seconds as u64 != nanos / 1_000_000_000;
        Self { seconds, milliseconds: if is_rounded_up { 0.0 } else { milliseconds as f64 } }
    }
}
