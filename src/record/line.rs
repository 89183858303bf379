//! A record as a readable line: `2026-12-18T15:54:15.373Z WARN slow request path=/cart ms=731`.
//!
//! The local outputs, `console` and `logdrive cat` share this format. In it, a record is one line.
//! Nothing that is written here can control a terminal.

use std::fmt::Write as _;

use crate::primitives::clock::UtcMillis;
use crate::primitives::names::is_reserved;

/// Appends a record to `out` as one line, without a line ending. Records that logdrive did not
/// produce may have no severity, and attributes without a value.
///
/// Control characters and invalid UTF-8 are escaped. Ambiguous names and values are quoted.
pub fn append<'a>(
    out: &mut String,
    time: UtcMillis,
    severity: Option<&[u8]>,
    text: &[u8],
    attributes: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) {
    let _infallible = write!(out, "{time}");
    append_part(out, severity.unwrap_or_default());
    append_part(out, without_line_ending(text));
    append_attributes(out, attributes);
}

/// Appends a space and the escaped `part`, unless that is empty.
fn append_part(out: &mut String, part: &[u8]) {
    if !part.is_empty() {
        out.push(' ');
        append_plain(out, part);
    }
}

/// Appends `text`, escaped so that it can neither start a line nor control a terminal.
pub(crate) fn append_plain(out: &mut String, text: &[u8]) {
    match str::from_utf8(text) {
        Ok(plain) if is_printable_ascii(text) => out.push_str(plain),
        Ok(_) | Err(_) => escape(out, text, controls_terminal),
    }
}

/// Like [`append_plain`], but keeps tabs and line breaks. Each further line begins with a tab.
pub(crate) fn append_indented(out: &mut String, text: &[u8]) {
    let text = without_line_ending(text);
    if is_printable_ascii(text) {
        return append_plain(out, text);
    }

    for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
        if index > 0 {
            out.push_str("\n\t");
        }
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        escape(out, line, is_escaped_in_message);
    }
}

fn is_escaped_in_message(character: char) -> bool {
    character != '\t' && controls_terminal(character)
}

/// Appends the finished `text` of a record, and escapes or indents whatever would make it look like
/// two records or control a terminal. What [`append_indented`] has written stays the same, except
/// for a tab at the start.
#[inline]
pub(crate) fn append_finished(out: &mut Vec<u8>, text: &[u8]) {
    if is_printable_ascii(text) {
        return out.extend_from_slice(text);
    }

    let mut escaped = String::with_capacity(text.len());
    for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
        let unindented = line.strip_prefix(b"\t");
        if index > 0 {
            escaped.push_str("\n\t");
        } else if unindented.is_some() {
            escaped.push_str("\\t");
        }
        escape(&mut escaped, unindented.unwrap_or(line), is_escaped_in_message);
    }
    out.extend_from_slice(escaped.as_bytes());
}

/// Returns whether `text` is valid UTF-8 in which nothing needs an escape.
pub(crate) fn is_printable(text: &[u8]) -> bool {
    is_printable_ascii(text) || str::from_utf8(text).is_ok_and(|it| !it.contains(controls_terminal))
}

#[inline]
pub(crate) fn is_printable_ascii(bytes: &[u8]) -> bool {
    all_bytes(bytes, |byte| matches!(byte, b' '..=b'~'))
}

/// Returns whether `word` is ASCII that needs no quotes as a name or a value.
#[inline]
pub(crate) fn is_bare_ascii(word: &[u8]) -> bool {
    !word.is_empty() && all_bytes(word, is_bare)
}

#[inline(always)]
fn is_bare(byte: u8) -> bool {
    matches!(byte, b'!'..=b'~') & (byte != b'"') & (byte != b'=')
}

/// Returns the number of bytes that [`is_bare_ascii`] does not allow in a word.
#[inline]
pub(crate) fn count_not_bare(text: &[u8]) -> usize {
    let count = |block: &[u8; 32]| block.iter().fold(0, |sum, it| sum + u8::from(!is_bare(*it)));
    let (blocks, rest) = text.as_chunks();
    let mut last = [b'a'; 32];
    last[..rest.len()].copy_from_slice(rest);
    blocks.iter().chain([&last]).map(|block| usize::from(count(block))).sum()
}

#[inline(always)]
fn all_bytes(bytes: &[u8], is_match: impl Fn(u8) -> bool) -> bool {
    // Without an early exit, the loop vectorizes. The last block overlaps the one before it.
    let check = |part: &[u8]| part.iter().fold(true, |all, byte| all & is_match(*byte));
    if let Some(last) = bytes.last_chunk::<16>() {
        check(last) && bytes.as_chunks::<16>().0.iter().all(|block| check(block))
    } else if let Some((first, last)) = bytes.first_chunk::<8>().zip(bytes.last_chunk::<8>()) {
        check(first) && check(last)
    } else {
        bytes.iter().all(|byte| is_match(*byte))
    }
}

/// Returns `text` without the line break at its end.
#[inline]
pub fn without_line_ending(text: &[u8]) -> &[u8] {
    let text = text.strip_suffix(b"\n").unwrap_or(text);
    text.strip_suffix(b"\r").unwrap_or(text)
}

/// Appends ` name=value` for each attribute, except for logdrive's own.
pub(crate) fn append_attributes<'a>(
    out: &mut String,
    attributes: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) {
    for (name, value) in attributes.into_iter().filter(|(name, _)| !is_reserved(name)) {
        out.push(' ');
        append_word(out, name);
        out.push('=');
        if let Some(value) = value {
            append_word(out, value);
        }
    }
}

/// Escapes `text` so that it can neither start a line nor control a terminal.
pub fn plain(text: &[u8]) -> String {
    let mut out = String::new();
    escape(&mut out, text, controls_terminal);
    out
}

/// Appends a name or a value, in quotes if its end would otherwise be ambiguous.
pub(crate) fn append_word(out: &mut String, word: &[u8]) {
    let needs_quotes = |c: char| match c {
        '"' | '=' => true,
        '!'..='~' => false,
        _ => c.is_whitespace() || controls_terminal(c),
    };
    let needs_no_escape = |byte| matches!(byte, b' '..=b'~') & (byte != b'"') & (byte != b'\\');

    match str::from_utf8(word) {
        Ok(plain) if is_bare_ascii(word) => out.push_str(plain),
        Ok(plain) if all_bytes(word, needs_no_escape) => out.extend(["\"", plain, "\""]),
        Ok(plain) if !plain.is_empty() && !plain.contains(needs_quotes) => out.push_str(plain),
        Ok(_) | Err(_) => {
            out.push('"');
            escape(out, word, |c| controls_terminal(c) || matches!(c, '"' | '\\'));
            out.push('"');
        }
    }
}

/// Appends `text`, with Rust's escapes for invalid UTF-8 and wherever `is_escaped` matches.
fn escape(out: &mut String, text: &[u8], is_escaped: impl Fn(char) -> bool) {
    for chunk in text.utf8_chunks() {
        let valid = chunk.valid();
        let mut rest = 0;
        for (at, character) in valid.char_indices().filter(|(_, it)| is_escaped(*it)) {
            out.push_str(&valid[rest..at]);
            out.extend(character.escape_default());
            rest = at + character.len_utf8();
        }
        out.push_str(&valid[rest..]);

        for byte in chunk.invalid() {
            let _infallible = write!(out, "\\x{byte:02x}");
        }
    }
}

/// Returns whether `character` could alter a terminal's display and so must be escaped. That
/// applies to control characters, Unicode's line and paragraph separators, and the characters that
/// override the text direction.
pub fn controls_terminal(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(severity: Option<&[u8]>, text: &[u8], attributes: &[(&[u8], Option<&[u8]>)]) -> String {
        let mut line = String::new();
        append(&mut line, UtcMillis(1_797_609_255_373), severity, text, attributes.iter().copied());
        line
    }

    #[test]
    fn a_record_reads_as_a_log_line() {
        let attributes: [(&[u8], Option<&[u8]>); 3] =
            [(b"path", Some(b"/cart")), (b"logdrive.batch", Some(b"x")), (b"ms", Some(b"731"))];
        assert_eq!(
            line(Some(b"WARN"), b"slow request\r\n", &attributes),
            "2026-12-18T15:54:15.373Z WARN slow request path=/cart ms=731"
        );
        let foreign = line(None, b"", &[(b"a", None)]);
        assert_eq!(foreign, "2026-12-18T15:54:15.373Z a=");
    }

    #[test]
    fn an_unprintable_byte_is_found_at_any_position() {
        for length in 0..50 {
            assert!(is_printable_ascii(&vec![b'~'; length]));
            for (at, byte) in (0..length).zip([0x1f, 0x7f, 0x9b].into_iter().cycle()) {
                let mut text = vec![b' '; length];
                text[at] = byte;
                assert!(!is_printable_ascii(&text), "{text:?}");
            }
        }
    }

    #[test]
    fn no_text_starts_a_second_line_or_controls_a_terminal() {
        let attributes: [(&[u8], Option<&[u8]>); 4] = [
            (b"empty", Some(b"")),
            (b"two words", Some(b"say \"hi\" \\ a=b")),
            (b"windows", Some(b"C:\\temp")),
            (b"bytes", Some(b"\xff\x1b[2J")),
        ];
        let text = "é C:\\x\nsecond\t\u{1b}[31m \u{202e}\u{85}".as_bytes();
        assert_eq!(
            line(Some(b"IN\nFO"), text, &attributes),
            "2026-12-18T15:54:15.373Z IN\\nFO é C:\\x\\nsecond\\t\\u{1b}[31m \\u{202e}\\u{85} \
             empty=\"\" \"two words\"=\"say \\\"hi\\\" \\\\ a=b\" windows=C:\\temp \
             bytes=\"\\xff\\u{1b}[2J\""
        );
    }
}
