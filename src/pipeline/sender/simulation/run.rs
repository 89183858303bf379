//! Runs a scenario in three phases: with all faults, with only the permanent faults, and without
//! faults until the spools are empty.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use fastrand::Rng;

use super::checker::{Checker, Counts, Exception, Kind, Record, Violation, record_id, violation};
use super::client::{Client, Environment};
use super::network::Network;
use super::scenario::{Action, ClientAction, FAULT_MS_MAX, Location, Scenario};
use super::trace::Trace;
use crate::sys::sync::mutex::Mutex;

/// A client is stalled if nothing is appended, delivered or dropped for this long after the last
/// fault has ended. It covers an acknowledgement deadline and a new bootstrap.
const STALL_TIMEOUT_MS: u64 = 60_000;
/// More rounds than this in one virtual second are a busy loop.
pub(super) const ROUNDS_PER_SECOND_MAX: u32 = 20_000;

/// Bounds the work of shrinking a scenario, to about half a minute in a debug build.
const SHRINK_ROUNDS_MAX: usize = 100_000;

pub(super) struct Report {
    pub result: Result<(), Violation>,
    pub exceptions: BTreeMap<Exception, usize>,
    /// The history of the simulation. Empty unless tracing was enabled.
    pub trace: String,
    /// The IDs of the records in each partition of the first topic, in offset order.
    pub partitions: Vec<Vec<usize>>,
    /// The size on the wire of the batches that the brokers have read.
    pub received_bytes: usize,
    /// The most space that pending records have taken in the spools.
    pub stored_bytes_max: u64,
    /// How many connections were closed because a request was too large.
    pub oversized_requests: usize,
    /// The number of event loop iterations, as a measure of the work that the simulation took.
    rounds: usize,
}

pub(super) fn play(scenario: &Scenario, is_traced: bool) -> Report {
    let network = Arc::new(Mutex::new(Network::new(scenario, Trace::new(is_traced))));
    let mut simulation = Simulation {
        scenario,
        network: network.clone(),
        client: None,
        checker: Checker {
            lacks_idempotence: scenario.setup.service.denies_idempotence,
            ..Checker::default()
        },
        killed: Counts::default(),
        rounds: 0,
        stored_bytes_max: 0,
        rng: Rng::with_seed(scenario.seed.rotate_left(32)),
        dir: tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap(),
    };
    let result = catch_unwind(AssertUnwindSafe(|| simulation.play())).unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().map(String::as_str);
        let message = message.or(panic.downcast_ref::<&str>().copied());
        violation(Kind::Panic, message.unwrap_or_default().to_owned())
    });
    let network = network.lock();
    let trace = network.trace.to_string();
    let partitions = Vec::from_iter(network.cluster.topics[0].partitions.iter().map(|partition| {
        partition.log.entries.iter().filter_map(|entry| record_id(&entry.record)).collect()
    }));
    let received_bytes = network.cluster.received_bytes;
    let oversized_requests = network.cluster.oversized_requests;
    // The client's sockets lock the network when they are dropped.
    drop(network);
    Report {
        result,
        exceptions: std::mem::take(&mut simulation.checker.exceptions),
        trace,
        partitions,
        received_bytes,
        stored_bytes_max: simulation.stored_bytes_max,
        oversized_requests,
        rounds: simulation.rounds,
    }
}

struct Simulation<'a> {
    scenario: &'a Scenario,
    network: Arc<Mutex<Network>>,
    client: Option<Client<Network>>,
    checker: Checker,
    /// The sum over all processes that were killed.
    killed: Counts,
    rounds: usize,
    stored_bytes_max: u64,
    rng: Rng,
    dir: tempfile::TempDir,
}

impl Simulation<'_> {
    fn play(&mut self) -> Result<(), Violation> {
        let last_step_ms = self.scenario.steps.last().map_or(0, |step| step.at_ms);
        self.run_until(last_step_ms + 1_000, |_| false)?;
        self.network.lock().awaiting_append.clear();
        self.start();
        self.check_isolation()?;

        if !self.run_while_progressing(|simulation| {
            simulation.is_drained() || simulation.overdue(1).is_empty()
        })? {
            let ids = Trace::ranges(self.overdue(20));
            return violation(Kind::Stalled, format!("nothing blocks records {ids}"));
        }

        let mut network = self.network.lock();
        let now = network.now;
        network.note(|| "permanent faults end".to_owned());
        network.cluster.unblock(now);
        drop(network);
        self.step(now)?;
        if !self.run_while_progressing(Self::is_drained)? {
            return violation(
                Kind::Stalled,
                format!("the spool is not empty; {:?}", self.counts()),
            );
        }

        // A hung broker can still append what closed connections had sent.
        self.kill();
        let now = self.network.lock().now;
        self.run_until(now + FAULT_MS_MAX, |_| false)?;
        self.checker.check_final_state(&self.network.lock().cluster, self.killed)
    }

    /// Checks that the records which nothing blocks arrive within the scenario's bound.
    fn check_isolation(&mut self) -> Result<(), Violation> {
        let Some(lag_ms_max) = self.scenario.setup.lag_ms_max else { return Ok(()) };
        let deadline = self.network.lock().now + lag_ms_max;
        if self.run_until(deadline, |simulation| simulation.overdue(1).is_empty())? {
            return Ok(());
        }
        let ids = Trace::ranges(self.overdue(20));
        violation(Kind::Isolation, format!("records {ids} wait for another topic or partition"))
    }

    /// Returns whether the condition was met before the client stalled.
    fn run_while_progressing(
        &mut self,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let progress = |simulation: &Self| {
            (simulation.counts(), simulation.network.lock().cluster.appended.len())
        };
        while !is_done(self) {
            let before = progress(self);
            let network = self.network.lock();
            let deadline = network.now.max(network.faults_end_at) + STALL_TIMEOUT_MS;
            drop(network);
            if !self.run_until(deadline, |simulation| {
                is_done(simulation) || progress(simulation) != before
            })? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether the condition was met before the deadline. Nothing wakes the sender for the
    /// check, which would hide a timer that it failed to set.
    fn run_until(
        &mut self,
        deadline: u64,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let (mut second, mut rounds) = (0, 0);
        while !is_done(self) {
            let now = self.network.lock().now;
            if now >= deadline {
                return Ok(false);
            }
            rounds = if std::mem::replace(&mut second, now / 1_000) == now / 1_000 {
                rounds + 1
            } else {
                0
            };
            if rounds > ROUNDS_PER_SECOND_MAX {
                violation(Kind::BusyLoop, format!("at {now} ms"))?;
            }
            self.step(deadline)?;
        }
        Ok(true)
    }

    fn step(&mut self, deadline: u64) -> Result<(), Violation> {
        self.rounds += 1;
        match &mut self.client {
            Some(client) => client.step(deadline),
            None => drop(self.network.lock().wait(deadline)),
        }
        let stored_bytes = self.client.as_ref().map_or(0, Client::stored_bytes);
        self.stored_bytes_max = self.stored_bytes_max.max(stored_bytes);
        let actions = std::mem::take(&mut self.network.lock().client_actions);
        for (action, location) in actions {
            self.act(action, location);
        }
        let counts = self.counts();
        self.checker.check_invariants(&self.network.lock(), counts)
    }

    fn act(&mut self, action: ClientAction, location: Location) {
        let ClientAction::Log { records, keys, keyed_percent, bytes_max, spans_topics } = action
        else {
            return if let ClientAction::Kill = action { self.kill() } else { self.start() };
        };
        let ids = self.checker.accepted.len()..self.checker.accepted.len() + records;
        let (rng, topics) = (&mut self.rng, self.scenario.setup.topics.len());
        let is_repetitive = self.scenario.setup.service.has_repetitive_records;
        let record = |id: usize| {
            let mut value = format!("{id} ").into_bytes();
            let start = value.len();
            value.resize(rng.usize(..=bytes_max).max(start), 0);
            value[start..].fill_with(|| b'0' + if is_repetitive { 0 } else { rng.u8(..64) });
            let topic = if spans_topics { rng.usize(..topics) } else { location.topic };
            let key = (rng.u8(..100) < keyed_percent).then(|| format!("k{}", rng.u32(..keys)));
            Record { topic, key: key.map(String::into_bytes), value }
        };
        let records: Vec<Record> = ids.clone().map(record).collect();
        self.start();
        let (is_accepted, was_full) = self.client.as_mut().unwrap().log(&records);
        self.network.lock().note(|| {
            let records = ids.clone().zip(&records).map(|(id, record)| {
                let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or(b"-"));
                format!(" {id}:t{}:{key}", record.topic)
            });
            let verb = if is_accepted { "LOG" } else { "REFUSED" };
            let remark = if was_full { " (spool full)" } else { "" };
            format!("{verb}{}{remark}", records.collect::<String>())
        });
        if was_full {
            self.checker.evictable = ids.start;
        }
        if is_accepted {
            self.checker.accepted.extend(records);
        }
    }

    fn start(&mut self) {
        if self.client.is_none() {
            let id = self.rng.u128(..);
            self.network.lock().note(|| format!("START {:08x}", id >> 96));
            let application = Network::application(&self.scenario.setup);
            self.client = Some(Client::start(&self.network, &application, self.dir.path(), id));
        }
    }

    fn kill(&mut self) {
        let Some(client) = self.client.take() else { return };
        let counts = client.kill();
        self.network.lock().note(|| format!("KILL {counts:?}"));
        self.killed.delivered += counts.delivered;
        self.killed.dropped += counts.dropped;
    }

    fn counts(&self) -> Counts {
        let Counts { delivered, dropped } =
            self.client.as_ref().map(Client::counts).unwrap_or_default();
        Counts {
            delivered: delivered + self.killed.delivered,
            dropped: dropped + self.killed.dropped,
        }
    }

    fn is_drained(&self) -> bool {
        self.client.as_ref().is_some_and(Client::is_drained)
    }

    fn overdue(&self, count_max: usize) -> Vec<usize> {
        let network = self.network.lock();
        self.checker.overdue(&network.cluster, network.now).take(count_max).collect()
    }
}

/// Removes steps and actions for as long as the scenario fails in the same way.
pub(super) fn shrink(mut scenario: Scenario, kind: Kind) -> Scenario {
    let mut rounds = 0;
    let mut attempt = |scenario: &mut Scenario, edit: &dyn Fn(&mut Scenario)| {
        if rounds > SHRINK_ROUNDS_MAX {
            return;
        }
        let mut smaller = scenario.clone();
        edit(&mut smaller);
        let report = play(&smaller, false);
        rounds += report.rounds;
        if report.result.is_err_and(|violation| violation.kind == kind) {
            *scenario = smaller;
        }
    };
    // Faults go first: there are few, and each one removed shortens the later attempts.
    for index in (0..scenario.steps.len()).rev() {
        for action in (0..scenario.steps[index].actions.len()).rev() {
            if !matches!(
                scenario.steps[index].actions[action],
                Action::Client(ClientAction::Log { .. })
            ) {
                attempt(&mut scenario, &|it| _ = it.steps[index].actions.remove(action));
            }
        }
    }
    for length in [32, 8, 2, 1] {
        for start in (0..scenario.steps.len()).step_by(length).rev() {
            let end = scenario.steps.len().min(start + length);
            attempt(&mut scenario, &|it| _ = it.steps.drain(start..end));
        }
    }
    scenario
}
