//! Log calls that a signal handler leaves with `siglongjmp`, and those that it only interrupts.
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

/// Runs `c/abandoned.c`, and checks that the log has each record whose call returned, once, whole
/// and in order.
fn check(arguments: &str, options: &str) {
    let dir = tempfile::tempdir().unwrap();
    let program = support::compile("c/abandoned.c", &["-O2", "-Wl,-z,now"], dir.path());
    let at = dir.path().display();
    let url = format!("file://{at}/log?ring.dir={at}/rings&format=json&{options}");
    let output = support::succeed(Command::new(program).arg(url).args(arguments.split(' ')));
    let numbers = Vec::from_iter(output.lines().map(|line| line.parse::<usize>().unwrap()));
    let [abandoned @ .., handled, count] = numbers.as_slice() else { panic!("{output}") };
    let abandoned = BTreeSet::from_iter(abandoned);

    let mut logged = Vec::new();
    let mut from_handlers = 0;
    for line in std::fs::read_to_string(dir.path().join("log")).unwrap().lines() {
        let document = serde_json::from_str::<Value>(line).unwrap();
        let message = document["message"].as_str().unwrap();
        // A handler's call is refused if it interrupts a slow one.
        if message.starts_with("logdrive: ") && message.ends_with("in total (reentrant)") {
            continue;
        }

        assert_eq!(document["logger"], "child", "{line}");
        if message == "handler" {
            from_handlers += 1;
            continue;
        }
        let words = Vec::from_iter(message.split(' '));
        let [number, length, text] = words.as_slice() else { panic!("{line}") };
        let number = number.parse::<usize>().unwrap();
        let letter = char::from(b'a' + (number % 26) as u8);
        assert_eq!(*text, letter.to_string().repeat(length.parse().unwrap()));
        assert_eq!(document["outer"], "scope", "{line}");
        logged.push(number);
    }
    assert_eq!(from_handlers, *handled);
    assert!(logged.is_sorted_by(|earlier, later| earlier < later));
    logged.retain(|number| !abandoned.contains(number));
    assert!(logged.into_iter().eq((0..*count).filter(|number| !abandoned.contains(number))));
}

#[test]
fn a_thread_logs_again_after_leaving_the_headers_write() {
    check("leave header 1", "");
}

#[test]
fn a_thread_logs_again_after_leaving_the_librarys_write() {
    check("leave library 53", "");
}

#[test]
fn a_thread_logs_again_after_leaving_a_move_to_a_new_chunk() {
    check("leave move 41", "");
}

#[test]
fn a_thread_logs_again_after_leaving_a_call_in_a_new_scope() {
    check("leave scope 997", "");
}

#[test]
fn a_thread_logs_again_after_leaving_a_record_that_spans_chunks() {
    check("leave fragments 1999", "");
}

#[test]
fn a_thread_logs_again_after_leaving_a_write_to_the_flight_recorder() {
    check("leave recorder 997", "recorder=debug&recorder.bytes=16MiB");
}

#[test]
fn a_handler_that_returns_does_not_disturb_the_call() {
    check("return header 1", "");
    check("return scope 1499", "");
}

#[test]
fn a_storm_of_jumps_loses_no_record() {
    check("storm own 1000", "ring.full=block&ring.full_deadline=50s");
}

#[test]
fn a_storm_of_jumps_loses_no_record_while_calls_wait_for_room() {
    check("storm own 300", "ring.bytes_max=1MiB&ring.full=block&ring.full_deadline=50s");
}

#[test]
fn a_storm_of_jumps_does_not_leave_the_shared_ring_locked() {
    check("storm shared 300", "ring.bytes_max=1MiB&ring.full=block&ring.full_deadline=50s");
}
