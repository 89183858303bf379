//! The verdict as one line of text.

use logdrive::internals::cli::time::UtcMillis;
use logdrive::internals::cli::util::counted;

use crate::inspect::verification::findings::{Findings, Verdict};
use crate::inspect::verification::outages::{Outage, OutageKind};
use crate::inspect::verification::pauses::Pause;

/// Scripts compare this line. It is used only if nothing limits the verdict.
pub(crate) const ALL_CLEAR: &str = "complete: nothing missing, nothing damaged";

/// Returns the line, or `None` if there was nothing to verify.
pub(crate) fn line(findings: &Findings) -> Option<String> {
    let account = &findings.account;
    let mut parts = Vec::new();
    let prefix = match findings.verdict() {
        Verdict::Empty => return None,
        Verdict::Complete if findings.store.needs_watermark_topic() => {
            return Some(complete_in_topics(findings));
        }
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

    if findings.totals.beyond > 0 {
        parts.push(format!("{} more than expected", counted(findings.totals.beyond, "record")));
    }
    match (account.lost(), findings.totals.refused) {
        (0, 0) => {}
        (lost, 0) => parts.push(format!("{} LOST", records_were(lost))),
        (0, refused) => parts.push(format!("{} REFUSED", records_were(refused))),
        (lost, refused) => parts.push(format!("{} LOST and {refused} REFUSED", records_were(lost))),
    }
    if account.lost() > 0 && findings.totals.lost_file_bytes > 0 {
        let bytes = counted(findings.totals.lost_file_bytes, "unread byte");
        parts.push(format!("that includes an estimate for {bytes} of files"));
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
    if findings.totals.silent() > 0 {
        parts.push(silence(findings));
    }
    if findings.totals.unreported_tails > 0 {
        parts.push(unknown_tails(findings.totals.unreported_tails, findings));
    }
    if findings.totals.expired_tails > 0 {
        let runs = counted(findings.totals.expired_tails, "run");
        parts.push(format!("the end of {runs} cannot be checked, because watermarks have expired"));
    }
    if findings.totals.unchecked > 0 {
        parts.push(format!(
            "{} cannot be checked",
            counted(findings.totals.unchecked, "absent record")
        ));
    }

    if findings.store.is_export()
        && let Some(until_ms) = findings.without_gap_until_ms()
    {
        parts.push(format!("no gap up to {}", UtcMillis(until_ms)));
    }

    Some(format!("{prefix}{}", parts.join("; ")))
}

/// Says what a complete result covers.
pub(crate) fn scope(findings: &Findings) -> String {
    let runs = counted(findings.account.instances.len() as u64, "run");
    let since = findings.expired_ms.map(|time_ms| format!(" since {}", UtcMillis(time_ms)));
    format!("no gaps{} in the {runs} that reached a receiver", since.unwrap_or_default())
}

/// Says which runs any verdict covers.
pub(crate) fn coverage(findings: &Findings) -> String {
    format!("the runs that reached {}", findings.store.name())
}

pub(crate) fn outage(outage: &Outage) -> String {
    let from = UtcMillis(outage.times.start);
    let times = if outage.is_ongoing() {
        format!("since {from}")
    } else {
        format!("from {from} to {}", UtcMillis(outage.times.end))
    };

    let event = match outage.kind {
        OutageKind::ReceiversDown if outage.is_ongoing() => "all receivers have been down",
        OutageKind::ReceiversDown => "all receivers were down",
        OutageKind::WatermarksMissed => "every live run missed its watermarks in an outage",
    };
    format!("{event} {times}")
}

/// Returns the clauses with which a complete verdict names its outages.
fn outages(findings: &Findings) -> String {
    let mut text = String::new();
    for kind in [OutageKind::WatermarksMissed, OutageKind::ReceiversDown] {
        let all = Vec::from_iter(findings.outages.iter().filter(|it| it.kind == kind));
        let count = all.len();
        text += &match (&all[..], kind) {
            ([], _) => continue,
            ([only], _) => format!("; {}", outage(only)),
            (_, OutageKind::ReceiversDown) => format!("; all receivers were down {count} times"),
            (_, OutageKind::WatermarksMissed) => {
                format!("; every live run missed its watermarks in {count} outages")
            }
        };
    }
    text
}

pub(crate) fn pause(pause: &Pause) -> String {
    let since = UtcMillis(pause.since_ms);
    let times = match pause.until_ms.map(UtcMillis) {
        Some(until) => format!("from {since} to {until}"),
        None => format!("since {since}"),
    };

    let host = &pause.host;
    if pause.is_for_kill {
        format!(
            "`logdrive run` on {host} was killed, and may not have read what was written {times}"
        )
    } else {
        format!("the sidecar on {host} may not have read what was written {times}")
    }
}

fn complete(findings: &Findings) -> String {
    let limit = outages(findings);

    if findings.has_time_limit() {
        let until = UtcMillis(findings.covered_until_ms());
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

fn complete_in_topics(findings: &Findings) -> String {
    let runs = counted(findings.account.instances.len() as u64, "run");
    let scope = format!("in the {runs} that reached {}", findings.store.name());
    let until_ms = findings.covered_until_ms();
    let from_ms = findings.expired_ms.filter(|time_ms| *time_ms < findings.period.until_ms);
    let from = from_ms.map(|time_ms| format!(" from {}", UtcMillis(time_ms.min(until_ms))));
    let from = from.unwrap_or_default();

    let mut limits = outages(findings);
    if let Some(time) = findings.watermarks_expired_ms.map(UtcMillis) {
        limits += &format!("; watermarks before {time} have expired, which may hide a hung run");
    }

    if !findings.has_time_limit() {
        return format!("complete{from}: no gaps {scope}{limits}");
    }
    if !findings.store.has_watermarks() {
        limits += "; without watermarks.topic, others cannot be known";
    }
    format!("complete{from} up to {}: no gaps {scope}{limits}", UtcMillis(until_ms))
}

fn unknown_tails(count: u64, findings: &Findings) -> String {
    let runs = counted(count, "run");
    if findings.store.is_export() {
        return format!("the tail of {runs} cannot be known without watermarks");
    }
    format!(
        "the tail of {runs} cannot be known in Kafka: set watermarks.topic for the clients and for \
         verify"
    )
}

fn silence(findings: &Findings) -> String {
    let silent = findings.totals.silent();
    if !findings.store.has_watermarks() {
        return unknown_tails(silent, findings);
    }

    let all = findings.account.instances.len() as u64;
    if findings.period.is_all_time() {
        return format!("the end of {silent} of {} is unknown", counted(all, "instance"));
    }

    let profiles = findings.instances().filter(|(_, profile)| profile.is_silent());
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
