//! Renders the detail view of one process.

use std::collections::BTreeMap;

use logdrive::internals::cli::config::Destination;
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::stats::Condition;
use logdrive::stats::ANSWER_SECONDS;

use crate::commands::top::row::Row;
use crate::shared::figures::{Counts, ServerFigures};
use crate::shared::published::UnreadFiles;
use crate::shared::{sites, units};

/// The maximum number of call sites shown in the detail view of a process.
const SITES_MAX: usize = 5;

/// Returns the lines that describe the process, its losses by reason and its servers.
pub(crate) fn lines(row: &Row) -> Vec<String> {
    let process = &row.process;
    let figures = &process.figures;
    let pid = process.pid.map_or("-".to_owned(), |pid| pid.to_string());
    let destination =
        process.destination.as_ref().map_or("unknown".to_owned(), ToString::to_string);
    let mut lines = vec![
        format!("{}, PID {pid}, instance {}", process.name, process.instance),
        format!("destination: {destination}"),
        String::new(),
        format!(
            "accepted {}, delivered {}, waiting {} ({} bytes)",
            units::count(figures.accepted as f64),
            units::count(figures.delivered as f64),
            units::count(process.waiting.records as f64),
            units::count(process.waiting.bytes as f64),
        ),
    ];
    lines.extend(process.problems.iter().map(|problem| format!("problem: {}", problem.sentence())));

    lines.extend(by_reason("refused", &figures.refused));
    for (kind, records) in figures.losses().iter() {
        lines.push(format!("lost ({kind}): {records}"));
    }
    lines.extend(by_reason("unrecovered spools", &figures.slots_left));

    lines.extend(answers(&figures.answers));
    for failure in [&figures.credentials_failure, &figures.discovery_failure] {
        if !failure.is_empty() {
            lines.push(failure.clone());
        }
    }

    lines.extend(process.unread.iter().flat_map(files));
    let is_local = process.destination.as_ref().is_some_and(Destination::is_local);
    lines.extend(receivers(
        if is_local { "OUTPUT" } else { "SERVER" },
        &figures.receivers,
        &process.servers,
    ));

    let mut lines = Vec::from_iter(lines.iter().map(|line| line::plain(line.as_bytes())));
    if !process.sites.is_empty() {
        lines.push(String::new());
        lines.extend(sites::table(&process.sites, process.suppressed, SITES_MAX));
    }
    lines
}

fn by_reason(title: &str, counts: &Counts) -> Option<String> {
    let reasons = Vec::from_iter(counts.iter().map(|(reason, count)| format!("{reason} {count}")));
    (!reasons.is_empty()).then(|| format!("{title}: {}", reasons.join(", ")))
}

/// Describes the median and tail latency of acknowledgements.
fn answers(answers: &Counts) -> Option<String> {
    let batches = ANSWER_SECONDS.map(|bound| (bound, answers.get(bound).copied().unwrap_or(0)));
    let all: u64 = batches.iter().map(|(_, batches)| batches).sum();
    if all == 0 {
        return None;
    }

    let within = |share: f64| {
        let mut sum = 0;
        for (bound, count) in batches {
            sum += count;
            if sum as f64 >= share * all as f64 {
                return Some(match bound {
                    "+Inf" => "more than 10 s".to_owned(),
                    seconds => format!("up to {seconds} s"),
                });
            }
        }
        None
    };
    Some(format!("acknowledgement latency: p50 {}, p99 {}", within(0.5)?, within(0.99)?))
}

/// Describes a sidecar's unread input.
fn files(unread: &UnreadFiles) -> Vec<String> {
    let UnreadFiles { files, bytes, .. } = *unread;
    if files == 0 {
        return Vec::new();
    }

    let mut lines =
        vec![format!("tailing {files} files, {} bytes unread", units::count(bytes as f64))];
    for file in &unread.largest {
        lines.push(format!("{:>9} {}", units::count(file.bytes as f64), file.path));
    }
    lines
}

fn receivers(
    title: &str,
    receivers: &[ServerFigures],
    conditions: &BTreeMap<String, Condition>,
) -> Vec<String> {
    if receivers.is_empty() {
        return Vec::new();
    }

    let bytes: u64 = receivers.iter().map(|one| one.bytes).sum();
    let mut lines = vec![
        String::new(),
        format!(
            "{:25} {:8} {:>7} {:>6} {:>8}  {}",
            title, "STATE", "RECORDS", "SHARE", "FAILURES", "LAST FAILURE"
        ),
    ];

    lines.extend(receivers.iter().map(|one| {
        let address = &one.address;
        let share = one.bytes as f64 * 100.0 / bytes.max(1) as f64;
        format!(
            "{:25} {:8} {:>7} {:>6} {:>8}  {}",
            address,
            conditions.get(address).map_or("", |condition| condition.name()),
            units::count(one.records as f64),
            format!("{share:.0} %"),
            units::count(one.failures as f64),
            one.last_failure,
        )
    }));
    lines
}
