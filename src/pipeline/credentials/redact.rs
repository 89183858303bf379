//! Makes an issuer's words fit for an error message.

use crate::record::redact::without_credentials;

const QUOTE_CHARS_MAX: usize = 400;

/// Returns `text` as one line of limited length, without `secrets`.
pub(super) fn quote(text: &str, secrets: &[&[u8]]) -> String {
    let text = without_credentials(text, secrets);
    let words = text.split(|it: char| it.is_whitespace() || it.is_control());
    let line = Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ");
    line.chars().take(QUOTE_CHARS_MAX).collect()
}
