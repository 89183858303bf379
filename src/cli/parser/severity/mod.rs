//! Finds the level of a log line, only where its format puts one.
//!
//! An attacker who could lower a record's severity could make `severity_min` drop it. A level that
//! might be part of the message therefore never lowers the severity below the default.
//!
//! A level sets the severity in these positions:
//!
//! * The level field of JSON or logfmt, as in `level=warn` or `"level":"ERROR+4"`.
//! * Where glog, .NET, PostgreSQL, MongoDB, Redis, Telegraf, CUPS or PHP puts it, as in `E1223`.
//! * In the first 128 bytes, after only a time, numbers, dotted names, columns and bracketed
//!   fields, as in `10:00:00 [main] DEBUG`.
//!
//! It can only raise the severity after a syslog tag, an IP address or one word, as in
//! `10:00:00 shop ERROR`. The same holds after a time and two words, if a colon, brackets or
//! padding set it off. It has no effect in a sentence, a URL, quotes or an access log's user name.
//!
//! `unstated` gives a severity to a record that has no such level.

mod formats;
mod text;
pub(super) mod unstated;

use logdrive::Severity;
use memchr::memmem::find;

use crate::parser::access::AccessLog;
use crate::parser::json::{Member, Members, Value};

/// Names of the level field in JSON and logfmt, with their ranks. Of several fields, the first with
/// the lowest rank is the logger's, because applications also use the other names.
const FIELDS: [(&str, u8); 12] = [
    ("level", 0),
    ("log.level", 0),
    ("levelname", 0),
    ("level_name", 0),
    ("severity_text", 0),
    ("@l", 0),
    ("@level", 0),
    ("lvl", 1),
    ("severity", 2),
    ("loglevel", 3),
    ("log_level", 3),
    ("error_severity", 4),
];
/// Room for PostgreSQL's longest user and database names, and for the level after them.
pub(super) const POSTGRES_PREFIX_BYTES: usize = 192;
const NESTED_RANK: u8 = 5;
const OTEL_NAMES: [&[u8]; 6] = [b"trace", b"debug", b"info", b"warn", b"error", b"fatal"];

/// The severity for each syslog level: emergency, alert, critical, error and so on.
const SEVERITIES: [Severity; 8] = [
    Severity::Fatal,
    Severity::Fatal,
    Severity::Fatal,
    Severity::Error,
    Severity::Warn,
    Severity::Info,
    Severity::Info,
    Severity::Debug,
];

/// Returns the severity for a syslog priority, whose low three bits are the level.
pub(crate) fn of_priority(priority: u8) -> Severity {
    SEVERITIES[usize::from(priority & 7)]
}

/// Returns the severity that `record` states or implies.
#[inline]
pub(crate) fn of_record(record: &[u8], default: Severity) -> Option<Severity> {
    of(record, default).or_else(|| unstated::of(record, default))
}

/// Returns the severity of a message that a listener has received without one.
pub(crate) fn of_message(text: &[u8]) -> Severity {
    of_record(text, Severity::Info).unwrap_or(Severity::Info)
}

/// Returns the severity that a text or JSON line states, or `None` if it states none. `default` is
/// the configured severity for such lines. A level that may be part of the message never gives a
/// result below it.
#[inline]
pub(crate) fn of(line: &[u8], default: Severity) -> Option<Severity> {
    match Members::of(line) {
        Some(members) => of_object(members, line, default),
        None => formats::of(line, default).or_else(|| of_text(line, default)),
    }
}

#[inline]
fn of_text(line: &[u8], default: Severity) -> Option<Severity> {
    let severity = text::of(line, default)?;
    if severity == default {
        return Some(severity);
    }

    // The name that was found may be an access log's user name.
    let Some(log) = AccessLog::of(line) else { return Some(severity) };
    let severity = text::of(&line[..log.user.start], default)?;
    Some(if log.has_address { severity } else { severity.max(default) })
}

// Out of line, because `of` is inlined into the path of every text line.
#[inline(never)]
fn of_object(members: Members<'_>, line: &[u8], default: Severity) -> Option<Severity> {
    let mut level = Level::default();
    for (index, (name, value)) in members.enumerate() {
        match (name, value) {
            // ECS may nest it, and loguru does.
            (b"log" | b"record", Value::Other(object)) => {
                let members = Members::of(object).into_iter().flatten();
                for (_, value) in members.filter(|(name, _)| is_field(name)) {
                    let named =
                        Members::of(value.raw()).and_then(|mut it| it.find(|it| it.0 == b"name"));
                    let value = named.map_or(value, |(_, name)| name);
                    level.offer(NESTED_RANK, Member { index, value }, line);
                }
            }
            (b"s", Value::Plain(letter)) if line.starts_with(br#"{"t":{"$date":"#) => {
                return formats::mongodb(letter);
            }
            _ => {
                if let Some(rank) = rank(name) {
                    level.offer(rank, Member { index, value }, line);
                }
            }
        }

        if level.name.is_some_and(|name| name.rank == 0) {
            break;
        }
    }
    level.decide(line, default).0
}

/// Returns the priority of `name` as the name of a record's level field, where 0 is the highest.
/// Returns `None` if loggers do not use that name for the level.
pub(crate) fn rank(name: &[u8]) -> Option<u8> {
    let field = FIELDS.iter().find(|(field, _)| field.as_bytes().eq_ignore_ascii_case(name));
    field.map(|(_, rank)| *rank)
}

fn is_field(name: &[u8]) -> bool {
    rank(name).is_some()
}

/// Picks the severity of a JSON log line that may have several level fields. It holds the best
/// field so far with a level name, and the best with a numeric level.
#[derive(Default)]
pub(crate) struct Level<'a> {
    name: Option<Candidate<'a>>,
    number: Option<Candidate<'a>>,
}

#[derive(Clone, Copy)]
struct Candidate<'a> {
    rank: u8,
    member: Member<'a>,
    severity: Severity,
}

impl<'a> Level<'a> {
    /// Offers `member` as the line's level field. `rank` is the priority of its name, and lower
    /// wins. Returns the member that lost and so stays an ordinary attribute: this one, the one
    /// that it replaces, or `None`.
    #[inline(always)]
    pub(crate) fn offer(
        &mut self,
        rank: u8,
        member: Member<'a>,
        line: &[u8],
    ) -> Option<Member<'a>> {
        let (best, severity) = match member.value.raw() {
            digits @ [b'0'..=b'9', ..] => (&mut self.number, of_number(digits, line)),
            name => (&mut self.name, of_value(name.trim_ascii())),
        };
        match severity {
            Some(severity) if best.is_none_or(|best| rank < best.rank) => {
                best.replace(Candidate { rank, member, severity }).map(|earlier| earlier.member)
            }
            _ => Some(member),
        }
    }

    /// Returns the severity from the offered level fields. If there is both a named and a numeric
    /// level, it also returns the one that was not used.
    ///
    /// Numbers are read as the Node.js logger pino defines them, which gives the lowest severities:
    /// 40 is WARN there but ERROR in Python. If the logger is unknown, a named level may therefore
    /// raise the result.
    #[inline(always)]
    pub(crate) fn decide(
        &self,
        line: &[u8],
        default: Severity,
    ) -> (Option<Severity>, Option<Member<'a>>) {
        match (self.name, self.number) {
            (name, None) => (name.map(|name| name.severity), None),
            (None, Some(Candidate { severity, .. })) => {
                let is_certain = severity >= default || is_known_scale(line);
                (Some(if is_certain { severity } else { default }), None)
            }
            (Some(name), Some(number)) => {
                let name_precedes =
                    (name.rank, name.member.index) < (number.rank, number.member.index);
                let is_named =
                    name_precedes || (name.severity >= number.severity && !is_known_scale(line));
                let (used, unused) = if is_named { (name, number) } else { (number, name) };
                (Some(used.severity), Some(unused.member))
            }
        }
    }
}

fn of_number(digits: &[u8], line: &[u8]) -> Option<Severity> {
    match digits {
        [tens @ b'1'..=b'6', b'0'..=b'9'] => Severity::from_number(tens - b'1'),
        // GELF uses syslog's severities.
        [digit @ b'0'..=b'7'] if is_gelf(line) => Some(of_priority(digit - b'0')),
        _ => None,
    }
}

/// Returns whether `line` comes from a logger whose numeric levels are known: pino, which starts
/// with the level and the time, Bunyan, which writes `"v":0`, or a GELF logger.
fn is_known_scale(line: &[u8]) -> bool {
    line.get(11..19) == Some(br#","time":"#) || find(line, br#""v":0"#).is_some() || is_gelf(line)
}

fn is_gelf(line: &[u8]) -> bool {
    find(line, br#""short_message":"#).is_some()
}

/// Parses a level name with an optional offset, such as `ERROR+4` from Go's slog, whose levels are
/// four apart.
#[inline]
fn of_value(value: &[u8]) -> Option<Severity> {
    of_name(value).or_else(|| {
        let (name, offset) = value.split_at(value.iter().position(|it| matches!(it, b'+' | b'-'))?);
        let steps = str::from_utf8(offset).ok()?.parse::<i8>().ok()?.div_euclid(4);
        let number = (of_name(name)? as u8).saturating_add_signed(steps);
        Severity::from_number(number.min(Severity::Fatal as u8))
    })
}

#[inline(always)]
pub(super) fn of_name(name: &[u8]) -> Option<Severity> {
    match name {
        b"info" | b"INFO" => Some(Severity::Info),
        _ => of_any_name(name),
    }
}

fn of_any_name(name: &[u8]) -> Option<Severity> {
    let mut lower = [0; 16];
    let lower = lower.get_mut(..name.len())?;
    lower.copy_from_slice(name);
    lower.make_ascii_lowercase();

    // OpenTelemetry divides each level into four, as in `ERROR2`.
    let lower = match &*lower {
        [name @ .., b'2'..=b'4'] if OTEL_NAMES.contains(&name) => name,
        name => name,
    };

    Some(match lower {
        b"trace" | b"trac" | b"trce" | b"finest" | b"finer" | b"verbose" | b"vrb" => {
            Severity::Trace
        }
        b"debug" | b"debu" | b"dbug" | b"dbg" | b"fine" => Severity::Debug,
        b"info" | b"inf" | b"information" | b"notice" => Severity::Info,
        b"warn" | b"warning" | b"wrn" => Severity::Warn,
        b"error" | b"erro" | b"eror" | b"err" | b"severe" | b"fail" => Severity::Error,
        b"fatal" | b"fata" | b"ftl" | b"critical" | b"crit" | b"alert" | b"emerg"
        | b"emergency" | b"panic" | b"pani" | b"dpanic" => Severity::Fatal,
        _ => return None,
    })
}
