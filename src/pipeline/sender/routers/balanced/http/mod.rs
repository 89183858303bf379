//! The rules that only HTTP outputs have: the size of requests, which queues share one, and a
//! store's time window.
//!
//! The principal type is [`HttpRules`]. Receivers and syslog servers have none.
//!
//! A topic that has failed gets requests of its own, and cannot occupy every connection. Before
//! that, a request that is never answered can delay other topics until `acknowledgement.deadline`.
//!
//! Once delivery resumes after an OTLP server's rejection, requests grow slowly: they begin with
//! one batch, and gain one more for every 16 that are accepted.

mod canary;
mod requests;
mod size_limit;
mod sizing;
mod walk;
mod window;

use std::collections::BTreeMap;

use crate::config::Settings;
use crate::outputs::session::Answer;
use crate::outputs::transmit::Included;
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::options::keeps_order;
use crate::pipeline::sender::routers::balanced::batch::BalancedBatch;
use crate::pipeline::sender::routers::balanced::probes;
use crate::pipeline::sender::routers::balanced::queue::{Candidate, Queue};
use crate::pipeline::sender::routers::retry::breakers::{Probe, Reach};
use crate::primitives::ids::{LaneId, Moment};
use crate::storage::spool::QueueKey;
use requests::Requests;
pub(super) use requests::{Body, Demand, Reserved, Standing};
use sizing::Sizing;
pub(super) use window::Placement;
use window::TimeWindow;

pub(super) struct HttpRules {
    pub(super) requests: Requests,
    sizing: Sizing,
    windows: BTreeMap<QueueKey, TimeWindow>,
    /// Whether a batch must wait if its timestamps are far ahead of an unacknowledged batch. False
    /// for outputs with daily indices, which accept records of any age.
    keeps_order: bool,
}

impl HttpRules {
    /// Returns `None` unless a connection carries one request at a time.
    pub(super) fn new(settings: &Settings) -> Option<Self> {
        settings.target.scheme.is_serial.then(|| Self {
            requests: Requests::default(),
            sizing: Sizing::new(settings),
            windows: BTreeMap::new(),
            keeps_order: keeps_order(settings),
        })
    }

    /// Forgets the state of all queues but the `current` ones.
    pub(super) fn retain(&mut self, now: Moment, current: &BTreeMap<QueueKey, Queue>) {
        self.windows.retain(|key, _| current.contains_key(key));
        self.sizing.forget_idle(now);
    }

    fn window(&mut self, key: &QueueKey) -> &mut TimeWindow {
        self.windows.entry(key.clone()).or_default()
    }

    fn has_bad_streak(&self, key: &QueueKey) -> bool {
        self.windows.get(key).is_some_and(|window| window.walk.has_bad_streak)
    }

    /// Keeps much newer batches from overtaking `pending`, which waits in its queue.
    pub(super) fn on_enqueued(&mut self, cx: &mut SenderContext, pending: &mut BalancedBatch) {
        if self.keeps_order {
            pending.measure(cx);
            self.window(pending.queue()).hold(pending, None);
        }
    }

    /// Removes and returns the records of `pending` that are too far ahead for one request.
    pub(super) fn split_off_far(
        &self,
        cx: &mut SenderContext,
        pending: &mut BalancedBatch,
    ) -> Option<BalancedBatch> {
        if self.keeps_order { pending.split_off_far(cx) } else { None }
    }

    pub(super) fn on_sent(&mut self, now: Moment, pending: &BalancedBatch, reserved: &Reserved) {
        self.requests.add(now, pending.queue(), reserved);
        if self.keeps_order {
            self.window(pending.queue()).hold(pending, Some(reserved.lane));
        }
    }

    /// Notes that the request on `lane` has taken `part` of `pending`.
    pub(super) fn on_included(
        &mut self,
        now: Moment,
        lane: LaneId,
        pending: &BalancedBatch,
        part: Included,
    ) {
        self.requests.include(lane, part, pending.span);
        self.sizing.record_encoding(now, pending, part.bytes);
    }

    /// Notes that `pending` neither waits nor is in flight any longer.
    pub(super) fn release(&mut self, pending: &BalancedBatch) {
        if let Some(window) = self.windows.get_mut(pending.queue()) {
            window.release(pending.position());
        }
    }

    pub(super) fn placement(&self, pending: &BalancedBatch) -> Placement {
        self.windows.get(pending.queue()).map_or(Placement::Anywhere, |it| it.placement(pending))
    }

    pub(super) fn demand(&self, pending: &BalancedBatch, probe: Option<&Probe>) -> Demand {
        let mut demand = self.sizing.demand(pending);
        if probe.is_some_and(|probe| self.takes_first_record(probe)) {
            demand.request_bytes_max = 0;
        }
        demand
    }

    /// Whether `probe` is only the first record of its batch, so that it is no further ahead of the
    /// oldest batch than necessary.
    pub(super) fn takes_first_record(&self, probe: &Probe) -> bool {
        self.keeps_order
            && match probe.reach {
                Reach::Oldest | Reach::Near => false,
                Reach::Next => true,
                Reach::Walk => probe.is_sample || !self.has_bad_streak(&probe.queue),
            }
    }

    /// Takes a canary batch for `probe`, whose reach is beyond the oldest batch, and sets that
    /// reach to match.
    pub(super) fn canary_batch(
        &mut self,
        cx: &mut SenderContext,
        queue: &mut Queue,
        probe: &mut Probe,
    ) -> Option<Candidate> {
        let keeps_order = self.keeps_order;
        let window = self.window(&probe.queue);
        if window.walk.is_due(probe) {
            probe.reach = Reach::Walk;
        }

        if !keeps_order {
            return probes::newest(cx, queue, &probe.queue);
        }
        canary::choose(cx, queue, window, &probe.queue, &mut probe.reach)
    }

    /// Learns from the answer to `pending`, which was a probe if it has a `reach`. `body` is its
    /// request, if the answer says anything about the size of that.
    ///
    /// Returns the answer for the retry policy, which is `Regroup` if smaller requests come first.
    pub(super) fn observe(
        &mut self,
        cx: &SenderContext,
        pending: &mut BalancedBatch,
        reach: Option<Reach>,
        body: Option<&Body>,
        answer: Answer,
    ) -> Answer {
        let walk = &mut self.window(pending.queue()).walk;
        walk.observe(pending, reach, &answer);
        let has_bad_streak = walk.has_bad_streak;

        let Some(body) = body else { return answer };
        let must_shrink = self.sizing.record_answer(cx, pending, body, &answer, has_bad_streak);
        if must_shrink { Answer::Regroup(usize::MAX) } else { answer }
    }

    pub(super) fn on_accepted(&mut self, pending: &BalancedBatch, reach: Option<Reach>) {
        self.window(pending.queue()).walk.handle_accepted(pending, reach);
    }
}
