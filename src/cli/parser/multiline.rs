//! Decides which lines form one record.

use glob::Pattern;
use logdrive::Severity;
use memchr::memmem;
use regex::bytes::Regex;

use crate::parser::json::Members;
use crate::parser::lines::{first_line, without_line_ending};
use crate::parser::severity::unstated;
use crate::parser::{boxes, diagnostic, padding, severity};

/// A glob is compared with this many characters of a line.
const GLOB_CHARS: usize = 64;
/// Syntax that marks a start pattern as a regular expression even without a leading `^`.
const REGEX_SIGNS: [&str; 9] = ["\\d", "\\s", "\\S", "\\w", "\\[", "]{", "]+", "(?", "|^"];
/// How far into a log line its time of day may start.
pub(super) const TIME_SEARCH_BYTES: usize = 64;
/// The start of a line that is compared with another's, and the digits that make it a header.
const SHAPE_BYTES: usize = 16;
const SHAPE_DIGITS_MIN: usize = 4;
/// The maximum number of unindented lines in an exception message.
const MESSAGE_LINES_MAX: u8 = 16;
/// The same for a recovered Go panic, whose message may have a request's headers.
const RECOVERED_LINES_MAX: u8 = 48;
/// Prefixes of unindented lines that always continue the current record as part of a stack trace.
const CONTINUATIONS: [&str; 20] = [
    "Caused by",
    "Suppressed:",
    "}",
    ")",
    "--- End of ",
    "---> ",
    "stack backtrace:",
    "Stack backtrace:",
    "note: run with `RUST_BACKTRACE",
    "note: Some details are omitted",
    "Node.js v",
    "(Use `node --trace-",
    "Stack trace:",
    "[stacktrace]",
    "[previous exception] ",
    "*** Check failure stack trace: ***",
    "<asynchronous suspension>",
    "[SQL: ",
    "[parameters: ",
    "(Background on this error",
];
const GO_CONTINUATIONS: [&str; 5] =
    ["created by ", "[signal ", "exit status ", "runtime stack:", "PC="];
/// How chi begins a panic that it has recovered. Go itself indents a nested one with a tab.
const INDENTED_PANIC: &[u8] = b" panic: ";
/// The first line of a Python exception group. Unlike that of other traces, it is indented.
const PYTHON_GROUP: &[u8] = b"  + Exception Group Traceback (most recent call last)";
/// What PostgreSQL's drivers add to an exception's message.
const PYTHON_DETAILS: [&str; 4] = ["LINE ", "DETAIL:  ", "HINT:  ", "CONTEXT:  "];
/// The unindented lines after `Fatal Python error:`.
const PYTHON_FATAL_DETAILS: [&str; 4] =
    ["Python runtime state: ", "Current thread 0x", "Thread 0x", "Extension modules: "];
const PYTHON_CHAINS: [&str; 2] = ["During handling of the above", "The above exception was"];

/// The `records` option.
#[derive(Clone, Debug, Default)]
pub(crate) enum Multiline {
    /// One record per line.
    #[default]
    Lines,
    /// A stack trace is joined to its log line.
    Traces,
    /// A record starts at each line that matches.
    Glob(Pattern),
    /// A record starts at each line that matches a regular expression.
    Regex(Regex),
}

/// Which further lines may join a record. Its first line decides that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continuation {
    Nothing,
    /// Those of a stack trace.
    Trace,
    /// All before the next match of the pattern.
    UntilMatch,
}

impl Multiline {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let invalid = |error: &dyn std::fmt::Display| format!("invalid records `{text}`: {error}");
        let is_regex = text.starts_with('^') || REGEX_SIGNS.iter().any(|sign| text.contains(sign));
        match text {
            "lines" => Ok(Self::Lines),
            "traces" => Ok(Self::Traces),
            _ if is_regex => Regex::new(text)
                .and_then(|_| Regex::new(&format!("^(?:{text})")))
                .map(Self::Regex)
                .map_err(|error| invalid(&error)),
            _ if text.contains(['*', '?', '[']) => {
                Pattern::new(text).map(Self::Glob).map_err(|error| invalid(&error))
            }
            _ => Err(invalid(
                &"use `lines`, `traces`, or a pattern for the first line of a record, such as \
                  `^\\d{4}-`",
            )),
        }
    }

    pub(crate) fn is_multiline(&self) -> bool {
        !matches!(self, Self::Lines)
    }

    /// Removes a record's line ending, and with `traces` the blank lines after it.
    #[inline(always)]
    pub(crate) fn trim<'a>(&self, record: &'a [u8]) -> &'a [u8] {
        let record = without_line_ending(record);
        let may_end_blank = matches!(record, [.., ..=b' ']) && matches!(self, Self::Traces);
        if may_end_blank { without_blank_lines(record) } else { record }
    }

    /// Returns which lines may join a record that begins with `line`.
    pub(crate) fn continuation(&self, line: &[u8]) -> Continuation {
        match self {
            Self::Lines => Continuation::Nothing,
            Self::Traces if line.is_empty() || is_object(line) => Continuation::Nothing,
            Self::Traces => Continuation::Trace,
            _ if self.matches(line) => Continuation::UntilMatch,
            // An uncaught exception bypasses the logger, so no pattern describes it.
            _ if starts_trace(line) => Continuation::Trace,
            Self::Glob(_) | Self::Regex(_) => Continuation::Nothing,
        }
    }

    /// Returns whether there is a pattern, and `line` matches it.
    pub(crate) fn matches(&self, line: &[u8]) -> bool {
        match self {
            Self::Lines | Self::Traces => false,
            Self::Glob(start) => {
                let start_bytes = &line[..line.len().min(4 * GLOB_CHARS)];
                let text = start_bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
                let end = text.char_indices().nth(GLOB_CHARS).map_or(text.len(), |(at, _)| at);
                start.matches(&text[..end])
            }
            Self::Regex(start) => start.is_match(line),
        }
    }

    /// Returns whether `line` belongs to the multiline `record` before it. `trace` is the state of
    /// the stack trace recognizer, which this call updates. Pass `Trace::default()` for each new
    /// record.
    pub(crate) fn continues(
        &self,
        continuation: Continuation,
        trace: &mut Trace,
        record: &[u8],
        line: &[u8],
    ) -> bool {
        match continuation {
            Continuation::Nothing => false,
            _ if self.matches(line) => false,
            Continuation::Trace if matches!(self, Self::Traces) && trace.ends_at(record, line) => {
                false
            }
            Continuation::Trace => {
                let Some(next) = trace.next(record, line) else { return false };
                *trace = next;
                true
            }
            Continuation::UntilMatch => true,
        }
    }
}

/// The state of the stack trace recognizer after the last line of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Trace {
    /// The record has one line, which is not classified yet.
    #[default]
    Start,
    /// A log line, which an exception may follow.
    Log,
    /// An exception's message, which may have this many more lines.
    Message(u8),
    Frames,
    /// Python's frames, which end with the exception.
    Python,
    /// After the exception line that ends a Python traceback. Lines such as `DETAIL:` may follow.
    Raised,
    /// After a validation error of Python's pydantic library, which lists each invalid field on an
    /// unindented line.
    Fields,
    /// Another exception of the same trace follows.
    Chained,
    /// Node.js has printed a source location. The source line follows.
    Source,
    Go,
}

impl Trace {
    /// Returns whether `line` starts a new record even if it looks like a part of a trace.
    #[inline]
    fn ends_at(self, record: &[u8], line: &[u8]) -> bool {
        // A container runtime splits a long line, whose first piece was no whole object.
        if self == Self::Start && is_object(record) {
            return true;
        }

        padding::is_padded_header(record, line)
            && match self.classified(record) {
                // These quote a line of source code, which may start with any word.
                Self::Python | Self::Source => false,
                // An assertion's message shows its values.
                Self::Message(_) => !padding::has_time(line),
                _ => true,
            }
    }

    /// Replaces `Start` with the state after the first line, which `record` then is.
    pub(super) fn classified(self, record: &[u8]) -> Self {
        match self {
            Self::Start if record.starts_with(PYTHON_GROUP) => Self::Frames,
            Self::Start if announces_recovery(record) => Self::Message(RECOVERED_LINES_MAX),
            Self::Start => crash(record).or_else(|| exception(record)).unwrap_or(Self::Log),
            state => state,
        }
    }

    /// Returns whether `line` is the next log line after `record`, as most lines are.
    #[inline(always)]
    pub(super) fn has_next_header(self, record: &[u8], line: &[u8]) -> bool {
        starts_with_time(line)
            || matches!(self, Self::Start | Self::Log) && has_same_header(record, line)
    }

    /// The state after `line`, or `None` if it starts a new record.
    fn next(self, record: &[u8], line: &[u8]) -> Option<Self> {
        if self.has_next_header(record, line) {
            return None;
        }

        let state = self.classified(record);
        match (state, line.first()) {
            (Self::Fields, None) => Some(Self::Frames),
            (_, None) => Some(state),
            (Self::Source, _) if !is_log_line(line) => Some(Self::Chained),
            (Self::Log | Self::Message(_), _) if is_frame(line) => Some(Self::Frames),
            (Self::Log, _) if line.starts_with(PYTHON_GROUP) => {
                is_warning(record).then_some(Self::Frames)
            }
            (Self::Chained, _) if line.starts_with(PYTHON_GROUP) => Some(Self::Frames),
            _ if line.starts_with(PYTHON_GROUP) => None,
            (Self::Log | Self::Raised, Some(b' ')) if is_syntax_error_location(line) => {
                (state == Self::Log && is_warning(record)).then_some(Self::Python)
            }
            (_, Some(b' ')) if line.starts_with(INDENTED_PANIC) => None,
            (_, Some(b' ' | b'\t')) => Some(state),
            // loguru marks the frame that caught the exception.
            (Self::Python, _) if line.starts_with(b"> File \"") => Some(state),
            (Self::Python, _) if boxes::is_framed(line) && !boxes::starts_traceback(line) => {
                Some(state)
            }
            _ => state.after_unindented(record, line),
        }
    }

    /// Returns the state after the unindented `line` if it continues `record`, or else `None`.
    fn after_unindented(self, record: &[u8], line: &[u8]) -> Option<Self> {
        if line.starts_with(b"Caused by: ") {
            return Some(Self::Message(MESSAGE_LINES_MAX));
        }
        if starts_with_continuation(line) || is_ellipsis(line) || line == b"]" || is_frame(line) {
            return Some(if matches!(self, Self::Go | Self::Log) { self } else { Self::Frames });
        }
        // Laravel writes the trace inside the JSON context of its log line, which ends here.
        if line.starts_with(b"\"") && record.trim_ascii_end().ends_with(b" {main}") {
            return Some(self);
        }
        if starts_with_any(line, &PYTHON_CHAINS) {
            return Some(Self::Chained);
        }
        if is_goroutine(line) {
            return Some(Self::Go);
        }

        self.after_unmarked(record, line)
    }

    /// Like [`Trace::after_unindented`], for a line that has none of the fixed markers of a trace.
    /// Its meaning depends on the state, and on whether it names an exception.
    fn after_unmarked(self, record: &[u8], line: &[u8]) -> Option<Self> {
        match (self, exception(line)) {
            (Self::Python, Some(Self::Python)) => None,
            (Self::Python, header) => {
                let has_fields = memmem::find(line, b" validation error").is_some();
                let next = if has_fields { Self::Fields } else { Self::Raised };
                (header.is_some() || !is_log_line(line)).then_some(next)
            }
            (Self::Raised, None) => starts_with_any(line, &PYTHON_DETAILS).then_some(self),
            (Self::Frames, None) => starts_with_any(line, &PYTHON_FATAL_DETAILS).then_some(self),
            (Self::Fields, None) => (!line.contains(&b' ') && !is_log_line(line)).then_some(self),
            (Self::Chained, header) => header.or(line.starts_with(b"^").then_some(self)),
            // An uncaught exception must not be joined to an unrelated INFO record. Java and .NET
            // prefix uncaught exceptions, so a bare class name from them always belongs to the log
            // line.
            (Self::Log, Some(header)) => {
                let is_class = header == Self::Message(MESSAGE_LINES_MAX);
                (severity::of(record, Severity::Info)? >= Severity::Warn || is_class)
                    .then_some(header)
            }
            (Self::Log, None) => {
                if diagnostic::continues(record, line) || boxes::continues(record, line) {
                    return Some(self);
                }

                let is_frame = is_go_call(line) || is_go_name(line);
                (is_frame && (is_warning(record) || has_word(record, "panic"))).then_some(Self::Go)
            }
            (Self::Message(left @ 1..), header) if crash(line).is_none() => {
                let is_announced = record.trim_ascii_end().ends_with(b":");
                let is_text = is_announced || header.is_some() || !is_log_line(line);
                is_text.then_some(Self::Message(left - 1))
            }
            (Self::Go, _) => {
                let is_frame = is_go_call(line) || is_go_name(line);
                (is_frame || starts_with_any(line, &GO_CONTINUATIONS)).then_some(Self::Go)
            }
            _ => None,
        }
    }
}

/// The last line with text keeps its own trailing spaces.
fn without_blank_lines(record: &[u8]) -> &[u8] {
    let text_bytes = record.trim_ascii_end().len();
    let rest = memchr::memchr(b'\n', &record[text_bytes..]);
    rest.map_or(record, |at| without_line_ending(&record[..=text_bytes + at]))
}

/// Returns whether two lines begin alike but for several digits, as with a time in any format.
#[inline(always)]
fn has_same_header(record: &[u8], line: &[u8]) -> bool {
    let (Some(first), Some(second)) = (record.first_chunk(), line.first_chunk()) else {
        return false;
    };
    let shape =
        |start: &[u8; SHAPE_BYTES]| start.map(|it| if it.is_ascii_digit() { b'0' } else { it });
    let digits = first.iter().filter(|byte| byte.is_ascii_digit()).count();

    // Stack frames begin alike too.
    let is_frame = matches!(line[0], b' ' | b'\t' | b'#');
    shape(first) == shape(second) && digits >= SHAPE_DIGITS_MIN && !is_frame
}

/// Returns whether `line` looks like a whole JSON object.
#[inline]
fn is_object(line: &[u8]) -> bool {
    matches!(line.trim_ascii_end(), [b'{', .., b'}']) && Members::of(line).is_some()
}

/// Whether a record is a stack trace without a log line before it.
#[inline]
pub(crate) fn is_bare_trace(record: &[u8]) -> bool {
    // Most log lines begin like this, and no trace does.
    if matches!(record, [b'0'..=b'9' | b'{', ..]) {
        return false;
    }

    let Some(end) = memchr::memchr(b'\n', record) else { return false };
    starts_trace(&record[..end])
}

/// Returns whether `record` has a stack trace, and no logger has written its first line.
pub(super) fn has_no_log_line(record: &[u8]) -> bool {
    is_bare_trace(record) || !is_log_line(first_line(record)) && unstated::is_crash(record)
}

/// Returns whether `line` begins a trace with a qualified class, as in `java.io.IOException: a`.
pub(super) fn starts_with_qualified_exception(line: &[u8]) -> bool {
    exception(line) == Some(Trace::Message(MESSAGE_LINES_MAX))
}

pub(super) fn starts_trace(line: &[u8]) -> bool {
    let line = line.trim_ascii_end();
    line.starts_with(PYTHON_GROUP) || crash(line).or_else(|| exception(line)).is_some()
}

/// Returns whether the log line `record` has the level WARN or higher, so that a stack trace after
/// it probably belongs to it.
fn is_warning(record: &[u8]) -> bool {
    severity::of(record, Severity::Info).is_some_and(|severity| severity >= Severity::Warn)
}

/// If `line` starts a crash report, such as a Go or Rust panic or an uncaught Java exception,
/// returns the recognizer's state after that line.
fn crash(line: &[u8]) -> Option<Trace> {
    let uncaught = ["Exception in thread ", "Unhandled exception", "Unhandled Exception"];
    let is_rust = line.starts_with(b"thread '") && memmem::find(line, b" panicked at ").is_some();
    if is_rust || starts_with_any(line, &uncaught) {
        let is_python = line.starts_with(b"Exception in") && !line.contains(&b'"');
        return Some(if is_python { Trace::Chained } else { Trace::Message(MESSAGE_LINES_MAX) });
    }

    if starts_with_any(line, &["panic: ", "fatal error: ", "SIGQUIT: "]) || is_goroutine(line) {
        return Some(Trace::Go);
    }
    if line.starts_with(INDENTED_PANIC) {
        return Some(Trace::Go);
    }
    if line.starts_with(b"Fatal Python error: ") {
        return Some(Trace::Frames);
    }
    if is_syntax_error_location(line) {
        return Some(Trace::Python);
    }

    // Node.js begins with the source location, as in `/app/index.js:12`.
    let is_location = starts_with_any(line, &["/", "file://", "node:", "[eval]"])
        && !line.contains(&b' ')
        && line.last().is_some_and(u8::is_ascii_digit)
        && line.iter().rfind(|byte| !byte.is_ascii_digit()) == Some(&b':');
    is_location.then_some(Trace::Source)
}

/// Recognizes a framework's `panic recovered:`. A remote user's text may end like that too, so the
/// line must have neither quotes nor an ordinary level. Only frames make the record an error.
#[inline]
fn announces_recovery(line: &[u8]) -> bool {
    line.ends_with(b":")
        && has_word(line, "panic")
        && has_word(line, "recovered")
        && !line.iter().any(|byte| matches!(byte, b'"' | b'='))
        && severity::of(line, Severity::Info).is_none_or(|it| it >= Severity::Error)
}

/// `  File "a.py", line 1`. Unlike a frame, it names no function, and needs no `Traceback` line.
fn is_syntax_error_location(line: &[u8]) -> bool {
    line.starts_with(b"  File \"")
        && line
            .iter()
            .rposition(|byte| !byte.is_ascii_digit())
            .is_some_and(|at| line[..=at].ends_with(b"\", line "))
}

/// The state after a line that names an exception, such as `java.io.IOException: reset`.
fn exception(line: &[u8]) -> Option<Trace> {
    if line.starts_with(b"Traceback (most recent call last)") || boxes::starts_traceback(line) {
        return Some(Trace::Python);
    }

    // Many log lines begin with a number, and no class does.
    if line.first()?.is_ascii_digit() {
        return None;
    }

    let is_name = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'$');
    let (name, rest) = line.split_at(line.iter().take_while(is_name).count());
    if !matches!(rest, [] | [b':', ..] | [b' ', b'[' | b'(', ..]) {
        return None;
    }

    let class = name.rsplit(|byte| *byte == b'.').next()?;

    let has_suffix = |name: &[u8]| {
        ["Exception", "Error", "Throwable", "Failure", "Fault"]
            .iter()
            .any(|suffix| name.ends_with(suffix.as_bytes()))
    };

    if class.split(|byte| *byte == b'$').any(has_suffix) {
        return Some(Trace::Message(if class != name { MESSAGE_LINES_MAX } else { 0 }));
    }
    None
}

/// `    at f(...)` of Java, .NET and Node.js, `#0 f()` of PHP and Dart, or a place in Go.
fn is_frame(line: &[u8]) -> bool {
    match line {
        [b' ' | b'\t', ..] => line.trim_ascii_start().starts_with(b"at "),
        [b'#', b'0'..=b'9', ..] => line.contains(&b'(') || line.ends_with(b"{main}"),
        _ => is_go_place(line),
    }
}

/// `/app/main.go:18 (0x6eb4a8)`, as frameworks print the frames of a panic that they recover.
#[inline]
pub(super) fn is_go_place(line: &[u8]) -> bool {
    let Some(call) = line.strip_suffix(b")") else { return false };
    let mut words = call.split(|byte| *byte == b' ');
    let has_line_number = |place: &[u8]| place.contains(&b':') && place.contains(&b'/');
    words.next().is_some_and(has_line_number)
        && words.next().is_some_and(|it| it.starts_with(b"(0x"))
}

/// Recognizes the frames that a trace leaves out: `... 12 more`, `...additional frames elided...`.
#[inline]
fn is_ellipsis(line: &[u8]) -> bool {
    let Some(rest) = line.strip_prefix(b"...") else { return false };
    rest.trim_ascii_start().first().is_none_or(u8::is_ascii_digit) || rest.ends_with(b"...")
}

/// Returns whether the first line of `record` has `word`, in upper or lower case.
fn has_word(record: &[u8], word: &str) -> bool {
    let mut words = first_line(record).split(|byte| !byte.is_ascii_alphabetic());
    words.any(|it| it.eq_ignore_ascii_case(word.as_bytes()))
}

pub(super) fn is_goroutine(line: &[u8]) -> bool {
    line.starts_with(b"goroutine ") && line.ends_with(b"]:")
}

/// Returns whether `line` looks like a call in a Go stack trace: `main.(*Shop).pay(0x1, 0x2)`.
fn is_go_call(line: &[u8]) -> bool {
    line.ends_with(b")") && line.iter().find(|byte| matches!(byte, b' ' | b'(')) == Some(&b'(')
}

/// `main.(*Shop).pay`, as zap and pkg/errors print it.
fn is_go_name(line: &[u8]) -> bool {
    line.first().is_some_and(u8::is_ascii_lowercase)
        && line.last().is_some_and(u8::is_ascii_alphanumeric)
        && line.iter().all(|byte| byte.is_ascii_alphanumeric() || b"./_-(*)[]%".contains(byte))
        && line.contains(&b'.')
}

pub(super) fn starts_with_time(line: &[u8]) -> bool {
    matches!(
        line.strip_prefix(b"[").unwrap_or(line),
        [b'0'..=b'9', b'0'..=b'9', b':' | b'/' | b'-', ..]
            | [b'1' | b'2', _, _, _, b'-' | b'/', ..]
    )
}

/// Whether a line looks like a logger's output: JSON, or text with a time of day or a level.
fn is_log_line(line: &[u8]) -> bool {
    line.starts_with(b"{\"")
        || has_time_of_day(line, TIME_SEARCH_BYTES)
        || severity::of(line, Severity::Info).is_some()
}

/// Returns whether a time such as `10:00:00` starts within the first `bytes` of `line`.
pub(super) fn has_time_of_day(line: &[u8], bytes: usize) -> bool {
    let is_time = |text: &[u8]| matches!(text, [b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9', b':']);
    let start = &line[..line.len().min(bytes + 4)];
    let mut colons = memchr::memchr_iter(b':', start);
    colons.any(|at| at > 0 && start.get(at - 1..at + 4).is_some_and(is_time))
}

fn starts_with_continuation(line: &[u8]) -> bool {
    // The list is long, and this rules out most lines without a loop over it.
    const IS_FIRST_BYTE: [bool; 256] = {
        let mut table = [false; 256];
        let mut index = 0;
        while index < CONTINUATIONS.len() {
            table[CONTINUATIONS[index].as_bytes()[0] as usize] = true;
            index += 1;
        }
        table
    };

    line.first().is_some_and(|first| IS_FIRST_BYTE[usize::from(*first)])
        && starts_with_any(line, &CONTINUATIONS)
}

#[inline(always)]
fn starts_with_any(line: &[u8], prefixes: &[&str]) -> bool {
    // The first byte rules out nearly every prefix. A short list compiles to one jump on it.
    let Some(first) = line.first() else { return false };
    for prefix in prefixes {
        if prefix.as_bytes()[0] == *first && line.starts_with(prefix.as_bytes()) {
            return true;
        }
    }
    false
}
