//! Finds private keys in the PEM format.
//!
//! Each line of a key may be a record. A message that is one full line of Base64 is therefore
//! masked too, but by default not in a direct call. A key's short last line is missed, and so is a
//! line with a prefix.

use std::ops::Range;

use crate::record::redact::detect::quotes::{Quote, after_backslashes};
use crate::record::redact::detect::words::count;
use crate::record::redact::fields::skip;

/// What precedes `PRIVATE KEY` in the longest header, `BEGIN ENCRYPTED `.
const LABEL_BYTES_MAX: usize = 16;
/// The lengths of the full lines of a PEM and an OpenSSH key.
const LINE_BYTES: [usize; 2] = [64, 70];
/// The words of a sentence are shorter.
const PART_BYTES_MIN: usize = 16;
const DASHES: &[u8] = b"-----";

/// Returns what follows the header that has the words `PRIVATE KEY` at `label`, up to the footer.
pub(super) fn after_header(text: &[u8], label: Range<usize>) -> Option<Range<usize>> {
    let before = &text[label.start.saturating_sub(LABEL_BYTES_MAX)..label.start];
    let is_header = before.windows(b"BEGIN ".len()).any(|word| word == b"BEGIN ");
    let after = &text[label.end..];
    let key = after.strip_prefix(b" BLOCK").unwrap_or(after).strip_prefix(DASHES)?;
    if !is_header {
        return None;
    }

    let start = text.len() - key.len();
    let mut end = start;
    while end < text.len() && !text[end..].starts_with(DASHES) {
        if Quote::at(text, end).is_some_and(|quote| quote.bytes.ends_with(b"\"")) {
            break;
        }
        end = after_backslashes(text, end).max(end + 1);
    }

    // Without a footer, the key has been cut, or a message only mentions the header.
    let last_line_end = base64_end(&text[..end], start)?;
    Some(start..if text[end..].starts_with(b"-----END") { end } else { last_line_end })
}

/// Returns the end of the first lines of Base64 from offset `start` on, if there are any.
fn base64_end(text: &[u8], start: usize) -> Option<usize> {
    let mut end = None;
    let mut at = start;
    while at < text.len() {
        let part_end = skip(text, at, is_base64);
        if part_end - at >= PART_BYTES_MIN {
            end = Some(part_end);
        } else if end.is_some() && !matches!(text[at..part_end], [] | [b'n' | b'r']) {
            break;
        }
        at = part_end + 1;
    }
    end
}

/// Returns whether `text` is a full line of a key. A pipe can make each line a record.
#[inline]
pub(super) fn is_line(text: &[u8]) -> bool {
    // About 26 letters of such a line have each case. A hash or a path lacks one of them.
    const LETTERS_MIN: usize = 12;

    LINE_BYTES.contains(&text.len())
        && text.iter().copied().all(is_base64)
        && count(text, u8::is_ascii_uppercase) >= LETTERS_MIN
        && count(text, u8::is_ascii_lowercase) >= LETTERS_MIN
}

fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/=".contains(&byte)
}
