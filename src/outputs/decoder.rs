//! Reads the records of a stored batch as typed records.

use std::borrow::Cow;

use crate::batch::reader::{Headers, RecordView};
use crate::outputs::records;
use crate::primitives::clock::parse_rfc3339;
use crate::primitives::names::{
    HOST_NAME, PROCESS_ATTRIBUTES, RESOURCE_NAME, SEVERITY_HEADER, TIME_HEADER, TYPED_NAME,
    TYPES_HEADER, is_reserved,
};
use crate::record::json::Schema;
use crate::record::value::{Fields, FieldsBuf, Value};
use crate::record::{Entry, alias, stored};

const NANOS_PER_MILLI: u64 = 1_000_000;

/// Reusable buffers for decoding records.
pub struct Decoder {
    fields: FieldsBuf,
    resource: FieldsBuf,
    /// The encoded headers that `resource` was decoded from. Consecutive records usually have the
    /// same resource, which then need not be decoded again.
    resource_headers: Vec<u8>,
    /// The encoded headers that both `fields` and `resource` were decoded from. The records of one
    /// request or file often repeat them.
    sections: Vec<u8>,
    /// Their number, or `None` if `sections` is out of date.
    section_headers: Option<u32>,
    /// Holds the parsed top-level members if the record's message is itself a JSON document.
    document: FieldsBuf,
    /// The message, if it was stored in another charset.
    converted: Vec<u8>,
}

impl Default for Decoder {
    fn default() -> Self {
        Self {
            fields: FieldsBuf::unbounded(),
            resource: FieldsBuf::unbounded(),
            resource_headers: Vec::new(),
            sections: Vec::new(),
            section_headers: None,
            document: FieldsBuf::unbounded(),
            converted: Vec::new(),
        }
    }
}

impl Decoder {
    /// Like [`Decoder::decode`], for a record whose headers may be malformed. Attributes that
    /// repeat those of the previous record are neither validated nor decoded again.
    #[inline(always)]
    pub(crate) fn validate_and_decode<'a>(
        &'a mut self,
        record: &RecordView<'a>,
    ) -> Option<Entry<'a>> {
        // This is the order in which a client stores the headers.
        let mut headers = record.headers();
        let severity = headers.next_if_named(SEVERITY_HEADER);
        let time = headers.next_if_named(TIME_HEADER);
        let is_repeated = record.key.is_none()
            && self.section_headers == Some(headers.remaining())
            && self.sections == headers.as_bytes();
        if !is_repeated {
            headers.validate().ok()?;
            if record.key.is_some() || !self.read_sections(headers) {
                return Some(self.decode(record));
            }
        }

        Some(Entry {
            nanos: nanos(record, time),
            severity,
            text: message(record, &mut self.converted),
            fields: self.fields.fields(),
            resource: self.resource.fields(),
        })
    }

    /// Reads a record's attributes, if it has any, and its resource. Returns false if `headers`
    /// start with anything else.
    fn read_sections(&mut self, mut headers: Headers<'_>) -> bool {
        let sections = headers.clone();
        self.fields.clear();
        if let Some(letters) = headers.next_if_named(TYPES_HEADER.as_bytes()) {
            read_section(&mut self.fields, letters, &mut headers);
        }

        let rest = headers.as_bytes();
        let Some(letters) = headers.next_if_named(RESOURCE_NAME.as_bytes()) else { return false };
        self.read_resource(rest, letters, headers);
        sections.as_bytes().clone_into(&mut self.sections);
        self.section_headers = Some(sections.remaining());
        true
    }

    /// `encoded` is the header that has the type `letters`, and the `headers` after it.
    fn read_resource(&mut self, encoded: &[u8], letters: &[u8], mut headers: Headers<'_>) {
        if encoded != self.resource_headers {
            encoded.clone_into(&mut self.resource_headers);
            self.resource.clear();
            read_section(&mut self.resource, letters, &mut headers);
        }
    }

    /// Decodes a stored record into its time, severity, message, attributes and resource. It may
    /// come from any logdrive version or another Kafka producer. Its key becomes the attribute
    /// `key`.
    pub fn decode<'a>(&'a mut self, record: &RecordView<'a>) -> Entry<'a> {
        self.section_headers = None;
        self.fields.clear();
        if let Some(key) = record.key {
            self.fields.push("key", Value::String(key));
        }

        let mut severity = None;
        let mut time = None;
        let mut typed = None;
        let mut has_resource = false;
        let mut headers = record.headers();
        while let (rest, Some((name, value))) = (headers.as_bytes(), headers.next()) {
            let text = value.unwrap_or_default();
            if name == SEVERITY_HEADER && severity.is_none() {
                severity = value;
            } else if name == TIME_HEADER && time.is_none() {
                time = value;
            } else if name == TYPES_HEADER.as_bytes() {
                read_section(&mut self.fields, text, &mut headers);
            } else if name == RESOURCE_NAME.as_bytes() {
                self.read_resource(rest, text, headers);
                has_resource = true;
                break;
            } else if !is_reserved(name) {
                let find = || records::header(record, TYPED_NAME.as_bytes()).unwrap_or_default();
                stored::decode_listed(&mut self.fields, typed.get_or_insert_with(find), name, text);
            }
        }

        let mut nanos = nanos(record, time);
        let mut text = message(record, &mut self.converted);
        if !has_resource {
            self.resource.clear();
            self.resource_headers.clear();
            let is_bare = typed.is_none();
            if is_bare && let Some(relayed) = Relayed::parse(&mut self.document, text, severity) {
                relayed.read_attributes(&mut self.fields, &mut self.resource);
                nanos = relayed.nanos;
                text = relayed.text;
            }
        }

        Entry {
            nanos,
            severity,
            text,
            fields: self.fields.fields(),
            resource: self.resource.fields(),
        }
    }
}

fn read_section(out: &mut FieldsBuf, letters: &[u8], headers: &mut Headers<'_>) {
    for letter in letters {
        let Some((name, text)) = headers.next() else { return };
        stored::decode(out, *letter, name, text.unwrap_or_default());
    }
}

/// Returns the time of `record`, whose time header has the value `time`.
#[inline(always)]
fn nanos(record: &RecordView<'_>, time: Option<&[u8]>) -> u64 {
    let millis = u64::try_from(record.timestamp_ms).unwrap_or(0);
    time.and_then(parse_nanos).unwrap_or(millis.saturating_mul(NANOS_PER_MILLI))
}

fn parse_nanos(text: &[u8]) -> Option<u64> {
    // Times from 2001 to 2286 have this many digits, which cannot overflow.
    if let Ok(digits) = <&[u8; 19]>::try_from(text)
        && digits.iter().fold(true, |are_digits, byte| are_digits & byte.is_ascii_digit())
    {
        return Some(digits.iter().fold(0, |number, digit| 10 * number + u64::from(digit - b'0')));
    }
    str::from_utf8(text).ok()?.parse().ok()
}

#[inline(always)]
fn message<'a>(record: &RecordView<'a>, converted: &'a mut Vec<u8>) -> &'a [u8] {
    match record.message() {
        Cow::Borrowed(text) => text,
        Cow::Owned(text) => {
            *converted = text;
            converted
        }
    }
}

/// A record that a client has already formatted as JSON (the `format` option) and sent to this
/// relay. The JSON is parsed back into fields, so that the relay's output does not nest it as a
/// string inside another document.
struct Relayed<'a> {
    schema: Schema,
    nanos: u64,
    text: &'a [u8],
    attributes: Fields<'a>,
}

impl<'a> Relayed<'a> {
    /// Parses `json` into `buffer` if it looks like the output of logdrive's JSON encoder. It must
    /// start with the time, severity and message in the order in which that encoder writes them,
    /// and its severity must equal `severity`, the record's severity header. Returns `None`
    /// otherwise.
    fn parse(buffer: &'a mut FieldsBuf, json: &[u8], severity: Option<&[u8]>) -> Option<Self> {
        let start = json.strip_prefix(b"{\"")?;
        let severity = severity?;
        let mut schemas = [Schema::Plain, Schema::Otel, Schema::Ecs].into_iter();
        let schema = schemas.find(|schema| start.starts_with(schema.names().time.as_bytes()))?;

        buffer.clear();
        if !buffer.push_json_members(json) {
            return None;
        }
        let mut attributes = buffer.fields();
        let mut take = |expected: &str| {
            let (name, value) = attributes.next()?;
            (name == expected.as_bytes()).then_some(value)
        };

        let names = schema.names();
        let nanos = match take(names.time)? {
            Value::String(time) => parse_rfc3339(time)?,
            number => alias::integer(number)?.try_into().ok()?,
        };
        if take(names.severity)? != Value::String(severity) {
            return None;
        }
        if let Some(name) = names.severity_number {
            take(name)?;
        }
        let Value::String(text) = take(names.text)? else { return None };
        if let Some((name, _)) = names.version {
            take(name)?;
        }

        Some(Self { schema, nanos, text, attributes })
    }

    fn read_attributes(&self, fields: &mut FieldsBuf, resource: &mut FieldsBuf) {
        // In the resource, `host.name` would yield to the alias.
        let has_host_alias = self.attributes.get("host").is_some();

        for (name, value) in self.attributes {
            let exception = |(member, value)| {
                self.schema.exception_attribute(name, member).map(|name| (name, value))
            };
            match value {
                Value::Map(members)
                    if !members.is_empty() && members.map(exception).all(|it| it.is_some()) =>
                {
                    for (name, value) in members.filter_map(exception) {
                        fields.push(name, value);
                    }
                }
                _ if has_host_alias && name == HOST_NAME.as_bytes() => fields.push(name, value),
                _ if PROCESS_ATTRIBUTES.map(str::as_bytes).contains(&name) => {
                    resource.push(name, value)
                }
                _ => fields.push(name, value),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Builder, Compressor, Header, Record, RecordIter};
    use crate::primitives::ids::{BatchIdentity, InstanceId};
    use crate::record::json::{Encoder, Style};
    use crate::record::value::tests::fields;

    fn document(schema: Schema, entry: &Entry<'_>) -> String {
        let mut out = Vec::new();
        Encoder::new(Style { schema, aliases: true, ..Style::default() }).write(&mut out, entry);
        String::from_utf8(out).unwrap()
    }

    fn batch(key: Option<&[u8]>, value: &str, headers: &[(&str, &str)]) -> (Header, Vec<u8>) {
        let (mut builder, mut out) = (Builder::default(), Vec::new());
        let headers = headers.iter().map(|(name, text)| (name.as_bytes(), Some(text.as_bytes())));
        let record = Record { timestamp_ms: 5, key, value: Some(value.as_bytes()), headers };
        // Only the first record has the identity header.
        builder.push(&record);
        builder.push(&record);
        let instance = InstanceId([7; 16]);
        let identity = BatchIdentity { instance, batch: 0, first_record: 0, record_count: 2 };
        let sealed = builder.seal(&identity, &mut Compressor::none(), &mut out).unwrap();
        (Header::decode(&sealed.header).unwrap(), out)
    }

    fn decode<R>(value: &str, headers: &[(&str, &str)], check: impl Fn(Entry<'_>) -> R) -> R {
        let (header, bytes) = batch(None, value, headers);
        check(Decoder::default().decode(&RecordIter::new(&header, &bytes).next().unwrap().unwrap()))
    }

    #[test]
    fn the_host_of_a_relayed_document_does_not_yield_to_an_alias() {
        let json = r#"{"time_ns":1,"severity":"INFO","message":"a","host":"db","host.name":"web"}"#;
        let found = decode(json, &[("severity", "INFO")], |entry| document(Schema::Ecs, &entry));
        assert!(found.contains(r#""_host":"db","host.name":"web""#), "{found}");
    }

    #[test]
    #[cfg(not(miri))]
    fn a_record_is_validated_and_decoded_as_if_it_were_the_only_one() {
        let usual = [
            ("severity", "WARN"),
            ("time_ns", "1798000000123456789"),
            (TYPES_HEADER, "si"),
            ("user", "ada"),
            ("n", "1"),
            (RESOURCE_NAME, "s"),
            ("host.name", "web1"),
        ];
        let mut random = fastrand::Rng::with_seed(1);
        let mut decoder = Decoder::default();
        for round in 0..10_000 {
            let mut headers = usual.to_vec();
            let at = random.usize(..usual.len());
            let other = random.usize(..usual.len());
            match random.u8(..10) {
                0 => headers.swap(at, other),
                1 => headers.insert(at, usual[other]),
                2 => headers[at].1 = usual[other].1,
                3 => drop(headers.drain(at.min(other)..=at)),
                _ => {}
            }
            let key = (random.u8(..10) == 0).then_some(b"key".as_slice());
            let (header, mut bytes) = batch(key, "text", &headers);
            if random.bool() {
                let at = random.usize(bytes.len() / 2..bytes.len());
                bytes[at] ^= 1 << random.u8(..8);
            }

            let mut records = RecordIter::new(&header, &bytes);
            records.next_unvalidated().unwrap();
            let valid = records.clone().next().unwrap().ok();
            let expected = valid.map(|it| format!("{:?}", Decoder::default().decode(&it)));
            let found = records.next_unvalidated().and_then(|it| decoder.validate_and_decode(&it));
            assert_eq!(found.map(|it| format!("{it:?}")), expected, "round {round}");
        }
    }

    #[test]
    fn a_time_is_parsed_as_any_other_integer() {
        for start in ["", "179800000012345678", "999999999999999999", "+79800000012345678"] {
            for end in ["", "0", "9", "99", "/", ":"] {
                let text = format!("{start}{end}");
                assert_eq!(parse_nanos(text.as_bytes()), text.parse().ok(), "{text}");
            }
        }
    }

    #[test]
    fn a_relayed_document_is_encoded_once_in_the_format_of_the_relay() {
        let given = fields(r#"{"logger":"a","n":2.0,"m":{"k":[1]},"exception.stacktrace":"at"}"#);
        let resource = fields(r#"{"host.name":"web1","process.pid":7}"#);
        let (fields, resource) = (given.fields(), resource.fields());
        let entry = Entry { nanos: 123, severity: Some(b"WARN"), text: b"\"x\"", fields, resource };
        for from in [Schema::Ecs, Schema::Otel] {
            let sent = document(from, &entry);
            for to in [Schema::Ecs, Schema::Otel] {
                let relayed = decode(&sent, &[("severity", "WARN")], |it| document(to, &it));
                assert_eq!(relayed, document(to, &entry));
            }
            // If the record has a resource header, the same JSON is an ordinary message.
            let typed = [("severity", "WARN"), (RESOURCE_NAME, "")];
            decode(&sent, &typed, |it| assert_eq!(it.text, sent.as_bytes()));
        }
    }

    #[test]
    fn both_stored_formats_keep_their_types() {
        let attributes = [("n", "1"), ("m", r#"{"a": null}"#), ("severity", "2")];
        for types in [(TYPED_NAME, "n,m"), (TYPES_HEADER, "ijs")] {
            let headers = [&[("severity", "WARN"), types][..], &attributes].concat();
            let decoded = decode("", &headers, |it| format!("{:?}", it.fields));
            assert_eq!(decoded, r#"{"n":1,"m":{"a":null},"severity":"2"}"#);
        }
    }
}
