//! Tells the core where a record comes from, for level directives, the rate limit,
//! `logdrive sites` and the flight recorder.

use logdrive_core::Severity;
use logdrive_core::internals::bindings::client::levels::Route;
use logdrive_core::internals::bindings::client::{AdapterApi, Call};
use logdrive_core::internals::bindings::record::directives::Origin;
use logdrive_core::internals::bindings::record::value::{Fields, Value};
use logdrive_core::internals::bindings::record::{SiteTag, Tag};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::statics::{self, intern};

/// The field that holds the application's own level, if the framework may have passed on a record
/// below it only for logdrive. Only records that no other handler sees have it.
pub(crate) const OWN_LEVEL_FIELD: &str = "_logdrive_own_level";
/// The value of that field for a call that only the flight recorder may keep.
const DISABLED: u32 = 1001;

/// What a record is made of.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a, 'py> {
    /// A call of a `logdrive.Logger`, with its keywords.
    Direct(Option<&'a Bound<'py, PyDict>>),
    /// The `__dict__` of a `logging.LogRecord`, or an adapter's fields with the same names.
    Record(&'a Bound<'py, PyDict>),
    /// A call of `logging` that has no `LogRecord`.
    Call {
        location: Option<&'a Location<'py>>,
        extra: Option<&'a Bound<'py, PyDict>>,
        /// Whether the application has disabled it, so that only the flight recorder keeps it.
        is_disabled: bool,
    },
}

/// The place of a call in the source.
pub(crate) struct Location<'py> {
    pub(crate) file: Bound<'py, PyString>,
    pub(crate) line: u32,
    pub(crate) function: Bound<'py, PyAny>,
}

impl<'py> Location<'py> {
    pub(crate) fn of(frame: &Bound<'py, PyAny>) -> PyResult<Self> {
        let py = frame.py();
        let code = frame.getattr(intern!(py, "f_code"))?;
        Ok(Self {
            file: code.getattr(intern!(py, "co_filename"))?.cast_into()?,
            line: frame.getattr(intern!(py, "f_lineno"))?.extract().unwrap_or(0),
            function: code.getattr(intern!(py, "co_name"))?,
        })
    }
}

impl<'a, 'py> Source<'a, 'py> {
    /// Returns the values that the application has passed by name, and possibly others.
    pub(crate) fn values(self) -> Option<&'a Bound<'py, PyDict>> {
        match self {
            Self::Direct(values) | Self::Call { extra: values, .. } => values,
            Self::Record(fields) => Some(fields),
        }
    }

    /// Applies the per-logger levels and the rate limit to a record. Returns `None` if they filter
    /// it out, and otherwise the arguments for `AdapterApi::write_message`.
    ///
    /// The attribute `logger` comes before the source's own logger name.
    // Most direct calls skip it, so it stays out of the inlined `Logger::write`.
    #[inline(never)]
    pub(crate) fn route(
        self,
        py: Python<'py>,
        api: AdapterApi<'_>,
        severity: Severity,
        attributes: Fields<'_>,
    ) -> Option<(Route, Tag)> {
        let logger = match attributes.get("logger") {
            Some(Value::String(name)) => Some(name),
            _ => None,
        };
        let (location, is_disabled) = match self {
            Self::Record(fields) => return route_record(api, severity, logger, fields),
            Self::Direct(_) => (None, false),
            Self::Call { location, is_disabled, .. } => (location, is_disabled),
        };

        let file = location.map_or(&[][..], |it| bytes(&it.file));
        let origin = Origin { logger: logger.unwrap_or_default(), module: b"", file };
        let line = location.map_or(0, |it| it.line);
        let call = Call { origin, line, ..Call::default() };

        let route = match self {
            _ if is_disabled => api.route_to_recorder(severity, origin)?,
            Self::Direct(_) => api.route(severity, call)?,
            _ => api.route_exempting(severity, call, &|| has_later_level(py, origin.logger))?,
        };
        let site = location.map_or(SiteTag::default(), |_| SiteTag::new(origin, line, b""));
        Some((route, site.into()))
    }
}

fn route_record(
    api: AdapterApi<'_>,
    severity: Severity,
    logger: Option<&[u8]>,
    fields: &Bound<'_, PyDict>,
) -> Option<(Route, Tag)> {
    let py = fields.py();
    let text = |name| fields.get_item(name).ok()??.cast_into::<PyString>().ok();
    let number = |name| fields.get_item(name).ok()??.extract::<u32>().ok();

    let name = if logger.is_none() { text(intern!(py, "name")) } else { None };
    let file = text(intern!(py, "pathname"));
    let logger = logger.or(name.as_ref().map(bytes)).unwrap_or_default();
    let origin = Origin { logger, module: b"", file: file.as_ref().map_or(&[], bytes) };
    let line = number(intern!(py, "lineno")).unwrap_or(0);

    let own_level = number(intern!(py, OWN_LEVEL_FIELD));
    let route = match own_level {
        Some(DISABLED) => api.route_to_recorder(severity, origin)?,
        _ => {
            let is_hidden = own_level.is_some_and(|own| severity as u32 * 10 < own);
            let call = Call { origin, line, template: b"", is_hidden };
            api.route_exempting(severity, call, &|| has_later_level(py, logger))?
        }
    };
    Some((route, SiteTag::new(origin, line, b"").into()))
}

/// Returns whether the application has set the level of this logger since `logdrive level` did.
#[cold]
fn has_later_level(py: Python<'_>, logger: &[u8]) -> bool {
    let name = String::from_utf8_lossy(logger);
    statics::import(py, "logdrive._base._upcalls")
        .and_then(|helpers| helpers.call_method1(intern!(py, "has_later_level"), (name,)))
        .is_ok_and(|answer| answer.is_truthy().unwrap_or(false))
}

/// Returns the UTF-8 of a name or path, or nothing if it has a lone surrogate.
#[inline]
pub(crate) fn bytes<'a>(text: &'a Bound<'_, PyString>) -> &'a [u8] {
    text.to_str().map_or(&[], str::as_bytes)
}
