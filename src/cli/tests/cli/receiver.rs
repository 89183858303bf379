//! The receiver over real sockets: invalid clients alongside valid ones, and SIGKILL.

use std::collections::BTreeSet;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use logdrive::receiver::{Options, Receiver, ReceiverError, Refusal, StoreError, Sync};

use crate::support::scripted::{
    CORRUPT_MESSAGE, INVALID_RECORD, INVALID_TOPIC, KAFKA_STORAGE_ERROR, MESSAGE_TOO_LARGE,
    UNSUPPORTED_FOR_MESSAGE_FORMAT,
};
use crate::support::{BatchSpec, Client, DEADLINE, ReceiverProcess, cat, logdrive};

fn options(dir: &Path) -> Options {
    Options::new("127.0.0.1:0".parse().unwrap(), dir.join("r"))
}

#[test]
fn receiver_raises_its_descriptor_limit() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = ReceiverProcess::start_with_limit("-Sn 32", &dir.path().join("r"), &[]);
    let mut clients = Vec::new();
    for offset in 0i64..64 {
        let mut client = Client::connect(receiver.address);
        let batch = BatchSpec::of(offset.unsigned_abs(), 1).batch();
        assert_eq!(client.produce("t", &batch).unwrap(), (0, offset));
        clients.push(client);
    }
}

#[test]
fn malformed_request_closes_only_its_own_connection() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = Receiver::start(options(dir.path())).unwrap();
    let mut good = Client::connect(receiver.local_addr());
    assert_eq!(good.produce("t", &BatchSpec::of(0, 3).batch()).unwrap(), (0, 0));
    let unknown_api = b"\x00\x00\x00\x0a\x00\x63\x00\x00\x00\x00\x00\x01\xff\xff";
    let unsupported_version = b"\x00\x00\x00\x0a\x00\x00\x00\x02\x00\x00\x00\x01\xff\xff";
    let truncated_body = b"\x00\x00\x00\x0c\x00\x00\x00\x08\x00\x00\x00\x01\xff\xff\xff\xff";
    let cases: [(&[u8], Refusal); 6] = [
        (b"GET / HTTP/1.1\r\n\r\n", Refusal::FrameTooLarge),
        (&[0x7f, 0xff, 0xff, 0xff], Refusal::FrameTooLarge),
        (&[0xff; 64], Refusal::Malformed),
        (unknown_api, Refusal::Malformed),
        (unsupported_version, Refusal::Malformed),
        (truncated_body, Refusal::Malformed),
    ];
    for (bytes, reason) in cases {
        let before = receiver.stats().refused_for(reason);
        let mut hostile = Client::connect(receiver.local_addr());
        hostile.stream.write_all(bytes).unwrap();
        hostile.wait_for_close();
        assert_eq!(receiver.stats().refused_for(reason), before + 1, "{bytes:?}");
        let sequence = receiver.stats().records;
        let offset = i64::try_from(sequence).unwrap();
        assert_eq!(good.produce("t", &BatchSpec::of(sequence, 1).batch()).unwrap(), (0, offset));
    }
}

#[test]
fn invalid_batches_get_kafka_error_codes_and_are_not_stored() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = Receiver::start(options(dir.path())).unwrap();
    let mut client = Client::connect(receiver.local_addr());
    let good = BatchSpec::of(0, 3).batch();
    let changed = |at: usize, to: u8| {
        let mut batch = good.clone();
        batch[at] = to;
        batch
    };
    for (topic, batch, code) in [
        ("t", changed(16, 1), UNSUPPORTED_FOR_MESSAGE_FORMAT),
        ("t", changed(70, 0xee), CORRUPT_MESSAGE),
        ("t", changed(60, 9), INVALID_RECORD),
        ("t", vec![2; 1_048_589], MESSAGE_TOO_LARGE),
        ("../t", good.clone(), INVALID_TOPIC),
        ("..", good.clone(), INVALID_TOPIC),
    ] {
        assert_eq!(client.produce(topic, &batch).unwrap().0, code);
    }
    assert_eq!(receiver.stats().batches, 0);
    let names: Vec<_> = std::fs::read_dir(dir.path().join("r")).unwrap().collect();
    assert_eq!(names.len(), 2, "only the lock and the uptime");
    assert_eq!(client.produce("t", &good).unwrap(), (0, 0));
}

#[test]
fn frame_sizes_are_not_preallocated_and_slow_clients_time_out() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = Receiver::start(Options {
        first_frame_timeout: Duration::from_secs(1),
        progress_timeout: Duration::from_secs(1),
        ..options(dir.path())
    })
    .unwrap();
    let resident_before = resident_bytes();
    let announcement = [&((4u32 << 20) - 4).to_be_bytes()[..], &[0; 10]].concat();
    let mut oversized_clients = [(); 200].map(|()| {
        let mut oversized = Client::connect(receiver.local_addr());
        oversized.stream.write_all(&announcement).unwrap();
        oversized
    });
    let mut good = Client::connect(receiver.local_addr());
    assert_eq!(good.produce("t", &BatchSpec::of(0, 1).batch()).unwrap().0, 0);
    let grown = resident_bytes().saturating_sub(resident_before);
    assert!(
        grown < 200 * (64 << 10) + (64 << 20),
        "200 announced 4 MiB each: grew by {grown} bytes"
    );
    // This client completes one request and then sends a frame byte by byte.
    let mut slow = Client::connect(receiver.local_addr());
    slow.produce("t", &BatchSpec::of(1, 1).batch()).unwrap();
    slow.stream.write_all(&1000u32.to_be_bytes()).unwrap();
    slow.stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let mut sent = 0;
    while slow.stream.write_all(&[0]).is_ok() {
        sent += 1;
        assert!(sent < 900, "the receiver closes it before the frame is whole");
        let mut byte = [0];
        if matches!(std::io::Read::read(&mut slow.stream, &mut byte), Ok(0)) {
            break;
        }
    }
    oversized_clients.iter_mut().for_each(Client::wait_for_close);
    let stats = receiver.stats();
    assert_eq!(stats.refused_for(Refusal::FirstFrameTimeout), 200);
    assert_eq!(stats.refused_for(Refusal::TooSlow), 1);
    assert_eq!(good.produce("t", &BatchSpec::of(2, 1).batch()).unwrap().0, 0);
}

#[test]
fn idle_connections_are_evicted_at_the_connection_limit() {
    let dir = tempfile::tempdir().unwrap();
    let (reports, reported) = mpsc::sync_channel(9);
    let reports = Some(reports);
    let limited = Options { connections_max: 4, reports, ..options(dir.path()) };
    let receiver = Receiver::start(limited).unwrap();
    let mut good = Client::connect(receiver.local_addr());
    good.produce("t", &BatchSpec::of(0, 1).batch()).unwrap();
    let idle_clients: Vec<_> = (0..20).map(|_| Client::connect(receiver.local_addr())).collect();
    let mut late = Client::connect(receiver.local_addr());
    assert_eq!(late.produce("t", &BatchSpec::of(1, 1).batch()).unwrap().0, 0);
    assert_eq!(good.produce("t", &BatchSpec::of(2, 1).batch()).unwrap().0, 0);
    let stats = receiver.stats();
    assert_eq!(stats.connections, 22);
    assert_eq!(stats.connections_open, 4);
    assert_eq!(stats.refused_for(Refusal::TooManyConnections), 18);
    let reported: Vec<_> = reported.try_iter().collect();
    assert!(
        reported.len() == 1 && reported[0].contains("limit of 4; raise --connections-max"),
        "{reported:?}"
    );
    drop(idle_clients);
}

#[test]
fn responses_are_ordered_in_every_sync_mode() {
    for sync in [Sync::None, Sync::Batch, Sync::Interval(Duration::from_millis(20))] {
        let dir = tempfile::tempdir().unwrap();
        let receiver = Receiver::start(Options { sync, ..options(dir.path()) }).unwrap();
        let mut client = Client::connect(receiver.local_addr());
        for n in 0..50 {
            client.send("t", &BatchSpec::of(n, 1).batch(), 1).unwrap();
            client.send("t", &BatchSpec::of(n, 1).batch(), -1).unwrap();
            client.send("bad/topic", &BatchSpec::of(n, 1).batch(), 1).unwrap();
        }
        for n in 0..50 {
            let offset = i64::from(n);
            assert_eq!(client.receive().unwrap(), (3 * n, 0, offset));
            assert_eq!(client.receive().unwrap(), (3 * n + 1, 0, offset), "a repeat");
            assert_eq!(client.receive().unwrap(), (3 * n + 2, INVALID_TOPIC, -1));
        }
        let stats = receiver.shutdown(DEADLINE).unwrap();
        assert_eq!((stats.batches, stats.duplicates), (50, 50));
    }
}

#[test]
fn half_closed_client_gets_responses_pending_a_sync() {
    let dir = tempfile::tempdir().unwrap();
    let sync = Sync::Interval(Duration::from_millis(20));
    let receiver = Receiver::start(Options { sync, ..options(dir.path()) }).unwrap();
    let mut client = Client::connect(receiver.local_addr());
    client.send("t", &BatchSpec::of(0, 1).batch(), 1).unwrap();
    client.stream.shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!(client.receive().unwrap(), (0, 0, 0));
    client.wait_for_close();
}

#[test]
fn acks_0_gets_no_answer_and_an_error_closes_the_connection() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = Receiver::start(options(dir.path())).unwrap();
    let mut client = Client::connect(receiver.local_addr());
    client.send("t", &BatchSpec::of(0, 1).batch(), 0).unwrap();
    let second = client.send("t", &BatchSpec::of(1, 1).batch(), 1).unwrap();
    assert_eq!(client.receive().unwrap(), (second, 0, 1), "the only answer");
    client.send("bad/topic", &BatchSpec::of(2, 1).batch(), 0).unwrap();
    client.wait_for_close();
}

#[test]
fn client_that_never_reads_is_disconnected() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = Receiver::start(Options {
        progress_timeout: Duration::from_secs(1),
        ..options(dir.path())
    })
    .unwrap();
    let mut client = Client::connect(receiver.local_addr());
    let frame = large_response_request();
    client.stream.set_write_timeout(Some(DEADLINE)).unwrap();
    let mut sent = 0;
    while client.stream.write_all(&frame).is_ok() {
        sent += 1;
        assert!(sent < 10_000, "the receiver stops reading when its answers are not taken");
    }
    assert_eq!(receiver.stats().refused_for(Refusal::TooSlow), 1);
}

#[test]
fn backlogged_responses_are_all_sent() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = Receiver::start(options(dir.path())).unwrap();
    let mut client = Client::connect(receiver.local_addr());
    let requests = 60;
    let mut writer = client.stream.try_clone().unwrap();
    let writing = std::thread::Builder::new()
        .spawn(move || {
            writer.write_all(&large_response_request().repeat(requests)).unwrap();
            // The receiver must still send all responses after the client's half-close.
            writer.shutdown(std::net::Shutdown::Write).unwrap();
        })
        .unwrap();
    for _ in 0..requests {
        assert!(client.receive_frame().unwrap().len() > 4000 * 20);
    }
    writing.join().unwrap();
    client.wait_for_close();
}

/// Returns a small request with a large response: Metadata v1 for 4000 topics.
fn large_response_request() -> Vec<u8> {
    let mut body = b"\x00\x03\x00\x01\x00\x00\x00\x00\xff\xff\x00\x00\x0f\xa0".to_vec();
    body.extend(b"\x00\x01t".repeat(4000));
    let mut frame = u32::try_from(body.len()).unwrap().to_be_bytes().to_vec();
    frame.extend(body);
    frame
}

#[test]
fn write_failure_returns_storage_error_and_starts_a_new_segment() {
    let dir = tempfile::tempdir().unwrap();
    for sync in ["none", "batch"] {
        let dir = dir.path().join(sync);
        let process = ReceiverProcess::start_with_limit("-f 100", &dir, &["--sync", sync]);
        let mut client = Client::connect(process.address);
        let mut refused = 0;
        for n in 0..50 {
            let batch = BatchSpec::of(n * 100, 100).batch();
            for attempt in 0.. {
                match client.produce("t", &batch).unwrap().0 {
                    0 => break,
                    KAFKA_STORAGE_ERROR => refused += 1,
                    code => panic!("error {code}"),
                }
                assert!(attempt < 3, "a new file takes what the full one did not");
            }
        }
        assert!(refused > 0, "the limit was met");
        let (_, summary) = process.terminate();
        assert!(summary.contains(&format!("refused storage: {refused}")), "{summary}");
        let printed: Vec<_> =
            summary.lines().filter(|line| line.contains("cannot store")).collect();
        assert_eq!(printed.len(), 1, "once a minute: {summary}");
        assert!(printed[0].contains("topic t: File too large"), "{summary}");
        let dir = dir.to_str().unwrap();
        let verified = logdrive(&["verify", dir]);
        assert_eq!(verified.status.code(), Some(3), "it lacks only its end: {verified:?}");
        let expected: Vec<_> = (0..5000).map(|n| BatchSpec::of(0, 0).value(n)).collect();
        assert_eq!(cat(&[dir]), expected);
    }
}

#[test]
fn removed_data_directory_is_reported_with_a_fix() {
    let dir = tempfile::tempdir().unwrap();
    let (reports, reported) = mpsc::sync_channel(9);
    let options = Options { reports: Some(reports), ..options(dir.path()) };
    let receiver = Receiver::start(options).unwrap();
    let mut client = Client::connect(receiver.local_addr());
    std::fs::remove_dir_all(dir.path().join("r")).unwrap();
    assert_eq!(client.produce("t", &BatchSpec::of(0, 1).batch()).unwrap().0, KAFKA_STORAGE_ERROR);
    let text = reported.recv_timeout(DEADLINE).unwrap();
    assert!(text.starts_with("cannot store topic t: No such file or directory"), "{text}");
    assert!(text.contains("recreate the data directory"), "{text}");
    std::fs::create_dir(dir.path().join("r")).unwrap();
    assert_eq!(client.produce("t", &BatchSpec::of(0, 1).batch()).unwrap(), (0, 0));
}

#[test]
fn reloading_an_invalid_users_file_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let users = dir.path().join("users");
    std::fs::write(&users, "alice:wonder\n").unwrap();
    std::fs::set_permissions(&users, PermissionsExt::from_mode(0o600)).unwrap();
    let (reports, reported) = mpsc::sync_channel(9);
    let (sasl_users, reports) = (Some(users.clone()), Some(reports));
    let receiver = Receiver::start(Options { sasl_users, reports, ..options(dir.path()) }).unwrap();
    std::fs::write(&users, "nobody\n").unwrap();
    receiver.stopper().read_again();
    let text = reported.recv_timeout(DEADLINE).unwrap();
    assert!(text.starts_with("cannot reload certificates and users"), "{text}");
    assert!(text.contains(users.to_str().unwrap()), "{text}");
}

#[test]
fn startup_errors_identify_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    let first = Receiver::start(options(dir.path())).unwrap();
    let second = Receiver::start(options(dir.path()));
    assert!(matches!(second, Err(ReceiverError::Store(StoreError::InUse(_)))));
    let elsewhere = dir.path().join("other");
    let taken = Receiver::start(Options::new(first.local_addr(), elsewhere));
    assert!(matches!(taken, Err(ReceiverError::Listen { .. })));
    let file = dir.path().join("file");
    std::fs::write(&file, "").unwrap();
    let no_directory = Receiver::start(Options::new("127.0.0.1:0".parse().unwrap(), file)).err();
    assert!(no_directory.unwrap().to_string().ends_with("not a directory"));
    let bad = Receiver::start(Options { segment_bytes: 1, ..options(dir.path()) });
    assert!(matches!(bad, Err(ReceiverError::Options(_))));
    drop(first);
    Receiver::start(options(dir.path())).unwrap();
}

#[test]
fn sigterm_stops_cleanly_with_a_summary() {
    let dir = tempfile::tempdir().unwrap();
    let process = ReceiverProcess::start(dir.path(), &["--sync", "5", "--validate", "header"]);
    let mut client = Client::connect(process.address);
    // `systemctl reload` and closing a terminal both send SIGHUP.
    crate::support::process::signal(process.id(), "HUP");
    assert_eq!(client.produce("t", &BatchSpec::of(0, 3).batch()).unwrap(), (0, 0));
    let (code, summary) = process.terminate();
    assert_eq!(code, Some(0));
    assert!(summary.starts_with("received 3 records in 1 batches"), "{summary}");
    let bad = logdrive(&["receive", "--listen", "127.0.0.1:0", "--dir", "x", "--sync", "0"]);
    assert_eq!(bad.status.code(), Some(2));
}

#[test]
fn acknowledged_batches_survive_sigkill_under_load() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    let mut acknowledged = BTreeSet::new();
    let mut next = 0u64;
    for round in 0..6 {
        let sync = ["none", "batch", "1"][round % 3];
        let process = ReceiverProcess::start(dir.path(), &["--sync", sync]);
        let killed = AtomicBool::new(false);
        let (address, first) = (process.address, next);
        next = std::thread::scope(|scope| {
            let load = scope.spawn(|| {
                let mut client = Client::connect(address);
                let (mut sent, mut answered) = (first, first);
                let mut acks = Vec::new();
                loop {
                    // An idempotent producer has at most 5 batches in flight.
                    let send = client.send("t", &BatchSpec::of(sent * 10, 10).batch(), -1);
                    sent += 1;
                    if send.is_err() {
                        break;
                    }
                    if sent - answered < 5 {
                        continue;
                    }
                    match client.receive() {
                        Ok((_, 0, _)) => acks.push(answered),
                        Ok(refused) => panic!("refused: {refused:?}"),
                        Err(_) => break,
                    }
                    answered += 1;
                }
                assert!(killed.load(Ordering::SeqCst), "nothing but the kill ends it");
                (sent, acks)
            });
            let before = stored_batches(path);
            wait_until(|| stored_batches(path) >= before + 200 + 37 * round);
            killed.store(true, Ordering::SeqCst);
            process.kill();
            let (sent, acks) = load.join().unwrap();
            assert!(!acks.is_empty());
            acknowledged.extend(acks);
            sent
        });
    }
    let process = ReceiverProcess::start(dir.path(), &[]);
    process.terminate();
    let lines: BTreeSet<_> = cat(&[path]).into_iter().collect();
    for batch in &acknowledged {
        for number in batch * 10..batch * 10 + 10 {
            let line = BatchSpec::of(0, 0).value(number);
            assert!(lines.contains(&line), "{line} was acknowledged and is not there");
        }
    }
    let verified = logdrive(&["verify", "--json", path]);
    let text = String::from_utf8(verified.stdout).unwrap();
    assert!(text.contains("\"damaged\":[]") && text.contains("\"torn\":[]"), "{text}");
}

/// Estimates the number of batches in the segment from its size.
fn stored_batches(dir: &str) -> usize {
    let segment = Path::new(dir).join("t-0/00000000000000000000.log");
    let bytes = std::fs::metadata(segment).map_or(0, |metadata| metadata.len());
    usize::try_from(bytes).unwrap() / BatchSpec::of(1_000_000, 10).batch().len()
}

fn wait_until(condition: impl Fn() -> bool) {
    for _ in 0..DEADLINE.as_millis() {
        if condition() {
            return;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    panic!("not within {DEADLINE:?}");
}

/// Anonymous resident memory of this process. Excludes the rings and spools of parallel tests.
fn resident_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/statm").unwrap();
    let [resident, shared] =
        [1, 2].map(|at| status.split(' ').nth(at).unwrap().parse::<usize>().unwrap());
    (resident - shared) * 4096
}
