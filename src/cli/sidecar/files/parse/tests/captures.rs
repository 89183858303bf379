//! Replays the output of real programs, and compares the records with their events.

use std::fs;

use regex::Regex;
use serde::Deserialize;

use super::pipes::Program;

const FOLDER: &str = "sidecar/files/parse/tests/captures";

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
            line.rsplit('\r').find(|it| !it.trim().is_empty()).unwrap_or(line).to_owned()
        };
        Vec::from_iter(text.split('\n').map(last_state)).join("\n")
    }
}

/// Returns whether each event of `stream` has become one record with an acceptable level.
fn replay<'a>(events: &'a [Event], stream: &str) -> Vec<(&'a Event, bool)> {
    let escape = Regex::new(r"\x1b\[[0-9;?]*[A-Za-z]").unwrap();
    let events = Vec::from_iter(events.iter().filter(|event| event.stream == stream));

    let mut program = Program::new(&[]);
    for event in &events {
        program.print(event.millis, &event.text);
    }
    let sent = program.end();

    let is_right = |event: &Event| {
        let expected = event.expected(&escape);
        let record = sent.iter().find(|record| record.text.trim() == expected.trim());
        record.is_some_and(|it| event.level.split('|').any(|level| level == it.severity.name()))
    };
    events.into_iter().map(|event| (event, is_right(event))).collect()
}

#[test]
fn each_event_becomes_one_clean_record_unless_it_is_known_to_be_missed() {
    let mut surprises = Vec::new();
    let mut count = 0;
    for entry in fs::read_dir(format!("{}/{FOLDER}", env!("CARGO_MANIFEST_DIR"))).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().unwrap() != "jsonl" {
            continue;
        }

        let text = fs::read_to_string(&path).unwrap();
        let events: Vec<Event> = text.lines().map(|it| serde_json::from_str(it).unwrap()).collect();
        for (event, is_right) in [replay(&events, "stdout"), replay(&events, "stderr")].concat() {
            count += 1;
            if is_right == event.missed.is_some() {
                let name = path.file_name().unwrap().display();
                let start = event.text.trim_start().lines().next().unwrap();
                surprises.push(format!("{name}: right is {is_right}: {start}"));
            }
        }
    }
    assert!(surprises.is_empty() && count > 200, "{count} events:\n{}", surprises.join("\n"));
}
