//! Deterministic simulation of delivery to receivers and HTTP outputs, with blocked topics and
//! crash loops. It runs the same client as the simulation of Kafka.
//!
//! ```text
//! scenario -> run -> client <-> network <-> servers -> bulk
//!              '---> checker <----------------'
//! ```

mod bulk;
mod checker;
mod network;
mod run;
mod scenario;
mod servers;

use bulk::State;
use scenario::Scenario;

use crate::primitives::scale::scaled;

const SEEDS: u64 = 60;

#[test]
fn healthy_topics_keep_flowing_and_every_valid_record_arrives() {
    let seeds = super::seeds_or(0..scaled(SEEDS, SEEDS));
    assert!(!seeds.is_empty(), "SIMULATION_SEEDS is empty");
    let mut failed = Vec::new();
    for seed in seeds {
        let scenario = Scenario::generate(seed);
        if let Err(violation) = run::play(&scenario, false).result {
            println!("seed {seed}: {:?}: {violation:?}", scenario.setup.output);
            failed.push(seed);
        }
    }
    let Some(first) = failed.first() else { return };
    let scenario = Scenario::generate(*first);
    let report = run::play(&scenario, true);
    panic!(
        "seed {first}: {:?}\n{}{:?}\nseeds {failed:?} fail; replay one with SIMULATION_SEEDS=N",
        scenario.setup, report.trace, report.result
    );
}

/// There are more groups than one queue may have batches waiting.
#[test]
fn late_records_for_a_read_only_day_do_not_delay_the_current_day() {
    let scenario = Scenario::flood(State::ReadOnly, true, 5_000);
    assert_eq!(run::play(&scenario, false).result, Ok(()));
}

#[test]
fn an_index_with_one_red_shard_does_not_delay_another() {
    let scenario = Scenario::flood(State::HalfRed, false, 1_000);
    assert_eq!(run::play(&scenario, false).result, Ok(()));
}

#[test]
fn a_seed_always_gives_the_same_history() {
    for seed in 0..3 {
        let [first, second] = [(); 2].map(|()| run::play(&Scenario::generate(seed), true));
        assert!(first.trace.contains("LOG"), "seed {seed}");
        assert_eq!((first.trace, first.result), (second.trace, second.result), "seed {seed}");
    }
}
