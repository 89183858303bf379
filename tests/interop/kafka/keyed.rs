//! Keyed records keep their order and go to the partition that Java's partitioner would choose,
//! whether or not metadata was known when they were sealed.

use std::collections::BTreeMap;

use logdrive::Severity;

use crate::kafka::chaos::{DEADLINE, open};
use crate::kafka::peers::{Peer, consume};
use crate::support;
use crate::support::scripted::{INVALID_RECORD, ScriptedReceiver};
use crate::support::test_env::TestEnv;

const PARTITIONS: u32 = 5;
const KEYS: u64 = 40;
const RECORDS: u64 = 4_000;

#[test]
fn records_of_one_key_keep_one_partition_and_their_order() {
    let mut kfake = Peer::kfake(2, &[]);
    kfake.execute(&format!("create keyed {PARTITIONS}"));
    let dir = tempfile::tempdir().unwrap();
    let client = open(&kfake.bootstrap, "keyed", dir.path());
    // The first half is sealed without metadata, and most of the second half with it.
    for half in 0..2 {
        for number in half * RECORDS / 2..(half + 1) * RECORDS / 2 {
            let key = format!("key-{}", number % KEYS);
            client.log_keyed(Severity::Info, &key, number.to_string(), &[]).unwrap();
            client.info("no key");
        }
        client.flush(DEADLINE).unwrap();
    }
    client.close(DEADLINE).unwrap();
    let mut by_key: BTreeMap<Vec<u8>, Vec<(u32, u64)>> = BTreeMap::new();
    for record in consume(&kfake.bootstrap, "keyed") {
        if let Some(key) = record.key {
            let number = String::from_utf8(record.value).unwrap().parse().unwrap();
            by_key.entry(key).or_default().push((record.partition, number));
        }
    }
    assert_eq!(by_key.len() as u64, KEYS);
    for (key, records) in by_key {
        let partition = kafka_partition(&key);
        assert!(records.iter().all(|(other, _)| *other == partition), "{key:?}");
        assert!(records.is_sorted_by_key(|(_, number)| *number), "{key:?}: {records:?}");
        assert_eq!(records.len() as u64, RECORDS / KEYS, "{key:?}");
    }
}

#[test]
fn replayed_dead_letters_go_to_the_partition_of_their_key() {
    let mut kfake = Peer::kfake(1, &[]);
    kfake.execute(&format!("create keyed {PARTITIONS}"));
    let (env, strict) = (TestEnv::new(), ScriptedReceiver::start(&[], INVALID_RECORD));
    let client = logdrive::Client::open(&env.url(&[strict.address], "")).unwrap();
    (0..KEYS).for_each(|key| client.log_keyed(Severity::Info, key.to_string(), "x", &[]).unwrap());
    client.close(DEADLINE).unwrap();
    let (root, url) = (env.ring_dir(), env.url_with_scheme("kafka", &[&kfake.bootstrap], ""));
    let root = root.to_str().unwrap();
    let output =
        support::logdrive(&["spool", root, "--dead-letters", "--to", &url, "--topic", "keyed"]);
    assert!(output.status.success(), "{output:?}");
    let records = consume(&kfake.bootstrap, "keyed");
    assert_eq!(records.len() as u64, KEYS);
    for record in records {
        assert_eq!(record.partition, kafka_partition(&record.key.unwrap()));
    }
}

fn kafka_partition(key: &[u8]) -> u32 {
    logdrive::internals::testing::outputs::kafka::murmur2::partition_of(
        key,
        PARTITIONS.try_into().unwrap(),
    )
}
