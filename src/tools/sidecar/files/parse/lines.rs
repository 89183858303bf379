//! Splits plain text into records. An unfinished record is not consumed: it is read again later, so
//! that one offset is enough to resume from.

use memchr::memchr;

use crate::tools::sidecar::files::parse::multiline::{Continuation, Multiline, Trace};

/// Splits text into records according to the multiline mode and the size limit.
#[derive(Clone, Copy)]
pub(crate) struct Splitter<'a> {
    pub(crate) records: &'a Multiline,
    /// Longer records are split into parts.
    pub(crate) bytes_max: usize,
}

impl Splitter<'_> {
    /// Splits `text` into records, and long records into parts. Calls `emit` for each until it
    /// returns false, and returns the number of bytes consumed.
    ///
    /// `emit` receives the text of the part, the record from that part to its end, and the part
    /// number, which is 0 for a record that is not split.
    ///
    /// With `flush`, the end of `text` also ends a record. `parts` carries state between calls: the
    /// number of parts already emitted of the unfinished record. So does `continuation`: if there
    /// are such parts, which further lines may join that record.
    pub(crate) fn split(
        self,
        text: &[u8],
        flush: bool,
        parts: &mut u32,
        continuation: &mut Option<Continuation>,
        mut emit: impl FnMut(&[u8], &[u8], u32) -> bool,
    ) -> usize {
        let mut at = 0;
        while at < text.len() {
            let rest = &text[at..];
            let line_end = memchr(b'\n', rest).map(|at| at + 1);
            let line = without_line_ending(&rest[..line_end.unwrap_or(rest.len())]);
            let current = continuation.unwrap_or_else(|| self.records.continuation(line));
            let (end, is_complete) = match line_end {
                Some(end) if current == Continuation::Nothing => (end, true),
                Some(end) => self.first_record(rest, end, current, flush),
                None => (rest.len(), flush),
            };

            let record = self.trim(&rest[..end]);
            let wants_more = if record.len() > self.bytes_max {
                let part = &record[..character_boundary(record, self.bytes_max)];
                at += part.len();
                *continuation = Some(current);
                *parts = parts.saturating_add(1);
                emit(part, record, *parts)
            } else if is_complete {
                at += end;
                *continuation = None;
                let earlier = std::mem::take(parts);
                let part = if earlier > 0 { earlier.saturating_add(1) } else { 0 };
                emit(record, record, part)
            } else {
                false
            };
            if !wants_more {
                break;
            }
        }
        at
    }

    /// Removes the line ending, and blank lines after a stack trace.
    pub(crate) fn trim(self, record: &[u8]) -> &[u8] {
        let mut record = without_line_ending(record);
        while matches!(self.records, Multiline::Traces) && record.ends_with(b"\n") {
            record = without_line_ending(record);
        }
        record
    }

    /// The length so far of the multiline record whose first line ends at `end`, and whether it is
    /// complete.
    fn first_record(
        self,
        text: &[u8],
        mut end: usize,
        continuation: Continuation,
        flush: bool,
    ) -> (usize, bool) {
        let mut trace = Trace::default();
        // Past the limit, the caller splits the record or trims its blank lines.
        while end <= self.bytes_max + b"\r\n".len() {
            let rest = &text[end..];
            let length = match memchr(b'\n', rest) {
                Some(at) => at + 1,
                None if (flush && !rest.is_empty()) || rest.len() > self.bytes_max => rest.len(),
                None => return (end, flush),
            };

            let record = without_line_ending(&text[..end]);
            let line = without_line_ending(&rest[..length]);
            if !self.records.continues(continuation, &mut trace, record, line) {
                break;
            }
            end += length;
        }
        (end, true)
    }
}

pub(crate) fn without_line_ending(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// The last index up to `bytes_max` that does not split a UTF-8 character.
pub(crate) fn character_boundary(text: &[u8], bytes_max: usize) -> usize {
    let is_inside = |at: &usize| text.get(*at).is_some_and(|byte| byte & 0xc0 == 0x80);
    let last = bytes_max.saturating_sub(3).max(1)..=bytes_max.max(1);
    last.rev().find(|at| !is_inside(at)).unwrap_or(bytes_max).min(text.len())
}
