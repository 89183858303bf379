//! Races in which a producer could lose, duplicate or misdirect records, against real brokers.

use std::ops::Range;
use std::path::Path;
use std::sync::mpsc;
use std::thread::sleep;
use std::time::Duration;

use logdrive::{Client, Severity};

use crate::kafka::interceptor::{Fault, Interceptor};
use crate::kafka::peers::{LONG_SESSION, Peer, consume};
use crate::kafka::records::{Arrived, text};
use crate::support::wait;
use crate::support::wait::TIMEOUT;

const WRITER: &str = "app";
/// Time in which a client sends a sealed batch, unless it holds the batch back.
const CHANCE_TO_SEND: Duration = Duration::from_millis(300);

fn open(proxy: &Interceptor, topic: &str, dir: &Path, options: &str) -> Client {
    let (hosts, dir) = (&proxy.bootstrap, dir.display());
    let url = format!("kafka://{hosts}/{topic}?name=app&ring.dir={dir}&backoff.max=200ms{options}");
    Client::open(&url).unwrap()
}

fn log(client: &Client, numbers: Range<u64>) {
    for number in numbers {
        client.log_keyed(Severity::Info, "key", text(WRITER, number), &[]).unwrap();
    }
}

/// Seals a batch, whether or not it can be delivered yet.
fn log_batch(client: &Client, numbers: Range<u64>) {
    let sealed = client.stats().bytes_sealed;
    log(client, numbers);
    wait::until("a batch is sealed", || client.stats().bytes_sealed > sealed);
    let _pending = client.flush(CHANCE_TO_SEND);
}

fn deliver(client: &Client, numbers: Range<u64>) {
    log(client, numbers);
    assert!(client.flush(TIMEOUT).is_ok(), "{:?}", client.stats());
}

#[test]
fn a_refused_batch_is_not_lost_when_the_broker_has_expired_the_producer() {
    let expiry = ["producer.id.expiration.ms=2000", "producer.id.expiration.check.interval.ms=100"];
    let mut kafka = Peer::kafka("kafka-4", 1, &expiry);
    kafka.execute("create idle 1 1");
    let (proxy, dir) = (Interceptor::start(&kafka.bootstrap), tempfile::tempdir().unwrap());
    let client = open(&proxy, "idle", dir.path(), "");
    deliver(&client, 0..10);
    kafka.execute("expired idle");

    let (release, signal) = mpsc::channel();
    proxy.inject(Fault::Refuse(signal));
    log(&client, 10..20);
    proxy.await_fault();
    // If this one is sent now, the broker takes it despite the gap.
    log_batch(&client, 20..30);
    release.send(()).unwrap();

    assert_eq!(client.close(TIMEOUT).unwrap().sender.delivered, 30);
    // The order is not promised here.
    let (_, numbers) = Arrived::new(&consume(&kafka.bootstrap, "idle")).numbers(WRITER);
    assert_eq!(numbers, Vec::from_iter(0..30));
}

#[test]
fn a_batch_in_flight_to_a_hung_leader_is_not_overtaken() {
    let mut kafka = Peer::kafka("kafka-4", 2, &[LONG_SESSION]);
    kafka.execute("create hung 1 2");
    kafka.execute("move hung 1 2");
    let (proxy, dir) = (Interceptor::start(&kafka.bootstrap), tempfile::tempdir().unwrap());
    let options = "&metadata.age_max=1s&acknowledgement.deadline=60s&tcp.user_timeout=60s";
    let client = open(&proxy, "hung", dir.path(), options);
    deliver(&client, 0..10);

    proxy.inject(Fault::LoseResponse);
    log(&client, 10..20);
    proxy.await_fault();
    kafka.execute("move hung 2 1");
    proxy.await_metadata();
    // More batches than a broker remembers.
    for batch in 2..12 {
        log_batch(&client, batch * 10..batch * 10 + 10);
    }
    proxy.cut(false);

    client.close(TIMEOUT).unwrap();
    Arrived::new(&consume(&kafka.bootstrap, "hung")).check(WRITER, 120);
}

#[test]
fn a_stored_batch_whose_retry_fails_validation_is_duplicated_only_if_it_is_too_large() {
    let mut kafka = Peer::kafka("kafka-4", 1, &[]);
    let mut violations = Vec::new();
    let limits =
        [("size", "max.message.bytes=8000"), ("age", "message.timestamp.before.max.ms=3000")];
    for ((name, limit), restarts) in limits.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let topic = format!("{name}-{}", if restarts { "restarted" } else { "running" });
        kafka.execute(&format!("create {topic} 1 1"));
        let (proxy, dir) = (Interceptor::start(&kafka.bootstrap), tempfile::tempdir().unwrap());
        let mut client = open(&proxy, &topic, dir.path(), "&codec=none");
        deliver(&client, 0..10);

        // Batches that wait together are merged.
        proxy.cut(true);
        for batch in 0..4 {
            log_batch(&client, 10 + batch * 50..60 + batch * 50);
        }
        proxy.inject(Fault::LoseResponse);
        proxy.cut(false);
        proxy.await_fault();
        proxy.cut(true);
        kafka.execute(&format!("config {topic} {limit}"));
        if name == "age" {
            // The broker has the same clock, so this makes every record older than the limit.
            sleep(Duration::from_secs(3));
        }
        if restarts {
            client.close(Duration::ZERO).unwrap_err();
            client = open(&proxy, &topic, dir.path(), "&codec=none");
        }
        proxy.cut(false);

        wait::until("the spools are empty", || {
            let stats = client.stats().sender;
            stats.adoption_done && stats.stored == 0
        });
        client.flush(TIMEOUT).unwrap();
        let mut consumed = consume(&kafka.bootstrap, &topic);
        if name == "size" {
            // The broker acknowledges neither the whole batch nor its parts under their numbers.
            assert!((211..=410).contains(&consumed.len()), "{topic}: {}", consumed.len());
            let mut seen = std::collections::BTreeSet::new();
            consumed.retain(|record| seen.insert(record.value.clone()));
        }
        let violation = Arrived::new(&consumed).violation(WRITER, 210);
        violations.extend(violation.map(|violation| format!("{topic}: {violation}")));
    }
    assert!(violations.is_empty(), "{violations:?}");
}

#[test]
fn nothing_goes_to_another_cluster_behind_an_advertised_address() {
    let mut own = Peer::kafka("kafka-4", 1, &[]);
    let mut foreign = Peer::kafka("kafka-4", 1, &["test.cluster=2"]);
    own.execute("create shop 1 1");
    let (proxy, dir) = (Interceptor::start(&own.bootstrap), tempfile::tempdir().unwrap());
    let client = open(&proxy, "shop", dir.path(), "");
    deliver(&client, 0..10);

    proxy.misroute(&foreign.bootstrap);
    log(&client, 10..20);
    proxy.await_fault();
    deliver(&client, 20..30);

    Arrived::new(&consume(&own.bootstrap, "shop")).check(WRITER, 30);
    assert_eq!(foreign.execute("partitions shop"), "0", "the topic was created there");
}

#[test]
fn a_connection_to_the_wrong_broker_is_replaced() {
    let mut kafka = Peer::kafka("kafka-4", 2, &[LONG_SESSION]);
    kafka.execute("create routed 1 2");
    kafka.execute("move routed 1 2");
    let (proxy, dir) = (Interceptor::start(&kafka.bootstrap), tempfile::tempdir().unwrap());
    let client = open(&proxy, "routed", dir.path(), "");
    deliver(&client, 0..10);

    proxy.misroute(kafka.bootstrap.split(',').nth(1).unwrap());
    log(&client, 10..20);
    proxy.await_fault();
    deliver(&client, 20..30);

    Arrived::new(&consume(&kafka.bootstrap, "routed")).check(WRITER, 30);
}
