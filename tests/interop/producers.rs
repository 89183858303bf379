//! Third-party producers against the receiver: `logdrive cat` returns what they sent, for each
//! codec, with and without idempotence.

use std::path::PathBuf;
use std::process::Command;

use crate::support::peers::{peer_dir, python, scripts_dir};
use crate::support::{ReceiverProcess, logdrive};

/// Enough that a client sends several batches.
const RECORDS: usize = 2_000;

const ALL_CODECS: &[&str] = &["none", "gzip", "snappy", "lz4", "zstd"];

/// How a peer is installed and called.
struct Peer {
    name: &'static str,
    runtime: &'static str,
    program: PathBuf,
    script: &'static str,
    codecs: &'static [&'static str],
}

#[test]
fn confluent_kafka() {
    check(&Peer {
        name: "confluent",
        runtime: "python",
        program: python(),
        script: "confluent.py",
        codecs: ALL_CODECS,
    });
}

#[test]
fn kafka_python() {
    check(&Peer {
        name: "kafka-python",
        runtime: "python",
        program: python(),
        script: "kafka_python.py",
        codecs: ALL_CODECS,
    });
}

#[test]
fn kafkajs() {
    check(&Peer {
        name: "kafkajs",
        runtime: "node",
        program: PathBuf::from("node"),
        script: "kafkajs.js",
        codecs: &["none", "gzip"],
    });
}

fn check(peer: &Peer) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    let receiver = ReceiverProcess::start(dir.path(), &[]);
    let sent = Command::new(&peer.program)
        .arg(scripts_dir().join(peer.script))
        .args([receiver.address.to_string(), RECORDS.to_string()])
        .env("NODE_PATH", peer_dir(peer.runtime).join("node/node_modules"))
        .output()
        .unwrap();
    assert!(sent.status.success(), "{sent:?}");
    let (code, summary) = receiver.terminate();
    assert_eq!(code, Some(0));
    assert!(!summary.contains("refused"), "{summary}");
    for codec in peer.codecs {
        for suffix in ["", "-idempotent"] {
            check_topic(path, &format!("{}-{codec}{suffix}", peer.name));
        }
    }
    let total = RECORDS * peer.codecs.len() * 2;
    let verified = logdrive(&["verify", "--json", path]);
    let text = String::from_utf8(verified.stdout).unwrap();
    assert!(text.contains(r#""verdict":"empty""#), "they have no numbers to verify: {text}");
    assert!(text.contains(&format!("\"records\":{total},\"duplicates\":0}}")), "{text}");
}

fn check_topic(dir: &str, topic: &str) {
    let cat = logdrive(&["cat", dir, "--topic", topic, "--format", "json"]);
    assert!(cat.status.success(), "{cat:?}");
    let text = String::from_utf8(cat.stdout).unwrap();
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines.len(), RECORDS, "{topic}");
    for (i, line) in lines.iter().enumerate() {
        let key = if i % 2 == 0 { format!("\"key {i}\"") } else { "null".to_owned() };
        let expected = format!(
            "\"key\":{key},\"attributes\":{{\"n\":\"{i}\"}},\"value\":\"record {i} of {topic}\"}}"
        );
        assert!(line.ends_with(&expected), "{topic}: {line} does not end with {expected}");
        assert!(line.contains(&format!("\"offset\":{i},")), "{topic}: {line}");
    }
}
