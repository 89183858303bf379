//! Queues that the sender cannot send from, and the snapshot that carries them.

use std::fmt;
use std::time::Duration;

use crate::primitives::ids::Moment;
use crate::primitives::sort;
use crate::stats::SenderStats;
use crate::stats::delivery::Delivery;
use crate::stats::records::SenderCounts;

/// The number of blocked queues that are reported. Those blocked longest are kept.
pub(crate) const BLOCKED_QUEUES_MAX: usize = 16;
/// The maximum length of `BlockedQueue::cause`. Longer ones are truncated, since they contain text
/// from a server and are used as metric labels.
const CAUSE_BYTES_MAX: usize = 256;

/// A topic or partition whose records cannot be delivered, although others may be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedQueue {
    /// The queue's topic.
    pub topic: String,
    /// `None` if the whole topic is blocked, or if the output has no partitions.
    pub partition: Option<i32>,
    /// Such as "the topic does not exist". Never contains secrets.
    pub cause: String,
    /// How long it has been blocked.
    pub blocked_for: Duration,
    /// Whether it waits only for the response of a leader that is still connected.
    pub is_slow_leader: bool,
}

impl fmt::Display for BlockedQueue {
    /// Writes the topic and any partition, as in `topic logs partition 3`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "topic {}", self.topic)?;
        if let Some(partition) = self.partition {
            write!(f, " partition {partition}")?;
        }
        Ok(())
    }
}

/// The statistics and blocked queues that the sender publishes. The queues are not part of
/// [`SenderStats`], because adding a field to that public struct would be a breaking change.
#[derive(Debug)]
pub struct SenderSnapshot {
    /// The public statistics.
    pub stats: SenderStats,
    /// The outcomes of records.
    pub counts: SenderCounts,
    /// All blocked queues, in any order. Only the `BLOCKED_QUEUES_MAX` that have been blocked
    /// longest are reported.
    pub blocked: Vec<BlockedQueue>,
    /// The state of the servers, and the lag.
    pub delivery: Delivery,
    /// When the snapshot was taken. The lag and each queue's `blocked_for` are measured up to this
    /// time.
    pub taken_at: Moment,
}

/// The blocked queues of the sender's latest snapshot.
#[derive(Debug, Default)]
pub(super) struct BlockedQueues {
    queues: Vec<BlockedQueue>,
    taken_at: Moment,
}

impl BlockedQueues {
    pub(super) fn new(mut queues: Vec<BlockedQueue>, taken_at: Moment) -> Self {
        sort::by_key(&mut queues, |queue| std::cmp::Reverse(queue.blocked_for));
        queues.truncate(BLOCKED_QUEUES_MAX);
        for BlockedQueue { cause, .. } in &mut queues {
            cause.truncate(cause.floor_char_boundary(CAUSE_BYTES_MAX));
        }
        Self { queues, taken_at }
    }

    /// Returns the queues with `blocked_for` advanced to `now`. The snapshot may be old, because a
    /// sender with nothing to send may sleep without publishing a new one.
    pub(super) fn at(&self, now: Moment) -> Vec<BlockedQueue> {
        let mut queues = self.queues.clone();
        for BlockedQueue { blocked_for, .. } in &mut queues {
            *blocked_for = blocked_for.saturating_add(now.since(self.taken_at));
        }
        queues
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_blocked_queues_are_kept_and_keep_ageing() {
        let queues = (0..100).map(|partition| BlockedQueue {
            topic: "orders".to_owned(),
            partition: Some(partition),
            cause: "€".repeat(1_000),
            blocked_for: Duration::from_secs(partition.unsigned_abs().into()),
            is_slow_leader: false,
        });
        let later = Moment(7).after(Duration::from_secs(5));
        let kept = BlockedQueues::new(queues.collect(), Moment(7)).at(later);
        assert_eq!(kept.len(), BLOCKED_QUEUES_MAX);
        assert_eq!(kept[0].to_string(), "topic orders partition 99");
        assert_eq!((kept[0].blocked_for.as_secs(), kept[0].cause.len()), (104, 255));
    }
}
