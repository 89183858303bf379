//! Finds a level's name in the header of a text line, or in the level field of logfmt.

use std::ops::Range;
use std::sync::LazyLock;

use aho_corasick::packed::Searcher;
use logdrive::Severity;

use super::{is_field, of_name, of_object, of_value, rank};
use crate::parser::header::{Token, Tokens, is_address, is_weekday};
use crate::parser::json::Members;
use crate::parser::logfmt::is_logfmt;
use crate::parser::time::{RawTimestamp, ZoneSuffix, after_iso_time, split_digits};

/// How far into a text line a level may start. logfmt lines are searched further.
const SEARCH_BYTES: usize = 128;
const LOGFMT_BYTES_MAX: usize = 4096;
/// The maximum number of words, such as thread and logger names, between the time and a level.
const WORDS_MAX: usize = 2;
const PHP_RELAY: &[u8] = b": PHP message: ";
/// Enough for `PHP Fatal error:` and `PHP Warning:`.
const PHP_LEVEL_BYTES: usize = 20;
/// The prefixes that are searched for to find a level name in a line. A few names that [`of_name`]
/// knows have none, such as .NET's `fail`, which is only recognized at the start of a line.
const STEMS: [&str; 17] = [
    "trac", "fine", "debu", "dbg", "inf", "noti", "warn", "wrn", "err", "seve", "fata", "ftl",
    "crit", "aler", "emer", "pani", "vrb",
];

static SEARCHER: LazyLock<Option<Searcher>> = LazyLock::new(|| {
    Searcher::new(STEMS.iter().flat_map(|stem| {
        [stem.to_string(), stem.to_uppercase(), stem[..1].to_uppercase() + &stem[1..]]
    }))
});

/// How a level's name is set off from its surroundings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Marker {
    /// The name is in upper case but has no delimiter, as in `ERROR disk full`.
    Bare,
    /// The name is in upper case and ends a longer name, as in `app.ERROR`.
    Suffix,
    /// The name is delimited by brackets, a colon, a column separator or a colour code, as in
    /// `[error]`.
    Delimited,
    /// The name is not in upper case, and a colon follows it, as in `error: disk full`.
    Prefix,
    /// The name is the value of a logfmt pair, as in `level=error`.
    Field,
    /// The name is the value of a JSON member, as in `"level":"error"`.
    Member,
}

/// A summary of the tokens that precede a level in its line.
#[derive(Default)]
struct Header {
    has_time: bool,
    /// The number of tokens before the level, not counting timestamps and logfmt pairs.
    fields: usize,
    /// The number of words that could be a logger's name or the start of the message.
    words: usize,
    /// Whether the last word before the level ends with a colon, as in `gcc: error: text`.
    is_labelled: bool,
    /// Whether a syslog tag such as `app[7]:` precedes the level, which is then part of the
    /// message.
    has_tag: bool,
    /// Whether the supposed level could be text that a remote user chose, such as a user name. That
    /// is assumed after an IP address or an upper-case word, for example. Such a level may raise
    /// the severity above the default, but not lower it.
    may_be_user_text: bool,
}

/// Returns the first level in the header of `line`, which is the part before the message. A level
/// that may belong to the message never gives a result below `default`.
pub(super) fn of(line: &[u8], default: Severity) -> Option<Severity> {
    let limit = line.len().min(if is_logfmt(line) { LOGFMT_BYTES_MAX } else { SEARCH_BYTES });

    let mut at = 0;
    while at < limit {
        let start = SEARCHER.as_ref()?.find_in(line, (at..limit).into())?.start();
        at = start + line[start..].iter().take_while(|byte| is_word(**byte)).count();
        let before = &line[..start];

        // Fast path: `level=` with the default severity, outside quotes, needs no further checks.
        if before.ends_with(b" level=")
            && of_name(&line[start..at]) == Some(default)
            && matches!(line.get(at), None | Some(b' '))
            && memchr::memchr(b'"', before).is_none()
        {
            return Some(default);
        }

        if let [name @ .., b'='] | [name @ .., b'=', b'"'] = before {
            if ends_with_field(name) {
                return of_logfmt(line, limit, default);
            }
        } else if start < SEARCH_BYTES
            && let Some(severity) = of_word(line, start..at, default)
        {
            return Some(severity);
        }
    }
    None
}

/// Returns the severity that the word at `span` names, or `None` if that word is not the level of
/// `line`.
#[inline]
fn of_word(line: &[u8], span: Range<usize>, default: Severity) -> Option<Severity> {
    let (before, after) = (without_colour(&line[..span.start]), &line[span.end..]);
    let word = &line[span.clone()];
    let severity = of_name(word)?;

    if let Some((before, severity)) = php(before, severity, after) {
        return confirm(line, before.len(), Marker::Delimited, severity, default);
    }
    match marker(before, word, after)? {
        Marker::Member => of_embedded_json(line, span.start, default),
        // java.util.logging puts the level at the start of the second line.
        Marker::Delimited if before.ends_with(b"\n") => Some(severity.max(default)),
        // php-fpm relays every level as a notice.
        marker if after.starts_with(PHP_RELAY) => {
            let message = &after[PHP_RELAY.len()..];
            let own = of(&message[..message.len().min(PHP_LEVEL_BYTES)], default);
            confirm(line, before.len(), marker, own.unwrap_or(severity).max(severity), default)
        }
        marker => confirm(line, before.len(), marker, severity, default),
    }
}

#[inline(always)]
fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// Removes ANSI colour sequences from the end of `text`.
fn without_colour(mut text: &[u8]) -> &[u8] {
    while let Some(rest) = text.strip_suffix(b"m")
        && let Some(at) = rest.iter().rposition(|byte| !matches!(byte, b'0'..=b'9' | b';'))
        && let Some(rest) = rest[..=at].strip_suffix(b"\x1b[")
    {
        text = rest;
    }
    text
}

/// Recognizes PHP's `PHP Warning:`, `PHP Fatal error:` and `PHP Parse error:`. `before` and `after`
/// surround a level name that means `severity`. Returns the text before `PHP` and the line's
/// severity.
fn php<'a>(before: &'a [u8], severity: Severity, after: &[u8]) -> Option<(&'a [u8], Severity)> {
    if !matches!(before, [.., b'P' | b'e', b' ']) {
        return None;
    }

    let found = match before.strip_suffix(b"PHP ") {
        Some(header) => (header, severity),
        None => (before.strip_suffix(b"PHP Parse ")?, Severity::Fatal),
    };
    let has_colon = after.starts_with(b": ") || after.starts_with(b" error: ");
    has_colon.then_some(found)
}

/// Classifies how the level name `word` is set off from the text `before` and `after` it. Returns
/// `None` if it looks like an ordinary word instead of a level.
fn marker(before: &[u8], word: &[u8], after: &[u8]) -> Option<Marker> {
    let is_upper = !word.iter().any(u8::is_ascii_lowercase);
    match (before, after) {
        ([name @ .., b'"', b':', b'"'] | [name @ .., b'"', b':', b' ', b'"'], _) => {
            ends_with_field(name).then_some(Marker::Member)
        }
        ([.., last], _) if is_word(*last) || matches!(last, b'@' | b'=') => None,
        // Threads and hosts have names such as `trace2`.
        _ if !is_upper && word.last().is_some_and(u8::is_ascii_digit) => None,
        ([.., b'-'], [b'-', ..]) if is_upper => Some(Marker::Delimited),
        (_, [b'=' | b'@', ..] | [b'-' | b'.', b'a'..=b'z', ..]) => None,
        (_, [b' ', b'/', ..]) if word == b"TRACE" => None,
        // A CSV column.
        ([b'"'] | [.., b',' | b';', b'"'], [b'"', ..]) if is_upper => Some(Marker::Delimited),
        ([.., b'"' | b'\''], _) => None,
        ([.., b'[' | b':'], _) if after.trim_ascii_start().starts_with(b"]") => {
            Some(Marker::Delimited)
        }
        // Fluent Bit pads its levels on the left.
        ([.., b'[', b' '], [b']', ..])
        | ([.., b'\t'], [b'\t', ..])
        | ([.., b'|'], [b'|', ..])
        | ([.., b'<'], [b'>', ..])
        | (_, [b'\x1b', ..]) => Some(Marker::Delimited),
        (_, [b':' | b']', ..] | [b' ', b' ' | b'-' | b'[' | b'|', ..]) if is_upper => {
            Some(Marker::Delimited)
        }
        ([.., b'.' | b'-' | b':' | b'/'], _) if is_upper => Some(Marker::Suffix),
        _ if is_upper => Some(Marker::Bare),
        // Windows pads `Info` and `Warning` to a column.
        ([.., b',', b' '], [b' ', b' ', ..]) => Some(Marker::Delimited),
        ([] | [.., b' '], [b':', ..]) => Some(Marker::Prefix),
        _ => None,
    }
}

fn ends_with_field(text: &[u8]) -> bool {
    text.rsplit(|byte| !is_word(*byte)).next().is_some_and(is_field)
}

/// Checks that the level name at offset `start` is in the line's header and not in its message.
/// Returns `severity` if it is, and `None` if it is not. If that is uncertain, returns the higher
/// of `severity` and `default`.
#[inline(always)]
fn confirm(
    line: &[u8],
    start: usize,
    marker: Marker,
    severity: Severity,
    default: Severity,
) -> Option<Severity> {
    // The default severity needs no check, unless accepting it would hide a level after a quoted
    // value.
    let is_harmless = severity == default && memchr::memchr(b'=', &line[..start]).is_none();
    if is_harmless || (marker != Marker::Suffix && is_plain_header(&line[..start])) {
        return Some(severity);
    }
    confirm_by_tokens(line, start, marker, severity, default)
}

/// Returns whether `text`, the part of a line before its level, has only numbers and simple
/// bracketed fields, and no IP address. This fast path accepts most log headers without the cost of
/// [`Header::before`].
fn is_plain_header(text: &[u8]) -> bool {
    let mut is_bracketed = false;
    let mut dots = 0;
    let mut colons = 0;
    for byte in after_iso_time(text).unwrap_or(text) {
        match byte {
            b'0'..=b'9' | b' ' | b'-' => {}
            b'.' => dots += 1,
            b':' => colons += 1,
            b'[' | b']' => is_bracketed = *byte == b'[',
            b',' | b'+' | b'|' | b'\t' | b'T' | b'Z' => {}
            b'a'..=b'z' | b'A'..=b'Z' | b'_' | b'#' if is_bracketed => {}
            _ => return false,
        }
    }

    let may_be_ipv4 = dots >= 3;
    let may_be_ipv6 = colons >= 4 || (colons >= 2 && text.windows(2).any(|pair| pair == b"::"));
    !may_be_ipv4 && !may_be_ipv6
}

// Out of line, because `confirm` is always inlined and seldom needs it.
#[inline(never)]
fn confirm_by_tokens(
    line: &[u8],
    start: usize,
    marker: Marker,
    severity: Severity,
    default: Severity,
) -> Option<Severity> {
    let header = Header::before(line, start)?;
    if header.words > header.words_max(marker) {
        return None;
    }

    let may_be_message = header.words > 0 || header.has_tag || header.may_be_user_text;
    let is_certain = !may_be_message && marker != Marker::Suffix;
    Some(if is_certain { severity } else { severity.max(default) })
}

/// Returns the severity from a logfmt pair such as `level=warn` in the first `limit` bytes of
/// `line`. A match inside the value of another pair does not count.
// Out of line, to keep the search loop of `of` small.
#[inline(never)]
fn of_logfmt(line: &[u8], limit: usize, default: Severity) -> Option<Severity> {
    let mut has_only_pairs = true;
    let mut tokens = Tokens::of(line).take_while(|token| line.len() - token.onward.len() < limit);
    let (key, value) = loop {
        let token = tokens.next()?;
        match token.value() {
            Some(value) if is_field(token.text) => break (token, value),
            Some(_) => {}
            None => has_only_pairs = false,
        }
    };

    let is_name = |byte: &&u8| is_word(**byte) || matches!(byte, b'+' | b'-');
    let level = |value: &[u8]| of_value(&value[..value.iter().take_while(is_name).count()]);
    if !has_only_pairs {
        return confirm(line, line.len() - key.onward.len(), Marker::Field, level(value)?, default);
    }

    let first = rank(key.text).zip(level(value));
    if let Some((0, severity)) = first {
        return Some(severity);
    }
    let pairs = tokens.map_while(|token| Some((token.text, token.value()?)));
    let later = pairs.filter_map(|(name, value)| Some((rank(name)?, level(value)?)));
    first.into_iter().chain(later).min_by_key(|(rank, _)| *rank).map(|(_, severity)| severity)
}

/// Returns the severity of a line in which a JSON object follows a text header. `level` is the
/// offset in `line` of the value of the object's level field.
// Out of line, to keep the search loop of `of` small.
#[inline(never)]
fn of_embedded_json(line: &[u8], level: usize, default: Severity) -> Option<Severity> {
    let start = memchr::memchr(b'{', &line[..level])?;
    let severity = of_object(Members::of(&line[start..])?, &line[start..], default)?;
    confirm(line, start, Marker::Bare, severity, default)
}

impl Header {
    /// Summarizes the tokens of `line` before offset `end`, where a level name starts. Returns
    /// `None` if that name cannot be the line's level, because it is in a sentence, a URL, quotes,
    /// a logfmt value or a later line.
    fn before(line: &[u8], end: usize) -> Option<Self> {
        let mut header = Self::default();
        let mut tokens = Tokens::of(line);
        loop {
            let token = tokens.next()?;
            let start = line.len() - token.onward.len();
            let gap = line.get(start - token.gap.len()..start.min(end))?;
            // Only the columns of CSV are quoted in a header.
            if gap.contains(&b'"') {
                let quote_starts_line = start <= 1;
                let is_csv_separator = |byte: &u8| matches!(byte, b'"' | b',' | b';');
                if !quote_starts_line && !gap.iter().all(is_csv_separator) {
                    return None;
                }

                // A later column may hold a user's text, as in `"10:00","login","DEBUG"`.
                header.may_be_user_text |= header.fields > 0;
            }

            let is_url = (token.text.starts_with(b"/") && !token.is_bracketed)
                || token.text.iter().any(|byte| matches!(byte, b'?' | b'&'))
                || token.text.windows(2).any(|pair| pair == b"//");
            if is_url && start < end {
                return None;
            }

            let has_reached_level = start + token.text.len() > end;
            if has_reached_level {
                return Some(header);
            }

            if let Some((_, rest)) = RawTimestamp::parse(token.onward) {
                header.add_timestamp();
                tokens.resume(rest);
            } else if !header.has_time && token.has_time_of_day() {
                header.has_time = true;
                tokens.resume(ZoneSuffix::parse(token.rest()).1);
            } else if token.value().is_none() {
                header.add(&token);
            }

            let words_max = if header.has_time { WORDS_MAX } else { 1 };
            if header.words > words_max {
                return None;
            }
        }
    }

    /// Returns how many words may precede a level that is set off by `marker`.
    fn words_max(&self, marker: Marker) -> usize {
        if self.has_tag {
            return 0;
        }

        match (marker, self.has_time) {
            (Marker::Prefix | Marker::Suffix, _) => usize::from(self.is_labelled),
            (Marker::Bare, true) | (_, false) => 1,
            (_, true) => WORDS_MAX,
        }
    }

    fn add_timestamp(&mut self) {
        self.has_time = true;

        if self.has_tag {
            self.may_be_user_text = true;

            // With no word since the tag, the time begins the program's own header, which may have
            // words again: `shop[7]: 2026-12-23 10:00:00 cart ERROR`.
            if self.words == 0 {
                self.has_tag = false;
            }
        }
    }

    /// Accounts for a token that is neither a time nor a logfmt key. It counts towards `words` only
    /// if it could be part of a sentence.
    fn add(&mut self, token: &Token<'_>) {
        self.fields += 1;

        // Brackets enclose a field of the header, even if it is a word: `[main] DEBUG`.
        if token.is_bracketed {
            self.may_be_user_text |= is_address(token.text);
            return;
        }

        // The message begins after a tag, so every word counts: `sshd[7]: Invalid user DEBUG`.
        let word = token.word();
        if self.has_tag && word.is_some() {
            self.words += 1;
            return;
        }

        // The word before a tag is the hostname: `Dec 23 10:00:00 web sshd[7]: error:`. The tag
        // itself need not be a word.
        if self.has_time && self.words <= 1 && is_tag(token) {
            self.has_tag = true;
            self.words = 0;
            return;
        }

        // Numbers and dotted names belong to the header: `com.shop.Cart DEBUG`. An address may
        // precede a client's text: `10.0.0.1 DEBUG /index.aspx`.
        let Some(word) = word else {
            self.may_be_user_text |= is_address(token.text);
            return;
        };

        // A level's letter or a weekday may precede the time: `D, [2026-12-23T10:00:00.1 #7]`.
        if !self.has_time && (word.len() == 1 || is_weekday(word)) {
            return;
        }

        // Unless a sentence may have begun, a word that ends a column is a field: `shop - DEBUG`.
        if self.words == 0 && token.ends_column() {
            return;
        }

        // Upper-case words may be fields, as in `RAS KERNEL FATAL`, but also message text.
        if word.iter().all(u8::is_ascii_uppercase) {
            self.may_be_user_text = true;
            return;
        }

        // The word is a logger's name or part of the message: `shop ERROR`, `user DEBUG logged in`.
        self.words += 1;
        self.is_labelled = token.text.ends_with(b":");
    }
}

/// Returns whether `token` is a syslog tag, such as `app:` or `app[7]:`.
fn is_tag(token: &Token<'_>) -> bool {
    match (token.text, token.rest()) {
        ([_, .., b':'], _) => true,
        (_, [b'[', rest @ ..]) => split_digits(rest).1.starts_with(b"]:"),
        _ => false,
    }
}
