//! Container logs: the runtime wraps each line, splits long ones and interleaves two streams.
//!
//! ```text
//! CRI     2026-12-23T10:00:00.123456789Z stdout F a line        (P instead of F: partial)
//! Docker  {"log":"a line\n","stream":"stdout","time":"2026-12-23T10:00:00.123456789Z"}
//! ```
//!
//! The lines of each stream are grouped like those of a pipe, with the runtime's times as their
//! arrival times. A record keeps that time, unless it has a JSON time field or `timestamp` is set.
//! A container rarely has the sidecar's zone, so a time without one is used only within 10 minutes
//! of the runtime's, or with `timezone` or a format.
//!
//! A checkpoint is one offset, so it must not fall inside a record of either stream. Records are
//! therefore emitted in sequences that no other record overlaps.

use std::ops::Range;
use std::time::Duration;

use logdrive::internals::cli::time::parse_rfc3339;
use logdrive::internals::cli::util::sort;
use memchr::memchr_iter;

use crate::parser::Format;
use crate::parser::burst::{LabelSearch, PAUSE_MIN};
use crate::parser::json::{MemberReader, Members, Value};
use crate::parser::lines::{Splitter, without_line_ending};
use crate::parser::multiline::{Continuation, Multiline};
use crate::parser::terminal::{self, Position};
use crate::parser::time::{SECOND, fraction};

pub(crate) const STREAMS: [&str; 2] = ["stdout", "stderr"];
/// The number of lines sampled to decide whether a file at an unknown path is a container log.
const SAMPLE_LINES: usize = 8;
/// The length of `2026-12-23T10:00:00`.
const SECOND_BYTES: usize = 19;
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

/// What [`parse_entry`] reuses from one entry to the next.
#[derive(Debug, Default)]
pub(crate) struct Scratch {
    /// The unescaped text of a Docker entry.
    text: Vec<u8>,
    times: Times,
}

/// Parses the times of entries. In a busy log, only the fraction differs from the last one.
#[derive(Debug, Default)]
struct Times {
    /// The last time in UTC without its fraction, as text and in nanoseconds.
    second: Option<([u8; SECOND_BYTES], u64)>,
}

impl Times {
    fn parse(&mut self, text: &[u8]) -> Option<u64> {
        let (second, rest) = text.split_first_chunk()?;
        let ([b'.', ..], (nanos, b"Z")) = (rest, fraction(rest)) else {
            return parse_rfc3339(text);
        };

        if self.second.is_none_or(|(known, _)| known != *second) {
            self.second = Some((*second, parse_rfc3339(text)? / SECOND * SECOND));
        }
        self.second?.1.checked_add(nanos.unsigned_abs().into())
    }
}

/// A line of one stream, from one or more entries.
#[derive(Debug)]
struct Line {
    /// As in [`Joined`].
    envelope: Envelope,
    span: Range<usize>,
    /// Its offset in the stream's text.
    start: usize,
    /// Whether a reader of the live stream would have shipped the record before it by then.
    is_after_timeout: bool,
}

/// What a program has printed to one stream.
#[derive(Debug, Default)]
struct Stream {
    text: Vec<u8>,
    lines: Vec<Line>,
    /// The offsets in `text` of the lines that have followed a pause.
    pauses: Vec<usize>,
    last_time: Option<u64>,
}

impl Stream {
    fn clear(&mut self) {
        self.text.clear();
        self.lines.clear();
        self.pauses.clear();
        self.last_time = None;
    }

    /// Adds the entry at `span` of the input.
    fn add(&mut self, envelope: Envelope, printed: &[u8], span: Range<usize>, format: &Format) {
        let times = self.last_time.zip(envelope.time);
        let pause = Duration::from_nanos(times.map_or(0, |(last, now)| now.saturating_sub(last)));
        self.last_time = envelope.time;

        let start = self.text.len();
        self.text.extend_from_slice(printed);
        if !envelope.is_partial {
            self.text.push(b'\n');
        }

        if let Some(line) = self.lines.last_mut().filter(|line| line.envelope.is_partial) {
            line.span.end = span.end;
            line.envelope.is_partial = envelope.is_partial;
            return;
        }

        if pause >= PAUSE_MIN {
            self.pauses.push(start);
        }
        // A pattern is certain, however late a line is.
        let is_after_timeout =
            pause >= format.flush_timeout && matches!(format.records, Multiline::Traces);
        self.lines.push(Line { envelope, span, start, is_after_timeout });
    }

    /// Groups the lines, and appends their records. `resumed` applies to the first.
    fn join(
        &mut self,
        format: &Format,
        mut resumed: Option<Continuation>,
        clean: &mut Vec<u8>,
        records: &mut Vec<Joined>,
    ) {
        let Self { text, lines, pauses, .. } = self;
        let cleans = format.strips_escapes && terminal::has_controls(text);
        // A long record is split into parts when it is emitted.
        let mut splitter = Splitter {
            format,
            bytes_max: usize::MAX,
            cleans,
            clean,
            pauses: Some(pauses),
            labels: LabelSearch::default(),
        };

        let text_bytes = text.len();
        let start_of = |index: usize| lines.get(index).map_or(text_bytes, |line| line.start);
        let mut next = 0;
        for run in lines.chunk_by(|_, line| !line.is_after_timeout) {
            let run_end = next + run.len();
            while next < run_end {
                let first = &lines[next];
                let rest = &text[first.start..start_of(run_end)];
                let (length, continuation) = splitter.measure(rest, first.start, resumed.take());

                let is_inside = |line: &&Line| line.start < first.start + length;
                next += 1 + lines[next + 1..run_end].iter().take_while(is_inside).count();
                let last = &lines[next - 1];

                let mut range = first.start..start_of(next);
                if cleans {
                    let shown =
                        terminal::clean(&text[range.clone()], Position::First, splitter.clean);
                    range.end = range.start + shown.len();
                    text[range.clone()].copy_from_slice(shown);
                }

                let is_partial = last.envelope.is_partial;
                let may_grow = is_partial || continuation != Continuation::Nothing;
                records.push(Joined {
                    envelope: Envelope { is_partial, ..first.envelope },
                    span: first.span.start..last.span.end,
                    is_open: may_grow && next == lines.len(),
                    continuation,
                    is_cut: false,
                    text: range,
                });
            }
        }
    }
}

/// Returns whether `input` looks like a CRI or Docker log. It may start with damaged lines.
///
/// A plain text log may quote a container entry. If the first entry comes after the second line,
/// all later sampled lines must therefore be entries too, unless `is_expected` returns true because
/// the file has the path of a container log.
pub(crate) fn is_log(input: &[u8], is_expected: impl Fn() -> bool, scratch: &mut Scratch) -> bool {
    let mut start = 0;
    let mut entries = memchr_iter(b'\n', input).map(|end| {
        let entry = &input[start..end];
        start = end + 1;
        parse_entry(entry, scratch).is_some()
    });

    let mut sample = entries.by_ref().take(SAMPLE_LINES);
    match sample.position(|is_entry| is_entry) {
        Some(first) => first < 2 || sample.all(|is_entry| is_entry) || is_expected(),
        None => is_expected() && entries.any(|is_entry| is_entry),
    }
}

/// Joins the entries of a CRI or Docker log into records: the pieces of a long line, and the lines
/// of a multiline record. Its buffers are reused between calls.
#[derive(Debug, Default)]
pub(crate) struct Joiner {
    /// The records that the last `join` found, ordered by where they start in the input.
    pub(crate) records: Vec<Joined>,
    streams: [Stream; 2],
    scratch: Scratch,
    clean: Vec<u8>,
}

impl Joiner {
    /// Parses the container log entries in `input` and joins them into `self.records`, replacing
    /// its content. A last entry without a line feed is included only if `is_last` is true.
    ///
    /// `resumed` has [`Joined::continuation`] for each stream that begins inside a record.
    pub(crate) fn join(
        &mut self,
        input: &[u8],
        format: &Format,
        resumed: [Option<Continuation>; 2],
        is_last: bool,
    ) {
        self.records.clear();
        for stream in &mut self.streams {
            stream.clear();
        }

        let unterminated = (is_last && !input.ends_with(b"\n")).then_some(input.len());
        let mut start = 0;
        for end in memchr_iter(b'\n', input).map(|at| at + 1).chain(unterminated) {
            let entry = &input[start..end];
            let entry = entry.strip_suffix(b"\n").unwrap_or(entry);
            let (envelope, printed) =
                parse_entry(entry, &mut self.scratch).unwrap_or((Envelope::default(), entry));

            self.streams[envelope.stream].add(envelope, printed, start..end, format);
            start = end;
        }

        for (stream, resumed) in self.streams.iter_mut().zip(resumed) {
            stream.join(format, resumed, &mut self.clean, &mut self.records);
        }
        sort::by_key(&mut self.records, |record| record.span.start);
    }

    pub(crate) fn text(&self, record: &Joined) -> &[u8] {
        &self.streams[record.envelope.stream].text[record.text.clone()]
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

/// Returns whether `input` looks like the start of a CRI or Docker log entry whose line feed has
/// not been written yet.
pub(crate) fn is_unfinished(input: &[u8]) -> bool {
    memchr::memchr(b'\n', input).is_none()
        && (input.starts_with(DOCKER_START) || parse_cri(input, &mut Times::default()).is_some())
}

/// Parses one CRI or Docker entry into its envelope and text.
pub(crate) fn parse_entry<'a>(
    entry: &'a [u8],
    scratch: &'a mut Scratch,
) -> Option<(Envelope, &'a [u8])> {
    // A power failure may leave NULs before the next entry.
    let entry = &entry[entry.iter().position(|byte| *byte != 0)?..];
    let (envelope, text) = if entry.starts_with(DOCKER_START) {
        parse_docker(entry, &mut scratch.text, &mut scratch.times)?
    } else {
        parse_cri(entry, &mut scratch.times)?
    };
    let text = if envelope.is_partial { text } else { without_line_ending(text) };
    Some((envelope, text))
}

fn stream_index(name: &[u8]) -> Option<usize> {
    STREAMS.iter().position(|stream| stream.as_bytes() == name)
}

fn parse_cri<'a>(entry: &'a [u8], times: &mut Times) -> Option<(Envelope, &'a [u8])> {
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

    let time = Some(times.parse(time)?);
    let envelope = Envelope { time, stream, is_partial, has_labels: false };
    Some((envelope, fields.next().unwrap_or_default()))
}

fn parse_docker<'a>(
    entry: &[u8],
    text: &'a mut Vec<u8>,
    times: &mut Times,
) -> Option<(Envelope, &'a [u8])> {
    text.clear();
    let mut stream = None;
    let mut time = None;
    let mut has_labels = false;
    let mut members = Members::of(entry)?;
    for (name, value) in &mut members {
        match (name, value) {
            (b"log", Value::Plain(_) | Value::Escaped(_)) => value.write(text),
            (b"stream", _) => stream = stream_index(value.raw()),
            (b"time", _) => time = times.parse(value.raw()),
            (b"attrs", _) => has_labels = true,
            // An application's own JSON: unwrapping would drop this field.
            _ => return None,
        }
    }

    let is_partial = !text.ends_with(b"\n");
    let envelope = Envelope { time: Some(time?), stream: stream?, is_partial, has_labels };
    members.is_complete().then_some((envelope, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_parsed_as_if_it_were_the_only_one() {
        let mut times = Times::default();
        for end in
            ["00.5Z", "00.123456789Z", "00Z", "01.1Z", "01.1+01:00", "01.Z", "71.1Z", "01.2Z"]
        {
            let text = format!("2026-12-23T10:00:{end}");
            assert_eq!(times.parse(text.as_bytes()), parse_rfc3339(text.as_bytes()), "{text}");
        }
    }
}
