//! Logs a call of `logging` without a `LogRecord`, as `records` would log that record.

use logdrive_core::Severity;
use logdrive_core::internals::bindings::client::AdapterApi;
use logdrive_core::internals::bindings::record::directives::DirectivesExt;
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::event::{Call, Content};
use crate::format::{Event, Format};
use crate::logger::severity_from_number;
use crate::origin::Source;
use crate::records::{self, Output, Problem, Wanted};
use crate::{extras, trace};

/// Returns whether `output` needs the source location of a call of this `level`.
#[inline]
pub(crate) fn needs_location(output: &Output<'_, '_>, wanted: Wanted, level: i64) -> bool {
    let core = &output.client().core;
    let api = AdapterApi::of(core);
    let severity = severity_from_number(level);

    // The rate limit applies to all severities. Levels need a location only for a source file.
    let depends_on_file = || {
        api.needs_origin(Severity::Fatal)
            || wanted.paths < Wanted::OFF
            || api.levels().directives().lowest_of_paths().is_some()
    };
    let is_routed_by_origin = || core.is_enabled(severity) && api.needs_origin(severity);

    output.sends_location() || is_routed_by_origin() && depends_on_file()
}

/// Logs `call` with the result of `message`, in the handler's `format` if it has one.
#[inline]
pub(crate) fn send<'py>(
    call: &Call<'_, 'py>,
    output: &Output<'_, 'py>,
    format: Option<&Format>,
    message: impl FnOnce() -> PyResult<Content<'py>>,
) -> PyResult<Option<Problem<'py>>> {
    let py = call.logger_name.py();
    let Call { location, extra, is_disabled, .. } = *call;
    let source = Source::Call { location, extra, is_disabled };
    let time = records::nanos(call.moment.seconds);
    let line = format.map(|format| (format, Event::Call(call)));

    output.send(call.level, time, source, line, |options, attributes| {
        if !call.logger_name.is_none() {
            attributes.put(b"logger", call.logger_name)?;
        }
        if let Some(location) = location.filter(|_| output.sends_location()) {
            attributes.put(b"code.file.path", &location.file)?;
            let Ok(line) = location.line.into_pyobject(py);
            attributes.put(b"code.line.number", &line)?;
            attributes.put(b"code.function.name", &location.function)?;
        }

        if format.is_some() && options.writes_only_lines {
            if let Some(extra) = extra {
                extras::put_secrets(extra, options, attributes)?;
            }
            return message();
        }

        for (name, value) in extra.into_iter().flatten() {
            extras::put_extra(&name, &value, attributes)?;
        }
        if let Some(template) = call.template.filter(|_| options.sends_templates)
            && template.is_instance_of::<PyString>()
        {
            attributes.put(b"template", template)?;
        }
        if options.sends_trace_ids
            && let Some(span) = trace::current(py)?
        {
            attributes.put_span(&span);
        }
        message()
    })
}
