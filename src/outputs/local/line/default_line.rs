//! Writes a stored record as the line of `record::line`, without decoding what can be copied.

use std::fmt::Write as _;

use crate::batch::{Headers, RecordView};
use crate::outputs::local::line::{KEY, Split, split_headers};
use crate::primitives::clock::{UtcMillis, UtcNanos};
use crate::primitives::names::is_reserved;
use crate::primitives::zone::Zone;
use crate::record::line;

/// Writes default lines. It keeps the parts of the last one, which the next often shares.
#[derive(Default)]
pub(super) struct DefaultLine {
    zone: Zone,
    /// The time that `time` shows, unless that has nanoseconds.
    time_ms: Option<i64>,
    time: Vec<u8>,
    /// The encoded headers that `severity`, `nanos` and `attributes` were made from.
    headers: Vec<u8>,
    severity: Vec<u8>,
    nanos: Option<u64>,
    attributes: Vec<u8>,
    buffer: String,
}

impl DefaultLine {
    pub(super) fn new(zone: Zone) -> Self {
        Self { zone, ..Self::default() }
    }

    pub(super) fn append(&mut self, out: &mut Vec<u8>, record: &RecordView<'_>) {
        // A time header counts only if it agrees with the timestamp.
        let is_same_time = self.time_ms == Some(record.timestamp_ms);
        if !is_same_time || self.headers != record.headers().as_bytes() {
            self.read_headers(record);
        }
        if !is_same_time || self.nanos.is_some() {
            self.set_time(record.timestamp_ms);
        }

        out.extend_from_slice(&self.time);
        out.extend_from_slice(&self.severity);
        append_part(out, line::without_line_ending(record.value.unwrap_or_default()));
        if record.key.is_some() {
            append_attribute(out, KEY, record.key, &mut self.buffer);
        }
        out.extend_from_slice(&self.attributes);
    }

    fn read_headers(&mut self, record: &RecordView<'_>) {
        self.headers.clear();
        self.headers.extend_from_slice(record.headers().as_bytes());

        let Split { severity, nanos, attributes } = split_headers(record);
        self.nanos = nanos;
        self.severity.clear();
        append_part(&mut self.severity, severity.unwrap_or_default());

        if copy_bare(&mut self.attributes, &attributes).is_some() {
            return;
        }
        self.attributes.clear();
        for (name, value) in attributes {
            if !is_reserved(name) {
                append_attribute(&mut self.attributes, name, value, &mut self.buffer);
            }
        }
    }

    /// Sets `time` to the record's time in RFC 3339 format.
    fn set_time(&mut self, millis: i64) {
        let last_second = self.time_ms.map(|last| last.div_euclid(1000));
        self.time_ms = self.nanos.is_none().then_some(millis);

        // Within one second, only the digits of the fraction change.
        if self.nanos.is_none()
            && last_second == Some(millis.div_euclid(1000))
            && let Some(point) = self.time.iter().rposition(|byte| *byte == b'.')
            && let Some(digits) = self.time[point + 1..].first_chunk_mut()
        {
            let fraction = millis.rem_euclid(1000);
            *digits = [100, 10, 1].map(|unit| b'0' + (fraction / unit % 10) as u8);
            return;
        }

        let Self { zone, buffer: out, .. } = self;
        out.clear();
        match self.nanos {
            Some(nanos) if zone.is_default() => {
                let _infallible = write!(out, "{}", UtcNanos(nanos));
            }
            None if zone.is_default() => {
                let _infallible = write!(out, "{}", UtcMillis(millis));
            }
            Some(nanos) => {
                let _format_is_valid = zone.write(out, "%FT%T%.9f%:z", nanos.into());
            }
            None => {
                let nanos = i128::from(millis) * 1_000_000;
                let _format_is_valid = zone.write(out, "%FT%T%.3f%:z", nanos);
            }
        }
        out.as_bytes().clone_into(&mut self.time);
    }
}

/// Appends a space and the escaped `part`, unless that is empty.
#[inline(always)]
fn append_part(out: &mut Vec<u8>, part: &[u8]) {
    if part.is_empty() {
        return;
    }
    out.push(b' ');
    if line::is_printable(part) {
        out.extend_from_slice(part);
    } else {
        out.extend_from_slice(line::plain(part).as_bytes());
    }
}

fn append_attribute(out: &mut Vec<u8>, name: &[u8], value: Option<&[u8]>, buffer: &mut String) {
    out.push(b' ');
    append_word(out, name, buffer);
    out.push(b'=');
    if let Some(value) = value {
        append_word(out, value, buffer);
    }
}

#[inline(always)]
fn append_word(out: &mut Vec<u8>, word: &[u8], buffer: &mut String) {
    if line::is_bare_ascii(word) {
        return out.extend_from_slice(word);
    }
    buffer.clear();
    line::append_word(buffer, word);
    out.extend_from_slice(buffer.as_bytes());
}

/// Sets `out` to ` name=value` for each of `headers`. Returns `None` unless all names and values
/// are short and need no quotes.
///
/// The encoded headers are then that text already, but for a length in place of each separator.
fn copy_bare(out: &mut Vec<u8>, headers: &Headers<'_>) -> Option<()> {
    let encoded = headers.as_bytes();
    out.clear();
    out.extend_from_slice(encoded);
    let text = &mut out[..encoded.len()];

    // A zig-zag varint of one byte, which is neither 0 nor negative.
    let length_at = |at: usize| {
        let byte = *encoded.get(at)?;
        (byte & 0x81 == 0 && byte > 0).then_some(usize::from(byte >> 1))
    };

    let mut separators = 0;
    let mut at = 0;
    while at < encoded.len() {
        if is_reserved(&encoded[at + 1..]) {
            return None;
        }
        let value_at = at + 1 + length_at(at)?;
        let end = value_at + 1 + length_at(value_at)?;
        text[at] = b' ';
        text[value_at] = b'=';
        separators += 2;
        at = end;
    }
    (at == encoded.len() && line::count_not_bare(text) == separators).then_some(())
}
