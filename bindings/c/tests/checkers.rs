//! Runs a correct program under the sanitizers and Valgrind, without suppressions.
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
