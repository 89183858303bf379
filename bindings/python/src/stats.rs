//! Converts statistics to a dictionary with the core's names.

use logdrive_core::DestinationHealth;
use logdrive_core::stats::StatValue;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};

/// Converts named statistics, those of a client or of one server, to a Python dictionary.
pub(crate) fn dictionary<'py>(
    py: Python<'py>,
    figures: &[(&'static str, StatValue<'_>)],
) -> PyResult<Bound<'py, PyDict>> {
    let named = PyDict::new(py);
    for (name, figure) in figures {
        named.set_item(name, object(py, figure)?)?;
    }
    Ok(named)
}

/// Converts the state of one destination to a Python dictionary.
pub(crate) fn health<'py>(
    py: Python<'py>,
    destination: &DestinationHealth,
) -> PyResult<Bound<'py, PyDict>> {
    let problems = PyList::empty(py);
    for problem in &destination.problems {
        let entry = PyDict::new(py);
        entry.set_item("kind", problem.kind)?;
        entry.set_item("message", &problem.message)?;
        problems.append(entry)?;
    }

    let health = PyDict::new(py);
    health.set_item("name", &destination.name)?;
    health.set_item("stats", dictionary(py, &destination.stats.figures())?)?;
    health.set_item("problems", problems)?;
    Ok(health)
}

fn object<'py>(py: Python<'py>, figure: &StatValue<'_>) -> PyResult<Bound<'py, PyAny>> {
    match figure {
        StatValue::Number(value) => value.into_bound_py_any(py),
        StatValue::Flag(value) => value.into_bound_py_any(py),
        StatValue::Text(value) => value.into_bound_py_any(py),
        StatValue::Reasons(reasons) => {
            let counts = PyDict::new(py);
            for (reason, count) in *reasons {
                counts.set_item(reason, count)?;
            }
            Ok(counts.into_any())
        }
        StatValue::Receivers(receivers) => {
            let receivers = receivers.iter().map(|receiver| dictionary(py, &receiver.figures()));
            Ok(PyList::new(py, receivers.collect::<PyResult<Vec<_>>>()?)?.into_any())
        }
    }
}
