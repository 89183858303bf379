//! The resource of a record: the client-wide attributes, and those that its source adds.

use crate::config::BatchSettings;
use crate::primitives::names::{
    RESOURCE_NAME, SENDER_RESOURCE_NAME, TYPED_NAME, is_reserved, overrides,
};
use crate::record::stored;
use crate::record::value::{Fields, FieldsBuf, Value};

#[derive(Debug)]
pub(super) struct Resource {
    /// The attributes from the `attributes` option, followed by those that describe the process.
    common: FieldsBuf,
    /// How many of the client-wide attributes come from the `attributes` option. They are the first
    /// entries of the field `common`.
    configured: usize,
    own: FieldsBuf,
    merged: FieldsBuf,
}

/// Returns whether any attribute's name starts with `logdrive.`. Such attributes can carry resource
/// attributes or type information, which [`Resource::split`] separates from the rest.
#[inline]
pub(super) fn has_reserved(fields: Fields<'_>) -> bool {
    fields.pairs().any(|(name, _)| is_reserved(name))
}

/// Appends the `defaults` that no attribute in `out` overrides.
pub(super) fn add_defaults<'a>(
    out: &mut FieldsBuf,
    defaults: impl Iterator<Item = (&'a [u8], Value<'a>)>,
) {
    let own = out.fields().count();
    for (name, value) in defaults {
        if !out.fields().pairs().take(own).any(|(own, _)| overrides(own, name)) {
            out.push(name, value);
        }
    }
}

impl Resource {
    pub(super) fn new(settings: &BatchSettings, origin: Fields<'_>) -> Self {
        let mut common = FieldsBuf::unbounded();
        for (name, value) in settings.common_attributes() {
            common.push(name, Value::String(value.as_bytes()));
        }
        let configured = common.fields().count();
        add_defaults(&mut common, origin);

        Self { common, configured, own: FieldsBuf::unbounded(), merged: FieldsBuf::unbounded() }
    }

    #[inline]
    pub(super) fn common(&self) -> Fields<'_> {
        self.common.fields()
    }

    /// Splits `fields` into the record's own attributes and its resource, and returns them in that
    /// order. The resource includes the attributes that all of the client's records share.
    ///
    /// Attributes that an older version of logdrive stored as strings get their types back.
    pub(super) fn split(&mut self, fields: Fields<'_>) -> (Fields<'_>, Fields<'_>) {
        self.own.clear();
        self.merged.clear();

        let typed = fields.get(TYPED_NAME);
        let mut inherited = usize::MAX;
        for (name, value) in fields {
            let is_sender = name == SENDER_RESOURCE_NAME.as_bytes();
            match (value, typed) {
                (Value::Map(members), _) if is_sender || name == RESOURCE_NAME.as_bytes() => {
                    for (name, value) in members {
                        self.merged.push(name, value);
                    }
                    if is_sender {
                        inherited = self.configured;
                    }
                }
                (Value::String(text), Some(Value::String(typed))) => {
                    stored::decode_listed(&mut self.own, typed, name, text);
                }
                _ => self.own.push(name, value),
            }
        }

        add_defaults(&mut self.merged, self.common.fields().take(inherited));
        (self.own.fields(), self.merged.fields())
    }
}
