//! The sender's figures, published once per round where anything changed.
//!
//! Delivered, dropped and stored come from the spools: they are derived, not counted beside them.
//! Only what no spool knows is counted by the lanes and the routes: retries, rebinds, failures.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::common::ids::LaneId;
use crate::outputs::session::ClusterSession;
use crate::sender::Sender;
use crate::sender::fleet::CANDIDATES_MAX;
use crate::sender::fleet::LaneState;
use crate::sender::fleet::Target;
use crate::sender::flights::OWN;
use crate::sender::lanes::Lanes;
use crate::spool::DropReason;
use crate::spool::Ended;
use crate::spool::Totals;
use crate::stats::ANSWER_SECONDS;
use crate::stats::ReceiverStats;
use crate::stats::SenderStats;
use crate::stats::blocked::SenderSnapshot;
use crate::transport::host::authority;

/// How often it is looked for the oldest record that waits.
const OLDEST_INTERVAL: Duration = Duration::from_secs(1);

impl Sender {
    /// Publishes the figures, then how far our own batches are resolved: who waits for that finds
    /// figures that include it.
    pub(super) fn report(&mut self) {
        self.note_troubles();
        self.store_ended();
        let mut stats = self.figures();
        stats.oldest_ms = self.oldest_ms(stats.stored > 0);
        self.announcer.announce_receivers(&stats.receivers);
        let taken_at = self.carrier.lanes.now();
        self.carrier.counters.publish(SenderSnapshot { stats, blocked: Vec::new(), taken_at });
        let flights = &mut self.carrier.flights;
        let (through, taken) = (flights.resolved_through(), flights.own_taken());
        self.gate.resolve(through, taken, flights.take_changes());
    }

    /// Takes what the spools' readers met, and tells what was lost; before a source is removed,
    /// since its reader goes with it.
    pub(super) fn note_troubles(&mut self) {
        for (topic, error) in std::mem::take(&mut self.carrier.errors) {
            self.announcer.announce_error(self.carrier.lanes.now(), topic, error);
        }
        let (damages, errors) = self.carrier.flights.take_troubles();
        self.carrier.counters.batch.spool_damages.add(damages);
        self.carrier.counters.batch.spool_errors.add(errors);
        for loss in self.carrier.flights.take_losses() {
            self.handover.add_loss(loss.clone());
            self.announcer.announce_loss(loss);
        }
    }

    /// Where our memory dies with us, an adopter knows then what was no loss.
    fn store_ended(&mut self) {
        if let Some(arena) = &self.arena
            && let Some(own) = self.carrier.flights.source(OWN)
        {
            let Ended { before, doubtful } = own.reader.ended_records();
            arena.current().store_ended(before, doubtful);
        }
    }

    /// Looks at all batches once a second, and at once where one waits after none did.
    fn oldest_ms(&mut self, some_wait: bool) -> u64 {
        let now = self.carrier.lanes.now();
        let (oldest_ms, looked_at) = self.oldest;
        if !some_wait {
            self.oldest.0 = 0;
        } else if oldest_ms == 0 || now.since(looked_at) >= OLDEST_INTERVAL {
            let oldest_ms = self.carrier.flights.oldest_ms().unwrap_or_default();
            self.oldest = (oldest_ms.try_into().unwrap_or_default(), now);
        }
        self.oldest.0
    }

    fn figures(&self) -> SenderStats {
        let carrier = &self.carrier;
        let (adopted_delivered, adopted_dropped) = carrier.flights.adopted_ended();
        let mut stats = SenderStats {
            retries: carrier.retries,
            acknowledgement_regressions: self.route.regressions(),
            throttled_ms: carrier.throttled_ms,
            adoption_done: self.adoption_seen,
            adopted_delivered,
            adopted_dropped,
            tls_unverified: self.settings.tls.insecure_skip_verification,
            sasl_cleartext: self.settings.sasl.insecure_cleartext,
            ..carrier.lanes.figures()
        };
        for (index, source) in carrier.flights.sources() {
            let totals = source.reader.totals();
            stats.stored += totals.stored_records;
            stats.stored_bytes += totals.stored_bytes;
            if index == OWN {
                stats.delivered = totals.delivered;
                stats.unconfirmed = totals.unconfirmed;
                stats.damaged = totals.damaged;
                stats.dropped = dropped(&totals);
            } else {
                stats.adopted_slots += 1;
                stats.adopted_stored += totals.stored_records;
            }
        }
        stats
    }
}

impl Lanes {
    /// A server's name in the statistics. Behind a proxy, all servers have the same address.
    pub(super) fn label(&self, target: Target) -> String {
        let Target { endpoint, address } = target;
        if self.settings.proxy.url.is_none() {
            return address.to_string();
        }
        match self.fleet.endpoint(endpoint).or(self.hosts.standby(endpoint)) {
            Some(server) => format!("{} via {address}", authority(&server.host, server.port)),
            None => format!("removed server {} via {address}", endpoint.0),
        }
    }

    /// Tells in the figures of the lane's receiver what is wrong with it.
    pub(crate) fn note_failure(&mut self, lane: LaneId, reason: String) {
        if let Some(connection) = self.connection(lane) {
            self.note_failure_of(self.label(connection.target), reason);
        }
    }

    /// Something went wrong with the receiver at `address`.
    pub(super) fn note_failure_of(&mut self, address: String, reason: String) {
        if self.failures.len() >= CANDIDATES_MAX && !self.failures.contains_key(&address) {
            self.failures.pop_first();
        }
        self.failures.insert(address, reason);
    }

    /// Tells in the figures of those that are ready why they give no producer id; false where one
    /// of them may, or nobody is ready.
    pub(crate) fn note_lack_of_producers(&mut self) -> bool {
        let mut lacking = Vec::new();
        for lane in self.ids() {
            if let Some(cluster) = self.cluster(lane) {
                let Some(words) = ClusterSession::lacks_producers(cluster) else { return false };
                lacking.push((lane, words));
            }
        }
        let some_lack = !lacking.is_empty();
        lacking.into_iter().for_each(|(lane, words)| self.note_failure(lane, words));
        some_lack
    }

    fn figures(&self) -> SenderStats {
        let (receivers, answers) = (self.receivers(), self.fleet.answers());
        SenderStats {
            answers: ANSWER_SECONDS
                .into_iter()
                .zip(answers.batches)
                .filter(|(_, batches)| *batches > 0)
                .collect(),
            answers_ms: answers.time.as_millis() as u64,
            rebinds: self.rebinds,
            discovery_failures: self.hosts.failures(),
            discovery_failure: self.hosts.last_failure(),
            credentials_reloads: u64::from(self.credentials.generation),
            credentials_failures: self.credentials.failures,
            credentials_failure: self.credentials.last_failure.clone(),
            bytes_wire: receivers.iter().map(|receiver| receiver.bytes).sum(),
            receivers,
            ..SenderStats::default()
        }
    }

    fn receivers(&self) -> Vec<ReceiverStats> {
        let connected: Vec<_> = self
            .fleet
            .lanes()
            .filter(|lane| matches!(lane.state, LaneState::Ready | LaneState::Draining))
            .filter_map(|lane| lane.target)
            .collect();
        let known = self.fleet.candidates().map(|candidate| {
            let address = self.label(candidate.target);
            ReceiverStats {
                is_connected: connected.contains(&candidate.target),
                batches: candidate.acknowledged.batches,
                records: candidate.acknowledged.records,
                bytes: candidate.acknowledged.bytes,
                failures: candidate.failures,
                last_failure: self.failures.get(&address).cloned().unwrap_or_default(),
                address,
            }
        });
        known.chain(self.nameless()).collect()
    }

    /// Names of which no address is known, since looking them up failed.
    fn nameless(&self) -> impl Iterator<Item = ReceiverStats> {
        let found: BTreeSet<_> = self.fleet.candidates().map(|it| it.target.endpoint).collect();
        let names = self.endpoints.iter().filter(move |endpoint| !found.contains(&endpoint.id));
        names.filter_map(|endpoint| {
            let address = authority(&endpoint.host, endpoint.port);
            let last_failure = self.failures.get(&address)?.clone();
            Some(ReceiverStats { address, failures: 1, last_failure, ..ReceiverStats::default() })
        })
    }
}

fn dropped(totals: &Totals) -> Vec<(&'static str, u64)> {
    DropReason::ALL
        .into_iter()
        .map(|reason| (reason.name(), totals.dropped[reason as usize]))
        .filter(|(_, count)| *count > 0)
        .collect()
}
