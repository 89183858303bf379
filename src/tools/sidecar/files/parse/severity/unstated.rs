//! The severity of a program's output that states no level, but is a runtime's report or
//! has a syslog priority.

use std::sync::LazyLock;

use memchr::memchr;
use memchr::memmem::{self, Finder};

use crate::record::Severity;
use crate::tools::sidecar::files::parse::multiline;
use crate::tools::sidecar::settings::severity_of_priority;

/// Room for a source file's path, which precedes the word.
const WARNING_START_BYTES: usize = 256;

static WARNING_END: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"arning: "));

#[inline]
pub(crate) fn of(record: &[u8]) -> Option<Severity> {
    if let Some(severity) = of_priority(record) {
        return Some(severity);
    }

    // A warning may have a stack trace too.
    if is_warning(record) {
        return Some(Severity::Warn);
    }

    let end = memchr(b'\n', record)?;
    let mut further = record[end + 1..].split(|byte| *byte == b'\n');
    let is_failure = if names_exception(record) {
        further.any(|line| matches!(line, [b' ' | b'\t', ..]) || is_stack_frame(line))
    } else {
        further.any(is_stack_frame)
    };
    is_failure.then_some(Severity::Error)
}

/// Reads the prefix with which services give systemd a line's priority, as in `<4>`.
#[inline]
pub(crate) fn of_priority(line: &[u8]) -> Option<Severity> {
    match line {
        [b'<', digit @ b'0'..=b'7', b'>', ..] => Some(severity_of_priority(digit - b'0')),
        _ => None,
    }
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
    let line = &record[..memchr(b'\n', record).unwrap_or(record.len())];
    let mut names = line.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'.');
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
