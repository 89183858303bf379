//! One record as a line for people: `2026-12-18T15:54:15.373Z WARN slow request path=/cart ms=731`.
//!
//! Owns the look of that line, for the local outputs, `console` and `logdrive cat`. Knows neither
//! rings nor batches. Invariant: a record is one line, whatever its text holds, and nothing in it
//! steers a terminal.

use std::fmt::Write as _;

use crate::common::clock::UtcMillis;
use crate::common::names::is_reserved;

/// Appends the record to `out`, without a line end. Records of other producers may have no
/// severity, and attributes without a value.
///
/// Control characters and bytes that are no UTF-8 are escaped. A name or a value stands in quotes
/// where it would else not be told from what is beside it. A line end behind the text is left out.
pub(crate) fn append<'a>(
    out: &mut String,
    time: UtcMillis,
    severity: Option<&[u8]>,
    text: &[u8],
    attributes: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) {
    // Writing into a string does not fail.
    let _infallible = write!(out, "{time}");
    append_part(out, severity.unwrap_or_default());
    append_message(out, text, attributes);
}

/// Appends a space and the escaped `part`, unless that is empty.
pub(crate) fn append_part(out: &mut String, part: &[u8]) {
    if !part.is_empty() {
        out.push(' ');
        match printable_ascii(part) {
            Some(text) => out.push_str(text),
            None => escape(out, part, steers),
        }
    }
}

/// Returns `bytes` as text if they are all printable ASCII.
pub(crate) fn printable_ascii(bytes: &[u8]) -> Option<&str> {
    // Without an early exit, the loop vectorizes.
    let is_printable = bytes.iter().fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
    str::from_utf8(bytes).ok().filter(|_| is_printable)
}

/// Appends what follows the time and the severity.
pub(crate) fn append_message<'a>(
    out: &mut String,
    text: &[u8],
    attributes: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) {
    let text = text.strip_suffix(b"\n").unwrap_or(text);
    let text = text.strip_suffix(b"\r").unwrap_or(text);
    append_part(out, text);
    for (name, value) in attributes {
        // What logdrive itself adds is not for people.
        if !is_reserved(name) {
            out.push(' ');
            word(out, name);
            out.push('=');
            value.into_iter().for_each(|value| word(out, value));
        }
    }
}

/// A text of whatever bytes that neither begins a line nor steers a terminal.
pub(crate) fn plain(text: &[u8]) -> String {
    let mut out = String::new();
    escape(&mut out, text, steers);
    out
}

/// Appends a name or a value, in quotes where its end would not be seen.
fn word(out: &mut String, word: &[u8]) {
    let joins = |c: char| c.is_whitespace() || steers(c) || matches!(c, '"' | '=');
    match std::str::from_utf8(word) {
        Ok(plain) if !plain.is_empty() && !plain.contains(joins) => out.push_str(plain),
        Ok(_) | Err(_) => {
            out.push('"');
            escape(out, word, |c| steers(c) || matches!(c, '"' | '\\'));
            out.push('"');
        }
    }
}

/// Appends `text` with the characters that `is_escaped` names as Rust writes them.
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

/// Whether a terminal does something else than show the character: controls, Unicode's line and
/// paragraph separators, and what turns the direction of text.
pub(crate) fn steers(character: char) -> bool {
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
    fn no_text_makes_a_second_line_or_steers_a_terminal() {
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
