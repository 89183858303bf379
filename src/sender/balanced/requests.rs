//! Keeps the requests of a failing queue from delaying other queues.
//!
//! An HTTP connection carries one request at a time, which ends with its slowest record. So only
//! queues that are known to work share a request, and the others leave one connection free.

use crate::primitives::ids::LaneId;
use crate::primitives::vec_map::VecMap;
use crate::sender::load_balancer::Target;
use crate::spool::QueueKey;

/// What is known about the fate of a queue's next batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Working,
    /// The server has not shown yet whether it accepts the queue.
    Untested,
    Failing,
}

struct Request {
    /// The queue of the first batch. The others are from the same one, unless it is working.
    queue: QueueKey,
    server: Target,
    standing: Standing,
    batches: usize,
}

/// The request in flight on each lane.
#[derive(Default)]
pub(super) struct Requests(VecMap<LaneId, Request>);

impl Requests {
    /// Whether a batch of `queue` may use `lane`, which is one of `lanes` open connections.
    /// `is_in_use` says whether any queue works on `server`.
    pub(super) fn admits(
        &self,
        lane: LaneId,
        server: Target,
        queue: &QueueKey,
        standing: Standing,
        lanes: usize,
        is_in_use: impl FnOnce() -> bool,
    ) -> bool {
        if let Some(request) = self.0.get(&lane) {
            let both_work = request.standing == Standing::Working && standing == Standing::Working;
            return both_work || request.queue == *queue;
        }
        let mut doubtful = self.0.values().filter(|it| it.standing != Standing::Working);
        let leaves_one = doubtful.clone().count() < lanes.saturating_sub(1).max(1);
        match standing {
            Standing::Working => true,
            Standing::Untested => {
                let is_being_tested = doubtful.any(|it| it.queue == *queue && it.server == server);
                !is_being_tested && (leaves_one || !is_in_use())
            }
            Standing::Failing => leaves_one,
        }
    }

    /// Whether another queue has a request that may be slow.
    pub(super) fn may_delay(&self, queue: &QueueKey) -> bool {
        self.0.values().any(|it| it.standing != Standing::Working && it.queue != *queue)
    }

    pub(super) fn add(
        &mut self,
        lane: LaneId,
        server: Target,
        queue: &QueueKey,
        standing: Standing,
    ) {
        let new = || Request { queue: queue.clone(), server, standing, batches: 0 };
        self.0.get_or_insert_with(lane, new).batches += 1;
    }

    pub(super) fn remove(&mut self, lane: LaneId) {
        let Some(request) = self.0.get_mut(&lane) else { return };
        request.batches -= 1;
        if request.batches == 0 {
            self.0.remove(&lane);
        }
    }
}
