//! Assigning batches to lanes.
//!
//! A batch goes to the lane with the lowest cost:
//!
//! ```text
//! cost     = (server's bytes in flight + lane's bytes in flight + bytes) * slowness
//! slowness = max(1, latency / (2 * max(best latency of all, 5 ms)))
//! latency  = max(smoothed acknowledgement latency, age of the oldest unacknowledged batch)
//! ```
//!
//! This is Finagle's Peak EWMA (cost = smoothed latency * pending) with a tolerance. Without it, a
//! server that is 1 % faster would get all of a light load. Lanes are few, so all are compared.
//! Only our own load counts, which is never stale, so clients do not herd. Ties go to the server
//! and then the lane with the fewest recent bytes, and then are broken randomly. Equal servers
//! therefore get equal shares after a few batches.
//!
//! A lane is skipped if it is not ready, or if its window or its server's is full. A *stalled*
//! lane, whose oldest batch is older than half the acknowledgement deadline, is skipped unless all
//! are stalled. Batches are never queued here.

use std::cmp::Ordering;
use std::time::Duration;

use crate::common::ids::EndpointId;
use crate::common::ids::LaneId;
use crate::common::ids::Moment;
use crate::sender::fleet::Batch;
use crate::sender::fleet::candidate::Candidate;
use crate::sender::fleet::fleet::Fleet;
use crate::sender::fleet::lane::Lane;
use crate::sender::fleet::lane::Phase;

impl Fleet {
    /// Reserves the best lane for a batch, which then counts as in flight. Returns `None` if no
    /// lane can take it; try again after the next event.
    ///
    /// If `endpoints` is set, only their lanes are considered. `accepts` returns whether a lane's
    /// connection has room.
    pub fn assign(
        &mut self,
        now: Moment,
        batch: Batch,
        endpoints: Option<&[EndpointId]>,
        accepts: impl Fn(LaneId) -> bool,
    ) -> Option<LaneId> {
        self.observe(now);
        let index = self.best_lane(batch.bytes, endpoints, accepts)?;
        self.lanes[index].take(self.now, batch);
        let now = self.now;
        if let Some(candidate) = self.candidate_of(index) {
            candidate.take(now, batch.bytes);
        }
        // The batch may have exhausted the lane's rebind limit.
        self.advance();
        Some(Self::lane_id(index))
    }

    /// Corrects the size of the lane's newest batch, which was merged or split after `assign`.
    pub fn resize(&mut self, lane: LaneId, batch: Batch) {
        let Some(index) = self.lane_index(lane) else { return };
        let lane = &mut self.lanes[index];
        let newest = lane.in_flight.back_mut().filter(|it| it.batch.token == batch.token);
        let Some(newest) = newest else { return };
        let estimate = std::mem::replace(&mut newest.batch, batch);
        let resized = |total: u64| total - u64::from(estimate.bytes) + u64::from(batch.bytes);
        lane.in_flight_bytes = resized(lane.in_flight_bytes);
        if let Some(candidate) = self.candidate_of(index) {
            candidate.in_flight_bytes = resized(candidate.in_flight_bytes);
        }
    }

    fn has_room(&self, lane: &Lane, bytes: u32) -> bool {
        let share = || {
            let busy = self.lanes.iter().filter(|lane| lane.target.is_some()).count();
            self.options.in_flight_bytes_total / busy.max(1) as u64
        };
        lane.has_room(&self.options, bytes)
            && (lane.in_flight_bytes < SHARE_BYTES_MIN || lane.in_flight_bytes < share())
    }

    /// Returns the lanes whose windows have room for a batch of `bytes`.
    pub fn lanes_with_room(&self, bytes: u32) -> impl Iterator<Item = LaneId> {
        let ready = self.lanes.iter().enumerate().filter(move |(_, lane)| {
            let candidate = lane.target.and_then(|target| self.candidates.get(&target));
            lane.phase == Phase::Ready
                && self.has_room(lane, bytes)
                && candidate.is_some_and(Candidate::has_room)
        });
        ready.map(|(index, _)| Self::lane_id(index))
    }

    /// Raises the recent load of a newly ready lane to that of the least loaded other lane.
    /// Otherwise it would win every tie until it had caught up.
    pub(super) fn join_recent(&mut self, index: usize) {
        let now = self.now;
        let others = || {
            let lanes = self.lanes.iter().enumerate();
            lanes.filter(|(other, lane)| *other != index && lane.phase == Phase::Ready)
        };
        let least = |values: &mut dyn Iterator<Item = f64>| values.reduce(f64::min).unwrap_or(0.0);
        let lane_floor = least(&mut others().map(|(_, lane)| lane.recent.bytes(now)));
        let own = self.lanes[index].target;
        let candidate_floor = least(
            &mut others()
                .filter(|(_, lane)| lane.target != own)
                .filter_map(|(_, lane)| self.candidates.get(&lane.target?))
                .map(|candidate| candidate.recent.bytes(now)),
        );
        self.lanes[index].recent.raise(now, lane_floor);
        if let Some(candidate) = self.candidate_of(index) {
            candidate.recent.raise(now, candidate_floor);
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
                Some((index, lane, self.candidates.get(&target)?))
            })
        };
        let is_stalled = |lane: &Lane| lane.oldest_age(now) > stalled_after;
        let skip_stalled = ready().any(|(_, lane, _)| !is_stalled(lane));
        let best_latency = ready()
            .filter(|(_, lane, _)| !is_stalled(lane))
            .filter_map(|(_, lane, _)| lane.latency.aged(now))
            .min()
            .unwrap_or_default();
        let mut best: Option<(usize, [f64; 3])> = None;
        let mut equals = 0;
        for (index, lane, candidate) in ready() {
            let has_room = self.has_room(lane, bytes) && candidate.has_room();
            if !has_room || (skip_stalled && is_stalled(lane)) || !accepts(Self::lane_id(index)) {
                continue;
            }
            let key = [
                cost(now, bytes, lane, candidate, best_latency),
                candidate.recent.bytes(now),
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

fn cost(now: Moment, bytes: u32, lane: &Lane, candidate: &Candidate, best: Duration) -> f64 {
    let in_flight = candidate.in_flight_bytes + lane.in_flight_bytes + u64::from(bytes);
    let latency = lane.latency.aged(now).unwrap_or_default().max(lane.oldest_age(now));
    let tolerated = LATENCY_TOLERANCE * best.max(LATENCY_FLOOR);
    // At least one byte, so that slowness counts for empty batches too.
    in_flight.max(1) as f64 * (latency.as_secs_f64() / tolerated.as_secs_f64()).max(1.0)
}

/// Servers whose latencies differ by less than this factor count as equally fast.
const LATENCY_TOLERANCE: u32 = 2;

/// Differences below this latency are scheduling noise.
const LATENCY_FLOOR: Duration = Duration::from_millis(5);

/// A lane's smallest share of `in_flight_bytes_total`: one full request.
const SHARE_BYTES_MIN: u64 = 1 << 20;
