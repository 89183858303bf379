//! Relays: chains, a next hop that is down or rejects batches, and `kill -9` of the relay.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use logdrive::internals::testing::batch::Codec;
use logdrive::receiver::{Acknowledge, Forward, Options, Receiver};
use logdrive::{Config, Severity};

use crate::support::random::Random;
use crate::support::scripted::{
    INVALID_RECORD, KAFKA_STORAGE_ERROR, MESSAGE_TOO_LARGE, MISSING_TOPIC, REQUEST_TIMED_OUT,
    ScriptedReceiver,
};
use crate::support::test_env::{TestEnv, assert_same_lines, cat_lines, verify};
use crate::support::{BatchSpec, Client, ReceiverProcess, process, reserved_address, wait};

/// Options that make producers block instead of dropping records.
const BLOCKING_OPTIONS: &str = "batch.bytes=8KiB&linger=2ms&ring.full=block&ring.full_deadline=1m\
                       &spool.full=block&acknowledgement.deadline=3s";
const SHORT: Duration = Duration::from_millis(300);

struct Chain {
    env: TestEnv,
    last: std::net::SocketAddr,
    relay: std::net::SocketAddr,
}

impl Chain {
    fn new() -> Self {
        let (last, relay) = (reserved_address(), reserved_address());
        Self { env: TestEnv::new(), last, relay }
    }

    fn dir(&self) -> PathBuf {
        self.env.receiver_dir(0)
    }

    fn start_last(&self) -> ReceiverProcess {
        ReceiverProcess::start_at(self.last, &self.dir(), &[])
    }

    fn start_relay(&self, arguments: &[&str]) -> ReceiverProcess {
        self.start_relay_with("backoff.max=200ms", arguments)
    }

    fn start_relay_with(&self, options: &str, arguments: &[&str]) -> ReceiverProcess {
        self.start_relay_to(&format!("receivers://{}?{options}", self.last), arguments)
    }

    fn start_relay_to(&self, next: &str, arguments: &[&str]) -> ReceiverProcess {
        let rings = self.env.file("relay-rings");
        let next = format!("{next}&backoff.min=5ms&ring.dir={}", rings.display());
        let arguments = [&["--forward", &next], arguments].concat();
        ReceiverProcess::start_at(self.relay, &self.env.file("relay"), &arguments)
    }
}

fn line(number: u64) -> String {
    format!("{number} through the relay {:x}", Random::new(number).next())
}

fn expected(count: u64) -> Vec<Vec<u8>> {
    (0..count).map(|number| line(number).into_bytes()).collect()
}

#[test]
fn a_record_is_acknowledged_when_the_next_hop_has_it() {
    let chain = Chain::new();
    let relay = chain.start_relay(&[]);
    let client = chain.env.client(&[chain.relay], BLOCKING_OPTIONS);
    for number in 0..1000 {
        client.log(Severity::Info, line(number)).unwrap();
    }
    assert!(client.flush(SHORT).is_err(), "acknowledged by a relay whose next hop is away");
    assert_eq!(client.stats().sender.delivered, 0);
    let _last = chain.start_last();
    client.flush(wait::TIMEOUT).unwrap();
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!((stats.sender.delivered, stats.dropped_total()), (1000, 0));
    verify(&[chain.dir()]);
    assert_same_lines(&cat_lines(&[chain.dir()]), &expected(1000));
    // With nothing pending, the relay stops before its deadline and removes its slot.
    let (code, summary) = relay.terminate();
    assert_eq!(code, Some(0), "{summary}");
    assert!(summary.contains("forwarded 1000, waiting 0, given up 0"), "{summary}");
    let remaining = chain.env.slots(&chain.env.file("relay"));
    assert!(remaining.is_empty(), "{remaining:?}");
}

/// Otherwise connections would accumulate as producers retry during a long outage.
#[test]
fn relay_closes_connection_of_a_client_that_disconnects_before_its_response() {
    let chain = Chain::new();
    let config = Config::from_url(&chain.env.url(&[chain.last], "")).unwrap();
    let forward = Forward { config, acknowledge: Acknowledge::Delivered };
    let options = Options::new(chain.relay, chain.env.file("relay"));
    let (reports, reported) = mpsc::sync_channel(9);
    let options = Options { forward: Some(forward), reports: Some(reports), ..options };
    let relay = Receiver::start(options).unwrap();
    let mut client = Client::connect(chain.relay);
    client.send("lines", &BatchSpec::of(0, 1).batch(), 1).unwrap();
    drop(client);
    wait::until("its batch is taken and its connection closed", || {
        let stats = relay.stats();
        (stats.batches, stats.connections_open) == (1, 0)
    });
    let text = reported.recv_timeout(wait::TIMEOUT).unwrap();
    assert!(text.contains("cannot forward to the next hop, 1 records waiting"), "{text}");
    assert!(text.contains(&format!("{} (Connection refused", chain.last)), "{text}");
    let _last = chain.start_last();
    wait::until("the batch goes on", || cat_lines(&[chain.dir()]).len() == 1);
}

#[test]
fn a_relay_to_itself_does_not_start() {
    let chain = Chain::new();
    let config = Config::from_url(&chain.env.url(&[chain.relay], "")).unwrap();
    let forward = Some(Forward { config, acknowledge: Acknowledge::Delivered });
    let options = Options::new(chain.relay, chain.env.file("relay"));
    let refused = Receiver::start(Options { forward, ..options }).err().unwrap().to_string();
    assert!(refused.contains("that is this receiver"), "{refused}");
}

#[test]
fn stored_acknowledgements_work_while_the_next_hop_is_down() {
    let chain = Chain::new();
    let relay = chain.start_relay(&["--forward-ack", "stored"]);
    let client = chain.env.client(&[chain.relay], BLOCKING_OPTIONS);
    for number in 0..1000 {
        client.log(Severity::Info, line(number)).unwrap();
    }
    client.flush(wait::TIMEOUT).unwrap();
    client.close(wait::TIMEOUT).unwrap();
    // The next relay in the same directory delivers the stored records.
    relay.kill();
    let _last = chain.start_last();
    let _relay = chain.start_relay(&["--forward-ack", "stored"]);
    wait::until("all of it is forwarded", || cat_lines(&[chain.dir()]).len() == 1000);
    verify(&[chain.dir()]);
    assert_same_lines(&cat_lines(&[chain.dir()]), &expected(1000));
}

/// The quota applies to the name, so it includes orphaned spools.
#[test]
fn orphaned_relay_spool_counts_against_the_quota() {
    const QUOTA: &str = "spool.bytes_max=32MiB";
    let chain = Chain::new();
    let mut producer_id = 0;
    let mut taken_until_refused = || {
        let relay = chain.start_relay_with(QUOTA, &["--forward-ack", "stored"]);
        let mut client = Client::connect(chain.relay);
        let before = producer_id;
        loop {
            producer_id += 1;
            let batch = BatchSpec { producer_id, ..BatchSpec::of(0, 2_000) }.batch();
            if client.produce("lines", &batch).unwrap().0 != 0 {
                relay.kill();
                return producer_id - before;
            }
        }
    };
    // Two segments are allowed in any case.
    let (first, second) = (taken_until_refused(), taken_until_refused());
    assert!(first > 200 && second < first / 2, "{first} batches, then {second}");
}

/// The relay is killed at random moments under load. Readers remove the resulting duplicates.
#[test]
fn a_relay_that_is_killed_loses_nothing() {
    const KILLS: usize = 8;
    let chain = Chain::new();
    let mut random = Random::seeded("a_relay_that_is_killed_loses_nothing");
    let _last = chain.start_last();
    let mut relay = chain.start_relay(&[]);
    let client = chain.env.client(&[chain.relay], BLOCKING_OPTIONS);
    let mut count = 0;
    for _ in 0..KILLS {
        let until = client.stats().sender.delivered + 1 + random.below(3_000);
        wait::until("more records are delivered", || {
            for _ in 0..200 {
                client.log(Severity::Info, line(count)).unwrap();
                count += 1;
            }
            client.stats().sender.delivered >= until
        });
        relay.kill();
        relay = chain.start_relay(&[]);
    }
    client.flush(wait::TIMEOUT).unwrap();
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!((stats.accepted, stats.sender.delivered), (count, count));
    // The last relay delivers the orphaned spools, possibly with duplicates.
    wait::until("nothing is left in the relay's spool", || {
        chain.env.slots(&chain.env.file("relay")).len() == 1
    });
    println!("{}", verify(&[chain.dir()]));
    assert_same_lines(&cat_lines(&[chain.dir()]), &expected(count));
}

#[test]
fn duplicate_batch_is_forwarded_once() {
    let chain = Chain::new();
    let _last = chain.start_last();
    let _relay = chain.start_relay(&[]);
    let mut client = Client::connect(chain.relay);
    let spec = BatchSpec { codec: Codec::Lz4, ..BatchSpec::of(0, 10) };
    for _ in 0..3 {
        assert_eq!(client.produce("lines", &spec.batch()).unwrap().0, 0);
    }
    assert_eq!(client.produce("lines", &BatchSpec::of(10, 5).batch()).unwrap().0, 0);
    let report = verify(&[chain.dir()]);
    assert!(
        report.contains("\"duplicates\": 0") || report.contains("\"duplicates\":0"),
        "{report}"
    );
    let lines: Vec<Vec<u8>> = (0..15).map(|n| spec.value(n).into_bytes()).collect();
    assert_same_lines(&cat_lines(&[chain.dir()]), &lines);
}

#[test]
fn relays_may_be_chained() {
    let chain = Chain::new();
    let _last = chain.start_last();
    let _second = chain.start_relay(&[]);
    let first = reserved_address();
    let next = format!(
        "receivers://{}/?ring.dir={}",
        chain.relay,
        chain.env.file("first-rings").display()
    );
    let _first = ReceiverProcess::start_at(
        first,
        &chain.env.file("first"),
        &["--forward", next.replace("/?", "?").as_str()],
    );
    let client = chain.env.client(&[first], BLOCKING_OPTIONS);
    for number in 0..5000 {
        client.log(Severity::Info, line(number)).unwrap();
    }
    client.close(wait::TIMEOUT).unwrap();
    verify(&[chain.dir()]);
    assert_same_lines(&cat_lines(&[chain.dir()]), &expected(5000));
}

/// A response cannot report partial delivery, so the producer must split the batch.
#[test]
fn next_hop_rejection_rejects_the_whole_batch() {
    let mut chain = Chain::new();
    let last = ScriptedReceiver::start(&[INVALID_RECORD, INVALID_RECORD], 0);
    chain.last = last.address;
    let relay = chain.start_relay(&[]);
    let mut client = Client::connect(chain.relay);
    // Rejected batches are not cached, because the producer reuses their sequences.
    for attempts in 1..=2 {
        let (code, _) = client.produce("lines", &BatchSpec::of(0, 10).batch()).unwrap();
        assert_eq!((code, last.seen().len()), (INVALID_RECORD, attempts));
    }
    for (first_record, record_count) in [(0, 5), (5, 5)] {
        let part = BatchSpec { producer_id: 2, ..BatchSpec::of(first_record, record_count) };
        assert_eq!(client.produce("lines", &part.batch()).unwrap().0, 0);
    }
    let lines: Vec<Vec<u8>> = (0..10).map(|n| BatchSpec::of(0, 10).value(n).into_bytes()).collect();
    assert_same_lines(&last.stored(), &lines);
    let (_, summary) = relay.terminate();
    assert!(summary.contains("forwarded 10, waiting 0, given up 20"), "{summary}");
}

/// One rejection does not reveal the limit, so the relay tries a smaller batch without splitting.
#[test]
fn batch_smaller_than_an_oversized_one_is_forwarded_unsplit() {
    let mut chain = Chain::new();
    let last = ScriptedReceiver::start(&[MESSAGE_TOO_LARGE], 0);
    chain.last = last.address;
    let _relay = chain.start_relay(&[]);
    let mut client = Client::connect(chain.relay);
    let (code, _) = client.produce("lines", &BatchSpec::of(0, 100).batch()).unwrap();
    assert_eq!((code, last.seen().len()), (MESSAGE_TOO_LARGE, 1));
    let smaller = BatchSpec { producer_id: 2, ..BatchSpec::of(0, 80) };
    assert_eq!(client.produce("lines", &smaller.batch()).unwrap().0, 0);
    assert_eq!(last.seen().len(), 2, "forwarded in one request");
    let lines: Vec<Vec<u8>> = (0..80).map(|n| smaller.value(n).into_bytes()).collect();
    assert_same_lines(&last.stored(), &lines);
}

/// Only the producer whose topic is missing waits.
#[test]
fn blocked_topic_does_not_delay_other_producers() {
    let mut chain = Chain::new();
    let last = ScriptedReceiver::start(&[], 0);
    chain.last = last.address;
    let relay = chain.start_relay_to(&format!("kafka://{}/any?lanes=1", chain.last), &[]);
    let (mut first, mut second) = (Client::connect(chain.relay), Client::connect(chain.relay));
    let stuck = BatchSpec { instance: 2, producer_id: 2, ..BatchSpec::of(0, 10) };
    first.send(MISSING_TOPIC, &stuck.batch(), 1).unwrap();
    let text = stuck.value(4).into_bytes();
    wait::until("the batch is in the relay's spool", || is_below(&chain.env.file("relay"), &text));
    for first_record in [0, 10, 20] {
        let batch = BatchSpec::of(first_record, 10).batch();
        assert_eq!(second.produce("lines", &batch).unwrap().0, 0);
    }
    let lines: Vec<Vec<u8>> = (0..30).map(|n| BatchSpec::of(0, 30).value(n).into_bytes()).collect();
    assert_same_lines(&last.stored(), &lines);
    first.stream.set_nonblocking(true).unwrap();
    assert!(first.receive().is_err(), "the blocked batch has no response");
    relay.kill();
}

/// The producer already has its acknowledgement, so the relay delivers the valid records and counts
/// the rest.
#[test]
fn relay_splits_rejected_batches_with_stored_acknowledgements() {
    let mut chain = Chain::new();
    let last = ScriptedReceiver::start(&[], 0);
    last.refuse(BatchSpec::of(0, 10).value(5).as_bytes());
    chain.last = last.address;
    let relay = chain.start_relay(&["--forward-ack", "stored"]);
    let mut client = Client::connect(chain.relay);
    assert_eq!(client.produce("lines", &BatchSpec::of(0, 10).batch()).unwrap().0, 0);
    wait::until("nine records are forwarded", || last.stored().len() == 9);
    let lines: Vec<Vec<u8>> =
        (0..10).filter(|n| *n != 5).map(|n| BatchSpec::of(0, 10).value(n).into_bytes()).collect();
    let mut stored = last.stored();
    stored.sort();
    assert_same_lines(&stored, &lines);
    let (_, summary) = relay.terminate();
    assert!(summary.contains("forwarded 9, waiting 0, given up 1"), "{summary}");
}

/// Reads the files below `dir`, and skips those that are deleted meanwhile.
fn files_below(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let Ok(entries) = std::fs::read_dir(dir) else { return Vec::new() };
    let mut files = Vec::new();
    for path in entries.map_while(Result::ok).map(|entry| entry.path()) {
        if path.is_dir() {
            files.extend(files_below(&path));
        } else if let Ok(bytes) = std::fs::read(&path) {
            files.push((path, bytes));
        }
    }
    files
}

fn position_in(bytes: &[u8], text: &[u8]) -> Option<usize> {
    bytes.windows(text.len()).position(|window| window == text)
}

fn is_below(dir: &Path, text: &[u8]) -> bool {
    files_below(dir).iter().any(|(_, bytes)| position_in(bytes, text).is_some())
}

/// Corrupts `text` in each file below `dir`. Returns whether any file contained it.
fn damage(dir: &Path, text: &[u8]) -> bool {
    let mut is_found = false;
    for (path, bytes) in files_below(dir) {
        if let Some(at) = position_in(&bytes, text) {
            let file = File::options().write(true).open(&path).unwrap();
            file.write_all_at(b"X", at as u64).unwrap();
            is_found = true;
        }
    }
    is_found
}

/// The producer resends the batch, and the relay must not treat it as a duplicate.
#[test]
fn batch_corrupted_in_the_relay_spool_is_accepted_again() {
    let chain = Chain::new();
    let _relay = chain.start_relay(&[]);
    let mut client = Client::connect(chain.relay);
    let spec = BatchSpec::of(0, 10);
    let text = spec.value(4).into_bytes();
    client.send("lines", &spec.batch(), 1).unwrap();
    wait::until("the batch is in the relay's spool, and corrupted there", || {
        damage(&chain.env.file("relay"), &text)
    });
    let _last = chain.start_last();
    let (_, code, _) = client.receive().unwrap();
    assert_eq!(code, KAFKA_STORAGE_ERROR);
    assert_eq!(client.produce("lines", &spec.batch()).unwrap().0, 0);
    let lines: Vec<Vec<u8>> = (0..10).map(|n| spec.value(n).into_bytes()).collect();
    assert_same_lines(&cat_lines(&[chain.dir()]), &lines);
    verify(&[chain.dir()]);
}

/// Returns a third-party batch, which has no logdrive identity and cannot be split.
fn foreign(spec: BatchSpec) -> Vec<u8> {
    let mut batch = spec.batch();
    let name = b"logdrive.id";
    let at = batch.windows(name.len()).position(|window| window == name).unwrap();
    batch[at] = b'L';
    // The checksum covers the bytes after it.
    let crc = logdrive::internals::bindings::checksum::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

/// The learned size limit is only an estimate, so a batch that cannot be split is still sent.
#[test]
fn unsplittable_batch_is_forwarded_whole_with_stored_acknowledgements() {
    let mut chain = Chain::new();
    let last = ScriptedReceiver::start(&[MESSAGE_TOO_LARGE], 0);
    chain.last = last.address;
    let relay = chain.start_relay(&["--forward-ack", "stored"]);
    let mut client = Client::connect(chain.relay);
    // The batch is rejected and then accepted in two parts, which halves the size limit.
    assert_eq!(client.produce("lines", &BatchSpec::of(0, 100).batch()).unwrap().0, 0);
    wait::until("both parts are forwarded", || last.stored().len() == 100);
    let smaller = BatchSpec { producer_id: 2, ..BatchSpec::of(0, 80) };
    assert_eq!(client.produce("lines", &foreign(smaller)).unwrap().0, 0);
    wait::until("what is smaller is forwarded too", || last.stored().len() == 180);
    let lines: Vec<Vec<u8>> = (0..80).map(|n| smaller.value(n).into_bytes()).collect();
    assert_same_lines(&last.stored()[100..], &lines);
    assert_eq!(last.seen().len(), 4, "in one piece");
    let (_, summary) = relay.terminate();
    assert!(summary.contains("forwarded 180, waiting 0, given up 0"), "{summary}");
}

/// A dead relay's losses cannot be reported to any producer, so they must not keep its slot.
#[test]
fn orphaned_relay_slot_with_losses_is_removed_after_delivery() {
    let mut chain = Chain::new();
    let last = ScriptedReceiver::start(&[INVALID_RECORD], REQUEST_TIMED_OUT);
    chain.last = last.address;
    let relay = chain.start_relay(&["--forward-ack", "stored"]);
    let mut client = Client::connect(chain.relay);
    assert_eq!(client.produce("lines", &foreign(BatchSpec::of(0, 10))).unwrap().0, 0);
    let next = BatchSpec { producer_id: 2, ..BatchSpec::of(0, 10) };
    assert_eq!(client.produce("lines", &next.batch()).unwrap().0, 0);
    wait::until("the next batch waits", || {
        last.seen().iter().any(|seen| seen.code == REQUEST_TIMED_OUT)
    });
    relay.kill();
    let moved = format!("adoption.former_hosts={}", chain.last);
    chain.last = reserved_address();
    let _last = chain.start_last();
    let _adopter = chain.start_relay_with(&moved, &["--forward-ack", "stored"]);
    wait::until("the rest is forwarded", || cat_lines(&[chain.dir()]).len() == 10);
    let is_slot = |path: &PathBuf| !path.ends_with("dead-letters");
    let slots = || chain.env.slots(&chain.env.file("relay")).into_iter().filter(is_slot).count();
    wait::until("the adopter's slot is the only one", || slots() == 1);
}

/// The invalid record cannot be isolated, so the whole batch becomes a dead letter.
#[test]
fn rejected_unsplittable_batch_becomes_a_dead_letter() {
    let mut chain = Chain::new();
    let last = ScriptedReceiver::start(&[INVALID_RECORD], 0);
    chain.last = last.address;
    let relay = chain.start_relay(&["--forward-ack", "stored"]);
    let mut client = Client::connect(chain.relay);
    let spec = BatchSpec::of(0, 10);
    assert_eq!(client.produce("lines", &foreign(spec)).unwrap().0, 0);
    wait::until("it was refused", || !last.seen().is_empty());
    let (_, summary) = relay.terminate();
    assert!(summary.contains("forwarded 0, waiting 0, given up 10"), "{summary}");
    let names = std::fs::read_dir(chain.env.file("relay")).unwrap().flatten();
    let letters = names.map(|name| name.path().join("dead-letters")).find(|dir| dir.is_dir());
    let instance = std::fs::read_dir(letters.unwrap()).unwrap().flatten().next().unwrap().path();
    let lines: Vec<Vec<u8>> = (0..10).map(|n| spec.value(n).into_bytes()).collect();
    assert_same_lines(&cat_lines(&[instance]), &lines);
}

const STORED: [&str; 2] = ["--forward-ack", "stored"];

/// Has the relay acknowledge a batch, and returns the text of one of its records.
fn store_batch(chain: &Chain, producer_id: i64) -> Vec<u8> {
    let spec = BatchSpec { producer_id, instance: producer_id as u8, ..BatchSpec::of(0, 10) };
    assert_eq!(Client::connect(chain.relay).produce("lines", &spec.batch()).unwrap().0, 0);
    spec.value(4).into_bytes()
}

#[test]
fn a_relay_recreates_its_deleted_spool() {
    let chain = Chain::new();
    let dir = chain.env.file("relay");
    let mut relay = chain.start_relay_with("spool.sync=batch", &STORED);
    let text = store_batch(&chain, 1);

    std::fs::rename(&dir, chain.env.file("moved")).unwrap();
    relay.await_warning("was removed or moved away");
    let is_segment = |path: &Path| path.extension().is_some_and(|it| it == "seg");
    wait::until("the batch is in a segment again", || {
        let files = files_below(&dir);
        files.iter().any(|(path, bytes)| is_segment(path) && position_in(bytes, &text).is_some())
    });
    store_batch(&chain, 2);
    relay.kill();

    let _last = chain.start_last();
    let _successor = chain.start_relay(&STORED);
    wait::until("both batches are forwarded", || cat_lines(&[chain.dir()]).len() == 20);
}

#[test]
fn a_relay_acknowledges_nothing_while_it_cannot_recreate_its_spool() {
    let chain = Chain::new();
    let dir = chain.env.file("relay");
    let mut relay = chain.start_relay(&STORED);
    store_batch(&chain, 1);

    // A file in its place keeps even root from creating the directory.
    process::signal(relay.id(), "STOP");
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::write(&dir, "").unwrap();
    process::signal(relay.id(), "CONT");
    relay.await_warning("cannot write the spool");

    let batch = BatchSpec { producer_id: 2, ..BatchSpec::of(0, 10) }.batch();
    let (code, _) = Client::connect(chain.relay).produce("lines", &batch).unwrap();
    assert_eq!(code, KAFKA_STORAGE_ERROR);
}

#[test]
fn a_relay_warns_of_a_backlog_for_its_former_next_hop() {
    let mut chain = Chain::new();
    let relay = chain.start_relay(&STORED);
    store_batch(&chain, 1);
    relay.kill();

    let former = std::mem::replace(&mut chain.last, reserved_address());
    let warning = format!(
        "left 10 records in the spool for receivers://{former}, which this run does not deliver; to"
    );
    chain.start_relay(&STORED).await_warning(&warning);
}

#[test]
fn a_relay_warns_of_acknowledged_records_that_are_damaged() {
    let chain = Chain::new();
    let mut relay = chain.start_relay(&STORED);
    let text = store_batch(&chain, 1);
    assert!(damage(&chain.env.file("relay"), &text));

    let _last = chain.start_last();
    relay.await_warning("10 records");
}
