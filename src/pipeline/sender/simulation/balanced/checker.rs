//! Checks the delivery guarantees against what the servers have stored.
//!
//! * Isolation: a healthy record is stored within a bound, whatever happens to other topics and
//!   days.
//! * Every valid record is stored in the end, and Elasticsearch stores it once, with its fields.
//! * A hosted store refuses no record as late, and gets no request above the client's limit.
//! * The counters claim no more than the servers have.
//!
//! The bound of isolation is [`LAG_MS_MAX`], plus [`ADOPTION_MS`] for each killed process.

use std::collections::VecDeque;

use super::outages::REQUEST_BYTES_MAX;
use super::scenario::{Output, ServerFault, Setup};
use super::servers::Servers;
use crate::pipeline::sender::simulation::checker::{Counts, Kind, Violation, violation};

/// The bound on the lag of a healthy record. Only time in which a process runs counts.
const LAG_MS_MAX: u64 = 5_000;
/// The time that each killed process adds to the bound, since its spool must be opened.
const ADOPTION_MS: u64 = 250;
/// How long a fault of a server may delay records after its end: an acknowledgement deadline, and
/// then a backoff each for the connection and the queue.
const RECOVERY_MS: u64 = 50_000;

#[derive(Default)]
pub(super) struct Checker {
    /// The healthy records that may not be stored yet, each with `running_ms` at its acceptance.
    pending: VecDeque<(usize, u64)>,
    /// For how long a process has run, apart from the faults of servers.
    running_ms: u64,
    /// When the servers' faults stop delaying records.
    excused_until: u64,
    kills: u64,
    /// Whether a server may have stored records without saying so.
    has_server_faults: bool,
}

impl Checker {
    pub(super) fn expect(&mut self, id: usize) {
        self.pending.push_back((id, self.running_ms));
    }

    /// Notes that a process has run between these times.
    pub(super) fn handle_running(&mut self, from: u64, to: u64) {
        self.running_ms += to.saturating_sub(from.max(self.excused_until));
    }

    pub(super) fn handle_kill(&mut self) {
        self.kills += 1;
    }

    pub(super) fn handle_server_fault(&mut self, fault: ServerFault, until: u64) {
        self.excused_until = self.excused_until.max(until + RECOVERY_MS);
        self.has_server_faults |= !matches!(fault, ServerFault::Gateway { .. });
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Checks the guarantees that must hold at every moment.
    pub(super) fn check_invariants(
        &mut self,
        servers: &Servers,
        counts: Counts,
    ) -> Result<(), Violation> {
        // The lag is checked before stored records are removed, since one may have come too late.
        if let Some((id, accepted_ms)) = self.pending.front() {
            let lag_ms = self.running_ms - accepted_ms;
            if lag_ms > LAG_MS_MAX + self.kills * ADOPTION_MS {
                return violation(Kind::Isolation, format!("record {id} has waited {lag_ms} ms"));
            }
        }
        if let Some(store) = &servers.store {
            if let Some(id) = store.late.first() {
                return violation(Kind::Reordered, format!("record {id} is too far behind"));
            }
            if store.largest_request_bytes > REQUEST_BYTES_MAX {
                let detail = format!("a request has {} bytes", store.largest_request_bytes);
                return violation(Kind::Oversized, detail);
            }
        }
        while self.pending.pop_front_if(|(id, _)| servers.copies.contains_key(id)).is_some() {}
        // A process delivers again the neighbours of records that its predecessor left unfinished.
        if self.kills == 0 && counts.delivered > servers.copies.len() {
            let detail = format!("{counts:?}, but {} are stored", servers.copies.len());
            return violation(Kind::FalseDelivery, detail);
        }
        Ok(())
    }

    /// Checks the guarantees that must hold once the client has nothing left to send.
    pub(super) fn check_final_state(
        &self,
        setup: &Setup,
        servers: &Servers,
        counts: Counts,
    ) -> Result<(), Violation> {
        let is_bulk = matches!(setup.output, Output::Elasticsearch | Output::Daily);
        let may_repeat = !is_bulk && (self.kills > 0 || self.has_server_faults);
        for (id, record) in servers.records.iter().enumerate() {
            let copies = servers.copies.get(&id).copied().unwrap_or(0);
            if copies == 0 && (is_bulk || !record.is_invalid) {
                return violation(Kind::Lost, format!("record {id} is absent; {counts:?}"));
            }
            if !record.is_invalid && servers.flattened.contains(&id) {
                return violation(Kind::Lost, format!("record {id} has lost its fields"));
            }
            if copies > 1 && !may_repeat {
                return violation(Kind::Duplicate, format!("record {id} has {copies} copies"));
            }
        }
        let stored = servers.copies.len();
        let expected = Counts { delivered: stored, dropped: servers.records.len() - stored };
        if self.kills == 0 && counts != expected {
            return violation(Kind::Miscounted, format!("{counts:?} instead of {expected:?}"));
        }
        Ok(())
    }
}
