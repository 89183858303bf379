//! Snapshots of lanes and servers, for routers and statistics.

use std::time::Duration;

use crate::primitives::ids::LaneId;
use crate::sender::load_balancer::meter::Totals;
use crate::sender::load_balancer::server::ServerState;
use crate::sender::load_balancer::{LaneState, Target};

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
pub struct ServerView {
    /// Its endpoint and address.
    pub target: Target,
    /// Whether lanes may connect to it.
    pub state: ServerState,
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
