//! The header of a syslog message. It never contains a record's text or ordinary attributes.

use crate::batch::RecordView;
use crate::outputs::records;
use crate::primitives::clock::UtcMillis;
use crate::primitives::names::{SEVERITY_HEADER, SYSLOG_HEADER, TIME_HEADER};

/// Syslog's NILVALUE, which stands for an unknown header field.
pub(super) const NIL: &str = "-";
/// The header fields that follow the timestamp (RFC 5424, section 6). Each entry has the name of
/// the attribute that corresponds to the field, and the field's maximum length in bytes.
const FIELDS: [(&str, usize); 4] = [("host", 255), ("app", 48), ("procid", 128), ("msgid", 32)];
/// The length of an RFC 3339 timestamp with nanoseconds and a zone offset.
const TIME_BYTES_MAX: usize = 35;
const PRIORITY_MAX: u8 = 191;
/// The maximum length of a structured data element ID that the sidecar's syslog input accepts.
const ELEMENT_BYTES_MAX: usize = 64;

pub(super) struct Header<'a> {
    priority: u8,
    /// The timestamp in RFC 3339 format.
    time: String,
    fields: [&'a str; 4],
    topic: &'a str,
    /// If the record was received as a syslog message, the IDs of that message's structured data
    /// elements. `None` for any other record.
    elements: Option<Vec<&'a str>>,
}

impl<'a> Header<'a> {
    /// Returns the syslog header for `record`. A record that was received as a syslog message keeps
    /// its original header. Any other gets a header with its own severity and time, the given
    /// `facility` and `host`, and `topic` as the application name.
    pub(super) fn of(record: &RecordView<'a>, facility: u8, host: &'a str, topic: &'a str) -> Self {
        Self::relayed(record, host, topic).unwrap_or_else(|| Self {
            priority: facility * 8 + severity(record),
            time: time(record),
            fields: [host, topic, NIL, NIL],
            topic,
            elements: None,
        })
    }

    fn relayed(record: &RecordView<'a>, own_host: &'a str, topic: &'a str) -> Option<Self> {
        let stored = records::header(record, SYSLOG_HEADER.as_bytes())?;
        let mut words = str::from_utf8(stored).ok()?.split(' ');
        let priority = words.next()?.parse().ok().filter(|priority| *priority <= PRIORITY_MAX)?;
        let time = words.next().filter(|time| time.bytes().all(|byte| byte.is_ascii_graphic()));
        let time = time.filter(|time| time.len() <= TIME_BYTES_MAX)?.to_owned();
        let host = words.next().filter(|host| *host != NIL).unwrap_or(own_host);
        let fields = [host, words.next()?, words.next()?, words.next()?];

        let is_id =
            |id: &&str| (1..=ELEMENT_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_name_byte);
        Some(Self { priority, time, fields, topic, elements: Some(words.filter(is_id).collect()) })
    }

    /// Whether the attribute `name` with `value` can be omitted, because the record was received as
    /// a syslog message and this header already has the same information. `is_bsd` selects the RFC
    /// 3164 header, which has no message ID, instead of the RFC 5424 one.
    pub(super) fn contains(&self, name: &[u8], value: &[u8], is_bsd: bool) -> bool {
        let mut written = FIELDS.iter().zip(self.fields).take(if is_bsd { 3 } else { 4 });
        self.elements.is_some()
            && (name == b"facility"
                || written.any(|((field, bytes_max), text)| {
                    field.as_bytes() == name && sanitize(text, *bytes_max).eq(value.iter().copied())
                }))
    }

    /// Splits an attribute name of the form `ID.NAME` into a structured data element ID and a
    /// parameter name. The parameter name is empty for a bare `ID`. Returns `None` unless the
    /// record was received as a syslog message that had an element with this ID.
    pub(super) fn element_of<'n>(&self, name: &'n [u8]) -> Option<(&'a str, &'n [u8])> {
        let split = |id: &&'a str| match name.strip_prefix(id.as_bytes())? {
            [b'.', rest @ ..] | rest @ [] => Some((*id, rest)),
            _ => None,
        };
        self.elements.iter().flatten().filter_map(split).max_by_key(|(id, _)| id.len())
    }

    /// Appends the header and the space after it.
    pub(super) fn write(&self, out: &mut Vec<u8>, is_bsd: bool) {
        let field = |index: usize| sanitize(self.fields[index], FIELDS[index].1);
        out.push(b'<');
        out.extend_from_slice(itoa::Buffer::new().format(self.priority).as_bytes());
        out.push(b'>');

        if !is_bsd {
            out.extend(b"1 ".iter().chain(self.time.as_bytes()).chain(b" "));
            for index in 0..FIELDS.len() {
                out.extend(field(index).chain(*b" "));
            }
            return;
        }

        out.extend(bsd_time(&self.time).bytes().chain(*b" ").chain(field(0)).chain(*b" "));
        let [_, app, process, _] = self.fields;
        // Without a tag, servers would take it from the text.
        out.extend(sanitize(if app == NIL { self.topic } else { app }, FIELDS[1].1));
        if process != NIL {
            out.extend(b"[".iter().copied().chain(field(2)).chain(*b"]"));
        }
        out.extend_from_slice(b": ");
    }
}

/// Whether RFC 5424 allows `byte` in a structured data element ID or parameter name.
pub(super) fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_graphic() && !matches!(byte, b'=' | b']' | b'"')
}

fn sanitize(field: &str, bytes_max: usize) -> impl Iterator<Item = u8> {
    let field = if field.is_empty() { NIL } else { field };
    field.bytes().take(bytes_max).map(|byte| if byte.is_ascii_graphic() { byte } else { b'_' })
}

/// Returns the syslog severity number of a record. A missing or unknown severity, as in records of
/// other producers, counts as informational.
fn severity(record: &RecordView<'_>) -> u8 {
    let name = records::header(record, SEVERITY_HEADER).unwrap_or_default();
    [("fatal", 2), ("error", 3), ("warn", 4), ("debug", 7), ("trace", 7)]
        .into_iter()
        .find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))
        .map_or(6, |(_, number)| number)
}

/// Formats the record's time as in RFC 3339, with microseconds if the record has them.
fn time(record: &RecordView<'_>) -> String {
    let time = UtcMillis(record.timestamp_ms).to_string();
    let nanos = records::header(record, TIME_HEADER);
    match nanos.and_then(|nanos| str::from_utf8(nanos).ok()?.parse::<u64>().ok()) {
        Some(nanos) => format!("{}{:03}Z", time.trim_end_matches('Z'), nanos / 1_000 % 1_000),
        None => time,
    }
}

/// Converts `2026-12-22T17:30:35.123Z` to `Dec 22 17:30:35`.
fn bsd_time(time: &str) -> String {
    const MONTHS: &str = "JanFebMarAprMayJunJulAugSepOctNovDec";
    let field = |from: usize, to: usize| time.get(from..to).unwrap_or_default();
    let month = field(5, 7).parse::<usize>().unwrap_or(1) * 3;
    let month = MONTHS.get(month.saturating_sub(3)..month).unwrap_or_default();
    let day = field(8, 10).trim_start_matches('0');
    format!("{month} {day:>2} {}", field(11, 19))
}
