//! Statistics under load: every snapshot adds up, and no counter decreases.
//!
//! `stored` includes the spool's own count, so a record that the spool miscounts breaks the sum.

use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use logdrive::stats::StatValue;
use logdrive::{Client, Code, Severity, Snapshot};
use serde_json::Value;

use crate::support::scripted::ScriptedReceiver;
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::wait::{self, TIMEOUT};
use crate::support::{ReceiverProcess, logdrive, process, reserved_address};

const OPTIONS: &str = "linger=1ms&batch.records_max=20&ring.full=block&ring.full_deadline=1m\
    &ring.bytes_max=1MiB&spool.bytes_max=16MiB&record.truncate=false&warnings=false";
const RECORDS: u64 = 2_000;
/// The numeric statistics that may decrease.
const GAUGES: [&str; 8] = [
    "arena_used_percent",
    "slots_left",
    "spool_memory_bytes",
    "stored",
    "stored_bytes",
    "oldest_ms",
    "adopted_stored",
    "adopted_slots",
];

fn assert_adds_up(stats: &Snapshot) {
    let sender = &stats.sender;
    let lost = stats.dropped_total() + sender.damaged + stats.lost_at_close;
    let states = sender.delivered + sender.unconfirmed + lost + sender.stored;
    assert_eq!(stats.accepted + sender.adopted_stored, states, "{stats:?}");
    assert!(sender.adopted_stored <= sender.stored, "{stats:?}");
    assert!(stats.loss_reports <= stats.accepted, "{stats:?}");
    assert!(stats.dead_letters_lost <= lost + sender.adopted_dropped, "{stats:?}");
    assert_eq!((sender.damaged, stats.panics), (0, 0), "{stats:?}");
}

fn assert_no_decrease(before: &Snapshot, after: &Snapshot) {
    for ((name, old), (_, new)) in before.figures().into_iter().zip(after.figures()) {
        let has_decreased = match (old, new) {
            (StatValue::Number(old), StatValue::Number(new)) => new < old,
            (StatValue::Reasons(old), StatValue::Reasons(new)) => {
                !old.iter().all(|old| new.iter().any(|new| new.0 == old.0 && new.1 >= old.1))
            }
            _ => false,
        };
        assert!(!has_decreased || GAUGES.contains(&name), "{name}: {before:?}, then {after:?}");
    }
}

/// Runs `load`, and meanwhile checks snapshots of every destination. Returns the last ones.
fn watch(client: &Client, load: impl FnOnce() + Send) -> Vec<Snapshot> {
    thread::scope(|scope| {
        let load = scope.spawn(load);
        let mut previous = Vec::new();
        loop {
            let is_last = load.is_finished();
            let current = Vec::from_iter(client.health().into_iter().map(|it| it.stats));
            for stats in &current {
                assert_adds_up(stats);
            }
            for (before, after) in previous.iter().zip(&current) {
                assert_no_decrease(before, after);
            }
            if is_last {
                return current;
            }
            previous = current;
            thread::yield_now();
        }
    })
}

/// Checks a snapshot after each record, so that their number does not depend on the scheduler.
fn log(client: &Client, records: u64, text: &str) {
    for _ in 0..records {
        client.log(Severity::Warn, text).unwrap();
        assert_adds_up(&client.stats());
    }
}

/// Causes a refusal report, which is in the spool but not in the statistics.
fn refuse(client: &Client) {
    let outcome = client.log_with(Severity::Warn, "x", &[("logdrive.id", b"")]);
    assert_eq!(outcome, Err(Code::InvalidArgument));
}

fn close(client: &Client) {
    client.clone().close(TIMEOUT).unwrap();
}

fn assert_delivered(stats: &Snapshot, records: u64) {
    let sender = &stats.sender;
    assert_eq!((stats.accepted, sender.delivered), (records, records), "{stats:?}");
    assert_eq!((sender.stored, sender.stored_bytes), (0, 0), "{stats:?}");
}

fn file_client(env: &TestEnv, options: &str) -> Client {
    let (file, rings) = (env.file("app.log"), env.ring_dir());
    let url = format!("file://{}?ring.dir={}&{OPTIONS}&{options}", file.display(), rings.display());
    Client::open(&url).unwrap()
}

fn line_count(env: &TestEnv) -> u64 {
    fs::read_to_string(env.file("app.log")).unwrap().lines().count() as u64
}

#[test]
fn with_a_file_and_the_recorder() {
    let env = TestEnv::new();
    let client = file_client(&env, "level=info&recorder=debug");
    let last = watch(&client, || {
        for _ in 0..20 {
            log(&client, RECORDS / 20, "line");
            client.debug("recorded");
            client.error("failed");
        }
        client.flush(TIMEOUT).unwrap();
    });
    assert!(last[0].accepted > RECORDS + 20, "no recorded line: {last:?}");
    close(&client);
    assert_delivered(&client.stats(), line_count(&env));
}

#[test]
fn with_workers_several_destinations_and_refusal_reports() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let copy = format!("destination.copy=file://{}?level=warn", env.file("app.log").display());
    let client = env.client(&[receiver.address], &format!("{OPTIONS}&workers=2&{copy}"));
    let last = watch(&client, || {
        for _ in 0..10 {
            // A burst keeps the workers busy, so that records wait in the rings.
            for _ in 0..RECORDS / 2 {
                client.log(Severity::Info, "burst").unwrap();
            }
            log(&client, RECORDS / 10, "line");
            refuse(&client);
            client.flush(TIMEOUT).unwrap();
        }
    });
    assert_delivered(&last[0], 6 * RECORDS);
    assert_delivered(&last[1], RECORDS);
    assert_eq!(cat_lines(&[env.receiver_dir(0)]).len() as u64, 6 * RECORDS);
    close(&client);
}

#[test]
fn with_an_adopted_backlog_evictions_and_loss_reports() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let (options, text) = (format!("{OPTIONS}&codec=none"), "x".repeat(10_000));
    let earlier = env.client(&[address], &options);
    let left = watch(&earlier, || {
        log(&earlier, 200, &text);
        earlier.clone().close(Duration::ZERO).unwrap_err();
    });
    assert_eq!(left[0].sender.stored, 200);
    let client = env.client(&[address], &options);
    let last = watch(&client, || {
        wait::until("the backlog is adopted", || client.stats().sender.adopted_stored == 200);
        log(&client, RECORDS, &text);
        wait::until("records are evicted", || client.stats().dropped_total() > 0);
        let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
        close(&client);
    });
    let (stats, sender) = (&last[0], &last[0].sender);
    assert!(stats.loss_reports > 0, "{stats:?}");
    assert_eq!((stats.accepted - stats.loss_reports, sender.stored), (RECORDS, 0), "{stats:?}");
    assert_eq!(sender.adopted_delivered + sender.adopted_dropped, 200, "{stats:?}");
}

#[test]
fn with_rejections_and_dead_letters() {
    for (quota, unsaved) in [("1MiB", 0), ("0", 5)] {
        let (env, broker) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
        broker.refuse(b"poison");
        let options = format!("{OPTIONS}&dead_letters.bytes_max={quota}");
        let url = env.url_with_scheme("kafka", &[broker.address], &options);
        let client = Client::open(&url).unwrap();
        let last = watch(&client, || {
            for _ in 0..5 {
                log(&client, 1, "poison");
                log(&client, 100, "line");
            }
            close(&client);
        });
        let stats = &last[0];
        assert_eq!((stats.dropped_total(), stats.dead_letters_lost), (5, unsaved), "{stats:?}");
        assert_eq!(stats.sender.delivered, broker.stored().len() as u64, "{stats:?}");
    }
}

#[test]
fn with_rejected_refusal_reports() {
    const INVALID_RECORD: i16 = 87;
    let (env, receiver) = (TestEnv::new(), ScriptedReceiver::start(&[0], INVALID_RECORD));
    let client = env.client(&[receiver.address], OPTIONS);
    let last = watch(&client, || {
        log(&client, 1, "line");
        client.flush(TIMEOUT).unwrap();
        refuse(&client);
        close(&client);
    });
    let stats = &last[0];
    assert!(stats.loss_reports > 0, "{stats:?}");
    assert_eq!((stats.sender.delivered, stats.dropped_total()), (1, stats.loss_reports));
}

#[test]
fn in_a_parent_and_its_forked_child() {
    const IS_ALONE: &str = "SNAPSHOTS_TEST_IS_ALONE";
    if std::env::var_os(IS_ALONE).is_none() {
        // A child of this process would inherit the sockets and locks of other tests.
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", thread::current().name().unwrap()]).env(IS_ALONE, "1");
        let output = command.output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
        return;
    }
    let env = TestEnv::new();
    let client = file_client(&env, "name=forked");
    let load = || {
        log(&client, RECORDS, "line");
        close(&client);
    };
    log(&client, 100, "before the fork");
    let child = process::fork(|| {
        assert_delivered(&watch(&client, load)[0], RECORDS);
        true
    });
    assert_delivered(&watch(&client, load)[0], RECORDS + 100);
    process::wait_for(child);
    assert_eq!(line_count(&env), 2 * RECORDS + 100);
}

#[test]
fn as_top_and_metrics_read_them() {
    let env = TestEnv::new();
    let client = file_client(&env, "name=shop");
    let rings = env.ring_dir().display().to_string();
    let mut accepted = vec![0];
    let observe = || {
        let top = logdrive(&["top", "--json", "--dir", &rings]);
        let top: Value = serde_json::from_slice(&top.stdout).unwrap();
        let figure = |name: &str| top["processes"][0]["figures"][name].as_u64().unwrap_or(0);
        assert_eq!(figure("accepted"), figure("delivered") + figure("stored"), "{top}");
        accepted.push(figure("accepted"));

        let page = String::from_utf8(logdrive(&["metrics", "--dir", &rings]).stdout).unwrap();
        let metric = |name: &str| {
            let prefix = format!("logdrive_{name}{{name=\"shop\"}} ");
            let value = page.lines().find_map(|line| line.strip_prefix(&prefix));
            value.unwrap().parse::<u64>().unwrap()
        };
        let states = metric("records_delivered_total") + metric("spool_records");
        assert_eq!(metric("records_accepted_total"), states, "{page}");
        accepted.push(states);

        accepted.dedup();
        assert!(accepted.is_sorted(), "{accepted:?}");
        accepted.len() > 3
    };
    log(&client, 1, "line");
    thread::scope(|scope| {
        let observer = scope.spawn(|| wait::until("three snapshots are published", observe));
        while !observer.is_finished() {
            log(&client, 100, "line");
            client.flush(TIMEOUT).unwrap();
        }
    });
    close(&client);
}
