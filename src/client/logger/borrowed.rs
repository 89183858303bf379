//! A record body whose typed attributes are copied straight from the caller to the ring.

use crate::primitives::names::is_refused;
use crate::record::value::{FIELD_HEAD_BYTES, Value};
use crate::record::{Body, FLAG_ATTRIBUTES, FLAG_EVENT_TIME};

#[derive(Clone, Copy)]
pub(super) struct Borrowed<'a> {
    pub(super) attributes: &'a [(&'a str, Value<'a>)],
    attribute_bytes: usize,
    pub(super) time: Option<u64>,
    pub(super) text: &'a [u8],
}

impl<'a> Borrowed<'a> {
    /// Creates a record body that borrows the caller's attributes and text. `time` is an explicit
    /// timestamp in Unix nanoseconds. Returns `None` if an attribute name starts with the reserved
    /// `logdrive.` or is longer than 65,535 bytes.
    #[inline(always)]
    pub(super) fn new(
        attributes: &'a [(&'a str, Value<'a>)],
        time: Option<u64>,
        text: &'a [u8],
    ) -> Option<Self> {
        let mut attribute_bytes = 0_usize;
        for (name, value) in attributes {
            if name.len() > u16::MAX.into() || is_refused(name.as_bytes()) {
                return None;
            }
            let bytes = FIELD_HEAD_BYTES + name.len() + value.with_encoded(<[u8]>::len);
            attribute_bytes = attribute_bytes.saturating_add(bytes);
        }
        Some(Self { attributes, attribute_bytes, time, text })
    }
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
