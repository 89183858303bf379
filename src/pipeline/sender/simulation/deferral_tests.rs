//! Keyed records that the spool holds uncompressed, because the sender was keeping up.

use super::scenario::{Action, NetworkFault, Scenario};
use super::service::Service;
use super::service_tests::{add, log, play, scenario};

/// Groups of 25 KB that compress to almost nothing, and a spool of 256 KiB.
fn repetitive() -> Scenario {
    let mut scenario = scenario(Service { has_repetitive_records: true, ..Service::default() });
    scenario.setup.topics[0].partitions = 4;
    scenario.setup.has_small_spool = true;
    add(&mut scenario, 1, log(1, 100, 20));
    scenario
}

#[test]
fn uncompressed_records_are_sent_compressed() {
    let mut scenario = repetitive();
    add(&mut scenario, 1_000, log(10, 100, 5_000));
    let report = play(&scenario);
    assert!(report.stored_bytes_max > 10_000, "{}", report.stored_bytes_max);
    assert!(report.received_bytes < 3_000, "{}", report.trace);
}

#[test]
fn a_synced_spool_stores_them_compressed() {
    let mut scenario = repetitive();
    // `spool.sync` needs a `spool.dir`, which the simulation then replaces.
    scenario.setup.options += "&spool.sync=batch&spool.dir=/replaced";
    add(&mut scenario, 1_000, log(10, 100, 5_000));
    let report = play(&scenario);
    assert!(report.stored_bytes_max < 10_000, "{}", report.stored_bytes_max);
}

#[test]
fn a_spool_of_uncompressed_records_makes_room_in_an_outage() {
    let mut scenario = repetitive();
    // The sender does not run between these groups, so all of them are stored uncompressed.
    add(&mut scenario, 1_000, log(10, 100, 5_000));
    scenario.steps[1].actions = vec![log(10, 100, 5_000); 6];
    add(&mut scenario, 1_001, Action::Network(NetworkFault::Outage { ms: 20_000 }));
    for group in 0..120 {
        add(&mut scenario, 3_000 + group * 10, log(10, 100, 5_000));
    }
    let report = play(&scenario);
    assert!(report.stored_bytes_max > 100_000, "{}", report.stored_bytes_max);
    assert!(!report.trace.contains("spool full"), "{}", report.trace);
}
