//! The spools of this process and of earlier runs, as one ordered set of queues.
//!
//! The principal type is [`Backlog`]. It may use `shared` and `storage`, but no router.
//!
//! Routers pull from the queues that they can send, and leave the others alone. A pulled record is
//! *acquired* until it is resolved or requeued, and is not offered again. Records of a queue are
//! offered oldest spool first, unless `spool.order` is `fresh_first`. A router *suspends* the
//! acquisition of a batch that waits for a retry, so that it keeps neither a spool open nor its
//! space in use.
//!
//! Only `adoption.slots_max` adopted spools are open at a time. Beyond that, a spool without
//! acquired records is *parked*: it is closed, but its queues keep their place in the order. It is
//! *recalled* (reopened), oldest first, when a router reaches it or there is room.
//!
//! Adopted spools are ordered by creation time. [`order_hold`] keeps queues from sending while
//! orphans with older records may still be found.

pub(super) mod arrivals;
mod order_hold;
pub(super) mod selection;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::config::{Adopter, Settings, SpoolOrder};
use crate::outputs::session::Routing;
use crate::pipeline::sender::backlog::arrivals::Arrivals;
use crate::pipeline::sender::backlog::order_hold::{OrderHold, Progress};
use crate::pipeline::sender::backlog::selection::{OWN, Position, Selection, SpoolId};
use crate::pipeline::shared::adoption_state::Phase;
use crate::pipeline::shared::mailbox::Mailbox;
use crate::pipeline::shared::space::{QueueLoad, Victim};
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::primitives::ids::{InstanceId, Moment};
use crate::primitives::loss::{Cause, Loss};
use crate::primitives::lost_total::LostTotal;
use crate::primitives::plural::counted;
use crate::primitives::range_set::RangeSet;
use crate::primitives::sort;
use crate::primitives::vec_map::{VecMap, VecSet};
use crate::primitives::warning::{Warning, WarningKind};
use crate::stats::Counters;
use crate::stats::losses::{LossReason, Losses, Scope};
use crate::storage::slots::claim::Login;
use crate::storage::spool::send_log::{EntryId, SavedBatch};
use crate::storage::spool::{
    DropReason, Entry, Frame, QueueClass, QueueInfo, QueueKey, Queueing, Reader, Resolution,
    Totals, Unavailable,
};

/// With `spool.order=fresh_first`, recent records are sent before older ones. A record counts as
/// recent for at least one and at most two of these intervals after it enters the spool.
const FRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time that sending waits for an adopted spool whose files cannot be scanned, because
/// the process is out of file descriptors. After that, the records of newer spools go first.
const INDEXING_WAIT_MAX: Duration = Duration::from_secs(5);
/// The maximum number of spools that are reopened at once when a read needs a closed spool. Adopted
/// spools are closed temporarily to stay within `adoption.slots_max`.
const RECALLED_MAX: usize = 4;
/// How long an adopted spool must be unused before it may be closed to make room for another one.
const PARK_AFTER: Duration = Duration::from_millis(100);

/// A spool frame (one stored batch) that the router can send, because some of its records are still
/// pending and are not part of an outgoing batch yet.
#[derive(Clone, Debug)]
pub(super) struct Offer {
    pub(super) entry: Entry,
    /// The frame's records that are still pending and are not part of an outgoing batch yet.
    pub(super) selection: Selection,
    /// Whether this frame holds recent records and may be sent ahead of older ones. Only set with
    /// `spool.order=fresh_first`.
    is_fresh: bool,
    /// Whether the router should serve other queues before it sends this frame. With
    /// `spool.order=fresh_first`, old records get only a share of the traffic. This is set if the
    /// frame is old and that share is used up, but its queue has no recent records to send instead.
    pub(super) is_out_of_turn: bool,
}

/// The read position in one queue of one spool. `next` is the number of the next record to read.
#[derive(Clone, Copy, Default)]
struct Cursor {
    next: u64,
    /// A second read position, as a record number. With `spool.order=fresh_first`, recent records
    /// are read from here, while `next` works through the older ones.
    fresh: u64,
}

enum State {
    Open(Box<SpoolHandle>),
    /// The spool is closed temporarily, because at most `adoption.slots_max` adopted spools may be
    /// open.
    ///
    /// `queues` keeps the size and the oldest and newest batch of each queue, so that records are
    /// still sent in order. `is_recalled` is true if reopening has already been requested.
    Parked {
        queues: VecMap<QueueKey, QueueInfo>,
        totals: Box<Totals>,
        is_recalled: bool,
    },
}

struct Spool {
    state: State,
    instance: InstanceId,
    /// The records that the router has taken for sending, and that must not be offered again.
    acquired: RangeSet,
    /// The records of batches that wait for a retry. They are not offered either, but may be
    /// evicted, and do not keep the spool open.
    suspended: RangeSet,
    cursors: BTreeMap<QueueKey, Cursor>,
    /// Whether the spool's send log has been read. That log lists the batches that the previous
    /// process may have sent, which must be resent with the same sequence numbers.
    is_restored: bool,
    /// Whether the loss journal has the losses that were in the spool when it was opened.
    is_journaled: bool,
    /// Whether the spool has lost records since the loss journal last got its totals.
    has_new_losses: bool,
    /// When a router last read from the spool.
    used_at: Option<Moment>,
    /// When the scan that finds the batches in the spool's files last made progress.
    indexed_at: Moment,
    /// When this process first opened the spool.
    opened_at: Moment,
    /// When the spool's process created it, in Unix milliseconds, if that is known.
    created_ms: Option<i64>,
}

impl Spool {
    fn new(source: SpoolHandle, now: Moment) -> Self {
        Self {
            instance: source.slot.instance(),
            opened_at: now,
            created_ms: source.reader.created_ms(),
            state: State::Open(Box::new(source)),
            acquired: RangeSet::default(),
            suspended: RangeSet::default(),
            cursors: BTreeMap::new(),
            is_restored: false,
            is_journaled: false,
            has_new_losses: false,
            used_at: None,
            indexed_at: now,
        }
    }

    fn source(&mut self) -> Option<&mut SpoolHandle> {
        if let State::Open(source) = &mut self.state { Some(source) } else { None }
    }

    /// Returns the spool if it is open, has no pending records, and its losses are known.
    fn drained(&self) -> Option<&SpoolHandle> {
        let State::Open(source) = &self.state else { return None };
        let is_drained =
            self.acquired.is_empty() && self.is_journaled && source.reader.is_drained();
        is_drained.then_some(source)
    }

    fn is_indexed(&self) -> bool {
        match &self.state {
            State::Open(source) => source.reader.is_indexed(),
            State::Parked { .. } => true,
        }
    }

    fn into_source(self) -> Option<SpoolHandle> {
        if let State::Open(source) = self.state { Some(*source) } else { None }
    }

    fn queues(&self) -> impl Iterator<Item = (&QueueKey, QueueInfo)> {
        let (mut open, mut parked) = match &self.state {
            State::Open(source) => (Some(source.reader.queues()), None),
            State::Parked { queues, .. } => (None, Some(queues.iter())),
        };
        std::iter::from_fn(move || match &mut open {
            Some(open) => open.next(),
            None => parked.as_mut()?.next().map(|(key, it)| (key, *it)),
        })
    }

    fn queue(&self, key: &QueueKey) -> Option<QueueInfo> {
        match &self.state {
            State::Open(source) => source.reader.queue(key),
            State::Parked { queues, .. } => queues.get(key).copied(),
        }
    }

    /// Estimates how long `entry` has been in this adopted spool. Its arrival was not recorded, but
    /// lies between the spool's creation and its adoption.
    fn adopted_age(&self, entry: &Entry, now: Moment, wall_ms: i64) -> Duration {
        let arrived_ms = self.created_ms.map_or(wall_ms, |created| created.max(entry.first_ms));
        let age_ms = wall_ms.saturating_sub(arrived_ms).try_into().unwrap_or(0);
        Duration::from_millis(age_ms).max(now.since(self.opened_at))
    }

    fn cursor(&self, key: &QueueKey) -> Cursor {
        self.cursors.get(key).copied().unwrap_or_default()
    }

    /// Whether this spool is still being indexed. Newer spools must wait meanwhile, because this
    /// one may hold older records of any queue.
    fn is_loading(&self, now: Moment) -> bool {
        !self.is_indexed() && now.since(self.indexed_at) < INDEXING_WAIT_MAX
    }
}

/// The state for `spool.order=fresh_first`, which sends recent records first but reserves a share
/// of the traffic for old ones.
struct FreshFirst {
    /// The percentage of sent frames that is reserved for old records.
    share: i64,
    /// The balance that keeps old batches at `share` percent of the traffic. Sending a recent batch
    /// adds `share`, and sending an old one subtracts `100 - share`. While the balance is positive,
    /// an old batch is sent next.
    old_credit: i64,
    /// Two samples of how many records this process has written to its spool, taken one
    /// `FRESH_INTERVAL` apart, the older one first. A record counts as old, and loses its priority,
    /// if it was written before the older sample.
    record_counts: [u64; 2],
    /// When the newer sample in `record_counts` was taken. The next is due `FRESH_INTERVAL` later.
    interval_started_at: Moment,
}

pub(super) struct Backlog {
    spools: BTreeMap<SpoolId, Spool>,
    mailbox: Arc<Mailbox>,
    counters: Arc<Counters>,
    queueing: Queueing,
    slots_max: usize,
    fresh_first: Option<FreshFirst>,
    arrivals: Arrivals,
    now: Moment,
    /// Whether a spool could not be read or opened in this iteration of the sender's event loop. If
    /// so, the loop sets a timer to try again.
    pub(super) is_unavailable: bool,
    /// Whether a spool waits to be opened, and no open one can be parked.
    pub(super) needs_slot: bool,
    /// Kafka batches that an earlier process may have sent, as read from the send logs of adopted
    /// spools. The router takes them from here and resends them with their saved sequence numbers.
    pub(super) restored: Vec<(Selection, EntryId, SavedBatch)>,
    losses: Vec<Loss>,
    /// The topics of the records in `losses`.
    affected: VecSet<(InstanceId, DropReason, Arc<str>)>,
    order_hold: OrderHold,
    adopter: Adopter,
    /// The number of records from adopted spools that this process has delivered.
    pub(super) adopted_delivered: u64,
    /// The records from adopted spools that this process has dropped or found damaged.
    pub(super) earlier_losses: Losses,
}

/// Methods that add, close, reopen and remove spools.
impl Backlog {
    pub(super) fn new(
        mut own: SpoolHandle,
        settings: &Settings,
        mailbox: Arc<Mailbox>,
        counters: Arc<Counters>,
        tracks_batches: bool,
    ) -> Self {
        let queueing = match settings.target.scheme {
            scheme if scheme.routing == Routing::Partitions => Queueing::ByKey,
            scheme if scheme.dated.is_some() => Queueing::ByDay,
            _ => Queueing::ByTopic,
        };
        own.reader.configure(queueing, tracks_batches);

        let share = i64::from(settings.spool.backlog_share);
        let now = Moment(0);
        let fresh_first =
            FreshFirst { share, old_credit: 0, record_counts: [0; 2], interval_started_at: now };

        let mut spools = BTreeMap::new();
        spools.insert(OWN, Spool { is_restored: true, is_journaled: true, ..Spool::new(own, now) });
        Self {
            spools,
            mailbox,
            counters,
            queueing,
            slots_max: settings.spool.adoption_slots_max as usize,
            fresh_first: (settings.spool.order == SpoolOrder::FreshFirst).then_some(fresh_first),
            arrivals: Arrivals::default(),
            now,
            is_unavailable: false,
            needs_slot: false,
            restored: Vec::new(),
            losses: Vec::new(),
            affected: VecSet::new(),
            order_hold: OrderHold::new(settings),
            adopter: Adopter::from(settings),
            adopted_delivered: 0,
            earlier_losses: Losses::default(),
        }
    }

    /// Adds the spools that this process has newly adopted, and scans the open spools for batches
    /// that are not in their queues yet. Returns true if the scan is unfinished, so the caller
    /// should call this again at once.
    pub(super) fn refresh(&mut self, now: Moment) -> bool {
        self.now = now;
        self.is_unavailable = false;

        self.order_hold.on_phase(self.mailbox.adoption.phase());
        for source in self.mailbox.adoption.take() {
            self.adopt(source);
        }
        let gone = std::mem::take(&mut self.mailbox.adoption.parking().gone);
        self.spools.retain(|_, it| it.source().is_some() || !gone.contains(&it.instance));

        let has_more = self.index_open_spools();
        self.observe_arrivals();
        has_more
    }

    /// Scans the open spools for new batches, and restores the saved batches of those whose send
    /// log has been read. Returns true if the scan is unfinished.
    fn index_open_spools(&mut self) -> bool {
        let mut has_more = false;
        for id in self.open_spools() {
            let Some(spool) = self.spools.get_mut(&id) else { continue };
            let State::Open(source) = &mut spool.state else { continue };

            // Index one recovered segment per call, so that responses are read in between.
            if id == OWN || (!has_more && !source.reader.is_indexed()) {
                has_more |= source.reader.index();
            }

            source.reader.release();
            // Nothing is written to an adopted spool, so its released files are of no use.
            if let Some(writer) = &mut source.writer
                && writer.discard_free().is_err()
            {
                self.counters.batch.spool_errors.add(1);
            }

            if has_more || source.reader.is_indexed() {
                spool.indexed_at = self.now;
            } else {
                self.is_unavailable = true;
            }

            if !spool.is_restored
                && let Some(saved) = source.reader.take_saved_batches()
            {
                spool.is_restored = true;
                for (queue, entry, batch) in saved {
                    self.restore(id, queue, entry, batch);
                }
            }
        }
        has_more
    }

    /// Notes which records have entered this process's spool, for the lag and for
    /// `spool.order=fresh_first`.
    fn observe_arrivals(&mut self) {
        let now = self.now;
        let reader = &self.own().reader;
        let records = reader.totals().records;
        let oldest = reader.queues().map(|(_, queue)| queue.oldest.first_record).min();
        self.arrivals.observe(records, now);
        self.arrivals.forget_before(oldest);

        if let Some(order) = &mut self.fresh_first
            && now.since(order.interval_started_at) >= FRESH_INTERVAL
        {
            order.record_counts = [order.record_counts[1], records];
            order.interval_started_at = now;
        }
    }

    fn adopt(&mut self, mut source: SpoolHandle) {
        // The batches of a relay, which stores no writer's settings, are forwarded whole.
        let has_unsorted_keys = self.queueing == Queueing::ByKey
            && source.slot.writer_settings().is_some()
            && source.slot.destination().is_some_and(|it| !it.partitions_by_key());
        let queueing = if has_unsorted_keys { Queueing::AllKeyed } else { self.queueing };
        source.reader.configure(queueing, false);

        let instance = source.slot.instance();
        if let Some(parked) = self.spools.values_mut().find(|it| it.instance == instance) {
            let spool = Spool::new(source, self.now);
            // Another process may have sent some records meanwhile, and left saved batches.
            let mut cursors = std::mem::take(&mut parked.cursors);
            // Earlier versions stored the outcome of each record only in keyed frames. In others,
            // the neighbours of unresolved records are pending again, and may be behind the cursor.
            cursors.retain(|key, _| key.class == QueueClass::Keyed);
            let suspended = std::mem::take(&mut parked.suspended);
            let opened_at = parked.opened_at;
            *parked = Spool { cursors, suspended, used_at: Some(self.now), opened_at, ..spool };
            return;
        }

        let created_ms = source.reader.created_ms().unwrap_or_else(|| {
            source.reader.index();
            source.reader.queues().map(|(_, queue)| queue.oldest.max_ms).min().unwrap_or(0)
        });
        let id = SpoolId::adopted(created_ms, instance);
        self.spools.insert(id, Spool::new(source, self.now));
    }

    fn restore(&mut self, spool: SpoolId, queue: QueueKey, id: EntryId, saved: SavedBatch) {
        let selection = Selection { spool, queue, ranges: saved.records.clone() };
        if let Some(outcome) = saved.outcome {
            self.resolve(&selection, outcome, true);
        } else if self.queueing == Queueing::ByKey {
            self.acquire(&selection);
            self.restored.push((selection, id, saved));
            return;
        }

        if let Some(reader) = self.reader(spool) {
            reader.send_log().erase(id);
        }
    }

    /// Whether the send logs of all adopted spools have been read. New Kafka batches are held back
    /// until then, because the unacknowledged batches of earlier processes must be resent first. A
    /// spool whose files have been unreadable for `INDEXING_WAIT_MAX` is ignored.
    pub(super) fn is_restored(&self) -> bool {
        self.spools.values().all(|spool| spool.is_restored || !spool.is_loading(self.now))
    }

    /// Closes and reopens adopted spools so that each gets a turn, since at most
    /// `adoption.slots_max` may be open at a time.
    ///
    /// An idle spool is closed if another one is waiting to be opened. The `compact` callback runs
    /// on it just before that. If no spool is waiting, closed spools are reopened up to the limit.
    pub(super) fn rotate(&mut self, mut compact: impl FnMut(&mut Reader)) {
        self.needs_slot = false;
        if !self.mailbox.adoption.parking().wants_slot {
            if self.mailbox.adoption.phase() == Phase::Done {
                let room = self.slots_max.saturating_sub(self.mailbox.adoption.adopted_slots());
                self.recall(room, |_, _| true);
            }
            return;
        }
        if self.mailbox.adoption.adopted_slots() < self.slots_max {
            return;
        }

        let now = self.now;
        let mut unused: Vec<&mut Spool> = self
            .spools
            .range_mut(..OWN)
            .rev()
            .map(|(_, spool)| spool)
            .filter(|it| it.acquired.is_empty() && matches!(it.state, State::Open(_)))
            .collect();
        let has_candidates = !unused.is_empty() || self.mailbox.adoption.has_adopted();
        let is_idle = |it: &Spool| {
            it.used_at.is_none_or(|at| now.since(at) >= PARK_AFTER) || it.queues().next().is_none()
        };
        unused.retain(|it| it.is_restored && !it.is_loading(now) && is_idle(it));

        self.is_unavailable = true;
        let Some(spool) = unused.into_iter().min_by_key(|it| it.used_at) else {
            self.needs_slot = true;
            if !has_candidates {
                self.order_hold.on_no_room(self.progress());
            }
            return;
        };

        if let State::Open(source) = &mut spool.state {
            compact(&mut source.reader);
            let queues = source.reader.queues().map(|(key, it)| (key.clone(), it)).collect();
            let totals = Box::new(source.reader.totals());
            self.mailbox.adoption.parking().parked.insert(spool.instance);
            spool.state = State::Parked { queues, totals, is_recalled: false };
            self.mailbox.adoption.on_adopted_closed();
        }
    }

    /// Returns whether queues of this `class` may send, or must wait for older records of orphans.
    /// No class may while plain queues must wait.
    pub(super) fn may_send(&self, class: QueueClass) -> bool {
        self.order_hold.may_send(class, &self.mailbox.adoption)
    }

    /// Ends a wait for orphans that has stalled. Returns when to call this again.
    pub(super) fn poll_hold(&mut self, is_online: bool) -> Option<Moment> {
        self.order_hold.poll(self.progress(), is_online)
    }

    fn progress(&self) -> Progress {
        Progress { delivered: self.adopted_delivered, at: self.now }
    }

    /// Returns whether the backlog has taken all orphans that existed at startup.
    pub(super) fn is_adoption_done(&self) -> bool {
        self.order_hold.is_adoption_done()
    }

    /// Like [`Backlog::is_adoption_done`], apart from the orphans that are left to successors.
    pub(super) fn has_predecessors(&self) -> bool {
        self.order_hold.has_predecessors()
    }

    /// Returns whether the queues of all those orphans are known.
    pub(super) fn is_complete(&self) -> bool {
        self.is_adoption_done() && self.is_indexed()
    }

    /// Requests that adopted spools be reopened, oldest first, if they were closed to stay within
    /// `adoption.slots_max` and have a queue that matches `wanted`.
    ///
    /// Returns true if one will open soon. Returns false if there is no such spool, or if
    /// `adoption.slots_max` spools are already open and busy sending.
    pub(super) fn recall_queues(&mut self, wanted: impl Fn(&QueueKey, &QueueInfo) -> bool) -> bool {
        let is_wanted = |spool: &Spool| match &spool.state {
            State::Parked { queues, .. } => queues.iter().any(|(key, it)| wanted(key, it)),
            State::Open(_) => false,
        };

        let busy = self.spools.range(..OWN).filter(|(_, spool)| !spool.acquired.is_empty());
        let is_coming = busy.count() < self.slots_max && self.spools.values().any(is_wanted);
        if is_coming {
            self.recall(self.slots_max, |_, spool| is_wanted(spool));
        }
        is_coming
    }

    /// Asks `pipeline::recovery::adoption` to reopen up to `count` temporarily closed spools that
    /// match `wanted`, oldest first.
    fn recall(&mut self, count: usize, wanted: impl Fn(SpoolId, &Spool) -> bool) {
        let is_parked = |it: &Spool| matches!(it.state, State::Parked { .. });
        let parked = self.spools.iter_mut().filter(|(id, it)| is_parked(it) && wanted(**id, it));
        for (_, spool) in parked.take(count) {
            if let State::Parked { is_recalled, .. } = &mut spool.state
                && !*is_recalled
            {
                *is_recalled = true;
                self.mailbox.adoption.parking().recalled.push(spool.instance);
                self.mailbox.adoption.wake_adopter();
            }
        }
    }

    /// Returns whether an adopted spool has no pending records left.
    pub(super) fn has_drained(&self) -> bool {
        self.spools.range(..OWN).any(|(_, spool)| spool.drained().is_some())
    }

    /// Removes and returns the adopted spools that have no pending records left, except those for
    /// which `is_needed` holds.
    pub(super) fn take_drained(
        &mut self,
        is_needed: impl Fn(&SpoolHandle) -> bool,
    ) -> Vec<SpoolHandle> {
        let is_done =
            |_: &SpoolId, spool: &mut Spool| spool.drained().is_some_and(|it| !is_needed(it));
        let drained = self.spools.extract_if(..OWN, is_done);
        drained.filter_map(|(_, spool)| spool.into_source()).collect()
    }

    /// Returns whether the queues of every spool are known.
    pub(super) fn is_indexed(&self) -> bool {
        !self.mailbox.adoption.has_adopted()
            && self.spools.range(..OWN).all(|(_, it)| it.is_indexed())
    }

    /// Returns the size of each queue. `is_blocked` is asked about its topic.
    pub(super) fn loads(&self, is_blocked: impl Fn(&str) -> bool) -> BTreeMap<QueueKey, QueueLoad> {
        let mut loads = BTreeMap::<QueueKey, QueueLoad>::new();
        for (id, spool) in &self.spools {
            for (key, queue) in spool.queues() {
                let load = loads.entry(key.clone()).or_default();
                load.bytes += queue.bytes;
                load.error_bytes += queue.error_bytes;
                if *id != OWN {
                    load.adopted_bytes += queue.bytes;
                }
            }
        }

        for (key, load) in &mut loads {
            load.is_blocked = is_blocked(&key.topic);
        }
        loads
    }

    /// Resets the backlog after the sender has panicked. All pending records become available for
    /// sending again, and the batches that may have been sent are reloaded from each spool's send
    /// log.
    pub(super) fn restart(&mut self) {
        self.restored.clear();
        for spool in self.spools.values_mut() {
            spool.acquired = Default::default();
            spool.cursors.clear();
            spool.is_restored = false;
            spool.suspended = RangeSet::default();
            if let Some(source) = spool.source() {
                source.reader.reload_saved_batches();
            }
        }
    }

    /// Returns the IDs of the open spools, oldest first.
    pub(super) fn open_spools(&self) -> Vec<SpoolId> {
        let open = self.spools.iter().filter(|(_, it)| matches!(it.state, State::Open(_)));
        open.map(|(id, _)| *id).collect()
    }

    /// Notes the server's answer in the open slots. Any key may deliver a backlog whose own is
    /// refused.
    pub(super) fn note_login(&mut self, login: Login) {
        if self.adopter.key.is_none() {
            return;
        }
        for source in self.spools.values_mut().filter_map(Spool::source) {
            source.slot.note_login(&self.adopter, login);
        }
    }

    /// Writes the collected changes of each open spool's send log.
    pub(super) fn write_send_logs(&mut self) {
        for source in self.spools.values_mut().filter_map(Spool::source) {
            source.reader.send_log().write();
        }
    }

    pub(super) fn mailbox(&self) -> &Mailbox {
        &self.mailbox
    }

    pub(super) fn source(&mut self, spool: SpoolId) -> Option<&mut SpoolHandle> {
        self.spools.get_mut(&spool)?.source()
    }

    /// Whether the writer of `spool` may have left compression to the sender. Version 0.1.0, which
    /// stores no settings, never did: its uncompressed batches are meant to be sent so.
    pub(super) fn may_defer_compression(&mut self, spool: SpoolId) -> bool {
        spool == OWN || self.source(spool).is_some_and(|it| it.slot.writer_settings().is_some())
    }

    pub(super) fn reader(&mut self, spool: SpoolId) -> Option<&mut Reader> {
        Some(&mut self.source(spool)?.reader)
    }

    /// Whether `spool` is on the same file system as the spool of this process.
    pub(super) fn is_beside_own(&self, spool: SpoolId) -> bool {
        match [spool, OWN].map(|id| self.spools.get(&id).map(|it| &it.state)) {
            [Some(State::Open(other)), Some(State::Open(own))] => other.slot.lies_beside(&own.slot),
            _ => false,
        }
    }

    pub(super) fn own(&mut self) -> &mut SpoolHandle {
        self.source(OWN).expect("our own spool is never parked or removed")
    }

    pub(super) fn into_own(mut self) -> Option<SpoolHandle> {
        self.spools.remove(&OWN)?.into_source()
    }

    /// Returns the record counts of each spool.
    pub(super) fn totals(&self) -> impl Iterator<Item = (SpoolId, Totals)> {
        self.spools.iter().map(|(id, spool)| match &spool.state {
            State::Open(source) => (*id, source.reader.totals()),
            State::Parked { totals, .. } => (*id, **totals),
        })
    }

    /// Returns the queues that have pending records. A queue appears once for each spool that holds
    /// some of them.
    pub(super) fn queues(&self) -> impl Iterator<Item = (&QueueKey, QueueInfo)> {
        self.spools.values().flat_map(Spool::queues)
    }

    /// Returns how long the oldest record of the queues that `counts` selects has been in its
    /// spool, or `None` if they are empty.
    pub(super) fn lag(&self, wall_ms: i64, counts: impl Fn(&QueueKey) -> bool) -> Option<Duration> {
        let mut longest = None;
        for (id, spool) in &self.spools {
            for (_, queue) in spool.queues().filter(|(key, _)| counts(key)) {
                let age = if *id == OWN {
                    self.now.since(self.arrivals.of(queue.oldest.first_record).unwrap_or(self.now))
                } else {
                    spool.adopted_age(&queue.oldest, self.now, wall_ms)
                };
                longest = longest.max(Some(age));
            }
        }
        longest
    }

    /// Returns the size in bytes of a queue's pending batches in all spools, or `None` if the queue
    /// is empty.
    pub(super) fn queued_bytes(&self, key: &QueueKey) -> Option<usize> {
        let queues = self.spools.values().filter_map(|spool| spool.queue(key));
        queues.map(|queue| queue.bytes as usize).reduce(usize::saturating_add)
    }

    /// Returns the keys of the queues that have pending records in any spool.
    pub(super) fn keys(&self) -> VecSet<QueueKey> {
        self.queues().map(|(key, _)| key.clone()).collect()
    }
}

/// Methods with which a router finds records to send, acquires them and gives them back.
impl Backlog {
    /// Returns the next spool frame of a queue without advancing its cursor, or `None` if no frame
    /// can be read now.
    pub(super) fn peek(&mut self, key: &QueueKey) -> Option<Offer> {
        if !self.may_send(key.class) {
            return None;
        }
        let oldest = self.peek_oldest(key);
        let Some(FreshFirst { old_credit, record_counts: [stale, recent], .. }) = self.fresh_first
        else {
            return oldest;
        };

        let cursor = self.spools[&OWN].cursor(key);
        let mut fresh = self.offer(OWN, key, cursor.fresh.max(cursor.next)).ok().flatten();
        if fresh.as_ref().is_some_and(|it| it.entry.first_record < stale) {
            self.cursor_mut(OWN, key)?.fresh = recent;
            fresh = self.offer(OWN, key, recent).ok().flatten();
        }

        let position = |offer: &Offer| offer.selection.position();
        match oldest.filter(|it| Some(position(it)) != fresh.as_ref().map(position)) {
            Some(old) if old_credit > 0 || fresh.is_none() => {
                Some(Offer { is_out_of_turn: old_credit <= 0, ..old })
            }
            Some(_) | None => fresh.map(|it| Offer { is_fresh: true, ..it }),
        }
    }

    fn peek_oldest(&mut self, key: &QueueKey) -> Option<Offer> {
        let mut next = self.spools.keys().next().copied();
        while let Some(id) = next {
            let offer = self.offer(id, key, self.spools[&id].cursor(key).next).ok()?;
            if let Some(offer) = offer {
                self.cursor_mut(id, key)?.next = offer.entry.first_record;
                return Some(offer);
            }

            let spool = self.spools.get_mut(&id)?;
            match spool.queue(key).map(|queue| queue.newest.records().end) {
                Some(end) => spool.cursors.entry(key.clone()).or_default().next = end,
                None => {
                    spool.cursors.remove(key);
                }
            }

            if spool.is_loading(self.now) {
                return None;
            }
            next = self.spools.range(id..).nth(1).map(|(id, _)| *id);
        }
        None
    }

    /// Whether records of the queue before `position` are, or may be, left to offer.
    pub(super) fn has_unsent_before(&mut self, key: &QueueKey, position: Position) -> bool {
        if let Some(offer) = self.peek_oldest(key) {
            return offer.selection.position() < position;
        }

        self.spools.range(..=position.0).any(|(id, spool)| {
            let next = spool.cursor(key).next;
            let has_more = spool.queue(key).is_some_and(|it| next < it.newest.records().end);
            (has_more || spool.is_loading(self.now)) && (*id, next) < position
        })
    }

    /// Returns the next spool frame after `previous`, in the same spool and queue, that has records
    /// left to send. Does not move the queue's read position.
    pub(super) fn peek_after(&mut self, previous: &Offer) -> Option<Offer> {
        let Selection { spool, queue, .. } = &previous.selection;
        let Offer { entry, selection, .. } =
            self.offer(*spool, queue, previous.entry.records().end).ok()??;
        Some(Offer { entry, selection, ..*previous })
    }

    /// Finds unsent records that the queue's read position has already passed. The search starts at
    /// record number `record` of spool `first`, and returns the first spool frame that has such
    /// records.
    ///
    /// Reading skips the records of a Kafka partition that cannot take any. The partition uses this
    /// method to fetch them later.
    pub(super) fn peek_passed(
        &mut self,
        key: &QueueKey,
        (first, record): Position,
    ) -> Result<Option<Offer>, Unavailable> {
        for id in Vec::from_iter(self.spools.range(first..).map(|(id, _)| *id)) {
            let from = if id == first { record } else { 0 };
            let cursor = self.spools[&id].cursor(key);
            let end = cursor.next.max(cursor.fresh);
            if from < end {
                match self.offer(id, key, from)? {
                    Some(offer) if offer.entry.first_record < end => return Ok(Some(offer)),
                    None if self.spools[&id].is_loading(self.now) => return Err(Unavailable),
                    Some(_) | None => {}
                }
            }
        }
        Ok(None)
    }

    /// Returns the unsent records of the queue's newest spool frame. Returns `None` if that frame
    /// has no unsent records or cannot be read now.
    pub(super) fn peek_newest(&mut self, key: &QueueKey) -> Option<Offer> {
        let newest = |(id, spool): (&SpoolId, &Spool)| Some((*id, spool.queue(key)?.newest));
        let (id, entry) = self.spools.iter().rev().find_map(newest)?;
        self.offer(id, key, entry.first_record).ok()?
    }

    /// Returns the first frame of queue `key` in spool `id` that has records left to send, starting
    /// at record number `record`. If the spool is temporarily closed, asks to reopen it and returns
    /// `Unavailable`.
    pub(super) fn offer(
        &mut self,
        id: SpoolId,
        key: &QueueKey,
        record: u64,
    ) -> Result<Option<Offer>, Unavailable> {
        self.find(id, key, record, false)
    }

    /// Like `offer`, but also finds suspended records if `includes_suspended` is set.
    fn find(
        &mut self,
        id: SpoolId,
        key: &QueueKey,
        mut record: u64,
        includes_suspended: bool,
    ) -> Result<Option<Offer>, Unavailable> {
        let Some(spool) = self.spools.get_mut(&id) else { return Ok(None) };
        if spool.queue(key).is_none_or(|queue| queue.newest.records().end <= record) {
            return Ok(None);
        }

        spool.used_at = Some(self.now);
        let is_restored = spool.is_restored;
        while let Some(source) = spool.source()
            && is_restored
        {
            let found = source.reader.find(key, record);
            self.is_unavailable |= found.is_err();
            let Some(entry) = found? else { return Ok(None) };
            let unresolved = source.reader.unresolved(&entry);
            let mut ranges = spool.acquired.outside(unresolved);
            if !includes_suspended {
                ranges = spool.suspended.outside(ranges);
            }

            if !ranges.is_empty() {
                let selection = Selection { spool: id, queue: key.clone(), ranges };
                return Ok(Some(Offer {
                    entry,
                    selection,
                    is_fresh: false,
                    is_out_of_turn: false,
                }));
            }
            record = entry.records().end;
        }

        self.recall(RECALLED_MAX, |other, spool| other >= id && spool.queue(key).is_some());
        Err(Unavailable)
    }

    /// Moves the queue's read position past the spool frame in `offer`, so that the next
    /// [`Backlog::peek`] returns a later frame.
    pub(super) fn advance(&mut self, offer: &Offer) {
        if let Some(cursor) = self.cursor_mut(offer.selection.spool, &offer.selection.queue) {
            let end = offer.entry.records().end;
            if offer.is_fresh {
                cursor.fresh = end;
            } else {
                cursor.next = end;
            }
        }

        if let Some(order) = &mut self.fresh_first
            && !offer.is_out_of_turn
        {
            let change = if offer.is_fresh { order.share } else { order.share - 100 };
            order.old_credit = (order.old_credit + change).clamp(-100, 100);
        }
    }

    fn cursor_mut(&mut self, spool: SpoolId, key: &QueueKey) -> Option<&mut Cursor> {
        Some(self.spools.get_mut(&spool)?.cursors.entry(key.clone()).or_default())
    }

    /// Moves a queue's read position back to the start in every spool. All its pending records are
    /// then offered again, except those that the router is already sending.
    pub(super) fn rewind(&mut self, key: &QueueKey) {
        for spool in self.spools.values_mut() {
            spool.cursors.remove(key);
        }
    }

    pub(super) fn acquire(&mut self, selection: &Selection) {
        if let Some(spool) = self.spools.get_mut(&selection.spool) {
            spool.acquired.insert_all(&selection.ranges);
        }
    }

    /// Suspends the acquisition of a batch that waits for a retry.
    pub(super) fn suspend(&mut self, selection: &Selection) {
        if let Some(spool) = self.spools.get_mut(&selection.spool) {
            spool.acquired.remove_all(&selection.ranges);
            spool.suspended.insert_all(&selection.ranges);
        }
    }

    /// Acquires the suspended records of one spool frame again, and returns those that are still
    /// pending. If their spool is parked, asks to reopen it and returns `Unavailable`.
    pub(super) fn resume(&mut self, selection: &Selection) -> Result<Selection, Unavailable> {
        if self.spools.get(&selection.spool).is_some_and(|spool| spool.is_loading(self.now)) {
            return Err(Unavailable);
        }

        let (id, first) = selection.position();
        let found = self.find(id, &selection.queue, first, true)?;
        let mut pending = RangeSet::default();
        if let Some(offer) = found {
            pending.insert_all(&offer.selection.ranges);
        }

        let mut resolved = RangeSet::default();
        resolved.insert_all(&pending.outside(selection.ranges.clone()));
        let resumed = selection.with(resolved.outside(selection.ranges.clone()));

        self.give_back(selection);
        self.acquire(&resumed);
        Ok(resumed)
    }

    /// Marks the records as no longer being sent, and leaves the queue's read position unchanged.
    /// Records behind that position are then found only by [`Backlog::peek_passed`]. Use `requeue`
    /// instead to have them read again in the normal way.
    pub(super) fn give_back(&mut self, selection: &Selection) {
        if let Some(spool) = self.spools.get_mut(&selection.spool) {
            spool.acquired.remove_all(&selection.ranges);
            spool.suspended.remove_all(&selection.ranges);
        }
    }

    /// Gives back records that the router had taken for sending, and moves the queue's read
    /// position back so that they are offered again.
    pub(super) fn requeue(&mut self, selection: &Selection) {
        self.give_back(selection);
        if let Some(cursor) = self.cursor_mut(selection.spool, &selection.queue) {
            cursor.next = cursor.next.min(selection.position().1);
        }
    }

    /// Loads the spool frame that holds the record numbers `records`. `selection` only says which
    /// spool and queue to look in. Returns `None` if any of the records is unreadable or no longer
    /// pending.
    pub(super) fn load(
        &mut self,
        selection: &Selection,
        records: &Range<u64>,
    ) -> Result<Option<Frame>, Unavailable> {
        let Some(reader) = self.reader(selection.spool) else { return Ok(None) };
        let loaded = reader.find(&selection.queue, records.start).and_then(|entry| {
            let covers = |it: &Range<u64>| it.start <= records.start && records.end <= it.end;
            let entry = entry.filter(|entry| reader.unresolved(entry).iter().any(covers));
            entry.map_or(Ok(None), |entry| reader.load(&selection.queue, &entry))
        });
        self.is_unavailable |= loaded.is_err();
        loaded
    }
}

/// Methods that store the final outcomes of records and collect losses.
impl Backlog {
    /// Stores the final outcome of records in their spool, so that they are no longer pending. If
    /// `is_reported` is set, dropped records also get a loss report.
    pub(super) fn resolve(
        &mut self,
        selection: &Selection,
        outcome: Resolution,
        is_reported: bool,
    ) {
        self.store_outcome(selection, outcome, is_reported);
        // If the segment could not be opened, the records are still pending and must be read again.
        if self.reader(selection.spool).is_some_and(Reader::take_unsaved_outcome) {
            self.requeue(selection);
        }
    }

    fn store_outcome(&mut self, selection: &Selection, outcome: Resolution, is_reported: bool) {
        self.give_back(selection);
        let Some(Spool { state: State::Open(source), has_new_losses, .. }) =
            self.spools.get_mut(&selection.spool)
        else {
            return;
        };

        let mut resolved: Vec<Range<u64>> = Vec::new();
        for records in selection.ranges.iter().cloned() {
            let found = source.reader.resolve_records(&selection.queue, records, outcome);
            if resolved.is_empty() {
                resolved = found;
            } else {
                resolved.extend(found);
            }
        }

        let count: u64 = resolved.iter().map(|records| records.end - records.start).sum();
        let adopted = if selection.spool == OWN { 0 } else { count };
        if let Resolution::Dropped(reason) = outcome {
            self.earlier_losses.add(Scope::EarlierRun, LossReason::Dropped(reason), adopted);
            *has_new_losses |= is_reported;
            let instance = source.slot.instance();
            if is_reported {
                for records in resolved.iter().cloned() {
                    self.losses.push(Loss { instance, records, cause: Cause::Dropped(reason) });
                    self.affected.insert((instance, reason, selection.queue.topic.clone()));
                }
            }
        } else {
            self.adopted_delivered += adopted;
        }

        let mut losses = self.mailbox.losses();
        if !matches!(outcome, Resolution::Dropped(_)) {
            losses.on_delivered(&selection.queue.topic);
        }
        if selection.spool == OWN {
            for records in resolved {
                losses.resolve(records, Some(outcome));
            }
        }
    }

    /// Frees space by dropping the records of `victim` in spool `id` whose numbers are in
    /// `records`. Records that are being sent are skipped. Returns the total size in bytes of the
    /// affected spool frames.
    pub(super) fn evict(&mut self, id: SpoolId, victim: &Victim, mut records: Range<u64>) -> u64 {
        let mut bytes = 0;
        while let Ok(Some(offer)) = self.find(id, &victim.queue, records.start, true)
            && offer.entry.first_record < records.end
        {
            let Offer { entry, selection, .. } = offer;
            records.start = entry.records().end;
            if victim.spares_errors && entry.has_errors {
                continue;
            }

            let is_bound = |frame: Frame| frame.send_state().is_some();
            let may_be_sent = id != OWN
                && self
                    .load(&selection, &selection.ranges[0])
                    .is_ok_and(|it| it.is_some_and(is_bound));
            let reason = if may_be_sent { DropReason::InDoubt } else { DropReason::Quota };
            self.resolve(&selection, Resolution::Dropped(reason), true);
            bytes += u64::from(entry.bytes);
        }
        bytes
    }

    /// Adds the records that were dropped or found damaged since the last call to the loss journal,
    /// and returns their ranges. Also adds the spools' damage and I/O errors to the statistics.
    pub(super) fn journal_losses(&mut self) -> Vec<Loss> {
        let mut losses = self.mailbox.losses();
        let mut recovered = Vec::new();
        for (id, spool) in &mut self.spools {
            let State::Open(source) = &mut spool.state else { continue };
            if source.reader.take_error().is_some() {
                self.counters.batch.spool_errors.add(1);
            }
            // The totals of an adopted spool are incomplete until it is indexed.
            if *id != OWN && !source.reader.is_indexed() {
                continue;
            }

            let (found, damages) = source.take_losses();
            self.counters.batch.spool_damages.add(damages);
            if !spool.is_journaled {
                spool.is_journaled = true;
                let new = losses.journal.add_recovered(found, &source.lost_totals());
                let missing = report_damage(&self.mailbox, source, &new);
                if missing > 0 {
                    let at_close = source.lost_at_close().min(missing);
                    let account = &mut self.earlier_losses;
                    account.add(Scope::EarlierRun, LossReason::AtClose, at_close);
                    account.add(Scope::EarlierRun, LossReason::Damaged, missing - at_close);
                }
                recovered.extend(new);
                continue;
            }

            if *id != OWN {
                let damaged = report_damage(&self.mailbox, source, &found);
                self.earlier_losses.add(Scope::EarlierRun, LossReason::Damaged, damaged);
            }
            if std::mem::take(&mut spool.has_new_losses) || !found.is_empty() {
                for lost in source.lost_totals().into_iter().filter(|lost| lost.total > 0) {
                    // The ranges of these losses are known, and bound them more closely.
                    losses.journal.set_total(&LostTotal { end: 0, ..lost });
                }
            }
            if *id == OWN {
                for loss in &found {
                    losses.resolve(loss.records.clone(), None);
                }
            }
            self.losses.extend(found);
        }

        sort::by_key(&mut self.losses, |loss| (loss.instance, loss.records.start));
        self.losses.dedup_by(|next, previous| previous.merge(next));
        for loss in &self.losses {
            losses.add(loss);
        }
        for (instance, reason, topic) in std::mem::take(&mut self.affected) {
            losses.add_affected(instance, reason, topic);
        }

        recovered.append(&mut self.losses);
        recovered
    }
}

/// Warns of the damaged records among the `losses` of `orphan`, and returns their number.
fn report_damage(mailbox: &Mailbox, orphan: &SpoolHandle, losses: &[Loss]) -> u64 {
    let damaged = losses.iter().filter(|loss| loss.cause == Cause::Damaged);
    let count = damaged.map(|loss| loss.records.end - loss.records.start).sum();

    // The survey has warned of an erased spool.
    if count > 0 && !orphan.slot.is_erased() {
        let message = format!(
            "dropped {} of an earlier run (damaged): its spool files are corrupt or missing; check \
             the disk, and spool.sync",
            counted(count, "record")
        );
        mailbox.warn(Warning { kind: WarningKind::Dropped, count, message });
    }
    count
}
