//! Splits plain text into records. An unfinished record is not consumed: it is read again later, so
//! that one offset is enough to resume from.

use std::ops::Range;

use logdrive::internals::cli::record::cuts;
use memchr::memchr;

use crate::parser::Format;
use crate::parser::burst::{Burst, LabelSearch};
use crate::parser::multiline::{Continuation, Multiline, Trace};
use crate::parser::terminal::{self, Position};

/// Splits text into records according to the multiline mode and the size limit.
pub(crate) struct Splitter<'a> {
    pub(crate) format: &'a Format,
    /// Longer records are split into parts.
    pub(crate) bytes_max: usize,
    /// Whether the text needs [`terminal::clean`].
    pub(crate) cleans: bool,
    /// Holds the clean text of one record.
    pub(crate) clean: &'a mut Vec<u8>,
    /// If arrival times are known, the ascending offsets of the lines that have followed a pause.
    pub(crate) pauses: Option<&'a [usize]>,
    pub(super) labels: LabelSearch,
}

/// Finds the ends of lines in the suffixes of one text. It remembers the last one, because the line
/// that ends a record begins the next.
#[derive(Default)]
struct LineEnds {
    suffix_bytes: usize,
    end: Option<usize>,
}

impl LineEnds {
    /// Returns the offset after the first line feed in `suffix`.
    #[inline(always)]
    fn first(&mut self, suffix: &[u8]) -> Option<usize> {
        if suffix.len() != self.suffix_bytes {
            self.suffix_bytes = suffix.len();
            self.end = memchr(b'\n', suffix).map(|at| at + 1);
        }
        self.end
    }
}

impl Splitter<'_> {
    /// Splits a `span` of `text` into records, and long records into parts. Calls `emit` for each
    /// until it returns false, and returns the number of bytes consumed.
    ///
    /// `emit` receives the text of the part, the record from that part to its end, and the part
    /// number, which is 0 for a record that is not split.
    ///
    /// With `flush`, the end of `span` also ends a record. `parts` carries state between calls: the
    /// number of parts already emitted of the unfinished record. So does `continuation`: if there
    /// are such parts, which further lines may join that record.
    pub(crate) fn split(
        &mut self,
        text: &[u8],
        span: Range<usize>,
        flush: bool,
        parts: &mut u32,
        continuation: &mut Option<Continuation>,
        mut emit: impl FnMut(&[u8], &[u8], u32) -> bool,
    ) -> usize {
        let mut lines = LineEnds::default();
        let mut at = span.start;
        while at < span.end {
            let rest = &text[at..span.end];
            let line_end = lines.first(rest);
            if line_end.is_none() && !flush && rest.len() <= self.bytes_max {
                break;
            }

            let line = without_line_ending(&rest[..line_end.unwrap_or(rest.len())]);
            let current = self.begin_record(line, *continuation);
            let (end, is_complete) = match line_end {
                Some(end) if current == Continuation::Nothing => (end, true),
                Some(end) => self.first_record(rest, at, end, current, flush, &mut lines),
                None => (rest.len(), flush),
            };

            let record = self.format.records.trim(&rest[..end]);
            let position = if *parts == 0 { Position::First } else { Position::Later };
            let wants_more = if record.len() > self.bytes_max {
                let part = &record[..self.first_part_bytes(record)];
                at += part.len();
                *continuation = Some(current);
                *parts = parts.saturating_add(1);
                if self.cleans {
                    let part = terminal::clean(part, position, self.clean);
                    emit(part, part, *parts)
                } else {
                    emit(part, record, *parts)
                }
            } else if is_complete {
                at += end;
                *continuation = None;
                let earlier = std::mem::take(parts);
                let part = if earlier > 0 { earlier.saturating_add(1) } else { 0 };
                let record = self.cleaned(record, position);
                emit(record, record, part)
            } else {
                false
            };
            if !wants_more {
                break;
            }
        }
        at - span.start
    }

    /// Returns the length of the record at the start of `rest`, which is at offset `at` of its
    /// text, and which lines may join it, unless that is `known`. The end of `rest` ends a line.
    pub(crate) fn measure(
        &mut self,
        rest: &[u8],
        at: usize,
        known: Option<Continuation>,
    ) -> (usize, Continuation) {
        let mut lines = LineEnds::default();
        let end = lines.first(rest).unwrap_or(rest.len());

        let continuation = self.begin_record(without_line_ending(&rest[..end]), known);
        if continuation == Continuation::Nothing {
            return (end, continuation);
        }
        (self.first_record(rest, at, end, continuation, true, &mut lines).0, continuation)
    }

    /// Returns the length of the first part of `record`, which is all of it if that fits.
    pub(crate) fn first_part_bytes(&self, record: &[u8]) -> usize {
        let limit = match &self.format.sensitive {
            Some(names) if record.len() > self.bytes_max => {
                cuts::first_part_bytes(names, record, self.bytes_max)
            }
            Some(_) | None => self.bytes_max,
        };
        character_boundary(record, limit)
    }

    /// Returns which lines may join the record that begins with `line`, unless that is `known`.
    #[inline(always)]
    fn begin_record(&mut self, line: &[u8], known: Option<Continuation>) -> Continuation {
        let shown =
            if self.cleans { terminal::clean(line, Position::First, self.clean) } else { line };
        match known {
            Some(known) => known,
            // A pattern may expect escape sequences.
            None if self.cleans && self.format.records.matches(line) => Continuation::UntilMatch,
            None => self.format.records.continuation(shown),
        }
    }

    #[inline]
    fn cleaned<'t>(&'t mut self, record: &'t [u8], position: Position) -> &'t [u8] {
        if !self.cleans {
            return record;
        }

        let clean = terminal::clean(record, position, self.clean);
        if matches!(self.format.records, Multiline::Traces) {
            self.format.records.trim(clean)
        } else {
            clean
        }
    }

    /// The length so far of the multiline record whose first line ends at `end`, and whether it is
    /// complete. That line was passed to [`Splitter::begin_record`]. `text` starts at offset `at`.
    #[inline(always)]
    fn first_record(
        &mut self,
        text: &[u8],
        at: usize,
        mut end: usize,
        continuation: Continuation,
        flush: bool,
        lines: &mut LineEnds,
    ) -> (usize, bool) {
        let pauses = self.pauses.filter(|_| matches!(self.format.records, Multiline::Traces));
        let mut burst = pauses.map(|pauses| Burst::new(pauses, self.format.filter.kind));
        let mut trace = Trace::default();

        // Past the limit, the caller splits the record or trims its blank lines.
        while end <= self.bytes_max.saturating_add(b"\r\n".len()) {
            let rest = &text[end..];
            let length = match lines.first(rest) {
                Some(length) => length,
                None if (flush && !rest.is_empty()) || rest.len() > self.bytes_max => rest.len(),
                None => return (end, flush),
            };

            let mut record = without_line_ending(&text[..end]);
            let mut line = without_line_ending(&rest[..length]);
            if self.cleans {
                let Some(clean) = add_clean_line(&self.format.records, line, self.clean) else {
                    break;
                };
                (record, line) = clean;
            }

            let continues = match &mut burst {
                Some(burst) => {
                    let may_have_label = self.labels.may_match(rest, at + end, length);
                    burst.continues(&mut trace, record, line, at + end, may_have_label)
                }
                None => self.format.records.continues(continuation, &mut trace, record, line),
            };
            if !continues {
                break;
            }
            if let Some(revised) = burst.as_ref().and_then(Burst::revised_end) {
                return (revised - at, true);
            }
            end += length;
        }
        (end, true)
    }
}

/// Adds the clean `line` to the clean `record`, and returns the two. Returns `None` if the raw line
/// shows that it starts another record.
fn add_clean_line<'a>(
    records: &Multiline,
    line: &[u8],
    record: &'a mut Vec<u8>,
) -> Option<(&'a [u8], &'a [u8])> {
    let end = record.len();
    record.push(b'\n');
    let is_redrawn = terminal::push_line(line, Position::Later, record);

    let is_progress_bar = is_redrawn && matches!(records, Multiline::Traces);
    let starts_record = is_progress_bar || records.matches(line);
    (!starts_record).then(|| (&record[..end], &record[end + 1..]))
}

#[inline]
pub(super) fn first_line(record: &[u8]) -> &[u8] {
    &record[..memchr(b'\n', record).unwrap_or(record.len())]
}

#[inline]
pub(super) fn last_line(record: &[u8]) -> &[u8] {
    &record[memchr::memrchr(b'\n', record).map_or(0, |at| at + 1)..]
}

pub(crate) fn without_line_ending(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// The last index up to `bytes_max` that does not split a UTF-8 character.
fn character_boundary(text: &[u8], bytes_max: usize) -> usize {
    let is_inside = |at: &usize| text.get(*at).is_some_and(|byte| byte & 0xc0 == 0x80);
    let last = bytes_max.saturating_sub(3).max(1)..=bytes_max.max(1);
    last.rev().find(|at| !is_inside(at)).unwrap_or(bytes_max).min(text.len())
}
