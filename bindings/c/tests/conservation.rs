//! Checks that C and C++ programs with four threads lose no accepted record when the receiver or
//! the program itself is killed. Delivery is checked with `logdrive verify` and line by line.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use support::Receiver;

const THREADS: usize = 4;
const PROGRAMS: [&str; 2] = ["c/conserve.c", "cpp/conserve.cpp"];
/// URL options that make a log call wait for space, so that no record is refused or dropped.
const NEVER_DROP: &str = "&name=conserve&ring.full=block&ring.full_deadline=50s&spool.full=block\
     &backoff.min=5ms&backoff.max=200ms";

/// Starts a test program that logs `records` records per thread. Returns the process and its
/// witness file, in which each thread counts its accepted records and which survives a kill.
fn start(source: &str, receiver: &Receiver, records: u64) -> (Child, PathBuf) {
    let program = support::compile(source, &[], receiver.path());
    let witness = receiver.path().join("witness");
    fs::write(&witness, [0; 8 * THREADS]).unwrap();
    let mut child = Command::new(program)
        .arg(receiver.url() + NEVER_DROP)
        .arg(&witness)
        .arg(records.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert_eq!(line, "logging\n", "{source}");
    (child, witness)
}

/// Reads the number of accepted records of each thread from the witness file.
fn witnessed(witness: &Path) -> Vec<u64> {
    let bytes = fs::read(witness).unwrap();
    bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).collect()
}

/// Waits until each thread has logged `count` records.
fn wait_for(witness: &Path, count: u64) {
    support::wait_until("each thread has logged", || {
        witnessed(witness).iter().all(|n| *n >= count)
    });
}

/// Returns the number of delivered records of each thread. Panics unless each thread's records are
/// numbered 0, 1, 2 and so on.
fn arrived(receiver: &Receiver) -> [u64; THREADS] {
    let mut counts = [0; THREADS];
    for line in receiver.lines(&[]).lines() {
        let (thread, number) = line.split_once(' ').unwrap();
        let count = &mut counts[thread.parse::<usize>().unwrap()];
        assert_eq!(number.parse(), Ok(*count), "thread {thread}");
        *count += 1;
    }
    counts
}

#[test]
fn no_record_is_lost_when_the_receiver_is_killed_and_restarted() {
    const RECORDS: u64 = 20_000;
    for source in PROGRAMS {
        let mut receiver = Receiver::start();
        let (mut program, witness) = start(source, &receiver, RECORDS);
        wait_for(&witness, RECORDS / 4);
        receiver.kill();
        receiver.start_again();
        assert!(program.wait().unwrap().success(), "{source}");
        assert_eq!(receiver.verified(), RECORDS * THREADS as u64, "{source}");
        assert_eq!(arrived(&receiver), [RECORDS; THREADS], "{source}");
    }
}

#[test]
fn a_killed_program_loses_no_accepted_record() {
    for source in PROGRAMS {
        let receiver = Receiver::start();
        let (mut program, witness) = start(source, &receiver, u64::MAX);
        wait_for(&witness, 5_000);
        program.kill().unwrap();
        program.wait().unwrap();
        let witnessed = witnessed(&witness);
        let mut drain = Command::new(support::tool());
        drain.arg("drain").arg(receiver.path().join("spool"));
        support::succeed(drain.args(["--to", &receiver.url(), "--deadline", "50s"]));
        let arrived = arrived(&receiver);
        assert_eq!(receiver.verified(), arrived.iter().sum::<u64>(), "{source}");
        for (arrived, witnessed) in arrived.into_iter().zip(witnessed) {
            // A thread may have been killed after its last record was accepted, but before it
            // updated the witness file.
            assert!((witnessed..=witnessed + 1).contains(&arrived), "{arrived} of {witnessed}");
        }
    }
}
