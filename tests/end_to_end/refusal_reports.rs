//! What readers learn about refused calls and reused record numbers.

use std::path::PathBuf;
use std::time::Duration;

use logdrive::{Code, Severity};

use crate::support::test_env::{TestEnv, cat, cat_lines, refusal_reports, run, verify};
use crate::support::{BatchSpec, Client, ReceiverProcess, reserved_address, wait};

fn verify_text(dirs: &[PathBuf], arguments: &[&str]) -> (Option<i32>, String) {
    let (code, out) = run("verify", dirs, arguments);
    (code, String::from_utf8(out).unwrap())
}

/// Logs from a second thread to a client with `ring.threads_max=1`.
fn refuse(client: &logdrive::Client) {
    let call = || client.log(Severity::Info, "refused");
    let outcome = std::thread::scope(|scope| scope.spawn(call).join().unwrap());
    assert_eq!(outcome, Err(Code::TooManyThreads));
}

#[test]
fn refusals_are_reported_by_reason_and_change_no_other_count() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0)];
    let receiver = ReceiverProcess::start(&dirs[0], &[]);
    let client = env.client(&[receiver.address], "ring.threads_max=1");
    let (clock, mut refused) = (logdrive::clock::Clock::start(), 0);
    let start = clock.moment();
    client.info("accepted");
    wait::until("two reports arrive without a flush", || {
        refuse(&client);
        refused += 1;
        client.stats().sender.delivered == 1 && refusal_reports(&dirs) >= 2
    });
    assert!(refusal_reports(&dirs) <= 1 + clock.moment().since(start).as_secs());
    client.log_with(Severity::Info, "x", &[("logdrive.id", b"")]).unwrap_err();
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!((stats.accepted, stats.sender.delivered, stats.sender.stored), (1, 1, 0));
    assert_eq!(cat_lines(&dirs), [b"accepted"]);

    let (code, text) = verify_text(&dirs, &["--expect", &format!("{}:1", stats.instance)]);
    let verdict = format!("{refused} records were REFUSED, and reported; no others");
    assert!(code == Some(0) && text.contains(&verdict) && !text.contains("complete"), "{text}");
    assert!(text.contains("  refused (too_many_threads): "), "{text}");
    let causes = format!(r#""causes":{{}},"refused":{{"too_many_threads":{refused}}}"#);
    assert!(verify(&dirs).contains(&causes), "{}", verify(&dirs));
}

#[test]
fn an_evicted_refusal_report_is_repeated() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let options = "spool.bytes_max=16MiB&codec=none&ring.full=block&ring.full_deadline=1m";
    let client = env.client(&[address], &format!("{options}&ring.threads_max=1"));
    client.info("first");
    refuse(&client);
    client.flush(Duration::from_millis(10)).unwrap_err();
    wait::until("the flush has stored it", || client.stats().sender.stored == 1);
    while client.stats().dropped_total() == 0 {
        client.log(Severity::Info, vec![b'x'; 100_000]).unwrap();
    }
    let dirs = [env.receiver_dir(0)];
    let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!(stats.accepted, stats.sender.delivered + stats.dropped_total());
    let expected = format!("{}:{}", stats.instance, stats.accepted);
    let (code, text) = verify_text(&dirs, &["--expect", &expected]);
    assert!(code == Some(0) && text.contains("LOST and 1 REFUSED"), "{text}");
}

#[test]
fn a_debug_storm_evicts_no_error() {
    for has_error in [true, false] {
        let (env, address) = (TestEnv::new(), reserved_address());
        let client = env.client(&[address], "spool.bytes_max=32MiB&ring.bytes_max=4MiB&codec=none");
        client.set_level(Severity::Trace);
        client.log(if has_error { Severity::Error } else { Severity::Debug }, "first").unwrap();
        let (filler, mut offered, mut shed) = (vec![b'x'; 50_000], 0, 0);
        while offered < 1_000 {
            match client.log(Severity::Debug, &filler) {
                Err(Code::RingFull) => std::thread::yield_now(),
                outcome => {
                    offered += 1;
                    shed += u32::from(outcome == Err(Code::SpoolFull));
                }
            }
        }
        wait::until("INFO is accepted", || client.log(Severity::Info, "last").is_ok());
        let dirs = [env.receiver_dir(0)];
        let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
        client.flush(wait::TIMEOUT).unwrap();
        wait::until("DEBUG is accepted again", || client.log(Severity::Debug, "after").is_ok());
        let stats = client.close(wait::TIMEOUT).unwrap();
        assert_eq!((shed > 0, stats.dropped_total() == 0), (has_error, has_error), "{stats:?}");
        assert_eq!(cat_lines(&dirs)[0] == b"first", has_error);
    }
}

#[test]
fn a_renewed_identity_keeps_loggers_and_earlier_records() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0)];
    let receiver = ReceiverProcess::start(&dirs[0], &[]);
    let client = env.client(&[receiver.address], "");
    let (audit, mut instances) = (client.stream("audit").unwrap(), Vec::new());
    for round in 0..3 {
        if round > 0 {
            client.renew_identity().unwrap();
        }
        client.log(Severity::Info, "plain").unwrap();
        logdrive::log!(audit, Severity::Info, "audit {}", round).unwrap();
        instances.push(format!("--expect={}:2", client.stats().instance));
    }
    let clone = client.clone();
    client.close(wait::TIMEOUT).unwrap();
    assert_eq!(clone.renew_identity().unwrap_err().code(), Code::Closed);
    let (code, text) = verify_text(&dirs, &Vec::from_iter(instances.iter().map(String::as_str)));
    assert_eq!((code, text.matches("end known: 2 records").count()), (Some(0), 3), "{text}");
    assert_eq!(cat(&dirs, &["--topic", "audit"]), b"audit 0\naudit 1\naudit 2\n");
    env.assert_no_slots(&env.ring_dir());
}

#[test]
fn verify_distinguishes_reused_numbers_from_duplicates() {
    let env = TestEnv::new();
    let dirs = [0, 1, 2].map(|number| env.receiver_dir(number));
    let mut other = logdrive::batch::Builder::with_capacity(0);
    let (value, headers) = (Some(&b"from a copy"[..]), std::iter::empty());
    other.push(&logdrive::batch::Record { timestamp_ms: 1, key: None, value, headers });
    let batches = [
        BatchSpec::of(0, 10).batch(),
        BatchSpec::of(5, 10).batch(),
        BatchSpec::of(7, 1).seal(other),
    ];
    for (dir, batch) in dirs.iter().zip(batches) {
        let receiver = ReceiverProcess::start(dir, &[]);
        assert_eq!(Client::connect(receiver.address).produce("lines", &batch).unwrap().0, 0);
    }
    verify(&dirs[..2]);
    let (code, text) = verify_text(&dirs, &[]);
    let finding = format!("record 7 of {} is stored with different contents", "01".repeat(16));
    assert!(code == Some(1) && text.contains(&finding), "{text}");
}
