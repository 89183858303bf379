//! The local outputs (file, stdout and stderr): their schemes, and the formatting of a stored
//! record as a line of text or JSON.
//!
//! Invariant: a record is exactly one line, and nothing in it can control a terminal.

use std::fmt::Write as _;
use std::io::Write as _;
use std::time::Duration;

use crate::batch::RecordView;
use crate::outputs::session::{Broken, Routing, Scheme};
use crate::primitives::clock::{UtcMillis, UtcNanos};
use crate::primitives::names::{SEVERITY_HEADER, TIME_HEADER, is_reserved};
use crate::record::json::{Encoder, Style};
use crate::record::value::{Fields, FieldsBuf, Value};
use crate::record::{Entry, line};

pub(crate) static FILE: Scheme = scheme("file");
pub(crate) static STDOUT: Scheme = scheme("stdout");
pub(crate) static STDERR: Scheme = scheme("stderr");

const RESET: &str = "\x1b[0m";

const fn scheme(name: &'static str) -> Scheme {
    Scheme {
        name,
        protocol: "lines",
        ports: [0, 0],
        routing: Routing::AnyServer,
        is_numbered: false,
        acknowledgement_deadline: Duration::from_secs(30),
        is_serial: true,
        makes_documents: false,
        dated: None,
        connect: |_| Box::new(|_| Err(Broken("a local output has no connections".to_owned()))),
    }
}

/// Formats records as lines of text or JSON for the local outputs.
pub(crate) struct Renderer {
    /// The JSON style and its encoder, or `None` if the output is plain text.
    json: Option<(Style, Encoder)>,
    has_colour: bool,
    surroundings: Surroundings,
    fields: FieldsBuf,
    document: Vec<u8>,
}

/// Caches the parts of a plain-text line that surround the message: the timestamp and severity
/// before it, and the attributes after it. Consecutive records often have the same values, so this
/// text can be reused.
#[derive(Default)]
struct Surroundings {
    before: String,
    after: String,
    /// The encoded Kafka headers of the record that this cache was rendered from. The cached
    /// severity and attributes can be reused only for a record with identical headers.
    headers: Vec<u8>,
    has_key: bool,
    timestamp_ms: Option<i64>,
    timestamp: String,
}

impl Surroundings {
    #[inline]
    fn fits(&self, record: &RecordView<'_>) -> bool {
        self.timestamp_ms == Some(record.timestamp_ms)
            && (!self.has_key && record.key.is_none())
            && self.headers == record.headers().as_bytes()
    }

    fn render(&mut self, record: &RecordView<'_>, has_colour: bool) {
        let (severity, nanos, attributes) = parts(record);
        if self.timestamp_ms.replace(record.timestamp_ms) != Some(record.timestamp_ms) {
            self.timestamp = UtcMillis(record.timestamp_ms).to_string();
        }
        record.headers().as_bytes().clone_into(&mut self.headers);
        self.has_key = record.key.is_some();
        self.before.clear();
        match nanos {
            Some(nanos) => _ = write!(self.before, "{}", UtcNanos(nanos)),
            None => self.before.push_str(&self.timestamp),
        }
        let severity = severity.unwrap_or_default();
        match has_colour.then(|| colour(severity)).flatten() {
            Some(colour) => self.before.extend([" ", colour, &line::plain(severity), RESET]),
            None => line::append_part(&mut self.before, severity),
        }
        self.after.clear();
        line::append_attributes(&mut self.after, attributes);
    }
}

impl Renderer {
    /// Creates a renderer that writes JSON in `style`, or plain text if `style` is `None`.
    pub(crate) fn new(style: Option<Style>, has_colour: bool) -> Self {
        let json = style.map(|style| (style, Encoder::new(style)));
        let (fields, document) = (FieldsBuf::unbounded(), Vec::new());
        Self { json, has_colour, surroundings: Surroundings::default(), fields, document }
    }

    /// Appends `record` to `out` as one line of plain text or JSON.
    ///
    /// For JSON output, a record's value that is already a suitable JSON document is used as the
    /// line. Any other record is encoded as JSON first. Setting `is_own` skips that check: the
    /// caller guarantees that the value is JSON in the `Style` that was passed to `new`.
    pub(crate) fn append(&mut self, out: &mut Vec<u8>, record: &RecordView<'_>, is_own: bool) {
        let value = record.value.unwrap_or_default();
        match &mut self.json {
            None => self.append_text(out, record),
            Some((style, _)) if is_own || is_document(value, *style, &mut self.fields) => {
                append_json(out, value);
            }
            Some((_, encoder)) => {
                let (severity, nanos, attributes) = parts(record);
                self.fields.clear();
                for (name, value) in attributes.filter(|(name, _)| !is_reserved(name)) {
                    self.fields.push(name, Value::String(value.unwrap_or_default()));
                }
                let millis = u64::try_from(record.timestamp_ms).unwrap_or(0);
                let nanos = nanos.unwrap_or(millis.saturating_mul(1_000_000));
                let (fields, resource) = (self.fields.fields(), Fields::default());
                let entry = Entry { nanos, severity, text: value, fields, resource };
                self.document.clear();
                encoder.write(&mut self.document, &entry);
                append_json(out, &self.document);
            }
        }
        out.push(b'\n');
    }

    fn append_text(&mut self, out: &mut Vec<u8>, record: &RecordView<'_>) {
        if !self.surroundings.fits(record) {
            self.surroundings.render(record, self.has_colour);
        }
        out.extend_from_slice(self.surroundings.before.as_bytes());
        let message = line::without_line_ending(record.value.unwrap_or_default());
        if !message.is_empty() {
            out.push(b' ');
            match line::is_printable_ascii(message) {
                true => out.extend_from_slice(message),
                false => out.extend_from_slice(line::plain(message).as_bytes()),
            }
        }
        out.extend_from_slice(self.surroundings.after.as_bytes());
    }
}

type Attribute<'a> = (&'a [u8], Option<&'a [u8]>);

/// Splits a record into its severity, its Unix time in nanoseconds if it has a time header, and its
/// attributes, which include its key.
///
/// Only leading headers count as the severity and time. A later header with one of those names is
/// an ordinary attribute.
fn parts<'a>(
    record: &RecordView<'a>,
) -> (Option<&'a [u8]>, Option<u64>, impl Iterator<Item = Attribute<'a>>) {
    let mut headers = record.headers().filter(|(name, _)| !is_reserved(name)).peekable();
    let severity = headers.next_if(|(name, _)| *name == SEVERITY_HEADER).and_then(|it| it.1);
    let nanos_of = |(name, digits): &Attribute<'_>| {
        let nanos: u64 =
            str::from_utf8(digits.filter(|_| *name == TIME_HEADER)?).ok()?.parse().ok()?;
        ((nanos / 1_000_000).cast_signed() == record.timestamp_ms).then_some(nanos)
    };
    let nanos = headers.peek().and_then(nanos_of);
    headers.next_if(|_| nanos.is_some());
    let key = record.key.map(|key| (&b"key"[..], Some(key)));
    (severity, nanos, key.into_iter().chain(headers))
}

fn colour(severity: &[u8]) -> Option<&'static str> {
    match severity {
        b"TRACE" => Some("\x1b[2m"),
        b"DEBUG" => Some("\x1b[36m"),
        b"INFO" => Some("\x1b[32m"),
        b"WARN" => Some("\x1b[33m"),
        b"ERROR" => Some("\x1b[31m"),
        b"FATAL" => Some("\x1b[1;31m"),
        _ => None,
    }
}

/// Whether `value` is a JSON object that can be written unchanged. It must have the timestamp field
/// of `style`, unless `style.passthrough` is set. `members` is a scratch buffer.
fn is_document(value: &[u8], style: Style, members: &mut FieldsBuf) -> bool {
    members.clear();
    members.push_json_members(value)
        && (style.passthrough || members.fields().get(style.schema.names().time).is_some())
}

/// Appends `json`, which must be valid JSON, so that it stays on one line and cannot control a
/// terminal. ASCII characters below the space become spaces, and other terminal control characters
/// become `\u` escapes.
fn append_json(out: &mut Vec<u8>, json: &[u8]) {
    if line::is_printable_ascii(json) {
        return out.extend_from_slice(json);
    }
    for character in String::from_utf8_lossy(json).chars() {
        match character {
            // These can only be white space between tokens.
            '\0'..' ' => out.push(b' '),
            _ if line::controls_terminal(character) => {
                let _infallible = write!(out, "\\u{:04x}", u32::from(character));
            }
            _ => out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Builder, Compressor, DecompressedBatch, Record};
    use crate::primitives::ids::{BatchIdentity, InstanceId};
    use crate::record::json::Schema;

    fn render(renderer: Renderer, value: &str, headers: &[(&str, &str)]) -> String {
        render_all(renderer, value, &[(5, None, headers)])
    }

    type Surrounding<'a> = (i64, Option<&'a str>, &'a [(&'a str, &'a str)]);

    fn render_all(mut renderer: Renderer, value: &str, records: &[Surrounding<'_>]) -> String {
        let (mut builder, mut body, mut out) = (Builder::default(), Vec::new(), Vec::new());
        for &(timestamp_ms, key, headers) in records {
            let headers = headers.iter().map(|it| (it.0.as_bytes(), Some(it.1.as_bytes())));
            let (key, value) = (key.map(str::as_bytes), Some(value.as_bytes()));
            builder.push(&Record { timestamp_ms, key, value, headers });
        }
        let (instance, record_count) = (InstanceId([7; 16]), builder.record_count());
        let identity = BatchIdentity { instance, batch: 0, first_record: 0, record_count };
        let sealed = builder.seal(&identity, &mut Compressor::none(), &mut body).unwrap();
        for record in DecompressedBatch::new(&sealed.header, &body).unwrap().records() {
            renderer.append(&mut out, &record.unwrap(), false);
        }
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_line_does_not_depend_on_the_record_before_it() {
        let headers = [&[("severity", "INFO")][..], &[("severity", "INFO"), ("user", "ada")], &[]];
        let rng = &mut fastrand::Rng::with_seed(1);
        let records = Vec::from_iter((0..200).map(|_| {
            (
                rng.i64(5..7),
                [None, None, Some("a"), Some("b")][rng.usize(..4)],
                headers[rng.usize(..3)],
            )
        }));
        let text = |records: &[_]| render_all(Renderer::new(None, false), "message", records);
        assert_eq!(text(&records), String::from_iter(records.chunks(1).map(text)));
    }

    #[test]
    fn only_the_severity_has_colour_and_a_message_cannot_forge_a_line() {
        let headers = [("severity", "WARN"), ("time_ns", "5000001"), ("severity", "x\x1b")];
        assert_eq!(
            render(Renderer::new(None, true), "a\n1970 ERROR b\u{2028}\x1b[2J", &headers),
            "1970-01-01T00:00:00.005000001Z \x1b[33mWARN\x1b[0m \
             a\\n1970 ERROR b\\u{2028}\\u{1b}[2J severity=\"x\\u{1b}\"\n"
        );
    }

    #[test]
    fn a_json_line_is_one_object_whatever_format_the_spool_has() {
        let style = Style { schema: Schema::Plain, ..Style::default() };
        let json = |value| render(Renderer::new(Some(style), true), value, &[("severity", "INFO")]);
        assert_eq!(
            json("{\"time_ns\":1,\n\"m\":\"é\u{9b}\u{7f}\u{2029}\"}"),
            "{\"time_ns\":1, \"m\":\"é\\u009b\\u007f\\u2029\"}\n"
        );
        assert_eq!(
            json("{\"time_ns\":"),
            "{\"time_ns\":5000000,\"severity\":\"INFO\",\"message\":\"{\\\"time_ns\\\":\"}\n"
        );
    }
}
