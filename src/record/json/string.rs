//! JSON string escaping, 8 or 32 bytes at a time, and the decoding of escapes.

const HEX: &[u8; 16] = b"0123456789abcdef";
const BLOCK_BYTES: usize = 32;
const ONES: u64 = u64::from_le_bytes([1; 8]);
const HIGH_BITS: u64 = 0x80 * ONES;

/// Appends a quoted string. Invalid UTF-8 becomes U+FFFD.
#[inline]
pub fn write_string(out: &mut Vec<u8>, text: &[u8]) {
    let (plain, rest) = text.split_at(plain_prefix::<true>(text));
    out.push(b'"');
    out.extend_from_slice(plain);
    if !rest.is_empty() {
        match str::from_utf8(rest) {
            Ok(_) => write_escaped(out, rest),
            Err(_) => write_escaped(out, String::from_utf8_lossy(rest).as_bytes()),
        }
    }
    out.push(b'"');
}

fn write_escaped(out: &mut Vec<u8>, mut text: &[u8]) {
    loop {
        let (plain, rest) = text.split_at(plain_prefix::<false>(text));
        out.extend_from_slice(plain);
        text = rest;

        match text.split_off_first() {
            None => return,
            Some(byte @ (b'"' | b'\\')) => out.extend_from_slice(&[b'\\', *byte]),
            Some(b'\n') => out.extend_from_slice(b"\\n"),
            Some(b'\r') => out.extend_from_slice(b"\\r"),
            Some(b'\t') => out.extend_from_slice(b"\\t"),
            Some(byte) => {
                out.extend_from_slice(b"\\u00");
                write_hexadecimal(out, &[*byte]);
            }
        }
    }
}

pub(crate) fn write_hexadecimal(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend(bytes.iter().flat_map(|byte| hexadecimal(*byte)));
}

/// Writes the digits of a trace or span ID to `buffer`, and returns them.
#[inline]
pub(crate) fn hexadecimal_id<'a>(id: &[u8], buffer: &'a mut [[u8; 2]; 16]) -> &'a [u8] {
    for (digits, byte) in buffer.iter_mut().zip(id) {
        *digits = hexadecimal(*byte);
    }
    buffer[..id.len()].as_flattened()
}

#[inline]
fn hexadecimal(byte: u8) -> [u8; 2] {
    [byte >> 4, byte & 15].map(|nibble| HEX[usize::from(nibble)])
}

/// Decodes the escape at the start of `raw`, and returns its length too. A lone surrogate becomes
/// U+FFFD. Returns `None` if the escape is invalid.
#[inline]
pub fn read_escape(raw: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = raw.get(at..at + 6)?.strip_prefix(b"\\u")?;
        let digit = |byte: &u8| char::from(*byte).to_digit(16);
        digits.iter().try_fold(0_u16, |unit, byte| Some(unit << 4 | digit(byte)? as u16))
    };

    let character = match raw.get(1)? {
        b'n' => '\n',
        b't' => '\t',
        b'r' => '\r',
        b'b' => '\x08',
        b'f' => '\x0c',
        literal @ (b'"' | b'\\' | b'/') => char::from(*literal),
        _ => {
            let decoded = char::decode_utf16([unit(0)?].into_iter().chain(unit(6))).next()?;
            let character = decoded.unwrap_or(char::REPLACEMENT_CHARACTER);
            return Some((character, 6 * character.len_utf16()));
        }
    };
    Some((character, 2))
}

/// Returns the offset of the first quote, backslash or control character, or with `ASCII` also of
/// the first non-ASCII byte. Returns the length if there is none.
#[inline]
pub(crate) fn plain_prefix<const ASCII: bool>(text: &[u8]) -> usize {
    let blocks = text.as_chunks().0.iter().take_while(|block| is_plain::<ASCII>(block));
    let start = BLOCK_BYTES * blocks.count();

    for (index, word) in text[start..].as_chunks().0.iter().enumerate() {
        if let Some(at) = first_special::<ASCII>(u64::from_le_bytes(*word)) {
            return start + 8 * index + at;
        }
    }

    // Zero padding is a control character, and ends the search.
    text.len().saturating_sub(8) + first_special::<ASCII>(last_word(text)).unwrap_or(8)
}

/// Returns the last eight bytes of `text` as a little-endian integer. A shorter `text` is first
/// padded with zeros at its end.
#[inline(always)]
pub(crate) fn last_word(text: &[u8]) -> u64 {
    let half = |bytes: &[u8; 4]| u64::from(u32::from_le_bytes(*bytes));
    match (text.last_chunk(), text.first_chunk().zip(text.last_chunk())) {
        (Some(word), _) => u64::from_le_bytes(*word),
        (None, Some((first, last))) => half(first) | half(last) << (8 * (text.len() - 4)),
        (None, None) => text.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

/// Whether no byte of `block` needs escaping. It has no branches, so the compiler vectorizes it.
#[inline(always)]
fn is_plain<const ASCII: bool>(block: &[u8; BLOCK_BYTES]) -> bool {
    let is_special = |byte: u8| {
        let is_high = if ASCII { byte >= 0x7f } else { byte == 0x7f };
        (byte < b' ') | (byte == b'"') | (byte == b'\\') | is_high
    };
    !block.iter().fold(false, |found, byte| found | is_special(*byte))
}

#[inline(always)]
fn first_special<const ASCII: bool>(word: u64) -> Option<usize> {
    // With seven bits in each byte, additions do not carry into the next byte.
    let low = word & !HIGH_BITS;
    let is_not = |byte: u8| (low ^ (u64::from(byte) * ONES)) + 0x7f * ONES;
    let is_printable = (low + 0x60 * ONES) & !(low + ONES);
    let is_plain = is_printable & is_not(b'"') & is_not(b'\\');

    let special = if ASCII { !is_plain | word } else { !is_plain & !word } & HIGH_BITS;
    (special != 0).then(|| special.trailing_zeros() as usize / 8)
}
