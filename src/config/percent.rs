//! Percent-decoding of the parts of a URL.

use percent_encoding::percent_decode_str;

use crate::config::error::ConfigError;
use crate::config::quoting;

/// Decodes `%XX` escapes. All other characters, including `+`, are unchanged.
pub(super) fn decode(text: &str) -> Result<String, ConfigError> {
    let invalid = |fault| ConfigError::Url(format!("`{}` {fault}", quoting::value(text)));
    if !text.split('%').skip(1).all(starts_with_byte) {
        return Err(invalid("has a % without two hexadecimal digits"));
    }

    match percent_decode_str(text).decode_utf8() {
        Ok(decoded) => Ok(decoded.into_owned()),
        Err(_) => Err(invalid("is not UTF-8 when decoded")),
    }
}

/// Returns whether `text` starts with two hexadecimal digits.
pub(super) fn starts_with_byte(text: &str) -> bool {
    text.as_bytes().first_chunk::<2>().is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit))
}

/// Escapes the `%` signs inside each `{time:FORMAT}` of a layout, which are those of `strftime`.
/// Only `%20` and `%25` remain escapes there.
pub(super) fn escape_time_formats(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_in_format = false;
    for (at, character) in text.char_indices() {
        let rest = &text[at..];
        is_in_format = rest.starts_with("{time:") || (is_in_format && character != '}');
        escaped.push(character);

        let is_escape = rest.starts_with("%20") || rest.starts_with("%25");
        if is_in_format && character == '%' && !is_escape {
            escaped.push_str("25");
        }
    }
    escaped
}

/// Escapes the `%` signs of the fields in a `rotate.pattern`, unless a URL encoder has done so. No
/// field begins like the escape of a printable ASCII character, so those remain escapes.
pub(super) fn escape_fields(text: &str) -> String {
    if text.contains("%25") && decode(text).is_ok() {
        return text.to_owned();
    }

    let escape = |piece: &str| {
        let mut escaped = String::new();
        for (at, character) in piece.char_indices() {
            escaped.push(character);
            if character == '%' && !matches!(piece.as_bytes().get(at + 1), Some(b'2'..=b'7')) {
                escaped.push_str("25");
            }
        }
        escaped
    };

    Vec::from_iter(text.split("%%").map(escape)).join("%25%25")
}
