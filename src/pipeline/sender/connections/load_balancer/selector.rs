//! Selects the lane for a batch.
//!
//! A batch goes to the lane with the lowest cost:
//!
//! ```text
//! cost     = (server's bytes in flight + lane's bytes in flight + bytes) * slowness
//! slowness = max(1, latency / (LATENCY_TOLERANCE * max(best latency of all, LATENCY_FLOOR)))
//! latency  = max(smoothed acknowledgement latency, age of the oldest unacknowledged batch)
//! ```
//!
//! This is Finagle's Peak EWMA (cost = smoothed latency * pending load), except that a latency
//! within [`LATENCY_TOLERANCE`] of the best one is not penalized. Otherwise a server that is 1 %
//! faster would get all of a light load. There are few lanes, so all are compared. Only this
//! client's own load counts, which is always current, so clients do not all rush to the same
//! server.
//!
//! Ties go to the server with the fewest recently assigned bytes, then to the lane with the fewest,
//! and are then broken randomly. Equal servers therefore get equal shares after a few batches.
//!
//! A lane is skipped if it is not ready or backs off, or if it or its server is at its in-flight
//! limit. A stalled lane is skipped unless all lanes are stalled.

use std::cmp::Ordering;
use std::time::Duration;

use fastrand::Rng;

use crate::pipeline::sender::connections::load_balancer::lane::{Lane, Phase};
use crate::pipeline::sender::connections::load_balancer::lane_set::LaneSet;
use crate::pipeline::sender::connections::load_balancer::options::Options;
use crate::pipeline::sender::connections::load_balancer::server::Server;
use crate::pipeline::sender::connections::load_balancer::server_set::ServerSet;
use crate::primitives::ids::{EndpointId, LaneId, Moment};

/// Servers whose latencies differ by less than this factor count as equally fast.
const LATENCY_TOLERANCE: u32 = 2;
/// Latencies below this value count as equal, because their differences are scheduling noise.
const LATENCY_FLOOR: Duration = Duration::from_millis(5);
/// A lane may always have this many bytes in flight, even if its share of
/// `Options::in_flight_bytes_total` is smaller. It is the size of one full request.
const SHARE_BYTES_MIN: u64 = 1 << 20;

/// Compares the lanes as they are at one moment.
#[derive(Clone, Copy)]
pub(super) struct Selector<'a> {
    pub(super) now: Moment,
    pub(super) options: &'a Options,
    pub(super) lanes: &'a LaneSet,
    pub(super) servers: &'a ServerSet,
}

/// A ready lane and its server.
struct Candidate<'a> {
    index: usize,
    lane: &'a Lane,
    server: &'a Server,
}

/// How well a lane suits a batch. The fields are compared in order, and the lowest rank is best.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
struct Rank {
    is_avoided: bool,
    cost: f64,
    server_recent_bytes: f64,
    lane_recent_bytes: f64,
}

impl<'a> Selector<'a> {
    /// Returns the index of the best lane for a batch of `bytes`, among those that lead to one of
    /// `endpoints` and that the caller `accepts`.
    pub(super) fn best_lane(
        self,
        bytes: u32,
        endpoints: Option<&[EndpointId]>,
        accepts: impl Fn(LaneId) -> bool,
        random: &mut Rng,
    ) -> Option<usize> {
        let now = self.now;
        let ready_lanes = || self.candidates(endpoints).map(|candidate| candidate.lane);
        let is_stalled = |lane: &Lane| lane.is_stalled(now, self.options);

        let skips_stalled = ready_lanes().any(|lane| !is_stalled(lane));
        let best_latency = ready_lanes()
            .filter(|lane| !is_stalled(lane))
            .filter_map(|lane| lane.latency.aged(now))
            .min()
            .unwrap_or_default();
        // Until a lane is known to work, those that have not been refused are the better bet.
        let avoids_refusing =
            !ready_lanes().any(|lane| lane.is_usable() && lane.acknowledged_at.is_some());

        let mut best: Option<(usize, Rank)> = None;
        let mut equals = 0;
        for Candidate { index, lane, server } in self.candidates(endpoints) {
            let has_room = self.has_room(lane, bytes) && server.has_room();
            if !has_room || (skips_stalled && is_stalled(lane)) || !accepts(LaneSet::id(index)) {
                continue;
            }

            let rank = Rank {
                is_avoided: avoids_refusing && lane.is_refusing,
                cost: cost(now, bytes, lane, server, best_latency),
                server_recent_bytes: server.recent.bytes(now),
                lane_recent_bytes: lane.recent.bytes(now),
            };
            let order = match best {
                Some((_, lowest)) => rank.partial_cmp(&lowest).unwrap_or(Ordering::Equal),
                None => Ordering::Less,
            };
            equals = match order {
                Ordering::Less => 1,
                Ordering::Equal => equals + 1,
                Ordering::Greater => continue,
            };

            // Reservoir sampling chooses each of n equal lanes with probability 1/n.
            if random.usize(..equals) == 0 {
                best = Some((index, rank));
            }
        }
        best.map(|(index, _)| index)
    }

    /// Returns the ready lanes whose in-flight limits, and their servers', allow a batch of
    /// `bytes`.
    pub(super) fn lanes_with_room(self, bytes: u32) -> impl Iterator<Item = LaneId> {
        self.candidates(None)
            .filter(move |it| self.has_room(it.lane, bytes) && it.server.has_room())
            .map(|candidate| LaneSet::id(candidate.index))
    }

    /// Whether the lane's backoff has ended, and its own limits and its share of
    /// `Options::in_flight_bytes_total` allow a batch of `bytes`.
    pub(super) fn has_room(self, lane: &Lane, bytes: u32) -> bool {
        let share = || {
            let connected = self.lanes.count(|lane| lane.target.is_some());
            self.options.in_flight_bytes_total / connected.max(1) as u64
        };
        lane.not_before <= self.now
            && lane.has_room(self.options, bytes)
            && (lane.in_flight_bytes < SHARE_BYTES_MIN || lane.in_flight_bytes < share())
    }

    /// Returns the ready lanes that lead to one of `endpoints`, or all of them if that is `None`.
    fn candidates(self, endpoints: Option<&[EndpointId]>) -> impl Iterator<Item = Candidate<'a>> {
        self.lanes.iter().enumerate().filter_map(move |(index, lane)| {
            if lane.phase != Phase::Ready {
                return None;
            }
            let endpoint = lane.target?.endpoint;
            if endpoints.is_some_and(|allowed| !allowed.contains(&endpoint)) {
                return None;
            }
            Some(Candidate { index, lane, server: self.servers.get(lane.target)? })
        })
    }
}

fn cost(now: Moment, bytes: u32, lane: &Lane, server: &Server, best_latency: Duration) -> f64 {
    let latency = lane.latency.aged(now).unwrap_or_default().max(lane.oldest_age(now));
    let tolerated = LATENCY_TOLERANCE * best_latency.max(LATENCY_FLOOR);
    let slowness = (latency.as_secs_f64() / tolerated.as_secs_f64()).max(1.0);

    let in_flight = server.in_flight_bytes + lane.in_flight_bytes + u64::from(bytes);
    // At least one byte, so that slowness counts for empty batches too.
    in_flight.max(1) as f64 * slowness
}
