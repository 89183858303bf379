//! Tells a log line whose first column is padded, as by `%(levelname)8s`, from a continuation.

use crate::parser::lines::first_line;
use crate::parser::severity;
use crate::parser::time::{RawTimestamp, split_digits};

/// The width of `critical`, the longest usual level.
const LEVEL_COLUMN_BYTES: usize = 8;
/// How many earlier lines are searched for the start of a YAML mapping.
const YAML_LINES_MAX: usize = 32;

/// Returns whether `line`, which follows `record`, is indented and starts with a level or a time.
#[inline]
pub(super) fn is_padded_header(record: &[u8], line: &[u8]) -> bool {
    let is_indented = matches!(line, [b' ' | b'\t', ..]);
    is_indented && (has_time(line) || has_level(record, line)) && !is_dotnet_message(record, line)
}

/// Returns whether `line` starts with a time and a message. A time alone is a printed value.
pub(super) fn has_time(line: &[u8]) -> bool {
    let text = without_bracket(line);
    let rest = match split_digits(text) {
        (
            [_] | [_, _],
            [b':', b'0'..=b'5', b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9', rest @ ..],
        ) => rest,
        _ => RawTimestamp::parse(text).map_or(&[][..], |(_, rest)| rest),
    };

    let mut words = rest.split(u8::is_ascii_whitespace).skip(1);
    !rest.starts_with(b":") && words.any(|word| !word.is_empty())
}

/// .NET writes a header such as `fail: Shop[0]`, and indents the message by its label's width.
fn is_dotnet_message(record: &[u8], line: &[u8]) -> bool {
    let header = first_line(record);
    matches!(header.trim_ascii_end(), [b'a'..=b'z', _, _, _, b':', b' ', .., b'0'..=b'9', b']'])
        && line.starts_with(b"      ")
}

fn has_level(record: &[u8], line: &[u8]) -> bool {
    let text = without_bracket(without_uptime(line));
    let (name, rest) = text.split_at(text.iter().take_while(|it| it.is_ascii_alphabetic()).count());
    if severity::of_name(name).is_none() {
        return false;
    }

    let is_key = match rest {
        [b' ', b'=', ..] => return false,
        [b':'] | [b':', b' ', ..] => true,
        [] | [b' ' | b'\t' | b':' | b']' | b'|', ..] => false,
        _ => return false,
    };

    // An object that is printed over several lines may have a key such as `error`.
    if is_key && matches!(record.trim_ascii_end(), [.., b'{' | b'[' | b'(' | b',']) {
        return false;
    }
    if name.iter().all(u8::is_ascii_uppercase) {
        return true;
    }

    // Any other word must end within a level's column, and not be a key of YAML.
    let is_in_column = line.starts_with(b" ") && line.len() - rest.len() <= LEVEL_COLUMN_BYTES;
    let mut lines = record.rsplit(|byte| *byte == b'\n').take(YAML_LINES_MAX);
    is_in_column && !(is_key && lines.any(|line| line.trim_ascii_end().ends_with(b":")))
}

fn without_bracket(text: &[u8]) -> &[u8] {
    let text = text.trim_ascii_start();
    text.strip_prefix(b"[").map_or(text, <[u8]>::trim_ascii_start)
}

/// Skips the time since the program's start, such as `120` or `0.002s`.
fn without_uptime(line: &[u8]) -> &[u8] {
    let text = line.trim_ascii_start();
    let digits = text.iter().take_while(|it| it.is_ascii_digit() || **it == b'.').count();
    match &text[digits..] {
        [b' ', rest @ ..] | [b's', b' ', rest @ ..] | [b'm', b's', b' ', rest @ ..]
            if digits > 0 =>
        {
            rest
        }
        _ => text,
    }
}
