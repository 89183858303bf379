//! One broker of Apache Kafka, of each release: codecs, missing topics, weaker acknowledgements.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use crate::kafka::chaos::wait_until;
use crate::kafka::peers::{Peer, consume};
use crate::kafka::records::{Arrived, text};
use crate::support::scale::scaled;

const RELEASES: [&str; 2] = ["kafka-3.9", "kafka-4"];
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

fn ship(dir: &Path, to: &str, settings: &[&str], lines: &Path, deadline: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["ship", "--json", "--to", to, "--deadline", deadline, "--spool"]).arg(dir);
    for setting in settings {
        command.args(["--set", setting]);
    }
    command.arg(lines).output().unwrap()
}

fn write_lines(path: &Path, writer: &str, count: u64) {
    let mut lines = String::new();
    for number in 0..count {
        let _infallible = writeln!(lines, "{}", text(writer, number));
    }
    fs::write(path, lines).unwrap();
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn every_codec_arrives_unchanged_once_and_in_order() {
    for release in RELEASES {
        let mut kafka = Peer::kafka(release, 1, &[]);
        let dir = tempfile::tempdir().unwrap();
        let lines = dir.path().join("lines");
        let count = scaled(20_000, 100_000);
        write_lines(&lines, "ship", count);
        for codec in CODECS {
            kafka.execute(&format!("create {codec} 4 1"));
            let url = format!("kafka://{}/{codec}?codec={codec}", kafka.bootstrap);
            let small = ["batch.bytes=16KiB", "batch.records_max=4000"];
            let shipped = ship(&dir.path().join("spool"), &url, &small, &lines, "30s");
            assert!(shipped.status.success(), "{release} {codec}: {shipped:?}");
            let consumed = consume(&kafka.bootstrap, codec);
            let arrived = Arrived::new(&consumed);
            arrived.check("ship", count);
            assert_eq!(arrived.count(), count, "{release} {codec}");
            let partitions = consumed.iter().map(|record| record.partition).max();
            assert_eq!(partitions, Some(3), "{release} {codec}: all partitions are used");
        }
        check_weaker_acks(&mut kafka, dir.path());
        check_missing_topic(&mut kafka, dir.path());
    }
}

/// Without idempotence: with acks=leader all is delivered, with acks=none all is unconfirmed.
fn check_weaker_acks(kafka: &mut Peer, dir: &Path) {
    let lines = dir.join("lines");
    let count = 2_000;
    write_lines(&lines, "weak", count);
    for (acks, outcome) in [("all", "delivered"), ("leader", "delivered"), ("none", "unconfirmed")]
    {
        let topic = format!("acks-{acks}");
        kafka.execute(&format!("create {topic} 1 1"));
        let url = format!("kafka://{}/{topic}", kafka.bootstrap);
        let acks = format!("acks={acks}");
        let settings = ["idempotence=false", &acks];
        let shipped = ship(&dir.join("spool"), &url, &settings, &lines, "30s");
        assert!(shipped.status.success(), "{shipped:?}");
        assert!(stdout(&shipped).contains(&format!("\"{outcome}\":{count},")), "{shipped:?}");
        if outcome == "unconfirmed" {
            wait_until(|| consume(&kafka.bootstrap, &topic).len() as u64 >= count);
        }
        Arrived::new(&consume(&kafka.bootstrap, &topic)).check("weak", count);
    }
}

/// Checks that a missing topic is created if allowed, and that its records wait otherwise.
fn check_missing_topic(kafka: &mut Peer, dir: &Path) {
    let lines = dir.join("lines");
    let none = dir.join("none");
    let spool = dir.join("spool");
    let count = 1_000;
    write_lines(&lines, "new", count);
    fs::write(&none, "").unwrap();
    let created = format!("kafka://{}/created", kafka.bootstrap);
    let shipped = ship(&spool, &created, &[], &lines, "30s");
    assert!(shipped.status.success(), "{shipped:?}");
    Arrived::new(&consume(&kafka.bootstrap, "created")).check("new", count);

    let missing = format!("kafka://{}/missing", kafka.bootstrap);
    let shipped = ship(&spool, &missing, &["topic.auto_create=false"], &lines, "2s");
    assert_eq!(shipped.status.code(), Some(1), "{shipped:?}");
    assert!(stdout(&shipped).contains(&format!("\"stored\":{count},")), "{shipped:?}");
    assert_eq!(kafka.execute("partitions missing"), "0");
    kafka.execute("create missing 2 1");
    let shipped = ship(&spool, &missing, &["topic.auto_create=false"], &none, "30s");
    assert!(shipped.status.success(), "{shipped:?}");
    assert!(stdout(&shipped).contains(&format!("\"adopted_delivered\":{count},")), "{shipped:?}");
    let arrived = Arrived::new(&consume(&kafka.bootstrap, "missing"));
    arrived.check("new", count);
    assert_eq!(arrived.count(), count);
}
