//! Exact record counts through `tracing` when the receiver or the application is killed.

use std::fs;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Command, Stdio};

use logdrive::{Client, Config, facade};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::support::test_env::{TestEnv, cat_lines, verify};
use crate::support::{ReceiverProcess, reserved_address, wait};

const THREADS: u64 = 4;
/// Options that make log calls block instead of refusing or dropping records.
const NEVER_DROP: &str = "name=facades&spool.full=block&ring.full=block&ring.full_deadline=1m";
const URL: &str = "FACADES_URL";
const COUNTERS: &str = "FACADES_COUNTERS";

/// Counts each thread's lines, and asserts that they are numbered consecutively from 0.
fn counts(lines: &[Vec<u8>]) -> [u64; THREADS as usize] {
    let mut counts = [0; THREADS as usize];
    for line in lines {
        let text = std::str::from_utf8(line).unwrap();
        let (thread, number) = text.split_once(' ').unwrap();
        let count = &mut counts[thread.parse::<usize>().unwrap()];
        assert_eq!(number.parse(), Ok(*count), "thread {thread}");
        *count += 1;
    }
    counts
}

#[test]
fn receiver_restart_causes_no_loss_or_duplicates() {
    const RECORDS: u64 = 5_000;
    let env = TestEnv::new();
    let address = reserved_address();
    let dir = env.receiver_dir(0);
    let client = env.client(&[address], NEVER_DROP);
    let subscriber = tracing_subscriber::registry().with(facade::tracing::layer(&client));
    let dispatch = tracing::Dispatch::new(subscriber);
    let first = ReceiverProcess::start_at(address, &dir, &[]);
    let _second = std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let dispatch = &dispatch;
            scope.spawn(move || {
                tracing::dispatcher::with_default(dispatch, || {
                    for number in 0..RECORDS {
                        tracing::info!(number, "{thread} {number}");
                    }
                });
            });
        }
        wait::until("something is delivered", || client.stats().sender.delivered > 0);
        first.kill();
        ReceiverProcess::start_at(address, &dir, &[])
    });
    client.flush(wait::TIMEOUT).unwrap();
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!((stats.accepted, stats.sender.delivered), (THREADS * RECORDS, THREADS * RECORDS));
    verify(std::slice::from_ref(&dir));
    assert_eq!(counts(&cat_lines(&[dir])), [RECORDS; THREADS as usize]);
}

#[test]
fn logged_events_survive_a_kill() {
    let env = TestEnv::new();
    let address = reserved_address();
    let dir = env.receiver_dir(0);
    let url = env.url(&[address], NEVER_DROP);
    let receiver = ReceiverProcess::start_at(address, &dir, &[]);
    let counters = env.file("counters");
    fs::write(&counters, [0; 8 * THREADS as usize]).unwrap();
    let mut program = Command::new(std::env::current_exe().unwrap())
        .args(["conservation::child_process", "--exact"])
        .env(URL, &url)
        .env(COUNTERS, &counters)
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    wait::until("each thread has logged", || {
        read_counters(&counters).iter().all(|count| *count > 1_000)
    });
    program.kill().unwrap();
    program.wait().unwrap();
    let read_counters = read_counters(&counters);
    env.drain(&url);
    verify(std::slice::from_ref(&dir));
    let counts = counts(&cat_lines(&[dir]));
    for (count, read_counters) in counts.into_iter().zip(read_counters) {
        // The kill can come between accepting a record and counting it.
        assert!((read_counters..=read_counters + 1).contains(&count), "{count} of {read_counters}");
    }
    drop(receiver);
}

fn read_counters(path: &Path) -> Vec<u64> {
    let bytes = fs::read(path).unwrap();
    bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).collect()
}

/// Not a test: the application that is killed. Without its variables it does nothing.
#[test]
fn child_process() {
    let Ok(url) = std::env::var(URL) else { return };
    let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
    tracing_subscriber::registry().with(facade::tracing::layer(&client)).init();
    let counters = File::options().write(true).open(std::env::var(COUNTERS).unwrap()).unwrap();
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let counters = &counters;
            scope.spawn(move || {
                for number in 0..u64::MAX {
                    tracing::info!(number, "{thread} {number}");
                    counters.write_all_at(&(number + 1).to_le_bytes(), thread * 8).unwrap();
                }
            });
        }
    });
}
