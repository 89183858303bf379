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
    /// Whether `host.name` stays beside a record's `host` in text.
    keeps_host: bool,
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
fn add_defaults<'a>(
    out: &mut FieldsBuf,
    defaults: impl Iterator<Item = (&'a [u8], Value<'a>)>,
    keeps_host: bool,
) {
    let own = out.fields().count();
    for (name, value) in defaults {
        if !out.fields().pairs().take(own).any(|(own, _)| overrides(own, name, keeps_host)) {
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
        add_defaults(&mut common, origin, false);

        Self {
            common,
            configured,
            keeps_host: settings.keeps_host(),
            own: FieldsBuf::unbounded(),
            merged: FieldsBuf::unbounded(),
        }
    }

    #[inline]
    pub(super) fn common(&self) -> Fields<'_> {
        self.common.fields()
    }

    /// Returns whether any of a record's `fields` replaces a client-wide attribute.
    #[inline]
    pub(super) fn is_overridden_by(&self, fields: Fields<'_>) -> bool {
        let has = |name| fields.pairs().any(|(own, _)| overrides(own, name, self.keeps_host));
        self.common().any(|(name, _)| has(name))
    }

    /// Appends the client-wide attributes that no attribute in `out` overrides.
    pub(super) fn add_to(&self, out: &mut FieldsBuf) {
        add_defaults(out, self.common(), self.keeps_host);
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

        add_defaults(&mut self.merged, self.common.fields().take(inherited), false);
        (self.own.fields(), self.merged.fields())
    }
}
