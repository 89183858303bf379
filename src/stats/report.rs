//! A client's statistics together with the problems that they show.

use crate::primitives::vec_map::VecMap;
use crate::stats::blocked::BlockedQueue;
use crate::stats::delivery::Delivery;
use crate::stats::losses::Losses;
use crate::stats::problem::Problem;
use crate::stats::storage::StorageErrors;
use crate::stats::{OBSTACLES_MAX, Snapshot};

/// Something that the sender has learned of its destination, and that causes one warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Notice {
    /// The URL's hosts have switched to another Kafka cluster.
    ClusterChange,
    /// Records are sent without idempotence, although the settings ask for it.
    NoIdempotence,
    /// `watermarks.topic` cannot be written.
    NoWatermarks,
    /// The store has acknowledged records that it may discard for their age.
    OldRecords,
}

/// A client's statistics and the problems that they show.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The statistics.
    pub stats: Snapshot,
    /// The lost records, by run and reason.
    pub losses: Losses,
    /// The queues that cannot be delivered, including those that have not been blocked for long
    /// enough to count as a problem.
    pub blocked: Vec<BlockedQueue>,
    /// The state of the servers, and the lag.
    pub delivery: Delivery,
    /// The latest message of each kind.
    pub notices: VecMap<Notice, String>,
    /// The recent errors of the spool's storage.
    pub storage_errors: StorageErrors,
    /// Log calls that were refused in dead processes whose spools this client adopted, and that
    /// those processes had not yet reported.
    pub adopted_unreported: u64,
    /// Failed attempts to recover an orphan.
    pub recovery_failures: u64,
    pub(super) recovery_failure: String,
    /// Log calls that the flight recorder skipped, because the record was too large or the thread
    /// had no buffer.
    pub unrecorded: u64,
    /// Whether this process has left its undelivered records to a running ancestor.
    pub has_heir: bool,
    /// Whether the spools of some earlier runs are not read yet, and so not counted.
    pub has_deferred_orphans: bool,
    /// Whether this process ends while its parent, which has opened the client, still runs.
    pub is_child: bool,
    /// Whether a higher `close.deadline` would not lengthen the last wait.
    pub is_wait_fixed: bool,
    /// Most serious first. Empty if the client is healthy.
    pub problems: Vec<Problem>,
}

impl Health {
    /// Describes the latest failed attempt to recover an orphan.
    pub fn recovery_warning(&self) -> String {
        let cause = &self.recovery_failure;
        format!("cannot recover an earlier process's records, which stay in its files: {cause}")
    }

    /// Describes what is holding up delivery: the servers' errors, then the blocked queues. Returns
    /// `None` if no cause is known.
    pub fn obstacles(&self) -> Option<String> {
        let errors = self.stats.sender.delivery_errors();
        let queues = self.blocked.iter().filter(|queue| !errors.contains(&queue.cause));
        let queues = queues.take(OBSTACLES_MAX).map(|queue| Problem::blocked(queue).message);
        let all = Some(errors.clone()).filter(|text| !text.is_empty()).into_iter().chain(queues);
        all.reduce(|all, next| format!("{all}, {next}"))
    }
}
