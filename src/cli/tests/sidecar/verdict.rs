//! What `verify` says of the times in which a sidecar was away.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use crate::Host;
use crate::shutdown::start_without_access;
use crate::support::{reserved_address, test_env, wait};

/// Returns whether `verify --strict` passes, and its last line.
pub fn verdict(host: &Host) -> (bool, String) {
    let (code, output) = test_env::run("verify", &[host.env.receiver_dir(0)], &["--strict"]);
    let output = String::from_utf8(output).unwrap();
    (code == Some(0), output.lines().last().unwrap().to_owned())
}

fn start(host: &mut Host) {
    let glob = host.log("pods/*/*/*.log");
    host.start(&["--start=beginning", "--tail", glob.to_str().unwrap()]);
}

#[test]
fn a_restart_is_complete_but_a_pod_that_goes_meanwhile_is_unknown() {
    let mut host = Host::new();
    for text in ["first run", "second run"] {
        host.write_pod_log("shop_job_1", text);
        start(&mut host);
        host.record(text);
        host.stop();
    }
    let (passes, line) = verdict(&host);
    assert!(passes, "{line}");

    fs::remove_dir_all(host.log("pods/shop_job_1")).unwrap();
    start(&mut host);
    wait::until("a run without records tells its pause", || !verdict(&host).0);
    host.stop();
    let (passes, line) = verdict(&host);
    assert!(!passes && line.contains("UNKNOWN") && !line.contains("LOST"), "{line}");
}

#[test]
fn a_killed_container_is_complete_if_its_successor_reads_all_input_again() {
    let listener = format!("--http={}", reserved_address());
    for (flag, is_complete) in
        [("--set=spool.sync=batch", true), ("--set=spool.sync=none", false), (&listener, false)]
    {
        let mut host = Host::new();
        let arguments = ["--start=beginning", "--tail", &host.pattern(), flag];
        fs::write(host.log("a.log"), "first\n").unwrap();
        host.start(&arguments);
        host.record("first");
        host.signal("-KILL");
        host.sidecar.take().unwrap().wait().unwrap();
        fs::remove_dir_all(host.env.ring_dir()).unwrap();

        fs::write(host.log("a.log"), "first\nsecond\n").unwrap();
        host.start(&arguments);
        host.record("second");
        host.stop();
        let (passes, line) = verdict(&host);
        assert_eq!(passes, is_complete, "{flag}: {line}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_truncation_is_unknown_if_the_sidecar_has_missed_a_write() {
    let mut host = Host::new();
    let mut log = File::options().append(true).create(true).open(host.log("a.log")).unwrap();
    log.write_all(b"first\n").unwrap();
    host.start(&["--start=beginning", "--tail", &host.pattern()]);
    host.record("first");

    log.set_len(0).unwrap();
    log.write_all(b"second\n").unwrap();
    host.record("second");
    host.stop();
    let (passes, line) = verdict(&host);
    assert!(passes, "{line}");

    host.start(&["--tail", &host.pattern()]);
    log.write_all(b"third\n").unwrap();
    host.record("third");
    host.signal("-STOP");
    log.write_all(b"missed\n").unwrap();
    log.set_len(0).unwrap();
    log.write_all(b"fourth\n").unwrap();
    host.signal("-CONT");
    host.record("fourth");
    host.stop();

    let (passes, line) = verdict(&host);
    let has_all = host.texts(4).iter().any(|text| text == "missed");
    assert!(has_all || !passes, "{line}");
}

/// Has `rotate` put the line "missed" into `a.log.1` between two runs, and makes that unreadable.
fn check_unreadable_rotation(rotate: fn(&Host)) {
    let mut host = Host::new();
    fs::write(host.log("a.log"), "first\n").unwrap();
    host.start(&["--start=beginning", "--tail", &host.pattern()]);
    host.record("first");
    host.stop();

    rotate(&host);
    let rotated = host.log("a.log.1");
    fs::set_permissions(&rotated, fs::Permissions::from_mode(0o000)).unwrap();
    fs::write(host.log("a.log"), "last\n").unwrap();
    start_without_access(&mut host, &rotated);
    host.record("last");
    host.signal("-TERM");
    let output = host.sidecar.take().unwrap().wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let (passes, line) = verdict(&host);
    assert!(!passes && line.contains("may not have read"), "{line}");

    fs::set_permissions(&rotated, fs::Permissions::from_mode(0o600)).unwrap();
    host.start(&["--tail", &host.pattern()]);
    host.record("missed");
    host.stop();
    let (passes, line) = verdict(&host);
    assert!(passes, "{line}");
}

#[test]
fn a_rotated_file_that_has_grown_is_unknown_until_it_is_readable() {
    check_unreadable_rotation(|host| {
        fs::write(host.log("a.log"), "first\nmissed\n").unwrap();
        fs::rename(host.log("a.log"), host.log("a.log.1")).unwrap();
    });
}

#[test]
fn a_rotated_file_that_was_never_seen_is_unknown_until_it_is_readable() {
    check_unreadable_rotation(|host| {
        fs::rename(host.log("a.log"), host.log("a.log.2")).unwrap();
        fs::write(host.log("a.log.1"), "missed\n").unwrap();
    });
}

/// Counts the runs with a stored watermark. `verify` would wait for their next one.
fn runs_with_watermarks(host: &Host) -> usize {
    let mut runs = BTreeSet::new();
    for file in fs::read_dir(host.env.receiver_dir(0).join("watermarks")).into_iter().flatten() {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        runs.extend(text.lines().filter_map(|line| line.split(' ').nth(1)).map(str::to_owned));
    }
    runs.len()
}

#[test]
fn a_sidecar_without_records_sends_watermarks_and_its_end() {
    let mut host = Host::new();
    fs::write(host.log("a.log"), "").unwrap();
    host.start(&["--tail", &host.pattern()]);
    wait::until("the idle run sends a watermark", || runs_with_watermarks(&host) == 1);
    host.signal("-KILL");

    host.start(&["--tail", &host.pattern()]);
    wait::until("its successor sends one", || runs_with_watermarks(&host) == 2);
    host.stop();

    let dirs = [host.env.receiver_dir(0)];
    let (code, output) = test_env::run("verify", &dirs, &["--strict", "--since=10m"]);
    let report = String::from_utf8(output).unwrap();
    assert_eq!(report.matches("  ended ").count(), 2, "{report}");
    assert_eq!(code, Some(0), "{report}");
}
