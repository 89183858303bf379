//! A regular expression for the whole record, in the syntax of `grep -E`.
//!
//! Users know a record from a log file, from `cat`, or from the call that logged it. The expression
//! is therefore tried on each of these spellings, one line at a time as in grep.

use logdrive::internals::cli::record::alias::Known;
use logdrive::internals::cli::record::{Fields, FieldsBuf, Value, alias, line};
use logdrive::internals::cli::time::UtcMillis;
use regex::bytes::{Regex, RegexBuilder};

use crate::condition::grep_syntax;

#[derive(Clone, Debug)]
pub(crate) struct Expression {
    pub(crate) regex: Regex,
}

impl Expression {
    /// An error names `flag`.
    pub(crate) fn new(flag: &str, pattern: &str, ignores_case: bool) -> Result<Self, String> {
        let mut builder = RegexBuilder::new(&grep_syntax::translate(pattern));
        builder.case_insensitive(ignores_case).multi_line(true).crlf(true);
        let regex = builder.build().map_err(|error| {
            format!("{flag}: {error}\nTo search for a character such as ( or [, write \\( or \\[.")
        })?;
        Ok(Self { regex })
    }

    pub(crate) fn matches(&self, spellings: &Spellings) -> bool {
        // The first test is the faster one, but lets a match span lines.
        self.regex.is_match(&spellings.text)
            && spellings.text.split(|byte| *byte == b'\n').any(|line| self.regex.is_match(line))
    }
}

/// The spellings of one record, one per line.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spellings {
    pub(crate) text: Vec<u8>,
    line: String,
}

impl Spellings {
    /// Replaces them with those of a record.
    pub(crate) fn set(
        &mut self,
        time: UtcMillis,
        severity: Option<&[u8]>,
        message: &[u8],
        fields: Fields<'_>,
    ) {
        let Self { text, line } = self;
        let mut strings = FieldsBuf::unbounded();
        let attributes = fields.to_strings(&mut strings).pairs();

        line.clear();
        line::append(line, time, severity, message, attributes.map(|(name, it)| (name, Some(it))));

        text.clear();
        text.extend_from_slice(line.as_bytes());
        push_line(text, message);

        let mut members = FieldsBuf::unbounded();
        let _is_object = members.push_json_members(message);
        push_fields(text, fields);
        push_fields(text, members.fields());
    }

    /// Adds the `document` that a JSON format has stored, and the record's `resource`.
    pub(crate) fn add_stored(&mut self, document: Option<&[u8]>, resource: Fields<'_>) {
        push_line(&mut self.text, document.unwrap_or_default());
        push_fields(&mut self.text, resource);
    }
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
                let is_listed = |known: &&Known| known.names().any(|it| it.as_bytes() == name);
                let renamed = alias::resolve(name, false).filter(is_listed);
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
