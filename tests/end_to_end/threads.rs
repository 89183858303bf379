//! Short-lived threads: every record arrives, whenever its thread ends.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Barrier;

use logdrive::{Logger, Severity};

use crate::support::test_env::{TestEnv, cat_lines, verify};
use crate::support::{ReceiverProcess, wait};

#[test]
fn two_thousand_short_threads_lose_nothing() {
    const THREADS: usize = 2_000;
    const RECORDS: usize = 5;
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let client = env.client(&[receiver.address], "ring.full=block&ring.full_deadline=1m");
    for threads in (0..THREADS).collect::<Vec<_>>().chunks(50) {
        std::thread::scope(|scope| {
            for thread in threads {
                let client = &client;
                scope.spawn(move || {
                    for record in 0..RECORDS {
                        client.log(Severity::Info, format!("{thread} {record}")).unwrap();
                    }
                });
            }
        });
    }
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!((stats.accepted, stats.refused_total()), ((THREADS * RECORDS) as u64, 0));
    let found = cat_lines(&[env.receiver_dir(0)]);
    let unique: BTreeSet<_> = found.iter().cloned().collect();
    let expected: BTreeSet<_> = (0..THREADS)
        .flat_map(|thread| {
            (0..RECORDS).map(move |record| format!("{thread} {record}").into_bytes())
        })
        .collect();
    assert_eq!(found.len(), THREADS * RECORDS);
    assert!(unique == expected);
    verify(&[env.receiver_dir(0)]);
}

/// Each thread fills more than one ring chunk, there are more threads than chunks, and none ends.
#[test]
fn more_threads_than_ring_chunks_lose_nothing() {
    const THREADS: usize = 400;
    const RECORDS: usize = 100;
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let options = "ring.bytes_max=1MiB&ring.full=block&ring.full_deadline=1m";
    let client = env.client(&[receiver.address], options);
    let logger = client.stream("lines").unwrap();
    let all_logged = Barrier::new(THREADS);
    let line = |thread: usize, record: usize| format!("{thread:03} {record:03}{:200}", "");
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let (logger, all_logged) = (&logger, &all_logged);
            scope.spawn(move || {
                for record in 0..RECORDS {
                    let line = line(thread, record);
                    let accepted = match record % 2 {
                        0 => logger.log(Severity::Info, line),
                        _ => logger.write(Severity::Info, format_args!("{line}")),
                    };
                    accepted.unwrap();
                }
                all_logged.wait();
            });
        }
    });
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!((stats.accepted, stats.refused_total()), ((THREADS * RECORDS) as u64, 0));
    let mut found = cat_lines(&[env.receiver_dir(0)]);
    // The stable sort by thread preserves each thread's order.
    found.sort_by_key(|line| line[..3].to_vec());
    let expected = (0..THREADS * RECORDS).map(|n| line(n / RECORDS, n % RECORDS).into_bytes());
    assert!(found.into_iter().eq(expected));
    verify(&[env.receiver_dir(0)]);
}

/// The maximum number of threads log and end after their records are committed, so no later commit
/// frees their rings.
#[test]
fn rings_of_threads_that_exit_after_the_last_commit_are_reused() {
    const THREADS: usize = 2;
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let client = env.client(&[receiver.address], &format!("ring.threads_max={THREADS}"));
    let flushed = Barrier::new(THREADS);
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                client.log(Severity::Info, "first").unwrap();
                client.flush(wait::TIMEOUT).unwrap();
                flushed.wait();
            });
        }
    });
    wait::until("another thread may log", || client.log(Severity::Info, "next").is_ok());
    client.close(wait::TIMEOUT).unwrap();
}

/// Logs when its thread's locals are destroyed.
struct LogsWhenDropped(Logger, &'static str);

impl Drop for LogsWhenDropped {
    fn drop(&mut self) {
        self.0.log(Severity::Info, self.1).unwrap();
    }
}

thread_local! {
    static EARLY: RefCell<Option<LogsWhenDropped>> = const { RefCell::new(None) };
    static LATE: RefCell<Option<LogsWhenDropped>> = const { RefCell::new(None) };
}

/// One local is created before the thread's ring and one after it, so one of them is destroyed
/// after the ring in either order of destruction.
#[test]
fn a_destructor_of_a_thread_local_may_log() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let client = env.client(&[receiver.address], "");
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            EARLY.set(Some(LogsWhenDropped(client.stream("lines").unwrap(), "early")));
            client.log(Severity::Info, "alive").unwrap();
            LATE.set(Some(LogsWhenDropped(client.stream("lines").unwrap(), "late")));
        });
        // The scope would wait only for the closure, and not for the destructors.
        thread.join().unwrap();
    });
    client.close(wait::TIMEOUT).unwrap();
    let mut found = cat_lines(&[env.receiver_dir(0)]);
    found.sort();
    assert_eq!(found, [&b"alive"[..], b"early", b"late"]);
}
