//! Percent-decoding of the parts of a URL.

use crate::config::error::ConfigError;
use crate::config::quoting;

/// Decodes `%XX` escapes. All other characters, including `+`, are unchanged.
pub(super) fn decode(text: &str) -> Result<String, ConfigError> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        if *first != b'%' {
            bytes.push(*first);
            rest = after;
            continue;
        }

        let (Some(high), Some(low)) = (hex(after.first()), hex(after.get(1))) else {
            return Err(ConfigError::Url(format!(
                "`{}` has a % without two hexadecimal digits",
                quoting::value(text)
            )));
        };
        bytes.push(high << 4 | low);
        rest = &after[2..];
    }

    match String::from_utf8(bytes) {
        Ok(text) => Ok(text),
        Err(_) => {
            Err(ConfigError::Url(format!("`{}` is not UTF-8 when decoded", quoting::value(text))))
        }
    }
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
            if character == '%' && !matches!(hex(piece.as_bytes().get(at + 1)), Some(2..=7)) {
                escaped.push_str("25");
            }
        }
        escaped
    };

    Vec::from_iter(text.split("%%").map(escape)).join("%25%25")
}

fn hex(byte: Option<&u8>) -> Option<u8> {
    let digit = char::from(*byte?).to_digit(16)?;
    u8::try_from(digit).ok()
}
