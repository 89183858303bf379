//! A cluster is repeatedly replaced by an empty one at its address. One process keeps running, and
//! another is killed each time with batches in doubt.

use crate::cluster::Cluster;
use crate::delivered;
use crate::delivered::Delivered;
use crate::row::Row;
use crate::support::application::Application;
use crate::support::oracle::Tally;
use crate::support::site::Site;
use crate::support::wait;

/// Disabling compression limits how much is logged between two polls.
const OPTIONS: &str = "name=application&spool.full=block&ring.full=block&ring.bytes_max=1MiB\
    &spool.bytes_max=16MiB&codec=none&linger=1ms";
const TOPIC: &str = "lines";
const REBUILDS_PER_SITE: u64 = 10;

#[test]
fn a_cluster_rebuilt_at_its_address() {
    let row = Row::begin("32", "a cluster rebuilt at its address", 5, 300);
    let mut tally = Tally::default();
    let rebuilds = row.runs().min(REBUILDS_PER_SITE) as u32;
    for group in 0..row.runs().div_ceil(REBUILDS_PER_SITE) as u32 {
        let (site, mut random) = (Site::new(), row.random(u64::from(group)));
        let dirs: Vec<_> = (0..=rebuilds).map(|one| site.receiver_dir(one as usize)).collect();
        let cluster = Cluster::start(&dirs[0], TOPIC);
        let url = site.url_with_scheme("kafka", &[cluster.address], OPTIONS);
        let start = |number: u32| {
            let witness = site.memory_file(&format!("witness-{number}"));
            Application::start(group << 8 | number, &url, &witness, None)
        };
        let mut log_on = |applications: [&mut Application; 2]| {
            let more = applications.map(|one| (one.accepted() + 1 + random.below(100), one));
            more.into_iter().for_each(|(count, one)| one.wait_for(count));
        };
        let (mut living, mut accepted) = (start(0), Vec::new());
        for (number, dir) in (1..).zip(&dirs[1..]) {
            let mut other = start(number);
            log_on([&mut living, &mut other]);
            cluster.fall_silent();
            wait::until("both wait for an answer", || cluster.hanging() >= 2);
            accepted.push(other.kill());
            assert_eq!(cluster.out_of_order(), 0, "a producer was put out of step");
            cluster.make_anew(dir, TOPIC);
            row.complete(1);
        }
        accepted.push(living.stop());
        site.drain(&url);
        assert_eq!(cluster.out_of_order(), 0, "a producer was put out of step");
        for dir in &dirs {
            let dir = std::slice::from_ref(dir);
            assert_eq!(delivered::repeats(dir), 0, "a cluster has records twice");
        }
        tally += Delivered::read(&dirs, TOPIC).judge(&accepted, 0);
        delivered::assert_accounted(&dirs);
        site.assert_no_slots(&site.ring_dir());
    }
    row.finish("no producer out of step", &tally);
}
