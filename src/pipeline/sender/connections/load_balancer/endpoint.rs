//! Endpoints, and the rate limits for resolving their names.
//!
//! A name is resolved before each connection attempt, but at most once per [`RESOLVE_INTERVAL_MIN`]
//! (librdkafka's `broker.address.ttl`), and with a backoff after failures. Each endpoint has at
//! most one pending lookup. A result for a host that the endpoint no longer has is ignored.

use std::time::Duration;

use fastrand::Rng;

use crate::pipeline::backoff::{Backoff, Limits};
use crate::primitives::ids::{EndpointId, Moment};
use crate::primitives::vec_map::VecSet;

pub(crate) const ENDPOINTS_MAX: usize = 1024;

/// A host name and port. Each address that it resolves to is a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The caller's ID for this endpoint, which must be unique.
    pub id: EndpointId,
    /// Host name or literal address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// Why a list of endpoints was rejected. The load balancer keeps its previous list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndpointsError {
    /// Two endpoints have the same ID.
    #[error("two endpoints are numbered {}: give each its own number", .0.0)]
    Duplicate(EndpointId),
    /// There are more than [`ENDPOINTS_MAX`] endpoints.
    #[error("{given} endpoints given, at most {ENDPOINTS_MAX} are allowed: name fewer")]
    TooMany {
        /// The number of endpoints that were given.
        given: usize,
    },
}

pub(super) fn check(endpoints: &[Endpoint]) -> Result<(), EndpointsError> {
    if endpoints.len() > ENDPOINTS_MAX {
        return Err(EndpointsError::TooMany { given: endpoints.len() });
    }

    let mut seen = VecSet::new();
    for endpoint in endpoints {
        if !seen.insert(endpoint.id) {
            return Err(EndpointsError::Duplicate(endpoint.id));
        }
    }
    Ok(())
}

/// One endpoint and the state of its resolution.
#[derive(Clone, Debug)]
pub(super) struct EndpointState {
    pub(super) endpoint: Endpoint,
    pub(super) backoff: Backoff,
    not_before: Moment,
    /// When the pending lookup started, if there is one.
    lookup_started_at: Option<Moment>,
    /// The number of servers that this endpoint currently resolves to. Addresses that have
    /// disappeared from DNS do not count.
    pub(super) addresses: usize,
}

impl EndpointState {
    pub(super) fn new(now: Moment, endpoint: &Endpoint) -> Self {
        Self {
            endpoint: endpoint.clone(),
            backoff: Backoff::default(),
            not_before: now,
            lookup_started_at: None,
            addresses: 0,
        }
    }

    /// Resets the state if the endpoint's host or port has changed. Returns true in that case.
    pub(super) fn update(&mut self, now: Moment, endpoint: &Endpoint) -> bool {
        let has_changed = self.endpoint != *endpoint;
        if has_changed {
            *self = Self::new(now, endpoint);
        }
        has_changed
    }

    /// Marks a lookup as pending and returns true, unless one is pending or the rate limit applies.
    pub(super) fn start_lookup(&mut self, now: Moment) -> bool {
        let start_lookup = self.lookup_started_at.is_none() && now >= self.not_before;
        if start_lookup {
            self.lookup_started_at = Some(now);
        }
        start_lookup
    }

    /// Returns the time at which a lane stops waiting for this endpoint's DNS lookup and uses the
    /// known addresses. Returns `None` if no lookup is in progress.
    pub(super) fn wait_until(&self) -> Option<Moment> {
        self.lookup_started_at.map(|lookup_started_at| lookup_started_at.after(RESOLVE_WAIT_MAX))
    }

    /// Returns when to look up the name again if the endpoint has no addresses and no lookup is
    /// pending. Otherwise returns `None`: known addresses are refreshed only when a lane
    /// reconnects.
    pub(super) fn timer(&self) -> Option<Moment> {
        (self.addresses == 0 && self.lookup_started_at.is_none()).then_some(self.not_before)
    }

    /// Marks the pending name lookup as finished and returns true. Does nothing and returns false
    /// if the endpoint's host or port has changed since `asked` was looked up.
    pub(super) fn finish_lookup(&mut self, asked: &Endpoint) -> bool {
        let is_ours = self.endpoint == *asked;
        if is_ours {
            self.lookup_started_at = None;
        }
        is_ours
    }

    pub(super) fn succeeded(&mut self, now: Moment) {
        self.backoff.reset();
        self.not_before = now.after(RESOLVE_INTERVAL_MIN);
    }

    /// Allows a lookup at once if the last one has failed.
    pub(super) fn end_backoff(&mut self, now: Moment) {
        if self.backoff.has_failed() {
            self.not_before = self.not_before.min(now);
        }
    }

    pub(super) fn failed(&mut self, now: Moment, limits: Limits, random: &mut Rng) {
        self.not_before = now.after(self.backoff.next_delay(limits, random));
    }
}

const RESOLVE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How long a lane waits for a name lookup before it uses the known addresses. A resolver may hang
/// for half a minute.
const RESOLVE_WAIT_MAX: Duration = Duration::from_secs(1);
