//! The value of `service.instance.id`, which selects a stream in Grafana Loki.
//!
//! Loki refuses records that are much older than the newest of their stream. So each series of
//! records that can fall behind another gets a value of its own: that of a host, a worker process
//! or a topic. So do loss reports, which have the current time even among old records.
//!
//! By default, `service.instance.id` is the client's `host.name`. It gets a suffix for records that
//! need a stream of their own, and a Kubernetes pod gets an ID only in these cases:
//!
//! * `/NUMBER` in a process whose worker number is above 0. In an ID from the `attributes` option,
//!   `{worker}` stands for that number.
//! * `/TOPIC` for a topic other than the URL's, if `service.name` is set explicitly.
//! * `/@losses` for a loss report.
//!
//! An ID with `{worker}` gets the last two suffixes too. Any other ID of your own is sent
//! unchanged.
//!
//! Processes are numbered if they have the same `ring.dir`, as those of one user have by default,
//! and the same service or `name`. If host names are not unique, or change so often that they
//! create too many streams, set your own ID: `attributes=service.instance.id:shop-a-{worker}`. An
//! ID without `{worker}` gets no suffixes, so it must belong to one process and one topic.
//!
//! A new process reuses the worker number of one that has ended, and sends its backlog first, so
//! restarts add no streams. It takes a new number only if another process is already delivering
//! that backlog.
//!
//! These are Loki's default limits:
//!
//! * A line of 256 KB:
//!   * Loki's setting: `max_line_size`, `max_line_size_truncate`.
//!   * Response: 400.
//! * 128 attributes, or 64 KB of them, per record, including a `stack_trace` field:
//!   * Loki's setting: `max_structured_metadata_entries_count`, `max_structured_metadata_size`.
//!   * Response: 400.
//! * One hour behind its stream:
//!   * Loki's setting: Half of `max_chunk_age`.
//!   * Response: 400.
//! * One week old, or 10 minutes ahead:
//!   * Loki's setting: `reject_old_samples_max_age`, `creation_grace_period`.
//!   * Response: 400.
//! * 4 MB/s per tenant, 3 MB/s per stream:
//!   * Loki's setting: `ingestion_rate_mb`, `per_stream_rate_limit`.
//!   * Response: 429, which is retried.
//! * A request of 4 MiB inside Loki, or above the burst size:
//!   * Loki's setting: `grpc_server_max_recv_msg_size`, `ingestion_burst_size_mb`.
//!   * Response: 503 or 429; requests shrink.
//! * A blocked tenant or policy:
//!   * Loki's setting: `block_ingestion_until`.
//!   * Response: 260, which is retried. With `block_ingestion_status_code: 200`, the loss cannot be
//!     detected.
//!
//! A request to CloudWatch may have 1 MiB and 10,000 records, which span at most 24 hours.

use crate::outputs::session::Source;
use crate::primitives::names::WORKER_PLACEHOLDER;

#[derive(Clone, Copy, Default)]
pub(super) struct Instance {
    pub(super) source: Source,
    pub(super) is_report: bool,
}

impl Instance {
    /// Returns what follows the host name in the default value. `topic` is `None` if it is already
    /// the service's name.
    pub(super) fn suffix(self, topic: Option<&str>) -> String {
        let suffix = match self.source.worker {
            0 => String::new(),
            worker => format!("/{worker}"),
        };
        self.with_series(suffix, topic)
    }

    /// Returns the value for a configured `pattern`, which has a placeholder for the worker number.
    pub(super) fn expand(self, pattern: &str, topic: Option<&str>) -> String {
        self.with_series(
            pattern.replace(WORKER_PLACEHOLDER, &self.source.worker.to_string()),
            topic,
        )
    }

    /// Appends what tells apart the series of one process.
    fn with_series(self, mut id: String, topic: Option<&str>) -> String {
        if let Some(topic) = topic.filter(|_| self.source.is_other_topic) {
            id.push('/');
            id.push_str(topic);
        }
        if self.is_report {
            id.push_str("/@losses");
        }
        id
    }
}
