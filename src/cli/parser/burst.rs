//! Joins the lines of one event that no stack trace recognizer knows, by when they have arrived.
//!
//! A logger writes an event at once, so its lines come in a *burst*, without a pause between them.
//! Only arrival times show that. A burst may also hold several events, so it decides only for a
//! line without a header, after a record that makes more lines likely. A false join hides an event,
//! and is therefore worse than a split.

use std::ops::Range;
use std::sync::LazyLock;
use std::time::Duration;

use logdrive::Severity;
use memchr::memmem::Finder;
use memchr::{memchr, memchr_iter};

use crate::parser::filter::Kind;
use crate::parser::json::Members;
use crate::parser::lines::{first_line, last_line};
use crate::parser::logfmt::is_logfmt;
use crate::parser::multiline::{self, Continuation, Multiline, TIME_SEARCH_BYTES, Trace};
use crate::parser::severity::unstated::{self, PYTHON_TRACEBACK};
use crate::parser::time::{RawTimestamp, split_digits};
use crate::parser::{diagnostic, severity};

/// A pause of this length ends a burst. A longer one would join access lines to errors.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(10);
/// More lines than this are a program's ordinary output after a warning, and none of them joins it.
const LINES_MAX: usize = 32;
/// The labels of the further lines of a PostgreSQL report, each of which has its own header.
const POSTGRES_DETAILS: [&[u8]; 6] =
    [b"DETAIL", b"HINT", b"CONTEXT", b"STATEMENT", b"QUERY", b"LOCATION"];
const HTTP_METHODS: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];

static POSTGRES_LABEL_END: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b":  "));

/// Finds the lines of a text that may have a PostgreSQL label. One search covers many lines,
/// because other logs rarely have a match.
#[derive(Default)]
pub(super) struct LabelSearch {
    /// The offsets at which no label ends.
    free: Range<usize>,
}

impl LabelSearch {
    /// Tests the first `length` bytes of `rest`, which is at `offset` of the text.
    #[inline(always)]
    pub(super) fn may_match(&mut self, rest: &[u8], offset: usize, length: usize) -> bool {
        if !self.free.contains(&offset) {
            self.free = offset..offset + POSTGRES_LABEL_END.find(rest).unwrap_or(rest.len());
        }
        self.free.end < offset + length
    }
}

/// Decides on the further lines of one record, with `traces`.
pub(super) struct Burst<'a> {
    /// The ascending offsets of the lines that have followed a pause.
    pauses: &'a [usize],
    wanted: Kind,
    /// Whether only blank lines have followed a pause so far.
    is_late: bool,
    /// The number of lines that only the burst has joined, and the offset of the first.
    count: usize,
    first: usize,
}

impl<'a> Burst<'a> {
    pub(super) fn new(pauses: &'a [usize], wanted: Kind) -> Self {
        Self { pauses, wanted, is_late: false, count: 0, first: 0 }
    }

    /// Like [`Multiline::continues`], for the `line` at `offset`. `may_have_label` is the answer of
    /// [`LabelSearch`].
    #[inline(always)]
    pub(super) fn continues(
        &mut self,
        trace: &mut Trace,
        record: &[u8],
        line: &[u8],
        offset: usize,
        may_have_label: bool,
    ) -> bool {
        if trace.has_next_header(record, line) {
            self.is_late = false;
            return may_have_label && is_postgres_detail(record, line);
        }
        self.continues_without_header(trace, record, line, offset)
    }

    // Out of line, because `continues` is always inlined.
    #[inline(never)]
    fn continues_without_header(
        &mut self,
        trace: &mut Trace,
        record: &[u8],
        line: &[u8],
        offset: usize,
    ) -> bool {
        let is_set_off = self.is_late;
        let is_late = is_set_off || self.pauses.binary_search(&offset).is_ok();
        self.is_late = is_late && line.is_empty();

        // A pause and a blank line begin something else, such as an indented banner.
        if is_set_off && matches!(line, [b' ', ..]) && trace.classified(record) == Trace::Log {
            return false;
        }
        // A logger writes its exception at once, so no other record has this one.
        if is_late && self.wanted == Kind::BareTrace && follows_log_line(*trace, record, line) {
            return false;
        }

        // A joined line may have been a plain print, which the next crash has nothing to do with.
        if (is_late || self.count > 0) && is_another_failure(*trace, record, line) {
            return false;
        }

        // A traceback may begin after an unfinished line, or after a log line without a header.
        let ends_with_traceback = *trace == Trace::Start && record.ends_with(PYTHON_TRACEBACK);
        if ends_with_traceback && !multiline::starts_trace(record) {
            *trace = Trace::Python;
        }
        if line == PYTHON_TRACEBACK && !is_late && introduces_trace(*trace, record) {
            *trace = Trace::Python;
            return true;
        }

        if !is_late
            && multiline::starts_with_qualified_exception(line)
            && introduces_trace(*trace, record)
        {
            *trace = Trace::Start.classified(line);
            return true;
        }

        if Multiline::Traces.continues(Continuation::Trace, trace, record, line) {
            return true;
        }

        let has_own_header = is_postgres_detail(record, line) || is_java_message(record, line);
        let is_text = !has_own_header && !is_late && self.is_more_text(*trace, record, line);
        if is_text {
            self.first = if self.count == 0 { offset } else { self.first };
            self.count += 1;
        }

        let continues = has_own_header || is_text;
        if continues {
            *trace = trace.classified(record);
        }
        continues
    }

    /// Returns whether `line`, which has come with `record`, is more of its text.
    fn is_more_text(&self, trace: Trace, record: &[u8], line: &[u8]) -> bool {
        if has_time(line) || !expects(trace, record, line) {
            return false;
        }
        // A logfmt logger escapes line breaks.
        let is_announced = announces_more(record) && unstated::of_heading(line).is_some();
        if starts_event(line) && !is_announced || shares_tag(record, line) || is_logfmt(record) {
            return false;
        }

        // A block of indented lines right after the header usually ends the event, unless a part
        // such as `State: ...` follows.
        let last = last_line(record);
        let has_ended = self.count == 0
            && last.len() < record.len()
            && matches!(last, [b' ' | b'\t', ..])
            && !line.windows(2).any(|pair| pair == b": ");
        !has_ended || is_drawing(line)
    }

    /// Returns the offset at which the record ends after all, if too many lines have followed it.
    pub(super) fn revised_end(&self) -> Option<usize> {
        (self.count > LINES_MAX).then_some(self.first)
    }
}

/// Returns whether `line` starts a stack trace after a `record` that has none yet.
fn follows_log_line(trace: Trace, record: &[u8], line: &[u8]) -> bool {
    multiline::starts_trace(line) && trace.classified(record) == Trace::Log
}

/// Returns whether `line` starts a stack trace that has another level than `record`.
fn is_another_failure(trace: Trace, record: &[u8], line: &[u8]) -> bool {
    let starts_trace = multiline::starts_trace(line);
    if !starts_trace && !unstated::is_stack_frame(line) || trace.classified(record) != Trace::Log {
        return false;
    }

    match severity::of_record(record, Severity::Info) {
        Some(severity) => starts_trace && severity < Severity::Error,
        // Java prints a class's name and its frames in separate writes.
        None => starts_trace || !starts_with_class(record) && !unstated::names_exception(record),
    }
}

/// Returns whether `record` is a line such as `Internal Server Error: /cart`, without a level.
fn introduces_trace(trace: Trace, record: &[u8]) -> bool {
    let mut words = record.split(|byte| !byte.is_ascii_alphabetic());
    trace == Trace::Start
        && words.any(|word| matches!(word, b"Error" | b"Exception" | b"exception" | b"FAILURE"))
        && severity::of(record, Severity::Info).is_none()
}

/// Recognizes a qualified name, as in `shop.Declined: order 1`.
fn starts_with_class(record: &[u8]) -> bool {
    let name = record.split(|byte| matches!(byte, b':' | b' ' | b'\n')).next().unwrap_or_default();
    name.windows(2).any(|pair| matches!(pair, [b'.' | b'$', b'A'..=b'Z']))
}

#[inline]
fn is_postgres_detail(record: &[u8], line: &[u8]) -> bool {
    postgres_label(line).is_some_and(|label| POSTGRES_DETAILS.contains(&label))
        && postgres_label(record).is_some_and(|label| !label.is_empty())
}

/// Returns the word in capitals before the first colon that two spaces follow.
#[inline]
fn postgres_label(line: &[u8]) -> Option<&[u8]> {
    let end = POSTGRES_LABEL_END.find(&line[..line.len().min(severity::POSTGRES_PREFIX_BYTES)])?;
    line[..end].rsplit(|byte| !byte.is_ascii_uppercase()).next()
}

/// java.util.logging writes `Jan 04, 2027 3:26:15 PM Class method`, and then `LEVEL: message`.
#[inline]
fn is_java_message(record: &[u8], line: &[u8]) -> bool {
    let has_level = || {
        let name = &line[..memchr(b':', line).unwrap_or(0)];
        name.iter().all(u8::is_ascii_uppercase) && severity::of_name(name).is_some()
    };
    let is_source = |(_, rest): (_, &[u8])| rest.trim_ascii().split(|it| *it == b' ').count() <= 2;

    record.get(6) == Some(&b',')
        && !record.contains(&b'\n')
        && has_level()
        && RawTimestamp::parse(record).is_some_and(is_source)
}

/// Returns whether `record` makes it likely that `line` is more of its text.
fn expects(trace: Trace, record: &[u8], line: &[u8]) -> bool {
    match trace.classified(record) {
        Trace::Message(_) | Trace::Raised | Trace::Chained => true,
        Trace::Log => match severity::of(record, Severity::Info) {
            // A program goes on after a warning, and a tool's diagnostic is one line.
            Some(severity) => {
                severity >= Severity::Error && diagnostic::severity(record).is_none()
                    || severity >= Severity::Warn && is_drawing(line)
                    || announces_more(record)
            }
            None if is_drawing(line) => true,
            None if unstated::is_warning(record) => announces_more(record),
            None => {
                has_time(first_line(record))
                    && (announces_more(record) || unstated::names_exception(record))
            }
        },
        // The recognizer knows how these go on.
        _ => false,
    }
}

/// Returns whether both begin with the same name in brackets, which is then their logger's header.
fn shares_tag(record: &[u8], line: &[u8]) -> bool {
    line.starts_with(b"[")
        && memchr(b']', line).is_some_and(|end| record.starts_with(&line[..=end]))
}

#[inline]
fn has_time(line: &[u8]) -> bool {
    multiline::starts_with_time(line) || multiline::has_time_of_day(line, TIME_SEARCH_BYTES)
}

/// Returns whether a `line` without a time of day begins an event of its own.
fn starts_event(line: &[u8]) -> bool {
    let is_request = |method: &&str| {
        line.strip_prefix(method.as_bytes()).is_some_and(|rest| rest.starts_with(b" /"))
    };
    let is_unix_time =
        |word: &[u8]| matches!(split_digits(word).0, [b'1', _, _, _, _, _, _, _, _, _]);

    Members::of(line).is_some()
        || is_logfmt(line) && memchr_iter(b'=', line).nth(1).is_some()
        || severity::of_record(line, Severity::Info).is_some()
        || line[..line.len().min(96)].split(|it| matches!(it, b' ' | b'[')).any(is_unix_time)
        // The recognizer has refused it, and so it is a padded header or an indented trace.
        || matches!(line, [b' ' | b'\t', ..])
        || multiline::starts_trace(line)
        || diagnostic::starts(line)
        || HTTP_METHODS.iter().any(is_request)
}

/// Returns whether `line` has only punctuation, and does not begin a printed object.
fn is_drawing(line: &[u8]) -> bool {
    let is_punctuation = |byte: &u8| byte.is_ascii_punctuation() || *byte == b' ';
    line.iter().all(is_punctuation) && !matches!(line, [b'{' | b'[', ..])
}

/// Returns whether the first line of `record` ends with a colon, or has no message after its level.
fn announces_more(record: &[u8]) -> bool {
    let line = first_line(record).trim_ascii_end();
    let header = line.strip_suffix(b"]").unwrap_or(line);
    let last_word = header.rsplit(|byte| matches!(byte, b' ' | b'[' | b'\t')).next();

    let is_level = |word: &[u8]| {
        (header.len() < line.len() || word.iter().all(u8::is_ascii_uppercase))
            && severity::of_name(word).is_some()
    };
    line.ends_with(b":") || last_word.is_some_and(is_level)
}
