//! The native base class of `logdrive.Client`.

use std::sync::Arc;

use logdrive_core::Config;
use logdrive_core::internals::bindings::client::{ClientExt, LentConsole};
use logdrive_core::internals::bindings::config::{
    OPTIONS, default_to_stderr, lend_console, prefer_direct_writes,
};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict, PyString};

use crate::errors::exception;
use crate::handle::Handle;
use crate::logger::Logger;
use crate::{entry_point, logger};

/// A record of a `memory://` client, as returned to Python: its severity, topic, key, message and
/// attributes.
type Captured = (&'static str, String, Option<String>, String, Vec<(String, String)>);

/// What `logdrive._handler._standard_arguments.Translated.lend` makes, which describes the fields.
#[derive(FromPyObject)]
struct Console {
    destination: String,
    is_standard: bool,
    is_default: bool,
}

/// The native half of `logdrive.Client`.
#[pyclass(extends = Logger, subclass, frozen, module = "logdrive._native")]
pub(crate) struct Client {
    client: Arc<Handle>,
}

#[pymethods]
impl Client {
    /// `_before_opening` is called once the options are known to be valid, and before anything is
    /// recovered.
    #[new]
    #[pyo3(signature = (
        url, sharing_key, /, *, _console = None, _before_opening = None, **options
    ))]
    fn new(
        py: Python<'_>,
        url: Option<&str>,
        sharing_key: Option<u64>,
        _console: Option<Console>,
        _before_opening: Option<&Bound<'_, PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<PyClassInitializer<Self>> {
        entry_point::announce(py);

        let mut config = Config::new();
        if sharing_key.is_some() {
            prefer_direct_writes(&mut config);
        }
        if let Some(Console { destination, is_standard, is_default }) = _console {
            lend_console(&mut config, LentConsole { destination, is_standard });
            if is_default {
                default_to_stderr(&mut config);
            }
        }

        let raise = |error| exception(py, &logdrive_core::Error::from(error));
        if let Some(url) = url {
            config.set("url", url).map_err(raise)?;
        }
        for (name, value) in options.into_iter().flatten() {
            let name = name.extract::<String>()?;
            config.set(&option_named(&name), &option_text(&name, &value)?).map_err(raise)?;
        }
        config.load_environment(std::env::vars_os()).map_err(raise)?;

        if let Some(before_opening) = _before_opening {
            config.check().map_err(raise)?;
            before_opening.call0()?;
        }
        let client = Handle::open(config, sharing_key).map_err(|error| exception(py, &error))?;
        let base = PyClassInitializer::from(Logger::new(client.clone()));
        Ok(base.add_subclass(Self { client }))
    }

    /// Creates the files now instead of at the first record, and starts recovering the records of
    /// earlier processes. Raises StorageError.
    fn start(&self, py: Python<'_>) -> PyResult<()> {
        self.client.core.start_now().map_err(|error| exception(py, &error))
    }

    /// Returns the logger for another stream (Kafka topic).
    ///
    /// Raises InvalidArgumentError for an invalid topic name, or TooManyStreamsError beyond 64.
    fn stream(slf: Bound<'_, Self>, name: &str) -> PyResult<Logger> {
        Logger::derive(slf.as_super(), Some(name.to_owned()))
    }

    /// Flushes for up to `timeout` seconds and stops the client. The default is `close.deadline`,
    /// and unless that is set, a local output gets as long as it makes progress, and a server that
    /// keeps acknowledging up to 30 s.
    ///
    /// Returns True if every accepted record was delivered. The next process with the same `name`
    /// delivers records that remain in the spool.
    #[pyo3(signature = (timeout = None))]
    fn close(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<bool> {
        self.client.close(py, timeout.map(logger::deadline).transpose()?)
    }

    /// Closes a shared client without waiting during a stall or an outage.
    fn _release(&self, py: Python<'_>) -> PyResult<bool> {
        self.client.release(py)
    }

    fn _deliver_warnings(&self, py: Python<'_>) -> PyResult<()> {
        self.client.deliver_warnings(py)
    }

    fn _take_records(&self) -> Vec<Captured> {
        let records = self.client.core.take_records().into_iter();
        records.map(|it| (it.severity.name(), it.topic, it.key, it.text, it.attributes)).collect()
    }

    #[getter(_on_warning)]
    fn on_warning(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.client.notices.callback(py)
    }

    #[setter(_on_warning)]
    fn set_on_warning(&self, callback: Option<Py<PyAny>>) {
        self.client.notices.set_callback(callback);
    }

    /// Sets the minimum level for all streams of this client.
    fn set_level(&self, level: &Bound<'_, PyAny>) -> PyResult<()> {
        self.client.core.set_level(logger::severity(level)?);
        Ok(())
    }

    /// Replaces the rules of the `level` option, and its default level if `directives` has one, as
    /// in "warn,db=debug". Raises ConfigurationError.
    fn set_levels(&self, py: Python<'_>, directives: &str) -> PyResult<()> {
        self.client.core.set_levels(directives).map_err(|error| exception(py, &error))
    }

    /// Ships the records that are in the flight recorder now, from the buffers of all threads. It
    /// does not wait for them, but a later flush does.
    fn dump(&self) {
        self.client.core.dump();
    }

    /// Continues under a new instance ID, and returns whether that worked.
    ///
    /// Call it in each copy of a process that was restored from a snapshot, before that copy logs.
    /// Otherwise the copies number their records alike, and readers discard all but one as
    /// duplicates. The statistics restart, and earlier records are flushed as by a close.
    fn renew_identity(&self, py: Python<'_>) -> bool {
        !self.client.is_closed() && py.detach(|| self.client.core.renew_identity().is_ok())
    }

    /// Whether the client is closed.
    #[getter]
    fn closed(&self) -> bool {
        self.client.is_closed()
    }
}

/// Returns the option name for a keyword argument, which has `_` in place of each dot.
fn option_named(keyword: &str) -> String {
    if let Some(rest) = keyword.strip_prefix("destination_") {
        let (name, option) = rest.split_once('_').unwrap_or((rest, "url"));
        return format!("destination.{name}.{}", option_named(option));
    }
    let meant = OPTIONS.iter().find(|option| option.name.replace('.', "_") == keyword);
    meant.map_or(keyword, |option| option.name).to_owned()
}

/// Converts a Python value to the string form of an option.
fn option_text(name: &str, value: &Bound<'_, PyAny>) -> PyResult<String> {
    if let Ok(flag) = value.cast::<PyBool>() {
        return Ok(if flag.is_true() { "true" } else { "false" }.to_owned());
    }
    if let Ok(text) = value.cast::<PyString>() {
        return Ok(text.to_str()?.to_owned());
    }
    if let Ok(number) = value.extract::<i64>() {
        return Ok(number.to_string());
    }
    match value.call_method0("__fspath__") {
        Ok(path) => path.extract(),
        Err(_) => Err(PyTypeError::new_err(format!(
            "option {name}: a value is a str, an int, a bool or a path, not {}",
            value.get_type().name()?
        ))),
    }
}
