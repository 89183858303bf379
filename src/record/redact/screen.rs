//! A quick test that redaction would leave a record unchanged, so that a plan may write it.
//!
//! Every rule of redaction needs the last part of a listed name, or an escape that could spell it,
//! somewhere in the record's names, values, format or message.

use crate::record::redact::Names;

/// Searches text for the words without which nothing is redacted.
#[derive(Debug)]
pub(crate) struct Screen {
    /// In lower case, and at least one byte long.
    words: Vec<Vec<u8>>,
    /// For each byte, whether a word starts with it.
    starts: Box<[bool; 256]>,
    /// Whether a format's escaping leaves all words as they are.
    is_reliable: bool,
}

impl Screen {
    /// Creates the screen for the value of the `redact` option.
    pub(crate) fn new(list: &str) -> Self {
        let mut screen =
            Self { words: Vec::new(), starts: Box::new([false; _]), is_reliable: true };

        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        for name in Names::new(list).0 {
            let word = name.rsplit('.').next().unwrap_or_default();
            screen.is_reliable &= !word.is_empty() && word.bytes().all(is_plain);
            screen.add(word.as_bytes());
        }

        screen.add(b"\\u");
        screen
    }

    fn add(&mut self, word: &[u8]) {
        let Some(first) = word.first() else { return };
        self.starts[usize::from(*first)] = true;
        self.starts[usize::from(first.to_ascii_uppercase())] = true;
        self.words.push(word.to_vec());
    }

    /// Returns `false` if `text` gives redaction no reason to change a record.
    pub(crate) fn may_match(&self, text: &[u8]) -> bool {
        if !self.is_reliable {
            return true;
        }

        let starts_word = |rest: &[u8]| {
            let is_start = |word: &Vec<u8>| {
                rest.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word))
            };
            self.words.iter().any(is_start)
        };
        let mut bytes = text.iter().enumerate();
        bytes.any(|(at, byte)| self.starts[usize::from(*byte)] && starts_word(&text[at..]))
    }
}
