//! Three receivers behind a model of HAProxy's `leastconn` without health checks, of which one is
//! full, slow or frozen.

use std::collections::BTreeSet;

use super::*;
use crate::stats::Snapshot;
use crate::stats::problem::ProblemKind;

const RECEIVERS: usize = 3;
const BAD: usize = 0;
const LAG_MAX: Duration = Duration::from_secs(5);
const BATCH_INTERVAL: Duration = Duration::from_millis(200);
/// The documented options, with more frequent rebinding.
const RECIPE: &str = "&lanes=12&rebind.interval=5s";

/// Sends each new connection to the receiver with the fewest open ones, and rotates among equals.
pub(super) struct LeastConnections {
    /// The connections that other clients have to each receiver.
    others: [usize; RECEIVERS],
    turn: usize,
}

impl Network {
    /// Returns the receiver that the load balancer picks for a new connection, if there is one.
    pub(super) fn balance(&mut self) -> Option<usize> {
        let balancer = self.balancer.as_mut()?;
        let mut open = balancer.others;
        for connection in self.connections.iter().filter(|it| it.lane.is_some() && !it.is_broken) {
            open[connection.receiver] += 1;
        }
        balancer.turn += 1;
        let in_turn = (0..RECEIVERS).map(|step| (balancer.turn + step) % RECEIVERS);
        in_turn.min_by_key(|receiver| open[*receiver])
    }
}

/// What a period of steady logging has shown.
#[derive(Debug)]
struct Period {
    lag_max: Duration,
    problems: BTreeSet<ProblemKind>,
    connections: usize,
    /// The percentage of records that the bad receiver stored.
    bad_share: usize,
}

impl Harness {
    fn behind_balancer(seed: u64, options: &str, others: [usize; RECEIVERS]) -> Self {
        let harness = Self::new(seed, "receivers", 1, &format!("&codec=none{options}"));
        let mut network = harness.network.lock();
        network.next_fault_at = Moment(u64::MAX);
        network.receivers.resize_with(RECEIVERS, Receiver::new);
        network.balancer = Some(LeastConnections { others, turn: 0 });
        drop(network);
        harness
    }

    fn log_steadily(&mut self, seconds: u64) -> Period {
        let progress = |harness: &Self| {
            let network = harness.network.lock();
            (network.connections.len(), network.receivers[BAD].lines.len())
        };
        let before = progress(self);
        let (mut lag_max, mut problems) = (Duration::ZERO, BTreeSet::new());
        let batches = (seconds * 1_000 / BATCH_INTERVAL.as_millis() as u64) as usize;
        for _ in 0..batches {
            self.commit(TOPIC, -1, [self.next_record.to_string()]);
            self.advance(BATCH_INTERVAL);
            let counters = &self.sender.counters;
            let stats = Snapshot { sender: counters.sender().clone(), ..Snapshot::default() };
            let health = counters.assess(stats, None, self.network.now());
            lag_max = lag_max.max(health.delivery.lag.unwrap_or_default());
            problems.extend(health.problems.iter().map(|problem| problem.kind));
        }
        let after = progress(self);
        let bad_share = (after.1 - before.1) * 100 / batches;
        Period { lag_max, problems, connections: after.0 - before.0, bad_share }
    }

    fn assert_complete(&mut self) {
        self.drain();
        let network = self.network.lock();
        let lines = BTreeSet::from_iter(network.receivers.iter().flat_map(|it| &it.lines));
        assert_eq!(lines.len() as u64, self.next_record);
    }
}

#[test]
fn a_full_receiver_costs_only_its_share_and_gets_it_back() {
    for seed in 0..2 {
        let mut harness = Harness::behind_balancer(seed, RECIPE, [0; RECEIVERS]);
        assert_eq!(harness.log_steadily(10).problems, BTreeSet::new());
        harness.network.lock().receivers[BAD].is_full = true;
        let full = harness.log_steadily(60);
        assert!(full.lag_max < Duration::from_secs(1), "seed {seed}: {full:?}");
        assert_eq!(full.problems, [ProblemKind::Degraded].into(), "seed {seed}");
        assert!(full.connections < 12 * 60 / 4, "only rebinding reconnects: {full:?}");
        harness.network.lock().receivers[BAD].is_full = false;
        harness.log_steadily(10);
        let after = harness.log_steadily(20);
        assert!(after.problems.is_empty() && after.bad_share >= 25, "seed {seed}: {after:?}");
        harness.assert_complete();
    }
}

/// Other clients have left the full receiver, so it gets the first four connections.
#[test]
fn a_client_whose_connections_all_reach_the_full_receiver_finds_another() {
    for options in ["", "&lanes=1", RECIPE] {
        let mut harness = Harness::behind_balancer(1, options, [0, 3, 3]);
        harness.network.lock().receivers[BAD].is_full = true;
        let period = harness.log_steadily(30);
        assert!(period.lag_max < LAG_MAX, "{options}: {period:?}");
        harness.assert_complete();
    }
}

#[test]
fn a_slow_or_frozen_receiver_delays_nothing_once_it_is_detected() {
    let faults: [fn(&mut Receiver); 3] = [
        |receiver| receiver.delay = Duration::from_secs(1),
        |receiver| receiver.delay = Duration::from_secs(7),
        |receiver| receiver.hangs_until = Moment(0).after(Duration::from_secs(3_600)),
    ];
    for (seed, fault) in (0..).zip(faults) {
        let mut harness = Harness::behind_balancer(seed, RECIPE, [0; RECEIVERS]);
        harness.log_steadily(10);
        fault(&mut harness.network.lock().receivers[BAD]);
        // A heartbeat interval and the acknowledgement deadline.
        harness.log_steadily(16);
        let period = harness.log_steadily(60);
        assert!(period.lag_max < LAG_MAX, "fault {seed}: {period:?}");
        assert!(period.problems.iter().all(|kind| *kind == ProblemKind::Degraded), "{period:?}");
        harness.assert_complete();
    }
}
