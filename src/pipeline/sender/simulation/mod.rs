//! Deterministic simulation of delivery to Kafka: the real encoder, spool and sender against a
//! model of the brokers, in virtual time. `docs/dev/testing.md` tells how to run and replay it.
//! `balanced` does the same for the other network outputs.
//!
//! ```text
//! scenario -> run -> client <-> network <-> broker -> cluster -> log
//!              '---> checker <-------------------------------------'
//! ```
//!
//! Every fourth seed has the lasting traits of a managed `service`. As many seeds stall a
//! partition's followers, so that a change of leader loses unreplicated batches. `make models` runs
//! 600 fixed seeds, and the gate the first 120. `make soak` runs new ones for an hour
//! (`SIMULATION_SECONDS`).
//!
//! Real brokers confirm the results. `.ci/interop kafka::model` compares their responses with the
//! model's, and `.ci/interop kafka::exactly_once` stages faults between them and the real client.
//! `.ci/kafka-kills`, in `make soak`, sends keyed lines at full rate to three brokers for five
//! minutes (`KILLS_SECONDS`), kills the application and a broker, and reads every record back. It
//! then does the same for a client that is killed at its writes to the send log and the socket.

#[cfg(feature = "http")]
mod balanced;
mod broker;
mod checker;
mod client;
mod cluster;
mod deferral_tests;
mod log;
mod network;
mod order_tests;
mod replication_tests;
mod run;
mod scenario;
mod service;
mod service_tests;
mod storage;
mod trace;
mod worker_tests;

use std::collections::BTreeMap;

use checker::Kind;
use scenario::Scenario;

use crate::primitives::scale::scaled;

const SEEDS: u64 = 600;
/// Seeds in which new batches could overtake one that a hung leader has appended. That case is too
/// rare to occur in the first [`SEEDS`]. Changing the generator changes their scenarios.
const RARE_SEEDS: [u64; 2] = [2_030, 2_113];
/// The maximum number of failing seeds that are printed for each kind of violation.
const LISTED_MAX: usize = 12;

/// `SIMULATION_SEEDS` is a range such as `0..5000`, or one seed.
fn seeds_or(default: impl Iterator<Item = u64>) -> Vec<u64> {
    let Ok(text) = std::env::var("SIMULATION_SEEDS") else { return default.collect() };
    let number = |text: &str| text.parse::<u64>().expect("SIMULATION_SEEDS is N or FIRST..END");
    match text.split_once("..") {
        Some((first, end)) => (number(first)..number(end)).collect(),
        None => vec![number(&text)],
    }
}

fn seeds() -> Vec<u64> {
    seeds_or((0..scaled(SEEDS, SEEDS)).chain(RARE_SEEDS))
}

/// The trace of the smallest part of a seed's scenario that still fails, or of all of it if
/// `SIMULATION_SHRINK` is 0.
fn explain(seed: u64, kind: Kind) -> String {
    let mut scenario = Scenario::generate(seed);
    if std::env::var_os("SIMULATION_SHRINK").is_none_or(|value| value != "0") {
        scenario = run::shrink(scenario, kind);
    }
    let report = run::play(&scenario, true);
    format!("seed {seed}: {:?}\n{}{:?}", scenario.setup, report.trace, report.result)
}

#[test]
fn records_are_delivered_exactly_once_under_random_faults() {
    let mut failures = BTreeMap::<Kind, Vec<u64>>::new();
    let mut excused = BTreeMap::<_, usize>::new();
    assert!(!seeds().is_empty(), "SIMULATION_SEEDS is empty");
    for seed in seeds() {
        let report = run::play(&Scenario::generate(seed), false);
        report.exceptions.into_keys().for_each(|it| *excused.entry(it).or_default() += 1);
        if let Err(violation) = report.result {
            println!("seed {seed}: {:?}: {}", violation.kind, violation.detail);
            failures.entry(violation.kind).or_default().push(seed);
        }
    }
    println!("of {} seeds, these many needed an exception: {excused:?}", seeds().len());
    let Some((kind, first)) = failures.iter().next() else { return };
    let summary = failures.iter().map(|(kind, seeds)| {
        format!("\n{kind:?} in {} seeds: {:?}", seeds.len(), &seeds[..seeds.len().min(LISTED_MAX)])
    });
    let summary: String = summary.collect();
    panic!("{}\n{summary}\nreplay one with SIMULATION_SEEDS=N", explain(first[0], *kind));
}

#[test]
fn a_blocked_topic_or_partition_does_not_delay_the_spools_of_earlier_runs() {
    for seed in 0..12 {
        let scenario = Scenario::with_blocked_topic(seed);
        let report = run::play(&scenario, false);
        assert_eq!(report.result, Ok(()), "seed {seed}: {:?}", scenario.setup);
    }
}

#[test]
fn a_seed_always_gives_the_same_history() {
    for seed in 0..10 {
        let [first, second] = [(); 2].map(|()| run::play(&Scenario::generate(seed), true));
        assert!(first.trace.contains("LOG"), "seed {seed}");
        assert_eq!((first.trace, first.result), (second.trace, second.result), "seed {seed}");
    }
}
