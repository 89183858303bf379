//! A cluster is repeatedly replaced by an empty one at its address. One process keeps running, and
//! another is killed each time with batches in doubt.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::delivered;
use crate::delivered::Delivered;
use crate::row::Row;
use crate::support::application::Application;
use crate::support::oracle::OutcomeCounts;
use crate::support::test_env::TestEnv;
use crate::support::wait;

/// Disabling compression limits how much is logged between two polls.
const OPTIONS: &str = "name=application&spool.full=block&ring.full=block&ring.bytes_max=1MiB\
    &spool.bytes_max=16MiB&codec=none&linger=1ms";
const TOPIC: &str = "lines";
const REBUILDS_PER_ENV: u64 = 10;

#[test]
fn recreated_cluster_causes_no_loss_or_sequence_errors() {
    let row = Row::begin("32", "a cluster rebuilt at its address", 5, 300);
    let mut counts = OutcomeCounts::default();
    let rebuilds = row.runs().min(REBUILDS_PER_ENV) as u32;
    for group in 0..row.runs().div_ceil(REBUILDS_PER_ENV) as u32 {
        let (env, mut random) = (TestEnv::new(), row.random(u64::from(group)));
        let dirs: Vec<_> = (0..=rebuilds).map(|one| env.receiver_dir(one as usize)).collect();
        let cluster = Cluster::start(&dirs[0], TOPIC);
        let url = env.url_with_scheme("kafka", &[cluster.address], OPTIONS);
        let start = |number: u32| {
            let counters = env.memory_file(&format!("counters-{number}"));
            Application::start(group << 8 | number, &url, &counters, None)
        };
        let mut log_on = |applications: [&mut Application; 2]| {
            let more = applications.map(|one| (one.accepted() + 1 + random.below(100), one));
            more.into_iter().for_each(|(count, one)| one.wait_for(count));
        };
        let (mut living, mut accepted) = (start(0), Vec::new());
        for (number, dir) in (1..).zip(&dirs[1..]) {
            let mut other = start(number);
            log_on([&mut living, &mut other]);
            cluster.stop_responding();
            wait::until("both wait for an answer", || cluster.hanging() >= 2);
            accepted.push(other.kill());
            assert_eq!(cluster.out_of_order(), 0, "a producer got a sequence error");
            cluster.recreate(dir, TOPIC);
            row.complete(1);
        }
        accepted.push(living.stop());
        env.drain(&url);
        assert_eq!(cluster.out_of_order(), 0, "a producer got a sequence error");
        for dir in &dirs {
            let dir = std::slice::from_ref(dir);
            assert_eq!(delivered::duplicates(dir), 0, "a cluster has records twice");
        }
        counts += Delivered::read(&dirs, TOPIC).check(&accepted, 0);
        delivered::assert_accounted(&dirs);
        env.assert_no_slots(&env.ring_dir());
    }
    row.finish("no sequence errors", &counts);
}

#[test]
fn a_spool_adopted_with_batches_in_flight_loses_its_former_sequence_numbers() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0), env.receiver_dir(1)];
    let cluster = Cluster::start(&dirs[0], TOPIC);
    let options = format!("{OPTIONS}&adoption.interval=100ms");
    let url = env.url_with_scheme("kafka", &[cluster.address], &options);
    let former = Application::start(0, &url, &env.memory_file("counters-0"), None);
    wait::until("the first producer sends", || cluster.appended() > 0);
    cluster.stop_responding();
    wait::until("its batch is in doubt", || cluster.hanging() > 0);
    former.signal("STOP");

    // The new cluster issues the same producer ID, and is slow enough to keep a batch in flight.
    cluster.recreate(&dirs[1], TOPIC);
    cluster.delay_responses(Duration::from_millis(10));
    let adopter = Application::start(1, &url, &env.memory_file("counters-1"), None);
    wait::until("the second producer sends", || cluster.appended() > 0);
    let killed = former.kill();
    wait::until("the orphan is delivered", || env.slots(&env.ring_dir()).len() == 1);

    cluster.delay_responses(Duration::ZERO);
    let accepted = [killed, adopter.stop()];
    env.drain(&url);
    assert_eq!(cluster.out_of_order(), 0, "a producer got a sequence error");
    Delivered::read(&dirs, TOPIC).check(&accepted, 0);
}
