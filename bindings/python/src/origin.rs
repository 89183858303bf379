//! Tells the core where a record comes from, for level directives and the rate limit.

use logdrive_core::internals::client::levels::Route;
use logdrive_core::internals::record::directives::Origin;
use logdrive_core::internals::record::value::{Fields, Value};
use logdrive_core::{Logger, Severity};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

/// Applies the per-logger levels and the rate limit to a record. Returns `None` if they filter it
/// out, and otherwise the `Route` to pass to `Logger::log_routed`.
///
/// The file and line come from `fields`, which are named as in a `logging.LogRecord`. So does the
/// logger name, unless the record has the attribute `logger`.
#[inline(never)]
pub(crate) fn route(
    logger: &Logger,
    severity: Severity,
    attributes: Fields<'_>,
    fields: Option<&Bound<'_, PyDict>>,
) -> Option<Route> {
    let field = |name: &str| fields?.get_item(name).ok()?;
    let [name, file] = ["name", "pathname"].map(|it| field(it)?.cast_into::<PyString>().ok());
    let [name, file] = [&name, &file].map(|it| it.as_ref()?.to_str().ok().map(str::as_bytes));
    let name = match attributes.get("logger") {
        Some(Value::String(name)) => Some(name),
        _ => name,
    };
    let line = field("lineno").and_then(|line| line.extract().ok()).unwrap_or(0);
    let [name, file] = [name, file].map(Option::unwrap_or_default);
    logger.route_from(severity, Origin { logger: name, module: b"", file }, (line, b""))
}
