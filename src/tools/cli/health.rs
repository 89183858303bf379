//! Derives the health problems of other processes from their published statistics.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::pipeline::{Refusal, advice};
use crate::primitives::loss::DropReason;
use crate::stats::blocked::BlockedQueue;
use crate::stats::delivery::Condition;
use crate::stats::health::records;
use crate::stats::problem::{Problem, ProblemKind};
use crate::stats::{ReceiverStats, SenderStats, Snapshot};
use crate::storage::slots::FoundSlot;
use crate::tools::cli::json::number;

/// A running process whose statistics are older than this is stopped or hung.
const SILENCE_MAX_MS: u64 = 30_000;

/// A spool whose oldest record has waited this long is not being delivered.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Parses the `problems` of a statistics file.
pub(crate) fn parse(problems: &[Value]) -> Vec<Problem> {
    let parse = |problem: &Value| {
        let kind = ProblemKind::ALL.into_iter().find(|kind| problem["kind"] == kind.name());
        let delay = problem["delay_ms"].as_u64().map(Duration::from_millis);
        let queue = problem["topic"].as_str().map(|topic| BlockedQueue {
            topic: topic.to_owned(),
            partition: problem["partition"].as_i64().and_then(|number| number.try_into().ok()),
            cause: text(problem, "cause"),
            blocked_for: delay.unwrap_or_default(),
        });
        // A kind from a newer version is still a problem.
        let kind = kind.unwrap_or(ProblemKind::Errors);
        Problem { kind, message: text(problem, "message"), delay, queue }
    };
    problems.iter().map(parse).collect()
}

/// Parses the fields that a health check needs from a process's JSON statistics. This is for
/// processes with an older logdrive version, which do not publish their own list of problems.
pub(crate) fn snapshot(stats: &Value) -> Snapshot {
    let count = |name| number(stats, name);
    let counts = |group: &str, reasons: &[&'static str]| {
        reasons.iter().map(|reason| (*reason, number(&stats[group], reason))).collect()
    };
    let servers = stats["receivers"].as_array().into_iter().flatten().map(|server| ReceiverStats {
        address: text(server, "address"),
        is_connected: server["is_connected"] == true,
        failures: number(server, "failures"),
        last_failure: text(server, "last_failure"),
        ..ReceiverStats::default()
    });
    let sender = SenderStats {
        delivered: count("delivered"),
        unconfirmed: count("unconfirmed"),
        dropped: counts("dropped", &DropReason::ALL.map(DropReason::name)),
        damaged: count("damaged"),
        stored: count("stored"),
        stored_bytes: count("stored_bytes"),
        oldest_ms: count("oldest_ms"),
        adopted_delivered: count("adopted_delivered"),
        adopted_dropped: count("adopted_dropped"),
        retries: count("retries"),
        credentials_failure: text(stats, "credentials_failure"),
        discovery_failure: text(stats, "discovery_failure"),
        receivers: servers.collect(),
        ..SenderStats::default()
    };
    Snapshot {
        refused: counts("refused", &Refusal::ALL.map(Refusal::name)),
        arena_is_private: stats["arena_is_private"] == true,
        arena_is_lost: stats["arena_is_lost"] == true,
        place_is_passing: stats["place_is_passing"] == true,
        spool_bytes_max: count("spool_bytes_max"),
        spool_memory_mode: stats["spool_memory_mode"] == true,
        sender,
        ..Snapshot::default()
    }
}

/// Parses the `servers` of a statistics file.
pub(crate) fn parse_conditions(servers: &Value) -> BTreeMap<String, Condition> {
    let parse = |(address, name): (&String, &Value)| {
        Some((address.clone(), Condition::parse(name.as_str()?)?))
    };
    servers.as_object().into_iter().flatten().filter_map(parse).collect()
}

/// Adds the servers in the JSON statistics `stats` that have no `known` condition: local outputs,
/// and those of an older logdrive version.
pub(crate) fn conditions(
    stats: &Value,
    mut known: BTreeMap<String, Condition>,
) -> BTreeMap<String, Condition> {
    for server in stats["receivers"].as_array().into_iter().flatten() {
        let is_up = server["is_connected"] == true;
        known.entry(text(server, "address")).or_insert(if is_up {
            Condition::Up
        } else {
            Condition::Down
        });
    }
    known
}

/// Returns the problem of a process that left `slot` with `count` records, if that is one. `root`
/// is the spool root if `drain` must be told it.
pub(crate) fn exited(slot: &FoundSlot, count: u64, root: Option<&Path>) -> Option<Problem> {
    let left = if count > 0 {
        records(count)
    } else if slot.has_missing_files() {
        "missing files".to_owned()
    } else if slot.has_unreported_losses() {
        "loss reports".to_owned()
    } else if slot.unreadable_arena_bytes.is_some() {
        "rings that this version cannot read".to_owned()
    } else {
        let lost = advice::lost_rings(&[slot]).filter(|_| slot.has_lost_rings())?;
        return Some(Problem::new(ProblemKind::Exited, lost));
    };
    let advice = advice::to_deliver(&advice::drain(root, &slot.name));
    Some(Problem::new(
        ProblemKind::Exited,
        format!("exited and left a spool with {left}; {advice}"),
    ))
}

/// Returns a problem if a running process has not updated its statistics for too long.
pub(crate) fn silent(age_ms: u64) -> Option<Problem> {
    (age_ms > SILENCE_MAX_MS).then(|| {
        let seconds = age_ms / 1_000;
        let message = format!(
            "no statistics for {seconds} s: the process is stopped or hung, or its ring directory \
             is full"
        );
        Problem::new(ProblemKind::Silent, message)
    })
}

/// Returns a problem if the oldest of `count` pending records has `waited` too long. It judges a
/// process that publishes no statistics, such as a relay, by its spool.
pub(crate) fn stalled(count: u64, waited: Duration) -> Option<Problem> {
    (count > 0 && waited >= WAIT_MAX).then(|| {
        let message = format!(
            "{} waiting, the oldest for {} s; see the process's log for the cause",
            records(count),
            waited.as_secs()
        );
        Problem { delay: Some(waited), ..Problem::new(ProblemKind::Offline, message) }
    })
}

fn text(object: &Value, name: &str) -> String {
    object[name].as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::ids::Moment;
    use crate::stats::Counters;
    use crate::stats::blocked::SenderSnapshot;
    use crate::stats::json::problems_to_json;

    #[test]
    fn tools_read_the_problems_that_the_process_found() {
        let (counters, mut stats) = (Counters::default(), Snapshot::default());
        (stats.refused, stats.arena_is_private) = (vec![("ring_full", 3)], true);
        let blocked = [None, Some(7)].map(|partition| BlockedQueue {
            topic: "a\"b".to_owned(),
            partition,
            cause: "denied\n\u{1b}".to_owned(),
            blocked_for: Duration::from_secs(12),
        });
        let (sender, blocked) = (SenderStats::default(), blocked.to_vec());
        counters.publish(SenderSnapshot {
            stats: sender,
            counts: Default::default(),
            blocked,
            delivery: Default::default(),
            taken_at: Moment(0),
        });
        let problems = counters.assess(stats, Moment(0)).problems;
        let published: Vec<Value> = serde_json::from_str(&problems_to_json(&problems)).unwrap();
        assert_eq!((problems.len(), parse(&published)), (4, problems));
    }

    #[test]
    fn an_older_process_gets_the_same_diagnosis() {
        let mut stats = Snapshot { spool_bytes_max: 10, ..Snapshot::default() };
        (stats.refused, stats.spool_memory_mode) = (vec![("ring_full", 3)], true);
        (stats.sender.stored_bytes, stats.sender.dropped) = (9, vec![("quota", 1)]);
        let (failures, last_failure) = (1, "refused".to_owned());
        stats.sender.receivers.push(ReceiverStats { failures, last_failure, ..Default::default() });
        let rebuilt = snapshot(&serde_json::from_str(&stats.to_json()).unwrap());
        let [expected, found] =
            [stats, rebuilt].map(|stats| Counters::default().assess(stats, Moment(0)).problems);
        assert_eq!((expected.len(), found), (5, expected));
    }
}
