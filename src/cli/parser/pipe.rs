//! Parses the bytes of one pipe as they arrive. Unlike a file, a pipe cannot be read again, so the
//! bytes of an unfinished record are kept here.

use logdrive::Severity;
use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::record::{Record, Structured};

use crate::parser::burst::PAUSE_MIN;
use crate::parser::emitter::Sink;
use crate::parser::encoding::PREFIX_BYTES;
use crate::parser::read_time::{Now, ReadTimes};
use crate::parser::{Boundary, Format, Framing, Input, Parser, Progress};

/// Receives each record.
pub(crate) type Emit<'a> = &'a dyn Fn(Severity, Structured<'_>);

pub(crate) struct PipeParser {
    parser: Parser,
    format: Format,
    stream: &'static str,
    /// The offsets of the pending lines that have followed a pause.
    pauses: Vec<u64>,
    progress: Progress,
    /// The first bytes of the pipe, which give its encoding.
    prefix: Vec<u8>,
    /// The number of bytes before `pending`.
    offset: u64,
    pending: Vec<u8>,
    /// When the first of the pending bytes was read, in Unix nanoseconds.
    first_read: u64,
    last_read: Now,
    read_times: ReadTimes,
}

impl PipeParser {
    /// `stream` is that attribute's value. Records above `text_bytes_max` are split into parts.
    pub(crate) fn new(stream: &'static str, format: Format, text_bytes_max: usize) -> Self {
        Self {
            parser: Parser::new(text_bytes_max),
            format,
            stream,
            pauses: Vec::new(),
            progress: Progress::default(),
            prefix: Vec::new(),
            offset: 0,
            pending: Vec::new(),
            first_read: 0,
            last_read: Now { moment: Moment::default(), wall: 0 },
            read_times: ReadTimes::default(),
        }
    }

    /// Emits the records that are complete with `bytes`, which were read at `read`.
    pub(crate) fn feed(&mut self, bytes: &[u8], read: Now, emit: Emit<'_>) {
        let room = PREFIX_BYTES - self.prefix.len();
        self.prefix.extend_from_slice(&bytes[..room.min(bytes.len())]);

        if self.pending.is_empty() {
            self.first_read = read.wall;
        }

        // UTF-16 may have a NUL after the line feed.
        let starts_line = matches!(self.pending[..], [.., b'\n'] | [.., b'\n', 0]);
        if starts_line && read.moment.since(self.last_read.moment) >= PAUSE_MIN {
            self.pauses.push(self.offset + self.pending.len() as u64);
        }

        self.last_read = read;
        self.pending.extend_from_slice(bytes);

        self.parse(Boundary::EndOfFile { flush: false }, read.moment, emit);
        if self.pending.len() >= self.parser.input_bytes_max() {
            self.parse(Boundary::BufferFull, read.moment, emit);
        }
    }

    /// Returns when [`PipeParser::expire`] has a record to emit.
    pub(crate) fn deadline(&self) -> Option<Moment> {
        self.progress.deadline
    }

    /// Emits a multiline record whose flush timeout has passed.
    pub(crate) fn expire(&mut self, now: Moment, emit: Emit<'_>) {
        if self.deadline().is_some_and(|deadline| deadline <= now) {
            self.parse(Boundary::EndOfFile { flush: false }, now, emit);
        }
    }

    /// Emits the rest, even a line without a line ending.
    /// Returns the number of all records that the filter has left out.
    pub(crate) fn finish(mut self, now: Moment, emit: Emit<'_>) -> u64 {
        self.parse(Boundary::Final, now, emit);
        self.parser.counts.filtered
    }

    /// Returns the size of the unfinished records.
    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending.len()
    }

    /// Emits what [`PipeParser::finish`] would, but keeps it.
    pub(crate) fn peek(&mut self, emit: Emit<'_>) {
        let before = (self.progress.clone(), self.read_times.clone(), self.first_read);
        let counts = self.parser.counts;

        self.emit_records(Boundary::Final, self.last_read.moment, emit);
        (self.progress, self.read_times, self.first_read) = before;
        self.parser.counts = counts;
    }

    fn parse(&mut self, boundary: Boundary, moment: Moment, emit: Emit<'_>) {
        let consumed = self.emit_records(boundary, moment, emit);
        self.offset += consumed as u64;
        self.pending.drain(..consumed);
        self.pauses.retain(|pause| *pause > self.offset);
    }

    /// Returns how many of the pending bytes the records have taken.
    fn emit_records(&mut self, boundary: Boundary, moment: Moment, emit: Emit<'_>) -> usize {
        let input = Input {
            bytes: &self.pending,
            offset: self.offset,
            charset: self.format.charset(&self.prefix, &self.pending),
            framing: Framing::Timed { stream: self.stream, pauses: &self.pauses },
            boundary,
            origin: None,
            is_excluded: false,
        };
        let mut sink = TimedSink {
            emit,
            record_read: self.first_read,
            last_read: self.last_read.wall,
            read_times: &mut self.read_times,
        };

        let now = Now { moment, wall: self.last_read.wall };
        let consumed = self.parser.parse(input, &self.format, &mut self.progress, &mut sink, now);

        self.first_read = sink.record_read;
        consumed
    }
}

/// Gives a record without a time of its own the time at which it began. A line may have waited for
/// the next one, which shows that no stack trace follows.
struct TimedSink<'a> {
    emit: Emit<'a>,
    /// When the next record's first byte was read.
    record_read: u64,
    /// The parser passes this time for a record that has none.
    last_read: u64,
    read_times: &'a mut ReadTimes,
}

impl Sink for TimedSink<'_> {
    fn push(&mut self, record: Record<'_, Structured<'_>>, time: Option<u64>) {
        self.read_times.advance(self.record_read);
        self.record_read = self.last_read;

        let own_time = time.filter(|time| *time != self.last_read);
        let time = own_time.unwrap_or_else(|| self.read_times.next());
        (self.emit)(record.severity, Structured { time: Some(time), ..record.body });
    }

    fn is_full(&self) -> bool {
        false
    }
}
