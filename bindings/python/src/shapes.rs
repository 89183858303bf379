//! The fast path for keyword arguments: one descriptor for each sequence of names and types, so a
//! call neither checks nor copies its names.

use logdrive_core::internals::bindings::record::site::{
    C_DOUBLES, Descriptor, Dialect, Kind, Location, Raw, SiteId,
};
use logdrive_core::internals::bindings::record::value::Value;
use once_cell::race::OnceBox;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::attributes::is_ordinary;
use crate::values::{common_scalar, prints_without_exponent};

const KEYWORDS_MAX: usize = 12;
const SLOTS: usize = 2048;
const PROBES: usize = 8;

/// A hash table that maps each combination of keyword names and value types (a shape) to its
/// registered descriptor. Entries are never replaced, so lookups need no lock, even after a fork or
/// without the GIL.
static SHAPES: [OnceBox<Shape>; SLOTS] = [const { OnceBox::new() }; SLOTS];

type Keyword<'py> = (Bound<'py, PyString>, Bound<'py, PyAny>);
/// The value types of one log call: first the message's, then one per keyword argument. Unused
/// elements are `Kind::Text`.
type Kinds = [Kind; KEYWORDS_MAX + 1];

struct Shape {
    hash: usize,
    names: Vec<Py<PyString>>,
    kinds: Kinds,
    id: SiteId,
}

/// Finds or registers the descriptor for the names and types of `keywords`, and calls `log` with
/// its ID and the values, starting with `message`.
///
/// Returns `None`, without having run any Python code, if this fast path does not apply, for
/// example because a value is not a scalar. The caller must then use [`crate::attributes`].
#[inline(always)]
pub(crate) fn with_values<T>(
    message: &[u8],
    keywords: &Bound<'_, PyDict>,
    sends_types: bool,
    log: impl FnOnce(SiteId, &[Raw<'_>]) -> T,
) -> Option<T> {
    let mut entries = keywords.iter();
    let mut held: [Option<Keyword<'_>>; KEYWORDS_MAX] = [const { None }; _];
    let held = held.get_mut(..entries.len())?;
    for slot in &mut *held {
        let (name, value) = entries.next()?;
        *slot = Some((name.cast_into_exact().ok()?, value));
    }

    let mut kinds: Kinds = [Kind::Text; _];
    let mut values = [Raw::Word(0); KEYWORDS_MAX + 1];
    values[0] = Raw::Bytes(message);
    // Two names and the types spread the shapes well enough, and `find` compares all names.
    let hash_of = |keyword: &Option<Keyword<'_>>| keyword.as_ref()?.0.hash().ok();
    let first = hash_of(held.first()?)?;
    let last = hash_of(held.last()?)?;
    let mut hash = (first ^ (last >> 1)) as usize;
    for (at, keyword) in held.iter().enumerate() {
        let (_, value) = keyword.as_ref()?;
        (kinds[at + 1], values[at + 1]) = raw(value, sends_types)?;
        hash = (hash ^ kinds[at + 1] as usize).wrapping_mul(31);
    }

    let id = find(hash, held, &kinds)?;
    Some(log(id, &values[..=held.len()]))
}

#[inline(always)]
fn raw<'a>(value: &'a Bound<'_, PyAny>, sends_types: bool) -> Option<(Kind, Raw<'a>)> {
    Some(match common_scalar(value)? {
        Value::String(text) => (Kind::Text, Raw::Bytes(text)),
        Value::Signed(number) => (Kind::Signed, Raw::Word(number.cast_unsigned())),
        Value::Bool(flag) => (Kind::Bool, Raw::Word(flag.into())),
        Value::Double(number) if sends_types || prints_without_exponent(number) => {
            (Kind::Float, Raw::Word(number.to_bits()))
        }
        Value::Null if sends_types => (Kind::Null, Raw::Word(0)),
        Value::Null => (Kind::Text, Raw::Bytes(b"None")),
        _ => return None,
    })
}

#[inline(always)]
fn find(hash: usize, keywords: &[Option<Keyword<'_>>], kinds: &Kinds) -> Option<SiteId> {
    for probe in 0..PROBES {
        let slot = &SHAPES[hash.wrapping_add(probe) % SLOTS];
        let Some(shape) = slot.get() else { return register(slot, hash, keywords, kinds) };

        let is_same = |(known, keyword): (&Py<PyString>, &Option<Keyword<'_>>)| {
            keyword
                .as_ref()
                .is_some_and(|(name, _)| name.is(known) || name.as_any().eq(known).unwrap_or(false))
        };
        if shape.hash == hash
            && shape.kinds == *kinds
            && shape.names.len() == keywords.len()
            && shape.names.iter().zip(keywords).all(is_same)
        {
            return Some(shape.id);
        }
    }
    None
}

#[cold]
fn register(
    slot: &OnceBox<Shape>,
    hash: usize,
    keywords: &[Option<Keyword<'_>>],
    kinds: &Kinds,
) -> Option<SiteId> {
    let mut names = [""; KEYWORDS_MAX + 1];
    for (text, (name, _)) in names[1..].iter_mut().zip(keywords.iter().flatten()) {
        *text = name.to_str().ok().filter(|name| is_ordinary(name))?;
    }

    let descriptor = Descriptor {
        dialect: Dialect::Message,
        format: b"",
        arguments: 1,
        names: &names[..=keywords.len()],
        location: Location::NONE,
        flags: C_DOUBLES,
    };
    let id = descriptor.register(&kinds[..=keywords.len()])?;

    let names = keywords.iter().flatten().map(|(name, _)| name.clone().unbind()).collect();
    // If another thread took the slot, the next call registers again and gets the same ID.
    let _raced = slot.set(Box::new(Shape { hash, names, kinds: *kinds, id }));
    Some(id)
}
