//! `cat --search`: a regular expression for the whole record.
//!
//! Users know a record from a log file, from `cat`, or from the call that logged it. The expression
//! is therefore tried on each of these spellings, one line at a time as in grep.
//!
//! Spelling is slow, so the stored bytes are first searched for the text that the expression
//! requires (see `required`).

use std::ops::RangeInclusive;

use logdrive::internals::cli::batch::RecordView;
use logdrive::internals::cli::http::Decoder;
use logdrive::internals::cli::record::alias::Known;
use logdrive::internals::cli::record::names::{LINE_NAME, RESOURCE_NAME, TYPED_NAME, TYPES_HEADER};
use logdrive::internals::cli::record::{Fields, FieldsBuf, Value, alias, line};
use logdrive::internals::cli::time::UtcMillis;
use memchr::memmem::Finder;
use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::ParserBuilder;

use crate::inspect::timeline::Places;
use crate::shared::filter::needle::Needle;
use crate::shared::filter::{grep_syntax, required};

/// The years 0 to 9999 in Unix milliseconds. With longer years, any number could be in a time.
const TIMES: RangeInclusive<i64> = -62_167_219_200_000..=253_402_300_799_999;
/// The headers of records whose message or attributes may be stored otherwise than as UTF-8 text.
const ENCODING_NAMES: [&str; 4] = [LINE_NAME, RESOURCE_NAME, TYPED_NAME, TYPES_HEADER];
/// How each of those names starts.
const ENCODING_PREFIX: &str = "logdrive.";

/// A compiled expression, and the buffers of one thread.
#[derive(Clone)]
pub(super) struct Search {
    regex: Regex,
    /// Each of these is in a matching record, unless that has one of [`ENCODING_NAMES`].
    needles: Vec<Needle>,
    encoding_prefix: Finder<'static>,
    text: Vec<u8>,
    line: String,
}

impl Search {
    /// An error names `flag`.
    pub(super) fn new(flag: &str, pattern: &str, ignores_case: bool) -> Result<Self, String> {
        let pattern = grep_syntax::translate(pattern);
        let mut builder = RegexBuilder::new(&pattern);
        builder.case_insensitive(ignores_case).multi_line(true).crlf(true);
        let regex = builder.build().map_err(|error| {
            format!("{flag}: {error}\nTo search for a character such as ( or [, write \\( or \\[.")
        })?;

        let mut parser = ParserBuilder::new().case_insensitive(ignores_case).utf8(false).build();
        let needles = parser.parse(&pattern).map(|it| required::needles(&it)).unwrap_or_default();

        let encoding_prefix = Finder::new(ENCODING_PREFIX);
        Ok(Self { regex, needles, encoding_prefix, text: Vec::new(), line: String::new() })
    }

    pub(super) fn into_regex(self) -> Regex {
        self.regex
    }

    /// Returns where the encoded `records` may have one that matches.
    pub(super) fn places(&self, records: &[u8]) -> Places {
        let Some((first, others)) = self.needles.split_first() else { return Places::Anywhere };
        if self.has_encoding(records) {
            return Places::Anywhere;
        }

        match first.positions(records) {
            Some(positions) if positions.is_empty() => Places::NONE,
            _ if !others.iter().all(|needle| needle.may_be_in(records)) => Places::NONE,
            Some(positions) => Places::At(positions),
            None => Places::Anywhere,
        }
    }

    pub(super) fn matches(&mut self, record: &RecordView<'_>, decoder: &mut Decoder) -> bool {
        self.may_match(record) && self.matches_spelling(record, decoder)
    }

    fn may_match(&self, record: &RecordView<'_>) -> bool {
        let headers = record.headers().as_bytes();
        let parts = [record.value, Some(headers), record.key];
        let is_there = |needle: &Needle| parts.iter().flatten().any(|part| needle.may_be_in(part));
        self.needles.iter().all(is_there) || self.has_encoding(headers)
    }

    fn has_encoding(&self, encoded: &[u8]) -> bool {
        let mut starts = self.encoding_prefix.find_iter(encoded);
        starts.any(|at| ENCODING_NAMES.iter().any(|it| encoded[at..].starts_with(it.as_bytes())))
    }

    fn matches_spelling(&mut self, record: &RecordView<'_>, decoder: &mut Decoder) -> bool {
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
        let time = UtcMillis(record.timestamp_ms.clamp(*TIMES.start(), *TIMES.end()));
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

#[cfg(test)]
mod tests;
