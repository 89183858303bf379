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
pub(super) mod synthetic;
mod window;

use std::collections::BTreeMap;

use crate::config::Settings;
use crate::outputs::session::{Answer, Fault};
use crate::outputs::transmit::Included;
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::options::keeps_order;
use crate::pipeline::sender::routers::balanced::batch::{BalancedBatch, REORDER_MS_MAX};
use crate::pipeline::sender::routers::balanced::probes;
use crate::pipeline::sender::routers::balanced::queue::{Candidate, Queue};
use crate::pipeline::sender::routers::retry::breakers::{Probe, Reach};
use crate::primitives::ids::{LaneId, Moment};
use crate::stats::Notice;
use crate::storage::spool::QueueKey;
use requests::Requests;
pub(super) use requests::{Body, Demand, Reserved, Standing};
use sizing::Sizing;
pub(super) use window::Placement;
use window::TimeWindow;

/// The number of probes in a row that a server must reject before the newest batch tests it.
/// Without that, hours of invalid records would block the valid ones after them.
const REJECTED_PROBES_MAX: u32 = 12;
/// The lowest age at which a known store discards a record that it acknowledges. It is Datadog's;
/// VictoriaLogs does that after 7 days by default.
const DISCARDED_AFTER_HOURS: i64 = 18;
const HOUR_MS: i64 = 60 * 60 * 1000;

pub(super) struct HttpRules {
    pub(super) requests: Requests,
    sizing: Sizing,
    windows: BTreeMap<QueueKey, TimeWindow>,
    /// How many probes of each queue were rejected since an outage, or since the server has
    /// accepted any but the newest batch.
    rejected_probes: BTreeMap<QueueKey, u32>,
    /// Whether a batch must wait if its timestamps are far ahead of an unacknowledged batch. False
    /// for outputs with daily indices, which accept records of any age.
    keeps_order: bool,
    /// Whether the latest batch had old records, or none has been sent yet.
    is_catching_up: bool,
    /// Whether the acknowledgement of old records has yet to cause its warning. Outputs with daily
    /// indices need none.
    may_warn_of_age: bool,
}

impl HttpRules {
    /// Returns `None` unless a connection carries one request at a time.
    pub(super) fn new(settings: &Settings) -> Option<Self> {
        settings.target.scheme.is_serial.then(|| Self {
            requests: Requests::default(),
            sizing: Sizing::new(settings),
            windows: BTreeMap::new(),
            rejected_probes: BTreeMap::new(),
            keeps_order: keeps_order(settings),
            is_catching_up: true,
            may_warn_of_age: settings.target.scheme.dated.is_none(),
        })
    }

    /// Forgets the state of all queues but the `current` ones.
    pub(super) fn retain(&mut self, now: Moment, current: &BTreeMap<QueueKey, Queue>) {
        self.windows.retain(|key, _| current.contains_key(key));
        self.rejected_probes.retain(|key, _| current.contains_key(key));
        self.sizing.forget_idle(now);
    }

    fn window(&mut self, key: &QueueKey) -> &mut TimeWindow {
        self.windows.entry(key.clone()).or_default()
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
        &mut self,
        cx: &mut SenderContext,
        pending: &mut BalancedBatch,
    ) -> Option<BalancedBatch> {
        if !self.keeps_order || pending.is_empty() {
            return None;
        }

        // A sidecar's batch has lines of several files, so its first record need not be its oldest.
        // Reading all times is costly, and is left out while the records are recent.
        let recent_ms = cx.pool.wall_ms() - REORDER_MS_MAX;
        if !pending.is_measured && (self.is_catching_up || pending.span.first_ms < recent_ms) {
            pending.read_span(cx);
            self.is_catching_up = pending.span.first_ms < recent_ms;
        }
        pending.split_off_far(cx)
    }

    pub(super) fn on_sent(&mut self, now: Moment, pending: &BalancedBatch, reserved: &Reserved) {
        self.requests.add(now, pending.queue(), reserved);
        if self.keeps_order && !pending.is_empty() {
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
        if let Some(window) = self.windows.get_mut(pending.queue())
            && !pending.is_empty()
        {
            window.release(pending.position());
        }
    }

    pub(super) fn placement(&self, pending: &BalancedBatch) -> Placement {
        self.windows.get(pending.queue()).map_or(Placement::Anywhere, |it| it.placement(pending))
    }

    pub(super) fn demand(&self, pending: &BalancedBatch, probe: Option<&Probe>) -> Demand {
        let mut demand = self.sizing.demand(pending);
        // With only its first record, it is no further ahead of the oldest batch than necessary.
        if self.keeps_order && probe.is_some_and(|probe| probe.reach == Reach::Next) {
            demand.request_bytes_max = 0;
        }
        demand
    }

    /// Takes a canary batch for `probe`, whose reach is beyond the oldest batch, and sets that
    /// reach to match.
    pub(super) fn canary_batch(
        &mut self,
        cx: &mut SenderContext,
        queue: &mut Queue,
        probe: &mut Probe,
    ) -> Option<Candidate> {
        if self.rejected_probes.get(&probe.queue).is_some_and(|it| *it >= REJECTED_PROBES_MAX) {
            probe.reach = Reach::Newest;
        }
        if !self.keeps_order || probe.reach == Reach::Newest {
            return probes::newest(cx, queue, &probe.queue);
        }

        let window = self.window(&probe.queue);
        canary::choose(cx, queue, window, &probe.queue, &mut probe.reach)
    }

    /// Notes the answer to a batch of `key`, which was a probe if it has a `reach`.
    pub(super) fn count_rejected_probes(
        &mut self,
        key: &QueueKey,
        reach: Option<Reach>,
        answer: &Answer,
    ) {
        match answer {
            Answer::Rejected(it) if reach.is_some() && it.fault != Fault::Unretriable => {
                let count = self.rejected_probes.entry(key.clone()).or_default();
                *count = count.saturating_add(1);
            }
            Answer::Rejected(_) | Answer::Regroup(_) => {}
            Answer::Delivered(_) if reach == Some(Reach::Newest) => {}
            _ => drop(self.rejected_probes.remove(key)),
        }
    }

    /// Learns from the answer to `pending`, which was part of `body`. `is_final` says whether a
    /// rejection that forbids a retry would be final.
    ///
    /// Returns the answer for the retry policy, which is `Regroup` if smaller requests come first.
    pub(super) fn observe(
        &mut self,
        cx: &SenderContext,
        pending: &mut BalancedBatch,
        body: &Body,
        answer: Answer,
        is_final: bool,
    ) -> Answer {
        let must_shrink = self.sizing.record_answer(cx, pending, body, &answer, is_final);
        if must_shrink { Answer::Regroup(usize::MAX) } else { answer }
    }

    /// Warns once if the server has acknowledged `pending`, although it may be too old to be kept.
    pub(super) fn on_acknowledged(
        &mut self,
        cx: &mut SenderContext,
        pending: &BalancedBatch,
        wall_ms: i64,
    ) {
        let is_old = pending.span.first_ms < wall_ms - DISCARDED_AFTER_HOURS * HOUR_MS;
        if is_old && std::mem::take(&mut self.may_warn_of_age) {
            let warning = format!(
                "the destination has acknowledged records that are over {DISCARDED_AFTER_HOURS} \
                 hours old. They count as delivered, but some stores discard old records without \
                 an error; check an export of the store with `logdrive verify -`"
            );
            cx.notices.insert(Notice::OldRecords, warning);
        }
    }
}
