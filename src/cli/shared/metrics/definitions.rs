//! The name, type, labels and help text of every metric. `make docs-generate` writes
//! docs/metrics.md from them.

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It only grows.
    Counter,
    /// It can also fall.
    Gauge,
    /// Its samples are the `_bucket`, `_sum` and `_count` series.
    Histogram,
}

/// The definition of one metric.
#[derive(Debug)]
pub struct Metric {
    /// Without the prefix `logdrive_`.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    /// Its labels, apart from `COMMON_LABELS`.
    pub labels: &'static [&'static str],
    /// One line, which is served as `# HELP`.
    pub help: &'static str,
}

/// The metrics that the same commands serve.
#[derive(Debug)]
pub struct Group {
    /// Its heading in the manual.
    pub title: &'static str,
    /// In the order of the manual.
    pub metrics: &'static [Metric],
}

/// The labels that identify a service, a sidecar's destination and a histogram's bucket.
const COMMON_LABELS: [&str; 3] = ["name", "destination", "le"];

/// All metrics.
pub const GROUPS: &[Group] = &[
    Group { title: "Applications and sidecars", metrics: SENDER },
    Group { title: "Only applications", metrics: EXPORTER },
    Group { title: "Only sidecars", metrics: SIDECAR },
    Group { title: "Receivers", metrics: RECEIVER },
    Group { title: "Verify", metrics: VERIFIER },
    Group { title: "Every endpoint", metrics: PROCESS },
];

const SENDER: &[Metric] = &[
    counter("records_accepted_total", "Records accepted."),
    counter("records_delivered_total", "Records acknowledged by the destination."),
    counter("records_unconfirmed_total", "Records sent with an unknown outcome, as with acks=none."),
    counter("records_refused_total", "Records refused. A request or connection that a listener refuses counts as one.").by(&["reason"]),
    counter("records_lost_total", "Records accepted and then lost, including those of earlier runs. The cause is dropped, damaged, lost_at_close, ring_truncated or unknown.").by(&["cause"]),
    counter("records_dropped_total", "Lost records that were dropped. Those that earlier runs had left have the reason earlier_run.").by(&["reason"]),
    counter("records_damaged_total", "Records lost to corruption of the spool or the rings."),
    counter("records_flattened_total", "Records that an index has stored with attributes in the string attributes_json."),
    counter("records_redacted_total", "Records in which a value was masked, except by an adapter or before truncation."),
    gauge("oldest_record_age_seconds", "Time that the oldest unacknowledged record has spent in the spool."),
    gauge("spool_records", "Unacknowledged records in the spools of running processes."),
    gauge("spool_bytes", "Unacknowledged bytes in the spools of running processes."),
    gauge("spool_limit_bytes", "Size limit of the spool."),
    gauge("spool_in_memory", "Whether the spool has fallen back to memory after a disk error."),
    counter("spool_errors_total", "Failed spool writes."),
    gauge("left_records", "Waiting records in orphaned spools: those of exited processes, or of a sidecar's previous destination."),
    gauge("arena_used_ratio", "Fraction of ring memory in use."),
    counter("sent_bytes_total", "Bytes of delivered batches. For HTTP and syslog, it is their size in the spool."),
    counter("retries_total", "Batch retries."),
    histogram("acknowledgement_seconds", "Time from sending a batch to its acknowledgement."),
    gauge("receiver_up", "0 while the server cannot be reached or refuses all records, else 1. It is absent for a removed server.").by(&["address"]),
    counter("receiver_records_total", "Records acknowledged by the server.").by(&["address"]),
    counter("receiver_bytes_total", "Bytes acknowledged by the server.").by(&["address"]),
    counter("receiver_failures_total", "Failed connections to the server.").by(&["address"]),
    gauge("problem", "Whether there is a problem of this kind.").by(&["kind"]),
    gauge("queue_blocked_seconds", "Time for which a topic or partition has been blocked. It exists only meanwhile, and the partition is empty for a whole topic.").by(&["topic", "partition", "cause"]),
];

const EXPORTER: &[Metric] = &[
    gauge("processes", "Processes that are running, or have exited and left a spool. The state is running or left.").by(&["state"]),
    gauge("destination_of", "1 for each name that is one of several destinations of a client, which all count its records.").by(&["client"]),
    gauge("site_records", "Records of the ten busiest call sites of the running processes.").by(&["site", "format"]),
    gauge("site_bytes", "Bytes of the ten busiest call sites of the running processes, before compression.").by(&["site", "format"]),
    gauge("suppressed_records", "Log calls that site.rate_max has suppressed in the running processes."),
];

const SIDECAR: &[Metric] = &[
    gauge("source_up", "Whether the source is working.").by(&["source"]),
    counter("records_filtered_total", "Records excluded by a source's filters.").by(&["source"]),
    gauge("files_open", "Files that are followed."),
    gauge("files_unread_bytes", "Bytes of followed files that are in no record yet."),
    counter("files_lost_total", "Followed files that could not be read to their end."),
    counter("files_lost_bytes_total", "Unread bytes that lost files are known to have had."),
    counter(
        "files_possibly_unread_total",
        "Times that files were deleted, or may have been, while the sidecar was stopped.",
    ),
    gauge("files_deleted_bytes", "Size of deleted files that are still open."),
    counter(
        "files_unparsed_records_total",
        "Records whose JSON did not parse, or whose time was not used.",
    ),
    gauge("kubernetes_up", "Whether the node's pods are being watched."),
    counter(
        "kubernetes_unknown_pod_records_total",
        "Records shipped without their pod's metadata.",
    ),
    counter(
        "syslog_unparsed_timestamps_total",
        "Syslog messages that got the time of arrival because their own was uncertain.",
    ),
];

const RECEIVER: &[Metric] = &[
    gauge("ready", "Whether the receiver can take records, as /ready reports."),
    counter("received_records_total", "Records stored."),
    counter("received_batches_total", "Batches stored."),
    counter("received_bytes_total", "Bytes stored."),
    counter("received_repeats_total", "Duplicate batches ignored."),
    gauge(
        "newest_record_age_seconds",
        "Time since the topic's latest record arrived, whatever its timestamp.",
    )
    .by(&["topic"]),
    counter("refused_total", "Batches and connections refused.").by(&["reason"]),
    counter("storage_errors_total", "Failed disk writes."),
    gauge("disk_free_bytes", "Free disk space."),
    gauge("disk_size_bytes", "Total disk space."),
    counter("deleted_bytes_total", "Bytes deleted by retention."),
    counter("connections_total", "Connections accepted."),
    gauge("connections_open", "Open connections."),
    counter("forwarded_records_total", "Records that a relay has delivered to the next hop."),
    counter("forward_dropped_total", "Records that a relay has dropped."),
    gauge("forward_spool_records", "Records that wait in a relay's spool."),
    counter(
        "forward_deferred_total",
        "Batches that a relay has left with their producers because the next hop took no records.",
    ),
];

const VERIFIER: &[Metric] = &[
    gauge("verify_complete_timestamp_seconds", "The time up to which the runs that reached the server are complete. While no process of the service is running, it stays at the time at which the last one finished.").by(&["name"]),
    gauge("verify_lost_records", "Records that were lost in the period. The reason is missing, dropped or refused; earlier for older records whose loss was reported in the period; or unchecked for gaps that Kafka's retention or an unread receiver may explain.").by(&["name", "reason"]),
    gauge("verify_runs", "Runs in the period.").by(&["name"]),
    gauge("verify_live_runs", "Runs that were heard from after the period. Once all runs of a name have ended, it is 0 until --forget-silent has passed.").by(&["name"]),
    gauge("verify_silent_runs", "Runs that fell silent in the period.").by(&["name"]),
    gauge("verify_still_silent_runs", "Runs that fell silent before the period, within --forget-silent.").by(&["name"]),
    gauge("verify_unknown_tails", "Runs whose last records cannot be checked, because they lack watermarks.topic or their watermarks have expired.").by(&["name"]),
    gauge("verify_pauses", "Intervals in which a sidecar may not have read its sources, or `logdrive run` was killed.").by(&["name"]),
    gauge("verify_watermarks_expired", "Whether Kafka has removed watermarks that the check needs."),
    gauge("verify_source_up", "Whether the last check could read this remote receiver, or Kafka.").by(&["source"]),
    gauge("verify_damaged_places", "Corrupt places in the period's data."),
    gauge("verify_downtime_seconds", "How long all receivers were down, or every live run missed its watermarks."),
    gauge("verify_checked_timestamp_seconds", "The time of the last result."),
];

const PROCESS: &[Metric] = &[
    counter("cpu_seconds_total", "CPU time of this process."),
    gauge("memory_bytes", "Resident memory of this process."),
];

pub(super) fn find(name: &str) -> Option<&'static Metric> {
    GROUPS.iter().flat_map(|group| group.metrics).find(|metric| metric.name == name)
}

const fn counter(name: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Kind::Counter, labels: &[], help }
}

const fn gauge(name: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Kind::Gauge, labels: &[], help }
}

const fn histogram(name: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Kind::Histogram, labels: &[], help }
}

impl Metric {
    const fn by(self, labels: &'static [&'static str]) -> Self {
        Self { labels, ..self }
    }

    pub(super) fn has_label(&self, label: &str) -> bool {
        self.labels.contains(&label) || COMMON_LABELS.contains(&label)
    }
}

impl Kind {
    /// Returns the word that is served as `# TYPE`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}
