//! The instructions that the load balancer gives to its driver, the connection pool.

use crate::pipeline::sender::connections::load_balancer::Target;
use crate::primitives::ids::{EndpointId, LaneId};

/// An instruction for the connection pool, which drives the load balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Close the lane's connection, then call `handle_closed`. Batches stay in flight until then.
    /// If `reason.is_clean()`, nothing is in flight and the connection should close gracefully.
    Close {
        /// The lane whose connection is closed.
        lane: LaneId,
        /// Why the connection is closed.
        reason: CloseReason,
    },
    /// Open a connection. The load balancer enforces `connect_timeout`.
    Connect {
        /// The lane that gets the connection.
        lane: LaneId,
        /// The server to connect to.
        target: Target,
    },
    /// Check that an idle connection is alive. The pool must send a request that the server
    /// answers, and call `LoadBalancer::handle_progress` when the response arrives. If the protocol
    /// has no such request, the pool makes that call at once.
    Heartbeat {
        /// The lane on which to send the request.
        lane: LaneId,
    },
    /// Look up this endpoint's host name, which `LoadBalancer::endpoint` returns, without blocking.
    /// Report the result with `handle_resolved` or `handle_resolve_failed`.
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
    /// The oldest batch was not acknowledged in time. The outcome of the batches in flight is
    /// unknown.
    AcknowledgementDeadline,
    /// A step of connecting took longer than `connect_timeout`.
    ConnectDeadline,
    /// An endpoint that has a backup has missed its earlier deadline for connecting.
    ReachDeadline,
    /// The endpoint or address was removed, or fewer lanes are needed.
    EndpointRemoved,
    /// A heartbeat got no response within the acknowledgement deadline.
    HeartbeatMissed,
    /// The lane reconnects, possibly to another server.
    Rebind,
    /// The server refuses batches, and has answered all that were in flight.
    Refused,
    /// `LoadBalancer::shutdown` was called.
    Shutdown,
}

impl CloseReason {
    /// Returns a description of the reason, as the statistics show it.
    pub fn text(self) -> &'static str {
        match self {
            Self::AcknowledgementDeadline => {
                "timed out waiting for an acknowledgement (acknowledgement.deadline)"
            }
            Self::ConnectDeadline => "timed out while connecting (connect.timeout)",
            Self::ReachDeadline => "timed out while connecting (early, since it has an SRV backup)",
            Self::EndpointRemoved => "the address was removed from DNS or discovery",
            Self::HeartbeatMissed => "no response to a heartbeat",
            Self::Rebind => "reconnecting to rebalance load",
            Self::Refused => "the server refuses batches",
            Self::Shutdown => "the client was closed",
        }
    }

    /// Whether this is a planned close, for which the lane has drained so that no batch has an
    /// unknown outcome.
    pub fn is_clean(self) -> bool {
        match self {
            Self::EndpointRemoved | Self::Rebind | Self::Refused | Self::Shutdown => true,
            Self::AcknowledgementDeadline
            | Self::ConnectDeadline
            | Self::ReachDeadline
            | Self::HeartbeatMissed => false,
        }
    }
}
