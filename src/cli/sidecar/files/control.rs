//! The handle through which other threads control and observe the file source.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::mem;
use std::path::Path;
use std::sync::Arc;

use logdrive::internals::cli::source::Unread;
use logdrive::internals::cli::sys::Mutex;

use crate::parser::emitter::Counts;
use crate::sidecar::files::notice::{FileLoss, Notice};
use crate::sidecar::files::rules::Rule;
use crate::sidecar::kubernetes::PodCache;

/// The maximum number of warnings waiting to be logged. Further ones are only counted.
const PENDING_MAX: usize = 1_000;
/// The maximum number of warnings remembered in order to log each only once.
const REMEMBERED_MAX: usize = 200_000;

#[derive(Default)]
pub(crate) struct Control {
    pub(crate) pods: Arc<PodCache>,
    commands: Mutex<Commands>,
    status: Mutex<Status>,
    warnings: Mutex<Warnings>,
}

/// What to ship at shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finish {
    CompleteLines,
    Everything,
}

/// The files whose lines still waited for the API server when reading stopped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unresolved {
    /// Those that the next run can read.
    pub(crate) kept: u64,
    /// Those that were deleted, and have been reported as lost.
    pub(crate) lost: u64,
}

#[derive(Default)]
struct Commands {
    rules: Option<Vec<Rule>>,
    has_rules: bool,
    finish: Option<Finish>,
    is_stopped: bool,
}

#[derive(Default)]
pub(super) struct Status {
    pub(crate) unread: Unread,
    pub(crate) metrics: Metrics,
    pub(crate) problem: Option<String>,
    pub(crate) is_finished: bool,
    pub(crate) starts: Vec<String>,
    /// `None` until the source has seen [`Control::stop`].
    pub(crate) unresolved: Option<Unresolved>,
    untaken_loss: FileLoss,
    /// Whether lines may have been missed for good since the last tick.
    has_missed: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) records: Counts,
    /// Files that could not be read to their end.
    pub(crate) lost_files: u64,
    /// The number of unread bytes that the lost files are known to have had.
    pub(crate) lost_bytes: u64,
    /// Containers' logs that were read to their known end, and deleted while they were not open.
    pub(crate) vanished_files: u64,
    /// How often files may have come and gone unseen.
    pub(crate) unobserved_changes: u64,
    /// The size of the deleted files that are still open.
    pub(crate) deleted_bytes: u64,
    /// Records that were shipped without their pod's metadata.
    pub(crate) unknown_pod_records: u64,
}

#[derive(Default)]
struct Warnings {
    pending: Vec<String>,
    omitted: u64,
    hasher: RandomState,
    seen: BTreeSet<u64>,
}

impl Warnings {
    fn push(&mut self, path: &Path, text: &str) {
        if self.pending.len() < PENDING_MAX {
            self.pending.push(format!("{}: {text}", path.display()));
        } else {
            self.omitted += 1;
        }
    }
}

impl Control {
    /// Replaces the rules. A file belongs to the first one that matches it.
    pub(crate) fn set_rules(&self, rules: Vec<Rule>) {
        let mut commands = self.commands.lock();
        commands.has_rules = !rules.is_empty();
        commands.rules = Some(rules);
    }

    /// Starts to read every file to its current end, flushing open multiline records. With
    /// `unterminated`, a last line without a line ending is shipped too.
    pub(crate) fn finish(&self, unterminated: bool) {
        self.commands.lock().finish =
            Some(if unterminated { Finish::Everything } else { Finish::CompleteLines });
    }

    /// Whether everything that [`Control::finish`] asked for is in the spool, except what
    /// [`Control::problem`] reports.
    pub(crate) fn is_finished(&self) -> bool {
        !self.has_rules() || self.status.lock().is_finished
    }

    /// Stops reading.
    pub(crate) fn stop(&self) {
        self.commands.lock().is_stopped = true;
    }

    /// Returns `None` until the source has stopped.
    pub(crate) fn unresolved(&self) -> Option<Unresolved> {
        self.status.lock().unresolved
    }

    /// Why some or all of the files are not being shipped.
    pub(crate) fn problem(&self) -> Option<String> {
        if !self.has_rules() {
            return None;
        }
        self.status.lock().problem.clone()
    }

    /// Returns the log lines that say where reading of each glob starts, once per change of the
    /// rules.
    pub(crate) fn take_starts(&self) -> Vec<String> {
        mem::take(&mut self.status.lock().starts)
    }

    /// The warnings since the last call.
    pub(crate) fn take_warnings(&self) -> Vec<String> {
        let mut warnings = self.warnings.lock();
        let omitted = mem::take(&mut warnings.omitted);
        if omitted > 0 {
            warnings.pending.push(format!("omitted {omitted} more warnings about files"));
        }
        mem::take(&mut warnings.pending)
    }

    /// What was lost since the last call.
    pub(crate) fn take_losses(&self) -> FileLoss {
        mem::take(&mut self.status.lock().untaken_loss)
    }

    /// The number of records that filters have dropped.
    pub(crate) fn filtered(&self) -> u64 {
        self.metrics().records.filtered
    }

    pub(crate) fn metrics(&self) -> Metrics {
        self.status.lock().metrics
    }

    /// Returns how much of the followed files is still unread. It is updated once a second.
    pub(crate) fn unread(&self) -> Unread {
        self.status.lock().unread.clone()
    }

    fn has_rules(&self) -> bool {
        self.commands.lock().has_rules
    }

    pub(super) fn take_rules(&self) -> Option<Vec<Rule>> {
        self.commands.lock().rules.take()
    }

    pub(super) fn take_finish(&self) -> Option<Finish> {
        self.commands.lock().finish.take()
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.commands.lock().is_stopped
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Status)) {
        change(&mut self.status.lock());
    }

    /// Warns once per path and text.
    pub(super) fn warn(&self, path: &Path, text: &str) {
        let mut warnings = self.warnings.lock();
        if warnings.seen.len() >= REMEMBERED_MAX {
            warnings.seen.clear();
        }

        let hash = warnings.hasher.hash_one((path, text));
        if warnings.seen.insert(hash) {
            warnings.push(path, text);
        }
    }

    /// Logs `notice` as a warning about `path`. A notice of lines that were or may have been missed
    /// causes a pause, and is logged every time. Any other is logged only once, as by
    /// [`Control::warn`].
    pub(super) fn notify(&self, path: &Path, notice: &Notice) {
        match (notice, notice.loss()) {
            (_, Some(loss)) => self.update(|status| {
                status.metrics.lost_files += 1;
                status.metrics.lost_bytes += loss.bytes;
                status.untaken_loss.bytes += loss.bytes;
                status.untaken_loss.records += loss.records;
            }),
            (Notice::Vanished, None) => self.update(|status| status.metrics.vanished_files += 1),
            (Notice::Unobserved { .. }, None) => {
                self.update(|status| status.metrics.unobserved_changes += 1)
            }
            (Notice::Truncated | Notice::Cut { .. }, None) => {}
            (_, None) => {
                self.warn(path, &notice.to_string());
                return;
            }
        }

        self.update(|status| status.has_missed = true);
        self.warnings.lock().push(path, &notice.to_string());
    }

    /// Returns whether lines may have been missed since the last call.
    pub(super) fn take_missed(&self) -> bool {
        mem::take(&mut self.status.lock().has_missed)
    }
}
