//! `logdrive cat` and `verify` read from Apache Kafka what librdkafka's consumer reads.

use std::fs::{self, File};
use std::ops::Range;
use std::process::Command;

use logdrive::{Client, Severity};
use serde_json::Value;

use crate::kafka::chaos::{DEADLINE, open, wait_until};
use crate::kafka::peers::{Consumed, LONG_SESSION, Peer, consume};
use crate::support;
use crate::support::process::Running;

const KEYS: u64 = 40;

/// Checks both commands on a topic that has lost nothing, and holds the `consumed` records.
pub fn check(url: &str, consumed: &[Consumed]) {
    let output = support::logdrive(&["cat", url, "--format", "json"]);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && stderr.is_empty(), "{stderr}");
    assert_same(&String::from_utf8(output.stdout).unwrap(), consumed);
    let found = verify(url, &[]);
    // Without `watermarks.topic`, only the tail is unknown.
    let is_whole = matches!(found["verdict"].as_str(), Some("complete" | "unknown" | "lost"));
    assert!(is_whole && found["records"] == consumed.len(), "{found}");
}

fn verify(url: &str, arguments: &[&str]) -> Value {
    let output = support::logdrive(&[&["verify", url, "--json"], arguments].concat());
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

fn assert_same(json: &str, consumed: &[Consumed]) {
    let mut printed = Vec::new();
    for line in json.lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        printed.push(Consumed {
            partition: record["partition"].as_u64().unwrap() as u32,
            offset: record["offset"].as_u64().unwrap(),
            key: record["key"].as_str().map(Vec::from),
            value: record["value"].as_str().unwrap().into(),
        });
    }
    printed.sort_by_key(|record| (record.partition, record.offset));
    assert!(printed == consumed, "{} printed, {} consumed", printed.len(), consumed.len());
}

/// Every seventh record has a key of its own, and so survives compaction.
fn log_keyed(client: &Client, numbers: Range<u64>) {
    for number in numbers {
        let key = if number % 7 == 0 { KEYS + number } else { number % KEYS };
        client.log_keyed(Severity::Info, key.to_string(), number.to_string(), &[]).unwrap();
    }
    client.flush(DEADLINE).unwrap();
}

#[test]
fn a_topic_is_read_while_its_brokers_are_killed() {
    let mut kafka = Peer::kafka("kafka-4", 3, &[]);
    kafka.execute("create killed 6 3");
    let dir = tempfile::tempdir().unwrap();
    let url = format!(
        "kafka://{}/killed?request.timeout=45s&acknowledgement.deadline=45s",
        kafka.bootstrap
    );
    let followed = dir.path().join("followed");
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["cat", &url, "--follow", "--format", "json"]);
    let _follower = Running::start(command.stdout(File::create(&followed).unwrap()));
    let client = open(&kafka.bootstrap, "killed", dir.path());
    for broker in 1..=3 {
        for _ in 0..2_000 {
            client.log(Severity::Info, "no key").unwrap();
        }
        log_keyed(&client, 0..2_000);
        let consumed = consume(&kafka.bootstrap, "killed");
        assert_eq!(consumed.len(), 4_000 * broker);
        kafka.execute(&format!("kill {broker}"));
        check(&url, &consumed);
        assert_eq!(verify(&url, &["--since", "1h"])["verdict"], "unknown");
        kafka.execute(&format!("start {broker}"));
        kafka.execute("await killed 3");
    }
    log_keyed(&client, 0..1);
    client.close(DEADLINE).unwrap();
    let read = || fs::read_to_string(&followed).unwrap();
    wait_until(|| read().matches('\n').count() > 12_000);
    assert_same(&read(), &consume(&kafka.bootstrap, "killed"));
}

#[test]
fn only_a_real_loss_causes_an_alarm() {
    let cleaner = [
        "log.cleaner.enable=true",
        "log.cleaner.backoff.ms=200",
        "log.cleaner.dedupe.buffer.size=4000000",
        LONG_SESSION,
    ];
    let mut kafka = Peer::kafka("kafka-4", 1, &cleaner);
    for (topic, settings) in [
        ("appended", "message.timestamp.type=LogAppendTime"),
        ("recompressed", "compression.type=zstd"),
        ("deleted", ""),
        ("compacted", "cleanup.policy=compact segment.ms=100 min.cleanable.dirty.ratio=0"),
    ] {
        kafka.execute(&format!("create {topic} 3 1 {settings}"));
        let dir = tempfile::tempdir().unwrap();
        let client = open(&kafka.bootstrap, topic, dir.path());
        log_keyed(&client, 0..3_000);
        if topic == "deleted" {
            kafka.execute("truncate deleted");
        } else if topic == "compacted" {
            // Only a further record closes a segment.
            wait_until(|| {
                log_keyed(&client, 0..KEYS);
                consume(&kafka.bootstrap, topic).len() < 1_000
            });
            kafka.execute("config compacted cleanup.policy=delete");
        }
        log_keyed(&client, 3_000..3_100);
        client.close(DEADLINE).unwrap();
        check(&format!("kafka://{}/{topic}", kafka.bootstrap), &consume(&kafka.bootstrap, topic));
    }
    check_recreated_topic(&mut kafka);
    let output = support::logdrive(&["cat", &format!("kafka://{}/typo", kafka.bootstrap)]);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    // This would fail if reading had created it.
    kafka.execute("create typo 1 1");
}

/// A topic that is recreated loses acknowledged records, and its offsets do not show that.
fn check_recreated_topic(kafka: &mut Peer) {
    kafka.execute("create recreated 3 1");
    let dir = tempfile::tempdir().unwrap();
    let client = open(&kafka.bootstrap, "recreated", dir.path());
    log_keyed(&client, 0..399);
    kafka.execute("delete recreated");
    // The client creates it again.
    log_keyed(&client, 399..1_000);
    client.close(DEADLINE).unwrap();
    assert_eq!(consume(&kafka.bootstrap, "recreated").len(), 601);
    let found = verify(&format!("kafka://{}/recreated", kafka.bootstrap), &["--since", "1h"]);
    assert!(found["verdict"] == "incomplete" && found["missing"] == 399, "{found}");
}
