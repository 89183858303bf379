//! Chooses servers for lanes.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use crate::common::ids::EndpointId;
use crate::common::ids::LaneId;
use crate::common::ids::Moment;
use crate::sender::fleet::Action;
use crate::sender::fleet::CANDIDATES_MAX;
use crate::sender::fleet::CloseReason;
use crate::sender::fleet::Endpoint;
use crate::sender::fleet::EndpointsError;
use crate::sender::fleet::candidate::Target;
use crate::sender::fleet::candidate::{Candidate, CandidateState};
use crate::sender::fleet::endpoint;
use crate::sender::fleet::endpoint::Name;
use crate::sender::fleet::fleet::Fleet;
use crate::sender::fleet::lane::Lane;
use crate::sender::fleet::lane::Phase;

/// Endpoints and their servers.
///
/// `Name::addresses` counts the endpoint's servers that are not removed. A server is forgotten only
/// when no lane uses it, and a failed lookup removes nothing.
impl Fleet {
    /// Replaces the endpoints. Lanes to unchanged endpoints stay connected, and the others drain.
    pub fn set_endpoints(
        &mut self,
        now: Moment,
        endpoints: &[Endpoint],
    ) -> Result<(), EndpointsError> {
        endpoint::check(endpoints)?;
        self.observe(now);
        let kept: BTreeSet<EndpointId> = endpoints.iter().map(|endpoint| endpoint.id).collect();
        let gone: Vec<EndpointId> =
            self.names.keys().copied().filter(|id| !kept.contains(id)).collect();
        for id in gone {
            self.names.remove(&id);
            self.keep_addresses(id, &BTreeSet::new());
        }
        for endpoint in endpoints {
            let name =
                self.names.entry(endpoint.id).or_insert_with(|| Name::new(self.now, endpoint));
            if name.update(self.now, endpoint) {
                self.keep_addresses(endpoint.id, &BTreeSet::new());
            }
        }
        self.adjust_lane_count();
        self.advance();
        Ok(())
    }

    /// Returns the current host and port of an endpoint, or `None` if it was removed.
    pub fn endpoint(&self, id: EndpointId) -> Option<&Endpoint> {
        self.names.get(&id).map(|name| &name.endpoint)
    }

    /// Applies the result of a lookup. An empty result counts as a failure, so the known addresses
    /// stay. The result is ignored if the endpoint's host or port has changed meanwhile.
    pub fn handle_resolved(&mut self, now: Moment, asked: &Endpoint, addresses: &[SocketAddr]) {
        if addresses.is_empty() {
            return self.handle_resolve_failed(now, asked);
        }
        self.observe(now);
        if let Some(name) = self.names.get_mut(&asked.id)
            && name.answered(asked)
        {
            let endpoint = asked.id;
            name.succeeded(self.now);
            let addresses: BTreeSet<SocketAddr> =
                addresses.iter().copied().take(CANDIDATES_MAX).collect();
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
        if let Some(name) = self.names.get_mut(&asked.id)
            && name.answered(asked)
        {
            name.failed(self.now, limits, &mut self.random);
        }
        self.advance();
    }

    /// Whether the endpoint cannot be resolved, or each of its addresses has failed since its last
    /// acknowledgement.
    pub(crate) fn is_failing(&self, id: EndpointId) -> bool {
        let Some(name) = self.names.get(&id) else { return false };
        let mut own = self.candidates.iter().filter(|(target, _)| target.endpoint == id);
        (name.addresses > 0 || name.backoff.has_failed())
            && own.all(|(_, candidate)| candidate.state(self.now) != CandidateState::Active)
    }

    /// Returns the number of servers that are not removed.
    pub(super) fn addresses(&self) -> usize {
        self.names.values().map(|name| name.addresses).sum()
    }

    /// Removes the endpoint's addresses that are not among `kept`.
    fn keep_addresses(&mut self, endpoint: EndpointId, kept: &BTreeSet<SocketAddr>) {
        for (target, candidate) in &mut self.candidates {
            if target.endpoint == endpoint && !kept.contains(&target.address) {
                candidate.removed_at.get_or_insert(self.now);
            }
        }
        self.count_addresses(endpoint);
        self.forget_removed();
    }

    fn add_addresses(&mut self, endpoint: EndpointId, addresses: &BTreeSet<SocketAddr>) {
        for address in addresses {
            let target = Target { endpoint, address: *address };
            if self.candidates.len() < CANDIDATES_MAX || self.candidates.contains_key(&target) {
                let candidate =
                    self.candidates.entry(target).or_insert_with(|| Candidate::new(self.now));
                candidate.removed_at = None;
            }
        }
        self.count_addresses(endpoint);
    }

    fn count_addresses(&mut self, endpoint: EndpointId) {
        if let Some(name) = self.names.get_mut(&endpoint) {
            name.addresses = self
                .candidates
                .iter()
                .filter(|(target, candidate)| {
                    target.endpoint == endpoint && candidate.removed_at.is_none()
                })
                .count();
        }
    }

    /// Forgets the oldest removed servers beyond [`REMOVED_KEPT_MAX`], unless a lane still uses
    /// them.
    fn forget_removed(&mut self) {
        let is_used = |target| self.lanes.iter().any(|lane| lane.target == Some(target));
        let mut removed: Vec<(Moment, Target)> = self
            .candidates
            .iter()
            .filter(|(target, _)| !is_used(**target))
            .filter_map(|(target, candidate)| Some((candidate.removed_at?, *target)))
            .collect();
        removed.sort_unstable();
        for (_, target) in removed.iter().rev().skip(REMOVED_KEPT_MAX) {
            self.candidates.remove(target);
        }
    }
}

/// How many removed servers are remembered.
const REMOVED_KEPT_MAX: usize = 64;

/// The lowest automatic number of lanes. A second lane keeps a single server busy while the first
/// waits for its window or rebinds.
const AUTOMATIC_LANES_MIN: usize = 2;

/// After each such period without a call of `scale_out`, one extra lane per server is removed.
const SCALE_IN_AFTER: Duration = Duration::from_secs(30);

/// The number of lanes.
///
/// Idle lanes are reused before new ones are added, so their number never exceeds the peak demand.
impl Fleet {
    /// Adds or retires lanes after a change of the endpoints or addresses, or at shutdown.
    pub(super) fn adjust_lane_count(&mut self) {
        if self.options.one_lane_per_endpoint {
            self.adjust_pinned();
        } else {
            self.adjust_shared();
        }
    }

    /// Returns the target number of lanes if they are not pinned to endpoints.
    pub(super) fn shared_lanes_wanted(&self) -> usize {
        if self.is_shutting_down || self.names.is_empty() {
            return 0;
        }
        match self.options.lanes {
            0 => (self.addresses().max(AUTOMATIC_LANES_MIN) + self.extra_lanes.0)
                .min(self.options.lanes_max.max(1)),
            fixed => fixed,
        }
    }

    /// Doubles the automatic number of lanes, up to `lanes_max`, if the servers are healthy and
    /// their windows have room. Called when the backlog does not fit in the current requests.
    pub fn scale_out(&mut self, now: Moment) {
        self.observe(now);
        let is_connected = |lane: &Lane| lane.is_moving || lane.phase == Phase::Ready;
        let connected = self.lanes.iter().filter(|lane| is_connected(lane)).count();
        let is_opening = self.lanes.iter().any(|lane| lane.is_connecting() && !lane.is_moving);
        let has_room = self.candidates.values().any(|it| it.lanes > 0 && it.has_room());
        let wanted = self.shared_lanes_wanted();
        self.extra_lanes.1 = self.now;
        // The same number for each address keeps the balance.
        let addresses = self.addresses().max(1);
        let more = connected.max(addresses).min(self.options.lanes_max.saturating_sub(wanted));
        if self.options.lanes == 0 && has_room && !is_opening && self.now >= self.scales_out_at {
            self.extra_lanes.0 += more - more % addresses;
            self.adjust_lane_count();
            self.advance();
        }
    }

    /// Halves the extra lanes and adds none for a while. Called when a server is overloaded.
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

    pub(super) fn scale_in(&mut self) {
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
            self.employ(None);
        }
        for _ in wanted..current {
            // Disconnected lanes are retired first, then those whose server was removed.
            let surplus = (0..self.lanes.len())
                .filter(|index| self.lanes[*index].is_wanted())
                .max_by_key(|index| {
                    let lane = &self.lanes[*index];
                    let is_removed = self.is_on_removed_target(lane);
                    (!lane.is_settled(), is_removed, self.lanes_on(lane.target), *index)
                });
            if let Some(index) = surplus {
                self.retire(index);
            }
        }
    }

    fn adjust_pinned(&mut self) {
        let mut missing: BTreeSet<EndpointId> = BTreeSet::new();
        if !self.is_shutting_down {
            missing.extend(self.names.keys());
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
            self.employ(Some(endpoint));
        }
    }

    fn employ(&mut self, pinned: Option<EndpointId>) {
        let idle = self.lanes.iter().position(|lane| lane.phase == Phase::Idle);
        let retiring = || self.lanes.iter().position(|lane| lane.is_retiring);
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
        self.lanes[index].is_moving = false;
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
impl Fleet {
    /// Advances each disconnected lane through backoff, name lookup and the choice of a server.
    pub(super) fn advance_binding(&mut self) {
        self.ask_unknown_names();
        for index in 0..self.lanes.len() {
            let lane = &self.lanes[index];
            if lane.phase == Phase::Backoff && self.now >= lane.not_before && self.may_bind(index) {
                let pinned = lane.pinned;
                self.ask_names(pinned);
                let until = self.fresh_by(pinned).unwrap_or(self.now);
                self.set_phase(index, Phase::Resolving { until });
            }
            let lane = &self.lanes[index];
            if let Phase::Resolving { until } = lane.phase
                && (self.now >= until || self.fresh_by(lane.pinned).is_none())
            {
                match self.choose(index) {
                    Some(target) => self.bind(index, target),
                    None => {
                        self.lanes[index].is_moving = false;
                        self.set_phase(index, Phase::Backoff);
                    }
                }
            }
        }
    }

    /// Requests lookups for the endpoints that a lane may use, subject to their rate limits.
    pub(super) fn ask_names(&mut self, pinned: Option<EndpointId>) {
        for (id, name) in &mut self.names {
            if pinned.is_none_or(|endpoint| endpoint == *id) && name.ask(self.now) {
                self.actions.push_back(Action::Resolve(*id));
            }
        }
    }

    /// Returns the servers that can take another lane.
    pub(super) fn bindable(
        &self,
        pinned: Option<EndpointId>,
    ) -> impl Iterator<Item = (&Target, &Candidate)> {
        let lanes_max = match pinned {
            Some(_) => 1,
            None => self.shared_lanes_wanted().div_ceil(self.addresses().max(1)),
        };
        self.candidates.iter().filter(move |(target, candidate)| {
            pinned.is_none_or(|endpoint| endpoint == target.endpoint)
                && candidate.is_bindable(self.now, lanes_max)
        })
    }

    fn ask_unknown_names(&mut self) {
        if self.is_shutting_down {
            return;
        }
        for (id, name) in &mut self.names {
            if name.addresses == 0 && name.ask(self.now) {
                self.actions.push_back(Action::Resolve(*id));
            }
        }
    }

    /// Returns how long to wait for pending lookups, or `None` if there are none.
    fn fresh_by(&self, pinned: Option<EndpointId>) -> Option<Moment> {
        self.names
            .iter()
            .filter(|(id, _)| pinned.is_none_or(|endpoint| endpoint == **id))
            .filter_map(|(_, name)| name.wait_until())
            .max()
    }

    fn may_bind(&self, index: usize) -> bool {
        let connecting = self.lanes.iter().filter(|lane| lane.is_connecting()).count();
        connecting < self.options.concurrent_connects_max
            && self.bindable(self.lanes[index].pinned).next().is_some()
    }

    fn choose(&mut self, index: usize) -> Option<Target> {
        if !self.may_bind(index) {
            return None;
        }
        let pinned = self.lanes[index].pinned;
        let fewest = self.bindable(pinned).map(|(_, candidate)| candidate.lanes).min()?;
        let mut equals: Vec<(Target, f64)> = self
            .bindable(pinned)
            .filter(|(_, candidate)| candidate.lanes == fewest)
            .map(|(target, candidate)| (*target, candidate.recent.bytes(self.now)))
            .collect();
        let first = equals.swap_remove(self.random.usize(..equals.len()));
        if equals.is_empty() {
            return Some(first.0);
        }
        let second = equals[self.random.usize(..equals.len())];
        Some(if second.1 < first.1 { second.0 } else { first.0 })
    }

    fn bind(&mut self, index: usize, target: Target) {
        let lane = &mut self.lanes[index];
        lane.target = Some(target);
        lane.begin(self.now);
        let deadline = self.now.after(self.options.connect_timeout);
        self.set_phase(index, Phase::Connecting { deadline });
        self.actions.push_back(Action::Connect { lane: Self::lane_id(index), target });
    }
}

/// At most one lane in this many rebinds at a time.
const MOVING_SHARE: usize = 4;

/// Rebinding: moving a lane to another server.
///
/// A lane drains for these reasons, in order of priority: its server was removed; it has reached
/// its limit of bytes, records or time; an eligible server has at least two lanes fewer.
///
/// At most `max(1, lanes / 4)` lanes are rebinding at a time, counted from the start of the drain
/// until they are ready again. The last ready lane of several drains only if its server was
/// removed.
impl Fleet {
    /// Rebinds a lane as soon as the limit on concurrent rebinds allows, for example because its
    /// credentials were replaced or will expire.
    pub fn renew(&mut self, now: Moment, lane: LaneId) {
        self.observe(now);
        if let Some(index) = self.lane_index(lane)
            && self.lanes[index].phase == Phase::Ready
        {
            self.lanes[index].quota.exhaust(self.now);
        }
        self.advance();
    }

    /// Starts to drain a lane at once, regardless of the limit on concurrent rebinds.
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

    /// Starts as many drains as the limit allows, then closes the lanes that have drained.
    pub(super) fn advance_rebinding(&mut self) {
        while self.may_move_another() {
            let Some(index) = self.lane_to_move() else { break };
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
        self.lanes[index].is_moving = true;
        self.set_phase(index, Phase::Draining { reason });
        // The lookup runs while the lane drains.
        self.ask_names(self.lanes[index].pinned);
    }

    fn may_move_another(&self) -> bool {
        let wanted = self.lanes.iter().filter(|lane| lane.is_wanted()).count();
        let moving = self.lanes.iter().filter(|lane| lane.is_moving).count();
        moving < (wanted / MOVING_SHARE).max(1)
    }

    fn lane_to_move(&self) -> Option<usize> {
        let ready = || {
            self.lanes
                .iter()
                .enumerate()
                .filter(|(_, lane)| lane.phase == Phase::Ready && lane.is_wanted())
        };
        if let Some((index, _)) = ready().find(|(_, lane)| self.is_on_removed_target(lane)) {
            return Some(index);
        }
        let is_alone = self.lanes.iter().filter(|lane| lane.is_wanted()).count() == 1;
        if ready().count() < 2 && !is_alone {
            return None;
        }
        if let Some((index, _)) = ready().find(|(_, lane)| lane.quota.is_spent(self.now)) {
            return Some(index);
        }
        // A lane that is about to connect will correct the imbalance.
        if self.lanes.iter().any(|lane| lane.is_wanted() && lane.is_unbound()) {
            return None;
        }
        ready().find(|(_, lane)| self.is_crowded(lane)).map(|(index, _)| index)
    }

    pub(super) fn is_on_removed_target(&self, lane: &Lane) -> bool {
        lane.target.is_some_and(|target| {
            self.candidates.get(&target).is_none_or(|candidate| candidate.removed_at.is_some())
        })
    }

    /// Whether an eligible server has at least two lanes fewer than this lane's.
    fn is_crowded(&self, lane: &Lane) -> bool {
        let own_lanes = self.lanes_on(lane.target);
        lane.pinned.is_none()
            && own_lanes >= 2
            && self.bindable(None).any(|(_, candidate)| candidate.lanes + 2 <= own_lanes)
    }

    pub(super) fn lanes_on(&self, target: Option<Target>) -> usize {
        target.and_then(|target| self.candidates.get(&target)).map_or(0, |found| found.lanes)
    }
}
