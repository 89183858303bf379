//! Formats a stored record as a line of text or JSON.
//!
//! Invariant: in our own formats, only the first line of a record does not begin with a tab, and
//! nothing in it can control a terminal. The default line in a file or pipe is exactly one line.
//!
//! The batcher formats the lines of a layout or an adapter, and they are only copied here. The
//! default line, and a layout on a terminal or in a relay, are made from the stored attributes.
//!
//! The rules for users are in the entry of the option `layout`.

mod default_line;
pub(crate) mod foreign_layout;
pub(crate) mod formatter;
pub(crate) mod layout;

use std::io::Write as _;

pub(crate) use formatter::{Event, Formatter, Pattern};
pub(crate) use layout::Layout;

use crate::batch::{Headers, RecordIter, RecordView};
use crate::outputs::local::formatting::{Formatting, LineForm};
use crate::outputs::local::line::default_line::DefaultLine;
use crate::outputs::local::line::formatter::EVENT_TIME;
use crate::outputs::local::lines::Lines;
use crate::primitives::names::{LINE_NAME, SEVERITY_HEADER, TIME_HEADER, VERBATIM, is_reserved};
use crate::primitives::time_format::NANOS_PER_SECOND;
use crate::primitives::zone::Zone;
use crate::record::json::{Encoder, Schema, Style};
use crate::record::value::{Fields, FieldsBuf, Value};
use crate::record::{Entry, line};

const RESET: &str = "\x1b[0m";
/// The attribute that shows a record's key.
const KEY: &[u8] = b"key";
/// How the message of each record that logdrive itself adds begins.
const NOTICE_PREFIX: &[u8] = b"logdrive: ";

/// How the lines of an output look.
#[derive(Clone, Default)]
pub(crate) struct LineStyle {
    /// `None` for text.
    pub(crate) json: Option<Style>,
    pub(crate) layout: Option<Layout>,
    pub(crate) zone: Zone,
    pub(crate) formatting: Formatting,
}

/// What shows the lines.
#[derive(Clone, Copy, Default)]
pub(super) struct Display {
    pub(super) is_terminal: bool,
    pub(super) has_colour: bool,
}

/// Returns whether the environment lets a terminal show colours.
pub fn allows_colour() -> bool {
    let variable = |name: &str| std::env::var_os(name).unwrap_or_default();
    variable("NO_COLOR").is_empty() && variable("TERM") != "dumb"
}

/// Formats records as lines of text or JSON for the local outputs.
pub(super) struct Renderer {
    /// The JSON style and its encoder, or `None` if the output is plain text.
    json: Option<(Style, Encoder)>,
    /// The formatter of a layout. Without one, text has the default line.
    formatter: Option<Formatter>,
    formatting: Formatting,
    pid: u32,
    default_line: DefaultLine,
    fields: FieldsBuf,
    document: Vec<u8>,
}

impl Renderer {
    pub(super) fn new(style: LineStyle, display: Display) -> Self {
        let LineStyle { json, layout, zone, formatting } = style;
        let Display { is_terminal, has_colour } = display;
        let layout = layout.or_else(|| is_terminal.then(Layout::for_terminal));
        Self {
            json: json.map(|style| (style, Encoder::new(style))),
            formatter: layout.map(|layout| Formatter::new(layout, &zone, has_colour)),
            formatting,
            pid: std::process::id(),
            default_line: DefaultLine::new(zone),
            fields: FieldsBuf::unbounded(),
            document: Vec::new(),
        }
    }

    /// Appends `record` to `lines`. `is_own` says that this process has encoded it, so that a
    /// finished line or a JSON document needs no check.
    #[inline(always)]
    pub(super) fn append(&mut self, lines: &mut Lines, record: &RecordView<'_>, is_own: bool) {
        let out = &mut lines.bytes;
        let value = record.value.unwrap_or_default();
        let start = out.len();
        let form = if self.json.is_some() { Form::Message } else { form_of(record) };

        match form {
            Form::Verbatim => {
                out.extend_from_slice(value);
                lines.has_verbatim = true;
                self.formatting.note(LineForm::of(value));
                return lines.end_record(record.timestamp_ms);
            }
            _ if value.starts_with(NOTICE_PREFIX) && self.json.is_none() => {
                return self.append_notice(lines, record, is_own);
            }
            Form::Finished if is_own => out.extend_from_slice(value),
            Form::Finished => line::append_finished(out, value),
            Form::Message => self.format(out, record, is_own),
        }

        self.formatting.note(LineForm::of_utf8(&out[start..]));
        out.push(b'\n');
        lines.end_record(record.timestamp_ms);
    }

    pub(super) fn has_layout(&self) -> bool {
        self.formatter.is_some() && self.json.is_none()
    }

    /// Appends the leading `records` as long as they are lines of a layout, which this process must
    /// have made. It is a faster [`Renderer::append`] for the usual record.
    // Out of line, so that this loop is optimized apart from the printer's.
    #[inline(never)]
    pub(super) fn append_finished(&self, lines: &mut Lines, records: &mut RecordIter<'_>) {
        /// The encoded header `logdrive.line` without a value.
        const FINISHED: &[u8] = b"\x1alogdrive.line\x01";
        let mut rest = records.clone();
        let mut last = None;
        loop {
            let mut next = rest.clone();
            let Some((timestamp_ms, line)) = next.next_value_with(FINISHED) else { break };
            if line.starts_with(NOTICE_PREFIX) {
                break;
            }
            lines.bytes.extend_from_slice(line);
            lines.bytes.push(b'\n');
            lines.end_record(timestamp_ms);
            last = Some(line);
            rest = next;
        }

        *records = rest;
        if let Some(line) = last {
            self.formatting.note(LineForm::of_utf8(line));
        }
    }

    /// Appends a record of logdrive's own to a text output, in the form of the lines around it.
    #[cold]
    fn append_notice(&mut self, lines: &mut Lines, record: &RecordView<'_>, is_own: bool) {
        let form = self.formatting.form_of_notice();
        if self.formatting.excludes_notices(form) {
            self.formatting.divert(&record.value.unwrap_or_default()[NOTICE_PREFIX.len()..]);
            lines.has_verbatim = true;
            return lines.end_record(record.timestamp_ms);
        }

        let LineForm { is_json, utf16, .. } = form;
        let mut notice = Vec::new();
        match form_of(record) {
            // The formatter here belongs to a terminal or a relay.
            Form::Message if self.formatter.is_some() => self.format(&mut notice, record, is_own),
            _ if is_json => {
                let json = Some(Style { schema: Schema::Plain, ..Style::default() });
                let style = LineStyle { json, ..LineStyle::default() };
                Self::new(style, Display::default()).format(&mut notice, record, false);
            }
            Form::Message => self.format(&mut notice, record, is_own),
            Form::Finished | Form::Verbatim => {
                line::append_finished(&mut notice, record.value.unwrap_or_default());
            }
        }

        notice.push(b'\n');
        if let Some(order) = utf16 {
            notice = order.encode(&notice);
            lines.has_verbatim = true;
        }
        lines.bytes.extend_from_slice(&notice);
        lines.end_record(record.timestamp_ms);
    }

    /// Appends `record` as text or JSON. A value that is already a suitable JSON document is used
    /// as the line of a JSON output.
    // Out of line, because `append` is always inlined and mostly copies a finished line.
    #[inline(never)]
    fn format(&mut self, out: &mut Vec<u8>, record: &RecordView<'_>, is_own: bool) {
        let value = record.value.unwrap_or_default();
        match &mut self.json {
            None => match &mut self.formatter {
                Some(formatter) => {
                    append_in_layout(out, formatter, record, is_own.then_some(self.pid))
                }
                None => self.default_line.append(out, record),
            },
            Some(_) if is_own => append_json(out, value),
            Some((style, _)) if is_document(&record.message(), *style, &mut self.fields) => {
                append_json(out, &record.message());
            }
            Some((_, encoder)) => {
                let Split { severity, nanos, attributes } = parts(record);
                self.fields.clear();
                for (name, value) in attributes.filter(|(name, _)| !is_reserved(name)) {
                    self.fields.push(name, Value::String(value.unwrap_or_default()));
                }

                let millis = u64::try_from(record.timestamp_ms).unwrap_or(0);
                let nanos = nanos.unwrap_or(millis.saturating_mul(1_000_000));
                let fields = self.fields.fields();
                let resource = Fields::default();
                let entry = Entry { nanos, severity, text: &record.message(), fields, resource };
                self.document.clear();
                encoder.write(&mut self.document, &entry);
                append_json(out, &self.document);
            }
        }
    }
}

/// What the value of a stored record is.
enum Form {
    Message,
    /// The record's text in a layout, without the final newline.
    Finished,
    /// The bytes of a framework's formatter.
    Verbatim,
}

#[inline(always)]
fn form_of(record: &RecordView<'_>) -> Form {
    // A batch's first record begins with other reserved headers.
    for (name, value) in record.headers() {
        if name == LINE_NAME.as_bytes() {
            return if value == Some(VERBATIM) { Form::Verbatim } else { Form::Finished };
        }
        if !is_reserved(name) {
            break;
        }
    }
    Form::Message
}

fn append_in_layout(
    out: &mut Vec<u8>,
    formatter: &mut Formatter,
    record: &RecordView<'_>,
    pid: Option<u32>,
) {
    let Split { severity, nanos: header_nanos, attributes } = parts(record);
    let event_time = attributes.clone().find(|(name, _)| *name == EVENT_TIME.as_bytes());
    let event_nanos = event_time.and_then(|(_, digits)| exact_nanos(record, digits?));
    let nanos = match header_nanos.or(event_nanos) {
        Some(exact) => (exact % NANOS_PER_SECOND) as u32,
        None => record.timestamp_ms.rem_euclid(1000) as u32 * 1_000_000,
    };

    let text = formatter.format(&Event {
        second: record.timestamp_ms.div_euclid(1000),
        nanos,
        shows_nanos: header_nanos.is_some(),
        severity: severity.unwrap_or_default(),
        pid,
        message: record.value.unwrap_or_default(),
        attributes,
    });
    out.extend_from_slice(text);
}

/// Parses a Unix time in nanoseconds. Returns `None` unless it agrees with the record's timestamp.
fn exact_nanos(record: &RecordView<'_>, digits: &[u8]) -> Option<u64> {
    let nanos: u64 = str::from_utf8(digits).ok()?.parse().ok()?;
    ((nanos / 1_000_000).cast_signed() == record.timestamp_ms).then_some(nanos)
}

pub(crate) type Attribute<'a> = (&'a [u8], Option<&'a [u8]>);

/// The headers of a record, by their role.
struct Split<'a, A> {
    severity: Option<&'a [u8]>,
    /// The Unix time in nanoseconds, if the record has a time header.
    nanos: Option<u64>,
    attributes: A,
}

/// Splits a record's headers into its severity, its time and the others.
///
/// Only leading headers count as the severity and time. A later header with one of those names is
/// an ordinary attribute.
#[inline(always)]
fn split_headers<'a>(record: &RecordView<'a>) -> Split<'a, Headers<'a>> {
    let mut headers = record.headers();
    let mut severity = None;
    if let Some((value, rest)) = leading(&headers, SEVERITY_HEADER) {
        severity = value;
        headers = rest;
    }

    if let Some((Some(digits), rest)) = leading(&headers, TIME_HEADER)
        && let Some(nanos) = exact_nanos(record, digits)
    {
        return Split { severity, nanos: Some(nanos), attributes: rest };
    }
    Split { severity, nanos: None, attributes: headers }
}

/// If the first header that is not reserved has this `name`, returns its value and those after it.
#[inline(always)]
fn leading<'a>(headers: &Headers<'a>, name: &[u8]) -> Option<(Option<&'a [u8]>, Headers<'a>)> {
    let mut rest = headers.clone();
    loop {
        let (first, value) = rest.next()?;
        if !is_reserved(first) {
            return (first == name).then_some((value, rest));
        }
    }
}

/// Like [`split_headers`], but returns the attributes, which include the record's key.
fn parts<'a>(record: &RecordView<'a>) -> Split<'a, impl Iterator<Item = Attribute<'a>> + Clone> {
    let Split { severity, nanos, attributes: headers } = split_headers(record);
    let key = record.key.map(|key| (KEY, Some(key)));
    let attributes = key.into_iter().chain(headers.filter(|(name, _)| !is_reserved(name)));
    Split { severity, nanos, attributes }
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
    if line::is_printable(json) {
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
    use crate::outputs::local::Margins;
    use crate::primitives::clock::UtcMillis;
    use crate::primitives::ids::{BatchIdentity, InstanceId};

    fn render(renderer: Renderer, value: &str, headers: &[(&str, &str)]) -> String {
        render_all(renderer, value, &[(5, None, headers)])
    }

    type Surrounding<'a> = (i64, Option<&'a str>, &'a [(&'a str, &'a str)]);

    fn render_all(mut renderer: Renderer, value: &str, records: &[Surrounding<'_>]) -> String {
        let (mut builder, mut body, mut out) = (Builder::default(), Vec::new(), Lines::default());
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
        String::from_utf8(out.bytes).unwrap()
    }

    fn terminal() -> Display {
        Display { is_terminal: true, has_colour: true }
    }

    fn in_layout(pattern: &str, message: &str, headers: &[(&str, &str)]) -> String {
        let style =
            LineStyle { layout: Some(Layout::parse(pattern).unwrap()), ..Default::default() };
        render(Renderer::new(style, Display::default()), message, headers)
    }

    #[test]
    fn a_layout_places_pads_and_cuts_each_value() {
        let headers = [
            ("severity", "WARN"),
            ("time_ns", "5000123"),
            ("logger", "db"),
            ("thread.id", "7"),
            ("thread.name", "main"),
            ("code.file.path", "src/pool.rs"),
            ("code.line.number", "42"),
            ("code.function.name", "take"),
            ("user", "Ada L"),
            ("ms", "731"),
        ];
        for (pattern, expected) in [
            ("{time:%Y-%m-%d %H:%M:%S,%3f} {level:<5}|", "1970-01-01 00:00:00,005 WARN |"),
            ("{time:%T%.9f} [{level:^8}] {level:.1}", "00:00:00.005000123 [  WARN  ] W"),
            ("{time:%H:%M:00}", "00:00:00"),
            ("{time:%H:%M:>6}{logger:4}{line:>4.1}", " 00:00db     4"),
            ("{file}:{line} {function}() {thread} {{{pid}}}", "pool.rs:42 take() main {-}"),
            ("{logger} {thread}: {message} {fields}", "db main: slow user=\"Ada L\" ms=731"),
            ("{field:user}/{field:ms}/{field:none}/{logger}{thread} {fields}", "Ada L/731//dbmain"),
        ] {
            assert_eq!(in_layout(pattern, "slow", &headers), format!("{expected}\n"), "{pattern}");
        }
    }

    #[test]
    fn further_lines_are_indented_and_only_they_begin_with_a_tab() {
        let headers = [("exception.type", "E"), ("exception.stacktrace", "E: x\n\tat main\n")];
        assert_eq!(
            in_layout("{message} {fields}", "\ta\tb\r\n\nINFO forged \x1b[2J\n", &headers),
            "\\ta\tb\n\t\n\tINFO forged \\u{1b}[2J\n\tE: x\n\t\tat main\n"
        );
        assert_eq!(in_layout("{message:.2}|", "a\nb", &[]), "a|\n");
        assert_eq!(in_layout("{field:a}", "", &[("a", "x\ny")]), "x\\ny\n");
    }

    #[test]
    fn a_finished_line_is_copied_but_cannot_pass_for_two_records() {
        let finished = |line| in_layout("{level} {message}", line, &[(LINE_NAME, "")]);
        assert_eq!(finished("é\ta\n\t\tb"), "é\ta\n\t\tb\n");
        assert_eq!(finished("\ta\nb\x1b\n"), "\\ta\n\tb\\u{1b}\n\t\n");
    }

    #[test]
    fn a_verbatim_line_gets_neither_an_escape_nor_a_newline() {
        let line = "\t\x1b[31ma\r\nb";
        assert_eq!(in_layout("{level} {message}", line, &[(LINE_NAME, "verbatim")]), line);
    }

    #[test]
    fn a_notice_becomes_a_warning_where_it_would_corrupt_the_output() {
        let array = Formatting::default();
        array.expect_margins(Margins { header: b"[".into(), ..Margins::default() });
        let null_delimited = Formatting::default();
        null_delimited.note(LineForm::of(b"{}\0"));
        for formatting in [array, null_delimited] {
            let style = LineStyle { formatting: formatting.clone(), ..LineStyle::default() };
            assert_eq!(render(Renderer::new(style, Display::default()), "logdrive: a", &[]), "");
            assert_eq!(formatting.take_diverted(), ["a"]);
        }
    }

    #[test]
    fn a_mistake_in_a_layout_is_named() {
        for (pattern, expected) in [
            ("{time} {levle}", "`{levle}`"),
            ("{level:<x}", "`{level:<x}`"),
            ("{field:}", "`{field:}`"),
            ("{time:%i}", "`{time:%i}`"),
            ("{time:%n}", "control character"),
            ("{message", "matching braces"),
            ("a\nb", "line breaks"),
        ] {
            let error = Layout::parse(pattern).unwrap_err();
            assert!(error.contains(expected), "{pattern}: {error}");
        }
    }

    #[test]
    fn the_default_line_shows_the_offset_of_its_zone() {
        let style = LineStyle { zone: Zone::load("Asia/Kolkata").unwrap(), ..Default::default() };
        assert_eq!(
            render(Renderer::new(style, Display::default()), "a\nb", &[("severity", "INFO")]),
            "1970-01-01T05:30:00.005+05:30 INFO a\\nb\n"
        );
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
        let text = |records: &[_]| {
            render_all(Renderer::new(LineStyle::default(), Display::default()), "message", records)
        };
        assert_eq!(text(&records), String::from_iter(records.chunks(1).map(text)));
    }

    #[test]
    fn the_default_line_equals_that_of_the_general_encoder() {
        let rng = &mut fastrand::Rng::with_seed(1);
        let word = |rng: &mut fastrand::Rng| {
            let mut word = "w".repeat(rng.choice([0, 1, 3, 7, 9, 16, 20, 31, 63, 64]).unwrap());
            let odd = [" ", "=", "\"", "\\", " \\", "\n", "\x7f", "é", "\u{2028}", "logdrive."];
            word.insert_str(rng.usize(..=word.len()), odd.get(rng.usize(..60)).unwrap_or(&""));
            word
        };
        for _ in 0..3000 {
            let pairs = Vec::from_iter((0..rng.usize(..5)).map(|_| [word(rng), word(rng)]));
            let mut headers = vec![("severity", "INFO")];
            headers.extend(pairs.iter().map(|[name, value]| (name.as_str(), value.as_str())));
            let records = [(); 3].map(|()| (rng.i64(-1500..1500), None, &headers[..]));
            let mut expected = String::new();
            for (millis, ..) in records {
                let attributes = pairs.iter().map(|it| (it[0].as_bytes(), Some(it[1].as_bytes())));
                line::append(&mut expected, UtcMillis(millis), Some(b"INFO"), b"text", attributes);
                expected.push('\n');
            }
            let renderer = Renderer::new(LineStyle::default(), Display::default());
            assert_eq!(render_all(renderer, "text", &records), expected);
        }
    }

    #[test]
    fn only_the_severity_has_colour_and_a_message_cannot_forge_a_line() {
        let headers = [("severity", "WARN"), ("time_ns", "5000001"), ("severity", "x\x1b")];
        assert_eq!(
            render(
                Renderer::new(LineStyle::default(), terminal()),
                "a\n1970 ERROR b\u{2028}\x1b[2J",
                &headers
            ),
            "1970-01-01T00:00:00.005000001Z \x1b[33mWARN\x1b[0m \
             a\n\t1970 ERROR b\\u{2028}\\u{1b}[2J severity=\"x\\u{1b}\"\n"
        );
    }

    #[test]
    fn a_json_line_is_one_object_whatever_format_the_spool_has() {
        let json = Some(Style { schema: Schema::Plain, ..Style::default() });
        let style = LineStyle { json, ..LineStyle::default() };
        let json = |value| {
            render(Renderer::new(style.clone(), terminal()), value, &[("severity", "INFO")])
        };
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
