//! Replays the output of real programs, and compares the records with their events.

use std::fs;

use logdrive::internals::cli::record::Record;
use logdrive::internals::cli::time::UtcNanos;
use regex::Regex;
use serde::Deserialize;

use super::pipes::{Program, Sent, format_of};
use super::*;

const FOLDER: &str = "parser/tests/captures";

/// See the folder's README.
#[derive(Deserialize)]
struct Event {
    millis: u64,
    stream: String,
    level: String,
    text: String,
    message: Option<String>,
    missed: Option<String>,
}

impl Event {
    /// Returns what a terminal shows of it, or its message.
    fn expected(&self, escape: &Regex) -> String {
        let text = escape.replace_all(self.message.as_ref().unwrap_or(&self.text), "");
        let last_state = |line: &str| {
            line.rsplit('\r')
                .find(|it| !it.trim().is_empty())
                .unwrap_or(line.trim_end_matches('\r'))
                .to_owned()
        };
        Vec::from_iter(text.split('\n').map(last_state)).join("\n")
    }
}

/// Returns each file's name and events.
fn captures() -> Vec<(String, Vec<Event>)> {
    let mut captures = Vec::new();
    for entry in fs::read_dir(format!("{}/{FOLDER}", env!("CARGO_MANIFEST_DIR"))).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().unwrap() == "jsonl" {
            let text = fs::read_to_string(&path).unwrap();
            let events = text.lines().map(|it| serde_json::from_str(it).unwrap()).collect();
            captures.push((path.file_name().unwrap().display().to_string(), events));
        }
    }
    assert!(captures.len() > 10);
    captures
}

fn through_pipe(events: &[Event], stream: &str) -> Vec<Sent> {
    let mut program = Program::new(&[]);
    for event in events.iter().filter(|event| event.stream == stream) {
        program.print(event.millis, &event.text);
    }
    program.end()
}

/// The records of one stream of a container.
struct Collected<'a>(&'a str, Vec<Sent>);

impl Sink for Collected<'_> {
    fn push(&mut self, record: Record<'_, Structured<'_>>, _time: Option<u64>) {
        if record.body.fields.pairs().next() == Some((b"stream", self.0.as_bytes())) {
            self.1.push(Sent::new(record.severity, record.body));
        }
    }

    fn is_full(&self) -> bool {
        false
    }
}

/// Parses the log that a runtime writes of both streams, `step` bytes at a time.
fn through_container(events: &[Event], stream: &str, step: usize) -> Vec<Sent> {
    let mut log = String::new();
    for event in events {
        let time = UtcNanos(event.millis * 1_000_000);
        for line in event.text.split_inclusive('\n') {
            let (tag, end) = if line.ends_with('\n') { ("F", "") } else { ("P", "\n") };
            log += &format!("{time} {} {tag} {line}{end}", event.stream);
        }
    }

    let format = format_of(&[]);
    let (mut parser, mut progress) = (Parser::new(1 << 16), Progress::default());
    let mut sink = Collected(stream, Vec::new());
    let mut offset = 0;
    for end in (0..log.len()).step_by(step).chain([log.len()]) {
        let input = Input {
            bytes: &log.as_bytes()[offset..end],
            offset: offset as u64,
            charset: format.charset(log.as_bytes(), b""),
            framing: Framing::Entries { resource: &[] },
            boundary: if end == log.len() { Boundary::Final } else { Boundary::More },
            origin: None,
            is_excluded: false,
        };
        let now = Now { moment: Moment(0), wall: 0 };
        offset += parser.parse(input, &format, &mut progress, &mut sink, now);
    }
    sink.1
}

#[test]
fn a_pipe_and_a_container_log_give_the_same_records() {
    for (name, events) in captures() {
        for (stream, step) in [("stdout", 97), ("stderr", 97), ("stderr", usize::MAX)] {
            let expected = through_pipe(&events, stream);
            let found = through_container(&events, stream, step);

            let difference = expected.iter().zip(&found).find(|(one, other)| one != other);
            assert_eq!((difference, found.len()), (None, expected.len()), "{name}, {stream}");
        }
    }
}

/// Returns whether each event of `stream` has become one record with an acceptable level.
fn replay<'a>(events: &'a [Event], stream: &str) -> Vec<(&'a Event, bool)> {
    let escape = Regex::new(r"\x1b\[[0-9;?]*[A-Za-z]").unwrap();
    let sent = through_pipe(events, stream);

    let is_right = |event: &Event| {
        let expected = event.expected(&escape);
        let record = sent.iter().find(|record| record.text.trim() == expected.trim());
        record.is_some_and(|it| event.level.split('|').any(|level| level == it.severity.name()))
    };
    events
        .iter()
        .filter(|event| event.stream == stream)
        .map(|event| (event, is_right(event)))
        .collect()
}

#[test]
fn each_event_becomes_one_clean_record_unless_it_is_known_to_be_missed() {
    let mut surprises = Vec::new();
    let mut count = 0;
    for (name, events) in captures() {
        for (event, is_right) in [replay(&events, "stdout"), replay(&events, "stderr")].concat() {
            count += 1;
            if is_right == event.missed.is_some() {
                let start = event.text.trim_start().lines().next().unwrap();
                surprises.push(format!("{name}: right is {is_right}: {start}"));
            }
        }
    }
    assert!(surprises.is_empty() && count > 200, "{count} events:\n{}", surprises.join("\n"));
}
