//! Finds the request of a record, with `logdrive._base._requests`.

use std::sync::atomic::{AtomicBool, Ordering};

use logdrive_core::internals::bindings::record::Tag;
use logdrive_core::internals::bindings::record::value::{Fields, FieldsBuf, Value};
use once_cell::race::OnceBox;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString};

use crate::origin::Source;
use crate::statics::{self, intern};
use crate::text::Text;
use crate::{stand_ins, trace};

/// The attribute that holds the ID which the middleware has given a request.
pub(crate) const ID_NAME: &str = "request_id";

static HAVE_IDS: AtomicBool = AtomicBool::new(false);
static HELPERS: OnceBox<Helpers> = OnceBox::new();

/// Some variables of `logdrive._base._requests`.
#[derive(FromPyObject)]
struct Helpers {
    identify: Py<PyAny>,
    getters: [Py<PyAny>; 2],
    no_variables: Py<PyDict>,
}

/// The native form of `logdrive._base._requests.Request`.
#[derive(Default)]
pub(crate) struct Request<'py> {
    /// It is 0 outside a request.
    number: u64,
    id: Option<Bound<'py, PyString>>,
    variables: Option<Bound<'py, PyDict>>,
}

/// Notes that the application uses logdrive's middleware.
pub(crate) fn expect_ids() {
    // Relaxed, here and below: the flag guards no other data.
    HAVE_IDS.store(true, Ordering::Relaxed);
}

#[inline]
pub(crate) fn have_ids() -> bool {
    // Relaxed: as above.
    HAVE_IDS.load(Ordering::Relaxed)
}

impl<'py> Request<'py> {
    pub(crate) fn of(py: Python<'py>, source: Source<'_, 'py>) -> PyResult<Self> {
        let load = || statics::import(py, "logdrive._base._requests")?.extract();
        let Helpers { identify, getters, no_variables } = statics::get_or_create(&HELPERS, load)?;
        if let Source::Record(fields) = source {
            return Self::from_tuple(&identify.bind(py).call1((fields,))?);
        }

        // These shortcuts give what `identify` would, in a fraction of its time.
        for get in getters {
            if let Some(request) = get.bind(py).call0()?.cast::<PyList>()?.iter().next() {
                return Self::from_tuple(&request);
            }
        }

        let mut libraries = [intern!(py, "asyncio"), intern!(py, "greenlet")].into_iter();
        if libraries.any(|name| trace::loaded_module(name).is_some()) {
            return Self::from_tuple(&identify.bind(py).call1((py.None(),))?);
        }
        Ok(Self { variables: Some(no_variables.bind(py).clone()), ..Self::default() })
    }

    fn from_tuple(request: &Bound<'py, PyAny>) -> PyResult<Self> {
        let (number, id, variables) = request.extract()?;
        Ok(Self { number, id, variables })
    }

    /// Returns the ID that the middleware has given it.
    pub(crate) fn id(&self) -> Option<&[u8]> {
        self.id.as_ref()?.to_str().ok().map(str::as_bytes)
    }

    /// Adds it to the `tag` of a record with these `fields`, which a formatter may not send, and
    /// the attributes that are `bound` to its logger.
    pub(crate) fn tagged(
        &self,
        tag: Tag,
        fields: Option<&Bound<'py, PyDict>>,
        bound: Fields<'_>,
    ) -> PyResult<Tag> {
        let Self { number, variables, .. } = self;
        let Some(variables) = variables else {
            return Ok(if *number == 0 { tag } else { tag.in_exact_request(*number) });
        };
        let numbered = if *number == 0 { tag } else { tag.in_span(*number) };
        if fields.is_none() && bound.is_empty() && variables.is_empty() {
            return Ok(numbered);
        }

        let mut ids = FieldsBuf::default();
        if let Some(fields) = fields {
            put_ids(&mut ids, fields, true)?;
        }
        ids.extend(bound);
        put_ids(&mut ids, variables, false)?;

        let named = tag.in_request(ids.fields());
        Ok(if named == tag { numbered } else { named })
    }
}

/// Adds the entries that may be IDs, whose names the core knows. With `has_extra`, it also adds
/// those of the entry `extra`, in which loguru has its values.
fn put_ids(ids: &mut FieldsBuf, entries: &Bound<'_, PyDict>, has_extra: bool) -> PyResult<()> {
    if entries.is_empty() {
        return Ok(());
    }

    for (name, value) in entries.copy()? {
        let Ok(Ok(name)) = name.cast::<PyString>().map(|name| name.to_str()) else { continue };
        let ending = name.as_bytes().last_chunk::<2>();
        if ending.is_some_and(|it| it.eq_ignore_ascii_case(b"id")) && stand_ins::is_scalar(&value) {
            ids.push(name, Value::String(Text::of(&value)?.bytes()));
        } else if has_extra
            && name == "extra"
            && let Ok(nested) = value.cast_exact()
        {
            put_ids(ids, nested, false)?;
        }
    }
    Ok(())
}
