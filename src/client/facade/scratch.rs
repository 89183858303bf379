//! The per-thread buffers in which a record is assembled without allocating.

use std::cell::RefCell;
use std::fmt;
use std::fmt::Write;

use crate::client::to_value::ToValue;
use crate::primitives::names::RESERVED_PREFIX;
use crate::record::statement::Argument;
use crate::record::tag::Tag;
use crate::record::value::{FieldsBuf, Value};

/// A thread keeps at most this much memory per buffer between two records.
const KEPT_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    /// The thread's buffers. The second set is for a panic hook that logs, which runs while the
    /// first is borrowed if formatting a value panics.
    static SCRATCH: [RefCell<Scratch>; 2] = Default::default();
}

/// Calls `assemble` with this thread's reusable buffers for the text and attributes of a record,
/// after clearing them. Returns `None` if the thread is already assembling a record.
pub(super) fn with_scratch<T>(mut assemble: impl FnMut(&mut Scratch) -> T) -> Option<T> {
    let outcome = SCRATCH.try_with(|[first, second]| {
        let spare = || second.try_borrow_mut().ok().filter(|_| std::thread::panicking());
        let mut scratch = first.try_borrow_mut().ok().or_else(spare)?;
        scratch.clear();
        Some(assemble(&mut scratch))
    });
    // Thread-locals are unavailable during thread exit and in exit handlers.
    outcome.unwrap_or_else(|_| Some(assemble(&mut Scratch::default())))
}

/// A Bloom filter of attribute names, which saves most searches for a name that is absent.
#[derive(Clone, Copy, Default)]
pub(super) struct NameSet(u128);

impl NameSet {
    #[inline(always)]
    pub(super) fn of(name: &[u8]) -> Self {
        /// 2^32 divided by the golden ratio.
        const FACTOR: u32 = 0x9e37_79b9;
        let Some((first, last)) = name.first().zip(name.last()) else { return Self(1) };

        // The top seven bits of the hash select one of the 128.
        let key = (name.len() as u32) << 16 | u32::from(*first) << 8 | u32::from(*last);
        Self(1 << (key.wrapping_mul(FACTOR) >> 25))
    }

    #[inline]
    pub(super) fn add(&mut self, other: Self) {
        self.0 |= other.0;
    }

    #[inline]
    pub(super) fn may_overlap(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

/// One record's text and attributes.
#[derive(Default)]
pub(super) struct Scratch {
    pub(super) text: String,
    pub(super) attributes: FieldsBuf,
    /// The names of `attributes`, except for reserved ones.
    pub(super) names: NameSet,
    pub(super) tag: Tag,
    /// Whether the output supports typed attributes. If not, values such as floats, bytes and null
    /// are stored as the text that the logging framework would print.
    pub(super) sends_types: bool,
    /// Whether the `tracing` event has an explicit parent other than the current span, or is a
    /// root. It then does not get the IDs of the thread's current OpenTelemetry context.
    #[cfg_attr(not(feature = "opentelemetry"), allow(dead_code))]
    pub(super) is_detached: bool,
}

impl Scratch {
    #[inline]
    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.text.shrink_to(KEPT_BYTES_MAX);
        if self.attributes.fields().as_bytes().len() > KEPT_BYTES_MAX {
            self.attributes = FieldsBuf::default();
        }

        self.attributes.clear();
        self.names = NameSet::default();
        self.is_detached = false;
    }

    /// Appends to the text. If a formatter fails, its partial output is kept.
    pub(super) fn write_text(&mut self, text: fmt::Arguments<'_>) {
        let _kept = match text.as_str() {
            Some(plain) => self.text.write_str(plain),
            None => self.text.write_fmt(text),
        };
    }

    /// Adds an attribute. If `name` starts with `logdrive.`, which is reserved for the library's
    /// own attributes, an underscore is prepended.
    #[inline]
    pub(super) fn add(&mut self, name: &str, value: impl ToValue) {
        let Some(scalar) = value.as_argument() else { return };
        if name.starts_with(RESERVED_PREFIX) {
            return self.add_reserved(name, scalar);
        }
        self.names.add(NameSet::of(name.as_bytes()));
        scalar.write_field(name, true, 0, &mut self.attributes);
    }

    #[cold]
    fn add_reserved(&mut self, name: &str, scalar: Argument<'_>) {
        let name = ["_", name].concat();
        self.names.add(NameSet::of(name.as_bytes()));
        scalar.write_field(&name, true, 0, &mut self.attributes);
    }

    /// Adds an attribute whose name is not reserved.
    pub(super) fn push(&mut self, name: &[u8], value: Value<'_>) {
        self.names.add(NameSet::of(name));
        self.attributes.push(name, value);
    }

    /// A faster [`Scratch::add`] for a scalar, whose code is specific to the value's type.
    #[inline(always)]
    pub(super) fn add_scalar(&mut self, name: &str, value: Value<'_>) {
        if name.starts_with(RESERVED_PREFIX) {
            return self.push_reserved(name, value);
        }
        self.names.add(NameSet::of(name.as_bytes()));
        value.with_encoded(
            #[inline(always)]
            |bytes| self.attributes.push_encoded(name.as_bytes(), value.kind(), bytes),
        );
    }

    #[cold]
    fn push_reserved(&mut self, name: &str, value: Value<'_>) {
        self.push(["_", name].concat().as_bytes(), value);
    }

    #[inline(always)]
    pub(super) fn has(&self, name: impl AsRef<[u8]>) -> bool {
        self.names.may_overlap(NameSet::of(name.as_ref())) && self.search(name.as_ref())
    }

    // Not inlined, because `has` is inlined everywhere, and its filter answers most calls.
    #[inline(never)]
    fn search(&self, name: &[u8]) -> bool {
        self.attributes.fields().pairs().any(|(other, _)| other == name)
    }

    /// Adds an attribute unless there is one of that name.
    pub(super) fn add_new(&mut self, name: &str, value: &str) {
        if !self.has(name) {
            self.add_scalar(name, Value::String(value.as_bytes()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clearing_frees_both_buffers_after_a_large_record() {
        let mut scratch = Scratch { text: "x".repeat(1 << 20), ..Scratch::default() };
        scratch.add("name", "x".repeat(1 << 20));
        assert!(scratch.attributes.heap_capacity() > KEPT_BYTES_MAX);
        scratch.clear();
        assert!(scratch.text.capacity() <= KEPT_BYTES_MAX);
        assert!(scratch.attributes.heap_capacity() <= KEPT_BYTES_MAX);
        assert!(scratch.text.is_empty());
        assert!(scratch.attributes.fields().is_empty());
    }
}
