//! The load balancer: makes every decision about connections, without doing any I/O.
//!
//! It decides which server each lane connects to, when a lane times out, backs off or rebinds, and
//! which lane gets the next batch. Its *driver*, the connection pool, owns the sockets, resolver,
//! sessions and clock.
//!
//! An *endpoint* is a host name and port. A *server* is one resolved address of an endpoint. A
//! *lane* holds at most one connection to a server, and keeps its ID across reconnects.
//!
//! ```text
//! server:  Active -> Ejected -> HalfOpen -> Active
//! lane:    Idle -> Backoff <-> Resolving -> Connecting -> Handshaking -> Ready
//!               -> Draining -> Closing -> Backoff or Idle
//! ```
//!
//! Behind a TCP load balancer, one server stands for several backends. A failure therefore costs
//! only its own lane while another lane to the same server works.
//!
//! # Calling order
//!
//! The methods of [`LoadBalancer`] fall into four groups, as in quinn-proto:
//!
//! * `handle_*` methods report events. Call [`LoadBalancer::handle_timeout`] at the time that
//!   [`LoadBalancer::poll_timeout`] returns; extra calls are harmless.
//! * Commands: [`LoadBalancer::set_endpoints`], [`LoadBalancer::assign`] and
//!   [`LoadBalancer::shutdown`].
//! * After an event or command, call `poll_action` until it returns `None`, then `poll_timeout`.
//! * Getters for statistics: [`LoadBalancer::lanes`] and [`LoadBalancer::servers`].
//!
//! The driver must eventually answer each [`Action`]:
//!
//! * `Resolve` with [`LoadBalancer::handle_resolved`] or [`LoadBalancer::handle_resolve_failed`].
//!   If the endpoint's host has changed meanwhile, the answer is ignored and another `Resolve` is
//!   issued.
//! * `Connect` with [`LoadBalancer::handle_connected`] and then [`LoadBalancer::handle_ready`], or
//!   with [`LoadBalancer::handle_connecting_failed`].
//! * `Close` with [`LoadBalancer::handle_closed`], even if the socket is already gone. This cancels
//!   any other answer that the lane owes.
//!
//! Events that do not fit a lane's state are ignored, so late ones are harmless. If `now` goes
//! backwards, time is treated as standing still.
//!
//! # Invariants
//!
//! * A token passed to `assign` is in flight on exactly one lane until it is acknowledged,
//!   returned, or listed by `handle_closed`.
//! * A lane never exceeds `in_flight_batches_max`. It exceeds its byte limit only with a single
//!   oversized batch.
//! * A lane closes for a rebind only when nothing is in flight, so no batch is left in doubt.
//! * `poll_timeout` is always later than the last `now`, so a driver cannot spin.
//! * Memory is bounded by [`endpoint::ENDPOINTS_MAX`], [`SERVERS_MAX`] and the windows.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use fastrand::Rng;

use crate::pipeline::backoff::Limits;
use crate::pipeline::sender::connections::load_balancer::endpoint::EndpointState;
use crate::pipeline::sender::connections::load_balancer::lane::{Failure, InFlight, Lane, Phase};
use crate::pipeline::sender::connections::load_balancer::rebind_limit::RebindLimit;
use crate::pipeline::sender::connections::load_balancer::server::{Blame, Server};
use crate::primitives::ids::{EndpointId, LaneId, Moment};
use crate::primitives::sort;
use crate::primitives::vec_map::{VecMap, VecSet};

mod action;
mod endpoint;
mod lane;
mod meter;
mod options;
mod rebind_limit;
mod server;
#[cfg(test)]
mod tests;
mod view;
mod window;

pub use action::Action;
pub(crate) use action::CloseReason;
pub use endpoint::Endpoint;
pub(crate) use endpoint::EndpointsError;
pub use lane::BatchReservation;
pub(crate) use lane::LaneState;
pub(crate) use meter::AckHistogram;
pub use options::Options;
pub(crate) use server::{ServerState, Target};
pub(crate) use view::{LaneView, ServerView};

/// The maximum number of servers over all endpoints; further addresses are ignored. This includes
/// up to 64 removed servers, whose totals and backoff are remembered.
pub(crate) const SERVERS_MAX: usize = 1024;

/// How many removed servers are remembered.
const REMOVED_KEPT_MAX: usize = 64;
/// The minimum number of lanes if their number is chosen automatically. With two, a single server
/// stays busy while one lane is at its in-flight limit or reconnects.
const AUTOMATIC_LANES_MIN: usize = 2;
/// The interval at which lanes that were added under high load are closed again. Each time it
/// passes without a request for more lanes, one such lane per server is closed.
const SCALE_IN_AFTER: Duration = Duration::from_secs(30);
/// The divisor that limits concurrent rebinds: at most one in this many lanes rebinds at a time.
const REBINDING_SHARE: usize = 4;
/// Servers whose latencies differ by less than this factor count as equally fast.
const LATENCY_TOLERANCE: u32 = 2;
/// Latencies below this value count as equal, because their differences are scheduling noise.
const LATENCY_FLOOR: Duration = Duration::from_millis(5);
/// A lane may always have this many bytes in flight, even if its share of
/// `Options::in_flight_bytes_total` is smaller. It is the size of one full request.
const SHARE_BYTES_MIN: u64 = 1 << 20;
/// The most lanes that are added to look for a working backend while all others are refused.
const SPARE_LANES_MAX: usize = 4;
/// The number of lanes that may wait for a relay's next hop without being missed, as a multiple of
/// the number of lanes wanted. Further ones stay in use instead.
const HELD_LANES_FACTOR: usize = 2;
/// A server that has not been tried for this long, on top of the longest backoff and the
/// acknowledgement deadline, no longer counts as failing. It is just not in use.
const FAILURE_MEMORY: Duration = Duration::from_secs(10);
/// The limit to which `Options::connect_timeout` grows, as in Kafka's Java client
/// (`socket.connection.setup.timeout.max.ms`).
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// Decides which server each connection (lane) goes to, when it reconnects, and which lane gets the
/// next batch. It does no I/O: the connection pool reports events and carries out its actions.
///
/// Internally, `self.now` never decreases, and event handlers end with `advance`, which handles all
/// timers up to that time. Only `set_phase` changes `Server::lanes`.
#[derive(Debug)]
pub struct LoadBalancer {
    options: Options,
    now: Moment,
    random: Rng,
    endpoints_by_id: VecMap<EndpointId, EndpointState>,
    servers: VecMap<Target, Server>,
    lanes: Vec<Lane>,
    actions: VecDeque<Action>,
    is_shutting_down: bool,
    answers: AckHistogram,
    acknowledged_bytes: u64,
    /// The number of lanes that were added because of high load, and when they were last needed or
    /// last reduced. They are reduced `SCALE_IN_AFTER` after that time.
    extra_lanes: (usize, Moment),
    /// The earliest time at which lanes may be added under high load. It is postponed when a server
    /// is overloaded.
    scales_out_at: Moment,
    /// The number of lanes that were added because all others are refused.
    spare_lanes: usize,
}

impl LoadBalancer {
    /// Creates a load balancer without endpoints. `seed` drives jitter and tie-breaking. It must
    /// differ between processes, or they all reconnect at the same time.
    pub fn new(now: Moment, options: Options, seed: u64) -> Self {
        Self {
            options: options.bounded(),
            now,
            random: Rng::with_seed(seed),
            endpoints_by_id: VecMap::new(),
            servers: VecMap::new(),
            lanes: Vec::new(),
            actions: VecDeque::new(),
            is_shutting_down: false,
            answers: AckHistogram::default(),
            acknowledged_bytes: 0,
            extra_lanes: (0, now),
            scales_out_at: now,
            spare_lanes: 0,
        }
    }

    /// Drains and closes all lanes permanently. The shutdown is complete when
    /// [`LoadBalancer::is_idle`].
    pub fn shutdown(&mut self, now: Moment) {
        self.observe(now);
        self.is_shutting_down = true;
        self.adjust_lane_count();
        self.advance();
    }

    /// Reports that the connection is established, with any TLS. The protocol's handshake follows.
    pub fn handle_connected(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane)
            && let Phase::Connecting { .. } = self.lanes[index].phase
        {
            let deadline = self.step_deadline(index);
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
            self.lanes[index].is_rebinding = false;
            self.lanes[index].rebind_limit =
                RebindLimit::draw(self.now, &self.options, &mut self.random);
            self.lanes[index].progress(self.now);
            self.level_recent_load(index);
            self.set_phase(index, Phase::Ready);
            if let Some(server) = self.server_of(index) {
                server.connect_timeouts = 0;
                server.has_been_ready = true;
            }
            if self.lanes[index].failure.is_some_and(|it| !it.needs_acknowledgement) {
                self.clear_failure(index);
            }
        }
        self.advance();
    }

    /// Reports that the connection attempt or a handshake has failed, and the socket is closed.
    pub fn handle_connecting_failed(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane)
            && self.lanes[index].is_connecting()
        {
            self.record_failure(index, Blame::UnlessWorkingSince(Moment(0)));
            self.detach(index);
        }
        self.advance();
    }

    /// Reports that the lane's connection is closed, whether or not an [`Action::Close`] asked for
    /// it. `clean` is true for a graceful close.
    ///
    /// Returns the `BatchReservation::token` of each batch that was in flight, oldest first. The
    /// outcome of these batches is unknown.
    #[must_use = "the batches that were in flight have to be sent again"]
    pub fn handle_closed(&mut self, now: Moment, lane: LaneId, clean: bool) -> Vec<u64> {
        self.observe(now);
        let mut tokens = Vec::new();
        if let Some(index) = self.lane_index(lane) {
            match self.lanes[index].phase {
                Phase::Idle | Phase::Backoff | Phase::Resolving { .. } => {}
                Phase::Closing { .. } => tokens = self.detach(index),
                Phase::Connecting { .. } | Phase::Handshaking { .. } => {
                    self.record_failure(index, Blame::UnlessWorkingSince(Moment(0)));
                    tokens = self.detach(index);
                }
                Phase::Ready | Phase::Draining { .. } => {
                    // A healthy server may close an idle connection.
                    if clean && self.lanes[index].in_flight.is_empty() {
                        self.back_off(index);
                    } else {
                        self.record_failure(index, Blame::UnlessWorkingSince(Moment(0)));
                    }
                    tokens = self.detach(index);
                }
            }
        }
        self.advance();
        tokens
    }

    /// Reports that the server has acknowledged the batch whose `BatchReservation::token` is
    /// `token`. Returns false, and does nothing, if that batch is not in flight on this lane.
    pub fn handle_acknowledged(&mut self, now: Moment, lane: LaneId, token: u64) -> bool {
        self.observe(now);
        let now = self.now;
        let Some((index, entry)) = self.remove_in_flight(lane, token) else { return false };
        let InFlight { batch, since } = entry;
        let lane = &mut self.lanes[index];
        lane.backoff.reset();
        lane.latency.sample(now, now.since(since));
        lane.proven_rate =
            lane.proven_rate.max(f64::from(batch.bytes) / now.since(since).as_secs_f64());
        lane.totals.add(batch.records, batch.bytes);
        lane.progress(now);
        lane.acknowledged_at = Some(now);
        lane.is_refusing = false;
        lane.not_before = lane.not_before.min(now);
        if !lane.is_held || lane.in_flight.is_empty() {
            self.clear_failure(index);
        }
        if std::mem::take(&mut self.spare_lanes) > 0 {
            self.adjust_lane_count();
        }
        self.answers.add(now.since(since));
        self.acknowledged_bytes += u64::from(batch.bytes);
        let deadline = self.options.acknowledgement_deadline;
        if let Some(server) = self.server_of(index) {
            server.acknowledge(now, batch.records, batch.bytes, since, deadline);
        }
        // A broker's response acknowledges hundreds of batches, and `handle_progress` follows it.
        if !self.options.one_lane_per_endpoint || self.lanes[index].in_flight.is_empty() {
            self.advance();
        }
        true
    }

    /// Reports that a batch was rejected or could not be sent, while its connection stays open. The
    /// batch then no longer counts as in flight. Returns false, and does nothing, if no batch with
    /// this `token` is in flight on the lane.
    pub fn handle_returned(&mut self, now: Moment, lane: LaneId, token: u64) -> bool {
        self.observe(now);
        let Some((index, _)) = self.remove_in_flight(lane, token) else { return false };
        self.lanes[index].last_activity = self.now;
        self.advance();
        true
    }

    /// Reports that the server has sent data. In a handshake, that starts the next step. The
    /// session bounds the number of steps, and the time for each whole response.
    pub fn handle_progress(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane) {
            self.lanes[index].progress(self.now);
            if let Phase::Handshaking { .. } = self.lanes[index].phase {
                let deadline = self.step_deadline(index);
                self.set_phase(index, Phase::Handshaking { deadline });
            }
        }
        self.advance();
    }

    /// Reports that the server has throttled the lane and may not respond before `until`. The
    /// lane's acknowledgement and heartbeat deadlines are counted from that time at the earliest.
    pub fn handle_throttled(&mut self, now: Moment, lane: LaneId, until: Moment) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane) {
            self.lanes[index].mute(until);
        }
        self.advance();
    }

    /// Handles the timers that are due.
    pub fn handle_timeout(&mut self, now: Moment) {
        self.observe(now);
        self.scale_in();
        self.advance();
    }

    /// Returns the next action that the connection pool must carry out, if there is one.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// Returns when to call [`LoadBalancer::handle_timeout`], or `None` if no timer is pending.
    pub fn poll_timeout(&self) -> Option<Moment> {
        let lanes = self.lanes.iter().flat_map(|lane| lane.timer(&self.options)).flatten();
        let servers = self.servers.values().map(|server| server.available_at);
        let endpoints_by_id = self.endpoints_by_id.values().filter_map(EndpointState::timer);
        // An overdue timer was either handled or is waiting for an event.
        lanes.chain(servers).chain(endpoints_by_id).filter(|moment| *moment > self.now).min()
    }

    fn observe(&mut self, now: Moment) {
        self.now = self.now.max(now);
    }

    /// Handles every deadline and state change that is due.
    fn advance(&mut self) {
        for index in 0..self.lanes.len() {
            self.check_deadlines(index);
        }
        // A drain that starts here ends with `handle_closed`, which calls this again.
        self.advance_connecting();
        self.advance_rebinding();
    }

    fn close(&mut self, index: usize, reason: CloseReason) {
        if !reason.is_clean() {
            let since = self.lanes[index].waiting_since();
            self.record_failure(index, Blame::UnlessWorkingSince(since));
        }
        if reason == CloseReason::Rebind {
            self.lanes[index].rebinds += 1;
        }
        self.set_phase(index, Phase::Closing { reason });
        self.actions.push_back(Action::Close { lane: Self::lane_id(index), reason });
    }

    fn set_phase(&mut self, index: usize, phase: Phase) {
        let was_attached = self.lanes[index].is_attached();
        self.lanes[index].phase = phase;
        let is_attached = self.lanes[index].is_attached();
        if let Some(server) = self.server_of(index) {
            server.lanes += usize::from(is_attached);
            server.lanes -= usize::from(was_attached);
        }
    }

    fn server_of(&mut self, index: usize) -> Option<&mut Server> {
        self.servers.get_mut(&self.lanes[index].target?)
    }

    fn lane_id(index: usize) -> LaneId {
        LaneId(u32::try_from(index).expect("lanes are bounded far below u32::MAX"))
    }

    fn lane_index(&self, lane: LaneId) -> Option<usize> {
        usize::try_from(lane.0).ok().filter(|index| *index < self.lanes.len())
    }

    fn backoff_limits(&self) -> Limits {
        Limits { shortest: self.options.backoff_min, longest: self.options.backoff_max }
    }

    /// Returns the minimum and maximum backoff after a failure of the server `target`.
    ///
    /// While another server is healthy, the maximum is capped at the rebind interval, so that a
    /// recovered server gets its share of the load back within that time. While all servers are
    /// down, the full backoff protects them from a reconnect storm.
    fn retry_limits(&self, target: Option<Target>) -> Limits {
        let limits = self.backoff_limits();
        match self.options.rebind_interval {
            Some(period) if self.others_serve(target) => {
                Limits { longest: limits.longest.min(period), ..limits }
            }
            Some(_) | None => limits,
        }
    }

    /// Whether a server other than `target` is healthy.
    fn others_serve(&self, target: Option<Target>) -> bool {
        self.servers.iter().any(|(other, server)| {
            Some(*other) != target && server.state(self.now) == ServerState::Active
        })
    }

    fn check_deadlines(&mut self, index: usize) {
        let lane = &self.lanes[index];
        let is_late = lane.acknowledgement_deadline(&self.options).is_some_and(|at| self.now >= at);
        match lane.phase {
            Phase::Idle | Phase::Backoff | Phase::Resolving { .. } | Phase::Closing { .. } => {}
            Phase::Connecting { deadline } | Phase::Handshaking { deadline } => {
                if self.now >= deadline {
                    if let Some(server) = self.server_of(index) {
                        server.connect_timeouts = server.connect_timeouts.saturating_add(1);
                    }
                    self.close(index, CloseReason::ConnectDeadline);
                }
            }
            Phase::Ready | Phase::Draining { .. } if is_late => {
                self.close(index, CloseReason::AcknowledgementDeadline);
            }
            Phase::Ready => {
                if lane.heartbeat_timer(&self.options).is_some_and(|due| self.now >= due) {
                    self.heartbeat(index);
                }
            }
            Phase::Draining { .. } => {}
        }
    }

    fn heartbeat(&mut self, index: usize) {
        if self.lanes[index].heartbeat_at.is_some() {
            self.close(index, CloseReason::HeartbeatMissed);
        } else {
            self.lanes[index].heartbeat_at = Some(self.now);
            self.actions.push_back(Action::Heartbeat { lane: Self::lane_id(index) });
        }
    }

    /// Detaches the lane from its server after its connection has ended. Returns the
    /// `BatchReservation::token` of each batch that was in flight.
    fn detach(&mut self, index: usize) -> Vec<u64> {
        // Pending actions for the closed connection must not apply to the next one.
        let lane = Self::lane_id(index);
        self.actions.retain(|action| action.lane() != Some(lane));
        let phase = if self.lanes[index].is_retiring { Phase::Idle } else { Phase::Backoff };
        self.set_phase(index, phase);
        self.unload_server(index);
        let lane = &mut self.lanes[index];
        let entries = std::mem::take(&mut lane.in_flight);
        lane.is_held = false;
        lane.in_flight_bytes = 0;
        lane.is_retiring = false;
        lane.target = None;
        entries.iter().map(|entry| entry.batch.token).collect()
    }

    /// Subtracts the lane's batches from its server's load, unless that has been done.
    fn unload_server(&mut self, index: usize) {
        let lane = &self.lanes[index];
        let server = lane.target.and_then(|target| self.servers.get_mut(&target));
        let Some(server) = server.filter(|_| !lane.is_held) else { return };
        for entry in &lane.in_flight {
            server.remove_in_flight(entry.batch.bytes);
        }
    }

    fn remove_in_flight(&mut self, lane: LaneId, token: u64) -> Option<(usize, InFlight)> {
        let index = self.lane_index(lane)?;
        let entry = self.lanes[index].remove_in_flight(token)?;
        if !self.lanes[index].is_held
            && let Some(server) = self.server_of(index)
        {
            server.remove_in_flight(entry.batch.bytes);
        }
        Some((index, entry))
    }
}

/// Methods that handle failures, refusals and waiting relays.
impl LoadBalancer {
    /// Whether another lane to the same server is worth trying after this one was refused.
    pub(crate) fn has_usable_sibling(&self, lane: LaneId) -> bool {
        self.lane_index(lane).is_some_and(|index| self.usable_siblings(index).next().is_some())
    }

    /// Reports that the server has refused the lane's batches, for example because its disk is
    /// full. The lane backs off, and then tests the server with one batch.
    ///
    /// The connection stays open. A TCP load balancer that prefers the backend with the fewest
    /// connections would otherwise send every new one there. For the same reason, a spare lane is
    /// added before any is closed if no other lane is usable.
    pub(crate) fn handle_refused(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane)
            && self.lanes[index].phase == Phase::Ready
            && self.lanes[index].not_before <= self.now
        {
            self.lanes[index].is_refusing = true;
            self.record_failure(index, Blame::Lane);
            if !self.lanes.iter().any(Lane::is_usable) {
                self.look_for_other_backend(index);
            }
        }
        self.advance();
    }

    /// Ends the current backoff of all lanes, servers and name lookups. After another failure, each
    /// backs off as long as it would have otherwise.
    pub(crate) fn end_backoff(&mut self, now: Moment) {
        self.observe(now);
        for lane in &mut self.lanes {
            lane.not_before = lane.not_before.min(self.now);
        }
        for server in self.servers.values_mut() {
            server.available_at = server.available_at.min(self.now);
        }
        for endpoint in self.endpoints_by_id.values_mut() {
            endpoint.end_backoff(self.now);
        }
        self.advance();
    }

    /// Ejects the lane's server because it refuses all batches. The lane closes only when those in
    /// flight are answered, since the server may accept some of them.
    pub(crate) fn abandon(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane)
            && matches!(self.lanes[index].phase, Phase::Ready | Phase::Draining { .. })
            && self.lanes[index].phase != (Phase::Draining { reason: CloseReason::Refused })
        {
            self.lanes[index].is_refusing = true;
            self.record_failure(index, Blame::Server);
            self.set_phase(index, Phase::Draining { reason: CloseReason::Refused });
        }
        self.advance();
    }

    /// Reports that a relay has the lane's batches and waits for its next hop. Sending them
    /// elsewhere would duplicate them, so their deadline starts again.
    ///
    /// A stalled lane then takes no more batches, and another lane replaces it. Returns whether the
    /// lane is stalled.
    pub(crate) fn handle_held(&mut self, now: Moment, lane: LaneId) -> bool {
        self.observe(now);
        let Some(index) = self.lane_index(lane) else { return false };
        let lane = &mut self.lanes[index];
        lane.excused_at = self.now;
        let is_stalled = lane.oldest_age(self.now) > self.options.acknowledgement_deadline / 2;
        let is_open = matches!(lane.phase, Phase::Ready | Phase::Draining { .. });
        if is_stalled && is_open {
            self.mark_failing(index);
            self.hold(index);
        }
        self.advance();
        is_stalled
    }

    /// Replaces a lane that waits for a relay's next hop, unless too many do.
    fn hold(&mut self, index: usize) {
        let held = self.lanes.iter().filter(|lane| lane.is_held).count();
        if self.lanes[index].is_held || held >= HELD_LANES_FACTOR * self.shared_lanes_wanted() {
            return;
        }
        self.unload_server(index);
        let lane = &mut self.lanes[index];
        lane.is_held = true;
        lane.is_rebinding = false;
        lane.is_retiring = true;
        self.set_phase(index, Phase::Draining { reason: CloseReason::Rebind });
        self.adjust_lane_count();
    }

    fn look_for_other_backend(&mut self, refused: usize) {
        if self.spare_lanes < SPARE_LANES_MAX {
            self.spare_lanes += 1;
            self.adjust_lane_count();
        } else {
            self.set_phase(refused, Phase::Draining { reason: CloseReason::Refused });
        }
    }

    fn usable_siblings(&self, index: usize) -> impl Iterator<Item = &Lane> {
        let target = self.lanes[index].target;
        let stalled_after = self.options.acknowledgement_deadline / 2;
        let others = self.lanes.iter().enumerate().filter(move |(other, _)| *other != index);
        others.map(|(_, lane)| lane).filter(move |lane| {
            lane.target == target && lane.is_usable() && lane.oldest_age(self.now) <= stalled_after
        })
    }

    /// Records a lane's failure and starts its backoff. An ejected server also gets no new
    /// connections until its own backoff has passed.
    fn record_failure(&mut self, index: usize, blame: Blame) {
        let ejects = match blame {
            Blame::Lane => false,
            Blame::Server => true,
            Blame::UnlessWorkingSince(since) => {
                !self.usable_siblings(index).any(|lane| lane.acknowledged_at >= Some(since))
            }
        };
        let limits = self.back_off(index);
        self.mark_failing(index);
        let lane = &self.lanes[index];
        let Some(server) = lane.target.and_then(|it| self.servers.get_mut(&it)) else { return };
        // A refusal alone leaves the connection intact.
        server.failures += u64::from(!matches!(blame, Blame::Lane));
        if ejects {
            server.eject(self.now, lane.connect_started_at, limits, &mut self.random);
        }
    }

    /// Starts the lane's backoff, and returns the limits that apply to it.
    fn back_off(&mut self, index: usize) -> Limits {
        let limits = self.retry_limits(self.lanes[index].target);
        let lane = &mut self.lanes[index];
        lane.failures += 1;
        lane.is_rebinding = false;
        lane.not_before = self.now.after(lane.backoff.next_delay(limits, &mut self.random));
        limits
    }

    fn mark_failing(&mut self, index: usize) {
        let now = self.now;
        let lane = &mut self.lanes[index];
        let needs_acknowledgement = lane.is_refusing || !lane.in_flight.is_empty();
        lane.failure = lane.target.map(|target| Failure { target, needs_acknowledgement });
        if let Some(server) = self.server_of(index) {
            server.failed_at = Some(now);
        }
    }

    /// Notes that the lane works. Its server has recovered if no other lane still fails on it.
    fn clear_failure(&mut self, index: usize) {
        self.lanes[index].failure = None;
        let target = self.lanes[index].target;
        let fails_there = |lane: &Lane| {
            lane.phase != Phase::Idle && lane.failure.map(|failure| failure.target) == target
        };
        if !self.lanes.iter().any(fails_there)
            && let Some(server) = self.server_of(index)
        {
            server.failed_at = None;
        }
    }
}

impl LoadBalancer {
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
    pub fn servers(&self) -> impl Iterator<Item = ServerView> {
        let Options { backoff_max, acknowledgement_deadline, .. } = self.options;
        let memory = backoff_max + acknowledgement_deadline + FAILURE_MEMORY;
        self.servers.iter().map(move |(target, server)| ServerView {
            has_failing_lane: server.failed_at.is_some_and(|at| self.now.since(at) < memory),
            target: *target,
            state: server.state(self.now),
            lanes: server.lanes,
            in_flight_batches: server.in_flight_batches,
            in_flight_bytes: server.in_flight_bytes,
            latency: server.latency.smoothed(),
            acknowledged: server.totals,
            failures: server.failures,
        })
    }

    /// Whether a lane that has not failed is delivering to the server `target`.
    pub(crate) fn has_working_lane(&self, target: Target) -> bool {
        let mut lanes = self.lanes.iter().filter(|lane| lane.target == Some(target));
        lanes.any(|it| it.is_usable() && it.acknowledged_at.is_some() && it.failure.is_none())
    }

    /// Whether a handshake with the server `target` has ever succeeded.
    pub(crate) fn has_been_ready(&self, target: Target) -> bool {
        self.servers.get(&target).is_some_and(|server| server.has_been_ready)
    }

    /// Returns the bytes that all servers have acknowledged, including forgotten ones.
    pub fn acknowledged_bytes(&self) -> u64 {
        self.acknowledged_bytes
    }

    /// Returns the histogram of acknowledgement latencies.
    pub fn ack_histogram(&self) -> AckHistogram {
        self.answers
    }

    /// Returns the lowest acknowledgement latency that was measured on the lane's connection.
    pub fn round_trip(&self, lane: LaneId) -> Option<Duration> {
        self.lanes[self.lane_index(lane)?].latency.lowest
    }

    /// Returns a batch size in bytes that is unlikely to time out on this lane, or 0 before the
    /// lane's first acknowledgement. At the best rate measured on the connection, such a batch
    /// takes a quarter of the acknowledgement deadline.
    pub(crate) fn proven_bytes(&self, lane: LaneId) -> usize {
        let rate = self.lane_index(lane).map_or(0.0, |index| self.lanes[index].proven_rate);
        (rate * (self.options.acknowledgement_deadline / 4).as_secs_f64()) as usize
    }

    /// Extends the lane's acknowledgement deadline by `extra`, for the batch that was just
    /// assigned.
    ///
    /// All batches in flight on a lane share one extension, so a longer one stays in effect while
    /// earlier batches are in flight. Returns the extension that now applies.
    pub(crate) fn extend_deadline(&mut self, lane: LaneId, extra: Duration) -> Duration {
        let Some(index) = self.lane_index(lane) else { return extra };
        let lane = &mut self.lanes[index];
        let is_alone = lane.in_flight.len() <= 1;
        lane.extra_deadline = if is_alone { extra } else { extra.max(lane.extra_deadline) };
        lane.extra_deadline
    }

    /// Returns how long the lane's oldest batch has been in flight, or zero if there is none.
    pub(crate) fn oldest_age(&self, now: Moment, lane: LaneId) -> Duration {
        self.lane_index(lane).map_or(Duration::ZERO, |index| self.lanes[index].oldest_age(now))
    }

    /// Whether all lanes are idle, which completes a [`LoadBalancer::shutdown`].
    pub fn is_idle(&self) -> bool {
        self.lanes.iter().all(|lane| lane.state() == LaneState::Idle)
    }
}

/// Methods that maintain the endpoints (host names) and their servers (resolved addresses).
///
/// `EndpointState::addresses` counts an endpoint's servers that are not marked as removed. A
/// removed server's state is deleted only when no lane uses it. A failed lookup removes no server.
impl LoadBalancer {
    /// Replaces the endpoints. Lanes to unchanged endpoints stay connected, and the others drain.
    pub fn set_endpoints(
        &mut self,
        now: Moment,
        endpoints: &[Endpoint],
    ) -> Result<(), EndpointsError> {
        endpoint::check(endpoints)?;
        self.observe(now);
        let kept: VecSet<EndpointId> = endpoints.iter().map(|endpoint| endpoint.id).collect();
        let gone: Vec<EndpointId> =
            self.endpoints_by_id.keys().copied().filter(|id| !kept.contains(id)).collect();
        for id in gone {
            self.endpoints_by_id.remove(&id);
            self.keep_addresses(id, &VecSet::new());
        }
        for endpoint in endpoints {
            let name = self
                .endpoints_by_id
                .get_or_insert_with(endpoint.id, || EndpointState::new(self.now, endpoint));
            if name.update(self.now, endpoint) {
                self.keep_addresses(endpoint.id, &VecSet::new());
            }
        }
        self.adjust_lane_count();
        self.advance();
        Ok(())
    }

    /// Returns the current host and port of an endpoint, or `None` if it was removed.
    pub fn endpoint(&self, id: EndpointId) -> Option<&Endpoint> {
        self.endpoints_by_id.get(&id).map(|name| &name.endpoint)
    }

    /// Applies the result of a lookup. An empty result counts as a failure, so the known addresses
    /// stay. The result is ignored if the endpoint's host or port has changed meanwhile.
    pub fn handle_resolved(&mut self, now: Moment, asked: &Endpoint, addresses: &[SocketAddr]) {
        if addresses.is_empty() {
            return self.handle_resolve_failed(now, asked);
        }
        self.observe(now);
        if let Some(name) = self.endpoints_by_id.get_mut(&asked.id)
            && name.finish_lookup(asked)
        {
            let endpoint = asked.id;
            name.succeeded(self.now);
            let addresses: VecSet<SocketAddr> =
                addresses.iter().copied().take(SERVERS_MAX).collect();
            self.keep_addresses(endpoint, &addresses);
            self.add_addresses(endpoint, &addresses);
            self.adjust_lane_count();
        }
        self.advance();
    }

    /// Schedules another lookup after a failed one. The known addresses stay.
    pub fn handle_resolve_failed(&mut self, now: Moment, asked: &Endpoint) {
        self.observe(now);
        let limits = self.backoff_limits();
        if let Some(name) = self.endpoints_by_id.get_mut(&asked.id)
            && name.finish_lookup(asked)
        {
            name.failed(self.now, limits, &mut self.random);
        }
        self.advance();
    }

    /// Whether the endpoint cannot be resolved, or each of its addresses has failed since its last
    /// acknowledgement.
    pub(crate) fn is_failing(&self, id: EndpointId) -> bool {
        let Some(name) = self.endpoints_by_id.get(&id) else { return false };
        let mut own = self.servers.iter().filter(|(target, _)| target.endpoint == id);
        (name.addresses > 0 || name.backoff.has_failed())
            && own.all(|(_, server)| server.state(self.now) != ServerState::Active)
    }

    /// Returns the number of addresses (servers) that all endpoints together currently resolve to.
    fn addresses(&self) -> usize {
        self.endpoints_by_id.values().map(|name| name.addresses).sum()
    }

    /// Marks the endpoint's servers as removed, except those whose address is in `kept`.
    fn keep_addresses(&mut self, endpoint: EndpointId, kept: &VecSet<SocketAddr>) {
        for (target, server) in self.servers.iter_mut() {
            if target.endpoint == endpoint && !kept.contains(&target.address) {
                server.removed_at.get_or_insert(self.now);
            }
        }
        self.count_addresses(endpoint);
        self.forget_removed();
    }

    fn add_addresses(&mut self, endpoint: EndpointId, addresses: &VecSet<SocketAddr>) {
        for address in addresses.iter() {
            let target = Target { endpoint, address: *address };
            if self.servers.len() < SERVERS_MAX || self.servers.contains_key(&target) {
                let server = self.servers.get_or_insert_with(target, || Server::new(self.now));
                server.removed_at = None;
            }
        }
        self.count_addresses(endpoint);
    }

    fn count_addresses(&mut self, endpoint: EndpointId) {
        if let Some(name) = self.endpoints_by_id.get_mut(&endpoint) {
            name.addresses = self
                .servers
                .iter()
                .filter(|(target, server)| {
                    target.endpoint == endpoint && server.removed_at.is_none()
                })
                .count();
        }
    }

    /// Deletes the state of servers that have disappeared from DNS or from the host list. The
    /// latest [`REMOVED_KEPT_MAX`] of them are kept, and so are those that a lane still uses.
    fn forget_removed(&mut self) {
        let is_used = |target| self.lanes.iter().any(|lane| lane.target == Some(target));
        let mut removed: Vec<(Moment, Target)> = self
            .servers
            .iter()
            .filter(|(target, _)| !is_used(**target))
            .filter_map(|(target, server)| Some((server.removed_at?, *target)))
            .collect();
        sort::ascending(&mut removed);
        for (_, target) in removed.iter().rev().skip(REMOVED_KEPT_MAX) {
            self.servers.remove(target);
        }
    }
}

/// Methods that adjust the number of lanes.
///
/// Idle lanes are reused before new ones are added, so their number never exceeds the peak demand.
impl LoadBalancer {
    /// Adds or retires lanes after a change of the endpoints or addresses, or at shutdown.
    fn adjust_lane_count(&mut self) {
        if self.options.one_lane_per_endpoint {
            self.adjust_pinned();
        } else {
            self.adjust_shared();
        }
    }

    /// Returns how many lanes there should be, for a destination where any lane may connect to any
    /// server. This is not used for Kafka, which has one lane per broker.
    fn shared_lanes_wanted(&self) -> usize {
        if self.is_shutting_down || self.endpoints_by_id.is_empty() {
            return 0;
        }
        let lanes = match self.options.lanes {
            0 => (self.addresses().max(AUTOMATIC_LANES_MIN) + self.extra_lanes.0)
                .min(self.options.lanes_max.max(1)),
            fixed => fixed,
        };
        lanes + self.spare_lanes
    }

    /// Adds lanes when the backlog does not fit in the current requests. It doubles the number of
    /// connected lanes, up to `lanes_max`.
    ///
    /// Does nothing if the number of lanes is fixed, a new lane is still connecting, every server
    /// in use is at its in-flight limit, or `throttle` has suspended growth.
    pub fn scale_out(&mut self, now: Moment) {
        self.observe(now);
        let is_connected = |lane: &Lane| lane.is_rebinding || lane.phase == Phase::Ready;
        let connected = self.lanes.iter().filter(|lane| is_connected(lane)).count();
        let is_opening = self.lanes.iter().any(|lane| lane.is_connecting() && !lane.is_rebinding);
        let has_room = self.servers.values().any(|it| it.lanes > 0 && it.has_room());
        let wanted = self.shared_lanes_wanted();
        self.extra_lanes.1 = self.now;
        // Adding the same number of lanes for each address keeps the load balanced.
        let addresses = self.addresses().max(1);
        let more = connected.max(addresses).min(self.options.lanes_max.saturating_sub(wanted));
        if self.options.lanes == 0 && has_room && !is_opening && self.now >= self.scales_out_at {
            self.extra_lanes.0 += more - more % addresses;
            self.adjust_lane_count();
            self.advance();
        }
    }

    /// Reacts to an overloaded server: closes half of the lanes that `scale_out` has added, and
    /// keeps it from adding more for `SCALE_IN_AFTER`.
    pub(crate) fn throttle(&mut self, now: Moment) {
        self.observe(now);
        if self.extra_lanes.0 > 0 {
            let addresses = self.addresses().max(1);
            self.extra_lanes.0 = self.extra_lanes.0 / 2 / addresses * addresses;
            self.scales_out_at = self.now.after(SCALE_IN_AFTER);
            self.adjust_lane_count();
            self.advance();
        }
    }

    fn scale_in(&mut self) {
        let (extra, needed_at) = self.extra_lanes;
        if extra > 0 && self.now.since(needed_at) >= SCALE_IN_AFTER {
            self.extra_lanes = (extra.saturating_sub(self.addresses()), self.now);
            self.adjust_lane_count();
        }
    }

    fn adjust_shared(&mut self) {
        let wanted = self.shared_lanes_wanted();
        let current = self.lanes.iter().filter(|lane| lane.is_wanted()).count();
        for _ in current..wanted {
            self.activate_lane(None);
        }
        for _ in wanted..current {
            // Disconnected lanes are retired first, then those whose server was removed or refuses.
            let surplus = (0..self.lanes.len())
                .filter(|index| self.lanes[*index].is_wanted())
                .max_by_key(|index| {
                    let lane = &self.lanes[*index];
                    let is_removed = self.is_on_removed_target(lane);
                    let crowding = self.lanes_on(lane.target);
                    (!lane.is_attached(), is_removed, lane.is_refusing, crowding, *index)
                });
            if let Some(index) = surplus {
                self.retire(index);
            }
        }
    }

    fn adjust_pinned(&mut self) {
        let mut missing: VecSet<EndpointId> = VecSet::new();
        if !self.is_shutting_down {
            missing = self.endpoints_by_id.keys().copied().collect();
        }
        for index in 0..self.lanes.len() {
            let lane = &self.lanes[index];
            let is_kept = lane.pinned.is_some_and(|endpoint| missing.contains(&endpoint));
            match lane.pinned {
                Some(endpoint) if lane.is_wanted() && is_kept => {
                    missing.remove(&endpoint);
                }
                Some(_) | None => self.retire(index),
            }
        }
        for endpoint in missing {
            self.activate_lane(Some(endpoint));
        }
    }

    fn activate_lane(&mut self, pinned: Option<EndpointId>) {
        let idle = self.lanes.iter().position(|lane| lane.phase == Phase::Idle);
        let retiring = || self.lanes.iter().position(|lane| lane.is_retiring && !lane.is_held);
        let index = idle.or_else(retiring).unwrap_or_else(|| {
            self.lanes.push(Lane::new(self.now));
            self.lanes.len() - 1
        });
        let lane = &mut self.lanes[index];
        lane.pinned = pinned;
        lane.is_retiring = false;
        if lane.phase == Phase::Idle {
            self.set_phase(index, Phase::Backoff);
        }
    }

    fn retire(&mut self, index: usize) {
        let reason = if self.is_shutting_down {
            CloseReason::Shutdown
        } else {
            CloseReason::EndpointRemoved
        };
        self.lanes[index].is_rebinding = false;
        match self.lanes[index].phase {
            Phase::Idle => {}
            Phase::Backoff | Phase::Resolving { .. } => self.set_phase(index, Phase::Idle),
            Phase::Connecting { .. } | Phase::Handshaking { .. } => {
                self.lanes[index].is_retiring = true;
                self.close(index, reason);
            }
            Phase::Ready => {
                self.lanes[index].is_retiring = true;
                self.set_phase(index, Phase::Draining { reason });
            }
            Phase::Draining { .. } | Phase::Closing { .. } => self.lanes[index].is_retiring = true,
        }
    }
}

/// Connecting a lane: refresh the addresses, then choose a server.
///
/// The server with the fewest lanes is chosen. Ties are broken by picking two at random and taking
/// the one with less recent load (Mitzenmacher, "The Power of Two Choices in Randomized Load
/// Balancing", 2001). Always taking the least loaded would send a lane of every producer to a new
/// server at once, and keep those producers synchronized.
///
/// No server gets more than `ceil(lanes / addresses)` lanes, so the lanes of a failed server wait
/// for it instead of crowding the others. At most `concurrent_connects_max` lanes connect at a
/// time.
impl LoadBalancer {
    /// Advances each disconnected lane through backoff, name lookup and the choice of a server.
    fn advance_connecting(&mut self) {
        self.resolve_unknown_endpoints();
        for index in 0..self.lanes.len() {
            let lane = &self.lanes[index];
            if lane.phase == Phase::Backoff
                && self.now >= lane.not_before
                && self.may_connect(index)
            {
                let pinned = lane.pinned;
                self.request_lookups(pinned);
                let until = self.lookup_deadline(pinned).unwrap_or(self.now);
                self.set_phase(index, Phase::Resolving { until });
            }
            let lane = &self.lanes[index];
            if let Phase::Resolving { until } = lane.phase
                && (self.now >= until || self.lookup_deadline(lane.pinned).is_none())
            {
                match self.choose(index) {
                    Some(target) => self.connect(index, target),
                    None => {
                        self.lanes[index].is_rebinding = false;
                        self.set_phase(index, Phase::Backoff);
                    }
                }
            }
        }
    }

    /// Requests a name lookup for the endpoint `pinned`, or for all endpoints if it is `None`.
    /// Skips those whose lookup is pending or rate-limited.
    fn request_lookups(&mut self, pinned: Option<EndpointId>) {
        for (id, name) in self.endpoints_by_id.iter_mut() {
            if pinned.is_none_or(|endpoint| endpoint == *id) && name.start_lookup(self.now) {
                self.actions.push_back(Action::Resolve(*id));
            }
        }
    }

    /// Returns the servers that can take another lane. If the lane may connect to only one
    /// endpoint, as with a Kafka broker, `pinned` names that endpoint.
    fn eligible_servers(
        &self,
        pinned: Option<EndpointId>,
    ) -> impl Iterator<Item = (&Target, &Server)> {
        let lanes_max = match pinned {
            Some(_) => 1,
            None => self.shared_lanes_wanted().div_ceil(self.addresses().max(1)),
        };
        self.servers.iter().filter(move |(target, server)| {
            pinned.is_none_or(|endpoint| endpoint == target.endpoint)
                && server.is_eligible(self.now, lanes_max)
        })
    }

    fn resolve_unknown_endpoints(&mut self) {
        if self.is_shutting_down {
            return;
        }
        for (id, name) in self.endpoints_by_id.iter_mut() {
            if name.addresses == 0 && name.start_lookup(self.now) {
                self.actions.push_back(Action::Resolve(*id));
            }
        }
    }

    /// Returns how long a connecting lane waits for the name lookup of the endpoint `pinned`, or of
    /// all endpoints if that is `None`. Returns `None` if no such lookup is pending.
    fn lookup_deadline(&self, pinned: Option<EndpointId>) -> Option<Moment> {
        self.endpoints_by_id
            .iter()
            .filter(|(id, _)| pinned.is_none_or(|endpoint| endpoint == **id))
            .filter_map(|(_, name)| name.wait_until())
            .max()
    }

    fn may_connect(&self, index: usize) -> bool {
        let connecting = self.lanes.iter().filter(|lane| lane.is_connecting()).count();
        connecting < self.options.concurrent_connects_max
            && self.eligible_servers(self.lanes[index].pinned).next().is_some()
    }

    fn choose(&mut self, index: usize) -> Option<Target> {
        if !self.may_connect(index) {
            return None;
        }
        let pinned = self.lanes[index].pinned;
        let fewest = self.eligible_servers(pinned).map(|(_, server)| server.lanes).min()?;
        let mut equals: Vec<(Target, f64)> = self
            .eligible_servers(pinned)
            .filter(|(_, server)| server.lanes == fewest)
            .map(|(target, server)| (*target, server.recent.bytes(self.now)))
            .collect();
        let first = equals.swap_remove(self.random.usize(..equals.len()));
        if equals.is_empty() {
            return Some(first.0);
        }
        let second = equals[self.random.usize(..equals.len())];
        Some(if second.1 < first.1 { second.0 } else { first.0 })
    }

    fn connect(&mut self, index: usize, target: Target) {
        let lane = &mut self.lanes[index];
        lane.target = Some(target);
        lane.begin(self.now);
        let deadline = self.step_deadline(index);
        self.set_phase(index, Phase::Connecting { deadline });
        self.actions.push_back(Action::Connect { lane: Self::lane_id(index), target });
    }

    /// Returns when a step of connecting that starts now times out.
    ///
    /// The time doubles with each attempt that has timed out, since the server may just be slow. It
    /// does not while the lane could serve another server instead.
    fn step_deadline(&self, index: usize) -> Moment {
        let Lane { target, pinned, .. } = self.lanes[index];
        let server = target.and_then(|target| self.servers.get(&target));
        let is_needed = pinned.is_some() || !self.others_serve(target);
        let timeouts = server.filter(|_| is_needed).map_or(0, |server| server.connect_timeouts);
        let shortest = self.options.connect_timeout;
        let limits = Limits { shortest, longest: shortest.max(CONNECT_TIMEOUT_MAX) };
        self.now.after(limits.ceiling(timeouts))
    }
}

/// Methods for rebinding: a lane *drains* (takes no new batches and waits for its
/// acknowledgements), closes, and reconnects, possibly to another server.
///
/// In order of priority, a lane rebinds because its server was removed, because it has reached its
/// limit of bytes, records or time, or because an available server has at least two lanes fewer
/// than its own.
///
/// At most `max(1, lanes / 4)` lanes rebind at a time, counted from the start of the drain until
/// they are ready again. If there are several lanes but only one is usable, it rebinds only if its
/// server was removed. So does a lane that is refused: see [`LoadBalancer::handle_refused`].
impl LoadBalancer {
    /// Rebinds a lane as soon as the limit on concurrent rebinds allows, for example because its
    /// credentials were replaced or will expire.
    pub fn renew(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane)
            && self.lanes[index].phase == Phase::Ready
        {
            self.lanes[index].rebind_limit.exhaust(self.now);
        }
        self.advance();
    }

    /// Rebinds a ready lane at once, regardless of the limit on concurrent rebinds. The lane takes
    /// no new batches, and closes when those in flight are answered.
    pub fn drain(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane)
            && self.lanes[index].phase == Phase::Ready
        {
            self.start_draining(index, CloseReason::Rebind);
        }
        self.advance();
    }

    /// Returns the lanes that take no more batches and wait for their last responses.
    pub fn draining(&self) -> impl Iterator<Item = LaneId> {
        let lanes = self.lanes.iter().enumerate();
        lanes
            .filter(|(_, lane)| matches!(lane.phase, Phase::Draining { .. }))
            .map(|(index, _)| Self::lane_id(index))
    }

    /// Stops assigning batches to the lanes that are due to rebind, as far as the limit on
    /// concurrent rebinds allows. Then closes the draining lanes that have nothing left in flight.
    fn advance_rebinding(&mut self) {
        while self.may_rebind_another() {
            let Some(index) = self.lane_to_rebind() else { break };
            let reason = if self.is_on_removed_target(&self.lanes[index]) {
                CloseReason::EndpointRemoved
            } else {
                CloseReason::Rebind
            };
            self.start_draining(index, reason);
        }
        for index in 0..self.lanes.len() {
            if let Phase::Draining { reason } = self.lanes[index].phase
                && self.lanes[index].in_flight.is_empty()
            {
                self.close(index, reason);
            }
        }
    }

    fn start_draining(&mut self, index: usize, reason: CloseReason) {
        self.lanes[index].is_rebinding = true;
        self.set_phase(index, Phase::Draining { reason });
        // The lookup runs while the lane drains.
        self.request_lookups(self.lanes[index].pinned);
    }

    fn may_rebind_another(&self) -> bool {
        let wanted = self.lanes.iter().filter(|lane| lane.is_wanted()).count();
        let moving = self.lanes.iter().filter(|lane| lane.is_rebinding).count();
        moving < (wanted / REBINDING_SHARE).max(1)
    }

    fn lane_to_rebind(&self) -> Option<usize> {
        let ready = || {
            self.lanes
                .iter()
                .enumerate()
                .filter(|(_, lane)| lane.phase == Phase::Ready && lane.is_wanted())
        };
        if let Some((index, _)) = ready().find(|(_, lane)| self.is_on_removed_target(lane)) {
            return Some(index);
        }
        let ready = || ready().filter(|(_, lane)| !lane.is_refusing);
        let is_alone = self.lanes.iter().filter(|lane| lane.is_wanted()).count() == 1;
        if ready().count() < 2 && !is_alone {
            return None;
        }
        if let Some((index, _)) = ready().find(|(_, lane)| lane.rebind_limit.is_spent(self.now)) {
            return Some(index);
        }
        // A lane that is about to connect will correct the imbalance.
        if self.lanes.iter().any(|lane| lane.is_wanted() && lane.needs_server()) {
            return None;
        }
        ready().find(|(_, lane)| self.is_crowded(lane)).map(|(index, _)| index)
    }

    fn is_on_removed_target(&self, lane: &Lane) -> bool {
        lane.target.is_some_and(|target| {
            self.servers.get(&target).is_none_or(|server| server.removed_at.is_some())
        })
    }

    /// Whether moving this lane would improve the balance: a server that can take another lane has
    /// at least two lanes fewer than this lane's server.
    fn is_crowded(&self, lane: &Lane) -> bool {
        let own_lanes = self.lanes_on(lane.target);
        lane.pinned.is_none()
            && own_lanes >= 2
            && self.eligible_servers(None).any(|(_, server)| server.lanes + 2 <= own_lanes)
    }

    fn lanes_on(&self, target: Option<Target>) -> usize {
        target.and_then(|target| self.servers.get(&target)).map_or(0, |found| found.lanes)
    }
}

/// Assigning batches to lanes.
///
/// A batch goes to the lane with the lowest cost:
///
/// ```text
/// cost     = (server's bytes in flight + lane's bytes in flight + bytes) * slowness
/// slowness = max(1, latency / (2 * max(best latency of all, 5 ms)))
/// latency  = max(smoothed acknowledgement latency, age of the oldest unacknowledged batch)
/// ```
///
/// This is Finagle's Peak EWMA (cost = smoothed latency * pending load), except that a latency of
/// up to twice the best one is not penalized. Otherwise a server that is 1 % faster would get all
/// of a light load. There are few lanes, so all are compared. Only this client's own load counts,
/// which is always current, so clients do not all rush to the same server.
///
/// Ties go to the server with the fewest recently assigned bytes, then to the lane with the fewest,
/// and are then broken randomly. Equal servers therefore get equal shares after a few batches.
///
/// A lane is skipped if it is not ready or backs off, or if it or its server is at its in-flight
/// limit. A *stalled* lane, whose oldest batch is older than half the acknowledgement deadline, is
/// skipped unless all lanes are stalled. Batches are never queued here.
impl LoadBalancer {
    /// Reserves the best lane for a batch, which then counts as in flight. Returns `None` if no
    /// lane can take it; try again after the next event.
    ///
    /// If `endpoints` is set, only lanes to those endpoints are considered. The caller's `accepts`
    /// returns whether a lane's connection can take another request.
    pub fn assign(
        &mut self,
        now: Moment,
        batch: BatchReservation,
        endpoints: Option<&[EndpointId]>,
        accepts: impl Fn(LaneId) -> bool,
    ) -> Option<LaneId> {
        self.observe(now);
        let index = self.best_lane(batch.bytes, endpoints, accepts)?;
        self.lanes[index].take(self.now, batch);
        let now = self.now;
        if let Some(server) = self.server_of(index) {
            server.take(now, batch.bytes);
        }
        // The batch may have exhausted the lane's rebind limit.
        self.advance();
        Some(Self::lane_id(index))
    }

    /// Like [`LoadBalancer::assign`] for a batch that can only go to `lane`, so nothing is ranked.
    /// If the batch exhausts the lane's rebind limit, the lane drains from the next event on.
    pub(crate) fn assign_lane(
        &mut self,
        now: Moment,
        batch: BatchReservation,
        lane: LaneId,
    ) -> bool {
        self.observe(now);
        let now = self.now;
        let Some(index) = self.lane_index(lane) else { return false };
        let lane = &self.lanes[index];
        if lane.phase != Phase::Ready || !self.has_room(lane, batch.bytes) {
            return false;
        }
        let Some(server) = self.server_of(index).filter(|it| it.has_room()) else { return false };
        server.take(now, batch.bytes);
        self.lanes[index].take(now, batch);
        true
    }

    /// Corrects the size of the lane's newest batch, which was merged or split after `assign`.
    pub fn resize(&mut self, lane: LaneId, batch: BatchReservation) {
        let Some(index) = self.lane_index(lane) else { return };
        let Some(estimate) = self.lanes[index].resize(batch) else { return };
        if let Some(server) = self.server_of(index) {
            server.in_flight_bytes -= u64::from(estimate.bytes);
            server.in_flight_bytes += u64::from(batch.bytes);
        }
    }

    fn has_room(&self, lane: &Lane, bytes: u32) -> bool {
        let share = || {
            let busy = self.lanes.iter().filter(|lane| lane.target.is_some()).count();
            self.options.in_flight_bytes_total / busy.max(1) as u64
        };
        lane.not_before <= self.now
            && lane.has_room(&self.options, bytes)
            && (lane.in_flight_bytes < SHARE_BYTES_MIN || lane.in_flight_bytes < share())
    }

    /// Returns the ready lanes whose in-flight limits, and their servers', allow a batch of
    /// `bytes`.
    pub fn lanes_with_room(&self, bytes: u32) -> impl Iterator<Item = LaneId> {
        let ready = self.lanes.iter().enumerate().filter(move |(_, lane)| {
            let server = lane.target.and_then(|target| self.servers.get(&target));
            lane.phase == Phase::Ready
                && self.has_room(lane, bytes)
                && server.is_some_and(Server::has_room)
        });
        ready.map(|(index, _)| Self::lane_id(index))
    }

    /// Keeps a newly connected lane from attracting a burst of batches.
    ///
    /// `assign` breaks ties in favour of the fewest recently assigned bytes, and a connection
    /// starts with none. So it gets the highest count among its server's ready lanes: the lowest
    /// may be that of a slow one. The server's count is raised to the lowest of the other servers.
    fn level_recent_load(&mut self, index: usize) {
        let now = self.now;
        let others = || {
            let lanes = self.lanes.iter().enumerate();
            lanes.filter(|(other, lane)| *other != index && lane.phase == Phase::Ready)
        };
        let own = self.lanes[index].target;
        let siblings = others().filter(|(_, lane)| lane.target == own);
        let lane_floor = siblings.map(|(_, lane)| lane.recent.bytes(now)).fold(0.0, f64::max);
        let server_floor = others()
            .filter(|(_, lane)| lane.target != own)
            .filter_map(|(_, lane)| self.servers.get(&lane.target?))
            .map(|server| server.recent.bytes(now))
            .reduce(f64::min)
            .unwrap_or(0.0);
        self.lanes[index].recent.raise(now, lane_floor);
        if let Some(server) = self.server_of(index) {
            server.recent.raise(now, server_floor);
        }
    }

    fn best_lane(
        &mut self,
        bytes: u32,
        endpoints: Option<&[EndpointId]>,
        accepts: impl Fn(LaneId) -> bool,
    ) -> Option<usize> {
        let now = self.now;
        let mut random = self.random.clone();
        let stalled_after = self.options.acknowledgement_deadline / 2;
        let ready = || {
            self.lanes.iter().enumerate().filter_map(|(index, lane)| {
                let target = lane.target.filter(|target| {
                    lane.phase == Phase::Ready
                        && endpoints.is_none_or(|allowed| allowed.contains(&target.endpoint))
                })?;
                Some((index, lane, self.servers.get(&target)?))
            })
        };
        let is_stalled = |lane: &Lane| lane.oldest_age(now) > stalled_after;
        let skip_stalled = ready().any(|(_, lane, _)| !is_stalled(lane));
        let best_latency = ready()
            .filter(|(_, lane, _)| !is_stalled(lane))
            .filter_map(|(_, lane, _)| lane.latency.aged(now))
            .min()
            .unwrap_or_default();
        // Until a lane is known to work, those that have not been refused are the better bet.
        let avoids_refusing =
            !ready().any(|(_, lane, _)| lane.is_usable() && lane.acknowledged_at.is_some());
        let mut best: Option<(usize, [f64; 4])> = None;
        let mut equals = 0;
        for (index, lane, server) in ready() {
            let has_room = self.has_room(lane, bytes) && server.has_room();
            if !has_room || (skip_stalled && is_stalled(lane)) || !accepts(Self::lane_id(index)) {
                continue;
            }
            let key = [
                f64::from(avoids_refusing && lane.is_refusing),
                cost(now, bytes, lane, server, best_latency),
                server.recent.bytes(now),
                lane.recent.bytes(now),
            ];
            let order = best.map_or(Ordering::Less, |(_, least)| {
                key.partial_cmp(&least).unwrap_or(Ordering::Equal)
            });
            equals = match order {
                Ordering::Less => 1,
                Ordering::Equal => equals + 1,
                Ordering::Greater => continue,
            };
            // Reservoir sampling chooses each of n equal lanes with probability 1/n.
            if random.usize(..equals) == 0 {
                best = Some((index, key));
            }
        }
        self.random = random;
        best.map(|(index, _)| index)
    }
}

fn cost(now: Moment, bytes: u32, lane: &Lane, server: &Server, best: Duration) -> f64 {
    let in_flight = server.in_flight_bytes + lane.in_flight_bytes + u64::from(bytes);
    let latency = lane.latency.aged(now).unwrap_or_default().max(lane.oldest_age(now));
    let tolerated = LATENCY_TOLERANCE * best.max(LATENCY_FLOOR);
    // At least one byte, so that slowness counts for empty batches too.
    in_flight.max(1) as f64 * (latency.as_secs_f64() / tolerated.as_secs_f64()).max(1.0)
}
