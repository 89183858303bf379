//! Text that can be searched for in encoded records, without parsing them.

use logdrive::internals::cli::record::json;
use memchr::memmem::Finder;
use regex::bytes::Regex;

/// How JSON's general escape starts.
const ESCAPE: &[u8] = br"\u";

/// Text that consists of letters, digits, spaces and [`is_plain`] punctuation.
#[derive(Clone)]
pub(super) struct Word {
    pub text: String,
    pub ignores_case: bool,
}

/// Words of which a record must contain one.
#[derive(Clone)]
pub(super) struct Needle {
    words: Regex,
    escape: Finder<'static>,
    /// Whether only ASCII can match. Without regard to case, `k` also matches the Kelvin sign.
    is_ascii: bool,
    /// The length of the shortest word.
    bytes: usize,
}

impl Needle {
    /// Searches for the longest part of `text` that JSON encoders do not escape, if it has one.
    pub(super) fn of(text: &str) -> Option<Self> {
        let parts = text.split(|it| !is_plain(it));
        let longest = parts.max_by_key(|part| part.len()).filter(|part| !part.is_empty())?;
        Self::any_of(&[Word { text: longest.to_owned(), ignores_case: false }])
    }

    /// Returns `None` if there are no `words`, or too many.
    pub(super) fn any_of(words: &[Word]) -> Option<Self> {
        let bytes = words.iter().map(|word| word.text.len()).min()?;
        let is_ascii = words.iter().all(|word| word.text.is_ascii() && !word.ignores_case);

        let patterns = words.iter().map(|word| {
            let flag = if word.ignores_case { "i" } else { "" };
            format!("(?{flag}:{})", regex::escape(&word.text))
        });
        let words = Regex::new(&Vec::from_iter(patterns).join("|")).ok()?;
        Some(Self { words, escape: Finder::new(ESCAPE), is_ascii, bytes })
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns false if `encoded` cannot contain a word, neither plain nor in a JSON string.
    pub(super) fn may_be_in(&self, encoded: &[u8]) -> bool {
        self.words.is_match(encoded) || self.may_be_escaped(encoded)
    }

    /// Returns the positions of the words in `encoded`, or `None` if an escape may hide one.
    pub(super) fn positions(&self, encoded: &[u8]) -> Option<Vec<usize>> {
        let starts = self.words.find_iter(encoded).map(|found| found.start());
        (!self.may_be_escaped(encoded)).then(|| starts.collect())
    }

    /// JSON allows an escape for any character.
    fn may_be_escaped(&self, encoded: &[u8]) -> bool {
        let mut escapes = self.escape.find_iter(encoded);
        escapes.any(|at| match json::read_escape(&encoded[at..]) {
            // It may start an escape in a document within the string.
            Some(('\\', _)) => true,
            Some((character, _)) if character.is_ascii() => is_plain(character),
            Some(_) => !self.is_ascii,
            None => false,
        })
    }
}

/// Besides what JSON requires, encoders escape `/`, HTML's characters and all but ASCII.
pub(super) fn is_plain(character: char) -> bool {
    character.is_ascii_alphanumeric() || " _-.,:".contains(character)
}
