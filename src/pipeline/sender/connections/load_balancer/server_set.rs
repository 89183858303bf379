//! The endpoints, the servers that they resolve to, and the choice of a server for a lane.
//!
//! `EndpointState::addresses` counts an endpoint's servers that are not marked as removed. A
//! removed server's state is deleted only when no lane uses it. A failed lookup removes no server.

use std::collections::VecDeque;
use std::net::SocketAddr;

use fastrand::Rng;

use crate::pipeline::backoff::Limits;
use crate::pipeline::sender::connections::load_balancer::action::Action;
use crate::pipeline::sender::connections::load_balancer::endpoint::{Endpoint, EndpointState};
use crate::pipeline::sender::connections::load_balancer::server::{Server, ServerState, Target};
use crate::primitives::ids::{EndpointId, Moment};
use crate::primitives::sort;
use crate::primitives::vec_map::{VecMap, VecSet};

/// The maximum number of servers over all endpoints; further addresses are ignored. This includes
/// up to [`REMOVED_KEPT_MAX`] removed servers.
pub(crate) const SERVERS_MAX: usize = 1024;

/// The number of removed servers whose totals and backoff are remembered.
const REMOVED_KEPT_MAX: usize = 64;

/// The servers that a lane may connect to.
#[derive(Clone, Copy)]
pub(super) struct Eligibility {
    /// The lane's only endpoint, as with a Kafka broker. `None` allows all endpoints.
    pub(super) pinned: Option<EndpointId>,
    /// A server that has this many lanes takes no more.
    pub(super) lanes_max: usize,
}

/// The endpoints with the state of their lookups, and the servers with their health and load.
#[derive(Debug)]
pub(super) struct ServerSet {
    endpoints: VecMap<EndpointId, EndpointState>,
    servers: VecMap<Target, Server>,
}

impl ServerSet {
    pub(super) fn new() -> Self {
        Self { endpoints: VecMap::new(), servers: VecMap::new() }
    }

    /// Replaces the endpoints. The servers of those that are gone or have changed are marked as
    /// removed. `is_used` returns whether a lane still has a connection to a server.
    pub(super) fn set_endpoints(
        &mut self,
        now: Moment,
        endpoints: &[Endpoint],
        is_used: &dyn Fn(Target) -> bool,
    ) {
        let kept: VecSet<EndpointId> = endpoints.iter().map(|endpoint| endpoint.id).collect();
        let gone: Vec<EndpointId> = self.endpoint_ids().filter(|id| !kept.contains(id)).collect();
        for id in gone {
            self.endpoints.remove(&id);
            self.keep_addresses(now, id, &VecSet::new());
            self.forget_removed(is_used);
        }

        for endpoint in endpoints {
            let state = self
                .endpoints
                .get_or_insert_with(endpoint.id, || EndpointState::new(now, endpoint));
            let has_changed = state.update(now, endpoint);
            if has_changed {
                self.keep_addresses(now, endpoint.id, &VecSet::new());
                self.forget_removed(is_used);
            }
        }
    }

    /// Requests a name lookup for the endpoint `pinned`, or for all endpoints if it is `None`.
    /// Skips those whose lookup is pending or rate-limited.
    pub(super) fn request_lookups(
        &mut self,
        now: Moment,
        pinned: Option<EndpointId>,
        actions: &mut VecDeque<Action>,
    ) {
        for (id, state) in self.endpoints.iter_mut() {
            if pinned.is_none_or(|endpoint| endpoint == *id) && state.start_lookup(now) {
                actions.push_back(Action::Resolve(*id));
            }
        }
    }

    /// Like [`ServerSet::request_lookups`], for the endpoints that have no addresses.
    pub(super) fn request_missing_addresses(
        &mut self,
        now: Moment,
        actions: &mut VecDeque<Action>,
    ) {
        for (id, state) in self.endpoints.iter_mut() {
            if state.addresses == 0 && state.start_lookup(now) {
                actions.push_back(Action::Resolve(*id));
            }
        }
    }

    /// Replaces the addresses of the endpoint `asked`. Returns false, and does nothing, if that
    /// endpoint is gone or has changed. `is_used` is as in [`ServerSet::set_endpoints`].
    pub(super) fn handle_resolved(
        &mut self,
        now: Moment,
        asked: &Endpoint,
        addresses: &[SocketAddr],
        is_used: &dyn Fn(Target) -> bool,
    ) -> bool {
        let Some(state) = self.endpoints.get_mut(&asked.id) else { return false };
        if !state.finish_lookup(asked) {
            return false;
        }
        state.succeeded(now);

        let addresses: VecSet<SocketAddr> = addresses.iter().copied().take(SERVERS_MAX).collect();
        self.keep_addresses(now, asked.id, &addresses);
        self.forget_removed(is_used);
        self.add_addresses(now, asked.id, &addresses);
        true
    }

    /// Starts the backoff of the endpoint `asked`, unless it is gone or has changed.
    pub(super) fn handle_resolve_failed(
        &mut self,
        now: Moment,
        asked: &Endpoint,
        limits: Limits,
        random: &mut Rng,
    ) {
        if let Some(state) = self.endpoints.get_mut(&asked.id)
            && state.finish_lookup(asked)
        {
            state.failed(now, limits, random);
        }
    }

    /// Ends the current backoff of all servers and name lookups.
    pub(super) fn end_backoff(&mut self, now: Moment) {
        for server in self.servers.values_mut() {
            server.available_at = server.available_at.min(now);
        }
        for state in self.endpoints.values_mut() {
            state.end_backoff(now);
        }
    }

    /// Chooses a server for a lane, or returns `None` if none is eligible.
    ///
    /// The server with the fewest lanes is chosen. Ties are broken by picking two at random and
    /// taking the one with less recent load (Mitzenmacher, "The Power of Two Choices in Randomized
    /// Load Balancing", 2001). Always taking the least loaded would send a lane of every producer
    /// to a new server at once, and keep those producers synchronized.
    pub(super) fn choose(
        &self,
        now: Moment,
        eligibility: Eligibility,
        random: &mut Rng,
    ) -> Option<Target> {
        let fewest = self.eligible(now, eligibility).map(|(_, server)| server.lanes).min()?;
        let mut equals: Vec<(Target, f64)> = self
            .eligible(now, eligibility)
            .filter(|(_, server)| server.lanes == fewest)
            .map(|(target, server)| (*target, server.recent.bytes(now)))
            .collect();

        let (first, first_load) = equals.swap_remove(random.usize(..equals.len()));
        if equals.is_empty() {
            return Some(first);
        }

        let (second, second_load) = equals[random.usize(..equals.len())];
        Some(if second_load < first_load { second } else { first })
    }

    /// Returns the servers that can take another lane.
    pub(super) fn eligible(
        &self,
        now: Moment,
        eligibility: Eligibility,
    ) -> impl Iterator<Item = (&Target, &Server)> {
        let Eligibility { pinned, lanes_max } = eligibility;
        self.servers.iter().filter(move |(target, server)| {
            pinned.is_none_or(|endpoint| endpoint == target.endpoint)
                && server.is_eligible(now, lanes_max)
        })
    }

    /// Returns how long a connecting lane waits for the name lookup of the endpoint `pinned`, or of
    /// all endpoints if that is `None`. Returns `None` if no such lookup is pending.
    pub(super) fn lookup_deadline(&self, pinned: Option<EndpointId>) -> Option<Moment> {
        self.endpoints
            .iter()
            .filter(|(id, _)| pinned.is_none_or(|endpoint| endpoint == **id))
            .filter_map(|(_, state)| state.wait_until())
            .max()
    }

    /// Returns the ends of the servers' backoffs and the times of the next lookups, even past ones.
    pub(super) fn timers(&self) -> impl Iterator<Item = Moment> {
        let backoffs = self.servers.values().map(|server| server.available_at);
        let lookups = self.endpoints.values().filter_map(EndpointState::timer);
        backoffs.chain(lookups)
    }

    pub(super) fn endpoint(&self, id: EndpointId) -> Option<&Endpoint> {
        self.endpoints.get(&id).map(|state| &state.endpoint)
    }

    pub(super) fn endpoint_ids(&self) -> impl Iterator<Item = EndpointId> {
        self.endpoints.keys().copied()
    }

    pub(super) fn has_endpoints(&self) -> bool {
        !self.endpoints.is_empty()
    }

    /// Whether the endpoint cannot be resolved, or none of its servers is healthy.
    pub(super) fn is_failing(&self, now: Moment, id: EndpointId) -> bool {
        let Some(state) = self.endpoints.get(&id) else { return false };
        let was_looked_up = state.addresses > 0 || state.backoff.has_failed();
        let mut own = self.servers.iter().filter(|(target, _)| target.endpoint == id);
        was_looked_up && own.all(|(_, server)| server.state(now) != ServerState::Active)
    }

    /// Returns the number of addresses (servers) that all endpoints together currently resolve to.
    pub(super) fn addresses(&self) -> usize {
        self.endpoints.values().map(|state| state.addresses).sum()
    }

    /// Returns all servers in order of endpoint and address, including recently removed ones.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Target, &Server)> {
        self.servers.iter()
    }

    /// Returns the server of a lane whose `Lane::target` is `target`.
    pub(super) fn get(&self, target: Option<Target>) -> Option<&Server> {
        self.servers.get(&target?)
    }

    pub(super) fn get_mut(&mut self, target: Option<Target>) -> Option<&mut Server> {
        self.servers.get_mut(&target?)
    }

    /// Whether `target` names a server that has disappeared from DNS or from the host list.
    pub(super) fn is_removed(&self, target: Option<Target>) -> bool {
        target.is_some() && self.get(target).is_none_or(|server| server.removed_at.is_some())
    }

    /// Returns the number of lanes that are connecting to the server `target` or ready on it.
    pub(super) fn lanes_on(&self, target: Option<Target>) -> usize {
        self.get(target).map_or(0, |server| server.lanes)
    }

    /// Whether a server other than `target` is healthy.
    pub(super) fn others_serve(&self, now: Moment, target: Option<Target>) -> bool {
        self.servers.iter().any(|(other, server)| {
            Some(*other) != target && server.state(now) == ServerState::Active
        })
    }

    /// Whether a server that has a lane is below its in-flight limit.
    pub(super) fn has_room(&self) -> bool {
        self.servers.values().any(|server| server.lanes > 0 && server.has_room())
    }

    /// Marks the endpoint's servers as removed, except those whose address is in `kept`.
    fn keep_addresses(&mut self, now: Moment, endpoint: EndpointId, kept: &VecSet<SocketAddr>) {
        for (target, server) in self.servers.iter_mut() {
            if target.endpoint == endpoint && !kept.contains(&target.address) {
                server.removed_at.get_or_insert(now);
            }
        }
        self.count_addresses(endpoint);
    }

    fn add_addresses(&mut self, now: Moment, endpoint: EndpointId, addresses: &VecSet<SocketAddr>) {
        for address in addresses.iter() {
            let target = Target { endpoint, address: *address };
            if self.servers.len() < SERVERS_MAX || self.servers.contains_key(&target) {
                let server = self.servers.get_or_insert_with(target, || Server::new(now));
                server.removed_at = None;
            }
        }
        self.count_addresses(endpoint);
    }

    fn count_addresses(&mut self, endpoint: EndpointId) {
        let Some(state) = self.endpoints.get_mut(&endpoint) else { return };
        state.addresses = self
            .servers
            .iter()
            .filter(|(target, server)| target.endpoint == endpoint && server.removed_at.is_none())
            .count();
    }

    /// Deletes the state of removed servers. The latest [`REMOVED_KEPT_MAX`] of them are kept, and
    /// so are those that a lane still uses.
    fn forget_removed(&mut self, is_used: &dyn Fn(Target) -> bool) {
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
