//! Turns a source's messages into records: filters, static attributes and size limits.

use std::borrow::Cow;

use logdrive::Severity;
use logdrive::config::Format;
use logdrive::internals::cli::accounting::StreamId;
use logdrive::internals::cli::config::{SYSLOG, Settings};
use logdrive::internals::cli::otlp::{OTLP, relay};
use logdrive::internals::cli::record::alias::FullNames;
use logdrive::internals::cli::record::names::{
    RESERVED_PREFIX, RESOURCE_NAME, SENDER_RESOURCE_NAME, is_reserved,
};
use logdrive::internals::cli::record::{
    FIELD_HEAD_BYTES, Fields, FieldsBuf, Kind, Record, Structured, Text, Value, json,
};
use logdrive::internals::cli::source::Slice;

use crate::parser::filter::Filter;
use crate::sidecar::settings::Pairs;

/// Records are queued in chunks of about this size, so that one request can span many batches.
pub(super) const CHUNK_BYTES: usize = 64 << 10;
/// The attribute that numbers the parts of a split message, from 1.
const PART: &str = "part";
/// Space reserved for the `part` attribute.
const PART_BYTES: usize = 20;
/// The longest text of a double, which is stored without an exponent.
const DOUBLE_BYTES_MAX: usize = 330;
/// JSON escaping turns one byte into at most this many.
const ESCAPE_FACTOR: usize = 6;

/// A string field of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attribute<'a> {
    pub name: Cow<'a, str>,
    pub value: Cow<'a, [u8]>,
}

impl<'a> Attribute<'a> {
    /// Maximum number of attributes in one message.
    pub(crate) const COUNT_MAX: usize = 1_024;

    pub(crate) fn new(name: impl Into<Cow<'a, str>>, value: impl Into<Cow<'a, [u8]>>) -> Self {
        Self { name: Self::escaped(name.into()), value: value.into() }
    }

    /// Prepends `_` to a name that starts with logdrive's reserved prefix, so that a client cannot
    /// forge loss reports or identity headers.
    pub(crate) fn escaped(name: Cow<'a, str>) -> Cow<'a, str> {
        if name.starts_with(RESERVED_PREFIX) { format!("_{name}").into() } else { name }
    }
}

/// A parsed log message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Message<'a> {
    pub severity: Severity,
    /// Nanoseconds since the Unix epoch.
    pub wall_nanos: u64,
    pub attributes: &'a [Attribute<'a>],
    /// Further attributes, already encoded. They come in several lists so that messages can share
    /// one, such as an OTLP resource. The caller must have escaped reserved names.
    pub fields: &'a [Fields<'a>],
    pub text: &'a [u8],
}

/// Encoded records, ready for the queue.
#[derive(Debug, Default)]
pub(crate) struct Records {
    pub(super) chunks: Vec<Slice>,
    /// The encoded size of the records in bytes. The attributes of messages that were left out as
    /// too large count too, so that they add to a request's size limit.
    pub bytes: usize,
    /// Messages that the source's filter has left out.
    pub filtered: u64,
    /// Messages left out because their attributes cannot fit a batch.
    pub oversized: u64,
}

impl Records {
    fn push(&mut self, record: &Record<'_, Structured<'_>>, wall_nanos: u64) {
        let bytes = record.encoded_bytes();
        let mut chunk =
            self.chunks.pop_if(|last| last.bytes() + bytes < CHUNK_BYTES).unwrap_or_default();
        let before = chunk.bytes();
        chunk.push_read(record, Some(wall_nanos));
        self.bytes += chunk.bytes() - before;
        self.chunks.push(chunk);
    }

    pub(crate) fn count(&self) -> u64 {
        self.chunks.iter().map(|chunk| u64::from(chunk.records())).sum()
    }
}

/// How much of the structure of incoming attributes the destination can represent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Model {
    Strings,
    /// Attribute values keep their types, and resource attributes stay separate from the others.
    Typed,
    /// The destination speaks OTLP, so every field of an incoming OTLP record is preserved.
    Otlp,
}

/// The size limits of a destination.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordLimits {
    /// Longer messages are split.
    record_bytes: usize,
    /// The largest record that fits a batch without compression.
    batch_bytes: usize,
    /// Whether records are stored as JSON, where escaping makes them grow.
    escapes: bool,
    pub model: Model,
    /// Whether the destination is a syslog server, which gets the original headers.
    pub is_syslog: bool,
    full_names: FullNames,
}

impl RecordLimits {
    pub(crate) fn of(settings: &Settings) -> Self {
        let model = if !settings.sends_types() {
            Model::Strings
        } else if *settings.target.scheme == OTLP {
            Model::Otlp
        } else {
            Model::Typed
        };
        Self {
            record_bytes: settings.part_bytes_max(),
            batch_bytes: settings.batch.bytes_max as usize / 10 * 9,
            escapes: settings.batch.format != Format::Text,
            model,
            is_syslog: *settings.target.scheme == SYSLOG,
            full_names: settings.full_names(),
        }
    }

    /// Returns the maximum number of text bytes in a record that has these `attributes`. If `text`
    /// is longer, it must be split into parts of that size. Returns `None` if the attributes leave
    /// too little room in a batch.
    fn text_bytes(self, attributes: Fields<'_>, text: &[u8]) -> Option<usize> {
        let used = attributes.as_bytes().len() + PART_BYTES;
        // Every part repeats the attributes. Making the text at least as large bounds the overhead.
        let wanted = self.record_bytes.saturating_sub(used).max(used);

        // Most records fit even if every byte is escaped, and need not be measured.
        let doubles = attributes.filter(|(_, value)| value.kind() == Kind::Double).count();
        let worst_case =
            (used + wanted.min(text.len())) * ESCAPE_FACTOR + doubles * DOUBLE_BYTES_MAX;
        if worst_case <= self.batch_bytes {
            return Some(wanted);
        }

        let size: fn(&[u8]) -> usize = if self.escapes { escaped_size } else { <[u8]>::len };
        let free = self.batch_bytes.checked_sub(size_of(attributes, size) + PART_BYTES)?;
        if size(text) <= free {
            return Some(wanted);
        }

        let safe = if self.escapes { free / ESCAPE_FACTOR } else { free };
        (free >= self.batch_bytes / 2).then_some(wanted.min(safe))
    }
}

/// Returns an upper bound for the bytes that `attributes` take in a batch. The function `size`
/// gives the encoded size of one string.
fn size_of(attributes: Fields<'_>, size: fn(&[u8]) -> usize) -> usize {
    let value_size = |value: Value<'_>| match value {
        Value::String(text) => size(text),
        Value::Bytes(bytes) => bytes.len().div_ceil(3) * 4,
        _ => {
            let mut text = Text::default();
            value.write_text(&mut text);
            let binary = if json::is_lossless(value) { 0 } else { value.with_encoded(<[u8]>::len) };
            text.as_bytes().len().max(binary)
        }
    };
    attributes.map(|(name, value)| FIELD_HEAD_BYTES + size(name) + value_size(value)).sum()
}

/// Counts the attributes that the client sent, including its OTLP resource and scope attributes.
///
/// A name of the maximum encodable length may have been truncated. It counts as more than
/// `Attribute::COUNT_MAX`, so that the record is rejected.
fn count_of(fields: Fields<'_>) -> usize {
    let groups = [RESOURCE_NAME, SENDER_RESOURCE_NAME, relay::SCOPE_ATTRIBUTES_NAME];
    let count = |(name, value): (&[u8], Value<'_>)| match value {
        Value::Map(members) if groups.map(str::as_bytes).contains(&name) => count_of(members),
        _ if name.len() == usize::from(u16::MAX) => Attribute::COUNT_MAX + 1,
        _ => usize::from(!is_reserved(name)),
    };
    fields.map(count).sum()
}

/// An upper bound for the size of `text` in a JSON string.
fn escaped_size(text: &[u8]) -> usize {
    let size = |byte: &u8| match byte {
        ..0x20 | 0x7f => ESCAPE_FACTOR,
        b'"' | b'\\' => 2,
        // An invalid byte becomes U+FFFD.
        0x80.. => 3,
        _ => 1,
    };
    text.iter().map(size).sum()
}

/// The largest length up to `limit` that does not cut a UTF-8 character of `text`.
pub(crate) fn char_boundary(text: &[u8], limit: usize) -> usize {
    if limit >= text.len() {
        return text.len();
    }
    (1..=limit).rev().take(4).find(|at| text[*at] & 0xc0 != 0x80).unwrap_or(limit)
}

/// How one source's messages become records.
#[derive(Debug)]
pub(crate) struct Policy {
    pub stream: StreamId,
    /// Added to every record.
    pub attributes: Pairs,
    pub filter: Filter,
    pub limits: RecordLimits,
}

impl Policy {
    /// Appends `message` to `records`, in parts if it is long, or counts why it was left out.
    pub(crate) fn encode(&self, message: &Message<'_>, records: &mut Records) {
        self.encode_part(message, None, records);
    }

    fn is_filtered(&self, message: &Message<'_>, fields: Fields<'_>) -> bool {
        let Message { severity, wall_nanos, text, .. } = *message;
        severity < self.filter.severity_min
            || self.filter.drops(wall_nanos, severity, text, text, fields)
    }

    /// Like [`Policy::encode`], but `message` may be one fragment of a longer message. `first_part`
    /// is the `part` number of the fragment's first record, or `None` for a whole message.
    ///
    /// Returns the `first_part` for the next fragment, or `None` if the message was filtered out or
    /// its attributes were too large.
    pub(crate) fn encode_part(
        &self,
        message: &Message<'_>,
        first_part: Option<u32>,
        records: &mut Records,
    ) -> Option<u32> {
        let mut part = first_part.unwrap_or(1);
        let mut all = FieldsBuf::unbounded();
        for (name, text) in &self.attributes {
            all.push(name, Value::String(text));
        }
        for attribute in message.attributes {
            let is_static = |full: &str| self.attributes.iter().any(|(name, _)| name == full);
            for name in self.limits.full_names.of(&attribute.name, is_static) {
                all.push(name, Value::String(&attribute.value));
            }
        }
        for fields in message.fields {
            all.extend(*fields);
        }

        if part == 1 && self.is_filtered(message, all.fields()) {
            records.filtered += 1;
            return None;
        }

        let mut limit = self.limits.text_bytes(all.fields(), message.text);
        if limit.is_none_or(|limit| message.text.len() > limit) {
            // Only the text of a typed body can be split.
            let mut rest = FieldsBuf::unbounded();
            let kept = all.fields().filter(|(name, _)| *name != relay::BODY_NAME.as_bytes());
            for (name, value) in kept {
                rest.push(name, value);
            }
            limit = self.limits.text_bytes(rest.fields(), message.text);
            all = rest;
        }

        let is_valid = count_of(all.fields()) <= Attribute::COUNT_MAX + self.attributes.len();
        let Some(limit) = limit.filter(|_| is_valid) else {
            records.oversized += 1;
            records.bytes += all.fields().as_bytes().len();
            return None;
        };

        let mut push = |fields: Fields<'_>, text: &[u8]| {
            let record = Record {
                severity: message.severity,
                stream: self.stream,
                ticks: 0,
                key: None,
                attributes: &[],
                body: Structured { fields, time: None, text },
            };
            records.push(&record, message.wall_nanos);
        };
        if first_part.is_none() && message.text.len() <= limit {
            push(all.fields(), message.text);
            return Some(part);
        }

        let mut rest = message.text;
        while !rest.is_empty() {
            let (text, after) = rest.split_at(char_boundary(rest, limit));
            push(self.numbered(all.fields(), part).fields(), text);
            part = part.saturating_add(1);
            rest = after;
        }
        Some(part)
    }

    /// Returns `attributes` plus the `part` attribute, for one part of a split message. For an OTLP
    /// destination, the part number is also appended to the record's ID, so that the parts do not
    /// look like duplicates.
    fn numbered(&self, attributes: Fields<'_>, part: u32) -> FieldsBuf {
        let number = part.to_string();
        let mut out = FieldsBuf::unbounded();
        for (name, value) in attributes {
            match (self.limits.model, value) {
                (Model::Otlp, Value::String(id)) if name == relay::ID_NAME.as_bytes() => {
                    out.push(name, Value::String(&[id, number.as_bytes()].join(&b'-')));
                }
                _ => out.push(name, value),
            }
        }
        out.push(PART, Value::String(number.as_bytes()));
        out
    }
}

#[cfg(test)]
mod tests {
    use logdrive::internals::cli::record::RecordView;
    use proptest::prelude::*;

    use super::*;

    const BATCH_BYTES: usize = 4_000;

    fn encode(attributes: &[Attribute<'_>], fields: &[Fields<'_>], text: &[u8]) -> Records {
        let limits = RecordLimits {
            record_bytes: 1_024,
            batch_bytes: BATCH_BYTES,
            escapes: true,
            model: Model::Otlp,
            is_syslog: false,
            full_names: FullNames::Instead,
        };
        let policy = Policy {
            stream: StreamId(0),
            attributes: Vec::new(),
            filter: Filter::default(),
            limits,
        };
        let mut records = Records::default();
        policy.encode(
            &Message { severity: Severity::Info, wall_nanos: 1, attributes, fields, text },
            &mut records,
        );
        records
    }

    fn fields(json: &str) -> FieldsBuf {
        let mut buffer = FieldsBuf::unbounded();
        assert!(buffer.push_json_members(json.as_bytes()), "{json}");
        buffer
    }

    proptest! {
        #[test]
        fn parts_fit_a_batch_as_json_and_add_up_to_the_message(
            unit in "[a\"\\x01é😀]{1,4}",
            repeats in 0..2_000_usize,
            attribute_bytes in 0..1_900_usize,
        ) {
            let text = unit.repeat(repeats);
            let attributes = [Attribute::new("a", vec![b'v'; attribute_bytes])];
            let records = encode(&attributes, &[], text.as_bytes());
            let mut joined = String::new();
            for encoded in records.chunks.iter().flat_map(Slice::encoded_records) {
                let part = str::from_utf8(RecordView::parse(encoded).unwrap().body).unwrap();
                let json = serde_json::to_string(part).unwrap();
                prop_assert!(json.len() + attribute_bytes <= BATCH_BYTES);
                joined.push_str(part);
            }
            prop_assert_eq!(joined, text);
        }
    }

    #[test]
    fn attributes_larger_than_a_batch_are_counted() {
        let records = encode(&[Attribute::new("a", vec![b'v'; BATCH_BYTES])], &[], b"text");
        assert_eq!((records.count(), records.oversized), (0, 1));
    }

    #[test]
    fn a_typed_body_that_exceeds_a_batch_is_sent_as_parts_with_distinct_ids() {
        let text = format!(r#"["{}"]"#, "x".repeat(BATCH_BYTES));
        let typed = fields(&format!(r#"{{"log.record.uid":"u","logdrive.body":[{text}]}}"#));
        let (records, mut joined) = (encode(&[], &[typed.fields()], text.as_bytes()), Vec::new());
        for (part, bytes) in (1..).zip(records.chunks.iter().flat_map(Slice::encoded_records)) {
            let record = RecordView::parse(bytes).unwrap();
            let expected = fields(&format!(r#"{{"log.record.uid":"u-{part}","part":"{part}"}}"#));
            assert_eq!(record.fields(), expected.fields());
            joined.extend_from_slice(record.body);
        }
        assert_eq!(joined, text.as_bytes());
    }

    #[test]
    fn senders_cannot_use_reserved_names() {
        assert_eq!(Attribute::new("logdrive.loss", Vec::new()).name, "_logdrive.loss");
    }
}
