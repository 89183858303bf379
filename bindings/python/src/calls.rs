//! Logs a call of `logging` without a `LogRecord`, as `records` would log that record.

use logdrive_core::internals::client::Inlet;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::logger::severity_from_number;
use crate::origin::{Location, Source};
use crate::records::{self, Content, Output, Problem};
use crate::trace;

/// What the handlers of a call have in common.
pub(crate) struct Call<'a, 'py> {
    pub(crate) level: i64,
    pub(crate) logger_name: &'a Bound<'py, PyAny>,
    /// The format string, if the call has arguments.
    pub(crate) template: Option<&'a Bound<'py, PyAny>>,
    /// The entries of `extra=`, in a dictionary that no other code has.
    pub(crate) extra: Option<&'a Bound<'py, PyDict>>,
    pub(crate) location: Option<&'a Location<'py>>,
    /// In Unix nanoseconds. The default is the core's clock.
    pub(crate) time: Option<u64>,
    /// Whether the application has disabled the call.
    pub(crate) is_disabled: bool,
}

/// Returns whether `output` needs the source location of a call of this `level`.
#[inline]
pub(crate) fn needs_location(output: &Output<'_, '_>, level: i64) -> bool {
    let core = &output.client().core;
    let severity = severity_from_number(level);
    output.sends_location() || core.is_enabled(severity) && Inlet::of(core).needs_origin(severity)
}

impl<'py> Call<'_, 'py> {
    /// Logs the call, with the message that `format` returns.
    #[inline]
    pub(crate) fn send(
        &self,
        output: &Output<'_, 'py>,
        format: impl FnOnce() -> PyResult<Content<'py>>,
    ) -> PyResult<Option<Problem<'py>>> {
        let py = self.logger_name.py();
        let Self { location, extra, is_disabled, .. } = *self;
        let source = Source::Call { location, extra, is_disabled };
        output.send(self.level, self.time, source, |options, attributes| {
            if !self.logger_name.is_none() {
                attributes.put(b"logger", self.logger_name)?;
            }
            if let Some(location) = location.filter(|_| output.sends_location()) {
                attributes.put(b"code.file.path", &location.file)?;
                let Ok(line) = location.line.into_pyobject(py);
                attributes.put(b"code.line.number", &line)?;
                attributes.put(b"code.function.name", &location.function)?;
            }
            for (name, value) in extra.into_iter().flatten() {
                records::put_extra(&name, &value, attributes)?;
            }
            if let Some(template) = self.template.filter(|_| options.sends_templates)
                && template.is_instance_of::<PyString>()
            {
                attributes.put(b"template", template)?;
            }
            if options.sends_types
                && let Some(span) = trace::current(py)?
            {
                attributes.put_span(&span);
            }
            format()
        })
    }
}
