//! Tells the core where a record comes from, for level directives, the rate limit and
//! `logdrive sites`.

use logdrive_core::Severity;
use logdrive_core::internals::client::levels::Route;
use logdrive_core::internals::client::{Call, Inlet};
use logdrive_core::internals::record::directives::{Origin, Threshold};
use logdrive_core::internals::record::value::{Fields, FieldsBuf, Value};
use logdrive_core::internals::record::{SiteTag, Tag};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::statics::{self, intern};

/// The field that holds the application's own level, if the framework may have passed on a record
/// below it only for logdrive.
pub(crate) const OWN_LEVEL_FIELD: &str = "_logdrive_own_level";

/// Applies the per-logger levels and the rate limit to a record. Returns `None` if they filter it
/// out, and otherwise the arguments for `Inlet::write_message`.
///
/// The file and line come from `fields`, which are named as in a `logging.LogRecord`. So does the
/// logger name, unless the record has the attribute `logger`.
#[inline(never)]
pub(crate) fn route(
    inlet: Inlet<'_>,
    severity: Severity,
    attributes: Fields<'_>,
    fields: Option<&Bound<'_, PyDict>>,
) -> Option<(Route, Tag)> {
    let own_name = match attributes.get("logger") {
        Some(Value::String(name)) => Some(name),
        _ => None,
    };
    let Some(fields) = fields else {
        let origin = Origin { logger: own_name.unwrap_or_default(), ..Origin::default() };
        let route = inlet.route(severity, Call { origin, ..Call::default() })?;
        return Some((route, Tag::default()));
    };
    let py = fields.py();
    let text = |name| fields.get_item(name).ok()??.cast_into::<PyString>().ok();
    let number = |name| fields.get_item(name).ok()??.extract::<u32>().ok();
    let name = own_name.is_none().then(|| text(intern!(py, "name"))).flatten();
    let file = text(intern!(py, "pathname"));
    let [name, file] = [&name, &file].map(|it| it.as_ref()?.to_str().ok().map(str::as_bytes));
    let [name, file] = [own_name.or(name), file].map(Option::unwrap_or_default);
    let origin = Origin { logger: name, module: b"", file };
    let line = number(intern!(py, "lineno")).unwrap_or(0);
    let own_level = number(intern!(py, OWN_LEVEL_FIELD));
    let is_hidden = own_level.is_some_and(|own| severity as u32 * 10 < own);
    let route = inlet.route(severity, Call { origin, line, template: b"", is_hidden })?;
    let tag = Tag::from(SiteTag::new(origin, line, b""));
    if inlet.levels().recorder_threshold() == Threshold::OFF {
        return Some((route, tag));
    }
    Some((route, with_request(tag, fields).unwrap_or(tag)))
}

/// Adds the request of a record to its `tag`. With a custom formatter, the record's attributes do
/// not show it.
fn with_request(tag: Tag, fields: &Bound<'_, PyDict>) -> PyResult<Tag> {
    let py = fields.py();
    let requests = statics::import(py, "logdrive._requests")?;
    if let Some(number) = requests.call_method0(intern!(py, "current"))?.extract()? {
        return Ok(tag.in_span(number));
    }
    let mut texts = FieldsBuf::default();
    let candidates = requests.call_method1(intern!(py, "possible_ids"), (fields,))?;
    for (name, text) in candidates.extract::<Vec<(String, String)>>()? {
        texts.push(&name, Value::String(text.as_bytes()));
    }
    Ok(tag.in_request(texts.fields()))
}
