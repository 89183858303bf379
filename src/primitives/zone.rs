//! The time zone of log lines and of file rotation.

use std::io::ErrorKind;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;

use jiff::fmt::strtime::{self, BrokenDownTime, Config, PosixCustom};
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

use crate::sys::fs::file::read_short;

/// When daylight saving time begins and ends if `TZ` names it without a rule. The C library also
/// uses the dates of the United States.
const DEFAULT_RULE: &str = "M3.2.0,M11.1.0";
const ZONES_DIR: &str = "/usr/share/zoneinfo";
const SYSTEM_ZONE: &str = "/etc/localtime";

/// A time zone, with the rules that it had when it was loaded. The default is UTC.
#[derive(Clone, Debug, Default)]
pub struct Zone(Option<Arc<AssertUnwindSafe<TimeZone>>>);

impl PartialEq for Zone {
    fn eq(&self, other: &Self) -> bool {
        self.rules() == other.rules()
    }
}

impl Zone {
    /// Loads `utc`, `local` or a zone by its IANA name. The error gives the reason.
    pub(crate) fn load(name: &str) -> Result<Self, String> {
        let rules = if name.eq_ignore_ascii_case("utc") {
            return Ok(Self::default());
        } else if name.eq_ignore_ascii_case("local") {
            local()
        } else {
            by_name(name).ok_or({
                "utc, local, or a zone of the system's time zone database (tzdata), such as \
                 Europe/Berlin"
            })?
        };
        Ok(Self::with_rules(rules))
    }

    fn with_rules(rules: TimeZone) -> Self {
        Self(Some(Arc::new(AssertUnwindSafe(rules))))
    }

    /// Returns whether this is the default zone, whose times are written with `Z`.
    pub(crate) fn is_default(&self) -> bool {
        self.0.is_none()
    }

    /// Returns what a clock in this zone shows at a Unix time, as milliseconds since 1970.
    pub(crate) fn local_ms(&self, unix_ms: u64) -> i64 {
        let offset = self.at(i128::from(unix_ms) * 1_000_000).offset();
        unix_ms.cast_signed().saturating_add(i64::from(offset.seconds()) * 1000)
    }

    /// Like [`Zone::local_ms`], but stands still while the clock repeats a time.
    pub(crate) fn highest_local_ms(&self, unix_ms: u64) -> i64 {
        let next = Timestamp::from_millisecond(unix_ms.cast_signed().saturating_add(1)).ok();
        let change = self.rules().zip(next).and_then(|(rules, next)| rules.preceding(next).next());
        let before_ms =
            change.and_then(|it| u64::try_from(it.timestamp().as_millisecond() - 1).ok());
        self.local_ms(unix_ms).max(before_ms.map_or(i64::MIN, |ms| self.local_ms(ms)))
    }

    /// Returns the first Unix time after `unix_ms` at which the clocks may be changed.
    pub(crate) fn next_change_ms(&self, unix_ms: u64) -> Option<u64> {
        let time = Timestamp::from_millisecond(unix_ms.cast_signed()).ok()?;
        u64::try_from(self.rules()?.following(time).next()?.timestamp().as_millisecond()).ok()
    }

    /// Appends a Unix time to `out` in a `strftime` format. The error describes an invalid format.
    pub(crate) fn write(&self, out: &mut String, format: &str, nanos: i128) -> Result<(), String> {
        let config = Config::new().custom(PosixCustom::new());
        let time = self.at(nanos);
        let written = BrokenDownTime::from(&time).format_with_config(&config, format, out);
        written.map_err(|error| error.to_string())
    }

    fn at(&self, nanos: i128) -> ZonedDateTime {
        // Record times come from untrusted files.
        let time = Timestamp::from_nanosecond(nanos).unwrap_or(Timestamp::UNIX_EPOCH);
        time.to_zoned_datetime(self.rules().cloned().unwrap_or(TimeZone::UTC))
    }

    fn rules(&self) -> Option<&TimeZone> {
        self.0.as_deref().map(|rules| &rules.0)
    }
}

/// The time zone of a language runtime, which can differ from that of the process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeZone {
    pub(crate) name: String,
    pub(crate) offset_seconds: i32,
}

impl RuntimeZone {
    /// Loads the zone by its name, or else returns one with its current offset.
    pub(crate) fn load(&self) -> Zone {
        let offset = Offset::from_seconds(self.offset_seconds).unwrap_or(Offset::UTC);
        Zone::with_rules(by_name(&self.name).unwrap_or_else(|| TimeZone::fixed(offset)))
    }
}

/// Returns the process's time zone. As in the C library, a system without a usable one has UTC.
pub fn local() -> TimeZone {
    // jiff caches the system's zone for minutes, but frameworks such as Django set `TZ` while they
    // start.
    let named = match std::env::var("TZ") {
        Ok(value) if value.trim_start_matches(':') != SYSTEM_ZONE => parse_tz(&value),
        _ => linked_system_zone(),
    };
    named.or_else(|| TimeZone::try_system().ok()).unwrap_or(TimeZone::UTC)
}

fn linked_system_zone() -> Option<TimeZone> {
    match std::fs::read_link(SYSTEM_ZONE) {
        Ok(target) => read_zone_file(target.to_str()?.rsplit_once("zoneinfo/")?.1),
        Err(error) => (error.kind() == ErrorKind::NotFound).then_some(TimeZone::UTC),
    }
}

fn by_name(name: &str) -> Option<TimeZone> {
    read_zone_file(name).or_else(|| TimeZone::get(name).ok())
}

/// Reads a zone whose name is spelled exactly. jiff's lookup would first list the whole database.
fn read_zone_file(name: &str) -> Option<TimeZone> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "/_+-".contains(c);
    if !name.starts_with(char::is_uppercase) || !name.chars().all(is_legal) {
        return None;
    }

    let dir = std::env::var_os("TZDIR").filter(|dir| !dir.is_empty());
    let dir = dir.map_or_else(|| ZONES_DIR.into(), PathBuf::from);
    TimeZone::tzif(name, &read_short(dir.join(name)).ok()?).ok()
}

/// Parses a value of `TZ` that is a zone's name, or a POSIX definition such as `CET-1CEST`.
fn parse_tz(value: &str) -> Option<TimeZone> {
    let value = value.trim_start_matches(':');
    let name = value.trim_start_matches("posix/");
    read_zone_file(name)
        .or_else(|| TimeZone::posix(value).ok())
        .or_else(|| TimeZone::get(name).ok())
        .or_else(|| TimeZone::posix(&format!("{value},{DEFAULT_RULE}")).ok())
}

/// Parses what a clock shows, in a `strftime` format that has at least a date, into milliseconds
/// since 1970.
pub(crate) fn parse_local_ms(format: &str, text: &str) -> Option<i64> {
    let time = strtime::parse(format, text).ok()?.to_datetime().ok()?;
    Some(TimeZone::UTC.to_timestamp(time).ok()?.as_millisecond())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_posix_definition_needs_no_rule() {
        let hours = |value: &str, time: &str| {
            parse_tz(value).unwrap().to_offset(time.parse().unwrap()).seconds() / 3600
        };
        assert_eq!(hours("JST-9", "2026-07-01T00:00:00Z"), 9);
        assert_eq!(hours("CET-1CEST", "2026-01-01T00:00:00Z"), 1);
        assert_eq!(hours("CET-1CEST", "2026-03-15T00:00:00Z"), 2);
        assert_eq!(hours("CET-1CEST,M3.5.0,M10.5.0/3", "2026-03-15T00:00:00Z"), 1);
    }
}
