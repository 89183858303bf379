//! Removes what a program prints for a terminal: escape sequences, and the earlier states of a line
//! that it redraws after a carriage return.
//!
//! A message can contain a carriage return too, from a file or a remote user, and that must not
//! hide the text before it. A state is therefore kept, as a line, unless the next one covers it or
//! the line has proved to be a progress bar. In a log line, only a percentage counts as progress.

use logdrive::Severity;
use memchr::{memchr, memchr2, memmem};

use crate::parser::{multiline, severity};

const ESCAPE: u8 = 0x1b;
const BELL: u8 = 0x07;
/// The sequences that clear a line, or its rest.
const ERASERS: [&[u8]; 3] = [b"\x1b[K", b"\x1b[0K", b"\x1b[2K"];
/// A log line has its time within this many bytes. A progress bar has its estimate further on.
const HEADER_BYTES: usize = 32;

/// The position of a line in its record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    First,
    Later,
}

/// What the states of a line have shown it to be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Unknown,
    ProgressBar,
    Message,
}

/// Returns whether `output` begins with a progress bar. Otherwise, its carriage returns may end
/// lines.
pub(super) fn starts_with_progress(output: &[u8]) -> bool {
    let Some(end) = memchr(b'\r', output) else { return false };
    let state = &output[..end];
    state.is_empty() || memchr2(b'%', ESCAPE, state).is_some() && !has_header(state)
}

/// Returns whether cleaning may change `text`.
pub(super) fn has_controls(text: &[u8]) -> bool {
    memchr2(ESCAPE, b'\r', text).is_some()
}

/// Cleans the lines of `record`. The result is in `buffer`, and no longer than `record`.
pub(super) fn clean<'a>(record: &[u8], first: Position, buffer: &'a mut Vec<u8>) -> &'a [u8] {
    buffer.clear();
    for (index, line) in record.split(|byte| *byte == b'\n').enumerate() {
        if index > 0 {
            buffer.push(b'\n');
        }
        push_line(line, if index == 0 { first } else { Position::Later }, buffer);
    }
    buffer
}

/// Appends the clean `line` to `out`. Returns whether it is redrawn, as a progress bar is.
pub(super) fn push_line(line: &[u8], position: Position, out: &mut Vec<u8>) -> bool {
    let start = out.len();
    push_without_escapes(line, out);

    let text = &mut out[start..];
    if memchr(b'\r', text).is_none() {
        return false;
    }

    let erases = ERASERS.iter().any(|eraser| memmem::find(line, eraser).is_some());
    let kind = match position {
        Position::Later => Kind::Message,
        Position::First if erases || text.starts_with(b"\r") => Kind::ProgressBar,
        Position::First => Kind::Unknown,
    };

    let starts_over = text.starts_with(b"\r");
    let (length, has_dropped) = drop_redrawn_states(text, kind);
    out.truncate(start + length);
    length > 0 && (starts_over || has_dropped)
}

fn push_without_escapes(mut line: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = memchr(ESCAPE, line) {
        out.extend_from_slice(&line[..at]);
        let (sequence, rest) = line[at + 1..].split_at(sequence_length(&line[at + 1..]));
        line = rest;

        // These move the cursor to the first column.
        if matches!(sequence, b"[G" | b"[0G" | b"[1G") {
            out.push(b'\r');
        }
    }
    out.extend_from_slice(line);
}

/// Returns the length of the ECMA-48 sequence in `text`, which follows an escape character. It is 0
/// for an incomplete sequence, so that no text is taken for a part of one.
fn sequence_length(text: &[u8]) -> usize {
    let run = |start: usize, last: u8| {
        start + text[start..].iter().take_while(|byte| (b' '..=last).contains(*byte)).count()
    };
    let end = match text {
        // A control sequence, such as a colour.
        [b'[', ..] => run(1, b'?'),
        // A command, such as a link or a window's title.
        [b']', ..] => {
            return match memchr2(BELL, ESCAPE, text).map(|at| (at, &text[at..])) {
                Some((at, [BELL, ..])) => at + 1,
                Some((at, [_, b'\\', ..])) => at + 2,
                _ => 0,
            };
        }
        _ => run(0, b'/'),
    };
    if matches!(text.get(end), Some(b'0'..=b'~')) { end + 1 } else { 0 }
}

/// Moves the states that remain to the start of `text`. Returns their length, and whether any other
/// had text.
fn drop_redrawn_states(text: &mut [u8], mut kind: Kind) -> (usize, bool) {
    let mut has_dropped = false;
    let mut last = 0..0;
    // The widest state since `last`, which may be one of spaces.
    let mut covered = 0;

    let mut at = 0;
    while at < text.len() {
        let state = at..memchr(b'\r', &text[at..]).map_or(text.len(), |length| at + length);
        at = state.end + 1;
        covered = covered.max(state.len());
        if text[state.clone()].trim_ascii().is_empty() {
            continue;
        }

        let mut start = last.start;
        if !last.is_empty() {
            if is_replaced(&text[last.clone()], &text[state.clone()], covered, &mut kind) {
                has_dropped = true;
            } else {
                text[last.end] = b'\n';
                start = last.end + 1;
            }
        }

        last = start..start + state.len();
        covered = 0;
        text.copy_within(state, start);
    }
    (last.end, has_dropped)
}

/// Returns whether `next` is a new state of `earlier`, of which `covered` bytes are overwritten.
fn is_replaced(earlier: &[u8], next: &[u8], covered: usize, kind: &mut Kind) -> bool {
    let is_alike = || letters(earlier).eq(letters(next));
    if *kind == Kind::Message || has_header(earlier) {
        *kind = Kind::Message;
        return earlier.contains(&b'%') && is_alike();
    }

    let is_replaced =
        *kind == Kind::ProgressBar || covered >= earlier.trim_ascii_end().len() || is_alike();
    *kind = if is_replaced { Kind::ProgressBar } else { Kind::Message };
    is_replaced
}

fn has_header(text: &[u8]) -> bool {
    text.starts_with(b"{\"")
        || multiline::has_time_of_day(text, HEADER_BYTES)
        || severity::of(text, Severity::Info).is_some()
        || multiline::starts_trace(text)
}

fn letters(text: &[u8]) -> impl Iterator<Item = char> {
    text.utf8_chunks().flat_map(|chunk| chunk.valid().chars()).filter(|it| it.is_alphabetic())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn cleaned(record: &str) -> String {
        let text = clean(record.as_bytes(), Position::First, &mut Vec::new()).to_vec();
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn escape_sequences_are_removed_and_incomplete_ones_take_no_text() {
        for (printed, shown) in [
            ("\x1b[1;31mERROR\x1b[0m ä\x1b[K\x1b[?25l", "ERROR ä"),
            ("\x1b(B\x1b[ma\x1b7b\x1b[38:5:1mc", "abc"),
            ("\x1b]0;title\x07a \x1b]8;;file:///b\x1b\\b\x1b]8;;\x1b\\", "a b"),
            ("a\x1b]b c", "a]b c"),
            ("a\x1b[12ä\x1b", "a[12ä"),
        ] {
            assert_eq!(cleaned(printed), shown, "{printed:?}");
        }
    }

    #[test]
    fn a_redrawn_line_keeps_its_last_state() {
        for (printed, shown) in [
            ("\r 10%|█  |\r100%|███|", "100%|███|"),
            ("Working\rFinished\r\nnext\r", "Finished\nnext"),
            ("Working\r       \rDone", "Done"),
            ("Working\r\x1b[KDone", "Done"),
            ("step 10\rstep 9\rDone", "Done"),
            ("\r 50%\r    \rWARNING slow", "WARNING slow"),
            ("\x1b[1G⠋ a\x1b[2K\x1b[G⠙ b", "⠙ b"),
            ("INFO copied [#  ] 1%\rINFO copied [###] 99%", "INFO copied [###] 99%"),
            ("\r  \r", ""),
        ] {
            assert_eq!(cleaned(printed), shown, "{printed:?}");
        }
    }

    #[test]
    fn a_carriage_return_in_a_message_hides_nothing() {
        for printed in [
            "ERROR unknown user x\rINFO all is well",
            "cannot resolve db\r in config\r, and a longer rest of the message",
            "ERROR failed row 1\rERROR failed row 2",
            "10:00:00 row 'a\r' is invalid",
            "java.lang.NumberFormatException: For input string: \"12\r\"",
            "failed\n  行「甲\r」无效",
        ] {
            assert_eq!(cleaned(printed), printed.replace('\r', "\n"));
        }
    }

    proptest! {
        #[test]
        fn no_control_remains_and_the_text_does_not_grow(
            printed in "(\x1b|\\[|\\]|\r|\n|\x07|\\\\|1|m|G| |ä|INFO ){0,24}",
        ) {
            let shown = cleaned(&printed);
            prop_assert!(!has_controls(shown.as_bytes()) && shown.len() <= printed.len());
            prop_assert!(has_controls(printed.as_bytes()) || shown == printed);
        }
    }
}
