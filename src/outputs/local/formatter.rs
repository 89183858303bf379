//! Writes a record as text in a [`Layout`].
//!
//! A message or stack trace may take several lines. Each further line begins with a tab and the
//! first one never does, so no text can pass for a record.

use std::fmt::Write as _;

use crate::batch::RecordView;
use crate::outputs::local::layout::{Alignment, FILE, Layout, Part, Shape, Source};
use crate::outputs::local::{RESET, colour, parts, write_default_time};
use crate::primitives::zone::Zone;
use crate::record::line;

const STACK_TRACE: &str = "exception.stacktrace";
/// A stack trace contains these.
const EXCEPTION: [&str; 3] = [STACK_TRACE, "exception.type", "exception.message"];
/// The exact time of an event, which Java's adapters add.
const EVENT_TIME: &str = "event.time_ns";
const NANOS_PER_MILLI: i128 = 1_000_000;

pub(super) struct Formatter {
    layout: Layout,
    zone: Zone,
    has_colour: bool,
    pid: String,
    line: String,
    /// The latest time and its text, for each part of the layout. Consecutive records often have
    /// the same one.
    times: Vec<Option<(i128, String)>>,
}

impl Formatter {
    pub(super) fn new(layout: Layout, zone: Zone, has_colour: bool) -> Self {
        let times = vec![None; layout.parts.len()];
        let pid = std::process::id().to_string();
        Self { layout, zone, has_colour, pid, line: String::new(), times }
    }

    /// Appends `record` to `out`, without the final newline. `is_own` says whether this process has
    /// logged it.
    pub(super) fn append(&mut self, out: &mut Vec<u8>, record: &RecordView<'_>, is_own: bool) {
        let (severity, nanos, _) = parts(record);
        let line = &mut self.line;
        line.clear();
        for (part, latest_time) in self.layout.parts.iter().zip(&mut self.times) {
            let (source, shape) = match part {
                Part::Text(text) => {
                    line.push_str(text);
                    continue;
                }
                Part::Value(source, shape) => (source, shape),
            };
            let start = line.len();
            match source {
                Source::Time(format) => {
                    let time = time_of(record, nanos);
                    if latest_time.as_ref().is_none_or(|(latest, _)| *latest != time) {
                        let mut text = String::new();
                        match format {
                            // The format was checked when it was parsed.
                            Some(format) => _ = self.zone.write(&mut text, format, time),
                            None => write_default_time(&mut text, &self.zone, record, nanos),
                        }
                        *latest_time = Some((time, text));
                    }
                    line.extend(latest_time.as_ref().map(|(_, text)| text.as_str()));
                }
                Source::Level => line::append_plain(line, severity.unwrap_or_default()),
                Source::Pid => line.push_str(if is_own { &self.pid } else { "-" }),
                Source::File => {
                    let path = attribute(record, FILE).unwrap_or_default();
                    let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
                    line::append_plain(line, name);
                }
                Source::Message => line::append_indented(line, record.value.unwrap_or_default()),
                Source::Fields => append_fields(line, record, &self.layout.omitted),
                Source::Attribute(names) => {
                    let value = names.iter().find_map(|name| attribute(record, name));
                    line::append_plain(line, value.unwrap_or_default());
                }
            }
            apply_shape(line, start, shape);
            if *source == Source::Fields && line.len() == start && line.ends_with(' ') {
                line.pop();
            }
            if *source == Source::Level
                && self.has_colour
                && let Some(colour) = severity.and_then(colour)
            {
                line.insert_str(start, colour);
                line.push_str(RESET);
            }
        }
        if let Some(trace) = attribute(record, STACK_TRACE) {
            line.push_str("\n\t");
            line::append_indented(line, trace);
        }
        if line.starts_with('\t') {
            line.replace_range(..1, "\\t");
        }
        out.extend_from_slice(line.as_bytes());
    }
}

fn attribute<'a>(record: &RecordView<'a>, name: &str) -> Option<&'a [u8]> {
    let (_, _, mut attributes) = parts(record);
    attributes.find(|(known, _)| *known == name.as_bytes())?.1
}

/// Returns the most exact Unix time that the record has, in nanoseconds.
fn time_of(record: &RecordView<'_>, nanos: Option<u64>) -> i128 {
    let of_event = || str::from_utf8(attribute(record, EVENT_TIME)?).ok()?.parse::<u64>().ok();
    let millis = i128::from(record.timestamp_ms);
    let exact = nanos.or_else(of_event).map(i128::from);
    exact.filter(|nanos| nanos / NANOS_PER_MILLI == millis).unwrap_or(millis * NANOS_PER_MILLI)
}

/// Appends the attributes that the line shows nowhere else, as `name=value` with spaces between.
fn append_fields(line: &mut String, record: &RecordView<'_>, omitted: &[String]) {
    let has_trace = attribute(record, STACK_TRACE).is_some();
    let is_shown = |name: &[u8]| {
        name != EVENT_TIME.as_bytes()
            && !omitted.iter().any(|other| other.as_bytes() == name)
            && !(has_trace && EXCEPTION.iter().any(|other| other.as_bytes() == name))
    };
    let start = line.len();
    let (_, _, attributes) = parts(record);
    line::append_attributes(line, attributes.filter(|(name, _)| is_shown(name)));
    if line.len() > start {
        line.remove(start);
    }
}

/// Cuts and pads the value that begins at `start` and extends to the end of `line`.
fn apply_shape(line: &mut String, start: usize, shape: &Shape) {
    if let Some((end, _)) = shape.width_max.and_then(|max| line[start..].char_indices().nth(max)) {
        line.truncate(start + end);
        // A line break must keep the tab that follows it.
        line.truncate(line.trim_end_matches('\n').len().max(start));
    }
    if shape.width_min == 0 {
        return;
    }
    let padding = shape.width_min.saturating_sub(line[start..].chars().count());
    let before = match shape.alignment {
        Alignment::Left => 0,
        Alignment::Centre => padding / 2,
        Alignment::Right => padding,
    };
    line.insert_str(start, &" ".repeat(before));
    let _infallible = write!(line, "{:1$}", "", padding - before);
}
