//! Keeps a record's line of JSON within `record.bytes_max`.
//!
//! The log call applies that limit to the raw text, to which the encoder then adds escapes, names
//! and the resource. A store may skip a longer line and still report success, as VictoriaLogs does
//! above 256 KiB. So the record is truncated again, until its line fits.

use crate::record::value::{FieldsBuf, Value};
use crate::record::{Entry, truncate};

/// The attribute with which truncation marks a record.
const FLAG: (&[u8], Value<'_>) = (b"truncated", Value::String(b"true"));
/// Each attempt aims this far below the limit, because the fixed part of a line does not shrink.
const MARGIN_PERCENT: u64 = 1;

/// Appends the document that `write` makes of `entry`, and a newline, in at most `bytes_max` bytes.
///
/// A line stays longer only if its resource leaves no room.
#[inline(always)]
pub(super) fn write_line(
    out: &mut Vec<u8>,
    entry: &Entry<'_>,
    bytes_max: usize,
    mut write: impl FnMut(&mut Vec<u8>, &Entry<'_>),
) {
    let start = out.len();
    write(out, entry);

    let document_bytes = out.len() - start;
    if document_bytes >= bytes_max
        && let Some(document) = truncated(entry, document_bytes, bytes_max - 1, &mut write)
    {
        out.truncate(start);
        out.extend_from_slice(&document);
    }
    out.push(b'\n');
}

/// Returns a document of at most `bytes_max` for `entry`, whose whole one has `document_bytes`.
#[cold]
fn truncated(
    entry: &Entry<'_>,
    mut document_bytes: usize,
    bytes_max: usize,
    write: &mut dyn FnMut(&mut Vec<u8>, &Entry<'_>),
) -> Option<Vec<u8>> {
    // A record that the log call has truncated would otherwise be marked twice.
    let mut unmarked = FieldsBuf::unbounded();
    for (name, value) in entry.fields.filter(|field| *field != FLAG) {
        unmarked.push(name, value);
    }

    let target_bytes = bytes_max as u64 * (100 - MARGIN_PERCENT) / 100;
    let mut budget = entry.text.len() + entry.fields.as_bytes().len();
    let mut document = Vec::new();
    while document_bytes > bytes_max {
        budget = (budget as u64 * target_bytes / document_bytes as u64) as usize;
        // The spool has redacted text, so the end of a value reveals no secret.
        let keeps_end = true;
        let short = truncate::fit(entry.text, unmarked.fields(), budget, keeps_end)?;

        document.clear();
        write(
            &mut document,
            &Entry { text: &short.body, fields: short.attributes.fields(), ..*entry },
        );
        document_bytes = document.len();
    }
    Some(document)
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use fastrand::Rng;
    use serde_json::Value as Json;

    use super::*;
    use crate::record::json::{Encoder, Schema, Style};
    use crate::record::value::tests::fields;

    const LIMIT_BYTES: usize = 4096;

    fn line(text: &[u8], own: &FieldsBuf, resource: &str, bytes_max: usize) -> String {
        let resource = fields(resource);
        let (fields, resource) = (own.fields(), resource.fields());
        let entry = Entry { nanos: 1, severity: Some(b"ERROR"), text, fields, resource };
        let style = Style { schema: Schema::Ecs, passthrough: true, ..Style::default() };
        let mut encoder = Encoder::new(style);

        let earlier = "{}\n";
        let mut out = earlier.as_bytes().to_vec();
        write_line(&mut out, &entry, bytes_max, |out, entry| encoder.write(out, entry));
        String::from_utf8(out).unwrap().strip_prefix(earlier).unwrap().to_owned()
    }

    /// Returns text whose characters take one to six bytes in JSON, and that may be invalid UTF-8.
    fn text(rng: &mut Rng, count_max: usize) -> Vec<u8> {
        let pieces: [&[u8]; 6] = [b"a", b"\"", b"\n", b"\x01", b"\xff", "😀".as_bytes()];
        let mut run = || pieces[rng.usize(..pieces.len())].repeat(rng.usize(..=count_max / 3));
        [run(), run(), run()].concat()
    }

    #[test]
    fn a_line_is_unchanged_or_else_valid_marked_once_and_within_the_limit() {
        let rng = &mut Rng::with_seed(1);
        let mut cut_count = 0;
        for round in 0..1_000 {
            let mut own = FieldsBuf::unbounded();
            let count = [0, 2, 400][round % 3];
            for index in 0..count {
                own.push(format!("a{index}"), Value::String(&text(rng, 3_000 / count)));
            }
            if rng.bool() {
                own.push(FLAG.0, FLAG.1);
            }
            let mut message = text(rng, 3_000);
            if rng.bool() {
                let body = String::from_utf8_lossy(&message);
                message = serde_json::json!({ "message": body }).to_string().into_bytes();
            }

            let [whole, bounded] = [usize::MAX, LIMIT_BYTES]
                .map(|bytes_max| line(&message, &own, r#"{"host.name":"web1"}"#, bytes_max));
            if whole.len() <= LIMIT_BYTES {
                assert_eq!(bounded, whole);
                continue;
            }

            cut_count += 1;
            let document: Json = serde_json::from_str(&bounded).unwrap();
            assert!(bounded.len() <= LIMIT_BYTES, "{round}: {bounded}");
            assert_eq!(bounded.matches(r#""truncated"#).count(), 1, "{bounded}");
            assert!(document["truncated"] == "true" && document["host.name"] == "web1");
        }
        assert!((100..950).contains(&cut_count), "{cut_count}");
    }

    #[test]
    fn the_newline_counts_and_little_more_than_the_excess_is_removed() {
        let message = format!("start{}root cause", "\"x\"".repeat(2_000));
        let within = |bytes_max| line(message.as_bytes(), &fields("{}"), "{}", bytes_max);
        let whole = within(usize::MAX);
        assert_eq!(within(whole.len()), whole);

        let short = within(whole.len() - 1);
        assert!((whole.len() * 95 / 100..whole.len()).contains(&short.len()), "{short}");
        assert!(short.contains(r#""start"#) && short.contains(r#"root cause""#), "{short}");
    }

    #[test]
    fn a_record_stays_whole_if_its_resource_leaves_no_room() {
        let long = "x".repeat(LIMIT_BYTES);
        let resource = format!(r#"{{"labels":"{long}"}}"#);
        assert!(!line(b"paid", &fields("{}"), &resource, LIMIT_BYTES).contains("truncated"));
    }
}
