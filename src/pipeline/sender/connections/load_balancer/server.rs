//! The health and load of one server, which is a resolved address of an endpoint.
//!
//! A server that fails is *ejected* for its backoff delay. It is then *half-open*: one lane may
//! probe it with one batch. An acknowledgement makes it *active* again, and its [`Window`] ramps up
//! the load.
//!
//! Only an acknowledgement resets the backoff. When several lanes lose the server together, the
//! backoff grows once.

use std::net::SocketAddr;
use std::time::Duration;

use fastrand::Rng;

use crate::pipeline::backoff::{Backoff, Limits};
use crate::pipeline::sender::connections::load_balancer::meter::{Latency, RecentLoad, Totals};
use crate::pipeline::sender::connections::load_balancer::window::Window;
use crate::primitives::ids::{EndpointId, Moment};

/// Identifies a server: one address of one endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Target {
    /// The endpoint that resolved to the address.
    pub endpoint: EndpointId,
    /// The address.
    pub address: SocketAddr,
}

/// Whether lanes may connect to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// The server is healthy.
    Active,
    /// The server has failed, and its backoff delay has not passed.
    Ejected,
    /// The server's backoff delay has passed, so one lane may probe it with one batch.
    HalfOpen,
    /// The server's address or endpoint was removed, so its connections finish their batches and
    /// close.
    Removed,
}

/// Whether a lane's failure ejects its server.
#[derive(Clone, Copy)]
pub(super) enum Blame {
    Lane,
    Server,
    /// The server, unless another of its lanes is usable and has had a batch acknowledged since
    /// this time.
    UnlessWorkingSince(Moment),
}

impl Blame {
    /// The server, unless another of its lanes is usable and has had any batch acknowledged.
    pub(super) const UNLESS_WORKING: Self = Self::UnlessWorkingSince(Moment(0));
}

#[derive(Clone, Debug)]
pub(super) struct Server {
    backoff: Backoff,
    /// False from a failure until the next acknowledgement.
    is_healthy: bool,
    pub(super) available_at: Moment,
    ejected_at: Option<Moment>,
    /// Limits the bytes in flight to this server over all lanes.
    window: Window,
    /// The number of lanes that are connecting to this server or ready on it.
    pub(super) lanes: usize,
    pub(super) in_flight_batches: usize,
    pub(super) in_flight_bytes: u64,
    pub(super) recent: RecentLoad,
    pub(super) latency: Latency,
    pub(super) totals: Totals,
    pub(super) failures: u64,
    /// The connection attempts that have timed out since the last one succeeded.
    pub(super) connect_timeouts: u32,
    /// Whether a handshake has ever succeeded.
    pub(super) has_been_ready: bool,
    /// When a lane last failed on this server. `None` once all such lanes have recovered.
    pub(super) failed_at: Option<Moment>,
    pub(super) removed_at: Option<Moment>,
}

impl Server {
    pub(super) fn new(now: Moment) -> Self {
        Self {
            backoff: Backoff::default(),
            is_healthy: true,
            available_at: now,
            ejected_at: None,
            window: Window::INITIAL,
            lanes: 0,
            in_flight_batches: 0,
            in_flight_bytes: 0,
            recent: RecentLoad::new(now),
            latency: Latency::default(),
            totals: Totals::default(),
            failures: 0,
            connect_timeouts: 0,
            has_been_ready: false,
            failed_at: None,
            removed_at: None,
        }
    }

    pub(super) fn state(&self, now: Moment) -> ServerState {
        if self.removed_at.is_some() {
            ServerState::Removed
        } else if self.is_healthy {
            ServerState::Active
        } else if now < self.available_at {
            ServerState::Ejected
        } else {
            ServerState::HalfOpen
        }
    }

    /// Whether the server can take another lane, given a limit of `lanes_max` per server.
    pub(super) fn is_eligible(&self, now: Moment, lanes_max: usize) -> bool {
        match self.state(now) {
            ServerState::Active => self.lanes < lanes_max,
            ServerState::HalfOpen => self.lanes == 0,
            ServerState::Ejected | ServerState::Removed => false,
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.window.has_room(self.in_flight_batches, self.in_flight_bytes)
    }

    /// Excludes the server from new connections for its backoff delay.
    ///
    /// `connect_started_at` is when the failed connection was started. If that was before the
    /// server was last excluded, it counts as the same outage and does not extend the backoff.
    pub(super) fn eject(
        &mut self,
        now: Moment,
        connect_started_at: Moment,
        limits: Limits,
        random: &mut Rng,
    ) {
        self.is_healthy = false;
        self.window = Window::AFTER_FAILURE;

        // A lane that connected before the last ejection is part of the same failure.
        if self.ejected_at.is_none_or(|ejected_at| connect_started_at >= ejected_at) {
            self.ejected_at = Some(now);
            self.available_at = now.after(self.backoff.next_delay(limits, random));
        }
    }

    /// Counts a batch as in flight.
    pub(super) fn take(&mut self, now: Moment, bytes: u32) {
        self.in_flight_batches += 1;
        self.in_flight_bytes += u64::from(bytes);
        self.recent.add(now, bytes);
        self.window.record_in_flight(self.in_flight_bytes);
    }

    /// Counts a batch as no longer in flight, whatever its outcome.
    pub(super) fn remove_in_flight(&mut self, bytes: u32) {
        self.in_flight_batches -= 1;
        self.in_flight_bytes -= u64::from(bytes);
    }

    /// Handles the acknowledgement of a batch that was sent at `since`: marks the server as
    /// healthy, and adjusts its limit on bytes in flight. `deadline` is the acknowledgement
    /// deadline.
    ///
    /// The caller must first subtract the batch from the in-flight counts with
    /// [`Self::remove_in_flight`].
    pub(super) fn acknowledge(
        &mut self,
        now: Moment,
        records: u32,
        bytes: u32,
        since: Moment,
        deadline: Duration,
    ) {
        self.backoff.reset();
        self.is_healthy = true;
        self.available_at = now;
        self.ejected_at = None;

        self.window.acknowledge(bytes.into(), now.since(since), deadline);
        self.latency.sample(now, now.since(since));
        self.totals.add(records, bytes);
    }
}
