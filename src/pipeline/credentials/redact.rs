//! Makes an issuer's words fit for an error message.

use std::cmp::Reverse;

use crate::primitives::sort;

pub(super) const REDACTED: &str = "[REDACTED]";
const QUOTE_CHARS_MAX: usize = 400;
/// A shorter secret would match ordinary words and status codes.
const SECRET_BYTES_MIN: usize = 4;
/// Alphanumeric parts of a secret of this length are removed too, because a server that quotes the
/// secret may escape its punctuation.
const PART_BYTES_MIN: usize = 6;

/// Returns `text` as one line of limited length, without `secrets`.
pub(super) fn quote(text: &str, secrets: &[&[u8]]) -> String {
    let parts = secrets.iter().flat_map(|it| it.split(|byte| !byte.is_ascii_alphanumeric()));
    let mut hidden = Vec::from_iter(parts.filter(|part| part.len() >= PART_BYTES_MIN));
    hidden.extend(secrets.iter().filter(|secret| secret.len() >= SECRET_BYTES_MIN));
    // One may contain another.
    sort::by_key(&mut hidden, |secret| Reverse(secret.len()));

    let mut text = text.to_owned();
    for secret in hidden {
        text = text.replace(&*String::from_utf8_lossy(secret), REDACTED);
    }

    let words = text.split(|it: char| it.is_whitespace() || it.is_control());
    let line = Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ");
    line.chars().take(QUOTE_CHARS_MAX).collect()
}
