//! Parses RFC 5424 and RFC 3164 headers.
//!
//! Devices deviate from both, so a field is taken only if it validates. Parsing stops at the first
//! one that does not, and everything from there on is the message text.

use std::iter;
use std::sync::LazyLock;

use chrono::DateTime;
use jiff::tz::TimeZone;
use logdrive::internals::cli::record::names::SYSLOG_HEADER;
use logdrive::internals::cli::time::zone;

use crate::parser::time::{PreviousTime, RawTimestamp, SECOND, Zone, skip_spaces};
use crate::sidecar::admission::Attribute;

const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp", "ntp", "audit", "alert", "clockd", "local0", "local1", "local2", "local3", "local4",
    "local5", "local6", "local7",
];
const FIELDS: [&str; 4] = ["host", "app", "procid", "msgid"];
/// The longest header field: RFC 5424's limit for a hostname.
const FIELD_BYTES_MAX: usize = 255;
/// The longest ID or parameter name in structured data: twice what RFC 5424 allows.
const NAME_BYTES_MAX: usize = 64;
/// Structured data with more parameters stays in the text.
const PARAMETERS_MAX: usize = Attribute::COUNT_MAX / 2;
/// The maximum age of a timestamp without a year. Older ones are distrusted, because a device
/// without a clock starts on 1 January.
const AGE_MAX: u64 = 30 * 86_400 * SECOND;

/// A header's timestamp.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timestamp<'a> {
    /// As it was written.
    pub(super) text: &'a [u8],
    form: Form<'a>,
}

#[derive(Clone, Copy, Debug)]
enum Form<'a> {
    /// RFC 3339, in nanoseconds since the Unix epoch. `None` outside the supported range.
    Instant(Option<u64>),
    Bsd(RawTimestamp<'a>),
}

impl<'a> Timestamp<'a> {
    fn rfc3339(text: &'a str) -> Option<Self> {
        let nanos = DateTime::parse_from_rfc3339(text).ok()?.timestamp_nanos_opt();
        let form = Form::Instant(nanos.and_then(|nanos| nanos.try_into().ok()));
        Some(Self { text: text.as_bytes(), form })
    }

    /// Splits off `MONTH DAY [YEAR] HH:MM:SS[.FRACTION] [ZONE] [YEAR][:]` and one space.
    fn bsd(input: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (written, after) = RawTimestamp::month_first(input)?;
        let rest = match after.strip_prefix(b":").unwrap_or(after) {
            [b' ', rest @ ..] | rest @ [] => rest,
            rest => Some(skip_spaces(rest)).filter(|it| it.len() < rest.len())?,
        };
        Some((Self { text: &input[..input.len() - after.len()], form: Form::Bsd(written) }, rest))
    }

    /// The time of a message that arrives `now`, if it is certain.
    pub(super) fn resolve(
        &self,
        zone: &Zone,
        previous: &mut Option<PreviousTime>,
        now: u64,
    ) -> Option<u64> {
        match self.form {
            Form::Instant(nanos) => nanos,
            Form::Bsd(written) => {
                let time = zone.read(&written, now)?.resolve(previous, iter::empty(), now)?;
                (written.year.is_some() || now.saturating_sub(time) <= AGE_MAX).then_some(time)
            }
        }
    }
}

/// A parsed syslog message.
#[derive(Debug, Default)]
pub(crate) struct Parsed<'a> {
    pub(super) priority: Option<u8>,
    pub(super) timestamp: Option<Timestamp<'a>>,
    pub(super) attributes: Vec<Attribute<'a>>,
    /// The values of [`FIELDS`].
    fields: [Option<&'a str>; 4],
    /// The IDs of the structured data.
    elements: Vec<&'a str>,
    /// Whether the message has no text, so that `text` repeats the header.
    pub(super) is_header_only: bool,
    /// The rest of the message after the header.
    pub text: &'a [u8],
}

/// Parses one message. `is_local` messages come from a Unix socket and usually have no hostname.
pub(crate) fn parse(message: &[u8], is_local: bool) -> Parsed<'_> {
    let Some((priority, rest)) = priority(message) else {
        return Parsed { text: message, ..Parsed::default() };
    };

    let mut parsed = rfc5424(rest).or_else(|| rfc3164(rest, is_local)).unwrap_or_default();
    parsed.text = parsed.text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(parsed.text);
    if parsed.text.is_empty() {
        parsed.is_header_only = parsed.timestamp.is_some() || !parsed.attributes.is_empty();
        parsed.text = rest;
    }

    parsed.priority = Some(priority);
    if let Some(facility) = FACILITIES.get(usize::from(priority >> 3)) {
        parsed.add("facility", facility);
    }
    parsed
}

/// Splits off `<PRI>`.
pub(super) fn priority(message: &[u8]) -> Option<(u8, &[u8])> {
    let rest = message.strip_prefix(b"<")?;
    let end = rest.iter().take(4).position(|byte| *byte == b'>')?;
    Some((str::from_utf8(&rest[..end]).ok()?.parse().ok()?, &rest[end + 1..]))
}

impl<'a> Parsed<'a> {
    fn add(&mut self, name: &'static str, value: &'a str) {
        if !matches!(value, "" | "-") {
            self.attributes.push(Attribute::new(name, value.as_bytes()));
            if let Some(index) = FIELDS.iter().position(|field| *field == name) {
                self.fields[index] = Some(value);
            }
        }
    }

    /// Encodes this header as an attribute, from which the syslog output rebuilds it when it
    /// forwards the message. `host` is used if the header has no hostname, and `nanos` is the
    /// record's time. Returns `None` if the message has no `<PRI>`.
    pub(super) fn relay_attribute(
        &self,
        host: Option<&str>,
        nanos: u64,
    ) -> Option<Attribute<'static>> {
        let time = match self.timestamp {
            Some(Timestamp { text, form: Form::Instant(own) }) if own == Some(nanos) => {
                String::from_utf8_lossy(text).into_owned()
            }
            _ => local_time(nanos),
        };

        let mut fields = self.fields;
        fields[0] = fields[0].or(host);
        let words = [&fields.map(|field| field.unwrap_or("-"))[..], &self.elements].concat();
        let value = format!("{} {time} {}", self.priority?, words.join(" "));
        Some(Attribute { name: SYSLOG_HEADER.into(), value: value.into_bytes().into() })
    }

    /// Moves well-formed structured data (`[ID NAME="VALUE"]`) from the start of the text to the
    /// attributes. An element without parameters is moved only if `allows_empty`, because in an RFC
    /// 3164 message `[error]` is ordinary text.
    fn take_structured_data(&mut self, allows_empty: bool) {
        while let Some((id, mut parameters, rest)) = element(self.text)
            && (allows_empty || !parameters.is_empty())
            && self.attributes.len() + parameters.len() < PARAMETERS_MAX
        {
            if parameters.is_empty() {
                parameters.push(Attribute::new(id, Vec::new()));
            }
            self.elements.push(id);
            self.attributes.append(&mut parameters);
            self.text = rest;
            if let Some(text) = rest.strip_prefix(b" ") {
                self.text = text;
                break;
            }
        }
    }
}

/// Splits off the next word and one space after it.
fn word(input: &[u8]) -> Option<(&str, &[u8])> {
    let mut parts = input.trim_ascii_start().splitn(2, |byte| *byte == b' ');
    let word = parts.next().filter(|word| (1..=FIELD_BYTES_MAX).contains(&word.len()))?;
    Some((str::from_utf8(word).ok()?, parts.next().unwrap_or_default()))
}

fn rfc5424(input: &[u8]) -> Option<Parsed<'_>> {
    let (time, mut rest) = word(input.strip_prefix(b"1 ")?)?;
    let timestamp = if time == "-" { None } else { Some(Timestamp::rfc3339(time)?) };
    let mut parsed = Parsed { timestamp, ..Parsed::default() };
    for name in FIELDS {
        let (value, after) = word(rest)?;
        parsed.add(name, value);
        rest = after;
    }

    parsed.text = rest;
    match word(rest) {
        Some(("-", text)) => parsed.text = text,
        _ => parsed.take_structured_data(true),
    }
    // rsyslog forwards the space that followed an RFC 3164 tag.
    parsed.text = parsed.text.strip_prefix(b" ").unwrap_or(parsed.text);
    Some(parsed)
}

fn rfc3164(input: &[u8], is_local: bool) -> Option<Parsed<'_>> {
    let (first, rest) = word(input)?;
    let (timestamp, text) = match Timestamp::rfc3339(first.trim_end_matches(':')) {
        Some(timestamp) => (timestamp, rest),
        None => Timestamp::bsd(input.trim_ascii_start())?,
    };
    let mut parsed = Parsed { timestamp: Some(timestamp), text, ..Parsed::default() };

    // Cisco ends the header with a colon, after the time or after the hostname.
    let has_ended = input[..input.len() - text.len()].ends_with(b": ");
    let expects_host = !is_local && !has_ended;
    if let Some((host, rest)) = word(text)
        && is_hostname(host)
        && !rest.is_empty()
        && (expects_host || tag(rest).is_some())
    {
        parsed.add("host", host);
        parsed.text = rest;
    }

    if let Some((app, process, rest)) = tag(parsed.text) {
        parsed.add("app", app);
        parsed.add("procid", process);
        parsed.text = rest;
    }
    parsed.take_structured_data(false);
    Some(parsed)
}

/// Formats a Unix time for RFC 5424, in the zone that the sidecar has started with.
fn local_time(nanos: u64) -> String {
    static LOCAL: LazyLock<TimeZone> = LazyLock::new(zone::local);
    let time = jiff::Timestamp::from_nanosecond(nanos.into()).unwrap_or_default();
    match LOCAL.to_offset(time) {
        offset if offset.is_zero() => format!("{time:.6}"),
        offset => format!("{:.6}", time.display_with_offset(offset)),
    }
}

fn is_hostname(word: &str) -> bool {
    word.chars().all(|one| one.is_alphanumeric() || "._-".contains(one))
        || word.parse::<std::net::Ipv6Addr>().is_ok()
}

/// Splits off `APP:`, `APP[PID]:` or `APP[PID]`. `APP:` needs a space after it, unlike `CEF:0|`.
fn tag(input: &[u8]) -> Option<(&str, &str, &[u8])> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/@()+".contains(&byte);
    let (app, rest) = span(input, FIELD_BYTES_MAX, is_legal)?;
    if app.is_empty() || !rest.starts_with(b"[") {
        return Some((app, "", rest.strip_prefix(b": ")?));
    }

    let (process, rest) = span(&rest[1..], FIELD_BYTES_MAX, is_legal)?;
    let rest = [&b"]: "[..], b"]:", b"] "].into_iter().find_map(|end| rest.strip_prefix(end))?;
    Some((app, process, rest))
}

/// Splits `input` after its leading bytes for which `is_legal` is true, but after at most `limit`.
/// Returns `None` if those bytes are not UTF-8.
fn span(input: &[u8], limit: usize, is_legal: impl Fn(u8) -> bool) -> Option<(&str, &[u8])> {
    let (head, rest) =
        input.split_at(input.iter().take(limit).take_while(|byte| is_legal(**byte)).count());
    Some((str::from_utf8(head).ok()?, rest))
}

/// Parses `[ID NAME="VALUE" ...]` into the ID, attributes named `ID.NAME`, and the rest.
fn element(input: &[u8]) -> Option<(&str, Vec<Attribute<'_>>, &[u8])> {
    let is_legal = |byte: u8| byte.is_ascii_graphic() && !b"=]\"".contains(&byte);
    let name = |input| span(input, NAME_BYTES_MAX, is_legal).filter(|(name, _)| !name.is_empty());
    let (id, mut rest) = name(input.strip_prefix(b"[")?)?;

    let mut parameters = Vec::new();
    while parameters.len() < PARAMETERS_MAX {
        if let Some(rest) = rest.trim_ascii_start().strip_prefix(b"]") {
            return Some((id, parameters, rest));
        }
        let (key, quoted) = name(rest.strip_prefix(b" ")?.trim_ascii_start())?;
        let (value, after) = unquote(quoted.strip_prefix(b"=\"")?)?;
        parameters.push(Attribute::new(format!("{id}.{key}"), value));
        rest = after;
    }
    None
}

/// Reads a parameter value up to its closing quote.
fn unquote(mut input: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut value = Vec::new();
    loop {
        match input {
            [] => return None,
            [b'"', rest @ ..] => return Some((value, rest)),
            [b'\\', byte @ (b'"' | b'\\' | b']'), rest @ ..] | [byte, rest @ ..] => {
                value.push(*byte);
                input = rest;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// 2027-01-01T00:00:00Z.
    const NOW: u64 = 1_798_761_600_000_000_000;

    /// The attributes without the facility, then `|` and the text.
    fn summary(message: &str, is_local: bool) -> String {
        let message = format!("<14>{message}");
        let mut parsed = parse(message.as_bytes(), is_local);
        assert_eq!(parsed.attributes.pop(), Some(Attribute::new("facility", &b"user"[..])));
        let pairs = parsed
            .attributes
            .iter()
            .map(|one| format!("{}={}", one.name, String::from_utf8_lossy(&one.value)));
        format!("{}|{}", pairs.collect::<Vec<_>>().join(" "), String::from_utf8_lossy(parsed.text))
    }

    #[test]
    fn only_valid_fields_are_removed_from_the_text() {
        for (message, expected) in [
            (
                "Dec  4 10:00:01 web postfix/smtpd[7]: a b",
                "host=web app=postfix/smtpd procid=7|a b",
            ),
            ("Dec 24 10:00:01 nginx: [error] a", "app=nginx|[error] a"),
            ("Dec 24 10:00:01 fe80::1 kernel: [ 1.5] a", "host=fe80::1 app=kernel|[ 1.5] a"),
            ("2026-12-24T10:00:01.5Z esx Hostd[2] a", "host=esx app=Hostd procid=2|a"),
            ("Dec 24 2026 10:00:01: %ASA-4-106023: Deny", "|%ASA-4-106023: Deny"),
            ("Dec 24 2026 10:00:01 fw : %ASA-4-1: Deny", "host=fw|%ASA-4-1: Deny"),
            ("Dec 24 10:00:01 pa 1,2026/12/24 10:00:01,x", "host=pa|1,2026/12/24 10:00:01,x"),
            ("Dec 24 10:00:01 gw CEF:0|Acme|a b", "host=gw|CEF:0|Acme|a b"),
            (r#"Dec 24 10:00:01 {"a": "b c"}"#, r#"|{"a": "b c"}"#),
            ("Dec 20 09:00:00 2026 sw1 a: b", "host=sw1 app=a|b"),
            ("Dec 20 09:00:00 CET fw1 a: b", "host=fw1 app=a|b"),
            ("Dec 20 09:00:00 CET 2026 fw1 a: b", "host=fw1 app=a|b"),
            ("Dec 20 09:00:00.123 UTC: %LINK: a", "|%LINK: a"),
            ("Dec 20 09:00:00 EST-fw1 a: b", "host=EST-fw1 app=a|b"),
            ("Dec 20 09:00:00 2026.example.com a: b", "host=2026.example.com app=a|b"),
            ("Dec\u{a0}20\u{a0}09:00:00\u{a0}web a: b", "host=web app=a|b"),
            ("41: Dec 24 10:00:01 UTC: %LINK: a", "|41: Dec 24 10:00:01 UTC: %LINK: a"),
            ("date=2026-12-24 devname=fw", "|date=2026-12-24 devname=fw"),
            ("1 - h a 1 m - \u{feff}[x] a", "host=h app=a procid=1 msgid=m|[x] a"),
            (r#"1 - - - - - [x k="\]\"\n" ][y] [z] a"#, r#"x.k=]"\n y=|[z] a"#),
            ("1 9999-01-01T00:00:00Z h - - - - a", "host=h|a"),
            ("1 - - - - - [x k=v] a", "|[x k=v] a"),
            ("1 - h a web.1 - no structured data", "host=h app=a procid=web.1|no structured data"),
        ] {
            assert_eq!(summary(message, false), expected);
        }
    }

    #[test]
    fn a_local_message_has_a_hostname_only_before_a_tag() {
        assert_eq!(summary("Dec 24 10:00:01 shop: a", true), "app=shop|a");
        assert_eq!(summary("Dec 24 10:00:01 two words", true), "|two words");
        assert_eq!(summary("Dec 24 10:00:01 web shop: a", true), "host=web app=shop|a");
    }

    #[test]
    fn a_header_time_is_used_only_if_it_is_certain() {
        let zone = Zone::new(Some("Europe/Berlin")).unwrap();
        for (time, minutes_ago) in [
            ("Dec 31 23:59:00", Some(61)),
            ("Jan  1 00:59:00", Some(1)),
            ("Jan  1 00:59:00 CET", Some(1)),
            ("Dec 31 23:59:00 UTC", Some(1)),
            ("Dec 31 18:59:00 -0500", Some(1)),
            ("Dec 31 23:00:00 2025", Some(366 * 1440 - 1320)),
            ("Dec 31 18:59:00 EST", None),
            ("Jan  1 09:00:00", None),
            ("Jun  1 00:00:12", None),
            ("Feb 30 00:00:00", None),
            ("9999-01-01T00:00:00Z", None),
        ] {
            let message = format!("<14>{time} h a: x");
            let timestamp = parse(message.as_bytes(), false).timestamp.unwrap();
            let expected = minutes_ago.map(|minutes| NOW - minutes * 60 * SECOND);
            assert_eq!(timestamp.resolve(&zone, &mut None, NOW), expected, "{time}");
            assert_eq!(timestamp.text, time.as_bytes());
        }
    }

    proptest! {
        #[test]
        fn no_word_after_the_timestamp_is_lost(
            start in "(Dec 24 10:00:01|1 -|1 - - - - -) ",
            rest in r#"(Q|Q|: | | |\[|\]|="|"|\\|-|é){0,24}"#,
        ) {
            let found = summary(&format!("{start}{rest}"), false);
            prop_assert!(found.matches('Q').count() >= rest.matches('Q').count(), "{}", found);
        }
    }
}
