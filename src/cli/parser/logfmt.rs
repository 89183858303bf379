//! Splits a logfmt line, such as `level=warn msg="stock is low" left=2`, into its pairs.

use crate::parser::json::{self, Key, MemberReader, Value};

/// A line with a single pair is more likely a printed variable.
const PAIRS_MIN: usize = 2;

/// Reads the pairs as the members of a JSON object. All values are strings.
pub(crate) struct Pairs<'a> {
    rest: &'a [u8],
    count: usize,
}

impl<'a> Pairs<'a> {
    /// Returns `None` unless `text` starts with a name and an equals sign.
    pub(crate) fn of(text: &'a [u8]) -> Option<Self> {
        split_name(text).map(|_| Self { rest: text, count: 0 })
    }
}

impl<'a> MemberReader<'a> for Pairs<'a> {
    const HAS_TYPES: bool = false;

    fn skip_key(&mut self, _of_json: &Key) -> bool {
        false
    }

    fn next_name(&mut self) -> Option<&'a [u8]> {
        let (name, rest) = split_name(self.rest)?;
        self.rest = rest;
        Some(name)
    }

    fn next_value(&mut self) -> Option<Value<'a>> {
        // Go quotes a string with nearly the escapes of JSON. The others stay as they are.
        let (value, rest) = if self.rest.starts_with(b"\"") {
            json::string(self.rest)?
        } else {
            let length = memchr::memchr2(b' ', b'\n', self.rest).unwrap_or(self.rest.len());
            (Value::Plain(&self.rest[..length]), &self.rest[length..])
        };

        let spaces = rest.iter().take_while(|byte| **byte == b' ').count();
        self.rest = &rest[spaces..];
        self.count += 1;
        (spaces > 0 || rest.is_empty()).then_some(value)
    }

    fn is_complete(&self) -> bool {
        self.rest.is_empty() && self.count >= PAIRS_MIN
    }
}

/// Returns the name at the start of `text`, and what follows its equals sign.
fn split_name(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let is_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"_.-/@".contains(byte);
    let (name, rest) = text.split_at(text.iter().take_while(is_name).count());

    // A command's flag is no name.
    let first = name.first()?;
    let is_word = first.is_ascii_alphabetic() || matches!(first, b'_' | b'@');
    is_word.then_some((name, rest.strip_prefix(b"=")?))
}

/// Returns whether `line` begins with a lower-case name and an equals sign.
#[inline]
pub(super) fn is_logfmt(line: &[u8]) -> bool {
    line.iter().find(|byte| !byte.is_ascii_lowercase()) == Some(&b'=')
}
