//! The load balancer: makes every decision about connections, without doing any I/O.
//!
//! It decides which server each lane connects to, when a lane times out, backs off or rebinds, and
//! which lane gets the next batch. Its *driver*, the connection pool, owns the sockets, resolver,
//! sessions and clock.
//!
//! An *endpoint* is a host name and port. A *server* is one resolved address of an endpoint. A
//! *lane* is a slot for one connection to a server.
//!
//! ```text
//! server:  Active -> Ejected -> HalfOpen -> Active
//! lane:    Idle -> Backoff <-> Resolving -> Connecting -> Handshaking -> Ready
//!               -> Draining -> Closing -> Backoff or Idle
//! ```
//!
//! # Calling order
//!
//! The methods of [`Fleet`] fall into four groups, as in quinn-proto:
//!
//! * `handle_*` methods report events. Call [`Fleet::handle_timeout`] at the time that
//!   [`Fleet::poll_timeout`] returns; extra calls are harmless.
//! * Commands: [`Fleet::set_endpoints`], [`Fleet::assign`] and [`Fleet::shutdown`].
//! * After an event or command, call `poll_action` until it returns `None`, then `poll_timeout`.
//! * Getters for statistics: [`Fleet::lanes`] and [`Fleet::candidates`].
//!
//! The driver must eventually answer each [`Action`]:
//!
//! * `Resolve` with [`Fleet::handle_resolved`] or [`Fleet::handle_resolve_failed`]. If the
//!   endpoint's host has changed meanwhile, the answer is ignored and another `Resolve` is issued.
//! * `Connect` with [`Fleet::handle_connected`] and then [`Fleet::handle_ready`], or with
//!   [`Fleet::handle_connecting_failed`].
//! * `Close` with [`Fleet::handle_closed`], even if the socket is already gone. This cancels any
//!   other answer that the lane owes.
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
//! * Memory is bounded by [`endpoint::ENDPOINTS_MAX`], [`CANDIDATES_MAX`] and the windows.

use std::time::Duration;

use crate::common::ids::EndpointId;
use crate::common::ids::LaneId;

mod balance;
mod bind;
mod candidate;
mod endpoint;
#[allow(clippy::module_inception, reason = "the file is named after its one type")]
mod fleet;
mod lane;
mod meter;
mod quota;
#[cfg(test)]
mod tests;
mod window;

pub(crate) use candidate::Target;
pub(crate) use endpoint::EndpointsError;
pub use fleet::Fleet;
pub(crate) use fleet::LaneView;
pub(crate) use lane::LaneState;

/// The most servers over all endpoints; further addresses are ignored. This includes up to 64
/// removed servers, whose totals and backoff are remembered.
pub(crate) const CANDIDATES_MAX: usize = 1024;

/// Larger lane counts in [`Options`] are clamped to this.
pub(crate) const LANES_MAX: usize = 1024;

/// The settings of a load balancer. Limits of zero are raised to one, and durations to 1 ms.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of lanes. 0 means one per server, at least two and at most `lanes_max`.
    pub lanes: usize,
    /// The limit on the automatic number of lanes.
    pub lanes_max: usize,
    /// Kafka mode: each endpoint has exactly one lane, which is pinned to it. `lanes`, `lanes_max`
    /// and `rebind_*` are unused, since a rebind would return to the same broker.
    pub one_lane_per_endpoint: bool,
    /// The limit from `Connect` to `handle_ready`, which includes the TLS and protocol handshakes.
    pub connect_timeout: Duration,
    /// How many lanes may be connecting or handshaking at the same time.
    pub concurrent_connects_max: usize,
    /// The upper bound of the first delay after a failure. It doubles with each further failure.
    pub backoff_min: Duration,
    /// The upper bound of all delays after a failure.
    pub backoff_max: Duration,
    /// A lane whose oldest batch waits this long for its acknowledgement is closed.
    pub acknowledgement_deadline: Duration,
    /// A lane rebinds after this many bytes. Each `rebind_*` limit varies by ±15 % per connection.
    pub rebind_bytes: Option<u64>,
    /// A lane rebinds after this many records.
    pub rebind_records: Option<u64>,
    /// A lane rebinds after this time.
    pub rebind_interval: Option<Duration>,
    /// A lane that is idle for this long sends a heartbeat.
    pub heartbeat_interval: Duration,
    /// Unacknowledged batches per lane.
    pub in_flight_batches_max: usize,
    /// Unacknowledged bytes per lane; a single larger batch passes when the lane is empty.
    pub in_flight_bytes_max: u64,
    /// The factor by which `in_flight_bytes_max` may grow on a lane with a long round trip.
    pub in_flight_growth_max: u64,
    /// Unacknowledged bytes of all lanes, divided evenly among them.
    pub in_flight_bytes_total: u64,
}

impl Default for Options {
    /// The defaults of the `receivers://` output.
    fn default() -> Self {
        Self {
            lanes: 0,
            lanes_max: 16,
            one_lane_per_endpoint: false,
            connect_timeout: Duration::from_secs(3),
            concurrent_connects_max: 8,
            backoff_min: Duration::from_millis(100),
            backoff_max: Duration::from_secs(10),
            acknowledgement_deadline: Duration::from_secs(10),
            rebind_bytes: None,
            rebind_records: None,
            rebind_interval: None,
            heartbeat_interval: Duration::from_secs(5),
            in_flight_batches_max: 5,
            in_flight_bytes_max: 4 << 20,
            in_flight_growth_max: 1,
            in_flight_bytes_total: u64::MAX,
        }
    }
}

impl Options {
    /// Clamps the options to valid ranges, so that no timer is due at the moment it is set.
    fn bounded(self) -> Self {
        let at_least = |duration: Duration| duration.max(Duration::from_millis(1));
        let moves = !self.one_lane_per_endpoint;
        Self {
            lanes: self.lanes.min(LANES_MAX),
            lanes_max: self.lanes_max.clamp(1, LANES_MAX),
            connect_timeout: at_least(self.connect_timeout),
            concurrent_connects_max: self.concurrent_connects_max.max(1),
            backoff_min: at_least(self.backoff_min),
            backoff_max: at_least(self.backoff_max),
            acknowledgement_deadline: at_least(self.acknowledgement_deadline),
            rebind_bytes: self.rebind_bytes.filter(|_| moves),
            rebind_records: self.rebind_records.filter(|_| moves),
            rebind_interval: self.rebind_interval.filter(|_| moves).map(at_least),
            heartbeat_interval: at_least(self.heartbeat_interval),
            in_flight_batches_max: self.in_flight_batches_max.max(1),
            ..self
        }
    }
}

/// A host name and port. Each address that it resolves to is a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The driver's ID for it, which must be unique.
    pub id: EndpointId,
    /// Host name or literal address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// The identity and size of a batch in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The driver's ID for this attempt, which must be unique among those in flight on a lane.
    pub token: u64,
    /// Bytes on the wire.
    pub bytes: u32,
    /// The number of records.
    pub records: u32,
}

/// An instruction for the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Close the lane's connection, then call `handle_closed`. Batches stay in flight until then.
    /// If `reason.is_clean()`, nothing is in flight and the connection should close gracefully.
    Close {
        /// The lane.
        lane: LaneId,
        /// Why it is closed.
        reason: CloseReason,
    },
    /// Open a connection. The load balancer enforces `connect_timeout`.
    Connect {
        /// The lane.
        lane: LaneId,
        /// The server to connect to.
        target: Target,
    },
    /// Send a request that the server answers, and report the response with `handle_progress`. If
    /// the protocol has no such request, call `handle_progress` at once.
    Heartbeat {
        /// The lane.
        lane: LaneId,
    },
    /// Resolve the host of [`Fleet::endpoint`], without blocking the sender's thread.
    Resolve(EndpointId),
}

impl Action {
    /// Returns the lane that the action applies to, if any.
    pub fn lane(&self) -> Option<LaneId> {
        match self {
            Self::Close { lane, .. } | Self::Connect { lane, .. } | Self::Heartbeat { lane } => {
                Some(*lane)
            }
            Self::Resolve(_) => None,
        }
    }
}

/// Why the load balancer closes a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum CloseReason {
    /// The oldest batch was not acknowledged in time. The batches in flight are in doubt.
    AcknowledgementDeadline,
    /// The lane did not become ready within `connect_timeout`.
    ConnectDeadline,
    /// The endpoint or address was removed, or fewer lanes are needed.
    EndpointRemoved,
    /// A heartbeat got no response within the acknowledgement deadline.
    HeartbeatMissed,
    /// The lane reconnects, possibly to another server.
    Rebind,
    /// [`Fleet::shutdown`] was called.
    Shutdown,
}

impl CloseReason {
    /// Returns the message for the statistics.
    pub fn text(self) -> &'static str {
        match self {
            Self::AcknowledgementDeadline => {
                "timed out waiting for an acknowledgement (acknowledgement.deadline)"
            }
            Self::ConnectDeadline => "timed out while connecting (connect.timeout)",
            Self::EndpointRemoved => "the address was removed from DNS or discovery",
            Self::HeartbeatMissed => "no response to a heartbeat",
            Self::Rebind => "reconnecting to rebalance load",
            Self::Shutdown => "the client was closed",
        }
    }

    /// Whether the lane has drained, so that no batch is in doubt.
    pub fn is_clean(self) -> bool {
        match self {
            Self::EndpointRemoved | Self::Rebind | Self::Shutdown => true,
            Self::AcknowledgementDeadline | Self::ConnectDeadline | Self::HeartbeatMissed => false,
        }
    }
}
