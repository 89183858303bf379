//! Maps the statistics of clients and receivers to Prometheus metrics.

use std::collections::BTreeMap;
use std::path::Path;

use logdrive::internals::cli::accounting::DropReason;
use logdrive::internals::cli::relay::Status;
use logdrive::internals::cli::source;
use logdrive::internals::cli::source::Unread;
use logdrive::internals::cli::stats::{
    Condition, Health, LossReason, Losses, Problem, ProblemKind, Scope,
};
use logdrive::internals::cli::sys::file::FileSystem;
use logdrive::internals::cli::time::Clock;
use logdrive::receiver::Refusal;
use logdrive::stats::ANSWER_SECONDS;

use crate::shared::figures::{Figures, ServerFigures};
use crate::shared::health;
use crate::shared::metrics::Kind::{Counter, Gauge};
use crate::shared::metrics::{Kind, Page, Sample};

/// A group of clients whose statistics are aggregated into one series.
pub(crate) struct Series<'a> {
    /// The name and value of the label that identifies the series.
    pub label: (&'static str, &'a str),
    /// The statistics of each running client.
    pub running: Vec<&'a Figures>,
    /// The final statistics of exited clients. Only their counters are used.
    pub ended: Vec<&'a Figures>,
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

/// A metric whose value is read from a `T`.
struct Metric<T> {
    name: &'static str,
    value: fn(&T) -> f64,
}

const COUNTERS: &[Metric<Figures>] = &[
    Metric { name: "records_accepted_total", value: |it| it.accepted as f64 },
    Metric { name: "records_delivered_total", value: |it| it.delivered_total() as f64 },
    Metric { name: "records_unconfirmed_total", value: |it| it.unconfirmed as f64 },
    Metric { name: "records_damaged_total", value: |it| it.damaged as f64 },
    Metric { name: "records_flattened_total", value: |it| it.flattened as f64 },
    Metric { name: "records_redacted_total", value: |it| it.redacted as f64 },
    Metric { name: "sent_bytes_total", value: |it| it.bytes_wire as f64 },
    Metric { name: "retries_total", value: |it| it.retries as f64 },
    Metric { name: "spool_errors_total", value: |it| it.spool_errors as f64 },
];

/// The gauges that are summed over the clients of a series.
const SUMMED_GAUGES: &[Metric<Figures>] = &[
    Metric { name: "spool_records", value: |it| it.stored as f64 },
    Metric { name: "spool_bytes", value: |it| it.stored_bytes as f64 },
];

/// The gauges of which a series shows the largest.
const LARGEST_GAUGES: &[Metric<Figures>] = &[
    // Processes with the same name share one quota.
    Metric { name: "spool_limit_bytes", value: |it| it.spool_bytes_max as f64 },
    Metric { name: "spool_in_memory", value: |it| f64::from(it.spool_memory_mode) },
    Metric { name: "arena_used_ratio", value: |it| it.arena_used_percent as f64 / 100.0 },
];

/// A counter with the label `reason`.
struct ByReason {
    name: &'static str,
    reasons: fn() -> Vec<&'static str>,
    counts: fn(&Figures) -> Vec<(&str, u64)>,
}

const BY_REASON: &[ByReason] = &[
    ByReason {
        name: "records_refused_total",
        reasons: || source::Refusal::ALL.map(source::Refusal::name).to_vec(),
        counts: |it| it.refused.iter().map(|(reason, count)| (reason.as_str(), *count)).collect(),
    },
    ByReason {
        name: "records_dropped_total",
        reasons: || {
            let own = DropReason::ALL.into_iter().map(DropReason::name);
            own.chain([Scope::EarlierRun.name()]).collect()
        },
        counts: |it| it.losses().dropped(),
    },
];

/// The counters that a client has for each server.
const OF_RECEIVERS: &[Metric<ServerFigures>] = &[
    Metric { name: "receiver_records_total", value: |it| it.records as f64 },
    Metric { name: "receiver_bytes_total", value: |it| it.bytes as f64 },
    Metric { name: "receiver_failures_total", value: |it| it.failures as f64 },
];

impl Fold {
    fn of(self, values: impl Iterator<Item = f64>) -> f64 {
        match self {
            Fold::Sum => values.fold(0.0, |sum, value| sum + value),
            Fold::Max => values.fold(0.0, f64::max),
        }
    }
}

impl<'a> Series<'a> {
    /// Returns the series of one client in this process.
    pub(crate) fn of_client(
        label: (&'static str, &'a str),
        stats: &'a Figures,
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

    fn counted(&self) -> impl Iterator<Item = &'a Figures> {
        self.running.iter().chain(&self.ended).copied()
    }

    fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &'a Figures> {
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
    add_folded(&mut page, series, COUNTERS, Counter, Fold::Sum);
    add_folded(&mut page, series, SUMMED_GAUGES, Gauge, Fold::Sum);
    add_folded(&mut page, series, LARGEST_GAUGES, Gauge, Fold::Max);

    let now_ms = now_ms();
    let ages = series.iter();
    let ages = ages.map(|one| Sample { labels: vec![one.label], value: one.age_seconds(now_ms) });
    page.add("oldest_record_age_seconds", ages);

    add_losses(&mut page, series);
    add_reasons(&mut page, series);
    add_answers(&mut page, series);
    add_receivers(&mut page, series);
    add_conditions(&mut page, series);
    page
}

fn add_folded(
    page: &mut Page,
    series: &[Series<'_>],
    metrics: &[Metric<Figures>],
    kind: Kind,
    fold: Fold,
) {
    for Metric { name, value } in metrics {
        let samples = series.iter().map(|one| Sample {
            labels: vec![one.label],
            value: fold.of(one.of_kind(kind).map(value)),
        });
        page.add(name, samples);
    }
}

fn add_losses(page: &mut Page, series: &[Series<'_>]) {
    let mut samples = Vec::new();
    for one in series {
        let mut losses = Losses::default();
        for figures in one.counted() {
            losses.merge(&figures.losses());
        }

        let mut causes = BTreeMap::<&str, f64>::new();
        for reason in LossReason::all() {
            // Only `records_dropped_total` names these reasons, so that a search for one counts a
            // record once.
            let is_drop = matches!(reason, LossReason::Dropped(_));
            let cause = if is_drop { "dropped" } else { reason.name() };
            *causes.entry(cause).or_default() += losses.across_runs(reason) as f64;
        }
        for (cause, value) in causes {
            samples.push(Sample { labels: vec![one.label, ("cause", cause)], value });
        }
    }

    page.add("records_lost_total", samples);
}

fn add_reasons(page: &mut Page, series: &[Series<'_>]) {
    for ByReason { name, reasons: all, counts } in BY_REASON {
        let samples = series.iter().flat_map(|one| {
            // Every reason is exported from the start, since `rate()` needs an earlier sample.
            let mut reasons = BTreeMap::from_iter(all().into_iter().map(|reason| (reason, 0.0)));
            for (reason, count) in one.counted().flat_map(counts) {
                *reasons.entry(reason).or_default() += count as f64;
            }
            reasons.into_iter().map(|(reason, value)| {
                let labels = vec![one.label, ("reason", reason)];
                Sample { labels, value }
            })
        });
        page.add(name, samples);
    }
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
            value: f64::from(problems.iter().any(|problem| problem.kind == kind)),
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

    page.add("problem", kinds);
    let queues = queues.iter().map(|((label, topic, partition, cause), seconds)| {
        let queue = [("topic", topic.as_str()), ("partition", partition), ("cause", cause)];
        Sample { labels: label.iter().copied().chain(queue).collect(), value: *seconds as f64 }
    });
    page.add("queue_blocked_seconds", queues);
}

/// Adds gauges for the number of files that sidecars follow and the bytes not yet read from them.
/// Each entry of `unread` has the name and value of its label, and the counts.
pub(crate) fn add_unread(page: &mut Page, unread: &[((&'static str, &str), Unread)]) {
    let mut add = |name, value: fn(&Unread) -> u64| {
        let samples = unread.iter().map(|(label, unread)| {
            let value = value(unread) as f64;
            Sample { labels: vec![*label], value }
        });
        page.add(name, samples);
    };
    add("files_open", |unread| unread.files);
    add("files_unread_bytes", |unread| unread.bytes);
}

/// Adds the histogram of acknowledgement latency.
fn add_answers(page: &mut Page, series: &[Series<'_>]) {
    let mut samples = Vec::new();
    for one in series {
        let mut batches = 0.0;
        for bound in ANSWER_SECONDS {
            let counts = one.counted().filter_map(|of| of.answers.get(bound));
            batches += counts.map(|count| *count as f64).sum::<f64>();
            let labels = vec![one.label, ("le", bound)];
            samples.push(("_bucket", Sample { labels, value: batches }));
        }

        let seconds = one.counted().map(|of| of.answers_ms as f64).sum::<f64>() / 1e3;
        for (part, value) in [("_sum", seconds), ("_count", batches)] {
            samples.push((part, Sample { labels: vec![one.label], value }));
        }
    }

    page.add_parts("acknowledgement_seconds", samples);
}

fn add_receivers(page: &mut Page, series: &[Series<'_>]) {
    for Metric { name, value } in OF_RECEIVERS {
        let mut samples = Vec::new();
        for one in series {
            let mut sums = BTreeMap::<&str, f64>::new();
            for receiver in one.counted().flat_map(|of| &of.receivers) {
                *sums.entry(&receiver.address).or_default() += value(receiver);
            }
            samples.extend(sums.into_iter().map(|(address, value)| Sample {
                labels: vec![one.label, ("address", address)],
                value,
            }));
        }
        page.add(name, samples);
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
            value: f64::from(is_up),
        }));
    }

    page.add("receiver_up", samples);
}

/// Returns the metrics of a receiver that stores in `dir`.
pub(crate) fn of_receiver(status: &Status, dir: &Path) -> Page {
    let stats = &status.stats;
    let mut page = match &status.sender {
        Some(health) => {
            let figures = Figures::of(health);
            of_senders(&[Series::of_client(("destination", ""), &figures, health)])
        }
        None => Page::default(),
    };
    add_problems(&mut page, &[(None, &Vec::from_iter(&status.problems))]);
    page.unready_causes.extend(status.unready_cause.clone());

    let mut add = |name, value: u64| {
        page.add(name, [Sample { labels: Vec::new(), value: value as f64 }]);
    };
    let is_ready = status.unready_cause.is_none();
    add("ready", u64::from(is_ready));
    add("received_records_total", stats.records);
    add("received_batches_total", stats.batches);
    add("received_bytes_total", stats.bytes);
    add("received_repeats_total", stats.duplicates);
    add("connections_total", stats.connections);
    add("connections_open", stats.connections_open);
    add("storage_errors_total", stats.storage_errors);
    add("deleted_bytes_total", stats.deleted_bytes);

    // The disk metrics are omitted if the file system cannot be queried.
    if let Ok(disk) = FileSystem::of(dir) {
        add("disk_free_bytes", disk.free_bytes);
        add("disk_size_bytes", disk.total_bytes);
    }
    if let Some(forwarded) = &stats.forwarded {
        add("forwarded_records_total", forwarded.delivered);
        add("forward_dropped_total", forwarded.dropped);
        add("forward_spool_records", forwarded.stored);
        add("forward_deferred_total", status.deferred);
    }

    let refused = Refusal::ALL.iter().map(|reason| Sample {
        labels: vec![("reason", reason.name())],
        value: stats.refused_for(*reason) as f64,
    });
    page.add("refused_total", refused);

    let ages = status.silences.iter().map(|(topic, silence)| Sample {
        labels: vec![("topic", topic)],
        value: silence.as_secs_f64(),
    });
    page.add("newest_record_age_seconds", ages);
    page
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use logdrive::internals::cli::stats::BlockedQueue;

    use super::*;
    use crate::shared::metrics::Format;

    #[test]
    fn a_queue_that_two_processes_report_is_one_series_and_one_banner() {
        let problems = [12, 30].map(|seconds| {
            let (topic, cause) = ("audit".to_owned(), "no \"leader\"".to_owned());
            let blocked_for = Duration::from_secs(seconds);
            Problem::blocked(&BlockedQueue {
                topic,
                partition: Some(3),
                cause,
                blocked_for,
                is_slow_leader: false,
            })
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
