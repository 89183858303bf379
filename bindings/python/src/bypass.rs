//! Decides whether anything but one `logdrive.Handler` could observe the record of a `logging`
//! call. If an attribute is missing or has an unexpected type, the answer is yes.

use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict, PyList, PyString};

use crate::originals::{Attribute, Methods};
use crate::records::{self, RecordHandler};
use crate::statics::intern;
use crate::trace;

/// Ends the search in a hierarchy of loggers that has a cycle.
const ANCESTORS_MAX: usize = 64;

/// The native form of `logdrive._accelerate.Bypass`, which describes the fields.
#[derive(FromPyObject)]
pub(crate) struct Bypass {
    of_logger: Methods,
    of_null_handler: Methods,
    null_handler_class: Py<PyAny>,
    record_class: Py<PyAny>,
    record_init: Attribute,
    logging_globals: Py<PyDict>,
    has_nanosecond_clock: bool,
}

impl Bypass {
    /// Returns the handler, if it alone would see a record of this `level` from `logger`, and would
    /// send it unchanged.
    #[inline]
    pub(crate) fn only_reader<'py>(
        &self,
        logger: &Bound<'py, PyAny>,
        level: i64,
    ) -> Option<Bound<'py, RecordHandler>> {
        let py = logger.py();
        let handler = self.only_handler(logger, level)?;
        let filters = logger.getattr(intern!(py, "filters")).ok()?;
        let is_unobserved = filters.cast_exact::<PyList>().ok()?.is_empty()
            && !flag(logger, intern!(py, "disabled"))?
            && self.of_logger.are_in_place(logger)
            && self.record_init.is_in_place(py)
            && self.record_init.owner_lacks(intern!(py, "__setattr__"))
            && self.has_plain_factory(py)?
            && RecordHandler::sends_message_unchanged(&handler);
        is_unobserved.then_some(handler)
    }

    /// Visits the handlers as `Logger.callHandlers` does.
    #[inline]
    fn only_handler<'py>(
        &self,
        logger: &Bound<'py, PyAny>,
        level: i64,
    ) -> Option<Bound<'py, RecordHandler>> {
        let py = logger.py();
        let mut found = None;
        let mut logger = logger.clone();
        for _ in 0..ANCESTORS_MAX {
            let handlers = logger.getattr(intern!(py, "handlers")).ok()?;
            for handler in handlers.cast_exact::<PyList>().ok()? {
                let lowest: i64 = handler.getattr(intern!(py, "level")).ok()?.extract().ok()?;
                if level < lowest || self.is_null_handler(&handler) {
                    continue;
                }
                if found.is_some() {
                    return None;
                }
                found = Some(handler.cast_into().ok()?);
            }
            let parent = logger.getattr(intern!(py, "parent")).ok()?;
            if parent.is_none() || !flag(&logger, intern!(py, "propagate"))? {
                return found;
            }
            logger = parent;
        }
        None
    }

    #[inline]
    fn is_null_handler(&self, handler: &Bound<'_, PyAny>) -> bool {
        handler.get_type().is(&self.null_handler_class)
            && self.of_null_handler.are_in_place(handler)
    }

    /// Returns whether the record factory is `LogRecord`, or our wrapper of it that adds the span.
    #[inline]
    fn has_plain_factory(&self, py: Python<'_>) -> Option<bool> {
        let globals = self.logging_globals.bind(py);
        let factory = globals.get_item(intern!(py, "_logRecordFactory")).ok()??;
        if factory.is(&self.record_class) {
            return Some(true);
        }
        let helpers = trace::loaded_module(intern!(py, "logdrive._trace"))?;
        Some(factory.is(helpers.getattr(intern!(py, "plain_factory")).ok()?))
    }

    /// Reads the clock that `LogRecord` reads, which tests often replace.
    #[inline]
    pub(crate) fn now(&self, py: Python<'_>) -> PyResult<Option<u64>> {
        let globals = self.logging_globals.bind(py);
        let Some(time) = globals.get_item(intern!(py, "time"))? else { return Ok(None) };
        let seconds = if self.has_nanosecond_clock {
            time.call_method0(intern!(py, "time_ns"))?.extract().map(|nanos: f64| nanos / 1e9)
        } else {
            time.call_method0(intern!(py, "time"))?.extract()
        };
        Ok(seconds.ok().and_then(records::nanos))
    }
}

#[inline]
fn flag(owner: &Bound<'_, PyAny>, name: &Bound<'_, PyString>) -> Option<bool> {
    let value = owner.getattr(name).ok()?;
    match value.cast::<PyBool>() {
        Ok(flag) => Some(flag.is_true()),
        // `fileConfig` sets `propagate` to a number.
        Err(_) => value.extract().ok().map(|number: i64| number != 0),
    }
}
