//! Recognizes and converts the lines of a formatter whose charset is UTF-16.
//!
//! Other usual charsets contain ASCII, so code that looks for ASCII can read them as bytes.

const BYTE_ORDER_MARK: u16 = 0xfeff;

/// The byte order of a text in UTF-16.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Utf16 {
    Little,
    Big,
}

impl Utf16 {
    /// Returns the byte order of `line`, or `None` if it does not look like UTF-16.
    #[inline]
    pub(crate) fn of(line: &[u8]) -> Option<Self> {
        let first = *line.first_chunk()?;
        let last = *line.last_chunk()?;
        if !line.len().is_multiple_of(2) {
            return None;
        }

        let is_ascii = |unit: u16| (1..0x80).contains(&unit);
        // A NUL at only one end may be part of a message in UTF-8.
        let fits = |order: &Self| match [first, last].map(|bytes| order.unit(bytes)) {
            [BYTE_ORDER_MARK, _] => true,
            [first, last] if is_ascii(first) && is_ascii(last) => true,
            [first, last] => (is_ascii(first) || is_ascii(last)) && str::from_utf8(line).is_err(),
        };
        [Self::Little, Self::Big].into_iter().find(fits)
    }

    /// Converts `bytes` to UTF-8. A byte order mark is kept as a character.
    pub(crate) fn decode(self, bytes: &[u8]) -> String {
        let units = bytes.as_chunks().0.iter().map(|pair| self.unit(*pair));
        char::decode_utf16(units).map(|it| it.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
    }

    /// Converts the UTF-8 in `text`, which at most doubles its size.
    pub(crate) fn encode(self, text: &[u8]) -> Vec<u8> {
        let bytes = |unit: u16| match self {
            Self::Little => unit.to_le_bytes(),
            Self::Big => unit.to_be_bytes(),
        };
        String::from_utf8_lossy(text).encode_utf16().flat_map(bytes).collect()
    }

    #[inline]
    fn unit(self, bytes: [u8; 2]) -> u16 {
        match self {
            Self::Little => u16::from_le_bytes(bytes),
            Self::Big => u16::from_be_bytes(bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_byte_order_is_recognized_and_utf8_is_not_mistaken() {
        for order in [Utf16::Little, Utf16::Big] {
            for text in ["a\n", "\u{feff}日本", "訂單 7\r\n", "no end 😀"] {
                let bytes = order.encode(text.as_bytes());
                assert_eq!(Utf16::of(&bytes), Some(order), "{text}");
                assert_eq!(order.decode(&bytes), text);
            }
        }
        for line in [&b""[..], b"ab", b"ab\0\n", b"a\0b\n", b"caf\xe9 \n"] {
            assert_eq!(Utf16::of(line), None, "{line:?}");
        }
    }
}
