//! The HTTP requests in flight: their sizes, and which queues may share them.
//!
//! An HTTP connection carries one request at a time, which ends with its slowest record. So only
//! queues that are known to work share a request, and the others leave one connection free.

use crate::outputs::transmit::Included;
use crate::pipeline::sender::connections::load_balancer::Target;
use crate::pipeline::sender::routers::balanced::batch::Span;
use crate::primitives::ids::{LaneId, Moment};
use crate::primitives::vec_map::VecMap;
use crate::storage::spool::QueueKey;

/// What is known about the fate of a queue's next batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    Working,
    /// The server has not shown yet whether it accepts the queue.
    Untested,
    Failing,
}

/// The size that a batch is expected to have in a request, and the limit that it sets for it.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    pub(super) bytes: usize,
    pub(crate) request_bytes_max: usize,
}

impl Demand {
    pub(crate) const NONE: Self = Self { bytes: 0, request_bytes_max: usize::MAX };

    fn join(self, other: Self) -> Self {
        let request_bytes_max = self.request_bytes_max.min(other.request_bytes_max);
        Self { bytes: self.bytes + other.bytes, request_bytes_max }
    }
}

/// What a request has carried. It is empty until the request is encoded.
#[derive(Clone, Copy)]
pub(crate) struct Body {
    /// The size before compression.
    pub(super) bytes: usize,
    pub(super) records: u32,
    pub(super) span: Span,
    pub(super) first_token: u64,
    pub(super) sent_at: Moment,
}

impl Body {
    pub(super) fn new(sent_at: Moment, first_token: u64) -> Self {
        Self { bytes: 0, records: 0, span: Span::EMPTY, first_token, sent_at }
    }
}

/// The room for a batch on a connection.
pub(crate) struct Reserved {
    pub(crate) lane: LaneId,
    pub(crate) server: Target,
    pub(crate) token: u64,
    pub(crate) standing: Standing,
    pub(crate) batches_max: usize,
    pub(crate) demand: Demand,
}

struct Request {
    /// The queue of the first batch. The others are from the same one, unless it is working.
    queue: QueueKey,
    server: Target,
    standing: Standing,
    batches: usize,
    demand: Demand,
    body: Body,
}

/// The request in flight on each lane.
#[derive(Default)]
pub(crate) struct Requests(VecMap<LaneId, Request>);

impl Requests {
    /// Whether a batch of `queue` may use `lane`, which is one of `lanes` open connections.
    /// `is_in_use` says whether any queue works on `server`.
    pub(crate) fn admits(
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

    /// Whether a batch is expected to fit into the request on `lane`. The first one is cut to fit.
    pub(crate) fn has_room(&self, lane: LaneId, demand: Demand) -> bool {
        let total = self.0.get(&lane).map(|request| request.demand.join(demand));
        total.is_none_or(|total| total.bytes <= total.request_bytes_max)
    }

    /// Whether another queue has a request that may be slow.
    pub(crate) fn may_delay(&self, queue: &QueueKey) -> bool {
        self.0.values().any(|it| it.standing != Standing::Working && it.queue != *queue)
    }

    pub(super) fn add(&mut self, now: Moment, queue: &QueueKey, reserved: &Reserved) {
        let Reserved { lane, server, token, standing, demand, .. } = *reserved;
        let request = self.0.get_or_insert_with(lane, || Request {
            queue: queue.clone(),
            server,
            standing,
            batches: 0,
            demand: Demand::NONE,
            body: Body::new(now, token),
        });

        request.batches += 1;
        request.demand = request.demand.join(demand);
    }

    /// Adds encoded records, with the times `span`, to the body of the request on `lane`.
    pub(super) fn include(&mut self, lane: LaneId, part: Included, span: Span) {
        let Some(Request { body, .. }) = self.0.get_mut(&lane) else { return };
        body.bytes += part.bytes;
        body.records += part.records;
        body.span = body.span.join(span);
    }

    /// Removes one batch from the request on `lane`, and returns the request's body.
    pub(crate) fn remove(&mut self, lane: LaneId) -> Option<Body> {
        let request = self.0.get_mut(&lane)?;
        let body = request.body;
        request.batches -= 1;
        if request.batches == 0 {
            self.0.remove(&lane);
        }
        Some(body)
    }
}
