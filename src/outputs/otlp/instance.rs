//! The value of `service.instance.id`, which selects a stream in Grafana Loki.
//!
//! Loki refuses records that are much older than the newest of their stream. So each series of
//! records that can fall behind another gets a value of its own: that of a host, a worker process,
//! a topic or a sidecar's file. So do loss reports, which have the current time even among old
//! records.
//!
//! The value is the host's name, with these suffixes where they apply: `/WORKER`, `/TOPIC`, `:PATH`
//! and `/@losses`. The records of a Kubernetes pod get a value only if one applies. A configured
//! value gets the last three if it contains `{worker}`. Otherwise it is sent unchanged, and must
//! belong to one process, one topic and one file.
//!
//! Processes get distinct worker numbers if they have the same service or `name`, and share
//! `ring.dir`, as those of one user do by default. A new process reuses the number of one that has
//! exited, and first sends what that one has left, so restarts add no streams. It takes a new
//! number only if another process is already delivering those records.

use crate::outputs::session::Source;
use crate::primitives::names::WORKER_PLACEHOLDER;

/// The most consecutive digits of a file's name that are kept, as in `worker-12.log`.
const DIGITS_MAX: usize = 2;

#[derive(Default)]
pub(super) struct Instance {
    pub(super) source: Source,
    pub(super) is_report: bool,
    /// The path of the file from which a sidecar has read the records, or else empty.
    pub(super) file: Vec<u8>,
}

impl Instance {
    /// Returns what follows the host name in the default value. `topic` is `None` if it is already
    /// the service's name.
    pub(super) fn suffix(&self, topic: Option<&str>) -> String {
        let suffix = match self.source.worker {
            0 => String::new(),
            worker => format!("/{worker}"),
        };
        self.with_series(suffix, topic)
    }

    /// Returns the value for a configured `pattern`, which has a placeholder for the worker number.
    pub(super) fn expand(&self, pattern: &str, topic: Option<&str>) -> String {
        self.with_series(
            pattern.replace(WORKER_PLACEHOLDER, &self.source.worker.to_string()),
            topic,
        )
    }

    /// Appends what tells apart the series of one process.
    fn with_series(&self, mut id: String, topic: Option<&str>) -> String {
        if let Some(topic) = topic
            && self.source.is_other_topic
        {
            id.push('/');
            id.push_str(topic);
        }
        if !self.file.is_empty() {
            id.push(':');
            push_path(&mut id, &String::from_utf8_lossy(&self.file));
        }
        if self.is_report {
            id.push_str("/@losses");
        }
        id
    }
}

/// Appends `path`, with `*` for each long number in the file's name. Otherwise dates, process IDs
/// and job numbers would add streams without end.
fn push_path(id: &mut String, path: &str) {
    let (dir, name) = path.split_at(path.rfind('/').unwrap_or(0));
    id.push_str(dir);

    let chars = Vec::from_iter(name.chars());
    for part in chars.chunk_by(|one, next| one.is_ascii_digit() && next.is_ascii_digit()) {
        id.extend(if part.len() > DIGITS_MAX { &['*'] } else { part });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_that_differ_only_in_a_long_number_share_a_stream() {
        let file = b"/pods/1234/worker-12.20270106.log".to_vec();
        let instance = Instance { file, ..Instance::default() };
        assert_eq!(instance.suffix(None), ":/pods/1234/worker-12.*.log");
    }
}
