//! The link through which the core decides the levels of `logging`'s loggers.

use logdrive_core::internals::bindings::client::level_rules;
use logdrive_core::internals::bindings::client::level_rules::{
    Framework, Language, Logger, State, Structure, TreeRules,
};
use logdrive_core::internals::bindings::record::directives::Threshold;
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyDict, PyString};

/// The number of `logging` for each threshold, as in `logdrive._levels._wanted.NUMBERS`.
const SCALE: [i32; 7] = [1, 10, 20, 30, 40, 50, 1000];
/// The lowest level above `logging.CRITICAL`.
const OFF: i32 = 51;

/// The temporary rules of all clients.
#[pyclass(frozen, module = "logdrive._native")]
pub(crate) struct Rules(TreeRules);

#[pymethods]
impl Rules {
    /// Takes the directives of each client.
    #[new]
    fn new(directives: Vec<String>) -> Self {
        Self(TreeRules::new(Language::Python, directives.iter().map(String::as_str)))
    }

    /// The levels by logger name, which is empty for the root.
    #[getter]
    fn loggers<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        numbers(py, &self.0.loggers)
    }

    /// The levels by the name or pattern of source files.
    #[getter]
    fn files<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        numbers(py, &self.0.files)
    }

    /// Returns whether the application's level wins, and the level to set in place of that.
    /// `parent` is `None` if the logger has a level of its own.
    fn decide(
        &self,
        name: &Bound<'_, PyString>,
        parent: Option<&Bound<'_, PyString>>,
        effective: &Bound<'_, PyAny>,
        is_changed: bool,
        may_raise: bool,
        is_new: bool,
    ) -> (bool, Option<i32>) {
        let name = name.to_string_lossy();
        let parent = parent.map(|it| it.to_string_lossy());
        let logger = Logger {
            name: name.as_bytes(),
            parent: parent.as_deref().map(str::as_bytes),
            // An application can assign any object, which must not keep the others from following.
            own: effective.extract().map_or(OFF, |level: f64| level as i32),
            is_changed,
            ..Logger::default()
        };

        let structure = Structure::Tree { rules: &self.0, may_raise, is_new };
        let framework = Framework { scale: SCALE, off: OFF, structure };
        let decision = level_rules::decide(&framework, &logger);
        (decision.state == State::Overruled, decision.level)
    }
}

fn numbers<'py>(py: Python<'py>, rules: &[(String, Threshold)]) -> PyResult<Bound<'py, PyDict>> {
    rules.iter().map(|(name, level)| (name, SCALE[usize::from(level.number())])).into_py_dict(py)
}
