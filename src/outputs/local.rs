//! The local outputs: their schemes, and a stored record as a line of text or JSON.
//!
//! Invariant: a record is exactly one line, and nothing in it can control a terminal.

use std::fmt::Write as _;
use std::time::Duration;

use crate::batch::RecordView;
use crate::common::clock::{UtcMillis, UtcNanos};
use crate::common::names::{SEVERITY_HEADER, TIME_HEADER, is_reserved};
use crate::outputs::session::{Broken, Routing, Scheme};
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
        routing: Routing::AnyLane,
        is_numbered: false,
        acknowledgement_deadline: Duration::from_secs(30),
        is_serial: true,
        makes_documents: false,
        dated: None,
        connect: |_| Box::new(|_| Err(Broken("a local output has no connections".to_owned()))),
    }
}

/// Turns records into lines.
pub(crate) struct Renderer {
    /// `None` for text.
    json: Option<(Style, Encoder)>,
    has_colour: bool,
    /// The last timestamp and its text, which consecutive records mostly share.
    time: (Option<i64>, String),
    fields: FieldsBuf,
    document: Vec<u8>,
}

impl Renderer {
    /// Writes JSON in `style`, or else text.
    pub(crate) fn new(style: Option<Style>, has_colour: bool) -> Self {
        let json = style.map(|style| (style, Encoder::new(style)));
        let (fields, document) = (FieldsBuf::unbounded(), Vec::new());
        Self { json, has_colour, time: Default::default(), fields, document }
    }

    /// Appends one line. Unless the record `is_own`, it may have been stored in another format.
    pub(crate) fn append(&mut self, out: &mut String, record: &RecordView<'_>, is_own: bool) {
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
        out.push('\n');
    }

    fn append_text(&mut self, out: &mut String, record: &RecordView<'_>) {
        let (severity, nanos, attributes) = parts(record);
        let (time_ms, time) = &mut self.time;
        if let Some(nanos) = nanos {
            let _infallible = write!(out, "{}", UtcNanos(nanos));
        } else {
            if time_ms.replace(record.timestamp_ms) != Some(record.timestamp_ms) {
                *time = UtcMillis(record.timestamp_ms).to_string();
            }
            out.push_str(time);
        }
        let severity = severity.unwrap_or_default();
        match self.has_colour.then(|| colour(severity)).flatten() {
            Some(colour) => out.extend([" ", colour, &line::plain(severity), RESET]),
            None => line::append_part(out, severity),
        }
        line::append_message(out, record.value.unwrap_or_default(), attributes);
    }
}

type Attribute<'a> = (&'a [u8], Option<&'a [u8]>);

/// A record's severity, its time in nanoseconds if it has that, and its key and attributes.
/// logdrive's own headers come first, so an attribute may have the same name.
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

/// Whether a value is a JSON object that `style` could have produced.
fn is_document(value: &[u8], style: Style, members: &mut FieldsBuf) -> bool {
    members.clear();
    members.push_json_members(value)
        && (style.passthrough || members.fields().get(style.schema.names().time).is_some())
}

/// Appends valid JSON without the characters that JSON allows and a line must not have.
fn append_json(out: &mut String, json: &[u8]) {
    if let Some(text) = line::printable_ascii(json) {
        return out.push_str(text);
    }
    for character in String::from_utf8_lossy(json).chars() {
        match character {
            // These can only be white space between tokens.
            '\0'..' ' => out.push(' '),
            _ if line::steers(character) => _ = write!(out, "\\u{:04x}", u32::from(character)),
            _ => out.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Builder, Compressor, Record, Unpacked};
    use crate::common::ids::{BatchIdentity, InstanceId};
    use crate::record::json::Schema;

    fn render(mut renderer: Renderer, value: &str, headers: &[(&str, &str)]) -> String {
        let (mut builder, mut body, mut out) = (Builder::default(), Vec::new(), String::new());
        let headers = headers.iter().map(|(name, text)| (name.as_bytes(), Some(text.as_bytes())));
        let value = Some(value.as_bytes());
        builder.push(&Record { timestamp_ms: 5, key: None, value, headers });
        let instance = InstanceId([7; 16]);
        let identity = BatchIdentity { instance, batch: 0, first_record: 0, record_count: 1 };
        let sealed = builder.seal(&identity, &mut Compressor::none(), &mut body).unwrap();
        let batch = Unpacked::new(&sealed.header, &body).unwrap();
        renderer.append(&mut out, &batch.records().next().unwrap().unwrap(), false);
        out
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
