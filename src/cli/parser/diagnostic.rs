//! Reads the diagnostics of compilers and command-line tools, in the form of the GNU standards:
//!
//! ```text
//! cart.c: In function 'total':           context, which precedes a diagnostic
//! cart.c:3:3: error: expected ';'        [PLACE or PROGRAM: ][fatal ]error|warning[CODE]: text
//!     3 |   return a;                    an excerpt of the source
//! cart.h:1:5: note: declared here        a note, which follows one
//! ```

use logdrive::Severity;
use memchr::memchr;

use crate::parser::lines::last_line;
use crate::parser::time::split_digits;

/// How much context may precede a diagnostic. The names of templates make it long.
const CONTEXT_BYTES_MAX: usize = 8 << 10;
const INCLUDED: &[u8] = b"In file included from ";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Context,
    Diagnostic(Severity),
    Note,
}

/// Returns the severity of the diagnostic with which `record` starts, perhaps after its context.
#[inline]
pub(super) fn severity(record: &[u8]) -> Option<Severity> {
    match role(record)? {
        Role::Diagnostic(severity) => Some(severity),
        Role::Context => after_context(record).map(|(severity, _)| severity),
        Role::Note => None,
    }
}

/// Returns whether `line` is a diagnostic or begins its context.
pub(super) fn starts(line: &[u8]) -> bool {
    role(line).is_some()
}

/// Returns whether the unindented `line` belongs to the diagnostic or the context in `record`.
#[inline]
pub(super) fn continues(record: &[u8], line: &[u8]) -> bool {
    // rustc gives these no place.
    if matches!(line, [b'h', b'e', b'l', b'p', b':', ..] | [b'n', b'o', b't', b'e', b':', ..]) {
        return ends_with_excerpt(record);
    }

    match role(line) {
        Some(Role::Context | Role::Diagnostic(_)) => {
            role(record) == Some(Role::Context) && after_context(record).is_none()
        }
        Some(Role::Note) => has_note(record, line),
        None => continues_excerpt(record, line),
    }
}

/// Returns the first diagnostic or note in `record`, and its line. Returns `None` if one may still
/// follow.
fn after_context(record: &[u8]) -> Option<(Severity, &[u8])> {
    let (context, excess) = record.split_at(record.len().min(CONTEXT_BYTES_MAX));
    let found = context.split(|byte| *byte == b'\n').find_map(|line| match role(line) {
        Some(Role::Diagnostic(severity)) => Some((severity, line)),
        Some(Role::Note) => Some((Severity::Info, line)),
        // Since GCC 16, a note is an item of a list.
        None if line.trim_ascii_start().starts_with("• ".as_bytes()) => {
            Some((Severity::Info, line))
        }
        Some(Role::Context) | None => None,
    });
    found.or((!excess.is_empty()).then_some((Severity::Info, &[])))
}

fn has_note(record: &[u8], note: &[u8]) -> bool {
    if role(record).is_none() {
        return false;
    }
    let Some((severity, diagnostic)) = after_context(record) else { return true };

    // A checker that gives no columns, such as mypy, also prints notes on their own.
    let (place, _) = split_label(note);
    let has_column = place.iter().filter(|byte| **byte == b':').count() > 2;
    diagnostic.starts_with(place) || has_column && severity > Severity::Info
}

/// Returns the role of the first line of `text`.
#[inline]
fn role(text: &[u8]) -> Option<Role> {
    // This settles nearly all lines of a log.
    let text = &text[..text.len().min(CONTEXT_BYTES_MAX)];
    let (label, rest) = split_label(text);
    if label.is_empty() && !matches!(text, [b'e' | b'f' | b'I', ..]) {
        return None;
    }
    role_by_words(text, label, rest)
}

// Out of line, because `role` is in the path of every line.
#[inline(never)]
fn role_by_words(text: &[u8], label: &[u8], rest: &[u8]) -> Option<Role> {
    if text.starts_with(INCLUDED) {
        return Some(Role::Context);
    }
    if let Some(role) = of_keyword(text) {
        return Some(role);
    }
    // An access log quotes what its client has sent.
    if label.is_empty() || label.iter().any(|byte| matches!(byte, b'"' | b'\n')) {
        return None;
    }

    // make marks its failures with stars, and a linker's place is an offset in a section.
    let is_failure = rest.starts_with(b"*** ") || label.windows(3).any(|it| it == b":(.");
    let line = &rest[..memchr(b'\n', rest).unwrap_or(rest.len())];
    let is_file = label.iter().any(|byte| matches!(byte, b'.' | b'/'));
    let is_context = is_file && (names_scope(line) || line.starts_with(b"  required "));

    of_keyword(rest)
        .or(is_failure.then_some(Role::Diagnostic(Severity::Error)))
        .or(is_context.then_some(Role::Context))
}

/// Recognizes `In function 'f':`, `At top level:` and a linker's ``a.o: in function `f':``.
fn names_scope(line: &[u8]) -> bool {
    let scope = split_label(line).1;
    line.ends_with(b":") && [b"In ", b"in ", b"At "].iter().any(|word| scope.starts_with(*word))
}

/// Splits off the first word if that ends with a colon.
#[inline]
fn split_label(text: &[u8]) -> (&[u8], &[u8]) {
    match memchr(b' ', text) {
        Some(end @ 2..) if text[end - 1] == b':' => (&text[..end], &text[end + 1..]),
        Some(_) | None => (&[], text),
    }
}

/// Reads a keyword and its colon. A code may stand between them: `error[E0382]:`, `error TS2322:`.
fn of_keyword(text: &[u8]) -> Option<Role> {
    let keywords = [
        ("error", Role::Diagnostic(Severity::Error)),
        ("fatal error", Role::Diagnostic(Severity::Error)),
        ("fatal", Role::Diagnostic(Severity::Fatal)),
        ("warning", Role::Diagnostic(Severity::Warn)),
        ("note", Role::Note),
    ];
    let is_code = |byte: &&u8| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'[' | b']');

    keywords.into_iter().find_map(|(keyword, role)| {
        let rest = text.strip_prefix(keyword.as_bytes())?;
        let rest = rest.strip_prefix(b" ").unwrap_or(rest);
        let code_bytes = rest.iter().take_while(is_code).count();
        rest[code_bytes..].starts_with(b": ").then_some(role)
    })
}

/// Returns whether `line` goes on with a numbered excerpt at the end of `record`.
#[inline]
fn continues_excerpt(record: &[u8], line: &[u8]) -> bool {
    matches!(line, [b'1'..=b'9' | b'.', ..]) && is_excerpt(line) && ends_with_excerpt(record)
}

/// Returns whether `record` has several lines, of which the last is part of an excerpt.
fn ends_with_excerpt(record: &[u8]) -> bool {
    let last = last_line(record);
    last.len() < record.len() && (last == b"..." || is_excerpt(last.trim_ascii_start()))
}

/// Recognizes `4 | text`, `| ^^^`, `... |`, and a number before indented text.
fn is_excerpt(line: &[u8]) -> bool {
    let (number, rest) = split_digits(line.strip_prefix(b"...").unwrap_or(line));
    rest.trim_ascii_start().starts_with(b"|") || !number.is_empty() && rest.starts_with(b"  ")
}
