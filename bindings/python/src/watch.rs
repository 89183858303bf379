//! Checks that nothing has changed which the translation of a formatter has read.

use pyo3::prelude::*;
use pyo3::sync::critical_section::with_critical_section;
use pyo3::types::{PyDict, PyString};

use crate::statics::intern;

type Pair = (Py<PyAny>, Py<PyAny>);
/// A dictionary, a name, and its value unless it is missing.
type Entry = (Py<PyDict>, Py<PyString>, Vec<Py<PyAny>>);

/// Which changes a check must notice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scrutiny {
    /// All that affect a line.
    Bytes,
    /// Those that could hide a part of a record. It suffices for a disabled call, which follows a
    /// change of the time zone or the like after the next enabled one.
    Masking,
}

/// A part of `logdrive._handler._translation.Translation`, which describes the fields.
#[derive(FromPyObject)]
pub(crate) struct Watch {
    formatter: Py<PyAny>,
    terminator: Py<PyAny>,
    snapshots: Vec<(Py<PyDict>, Vec<Pair>)>,
    methods: Vec<Entry>,
    entries: Vec<Entry>,
    classes: Vec<Pair>,
}

impl Watch {
    #[inline]
    pub(crate) fn is_current(
        &self,
        handler: &Bound<'_, PyAny>,
        formatter: &Bound<'_, PyAny>,
        scrutiny: Scrutiny,
    ) -> bool {
        let py = handler.py();
        let has_entry = |(entries, name, expected): &Entry| {
            let found = entries.bind(py).get_item(name);
            match (found, expected.first()) {
                (Ok(Some(value)), Some(expected)) => value.is(expected),
                (Ok(None), None) => true,
                _ => false,
            }
        };

        formatter.is(&self.formatter)
            && handler.getattr(intern!(py, "terminator")).is_ok_and(|it| it.is(&self.terminator))
            && self.classes.iter().all(|(object, class)| object.bind(py).get_type().is(class))
            && self.snapshots.iter().all(|(entries, pairs)| has_pairs(entries.bind(py), pairs))
            && self.methods.iter().all(has_entry)
            && (scrutiny == Scrutiny::Masking || self.entries.iter().all(has_entry))
    }
}

#[inline]
fn has_pairs(entries: &Bound<'_, PyDict>, expected: &[Pair]) -> bool {
    // PyO3's iterator panics if another thread resizes the dictionary.
    with_critical_section(entries, || {
        let mut pairs = entries.iter().zip(expected);
        entries.len() == expected.len()
            && pairs.all(|((name, value), expected)| name.is(&expected.0) && value.is(&expected.1))
    })
}
