//! Parses JSON (RFC 8259) into fields.
//!
//! `serde_json` is not used, because it rejects a whole document for one lone surrogate, invalid
//! byte or out-of-range number, and rounds large integers. Here such a number becomes a string.

use std::borrow::Cow;

use crate::record::json::{plain_prefix, read_escape};
use crate::record::value::{FieldsBuf, Kind, Value};

/// A JSON parser, which holds the unparsed rest of its text.
pub(super) struct Parser<'a>(&'a [u8]);

impl<'a> Parser<'a> {
    #[inline]
    pub(super) fn new(json: &'a [u8]) -> Self {
        Self(json)
    }

    /// Parses the whole text as one value, and appends it to `out` as `name`. If this returns
    /// `false`, `out` may hold a part of the value.
    #[inline]
    pub(super) fn read_value(mut self, out: &mut FieldsBuf, name: &[u8]) -> bool {
        self.value(out, name).is_some() && self.token().is_none()
    }

    /// Parses the whole text as a JSON object, and appends each member to `out`. Returns `false` if
    /// the text is not a valid object or exceeds the limits of `out`. As with
    /// [`Parser::read_value`], `out` may then hold a partial result.
    #[inline]
    pub(super) fn read_members(mut self, out: &mut FieldsBuf) -> bool {
        self.token() == Some(b'{') && self.members(out, b'}').is_some() && self.token().is_none()
    }

    #[inline]
    fn peek(&mut self) -> Option<u8> {
        while let [b' ' | b'\t' | b'\r' | b'\n', rest @ ..] = self.0 {
            self.0 = rest;
        }
        self.0.first().copied()
    }

    #[inline]
    fn token(&mut self) -> Option<u8> {
        let byte = self.peek()?;
        self.0 = &self.0[1..];
        Some(byte)
    }

    #[inline]
    fn skip(&mut self, expected: &[u8]) -> bool {
        let Some(rest) = self.0.strip_prefix(expected) else { return false };
        self.0 = rest;
        true
    }

    fn value(&mut self, out: &mut FieldsBuf, name: &[u8]) -> Option<()> {
        let text;
        let value = match self.peek()? {
            b'{' => return self.nested(out, name, Kind::Map, b'}'),
            b'[' => return self.nested(out, name, Kind::Array, b']'),
            b'"' => {
                text = self.string()?;
                Value::String(&text)
            }
            b't' => self.skip(b"true").then_some(Value::Bool(true))?,
            b'f' => self.skip(b"false").then_some(Value::Bool(false))?,
            b'n' => self.skip(b"null").then_some(Value::Null)?,
            _ => self.number()?,
        };

        let fits = value.with_encoded(<[u8]>::len) <= out.room();
        out.push(name, value);
        (fits && !out.is_full()).then_some(())
    }

    fn nested(&mut self, out: &mut FieldsBuf, name: &[u8], kind: Kind, end: u8) -> Option<()> {
        self.token()?;
        if !out.open(name, kind, 0) {
            return None;
        }

        self.members(out, end)?;
        out.close();
        Some(())
    }

    fn members(&mut self, out: &mut FieldsBuf, end: u8) -> Option<()> {
        if self.peek()? == end {
            self.token();
            return Some(());
        }

        loop {
            let mut name = Cow::default();
            if end == b'}' {
                name = self.string()?;
                if self.token()? != b':' {
                    return None;
                }
            }
            self.value(out, &name)?;

            match self.token()? {
                b',' => {}
                other => return (other == end).then_some(()),
            }
        }
    }

    #[inline]
    fn string(&mut self) -> Option<Cow<'a, [u8]>> {
        if self.token()? != b'"' {
            return None;
        }

        let mut text = Cow::Borrowed(self.plain());
        loop {
            let rest = self.0;
            let character = match self.0.split_off_first()? {
                b'"' => return Some(text),
                b'\\' => {
                    let (character, length) = read_escape(rest)?;
                    self.0 = &rest[length..];
                    character
                }
                0x7f => '\x7f',
                _control => return None,
            };

            text.to_mut().extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            text.to_mut().extend_from_slice(self.plain());
        }
    }

    #[inline]
    fn plain(&mut self) -> &'a [u8] {
        let (plain, rest) = self.0.split_at(plain_prefix::<false>(self.0));
        self.0 = rest;
        plain
    }

    fn number(&mut self) -> Option<Value<'a>> {
        let start = self.0;
        self.skip(b"-");
        if !self.skip(b"0") {
            self.digits()?;
        }

        let after_integer = self.0.len();
        if self.skip(b".") {
            self.digits()?;
        }
        if self.skip(b"e") || self.skip(b"E") {
            let _has_sign = self.skip(b"+") || self.skip(b"-");
            self.digits()?;
        }

        let text = str::from_utf8(&start[..start.len() - self.0.len()]).ok()?;
        let number = if self.0.len() == after_integer {
            text.parse().map(Value::Signed).or_else(|_| text.parse().map(Value::Unsigned)).ok()
        } else {
            text.parse().ok().filter(|number: &f64| number.is_finite()).map(Value::Double)
        };
        Some(number.unwrap_or(Value::String(text.as_bytes())))
    }

    fn digits(&mut self) -> Option<()> {
        let count = self.0.iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.0 = &self.0[count..];
        (count > 0).then_some(())
    }
}
