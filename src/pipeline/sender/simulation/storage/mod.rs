//! Simulates the quota and the loss reports: a whole client, from its rings to its senders, runs in
//! a crash loop against one or two clusters that have outages and blocked topics.
//!
//! * **Accounting at the reader.** Every accepted record is stored or covered by a loss report,
//!   reports claim no more than the statistics, and they state the exact number of refused calls.
//! * **Quota.** The spools of all runs together stay near `spool.bytes_max`, under every policy.

mod key_order;
mod process;
mod reader;

use std::path::Path;
use std::sync::Arc;

use fastrand::Rng;

use super::log::Limits;
use super::network::Network;
use super::scenario::{
    Action, ClusterFault, Location, NetworkFault, Scenario, Step, TopicSetup, pick,
};
use super::service::Service;
use super::trace::Trace;
use crate::primitives::ids::Moment;
use crate::primitives::simulated::Simulated;
use crate::record::Severity;
use crate::storage::slots::SlotDirs;
use crate::sys::sync::mutex::Mutex;
use process::{Process, QUOTA_BYTES, SEGMENT_BYTES};
use reader::Reader;

const SEEDS: u64 = 8;
const TICK_MS: u64 = 20;
/// The application logs for this many ticks, about four times the quota.
const LOGGING_TICKS: u64 = 700;
/// After the faults, the spools must be empty within this many ticks.
const DRAINING_TICKS: u64 = 6_000;
/// The size of a record of the busy topic. The quiet topic gets a small one in between, so that
/// eviction by queue leaves one range per tick.
const BUSY_BYTES: usize = 2_000;
/// The space beyond the quota: the two segments of the running process, as much again until
/// eviction has caught up with them, and one for a compacted copy.
const EXCESS_BYTES_MAX: u64 = 5 * SEGMENT_BYTES;

/// One destination, and what its client has counted in all runs so far.
struct Destination {
    network: Arc<Mutex<Network>>,
    dropped: u64,
}

struct Simulation<'a> {
    rng: Rng,
    time: Simulated,
    tick: u64,
    dir: &'a Path,
    policy: &'static str,
    destinations: Vec<Destination>,
    accepted: u64,
    refused: u64,
}

impl<'a> Simulation<'a> {
    fn new(seed: u64, dir: &'a Path) -> Self {
        let mut rng = Rng::with_seed(seed);
        let count = 1 + seed / 2 % 2;
        let destinations = (0..count).map(|index| Destination::new(&mut rng, index)).collect();
        Self {
            rng,
            time: Simulated::begin(seed),
            tick: 0,
            dir,
            policy: if seed % 4 == 1 { "drop_newest" } else { "drop_oldest" },
            destinations,
            accepted: 0,
            refused: 0,
        }
    }

    fn play(&mut self) -> Result<(), String> {
        let lifetime_max = pick(&mut self.rng, &[30, 100, 100, 2 * LOGGING_TICKS]);
        while self.tick < LOGGING_TICKS {
            let end = LOGGING_TICKS.min(self.tick + self.rng.u64(1..lifetime_max));
            let mut process = self.start();
            while self.tick < end {
                self.log(&mut process);
                self.step(&mut process);
            }
            self.kill(process);
            self.check_quota(QUOTA_BYTES)?;
        }
        self.drain()?;
        for destination in &self.destinations {
            let reader = Reader::of(&destination.network.lock().cluster.batches);
            reader.check(self.accepted, destination.dropped, self.refused)?;
        }
        Ok(())
    }

    fn start(&self) -> Process {
        let networks = Vec::from_iter(self.destinations.iter().map(|it| it.network.clone()));
        Process::start(process::settings(self.dir, "kafka", self.policy, networks.len()), &networks)
    }

    fn log(&mut self, process: &mut Process) {
        let severity = pick(&mut self.rng, &[Severity::Info, Severity::Info, Severity::Warn]);
        // One call in a hundred is too large.
        let quiet_bytes = if self.rng.u8(..100) == 0 { 1 << 20 } else { 20 };
        for (topic, bytes) in [(0, BUSY_BYTES), (1, quiet_bytes)] {
            if process.log(topic, severity, self.accepted, bytes) {
                self.accepted += 1;
            } else {
                self.refused += 1;
            }
        }
    }

    fn step(&mut self, process: &mut Process) {
        self.tick += 1;
        self.time.set_now(Moment(self.tick * TICK_MS * 1_000_000));
        process.step(self.tick * TICK_MS);
    }

    fn kill(&mut self, process: Process) {
        for (destination, dropped) in self.destinations.iter_mut().zip(process.kill()) {
            destination.dropped += dropped;
        }
    }

    fn check_quota(&self, quota_bytes: u64) -> Result<(), String> {
        for name in ["app", "app-second"] {
            let slot_dirs = SlotDirs::new(Some(self.dir), None, name);
            let bytes = slot_dirs.scan_quota().segment_bytes();
            if bytes > quota_bytes + EXCESS_BYTES_MAX {
                return Err(format!("{name} takes {bytes} bytes at tick {}", self.tick));
            }
        }
        Ok(())
    }

    /// Runs one more process until a flush after the recovery of all orphans has completed.
    fn drain(&mut self) -> Result<(), String> {
        let mut process = self.start();
        for _ in 0..DRAINING_TICKS {
            self.step(&mut process);
            if process.is_flushed() {
                self.kill(process);
                return Ok(());
            }
        }
        Err("the spools are not empty".to_owned())
    }
}

impl Destination {
    /// Creates a cluster with two topics. The first destination fails while the application logs,
    /// and a second one may.
    fn new(rng: &mut Rng, index: u64) -> Self {
        let ms = LOGGING_TICKS * TICK_MS;
        let outage = Action::Network(NetworkFault::Outage { ms });
        let blocked = Action::Cluster(ClusterFault::Deny { ms });
        let fault = pick(rng, &[outage, outage, blocked]);
        let actions = if index == 0 || rng.bool() { vec![fault] } else { Vec::new() };
        let location = Location { broker: 0, topic: 0, partition: 0 };
        let at_ms = pick(rng, &[0, 0, 1_000]);

        let step = Step { at_ms, awaits_append: false, location, actions };
        Self { network: network(vec![step]), dropped: 0 }
    }
}

/// Creates a cluster of one broker, with two topics of four partitions.
fn network(steps: Vec<Step>) -> Arc<Mutex<Network>> {
    let mut scenario = Scenario::generate(0);
    scenario.steps = steps;
    // Records have real timestamps, which are unrelated to the brokers' clock.
    let limits = Limits { after_ms_max: i64::MAX, ..Limits::default() };
    let setup = &mut scenario.setup;
    setup.topics = vec![TopicSetup { partitions: 4, limits }; 2];
    setup.service = Service::default();
    setup.brokers = 1;
    setup.has_bootstrap_addresses = true;
    setup.expiration_ms = i64::MAX;
    setup.one_way_ms = 2;
    setup.service_ms_max = 2;
    setup.clock_skew_ms = 0;
    Arc::new(Mutex::new(Network::new(&scenario, Trace::new(false))))
}

#[test]
fn crash_loops_stay_within_the_quota_and_report_every_loss() {
    let mut failures = Vec::new();
    for seed in super::seeds_or(0..SEEDS) {
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let rings = dir.path().join("rings");
        let mut simulation = Simulation::new(seed, &rings);
        if let Err(failure) = simulation.play() {
            failures.push(format!("seed {seed}, {}: {failure}", simulation.policy));
        }
    }
    assert!(failures.is_empty(), "{}\nreplay one with SIMULATION_SEEDS=N", failures.join("\n"));
}

#[test]
fn a_crash_loop_beside_a_running_process_stays_within_twice_the_quota() {
    let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let rings = dir.path().join("rings");
    let mut simulation = Simulation::new(0, &rings);
    let _running = SlotDirs::new(Some(&rings), None, "app").create().unwrap();
    // The oldest orphans are small, and each of the others has a third of the quota.
    let short_runs = std::iter::repeat_n(1, 48);
    for ticks in short_runs.chain(std::iter::repeat_n(LOGGING_TICKS / 12, 22)) {
        let mut process = simulation.start();
        for _ in 0..ticks {
            simulation.log(&mut process);
        }
        simulation.kill(process);
        assert_eq!(simulation.check_quota(2 * QUOTA_BYTES), Ok(()));
    }
}
