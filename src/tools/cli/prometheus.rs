//! Maps the statistics of clients and receivers to Prometheus metrics.

use std::collections::BTreeMap;
use std::path::Path;

use crate::pipeline;
use crate::pipeline::source::Unread;
use crate::primitives::clock::Clock;
use crate::primitives::loss::DropReason;
use crate::stats::delivery::Condition;
use crate::stats::problem::{Problem, ProblemKind};
use crate::stats::{ANSWER_SECONDS, Health};
use crate::sys::fs::file::FileSystem;
use crate::tools::receiver::{Refusal, Status};
use serde_json::Value;

use crate::tools::cli::metrics::Kind::{Counter, Gauge};
use crate::tools::cli::metrics::{Kind, Page, Sample};
use crate::tools::cli::{health, json};

/// The maximum number of server addresses, per client name, for which the counters of exited
/// processes are kept.
const ENDED_RECEIVERS_MAX: usize = 256;

/// A group of clients whose statistics are aggregated into one series.
pub(crate) struct Series<'a> {
    /// The name and value of the label that identifies the series.
    pub label: (&'static str, &'a str),
    /// The `Snapshot::to_json` of each running client.
    pub running: Vec<&'a Value>,
    /// The final statistics of exited clients. Only their counters are used.
    pub ended: Vec<&'a Value>,
    /// When the oldest undelivered record entered its spool, in Unix milliseconds, or 0.
    pub waiting_since_ms: u64,
    /// The condition of each server of each running client.
    pub servers: Vec<(String, Condition)>,
    pub problems: Vec<&'a Problem>,
}

/// How a gauge is aggregated over several clients.
#[derive(Clone, Copy)]
enum Fold {
    Sum,
    Max,
}

/// A metric's name, its help text, the snapshot fields that are summed, and a scale factor.
type Single = (&'static str, &'static str, &'static [&'static str], f64);

const COUNTERS: &[Single] = &[
    ("records_accepted_total", "Records accepted.", &["accepted"], 1.0),
    (
        "records_delivered_total",
        "Records acknowledged by the destination.",
        &["delivered", "adopted_delivered"],
        1.0,
    ),
    (
        "records_unconfirmed_total",
        "Records sent to a destination that does not acknowledge.",
        &["unconfirmed"],
        1.0,
    ),
    ("records_damaged_total", "Records lost to corruption in the spool.", &["damaged"], 1.0),
    ("sent_bytes_total", "Bytes sent.", &["bytes_wire"], 1.0),
    ("retries_total", "Batch retries.", &["retries"], 1.0),
    ("spool_errors_total", "Failed spool writes.", &["spool_errors"], 1.0),
];

const GAUGES: &[(Fold, Single)] = &[
    (Fold::Sum, ("spool_records", "Unacknowledged records in the spool.", &["stored"], 1.0)),
    (Fold::Sum, ("spool_bytes", "Unacknowledged bytes in the spool.", &["stored_bytes"], 1.0)),
    // Processes with the same name share one quota.
    (Fold::Max, ("spool_limit_bytes", "Size limit of the spool.", &["spool_bytes_max"], 1.0)),
    (
        Fold::Max,
        (
            "spool_in_memory",
            "Whether the spool has fallen back to memory after a disk error.",
            &["spool_memory_mode"],
            1.0,
        ),
    ),
    (
        Fold::Max,
        ("arena_used_ratio", "Fraction of ring memory in use.", &["arena_used_percent"], 0.01),
    ),
];

/// A metric by reason: its name, its help text, the snapshot field, and all possible reasons.
type ByReason = (&'static str, &'static str, &'static str, fn() -> Vec<&'static str>);

const REASONS: &[ByReason] = &[
    ("records_refused_total", "Records, requests or connections refused.", "refused", || {
        pipeline::Refusal::ALL.iter().map(|reason| reason.name()).collect()
    }),
    ("records_dropped_total", "Records accepted and then lost.", "dropped", || {
        DropReason::ALL.iter().map(|reason| reason.name()).chain([json::EARLIER_RUN]).collect()
    }),
];

/// The counters that a client has for each server: the metric name, the help text, and the field in
/// the statistics.
const OF_RECEIVERS: &[(&str, &str, &str)] = &[
    ("receiver_records_total", "Records acknowledged by the receiver.", "records"),
    ("receiver_bytes_total", "Bytes acknowledged by the receiver.", "bytes"),
    ("receiver_failures_total", "Failed connections to the receiver.", "failures"),
];

/// Returns a numeric or boolean statistic, or 0 if it is missing.
fn number(snapshot: &Value, name: &str) -> f64 {
    let value = &snapshot[name];
    value.as_f64().or_else(|| value.as_bool().map(|flag| f64::from(u8::from(flag)))).unwrap_or(0.0)
}

impl Fold {
    fn of(self, values: impl Iterator<Item = f64>) -> f64 {
        match self {
            Fold::Sum => values.fold(0.0, |sum, value| sum + value),
            Fold::Max => values.fold(0.0, f64::max),
        }
    }
}

impl<'a> Series<'a> {
    /// Returns the series of one client in this process. `stats` is the JSON of its statistics.
    pub(crate) fn of_client(
        label: (&'static str, &'a str),
        stats: &'a Value,
        health: &'a Health,
    ) -> Self {
        Self {
            label,
            running: vec![stats],
            ended: Vec::new(),
            waiting_since_ms: health.delivery.waiting_since_ms(now_ms()),
            servers: Vec::from_iter(health::conditions(stats, health.delivery.servers.clone())),
            problems: health.problems.iter().collect(),
        }
    }

    fn counted(&self) -> impl Iterator<Item = &'a Value> {
        self.running.iter().chain(&self.ended).copied()
    }

    fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &'a Value> {
        let ended = self.ended.iter().filter(move |_| matches!(kind, Counter));
        self.running.iter().chain(ended).copied()
    }

    /// Returns how long the oldest undelivered record has been in its spool.
    fn age_seconds(&self, now_ms: u64) -> f64 {
        match self.waiting_since_ms {
            0 => 0.0,
            since_ms => now_ms.saturating_sub(since_ms) as f64 / 1e3,
        }
    }
}

fn now_ms() -> u64 {
    Clock::start().wall_nanos() / 1_000_000
}

/// Returns the metrics of clients.
pub(crate) fn of_clients(series: &[Series<'_>]) -> Page {
    let mut page = of_senders(series);
    let problems = series.iter().map(|one| (Some(one.label), one.problems.as_slice()));
    add_problems(&mut page, &problems.collect::<Vec<_>>());
    page
}

/// Returns the metrics that clients and relays have in common.
fn of_senders(series: &[Series<'_>]) -> Page {
    let mut page = Page::default();
    let counters = COUNTERS.iter().map(|single| (Counter, Fold::Sum, single));
    let gauges = GAUGES.iter().map(|(fold, single)| (Gauge, *fold, single));
    for (kind, fold, (name, help, members, times)) in counters.chain(gauges) {
        let samples = series.iter().map(|one| {
            let of_one = |of: &Value| members.iter().map(|member| number(of, member)).sum::<f64>();
            let value = fold.of(one.of_kind(kind).map(of_one)) * times;
            Sample { labels: vec![one.label], value }
        });
        page.add(name, kind, help, samples);
    }
    let now_ms = now_ms();
    let ages = series.iter();
    let ages = ages.map(|one| Sample { labels: vec![one.label], value: one.age_seconds(now_ms) });
    let help = "Time that the oldest unacknowledged record has spent in the spool.";
    page.add("oldest_record_age_seconds", Gauge, help, ages);
    for (name, help, member, all) in REASONS {
        let samples = series.iter().flat_map(|one| {
            // Every reason is exported from the start, since `rate()` needs an earlier sample.
            let mut reasons = BTreeMap::from_iter(all().into_iter().map(|reason| (reason, 0.0)));
            for (reason, count) in one.counted().flat_map(|of| json::by_reason(of, member)) {
                *reasons.entry(reason).or_default() += count as f64;
            }
            reasons.into_iter().map(|(reason, value)| {
                let labels = vec![one.label, ("reason", reason)];
                Sample { labels, value }
            })
        });
        page.add(name, Counter, help, samples);
    }
    add_answers(&mut page, series);
    add_receivers(&mut page, series);
    add_conditions(&mut page, series);
    page
}

/// The label (name and value) that identifies a series, and that series' problems. The label is
/// `None` for the metrics of `logdrive receive`, which has only one series.
type Problems<'a> = (Option<(&'static str, &'a str)>, &'a [&'a Problem]);

/// Adds each problem to both the metrics and the status page.
fn add_problems(page: &mut Page, series: &[Problems<'_>]) {
    let mut kinds = Vec::new();
    // Processes of one name can report the same queue, and labels must be unique.
    let mut queues = BTreeMap::new();
    for (label, problems) in series {
        kinds.extend(ProblemKind::ALL.map(|kind| Sample {
            labels: label.iter().copied().chain([("kind", kind.name())]).collect(),
            value: problems.iter().any(|problem| problem.kind == kind).into(),
        }));
        for queue in problems.iter().filter_map(|problem| problem.queue.as_ref()) {
            let partition = queue.partition.map(|number| number.to_string()).unwrap_or_default();
            let longest =
                queues.entry((*label, &queue.topic, partition, &queue.cause)).or_default();
            *longest = queue.blocked_for.as_secs().max(*longest);
        }
        page.problems.extend(problems.iter().map(|problem| match label {
            None | Some((_, "")) => (problem.kind, problem.sentence()),
            Some((_, name)) => (problem.kind, format!("{name}: {}", problem.sentence())),
        }));
    }
    page.add("problem", Gauge, "Whether there is a problem of this kind.", kinds);
    let queues = queues.iter().map(|((label, topic, partition, cause), seconds)| {
        let queue = [("topic", topic.as_str()), ("partition", partition), ("cause", cause)];
        Sample { labels: label.iter().copied().chain(queue).collect(), value: *seconds as f64 }
    });
    let help = "Time for which a topic or partition has been blocked.";
    page.add("queue_blocked_seconds", Gauge, help, queues);
}

/// Adds gauges for the number of files that sidecars follow and the bytes not yet read from them.
/// Each entry of `unread` has the name and value of its label, and the counts.
pub(crate) fn add_unread(page: &mut Page, unread: &[((&'static str, &str), Unread)]) {
    let mut add = |name, help, value: fn(&Unread) -> u64| {
        let samples = unread.iter().map(|(label, unread)| {
            let value = value(unread) as f64;
            Sample { labels: vec![*label], value }
        });
        page.add(name, Gauge, help, samples);
    };
    add("files_open", "Files that are followed.", |unread| unread.files);
    add("files_unread_bytes", "Bytes of them that are in no record yet.", |unread| unread.bytes);
}

/// Adds the histogram of acknowledgement latency.
fn add_answers(page: &mut Page, series: &[Series<'_>]) {
    let mut samples = Vec::new();
    for one in series {
        let answers = sums(one.counted().map(|of| &of["answers"]));
        let mut batches = 0.0;
        for bound in ANSWER_SECONDS {
            batches += answers.get(bound).copied().unwrap_or_default();
            let labels = vec![one.label, ("le", bound)];
            samples.push(("_bucket", Sample { labels, value: batches }));
        }
        let seconds = one.counted().map(|of| number(of, "answers_ms")).sum::<f64>() / 1e3;
        for (part, value) in [("_sum", seconds), ("_count", batches)] {
            samples.push((part, Sample { labels: vec![one.label], value }));
        }
    }
    let help = "Time from sending a batch to its acknowledgement.";
    page.add_parts("acknowledgement_seconds", Kind::Histogram, help, samples);
}

fn add_receivers(page: &mut Page, series: &[Series<'_>]) {
    for (name, help, member) in OF_RECEIVERS {
        let mut samples = Vec::new();
        for one in series {
            let mut sums = BTreeMap::<&str, f64>::new();
            for receiver in one.counted().filter_map(|of| of["receivers"].as_array()).flatten() {
                let address = receiver["address"].as_str().unwrap_or_default();
                *sums.entry(address).or_default() += number(receiver, member);
            }
            samples.extend(sums.into_iter().map(|(address, value)| Sample {
                labels: vec![one.label, ("address", address)],
                value,
            }));
        }
        page.add(name, Counter, help, samples);
    }
}

/// Adds the condition of each server to both the metrics and the status page.
fn add_conditions(page: &mut Page, series: &[Series<'_>]) {
    let mut samples = Vec::new();
    for one in series {
        let mut is_up = BTreeMap::<&str, bool>::new();
        for (address, condition) in one.servers.iter().filter(|it| it.1 != Condition::Removed) {
            *is_up.entry(address).or_default() |= *condition != Condition::Down;
            let worst = page.servers.entry(address.clone()).or_insert(*condition);
            *worst = (*condition).max(*worst);
        }
        samples.extend(is_up.into_iter().map(|(address, is_up)| Sample {
            labels: vec![one.label, ("address", address)],
            value: is_up.into(),
        }));
    }
    let help = "0 while the receiver cannot be reached or refuses all records, else 1.";
    page.add("receiver_up", Gauge, help, samples);
}

/// Sums JSON objects of numbers by key.
fn sums<'a>(objects: impl Iterator<Item = &'a Value>) -> BTreeMap<&'a str, f64> {
    let mut sums = BTreeMap::new();
    for (name, count) in objects.filter_map(Value::as_object).flatten() {
        *sums.entry(name.as_str()).or_default() += count.as_f64().unwrap_or_default();
    }
    sums
}

/// Adds the JSON statistics of an exited process to `sum`, field by field. Servers are matched by
/// address. Strings and booleans keep their first value.
pub(crate) fn add_ended(sum: &mut Value, ended: &Value) {
    match (sum, ended) {
        (Value::Object(sum), Value::Object(ended)) => {
            for (name, value) in ended {
                add_ended(sum.entry(name.clone()).or_insert(Value::Null), value);
            }
        }
        (Value::Array(sum), Value::Array(ended)) => {
            for receiver in ended {
                let has_room = sum.len() < ENDED_RECEIVERS_MAX;
                match sum.iter_mut().find(|known| known["address"] == receiver["address"]) {
                    Some(known) => add_ended(known, receiver),
                    None => sum.extend(has_room.then(|| receiver.clone())),
                }
            }
        }
        (Value::Number(sum), Value::Number(ended)) => {
            *sum = sum
                .as_u64()
                .unwrap_or_default()
                .saturating_add(ended.as_u64().unwrap_or_default())
                .into();
        }
        (sum, ended) if sum.is_null() => *sum = ended.clone(),
        _texts_and_flags => {}
    }
}

/// Returns the metrics of a receiver that stores in `dir`.
pub(crate) fn of_receiver(status: &Status, dir: &Path) -> Page {
    let stats = &status.stats;
    let mut page = status.sender.as_ref().map_or_else(Page::default, |health| {
        let stats = serde_json::from_str(&health.stats.to_json()).unwrap_or_default();
        of_senders(&[Series::of_client(("destination", ""), &stats, health)])
    });
    add_problems(&mut page, &[(None, &Vec::from_iter(&status.problems))]);
    page.unready_causes.extend(status.unready_cause.clone());
    let mut add = |name, kind, help, value: u64| {
        page.add(name, kind, help, [Sample { labels: Vec::new(), value: value as f64 }]);
    };
    let is_ready = status.unready_cause.is_none();
    add("ready", Gauge, "Whether the receiver can take records.", is_ready.into());
    add("received_records_total", Counter, "Records stored.", stats.records);
    add("received_batches_total", Counter, "Batches stored.", stats.batches);
    add("received_bytes_total", Counter, "Bytes stored.", stats.bytes);
    add("received_repeats_total", Counter, "Duplicate batches ignored.", stats.duplicates);
    add("connections_total", Counter, "Connections accepted.", stats.connections);
    add("connections_open", Gauge, "Open connections.", stats.connections_open);
    add("storage_errors_total", Counter, "Failed disk writes.", stats.storage_errors);
    add("deleted_bytes_total", Counter, "Bytes deleted by retention.", stats.deleted_bytes);
    // The disk metrics are omitted if the file system cannot be queried.
    if let Ok(disk) = FileSystem::of(dir) {
        add("disk_free_bytes", Gauge, "Free disk space.", disk.free_bytes);
        add("disk_size_bytes", Gauge, "Total disk space.", disk.total_bytes);
    }
    if let Some(forwarded) = &stats.forwarded {
        add(
            "forwarded_records_total",
            Counter,
            "Records delivered to the next hop.",
            forwarded.delivered,
        );
        add(
            "forward_dropped_total",
            Counter,
            "Records dropped while forwarding.",
            forwarded.dropped,
        );
        add("forward_spool_records", Gauge, "Records waiting to be forwarded.", forwarded.stored);
        let help = "Batches left with their producers because the next hop took no records.";
        add("forward_deferred_total", Counter, help, status.deferred);
    }
    let refused = Refusal::ALL.iter().map(|reason| Sample {
        labels: vec![("reason", reason.name())],
        value: stats.refused_for(*reason) as f64,
    });
    page.add("refused_total", Counter, "Batches and connections refused.", refused);
    let ages = status.silences.iter().map(|(topic, silence)| Sample {
        labels: vec![("topic", topic)],
        value: silence.as_secs_f64(),
    });
    let help = "Time since the latest record arrived.";
    page.add("newest_record_age_seconds", Gauge, help, ages);
    page
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::stats::blocked::BlockedQueue;
    use crate::tools::cli::metrics::Format;

    #[test]
    fn a_queue_that_two_processes_report_is_one_series_and_one_banner() {
        let problems = [12, 30].map(|seconds| {
            let (topic, cause) = ("audit".to_owned(), "no \"leader\"".to_owned());
            let blocked_for = Duration::from_secs(seconds);
            Problem::blocked(&BlockedQueue { topic, partition: Some(3), cause, blocked_for })
        });
        let mut page = Page::default();
        add_problems(&mut page, &[(Some(("name", "shop")), &problems.each_ref())]);
        let text = page.text(Format::Text);
        let set = text.lines().filter(|line| !line.starts_with('#') && !line.ends_with(" 0"));
        let labels = r#"name="shop",topic="audit",partition="3",cause="no \"leader\"""#;
        let blocked = format!("logdrive_queue_blocked_seconds{{{labels}}} 30");
        assert_eq!(
            Vec::from_iter(set),
            [r#"logdrive_problem{name="shop",kind="blocked"} 1"#, &blocked]
        );
        let banner = "shop: cannot deliver to topic audit partition 3: no \"leader\"".to_owned();
        assert_eq!(page.problems, [(ProblemKind::Blocked, banner)].into());
    }
}
