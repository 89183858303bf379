//! The router for destinations where any server takes any batch.
//!
//! Each batch holds the records of one spool frame. It is in exactly one place: ready in its queue,
//! backing off, or in flight. While a queue is paused on every server, the router reads from it
//! only to send *probes*, single batches that test whether a server accepts the queue again.
//!
//! All logdrive receivers share one series of sequence numbers. They ignore gaps in it and only
//! detect repeats, so a retry keeps its numbers whichever receiver gets it.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use crate::batch::HEADER_BYTES;
use crate::config::{Settings, SpoolOrder};
use crate::outputs::session::{Answer, BatchInfo, RetryHint, Room, Scope, SequenceError};
use crate::primitives::ids::{LaneId, Moment};
use crate::sender::backlog::Offer;
use crate::sender::backoff::RETRY;
use crate::sender::batch::{Encoding, PendingBatch};
use crate::sender::context::{Context, Rejection};
use crate::sender::load_balancer::{LaneState, LaneView, Target};
use crate::sender::options::keeps_order;
use crate::sender::payload::{BuildError, Payload};
use crate::sender::producer::{Idempotence, ProducerIdManager, Sequence};
use crate::sender::retry::Verdict;
use crate::sender::retry::breakers::{Attempt, Breakers, Probe};
use crate::sender::retry::unnumbered::{AttemptOutcome, Evaluation, RetryHistory};
use crate::sender::selection::{OWN, Position, Selection};
use crate::spool::{DropReason, Entry, QueueKey, Resolution, SendState, SplitProgress};
use crate::stats::blocked::BlockedQueue;

/// The partition index of every batch. The destinations of this router have no partitions to choose
/// from.
const PARTITION: i32 = 0;
/// The number of batches in backoff at which the router stops reading from the backlog.
const DELAYED_MAX: usize = 1 << 14;
/// The maximum number of batches that a queue collects for retry while its circuit breaker pauses
/// it. Each test of the server can read another batch from the spool. At this limit, the tests
/// reuse the collected batches instead, which bounds their memory.
const PROBED_MAX: usize = 1024;
/// With `spool.order=strict`, the most by which a batch's timestamps may be ahead of an older batch
/// that is still unacknowledged, in milliseconds. Loki refuses records that are more than an hour
/// older than the newest record of the same Loki stream.
const REORDER_MS_MAX: i64 = 10 * 60 * 1000;
/// The number of failures after which a batch stops holding back much newer batches (see
/// `REORDER_MS_MAX`), so that one bad batch cannot stall its queue. Failures do not count while a
/// circuit breaker pauses the whole queue.
const HOLDING_FAILURES_MAX: u32 = 4;

/// A batch that the router has taken from the spool for sending, and the history of its attempts.
struct BalancedBatch {
    batch: PendingBatch,
    /// The batch's original position in the backlog. Batches are sent in this order.
    position: Position,
    entry: Entry,
    history: RetryHistory,
    is_divisible: Option<bool>,
    sequence: Option<Sequence>,
    /// The number of failures that are specific to this batch, as opposed to an outage or overload
    /// of the server. At [`HOLDING_FAILURES_MAX`], newer batches may overtake this one without
    /// limit.
    own_failures: u32,
}

impl BalancedBatch {
    fn new(batch: PendingBatch, entry: Entry) -> Self {
        let (position, history) = (batch.selection.position(), RetryHistory::default());
        Self {
            batch,
            position,
            entry,
            history,
            is_divisible: None,
            sequence: None,
            own_failures: 0,
        }
    }

    fn is_divisible(&mut self, cx: &mut Context) -> bool {
        *self.is_divisible.get_or_insert_with(|| cx.is_divisible(&self.batch.selection))
    }
}

struct InFlight {
    pending: BalancedBatch,
    lane: LaneId,
    attempt: Attempt,
}

#[derive(Default)]
struct Queue {
    ready: BTreeMap<Position, BalancedBatch>,
    /// The number of this queue's batches that are in flight or backing off.
    outstanding: usize,
    /// The unacknowledged batches that limit reordering: a batch whose timestamps are more than
    /// [`REORDER_MS_MAX`] newer may not overtake them. Each value is the batch's first timestamp in
    /// milliseconds, and its lane if it is in flight.
    holding: BTreeMap<Position, (i64, Option<LaneId>)>,
    /// When the queue began to fail, and the latest error.
    failure: Option<(Moment, String)>,
    /// Whether the queue is working off the records that piled up while its circuit breaker paused
    /// it. The oldest records normally go first, so this queue would starve the others. It
    /// therefore may not send twice in a row while another queue has a batch to send.
    is_catching_up: bool,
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

/// Why a batch could not be sent now, which determines whether other batches are worth trying.
#[derive(PartialEq, Eq)]
enum NoRoom {
    /// The queue of the unsent batch cannot send now, but other queues may be able to.
    Queue,
    /// All batches must wait, because every lane is full.
    All,
}

pub(super) struct BalancedRouter {
    queues: BTreeMap<QueueKey, Queue>,
    /// Batches that are backing off, ordered by the time of their retry.
    delayed: BTreeMap<(Moment, Position), BalancedBatch>,
    in_flight: HashMap<u64, InFlight>,
    breakers: Breakers,
    /// The test batches (probes) that are due but not sent yet. A queue that is paused by its
    /// circuit breaker sends one to find out whether the server has recovered.
    probes: Vec<Probe>,
    read_summary: Option<ReadSummary>,
    pub(super) producer: ProducerIdManager,
    next_sequence: Option<Sequence>,
    /// Whether a batch must wait if its timestamps are more than [`REORDER_MS_MAX`] ahead of an
    /// unacknowledged batch. False for outputs with daily indices, which accept records of any age.
    limits_reordering: bool,
    /// Whether the last batch came from a queue that is working off old records after an outage. If
    /// so, another queue goes next.
    was_catching_up: bool,
}

/// Methods that choose batches and send them.
impl BalancedRouter {
    pub(super) fn new(settings: &Settings, seed: u64) -> Self {
        let scheme = settings.target.scheme;
        let is_ordered = scheme.is_serial && settings.spool.order == SpoolOrder::Strict;
        Self {
            queues: BTreeMap::new(),
            delayed: BTreeMap::new(),
            in_flight: HashMap::new(),
            breakers: Breakers::new(settings, is_ordered, seed),
            probes: Vec::new(),
            read_summary: None,
            producer: ProducerIdManager::new(settings),
            next_sequence: None,
            limits_reordering: keeps_order(settings),
            was_catching_up: false,
        }
    }

    /// Sends batches until the lanes are full or nothing is left.
    pub(super) fn dispatch(&mut self, cx: &mut Context) {
        let keys = cx.backlog.keys();
        self.queues
            .retain(|key, it| keys.contains(key) || it.outstanding > 0 || !it.ready.is_empty());
        for key in keys {
            self.queues.entry(key).or_default();
        }
        self.probes = self.breakers.poll_probes(cx.now, |it| self.in_flight.contains_key(&it));
        // Retries go first, except after a failure. A new connection carries one batch until it
        // succeeds, and that must not always be a batch that makes the server disconnect.
        if !self.breakers.is_failing {
            self.send_delayed(cx);
            self.send_probes(cx);
        }
        self.send_ready(cx);
        self.send_delayed(cx);
        self.send_probes(cx);
        // Overdue retries wait for a lane, and a free lane wakes the loop anyway.
        let retry = self.delayed.keys().map(|(at, _)| *at).find(|at| *at > cx.now);
        retry.into_iter().chain(self.breakers.poll_timeout(cx.now)).for_each(|at| cx.wake_by(at));
    }

    fn is_blocked(&self, cx: &Context, key: &QueueKey) -> bool {
        let connected = cx.pool.connections().filter(|connection| connection.is_open);
        self.breakers.is_blocked(key, connected.map(|connection| connection.target))
    }

    /// Repeatedly sends from the unblocked queue whose next batch is the oldest.
    fn send_ready(&mut self, cx: &mut Context) {
        let mut heads = Vec::new();
        for key in Vec::from_iter(self.queues.keys().cloned()) {
            if self.is_blocked(cx, &key) {
                self.queue(&key).is_catching_up = true;
            } else {
                heads.extend(self.head(cx, &key).map(|head| (key, head)));
            }
        }
        let (mut has_sent, mut has_more) = (false, false);
        while let Some(index) = self.choose(&heads) {
            let (key, (_, _, offer)) = heads.swap_remove(index);
            let Some(pending) = self.take(cx, &key, offer.as_ref()) else { continue };
            match self.send(cx, pending, None) {
                Ok(()) => {
                    has_sent = true;
                    self.was_catching_up = self.queue(&key).is_catching_up;
                    offer.inspect(|offer| cx.backlog.advance(offer));
                    heads.extend(self.head(cx, &key).map(|head| (key, head)));
                }
                Err((pending, no_room)) => {
                    has_more = true;
                    self.put_back(cx, *pending, offer.is_some());
                    if no_room == NoRoom::All {
                        break;
                    }
                }
            }
        }
        if has_sent && has_more {
            cx.pool.scale_out(cx.now);
        }
    }

    /// Describes the batch that the queue `key` would send next, so that the caller can choose
    /// between queues. Returns `None` if the queue has nothing to send. Batches that are ready for
    /// a retry come before new ones.
    fn head(&mut self, cx: &mut Context, key: &QueueKey) -> Option<Head> {
        let has_room = self.delayed.len() < DELAYED_MAX;
        let queue = self.queue(key);
        if let Some(position) = queue.ready.keys().next() {
            return Some((false, *position, None));
        }
        let mut offer = has_room.then(|| cx.backlog.peek(key)).flatten();
        if offer.is_none() && queue.outstanding == 0 {
            // Nothing is claimed, so a record that is still unresolved must be sent again.
            cx.backlog.rewind(key);
            offer = has_room.then(|| cx.backlog.peek(key)).flatten();
        }
        queue.is_catching_up &= offer.is_some();
        offer.map(|offer| (offer.is_out_of_turn, offer.selection.position(), Some(offer)))
    }

    fn choose(&self, heads: &[(QueueKey, Head)]) -> Option<usize> {
        (0..heads.len()).min_by_key(|index| {
            let (key, (is_out_of_turn, position, _)) = &heads[*index];
            (*is_out_of_turn, self.was_catching_up && self.queues[key].is_catching_up, *position)
        })
    }

    /// Takes the next batch of the queue `key` for sending.
    ///
    /// If `offer` names unsent records in the spool, they become a new batch and are marked as
    /// being sent. If it is `None`, the result is the oldest batch that is ready for a retry.
    fn take(
        &mut self,
        cx: &mut Context,
        key: &QueueKey,
        offer: Option<&Offer>,
    ) -> Option<BalancedBatch> {
        let Some(offer) = offer else { return Some(self.queue(key).ready.pop_first()?.1) };
        cx.backlog.claim(&offer.selection);
        Some(BalancedBatch::new(PendingBatch::new(offer.selection.clone()), offer.entry))
    }

    /// Puts back a batch that could not be sent. If it was just read from the spool (`is_new`), its
    /// records return to the backlog. Otherwise it waits with its queue's other retries.
    fn put_back(&mut self, cx: &mut Context, pending: BalancedBatch, is_new: bool) {
        match is_new {
            true => cx.backlog.unclaim(&pending.batch.selection),
            false => self.enqueue(pending),
        }
    }

    fn queue(&mut self, key: &QueueKey) -> &mut Queue {
        self.queues.entry(key.clone()).or_default()
    }

    fn enqueue(&mut self, pending: BalancedBatch) {
        self.queue(&pending.batch.selection.queue).ready.insert(pending.position, pending);
    }

    /// Sends the batches whose backoff has ended.
    fn send_delayed(&mut self, cx: &mut Context) {
        let due: Vec<_> =
            self.delayed.keys().take_while(|(at, _)| *at <= cx.now).copied().collect();
        for at in due {
            let Some(pending) = self.delayed.remove(&at) else { continue };
            let key = pending.batch.selection.queue.clone();
            self.queue(&key).outstanding -= 1;
            if self.is_blocked(cx, &key) {
                self.enqueue(pending);
            } else if let Err((pending, no_room)) = self.send(cx, pending, None) {
                self.queue(&key).outstanding += 1;
                self.delayed.insert(at, *pending);
                if no_room == NoRoom::All {
                    break;
                }
            }
        }
    }

    /// Sends a test batch (probe) for each queue that circuit breakers have paused on all servers,
    /// if the test is due. A success ends the pause.
    ///
    /// Queues that still have a working server are skipped here. They keep sending, and `send`
    /// diverts one of their batches to the failed server as the test.
    fn send_probes(&mut self, cx: &mut Context) {
        for probe in std::mem::take(&mut self.probes) {
            let is_idle = |it: LaneView| {
                (it.target, it.state, it.in_flight_batches)
                    == (Some(probe.server), LaneState::Ready, 0)
            };
            let pulls_newest = probe.takes_newest
                && !(probe.stays_near && self.limits_reordering)
                && cx.pool.balancer.lanes().any(is_idle);
            let chosen = self
                .is_blocked(cx, &probe.queue)
                .then(|| self.choose_probe(cx, &probe, pulls_newest));
            let result =
                chosen.flatten().map(|(it, is_new)| (self.send(cx, it, Some(&probe)), is_new));
            match result {
                Some((Ok(()), _)) => continue,
                Some((Err((pending, _)), is_new)) => self.put_back(cx, *pending, is_new),
                None => {}
            }
            self.probes.push(probe);
        }
    }

    /// Chooses a batch for testing whether a failed server accepts a queue again. `pulls_newest`
    /// allows reading the queue's newest batch from the spool for this purpose.
    ///
    /// Returns the batch and a flag, which is true if the batch was just read from the spool and
    /// false if it was waiting for a retry.
    fn choose_probe(
        &mut self,
        cx: &mut Context,
        probe: &Probe,
        pulls_newest: bool,
    ) -> Option<(BalancedBatch, bool)> {
        let ready = &mut self.queue(&probe.queue).ready;
        // The best sample is a neighbour of a record that was accepted.
        let accepted = ready.values().rfind(|it| probe.is_sample && it.history.was_accepted);
        if let Some(position) = accepted.map(|it| it.position) {
            return Some((ready.remove(&position)?, false));
        }
        let pulls = pulls_newest && ready.len() < PROBED_MAX;
        let newest = pulls.then(|| cx.backlog.peek_newest(&probe.queue)).flatten();
        if probe.takes_newest
            && newest.is_none()
            && let Some((_, pending)) = ready.pop_last()
        {
            return Some((pending, false));
        }
        let first = ready.keys().next().copied();
        let is_older = |it: &Offer| first.is_none_or(|first| it.selection.position() < first);
        let offer = newest.or_else(|| cx.backlog.peek(&probe.queue).filter(is_older));
        Some((self.take(cx, &probe.queue, offer.as_ref())?, offer.is_some()))
    }

    /// Sends a batch if a lane has room for it. Otherwise returns the batch in the error. If
    /// `probe` is set, the batch tests whether the failed server that it names has recovered, and
    /// goes only to that server.
    fn send(
        &mut self,
        cx: &mut Context,
        mut pending: BalancedBatch,
        probe: Option<&Probe>,
    ) -> Result<(), (Box<BalancedBatch>, NoRoom)> {
        let key = pending.batch.selection.queue.clone();
        // The queue is paused on some servers only, so any of its batches can probe those.
        if probe.is_none()
            && let Some(index) = self.probes.iter().position(|it| it.queue == key)
        {
            let probe = self.probes.swap_remove(index);
            return self
                .send(cx, pending, Some(&probe))
                .or_else(|(it, _)| self.send(cx, *it, None));
        }
        if pending.sequence.is_none() && self.producer.state == Idempotence::Pending {
            return Err((Box::new(pending), NoRoom::Queue));
        }
        let limit = if probe.is_some() { Some(1) } else { self.breakers.batches_max(&key) };
        let batches_max = limit.into_iter().chain(pending.history.batches_max).min();
        let share = u64::from(pending.batch.selection.record_count());
        let bytes =
            u64::from(pending.entry.body_bytes) * share / u64::from(pending.entry.record_count);
        let info = BatchInfo {
            topic: &key.topic,
            partition: PARTITION,
            bytes: HEADER_BYTES + bytes as usize,
            batches_max: batches_max.unwrap_or(usize::MAX),
        };
        let joins = if probe.is_none() { self.request_to_join(&key, &pending) } else { Ok(None) };
        let Ok(joins) = joins else { return Err((Box::new(pending), NoRoom::Queue)) };
        let allows = |server: Target| match probe {
            Some(probe) => probe.server == server,
            None => !self.breakers.is_paused(&key, server) && !self.breakers.is_throttled(server),
        };
        let reservation = cx.reservation(info.bytes);
        let Some((lane, server)) = cx.pool.assign(cx.now, reservation, &info, joins, allows) else {
            let others_fit = joins.is_some() || cx.pool.has_room(&info, Room::OtherTopic);
            return Err((Box::new(pending), if others_fit { NoRoom::Queue } else { NoRoom::All }));
        };
        pending.history.is_probe = probe.is_some();
        let is_sample = probe.is_some_and(|probe| probe.is_sample);
        let Some((payload, flattens)) = self.build(cx, &mut pending, is_sample) else {
            cx.pool.handle_returned(cx.now, lane, reservation.token);
            self.schedule_retry(cx, pending, RETRY.shortest);
            return Ok(());
        };
        self.number_batch(cx, &mut pending, &payload);
        probe.inspect(|probe| self.breakers.record_probe(cx.now, probe, reservation.token));
        let BalancedBatch { batch, sequence, history, .. } = &mut pending;
        history.was_accepted = false;
        cx.transmit((lane, reservation.token), batch, payload, *sequence, (info, flattens));
        self.hold(&pending, Some(lane));
        self.queue(&key).outstanding += 1;
        let attempt = self.breakers.start_attempt(server);
        self.in_flight.insert(reservation.token, InFlight { pending, lane, attempt });
        Ok(())
    }

    /// Checks whether sending `pending` could overtake an unacknowledged batch that is more than
    /// [`REORDER_MS_MAX`] older.
    ///
    /// Returns `Ok(None)` if it could not, so any lane will do. Otherwise the order is safe only if
    /// `pending` travels in the same request as all older batches. The result is then
    /// `Ok(Some(lane))` if those are all in flight on `lane`, and `Err` if `pending` must wait.
    fn request_to_join(
        &self,
        key: &QueueKey,
        pending: &BalancedBatch,
    ) -> Result<Option<LaneId>, ()> {
        let mut older = self.queues[key].holding.range(..pending.position).map(|(_, it)| *it);
        match older.next() {
            Some((first_ms, lane))
                if pending.entry.max_ms.saturating_sub(first_ms) > REORDER_MS_MAX =>
            {
                lane.filter(|_| older.all(|(_, other)| other == lane)).map(Some).ok_or(())
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Updates the batch's entry in `Queue::holding`, which keeps much newer batches from
    /// overtaking it. The entry is removed if the batch has no pending records left or has failed
    /// too often. `lane` is the connection on which the batch is in flight, if any.
    fn hold(&mut self, pending: &BalancedBatch, lane: Option<LaneId>) {
        let holds = self.limits_reordering
            && pending.own_failures < HOLDING_FAILURES_MAX
            && !pending.batch.selection.ranges.is_empty();
        let holding = &mut self.queue(&pending.batch.selection.queue).holding;
        match holds {
            true => holding.insert(pending.position, (pending.entry.first_ms, lane)),
            false => holding.remove(&pending.position),
        };
    }

    /// Builds the bytes for the next attempt to send a batch. If `is_sample` is set, they hold only
    /// one record where possible, as a test of the server.
    ///
    /// The returned flag is true if the records' attributes must be sent as one string field,
    /// because the index has rejected their names or types. Returns `None` if the spool is
    /// unavailable, or if the batch is unreadable and was therefore dropped.
    fn build(
        &mut self,
        cx: &mut Context,
        pending: &mut BalancedBatch,
        is_sample: bool,
    ) -> Option<(Payload, bool)> {
        let limit = cx.topic_metadata.batch_bytes_max(&pending.batch.selection.queue.topic);
        let parts = (HEADER_BYTES + pending.entry.body_bytes as usize).div_ceil(limit.max(1));
        let is_first = pending.batch.attempts == 0;
        if !cx.settings.target.scheme.is_numbered
            && !pending.history.is_bisecting()
            && (is_sample || is_first && parts > 1)
        {
            let is_divisible = pending.is_divisible(cx);
            pending.history.start_bisection(&pending.batch.selection, is_divisible, parts);
        }
        let (mut selection, mut flattens) = (pending.batch.selection.clone(), false);
        if let Some((records, is_flattened)) = pending.history.select(is_sample) {
            selection = selection.extract(|record| records.binary_search(&record).is_ok());
            flattens = is_flattened;
        }
        let encoding = pending.batch.encoding;
        match cx.payloads.build(&mut cx.backlog, &selection, encoding, &[]) {
            Ok(payload) => Some((payload, flattens)),
            Err(BuildError::Unavailable) => None,
            Err(BuildError::Range(_)) => {
                let lost = pending.batch.selection.extract(|_| true);
                cx.settle(lost, None, Resolution::Dropped(DropReason::Unreadable));
                None
            }
        }
    }

    /// Assigns a batch its sequence number, or reuses the one that an earlier process saved.
    ///
    /// If the batch is an unchanged spool frame, the number is saved with that frame, so that a
    /// retry after a crash uses the same number and the server recognizes it. For part of a frame
    /// nothing is saved; readers detect such duplicates by instance ID and record number.
    fn number_batch(&mut self, cx: &mut Context, pending: &mut BalancedBatch, payload: &Payload) {
        let frame = if let Payload::Stored(frame) = payload { Some(frame) } else { None };
        let is_numbered = cx.settings.target.scheme.is_numbered;
        if pending.sequence.is_some() || !is_numbered && pending.batch.attempts > 0 {
            return;
        }
        let is_adopted = pending.batch.selection.spool != OWN;
        let earlier = frame.filter(|_| is_numbered && is_adopted).and_then(|it| it.send_state());
        if let Some(send_state) = earlier.filter(is_for_receivers) {
            let SendState { producer_id, epoch, base_sequence: next, .. } = send_state;
            pending.sequence = Some(Sequence { producer_id, epoch, next });
            return;
        }
        pending.sequence = self.assign(payload.record_count());
        let Sequence { producer_id, epoch, next } = pending.sequence.unwrap_or(Sequence::NONE);
        let send_state =
            SendState { producer_id, epoch, base_sequence: next, ..SendState::default() };
        if let Some((frame, reader)) = frame.zip(cx.backlog.reader(pending.batch.selection.spool)) {
            // The frame was unresolved when it was loaded a moment ago.
            let _ = reader.save_send_state(frame, &send_state);
        }
    }

    fn assign(&mut self, records: u32) -> Option<Sequence> {
        let Idempotence::Enabled(producer) = self.producer.state else { return None };
        let current = self.next_sequence.filter(|it| it.producer_id == producer.id);
        let mut sequence = current.unwrap_or(Sequence::first(producer));
        if sequence.after(records).is_none() {
            let next_epoch = sequence.next_epoch();
            next_epoch.is_none().then(|| self.producer.replace(None));
            sequence = next_epoch?;
        }
        self.next_sequence = sequence.after(records);
        Some(sequence)
    }

    /// Schedules the records of a batch that are still pending after an attempt, to be sent again
    /// after `pause`. Does nothing more if none are left.
    fn schedule_retry(&mut self, cx: &mut Context, pending: BalancedBatch, pause: Duration) {
        self.hold(&pending, None);
        if pending.batch.selection.ranges.is_empty() {
        } else if pause.is_zero() {
            self.enqueue(pending);
        } else {
            self.queue(&pending.batch.selection.queue).outstanding += 1;
            self.delayed.insert((cx.now.after(pause), pending.position), pending);
        }
    }
}

/// Describes the batch that a queue would send next.
///
/// The flag is true if other queues should go first, which happens to old records under
/// `spool.order=fresh_first`. It is followed by the batch's position in the backlog, and by the
/// spool frame to read it from. The frame is `None` for a retry, which the router already holds.
type Head = (bool, Position, Option<Offer>);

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
        let flight = self.in_flight.remove(&token)?;
        self.queue(&flight.pending.batch.selection.queue).outstanding -= 1;
        Some(flight)
    }

    fn evaluate<'a>(
        &'a mut self,
        cx: &mut Context,
        InFlight { pending, attempt, .. }: &'a mut InFlight,
        batches: usize,
        is_success: bool,
    ) -> Evaluation<'a> {
        let may_bisect = !is_success && !cx.settings.target.scheme.is_numbered;
        Evaluation {
            now: cx.now,
            wall_ms: if is_success { 0 } else { cx.pool.wall_ms() },
            is_divisible: may_bisect && pending.is_divisible(cx),
            is_returned: cx.is_returned(&pending.batch.selection),
            breakers: &mut self.breakers,
            selection: &pending.batch.selection,
            history: &mut pending.history,
            attempt: *attempt,
            batches,
            outcome: AttemptOutcome::default(),
        }
    }

    pub(super) fn handle_answer(&mut self, cx: &mut Context, token: u64, answer: Answer) {
        let Some(mut flight) = self.finish_attempt(token) else { return };
        let (lane, server) = (flight.lane, flight.attempt.server);
        let key = flight.pending.batch.selection.queue.clone();
        let mut read_summary = self.read_summary.take().unwrap_or_else(|| {
            let view = cx.pool.balancer.lanes().nth(lane.0 as usize);
            ReadSummary {
                batches: view.map_or(0, |it| it.in_flight_batches),
                ..ReadSummary::default()
            }
        });
        cx.report_answer(lane, &flight.pending.batch, &answer);
        let scope =
            if let Answer::Retriable(retriable) = &answer { retriable.scope } else { Scope::Topic };
        let is_success = matches!(answer, Answer::Delivered(_) | Answer::Written);
        let (reason, is_regroup) =
            (answer.reason().map(str::to_owned), matches!(answer, Answer::Regroup(_)));
        let is_numbered = cx.settings.target.scheme.is_numbered;
        // Behind a load balancer, other connections may lead to receivers that have no problem.
        let blames_lane = is_numbered
            && scope == Scope::Server
            && !self.breakers.is_paused(&key, server)
            && cx.pool.balancer.has_usable_sibling(lane);
        read_summary.is_refused |= blames_lane;
        let evaluation = self.evaluate(cx, &mut flight, read_summary.batches, is_success);
        let outcome = if is_numbered {
            let outcome = match blames_lane {
                true => AttemptOutcome::default(),
                false => evaluation.of_numbered(&answer),
            };
            let verdict = cx.decide_retry(lane, &mut flight.pending.batch, answer, false);
            self.apply_verdict(cx, (lane, token), flight.pending, verdict, outcome.pause);
            outcome
        } else {
            let outcome = evaluation.of_answer(answer);
            match outcome.is_acknowledged {
                true => cx.pool.handle_acknowledged(cx.now, lane, token),
                false => cx.pool.handle_returned(cx.now, lane, token),
            }
            self.apply_outcome(cx, flight, &outcome);
            outcome
        };
        let is_paused = self.breakers.is_paused(&key, server);
        let failure = &mut self.queue(&key).failure;
        if is_success || outcome.is_acknowledged {
            *failure = None;
        } else if let Some(reason) = reason.filter(|_| is_paused) {
            *failure = Some((failure.take().map_or(cx.now, |(since, _)| since), reason));
        }
        cx.throttled_ms += outcome.throttled.as_millis() as u64;
        // A standby also replaces a server that refuses every topic.
        let fails_over =
            || cx.settings.transport.standby.is_some() && !self.breakers.is_in_use(cx.now, server);
        read_summary.is_failing |= is_paused && (scope == Scope::Server || fails_over());
        read_summary.is_overloaded |= outcome.is_overloaded;
        read_summary.batches -= usize::from(is_regroup);
        self.read_summary = Some(read_summary);
    }

    /// Pauses, drains or throttles a connection as needed, once its responses have been handled.
    pub(super) fn finish_read(&mut self, cx: &mut Context, lane: LaneId) {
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
    pub(super) fn handle_lost(&mut self, cx: &mut Context, tokens: &[u64]) {
        let mut flights: Vec<InFlight> =
            tokens.iter().filter_map(|it| self.finish_attempt(*it)).collect();
        let mut batches: BTreeMap<LaneId, usize> = BTreeMap::new();
        flights.iter().for_each(|flight| *batches.entry(flight.lane).or_default() += 1);
        for mut flight in flights.drain(..) {
            flight.pending.batch.losses += 1;
            let outcome = if cx.settings.target.scheme.is_numbered {
                AttemptOutcome::default()
            } else {
                let reason = cx.pool.failures.get(&cx.pool.label(flight.attempt.server)).cloned();
                let batches = batches[&flight.lane];
                self.evaluate(cx, &mut flight, batches, false).of_loss(&reason.unwrap_or_default())
            };
            self.apply_outcome(cx, flight, &outcome);
        }
    }

    fn apply_outcome(&mut self, cx: &mut Context, flight: InFlight, outcome: &AttemptOutcome) {
        let InFlight { mut pending, attempt, .. } = flight;
        let batch = &mut pending.batch;
        if outcome.is_too_large {
            cx.learn_limit(&batch.selection.queue.topic, batch.sent.bytes);
        }
        if outcome.is_regrouped {
            cx.pool.scale_out(cx.now);
            // The request was only regrouped, so the next attempt does not count as a retry.
            batch.attempts -= u32::from(batch.attempts == 1 && !pending.history.is_bisecting());
        }
        let selection = &mut batch.selection;
        let delivered = match outcome.is_complete {
            true => selection.take(),
            false => selection.extract(|record| outcome.delivered.binary_search(&record).is_ok()),
        };
        cx.settle(delivered, None, Resolution::Delivered);
        if let Some((reason, is_proven)) = outcome.rejection {
            reject(cx, selection, reason, &outcome.rejected, is_proven);
            let unnamed = selection.extract(|it| outcome.unnamed.binary_search(&it).is_ok());
            let rejection = Rejection { partition: PARTITION, reasons: Vec::new(), is_proven };
            cx.reject(unnamed, reason, rejection);
        }
        let is_paused = self.breakers.is_paused(&selection.queue, attempt.server);
        let is_own_failure = !outcome.pause.is_zero() && !outcome.is_overloaded;
        pending.own_failures =
            if is_paused { 0 } else { pending.own_failures + u32::from(is_own_failure) };
        self.schedule_retry(cx, pending, outcome.pause);
    }

    /// Carries out `verdict`, the retry policy's decision for a batch with sequence numbers.
    /// Records that are still pending afterwards are sent again after `pause`. That delay comes
    /// from the circuit breakers, and overrides any delay in `verdict`.
    fn apply_verdict(
        &mut self,
        cx: &mut Context,
        (lane, token): (LaneId, u64),
        mut pending: BalancedBatch,
        verdict: Verdict,
        pause: Duration,
    ) {
        match verdict {
            Verdict::Delivered(_) | Verdict::Unconfirmed => {
                cx.pool.handle_acknowledged(cx.now, lane, token)
            }
            _ => cx.pool.handle_returned(cx.now, lane, token),
        }
        // A sequence number belongs to one record, or a receiver would take others for duplicates.
        let is_renumbered = matches!(verdict, Verdict::Reject(..) | Verdict::Renumber(_));
        let sequence = pending.sequence.take_if(|_| is_renumbered);
        let batch = &mut pending.batch;
        match verdict {
            Verdict::Delivered(_) => {
                self.producer.handle_written(cx.now);
                cx.settle(batch.selection.take(), None, Resolution::Delivered);
            }
            Verdict::Unconfirmed => {
                cx.settle(batch.selection.take(), None, Resolution::Unconfirmed)
            }
            Verdict::Retry(_, retriable) if retriable.hint == RetryHint::Reconnect => {
                cx.pool.close(cx.now, lane, true)
            }
            Verdict::Retry(..) => {}
            Verdict::Rewrite(encoding) => batch.encoding = encoding,
            Verdict::Split(count) => {
                let sequence = pending.sequence.and_then(|it| it.after(count));
                self.enqueue(BalancedBatch {
                    sequence,
                    ..BalancedBatch::new(batch.split_off(count), pending.entry)
                });
            }
            Verdict::Reject(reason, records) => {
                reject(cx, &mut batch.selection, reason, &records, true)
            }
            Verdict::Renumber(cause) => {
                match cause {
                    SequenceError::OutOfOrder | SequenceError::Forgotten => {}
                    SequenceError::Producer => {
                        self.producer.replace(sequence.map(|it| it.producer_id))
                    }
                    SequenceError::Forbidden | SequenceError::Topic => {
                        self.producer.handle_denied(cx.now, cause.text().to_owned());
                        // The codecs may have been refused only because the batch was numbered.
                        cx.payloads.refused_codecs.clear();
                        batch.encoding = Encoding::default();
                    }
                }
                cx.pool.close(cx.now, lane, false);
            }
        }
        self.schedule_retry(cx, pending, pause);
    }

    /// Returns the paused queues, each with the cause and duration of its failure.
    pub(super) fn blocked(&self, cx: &Context) -> Vec<BlockedQueue> {
        let failing = self.queues.iter().filter_map(|(key, it)| Some((key, it.failure.as_ref()?)));
        let describe = |(key, (since, cause)): (&QueueKey, &(Moment, String))| BlockedQueue {
            topic: key.topic.to_string(),
            partition: None,
            cause: cause.clone(),
            blocked_for: cx.now.since(*since),
        };
        failing.map(describe).collect()
    }
}

/// Removes the rejected `records` from a batch's records (`selection`), and queues them to be saved
/// as dead letters and dropped. `records` maps each record number to the server's error message.
///
/// `is_proven` means that the records are known to be at fault, rather than the server. Otherwise
/// they are dropped only if their dead letters can be written.
fn reject(
    cx: &mut Context,
    selection: &mut Selection,
    reason: DropReason,
    records: &BTreeMap<u64, String>,
    is_proven: bool,
) {
    let rejected = selection.extract(|record| records.contains_key(&record));
    let reasons = records.values().cloned().collect();
    cx.reject(rejected, reason, Rejection { partition: PARTITION, reasons, is_proven });
}
