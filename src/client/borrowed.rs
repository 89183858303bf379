//! A log call whose typed attributes are copied straight from the caller to the ring.

use crate::client::logger::Logger;
use crate::primitives::error::Code;
use crate::primitives::names::is_reserved;
use crate::record::context::InContext;
use crate::record::site::label::Label;
use crate::record::value::{FIELD_HEAD_BYTES, FieldsBuf, Value};
use crate::record::{Body, FLAG_ATTRIBUTES, FLAG_EVENT_TIME, Severity, Structured};

#[derive(Clone, Copy)]
struct Borrowed<'a> {
    attributes: &'a [(&'a str, Value<'a>)],
    attribute_bytes: usize,
    time: Option<u64>,
    text: &'a [u8],
}

impl Body for Borrowed<'_> {
    const IS_STATEMENT: bool = false;

    fn encoded_bytes(&self) -> usize {
        let time_bytes = self.time.map_or(0, |_| size_of::<u64>());
        self.attribute_bytes.saturating_add(time_bytes + self.text.len())
    }

    #[inline(always)]
    fn encode(&self, mut put: impl FnMut(&[u8])) {
        for (name, value) in self.attributes {
            value.with_encoded(|bytes| {
                put(&value.kind().head(name.len(), bytes.len()));
                put(name.as_bytes());
                put(bytes);
            });
        }
        if let Some(nanos) = self.time {
            put(&nanos.to_le_bytes());
        }
        put(self.text);
    }

    fn layout(&self) -> (u8, usize) {
        let flags = if self.attributes.is_empty() { 0 } else { FLAG_ATTRIBUTES };
        (flags | self.time.map_or(0, |_| FLAG_EVENT_TIME), self.attribute_bytes)
    }
}

impl Logger {
    /// For language bindings: like [`Logger::log_fields`], but copies `attributes` straight to the
    /// ring, and allocates only to truncate a record. The caller must check the level. Array and
    /// map values must come from a `FieldsBuf`, which limits their depth.
    ///
    /// `time` is the record's own timestamp in Unix nanoseconds. A record that has one is forwarded
    /// from another logging framework, whose caller would not see a refusal. If oversized, it is
    /// therefore truncated regardless of `record.truncate`.
    #[doc(hidden)]
    pub fn log_borrowed(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        time: Option<u64>,
        text: &[u8],
        attributes: &[(&str, Value<'_>)],
    ) -> Result<(), Code> {
        let mut attribute_bytes = 0_usize;
        for (name, value) in attributes {
            if name.len() > u16::MAX.into() || is_reserved(name.as_bytes()) {
                return self.refuse_as_invalid();
            }
            let bytes = FIELD_HEAD_BYTES + name.len() + value.with_encoded(<[u8]>::len);
            attribute_bytes = attribute_bytes.saturating_add(bytes);
        }
        let body = Borrowed { attributes, attribute_bytes, time, text };
        self.push_at_once(severity, key, &[], body)
            .unwrap_or_else(|| self.push_borrowed(severity, key, body))
    }

    #[inline(never)]
    fn push_borrowed(
        &self,
        severity: Severity,
        key: Option<&[u8]>,
        body: Borrowed<'_>,
    ) -> Result<(), Code> {
        let Borrowed { attributes, time, text, .. } = body;
        let label = || Label::of_attributes(attributes.iter().map(|it| (it.0.as_bytes(), it.1)));
        let Some(route) = self.route(severity, &label) else { return Ok(()) };
        self.in_context(|context| {
            let record = self.record(route, key, &[], InContext { context, body });
            if !(time.is_some() || self.truncates()) || !self.is_oversized(&record) {
                return self.push_checked(&record);
            }
            let mut buffer = FieldsBuf::default();
            attributes.iter().for_each(|(name, value)| buffer.push(name, *value));
            let body = Structured { fields: buffer.fields(), time, text };
            self.push_routed(route, key, &[], body, true)
        })
    }
}
