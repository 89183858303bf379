//! Finds the event time of a log line or a JSON object.

use crate::sidecar::files::parse::header::{self, Tokens};
use crate::sidecar::files::parse::json::{self, Members, Value};
use crate::sidecar::files::parse::severity;
use crate::sidecar::files::parse::strftime::Strftime;
use crate::sidecar::time::{Reading, SECOND, SKEW_MAX, Written, Zone};

/// How far into a line the timestamp may start. With a format, it must end there too.
const SEARCH_BYTES: usize = 160;
/// The length of a current Unix time in nanoseconds.
const NANOS_DIGITS: usize = 19;
/// Names of the time field in JSON and logfmt.
const FIELDS: [&str; 8] =
    ["time", "timestamp", "@timestamp", "ts", "@t", "asctime", "datetime", "timeMillis"];
/// Names that JSON also uses for other things. They hold a time only in an object.
const OBJECT_FIELDS: [&[u8]; 2] = [b"instant", b"t"];

/// The `timestamp`, `timezone` and `timestamp_field` options.
#[derive(Clone, Debug)]
pub(crate) struct Timestamps {
    /// `None` is `auto`.
    format: Option<Strftime>,
    zone: Zone,
    field: Option<String>,
    /// Whether the user set any of the options, rather than only `parse = "json"`.
    pub(crate) is_requested: bool,
    /// Whether the user set `timestamp`, if only to `auto`.
    pub(crate) is_format_given: bool,
    /// Whether the user set neither a format nor a zone.
    is_zone_assumed: bool,
}

impl Timestamps {
    /// `format` is `auto` or a strftime format.
    pub(crate) fn new(
        format: Option<&str>,
        zone: Option<&str>,
        field: Option<&str>,
    ) -> Result<Self, String> {
        let strftime = format.filter(|format| *format != "auto");
        Ok(Self {
            format: strftime.map(Strftime::new).transpose()?,
            zone: Zone::new(zone)?,
            field: field.map(str::to_owned),
            is_requested: format.or(zone).or(field).is_some(),
            is_format_given: format.is_some(),
            is_zone_assumed: strftime.or(zone).is_none(),
        })
    }

    /// Whether `name` is the configured or a usual name of the time field.
    pub(crate) fn is_field(&self, name: &[u8]) -> bool {
        match &self.field {
            Some(field) => field.as_bytes() == name,
            None => FIELDS.iter().any(|field| field.as_bytes().eq_ignore_ascii_case(name)),
        }
    }

    /// Whether `name` may hold the time, if its value is an object.
    pub(crate) fn is_object_field(&self, name: &[u8]) -> bool {
        self.field.is_none() && OBJECT_FIELDS.contains(&name)
    }

    /// The time of a text line or of a JSON object. `now` is the read time.
    #[inline]
    pub(crate) fn of_line(&self, line: &[u8], now: u64) -> Option<Reading> {
        match Members::of(line) {
            Some(members) => members
                .filter(|(name, value)| {
                    self.is_field(name) || value.is_object() && self.is_object_field(name)
                })
                .find_map(|(_, value)| self.of_field(value, now)),
            None => self.of_text(line, now),
        }
    }

    /// The time in a JSON field, which may also be a number of seconds to nanoseconds.
    #[inline]
    pub(crate) fn of_field(&self, value: Value<'_>, now: u64) -> Option<Reading> {
        match value {
            Value::Plain(text) => self.of_scalar(text, now),
            Value::Escaped(raw) => self.of_escaped(raw, now),
            Value::Other(object @ [b'{', ..]) => self.of_object(object, now),
            Value::Other(number) => self.of_scalar(number, now),
        }
    }

    /// A container's zone is rarely the sidecar's. Unless the user vouches for it, a local time
    /// must agree with the time at which the `runtime` received the line.
    #[inline]
    pub(crate) fn is_credible(&self, reading: Reading, runtime: u64) -> bool {
        let agrees = |time: u64| !self.is_zone_assumed || time.abs_diff(runtime) <= SKEW_MAX;
        match reading {
            Reading::Stated(_) => true,
            Reading::Local(time) => agrees(time),
            Reading::Repeated { first, second } => agrees(first) || agrees(second),
        }
    }

    fn of_scalar(&self, text: &[u8], now: u64) -> Option<Reading> {
        let epoch = || {
            (self.format.is_none() && text.get(4) != Some(&b'-'))
                .then(|| epoch(text))?
                .map(Reading::Stated)
        };
        epoch().or_else(|| self.of_text(text, now))
    }

    #[cold]
    fn of_escaped(&self, raw: &[u8], now: u64) -> Option<Reading> {
        let mut buffer = [0; SEARCH_BYTES];
        self.of_scalar(json::unescape_prefix(raw, &mut buffer), now)
    }

    /// MongoDB's `{"$date": …}` and Log4j's `{"epochSecond": …, "nanoOfSecond": …}`.
    #[inline(never)]
    fn of_object(&self, object: &[u8], now: u64) -> Option<Reading> {
        let (mut seconds, mut nanos) = (None, 0);
        for (name, value) in Members::of(object)? {
            let integer = || str::from_utf8(value.raw()).ok()?.parse::<u32>().ok().map(u64::from);
            match name {
                b"$date" => return self.of_scalar(value.raw(), now),
                b"epochSecond" => seconds = integer(),
                b"nanoOfSecond" => nanos = integer().filter(|nanos| *nanos < SECOND)?,
                _ => {}
            }
        }
        Some(Reading::Stated(seconds? * SECOND + nanos))
    }

    #[inline(always)]
    fn of_text(&self, line: &[u8], now: u64) -> Option<Reading> {
        match &self.format {
            None if let Some((written, _)) = Written::year_first(line) => {
                self.zone.read(&written, now)
            }
            None => self.in_header(line, now),
            Some(format) => self.formatted(format, line, now),
        }
    }

    #[inline(never)]
    fn formatted(&self, format: &Strftime, line: &[u8], now: u64) -> Option<Reading> {
        let text = line[..line.len().min(SEARCH_BYTES)].utf8_chunks().next()?.valid();
        // An `m` ends an ANSI colour sequence.
        let is_separator = |it: char| it.is_whitespace() || "m[(\"=|,;>".contains(it);
        let starts = text.match_indices(is_separator).map(|(at, found)| at + found.len());
        std::iter::once(0).chain(starts).find_map(|at| format.read(&text[at..], &self.zone, now))?
    }

    #[inline(never)]
    fn in_header(&self, line: &[u8], now: u64) -> Option<Reading> {
        self.zone.read(&parse(line).or_else(|| self.search(line))?, now)
    }

    /// The timestamp before the first word of the message.
    fn search<'a>(&self, line: &'a [u8]) -> Option<Written<'a>> {
        let mut is_in_remark = false;
        for token in Tokens::of(line).take_while(|it| line.len() - it.onward.len() < SEARCH_BYTES) {
            is_in_remark &= token.is_bracketed && !token.gap.contains(&b']');
            if let Some(value) = token.value() {
                if self.is_field(token.text) || token.text == b"t" {
                    return parse(value);
                }
            } else if is_in_remark {
                continue;
            } else if let Some(written) = parse(token.onward) {
                return Some(written);
            } else if token.has_time_of_day() || token.text.starts_with(b"/") && !token.is_bracketed
            {
                // The line's own timestamp has an unknown format, or a request has begun.
                return None;
            } else if let Some(word) = token.word()
                && !(word.len() == 1 || token.ends_column())
                && !(header::is_weekday(word) || severity::of_name(word).is_some())
            {
                if !token.is_bracketed {
                    return in_access_log(line);
                }
                is_in_remark = true;
            }
        }
        None
    }
}

#[inline]
fn parse(text: &[u8]) -> Option<Written<'_>> {
    Written::parse(text).map(|(written, _)| written)
}

/// `HOST - USER [23/Dec/2026:10:00:00 +0000] "REQUEST"`, whose host and user may be words.
fn in_access_log(line: &[u8]) -> Option<Written<'_>> {
    let line = &line[..line.len().min(2 * SEARCH_BYTES)];
    let header = &line[..memchr::memchr(b'"', line)?];
    let (names, time) = header.split_at(memchr::memrchr(b'[', header)? + 1);
    let has_identity = names.windows(3).any(|text| text == b" - ");
    parse(time).filter(|_| has_identity && time.get(2) == Some(&b'/'))
}

/// The magnitude gives the unit. Other magnitudes are durations rather than dates.
#[inline]
fn epoch(text: &[u8]) -> Option<u64> {
    let (whole, rest) = significand(text, Digits::default());
    let (all, rest) = rest.strip_prefix(b".").map_or((whole, rest), |it| significand(it, whole));
    let exponent = match rest {
        [] => 0,
        [b'e' | b'E', exponent @ ..] => str::from_utf8(exponent).ok()?.parse::<u8>().ok()?,
        _ => return None,
    };
    let nanos = all.value * 10_u64.pow(NANOS_DIGITS.saturating_sub(all.count) as u32);
    let is_date = matches!(whole.count + usize::from(exponent), 10 | 13 | 16 | NANOS_DIGITS);
    (is_date && whole.count > 0 && i64::try_from(nanos).is_ok()).then_some(nanos)
}

#[derive(Clone, Copy, Default)]
struct Digits {
    /// Of the first [`NANOS_DIGITS`].
    value: u64,
    count: usize,
}

/// Appends the digits at the start of `text` to `digits`.
#[inline(always)]
fn significand(mut text: &[u8], mut digits: Digits) -> (Digits, &[u8]) {
    while let [digit @ b'0'..=b'9', rest @ ..] = text {
        if digits.count < NANOS_DIGITS {
            digits.value = 10 * digits.value + u64::from(digit - b'0');
        }
        (digits.count, text) = (digits.count + 1, rest);
    }
    (digits, text)
}
