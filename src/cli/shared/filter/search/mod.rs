//! `cat --search`: a regular expression for the whole record.
//!
//! Spelling a record is slow, so the stored bytes are first searched for the text that the
//! expression requires (see `required`).

use std::ops::RangeInclusive;

use logdrive::internals::cli::batch::RecordView;
use logdrive::internals::cli::http::Decoder;
use logdrive::internals::cli::record::names::{LINE_NAME, RESOURCE_NAME, TYPED_NAME, TYPES_HEADER};
use logdrive::internals::cli::time::UtcMillis;
use memchr::memmem::Finder;
use regex::bytes::Regex;
use regex_syntax::ParserBuilder;

use crate::condition::expression::{Expression, Spellings};
use crate::inspect::timeline::Places;
use crate::shared::filter::needle::Needle;
use crate::shared::filter::required;

/// The years 0 to 9999 in Unix milliseconds. With longer years, any number could be in a time.
const TIMES: RangeInclusive<i64> = -62_167_219_200_000..=253_402_300_799_999;
/// The headers of records whose message or attributes may be stored otherwise than as UTF-8 text.
const ENCODING_NAMES: [&str; 4] = [LINE_NAME, RESOURCE_NAME, TYPED_NAME, TYPES_HEADER];
/// How each of those names starts.
const ENCODING_PREFIX: &str = "logdrive.";

/// A compiled expression, and the buffers of one thread.
#[derive(Clone)]
pub(super) struct Search {
    expression: Expression,
    /// Each of these is in a matching record, unless that has one of [`ENCODING_NAMES`].
    needles: Vec<Needle>,
    encoding_prefix: Finder<'static>,
    spellings: Spellings,
}

impl Search {
    /// An error names `flag`.
    pub(super) fn new(flag: &str, pattern: &str, ignores_case: bool) -> Result<Self, String> {
        let expression = Expression::new(flag, pattern, ignores_case)?;

        let mut parser = ParserBuilder::new().case_insensitive(ignores_case).utf8(false).build();
        let needles = parser
            .parse(expression.regex.as_str())
            .map(|it| required::needles(&it))
            .unwrap_or_default();

        let encoding_prefix = Finder::new(ENCODING_PREFIX);
        Ok(Self { expression, needles, encoding_prefix, spellings: Spellings::default() })
    }

    pub(super) fn into_regex(self) -> Regex {
        self.expression.regex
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
        self.expression.matches(&self.spellings)
    }

    fn spell(&mut self, record: &RecordView<'_>, decoder: &mut Decoder) {
        let entry = decoder.decode(record);
        let time = UtcMillis(record.timestamp_ms.clamp(*TIMES.start(), *TIMES.end()));
        self.spellings.set(time, entry.severity, entry.text, entry.fields);

        // With a JSON format, the value is the whole document.
        let document = record.value.filter(|value| *value != entry.text);
        self.spellings.add_stored(document, entry.resource);
    }
}

#[cfg(test)]
mod tests;
