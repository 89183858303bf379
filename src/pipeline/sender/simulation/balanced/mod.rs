//! Deterministic simulation of delivery to receivers and HTTP outputs, with blocked topics, crash
//! loops and the limits of hosted stores. It runs the same client as the simulation of Kafka.
//!
//! ```text
//! scenario -> run -> client <-> network <-> servers -> bulk, store
//!              '---> checker <----------------'
//! ```
//!
//! The model of hosted stores follows the documentation of Loki and CloudWatch: limits on a request
//! that are answered with any status, a rate limit, a time window per stream, and a gateway. After
//! any outage, with several workers and restarts, the whole backlog must arrive.
//!
//! The filter `simulation::balanced::after` replays those seeds, and
//! `simulation::balanced::healthy` the others. `.ci/interop elasticsearch::document` compares
//! `bulk` with OpenSearch.

mod bulk;
mod checker;
mod network;
mod outages;
mod run;
mod scenario;
mod servers;
mod store;

use bulk::State;
use outages::Backlog;
use scenario::{Action, Block, Output, Record, Scenario, ServerFault};
use store::{Failure, Rules};

use crate::pipeline::sender::simulation::checker::Kind;
use crate::primitives::scale::scaled;

const SEEDS: u64 = 60;
const OUTAGE_SEEDS: u64 = 12;

const HOUR_MS: u64 = 3_600_000;

#[test]
fn healthy_topics_keep_flowing_and_every_valid_record_arrives() {
    play_seeds(Scenario::generate, scaled(SEEDS, SEEDS));
}

#[test]
fn after_any_outage_the_whole_backlog_reaches_a_store_with_limits() {
    play_seeds(Scenario::generate_outage, scaled(OUTAGE_SEEDS, SEEDS));
}

fn play_seeds(generate: fn(u64) -> Scenario, count: u64) {
    let seeds = super::seeds_or(0..count);
    assert!(!seeds.is_empty(), "SIMULATION_SEEDS is empty");
    let mut failed = Vec::new();
    for seed in seeds {
        let scenario = generate(seed);
        if let Err(violation) = run::play(&scenario, false).result {
            println!("seed {seed}: {:?}: {violation:?}", scenario.setup.output);
            failed.push(seed);
        }
    }
    let Some(first) = failed.first() else { return };
    let scenario = generate(*first);
    let report = run::play(&scenario, true);
    panic!(
        "seed {first}: {:?}\n{}{:?}\nseeds {failed:?} fail; replay one with SIMULATION_SEEDS=N",
        scenario.setup, report.trace, report.result
    );
}

#[test]
fn a_poisonous_record_neither_blocks_a_backlog_nor_makes_it_late() {
    let failures = [403, 429, 500, 502, 503, 504].map(Failure::Status);
    for invalid in failures.into_iter().chain([Failure::Reset]) {
        // Groups that are minutes apart, hours apart, and one that spans hours.
        for (groups, group_records) in [(60, 5), (3, 1), (1, 100)] {
            let mut scenario =
                Scenario::with_store(0, Output::Otlp, Rules { invalid, ..Rules::LENIENT });
            let backlog = Backlog { outage_ms: 5_000, span_ms: 6 * HOUR_MS, groups, group_records };
            scenario.fail_all(0, ServerFault::Down, backlog.outage_ms);
            scenario.add_backlog(backlog, 1);
            let (_, Action::Log(first)) = &mut scenario.steps[1] else { unreachable!() };
            first[0].is_invalid = true;
            let report = run::play(&scenario, false);
            let context = format!("{invalid:?}, {groups} groups: {:?}", report.result);
            // A throttled record is never dropped, so it stays while the run logs one per interval.
            let stays = matches!(invalid, Failure::Status(429 | 503));
            let expected = if stays { Err(Kind::Stalled) } else { Ok(()) };
            assert_eq!(report.result.map_err(|it| it.kind), expected, "{context}");
            let valid = (groups * group_records) as usize - 1 + run::CANARIES_MAX - 1;
            assert!(!stays || report.stored == valid, "{} stored; {context}", report.stored);
        }
    }
}

#[test]
fn days_of_records_that_are_too_old_neither_block_a_backlog_nor_make_it_late() {
    // Groups that are minutes apart, and groups that span days.
    for (groups, group_records) in [(300, 1), (2, 150)] {
        let rules = Rules { invalid: Failure::Status(400), ..Rules::LENIENT };
        let mut scenario = Scenario::with_store(0, Output::Otlp, rules);
        let backlog = Backlog { outage_ms: 1_000, span_ms: 240 * HOUR_MS, groups, group_records };
        scenario.add_backlog(backlog, 1);
        for (_, action) in &mut scenario.steps {
            let Action::Log(records) = action else { unreachable!() };
            for record in records {
                // Loki's `reject_old_samples_max_age` is one week.
                record.is_invalid = record.age_ms > 168 * HOUR_MS as i64 + 60_000;
            }
        }

        // The run logs more records if the spool is not empty after 10 s.
        let report = run::play(&scenario, false);
        assert_eq!((report.result, report.stored), (Ok(()), 210), "{groups} groups");
    }
}

#[test]
fn a_store_that_rejects_every_request_for_a_while_gets_the_whole_backlog() {
    for seed in 0..8 {
        let mut scenario = Scenario::with_store(seed, Output::Otlp, Rules::LENIENT);
        scenario.setup.servers = 1 + seed as usize % 2;
        let outage_ms = 300 << seed;
        let rejects = ServerFault::Gateway { failure: Failure::Status(400), percent: 100 };
        scenario.fail_all(0, rejects, outage_ms);

        let backlog = Backlog { outage_ms, span_ms: 6 * HOUR_MS, groups: 40, group_records: 20 };
        scenario.add_backlog(backlog, 1);
        assert_eq!(run::play(&scenario, false).result, Ok(()), "seed {seed}");
    }
}

#[test]
fn the_records_of_a_blocked_tenant_arrive_after_the_block() {
    let backlog = Backlog { outage_ms: 60_000, span_ms: 6 * HOUR_MS, groups: 40, group_records: 2 };
    for output in [Output::Otlp, Output::Http] {
        let rules = Rules { blocked_until_ms: backlog.outage_ms, ..Rules::LENIENT };
        let mut scenario = Scenario::with_store(0, output, rules);
        scenario.add_backlog(backlog, 1);
        let report = run::play(&scenario, false);
        assert_eq!(report.result, Ok(()));
        assert!(report.stored >= 80, "{} stored", report.stored);
    }
}

#[test]
fn restarted_workers_continue_the_streams_of_their_predecessors() {
    let mut scenario = Scenario::with_store(0, Output::Otlp, Rules::LENIENT);
    let backlog = Backlog { outage_ms: 20_000, span_ms: 6 * HOUR_MS, groups: 40, group_records: 2 };
    scenario.fail_all(0, ServerFault::Down, backlog.outage_ms);
    scenario.add_backlog(backlog, 3);
    scenario.steps.extend((1..=10).map(|restart| (restart * 2_000 - 100, Action::Kill)));
    scenario.steps.sort_by_key(|(at_ms, _)| *at_ms);
    let report = run::play(&scenario, false);
    assert_eq!((report.result, report.streams), (Ok(()), 3));
}

#[test]
fn a_running_worker_sends_the_spools_of_a_dead_one_oldest_first() {
    for seed in 0..4 {
        let mut scenario = Scenario::with_store(seed, Output::Otlp, Rules::LENIENT);
        scenario.setup.options += ["", "&adoption.slots_max=2"][seed as usize % 2];
        scenario.steps.push((0, Action::Log(vec![Record::HEALTHY])));
        for run in 1..=5 {
            let record = Record { age_ms: ((6 - run) * 2 * HOUR_MS) as i64, ..Record::HEALTHY };
            scenario.steps.push((run * 1_000, Action::RestartSiblings));
            scenario.steps.push((run * 1_000, Action::LogInSibling(1, vec![record])));
        }
        scenario.steps.push((6_000, Action::KillSiblings));
        let report = run::play(&scenario, false);
        assert_eq!((report.result, report.streams), (Ok(()), 2), "seed {seed}");
    }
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
fn records_wait_whole_while_a_failure_store_takes_their_documents() {
    // It is longer than a record takes to be dropped for an unknown error.
    const OUTAGE_MS: u64 = 90_000;

    for state in [State::Red, State::HalfRed, State::ReadOnly, State::Flooded] {
        let mut scenario = Scenario::flood(state, false, 0);
        scenario.setup.has_failure_store = true;
        scenario.setup.options.clear();

        let valid = Record { topic: 1, ..Record::HEALTHY };
        let records = vec![valid, valid, Record { is_invalid: true, ..valid }, Record::HEALTHY];
        let block = Block::Index(state);
        scenario.steps =
            vec![(2_500, Action::Block { topic: 1, is_late: false, block, ms: OUTAGE_MS })];
        scenario
            .steps
            .extend((1..OUTAGE_MS).step_by(2_000).map(|at| (at, Action::Log(records.clone()))));
        scenario.steps.sort_by_key(|(at_ms, _)| *at_ms);

        assert_eq!(run::play(&scenario, false).result, Ok(()), "{state:?}");
    }
}

#[test]
fn a_seed_always_gives_the_same_history() {
    for seed in 0..3 {
        let [first, second] = [(); 2].map(|()| run::play(&Scenario::generate(seed), true));
        assert!(first.trace.contains("LOG"), "seed {seed}");
        assert_eq!((first.trace, first.result), (second.trace, second.result), "seed {seed}");
    }
}
