//! Replaces a log method of `logging`, such as `Logger.debug`, to pass its disabled calls to
//! logdrive's handlers.
//!
//! A disabled call runs none of the application's code. It is skipped if that code would take part
//! in its dispatch, because it could mask or drop the record. An enabled call goes to the original
//! method, which finds the same caller as usual, because native code has no frame.

use logdrive_core::Severity;
use logdrive_core::internals::bindings::client::AdapterApi;
use logdrive_core::internals::bindings::record::directives::Origin;
use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyInt, PyList, PySet, PyString, PyTuple, PyType};

use crate::bypass::{self, ANCESTORS_MAX, Bypass};
use crate::event::{Call, Content, Moment};
use crate::format::Format;
use crate::logger::severity_from_number;
use crate::obstacle::Obstacle;
use crate::origin::{self, Location};
use crate::originals::{Methods, Object};
use crate::records::{self, INFO, Output, Reader};
use crate::replacement::Replacement;
use crate::statics::intern;
use crate::style::Style;
use crate::watch::Scrutiny;
use crate::{calls, stand_ins};

/// Its messages have a template's whole context, with the user's data.
const UNSAFE_LOGGER: &str = "django.template";
/// The keys of a structlog event that may hold its message.
const MESSAGE_NAMES: [&str; 3] = ["event", "message", "msg"];

/// The descriptor that takes the place of a log method.
#[pyclass(extends = Replacement, frozen, module = "logdrive._native")]
pub(crate) struct Hook {
    /// The method's level, or `None` if that is its first argument.
    level: Option<i64>,
    capture: Capture,
}

/// The native form of `logdrive._levels._recording.Capture`.
#[derive(FromPyObject)]
struct Capture {
    bypass: Bypass,
    root: Py<PyAny>,
    level_check: Methods,
    adapter_class: Py<PyType>,
    adapter_level_check: Methods,
    of_adapter: Methods,
    skipped: Py<PySet>,
    pending: Py<PyList>,
    note: Py<PyAny>,
    record_formatted: Py<PyAny>,
    pass_on: Py<PyAny>,
}

/// A call that the application has disabled.
struct Disabled<'a, 'py> {
    /// The logger or adapter whose method was called.
    target: &'a Bound<'py, PyAny>,
    /// The adapters from `target` to `logger`.
    adapters: Vec<Object<'py>>,
    logger: Object<'py>,
    level: i64,
    /// The message, and then its arguments.
    arguments: &'a [Bound<'py, PyAny>],
    keywords: Option<&'a Bound<'py, PyDict>>,
}

/// Why a disabled call was not captured.
enum Failure<'py> {
    Obstacle(Obstacle<'py>),
    Raised(PyErr),
}

impl<'py> From<Obstacle<'py>> for Failure<'py> {
    fn from(obstacle: Obstacle<'py>) -> Self {
        Self::Obstacle(obstacle)
    }
}

impl From<PyErr> for Failure<'_> {
    fn from(error: PyErr) -> Self {
        Self::Raised(error)
    }
}

#[pymethods]
impl Hook {
    #[new]
    fn new(
        original: Bound<'_, PyAny>,
        level: Option<i64>,
        capture: Capture,
    ) -> PyResult<PyClassInitializer<Self>> {
        Ok(Replacement::of(original)?.add_subclass(Self { level, capture }))
    }

    #[pyo3(signature = (*positional, **keywords))]
    fn __call__<'py>(
        slf: &Bound<'py, Self>,
        positional: &Bound<'py, PyTuple>,
        keywords: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = slf.py();
        let hook = slf.get();
        let mut arguments = Vec::from_iter(positional);
        let count_before_message = if hook.level.is_some() { 1 } else { 2 };
        if arguments.len() == count_before_message {
            // structlog passes the message by name.
            arguments.extend(keywords.and_then(|it| it.get_item(intern!(py, "msg")).ok()?));
        }

        let Some(call) = hook.as_disabled(&arguments, keywords)? else {
            return Replacement::original(slf.as_super()).call(positional, keywords);
        };

        let outcome = match hook.capture.capture(&call) {
            Ok(()) | Err(Failure::Obstacle(Obstacle::Disabled)) => Ok(()),
            Err(Failure::Obstacle(obstacle)) => hook.capture.note(&call.logger, &obstacle),
            Err(Failure::Raised(error)) => Err(error),
        };
        match outcome {
            Err(error) if !error.is_instance_of::<PyException>(py) => Err(error),
            Ok(()) | Err(_) => Ok(py.None().into_bound(py)),
        }
    }
}

impl Hook {
    /// Returns `None` for a call that is enabled, or whose level only the original method may test.
    #[inline]
    fn as_disabled<'a, 'py>(
        &self,
        positional: &'a [Bound<'py, PyAny>],
        keywords: Option<&'a Bound<'py, PyDict>>,
    ) -> PyResult<Option<Disabled<'a, 'py>>> {
        let (target, level, arguments) = match (self.level, positional) {
            (Some(level), [target, arguments @ ..]) => (target, level, arguments),
            (None, [target, level, arguments @ ..]) if level.is_exact_instance_of::<PyInt>() => {
                let Ok(level) = level.extract() else { return Ok(None) };
                (target, level, arguments)
            }
            _ => return Ok(None),
        };

        let Ok((adapters, logger)) = self.capture.unwrapped(target) else { return Ok(None) };
        if let Err(obstacle) = self.capture.check_level_test(&adapters, &logger) {
            return self.capture.note(&logger, &obstacle).map(|()| None);
        }

        if arguments.is_empty() || is_enabled(&logger, level)? {
            return Ok(None);
        }
        Ok(Some(Disabled { target, adapters, logger, level, arguments, keywords }))
    }
}

impl Capture {
    /// Returns the adapters from `target` on, and their logger.
    #[inline]
    fn unwrapped<'py>(
        &self,
        target: &Bound<'py, PyAny>,
    ) -> Result<(Vec<Object<'py>>, Object<'py>), Obstacle<'py>> {
        let py = target.py();
        let mut adapters = Vec::new();
        let mut current = Object::of(target.clone())?;
        while current.object.get_type().is_subclass(self.adapter_class.bind(py)).unwrap_or(false) {
            if adapters.len() == ANCESTORS_MAX {
                return Err(Obstacle::Unusual);
            }
            let inner = Object::of(current.get(intern!(py, "logger"))?)?;
            adapters.push(std::mem::replace(&mut current, inner));
        }
        self.bypass.examine(&mut current);
        Ok((adapters, current))
    }

    #[inline]
    fn check_level_test<'py>(
        &self,
        adapters: &[Object<'py>],
        logger: &Object<'py>,
    ) -> Result<(), Obstacle<'py>> {
        for adapter in adapters {
            self.adapter_level_check.check(adapter).map_err(Obstacle::AdapterMethod)?;
        }
        self.level_check.check(logger).map_err(Obstacle::LoggerMethod)
    }

    /// Tells `logdrive._levels._recording` of the first obstacle of each logger.
    #[cold]
    fn note(&self, logger: &Object<'_>, obstacle: &Obstacle<'_>) -> PyResult<()> {
        let py = logger.py();
        let name = logger.get(intern!(py, "name")).ok();
        if let Some(name) = name.filter(PyAnyMethods::is_exact_instance_of::<PyString>)
            && !self.skipped.bind(py).contains(&name)?
        {
            self.note.bind(py).call1((name, obstacle.to_string()))?;
        }
        Ok(())
    }

    /// Passes `call` to the handlers that want it.
    #[inline]
    fn capture<'py>(&self, call: &Disabled<'_, 'py>) -> Result<(), Failure<'py>> {
        let py = call.target.py();
        let logger = &call.logger;
        if !self.pending.bind(py).is_empty() {
            self.pending.bind(py).call_method0(intern!(py, "pop"))?.call0()?;
        }

        let Wanting { handlers, earlier } = wanting_handlers(call)?;
        if handlers.is_empty() || self.is_disabled_globally(call)? {
            return Ok(());
        }

        let (ruled, mut recording) = self.split_by_rule(call, handlers)?;
        recording.retain(|it| call.level >= it.handler.get().wanted().recorder);
        let name =
            logger.get(intern!(py, "name"))?.cast_into_exact().map_err(|_| Obstacle::Unusual)?;
        if !recording.is_empty() && (name == UNSAFE_LOGGER || self.is_silenced(logger)?) {
            recording.clear();
        }
        if ruled.is_empty() && recording.is_empty() {
            return Ok(());
        }

        self.bypass.check_dispatch(logger)?;
        self.bypass.check_log_method(logger)?;
        for handler in earlier {
            self.bypass.check_earlier(handler)?;
        }

        if !ruled.is_empty() {
            let arguments = PyTuple::new(py, call.arguments)?;
            let caller = self.caller(call)?;
            let ruled = Vec::from_iter(ruled.into_iter().map(|reader| reader.handler));
            let arguments = (call.target, ruled, call.level, arguments, call.keywords, caller);
            self.pass_on.bind(py).call1(arguments)?;
        }
        if recording.is_empty() { Ok(()) } else { self.record(call, &name, &recording) }
    }

    /// Returns whether the application has set a logger other than the root above INFO.
    #[inline]
    fn is_silenced<'py>(&self, logger: &Object<'py>) -> Result<bool, Obstacle<'py>> {
        let py = logger.py();
        let mut logger = logger;
        let mut ancestor;
        for _ in 0..ANCESTORS_MAX {
            if logger.object.is(&self.root) {
                return Ok(false);
            }

            let mut level = logger.get(intern!(py, "level"))?;
            if !level.is_exact_instance_of::<PyInt>() {
                // A temporary level has the application's.
                let own = Object::of(level.clone()).and_then(|it| it.get(intern!(py, "own")));
                level = own.unwrap_or(level);
            }
            let level = bypass::number(&level)?;
            if level != 0 {
                return Ok(level > INFO);
            }

            let parent = logger.get(intern!(py, "parent"))?;
            if parent.is_none() || parent.is(&self.root) {
                return Ok(false);
            }
            ancestor = Object::of(parent)?;
            logger = &ancestor;
        }
        Err(Obstacle::Unusual)
    }

    /// Returns whether `logging.disable` applies.
    #[inline]
    fn is_disabled_globally(&self, call: &Disabled<'_, '_>) -> PyResult<bool> {
        let py = call.target.py();
        let manager = call.logger.object.getattr(intern!(py, "manager"))?;
        // The public property takes several times as long.
        let level = manager.getattr(intern!(py, "_disable"));
        let level = level.or_else(|_| manager.getattr(intern!(py, "disable")))?;
        Ok(level.extract::<i64>()? >= call.level)
    }

    /// Returns the handlers for which a temporary rule for the call's source file enables it, and
    /// the others.
    #[inline]
    fn split_by_rule<'py>(
        &self,
        call: &Disabled<'_, 'py>,
        handlers: Handlers<'py>,
    ) -> Result<(Handlers<'py>, Handlers<'py>), Failure<'py>> {
        if handlers.iter().all(|it| call.level < it.handler.get().wanted().paths) {
            return Ok((Vec::new(), handlers));
        }

        let location = Location::of(&self.caller(call)?)?;
        let name = call.logger.get(intern!(call.target.py(), "name"))?;
        let logger = name.cast::<PyString>().map_or(&[][..], origin::bytes);
        let severity = severity_from_number(call.level);
        Ok(handlers.into_iter().partition(|reader| {
            Output::of(&reader.handler).is_ok_and(|output| {
                let levels = AdapterApi::of(&output.client().core).levels();
                let enables =
                    |file| levels.override_enables(severity, Origin { logger, module: b"", file });
                // Under any other rule, the application's own later level has disabled the call.
                enables(origin::bytes(&location.file)) && !enables(b"")
            })
        }))
    }

    fn caller<'py>(&self, call: &Disabled<'_, 'py>) -> PyResult<Bound<'py, PyAny>> {
        let py = call.target.py();
        let stacklevel = call.keyword(intern!(py, "stacklevel"));
        let stacklevel = stacklevel.and_then(|it| bypass::number(&it).ok());
        self.bypass.caller(py, stacklevel.unwrap_or(1), Some("structlog"))
    }

    /// Copies `call` to the flight recorders of `handlers`.
    #[inline]
    fn record<'py>(
        &self,
        call: &Disabled<'_, 'py>,
        logger_name: &Bound<'py, PyString>,
        handlers: &[Reader<'py>],
    ) -> Result<(), Failure<'py>> {
        let py = call.target.py();
        self.bypass.check_making(&call.logger)?;
        for adapter in &call.adapters {
            self.of_adapter.check(adapter).map_err(Obstacle::AdapterMethod)?;
        }

        let (message, extra) = call.message_and_extra()?;
        let arguments = &call.arguments[1..];
        let is_template = !arguments.is_empty() && message.is_exact_instance_of::<PyString>();
        for reader in handlers {
            let style = reader.style(Scrutiny::Masking)?;
            let handler = &reader.handler;
            let output = Output::of(handler)?;
            let api = AdapterApi::of(&output.client().core);
            let text = stand_ins::message(&message, arguments, api.options().redacted.as_ref())?;

            let format = style.format();
            let needs_record = matches!(style, Style::Emit(_))
                || format.is_some_and(|format| format.field_of_records(py).is_some())
                || !records::is_standard_level(call.level);
            if needs_record {
                let text = String::from_utf8_lossy(&text);
                let extra = extra.clone().unwrap_or_else(|| PyDict::new(py));
                let caller = self.caller(call)?;
                let Moment { seconds, milliseconds } = Moment::now();
                let time = (seconds, milliseconds);
                let arguments = (handler, logger_name, call.level, text, extra, caller, time);
                self.record_formatted.bind(py).call1(arguments)?;
                continue;
            }

            // Only a rule that turns a file off keeps a call from the recorder.
            let needs_location = api.needs_origin(Severity::Fatal)
                || output.sends_location()
                || format.is_some_and(Format::shows_location);
            let location =
                if needs_location { Some(Location::of(&self.caller(call)?)?) } else { None };
            let recorded = Call {
                level: call.level,
                logger_name,
                template: is_template.then_some(&message),
                extra: extra.as_ref(),
                location: location.as_ref(),
                moment: Moment::now(),
                is_disabled: true,
            };
            calls::send(&recorded, &output, format, || Ok(Content::Utf8(text)))?;
        }
        Ok(())
    }
}

/// Returns the result of the original `isEnabledFor`, from its private cache if possible.
#[inline]
fn is_enabled(logger: &Object<'_>, level: i64) -> PyResult<bool> {
    let py = logger.py();
    let cache = logger.get(intern!(py, "_cache")).ok().and_then(|it| it.cast_into::<PyDict>().ok());
    let cached = cache.map(|cache| cache.get_item(level)).transpose()?.flatten();
    match cached {
        Some(is_enabled) => is_enabled.is_truthy(),
        None => logger.object.call_method1(intern!(py, "isEnabledFor"), (level,))?.is_truthy(),
    }
}

type Handlers<'py> = Vec<Reader<'py>>;

/// The handlers that matter for a disabled call.
struct Wanting<'py> {
    /// Those of logdrive that want disabled calls of its level.
    handlers: Handlers<'py>,
    /// The other handlers that come before one of those.
    earlier: Vec<Object<'py>>,
}

#[inline]
fn wanting_handlers<'py>(call: &Disabled<'_, 'py>) -> Result<Wanting<'py>, Obstacle<'py>> {
    let mut wanting = Vec::with_capacity(1);
    let mut others = Vec::new();
    let mut earlier_count = 0;
    bypass::visit_handlers(&call.logger, call.level, |handler| {
        match Reader::of(handler) {
            Ok(ours) if call.level >= ours.handler.get().wanted().lowest() => {
                wanting.push(ours);
                earlier_count = others.len();
            }
            Ok(Reader { object: other, .. }) | Err(other) => others.push(other),
        }
        Ok(())
    })?;

    others.truncate(earlier_count);
    Ok(Wanting { handlers: wanting, earlier: others })
}

impl<'py> Disabled<'_, 'py> {
    #[inline]
    fn keyword(&self, name: &Bound<'py, PyString>) -> Option<Bound<'py, PyAny>> {
        self.keywords?.get_item(name).ok()?
    }

    /// Returns the message, and the attributes with stand-ins.
    #[inline]
    fn message_and_extra(&self) -> PyResult<(Bound<'py, PyAny>, Option<Bound<'py, PyDict>>)> {
        let py = self.target.py();
        let mut message = self.arguments[0].clone();
        if self.keywords.is_none() && self.adapters.is_empty() {
            return Ok((message, None));
        }

        let extra = PyDict::new(py);
        let mut given = self.keyword(intern!(py, "extra"));
        if let Some(event) = structlog_event(&message, given.as_ref()) {
            let find = |name: &'static str| Some((name, stand_ins::find(&event, name.as_bytes())?));
            stand_ins::put_extra(&extra, &event)?;
            if let Some((name, text)) = MESSAGE_NAMES.into_iter().find_map(find) {
                extra.call_method1(intern!(py, "pop"), (name, py.None()))?;
                message = text;
            }
        }

        for adapter in &self.adapters {
            let is_true = |flag: Bound<'py, PyAny>| bypass::number(&flag).is_ok_and(|it| it != 0);
            if !adapter.get(intern!(py, "merge_extra")).is_ok_and(is_true) {
                given = None;
                extra.clear();
            }
            if let Ok(own) = adapter.get(intern!(py, "extra")) {
                stand_ins::put_extra(&extra, &own)?;
            }
        }

        if let Some(given) = given {
            stand_ins::put_extra(&extra, &given)?;
        }
        if let Some(exc_info) = self.keyword(intern!(py, "exc_info")) {
            stand_ins::put_exception(&extra, exc_info)?;
        }
        Ok((message, Some(extra)))
    }
}

/// Returns the event of a call that comes from `ProcessorFormatter.wrap_for_formatter`.
fn structlog_event<'py>(
    message: &Bound<'py, PyAny>,
    extra: Option<&Bound<'py, PyAny>>,
) -> Option<Bound<'py, PyDict>> {
    let event = message.cast_exact::<PyDict>().ok()?;
    stand_ins::find(extra?.cast_exact().ok()?, b"_logger").map(|_| event.clone())
}
