//! Finds e-mail addresses.

use std::ops::Range;

use crate::record::redact::detect::words::{is_one_of, is_token, skip_back};
use crate::record::redact::fields::skip;
use crate::record::redact::prefilter::{ByteSet, Pattern};

/// The sign, and its form in a URL.
const AT_SIGNS: [&[u8]; 2] = [b"@", b"%40"];
/// The last parts of systemd's units, such as `getty@tty1.service`.
const UNIT_TYPES: [&str; 5] = ["service", "socket", "timer", "target", "slice"];

pub(super) fn patterns() -> [Pattern; 2] {
    AT_SIGNS.map(|sign| Pattern::end_of(sign, |byte| ByteSet::of(&[byte])))
}

/// Returns the address whose domain begins at offset `domain_start`.
pub(super) fn check(text: &[u8], domain_start: usize) -> Option<Range<usize>> {
    let before = AT_SIGNS.iter().find_map(|sign| text[..domain_start].strip_suffix(*sign))?;

    let is_of_domain = |byte: u8| byte.is_ascii_alphanumeric() || b".-".contains(&byte);
    let end = skip(text, domain_start, is_of_domain);
    let end = skip_back(text, end, |byte| b".-".contains(&byte));
    if !is_domain(&text[domain_start..end]) {
        return None;
    }

    let start = skip_back(before, before.len(), |byte| is_token(byte) || b".+".contains(&byte));
    let start = start + escape_bytes(&before[..start], &before[start..]);
    let is_login = before[..start].ends_with(b"//") || &before[start..] == b"git";
    (start < before.len() && !is_login).then_some(start..end)
}

fn is_domain(text: &[u8]) -> bool {
    let top_start = skip_back(text, text.len(), |byte| byte.is_ascii_alphabetic());
    let ([name @ .., b'.'], top) = text.split_at(top_start) else { return false };

    // `163.com` is a domain, but `1.0.Final` and `2x.png` are not.
    let is_name = name.first().is_some_and(u8::is_ascii_alphabetic)
        || !name.is_empty() && name.iter().all(u8::is_ascii_digit);
    is_name && top.len() >= 2 && !is_one_of(top, &UNIT_TYPES)
}

/// Returns how many bytes of `word` belong to an escape that has begun in `before`.
fn escape_bytes(before: &[u8], word: &[u8]) -> usize {
    if !before.ends_with(b"\\") {
        return 0;
    }

    match word {
        [b'u', a, b, c, d, ..] if [a, b, c, d].iter().all(|it| it.is_ascii_hexdigit()) => 5,
        [b'b' | b'f' | b'n' | b'r' | b't', ..] => 1,
        _ => 0,
    }
}
