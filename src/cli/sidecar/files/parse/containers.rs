//! Container logs: the runtime wraps each line, splits long ones and interleaves two streams.
//!
//! ```text
//! CRI     2026-12-23T10:00:00.123456789Z stdout F a line        (P instead of F: partial)
//! Docker  {"log":"a line\n","stream":"stdout","time":"2026-12-23T10:00:00.123456789Z"}
//! ```
//!
//! A checkpoint is one offset, so it must not fall inside a record of either stream. Records are
//! therefore emitted in sequences that no other record overlaps.

use std::ops::Range;

use logdrive::internals::cli::time::parse_rfc3339;
use memchr::memchr_iter;

use crate::sidecar::files::parse::Format;
use crate::sidecar::files::parse::json::{MemberReader, Members, Value};
use crate::sidecar::files::parse::lines::without_line_ending;
use crate::sidecar::files::parse::multiline::{Continuation, Trace};
use crate::sidecar::files::parse::terminal::{self, Position};

pub(crate) const STREAMS: [&str; 2] = ["stdout", "stderr"];
/// The number of lines sampled to decide whether a file at an unknown path is a container log.
const SAMPLE_LINES: usize = 8;
const DOCKER_START: &[u8] = b"{\"log\":";

/// The metadata that the container runtime (CRI or Docker) stores with each line of output.
#[derive(Clone, Debug, Default)]
pub(crate) struct Envelope {
    /// Nanoseconds since the epoch.
    pub(crate) time: Option<u64>,
    /// An index into [`STREAMS`].
    pub(crate) stream: usize,
    /// Whether the line continues in the stream's next entry.
    pub(crate) is_partial: bool,
    /// Whether Docker added `attrs`.
    has_labels: bool,
}

/// One record of a container log, joined from one or more entries of either stdout or stderr.
#[derive(Clone, Debug)]
pub(crate) struct Joined {
    /// The container runtime's metadata from the record's first entry, except that `is_partial` is
    /// from its last entry.
    pub(crate) envelope: Envelope,
    /// The input range from the start of the first entry to the end of the last.
    pub(crate) span: Range<usize>,
    /// Whether later entries may still extend it.
    pub(crate) is_open: bool,
    pub(crate) continuation: Continuation,
    /// Whether it was closed only because the buffer is full.
    pub(crate) is_cut: bool,
    text: Range<usize>,
    trace: Trace,
}

impl Joined {
    /// Returns the members of the `attrs` object that Docker added to the record's first entry, if
    /// any. `input` must be the bytes that were passed to `Joiner::join`.
    pub(crate) fn labels<'a>(&self, input: &'a [u8]) -> Option<Members<'a>> {
        if !self.envelope.has_labels {
            return None;
        }
        let entry = &input[self.span.clone()];
        let (_, attrs) = Members::of(entry)?.find(|(name, _)| *name == b"attrs")?;
        Members::of(attrs.raw())
    }
}

/// Joins the entries of a CRI or Docker log into records: the pieces of a long line, and the lines
/// of a multiline record. Its buffers are reused between calls.
#[derive(Debug, Default)]
pub(crate) struct Joiner {
    /// The records that the last `join` found, ordered by where they start in the input.
    pub(crate) records: Vec<Joined>,
    texts: [Vec<u8>; 2],
    line: Vec<u8>,
    clean: Vec<u8>,
}

impl Joiner {
    /// Returns whether `input` looks like a CRI or Docker log. It may start with damaged lines.
    ///
    /// A plain text log may quote a container entry. If the first entry comes after the second
    /// line, all later sampled lines must therefore be entries too, unless `is_expected` returns
    /// true because the file has the path of a container log.
    pub(crate) fn recognizes(&mut self, input: &[u8], is_expected: impl Fn() -> bool) -> bool {
        let mut start = 0;
        let mut entries = memchr_iter(b'\n', input).map(|end| {
            let entry = &input[start..end];
            start = end + 1;
            parse_entry(entry, &mut self.line).is_some()
        });

        let mut sample = entries.by_ref().take(SAMPLE_LINES);
        match sample.position(|is_entry| is_entry) {
            Some(first) => first < 2 || sample.all(|is_entry| is_entry) || is_expected(),
            None => is_expected() && entries.any(|is_entry| is_entry),
        }
    }

    /// Parses the container log entries in `input` and joins them into `self.records`, replacing
    /// its content. A last entry without a line feed is included only if `is_last` is true.
    ///
    /// `resumed` has [`Joined::continuation`] for each stream that begins inside a record.
    pub(crate) fn join(
        &mut self,
        input: &[u8],
        format: &Format,
        mut resumed: [Option<Continuation>; 2],
        is_last: bool,
    ) {
        let records = &format.records;
        self.records.clear();
        for text in &mut self.texts {
            text.clear();
        }

        let unterminated = (is_last && !input.ends_with(b"\n")).then_some(input.len());
        // For each stream, the index of its last record.
        let mut latest = [None::<usize>; 2];
        let mut start = 0;
        for end in memchr_iter(b'\n', input).map(|at| at + 1).chain(unterminated) {
            let span = start..end;
            start = end;
            let entry = &input[span.clone()];
            let entry = entry.strip_suffix(b"\n").unwrap_or(entry);
            let (envelope, printed) =
                parse_entry(entry, &mut self.line).unwrap_or((Envelope::default(), entry));

            let text = &mut self.texts[envelope.stream];
            if let Some(last) = latest[envelope.stream].map(|index| &mut self.records[index]) {
                let line = shown(printed, Position::Later, format, &mut self.clean);
                let was_partial = last.envelope.is_partial;
                if was_partial
                    || records.continues(
                        last.continuation,
                        &mut last.trace,
                        &text[last.text.clone()],
                        line,
                    )
                {
                    if !was_partial {
                        text.push(b'\n');
                    }
                    text.extend_from_slice(line);
                    last.text.end = text.len();
                    last.span.end = end;
                    last.envelope.is_partial = envelope.is_partial;
                    last.is_open =
                        envelope.is_partial || last.continuation != Continuation::Nothing;
                    continue;
                }
                last.is_open = false;
            }

            let line = shown(printed, Position::First, format, &mut self.clean);
            latest[envelope.stream] = Some(self.records.len());
            text.extend_from_slice(line);
            let text = text.len() - line.len()..text.len();
            let continuation =
                resumed[envelope.stream].take().unwrap_or_else(|| records.continuation(line));
            let is_open = envelope.is_partial || continuation != Continuation::Nothing;
            self.records.push(Joined {
                envelope,
                span,
                is_open,
                continuation,
                is_cut: false,
                text,
                trace: Trace::default(),
            });
        }
    }

    pub(crate) fn text(&self, record: &Joined) -> &[u8] {
        &self.texts[record.envelope.stream][record.text.clone()]
    }

    /// Returns the shortest sequence of records from index `first` on that can be emitted, and the
    /// input offset after it. They must be complete, and no later record may start before that
    /// offset, because it becomes the checkpoint. Returns `None` if there is no such sequence yet.
    pub(crate) fn emittable(&self, first: usize) -> Option<(&[Joined], usize)> {
        let records = &self.records[first..];
        let mut end = 0;
        for (index, record) in records.iter().take_while(|record| !record.is_open).enumerate() {
            end = record.span.end.max(end);
            if records.get(index + 1).is_none_or(|next| next.span.start >= end) {
                return Some((&records[..=index], end));
            }
        }
        None
    }
}

/// Cleans the text of an entry if `format` asks for that.
#[inline]
fn shown<'a>(
    text: &'a [u8],
    position: Position,
    format: &Format,
    out: &'a mut Vec<u8>,
) -> &'a [u8] {
    if format.strips_escapes { terminal::clean(text, position, out) } else { text }
}

/// Returns whether `input` looks like the start of a CRI or Docker log entry whose line feed has
/// not been written yet.
pub(crate) fn is_unfinished(input: &[u8]) -> bool {
    memchr::memchr(b'\n', input).is_none()
        && (input.starts_with(DOCKER_START) || parse_cri(input).is_some())
}

/// Parses one CRI or Docker entry into its envelope and text. `scratch` holds unescaped text.
pub(crate) fn parse_entry<'a>(
    entry: &'a [u8],
    scratch: &'a mut Vec<u8>,
) -> Option<(Envelope, &'a [u8])> {
    // A power failure may leave NULs before the next entry.
    let entry = &entry[entry.iter().position(|byte| *byte != 0)?..];
    let (envelope, text) = if entry.starts_with(DOCKER_START) {
        parse_docker(entry, scratch)?
    } else {
        parse_cri(entry)?
    };
    let text = if envelope.is_partial { text } else { without_line_ending(text) };
    Some((envelope, text))
}

fn stream_index(name: &[u8]) -> Option<usize> {
    STREAMS.iter().position(|stream| stream.as_bytes() == name)
}

fn parse_cri(entry: &[u8]) -> Option<(Envelope, &[u8])> {
    // Most lines of other formats differ here.
    if entry.get(10) != Some(&b'T') {
        return None;
    }

    let mut fields = entry.splitn(4, |byte| *byte == b' ');
    let time = fields.next()?;
    let stream = stream_index(fields.next()?)?;
    // Further tags may follow after colons.
    let is_partial = match fields.next()?.split(|byte| *byte == b':').next()? {
        b"P" => true,
        b"F" => false,
        _ => return None,
    };

    let time = Some(parse_rfc3339(time)?);
    let envelope = Envelope { time, stream, is_partial, has_labels: false };
    Some((envelope, fields.next().unwrap_or_default()))
}

fn parse_docker<'a>(entry: &[u8], text: &'a mut Vec<u8>) -> Option<(Envelope, &'a [u8])> {
    text.clear();
    let mut stream = None;
    let mut time = None;
    let mut has_labels = false;
    let mut members = Members::of(entry)?;
    for (name, value) in &mut members {
        match (name, value) {
            (b"log", Value::Plain(_) | Value::Escaped(_)) => value.write(text),
            (b"stream", _) => stream = stream_index(value.raw()),
            (b"time", _) => time = parse_rfc3339(value.raw()),
            (b"attrs", _) => has_labels = true,
            // An application's own JSON: unwrapping would drop this field.
            _ => return None,
        }
    }

    let is_partial = !text.ends_with(b"\n");
    let envelope = Envelope { time: Some(time?), stream: stream?, is_partial, has_labels };
    members.is_complete().then_some((envelope, text))
}
