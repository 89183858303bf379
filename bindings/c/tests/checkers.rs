//! Runs a correct program under the sanitizers and Valgrind (without suppressions) and strace.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::process::{Command, Output};

use support::{Checker, Receiver};

const THREADS: u64 = 3;

/// Runs `c/checked.c`, compiled with the extra `options`. `end` tells it how to end.
fn run(checker: Checker, options: &[&str], end: &str, records: u64) -> (Output, Receiver) {
    let receiver = Receiver::start();
    let options = [checker.compiler_options(), options].concat();
    let program = support::compile("c/checked.c", &options, receiver.path());
    let mut command: Command = checker.command(&program);
    command.args([&receiver.url(), end, &records.to_string()]);
    if end == "fork" {
        // ThreadSanitizer otherwise forbids threads in the child of a process with threads.
        command.env("TSAN_OPTIONS", "die_after_fork=0");
    }
    (support::run(&mut command), receiver)
}

const ENDS: &[&str] = &["close", "exit", "fork"];

fn assert_passes(checker: Checker, ends: &[&str], records: u64) {
    for &end in ends {
        let of_children = u64::from(end == "fork");
        let (output, receiver) = run(checker, &[], end, records);
        assert!(output.status.success(), "{end}: {}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(receiver.verified(), THREADS * records + of_children, "{end}");
    }
}

fn assert_reports(checker: Checker, bug: &str, expected: &str) {
    let (output, _receiver) = run(checker, &[bug], "close", 5);
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(report.contains(expected) && report.contains("on_event"), "{report}");
}

#[test]
fn thread_sanitizer_reports_only_a_race_of_the_application() {
    assert_passes(Checker::Thread, ENDS, 2000);
    assert_reports(Checker::Thread, "-DPROVE_RACE", "data race");
}

#[test]
fn address_sanitizer_reports_only_a_leak_of_the_application() {
    assert_passes(Checker::Address, ENDS, 10);
    assert_reports(Checker::Address, "-DPROVE_LEAK", "detected memory leaks");
}

#[test]
fn valgrind_reports_nothing_however_the_program_ends() {
    // `a_closed_client_leaves_no_memory_behind` covers a close in the gate.
    assert_passes(Checker::Valgrind, &support::by_tier(&["exit"], &["close", "fork"]), 5);
}

#[test]
fn a_closed_client_leaves_no_memory_behind() {
    let receiver = Receiver::start();
    let program = support::compile("c/reopen.c", &[], receiver.path());
    support::succeed(Checker::Valgrind.command(&program).arg(receiver.url()));
}

/// The limit leaves room for calls that vary with the host, as with its control groups.
#[test]
fn a_program_with_one_line_makes_few_system_calls() {
    const CALLS_MAX: usize = 500;
    let dir = tempfile::tempdir().unwrap();
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let program = support::compile("c/one_line.c", &[], dir.path());
    let count = |arguments: &[&str]| {
        let trace = dir.path().join("trace");
        let mut strace = Command::new("strace");
        // The number of waits depends on the machine's load.
        strace.args(["-fqq", "--trace=!futex", "-o"]).arg(&trace);
        support::succeed(strace.arg(&program).args(arguments));
        // A debug build of the standard library checks each descriptor before it closes it.
        let is_call = |line: &&str| !line.contains(" resumed>") && !line.contains("F_GETFD");
        std::fs::read_to_string(trace).unwrap().lines().filter(is_call).count()
    };
    let log = dir.path().join("logs/app.log");
    let url = format!(
        "file://{}?time_zone=local&ring.dir={}/rings",
        log.display(),
        memory.path().display()
    );
    let of_loader = count(&[]);
    for run in 1..=2 {
        let calls = count(&[&url]) - of_loader;
        assert!(calls <= CALLS_MAX, "{calls} system calls in run {run}");
        assert_eq!(std::fs::read_to_string(&log).unwrap().lines().count(), run);
    }
}
