//! One lane: its state, its server and its batches in flight.
//!
//! `in_flight` is in order of assignment, and `in_flight_bytes` is its total size. A lane has a
//! target exactly in the phases from `Connecting` to `Closing`. It keeps its ID and totals when it
//! rebinds.

use std::collections::VecDeque;
use std::time::Duration;

use crate::pipeline::backoff::Backoff;
use crate::pipeline::sender::connections::load_balancer::meter::{Latency, RecentLoad, Totals};
use crate::pipeline::sender::connections::load_balancer::rebind_limit::RebindLimit;
use crate::pipeline::sender::connections::load_balancer::server::Target;
use crate::pipeline::sender::connections::load_balancer::{CloseReason, Options};
use crate::primitives::ids::{EndpointId, Moment};

/// A connection to a Kafka broker that has had no batch for this long sends heartbeats less often.
/// A client of a large cluster has many such connections.
const QUIET_AFTER: Duration = Duration::from_secs(30);

/// The round-trip time at which a lane's limit on bytes in flight starts to grow, so that distant
/// servers are not slowed down. With a round trip N times as long, the limit is N times
/// `Options::in_flight_bytes_max`. N is capped at `Options::in_flight_growth_max`.
const BASE_ROUND_TRIP_MS: u128 = 7;
/// The heartbeat interval of a lane that has had no batch for `QUIET_AFTER`. These heartbeats only
/// keep the connection open: Azure's load balancers drop an idle one after 4 minutes, and brokers
/// after 10.
const QUIET_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(180);

/// The room that one attempt to send a batch takes up on a lane: the attempt's ID and the batch's
/// size. The load balancer never sees the records themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchReservation {
    /// The caller's ID for this attempt, which must be unique among those in flight on a lane.
    pub token: u64,
    /// Bytes on the wire.
    pub bytes: u32,
    /// The number of records.
    pub records: u32,
}

/// The state of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LaneState {
    /// The lane is not needed at present.
    Idle,
    /// The lane waits for its backoff delay, for an eligible server, or until fewer lanes are
    /// connecting.
    Backoff,
    /// The lane waits for a name lookup.
    Resolving,
    /// The lane waits for its TCP connection to be established.
    Connecting,
    /// The lane waits for the TLS and protocol handshakes.
    Handshaking,
    /// The lane accepts batches.
    Ready,
    /// The lane accepts no more batches, and waits for the last acknowledgement.
    Draining,
    /// The lane waits for the connection pool to call `handle_closed`.
    Closing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Idle,
    Backoff,
    Resolving { until: Moment },
    // `reach_by` is the earlier deadline of a server that has a backup.
    Connecting { deadline: Moment, reach_by: Option<Moment> },
    Handshaking { deadline: Moment },
    Ready,
    Draining { reason: CloseReason },
    Closing { reason: CloseReason },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct InFlight {
    pub(super) batch: BatchReservation,
    pub(super) since: Moment,
}

/// A failure of a lane, for the health of its server.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    pub(super) target: Target,
    /// Whether batches have failed, so that a new connection does not show a recovery.
    pub(super) needs_acknowledgement: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Lane {
    pub(super) phase: Phase,
    /// The only endpoint that this lane may connect to, if each endpoint has its own lane, as Kafka
    /// brokers do. `None` if the lane may connect to any.
    pub(super) pinned: Option<EndpointId>,
    pub(super) target: Option<Target>,
    pub(super) in_flight: VecDeque<InFlight>,
    pub(super) in_flight_bytes: u64,
    /// Counts the lane's consecutive failures on any server. Behind a TCP load balancer, one
    /// address can lead to both healthy and failed servers.
    pub(super) backoff: Backoff,
    /// The end of the backoff. Until then the lane does not connect or, if it is connected, takes
    /// no batch.
    pub(super) not_before: Moment,
    /// When this connection last had a batch acknowledged.
    pub(super) acknowledged_at: Option<Moment>,
    /// Whether the server has refused a batch on this connection, and has acknowledged none since.
    pub(super) is_refusing: bool,
    /// The lane's latest failure, until the lane has shown that the server works again.
    pub(super) failure: Option<Failure>,
    /// When a relay last said that it still waits for its next hop to take this lane's batches.
    pub(super) excused_at: Moment,
    /// Whether the lane only waits for such batches. They no longer count towards the server's
    /// load.
    pub(super) is_held: bool,
    pub(super) connect_started_at: Moment,
    pub(super) last_activity: Moment,
    last_batch_at: Option<Moment>,
    pub(super) heartbeat_at: Option<Moment>,
    /// The end of the period for which the server has throttled this lane. Acknowledgement
    /// deadlines are counted from this time at the earliest.
    throttled_until: Moment,
    pub(super) rebind_limit: RebindLimit,
    /// Whether the lane is in a planned reconnect, which lasts from the moment it stops taking
    /// batches until its new connection is ready.
    pub(super) is_rebinding: bool,
    /// Whether the lane becomes idle, instead of reconnecting, when its connection closes.
    pub(super) is_retiring: bool,
    pub(super) latency: Latency,
    /// The highest rate, in bytes per second, at which a batch was delivered on this connection.
    pub(super) proven_rate: f64,
    /// The time that is added to the acknowledgement deadline of the batches in flight. It is set
    /// when a batch is resent after several unanswered attempts, in case the link is just slow.
    pub(super) extra_deadline: Duration,
    pub(super) recent: RecentLoad,
    pub(super) totals: Totals,
    pub(super) rebinds: u64,
    pub(super) failures: u64,
}

impl Lane {
    pub(super) fn new(now: Moment) -> Self {
        Self {
            phase: Phase::Idle,
            pinned: None,
            target: None,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            backoff: Backoff::default(),
            not_before: now,
            acknowledged_at: None,
            is_refusing: false,
            failure: None,
            excused_at: now,
            is_held: false,
            connect_started_at: now,
            last_activity: now,
            last_batch_at: None,
            heartbeat_at: None,
            throttled_until: now,
            rebind_limit: RebindLimit::default(),
            is_rebinding: false,
            is_retiring: false,
            latency: Latency::default(),
            proven_rate: 0.0,
            extra_deadline: Duration::ZERO,
            recent: RecentLoad::new(now),
            totals: Totals::default(),
            rebinds: 0,
            failures: 0,
        }
    }

    pub(super) fn state(&self) -> LaneState {
        match self.phase {
            Phase::Idle => LaneState::Idle,
            Phase::Backoff => LaneState::Backoff,
            Phase::Resolving { .. } => LaneState::Resolving,
            Phase::Connecting { .. } => LaneState::Connecting,
            Phase::Handshaking { .. } => LaneState::Handshaking,
            Phase::Ready => LaneState::Ready,
            Phase::Draining { .. } => LaneState::Draining,
            Phase::Closing { .. } => LaneState::Closing,
        }
    }

    /// Whether the lane counts towards the target number of lanes. It does unless it is unused, or
    /// is closing and will not reconnect.
    pub(super) fn is_wanted(&self) -> bool {
        self.phase != Phase::Idle && !self.is_retiring
    }

    pub(super) fn is_connecting(&self) -> bool {
        matches!(self.phase, Phase::Connecting { .. } | Phase::Handshaking { .. })
    }

    /// Whether the lane is connecting or ready, and so counts towards its server's lanes.
    pub(super) fn is_attached(&self) -> bool {
        self.is_connecting() || self.phase == Phase::Ready
    }

    /// Whether the lane is ready or draining, and so can have batches acknowledged.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Ready | Phase::Draining { .. })
    }

    /// Whether the lane needs a server, now or as soon as its connection has closed.
    pub(super) fn needs_server(&self) -> bool {
        matches!(self.phase, Phase::Backoff | Phase::Resolving { .. } | Phase::Closing { .. })
    }

    /// Whether the lane is ready, and its server is not known to refuse batches on it.
    pub(super) fn is_usable(&self) -> bool {
        self.phase == Phase::Ready && !self.is_refusing
    }

    /// Returns since when the lane has waited for a handshake, an acknowledgement or a heartbeat.
    pub(super) fn waiting_since(&self) -> Moment {
        let oldest = self.in_flight.front().map(|oldest| oldest.since);
        oldest.or(self.heartbeat_at).unwrap_or(self.connect_started_at)
    }

    /// Returns when the oldest batch in flight times out.
    pub(super) fn acknowledgement_deadline(&self, options: &Options) -> Option<Moment> {
        let since = self.in_flight.front()?.since.max(self.excused_at);
        Some(since.after(options.acknowledgement_deadline + self.extra_deadline))
    }

    /// Whether the lane's limits on batches and bytes in flight allow another batch of `bytes`. A
    /// lane that was refused tests its server with one batch at a time.
    pub(super) fn has_room(&self, options: &Options, bytes: u32) -> bool {
        if self.in_flight.is_empty() {
            return true;
        }

        let growth = self.latency.lowest.unwrap_or_default().as_millis() / BASE_ROUND_TRIP_MS;
        let growth = (growth as u64).min(options.in_flight_growth_max).max(1);
        !self.is_refusing
            && self.in_flight.len() < options.in_flight_batches_max
            && self.in_flight_bytes + u64::from(bytes) <= options.in_flight_bytes_max * growth
    }

    /// Returns how long the oldest batch has been in flight, or zero if there is none.
    pub(super) fn oldest_age(&self, now: Moment) -> Duration {
        self.in_flight.front().map_or(Duration::ZERO, |oldest| now.since(oldest.since))
    }

    /// Whether the lane's oldest batch is older than half the acknowledgement deadline.
    pub(super) fn is_stalled(&self, now: Moment, options: &Options) -> bool {
        self.oldest_age(now) > options.acknowledgement_deadline / 2
    }

    /// Counts a batch as in flight.
    pub(super) fn take(&mut self, now: Moment, batch: BatchReservation) {
        self.in_flight.push_back(InFlight { batch, since: now.max(self.throttled_until) });
        self.in_flight_bytes += u64::from(batch.bytes);
        self.last_activity = now;
        self.last_batch_at = Some(now);
        self.rebind_limit.spend(batch.bytes, batch.records);
        self.recent.add(now, batch.bytes);
    }

    /// Replaces the newest batch if it has the token of `batch`, and returns the replaced estimate.
    pub(super) fn resize(&mut self, batch: BatchReservation) -> Option<BatchReservation> {
        let newest = self.in_flight.back_mut().filter(|it| it.batch.token == batch.token)?;

        let estimate = std::mem::replace(&mut newest.batch, batch);
        self.in_flight_bytes -= u64::from(estimate.bytes);
        self.in_flight_bytes += u64::from(batch.bytes);
        self.rebind_limit.refund(estimate.bytes, estimate.records);
        self.rebind_limit.spend(batch.bytes, batch.records);
        Some(estimate)
    }

    /// Removes the batch with this token, if it is in flight on this lane.
    pub(super) fn remove_in_flight(&mut self, token: u64) -> Option<InFlight> {
        let position = self.in_flight.iter().position(|entry| entry.batch.token == token)?;
        let entry = self.in_flight.remove(position)?;
        self.in_flight_bytes -= u64::from(entry.batch.bytes);
        Some(entry)
    }

    /// Records the acknowledgement of a batch that [`Lane::remove_in_flight`] has returned, which
    /// ends the lane's backoff.
    pub(super) fn acknowledge(&mut self, now: Moment, entry: InFlight) {
        let InFlight { batch, since } = entry;
        let latency = now.since(since);
        self.latency.sample(now, latency);
        self.proven_rate = self.proven_rate.max(f64::from(batch.bytes) / latency.as_secs_f64());
        self.totals.add(batch.records, batch.bytes);

        self.progress(now);
        self.acknowledged_at = Some(now);
        self.is_refusing = false;
        self.backoff.reset();
        self.not_before = self.not_before.min(now);
    }

    /// Postpones all deadlines, because the server throttles the lane until `until`.
    pub(super) fn mute(&mut self, until: Moment) {
        self.throttled_until = until;
        self.last_activity = self.last_activity.max(until);

        let waiting = self.in_flight.iter_mut().map(|entry| &mut entry.since);
        for since in waiting.chain(&mut self.heartbeat_at) {
            *since = until.max(*since);
        }
    }

    /// Resets the lane's per-connection state at the start of a connection attempt.
    pub(super) fn begin(&mut self, now: Moment) {
        self.connect_started_at = now;
        self.heartbeat_at = None;
        self.throttled_until = now;
        self.latency = Latency::default();
        self.recent = RecentLoad::new(now);
        self.proven_rate = 0.0;
        self.acknowledged_at = None;
        self.is_refusing = false;
    }

    /// Forgets the server and the batches in flight after the connection has ended. Returns the
    /// `BatchReservation::token` of each of those batches.
    pub(super) fn end_connection(&mut self) -> Vec<u64> {
        let entries = std::mem::take(&mut self.in_flight);
        self.in_flight_bytes = 0;
        self.is_held = false;
        self.is_retiring = false;
        self.target = None;
        entries.iter().map(|entry| entry.batch.token).collect()
    }

    /// Records that the server has sent data.
    pub(super) fn progress(&mut self, now: Moment) {
        self.last_activity = now;
        self.heartbeat_at = None;
    }

    /// Returns the lane's pending timers, such as the end of its backoff, its deadlines and its
    /// next heartbeat. Unused entries are `None`.
    pub(super) fn timer(&self, options: &Options) -> [Option<Moment>; 4] {
        let acknowledgement = self.acknowledgement_deadline(options);
        let only = |timer| [timer, None, None, None];
        match self.phase {
            Phase::Idle | Phase::Closing { .. } => only(None),
            Phase::Backoff => only(Some(self.not_before)),
            Phase::Resolving { until } => only(Some(until)),
            Phase::Connecting { reach_by: Some(deadline), .. }
            | Phase::Connecting { deadline, reach_by: None }
            | Phase::Handshaking { deadline } => only(Some(deadline)),
            Phase::Ready => [
                acknowledgement,
                self.rebind_limit.until(),
                self.heartbeat_timer(options),
                Some(self.not_before),
            ],
            Phase::Draining { .. } => only(acknowledgement),
        }
    }

    /// Returns when the next heartbeat is due, or when the pending one counts as missed.
    pub(super) fn heartbeat_timer(&self, options: &Options) -> Option<Moment> {
        match self.heartbeat_at {
            Some(at) => Some(at.after(options.acknowledgement_deadline)),
            None if self.in_flight.is_empty() => {
                let due = self.last_activity.after(options.heartbeat_interval);
                let is_used = self.last_batch_at.is_some_and(|at| due < at.after(QUIET_AFTER));
                if options.one_lane_per_endpoint && !is_used {
                    Some(due.max(self.last_activity.after(QUIET_HEARTBEAT_INTERVAL)))
                } else {
                    Some(due)
                }
            }
            None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unused_lane_to_a_broker_sends_heartbeats_less_often() {
        let cluster = Options { one_lane_per_endpoint: true, ..Options::default() };
        let heartbeat = cluster.heartbeat_interval;
        let start = Moment(0);
        let mut lane = Lane::new(start);
        lane.phase = Phase::Ready;
        assert_eq!(lane.heartbeat_timer(&cluster), Some(start.after(QUIET_HEARTBEAT_INTERVAL)));
        assert_eq!(lane.heartbeat_timer(&Options::default()), Some(start.after(heartbeat)));
        lane.take(start, BatchReservation { token: 1, bytes: 1, records: 1 });
        assert_eq!(lane.heartbeat_timer(&cluster), None, "the batch's answer is due");
        lane.remove_in_flight(1).unwrap();
        assert_eq!(lane.heartbeat_timer(&cluster), Some(start.after(heartbeat)));
        let later = start.after(QUIET_AFTER);
        lane.progress(later);
        assert_eq!(lane.heartbeat_timer(&cluster), Some(later.after(QUIET_HEARTBEAT_INTERVAL)));
    }
}
