//! The order of records without a key, which the checker does not require under every fault.

use fastrand::Rng;

use super::scenario::{Action, ClientAction, ClusterFault};
use super::service::Service;
use super::service_tests::{add, log, play, scenario};

/// Keeps an earlier run's batch in flight while the other brokers take later ones.
const PAUSE: Action = Action::Cluster(ClusterFault::Hang { ms: 150, session_ms: 10_000 });

#[test]
fn kills_do_not_reorder_the_records_of_a_partition() {
    // About one seed in eight has a kill at the moment that matters.
    for seed in 0..30 {
        let mut scenario = scenario(Service::default());
        scenario.seed = seed;
        scenario.setup.brokers = 3;
        scenario.setup.topics[0].partitions = 3;
        scenario.setup.service_ms_max = 2;
        scenario.setup.options = "&batch.bytes=4KiB".into();

        let mut rng = Rng::with_seed(seed);
        for at_ms in (5..2_000).step_by(5) {
            add(&mut scenario, at_ms, log(2, 0, 200));
            // A run lasts about 200 ms, and needs about half of that to connect.
            if rng.u64(..40) == 0 {
                add(&mut scenario, at_ms, Action::Client(ClientAction::Kill));
            }
            if rng.u64(..25) == 0 {
                add(&mut scenario, at_ms, PAUSE);
            }
        }

        let partitions = play(&scenario).partitions;
        assert!(partitions.iter().all(|ids| !ids.is_empty()), "seed {seed}");
        for ids in &partitions {
            assert!(ids.is_sorted(), "seed {seed}: {ids:?}");
        }
    }
}

#[test]
fn steady_records_with_keys_do_not_hold_up_a_backlog_without_keys() {
    const BACKLOG: usize = 200;
    let mut scenario = scenario(Service::default());
    scenario.setup.options = "&batch.bytes=4KiB".into();
    for _ in 0..BACKLOG / 10 {
        add(&mut scenario, 1, log(10, 0, 600));
    }
    add(&mut scenario, 2, Action::Client(ClientAction::Kill));

    // Several groups in each round trip keep a batch in flight at all times.
    for at_ms in (5..5_000).step_by(5) {
        add(&mut scenario, at_ms, log(1, 100, 20));
    }

    let ids = play(&scenario).partitions.remove(0);
    let backlog_end = ids.iter().rposition(|id| *id < BACKLOG).unwrap();
    assert!(backlog_end < ids.len() * 3 / 4, "{backlog_end} of {}", ids.len());
}
