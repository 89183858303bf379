//! Finds the level of a log line, only where its format puts one.
//!
//! Whoever can lower a record's severity can have `severity_min` drop it. A level that could be
//! part of the message therefore never gives less than the default.

mod formats;
mod text;

use memchr::memmem::find;

use crate::record::Severity;
use crate::sidecar::fields::severity_of_priority;
use crate::sidecar::files::parse::json::{Members, Value};

/// Names of the level field in JSON and logfmt.
const FIELDS: [&str; 12] = [
    "level",
    "severity",
    "lvl",
    "log.level",
    "levelname",
    "level_name",
    "loglevel",
    "log_level",
    "severity_text",
    "@l",
    "@level",
    "error_severity",
];

/// The severity that a text or JSON line states. `default` is that of lines without one.
#[inline]
pub(crate) fn of(line: &[u8], default: Severity) -> Option<Severity> {
    match Members::of(line) {
        Some(members) => of_object(members, line, default),
        None => formats::of(line, default).or_else(|| text::of(line, default)),
    }
}

#[inline(never)]
fn of_object(members: Members<'_>, line: &[u8], default: Severity) -> Option<Severity> {
    let mut level = Level::default();
    for (name, value) in members {
        match (name, value) {
            // ECS may nest it, and loguru does.
            (b"log" | b"record", Value::Other(object)) => {
                let members = Members::of(object).into_iter().flatten();
                for (_, value) in members.filter(|(name, _)| is_field(name)) {
                    let named =
                        Members::of(value.raw()).and_then(|mut it| it.find(|it| it.0 == b"name"));
                    level.take(named.map_or(value, |(_, name)| name), line, default);
                }
            }
            (b"s", Value::Plain(letter)) if line.starts_with(br#"{"t":{"$date":"#) => {
                return formats::mongodb(letter);
            }
            _ if is_field(name) => _ = level.take(value, line, default),
            _ => {}
        }
        if level.is_named {
            break;
        }
    }
    level.severity
}

/// Whether `name` is a usual name of the level field.
pub(crate) fn is_field(name: &[u8]) -> bool {
    FIELDS.iter().any(|field| field.as_bytes().eq_ignore_ascii_case(name))
}

/// Combines the level fields of one JSON object.
#[derive(Default)]
pub(crate) struct Level {
    pub(crate) severity: Option<Severity>,
    /// What a number means at least.
    floor: Option<Severity>,
    is_named: bool,
}

impl Level {
    /// Returns whether `value` is the first valid level of `line`.
    ///
    /// Numbers are read on pino's scale, which is the lowest: Python's 40 is ERROR, and pino's is
    /// WARN. A name beside the number can therefore only raise it.
    #[inline(always)]
    pub(crate) fn take(&mut self, value: Value<'_>, line: &[u8], default: Severity) -> bool {
        let is_first = self.severity.is_none();
        match value.raw() {
            _ if self.is_named => {}
            [b'0'..=b'9', ..] if !is_first => {}
            digits @ [b'0'..=b'9', ..] => {
                self.floor = of_number(digits, line);
                let lowers = |floor: &Severity| *floor >= default || is_known_scale(line);
                self.severity = self.floor.filter(lowers).or(self.floor.and(Some(default)));
            }
            name => {
                if let Some(named) = of_value(name.trim_ascii()) {
                    (self.severity, self.is_named) = (self.floor.max(Some(named)), true);
                }
            }
        }
        is_first && self.severity.is_some()
    }
}

fn of_number(digits: &[u8], line: &[u8]) -> Option<Severity> {
    match digits {
        [tens @ b'1'..=b'6', b'0'..=b'9'] => Severity::from_number(tens - b'1'),
        // GELF uses syslog's severities.
        [digit @ b'0'..=b'7'] if is_gelf(line) => Some(severity_of_priority(digit - b'0')),
        _ => None,
    }
}

/// pino starts with the level and the time, and Bunyan has a format version.
fn is_known_scale(line: &[u8]) -> bool {
    line.get(11..19) == Some(br#","time":"#) || find(line, br#""v":0"#).is_some() || is_gelf(line)
}

fn is_gelf(line: &[u8]) -> bool {
    find(line, br#""short_message":"#).is_some()
}

/// A name, which Go's slog may give an offset, as in `ERROR+4`. Its levels are four apart.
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
    Some(match &*lower {
        b"trace" | b"trac" | b"trce" | b"finest" | b"finer" | b"verbose" | b"vrb" => {
            Severity::Trace
        }
        b"debug" | b"debu" | b"dbug" | b"dbg" | b"fine" => Severity::Debug,
        b"info" | b"inf" | b"information" | b"notice" => Severity::Info,
        b"warn" | b"warning" | b"wrn" => Severity::Warn,
        b"error" | b"erro" | b"err" | b"severe" | b"fail" => Severity::Error,
        b"fatal" | b"fata" | b"ftl" | b"critical" | b"crit" | b"alert" | b"emerg"
        | b"emergency" | b"panic" | b"pani" | b"dpanic" => Severity::Fatal,
        _ => return None,
    })
}
