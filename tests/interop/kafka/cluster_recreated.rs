//! A cluster that is replaced by an empty one at the same address. Its producer IDs restart at 0,
//! so batches with the old cluster's IDs must not be mistaken for duplicates.

use std::collections::BTreeSet;
use std::time::Duration;

use logdrive::{Client, Severity};

use crate::kafka::chaos::{DEADLINE, open, wait_until};
use crate::kafka::peers::{Peer, consume};

const TOPIC: &str = "anew";

/// Logs each line as its own batch, and returns the lines.
fn log(client: &Client, who: &str, count: u32) -> BTreeSet<String> {
    let lines = (0..count).map(|number| format!("{who} {number}"));
    lines
        .inspect(|line| {
            client.log(Severity::Info, line).unwrap();
            client.flush(DEADLINE).unwrap();
        })
        .collect()
}

/// Logs lines that get no response, so that some are in flight.
fn log_in_doubt(client: &Client, who: &str) -> BTreeSet<String> {
    let lines = (0..20).map(|number| format!("{who} in doubt {number}"));
    lines
        .inspect(|line| {
            client.log(Severity::Info, line).unwrap();
            std::thread::sleep(Duration::from_millis(1));
        })
        .collect()
}

#[test]
fn recreated_cluster_gets_each_record_once() {
    let mut kafka = Peer::kafka("kafka-4", 1, &[]);
    kafka.execute(&format!("create {TOPIC} 2 1"));
    let (running_dir, dead_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let running = open(&kafka.bootstrap, TOPIC, running_dir.path());
    // First with a new cluster ID, then with the same one, as clusters from Kafka's own image have.
    for name in ["2", "2"] {
        let dead = open(&kafka.bootstrap, TOPIC, dead_dir.path());
        log(&running, "living, before", 3);
        log(&dead, "dead, before", 3);
        kafka.execute("freeze 1");
        let mut expected = log_in_doubt(&running, "living");
        expected.extend(log_in_doubt(&dead, "dead"));
        assert!(dead.close(Duration::from_millis(50)).is_err(), "the close must time out");
        kafka.execute(&format!("remake {name}"));
        kafka.execute(&format!("create {TOPIC} 2 1"));
        let adopter = open(&kafka.bootstrap, TOPIC, dead_dir.path());
        expected.extend(log(&adopter, "adopter", 5));
        expected.extend(log(&running, "living", 5));
        wait_until(|| adopter.adoption_done() && adopter.stats().sender.adopted_stored == 0);
        adopter.close(DEADLINE).unwrap();
        let consumed = consume(&kafka.bootstrap, TOPIC);
        let arrived: BTreeSet<_> =
            consumed.iter().map(|one| String::from_utf8(one.value.clone()).unwrap()).collect();
        assert_eq!(arrived, expected, "missing 0");
        assert_eq!(arrived.len(), consumed.len(), "duplicated 0");
    }
    running.close(DEADLINE).unwrap();
}
