//! Writes records whose value is the finished line of a file or stream.
//!
//! Such a record has the headers `logdrive.line` and `severity`. The writer only copies its value,
//! so the line stays the same whichever process recovers it.

use std::iter::once;

use crate::batch::builder::append_nullable;
use crate::batch::{Builder, CommonHeaders, Record, RecordHeader, varint};
use crate::outputs::local::line::{Event, Formatter, Pattern};
use crate::pipeline::encode::mapping::resource::Resource;
use crate::pipeline::encode::mapping::{millis, resource, severity_of};
use crate::primitives::names::{LINE_NAME, VERBATIM, is_reserved};
use crate::primitives::time_format::{NANOS_PER_SECOND, TimeFormat};
use crate::record::given_line::GivenLine;
use crate::record::plan::{Compiler, Outline, Plan};
use crate::record::value::{Fields, FieldsBuf};
use crate::record::{RecordView, Severity};

/// Writes the lines of a destination with a `layout`.
#[derive(Debug)]
pub(super) struct Lines {
    formatter: Formatter,
    resource: Resource,
    shows_nanos: bool,
    pid: Option<u32>,
    strings: FieldsBuf,
    headers: [CommonHeaders; Severity::ALL.len()],
}

impl Lines {
    pub(super) fn new(
        formatter: Formatter,
        resource: Resource,
        shows_nanos: bool,
        pid: Option<u32>,
    ) -> Self {
        let strings = FieldsBuf::unbounded();
        Self { formatter, resource, shows_nanos, pid, strings, headers: common_headers() }
    }

    pub(super) fn times(&self) -> &[TimeFormat] {
        self.formatter.times()
    }

    pub(super) fn compile(
        &mut self,
        out: &mut Compiler,
        outline: &Outline,
        severity: Severity,
    ) -> Option<()> {
        self.convert(outline.fields());
        let Self { shows_nanos, pid, .. } = *self;
        let attributes = self.strings.fields();
        self.formatter
            .compile(out, &Pattern { outline, attributes, shows_nanos, severity, pid })?;

        compile_constant_headers(out, headers(severity));
        Some(())
    }

    // Not inlined, so that `RecordMapper::push` stays small for the other formats.
    #[inline(never)]
    pub(super) fn push(
        &mut self,
        builder: &mut Builder,
        record: &RecordView<'_>,
        fields: Fields<'_>,
        nanos: u64,
    ) {
        self.convert(fields);
        let strings = self.strings.fields().pairs().map(|(name, value)| (name, Some(value)));
        let key = record.key.map(|key| (&b"key"[..], Some(key)));
        let line = self.formatter.format(&Event {
            second: (nanos / NANOS_PER_SECOND).cast_signed(),
            nanos: (nanos % NANOS_PER_SECOND) as u32,
            shows_nanos: self.shows_nanos,
            severity: record.severity.name().as_bytes(),
            pid: self.pid,
            message: record.body,
            attributes: key.into_iter().chain(strings.clone()),
        });

        let timestamp_ms = millis(nanos);
        if !resource::has_reserved(fields) {
            return builder.push_plain(
                timestamp_ms,
                None,
                line,
                &self.headers[record.severity as usize],
            );
        }
        // A loss report is a header in every format.
        let headers = headers(record.severity).chain(strings.filter(|it| is_reserved(it.0)));
        builder.push(&Record { timestamp_ms, key: None, value: Some(line), headers });
    }

    /// Sets `strings` to the text of `fields` and of the client's attributes.
    fn convert(&mut self, fields: Fields<'_>) {
        self.strings.clear();
        for (name, value) in fields {
            self.strings.push_as_string(name, value);
        }
        self.resource.add_to(&mut self.strings);
    }
}

/// Writes the lines that the formatter of a logging framework has made, byte for byte.
#[derive(Debug)]
pub(super) struct AdapterLines {
    line: Vec<u8>,
    headers: [CommonHeaders; Severity::ALL.len()],
}

impl AdapterLines {
    pub(super) fn new() -> Self {
        let headers = |severity| CommonHeaders::new(verbatim_headers(severity));
        Self { line: Vec::new(), headers: Severity::ALL.map(headers) }
    }

    /// Compiles the plan for lines that consist of the message of `outline` and `end`.
    #[cold]
    pub(super) fn compile(outline: &Outline, end: &[u8], severity: Severity) -> Option<Plan> {
        let mut out = Compiler::default();
        out.omits_key = true;
        out.message(outline);
        out.constant.extend_from_slice(end);
        compile_constant_headers(&mut out, verbatim_headers(severity));
        out.finish()
    }

    pub(super) fn push(
        &mut self,
        builder: &mut Builder,
        severity: Severity,
        given: GivenLine<'_>,
        nanos: u64,
    ) {
        self.line.clear();
        self.line.extend_from_slice(given.text);
        self.line.extend_from_slice(given.end);
        builder.push_plain(millis(nanos), None, &self.line, &self.headers[severity as usize]);
    }
}

fn headers<'a>(severity: Severity) -> impl Iterator<Item = RecordHeader<'a>> + Clone {
    once((LINE_NAME.as_bytes(), None)).chain(severity_of(severity))
}

fn verbatim_headers<'a>(severity: Severity) -> impl Iterator<Item = RecordHeader<'a>> + Clone {
    once((LINE_NAME.as_bytes(), Some(VERBATIM))).chain(severity_of(severity))
}

/// Ends the value of the plan that `out` is compiling, and appends `headers`.
fn compile_constant_headers<'a>(
    out: &mut Compiler,
    headers: impl Iterator<Item = RecordHeader<'a>> + Clone,
) {
    let count = headers.clone().count();
    out.end_value(count);
    varint::append(&mut out.constant, varint::zigzag_length(count));
    for (name, value) in headers {
        append_nullable(&mut out.constant, Some(name));
        append_nullable(&mut out.constant, value);
    }
}

fn common_headers() -> [CommonHeaders; Severity::ALL.len()] {
    Severity::ALL.map(|severity| CommonHeaders::new(headers(severity)))
}
