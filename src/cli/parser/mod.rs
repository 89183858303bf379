//! Turns any program's output into records. Does no I/O, and allocates nothing per line.
//!
//! [`Parser`] gets lines, with their stream and arrival times if those are known ([`Framing`]). It
//! does not know where they come from, so the same facts always give the same records.
//!
//! | step | modules |
//! |---|---|
//! | get lines | `pipe`, `containers`, `encoding`, `terminal` |
//! | group them | `lines`, `multiline`, `burst`, `diagnostic`, `boxes`, `padding` |
//! | read a record | `emitter`, `severity`, `timestamp`, `time`, `json`, `logfmt`, `exception` |
//! | leave it out | `filter` |
//!
//! An unfinished record is not consumed, so the caller passes its bytes again. [`Progress`] holds
//! the rest of an input's state between calls. The rules for users are in `docs/parsing.md`.
//!
//! In JSON, `time` and `ts` take precedence over `timestamp` if the line has `msg`, or if they
//! directly follow a leading `level`. That is how pino, Bunyan, slog, zap and logrus write them.
//!
//! With a regex or glob, a line that does not match is appended to the current record, provided
//! that this record began with a matching line. That also holds if the record is so long that it is
//! split. If the record has already been shipped, after a timeout or a restart, each of its
//! remaining lines becomes a separate record. The lines of an uncaught exception are joined even
//! then, as with `traces`.

use std::ops::Range;
use std::time::Duration;

use encoding_rs::Encoding;
use logdrive::Severity;
use logdrive::internals::cli::accounting::{Moment, StreamId};
use logdrive::internals::cli::record::Names;
use memchr::memrchr;

mod access;
mod boxes;
mod burst;
pub(crate) mod containers;
mod diagnostic;
pub(crate) mod emitter;
pub(crate) mod encoding;
mod exception;
pub(crate) mod filter;
mod header;
mod json;
mod lines;
mod logfmt;
pub(crate) mod multiline;
pub(crate) mod options;
mod padding;
pub(crate) mod pipe;
pub(crate) mod read_time;
pub(crate) mod severity;
mod strftime;
mod terminal;
pub(crate) mod time;
mod timestamp;

use burst::LabelSearch;
use containers::Joiner;
use emitter::{Attribute, Counts, Emitter, Raw, RecordMeta, Scratch, Sink};
use encoding::Charset;
use filter::Filter;
use lines::Splitter;
use multiline::{Continuation, Multiline};
use read_time::Now;
use time::PreviousTime;
use timestamp::Timestamps;

/// The longest that an unfinished record is held back, as a multiple of `flush_timeout`. It applies
/// to a record that keeps growing, or whose last line is incomplete.
const TIMEOUTS_MAX: u32 = 5;

/// How lines become records.
#[derive(Clone, Debug)]
pub(crate) struct Format {
    pub(crate) stream: StreamId,
    pub(crate) attributes: Vec<(String, Vec<u8>)>,
    /// The severity of records that state none.
    pub(crate) severity: Severity,
    pub(crate) detects_severity: bool,
    pub(crate) filter: Filter,
    pub(crate) records: Multiline,
    pub(crate) flush_timeout: Duration,
    pub(crate) encoding: Option<&'static Encoding>,
    pub(crate) timestamps: Option<Timestamps>,
    pub(crate) parses_json: bool,
    /// Whether logfmt lines are parsed too. Other text is then expected, and not counted.
    pub(crate) parses_logfmt: bool,
    /// Whether the destination keeps types. If not, JSON values stay as they were written.
    pub(crate) sends_types: bool,
    /// Whether the destination must be able to tell the added attributes from a line's own.
    pub(crate) marks_added: bool,
    /// What a destination hides, and the cut of a long record must therefore not divide.
    pub(crate) sensitive: Option<Names>,
    /// The name of an attribute that only the caller may set. A line's field is renamed.
    pub(crate) reserved_name: Option<&'static str>,
    pub(crate) message_field: Option<String>,
    pub(crate) level_field: Option<String>,
    /// Whether to remove escape sequences, and the earlier states of a redrawn line.
    pub(crate) strips_escapes: bool,
}

impl Format {
    /// Returns the encoding and the line ending of `bytes`, whose input starts with `prefix`.
    pub(crate) fn charset(&self, prefix: &[u8], bytes: &[u8]) -> Charset {
        let mut charset = Charset::detect(prefix, bytes, self.encoding);
        if charset.uses_cr && self.strips_escapes {
            charset.uses_cr = !terminal::starts_with_progress(prefix);
        }
        charset
    }
}

/// What is known of the lines of an [`Input`].
#[derive(Clone, Copy)]
pub(crate) enum Framing<'a> {
    /// Only their text.
    Bare,
    /// They belong to `stream`, and have just arrived. `pauses` has the ascending offsets of those
    /// that have begun after a pause (see `burst`).
    Timed { stream: &'static str, pauses: &'a [u64] },
    /// A container runtime has stored each with its stream and time. `resource` describes the
    /// container.
    Entries { resource: &'a [(&'a str, &'a str)] },
}

/// What follows the bytes of an [`Input`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Boundary {
    /// The file has more bytes. If the parser consumes nothing, the caller retries with a larger
    /// input.
    More,
    /// The file has more bytes, but the input already has its maximum size. The parser must consume
    /// something, even if that ends a record early.
    BufferFull,
    /// The current end of a file that may still grow. With `flush`, an unfinished multiline record
    /// is emitted now instead of after `flush_timeout`.
    EndOfFile { flush: bool },
    /// The end of a rotated file whose successor has unread bytes. A container's unfinished record
    /// may continue there, so it stays open however old it is.
    NextFile,
    /// The end of a file that will not grow. Everything is emitted, even a line without a line
    /// ending.
    Final,
}

/// The bytes of one input that are not consumed yet.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub(crate) bytes: &'a [u8],
    /// The number of bytes before them.
    pub(crate) offset: u64,
    pub(crate) charset: Charset,
    pub(crate) framing: Framing<'a>,
    pub(crate) boundary: Boundary,
    /// An attribute for every record, which says where it is from.
    pub(crate) origin: Option<Attribute<'a>>,
    /// Whether all records are filtered out.
    pub(crate) is_excluded: bool,
}

/// What the parser remembers about an input between reads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    streams: [OpenRecord; 2],
    /// When to parse again even if the file has not changed.
    pub(crate) deadline: Option<Moment>,
    /// Whether the file ends with complete container log entries that were held back because their
    /// record is unfinished. After a rotation, the record may continue in the new file.
    pub(crate) may_continue: bool,
    /// The time of the last record. The caller preserves it while the file is idle and across
    /// rotations.
    pub(crate) previous: Option<PreviousTime>,
}

impl Progress {
    /// Returns whether no record is unfinished, so that this state can be discarded, except for the
    /// timestamp in `previous`.
    pub(crate) fn is_idle(&self) -> bool {
        let has_parts = self.streams.iter().any(|open| open.parts > 0);
        self.deadline.is_none() && !self.may_continue && !has_parts
    }
}

#[derive(Clone, Debug, Default)]
struct OpenRecord {
    /// The number of parts of this record that were already emitted, if it is too long for one.
    parts: u32,
    /// If the unread text begins inside a record, which further lines may join that record.
    continuation: Option<Continuation>,
    meta: RecordMeta,
    seen: Option<Seen>,
}

/// What is known of an unfinished record. Its flush timeout is computed from this.
#[derive(Clone, Debug)]
struct Seen {
    /// The record's byte range in the file.
    span: Range<u64>,
    /// When it was first seen.
    opened: Moment,
    /// When it last grew.
    grew: Moment,
}

impl OpenRecord {
    /// Notes that the unfinished record now covers the file range `span`, and returns when it must
    /// be emitted: `timeout` after it last grew, but at most `TIMEOUTS_MAX` timeouts after it was
    /// first seen. With `is_mid_line`, only the latter applies.
    fn due(
        &mut self,
        span: Range<u64>,
        is_mid_line: bool,
        timeout: Duration,
        now: Moment,
    ) -> Moment {
        let (opened, grew) = match self.seen.take() {
            Some(seen) if seen.span == span => (seen.opened, seen.grew),
            Some(seen) if seen.span.start == span.start => (seen.opened, now),
            _ => (now, now),
        };
        self.seen = Some(Seen { span, opened, grew });

        let latest = opened.after(timeout * TIMEOUTS_MAX);
        if is_mid_line { latest } else { latest.min(grew.after(timeout)) }
    }
}

/// Parses any number of inputs, reusing its buffers.
#[derive(Debug, Default)]
pub(crate) struct Parser {
    record_bytes_max: usize,
    decoded: Vec<u8>,
    clean: Vec<u8>,
    /// The pauses of [`Framing::Timed`], as offsets in the decoded text.
    pauses: Vec<usize>,
    joiner: Joiner,
    scratch: Scratch,
    pub(crate) counts: Counts,
}

impl Parser {
    pub(crate) fn new(record_bytes_max: usize) -> Self {
        Self { record_bytes_max, ..Self::default() }
    }

    /// Returns the largest input that the parser needs to make progress, in bytes. It has room for
    /// a record of the maximum size and the next line, even in UTF-16.
    pub(crate) fn input_bytes_max(&self) -> usize {
        (4 * self.record_bytes_max + 64).max(256 << 10)
    }

    /// Forgets the names of earlier JSON lines. Call this before an input with another format or
    /// other attributes.
    pub(crate) fn change_input(&mut self) {
        self.scratch.reset();
    }

    /// Emits the complete records of `input` until `sink` is full. Returns the bytes consumed.
    pub(crate) fn parse(
        &mut self,
        input: Input<'_>,
        format: &Format,
        progress: &mut Progress,
        sink: &mut dyn Sink,
        now: Now,
    ) -> usize {
        let charset = input.charset;
        let bom = if input.offset == 0 { charset.bom_bytes.min(input.bytes.len()) } else { 0 };
        let input =
            Input { offset: input.offset + bom as u64, bytes: &input.bytes[bom..], ..input };

        let has_pauses = self.locate_pauses(input);
        let text =
            charset.decode(input.bytes, input.boundary == Boundary::Final, &mut self.decoded);

        let fixed = format.attributes.iter().map(|(name, value)| (name.as_str(), value.as_slice()));
        let emitter = Emitter {
            format,
            common: input.origin.into_iter().chain(fixed).collect(),
            is_excluded: input.is_excluded,
            bytes_max: self.record_bytes_max,
            now: now.wall,
            previous: progress.previous,
            lookahead: text,
            scratch: &mut self.scratch,
            counts: &mut self.counts,
            sink,
        };

        progress.deadline = None;
        progress.may_continue = false;
        let splitter = Splitter {
            format,
            bytes_max: self.record_bytes_max,
            cleans: format.strips_escapes && terminal::has_controls(text),
            clean: &mut self.clean,
            pauses: has_pauses.then_some(&self.pauses),
            labels: LabelSearch::default(),
        };
        let mut pass = Pass { input, text, splitter, emitter, progress, now: now.moment };
        let consumed = match input.framing {
            Framing::Entries { resource } => pass.container(&mut self.joiner, resource),
            Framing::Bare | Framing::Timed { .. } => pass.plain(),
        };

        pass.progress.previous = pass.emitter.previous;
        bom + charset.encoded_length(input.bytes, &text[..consumed])
    }

    /// Fills `self.pauses`. Returns whether the pauses of `input` are known.
    fn locate_pauses(&mut self, input: Input<'_>) -> bool {
        let Framing::Timed { pauses, .. } = input.framing else { return false };
        self.pauses.clear();

        let (mut start, mut decoded_bytes) = (0, 0);
        for pause in pauses {
            let end = pause.saturating_sub(input.offset) as usize;
            let lines = &input.bytes[start..end];
            decoded_bytes += input.charset.decode(lines, false, &mut self.decoded).len();
            self.pauses.push(decoded_bytes);
            start = end;
        }
        true
    }
}

/// The state of one call of [`Parser::parse`]. The methods that emit records return the number of
/// bytes of `text` that they consumed.
struct Pass<'a> {
    input: Input<'a>,
    text: &'a [u8],
    splitter: Splitter<'a>,
    emitter: Emitter<'a>,
    progress: &'a mut Progress,
    now: Moment,
}

impl<'a> Pass<'a> {
    fn plain(&mut self) -> usize {
        let text = self.text;
        let mut consumed = self.split(0..text.len(), self.input.boundary == Boundary::Final);
        if !self.has_caught_up() {
            return consumed;
        }

        // Complete lines time out. An unterminated one waits for its end.
        if let Some(last) = memrchr(b'\n', &text[consumed..]) {
            let lines = consumed..consumed + last + 1;
            let is_mid_line = matches!(text[lines.end..], [b' ' | b'\t', ..]);
            if !self.is_text_due(lines.clone(), is_mid_line) {
                return consumed;
            }
            consumed += self.split(lines, true);
        }

        // But a progress bar may never end.
        let is_redrawn = self.splitter.cleans && text[consumed..].contains(&b'\r');
        if is_redrawn && self.is_text_due(consumed..text.len(), true) {
            consumed += self.split(consumed..text.len(), true);
        }
        consumed
    }

    fn is_text_due(&mut self, span: Range<usize>, is_mid_line: bool) -> bool {
        let before = self.input.charset.encoded_length(self.input.bytes, &self.text[..span.start]);
        let start = self.input.offset + before as u64;
        self.is_due(0, start..start + span.len() as u64, is_mid_line)
    }

    fn has_caught_up(&self) -> bool {
        matches!(self.input.boundary, Boundary::EndOfFile { .. }) && !self.emitter.sink.is_full()
    }

    fn split(&mut self, span: Range<usize>, flush: bool) -> usize {
        let OpenRecord { parts, continuation, meta, .. } = &mut self.progress.streams[0];
        let (stream, time) = match self.input.framing {
            Framing::Timed { stream, .. } => (Some(stream), Some(self.emitter.now)),
            Framing::Bare | Framing::Entries { .. } => (None, None),
        };

        self.splitter.split(self.text, span, flush, parts, continuation, |text, whole, part| {
            self.emitter.emit(Raw { text, whole, part, time, stream, labels: None }, meta);
            !self.emitter.sink.is_full()
        })
    }

    fn is_due(&mut self, stream: usize, span: Range<u64>, is_mid_line: bool) -> bool {
        if self.input.boundary == (Boundary::EndOfFile { flush: true }) && !is_mid_line {
            return true;
        }

        let timeout = self.emitter.format.flush_timeout;
        let due = self.progress.streams[stream].due(span, is_mid_line, timeout, self.now);
        if due <= self.now {
            return true;
        }

        self.progress.deadline = Some(self.progress.deadline.map_or(due, |other| other.min(due)));
        false
    }

    fn container(&mut self, joiner: &mut Joiner, resource: &[(&'a str, &'a str)]) -> usize {
        self.emitter.lookahead = &[];
        self.emitter.add_resource(resource);

        let resumed = self.progress.streams.each_ref().map(|open| open.continuation);
        let is_last = self.input.boundary == Boundary::Final;
        joiner.join(self.text, self.emitter.format, resumed, is_last);
        self.close_records(joiner);

        let mut released = 0;
        let mut consumed = 0;
        while !self.emitter.sink.is_full()
            && let Some((emittable, end)) = joiner.emittable(released)
        {
            for record in emittable {
                self.emit_joined(record, joiner.text(record));
            }
            released += emittable.len();
            consumed = end;
        }

        let is_at_end =
            matches!(self.input.boundary, Boundary::EndOfFile { .. } | Boundary::NextFile);
        self.progress.may_continue =
            is_at_end && !self.emitter.sink.is_full() && self.text[consumed..].ends_with(b"\n");
        consumed
    }

    /// Marks the unfinished records in `joiner` as complete if they cannot wait for more entries:
    /// their flush timeout has passed, the file has ended for good, or they block a full buffer.
    fn close_records(&mut self, joiner: &mut Joiner) {
        for index in 0..joiner.records.len() {
            let record = &joiner.records[index];
            if !record.is_open {
                joiner.records[index].is_cut = false;
                continue;
            }

            let is_partial = record.envelope.is_partial;
            let is_cut = self.input.boundary == Boundary::BufferFull;
            joiner.records[index].is_open = match self.input.boundary {
                Boundary::More | Boundary::NextFile => true,
                Boundary::BufferFull => joiner.emittable(0).is_some(),
                Boundary::EndOfFile { .. } => {
                    let offset = |at: usize| self.input.offset + at as u64;
                    let span = offset(record.span.start)..offset(record.span.end);
                    !self.is_due(record.envelope.stream, span, is_partial)
                }
                Boundary::Final => false,
            };
            joiner.records[index].is_cut = is_cut;
        }
    }

    fn emit_joined(&mut self, record: &containers::Joined, text: &[u8]) {
        let envelope = &record.envelope;
        let open = &mut self.progress.streams[envelope.stream];
        let continues = envelope.is_partial && self.input.boundary != Boundary::Final;
        let mut rest = if continues { text } else { self.emitter.format.records.trim(text) };
        let is_split = continues || open.parts > 0 || rest.len() > self.splitter.bytes_max;

        loop {
            let whole = rest;
            let length = self.splitter.first_part_bytes(whole);
            rest = &whole[length..];
            if is_split {
                open.parts = open.parts.saturating_add(1);
            }

            let raw = Raw {
                text: &whole[..length],
                whole,
                part: open.parts,
                time: envelope.time,
                stream: Some(containers::STREAMS[envelope.stream]),
                labels: record.labels(self.text),
            };
            self.emitter.emit(raw, &mut open.meta);
            if rest.is_empty() {
                break;
            }
        }

        open.continuation = (continues || record.is_cut).then_some(record.continuation);
        if !continues {
            open.parts = 0;
        }
    }
}

#[cfg(test)]
mod tests;
