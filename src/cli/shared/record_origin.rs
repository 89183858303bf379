//! The service and host that a record names in its attributes, as with `record.origin`.
//!
//! `logdrive cat` uses them if the batch has no `logdrive.origin` header, as in Kafka.

use logdrive::internals::cli::batch::RecordView;
use logdrive::internals::cli::record::alias::Role;
use logdrive::internals::cli::record::{FieldsBuf, Value, alias};

/// A record's headers, followed by the members of its value if that is a JSON object.
pub(crate) struct RecordOrigin(FieldsBuf);

impl RecordOrigin {
    pub(crate) fn of(record: &RecordView<'_>) -> Self {
        let mut fields = FieldsBuf::unbounded();
        for (name, value) in record.headers() {
            fields.push(name, Value::String(value.unwrap_or_default()));
        }
        let _is_object = fields.push_json_members(record.value.unwrap_or_default());
        Self(fields)
    }

    pub(crate) fn service(&self) -> Option<&[u8]> {
        self.find(Role::Service)
    }

    pub(crate) fn host(&self) -> Option<&[u8]> {
        self.find(Role::Host)
    }

    /// The standard name takes precedence over an alias.
    fn find(&self, role: Role) -> Option<&[u8]> {
        let known = alias::KNOWN.iter().find(|known| known.role == role)?;
        known.names().find_map(|name| match self.0.fields().get(name) {
            Some(Value::String(text)) => Some(text),
            _ => None,
        })
    }
}
