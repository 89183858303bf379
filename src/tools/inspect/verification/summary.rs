//! The verdict as one line of text.

use std::ops::Range;

use crate::primitives::clock::UtcMillis;
use crate::primitives::plural::counted;
use crate::tools::inspect::verification::findings::{Findings, Verdict};
use crate::tools::inspect::verification::pauses::Pause;

/// Scripts compare this line. It is used only if nothing limits the verdict.
pub(crate) const ALL_CLEAR: &str = "complete: nothing missing, nothing damaged";
const NO_WATERMARKS: &str = "without watermarks.topic";

/// Returns the line, or `None` if there was nothing to verify.
pub(crate) fn line(findings: &Findings) -> Option<String> {
    let account = &findings.account;
    let mut parts = Vec::new();
    let prefix = match findings.verdict() {
        Verdict::Empty => return None,
        Verdict::Complete if findings.is_kafka() => return Some(complete_in_kafka(findings)),
        Verdict::Complete => return Some(complete(findings)),
        Verdict::Unknown => "UNKNOWN: records may be missing; ",
        Verdict::Lost => "",
        Verdict::Incomplete => {
            let missing = account.missing();
            let damaged = account.damaged.len();
            parts.push(format!("{missing} records missing, {damaged} places damaged"));
            "NOT complete: "
        }
    };

    if findings.beyond() > 0 {
        parts.push(format!("{} more than expected", counted(findings.beyond(), "record")));
    }
    match (account.lost(), findings.refused()) {
        (0, 0) => {}
        (lost, 0) => parts.push(format!("{} LOST", records_were(lost))),
        (0, refused) => parts.push(format!("{} REFUSED", records_were(refused))),
        (lost, refused) => parts.push(format!("{} LOST and {refused} REFUSED", records_were(lost))),
    }

    if let Some((_, problem)) = findings.unreachable().next() {
        let names = Vec::from_iter(findings.unreachable().map(|(name, _)| name));
        parts.push(format!("cannot read {} ({problem})", names.join(", ")));
    }
    match &findings.pauses[..] {
        [] => {}
        [only] => parts.push(pause(only)),
        [first, rest @ ..] => {
            parts.push(format!("{}; {}", pause(first), counted(rest.len() as u64, "more pause")));
        }
    }
    if findings.silent() > 0 {
        parts.push(silence(findings));
    }
    if findings.unchecked() > 0 {
        parts.push(format!("{} cannot be checked", counted(findings.unchecked(), "absent record")));
    }

    Some(format!("{prefix}{}", parts.join("; ")))
}

/// Says what a complete result covers.
pub(crate) fn scope(findings: &Findings) -> String {
    let runs = counted(findings.account.instances.len() as u64, "run");
    let since = findings.expired_ms.map(|time_ms| format!(" since {}", UtcMillis(time_ms)));
    format!("no gaps{} in the {runs} that reached a receiver", since.unwrap_or_default())
}

pub(crate) fn downtime(times: &Range<i64>) -> String {
    let from = UtcMillis(times.start);
    match times.end {
        i64::MAX => format!("all receivers have been down since {from}"),
        until => format!("all receivers were down from {from} to {}", UtcMillis(until)),
    }
}

pub(crate) fn pause(pause: &Pause) -> String {
    let since = UtcMillis(pause.since_ms);
    let times = match pause.until_ms.map(UtcMillis) {
        Some(until) => format!("from {since} to {until}"),
        None => format!("since {since}"),
    };
    format!("the sidecar on {} may not have read what was written {times}", pause.host)
}

fn complete(findings: &Findings) -> String {
    let limit = match &findings.downtimes[..] {
        [] => String::new(),
        [only] => format!("; {}", downtime(only)),
        several => format!("; all receivers were down {} times", several.len()),
    };

    if !findings.period.is_all_time() {
        let until = UtcMillis(findings.period.until_ms);
        format!("complete up to {until}: {}{limit}", scope(findings))
    } else if limit.is_empty() {
        match findings.expired_ms.map(UtcMillis) {
            Some(time) => format!("{ALL_CLEAR} since {time}"),
            None => ALL_CLEAR.to_owned(),
        }
    } else {
        format!("complete: {}{limit}", scope(findings))
    }
}

fn complete_in_kafka(findings: &Findings) -> String {
    let runs = counted(findings.account.instances.len() as u64, "run");
    let scope = format!("in the {runs} that reached Kafka");
    let from_ms = findings.expired_ms.filter(|time_ms| *time_ms < findings.period.until_ms);
    let from = from_ms.map(|time_ms| format!(" from {}", UtcMillis(time_ms)));
    let from = from.unwrap_or_default();

    if findings.period.is_all_time() {
        return format!("complete{from}: no gaps {scope}");
    }
    let times = format!("{from} up to {}", UtcMillis(findings.period.until_ms));
    match findings.unknown_tails() {
        0 if findings.store.has_watermarks() => format!("complete{times}: no gaps {scope}"),
        0 => format!("complete{times}: no gaps {scope}; {NO_WATERMARKS}, others cannot be known"),
        count => format!("no gaps{times} {scope}; {}", unknown_tails(count)),
    }
}

fn unknown_tails(count: u64) -> String {
    format!("{NO_WATERMARKS}, the tail of {} cannot be known in Kafka", counted(count, "run"))
}

fn silence(findings: &Findings) -> String {
    let silent = findings.silent();
    if !findings.store.has_watermarks() {
        return unknown_tails(silent);
    }

    let all = findings.account.instances.len() as u64;
    if findings.period.is_all_time() {
        return format!("the end of {silent} of {} is unknown", counted(all, "instance"));
    }

    let profiles = findings.instances().filter(|(_, profile)| profile.is_silent);
    let when = match profiles.filter_map(|(_, profile)| profile.heard_ms).min().map(UtcMillis) {
        Some(time) if silent == 1 => format!(" at {time}"),
        Some(time) => format!(", the first at {time}"),
        None => String::new(),
    };
    format!("{silent} of {} fell silent{when}", counted(all, "run"))
}

fn records_were(count: u64) -> String {
    format!("{} {}", counted(count, "record"), if count == 1 { "was" } else { "were" })
}
