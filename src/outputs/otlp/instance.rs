//! The value of `service.instance.id`, which selects a stream in Grafana Loki.
//!
//! Loki refuses records that are much older than the newest of their stream. So each series of
//! records that can fall behind another gets a value of its own: that of a host, a worker process
//! or a topic. So do loss reports, which have the current time even among old records.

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
        let mut suffix = String::new();
        if self.source.worker > 0 {
            suffix = format!("/{}", self.source.worker);
        }
        if let Some(topic) = topic.filter(|_| self.source.is_other_topic) {
            suffix.push('/');
            suffix.push_str(topic);
        }
        if self.is_report {
            suffix.push_str("/@losses");
        }
        suffix
    }
}

/// Returns a configured value with the worker number in place of its placeholder.
pub(super) fn with_worker(configured: &[u8], worker: u32) -> String {
    String::from_utf8_lossy(configured).replace(WORKER_PLACEHOLDER, &worker.to_string())
}
