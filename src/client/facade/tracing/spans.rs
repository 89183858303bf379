//! What is stored in a span, and how a record inherits it.
//!
//! A span's fields are encoded once. A record copies them in one piece, unless a name is taken.
//! They are not merged with those of the outer spans in advance: the visible spans depend on the
//! record, an outer span can get more fields later, and most spans have only a few events.

use std::cell::RefCell;
use std::io::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::client::facade::scratch::{NameSet, Scratch};
use crate::client::facade::tracing::timing::Timing;
use crate::primitives::names::is_reserved;
use crate::record::value::{Fields, OwnedFields, Value};

/// The attribute for the names of the spans, if the event has a field with the usual name.
const SHADOWED_PATH: &str = "tracing.span";

thread_local! {
    static BUFFERS: RefCell<SpanBuffers> = RefCell::default();
}

/// Tells apart the layers that share a span's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LayerId(u64);

impl LayerId {
    pub(super) fn next() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        // Relaxed: the number only has to be unique.
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// A span's extension. All of logdrive's layers share it, so it also survives a `reload`.
#[derive(Default)]
pub(super) struct SpanState {
    fields: OwnedFields,
    names: NameSet,
    /// The last layer whose filter passed the span at its creation. Others must ask theirs again.
    pub(super) passed_by: Option<LayerId>,
    /// Set if a layer logs the ends of spans.
    pub(super) timing: Option<Timing>,
}

impl SpanState {
    /// Stores the attributes of `recorded`, which replace earlier ones of the same name.
    pub(super) fn update(&mut self, recorded: &mut Scratch) {
        for (name, value) in self.fields.fields() {
            if !recorded.has(name) {
                recorded.push(name, value);
            }
        }

        self.fields = OwnedFields::new(recorded.attributes.fields());
        self.names = recorded.names;
    }
}

/// A thread's buffers for the fields of one span, or of all that enclose a record.
#[derive(Default)]
pub(super) struct SpanBuffers {
    pub(super) fields: Scratch,
    /// The names of the enclosing spans, innermost first.
    path: Vec<&'static str>,
    qualified_name: Vec<u8>,
}

impl SpanBuffers {
    /// Calls `work` with empty buffers.
    pub(super) fn with(work: &mut dyn FnMut(&mut Self)) {
        let outcome = BUFFERS.try_with(|buffers| {
            let mut buffers = buffers.try_borrow_mut().ok()?;
            buffers.fields.clear();
            buffers.path.clear();
            work(&mut buffers);
            Some(())
        });

        // The thread is exiting, or the formatting of a span's field has used `tracing`.
        if outcome.ok().flatten().is_none() {
            work(&mut Self::default());
        }
    }

    /// Collects the next span outwards from `record`, whose `path_attribute` will list the spans.
    pub(super) fn inherit(
        &mut self,
        span: &'static str,
        state: Option<&SpanState>,
        record: &Scratch,
        path_attribute: &str,
    ) {
        self.path.push(span);
        let Some(state) = state else { return };

        let mut taken = NameSet::of(path_attribute.as_bytes());
        taken.add(record.names);
        taken.add(self.fields.names);
        let fields = state.fields.fields();
        let is_taken = |name| {
            taken.may_overlap(NameSet::of(name))
                && is_taken(name, [record, &self.fields], path_attribute)
        };
        if taken.may_overlap(state.names) && fields.pairs().any(|(name, _)| is_taken(name)) {
            return self.inherit_qualified(span, fields, record, path_attribute);
        }

        self.fields.attributes.extend(fields);
        self.fields.names.add(state.names);
    }

    /// Collects `fields` one by one, with the name of their `span` before each name that is taken.
    // Not inlined, so that `inherit` stays small for the usual span, whose names are all free.
    #[inline(never)]
    fn inherit_qualified(
        &mut self,
        span: &str,
        fields: Fields<'_>,
        record: &Scratch,
        path_attribute: &str,
    ) {
        for (mut name, value) in fields {
            let is_taken = |name: &[u8]| is_taken(name, [record, &self.fields], path_attribute);
            if is_taken(name) {
                qualify(&mut self.qualified_name, span, None, name);
                if is_taken(&self.qualified_name) || is_reserved(&self.qualified_name) {
                    qualify(&mut self.qualified_name, span, Some(self.path.len()), name);
                }
                name = &self.qualified_name;
            }
            self.fields.push(name, value);
        }
    }

    /// Adds the names and the fields of the collected spans to `record`.
    pub(super) fn add_to(&mut self, record: &mut Scratch, path_attribute: &str) {
        let Some((outermost, others)) = self.path.split_last() else { return };

        let path = &mut self.fields.text;
        path.push_str(outermost);
        for span in others.iter().rev() {
            path.push(':');
            path.push_str(span);
        }

        let name = if record.has(path_attribute) { SHADOWED_PATH } else { path_attribute };
        record.add_scalar(name, Value::String(path.as_bytes()));
        record.attributes.extend(self.fields.attributes.fields());
        record.names.add(self.fields.names);
    }
}

// Not inlined, because a `NameSet` answers most questions without it.
#[inline(never)]
fn is_taken(name: &[u8], earlier: [&Scratch; 2], path_attribute: &str) -> bool {
    name == path_attribute.as_bytes() || earlier.iter().any(|attributes| attributes.has(name))
}

/// Sets `out` to `SPAN.FIELD` or `spanN.SPAN.FIELD`. The field's name stays a whole segment, so
/// that `redact` still matches it.
fn qualify(out: &mut Vec<u8>, span: &str, distance: Option<usize>, field: &[u8]) {
    out.clear();
    if let Some(distance) = distance {
        let _infallible = write!(out, "span{distance}.");
    }
    out.extend_from_slice(span.as_bytes());
    out.push(b'.');
    out.extend_from_slice(field);
}
