//! Reads the frames of box-drawing characters in which Rich, Typer and other tools print a report.

use logdrive::Severity;
use memchr::memmem;

use crate::parser::lines::last_line;
use crate::parser::severity;

/// The characters that begin the last line of a box.
const BOTTOMS: [&str; 5] = ["╰", "└", "┗", "╚", "╵"];
/// Those that begin its first line.
const TOPS: [&str; 5] = ["╭", "┌", "┏", "╔", "╷"];
/// Room for a top line of 200 columns, and the word after it.
const TITLE_BYTES_MAX: usize = 640;

/// Returns whether `line` begins with a character from U+2500 to U+257F.
#[inline]
pub(super) fn is_drawn(line: &[u8]) -> bool {
    matches!(line, [0xe2, 0x94 | 0x95, ..])
}

/// Like [`is_drawn`], but also for the frame that Rich draws on a console without Unicode.
#[inline]
pub(super) fn is_framed(line: &[u8]) -> bool {
    is_drawn(line) || matches!(line, [b'+', b'-', ..] | [b'|', b' ', ..])
}

/// Returns whether `line` is the top of a boxed traceback.
#[inline]
pub(super) fn starts_traceback(line: &[u8]) -> bool {
    let is_top = is_drawn(line) && begins_with(line, TOPS) || line.starts_with(b"+-");
    is_top && memmem::find(line, b" Traceback (most recent call last").is_some()
}

/// Returns whether `line` is inside a box that `record` has opened.
#[inline]
pub(super) fn continues(record: &[u8], line: &[u8]) -> bool {
    let is_open = || begins_with(record, TOPS) && !begins_with(last_line(record), BOTTOMS);
    // A line with a level is an event of its own, unless it is the title of the box.
    let is_event = || {
        severity::of(line, Severity::Info).is_some() && record.iter().any(u8::is_ascii_alphanumeric)
    };
    is_drawn(line) && is_open() && !is_event()
}

/// Returns the severity that the first word in a box names, as in `╭─ Error ─╮`.
pub(super) fn severity(record: &[u8]) -> Option<Severity> {
    let start = &record[..record.len().min(TITLE_BYTES_MAX)];
    let mut words = start.split(|byte| !byte.is_ascii_alphanumeric());
    let title = words.find(|word| !word.is_empty())?;
    begins_with(record, TOPS).then(|| severity::of_name(title))?
}

fn begins_with(line: &[u8], characters: [&str; 5]) -> bool {
    characters.iter().any(|character| line.starts_with(character.as_bytes()))
}
