//! Renders the detail view of one process.

use std::collections::BTreeMap;

use crate::config::Destination;
use crate::record::line;
use crate::stats::ANSWER_SECONDS;
use crate::stats::delivery::Condition;
use serde_json::Value;

use crate::tools::cli::commands::top::row::Row;
use crate::tools::cli::json::{by_reason, number};
use crate::tools::cli::{sites, units};

/// The maximum number of call sites shown in the detail view of a process.
const SITES_MAX: usize = 5;

/// Returns the lines that describe the process, its losses by reason and its servers.
pub(crate) fn lines(row: &Row) -> Vec<String> {
    let (process, snapshot) = (&row.process, &row.process.snapshot);
    let pid = process.pid.map_or("-".to_owned(), |pid| pid.to_string());
    let destination =
        process.destination.as_ref().map_or("unknown".to_owned(), ToString::to_string);
    let count = |name: &str| units::count(number(snapshot, name) as f64);
    let mut lines = vec![
        format!("{}, PID {pid}, instance {}", process.name, process.instance),
        format!("destination: {destination}"),
        String::new(),
        format!(
            "accepted {}, delivered {}, waiting {} ({} bytes)",
            count("accepted"),
            count("delivered"),
            units::count(process.waiting.records as f64),
            units::count(process.waiting.bytes as f64),
        ),
    ];
    lines.extend(process.problems.iter().map(|problem| format!("problem: {}", problem.sentence())));
    for (title, name) in
        [("refused", "refused"), ("dropped", "dropped"), ("unrecovered spools", "slots_left")]
    {
        let reasons = by_reason(snapshot, name).into_iter();
        let reasons: Vec<String> =
            reasons.map(|(reason, count)| format!("{reason} {count}")).collect();
        if !reasons.is_empty() {
            lines.push(format!("{title}: {}", reasons.join(", ")));
        }
    }
    if let Some(text) = answers(&snapshot["answers"]) {
        lines.push(text);
    }
    for trouble in ["credentials_failure", "discovery_failure"] {
        let text = snapshot[trouble].as_str().unwrap_or_default();
        lines.extend((!text.is_empty()).then(|| text.to_owned()));
    }
    lines.extend(files(&process.unread));
    let is_local = process.destination.as_ref().is_some_and(Destination::is_local);
    lines.extend(receivers(
        if is_local { "OUTPUT" } else { "SERVER" },
        snapshot["receivers"].as_array().map_or(&[], Vec::as_slice),
        &process.servers,
    ));
    let mut lines = Vec::from_iter(lines.iter().map(|line| line::plain(line.as_bytes())));
    if !process.sites.is_empty() {
        lines.push(String::new());
        lines.extend(sites::table(&process.sites, process.suppressed, SITES_MAX));
    }
    lines
}

/// Describes the median and tail latency of acknowledgements.
fn answers(answers: &Value) -> Option<String> {
    let batches = ANSWER_SECONDS.map(|bound| (bound, number(answers, bound)));
    let all: u64 = batches.iter().map(|(_, batches)| batches).sum();
    let within = |share: f64| {
        let mut sum = 0;
        let is_reached = |(_, batches): &&(&str, u64)| {
            sum += batches;
            sum as f64 >= share * all as f64
        };
        match batches.iter().find(is_reached)?.0 {
            "+Inf" => Some("more than 10 s".to_owned()),
            seconds => Some(format!("up to {seconds} s")),
        }
    };
    (all > 0).then_some(())?;
    Some(format!("acknowledgement latency: p50 {}, p99 {}", within(0.5)?, within(0.99)?))
}

/// Describes a sidecar's unread input.
fn files(unread: &Value) -> Vec<String> {
    let (files, bytes) = (number(unread, "files"), number(unread, "bytes"));
    if files == 0 {
        return Vec::new();
    }
    let mut lines =
        vec![format!("tailing {files} files, {} bytes unread", units::count(bytes as f64))];
    lines.extend(unread["largest"].as_array().into_iter().flatten().map(|file| {
        let path = file["path"].as_str().unwrap_or_default();
        format!("{:>9} {path}", units::count(number(file, "bytes") as f64))
    }));
    lines
}

fn receivers(
    title: &str,
    receivers: &[Value],
    conditions: &BTreeMap<String, Condition>,
) -> Vec<String> {
    if receivers.is_empty() {
        return Vec::new();
    }
    let bytes: u64 = receivers.iter().map(|one| number(one, "bytes")).sum();
    let mut lines = vec![
        String::new(),
        format!(
            "{:25} {:8} {:>7} {:>6} {:>8}  {}",
            title, "STATE", "RECORDS", "SHARE", "FAILURES", "LAST FAILURE"
        ),
    ];
    lines.extend(receivers.iter().map(|one| {
        let address = one["address"].as_str().unwrap_or_default();
        let share = number(one, "bytes") as f64 * 100.0 / bytes.max(1) as f64;
        format!(
            "{:25} {:8} {:>7} {:>6} {:>8}  {}",
            address,
            conditions.get(address).map_or("", |condition| condition.name()),
            units::count(number(one, "records") as f64),
            format!("{share:.0} %"),
            units::count(number(one, "failures") as f64),
            one["last_failure"].as_str().unwrap_or_default(),
        )
    }));
    lines
}
