//! Closes and rejects connections.
//!
//! Every rejection is counted. Those that an operator can fix also produce a warning.

use std::io;
use std::net::IpAddr;

use crate::common::ids::Moment;
use crate::receiver::auth::GuardError;
use crate::receiver::event_loop::End;
use crate::receiver::event_loop::EventLoop;
use crate::receiver::stats;
use crate::receiver::stats::Refusal;

impl EventLoop {
    /// Closes a connection, and counts and reports the reason.
    pub(super) fn end(&mut self, index: usize, now: Moment, end: End) {
        let (refusal, why) = match end {
            End::Refused(refusal, why) => (refusal, Some(why)),
            End::Gone | End::Broken(_) if !self.connections[index].is_handshaking() => {
                return self.close(index, None);
            }
            End::Broken(error) if error.kind() == io::ErrorKind::InvalidData => {
                (Refusal::TlsHandshake, Some(error.to_string()))
            }
            // No warning: a silent disconnect may be a load balancer's health check.
            End::Gone | End::Broken(_) => (Refusal::TlsHandshake, None),
        };
        if let Some(why) = why {
            self.report_client(index, now, refusal, &why);
        }
        self.close(index, Some(refusal));
    }

    /// Warns that a client was rejected.
    pub(super) fn report_client(&self, index: usize, now: Moment, refusal: Refusal, why: &str) {
        let address = self.connections[index].address;
        let text = || format!("refused a client at {address}: {why}");
        self.counters.warnings.record_cause(now, refusal.name(), why, text);
    }

    /// Counts and reports a failed reload of certificates or users.
    pub(super) fn report_reload(&self, now: Moment, reloaded: Result<(), GuardError>) {
        if let Err(error) = reloaded {
            stats::add(&self.counters.credentials_failures, 1);
            let text = || {
                format!("cannot reload certificates and users, keeping the previous ones: {error}")
            };
            self.counters.warnings.record(now, "credentials", text);
        }
    }

    /// Returns whether `address` is at its connection limit, and if so counts a rejection.
    pub(super) fn reject_if_over_limit(&self, address: IpAddr, now: Moment) -> bool {
        let connections = self.connections.iter().map(|(_, connection)| connection);
        let open = connections.filter(|connection| connection.address == address).count();
        if open < self.options.connections_per_address_max {
            return false;
        }
        let refusal = Refusal::TooManyFromAddress;
        self.counters.refuse(refusal);
        self.counters.warnings.record(now, refusal.name(), || {
            format!(
                "refused a connection: {address} already has {open} open; raise \
                 --connections-per-address-max"
            )
        });
        true
    }

    /// Closes the least useful connection to make room for another. `error` is the accept error, or
    /// `None` if `connections_max` was reached.
    pub(super) fn evict_connection(&mut self, now: Moment, error: Option<&io::Error>) {
        let open = self.connections.len();
        let refusal = Refusal::TooManyConnections;
        self.counters.warnings.record(now, refusal.name(), || match error {
            None => {
                format!("closed an idle connection at the limit of {open}; raise --connections-max")
            }
            Some(error) => format!("cannot accept a connection with {open} already open: {error}"),
        });
        let eviction_rank = |index: &usize| self.connections[*index].eviction_rank();
        if let Some(index) =
            self.connections.iter().map(|(index, _)| index).min_by_key(eviction_rank)
        {
            self.close(index, Some(refusal));
        }
    }
}
