//! SIGKILL to `logdrive run`, as the kubelet sends it to a whole container at its memory limit.

use std::fs;
use std::process::{Child, Stdio};

use serde_json::Value;

use super::{Host, LOGDRIVE, await_exit, field, stat, text};
use crate::support::{inspect_spool, test_env, wait};

const KILLED: &str = "logdrive run was killed";

/// Starts a program that runs `script` and then sleeps. Its last line waits for a continuation
/// until the test ends.
fn start(host: &Host, flags: &[&str], script: &str) -> Child {
    // The tests read the whole arena.
    let flags = [&["--flush-timeout=10m", "--set=ring.bytes_max=1MiB"], flags].concat();
    let script = format!("echo $$ >pid; {script}; exec sleep 600");
    host.wrapped(&flags, &script).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

fn await_in_arena(host: &Host, wanted: &str) {
    let has_text = |arena: Vec<u8>| String::from_utf8_lossy(&arena).contains(wanted);
    wait::until(wanted, || {
        let slots = host.env.slots(&host.env.ring_dir());
        slots.iter().any(|slot| fs::read(slot.join("arena")).is_ok_and(has_text))
    });
}

/// Kills `run`, and checks that Linux kills the program too.
fn kill(host: &Host, mut run: Child) {
    run.kill().unwrap();
    await_exit(&mut run);

    let pid = host.line_in("pid");
    wait::until("the program has ended", || ["", "Z"].contains(&stat(&pid, 0).as_str()));
}

fn drain(host: &Host) {
    let mut command = host.command(LOGDRIVE);
    let output = command.args(["drain", "--name=sh"]).arg(host.env.ring_dir()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn verify(host: &Host, flags: &[&str]) -> Value {
    let flags = [&["--json"], flags].concat();
    serde_json::from_slice(&test_env::run("verify", &[host.env.receiver_dir(0)], &flags).1).unwrap()
}

#[test]
fn the_next_run_sends_the_waiting_records_and_only_the_time_of_the_kill_is_unknown() {
    let host = Host::new();
    let flags = ["--set=redact=pin", "--set=redact.detect=emails"];
    let script = "echo first; echo WARN pin=1234 last; printf 'to ada@example.com, no end' >&2";
    let run = start(&host, &flags, script);
    await_in_arena(&host, "pin=1234 last");
    await_in_arena(&host, "no end");
    kill(&host, run);

    // The killed run's options decide what is masked.
    assert!(host.run(&[], "true").status.success());
    host.env.assert_no_slots(&host.env.ring_dir());

    let mut records = host.records();
    records.retain(|it| field(it, "logdrive_exit") != "success");
    let killed = records.pop().unwrap();
    assert!(field(&killed, "value").starts_with(KILLED), "{killed}");
    assert_eq!([field(&killed, "severity"), field(&killed, "logdrive_exit")], ["ERROR", "failure"]);

    // The two streams have no common order.
    records.sort_by_key(|it| field(it, "stream") == "stderr");
    let lines =
        records.iter().map(|it| ["stream", "severity", "value"].map(|name| field(it, name)));
    let expected = [
        ["stdout", "INFO", "first"],
        ["stdout", "WARN", "WARN pin=[REDACTED] last"],
        ["stderr", "INFO", "to [REDACTED], no end"],
    ];
    assert_eq!(Vec::from_iter(lines), expected);

    let all = verify(&host, &[]);
    assert_eq!((field(&all, "verdict"), &all["unknown_ends"]), ("unknown", &0.into()), "{all}");
    let (_, report) = test_env::run("verify", &[host.env.receiver_dir(0)], &[]);
    assert!(text(&report).contains("was killed, and may not have read"), "{}", text(&report));

    // A period needs a run, and this one begins after the pause.
    host.run(&[], "true");
    let lines = test_env::cat(&[host.env.receiver_dir(0)], &["--format", "line"]);
    let (last_time, _) = text(&lines).lines().last().unwrap().split_once(' ').unwrap();
    let later = verify(&host, &["--since", last_time]);
    assert_eq!(field(&later, "verdict"), "complete", "{later}");
}

#[test]
fn drain_sends_a_long_waiting_trace_to_each_destination_whose_level_it_has() {
    let host = Host::new();
    // That is more than two chunks of the arena.
    let frames =
        String::from_iter((0..1_000).map(|line| format!("\n\tat shop.Cart.add(Cart.java:{line})")));
    let trace = format!("java.lang.OutOfMemoryError: Java heap space{frames}");
    fs::write(host.env.file("trace"), format!("{trace}\n")).unwrap();

    let errors = host.env.file("errors.log");
    let destination = format!("--set=destination.errors=file://{}?level=error", errors.display());
    let run = start(&host, &[&destination], "echo waits; cat trace >&2");
    await_in_arena(&host, "waits");
    await_in_arena(&host, "Cart.java:999");
    kill(&host, run);

    assert!(inspect_spool(&host.env.ring_dir()).contains("2 records"));
    drain(&host);

    let messages = host.messages();
    assert!(messages.contains(&"waits".to_owned()) && messages.contains(&trace));
    assert!(messages.len() == 3 && messages[2].starts_with(KILLED), "{:?}", &messages[2..]);

    let errors = fs::read_to_string(errors).unwrap();
    let counts = ["waits", "Cart.java:999", KILLED].map(|it| errors.matches(it).count());
    assert_eq!(counts, [0, 1, 1]);
}

#[test]
fn a_record_that_has_waited_and_was_sent_is_not_sent_again() {
    let host = Host::new();
    let script = "echo first; until [ -e go ]; do sleep 0.01; done; echo '{\"msg\":\"second\"}'";
    let run = start(&host, &[], script);
    await_in_arena(&host, "first");
    fs::write(host.env.file("go"), "").unwrap();
    wait::until("both arrive", || host.messages() == ["first", "second"]);

    kill(&host, run);
    drain(&host);
    let messages = host.messages();
    assert!(messages.len() == 3 && messages[2].starts_with(KILLED), "{messages:?}");
}

#[test]
fn a_kill_while_it_waits_for_the_server_after_the_program_leaves_no_doubt() {
    let mut host = Host::in_outage();
    let run = start(&host, &[], "echo last; until [ -e go ]; do sleep 0.01; done; exit");
    await_in_arena(&host, "last");
    fs::write(host.env.file("go"), "").unwrap();
    wait::until("it waits", || inspect_spool(&host.env.ring_dir()).contains("waiting  2 records"));
    kill(&host, run);

    host.start_receiver();
    drain(&host);
    let messages = host.messages();
    assert!(messages.len() == 2 && messages[0] == "last", "{messages:?}");
    assert_eq!(host.verdict(), "complete");
}

#[test]
fn a_run_that_is_killed_as_its_program_starts_leaves_a_trace() {
    let host = Host::new();
    host.run(&[], "kill -9 $PPID");
    host.run(&[], "true");

    let records = host.records();
    let outcomes = Vec::from_iter(records.iter().map(|record| field(record, "logdrive_exit")));
    assert!(outcomes.contains(&"failure"), "{records:?}");
}
