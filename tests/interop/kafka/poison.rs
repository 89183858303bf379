//! Batches rejected for their contents or size. The bad records become dead letters and the rest
//! arrive once and in order, even if the application is killed during bisection.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use logdrive::{Client, Config, Severity};

use crate::kafka::chaos::{DEADLINE, wait_until};
use crate::kafka::peers::{Peer, consume};
use crate::kafka::records::{Arrived, text};
use crate::support::scale::scaled;

const POISON: &str = "POISON";
/// The interval between bad records.
const POISON_INTERVAL: u64 = 41;

fn open(bootstrap: &str, topic: &str, dir: &Path, options: &[(&str, &str)]) -> Client {
    let mut config = Config::new();
    config.set("url", &format!("kafka://{bootstrap}/{topic}")).unwrap();
    config.set("name", "poison").unwrap();
    config.set("ring.dir", dir.join("ring").to_str().unwrap()).unwrap();
    config.set("spool.dir", dir.join("spool").to_str().unwrap()).unwrap();
    for (name, value) in options {
        config.set(name, value).unwrap();
    }
    Client::start(&config).unwrap()
}

fn is_poison(number: u64) -> bool {
    number % POISON_INTERVAL == 7
}

/// Returns the text of a record. Bad records have their own writer name.
fn line(number: u64) -> String {
    text(if is_poison(number) { POISON } else { "good" }, number)
}

/// The bodies among the dead letters of all instances, each once.
fn dead_letters(dir: &Path) -> BTreeSet<String> {
    let root = dir.join("spool/poison/dead-letters");
    let instances = std::fs::read_dir(root).into_iter().flatten().flatten();
    let mut found = BTreeSet::new();
    for instance in instances {
        let cat = Command::new(env!("CARGO_BIN_EXE_logdrive"))
            .arg("cat")
            .arg(instance.path())
            .output()
            .unwrap();
        assert!(cat.status.success(), "{cat:?}");
        for body in String::from_utf8(cat.stdout).unwrap().lines() {
            assert!(found.insert(body.to_owned()), "{body} is there twice");
        }
    }
    found
}

/// Checks that exactly the good records below `count` arrived, once and in order.
fn check_good(bootstrap: &str, topic: &str, count: u64) {
    let arrived = Arrived::new(&consume(bootstrap, topic));
    let good: Vec<u64> = (0..count).filter(|number| !is_poison(*number)).collect();
    let (violation, numbers) = arrived.numbers("good");
    assert_eq!(violation, None, "{topic}");
    assert_eq!(numbers, good, "{topic}");
    assert_eq!(arrived.count(), good.len() as u64, "{topic}: no invalid record arrived");
}

#[test]
fn invalid_records_are_isolated_and_the_rest_is_delivered() {
    let mut kfake = Peer::kfake(1, &[]);
    let count = scaled(2_000, 10_000);
    // Old brokers do not identify the invalid records. Code 32 is first retried with other
    // timestamps.
    for (code, named) in [(87, 1), (87, 0), (2, 0), (32, 0)] {
        let topic = format!("poison{code}named{named}");
        kfake.execute(&format!("create {topic} 2"));
        kfake.execute(&format!("poison {code} {named} {POISON}"));
        let dir = tempfile::tempdir().unwrap();
        let client = open(&kfake.bootstrap, &topic, dir.path(), &[("codec", "none")]);
        (0..count).for_each(|number| client.log(Severity::Info, line(number)).unwrap());
        client.flush(DEADLINE).unwrap();
        // Loss reports are sent in separate batches.
        wait_until(|| client.stats().loss_reports > 0);
        client.flush(DEADLINE).unwrap();
        let stats = client.close(DEADLINE).unwrap();
        let poisoned: BTreeSet<String> =
            (0..count).filter(|number| is_poison(*number)).map(line).collect();
        let rejected = poisoned.len() as u64;
        assert_eq!(stats.sender.dropped, [("rejected", rejected)], "{code}: {stats:?}");
        assert_eq!(stats.sender.delivered, stats.accepted - rejected, "{code}: {stats:?}");
        assert_eq!(stats.dead_letters_lost, 0);
        check_good(&kfake.bootstrap, &topic, count);
        assert_eq!(dead_letters(dir.path()), poisoned, "{code}");
    }
}

#[test]
fn size_limit_is_learned_and_an_oversized_record_is_dropped() {
    let mut kfake = Peer::kfake(1, &[]);
    kfake.execute("create small 1");
    kfake.execute("limit 6000");
    let dir = tempfile::tempdir().unwrap();
    let client = open(&kfake.bootstrap, "small", dir.path(), &[("codec", "none")]);
    let count = 3_000;
    for number in 0..count {
        client.log(Severity::Info, text("good", number)).unwrap();
        if number == count / 2 {
            client.log(Severity::Error, "x".repeat(7_000)).unwrap();
            client.flush(DEADLINE).unwrap();
        }
    }
    client.flush(DEADLINE).unwrap();
    let retries = client.stats().sender.retries;
    for number in count..2 * count {
        client.log(Severity::Info, text("good", number)).unwrap();
    }
    client.flush(DEADLINE).unwrap();
    let stats = client.close(DEADLINE).unwrap();
    assert_eq!(stats.dropped_total(), 1, "{stats:?}");
    assert_eq!(stats.sender.delivered, stats.accepted - 1, "{stats:?}");
    assert_eq!(stats.sender.retries, retries, "what is sealed later is below the limit: {stats:?}");
    let arrived = Arrived::new(&consume(&kfake.bootstrap, "small"));
    arrived.check("good", 2 * count);
    assert_eq!(dead_letters(dir.path()), BTreeSet::from(["x".repeat(7_000)]));
}

/// Returns text that does not compress.
fn noise(bytes: usize) -> String {
    let mut state = 1u64;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        char::from(b'0' + (state >> 33) as u8 % 64)
    };
    (0..bytes).map(|_| next()).collect()
}

#[test]
fn broker_rejections_for_size_timestamp_and_missing_key_are_handled() {
    let mut kafka = Peer::kafka("kafka-4", 1, &[]);
    kafka.execute("create small 2 1 max.message.bytes=5000");
    kafka.execute("create compacted 1 1 cleanup.policy=compact");
    let dir = tempfile::tempdir().unwrap();
    let client = open(&kafka.bootstrap, "small", dir.path(), &[]);
    let count = scaled(5_000, 25_000);
    let large = noise(20_000);
    for number in 0..count {
        client.log(Severity::Info, text("good", number)).unwrap();
        if number == count / 2 {
            client.log(Severity::Error, &large).unwrap();
        }
    }
    client.flush(DEADLINE).unwrap();
    let stats = client.close(DEADLINE).unwrap();
    assert_eq!(stats.dropped_total(), 1, "{stats:?}");
    assert_eq!(stats.sender.delivered, stats.accepted - 1, "{stats:?}");
    Arrived::new(&consume(&kafka.bootstrap, "small")).check("good", count);
    assert_eq!(dead_letters(dir.path()), BTreeSet::from([large]));

    check_rejected_timestamps(&mut kafka);

    let dir = tempfile::tempdir().unwrap();
    let options = [("topic.auto_create", "false")];
    let client = open(&kafka.bootstrap, "compacted", dir.path(), &options);
    let count = 1_000;
    for number in 0..count {
        client.log(Severity::Info, text("keyless", number)).unwrap();
        client.log_keyed(Severity::Info, "key", text("good", number), &[]).unwrap();
    }
    client.flush(DEADLINE).unwrap();
    let stats = client.stats();
    assert!(stats.sender.retries < 20, "its answer names all of a batch: {stats:?}");
    Arrived::new(&consume(&kafka.bootstrap, "compacted")).check("good", count);
    // A loss report has a key, so the topic takes it.
    wait_until(|| {
        let stats = client.stats();
        stats.loss_reports > 0 && stats.sender.delivered == count + stats.loss_reports
    });
    let keyless: BTreeSet<_> = (0..count).map(|number| text("keyless", number)).collect();
    assert_eq!(dead_letters(dir.path()), keyless);

    // Dead letters are listed until they are replayed successfully.
    let tool = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.arg("spool").arg(dir.path().join("spool")).arg("--dead-letters");
        let output = command.args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let to = format!("kafka://{}/small", kafka.bootstrap);
    let stats = client.close(DEADLINE).unwrap();
    assert_eq!(stats.sender.dropped, [("rejected", count)], "{stats:?}");
    let listed = tool(&[]);
    let expected = format!("{count} records of compacted: INVALID_RECORD (87)");
    assert!(listed.contains(&expected), "{listed}");
    assert!(tool(&["--json"]).contains(&format!("\"records\":{count}}}")));
    kafka.execute("config compacted cleanup.policy=delete");
    tool(&["--to", &to]);
    Arrived::new(&consume(&kafka.bootstrap, "compacted")).check("keyless", count);
    assert!(tool(&[]).contains("no dead letters"));
}

/// The topic rejects both the true timestamps and the rewritten ones, as with a wrong clock.
fn check_rejected_timestamps(kafka: &mut Peer) {
    kafka.execute("create strict 1 1 message.timestamp.before.max.ms=0");
    let dir = tempfile::tempdir().unwrap();
    let client = open(&kafka.bootstrap, "strict", dir.path(), &[]);
    (0..20).for_each(|number| client.log(Severity::Info, text("good", number)).unwrap());
    client.flush(DEADLINE).unwrap();
    let stats = client.close(DEADLINE).unwrap();
    assert_eq!((stats.sender.delivered, stats.dropped_total()), (20, 0), "{stats:?}");
    Arrived::new(&consume(&kafka.bootstrap, "strict")).check("good", 20);
}

/// The variable that passes the cluster, topic, run and directory to [`child_process`].
const APPLICATION: &str = "POISONED_APPLICATION";
const APPLICATION_RECORDS: u64 = 1_500;

#[test]
fn kills_during_bisection_cause_no_loss_or_duplicates() {
    let mut kfake = Peer::kfake(1, &[]);
    for round in 0..scaled(1, 5) {
        let topic = format!("killed{round}");
        kfake.execute(&format!("create {topic} 1"));
        // The broker does not identify the invalid records, so the kills interrupt bisection.
        kfake.execute(&format!("poison 87 0 {POISON}"));
        let dir = tempfile::tempdir().unwrap();
        let poisoned = (0..APPLICATION_RECORDS).filter(|number| is_poison(*number)).count();
        for kill in 0..5 {
            let mut application = start(&kfake.bootstrap, &topic, dir.path(), kill);
            let enough = (poisoned * (2 * kill + 1)) / 12;
            wait_until(|| dead_letters(dir.path()).len() > enough);
            application.kill().unwrap();
            application.wait().unwrap();
        }
        let client = open(&kfake.bootstrap, &topic, dir.path(), &[("codec", "none")]);
        wait_until(|| client.adoption_done() && client.stats().sender.stored == 0);
        client.close(DEADLINE).unwrap();
        check_good(&kfake.bootstrap, &topic, APPLICATION_RECORDS);
        assert_eq!(dead_letters(dir.path()).len(), poisoned);
    }
}

fn start(bootstrap: &str, topic: &str, dir: &Path, run: usize) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "kafka::poison::child_process", "--nocapture"])
        .env(APPLICATION, format!("{bootstrap} {topic} {run} {}", dir.display()))
        .spawn()
        .unwrap()
}

/// Not a test: the application that is killed. Only the first run logs, and later ones recover its
/// spool.
#[test]
fn child_process() {
    let Ok(places) = std::env::var(APPLICATION) else { return };
    let [bootstrap, topic, run, dir] = places.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{places}")
    };
    let client = open(bootstrap, topic, &PathBuf::from(dir), &[("codec", "none")]);
    if run == "0" {
        for number in 0..APPLICATION_RECORDS {
            client.log(Severity::Info, line(number)).unwrap();
        }
    }
    loop {
        std::thread::park();
    }
}
