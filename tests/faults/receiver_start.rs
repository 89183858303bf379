//! What a receiver reads and syncs before it serves, after a clean stop and after `kill -9`.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::test_env::TestEnv;
use crate::support::{BatchSpec, Client, ReceiverProcess, reserved_address};
use crate::syscalls::interceptor;

/// The records in each topic's only batch.
const RECORDS: u32 = 1_000;
/// The most that a start reads for a topic with one batch that it does not scan.
const TOPIC_BYTES_MAX: u64 = 128;

/// The cost of a start.
#[derive(Debug)]
struct Cost {
    bytes_read: u64,
    syncs: usize,
}

/// Starts a receiver on `dir`, and kills it when it listens.
fn cost_of_start(env: &TestEnv, dir: &Path) -> Cost {
    let trace = env.file("trace");
    fs::write(&trace, "").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.env("LD_PRELOAD", interceptor());
    command.env("FAIL_PREFIX", dir).env("FAIL_TRACE", &trace);
    let receiver = ReceiverProcess::start_as(command, reserved_address(), dir, &[]);
    let io = fs::read_to_string(format!("/proc/{}/io", receiver.id())).unwrap();
    receiver.kill();
    let bytes_read = io.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap();
    let calls = fs::read_to_string(trace).unwrap();
    let is_sync = |call: &&str| call.starts_with("fsync ") || call.starts_with("fdatasync ");
    Cost { bytes_read: bytes_read.parse().unwrap(), syncs: calls.lines().filter(is_sync).count() }
}

/// Starts a receiver, and stores the batch that begins with record `first` in `topics` topics.
fn start_and_store(dir: &Path, topics: u64, first: u64) -> ReceiverProcess {
    let receiver = ReceiverProcess::start(dir, &[]);
    let mut client = Client::connect(receiver.address);
    let batch = BatchSpec::of(first, RECORDS).batch();
    for topic in 0..topics {
        let answer = client.produce(&format!("t{topic}"), &batch).unwrap();
        assert_eq!(answer, (0, first.cast_signed()));
    }
    receiver
}

#[test]
fn a_start_after_a_clean_stop_reads_no_segment_and_syncs_only_its_directory() {
    let env = TestEnv::new();
    let [few, many] = [2, 42].map(|topics| {
        let dir = env.receiver_dir(topics);
        start_and_store(&dir, topics as u64, 0).terminate();
        // A run that writes nothing leaves the next start as cheap.
        ReceiverProcess::start(&dir, &[]).terminate();
        cost_of_start(&env, &dir)
    });
    assert_eq!((few.syncs, many.syncs), (1, 1));
    assert!(many.bytes_read <= few.bytes_read + 40 * TOPIC_BYTES_MAX, "{few:?} {many:?}");
}

#[test]
fn a_start_after_a_kill_scans_and_syncs_the_topics_written_since_the_clean_stop() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    start_and_store(&dir, 10, 0).terminate();
    let clean = cost_of_start(&env, &dir);
    start_and_store(&dir, 3, RECORDS.into()).kill();
    let killed = cost_of_start(&env, &dir);
    let segment_bytes = fs::metadata(dir.join("t0-0/00000000000000000000.log")).unwrap().len();
    assert_eq!(killed.syncs, 1 + 3 * 2, "the store, and each segment and its directory");
    assert!(killed.bytes_read > clean.bytes_read + 2 * segment_bytes, "{clean:?} {killed:?}");
    start_and_store(&dir, 3, 2 * u64::from(RECORDS)).terminate();
}
