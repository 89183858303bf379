//! `cat --search`: a regular expression for the whole record.
//!
//! Users know a record from a log file, from `cat`, or from the call that logged it. The expression
//! is therefore tried on each of these spellings, one line at a time as in grep.

use regex::bytes::{Regex, RegexBuilder};

use crate::batch::RecordView;
use crate::outputs::decoder::Decoder;
use crate::primitives::clock::UtcMillis;
use crate::record::alias::{self, Known};
use crate::record::line;
use crate::record::value::{Fields, FieldsBuf, Value};
use crate::tools::cli::filter::grep_syntax;
use crate::tools::cli::filter::needle::Needle;

/// The longest sequence of letters and digits in a time, as in `30T12`.
const TIME_WORD_BYTES_MAX: usize = 5;

/// A compiled expression, and the buffers of one thread.
#[derive(Clone)]
pub(super) struct Search {
    regex: Regex,
    text: Vec<u8>,
    line: String,
}

impl Search {
    /// An error names `flag`.
    pub(super) fn new(flag: &str, pattern: &str, ignores_case: bool) -> Result<Self, String> {
        let mut builder = RegexBuilder::new(&grep_syntax::translate(pattern));
        builder.case_insensitive(ignores_case).multi_line(true).crlf(true);
        let regex = builder.build().map_err(|error| {
            format!("{flag}: {error}\nTo search for a character such as ( or [, write \\( or \\[.")
        })?;
        Ok(Self { regex, text: Vec::new(), line: String::new() })
    }

    pub(super) fn into_regex(self) -> Regex {
        self.regex
    }

    pub(super) fn matches(&mut self, record: &RecordView<'_>, decoder: &mut Decoder) -> bool {
        self.spell(record, decoder);
        // The first test is the faster one, but lets a match span lines.
        self.regex.is_match(&self.text)
            && self.text.split(|byte| *byte == b'\n').any(|line| self.regex.is_match(line))
    }

    /// Fills `text` with the spellings of `record`.
    fn spell(&mut self, record: &RecordView<'_>, decoder: &mut Decoder) {
        let Self { text, line, .. } = self;
        let entry = decoder.decode(record);
        let mut strings = FieldsBuf::unbounded();
        let attributes = entry.fields.to_strings(&mut strings).pairs();

        line.clear();
        let time = UtcMillis(record.timestamp_ms);
        let named = attributes.map(|(name, value)| (name, Some(value)));
        line::append(line, time, entry.severity, entry.text, named);

        text.clear();
        text.extend_from_slice(line.as_bytes());
        push_line(text, entry.text);
        // With a JSON format, the value is the whole document.
        if let Some(value) = record.value.filter(|value| *value != entry.text) {
            push_line(text, value);
        }

        let mut members = FieldsBuf::unbounded();
        let _is_object = members.push_json_members(entry.text);
        for fields in [entry.fields, entry.resource, members.fields()] {
            push_fields(text, fields);
        }
    }
}

/// Returns bytes that a stored record must have to match `pattern`, if that is plain text.
pub(super) fn needle(pattern: &str) -> Option<Needle> {
    if pattern.contains(|it| r"\+*?()|[]{}".contains(it)) {
        return None;
    }

    // A format may store an attribute under another name, and the time is stored as a number.
    let value = pattern.rsplit('=').next()?;
    let may_be_time = |word: &str| {
        word.len() <= TIME_WORD_BYTES_MAX && word.chars().all(|it| "0123456789TZ".contains(it))
    };
    let words = value.split(|it: char| !it.is_ascii_alphanumeric());
    Needle::of(words.filter(|word| !may_be_time(word)).max_by_key(|word| word.len())?)
}

fn push_line(text: &mut Vec<u8>, line: &[u8]) {
    if !line.is_empty() {
        text.push(b'\n');
        text.extend_from_slice(line::without_line_ending(line));
    }
}

/// Appends each string unquoted and unescaped, alone and after its name.
fn push_fields(text: &mut Vec<u8>, fields: Fields<'_>) {
    for (name, value) in fields {
        match value {
            Value::String(string) | Value::Bytes(string) => {
                push_line(text, string);
                push_pair(text, name, string);
                // A JSON format renames these, as in `log.logger` for `logger`.
                let renamed = alias::resolve(name, false);
                for other in renamed.into_iter().flat_map(Known::given_names) {
                    push_pair(text, other.as_bytes(), string);
                }
            }
            Value::Array(inner) | Value::Map(inner) => push_fields(text, inner),
            _ => {}
        }
    }
}

fn push_pair(text: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    for part in [b"\n", name, b"=", line::without_line_ending(value)] {
        text.extend_from_slice(part);
    }
}
