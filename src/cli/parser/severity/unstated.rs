//! The severity of a program's output that states no level, but is a runtime's report or
//! has a prefix that only consoles use.

use std::sync::LazyLock;

use logdrive::Severity;
use memchr::memmem::{self, Finder};

use crate::parser::lines::first_line;
use crate::parser::time::split_digits;
use crate::parser::{boxes, diagnostic, multiline};

pub(crate) const PYTHON_TRACEBACK: &[u8] = b"Traceback (most recent call last):";
/// Room for a source file's path, which precedes the word.
const WARNING_START_BYTES: usize = 256;

static WARNING_END: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"arning: "));

/// Returns the severity that `record` implies. Only the syslog priority that services give
/// systemd, as in `<7>`, can be below `default`, because words may be a part of the message.
#[inline]
pub(crate) fn of(record: &[u8], default: Severity) -> Option<Severity> {
    if let [b'<', digit @ b'0'..=b'7', b'>', ..] = record {
        return Some(super::of_priority(digit - b'0'));
    }

    // A warning may have a stack trace too.
    let severity = of_first_words(record)
        .or_else(|| diagnostic::severity(record))
        .or_else(|| is_warning(record).then_some(Severity::Warn))
        .or_else(|| is_crash(record).then_some(Severity::Error))?;
    Some(severity.max(default))
}

#[inline]
fn of_first_words(record: &[u8]) -> Option<Severity> {
    match record.first()? {
        b'a'..=b'z' => of_prefix(record),
        b'A'..=b'Z' => of_heading(record),
        _ if boxes::is_drawn(record) => boxes::severity(record),
        _ => None,
    }
}

/// Reads `Error` or `Warning` where a tool announces one, perhaps after its own name:
/// `CMake Warning at`, `Error connecting to`. In `Error rate is 0`, it is a part of a noun.
#[inline]
pub(crate) fn of_heading(record: &[u8]) -> Option<Severity> {
    let name_bytes = record.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
    let after_name = record[name_bytes..].strip_prefix(b" ")?;

    let (severity, rest) = [record, after_name].into_iter().find_map(|text| {
        let error = text.strip_prefix(b"Error").map(|rest| (Severity::Error, rest));
        error.or_else(|| Some((Severity::Warn, text.strip_prefix(b"Warning")?)))
    })?;

    let next = rest.strip_prefix(b" ").map(|it| it.split(|byte| *byte == b' ').next());
    let is_announced = match next.flatten() {
        Some(b"at" | b"in" | b"on" | b"from" | b"while" | b"during" | [b'(' | b'#', ..]) => true,
        Some(verb) => verb.ends_with(b"ing") && verb != b"handling" && verb != b"reporting",
        None => rest.starts_with(b":"),
    };
    is_announced.then_some(severity)
}

/// Returns whether `record` is a runtime's report of an exception.
#[inline]
pub(crate) fn is_crash(record: &[u8]) -> bool {
    let line = first_line(record);
    is_ruby_exception(line) || line.len() < record.len() && has_trace(record)
}

/// Reads npm's `npm error`, and a level before dashes as in `warn --- `.
#[inline]
fn of_prefix(line: &[u8]) -> Option<Severity> {
    let (text, is_npm) = line.strip_prefix(b"npm ").map_or((line, false), |text| (text, true));

    let (name, rest) = text.split_at(text.iter().take_while(|it| it.is_ascii_lowercase()).count());
    let is_set_off = match rest {
        [b'-', b'-', ..] | [b' ', b'-', b' ' | b'-', ..] => true,
        [] | [b' ', ..] => is_npm,
        _ => false,
    };
    if is_set_off { super::of_name(name) } else { None }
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

/// Recognizes `a.py:1: FutureWarning: ` and `(node:1) DeprecationWarning: `.
#[inline]
pub(crate) fn is_warning(record: &[u8]) -> bool {
    let start = &record[..record.len().min(WARNING_START_BYTES)];
    let Some(at) = WARNING_END.find(start) else { return false };

    let before = &record[..at];
    let has_place = matches!(
        before,
        [.., b'a'..=b'z', b'W'] | [.., b'0'..=b'9', b':', b' ', b'W'] | [.., b')', b' ', b'W']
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
        return multiline::is_goroutine(line)
            || multiline::is_go_place(line)
            || line.starts_with(b"#0 ") && has(b"(");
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
