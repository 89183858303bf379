//! The time zone of log lines and of file rotation.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use jiff::fmt::strtime::{self, BrokenDownTime, Config, PosixCustom};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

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
            // As in the C library, a system without a usable zone has UTC.
            named_by_tz().or_else(|| TimeZone::try_system().ok()).unwrap_or(TimeZone::UTC)
        } else {
            TimeZone::get(name).map_err(|_| {
                "utc, local, or a zone of the system's time zone database (tzdata), such as \
                 Europe/Berlin"
            })?
        };
        Ok(Self(Some(Arc::new(AssertUnwindSafe(rules)))))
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

/// Returns the zone whose name is in `TZ`. jiff caches the system's zone for minutes, but
/// frameworks such as Django set this variable while they start.
fn named_by_tz() -> Option<TimeZone> {
    let value = std::env::var("TZ").ok()?;
    TimeZone::get(value.trim_start_matches(':').trim_start_matches("posix/")).ok()
}

/// Parses what a clock shows, in a `strftime` format that has at least a date, into milliseconds
/// since 1970.
pub(crate) fn parse_local_ms(format: &str, text: &str) -> Option<i64> {
    let time = strtime::parse(format, text).ok()?.to_datetime().ok()?;
    Some(TimeZone::UTC.to_timestamp(time).ok()?.as_millisecond())
}
