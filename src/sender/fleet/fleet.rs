//! The load balancer.

use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::time::Duration;

use fastrand::Rng;

use crate::common::ids::EndpointId;
use crate::common::ids::LaneId;
use crate::common::ids::Moment;
use crate::sender::backoff::Limits;
use crate::sender::fleet::Action;
use crate::sender::fleet::CloseReason;
use crate::sender::fleet::Options;
use crate::sender::fleet::candidate::Candidate;
use crate::sender::fleet::candidate::CandidateState;
use crate::sender::fleet::candidate::Target;
use crate::sender::fleet::endpoint::Name;
use crate::sender::fleet::lane::InFlight;
use crate::sender::fleet::lane::Lane;
use crate::sender::fleet::lane::LaneState;
use crate::sender::fleet::lane::Phase;
use crate::sender::fleet::meter::Answers;
use crate::sender::fleet::meter::Totals;
use crate::sender::fleet::quota::Quota;

/// The lanes of one sender and the servers that they can connect to.
///
/// `now` never decreases. Every event ends with `advance`, which handles all timers up to `now`.
/// Only `set_phase` changes `Candidate::lanes`.
#[derive(Debug)]
pub struct Fleet {
    pub(super) options: Options,
    pub(super) now: Moment,
    pub(super) random: Rng,
    pub(super) names: BTreeMap<EndpointId, Name>,
    pub(super) candidates: BTreeMap<Target, Candidate>,
    pub(super) lanes: Vec<Lane>,
    pub(super) actions: VecDeque<Action>,
    pub(super) is_shutting_down: bool,
    pub(super) answers: Answers,
    /// Lanes beyond the automatic number, and when the backlog last needed them.
    pub(super) extra_lanes: (usize, Moment),
    /// No lane is added before this time.
    pub(super) scales_out_at: Moment,
}

impl Fleet {
    /// Creates a load balancer without endpoints. `seed` drives jitter and tie-breaking. It must
    /// differ between processes, or they all reconnect at the same time.
    pub fn new(now: Moment, options: Options, seed: u64) -> Self {
        Self {
            options: options.bounded(),
            now,
            random: Rng::with_seed(seed),
            names: BTreeMap::new(),
            candidates: BTreeMap::new(),
            lanes: Vec::new(),
            actions: VecDeque::new(),
            is_shutting_down: false,
            answers: Answers::default(),
            extra_lanes: (0, now),
            scales_out_at: now,
        }
    }

    /// Drains and closes all lanes permanently. The shutdown is complete when [`Fleet::is_idle`].
    pub fn shutdown(&mut self, now: Moment) {
        self.observe(now);
        self.is_shutting_down = true;
        self.adjust_lane_count();
        self.advance();
    }

    /// Reports that the TCP connection is established. The TLS and protocol handshakes follow.
    pub fn handle_connected(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane)
            && let Phase::Connecting { deadline } = self.lanes[index].phase
        {
            self.set_phase(index, Phase::Handshaking { deadline });
        }
        self.advance();
    }

    /// Reports that the handshakes are complete, so the lane can take batches.
    pub fn handle_ready(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane)
            && self.lanes[index].is_connecting()
        {
            self.lanes[index].is_moving = false;
            self.lanes[index].quota = Quota::draw(self.now, &self.options, &mut self.random);
            self.lanes[index].progress(self.now);
            self.join_recent(index);
            self.set_phase(index, Phase::Ready);
        }
        self.advance();
    }

    /// Reports that the connection attempt or a handshake has failed, and the socket is closed.
    pub fn handle_connecting_failed(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane)
            && self.lanes[index].is_connecting()
        {
            self.note_failure(index, true);
            self.unbind(index);
        }
        self.advance();
    }

    /// Reports that the connection is closed, whether or not after an [`Action::Close`]. `clean`
    /// means a graceful close. Returns the tokens that were in flight, oldest first; their outcome
    /// is unknown.
    #[must_use = "the batches that were in flight have to be sent again"]
    pub fn handle_closed(&mut self, now: Moment, lane: LaneId, clean: bool) -> Vec<u64> {
        self.observe(now);
        let mut tokens = Vec::new();
        if let Some(index) = self.lane_index(lane) {
            match self.lanes[index].phase {
                Phase::Idle | Phase::Backoff | Phase::Resolving { .. } => {}
                Phase::Closing { .. } => tokens = self.unbind(index),
                Phase::Connecting { .. } | Phase::Handshaking { .. } => {
                    self.note_failure(index, true);
                    tokens = self.unbind(index);
                }
                Phase::Ready | Phase::Draining { .. } => {
                    // A healthy server may close an idle connection.
                    let is_ill = !clean || !self.lanes[index].in_flight.is_empty();
                    self.note_failure(index, is_ill);
                    tokens = self.unbind(index);
                }
            }
        }
        self.advance();
        tokens
    }

    /// Reports an acknowledgement. Returns false, and does nothing, if the batch is not in flight.
    pub fn handle_acknowledged(&mut self, now: Moment, lane: LaneId, token: u64) -> bool {
        self.observe(now);
        let now = self.now;
        let Some((index, entry)) = self.release(lane, token) else { return false };
        let InFlight { batch, since } = entry;
        let lane = &mut self.lanes[index];
        lane.backoff.reset();
        lane.latency.sample(now, now.since(since));
        lane.proven_rate =
            lane.proven_rate.max(f64::from(batch.bytes) / now.since(since).as_secs_f64());
        lane.totals.add(batch.records, batch.bytes);
        lane.progress(now);
        self.answers.add(now.since(since));
        let deadline = self.options.acknowledgement_deadline;
        if let Some(candidate) = self.candidate_of(index) {
            candidate.acknowledge(now, batch.records, batch.bytes, since, deadline);
        }
        self.advance();
        true
    }

    /// Reports that a batch was refused or not sent, while the connection stays open. Returns
    /// false, and does nothing, if the batch is not in flight on this lane.
    pub fn handle_returned(&mut self, now: Moment, lane: LaneId, token: u64) -> bool {
        self.observe(now);
        let Some((index, _)) = self.release(lane, token) else { return false };
        self.lanes[index].last_activity = self.now;
        self.advance();
        true
    }

    /// Reports that the server has sent data.
    pub fn handle_progress(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane) {
            self.lanes[index].progress(self.now);
        }
        self.advance();
    }

    /// Reports that the server throttles the lane. Its deadlines do not start before `until`.
    pub fn handle_silence(&mut self, now: Moment, lane: LaneId, until: Moment) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane) {
            self.lanes[index].be_silent(until);
        }
        self.advance();
    }

    /// Handles the timers that are due.
    pub fn handle_timeout(&mut self, now: Moment) {
        self.observe(now);
        self.scale_in();
        self.advance();
    }

    /// Returns the next action for the driver.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// When to call [`Fleet::handle_timeout`]; `None` if only an event can change anything.
    pub fn poll_timeout(&self) -> Option<Moment> {
        let lanes = self.lanes.iter().flat_map(|lane| lane.timer(&self.options)).flatten();
        let candidates = self.candidates.values().map(|candidate| candidate.available_at);
        let names = self.names.values().filter_map(Name::timer);
        // An overdue timer was either handled or is waiting for an event.
        lanes.chain(candidates).chain(names).filter(|moment| *moment > self.now).min()
    }

    pub(super) fn observe(&mut self, now: Moment) {
        self.now = self.now.max(now);
    }

    /// Handles every deadline and state change that is due.
    pub(super) fn advance(&mut self) {
        for index in 0..self.lanes.len() {
            self.check_deadlines(index);
        }
        // A drain that starts here ends with `handle_closed`, which calls this again.
        self.advance_binding();
        self.advance_rebinding();
    }

    pub(super) fn close(&mut self, index: usize, reason: CloseReason) {
        if !reason.is_clean() {
            self.note_failure(index, true);
        }
        if reason == CloseReason::Rebind {
            self.lanes[index].rebinds += 1;
        }
        self.set_phase(index, Phase::Closing { reason });
        self.actions.push_back(Action::Close { lane: Self::lane_id(index), reason });
    }

    pub(super) fn set_phase(&mut self, index: usize, phase: Phase) {
        let was_settled = self.lanes[index].is_settled();
        self.lanes[index].phase = phase;
        let is_settled = self.lanes[index].is_settled();
        if let Some(candidate) = self.candidate_of(index) {
            candidate.lanes += usize::from(is_settled);
            candidate.lanes -= usize::from(was_settled);
        }
    }

    pub(super) fn candidate_of(&mut self, index: usize) -> Option<&mut Candidate> {
        self.candidates.get_mut(&self.lanes[index].target?)
    }

    pub(super) fn lane_id(index: usize) -> LaneId {
        LaneId(u32::try_from(index).expect("lanes are bounded far below u32::MAX"))
    }

    pub(super) fn lane_index(&self, lane: LaneId) -> Option<usize> {
        usize::try_from(lane.0).ok().filter(|index| *index < self.lanes.len())
    }

    pub(super) fn backoff_limits(&self) -> Limits {
        Limits { shortest: self.options.backoff_min, longest: self.options.backoff_max }
    }

    /// Returns the backoff limits for `target`. While other servers are healthy, the delay is at
    /// most the rebind interval, so that a recovered server gets its share back within that time.
    /// While all are down, the full delay protects them from a reconnect storm.
    fn retry_limits(&self, target: Option<Target>) -> Limits {
        let limits = self.backoff_limits();
        let others_serve = self.candidates.iter().any(|(other, candidate)| {
            Some(*other) != target && candidate.state(self.now) == CandidateState::Active
        });
        match self.options.rebind_interval {
            Some(period) if others_serve => {
                Limits { longest: limits.longest.min(period), ..limits }
            }
            Some(_) | None => limits,
        }
    }

    fn check_deadlines(&mut self, index: usize) {
        let lane = &self.lanes[index];
        let is_late = lane.oldest_age(self.now)
            >= self.options.acknowledgement_deadline + lane.extra_deadline
            && !lane.in_flight.is_empty();
        match lane.phase {
            Phase::Idle | Phase::Backoff | Phase::Resolving { .. } | Phase::Closing { .. } => {}
            Phase::Connecting { deadline } | Phase::Handshaking { deadline } => {
                if self.now >= deadline {
                    self.close(index, CloseReason::ConnectDeadline);
                }
            }
            Phase::Ready | Phase::Draining { .. } if is_late => {
                self.close(index, CloseReason::AcknowledgementDeadline);
            }
            Phase::Ready => {
                if lane.heartbeat_timer(&self.options).is_some_and(|due| self.now >= due) {
                    self.beat(index);
                }
            }
            Phase::Draining { .. } => {}
        }
    }

    fn beat(&mut self, index: usize) {
        if self.lanes[index].heartbeat_at.is_some() {
            self.close(index, CloseReason::HeartbeatMissed);
        } else {
            self.lanes[index].heartbeat_at = Some(self.now);
            self.actions.push_back(Action::Heartbeat { lane: Self::lane_id(index) });
        }
    }

    /// Records a lane's failure and starts its backoff. With `eject`, its server is ejected too.
    fn note_failure(&mut self, index: usize, eject: bool) {
        let limits = self.retry_limits(self.lanes[index].target);
        let lane = &mut self.lanes[index];
        lane.failures += 1;
        lane.is_moving = false;
        lane.not_before = self.now.after(lane.backoff.next_delay(limits, &mut self.random));
        let target = lane.target.filter(|_| eject);
        let bound_at = lane.bound_at;
        if let Some(candidate) = target.and_then(|target| self.candidates.get_mut(&target)) {
            candidate.eject(self.now, bound_at, limits, &mut self.random);
        }
    }

    /// Detaches the lane from its server, and returns the tokens that were in flight.
    fn unbind(&mut self, index: usize) -> Vec<u64> {
        // Pending actions for the closed connection must not apply to the next one.
        let lane = Self::lane_id(index);
        self.actions.retain(|action| action.lane() != Some(lane));
        let phase = if self.lanes[index].is_retiring { Phase::Idle } else { Phase::Backoff };
        self.set_phase(index, phase);
        let entries = std::mem::take(&mut self.lanes[index].in_flight);
        if let Some(candidate) = self.candidate_of(index) {
            entries.iter().for_each(|entry| candidate.release(entry.batch.bytes));
        }
        let lane = &mut self.lanes[index];
        lane.in_flight_bytes = 0;
        lane.is_retiring = false;
        lane.target = None;
        entries.iter().map(|entry| entry.batch.token).collect()
    }

    fn release(&mut self, lane: LaneId, token: u64) -> Option<(usize, InFlight)> {
        let index = self.lane_index(lane)?;
        let entry = self.lanes[index].release(token)?;
        if let Some(candidate) = self.candidate_of(index) {
            candidate.release(entry.batch.bytes);
        }
        Some((index, entry))
    }
}

/// A snapshot of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LaneView {
    /// Its ID, which stays the same across connections.
    pub id: LaneId,
    /// Its current state.
    pub state: LaneState,
    /// Its server, in the states from `Connecting` to `Closing`.
    pub target: Option<Target>,
    /// Unacknowledged batches.
    pub in_flight_batches: usize,
    /// Unacknowledged bytes.
    pub in_flight_bytes: u64,
    /// The smoothed time from `assign` to the acknowledgement on its current connection.
    pub latency: Option<Duration>,
    /// What was acknowledged on all its connections.
    pub acknowledged: Totals,
    /// How often it has closed a connection to rebind.
    pub rebinds: u64,
    /// How often it failed.
    pub failures: u64,
}

/// A snapshot of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CandidateView {
    /// Its endpoint and address.
    pub target: Target,
    /// Whether lanes may connect to it.
    pub state: CandidateState,
    /// The number of its lanes that are connecting or ready.
    pub lanes: usize,
    /// Unacknowledged batches over all lanes.
    pub in_flight_batches: usize,
    /// Unacknowledged bytes over all lanes.
    pub in_flight_bytes: u64,
    /// Smoothed time from `assign` to the acknowledgement.
    pub latency: Option<Duration>,
    /// What it acknowledged.
    pub acknowledged: Totals,
    /// How many lanes failed on it.
    pub failures: u64,
}

impl Fleet {
    /// Returns all lanes, in order of ID.
    pub fn lanes(&self) -> impl Iterator<Item = LaneView> {
        self.lanes.iter().enumerate().map(|(index, lane)| LaneView {
            id: Self::lane_id(index),
            state: lane.state(),
            target: lane.target,
            in_flight_batches: lane.in_flight.len(),
            in_flight_bytes: lane.in_flight_bytes,
            latency: lane.latency.smoothed(),
            acknowledged: lane.totals,
            rebinds: lane.rebinds,
            failures: lane.failures,
        })
    }

    /// Returns all servers in order of endpoint and address, including recently removed ones.
    pub fn candidates(&self) -> impl Iterator<Item = CandidateView> {
        self.candidates.iter().map(|(target, candidate)| CandidateView {
            target: *target,
            state: candidate.state(self.now),
            lanes: candidate.lanes,
            in_flight_batches: candidate.in_flight_batches,
            in_flight_bytes: candidate.in_flight_bytes,
            latency: candidate.latency.smoothed(),
            acknowledged: candidate.totals,
            failures: candidate.failures,
        })
    }

    /// Returns the histogram of acknowledgement latencies.
    pub fn answers(&self) -> Answers {
        self.answers
    }

    /// The lowest acknowledgement latency of the lane's connection.
    pub fn round_trip(&self, lane: LaneId) -> Option<Duration> {
        self.lanes[self.lane_index(lane)?].latency.lowest
    }

    /// The size of a batch that the lane is known to deliver well within the deadline.
    pub(crate) fn proven_bytes(&self, lane: LaneId) -> usize {
        let rate = self.lane_index(lane).map_or(0.0, |index| self.lanes[index].proven_rate);
        (rate * (self.options.acknowledgement_deadline / 4).as_secs_f64()) as usize
    }

    /// Gives the lane's newest batch, and those that queue behind it, `extra` time for the
    /// acknowledgement. Returns the extension that is now in effect.
    pub(crate) fn extend_deadline(&mut self, lane: LaneId, extra: Duration) -> Duration {
        let Some(index) = self.lane_index(lane) else { return extra };
        let lane = &mut self.lanes[index];
        let is_alone = lane.in_flight.len() <= 1;
        lane.extra_deadline = if is_alone { extra } else { extra.max(lane.extra_deadline) };
        lane.extra_deadline
    }

    /// How long the lane's oldest batch has been in flight.
    pub(crate) fn oldest_age(&self, now: Moment, lane: LaneId) -> Duration {
        self.lane_index(lane).map_or(Duration::ZERO, |index| self.lanes[index].oldest_age(now))
    }

    /// Whether all lanes are idle, which completes a [`Fleet::shutdown`].
    pub fn is_idle(&self) -> bool {
        self.lanes.iter().all(|lane| lane.state() == LaneState::Idle)
    }
}
