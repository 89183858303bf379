//! Keys keep their partition and their order through the recovery of orphans.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use super::process::{self, Process};
use crate::pipeline::sender::simulation::checker::record_id;
use crate::pipeline::sender::simulation::network::Network;
use crate::primitives::ids::Moment;
use crate::primitives::simulated::Simulated;
use crate::storage::slots::SlotDirs;
use crate::sys::sync::mutex::Mutex;

const KEYS: u8 = 12;

struct Simulation {
    time: Simulated,
    network: Arc<Mutex<Network>>,
    rings: PathBuf,
    next_id: u64,
    _dir: tempfile::TempDir,
}

impl Simulation {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            time: Simulated::begin(0),
            network: super::network(Vec::new()),
            rings: dir.path().join("rings"),
            next_id: 0,
            _dir: dir,
        }
    }

    fn start(&self, scheme: &str) -> Process {
        let settings = process::settings(&self.rings, scheme, "drop_oldest", 1);
        Process::start(settings, std::slice::from_ref(&self.network))
    }

    fn log(&mut self, process: &mut Process, key: Option<u8>) {
        process.log_keyed(key, self.next_id);
        self.next_id += 1;
    }

    fn appended(&self) -> u64 {
        self.network.lock().cluster.appended.len() as u64
    }

    fn run_until_appended(&self, process: &mut Process, count: u64) {
        for _ in 0..20_000 {
            if self.appended() >= count {
                return;
            }
            let until_ms = self.network.lock().now + 1;
            self.time.set_now(Moment(until_ms * 1_000_000));
            process.step(until_ms);
        }
        panic!("{} of {count} records are appended", self.appended());
    }

    /// Continues every key in a new process, and checks the topic once it has all records.
    fn recover_and_check(&mut self) {
        let mut process = self.start("kafka");
        for key in 0..KEYS {
            self.log(&mut process, Some(key));
        }
        self.run_until_appended(&mut process, self.next_id);
        let network = self.network.lock();
        let mut places = BTreeMap::<Vec<u8>, Vec<(usize, usize)>>::new();
        for (index, partition) in network.cluster.topics[0].partitions.iter().enumerate() {
            for entry in &partition.log.entries {
                let Some(key) = entry.record.key.clone() else { continue };
                places.entry(key).or_default().push((index, record_id(&entry.record).unwrap()));
            }
        }
        assert_eq!(places.len(), usize::from(KEYS));
        for (key, places) in places {
            let is_next =
                |one: &(usize, usize), next: &(usize, usize)| one.0 == next.0 && one < next;
            assert!(places.is_sorted_by(is_next), "key {key:?}: {places:?}");
        }
    }
}

#[test]
fn more_workers_than_open_spools_die_with_batches_in_flight() {
    let mut simulation = Simulation::new();
    let slot_dirs = SlotDirs::new(Some(&simulation.rings), None, "app");
    // The workers run in turn, and their slots are locked so that none adopts another.
    let mut locked = Vec::new();
    for key in 0..KEYS {
        let mut worker = simulation.start("kafka");
        simulation.log(&mut worker, Some(key));
        simulation.run_until_appended(&mut worker, u64::from(key) + 1);
        simulation.log(&mut worker, Some(key));
        drop(worker);
        locked.extend(slot_dirs.adopt_orphans());
    }
    drop(locked);
    simulation.recover_and_check();
}

#[test]
fn keys_that_were_spooled_for_receivers_go_to_their_partitions() {
    let mut simulation = Simulation::new();
    let mut former = simulation.start("receivers");
    for _ in 0..5 {
        for key in (0..KEYS).map(Some).chain([None]) {
            simulation.log(&mut former, key);
        }
        former.commit();
    }
    drop(former);
    simulation.recover_and_check();
}
