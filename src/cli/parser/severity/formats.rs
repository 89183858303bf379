//! Formats that have their level in a fixed place.

use logdrive::Severity;

use super::{POSTGRES_PREFIX_BYTES, of_name, text};
use crate::parser::time::{RawTimestamp, ZoneSuffix, after_iso_time, split_digits};

/// The columns of `csvlog` between the time and the level.
const POSTGRES_COLUMNS: usize = 10;

/// Returns the severity of `line` if its format has the level in a fixed place: glog, .NET, Redis,
/// CUPS, PostgreSQL, MongoDB, Telegraf, or a level right after an ISO 8601 time.
#[inline]
pub(super) fn of(line: &[u8], default: Severity) -> Option<Severity> {
    match line {
        [b'I' | b'W' | b'E' | b'F', b'0'..=b'9', ..] => glog(line),
        [letter, b' ', b'[', _, _, b'/', _, _, _, b'/', ..] => cups(*letter),
        // .NET's `fail: `.
        [b'a'..=b'z', _, _, _, b':', b' ', ..] => of_name(&line[..4]),
        [b'2', _, _, _, b'-', ..] => after_time(after_iso_time(line)?, line, default),
        // The time of Go's `log` package.
        [b'2', _, _, _, b'/', _, _, b'/', _, _, b' ', _, _, b':', ..] => letter(line.get(19..)?),
        // An access log's address.
        [b'1'..=b'9', _, b'.', ..] | [b'1'..=b'9', _, _, b'.', ..] => None,
        [b'1'..=b'9', ..] => redis(line),
        _ => None,
    }
}

/// Returns the severity of a glog line, which starts with a level letter and the date, as in
/// `E1223 10:00:00` or `E20261223 10:00:00`.
// Out of line, to keep `of` small.
#[inline(never)]
fn glog(line: &[u8]) -> Option<Severity> {
    let (digits, [b' ', _, _, b':', ..]) = split_digits(&line[1..]) else { return None };
    let is_date = matches!(digits.len(), 4 | 8);
    if is_date { mongodb(&line[..1]) } else { None }
}

pub(super) fn mongodb(letter: &[u8]) -> Option<Severity> {
    match letter {
        [b'D'] | [b'D', b'1'..=b'5'] => Some(Severity::Debug),
        b"I" => Some(Severity::Info),
        b"W" => Some(Severity::Warn),
        b"E" => Some(Severity::Error),
        b"F" => Some(Severity::Fatal),
        _ => None,
    }
}

/// Returns the severity of a CUPS line from its first letter, as in `E [23/Dec/2026:10:00:00`.
fn cups(letter: u8) -> Option<Severity> {
    match letter {
        b'd' => Some(Severity::Trace),
        b'N' => Some(Severity::Info),
        b'C' | b'A' | b'X' => Some(Severity::Fatal),
        _ => mongodb(&[letter]),
    }
}

/// Returns the severity that a letter states in `rest`, which follows a time and may start with its
/// zone. Telegraf writes `E! text`, capnslog `E | text`, and MongoDB before 4.4
/// `E  NETWORK  [conn1] text`.
// Out of line, to keep `of` small.
#[inline(never)]
fn letter(rest: &[u8]) -> Option<Severity> {
    let mut words = rest.split(|byte| *byte == b' ');
    let ([] | [b'Z'] | [b'+' | b'-', b'0'..=b'9', ..]) = words.next()? else { return None };
    let level = words.next()?;
    if let Some(letter) = level.strip_suffix(b"!") {
        return mongodb(letter);
    }

    if let ([letter], Some(b"|")) = (level, words.clone().next()) {
        return cups(*letter);
    }

    let severity = mongodb(level)?;
    let mut words = words.filter(|word| !word.is_empty());
    let component = words.next()?;
    let is_component = component.iter().all(|it| matches!(it, b'A'..=b'Z' | b'_' | b'-'));
    (is_component && words.next()?.starts_with(b"[")).then_some(severity)
}

/// Returns the severity of a Redis log line. The symbol after the time is the level, such as the
/// `#` in `7:M 23 Dec 2026 10:00:00.000 # text`.
// Out of line, to keep `of` small.
#[inline(never)]
fn redis(line: &[u8]) -> Option<Severity> {
    let [b':', b'M' | b'S' | b'C' | b'X', b' ', rest @ ..] = split_digits(line).1 else {
        return None;
    };
    match RawTimestamp::parse(rest)?.1 {
        [b' ', b'.' | b'-', b' ', ..] => Some(Severity::Debug),
        [b' ', b'*', b' ', ..] => Some(Severity::Info),
        [b' ', b'#', b' ', ..] => Some(Severity::Warn),
        _ => None,
    }
}

/// Returns the level at the start of `rest`, the part of `line` after its timestamp. Most lines
/// have it there, so this avoids a search. A PostgreSQL prefix is recognized too.
#[inline(always)]
fn after_time(rest: &[u8], line: &[u8], default: Severity) -> Option<Severity> {
    let Some(word) = rest.strip_prefix(b"Z").unwrap_or(rest).strip_prefix(b" ") else {
        return letter(rest);
    };
    match word {
        word if word.starts_with(b"INFO ") => Some(Severity::Info),
        word if word.starts_with(b"DEBUG ") => Some(Severity::Debug),
        word if word.starts_with(b"WARN ") => Some(Severity::Warn),
        word if word.starts_with(b"ERROR ") => Some(Severity::Error),
        [b'A'..=b'Z' | b'+' | b'-', b'0'..=b'z', ..] => {
            postgres(rest, line, default).or_else(|| letter(rest))
        }
        _ => letter(rest),
    }
}

/// Returns the severity of a PostgreSQL log line. `rest` is the part of `line` after the time.
///
/// The client's user and database names precede the level. Except in `csvlog` they are not quoted,
/// so a client could choose a name that looks like a level. The highest level found is therefore
/// used.
// Out of line, to keep `of` small.
#[inline(never)]
fn postgres(rest: &[u8], line: &[u8], default: Severity) -> Option<Severity> {
    match ZoneSuffix::parse(rest) {
        (ZoneSuffix::None, _) => None,
        (_, [b',', columns @ ..]) => {
            let mut is_quoted = false;
            let mut columns = columns.split(|byte| {
                is_quoted ^= *byte == b'"';
                *byte == b',' && !is_quoted
            });
            postgres_level(columns.nth(POSTGRES_COLUMNS)?, default)
        }
        (_, rest @ ([b' ', b'[', b'1'..=b'9', ..] | [b':', ..])) => {
            let prefix = &rest[..rest.len().min(POSTGRES_PREFIX_BYTES)];
            let ends =
                memchr::memchr_iter(b':', prefix).filter(|at| rest[*at..].starts_with(b":  "));
            let names =
                ends.filter_map(|at| rest[..at].rsplit(|it| !it.is_ascii_uppercase()).next());
            let highest = names.filter_map(|name| postgres_level(name, default)).max()?;
            // Another program's line may only mention such a level.
            Some(highest).max(text::of(line, default))
        }
        _ => None,
    }
}

fn postgres_level(name: &[u8], default: Severity) -> Option<Severity> {
    match name {
        b"LOG" => Some(Severity::Info),
        b"STATEMENT" | b"DETAIL" | b"HINT" | b"CONTEXT" | b"QUERY" | b"LOCATION" => Some(default),
        _ => of_name(name),
    }
}
