//! Runs a scenario in three phases: its steps, then the permanent blocks until the healthy records
//! are stored, and then no faults until the spools are empty.

use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;

use super::bulk::NUMERIC_FIELD;
use super::checker::Checker;
use super::network::Network;
use super::scenario::{Action, LATE_DAYS, Output, Record, Scenario, Setup};
use super::servers::{DAY_MS, message, port_of};
use crate::pipeline::sender::simulation::broker::HOST;
use crate::pipeline::sender::simulation::checker::{Counts, Kind, Violation, violation};
use crate::pipeline::sender::simulation::client::{Application, Client, Environment};
use crate::pipeline::sender::simulation::cluster::topic_name;
use crate::pipeline::sender::simulation::run::ROUNDS_PER_SECOND_MAX;
use crate::pipeline::sender::simulation::trace::Trace;
use crate::primitives::ids::StreamId;
use crate::record;
use crate::ring::Slice;
use crate::sys::sync::mutex::Mutex;

/// How often a valid record of each topic is logged in the last phase. An invalid record is dropped
/// only while the server accepts others of its topic.
const CANARY_INTERVAL_MS: u64 = 10_000;
/// The spools must be empty after this many such intervals.
pub(super) const CANARIES_MAX: usize = 60;

pub(super) struct Report {
    pub result: Result<(), Violation>,
    /// The history of the simulation. Empty unless tracing was enabled.
    pub trace: String,
    /// The number of valid records that were stored.
    pub stored: usize,
    /// The number of streams in a hosted store.
    pub streams: usize,
}

pub(super) fn play(scenario: &Scenario, is_traced: bool) -> Report {
    let network = Arc::new(Mutex::new(Network::new(scenario, Trace::new(is_traced))));
    let mut simulation = Simulation {
        scenario,
        setup: &scenario.setup,
        network: network.clone(),
        client: None,
        siblings: BTreeMap::new(),
        checker: Checker::default(),
        rng: Rng::with_seed(scenario.seed.rotate_left(32)),
        dir: tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap(),
    };
    let result = simulation.play(&scenario.steps);
    let network = network.lock();
    let streams = network.servers.store.as_ref().map_or(0, |store| store.streams.len());
    Report {
        result,
        trace: network.trace.to_string(),
        stored: network.servers.copies.len(),
        streams,
    }
}

struct Simulation<'a> {
    scenario: &'a Scenario,
    setup: &'a Setup,
    network: Arc<Mutex<Network>>,
    client: Option<Client<Network>>,
    siblings: BTreeMap<usize, Client<Network>>,
    checker: Checker,
    rng: Rng,
    dir: tempfile::TempDir,
}

impl Simulation<'_> {
    fn play(&mut self, steps: &[(u64, Action)]) -> Result<(), Violation> {
        for (at_ms, action) in steps {
            self.run_until(*at_ms, |_| false)?;
            self.act(action);
        }
        self.start();
        while self.checker.has_pending() {
            self.run_until(self.now() + CANARY_INTERVAL_MS, |simulation| {
                !simulation.checker.has_pending()
            })?;
        }

        self.note("blocks end".to_owned());
        self.network.lock().servers.unblock();
        let canary = |topic| Record { topic, ..Record::HEALTHY };
        let canaries = Vec::from_iter((0..self.setup.topics).map(canary));
        for _ in 0..CANARIES_MAX {
            self.run_until(self.now() + CANARY_INTERVAL_MS, |_| false)?;
            if self.client.as_ref().is_some_and(Client::is_drained) {
                let servers = &self.network.lock().servers;
                return self.checker.check_final_state(self.setup, servers, self.counts());
            }
            self.log(&canaries);
        }
        violation(Kind::Stalled, format!("the spool is not empty; {:?}", self.counts()))
    }

    fn run_until(
        &mut self,
        deadline: u64,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<(), Violation> {
        let mut rounds = 0;
        while self.now() < deadline && !is_done(self) {
            let before = self.now();
            if let Some(client) = &mut self.client {
                client.step(deadline);
                self.checker.handle_running(before, self.now());
            } else {
                self.network.lock().wait(deadline);
            }
            let counts = self.counts();
            self.checker.check_invariants(&self.network.lock().servers, counts)?;
            rounds = if before / 1_000 == self.now() / 1_000 { rounds + 1 } else { 0 };
            if rounds > ROUNDS_PER_SECOND_MAX {
                return violation(Kind::BusyLoop, format!("at {before} ms"));
            }
        }
        Ok(())
    }

    fn act(&mut self, action: &Action) {
        let now = self.now();
        match *action {
            Action::Log(ref records) => return self.log(records),
            Action::LogInSibling(number, ref records) => {
                return self.log_in_sibling(number, records);
            }
            Action::RestartSiblings => self.siblings.clear(),
            Action::KillSiblings if self.siblings.is_empty() => return,
            Action::KillSiblings => {
                self.siblings.clear();
                self.start().scan();
                self.checker.handle_kill();
            }
            Action::Kill => {
                self.client = None;
                self.siblings.clear();
                self.checker.handle_kill();
            }
            Action::Block { topic, is_late, block, ms } => {
                self.network.lock().servers.block(topic, is_late, block, now + ms);
            }
            Action::Fail { server, fault, ms } => {
                self.network.lock().fail(server, fault, ms);
                self.checker.handle_server_fault(fault, now + ms);
            }
        }
        self.note(format!("{action:?}"));
    }

    fn log(&mut self, records: &[Record]) {
        let slice = self.accept(records);
        let (is_accepted, was_full) = self.start().commit(&slice);
        assert!(is_accepted && !was_full, "the spool is large enough for every scenario");
    }

    fn log_in_sibling(&mut self, number: usize, records: &[Record]) {
        let slice = self.accept(records);
        let now = self.now();
        let sibling = self.siblings.entry(number).or_insert_with(|| {
            let mut unused = Network::new(self.scenario, Trace::new(false));
            unused.now = now;
            let (unused, id) = (Arc::new(Mutex::new(unused)), self.rng.u128(..));
            Client::start(&unused, &application(self.setup), self.dir.path(), id)
        });
        assert_eq!(sibling.commit(&slice), (true, false));
    }

    /// Gives the records their IDs, and encodes them.
    fn accept(&mut self, records: &[Record]) -> Slice {
        let mut network = self.network.lock();
        let mut slice = Slice::default();
        let mut note = "LOG".to_owned();
        for record in records {
            let id = network.servers.records.len();
            network.servers.records.push(*record);
            let time_ms = network.client_wall_ms() - record.age_ms;
            match &mut network.servers.store {
                Some(store) => store.times_ms.push(time_ms),
                None if record.is_healthy() => self.checker.expect(id),
                None => {}
            }
            push(&mut slice, id, *record, time_ms);
            let late = if record.is_late { ":late" } else { "" };
            let invalid = if record.is_invalid { ":invalid" } else { "" };
            note += &format!(" {id}:t{}{late}{invalid}", record.topic);
        }
        drop(network);
        self.note(note);
        slice
    }

    /// Returns the running process, after starting one if necessary.
    fn start(&mut self) -> &mut Client<Network> {
        self.client.get_or_insert_with(|| {
            let id = self.rng.u128(..);
            Client::start(&self.network, &application(self.setup), self.dir.path(), id)
        })
    }

    fn counts(&self) -> Counts {
        self.client.as_ref().map(Client::counts).unwrap_or_default()
    }

    fn now(&self) -> u64 {
        self.network.lock().now
    }

    fn note(&self, text: String) {
        let now = self.now();
        self.network.lock().trace.add(now, || text);
    }
}

fn push(slice: &mut Slice, id: usize, record: Record, wall_ms: i64) {
    let size: &[u8] = if record.is_invalid { b"large" } else { b"1" };
    let message = message(id);
    let ring_record = record::Record {
        severity: record::Severity::Info,
        stream: StreamId(record.topic as u16),
        ticks: 0,
        key: None,
        attributes: &[(NUMERIC_FIELD, size)],
        body: message.as_bytes(),
    };
    let age_ms = if record.is_late { LATE_DAYS * DAY_MS } else { 0 };
    slice.push_read(&ring_record, Some((wall_ms as u64 - age_ms) * 1_000_000));
}

fn application(setup: &Setup) -> Application {
    let (scheme, suffix) = match setup.output {
        Output::Receivers => ("receivers", ""),
        Output::Http => ("http", ""),
        Output::Otlp => ("otlp", ""),
        Output::Elasticsearch => ("elasticsearch", ""),
        Output::Daily => ("elasticsearch", "-{date}"),
    };
    let hosts = Vec::from_iter((0..setup.servers).map(|it| format!("{HOST}:{}", port_of(it))));
    Application {
        destination: format!("{scheme}://{}/{}{suffix}", hosts.join(","), topic_name(0)),
        options: format!("&codec=none{}", setup.options),
        topics: setup.topics,
        has_small_spool: false,
    }
}
