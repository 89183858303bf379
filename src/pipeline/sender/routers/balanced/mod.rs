//! The router for destinations where any server takes any batch.
//!
//! Queues take turns at the connections. A batch is either in flight or waits in its [`Queue`],
//! where it takes nothing from other queues: it counts against no shared limit, and keeps no spool
//! open. While a queue is paused on every server, it sends only *probes*, single batches that test
//! whether a server accepts it again.
//!
//! All logdrive receivers share one series of sequence numbers. They ignore gaps in it and only
//! detect repeats, so a retry keeps its numbers whichever receiver gets it.
//!
//! # Failover
//!
//! Each batch goes to the server with the fewest unacknowledged bytes, weighted by its latency. The
//! router reacts to these events as follows:
//!
//! * A server refuses connections or batches, closes a connection, or violates the protocol: sends
//!   its batches to another server at once. Probes it with one connection, and gives it back its
//!   share at its first acknowledgement.
//! * A server stops responding: sends it nothing new after half of `acknowledgement.deadline`, and
//!   fails over at the deadline.
//! * One connection fails while others to that address work: replaces only that connection.
//! * All hosts that are preferred to a standby fail, or refuse all topics: uses that standby, until
//!   a preferred host acknowledges a batch.
//! * Discovery removes a host: waits for its outstanding acknowledgements, and then disconnects.
//! * A relay waits for its next hop: waits too, since the relay's notices extend the deadline. Can
//!   open up to three times `lanes` connections meanwhile.
//!
//! A connection on which a receiver refuses batches stays open and backs off, because a `leastconn`
//! load balancer would send its replacement to the same receiver. If all connections are refused,
//! the client opens up to four more before it closes any.

mod batch;
mod http;
mod probes;
mod queue;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, VecDeque};

use crate::config::{Settings, SpoolOrder};
use crate::outputs::session::{
    Answer, BatchInfo, Retriable, RetryHint, Room, Scope, SequenceError,
};
use crate::outputs::transmit::Included;
use crate::pipeline::backoff::RETRY;
use crate::pipeline::sender::backlog::selection::{OWN, Selection};
use crate::pipeline::sender::connections::load_balancer::{
    BatchReservation, LaneState, LaneView, Target,
};
use crate::pipeline::sender::context::{Rejection, SenderContext};
use crate::pipeline::sender::options::keeps_order;
use crate::pipeline::sender::payload::{BuildError, Payload};
use crate::pipeline::sender::routers::batch::{Encoding, SendAttempt};
use crate::pipeline::sender::routers::producer::{Idempotence, ProducerIdManager, Sequence};
use crate::pipeline::sender::routers::retry;
use crate::pipeline::sender::routers::retry::breakers::{Attempt, Breakers, Probe, Reach};
use crate::pipeline::sender::routers::retry::{RetryInputs, Verdict};
use crate::primitives::ids::{LaneId, Moment};
use crate::primitives::sort;
use crate::stats::blocked::BlockedQueue;
use crate::storage::spool::{DropReason, QueueKey, Resolution, SendState, SplitProgress};
use batch::BalancedBatch;
use http::{Body, Demand, HttpRules, Placement, Reserved, Standing, synthetic};
use queue::{Candidate, HOLDING_BACKOFFS_MAX, Origin, Queue, Wait};

/// The partition index of every batch. The destinations of this router have no partitions to choose
/// from.
const PARTITION: i32 = 0;

struct InFlight {
    pending: BalancedBatch,
    lane: LaneId,
    attempt: Attempt,
    /// The reach of the attempt if it is a probe.
    probe: Option<Reach>,
    /// The body of its HTTP request, once the attempt has ended.
    body: Option<Body>,
}

/// A summary of the responses from one read of a connection.
#[derive(Default)]
struct ReadSummary {
    /// The number of batches that were in flight on the connection before the sender read these
    /// responses from its socket. Batches that shared a request all get that request's status.
    batches: usize,
    is_overloaded: bool,
    /// Whether the responses suggest that the whole server is failing, not just one topic. If so,
    /// the connection backs off, or is closed after its remaining responses.
    is_failing: bool,
    /// Whether a receiver has refused a batch while other connections to its address are usable.
    /// Only this connection then backs off.
    is_refused: bool,
}

impl ReadSummary {
    /// Starts the summary at the first answer that is read from `lane`.
    fn start(cx: &SenderContext, lane: LaneId) -> Self {
        let view = cx.pool.balancer.lanes().nth(lane.0 as usize);
        let batches = view.map_or(0, |it| it.in_flight_batches);
        Self { batches, ..Self::default() }
    }
}

/// The result of a queue's turn to send a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Sent,
    /// The queue has nothing that it may send now.
    Idle,
    /// The queue has only old records, which `spool.order=fresh_first` sends after all others.
    Yields,
    /// No lane takes this queue's batch, but one may take another queue's.
    Refused,
    /// Every lane is full.
    Full,
}

pub(crate) struct BalancedRouter {
    queues: BTreeMap<QueueKey, Queue>,
    in_flight: HashMap<u64, InFlight>,
    http: Option<HttpRules>,
    breakers: Breakers,
    /// The probes that are due but not sent yet.
    probes: Vec<Probe>,
    read_summary: Option<ReadSummary>,
    pub(crate) producer: ProducerIdManager,
    next_sequence: Option<Sequence>,
    keeps_order: bool,
    /// Whether the latest attempt, of any queue, has failed.
    has_just_failed: bool,
}

/// Methods that choose the next batch.
impl BalancedRouter {
    pub(crate) fn new(settings: &Settings, seed: u64) -> Self {
        let scheme = settings.target.scheme;
        let is_ordered = scheme.is_serial && settings.spool.order == SpoolOrder::Strict;
        Self {
            queues: BTreeMap::new(),
            in_flight: HashMap::new(),
            http: HttpRules::new(settings),
            breakers: Breakers::new(settings, is_ordered, seed),
            probes: Vec::new(),
            read_summary: None,
            producer: ProducerIdManager::new(settings),
            next_sequence: None,
            keeps_order: keeps_order(settings),
            has_just_failed: false,
        }
    }

    /// Sends batches until the lanes are full or nothing is left.
    pub(crate) fn dispatch(&mut self, cx: &mut SenderContext) {
        self.update_queues(cx);
        self.probes = self.breakers.poll_probes(cx.now, |it| self.in_flight.contains_key(&it));

        let mut keys = Vec::from_iter(self.queues.keys().cloned());
        // Of a topic's days, the newest is the least likely to be blocked.
        sort::by_key(&mut keys, |key| {
            (self.queues[key].last_token, key.topic.clone(), Reverse(key.class))
        });

        let yielding = self.take_turns(cx, keys.into(), false);
        self.take_turns(cx, yielding, true);

        // An overdue retry waits for a lane, and a free lane wakes the loop anyway.
        let retries = self.queues.values().filter_map(|queue| queue.poll_timeout(cx.now));
        if let Some(at) = retries.chain(self.breakers.poll_timeout(cx.now)).min() {
            cx.wake_by(at);
        }
    }

    pub(crate) fn end_backoff(&mut self, now: Moment) {
        self.breakers.end_backoff(now);
    }

    /// Adds the backlog's new queues, and removes those that it no longer has.
    fn update_queues(&mut self, cx: &mut SenderContext) {
        let keys = cx.backlog.keys();
        let is_gone =
            |key: &QueueKey, queue: &mut Queue| queue.in_flight == 0 && !keys.contains(key);
        for (_, queue) in self.queues.extract_if(.., is_gone) {
            // Their records were evicted, or are in a reopened spool that is not indexed yet.
            for pending in queue.into_waiting() {
                cx.backlog.requeue(&pending.batch.selection);
            }
        }

        if let Some(http) = &mut self.http {
            http.retain(cx.now, &self.queues);
        }

        for key in keys {
            if let Some(watermarks) = &mut cx.watermark_topic {
                watermarks.add_log_topic(&key.topic);
            }
            self.queue(&key);
        }
    }

    /// Lets the queues send one batch each, again and again. Returns the queues that have yielded,
    /// which they do unless `is_last_round` is set.
    fn take_turns(
        &mut self,
        cx: &mut SenderContext,
        mut keys: VecDeque<QueueKey>,
        is_last_round: bool,
    ) -> VecDeque<QueueKey> {
        let mut yielding = VecDeque::new();
        let mut has_sent = false;
        let mut needs_lanes = false;

        while let Some(key) = keys.pop_front() {
            let turn = self.take_turn(cx, &key, is_last_round);
            if matches!(turn, Turn::Refused | Turn::Full) {
                let may_delay = self.http.as_ref().is_some_and(|it| it.requests.may_delay(&key));
                let is_delayed = may_delay && !self.queues[&key].is_failing();
                let has_backlog = has_sent && !self.is_blocked(cx, &key);
                needs_lanes |= is_delayed || has_backlog;
            }

            match turn {
                Turn::Sent => {
                    has_sent = true;
                    keys.push_back(key);
                }
                Turn::Yields => yielding.push_back(key),
                Turn::Idle | Turn::Refused => {}
                Turn::Full => {
                    yielding.clear();
                    break;
                }
            }
        }

        if needs_lanes {
            cx.pool.scale_out(cx.now);
        }
        yielding
    }

    fn take_turn(&mut self, cx: &mut SenderContext, key: &QueueKey, is_last_round: bool) -> Turn {
        if self.is_blocked(cx, key) {
            return self.send_probe(cx, key);
        }

        // Retries go first, except after a failure. A new connection carries one batch until it
        // succeeds, and that must not always be a batch that makes the server disconnect.
        let mut result = Turn::Idle;
        for sends_retry in [!self.has_just_failed, self.has_just_failed] {
            let turn = if sends_retry {
                self.send_retry(cx, key)
            } else {
                self.send_next(cx, key, is_last_round)
            };
            match turn {
                Turn::Sent | Turn::Full => return turn,
                Turn::Yields | Turn::Refused => result = turn,
                Turn::Idle => {}
            }
        }
        result
    }

    fn is_blocked(&self, cx: &SenderContext, key: &QueueKey) -> bool {
        let connected = cx.pool.connections().filter(|connection| connection.is_open);
        self.breakers.is_blocked(key, connected.map(|connection| connection.target))
    }

    /// Sends a batch whose backoff has ended.
    fn send_retry(&mut self, cx: &mut SenderContext, key: &QueueKey) -> Turn {
        let queue = self.queue(key);
        let Some(pending) = queue.take_due(cx.now) else { return Turn::Idle };
        if queue.is_ahead(&mut cx.backlog, key, pending.position()) {
            queue.push(pending, Wait::Due);
            return Turn::Idle;
        }
        self.send(cx, Candidate { pending, origin: Origin::Queue(Wait::Due) }, None)
    }

    /// Sends the queue's oldest ready batch, or its next records in the backlog.
    fn send_next(&mut self, cx: &mut SenderContext, key: &QueueKey, is_last_round: bool) -> Turn {
        let queue = self.queue(key);
        let ready = queue.oldest_ready().filter(|it| !queue.is_ahead(&mut cx.backlog, key, *it));
        if let Some(pending) = ready.and_then(|it| queue.take_ready(it)) {
            return self.send(cx, Candidate { pending, origin: Origin::Queue(Wait::Ready) }, None);
        }

        if queue.is_full() {
            return Turn::Idle;
        }

        let Some(offer) = cx.backlog.peek(key) else { return Turn::Idle };
        if offer.is_out_of_turn && !is_last_round {
            return Turn::Yields;
        }

        let candidate = probes::acquire(cx, &offer);
        let turn = self.send(cx, candidate, None);
        if turn == Turn::Sent {
            cx.backlog.advance(&offer);
        }
        turn
    }

    /// Sends a due probe of a queue that is paused on all servers. A queue that still has a working
    /// server keeps sending instead, and `send` diverts one of its batches as the probe.
    fn send_probe(&mut self, cx: &mut SenderContext, key: &QueueKey) -> Turn {
        let queue = self.queue(key);
        while let Some(pending) = queue.take_due(cx.now) {
            queue.push(pending, Wait::Ready);
        }

        while let Some(mut probe) = self.take_probe(key) {
            let turn = if probe.reach == Reach::Synthetic {
                self.send_synthetic(cx, &probe)
            } else {
                let Some(candidate) = self.choose_probe(cx, &mut probe) else { continue };
                self.send(cx, candidate, Some(&probe))
            };
            match turn {
                turn @ (Turn::Sent | Turn::Full) => return turn,
                Turn::Idle | Turn::Yields | Turn::Refused => {}
            }
        }
        Turn::Idle
    }

    fn take_probe(&mut self, key: &QueueKey) -> Option<Probe> {
        let index = self.probes.iter().position(|probe| probe.queue == *key)?;
        Some(self.probes.swap_remove(index))
    }

    /// Chooses the batch that tests whether a server accepts a queue again, and sets the reach of
    /// `probe` to match.
    fn choose_probe(&mut self, cx: &mut SenderContext, probe: &mut Probe) -> Option<Candidate> {
        let is_idle = |lane: LaneView| {
            lane.target == Some(probe.server)
                && lane.state == LaneState::Ready
                && lane.in_flight_batches == 0
        };
        if !cx.pool.balancer.lanes().any(is_idle) && self.http.is_some() {
            return None;
        }

        let queue = self.queues.get_mut(&probe.queue)?;
        let canary = match &mut self.http {
            _ if probe.reach == Reach::Oldest => None,
            Some(http) => http.canary_batch(cx, queue, probe),
            None => probes::newest(cx, queue, &probe.queue),
        };

        if canary.is_some() {
            return canary;
        }
        probe.reach = Reach::Oldest;
        probes::oldest(cx, queue, &probe.queue)
    }

    fn queue(&mut self, key: &QueueKey) -> &mut Queue {
        self.queues.entry(key.clone()).or_insert_with(|| Queue::new(self.keeps_order))
    }

    fn enqueue(&mut self, cx: &mut SenderContext, mut pending: BalancedBatch, wait: Wait) {
        if pending.is_empty() {
            return;
        }
        if let Some(http) = &mut self.http {
            http.on_enqueued(cx, &mut pending);
        }
        pending.suspend(&mut cx.backlog);
        self.queue(pending.queue()).push(pending, wait);
    }
}

/// Methods that send a batch.
impl BalancedRouter {
    /// Sends a batch if a lane has room for it, and otherwise returns it to its origin. If `probe`
    /// is set, the batch goes only to the server that it names.
    fn send(
        &mut self,
        cx: &mut SenderContext,
        candidate: Candidate,
        probe: Option<&Probe>,
    ) -> Turn {
        let Candidate { mut pending, origin } = candidate;
        let key = pending.queue().clone();

        if let Some(http) = &mut self.http {
            http.release(&pending);
        }
        if pending.resume(&mut cx.backlog).is_err() {
            self.put_back(cx, pending, origin);
            return Turn::Idle;
        }
        if pending.is_empty() {
            // A probe that was not sent is still due.
            cx.wake_by(cx.now);
            return Turn::Sent;
        }

        // A queue that still works elsewhere tests a paused server with an ordinary batch.
        if probe.is_none()
            && let Some(due) = self.take_probe(&key)
            && let diverted = (Probe { reach: Reach::Oldest, ..due })
            && let Ok(reserved) = self.reserve(cx, &pending, Some(&diverted))
        {
            self.transmit(cx, pending, &reserved, Some(&diverted));
            return Turn::Sent;
        }

        match self.reserve(cx, &pending, probe) {
            Ok(reserved) => {
                self.transmit(cx, pending, &reserved, probe);
                Turn::Sent
            }
            Err(turn) => {
                self.put_back(cx, pending, origin);
                turn
            }
        }
    }

    fn send_synthetic(&mut self, cx: &mut SenderContext, probe: &Probe) -> Turn {
        let pending = BalancedBatch::empty(probe.queue.clone());
        match self.reserve(cx, &pending, Some(probe)) {
            Ok(reserved) => {
                self.transmit(cx, pending, &reserved, Some(probe));
                Turn::Sent
            }
            Err(turn) => turn,
        }
    }

    fn put_back(&mut self, cx: &mut SenderContext, pending: BalancedBatch, origin: Origin) {
        match origin {
            Origin::Backlog => cx.backlog.give_back(&pending.batch.selection),
            Origin::Queue(wait) => self.enqueue(cx, pending, wait),
        }
    }

    fn standing(&self, cx: &SenderContext, key: &QueueKey, is_probe: bool) -> Standing {
        if is_probe && !self.is_blocked(cx, key) {
            Standing::Untested
        } else if is_probe || self.queues[key].is_failing() {
            Standing::Failing
        } else if self.breakers.is_flowing(key) {
            Standing::Working
        } else {
            Standing::Untested
        }
    }

    /// Reserves room for a batch on a connection, or returns why there is none.
    fn reserve(
        &self,
        cx: &mut SenderContext,
        pending: &BalancedBatch,
        probe: Option<&Probe>,
    ) -> Result<Reserved, Turn> {
        let key = pending.queue();
        if pending.sequence.is_none() && self.producer.state == Idempotence::Pending {
            return Err(Turn::Refused);
        }

        let http = self.http.as_ref();
        let joins = match http.map_or(Placement::Anywhere, |it| it.placement(pending)) {
            _ if probe.is_some_and(|probe| probe.reach != Reach::Oldest) => None,
            Placement::Anywhere => None,
            Placement::Joining(lane) => Some(lane),
            Placement::Nowhere => return Err(Turn::Refused),
        };

        let queue_max = if probe.is_some() { 1 } else { self.breakers.batches_max(key) };
        let batches_max = queue_max.min(pending.batches_max);
        let bytes = pending.bytes();
        let info = BatchInfo { topic: &key.topic, partition: PARTITION, bytes, batches_max };
        let demand = http.map_or(Demand::NONE, |it| it.demand(pending, probe));
        let standing = self.standing(cx, key, probe.is_some());

        let lanes = cx.pool.connections().filter(|connection| connection.is_open).count();
        let now = cx.now;
        let allows = |lane: LaneId, server: Target| {
            let is_open = match probe {
                Some(probe) => probe.server == server,
                None => {
                    !self.breakers.is_paused(key, server) && !self.breakers.is_throttled(server)
                }
            };
            let is_in_use = || self.breakers.is_in_use(now, server);
            let has_room = |http: &HttpRules| {
                http.requests.has_room(lane, demand)
                    && http.requests.admits(lane, server, key, standing, lanes, is_in_use)
            };
            is_open && http.is_none_or(has_room)
        };

        let reservation = cx.reservation(bytes);
        if let Some((lane, server)) = cx.pool.assign(now, reservation, &info, joins, allows) {
            let token = reservation.token;
            return Ok(Reserved { lane, server, token, standing, batches_max, demand });
        }

        // The lanes are full only if they would take no other batch either.
        let other = BatchInfo { batches_max: usize::MAX, ..info };
        let rooms = [Room::Free, Room::Joins, Room::OtherTopic];
        if joins.is_some() || rooms.into_iter().any(|room| cx.pool.has_room(&other, room)) {
            Err(Turn::Refused)
        } else {
            Err(Turn::Full)
        }
    }

    fn transmit(
        &mut self,
        cx: &mut SenderContext,
        mut pending: BalancedBatch,
        reserved: &Reserved,
        probe: Option<&Probe>,
    ) {
        let Reserved { lane, server, token, batches_max, demand, .. } = *reserved;
        let key = pending.queue().clone();

        if let Some(rest) = self.http.as_mut().and_then(|it| it.split_off_far(cx, &mut pending)) {
            self.enqueue_rest(cx, rest);
        }

        let Some(payload) = build(cx, &mut pending) else {
            cx.pool.handle_returned(cx.now, lane, token);
            return self.enqueue(cx, pending, Wait::Until(cx.now.after(RETRY.shortest)));
        };
        self.number_batch(cx, &mut pending, &payload);

        if let Some(probe) = probe {
            self.breakers.record_probe(cx.now, probe, token);
        }

        let bytes = if self.http.is_some() { pending.bytes() } else { payload.bytes() };
        let info = BatchInfo { topic: &key.topic, partition: PARTITION, bytes, batches_max };
        pending.batch.request_bytes_max = demand.request_bytes_max;
        cx.transmit(
            SendAttempt { lane, token },
            &mut pending.batch,
            payload,
            pending.sequence,
            info,
        );
        if let Some(http) = &mut self.http {
            http.on_sent(cx.now, &pending, reserved);
        }

        let queue = self.queue(&key);
        queue.in_flight += 1;
        queue.last_token = token;
        let attempt = self.breakers.start_attempt(cx.now, server);
        let probe = probe.map(|probe| probe.reach);
        self.in_flight.insert(token, InFlight { pending, lane, attempt, probe, body: None });
    }

    /// Notes the `part` of a batch that its request has taken. The other records wait in the queue.
    pub(crate) fn handle_included(&mut self, cx: &mut SenderContext, token: u64, part: Included) {
        let Some(InFlight { pending, lane, attempt, .. }) = self.in_flight.get_mut(&token) else {
            return;
        };

        let mut rest = None;
        if part.records < pending.batch.selection.record_count() {
            let seen = self.breakers.observations(pending.queue(), attempt.server);
            pending.batch.retry.suspicion.handle_cut(&seen);
            rest = Some(pending.split_off(part.records));
            pending.measure(cx);
            let bytes = pending.bytes() as u32;
            let records = part.records;
            cx.pool.balancer.resize(*lane, BatchReservation { token, bytes, records });
        }

        if let Some(http) = &mut self.http {
            http.on_included(cx.now, *lane, pending, part);
        }

        let Some(mut rest) = rest else { return };
        // These records were not part of the attempt.
        rest.batch.attempts -= 1;
        self.enqueue_rest(cx, rest);
        cx.pool.scale_out(cx.now);
    }

    /// Queues the records that were cut off a batch.
    fn enqueue_rest(&mut self, cx: &mut SenderContext, rest: BalancedBatch) {
        if cx.is_returned(&rest.batch.selection) {
            cx.backlog.mailbox().losses().causes.tie(rest.entry.records());
        }
        self.enqueue(cx, rest, Wait::Ready);
    }

    /// Assigns a batch its sequence number, or reuses the one that an earlier process saved.
    ///
    /// If the batch is an unchanged spool frame, the number is saved with that frame, so that a
    /// retry after a crash uses the same number and the server recognizes it. For part of a frame
    /// nothing is saved; readers detect such duplicates by instance ID and record number.
    fn number_batch(
        &mut self,
        cx: &mut SenderContext,
        pending: &mut BalancedBatch,
        payload: &Payload,
    ) {
        let is_numbered = cx.settings.target.scheme.is_numbered;
        let is_first = pending.batch.attempts == 0;
        if pending.sequence.is_some() || (!is_numbered && !is_first) {
            return;
        }

        let records = pending.batch.selection.record_count();
        let spool = pending.batch.selection.spool;
        let frame = match payload {
            Payload::Stored(frame) if frame.record_count() == records => Some(frame),
            _ => None,
        };
        if is_numbered
            && is_first
            && spool != OWN
            && let Some(saved) = frame.and_then(|it| it.send_state()).filter(is_for_receivers)
        {
            let SendState { producer_id, epoch, base_sequence: next, .. } = saved;
            pending.sequence = Some(Sequence { producer_id, epoch, next });
            return;
        }

        pending.sequence = self.assign(records);
        let Sequence { producer_id, epoch, next } = pending.sequence.unwrap_or(Sequence::NONE);
        let send_state =
            SendState { producer_id, epoch, base_sequence: next, ..SendState::default() };
        if let Some((frame, reader)) = frame.zip(cx.backlog.reader(spool)) {
            // The frame was unresolved when it was loaded a moment ago.
            let _still_pending = reader.save_send_state(frame, &send_state);
        }
    }

    fn assign(&mut self, records: u32) -> Option<Sequence> {
        let Idempotence::Enabled(producer) = self.producer.state else { return None };

        let current = self.next_sequence.filter(|it| it.producer_id == producer.id);
        let mut sequence = current.unwrap_or(Sequence::first(producer));
        if sequence.after(records).is_none() {
            let Some(next_epoch) = sequence.next_epoch() else {
                self.producer.replace(None);
                return None;
            };
            sequence = next_epoch;
        }

        self.next_sequence = sequence.after(records);
        Some(sequence)
    }
}

/// Builds the bytes of a batch, or of a synthetic probe if it is empty. Returns `None` if the spool
/// is unavailable, or if the records are unreadable and were therefore dropped.
fn build(cx: &mut SenderContext, pending: &mut BalancedBatch) -> Option<Payload> {
    if pending.is_empty() {
        return synthetic::payload(&cx.settings, cx.pool.wall_ms());
    }

    let batch = &mut pending.batch;
    let built = if cx.settings.target.scheme.is_serial {
        cx.payloads.enclose(&mut cx.backlog, &batch.selection)
    } else {
        cx.payloads.build(&mut cx.backlog, &batch.selection, batch.encoding, &[])
    };

    match built {
        Ok(payload) => Some(payload),
        Err(BuildError::Unavailable) => None,
        Err(BuildError::Range(_)) => {
            cx.settle(batch.selection.take(), None, Resolution::Dropped(DropReason::Unreadable));
            None
        }
    }
}

/// Whether the sequence number that is saved with a spool frame can be reused for a logdrive
/// receiver. It cannot if it was assigned for a Kafka cluster, or if the frame was sent in parts.
fn is_for_receivers(send_state: &SendState) -> bool {
    send_state.producer_id >= 0
        && send_state.partition == PARTITION
        && !send_state.cluster_topic.has_cluster()
        && send_state.part == SplitProgress::default()
}

/// Methods that handle responses and lost connections.
impl BalancedRouter {
    fn finish_attempt(&mut self, token: u64) -> Option<InFlight> {
        let mut flight = self.in_flight.remove(&token)?;
        if let Some(http) = &mut self.http {
            flight.body = http.requests.remove(flight.lane);
            http.release(&flight.pending);
        }
        self.queue(flight.pending.queue()).in_flight -= 1;
        Some(flight)
    }

    pub(crate) fn handle_answer(&mut self, cx: &mut SenderContext, token: u64, answer: Answer) {
        let Some(mut flight) = self.finish_attempt(token) else { return };
        let lane = flight.lane;
        let server = flight.attempt.server;
        let key = flight.pending.queue().clone();

        let mut summary = self.read_summary.take().unwrap_or_else(|| ReadSummary::start(cx, lane));
        cx.report_answer(lane, &flight.pending.batch, &answer);

        let reason = answer.reason().map(str::to_owned);
        let is_regroup = matches!(answer, Answer::Regroup(_));
        let is_of_server = matches!(&answer, Answer::Retriable(it) if it.scope == Scope::Server);
        // Behind a load balancer, other connections may lead to receivers that have no problem.
        let blames_lane = cx.settings.target.scheme.is_numbered
            && is_of_server
            && !self.breakers.is_paused(&key, server)
            && cx.pool.balancer.has_usable_sibling(lane);
        let verdict = self.decide(cx, &mut flight, answer, summary.batches, blames_lane);

        let is_acknowledged = verdict.is_acknowledged();
        summary.is_overloaded |= verdict.is_overloaded();
        self.update_connection(cx, &flight, token, &verdict);
        if is_regroup {
            // The batch was not sent, so the next attempt does not count as a retry.
            if flight.pending.batch.attempts == 1 {
                flight.pending.batch.attempts = 0;
            }
            summary.batches -= 1;
            cx.pool.scale_out(cx.now);
        }

        let is_paused = self.breakers.is_paused(&key, server);
        self.apply(cx, flight.pending, verdict, is_paused);

        // The queue keeps the reason for which it is blocked, and the time when that began.
        let queue = self.queue(&key);
        if is_acknowledged && !queue.is_full() {
            queue.failure = None;
        } else if let Some(reason) = reason
            && (is_paused || queue.is_full())
        {
            let since = queue.failure.take().map_or(cx.now, |(since, _)| since);
            queue.failure = Some((since, reason));
        }

        // A standby also replaces a server that refuses every topic.
        let fails_over = || cx.pool.hosts.has_standby() && !self.breakers.is_in_use(cx.now, server);
        summary.is_failing |= is_paused && (is_of_server || fails_over());
        summary.is_refused |= blames_lane;
        self.read_summary = Some(summary);
    }

    /// Asks the retry policy for its verdict on an attempt that was one of `request_batches` in its
    /// request. The circuit breakers observe the answer, unless only the lane is to blame.
    fn decide(
        &mut self,
        cx: &mut SenderContext,
        flight: &mut InFlight,
        mut answer: Answer,
        request_batches: usize,
        blames_lane: bool,
    ) -> Verdict {
        let InFlight { pending, attempt, probe, body, .. } = flight;
        // The failures of one server neither drop records nor limit requests while another works.
        let is_aside = probe.is_some() && self.breakers.is_flowing(pending.queue());
        let is_final = !is_aside && self.breakers.is_final(pending.queue(), *attempt);
        if let Some(http) = &mut self.http {
            http.count_rejected_probes(pending.queue(), *probe, &answer);
            if let Some(body) = body.as_ref().filter(|_| !is_aside) {
                answer = http.observe(cx, pending, body, answer, is_final);
            }
        }
        pending.was_far_probe |= *probe == Some(Reach::Next);

        let key = pending.queue().clone();
        let is_numbered = cx.settings.target.scheme.is_numbered;
        let may_divide = match answer {
            Answer::Rejected(_) | Answer::Itemized(_) => true,
            Answer::Retriable(_) => !is_numbered,
            _ => false,
        };
        let inputs = RetryInputs {
            is_numbered,
            is_divisible: may_divide && pending.is_divisible(cx),
            is_in_doubt: false,
            is_returned: cx.is_returned(&pending.batch.selection),
            is_probe: probe.is_some(),
            is_final,
            request_batches,
            seen: self.breakers.observations(&key, attempt.server),
            breaker_backoff: Some(self.breakers.backoff_limits()),
            wall_ms: cx.pool.wall_ms(),
        };

        let observation = retry::observe(&pending.batch, &answer, &inputs);
        if !blames_lane {
            self.breakers.observe(cx.now, &key, *attempt, observation);
        }
        if let Answer::Retriable(retriable) = &answer {
            pending.is_in_doubt |= retriable.may_be_stored;
            let server = attempt.server;
            let pause =
                self.breakers.observe_retry_after(cx.now, &key, server, retriable, inputs.wall_ms);
            cx.throttled_ms += pause.as_millis() as u64;
        }

        let verdict = cx.decide_with(&mut pending.batch, answer, &inputs);
        self.has_just_failed = !verdict.is_acknowledged();
        self.queue(&key).has_failed = !verdict.is_acknowledged();
        if verdict.is_acknowledged()
            && let Some(http) = &mut self.http
        {
            http.on_acknowledged(cx, pending, inputs.wall_ms);
        }
        verdict
    }

    /// Applies what a verdict means for the connection and the producer ID.
    fn update_connection(
        &mut self,
        cx: &mut SenderContext,
        flight: &InFlight,
        token: u64,
        verdict: &Verdict,
    ) {
        let lane = flight.lane;
        if verdict.is_acknowledged() {
            cx.pool.handle_acknowledged(cx.now, lane, token);
        } else {
            cx.pool.handle_returned(cx.now, lane, token);
        }

        match verdict {
            Verdict::Delivered(_) => self.producer.handle_written(cx.now),
            Verdict::Retry(_, retriable) if retriable.hint == RetryHint::Reconnect => {
                cx.pool.close(cx.now, lane, true);
            }
            Verdict::Renumber(cause) => {
                match cause {
                    SequenceError::OutOfOrder | SequenceError::Forgotten => {}
                    SequenceError::Producer => {
                        self.producer.replace(flight.pending.sequence.map(|it| it.producer_id));
                    }
                    SequenceError::Forbidden | SequenceError::Topic => {
                        self.producer.handle_denied(cx.now, cause.text().to_owned());
                    }
                }
                cx.pool.close(cx.now, lane, false);
            }
            _ => {}
        }
    }

    /// Applies a verdict to the records. `is_paused` says whether their queue is paused on the
    /// server.
    fn apply(
        &mut self,
        cx: &mut SenderContext,
        mut pending: BalancedBatch,
        verdict: Verdict,
        is_paused: bool,
    ) {
        let selection = &mut pending.batch.selection;
        let mut wait = Wait::Ready;

        match verdict {
            Verdict::Delivered(_) => cx.settle(selection.take(), None, Resolution::Delivered),
            Verdict::Unconfirmed => cx.settle(selection.take(), None, Resolution::Unconfirmed),
            Verdict::Partial(rejected) => {
                // The last records stand for the rejected ones, so that the totals are right.
                let unnamed =
                    selection.split_off(selection.record_count().saturating_sub(rejected));
                cx.settle(selection.take(), None, Resolution::Delivered);
                reject(cx, unnamed, DropReason::Rejected, Vec::new());
            }
            Verdict::Retry(pause, _) => {
                if pending.backoffs < HOLDING_BACKOFFS_MAX {
                    if is_paused {
                        pending.backoffs = 0;
                    } else if !pause.is_zero() {
                        pending.backoffs += 1;
                    }
                }
                if !pause.is_zero() {
                    wait = Wait::Until(cx.now.after(pause));
                }
            }
            Verdict::Regroup(batches_max) => {
                pending.batches_max = pending.batches_max.min(batches_max)
            }
            Verdict::Rewrite(encoding) => pending.batch.encoding = encoding,
            Verdict::Split(cuts) => {
                if !cx.settings.target.scheme.is_numbered {
                    // A request has one status, so each part needs its own.
                    pending.batches_max = 1;
                }
                for cut in cuts.into_iter().rev() {
                    let part = pending.split_off(cut);
                    self.enqueue(cx, part, Wait::Ready);
                }
            }
            Verdict::Divide(parts) => {
                for (records, verdict) in parts {
                    self.apply(cx, pending.extract(&records), verdict, is_paused);
                }
            }
            Verdict::Reject(reason, records) => {
                let rejected = selection.extract(|record| records.contains_key(&record));
                reject(cx, rejected, reason, records.into_values().collect());
                // A sequence number belongs to one record, or a receiver would take others for
                // duplicates.
                pending.sequence = None;
            }
            Verdict::Renumber(cause) => {
                pending.sequence = None;
                if matches!(cause, SequenceError::Forbidden | SequenceError::Topic) {
                    // The codecs may have been refused only because the batch was numbered.
                    cx.payloads.refused_codecs.clear();
                    pending.batch.encoding = Encoding::default();
                }
            }
        }

        self.enqueue(cx, pending, wait);
    }

    pub(crate) fn awaits_answers(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Returns whether `server` keeps responding with errors, and accepts no records.
    pub(crate) fn is_refused_by(&self, now: Moment, server: Target) -> bool {
        self.breakers.refuses_all(now, server)
    }

    /// Pauses, drains or throttles a connection as needed, once its responses have been handled.
    pub(crate) fn finish_read(&mut self, cx: &mut SenderContext, lane: LaneId) {
        let Some(summary) = self.read_summary.take() else { return };
        let ReadSummary { is_overloaded, is_failing, is_refused, .. } = summary;

        if is_failing && let Some(server) = cx.pool.connection(lane).map(|it| it.target) {
            let refuses_all = !self.breakers.is_in_use(cx.now, server);
            if refuses_all && cx.pool.has_alternative(server) {
                cx.pool.balancer.abandon(cx.now, lane);
            } else if refuses_all && cx.settings.target.scheme.is_numbered {
                cx.pool.balancer.handle_refused(cx.now, lane);
            } else {
                // Behind a load balancer, a new connection may reach another server.
                cx.pool.balancer.drain(cx.now, lane);
            }
        } else if is_refused {
            cx.pool.balancer.handle_refused(cx.now, lane);
        }

        if is_overloaded || is_failing {
            cx.pool.balancer.throttle(cx.now);
        }
    }

    /// Handles attempts whose connections closed without a response.
    pub(crate) fn handle_lost(&mut self, cx: &mut SenderContext, tokens: &[u64]) {
        let mut flights = Vec::new();
        for token in tokens {
            flights.extend(self.finish_attempt(*token));
        }

        let mut batches: HashMap<LaneId, usize> = HashMap::new();
        for flight in &flights {
            *batches.entry(flight.lane).or_default() += 1;
        }

        for mut flight in flights {
            flight.pending.batch.losses += 1;
            flight.pending.is_in_doubt = true;
            if cx.settings.target.scheme.is_numbered {
                // A lost connection never drops a batch with sequence numbers.
                self.enqueue(cx, flight.pending, Wait::Ready);
                continue;
            }

            let server = flight.attempt.server;
            let reason = cx.pool.last_failure(&cx.pool.label(server)).unwrap_or_default();
            let answer =
                Answer::Retriable(Retriable::new(RetryHint::Reconnect, Scope::Server, reason));
            let request_batches = batches[&flight.lane];
            let verdict = self.decide(cx, &mut flight, answer, request_batches, false);
            let is_paused = self.breakers.is_paused(flight.pending.queue(), server);
            self.apply(cx, flight.pending, verdict, is_paused);
        }
    }

    /// Returns the blocked queues, each with the cause and duration of its failure.
    pub(crate) fn blocked(&self, cx: &SenderContext) -> Vec<BlockedQueue> {
        let mut blocked = Vec::new();
        for (key, queue) in &self.queues {
            let Some((since, cause)) = &queue.failure else { continue };
            blocked.push(BlockedQueue {
                topic: key.topic.to_string(),
                partition: None,
                cause: cause.clone(),
                blocked_for: cx.now.since(*since),
                is_slow_leader: false,
            });
        }
        blocked
    }
}

/// Queues rejected records to be saved as dead letters and dropped. `reasons` has the server's
/// message for each.
fn reject(cx: &mut SenderContext, records: Selection, reason: DropReason, reasons: Vec<String>) {
    cx.reject(records, reason, Rejection { partition: PARTITION, reasons });
}
