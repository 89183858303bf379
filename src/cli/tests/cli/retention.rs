//! Retention and compression among several topics, and what `verify` makes of their deletions.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde_json::{Value, json};

use crate::health::{banners, kinds};
use crate::support::test_env::TestEnv;
use crate::support::{BatchSpec, Client, ReceiverProcess, is_ready, reserved_address, wait};

/// Stores ten records of one instance in each topic, and returns their segments.
fn fill<const N: usize>(dir: &Path, topics: [&str; N]) -> [PathBuf; N] {
    let receiver = ReceiverProcess::start(dir, &[]);
    let mut client = Client::connect(receiver.address);
    for (first, topic) in (0..).step_by(10).zip(topics) {
        assert_eq!(client.produce(topic, &BatchSpec::of(first, 10).batch()).unwrap().0, 0);
    }
    topics.map(|topic| segment_of(dir, topic))
}

fn segment_of(dir: &Path, topic: &str) -> PathBuf {
    dir.join(format!("{topic}-0/00000000000000000000.log"))
}

fn make_old(segment: &Path) {
    File::open(segment).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
}

/// Adds an empty successor to a segment of [`fill`].
fn close(segment: &Path) {
    File::create(segment.with_file_name("00000000000000000010.log")).unwrap();
}

#[test]
fn retention_in_one_topic_does_not_explain_the_loss_of_another() {
    check_loss_beside_retention(["audit", "old", "new"], 0);
}

#[test]
fn retention_in_one_topic_does_not_explain_a_later_loss_of_another() {
    check_loss_beside_retention(["old", "audit", "new"], 10);
}

/// Of the `topics`, `old` expires, and `audit` loses its records from the number `first` on.
fn check_loss_beside_retention(topics: [&str; 3], first: u64) {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    fill(&dir, topics);
    let [old, audit] = ["old", "audit"].map(|topic| segment_of(&dir, topic));
    make_old(&old);
    close(&old);
    let _receiver = ReceiverProcess::start(&dir, &["--keep", "1d"]);
    wait::until("it is deleted", || !old.exists());
    let verify = || -> Value {
        serde_json::from_slice(
            &crate::support::logdrive(&["verify", "--json", dir.to_str().unwrap()]).stdout,
        )
        .unwrap()
    };
    assert_eq!(verify()["verdict"], "unknown", "it lacks only its end");
    fs::remove_file(audit).unwrap();
    let account = verify();
    assert_eq!(account["verdict"], "incomplete");
    assert_eq!(account["instances"][0]["gaps"], json!([{"first": first, "count": 10}]));
    assert_eq!(account["instances"][0]["deleted"], 10);
}

#[test]
fn a_file_that_cannot_be_deleted_is_reported_and_holds_up_no_other() {
    let (env, metrics) = (TestEnv::new(), reserved_address());
    let dir = env.receiver_dir(0);
    let segments = fill(&dir, ["a", "b"]);
    for segment in &segments {
        make_old(segment);
        close(segment);
    }
    // Unlike a file's permissions, this also stops the root user.
    let obstacle = segments[0].with_extension("ahead");
    fs::create_dir(&obstacle).unwrap();
    let flags = ["--keep", "1d", "--metrics", &metrics.to_string()];
    let _receiver = ReceiverProcess::start(&dir, &flags);
    let is_named = |text: &String| text.contains(obstacle.to_str().unwrap());
    wait::until("the page names it", || banners(metrics).iter().any(is_named));
    assert_eq!(kinds(metrics), ["degraded"]);
    assert_eq!(is_ready(metrics), Some(true));
    assert!(!segments[1].exists());
}

#[test]
fn the_segment_of_an_idle_topic_is_compressed() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let [idle, live] = fill(&dir, ["idle", "live"]);
    make_old(&idle);
    let _receiver = ReceiverProcess::start(&dir, &["--compress"]);
    let is_compressed = |path| fs::read(path).unwrap().starts_with(b"LDZBLK01");
    wait::until("it is compressed", || is_compressed(&idle));
    assert!(!is_compressed(&live));
}
