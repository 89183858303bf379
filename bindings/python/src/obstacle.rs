//! The reasons for which a call of `logging` needs a `LogRecord` and the framework's own dispatch.

use std::fmt;
use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::format::Format;

/// What could see, change or drop a record. Its text is a clause about the logger.
pub(crate) enum Obstacle<'py> {
    /// An attribute is missing, or has an unexpected type.
    Unusual,
    Disabled,
    LoggerMethod(Bound<'py, PyString>),
    LoggerFilter,
    AdapterMethod(Bound<'py, PyString>),
    RecordFactory,
    RecordClass,
    /// Something that `findCaller` uses is replaced.
    Finding,
    NoHandler,
    OtherHandler(Bound<'py, PyAny>),
    /// An earlier handler has a filter, which may change the record in place.
    EarlierFilter(Bound<'py, PyAny>),
    /// An earlier handler or its formatter has code of the application, which may do so too.
    EarlierCode(Bound<'py, PyAny>),
    HandlerMethod(Bound<'py, PyString>),
    HandlerFilter,
    /// The handler has an option or a base class that only its `emit` supports.
    HandlerOption,
    HandlerClosed,
    /// A method of `logging` that formats all records is replaced.
    Formatting,
    Formatter,
    Untranslated(Arc<Format>),
    /// The format has this field, which only a record has.
    Field(Bound<'py, PyString>),
}

impl fmt::Display for Obstacle<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let class = |handler: &Bound<'_, PyAny>| {
            handler.get_type().name().map(|name| name.to_string()).unwrap_or_default()
        };
        match self {
            Self::Unusual => write!(out, "it or a handler lacks the usual attributes"),
            Self::Disabled => write!(out, "it is disabled"),
            Self::LoggerMethod(name) => write!(out, "its `{name}` is overridden or patched"),
            Self::LoggerFilter => write!(out, "it has a filter"),
            Self::AdapterMethod(name) => write!(out, "its LoggerAdapter overrides `{name}`"),
            Self::RecordFactory => write!(out, "a record factory is installed"),
            Self::RecordClass => write!(out, "`LogRecord` is patched"),
            Self::Finding => write!(out, "`logging._srcfile` or `currentframe` is patched"),
            Self::NoHandler => write!(out, "no logdrive.Handler gets its records"),
            Self::OtherHandler(it) => write!(out, "a {} also gets its records", class(it)),
            Self::EarlierFilter(it) => {
                write!(out, "the filter of a {} comes before its logdrive.Handler", class(it))
            }
            Self::EarlierCode(it) => {
                write!(out, "a {} with its own code or formatter class comes first", class(it))
            }
            Self::HandlerMethod(name) => {
                write!(out, "`{name}` of its logdrive.Handler is overridden or patched")
            }
            Self::HandlerFilter => write!(out, "its logdrive.Handler has a filter"),
            Self::HandlerOption => {
                write!(out, "its logdrive.Handler has a base class or option that needs records")
            }
            Self::HandlerClosed => write!(out, "its logdrive.Handler is closed"),
            Self::Formatting => write!(out, "the formatting methods of `logging` are patched"),
            Self::Formatter => write!(out, "the formatter of its logdrive.Handler is customized"),
            Self::Untranslated(format) => out.write_str(format.obstacle.as_deref().unwrap_or("")),
            Self::Field(name) => write!(out, "its format shows `{name}`"),
        }
    }
}
