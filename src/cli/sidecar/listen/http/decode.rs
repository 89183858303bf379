//! Turns the body of a request into records, within limits on their number and size.

use std::fmt;

use serde::Deserializer as _;
use serde::de::{SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::response::Failure;
use crate::parser::severity;
use crate::sidecar::admission::{Message, Records, Source};
use crate::sidecar::listen::otlp;

/// The most records of a request, or of one section of an OTLP request.
const RECORDS_MAX: usize = 100_000;
/// The largest size of these once every record has its copy of the shared attributes.
const EXPANDED_BYTES_MAX: usize = 24 << 20;

/// One record for the whole `body`.
pub(super) fn text(body: &[u8], source: &Source) -> Result<Records, Failure> {
    texts([body], source)
}

pub(super) fn lines(body: &[u8], source: &Source) -> Result<Records, Failure> {
    let lines = body.strip_suffix(b"\n").unwrap_or(body).split(|byte| *byte == b'\n');
    texts(lines.map(|line| line.strip_suffix(b"\r").unwrap_or(line)), source)
}

/// One record for each element of an array, or else one for the whole value.
pub(super) fn json(body: &[u8], source: &Source) -> Result<Records, Failure> {
    let elements = json_elements(body).map_err(Failure::malformed)?;
    texts(elements.iter().map(|element| element.get().as_bytes()), source)
}

pub(super) fn is_json(body: &[u8]) -> bool {
    json_elements(body).is_ok()
}

/// The records of the next section of an OTLP request.
pub(super) fn otlp_section(
    decoder: &mut otlp::Decoder<'_>,
    source: &Source,
) -> Result<Records, Failure> {
    let mut encoder = Encoder::new(source);
    let skipped = decoder.decode_section(|message| encoder.add(message))?;
    encoder.records.oversized += skipped;
    Ok(encoder.records)
}

fn texts<'a>(
    texts: impl IntoIterator<Item = &'a [u8]>,
    source: &Source,
) -> Result<Records, Failure> {
    let wall_nanos = source.clock.wall_nanos();
    let mut encoder = Encoder::new(source);
    for text in texts {
        let severity = severity::of_message(text);
        encoder.add(&Message { severity, wall_nanos, attributes: &[], fields: &[], text })?;
    }
    Ok(encoder.records)
}

struct Encoder<'a> {
    source: &'a Source,
    records: Records,
    messages: usize,
}

impl<'a> Encoder<'a> {
    fn new(source: &'a Source) -> Self {
        Self { source, records: Records::default(), messages: 0 }
    }

    fn add(&mut self, message: &Message<'_>) -> Result<(), Failure> {
        self.source.policy.encode(message, &mut self.records);
        self.messages += 1;

        if self.messages > RECORDS_MAX {
            return Err(Failure::too_large(format_args!(
                "the request has more than {RECORDS_MAX} records"
            )));
        }
        if self.records.bytes > EXPANDED_BYTES_MAX {
            return Err(Failure::too_large(format_args!(
                "the records and their attributes exceed {} MiB",
                EXPANDED_BYTES_MAX >> 20
            )));
        }
        Ok(())
    }
}

/// The elements of a JSON array as they were written, or any other value as a whole.
fn json_elements(body: &[u8]) -> serde_json::Result<Vec<&RawValue>> {
    let whole: &RawValue =
        serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body))?;
    if whole.get().starts_with('[') { whole.deserialize_seq(Elements) } else { Ok(vec![whole]) }
}

/// A serde visitor that collects the elements of a JSON array. It keeps at most `RECORDS_MAX + 1`,
/// which bounds memory and still lets the caller detect that there are too many.
struct Elements;

impl<'de> Visitor<'de> for Elements {
    type Value = Vec<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let mut elements = Vec::new();
        while let Some(element) = array.next_element()? {
            if elements.len() <= RECORDS_MAX {
                elements.push(element);
            }
        }
        Ok(elements)
    }
}
