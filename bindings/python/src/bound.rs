//! The attributes of `Logger.bind`, converted once and added to every record.

use std::sync::Arc;

use logdrive_core::internals::bindings::record::value::{Fields, FieldsBuf};

/// The encoded attributes that `Logger.bind` has attached to a logger, if any.
#[derive(Clone, Default)]
pub(crate) struct BoundFields(Option<Arc<FieldsBuf>>);

impl BoundFields {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn fields(&self) -> Fields<'_> {
        self.0.as_ref().map(|buffer| buffer.fields()).unwrap_or_default()
    }

    /// Returns these attributes followed by `newer`. If a name is in both, `newer` takes
    /// precedence.
    pub(crate) fn merged(&self, newer: Fields<'_>) -> FieldsBuf {
        let mut merged = FieldsBuf::unbounded();
        for (name, value) in self.fields().filter(|(name, _)| newer.get(name).is_none()) {
            merged.push(name, value);
        }
        merged.extend(newer);
        merged
    }

    pub(crate) fn with(&self, newer: Fields<'_>) -> Self {
        Self(Some(Arc::new(self.merged(newer))))
    }
}
