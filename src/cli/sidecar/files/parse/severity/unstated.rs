//! The severity of a program's output that states no level, but is a runtime's report or
//! has a prefix that only consoles use.

use std::sync::LazyLock;

use logdrive::Severity;
use memchr::memmem::{self, Finder};

use crate::sidecar::files::parse::lines::first_line;
use crate::sidecar::files::parse::multiline;
use crate::sidecar::settings::severity_of_priority;
use crate::sidecar::time::split_digits;

pub(crate) const PYTHON_TRACEBACK: &[u8] = b"Traceback (most recent call last):";
/// Room for a source file's path, which precedes the word.
const WARNING_START_BYTES: usize = 256;

static WARNING_END: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"arning: "));

#[inline]
pub(crate) fn of(record: &[u8]) -> Option<Severity> {
    if let Some(severity) = of_prefix(record) {
        return Some(severity);
    }

    // A warning may have a stack trace too.
    if is_warning(record) {
        return Some(Severity::Warn);
    }

    let line = first_line(record);
    let is_failure = is_ruby_exception(line) || line.len() < record.len() && has_trace(record);
    is_failure.then_some(Severity::Error)
}

/// Reads npm's `npm error`, a level before dashes as in `warn --- `, and the syslog priority that
/// services give systemd, as in `<4>`.
#[inline]
pub(crate) fn of_prefix(line: &[u8]) -> Option<Severity> {
    let (text, is_npm) = match line {
        [b'<', digit @ b'0'..=b'7', b'>', ..] => return Some(severity_of_priority(digit - b'0')),
        [b'n', b'p', b'm', b' ', text @ ..] => (text, true),
        _ => (line, false),
    };

    let (name, rest) = text.split_at(text.iter().take_while(|it| it.is_ascii_lowercase()).count());
    let is_set_off = match rest {
        [b'-', b'-', ..] | [b' ', b'-', b' ' | b'-', ..] => true,
        [] | [b' ', ..] => is_npm,
        _ => false,
    };
    // Such a word may be a part of the message, and so must not lower the severity.
    if is_set_off { Some(super::of_name(name)?.max(Severity::Info)) } else { None }
}

/// Recognizes ``a.rb:1:in `f': message (Class)``, which may be the whole report.
#[inline]
fn is_ruby_exception(line: &[u8]) -> bool {
    line.ends_with(b")")
        && memmem::find(line, b".rb:").is_some_and(|at| {
            !line[..at].contains(&b' ') && split_digits(&line[at + 4..]).1.starts_with(b":in ")
        })
}

fn has_trace(record: &[u8]) -> bool {
    let lines = || record.split(|byte| *byte == b'\n');
    let is_indented = |line: &[u8]| matches!(line, [b' ' | b'\t', ..]);

    lines().any(|line| line.ends_with(PYTHON_TRACEBACK))
        || lines().skip(1).any(is_stack_frame)
        || names_exception(record) && lines().skip(1).any(is_indented)
}

/// Recognizes `a.py:1: FutureWarning: `, `(node:1) DeprecationWarning: ` and `a.rb:1: warning: `.
#[inline]
pub(crate) fn is_warning(record: &[u8]) -> bool {
    let start = &record[..record.len().min(WARNING_START_BYTES)];
    let Some(at) = WARNING_END.find(start) else { return false };

    let before = &record[..at];
    let has_place = matches!(
        before,
        [.., b'a'..=b'z', b'W']
            | [.., b'0'..=b'9', b':', b' ', b'w' | b'W']
            | [.., b')', b' ', b'W']
    );
    // An access log quotes what its client has sent.
    has_place && !before.iter().any(|byte| matches!(byte, b'"' | b'\n'))
}

/// Returns whether the first line of `record` has a name such as `KeyError` or `File.Error`.
pub(crate) fn names_exception(record: &[u8]) -> bool {
    let mut names = first_line(record).split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'.');
    let has_suffix =
        |name: &[u8], suffix: &[u8]| name.len() > suffix.len() && name.ends_with(suffix);
    names.any(|name| has_suffix(name, b"Error") || has_suffix(name, b"Exception"))
}

/// A sentence may begin with `at` or `from` too, so these need a call or a line number.
pub(crate) fn is_stack_frame(line: &[u8]) -> bool {
    let has = |part: &[u8]| memmem::find(line, part).is_some();
    let has_line_number = || line.windows(2).any(|pair| matches!(pair, [b':', b'0'..=b'9']));

    let text = line.trim_ascii_start();
    if text.len() == line.len() {
        return multiline::is_goroutine(line) || line.starts_with(b"#0 ") && has(b"(");
    }

    match text.strip_prefix(b"at ") {
        // Java, .NET and Node.js. An address such as `http://shop:80` is no frame.
        Some(call) if call.first().is_some_and(|it| !it.is_ascii_digit()) => {
            let is_call = call.iter().find(|it| matches!(it, b' ' | b'(')) == Some(&b'(');
            is_call || has_line_number() && !has(b"http://") && !has(b"https://") && has(b".")
        }
        // Ruby and Perl.
        _ => has(b":in `") || has(b":in '") || has(b" called at "),
    }
}
