//! Shows a stored record to a person: as the console does, and with the matches of a search marked.
//!
//! Invariant: only the first line of a record does not begin with a tab, and the only escape
//! sequences are ours.

use std::io::{self, Write};

use logdrive::internals::cli::batch::RecordView;
use logdrive::internals::cli::http::Decoder;
use logdrive::internals::cli::record::FieldsBuf;
use logdrive::internals::cli::record::layout::{Event, Formatter, Layout, allows_colour};
use logdrive::internals::cli::time::Zone;
use memchr::memmem;
use regex::bytes::Regex;

const TRACE: &[u8] = b"exception.stacktrace";
const ESCAPE: u8 = 0x1b;
/// Reverse video, which leaves the severity's colour as it is.
const MARK_START: &[u8] = b"\x1b[7m";
const MARK_END: &[u8] = b"\x1b[27m";
const NANOS_PER_MILLI: u32 = 1_000_000;

pub(crate) struct TerminalView {
    formatter: Formatter,
    /// Their matches are marked.
    patterns: Vec<Regex>,
    decoder: Decoder,
    attributes: FieldsBuf,
}

impl TerminalView {
    pub(crate) fn new(patterns: Vec<Regex>) -> Self {
        let has_colour = allows_colour();
        Self {
            formatter: Formatter::new(Layout::for_terminal(), &Zone::default(), has_colour),
            patterns: if has_colour { patterns } else { Vec::new() },
            decoder: Decoder::default(),
            attributes: FieldsBuf::unbounded(),
        }
    }

    /// Writes the lines of `record`, without the attributes whose name and value are in `shown`.
    pub(crate) fn write(
        &mut self,
        out: &mut impl Write,
        record: &RecordView<'_>,
        shown: &[(&[u8], &[u8])],
    ) -> io::Result<()> {
        // With a JSON format, the message and the stack trace are members of the value.
        let entry = self.decoder.decode(record);
        self.attributes.clear();
        for (name, value) in entry.fields.chain(entry.resource) {
            self.attributes.push_as_string(name, value);
        }

        let attributes = self.attributes.fields().pairs().filter(|pair| !shown.contains(pair));
        let trace = whole_trace(attributes.clone());
        let attributes = attributes.map(|(name, value)| {
            (name, if name == TRACE { trace.as_deref() } else { Some(value) })
        });

        let text = self.formatter.format(&Event {
            second: record.timestamp_ms.div_euclid(1000),
            nanos: record.timestamp_ms.rem_euclid(1000) as u32 * NANOS_PER_MILLI,
            shows_nanos: false,
            severity: entry.severity.unwrap_or_default(),
            pid: None,
            message: entry.text,
            attributes,
        });

        for line in text.split(|byte| *byte == b'\n') {
            // The indentation is no part of the text, so `^` matches after it.
            let (indentation, line) = line.split_at(usize::from(line.starts_with(b"\t")));
            out.write_all(indentation)?;
            write_marked(out, line, &self.patterns)?;
            out.write_all(b"\n")?;
        }
        Ok(())
    }
}

/// Returns the stack trace, behind those of the exception's type and message that it lacks. The
/// console shows only the trace.
fn whole_trace<'a>(
    attributes: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone,
) -> Option<Vec<u8>> {
    let find = |name: &[u8]| attributes.clone().find(|pair| pair.0 == name).map(|pair| pair.1);
    let trace = find(TRACE)?;

    // Python's traces name a built-in type without its module.
    let kind = find(b"exception.type").filter(|kind| {
        let name = kind.rsplit(|byte| *byte == b'.').next().unwrap_or_default();
        memmem::find(trace, name).is_none()
    });
    let message = find(b"exception.message").filter(|text| memmem::find(trace, text).is_none());

    let head = Vec::from_iter(kind.into_iter().chain(message)).join(&b": "[..]);
    Some(if head.is_empty() { trace.to_vec() } else { [&head[..], b"\n", trace].concat() })
}

/// Writes `line`, which may have colours, and marks what `patterns` match in its visible text.
fn write_marked(out: &mut impl Write, line: &[u8], patterns: &[Regex]) -> io::Result<()> {
    if patterns.is_empty() {
        return out.write_all(line);
    }

    let positions = visible_positions(line);
    let visible = Vec::from_iter(positions.iter().map(|at| line[*at]));
    let mut is_marked = vec![false; line.len()];
    for found in patterns.iter().flat_map(|pattern| pattern.find_iter(&visible)) {
        for at in &positions[found.range()] {
            is_marked[*at] = true;
        }
    }

    // A colour is never marked, so a mark begins anew after the end of one has reset it.
    let mut rest = line;
    for run in is_marked.chunk_by(|one, next| one == next) {
        let (text, later) = rest.split_at(run.len());
        if run[0] {
            out.write_all(&[MARK_START, text, MARK_END].concat())?;
        } else {
            out.write_all(text)?;
        }
        rest = later;
    }
    Ok(())
}

/// Returns the positions of the bytes that are outside the escape sequences of colours.
fn visible_positions(line: &[u8]) -> Vec<usize> {
    let mut positions = Vec::with_capacity(line.len());
    let mut is_in_sequence = false;
    for (at, byte) in line.iter().enumerate() {
        if is_in_sequence || *byte == ESCAPE {
            is_in_sequence = *byte != b'm';
        } else {
            positions.push(at);
        }
    }
    positions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_match_may_span_a_colour_but_is_never_inside_its_sequence() {
        for (patterns, expected) in [
            (&["31|m"][..], "<31mERROR<0m [31] ite[m]s"),
            (&["OR 3"], "<31mERR[OR]<0m[ 3]1 items"),
            (&["ite", "tem"], "<31mERROR<0m 31 [item]s"),
            (&["x*"], "<31mERROR<0m 31 items"),
        ] {
            let patterns = Vec::from_iter(patterns.iter().map(|it| Regex::new(it).unwrap()));
            let mut out = Vec::new();

            write_marked(&mut out, b"\x1b[31mERROR\x1b[0m 31 items", &patterns).unwrap();

            let text = String::from_utf8(out).unwrap();
            let text = text.replace("\x1b[7m", "[").replace("\x1b[27m", "]").replace("\x1b[", "<");
            assert_eq!(text, expected);
        }
    }
}
