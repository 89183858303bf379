//! Finds the event time of a log line or a JSON object.

use crate::parser::access::AccessLog;
use crate::parser::header::Tokens;
use crate::parser::json::{Member, Members, Value};
use crate::parser::strftime::Strftime;
use crate::parser::time::{ParsedTime, RawTimestamp, SECOND, SKEW_MAX, Zone};
use crate::parser::{header, json, multiline, severity};

/// How many bytes into a line the timestamp may start. With a configured strftime format, the whole
/// timestamp must be within this limit.
const SEARCH_BYTES: usize = 160;
/// The length of a current Unix time in nanoseconds.
const NANOS_DIGITS: usize = 19;
/// The usual names of the time field in JSON and logfmt, with their ranks.
const FIELDS: [(&str, Rank); 8] = [
    ("time", Rank::Short),
    ("timestamp", Rank::Timestamp),
    ("@timestamp", Rank::Logger),
    ("ts", Rank::Short),
    ("@t", Rank::Logger),
    ("asctime", Rank::Logger),
    ("datetime", Rank::Datetime),
    ("timeMillis", Rank::Logger),
];
/// JSON member names that count as the time field only if their value is an object, as Log4j and
/// MongoDB write it. Applications also use these names for other data.
const OBJECT_FIELDS: [&[u8]; 2] = [b"instant", b"t"];

/// How likely a JSON member is to hold the record's time, judging by its name, from most to least
/// likely. Of several members with the same rank, the first is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    /// The configured `timestamp_field`, a name that only loggers use, such as `@timestamp`, or a
    /// `time` or `ts` member right after a leading `level`.
    Logger,
    Timestamp,
    /// The member is named `time` or `ts`.
    Short,
    Datetime,
}

impl Rank {
    /// Returns whether a time field of this rank replaces one of rank `earlier` that came before it
    /// in the JSON `line`. `time` and `ts` beat `timestamp` only if the line has a `msg` member,
    /// because the loggers that write `msg` (pino, Bunyan, slog, zap, logrus) use the short names.
    #[cold]
    fn precedes(self, earlier: Self, line: &[u8]) -> bool {
        let has_msg = || Members::of(line).is_some_and(|mut it| it.any(|(name, _)| name == b"msg"));
        match (self, earlier) {
            (Self::Short, Self::Timestamp) => has_msg(),
            (Self::Timestamp, Self::Short) => !has_msg(),
            _ => self < earlier,
        }
    }
}

/// The member of a JSON log line that is, so far, the most likely to hold the record's time.
#[derive(Clone, Copy)]
pub(crate) struct TimeField<'a> {
    rank: Rank,
    pub(crate) member: Member<'a>,
    /// The member's value as a time. `None` if it is a timestamp that gives no reliable time, for
    /// example in an unknown zone. A field of lower priority must not replace it even then.
    pub(crate) reading: Option<ParsedTime>,
}

/// The `timestamp`, `timezone` and `timestamp_field` options.
#[derive(Clone, Debug)]
pub(crate) struct Timestamps {
    /// The configured strftime format. `None` for `auto`, which detects the common formats.
    format: Option<Strftime>,
    zone: Zone,
    field: Option<String>,
    /// Whether the user set any of the options.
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

    /// Returns the priority of `name` as the name of a record's time field, or `None` if it is not
    /// one. If `timestamp_field` is configured, only that name counts.
    pub(crate) fn rank(&self, name: &[u8]) -> Option<Rank> {
        match &self.field {
            Some(field) => (field.as_bytes() == name).then_some(Rank::Logger),
            None => FIELDS
                .iter()
                .find(|(field, _)| field.as_bytes().eq_ignore_ascii_case(name))
                .map(|(_, rank)| *rank),
        }
    }

    /// Returns whether a JSON member called `name` holds the record's time if its value is an
    /// object, like MongoDB's `t`.
    pub(crate) fn is_object_field(&self, name: &[u8]) -> bool {
        self.field.is_none() && OBJECT_FIELDS.contains(&name)
    }

    /// The time of a text line or of a JSON object. `now` is the read time.
    #[inline]
    pub(crate) fn of_line(&self, line: &[u8], now: u64) -> Option<ParsedTime> {
        let Some(members) = Members::of(line) else { return self.of_text(line, now) };

        let mut best = None;
        for (index, (name, value)) in members.enumerate() {
            let is_object = value.is_object() && self.is_object_field(name);
            if let Some(rank) = self.rank(name).or(is_object.then_some(Rank::Logger)) {
                self.offer(&mut best, rank, Member { index, value }, line, now);
                if best.is_some_and(|best| best.rank == Rank::Logger) {
                    break;
                }
            }
        }
        best?.reading
    }

    /// Offers `member` as the time field of the JSON `line`, and stores it in `best` if it is a
    /// timestamp of higher priority. Returns the member that lost and so stays an ordinary
    /// attribute: this one, the one that it replaces, or `None`.
    #[inline(always)]
    pub(crate) fn offer<'a>(
        &self,
        best: &mut Option<TimeField<'a>>,
        rank: Rank,
        member: Member<'a>,
        line: &[u8],
        now: u64,
    ) -> Option<Member<'a>> {
        // pino and zap start with the level and the time.
        let is_leading = member.index == 1 && line.starts_with(br#"{"level":"#);
        let rank = if is_leading && rank == Rank::Short { Rank::Logger } else { rank };
        if best.is_some_and(|best| !rank.precedes(best.rank, line)) {
            return Some(member);
        }

        let reading = self.of_field(member.value, now);
        let is_timestamp =
            reading.is_some() || (self.format.is_none() && parse(member.value.raw()).is_some());
        if !is_timestamp {
            return Some(member);
        }
        best.replace(TimeField { rank, member, reading }).map(|earlier| earlier.member)
    }

    /// Parses the value of a JSON time field. It may be a timestamp string, a MongoDB or Log4j time
    /// object, or a Unix time in seconds, milliseconds, microseconds or nanoseconds.
    #[inline]
    fn of_field(&self, value: Value<'_>, now: u64) -> Option<ParsedTime> {
        match value {
            Value::Plain(text) => self.of_scalar(text, now),
            Value::Escaped(raw) => self.of_escaped(raw, now),
            Value::Other(object @ [b'{', ..]) => self.of_object(object, now),
            Value::Other(number) => self.of_scalar(number, now),
        }
    }

    /// Returns whether `reading`, a time parsed from a container's log line, can be trusted.
    /// `runtime` is when the container runtime received the line, in Unix nanoseconds.
    ///
    /// A container rarely has the sidecar's time zone. Unless the user configured a zone or format,
    /// a time without a zone must therefore be close to `runtime`.
    #[inline]
    pub(crate) fn is_credible(&self, reading: ParsedTime, runtime: u64) -> bool {
        let agrees = |time: u64| !self.is_zone_assumed || time.abs_diff(runtime) <= SKEW_MAX;
        match reading {
            ParsedTime::Explicit(_) => true,
            ParsedTime::Local(time) => agrees(time),
            ParsedTime::Repeated { first, second } => agrees(first) || agrees(second),
        }
    }

    fn of_scalar(&self, text: &[u8], now: u64) -> Option<ParsedTime> {
        let may_be_number = self.format.is_none() && text.get(4) != Some(&b'-');
        if may_be_number && let Some(nanos) = epoch(text) {
            return Some(ParsedTime::Explicit(nanos));
        }
        self.of_text(text, now)
    }

    #[cold]
    fn of_escaped(&self, raw: &[u8], now: u64) -> Option<ParsedTime> {
        let mut buffer = [0; SEARCH_BYTES];
        self.of_scalar(json::unescape_prefix(raw, &mut buffer), now)
    }

    /// Parses a time that is written as a JSON object: MongoDB's `{"$date": …}` or Log4j's
    /// `{"epochSecond": …, "nanoOfSecond": …}`.
    // Out of line, because `of_field` is inlined and most times are strings or numbers.
    #[inline(never)]
    fn of_object(&self, object: &[u8], now: u64) -> Option<ParsedTime> {
        let mut seconds = None;
        let mut nanos = 0;
        for (name, value) in Members::of(object)? {
            let integer = || str::from_utf8(value.raw()).ok()?.parse::<u32>().ok().map(u64::from);
            match name {
                b"$date" => return self.of_scalar(value.raw(), now),
                b"epochSecond" => seconds = integer(),
                b"nanoOfSecond" => nanos = integer().filter(|nanos| *nanos < SECOND)?,
                _ => {}
            }
        }

        Some(ParsedTime::Explicit(seconds? * SECOND + nanos))
    }

    #[inline(always)]
    fn of_text(&self, line: &[u8], now: u64) -> Option<ParsedTime> {
        match &self.format {
            None => match RawTimestamp::year_first(line) {
                Some((written, _)) => self.zone.read(&written, now),
                None => self.in_header(line, now),
            },
            Some(format) => self.formatted(format, line, now),
        }
    }

    // Out of line, because `of_text` is always inlined.
    #[inline(never)]
    fn formatted(&self, format: &Strftime, line: &[u8], now: u64) -> Option<ParsedTime> {
        let text = line[..line.len().min(SEARCH_BYTES)].utf8_chunks().next()?.valid();

        // An `m` ends an ANSI colour sequence.
        let is_separator = |it: char| it.is_whitespace() || "m[(\"=|,;>:".contains(it);
        // A colon after a digit is part of a time or an address. Any other ends a name.
        let is_in_number = |(at, found): &(usize, &str)| {
            *found == ":" && text[..*at].ends_with(|it: char| it.is_ascii_digit())
        };
        let separators = text.match_indices(is_separator).filter(|it| !is_in_number(it));
        let starts = separators.map(|(at, found)| at + found.len());

        let user = std::cell::LazyCell::new(|| AccessLog::of(line).map_or(0..0, |log| log.user));
        let starts = starts.filter(|at| !user.contains(at));
        std::iter::once(0).chain(starts).find_map(|at| format.read(&text[at..], &self.zone, now))?
    }

    // Out of line, because `of_text` is always inlined.
    #[inline(never)]
    fn in_header(&self, line: &[u8], now: u64) -> Option<ParsedTime> {
        if let Some(written) = parse(line) {
            return self.zone.read(&written, now);
        }

        // Every format has a time of day, and looking for that is much faster than the search.
        if !multiline::has_time_of_day(line, line.len()) {
            return None;
        }

        let written = match AccessLog::of(line) {
            Some(log) => self.search(&line[..log.user.start]).or(Some(log.time)),
            None => self.search(line),
        };
        self.zone.read(&written?, now)
    }

    /// Searches the start of `line` for a timestamp. It stops at the first word of the message, so
    /// that a date in the message is not taken for the record's time.
    fn search<'a>(&self, line: &'a [u8]) -> Option<RawTimestamp<'a>> {
        // Whether the token is in brackets that began with a word of a sentence.
        let mut is_in_remark = false;
        for token in Tokens::of(line).take_while(|it| line.len() - it.onward.len() < SEARCH_BYTES) {
            is_in_remark &= token.is_bracketed && !token.gap.contains(&b']');
            let is_path = token.text.starts_with(b"/") && !token.is_bracketed;

            if let Some(value) = token.value() {
                if self.rank(token.text).is_some() || token.text == b"t" {
                    return parse(value);
                }
            } else if is_in_remark {
                continue;
            } else if let Some(written) = parse(token.onward) {
                return Some(written);
            } else if token.has_time_of_day() || is_path {
                // The line's own timestamp has an unknown format, or a request has begun.
                return None;
            } else if let Some(word) = token.word()
                && !(word.len() == 1 || token.ends_column())
                && !(header::is_weekday(word) || severity::of_name(word).is_some())
            {
                if !token.is_bracketed {
                    return None;
                }
                is_in_remark = true;
            }
        }
        None
    }
}

#[inline]
fn parse(text: &[u8]) -> Option<RawTimestamp<'_>> {
    RawTimestamp::parse(text).map(|(written, _)| written)
}

/// Parses a Unix time and infers its unit from its magnitude. Other magnitudes are rejected as
/// durations.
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
    /// The digits as a decimal number. Those after the first [`NANOS_DIGITS`] are only counted.
    value: u64,
    count: usize,
}

/// Adds the leading decimal digits of `text` to the number in `digits`. Returns the result and the
/// rest of `text`.
#[inline(always)]
fn significand(mut text: &[u8], mut digits: Digits) -> (Digits, &[u8]) {
    while let [digit @ b'0'..=b'9', rest @ ..] = text {
        if digits.count < NANOS_DIGITS {
            digits.value = 10 * digits.value + u64::from(digit - b'0');
        }
        digits.count += 1;
        text = rest;
    }
    (digits, text)
}
