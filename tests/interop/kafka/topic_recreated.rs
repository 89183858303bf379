//! A topic that is recreated with fewer partitions: batches for the removed ones go to the others.

use std::collections::BTreeSet;
use std::time::Duration;

use logdrive::{Client, Severity};

use crate::kafka::chaos::{DEADLINE, open, wait_until};
use crate::kafka::peers::{Peer, consume};

const BEFORE: u32 = 12;
const AFTER: u32 = 4;
const KEYS: u64 = 40;

/// Logs records with and without keys, and returns their texts.
fn log(client: &Client, numbers: std::ops::Range<u64>) -> BTreeSet<String> {
    let mut logged = BTreeSet::new();
    for number in numbers {
        let (keyed, plain) = (format!("keyed {number}"), format!("plain {number}"));
        let key = format!("key-{}", number % KEYS);
        client.log_keyed(Severity::Info, &key, &keyed, &[]).unwrap();
        client.log(Severity::Info, &plain).unwrap();
        logged.extend([keyed, plain]);
        std::thread::sleep(Duration::from_micros(500));
    }
    logged
}

fn recreate_topic(kafka: &mut Peer) {
    kafka.execute("delete remade");
    kafka.execute(&format!("create remade {AFTER} 1"));
    // A broker may list the new topic while it still appends to the old one's files.
    kafka.execute("empty remade");
}

/// Checks that each record arrived once, and in its key's partition.
fn check(kafka: &Peer, expected: &BTreeSet<String>) {
    let consumed = consume(&kafka.bootstrap, "remade");
    let arrived: BTreeSet<String> =
        consumed.iter().map(|one| String::from_utf8(one.value.clone()).unwrap()).collect();
    assert_eq!(arrived.len(), consumed.len(), "each once");
    let missing: Vec<_> = expected.difference(&arrived).collect();
    assert!(missing.is_empty(), "{} of {}: {missing:?}", missing.len(), expected.len());
    let count = AFTER.try_into().unwrap();
    for one in &consumed {
        // The old count is a multiple of the new one: each old partition's keys have one new one.
        let Some(key) = &one.key else { continue };
        assert_eq!(
            one.partition,
            logdrive::internals::testing::outputs::kafka::murmur2::partition_of(key, count)
        );
    }
}

#[test]
fn a_topic_with_fewer_partitions_gets_everything() {
    let mut kafka = Peer::kafka("kafka-4", 1, &["auto.create.topics.enable=false"]);
    kafka.execute(&format!("create remade {BEFORE} 1"));
    let dir = tempfile::tempdir().unwrap();
    let client = open(&kafka.bootstrap, "remade", dir.path());
    log(&client, 0..400);
    client.flush(DEADLINE).unwrap();
    recreate_topic(&mut kafka);
    let mut expected = log(&client, 400..800);
    client.flush(DEADLINE).unwrap();
    check(&kafka, &expected);
    client.close(DEADLINE).unwrap();

    // An orphaned spool has batches assigned to partitions that no longer exist.
    kafka.execute("delete remade");
    kafka.execute(&format!("create remade {BEFORE} 1"));
    kafka.execute("empty remade");
    let dead = open(&kafka.bootstrap, "remade", dir.path());
    log(&dead, 800..1_200);
    dead.flush(DEADLINE).unwrap();
    kafka.execute("freeze 1");
    expected = log(&dead, 1_200..1_600);
    assert!(dead.close(Duration::from_millis(50)).is_err(), "the close must time out");
    kafka.execute("thaw 1");
    recreate_topic(&mut kafka);
    let adopter = open(&kafka.bootstrap, "remade", dir.path());
    expected.extend(log(&adopter, 1_600..1_700));
    wait_until(|| adopter.adoption_done());
    wait_until(|| adopter.flush(DEADLINE).is_ok() && adopter.stats().sender.adopted_stored == 0);
    let stats = adopter.close(DEADLINE).unwrap();
    assert_eq!(stats.sender.stored, 0, "{stats:?}");
    check(&kafka, &expected);
}
