//! Decides whether anything but logdrive's handlers could observe the record of a `logging` call.
//! If an attribute is missing or has an unexpected type, the answer is yes.
//!
//! It reads the `__dict__` of loggers and handlers, so it runs none of their properties.

use pyo3::prelude::*;
use pyo3::types::{PyBool, PyCFunction, PyDict, PyFrozenSet, PyInt, PyList, PyString};

use crate::event::Moment;
use crate::obstacle::Obstacle;
use crate::originals::{Attribute, Methods, Object};
use crate::records::Reader;
use crate::statics::intern;
use crate::trace;
use crate::watch::Scrutiny;

/// Ends the search in a hierarchy of loggers that has a cycle.
pub(crate) const ANCESTORS_MAX: usize = 64;

/// The native form of `logdrive._frameworks._originals.Bypass`, which describes the fields.
#[derive(FromPyObject)]
pub(crate) struct Bypass {
    of_making: Methods,
    of_dispatch: Methods,
    log_method: Methods,
    find_caller: Methods,
    of_finding: Vec<Attribute>,
    logger_attribute_count: usize,
    of_null_handler: Methods,
    null_handler_class: Py<PyAny>,
    record_class: Py<PyAny>,
    record_init: Attribute,
    logging_globals: Py<PyDict>,
    get_frame: Py<PyAny>,
    harmless_modules: Py<PyFrozenSet>,
    function_class: Py<PyAny>,
}

impl Bypass {
    /// Notes whether `logger` is bare, which saves a lookup for each of its methods.
    #[inline]
    pub(crate) fn examine(&self, logger: &mut Object<'_>) {
        let has_manager = || logger.get(intern!(logger.py(), "manager")).is_ok();
        logger.is_bare = match logger.attributes.len().checked_sub(self.logger_attribute_count) {
            Some(0) => true,
            Some(1) => has_manager(),
            _ => false,
        };
    }

    /// Returns the handlers of a record of this `level` from `logger`, if all are logdrive's.
    #[inline]
    pub(crate) fn readers<'py>(
        &self,
        logger: &Object<'py>,
        level: i64,
    ) -> Result<Vec<Reader<'py>>, Obstacle<'py>> {
        let mut readers = Vec::with_capacity(1);
        visit_handlers(logger, level, |handler| {
            match Reader::of(handler) {
                Ok(ours) => readers.push(ours),
                Err(other) if self.is_null_handler(&other) => {}
                Err(other) => return Err(Obstacle::OtherHandler(other.object)),
            }
            Ok(())
        })?;
        if readers.is_empty() { Err(Obstacle::NoHandler) } else { Ok(readers) }
    }

    /// Checks that `logger` passes its records to its handlers as the framework does.
    #[inline]
    pub(crate) fn check_dispatch<'py>(&self, logger: &Object<'py>) -> Result<(), Obstacle<'py>> {
        if flag(logger, intern!(logger.py(), "disabled"))? {
            return Err(Obstacle::Disabled);
        }
        self.of_dispatch.check(logger).map_err(Obstacle::LoggerMethod)
    }

    /// Checks that `_log` is the original, for a caller that does not come through it.
    #[inline]
    pub(crate) fn check_log_method<'py>(&self, logger: &Object<'py>) -> Result<(), Obstacle<'py>> {
        self.log_method.check(logger).map_err(Obstacle::LoggerMethod)
    }

    /// Checks that `logger` finds a call's source location as the framework does.
    pub(crate) fn check_find_caller<'py>(&self, logger: &Object<'py>) -> Result<(), Obstacle<'py>> {
        self.find_caller.check(logger).map_err(Obstacle::LoggerMethod)?;
        let are_in_place = self.of_finding.iter().all(|it| it.is_in_place(logger.py()));
        if are_in_place { Ok(()) } else { Err(Obstacle::Finding) }
    }

    /// Checks that a handler passes its records on unchanged, to the handlers after it.
    #[inline]
    pub(crate) fn check_earlier<'py>(&self, handler: Object<'py>) -> Result<(), Obstacle<'py>> {
        if handler.has_filters() {
            return Err(Obstacle::EarlierFilter(handler.object));
        }
        match Reader::of(handler) {
            Ok(ours) if ours.style(Scrutiny::Masking).is_ok() => Ok(()),
            Ok(ours) => Err(Obstacle::EarlierCode(ours.handler.into_any())),
            Err(other) if self.is_harmless(&other) == Some(true) => Ok(()),
            Err(other) => Err(Obstacle::EarlierCode(other.object)),
        }
    }

    /// Returns whether only harmless code of a handler and its formatter sees a whole record.
    #[inline]
    fn is_harmless(&self, handler: &Object<'_>) -> Option<bool> {
        let py = handler.py();
        let format = intern!(py, "format");
        let of_handler =
            [intern!(py, "handle"), intern!(py, "filter"), intern!(py, "emit"), format];
        let has_queue = handler.get(intern!(py, "queue")).is_ok();
        let is_handler_harmless = self.are_harmless(handler, &of_handler)
            && (!has_queue || self.are_harmless(handler, &[intern!(py, "prepare")]));
        if !is_handler_harmless {
            return Some(false);
        }

        let formatter = handler.get(intern!(py, "formatter")).ok()?;
        if formatter.is_none() {
            return Some(true);
        }
        let of_formatter = [format, intern!(py, "formatMessage"), intern!(py, "formatException")];
        Some(self.are_harmless(&Object::of(formatter).ok()?, &of_formatter))
    }

    /// Returns whether these methods of `owner` are functions of the harmless modules.
    #[inline]
    fn are_harmless<'py>(&self, owner: &Object<'py>, names: &[&Bound<'py, PyString>]) -> bool {
        let py = owner.py();
        let class = owner.object.get_type();
        let is_harmless = |name: &Bound<'py, PyString>| {
            let method = class.getattr(name)?;
            if owner.attributes.contains(name)? || !method.get_type().is(&self.function_class) {
                return Ok(false);
            }

            let globals = method.getattr(intern!(py, "__globals__"))?;
            if globals.is(&self.logging_globals) {
                return Ok(true);
            }
            self.harmless_modules.bind(py).contains(globals.get_item(intern!(py, "__name__"))?)
        };

        names.iter().all(|name| is_harmless(name).unwrap_or(false))
    }

    /// Checks that only the framework takes part in making and filtering the records of `logger`.
    #[inline]
    pub(crate) fn check_making<'py>(&self, logger: &Object<'py>) -> Result<(), Obstacle<'py>> {
        let py = logger.py();
        self.of_making.check(logger).map_err(Obstacle::LoggerMethod)?;
        if logger.has_filters() {
            return Err(Obstacle::LoggerFilter);
        }

        let init = &self.record_init;
        if !init.is_in_place(py) || !init.owner_lacks(intern!(py, "__setattr__")) {
            return Err(Obstacle::RecordClass);
        }
        if self.has_plain_factory(py) == Some(true) { Ok(()) } else { Err(Obstacle::RecordFactory) }
    }

    #[inline]
    fn is_null_handler(&self, handler: &Object<'_>) -> bool {
        handler.object.get_type().is(&self.null_handler_class)
            && self.of_null_handler.check(handler).is_ok()
    }

    /// Returns whether the record factory is `LogRecord`, or our wrapper of it.
    #[inline]
    fn has_plain_factory(&self, py: Python<'_>) -> Option<bool> {
        let factory = self.global(intern!(py, "_logRecordFactory"))?;
        if factory.is(&self.record_class) {
            return Some(true);
        }
        let helpers = trace::loaded_module(intern!(py, "logdrive._base._creation"))?;
        Some(factory.is(helpers.getattr(intern!(py, "plain_factory")).ok()?))
    }

    /// Returns a variable of the module `logging`.
    #[inline]
    pub(crate) fn global<'py>(&self, name: &Bound<'py, PyString>) -> Option<Bound<'py, PyAny>> {
        self.logging_globals.bind(name.py()).get_item(name).ok()?
    }

    /// Returns the innermost frame outside `logging` and any module that starts with `skipped`, or
    /// the one that is `stacklevel - 1` such frames above it.
    pub(crate) fn caller<'py>(
        &self,
        py: Python<'py>,
        stacklevel: i64,
        skipped: Option<&str>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let mut frame = self.get_frame.bind(py).call0()?;
        let mut remaining = stacklevel;
        loop {
            let globals = frame.getattr(intern!(py, "f_globals"))?;
            let is_in = |prefix| {
                let name = globals.get_item(intern!(py, "__name__"));
                name.is_ok_and(|it| it.extract::<&str>().is_ok_and(|it| it.starts_with(prefix)))
            };
            if !globals.is(&self.logging_globals) && !skipped.is_some_and(is_in) {
                remaining -= 1;
                if remaining <= 0 {
                    return Ok(frame);
                }
            }

            let outer = frame.getattr(intern!(py, "f_back"))?;
            if outer.is_none() {
                return Ok(frame);
            }
            frame = outer;
        }
    }

    /// Reads the clock that `LogRecord` reads. Returns `None` for an unusual time, and without a
    /// call if a test has replaced the clock with Python code, which only `LogRecord` may run.
    #[inline]
    pub(crate) fn now(&self, py: Python<'_>) -> PyResult<Option<Moment>> {
        let Some(time) = self.global(intern!(py, "time")) else { return Ok(None) };
        let clock = time.getattr(intern!(py, "time_ns"))?;
        let Ok(clock) = clock.cast_into::<PyCFunction>() else { return Ok(None) };

        let nanos = clock.call0()?;
        Ok(number(&nanos).ok().and_then(|it| it.try_into().ok()).map(Moment::of_nanos))
    }
}

/// Visits the handlers that accept `level`, as `Logger.callHandlers` does.
#[inline]
pub(crate) fn visit_handlers<'py>(
    logger: &Object<'py>,
    level: i64,
    mut visit: impl FnMut(Object<'py>) -> Result<(), Obstacle<'py>>,
) -> Result<(), Obstacle<'py>> {
    let py = logger.py();
    let mut logger = logger;
    let mut ancestor;
    for _ in 0..ANCESTORS_MAX {
        let handlers = logger.get(intern!(py, "handlers"))?;
        for handler in handlers.cast_exact::<PyList>().map_err(|_| Obstacle::Unusual)? {
            let handler = Object::of(handler)?;
            if level >= number(&handler.get(intern!(py, "level"))?)? {
                visit(handler)?;
            }
        }

        let parent = logger.get(intern!(py, "parent"))?;
        if parent.is_none() || !flag(logger, intern!(py, "propagate"))? {
            return Ok(());
        }
        ancestor = Object::of(parent)?;
        logger = &ancestor;
    }
    Err(Obstacle::Unusual)
}

/// Converts an `int`, without calling the `__index__` of any other object.
#[inline]
pub(crate) fn number<'py>(value: &Bound<'py, PyAny>) -> Result<i64, Obstacle<'py>> {
    let number = value.cast::<PyInt>().map_err(|_| Obstacle::Unusual)?;
    number.extract().map_err(|_| Obstacle::Unusual)
}

#[inline]
fn flag<'py>(owner: &Object<'py>, name: &Bound<'py, PyString>) -> Result<bool, Obstacle<'py>> {
    let value = owner.get(name)?;
    match value.cast::<PyBool>() {
        Ok(flag) => Ok(flag.is_true()),
        // `fileConfig` sets `propagate` to a number.
        Err(_) => Ok(number(&value)? != 0),
    }
}
