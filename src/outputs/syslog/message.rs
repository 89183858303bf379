//! Encodes stored records as framed syslog messages.

use super::header::{Header, NIL};
use super::parameters::{self, Parameter};
use super::split::{self, Part};
use crate::batch::{RecordIter, RecordView};
use crate::outputs::options::{SyslogFormat, SyslogFraming};
use crate::outputs::records;
use crate::outputs::session::Options;
use crate::outputs::transmit::TransmitBatch;
use crate::primitives::checksum::crc32c;

/// The ID of the structured data element that marks a message as one part of a record that was too
/// large for a single message.
const SPLIT_ID: &str = "split@32473";
/// The bytes to reserve in each message of a split record. They hold the element that numbers the
/// parts, `[split@32473 id=".." part=".." parts=".."]`, and the space before the text.
const MARKER_BYTES: usize = 80;

/// The `syslog.*` options.
#[derive(Clone)]
pub(super) struct Format {
    /// Whether messages use the RFC 3164 (BSD) format instead of RFC 5424.
    pub is_bsd: bool,
    /// Whether messages end with a newline instead of being preceded by their length.
    pub ends_lines: bool,
    pub facility: u8,
    pub host: String,
    /// The size limit of a message. It is at least 1 KiB, which is about twice the longest header.
    pub bytes_max: usize,
}

impl Format {
    pub(super) fn new(options: &Options) -> Self {
        Self {
            is_bsd: options.syslog.format == SyslogFormat::Rfc3164,
            ends_lines: options.syslog.framing == SyslogFraming::Lines,
            facility: options.syslog.facility,
            host: options.host.clone().unwrap_or_default(),
            bytes_max: options.syslog.message_bytes_max,
        }
    }

    /// Encodes a batch as syslog messages. Returns `None` if one of its records is unreadable.
    pub(super) fn encode(
        &self,
        topic: &str,
        batch: &TransmitBatch,
        body: &[u8],
    ) -> Option<Vec<u8>> {
        let (header, records) = records::unpack(batch, body)?;
        let mut out = Vec::with_capacity(records.len() * 2);
        let mut message = Vec::new();
        for record in RecordIter::new(&header, &records) {
            message.clear();
            self.write_record(&mut out, &mut message, topic, &record.ok()?);
        }
        Some(out)
    }

    fn write_record(
        &self,
        out: &mut Vec<u8>,
        message: &mut Vec<u8>,
        topic: &str,
        record: &RecordView<'_>,
    ) {
        let header = Header::of(record, self.facility, &self.host, topic);
        let parameters = parameters::collect(records::attributes(record), &header, self.is_bsd);
        let text = record.message();
        let whole = Part { parameters, text: &text };

        header.write(message, self.is_bsd);
        let header_bytes = message.len();
        self.write_content(message, "", &whole);
        if split::fits(message, whole.parameters.len(), self.bytes_max) {
            return self.write_frame(out, message);
        }

        // The parts share a checksum as their ID, so that a retry has the same ID.
        let id = crc32c(message);
        // A relayed part that is split again keeps its marker, and SD-IDs must be unique.
        let is_part = whole.parameters.iter().any(|one| one.element == SPLIT_ID);
        let element = if is_part { format!("{id:08x}.{SPLIT_ID}") } else { SPLIT_ID.to_owned() };

        let parts = split::split(&whole, self.bytes_max - header_bytes - MARKER_BYTES);
        let count = parts.len();
        for (number, part) in (1..).zip(&parts) {
            let marker = format!(r#"[{element} id="{id:08x}" part="{number}" parts="{count}"]"#);
            message.truncate(header_bytes);
            self.write_content(message, &marker, part);
            self.write_frame(out, message);
        }
    }

    fn write_frame(&self, out: &mut Vec<u8>, message: &[u8]) {
        if self.ends_lines {
            out.extend_from_slice(message);
            out.push(b'\n');
        } else {
            out.extend_from_slice(itoa::Buffer::new().format(message.len()).as_bytes());
            out.push(b' ');
            out.extend_from_slice(message);
        }
    }

    fn write_content(&self, out: &mut Vec<u8>, marker: &str, part: &Part<'_>) {
        out.extend_from_slice(marker.as_bytes());
        if self.is_bsd {
            if !marker.is_empty() {
                out.push(b' ');
            }
            self.write_text(out, part.text);
            for parameter in &part.parameters {
                self.write_parameter(out, parameter);
            }
            return;
        }

        if marker.is_empty() && part.parameters.is_empty() {
            out.extend_from_slice(NIL.as_bytes());
        }
        for element in part.parameters.chunk_by(|a, b| a.element == b.element) {
            out.push(b'[');
            out.extend_from_slice(element[0].element.as_bytes());
            for parameter in element.iter().filter(|one| !one.name.is_empty()) {
                self.write_parameter(out, parameter);
            }
            out.push(b']');
        }

        out.push(b' ');
        self.write_text(out, part.text);
    }

    fn write_parameter(&self, out: &mut Vec<u8>, parameter: &Parameter<'_>) {
        out.extend(b" ".iter().chain(&*parameter.name).chain(b"=\""));
        for byte in parameter.value.bytes() {
            if split::needs_backslash(byte) {
                out.push(b'\\');
            }
            self.write_byte(out, byte);
        }
        out.push(b'"');
    }

    fn write_text(&self, out: &mut Vec<u8>, text: &[u8]) {
        if self.ends_lines {
            for byte in text {
                self.write_byte(out, *byte);
            }
        } else {
            out.extend_from_slice(text);
        }
    }

    /// Appends `byte`. If messages are delimited by newlines, LF, CR and NUL are escaped in
    /// rsyslog's octal notation, such as `#012`, so that they cannot end the message.
    fn write_byte(&self, out: &mut Vec<u8>, byte: u8) {
        match byte {
            b'\n' | b'\r' | 0 if self.ends_lines => {
                out.extend([b'#', b'0', b'0' + byte / 8, b'0' + byte % 8])
            }
            _ => out.push(byte),
        }
    }
}
