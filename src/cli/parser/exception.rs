//! Finds the exception in a program's JSON line, and gives its parts the names that adapters use.
//!
//! zap, logrus, zerolog and slog write an error as a string. pino and Bunyan write an object.

use logdrive::internals::cli::record::Names;
use logdrive::internals::cli::record::json::EXCEPTION;
use memchr::memmem;

use crate::parser::json::{self, MemberReader, Members, NAME_BYTES_MAX, Value, is_among};

const ERROR_FIELDS: [&str; 2] = ["error", "err"];
/// Those of zap, Logstash's encoder, winston and pino, python-json-logger, structlog and Serilog.
const STACK_TRACE_FIELDS: [&str; 6] =
    ["stacktrace", "stack_trace", "stack", "exc_info", "exception", "@x"];
/// The members of an error object that have its class, in pino and in Bunyan.
const TYPE_FIELDS: [&str; 2] = ["type", "name"];

/// What a member of a line may hold, judging by its name.
#[derive(Clone, Copy, Debug)]
pub(super) enum Candidate {
    Error,
    StackTrace,
}

impl Candidate {
    pub(super) fn of(name: &[u8]) -> Option<Self> {
        if is_among(name, &ERROR_FIELDS) {
            return Some(Self::Error);
        }
        is_among(name, &STACK_TRACE_FIELDS).then_some(Self::StackTrace)
    }
}

/// The parts of an exception, in the order of [`EXCEPTION`].
#[derive(Clone, Copy)]
enum Part {
    Type,
    Message,
    StackTrace,
}

impl Part {
    /// Returns the part that the member `name` of an error object holds.
    fn of_member(name: &[u8], value: Value<'_>) -> Option<Self> {
        match value {
            Value::Other(_) => None,
            _ if is_among(name, &TYPE_FIELDS) => Some(Self::Type),
            _ if name.eq_ignore_ascii_case(b"message") => Some(Self::Message),
            _ => is_among(name, &STACK_TRACE_FIELDS).then_some(Self::StackTrace),
        }
    }
}

/// The exception of one line.
pub(super) struct Exception<'a> {
    /// Whether each [`Part`] has been found. A second candidate keeps its name.
    is_found: [bool; 3],
    /// A field that is redacted keeps its name too, or the rule would miss it.
    sensitive: Option<&'a Names>,
}

impl<'a> Exception<'a> {
    pub(super) fn new(sensitive: Option<&'a Names>) -> Self {
        Self { is_found: [false; _], sensitive }
    }

    /// Calls `add` with each attribute that the member `name` becomes, until that returns `None`.
    /// `path` is a buffer.
    pub(super) fn split(
        &mut self,
        candidate: Candidate,
        name: &[u8],
        value: Value<'_>,
        path: &mut Vec<u8>,
        mut add: impl FnMut(&[u8], Value<'_>) -> Option<()>,
    ) -> Option<()> {
        let part = match (candidate, value) {
            (Candidate::Error, Value::Other(object)) if self.is_exception(object) => {
                for (member, value) in Members::of(object)? {
                    name.clone_into(path);
                    path.push(b'.');
                    json::unescape(member, path);
                    add(self.rename(path, Part::of_member(member, value)), value)?;
                }
                return Some(());
            }
            (Candidate::Error, Value::Plain([_, ..]) | Value::Escaped(_)) => Some(Part::Message),
            // A single line is something else, as in `"stack":"production"`.
            (Candidate::StackTrace, Value::Escaped(text)) => {
                memmem::find(text, br"\n").map(|_| Part::StackTrace)
            }
            _ => None,
        };
        add(self.rename(name, part), value)
    }

    /// Returns whether `json` is an object with the line's first stack trace, whose members can all
    /// become attributes.
    fn is_exception(&self, json: &[u8]) -> bool {
        let Some(mut members) = Members::of(json) else { return false };

        let mut has_stack_trace = false;
        for (name, value) in members.by_ref() {
            if name.len() > NAME_BYTES_MAX || str::from_utf8(name).is_err() {
                return false;
            }
            has_stack_trace |= matches!(Part::of_member(name, value), Some(Part::StackTrace));
        }

        has_stack_trace && members.is_complete() && !self.is_found[Part::StackTrace as usize]
    }

    /// Returns the attribute's name for the field `name`, which may hold a `part`.
    fn rename<'n>(&mut self, name: &'n [u8], part: Option<Part>) -> &'n [u8] {
        let Some(index) = part.map(|part| part as usize) else { return name };
        if self.is_found[index] || self.sensitive.is_some_and(|names| names.contains(name)) {
            return name;
        }

        self.is_found[index] = true;
        EXCEPTION[index].as_bytes()
    }
}
