//! The memory that a backlog of keyed records takes in the window.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use logdrive::{Client, Severity};

use crate::support::scripted::{REQUEST_TIMED_OUT, ScriptedReceiver};
use crate::support::test_env::TestEnv;
use crate::support::wait;

const URL: &str = "WINDOW_URL";
const RECORD_BYTES: &str = "WINDOW_RECORD_BYTES";
const STORED: &str = "the backlog is stored";
const WINDOW_MIB: u64 = 16;
/// For the batcher, the connection and the batches in flight.
const OTHER_MIB: u64 = 8;
const KEPT_MIB_MAX: u64 = 14;
const BACKLOG_BYTES: usize = 24 << 20;
/// What a record takes in the window besides its text, roughly.
const OVERHEAD_BYTES: usize = 200;

fn anonymous_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.split_whitespace().next().unwrap().parse::<u64>().unwrap() >> 10
}

/// Not a test: `send_backlog` runs it, so that the broker's memory does not count.
#[test]
fn child_process() {
    let Ok(url) = std::env::var(URL) else { return };
    let bytes: usize = std::env::var(RECORD_BYTES).unwrap().parse().unwrap();
    let client = Client::open(&url).unwrap();
    let base = anonymous_mib();
    let count = BACKLOG_BYTES / (bytes + OVERHEAD_BYTES);
    let text = "x".repeat(bytes);
    for number in 0..count {
        client.log_keyed(Severity::Info, number.to_string(), &text, &[]).unwrap();
    }
    wait::until(STORED, || client.stats().accepted == count as u64);
    println!("{STORED}");
    wait::until("the backlog is delivered", || {
        let used = anonymous_mib().saturating_sub(base);
        assert!(used <= WINDOW_MIB + OTHER_MIB, "{used} MiB");
        client.flush(Duration::from_millis(10)).is_ok()
    });
    wait::until("the memory is returned", || anonymous_mib() <= base + KEPT_MIB_MAX);
    assert_eq!(client.close(wait::TIMEOUT).unwrap().sender.delivered, count as u64);
}

fn send_backlog(record_bytes: usize, frame_records: usize) {
    let env = TestEnv::new();
    let cluster = ScriptedReceiver::start(&[], 0);
    cluster.set_partitions(64);
    // Without a producer ID, the records wait in the window.
    cluster.answer_producer_ids_with(REQUEST_TIMED_OUT);
    let options = format!(
        "batch.window_bytes_max={WINDOW_MIB}MiB&workers=1&ring.full=block&ring.full_deadline=1m\
         &batch.records_max={frame_records}"
    );
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["window::child_process", "--exact", "--nocapture"])
        .env(URL, env.url_with_scheme("kafka", &[cluster.address], &options))
        .env(RECORD_BYTES, record_bytes.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    for line in BufReader::new(child.stdout.take().unwrap()).lines() {
        if line.unwrap().ends_with(STORED) {
            cluster.answer_producer_ids_with(0);
        }
    }
    assert!(child.wait().unwrap().success());
    assert!(!cluster.seen().is_empty());
}

#[test]
fn small_frames_stay_within_the_window_and_return_its_memory() {
    send_backlog(100, 20);
}

#[test]
fn large_frames_stay_within_the_window_and_return_its_memory() {
    send_backlog(2_000, 100);
}
