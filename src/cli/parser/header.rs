//! Splits the start of a text line into tokens, to tell the logger's header from the message.
//!
//! Remote users write parts of messages: user names, URLs, search terms. A time or a level counts
//! only in the header, which consists of numbers, qualified names, columns and bracketed fields.

use std::net::{IpAddr, SocketAddr};

use crate::parser::time::skip_spaces;

/// The bytes that belong to a token.
const IS_TOKEN: [bool; 256] = {
    let separators = b" \t\n\r\x1b[](){}<>|,;\"'=";
    let mut table = [true; 256];
    let mut index = 0;
    while index < separators.len() {
        table[separators[index] as usize] = false;
        index += 1;
    }
    table
};

/// A piece of a log line between separators, such as spaces, brackets, quotes and `=`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) text: &'a [u8],
    /// The line from the start of the token.
    pub(super) onward: &'a [u8],
    /// The separators between the previous token and this one.
    pub(super) gap: &'a [u8],
    pub(super) is_bracketed: bool,
}

impl<'a> Token<'a> {
    /// The line after the token.
    pub(super) fn rest(&self) -> &'a [u8] {
        &self.onward[self.text.len()..]
    }

    /// If this token is the key of a logfmt `key=value` pair, returns the rest of the line from the
    /// value on, without an opening quote.
    pub(super) fn value(&self) -> Option<&'a [u8]> {
        let value = self.rest().strip_prefix(b"=")?;
        Some(value.strip_prefix(b"\"").unwrap_or(value))
    }

    /// Returns the token without a trailing `:` or `.` if it could be a word of a sentence, that
    /// is, if it has only ASCII letters and non-ASCII characters.
    pub(super) fn word(&self) -> Option<&'a [u8]> {
        let word = if let [word @ .., b':' | b'.'] = self.text { word } else { self.text };
        let is_word = word.iter().all(|byte| byte.is_ascii_alphabetic() || !byte.is_ascii());
        (is_word && !word.is_empty()).then_some(word)
    }

    /// Whether a column separator or padding follows.
    pub(super) fn ends_column(&self) -> bool {
        matches!(
            self.rest(),
            [b'|' | b'\t', ..] | [b' ', b'|' | b' ', ..] | [b' ', b'-' | b':', b' ', ..]
        )
    }

    pub(super) fn has_time_of_day(&self) -> bool {
        // ISO 8601 joins it to the date.
        let time = if let Some(b'T') = self.text.get(10) { &self.text[11..] } else { self.text };
        matches!(
            time,
            [b'0'..=b'2', b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9', ..]
                | [b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9', ..]
        )
    }
}

/// Iterates over the tokens of a record's first line. Skips colours and the values of logfmt pairs.
pub(super) struct Tokens<'a> {
    rest: &'a [u8],
    depth: usize,
}

impl<'a> Tokens<'a> {
    pub(super) fn of(line: &'a [u8]) -> Self {
        Self { rest: line, depth: 0 }
    }

    /// Continues at `rest`, which is a later part of the line.
    pub(super) fn resume(&mut self, rest: &'a [u8]) {
        self.rest = rest;
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    #[inline]
    fn next(&mut self) -> Option<Token<'a>> {
        let start = self.rest.strip_prefix(b"=").map_or(self.rest, after_value);
        let mut onward = start;
        loop {
            match onward {
                [] | [b'\n', ..] => return None,
                [b'[' | b'(' | b'{' | b'<', ..] => self.depth += 1,
                [b']' | b')' | b'}' | b'>', ..] => self.depth = self.depth.saturating_sub(1),
                [b'\x1b', b'[', rest @ ..] => {
                    onward = &rest[rest.iter().position(u8::is_ascii_alphabetic)?..];
                }
                [0x80..=u8::MAX, ..] if skip_spaces(onward).len() < onward.len() => {
                    onward = skip_spaces(onward);
                    continue;
                }
                [byte, ..] if IS_TOKEN[usize::from(*byte)] => break,
                _ => {}
            }
            onward = &onward[1..];
        }

        let length = onward.iter().take_while(|byte| IS_TOKEN[usize::from(**byte)]).count();
        let text = &onward[..length];
        let gap = &start[..start.len() - onward.len()];
        self.rest = &onward[length..];
        Some(Token { text, onward, gap, is_bracketed: self.depth > 0 })
    }
}

/// Skips a quoted or unquoted logfmt value.
fn after_value(text: &[u8]) -> &[u8] {
    let Some(mut rest) = text.strip_prefix(b"\"") else {
        let length = memchr::memchr3(b' ', b'\n', b']', text);
        return &text[length.unwrap_or(text.len())..];
    };

    while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
        match &rest[at..] {
            [b'\\', _, after @ ..] => rest = after,
            _ => return &rest[at + 1..],
        }
    }
    &[]
}

pub(super) fn is_weekday(word: &[u8]) -> bool {
    let Some(start) = word.first_chunk() else { return false };
    let name: &[u8] = match &start.map(|letter: u8| letter.to_ascii_lowercase()) {
        b"mon" => b"monday",
        b"tue" => b"tuesday",
        b"wed" => b"wednesday",
        b"thu" => b"thursday",
        b"fri" => b"friday",
        b"sat" => b"saturday",
        b"sun" => b"sunday",
        _ => return false,
    };
    word.len() == start.len() || word.eq_ignore_ascii_case(name)
}

pub(super) fn is_address(text: &[u8]) -> bool {
    let parses = |text: &str| text.parse::<IpAddr>().is_ok() || text.parse::<SocketAddr>().is_ok();
    text.iter().filter(|byte| matches!(byte, b'.' | b':')).count() > 1
        && str::from_utf8(text).is_ok_and(parses)
}
