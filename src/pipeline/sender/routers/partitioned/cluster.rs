//! The cluster's identity and brokers, and when to request its metadata.
//!
//! A producer ID is valid only in the cluster that issued it, and an advertised address can lead to
//! any cluster. So a connection takes batches only after its broker has reported its cluster ID,
//! and only a host from the URL can change that ID.
//!
//! # Changes in the cluster
//!
//! The router reacts to these events as follows:
//!
//! * A leader gives no response for 2 s: reports its partitions as blocked, and refreshes the
//!   metadata. If the leader has changed, closes the old connection before it uses the new one.
//!   Otherwise retries after `acknowledgement.deadline`.
//! * A batch keeps timing out: doubles its deadline, until that suffices for a link of 2 kB/s.
//! * The broker closes the connection at a batch above 16 KiB, three times in a row: splits the
//!   batch, since some services enforce their size limit that way. Drops a single record after 6 to
//!   16 such attempts, the largest first, or at once if it exceeds `batch.bytes_max`.
//! * No broker is reachable, or all answer REBOOTSTRAP_REQUIRED (129): tries the URL's hosts again
//!   after 1 s, and one more broker every second.
//! * An advertised address leads to another broker: replaces the connection after three
//!   NOT_LEADER_OR_FOLLOWER errors that contradict the metadata, and less often if that does not
//!   help.
//! * A leader's epoch goes back: treats the metadata as stale at first, and accepts the lower epoch
//!   once five responses have had it.
//! * An advertised address leads to another cluster: closes the connection before it gets a batch.
//!   `last_failure` says so.

use std::time::Duration;

use crate::outputs::session::{self, Broker};
use crate::pipeline::backoff::{Backoff, RETRY};
use crate::pipeline::sender::connections::connection::{Connection, ConnectionError};
use crate::pipeline::sender::connections::hosts::{broker_endpoint, is_host};
use crate::pipeline::sender::connections::load_balancer::Endpoint;
use crate::pipeline::sender::context::SenderContext;
use crate::primitives::ids::{EndpointId, LaneId, Moment};
use crate::primitives::sort;
use crate::primitives::vec_map::VecSet;

/// While no broker is reachable, the client widens its search at this interval: it tries the
/// bootstrap hosts from the URL and one additional known broker.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_secs(1);

/// The result of comparing the cluster ID in a metadata response with the ID of the cluster that
/// the sender has used so far.
#[derive(PartialEq, Eq)]
pub(super) enum ClusterMatch {
    Same,
    /// The hosts in the URL now belong to a different cluster than before, and the sender switches
    /// to it.
    Replaced,
    /// The broker belongs to a different cluster, and its connection has been closed.
    Foreign,
}

#[derive(Default)]
pub(super) struct Cluster {
    pub(super) id: Option<String>,
    /// All brokers of the cluster, by ascending ID.
    brokers: Vec<Endpoint>,
    /// The number of brokers to connect to in addition to the leaders that are needed. A cluster
    /// may have hundreds of brokers, and these few can supply metadata if the leaders fail.
    spares: usize,
    first_spare: usize,
    /// When the metadata was received; `None` if it is stale.
    received_at: Option<Moment>,
    /// The earliest time for the next metadata request.
    request_at: Moment,
    backoff: Backoff,
    /// When the hosts of the URL are tried next, while no broker is reachable.
    bootstrap_at: Option<Moment>,
}

impl Cluster {
    /// Creates the state of a cluster whose metadata is not known yet. Besides the partition
    /// leaders, the sender connects to a few other brokers as a fallback for metadata requests.
    /// `seed` selects these, so that different processes use different ones.
    pub(super) fn new(seed: u64) -> Self {
        Self { first_spare: seed as usize, ..Self::default() }
    }

    /// Marks the metadata as stale. The next request still waits for its backoff.
    pub(super) fn invalidate(&mut self) {
        self.received_at = None;
    }

    /// Marks the metadata as stale, and cancels the delay between metadata requests, so that the
    /// next request is due at once.
    pub(super) fn refresh_at_once(&mut self) {
        self.received_at = None;
        self.request_at = Moment(0);
        self.backoff.reset();
    }

    /// Whether to request metadata now. `is_incomplete` means that records are waiting for a
    /// leader.
    pub(super) fn is_due(&mut self, cx: &mut SenderContext, is_incomplete: bool) -> bool {
        let age_max = cx.settings.session.metadata_age_max;
        let expires_at = self.received_at.filter(|_| !is_incomplete).map(|at| at.after(age_max));
        let is_fresh = expires_at.is_some_and(|at| at > cx.now);
        if is_fresh && cx.now.since(self.request_at) > RETRY.longest {
            self.backoff.reset();
        }

        cx.pool.connections().any(|it| it.is_open)
            && cx.is_due(expires_at.unwrap_or_default().max(self.request_at))
    }

    pub(super) fn handle_requested(&mut self, cx: &mut SenderContext) {
        self.request_at = cx.now.after(self.backoff.next_ceiling(RETRY));
        cx.wake_by(self.request_at);
    }

    /// Whether a producer ID may be requested on `connection`. Connections to the URL's bootstrap
    /// hosts are avoided once the brokers are known, because they may be closed before the response
    /// arrives.
    pub(super) fn may_request_producer_id(&self, connection: &Connection) -> bool {
        connection.is_open && (!is_host(connection.target.endpoint) || self.brokers.is_empty())
    }

    /// Compares the cluster ID of a metadata response with the known one. Stores the response's
    /// broker list, or closes the connection if it leads to a foreign cluster.
    pub(super) fn identify(
        &mut self,
        cx: &mut SenderContext,
        lane: LaneId,
        new: &session::Cluster,
    ) -> ClusterMatch {
        let mut identity = ClusterMatch::Same;
        if self.id.as_ref().zip(new.id.as_ref()).is_some_and(|(known, new)| known != new) {
            let is_from_url =
                cx.pool.connection(lane).is_some_and(|it| is_host(it.target.endpoint));
            if !is_from_url || cx.pool.connections().any(|it| it.is_open) {
                cx.pool.fail(cx.now, lane, &ConnectionError::OtherCluster);
                return ClusterMatch::Foreign;
            }
            identity = ClusterMatch::Replaced;
        }

        self.id = new.id.clone().or(self.id.take());
        self.received_at = Some(cx.now);
        self.bootstrap_at = None;

        if !new.brokers.is_empty() {
            self.brokers = new.brokers.iter().map(endpoint).collect();
            sort::by_key(&mut self.brokers, |broker| broker.id);
            // Keep the latest spare, which may be the only broker that responds.
            self.first_spare = self.first_spare.wrapping_add(self.spares.saturating_sub(1));
            self.spares = 1;
        }
        identity
    }

    /// Adds a leader that a Produce response has named.
    pub(super) fn add_broker(&mut self, broker: &Broker) {
        if self.brokers.iter().all(|known| known.id != broker_endpoint(broker.id)) {
            self.brokers.push(endpoint(broker));
        }
    }

    /// Widens the search for a broker if none has been reachable for `BOOTSTRAP_INTERVAL`: adds the
    /// bootstrap hosts from the URL and one more known broker to the servers to try. Returns true
    /// if it did, in which case the caller must call `connect`.
    pub(super) fn must_bootstrap(&mut self, cx: &mut SenderContext) -> bool {
        if self.brokers.is_empty() || cx.pool.connections().any(|it| it.is_open) {
            self.bootstrap_at = None;
            return false;
        }

        let at = *self.bootstrap_at.get_or_insert(cx.now.after(BOOTSTRAP_INTERVAL));
        let has_hosts = cx.pool.endpoints().iter().any(|known| is_host(known.id));
        let is_due = (self.spares < self.brokers.len() || !has_hosts) && cx.is_due(at);
        if is_due {
            self.spares = self.brokers.len().min(self.spares + 1);
            self.bootstrap_at = Some(cx.now.after(BOOTSTRAP_INTERVAL));
            cx.wake_by(cx.now.after(BOOTSTRAP_INTERVAL));
            cx.pool.restore_hosts(cx.now);
        }
        is_due
    }

    /// Connects to `leaders` and the spare brokers, and disconnects from the other brokers. The
    /// URL's hosts remain endpoints while no broker is reachable.
    pub(super) fn connect(&self, cx: &mut SenderContext, leaders: &VecSet<EndpointId>) {
        let (mut chosen, others): (Vec<_>, Vec<_>) =
            self.brokers.iter().cloned().partition(|broker| leaders.contains(&broker.id));
        let first = self.first_spare.checked_rem(others.len()).unwrap_or_default();
        let spares = others.iter().cycle().skip(first).take(self.spares.min(others.len()));
        chosen.extend(spares.cloned());

        let known = cx.pool.endpoints();
        if self.bootstrap_at.is_some() {
            chosen.extend(known.iter().filter(|known| is_host(known.id)).cloned());
        }

        if !chosen.is_empty() && chosen != known {
            cx.pool.replace_endpoints(cx.now, chosen);
        }
    }
}

fn endpoint(broker: &Broker) -> Endpoint {
    Endpoint { id: broker_endpoint(broker.id), host: broker.host.clone(), port: broker.port }
}
